%% entity_life_SUITE: entities that are busy, slow, failing or finished, on a standalone VM.
-module(entity_life_SUITE).
-define(OWN_TESTCASE, true).
-import(entity_app, [host/1, call/2, cast/2, block/1, events/1, logged/1, await/1, pid/1, waiting/0,
                     async/1, result/1]).
-include("suite.hrl").

-define(VIA(Key), {via, remora_entity, {things, Key}}).
-define(ON_VM(Case), Case([_ | _] = Config) -> rcall(peer(1, Config), ?MODULE, Case, [on_vm]); Case(on_vm)).

cases() ->
    [queue_survives_exits, queue_survives_a_lost_lease, calls_of_gone_callers_are_dropped,
     burst_takes_no_buffer, work_is_not_idleness, stop_from_outside, stop_from_inside,
     stop_from_inside_beside_a_late_shard, listing,
     messages_outlast_failing_starts, exit_before_the_first_message, keep_revives_what_it_lists,
     calls_from_terminate, stop_beside_a_slow_start, start_function_leaks_nothing, plain_processes,
     handler_empties_its_mailbox, stop_during_the_start, own_mailbox_costs_nothing, retryable_errors,
     drain_gives_up_on_a_hanging_queue, singleton_call_runs_once].

peers() -> [(shim_ct:peer_opts(?MODULE, [entity_app, parity_machine]))#{named => false}].

init_per_testcase(_, Config) ->
    {ok, _} = rcall(peer(1, Config), shimnode, start, [#{allow_standalone => true}]),
    ok = rcall(peer(1, Config), entity_app, record_log, []),
    Config.
end_per_testcase(_, Config) ->
    [rcall(peer(1, Config), M, F, []) || {M, F} <- [{entity_app, stop}, {entity_app, forget}, {remora, stop}]].

%% The last exit begins before the next message is offered, which the process therefore never takes.
?ON_VM(queue_survives_exits) ->
    host(#{}),
    Later = {run, fun() -> gen_server:cast(self(), {exit, normal}) end},
    [cast(a, Request) || Request <- [1, {exit, normal}, 2, {exit, boom}, 3, Later, 4]],
    _ = pid(a),
    ?assertEqual([started, 1, {stopped, normal}, started, 2, {stopped, boom},
                  started, 3, {ran, ok}, {stopped, normal}, started, 4], events(a)),
    await(fun() -> logged("entity a of things exited while it handled a message.*boom") =/= [] end),
    [begin
         Killed = pid(b),
         true = exit(Killed, kill),
         ?assertNotEqual({ok, Killed}, remora_entity:Find(things, b))
     end || _ <- lists:seq(1, 100), Find <- [whereis, lookup]].

?ON_VM(queue_survives_a_lost_lease) ->
    host(#{shutdown => 50}),
    _ = block(a),
    [cast(a, N) || N <- [1, 2, 3]],
    ok = remora_election:stop_service(),
    await(fun() -> logged("entity a of things .*lease.*abandoned: 1 message in progress") =/= [] end),
    ok = remora_election:start_service(),
    _ = pid(a),
    ?assertEqual([started, started, 1, 2, 3], events(a)).

?ON_VM(calls_of_gone_callers_are_dropped) ->
    host(#{shards => 1}),
    Pid = block(a),
    Caller = spawn(fun() -> call(a, killed) end),
    Sender = entity_app:row({sender, 0}),
    IsWatched = fun() -> lists:member({process, Caller}, element(2, process_info(Sender, monitors))) end,
    await(IsWatched),
    true = exit(Caller, kill),
    await(fun() -> not IsWatched() end),
    ?assertEqual({error, {maybe_handled, timeout}}, remora_entity:call(things, a, expired, 20)),
    ?assertExit({timeout, _}, gen_server:call(?VIA(a), expired, 500)),
    ?assertEqual({ok, Pid}, remora_entity:lookup(things, a)),
    Pid ! go,
    ?assertEqual(Pid, pid(a)),
    ?assertEqual([started, {ran, ok}], events(a)).

?ON_VM(burst_takes_no_buffer) ->
    host(#{shards => 1, buffer_size => 4}),
    {Pid, From} = entity_app:hold(a),
    [await(fun() -> remora_entity:cast(things, a, N) =:= ok end) || N <- lists:seq(1, 20_000)],
    _ = pid(neighbour),
    ?assertMatch({_, Length} when Length =< 1, process_info(Pid, message_queue_len)),
    gen_server:reply(From, ok),
    _ = pid(a),
    ?assertEqual([started, {ran, ok} | lists:seq(1, 20_000)], events(a)).

?ON_VM(work_is_not_idleness) ->
    host(#{shards => 1, idle_timeout => 20, shutdown => 20}),
    Working = block(working),
    {Call, From} = defer(deferring),
    Machine = {start, fun() -> gen_statem:start_link(parity_machine, [], []) end},
    cast(Machine, {when_open, self()}),
    IsDone = atomics:new(1, []),
    Step = fun Step() ->
                   timer:sleep(5),
                   atomics:get(IsDone, 1) =:= 1 orelse gen_server:cast(self(), {run, Step})
           end,
    cast(stepwise, {run, Step}),
    Suspended = block(suspended),
    Suspend = async(fun() -> sys:suspend(Suspended, infinity) end),
    await(fun() -> process_info(Suspended, message_queue_len) =:= {message_queue_len, 1} end),
    cast(suspended, queued),
    Suspended ! go,
    ok = result(Suspend),
    [begin _ = pid(idle), await_stop(idle) end || _ <- lists:seq(1, 15)],
    Working ! go,
    ok = atomics:put(IsDone, 1, 1),
    ok = gen_server:reply(From, at_last),
    ok = sys:resume(Suspended),
    cast(Machine, open),
    receive opened -> ok end,
    ?assertEqual({ok, at_last}, result(Call)),
    lists:foreach(fun await_stop/1, [working, deferring, suspended, stepwise, Machine]),
    ?assert(lists:member({ran, true}, events(stepwise))),
    ?assertMatch({[started, {ran, ok} | _], [started, {ran, ok}, queued | _]},
                 {events(working), events(suspended)}).

?ON_VM(stop_from_outside) ->
    host(#{}),
    ?assertEqual(ok, remora_entity:stop(things, absent)),
    ?assertEqual({{ok, undefined}, []}, {remora_entity:lookup(things, absent), events(absent)}),
    {Call, From} = defer(a),
    Stop = async(fun() -> cast(a, earlier), remora_entity:stop(things, a, 60_000) end),
    await(fun() -> events(a) =:= [started, earlier] end),
    ?assertEqual({ok, ok}, call(a, {run, fun() -> gen_server:reply(From, at_last) end})),
    ?assertEqual({{ok, at_last}, ok}, {result(Call), result(Stop)}),
    ?assertEqual([started, earlier, {stopped, shutdown}], events(a)).

?ON_VM(stop_from_inside) ->
    host(#{}),
    Stop = fun() -> remora_entity:stop(things, a) end,
    Pid = block(a),
    [cast(a, Request) || Request <- [{run, Stop}, 1, {run, fun() -> result(async(Stop)) end}, 2]],
    Pid ! go,
    _ = pid(a),
    ?assertEqual([started, {ran, ok}, {ran, ok}, {stopped, shutdown},
                  started, 1, {ran, ok}, {stopped, shutdown}, started, 2], events(a)).

%% The shard gets no CPU time for a while, and then has a timer to handle before the request.
?ON_VM(stop_from_inside_beside_a_late_shard) ->
    host(#{shards => 1, mailbox => queue}),
    Test = self(),
    cast(a, {run, fun() -> entity_app:gate(block, {block, Test}), remora_entity:stop(things, a) end}),
    Pid = waiting(),
    cast(a, 1),
    {ok, Pid} = remora_entity:lookup(things, a),
    {Shard, _Token} = entity_app:row({inbox, 0}),
    HasMessage = fun(Pattern) ->
                         {messages, Messages} = process_info(Shard, messages),
                         string:find(io_lib:format("~w", [Messages]), Pattern) =/= nomatch
                 end,
    ok = sys:suspend(Shard),
    await(fun() -> HasMessage("{tick,a}") end),
    Pid ! go,
    await(fun() -> HasMessage("{stop,a}") end),
    await(fun() -> process_info(Pid, status) =:= {status, waiting} end),
    ok = sys:resume(Shard),
    _ = pid(a),
    ?assertEqual([started, {ran, ok}, {stopped, shutdown}, started, 1], events(a)).

?ON_VM(listing) ->
    host(#{shards => 3}),
    ?assertEqual({ok, [], done}, remora_entity:keys(things, first, 10_000)),
    Keys = [first, done, none, #{} | lists:seq(1, 20) ++ [float(N) || N <- lists:seq(1, 20)]],
    _ = [pid(Key) || Key <- Keys],
    Pages = fun Pages(done, _) -> [];
                Pages(Cursor, Limit) ->
                    {ok, Page, Next} = remora_entity:keys(things, Cursor, Limit),
                    ?assert(length(Page) =:= Limit orelse Next =:= done),
                    Page ++ Pages(Next, Limit)
            end,
    [?assertEqual({[], []}, {Keys -- All, All -- Keys}) || Limit <- [1, 7, 100], All <- [Pages(first, Limit)]],
    ?assertMatch({error, {not_delivered, {bad_message, _}}}, remora_entity:keys(things, first, 10_001)).

?ON_VM(messages_outlast_failing_starts) ->
    host(#{}),
    IsUp = atomics:new(1, []),
    Key = {start, fun() -> entity_app:start_link(element(1 + atomics:get(IsUp, 1), {refuses, a}), 0) end},
    [cast(Key, N) || N <- [1, 2]],
    [?assertEqual({error, {not_delivered, {start_failed, no_database}}}, call(Key, who)) || _ <- lists:seq(1, 200)],
    ?assert(length(logged("failed to start")) < 50),
    ok = atomics:put(IsUp, 1, 1),
    await(fun() -> events(a) =:= [started, 1, 2] end).

%% So does a server whose handle_continue fails.
?ON_VM(exit_before_the_first_message) ->
    host(#{}),
    Start = fun(Ms) ->
                    {ok, Pid} = entity_app:start_link(a, 0),
                    gen_server:cast(Pid, {run, fun() -> timer:sleep(20), exit({shutdown, no_row}) end}),
                    timer:sleep(Ms),
                    {ok, Pid}
            end,
    [?assertEqual({error, {not_delivered, {start_failed, {shutdown, no_row}}}},
                  call({start, fun() -> Start(Ms) end}, who)) || Ms <- [0, 100]].

?ON_VM(keep_revives_what_it_lists) ->
    IsOver = atomics:new(1, []),
    host(#{shards => 1, keep => fun() -> [auction || atomics:get(IsOver, 1) =:= 0] ++ [lobby] end}),
    await(fun() -> events(auction) ++ events(lobby) =:= [started, started] end),
    ok = atomics:put(IsOver, 1, 1),
    [ok = remora_entity:stop(things, Key, 60_000) || Key <- [auction, lobby]],
    await(fun() -> events(lobby) =:= [started, {stopped, shutdown}, started] end),
    ?assertEqual([started, {stopped, shutdown}], events(auction)).

%% No other node can run the teams, and half of them are not running when the stop begins.
?ON_VM(calls_from_terminate) ->
    host(#{shards => 8, shutdown => 60_000}),
    Teams = lists:seq(1, 40),
    _ = [pid(Key) || Key <- lists:seq(1, 20) ++ [{says_goodbye, Team} || Team <- Teams]],
    entity_app:stop(),
    [?assertMatch([{stopped, shutdown}, goodbye, started | _], lists:reverse(events(Team))) || Team <- Teams].

?ON_VM(stop_beside_a_slow_start) ->
    host(#{shards => 1}),
    Parent = process_info(pid(a), parent),
    Slow = {slow_start, self()},
    cast(Slow, 1),
    Starting = waiting(),
    ?assertEqual(Parent, process_info(Starting, parent)),
    ?assertEqual(ok, remora_entity:stop(things, a, 60_000)),
    ?assertEqual([started, {stopped, shutdown}], events(a)),
    Starting ! go.

?ON_VM(start_function_leaks_nothing) ->
    host(#{shards => 1}),
    Test = self(),
    [begin
         Key = {start, fun() -> Test ! {opened, Open()}, entity_app:start_link(a, 0) end},
         [begin
              _ = pid(Key),
              Resource = receive {opened, One} -> One end,
              _ = pid(neighbour),
              ?assert(IsOpen(Resource)),
              ok = remora_entity:stop(things, Key, 60_000),
              await(fun() -> not IsOpen(Resource) end)
          end || _ <- [first, again]],
         ok = remora_entity:stop(things, neighbour, 60_000)
     end || {Open, IsOpen} <- [{fun() -> element(2, file:open("/dev/null", [read])) end, fun is_process_alive/1},
                               {fun() -> ets:new(cache, [named_table]) end, fun(T) -> ets:info(T) =/= undefined end}]].

%% It answers no system message, obeys only its parent, and leaves a worker behind.
?ON_VM(plain_processes) ->
    host(#{shutdown => 500}),
    Test = self(),
    Loop = fun Loop(Parent) ->
                   receive
                       {'EXIT', Parent, shutdown} -> Test ! shut_down;
                       N when is_integer(N) -> Test ! N, Loop(Parent)
                   end
           end,
    Run = fun(Parent) ->
                  process_flag(trap_exit, true),
                  Test ! spawn_link(timer, sleep, [infinity]),
                  Loop(Parent)
          end,
    Key = {start, fun() -> {ok, spawn_link(erlang, apply, [Run, [self()]])} end},
    [ok = remora_entity:send(things, Key, N) || N <- [1, 2]],
    Monitor = monitor(process, receive Worker when is_pid(Worker) -> Worker end),
    ok = remora_entity:stop(things, Key, 60_000),
    ?assertEqual(shutdown, result(Monitor)),
    ?assertEqual({messages, [1, 2, shut_down]}, process_info(self(), messages)).

?ON_VM(handler_empties_its_mailbox) ->
    host(#{idle_timeout => 100}),
    Flush = fun Flush() -> receive _ -> Flush() after 2 -> flushed end end,
    [?assertEqual({ok, flushed}, call(a, {run, Flush})) || _ <- [1, 2, 3]],
    await_stop(a).

?ON_VM(stop_during_the_start) ->
    host(#{}),
    Key = {start, fun Start() -> ok = remora_entity:stop(things, {start, Start}), entity_app:start_link(a, 0) end},
    ?assertEqual({ok, ok}, call(Key, 1)),
    await(fun() -> events(a) =:= [started, 1, {stopped, shutdown}] end).

?ON_VM(drain_gives_up_on_a_hanging_queue) ->
    host(#{shutdown => 50}),
    [cast(plain, {block, self()}) || _ <- lists:seq(1, 100)],
    entity_app:stop(),
    Tried = length(events(plain)),
    ?assert(Tried < 50),
    ?assertMatch([_], logged([integer_to_list(100 - Tried), " messages for things are dropped"])).

%% A receive is charged for each message that it passes over.
?ON_VM(own_mailbox_costs_nothing) ->
    host(#{}),
    _ = pid(a),
    process_flag(message_queue_data, off_heap),
    [self() ! job || _ <- lists:seq(1, 20_000)],
    {_, Before} = process_info(self(), reductions),
    [begin cast(a, N), _ = pid(a) end || N <- lists:seq(1, 100)],
    ?assertMatch({_, After} when After - Before < 200_000, process_info(self(), reductions)).

?ON_VM(retryable_errors) ->
    NotStarted = call(a, who),
    host(#{}),
    Errors = [NotStarted, call(refuses, who), remora_entity:call(things, a, silence, 1), call(a, {run, fun() -> exit(normal) end}),
              call({returns, ignore}, who), call(binary:copy(<<0>>, 1_025), who)],
    ?assertEqual([true, true, true, true, false, false], lists:map(fun remora_entity:is_retryable/1, Errors)),
    remora_entity_sender:seal(entity_app:kind()),
    ?assert(remora_entity:is_retryable(call(a, who))),
    ?assertNot(remora_entity:is_retryable({not_delivered, {refused, <<"this node is configured for 64 shards">>}})).

%% The second call waits behind the first, and reaches the next process.
?ON_VM(singleton_call_runs_once) ->
    ok = entity_app:supervise(remora_singleton:child_spec(single, {entity_app, start_link, [single]})),
    Test = self(),
    Charge = fun() -> entity_app:gate(gate, {gate, Test}), exit(noproc) end,
    First = async(fun() -> remora_singleton:call(single, {run, Charge}, 60_000) end),
    Pid = waiting(),
    Second = async(fun() -> remora_singleton:call(single, queued, 60_000) end),
    ?assertEqual({error, timeout}, remora_singleton:call(single, expired, 50)),
    Pid ! go,
    ?assertEqual({{error, {lost, noproc}}, {ok, ok}}, {result(First), result(Second)}),
    ?assertEqual([started, {stopped, noproc}, started, queued], events(single)),
    Large = <<0:(8 * remora_settings:max_message_size())>>,
    ?assertEqual({ok, ok}, remora_singleton:call(single, Large, 60_000)).

defer(Key) ->
    Test = self(),
    Call = async(fun() -> call(Key, {defer, Test}) end),
    receive {deferred, From} -> {Call, From} end.

await_stop(Key) -> await(fun() -> remora_entity:lookup(things, Key) =:= {ok, undefined} end).
