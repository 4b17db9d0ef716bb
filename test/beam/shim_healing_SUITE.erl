%% shim_healing_SUITE: what applications see when another VM hangs or a companion is killed. All settings are the defaults.
-module(shim_healing_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 20_000).

cases() ->
    [hung_vm_loses_its_entries_until_it_resumes, hung_vm_is_not_ready_and_the_others_are, killed_companion_is_down_once,
     named_server_starts_after_a_hang, companion_of_a_running_vm_is_no_orphan, status_of_a_vm, global_gets_a_lost_name_back,
     global_drops_a_name_whose_unregister_it_missed, hung_vm_yields_the_global_names_that_were_taken,
     stale_row_costs_the_holder_nothing, loser_meets_its_policy_on_its_own_vm, name_that_a_join_replaces_is_reported,
     stale_reports_disconnect_nobody, guard_returns_after_debugging, restarted_repair_finds_a_lost_name,
     names_are_repaired_without_a_node_change, missed_name_is_not_granted_again, loser_does_not_take_its_name_back,
     companions_follow_the_vm_of_the_holder, half_joined_vms_join_again, two_holders_meet_their_policy,
     stuck_join_begins_again, locks_that_global_left_behind_are_freed, unregister_outlasts_the_row_of_the_companion,
     unregister_outlasts_a_conflict, unregister_outlasts_a_join, name_of_a_torn_write_is_not_granted_again].

peers() -> shim_ct:peers(?MODULE, 3).

init_per_testcase(_, Config) ->
    Vms = [First | Others] = remora_ct:peers(Config),
    [connect(First, Vm) || Vm <- Others],
    [{ok, _} = shim_ct:start(Vm, #{membership => #{}}) || Vm <- Vms],
    [wait_until(fun() -> {ok, 3} =:= rcall(Vm, remora_health, alive_count, []) end, ?WAIT) || Vm <- Vms],
    await_healthy(Config),
    shim_ct:await_global(Vms),
    Config.

end_per_testcase(_, Config) ->
    [remora_ct:thaw(Vm) || Vm <- remora_ct:peers(Config)],
    [shim_ct:stop(Vm) || Vm <- remora_ct:peers(Config)],
    [rcall(Vm, shimnode, forget, []) || Vm <- remora_ct:peers(Config)],
    shim_ct:apart(Config).

hung_vm_loses_its_entries_until_it_resumes(Config) ->
    [Vm, _, #{node := Node} = Hung] = Vms = remora_ct:peers(Config),
    [ok = rcall(Each, remora_scope, start, [rooms]) || Each <- Vms],
    [Pid] = rcall(Hung, shimnode, spawn_idle, [1]),
    ok = rcall(Hung, remora_scope, register, [rooms, lobby, Pid]),
    ok = rcall(Hung, remora_scope, join, [rooms, players, Pid]),
    Seen = fun() -> rcall(Vm, remora_scope, count, [rooms]) end,
    wait_until(fun() -> Seen() =:= {ok, #{names => 1, members => 1}} end, ?WAIT),
    Listener = listen(Vm),
    ok = remora_ct:freeze(Hung),
    wait_until(fun() -> Seen() =:= {ok, #{names => 0, members => 0}} end, ?WAIT),
    wait_until(fun() -> changes(Vm, Listener, Node) =:= [{down, died}] end, ?WAIT),
    ok = remora_ct:thaw(Hung),
    wait_until(fun() -> Seen() =:= {ok, #{names => 1, members => 1}} end, ?WAIT),
    wait_until(fun() -> changes(Vm, Listener, Node) =:= [{down, died}, up] end, ?WAIT),
    ?assertMatch({ok, Pid, _}, rcall(Vm, remora_scope, lookup, [rooms, lobby])),
    await_healthy(Config).

%% The others disconnect it, as they do after net_ticktime. Whichever node decides, some of these policies prefer its processes.
hung_vm_yields_the_global_names_that_were_taken(Config) ->
    [#{node := Node} = Hung, Vm, Third] = Vms = remora_ct:peers(Config),
    Policies = [random_exit, kill_both, random_notify, notify_all, lowest_pid, highest_pid, keep_local, {node_priority, [Node]}],
    Register = fun(Peer, Name, Policy) ->
                   {Pid, ok} = rcall(Peer, shimnode, hear, [fun() -> remora_registry:register(Name, self(), Policy, ?WAIT) end]),
                   Pid
               end,
    [Killed1, Killed2 | Notified] = [Register(Hung, Policy, Policy) || Policy <- Policies],
    Untouched = Register(Hung, not_taken, random_exit),
    shim_ct:await_global(Vms), % It must not hang with the lock.
    ok = remora_ct:freeze(Hung),
    timer:sleep(2_500), % A shorter pause is no hang.
    [rcall(Peer, Module, Function, [Node]) || Peer <- [Vm, Third], {Module, Function} <- [{erlang, disconnect_node}, {remora_cluster, disconnect}]],
    wait_until(fun() -> rcall(Vm, remora_registry, names, []) =:= {ok, []} end, ?WAIT),
    Live = [Register(Vm, Policy, Policy) || Policy <- Policies],
    ok = remora_ct:thaw(Hung),
    Holders = fun(Peer) -> [rcall(Peer, remora_registry, whereis, [Name]) || Name <- [not_taken | Policies]] end,
    wait_until(fun() ->
                   [rcall(Peer, net_adm, ping, [maps:get(node, Vm)]) || Peer <- [Hung, Third]],
                   lists:all(fun(Peer) -> Holders(Peer) =:= [{ok, Pid} || Pid <- [Untouched | Live]] end, Vms)
               end, ?WAIT),
    ?assertEqual([[] || _ <- Live], [rcall(Vm, shimnode, heard, [Pid]) || Pid <- Live]),
    ?assertEqual([false, false], [rcall(Hung, erlang, is_process_alive, [Pid]) || Pid <- [Killed1, Killed2]]),
    [?assertMatch([Told] when element(1, Told) =:= global_name_conflict, rcall(Hung, shimnode, heard, [Pid])) || Pid <- Notified].

%% The name server of a VM that resumes can be behind its connections, and reports old losses over a new one.
stale_reports_disconnect_nobody(Config) ->
    [#{node := Node} = Vm, #{node := OtherNode}, _] = Vms = remora_ct:peers(Config),
    #{node := LateNode} = Late = shim_ct:start_vm(Config, "late", shim_ct:peer_opts(?MODULE)),
    Connections = fun() -> rcall(Vm, erlang, nodes, [visible, #{connection_id => true}]) end,
    try
        Healthy = Connections(),
        run(Late, fun() ->
            true = global:set_lock({global, self()}, [node()]), % The join begins, but cannot end.
            true = net_kernel:connect_node(Node),
            [] = gen_server:call(global_name_server, get_known),
            [{global_name_server, Node} ! {lost_connection, LateNode, 1, 1, Lost} || {Lost, _} <- Healthy],
            ?assert(lists:member(OtherNode, gen_server:call({global_name_server, Node}, get_known))),
            global:del_lock({global, self()}, [node()])
        end),
        shim_ct:await_global(Vms ++ [Late]),
        ?assertEqual([], Healthy -- Connections()),
        %% Once it has joined, its reports count.
        rcall(Late, erlang, send, [{global_name_server, Node}, {lost_connection, LateNode, 1, 2, OtherNode}]),
        wait_until(fun() -> Healthy -- Connections() =/= [] end, ?WAIT)
    after
        remora_ct:stop(Late)
    end.

%% An operator who has traced the name server removes all of its debug functions.
guard_returns_after_debugging(Config) ->
    [Vm, #{node := Node}, _] = remora_ct:peers(Config),
    ok = rcall(Vm, sys, no_debug, [global_name_server]),
    report_reconnect(Vm, Node),
    stale_reports_disconnect_nobody(Config).

%% Nodes may have come and gone while the process was down.
restarted_repair_finds_a_lost_name(Config) ->
    [Vm, Holder, _] = remora_ct:peers(Config),
    [Pid] = rcall(Holder, shimnode, spawn_idle, [1]),
    ok = rcall(Holder, remora_registry, register, [unseen, Pid, random_exit, ?WAIT]),
    ok = rcall(Vm, supervisor, terminate_child, [remora_sup, remora_global_audit]),
    ?assertEqual(undefined, plant(Vm, {unregister, unseen})),
    {ok, _} = rcall(Vm, supervisor, restart_child, [remora_sup, remora_global_audit]),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [unseen]) =:= Pid end, ?WAIT),
    ok = rcall(Holder, shimnode, kill, [[Pid]]).

names_are_repaired_without_a_node_change(Config) ->
    [Vm, Holder, _] = remora_ct:peers(Config),
    [Pid] = rcall(Holder, shimnode, spawn_idle, [1]),
    ok = rcall(Holder, remora_registry, register, [overlooked, Pid, random_exit, ?WAIT]),
    %% The comparisons that the start has caused cannot repair it three times.
    [begin
         ?assertEqual(undefined, plant(Vm, {unregister, overlooked})),
         wait_until(fun() -> rcall(Vm, global, whereis_name, [overlooked]) =:= Pid end, ?WAIT)
     end || _ <- [1, 2, 3]],
    ok = rcall(Holder, shimnode, kill, [[Pid]]).

%% OTP loses names in a race between a new connection and an old one. The call and the node events plant the result of that race.
global_gets_a_lost_name_back(Config) ->
    [Vm, #{node := Node} = Holder, _] = remora_ct:peers(Config),
    [Pid] = rcall(Holder, shimnode, spawn_idle, [1]),
    ok = rcall(Holder, remora_registry, register, [lost, Pid, random_exit, ?WAIT]),
    ?assertEqual(undefined, plant(Vm, {unregister, lost})),
    report_reconnect(Vm, Node),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [lost]) =:= Pid end, ?WAIT),
    ok = rcall(Holder, shimnode, kill, [[Pid]]),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [lost]) =:= undefined end, ?WAIT).

%% An unregister can miss a node that is reconnecting to a third one. The name that is still registered must stay,
%% and one that has a new holder must get it.
global_drops_a_name_whose_unregister_it_missed(Config) ->
    [Vm, Holder, #{node := Node}] = remora_ct:peers(Config),
    [Stale, Kept, Former, Current] = Pids = rcall(Holder, shimnode, spawn_idle, [4]),
    ok = rcall(Holder, remora_registry, register, [reused, Current, random_exit, ?WAIT]),
    ok = rcall(Holder, remora_registry, register, [kept, Kept, random_exit, ?WAIT]),
    ?assertEqual(Former, plant(Vm, {register, reused, Former, fun global:random_exit_name/3})),
    ?assertEqual(Stale, plant(Vm, {register, stale, Stale, fun global:random_exit_name/3})),
    report_reconnect(Vm, Node),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [stale]) =:= undefined end, ?WAIT),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [reused]) =:= Current end, ?WAIT),
    ?assertEqual(Kept, rcall(Vm, global, whereis_name, [kept])),
    ok = rcall(Holder, shimnode, kill, [Pids]).

%% The companions agree with each other in each of these.
companions_follow_the_vm_of_the_holder(Config) ->
    [#{node := Node} | _] = Vms = remora_ct:peers(Config),
    Holder = lists:last(Vms),
    [Stale, Missed, Released] = Pids = rcall(Holder, shimnode, spawn_idle, [3]),
    Visible = lists:filter(fun shim_ct:is_visible/1, Vms),
    Companions = lists:map(fun companion/1, Visible),
    ok = rcall(Holder, remora_registry, register, [released, Released, random_exit, ?WAIT]),
    Resolve = fun global:random_exit_name/3,
    Changes = [{Companions, {register, only_on_companions, Stale, Resolve}},
               {[Each || #{node := Each} <- Vms], {register, only_on_vms, Missed, Resolve}},
               {[node(Released)], {unregister, released}}],
    run(Holder, fun() ->
        Plant = fun(_Locked) -> [gen_server:multi_call(On, global_name_server, Change) || {On, Change} <- Changes] end,
        gen_server:call(global_name_server, {registrar, Plant}, infinity)
    end),
    [report_reconnect(Vm, Node) || Vm <- Visible],
    Holders = fun(Name) -> lists:usort(run(Holder, fun() -> erpc:multicall([node() | nodes()], global, whereis_name, [Name]) end)) end,
    wait_until(fun() ->
                   lists:map(Holders, [only_on_companions, only_on_vms, released])
                       =:= [[{ok, undefined}], [{ok, Missed}], [{ok, undefined}]]
               end, 2 * ?WAIT),
    ok = rcall(Holder, shimnode, kill, [Pids]).

%% While partitions overlap, another node can write to a companion without its VM.
unregister_outlasts_the_row_of_the_companion(Config) ->
    Vms = remora_ct:peers(Config),
    case lists:filter(fun shim_ct:is_visible/1, Vms) of
        [] -> {skip, "a hidden companion has no rows"};
        Visible -> [unregister_while_row_is_lost(Vm, Vms) || Vm <- Visible]
    end.

unregister_while_row_is_lost(Vm, Vms) ->
    [Pid] = rcall(Vm, shimnode, spawn_idle, [1]),
    ok = rcall(Vm, remora_registry, register, [dropped, Pid, random_exit, ?WAIT]),
    Server = {global_name_server, companion(Vm)},
    wait_until(fun() -> not has_write_in_flight(Vm) end, ?WAIT),
    Lock = {global, Pid},
    {Locker, true} = rcall(Vm, shimnode, hear, [fun() -> global:set_lock(Lock) end]),
    Unregister = begin_unregister(Vm, dropped),
    _ = rcall(Vm, gen_server, call, [Server, {unregister, dropped}]),
    ok = rcall(Vm, shimnode, kill, [[Locker]]),
    await_unregister(Unregister, Vms),
    ok = rcall(Vm, shimnode, kill, [[Pid]]).

%% The winner keeps the registration that the unregister means, whichever VM decides or calls.
unregister_outlasts_a_conflict(Config) ->
    [First, Second, Third] = Vms = remora_ct:peers(Config),
    [unregister_during_conflict(Caller, Home, RivalHome, Vms)
     || {Home, RivalHome} <- [{First, Second}, {Second, First}], Caller <- [Home, Third]].

unregister_during_conflict(Caller, Home, RivalHome, Vms) ->
    [[Winner], [Rival]] = [rcall(Vm, shimnode, spawn_idle, [1]) || Vm <- [Home, RivalHome]],
    {Gate, ok} = rcall(Home, shimnode, hear, [fun() -> ok end]),
    Resolver = fun(_Name, _Pid, _OtherPid) ->
                   Monitor = monitor(process, Gate),
                   Gate ! deciding,
                   receive {'DOWN', Monitor, process, Gate, _} -> Winner end
               end,
    wait_until(fun() -> not has_write_in_flight(Caller) end, ?WAIT),
    yes = rcall(Home, global, register_name, [contested, Winner, Resolver]),
    ?assertEqual(Rival, plant(RivalHome, {register, contested, Rival, Resolver})),
    report_reconnect(Home, node(Rival)),
    report_reconnect(RivalHome, node(Winner)),
    wait_until(fun() -> rcall(Home, shimnode, heard, [Gate]) =/= [] end, 2 * ?WAIT),
    Unregister = begin_unregister(Caller, contested),
    ok = rcall(Home, shimnode, kill, [[Gate]]),
    await_unregister(Unregister, Vms),
    ok = rcall(Home, shimnode, kill, [[Winner, Rival]]).

%% A join can bring a row that the VM already has. Only a write makes a new registration.
unregister_outlasts_a_join(Config) ->
    [Vm, Other, _] = Vms = remora_ct:peers(Config),
    [unregister_during_join(Vm, Home, Vms) || Home <- [Vm, Other]].

unregister_during_join(Vm, Home, Vms) ->
    [Pid] = rcall(Home, shimnode, spawn_idle, [1]),
    Row = {insert, {rejoined, Pid, fun global:random_exit_name/3}},
    Registration = fun() ->
                       _ = rcall(Vm, remora_global, known_nodes, []), % It has handled the join.
                       rcall(Vm, remora_global, registration, [rejoined])
                   end,
    yes = rcall(Home, global, register_name, [rejoined, Pid]),
    plant_join(Vm, [Row]),
    First = Registration(),
    yes = rcall(Home, global, re_register_name, [rejoined, Pid]),
    Second = Registration(),
    ?assertNotEqual(First, Second),
    wait_until(fun() -> not has_write_in_flight(Vm) end, ?WAIT),
    Lock = {global, Pid},
    {Locker, true} = rcall(Vm, shimnode, hear, [fun() -> global:set_lock(Lock) end]),
    Unregister = begin_unregister(Vm, rejoined),
    Join = {new_nodes, node(Locker), [Row], [], [], [{vsn, 8}, {lock, Lock}]},
    [ok = rcall(Vm, gen_server, cast, [global_name_server, Join]) || _ <- [1, 2]],
    AfterJoins = Registration(),
    ok = rcall(Vm, shimnode, kill, [[Locker]]),
    await_unregister(Unregister, Vms),
    ?assertEqual(Second, AfterJoins),
    ok = rcall(Home, shimnode, kill, [[Pid]]).

begin_unregister(Vm, Name) ->
    Unregister = fun() -> exit(rcall(Vm, remora_registry, unregister, [Name, ?WAIT])) end,
    {_, Monitor} = spawn_monitor(Unregister),
    wait_until(fun() -> has_write_in_flight(Vm) end, ?WAIT),
    {Name, Monitor}.

await_unregister({Name, Monitor}, Vms) ->
    receive {'DOWN', Monitor, process, _, Answer} -> ?assertEqual(ok, Answer) end,
    ?assertEqual([undefined], lists:usort([rcall(Vm, global, whereis_name, [Name]) || Vm <- Vms])).

has_write_in_flight(Vm) ->
    lists:any(fun(Field) -> store_state:read(Vm, log, Field) =/= {ok, #{}} end, [calls, in_vm]).

%% An introduction that crosses the report of a lost connection leaves this state in OTP's `global'.
half_joined_vms_join_again(Config) -> join_again(Config, fun(_Pid) -> ok end).

%% The other VM's locker keeps the lock while it waits for this one, which has no join under way.
stuck_join_begins_again(Config) ->
    [#{node := Node}, Holder, _] = remora_ct:peers(Config),
    join_again(Config, fun(Pid) -> lock_as(Holder, Pid, Pid, [Node]) end).

join_again(Config, Prepare) ->
    [Vm, #{node := Node} = Holder, _] = Vms = remora_ct:peers(Config),
    [Pid] = rcall(Holder, shimnode, spawn_idle, [1]),
    ok = rcall(Holder, remora_registry, register, [beyond, Pid, random_exit, ?WAIT]),
    ?assertEqual(undefined, plant(Vm, {unregister, beyond})),
    Prepare(Pid),
    run(Vm, fun() ->
        sys:replace_state(global_name_server, fun(State) ->
            [Locker, _Registrar] = lists:filter(fun erlang:is_pid/1, tuple_to_list(State)),
            Locker ! {remove_from_known, Node},
            setelement(3, State, maps:remove(Node, element(3, State)))
        end)
    end),
    report_reconnect(Vm, Node),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [beyond]) =:= Pid end, 2 * ?WAIT),
    shim_ct:await_global(Vms),
    ok = rcall(Holder, shimnode, kill, [[Pid]]).

%% Two nodes that a third one has introduced have not compared their names.
two_holders_meet_their_policy(Config) ->
    [Vm, #{node := Node} = Other, _] = Vms = remora_ct:peers(Config),
    [[Winner], [Loser]] = [rcall(Each, shimnode, spawn_idle, [1]) || Each <- [Vm, Other]],
    ok = rcall(Other, remora_registry, register, [twice, Loser, random_exit, ?WAIT]),
    ?assertEqual(Winner, plant(Vm, {register, twice, Winner, fun global:random_exit_name/3})),
    report_reconnect(Vm, Node),
    wait_until(fun() -> not rcall(Other, erlang, is_process_alive, [Loser]) end, 2 * ?WAIT),
    [wait_until(fun() -> rcall(Each, remora_registry, whereis, [twice]) =:= {ok, Winner} end, ?WAIT) || Each <- Vms],
    ok = rcall(Vm, shimnode, kill, [[Winner]]).

%% OTP does not unlock a node that it has lost in mid-round, even if that is back.
locks_that_global_left_behind_are_freed(Config) ->
    [#{node := Node} = Vm, #{node := ThirdNode} = Third, #{node := Own} = Other] = remora_ct:peers(Config),
    [Locker, Registrar] = lists:filter(fun erlang:is_pid/1, tuple_to_list(rcall(Other, sys, get_state, [global_name_server]))),
    [User] = rcall(Other, shimnode, spawn_idle, [1]),
    IsFree = fun(Each) -> run(Other, fun() -> global:trans({global, self()}, fun() -> true end, [Each], 0) end) =:= true end,
    [Abandoned, InUse] = [[Name | run(Peer, fun visible_companion/0)]
                          || {Name, Peer} <- [{Node, Vm}, {ThirdNode, Third}]],
    lock_as(Other, User, User, InUse),
    [begin
         lock_as(Other, Holder, Requester, Abandoned),
         [report_reconnect(Peer, Own) || Peer <- [Third, Vm]],
         [wait_until(fun() -> IsFree(Each) end, ?WAIT) || Each <- Abandoned]
     end || {Holder, Requester} <- [{Locker, [Locker, rcall(Vm, global, get_locker, [])]}, {Registrar, Registrar}]],
    ?assertEqual([], lists:filter(IsFree, InUse)),
    ok = rcall(Other, shimnode, kill, [[User]]).

visible_companion() -> [Node || Node <- nodes(), Node =:= remora_state:companion()].

lock_as(Vm, Holder, Requester, Nodes) ->
    [wait_until(fun() -> call_as(Vm, Holder, Node, {set_lock, {global, Requester}}) end, ?WAIT) || Node <- Nodes].

call_as(Vm, Caller, Node, Request) ->
    run(Vm, fun() ->
        Tag = [alias | alias([reply])],
        {global_name_server, Node} ! {'$gen_call', {Caller, Tag}, Request},
        receive {Tag, Reply} -> Reply end
    end).

%% A node that a third one introduces again lacks the names that it dropped with the connection.
%% test/unit/global_claims.cpp has the same for a visible companion's table.
missed_name_is_not_granted_again(Config) ->
    [Vm, #{node := Node} = Holder, _] = remora_ct:peers(Config),
    [Pid] = rcall(Holder, shimnode, spawn_idle, [1]),
    [Rival] = rcall(Vm, shimnode, spawn_idle, [1]),
    ok = rcall(Holder, remora_registry, register, [missed, Pid, random_exit, ?WAIT]),
    report_reconnect(Vm, Node),
    Answer = run(Vm, fun() ->
        _ = gen_server:call(global_name_server, {unregister, missed}),
        remora_registry:register(missed, Rival, random_exit, ?WAIT)
    end),
    ?assertEqual({error, {taken, Pid}}, Answer),
    ?assertEqual(Pid, rcall(Holder, global, whereis_name, [missed])).

%% The holder's VM stays a member throughout, and only the writer is lost. The name is planted just
%% before each attempt, because the repair would bring it.
name_of_a_torn_write_is_not_granted_again(Config) ->
    [Vm, #{node := Node} = Holder, _] = remora_ct:peers(Config),
    [First, Second] = Pids = rcall(Holder, shimnode, spawn_idle, [2]),
    [Rival] = rcall(Vm, shimnode, spawn_idle, [1]),
    wait_until(fun() -> rcall(Vm, remora_state, newcomers, []) =:= [] end, ?WAIT),
    Resolve = fun global:random_exit_name/3,
    ByApi = fun(Name) -> remora_registry:register(Name, Rival, random_exit, ?WAIT) end,
    ByVm = fun(Name) -> remora_global_writer:write({register, Name, Rival, Resolve}, [], infinity) end,
    Attempt = fun(Write, Pid) ->
        Report = {lost_connection, Node, 1, erlang:unique_integer([monotonic]), 'writer@127.0.0.1'},
        Plant = fun() -> gen_server:call({global_name_server, Node}, {register, Pid, Pid, Resolve}) end,
        [{global_name_server, To} ! Report || To <- [node() | nodes()]],
        yes = global:trans({global, self()}, Plant),
        Write(Pid)
    end,
    ?assertEqual({error, {taken, First}}, rcall(Vm, erlang, apply, [Attempt, [ByApi, First]])),
    ?assertEqual({no, {taken, Second}}, rcall(Vm, erlang, apply, [Attempt, [ByVm, Second]])),
    ok = rcall(Holder, shimnode, kill, [Pids]).

%% A node that has missed an unregister brings the row back with its next join.
stale_row_costs_the_holder_nothing(Config) ->
    [Vm, Other, _] = Vms = remora_ct:peers(Config),
    [[Holder], [Former]] = [rcall(Each, shimnode, spawn_idle, [1]) || Each <- [Vm, Other]],
    ok = rcall(Other, remora_registry, register, [passed_on, Former, random_exit, ?WAIT]),
    ok = rcall(Other, remora_registry, unregister, [passed_on, ?WAIT]),
    ok = rcall(Vm, remora_registry, register, [passed_on, Holder, random_exit, ?WAIT]),
    Listener = listen(Vm),
    plant_join(Vm, [{insert, {passed_on, Former, fun global:random_exit_name/3}}]),
    await_holder(Vms, passed_on, {ok, Holder}),
    ?assert(rcall(Vm, erlang, is_process_alive, [Holder])),
    ?assertEqual([], losses(Vm, Listener)),
    ok = rcall(Vm, shimnode, kill, [[Holder]]).

%% A partition heals in two steps: the verdicts arrive, but the node that has decided cannot reach the losers.
loser_meets_its_policy_on_its_own_vm(Config) ->
    [#{node := Node} = Vm, #{node := OtherNode} = Other, _] = Vms = remora_ct:peers(Config),
    [Killed, Doomed, Notified] =
        [begin
             {Pid, ok} = rcall(Vm, shimnode, hear, [fun() -> remora_registry:register(Policy, self(), Policy, ?WAIT) end]),
             Pid
         end || Policy <- [random_exit, kill_both, random_notify]],
    [Winner1, Winner2] = Winners = rcall(Other, shimnode, spawn_idle, [2]),
    plant_join(Vm, [{insert, {random_exit, Winner1, fun global:random_exit_name/3}}, {delete, kill_both},
                    {insert, {random_notify, Winner2, fun global:random_notify_name/3}}],
               fun() -> {global_name_server, Node} ! {extra_nodedown, list_to_atom("x" ++ atom_to_list(OtherNode))} end),
    [wait_until(fun() -> not rcall(Vm, erlang, is_process_alive, [Pid]) end, ?WAIT) || Pid <- [Killed, Doomed]],
    wait_until(fun() -> rcall(Vm, shimnode, heard, [Notified]) =/= [] end, ?WAIT),
    [await_holder(Vms, Name, Holder)
     || {Name, Holder} <- [{random_exit, {ok, Winner1}}, {kill_both, {error, not_found}}, {random_notify, {ok, Winner2}}]],
    ?assertEqual([{global_name_conflict, random_notify}], rcall(Vm, shimnode, heard, [Notified])),
    ok = rcall(Other, shimnode, kill, [Winners]).

%% The winner's node is still cut off, so its row ends at once. A process that its policy would have killed has had no conflict.
loser_does_not_take_its_name_back(Config) ->
    [Vm | _] = Vms = remora_ct:peers(Config),
    Far = shim_ct:start_vm(Config, "far", shim_ct:peer_opts(?MODULE)),
    Winners = rcall(Far, shimnode, spawn_idle, [2]),
    remora_ct:stop(Far),
    [Told, Spared] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_registry, register, [told, Told, random_notify, ?WAIT]),
    ok = rcall(Vm, remora_registry, register, [spared, Spared, random_exit, ?WAIT]),
    plant_join(Vm, [{insert, {Name, Winner, fun global:random_notify_name/3}}
                    || {Name, Winner} <- lists:zip([told, spared], Winners)]),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [spared]) =:= Spared end, ?WAIT),
    await_holder(Vms, told, {error, not_found}),
    ?assertNot(rcall(Vm, remora_own_names, is_claimed, [told, Told])).

%% The join of two other nodes inserts a name whoever has it here. A VM's own write is no loss.
name_that_a_join_replaces_is_reported(Config) ->
    [Vm, Other, _] = remora_ct:peers(Config),
    [First, Second] = rcall(Vm, shimnode, spawn_idle, [2]),
    [Rival] = rcall(Other, shimnode, spawn_idle, [1]),
    Listener = listen(Vm),
    ok = rcall(Vm, remora_registry, register, [replaced, First, random_notify, ?WAIT]),
    ok = rcall(Vm, remora_registry, re_register, [replaced, Second, random_notify]),
    plant_join(Vm, [{insert, {replaced, Rival, fun global:random_notify_name/3}}]),
    wait_until(fun() -> losses(Vm, Listener) =/= [] end, ?WAIT),
    ?assertEqual([{name_lost, replaced, Rival}], losses(Vm, Listener)),
    ok = rcall(Other, shimnode, kill, [[Rival]]).

losses(Vm, Listener) -> [Event || {_, _, {name_lost, _, _} = Event} <- rcall(Vm, shimnode, heard, [Listener])].

await_holder(Vms, Name, Holder) ->
    [wait_until(fun() -> rcall(Vm, remora_registry, whereis, [Name]) =:= Holder end, ?WAIT) || Vm <- Vms].

%% Returns once all nodes have carried out the result of a join. Meanwhile runs under the join's lock.
plant_join(Vm, Operations) -> plant_join(Vm, Operations, fun() -> ok end).

plant_join(Vm, Operations, Meanwhile) ->
    run(Vm, fun() ->
        Lock = {global, self()},
        Join = {new_nodes, node(), Operations, [], [], [{vsn, 8}, {lock, Lock}]},
        global:trans(Lock, fun() -> gen_server:abcast(global_name_server, Join), Meanwhile() end)
    end).

%% Changes a name on one VM, and returns its holder. `global' accepts a name only from the holder of its lock, or while the
%% lock is free and was released properly. This process ends without releasing it, as that of a lost node does.
plant(Vm, Change) ->
    run(Vm, fun() ->
        true = global:set_lock({global, self()}, [node()]),
        _ = gen_server:call(global_name_server, Change, infinity),
        global:whereis_name(element(2, Change))
    end).

%% Returns once the events have been handled.
report_reconnect(Vm, Node) ->
    run(Vm, fun() ->
        [remora_global_audit ! {Event, Node} || Event <- [nodedown, nodeup]],
        sys:get_state(remora_global_audit, ?WAIT)
    end).

hung_vm_is_not_ready_and_the_others_are(Config) ->
    [Vm, _, Hung] = remora_ct:peers(Config),
    ok = remora_ct:freeze(Hung),
    wait_until(fun() -> lists:member({vm, true}, problems(Vm, Hung)) end, ?WAIT),
    wait_until(fun() -> problems(Vm, Vm) =:= [{member, false}] end, ?WAIT),
    ok = remora_ct:thaw(Hung),
    await_healthy(Config).

killed_companion_is_down_once(Config) ->
    [Vm, _, Other] = remora_ct:peers(Config),
    Listener = listen(Vm),
    shim_ct:gone(shim_ct:kill_companion(Other)),
    shim_ct:await_up(Other),
    wait_until(fun() -> length(changes(Vm, Listener, companion(Other))) >= 2 end, ?WAIT),
    await_healthy(Config),
    ?assertMatch([{down, _}, up], changes(Vm, Listener, companion(Other))).

%% The start outlasts the timeout of one registration, which would otherwise count as a restart.
named_server_starts_after_a_hang(Config) ->
    [Vm, _, Hung] = remora_ct:peers(Config),
    ok = remora_ct:freeze(Hung),
    Start = fun() -> gen_server:start({via, remora_registry, desk}, shimnode, [], []) end,
    Starting = rcall(Vm, shimnode, in_background, [Start]),
    [?assertMatch({error, _}, rcall(Vm, remora_registry, register, [other, Starting])) || _ <- [1, 2]],
    ok = remora_ct:thaw(Hung),
    {ok, Server} = rcall(Vm, shimnode, result, [Starting]),
    ?assertEqual({ok, Server}, rcall(Vm, remora_registry, whereis, [desk])),
    ok = rcall(Vm, gen_server, stop, [Server]).

%% test/chaos/scenarios/orphan.steps has the companion whose VM is gone.
companion_of_a_running_vm_is_no_orphan(Config) ->
    [Vm, Other, _] = remora_ct:peers(Config),
    Companion = #{os_pid => shim_ct:os_pid(Other)},
    ?assertNot(rcall(Vm, remora_orphan, kill, [companion(Other)])),
    ?assert(remora_ct:alive(Companion)).

%% The package has a remora:status/0, like the program, but the command shows the companion.
status_of_a_vm(Config) ->
    [#{node := Node} = Vm | _] = remora_ct:peers(Config),
    {0, Text} = face_SUITE:client(Config, ["status", atom_to_list(Node)], []),
    ?assertMatch({Text, {0, _}}, {Text, binary:match(Text, atom_to_binary(companion(Vm)))}).

companion(#{node := Node}) -> binary_to_atom(binary:replace(atom_to_binary(Node), <<"@">>, <<"_remora@">>)).

problems(Asking, Of) ->
    [{Kind, Blocks} || #{kind := Kind, blocks_readiness := Blocks} <- rcall(Asking, erpc, call, [companion(Of), remora, problems, []])].

await_healthy(Config) ->
    Vms = remora_ct:peers(Config),
    wait_until(fun() -> [] =:= lists:append([problems(Vm, Vm) || Vm <- Vms]) end, ?WAIT).

listen(Vm) ->
    {Listener, {ok, _}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
    Listener.

changes(Vm, Listener, Node) ->
    lists:filtermap(fun({_, _, {node_down, N, Reason}}) when N =:= Node -> {true, {down, Reason}};
                       ({_, _, {node_up, N}}) when N =:= Node -> {true, up};
                       (_) -> false
                    end, rcall(Vm, shimnode, heard, [Listener])).
