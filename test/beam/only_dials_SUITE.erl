%% Beside a VM that does not listen, remora opens no port for other machines, and still takes part
%% in a cluster. Each VM has a network namespace of its own.
-module(only_dials_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(NO_LISTENER, #{otp_args => ["-dist_listen", "false"]}).

cases() ->
    [opens_no_port, option_of_net_kernel_counts, other_machines_are_turned_away,
     listens_when_told_to, joins_a_cluster, listed_vm_dials_in].

peers() -> [].

init_per_testcase(_, Config) ->
    case discovery_parts:may_have_hosts() of
        true ->
            Hosts = discovery_parts:start_hosts(proplists:get_value(priv_dir, Config), 4),
            [{cluster, #{hosts => Hosts, epmd_port => remora_ct:free_port()}},
             {started, ets:new(started, [public, bag])} | Config];
        Skip ->
            Skip
    end.

end_per_testcase(_, Config) ->
    [host_cluster:stop_vm(Vm) || {Vm} <- ets:tab2list(proplists:get_value(started, Config))],
    discovery_parts:stop_hosts(hosts(Config)).

opens_no_port(Config) ->
    Vm = vm(Config, 1, ?NO_LISTENER),
    {ok, _} = shim_ct:start(Vm, #{membership => #{}}),
    Support = filename:dirname(os:getenv("REMORA_TESTNODE")),
    Program = shim_ct:reachable_from(Vm, filename:join(Support, "native_service")),
    ok = rcall(Vm, ?MODULE, start_service, [Program]),
    ?assertEqual([], public_sockets(Config, 1)),
    ?assertMatch({match, _}, re:run(command(Config, 1, "doctor"), "fine +connection")),
    ?assertMatch({match, _}, re:run(command(Config, 2, "ping"), "does not accept")),
    %% The VM reaches each of them again after a loss.
    Service = rcall(Vm, remora_native, node, [service]),
    [begin
         true = rcall(Vm, erlang, disconnect_node, [Node]),
         wait_until(fun() -> rcall(Vm, net_kernel, connect_node, [Node]) end, ?WAIT)
     end || Node <- [host_cluster:name(1), Service]],
    wait_until(fun() -> public_sockets(Config, 1) =:= [] end, ?WAIT),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    shim_ct:await_up(Vm),
    wait_until(fun() -> public_sockets(Config, 1) =:= [] end, ?WAIT).

option_of_net_kernel_counts(Config) ->
    Vm = vm(Config, 1, #{named => false}),
    {ok, _} = rcall(Vm, net_kernel, start, [host_cluster:app_name(1), #{dist_listen => false}]),
    {ok, _} = shim_ct:start(Vm#{node := host_cluster:app_name(1)}),
    ?assertEqual([], public_sockets(Config, 1)).

%% Until its VM has connected, the node must listen where its name leads.
other_machines_are_turned_away(Config) ->
    Vm = vm(Config, 1, #{}),
    Absent = "REMORA_DIALLING_VM=absent@" ++ discovery_parts:address(1),
    Run = ["run", "--name", atom_to_list(host_cluster:name(1))],
    Arguments = [Absent | environment(Config)] ++ [program() | Run],
    {Enter, More} = discovery_parts:start_on(hosts(Config), 1, "env", Arguments),
    Log = filename:join(proplists:get_value(priv_dir, Config), "waiting.log"),
    Node = remora_ct:start_guarded(Enter, More, [], Log),
    try
        wait_until(fun() -> rcall(Vm, net_adm, ping, [host_cluster:name(1)]) =:= pong end, ?WAIT),
        ?assertEqual(pang, rcall(vm(Config, 2, #{}), net_adm, ping, [host_cluster:name(1)]))
    after
        remora_ct:stop(Node)
    end.

listens_when_told_to(Config) ->
    Path = filename:join(proplists:get_value(priv_dir, Config), "listen.toml"),
    ok = file:write_file(Path, "listen = \"0.0.0.0\"\n"),
    {ok, _} = shim_ct:start(vm(Config, 1, ?NO_LISTENER), #{config => Path}),
    ?assertEqual(pong, rcall(vm(Config, 2, #{}), net_adm, ping, [host_cluster:name(1)])).

%% The two that only dial cannot reach each other, and the last VM cannot reach either.
joins_a_cluster(Config) ->
    Listed = [host_cluster:app_name(I) || I <- [1, 4]],
    Options = #{membership => #{}, discovery => #{sources => [{nodes, Listed}]}},
    Kinds = lists:enumerate([#{}, ?NO_LISTENER, ?NO_LISTENER, #{}]),
    [Hub, First, Second, Late] = Vms = [vm(Config, I, More) || {I, More} <- Kinds],
    {Losses, ok} = rcall(Hub, shimnode, hear, [fun() -> net_kernel:monitor_nodes(true) end]),
    [begin
         {ok, _} = shim_ct:start(Vm, Options),
         ok = rcall(Vm, remora_scope, start, [devices]),
         ok = rcall(Vm, ?MODULE, hold, []),
         await_entries(Hub, Vm),
         await_entries(Vm, Hub)
     end || Vm <- Vms],
    [await_entries(Vm, Late) || Vm <- [First, Second]],
    [Rival] = rcall(Second, shimnode, spawn_idle, [1]),
    ?assertMatch({error, {taken, _}},
                 rcall(Second, remora_registry, register, [host_cluster:app_name(2), Rival])),
    Companions = [atom_to_binary(host_cluster:name(I)) || I <- [1, 2, 3, 4]],
    [wait_until(fun() -> Companions -- alive(Vm) =:= [] end, ?WAIT) || Vm <- Vms],
    %% Only datagrams carry an event.
    {Events, {ok, _}} = rcall(Second, shimnode, hear, [fun remora_membership:subscribe/0]),
    ok = rcall(First, remora_membership, event, ["deployed", <<>>]),
    Heard = fun() -> [Name || {_, _, {event, _, Name, _}} <- heard(Second, Events)] end,
    wait_until(fun() -> Heard() =:= [<<"deployed">>] end, ?WAIT),
    Status = fun() -> command(Config, 2, "status", 2) end,
    wait_until(fun() -> re:run(Status(), "do\\s+not\\s+listen") =/= nomatch end, ?WAIT),
    ?assertEqual(nomatch, re:run(command(Config, 2, "doctor", 2), "holders|UDP")),
    ?assertEqual([], [Node || {nodedown, Node} <- heard(Hub, Losses)]),
    ?assertEqual([], public_sockets(Config, 2) ++ public_sockets(Config, 3)).

%% It is hidden, so it dials no companion.
listed_vm_dials_in(Config) ->
    Hub = vm(Config, 1, #{}),
    Guest = vm(Config, 2, #{otp_args => ["-dist_listen", "false", "-hidden"]}),
    {ok, _} = shim_ct:start(Hub, #{discovery => #{sources => [{nodes, [maps:get(node, Guest)]}]}}),
    IsMissed = fun() -> re:run(command(Config, 1, "status"), "listed and not") =/= nomatch end,
    wait_until(IsMissed, ?WAIT),
    pong = rcall(Guest, net_adm, ping, [maps:get(node, Hub)]),
    wait_until(fun() -> not IsMissed() end, ?WAIT).

hold() ->
    [Pid] = shimnode:spawn_idle(1),
    ok = remora_groups:join(node(), Pid),
    ok = remora_scope:register(devices, node(), Pid),
    remora_registry:register(node(), Pid).

await_entries(Vm, #{node := Of}) ->
    wait_until(fun() -> rcall(Vm, ?MODULE, has_entries, [Of]) end, ?WAIT).

has_entries(Of) ->
    case {remora_registry:whereis(Of), remora_groups:members(Of)} of
        {{ok, Pid}, {ok, [Pid]}} -> element(1, remora_scope:lookup(devices, Of)) =:= ok;
        _ -> false
    end.

start_service(Program) ->
    {ok, Pid} = remora_native:start_link(#{name => service, program => Program,
                                           start_timeout => ?WAIT}),
    true = unlink(Pid),
    ok.

alive(Vm) -> element(2, {ok, _} = rcall(Vm, remora_membership, alive, [])).

heard(Vm, Listener) -> rcall(Vm, shimnode, heard, [Listener]).

vm(Config, I, More) ->
    Vm = host_cluster:start_vm(Config, ?MODULE, proplists:get_value(cluster, Config), I, More),
    true = ets:insert(proplists:get_value(started, Config), {Vm}),
    Vm.

hosts(Config) -> maps:get(hosts, proplists:get_value(cluster, Config)).

public_sockets(Config, I) ->
    Sockets = discovery_parts:command_on(hosts(Config), I, "ss -Hlntup"),
    [Line || Line <- string:lexemes(Sockets, "\n"), re:run(Line, "127.0.0.1:|epmd") =:= nomatch].

%% Runs a command on that host, for the companion of the first.
command(Config, I, Command) -> command(Config, I, Command, 1).

command(Config, I, Command, Of) ->
    Companion = atom_to_list(host_cluster:name(Of)),
    Words = ["env" | environment(Config)] ++ [program(), Command, Companion],
    discovery_parts:command_on(hosts(Config), I, lists:join(" ", Words)).

environment(Config) ->
    #{epmd_port := Port} = proplists:get_value(cluster, Config),
    ["REMORA_COOKIE=" ++ remora_ct:cookie(Config), "ERL_EPMD_PORT=" ++ integer_to_list(Port)].

program() -> os:getenv("REMORA_BIN").
