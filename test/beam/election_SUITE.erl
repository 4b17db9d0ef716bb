%% election_SUITE: Raft's election among real nodes. In the group `hosts' five voters, each on a host of its own (network
%% namespaces), of which the leader is killed, stopped, cut off or asked to hand over; times are printed, and for two minutes
%% (REMORA_FAULT_SECONDS) faults come at random while a recorder outside looks for two valid tokens at once. In the group
%% `alone' nodes on loopback: bootstrap, voters, state files that are broken, the door and the command line.
-module(election_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).
-import(remora_ct, [rcall/4, wait_until/2, elapsed/1]).

-define(WAIT, 20_000).
-define(VOTERS, 5).
-define(ROUNDS, 15).

all() -> [{group, alone}, {group, hosts}].
groups() ->
    [{alone, [], [voters_given, resigning, bootstrap_expect, minority_has_no_leader, add_and_remove, state_survives, broken_state,
                  read_only_state, read_only_disk, full_disk, hanging_disk, observer, candidates, hanging_vm, requests, command_line]},
     {hosts, [], [leader_killed, leader_stopped, leader_cut, hears_nothing, restarted_unnoticed, lossy, transfer,
                  random_faults]}].
suite() -> [{timetrap, {minutes, 5}}].

init_per_suite(Config) ->
    case remora_ct:nut_kind() of
        remora -> remora_ct:start_suite(?MODULE, Config);
        beam -> {skip, "only remora has elections"}
    end.
end_per_suite(Config) -> remora_ct:stop_suite(Config).

init_per_group(alone, Config) ->
    Driver = remora_ct:start_peer((remora_ct:opts(Config))#{name => driver, hidden => true, modules => [?MODULE, member_watch]}),
    [{driver, Driver} | Config];
init_per_group(hosts, Config) ->
    case discovery_parts:may_have_hosts() of
        true -> with_hosts(Config);
        Skip -> Skip
    end.

%% The driver and recorder are on a host of their own.
with_hosts(Config) ->
    Dir = proplists:get_value(priv_dir, Config),
    Hosts = discovery_parts:start_hosts(Dir, ?VOTERS + 1),
    Port = remora_ct:free_port(),
    Opts = maps:remove(epmd_port, remora_ct:opts(Config)),
    Driver = remora_ct:start_peer(Opts#{name => driver, epmd_port => Port, host => discovery_parts:address(?VOTERS + 1), hidden => true,
                                        no_epmd => true, port => Port, modules => [?MODULE, member_watch],
                                        enter => discovery_parts:enter(Hosts, ?VOTERS + 1)}),
    [{hosts, Hosts}, {port, Port}, {driver, Driver} | Config].

end_per_group(alone, Config) -> remora_ct:stop(driver(Config));
end_per_group(hosts, Config) ->
    remora_ct:stop(driver(Config)),
    discovery_parts:stop_hosts(hosts(Config)).

init_per_testcase(Case, Config) ->
    Dir = filename:join(proplists:get_value(priv_dir, Config), Case),
    ok = filelib:ensure_dir(filename:join(Dir, "x")),
    With = [{dir, Dir}, {things, ets:new(things, [public, ordered_set])}, {voters, ets:new(voters, [public, set])} | Config],
    case hosts(Config) of
        undefined -> With;
        _ ->
            [voter(With, I) || I <- lists:seq(1, ?VOTERS)],
            _ = await_leader(With),
            With
    end.
end_per_testcase(_, Config) ->
    Voters = case hosts(Config) of
                 undefined -> [];
                 _ -> [V || {_, V} <- ets:tab2list(proplists:get_value(voters, Config))]
             end,
    Things = [T || {_, T} <- lists:reverse(ets:tab2list(proplists:get_value(things, Config)))],
    [remora_ct:stop(T) || T <- Voters ++ Things],
    ok.

%% ---- on hosts ----------------------------------------------------------------------------------------------------

hosts(Config) -> proplists:get_value(hosts, Config).
name(I) -> list_to_atom("voter@" ++ discovery_parts:address(I)).
number(Node) -> hd([I || I <- lists:seq(1, ?VOTERS), atom_to_binary(name(I)) =:= Node]).

%% Starts voter I, or starts it again with what it has on its disk.
voter(Config, I) ->
    Address = discovery_parts:address(I),
    All = lists:flatten(lists:join(",", [atom_to_list(name(J)) || J <- lists:seq(1, ?VOTERS)])),
    Port = integer_to_list(proplists:get_value(port, Config)),
    State = filename:join(dir(Config), "state" ++ integer_to_list(I)),
    {Program, Args} = discovery_parts:start_on(hosts(Config), I, remora_ct:remora_program(),
        ["run", "--name", atom_to_list(name(I)), "--listen", Address, "--no-epmd", "--port", Port, "--lifeline", "stdin",
         "--prevent-overlapping-partitions", "false", "--discover", "nodes:" ++ All, "--discover-poll", "1",
         "--state-dir", State, "--voters", All, "--log-format", "json",
         "--app-node", atom_to_list(maps:get(node, driver(Config)))]),
    Log = filename:join(dir(Config), "voter" ++ integer_to_list(I) ++ ".log"),
    Voter = remora_ct:start_ready(Program, Args, [{"REMORA_COOKIE", remora_ct:cookie(Config)}], Log),
    ets:insert(proplists:get_value(voters, Config), {I, Voter}),
    Voter.
voter_of(Config, I) -> ets:lookup_element(proplists:get_value(voters, Config), I, 2).

leader_killed(Config) ->
    Times = [killed_once(Config) || _ <- lists:seq(1, ?ROUNDS)],
    report("the leader is killed: a new leader", Times, 250, 1_000).
killed_once(Config) ->
    {Leader, Term} = await_leader(Config),
    Watch = watch_others(Config, Leader),
    Now = now(Config),
    remora_ct:kill(voter_of(Config, Leader)),
    Ms = new_leader_after(Config, Watch, Term, Now),
    remora_ct:stop(voter_of(Config, Leader)),
    _ = voter(Config, Leader),
    settle(Config),
    Ms.

leader_stopped(Config) ->
    Times = [stopped_once(Config) || _ <- lists:seq(1, ?ROUNDS)],
    report("the leader is stopped: a new leader", Times, 750, 1_500).
stopped_once(Config) ->
    {Leader, Term} = await_leader(Config),
    Watch = watch_others(Config, Leader),
    Now = now(Config),
    ok = remora_ct:freeze(voter_of(Config, Leader)),
    Ms = new_leader_after(Config, Watch, Term, Now),
    ok = remora_ct:thaw(voter_of(Config, Leader)),
    settle(Config),
    Ms.

%% Who is cut off leads no more within the election's time, by its own word, and others go on.
leader_cut(Config) ->
    {Leader, Term} = await_leader(Config),
    Watch = watch_others(Config, Leader),
    Log = length([L || L <- remora_ct:log_lines(voter_of(Config, Leader)), is_lost(L)]),
    discovery_parts:cut(hosts(Config), Leader),
    Now = now(Config),
    try
        Ms = new_leader_after(Config, Watch, Term, Now),
        {Own, _} = remora_ct:elapsed(parts(Config), fun() ->
            wait_until(fun() -> length([L || L <- remora_ct:log_lines(voter_of(Config, Leader)), is_lost(L)]) > Log end, ?WAIT) end),
        ct:pal("the leader is cut off: another one after ~.1f ms; it says so itself ~b ms later", [Ms, Own]),
        ?assert(Ms + Own < 4_000)
    after discovery_parts:heal(hosts(Config), Leader)
    end,
    settle(Config).
is_lost(Line) -> string:find(Line, "the leadership has ended") =/= nomatch.

%% A leader that can send and does not hear is none for long, and does not come back as one.
hears_nothing(Config) ->
    {Leader, Term} = await_leader(Config),
    Watch = watch_others(Config, Leader),
    discovery_parts:filter(hosts(Config), Leader, "drop"),
    try
        Ms = new_leader_after(Config, Watch, Term, now(Config)),
        ct:pal("the leader hears nothing: another one after ~.1f ms", [Ms])
    after discovery_parts:filter_off(hosts(Config), Leader)
    end,
    settle(Config).

%% The voter's FIN is lost, so the other nodes still have their old connections when it is back.
restarted_unnoticed(Config) ->
    Others = lists:seq(2, ?VOTERS + 1),
    [discovery_parts:filter(hosts(Config), I, "tcp flags & (fin|rst) != 0 drop") || I <- Others],
    try fault(Config, kill, 1, 2_000)
    after [discovery_parts:filter_off(hosts(Config), I) || I <- Others]
    end,
    settle(Config).

%% A fifth of the packets to each voter is lost, and the leader stays. Heartbeats travel over TCP, whose retransmissions now and then
%% stall a majority at the same moment. So a few elections in five periods of 30 s are chance, and one in each is a fault.
%% One lost leader can cost several terms, so a sample above the bound is tripled, and must then keep the same rate.
lossy(Config) ->
    ct:timetrap({minutes, 12}),
    Sample = fun(Periods) -> [elections_under_loss(Config) || _ <- lists:seq(1, Periods)] end,
    IsWithinBound = fun(Elections) -> 5 * lists:sum(Elections) =< 3 * length(Elections) end,
    First = Sample(5),
    All = First ++ Sample(case IsWithinBound(First) of true -> 0; false -> 10 end),
    ct:pal("elections in each period: ~w", [All]),
    ?assert(IsWithinBound(All), All).

%% Each election takes a term, even one that has no winner.
elections_under_loss(Config) ->
    settle(Config),
    {_, Before} = await_leader(Config),
    Voters = lists:seq(1, ?VOTERS),
    [discovery_parts:filter(hosts(Config), I, "numgen random mod 100 < 20 drop") || I <- Voters],
    receive after 30_000 -> ok end,
    [discovery_parts:filter_off(hosts(Config), I) || I <- Voters],
    {_, After} = await_leader(Config),
    After - Before.

transfer(Config) ->
    Times = [transferred_once(Config) || _ <- lists:seq(1, 2 * ?ROUNDS)],
    _ = told("leadership is handed over", Times, 10, 200),
    ?assert(lists:min(Times) =< 100). % an election without it takes 500 at least, and the others may have met a slow disk
transferred_once(Config) ->
    {Leader, Term} = await_leader(Config),
    To = 1 + Leader rem ?VOTERS,
    Watch = watch(Config, name(To)),
    Since = member_watch:now_us(),
    case door(Config, name(Leader), {election, {transfer, atom_to_binary(name(To))}}) of
        ok -> (new_leader_at(Config, [Watch], Term) - Since) / 1_000;
        {error, timeout} -> % the machine has held up one of the two
            _ = rcall(driver(Config), member_watch, stop, [Watch]),
            transferred_once(Config)
    end.

random_faults(Config) ->
    Seconds = list_to_integer(os:getenv("REMORA_FAULT_SECONDS", "120")),
    ct:timetrap({seconds, Seconds + 180}),
    Seed = remora_ct:seed(),
    rand:seed(exsss, Seed),
    ct:pal("faults for ~b s, seed ~b", [Seconds, Seed]),
    Recorders = [rcall(driver(Config), ?MODULE, start_recorder, [name(I)]) || I <- lists:seq(1, ?VOTERS)],
    Until = erlang:monotonic_time(millisecond) + Seconds * 1_000,
    {Faults, HandedOver} = faults(Config, Until, #{}, []),
    _ = await_leader(Config),
    Claims = [given_up(C, HandedOver) || R <- Recorders, C <- rcall(driver(Config), ?MODULE, recorded, [R])],
    ct:pal("~p; ~b answers by leaders with ~b tokens", [Faults, length(Claims), length(lists:usort([T || {_, T, _, _, _} <- Claims]))]),
    ?assertEqual([], smaller_later(Claims)),
    ?assertEqual([], overlapping(Claims)).

%% One fault at a time, for up to two seconds, then some time without; each kind is counted. And when leaders were asked to
%% hand over, in the middle of what faults have left.
faults(Config, Until, Counts, HandedOver) ->
    case erlang:monotonic_time(millisecond) >= Until of
        true -> {Counts, HandedOver};
        false ->
            I = rand:uniform(?VOTERS),
            Kind = lists:nth(rand:uniform(6), [kill, stop, cut, deaf, two_cuts, transfer]),
            From = member_watch:now_us(),
            Done = fault(Config, Kind, I, rand:uniform(2_000)),
            To = member_watch:now_us() + case Done of ok -> 0; _ -> 2_000_000 end, % it may be done yet
            receive after rand:uniform(700) -> ok end,
            faults(Config, Until, maps:update_with(Kind, fun(N) -> N + 1 end, 1, Counts), [{From, To} || Kind =:= transfer] ++ HandedOver)
    end.

fault(Config, kill, I, Ms) ->
    remora_ct:kill(voter_of(Config, I)),
    receive after Ms -> ok end,
    remora_ct:stop(voter_of(Config, I)),
    voter(Config, I);
fault(Config, stop, I, Ms) ->
    ok = remora_ct:freeze(voter_of(Config, I)),
    receive after Ms -> ok end,
    ok = remora_ct:thaw(voter_of(Config, I));
fault(Config, cut, I, Ms) ->
    discovery_parts:cut(hosts(Config), I),
    receive after Ms -> ok end,
    discovery_parts:heal(hosts(Config), I);
fault(Config, deaf, I, Ms) ->
    discovery_parts:filter(hosts(Config), I, "drop"),
    receive after Ms -> ok end,
    discovery_parts:filter_off(hosts(Config), I);
fault(Config, two_cuts, I, Ms) ->
    J = 1 + I rem ?VOTERS,
    [discovery_parts:cut(hosts(Config), X) || X <- [I, J]],
    receive after Ms -> ok end,
    [discovery_parts:heal(hosts(Config), X) || X <- [I, J]];
fault(Config, transfer, I, _) ->
    To = atom_to_binary(name(1 + I rem ?VOTERS)),
    try door(Config, name(I), {election, {transfer, To}}) catch _:Why -> Why end.

%% ---- the recorder: on the driver, one process for each node ------------------------------------------------------

start_recorder(Node) -> spawn(fun() -> record(Node, []) end).
recorded(Pid) ->
    Ref = monitor(process, Pid),
    Pid ! {recorded, self(), Ref},
    receive {Ref, Claims} -> Claims; {'DOWN', Ref, _, _, Why} -> error(Why) end.

%% {Node, Token, AskedUs, AnsweredUs, LeaseLeftUs} of each answer by which a node surely leads.
record(Node, Claims) ->
    receive
        {recorded, From, Ref} -> From ! {Ref, Claims}
    after 2 ->
        Asked = member_watch:now_us(),
        Answer = try gen_server:call({remora, Node}, {election, status}, 200) catch exit:_ -> none end,
        case Answer of
            {ok, #{token := Token, lease_left := Left}} when Left > 0 ->
                record(Node, [{Node, Token, Asked, member_watch:now_us(), Left * 1_000} | Claims]);
            {ok, _} -> record(Node, Claims);
            none ->
                receive after 20 -> ok end,
                record(Node, Claims)
        end
    end.

%% Who hands over gives up at once what is left of its lease.
given_up({Node, Token, Asked, Answered, Left} = Claim, HandedOver) ->
    case lists:any(fun({From, To}) -> Asked + Left > From andalso Asked < To end, HandedOver) of
        true -> {Node, Token, Asked, Answered, 0};
        false -> Claim
    end.

%% An answer that was asked for after another one had come has no smaller token.
smaller_later(Claims) ->
    Answered = lists:keysort(4, Claims),
    {_, _, Bad} = lists:foldl(fun({_, Token, Asked, _, _} = Claim, {Before, Highest, Bad}) ->
        {Done, Open} = lists:splitwith(fun({_, _, _, A, _}) -> A < Asked end, Before),
        Now = lists:max([Highest | [T || {_, T, _, _, _} <- Done]]),
        {Open, Now, [{Claim, Now} || Token < Now] ++ Bad}
    end, {Answered, 0, []}, lists:keysort(3, Claims)),
    Bad.

%% From its answer until the lease that was left when it was asked, a node leads for sure: no other one does then.
overlapping(Claims) ->
    Spans = lists:sort([{Answered, Asked + Left, Node, Token} || {Node, Token, Asked, Answered, Left} <- Claims, Asked + Left > Answered]),
    overlaps(Spans, []).
overlaps([], _) -> [];
overlaps([{From, To, Node, Token} = Span | Rest], Open) ->
    Still = [S || {_, Until, _, _} = S <- Open, Until > From],
    [{Span, S} || {_, _, Other, _} = S <- Still, Other =/= Node] ++
        overlaps(Rest, [{From, To, Node, Token} | [S || {_, Until, N, _} = S <- Still, N =/= Node orelse Until > To]]).

%% ---- leaders -----------------------------------------------------------------------------------------------------

status(Config, Node) ->
    case door(Config, Node, {election, status}) of
        {ok, Status} -> Status;
        Other -> Other
    end.

%% The first call to a restarted voter can still go over the connection to its predecessor.
status_if_connected(Config, Node) ->
    try status(Config, Node)
    catch exit:{{nodedown, Node}, _} -> none
    end.

%% All voters know it, and it surely leads: {Number, Term}.
await_leader(Config) ->
    wait_until(fun() ->
        All = [status_if_connected(Config, name(I)) || I <- lists:seq(1, ?VOTERS)],
        case lists:usort([{L, T} || #{leader := L, term := T} <- All]) of
            [{Leader, Term}] when Leader =/= none ->
                Leads = [I || {I, #{role := leader, lease_left := Left}} <- lists:enumerate(All), Left > 0],
                length([S || #{unbound := []} = S <- All]) =:= ?VOTERS andalso Leads =:= [number(Leader)] andalso {number(Leader), Term};
            _ -> false
        end
    end, ?WAIT).
%% And it stays so for a few heartbeats.
settle(Config) ->
    Leader = await_leader(Config),
    receive after 300 -> ok end,
    case await_leader(Config) of
        Leader -> ok;
        _ -> settle(Config)
    end.

watch(Config, Node) -> rcall(driver(Config), member_watch, start, [Node]).
watch_others(Config, Leader) -> [watch(Config, name(I)) || I <- lists:seq(1, ?VOTERS), I =/= Leader].

%% A moment, and how long each that takes part has waited for a processor until then.
now(Config) ->
    Before = remora_ct:queued(parts(Config)),
    {member_watch:now_us(), Before}.
parts(Config) ->
    [remora_ct:this_vm(), driver(Config) | [V || {_, V} <- ets:tab2list(proplists:get_value(voters, Config))]].

%% ms until any of those watched told of a leader of a later term, without what the machine was too busy for: a voter alone
%% is quick, and five of them beside other suites queue for two cores.
new_leader_after(Config, Watches, Term, {Since, Before}) ->
    Told = new_leader_at(Config, Watches, Term),
    max(0.0, (Told - Since) / 1_000 - remora_ct:queued_since(Before, parts(Config))).

new_leader_at(Config, Watches, Term) ->
    Driver = driver(Config),
    Told = wait_until(fun() ->
        case [Us || W <- Watches, {Us, {leader, _, T, _}} <- rcall(Driver, member_watch, events, [W]), T > Term] of
            [] -> false;
            All -> lists:min(All)
        end
    end, ?WAIT),
    [rcall(Driver, member_watch, stop, [W]) || W <- Watches],
    Told.

report(What, Times, Median, P99) ->
    {M, L} = told(What, Times, Median, P99),
    ?assert(M =< 2 * Median),
    ?assert(L =< 2 * P99).

told(What, Times, Median, P99) ->
    M = host_cluster:median(Times),
    L = host_cluster:percentile(Times, 99),
    ct:pal("~s after ~.1f ms (p50; asked: ~b), ~.1f (longest of ~b; asked: ~b)~n~w", [What, M, Median, L, length(Times), P99, [round(T) || T <- Times]]),
    {M, L}.

%% ---- alone -------------------------------------------------------------------------------------------------------

voters_given(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    Leader = one_leader(Config, Nodes),
    #{token := Token, lease_left := Left, version := Version} = status(Config, Leader),
    ?assert(Token > 0 andalso Left > 0 andalso Version > 0),
    ?assertEqual({ok, atom_to_binary(Leader), Token}, door(Config, Leader, {election, elect})),
    ?assertEqual(ok, door(Config, hd(nodes_of(Nodes) -- [Leader]), {election, {check_token, Token}})),
    ?assertEqual({error, stale_token}, door(Config, Leader, {election, {check_token, Token - 1}})),
    ok = door(Config, Leader, {election, resign}),
    Other = wait_until(fun() -> case one_leader(Config, Nodes) of Leader -> false; L -> L end end, ?WAIT),
    #{token := Next} = status(Config, Other),
    ?assert(Next > Token),
    ?assertEqual({error, stale_token}, door(Config, Leader, {election, {check_token, Token}})).

%% Who resigns is not the next leader, however often.
resigning(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    Moves = [begin
                 Leader = one_leader(Config, Nodes),
                 #{term := Term} = status(Config, Leader),
                 ok = door(Config, Leader, {election, resign}),
                 Next = wait_until(fun() ->
                     case [{N, T} || N <- nodes_of(Nodes), #{role := leader, term := T} <- [status(Config, N)], T > Term] of
                         [New] -> New;
                         _ -> false
                     end
                 end, ?WAIT),
                 {Leader, Term, Next}
             end || _ <- lists:seq(1, 20)],
    ?assertEqual([], [M || {Leader, Term, {Next, Later}} = M <- Moves, Next =:= Leader orelse Later =/= Term + 1]).

bootstrap_expect(Config) ->
    Nodes = three(Config, fun(_, _) -> ["--membership", "--bootstrap-expect", "3"] end),
    Leader = one_leader(Config, Nodes),
    #{voters := Voters} = status(Config, Leader),
    ?assertEqual(lists:sort([atom_to_binary(N) || N <- nodes_of(Nodes)]), lists:sort(Voters)),
    %% One that comes later is not asked, and learns who leads.
    Late = start(Config, ["--bootstrap-expect", "3"]),
    connect_all(Config, [Late | Nodes]),
    wait_until(fun() -> maps:get(leader, status(Config, maps:get(node, Late))) =:= atom_to_binary(Leader) end, ?WAIT),
    ?assertMatch(#{role := observer}, status(Config, maps:get(node, Late))).

minority_has_no_leader(Config) ->
    Nodes = [A, B, C] = three(Config, fun(All, _) -> ["--voters", All] end),
    _ = one_leader(Config, Nodes),
    [remora_ct:kill(X) || X <- [B, C]],
    wait_until(fun() -> maps:get(leader, status(Config, maps:get(node, A))) =:= none end, ?WAIT),
    ?assertEqual({error, no_leader}, door(Config, maps:get(node, A), {election, elect})),
    ?assertMatch(#{lease_left := 0}, status(Config, maps:get(node, A))).

add_and_remove(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    Leader = one_leader(Config, Nodes),
    Fourth = start(Config, ["--election"]),
    connect_all(Config, [Fourth | Nodes]),
    Name = atom_to_binary(maps:get(node, Fourth)),
    ?assertEqual({error, is_voter}, door(Config, Leader, {election, {add, atom_to_binary(Leader)}})),
    ?assertEqual({error, unknown_node}, door(Config, Leader, {election, {add, <<"nobody@127.0.0.1">>}})),
    ?assertEqual({error, not_voter}, door(Config, Leader, {election, {remove, Name}})),
    ok = wait_until(fun() -> door(Config, Leader, {election, {add, Name}}) =:= ok andalso ok end, ?WAIT),
    wait_until(fun() -> maps:get(role, status(Config, maps:get(node, Fourth))) =:= follower end, ?WAIT),
    [Out | _] = nodes_of(Nodes) -- [Leader],
    {0, _} = client(Config, ["election", "remove", "--node", atom_to_list(Leader), atom_to_list(Out)]),
    #{voters := Voters} = status(Config, Leader),
    ?assertEqual(lists:sort([Name | [atom_to_binary(N) || N <- nodes_of(Nodes) -- [Out]]]), lists:sort(Voters)),
    wait_until(fun() -> maps:get(role, status(Config, Out)) =:= observer end, ?WAIT).

%% All are killed at once and started again: the same configuration, a later term, a greater token.
state_survives(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    #{term := Term, token := Token} = status(Config, one_leader(Config, Nodes)),
    [remora_ct:kill(N) || N <- Nodes],
    Again = [note(Config, remora_ct:start_remora(maps:get(opts, N))) || N <- Nodes],
    connect_all(Config, Again),
    #{term := Later, token := Greater} = status(Config, one_leader(Config, Again)),
    ?assert(Later > Term andalso Greater > Token).

%% What is not whole is set aside, and the node does not vote until the leader has taken it in again.
broken_state(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    Leader = one_leader(Config, Nodes),
    [Follower | _] = [N || N <- Nodes, maps:get(node, N) =/= Leader],
    remora_ct:kill(Follower),
    File = state_file(Config, Follower),
    {ok, <<Head:20/binary, _/binary>>} = file:read_file(File),
    ok = file:write_file(File, Head),
    Again = note(Config, remora_ct:start_remora(maps:get(opts, Follower))),
    ?assertMatch([_ | _], [L || L <- remora_ct:log_lines(Again), string:find(L, "set aside") =/= nomatch]),
    ?assertEqual({ok, Head}, file:read_file(File ++ ".broken")),
    connect_all(Config, [Again | Nodes -- [Follower]]),
    wait_until(fun() -> maps:get(role, status(Config, maps:get(node, Again))) =:= follower end, ?WAIT),
    #{voters := Voters} = status(Config, Leader),
    ?assertEqual(3, length(Voters)).

%% A state that cannot be read is said at the start; one that cannot be written lets it abstain.
read_only_state(Config) ->
    Nowhere = remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("voter"), dir => dir(Config), ready => false,
                                     args => ["--election", "--state-dir", "/proc/nowhere/state"]}),
    2 = remora_ct:await_exit(Nowhere, ?WAIT),
    ?assertMatch([_ | _], [L || L <- remora_ct:log_lines(Nowhere), string:find(L, "/proc/nowhere") =/= nomatch]).

%% The file system of all states becomes read-only under them, and the leader is killed: whoever would vote says why it
%% does not, one that is started there too, and they go on when it is writable again.
read_only_disk(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    #{term := Term} = status(Config, Leader = one_leader(Config, Nodes)),
    [Led] = [N || N <- Nodes, maps:get(node, N) =:= Leader],
    State = filename:join(dir(Config), "state"),
    [] = os:cmd("mount --bind " ++ State ++ " " ++ State),
    try
        wait_until(fun() -> [] =:= os:cmd("mount -o remount,bind,ro " ++ State) end, ?WAIT), % busy while somebody writes
        remora_ct:kill(Led),
        Again = [note(Config, remora_ct:start_remora(maps:get(opts, Led))) | Nodes -- [Led]],
        connect_all(Config, Again),
        Abstain = fun() -> [Why || N <- nodes_of(Again), #{abstains := Why} <- [status(Config, N)], is_binary(Why)] end,
        wait_until(fun() -> length(Abstain()) >= 2 end, ?WAIT),
        [?assertNotEqual({nomatch, Why}, {string:find(Why, "Read-only file system"), Why}) || Why <- Abstain()],
        [?assertMatch(#{lease_left := 0}, status(Config, N)) || N <- nodes_of(Again)],
        ok
    after
        [] = os:cmd("umount -l " ++ State)
    end,
    #{term := Later} = status(Config, one_leader(Config, Nodes)),
    ?assert(Later > Term).

%% /dev/full stands for the disk: what is written there is refused as by a full one.
full_disk(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    Leader = one_leader(Config, Nodes),
    [Follower | _] = [N || N <- Nodes, maps:get(node, N) =/= Leader],
    %% It may be writing at this moment, and have a file of that name itself.
    wait_until(fun() -> file:make_symlink("/dev/full", state_file(Config, Follower) ++ ".new") =:= ok end, ?WAIT),
    ok = door(Config, Leader, {election, resign}),
    wait_until(fun() -> maps:get(role, status(Config, maps:get(node, Follower))) =:= abstaining end, ?WAIT),
    #{abstains := Why} = status(Config, maps:get(node, Follower)),
    ?assertNotEqual(nomatch, string:find(Why, "No space left")),
    ok = file:delete(state_file(Config, Follower) ++ ".new"),
    _ = one_leader(Config, Nodes),
    wait_until(fun() -> lists:member(maps:get(role, status(Config, maps:get(node, Follower))), [follower, leader]) end, ?WAIT).

%% A disk that never says that it has synced: that is shown, and does not keep the node from leaving.
hanging_disk(Config) ->
    [Source, Library, Works] = [filename:join(dir(Config), F) || F <- ["disk.c", "disk.so", "works"]],
    ok = file:write_file(Source, "#include <stdlib.h>\n#include <unistd.h>\n"
                                 "int fsync(int fd) { while (access(getenv(\"DISK_WORKS\"), F_OK)) usleep(10000); return fd - fd; }\n"),
    "" = os:cmd("cc -shared -fPIC -o " ++ Library ++ " " ++ Source),
    ok = file:write_file(Works, ""),
    Name = remora_ct:unique("voter"),
    Us = #{node := Node} = note(Config, remora_ct:start_remora((remora_ct:opts(Config))#{name => Name, dir => dir(Config),
        env => [{"LD_PRELOAD", Library}, {"DISK_WORKS", Works}],
        args => ["--log-format", "json", "--state-dir", filename:join(dir(Config), "state"),
                 "--voters", atom_to_list(Name) ++ "@127.0.0.1"]})),
    Node = one_leader(Config, [Us]),
    ok = file:delete(Works),
    Token = maps:get(token, status(Config, Node)) + (1 bsl 30),
    spawn(fun() -> catch door(Config, Node, {election, {raise, Token}}) end), % waits for the disk
    Says = fun(Part) -> fun() -> case status(Config, Node) of
                                     #{abstains := Why} when is_binary(Why) -> string:find(Why, Part) =/= nomatch;
                                     _ -> false
                                 end end end,
    wait_until(Says("to disk has been pending"), ?WAIT),
    remora_ct:terminate(Us),
    ?assertEqual(0, remora_ct:await_exit(Us, 10_000)).

observer(Config) ->
    Nodes = three(Config, fun(All, _) -> ["--voters", All] end),
    Leader = one_leader(Config, Nodes),
    Observer = note(Config, remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("observer"), dir => dir(Config),
                                                                           args => ["--election"]})),
    connect_all(Config, [Observer | Nodes]),
    wait_until(fun() -> maps:get(leader, status(Config, maps:get(node, Observer))) =:= atom_to_binary(Leader) end, ?WAIT),
    ?assertMatch(#{role := observer, lease_left := 0}, status(Config, maps:get(node, Observer))).

%% Named elections: one of two processes holds it, the other when the first ends; tokens grow.
candidates(Config) ->
    Nodes = [A, B, _] = three(Config, fun(All, _) -> ["--voters", All, "--election-name-lease", "3"] end),
    _ = one_leader(Config, Nodes),
    [One, Two] = [rcall(driver(Config), erlang, spawn, [timer, sleep, [infinity]]) || _ <- [1, 2]],
    Holds = fun(Node, Pid) -> case door(Config, maps:get(node, Node), {election, {holds, <<"billing">>, Pid}}) of
                                  {ok, Token, Left} when Left > 0 -> Token;
                                  {error, not_held} -> false
                              end end,
    ok = door(Config, maps:get(node, A), {election, {campaign, <<"billing">>, One}}),
    First = wait_until(fun() -> Holds(A, One) end, ?WAIT),
    ok = door(Config, maps:get(node, B), {election, {campaign, <<"billing">>, Two}}),
    ok = door(Config, maps:get(node, B), {election, {campaign, <<"billing">>, Two}}),
    ?assertEqual(ok, door(Config, maps:get(node, B), {election, {check_token, First}})),
    NodeA = atom_to_binary(maps:get(node, A)),
    wait_until(fun() -> {ok, NodeA, First} =:= door(Config, maps:get(node, B), {election, {leader, <<"billing">>}}) end, ?WAIT),
    ?assertEqual(false, Holds(B, Two)),
    true = rcall(driver(Config), erlang, exit, [One, kill]),
    Second = wait_until(fun() -> Holds(B, Two) end, ?WAIT),
    ?assert(Second > First),
    %% Its node is stopped: it loses it by its own clock before another one has it.
    Three = rcall(driver(Config), erlang, spawn, [timer, sleep, [infinity]]),
    ok = door(Config, maps:get(node, A), {election, {campaign, <<"billing">>, Three}}),
    ok = remora_ct:freeze(B),
    Third = wait_until(fun() -> Holds(A, Three) end, ?WAIT),
    ok = remora_ct:thaw(B),
    ?assertEqual(false, Holds(B, Two)),
    ?assert(Third > Second),
    ok = door(Config, maps:get(node, A), {election, {resign, <<"billing">>, Three}}),
    ?assertEqual({error, not_campaigning}, door(Config, maps:get(node, A), {election, {resign, <<"billing">>, Three}})).

%% A VM that says no more that it is there loses what its processes hold, and gets it again.
hanging_vm(Config) ->
    Nodes = [A | _] = three(Config, fun(All, _) -> ["--voters", All] end),
    _ = one_leader(Config, Nodes),
    Node = maps:get(node, A),
    {Front, Beats} = rcall(driver(Config), ?MODULE, start_front, [Node]),
    ok = door(Config, Node, {election, {campaign, <<"x">>, Front}}),
    Holds = fun() -> door(Config, Node, {election, {holds, <<"x">>, Front}}) end,
    wait_until(fun() -> element(1, Holds()) =:= ok end, ?WAIT),
    rcall(driver(Config), erlang, send, [Beats, pause]),
    wait_until(fun() -> Holds() =:= {error, not_held} end, ?WAIT),
    wait_until(fun() -> maps:get(role, status(Config, Node)) =/= leader end, ?WAIT),
    rcall(driver(Config), erlang, send, [Beats, go]),
    wait_until(fun() -> element(1, Holds()) =:= ok end, ?WAIT).

start_front(Node) ->
    Self = self(),
    Pid = spawn(fun() ->
        ok = gen_server:call({remora, Node}, {app, here}),
        Self ! {self(), ready},
        beat(Node)
    end),
    receive {Pid, ready} -> {Pid, Pid} end.
beat(Node) ->
    ok = gen_server:call({remora, Node}, {app, beat}),
    receive pause -> receive go -> beat(Node) end
    after 100 -> beat(Node)
    end.

requests(Config) ->
    A = start(Config, []),
    Ask = fun(R) -> door(Config, maps:get(node, A), {election, R}) end,
    [?assertEqual({R, {error, not_started}}, {R, Ask(R)}) || R <- [status, elect, resign, stop, {transfer, <<"x">>}, {check_token, 1}]],
    [?assertMatch({O, {error, {option, _, T}}} when is_binary(T), {O, Ask({start, O})})
     || O <- [#{heartbeat => -1}, #{nosuch => 1}, #{timeout_min => 500, timeout_max => 100}, no_map, #{voters => 1}]],
    Dir = filename:join(dir(Config), "s"),
    {error, {option, state_dir, _}} = Ask({start, #{state_dir => list_to_binary(Dir)}}), % a path is taken from no request
    ok = Ask({start, #{state_dir => remora_ct:give(A, "s", Dir)}}),
    ?assertMatch({ok, #{role := unconfigured, leader := none, lease_left := 0}}, Ask(status)),
    ?assertEqual({error, not_configured}, Ask(elect)),
    [?assertEqual({R, {error, badarg}}, {R, Ask(R)}) || R <- [nosuch, {check_token, x}, {campaign, <<"a">>, x}, {campaign, <<>>, self()}, 42]],
    ?assertEqual({error, no_leader}, Ask({leader, <<"x">>})),
    ok = Ask(stop),
    ?assertEqual({error, not_started}, Ask(status)).

command_line(Config) ->
    Nodes = [A | _] = three(Config, fun(All, _) -> ["--voters", All] end),
    Leader = one_leader(Config, Nodes),
    {0, [Line]} = client(Config, ["leader", atom_to_list(maps:get(node, A))]),
    ?assertNotEqual(nomatch, string:find(Line, atom_to_list(Leader))),
    {0, [Json]} = client(Config, ["leader", "--json", atom_to_list(Leader)]),
    ?assertNotEqual(nomatch, string:find(Json, "\"leader\"")),
    Off = start(Config, []),
    ?assertMatch({1, []}, client(Config, ["leader", atom_to_list(maps:get(node, Off))])),
    %% An owner's word to one node: each later token is above this one.
    Raised = integer_to_list(maps:get(token, status(Config, Leader)) + (1 bsl 30)),
    ?assertMatch({0, [_]}, client(Config, ["election", "raise", Raised, "--node", atom_to_list(Leader)])),
    Open = filename:join(dir(Config), "open"),
    ok = file:make_dir(Open),
    ok = file:change_mode(Open, 8#777),
    [?assertMatch({2, []}, client(Config, ["run", "--name", "x@127.0.0.1" | Args]))
     || Args <- [["--voters", "a@h"], ["--voters", "x@127.0.0.1", "--state-dir", Open], ["--voters", "nonsense", "--state-dir", "/tmp"], ["--election-timeout-min", "5", "--election"],
                 ["--election-priority", "-1"]]].

%% ---- nodes: with times in which a busy machine elects nobody by itself -------------------------------------------------------------------------------------------------------

dir(Config) -> proplists:get_value(dir, Config).
driver(Config) -> proplists:get_value(driver, Config).
nodes_of(Nodes) -> [maps:get(node, N) || N <- Nodes].

note(Config, Thing) ->
    true = ets:insert(proplists:get_value(things, Config), {erlang:unique_integer([monotonic]), Thing}),
    Thing.

start(Config, Args) -> start(Config, remora_ct:unique("voter"), Args).
start(Config, Name, Args) ->
    Usual = ["--election-timeout-min", "1.5", "--election-timeout-max", "2", "--log-format", "json", "--state-dir", filename:join(dir(Config), "state")],
    note(Config, remora_ct:start_remora((remora_ct:opts(Config))#{name => Name, dir => dir(Config), args => Usual ++ Args})).

three(Config, Args) ->
    Names = [remora_ct:unique("voter") || _ <- [1, 2, 3]],
    All = lists:flatten(lists:join(",", [atom_to_list(N) ++ "@127.0.0.1" || N <- Names])),
    Nodes = [start(Config, N, Args(All, N)) || N <- Names],
    connect_all(Config, Nodes),
    Nodes.

connect_all(Config, Nodes) ->
    [ok = door(Config, maps:get(node, A), {connect, maps:get(node, B)}) || A <- Nodes, B <- Nodes, maps:get(node, A) < maps:get(node, B)],
    ok.

door(Config, Node, Request) -> rcall(driver(Config), gen_server, call, [{remora, Node}, Request, ?WAIT]).

state_file(Config, #{node := Node}) -> filename:join([dir(Config), "state", atom_to_list(Node) ++ ".election"]).

%% Who surely leads, as all of them say.
one_leader(Config, Nodes) ->
    wait_until(fun() ->
        All = [{maps:get(node, N), status(Config, maps:get(node, N))} || N <- Nodes],
        case {[N || {N, #{role := leader, lease_left := Left}} <- All, Left > 0], lists:usort([maps:get(leader, S) || {_, S} <- All, is_map(S)])} of
            {[Leader], [Name]} -> Name =:= atom_to_binary(Leader) andalso Leader;
            _ -> false
        end
    end, ?WAIT).

client(Config, [Command | Args]) ->
    Program = remora_ct:start_program(remora_ct:remora_program(),
        command(Command, Args, ["--epmd-port", integer_to_list(remora_ct:epmd_port(Config))]),
        [{"REMORA_COOKIE", remora_ct:cookie(Config)}], filename:join(dir(Config), "client.log")),
    Status = remora_ct:await_exit(Program, ?WAIT),
    {Status, lines(Program)}.
command("election", [What | Args], Options) -> ["election", What | Options ++ Args];
command(Command, Args, Options) -> [Command | Options ++ Args].
lines(Program) ->
    case remora_ct:await_line(Program, 1_000) of
        {line, Line} -> [binary_to_list(Line) | lines(Program)];
        _ -> []
    end.
