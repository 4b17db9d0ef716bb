%%% @doc The two routes of RPC casts. They go straight from this VM, which can see how fast a node
%%% reads, and so leave the companion's connections to names, elections and calls. The companion
%%% takes only the casts for nodes that this VM is not meant to connect to.
%%% @private
-module(remora_cast_route).

-export([choose/1, companion_dials/1, send/2, send_and_drain/2, round_trip/1, progress/2]).
-export_type([route/0, path/0, cast/0]).

-define(DRAIN_BYTES_MAX, (256 bsl 10)).
-define(DRAIN_PAUSE_MS_MAX, 32).

-type route() :: this_vm | companion.
-type path() :: {route(), node()}.
%% A queued cast has its arguments in the external term format.
-type cast() :: {module(), atom(), [term()] | binary(), Leader :: pid(), TraceToken :: term()}.

-spec choose(node()) -> route().
choose(Node) ->
    case is_connected(Node) of
        true -> this_vm;
        false -> choose_unconnected(Node, remora_node_rows:type(Node))
    end.

%% A hidden node may not listen, and `global' connects this VM to the companion's visible peers.
choose_unconnected(Node, Type) ->
    IsInMesh = remora_state:shares_global() andalso not remora_vm_settings:limits_auto_connect(),
    case {companion_dials(Node), remora_state:mode(), Type} of
        {true, _, _} -> companion;
        {false, visible, hidden} -> companion;
        {false, visible, visible} when not IsInMesh -> companion;
        {false, _, _} -> this_vm
    end.

%% @doc Whether a new connection is made, and with which cookie, is for this VM's settings to
%% decide, unless the companion has been told to connect where they forbid it.
-spec companion_dials(node()) -> boolean().
companion_dials(Node) ->
    remora_state:companion_always_dials() andalso remora_vm_settings:limits_auto_connect()
        andalso not is_connected(Node).

is_connected(Node) -> lists:member(Node, nodes([this, connected])).

%% @doc Returns when the connection has taken the cast. It changes the caller's group leader.
-spec send(path(), cast()) -> ok.
send(Path, {Module, Function, Args, Leader, Token}) when is_binary(Args) ->
    _ = seq_trace:set_token(Token),
    send(Path, {Module, Function, binary_to_term(Args), leader_now(Leader), Token});
send({this_vm, Node}, {Module, Function, Args, Leader, _Token}) ->
    true = group_leader(Leader, self()),
    erpc:cast(Node, Module, Function, Args);
send({companion, Node} = Path, {Module, Function, Args, Leader, _Token} = Cast) ->
    ok = remora_linger:leave_application(self()),
    Meta = #{group_leader => Leader, dial => companion_dials(Node)},
    Request = remora_shim:rpc_cast(remora_door:deferred(), Node, Module, Function, Args, Meta),
    case remora_state:is_responsive() andalso remora_door:try_call(Request, infinity) of
        full -> remora_door:again(infinity, fun() -> send(Path, Cast) end);
        Unsent when Unsent =:= not_sent; Unsent =:= false -> send({this_vm, Node}, Cast);
        _Sent -> ok
    end.

%% @doc As send/2, and then waits until the kernel has all that this VM holds for the node, or a good
%% part if other processes keep adding to it. If the VM's own buffer filled up, it would suspend every
%% process that addresses the node, among them the name server, until all of it had left.
-spec send_and_drain(path(), cast()) -> ok.
send_and_drain(Path, Cast) ->
    ok = send(Path, Cast),
    ok = remora_linger:leave_application(self()),
    case output(socket(Path)) of
        {queued, Socket, Written} -> drain(Socket, Written + ?DRAIN_BYTES_MAX, 1);
        drained -> ok
    end.

drain(Socket, Enough, Pause) ->
    timer:sleep(Pause),
    case output(Socket) of
        {queued, _, Written} when Written < Enough -> drain(Socket, Enough, min(2 * Pause, ?DRAIN_PAUSE_MS_MAX));
        _ -> ok
    end.

output(none) ->
    drained;
output(Socket) ->
    case inet:getstat(Socket, [send_pend, send_oct]) of
        {ok, [{send_pend, Pending}, {send_oct, Bytes}]} when Pending > 0 -> {queued, Socket, Bytes - Pending};
        _ -> drained
    end.

%% Under TLS, a process controls the connection.
socket({Route, Node}) ->
    case {Route, lists:keyfind(Node, 1, erlang:system_info(dist_ctrl))} of
        {this_vm, {_, Socket}} when is_port(Socket) -> Socket;
        _ -> none
    end.

%% An application that stops kills every process that has its group leader, even before it has sent.
leader_now(Leader) ->
    case {remora_state:is_vm_stopping(), whereis(user)} of
        {true, User} when is_pid(User) -> User;
        _ -> Leader
    end.

%% @doc Returns when the node has got all that was sent to it on this route.
-spec round_trip(path()) -> ok | noconnection.
round_trip({this_vm, Node}) ->
    case remora_erpc:call(Node, erlang, node, [], infinity) of
        {error, {nodedown, _}} -> noconnection;
        _ -> ok
    end;
round_trip({companion, Node}) ->
    Meta = #{dial => companion_dials(Node)},
    case remora_shim:rpc(remora_door:within(infinity), Node, erlang, node, [], infinity, Meta) of
        {ok, {error, {nodedown, _}}} -> noconnection;
        {ok, _} -> ok;
        {error, _} -> round_trip({this_vm, Node})
    end.

%% @doc A value that changes while the node reads. OTP counts packets as they enter a buffer, which
%% on a slow link has room only every few seconds. But it also counts the node's answer to each cast.
-spec progress(path(), timeout()) -> term().
progress({this_vm, Node} = Path, Timeout) ->
    Socket = socket(Path),
    case Socket =/= none andalso remora_os:delivered_packets(Socket) of
        {ok, Packets} -> Packets;
        _ -> remora_erpc:call(node(), net_kernel, node_info, [Node], Timeout)
    end;
progress({companion, _Node}, _Timeout) ->
    unknown.
