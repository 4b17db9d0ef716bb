%% postgres_url_SUITE: the program reaches Debian's PostgreSQL by a URL, with TLS and SCRAM: for
%% statements, for `remora migrate' and for the lease. It needs root. Each case has a new schema.
-module(postgres_url_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(remora_ct, [peer/2, rcall/4, wait_until/2]).
-import(postgres_server, [sql/2]).

-define(WAIT, 60_000).
-define(IS_RELEASED, "SELECT is_released FROM remora_leases WHERE name = 'shop'").

%% The roots of the other releases do not see the server's files. test/durable uses a URL on a newer OTP.
all() -> [{group, list_to_atom("otp" ++ erlang:system_info(otp_release))}].
groups() -> remora_ct:groups(cases()).
suite() -> [{timetrap, {minutes, 5}}].
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).

cases() ->
    [urls_reach_the_server, failures_have_the_reason, bad_urls_are_refused, statements,
     mistakes_are_named, system_roots_verify, a_url_without_tls_needs_no_roots,
     errors_have_their_sqlstate, a_small_plan_is_shared, spares_wait_for_the_next_burst,
     spares_leave_room, a_silent_spare_closes_alone, dead_spares_fail_no_statement,
     slow_spares_fail_no_statement, a_login_stalls_no_statement, logins_have_one_limit, connect_timeouts,
     slow_links_work, connections_are_replaced, migrations_repeat, only_a_new_lease_is_released,
     new_objects_are_private, an_upgrade_keeps_rights, the_manuals_grants_suffice,
     a_schema_of_their_own, the_companion_releases, settings_of_the_program, statements_do_not_pile_up,
     commits_as_configured, an_outage_logs_little, a_follower_reports_its_failures].

init_per_group(Group, Config) ->
    case remora_ct:start_group(Group, Config, shim_ct:peers(?MODULE, 1)) of
        {skip, _} = Skip -> Skip;
        Started ->
            Db = postgres_server:create(),
            [{db, Db#{pooled => postgres_server:start_pooler(Db)}} | Started]
    end.

end_per_group(_, Config) ->
    postgres_server:remove(db(Config)),
    remora_ct:stop_group(Config).

init_per_testcase(_, Config) ->
    sql(db(Config), "SET client_min_messages = error; DROP SCHEMA public CASCADE; "
                    "CREATE SCHEMA public AUTHORIZATION app; ALTER ROLE app RESET ALL; "
                    "ALTER ROLE app CONNECTION LIMIT -1; ALTER DATABASE postgres CONNECTION LIMIT -1"),
    Config.

end_per_testcase(_, Config) ->
    stop_program(),
    catch shim_ct:stop(peer(1, Config)).

%% ---- Statements, from this VM, which has no name ------------------------------------------------

urls_reach_the_server(Config) ->
    #{url := Verified, pooled := Pooled, dir := Dir} = Db = db(Config),
    {ok, Listener} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}]),
    {ok, Silent} = inet:port(Listener),
    Urls = [Verified, Verified ++ "\r\n", Pooled,
            "postgresql://app:PASSWORD@[::1]:PORT/postgres?sslmode=disable",
            "postgres://%61pp:PASSWORD@/postgres?port=PORT&host=" ++ Dir,
            "postgres://app:PASSWORD@db.invalid:PORT/postgres?hostaddr=127.0.0.1",
            "host=localhost port=PORT user=app password=PASSWORD dbname=postgres",
            lists:concat(["postgres://app:PASSWORD@127.0.0.1:", remora_ct:free_port(), ",127.0.0.1:",
                          Silent, ",localhost:PORT/postgres?connect_timeout=2"])],
    [?assertEqual({Url, {ok, [<<"app">>]}}, {Url, query(filled(Url, Db), "SELECT user")})
     || Url <- Urls].

failures_have_the_reason(Config) ->
    #{url := Url, password := Password} = Db = db(Config),
    sql(Db, "CREATE DATABASE frozen"),
    sql(Db, "ALTER DATABASE frozen SET default_transaction_read_only = on"),
    [begin
         {error, Text} = query(string:replace(Url, Old, New), "SELECT 1"),
         says(Text, Words, Db)
     end || {Old, New, Words} <- [{Password, Password ++ "2", "password authentication failed"},
                                  {"localhost", "127.0.0.1", "does not match host name"},
                                  {"/postgres?", "/absent?", "\"absent\" does not exist"},
                                  {"/postgres?", "/frozen?", "standby or read-only"}]].

bad_urls_are_refused(Config) ->
    Db = db(Config),
    Good = "postgres://app:PASSWORD@localhost:PORT/postgres",
    Malformed = ["ecto://app:PASSWORD@localhost/db", "postgres://app:PASSWORD%zz@localhost/db",
                 "postgres://app:a@PASSWORD@localhost/db", "postgres://app:1/PASSWORD@localhost/db",
                 "postgres://app:a@b?PASSWORD=c@localhost/db", "postgres://app:PASSWORD@[::1/db",
                 "postgres://app:PASSWORD", "password=a PASSWORD", Good ++ [0],
                 "postgres://localhost/db&password=PASSWORD", "postgres:///db?password=a&PASSWORD=b"],
    Named = [{Good ++ "?" ++ Key ++ "=" ++ Value, Key}
             || {Key, Value} <- [{"pool_size", "2"}, {"sslmode", "sure"}, {"service", "a"},
                                 {"gssencmode", "require"}, {"target_session_attrs", "standby"},
                                 {"client_encoding", "LATIN1"}, {"connect_timeout", "soon"}]],
    {ok, _} = shim_ct:start(peer(1, Config)),
    [begin
         Url = filled(Template, Db),
         {error, Text} = remora_postgres:check(fun() -> Url end),
         says(Text, Words, Db),
         ?assertEqual({error, {election_option, postgres_lease, Text}},
                      election(peer(1, Config), start_service, [#{postgres_lease => {shop, Url}}]))
     end || {Template, Words} <- [{" ", "empty"} | Named] ++ [{U, "malformed"} || U <- Malformed]],
    {error, {election_option, postgres_lease, Swapped}} =
        election(peer(1, Config), start_service, [#{postgres_lease => {filled(Good, Db), "shop"}}]),
    says(Swapped, "must not be a URL", Db),
    Lease = #{postgres_lease => {shop, filled(Good, Db)}},
    [says(io_lib:format("~0p", [Term]), "postgres_lease", Db)
     || Term <- [remora:child_spec(#{election => Lease}), remora_options:check(Lease),
                 remora_options:check([{election, maps:to_list(Lease)}])]].

mistakes_are_named(Config) ->
    Db = db(Config),
    [begin
         {error, Text} = remora_postgres:check(fun() -> filled(Url, Db) end),
         says(Text, Words, Db)
     end || {Url, Words} <- [{"'postgres://app:PASSWORD@localhost/db?sslmode=require'", "quote"},
                             {"ecto://app:PASSWORD@localhost/db?ssl=true", "scheme"},
                             {"app:PASSWORD@localhost/db?sslmode=require", "postgres://USER"},
                             {"postgres://app:PASSWORD@localhost/db?port=1&amp;x=1", "amp;x"},
                             {"host=localhost unheard_of=1 password=PASSWORD", "unheard_of"},
                             {"postgres:///db?ssl_mode=require&password=PASSWORD", "ssl_mode"},
                             {"host=localhost password=a PASSWORD=b", "not shown"},
                             {"postgres://app:PASSWORD@localhost/db?options=-ca=b", "%3D"},
                             {"user=app host= password=PASSWORD", "value of host"},
                             {"host=localhost user= password=PASSWORD", "value of user"},
                             {"host=localhost;user=app;Password=PASSWORD", "value of host"},
                             {"host=app:PASSWORD@localhost", "value of host"},
                             {"dbname=postgres://app:PASSWORD@localhost/db", "value of dbname"}]].

system_roots_verify(Config) ->
    #{certificate := Certificate, dir := Dir} = Db = db(Config),
    "" = os:cmd(["cd ", Dir, " && mkdir roots && cp server.crt roots && openssl rehash roots"]),
    Trusted = [{"SSL_CERT_FILE", Certificate}],
    [begin
         Url = filled(["postgres://app:PASSWORD@", Host, ":PORT/postgres?sslrootcert=system"], Db),
         {_, Text} = migrate(Db#{url := binary_to_list(Url)}, ["--durable"], Variables),
         says(Text, Words, Db)
     end || {Host, Variables, Words} <-
                [{"localhost", Trusted, "up to date"},
                 {"localhost", [{"SSL_CERT_DIR", Dir ++ "/roots"}], "up to date"},
                 {"localhost", [], "certificate verify failed"},
                 {"127.0.0.1", Trusted, "does not match host name"},
                 {"localhost", [{"PGSSLMODE", "disable"} | Trusted], "needs sslmode=verify-full"},
                 {"localhost", [{"PGSSLMODE", "require"} | Trusted], "up to date"},
                 {"localhost", [{"PGSSLMODE", "prefer"}], "certificate verify failed"},
                 {"127.0.0.1", [{"PGSSLMODE", "require"} | Trusted], "does not match host name"},
                 {"localhost", [{"PGREQUIREAUTH", "scram-sha-256"} | Trusted], "up to date"},
                 {"localhost", [{"PGREQUIREAUTH", "md5"} | Trusted], "require"},
                 {"localhost", [{"SSL_CERT_FILE", "/none"}, {"SSL_CERT_DIR", "/none"}], "no root"}]].

a_url_without_tls_needs_no_roots(Config) ->
    Db = db(Config),
    [begin
         Url = filled(["postgres://app:PASSWORD@localhost:PORT/postgres", Query], Db),
         Variables = [{"PGSSLROOTCERT", "system"}],
         {_, Text} = migrate(Db#{url := binary_to_list(Url)}, ["--durable"], Variables),
         says(Text, Words, Db)
     end || {Query, Words} <- [{"?sslmode=disable", "up to date"},
                               {"?sslmode=disable&sslrootcert=system", "contradicts"},
                               {"", "certificate verify failed"}]].

errors_have_their_sqlstate(Config) ->
    #{url := Url} = db(Config),
    Sql = <<"SELECT 'could not serialize access (SQLSTATE 40001)'::int">>,
    {error, {Text, <<"22P02">>}} = remora_postgres:run(fun() -> list_to_binary(Url) end, Sql, []),
    [?assertEqual(Sqlstate, remora_sqlstate:of_text(Supplied))
     || {Supplied, Sqlstate} <- [{Text, <<"22P02">>},
                                 {<<"localhost:42501, port 40001 refused">>, <<>>},
                                 {<<"PostgresqlError(\"42501\")">>, <<"42501">>},
                                 {<<"canceling statement due to lock timeout">>, <<"55P03">>},
                                 {<<"could not serialize access">>, <<"40001">>}]].

%% The pool works with what it gets. Under a light load it then leaves the rest to others, even if
%% its few statements always come together.
a_small_plan_is_shared(Config) ->
    #{url := Url} = Db = db(Config),
    limit_sessions(Db, "ROLE app", 4),
    {ok, _} = query(Url, "SELECT 1"),
    wait_until(fun() ->
                   ?assertEqual([{ok, [<<"1">>]}], together(Url, 8, "SELECT 1 FROM pg_sleep(0.2)")),
                   sessions(Db) =/= 1
               end, ?WAIT),
    wait_until(fun() -> [{ok, _}] = together(Url, 4, "SELECT 1"), sessions(Db) =:= 1 end, ?WAIT).

%% The pause is longer than a connection takes to count as spare. Behind the pooler, the first few
%% may close before one of them proves the mode.
spares_wait_for_the_next_burst(Config) ->
    #{url := Url, pooled := Pooled} = db(Config),
    [burst(One) || One <- [Url, Pooled]],
    timer:sleep(8_000),
    ?assertEqual(10, sockets_to(Url)),
    ?assert(sockets_to(Pooled) > 2).

%% Nine connections and a lease's would fill the plan without any refusal. Each wait is shorter than
%% a spare connection lasts where there is room.
spares_leave_room(Config) ->
    #{url := Url, pooled := Pooled} = Db = db(Config),
    [begin
         limit_sessions(Db, Limited, 10),
         wait_until(fun() -> together(Url, 9, "SELECT 1 FROM pg_sleep(0.2)"), sessions(Db) >= 9 end, ?WAIT),
         wait_until(fun() -> sessions(Db) < 5 end, ?WAIT),
         stop_program(),
         limit_sessions(Db, Limited, -1)
     end || Limited <- ["ROLE app", "DATABASE postgres"]],
    %% Neither a pooler in session mode nor a proxy shows its limit. This proxy takes three connections.
    Count = atomics:new(1, []),
    Proxied = through([#{delay => fun() -> atomics:add_get(Count, 1, 1) =< 3 orelse exit(normal), 0 end}], Db),
    burst(string:replace(Pooled, "/postgres?", "/session?")),
    await_answer(Proxied),
    wait_until(fun() -> together(Proxied, 9, "SELECT 1 FROM pg_sleep(0.2)"), atomics:get(Count, 1) > 3 end, ?WAIT),
    wait_until(fun() -> sockets_to(Pooled) =< 1 andalso sockets_to(Proxied) =< 1 end, ?WAIT).

a_silent_spare_closes_alone(Config) ->
    #{url := Url} = db(Config),
    Backend = "SELECT pg_backend_pid()",
    First = query(Url, Backend),
    Others = fun() -> together(Url, 2, Backend ++ " FROM pg_sleep(0.5)") -- [First] end,
    [{ok, [Spare]}] = wait_until(fun() -> Found = Others(), Found =/= [] andalso Found end, ?WAIT),
    [] = os:cmd("kill -STOP " ++ binary_to_list(Spare)),
    try
        wait_until(fun() -> ?assertEqual(First, query(Url, Backend)), sockets_to(Url) =:= 1 end, ?WAIT),
        ?assertEqual(First, query(Url, Backend))
    after
        os:cmd("kill -CONT " ++ binary_to_list(Spare))
    end.

%% Only the oldest connection is used without a check, as if the pool had no others.
dead_spares_fail_no_statement(Config) ->
    #{url := Url} = Db = db(Config),
    Resume = pause_spares(Db),
    try
        Answers = at_once(fun(_) -> query(Url, "SELECT 1") end, lists:seq(1, 30)),
        ?assertMatch(Errors when length(Errors) =< 1, [Error || {error, _} = Error <- Answers])
    after
        Resume()
    end.

slow_spares_fail_no_statement(Config) ->
    #{url := Url} = Db = db(Config),
    Resume = pause_spares(Db),
    spawn_link(fun() -> timer:sleep(1_000), Resume() end),
    ?assertEqual([{ok, [<<"1">>]}], together(Url, 30, "SELECT 1 FROM pg_sleep(0.3)")).

pause_spares(#{url := Url} = Db) ->
    burst(Url),
    timer:sleep(6_000),
    Backends = sql(Db, "SELECT string_agg(pid::text, ' ') FROM pg_stat_activity WHERE usename = 'app'"),
    [] = os:cmd("kill -STOP " ++ Backends),
    %% An answer of the last half second counts as a check.
    timer:sleep(600),
    fun() -> os:cmd("kill -CONT " ++ Backends) end.

%% A pipe in place of the roots holds a login for as long as the case likes.
a_login_stalls_no_statement(Config) ->
    #{dir := Dir} = Db = db(Config),
    Shell = fun(Command) -> "" = os:cmd(["cd ", Dir, " && ", Command]) end,
    Url = filled(["postgres://app:PASSWORD@localhost:PORT/postgres?sslmode=verify-full&sslrootcert=", Dir, "/link"], Db),
    Shell("mkfifo pipe && ln -s server.crt link"),
    {ok, _} = query(Url, "SELECT 1"),
    Shell("ln -sf pipe link"),
    Burst = erpc:send_request(node(), fun() -> together(Url, 3, "SELECT 1 FROM pg_sleep(0.3)") end),
    {ok, Pipe} = file:open(Dir ++ "/pipe", [write, raw]),
    ?assertEqual([{ok, [<<"1">>]}], erpc:receive_response(Burst)),
    %% The read holds up neither another login nor the program's exit.
    await_answer(maps:get(url, Db)),
    Program = program(),
    stop_program(),
    shim_ct:gone(#{os_pid => Program}),
    ok = file:close(Pipe).

%% Each URL has a pool. The servers come back slow, and no statement waits for as long as a login takes.
logins_have_one_limit(Config) ->
    Db = db(Config),
    Table = ets:new(link, []),
    ets:insert(Table, {delay, infinity}),
    Link = #{delay => fun() -> ets:lookup_element(Table, delay, 2) end},
    Urls = [{through(lists:duplicate(Count, Link), Db), Count} || Count <- [1, 30]],
    ok = remora_postgres:check(fun() -> list_to_binary(maps:get(url, Db)) end),
    Hasty = fun(Url) ->
                Ask = fun(Ms) -> gen_server:call(remora_postgres, {fun() -> Url end, {<<"SELECT 1">>, [], Ms}}, ?WAIT) end,
                lists:member({ok, [<<"1">>]}, at_once(Ask, lists:seq(5, 100, 5)))
            end,
    at_once(fun({Url, Addresses}) ->
                [false = Hasty(Url) || _ <- lists:seq(1, 20)],
                %% An attempt that has been ended may take a moment to close.
                wait_until(fun() -> false = Hasty(Url), sockets_to(Url) =< 10 * Addresses end, 5_000)
            end, Urls),
    ets:insert(Table, {delay, 3_000}),
    at_once(fun({Url, _}) -> wait_until(fun() -> Hasty(Url) end, ?WAIT) end, Urls).

%% Before version 17, libpq takes one second for two.
connect_timeouts(Config) ->
    Db = db(Config),
    {match, [Version]} = re:run(os:cmd("psql --version"), "\\d+", [{capture, first, list}]),
    Url = fun(Timeout, Delay) -> [through([#{delay => Delay}], Db), "?connect_timeout=", Timeout] end,
    Patient = [{"0", 2_100}, {"-1", 2_100}, {"%20+9%20", 2_100}] ++ [{"1", 1_100} || list_to_integer(Version) < 17],
    at_once(fun await_answer/1, [Url(Timeout, Delay) || {Timeout, Delay} <- Patient]),
    ?assertMatch({error, _}, query(Url("1", 2_100), "SELECT 1")).

slow_links_work(Config) ->
    Db = db(Config),
    Slow = #{delay => 3_000},
    Silent = #{delay => infinity},
    Logins = [through(Links, Db) || Links <- [[Slow, Slow, Slow], [Silent, Slow, Slow], lists:duplicate(30, Slow),
                                              lists:duplicate(12, Silent) ++ [Slow],
                                              lists:duplicate(30, #{delay => 8_000})]],
    at_once(fun await_answer/1, Logins),
    %% Each takes longer than a statement may be silent.
    Narrow = through([#{rate => 200}], Db),
    Large = binary:copy(<<"x">>, 1_800_000),
    ?assert([{ok, [Large]}, {ok, [<<"x">>]}] =:=
                at_once(fun({Sql, Parameter}) -> query(Narrow, Sql, [Parameter]) end,
                        [{"SELECT repeat($1, 1800000)", <<"x">>}, {"SELECT left($1, 1)", Large}])).

statements(Config) ->
    #{url := Url} = Db = db(Config),
    Large = binary:copy(<<"é'\\"/utf8>>, 2_000_000),
    ?assert({ok, [Large]} =:= query(Url, "SELECT $1::text", [Large])),
    ?assertEqual({ok, []}, query(Url, "SELECT 1 WHERE false")),
    ?assertEqual({error, <<"division by zero (SQLSTATE 22012)">>}, query(Url, "SELECT 1 / 0")),
    [?assertMatch({error, _}, query(Url, Sql, Parameters))
     || {Sql, Parameters} <- [{"SELECT NULL", []}, {"SELECT 1, 2", []}, {"SELECT $1::text", [<<0>>]}]],
    Numbers = [integer_to_binary(N) || N <- lists:seq(1, 30)],
    ?assertEqual([{ok, [N]} || N <- Numbers],
                 at_once(fun(N) -> query(Url, "SELECT $1::text FROM pg_sleep(0.1)", [N]) end, Numbers)),
    Sessions = sql(Db, "SELECT count(*) FROM pg_stat_activity WHERE query LIKE '%pg_sleep(0.1)'"),
    ?assert(list_to_integer(Sessions) =< 10).

connections_are_replaced(Config) ->
    #{url := Url} = Db = db(Config),
    Backend = fun() ->
                  {ok, [Pid]} = query(Url, "SELECT pg_backend_pid()"),
                  binary_to_list(Pid)
              end,
    ?assertEqual(Backend(), Backend()),
    postgres_server:restart(Db),
    Silent = Backend(),
    [] = os:cmd("kill -STOP " ++ Silent),
    Late = query(Url, "SELECT 1"),
    [] = os:cmd("kill -CONT " ++ Silent),
    ?assertEqual({error, <<"the database did not answer in time">>}, Late),
    ?assertNotEqual(Silent, Backend()),
    {ok, []} = query(Url, "SET default_transaction_read_only = on"),
    ?assertMatch([{error, _}, {ok, []}], [query(Url, "CREATE TABLE t ()") || _ <- [1, 2]]),
    [begin
         [] = os:cmd(lists:concat(["kill -", Signal, " ", program()])),
         await_answer(Url)
     end || Signal <- ["KILL", "STOP"]].

%% ---- remora migrate -----------------------------------------------------------------------------

migrations_repeat(Config) ->
    #{url := Url} = Db = db(Config),
    sql(Db, "ALTER ROLE app SET default_transaction_isolation = serializable"),
    Name = "it's \\ $migration$",
    Flags = ["--lease", Name, "--durable"],
    [{0, Nothing}, {0, Nothing}, {0, Steps}] =
        lists:sort(at_once(fun(_) -> migrate(Db, Flags) end, [1, 2, 3])),
    ?assertEqual(nomatch, string:find(Nothing, "applied")),
    [says(Steps, Step, Db) || Step <- ["created the lease " ++ Name, "applied durable schema 3"]],
    State = "SELECT name FROM remora_leases; SELECT * FROM remora_durable_schema WHERE version < 3",
    ?assertEqual(Name ++ "\n1\n2", sql(Db, State)),
    {0, Script} = migrate(Db#{url := ""}, ["--print" | Flags]),
    init_per_testcase(again, Config),
    sql(Db, shipped("erl/durable/priv/schema/1.sql")),
    [sql(Db, Script) || _ <- [1, 2]],
    ?assertEqual(Name ++ "\n1\n2", sql(Db, State)),
    ?assertMatch([{2, _}, {2, _}], [migrate(Db, []), migrate(Db#{url := ""}, Flags)]),
    [begin
         {2, Refusal} = migrate(Db, Misplaced),
         says(Refusal, "URL", Db)
     end || Misplaced <- [["--durable", Url], ["--lease", Url], ["--lease", "--durable"]]],
    {1, Denied} = migrate(Db, Flags),
    says(Denied, "permission denied", Db).

only_a_new_lease_is_released(Config) ->
    Db = db(Config),
    Seeds = fun(Name) ->
                {0, _} = migrate(Db, ["--lease", Name]),
                sql(Db, ["SELECT is_released FROM remora_leases WHERE name = '", Name, "'"]) =:= "t"
            end,
    ?assertEqual([true, true], [Seeds("shop"), Seeds("second")]),
    sql(Db, "INSERT INTO remora_leases VALUES ('by_node', 'v', 'a', 7, 1, false, false, NULL, now())"),
    ?assertNot(Seeds("by_node")),
    sql(Db, "TRUNCATE remora_leases"),
    ?assertEqual([false, false], [Seeds("shop"), Seeds("by_node")]),
    sql(Db, "DROP TABLE remora_leases"),
    ?assertNot(Seeds("shop")),
    sql(Db, ["SET ROLE app; DROP TABLE remora_leases;", shipped("priv/lease/1.sql")]),
    ?assertNot(Seeds("unknown")).

%% As on Supabase, the owner is no superuser, and its new objects are granted to the web's roles.
new_objects_are_private(Config) ->
    Db = db(Config),
    Flags = ["--lease", "shop", "--durable"],
    {0, Script} = migrate(Db, ["--print" | Flags]),
    [with_roles(Config, ["anon", "authenticated", "worker"], fun() ->
         sql(Db, ["SET ROLE app; CREATE SCHEMA IF NOT EXISTS ", Schema, ";",
                  [["ALTER DEFAULT PRIVILEGES IN SCHEMA ", Schema,
                    " GRANT ALL ON ", Kind, " TO ", To, ";"]
                   || {Kind, To} <- [{"TABLES", "PUBLIC, anon, authenticated, worker"},
                                     {"SEQUENCES", "PUBLIC, anon, authenticated"},
                                     {"ROUTINES", "anon, authenticated"}]],
                  "GRANT USAGE ON SCHEMA ", Schema, " TO worker;"
                  "CREATE TABLE remora_mine (); CREATE FUNCTION remora_my() RETURNS int RETURN 1"]),
         Migrate(),
         [?assertEqual(["remora_mine", "remora_my"], usable_by(Db, Role))
          || Role <- ["anon", "authenticated"]],
         ?assertEqual("claimed", claim_as(Db, "worker; SET search_path = " ++ Schema)),
         sql(Db, ["SET ROLE worker; INSERT INTO ", Schema, ".remora_leases "
                  "VALUES ('other', 'v', '', 1, 1, false, false, NULL, now())"]),
         sql(Db, ["GRANT SELECT ON ", Schema, ".remora_durable_entities TO anon"]),
         Before = rights(Db),
         Migrate(),
         ?assertEqual(Before, rights(Db))
     end) || {Schema, Migrate} <- [{"public", fun() -> {0, _} = migrate(Db, Flags) end},
                                   {"app", fun() -> sql(Db, ["SET ROLE app;", Script]) end}]].

%% The superuser upgrades tables of the role app. Other roles reach them in three ways.
an_upgrade_keeps_rights(Config) ->
    Db = db(Config),
    {0, Script} = migrate(Db, ["--print", "--durable"]),
    [with_roles(Config, ["anon", "worker"], fun() ->
         sql(Db, ["SET ROLE app;", [shipped("erl/durable/priv/schema/" ++ F) || F <- Files],
                  "RESET ROLE; GRANT USAGE ON SCHEMA public TO PUBLIC;", Grant]),
         {Before, OfAnon} = {rights(Db), usable_by(Db, "anon")},
         sql(Db, Script),
         ?assertEqual({[], OfAnon}, {Before -- rights(Db), usable_by(Db, "anon")}),
         [?assertEqual("claimed", claim_as(Db, Role)) || Role <- ["app", "worker"]]
     end) || {Files, Grant} <-
                 [{["1.sql"], "GRANT ALL ON ALL TABLES IN SCHEMA public TO worker, anon"},
                  {["1.sql", "2.sql"], "GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC"},
                  {["1.sql", "2.sql"], "GRANT pg_read_all_data, pg_write_all_data TO worker"}]].

the_manuals_grants_suffice(Config) ->
    Db = db(Config),
    {match, [Grants]} = re:run(shipped("erl/doc/postgres.md"), "```sql\n(GRANT[^`]*)",
                               [{capture, all_but_first, list}]),
    with_roles(Config, ["worker"], fun() ->
        {0, _} = migrate(Db, ["--lease", "shop", "--durable"]),
        ?assertEqual([], usable_by(Db, "worker")),
        sql(Db, ["GRANT USAGE ON SCHEMA public TO worker;",
                 string:replace(Grants, "TO app", "TO worker", all)]),
        ?assertEqual(["remora_durable_entities_claim_seq", "remora_lease_names",
                      "remora_record_lease_name"],
                     usable_by(Db, "app") -- usable_by(Db, "worker")),
        ?assertEqual("claimed", claim_as(Db, "worker"))
    end).

-spec with_roles(ct_suite:ct_config(), [string()], fun(() -> term())) -> term().
with_roles(Config, Roles, Fun) ->
    Db = db(Config),
    sql(Db, ["GRANT CREATE ON DATABASE postgres TO app;",
             [["CREATE ROLE ", R, " LOGIN;"] || R <- Roles]]),
    try
        Fun()
    after
        init_per_testcase(again, Config),
        sql(Db, ["SET client_min_messages = error; DROP SCHEMA IF EXISTS app CASCADE;"
                 "REVOKE CREATE ON DATABASE postgres FROM app; DROP ROLE ", lists:join(",", Roles)])
    end.

-spec usable_by(map(), string()) -> [string()].
usable_by(Db, Role) ->
    string:lexemes(sql(Db, string:replace(
        "SELECT relname FROM pg_class WHERE relname ~ '^remora' AND CASE relkind "
        "WHEN 'r' THEN has_table_privilege(ROLE, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE') "
        "WHEN 'S' THEN has_sequence_privilege(ROLE, oid, 'USAGE, SELECT, UPDATE') END "
        "UNION SELECT proname FROM pg_proc "
        "WHERE proname ~ '^remora' AND has_function_privilege(ROLE, oid, 'EXECUTE') ORDER BY 1",
        "ROLE", ["'", Role, "'"], all)), "\n").

-spec rights(map()) -> [string()].
rights(Db) ->
    string:lexemes(sql(Db, "SELECT relname, relacl::text FROM pg_class WHERE relname ~ '^remora' "
                           "UNION SELECT proname, proacl::text FROM pg_proc "
                           "WHERE proname ~ '^remora' ORDER BY 1"), "\n").

-spec claim_as(map(), string()) -> string().
claim_as(Db, Role) ->
    sql(Db, ["SET ROLE ", Role, "; SELECT left(remora_durable_claim('kind', jsonb_build_array("
             "jsonb_build_object('key', current_user, 'token', 1))), 7) "
             "FROM remora_durable_begin(3, '')"]).

%% The manual tells users to make a schema with the name of remora's role.
a_schema_of_their_own(Config) ->
    #{url := Url} = Db = db(Config),
    sql(Db, "CREATE SCHEMA app AUTHORIZATION app"),
    try
        {0, _} = migrate(Db, ["--lease", "shop", "--durable"]),
        start_holder(Config),
        ?assertEqual({ok, [<<"3">>]}, query(Url, "SELECT max(version)::text FROM remora_durable_schema")),
        ?assertEqual("app", sql(Db, "SELECT relnamespace::regnamespace FROM pg_class WHERE relname ~ '^remora' "
                                    "UNION SELECT pronamespace::regnamespace FROM pg_proc WHERE proname ~ '^remora'"))
    after
        sql(Db, "SET client_min_messages = error; DROP SCHEMA app CASCADE")
    end.

%% ---- The lease ----------------------------------------------------------------------------------

%% The VM has no option about elections, and no peer that could write for it.
the_companion_releases(Config) ->
    #{url := Url} = Db = db(Config),
    {0, _} = migrate(Db, ["--lease", "shop"]),
    Vm = shim_ct:start_vm(Config, "killed", shim_ct:peer_opts(?MODULE)),
    try
        true = rcall(Vm, os, putenv, ["REMORA_POSTGRES_LEASE", "shop"]),
        true = rcall(Vm, os, putenv, ["DATABASE_URL", Url]),
        {ok, _} = shim_ct:start(Vm),
        await_token(Vm),
        ?assertEqual("f", sql(Db, ?IS_RELEASED)),
        remora_ct:kill(Vm),
        wait_until(fun() -> sql(Db, ?IS_RELEASED) =:= "t" end, ?WAIT)
    after
        remora_ct:stop(Vm)
    end.

settings_of_the_program(Config) ->
    #{url := Url, dir := Dir} = Db = db(Config),
    {2, Refusal} = remora_ct:command(Config, [run, "--name", "a@127.0.0.1", "--postgres-lease", shop,
                                              "--postgres-url", Url]),
    says(Refusal, "REMORA_POSTGRES_URL", Db),
    {0, _} = migrate(Db, ["--lease", "shop"]),
    File = Dir ++ "/remora.toml",
    ok = file:write_file(File, ["[election]\npostgres-lease = 'shop'\npostgres-url = '", Url, "'\n"]),
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm, #{config => File}),
    await_token(Vm),
    {ok, #{companion := Companion}} = rcall(Vm, remora, status, []),
    {0, Status} = remora_ct:command(Config, [status, "--json", Companion]),
    says(Status, "the PostgreSQL lease shop", Db).

%% The first lock holds up only writes, and the second reads too. The role that the sessions set
%% cannot see them.
statements_do_not_pile_up(Config) ->
    #{url := Url} = Db = db(Config),
    sql(Db, "CREATE ROLE owner ROLE app; GRANT ALL ON SCHEMA public TO owner; "
            "ALTER ROLE app SET role = owner"),
    Vm = start_holder(Config),
    Waiting = fun() ->
                  string:lexemes(sql(Db, "SELECT pid FROM pg_locks WHERE NOT granted"), "\n")
              end,
    [begin
         Psql = open_port({spawn_executable, os:find_executable("psql")}, [{args, ["-Xq", Url]}]),
         port_command(Psql, ["BEGIN; LOCK remora_leases IN ", Mode, " MODE; \\echo locked\n"]),
         receive {Psql, {data, _}} -> ok end,
         [First | _] = wait_until(fun() -> Pids = Waiting(), Pids =/= [] andalso Pids end, ?WAIT),
         wait_until(fun() -> timer:sleep(1_000), not lists:member(First, Waiting()) end, ?WAIT),
         port_close(Psql),
         await_token(Vm)
     end || Mode <- ["SHARE", "ACCESS EXCLUSIVE"]].

commits_as_configured(Config) ->
    Db = db(Config),
    {0, _} = migrate(Db, ["--lease", "shop"]),
    sql(Db, "SET ROLE app; CREATE TABLE seen (setting text);"
            "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO seen "
            "VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;"
            "CREATE TRIGGER note AFTER UPDATE ON remora_leases FOR EACH ROW EXECUTE FUNCTION note()"),
    [begin
         sql(Db, ["DELETE FROM seen; ALTER ROLE app SET synchronous_commit = '", Configured, "'"]),
         Vm = start_holder(Config),
         Companion = #{os_pid => shim_ct:os_pid(Vm)},
         ok = shim_ct:stop(Vm),
         shim_ct:gone(Companion),
         ?assertEqual(Used, sql(Db, "SELECT DISTINCT setting FROM seen"))
     end || {Configured, Used} <- [{"off", "on"}, {"local", "local"}]].

%% Each failure has another text. Those that PostgreSQL asks to retry are not reported at all.
an_outage_logs_little(Config) ->
    Db = db(Config),
    rcall(peer(1, Config), shimnode, catch_logs, []),
    Vm = start_holder(Config),
    sql(Db, "SET ROLE app; CREATE SEQUENCE tries;"
            "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "
            "IF nextval('tries') < 3 THEN RAISE serialization_failure; END IF;"
            "RAISE 'attempt %', currval('tries'); END $$;"
            "CREATE TRIGGER fail BEFORE UPDATE ON remora_leases EXECUTE FUNCTION fail()"),
    wait_until(fun() -> timer:sleep(500), sql(Db, "SELECT last_value > 7 FROM tries") =:= "t" end, ?WAIT),
    Log = io_lib:format("~0tp", [rcall(Vm, shimnode, logs, [])]),
    says(Log, "attempt 3", Db),
    ?assertEqual(nomatch, re:run(Log, "SQLSTATE 40001|attempt 6")).

a_follower_reports_its_failures(Config) ->
    #{url := Url, password := Password} = Db = db(Config),
    Holder = start_holder(Config),
    Vm = shim_ct:start_vm(Config, "follower", shim_ct:peer_opts(?MODULE)),
    try
        remora_ct:connect(Vm, Holder),
        Wrong = string:replace(Url, Password, Password ++ "2"),
        {ok, _} = shim_ct:start(Vm, #{election => #{postgres_lease => {shop, Wrong}}}),
        {ok, #{companion := Companion}} = rcall(Vm, remora, status, []),
        Findings = fun() ->
                       timer:sleep(500),
                       {_, Text} = remora_ct:command(Config, [doctor, Companion]),
                       string:find(Text, "this node cannot use") =/= nomatch andalso Text
                   end,
        says(wait_until(Findings, ?WAIT), "password authentication failed", Db)
    after
        remora_ct:stop(Vm)
    end.

%% ---- Helpers ------------------------------------------------------------------------------------

db(Config) -> proplists:get_value(db, Config).

filled(Template, #{password := Password, port := Port}) ->
    WithPassword = string:replace(Template, "PASSWORD", Password),
    iolist_to_binary(string:replace(WithPassword, "PORT", integer_to_list(Port))).

says(Text, Words, #{password := Password}) ->
    ?assertNotEqual(nomatch, string:find(Text, Words), Text),
    ?assertEqual(nomatch, string:find(Text, Password)).

query(Url, Sql) -> query(Url, Sql, []).
query(Url, Sql, Parameters) ->
    remora_postgres:query(fun() -> iolist_to_binary(Url) end, list_to_binary(Sql), Parameters).

await_answer(Url) -> wait_until(fun() -> query(Url, "SELECT 1") =:= {ok, [<<"1">>]} end, ?WAIT).

together(Url, Count, Sql) -> lists:usort(at_once(fun(_) -> query(Url, Sql) end, lists:seq(1, Count))).

%% Fills the pool.
burst(Url) ->
    wait_until(fun() -> together(Url, 10, "SELECT 1 FROM pg_sleep(0.2)"), sockets_to(Url) =:= 10 end, ?WAIT).

through(Links, #{port := Port} = Db) ->
    Hosts = [["127.0.0.1:", integer_to_list(slow_proxy:start(Port, How))] || How <- Links],
    filled(["postgres://app:PASSWORD@", lists:join(",", Hosts), "/postgres"], Db).

limit_sessions(Db, Limited, Count) ->
    sql(Db, ["ALTER ", Limited, " CONNECTION LIMIT ", integer_to_list(Count), "; "
             "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'app'"]).

sessions(Db) -> list_to_integer(sql(Db, "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'")).

%% Counts the program's connections to the ports of a URL.
sockets_to(Url) ->
    {match, Ports} = re:run(Url, ":\\d+(?=[,/])", [global, {capture, first, list}]),
    Filter = lists:join(" or ", [["dport = ", Port] || Port <- Ports]),
    Lines = string:lexemes(os:cmd(["ss -Htnp '", Filter, "'"]), "\n"),
    length([Line || Line <- Lines, string:find(Line, lists:concat(["pid=", program(), ","])) =/= nomatch]).

program() ->
    {links, [Port]} = process_info(whereis(remora_postgres), links),
    {os_pid, Program} = erlang:port_info(Port, os_pid),
    Program.

stop_program() -> [gen_server:stop(Pid, shutdown, ?WAIT) || Pid <- [whereis(remora_postgres)], is_pid(Pid)].

at_once(Fun, Arguments) ->
    Requests = [erpc:send_request(node(), fun() -> Fun(Argument) end) || Argument <- Arguments],
    [erpc:receive_response(Request) || Request <- Requests].

migrate(Db, Flags) -> migrate(Db, Flags, []).
migrate(#{url := Url}, Flags, Variables) ->
    Port = open_port({spawn_executable, os:getenv("REMORA_BIN")},
                     [{args, ["migrate" | Flags]}, {env, [{"DATABASE_URL", Url} | Variables]}, binary,
                      exit_status, stderr_to_stdout]),
    remora_ct:command_output(Port, []).

shipped(Path) ->
    Here = filename:dirname(proplists:get_value(source, module_info(compile))),
    {ok, Sql} = file:read_file(filename:join([Here, "../..", Path])),
    Sql.

start_holder(Config) ->
    #{url := Url} = Db = db(Config),
    {0, _} = migrate(Db, ["--lease", "shop"]),
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm, #{election => #{postgres_lease => {shop, Url}}}),
    await_token(Vm),
    Vm.

election(Vm, Function, Arguments) -> rcall(Vm, remora_election, Function, Arguments).

await_token(Vm) -> wait_until(fun() -> element(1, election(Vm, fencing_token, [])) =:= ok end, ?WAIT).
