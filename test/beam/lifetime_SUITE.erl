%% lifetime_SUITE: the entries of a VM outlast the end of each of remora's processes, and end with
%% the application that runs remora. Their holders belong to no application.
-module(lifetime_SUITE).
-import(patient_cluster, [name/1]).
-define(OWN_TESTCASE, true).
-define(PARALLEL, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(SCOPE, rooms).
-define(PG_SCOPE, more).
-define(ELECTION, <<"job">>).
%% It outlasts every wait, so only a release can end an entry of the scope.
-define(FOR_EVER, #{grace => 600_000}).
-define(BRIEFLY, #{grace => 500}).

cases() ->
    [each_process_is_killed, each_process_crashes, each_process_is_killed_beside_a_sidecar,
     keepers_are_replaced, stop_of_the_application_releases_all, sidecar_releases_all,
     next_start_is_empty, late_release_spares_a_new_registration, stop_releases_what_is_held_up,
     release_outlasts_each_of_its_processes, stopped_remora_releases_all,
     explicit_stop_restarts_empty, vm_exits_with_its_keepers].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].

end_per_testcase(_, _Config) -> patient_cluster:kill_all().

%% ---- Crashes -----------------------------------------------------------------------------------

each_process_is_killed(Config) -> end_each_process(Config, cluster(Config), kill).

each_process_crashes(Config) -> end_each_process(Config, cluster(Config), crash).

each_process_is_killed_beside_a_sidecar(Config) ->
    end_each_process(Config, cluster_with_sidecar(Config), kill).

end_each_process(Config, {Vm, Other} = Vms, How) ->
    Before = rcall(Vm, erlang, processes, []),
    ok = start_job(Vm),
    Held = hold_all(Vms, ?BRIEFLY),
    Listener = listen(Vm),
    Witness = listen(Other),
    assert_works(Vms, Held, Listener),
    Lasting = rcall(Vm, erlang, processes, []) -- Before,
    assert_works(Vms, Held, Listener),
    Roles = [Role || {Role, _} <- rcall(Vm, ?MODULE, roles, [Lasting])],
    ?assertEqual([], [remora_sup, remora_store, remora_table_heir] -- Roles),
    Running = fun() -> run(Vm, fun() -> roles(processes() -- Before) end) end,
    [begin
         ct:log("~p ends by ~p", [Role, How]),
         %% Of several with one role, the oldest has not had its turn.
         {_, Pid} = lists:keyfind(Role, 1, Running()),
         ok = rcall(Vm, ?MODULE, end_process, [Pid, How]),
         assert_works(Vms, Held, Listener),
         await([], fun() -> lists:usort(Roles) -- [One || {One, _} <- Running()] end)
     end || Role <- Roles],
    ?assertEqual([], [Event || {_, _, {unregistered, name} = Event} <- heard(Other, Witness)]),
    Lost = name(patient_cluster:vm(Config, plain)),
    ok = connect(Vm, #{node => Lost}),
    await_event(Vm, Listener, fun(Event) -> Event =:= {up, Lost} end),
    ok = rcall(Vm, erpc, cast, [Lost, erlang, halt, []]),
    await_event(Vm, Listener, fun({down, Node, _}) -> Node =:= Lost; (_) -> false end),
    ok = rcall(Vm, application, stop, [job]),
    await_released(Vms, Held),
    ok = shim_ct:stop(Other), % Its channel for broadcasts has a process on the first VM.
    await([remora_vm_end], fun() -> [Role || {Role, _} <- Running()] end). % It awaits the VM's end.

%% A keeper also dies while no supervisor runs, and just before the application stops.
keepers_are_replaced(Config) ->
    {Vm, _} = Vms = cluster(Config),
    ok = start_job(Vm),
    Held = hold_all(Vms, ?BRIEFLY),
    Listener = listen(Vm),
    [begin
         kill_keeper(Vm, Which),
         ok = rcall(Vm, supervisor, terminate_child, [job, remora]),
         kill_keeper(Vm, Which),
         {ok, _} = rcall(Vm, supervisor, restart_child, [job, remora]),
         assert_works(Vms, Held, Listener)
     end || Which <- [owner, heir]],
    kill_keeper(Vm, heir),
    kill_keeper(Vm, owner),
    ok = rcall(Vm, application, stop, [job]),
    await_released(Vms, Held).

%% ---- Stops -------------------------------------------------------------------------------------

%% The clock of the keeper is off, so its ten seconds cannot cause the release.
stop_of_the_application_releases_all(Config) ->
    {Vm, Other} = Vms = cluster(Config),
    ok = start_job(Vm),
    Held = hold_all(Vms, ?BRIEFLY),
    ok = rcall(Vm, supervisor, terminate_child, [job, remora]),
    ok = rcall(Vm, ?MODULE, cancel_expiry, []),
    ?assertEqual(Held, rcall(Other, global, whereis_name, [name])),
    ok = rcall(Vm, application, stop, [job]),
    await_released(Vms, Held).

%% The sidecar stays, so no grace period begins. It has started the second scope by itself.
sidecar_releases_all(Config) ->
    {Vm, Other} = Vms = cluster_with_sidecar(Config),
    ok = rcall(Other, remora_scope, start, [own, ?FOR_EVER]),
    [begin
         ok = start_job(Vm),
         Held = hold_all(Vms, ?FOR_EVER),
         ok = rcall(Vm, remora_scope, register, [own, key, Held]),
         await(Held, fun() -> rcall(Other, remora_scope, whereis, [own, key]) end),
         ok = rcall(Vm, application, stop, [job]),
         await_released(Vms, Held),
         await(undefined, fun() -> rcall(Other, remora_scope, whereis, [own, key]) end)
     end || _ <- [first, again]].

next_start_is_empty(Config) ->
    {Vm, _} = Vms = cluster(Config),
    ok = start_job(Vm),
    First = hold_all(Vms, ?BRIEFLY),
    Second = idle(Vm),
    [begin
         _ = listen(Vm),
         Found = run(Vm, fun() ->
                             ok = application:stop(job),
                             ok = application:start(job),
                             {remora_registry:whereis(name), remora_groups:local_members(group),
                              remora_scope:lookup(?SCOPE, key),
                              remora_subscriptions:subscribers(names),
                              remora_registry:register(name, Pid)}
                         end),
         ?assertEqual({{error, not_found}, {ok, []}, {error, {no_scope, ?SCOPE}}, [], ok}, Found),
         Pid = hold_the_rest(Vms, Pid, ?BRIEFLY)
     end || Pid <- [First, Second]].

%% The lock holds up the release until remora runs again. The registrar of `global' works in order,
%% so the first release comes before the new registrations, and the others come after them.
late_release_spares_a_new_registration(Config) ->
    {Vm, Other} = cluster(Config),
    ok = start_job(Vm),
    shim_ct:await_global([Vm, Other]),
    Old = [{Name, idle(Vm)} || Name <- [a, b, c, d, e, f]],
    [ok = rcall(Vm, remora_registry, register, [Name, Pid]) || {Name, Pid} <- Old],
    Locker = shim_ct:lock_global(Other),
    ok = rcall(Vm, application, stop, [job]),
    ok = start_job(Vm),
    ?assertMatch([_, _], run(Vm, fun releasers/0)),
    {Same, Rest} = lists:split(2, Old),
    {Replaced, Released} = lists:split(2, Rest),
    New = Same ++ [{Name, idle(Vm)} || {Name, _} <- Replaced],
    Write = fun({Name, Pid}) -> fun() -> remora_registry:re_register(Name, Pid) end end,
    Writers = [rcall(Vm, shimnode, in_background, [Write(One)]) || One <- New],
    ok = rcall(Other, shimnode, kill, [[Locker]]),
    [?assertEqual(ok, rcall(Vm, shimnode, result, [Writer])) || Writer <- Writers],
    await([], fun() -> run(Vm, fun releasers/0) end),
    Wanted = New ++ [{Name, undefined} || {Name, _} <- Released],
    [await(Pid, fun() -> rcall(Peer, global, whereis_name, [Name]) end)
     || {Name, Pid} <- Wanted, Peer <- [Vm, Other]].

release_outlasts_each_of_its_processes(Config) ->
    {Vm, Other} = cluster(Config),
    [begin
         ok = start_job(Vm),
         shim_ct:await_global([Vm, Other]),
         [ok = rcall(Vm, remora_registry, register, [Name, idle(Vm)]) || Name <- [a, b, c]],
         Locker = shim_ct:lock_global(Other),
         ok = rcall(Vm, application, stop, [job]),
         ok = rcall(Vm, remora_table_heir, finish, []),
         [_, _] = Releasers = run(Vm, fun releasers/0),
         ok = rcall(Vm, shimnode, kill, [[lists:nth(N, Releasers)]]),
         ok = rcall(Other, shimnode, kill, [[Locker]]),
         await([], fun() -> rcall(Other, global, registered_names, []) end),
         await([], fun() -> run(Vm, fun releasers/0) end)
     end || N <- [1, 2]].

%% A registration waits for the lock, and the VM's own `pg' is suspended, if remora uses that.
stop_releases_what_is_held_up(Config) ->
    {Vm, Other} = cluster(Config),
    ok = start_job(Vm),
    shim_ct:await_global([Vm, Other]),
    [Member, Pid, Last] = rcall(Vm, shimnode, spawn_idle, [3]),
    ok = rcall(Vm, remora_registry, register, [first, Member]),
    [ok = rcall(Vm, remora_groups, join, [Group, Member]) || Group <- [a, b]],
    Read = fun() -> [remora_groups:members(Group) || Group <- [a, b]] end,
    await([{ok, [Member]}, {ok, [Member]}], fun() -> run(Other, Read) end),
    Locker = shim_ct:lock_global(Other),
    ok = rcall(Vm, ?MODULE, begin_registration, [name, Pid]),
    Scopes = [pg || not shim_ct:is_visible(Vm)],
    [ok = rcall(Vm, sys, suspend, [Scope]) || Scope <- Scopes],
    ok = rcall(Vm, application, stop, [job]),
    [ok = rcall(Vm, sys, resume, [Scope]) || Scope <- Scopes],
    ok = rcall(Other, shimnode, kill, [[Locker]]),
    yes = rcall(Vm, global, register_name, [last, Last]), % The registrar works in order.
    await([last], fun() -> rcall(Other, global, registered_names, []) end),
    await([{ok, []}, {ok, []}], fun() -> run(Other, Read) end).

%% The first restart is slow: its supervisor runs when the time is over, but has not asked yet.
stopped_remora_releases_all(Config) ->
    {Vm, _} = Vms = cluster(Config),
    ok = start_job(Vm),
    Held = hold_all(Vms, ?BRIEFLY),
    ok = rcall(Vm, supervisor, terminate_child, [job, remora]),
    ok = rcall(Vm, ?MODULE, restart_at_expiry, []),
    await_held(Vms, Held),
    ok = rcall(Vm, supervisor, terminate_child, [job, remora]),
    kill_keeper(Vm, owner),
    await_released(Vms, Held).

explicit_stop_restarts_empty(Config) ->
    {Vm, Other} = Vms = cluster(Config),
    ok = start_job(Vm),
    _ = hold_all(Vms, ?FOR_EVER),
    _ = listen(Vm),
    ok = shim_ct:stop(Vm),
    [{remora, _, _, _}] = rcall(Vm, supervisor, which_children, [job]),
    shim_ct:await_up(Vm),
    await(released(), fun() -> view(Other) end),
    ?assertEqual([], rcall(Vm, remora_subscriptions, subscribers, [names])).

vm_exits_with_its_keepers(Config) ->
    {Vm, _} = cluster(Config),
    ok = start_job(Vm),
    ok = rcall(Vm, remora_registry, register, [name, idle(Vm)]),
    ok = rcall(Vm, init, stop, []),
    wait_until(fun() -> not remora_ct:alive(Vm) end, ?WAIT),
    ?assertEqual([], [Line || Line <- remora_ct:log_lines(Vm),
                              string:find(Line, "remora_table_heir") =/= nomatch]).

%% ---- The cluster -------------------------------------------------------------------------------

%% The second VM has the only voter. The first has yet to start the application `job'.
cluster(Config) ->
    Start = fun(_) ->
                Options = shim_ct:peer_opts(?MODULE, [patient_cluster]),
                patient_cluster:keep(shim_ct:start_vm(Config, "vm", Options))
            end,
    [Vm, Other] = lists:map(Start, [vm, other]),
    Voters = [binary:replace(atom_to_binary(name(Other)), <<"@">>, <<"_remora@">>)],
    Directory = filename:join(proplists:get_value(priv_dir, Config), name(Other)),
    ok = rcall(Other, filelib, ensure_path, [Directory]),
    {ok, _} = shim_ct:start(Other, #{election => #{voters => Voters, state_dir => Directory},
                                     start_timeout => ?WAIT}),
    ok = connect(Vm, Other),
    Visibility = case shim_ct:is_visible(Vm) of true -> visible; false -> hidden end,
    ok = rcall(Vm, application, load, [{application, job, [{mod, {?MODULE, []}}]}]),
    ok = rcall(Vm, ?MODULE, set_options,
               [#{binary => {at, shim_ct:program(Vm)}, visibility => Visibility,
                  election => #{voters => Voters}, restart_intensity => {1_000, 1},
                  call_timeout => ?WAIT, start_timeout => ?WAIT}]),
    {Vm, Other}.

cluster_with_sidecar(Config) ->
    {Vm, _} = Vms = cluster(Config),
    Options = #{name => remora_ct:unique("sidecar"), hidden => not shim_ct:is_visible(Vm),
                app_nodes => [atom_to_list(name(Vm))], args => ["--scope", "own"]},
    Sidecar = remora_ct:start_remora(maps:merge(remora_ct:opts(Config), Options)),
    _ = patient_cluster:keep(Sidecar),
    ok = rcall(Vm, ?MODULE, set_options, [#{binary => {managed_elsewhere, name(Sidecar)}}]),
    Vms.

start_job(Vm) -> rcall(Vm, application, start, [job]).

idle(Vm) -> hd(rcall(Vm, shimnode, spawn_idle, [1])).

hold_all({Vm, _} = Vms, ScopeOptions) ->
    Pid = idle(Vm),
    ok = rcall(Vm, remora_registry, register, [name, Pid]),
    hold_the_rest(Vms, Pid, ScopeOptions).

hold_the_rest({Vm, Other} = Vms, Pid, ScopeOptions) ->
    [ok = rcall(Peer, remora_groups, start_scope, [?PG_SCOPE]) || Peer <- [Vm, Other]],
    [ok = rcall(Peer, remora_scope, start, [?SCOPE, ScopeOptions]) || Peer <- [Vm, Other]],
    ok = rcall(Vm, remora_groups, join, [group, Pid]),
    ok = rcall(Vm, remora_groups, join, [?PG_SCOPE, group, Pid]),
    ok = rcall(Vm, remora_scope, join, [?SCOPE, group, Pid]),
    await(ok, fun() -> rcall(Vm, remora_scope, register, [?SCOPE, key, Pid]) end),
    Fence = fun() -> remora_scope:register(?SCOPE, fenced, Pid, [], #{mode => fenced}) end,
    wait_until(fun() -> element(1, run(Vm, Fence)) =:= ok end, ?WAIT),
    ok = rcall(Vm, remora_election, campaign, [?ELECTION, Pid]),
    await_held(Vms, Pid),
    Pid.

listen(Vm) ->
    Subscribe = fun() ->
                    {ok, _} = remora_registry:subscribe(),
                    {ok, _, _} = remora_groups:subscribe_scope(?PG_SCOPE),
                    {ok, _} = remora_scope:subscribe(?SCOPE),
                    {ok, _} = remora_monitor:monitor_nodes()
                end,
    element(1, rcall(Vm, shimnode, hear, [Subscribe])).

kill_keeper(Vm, Which) ->
    Keepers = fun() -> [{Role, ets:info(remora_desired, Role)} || Role <- [owner, heir]] end,
    {_, Pid} = lists:keyfind(Which, 1, run(Vm, Keepers)),
    ok = rcall(Vm, shimnode, kill, [[Pid]]),
    AreTwo = fun() -> 2 =:= length(lists:usort([P || {_, P} <- Keepers(), is_pid(P)]) -- [Pid]) end,
    wait_until(fun() -> run(Vm, AreTwo) end, ?WAIT).

%% ---- Checks ------------------------------------------------------------------------------------

%% A new process gets entries, subscribers hear of them, and they end with it.
assert_works({Vm, Other} = Vms, Held, Listener) ->
    await_held(Vms, Held),
    Pid = idle(Vm),
    Writes = [{remora_registry, re_register, [Pid, Pid]},
              {remora_groups, join, [?PG_SCOPE, Pid, Pid]},
              {remora_scope, register, [?SCOPE, Pid, Pid]}],
    [await(ok, fun() -> rcall(Vm, M, F, Args) end) || {M, F, Args} <- Writes],
    Read = fun() ->
               {remora_registry:whereis_name(Pid), remora_groups:members(?PG_SCOPE, Pid),
                remora_scope:whereis(?SCOPE, Pid)}
           end,
    [await({Pid, {ok, [Pid]}, Pid}, fun() -> run(Peer, Read) end) || Peer <- [Vm, Other]],
    [await_event(Vm, Listener, fun(Event) -> Event =:= Wanted end)
     || Wanted <- [{registered, Pid, Pid}, {join, Pid, [Pid]}, {registered, Pid, Pid, []}]],
    ok = rcall(Vm, shimnode, kill, [[Pid]]),
    [await({undefined, {ok, []}, undefined}, fun() -> run(Peer, Read) end) || Peer <- [Vm, Other]],
    assert_broadcasts(Vm, Other),
    assert_broadcasts(Other, Vm),
    await_held(Vms, Held).

%% This broadcast is large enough to go through the queue. It is repeated, because one that is in
%% flight when its channel ends is lost.
assert_broadcasts(From, To) ->
    Member = patient_cluster:sink(To),
    Members = {ok, lists:duplicate(100, Member)},
    Send = fun() -> remora_broadcast:send(audience, Members, <<0:100_000/unit:8>>, #{}) end,
    wait_until(fun() ->
                   _ = run(From, Send),
                   {_, Count} = rcall(To, erlang, process_info, [Member, message_queue_len]),
                   Count >= 100
               end, ?WAIT),
    ok = rcall(To, shimnode, kill, [[Member]]).

await_held({Vm, Other}, Pid) ->
    Held = #{name => Pid, groups => [Pid, Pid], key => Pid, fenced => Pid, members => [Pid],
             is_elected => true},
    [await(Held, fun() -> view(Peer) end) || Peer <- [Vm, Other]],
    Holds = fun() ->
                {element(1, remora_election:holds(?ELECTION, Pid)),
                 element(1, remora_scope:holds(?SCOPE, fenced, Pid))}
            end,
    await({ok, ok}, fun() -> run(Vm, Holds) end).

await_released({Vm, Other}, Pid) ->
    await(released(), fun() -> view(Other) end),
    await(undefined, fun() -> rcall(Vm, global, whereis_name, [name]) end),
    await(false, fun() -> rcall(Vm, remora_table_heir, has_tables, []) end),
    ?assert(rcall(Vm, erlang, is_process_alive, [Pid])).

released() ->
    #{name => undefined, groups => [], key => undefined, fenced => undefined, members => [],
      is_elected => false}.

view(Vm) ->
    run(Vm, fun() ->
                Groups = [remora_groups:members(group), remora_groups:members(?PG_SCOPE, group)],
                #{name => remora_registry:whereis_name(name),
                  groups => [Pid || {ok, Pids} <- Groups, Pid <- Pids],
                  key => remora_scope:whereis(?SCOPE, key),
                  fenced => remora_scope:whereis(?SCOPE, fenced),
                  members => [Pid || {ok, Members} <- [remora_scope:members(?SCOPE, group)],
                                     {Pid, _} <- Members],
                  is_elected => element(1, remora_election:leader(?ELECTION)) =:= ok}
            end).

heard(Vm, Listener) -> rcall(Vm, shimnode, heard, [Listener]).

await_event(Vm, Listener, IsWanted) ->
    wait_until(fun() -> lists:any(IsWanted, [Event || {_, _, Event} <- heard(Vm, Listener)]) end,
               ?WAIT).

await(Wanted, Read) ->
    try wait_until(fun() -> Read() =:= Wanted end, ?WAIT)
    catch error:{still_false_after_ms, _} -> ?assertEqual(Wanted, Read())
    end.

%% ---- On the VM ---------------------------------------------------------------------------------

set_options(More) ->
    application:set_env(job, remora, maps:merge(application:get_env(job, remora, #{}), More)).

start(normal, []) -> supervisor:start_link({local, job}, ?MODULE, []).

stop(_) -> ok.

init([]) ->
    {ok, Options} = application:get_env(job, remora),
    {ok, {#{intensity => 1_000}, [remora:child_spec(Options)]}}.

%% Each process counts as remora's unless it is known to be the test's or OTP's.
%% The oldest is first.
roles(Pids) ->
    [{Role, Pid} || Pid <- lists:sort(Pids) -- [self()], Role <- role(Pid), not is_foreign(Role)].

role(Pid) ->
    case process_info(Pid, [registered_name, initial_call]) of
        [{_, []}, {_, {proc_lib, _, _}}] -> [proc_lib:translate_initial_call(Pid)];
        [{_, []}, {_, Call}] -> [Call];
        [{_, Name}, _] -> [Name];
        undefined -> []
    end.

is_foreign({Module, _, _}) ->
    lists:member(Module, [shimnode, application_master, inet_tcp_dist]);
is_foreign(Name) ->
    lists:member(Name, [job, timer_server, inet_gethost_native, inet_gethost_native_sup]).

%% A server that traps exits ignores the signal.
end_process(Pid, How) ->
    Monitor = monitor(process, Pid),
    true = exit(Pid, How),
    Helper = spawn(fun() -> catch sys:terminate(Pid, How) end),
    receive {'DOWN', Monitor, _, _, _} -> shimnode:kill([Helper]) end.

%% Returns when the store has passed the write on.
begin_registration(Name, Pid) ->
    Write = {register_name, Name, Pid, random_exit},
    _ = gen_server:send_request(remora_store, {write, Write, infinity}),
    {ok, ok} = remora_store:write(ready),
    ok.

releasers() ->
    [Pid || Pid <- processes(), {_, Stack} <- [process_info(Pid, current_stacktrace)],
            lists:keymember(remora_table_heir, 1, Stack)
                orelse lists:keymember(release_rounds, 2, Stack)].

%% Returns the timer that was to end the entries.
take_expiry() ->
    IsTimer = fun(Field) -> is_reference(Field) andalso erlang:cancel_timer(Field) =/= false end,
    Find = fun() -> lists:search(IsTimer, tuple_to_list(sys:get_state(remora_table_heir))) end,
    element(2, wait_until(Find, ?WAIT)).

cancel_expiry() ->
    _ = take_expiry(),
    ok.

restart_at_expiry() ->
    Timer = take_expiry(),
    ok = sys:suspend(remora_table_heir),
    remora_table_heir ! {timeout, Timer, expired},
    Restart = shimnode:in_background(fun() -> supervisor:restart_child(job, remora) end),
    wait_until(fun() -> whereis(remora_sup) =/= undefined end, ?WAIT),
    ok = sys:resume(remora_table_heir),
    {ok, _} = shimnode:result(Restart),
    ok.
