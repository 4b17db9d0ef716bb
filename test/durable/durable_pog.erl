%% The shipped adapter on the real pog, in the place of durable_driver, and the cases that need it.
-module(durable_pog).

-export([start/2]).
-export([a_pool_replaces_connections_that_cannot_write/1, a_pool_replaces_closed_connections/1,
         a_query_ends_after_five_seconds/1, errors_quote_no_parameters/1,
         a_query_joins_no_transaction/1, a_pool_that_only_reads_leaves_a_standby_too/1]).

-define(POOL, pool).

-spec start(binary(), inet:port_number()) -> function().
start(Host, Port) ->
    {ok, _} = application:ensure_all_started(pgo),
    Url = iolist_to_binary(["postgres://postgres@", Host, ":", integer_to_list(Port), "/postgres"]),
    {ok, Config} = pog:url_config(?POOL, Url),
    {ok, _} = pog:start(pog:rows_as_map(Config, true)),
    Query = remora@database:pog(?POOL),
    durable_support:await(fun() -> Query(<<"SELECT $1::text">>, [<<"a">>]) =:= {ok, [<<"a">>]} end),
    Query.

-spec a_pool_replaces_connections_that_cannot_write(function()) -> nil.
a_pool_replaces_connections_that_cannot_write(Query) ->
    make_read_only(),
    await_writes(Query).

-spec a_pool_that_only_reads_leaves_a_standby_too(function()) -> nil.
a_pool_that_only_reads_leaves_a_standby_too(Query) ->
    make_read_only(),
    Read = fun(_) -> Query(<<"SHOW transaction_read_only">>, []) =:= {ok, [<<"off">>]} end,
    durable_support:await(fun() -> lists:all(Read, lists:seq(1, 30)) end).

make_read_only() ->
    [#{} = pgo:query("SET default_transaction_read_only = on", [], #{pool => ?POOL})
     || _ <- lists:seq(1, 30)].

-spec a_pool_replaces_closed_connections(function()) -> nil.
a_pool_replaces_closed_connections(Query) ->
    _ = Query(<<"SELECT pg_terminate_backend(pid)::text FROM pg_stat_activity
                 WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()">>, []),
    await_writes(Query).

%% The pool hands out its connections in turn, so this uses each of them.
await_writes(Query) ->
    Write = fun(_) -> Query(<<"DELETE FROM remora_durable_replies">>, []) =:= {ok, []} end,
    durable_support:await(fun() -> lists:all(Write, lists:seq(1, 30)) end).

-spec a_query_ends_after_five_seconds(function()) -> nil.
a_query_ends_after_five_seconds(Query) ->
    {error, <<"the connection was lost", _/binary>>} = Query(<<"SELECT pg_sleep(3600)::text">>, []),
    {ok, [<<"true">>]} = Query(<<"SELECT pg_terminate_backend(pid)::text FROM pg_stat_activity
                                  WHERE wait_event = 'PgSleep'">>, []),
    await_writes(Query).

-spec errors_quote_no_parameters(function()) -> nomatch.
errors_quote_no_parameters(Query) ->
    {error, <<"the statement must return", _/binary>>} = Query(<<"SELECT 1">>, []),
    {error, Mistyped} = Query(<<"SELECT $1::integer::text">>, [<<"secret">>]),
    {error, Refused} = Query(<<"INSERT INTO remora_durable_replies VALUES ($1)">>, [<<"secret">>]),
    {_, _} = binary:match(Refused, <<"SQLSTATE 23502">>),
    nomatch = binary:match(<<Mistyped/binary, Refused/binary>>, <<"secret">>).

-spec a_query_joins_no_transaction(function()) -> true.
a_query_joins_no_transaction(Query) ->
    Id = fun() -> {ok, [Text]} = Query(<<"SELECT txid_current()::text">>, []), Text end,
    true = pgo:transaction(?POOL, fun() -> Id() =/= Id() end, #{}).
