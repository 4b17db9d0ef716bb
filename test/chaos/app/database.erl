%% Stands in for an application's connection pool. As in a pool, a query outlives the process that made it.
-module(database).

-export([start_link/0, query/2]).
-export([stall_write/3, finish_stalled_write/0]).

start_link() ->
    Connection = connect(?MODULE),
    link(Connection),
    {ok, Connection}.

%% Returns the rows, whose columns must be bigints. The first parameter is the name of the account.
query(Sql, [Name | _] = Parameters) ->
    {ok, _Command, idle, _Columns, Rows} =
        case persistent_term:get({stalled, Name}, false) of
            false -> pgsql:pquery(?MODULE, Sql, Parameters);
            Condition -> pgsql:pquery(stalled_connection, with_condition(Condition, Sql), Parameters)
        end,
    [lists:map(fun({int8, Digits}) -> binary_to_integer(Digits) end, Row) || Row <- Rows].

%% Runs Write in another process, and returns once the account's query waits in a connection that has stalled.
stall_write(Name, Condition, Write) ->
    Connection = connect(stalled_connection),
    ok = sys:suspend(Connection),
    persistent_term:put({stalled, Name}, Condition),
    spawn(Write),
    await_query(Connection),
    persistent_term:erase({stalled, Name}).

%% The connection handles its requests in order, so the write is done when it has closed.
finish_stalled_write() ->
    Connection = whereis(stalled_connection),
    unregister(stalled_connection),
    ok = sys:resume(Connection),
    pgsql:terminate(Connection) =:= ok.

await_query(Connection) ->
    case process_info(Connection, message_queue_len) of
        {message_queue_len, 0} -> timer:sleep(10), await_query(Connection);
        _ -> ok
    end.

%% The weaker conditions still mention each parameter, because PostgreSQL needs its type.
with_condition(recipe, Sql) -> Sql;
with_condition(token_only, Sql) -> replace(Sql, "version = $3", "$3::bigint IS NOT NULL");
with_condition(none, Sql) -> replace(with_condition(token_only, Sql), "token = $2", "$2::bigint IS NOT NULL").

replace(Text, Old, New) ->
    [Before, After] = string:split(Text, Old),
    Before ++ New ++ After.

connect(Name) ->
    {ok, Connection} = pgsql:connect([{host, chaos_app:setting(database)}, {database, "postgres"}, {user, "postgres"}]),
    register(Name, Connection),
    Connection.
