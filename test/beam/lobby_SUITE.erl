%% A large group and bursts of changes, on two VMs with remora and one with only `pg'.
-module(lobby_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 60_000).
-define(EACH, 400).

cases() -> [plain_pg_hears_each_change_in_order, lobby_outlives_restarts, large_names_arrive].

peers() -> shim_ct:peers(?MODULE, 3).

init_per_testcase(_, Config) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    [{ok, _} = shim_ct:start(Vm) || Vm <- [A, B]],
    {ok, _} = rcall(Plain, pg, start, [pg]),
    shim_ct:await_global(Vms),
    await(Vms, met, join(A, met, 1) ++ join(B, met, 1)),
    Config.

end_per_testcase(_, Config) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    [shim_ct:stop(Vm) || Vm <- [A, B]],
    ok = rcall(Plain, gen_server, stop, [pg]),
    [rcall(Vm, shimnode, forget, []) || Vm <- Vms],
    shim_ct:apart(Config).

plain_pg_hears_each_change_in_order(Config) ->
    [A, _, Plain] = Vms = remora_ct:peers(Config),
    {Listener, {Ref, _}} = rcall(Plain, shimnode, hear, [fun pg:monitor_scope/0]),
    Pids = rcall(A, shimnode, spawn_idle, [?EACH]),
    Changes = [{What, Group, [Pid]}
               || Pid <- Pids, {What, Group} <- [{join, hall}, {join, lobby}, {leave, hall}]],
    ok = rcall(A, ?MODULE, change, [Changes]),
    await(Vms, lobby, Pids),
    await(Vms, hall, []),
    ?assertEqual([erlang:insert_element(1, Change, Ref) || Change <- Changes],
                 shim_ct:heard(Plain, Listener, length(Changes))).

%% The subscriber must hear of nothing but the leaves.
lobby_outlives_restarts(Config) ->
    [A, B, _] = Vms = remora_ct:peers(Config),
    OfB = join(B, lobby, ?EACH),
    await(Vms, lobby, OfB),
    {Leaving, Exiting} = lists:split(?EACH div 4, join(A, lobby, ?EACH)),
    All = lists:sort(OfB ++ Leaving ++ Exiting),
    await(Vms, lobby, All),
    {Listener, {ok, _, #{lobby := Seen}}} = rcall(A, shimnode, hear, [fun remora_groups:subscribe_scope/0]),
    ?assertEqual(All, lists:sort(Seen)),
    ok = rcall(A, ?MODULE, change, [[{leave, lobby, [Pid]} || Pid <- Leaving]]),
    shim_ct:gone(shim_ct:kill_companion(A)),
    shim_ct:await_up(A),
    await(Vms, lobby, OfB ++ Exiting),
    true = rcall(B, erlang, exit, [rcall(B, erlang, whereis, [remora_store]), kill]),
    ok = rcall(A, shimnode, kill, [Exiting]),
    await(Vms, lobby, OfB),
    ok = rcall(B, shimnode, kill, [OfB]),
    await(Vms, lobby, []),
    Events = fun() -> [{What, Pid} || {_, _, {What, lobby, Pids}} <- rcall(A, shimnode, heard, [Listener]),
                                      Pid <- Pids] end,
    wait_until(fun() -> length(Events()) >= length(All) end, ?WAIT),
    ?assertEqual([{leave, Pid} || Pid <- All], lists:sort(Events())),
    [wait_until(fun() -> rcall(Vm, ?MODULE, leftovers, []) =:= [] end, ?WAIT) || Vm <- [A, B]].

%% Each of these joins fills a message by itself.
large_names_arrive(Config) ->
    [A | _] = Vms = remora_ct:peers(Config),
    Group = binary:copy(<<"g">>, 60_000),
    await(Vms, Group, join(A, Group, 50)).

join(Vm, Group, Count) ->
    Pids = rcall(Vm, shimnode, spawn_idle, [Count]),
    ok = rcall(Vm, ?MODULE, change, [[{join, Group, [Pid]} || Pid <- Pids]]),
    Pids.

%% A process reads its own join.
change(Changes) ->
    lists:foreach(fun({What, Group, [Pid]}) ->
                      ok = remora_groups:What(Group, Pid),
                      {ok, Members} = remora_groups:members(Group),
                      ?assertEqual(What =:= join, lists:member(Pid, Members))
                  end, Changes).

%% What subscribers have been told comes from a hidden companion's copy.
await([A, B, Plain], Group, Pids) ->
    Views = fun() ->
                [rcall(Plain, pg, get_members, [Group]), members(A, Group), members(B, Group)
                 | [rcall(Vm, remora_pg_rows, subscribed, [pg, Group]) || Vm <- [A, B]]]
            end,
    wait_until(fun() -> lists:usort(lists:map(fun lists:sort/1, Views())) =:= [lists:sort(Pids)] end, ?WAIT).

members(Vm, Group) ->
    {ok, Pids} = rcall(Vm, remora_groups, members, [Group]),
    Pids.

leftovers() ->
    ets:tab2list(remora_group_snapshots) ++ ets:tab2list(remora_group_changes)
        ++ ets:match_object(remora_pg, {{pg, lobby, '_'}, '_'}).
