%% as_a_vm_SUITE: a C-node stops, admits and connects as a VM does. Each case runs against both.
-module(as_a_vm_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [stopped_node_is_down, allow_keeps_strangers_out, only_the_owner_allows, never_connects,
     connects_once, hub_keeps_nodes_apart, external_names].

peers() -> [].

init_per_testcase(_, Config) -> [{started, ets:new(started, [public, bag])} | Config].

end_per_testcase(_, Config) ->
    [remora_ct:stop(Node) || {Node} <- ets:tab2list(proplists:get_value(started, Config))].

%% Each call pings a node whose net_kernel is suspended, where it can be counted.
stopped_node_is_down(Config) ->
    against_both(Config, [], fun(Owner, #{node := Node} = Subject) ->
        #{node := SlowNode} = Slow = vm(Config, #{hidden => true}),
        pong = ping(Slow, Subject),
        ok = rcall(Slow, sys, suspend, [net_kernel]),
        Callers = [start_call(Owner, Module, Function, [To | unanswered_ping(Subject, SlowNode)])
                   || {Module, Function, To} <- [{rpc, call, Node}, {erpc, call, Node},
                                                 {rpc, multicall, [Node]}]],
        wait_until(fun() -> run(Slow, fun waiting_pings/0) =:= length(Callers) end, ?WAIT),
        remora_ct:terminate(Subject),
        ?assertEqual([{badrpc, nodedown}, {error, {erpc, noconnection}}, {[], [Node]}],
                     [result_of(Owner, Caller) || Caller <- Callers]),
        ok = rcall(Slow, sys, resume, [net_kernel])
    end).

%% A VM closes its connections in any order, so its net_adm:ping/1 could still return `pang'.
unanswered_ping(#{kind := peer}, Node) -> [?MODULE, ping_and_hang, [Node]];
unanswered_ping(_CNode, Node) -> [net_adm, ping, [Node]].

ping_and_hang(Node) ->
    _ = gen_server:send_request({net_kernel, Node}, {is_auth, node()}),
    timer:sleep(infinity).

allow_keeps_strangers_out(Config) ->
    [#{node := FriendNode} = Friend, Stranger] = [vm(Config, #{hidden => true}) || _ <- [1, 2]],
    against_both(Config, [], fun(Owner, Subject) ->
        Allow = fun(Nodes) -> call(Owner, Subject, net_kernel, allow, [Nodes]) end,
        ?assertEqual([error, ok, ok], lists:map(Allow, [["text"], [z@nowhere], [FriendNode]])),
        ?assertEqual({ok, [z@nowhere, FriendNode]}, call(Owner, Subject, net_kernel, allowed, [])),
        ?assertEqual([pong, pang], [ping(From, Subject) || From <- [Friend, Stranger]]),
        ?assertEqual(pang, ping_from(Owner, Subject, Stranger))
    end).

only_the_owner_allows(Config) ->
    Vm = vm(Config, #{}),
    #{node := Node} = c_node(Config, []),
    [?assertMatch({badrpc, {'EXIT', {not_allowed, _}}},
                  rcall(Vm, rpc, Call, [Node, net_kernel, allow, [[z@nowhere]]]))
     || Call <- [call, block_call]].

never_connects(Config) ->
    Other = vm(Config, #{hidden => true}),
    against_both(Config, [{"dist_auto_connect", "never"}], fun(Owner, Subject) ->
        ?assertEqual(pang, ping_from(Owner, Subject, Other)),
        ?assertEqual(pong, ping(Other, Subject)),
        ?assertEqual(pong, ping_from(Owner, Subject, Other))
    end).

connects_once(Config) ->
    #{node := OtherNode} = Other = vm(Config, #{hidden => true}),
    against_both(Config, [{"dist_auto_connect", "once"}], fun(Owner, Subject) ->
        ?assertEqual(pong, ping_from(Owner, Subject, Other)),
        true = call(Owner, Subject, erlang, disconnect_node, [OtherNode]),
        ?assertEqual(pang, ping_from(Owner, Subject, Other))
    end).

%% A name server that joins sends init_connect before it answers any call on that connection.
hub_keeps_nodes_apart(Config) ->
    against_both(Config, [{"connect_all", "false"}], fun(_Owner, #{node := Hub}) ->
        ?assertEqual([], run(vm(Config, #{}), fun() -> joins_begun_by(Hub) end))
    end).

external_names(Config) ->
    against_both(Config, [], fun(Owner, Subject) ->
        ok = rcall(Owner, global, sync, []),
        Pid = rcall(Owner, erlang, spawn, [timer, sleep, [infinity]]),
        Global = fun(Function, Arguments) -> call(Owner, Subject, global, Function, Arguments) end,
        Links = fun() -> element(2, rcall(Owner, erlang, process_info, [Pid, links])) end,
        ?assertEqual([yes, no], [Global(register_name_external, [one, Pid]) || _ <- [1, 2]]),
        ?assertEqual([{one, Pid, maps:get(node, Subject)}],
                     rcall(Owner, gen_server, call, [global_name_server, get_names_ext])),
        ?assertMatch([_], Links()),
        ok = Global(unregister_name_external, [one]),
        wait_until(fun() -> Links() =:= [] end, ?WAIT),
        yes = Global(register_name_external, [two, Pid]),
        true = rcall(Owner, erlang, exit, [Pid, kill]),
        wait_until(fun() -> Global(registered_names, []) =:= [] end, ?WAIT)
    end).

against_both(Config, Settings, Test) ->
    Kernel = lists:append([["-kernel", Key, Value] || {Key, Value} <- Settings]),
    Flags = [lists:flatten(["--", string:replace(Key, "_", "-", all), "=", Value])
             || {Key, Value} <- Settings],
    lists:foreach(fun(Kind) ->
        #{node := OwnerNode} = Owner = vm(Config, #{}),
        Subject = case Kind of
                      vm -> vm(Config, #{otp_args => Kernel});
                      c_node -> c_node(Config, ["--app-node", atom_to_list(OwnerNode) | Flags])
                  end,
        ct:log("against a ~s", [Kind]),
        pong = ping(Owner, Subject),
        Test(Owner, Subject)
    end, [vm, c_node]).

vm(Config, Options) ->
    Common = maps:merge(remora_ct:opts(Config), shim_ct:peer_opts(?MODULE)),
    Own = Options#{name => remora_ct:unique("vm"), release => hd(proplists:get_value(releases, Config))},
    stop_later(Config, remora_ct:start_peer(maps:merge(Common, Own))).

c_node(Config, Args) ->
    Options = (remora_ct:opts(Config))#{name => remora_ct:unique("c"), args => Args},
    stop_later(Config, remora_ct:start_remora(Options)).

stop_later(Config, Node) ->
    true = ets:insert(proplists:get_value(started, Config), {Node}),
    Node.

call(Vm, #{node := Node}, Module, Function, Arguments) ->
    rcall(Vm, erpc, call, [Node, Module, Function, Arguments]).

ping(Vm, #{node := Node}) -> rcall(Vm, net_adm, ping, [Node]).

ping_from(Owner, Subject, #{node := Node}) -> call(Owner, Subject, net_adm, ping, [Node]).

start_call(Vm, Module, Function, Arguments) ->
    run(Vm, fun() ->
        spawn(fun() ->
            Result = try apply(Module, Function, Arguments) catch Class:Reason -> {Class, Reason} end,
            receive {result, To} -> To ! {self(), Result} end
        end)
    end).

result_of(Vm, Caller) ->
    run(Vm, fun() -> Caller ! {result, self()}, receive {Caller, Result} -> Result end end).

waiting_pings() ->
    {messages, Messages} = process_info(whereis(net_kernel), messages),
    length([Node || {'$gen_call', _, {is_auth, Node}} <- Messages]).

joins_begun_by(Node) ->
    ok = sys:suspend(global_name_server),
    pong = net_adm:ping(Node),
    _ = gen_server:call({global_name_server, Node}, get_known, ?WAIT),
    {messages, Messages} = process_info(whereis(global_name_server), messages),
    ok = sys:resume(global_name_server),
    [From || {'$gen_cast', {init_connect, _, From, _}} <- Messages].
