%%% @doc Keeps the casts of remora_casts for one node that has stalled, and sends them in order. Only
%%% proxies touch the connection, so the node cannot suspend this process.
%%%
%%% It has no supervisor, because what it has accepted must outlast a restart of remora. It exits
%%% when the node has caught up.
%%% @private
-module(remora_cast_backlog).
-behaviour(gen_server).

-export([exists/1, status/1, set_stalled/1, add/3, await_sent/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(BYTES_MAX, (64 bsl 20)).
-define(OVERHEAD_BYTES, 256). % This stands for the bookkeeping of one cast.
-define(POLL_MS, 10).
-define(UNREACHABLE_MS, 60_000). % For so long, no caller waits while a lost node is dialled again.

%% A pid is a proxy that has already begun to send.
-type cast() :: {module(), atom(), Args :: binary(), Leader :: pid(), TraceToken :: term()} | pid().

-record(state, {
    node :: node(),
    status = stalled :: stalled | {draining, pid()},
    is_monitored = false :: boolean(),
    was_lost = false :: boolean(),
    %% The first one is being sent.
    casts = queue:new() :: queue:queue({Caller :: pid(), cast() | round_trip}),
    proxy = none :: remora_proxy:request() | none,
    bytes = 0 :: non_neg_integer(),
    callers = #{} :: #{pid() => Casts :: pos_integer()}
}).

-spec exists(node()) -> boolean().
exists(Node) -> find(Node) =/= undefined.

%% @doc A backlog is draining from when the node reads again until set_stalled/1.
-spec status(node()) -> none | stalled | {draining, pid()}.
status(Node) -> call(Node, status).

-spec set_stalled(node()) -> ok.
set_stalled(Node) ->
    _ = call(Node, set_stalled),
    ok.

%% @doc It starts the backlog if need be, and waits while that is full.
-spec add(node(), cast(), remora_time:deadline()) -> ok | {error, timeout}.
add(Node, Cast, Deadline) ->
    case call(Node, {add, Cast}) of
        ok ->
            ok;
        full ->
            remora_door:again(Deadline, fun() -> add(Node, Cast, Deadline) end);
        none ->
            _ = remora_trace:keep_token(fun() -> start(Node) end),
            add(Node, Cast, Deadline)
    end.

%% @doc Returns when the backlog has no cast of that caller.
-spec await_sent(node(), Caller :: pid()) -> ok.
await_sent(Node, Caller) ->
    case call(Node, {has_casts_of, Caller}) of
        true ->
            remora_trace:keep_token(fun() -> timer:sleep(?POLL_MS) end),
            await_sent(Node, Caller);
        _ ->
            ok
    end.

call(Node, Request) ->
    case find(Node) of
        undefined -> none;
        Backlog -> remora_trace:keep_token(fun() -> call_backlog(Backlog, Request) end)
    end.

call_backlog(Backlog, Request) ->
    try gen_server:call(Backlog, Request, infinity)
    catch exit:{_, {gen_server, call, _}} -> none
    end.

%% Each RPC looks for a backlog, and only a node that has stalled costs an atom.
start(Node) ->
    Name = list_to_atom(lists:sublist("remora_casts_to_" ++ atom_to_list(Node), 255)),
    ok = persistent_term:put({?MODULE, Node}, Name),
    gen_server:start({local, Name}, ?MODULE, Node, []).

find(Node) -> whereis(persistent_term:get({?MODULE, Node}, undefined)).

%% An application that stops kills the processes that have its group leader.
-spec init(node()) -> {ok, #state{}, timeout()}.
init(Node) ->
    true = group_leader(whereis(init), self()),
    {ok, #state{node = Node}, ?UNREACHABLE_MS}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}, timeout()}.
handle_call({add, Cast}, _From, #state{bytes = Bytes} = State) when Bytes >= ?BYTES_MAX, not is_pid(Cast) ->
    {reply, full, State, infinity};
handle_call({add, Cast}, {Caller, _}, State) ->
    {reply, ok, send_next(watch_node(append({Caller, Cast}, State))), infinity};
handle_call(status, _From, #state{status = Status} = State) ->
    {reply, Status, State, lifetime(State)};
handle_call(set_stalled, _From, State) ->
    {reply, ok, State#state{status = stalled}, lifetime(State)};
handle_call({has_casts_of, Caller}, _From, #state{callers = Callers} = State) ->
    {reply, is_map_key(Caller, Callers), State, lifetime(State)}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}, timeout()}.
handle_cast(_Other, State) -> {noreply, State, lifetime(State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}, timeout()} | {stop, normal, #state{}}.
handle_info({'DOWN', Monitor, process, _, _}, #state{proxy = {_, Monitor}, casts = Casts} = State) ->
    {{value, {_, Cast} = Sent}, Rest} = queue:out(Casts),
    Next = send_next(after_sending(Cast, count(Sent, -1, State#state{casts = Rest, proxy = none}))),
    {noreply, Next, lifetime(Next)};
handle_info({nodedown, Node}, State) ->
    ok = discard(State),
    {noreply, #state{node = Node, was_lost = true}, ?UNREACHABLE_MS};
handle_info(timeout, #state{proxy = none} = State) ->
    {stop, normal, State};
handle_info(_Other, State) ->
    {noreply, State, lifetime(State)}.

%% The next cast may go through the companion, so a round trip first shows that the last one has arrived.
after_sending(Cast, #state{casts = Casts} = State) ->
    Draining = State#state{status = {draining, self()}},
    case {is_connected(State), queue:is_empty(Casts)} of
        {false, _} -> State;
        {true, true} when Cast =/= round_trip -> append({self(), round_trip}, Draining);
        {true, _} -> Draining
    end.

is_connected(#state{node = Node}) -> lists:member(Node, nodes([this, connected])).

lifetime(#state{proxy = none} = State) ->
    case is_connected(State) of
        true -> 0;
        false -> ?UNREACHABLE_MS
    end;
lifetime(_Sending) ->
    infinity.

watch_node(#state{is_monitored = false, node = Node} = State) when node() =/= nonode@nohost ->
    State#state{is_monitored = monitor_node(Node, true)};
watch_node(State) ->
    State.

append(Entry, #state{casts = Casts} = State) -> count(Entry, 1, State#state{casts = queue:in(Entry, Casts)}).

count({Caller, Cast}, Change, #state{bytes = Bytes, callers = Callers} = State) ->
    State#state{bytes = Bytes + Change * (erlang:external_size(Cast) + ?OVERHEAD_BYTES),
                callers = case maps:get(Caller, Callers, 0) + Change of
                              0 -> maps:remove(Caller, Callers);
                              Count -> Callers#{Caller => Count}
                          end}.

send_next(#state{node = Node, proxy = Proxy, casts = Casts} = State) ->
    case queue:peek(Casts) of
        {value, {_Caller, Cast}} when Proxy =:= none -> State#state{proxy = send(Node, Cast)};
        _ -> State
    end.

send(_Node, Proxy) when is_pid(Proxy) ->
    {Proxy, monitor(process, Proxy)};
send(Node, round_trip) ->
    remora_proxy:send_request(Node, erlang, node, []);
send(Node, {Module, Function, Args, Leader, Token}) ->
    spawn_monitor(fun() ->
                      true = group_leader(Leader, self()),
                      _ = seq_trace:set_token(Token),
                      erpc:cast(Node, Module, Function, binary_to_term(Args))
                  end).

discard(#state{proxy = none}) ->
    ok;
discard(#state{proxy = Proxy, was_lost = true}) ->
    remora_proxy:cancel(Proxy); % Each failed dial would repeat the warning.
discard(#state{node = Node, proxy = Proxy, casts = Casts}) ->
    ok = remora_proxy:cancel(Proxy),
    remora_log:own(warning, "~b RPC cast(s) to ~ts may be lost: there is no connection to the node",
                   [queue:len(Casts), Node]).
