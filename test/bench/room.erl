%% room: about 100 members on three VMs, of which half come and go. In a step, one process joins and
%% another leaves, and each change is announced to the room. Four callers on each VM make steps.
%%
%% The ways are visible and hidden companions with the default broadcast, and pg with a send to each
%% member on VMs without remora. Each way gets a new cluster, the ways take turns, and the figures are
%% medians in steps a second, until a member that stays on each VM has every announcement.
-module(room).
-export([main/0]).
%% These run on the VMs.
-export([fill/2, run/2]).

-define(CALLERS, 4).
-define(STAYING, 17). % This and the callers are on each VM.
-define(PASSING, 4). % Each caller keeps this many members in the room.
-define(STEPS, 500).
-define(LONG_MS, 300_000).

main() ->
    Medians = fresh_cluster:run_rounds(?MODULE, [visible, hidden, pg], fun measure/2),
    io:format("an announced room, steps a second~n"),
    lists:foreach(fun report/1, Medians),
    halt(0).

report({Way, Rate}) ->
    bench:record(announced_room, Way, Rate),
    io:format("  ~-8s ~6b~n", [Way, round(Rate)]).

measure(Way, Vms) ->
    OnAll = fun(Function) -> fresh_cluster:on_all(Vms, ?MODULE, Function, [Way, length(Vms)]) end,
    OnAll(fill),
    {Us, _} = timer:tc(OnAll, [run]),
    [{Way, length(Vms) * ?CALLERS * ?STEPS * 1_000_000 / Us}].

%% ---- On the VMs ---------------------------------------------------------------------------------

fill(Way, Vms) ->
    _ = [{ok, _} = pg:start(pg) || Way =:= pg],
    [Witness | _] = enter(Way, ?STAYING),
    persistent_term:put(?MODULE, {Witness, [enter(Way, ?PASSING) || _ <- lists:seq(1, ?CALLERS)]}),
    All = Vms * (?STAYING + ?CALLERS * ?PASSING),
    remora_time:await(fun() -> length(members(Way)) =:= All end, ?LONG_MS).

run(Way, Vms) ->
    {Witness, Passing} = persistent_term:get(?MODULE),
    remora_ct:pmap(fun(Pids) -> steps(Way, Pids, ?STEPS) end, Passing),
    Witness ! {await, self(), 2 * Vms * ?CALLERS * ?STEPS},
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
