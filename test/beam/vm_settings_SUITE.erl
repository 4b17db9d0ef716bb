%% vm_settings_SUITE: a companion follows its VM's distribution settings, or refuses them by name. No case gives remora an option.
-module(vm_settings_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 20_000).

cases() ->
    [port_range, full_port_range_is_a_warning, listen_and_connect_options, epmd_port, without_epmd, short_times, ticktime_changes,
     ticktime_by_rpc, cookies_of_single_nodes, allowed_nodes, names_like_commands, hosts_of_inetrc, without_connect_all, refused_by_name,
     companion_of_a_hub, auto_connect_changes, election_without_automatic_connections].

peers() -> [].

init_per_testcase(_, Config) -> [{started, ets:new(started, [public, bag])} | Config].
end_per_testcase(_, Config) -> [remora_ct:stop(Vm) || {Vm} <- ets:tab2list(proplists:get_value(started, Config))].

port_range(Config) ->
    Min = remora_ct:free_port() rem 10_000 + 20_000, % It is below the ports that the system hands out.
    Vm = vm(Config, #{otp_args => kernel([{inet_dist_listen_min, Min}, {inet_dist_listen_max, Min + 20}])}),
    {ok, _} = shim_ct:start(Vm, #{membership => #{}}),
    Port = port_of(Config, Vm),
    ?assert(Port > Min andalso Port =< Min + 20),
    ?assertEqual({error, eaddrinuse}, gen_udp:open(Port, [{ip, {127, 0, 0, 1}}])).

full_port_range_is_a_warning(Config) ->
    Vm = vm(Config, #{port => remora_ct:free_port()}),
    {ok, _} = shim_ct:start(Vm),
    await_log(Vm, "widen inet_dist_listen_max").

listen_and_connect_options(Config) ->
    Vm = vm(Config, #{}),
    ok = rcall(Vm, application, unset_env, [kernel, inet_dist_use_interface]),
    ok = rcall(Vm, application, set_env, [kernel, inet_dist_listen_options, [{ip, {0, 0, 0, 0}}, {backlog, 64}]]),
    ok = rcall(Vm, application, set_env, [kernel, inet_dist_connect_options, [{ip, {127, 0, 0, 7}}]]),
    {ok, _} = shim_ct:start(Vm),
    {ok, Socket} = gen_tcp:connect({127, 0, 0, 5}, port_of(Config, Vm), []),
    ok = gen_tcp:close(Socket),
    Other = vm(Config, #{hidden => true}),
    pong = companion_pings(Vm, Other),
    ?assertMatch({ok, {net_address, {{127, 0, 0, 7}, _}, _, _, _}}, rcall(Other, net_kernel, node_info, [companion(Vm), address])).

epmd_port(Config) ->
    Port = remora_ct:epmd_port(Config),
    Vm = vm(Config, #{otp_args => ["-epmd_port", integer_to_list(Port)]}),
    true = rcall(Vm, os, unsetenv, ["ERL_EPMD_PORT"]),
    {ok, _} = shim_ct:start(Vm),
    ?assert(is_integer(port_of(Config, Vm))).

%% Two hosts with one port each, as in a release with ERL_DIST_PORT.
without_epmd(Config) ->
    Port = 30_000 + 2 * rand:uniform(1_000), % Neither free_port/0 nor the kernel hands out this one or the next.
    Start = fun(Host, Flags) -> vm(Config, #{host => Host, no_epmd => true, port => Port, epmd_port => remora_ct:free_port(), otp_args => Flags}) end,
    Flags = case release(Config) of
                25 ->
                    {error, Refusal} = shim_ct:start(Start("127.0.0.4", [])),
                    ?assertMatch({match, _}, re:run(shim_ct:error_text(Refusal), "erl_epmd_port.*-epmd_module remora_no_epmd")),
                    ["-pa", filename:dirname(code:which(remora_no_epmd)), "-epmd_module", "remora_no_epmd"];
                _ -> []
            end,
    [A, B] = Vms = [Start(Host, Flags) || Host <- ["127.0.0.2", "127.0.0.3"]],
    [{ok, _} = shim_ct:start(Vm) || Vm <- Vms],
    connect(A, B),
    Peers = fun(Vm) -> length(rcall(Vm, erpc, call, [companion(Vm), erlang, nodes, [connected]])) end,
    [wait_until(fun() -> Peers(Vm) =:= case shim_ct:is_visible(Vm) of true -> 3; false -> 2 end end, ?WAIT) || Vm <- Vms],
    [Pid] = rcall(A, shimnode, spawn_idle, [1]),
    ok = rcall(A, remora_registry, register, [shop, Pid]),
    wait_until(fun() -> rcall(B, remora_registry, whereis, [shop]) =:= {ok, Pid} end, ?WAIT).

short_times(Config) ->
    Vm = vm(Config, #{ticktime => 3, otp_args => kernel([{net_setuptime, 11}])}),
    {ok, _} = shim_ct:start(Vm),
    ?assertEqual(3, ticktime_of_companion(Vm)),
    {ok, Arguments} = file:read_file(lists:concat(["/proc/", shim_ct:os_pid(Vm), "/cmdline"])),
    ?assertNotEqual(nomatch, binary:match(Arguments, <<"--net-setuptime", 0, "11.0">>)).

%% A hidden VM is silent between its ticks, which now come after the old timeout.
ticktime_changes(Config) ->
    [Vm, Quiet] = [vm(Config, #{ticktime => 4, hidden => Hidden}) || Hidden <- [false, true]],
    {ok, _} = shim_ct:start(Vm),
    true = rcall(Quiet, net_kernel, connect_node, [companion(Vm)]),
    change_initiated = rcall(Vm, net_kernel, set_net_ticktime, [80, 0]),
    wait_until(fun() -> ticktime_of_companion(Vm) =:= {ongoing_change_to, 80} end, ?WAIT),
    change_initiated = rcall(Quiet, net_kernel, set_net_ticktime, [80, 0]),
    wait_until(fun() -> ticktime_of_companion(Vm) =:= 80 end, ?WAIT),
    ?assertEqual([companion(Vm)], rcall(Quiet, erlang, nodes, [connected])).

ticktime_by_rpc(Config) ->
    Vm = vm(Config, #{}),
    {ok, _} = shim_ct:start(Vm),
    Set = fun(Arguments) -> rcall(Vm, rpc, call, [companion(Vm), net_kernel, set_net_ticktime, Arguments]) end,
    ?assertEqual([unchanged, change_initiated, {ongoing_change_to, 90}], [Set([60]), Set([90, 600]), Set([30])]),
    ?assertMatch({badrpc, {'EXIT', {function_clause, _}}}, Set([0])).

cookies_of_single_nodes(Config) ->
    Vm = vm(Config, #{}),
    [Early, Late] = [vm(Config, #{cookie => Cookie, hidden => true}) || Cookie <- ["early", "late"]],
    true = rcall(Vm, erlang, set_cookie, [maps:get(node, Early), early]),
    {ok, _} = shim_ct:start(Vm),
    ?assertEqual(pong, companion_pings(Vm, Early)),
    ?assertEqual(pang, rcall(Late, net_adm, ping, [companion(Vm)])),
    true = rcall(Vm, erlang, set_cookie, [maps:get(node, Late), late]),
    wait_until(fun() -> rcall(Late, net_adm, ping, [companion(Vm)]) =:= pong end, ?WAIT).

allowed_nodes(Config) ->
    [Vm, Friend, Stranger] = [vm(Config, #{hidden => Hidden}) || Hidden <- [false, true, true]],
    ok = rcall(Vm, net_kernel, allow, [[companion(Vm), maps:get(node, Friend)]]),
    {ok, _} = shim_ct:start(Vm),
    ?assertEqual([pong, pang], [rcall(From, net_adm, ping, [companion(Vm)]) || From <- [Friend, Stranger]]),
    ?assertEqual(pang, companion_pings(Vm, Stranger)).

%% A command proves through the owner's socket what it is. A VM can only take its name.
names_like_commands(Config) ->
    Vm = vm(Config, #{}),
    {ok, _} = shim_ct:start(Vm),
    [Early, Late] = [vm(Config, #{name => Name, hidden => true}) || Name <- ['remora-1-0000abcd', 'remora-2-0000abcd']],
    Status = ["status", companion(Vm)],
    ?assertEqual(pong, rcall(Early, net_adm, ping, [companion(Vm)])),
    ok = rcall(Vm, net_kernel, allow, [[companion(Vm)]]),
    Remotely = fun(Port) -> remora_ct:command(Config, Status ++ ["--port", Port]) end,
    wait_until(fun() -> {_, Text} = remora_ct:forwarded(port_of(Config, Vm), Remotely), re:run(Text, "does not admit") =/= nomatch end, ?WAIT),
    ?assertEqual(pang, rcall(Late, net_adm, ping, [companion(Vm)])),
    {0, Shown} = remora_ct:command(Config, Status),
    ?assertEqual({match, [[<<"remora-1-0000abcd">>]]}, re:run(Shown, "^ +(remora-[0-9]+-[0-9a-f]{8})@", [global, multiline, {capture, [1], binary}])).

%% Only the two VMs know the host.
hosts_of_inetrc(Config) ->
    [Vm, Other] = Vms = [vm(Config, #{}) || _ <- [1, 2]],
    [begin
         ok = rcall(Each, inet_db, add_host, [{127, 0, 0, 1}, ["shop.invalid"]]),
         ok = rcall(Each, inet_db, set_lookup, [[file]])
     end || Each <- Vms],
    {ok, _} = shim_ct:start(Vm),
    {ok, _} = shim_ct:start(Other, #{companion => <<"far@shop.invalid">>, visibility => hidden}),
    ?assertEqual(pong, rcall(Vm, erpc, call, [companion(Vm), net_adm, ping, ['far@shop.invalid']])).

without_connect_all(Config) ->
    [A, B] = Vms = [vm(Config, #{otp_args => ["-connect_all", "false"]}) || _ <- [1, 2]],
    Options = #{visibility => visible, discovery => #{sources => [{nodes, [companion(A), companion(B)]}], side => companion}},
    [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
    await_log(A, "connect_all"),
    [Pid] = rcall(A, shimnode, spawn_idle, [1]),
    ok = rcall(A, remora_registry, register, [shop, Pid]),
    wait_until(fun() -> rcall(B, remora_registry, whereis, [shop]) =:= {ok, Pid} end, ?WAIT).

companion_of_a_hub(Config) ->
    Hub = vm(Config, #{otp_args => ["-connect_all", "false"]}),
    {ok, _} = shim_ct:start(Hub),
    Spoke = vm(Config, shim_ct:peer_opts(?MODULE, [as_a_vm_SUITE])),
    ?assertEqual([], rcall(Spoke, as_a_vm_SUITE, joins_begun_by, [companion(Hub)])).

auto_connect_changes(Config) ->
    Vm = vm(Config, #{otp_args => ["-kernel", "dist_auto_connect", "never"]}),
    [Friend, Stranger] = [vm(Config, #{hidden => true}) || _ <- [1, 2]],
    {ok, _} = shim_ct:start(Vm),
    true = rcall(Vm, net_kernel, connect_node, [maps:get(node, Friend)]),
    ?assertEqual([pong, pang], [companion_pings(Vm, To) || To <- [Friend, Stranger]]),
    ok = rcall(Vm, application, unset_env, [kernel, dist_auto_connect]),
    wait_until(fun() -> companion_pings(Vm, Stranger) =:= pong end, ?WAIT).

election_without_automatic_connections(Config) ->
    Flags = ["-connect_all", "false", "-kernel", "dist_auto_connect", "never"],
    [First | _] = Vms = [vm(Config, #{otp_args => Flags}) || _ <- [1, 2, 3]],
    Options = #{visibility => visible, election => #{cluster_size => 3},
                discovery => #{sources => [{nodes, lists:map(fun companion/1, Vms)}], side => companion}},
    [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
    [Pid] = rcall(First, shimnode, spawn_idle, [1]),
    ok = rcall(First, remora_registry, register, [shop, Pid]),
    [wait_until(fun() -> element(1, rcall(Vm, remora_election, current_leader, [])) =:= ok end, ?WAIT) || Vm <- Vms],
    [wait_until(fun() -> rcall(Vm, remora_registry, whereis, [shop]) =:= {ok, Pid} end, ?WAIT) || Vm <- Vms].

refused_by_name(Config) ->
    Vm = vm(Config, #{}),
    [begin
         ok = rcall(Vm, application, set_env, [kernel, Name, Value]),
         ?assertMatch({error, {vm_setting, Name, _}}, shim_ct:start(Vm)),
         ok = rcall(Vm, application, unset_env, [kernel, Name])
     end || {Name, Value} <- [{inet_dist_listen_options, [{bind_to_device, <<"lo">>}]}, {check_ip, true}]].

vm(Config, More) ->
    Options = maps:merge(remora_ct:opts(Config), shim_ct:peer_opts(?MODULE)),
    Vm = remora_ct:start_peer(maps:merge(Options#{name => remora_ct:unique("vm"), release => release(Config)}, More)),
    true = ets:insert(proplists:get_value(started, Config), {Vm}),
    rcall(Vm, shimnode, catch_logs, []),
    Vm.

release(Config) -> hd(proplists:get_value(releases, Config)).
kernel(Settings) -> ["-kernel" | lists:append([[atom_to_list(Name), integer_to_list(Value)] || {Name, Value} <- Settings])].
companion(#{node := Node}) -> binary_to_atom(remora_options:companion_name(atom_to_binary(Node))).
companion_pings(Vm, #{node := Node}) -> rcall(Vm, erpc, call, [companion(Vm), net_adm, ping, [Node]]).
ticktime_of_companion(Vm) -> rcall(Vm, erpc, call, [companion(Vm), net_kernel, get_net_ticktime, []]).

port_of(Config, Vm) ->
    [Name, _] = string:split(atom_to_list(companion(Vm)), "@"),
    {ok, #{port := Port}} = raw_dist:epmd_lookup(remora_ct:epmd_port(Config), Name),
    Port.

await_log(Vm, Words) -> wait_until(fun() -> re:run(io_lib:format("~0tp", [rcall(Vm, shimnode, logs, [])]), Words) =/= nomatch end, ?WAIT).
