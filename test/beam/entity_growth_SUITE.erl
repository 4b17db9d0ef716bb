%% entity_growth_SUITE: the work for an entity or a singleton does not grow with anything else.
%% Each case counts reductions or words at two sizes, on a standalone VM.
-module(entity_growth_SUITE).
-define(OWN_TESTCASE, true).
-import(entity_app, [host/1, call/2, await/1, pid/1, async/1, result/1, row/1]).
-include("suite.hrl").

-define(ON_VM(Case), Case([_ | _] = Config) -> rcall(peer(1, Config), ?MODULE, Case, [on_vm]); Case(on_vm)).
-define(WAIT, 100_000).

cases() ->
    [callers_wait_for_an_entity, callers_wait_for_a_singleton, sender_leaves_idle_entities].

peers() -> [(shim_ct:peer_opts(?MODULE, [entity_app]))#{named => false}].

init_per_testcase(Case, Config) -> entity_life_SUITE:init_per_testcase(Case, Config).
end_per_testcase(Case, Config) -> entity_life_SUITE:end_per_testcase(Case, Config).

%% ---- Callers that await a deferred reply -------------------------------------------------------

?ON_VM(callers_wait_for_an_entity) ->
    host(#{shards => 1}),
    _ = pid(a),
    {Shard, _} = row({inbox, 0}),
    assert_flat(fun(Count) -> beside_callers(Count, Shard, fun(Request) -> call(a, Request) end) end,
                [300, 3_000]).

?ON_VM(callers_wait_for_a_singleton) ->
    Inbox = host_singleton(#{}),
    assert_flat(fun(Count) -> beside_callers(Count, Inbox, fun call_singleton/1) end, [300, 3_000]).

%% The calls of a pair overlap, so that the second one waits in the queue and sets its timer.
beside_callers(Count, Owner, Call) ->
    Test = self(),
    Callers = [async(fun() -> Call({defer, Test}) end) || _ <- lists:seq(1, Count)],
    Froms = [receive {deferred, From} -> From end || _ <- Callers],
    Pair = fun(_) ->
                   Slow = fun() -> Call({run, fun() -> timer:sleep(2) end}) end,
                   [{ok, ok}, {ok, ok}] = lists:map(fun entity_app:result/1, [async(Slow), async(Slow)])
           end,
    Cost = lists:min([reductions(Owner, fun() -> lists:foreach(Pair, lists:seq(1, 10)) end)
                      || _Round <- lists:seq(1, 5)]),
    [gen_server:reply(From, ok) || From <- Froms],
    [{ok, ok} = result(Caller) || Caller <- Callers],
    Cost.

%% ---- Idle entities -----------------------------------------------------------------------------

?ON_VM(sender_leaves_idle_entities) ->
    host(#{shards => 1}),
    assert_flat(fun beside_idle_entities/1, [200, 2_000]).

%% A channel of its own releases its letters and ends, as that of a node that stops.
beside_idle_entities(Count) ->
    [{ok, _} = remora_entity:whereis(things, Key) || Key <- lists:seq(1, Count)],
    {Shard, _} = row({inbox, 0}),
    Channel = fun() ->
                      Shard ! {open, self(), 1},
                      receive opened -> Shard ! {self(), release} end
              end,
    Leave = fun() ->
                    _ = result(async(Channel)),
                    sys:statistics(Shard, get, ?WAIT)
            end,
    lists:sum([reductions(Shard, Leave) || _Round <- lists:seq(1, 5)]).

%% ---- Helpers -----------------------------------------------------------------------------------

%% Returns its inbox.
host_singleton(Options) ->
    Start = {entity_app, start_link, [single]},
    ok = entity_app:supervise(remora_singleton:child_spec(single, Start, Options)),
    {ok, _} = call_singleton(who),
    {ok, Kind} = remora_entity_kind:find({singleton, <<"single">>}),
    {Inbox, _} = remora_entity_kind:get({inbox, 0}, Kind, none),
    Inbox.

call_singleton(Request) -> remora_singleton:call(single, Request, ?WAIT).

%% The second size is ten times the first.
assert_flat(Measure, Sizes) ->
    [Small, Large] = lists:map(Measure, Sizes),
    ?assertMatch({_, _, true}, {Small, Large, Large < 3 * Small}).

reductions(Pid, Work) ->
    {reductions, Before} = process_info(Pid, reductions),
    _ = Work(),
    {reductions, After} = process_info(Pid, reductions),
    After - Before.
