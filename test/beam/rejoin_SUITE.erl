%% rejoin_SUITE: global names while a VM is cut off and its visible companion is not.
-module(rejoin_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [released_names_stay_released, release_overtakes_the_reconnection,
     release_reaches_a_node_that_has_not_joined, release_reaches_a_node_that_connects_later,
     nodes_that_drop_each_other_disconnect, join_with_a_companion_brings_its_vm_back,
     replaced_holder_is_on_another_vm, lone_vm_rejoins_as_a_plain_one,
     busy_locker_keeps_the_companion, stale_request_to_join_causes_no_livelock].

peers() -> shim_ct:peers(?MODULE, 3).

init_per_testcase(_, Config) -> Config.

end_per_testcase(_, Config) ->
    [rcall(Vm, shimnode, forget, []) || Vm <- remora_ct:peers(Config)],
    [shim_ct:stop(Vm) || Vm <- remora_ct:peers(Config)],
    shim_ct:apart(Config).

released_names_stay_released(Config) ->
    release_while_cut_off(Config, fun(Others) ->
        Held = lists:map(fun hold/1, ways_to_release()),
        reconnect(Others),
        lists:map(fun pass_on/1, Held)
    end).

%% The nodes that get a row dial the VM, which accepts no connection before it has released the name.
release_overtakes_the_reconnection(Config) ->
    release_while_cut_off(Config, fun(_Others) ->
        ok = sys:suspend(net_kernel),
        try [pass_on(hold(Way)) || Way <- ways_to_release()] after sys:resume(net_kernel) end
    end).

replaced_holder_is_on_another_vm(Config) ->
    [Old] = rcall(peer(3, Config), shimnode, spawn_idle, [1]),
    release_while_cut_off(Config, fun(Others) ->
        Name = {remora_registry, re_register},
        ok = remora_registry:register(Name, Old),
        reconnect(Others),
        [pass_on({Name, Old})]
    end).

%% Afterwards remora writes through the VM, because the companion lacks one of these.
reconnect(Nodes) ->
    lists:foreach(fun net_kernel:connect_node/1, Nodes),
    sys:get_state(remora_global_audit).

ways_to_release() ->
    [{remora_registry, unregister}, {remora_registry, re_register},
     {global, unregister_name}, {global, re_register_name}].

%% A row that returned would meet its successor in a conflict, which kills one of the two.
release_while_cut_off(Config, Release) ->
    [Vm | Others] = Vms = cut_off_first_vm(Config),
    Nodes = [Node || #{node := Node} <- Others],
    Passed = remora_ct:run(Vm, fun() -> Release(Nodes) end, 3 * ?WAIT),
    shim_ct:await_global(Vms),
    ?assertEqual([], [Name || {Name, Old, New} <- Passed, Pid <- [Old, New],
                              not rcall(Vm, erpc, call, [node(Pid), erlang, is_process_alive, [Pid]])]),
    [await_holder(Each, Name, New) || Each <- Vms, {Name, _, New} <- Passed].

%% The loss of one connection leaves each of its two VMs with only its companion.
cut_off_first_vm(Config) ->
    [Vm | _] = Vms = remora_ct:peers(Config),
    [{ok, _} = shim_ct:start(Each, #{call_timeout => ?WAIT}) || Each <- Vms],
    shim_ct:await_global(Vms),
    rcall(Vm, ?MODULE, hold, [first]),
    wait_until(fun() -> try_to_cut_off(Vms) end, ?WAIT),
    Vms.

%% Returns false if a message in flight has reconnected one of the two instead.
try_to_cut_off([Vm, #{node := Node} = Second, _] = Vms) ->
    shim_ct:await_global(Vms),
    true = rcall(Vm, erlang, disconnect_node, [Node]),
    AreCutOff = fun() -> lists:all(fun has_only_its_companion/1, [Vm, Second]) end,
    ok = remora_time:await_by_clock(AreCutOff, 2_000),
    AreCutOff().

has_only_its_companion(Vm) ->
    run(Vm, fun() -> nodes(connected) =:= [remora_state:companion()] end).

hold(Name) ->
    [Pid] = shimnode:spawn_idle(1),
    ok = remora_registry:register(Name, Pid),
    {Name, Pid}.

pass_on({{Module, Function} = Name, Old}) ->
    [New] = shimnode:spawn_idle(1),
    case erlang:function_exported(Module, Function, 1) of
        true -> ok = Module:Function(Name), yes = global:register_name(Name, New);
        false -> true = lists:member(Module:Function(Name, New), [ok, yes])
    end,
    {Name, Old, New}.

%% The companion has neither node. The one that never joins keeps the name that it gave the process.
release_reaches_a_node_that_has_not_joined(Config) ->
    [Vm, Plain | _] = remora_ct:peers(Config),
    Aloof = shim_ct:start_vm(Config, "aloof", #{otp_args => ["-connect_all", "false"]}),
    try
        {ok, _} = shim_ct:start(Vm),
        {Name, Pid} = rcall(Vm, ?MODULE, hold, [feed]),
        prevent_joins([Vm, Plain]),
        [yes = rcall(Each, global, register_name, [Name, Pid]) || Each <- [Aloof, Plain]],
        wait_until(fun() ->
                       {_, Monitors} = rcall(Vm, erlang, process_info, [Pid, monitored_by]),
                       [Node || #{node := Node} <- [Aloof, Plain]] -- [node(By) || By <- Monitors] =:= []
                   end, ?WAIT),
        ok = rcall(Vm, remora_registry, unregister, [Name, ?WAIT]),
        await_holder(Plain, Name, undefined),
        wait_until(fun() -> not rcall(Plain, ets, member, [global_locks, global]) end, ?WAIT),
        ?assertEqual(Pid, rcall(Aloof, global, whereis_name, [Name]))
    after
        remora_ct:stop(Aloof)
    end.

release_reaches_a_node_that_connects_later(Config) ->
    [Vm, Plain | _] = remora_ct:peers(Config),
    {ok, _} = shim_ct:start(Vm),
    [{_, Released}, {_, Held}] = [rcall(Vm, ?MODULE, hold, [Name]) || Name <- [released, held]],
    prevent_joins([Vm, Plain]),
    ok = rcall(Vm, sys, suspend, [net_kernel]),
    yes = rcall(Plain, global, register_name, [held, Held]),
    yes = rcall(Plain, global, register_name, [released, Released]),
    ok = rcall(Vm, remora_registry, unregister, [released, ?WAIT]),
    ok = rcall(Vm, sys, resume, [net_kernel]),
    await_holder(Plain, released, undefined),
    ?assertEqual(Held, rcall(Plain, global, whereis_name, [held])).

%% Each name server reads a report about the other before that one's request to disconnect. The
%% companion is hidden, because a visible one would pass the reports on.
nodes_that_drop_each_other_disconnect(Config) ->
    [Vm, Plain | _] = remora_ct:peers(Config),
    {ok, _} = shim_ct:start(Vm, #{visibility => hidden}),
    shim_ct:await_global([Vm, Plain]),
    [ok = rcall(Each, sys, suspend, [global_name_server]) || Each <- [Vm, Plain]],
    [rcall(Each, erlang, send, [global_name_server, {lost_connection, 'third@127.0.0.1', 1, 1, Node}])
     || {Each, #{node := Node}} <- [{Vm, Plain}, {Plain, Vm}]],
    [ok = rcall(Each, sys, resume, [global_name_server]) || Each <- [Vm, Plain]],
    wait_until(fun() -> rcall(Vm, erlang, nodes, []) =:= [] end, ?WAIT).

%% The second VM is cut off from the third one too, and nothing else would connect those two.
join_with_a_companion_brings_its_vm_back(Config) ->
    [Vm, Second, Third] = Vms = cut_off_first_vm(Config),
    Companion = rcall(Second, remora_state, companion, []),
    wait_until(fun() ->
                   _ = rcall(Vm, net_kernel, connect_node, [Companion]),
                   lists:member(maps:get(node, Third), rcall(Second, remora_global, known_nodes, []))
               end, ?WAIT),
    shim_ct:await_global(Vms).

%% OTP's locker has its short wait while it knows no node. The first attempt finds the other VM locked.
lone_vm_rejoins_as_a_plain_one(Config) ->
    [Vm, #{node := Node} = Plain | _] = remora_ct:peers(Config),
    {ok, _} = shim_ct:start(Vm),
    shim_ct:await_global([Vm, Plain]),
    Companion = rcall(Vm, remora_state, companion, []),
    true = rcall(Vm, erlang, disconnect_node, [Node]),
    wait_until(fun() -> rcall(Plain, erlang, nodes, []) =:= [] end, ?WAIT),
    Lock = shim_ct:lock_global(Plain),
    {Tracer, 1} = rcall(Vm, shimnode, hear, [fun() -> erlang:trace(locker(), true, [send, 'receive']) end]),
    Trace = fun() -> rcall(Vm, shimnode, heard, [Tracer]) end,
    Count = fun(Message) -> length([got || {trace, _, 'receive', Got} <- Trace(), Got =:= Message]) end,
    connect(Vm, Plain),
    wait_until(fun() -> Count({remove_from_known, Companion}) >= 2 end, ?WAIT),
    ok = rcall(Plain, shimnode, kill, [[Lock]]),
    shim_ct:await_global([Vm, Plain]),
    ?assertEqual(Count({remove_from_known, Companion}), Count({add_to_known, [Companion]})),
    Locked = [Known || {trace, _, send, {'$gen_cast', {lock_set, _, true, Known, _}}, _} <- Trace()],
    ?assertEqual([], lists:usort(Locked) -- [[Companion]]).

%% The VM's locker has taken its locks, and waits for the other locker.
busy_locker_keeps_the_companion(Config) ->
    [Vm, Plain | _] = remora_ct:peers(Config),
    {ok, _} = shim_ct:start(Vm),
    shim_ct:await_global([Vm]),
    Locker = rcall(Vm, ?MODULE, locker, []),
    Info = fun(Item) -> element(2, rcall(Vm, erlang, process_info, [Locker, Item])) end,
    prevent_joins([Plain]),
    connect(Vm, Plain),
    wait_until(fun() -> Info(current_function) =:= {global, lock_is_set, 5} end, ?WAIT),
    Trace = fun() -> erlang:trace(whereis(global_name_server), true, ['receive']) end,
    {Tracer, 1} = rcall(Vm, shimnode, hear, [Trace]),
    IsTold = fun() -> lists:keymember(remove_from_known, 1, Info(messages)) end,
    wait_until(fun() -> IsTold() orelse count_looks_at_locker(Vm, Tracer) >= 2 end, ?WAIT),
    ?assertNot(IsTold()),
    rcall(Plain, shimnode, forget, []),
    shim_ct:await_global([Vm, Plain]).

count_looks_at_locker(Vm, Tracer) ->
    length([Timer || {trace, _, 'receive', {timeout, Timer, {remora_global_repairs, _}}}
                         <- rcall(Vm, shimnode, heard, [Tracer])]).

%% The first request opens the connection, as does one that was meant for the previous connection.
stale_request_to_join_causes_no_livelock(Config) ->
    [#{node := Node} = Vm, Plain, _] = remora_ct:peers(Config),
    {ok, _} = shim_ct:start(Vm, #{visibility => hidden}),
    run(Plain, fun() ->
        Request = {init_connect, {8, 0}, node(), {locker, no_longer_a_pid, #{}, locker()}},
        gen_server:cast({global_name_server, Node}, Request)
    end),
    shim_ct:await_global([Vm, Plain]).

prevent_joins(Vms) ->
    [rcall(Vm, shimnode, hear, [fun() -> erlang:suspend_process(locker()) end]) || Vm <- Vms].

locker() -> element(8, global:info()).

await_holder(Vm, Name, Holder) ->
    wait_until(fun() -> rcall(Vm, global, whereis_name, [Name]) =:= Holder end, ?WAIT).
