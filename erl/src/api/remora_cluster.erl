%%% @doc Nodes: this VM's, the companion's, and the others of the cluster.
-module(remora_cluster).

-export([start_node/2, stop_node/0, is_distributed/0, self_node/0]).
-export([companion/0, connect/1, connect/2, disconnect/1, disconnect/2, ping/1, ping/2]).
-export([drain/1, undrain/0]).
-export([nodes/0, hidden_nodes/0, companions/0, connected_count/0, health/0]).

-export_type([connect_error/0, start_node_error/0, health/0]).

%% From the companion: the name's host is not known; no epmd there, or one that does not answer as one; the node is not
%% registered with it; its cluster_id is another; nothing listens; it closed the handshake (most likely the cookies differ) or failed it in one of
%% the other ways; the connection ended; the port closed it before the first byte, as a proxy does.
-type connect_error() :: host_unknown | no_epmd | epmd_failed | not_registered | other_cluster | unreachable | handshake_closed
                       | bad_cookie | name_in_use | wrong_name | not_allowed | missing_flags | malformed | bad_name | system_limit
                       | leaving | connection_closed | closed_unanswered | badarg | timeout | not_running | atom().
-type start_node_error() :: already_started | bad_name | bad_cookie | no_epmd | {name_taken, node()} | {failed, term()}.
-type health() :: healthy | isolated.

-define(STOP_MS, 2000).
%% This VM may have a cookie, a permission or a way to the node that its companion lacks.
-define(VM_MAY_SUCCEED, [handshake_closed, closed_unanswered, bad_cookie, not_allowed, host_unknown, no_epmd,
                         not_registered, unreachable]).

%% ---- this VM ----------------------------------------------------------------------------------------------------------

%% @doc Makes this VM a node, `<<"name@host">>', a long name where the host has a dot. One atom is made of it and one
%% of the cookie. Where no epmd runs it is started, as `erl -name' does. Where the host is `localhost' or a loopback address,
%% the VM listens there alone, as its companion does, unless the kernel's `inet_dist_use_interface' is set.
-spec start_node(Name :: binary(), Cookie :: binary()) -> ok | {error, start_node_error()}.
start_node(Name, Cookie) ->
    case {is_alive(), node_name(Name), is_cookie(Cookie)} of
        {true, _, _} -> {error, already_started};
        {false, error, _} -> {error, bad_name};
        {false, _, false} -> {error, bad_cookie};
        {false, {Node, Domain}, true} -> start_net(Node, Domain, binary_to_atom(Cookie))
    end.

node_name(Name) when is_binary(Name), byte_size(Name) =< 255 ->
    case binary:split(Name, <<"@">>, [global]) of
        [Short, Host] when Short =/= <<>>, Host =/= <<>> ->
            case re:run(Name, "^[0-9A-Za-z_-]+@[0-9A-Za-z._:-]+$", [dollar_endonly]) of
                nomatch -> error;
                _ -> {binary_to_atom(Name), domain(Host)}
            end;
        _ -> error
    end;
node_name(_) -> error.

domain(Host) ->
    case binary:match(Host, [<<".">>, <<":">>]) of
        nomatch -> shortnames;
        _ -> longnames
    end.

%% As the companion reads it: a line, of characters that are bytes in a handshake.
is_cookie(Cookie) when is_binary(Cookie), Cookie =/= <<>>, byte_size(Cookie) =< 255 ->
    case unicode:characters_to_list(Cookie) of
        Characters when is_list(Characters) -> lists:all(fun(C) -> C >= $\s andalso C =< 255 andalso C =/= 127 end, Characters);
        _ -> false
    end;
is_cookie(_) -> false.

start_net(Node, Domain, Cookie) ->
    remora_epmd:start(),
    case listening_on(interface(Node), fun() -> net_kernel:start(Node, #{name_domain => Domain}) end) of
        {ok, _} -> true = erlang:set_cookie(Cookie), ok;
        {error, Reason} -> {error, why_not_started(Node, Reason)}
    end.

%% No other machine can use such a name. But one that knows the cookie could connect, and that of an example is known.
interface(Node) ->
    [_, Host] = string:split(atom_to_list(Node), "@"),
    case inet:parse_address(Host) of
        {ok, {127, _, _, _} = Address} -> Address;
        {ok, {0, 0, 0, 0, 0, 0, 0, 1}} -> loopback;
        _ when Host =:= "localhost" -> loopback;
        _ -> any
    end.

%% For this start only: the next one may have another name.
listening_on(Interface, Start) ->
    case application:get_env(kernel, inet_dist_use_interface) of
        undefined when Interface =/= any ->
            ok = application:set_env(kernel, inet_dist_use_interface, Interface),
            try Start() after application:unset_env(kernel, inet_dist_use_interface) end;
        _ -> Start()
    end.

%% net_kernel says of most only that it did not start; epmd can be asked.
why_not_started(Node, Reason) ->
    case remora_epmd:has(Node) of
        no_epmd -> no_epmd; % nor could it be started
        true -> {name_taken, Node};
        false -> {failed, Reason}
    end.

%% @doc Of a node that start_node/2 started: one that was started by the command line cannot be stopped. When it returns, the VM
%% is no node and its name is free, so start_node/2 may follow at once.
-spec stop_node() -> ok | {error, not_distributed | not_allowed}.
stop_node() ->
    Node = node(),
    case net_kernel:stop() of
        %% It returns before the VM has given up its name, and before epmd has noticed: a few times in a hundred.
        ok -> remora_time:await(fun() -> node() =/= Node andalso remora_epmd:has(Node) =/= true end, ?STOP_MS);
        {error, not_found} -> {error, not_distributed};
        {error, _} -> {error, not_allowed}
    end.

-spec is_distributed() -> boolean().
is_distributed() -> is_alive().

%% @doc `nonode@nohost' where it is none.
-spec self_node() -> node().
self_node() -> node().

%% ---- the companion ------------------------------------------------------------------------------------------------------

-spec companion() -> {ok, node()} | {error, not_running}.
companion() ->
    case remora_state:companion() of
        undefined -> {error, not_running};
        Node -> {ok, Node}
    end.

-spec connect(node()) -> ok | {error, connect_error()}.
connect(Node) -> connect(Node, remora_state:call_timeout()).

%% @doc The companion dials, and then this VM if the companion cannot find the node or is not admitted. As always on the
%% BEAM, the nodes that both know meet each other too. A visible companion waits up to 4 s for that node's global names.
%% After disconnect/1, it dials and waits once more if the new connection closes during that wait.
-spec connect(node(), timeout()) -> ok | {error, connect_error()}.
connect(Node, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    case ok_or_error(remora_shim:connect(remora_write:within(Timeout), Node)) of
        ok -> ok;
        {error, Why} = Error ->
            AreOnlyNamesLate = Why =:= timeout andalso lists:member(Node, remora_node_rows:visible()),
            case AreOnlyNamesLate orelse lists:member(Why, ?VM_MAY_SUCCEED) andalso connect_vm(Node, Deadline) of
                true -> ok;
                false -> Error
            end
    end.

connect_vm(Node, Deadline) ->
    remora_erpc:call(node(), net_kernel, connect_node, [Node], remora_time:left(Deadline)) =:= {ok, true}.

-spec disconnect(node()) -> ok | {error, not_connected | badarg | timeout | not_running}.
disconnect(Node) -> disconnect(Node, remora_state:call_timeout()).

%% @doc Disconnects this VM and its companion from the node and from that node's companion. No third node takes it for a
%% broken connection.
-spec disconnect(node(), timeout()) -> ok | {error, not_connected | badarg | timeout | not_running}.
disconnect(Node, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    Companions = (remora_mode:current()):companions_of(Node),
    Result = disconnect_one(Node, Deadline),
    _ = [disconnect_one(Companion, Deadline) || Result =:= ok, Companion <- Companions],
    Result.

%% The companion goes first, or it would have this VM reconnect. A hidden one has disconnected this VM itself.
disconnect_one(Node, Deadline) ->
    Result = ok_or_error(remora_shim:disconnect(remora_write:within(remora_time:left(Deadline)), Node)),
    IsApart = Result =:= ok orelse Result =:= {error, not_connected},
    case IsApart andalso Node =/= remora_state:companion() andalso remora_link:disconnect(Node) of
        ok -> remora_time:await(fun() -> remora_mirror:node_state(atom_to_binary(Node)) =:= not_connected end, ?STOP_MS);
        _ -> Result
    end.

ok_or_error({ok, ok}) -> ok;
ok_or_error({ok, {error, Reason}}) when is_atom(Reason) -> {error, Reason};
ok_or_error({ok, _}) -> {error, badarg};
ok_or_error({error, _} = Error) -> Error.

%% @doc Before this VM is stopped: its companion gives away what it leads, its processes give back the elections that they
%% hold ({@link remora_singleton} does it by itself, others hear `asked_back'; after half of the time they are taken),
%% its entities move, and calls through the companion end. Then it is `ok'. Within: a day at most. Left: what is still there when the time is over, in
%% sentences; the companion goes on draining. Stop the VM next, or {@link undrain/0}.
-spec drain(Within :: non_neg_integer()) -> ok | {error, {left, [binary()]} | timeout | not_running}.
drain(Given) ->
    Within = max(0, min(Given, remora_options:drain_max())),
    ok = remora_own_rpc:await_reports(),
    case remora_door:call(remora_door:drain(Within), Within + remora_state:call_timeout()) of
        {ok, ok} -> ok;
        {ok, {error, {left, Left}}} -> {error, {left, [unicode:characters_to_binary(Text) || Text <- Left]}};
        {error, _} = Error -> Error
    end.

%% @doc This node stays after all: it may lead again, and its processes stand for elections again.
-spec undrain() -> ok | {error, timeout | not_running}.
undrain() ->
    case remora_door:call(remora_door:undrain()) of
        {ok, ok} -> ok;
        {error, _} = Error -> Error
    end.

-spec ping(node()) -> pong | pang | {error, badarg | timeout | not_running}.
ping(Node) -> ping(Node, remora_state:call_timeout()).

%% @doc As net_adm:ping/1, by the companion, or by this VM if only that can {@link connect/2. connect}.
-spec ping(node(), timeout()) -> pong | pang | {error, badarg | timeout | not_running}.
ping(Node, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    case remora_shim:ping(remora_door:within(Timeout), Node) of
        {ok, pong} -> pong;
        {ok, pang} -> ping_by_vm(Node, Deadline);
        {ok, _} -> {error, badarg};
        {error, _} = Error -> Error
    end.

%% Only connect/2 learns why the companion has failed, which may be a refusal of its own.
ping_by_vm(Node, Deadline) ->
    MayConnect = application:get_env(kernel, dist_auto_connect) =:= undefined,
    IsConnected = lists:member(Node, nodes(connected))
        orelse MayConnect andalso connect(Node, remora_time:left(Deadline)) =:= ok,
    case IsConnected andalso remora_erpc:call(node(), net_adm, ping, [Node], remora_time:left(Deadline)) of
        {ok, pong} -> pong;
        _ -> pang
    end.

%% @doc The visible nodes that are up, from the mirror; this VM is one, and its companion is not.
%% A node that this VM is connected to stays up while the companion has lost it.
-spec nodes() -> {ok, [node()]} | {error, not_running}.
nodes() -> of_type(visible).

-spec hidden_nodes() -> {ok, [node()]} | {error, not_running}.
hidden_nodes() -> of_type(hidden).

of_type(Type) ->
    try remora_state:is_running() andalso ets:select(remora_nodes, [{{'$1', Type}, [], ['$1']}]) of
        false -> {error, not_running};
        Nodes -> {ok, Nodes}
    catch error:badarg -> {error, not_running}
    end.

%% @doc Those of both that are companions of other VMs. Each of them says so as soon as it is connected.
-spec companions() -> {ok, [node()]} | {error, not_running}.
companions() ->
    try remora_state:is_running() andalso ets:tab2list(remora_nodes) of
        false -> {error, not_running};
        Rows -> {ok, [Node || {Node, _} <- Rows, ets:member(remora_services, {companion, Node})]}
    catch error:badarg -> {error, not_running}
    end.

%% @doc Visible and hidden ones.
-spec connected_count() -> {ok, non_neg_integer()} | {error, not_running}.
connected_count() ->
    case remora_state:is_running() andalso ets:info(remora_nodes, size) of
        Count when is_integer(Count) -> {ok, Count};
        _ -> {error, not_running}
    end.

%% @doc `isolated': the companion runs, and is connected to no visible node but this VM's.
-spec health() -> {ok, health()} | {error, not_running}.
health() ->
    case remora_state:is_up() andalso of_type(visible) of
        false -> {error, not_running};
        {ok, Nodes} ->
            case Nodes -- [node()] of
                [] -> {ok, isolated};
                _ -> {ok, healthy}
            end;
        {error, _} = Error -> Error
    end.
