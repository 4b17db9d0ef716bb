%% shim_race_SUITE: a companion that goes away and comes back while this VM works with it, and everything that can happen
%% in between: what is replayed, what must not be, and that no caller crashes, hangs, or is told something untrue.
%% A second VM with OTP's own `global' and `pg' says what the cluster has.
-module(shim_race_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(COUNT, 1_000).

cases() ->
    [back_within_a_second, callers_under_kills, listeners_hear_no_restart, others_were_there, scopes_come_back,
     taken_while_away, ends_while_away, name_with_two_owners, another_name_meanwhile, taken_away, refused_scope,
     gap_is_filled, former_stream, nonsense_in_the_stream, mirror_crashes, server_crashes, connection_breaks,
     breaks_in_replay, watchers_crash, listener_ends,
     writes_in_flight_at_the_end, writes_to_a_frozen_companion, replay_removes_what_is_not_held,
     leaves_where_it_is_not, new_subscriber_hears_no_earlier_name, subscriber_passes_a_stalled_store,
     command_passes_name_events, churn_and_kills].

peers() -> [pg_peer(), pg_peer()].
pg_peer() -> maps:merge(#{otp_args => ["-kernel", "start_pg", "true"]}, shim_ct:peer_opts(?MODULE)).

init_per_testcase(_, Config) ->
    connect(vm(Config), cluster(Config)),
    {ok, _} = shim_ct:start(vm(Config), #{restart_intensity => {100, 1}}),
    Config.

end_per_testcase(_, Config) ->
    shim_ct:stop(vm(Config)),
    [rcall(P, shimnode, forget, []) || P <- remora_ct:peers(Config)],
    ok.

vm(Config) -> peer(1, Config).
cluster(Config) -> peer(2, Config).

idle(Peer) -> hd(rcall(Peer, shimnode, spawn_idle, [1])).

%% Kills the companion and waits until the next one is up, and has its names: a start waits for lock rounds only a while.
replace(Vm) ->
    Up = rcall(Vm, remora_state, epoch, []),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    wait_until(fun() -> rcall(Vm, remora_state, epoch, []) =/= Up andalso has_replayed(Vm) end, 10_000).

has_replayed(Vm) ->
    rcall(Vm, remora_state, is_up, []) andalso store_state:read(Vm, log, unconfirmed) =:= {ok, #{}}.

held(Vm) -> rcall(Vm, remora_rows, stored, []).
wanted_name(Vm, Name) -> rcall(Vm, remora_rows, global_name, [Name]).

%% ---- replay -----------------------------------------------------------------------------------------------------------

back_within_a_second(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    Pids = rcall(Vm, shimnode, spawn_idle, [?COUNT]),
    ok = rcall(Vm, ?MODULE, have, [Pids]),
    Sorted = lists:sort(Pids),
    wait_until(fun() -> Sorted =:= lists:sort(rcall(Cluster, pg, get_members, [workers])) end, 10_000),
    Times = [begin
         %% Some that end while it is away must not come back.
         Program = shim_ct:kill_companion(Vm),
         wait_until(fun() -> not rcall(Vm, remora_state, is_up, []) end, 5_000),
         {Ms, _} = remora_ct:elapsed([Vm, Cluster], fun() ->
             wait_until(fun() -> rcall(Vm, remora_state, is_up, []) andalso has_all(Vm, Cluster, Pids, Sorted) end, 10_000)
         end),
         ct:pal("~b names and memberships were back on another node ~b ms after the kill", [?COUNT, Ms]),
         shim_ct:gone(Program),
         Ms
     end || _ <- [1, 2, 3]],
    ?assert(lists:nth(2, lists:sort(Times)) < 1_000).

have(Pids) ->
    [] = [R || R <- remora_registry:register_many([{{worker, P}, P} || P <- Pids], 60_000), R =/= ok],
    remora_groups:join(workers, Pids).

has_all(Vm, Cluster, Pids, Sorted) ->
    rcall(Vm, ?MODULE, mirror_has, [Pids]) andalso rcall(Cluster, ?MODULE, global_has, [Pids])
        andalso Sorted =:= lists:sort(rcall(Cluster, pg, get_members, [workers])).

mirror_has(Pids) ->
    {ok, Members} = remora_groups:members(workers),
    lists:sort(Members) =:= lists:sort(Pids) andalso
        lists:all(fun(P) -> remora_registry:whereis({worker, P}) =:= {ok, P} end, Pids).
global_has(Pids) -> lists:all(fun(P) -> global:whereis_name({worker, P}) =:= P end, Pids).

%% A new subscriber waits only a second for a hidden companion's copy, which a busy machine can exceed.
await_mirrored(Vm, Pids) ->
    IsMirrored = fun(Pid) -> rcall(Vm, remora_mirror, peek, [{worker, Pid}]) =:= {ok, Pid} end,
    wait_until(fun() -> lists:all(IsMirrored, Pids) end, 10_000).

%% Every result is one of the specs', none takes longer than its time, and no process of the VM dies.
callers_under_kills(Config) ->
    {Vm, #{node := There}} = {vm(Config), cluster(Config)},
    Pids = rcall(Vm, shimnode, spawn_idle, [100]),
    ok = rcall(Vm, ?MODULE, have, [Pids]),
    Callers = run(Vm, fun() ->
        Me = hd(Pids),
        [{Kind, shimnode:load(4, Call)}
         || {Kind, Call} <- [{whereis, fun() -> remora_registry:whereis({worker, Me}) end},
                             {members, fun() -> case remora_groups:members(workers) of {ok, M} when is_list(M) -> ok; E -> E end end},
                             {register, fun register_or_unregister/0},
                             {join, fun() ->
                                 case remora_groups:join({mine, self()}, self()) of
                                     ok -> remora_groups:leave({mine, self()}, self());
                                     Error -> Error
                                 end
                             end},
                             {rpc, fun() -> remora_rpc:call(There, erlang, node, []) end}]]
    end),
    {SlowestRestart, _} = lists:max([elapsed(fun() -> replace(Vm) end) || _ <- lists:seq(1, 5)]),
    Results = [{Kind, rcall(Vm, shimnode, load_result, [Pids0])} || {Kind, Pids0} <- Callers],
    ct:pal("~p", [Results]),
    [begin
         %% A registration waits for the restart, which can outlast its timeout on a busy machine.
         Late = [{error, timeout} || Kind =:= register, SlowestRestart >= 5_000],
         ?assertEqual({Kind, #{}}, {Kind, maps:without(Late ++ allowed(Kind, hd(Pids), There), All)}),
         ?assert(Longest < 6_000),
         %% Each of the four callers has at most one RPC in flight at each of the five kills.
         InFlight = case Kind =:= rpc andalso shim_ct:is_visible(Vm) of true -> 4 * 5; false -> 0 end,
         Cut = maps:with([{error, not_running}, {error, {badrpc, companion_down}}], All),
         ?assertMatch({Kind, Failed} when Failed =< InFlight, {Kind, lists:sum(maps:values(Cut))})
     end || {Kind, {All, Longest}} <- Results],
    %% And nothing is left of them.
    [rcall(Vm, shimnode, kill, [P]) || {_, P} <- Callers],
    consistent(Vm, cluster(Config)).

%% Each of the two calls may wait for a restart, so they are timed apart.
register_or_unregister() ->
    case erase(registered) of
        undefined ->
            Name = {mine, make_ref()},
            Result = remora_registry:register(Name, self()),
            Result =:= ok andalso put(registered, Name),
            Result;
        Name -> remora_registry:unregister(Name)
    end.

allowed(whereis, Pid, _) -> [{ok, Pid}];
allowed(members, _, _) -> [ok];
%% A process whose unregister was not carried out has a name already.
allowed(register, _, _) -> [ok, {error, already_named}, {error, busy}];
allowed(join, _, _) -> [ok];
allowed(rpc, _, There) -> [{ok, There}, {error, not_running}, {error, {badrpc, companion_down}}, {error, {nodedown, There}}].

%% A restart changes nothing for who listens: the names and members are the same before and after.
listeners_hear_no_restart(Config) ->
    Vm = vm(Config),
    Pids = rcall(Vm, shimnode, spawn_idle, [50]),
    ok = rcall(Vm, ?MODULE, have, [Pids]),
    await_mirrored(Vm, Pids),
    {Listener, _} = rcall(Vm, shimnode, hear, [fun() ->
        {ok, _} = remora_registry:subscribe(),
        {ok, _, _} = remora_groups:subscribe(workers),
        {ok, _, _} = remora_groups:subscribe_scope()
    end]),
    replace(Vm),
    %% What comes after it is heard, and is the first that is heard.
    New = idle(Vm),
    ok = rcall(Vm, remora_groups, join, [workers, New]),
    %% Separate processes feed names and groups to a hidden companion, so their events have no common order.
    _ = shim_ct:is_visible(Vm) orelse shim_ct:heard(Vm, Listener, 2),
    ok = rcall(Vm, remora_registry, register, [{worker, New}, New]),
    Heard = [Event || {_, _, Event} <- shim_ct:heard(Vm, Listener, 3)],
    ?assertEqual([{join, workers, [New]}, {join, workers, [New]}, {registered, {worker, New}, New}], Heard),
    %% What changed while it was away is told when it is back.
    [Gone | Rest] = Pids,
    rcall(Vm, shimnode, clear, [Listener]),
    Program = shim_ct:kill_companion(Vm),
    ok = rcall(Vm, shimnode, kill, [[Gone]]),
    shim_ct:gone(Program),
    shim_ct:await_up(Vm),
    ?assertEqual(lists:sort([{leave, workers, [Gone]}, {leave, workers, [Gone]}, {unregistered, {worker, Gone}}]),
                 lists:sort([Event || {_, _, Event} <- shim_ct:heard(Vm, Listener, 3)])),
    ?assertEqual(lists:sort([New | Rest]), lists:sort(element(2, rcall(Vm, remora_groups, members, [workers])))).

%% Nor of others, who were there all the time: the new companion has to meet them first.
others_were_there(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    There = idle(Cluster),
    ok = rcall(Cluster, pg, join, [there, There]),
    wait_until(fun() -> {ok, [There]} =:= rcall(Vm, remora_groups, members, [there]) end, 5_000),
    {Listener, _} = rcall(Vm, shimnode, hear, [fun() ->
        {ok, _} = remora_monitor:monitor_nodes(),
        {ok, _, _} = remora_groups:subscribe(there)
    end]),
    Reads = rcall(Vm, shimnode, load, [1, fun() -> remora_groups:members(there) end]),
    [replace(Vm) || _ <- [1, 2, 3]],
    ?assertEqual([], rcall(Vm, shimnode, heard, [Listener])),
    {Answers, _} = rcall(Vm, shimnode, load_result, [Reads]),
    ?assertEqual([], maps:keys(Answers) -- [{ok, [There]}]).

scopes_come_back(Config) ->
    Vm = vm(Config),
    Scope = remora_ct:unique("scope"),
    Pid = idle(Vm),
    ok = rcall(Vm, remora_groups, start_scope, [Scope]),
    ok = rcall(Vm, remora_groups, join, [Scope, g, [Pid, Pid]]),
    replace(Vm),
    ?assertEqual({ok, [Pid, Pid]}, rcall(Vm, remora_groups, members, [Scope, g])),
    ok = rcall(Vm, remora_groups, stop_scope, [Scope]),
    replace(Vm),
    ?assertEqual({error, {no_scope, Scope}}, rcall(Vm, remora_groups, members, [Scope, g])).

%% ---- while it is away ---------------------------------------------------------------------------------------------------

%% Somebody else has the name by then: it is theirs, and we are told.
taken_while_away(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    Ours = idle(Vm),
    Theirs = idle(Cluster),
    ok = rcall(Vm, remora_registry, register, [contended, Ours]),
    {Listener, {ok, Ref}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
    run(Vm, fun() -> shimnode:catch_logs() end),
    away(Vm, fun() -> yes = rcall(Cluster, global, re_register_name, [contended, Theirs]) end),
    ?assert(lists:member({remora_event, Ref, {name_lost, contended, Theirs}}, shim_ct:heard(Vm, Listener, 3))),
    ?assertEqual({ok, Theirs}, rcall(Vm, remora_registry, whereis, [contended])),
    ?assertEqual(error, wanted_name(Vm, contended)),
    ?assertMatch([_], [F || #{level := warning, msg := {F, [contended, O, T]}} <- rcall(Vm, shimnode, logs, []), O =:= Ours, T =:= Theirs]),
    rcall(Vm, shimnode, release_logs, []),
    %% The next restart leaves it alone.
    replace(Vm),
    ?assertEqual(Theirs, rcall(Cluster, global, whereis_name, [contended])).

%% The program cannot be started again while Do runs.
away(Vm, Do) ->
    ok = rcall(Vm, sys, suspend, [remora_sup]),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    wait_until(fun() -> not rcall(Vm, remora_state, is_up, []) end, 5_000),
    Result = Do(),
    ok = rcall(Vm, sys, resume, [remora_sup]),
    wait_until(fun() -> has_replayed(Vm) end, 10_000),
    Result.

ends_while_away(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    [A, B] = rcall(Vm, shimnode, spawn_idle, [2]),
    [ok = rcall(Vm, remora_registry, register, [{ends, P}, P]) || P <- [A, B]],
    ok = rcall(Vm, remora_groups, join, [ends, [A, B, A]]),
    away(Vm, fun() ->
        ?assertEqual({ok, A}, rcall(Vm, remora_registry, whereis, [{ends, A}])),
        {ok, Members} = rcall(Vm, remora_groups, members, [ends]),
        case shim_ct:is_visible(Vm) of
            true -> ?assertEqual([A, B, A], Members);
            false -> ?assertEqual(rcall(Vm, pg, get_members, [ends]), Members), ?assertEqual([A, A, B], lists:sort(Members))
        end,
        rcall(Vm, shimnode, kill, [[A]])
    end),
    ?assertEqual({error, not_found}, rcall(Vm, remora_registry, whereis, [{ends, A}])),
    ?assertEqual({ok, [B]}, rcall(Vm, remora_groups, members, [ends])),
    ?assertEqual({ok, B}, rcall(Vm, remora_registry, whereis, [{ends, B}])),
    wait_until(fun() -> [B] =:= rcall(Cluster, pg, get_members, [ends]) end, 5_000),
    ?assertEqual(2, length(held(Vm))).

%% Two processes of this VM want the same name one after the other: only the last is told to the next companion.
name_with_two_owners(Config) ->
    Vm = vm(Config),
    [A, B] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_registry, register, [moving, A]),
    ok = rcall(Vm, remora_registry, re_register, [moving, B]),
    ?assertEqual({ok, B, random_exit}, wanted_name(Vm, moving)),
    ok = rcall(Vm, shimnode, kill, [[A]]),
    replace(Vm),
    ?assertEqual({ok, B}, rcall(Vm, remora_registry, whereis, [moving])),
    %% The name of a process that another process of ours took by global itself.
    C = idle(Vm),
    yes = rcall(Vm, global, re_register_name, [moving, C]),
    wait_until(fun() -> {ok, C} =:= rcall(Vm, remora_registry, whereis, [moving]) end, 5_000),
    replace(Vm),
    ?assertEqual({ok, C}, rcall(Vm, remora_registry, whereis, [moving])),
    ?assertEqual(error, wanted_name(Vm, moving)).

%% The process has another name by then, and as with global one only.
another_name_meanwhile(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    Pid = idle(Vm),
    ok = rcall(Vm, remora_registry, register, [former, Pid]),
    {Listener, {ok, Ref}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
    away(Vm, fun() ->
        _ = rcall(Cluster, global, unregister_name, [former]),
        _ = rcall(Vm, global, unregister_name, [former]),
        yes = rcall(Cluster, global, register_name, [latter, Pid])
    end),
    ?assert(lists:member({remora_event, Ref, {name_lost, former, none}}, shim_ct:heard(Vm, Listener, 3))),
    ?assertEqual({ok, Pid}, rcall(Vm, remora_registry, whereis, [latter])),
    ?assertEqual({error, not_found}, rcall(Vm, remora_registry, whereis, [former])),
    ?assertEqual([], held(Vm)).

%% What another node has taken from a process is not given back to it by the next companion.
taken_away(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    [A, B] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_registry, register, [given, A]),
    ok = rcall(Vm, remora_registry, register, [free, B]),
    Theirs = idle(Cluster),
    yes = rcall(Cluster, global, re_register_name, [given, Theirs]),
    _ = rcall(Cluster, global, unregister_name, [free]),
    wait_until(fun() -> rcall(Vm, remora_registry, whereis, [free]) =:= {error, not_found} end, 5_000),
    wait_until(fun() -> rcall(Vm, remora_registry, whereis, [given]) =:= {ok, Theirs} end, 5_000),
    _ = rcall(Cluster, global, unregister_name, [given]),
    wait_until(fun() -> rcall(Vm, remora_registry, whereis, [given]) =:= {error, not_found} end, 5_000),
    replace(Vm),
    ?assertEqual([{error, not_found}, {error, not_found}], [rcall(Vm, remora_registry, whereis, [Name]) || Name <- [given, free]]),
    ?assertEqual([], held(Vm)).

%% A membership in a scope that the new companion does not have is given up, and told.
refused_scope(Config) ->
    Vm = vm(Config),
    Scope = remora_ct:unique("lost"),
    Pid = idle(Vm),
    ok = rcall(Vm, remora_groups, start_scope, [Scope]),
    ok = rcall(Vm, remora_groups, join, [Scope, g, Pid]),
    {Listener, {ok, Ref}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
    %% The store forgets that it has started the scope.
    true = rcall(Vm, ets, delete, [remora_desired, {pg_scope, Scope}]),
    away(Vm, fun() -> rcall(Vm, shimnode, kill, [[rcall(Vm, erlang, whereis, [remora_store])]]) end),
    ?assert(lists:member({remora_event, Ref, {membership_lost, Scope, g, Pid}}, shim_ct:heard(Vm, Listener, 3))),
    ?assertEqual([], held(Vm)).

%% ---- the stream -------------------------------------------------------------------------------------------------------------

gap_is_filled(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    [A, Named] = rcall(Vm, shimnode, spawn_idle, [2]),
    [B, C] = rcall(Cluster, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_registry, register, [before, A]),
    ok = rcall(Vm, remora_groups, join, [gap, A]),
    {Listener, {ok, Ref, [A]}} = rcall(Vm, shimnode, hear, [fun() -> remora_groups:subscribe(gap) end]),
    Stream = stream(Vm),
    %% As if a message had been lost: ours is behind. And something in the tables that was never told.
    true = rcall(Vm, ets, insert, [remora_names, {never_told, A}]),
    ok = store_state:miss_an_update(Vm),
    ok = rcall(Cluster, pg, join, [gap, [B, C]]),
    [{remora_groups, Ref, {join, gap, Joined}}] = shim_ct:heard(Vm, Listener, 1),
    ?assertEqual(lists:sort([B, C]), lists:sort(Joined)),
    ?assertEqual(lists:sort([A, B, C]), lists:sort(element(2, rcall(Vm, remora_groups, members, [gap])))),
    ?assertNotEqual(Stream, stream(Vm)),
    ?assertEqual({ok, A}, rcall(Vm, remora_registry, whereis, [before])),
    ?assertEqual({error, not_found}, rcall(Vm, remora_registry, whereis, [never_told])),
    %% The caller's ok waits for the new stream. The former one has ended over there: a new one each time would not last long.
    [begin
         ok = store_state:miss_an_update(Vm),
         ok = rcall(Vm, remora_registry, register, [N, Named]),
         ?assertEqual({ok, Named}, rcall(Vm, remora_registry, whereis, [N])),
         ok = rcall(Vm, remora_registry, unregister, [N])
     end || N <- lists:seq(1, 50)],
    ?assertEqual(3, length(element(2, rcall(Vm, remora_groups, members, [gap])))).

stream(Vm) -> {ok, Ref} = store_state:read(Vm, mirror, ref), Ref.

%% What a former companion, or a stream before a gap, still says.
former_stream(Config) ->
    Vm = vm(Config),
    Pid = idle(Vm),
    Former = stream(Vm),
    replace(Vm),
    [rcall(Vm, erlang, send, [remora_store, {remora_mirror, Former, From, 99, [{name, zombie, Pid}, {join, pg, zombies, [Pid]}]}])
     || From <- [0, rcall(Vm, remora_state, version, [])]],
    ok = rcall(Vm, remora_groups, join, [living, Pid]),
    ?assertEqual({error, not_found}, rcall(Vm, remora_registry, whereis, [zombie])),
    ?assertEqual({ok, []}, rcall(Vm, remora_groups, members, [zombies])),
    ?assertNotEqual(Former, stream(Vm)).

%% Messages are input: what is none of the stream's shapes changes nothing and ends nothing.
nonsense_in_the_stream(Config) ->
    Vm = vm(Config),
    Before = rcall(Vm, erlang, whereis, [remora_store]),
    [begin
         rcall(Vm, erlang, send, [To, Message]),
         rcall(Vm, gen_server, cast, [To, Message]),
         ?assertEqual({error, unknown_request}, rcall(Vm, gen_server, call, [To, {no, Message}]))
     end || To <- [remora_store, remora_server, remora_subscribers, remora_port],
            Message <- [hello, {remora_mirror, 1, 2}, {remora_mirror, x, 0, 1, []}, {nodedown, 'x@y'}, {make_ref(), x},
                        {'DOWN', make_ref(), process, self(), x}]],
    %% A change that a newer companion may know.
    wait_until(fun() -> % the true stream may go on in between
                   {Ref, Version} = {stream(Vm), rcall(Vm, remora_state, version, [])},
                   rcall(Vm, erlang, send, [remora_store, {remora_mirror, Ref, Version, Version, [{newer, x}, {name, seen, Before}]}]),
                   {ok, Before} =:= rcall(Vm, remora_mirror, peek, [seen])
               end, 5_000),
    ?assertEqual(Before, rcall(Vm, erlang, whereis, [remora_store])),
    ?assert(rcall(Vm, remora_state, is_up, [])).

%% Its own crash costs the companion nothing.
mirror_crashes(Config) -> crash(Config, remora_store, mirror_restarted).
server_crashes(Config) -> crash(Config, remora_server, shim_restarted).

crash(Config, Which, Why) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    Pids = rcall(Vm, shimnode, spawn_idle, [50]),
    ok = rcall(Vm, ?MODULE, have, [Pids]),
    wait_until(fun() -> has_all(Vm, Cluster, Pids, lists:sort(Pids)) end, 10_000), % the other node has joined
    await_mirrored(Vm, Pids),
    {Listener, _} = rcall(Vm, shimnode, hear, [fun() ->
        {ok, _} = remora_registry:subscribe(),
        {ok, _, _} = remora_groups:subscribe(workers)
    end]),
    {Events, _} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
    OsPid = shim_ct:os_pid(Vm),
    %% Members would leave and join with a hidden companion's feed, which the listener sees only sometimes.
    Feeds = fun() -> [rcall(Vm, ets, tab2list, [remora_gateway]) || not shim_ct:is_visible(Vm)] end,
    FeedsBefore = Feeds(),
    [begin
         Process = rcall(Vm, erlang, whereis, [Which]),
         true = rcall(Vm, erlang, exit, [Process, kill]),
         %% Down and up again: up alone may still be what it was before the kill.
         wait_until(fun() -> length([up || companion_up <- of_companion(Vm, Events)]) =:= Time end, 10_000)
     end || Time <- [1, 2]],
    ?assertEqual(OsPid, shim_ct:os_pid(Vm)),
    ?assert(has_all(Vm, Cluster, Pids, lists:sort(Pids))),
    New = idle(Vm),
    ok = rcall(Vm, remora_groups, join, [workers, New]),
    ?assertEqual([{join, workers, [New]}], [Event || {_, _, Event} <- shim_ct:heard(Vm, Listener, 1)]),
    ?assertEqual(FeedsBefore, Feeds()),
    ?assertEqual([{companion_down, Why}, companion_up, {companion_down, Why}, companion_up], of_companion(Vm, Events)).

%% Without the nodes that come and go beside it.
of_companion(Vm, Events) ->
    [Event || {_, _, Event} <- shim_ct:heard(Vm, Events, 0), Event =:= companion_up orelse element(1, Event) =:= companion_down].

%% The connection breaks and the program lives: it has left the groups of a node that it lost, and is told again.
connection_breaks(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    Pids = rcall(Vm, shimnode, spawn_idle, [50]),
    ok = rcall(Vm, ?MODULE, have, [Pids]),
    OsPid = shim_ct:os_pid(Vm),
    {ok, Companion} = rcall(Vm, remora_cluster, companion, []),
    [begin
         Epoch = rcall(Vm, remora_state, epoch, []),
         true = rcall(Vm, erlang, disconnect_node, [Companion]),
         wait_until(fun() -> rcall(Vm, remora_state, is_up, []) andalso rcall(Vm, remora_state, epoch, []) > Epoch end, 10_000)
     end || _ <- [1, 2, 3]],
    ?assertEqual(OsPid, shim_ct:os_pid(Vm)),
    %% The third node has dropped both of a broken connection, as it must.
    {ok, Again} = rcall(Vm, remora_cluster, companion, []),
    wait_until(fun() ->
        [rcall(Vm, net_adm, ping, [N]) || N <- [Again, maps:get(node, Cluster)]],
        has_all(Vm, Cluster, Pids, lists:sort(Pids))
    end, 20_000).

%% After it was asked for its stream, which is over then; the questions that follow connect again by themselves.
breaks_in_replay(Config) ->
    Vm = vm(Config),
    ok = rcall(Vm, ?MODULE, have, [[idle(Vm)]]),
    Companion = rcall(Vm, remora_state, companion, []),
    {Witness, ok} = rcall(Vm, shimnode, hear, [fun() -> ok end]),
    Break = fun(_, {in, {'$gen_call', _, {replay, _}}}, _) -> Witness ! erlang:disconnect_node(Companion), done;
               (State, _, _) -> State
            end,
    ok = rcall(Vm, sys, install, [remora_store, {Break, none}]),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    wait_until(fun() -> rcall(Vm, shimnode, heard, [Witness]) =:= [true] end, 10_000),
    shim_ct:await_up(Vm).

%% The tables are the supervisor's: entries and subscriptions are there again, and watched.
watchers_crash(Config) ->
    Vm = vm(Config),
    [A, B] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_groups, join, [kept, [A, B]]),
    {Listener, {ok, Ref, _}} = rcall(Vm, shimnode, hear, [fun() -> remora_groups:subscribe(kept) end]),
    Epoch = rcall(Vm, remora_state, epoch, []),
    ok = rcall(Vm, shimnode, kill, [[rcall(Vm, erlang, whereis, [Name]) || Name <- [remora_subscribers, remora_store]]]),
    %% That it is up may still be said of the companion of before: its supervisor takes a moment to end it.
    wait_until(fun() -> rcall(Vm, remora_state, is_up, []) andalso rcall(Vm, remora_state, epoch, []) > Epoch end, 10_000),
    ?assertEqual(lists:sort([A, B]), lists:sort(element(2, rcall(Vm, remora_groups, members, [kept])))),
    ok = rcall(Vm, shimnode, kill, [[A]]),
    ?assertEqual([{remora_groups, Ref, {leave, kept, [A]}}], shim_ct:heard(Vm, Listener, 1)),
    ?assertEqual([{join, pg, kept, [B]}], held(Vm)),
    ok = rcall(Vm, shimnode, kill, [[Listener]]),
    wait_until(fun() -> [] =:= rcall(Vm, ets, tab2list, [remora_subscriptions]) end, 5_000).

%% Nothing is kept of a listener, nor of a process that left each group it was in.
listener_ends(Config) ->
    Vm = vm(Config),
    Pid = idle(Vm),
    run(Vm, fun() ->
        Refs = [element(2, spawn_monitor(fun() ->
                    {ok, _} = remora_registry:subscribe(),
                    {ok, _, _} = remora_groups:subscribe({g, N}),
                    {ok, _} = remora_monitor:monitor_nodes(),
                    {ok, _} = remora_monitor:monitor_node(node()),
                    {ok, _} = remora_events:subscribe()
                end)) || N <- lists:seq(1, 100)],
        [receive {'DOWN', R, process, _, Why} -> ?assertEqual(normal, Why) end || R <- Refs],
        [begin ok = remora_groups:join({g, N}, Pid), ok = remora_groups:leave({g, N}, Pid) end || N <- lists:seq(1, 100)]
    end),
    wait_until(fun() -> [] =:= rcall(Vm, ets, tab2list, [remora_subscriptions]) end, 5_000),
    wait_until(fun() -> #{} =:= rcall(Vm, sys, get_state, [remora_subscribers]) end, 5_000),
    ?assertEqual([], held(Vm)).

%% ---- Writes that the companion has not acknowledged -----------------------------------------------------------------------

%% The companion ends with all of them unread. The next one gets each once.
writes_in_flight_at_the_end(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    [Joins, Leaves, Registers, Unregisters] = rcall(Vm, shimnode, spawn_idle, [4]),
    ok = rcall(Vm, remora_groups, join, [between, [Leaves, Leaves]]),
    ok = rcall(Vm, remora_registry, register, [old, Unregisters]),
    ok = remora_ct:freeze(#{os_pid => shim_ct:os_pid(Vm)}),
    ok = rcall(Vm, remora_groups, join, [between, [Joins, Joins]]),
    ok = rcall(Vm, remora_groups, leave, [between, Leaves]),
    Asking = [rcall(Vm, shimnode, in_background, [Ask]) || Ask <- [fun() -> remora_registry:register(new, Registers, random_exit, 30_000) end,
                                                                   fun() -> remora_registry:unregister(old, 30_000) end]],
    IsSent = fun() -> {ok, Calls} = store_state:read(Vm, log, calls), map_size(Calls) =:= 2 end,
    shim_ct:is_visible(Vm) andalso wait_until(IsSent, 5_000),
    replace(Vm),
    ?assertEqual([ok, ok], [rcall(Vm, shimnode, result, [Pid]) || Pid <- Asking]),
    replace(Vm),
    consistent(Vm, Cluster),
    ?assertEqual(lists:sort([Joins, Joins, Leaves]), lists:sort(rcall(Cluster, pg, get_members, [between]))),
    ?assertEqual([Registers, undefined], [rcall(Cluster, global, whereis_name, [Name]) || Name <- [new, old]]).

writes_to_a_frozen_companion(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    [Pid, Other] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_groups, join, [held_up, Pid]),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    ok = remora_ct:freeze(Companion),
    Answers = try remora_ct:pmap(fun({F, P}) -> rcall(Vm, remora_groups, F, [held_up, P]) end, [{leave, Pid}, {join, Other}])
              after ok = remora_ct:thaw(Companion)
              end,
    ?assertEqual([ok, ok], Answers),
    ?assertEqual({error, not_joined}, rcall(Vm, remora_groups, leave, [held_up, Pid])),
    consistent(Vm, Cluster),
    ?assertEqual([Other], rcall(Cluster, pg, get_members, [held_up])),
    replace(Vm),
    consistent(Vm, Cluster),
    ?assertEqual([Other], rcall(Cluster, pg, get_members, [held_up])).

%% The companion stays, and has more than the VM holds.
replay_removes_what_is_not_held(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    [Pid, Other] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_groups, join, [lost, Pid]),
    {ok, []} = rcall(Vm, remora_door, call, [{entries, [{join, pg, lost, [Pid, Other]}]}]),
    wait_until(fun() -> length(rcall(Cluster, pg, get_members, [lost])) =:= 3 end, 5_000),
    ok = rcall(Vm, shimnode, kill, [[rcall(Vm, erlang, whereis, [remora_server])]]),
    wait_until(fun() -> rcall(Cluster, pg, get_members, [lost]) =:= [Pid] end, 10_000),
    consistent(Vm, Cluster),
    ?assertEqual([Pid], rcall(Cluster, pg, get_members, [lost])).

%% One of those that leave together was no member: it can become one.
leaves_where_it_is_not(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    [Pid, Other] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_groups, join, [some, Pid]),
    ok = rcall(Vm, remora_groups, leave, [some, [Pid, Other]]),
    ok = rcall(Vm, remora_groups, join, [some, Other]),
    consistent(Vm, Cluster),
    ?assertEqual({ok, [Other]}, rcall(Vm, remora_groups, local_members, [some])),
    replace(Vm),
    consistent(Vm, Cluster),
    ?assertEqual([Other], rcall(Cluster, pg, get_members, [some])).

%% ---- all at once -------------------------------------------------------------------------------------------------------------

%% Processes that register, give back, join, leave and end, on few keys, while companions are killed. When it is quiet,
%% the intents, the mirror, the companion and the cluster say the same.
churn_and_kills(Config) ->
    {Vm, Cluster} = {vm(Config), cluster(Config)},
    {Listener, {ok, Ref, []}} = rcall(Vm, shimnode, hear, [fun() -> remora_groups:subscribe(churn) end]),
    Churners = rcall(Vm, ?MODULE, churners, [8]),
    [begin receive after rand:uniform(150) -> replace(Vm) end end || _ <- lists:seq(1, 8)], % somewhere in the middle of it
    Kept = rcall(Vm, ?MODULE, settle, [Churners]),
    ?assertEqual([], [Reason || {died, Reason} <- Kept]),
    wait_until(fun() -> rcall(Vm, remora_state, is_up, []) end, 10_000),
    consistent(Vm, Cluster),
    %% A listener that added up what it heard has the members.
    {ok, Members} = rcall(Vm, remora_groups, members, [churn]),
    wait_until(fun() ->
        Heard = [Event || {remora_groups, R, Event} <- rcall(Vm, shimnode, heard, [Listener]), R =:= Ref],
        lists:sort(Members) =:= lists:sort(lists:foldl(fun({join, _, P}, All) -> P ++ All; ({leave, _, P}, All) -> All -- P end, [], Heard))
    end, 5_000).

churners(Count) -> [spawn(fun() -> churn(shimnode:spawn_idle(5), rand:seed_s(exsss, N)) end) || N <- lists:seq(1, Count)].

churn(Pids, Seed) ->
    receive {settle, From, Ref} -> From ! {Ref, Pids}
    after 0 ->
        {What, Seed1} = rand:uniform_s(10, Seed),
        {Which, Seed2} = rand:uniform_s(length(Pids), Seed1),
        {Key, Seed3} = rand:uniform_s(6, Seed2),
        Pid = lists:nth(Which, Pids),
        case act(What, Key, Pid) of
            ended -> churn(shimnode:spawn_idle(1) ++ (Pids -- [Pid]), Seed3);
            Result -> true = allowed(Result), churn(Pids, Seed3)
        end
    end.

act(1, _, Pid) -> ok = shimnode:kill([Pid]), ended;
act(What, Key, Pid) when What < 4 -> remora_registry:register({churn, Key}, Pid);
act(4, Key, Pid) -> remora_registry:re_register({churn, Key}, Pid);
act(What, Key, _) when What < 7 -> remora_registry:unregister({churn, Key});
act(What, _, Pid) when What < 9 -> remora_groups:join(churn, Pid);
act(_, _, Pid) -> remora_groups:leave(churn, Pid).

allowed(ok) -> true;
allowed({error, {taken, Pid}}) -> is_pid(Pid);
allowed({error, {member_timeout, Node}}) -> is_atom(Node);
allowed({error, Why}) -> lists:member(Why, [not_running, already_named, busy, not_joined, timeout]).

settle(Churners) ->
    [begin
         Ref = monitor(process, Pid),
         Pid ! {settle, self(), Ref},
         receive {Ref, Kept} -> demonitor(Ref, [flush]), Kept; {'DOWN', Ref, process, _, Reason} -> {died, Reason} end
     end || Pid <- Churners].

%% Intents, mirror, companion, and the other node.
consistent(Vm, Cluster) ->
    try wait_until(fun() -> differences(Vm, Cluster) =:= [] end, 15_000)
    catch error:{still_false_after_ms, _} -> ?assertEqual([], differences(Vm, Cluster))
    end.

differences(Vm, Cluster) ->
    Companion = rcall(Vm, remora_cluster, companion, []),
    case Companion of
        {ok, Node} ->
            {Intents, Mirror, Groups} = rcall(Vm, ?MODULE, views, []),
            Theirs = [{N, P} || N <- rcall(Cluster, global, registered_names, []), P <- [rcall(Cluster, global, whereis_name, [N])]],
            Fresh = rcall(Vm, ?MODULE, fresh, [Node]),
            %% A name without an intent may be left by a request whose caller was told `not_running': it is alive.
            [{intent_without_name, Row} || {N, P} = Row <- Intents, lists:member(Row, Mirror) =:= false, N =/= P]
                ++ [{mirror, R} || R <- Mirror -- Fresh] ++ [{fresh, R} || R <- Fresh -- Mirror]
                ++ [{cluster, R} || R <- Mirror -- Theirs] ++ [{only_cluster, R} || R <- Theirs -- Mirror]
                ++ [{group, G, Ours, Local, At, Pg}
                    || {G, Ours, Local, At} <- Groups, Pg <- [lists:sort(rcall(Cluster, pg, get_members, [G]))],
                       {Ours, Local, At} =/= {Pg, Pg, Pg}];
        {error, _} = Error -> [Error]
    end.

views() ->
    Groups = element(2, remora_groups:groups()),
    {remora_rows:global_names(), ets:tab2list(remora_names),
     [{G, lists:sort(element(2, remora_groups:members(G))), lists:sort(element(2, remora_groups:local_members(G))),
       lists:sort(element(2, remora_groups:members_fresh(G)))} || G <- Groups]}.

fresh(Node) -> [{N, P} || N <- gen_server:call({remora, Node}, registered_names), P <- [gen_server:call({remora, Node}, {whereis_name, N})]].

%% The other subscriptions keep the store telling of a batch long after the tables have it.
new_subscriber_hears_no_earlier_name(Config) ->
    Vm = vm(Config),
    Crowd = run(Vm, fun() -> spawn(fun Drop() -> receive _ -> Drop() end end) end),
    run(Vm, fun() -> [{ok, _} = remora_subscriptions:subscribe(names, Crowd) || _ <- lists:seq(1, 20_000)] end),
    Rounds = [run(Vm, fun register_then_subscribe/0) || _ <- lists:seq(1, 100)],
    ok = rcall(Vm, shimnode, kill, [[Crowd]]),
    %% A subscriber waits only a second for the copy.
    ?assertEqual([], [{Ms, length(Heard)} || {Ms, [_ | _] = Heard} <- Rounds, Ms < 1_000]).

register_then_subscribe() ->
    [Holder | Earlier] = shimnode:spawn_idle(4),
    [ok] = lists:usort(remora_registry:register_many([{Pid, Pid} || Pid <- Earlier], 60_000)),
    {Us, {ok, Ref}} = timer:tc(fun remora_registry:subscribe/0),
    ok = remora_registry:register(Holder, Holder),
    {Us div 1_000, names_heard_before(Holder, Ref)}.

names_heard_before(Last, Ref) ->
    receive
        {remora_registry, Ref, {registered, Last, _}} -> [];
        {remora_registry, Ref, {registered, Name, _}} -> [Name | names_heard_before(Last, Ref)]
    end.

%% A subscriber may wait for a batch that is on its way, so an attempt that meets one is repeated.
subscriber_passes_a_stalled_store(Config) ->
    wait_until(fun() -> run(vm(Config), fun subscribes_without_the_store/0) end, 10_000).

subscribes_without_the_store() ->
    ok = sys:suspend(remora_store),
    {ok, _} = remora_registry:subscribe(),
    HasCalled = has_called_the_store(),
    ok = sys:resume(remora_store),
    not HasCalled.

has_called_the_store() ->
    {messages, Messages} = process_info(whereis(remora_store), messages),
    lists:member(self(), [Caller || {'$gen_call', {Caller, _}, _} <- Messages]).

%% An attempt is repeated if the store has sent all events already, or another batch is on its way.
command_passes_name_events(Config) ->
    wait_until(fun() -> run(vm(Config), fun asks_during_name_events/0) end, 30_000).

asks_during_name_events() ->
    Subscriptions = 20_000,
    [{ok, _} = remora_subscriptions:subscribe(names, self()) || _ <- lists:seq(1, Subscriptions)],
    [Holder] = shimnode:spawn_idle(1),
    spawn(fun() -> remora_registry:register(Holder, Holder) end),
    receive {remora_registry, _, {registered, Holder, _}} -> ok end,
    true = erlang:suspend_process(whereis(remora_store)),
    Answer = remora_write:ask(remora_door:hello(), 1_000),
    {messages, Messages} = process_info(self(), messages),
    Heard = 1 + length([Name || {remora_registry, _, {registered, Name, _}} <- Messages, Name =:= Holder]),
    Outcome = {Answer, Heard < Subscriptions, has_called_the_store()},
    true = erlang:resume_process(whereis(remora_store)),
    case Outcome of
        {{ok, _}, true, false} -> true;
        _ -> false
    end.
