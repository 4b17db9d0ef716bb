%%% @doc Function calls on other nodes, through the companion, with each cause of failure told apart.
%%%
%%% A call is carried out as `erpc' does it, and with its guarantees. The caller's correlation id
%%% ({@link remora_log:set_correlation/1}) goes along, and stands in the companion's log line about the call. Beside a
%%% hidden companion, which has no connection to other VMs, the call goes straight from this VM.
%%%
%%% The function sees the joins, leaves and scope writes that the caller has made before.
-module(remora_rpc).

-export([call/4, call/5, cast/4, multicall/4, multicall/5]).
-export_type([error/0]).

%% undef: the function of the call itself is not there; one that it calls is raised. raised: what it did not catch.
%% badrpc: the node refused for another reason.
-type error() :: timeout | {nodedown, node()} | {undef, {module(), atom(), arity()}}
               | {raised, error | exit | throw, Reason :: term()} | {badrpc, term()}
               | not_running | badarg | remora_messaging:too_large().

%% @equiv call(Node, Module, Function, Args, 5_000)
-spec call(node(), module(), atom(), [term()]) -> {ok, Result :: term()} | {error, error()}.
call(Node, Module, Function, Args) -> call(Node, Module, Function, Args, remora_state:call_timeout()).

%% @doc Timeout in ms. After a timeout the function may still run.
-spec call(node(), module(), atom(), [term()], timeout()) -> {ok, Result :: term()} | {error, error()}.
call(Node, Module, Function, Args, Timeout) ->
    case check(Node, Module, Function, Args) of
        ok ->
            Began = erlang:monotonic_time(),
            Left = remora_barrier:await([Node], Timeout),
            Result = case remora_state:mode() of
                         hidden -> hd(from_this_vm([Node], Module, Function, Args, Left));
                         _ -> answer(remora_store:call_after_writes(request(Node, Module, Function, Args, Left), Left))
                     end,
            ok = remora_telemetry:call(Began, Node, {Module, Function, length(Args)}, Result),
            Result;
        {error, _} = Error -> Error
    end.

from_this_vm(Nodes, Module, Function, Args, Timeout) ->
    Answers = remora_erpc:multicall(Nodes, Module, Function, Args, Timeout),
    _ = [log_call(Node, {Module, Function, length(Args)}, Answer, Meta)
         || #{correlation := _} = Meta <- [remora_log:correlation_meta()], {Node, Answer} <- lists:zip(Nodes, Answers)],
    Answers.

log_call(Node, {Module, Function, Arity}, Answer, Meta) ->
    Outcome = case Answer of {ok, _} -> ok; {error, Reason} -> Reason end,
    Text = io_lib:format("rpc ~ts:~ts/~b on ~ts: ~0tP", [Module, Function, Arity, Node, Outcome, 8]),
    remora_door:tell(remora_door:log(debug, unicode:characters_to_binary(Text), Meta#{node => Node})).

request(Node, Module, Function, Args, Timeout) ->
    remora_door:rpc(Node, Module, Function, Args, Timeout, remora_log:correlation_meta()).

check(Node, Module, Function, Args) ->
    case is_atom(Node) andalso is_atom(Module) andalso is_atom(Function) andalso is_list(Args) of
        true -> remora_messaging:check_size(Args);
        false -> {error, badarg}
    end.

answer({ok, {ok, _} = Result}) -> Result;
answer({ok, {error, _} = Error}) -> Error;
answer({ok, Other}) -> {error, {badrpc, Other}};
answer({error, _} = Error) -> Error.

%% @doc Without an answer. `ok' means that the request is on its way. After `timeout' the function may still run.
-spec cast(node(), module(), atom(), [term()]) ->
    ok | {error, badarg | not_running | timeout | remora_messaging:too_large()}.
cast(Node, Module, Function, Args) ->
    _ = remora_barrier:await([Node], infinity),
    case {check(Node, Module, Function, Args), remora_state:mode()} of
        {ok, hidden} -> remora_proxy:cast(Node, Module, Function, Args, remora_state:call_timeout());
        {ok, _} ->
            Request = remora_door:rpc_cast(Node, Module, Function, Args, remora_log:correlation_meta()),
            case remora_store:call_after_writes(Request, remora_state:call_timeout()) of
                {ok, ok} -> ok;
                {ok, _} -> {error, badarg};
                {error, _} = Error -> Error
            end;
        {Error, _} -> Error
    end.

%% @equiv multicall(Nodes, Module, Function, Args, 5_000)
-spec multicall([node()], module(), atom(), [term()]) -> [{ok, Result :: term()} | {error, error()}].
multicall(Nodes, Module, Function, Args) -> multicall(Nodes, Module, Function, Args, remora_state:call_timeout()).

%% @doc All at once; the results in the order of the nodes.
-spec multicall([node()], module(), atom(), [term()], timeout()) -> [{ok, Result :: term()} | {error, error()}].
multicall(Nodes, Module, Function, Args, Timeout) ->
    Left = remora_barrier:await(Nodes, Timeout),
    case remora_state:mode() of
        hidden ->
            Checked = [{Node, check(Node, Module, Function, Args)} || Node <- Nodes],
            in_order(Checked, from_this_vm([Node || {Node, ok} <- Checked], Module, Function, Args, Left));
        _ -> through_companion(Nodes, Module, Function, Args, Left)
    end.

in_order([], []) -> [];
in_order([{_, ok} | Checked], [Answer | Answers]) -> [Answer | in_order(Checked, Answers)];
in_order([{_, Error} | Checked], Answers) -> [Error | in_order(Checked, Answers)].

through_companion(Nodes, Module, Function, Args, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    _ = remora_store:flush(Timeout),
    Asked = [ask(Node, Module, Function, Args, Timeout, Deadline) || Node <- Nodes],
    [answer(remora_door:receive_answer(Request, Deadline)) || Request <- Asked].

ask(Node, Module, Function, Args, Timeout, Deadline) ->
    case check(Node, Module, Function, Args) of
        ok -> remora_door:ask(request(Node, Module, Function, Args, Timeout), Deadline);
        {error, _} = Error -> Error
    end.
