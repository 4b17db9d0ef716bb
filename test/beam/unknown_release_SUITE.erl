%% unknown_release_SUITE: on an OTP release that remora does not know, it warns once and leaves OTP's
%% private state alone, and names, groups, RPC and monitors work. remora_otp is told of OTP 99.
-module(unknown_release_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 20_000).

cases() -> [visible, hidden].

peers() -> shim_ct:peers(?MODULE, 2).

visible(Config) -> core_services(visible, Config).
hidden(Config) -> core_services(hidden, Config).

core_services(Visibility, Config) ->
    [Vm, Other] = Vms = remora_ct:peers(Config),
    rcall(Vm, shimnode, catch_logs, []),
    [false = rcall(Each, remora_otp, check, [99]) || Each <- Vms],
    Spy = rcall(Vm, ?MODULE, spy_on_private_requests, []),
    connect(Vm, Other),
    try
        [{ok, _} = shim_ct:start(Each, #{visibility => Visibility}) || Each <- Vms],
        shim_ct:await_global(Vms),
        [Pid, Next] = rcall(Vm, shimnode, spawn_idle, [2]),
        names(Vm, Other, Pid, Next),
        process_groups(Vm, Other, Pid),
        ?assertEqual({ok, maps:get(node, Other)},
                     rcall(Vm, remora_rpc, call, [maps:get(node, Other), erlang, node, [], ?WAIT])),
        monitors(Vm, Other),
        shim_ct:stop(Vm),
        {ok, _} = shim_ct:start(Vm, #{visibility => Visibility}),
        ?assertEqual([], rcall(Vm, shimnode, heard, [Spy])),
        ?assertEqual([99], [Release || #{level := warning, msg := {"OTP ~b" ++ _, [Release]}}
                                           <- rcall(Vm, shimnode, logs, [])])
    after
        rcall(Vm, shimnode, release_logs, []),
        [shim_ct:stop(Each) || Each <- Vms],
        [rcall(Each, shimnode, forget, []) || Each <- Vms],
        shim_ct:apart(Config)
    end.

names(Vm, Other, Pid, Next) ->
    ok = rcall(Vm, remora_registry, register, [printer, Pid, random_exit, ?WAIT]),
    await(Other, remora_registry, whereis, [printer], {ok, Pid}),
    ?assertEqual({error, {taken, Pid}}, rcall(Vm, remora_registry, register, [printer, Next])),
    ok = rcall(Vm, remora_registry, re_register, [printer, Next]),
    await(Other, remora_registry, whereis, [printer], {ok, Next}),
    ok = rcall(Vm, remora_registry, unregister, [printer, ?WAIT]),
    await(Other, remora_registry, whereis, [printer], {error, not_found}).

process_groups(Vm, Other, Pid) ->
    ok = rcall(Vm, remora_groups, join, [staff, Pid]),
    await(Other, remora_groups, members, [staff], {ok, [Pid]}),
    ?assertEqual({ok, 1}, rcall(Other, remora_groups, broadcast, [staff, news])),
    ok = rcall(Vm, remora_groups, leave, [staff, Pid]),
    await(Other, remora_groups, members, [staff], {ok, []}).

monitors(Vm, #{node := Node}) ->
    {Listener, {ok, Ref}} = rcall(Vm, shimnode, hear, [fun() -> remora_monitor:monitor_node(Node) end]),
    ok = rcall(Vm, remora_cluster, disconnect, [Node, ?WAIT]),
    ?assertMatch([{remora_node, Ref, {down, Node, _}} | _], shim_ct:heard(Vm, Listener, 1)).

await(Vm, Module, Function, Args, Expected) ->
    wait_until(fun() -> rcall(Vm, Module, Function, Args) =:= Expected end, ?WAIT).

%% The process gets a trace message for each call that would lead to a change of private state.
spy_on_private_requests() ->
    {Spy, _} = shimnode:hear(fun erlang:node/0),
    {module, sys} = code:ensure_loaded(sys),
    Calls = [{{sys, replace_state, 3}, [{[global_name_server, '_', '_'], [], []}]},
             {{remora_global, view, 3}, [{['$1', '_', '_'], [{'=/=', '$1', #{}}], []}]},
             {{remora_global, ignore, 1}, true},
             {{remora_global, refuse_lock, 0}, true},
             {{remora_global, send_delete, 2}, true},
             {{remora_global, change, 2}, true},
             {{remora_global, while_locked, 2}, true},
             {{remora_global, synced_nodes, 0}, true},
             {{remora_global, foreign_locks, 0}, true},
             {{remora_pg_leave, leave_in_scope, 4}, true}],
    [1 = erlang:trace_pattern(Function, Match, [{meta, Spy}]) || {Function, Match} <- Calls],
    Spy.
