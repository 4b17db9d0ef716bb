%% entity_cluster_SUITE: entities on three real VMs, through graceful changes and failures. The cases that demand that nothing is
%% lost use a long lease, so that a stall of the test machine is not taken for a lost host. test/chaos uses the default.
-module(entity_cluster_SUITE).
-define(OWN_TESTCASE, true).
-define(MIXED, true).
-include("suite.hrl").

-define(KEYS, lists:seq(1, 24)).
-define(LONG_LEASE_MS, 6_000).

cases() ->
    [graceful_changes, busy_entities_move, failures, failing_host_gives_up, late_end_of_a_channel, unlisted_vm_stays,
     lease_outlives_closed_connections,
     kinds_call_each_other_at_sigterm, another_count_is_refused, singleton_on_the_same_routing, metrics_and_missing_arbiter].

peers() -> [peer_opts(), peer_opts()].
peer_opts() -> shim_ct:peer_opts(?MODULE, [entity_app]).

init_per_testcase(_, Config) -> [{third, shim_ct:start_vm(Config, "third", peer_opts())} | Config].
end_per_testcase(_, Config) ->
    [remora_ct:thaw(Vm) || Vm <- vms(Config)],
    [begin app(Vm, stop, []), app(Vm, forget, []), shim_ct:stop(Vm) end || Vm <- remora_ct:peers(Config)],
    remora_ct:stop(proplists:get_value(third, Config)),
    shim_ct:apart(Config).

graceful_changes(Config) ->
    [A, B, C] = Vms = cluster(Config, #{name_lease => ?LONG_LEASE_MS}),
    app(C, keep_journal_at, [name(A)]),
    [ok = app(Vm, start, [#{shutdown => 60_000}]) || Vm <- [A, B]],
    Two = await_balance(A, [A, B]),
    Traffic = [{Vm, app(Vm, start_traffic, [?KEYS])} || Vm <- [A, B]],

    ok = app(C, start, [#{}]),
    Three = await_balance(A, Vms),
    ?assertEqual(lists:duplicate(42, name(C)), [Node || {Node, _} <- Three -- Two]),

    Pids = [who(A, Key) || Key <- ?KEYS],
    change_leader(Vms),
    [restart(B, Process) || Process <- [remora_store, remora_server, remora_beat, remora_subscribers]],
    true = rcall(B, erlang, exit, [app(B, row, [host]), kill]),
    await_new_lease(B, erlang:phash2(element(1, entity_on(A, B, Vms)), 128)),
    ?assertEqual(Three, await_balance(A, Vms)),
    ?assertEqual(Pids, [who(A, Key) || Key <- ?KEYS]),

    %% A drain that times out says so, and takes no shard away from an entity that is still working.
    {Slow, Working, _} = entity_on(A, B, Vms),
    ok = rcall(A, remora_entity, cast, [things, Slow, {run, fun() -> register(working, self()), receive go -> ok end end}]),
    await(fun() -> rcall(B, erlang, whereis, [working]) =:= Working end),
    ?assertMatch({error, {left, _}}, rcall(B, remora_cluster, drain, [200])),
    await_new_lease(B, erlang:phash2(Slow, 128)),
    go = rcall(B, erlang, send, [Working, go]),
    ?assertEqual(ok, rcall(B, remora_cluster, drain, [60_000])),
    ?assertMatch({ok, #{entities := 0}}, rcall(B, remora_entity, status, [things])),
    await_balance(A, [A, C]),
    ok = rcall(B, remora_cluster, undrain, []),
    await_balance(A, Vms),

    [ok = rcall(C, remora_entity, cast, [things, Key, last_words]) || Key <- ?KEYS],
    remora_ct:terminate(C),
    await_balance(A, [A, B]),

    Counts = [{Pid, app(Vm, stop_traffic, [Pid])} || {Vm, Pid} <- Traffic],
    Journal = journal([A, B]),
    [?assertEqual({Key, lists:seq(1, Count), []}, {Key, [N || {_, K, _, {number, From, N}} <- Journal, K =:= Key, From =:= Pid], Errors})
     || {Pid, {Count, Errors}} <- Counts, Key <- ?KEYS],
    ?assertEqual(?KEYS, lists:sort([Key || {_, Key, _, last_words} <- Journal])),
    [one_after_another([{What, Token} || {_, K, Token, What} <- Journal, K =:= Key, is_life_event(What)]) || Key <- ?KEYS].

is_life_event(What) -> What =:= started orelse (is_tuple(What) andalso element(1, What) =:= stopped).

one_after_another([{started, _}]) -> ok;
one_after_another([{started, Token}, {{stopped, shutdown}, Token} | [{started, Next} | _] = Rest]) when Next > Token -> one_after_another(Rest).

%% Keys that are busy in each way share the two shards with others, while a node joins and drains.
busy_entities_move(Config) ->
    [A, B, C] = cluster(Config, #{name_lease => ?LONG_LEASE_MS}),
    Options = #{shards => 2, shutdown => 1_000},
    [ok = app(Vm, start, Arguments) || {Vm, Arguments} <- [{A, [Options]}, {C, [none, Options]}]],
    app(A, record_log, []),
    %% The shard with the greater token moves.
    [{_, Staying}, {_, Moving}] = lists:usort([{element(2, await_who(A, Key)), erlang:phash2(Key, 2)} || Key <- ?KEYS]),
    [Blocked, Orphaned, Deferring, Neighbour | _] = [Key || Key <- ?KEYS, erlang:phash2(Key, 2) =:= Moving],
    Numbers = lists:seq(1, 50),
    Working = [rcall(Vm, ?MODULE, block_and_queue, [Key, Numbers]) || {Vm, Key} <- [{A, Blocked}, {C, Orphaned}]],
    app(C, stop, []),
    From = run(A, fun() ->
                      Test = self(),
                      spawn(fun() -> entity_app:note(reply, 0, entity_app:call(Deferring, {defer, Test})) end),
                      receive {deferred, Caller} -> Caller end
                  end),
    Before = who(A, Neighbour),
    StaysFor = fun(Rounds) -> [begin timer:sleep(250), Before = who(B, Neighbour) end || _ <- lists:seq(1, Rounds)] end,
    ok = app(B, start, [Options]),
    StaysFor(10),
    [go = rcall(A, erlang, send, [Pid, go]) || Pid <- Working],
    StaysFor(5),
    ok = rcall(A, gen_server, reply, [From, at_last]),
    await(fun() -> node(element(1, who(B, Neighbour))) =:= name(B) end),
    Handled = fun(Key) -> _ = who(A, Key), [N || {_, K, _, N} <- journal([A, B]), K =:= Key, is_integer(N)] end,
    ?assertEqual([Numbers, Numbers], lists:map(Handled, [Blocked, Orphaned])),
    ?assertEqual({[{ok, at_last}], []}, {app(A, events, [reply]), app(A, logged, ["entity|messages"])}),

    [Stuck | _] = [Key || Key <- ?KEYS, erlang:phash2(Key, 2) =:= Staying],
    _ = rcall(B, ?MODULE, block_and_queue, [Stuck, Numbers]),
    [Unborn | _] = [Key || N <- Numbers, Key <- [{hangs_on, name(A), N}], erlang:phash2(Key, 2) =:= Staying],
    app(B, cast, [Unborn, 1]),
    {ok, undefined} = rcall(B, remora_entity, lookup, [things, Unborn]),
    ?assertEqual(ok, rcall(A, remora_cluster, drain, [60_000])),
    ?assertEqual([Numbers, [1]], lists:map(Handled, [Stuck, Unborn])),
    await(fun() -> app(A, logged, ["entity {hangs_on.* by force"]) =/= [] end),
    Abandoned = ["entity ", integer_to_list(Stuck), " of things .* abandoned: 1 message in progress"],
    await(fun() -> length(app(A, logged, [Abandoned])) =:= 1 end).

block_and_queue(Key, Messages) ->
    Pid = entity_app:block(Key),
    [entity_app:cast(Key, Message) || Message <- Messages],
    Pid.

failures(Config) ->
    [A, B, C] = Vms = cluster(Config, #{}),
    [ok = app(Vm, start, [#{}]) || Vm <- Vms],

    %% The sends fill the connection to the paused VM, which must not hold up the way to the next owner.
    {Key, Paused, Before} = entity_on(A, C, Vms),
    remora_ct:freeze(C),
    run(A, fun() -> [ok = remora_entity:cast(things, Key, <<N:(8 bsl 19)>>) || N <- lists:seq(1, 128)] end),
    ?assertMatch({_, After} when After > Before, await_who(A, Key)),
    remora_ct:thaw(C),
    await_exit(C, Paused),
    Numbers = fun() -> [binary:last(Message) || <<_/binary>> = Message <- entity_app:events(Key)] end,
    Received = lists:append([run(Vm, Numbers) || Vm <- Vms]),
    ?assertEqual(lists:usort(Received), lists:sort(Received)),
    ?assert(lists:member(128, Received)), % It never left its VM, so the next owner got it.

    {Hanging, _, _} = entity_on(A, C, Vms),
    Hang = fun() -> timer:sleep(300), signal_own_vm("STOP") end,
    ?assertEqual({error, {maybe_handled, owner_lost}}, app(A, call, [Hanging, {run, Hang}])),
    remora_ct:thaw(C),

    {Unavailable, InMinority, _} = entity_on(A, A, Vms),
    await_voters(A),
    lists:foreach(fun shim_ct:freeze_unnoticed/1, [B, C]),
    try
        await_exit(A, InMinority),
        Reason = await_problem(A, "there is no leader"),
        ?assertEqual({error, {not_delivered, {no_owner, Reason}}}, rcall(A, remora_entity, call, [things, Unavailable, who, 1_000]))
    after lists:foreach(fun shim_ct:thaw_unnoticed/1, [B, C])
    end,

    {Killed, _, Last} = entity_on(A, C, Vms),
    Kill = {run, fun() -> signal_own_vm("KILL") end},
    ?assertEqual({error, {maybe_handled, owner_lost}}, app(A, call, [Killed, Kill])),
    ?assertMatch({_, Next} when Next > Last, await_who(A, Killed)),
    await_balance(A, [A, B]),
    await(fun() -> app(A, row, [{heard_from, name(C)}]) =:= none end).

failing_host_gives_up(Config) ->
    [A, B, C] = Vms = cluster(Config, #{}),
    [ok = app(Vm, start, [#{}]) || Vm <- Vms],
    await_balance(A, Vms),
    Keys = [{fails_on, name(C), N} || N <- lists:seq(1, 60)],
    Failing = fun() -> [Key || Key <- Keys, element(1, entity_app:call(Key, who)) =:= error] end,
    ?assertMatch([_, _, _ | _], run(A, Failing)),
    [app(B, cast, [Key, last_words]) || Key <- Keys],
    app(B, stop, []),
    await(fun() -> timer:sleep(200), run(A, Failing) =:= [] end),
    await_balance(A, [A]),
    await(fun() -> lists:sort([Key || {_, Key, _, last_words} <- journal([A, B])]) =:= Keys end),
    await_output(Config, ["doctor", companion(C)], "entities of things fail to start on this node").

%% The owner's `closed' is held up, as behind other data, while the connection stays alive.
late_end_of_a_channel(Config) ->
    [A, B, _] = cluster(Config, #{name_lease => ?LONG_LEASE_MS}),
    [ok = app(Vm, start, [#{}]) || Vm <- [A, B]],
    {Key, _, _} = entity_on(A, B, [A, B]),
    Numbers = lists:seq(1, 50),
    Holder = rcall(B, erlang, spawn, [?MODULE, hold_channels, []]),
    Blocked = rcall(A, ?MODULE, block_and_queue, [Key, Numbers]),
    {error, _} = rcall(B, remora_cluster, drain, [1_500]),
    go = rcall(B, erlang, send, [Blocked, go]),
    await_balance(A, [A]),
    timer:sleep(1_000),
    true = rcall(B, erlang, exit, [Holder, kill]),
    _ = who(A, Key),
    ?assertEqual(Numbers, [N || {_, K, _, N} <- journal([A, B]), K =:= Key, is_integer(N)]).

unlisted_vm_stays(Config) ->
    [A, B, _] = vms(Config),
    List = fun(Vms) -> rcall(A, persistent_term, put, [listed, [name(Vm) || Vm <- Vms]]) end,
    List([A, B]),
    {ok, _} = shim_ct:start(B),
    {ok, _} = shim_ct:start(A, #{discovery => #{sources => [{custom, fun ?MODULE:listed/0}]}}),
    Link = fun(Vm) -> lists:keyfind(name(Vm), 1, rcall(A, erlang, system_info, [dist_ctrl])) end,
    Before = await(fun() -> Link(B) end),
    await_output(Config, ["status", companion(A)], atom_to_list(companion(B))),
    List([A]),
    [rcall(A, remora_discovery, refresh, [10_000]) || _ <- lists:seq(1, 5)],
    ?assertEqual(Before, Link(B)).

%% Discovery lists nothing, so only the election can bring the nodes together again.
lease_outlives_closed_connections(Config) ->
    [A | Others] = Vms = vms(Config),
    [connect(A, Vm) || Vm <- Others],
    [rcall(Vm, persistent_term, put, [listed, [name(Vm)]]) || Vm <- Vms],
    Options = #{election => #{cluster_size => 3, name_lease => ?LONG_LEASE_MS},
                discovery => #{sources => [{custom, fun ?MODULE:listed/0}]}},
    [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
    await_voters(A),
    [ok = app(Vm, start, [#{}]) || Vm <- Vms],
    {Key, Pid, _} = entity_on(A, A, Vms),
    Far = [name(Vm) || Vm <- Others] ++ [companion(Vm) || Vm <- Others],
    Isolate = fun() -> [Module:disconnect(Node) || Module <- [remora_link, remora_cluster], Node <- Far] end,
    run(A, Isolate),
    await_new_lease(A, erlang:phash2(Key, 128)),
    ?assert(rcall(A, erlang, is_process_alive, [Pid])),

    [ok = rcall(Vm, remora_discovery, pause, [10_000]) || Vm <- Vms],
    %% A join that is under way may connect them once more.
    await(fun() -> run(A, Isolate), timer:sleep(1_000), not rcall(A, erlang, is_process_alive, [Pid]) end).

listed() -> {ok, persistent_term:get(listed)}.

hold_channels() ->
    Carrying = {current_function, {remora_entity_channel, carry_events, 1}},
    [erlang:suspend_process(Pid) || Pid <- processes(), process_info(Pid, current_function) =:= Carrying],
    keep_talking().

keep_talking() ->
    [erlang:send({nobody, Node}, hello) || Node <- nodes()],
    receive after 100 -> keep_talking() end.

signal_own_vm(Signal) -> os:cmd("kill -" ++ Signal ++ " " ++ os:getpid()), timer:sleep(infinity).

another_count_is_refused(Config) ->
    [A, B, C] = cluster(Config, #{name_lease => ?LONG_LEASE_MS}),
    ok = app(C, start, [none, #{}]),
    await_problem(C, "no node hosts them"),
    ok = app(A, start, [#{}]),
    await_balance(C, [A]),
    ok = app(B, start, [#{shards => 64}]),
    Reason = await_problem(B, "configured for 64 shards, but the cluster has 128"),
    ?assertEqual({error, {not_delivered, {refused, Reason}}}, app(B, call, [ann, who])),
    {Pid, Token} = who(C, ann),
    ?assertEqual(name(A), node(Pid)),
    await_output(Config, ["status", companion(C)], ["128 shards, 0 without an owner, 0 moves\\s+", atom_to_list(name(A)), " +128 shards +1 entities"]),
    await_output(Config, ["doctor", companion(B)], "wrong +entities +entities of things are unavailable"),
    app(A, stop, []),
    await_problem(C, "configured for 128 shards, but the cluster has 64"),
    ?assertMatch({_, Next} when Next > Token, await_who(B, ann)).

metrics_and_missing_arbiter(Config) ->
    Vm = peer(1, Config),
    Port = remora_ct:free_port(),
    {ok, _} = shim_ct:start(Vm, #{args => ["--metrics", "127.0.0.1:" ++ integer_to_list(Port)]}),
    AwaitMetric = fun(Line) -> await(fun() -> string:find(element(3, web_client:get(Port, "/metrics")), Line ++ "\n") =/= nomatch end) end,
    ok = app(Vm, start, [#{shards => 1_024}]),
    await_problem(Vm, "no election is configured"),
    AwaitMetric("remora_shards_unowned{name=\"things\"} 1024"),
    ok = rcall(Vm, remora_election, start_service, [#{cluster_size => 1}]),
    await_who(Vm, ann),
    [AwaitMetric(Line) || Line <- ["remora_shards{name=\"things\"} 1024", "remora_entities{name=\"things\"} 1",
                                   "remora_shard_moves_total{name=\"things\"} 0"]],
    _ = app(Vm, block, [ann]),
    ok = rcall(Vm, remora_election, stop_service, []),
    [AwaitMetric("remora_entity_" ++ Name ++ "_total{name=\"things\"} 1") || Name <- ["forced_stops", "abandoned_messages"]].

%% The application stops its second child first, and an entity of the first calls that kind as it stops.
kinds_call_each_other_at_sigterm(Config) ->
    [A, _, C] = cluster(Config, #{name_lease => ?LONG_LEASE_MS}),
    ok = app(A, start, [#{}]),
    app(C, keep_journal_at, [name(A)]),
    ok = app(C, start_application, [[remora_entity:child_spec(Name, {entity_app, start_link, []}) || Name <- [callers, things]]]),
    {ok, _} = rcall(C, remora_entity, call, [callers, {says_goodbye, ann}, who, 60_000]),
    remora_ct:terminate(C),
    await(fun() -> lists:member(goodbye, app(A, events, [ann])) end).

%% The first VM has no child of the singleton.
singleton_on_the_same_routing(Config) ->
    [A, B, C] = cluster(Config, #{name_lease => ?LONG_LEASE_MS}),
    Child = remora_singleton:child_spec(single, {entity_app, start_singleton, []}, #{shutdown => 5_000}),
    Who = fun() -> remora_singleton_route:call(<<"single">>, fun(Alias) -> {ok, {'$gen_call', {self(), [alias | Alias]}, who}} end, 1_000) end,
    AwaitOn = fun(Vm) -> await(fun() -> case run(A, Who) of {ok, {Pid, _}} -> node(Pid) =:= name(Vm); _ -> false end end) end,
    ok = app(B, supervise, [Child]),
    AwaitOn(B),
    ok = app(C, supervise, [Child]),
    Sender = rcall(A, erlang, spawn, [?MODULE, send_numbers, [1]]),
    await(fun() -> length(app(B, events, [single])) > 20 end),
    app(B, stop, []),
    AwaitOn(C),
    {Count, []} = app(A, stop_traffic, [Sender]),
    AwaitOn(C),
    ?assertEqual(lists:seq(1, Count), [N || {_, _, _, {number, N}} <- journal([B, C])]),
    ok = app(B, supervise, [Child]),
    remora_ct:freeze(C),
    AwaitOn(B).

send_numbers(Number) ->
    ok = remora_singleton_route:send(<<"single">>, {number, Number}),
    receive {stop, From} -> From ! {self(), Number, []}
    after 1 -> send_numbers(Number + 1)
    end.

%% ---- the cluster ---------------------------------------------------------------------------------------------------

vms(Config) -> remora_ct:peers(Config) ++ [proplists:get_value(third, Config)].

cluster(Config, Election) ->
    Vms = vms(Config),
    Options = #{election => Election#{cluster_size => 3}, discovery => #{sources => [{nodes, [name(Vm) || Vm <- Vms]}]}},
    [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
    await_voters(hd(Vms)),
    Vms.

await_voters(Vm) -> await(fun() -> case rcall(Vm, remora_election, status, []) of {ok, #{voters := [_, _, _]}} -> true; _ -> false end end).

change_leader(Vms) -> await(fun() -> lists:any(fun(Vm) -> rcall(Vm, remora_election, resign, []) =:= ok end, Vms) end).

restart(Vm, Name) ->
    Pid = rcall(Vm, erlang, whereis, [Name]),
    true = rcall(Vm, erlang, exit, [Pid, kill]),
    await(fun() -> not lists:member(rcall(Vm, erlang, whereis, [Name]), [Pid, undefined]) end),
    shim_ct:await_up(Vm).

%% By then a lease that was no longer renewed would have ended, and the new leader has settled.
await_new_lease(Vm, Shard) ->
    Lease = fun() -> run(Vm, fun() -> remora_entity_kind:lease(Shard, entity_app:kind()) end) end,
    Before = Lease(),
    await(fun() -> Lease() > Before + ?LONG_LEASE_MS end).

%% Returns the owner and the token of each shard.
await_balance(Vm, Hosts) -> rcall(Vm, ?MODULE, await_balance, [lists:map(fun name/1, Hosts)]).

await_balance(Hosts) ->
    await(fun() ->
              Owners = [entity_app:row({owner, Shard}) || Shard <- lists:seq(0, 127)],
              Shares = [length([Node || {Node, _} <- Owners, Node =:= Host]) || Host <- Hosts],
              lists:sum(Shares) =:= 128 andalso lists:max(Shares) - lists:min(Shares) =< 1 andalso Owners
          end).

await_problem(Vm, Words) ->
    await(fun() ->
              {ok, #{problem := Problem}} = rcall(Vm, remora_entity, status, [things]),
              Problem =/= none andalso string:find(Problem, Words) =/= nomatch andalso Problem
          end).

await_output(Config, Command, Pattern) ->
    await(fun() -> re:run(element(2, remora_ct:command(Config, Command)), Pattern) =/= nomatch orelse timer:sleep(200) =/= ok end).

companion(Vm) -> rcall(Vm, remora_state, companion, []).

entity_on(Caller, Host, Vms) ->
    await(fun() ->
              await_balance(Caller, Vms),
              hd([{Key, Pid, Token} || Key <- ?KEYS, {Pid, Token} <- [await_who(Caller, Key)], node(Pid) =:= name(Host)] ++ [false])
          end).

await_who(Vm, Key) -> await(fun() -> case app(Vm, call, [Key, who]) of {ok, Who} -> Who; {error, _} -> false end end).
await_exit(Vm, Pid) -> await(fun() -> not rcall(Vm, erlang, is_process_alive, [Pid]) end).
await(Condition) -> wait_until(Condition, 60_000).
who(Vm, Key) -> {ok, Who} = app(Vm, call, [Key, who]), Who.
journal(Vms) -> lists:sort(lists:append([binary_to_term(app(Vm, packed_journal, [])) || Vm <- Vms])).
app(Vm, Function, Arguments) -> rcall(Vm, entity_app, Function, Arguments).
name(#{node := Node}) -> Node.
