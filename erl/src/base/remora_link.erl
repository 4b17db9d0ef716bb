%%% @doc Connections of this VM itself to other nodes: made, ended in order, and why one cannot be made.
%%% @private
-module(remora_link).

-export([connect/1, disconnect/1, why_not/1, hangs/1, hangs/2, finds/1, listen_address/0, down_reason/1]).
-export([listens/0, listens/1]).

-define(RESOLVE_MS, 1_000).
-define(ANY_IPV4, {0, 0, 0, 0}).
-define(ANY_IPV6, {0, 0, 0, 0, 0, 0, 0, 0}).
-define(ASK_MS, 2_000). % each question to epmd or the port
-define(PROXY_MS, 500). % A proxy has this long to close a connection that it does not pass on.

%% @doc Takes as long as net_kernel does: net_setuptime, 7 s, where nobody answers. The words are the companion's
%% (remora_cluster:connect_error()).
-spec connect(node()) -> ok | {error, atom()}.
connect(Node) ->
    case net_kernel:connect_node(Node) of
        true -> ok;
        false ->
            case why_not(Node) of
                {closed_unanswered, _Port} -> {error, closed_unanswered};
                Why -> {error, Why}
            end;
        ignored -> {error, not_distributed}
    end.

%% @doc OTP says only that it did not connect. A node that listens and yet does not become a peer
%% closed the handshake. A port that closes before the handshake has begun cannot have compared cookies.
-spec why_not(node()) -> host_unknown | no_epmd | not_registered | unreachable | handshake_closed | bad_name
                       | {closed_unanswered, inet:port_number()}.
why_not(Node) ->
    case open_socket(Node) of
        {ok, Socket, Port} ->
            %% Some proxies wait for a first byte. After this one a node waits for more, also under TLS.
            _ = gen_tcp:send(Socket, <<22>>),
            Received = gen_tcp:recv(Socket, 0, ?PROXY_MS),
            ok = gen_tcp:close(Socket),
            case Received of
                {error, Why} when Why =/= timeout -> {closed_unanswered, Port};
                _ -> handshake_closed
            end;
        {error, Why} -> Why
    end.

-spec hangs(node()) -> boolean().
hangs(Node) -> hangs(Node, ?ASK_MS).

%% @doc The kernel accepts connections for a process that hangs, but only one that runs closes them at
%% their end. Unlike a dial, this does not make the processes that address the node wait.
-spec hangs(node(), timeout()) -> boolean().
hangs(Node, Timeout) ->
    case open_socket(Node) of
        {ok, Socket, _Port} ->
            _ = gen_tcp:shutdown(Socket, write),
            Received = gen_tcp:recv(Socket, 0, Timeout),
            ok = gen_tcp:close(Socket),
            Received =:= {error, timeout};
        {error, _} -> false
    end.

open_socket(Node) ->
    case string:split(atom_to_list(Node), "@") of
        [Name, Host] ->
            case address(Host) of
                {ok, Address} -> open_socket(Name, Host, Address);
                error -> {error, host_unknown}
            end;
        _ -> {error, bad_name}
    end.

open_socket(Name, Host, Address) ->
    case (net_kernel:epmd_module()):port_please(Name, Address, ?ASK_MS) of
        {port, Port, _} ->
            case gen_tcp:connect(Address, Port, [{active, false}], ?ASK_MS) of
                {ok, Socket} -> {ok, Socket, Port};
                {error, _} -> {error, unreachable}
            end;
        _ -> % erl_epmd says noport for both
            case remora_lookup:epmd_names(unicode:characters_to_binary(Host), ?ASK_MS) of
                {ok, _} -> {error, not_registered};
                {error, _} -> {error, no_epmd}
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
%% lead to where it listens.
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
    Bound = case listener() of
                {ok, Interface, _Port} -> Interface;
                error -> ?ANY_IPV4
            end,
    Family = case tuple_size(Bound) of 8 -> inet6; 4 -> inet end,
    case inet:getaddr(Host, Family, ?RESOLVE_MS) of
        {ok, Address} when Bound =/= ?ANY_IPV4, Bound =/= ?ANY_IPV6 -> Address =:= Bound;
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
    case listener() of
        {ok, ?ANY_IPV4, Port} -> {ok, {127, 0, 0, 1}, Port};
        {ok, ?ANY_IPV6, Port} -> {ok, {0, 0, 0, 0, 0, 0, 0, 1}, Port};
        Other -> Other
    end.

listener() ->
    case [At || {listen, _, _, {net_address, {_, _} = At, _, By, _}, _} <- listeners(?ASK_MS),
                By =:= tcp orelse By =:= tls] of
        [{Address, Port} | _] -> {ok, Address, Port};
        [] -> error
    end.

%% @doc The flag `-dist_listen false' does not tell this, because net_kernel:start/2 has an option
%% of that name, and a dynamic node name implies it.
-spec listens() -> boolean().
listens() -> listens(infinity).

%% @doc A VM whose net_kernel does not answer in time counts as listening.
-spec listens(timeout()) -> boolean().
listens(Timeout) -> not lists:keymember(undefined, 2, listeners(Timeout)).

-spec listeners(timeout()) -> [tuple()].
listeners(Timeout) ->
    try sys:get_state(net_kernel, Timeout) of
        State -> [Listener || List <- tuple_to_list(State), is_list(List),
                              {listen, _, _, _, _} = Listener <- List]
    catch exit:_ -> []
    end.

%% @doc Ends a connection so that no third node takes it for a broken one: with prevent_overlapping_partitions
%% `global' of each node that hears of a lost connection drops both of its ends. So `global' at each end must
%% expect the loss before it sees it. The other node closes the connection, because its notice may be
%% queued behind data. If it does not, this VM does.
-spec disconnect(node()) -> ok | {error, not_connected}.
disconnect(Node) ->
    case lists:keyfind(Node, 1, erlang:system_info(dist_ctrl)) of
        {Node, _Controller} = Connection ->
            ClosesSoon = fun() -> remora_connection:is_closed_soon(node(), Connection) end,
            IsClosed = lists:member(Node, nodes(visible)) andalso remora_global:ask_to_close(Node, ClosesSoon),
            _ = [remora_connection:close(node(), Node, gently) || not IsClosed],
            ok;
        false -> {error, not_connected}
    end.

%% @doc The reason in a `nodedown' of net_kernel:monitor_nodes/2, as one word.
-spec down_reason(Info :: [{atom(), term()}]) -> atom().
down_reason(Info) ->
    case lists:keyfind(nodedown_reason, 1, Info) of
        {_, Reason} when is_atom(Reason) -> Reason;
        _ -> connection_closed
    end.
