%% entity_mailbox_SUITE: what becomes of the messages in a mailbox when its entity exits or is stopped.
-module(entity_mailbox_SUITE).
-define(OWN_TESTCASE, true).
-import(entity_app, [host/1, call/2, cast/2, block/1, events/1, logged/1, await/1, pid/1, waiting/0,
                     async/1, result/1, hold/1, held/0]).
-include("suite.hrl").

-define(VIA(Key), {via, remora_entity, {things, Key}}).
-define(ON_VM(Case), Case([_ | _] = Config) -> rcall(peer(1, Config), ?MODULE, Case, [on_vm]); Case(on_vm)).
-define(LOST(Count), [integer_to_list(Count), " of the messages for the entity a of things may be lost"]).

cases() ->
    [terminate_books_once, waiting_messages_outlive_a_kill, default_is_one_message_at_a_time,
     other_modes_are_refused, loan_outlives_a_crash, loan_outlives_a_machine,
     unknown_loan_is_not_repeated, singleton_loan_outlives_a_crash, expired_loan_is_recalled,
     direct_mailbox, name_keeps_the_order, impatient_calls_keep_the_order,
     machine_call_keeps_its_timeout, stop_copies_no_state,
     sensitive_loan_is_reported, postponed_events_are_counted,
     shard_hides_its_queues, deep_start_gets_no_loan, mended_start_answers, nested_loop_is_served,
     timeout_is_not_taken_for_the_offer, queue_lends_nothing, singleton_queue_outlives_a_kill,
     stepping_singleton_answers_all_callers, terminate_gets_no_loan, unread_messages_are_reported,
     dirty_call_holds_up_nothing, terminate_runs_beside_a_start, crashing_server_stays_a_server,
     retried_events_are_reported, quick_timeouts_keep_the_order].

peers() -> [(shim_ct:peer_opts(?MODULE, [entity_app, parity_machine]))#{named => false}].

init_per_testcase(Case, Config) -> entity_life_SUITE:init_per_testcase(Case, Config).
end_per_testcase(Case, Config) -> entity_life_SUITE:end_per_testcase(Case, Config).

%% Both a stop from a timer and one from outside reach `terminate' unannounced.
?ON_VM(terminate_books_once) ->
    host(#{}),
    [begin
         Key = {drains_at_stop, self(), How},
         Pid = pid(Key),
         _ = async(fun() -> Stop(Pid) end),
         From = held(),
         [cast(Key, N) || N <- [1, 2]],
         await_queue(Key, 2),
         gen_server:reply(From, ok),
         await(fun() -> events(Key) =:= [started, {stopped, normal}, started, 1, 2] end),
         exit(pid(Key), kill)
     end || {How, Stop} <- [{timer, fun(Pid) -> gen_server:cast(Pid, {exit, normal}) end},
                            {outside, fun gen_server:stop/1}]].

?ON_VM(waiting_messages_outlive_a_kill) ->
    host(#{}),
    {Pid, _} = hold(a),
    [cast(a, N) || N <- [1, 2]],
    await(fun() -> maps:get(waiting_ms, inspect(a)) > 300 end),
    exit(Pid, kill),
    _ = pid(a),
    ?assertEqual([started, started, 1, 2], events(a)).

%% The first handler counts and polls its mailbox long after the other message has arrived.
?ON_VM(default_is_one_message_at_a_time) ->
    host(#{}),
    Test = self(),
    Look = fun() ->
                   entity_app:gate(gate, {gate, Test}),
                   {process_info(self(), messages), receive {'$gen_cast', N} -> N after 0 -> none end}
           end,
    [cast(a, Request) || Request <- [{run, Look}, 1, {run, Look}, 2]],
    [begin
         Pid = waiting(),
         await(fun() -> maps:get(busy_ms, inspect(a)) > 50 end),
         Pid ! go
     end || _ <- [1, 2]],
    _ = pid(a),
    Nothing = {ran, {{messages, []}, none}},
    ?assertEqual([started, Nothing, 1, Nothing, 2], events(a)).

?ON_VM(other_modes_are_refused) ->
    [begin
         ?assertEqual({error, {bad_option, mailbox, <<"must be queue or direct">>}},
                      remora_entity:start_link(things, none, #{mailbox => Mode})),
         ?assertEqual({error, badarg},
                      remora_singleton:start_link(single, {m, f, []}, #{mailbox => Mode}))
     end || Mode <- [auto, yes]],
    host(#{}),
    {error, _} = remora_singleton:start_link(single, {m, f, []}, #{mailbox => auto}),
    await(fun() -> logged("must be queue or direct, not auto") =/= [] end).

?ON_VM(loan_outlives_a_crash) ->
    host(#{mailbox => direct}),
    Pid = lend(take_then(a, fun() -> error(boom) end), [1, 2, 3]),
    Pid ! go,
    _ = pid(a),
    ?assertMatch([started, {took, 2}, {stopped, {boom, _}}, started, 1, 3], events(a)).

?ON_VM(loan_outlives_a_machine) ->
    host(#{mailbox => direct}),
    Key = {start, fun() -> gen_statem:start_link(parity_machine, [], []) end},
    {ok, Pid} = remora_entity:whereis(things, Key),
    ok = sys:suspend(Pid),
    Calls = [begin
                 Call = async(fun() -> call(Key, Request) end),
                 await_mailbox(Pid, Length),
                 Call
             end || {Length, Request} <- [{1, stop}, {2, state}]],
    ok = sys:resume(Pid),
    ?assertEqual([{ok, stopped}, {ok, closed}], lists:map(fun entity_app:result/1, Calls)).

?ON_VM(unknown_loan_is_not_repeated) ->
    host(#{mailbox => direct}),
    Pid = lend(take_then(a, fun() -> exit(self(), kill) end), [1, 2, 3]),
    Pid ! go,
    await(fun() -> logged(?LOST(3)) ++ logged(?LOST(2)) =/= [] end),
    _ = pid(a),
    ?assertEqual([started, {took, 2}, started], events(a)).

?ON_VM(singleton_loan_outlives_a_crash) ->
    Child = remora_singleton:child_spec(single, {entity_app, start_link, [single]}, #{mailbox => direct}),
    ok = entity_app:supervise(Child),
    Test = self(),
    Crash = fun() -> entity_app:gate(gate, {gate, Test}), error(boom) end,
    _ = async(fun() -> remora_singleton:call(single, {run, Crash}, 60_000) end),
    Pid = waiting(),
    Lent = async(fun() -> remora_singleton:call(single, lent, 60_000) end),
    await_mailbox(Pid, 1),
    Pid ! go,
    ?assertEqual({ok, ok}, result(Lent)),
    ?assertMatch([started, {stopped, {boom, _}}, started, lent], events(single)).

?ON_VM(expired_loan_is_recalled) ->
    host(#{mailbox => direct}),
    {Pid, From} = hold(a),
    Slow = fun() -> entity_app:note(a, 0, gone), timer:sleep(100) end,
    Callers = [spawn(fun() -> call(a, {run, Slow}) end) || _ <- lists:seq(1, 50)],
    await_mailbox(Pid, 50),
    [exit(Caller, kill) || Caller <- Callers],
    gen_server:reply(From, ok),
    _ = pid(a),
    ?assertMatch(Handled when Handled < 50, length([gone || gone <- events(a)])).

?ON_VM(direct_mailbox) ->
    host(#{mailbox => direct}),
    {Pid, _} = hold(a),
    lend(Pid, [1, 2]),
    exit(Pid, kill),
    await(fun() -> logged(?LOST(2)) =/= [] end).

%% Requests and system messages go to the pid, and the lookup must not wait for the entity.
?ON_VM(name_keeps_the_order) ->
    host(#{mailbox => direct}),
    {Pid, From} = hold(a),
    [gen_server:cast(?VIA(a), N) || N <- [1, 2]],
    Request = gen_server:send_request(?VIA(a), 3),
    gen_server:cast(?VIA(a), 4),
    Last = gen_server:send_request(?VIA(a), 5),
    await_mailbox(Pid, 5),
    gen_server:reply(From, ok),
    [{reply, ok} = gen_server:receive_response(One, 60_000) || One <- [Request, Last]],
    ?assertEqual([started, {ran, ok}, 1, 2, 3, 4, 5], events(a)).

%% A call that has timed out may be dropped, but not handled late.
?ON_VM(impatient_calls_keep_the_order) ->
    host(#{shards => 1}),
    [begin
         catch Module:call(?VIA(Module), 2 * N, 0),
         cast(Module, 2 * N + 1)
     end || N <- lists:seq(1, 2_000), Module <- [gen_server, gen_statem]],
    [begin
         _ = pid(Module),
         [started | Numbers] = events(Module),
         ?assertEqual(lists:usort(Numbers), Numbers)
     end || Module <- [gen_server, gen_statem]],
    %% The sender remembers none of them.
    await(fun() -> erlang:external_size(sys:get_state(entity_app:row({sender, 0}))) < 5_000 end).

%% The pauses let a proxy see its call end before the next letter, while the key is overloaded.
?ON_VM(quick_timeouts_keep_the_order) ->
    host(#{shards => 1}),
    Send = fun(Key, N) ->
                   catch gen_server:call(?VIA(Key), 2 * N, N rem 3),
                   N rem 3 =:= 0 andalso timer:sleep(rand:uniform(8)),
                   N rem 7 =:= 0 andalso cast(Key, {run, fun() -> timer:sleep(rand:uniform(12)) end}),
                   cast(Key, 2 * N + 1)
           end,
    Check = fun(Key) ->
                    [Send(Key, N) || N <- lists:seq(1, 300)],
                    _ = pid(Key),
                    Numbers = lists:filter(fun erlang:is_integer/1, events(Key)),
                    Numbers =:= lists:usort(Numbers)
            end,
    Checks = [erpc:send_request(node(), erlang, apply, [Check, [Key]]) || Key <- lists:seq(1, 16)],
    ?assert(lists:all(fun erpc:receive_response/1, Checks)).

?ON_VM(machine_call_keeps_its_timeout) ->
    host(#{}),
    ?assertExit({timeout, _}, gen_statem:call(?VIA({slow_start, self()}), who, 50)),
    waiting() ! go.

%% A copy of this machine's status would not fit into any memory.
?ON_VM(stop_copies_no_state) ->
    host(#{}),
    Key = {start, fun() -> gen_statem:start_link(parity_machine, [], []) end},
    cast(Key, grow),
    ?assertEqual({ok, closed}, call(Key, state)),
    ?assertEqual(ok, remora_entity:stop(things, Key, 60_000)).

?ON_VM(sensitive_loan_is_reported) ->
    host(#{mailbox => direct}),
    {ok, _} = call(a, {run, fun() -> process_flag(sensitive, true) end}),
    {Pid, _} = hold(a),
    lend(Pid, [1, 2, 3]),
    await(fun() -> maps:get(waiting_ms, inspect(a)) > 200 end),
    exit(Pid, kill),
    await(fun() -> logged("of the messages for the entity a of things may be lost") =/= [] end).

?ON_VM(postponed_events_are_counted) ->
    host(#{}),
    Key = {start, fun() -> gen_statem:start_link(parity_machine, [], []) end},
    [cast(Key, {when_open, self()}) || _ <- [1, 2, 3]],
    {ok, closed} = call(Key, state),
    ok = remora_election:stop_service(),
    await(fun() -> logged("lease ended; abandoned: 3 postponed") =/= [] end).

?ON_VM(shard_hides_its_queues) ->
    host(#{shards => 1}),
    _ = hold(a),
    cast(a, <<"a secret">>),
    await_queue(a, 1),
    {Shard, _Token} = entity_app:row({inbox, 0}),
    gen_server:stop(Shard, {boom, <<"a secret">>}, infinity),
    ?assertMatch([_], logged("Generic server .* terminating")),
    ?assertEqual([], logged("Generic server(.|\n)*a secret")).

%% Its stack does not show that it is a server, and it exits where no hook sees it.
?ON_VM(deep_start_gets_no_loan) ->
    host(#{}),
    Test = self(),
    Deep = fun Deep(0) -> gen_server:call(Test, held, infinity);
               Deep(N) -> lists:foldl(fun(_, _) -> [Deep(N - 1)] end, ok, [1, 2])
           end,
    IsFirst = atomics:new(1, []),
    Start = fun() ->
                    {ok, Pid} = entity_app:start_link(a, 0),
                    atomics:exchange(IsFirst, 1, 1) =:= 0 andalso begin
                        gen_server:cast(Pid, {run, fun() -> Deep(10) end}),
                        receive proceed -> ok end
                    end,
                    {ok, Pid}
            end,
    cast({start, Start}, 1),
    {Pid, _} = held(),
    element(2, process_info(Pid, parent)) ! proceed,
    await(fun() -> maps:get(busy_ms, inspect({start, Start})) > 200
                       andalso maps:get(state, inspect({start, Start})) =:= running end),
    exit(Pid, kill),
    await(fun() -> events(a) =:= [started, started, 1] end).

?ON_VM(mended_start_answers) ->
    host(#{}),
    [begin
         Exists = atomics:new(1, []),
         Key = {start, fun() -> case atomics:get(Exists, 1) of 0 -> Missing; 1 -> entity_app:start_link(a, 0) end end},
         [{error, {not_delivered, {start_failed, _}}} = call(Key, who) || _ <- lists:seq(1, 10)],
         atomics:put(Exists, 1, 1),
         ?assertMatch({ok, _}, call(Key, who))
     end || Missing <- [ignore, {error, not_found}]].

%% Its stack never shows that it is idle, and it leaves one message in its mailbox.
?ON_VM(nested_loop_is_served) ->
    host(#{shutdown => 20}),
    Test = self(),
    Loop = fun Loop() -> receive N when is_integer(N) -> Test ! N, Loop() end end,
    Key = {start, fun() -> {ok, spawn_link(fun() -> [Loop()] end)} end},
    [begin
         ok = remora_entity:send(things, Key, N),
         receive N -> timer:sleep(50) end
     end || N <- [1, 2, 3]],
    ok = remora_entity:send(things, Key, unwanted),
    ?assertEqual(ok, remora_entity:stop(things, Key, 60_000)),
    ?assertEqual({ok, undefined}, remora_entity:lookup(things, Key)).

%% The offer arrives after the timeout has ended the server's `receive', and before the hook runs.
?ON_VM(timeout_is_not_taken_for_the_offer) ->
    {Cell, IsSent, Test} = {remora_entity_hook:new(), atomics:new(1, []), self()},
    Spin = fun Spin() -> atomics:get(IsSent, 1) =:= 1 orelse Spin() end,
    Pid = spawn(fun() ->
                        {_, Debug, Hook} = receive {system, _, {debug, {install, Installed}}} -> Installed end,
                        Test ! {waiting, self()},
                        Spin(),
                        Debug(Debug(Hook, {in, timeout}, name), {noreply, state}, name)
                end),
    remora_entity_hook:install(Pid, tag, Cell),
    remora_entity_hook:offering(1, Cell),
    waiting() ! offer,
    remora_entity_hook:offered(1, Cell),
    atomics:put(IsSent, 1, 1),
    ?assertMatch({paused, overtaken, _}, receive {remora_entity_hook, Pid, Event} -> Event end).

?ON_VM(queue_lends_nothing) ->
    host(#{mailbox => queue}),
    [begin
         Pid = pid(Key),
         Occupy(Key),
         [cast(Key, N) || N <- [1, 2]],
         _ = async(fun() -> remora_entity:whereis_name({things, Key}) end),
         await(fun() -> maps:get(waiting_ms, inspect(Key)) > 300 end),
         exit(Pid, kill),
         await(fun() -> events(Key) =:= [started, started, 1, 2] end)
     end || {Key, Occupy} <- [{receives, fun entity_app:block/1}, {suspended, fun(K) -> sys:suspend(pid(K)) end}]].

?ON_VM(singleton_queue_outlives_a_kill) ->
    Child = remora_singleton:child_spec(single, {entity_app, start_singleton, []}),
    ok = entity_app:supervise(Child),
    Die = fun() -> receive never -> ok after 300 -> exit(self(), kill) end end,
    [ok = remora_singleton_route:send(<<"single">>, Message) || Message <- [{run, Die}, 1, 2]],
    await(fun() -> events(single) =:= [started, started, 1, 2] end).

%% With a call for each step, every caller would see another count.
?ON_VM(stepping_singleton_answers_all_callers) ->
    ok = entity_app:supervise(remora_singleton:child_spec(single, {entity_app, start_singleton, []})),
    Steps = counters:new(1, []),
    Step = fun Step() ->
                   timer:sleep(50),
                   counters:add(Steps, 1, 1),
                   gen_server:cast(self(), {run, Step})
           end,
    Run = fun(Fun) -> {ok, _} = remora_singleton:call(single, {run, Fun}, 60_000) end,
    Run(Step),
    Calls = [async(fun() -> Run(fun() -> counters:get(Steps, 1) end) end) || _ <- lists:seq(1, 200)],
    ?assertMatch(Rounds when Rounds < 50, length(lists:usort([{ok, _} = result(C) || C <- Calls]))).

?ON_VM(terminate_gets_no_loan) ->
    [begin
         host(#{mailbox => Mode}),
         Key = {slow_stop, self()},
         cast(Key, {exit, normal}),
         Pid = waiting(),
         cast(Key, {exit, normal}),
         await(fun() -> maps:get(waiting_ms, inspect(Key)) > 250 end),
         Pid ! go,
         waiting() ! go,
         entity_app:stop()
     end || Mode <- [queue, direct]].

?ON_VM(unread_messages_are_reported) ->
    host(#{mailbox => queue, shutdown => 20}),
    [begin
         Key = {start, fun() -> {ok, spawn_link(fun() -> receive Count -> ok end end)} end},
         [ok = remora_entity:send(things, Key, unwanted) || _ <- lists:seq(1, Count)],
         End(Key, element(2, remora_entity:whereis(things, Key))),
         await(fun() -> logged([integer_to_list(Count), " of the messages .* only for a gen_server"]) =/= [] end)
     end || {Count, End} <- [{1, fun(_, Pid) -> Pid ! 1 end}, {2, fun(K, _) -> remora_entity:stop(things, K) end}]],
    Machine = {start, fun() -> gen_statem:start_link(parity_machine, [], []) end},
    [cast(Machine, {when_open, self()}) || _ <- [1, 2, 3]],
    {ok, stopped} = call(Machine, stop),
    await(fun() -> logged("3 of the messages .* had postponed them") =/= [] end).

?ON_VM(retried_events_are_reported) ->
    host(#{mailbox => queue}),
    Machine = {start, fun() -> gen_statem:start_link(parity_machine, [], []) end},
    [cast(Machine, {when_open, What}) || What <- [self(), stop, self(), self(), self()]],
    cast(Machine, open),
    await(fun() -> logged("3 of the messages .* had postponed them") =/= [] end).

%% Opening a FIFO takes until it has a writer.
?ON_VM(dirty_call_holds_up_nothing) ->
    host(#{mailbox => direct, shards => 1, shutdown => 100}),
    Fifo = string:trim(os:cmd("f=$(mktemp -u) && mkfifo $f && echo $f")),
    Pid = pid(plain),
    cast(plain, {run, fun() -> file:open(Fifo, [read, raw]) end}),
    await(fun() -> element(1, element(2, process_info(Pid, current_function))) =:= prim_file end),
    cast(plain, 1),
    await_mailbox(Pid, 1),
    entity_app:stop(),
    "" = os:cmd(lists:concat([": <>", Fifo, "; rm ", Fifo])),
    ?assertEqual([started, started, 1], events(plain)).

?ON_VM(terminate_runs_beside_a_start) ->
    host(#{shards => 1, shutdown => infinity}),
    Test = self(),
    Loop = fun(Parent) ->
                   process_flag(trap_exit, true),
                   proc_lib:init_ack({ok, self()}),
                   receive {'EXIT', Parent, shutdown} -> entity_app:note(loop, 0, stopped) end
           end,
    Keys = [{start, fun() -> gen_server:start_link(entity_app, {sleeper, 0}, [{hibernate_after, 0}]) end},
            {start, fun() -> proc_lib:start_link(erlang, apply, [Loop, [self()]]) end}],
    [{ok, _} = remora_entity:whereis(things, Key) || Key <- Keys],
    cast({slow_start, Test}, 1),
    Starting = waiting(),
    [ok = remora_entity:stop(things, Key, 20_000) || Key <- Keys],
    Starting ! go,
    ?assertEqual({[started, {stopped, shutdown}], [stopped]}, {events(sleeper), events(loop)}).

%% While it writes its crash report, its stack has no frame of gen_server.
?ON_VM(crashing_server_stays_a_server) ->
    host(#{}),
    Hold = fun(#{msg := {report, #{label := {proc_lib, crash}}}}, Test) -> entity_app:gate(log, {log, Test}), stop;
              (_Event, _Test) -> ignore
           end,
    Pid = pid(a),
    ok = logger:add_primary_filter(hold, {Hold, self()}),
    cast(a, {exit, boom}),
    Found = remora_entity_activity:look(waiting(), server),
    ok = logger:remove_primary_filter(hold),
    Pid ! go,
    ?assertMatch({server, _, _}, Found).

take_then(Key, Exit) ->
    Test = self(),
    cast(Key, {run, fun() ->
                            entity_app:gate(gate, {gate, Test}),
                            receive {'$gen_cast', 2} -> entity_app:note(Key, 0, {took, 2}) end,
                            Exit()
                    end}),
    waiting().

lend(Pid, Requests) ->
    [cast(a, Request) || Request <- Requests],
    await_mailbox(Pid, length(Requests)),
    Pid.

await_mailbox(Pid, Length) ->
    await(fun() -> process_info(Pid, message_queue_len) =:= {message_queue_len, Length} end).

await_queue(Key, Length) -> await(fun() -> maps:get(queue, inspect(Key)) =:= Length end).

inspect(Key) -> remora_entity_inspection:on_owner(<<"things">>, Key).
