%%% @doc Function calls on other nodes, through the companion, with each cause of failure told apart.
%%%
%%% A call is carried out as `erpc' does it, and with its guarantees: the function has the caller's group leader and
%%% `seq_trace' token. The caller's correlation id ({@link remora_log:set_correlation/1}) goes along, and stands in the
%%% companion's log line about the call.
%%%
%%% The call goes straight from this VM if the companion is hidden, is restarting, has not answered for about a second, or
%%% is not connected to the node. A call that follows a cast takes that cast's route. {@link call/5} to this VM does not
%%% leave it.
%%%
%%% No call is sent twice. One that is in flight through a companion that is lost returns
%%% `{badrpc, companion_down}', and may have run.
%%%
%%% The function sees the joins, leaves and scope writes that the caller has made before.
-module(remora_rpc).

-export([call/4, call/5, cast/4, multicall/4, multicall/5]).
-export_type([error/0]).

%% undef: the function of the call itself is not there; one that it calls is raised. raised: what it did not catch.
%% badrpc: any other failure, such as {signal, Reason} for a function that an exit signal has ended.
%% Only undef, not_running, badarg and too_large mean that the function has not run.
-type error() :: timeout | {nodedown, node()} | {undef, {module(), atom(), arity()}}
               | {raised, error | exit | throw, Reason :: term()} | {badrpc, term()}
               | not_running | badarg | remora_messaging:too_large().

-define(ARITY_MAX, 255).

-record(call, {
    module :: module(),
    function :: atom(),
    args :: [term()],
    deadline = infinity :: remora_time:deadline()
}).

%% @equiv call(Node, Module, Function, Args, 5_000)
-spec call(node(), module(), atom(), [term()]) -> {ok, Result :: term()} | {error, error()}.
call(Node, Module, Function, Args) -> call(Node, Module, Function, Args, remora_state:call_timeout()).

%% @doc Timeout in ms. After a timeout the function may still run.
-spec call(node(), module(), atom(), [term()], timeout()) -> {ok, Result :: term()} | {error, error()}.
call(Node, Module, Function, Args, Timeout) ->
    case check(Node, Module, Function, Args) of
        ok ->
            Began = erlang:monotonic_time(),
            Call = #call{module = Module, function = Function, args = Args},
            Result = remora_rpc_route:note_result(Node, run(Node, Call, Timeout)),
            ok = remora_telemetry:call(Began, Node, {Module, Function, length(Args)}, Result),
            Result;
        {error, _} = Error -> Error
    end.

run(Node, #call{module = Module, function = Function, args = Args} = Call, Timeout)
  when Node =:= node(), length(Args) =< ?ARITY_MAX ->
    Run = fun() -> remora_own_rpc:call({Module, Function, Args}, Timeout) end,
    case remora_state:is_running() of
        true -> logged(Node, Call, remora_trace:keep_token(Run));
        false -> {error, not_running}
    end;
run(Node, Untimed, Timeout) ->
    Deadline = remora_time:deadline(remora_barrier:await([Node], Timeout)),
    Call = Untimed#call{deadline = Deadline},
    Send = fun() -> send(request(Node, Call), Deadline) end,
    complete(Node, Call, offer(route_to(Node, route(Deadline), Deadline), Send, Deadline)).

route(Deadline) -> (remora_mode:current()):route(Deadline).

%% A call follows the caller's casts.
route_to(_Node, {error, _} = Error, _Deadline) -> Error;
route_to(Node, Route, Deadline) ->
    case {remora_rpc_route:after_casts(Node, Deadline), remora_rpc_route:companion_dials(Node)} of
        {companion, _} -> companion_after_casts;
        {this_vm, _} -> this_vm;
        {any, true} -> companion;
        {any, false} -> Route
    end.

%% Returns `not_sent' if this VM has to make the call itself.
offer(Route, Send, Deadline) when Route =:= companion; Route =:= companion_after_casts ->
    %% A silent companion may still hold the caller's casts.
    IsTried = Route =:= companion_after_casts orelse remora_state:is_responsive(),
    case IsTried andalso Send() of
        false -> not_sent;
        full -> remora_door:again(Deadline, fun() -> offer(Route, Send, Deadline) end);
        Outcome -> Outcome
    end;
offer(this_vm, _Send, _Deadline) -> not_sent;
offer({error, _} = Error, _Send, _Deadline) -> Error.

send(Request, Deadline) -> sent(remora_door:try_call(Request, remora_time:left(Deadline))).

%% A caller may retry on `not_running', and the companion may have passed this request on.
sent({error, not_running}) -> {error, {badrpc, companion_down}};
sent(Outcome) -> Outcome.

%% Makes the call from this VM unless the companion has answered it.
complete(_Node, _Call, {_, _} = Answered) ->
    answer(Answered);
complete(Node, Call, Unsent) ->
    remora_replies:with_tag(fun(Tag) -> result(Tag, Node, Call, fall_back(Tag, Node, Call, Unsent)) end).

fall_back(Tag, Node, #call{module = Module, function = Function, args = Args}, not_sent) ->
    {from_this_vm, remora_erpc:request(Tag, Node, {Module, Function, Args})};
fall_back(_Tag, _Node, _Call, Outcome) -> Outcome.

result(Tag, Node, #call{deadline = Deadline} = Call, {from_this_vm, Request}) ->
    logged(Node, Call, remora_trace:keep_token(fun() -> remora_erpc:await(Tag, Request, Deadline) end));
result(_Tag, _Node, _Call, Outcome) -> answer(Outcome).

logged(Node, Call, Answer) ->
    _ = [log_call(Node, Call, Answer, Meta) || #{correlation := _} = Meta <- [remora_log:correlation_meta()]],
    Answer.

log_call(Node, #call{module = Module, function = Function, args = Args}, Answer, Meta) ->
    Outcome = case Answer of {ok, _} -> ok; {error, Reason} -> Reason end,
    Text = io_lib:format("rpc ~ts:~ts/~b on ~ts: ~0tP", [Module, Function, length(Args), Node, Outcome, 8]),
    remora_door:tell(remora_door:log(debug, unicode:characters_to_binary(Text), Meta#{node => Node})).

request(Node, #call{module = Module, function = Function, args = Args, deadline = Deadline}) ->
    remora_shim:rpc(remora_door:deferred(), Node, Module, Function, Args, remora_time:left(Deadline), meta(Node)).

meta(Node) ->
    (remora_log:correlation_meta())#{group_leader => group_leader(),
                                    dial => remora_rpc_route:companion_dials(Node),
                                    after_casts => remora_rpc_route:companion_has_casts(Node)}.

check(Node, Module, Function, Args) ->
    case is_atom(Node) andalso is_atom(Module) andalso is_atom(Function) andalso is_list(Args) of
        true -> remora_messaging:check_size(Args);
        false -> {error, badarg}
    end.

answer({ok, {ok, _} = Result}) -> Result;
answer({ok, {error, _} = Error}) -> Error;
answer({ok, Other}) -> {error, {badrpc, Other}};
answer({error, _} = Error) -> Error.

%% @doc As `erpc:cast/4': `ok' means that the request is on its way, and the caller waits while the
%% connection is full. Its casts begin in order, and before its later calls.
-spec cast(node(), module(), atom(), [term()]) ->
    ok | {error, badarg | not_running | remora_messaging:too_large()}.
cast(Node, Module, Function, Args) when length(Args) =< ?ARITY_MAX ->
    _ = remora_barrier:await([Node], infinity),
    case {check(Node, Module, Function, Args), remora_state:is_running()} of
        {ok, true} -> cast(remora_rpc_route:for_cast(Node), Node, Module, Function, Args);
        {ok, false} -> {error, not_running};
        {{error, _} = Error, _} -> Error
    end;
cast(_Node, _Module, _Function, _Args) ->
    {error, badarg}.

-spec cast(remora_rpc_route:route(), node(), module(), atom(), [term()]) -> ok | {error, badarg}.
cast(this_vm, Node, Module, Function, Args) ->
    ok = remora_rpc_route:note_cast(Node, this_vm),
    erpc:cast(Node, Module, Function, Args);
cast(companion, Node, Module, Function, Args) ->
    ok = remora_rpc_route:note_cast(Node, companion),
    Meta = meta(Node),
    Request = remora_shim:rpc_cast(remora_door:deferred(), Node, Module, Function, Args, Meta),
    Send = fun() -> remora_door:try_call(Request, infinity) end,
    case offer(companion_after_casts, Send, infinity) of
        not_sent -> cast(this_vm, Node, Module, Function, Args);
        {ok, ok} -> ok;
        {ok, _} -> {error, badarg};
        {error, not_running} -> ok % It may have left, as on a connection that is lost.
    end.

%% @equiv multicall(Nodes, Module, Function, Args, 5_000)
-spec multicall([node()], module(), atom(), [term()]) -> [{ok, Result :: term()} | {error, error()}].
multicall(Nodes, Module, Function, Args) -> multicall(Nodes, Module, Function, Args, remora_state:call_timeout()).

%% @doc All at once; the results in the order of the nodes.
-spec multicall([node()], module(), atom(), [term()], timeout()) -> [{ok, Result :: term()} | {error, error()}].
multicall(Nodes, Module, Function, Args, Timeout) ->
    Deadline = remora_time:deadline(remora_barrier:await(Nodes, Timeout)),
    Call = #call{module = Module, function = Function, args = Args, deadline = Deadline},
    Route = route(Deadline),
    remora_replies:with_tag(fun(Tag) -> call_each(Tag, Nodes, Call, Route) end).

call_each(Tag, Nodes, Call, Route) ->
    Begun = [{Node, ask(Tag, Node, Call, Route)} || Node <- Nodes],
    Outcomes = collect(Tag, maps:from_list([{Ref, Node} || {Node, {asked, Ref}} <- Begun]), Call),
    [remora_rpc_route:note_result(Node, result(Tag, Node, Call, maps:get(State, Outcomes, State)))
     || {Node, State} <- Begun].

ask(Tag, Node, #call{module = Module, function = Function, args = Args, deadline = Deadline} = Call, Route) ->
    Send = fun() -> remora_door:try_ask(Tag, request(Node, Call)) end,
    case check(Node, Module, Function, Args) of
        ok -> fall_back(Tag, Node, Call, offer(route_to(Node, Route, Deadline), Send, Deadline));
        {error, _} = Error -> Error
    end.

%% Answers are taken as they arrive, so that a call which the companion hands back does not wait for a slow one.
collect(_Tag, Pending, _Call) when map_size(Pending) =:= 0 -> #{};
collect(Tag, Pending, #call{deadline = Deadline} = Call) ->
    {Ref, Outcome} = remora_trace:keep_token(fun() -> remora_door:receive_any(Tag, Pending, Deadline) end),
    {Node, Others} = maps:take(Ref, Pending),
    Next = fall_back(Tag, Node, Call, sent(Outcome)),
    (collect(Tag, Others, Call))#{{asked, Ref} => Next}.
