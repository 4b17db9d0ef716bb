%%% @doc Sends the small calls of a native service in batches, because a VM spends more on a socket write than on a call.
%%%
%%% One batch is in flight, and the calls that arrive meanwhile form the next. The service answers a batch at once, and replies to
%%% slower calls directly, so this process keeps nothing about a call that it has sent. cnode/otp/batched_calls.hpp has the protocol.
%%% It lives as long as its connection. Without it, calls use `erpc'.
%%% @private
-module(remora_native_batcher).

-export([start/2, call/5]).
-export([init/2]).

-define(ARGUMENT_BYTES_MAX, 1024).
-define(WAITING_MAX, 1024).

-type outcome() :: {ok, term()} | {unbatched, TimeLeft :: timeout()}.
-type request() :: {Alias :: reference(), module(), atom(), [term()], Caller :: pid(), GroupLeader :: pid()}.

%% @doc Returns a monitor. The process exits with `{shutdown, unbatched}' if the service takes no batches.
-spec start(atom() | binary(), node()) -> reference().
start(Name, Node) when is_binary(Name) -> start(binary_to_atom(Name), Node);
start(Name, Node) ->
    %% The process is registered under the node's name, so a restart changes no persistent term.
    _ = [persistent_term:put({?MODULE, Key}, Node) || Atom <- [Name, Node], Key <- [Atom, atom_to_binary(Atom)]],
    {_, Monitor} = proc_lib:spawn_opt(?MODULE, init, [self(), Node], [monitor, {min_heap_size, 16_000}]),
    Monitor.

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

-spec request(pid(), module(), atom(), [term()], timeout()) -> outcome().
request(Batcher, Module, Function, Arguments, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    Alias = monitor(process, Batcher, [{alias, demonitor}]),
    Batcher ! {Alias, Module, Function, Arguments, self(), group_leader()},
    receive
        {Alias, Reason} ->
            demonitor(Alias, [flush]),
            result(Reason);
        {Alias} ->
            demonitor(Alias, [flush]),
            {unbatched, remora_time:left(Deadline)};
        {'DOWN', Alias, _, _, noproc} -> {unbatched, Timeout};
        {'DOWN', Alias, _, _, _} -> error({erpc, noconnection})
    after Timeout ->
        demonitor(Alias, [flush]),
        Batcher ! {cancel, Alias},
        receive
            {Alias, Reason} -> result(Reason);
            {Alias} -> error({erpc, timeout})
        after 0 -> error({erpc, timeout})
        end
    end.

-spec result(term()) -> {ok, term()}.
result({remora_call, return, Value}) -> {ok, Value};
result({remora_call, throw, Value}) -> throw(Value);
result({remora_call, exit, Reason}) -> exit({exception, Reason});
result({remora_call, error, Reason, Stack}) -> error({exception, Reason, Stack});
result(Reason) -> exit({signal, Reason}).

-spec init(pid(), node()) -> no_return().
init(Owner, Node) ->
    _ = monitor(process, Owner),
    try erpc:call(Node, remora, serve_batches, [self()]) of
        unbatched -> exit({shutdown, unbatched});
        Server ->
            _ = monitor(process, Server),
            _ = whereis(Node) =:= undefined orelse exit(shutdown), % Its predecessor is about to exit.
            true = register(Node, self()),
            loop(Server, idle, [], 0)
    catch
        error:{exception, undef, _} -> exit({shutdown, unbatched}); % The service was built with an earlier release.
        _:Reason -> exit({shutdown, Reason})
    end.

-spec loop(pid(), idle | busy, Newest :: [request()], non_neg_integer()) -> no_return().
loop(Server, State, Waiting, Count) ->
    receive
        {_, _, _, _, _, _} = Request when Count < ?WAITING_MAX ->
            loop(Server, State, [Request | Waiting], Count + 1);
        {Alias, _, _, _, _, _} ->
            Alias ! {Alias},
            loop(Server, State, Waiting, Count);
        Replies when is_list(Replies) ->
            lists:foreach(fun(Reply) -> element(1, Reply) ! Reply end, Replies),
            loop(Server, idle, Waiting, Count);
        {cancel, Alias} = Cancel ->
            case lists:keytake(Alias, 1, Waiting) of
                {value, _, Others} -> loop(Server, State, Others, Count - 1);
                false ->
                    _ = erlang:send(Server, Cancel, [noconnect]),
                    loop(Server, State, Waiting, Count)
            end;
        {'DOWN', _, _, _, _} -> exit(shutdown);
        _ -> loop(Server, State, Waiting, Count)
    after if State =:= idle, Count > 0 -> 0; true -> infinity end ->
        _ = erlang:send(Server, lists:reverse(Waiting), [noconnect]),
        loop(Server, busy, [], 0)
    end.
