%% fleet: what a cluster of N VMs costs without companions, with hidden ones and with visible ones. All VMs start to connect at
%% once. A plain VM dials the missing ones each second, as libcluster does; the others have discovery and membership at the
%% defaults. `BENCH_ONLY=fleet test/bench/run.sh` prints a row for each size and mode, with the ratios to plain OTP:
%%
%%   connections   distribution connections, each counted once
%%   forming       time and CPU time until each VM's `global' knows all VMs, and each companion has all other companions
%%   idle          CPU time of the whole cluster at rest, in percent of a core
%%   register      the median of the application's own global:register_name/2
%%   kill          CPU time above idle from the kill of one VM until the cluster is quiet
%%   lost          connections between the other VMs that the kill has cost
-module(fleet).
-export([main/0]).
%% These run on the VMs.
-export([boot/3, is_whole/2, connections/0, register_us/0, losses/0]).
-import(remora_ct, [rcall/5]).

-define(LONG_MS, 300_000).
-define(IDLE_MS, 5_000).
-define(REGISTRATIONS, 101).
-define(QUIET_PERCENT, 33). % The cluster is quiet when a second costs at most this much more than at rest.

main() ->
    Dir = os:getenv("BENCH_DIR"),
    Epmd = remora_ct:start_epmd(Dir),
    Opts = #{epmd_port => maps:get(port, Epmd), cookie => "bench", dir => Dir},
    io:format("| VMs | mode | connections | forming, s | forming, CPU s | idle, % | register, ms | kill, CPU s | lost |~n"
              "|---|---|---|---|---|---|---|---|---|~n"),
    Modes = [list_to_atom(Mode) || Mode <- words("BENCH_MODES", "plain hidden visible")],
    Rows = [[Size | forming_times(list_to_integer(Size), Modes, Opts)] || Size <- words("BENCH_VMS", "8 16 32 64")],
    ok = file:write_file(filename:join(Dir, "fleet.tsv"),
                         [[lists:join($\t, Row), $\n] || Row <- [["VMs" | lists:map(fun atom_to_list/1, Modes)] | Rows]]),
    remora_ct:stop(Epmd),
    halt(0).

%% Prints the rows of one size, and returns what is plotted.
forming_times(Count, Modes, Opts) ->
    Measure = fun(Mode, Plain) ->
        {[_, Formed | _], _} = Result = measure(Mode, Count, Opts),
        {io_lib:format("~.2f", [Formed]), print(Count, Mode, Result, Plain)}
    end,
    element(1, lists:mapfoldl(Measure, none, Modes)).

words(Variable, Default) -> string:lexemes(os:getenv(Variable, Default), " ").

print(Count, Mode, {Figures, Lost}, Plain) ->
    Ratios = case Plain of
                 none -> ["" || _ <- Figures];
                 _ -> [[io_lib:format(" (~.1fx)", [Figure / Base]) || Base > 0.5] || {Figure, Base} <- lists:zip(Figures, Plain)]
             end,
    Cells = [[if is_integer(Figure) -> integer_to_list(Figure); true -> io_lib:format("~.1f", [Figure]) end, Ratio]
             || {Figure, Ratio} <- lists:zip(Figures, Ratios)],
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
    timer:sleep(?IDLE_MS),
    Idle = cpu_during(?IDLE_MS, lists:append(Hosts)) / (?IDLE_MS / 1_000),
    Connections = lists:sum([call(Vm, connections, []) || Vm <- Vms]) div 2,
    RegisterMs = call(lists:last(Vms), register_us, []) / 1_000,
    timer:sleep(1_000),
    Losses = fun() -> lists:sum([call(Vm, losses, []) || Vm <- tl(Vms)]) end,
    LostBefore = Losses(),
    KillCpu = cpu_until_quiet(fun() -> remora_ct:kill(hd(Vms)) end, lists:append(Survivors), Idle),
    Lost = Losses() - LostBefore - (Count - 1),
    _ = os:cmd(lists:join(" ", ["kill -9" | [integer_to_list(Pid) || Pid <- lists:append(Survivors)]])),
    lists:foreach(fun(Pid) -> remora_ct:wait_until(fun() -> not remora_ct:alive(#{os_pid => Pid}) end, ?LONG_MS) end, lists:append(Hosts)),
    {[Connections, Formed, FormingCpu, 100 * Idle, RegisterMs, KillCpu], Lost}.

%% The code is loaded beforehand in every mode, as in a release.
start_vm(Opts) ->
    remora_ct:start_peer(maps:merge(Opts#{name => remora_ct:unique("fleet"), otp_args => ["+S", "1", "-kernel", "logger_level", "critical"]},
                                    shim_ct:peer_opts(?MODULE))).

call(Vm, Function, Args) -> rcall(Vm, ?MODULE, Function, Args, ?LONG_MS).

cpu_during(Ms, Pids) ->
    Before = cpu_seconds(Pids),
    timer:sleep(Ms),
    cpu_seconds(Pids) - Before.

cpu_until_quiet(Fault, Pids, Idle) ->
    {Began, Before} = {erlang:monotonic_time(millisecond), cpu_seconds(Pids)},
    Fault(),
    timer:sleep(1_000),
    remora_ct:wait_until(fun() -> cpu_during(1_000, Pids) < Idle + ?QUIET_PERCENT / 100 end, ?LONG_MS),
    cpu_seconds(Pids) - Before - Idle * (erlang:monotonic_time(millisecond) - Began) / 1_000.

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
        _ -> {ok, _} = shimnode:start(#{binary => {at, Program}, visibility => Mode, discovery => #{sources => [{nodes, Nodes}]},
                                        membership => #{}, start_timeout => ?LONG_MS, call_timeout => ?LONG_MS})
    end,
    ok.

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
    lists:nth(?REGISTRATIONS div 2 + 1, lists:sort([element(1, timer:tc(Register, [N])) || N <- lists:seq(1, ?REGISTRATIONS)])).
