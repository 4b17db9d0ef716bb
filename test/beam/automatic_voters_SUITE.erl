%% automatic_voters_SUITE: elections with cluster_size at the default timing, and the ways to get there from named voters.
%% test/chaos/deploys.py has the rolling deploys with new names.
-module(automatic_voters_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() -> [two_nodes, majority_is_lost, clusters_merge, from_named_voters, stays_drained, advice, contradictions].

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

advice(Config) ->
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm),
    rcall(Vm, shimnode, catch_logs, []),
    Child = remora_ct:run(Vm, fun() -> {ok, Pid} = remora_singleton:start_link(job, {m, f, []}, #{}), unlink(Pid), Pid end),
    Warns = fun(Text) ->
                Lines = fun() -> [logger_formatter:format(Event, #{}) || #{level := warning} = Event <- rcall(Vm, shimnode, logs, [])] end,
                wait_until(fun() -> string:find(Lines(), Text) =/= nomatch end, ?WAIT)
            end,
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
