%% pg_SUITE: the node under test as a full member of OTP's process groups (protocol.md 6): three visible OTP nodes and
%% two nodes of ours, whose views must agree whenever nothing moves, and OTP scopes that must never restart because of
%% us. A hidden OTP node, which pg does not see, steers ours through their doors, also while they are cut off.
%%
%% Whatever the order of events decides is done several times with random pauses between the steps.
-module(pg_SUITE).
-define(OWN_TESTCASE, true).
-define(MIXED, true).
-include("suite.hrl").

-define(ROUNDS, 5).
-define(QUIET_MS, 10_000).

%% command_line needs a scope that has had no other groups; see local_view/1.
cases() ->
    [command_line,
     we_first, we_last, join_and_leave, duplicates, groups_of_any_term, member_dies, app_process_dies, app_node_dies,
     our_scope_restarts, their_scope_restarts, our_node_dies, their_node_dies, cut_and_heal, churn_while_meeting,
     two_scopes, absent_scope, otp_monitor_sees_exactly, our_monitor_sees_exactly, broadcast,
     nonsense_is_ignored, door_errors, many_memberships, join_latency].

peers() -> [pg_peer(), pg_peer(), pg_peer(), #{hidden => true}].

pg_peer() -> #{otp_args => ["-kernel", "start_pg", "true", "-kernel", "prevent_overlapping_partitions", "false"]}.

%% As the peers, so that what a case cuts is all that is cut.
nut_opts(_) -> #{args => ["--pg-scope", "second", "--prevent-overlapping-partitions", "false"]}.

%% Every case begins and ends with whole clusters, and OTP scopes that did not restart unless the case says so.
init_per_testcase(Case, Config0) ->
    case remora_ct:nut_kind() of
        remora -> start_both(Case, Config0);
        beam -> {skip, "only remora has the door"}
    end.

start_both(Case, Config0) ->
    Config = remora_ct:start_nut(Config0, nut_opts(Case)),
    Second = remora_ct:start_node_like_nut(Config, nut_opts(Case)),
    [{second, Second}, {scopes, [scope_pid(P) || P <- otp(Config)]} | Config].

end_per_testcase(Case, Config) ->
    Scopes = [scope_pid(P) || P <- otp(Config)],
    Stopped = [remora_ct:stop(proplists:get_value(second, Config)), remora_ct:stop_nut(Config)],
    [rcall(P, ?MODULE, forget_all, []) || P <- otp(Config)],
    case Scopes =:= proplists:get_value(scopes, Config) orelse lists:member(Case, [their_scope_restarts, nonsense_is_ignored]) of
        true when Case =:= our_node_dies -> ok;
        true -> case [S || S <- Stopped, S =/= 0, S =/= ok] of [] -> ok; Bad -> {fail, {exit_status, Bad}} end;
        false -> {fail, {otp_scopes_restarted, proplists:get_value(scopes, Config), Scopes}}
    end.

%% ---- meeting ---------------------------------------------------------------------------------------------

we_first(Config) ->
    rounds(fun() ->
        Scope = remora_ct:unique("scope"),
        [ok = door(Config, Nut, {start_scope, Scope}) || Nut <- ours(Config)],
        connect_all(Config),
        A = native(Config, nut(Config)),
        ok = door(Config, nut(Config), {join, Scope, g1, A}),
        ok = door(Config, nut(Config), {join, Scope, g2, [A, A]}),
        pause(),
        [start_scope(P, Scope) || P <- otp(Config)],
        agree(Config, Scope, [{g1, [A]}, {g2, [A, A]}])
    end).

we_last(Config) ->
    rounds(fun() ->
        Scope = remora_ct:unique("scope"),
        [start_scope(P, Scope) || P <- otp(Config)],
        [P1, P2 | _] = [process(P) || P <- otp(Config)],
        ok = join(peer(1, Config), Scope, g1, P1),
        ok = join(peer(2, Config), Scope, g1, [P2, P2]),
        [pause() || rand:uniform(2) =:= 1],
        connect_all(Config),
        pause(),
        [ok = door(Config, Nut, {start_scope, Scope}) || Nut <- ours(Config)],
        agree(Config, Scope, [{g1, [P1, P2, P2]}])
    end).

%% ---- joining and leaving ---------------------------------------------------------------------------------

join_and_leave(Config) ->
    connect_all(Config),
    rounds(fun() ->
        Scope = pg,
        [A, B] = [native(Config, nut(Config)) || _ <- [1, 2]],
        C = native(Config, second(Config)),
        D = process(peer(1, Config)),
        ok = door(Config, nut(Config), {join, Scope, g, A}),
        pause(),
        ok = door(Config, nut(Config), {join, Scope, g, [A, B]}),
        ok = door(Config, second(Config), {join, Scope, g, C}),
        pause(),
        ok = join(peer(1, Config), Scope, g, D),
        agree(Config, Scope, [{g, [A, A, B, C, D]}]),
        ?assertEqual(lists:sort([A, A, B]), lists:sort(door(Config, nut(Config), {get_local_members, Scope, g}))),
        ?assertEqual([C], door(Config, second(Config), {get_local_members, Scope, g})),
        ok = door(Config, nut(Config), {leave, Scope, g, A}),
        not_joined = door(Config, nut(Config), {leave, Scope, g, C}),   % joined through the other node
        not_joined = door(Config, nut(Config), {leave, Scope, h, A}),
        not_joined = door(Config, nut(Config), {leave, Scope, g, []}),
        agree(Config, Scope, [{g, [A, B, C, D]}]),
        ok = door(Config, nut(Config), {leave, Scope, g, [A, B, A, C]}),
        pause(),
        ok = rcall(peer(1, Config), pg, leave, [Scope, g, D]),
        agree(Config, Scope, [{g, [C]}]),
        ok = door(Config, second(Config), {leave, Scope, g, C}),
        agree(Config, Scope, [])
    end).

duplicates(Config) ->
    connect_all(Config),
    rounds(fun() ->
        A = native(Config, nut(Config)),
        N = rand:uniform(40),   % more than a few: the index of multisets
        [ok = door(Config, nut(Config), {join, pg, g, A}) || _ <- lists:seq(1, N)],
        agree(Config, pg, [{g, lists:duplicate(N, A)}]),
        Left = rand:uniform(N),
        ok = door(Config, nut(Config), {leave, pg, g, lists:duplicate(Left, A)}),
        agree(Config, pg, [{g, lists:duplicate(N - Left, A)} || N > Left]),
        kill(Config, A),
        agree(Config, pg, [])
    end).

%% Equal terms are one group, whoever encoded them: the keys of maps have another order from 26 on, and lists of bytes
%% two encodings. 1 and 1.0 are two.
groups_of_any_term(Config) ->
    connect_all(Config),
    Groups = [1, 1.0, -1, 1 bsl 80, "chars", [256, 1], [a | b], [], {}, {a, [1, 2, {}]}, <<"bin">>, <<1:3>>, #{},
              #{zeta => 1, alpha => 2, <<"k">> => "v", 7 => #{b => 1, a => 2}}, maps:from_list([{N, N} || N <- lists:seq(1, 40)]),
              '', 'an Atom', 'д', fun lists:map/2, rcall(driver(Config), erlang, make_ref, []), lists:seq(1, 300), [[["deep"]]]],
    A = native(Config, nut(Config)),
    [P1, P2, P3] = [process(P) || P <- otp(Config)],
    [begin
         ok = door(Config, nut(Config), {join, pg, G, A}),
         ok = join(peer(1, Config), pg, G, P1),
         ok = join(peer(2, Config), pg, G, P2),
         ok = join(peer(3, Config), pg, G, P3)
     end || G <- Groups],
    agree(Config, pg, [{G, [A, P1, P2, P3]} || G <- Groups]),
    [ok = rcall(peer(1, Config), pg, leave, [pg, G, P1]) || G <- Groups],
    [ok = door(Config, nut(Config), {leave, pg, G, A}) || G <- Groups],
    agree(Config, pg, [{G, [P2, P3]} || G <- Groups]).

%% ---- ends ------------------------------------------------------------------------------------------------

member_dies(Config) ->
    connect_all(Config),
    rounds(fun() ->
        A = native(Config, nut(Config)),
        B = native(Config, second(Config)),
        D = process(peer(2, Config)),
        ok = door(Config, nut(Config), {join, pg, g, [A, A]}),
        ok = door(Config, nut(Config), {join, pg, h, A}),
        ok = door(Config, second(Config), {join, pg, h, B}),
        ok = join(peer(2, Config), pg, h, D),
        [agree(Config, pg, [{g, [A, A]}, {h, [A, B, D]}]) || rand:uniform(2) =:= 1],
        kill(Config, A),
        agree(Config, pg, [{h, [B, D]}]),
        rcall(peer(2, Config), erlang, exit, [D, kill]),
        pause(),
        kill(Config, B),
        agree(Config, pg, []),
        ok = door(Config, nut(Config), {join, pg, g, A}),   % dead already
        agree(Config, pg, [])
    end).

%% A process of an OTP node that joined through ours, as the application's processes do.
app_process_dies(Config) ->
    connect_all(Config),
    rounds(fun() ->
        [App, Other] = [process(peer(1, Config)) || _ <- [1, 2]],
        ok = door(Config, nut(Config), {join, pg, g, [App, Other, App]}),
        ok = door(Config, nut(Config), {join, pg, h, App}),
        agree(Config, pg, [{g, [App, App, Other]}, {h, [App]}]),
        rcall(peer(1, Config), erlang, exit, [App, kill]),
        agree(Config, pg, [{g, [Other]}]),
        rcall(peer(1, Config), erlang, exit, [Other, normal]),   % does not end it
        ok = door(Config, nut(Config), {leave, pg, g, Other}),
        agree(Config, pg, [])
    end).

app_node_dies(Config) ->
    connect_all(Config),
    App = start_app(Config),
    Pid = process(App),
    A = native(Config, nut(Config)),
    ok = door(Config, nut(Config), {join, pg, g, [Pid, Pid, A]}),
    agree(Config, pg, [{g, [Pid, Pid, A]}]),
    remora_ct:kill(App),
    agree(Config, pg, [{g, [A]}]),
    remora_ct:stop(App).

our_scope_restarts(Config) ->
    connect_all(Config),
    rounds(fun() ->
        A = native(Config, nut(Config)),
        B = native(Config, second(Config)),
        D = process(peer(1, Config)),
        ok = door(Config, nut(Config), {join, pg, g, [A, A]}),
        ok = door(Config, second(Config), {join, pg, g, B}),
        ok = join(peer(1, Config), pg, g, D),
        [agree(Config, pg, [{g, [A, A, B, D]}]) || rand:uniform(2) =:= 1],
        case rand:uniform(2) of
            1 -> kill(Config, ours(Config, nut(Config), erlang, whereis, [pg]));
            2 ->
                ok = door(Config, nut(Config), {stop_scope, pg}),
                {error, {no_scope, pg}} = door(Config, nut(Config), {join, pg, g, A}),
                pause(),
                ok = door(Config, nut(Config), {start_scope, pg})
        end,
        agree(Config, pg, [{g, [B, D]}]),
        ok = door(Config, nut(Config), {join, pg, g, A}),
        agree(Config, pg, [{g, [A, B, D]}]),
        rcall(peer(1, Config), erlang, exit, [D, kill]),
        kill(Config, A),
        kill(Config, B),
        agree(Config, pg, [])
    end).

their_scope_restarts(Config) ->
    connect_all(Config),
    %% kernel's supervisor gives up after two restarts in five seconds: a scope that the test starts itself
    Scope = remora_ct:unique("scope"),
    [ok = door(Config, Nut, {start_scope, Scope}) || Nut <- ours(Config)],
    [start_scope(P, Scope) || P <- otp(Config)],
    rounds(fun() ->
        A = native(Config, nut(Config)),
        [D, E] = [process(peer(N, Config)) || N <- [1, 2]],
        ok = door(Config, nut(Config), {join, Scope, g, [A, A]}),
        ok = join(peer(1, Config), Scope, g, D),
        ok = join(peer(2, Config), Scope, g, E),
        [agree(Config, Scope, [{g, [A, A, D, E]}]) || rand:uniform(2) =:= 1],
        rcall(peer(1, Config), ?MODULE, kill_and_wait, [Scope]),
        pause(),
        start_scope(peer(1, Config), Scope),
        agree(Config, Scope, [{g, [A, A, E]}]),
        ok = door(Config, nut(Config), {leave, Scope, g, [A, A]}),
        ok = rcall(peer(2, Config), pg, leave, [Scope, g, E]),
        agree(Config, Scope, [])
    end).

our_node_dies(Config) ->
    connect_all(Config),
    A = native(Config, nut(Config)),
    B = native(Config, second(Config)),
    ok = door(Config, nut(Config), {join, pg, g, [A, A]}),
    ok = door(Config, second(Config), {join, pg, g, B}),
    agree(Config, pg, [{g, [A, A, B]}]),
    remora_ct:kill(nut(Config)),
    wait_until(fun() -> views([second(Config) | otp(Config)], Config, pg) =:= same([{g, [B]}], 4) end, ?QUIET_MS),
    Again = remora_ct:start_remora(maps:get(opts, nut(Config))),
    pong = rcall(peer(1, Config), net_adm, ping, [maps:get(node, Again)]),
    connect_nodes(Config, [Again, second(Config) | otp(Config)]),
    C = native(Config, Again),
    ok = door(Config, Again, {join, pg, g, C}),
    wait_until(fun() -> views([Again, second(Config) | otp(Config)], Config, pg) =:= same([{g, [B, C]}], 5) end, ?QUIET_MS),
    0 = remora_ct:stop(Again).

their_node_dies(Config) ->
    connect_all(Config),
    App = start_app(Config),
    connect_nodes(Config, [App | ours(Config) ++ otp(Config)]),
    [D, E] = [process(P) || P <- [App, peer(1, Config)]],
    ok = join(App, pg, g, [D, D]),
    ok = join(peer(1, Config), pg, g, E),
    agree(Config, pg, [{g, [D, D, E]}]),
    remora_ct:kill(App),
    agree(Config, pg, [{g, [E]}]),
    remora_ct:stop(App).

%% ---- cuts ------------------------------------------------------------------------------------------------

%% Both sides change while they do not see each other; afterwards every view has everything once.
cut_and_heal(Config) ->
    connect_all(Config),
    #{node := Node} = nut(Config),
    rounds(fun() ->
        [A, A2] = [native(Config, nut(Config)) || _ <- [1, 2]],
        B = native(Config, second(Config)),
        [D, D2] = [process(peer(1, Config)) || _ <- [1, 2]],
        ok = door(Config, nut(Config), {join, pg, g, [A, A]}),
        ok = door(Config, second(Config), {join, pg, g, B}),
        ok = join(peer(1, Config), pg, g, D),
        agree(Config, pg, [{g, [A, A, B, D]}]),
        %% Again and again: an introduction of `global' that is under way connects them once more.
        wait_until(fun() ->
            [rcall(P, erlang, disconnect_node, [Node]) || P <- otp(Config)],
            views(otp(Config), Config, pg) =:= same([{g, [B, D]}], 3)
                andalso [view(nut(Config), Config, pg)] =:= same([{g, [A, A, B]}], 1)
        end, ?QUIET_MS),
        ok = door(Config, nut(Config), {leave, pg, g, A}),
        ok = door(Config, nut(Config), {join, pg, h, A2}),
        ok = rcall(peer(1, Config), pg, leave, [pg, g, D]),
        ok = join(peer(1, Config), pg, h, D2),
        kill(Config, B),
        pause(),
        connect_all(Config),
        agree(Config, pg, [{g, [A]}, {h, [A2, D2]}]),
        kill(Config, A),
        kill(Config, A2),
        rcall(peer(1, Config), erlang, exit, [D2, kill]),
        agree(Config, pg, [])
    end).

%% Joins and leaves at full speed while nodes meet and part: an OTP scope that hears of a leave which it cannot know
%% would restart, and every case checks that none did.
churn_while_meeting(Config) ->
    connect_all(Config),
    #{node := Node} = nut(Config),
    A = native(Config, nut(Config)),
    Churn = rcall(driver(Config), ?MODULE, start_churn, [Node, A]),
    [begin
         P = peer(rand:uniform(3), Config),
         rcall(P, erlang, disconnect_node, [Node]),
         pause(),
         pong = rcall(P, net_adm, ping, [Node])
     end || _ <- lists:seq(1, 60)],
    Count = rcall(driver(Config), ?MODULE, stop_churn, [Churn]),
    ?assert(Count > 20),
    connect_all(Config),
    agree(Config, pg, []).

%% ---- scopes ----------------------------------------------------------------------------------------------

two_scopes(Config) ->
    connect_all(Config),
    [start_scope(P, second) || P <- otp(Config)],
    rounds(fun() ->
        A = native(Config, nut(Config)),
        D = process(peer(1, Config)),
        ok = door(Config, nut(Config), {join, pg, g, A}),
        ok = door(Config, nut(Config), {join, second, g, [A, A]}),
        ok = join(peer(1, Config), second, g, D),
        agree(Config, pg, [{g, [A]}]),
        agree(Config, second, [{g, [A, A, D]}]),
        kill(Config, A),
        agree(Config, pg, []),
        agree(Config, second, [{g, [D]}]),
        rcall(peer(1, Config), erlang, exit, [D, kill]),
        agree(Config, second, [])
    end).

absent_scope(Config) ->
    connect_all(Config),
    [Ours, Theirs] = [remora_ct:unique("scope") || _ <- [1, 2]],
    ok = door(Config, nut(Config), {start_scope, Ours}),
    ok = door(Config, nut(Config), {start_scope, Ours}),
    start_scope(peer(1, Config), Theirs),
    A = native(Config, nut(Config)),
    D = process(peer(1, Config)),
    ok = door(Config, nut(Config), {join, Ours, g, A}),
    ok = join(peer(1, Config), Theirs, g, D),
    {error, {no_scope, Theirs}} = door(Config, nut(Config), {join, Theirs, g, A}),
    ?assertEqual([A], door(Config, nut(Config), {get_members, Ours, g})),
    ?assertEqual([], ours(Config, nut(Config), pg, get_members, [Theirs, g])),
    ?assertEqual([D], rcall(peer(1, Config), pg, get_members, [Theirs, g])),
    ok = door(Config, nut(Config), {stop_scope, Ours}),
    {error, {no_scope, Ours}} = door(Config, nut(Config), {stop_scope, Ours}).

%% ---- subscriptions ---------------------------------------------------------------------------------------

otp_monitor_sees_exactly(Config) ->
    connect_all(Config),
    rounds(fun() ->
        [A, B] = [native(Config, nut(Config)) || _ <- [1, 2]],
        Seen = rcall(peer(2, Config), ?MODULE, start_monitor, [pg]),
        ok = door(Config, nut(Config), {join, pg, g, A}),
        pause(),
        ok = door(Config, nut(Config), {join, pg, g, [B, A, A]}),
        ok = door(Config, nut(Config), {join, pg, h, A}),
        ok = door(Config, nut(Config), {leave, pg, g, A}),
        not_joined = door(Config, nut(Config), {leave, pg, h, B}),
        ok = door(Config, nut(Config), {leave, pg, g, [A, B, B]}),
        pause(),
        kill(Config, A),
        agree(Config, pg, []),
        %% at a death one event for each membership, in no order between the groups
        Events = rcall(peer(2, Config), ?MODULE, seen, [Seen]),
        {Begin, End} = lists:split(5, Events),
        ?assertEqual([{join, g, [A]}, {join, g, [B, A, A]}, {join, h, [A]}, {leave, g, [A]}, {leave, g, [A, B]}], Begin),
        ?assertEqual([{leave, g, [A]}, {leave, h, [A]}], lists:sort(End)),
        kill(Config, B)
    end).

our_monitor_sees_exactly(Config) ->
    connect_all(Config),
    #{node := Node} = nut(Config),
    rounds(fun() ->
        D = process(peer(1, Config)),
        ok = join(peer(1, Config), pg, g, D),
        agree(Config, pg, [{g, [D]}]),
        {All, #{g := [D]}} = rcall(driver(Config), ?MODULE, subscribe, [Node, {monitor_scope, pg}]),
        {One, [D]} = rcall(driver(Config), ?MODULE, subscribe, [Node, {monitor, pg, g}]),
        {None, []} = rcall(driver(Config), ?MODULE, subscribe, [Node, {monitor, pg, nobody}]),
        ok = join(peer(1, Config), pg, g, [D, D]),
        ok = join(peer(1, Config), pg, h, D),
        ok = rcall(peer(1, Config), pg, leave, [pg, g, D]),
        A = native(Config, nut(Config)),
        agree(Config, pg, [{g, [D, D]}, {h, [D]}]),
        ok = door(Config, nut(Config), {join, pg, h, A}),
        rcall(peer(1, Config), erlang, exit, [D, kill]),
        agree(Config, pg, [{h, [A]}]),
        kill(Config, A),
        agree(Config, pg, []),
        Group = [{join, g, [D, D]}, {leave, g, [D]}, {leave, g, [D]}, {leave, g, [D]}],
        ?assertEqual(Group, rcall(driver(Config), ?MODULE, seen, [One])),
        ?assertEqual([], rcall(driver(Config), ?MODULE, seen, [None])),
        Scope = rcall(driver(Config), ?MODULE, seen, [All]),
        ?assertEqual(Group, [E || {_, g, _} = E <- Scope]),
        ?assertEqual([{join, h, [D]}, {join, h, [A]}, {leave, h, [D]}, {leave, h, [A]}], [E || {_, h, _} = E <- Scope]),
        {Ref, _} = rcall(driver(Config), ?MODULE, subscribed, [One]),
        ok = door(Config, nut(Config), {demonitor, pg, Ref}),
        false = door(Config, nut(Config), {demonitor, pg, Ref}),
        ok = join(peer(1, Config), pg, g, process(peer(1, Config))),
        wait_until(fun() -> [] =/= rcall(driver(Config), ?MODULE, seen, [All]) end, ?QUIET_MS),
        ?assertEqual([], rcall(driver(Config), ?MODULE, seen, [One])),
        rcall(peer(1, Config), ?MODULE, forget_all, []),
        [rcall(driver(Config), erlang, exit, [P, kill]) || P <- [All, One, None]],
        agree(Config, pg, [])
    end).

%% ---- broadcast -------------------------------------------------------------------------------------------

broadcast(Config) ->
    connect_all(Config),
    Collectors = [{P, rcall(P, ?MODULE, start_collector, [])} || P <- otp(Config)],
    Pids = [Pid || {_, Pid} <- Collectors],
    #{node := SecondNode} = second(Config),
    Native = ours(Config, second(Config), erlang, whereis, [trapper]),
    ok = door(Config, nut(Config), {join, pg, g, Pids}),
    ok = door(Config, second(Config), {join, pg, g, [Native, Native]}),
    agree(Config, pg, [{g, [Native, Native | Pids]}]),
    {ok, 0} = door(Config, nut(Config), {broadcast, pg, nobody, hello}),
    [{ok, 5} = door(Config, nut(Config), {broadcast, pg, g, {hello, N}}) || N <- lists:seq(1, 100)],
    [wait_until(fun() -> 100 =:= length(rcall(P, ?MODULE, collected, [Pid])) end, ?QUIET_MS) || {P, Pid} <- Collectors],
    [?assertEqual([{hello, N} || N <- lists:seq(1, 100)], rcall(P, ?MODULE, collected, [Pid])) || {P, Pid} <- Collectors],
    Got = rcall(driver(Config), ?MODULE, trapped, [SecondNode, 200]),
    ?assertEqual(lists:append([[{hello, N}, {hello, N}] || N <- lists:seq(1, 100)]), Got).

%% ---- what is wrong ---------------------------------------------------------------------------------------

%% An OTP scope would crash on each of these; ours takes none of them amiss.
nonsense_is_ignored(Config) ->
    connect_all(Config),
    #{node := Node} = nut(Config),
    A = native(Config, nut(Config)),
    D = process(peer(1, Config)),
    ok = door(Config, nut(Config), {join, pg, g, A}),
    ok = join(peer(1, Config), pg, g, D),
    agree(Config, pg, [{g, [A, D]}]),
    Scope = ours(Config, nut(Config), erlang, whereis, [pg]),
    Theirs = scope_pid(peer(1, Config)),
    Stranger = process(peer(3, Config)),
    [rcall(peer(1, Config), erlang, send, [{pg, Node}, M]) ||
        M <- [hello, {}, {leave, Theirs, D, [nogroup]}, {leave, Theirs, [D, A], [nogroup, g2]}, {leave, Theirs, A, [g]},
              {leave, Theirs, D, g}, {join, Theirs, g, nopid}, {join, Theirs, g, [D | D]}, {join, Theirs, empty, []},
              {join, Stranger, g, D}, {leave, Stranger, D, [g]}, {discover, nopid}, {discover, Theirs, "version"},
              {'$gen_cast', {sync, Theirs, oops}}, {'$gen_cast', other}, {'$gen_call', {Theirs, tag}, {join_local, g, D}},
              {sync, Theirs, []}, {join, A, g, D}, {'DOWN', make_ref(), process, D, normal}, {nodeup, 'nobody@127.0.0.1'},
              {'EXIT', D, oops}, {leave, Scope, A, [g]}]],
    agree(Config, pg, [{g, [A, D]}]),
    ?assertEqual(Scope, ours(Config, nut(Config), erlang, whereis, [pg])),
    rcall(peer(1, Config), erlang, send, [{pg, Node}, {'$gen_cast', {sync, Theirs, [{g, [D]}, {empty, []}]}}]),
    agree(Config, pg, [{g, [A, D]}]).

door_errors(Config) ->
    Ask = fun(Request) -> door(Config, nut(Config), Request) end,
    D = process(driver(Config)),
    [?assertEqual({error, {no_scope, nosuch}}, Ask(R)) ||
        R <- [{join, nosuch, g, D}, {leave, nosuch, g, [D]}, {get_members, nosuch, g}, {get_local_members, nosuch, g},
              {which_groups, nosuch}, {which_local_groups, nosuch}, {stop_scope, nosuch}, {broadcast, nosuch, g, m},
              {monitor_scope, nosuch}, {monitor, nosuch, g}, {demonitor, nosuch, make_ref()}]],
    [?assertEqual({error, badarg}, Ask(R)) ||
        R <- [{join, pg, g, notapid}, {join, pg, g, [D, 1]}, {join, pg, g, [D | D]}, {join, "pg", g, D}, {demonitor, pg, noref}]],
    ?assertEqual({error, name_taken}, Ask({start_scope, rex})),
    ?assertEqual(ok, Ask({join, pg, g, []})),
    ?assertEqual([], Ask({which_groups, pg})),
    ?assertEqual(ok, Ask({join, pg, g, D})),
    ?assertEqual([g], Ask({which_groups, pg})),
    ?assertEqual([g], Ask({which_local_groups, pg})),
    #{node := Node} = nut(Config),
    ?assertMatch({badrpc, {'EXIT', {badarg, _}}}, rcall(driver(Config), rpc, call, [Node, pg, which_groups, [nosuch]])).

command_line(Config) ->
    connect_all(Config),
    A = native(Config, nut(Config)),
    [ok = door(Config, nut(Config), {join, pg, G, A}) || G <- [{room, 1}, "text", g]],
    ok = door(Config, nut(Config), {join, second, only_here, A}),
    agree(Config, pg, [{{room, 1}, [A]}, {"text", [A]}, {g, [A]}]),
    #{node := Ours} = nut(Config),
    #{node := Theirs} = peer(1, Config),
    Text = "#Pid<'" ++ atom_to_list(Ours) ++ "'.",
    [begin
         Node = atom_to_list(N),
         ?assertEqual({0, ["\"text\"", "g", "{room,1}"]}, client(Config, ["groups", Node])),
         {0, [Line]} = client(Config, ["groups", Node, "{room, 1}"]),
         ?assertEqual(Text, lists:sublist(Line, length(Text))),
         ?assertEqual({0, []}, client(Config, ["groups", Node, "nobody"])),
         ?assertMatch({0, ["[" ++ _]}, client(Config, ["groups", "--json", Node])),
         ?assertMatch({1, []}, client(Config, ["groups", Node, "--scope", "nosuch"])),
         ?assertMatch({2, []}, client(Config, ["groups", Node, "{room"]))
     end || N <- [Ours, Theirs]],
    ?assertEqual({0, ["only_here"]}, client(Config, ["groups", atom_to_list(Ours), "--scope", "second"])),
    [begin
         ok = door(Config, nut(Config), {join, pg, list_to_binary(OfGleam), A}),
         ?assertMatch({0, [_]}, client(Config, ["groups", atom_to_list(Ours), OfGleam]))
     end || OfGleam <- ["lobby", "Room 1", "room:1", "42"]],
    {0, Said} = remora_ct:command(Config, [groups, Ours, nobody]),
    ?assertMatch({match, _}, re:run(Said, [atom_to_list(Ours), " has no members of the group nobody"])),
    ?assertMatch({2, []}, client(Config, ["groups"])).

%% ---- speed -----------------------------------------------------------------------------------------------

%% 10,000 memberships, each a group of its own, told to an OTP node that had no such scope: from us and from an OTP
%% node, in turns. The bound here only refuses what grows with the square; the figures are in the log.
many_memberships(Config) ->
    connect_all(Config),
    Count = 10_000,
    A = native(Config, nut(Config)),
    D = process(peer(1, Config)),
    [Ours, Theirs] = [remora_ct:unique("scope") || _ <- [1, 2]],
    ok = door(Config, nut(Config), {start_scope, Ours}),
    start_scope(peer(1, Config), Theirs),
    #{node := Node} = nut(Config),
    JoinOurs = rcall(driver(Config), ?MODULE, join_many, [{remora, Node}, Ours, A, Count]),
    JoinTheirs = rcall(peer(1, Config), ?MODULE, join_many, [pg, Theirs, D, Count]),
    wait_until(fun() -> % what is really slow is so each time
        Times = [[rcall(peer(2, Config), ?MODULE, time_sync, [Scope, Count]) || Scope <- [Ours, Theirs]] || _ <- lists:seq(1, 5)],
        [Us, They] = [median([lists:nth(N, T) || T <- Times]) || N <- [1, 2]],
        ct:pal("~p memberships: joined in ~p us (by pg:join ~p us); synced in ~p us, BEAM to BEAM ~p us: ~.2fx",
               [Count, JoinOurs, JoinTheirs, Us, They, Us / They]),
        Us < 5 * They
    end, ?QUIET_MS).

%% With nobody to tell, and with four other nodes that each hear of every join. A bound that only refuses the absurd:
%% on a busy machine the figures in the log say more.
join_latency(Config) ->
    connect_all(Config),
    #{node := Node} = nut(Config),
    A = native(Config, nut(Config)),
    Alone = remora_ct:unique("scope"),
    ok = door(Config, nut(Config), {start_scope, Alone}),
    [wait_until(fun() -> % what is really slow is so each time
         {Join, Call} = rcall(driver(Config), ?MODULE, time_joins, [Node, Scope, A, 1_000]),
         ct:pal("join through the door, ~s: p50 ~p us, plain gen call p50 ~p us: ~.2fx", [What, Join, Call, Join / Call]),
         Join < 20 * Call
     end, ?QUIET_MS) || {What, Scope} <- [{"nobody to tell", Alone}, {"four nodes to tell", pg}]].

%% ---- on the nodes ----------------------------------------------------------------------------------------

%% Ends what this suite spawned there.
forget_all() ->
    [exit(P, kill) || P <- processes(), {dictionary, D} <- [process_info(P, dictionary)], lists:member({pg_suite, true}, D)],
    [exit(whereis(S), kill) || S <- registered(), lists:prefix("scope", atom_to_list(S)) orelse S =:= second],
    ok.

idle() -> put(pg_suite, true), receive stop -> ok end.

kill_and_wait(Name) ->
    Pid = whereis(Name),
    Ref = monitor(process, Pid),
    exit(Pid, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end.

%% The pg of OTP 29.0.1 goes on listing a group that has lost its members, without remora too.
local_view(Scope) ->
    View = [{G, pg:get_members(Scope, G)} || G <- pg:which_groups(Scope)],
    case erlang:system_info(version) of
        "17.0.1" -> [Group || {_, [_ | _]} = Group <- View];
        _ -> View
    end.
remote_view(Node, Scope) ->
    [{G, erpc:call(Node, pg, get_members, [Scope, G])} || G <- erpc:call(Node, pg, which_groups, [Scope])].

start_churn(Node, Pid) -> spawn(fun() -> put(pg_suite, true), churn(Node, Pid, 0) end).
stop_churn(Churn) ->
    Ref = monitor(process, Churn),
    Churn ! {stop, self()},
    receive {churned, Count} -> demonitor(Ref, [flush]), Count; {'DOWN', Ref, _, _, R} -> {died, R} end.

churn(Node, Pid, Count) ->
    G = {churn, Count rem 7},
    ok = gen_server:call({remora, Node}, {join, pg, G, Pid}),
    ok = gen_server:call({remora, Node}, {join, pg, G, [Pid, Pid]}),
    ok = gen_server:call({remora, Node}, {leave, pg, G, Pid}),
    ok = gen_server:call({remora, Node}, {leave, pg, G, [Pid, Pid]}),
    receive {stop, From} -> From ! {churned, Count + 1} after 0 -> churn(Node, Pid, Count + 1) end.

start_monitor(Scope) ->
    started(fun() -> {Ref, _} = pg:monitor_scope(Scope), Ref end).

subscribe(Node, Request) ->
    Pid = started(fun() -> gen_server:call({remora, Node}, Request) end),
    {Ref, Now} = subscribed(Pid),
    true = is_reference(Ref),
    put(Pid, Ref),
    {Pid, Now}.

%% A process that keeps the events of what Subscribe made, and can be asked for them once.
started(Subscribe) ->
    Self = self(),
    Pid = spawn(fun() ->
        put(pg_suite, true),
        Made = Subscribe(),
        Self ! {self(), ready},
        keep(Made, [])
    end),
    receive {Pid, ready} -> Pid end.

keep(Made, Seen) ->
    Ref = case Made of {R, _} -> R; R -> R end,
    receive
        {Ref, What, Group, Pids} -> keep(Made, [{What, Group, Pids} | Seen]);
        {ask, From, made} -> From ! {self(), Made}, keep(Made, Seen);
        {ask, From, seen} -> From ! {self(), lists:reverse(Seen)}, keep(Made, [])
    end.

seen(Pid) -> asked(Pid, seen).
subscribed(Pid) -> asked(Pid, made).
asked(Pid, What) ->
    Pid ! {ask, self(), What},
    receive {Pid, Answer} -> Answer after 5_000 -> error({no_answer, Pid, What}) end.

start_collector() -> spawn(fun() -> put(pg_suite, true), collect([]) end).
collect(Got) ->
    receive
        {ask, From, got} -> From ! {self(), lists:reverse(Got)}, collect(Got);
        M -> collect([M | Got])
    end.
collected(Pid) -> asked(Pid, got).

trapped(Node, Count) -> trapped(Node, Count, [], 1_000).
trapped(Node, Count, Sofar, Tries) ->
    Got = Sofar ++ gen_server:call({trapper, Node}, log),
    case length(Got) >= Count orelse Tries =:= 0 of
        true -> Got;
        false -> receive after 10 -> trapped(Node, Count, Got, Tries - 1) end
    end.

join_many(To, Scope, Pid, Count) ->
    {Time, _} = timer:tc(fun() ->
        [ok = case To of
             pg -> pg:join(Scope, {group, N}, Pid);
             Door -> gen_server:call(Door, {join, Scope, {group, N}, Pid})
         end || N <- lists:seq(1, Count)]
    end),
    Time.

%% From the start of a scope here until it has what the others know.
time_sync(Scope, Count) ->
    erlang:garbage_collect(),
    Start = erlang:monotonic_time(microsecond),
    {ok, Pid} = pg:start(Scope),
    synced(Scope, Count),
    Time = erlang:monotonic_time(microsecond) - Start,
    Ref = monitor(process, Pid),
    exit(Pid, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end,
    Time.

synced(Scope, Count) ->
    case ets:info(Scope, size) of
        Count -> ok;
        _ -> erlang:yield(), synced(Scope, Count)
    end.

time_joins(Node, Scope, Pid, Count) ->
    Each = fun(F) -> Start = erlang:monotonic_time(), F(), (erlang:monotonic_time() - Start) div 1000 end,
    %% Each in blocks of its own: what a join still has to tell others would else fall into the next call.
    Joins = [Each(fun() -> ok = gen_server:call({remora, Node}, {join, Scope, {g, N rem 100}, Pid}) end) || N <- lists:seq(1, Count)],
    Calls = [Each(fun() -> x = gen_server:call({echo, Node}, {echo, x}) end) || _ <- lists:seq(1, Count)],
    {median(Joins), median(Calls)}.

median(List) -> lists:nth((length(List) + 1) div 2, lists:sort(List)).

%% ---- helpers ---------------------------------------------------------------------------------------------

otp(Config) -> lists:sublist(remora_ct:peers(Config), 3).
driver(Config) -> peer(4, Config).
second(Config) -> proplists:get_value(second, Config).
ours(Config) -> [nut(Config), second(Config)].

rounds(Fun) -> [Fun() || _ <- lists:seq(1, ?ROUNDS)], ok.
pause() -> receive after rand:uniform(15) - 1 -> ok end.

door(Config, #{node := Node}, Request) -> rcall(driver(Config), gen_server, call, [{remora, Node}, Request]).
ours(Config, #{node := Node}, M, F, A) -> rcall(driver(Config), erpc, call, [Node, M, F, A]).
native(Config, Nut) -> ours(Config, Nut, calc, spawn_echo, []).
kill(Config, Pid) -> rcall(driver(Config), erlang, exit, [Pid, kill]).
process(Peer) -> rcall(Peer, erlang, spawn, [?MODULE, idle, []]).
join(Peer, Scope, Group, Pids) -> rcall(Peer, pg, join, [Scope, Group, Pids]).
scope_pid(Peer) -> rcall(Peer, erlang, whereis, [pg]).

start_scope(Peer, Scope) ->
    case rcall(Peer, pg, start, [Scope]) of
        {ok, _} -> ok;
        {error, {already_started, _}} -> ok
    end.

start_app(Config) ->
    remora_ct:start_peer(maps:merge((remora_ct:opts(Config))#{name => remora_ct:unique("app"), release => maps:get(release, peer(1, Config))}, pg_peer())).

connect_all(Config) -> connect_nodes(Config, ours(Config) ++ otp(Config)).

%% Every pair, and until both ends say so. A ping over a connection that the other end has just closed is a pang.
connect_nodes(Config, Nodes) ->
    [wait_until(fun() -> ping(Config, A, B) =:= pong end, ?QUIET_MS) || A <- Nodes, B <- Nodes, maps:get(node, A) < maps:get(node, B)],
    wait_until(fun() -> lists:all(fun(A) -> lists:all(fun(B) -> A =:= B orelse sees(Config, A, B) end, Nodes) end, Nodes) end,
               ?QUIET_MS).

ping(_, #{kind := peer} = A, #{node := B}) -> rcall(A, net_adm, ping, [B]);
ping(Config, A, #{node := B}) -> ours(Config, A, net_adm, ping, [B]).
sees(_, #{kind := peer} = A, #{node := B}) -> lists:member(B, rcall(A, erlang, nodes, []));
sees(Config, A, #{node := B}) -> lists:member(B, ours(Config, A, erlang, nodes, [])).

view(#{kind := peer} = Peer, _, Scope) -> sorted(rcall(Peer, ?MODULE, local_view, [Scope]));
view(#{node := Node}, Config, Scope) -> sorted(rcall(driver(Config), ?MODULE, remote_view, [Node, Scope])).
views(Nodes, Config, Scope) -> [view(N, Config, Scope) || N <- Nodes].
%% By a hash: 1 and 1.0 are equal to sort/1.
sorted(View) -> lists:sort([{erlang:phash2(G), G, lists:sort(Pids)} || {G, Pids} <- View]).
same(View, Count) -> lists:duplicate(Count, sorted(View)).

%% All five views are this one, soon, and still are a moment later.
agree(Config, Scope, Expected) ->
    Nodes = ours(Config) ++ otp(Config),
    Wanted = same(Expected, 5),
    try
        wait_until(fun() -> views(Nodes, Config, Scope) =:= Wanted end, ?QUIET_MS)
    catch
        error:{still_false_after_ms, _} -> ?assertEqual(Wanted, views(Nodes, Config, Scope))
    end.

client(Config, Arguments) ->
    Log = filename:join(proplists:get_value(priv_dir, Config), lists:concat([remora_ct:unique("client"), ".log"])),
    Port = integer_to_list(remora_ct:epmd_port(Config)),
    Program = remora_ct:start_program(os:getenv("REMORA_BIN", "priv/remora"), Arguments ++ ["--epmd-port", Port],
                                      [{"REMORA_COOKIE", remora_ct:cookie(Config)}, {"REMORA_NODE", false}], Log),
    client_lines(Program, []).

client_lines(Program, Lines) ->
    case remora_ct:await_line(Program, 10_000) of
        {line, Line} -> client_lines(Program, [binary_to_list(Line) | Lines]);
        {exit_status, Status} ->
            remora_ct:close_stdin(Program),
            {Status, lists:reverse(Lines)}
    end.
