%%% @doc Sends RPC casts. The caller waits while the connection is full, but not once the node has
%%% read nothing for a second. Its casts then queue in a remora_cast_backlog.
%%%
%%% Casts and calls can take different routes, so each caller remembers the route of its last cast
%%% to a node, and keeps to it until a call has succeeded.
%%% @private
-module(remora_casts).

-export([cast/4, route_of_caller/1, forget_route/1]).

-define(FULL_AFTER_MS, 250).
-define(BURST_BYTES, (64 bsl 10)). % After so many, a caller waits until the kernel has taken them.

%% @doc After a timeout the function does not run.
-spec cast(node(), module(), atom(), [term()]) -> ok | {error, timeout}.
cast(Node, Module, Function, Args) ->
    Route = case route_of_caller(Node) of
                companion -> companion;
                _ -> remora_cast_route:choose(Node)
            end,
    Send = count_bytes(Route, Node, erlang:external_size(Args)),
    Cast = {Module, Function, Args, group_leader(), seq_trace:get_token()},
    remora_trace:keep_token(fun() -> send_or_queue(Send, {Route, Node}, Cast, deadline()) end).

count_bytes(Route, Node, Size) ->
    Before = case get({?MODULE, Node}) of
                 {_, Bytes} -> Bytes;
                 undefined -> 0
             end,
    case Before + Size of
        Burst when Burst < ?BURST_BYTES ->
            put({?MODULE, Node}, {Route, Burst}),
            send;
        _ ->
            put({?MODULE, Node}, {Route, 0}),
            send_and_drain
    end.

%% @doc The route on which the caller's casts to that node may still be on their way.
-spec route_of_caller(node()) -> remora_cast_route:route() | undefined.
route_of_caller(Node) ->
    case get({?MODULE, Node}) of
        {Route, _Bytes} -> Route;
        undefined -> undefined
    end.

-spec forget_route(node()) -> ok.
forget_route(Node) ->
    _ = erase({?MODULE, Node}),
    ok.

deadline() ->
    case remora_state:mode() of
        hidden -> remora_time:deadline(remora_state:call_timeout());
        _ -> infinity
    end.

send_or_queue(Send, Path, Cast, Deadline) ->
    case remora_cast_backlog:is_in_the_way(Path) of
        true -> remora_cast_backlog:add(Path, Cast, Deadline);
        false -> send(Send, Path, Cast, Deadline)
    end.

%% A full connection suspends its senders, so the cast has a process of its own.
send(Send, Path, Cast, Deadline) ->
    {Sender, Monitor} = spawn_monitor(remora_cast_route, Send, [Path, Cast]),
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after min(?FULL_AFTER_MS, remora_time:left(Deadline)) ->
        true = demonitor(Monitor, [flush]),
        remora_cast_backlog:adopt(Path, Sender, Deadline)
    end.
