%% postgres_lease_SUITE: two nodes keep their lease in Debian's PostgreSQL, at the default timing.
%% Their query functions reach it through PgBouncer in transaction mode, as a role with only the
%% documented rights. It needs root. test/chaos has the deploys and lost hosts.
-module(postgres_lease_SUITE).
-import(postgres_server, [sql/2]).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 60_000).
-define(GRANT, "GRANT SELECT, INSERT, UPDATE ON remora_leases TO app").
%% This is a stored format, so the sample never changes. A graceful stop has left it.
-define(RELEASED_ROW,
        "INSERT INTO remora_leases VALUES "
        "('shop', '5f0c6c1e8a574c1b', '', 7, 15000, true, false, NULL, '2026-12-31')").

cases() ->
    [errors_name_the_cause, waiting_is_explained, is_passed_on, outlasts_a_restart,
     late_writes_change_nothing].

peers() -> shim_ct:peers(?MODULE, 2).

init_per_testcase(_, Config) ->
    Db = postgres_server:create(),
    {ok, Schema} = file:read_file(source("../../priv/lease/1.sql")),
    _ = sql(Db, [Schema, ?GRANT, ";", ?RELEASED_ROW]),
    [{db, Db#{url := postgres_server:start_pooler(Db)}} | Config].

end_per_testcase(_, Config) ->
    [catch shim_ct:stop(Vm) || Vm <- remora_ct:peers(Config)],
    postgres_server:remove(db(Config)),
    shim_ct:apart(Config).

%% ---- Cases --------------------------------------------------------------------------------------

errors_name_the_cause(Config) ->
    #{dir := Dir} = Db = db(Config),
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm),
    #{postgres_lease := {_, Query}} = Lease = lease(Db),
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
    Fails(Query, "run `remora migrate --lease NAME`"),
    _ = sql(Db, "ALTER TABLE other RENAME TO remora_leases"),
    ok = file:write_file(Dir ++ "/data/standby.signal", ""),
    postgres_server:restart(Db),
    Fails(Query, "is a standby").

%% One node waits for the lease of its last run. The other's driver has a new text at each attempt.
waiting_is_explained(Config) ->
    Db = db(Config),
    [Restarted, Failing] = Vms = remora_ct:peers(Config),
    [ok = rcall(Vm, shimnode, catch_logs, []) || Vm <- Vms],
    Fail = fun(_, _) -> {error, integer_to_binary(erlang:unique_integer())} end,
    {ok, _} = shim_ct:start(Failing, #{election => #{postgres_lease => {shop, Fail}}}),
    Singleton = remora_ct:run(Failing, fun host_singleton/0),
    {ok, _} = shim_ct:start(Restarted),
    Companion = atom_to_list(rcall(Restarted, remora_state, companion, [])),
    _ = sql(Db, ["UPDATE remora_leases SET is_released = false, duration_ms = 3600000, "
                 "holder = '", Companion, "_00000000000000ab'"]),
    ok = election(Restarted, start_service, [lease(Db)]),
    Why = ["held by ", Companion, "_00000000000000ab, [^\"]* 3600 s"],
    Doctor = fun(Pattern) ->
                 {_, Findings} = remora_ct:command(Config, [doctor, "--json", Companion]),
                 ?assertEqual(nomatch, string:find(Findings, "remora doctor")),
                 re:run(Findings, Pattern) =/= nomatch
             end,
    wait_until(fun() -> Doctor(Why) end, ?WAIT),
    Host = remora_ct:run(Restarted, fun host_entities/0),
    Unavailable = ["are unavailable: there is no leader: the PostgreSQL lease is ", Why],
    wait_until(fun() -> logged(Restarted, Unavailable) =/= [] andalso Doctor(Unavailable) end, ?WAIT),
    Outage = fun() -> logged(Failing, "nobody runs job: the PostgreSQL lease cannot be used") end,
    wait_until(fun() -> Outage() =/= [] end, ?WAIT),
    [begin
         Last = why_no_leader(Failing),
         wait_until(fun() -> why_no_leader(Failing) =/= Last end, ?WAIT)
     end || _ <- [1, 2]],
    ?assertMatch([_], Outage()),
    ok = rcall(Restarted, gen_server, stop, [Host]),
    ok = rcall(Failing, gen_server, stop, [Singleton]),
    [ok = rcall(Vm, shimnode, release_logs, []) || Vm <- Vms].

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
    ?assertMatch({Token, _}, wait_until(fun() -> owners(Vms) end, ?WAIT)),
    Before = wait_until(fun() -> owners_before_a_restart(Vms, Db) end, 3 * ?WAIT),
    ?assertEqual(Before, owners(Vms)),
    [rcall(Vm, gen_server, stop, [Host]) || {Vm, Host} <- lists:zip(Vms, Hosts)].

%% A holder outlasts an outage of 10 s. This returns false if a busy disk has stretched the restart
%% beyond the 8 s that it is given.
owners_before_a_restart(Vms, Db) ->
    Before = wait_until(fun() -> owners(Vms) end, ?WAIT),
    Restart = postgres_server:restart_for(Db, 8),
    Version = fun() -> sql(Db, "SELECT version FROM remora_leases") end,
    Old = Version(),
    wait_until(fun() -> Version() =/= Old end, ?WAIT),
    Restart =:= in_time andalso Before.

%% Returns the leader's token and 20 entities, or false unless each node has some of them.
owners([Asker, _] = Vms) ->
    Entities = [rcall(Asker, remora_entity, whereis, [rooms, Key]) || Key <- lists:seq(1, 20)],
    Nodes = [node(Pid) || {ok, Pid} <- Entities],
    Tokens = [election(Vm, fencing_token, []) || Vm <- Vms],
    case {lists:keyfind(ok, 1, Tokens), length(Nodes), lists:usort(Nodes)} of
        {{ok, Token}, 20, [_, _]} -> {Token, Entities};
        _ -> false
    end.

%% The holder's writes reach the database only when the other node has taken over.
late_writes_change_nothing(Config) ->
    Db = db(Config),
    [Slow, Other] = remora_ct:peers(Config),
    #{postgres_lease := {Name, Query}} = lease(Db),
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

start(Vm, Db) -> {ok, _} = shim_ct:start(Vm, #{election => lease(Db)}).

start_follower(Vm, Leader, Db) ->
    connect(Vm, Leader),
    start(Vm, Db),
    wait_until(fun() -> element(1, election(Vm, current_leader, [])) =:= ok end, ?WAIT).

%% A VM in a chroot cannot read the certificate, so the URL loses its parameters.
lease(#{url := Verifying}) ->
    [Url, _] = string:split(list_to_binary(Verifying), "?"),
    Query = fun(Sql, Parameters) -> remora_postgres:query(fun() -> Url end, Sql, Parameters) end,
    #{postgres_lease => {shop, Query}}.

host_entities() ->
    host(remora_entity:child_spec(rooms, fun(_, _) -> gen_event:start_link() end, #{shards => 2})).

host_singleton() -> host(remora_singleton:child_spec(job, {gen_event, start_link, []})).

host(#{start := {M, F, A}}) ->
    {ok, Host} = apply(M, F, A),
    true = unlink(Host),
    Host.

election(Vm, Function, Arguments) -> rcall(Vm, remora_election, Function, Arguments).

why_no_leader(Vm) ->
    {ok, Status} = election(Vm, status, []),
    maps:get(why_no_leader, Status, <<>>).

logged(Vm, Pattern) ->
    Lines = [logger_formatter:format(Event, #{}) || Event <- rcall(Vm, shimnode, logs, [])],
    [Line || Line <- Lines, re:run(Line, Pattern, [unicode]) =/= nomatch].

await_token(Vm) ->
    wait_until(fun() -> case election(Vm, fencing_token, []) of {ok, Token} -> Token; _ -> false end end, ?WAIT).

%% ---- Servers ------------------------------------------------------------------------------------

db(Config) -> proplists:get_value(db, Config).

source(Path) -> filename:join(filename:dirname(proplists:get_value(source, module_info(compile))), Path).
