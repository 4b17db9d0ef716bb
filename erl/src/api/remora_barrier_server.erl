%%% @doc Waits as {@link remora_barrier} does, for processes that must not block. One wait for each
%%% node runs at a time, and the next one serves all who have asked meanwhile. So the cost does not
%%% grow with the rate of writes, and a hung node delays no other.
%%% @private
-module(remora_barrier_server).
-behaviour(gen_server).

-export([start_link/0, request/2, answer/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type waiter() :: {Alias :: reference(), remora_barrier:writes()}.

-record(state, {waits = #{} :: #{node() => {Served :: [waiter()], Next :: [waiter()]}},
                %% One write may be followed by messages to many shards, but meets a hang only once.
                awaited = #{} :: #{node() => remora_barrier:awaited()}}).
-type state() :: #state{}.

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
init([]) -> {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown_request}, state()}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast({await, node(), waiter()}, state()) -> {noreply, state()}.
handle_cast({await, Node, Waiter}, #state{waits = Waits} = State) ->
    case {answer_covered(Node, [Waiter], State), Waits} of
        {[], _} -> {noreply, State};
        {_, #{Node := {Served, Next}}} ->
            {noreply, State#state{waits = Waits#{Node := {Served, [Waiter | Next]}}}};
        {Due, #{}} -> {noreply, State#state{waits = serve(Node, Due, Waits)}}
    end.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({{waited, Node, More}, _, process, _, _}, #state{waits = Waits} = Before) ->
    #{Node := {Served, Next}} = Waits,
    Known = maps:with(nodes(), Before#state.awaited),
    State = Before#state{awaited = Known#{Node => maps:merge(maps:get(Node, Known, #{}), More)}},
    Due = answer_covered(Node, Served ++ Next, State),
    _ = erlang:send_after(?PAUSE_MS, self(), {paused, Node}),
    {noreply, State#state{waits = Waits#{Node := {[], Due}}}};
handle_info({paused, Node}, #state{waits = Waits} = State) ->
    #{Node := {[], Next}} = Waits,
    {noreply, State#state{waits = serve(Node, Next, Waits)}};
handle_info(_Other, State) ->
    {noreply, State}.

%% Returns the waiters that need another wait.
answer_covered(Node, Waiters, #state{awaited = ByNode}) ->
    Awaited = maps:get(Node, ByNode, #{}),
    IsDue = fun({_, Writes}) -> remora_barrier:is_due(Writes, Node, Awaited) end,
    {Due, Covered} = lists:partition(IsDue, Waiters),
    _ = [Alias ! {?MODULE, Node, Awaited} || {Alias, _} <- Covered],
    Due.

serve(Node, [], Waits) ->
    maps:remove(Node, Waits);
serve(Node, Waiters, Waits) ->
    Writes = lists:foldl(fun remora_barrier:merge/2, none, [Its || {_, Its} <- Waiters]),
    Tag = {waited, Node, remora_barrier:cover(Writes)},
    _ = spawn_opt(remora_barrier, await_for, [Writes, Node], [{monitor, [{tag, Tag}]}]),
    Waits#{Node => {Waiters, []}}.
