%% vm_peers_SUITE: the VM decides whom it talks to, and a node that its companion cannot reach costs
%% the others nothing.
-module(vm_peers_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 20_000).

cases() ->
    [hub_keeps_clusters_apart, rpc_obeys_auto_connect, cookie_set_just_before, visitor_of_the_vms,
     visitor_of_one_companion, default_cookie_changes, hosts_of_an_epmd_module, bound_to_another_address,
     trace_token, companion_may_dial_for_rpc, membership_has_the_vms_family, ipv6_flag_is_missing].

peers() -> [].

init_per_testcase(Case, Config) -> vm_settings_SUITE:init_per_testcase(Case, Config).
end_per_testcase(Case, Config) -> vm_settings_SUITE:end_per_testcase(Case, Config).

hub_keeps_clusters_apart(Config) ->
    Hub = app(Config, #{otp_args => ["-connect_all", "false"]}),
    Spokes = [vm(Config, #{}), vm(Config, #{})],
    [?assertEqual({ok, [name(Hub)]}, rcall(Hub, remora_rpc, call, [name(Spoke), erlang, nodes, [connected]]))
     || Spoke <- Spokes].

rpc_obeys_auto_connect(Config) ->
    Vm = app(Config, #{otp_args => ["-kernel", "dist_auto_connect", "never"]}),
    Other = name(vm(Config, #{})),
    ?assertEqual(pang, rcall(Vm, remora_cluster, ping, [Other])),
    ?assertEqual({error, {nodedown, Other}}, rcall(Vm, remora_rpc, call, [Other, erlang, node, []])).

companion_may_dial_for_rpc(Config) ->
    [begin
         Vm = app(Config, #{otp_args => ["-kernel", "dist_auto_connect", "never"]},
                  #{args => Args, visibility => Visibility}),
         [One, Another] = [name(vm(Config, #{hidden => true})) || _ <- [1, 2]],
         ?assertEqual({ok, One}, rcall(Vm, remora_rpc, call, [One, erlang, node, []])),
         ?assertEqual([{ok, Another}], rcall(Vm, remora_rpc, multicall, [[Another], erlang, node, []]))
     end || {Visibility, Args} <- [{visible, ["--dist-auto-connect", "always"]},
                                   {hidden, [<<"--dist-auto-connect=always">>]}]].

membership_has_the_vms_family(Config) ->
    Vm = vm(Config, #{host => "::1"}),
    ok = rcall(Vm, application, unset_env, [kernel, inet_dist_use_interface]),
    [ok = rcall(Vm, inet_db, add_host, [Address, ["both.invalid"]])
     || Address <- [{127, 0, 0, 1}, {0, 0, 0, 0, 0, 0, 0, 1}]],
    ok = rcall(Vm, inet_db, set_lookup, [[file]]),
    {ok, _} = shim_ct:start(Vm, #{companion => <<"dual@both.invalid">>, membership => #{}}),
    wait_until(fun() ->
        {ok, Members} = rcall(Vm, remora_membership, members, []),
        [Member || #{address := <<"[::1]:", _/binary>>} = Member <- Members] =/= []
    end, ?WAIT).

ipv6_flag_is_missing(Config) ->
    Vm = vm(Config, #{named => false}),
    {ok, _} = rcall(Vm, net_kernel, start, [['flagless@::1', longnames]]),
    ok = rcall(Vm, application, unset_env, [kernel, inet_dist_use_interface]),
    {ok, _} = shim_ct:start(Vm),
    [begin
         {Code, Text} = remora_ct:command(Config, [doctor, "--json", Node]),
         ?assertMatch({{match, _}, nomatch}, {re:run(Text, "inet6_tcp"), re:run(Text, "firewall")})
     end || {Node, Code} <- [{'flagless@::1', 1}, {'flagless_remora@::1', 0}]],
    ?assertMatch({0, _}, remora_ct:command(Config, [probe, "--healthy", 'flagless_remora@::1'])).

cookie_set_just_before(Config) ->
    Vm = app(Config, #{}),
    Reach = fun(How) ->
                    Node = name(vm(Config, #{cookie => "theirs", hidden => true})),
                    run(Vm, fun() -> erlang:set_cookie(Node, theirs), How(Node) end)
            end,
    ?assertMatch([{ok, _}, ok, pong],
                 lists:map(Reach, [fun(Node) -> remora_rpc:call(Node, erlang, node, []) end,
                                   fun remora_cluster:connect/1, fun remora_cluster:ping/1])).

visitor_of_the_vms(Config) -> visit(Config, fun(_Vms) -> [] end).

visitor_of_one_companion(Config) -> visit(Config, fun([_, Second]) -> [companion(Second)] end).

%% The visitor has the cookie of the VMs, and of the companions that Reachable returns.
visit(Config, Reachable) ->
    [A, B] = Vms = pair(Config, #{}),
    Connections = connections(Vms),
    Visitor = vm(Config, #{cookie => "its_own"}),
    Admitting = lists:map(fun name/1, Vms) ++ Reachable(Vms),
    Cookie = rcall(A, erlang, get_cookie, []),
    [true = rcall(Visitor, erlang, set_cookie, [Node, Cookie]) || Node <- Admitting],
    true = rcall(Visitor, net_kernel, connect_node, [name(A)]),
    ok = rcall(Visitor, global, sync, []),
    Members = fun() -> lists:sort(rcall(Visitor, remora_global, known_nodes, [])) end,
    wait_until(fun() -> Members() =:= lists:sort(rcall(Visitor, erlang, nodes, [])) end, ?WAIT),
    %% This write follows the visitor's reports to each name server.
    [Theirs] = rcall(Visitor, shimnode, spawn_idle, [1]),
    yes = rcall(Visitor, global, register_name, [theirs, Theirs]),
    [Ours] = rcall(A, shimnode, spawn_idle, [1]),
    ?assertMatch({error, _}, rcall(A, remora_registry, register, [theirs, Ours])),
    ok = rcall(A, remora_registry, register, [ours, Ours]),
    ?assertEqual([Ours, Ours], [rcall(Vm, global, whereis_name, [ours]) || Vm <- [B, Visitor]]),
    ?assertEqual({ok, name(Visitor)}, rcall(B, remora_rpc, call, [name(Visitor), erlang, node, []])),
    ?assertEqual([], losses(Connections)).

default_cookie_changes(Config) ->
    Options = #{membership => #{}},
    [A, _] = Vms = pair(Config, Options),
    Connections = connections(Vms),
    [true = rcall(Vm, erlang, set_cookie, [next]) || Vm <- Vms],
    [vm_settings_SUITE:await_log(Vm, "membership keys have changed") || Vm <- Vms],
    Former = vm(Config, #{hidden => true}),
    ?assertEqual(pang, rcall(Former, net_adm, ping, [companion(A)])),
    New = app(Config, #{cookie => "next"}, Options),
    connect(New, A),
    All = [Node || Vm <- [New | Vms], Node <- [name(Vm), companion(Vm)]],
    HasAll = fun(Vm) -> length(element(2, rcall(Vm, remora_membership, alive, []))) =:= length(All) end,
    wait_until(fun() -> lists:all(HasAll, [New | Vms]) end, ?WAIT),
    ?assertEqual([], losses(Connections)).

hosts_of_an_epmd_module(Config) ->
    Root = case vm_settings_SUITE:release(Config) of
               ?OTP_RELEASE -> "";
               Release -> remora_ct:otp_root(Release)
           end,
    Path = filename:join(proplists:get_value(priv_dir, Config), "private_hosts.beam"),
    ok = filelib:ensure_dir(Root ++ Path),
    {ok, _} = file:copy(code:which(private_hosts), Root ++ Path),
    Vm = app(Config, #{otp_args => ["-pa", filename:dirname(Path), "-epmd_module", "private_hosts"]}),
    _ = app(Config, #{}, #{companion => <<"far@shop.invalid">>, visibility => hidden}),
    ?assertEqual(pong, rcall(Vm, erpc, call, [companion(Vm), net_adm, ping, ['far@shop.invalid']])).

bound_to_another_address(Config) ->
    Vm = vm(Config, #{host => "127.0.1.1", interface => {127, 0, 0, 1}}),
    ?assertMatch({ok, {127, 0, 0, 1}, _}, rcall(Vm, remora_link, listen_address, [])),
    ?assertMatch({ok, _}, shim_ct:start(Vm)).

%% Each operation brings the caller's label to the other node, and leaves it with the caller.
trace_token(Config) ->
    [A, B] = pair(Config, #{visibility => visible}),
    {C, Node} = {companion(A), name(B)},
    Trace = fun(Label) ->
        Me = self(),
        Report = [fun() -> Me ! {seen, seq_trace:get_token(label)} end, []],
        Operations = [{remora_rpc, call, [Node, erlang, apply, Report]},
                      {remora_rpc, cast, [Node, erlang, apply, Report]},
                      {remora_rpc, multicall, [[Node], erlang, apply, Report]},
                      {remora_shim, rpc, [C, Node, erlang, apply, Report, infinity, #{}]},
                      {remora_shim, rpc_cast, [C, Node, erlang, apply, Report, #{}]}],
        lists:usort([traced(Label, Operation) || Operation <- Operations])
    end,
    Labels = [none | [{request, I} || I <- lists:seq(1, 8)]],
    Seen = run(A, fun() ->
        Requests = [erpc:send_request(node(), erlang, apply, [Trace, [Label]]) || Label <- Labels],
        lists:map(fun erpc:receive_response/1, Requests)
    end),
    ?assertEqual([[{[], []}] | [[{{label, L}, {label, L}}] || L <- tl(Labels)]], Seen).

traced(Label, {Module, Function, Args}) ->
    _ = Label =:= none orelse seq_trace:set_token(label, Label),
    ok = remora_registry:re_register(Label, self()),
    ok = remora_groups:join(traced, self()),
    _ = apply(Module, Function, Args),
    Kept = seq_trace:get_token(label),
    receive {seen, There} -> {There, Kept} end.

pair(Config, Options) ->
    [A, B] = Vms = [app(Config, #{}, Options), app(Config, #{}, Options)],
    connect(A, B),
    shim_ct:await_global(Vms),
    [wait_until(fun() -> rcall(Vm, remora_cluster, companions, []) =/= {ok, []} end, ?WAIT) || Vm <- Vms],
    Vms.

connections(Vms) -> [{Vm, rcall(Vm, erlang, nodes, [connected, #{connection_id => true}])} || Vm <- Vms].

losses(Connections) ->
    [Lost || {Vm, Before} <- Connections, {_, Now} <- connections([Vm]), Lost <- Before -- Now].

app(Config, VmOptions) -> app(Config, VmOptions, #{}).

app(Config, VmOptions, Options) ->
    Vm = vm(Config, VmOptions),
    {ok, _} = shim_ct:start(Vm, Options),
    Vm.

vm(Config, More) -> vm_settings_SUITE:vm(Config, maps:merge(shim_ct:peer_opts(?MODULE), More)).
companion(Vm) -> vm_settings_SUITE:companion(Vm).
name(#{node := Node}) -> Node.
