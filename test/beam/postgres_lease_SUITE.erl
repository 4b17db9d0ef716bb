%% postgres_lease_SUITE: two nodes keep their lease in Debian's PostgreSQL, at the default timing.
%% They reach it through PgBouncer in transaction mode, as a role with only the documented rights.
%% It needs root, to run the servers as `postgres'. test/chaos has the deploys and lost hosts.
-module(postgres_lease_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 60_000).
-define(GRANT, "GRANT SELECT, INSERT, UPDATE ON remora_leases TO app").
%% This is a stored format, so the sample never changes. A graceful stop has left it.
-define(RELEASED_ROW,
        "INSERT INTO remora_leases VALUES "
        "('shop', '5f0c6c1e8a574c1b', '', 7, 15000, true, false, NULL, '2026-12-31')").

cases() -> [errors_name_the_cause, is_passed_on, outlasts_a_restart, late_writes_change_nothing].

peers() -> shim_ct:peers(?MODULE, 2).

init_per_testcase(_, Config) ->
    Dir = string:trim(os:cmd("runuser -u postgres -- mktemp -d -p /tmp")),
    Db = #{dir => Dir, port => remora_ct:free_port(), pooler => remora_ct:free_port()},
    _ = as_postgres(Db, "initdb --auth=trust --no-sync -D data"),
    start_database(Db),
    start_pooler(Db),
    {ok, Schema} = file:read_file(source("../../priv/lease/1.sql")),
    _ = sql(Db, [Schema, "CREATE ROLE app LOGIN;", ?GRANT, ";", ?RELEASED_ROW]),
    [{db, Db} | Config].

end_per_testcase(_, Config) ->
    #{dir := Dir} = Db = db(Config),
    [catch shim_ct:stop(Vm) || Vm <- remora_ct:peers(Config)],
    _ = as_postgres(Db, "kill $(cat pooler.pid); pg_ctl stop -D data -m immediate"),
    ok = file:del_dir_r(Dir),
    shim_ct:apart(Config).

%% ---- Cases --------------------------------------------------------------------------------------

errors_name_the_cause(Config) ->
    #{dir := Dir} = Db = db(Config),
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm),
    #{postgres_lease := {_, Query}} = Lease = lease(Vm, Db),
    [?assertMatch({error, {election_option, Key, _}}, election(Vm, start_service, [Options]))
     || {Key, Options} <- [{postgres_lease, #{postgres_lease => "shop"}},
                           {postgres_lease, #{postgres_lease => {"", Query}}},
                           {postgres_lease, Lease#{cluster_size => 2}},
                           {postgres_lease, Lease#{kubernetes_lease => "shop/app"}},
                           {kubernetes_lease_duration, Lease#{kubernetes_lease_duration => 5_000}}]],
    Fails = fun(Run, Text) ->
                ok = election(Vm, start_service, [#{postgres_lease => {shop, Run}}]),
                wait_until(fun() -> string:find(why_no_leader(Vm), Text) =/= nomatch end, ?WAIT),
                ok = election(Vm, stop_service, [])
            end,
    Fails(fun(_, _) -> error({badmatch, "password"}) end, "crashed with badmatch"),
    Fails(fun(_, _) -> rows end, "must return {ok, [Binary]}"),
    _ = sql(Db, "REVOKE UPDATE ON remora_leases FROM app"),
    Fails(Query, "needs SELECT, INSERT and UPDATE"),
    _ = sql(Db, [?GRANT, "; ALTER TABLE remora_leases RENAME TO other"]),
    Fails(Query, "apply priv/lease/1.sql"),
    _ = sql(Db, "ALTER TABLE other RENAME TO remora_leases"),
    ok = file:write_file(Dir ++ "/data/standby.signal", ""),
    stop_database(Db),
    start_database(Db),
    Fails(Query, "is a standby").

%% No step may wait for the lease to expire, which takes 15 s.
is_passed_on(Config) ->
    Db = db(Config),
    [First, Second] = remora_ct:peers(Config),
    Soon = fun(Vm) ->
               {Micros, Token} = timer:tc(fun() -> await_token(Vm) end),
               ?assert(Micros < 12_000_000),
               Token
           end,
    start(First, Db),
    Began = Soon(First),
    start(Second, Db),
    ok = shim_ct:stop(First),
    Stopped = Soon(Second),
    ok = shim_ct:stop(Second),
    _ = sql(Db, ["DELETE FROM remora_leases;", ?RELEASED_ROW]), % A backup is restored.
    [Killed, Last] = [shim_ct:start_vm(Config, Name, shim_ct:peer_opts(?MODULE)) || Name <- ["killed", "last"]],
    try
        start(Killed, Db),
        Restored = Soon(Killed),
        start_follower(Last, Killed, Db),
        remora_ct:kill(Killed),
        Survived = Soon(Last),
        ?assert(Began < Stopped andalso Stopped < Restored andalso Restored < Survived),
        [] = os:cmd("kill -TERM " ++ integer_to_list(maps:get(os_pid, Last))),
        shim_ct:gone(Last),
        ?assertEqual("t", sql(Db, "SELECT is_released FROM remora_leases"))
    after
        [remora_ct:stop(Vm) || Vm <- [Killed, Last]]
    end.

outlasts_a_restart(Config) ->
    Db = db(Config),
    [Leader, Follower] = Vms = remora_ct:peers(Config),
    start(Leader, Db),
    Token = await_token(Leader),
    start_follower(Follower, Leader, Db),
    Hosts = [remora_ct:run(Vm, fun host_entities/0) || Vm <- Vms],
    Entities = fun() -> [rcall(Leader, remora_entity, whereis, [rooms, Key]) || Key <- lists:seq(1, 20)] end,
    Before = wait_until(fun() ->
                            All = Entities(),
                            Nodes = [node(Pid) || {ok, Pid} <- All],
                            length(Nodes) =:= 20 andalso length(lists:usort(Nodes)) =:= 2 andalso All
                        end, ?WAIT),
    stop_database(Db),
    timer:sleep(8_000), % This is the fault.
    start_database(Db),
    Version = fun() -> sql(Db, "SELECT version FROM remora_leases") end,
    Old = Version(),
    wait_until(fun() -> Version() =/= Old end, ?WAIT),
    ?assertEqual({Before, Token}, {Entities(), await_token(Leader)}),
    [rcall(Vm, gen_server, stop, [Host]) || {Vm, Host} <- lists:zip(Vms, Hosts)].

%% The holder's writes reach the database only when the other node has taken over.
late_writes_change_nothing(Config) ->
    Db = db(Config),
    [Slow, Other] = remora_ct:peers(Config),
    #{postgres_lease := {Name, Query}} = lease(Slow, Db),
    Delaying = fun(Sql, Parameters) ->
                   case whereis(delayed) of
                       Pid when is_pid(Pid), length(Parameters) > 1 ->
                           Pid ! {Sql, Parameters},
                           timer:sleep(infinity);
                       _ ->
                           Query(Sql, Parameters)
                   end
               end,
    {ok, _} = shim_ct:start(Slow, #{election => #{postgres_lease => {Name, Delaying}}}),
    Before = await_token(Slow),
    start(Other, Db),
    [Delayed] = rcall(Slow, shimnode, spawn_idle, [1]),
    true = rcall(Slow, erlang, register, [delayed, Delayed]),
    After = await_token(Other),
    ?assertMatch({error, _}, election(Slow, fencing_token, [])),
    {messages, [_ | _] = Writes} = rcall(Slow, erlang, process_info, [Delayed, messages]),
    [?assertEqual({ok, []}, rcall(Slow, erlang, apply, [Query, [Sql, Parameters]]))
     || {Sql, Parameters} <- Writes],
    true = rcall(Slow, erlang, exit, [Delayed, kill]),
    ?assert(After > Before),
    ?assertEqual(After, await_token(Other)).

%% ---- Nodes --------------------------------------------------------------------------------------

start(Vm, Db) -> {ok, _} = shim_ct:start(Vm, #{election => lease(Vm, Db)}).

start_follower(Vm, Leader, Db) ->
    connect(Vm, Leader),
    start(Vm, Db),
    wait_until(fun() -> element(1, election(Vm, current_leader, [])) =:= ok end, ?WAIT).

lease(Vm, #{pooler := Port}) ->
    {ok, Driver, Code} = compile:file(source("../durable/durable_driver.erl"), [binary]),
    _ = rcall(Vm, erlang, module_loaded, [Driver]) orelse rcall(Vm, code, load_binary, [Driver, "", Code]),
    #{postgres_lease => {shop, rcall(Vm, Driver, start, [<<"127.0.0.1">>, Port])}}.

host_entities() ->
    #{start := {M, F, A}} = remora_entity:child_spec(rooms, fun(_, _) -> gen_event:start_link() end, #{shards => 2}),
    {ok, Host} = apply(M, F, A),
    true = unlink(Host),
    Host.

election(Vm, Function, Arguments) -> rcall(Vm, remora_election, Function, Arguments).

why_no_leader(Vm) ->
    {ok, Status} = election(Vm, status, []),
    maps:get(why_no_leader, Status, <<>>).

await_token(Vm) ->
    wait_until(fun() -> case election(Vm, fencing_token, []) of {ok, Token} -> Token; _ -> false end end, ?WAIT).

%% ---- Servers ------------------------------------------------------------------------------------

db(Config) -> proplists:get_value(db, Config).

source(Path) -> filename:join(filename:dirname(proplists:get_value(source, module_info(compile))), Path).

start_database(#{port := Port} = Db) ->
    _ = as_postgres(Db, ["pg_ctl start -w -D data -l log -o '-h 127.0.0.1 -k . -p ", integer_to_list(Port), "'"]),
    ?assertEqual("1", sql(Db, "SELECT 1")).

stop_database(Db) -> as_postgres(Db, "pg_ctl stop -w -D data -m fast").

%% By default, PgBouncer waits 15 s after a failed connection, which is longer than a lease lasts.
start_pooler(#{dir := Dir, port := Port, pooler := Pooler} = Db) ->
    Settings = io_lib:format("[databases]\n* = host=127.0.0.1 port=~b dbname=postgres user=app\n"
                             "[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = ~b\nunix_socket_dir =\n"
                             "auth_type = any\npool_mode = transaction\nserver_reset_query_always = 1\n"
                             "server_login_retry = 1\npidfile = pooler.pid\nlogfile = pooler.log\n",
                             [Port, Pooler]),
    ok = file:write_file(Dir ++ "/pooler.ini", Settings),
    as_postgres(Db, "/usr/sbin/pgbouncer -d -q pooler.ini").

sql(#{dir := Dir, port := Port} = Db, Sql) ->
    ok = file:write_file(Dir ++ "/next.sql", Sql),
    as_postgres(Db, ["psql -XAtq -h 127.0.0.1 -f next.sql -p ", integer_to_list(Port)]).

as_postgres(#{dir := Dir}, Command) ->
    Programs = lists:max(filelib:wildcard("/usr/lib/postgresql/*/bin")),
    ok = file:write_file(Dir ++ "/next.sh", ["PATH=", Programs, ":$PATH\n", Command]),
    string:trim(os:cmd("cd " ++ Dir ++ " && runuser -u postgres -- sh next.sh")).
