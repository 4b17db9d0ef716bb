%% shim_alone_SUITE: a VM whose only module of the package is remora_shim uses the four services of
%% `remora run --app-node', and a plain OTP node sees the effects.
-module(shim_alone_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 20_000).

cases() ->
    [names, connect_brings_the_names, connect_outlasts_an_earlier_disconnect, process_groups, rpc,
     monitors, only_the_owner_writes, stop_is_nodedown].

peers() -> [#{modules => [?MODULE, remora_shim]}, #{modules => [?MODULE]}].

init_per_testcase(_, Config) ->
    [Vm, #{node := Node} = Plain] = remora_ct:peers(Config),
    _ = rcall(Plain, pg, start, [pg]),
    #{node := CNode} = Nut = start_c_node(Config, Vm),
    ok = rcall(Vm, remora_shim, connect, [CNode, Node]),
    [ok = rcall(Peer, global, sync, []) || Peer <- [Vm, Plain]],
    [{nut, Nut} | Config].

end_per_testcase(_, Config) ->
    Loaded = [Module || {Module, _} <- rcall(peer(1, Config), code, all_loaded, []),
                        lists:prefix("remora", atom_to_list(Module))],
    remora_ct:stop_nut(Config),
    case Loaded -- [remora_ct] of
        [remora_shim] -> ok;
        Others -> {fail, {loaded, Others}}
    end.

start_c_node(Config, #{node := App}) ->
    Options = #{name => remora_ct:unique("c"), app_nodes => [atom_to_list(App)]},
    remora_ct:start_remora(maps:merge(remora_ct:opts(Config), Options)).

%% Test runs on the VM, and gets the names of the C-node and of the plain node.
on_vm(Config, Test) ->
    {#{node := CNode}, #{node := Plain}} = {nut(Config), peer(2, Config)},
    ?assertEqual(non_existing, rcall(peer(1, Config), code, which, [remora_door])),
    run(peer(1, Config), fun() -> Test(CNode, Plain) end).

names(Config) ->
    on_vm(Config, fun(C, Plain) ->
        {Me, Other} = {self(), idle(Plain)},
        OnPlain = fun(Name) -> erpc:call(Plain, global, whereis_name, [Name]) end,
        yes = remora_shim:register_name(C, mine, Me, random_exit),
        await(fun() -> OnPlain(mine) =:= Me end),
        ?assertEqual({no, {taken, Me}}, remora_shim:register_name(C, mine, Other, random_exit)),
        ?assertEqual(ok, remora_shim:withdraw_name(C, mine, Other)),
        Me = remora_shim:send_name(C, mine, hello),
        expect(hello),
        yes = remora_shim:re_register_name(C, mine, Other, random_exit, [Me]),
        ?assertEqual({no, {taken, Other}}, remora_shim:unregister_name(C, mine, [Me])),
        ok = remora_shim:unregister_name(C, mine, [Other]),
        await(fun() -> OnPlain(mine) =:= undefined end),
        yes = erpc:call(Plain, global, register_name, [theirs, Other]),
        await(fun() -> remora_shim:whereis_name(C, theirs) =:= Other end),
        ?assertEqual([theirs], remora_shim:registered_names(C)),
        exit(Other, kill)
    end).

%% The lock delays the join. A node that never joins is connected all the same.
connect_brings_the_names(Config) ->
    Start = fun(Args) -> shim_ct:start_vm(Config, "other", #{modules => [?MODULE], otp_args => Args}) end,
    [#{node := Node} = Other, #{node := Aloof}] = Vms = lists:map(Start, [[], ["-connect_all", "false"]]),
    try
        Holder = run(Other, fun() ->
            Pid = idle(node()),
            yes = global:register_name(printer, Pid),
            spawn(fun() -> global:trans({global, self()}, fun() -> timer:sleep(100) end) end),
            Pid
        end),
        on_vm(Config, fun(C, _Plain) ->
            ok = remora_shim:connect(C, Node),
            ?assertEqual({no, {taken, Holder}}, remora_shim:register_name(C, printer, self(), random_exit)),
            ?assertEqual(ok, remora_shim:connect(C, Aloof))
        end)
    after
        lists:foreach(fun remora_ct:stop/1, Vms)
    end.

stop_is_nodedown(Config) ->
    #{os_pid := OsPid} = nut(Config),
    on_vm(Config, fun(C, Plain) ->
        Stop = fun() -> os:cmd(lists:concat(["kill -TERM ", OsPid])), timer:sleep(?WAIT) end,
        ?assertExit({{nodedown, C}, _}, remora_shim:rpc(C, Plain, erlang, apply, [Stop, []], infinity, #{}))
    end).

%% The peer reads the request to close the first connection when the second one is up.
connect_outlasts_an_earlier_disconnect(Config) ->
    Vm = shim_ct:start_vm(Config, "vm", #{modules => [?MODULE, remora_shim], hidden => true}),
    #{node := Node} = Busy = shim_ct:start_vm(Config, "busy", #{}),
    #{node := C} = Nut = start_c_node(Config, Vm),
    Await = fun(Nodes) -> wait_until(fun() -> rcall(Busy, erlang, nodes, []) =:= Nodes end, ?WAIT) end,
    Connect = fun() -> {remora_shim:connect(C, Node), erpc:call(C, erlang, nodes, [])} end,
    try
        ?assertEqual({ok, [Node]}, run(Vm, Connect)),
        ok = rcall(Busy, sys, suspend, [global_name_server]),
        ok = rcall(Vm, remora_shim, disconnect, [C, Node]),
        Await([]),
        {_, Monitor} = spawn_monitor(fun() -> exit(run(Vm, Connect)) end),
        Await([C]),
        ok = rcall(Busy, sys, resume, [global_name_server]),
        receive {'DOWN', Monitor, process, _, Result} -> ?assertEqual({ok, [Node]}, Result) end
    after
        lists:foreach(fun remora_ct:stop/1, [Nut, Busy, Vm])
    end.

process_groups(Config) ->
    on_vm(Config, fun(C, Plain) ->
        {Me, Other} = {self(), idle(Plain)},
        {ok, Scope} = erpc:call(Plain, pg, start, [shop]),
        OnPlain = fun() -> lists:sort(erpc:call(Plain, pg, get_members, [shop, staff])) end,
        ok = remora_shim:start_scope(C, shop),
        ok = remora_shim:join(C, shop, staff, Me),
        ok = erpc:call(Plain, pg, join, [shop, staff, Other]),
        Both = lists:sort([Me, Other]),
        await(fun() -> OnPlain() =:= Both end),
        await(fun() -> lists:sort(remora_shim:get_members(C, shop, staff)) =:= Both end),
        ?assertEqual([Me], remora_shim:get_local_members(C, shop, staff)),
        ?assertEqual([staff], remora_shim:which_groups(C, shop)),
        ?assertEqual({ok, 2}, remora_shim:broadcast(C, shop, staff, news)),
        expect(news),
        await(fun() -> erpc:call(Plain, erlang, process_info, [Other, messages]) =:= {messages, [news]} end),
        ok = remora_shim:leave(C, shop, staff, Me),
        await(fun() -> OnPlain() =:= [Other] end),
        ok = remora_shim:stop_scope(C, shop),
        ?assertEqual({error, {no_scope, shop}}, remora_shim:get_members(C, shop, staff)),
        [exit(Pid, kill) || Pid <- [Other, Scope]]
    end).

rpc(Config) ->
    on_vm(Config, fun(C, Plain) ->
        Call = fun(M, F, Args, Timeout) -> remora_shim:rpc(C, Plain, M, F, Args, Timeout, #{}) end,
        ?assertEqual({ok, Plain}, Call(erlang, node, [], ?WAIT)),
        ?assertEqual({error, {raised, throw, up}}, Call(erlang, throw, [up], ?WAIT)),
        ?assertEqual({error, timeout}, Call(timer, sleep, [?WAIT], 10)),
        ok = remora_shim:rpc_cast(C, Plain, erlang, send, [self(), cast], #{}),
        expect(cast),
        WithTimeout = fun(Request) -> {own, gen_server:call({remora, C}, Request, ?WAIT)} end,
        ?assertEqual({own, pong}, remora_shim:ping(WithTimeout, Plain))
    end).

monitors(Config) ->
    on_vm(Config, fun(C, Plain) ->
        Other = idle(Plain),
        {ok, Stream} = remora_shim:mirror(C),
        expect_change(Stream, {up, Plain, visible}),
        {Group, []} = remora_shim:monitor(C, pg, watched),
        {Scope, #{}} = remora_shim:monitor_scope(C, pg),
        ok = erpc:call(Plain, pg, join, [watched, Other]),
        [expect({Ref, join, watched, [Other]}) || Ref <- [Group, Scope]],
        ok = remora_shim:demonitor(C, pg, Scope),
        yes = erpc:call(Plain, global, register_name, [watched, Other]),
        expect_change(Stream, {name, watched, Other}),
        exit(Other, kill),
        expect({Group, leave, watched, [Other]}),
        expect_change(Stream, {unname, watched}),
        ?assert(lists:member(Plain, remora_shim:nodes(C, visible))),
        ok = remora_shim:disconnect(C, Plain),
        await_change(Stream, fun({down, Node, _}) -> Node =:= Plain; (_) -> false end),
        ok = remora_shim:demirror(C, Stream)
    end).

only_the_owner_writes(Config) ->
    {#{node := C}, Stranger} = {nut(Config), peer(2, Config)},
    remora_ct:load(Stranger, [remora_shim]),
    run(Stranger, fun() ->
        ?assertEqual([], remora_shim:get_members(C, pg, staff)),
        ?assertEqual({error, not_allowed}, remora_shim:join(C, pg, staff, self()))
    end).

idle(Node) -> spawn(Node, timer, sleep, [infinity]).

await(Condition) ->
    ?assert(lists:any(fun(_) -> Condition() orelse timer:sleep(10) =/= ok end, lists:seq(1, ?WAIT div 10))).

expect(Message) ->
    receive Message -> ok
    after ?WAIT -> error({missing, Message})
    end.

expect_change(Stream, Change) -> await_change(Stream, fun(Other) -> Other =:= Change end).

await_change(Stream, IsIt) ->
    receive
        {remora_mirror, Stream, _, _, Changes} -> lists:any(IsIt, Changes) orelse await_change(Stream, IsIt)
    after ?WAIT -> error(no_change)
    end.
