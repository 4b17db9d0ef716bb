%%% @doc Connections of this VM itself to other nodes: made, ended in order, and why one cannot be made.
%%% @private
-module(remora_link).

-export([connect/1, disconnect/1, why_not/1, finds/1, listen_address/0]).

-define(RESOLVE_MS, 1_000).
-define(ASK_MS, 2_000). % each question to epmd or the port
-define(NOTICE_MS, 1_000). % The other node has this long to read the notice of a disconnection.

%% @doc Takes as long as net_kernel does: net_setuptime, 7 s, where nobody answers. The words are the companion's
%% (remora_cluster:connect_error()).
-spec connect(node()) -> ok | {error, atom()}.
connect(Node) ->
    case net_kernel:connect_node(Node) of
        true -> ok;
        false -> {error, why_not(Node)};
        ignored -> {error, not_distributed}
    end.

%% @doc OTP says only that it did not connect. A node that listens and yet does not become a peer closed the handshake.
-spec why_not(node()) -> host_unknown | no_epmd | not_registered | unreachable | handshake_closed | bad_name.
why_not(Node) ->
    case string:split(atom_to_list(Node), "@") of
        [Name, Host] ->
            case address(Host) of
                {ok, Address} -> why_not(Name, Host, Address);
                error -> host_unknown
            end;
        _ -> bad_name
    end.

why_not(Name, Host, Address) ->
    case (net_kernel:epmd_module()):port_please(Name, Address, ?ASK_MS) of
        {port, Port, _} ->
            case gen_tcp:connect(Address, Port, [], ?ASK_MS) of
                {ok, Socket} -> gen_tcp:close(Socket), handshake_closed;
                {error, _} -> unreachable
            end;
        _ -> % erl_epmd says noport for both
            case remora_lookup:epmd_names(unicode:characters_to_binary(Host), ?ASK_MS) of
                {ok, _} -> not_registered;
                {error, _} -> no_epmd
            end
    end.

address(Host) ->
    case inet:getaddr(Host, inet) of
        {ok, _} = Found -> Found;
        {error, _} ->
            case inet:getaddr(Host, inet6) of
                {ok, _} = Found -> Found;
                {error, _} -> error
            end
    end.

%% @doc Whether net_kernel can find a node of this host by its name. It cannot when the application has an epmd module
%% of its own, when all nodes have one port (-erl_epmd_port, as ERL_DIST_PORT of releases), nor on a host without a
%% dot when names are long, as app@localhost. Nor can it while the network is down, and the host's name does not
%% lead here.
-spec finds(node()) -> boolean().
finds(Node) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    net_kernel:epmd_module() =:= erl_epmd
        andalso erl_epmd:listen_port_please(Name, Host) =:= {ok, 0}
        andalso (net_kernel:longnames() =/= true orelse string:find(Host, ".") =/= nomatch
                 orelse string:find(Host, ":") =/= nomatch)
        andalso leads_here(Host).

%% The kernel binds a socket only to an address of its own.
leads_here(Host) ->
    Family = case listen_address() of
                 {ok, {_, _, _, _, _, _, _, _}, _} -> inet6;
                 _ -> inet
             end,
    case inet:getaddr(Host, Family, ?RESOLVE_MS) of
        {ok, Address} ->
            case gen_udp:open(0, [Family, {ip, Address}, {active, false}]) of
                {ok, Socket} -> gen_udp:close(Socket) =:= ok;
                {error, Why} -> Why =/= eaddrnotavail
            end;
        {error, _} -> false
    end.

%% @doc Where this VM takes connections of this machine, whatever its epmd module tells others. OTP has no
%% function for it: this is the record `listen' of net_kernel's state (25 to 29).
-spec listen_address() -> {ok, inet:ip_address(), inet:port_number()} | error.
listen_address() ->
    try sys:get_state(net_kernel, ?ASK_MS) of
        State ->
            Listeners = lists:append([Element || Element <- tuple_to_list(State), is_list(Element)]),
            case [At || {listen, _, _, {net_address, {_, _} = At, _, By, _}, _} <- Listeners,
                        By =:= tcp orelse By =:= tls] of
                [{{0, 0, 0, 0}, Port} | _] -> {ok, {127, 0, 0, 1}, Port};
                [{{0, 0, 0, 0, 0, 0, 0, 0}, Port} | _] -> {ok, {0, 0, 0, 0, 0, 0, 0, 1}, Port};
                [{Address, Port} | _] -> {ok, Address, Port};
                [] -> error
            end
    catch exit:_ -> error
    end.

%% @doc Ends a connection so that no third node takes it for a broken one: with prevent_overlapping_partitions
%% `global' of each node that hears of a lost connection drops both of its ends. Both ends forget each other by the
%% message that `global' itself sends where it parts two nodes (global.erl, remove_connection): a node that gets it
%% closes the connection, and is silent about its loss. So each must have it before it sees the connection end.
-spec disconnect(node()) -> ok | {error, not_connected}.
disconnect(Node) ->
    case {lists:keyfind(Node, 1, erlang:system_info(dist_ctrl)), lists:member(Node, nodes())} of
        {false, _} -> {error, not_connected};
        {Connection, true} -> disconnect_with_notice(Connection);
        {_Hidden, false} -> _ = erlang:disconnect_node(Node), ok
    end.

%% The other node closes the connection, because its notice may be queued behind data. Our `global'
%% would close it at once, so it is suspended meanwhile. net_kernel resumes after `global' has asked
%% it to close, so that the request cannot hit a new connection.
disconnect_with_notice({Node, _Controller} = Connection) ->
    IsClosed = fun() -> not lists:member(Connection, erlang:system_info(dist_ctrl)) end,
    Kernel = suspend(net_kernel),
    Global = suspend(global_name_server),
    Global ! {remove_connection, Node},
    %% A full connection blocks the sender until it closes.
    _ = spawn(erlang, send, [{global_name_server, Node}, {remove_connection, node()}, [noconnect]]),
    ok = remora_time:await(IsClosed, ?NOTICE_MS),
    true = erlang:resume_process(Global),
    _ = IsClosed() andalso gen_server:receive_response(gen_server:send_request(Global, get_known), ?NOTICE_MS),
    true = erlang:resume_process(Kernel),
    _ = IsClosed() orelse erlang:disconnect_node(Node),
    ok.

%% The process also resumes if the caller is killed. The synchronous form can hang on OTP 25.
suspend(Name) ->
    Pid = whereis(Name),
    true = erlang:suspend_process(Pid, [asynchronous]),
    Pid.
