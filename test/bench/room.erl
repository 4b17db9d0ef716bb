%% room: about 100 members on three VMs, of which half come and go. In a step, one process joins and
%% another leaves, and each change is announced to the room. Four callers on each VM make steps.
%%
%% The ways are visible and hidden companions with the default broadcast, and pg with a send to each
%% member on VMs without remora. Each way gets a new cluster, the ways take turns, and the figures are
%% medians in steps a second, until a member that stays on each VM has every announcement.
-module(room).
-export([main/0]).
%% These run on the VMs.
-export([fill/1, await_members/1, run/1]).

-define(VMS, 3).
-define(CALLERS, 4).
-define(STAYING, 17). % This and the callers are on each VM.
-define(PASSING, 4). % Each caller keeps this many members in the room.
-define(STEPS, 500).
-define(ROUNDS, 5).
-define(LONG_MS, 300_000).

main() ->
    Dir = os:getenv("BENCH_DIR"),
    Epmd = remora_ct:start_epmd(Dir),
    %% Schedulers that spin would take the shared cores from the other VMs.
    Args = ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"],
    Opts = (shim_ct:peer_opts(?MODULE))#{epmd_port => maps:get(port, Epmd), cookie => "bench",
                                         dir => Dir, otp_args => Args},
    Ways = [visible, hidden, pg],
    Results = [{Way, measure(Way, Opts)} || _ <- lists:seq(1, ?ROUNDS), Way <- Ways],
    io:format("an announced room, steps a second~n"),
    [report(Way, proplists:get_all_values(Way, Results)) || Way <- Ways],
    remora_ct:stop(Epmd),
    halt(0).

report(Way, Rates) ->
    Median = lists:nth(length(Rates) div 2 + 1, lists:sort(Rates)),
    bench:record(announced_room, Way, Median),
    io:format("  ~-8s ~6b~n", [Way, round(Median)]).

measure(Way, Opts) ->
    Vms = [remora_ct:start_peer(Opts#{name => remora_ct:unique("vm")}) || _ <- lists:seq(1, ?VMS)],
    Companions = [start_companion(Vm, Way) || Way =/= pg, Vm <- Vms],
    shim_ct:await_global(Vms),
    on_all(Vms, fill, Way),
    on_all(Vms, await_members, Way),
    {Us, _} = timer:tc(fun() -> on_all(Vms, run, Way) end),
    lists:foreach(fun remora_ct:kill/1, Vms),
    lists:foreach(fun shim_ct:gone/1, Companions),
    ?VMS * ?CALLERS * ?STEPS * 1_000_000 / Us.

start_companion(Vm, Visibility) ->
    {ok, _} = shim_ct:start(Vm, #{visibility => Visibility}),
    #{os_pid => shim_ct:os_pid(Vm)}.

on_all(Vms, Function, Way) ->
    remora_ct:pmap(fun(Vm) -> ok = remora_ct:rcall(Vm, ?MODULE, Function, [Way], ?LONG_MS) end, Vms).

%% ---- On the VMs ---------------------------------------------------------------------------------

fill(Way) ->
    _ = [{ok, _} = pg:start(pg) || Way =:= pg],
    [Witness | _] = enter(Way, ?STAYING),
    persistent_term:put(?MODULE, {Witness, [enter(Way, ?PASSING) || _ <- lists:seq(1, ?CALLERS)]}).

await_members(Way) ->
    All = ?VMS * (?STAYING + ?CALLERS * ?PASSING),
    remora_time:await(fun() -> length(members(Way)) =:= All end, ?LONG_MS).

run(Way) ->
    {Witness, Passing} = persistent_term:get(?MODULE),
    remora_ct:pmap(fun(Pids) -> steps(Way, Pids, ?STEPS) end, Passing),
    Witness ! {await, self(), 2 * ?VMS * ?CALLERS * ?STEPS},
    receive complete -> ok end.

steps(_Way, _Passing, 0) ->
    ok;
steps(Way, [Oldest | Others], Steps) ->
    New = enter(Way, 1),
    ok = announce(Way, <<"somebody has come">>),
    ok = leave(Way, Oldest),
    Oldest ! stop,
    ok = announce(Way, <<"somebody has gone">>),
    steps(Way, Others ++ New, Steps - 1).

enter(Way, Count) ->
    Pids = [spawn(fun() -> member(0) end) || _ <- lists:seq(1, Count)],
    lists:foreach(fun(Pid) -> ok = join(Way, Pid) end, Pids),
    Pids.

member(Heard) ->
    receive
        {news, _} -> member(Heard + 1);
        {await, From, All} -> await_news(All - Heard), From ! complete;
        stop -> ok
    end.

await_news(0) -> ok;
await_news(Missing) -> receive {news, _} -> await_news(Missing - 1) end.

join(pg, Pid) -> pg:join(room, Pid);
join(_, Pid) -> remora_groups:join(room, Pid).

leave(pg, Pid) -> pg:leave(room, Pid);
leave(_, Pid) -> remora_groups:leave(room, Pid).

members(pg) -> pg:get_members(room);
members(_) -> element(2, remora_groups:members(room)).

announce(pg, Text) -> lists:foreach(fun(Pid) -> Pid ! {news, Text} end, pg:get_members(room));
announce(_, Text) -> element(1, remora_groups:broadcast(room, {news, Text})).
