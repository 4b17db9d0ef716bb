%%% @doc One call of a native service. It is tried again only while it is certain that it has not
%%% been sent.
%%% @private
-module(remora_native_call).

-export([call/5]).

-define(LARGE_BYTES, 4096). % remora_proxy sends a smaller call even if the connection is full.
-define(UNREACHABLE_PAUSE_MS, 10).
-define(IS_TIMEOUT(T), (T =:= infinity orelse (is_integer(T) andalso T >= 0 andalso T < 1 bsl 32))).

-type call() :: remora_proxy:call().

-spec call(remora_native:service(), module(), atom(), [term()], timeout()) -> term().
call(Service, Module, Function, Arguments, Timeout)
  when is_atom(Module), is_atom(Function), length(Arguments) >= 0, ?IS_TIMEOUT(Timeout) ->
    attempt(Service, {Module, Function, Arguments}, Timeout);
call(Service, Module, Function, Arguments, Timeout) -> % erpc has the error for these.
    Node = remora_native_services:node_name(Service),
    remora_proxy:call(Node, Module, Function, Arguments, Timeout).

-spec attempt(remora_native:service(), call(), timeout()) -> term().
attempt(Service, {Module, Function, Arguments} = Call, Timeout) ->
    Node = remora_native_services:find(Service),
    case remora_native_batcher:call(Node, Module, Function, Arguments, Timeout) of
        {ok, Result} -> Result;
        {unsent, _, TimeLeft} -> retry(Service, Call, remora_time:deadline(TimeLeft));
        {unbatched, Bytes, TimeLeft} ->
            Deadline = remora_time:deadline(TimeLeft),
            case remora_native_services:availability(Node) of
                running -> call_running(Node, Call, Bytes, Deadline);
                {starting, Gate} ->
                    await_exit(Gate, Deadline),
                    retry(Service, Call, Deadline);
                stopping -> not_delivered();
                unsupervised -> call_unsupervised(Service, Call, Deadline)
            end
    end.

retry(Service, Call, Deadline) ->
    case remora_time:left(Deadline) of
        0 -> not_delivered();
        Left -> attempt(Service, Call, Left)
    end.

%% A large call waits for a full connection behind a probe, so that it is still unsent if the
%% program is replaced meanwhile.
call_running(Node, Call, Bytes, Deadline) ->
    case is_connected(Node) of
        true when Bytes =< ?LARGE_BYTES -> send(Node, Call, Deadline);
        true ->
            case probe(Node, Deadline) of
                ok -> send(Node, Call, Deadline);
                timeout -> error({erpc, timeout});
                noconnection -> retry(Node, Call, Deadline)
            end;
        false ->
            %% Either only the connection is lost, or the child has not yet heard of the exit.
            case probe(Node, Deadline) of
                ok -> ok;
                _ -> timer:sleep(min(?UNREACHABLE_PAUSE_MS, remora_time:left(Deadline)))
            end,
            retry(Node, Call, Deadline)
    end.

call_unsupervised(Service, Call, Deadline) ->
    Node = remora_native_services:node_name(Service),
    case is_connected(Node) orelse probe(Node, Deadline) =:= ok of
        true -> send(Node, Call, Deadline);
        false -> not_delivered()
    end.

%% It connects if necessary, as the call itself would.
-spec probe(node(), remora_time:deadline()) -> ok | noconnection | timeout.
probe(Node, Deadline) ->
    try send(Node, {erlang, node, []}, Deadline) of
        _ -> ok
    catch
        error:{erpc, Why} when Why =:= noconnection; Why =:= timeout -> Why;
        _:_ -> ok % The node has answered.
    end.

send(Node, {Module, Function, Arguments}, Deadline) ->
    remora_proxy:call(Node, Module, Function, Arguments, remora_time:left(Deadline)).

is_connected(Node) -> lists:member(Node, nodes([this, connected])).

await_exit(Gate, Deadline) ->
    Monitor = monitor(process, Gate),
    receive
        {'DOWN', Monitor, _, _, _} -> true
    after remora_time:left(Deadline) -> demonitor(Monitor, [flush])
    end.

-spec not_delivered() -> no_return().
not_delivered() -> error({erpc, not_delivered}).
