%% Names, groups and monitors between connected VMs while a companion is away or loses a connection.
-module(companion_absence_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [released_names_stay_released, new_names_are_found_after_a_drop,
     faults_lose_no_broadcast_and_no_node,
     group_changes_arrive_during_an_absence, members_of_a_lost_vm_leave_during_an_absence,
     names_and_joins_arrive_during_a_hang, node_events_arrive_during_an_absence,
     disconnect_parts_the_vms_too].

peers() -> shim_ct:peers(?MODULE, 3).

init_per_testcase(_, Config) ->
    Vms = remora_ct:peers(Config),
    [{ok, _} = shim_ct:start(Vm) || Vm <- Vms],
    await_whole(Vms),
    Config.

end_per_testcase(_, Config) ->
    [shim_ct:stop(Vm) || Vm <- remora_ct:peers(Config)],
    [rcall(Vm, shimnode, forget, []) || Vm <- remora_ct:peers(Config)],
    shim_ct:apart(Config).

%% Each name is released right after a connection of the holder's companion has been reset.
released_names_stay_released(Config) ->
    [Vm, Other, Third] = Vms = remora_ct:peers(Config),
    Names = lists:seq(1, 20),
    Formers = rcall(Vm, shimnode, spawn_idle, [length(Names)]),
    Successors = rcall(Third, shimnode, spawn_idle, [length(Names) div 2]),
    {Reused, Unused} = lists:split(length(Successors), Names),
    [ok = register(Vm, Name, Pid) || {Name, Pid} <- lists:zip(Names, Formers)],
    reset(Other, Vm),
    [ok = rcall(Vm, remora_registry, unregister, [Name, ?WAIT]) || Name <- Names],
    [ok = register(Third, Name, Pid) || {Name, Pid} <- lists:zip(Reused, Successors)],
    await_whole(Vms),
    Holders = fun() ->
                  [erpc:multicall([node() | nodes()], global, whereis_name, [Name]) || Name <- Names]
              end,
    ?assertEqual([[{ok, Pid}] || Pid <- Successors ++ [undefined || _ <- Unused]],
                 lists:map(fun lists:usort/1, run(Vm, Holders))),
    [?assert(rcall(Vm, erpc, call, [node(Pid), erlang, is_process_alive, [Pid]]))
     || Pid <- Formers ++ Successors].

%% The companion is dropped again and again, so that some drops meet its return.
new_names_are_found_after_a_drop(Config) ->
    [Vm, Other, Third] = remora_ct:peers(Config),
    [begin
         reset(Third, Other),
         timer:sleep(rand:uniform(120)),
         ok = register(Vm, Pid, Pid),
         ?assertEqual({ok, Pid}, rcall(Other, remora_registry, whereis, [Pid]))
     end || Pid <- rcall(Vm, shimnode, spawn_idle, [20])].

faults_lose_no_broadcast_and_no_node(Config) ->
    [Vm, Other, Third] = Vms = remora_ct:peers(Config),
    Members = [{Each, member(Each)} || Each <- Vms],
    await_members(Vms, [Pid || {_, Pid} <- Members]),
    [ok = register(Each, Pid, Pid) || {Each, Pid} <- Members],
    [wait_until(fun() -> rcall(Each, remora_mirror, peek, [Pid]) =:= {ok, Pid} end, ?WAIT)
     || Each <- Vms, {_, Pid} <- Members],
    Watchers = [{Each, watcher(Each)} || Each <- Vms],
    Broadcast = fun() -> timer:sleep(2), remora_groups:broadcast(room, news) end,
    Senders = [{Each, rcall(Each, shimnode, load, [1, Broadcast])} || Each <- Vms],
    Faults = [fun() -> shim_ct:gone(shim_ct:kill_companion(Vm)) end, fun() -> reset(Other, Third) end],
    [begin Fault(), await_whole(Vms) end || Fault <- Faults],
    Results = [element(1, rcall(Each, shimnode, load_result, [Callers])) || {Each, Callers} <- Senders],
    ?assertEqual([[{ok, 3}] || _ <- Vms], lists:map(fun maps:keys/1, Results)),
    Sent = lists:sum(lists:flatmap(fun maps:values/1, Results)),
    [?assertEqual(Sent, length(shim_ct:heard(Each, Pid, Sent))) || {Each, Pid} <- Members],
    [?assertEqual([], events(Each, Watcher, Vms)) || {Each, Watcher} <- Watchers].

group_changes_arrive_during_an_absence(Config) ->
    [Vm, Other, _] = Vms = remora_ct:peers(Config),
    [Stays, Leaves, Exits] = [member(Other) || _ <- [1, 2, 3]],
    Own = member(Vm),
    await_members(Vms, [Stays, Leaves, Exits, Own]),
    Watchers = [{Each, watcher(Each)} || Each <- Vms],
    [Joins, JoinsHere] = while_away(Vm, fun() ->
        ok = rcall(Other, remora_groups, leave, [room, Leaves]),
        ok = rcall(Other, shimnode, kill, [[Exits]]),
        New = [member(Each) || Each <- [Other, Vm]],
        await_members(Vms, [Stays, Own | New]),
        New
    end),
    await_whole(Vms),
    await_members(Vms, [Stays, Own, Joins, JoinsHere]),
    Expected = lists:sort([{leave, Leaves}, {leave, Exits}, {join, Joins}, {join, JoinsHere}]),
    [?assertEqual(Expected, lists:sort(events(Each, Watcher, Vms))) || {Each, Watcher} <- Watchers].

members_of_a_lost_vm_leave_during_an_absence(Config) ->
    [Vm | _] = Vms = remora_ct:peers(Config),
    Brief = shim_ct:start_vm(Config, "brief", shim_ct:peer_opts(?MODULE)),
    try
        {ok, _} = shim_ct:start(Brief),
        await_whole(Vms ++ [Brief]),
        await_members(Vms, [member(Brief)]),
        while_away(Vm, fun() -> remora_ct:kill(Brief), await_members(Vms, []) end)
    after remora_ct:stop(Brief)
    end.

%% The companion stays frozen, because the process that would replace it is suspended.
names_and_joins_arrive_during_a_hang(Config) ->
    [Vm, Other, _] = Vms = remora_ct:peers(Config),
    [Holder] = rcall(Other, shimnode, spawn_idle, [1]),
    ok = register(Other, ends, Holder),
    wait_until(fun() -> rcall(Vm, remora_mirror, peek, [ends]) =:= {ok, Holder} end, ?WAIT),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    remora_ct:freeze(Companion),
    wait_until(fun() -> rcall(Vm, remora_state, health, []) =:= silent end, ?WAIT),
    ok = rcall(Vm, sys, suspend, [remora_beat]),
    Members = try
                  ok = rcall(Other, shimnode, kill, [[Holder]]),
                  wait_until(fun() -> rcall(Vm, remora_registry, whereis_name, [ends]) =:= undefined end, ?WAIT),
                  Joined = [member(Each) || Each <- [Vm, Other]],
                  await_members(Vms, Joined),
                  Joined
              after
                  remora_ct:thaw(Companion),
                  rcall(Vm, sys, resume, [remora_beat])
              end,
    await_whole(Vms),
    await_members(Vms, Members).

node_events_arrive_during_an_absence(Config) ->
    [Vm | _] = Vms = remora_ct:peers(Config),
    #{node := Node} = First = shim_ct:start_vm(Config, "again", shim_ct:peer_opts(?MODULE)),
    await_whole(Vms),
    shim_ct:await_global(Vms ++ [First]),
    wait_until(fun() -> lists:member(Node, nodes_of(Vm)) end, ?WAIT),
    Watcher = watcher(Vm),
    Second = while_away(Vm, fun() ->
        remora_ct:stop(First),
        wait_until(fun() -> events(Vm, Watcher, [First]) =:= [{down, Node}] end, ?WAIT),
        [Name, _] = string:split(atom_to_list(Node), "@"),
        Again = shim_ct:start_vm(Config, "again", (shim_ct:peer_opts(?MODULE))#{name => Name}),
        connect(Vm, Again),
        Again
    end),
    try
        await_whole(Vms),
        shim_ct:await_global(Vms ++ [Second]),
        ?assertEqual([{down, Node}, {up, Node}], events(Vm, Watcher, [Second]))
    after remora_ct:stop(Second)
    end.

disconnect_parts_the_vms_too(Config) ->
    [Vm, #{node := Node} = Other, Third] = remora_ct:peers(Config),
    shim_ct:stop(Third),
    shim_ct:apart(Config),
    await_whole([Vm, Other]),
    await_members([Vm], [member(Other)]),
    Watcher = watcher(Vm),
    ok = rcall(Vm, remora_cluster, disconnect, [Node]),
    ?assertNot(lists:member(Node, rcall(Vm, erlang, nodes, [connected]))),
    ?assertNot(lists:member(Node, nodes_of(Vm))),
    await_members([Vm], []),
    ?assert(lists:member({down, Node}, events(Vm, Watcher, [Other]))).

%% ---- Faults -------------------------------------------------------------------------------------

%% Nobody restarts the companion until Run returns.
while_away(Vm, Run) ->
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    ok = rcall(Vm, sys, suspend, [remora_port]),
    try
        [] = os:cmd("kill -9 " ++ integer_to_list(maps:get(os_pid, Companion))),
        Node = companion(Vm),
        wait_until(fun() -> not lists:member(Node, rcall(Vm, erlang, nodes, [connected])) end, ?WAIT),
        Run()
    after rcall(Vm, sys, resume, [remora_port])
    end.

%% A hidden companion may have no such connection.
reset(Vm, OwnerOfCompanion) -> rcall(Vm, erlang, disconnect_node, [companion(OwnerOfCompanion)]).

%% ---- Observers ----------------------------------------------------------------------------------

companion(Vm) -> rcall(Vm, remora_state, companion, []).

register(Vm, Name, Pid) -> rcall(Vm, remora_registry, register, [Name, Pid, random_exit, ?WAIT]).

nodes_of(Vm) ->
    {ok, Nodes} = rcall(Vm, remora_cluster, nodes, []),
    Nodes.

member(Vm) ->
    {Pid, ok} = rcall(Vm, shimnode, hear, [fun() -> remora_groups:join(room, self()) end]),
    Pid.

watcher(Vm) ->
    Watch = fun() ->
                {remora_monitor:monitor_nodes(), remora_registry:subscribe(), remora_groups:subscribe(room)}
            end,
    {Pid, {{ok, _}, {ok, _}, {ok, _, _}}} = rcall(Vm, shimnode, hear, [Watch]),
    Pid.

%% The changes of names, of the group, and of these VMs.
events(Vm, Watcher, Vms) ->
    Nodes = [Node || #{node := Node} <- Vms],
    lists:flatmap(fun({remora_groups, _, {Change, room, Pids}}) -> [{Change, Pid} || Pid <- Pids];
                     ({remora_registry, _, Change}) -> [Change];
                     ({remora_node, _, {up, Node}}) -> [{up, Node} || lists:member(Node, Nodes)];
                     ({remora_node, _, {down, Node, _}}) -> [{down, Node} || lists:member(Node, Nodes)]
                  end, rcall(Vm, shimnode, heard, [Watcher])).

await_members(Vms, Pids) ->
    Members = fun(Vm) -> {ok, Found} = rcall(Vm, remora_groups, members, [room]), lists:sort(Found) end,
    [wait_until(fun() -> Members(Vm) =:= lists:sort(Pids) end, ?WAIT) || Vm <- Vms].

await_whole(Vms) ->
    [shim_ct:await_up(Vm) || Vm <- Vms],
    shim_ct:await_global(Vms),
    Nodes = [Node || #{node := Node} <- Vms],
    Unheard = fun(Vm) -> (Nodes -- nodes_of(Vm)) ++ rcall(Vm, remora_unheard, nodes, []) end,
    [wait_until(fun() -> Unheard(Vm) =:= [] end, ?WAIT) || Vm <- Vms].
