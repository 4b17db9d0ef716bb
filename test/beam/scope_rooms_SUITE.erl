%% scope_rooms_SUITE: entities that broadcast to a native scope's group move only to a host that
%% has the whole group. test/unit/shard_placement.cpp has the limit of that wait.
-module(scope_rooms_SUITE).
-define(NO_NUT, true).
-define(OWN_TESTCASE, true).
-import(patient_cluster, [name/1]).
-include("suite.hrl").

-define(WAIT, 60_000).
-define(ROOMS, lists:seq(1, 50)).
%% Without the wait for scopes, balancing begins after 300 ms. With it, it ends after 30 s.
-define(WATCH_MS, 1_500).

cases() ->
    [host_waits_for_its_tables, host_waits_for_a_hung_node, host_waits_for_a_connection,
     drains_do_not_wait, host_returns_from_a_hang].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].
end_per_testcase(_, _Config) -> patient_cluster:kill_all().

host_waits_for_its_tables(Config) ->
    [Old, New, _] = cluster(Config, #{}),
    start_rooms([Old]),
    ok = rcall(New, sys, suspend, [remora_store]),
    ok = rcall(Old, ?MODULE, fill_rooms, [2]),
    ok = rcall(New, ?MODULE, start_rooms, []),
    stays_with([Old], 2),
    ok = rcall(New, sys, resume, [remora_store]),
    talk_until_shared(Old, [Old, New], 2).

%% The new host's connection to it stands, and it has all that it has ever been sent.
host_waits_for_a_hung_node(Config) ->
    [Old, New, Hung] = cluster(Config, #{}),
    start_rooms([Old]),
    lead(Old),
    ok = shim_ct:freeze_unnoticed(Hung),
    ok = rcall(New, ?MODULE, start_rooms, []),
    stays_with([Old], 0),
    ok = shim_ct:thaw_unnoticed(Hung),
    await_owners(Old, [Old, New]).

%% The companions know each other, but the member's VM hangs before the new VM has met it.
host_waits_for_a_connection(Config) ->
    [Old, Hung] = patient_cluster:cluster(Config, [#{election => #{cluster_size => 1}}, #{}]),
    [ok = rcall(Vm, remora_scope, start, [chat]) || Vm <- [Old, Hung]],
    ok = rcall(Hung, ?MODULE, fill_rooms, [2]),
    start_rooms([Old]),
    wait_until(fun() -> rcall(Old, remora_scope, count, [chat]) =:= {ok, #{names => 0, members => 100}} end,
               ?WAIT),
    Companions = [patient_cluster:companion(Vm) || Vm <- [Old, Hung]],
    ok = remora_ct:freeze(Hung),
    New = patient_cluster:vm(Config, #{election => #{cluster_size => 1},
                                       discovery => #{sources => [{nodes, Companions}]}}),
    ok = rcall(New, remora_scope, start, [chat]),
    ok = rcall(New, ?MODULE, start_rooms, []),
    await_owners(New, [Old]),
    stays_with([Old], 2),
    ok = remora_ct:thaw(Hung),
    talk_until_shared(Old, [Old, New], 2).

drains_do_not_wait(Config) ->
    [First, Second, New] = cluster(Config, #{}),
    start_rooms([First, Second]),
    ok = rcall(New, sys, suspend, [remora_store]),
    ok = rcall(Second, ?MODULE, fill_rooms, [2]),
    ok = rcall(New, ?MODULE, start_rooms, []),
    timer:sleep(?WATCH_MS),
    ok = rcall(First, remora_cluster, drain, [?WAIT]),
    await_owners(Second, [Second]),
    stays_with([Second], 2),
    ok = rcall(Second, remora_cluster, drain, [?WAIT]),
    await_owners(Second, [New]).

host_returns_from_a_hang(Config) ->
    [A, B, Hung] = Vms = cluster(Config, #{membership => #{}}),
    start_rooms(Vms),
    Host = [Hung, #{os_pid => shim_ct:os_pid(Hung)}],
    ok = rcall(Hung, sys, suspend, [remora_store]),
    lists:foreach(fun remora_ct:freeze/1, Host),
    await_owners(A, [A, B]),
    ok = rcall(A, ?MODULE, fill_rooms, [2]),
    Filled = rcall(A, remora_scope, count, [chat]),
    wait_until(fun() -> rcall(B, remora_scope, count, [chat]) =:= Filled end, ?WAIT),
    lists:foreach(fun remora_ct:thaw/1, Host),
    await_owners(Hung, [A, B]),
    stays_with([A, B], 2),
    ok = rcall(Hung, sys, resume, [remora_store]),
    talk_until_shared(A, Vms, 2).

%% ---- Helpers ----

cluster(Config, Options) ->
    Vms = [patient_cluster:vm(Config, Options) || _ <- [1, 2, 3]],
    shim_ct:await_global(Vms),
    Voters = [atom_to_binary(patient_cluster:companion(Vm)) || Vm <- Vms],
    [begin
         Dir = filename:join(proplists:get_value(priv_dir, Config), name(Vm)),
         ok = rcall(Vm, filelib, ensure_path, [Dir]), % A VM of another release has its own root.
         ok = rcall(Vm, remora_election, start_service, [#{voters => Voters, state_dir => Dir}]),
         ok = rcall(Vm, remora_scope, start, [chat])
     end || Vm <- Vms],
    Vms.

lead(Vm) ->
    Companion = atom_to_binary(patient_cluster:companion(Vm)),
    wait_until(fun() ->
                       _ = rcall(Vm, remora_election, transfer, [Companion]),
                       rcall(Vm, remora_election, am_i_leader, [])
               end, ?WAIT).

start_rooms(Vms) ->
    [ok = rcall(Vm, ?MODULE, start_rooms, []) || Vm <- Vms],
    await_owners(hd(Vms), Vms).

owners(Vm) ->
    case rcall(Vm, remora_entity, status, [rooms]) of
        {ok, #{owners := Owners, unowned := 0}} -> lists:sort(maps:keys(Owners));
        _ -> incomplete
    end.

names(Vms) -> lists:sort([name(Vm) || Vm <- Vms]).

await_owners(Vm, Hosts) -> wait_until(fun() -> owners(Vm) =:= names(Hosts) end, ?WAIT).

stays_with(Hosts, Members) ->
    timer:sleep(?WATCH_MS),
    ?assertEqual(names(Hosts), talk(hd(Hosts), Members)).

talk_until_shared(Vm, Hosts, Members) -> talk_until_shared(Vm, Hosts, Members, []).

talk_until_shared(Vm, Hosts, Members, Heard) ->
    case Heard =:= names(Hosts) of
        true -> ok;
        false -> talk_until_shared(Vm, Hosts, Members, talk(Vm, Members))
    end.

%% Returns the nodes whose rooms have confirmed a line.
talk(Vm, Members) ->
    Confirmed = rcall(Vm, ?MODULE, say_everywhere, []),
    ?assertEqual([], [Short || {_, Count} = Short <- Confirmed, Count =/= Members]),
    lists:usort([Node || {Node, _} <- Confirmed]).

%% ---- In the VMs ----

start_rooms() ->
    Start = fun(Room, _Token) -> gen_server:start_link(?MODULE, Room, []) end,
    {ok, Pid} = remora_entity:start_link(rooms, Start, #{shards => 16}),
    true = unlink(Pid),
    ok.

fill_rooms(Members) ->
    Pids = [spawn(fun Drop() -> receive _ -> Drop() end end) || _ <- lists:seq(1, Members)],
    [ok] = lists:usort(remora_scope:join_many(chat, [{Room, Pid, []} || Room <- ?ROOMS, Pid <- Pids])),
    ok.

say_everywhere() -> [Answer || Room <- ?ROOMS, {ok, Answer} <- [remora_entity:call(rooms, Room, say)]].

init(Room) -> {ok, Room}.

handle_call(say, _From, Room) ->
    {ok, Count} = remora_scope:broadcast(chat, Room, line),
    {reply, {node(), Count}, Room}.
