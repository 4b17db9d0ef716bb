%%% @doc The two routes of RPC casts. They go straight from this VM, which can see how fast a node
%%% reads, and so leave the companion's connections to names, elections and calls. The companion
%%% takes only the casts for nodes that this VM is not meant to connect to.
%%% @private
-module(remora_cast_route).

-export([choose/1, companion_dials/1, compact/1, progress/2]).
%% This is spawned.
-export([run/2]).
-export_type([route/0, path/0, cast/0]).

-type route() :: this_vm | companion.
-type path() :: {route(), node()}.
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

-spec compact(cast()) -> cast().
compact({Module, Function, Args, Leader, Token}) -> {Module, Function, term_to_binary(Args), Leader, Token}.

%% @doc `send' exits with its result when the connection has taken the cast. `round_trip' exits with
%% `ok' when the node has got all that was sent on this route, or with `noconnection'.
-spec run(send | round_trip, [path() | cast()]) -> no_return().
run(send, [Path, {Module, Function, Args, Leader, Token}]) ->
    _ = seq_trace:set_token(Token),
    case is_binary(Args) of
        true -> exit(send(Path, Module, Function, binary_to_term(Args), late_leader(Leader)));
        false -> exit(send(Path, Module, Function, Args, Leader))
    end;
run(round_trip, [Path]) ->
    _ = seq_trace:set_token([]),
    exit(round_trip(Path)).

%% An application that stops kills every process that has its group leader, even before it has sent.
late_leader(Leader) ->
    IsStopping = not remora_state:is_running() orelse remora_trace:keep_token(fun remora_state:is_vm_stopping/0),
    case {IsStopping, whereis(user)} of
        {true, User} when is_pid(User) -> User;
        _ -> Leader
    end.

send({this_vm, Node}, Module, Function, Args, Leader) ->
    true = group_leader(Leader, self()),
    erpc:cast(Node, Module, Function, Args);
send({companion, Node} = Path, Module, Function, Args, Leader) ->
    Meta = #{group_leader => Leader, dial => companion_dials(Node)},
    Request = remora_shim:rpc_cast(remora_door:deferred(), Node, Module, Function, Args, Meta),
    case remora_state:is_responsive() andalso remora_door:try_call(Request, infinity) of
        full -> remora_door:again(infinity, fun() -> send(Path, Module, Function, Args, Leader) end);
        Unsent when Unsent =:= not_sent; Unsent =:= false -> send({this_vm, Node}, Module, Function, Args, Leader);
        {ok, ok} -> ok;
        {ok, _} -> {error, badarg};
        {error, _} = Error -> Error
    end.

%% A node answers a spawn request before the process runs, so its load does not count.
round_trip({this_vm, Node}) ->
    Request = spawn_request(Node, erlang, node, []),
    receive
        {spawn_reply, Request, error, noconnection} -> noconnection;
        {spawn_reply, Request, _, _} -> ok
    end;
round_trip({companion, Node}) ->
    Meta = #{dial => companion_dials(Node)},
    case remora_shim:rpc(remora_door:within(infinity), Node, erlang, node, [], infinity, Meta) of
        {ok, {error, {nodedown, _}}} -> noconnection;
        {ok, _} -> ok;
        {error, _} -> round_trip({this_vm, Node})
    end.

%% @doc A value that changes while the node reads. A node answers each cast, and only the kernel
%% sees how a large one advances.
-spec progress(path(), timeout()) -> term().
progress({this_vm, Node}, Timeout) ->
    Controller = proplists:get_value(Node, erlang:system_info(dist_ctrl)),
    case is_port(Controller) andalso remora_os:tcp_progress(Controller) of
        {ok, Progress} -> Progress;
        _ -> remora_erpc:call(node(), net_kernel, node_info, [Node, in], Timeout)
    end;
progress({companion, _Node}, _Timeout) ->
    unknown.
