%% hidden_SUITE: two VMs with hidden companions beside a plain OTP node, at the default settings. The other suites of the package
%% run with hidden companions too (test/tiers.cmake); these cases are about what is different.
-module(hidden_SUITE).
-define(OWN_TESTCASE, true).
-define(MIXED, true).
-include("suite.hrl").

-define(WAIT, 20_000).
-define(SCOPE, rooms).

cases() ->
    [cluster_does_not_notice, one_name_has_one_holder, names_of_plain_nodes_are_reported, hung_node_is_named_and_nothing_stays,
     groups_in_both_directions, own_pg_scope_is_shared, crashes_leave_no_duplicates, killed_gateway_loses_nothing,
     paused_companion_delays_nothing, copy_converges_by_content, pg_outlives_the_application,
     stop_undoes_a_waiting_registration, control_requests_reach_the_vm, sidecar_changes_its_visibility,
     companion_faults_cost_no_connection, hung_vm_blames_nobody, changes_over_node_by_node, native_service_takes_part,
     resumed_vm_keeps_no_foreign_companion, connects_through_the_vm, discovery_leaves_one_hidden_connection, status_of_all,
     write_spares_a_node_lost_while_locking, dead_member_leaves_once, restart_repeats_no_queued_leave,
     overtaken_leave_is_not_announced, leave_survives_a_missing_scope, barrier_waits_for_pg, starting_scope_is_not_a_taken_name,
     empty_groups_are_not_listed].

peers() -> shim_ct:peers(?MODULE, 3).

init_per_testcase(discovery_leaves_one_hidden_connection, Config) -> Config;
init_per_testcase(write_spares_a_node_lost_while_locking, Config) -> Config;
init_per_testcase(_, Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    [connect(A, Vm) || Vm <- [B, Plain]],
    shim_ct:await_global([A, B, Plain]),
    {ok, _} = rcall(Plain, pg, start, [pg]),
    [start(Vm, hidden) || Vm <- [A, B]],
    [await_members(Vm, 5) || Vm <- [A, B]],
    Config.

end_per_testcase(_, Config) ->
    Vms = remora_ct:peers(Config),
    [remora_ct:thaw(Vm) || Vm <- Vms],
    [shim_ct:stop(Vm) || Vm <- Vms],
    [rcall(Vm, shimnode, forget, []) || Vm <- Vms],
    [remora_ct:run(Vm, fun() -> [gen_server:stop(pg) || whereis(pg) =/= undefined] end) || Vm <- Vms],
    shim_ct:apart(Config).

%% The `pg' of OTP 29.0.1 goes on listing them.
empty_groups_are_not_listed(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    Member = idle(B),
    ok = rcall(B, remora_groups, join, [emptied, Member]),
    Lists = fun(Groups) -> rcall(A, remora_groups, groups, []) =:= {ok, Groups} end,
    wait_until(fun() -> Lists([emptied]) end, ?WAIT),
    true = rcall(B, erlang, exit, [Member, kill]),
    wait_until(fun() -> Lists([]) end, ?WAIT),
    {0, Listing} = remora_ct:command(Config, [groups, name(A)]),
    ?assertMatch({match, _}, re:run(Listing, "has no groups")).

%% The first clause is the application callback of pg_outlives_the_application.
start(normal, {application, Program}) -> remora:start_link(#{visibility => hidden, binary => {at, Program}});
start(Vm, Visibility) -> start(Vm, Visibility, #{}).
start(Vm, Visibility, Options) ->
    {ok, _} = shim_ct:start(Vm, Options#{visibility => Visibility, membership => #{}}),
    ok = rcall(Vm, remora_scope, start, [?SCOPE]).

idle(Vm) -> hd(rcall(Vm, shimnode, spawn_idle, [1])).
name(#{node := Node}) -> Node.
names(Vms) -> lists:sort(lists:map(fun name/1, Vms)).
companion(Vm) -> binary_to_atom(remora_options:companion_name(atom_to_binary(name(Vm)))).
await(Vm, Module, Function, Args, Wanted) -> wait_until(fun() -> rcall(Vm, Module, Function, Args) =:= Wanted end, ?WAIT).
await_members(Vm, Count) -> wait_until(fun() -> length(element(2, rcall(Vm, remora_membership, alive, []))) =:= Count end, ?WAIT).
listen(Vm, Subscribe) -> element(1, rcall(Vm, shimnode, hear, [Subscribe])).
heard(Vm, Listener) -> rcall(Vm, shimnode, heard, [Listener]).

await_groups(Vms, Plain, Group, Pids) ->
    Is = fun(Members) -> lists:sort(Members) =:= lists:sort(Pids) end,
    wait_until(fun() -> Is(rcall(Plain, pg, get_members, [Group])) end, ?WAIT),
    [wait_until(fun() -> Is(element(2, rcall(Vm, remora_groups, members, [Group]))) end, ?WAIT) || Vm <- Vms].

separate_vms(Config) ->
    Vms = remora_ct:peers(Config),
    wait_until(fun() ->
                   [remora_ct:run(Vm, fun() -> lists:foreach(fun remora_link:disconnect/1, nodes()) end) || Vm <- Vms],
                   lists:all(fun(Vm) -> rcall(Vm, erlang, nodes, []) =:= [] end, Vms)
               end, ?WAIT).

assert_unnoticed(Config) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    [?assertEqual(names(Vms -- [Vm]), lists:sort(rcall(Vm, erlang, nodes, []))) || Vm <- Vms],
    [?assertEqual([companion(Vm)], rcall(Vm, erlang, nodes, [hidden])) || Vm <- [A, B]],
    ?assertEqual([], rcall(Plain, erlang, nodes, [hidden])).

cluster_does_not_notice(Config) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    Pid = idle(B),
    ok = rcall(B, remora_groups, join, [group, Pid]),
    await_groups([A], Plain, group, [Pid]),
    ?assertEqual({ok, 1}, rcall(A, remora_groups, broadcast, [group, hello])),
    [?assertEqual({ok, name(Vm)}, rcall(A, remora_rpc, call, [name(Vm), erlang, node, []])) || Vm <- Vms],
    {ok, Seen} = rcall(A, remora_cluster, nodes, []),
    ?assertEqual(names(Vms), lists:sort(Seen)),
    ?assertEqual({ok, [companion(B)]}, rcall(A, remora_cluster, companions, [])),
    assert_unnoticed(Config).

one_name_has_one_holder(Config) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    Register = fun(Vm) when Vm =:= Plain -> remora_ct:run(Vm, fun() -> [global:register_name(N, hd(shimnode:spawn_idle(1))) =:= yes || N <- lists:seq(1, 20)] end);
                  (Vm) -> [Answer =:= ok || Answer <- rcall(Vm, remora_registry, register_many, [lists:enumerate(rcall(Vm, shimnode, spawn_idle, [20])), ?WAIT])]
               end,
    [OfA, OfB, OfPlain] = remora_ct:pmap(Register, Vms),
    ?assertEqual(lists:duplicate(20, [true]), lists:zipwith3(fun(X, Y, Z) -> [Won || Won <- [X, Y, Z], Won] end, OfA, OfB, OfPlain)),
    [?assertEqual({ok, rcall(Plain, global, whereis_name, [N])}, rcall(Vm, remora_registry, whereis, [N])) || N <- lists:seq(1, 20), Vm <- [A, B]],
    Holder = idle(A),
    ok = rcall(A, remora_scope, register, [?SCOPE, lobby, Holder]),
    ?assertEqual({error, {taken, Holder}}, rcall(B, remora_scope, register, [?SCOPE, lobby, idle(B)])).

%% Only the lost node knows the holder, because a node forgets the names of those that it loses. `global' locks the greatest
%% node first, so the two cannot join again before the write has ended.
write_spares_a_node_lost_while_locking(Config) ->
    [{_, Lost}, {WriterNode, Writer}] = lists:sort([{name(Vm), Vm} || Vm <- [peer(1, Config), peer(2, Config)]]),
    connect(Writer, Lost),
    shim_ct:await_global([Lost, Writer]),
    {ok, _} = shim_ct:start(Writer, #{visibility => hidden}),
    Disconnect = fun(_, {in, {'$gen_call', _, {set_lock, _}}}, _) -> erlang:disconnect_node(WriterNode), done;
                    (State, _, _) -> State
                 end,
    Holder = remora_ct:run(Lost, fun() ->
        Pid = spawn(fun() -> receive {global_name_conflict, contested, _} -> ok end end),
        Register = {register, contested, Pid, fun global:notify_all_name/3},
        yes = remora_global:while_locked(fun(true) -> gen_server:call(global_name_server, Register) end, ?WAIT),
        ok = sys:install(global_name_server, {Disconnect, none}),
        Pid
    end),
    ?assertEqual(ok, rcall(Writer, remora_registry, register, [contested, idle(Writer), notify_all, ?WAIT])),
    wait_until(fun() -> rcall(Writer, net_kernel, connect_node, [name(Lost)]), not rcall(Lost, erlang, is_process_alive, [Holder]) end, ?WAIT).

names_of_plain_nodes_are_reported(Config) ->
    [A, _, Plain] = remora_ct:peers(Config),
    Listener = listen(A, fun remora_registry:subscribe/0),
    Hears = fun(Events) -> wait_until(fun() -> [Event || {remora_registry, _, Event} <- heard(A, Listener)] =:= Events end, ?WAIT) end,
    [First, Second] = rcall(Plain, shimnode, spawn_idle, [2]),
    yes = rcall(Plain, global, register_name, [printer, First]),
    Hears([{registered, printer, First}]),
    ok = rcall(Plain, shimnode, kill, [[First]]),
    Hears([{registered, printer, First}, {unregistered, printer}]),
    %% This name arrives when the two partitions join.
    separate_vms(Config),
    yes = rcall(Plain, global, register_name, [scanner, Second]),
    connect(A, Plain),
    Hears([{registered, printer, First}, {unregistered, printer}, {registered, scanner, Second}]),
    await(A, remora_door, call, [{whereis_name, scanner}], {ok, Second}).

hung_node_is_named_and_nothing_stays(Config) ->
    [A, _, Plain] = Vms = remora_ct:peers(Config),
    Pid = idle(A),
    ok = remora_ct:freeze(Plain),
    ?assertEqual({error, {member_timeout, name(Plain)}}, rcall(A, remora_registry, register, [late, Pid, random_exit, ?WAIT])),
    ok = remora_ct:thaw(Plain),
    [await(Vm, ets, tab2list, [global_locks], []) || Vm <- Vms],
    [?assertEqual(undefined, rcall(Vm, global, whereis_name, [late])) || Vm <- Vms],
    ?assertEqual(ok, rcall(A, remora_registry, register, [late, Pid])).

groups_in_both_directions(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    [Ours, Direct, Theirs] = [idle(Vm) || Vm <- [A, A, Plain]],
    ok = rcall(A, remora_groups, join, [group, [Ours, Ours]]),
    ok = rcall(A, pg, join, [group, Direct]),
    ok = rcall(Plain, pg, join, [group, Theirs]),
    await_groups([A, B], Plain, group, [Ours, Ours, Direct, Theirs]),
    ok = rcall(A, remora_groups, leave, [group, Ours]),
    ok = rcall(Plain, pg, leave, [group, Theirs]),
    await_groups([A, B], Plain, group, [Ours, Direct]),
    ?assertEqual({error, not_local}, rcall(A, remora_groups, join, [group, Theirs])),
    ok = rcall(A, shimnode, kill, [[Ours]]),
    await_groups([A, B], Plain, group, [Direct]),
    ?assertEqual({error, name_taken}, rcall(A, remora_groups, start_scope, [net_kernel])).

dead_member_leaves_once(Config) ->
    Vm = peer(2, Config),
    assert_leaves_once(Config, fun(Pid) ->
        ok = rcall(Vm, shimnode, kill, [[Pid]]),
        wait_until(fun() -> callers_of_pg(Vm) >= 1 end, ?WAIT)
    end).

restart_repeats_no_queued_leave(Config) ->
    Vm = peer(2, Config),
    assert_leaves_once(Config, fun(Pid) ->
        _ = rcall(Vm, erlang, spawn, [remora_groups, leave, [once, Pid]]),
        wait_until(fun() -> callers_of_pg(Vm) >= 1 end, ?WAIT),
        ok = rcall(Vm, shimnode, kill, [[rcall(Vm, erlang, whereis, [remora_pg])]]),
        wait_until(fun() -> callers_of_pg(Vm) >= 2 end, ?WAIT)
    end).

%% The member is alive and listed when remora decides to leave, and gone when `pg' gets the request.
overtaken_leave_is_not_announced(Config) ->
    Vm = peer(2, Config),
    assert_leaves_once(Config, fun(Pid) ->
        [begin
             _ = rcall(Vm, erlang, spawn, [Module, leave, [once, Pid]]),
             wait_until(fun() -> callers_of_pg(Vm) >= Count end, ?WAIT)
         end || {Count, Module} <- [{1, pg}, {2, remora_groups}]]
    end).

%% Leave runs while `pg' is behind. OTP 29 passes a second leave on, which crashes the `pg' of OTP 27
%% and makes an empty group in its own.
assert_leaves_once(Config, Leave) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    Scopes = fun() -> [rcall(Vm, erlang, whereis, [pg]) || Vm <- Vms] end,
    Before = Scopes(),
    [Pid, Next] = rcall(B, shimnode, spawn_idle, [2]),
    ok = rcall(B, remora_groups, join, [once, Pid]),
    await_groups([A], Plain, once, [Pid]),
    await_copy(B, once, [Pid]),
    while_pg_is_suspended(B, fun() -> Leave(Pid) end),
    wait_until(fun() -> rcall(B, remora_groups, join, [next, Next]) =:= ok end, ?WAIT),
    [wait_until(fun() -> rcall(Vm, pg, get_members, [next]) =/= [] orelse Scopes() =/= Before end, ?WAIT) || Vm <- Vms],
    ?assertEqual(Before, Scopes()),
    [wait_until(fun() -> not lists:member(once, rcall(Vm, pg, which_groups, [])) end, ?WAIT) || Vm <- Vms].

leave_survives_a_missing_scope(Config) ->
    Vm = peer(2, Config),
    ?assertEqual(down, rcall(Vm, remora_pg, call_pg, [leave, not_started, group, [idle(Vm)]])).

barrier_waits_for_pg(Config) ->
    Vm = peer(2, Config),
    while_pg_is_suspended(Vm, fun() ->
        _ = rcall(Vm, erlang, spawn, [remora_barrier, catch_up, [undefined, [pg], ?WAIT]]),
        wait_until(fun() -> callers_of_pg(Vm) > 0 end, ?WAIT)
    end).

%% A scope has its name a moment before it has its table.
starting_scope_is_not_a_taken_name(Config) ->
    ?assertNot(run(peer(2, Config), fun() ->
        {ok, Pid} = pg:start(with_table),
        true = unregister(with_table),
        true = register(without_table, Pid),
        try remora_pg:is_name_taken(without_table) after gen_server:stop(Pid) end
    end)).

while_pg_is_suspended(Vm, Fun) ->
    Suspender = listen(Vm, fun() -> erlang:suspend_process(whereis(pg)) end),
    try Fun() after rcall(Vm, shimnode, kill, [[Suspender]]) end.

callers_of_pg(Vm) ->
    {messages, Messages} = run(Vm, fun() -> process_info(whereis(pg), messages) end),
    length(lists:usort([Pid || {Kind, {Pid, _}, _} <- Messages, Kind =:= '$gen_call' orelse Kind =:= system])).

own_pg_scope_is_shared(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    ok = shim_ct:stop(A),
    ?assertEqual(undefined, rcall(A, erlang, whereis, [pg])),
    {ok, Scope} = rcall(A, pg, start, [pg]),
    start(A, hidden),
    Pid = idle(A),
    ok = rcall(A, remora_groups, join, [group, Pid]),
    await_groups([A, B], Plain, group, [Pid]),
    ok = shim_ct:stop(A),
    await_groups([B], Plain, group, []),
    ?assertEqual(Scope, rcall(A, erlang, whereis, [pg])).

crashes_leave_no_duplicates(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    [begin
         Pid = idle(A),
         ok = rcall(A, remora_groups, join, [Group, Pid]),
         await_groups([A, B], Plain, Group, [Pid]),
         await_copy(A, Group, [Pid]),
         Victim = rcall(A, Module, Function, Args),
         ok = rcall(A, shimnode, kill, [[Victim]]),
         wait_until(fun() -> not lists:member(catch rcall(A, Module, Function, Args), [Victim, undefined]) end, ?WAIT),
         Next = idle(A),
         wait_until(fun() -> rcall(A, remora_groups, join, [Group, Next]) =:= ok end, ?WAIT),
         await_groups([A, B], Plain, Group, [Pid, Next]),
         await_copy(A, Group, [Pid, Next])
     end || {Group, Module, Function, Args} <- [{feed, ?MODULE, feed, []}, {scope, erlang, whereis, [pg]},
                                                {writer, erlang, whereis, [remora_pg]},
                                                {store, erlang, whereis, [remora_store]}]].

feed() -> proplists:get_value(pg, ets:tab2list(remora_gateway)).

await_copy(Vm, Group, Pids) ->
    wait_until(fun() ->
                   case rcall(Vm, remora_door, call, [{get_members, pg, Group}]) of
                       {ok, Members} when is_list(Members) -> lists:sort(Members) =:= lists:sort(Pids);
                       _NoCompanionOrScope -> false
                   end
               end, ?WAIT).

%% The joins are more than the log and the connection would hold.
paused_companion_delays_nothing(Config) ->
    [A, _, Plain] = remora_ct:peers(Config),
    [Ours, Theirs] = [idle(Vm) || Vm <- [A, Plain]],
    Large = binary:copy(<<0>>, 2_000),
    Paused = #{os_pid => shim_ct:os_pid(A)},
    ok = remora_ct:freeze(Paused),
    try
        ok = rcall(A, remora_groups, join, [group, Ours]),
        ?assertEqual([Ours], rcall(A, pg, get_local_members, [group])),
        ok = rcall(Plain, pg, join, [group, Theirs]),
        await_groups([A], Plain, group, [Ours, Theirs]),
        ?assertEqual({ok, 2}, rcall(A, remora_groups, broadcast, [group, hello])),
        ?assertEqual(ok, rcall(A, remora_registry, register, [ours, Ours])),
        ?assertEqual({error, {taken, Ours}}, rcall(A, remora_registry, register, [ours, idle(A)])),
        ?assertEqual(ok, rcall(A, remora_registry, unregister, [ours])),
        Awaiting = rcall(A, shimnode, in_background, [fun() -> remora_registry:await(theirs, ?WAIT) end]),
        wait_until(fun() -> rcall(A, remora_subscriptions, is_any, [{name, theirs}]) end, ?WAIT),
        yes = rcall(Plain, global, register_name, [theirs, Theirs]),
        ?assertEqual({ok, Theirs}, rcall(A, shimnode, result, [Awaiting])),
        Churn = fun(_) -> [ok, ok] = [remora_groups:Change(Large, Ours) || Change <- [join, leave]] end,
        ok = rcall(A, lists, foreach, [Churn, lists:seq(1, 6_000)]),
        ok = rcall(A, remora_groups, leave, [group, Ours])
    after remora_ct:thaw(Paused)
    end,
    await_copy(A, group, [Theirs]),
    await_copy(A, Large, []).

%% The number of names stays the same.
copy_converges_by_content(Config) ->
    [A, _, Plain] = remora_ct:peers(Config),
    [First, Second] = rcall(Plain, shimnode, spawn_idle, [2]),
    yes = rcall(Plain, global, register_name, [printer, First]),
    await(A, remora_door, call, [{whereis_name, printer}], {ok, First}),
    ok = rcall(A, sys, no_debug, [global_name_server]),
    yes = rcall(Plain, global, re_register_name, [printer, Second]),
    await(A, remora_door, call, [{whereis_name, printer}], {ok, Second}).

stop_undoes_a_waiting_registration(Config) ->
    [A, _, Plain] = Vms = remora_ct:peers(Config),
    Writer = fun() -> [Pid || Pid <- processes(), proc_lib:translate_initial_call(Pid) =:= {remora_global_writer, init, 1},
                              process_info(Pid, current_function) =:= {current_function, {gen, do_call, 4}}] end,
    Locker = shim_ct:lock_global(Plain),
    Pid = idle(A),
    Caller = rcall(A, shimnode, in_background, [fun() -> remora_registry:register(waiting, Pid, random_exit, ?WAIT) end]),
    [Waiting] = wait_until(fun() -> case remora_ct:run(A, Writer) of [] -> false; Found -> Found end end, ?WAIT),
    ok = shim_ct:stop(A),
    ?assertEqual({error, not_running}, rcall(A, shimnode, result, [Caller])),
    ok = rcall(Plain, shimnode, kill, [[Locker]]),
    await(A, erlang, is_process_alive, [Waiting], false),
    yes = rcall(A, global, register_name, [behind_it, idle(A)]), % The registrar works in order.
    [?assertEqual(undefined, rcall(Vm, global, whereis_name, [waiting])) || Vm <- Vms].

pg_outlives_the_application(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    ok = shim_ct:stop(A),
    ok = rcall(A, application, load, [{application, shop, [{mod, {?MODULE, {application, shim_ct:program(A)}}}]}]),
    ok = rcall(A, application, start, [shop]),
    [Ours, Direct] = rcall(A, shimnode, spawn_idle, [2]),
    ok = rcall(A, remora_groups, join, [group, Ours]),
    ok = rcall(A, pg, join, [group, Direct]),
    [ok = rcall(A, application, Function, [shop]) || Function <- [stop, unload]],
    ?assertEqual([Direct], rcall(A, pg, get_members, [group])),
    await_groups([B], Plain, group, [Direct]).

stop(_ApplicationState) -> ok.

control_requests_reach_the_vm(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    Pid = idle(A),
    Call = fun(Request) -> {ok, Answer} = rcall(A, remora_door, call, [Request]), Answer end,
    ?assertEqual(yes, Call({register_name, printer, Pid, lowest_pid})),
    ?assertEqual(Pid, rcall(Plain, global, whereis_name, [printer])),
    ?assertEqual({no, {taken, Pid}}, Call({register_name, printer, idle(A), random_exit})),
    ?assertEqual({no, named}, Call({register_name, scanner, Pid, random_exit})),
    ?assertEqual({error, badarg}, Call({unregister_name, printer, [Pid]})),
    ?assertEqual(ok, Call({unregister_name, printer})),
    ?assertEqual(undefined, rcall(Plain, global, whereis_name, [printer])),
    [begin
         ok = Call({Change, pg, group, Pid}),
         await_groups([A, B], Plain, group, Members),
         await_copy(A, group, Members)
     end || {Change, Members} <- [{join, [Pid]}, {leave, []}]].

killed_gateway_loses_nothing(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    Pid = idle(A),
    ok = rcall(A, remora_registry, register, [printer, Pid]),
    ok = rcall(A, remora_groups, join, [group, Pid]),
    await_groups([A, B], Plain, group, [Pid]),
    ok = rcall(A, shimnode, kill, [[rcall(A, erlang, whereis, [remora_gateway])]]),
    Next = idle(A),
    wait_until(fun() -> lists:member(rcall(A, remora_registry, register, [scanner, Next]), [ok, {error, already_named}]) end, ?WAIT),
    ok = rcall(A, remora_groups, join, [group, Next]),
    await_groups([A, B], Plain, group, [Pid, Next]),
    ?assertEqual({ok, Pid}, rcall(A, remora_door, call, [{whereis_name, printer}])),
    await_members(A, 5).

companion_faults_cost_no_connection(Config) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    Listeners = [{Vm, listen(Vm, fun() -> net_kernel:monitor_nodes(true) end)} || Vm <- Vms],
    Pid = idle(B),
    ok = rcall(B, remora_registry, register, [printer, Pid]),
    ok = rcall(B, remora_scope, register, [?SCOPE, lobby, Pid]),
    Paused = #{os_pid => shim_ct:os_pid(B)},
    ok = remora_ct:freeze(Paused),
    try
        await_members(A, 4),
        {ok, Alive} = rcall(A, remora_membership, alive, []),
        ?assertNot(lists:member(companion(B), Alive)),
        ?assertEqual(yes, rcall(Plain, global, register_name, [scanner, idle(Plain)])),
        ?assertEqual(ok, rcall(A, remora_registry, register, [copier, idle(A)]))
    after remora_ct:thaw(Paused)
    end,
    shim_ct:gone(shim_ct:kill_companion(B)),
    shim_ct:await_up(B),
    [await_members(Vm, 5) || Vm <- [A, B]],
    ?assertEqual(Pid, rcall(Plain, global, whereis_name, [printer])),
    await(A, remora_scope, whereis, [?SCOPE, lobby], Pid),
    assert_unnoticed(Config),
    ok = shim_ct:stop(B),
    await(Plain, global, whereis_name, [printer], undefined),
    [?assertEqual([], heard(Vm, Listener)) || {Vm, Listener} <- Listeners].

%% A companion probes the other VMs through its own, so it must not take its own VM's silence for theirs.
hung_vm_blames_nobody(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    ok = shim_ct:stop(B),
    Listener = listen(A, fun remora_monitor:monitor_nodes/0),
    await_members(A, 4),
    Companion = companion(A),
    Status = fun(Vm) ->
                 {ok, Members} = rcall(Plain, gen_server, call, [{remora, Companion}, {membership, members}]),
                 element(2, lists:keyfind(atom_to_binary(name(Vm)), 1, Members))
             end,
    ok = remora_ct:freeze(A),
    wait_until(fun() -> Status(A) =:= dead end, ?WAIT),
    ?assertEqual([alive, alive], [Status(Vm) || Vm <- [B, Plain]]),
    ok = remora_ct:thaw(A),
    await_members(A, 4),
    ok = remora_ct:freeze(Plain),
    wait_until(fun() -> [died] =:= [Why || {remora_node, _, {down, Node, Why}} <- heard(A, Listener), Node =:= name(Plain)] end, ?WAIT).

changes_over_node_by_node(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    [begin
         ok = shim_ct:stop(Changed),
         wait_until(fun() -> not lists:member(companion(Changed), rcall(Plain, erlang, nodes, [])) end, ?WAIT),
         Holder = idle(Other),
         ok = rcall(Other, remora_scope, register, [?SCOPE, Key, Holder]),
         ok = rcall(Other, remora_registry, register, [Key, Holder]),
         ok = rcall(Other, remora_groups, join, [Key, Holder]),
         start(Changed, Visibility),
         [await_members(Vm, 5) || Vm <- [A, B]],
         ?assertEqual({error, {taken, Holder}}, rcall(Changed, remora_scope, register, [?SCOPE, Key, idle(Changed)])),
         ?assertEqual({error, {taken, Holder}}, rcall(Changed, remora_registry, register, [Key, idle(Changed)])),
         await_groups([A, B], Plain, Key, [Holder])
     end || {Key, {Changed, Other, Visibility}} <- lists:enumerate([{A, B, visible}, {B, A, visible}, {A, B, hidden}, {B, A, hidden}])],
    assert_unnoticed(Config).

%% What the VM holds moves between the companion and the VM's own `pg', and a subscriber counts each member once.
sidecar_changes_its_visibility(Config) ->
    [A, B, Plain] = remora_ct:peers(Config),
    ok = shim_ct:stop(A),
    Options = (remora_ct:opts(Config))#{name => remora_ct:unique("sidecar")},
    With = fun(IsHidden, Test) ->
               Sidecar = remora_ct:start_remora(Options#{hidden => IsHidden}),
               try Test(Sidecar) after remora_ct:stop(Sidecar) end
           end,
    Pid = idle(A),
    Listener = With(true, fun(#{node := Node}) ->
        {ok, _} = shim_ct:start(A, #{binary => {managed_elsewhere, Node}}),
        ok = rcall(A, remora_registry, register, [printer, Pid]),
        ok = rcall(A, remora_groups, join, [group, Pid]),
        await_copy(A, group, [Pid]),
        listen(A, fun() -> {ok, _, [Pid]} = remora_groups:subscribe(group) end)
    end),
    Sum = fun({_, _, {join, _, Pids}}, All) -> Pids ++ All; ({_, _, {leave, _, Pids}}, All) -> All -- Pids end,
    [With(Mode =:= hidden, fun(_) ->
         await(A, remora_state, mode, [], Mode),
         await_groups([A, B], Plain, group, [Pid]),
         await_copy(A, group, [Pid]),
         wait_until(fun() -> lists:foldl(Sum, [Pid], heard(A, Listener)) =:= [Pid] end, ?WAIT),
         ?assertEqual({ok, Pid}, rcall(A, remora_registry, whereis, [printer]))
     end) || Mode <- [visible, hidden]].

%% The message stands for a companion that was visible when the VM hung. The VM dials it to ask who has its names.
resumed_vm_keeps_no_foreign_companion(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    ok = rcall(A, remora_registry, register, [printer, idle(A), random_exit, ?WAIT]),
    Listener = listen(A, fun() -> net_kernel:monitor_nodes(true, [{node_type, hidden}]) end),
    Foreign = companion(B),
    wait_until(fun() ->
                   ok = rcall(A, sys, suspend, [remora_beat]),
                   {ok, View} = rcall(A, remora_global, view, [?WAIT]),
                   ok = rcall(A, remora_join_server, set_view, [View#{lost := [Foreign, companion(A)]}]),
                   timer:sleep(2_000), % A shorter pause is no hang.
                   ok = rcall(A, sys, resume, [remora_beat]),
                   remora_time:await(fun() -> heard(A, Listener) =/= [] end, 500),
                   heard(A, Listener) =/= []
               end, ?WAIT),
    await(A, erlang, nodes, [hidden], [companion(A)]),
    ?assertEqual([Foreign], lists:usort([Node || {_, Node, _} <- heard(A, Listener)])).

native_service_takes_part(Config) ->
    [A, _, _] = remora_ct:peers(Config),
    Native = remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("native"), args => ["--membership"]}),
    try
        connect(A, Native),
        await_members(A, 6),
        Members = fun() -> element(2, rcall(A, gen_server, call, [{remora, name(Native)}, {membership, members}])) end,
        wait_until(fun() -> length([alive || Member <- Members(), element(2, Member) =:= alive]) =:= 6 end, ?WAIT),
        ?assertEqual({ok, name(Native)}, rcall(A, remora_rpc, call, [name(Native), erlang, node, []]))
    after remora_ct:stop(Native)
    end.

connects_through_the_vm(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    separate_vms(Config),
    wait_until(fun() -> rcall(A, remora_cluster, nodes, []) =:= {ok, [name(A)]} end, ?WAIT),
    ok = rcall(A, remora_cluster, connect, [name(B)]),
    ?assertEqual([name(B)], rcall(A, erlang, nodes, [])),
    ?assertEqual(names([A, B]), lists:sort(element(2, rcall(A, remora_cluster, nodes, [])))),
    ?assertEqual(pong, rcall(A, remora_cluster, ping, [name(B)])),
    ?assertEqual([companion(B)], rcall(B, erlang, nodes, [hidden])),
    ok = rcall(A, remora_cluster, disconnect, [name(B)]),
    ?assertEqual([], rcall(A, erlang, nodes, [])),
    ?assertEqual({error, not_registered}, rcall(A, remora_cluster, connect, ['nobody@127.0.0.1'])).

%% The first companion dials VMs that have none yet, and discovery lists the companions too, as epmd would.
discovery_leaves_one_hidden_connection(Config) ->
    Vms = remora_ct:peers(Config),
    [begin
         start(Vm, hidden, #{discovery => #{sources => [{nodes, names(Vms) ++ lists:map(fun companion/1, Vms)}]}}),
         wait_until(fun() -> length(rcall(Vm, erlang, nodes, [])) =:= 2 end, ?WAIT)
     end || Vm <- Vms],
    [await_members(Vm, 6) || Vm <- Vms],
    [wait_until(fun() -> element(1, rcall(Vm, remora_discovery, refresh, [?WAIT])) =:= ok end, ?WAIT) || Vm <- Vms],
    [await(Vm, erlang, nodes, [hidden], [companion(Vm)]) || Vm <- Vms].

status_of_all(Config) ->
    [A, B, _] = Vms = remora_ct:peers(Config),
    Views = rcall(A, erpc, call, [companion(A), remora, views, []]),
    ?assertEqual(lists:sort([companion(A), companion(B) | names(Vms)]),
                 lists:sort([binary_to_atom(iolist_to_binary(io_lib:format("~s", [Node]))) || #{node := Node, answered := true} <- Views])),
    [await(Vm, erpc, call, [companion(Vm), remora, problems, []], []) || Vm <- [A, B]],
    ?assertEqual([[atom_to_binary(companion(B))]], [Hidden || #{node := Node, sees_hidden := Hidden} <- Views, Node =:= companion(A)]),
    assert_unnoticed(Config).
