%% entity_growth_SUITE: the work for an entity or a singleton does not grow with anything else.
%% Each case counts reductions or words at two sizes, on a standalone VM.
-module(entity_growth_SUITE).
-define(OWN_TESTCASE, true).
-import(entity_app, [host/1, call/2, cast/2, await/1, pid/1, async/1, result/1, row/1]).
-include("suite.hrl").
-include("../../erl/src/entity/remora_entity.hrl").

-define(ON_VM(Case), Case([_ | _] = Config) -> rcall(peer(1, Config), ?MODULE, Case, [on_vm]); Case(on_vm)).
-define(WAIT, 100_000).
-define(MESSAGE_WORDS, 512).

cases() ->
    [backlog_behind_a_call, backlog_of_a_singleton,
     pause_without_a_loan, loan_behind_a_backlog_returns,
     callers_wait_for_an_entity, callers_wait_for_a_singleton, sender_leaves_idle_entities,
     singleton_ignores_the_others].

peers() -> [(shim_ct:peer_opts(?MODULE, [entity_app]))#{named => false}].

init_per_testcase(Case, Config) -> entity_life_SUITE:init_per_testcase(Case, Config).
end_per_testcase(Case, Config) -> entity_life_SUITE:end_per_testcase(Case, Config).

%% ---- Direct messages ---------------------------------------------------------------------------

?ON_VM(backlog_behind_a_call) ->
    host(#{shards => 1, mailbox => direct}),
    assert_few_copies(shard(), fun(Request) -> call(a, Request) end, fun wait_in_a_call/1).

?ON_VM(backlog_of_a_singleton) ->
    assert_few_copies(host_singleton(#{mailbox => direct}), fun call_singleton/1, fun wait_in_a_call/1).

%% A server that begins other work during an offer pauses, even if that offer is then withdrawn.
?ON_VM(pause_without_a_loan) ->
    host(#{shards => 1}),
    Shard = shard(),
    {Pid, _} = entity_app:hold(a),
    flood(Pid, 2_000),
    Before = collected_words(Shard),
    Alias = alias(),
    [begin
         Shard ! {remora_entity_hook, Pid, {paused, overtaken, Alias}},
         receive {Alias, Removed} -> [] = Removed end
     end || _ <- lists:seq(1, 20)],
    ?assertMatch(Copies when Copies < 5, (collected_words(Shard) - Before) / (2_000 * ?MESSAGE_WORDS)),
    exit(Pid, kill).

%% The process has taken the first lent message and crashes, before any look has seen that.
?ON_VM(loan_behind_a_backlog_returns) ->
    host(#{mailbox => direct}),
    {Pid, From} = entity_app:hold(a),
    flood(Pid, 2_000),
    [cast(a, Request) || Request <- [1, {exit, boom}, 2]],
    await_mailbox(Pid, 2_003),
    gen_server:reply(From, ok),
    _ = pid(a),
    ?assertEqual([started, {ran, ok}, 1, {stopped, boom}, started, 2], entity_app:events(a)).

%% Each of the calls would cause a copy. A slow machine adds one every few seconds.
assert_few_copies(Owner, Call, Occupy) ->
    [Small, Large] = [beside_a_backlog(Count, Owner, Call, Occupy) || Count <- [200, 2_000]],
    ?assertMatch(Copies when Copies < 15, (Large - Small) / (1_800 * ?MESSAGE_WORDS)).

beside_a_backlog(Count, Owner, Call, Occupy) ->
    {Pid, Release} = Occupy(Call),
    flood(Pid, Count),
    Before = collected_words(Owner),
    Callers = [begin
                   Caller = async(fun() -> Call(who) end),
                   await_mailbox(Pid, Count + N),
                   Caller
               end || N <- lists:seq(1, 50)],
    Words = collected_words(Owner) - Before,
    Release(),
    [{ok, _} = result(Caller) || Caller <- Callers],
    Words.

wait_in_a_call(Call) ->
    Test = self(),
    _ = spawn(fun() -> Call({run, fun() -> gen_server:call(Test, held, infinity) end}) end),
    {Pid, _} = From = entity_app:held(),
    {Pid, fun() -> gen_server:reply(From, ok) end}.

%% The entity ignores these messages.
flood(Pid, Count) ->
    Message = {'EXIT', self(), lists:seq(1_001, 1_000 + ?MESSAGE_WORDS div 2)},
    lists:foreach(fun(_) -> Pid ! Message end, lists:seq(1, Count)).

await_mailbox(Pid, Length) ->
    await(fun() -> process_info(Pid, message_queue_len) =:= {message_queue_len, Length} end).

collected_words(Pid) ->
    true = garbage_collect(Pid),
    element(2, statistics(garbage_collection)).

%% ---- Callers that await a deferred reply -------------------------------------------------------

?ON_VM(callers_wait_for_an_entity) ->
    host(#{shards => 1}),
    Shard = shard(),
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
    Shard = shard(),
    %% The next sample reads each key that has just started, and could fall into the measurement.
    Shard ! sample,
    {ok, _} = sys:statistics(Shard, get, ?WAIT),
    Channel = fun() ->
                      Shard ! {open, self(), 1},
                      receive opened -> Shard ! {self(), release} end
              end,
    Leave = fun() ->
                    _ = result(async(Channel)),
                    sys:statistics(Shard, get, ?WAIT)
            end,
    lists:sum([reductions(Shard, Leave) || _Round <- lists:seq(1, 5)]).

%% ---- Other singletons --------------------------------------------------------------------------

?ON_VM(singleton_ignores_the_others) ->
    _ = host_singleton(#{}),
    [{_, Child, _, _}] = supervisor:which_children(entity_app),
    {ok, Route} = remora_entity_kind:find({singleton, <<"single">>}),
    [Departure] = [Pid || {remora_entity_departure, Pid, _, _}
                              <- supervisor:which_children(Route#kind.supervisor)],
    [assert_flat(fun(Count) -> beside_singletons(Count, Pid, Check) end, [200, 2_000])
     || {Pid, Check} <- [{Child, watch}, {Departure, subscribe}]].

%% These subscriptions stand for the others. The message starts the check of each second.
beside_singletons(Count, Pid, Check) ->
    Others = [remora_subscriptions:subscribe(sigterm, self()) || _ <- lists:seq(1, Count)],
    Round = fun() ->
                    Pid ! Check,
                    sys:statistics(Pid, get, ?WAIT)
            end,
    Cost = lists:min([reductions(Pid, Round) || _ <- lists:seq(1, 5)]),
    [ok = remora_subscriptions:unsubscribe(Ref) || {ok, Ref} <- Others],
    Cost.

%% ---- Helpers -----------------------------------------------------------------------------------

shard() ->
    _ = pid(a),
    element(1, row({inbox, 0})).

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
