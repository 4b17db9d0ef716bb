%%% @doc Waits as {@link remora_barrier} does, for processes that must not block. One wait for each
%%% node runs at a time, and the next one serves all who have asked meanwhile. So the cost does not
%%% grow with the rate of writes, and a hung node delays no other.
%%% @private
-module(remora_barrier_server).
-behaviour(gen_server).

-export([start_link/0, request/2, answer/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type waiter() :: {Alias :: reference(), remora_barrier:writes()}.
-type state() :: #{node() => {Served :: [waiter()], Next :: [waiter()]}}.

-define(PAUSE_MS, 2). % A stream of writes causes no more waits than this allows.

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc The caller gets one message, which it passes to answer/1.
-spec request(node(), remora_barrier:writes()) -> ok.
request(Node, Writes) ->
    Alias = monitor(process, ?MODULE, [{alias, reply_demonitor}, {tag, {?MODULE, Node, Writes}}]),
    gen_server:cast(?MODULE, {await, Node, {Alias, Writes}}).

%% @doc Once remora has stopped, nothing is left to wait for.
-spec answer(Message :: term()) -> {awaited, node(), remora_barrier:awaited()} | other.
answer({?MODULE, Node, Awaited}) ->
    {awaited, Node, Awaited};
answer({{?MODULE, Node, Writes}, _, process, _, _}) ->
    {awaited, Node, remora_barrier:cover(Writes)};
answer(_Other) ->
    other.

-spec init([]) -> {ok, state()}.
init([]) -> {ok, #{}}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown_request}, state()}.
handle_call(_Request, _From, Nodes) -> {reply, {error, unknown_request}, Nodes}.

-spec handle_cast({await, node(), waiter()}, state()) -> {noreply, state()}.
handle_cast({await, Node, Waiter}, Nodes) ->
    case Nodes of
        #{Node := {Served, Next}} -> {noreply, Nodes#{Node := {Served, [Waiter | Next]}}};
        #{} -> {noreply, serve(Node, [Waiter], Nodes)}
    end.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({{waited, Node, Awaited}, _, process, _, _}, Nodes) ->
    #{Node := {Served, Next}} = Nodes,
    IsDue = fun({_, Writes}) -> remora_barrier:is_due(Writes, Node, Awaited) end,
    {Due, Covered} = lists:partition(IsDue, Next),
    _ = [Alias ! {?MODULE, Node, Awaited} || {Alias, _} <- Served ++ Covered],
    _ = erlang:send_after(?PAUSE_MS, self(), {paused, Node}),
    {noreply, Nodes#{Node := {[], Due}}};
handle_info({paused, Node}, Nodes) ->
    #{Node := {[], Next}} = Nodes,
    {noreply, serve(Node, Next, Nodes)};
handle_info(_Other, Nodes) ->
    {noreply, Nodes}.

serve(Node, [], Nodes) ->
    maps:remove(Node, Nodes);
serve(Node, Waiters, Nodes) ->
    Writes = lists:foldl(fun remora_barrier:merge/2, none, [Its || {_, Its} <- Waiters]),
    Tag = {waited, Node, remora_barrier:cover(Writes)},
    _ = spawn_opt(remora_barrier, await_for, [Writes, Node], [{monitor, [{tag, Tag}]}]),
    Nodes#{Node => {Waiters, []}}.
