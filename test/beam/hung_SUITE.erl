%% hung_SUITE: the other nodes go on beside one that hangs or is switched off. It stays so until the
%% verdict, and no connection or dial times out meanwhile, so the verdicts need no clock.
-module(hung_SUITE).
-import(patient_cluster, [cluster/2, vm/2, name/1, companion/1, sink/1, messages/2]).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [dead_vm_loses_its_names, newcomer_joins, plain_newcomer_joins, hung_vm_holds_the_lock,
     newcomer_joins_under_tls, plain_node_holds_the_lock, never_keeps_the_connection, living_member_is_not_expelled,
     plain_node_has_a_full_connection, default_follows_an_expulsion,
     default_expels_nobody,
     newcomer_is_ready_after_its_join, joined_vm_stays_ready_when_its_companion_restarts,
     host_is_off,
     doctor_blames_only_its_own_vm, doctor_names_a_stuck_connection, doctor_accepts_a_slow_connection,
     loss_is_reported_while_the_vm_stops].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].

end_per_testcase(_, _Config) -> patient_cluster:kill_all().

%% ---- Expulsion ----------------------------------------------------------------------------------

%% The write has begun, so it dials the hung VM again.
dead_vm_loses_its_names(Config) ->
    Options = expelling(dead),
    [Vm, Other, Plain, Hung] = cluster(Config, [Options, Options, plain, Options]),
    hold(Hung, feed),
    remora_ct:freeze(Hung),
    hold(Vm, another),
    [await_holder(Each, feed, undefined) || Each <- [Vm, Other, Plain]],
    Successor = hold(Other, feed),
    [await_holder(Each, feed, Successor) || Each <- [Vm, Plain]].

%% The newcomer reaches only one VM, and another one's write holds the lock.
newcomer_joins(Config) ->
    join_beside_hung_vm(Config, expelling(blocking), expelling(blocking), fun hang_during_write/2).

plain_newcomer_joins(Config) ->
    Hang = fun(_Other, Hung) -> remora_ct:freeze(Hung) end,
    join_beside_hung_vm(Config, expelling(blocking), plain, Hang).

plain_node_holds_the_lock(Config) ->
    join_beside_hung_vm(Config, plain, expelling(blocking), fun hang_during_write/2).

%% On OTP 25 the reply blocks the plain node's `global', which then cannot close the connection.
plain_node_has_a_full_connection(Config) ->
    join_beside_hung_vm(Config, plain, expelling(blocking), fun(Plain, Hung) ->
        Call = {'$gen_call', {sink(Hung), tag}, get_known},
        remora_ct:freeze(Hung),
        full_connection:fill(Plain, name(Hung)),
        rcall(Plain, erlang, send, [global_name_server, Call])
    end).

hung_vm_holds_the_lock(Config) ->
    join_beside_hung_vm(Config, expelling(blocking), expelling(blocking), fun(_Other, Hung) ->
        shim_ct:lock_global(Hung),
        remora_ct:freeze(Hung)
    end).

%% The hung VM's companion can admit nobody, and the newcomer's write dials it.
newcomer_joins_under_tls(Config) ->
    Authority = authority:new(filename:join(proplists:get_value(priv_dir, Config), remora_ct:unique("ca"))),
    Key = remora_ct:tmp_path(atom_to_list(remora_ct:unique("key"))),
    Outside = remora_ct:outside(maps:get(release, peer(1, Config)), Key),
    ok = file:write_file(Outside, binary:encode_hex(crypto:strong_rand_bytes(32))),
    ok = file:change_mode(Outside, 8#600),
    Options = #{membership => #{expel => blocking, key_file => Key}},
    WithTls = [{tls, authority:issue(Authority, "node", #{})}, {options, Options} | Config],
    try join_beside_hung_vm(WithTls, Options, Options, fun hang_during_write/2)
    after file:delete(Outside)
    end.

hang_during_write(Writer, Hung) ->
    remora_ct:freeze(Hung),
    run(Writer, fun() -> spawn(fun() -> global:register_name(late, self()) end) end).

join_beside_hung_vm(Config, OfOther, OfNewcomer, Hang) ->
    Options = proplists:get_value(options, Config, expelling(blocking)),
    [Hung, Other, Vm] = cluster(Config, [Options, OfOther, Options]),
    New = vm(Config, OfNewcomer),
    Holder = hold(Vm, feed),
    Watcher = watch_nodes(Vm),
    Hang(Other, Hung),
    await_death(Vm, Hung),
    ?assert(is_connected(Vm, Hung)),
    connect(New, Vm),
    await_holder(New, feed, Holder),
    await_holder(Other, fresh, hold(New, fresh)),
    ?assertNot(lists:member({nodedown, name(Other)}, rcall(Vm, shimnode, heard, [Watcher]))),
    remora_ct:thaw(Hung),
    rcall(Hung, shimnode, forget, []),
    shim_ct:await_global([Vm, Hung]),
    await_holder(Hung, feed, Holder),
    wait_until(fun() -> rcall(Hung, remora_registry, whereis_fresh, [feed]) =:= {ok, Holder} end, ?WAIT).

never_keeps_the_connection(Config) ->
    [Vm, Keeper, Hung] = cluster(Config, [expelling(How) || How <- [dead, never, never]]),
    remora_ct:freeze(Hung),
    wait_until(fun() -> not is_connected(Vm, Hung) end, ?WAIT),
    await_death(Keeper, Hung),
    assert_refuses_expulsion(Keeper, Hung).

default_follows_an_expulsion(Config) ->
    [Vm, Follower, Hung] = cluster(Config, [expelling(dead), default(), default()]),
    remora_ct:freeze(Hung),
    [wait_until(fun() -> not is_connected(Each, Hung) end, ?WAIT) || Each <- [Vm, Follower]],
    await_holder(Vm, fresh, hold(Follower, fresh)).

default_expels_nobody(Config) ->
    [Vm, Other, Hung] = cluster(Config, [default(), default(), default()]),
    New = vm(Config, default()),
    Holders = [{Name, hold(Each, Name)} || {Name, Each} <- [{feed, Vm}, {stalled, Hung}]],
    Watchers = [{Each, watch_nodes(Each)} || Each <- [Vm, Other, Hung, New]],
    remora_ct:freeze(Hung),
    [await_death(Each, Hung) || Each <- [Vm, Other]],
    Tracer = trace(Vm, remora_join_server, [send]),
    connect(New, Vm),
    %% Under `blocking', the first of these reports would have expelled the hung VM.
    wait_until(fun() -> count_reports_of_join(Vm, Tracer, New) >= 10 end, ?WAIT),
    ?assertEqual([], losses(lists:keydelete(Hung, 1, Watchers))),
    ?assertEqual(undefined, rcall(New, global, whereis_name, [feed])),
    remora_ct:thaw(Hung),
    [await_holder(New, Name, Holder) || {Name, Holder} <- Holders],
    shim_ct:await_global([Vm, Other, Hung, New]),
    ?assertEqual([], losses(Watchers)).

count_reports_of_join(Vm, Tracer, New) ->
    length([Waiting || {trace, _, send, {_, _, {vm_joins, Waiting, _}}, _}
                           <- rcall(Vm, shimnode, heard, [Tracer]),
                       lists:member(name(New), Waiting)]).

living_member_is_not_expelled(Config) ->
    [Vm, Other] = cluster(Config, [expelling(blocking), expelling(blocking)]),
    assert_refuses_expulsion(Vm, Other),
    %% A companion without a verdict of its own keeps its VM, whoever asks.
    ok = rcall(Vm, remora_membership, stop_service, []),
    ?assertNot(rcall(Other, erpc, call, [companion(Vm), remora_expulsion, expel, [name(Vm)]])).

assert_refuses_expulsion(Vm, Other) ->
    ok = rcall(Vm, remora_expulsion, expel, [name(Other)]),
    wait_until(fun() -> rcall(Vm, sys, get_state, [remora_expulsion]) =:= [] end, ?WAIT),
    ?assert(is_connected(Vm, Other)).

%% ---- Readiness ----------------------------------------------------------------------------------

newcomer_is_ready_after_its_join(Config) ->
    [Vm] = cluster(Config, [#{}]),
    Lock = shim_ct:lock_global(Vm),
    New = vm(Config, #{discovery => #{sources => [{nodes, [name(Vm)]}]}}),
    Reason = <<"its `global` is not in sync with the cluster yet">>,
    wait_until(fun() -> is_connected(New, Vm) andalso why_not_ready(New) =:= [Reason] end, ?WAIT),
    timer:sleep(500),
    ?assertEqual([Reason], why_not_ready(New)),
    ok = rcall(Vm, shimnode, kill, [[Lock]]),
    wait_until(fun() -> why_not_ready(New) =:= [] end, ?WAIT).

joined_vm_stays_ready_when_its_companion_restarts(Config) ->
    [Vm, Other] = cluster(Config, [#{visibility => hidden}, plain]),
    shim_ct:lock_global(Other),
    connect(vm(Config, plain), Vm),
    shim_ct:kill_companion(Vm),
    shim_ct:await_up(Vm),
    timer:sleep(500),
    wait_until(fun() -> why_not_ready(Vm) =:= [] end, ?WAIT).

host_is_off(Config) ->
    true = os:putenv("ERL_EPMD_ADDRESS", "127.0.0.1"),
    #{port := Port} = Epmd = remora_ct:start_epmd(proplists:get_value(priv_dir, Config)),
    true = os:unsetenv("ERL_EPMD_ADDRESS"),
    Hole = discovery_parts:black_holes(["127.0.1.9"], Port),
    Discovery = #{sources => [{epmd, ["127.0.1.9", "127.0.0.1"]}], ask_timeout => 4 * ?WAIT},
    try
        [Vm, Other] = [vm([{epmd, Epmd} | Config], #{discovery => Discovery}) || _ <- [1, 2]],
        wait_until(fun() -> why_not_ready(Vm) ++ why_not_ready(Other) =:= [] end, ?WAIT),
        ?assert(is_connected(Vm, Other))
    after
        Hole ! stop,
        remora_ct:stop(Epmd)
    end.

why_not_ready(Vm) -> rcall(Vm, erpc, call, [companion(Vm), remora, why_not_ready, [0]]).

%% ---- What is reported ---------------------------------------------------------------------------

doctor_blames_only_its_own_vm(Config) ->
    [Vm, Other] = cluster(Config, [#{}, #{}]),
    Companion = companion(Vm),
    remora_ct:freeze(Vm),
    wait_until(fun() -> blamed(Config, Companion, [Vm, Other]) =:= [{name(Vm), "in time"}] end, ?WAIT).

doctor_names_a_stuck_connection(Config) ->
    [Vm, Other, _] = Vms = cluster(Config, [#{}, #{}, #{}]),
    ?assertEqual([], blamed(Config, companion(Vm), Vms)),
    run(Vm, fun() -> stop_reading(Other) end),
    Wanted = {name(Other), atom_to_list(name(Vm)) ++ " in time"},
    [wait_until(fun() -> lists:member(Wanted, blamed(Config, companion(Asked), Vms)) end, ?WAIT)
     || Asked <- Vms -- [Other]],
    {Code, Text} = doctor(Config, companion(Vm)),
    ?assertEqual({1, nomatch}, {Code, re:run(Text, "the clock of")}).

%% The connection delays doctor's first call until it is repeated, and the second one for longer
%% than `--timeout'. A call with the default timeout would succeed. `status' repeats no call.
doctor_accepts_a_slow_connection(Config) ->
    [Vm, Other, Asked] = cluster(Config, [#{}, #{}, #{}]),
    Arguments = ["--timeout", 2, companion(Asked)],
    Command = fun(Words) -> remora_ct:command(Config, Words ++ Arguments) end,
    Socket = run(Vm, fun() -> stop_reading(Other) end),
    ?assertMatch({0, _}, Command([status, "--all"])),
    Reader = run(Vm, fun() -> read_after_second_call(Socket, name(Other), 2_200) end),
    ?assertMatch({0, _}, Command([doctor])),
    ?assertEqual(ok, remora_ct:rcall(Vm, shimnode, result, [Reader], ?WAIT)).

stop_reading(Peer) ->
    {_, Socket} = lists:keyfind(name(Peer), 1, erlang:system_info(dist_ctrl)),
    ok = inet:setopts(Socket, [{active, false}]),
    Socket.

read_after_second_call(Socket, Node, DelayMs) ->
    Reader = shimnode:in_background(fun() ->
        [receive {trace, _, call, {gen_server, call, _}} -> ok end || _ <- [first, second]],
        timer:sleep(DelayMs),
        inet:setopts(Socket, [{active, true}])
    end),
    1 = erlang:trace_pattern({gen_server, call, 3}, [{[{net_kernel, Node}, '_', '_'], [], []}], []),
    erlang:trace(new_processes, true, [call, {tracer, Reader}]),
    Reader.

doctor(Config, Companion) -> remora_ct:command(Config, [doctor, "--json", "--timeout", 30, Companion]).

blamed(Config, Companion, Vms) ->
    {_, Json} = doctor(Config, Companion),
    [{Node, Whom} || #{node := Node} <- Vms,
                     {match, [Whom]} <- [re:run(Json, [atom_to_list(Node), " did not answer (.*?in time)"],
                                                [{capture, all_but_first, list}])]].

%% The listener is outside any application, as Gleam's `main' is, and an application delays the stop.
loss_is_reported_while_the_vm_stops(Config) ->
    [Vm, Lost, Witness] = cluster(Config, [#{}, plain, plain]),
    Sink = sink(Witness),
    Listen = fun() ->
                 true = group_leader(whereis(init), self()),
                 {ok, _} = remora_monitor:monitor_node(name(Lost)),
                 ok = application:load({application, slow, [{mod, {?MODULE, Sink}}]}),
                 ok = application:start(slow),
                 ok = init:stop(),
                 receive {remora_node, _, {down, _, _}} -> Sink ! told end
             end,
    rcall(Vm, erlang, spawn, [Listen]),
    wait_until(fun() -> messages(Witness, Sink) =:= [stopping] end, ?WAIT),
    remora_ct:kill(Lost),
    wait_until(fun() -> messages(Witness, Sink) =:= [stopping, told] end, ?WAIT).

start(normal, Sink) -> {ok, spawn_link(timer, sleep, [infinity]), Sink}.

prep_stop(Sink) ->
    Sink ! stopping,
    timer:sleep(infinity).

%% ---- The cluster --------------------------------------------------------------------------------

default() -> #{membership => #{}}.

expelling(How) -> #{membership => #{expel => How}}.

is_connected(Vm, Other) -> lists:member(name(Other), rcall(Vm, erlang, nodes, [])).

watch_nodes(Vm) ->
    {Watcher, ok} = rcall(Vm, shimnode, hear, [fun() -> net_kernel:monitor_nodes(true) end]),
    Watcher.

losses(Watchers) ->
    [{name(Vm), Node} || {Vm, Watcher} <- Watchers,
                         {nodedown, Node} <- rcall(Vm, shimnode, heard, [Watcher])].

trace(Vm, Name, Flags) ->
    {Tracer, 1} = rcall(Vm, shimnode, hear, [fun() -> erlang:trace(whereis(Name), true, Flags) end]),
    Tracer.

await_death(Vm, Hung) ->
    wait_until(fun() -> rcall(Vm, remora_mirror, state_of, [name(Hung)]) =:= died end, ?WAIT).

hold(Vm, Name) ->
    Holder = sink(Vm),
    yes = remora_ct:rcall(Vm, global, register_name, [Name, Holder], ?WAIT),
    Holder.

await_holder(Vm, Name, Holder) ->
    wait_until(fun() -> rcall(Vm, global, whereis_name, [Name]) =:= Holder end, ?WAIT).
