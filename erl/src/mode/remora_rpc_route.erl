%%% @doc Chooses who passes an RPC on, so that nothing overtakes its caller's earlier casts.
%%%
%%% A cast goes straight from this VM, unless only the companion reaches the node. Each connection
%%% keeps its own order. So a caller notes the route of its casts in its process dictionary, and
%%% keeps to it until a call shows that they have arrived or are lost.
%%% @private
-module(remora_rpc_route).

-export([for_cast/1, after_casts/2, note_cast/2, note_result/2, companion_dials/1]).
-export([companion_has_casts/1]).
-export_type([route/0]).

-type route() :: this_vm | companion.

-spec for_cast(node()) -> route().
for_cast(Node) ->
    case after_casts(Node, infinity) of
        any -> choose(Node);
        Route -> Route
    end.

%% @doc Returns `any' if the caller has no casts on their way to that node.
-spec after_casts(node(), remora_time:deadline()) -> route() | any.
after_casts(Node, Deadline) ->
    case get({?MODULE, Node}) of
        undefined -> any;
        companion -> companion;
        this_vm -> after_own_casts(Node, choose(Node), Deadline)
    end.

%% The companion has reached the node first, and the casts may still wait for this VM's dial. A call
%% returns when that dial has ended.
-spec after_own_casts(node(), route(), remora_time:deadline()) -> route().
after_own_casts(_Node, this_vm, _Deadline) ->
    this_vm;
after_own_casts(Node, companion, Deadline) ->
    Call = fun() -> remora_erpc:call(Node, erlang, node, [], remora_time:left(Deadline)) end,
    case remora_trace:keep_token(Call) of
        {error, {nodedown, _}} -> companion;
        _ -> this_vm
    end.

-spec note_cast(node(), route()) -> ok.
note_cast(Node, Route) ->
    _ = put({?MODULE, Node}, Route),
    ok.

%% @doc Takes the result of a call, and returns it.
-spec note_result(node(), Result) -> Result when Result :: {ok, term()} | {error, term()}.
note_result(Node, {ok, _} = Result) ->
    _ = erase({?MODULE, Node}),
    Result;
note_result(_Node, {error, _} = Error) ->
    Error.

-spec choose(node()) -> route().
choose(Node) ->
    case is_connected(Node) of
        true -> this_vm;
        false -> choose_unconnected(Node)
    end.

%% A hidden node may not listen, and `global' connects this VM to the companion's visible peers.
-spec choose_unconnected(node()) -> route().
choose_unconnected(Node) ->
    IsInMesh = remora_state:shares_global() andalso not remora_vm_settings:limits_auto_connect(),
    case {companion_dials(Node), remora_state:mode(), remora_node_rows:type(Node)} of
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
        andalso needs_companion(Node).

%% Casts can wait for the companion's dial even when this VM has connected meanwhile.
-spec needs_companion(node()) -> boolean().
needs_companion(Node) -> companion_has_casts(Node) orelse not is_connected(Node).

-spec companion_has_casts(node()) -> boolean().
companion_has_casts(Node) -> get({?MODULE, Node}) =:= companion.

-spec is_connected(node()) -> boolean().
is_connected(Node) -> lists:member(Node, nodes([this, connected])).
