%%% @doc Calls that this VM makes itself, with the answers that a companion gives (cnode/door/rpc_outcome.hpp).
%%% @private
-module(remora_erpc).

-export([call/5, multicall/5, request/4, request/5, await/2]).
-export_type([request/0]).

-type answer() :: {ok, Result :: term()} | {error, Reason :: term()}.
-opaque request() :: {node(), {module(), atom(), [term()]}, remora_proxy:request()}.

-spec call(node(), module(), atom(), [term()], timeout()) -> answer().
call(Node, Module, Function, Args, Timeout) -> hd(multicall([Node], Module, Function, Args, Timeout)).

%% @doc The function runs in a process of its own also on this node, which erpc:call/5 does not promise.
-spec multicall([node()], module(), atom(), [term()], timeout()) -> [answer()].
multicall(Nodes, Module, Function, Args, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    Requests = [request(Node, Module, Function, Args) || Node <- Nodes],
    [await(Request, Deadline) || Request <- Requests].

-spec request(node(), module(), atom(), [term()]) -> request().
request(Node, Module, Function, Args) -> request(Node, Module, Function, Args, fun() -> ok end).

%% @doc The request is sent when Before has returned, for which the caller does not wait.
-spec request(node(), module(), atom(), [term()], Before :: fun(() -> ok)) -> request().
request(Node, Module, Function, Args, Before) ->
    {Node, {Module, Function, Args}, remora_proxy:send_request(Node, Module, Function, Args, Before)}.

-spec await(request(), remora_time:deadline()) -> answer().
await({Node, {Module, Function, Args}, Request}, Deadline) ->
    try {ok, remora_proxy:receive_response(Request, remora_time:left(Deadline))}
    catch
        error:{erpc, timeout} -> {error, timeout};
        error:{erpc, noconnection} -> {error, {nodedown, Node}};
        error:{erpc, Reason} -> {error, {badrpc, Reason}};
        error:{exception, undef, [{Module, Function, Args, []} | _]} -> {error, {undef, {Module, Function, length(Args)}}};
        error:{exception, Reason, _} -> {error, {raised, error, Reason}};
        exit:{exception, Reason} -> {error, {raised, exit, Reason}};
        throw:Thrown -> {error, {raised, throw, Thrown}};
        _:Reason -> {error, {badrpc, Reason}}
    end.
