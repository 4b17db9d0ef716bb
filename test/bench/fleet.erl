%% fleet: what a cluster of N VMs costs without companions, with hidden ones and with visible ones. All VMs start to connect at
%% once. A plain VM dials the missing ones each second, as libcluster does; the others have discovery at the defaults, and
%% membership in the modes that say so. `BENCH_ONLY=fleet test/bench/run.sh` prints a row of medians for each size and mode,
%% with the ratios to plain OTP:
%%
%%   connections   distribution connections, each counted once
%%   forming       time and CPU time until each VM's `global' knows all VMs, and each companion has all other companions
%%   idle          CPU time of the whole cluster at rest, in percent of a core
%%   register      the median of the application's own global:register_name/2
%%   kill          CPU time above idle in the 30 s after one VM is killed
%%   lost          nodedowns between running VMs, summed over all runs
-module(fleet).
-export([main/0]).
%% These run on the VMs.
-export([boot/3, is_whole/2, connections/0, register_us/0, losses/0]).
-import(remora_ct, [rcall/5]).

-define(LONG_MS, 300_000).
-define(TICK_MS, 15_000). % An idle connection costs one tick in this time, so CPU time is taken over multiples of it.
-define(JUDGED_VMS, 48). % Only this size has targets and floors.
-define(REGISTRATIONS, 101).

main() ->
    Dir = os:getenv("BENCH_DIR"),
    Epmd = remora_ct:start_epmd(Dir),
    Opts = #{epmd_port => maps:get(port, Epmd), cookie => "bench", dir => Dir},
    io:format("| VMs | mode | connections | forming, s | forming, CPU s | idle, % | register, ms | kill, CPU s | lost |~n"
              "|---|---|---|---|---|---|---|---|---|~n"),
    Modes = [list_to_atom(Mode) || Mode <- words("BENCH_MODES", "plain hidden hidden_membership visible visible_membership")],
    Rows = [[Size | forming_times(list_to_integer(Size), Modes, Opts)] || Size <- words("BENCH_VMS", integer_to_list(?JUDGED_VMS))],
    ok = file:write_file(filename:join(Dir, "fleet.tsv"),
                         [[lists:join($\t, Row), $\n] || Row <- [["VMs" | lists:map(fun atom_to_list/1, Modes)] | Rows]]),
    remora_ct:stop(Epmd),
    halt(0).

%% Prints the rows of one size, and returns what is plotted.
forming_times(Count, Modes, Opts) ->
    Runs = list_to_integer(os:getenv("BENCH_FLEET_RUNS", "1")),
    Measure = fun(Mode, Plain) ->
        {[_, Formed | _], _} = Result = medians([measure(Mode, Count, Opts) || _ <- lists:seq(1, Runs)]),
        {io_lib:format("~.2f", [Formed]), print(Count, Mode, Result, Plain)}
    end,
    element(1, lists:mapfoldl(Measure, none, Modes)).

medians(Results) ->
    {Runs, Lost} = lists:unzip(Results),
    {[median([lists:nth(Column, Run) || Run <- Runs]) || Column <- lists:seq(1, length(hd(Runs)))], lists:sum(Lost)}.

median(Values) -> lists:nth(length(Values) div 2 + 1, lists:sort(Values)).

words(Variable, Default) -> string:lexemes(os:getenv(Variable, Default), " ").

print(Count, Mode, {Figures, Lost}, Plain) ->
    Ratios = case Plain of
                 none -> ["" || _ <- Figures];
                 _ -> [[io_lib:format(" (~.1fx)", [Figure / Base]) || Base > 0.5] || {Figure, Base} <- lists:zip(Figures, Plain)]
             end,
    Cells = [[if is_integer(Figure) -> integer_to_list(Figure); true -> io_lib:format("~.1f", [Figure]) end, Ratio]
             || {Figure, Ratio} <- lists:zip(Figures, Ratios)],
    Measures = [fleet_connections, fleet_forming, fleet_forming_cpu, fleet_idle, fleet_register, fleet_kill, fleet_lost],
    [bench:record(Measure, Mode, Figure) || Count =:= ?JUDGED_VMS, {Measure, Figure} <- lists:zip(Measures, Figures ++ [Lost])],
    io:format("| ~b | ~s | ~s | ~b |~n", [Count, Mode, lists:join(" | ", Cells), Lost]),
    case Mode of
        plain -> Figures;
        _ -> Plain
    end.

measure(Mode, Count, Opts) ->
    Vms = [start_vm(Opts) || _ <- lists:seq(1, Count)],
    Nodes = [Node || #{node := Node} <- Vms],
    Began = {erlang:monotonic_time(millisecond), cpu_seconds([Pid || #{os_pid := Pid} <- Vms])},
    remora_ct:pmap(fun(Vm) -> ok = call(Vm, boot, [Mode, Nodes, shim_ct:program(Vm)]) end, Vms),
    _ = [remora_ct:wait_until(fun() -> timer:sleep(20), call(Vm, is_whole, [Mode, Nodes]) end, ?LONG_MS) || Vm <- Vms],
    Formed = (erlang:monotonic_time(millisecond) - element(1, Began)) / 1_000,
    [_ | Survivors] = Hosts = [[Pid | [shim_ct:os_pid(Vm) || Mode =/= plain]] || #{os_pid := Pid} = Vm <- Vms],
    FormingCpu = cpu_seconds(lists:append(Hosts)) - element(2, Began),
    timer:sleep(?TICK_MS), % A connection ticks only after a period without traffic.
    Connections = lists:sum([call(Vm, connections, []) || Vm <- Vms]) div 2,
    Idle = cpu_of(fun() -> timer:sleep(?TICK_MS) end, lists:append(Survivors)),
    KillCpu = cpu_of(fun() -> remora_ct:kill(hd(Vms)), timer:sleep(2 * ?TICK_MS) end, lists:append(Survivors)) - 2 * Idle,
    RegisterMs = call(lists:last(Vms), register_us, []) / 1_000,
    Lost = lists:sum([call(Vm, losses, []) || Vm <- tl(Vms)]) - (Count - 1),
    _ = os:cmd(lists:join(" ", ["kill -9" | [integer_to_list(Pid) || Pid <- lists:append(Survivors)]])),
    lists:foreach(fun(Pid) -> remora_ct:wait_until(fun() -> not remora_ct:alive(#{os_pid => Pid}) end, ?LONG_MS) end, lists:append(Hosts)),
    {[Connections, Formed, FormingCpu, 100 * Idle / (?TICK_MS / 1_000), RegisterMs, KillCpu], Lost}.

%% The code is loaded beforehand in every mode, as in a release.
start_vm(Opts) ->
    remora_ct:start_peer(maps:merge(Opts#{name => remora_ct:unique("fleet"), otp_args => ["+S", "1", "-kernel", "logger_level", "critical"]},
                                    shim_ct:peer_opts(?MODULE))).

call(Vm, Function, Args) -> rcall(Vm, ?MODULE, Function, Args, ?LONG_MS).

cpu_of(Action, Pids) ->
    Before = cpu_seconds(Pids),
    Action(),
    cpu_seconds(Pids) - Before.

%% The scheduler's own count is exact, while the ticks in /proc/PID/stat miss short bursts.
cpu_seconds(Pids) ->
    lists:sum([binary_to_integer(hd(binary:split(Text, <<" ">>)))
               || Pid <- Pids, File <- filelib:wildcard("/proc/" ++ integer_to_list(Pid) ++ "/task/*/schedstat"),
                  {ok, Text} <- [file:read_file(File)]]) / 1.0e9.

%% ---- On the VMs -------------------------------------------------------------------------------------------------------

boot(Mode, Nodes, Program) ->
    register(?MODULE, spawn(fun() -> ok = net_kernel:monitor_nodes(true), count_losses(Nodes, 0) end)),
    case Mode of
        plain -> spawn(fun Dial() -> [net_kernel:connect_node(Node) || Node <- Nodes -- [node() | nodes()]], timer:sleep(1_000), Dial() end);
        _ -> {ok, _} = shimnode:start((options(Mode))#{binary => {at, Program}, discovery => #{sources => [{nodes, Nodes}]},
                                                       start_timeout => ?LONG_MS, call_timeout => ?LONG_MS})
    end,
    ok.

options(hidden_membership) -> #{visibility => hidden, membership => #{}};
options(visible_membership) -> #{visibility => visible, membership => #{}};
options(Visibility) -> #{visibility => Visibility}.

count_losses(Nodes, Count) ->
    receive
        {nodedown, Node} -> count_losses(Nodes, Count + length([Node || lists:member(Node, Nodes)]));
        {losses, From} -> From ! {losses, Count}, count_losses(Nodes, Count);
        _ -> count_losses(Nodes, Count)
    end.

losses() ->
    ?MODULE ! {losses, self()},
    receive {losses, Count} -> Count end.

is_whole(Mode, Nodes) ->
    Nodes -- [node() | gen_server:call(global_name_server, get_known, infinity)] =:= [] andalso
        (Mode =:= plain orelse length(element(2, remora_cluster:companions())) =:= length(Nodes) - 1).

connections() ->
    case remora_door:call({nodes, connected}) of
        {ok, OfCompanion} -> length(nodes(connected)) + length(OfCompanion);
        {error, not_running} -> length(nodes(connected))
    end.

register_us() ->
    Register = fun(N) -> yes = global:register_name({?MODULE, N}, spawn(timer, sleep, [infinity])) end,
    median([element(1, timer:tc(Register, [N])) || N <- lists:seq(1, ?REGISTRATIONS)]).
