%%% @doc The Erlang side of the Gleam module remora/database. A pool of pog is one of pgo, which
%%% keeps a connection whatever has happened to it. This one discards those that are of no use, and
%%% paces the logins that follow, because pgo backs off only after a login has failed.
%%% @private
-module(remora_database_ffi).

-export([query_pgo/3]).
%% These are spawned.
-export([answer/3, watch/1, close_if_silent/1]).

-define(READ_ONLY, <<"25006">>). % The server is a standby, or has been told to take no writes.
-define(TURN_MS, 1_000). % A query waits so long for its turn.
-define(STEP_MS, 50).
-define(SILENCE_MS, 5_000).
-define(IS_LOST, 1). % This cell is 1 from a lost connection until the server's next answer.
-define(CELLS, 11).

-type pace() :: probe | login | discard_idle | reconnect | watch.

%% @doc The query has a process of its own, which outlives its caller until pgo's deadline. A pool
%% crashes if the holder of a connection is killed just as that deadline passes.
-spec query_pgo(Pool :: atom(), Sql :: binary(), [binary()]) -> {ok, [binary()]} | {error, binary()}.
query_pgo(Pool, Sql, Parameters) ->
    {_, Monitor} = spawn_monitor(?MODULE, answer, [Pool, Sql, Parameters]),
    receive
        {'DOWN', Monitor, process, _, {shutdown, {?MODULE, Result}}} -> Result;
        {'DOWN', Monitor, process, _, Reason} -> result({failed, Reason})
    end.

-spec answer(atom(), binary(), [binary()]) -> no_return().
answer(Pool, Sql, Parameters) ->
    Result = try ask(Pool, Sql, Parameters)
             catch Class:Reason:Stack -> result({failed, {Class, Reason, Stack}})
             end,
    exit({shutdown, {?MODULE, Result}}).

ask(Pool, Sql, Parameters) ->
    _ = is_due(watch, Pool) andalso spawn(?MODULE, watch, [Pool]),
    case is_pid(whereis(Pool)) andalso checkout(Pool, ?TURN_MS) of
        {ok, Ref, Connection} ->
            Outcome = run(Sql, Parameters, Connection),
            atomics:put(cells(Pool), ?IS_LOST, case Outcome of {lost, _} -> 1; _ -> 0 end),
            release(Outcome, Pool, {Ref, Connection}),
            result(Outcome);
        {error, _} ->
            {error, <<"the pool has no connection; the database is unreachable, or all are busy">>};
        false ->
            {error, <<"the pool is not running; put pog's child before its users">>}
    end.

%% A pooler without its server accepts each login, and closes it at the first query. Each query
%% then costs a login, so they take turns.
checkout(Pool, Patience) ->
    case atomics:get(cells(Pool), ?IS_LOST) =:= 0 orelse is_due(login, Pool) of
        true ->
            case call(pgo, checkout, [Pool, [{queue, false}]]) of
                {error, _} -> await_connection(Pool);
                Idle -> Idle
            end;
        false when Patience > 0 ->
            timer:sleep(?STEP_MS),
            checkout(Pool, Patience - ?STEP_MS);
        false ->
            {error, no_turn}
    end.

%% pgo logs in again 2, 6 and 14 s into an outage, so one of 8 s would outlast a lease.
await_connection(Pool) ->
    Caller = self(),
    Helper = spawn(fun() -> keep_reconnecting(Pool, monitor(process, Caller)) end),
    try call(pgo, checkout, [Pool])
    after exit(Helper, kill)
    end.

keep_reconnecting(Pool, Monitor) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after ?STEP_MS ->
        _ = is_due(reconnect, Pool) andalso reconnect_one(Pool),
        keep_reconnecting(Pool, Monitor)
    end.

reconnect_one(Pool) ->
    case lists:search(fun is_backing_off/1, connections(Pool)) of
        {value, Waiting} -> gen_statem:cast(Waiting, break);
        false -> ok
    end.

%% Any process of the pool may be restarting.
connections(Pool) ->
    try
        {links, Links} = process_info(whereis(Pool), links),
        [Top] = [Pid || Pid <- Links, is_pid(Pid),
                        proc_lib:translate_initial_call(Pid) =:= {supervisor, pgo_pool_sup, 1}],
        Children = supervisor:which_children(call(pgo_pool_sup, whereis_child, [Top, connection_sup])),
        [Pid || {_, Pid, _, _} <- Children, is_pid(Pid)]
    catch _:_ -> []
    end.

is_backing_off(Pid) ->
    try element(1, sys:get_state(Pid, ?STEP_MS)) =:= disconnected
    catch exit:_ -> false % It is logging in.
    end.

%% @doc pgo pings an idle connection without a timeout, so a silent one never returns to the pool.
-spec watch(Pool :: atom()) -> ok.
watch(Pool) ->
    lists:foreach(fun(Pid) -> spawn(?MODULE, close_if_silent, [Pid]) end, connections(Pool)).

%% @doc The shutdown fails the ping, and pgo logs in again. A socket that has never received
%% anything stays, because pgo crashes if it closes during the request for TLS.
-spec close_if_silent(Connection :: pid()) -> ok.
close_if_silent(Connection) ->
    Before = received(Connection),
    try sys:statistics(Connection, get, ?SILENCE_MS) of
        _ -> ok
    catch exit:_ ->
        Silent = [Socket || {Socket, Bytes} = Count <- received(Connection),
                            Bytes > 0, lists:member(Count, Before)],
        lists:foreach(fun(Socket) -> gen_tcp:shutdown(Socket, read_write) end, Silent)
    end.

%% Under TLS, the socket belongs to the process that the connection is calling.
received(Connection) ->
    Called = [Pid || {process, Pid} <- info(Connection, monitors), is_pid(Pid)],
    [{Port, Bytes} || Pid <- [Connection | Called], Port <- info(Pid, links), is_port(Port),
                      erlang:port_info(Port, name) =:= {name, "tcp_inet"},
                      {ok, [{recv_oct, Bytes}]} <- [inet:getstat(Port, [recv_oct])]].

info(Pid, Item) ->
    case process_info(Pid, Item) of
        {Item, List} -> List;
        undefined -> []
    end.

%% With a connection of its own, the statement joins no transaction of the caller.
run(Sql, Parameters, Connection) ->
    Options = #{decode_opts => [{return_rows_as_maps, false}]},
    Query = fun() -> call(pgo, query, [Sql, Parameters, Options, Connection]) end,
    try with_socket(element(3, Connection), element(2, Connection), Query) of
        #{rows := Rows} -> {rows, Rows};
        {error, {pgsql_error, #{code := Code, message := Message}}} -> {refused, Code, Message};
        {error, Reason} when is_atom(Reason) -> {lost, Reason};
        Other -> {failed, Other}
    catch Class:Reason:Stack -> {failed, {Class, Reason, Stack}}
    end.

%% pgo makes the socket active after each query, even a closed one, and its owner crashes on
%% `tcp_closed'. A few such crashes end the pool. So the socket's messages come here meanwhile, and
%% it goes back passive. The owner stays linked to it, and ignores the closing of a TLS socket.
with_socket(Socket, Owner, Query) when is_port(Socket) ->
    hand_over(Socket, self()),
    unlink(Socket),
    try Query()
    after
        hand_over(Socket, Owner),
        flush(Socket)
    end;
with_socket(_Tls, _Owner, Query) ->
    Query().

hand_over(Socket, To) ->
    _ = inet:setopts(Socket, [{active, false}]),
    try erlang:port_connect(Socket, To)
    catch error:badarg -> true % The socket or its owner is gone.
    end.

%% Data after an answer is the server's farewell, and may end in the middle of a message.
flush(Socket) ->
    receive
        {tcp, Socket, _} -> exit(Socket, shutdown), flush(Socket);
        {tcp_closed, Socket} -> flush(Socket);
        {Tag, Socket, _} when Tag =:= tcp_error; Tag =:= 'EXIT' -> flush(Socket)
    after 0 -> ok
    end.

%% A new connection looks up the address again, which a switchover moves to the new primary. The
%% idle ones lead to the same server, and would each cost a timeout if that is silent.
release(Outcome, Pool, {Ref, Connection} = Held) ->
    Verdict = verdict(Outcome, Pool, Connection),
    IsServerBad = Verdict =:= lost orelse Verdict =:= read_only,
    case IsServerBad andalso is_due(discard_idle, Pool) of
        true -> lists:foreach(fun discard/1, [Held | take_idle(Pool)]);
        false ->
            case Verdict =:= usable orelse Verdict =:= read_only andalso not is_due(login, Pool) of
                true -> call(pgo, checkin, [Ref, Connection]);
                false -> discard(Held)
            end
    end.

verdict({lost, _}, _Pool, _Connection) -> lost;
verdict({failed, _}, _Pool, _Connection) -> broken;
verdict({refused, ?READ_ONLY, _}, _Pool, _Connection) -> read_only;
%% A standby answers a statement that only reads, such as the first one of a lease.
verdict(_Answered, Pool, Connection) ->
    Probe = <<"SELECT current_setting('transaction_read_only')">>,
    case is_due(probe, Pool) andalso run(Probe, [], Connection) of
        false -> usable;
        {rows, [{<<"off">>}]} -> usable;
        {rows, _} -> read_only;
        _ -> lost
    end.

%% Says yes to one caller, and then pauses. The pause doubles while callers keep asking.
-spec is_due(pace(), Pool :: atom()) -> boolean().
is_due(Pace, Pool) ->
    {Cell, Shortest, Longest} = pace(Pace),
    Cells = cells(Pool),
    Now = erlang:convert_time_unit(erlang:monotonic_time() - erlang:system_info(start_time),
                                   native, millisecond),
    Due = atomics:get(Cells, Cell),
    Pause = case Now - Due > Longest of
                true -> Shortest;
                false -> max(Shortest, min(Longest, 2 * atomics:get(Cells, Cell + 1)))
            end,
    Now >= Due andalso atomics:compare_exchange(Cells, Cell, Due, Now + Pause) =:= ok
        andalso atomics:put(Cells, Cell + 1, Pause) =:= ok.

%% The cell has the next time, and the one after it the last pause.
-spec pace(pace()) -> {Cell :: pos_integer(), ShortestMs :: pos_integer(), LongestMs :: pos_integer()}.
pace(probe) -> {2, 1_000, 1_000};
pace(login) -> {4, 50, 500};
pace(discard_idle) -> {6, 1_000, 4_000};
pace(reconnect) -> {8, 500, 500};
pace(watch) -> {10, 1_000, 1_000}.

cells(Pool) ->
    case persistent_term:get({?MODULE, Pool}, none) of
        none ->
            persistent_term:put({?MODULE, Pool}, atomics:new(?CELLS, [])),
            cells(Pool);
        Cells ->
            Cells
    end.

take_idle(Pool) ->
    case call(pgo, checkout, [Pool, [{queue, false}]]) of
        {ok, Ref, Connection} -> [{Ref, Connection} | take_idle(Pool)];
        {error, _} -> []
    end.

discard({Ref, Connection}) -> call(pgo_pool, disconnect, [Ref, {error, discarded}, Connection, []]).

%% The detail of a server's error and the reason of pgo's may quote the parameters.
result({rows, Rows}) ->
    case [Text || {Text} <- Rows, is_binary(Text)] of
        Texts when length(Texts) =:= length(Rows) -> {ok, Texts};
        _ -> {error, <<"the statement must return one column of text that is not NULL">>}
    end;
result({refused, Code, Message}) ->
    {error, remora_text:text([Message, " (SQLSTATE ", Code, ")"])};
result({lost, Reason}) ->
    {error, remora_text:text(["the connection was lost, or the query took over 5 s (",
                              atom_to_binary(Reason), ")"])};
result({failed, Failure}) ->
    {error, <<"pgo failed: ", (remora_failure:brief(Failure))/binary>>}.

%% The variables keep xref, Dialyzer and releases from needing pgo.
call(Module, Function, Arguments) -> apply(Module, Function, Arguments).
