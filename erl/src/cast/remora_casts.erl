%%% @doc Gives an RPC cast to the remora_cast_backlog of its node.
%%%
%%% Casts and calls can take different routes, so each caller remembers the route of its last cast
%%% to a node, and keeps to it until a call has succeeded.
%%% @private
-module(remora_casts).

-export([cast/4, route_of_caller/1, forget_route/1]).

-spec cast(node(), module(), atom(), [term()]) -> ok | {error, timeout | not_running | badarg}.
cast(Node, Module, Function, Args) ->
    Route = case route_of_caller(Node) of
                companion -> companion;
                _ -> remora_cast_route:choose(Node)
            end,
    put({?MODULE, Node}, Route),
    Timeout = case remora_state:mode() of
                  hidden -> remora_state:call_timeout();
                  _ -> infinity
              end,
    Cast = {Module, Function, Args, group_leader(), seq_trace:get_token()},
    remora_cast_backlog:cast({Route, Node}, Cast, Timeout).

%% @doc The route on which the caller's casts to that node may still be on their way.
-spec route_of_caller(node()) -> remora_cast_route:route() | undefined.
route_of_caller(Node) -> get({?MODULE, Node}).

-spec forget_route(node()) -> ok.
forget_route(Node) ->
    _ = erase({?MODULE, Node}),
    ok.
