%% entity_SUITE: what entities promise within one VM. Each case runs standalone, as an application's tests do, and then
%% with a companion.
-module(entity_SUITE).
-define(OWN_TESTCASE, true).
-import(entity_app, [call/2, events/1, await/1, await_unowned/1, pid/1, waiting/0, async/1, result/1]).
-include("suite.hrl").

-define(VIA(Key), {via, remora_entity, {things, Key}}).
%% The lease is long, so that a stall of the test machine stops nothing.
-define(ELECTION, #{cluster_size => 1, name_lease => 6_000}).
%% This is the head of a case whose body runs on both VMs.
-define(ON_VM(Case), Case([_ | _] = Config) -> [rcall(Vm, ?MODULE, Case, [on_vm]) || Vm <- remora_ct:peers(Config)]; Case(on_vm)).

cases() ->
    [one_for_each_key, bad_options, limits, failed_starts, slow_start, crashes, timeouts, via_names, idle_stop, kept_keys, full_buffer,
     stop_handles_mailboxes, stop_kills_in_the_end, calls_between_closing_entities, links_of_the_start_function, package_crashes,
     killed_entities_get_no_message].

peers() -> [(shim_ct:peer_opts(?MODULE, [entity_app]))#{named => IsNamed, process_limit => 4_096} || IsNamed <- [false, true]].

init_per_testcase(_, Config) ->
    {ok, _} = rcall(peer(1, Config), shimnode, start, [#{allow_standalone => true}]),
    Vm = peer(2, Config),
    rcall(Vm, remora_state, is_up, []) orelse ({ok, _} = shim_ct:start(Vm, #{election => ?ELECTION})),
    Config.
end_per_testcase(_, Config) ->
    [rcall(Vm, entity_app, Function, []) || Vm <- remora_ct:peers(Config), Function <- [stop, forget]],
    shim_ct:stop(peer(1, Config)).

?ON_VM(one_for_each_key) ->
    start(#{}),
    Keys = [<<"ann">>, "ann", ann, 1, 1.0, '_', '$1', <<255, 0>>, <<>>, {room, #{a => 1}}],
    Pids = [pid(Key) || Key <- Keys],
    ?assertEqual(length(Keys), length(lists:usort(Pids))),
    ?assertEqual([{ok, Pid} || Pid <- Pids], [remora_entity:whereis(<<"things">>, Key) || Key <- Keys]),
    ?assertMatch([_], lists:usort([result(Call) || Call <- [async(fun() -> pid(contested) end) || _ <- lists:seq(1, 50)]])),
    ?assertEqual({ok, self()}, call(ann, caller)),
    ?assertEqual({ok, #{shards => 128, owners => #{node() => 128}, unowned => 0, entities => 11, problem => none}}, remora_entity:status(things)),
    _ = pid(<<"a key that is no atom">>),
    ?assertError(badarg, binary_to_existing_atom(<<"a key that is no atom">>)),
    ?assertEqual({messages, []}, process_info(self(), messages)).

?ON_VM(bad_options) ->
    [?assertMatch({error, {bad_option, Key, _}}, remora_entity:start_link(things, none, #{Key => Value}))
     || {Key, Value} <- [{shards, 0}, {shards, 1_025}, {shard, 1}, {buffer_size, infinity}, {idle_timeout, -1}, {shutdown, 1 bsl 32}, {keep, [a]}]],
    [?assertMatch({error, {bad_option, name, _}}, remora_entity:start_link(Name, none, #{})) || Name <- ["", 7, lists:duplicate(65, $a)]],
    #{start := {M, F, WithoutStart}} = remora_entity:child_spec([{name, things}]),
    ?assertMatch({error, {bad_option, start, _}}, apply(M, F, WithoutStart)),
    ?assertEqual({error, {not_delivered, not_started}}, call(a, who)),
    ?assertEqual({error, not_started}, remora_entity:status(things)),
    start(#{}),
    ?assertMatch({error, {already_started, _}}, remora_entity:start_link("things", none, #{})).

?ON_VM(limits) ->
    start(#{}),
    Others = erlang:system_info(process_count),
    First = pid(binary:copy(<<"k">>, 1_024)),
    ?assertEqual({error, {not_delivered, {key_too_large, 1_025, 1_024}}}, call(binary:copy(<<"k">>, 1_025), who)),
    ?assertMatch({error, {not_delivered, {too_large, _, _}}}, remora_entity:send(things, a, <<0:(8 * remora_settings:max_message_size())>>)),
    ?assertEqual([{not_delivered, too_many_entities}],
                 lists:usort([Error || Key <- lists:seq(1, erlang:system_info(process_limit)), {error, Error} <- [call(Key, who)]])),
    {ok, #{entities := Count}} = remora_entity:status(things),
    ?assert(Count >= 4_096 div 10 * 9 - Others - 2 * 128 - 20), % Each shard has gained a channel.
    ?assert(is_process_alive(First)),
    Crowd = [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, 20)],
    Blocked = entity_app:block(1),
    [entity_app:cast(1, Request) || Request <- [{exit, normal}, queued]],
    {ok, Blocked} = remora_entity:lookup(things, 1),
    Blocked ! go,
    await(fun() -> lists:member(queued, events(1)) end),
    [exit(Pid, kill) || Pid <- Crowd].

?ON_VM(failed_starts) ->
    start(#{shards => 1}),
    Neighbour = pid(neighbour),
    ?assertMatch([no_database, {error, on_purpose, _}, ignore, {bad_return_value, ok}, busy],
                 [Why || Key <- [refuses, raises, {returns, ignore}, {returns, ok}, {returns, {error, busy}}],
                         {error, {not_delivered, {start_failed, Why}}} <- [call(Key, who)]]),
    ?assertEqual(Neighbour, pid(neighbour)),
    ?assertMatch({ok, #{entities := 1}}, remora_entity:status(things)),
    ?assertEqual(process_info(Neighbour, parent), process_info(pid(later), parent)).

?ON_VM(slow_start) ->
    start(#{shards => 1}),
    Key = {slow_start, self()},
    [ok = remora_entity:cast(things, Key, N) || N <- [1, 2, 3]],
    Starting = waiting(),
    _ = pid(neighbour),
    Starting ! go,
    ?assertEqual(Starting, pid(Key)),
    ?assertEqual([started, 1, 2, 3], events(Key)).

%% The caller gets the reason of an exit, before and after its letter has been acknowledged.
?ON_VM(crashes) ->
    start(#{shards => 1}),
    Neighbour = pid(neighbour),
    [?assertEqual({error, {maybe_handled, {exited, {shutdown, boom}}}}, call(a, {run, fun() -> exit({shutdown, boom}) end})) || _ <- lists:seq(1, 50)],
    ?assertEqual({error, {maybe_handled, {exited, {shutdown, late}}}}, call(b, {run, fun() -> timer:sleep(300), exit({shutdown, late}) end})),
    [begin true = exit(pid(c), kill), ?assertMatch({ok, _}, call(c, who)) end || _ <- lists:seq(1, 200)],
    ?assertEqual(Neighbour, pid(neighbour)).

?ON_VM(timeouts) ->
    start(#{}),
    _ = pid(a),
    [?assertEqual({error, {maybe_handled, timeout}}, remora_entity:call(things, a, silence, Ms)) || Ms <- [0, 300]],
    ok = remora_election:stop_service(),
    await_unowned(128),
    {error, {not_delivered, {no_owner, Why}}} = remora_entity:call(things, b, never, 20),
    case is_alive() of
        true -> ?assertMatch(<<"no election is configured", _/binary>>, Why);
        false -> ?assertEqual(<<"the election is stopped">>, Why)
    end,
    ok = remora_election:start_service(?ELECTION),
    _ = pid(b),
    ?assertEqual([started], events(b)),
    ?assertEqual({messages, []}, process_info(self(), messages)).

?ON_VM(via_names) ->
    start(#{}),
    Key = {named, a},
    ok = gen_server:cast(?VIA(Key), first),
    {Pid, Token} = gen_server:call(?VIA(Key), who, infinity),
    ?assertEqual([started, first], events(Key)),
    ?assertEqual(self(), gen_server:call(?VIA(Key), caller)),
    ?assertEqual({Key, Token}, sys:get_state(?VIA(Key))),
    ?assertEqual({error, {already_started, Pid}}, entity_app:start_link(Key, 0)),
    ?assertEqual(no, remora_entity:register_name({things, other}, self())),
    ?assertExit({{not_delivered, {start_failed, no_database}}, _}, gen_server:call(?VIA(refuses), who, infinity)),
    ?assertExit({timeout, _}, gen_server:call(?VIA(Key), silence, 300)),
    await(fun() -> [] =:= [P || P <- processes(), {_, {remora_entity_client, _, _}} <- [process_info(P, current_function)]] end),
    ok = gen_server:stop(?VIA(Key)),
    ?assertNotEqual(Pid, pid(Key)).

%% With a timeout of 1 ms, stops and messages race all the time.
?ON_VM(idle_stop) ->
    start(#{shards => 2, idle_timeout => 1}),
    Traffic = entity_app:start_traffic([plain, a]),
    await(fun() -> length([started || started <- events(a)]) >= 40 end),
    {Count, []} = entity_app:stop_traffic(Traffic),
    [?assertEqual(lists:seq(1, Count), [N || {number, _, N} <- events(Key)]) || Key <- [plain, a]],
    Slow = {slow_stop, self()},
    _ = pid(Slow),
    Stopping = waiting(),
    ok = remora_entity:cast(things, Slow, meanwhile),
    Stopping ! go,
    waiting() ! go,
    await(fun() -> maps:get(entities, element(2, remora_entity:status(things))) =:= 0 end),
    ?assertEqual([started, {stopped, shutdown}, started, meanwhile, {stopped, shutdown}], events(Slow)).

?ON_VM(kept_keys) ->
    Listings = atomics:new(1, []),
    Keep = fun() -> true = atomics:add_get(Listings, 1, 1) > 1, [refuses | lists:seq(1, 100)] end,
    start(#{shards => 4, idle_timeout => 20, keep => Keep}),
    await(fun() -> lists:all(fun(Key) -> events(Key) =:= [started] end, lists:seq(1, 100)) end),
    true = exit(pid(1), kill),
    await(fun() -> events(1) =:= [started, started] end),
    ?assertEqual([started], events(2)).

?ON_VM(full_buffer) ->
    start(#{shards => 1, buffer_size => 8}),
    ok = remora_election:stop_service(),
    await_unowned(1),
    [ok = remora_entity:cast(things, a, N) || N <- lists:seq(1, 8)],
    ?assertEqual({error, {not_delivered, buffer_full}}, remora_entity:cast(things, a, 9)),
    ?assertEqual({error, {not_delivered, buffer_full}}, call(a, who)),
    ok = remora_election:start_service(?ELECTION),
    await(fun() -> events(a) =:= [started | lists:seq(1, 8)] end),
    Slow = {slow_start, self()},
    [await(fun() -> remora_entity:cast(things, Slow, N) =:= ok end) || N <- lists:seq(1, 20)],
    _ = pid(neighbour),
    waiting() ! go.

%% The mailbox takes longer than `shutdown', and its process does not trap exits.
?ON_VM(stop_handles_mailboxes) ->
    start(#{shutdown => 1_000}),
    _ = [pid(Key) || Key <- [a, plain]],
    [ok = remora_entity:cast(things, plain, {run, fun() -> timer:sleep(10), N end}) || N <- lists:seq(1, 150)],
    entity_app:stop(),
    ?assertEqual([started | [{ran, N} || N <- lists:seq(1, 150)]], events(plain)),
    ?assertEqual([started, {stopped, shutdown}], events(a)).

?ON_VM(stop_kills_in_the_end) ->
    start(#{shutdown => 50}),
    Stubborn = fun() -> process_flag(trap_exit, true), timer:sleep(infinity) end,
    {ok, Child} = call(parent, {run, fun() -> spawn_link(Stubborn) end}),
    Pids = [Child, pid({slow_stop, self()}), pid(stuck)],
    ok = remora_entity:cast(things, stuck, {run, Stubborn}),
    entity_app:stop(),
    ?assertEqual([], lists:filter(fun is_process_alive/1, Pids)).

%% As in a transfer between accounts: the call begins when the shard of all three is already closing.
?ON_VM(calls_between_closing_entities) ->
    start(#{shards => 1, shutdown => infinity}),
    Test = self(),
    Transfer = fun() -> entity_app:gate(gate, {gate, Test}), call(b, {run, fun() -> gen_server:call(?VIA(c), credit, infinity) end}) end,
    ok = remora_entity:cast(things, a, {run, Transfer}),
    Caller = waiting(),
    Stop = async(fun entity_app:stop/0),
    await(fun() -> entity_app:row(handoff) =:= last end),
    Caller ! go,
    ok = result(Stop),
    ?assertEqual([started, {ran, {ok, ok}}, {stopped, shutdown}], events(a)),
    ?assertEqual([started, credit, {stopped, shutdown}], events(c)).

?ON_VM(links_of_the_start_function) ->
    start(#{}),
    Pid = pid({with_helper, self()}),
    Helper = receive {helper, Started} -> Started end,
    ?assertEqual([], gen_event:which_handlers(Helper)),
    ok = gen_server:stop(Pid),
    await(fun() -> not is_process_alive(Helper) end).

%% The entity traps exits, so a link alone would leave it running beside its successor.
?ON_VM(package_crashes) ->
    start(#{shards => 1}),
    First = pid(a),
    [restart(Row, entity_app:row(Row)) || Row <- [host, {sender, 0}]],
    ?assertEqual(First, pid(a)),
    restart({inbox, 0}, element(1, entity_app:row({inbox, 0}))),
    ?assertNot(is_process_alive(First)),
    Second = pid(a),
    [{_, Sup, _, _}] = supervisor:which_children(entity_app),
    restart({inbox, 0}, Sup),
    ?assertNot(is_process_alive(Second)),
    ?assert(is_process_alive(pid(a))).

%% The entities trap exits, so the end of their shard's server would reach them as a message that they do not expect.
?ON_VM(killed_entities_get_no_message) ->
    start(#{shards => 8}),
    Pids = [pid(Key) || Key <- lists:seq(1, 2_000)],
    [1 = erlang:trace(Pid, true, ['receive']) || Pid <- Pids],
    [{_, Sup, _, _}] = supervisor:which_children(entity_app),
    restart({inbox, 0}, Sup),
    ?assertEqual([], lists:filter(fun erlang:is_process_alive/1, Pids)),
    Delivered = erlang:trace_delivered(all),
    receive First -> ?assertEqual({trace_delivered, all, Delivered}, First) end.

restart(Row, Pid) ->
    Before = entity_app:row(Row),
    true = exit(Pid, kill),
    await(fun() -> not lists:member(entity_app:row(Row), [Before, none]) end).

start(Options) -> entity_app:host(Options).
