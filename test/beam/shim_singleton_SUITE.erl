%% shim_singleton_SUITE: exactly one process among three VMs, each with a companion that votes. The process writes into a
%% ledger on a fourth node every few milliseconds, with its token; that is the judge of whether two ever ran at the same time.
-module(shim_singleton_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(NAME_LEASE, 2_000). % a VM on a busy machine stands still for a second now and then

cases() -> [one_runs, stops_in_order, drained, start_together, rolling_restart, vm_is_killed, vm_hangs, companion_is_killed, connection_is_restarted,
            remora_stops_under_it, ends_by_itself, hands_over,
            calls_wait, nobody_without_a_majority, starts_slowly, companion_is_silent, companion_hangs_at_a_start, remora_is_restarted, service_is_restarted,
            preferred_node_comes, preferred_node_drains, preferred_node_fails, other_nodes_are_preferred].

peers() -> [peer_opts() || _ <- [1, 2, 3, 4]].
peer_opts() -> shim_ct:peer_opts(?MODULE, [ledger]).

init_per_testcase(Case, Config) ->
    With = [{unique, lists:concat([Case, "_", erlang:unique_integer([positive])])}, {name_lease, lease(Case)} | Config],
    ok = rcall(ledger_node(With), ledger, open, []),
    [connect(vm(1, With), P) || P <- remora_ct:peers(With), P =/= vm(1, With)],
    [start(With, Vm) || Vm <- vms(With)],
    With.

%% Longer than anything takes, where the name has to be given back before.
lease(vm_is_killed) -> 10_000;
%% A companion waits as long for a VM that stands still: here it is to keep what it has.
lease(Case) when Case =:= preferred_node_comes; Case =:= preferred_node_drains; Case =:= preferred_node_fails;
                 Case =:= other_nodes_are_preferred -> 6_000;
lease(_) -> ?NAME_LEASE.

end_per_testcase(_, Config) ->
    [rcall(Vm, ?MODULE, stop_app, []) || Vm <- vms(Config)],
    ok = rcall(ledger_node(Config), ledger, close, []),
    [rcall(P, shimnode, forget, []) || P <- vms(Config)],
    [rcall(Vm, file, del_dir_r, [folder(Config)]) || Vm <- vms(Config)],
    shim_ct:apart(Config).

vm(N, Config) -> peer(N, Config).
vms(Config) -> lists:sublist(remora_ct:peers(Config), 3).
ledger_node(Config) -> peer(4, Config).
ledger(Config) -> maps:get(node, ledger_node(Config)).
companion(#{node := Node}) -> binary:replace(atom_to_binary(Node), <<"@">>, <<"_remora@">>).

start(Config, #{node := Node} = Vm) -> start(Config, Vm, Node).
start(Config, Vm, Node) ->
    ok = rcall(Vm, filelib, ensure_path, [filename:join(folder(Config), Node)]),
    Options = #{binary => {at, shim_ct:program(Vm)}, election => election(Config, Vm)},
    ok = rcall(Vm, ?MODULE, start_app, [Options, ledger(Config)]).

election(Config, #{node := Node}) ->
    #{voters => [companion(P) || P <- vms(Config)], state_dir => filename:join(folder(Config), Node),
      name_lease => proplists:get_value(name_lease, Config)}.

folder(Config) -> remora_ct:tmp_path("shim_singleton_" ++ proplists:get_value(unique, Config)).

%% ---- cases ------------------------------------------------------------------------------------------------------------

one_runs(Config) ->
    {Node, Token} = writes(Config, 0),
    [?assertMatch({ok, Pid} when node(Pid) =:= Node, rcall(Vm, remora_singleton, whereis, [only, 5_000])) || Vm <- vms(Config)],
    Status = [{maps:get(node, Vm), rcall(Vm, ?MODULE, status, [])} || Vm <- vms(Config)],
    {value, {_, {runs, _, Token}}, Others} = lists:keytake(Node, 1, Status),
    ?assertMatch([{waits, elsewhere}, {waits, elsewhere}], [S || {_, S} <- Others]),
    [await_shown(Config, Vm, Node) || Vm <- vms(Config)],
    [#{node := Asked} = First | _] = vms(Config),
    ?assertEqual(shown_on(Node), maps:get(<<"singletons">>, status_json(Config, Asked))),
    {0, Screen} = remora_ct:command(Config, [status, Asked]),
    ?assertMatch({match, _}, re:run(Screen, ["only +runs on ", atom_to_list(Node)])),
    {ok, _} = rcall(First, remora_together, await, [1, 20_000]),
    ok = remora_ct:run(First, fun() -> remora_groups:join(workers, whereis(init)) end),
    Counts = fun() -> [{Groups, Joined} || #{<<"groups">> := Groups, <<"joined_here">> := Joined}
                                           <- maps:get(<<"scopes">>, report(Config, First))]
             end,
    wait_until(fun() -> lists:keymember(1, 1, Counts()) end, 10_000),
    ?assertMatch([{1, Joined}] when Joined =< 1, Counts()),
    ?assertEqual({0, <<"workers\n">>}, remora_ct:command(Config, [groups, Asked])),
    ok = remora_ct:run(First, fun() -> remora_groups:leave(workers, whereis(init)) end),
    judged(Config).

%% The supervisor of the node that runs it stops: the next one starts at once.
stops_in_order(Config) ->
    Gaps = [begin
                {Node, Token} = writes(Config, 0),
                [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
                ok = rcall(Vm, ?MODULE, stop_singleton, []),
                _ = writes(Config, Token),
                ok = rcall(Vm, ?MODULE, start_singleton, [ledger(Config)]),
                gap_after(Config, Token)
            end || _ <- lists:seq(1, 10)],
    told("stopped in order", Gaps),
    judged(Config).

%% A node that drains gives it away with what it hands over, says so, and wins nothing until it stays after all.
drained(Config) ->
    {First, Token} = writes(Config, 0),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= First],
    ?assertEqual(ok, rcall(Vm, remora_cluster, drain, [10_000])),
    {Second, Later} = writes(Config, Token),
    ?assertNotEqual(First, Second),
    ?assertEqual({ok, {ok, {state_of, Token}}}, rcall(Vm, remora_singleton, call, [only, handed_over])),
    told("drained", [gap_after(Config, Token)]),
    {ok, Status} = rcall(Vm, remora_election, status, []),
    ?assertNotEqual(leader, maps:get(role, Status)),
    %% The others cannot run it either: it waits until the first one stays.
    Others = [V || V <- vms(Config), V =/= Vm],
    [ok = rcall(V, ?MODULE, stop_singleton, []) || V <- Others],
    wait_until(fun() -> rcall(Vm, remora_singleton, whereis, [only]) =:= {error, nobody} end, 10_000),
    ?assertEqual({error, timeout}, rcall(Vm, remora_singleton, whereis, [only, 500])),
    ?assertEqual(ok, rcall(Vm, remora_cluster, undrain, [])),
    ?assertMatch({First, _}, writes(Config, Later)),
    judged(Config).

%% One of those that begin together is told that it is the first; none that comes later is, not even when that one has gone.
start_together(Config) ->
    Ask = fun(Vm) -> rcall(Vm, remora_together, await, [3, 20_000]) end,
    Five = fun() ->
               Asked = [shimnode:in_background(fun() -> remora_together:await(3, 20_000) end) || _ <- lists:seq(1, 5)],
               [shimnode:result(Pid) || Pid <- Asked]
           end,
    Answers = remora_ct:pmap(fun(Vm) -> {Vm, remora_ct:run(Vm, Five, 30_000)} end, vms(Config)),
    [First] = [Vm || {Vm, All} <- Answers, {ok, {first, Token}} <- All, is_integer(Token)],
    ?assertEqual(lists:duplicate(14, {ok, joined}), [Answer || {_, All} <- Answers, {ok, joined} = Answer <- All]),
    ?assertEqual({ok, joined}, Ask(First)),
    {Ms, ok} = remora_ct:elapsed([First], fun() -> remora_ct:rcall(First, remora_cluster, drain, [40_000], 60_000) end),
    ?assert(Ms < 15_000), % what made it the first is given back at once
    ok = rcall(First, ?MODULE, stop_app, []),
    ?assertMatch({error, {only, _}}, rcall(hd(vms(Config) -- [First]), remora_together, await, [99, 300])),
    start(Config, First),
    ?assertEqual({ok, joined}, Ask(First)).

%% Each VM in its turn stops all that it has, and starts it again.
rolling_restart(Config) ->
    _ = writes(Config, 0),
    [begin
         ok = rcall(Vm, ?MODULE, stop_app, []),
         _ = writes(Config, 0),
         start(Config, Vm),
         wait_until(fun() -> rcall(Vm, ?MODULE, status, []) =/= none end, 10_000)
     end || _ <- [1, 2], Vm <- vms(Config)],
    _ = writes(Config, 0),
    judged(Config).

%% With its companion, which ends when its VM does, and gives the name back before.
vm_is_killed(Config) ->
    Extra = shim_ct:start_vm(Config, "doomed", peer_opts()),
    connect(Extra, vm(1, Config)),
    start(Config, Extra),
    [rcall(Vm, ?MODULE, stop_singleton, []) || Vm <- vms(Config)],
    {Node, Token} = writes_on(Config, Extra),
    ?assertEqual(maps:get(node, Extra), Node),
    [ok = rcall(Vm, ?MODULE, start_singleton, [ledger(Config)]) || Vm <- vms(Config)],
    remora_ct:kill(Extra),
    _ = writes(Config, Token),
    Gap = gap_after(Config, Token),
    told("killed", [Gap]),
    ?assert(Gap < lease(vm_is_killed) div 2), % its last heartbeat was a third of the lease ago at most
    remora_ct:stop(Extra),
    judged(Config).

%% It comes back, and finds that it has lost: its process ends, and nobody else notices.
vm_hangs(Config) ->
    {Node, Token} = writes(Config, 0),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
    remora_ct:freeze(Vm),
    {_, Next} = try
                    Found = writes(Config, Token),
                    %% Who asks is not sent to the one that hangs.
                    [Other | _] = [V || V <- vms(Config), V =/= Vm],
                    ?assertMatch({ok, T} when T > Token, rcall(Other, remora_singleton, call, [only, which_token])),
                    await_shown(Config, Other, element(1, Found)),
                    Found
                after remora_ct:thaw(Vm)
                end,
    wait_until(fun() -> {waits, elsewhere} =:= rcall(Vm, ?MODULE, status, []) end, 10_000),
    {_, Now} = writes(Config, 0),
    ?assert(Now >= Next),
    judged(Config, Token).

companion_is_killed(Config) ->
    {Node, Token} = writes(Config, 0),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
    Program = shim_ct:kill_companion(Vm),
    _ = writes(Config, Token),
    shim_ct:gone(Program),
    shim_ct:await_up(Vm),
    judged(Config).

%% The companion still holds the name, and the next turn has a greater token all the same.
connection_is_restarted(Config) ->
    {Node, Token} = writes(Config, 0),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
    ok = rcall(Vm, shimnode, kill, [[rcall(Vm, erlang, whereis, [remora_server])]]),
    _ = writes(Config, Token),
    judged(Config).

%% The process takes its whole `shutdown' to end. Meanwhile the companion is killed, and its successor leaves gracefully.
remora_stops_under_it(Config) ->
    [ok = rcall(Vm, ?MODULE, stop_singleton, []) || Vm <- vms(Config)],
    Before = lists:max([0 | [T || {_, T, _, _} <- rcall(ledger_node(Config), ledger, turns, [])]]),
    Spec = remora_singleton:child_spec(only, {ledger, start_stubborn_writer, [ledger(Config)]}, #{shutdown => 1_000}),
    [{ok, _} = rcall(Vm, supervisor, start_child, [singleton_app, Spec]) || Vm <- vms(Config)],
    {Node, Token} = writes(Config, Before),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    shim_ct:await_up(Vm),
    ok = rcall(Vm, supervisor, terminate_child, [singleton_app, remora]),
    _ = writes(Config, Token),
    judged(Config).

%% A crash is its supervisor's: it is started again, and somebody runs it.
ends_by_itself(Config) ->
    {Node, Token} = writes(Config, 0),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
    {ok, Pid} = rcall(Vm, remora_singleton, whereis, [only, 5_000]),
    ok = rcall(Vm, shimnode, kill, [[Pid]]),
    _ = writes(Config, Token),
    judged(Config).

hands_over(Config) ->
    {Node, Token} = writes(Config, 0),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
    {ok, none} = rcall(Vm, remora_singleton, call, [only, handed_over]),
    ok = rcall(Vm, ?MODULE, stop_singleton, []),
    _ = writes(Config, Token),
    ?assertEqual({ok, {ok, {state_of, Token}}}, rcall(Vm, remora_singleton, call, [only, handed_over])),
    judged(Config).

%% From any node, through moves: each call is answered.
calls_wait(Config) ->
    _ = writes(Config, 0),
    Callers = [{Vm, rcall(Vm, shimnode, load, [2, fun() -> answered(remora_singleton:call(only, which_token)) end])} || Vm <- vms(Config)],
    [begin
         {Node, Token} = writes(Config, 0),
         [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
         ok = rcall(Vm, ?MODULE, stop_singleton, []),
         _ = writes(Config, Token),
         ok = rcall(Vm, ?MODULE, start_singleton, [ledger(Config)])
     end || _ <- lists:seq(1, 5)],
    Results = [rcall(Vm, shimnode, load_result, [Pids]) || {Vm, Pids} <- Callers],
    ct:pal("~p", [Results]),
    [?assertEqual([ok], [Kind || Kind <- maps:keys(All), Kind =/= lost]) || {All, _} <- Results],
    [rcall(Vm, shimnode, kill, [Pids]) || {Vm, Pids} <- Callers],
    judged(Config).

%% One that was asked as it stopped cannot say whether it was done.
answered({ok, Token}) when is_integer(Token) -> ok;
answered({error, {lost, _}}) -> lost;
answered(Other) -> Other.

nobody_without_a_majority(Config) ->
    {_, Token} = writes(Config, 0),
    [A | Others] = vms(Config),
    [ok = rcall(Vm, ?MODULE, stop_app, []) || Vm <- Others],
    %% The last vote of those that left may still make it the leader, and then it runs the singleton for one more lease.
    wait_until(fun() -> rcall(A, remora_cluster, companions, []) =:= {ok, []} end, 20_000),
    wait_until(fun() -> case rcall(A, remora_election, status, []) of {ok, #{role := Role}} -> Role =/= leader; _ -> false end end, 20_000),
    wait_until(fun() -> case rcall(A, ?MODULE, status, []) of {waits, Why} -> Why =/= elsewhere; _ -> false end end, 20_000),
    ?assertEqual({error, nobody}, rcall(A, remora_singleton, whereis, [only])),
    ?assertEqual({error, timeout}, rcall(A, remora_singleton, whereis, [only, 100])),
    await_shown(Config, A, none),
    Before = rcall(ledger_node(Config), ledger, turns, []),
    receive after 500 -> ok end,
    ?assertEqual(Before, rcall(ledger_node(Config), ledger, turns, [])),
    [start(Config, Vm) || Vm <- Others],
    _ = writes(Config, Token),
    judged(Config).

%% Its start takes longer than the lease: that is looked at meanwhile.
starts_slowly(Config) ->
    _ = writes(Config, 0),
    [ok = rcall(Vm, ?MODULE, stop_singleton, []) || Vm <- vms(Config)],
    Before = last_token(Config),
    [ok = rcall(Vm, ?MODULE, start_singleton, [ledger(Config), ?NAME_LEASE + 1_000]) || Vm <- vms(Config)],
    _ = writes(Config, Before),
    receive after ?NAME_LEASE + 1_000 -> ok end, % it stays
    ?assertEqual([last_token(Config)], [T || {_, T, _, _} <- rcall(ledger_node(Config), ledger, turns, []), T > Before]),
    judged(Config).

last_token(Config) -> element(2, lists:last(rcall(ledger_node(Config), ledger, turns, []))).

%% Until another node runs it, and then it is there again: somebody runs it, whoever held the name meanwhile.
companion_is_silent(Config) ->
    {Node, Token} = writes(Config, 0),
    [Vm] = [V || #{node := N} = V <- vms(Config), N =:= Node],
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    ok = remora_ct:freeze(Companion),
    {_, Next} = try
                    Seen = writes(Config, Token),
                    %% Nobody has told this VM who runs it now.
                    {Ms, {error, _}} = remora_ct:elapsed([Vm], fun() -> rcall(Vm, remora_singleton, call, [only, which_token, 1_000]) end),
                    ct:pal("a call without a companion: ~b ms", [Ms]),
                    ?assert(Ms < 3_000),
                    Seen
                after ok = remora_ct:thaw(Companion)
                end,
    wait_until(fun() -> element(1, rcall(Vm, remora_election, status, [])) =:= ok end, 20_000),
    ?assertMatch({_, Now} when Now >= Next, writes(Config, 0)),
    judged(Config).

%% Just when the process has begun, and has yet to become known: the lease is looked at meanwhile, too.
companion_hangs_at_a_start(Config) ->
    _ = writes(Config, 0),
    [Vm | Others] = vms(Config),
    [ok = rcall(V, ?MODULE, stop_singleton, []) || V <- vms(Config)],
    Companion = #{os_pid := OsPid} = #{os_pid => shim_ct:os_pid(Vm)},
    Before = last_token(Config),
    try
        ok = rcall(Vm, ?MODULE, start_and_hang, [ledger(Config), OsPid]),
        {_, Token} = writes(Config, Before),
        [ok = rcall(V, ?MODULE, start_singleton, [ledger(Config)]) || V <- Others],
        {_, _} = writes(Config, Token),
        receive after ?NAME_LEASE -> ok end % what the first would still write
    after ok = remora_ct:thaw(Companion)
    end,
    judged(Config).

start_and_hang(Ledger, OsPid) ->
    {ok, _} = supervisor:start_child(singleton_app, remora_singleton:child_spec(only, {?MODULE, hang, [Ledger, OsPid]}, #{shutdown => 100})),
    ok.
hang(Ledger, OsPid, Held) ->
    Started = ledger:start_writer(Ledger, 0, Held),
    _ = os:cmd("kill -STOP " ++ integer_to_list(OsPid)),
    Started.

%% Whoever stood for it lives on, and stands again, and hears what the election tells.
remora_is_restarted(Config) ->
    _ = writes(Config, 0),
    [begin
         Pid = rcall(Vm, ?MODULE, singleton, []),
         ok = rcall(Vm, supervisor, terminate_child, [singleton_app, remora]),
         receive after 2_500 -> ok end, % it has looked for its election twice
         ?assertEqual({waits, not_running}, rcall(Vm, ?MODULE, status, [])),
         {ok, _} = rcall(Vm, supervisor, restart_child, [singleton_app, remora]),
         wait_until(fun() -> [] =/= [x || {_, _, P} <- rcall(Vm, ets, lookup, [remora_subscriptions, {leader, <<"only">>}]), P =:= Pid] end, 10_000),
         ?assertEqual(Pid, rcall(Vm, ?MODULE, singleton, []))
     end || Vm <- vms(Config)],
    _ = writes(Config, 0),
    judged(Config).

%% It stands again for an election that was stopped and started.
service_is_restarted(Config) ->
    {_, Token} = writes(Config, 0),
    Options = [{Vm, election(Config, Vm)} || Vm <- vms(Config)],
    [ok = rcall(Vm, remora_election, stop_service, []) || Vm <- vms(Config)],
    wait_until(fun() -> [] =:= [x || Vm <- vms(Config), {runs, _, _} <- [rcall(Vm, ?MODULE, status, [])]] end, 10_000),
    [ok = rcall(Vm, remora_election, start_service, [O]) || {Vm, O} <- Options],
    _ = writes(Config, Token),
    judged(Config).

%% ---- where it would rather run ------------------------------------------------------------------------------------------

-define(PREFER, #{prefer => [{metadata, region, eu}, {metadata, region, us}]}).

%% It runs on the best of those that are there, and moves when a better one has come.
preferred_node_comes(Config) ->
    [Eu, Us, Nowhere] = with_regions(Config),
    [start_preferring(Config, Vm) || Vm <- [Nowhere, Us]],
    {_, Token} = writes_on(Config, Us),
    start_preferring(Config, Eu),
    {_, _} = writes_on(Config, Eu),
    ?assertEqual({ok, {ok, {state_of, Token}}}, rcall(Us, remora_singleton, call, [only, handed_over])),
    told("moved to the preferred node", [gap_after(Config, Token)]),
    stays_on(Config, Eu),
    judged(Config).

%% It goes to the next best, not to who has waited longest; and comes back with the node.
preferred_node_drains(Config) ->
    [Eu, Us, Nowhere] = with_regions(Config),
    [start_preferring(Config, Vm) || Vm <- [Nowhere, Us, Eu]],
    {_, Token} = writes_on(Config, Eu),
    Members = [{Vm, hd(rcall(Vm, shimnode, spawn_idle, [1]))} || Vm <- [Eu, Us]],
    [ok = rcall(Vm, remora_groups, join, [helpers, Pid]) || {Vm, Pid} <- Members],
    ?assertEqual(ok, rcall(Eu, remora_cluster, drain, [10_000])),
    %% Nobody is sent there either.
    {_, Stays} = lists:keyfind(Us, 1, Members),
    [wait_until(fun() -> {ok, Stays} =:= rcall(Vm, remora_groups, closest, [helpers]) end, 10_000) || Vm <- [Eu, Nowhere]],
    [?assertEqual({ok, Stays}, rcall(Vm, remora_groups, closest, [helpers])) || Vm <- [Eu, Nowhere], _ <- lists:seq(1, 10)],
    {Next, _} = writes(Config, Token),
    ?assertEqual(maps:get(node, Us), Next),
    stays_on(Config, Us),
    ?assertEqual(ok, rcall(Eu, remora_cluster, undrain, [])),
    _ = writes_on(Config, Eu),
    judged(Config).

%% It is tried again, each time after a longer while.
preferred_node_fails(Config) ->
    [Eu, Us, _] = with_regions(Config),
    start_preferring(Config, Us),
    {_, Token} = writes_on(Config, Us),
    Broken = remora_singleton:child_spec(only, {?MODULE, broken, []}, ?PREFER),
    %% Until the other node stands for it again, this one may win and fail a few times.
    Patient = #{id => patient, type => supervisor, start => {supervisor, start_link, [?MODULE, {patient, Broken}]}},
    {ok, _} = rcall(Eu, supervisor, start_child, [singleton_app, Patient]),
    [First, Second | _] = wait_until(fun() ->
        Turns = [To - From || {_, T, From, To} <- rcall(ledger_node(Config), ledger, turns, []), T >= Token],
        length(Turns) > 2 andalso Turns
    end, 40_000),
    ?assert(First >= 3_000_000 andalso Second >= 6_000_000),
    judged(Config).

broken(_Held) -> {error, broken}.

other_nodes_are_preferred(Config) ->
    [Eu, Us, Nowhere] = with_regions(Config),
    [start_preferring(Config, Vm) || Vm <- [Eu, Us, Nowhere]],
    _ = writes_on(Config, Eu),
    ok = rcall(Eu, remora_membership, set_metadata, [#{}]),
    _ = writes_on(Config, Us),
    ok = rcall(Nowhere, remora_membership, set_metadata, [#{region => eu}]),
    _ = writes_on(Config, Nowhere),
    %% Where nodes have other lists, nobody gives it to who would give it back.
    ok = rcall(Us, ?MODULE, stop_singleton, []),
    ok = rcall(Us, ?MODULE, start_singleton, [ledger(Config), 0, #{prefer => [{node, maps:get(node, Nowhere)}]}]),
    ok = rcall(Us, remora_membership, set_metadata, [#{region => eu}]),
    ok = rcall(Nowhere, remora_membership, set_metadata, [#{}]),
    stays_on(Config, Nowhere),
    ?assertEqual({error, badarg}, rcall(Us, remora_singleton, start_link, [other, {m, f, []}, #{prefer => [{region, eu}]}])),
    judged(Config).

with_regions(Config) ->
    [rcall(Vm, ?MODULE, stop_singleton, []) || Vm <- vms(Config)],
    [ok = rcall(Vm, remora_membership, start_service, [#{metadata => Said}])
     || {Vm, Said} <- lists:zip(vms(Config), [#{region => eu}, #{region => us}, #{}])],
    vms(Config).

start_preferring(Config, Vm) -> ok = rcall(Vm, ?MODULE, start_singleton, [ledger(Config), 0, ?PREFER]).

%% For longer than a node has to be there before it is given anything.
stays_on(Config, #{node := Node}) ->
    {Node, Token} = writes(Config, 0),
    receive after 4_000 -> ok end,
    ?assertEqual({Node, Token}, writes(Config, 0)).

%% ---- the judge --------------------------------------------------------------------------------------------------------

%% Somebody writes, with a token greater than this one: {Node, Token}.
writes(Config, Token) -> wait_until(fun() -> rcall(ledger_node(Config), ledger, writes, [Token]) end, 20_000).

writes_on(Config, #{node := Node}) ->
    wait_until(fun() -> case writes(Config, 0) of {Node, Token} -> {Node, Token}; _ -> false end end, 20_000).

%% `remora status' on the VM's companion says that the singleton runs on Node.
-spec await_shown(list(), map(), node() | none) -> true.
await_shown(Config, Vm, Node) ->
    wait_until(fun() -> maps:get(<<"singletons">>, report(Config, Vm)) =:= shown_on(Node) end,
               10_000).

-spec shown_on(node() | none) -> [map()].
shown_on(Node) -> [#{<<"name">> => <<"only">>, <<"node">> => atom_to_binary(Node)}].

-spec report(list(), map()) -> map().
report(Config, Vm) -> status_json(Config, binary_to_atom(companion(Vm))).

-spec status_json(list(), node()) -> map().
status_json(Config, Node) ->
    {0, Text} = remora_ct:command(Config, [status, "--json", Node]),
    {ok, Status} = json_text:decode(Text),
    Status.

%% No entry came after one with a greater token; but for one that hung, and had this one.
judged(Config) -> judged(Config, none).
judged(Config, Late) ->
    Refused = rcall(ledger_node(Config), ledger, refused, []),
    ?assertEqual([], [Entry || {_, Token} = Entry <- Refused, Token =/= Late]),
    ct:pal("~b late entries were refused", [length(Refused)]).

gap_after(Config, Token) -> rcall(ledger_node(Config), ledger, gap_after, [Token]).

told(What, Gaps) -> ct:pal("~s: nobody ran it for ~b ms (p50), ~b (longest of ~b)", [What, host_cluster:median(Gaps), lists:max(Gaps), length(Gaps)]).

%% ---- on the VMs -------------------------------------------------------------------------------------------------------

%% As an application would: one supervisor with the companion and the singleton.
start_app(Options, Ledger) -> start_app(Options, Ledger, #{}).
start_app(Options, Ledger, OfSingleton) ->
    Self = self(),
    Pid = spawn(fun() ->
        process_flag(trap_exit, true),
        {ok, Sup} = supervisor:start_link({local, singleton_app}, ?MODULE, [Options, spec(Ledger, 0, OfSingleton)]),
        Self ! {self(), started},
        receive {'EXIT', Sup, _} -> ok end
    end),
    receive {Pid, started} -> ok after 20_000 -> error(not_started) end.

init({patient, Child}) -> {ok, {#{intensity => 1_000, period => 1}, [Child]}};
init([Options, Singleton]) -> {ok, {#{intensity => 3, period => 10}, [remora_sup:child_spec(Options), Singleton]}}.

spec(Ledger, StartMs, Options) ->
    Own = #{shutdown => 100, handover => fun(Pid) -> gen_server:call(Pid, state) end},
    remora_singleton:child_spec(only, {ledger, start_writer, [Ledger, StartMs]}, maps:merge(Own, Options)).

stop_app() ->
    case whereis(singleton_app) of
        undefined -> ok;
        Sup -> try gen_server:stop(Sup, shutdown, 20_000) catch exit:_ -> ok end
    end.

stop_singleton() ->
    case supervisor:terminate_child(singleton_app, {remora_singleton, only}) of
        ok -> supervisor:delete_child(singleton_app, {remora_singleton, only});
        {error, not_found} -> ok
    end.
start_singleton(Ledger) -> start_singleton(Ledger, 0).
start_singleton(Ledger, StartMs) -> start_singleton(Ledger, StartMs, #{}).
start_singleton(Ledger, StartMs, Options) ->
    {ok, _} = supervisor:start_child(singleton_app, spec(Ledger, StartMs, Options)),
    ok.

status() ->
    case singleton() of
        none -> none;
        Pid -> remora_singleton:status(Pid)
    end.

singleton() ->
    case [P || {{remora_singleton, only}, P, _, _} <- supervisor:which_children(singleton_app), is_pid(P)] of
        [Pid] -> Pid;
        [] -> none
    end.
