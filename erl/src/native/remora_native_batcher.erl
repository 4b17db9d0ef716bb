%%% @doc Sends the small calls of a native service in batches, because a VM spends more on a socket write than on a call.
%%%
%%% The calls that arrive while a batch is in flight form the next one. The service answers a batch once,
%%% and sends the replies of slower calls directly to their callers, so this process keeps nothing about those.
%%% cnode/otp/batched_calls.hpp has the protocol.
%%% It lives as long as its connection. Without it, calls use `erpc'.
%%% @private
-module(remora_native_batcher).

-export([start/2, is_running/1, call/5]).
-export([init/2]).

-define(ARGUMENT_BYTES_MAX, 1024).
-define(WAITING_MAX, 1024).
-define(SECOND_BATCH_MIN, 8). % So many calls leave before the answer, to keep the service busy meanwhile.
-define(UNMONITORED_MS, 10).

-type outcome() :: {ok, term()} | {unbatched, TimeLeft :: timeout()}.
-type reply() :: {ok, term()} | {exited, term()} | {erpc, noconnection | timeout} | unbatched.
-type group() :: {module(), atom(), GroupLeader :: pid(), [{Alias :: reference(), Caller :: pid(), [term()]}]}.
-type request() :: {Alias :: reference(), module(), atom(), [term()], Caller :: pid(), GroupLeader :: pid()}.

%% @doc Returns a monitor. The process exits with `{shutdown, unbatched}' if the service takes no batches.
-spec start(atom() | binary(), node()) -> reference().
start(Name, Node) when is_binary(Name) -> start(binary_to_atom(Name), Node);
start(Name, Node) ->
    %% The process is registered under the node's name, so a restart changes no persistent term.
    _ = [persistent_term:put({?MODULE, Key}, Node) || Atom <- [Name, Node], Key <- [Atom, atom_to_binary(Atom)]],
    {_, Monitor} = proc_lib:spawn_opt(?MODULE, init, [self(), Node], [monitor, {min_heap_size, 16_000}]),
    Monitor.

%% @doc If it is, another child of this VM supervises the service.
-spec is_running(node()) -> boolean().
is_running(Node) -> whereis(Node) =/= undefined.

%% @doc Raises what `erpc:call/5' would. After `unbatched' the function has not run.
-spec call(term(), module(), atom(), [term()], timeout()) -> outcome().
call(Service, Module, Function, Arguments, Timeout)
  when is_atom(Module), is_atom(Function), is_list(Arguments),
       Timeout =:= infinity orelse is_integer(Timeout) andalso Timeout > 0 andalso Timeout =< 16#FFFFFFFF ->
    Batcher = whereis(persistent_term:get({?MODULE, Service}, undefined)),
    case is_pid(Batcher) andalso erlang:external_size(Arguments) =< ?ARGUMENT_BYTES_MAX of
        true -> request(Batcher, Module, Function, Arguments, Timeout);
        false -> {unbatched, Timeout}
    end;
call(_, _, _, _, Timeout) -> {unbatched, Timeout}.

%% A monitor costs as much as the rest of a short call, so only a longer one sets it.
-spec request(pid(), module(), atom(), [term()], timeout()) -> outcome().
request(Batcher, Module, Function, Arguments, Timeout) ->
    Alias = alias([reply]),
    Batcher ! {Alias, Module, Function, Arguments, self(), group_leader()},
    Unmonitored = min(Timeout, ?UNMONITORED_MS),
    receive
        {Alias, Reply} -> outcome(Reply, Timeout)
    after Unmonitored ->
        Deadline = remora_time:deadline(case Timeout of infinity -> infinity; _ -> Timeout - Unmonitored end),
        Monitor = monitor(process, Batcher, [{tag, Alias}]), % With one tag, the receive skips older messages.
        Reply = receive
                    {Alias, Late} -> Late;
                    {Alias, Monitor, _, _, _} -> give_up(Batcher, Alias, noconnection)
                after remora_time:left(Deadline) -> give_up(Batcher, Alias, timeout)
                end,
        demonitor(Monitor, [flush]),
        outcome(Reply, remora_time:left(Deadline))
    end.

-spec give_up(pid(), reference(), noconnection | timeout) -> reply().
give_up(Batcher, Alias, Why) ->
    _ = unalias(Alias),
    Batcher ! {cancel, Alias},
    receive {Alias, Reply} -> Reply after 0 -> {erpc, Why} end.

-spec outcome(reply(), timeout()) -> outcome().
outcome({ok, _} = Result, _) -> Result;
outcome(unbatched, TimeLeft) -> {unbatched, TimeLeft};
outcome({erpc, _} = Failure, _) -> error(Failure);
outcome({exited, {remora_call, return, Value}}, _) -> {ok, Value};
outcome({exited, {remora_call, throw, Value}}, _) -> throw(Value);
outcome({exited, {remora_call, exit, Reason}}, _) -> exit({exception, Reason});
outcome({exited, {remora_call, error, Reason, Stack}}, _) -> error({exception, Reason, Stack});
outcome({exited, Reason}, _) -> exit({signal, Reason}).

-spec init(pid(), node()) -> no_return().
init(Owner, Node) ->
    _ = monitor(process, Owner),
    try erpc:call(Node, remora, serve_batches, [self()]) of
        unbatched -> exit({shutdown, unbatched});
        Server ->
            _ = monitor(process, Server),
            _ = whereis(Node) =:= undefined orelse exit(shutdown), % Its predecessor is about to exit.
            true = register(Node, self()),
            loop(Server, [], [], 0)
    catch
        _:Reason -> exit({shutdown, Reason})
    end.

%% Sent has the batches in flight, the oldest first. Waiting has the newest call first.
-spec loop(pid(), Sent :: [[request()]], Waiting :: [request()], non_neg_integer()) -> no_return().
loop(Server, Sent, Waiting, Count) ->
    receive
        {_, _, _, _, _, _} = Request when Count < ?WAITING_MAX ->
            loop(Server, Sent, [Request | Waiting], Count + 1);
        {_, _, _, _, _, _} = Request ->
            reply([Request], [unbatched]),
            loop(Server, Sent, Waiting, Count);
        Replies when is_list(Replies), length(Sent) =:= 1 ->
            Next = send_batch(Server, Waiting), % The service works on it while the callers of this one run.
            reply(hd(Sent), Replies),
            loop(Server, Next, [], 0);
        Replies when is_list(Replies), Sent =/= [] ->
            reply(hd(Sent), Replies),
            loop(Server, tl(Sent), Waiting, Count);
        {cancel, Alias} = Cancel ->
            case lists:keytake(Alias, 1, Waiting) of
                {value, _, Others} -> loop(Server, Sent, Others, Count - 1);
                false ->
                    _ = erlang:send(Server, Cancel, [noconnect]),
                    loop(Server, Sent, Waiting, Count)
            end;
        {'DOWN', _, _, _, _} -> exit(shutdown);
        _ -> loop(Server, Sent, Waiting, Count)
    after time_to_send(Sent, Count) ->
        loop(Server, Sent ++ send_batch(Server, Waiting), [], 0)
    end.

-spec time_to_send(Sent :: [[request()]], Waiting :: non_neg_integer()) -> 0 | infinity.
time_to_send([], Waiting) when Waiting > 0 -> 0;
time_to_send([_], Waiting) when Waiting >= ?SECOND_BATCH_MIN -> 0;
time_to_send(_, _) -> infinity.

-spec send_batch(pid(), [request()]) -> Sent :: [[request()]].
send_batch(_, []) -> [];
send_batch(Server, Waiting) ->
    _ = erlang:send(Server, lists:foldl(fun group/2, [], Waiting), [noconnect]),
    [lists:reverse(Waiting)].

-spec group(request(), [group()]) -> [group()].
group({Alias, Module, Function, Arguments, Caller, Leader}, [{Module, Function, Leader, Calls} | Groups]) ->
    [{Module, Function, Leader, [{Alias, Caller, Arguments} | Calls]} | Groups];
group({Alias, Module, Function, Arguments, Caller, Leader}, Groups) ->
    [{Module, Function, Leader, [{Alias, Caller, Arguments}]} | Groups].

-spec reply([request()], [reply() | later]) -> ok.
reply([], []) -> ok;
reply([_ | Requests], [later | Replies]) -> reply(Requests, Replies);
reply([{Alias, _, _, _, _, _} | Requests], [Reply | Replies]) ->
    Alias ! {Alias, Reply},
    reply(Requests, Replies).
