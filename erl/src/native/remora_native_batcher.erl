%%% @doc Sends the small calls of a native service in batches, because a VM spends more on a socket
%%% write than on a call.
%%%
%%% The calls that arrive while a batch is in flight form the next one. The service answers a batch
%%% once, and sends the replies of slower calls directly to their callers, so this process keeps
%%% nothing about those. A large call is sent by its caller, which saves a copy.
%%% cnode/otp/batched_calls.hpp has the protocol.
%%%
%%% A full connection suspends neither this process nor a caller. The process lives as long as its
%%% connection, and then returns the calls that it has not sent. Without it, calls use `erpc'
%%% (remora_native_call).
%%% @private
-module(remora_native_batcher).

-export([start/1, call/5]).
-export([init/2]).

-define(BATCHED_BYTES_MAX, 32_768).
%% A call weighs one, and one more for so many bytes. The next three are weights.
-define(WEIGHT_BYTES, 512).
-define(WAITING_MAX, 2_048).
-define(SECOND_BATCH_MIN, 8). % So much leaves before the answer, to keep the service busy.
-define(FULL_BATCH, 120).     % More would be sent in fragments, which the service has to join.
-define(IN_FLIGHT_MAX, 16).   % So many full batches leave before an answer.
-define(UNMONITORED_MS, 10).
-define(FULL_RETRY_MS, 2).

-type outcome() :: {ok, term()}
                 | {unbatched | unsent, Bytes :: non_neg_integer(), TimeLeft :: timeout()}.
-type reply() :: {ok, term()} | {exited, term()} | {erpc, noconnection | timeout}
               | unbatched | unsent.
-type group() :: {module(), atom(), GroupLeader :: pid(),
                  [{Alias :: reference(), Caller :: pid(), [term()]}]}.
-type request() :: {Alias :: reference(), module(), atom(), [term()], Caller :: pid(),
                    GroupLeader :: pid(), Weight :: pos_integer()}.

-record(state, {
    server :: pid(),
    is_open = true :: boolean(),
    is_full = false :: boolean(),
    sent = [] :: [[Alias :: reference()]], % These batches are in flight, the oldest first.
    cancels = [] :: [Alias :: reference()] % These wait for room in the connection.
}).

%% @doc Returns a monitor. The caller gets `batching' when calls find the process, which exits with
%% `{shutdown, unbatched}' if the service takes no batches. When the caller exits, the process sends
%% no more calls.
-spec start(node()) -> reference().
start(Node) ->
    Options = [monitor, {min_heap_size, 16_000}],
    {_, Monitor} = proc_lib:spawn_opt(?MODULE, init, [self(), Node], Options),
    Monitor.

%% @doc Raises what `erpc:call/5' would. The function has not run after `unbatched', which asks for
%% `erpc', or after `unsent', which means that the connection has ended.
-spec call(node() | undefined, module(), atom(), [term()], timeout()) -> outcome().
call(Node, Module, Function, Arguments, Timeout) ->
    Bytes = erlang:external_size(Arguments),
    case Timeout =/= 0 andalso whereis(Node) of
        Batcher when is_pid(Batcher) ->
            Alias = alias([reply]),
            Weight = Bytes div ?WEIGHT_BYTES + 1,
            Request = {Alias, Module, Function, Arguments, self(), group_leader(), Weight},
            case submit(Node, Batcher, Request, Bytes) of
                true -> await(Batcher, Alias, Bytes, Timeout);
                false ->
                    _ = unalias(Alias),
                    {unbatched, Bytes, Timeout}
            end;
        _ -> {unbatched, Bytes, Timeout}
    end.

-spec submit(node(), pid(), request(), non_neg_integer()) -> boolean().
submit(_Node, Batcher, Request, Bytes) when Bytes =< ?BATCHED_BYTES_MAX ->
    Batcher ! Request,
    true;
submit(Node, Batcher, {Alias, Module, Function, Arguments, Caller, Leader, _}, Bytes) ->
    try ets:lookup(Node, Batcher) of
        [{_, Server, BytesMax}] when Bytes =< BytesMax ->
            send(Server, {Module, Function, Leader, {Alias, Caller, Arguments}}) =:= ok;
        _ ->
            false
    catch
        error:badarg -> false
    end.

%% A monitor costs as much as the rest of a short call, so only a longer one sets it.
-spec await(pid(), reference(), non_neg_integer(), timeout()) -> outcome().
await(Batcher, Alias, Bytes, Timeout) ->
    Unmonitored = min(Timeout, ?UNMONITORED_MS),
    receive
        {Alias, Reply} -> outcome(Reply, Bytes, Timeout)
    after Unmonitored ->
        Left = case Timeout of infinity -> infinity; _ -> Timeout - Unmonitored end,
        Deadline = remora_time:deadline(Left),
        %% With one tag, the receive skips older messages.
        Monitor = monitor(process, Batcher, [{tag, Alias}]),
        Reply = receive
                    {Alias, Late} -> Late;
                    {Alias, Monitor, _, _, _} -> give_up(Batcher, Alias, noconnection)
                after remora_time:left(Deadline) -> give_up(Batcher, Alias, timeout)
                end,
        demonitor(Monitor, [flush]),
        outcome(Reply, Bytes, remora_time:left(Deadline))
    end.

-spec give_up(pid(), reference(), noconnection | timeout) -> reply().
give_up(Batcher, Alias, Why) ->
    _ = unalias(Alias),
    Batcher ! {cancel, Alias},
    receive {Alias, Reply} -> Reply after 0 -> {erpc, Why} end.

-spec outcome(reply(), non_neg_integer(), timeout()) -> outcome().
outcome({ok, _} = Result, _, _) -> Result;
outcome({exited, Reason}, _, _) -> result(Reason);
outcome({erpc, _} = Failure, _, _) -> error(Failure);
outcome(Refusal, Bytes, TimeLeft) -> {Refusal, Bytes, TimeLeft}.

result({remora_call, return, Value}) -> {ok, Value};
result({remora_call, throw, Value}) -> throw(Value);
result({remora_call, exit, Reason}) -> exit({exception, Reason});
result({remora_call, error, Reason, Stack}) -> error({exception, Reason, Stack});
result(Reason) -> exit({signal, Reason}).

%% The process and its table have the node's name.
-spec init(pid(), node()) -> no_return().
init(Owner, Node) ->
    _ = monitor(process, Owner, [{tag, owner_down}]),
    try {erpc:call(Node, remora, serve_batches, [self()]), single_bytes_max(Node)} of
        {unbatched, _} -> exit({shutdown, unbatched});
        {Server, BytesMax} ->
            _ = monitor(process, Server),
            _ = is_process_alive(Owner) andalso whereis(Node) =:= undefined orelse exit(shutdown),
            Table = ets:new(Node, [named_table, {read_concurrency, true}]),
            true = ets:insert(Table, {self(), Server, BytesMax}),
            true = register(Node, self()),
            Owner ! batching,
            loop(#state{server = Server}, [], 0)
    catch
        error:{exception, undef, _} -> exit({shutdown, unbatched});
        _:Reason -> exit({shutdown, Reason})
    end.

%% A service of release 0.8.0 takes only batches.
single_bytes_max(Node) ->
    try erpc:call(Node, remora, single_call_bytes_max, [])
    catch error:{exception, undef, _} -> 0
    end.

%% Waiting has the newest call first.
-spec loop(#state{}, Waiting :: [request()], Weight :: non_neg_integer()) -> no_return().
loop(#state{sent = Sent, is_full = IsFull} = State, Waiting, Weight) ->
    receive
        {_, _, _, _, _, _, More} = Request
          when Weight + More > ?FULL_BATCH, length(Sent) < ?IN_FLIGHT_MAX, not IsFull ->
            {Next, Unsent, Left} = send_batch(State, Waiting, Weight),
            admit(Request, Next, Unsent, Left);
        {_, _, _, _, _, _, _} = Request ->
            admit(Request, State, Waiting, Weight);
        Replies when is_list(Replies), length(Sent) =:= 1 ->
            {Next, Unsent, Left} = send_batch(State#state{sent = []}, Waiting, Weight),
            reply(hd(Sent), Replies), % The service works on the next batch while these callers run.
            loop(Next, Unsent, Left);
        Replies when is_list(Replies), Sent =/= [] ->
            reply(hd(Sent), Replies),
            loop(State#state{sent = tl(Sent)}, Waiting, Weight);
        {cancel, Alias} ->
            case lists:keytake(Alias, 1, Waiting) of
                {value, {_, _, _, _, _, _, Less}, Others} -> loop(State, Others, Weight - Less);
                false ->
                    Cancels = [Alias | State#state.cancels],
                    loop(send_cancels(State#state{cancels = Cancels}), Waiting, Weight)
            end;
        {owner_down, _, _, _, _} ->
            loop(close(State, Waiting), [], 0); % The program may still answer before it exits.
        {'DOWN', _, _, _, _} ->
            _ = close(State, Waiting),
            return_arrivals(),
            exit(shutdown);
        retry ->
            Retried = send_cancels(State#state{is_full = false}),
            {Next, Unsent, Left} = send_batch(Retried, Waiting, Weight),
            loop(Next, Unsent, Left);
        _ -> loop(State, Waiting, Weight)
    after time_to_send(State, Weight) ->
        {Next, Unsent, Left} = send_batch(State, Waiting, Weight),
        loop(Next, Unsent, Left)
    end.

-spec admit(request(), #state{}, [request()], non_neg_integer()) -> no_return().
admit({_, _, _, _, _, _, More} = Request, #state{is_open = true} = State, Waiting, Weight)
  when Weight + More =< ?WAITING_MAX ->
    loop(State, [Request | Waiting], Weight + More);
admit({Alias, _, _, _, _, _, _}, #state{is_open = IsOpen} = State, Waiting, Weight) ->
    Alias ! {Alias, case IsOpen of true -> unbatched; false -> unsent end},
    loop(State, Waiting, Weight).

-spec time_to_send(#state{}, Weight :: non_neg_integer()) -> timeout().
time_to_send(#state{is_full = true}, _) -> infinity;
time_to_send(#state{sent = []}, Weight) when Weight > 0 -> 0;
time_to_send(#state{sent = [_]}, Weight) when Weight >= ?SECOND_BATCH_MIN -> 0;
time_to_send(_, _) -> infinity.

%% Also returns the calls that still wait, and their weight.
-spec send_batch(#state{}, [request()], non_neg_integer()) ->
    {#state{}, [request()], non_neg_integer()}.
send_batch(#state{sent = Sent} = State, Waiting, Weight)
  when Waiting =:= []; length(Sent) >= ?IN_FLIGHT_MAX ->
    {State, Waiting, Weight};
send_batch(#state{server = Server, sent = Sent} = State, Waiting, Weight) ->
    {Groups, Aliases} = group(Waiting, [], []),
    case send(Server, Groups) of
        ok -> {State#state{sent = Sent ++ [Aliases]}, [], 0};
        nosuspend -> {retry_later(State), Waiting, Weight};
        noconnect -> {close(State, Waiting), [], 0}
    end.

-spec send_cancels(#state{}) -> #state{}.
send_cancels(#state{cancels = []} = State) -> State;
send_cancels(#state{server = Server, cancels = [Alias | Others]} = State) ->
    case send(Server, {cancel, Alias}) of
        nosuspend -> retry_later(State);
        _ -> send_cancels(State#state{cancels = Others})
    end.

%% Steady calls would restart the timeout of a `receive' for ever.
-spec retry_later(#state{}) -> #state{}.
retry_later(#state{is_full = IsFull} = State) ->
    _ = IsFull orelse erlang:send_after(?FULL_RETRY_MS, self(), retry),
    State#state{is_full = true}.

send(Server, Message) -> erlang:send(Server, Message, [noconnect, nosuspend]).

-spec group([request()], [group()], [reference()]) -> {[group()], [reference()]}.
group([], Groups, Aliases) -> {Groups, Aliases};
group([{Alias, Module, Function, Arguments, Caller, Leader, _} | Older],
      [{Module, Function, Leader, Calls} | Groups], Aliases) ->
    Group = {Module, Function, Leader, [{Alias, Caller, Arguments} | Calls]},
    group(Older, [Group | Groups], [Alias | Aliases]);
group([{Alias, Module, Function, Arguments, Caller, Leader, _} | Older], Groups, Aliases) ->
    Group = {Module, Function, Leader, [{Alias, Caller, Arguments}]},
    group(Older, [Group | Groups], [Alias | Aliases]).

-spec reply([reference()], [reply() | later]) -> ok.
reply([], []) -> ok;
reply([_ | Aliases], [later | Replies]) -> reply(Aliases, Replies);
reply([Alias | Aliases], [Reply | Replies]) ->
    Alias ! {Alias, Reply},
    reply(Aliases, Replies).

-spec close(#state{}, Waiting :: [request()]) -> #state{}.
close(#state{server = Server, is_open = IsOpen} = State, Waiting) ->
    _ = IsOpen andalso ets:delete(node(Server)) andalso unregister(node(Server)),
    _ = [Alias ! {Alias, unsent} || {Alias, _, _, _, _, _, _} <- lists:reverse(Waiting)],
    State#state{is_open = false}.

%% A call that comes even later counts as one that may have run.
return_arrivals() ->
    receive
        {Alias, _, _, _, _, _, _} ->
            Alias ! {Alias, unsent},
            return_arrivals()
    after 0 -> ok
    end.
