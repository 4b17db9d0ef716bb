%%% @doc Calls that this VM makes itself, with the answers that a companion gives (cnode/door/rpc_outcome.hpp).
%%% @private
-module(remora_erpc).

-export([call/5, multicall/5, call_all/2, request/3, await/3, poll/3]).
-export_type([request/0, answer/0]).

-type answer() :: {ok, Result :: term()} | {error, Reason :: term()}.
-opaque request() :: {node(), remora_proxy:call(), remora_proxy:request()}.

-spec call(node(), module(), atom(), [term()], timeout()) -> answer().
call(Node, Module, Function, Args, Timeout) -> hd(multicall([Node], Module, Function, Args, Timeout)).

%% @doc The function runs in a process of its own also on this node, which erpc:call/5 does not promise.
-spec multicall([node()], module(), atom(), [term()], timeout()) -> [answer()].
multicall(Nodes, Module, Function, Args, Timeout) ->
    call_all([{Node, {Module, Function, Args}} || Node <- Nodes], Timeout).

%% @doc The calls run at the same time.
-spec call_all([{node(), remora_proxy:call()}], timeout()) -> [answer()].
call_all(Calls, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    remora_replies:with_tag(
      fun(Tag) ->
              Requests = [request(Tag, Node, Call) || {Node, Call} <- Calls],
              [await(Tag, Request, Deadline) || Request <- Requests]
      end).

-spec request(remora_replies:tag(), node(), remora_proxy:call()) -> request().
request(Tag, Node, Call) -> {Node, Call, remora_proxy:send_request(Tag, Node, Call)}.

-spec await(remora_replies:tag(), request(), remora_time:deadline()) -> answer().
await(Tag, {_Node, _Call, Proxied} = Request, Deadline) ->
    case poll(Tag, Request, remora_time:left(Deadline)) of
        pending ->
            ok = remora_proxy:cancel(Proxied),
            {error, timeout};
        Answer ->
            Answer
    end.

%% @doc A request that is `pending' must still be awaited.
-spec poll(remora_replies:tag(), request(), timeout()) -> answer() | pending.
poll(Tag, {Node, {Module, Function, Args}, Request}, Timeout) ->
    try remora_proxy:wait_response(Tag, Request, Timeout) of
        {response, Result} -> {ok, Result};
        no_response -> pending
    catch
        error:{erpc, noconnection} -> {error, {nodedown, Node}};
        error:{erpc, Reason} -> {error, {badrpc, Reason}};
        error:{exception, undef, [{Module, Function, Args, []} | _]} -> {error, {undef, {Module, Function, length(Args)}}};
        error:{exception, Reason, _} -> {error, {raised, error, Reason}};
        exit:{exception, Reason} -> {error, {raised, exit, Reason}};
        throw:Thrown -> {error, {raised, throw, Thrown}};
        _:Reason -> {error, {badrpc, Reason}}
    end.
