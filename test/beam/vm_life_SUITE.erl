%% vm_life_SUITE: remora starts before the network is up, and follows a VM that is renamed.
-module(vm_life_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() -> [renamed, silent_former_name_is_retired, renamed_with_a_named_companion, network_comes_later].

peers() -> [shim_ct:peer_opts(?MODULE)].

init_per_testcase(_, Config) -> Config.
end_per_testcase(_, Config) ->
    shim_ct:stop(remora_ct:peer(1, Config)),
    shim_ct:apart(Config).

renamed(Config) -> rename(Config, #{}, <<"second_remora@127.0.0.2">>).

renamed_with_a_named_companion(Config) ->
    rename(Config, #{companion => <<"mate@127.0.0.1">>, visibility => hidden}, <<"mate@127.0.0.2">>).

%% What the VM's processes hold is found under the new name, and nothing under the old one.
rename(Config, Options, Companion) ->
    #{node := OtherNode} = Other = remora_ct:peer(1, Config),
    {ok, _} = shim_ct:start(Other),
    ok = rcall(Other, remora_scope, start, [devices]),
    Path = [filename:dirname(code:which(Module)) || Module <- [remora_sup, ?MODULE]],
    {ok, Peer, _} = peer:start_link(#{connection => standard_io, args => ["-pa" | Path],
                                      env => [{"ERL_EPMD_PORT", integer_to_list(remora_ct:epmd_port(Config))}]}),
    Call = fun(Module, Function, Arguments) -> peer:call(Peer, Module, Function, Arguments, ?WAIT) end,
    Name = fun(Node) ->
        ok = Call(remora_cluster, start_node, [atom_to_binary(Node), list_to_binary(remora_ct:cookie(Config))])
    end,
    IsFoundOn = fun(Node) ->
        Call(net_adm, ping, [OtherNode]) =:= pong andalso rcall(Other, ?MODULE, holders, []) =:= [Node, Node, Node]
    end,
    try
        Name('first@127.0.0.1'),
        {ok, _} = Call(shimnode, start, [Options#{binary => {at, os:getenv("REMORA_BIN")}, membership => #{}}]),
        ok = Call(?MODULE, hold, []),
        wait_until(fun() -> IsFoundOn('first@127.0.0.1') end, ?WAIT),
        ok = Call(remora_cluster, stop_node, []),
        Name('second@127.0.0.2'),
        wait_until(fun() -> Call(remora_cluster, companion, []) =:= {ok, binary_to_atom(Companion)} end, ?WAIT),
        wait_until(fun() -> IsFoundOn('second@127.0.0.2') end, ?WAIT),
        ok = Call(remora, stop, [])
    after peer:stop(Peer)
    end.

%% A paused VM stands for the half-open connection to a former address. A node that answers keeps its connection.
silent_former_name_is_retired(Config) ->
    #{node := Peer} = Other = remora_ct:peer(1, Config),
    Vms = [shim_ct:start_vm(Config, Name, shim_ct:peer_opts(?MODULE)) || Name <- ["former", "present"]],
    [#{node := Silent} = Former, #{node := Alive} = Present] = Vms,
    try
        pong = rcall(Former, net_adm, ping, [Peer]),
        remora_ct:freeze(Former),
        ok = rcall(Present, remora_rename, retire, [[Silent, Alive]]),
        pong = rcall(Present, net_adm, ping, [Peer]),
        wait_until(fun() -> rcall(Other, erlang, nodes, []) =:= [Alive] end, ?WAIT)
    after
        remora_ct:thaw(Former),
        lists:foreach(fun remora_ct:stop/1, Vms)
    end.

hold() ->
    [Pid] = shimnode:spawn_idle(1),
    ok = remora_scope:start(devices),
    ok = remora_scope:register(devices, lamp, Pid),
    ok = remora_registry:register(lamp, Pid),
    remora_groups:join(lamps, Pid).

holders() ->
    {ok, Members} = remora_groups:members(lamps),
    [node(Pid) || Pid <- [remora_scope:whereis(devices, lamp), global:whereis_name(lamp) | Members], is_pid(Pid)].

%% One VM is named by an address that its host does not have yet, and the other by a name that does not resolve yet.
network_comes_later(Config) ->
    case discovery_parts:may_have_hosts() of
        true ->
            Hosts = discovery_parts:start_hosts(proplists:get_value(priv_dir, Config), 2),
            try network_comes_later(Config, Hosts)
            after discovery_parts:stop_hosts(Hosts)
            end;
        Skip -> Skip
    end.

network_comes_later(Config, Hosts) ->
    Ip = fun(I, Command) -> "" = discovery_parts:command_on(Hosts, I, ["ip ", Command, " dev eth0"]) end,
    [Ip(I, "address flush") || I <- [1, 2]],
    Cluster = #{hosts => Hosts, epmd_port => remora_ct:free_port()},
    Vms = [host_cluster:start_vm(Config, ?MODULE, Cluster, I, More#{interface => {0, 0, 0, 0}})
           || {I, More} <- [{1, #{}}, {2, #{host => "late.invalid"}}]],
    try
        [#{node := Node} = Literal, Named] = Vms,
        [ok = rcall(Vm, inet_db, set_lookup, [[file]]) || Vm <- Vms],
        Options = #{membership => #{}, discovery => #{sources => [{nodes, [Node, 'app@late.invalid']}]}},
        [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
        ok = rcall(Named, ?MODULE, hold, []),
        ok = rcall(Literal, remora_scope, start, [devices]),
        [Ip(I, ["address add ", discovery_parts:address(I), "/24"]) || I <- [1, 2]],
        {ok, Address} = inet:parse_address(discovery_parts:address(2)),
        [ok = rcall(Vm, inet_db, add_host, [Address, ["late.invalid"]]) || Vm <- Vms],
        wait_until(fun() -> rcall(Literal, ?MODULE, holders, []) =:= lists:duplicate(3, 'app@late.invalid') end, ?WAIT),
        wait_until(fun() -> is_member_at(Literal, <<"app_remora@late.invalid">>, discovery_parts:address(2)) end, ?WAIT)
    after lists:foreach(fun host_cluster:stop_vm/1, Vms)
    end.

is_member_at(Vm, Node, Address) ->
    case rcall(Vm, remora_membership, member, [Node]) of
        {ok, #{status := alive, address := At}} when is_binary(At) -> string:prefix(At, Address) =/= nomatch;
        _ -> false
    end.
