%%% @doc The Erlang side of the Gleam module remora/database. A pool of pog is one of pgo, which
%%% keeps a connection whatever has happened to it. This one discards those that are of no use.
%%% @private
-module(remora_database_ffi).

-export([query_pgo/3]).

-define(READ_ONLY, <<"25006">>). % The server is a standby, or has been told to take no writes.
-define(PROBE_MS, 1_000).

-spec query_pgo(Pool :: atom(), Sql :: binary(), [binary()]) -> {ok, [binary()]} | {error, binary()}.
query_pgo(Pool, Sql, Parameters) ->
    case is_pid(whereis(Pool)) andalso call(pgo, checkout, [Pool]) of
        {ok, Ref, Connection} ->
            Outcome = run(Sql, Parameters, Connection),
            release(Outcome, Pool, {Ref, Connection}),
            result(Outcome);
        {error, _} ->
            {error, <<"the pool has no connection; the database is unreachable, or all are busy">>};
        false ->
            {error, <<"the pool is not running; put pog's child before its users">>}
    end.

%% With a connection of its own, the statement joins no transaction of the caller.
run(Sql, Parameters, Connection) ->
    Options = #{decode_opts => [{return_rows_as_maps, false}]},
    try call(pgo, query, [Sql, Parameters, Options, Connection]) of
        #{rows := Rows} -> {rows, Rows};
        {error, {pgsql_error, #{code := Code, message := Message}}} -> {refused, Code, Message};
        {error, Reason} when is_atom(Reason) -> {lost, Reason};
        Other -> {failed, Other}
    catch Class:Reason:Stack -> {failed, {Class, Reason, Stack}}
    end.

release(Outcome, Pool, {Ref, Connection} = Held) ->
    case verdict(Outcome, Pool, Connection) of
        usable -> call(pgo, checkin, [Ref, Connection]);
        bad_connection -> discard(Held);
        bad_server -> lists:foreach(fun discard/1, [Held | take_idle(Pool)])
    end.

%% A new connection looks up the address again, which a switchover moves to the new primary. The
%% idle ones lead to the same server, and would each cost a timeout if that is silent.
verdict({lost, _}, _Pool, _Connection) -> bad_server;
verdict({failed, _}, _Pool, _Connection) -> bad_connection;
verdict({refused, ?READ_ONLY, _}, _Pool, _Connection) -> bad_connection;
%% A standby answers a statement that only reads, such as the first one of a lease.
verdict(_Answered, Pool, Connection) ->
    Probe = <<"SELECT current_setting('transaction_read_only')">>,
    case is_probe_due(Pool) andalso run(Probe, [], Connection) of
        false -> usable;
        {rows, [{<<"off">>}]} -> usable;
        _ -> bad_server
    end.

is_probe_due(Pool) ->
    Period = erlang:monotonic_time(millisecond) div ?PROBE_MS,
    case persistent_term:get({?MODULE, Pool}, none) of
        none -> persistent_term:put({?MODULE, Pool}, atomics:new(1, [])) =:= ok;
        Last -> atomics:exchange(Last, 1, Period) =/= Period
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
