%% automatic_voters_SUITE: elections with cluster_size at the default timing, and the ways to get there from named voters.
%% test/chaos/deploys.py has the rolling deploys with new names.
-module(automatic_voters_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() -> [two_nodes, majority_is_lost, clusters_merge, from_named_voters, stays_drained, advice, contradictions,
            waits_for_another_cookie, waits_for_another_release, shares_a_source, warns_of_multicast, only_voter_restarts,
            meets_without_global, waits_for_an_empty_file, asks_epmd_twice,
            waits_for_another_name, ignores_unrelated_vms].

peers() -> shim_ct:peers(?MODULE, 3).

init_per_testcase(_, Config) -> Config.
end_per_testcase(_, Config) ->
    [begin shim_ct:stop(Vm), rcall(Vm, shimnode, forget, []), rcall(Vm, file, del_dir_r, [folder()]) end || Vm <- vms(Config)],
    shim_ct:apart(Config).

vms(Config) -> remora_ct:peers(Config).
folder() -> remora_ct:tmp_path("automatic_voters").
companion(#{node := Node}) -> remora_options:companion_name(atom_to_binary(Node)).
start(Vm, Election) -> {ok, _} = shim_ct:start(Vm, #{election => Election}).
meet([First | Others]) -> [connect(First, Vm) || Vm <- Others].
election(Vm, Function, Arguments) -> rcall(Vm, remora_election, Function, Arguments).

%% Waits until all follow one of them and agree on so many voters among them. Returns the leader, the voters and the token.
agree(Vms, Count) ->
    wait_until(fun() ->
        case lists:usort([case election(Vm, status, []) of {ok, S} -> maps:with([leader, voters, token], S); Error -> Error end || Vm <- Vms]) of
            [#{leader := Leader, voters := Voters, token := Token}] when length(Voters) =:= Count, Leader =/= none ->
                Voting = [Vm || Vm <- Vms, lists:member(companion(Vm), Voters)],
                length(Voting) =:= Count andalso {hd([Vm || Vm <- Vms, companion(Vm) =:= Leader]), Voting, Token};
            _ -> false
        end
    end, ?WAIT).

%% A graceful stop passes the only vote on, and a restart of its companion proves that the vote is gone.
two_nodes(Config) ->
    Vms = lists:sublist(vms(Config), 2),
    meet(Vms),
    [start(Vm, #{cluster_size => 2}) || Vm <- Vms],
    {Voter, _, First} = agree(Vms, 1),
    ok = shim_ct:stop(Voter),
    {Other, _, Second} = agree(Vms -- [Voter], 1),
    start(Voter, #{cluster_size => 2}),
    _ = agree(Vms, 1),
    shim_ct:gone(shim_ct:kill_companion(Other)),
    shim_ct:await_up(Other),
    {_, _, Third} = agree(Vms, 1),
    ?assert(First < Second andalso Second < Third),
    ?assertEqual({error, automatic_voters}, election(Other, add_voter, [companion(Voter)])).

majority_is_lost(Config) ->
    [Survivor | Lost] = Vms = vms(Config),
    meet(Vms),
    [start(Vm, #{cluster_size => 3}) || Vm <- Vms],
    {_, _, Before} = agree(Vms, 3),
    ?assertEqual({error, has_leader}, election(Survivor, recover, [])),
    [ok = rcall(Vm, sys, suspend, [remora_sup]) || Vm <- Lost],
    [shim_ct:gone(Program) || Program <- [shim_ct:kill_companion(Vm) || Vm <- Lost]],
    Why = wait_until(fun() -> case election(Survivor, status, []) of {ok, #{why_no_leader := Text}} -> Text; _ -> false end end, ?WAIT),
    ?assertMatch(<<"the majority of the voters is lost: 2 of 3", _/binary>>, Why),
    ?assertEqual(ok, election(Survivor, recover, [])),
    ?assertMatch({_, _, After} when After > Before, agree([Survivor], 1)),
    [ok = rcall(Vm, sys, resume, [remora_sup]) || Vm <- Lost],
    agree(Vms, 3).

clusters_merge(Config) ->
    Vms = vms(Config),
    [start(Vm, #{cluster_size => 1}) || Vm <- Vms],
    Greatest = lists:max([element(3, agree([Vm], 1)) || Vm <- Vms]),
    meet(Vms),
    ?assertMatch({_, _, Token} when Token >= Greatest, agree(Vms, 3)).

%% The list names the VMs. One node keeps its folder, and the others give theirs up.
from_named_voters(Config) ->
    [Keeper | _] = Vms = vms(Config),
    meet(Vms),
    [start(Vm, #{voters => [Node || #{node := Node} <- Vms], state_dir => folder()}) || Vm <- Vms],
    {_, _, Before} = agree(Vms, 3),
    ?assertEqual({error, not_automatic}, election(Keeper, recover, [])),
    [begin
         ok = shim_ct:stop(Vm),
         start(Vm, maps:from_list([{cluster_size, 3}] ++ [{state_dir, folder()} || Vm =:= Keeper])),
         wait_until(fun() -> case election(Vm, status, []) of {ok, #{role := Role}} -> lists:member(Role, [follower, leader]) end end, ?WAIT),
         agree(Vms, 3)
     end || Vm <- Vms],
    {_, _, After} = agree(Vms, 3),
    ?assert(After > Before),
    ?assert(After bsr 20 < 1_000). % A new cluster would have taken its term from the clock.

stays_drained(Config) ->
    [Drained | Others] = Vms = vms(Config),
    meet(Vms),
    [start(Vm, #{cluster_size => 3}) || Vm <- Vms],
    _ = agree(Vms, 3),
    ?assertEqual(ok, rcall(Drained, remora_cluster, drain, [?WAIT div 2])),
    _ = agree(Others, 1),
    [Candidate] = rcall(Drained, shimnode, spawn_idle, [1]),
    ok = election(Drained, campaign, [job, Candidate]),
    shim_ct:gone(shim_ct:kill_companion(Drained)),
    shim_ct:await_up(Drained),
    _ = agree(Vms, 1),
    timer:sleep(3_000), % A node that stays would have a vote and the name by now.
    ?assertMatch({_, [Voter], _} when Voter =/= Drained, agree(Vms, 1)),
    ?assertEqual({error, not_held}, election(Drained, holds, [job, Candidate])),
    ok = rcall(Drained, remora_cluster, undrain, []),
    _ = agree(Vms, 3),
    wait_until(fun() -> element(1, election(Drained, holds, [job, Candidate])) =:= ok end, ?WAIT).

listing(Vms) -> #{sources => [{nodes, [Node || #{node := Node} <- Vms]}]}.

await_reason(Vm, Text) ->
    wait_until(fun() ->
                   case election(Vm, status, []) of
                       {ok, #{why_no_leader := Why}} -> string:find(Why, Text) =/= nomatch;
                       _ -> false
                   end
               end, ?WAIT).

await_warning(Vm, Text) ->
    Lines = fun() -> [logger_formatter:format(Event, #{}) || #{level := warning} = Event <- rcall(Vm, shimnode, logs, [])] end,
    wait_until(fun() -> string:find(Lines(), Text) =/= nomatch end, ?WAIT).

%% The new node is ready while it waits, because a rolling deploy stops the old ones only then.
waits_for_another_cookie(Config) ->
    New = peer(1, Config),
    #{node := OldNode} = Old = shim_ct:start_vm(Config, "old", (shim_ct:peer_opts(?MODULE))#{cookie => "OLDCOOKIE"}),
    try
        start(Old, #{cluster_size => 1}),
        {_, _, Before} = agree([Old], 1),
        rcall(New, shimnode, catch_logs, []),
        {ok, _} = shim_ct:start(New, #{election => #{cluster_size => 1}, discovery => listing([Old, New])}),
        await_warning(New, ["there is no leader: ", atom_to_list(OldNode), " cannot be asked (it refuses the connection"]),
        await_warning(New, "repair the connection to it, or stop it"),
        ?assertEqual({error, node_runs}, election(New, recover, [])),
        ?assertMatch({ok, #{leader := none}}, election(New, status, [])),
        remora_ct:stop(Old),
        ?assertMatch({_, _, After} when After > Before, agree([New], 1))
    after
        rcall(New, shimnode, release_logs, []),
        remora_ct:stop(Old)
    end.

waits_for_another_release(Config) ->
    [Old, New | _] = vms(Config),
    Options = #{election => #{cluster_size => 1}, cluster_id => "shop"},
    {ok, _} = shim_ct:start(Old, Options#{require => #{release => "1"}}),
    {ok, _} = shim_ct:start(New, Options#{require => #{release => "2"}, discovery => listing([Old, New])}),
    await_reason(New, "cannot be asked (its release is 1"),
    ok = shim_ct:stop(Old),
    agree([New], 1).

%% All VMs share one epmd, so only the cluster_id shows that the old one is no second application.
waits_for_another_name(Config) ->
    [Old, #{node := Node} = New | _] = vms(Config),
    [_, Host] = string:split(atom_to_list(Node), "@"),
    Options = #{election => #{cluster_size => 1}, cluster_id => "shop"},
    Listed = #{sources => [{nodes, [Node, list_to_atom("renamed@" ++ Host)]}]},
    {ok, _} = shim_ct:start(Old, Options),
    {ok, _} = shim_ct:start(New, Options#{discovery => Listed}),
    await_reason(New, ["its host runs ", companion(Old)]),
    ?assertEqual({error, node_runs}, election(New, recover, [])),
    ?assertEqual(ok, election(New, force_recover, [])),
    ok = shim_ct:stop(New),
    {ok, _} = shim_ct:start(New, Options#{discovery => Listed, cluster_id := "blog"}),
    agree([New], 1).

ignores_unrelated_vms(Config) ->
    Vm = peer(1, Config),
    Options = (shim_ct:peer_opts(?MODULE))#{cookie => "EDITOR"},
    Editor = shim_ct:start_vm(Config, "editor", Options),
    try
        {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1}, discovery => listing([Editor, Vm])}),
        agree([Vm], 1)
    after
        remora_ct:stop(Editor)
    end.

waits_for_an_empty_file(Config) ->
    #{node := Node} = Vm = peer(1, Config),
    File = filename:join(folder(), "nodes"),
    ok = rcall(Vm, filelib, ensure_dir, [File]),
    ok = rcall(Vm, file, write_file, [File, ""]),
    {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1}, discovery => #{sources => [{file, File}]}}),
    await_reason(Vm, "lists no node"),
    ok = rcall(Vm, file, write_file, [File, [atom_to_list(Node), $\n]]),
    agree([Vm], 1).

%% The first list of an epmd is no evidence, and no poll brings the second one here.
asks_epmd_twice(Config) ->
    Vm = peer(1, Config),
    Discovery = #{sources => [local_epmd], poll_interval => 3_600_000, allow => [companion(Vm)]},
    {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1}, discovery => Discovery}),
    agree([Vm], 1).

%% Neither a node with another cluster_id nor a VM without a companion can belong to this cluster.
shares_a_source(Config) ->
    [Shop, Blog, _Plain] = Vms = vms(Config),
    [{ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1}, cluster_id => Id, discovery => listing(Vms)})
     || {Vm, Id} <- [{Shop, "shop"}, {Blog, "blog"}]],
    [agree([Vm], 1) || Vm <- [Shop, Blog]].

warns_of_multicast(Config) ->
    Vm = peer(1, Config),
    Group = #{group => "239.9.9.9", port => remora_ct:free_port(), interface => "127.0.0.1", secret => lists:duplicate(32, $s)},
    rcall(Vm, shimnode, catch_logs, []),
    try
        {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1}, discovery => #{sources => [{multicast, Group}]}}),
        await_warning(Vm, "can omit running nodes")
    after
        rcall(Vm, shimnode, release_logs, [])
    end.

%% The third VM keeps running without remora, so it has to answer for itself.
only_voter_restarts(Config) ->
    [Stopped | Others] = Vms = vms(Config),
    meet(Vms),
    [start(Vm, #{cluster_size => 3}) || Vm <- Vms],
    _ = agree(Vms, 3),
    ok = shim_ct:stop(Stopped),
    {Voter, _, Before} = agree(Others, 1),
    shim_ct:gone(shim_ct:kill_companion(Voter)),
    shim_ct:await_up(Voter),
    wait_until(fun() -> element(3, agree(Others, 1)) > Before end, ?WAIT).

%% `global' cannot introduce the companions while it is suspended. One of them does not have the default name.
meets_without_global(Config) ->
    [First, Second | _] = vms(Config),
    Election = #{cluster_size => 2},
    {ok, _} = shim_ct:start(First, #{election => Election, companion => remora_ct:unique("own")}),
    ok = rcall(First, sys, suspend, [global_name_server]),
    try
        {ok, _} = shim_ct:start(Second, #{election => Election, discovery => listing([First])}),
        [wait_until(fun() -> element(1, election(Vm, current_leader, [])) =:= ok end, ?WAIT) || Vm <- [First, Second]]
    after
        rcall(First, sys, resume, [global_name_server])
    end.

advice(Config) ->
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm),
    rcall(Vm, shimnode, catch_logs, []),
    Child = remora_ct:run(Vm, fun() -> {ok, Pid} = remora_singleton:start_link(job, {m, f, []}, #{}), unlink(Pid), Pid end),
    Warns = fun(Text) -> await_warning(Vm, Text) end,
    try
        Warns("nobody runs job: no election is configured; add this to remora's options: election => #{cluster_size => 3}"),
        [begin
             ok = election(Vm, start_service, [Options]),
             Warns(Text)
         end || {Options, Text} <- [{#{}, "the election has no voters"},
                                    {#{bootstrap_expect => 3}, "named voters need a state_dir"},
                                    {#{cluster_size => 3}, "needs 3 connected nodes with cluster_size 3, and has 1"}]]
    after
        rcall(Vm, gen_server, stop, [Child]),
        rcall(Vm, shimnode, release_logs, [])
    end.

contradictions(Config) ->
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm),
    Lease = #{kubernetes_lease => "shop/app", kubernetes_server => "https://127.0.0.1:1"},
    [?assertMatch({error, {election_option, Key, _}}, election(Vm, start_service, [Options]))
     || {Key, Options} <- [{cluster_size, #{cluster_size => 3, bootstrap_expect => 3}},
                           {cluster_size, #{cluster_size => -1}},
                           {kubernetes_lease, Lease#{cluster_size => 3}},
                           {kubernetes_lease, Lease#{kubernetes_lease := "shop/../secrets"}},
                           {kubernetes_lease, maps:remove(kubernetes_lease, Lease)},
                           {kubernetes_server, Lease#{kubernetes_server := "http://127.0.0.1:1"}},
                           {kubernetes_lease_duration, #{kubernetes_lease_duration => 5_000}},
                           {state_dir, Lease#{state_dir => folder()}}]].
