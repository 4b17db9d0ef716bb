%% The shipped adapter on the real pog, in the place of the URL, and the cases that need it.
-module(durable_pog).

-export([start/2]).
-export([a_pool_replaces_connections_that_cannot_write/1, a_pool_replaces_closed_connections/1,
         a_query_ends_after_five_seconds/1, errors_quote_no_parameters/1,
         a_query_joins_no_transaction/1, a_pool_that_only_reads_leaves_a_standby_too/1,
         a_pooler_without_its_server_crashes_nothing/1, a_restart_crashes_nothing/1,
         logins_to_a_standby_back_off/1, a_pool_is_back_soon_after_an_outage/1,
         a_killed_caller_holds_no_connection/1, a_pool_replaces_connections_that_stay_silent/1]).

-define(POOL, pool).
-define(LOGINS_MAX, 60). % Without pauses, there are hundreds in the same time.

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

-spec a_pooler_without_its_server_crashes_nothing(function()) -> term().
a_pooler_without_its_server_crashes_nothing(_Query) ->
    with_proxy(10, fun(Proxy, Query) ->
        durable_proxy:set(Proxy, closing),
        true = logins_under_load(Proxy, fun() -> Query(<<"SELECT 'a'">>, []) end) < ?LOGINS_MAX,
        durable_proxy:set(Proxy, open)
    end).

-spec a_restart_crashes_nothing(function()) -> term().
a_restart_crashes_nothing(_Query) ->
    with_proxy(10, fun(Proxy, _) -> durable_proxy:set(Proxy, down), durable_proxy:set(Proxy, open) end).

-spec logins_to_a_standby_back_off(function()) -> term().
logins_to_a_standby_back_off(_Query) ->
    with_proxy(10, fun(Proxy, Query) ->
        Write = <<"DO $$ BEGIN RAISE read_only_sql_transaction; END $$">>,
        true = logins_under_load(Proxy, fun() -> {error, _} = Query(Write, []) end) < ?LOGINS_MAX
    end).

%% The pool and the outage are those that a lease must ride out. pgo alone would take 6 s more.
-spec a_pool_is_back_soon_after_an_outage(function()) -> term().
a_pool_is_back_soon_after_an_outage(_Query) ->
    with_proxy(2, fun(Proxy, Query) ->
        durable_proxy:set(Proxy, down),
        {ok, _} = timer:apply_after(8_000, durable_proxy, set, [Proxy, open]),
        IsBack = fun() -> Query(<<"SELECT 'a'">>, []) =:= {ok, [<<"a">>]} end,
        true = element(1, timer:tc(durable_support, await, [IsBack])) < 11_000_000
    end).

%% The lease kills a query after as long as pgo's deadline, and the two together crash the pool.
-spec a_killed_caller_holds_no_connection(function()) -> term().
a_killed_caller_holds_no_connection(Other) ->
    with_proxy(1, fun(Proxy, Query) ->
        Logins = durable_proxy:logins(Proxy), % Behind PgBouncer, the backend's pid proves nothing.
        Caller = spawn(fun() -> Query(<<"SELECT pg_sleep(1)::text">>, []) end),
        Sleeping = <<"SELECT count(*)::text FROM pg_stat_activity WHERE wait_event = 'PgSleep' "
                     "AND query = 'SELECT pg_sleep(1)::text'">>,
        durable_support:await(fun() -> Other(Sleeping, []) =:= {ok, [<<"1">>]} end),
        exit(Caller, kill),
        {ok, [_]} = Query(<<"SELECT 'next'">>, []),
        Logins = durable_proxy:logins(Proxy)
    end).

-spec a_pool_replaces_connections_that_stay_silent(function()) -> term().
a_pool_replaces_connections_that_stay_silent(_Query) ->
    {ok, _} = application:ensure_all_started(ssl),
    Silence = fun(Proxy, _) ->
                      durable_proxy:set(Proxy, forget),
                      durable_support:await(fun() -> count_pings() =:= 2 end)
              end,
    [with_proxy(2, Tls, Silence) || Tls <- [ssl_disabled, ssl_unverified]].

count_pings() ->
    length([Pid || Pid <- processes(), {_, Stack} <- [process_info(Pid, current_stacktrace)],
                   {pgo_connection, handle_event, _, _} <- Stack]).

with_proxy(Size, Run) -> with_proxy(Size, ssl_disabled, Run).

%% Afterwards the pool must work, and have the same processes.
with_proxy(Size, Tls, Run) ->
    {ok, [[Host, Port]]} = init:get_argument(database),
    {Proxy, ProxyPort} = durable_proxy:start(Host, list_to_integer(Port)),
    Name = list_to_atom("pool_" ++ integer_to_list(ProxyPort)),
    Url = iolist_to_binary(["postgres://postgres@127.0.0.1:", integer_to_list(ProxyPort), "/postgres"]),
    {ok, Config} = pog:url_config(Name, Url),
    {ok, {started, Pool, _}} = pog:start(pog:ssl(pog:pool_size(Config, Size), Tls)),
    true = unlink(Pool),
    Query = remora@database:pog(Name),
    try
        await_writes(Query),
        Monitors = [monitor(process, Pid) || Pid <- connections(Pool)],
        Size = length(Monitors),
        _ = Run(Proxy, Query),
        await_writes(Query),
        true = lists:all(fun(Monitor) -> demonitor(Monitor, [info, flush]) end, Monitors)
    after
        exit(Pool, kill),
        exit(Proxy, kill)
    end.

connections(Pool) ->
    {links, [Top]} = process_info(Pool, links),
    Supervisor = pgo_pool_sup:whereis_child(Top, connection_sup),
    [Pid || {_, Pid, _, _} <- supervisor:which_children(Supervisor)].

%% Four callers repeat the query for 3 s.
logins_under_load(Proxy, Query) ->
    Before = durable_proxy:logins(Proxy),
    Until = erlang:monotonic_time(millisecond) + 3_000,
    Repeat = fun Repeat(N) ->
                     _ = Query(),
                     erlang:monotonic_time(millisecond) > Until orelse Repeat(N)
             end,
    _ = durable_support:in_parallel(4, Repeat),
    durable_proxy:logins(Proxy) - Before.
