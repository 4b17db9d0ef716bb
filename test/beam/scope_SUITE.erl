%% scope_SUITE: native scopes among three VMs with a companion each: who gets a name that several ask for, and what others
%% notice of ends, of a companion that is killed, and of two clusters that meet.
-module(scope_SUITE).
-define(OWN_TESTCASE, true).
-define(MIXED, true).
-include("suite.hrl").

-define(SCOPE, devices).

cases() -> [names, moves, groups, by_prefix, calls_to_all, vm_stands_still, via, refusals, events, one_yes, many, processes_end, ends_while_full,
            hung_holder_yields, command_takes_bare_strings,
            vm_is_killed, companion_is_killed, connection_breaks, taken_while_cut_off, front_crashes, reachable_again, two_clusters_meet].

peers() -> [shim_ct:peer_opts(?MODULE) || _ <- [1, 2, 3]].

init_per_testcase(two_clusters_meet, Config) ->
    shim_ct:apart(Config),
    [start(Vm) || Vm <- vms(Config)],
    Config;
init_per_testcase(Case, Config) ->
    [First | Others] = vms(Config),
    [connect(First, Vm) || Vm <- Others],
    [start(Vm, options(Case)) || Vm <- vms(Config)],
    meet(Config),
    Config.

end_per_testcase(_, Config) ->
    [shim_ct:stop(Vm) || Vm <- vms(Config)],
    [rcall(Vm, shimnode, forget, []) || Vm <- vms(Config)],
    shim_ct:apart(Config).

vms(Config) -> remora_ct:peers(Config).
start(Vm) -> start(Vm, #{}).
start(Vm, Options) ->
    {ok, _} = shim_ct:start(Vm),
    ok = rcall(Vm, remora_scope, start, [?SCOPE, Options]).

%% What goes before that goes because it was said.
options(Case) when Case =:= vm_is_killed; Case =:= companion_is_killed; Case =:= connection_breaks; Case =:= reachable_again -> #{grace => 120_000};
options(taken_while_cut_off) -> #{grace => 300};
options(_) -> #{}.

%% Each follows the others.
meet(Config) ->
    Count = length(vms(Config)) - 1,
    [wait_until(fun() -> followers(Vm) =:= Count end, 10_000) || Vm <- vms(Config)].
followers(Vm) ->
    case rcall(Vm, remora_door, call, [{scopes, {status, ?SCOPE}}]) of
        {ok, {ok, #{followers := Count}}} -> Count;
        _ -> none % its companion, or the scope there, has yet to start again
    end.

idle(Vm) -> hd(rcall(Vm, shimnode, spawn_idle, [1])).
register(Vm, Key, Pid) -> rcall(Vm, remora_scope, register, [?SCOPE, Key, Pid]).
found(Vm, Key) -> rcall(Vm, remora_scope, whereis, [?SCOPE, Key]).
everywhere(Config, Key, Wanted) -> everywhere(Config, Key, Wanted, 10_000).

everywhere(Config, Key, Wanted, Timeout) ->
    [wait_until(fun() -> found(Vm, Key) =:= Wanted end, Timeout) || Vm <- vms(Config)].

%% ---- cases ------------------------------------------------------------------------------------------------------------

-spec command_takes_bare_strings(list()) -> ok.
command_takes_bare_strings(Config) ->
    [#{node := Node} = Vm | _] = vms(Config),
    [ok = rcall(Vm, remora_scope, register, [?SCOPE, Key, idle(Vm), Mark])
     || {Key, Mark} <- [{<<"Lamp 1">>, lamp}, {both, of_atom}, {<<"both">>, of_string}]],
    [ok = rcall(Each, remora_scope, join, [?SCOPE, <<"workers">>, idle(Each), worker])
     || Each <- vms(Config)],
    Ask = fun(Key) ->
              {Code, Text} = remora_ct:command(Config, [scope, Node, ?SCOPE, Key]),
              Lines = [string:lexemes(Line, " ") || Line <- string:lexemes(Text, "\n")],
              {Code, [{hd(Words), lists:last(Words)} || Words <- Lines]}
          end,
    Workers = lists:duplicate(3, {<<"member">>, <<"worker">>}),
    wait_until(fun() -> Ask("workers") =:= {0, Workers} end, 10_000),
    [?assertEqual({0, [{<<"name">>, Mark}]}, Ask(Key))
     || {Key, Mark} <- [{"Lamp 1", <<"lamp">>}, {"both", <<"of_atom">>},
                        {"<<\"both\">>", <<"of_string">>}]],
    ?assertMatch({1, _}, Ask("Lamp 2")),
    ?assertMatch({2, _}, Ask("{lamp")).

names(Config) ->
    [Vm, Other | _] = vms(Config),
    Pid = idle(Vm),
    Metadata = #{room => <<"kitchen">>, at => [1, 2.0, {x}]},
    ok = rcall(Vm, remora_scope, register, [?SCOPE, {sensor, 7}, Pid, Metadata]),
    ?assertEqual({ok, Pid, Metadata}, rcall(Vm, remora_scope, lookup, [?SCOPE, {sensor, 7}])), % at once
    everywhere(Config, {sensor, 7}, Pid),
    ?assertEqual({ok, Pid, Metadata}, rcall(Other, remora_scope, lookup, [?SCOPE, {sensor, 7}])),
    ?assertEqual({error, {taken, Pid}}, register(Other, {sensor, 7}, idle(Other))),
    ok = rcall(Vm, remora_scope, update_metadata, [?SCOPE, {sensor, 7}, new]),
    wait_until(fun() -> {ok, Pid, new} =:= rcall(Other, remora_scope, lookup, [?SCOPE, {sensor, 7}]) end, 5_000),
    ?assertEqual({error, not_there}, rcall(Other, remora_scope, unregister, [?SCOPE, {sensor, 7}])),
    ok = rcall(Vm, remora_scope, unregister, [?SCOPE, {sensor, 7}]),
    ?assertEqual(undefined, found(Vm, {sensor, 7})),
    everywhere(Config, {sensor, 7}, undefined),
    [ok = register(Vm, Key, Pid) || Key <- [1, 1.0, "a", <<"a">>, #{b => 1, a => 2}]], % five keys
    everywhere(Config, 1.0, Pid).

%% For longer than grace: both have an `ok' then, and one of them hears that it has lost.
taken_while_cut_off(Config) ->
    [Vm, Other | _] = vms(Config),
    Both = [{Vm, First}, {Other, Second}] = [{Vm, idle(Vm)}, {Other, idle(Other)}],
    ok = register(Vm, k, First),
    everywhere(Config, k, First),
    {ok, Companion} = rcall(Vm, remora_cluster, companion, []),
    ok = rcall(Vm, sys, suspend, [remora_server]), % or it would be back at once
    %% `global' can part a visible companion from the others, where a VM that answers keeps its names.
    Lost = [Node || shim_ct:is_visible(Vm), Node <- rcall(Vm, erlang, nodes, [])],
    _ = rcall(Vm, lists, map, [fun erlang:disconnect_node/1, [Companion | Lost]]),
    wait_until(fun() -> ok =:= register(Other, k, Second) end, 10_000),
    wait_until(fun() -> % `global' may have parted them: its companion is to know of it first
                   _ = [rcall(P, net_adm, ping, [Companion]) || P <- tl(vms(Config))],
                   followers(Other) =:= 2
               end, 10_000),
    ok = rcall(Vm, sys, resume, [remora_server]),
    Alive = fun() -> [Pid || {P, Pid} <- Both, rcall(P, erlang, is_process_alive, [Pid])] end,
    wait_until(fun() -> length(Alive()) =:= 1 end, 10_000),
    everywhere(Config, k, hd(Alive())).

%% Nobody sees the name free: not who reads all the time, nor who listens.
moves(Config) ->
    [Vm, Other | _] = vms(Config),
    [First, Second, Third] = rcall(Vm, shimnode, spawn_idle, [3]),
    ?assertEqual({error, not_there}, rcall(Vm, remora_scope, re_register, [?SCOPE, k, First])),
    ok = rcall(Vm, remora_scope, register, [?SCOPE, k, First, m]),
    everywhere(Config, k, First),
    Listeners = [{P, element(1, rcall(P, shimnode, hear, [fun() -> remora_scope:subscribe(?SCOPE) end]))} || P <- [Vm, Other]],
    Readers = [{P, rcall(P, shimnode, load, [1, fun() -> is_pid(remora_scope:whereis(?SCOPE, k)) end])} || P <- [Vm, Other]],
    [begin
         ok = rcall(Vm, remora_scope, re_register, [?SCOPE, k, Next]),
         ?assertEqual({ok, Next, m}, rcall(Vm, remora_scope, lookup, [?SCOPE, k])),
         wait_until(fun() -> found(Other, k) =:= Next end, 5_000)
     end || _ <- lists:seq(1, 10), Next <- [Second, Third, First]],
    [?assertMatch({Answers, _} when map_size(Answers) =:= 1, rcall(P, shimnode, load_result, [R])) || {P, R} <- Readers],
    [rcall(P, shimnode, kill, [R]) || {P, R} <- Readers],
    [?assertEqual([registered], lists:usort([element(1, E) || {_, _, E} <- shim_ct:heard(P, L, 30)])) || {P, L} <- Listeners],
    ?assertEqual(First, found(Vm, k)),
    ?assertEqual({error, {taken, First}}, rcall(Other, remora_scope, re_register, [?SCOPE, k, idle(Other)])),
    ?assertEqual({error, not_local}, rcall(Vm, remora_scope, re_register, [?SCOPE, k, idle(Other)])),
    ok = rcall(Vm, remora_scope, re_register, [?SCOPE, k, Second, new]),
    ?assertEqual({ok, Second, new}, rcall(Vm, remora_scope, lookup, [?SCOPE, k])),
    rcall(Vm, shimnode, kill, [[First, Third]]), % who had it takes nothing along
    ok = register(Vm, after_it, Second),
    everywhere(Config, after_it, Second),
    everywhere(Config, k, Second),
    rcall(Vm, shimnode, kill, [[Second]]),
    everywhere(Config, k, undefined).

groups(Config) ->
    Members = [{Vm, idle(Vm)} || Vm <- vms(Config)],
    [ok = rcall(Vm, remora_scope, join, [?SCOPE, {room, 1}, Pid, N]) || {N, {Vm, Pid}} <- lists:enumerate(Members)],
    Wanted = lists:sort([{Pid, N} || {N, {_, Pid}} <- lists:enumerate(Members)]),
    All = fun(Vm) -> {ok, M} = rcall(Vm, remora_scope, members, [?SCOPE, {room, 1}]), lists:sort(M) end,
    [wait_until(fun() -> All(Vm) =:= Wanted end, 5_000) || Vm <- vms(Config)],
    [{First, Pid} | _] = Members,
    ?assertEqual({ok, [{Pid, 1}]}, rcall(First, remora_scope, local_members, [?SCOPE, {room, 1}])),
    {Listener, _} = rcall(First, shimnode, hear, [fun() -> ok end]),
    ok = rcall(First, remora_scope, join, [?SCOPE, listeners, Listener]),
    [_, Second | _] = vms(Config),
    wait_until(fun() -> {ok, 1} =:= rcall(Second, remora_scope, broadcast, [?SCOPE, listeners, hello]) end, 5_000),
    ?assertMatch([hello | _], shim_ct:heard(First, Listener, 1)),
    ?assertEqual({ok, 0}, rcall(Second, remora_scope, broadcast_local, [?SCOPE, listeners, hello])),
    ?assertEqual({ok, 1}, rcall(First, remora_scope, broadcast_local, [?SCOPE, listeners, hello])),
    Oversized = fun(Send) -> remora_scope:Send(?SCOPE, listeners, binary:copy(<<0>>, 11 bsl 20)) end,
    [?assertMatch({error, {too_large, _, 10 bsl 20}}, remora_ct:run(First, fun() -> Oversized(Send) end))
     || Send <- [broadcast, broadcast_local]],
    ?assertEqual([hello], lists:usort(shim_ct:heard(First, Listener, 2))),
    ok = rcall(First, remora_scope, leave, [?SCOPE, {room, 1}, Pid]),
    ?assertEqual({error, not_there}, rcall(First, remora_scope, leave, [?SCOPE, {room, 1}, Pid])),
    [wait_until(fun() -> All(Vm) =:= Wanted -- [{Pid, 1}] end, 5_000) || Vm <- vms(Config)].

%% Keys that are binaries, by how they begin; others are none of them. And how many there are.
by_prefix(Config) ->
    [Vm, Other | _] = vms(Config),
    Pid = idle(Vm),
    Empty = #{names => 0, members => 0},
    ?assertEqual({ok, Empty}, rcall(Vm, remora_scope, count, [?SCOPE])),
    {Listener, {ok, Ref}} = rcall(Other, shimnode, hear, [fun() -> remora_scope:subscribe(?SCOPE, {prefix, <<"sensor/">>}) end]),
    Keys = [<<"sensor/1">>, <<"sensor/2">>, <<"sensor/">>, <<"sensor">>, <<"sense">>, <<1:3>>, sensor, {<<"sensor/">>}],
    ?assertEqual([ok || _ <- Keys], rcall(Vm, remora_scope, register_many, [?SCOPE, [{K, Pid, m} || K <- Keys]])),
    ?assertEqual([ok || _ <- Keys], rcall(Vm, remora_scope, join_many, [?SCOPE, [{K, Pid, m} || K <- Keys]])),
    ?assertEqual([{error, not_local}], rcall(Other, remora_scope, join_many, [?SCOPE, [{k, Pid, m}]])),
    Begin = lists:sort([<<"sensor/1">>, <<"sensor/2">>, <<"sensor/">>]),
    Names = fun(On, Prefix) -> {ok, All} = rcall(On, remora_scope, names, [?SCOPE, Prefix]), lists:sort(All) end,
    wait_until(fun() -> {ok, #{names => 8, members => 8}} =:= rcall(Other, remora_scope, count, [?SCOPE]) end, 5_000),
    [begin
         ?assertEqual([{K, Pid, m} || K <- Begin], Names(On, <<"sensor/">>)),
         ?assertEqual(5, length(Names(On, <<>>))),
         ?assertEqual([], Names(On, <<"z">>)),
         ?assertEqual({ok, Begin}, rcall(On, remora_scope, groups, [?SCOPE, <<"sensor/">>])),
         ?assertEqual({ok, 1}, rcall(On, remora_scope, count_members, [?SCOPE, sensor]))
     end || On <- [Vm, Other]],
    Heard = shim_ct:heard(Other, Listener, 6),
    ?assertEqual(lists:sort([{remora_scope, Ref, {What, K, Pid, m}} || What <- [registered, joined], K <- Begin]), lists:sort(Heard)),
    ok = rcall(Vm, remora_scope, unregister, [?SCOPE, <<"sensor">>]),
    ok = rcall(Vm, remora_scope, unregister, [?SCOPE, <<"sensor/1">>]),
    ?assertEqual([{remora_scope, Ref, {unregistered, <<"sensor/1">>, Pid, dropped}}],
                 shim_ct:heard(Other, Listener, 7) -- Heard),
    ?assertEqual({error, {no_scope, other}}, rcall(Vm, remora_scope, count, [other])),
    ?assertEqual({error, {no_scope, other}}, rcall(Vm, remora_scope, names, [other, <<>>])),
    ?assertEqual({error, badarg}, rcall(Vm, remora_scope, names, [?SCOPE, sensor])).

%% Who answers, who does not, and nothing that is left of it.
calls_to_all(Config) ->
    [Vm, Other | _] = vms(Config),
    Answering = [element(1, rcall(V, shimnode, hear, [fun() -> ok end])) || V <- vms(Config)],
    [Silent, Ending] = rcall(Other, shimnode, spawn_idle, [2]),
    Join = fun(Pid) ->
               [On] = [V || #{node := Node} = V <- vms(Config), Node =:= node(Pid)],
               ok = rcall(On, remora_scope, join, [?SCOPE, g, Pid])
           end,
    lists:foreach(Join, [Silent | Answering]),
    wait_until(fun() -> {ok, M} = rcall(Vm, remora_scope, members, [?SCOPE, g]), length(M) =:= 4 end, 5_000),
    Call = fun(Ms) ->
               remora_ct:run(Vm, fun() ->
                   Before = process_info(self(), [monitors, message_queue_len]),
                   {ok, Answers, Missing} = remora_scope:multi_call(?SCOPE, g, hello, Ms),
                   ?assertEqual(Before, process_info(self(), [monitors, message_queue_len])),
                   {lists:sort(Answers), Missing}
               end)
           end,
    ?assertEqual({lists:sort([{Pid, {answer, hello}} || Pid <- Answering]), [{Silent, timeout}]}, Call(2_000)),
    Join(Ending),
    wait_until(fun() -> {ok, M} = rcall(Vm, remora_scope, members, [?SCOPE, g]), length(M) =:= 5 end, 5_000),
    Asked = rcall(Vm, shimnode, in_background, [fun() -> remora_scope:multi_call(?SCOPE, g, hello, 20_000) end]),
    wait_until(fun() -> {_, N} = rcall(Other, erlang, process_info, [Ending, message_queue_len]), N =:= 1 end, 5_000),
    rcall(Other, shimnode, kill, [[Ending, Silent]]),
    {ok, Answers, Missing} = rcall(Vm, shimnode, result, [Asked]), % it does not wait for those that have ended
    ?assertEqual(3, length(Answers)),
    ?assertEqual(lists:sort([{Ending, {exit, killed}}, {Silent, {exit, killed}}]), lists:sort(Missing)),
    ?assertEqual({ok, [], []}, rcall(Vm, remora_scope, multi_call, [?SCOPE, nobody, hello])),
    Many = fun() -> % more than are asked at the same time
               Pids = [answers_once() || _ <- lists:seq(1, 25_000)],
               Answered = remora_ask:all(Pids, remora_ask:as_server(1), 60_000),
               {[Pid || {Pid, _} <- Answered] =:= Pids, lists:usort([A || {_, A} <- Answered])}
           end,
    ?assertEqual({true, [{ok, 2}]}, remora_ct:run(Vm, Many, 60_000)),
    ?assertEqual({error, {no_scope, other}}, rcall(Vm, remora_scope, multi_call, [other, g, hello])).

%% An answer that has come counts, also where the VM stands still as the time ends.
vm_stands_still(Config) ->
    Vm = hd(vms(Config)),
    {Silent, Answers} = {idle(Vm), rcall(Vm, ?MODULE, answers_once, [])},
    Ask = fun() -> remora_ask:all([Answers, Silent], remora_ask:as_server(1), 2_000) end,
    Asked = rcall(Vm, shimnode, in_background, [Ask]),
    wait_until(fun() -> not rcall(Vm, erlang, is_process_alive, [Answers]) end, 5_000),
    ok = remora_ct:freeze(Vm),
    receive after 3_000 -> ok end,
    ok = remora_ct:thaw(Vm),
    ?assertEqual([{Answers, {ok, 2}}, {Silent, {error, timeout}}], rcall(Vm, shimnode, result, [Asked])).

%% The first VM hangs until membership has released its names. Its companion runs on, hangs too, or is killed.
hung_holder_yields(Config) ->
    [Vm, Other | _] = vms(Config),
    [ok = rcall(Each, remora_membership, start_service, [#{}]) || Each <- vms(Config)],
    IsWhole = fun(Each) -> {ok, Alive} = rcall(Each, remora_membership, alive, []), length(Alive) =:= 6 end,
    [begin
         wait_until(fun() -> lists:all(IsWhole, vms(Config)) end, 20_000),
         [Hung, Spared] = rcall(Vm, shimnode, spawn_idle, [2]),
         ok = register(Vm, {taken, Round}, Hung),
         ok = register(Vm, {free, Round}, Spared),
         everywhere(Config, {free, Round}, Spared),
         Live = idle(Other),
         Companion = #{os_pid => shim_ct:os_pid(Vm)},
         Frozen = [Vm | [Companion || Round =:= hangs]],
         lists:foreach(fun remora_ct:freeze/1, Frozen),
         try
             wait_until(fun() -> found(Other, {taken, Round}) =:= undefined end, 20_000),
             wait_until(fun() -> register(Other, {taken, Round}, Live) =:= ok end, 20_000),
             Round =:= is_killed andalso begin remora_ct:kill(Companion), timer:sleep(3_000) end % The gap must be long.
         after lists:foreach(fun remora_ct:thaw/1, Frozen)
         end,
         everywhere(Config, {free, Round}, Spared, 30_000),
         everywhere(Config, {taken, Round}, Live, 30_000),
         wait_until(fun() -> not rcall(Vm, erlang, is_process_alive, [Hung]) end, 10_000)
     end || Round <- [runs, hangs, is_killed]].

answers_once() -> spawn(fun() -> receive {'$gen_call', From, N} -> gen_server:reply(From, N + 1) end end).

%% The name of a gen_server.
via(Config) ->
    [Vm, Other | _] = vms(Config),
    Name = {via, remora_scope, {?SCOPE, server}},
    {ok, Pid} = rcall(Vm, gen_server, start, [Name, shimnode, [], []]),
    ?assertEqual({error, {already_started, Pid}}, rcall(Vm, gen_server, start, [Name, shimnode, [], []])),
    everywhere(Config, server, Pid),
    ?assertEqual({answer, hello}, rcall(Other, gen_server, call, [Name, hello])),
    %% It ends, and its supervisor starts it again before the companion knows.
    {ok, Next} = remora_ct:run(Vm, fun() ->
        shimnode:kill([Pid]),
        gen_server:start(Name, shimnode, [], [])
    end),
    everywhere(Config, server, Next).

refusals(Config) ->
    [Vm, Other | _] = vms(Config),
    Pid = idle(Vm),
    Try = fun(Arguments) -> rcall(Vm, remora_scope, register, Arguments) end,
    ?assertEqual({error, not_local}, Try([?SCOPE, k, idle(Other)])),
    ?assertEqual({error, key_too_large}, Try([?SCOPE, binary:copy(<<"k">>, 1_024), Pid])),
    ?assertEqual({error, metadata_too_large}, Try([?SCOPE, k, Pid, binary:copy(<<"k">>, 4_096)])),
    ?assertEqual({error, {no_scope, other}}, Try([other, k, Pid])),
    ?assertEqual({error, badarg}, Try([?SCOPE, k, no_pid])),
    [?assertEqual({error, badarg}, rcall(Vm, remora_scope, start, [Pattern])) || Pattern <- ['_', '$1']],
    ?assertEqual({error, {no_scope, other}}, rcall(Vm, remora_scope, lookup, [other, k])),
    ?assertEqual({error, not_found}, rcall(Vm, remora_scope, lookup, [?SCOPE, k])),
    ?assertEqual({ok, []}, rcall(Vm, remora_scope, members, [?SCOPE, k])).

events(Config) ->
    [Vm, Other | _] = vms(Config),
    {Listener, {ok, Ref}} = rcall(Other, shimnode, hear, [fun() -> remora_scope:subscribe(?SCOPE) end]),
    {OfOne, {ok, One}} = rcall(Other, shimnode, hear, [fun() -> remora_scope:subscribe(?SCOPE, {name, k}) end]),
    Pid = idle(Vm),
    ok = rcall(Vm, remora_scope, register, [?SCOPE, k, Pid, m]),
    ok = rcall(Vm, remora_scope, join, [?SCOPE, g, Pid, m]),
    ok = rcall(Vm, remora_scope, unregister, [?SCOPE, k]),
    rcall(Vm, shimnode, kill, [[Pid]]),
    ?assertEqual([{remora_scope, Ref, E} || E <- [{registered, k, Pid, m}, {joined, g, Pid, m}, {unregistered, k, Pid, dropped},
                                                  {left, g, Pid, ended}]],
                 shim_ct:heard(Other, Listener, 4)),
    ?assertEqual([{remora_scope, One, E} || E <- [{registered, k, Pid, m}, {unregistered, k, Pid, dropped}]],
                 shim_ct:heard(Other, OfOne, 2)).

%% All ask for the same names at the same time: each has one holder, which all find.
one_yes(Config) ->
    Keys = lists:seq(1, 300),
    Asked = [{Vm, rcall(Vm, shimnode, in_background, [fun() -> race(Keys) end])} || Vm <- vms(Config)],
    Results = [rcall(Vm, shimnode, result, [Pid]) || {Vm, Pid} <- Asked],
    Yes = [[Pid || {ok, Pid} <- OfKey] || OfKey <- transposed(Results)],
    ?assertEqual([], [{K, Y} || {K, Y} <- lists:zip(Keys, Yes), length(Y) =/= 1]),
    ct:pal("names by VM: ~p", [[length([ok || {ok, _} <- R]) || R <- Results]]),
    [everywhere(Config, Key, Pid) || {Key, [Pid]} <- lists:zip(Keys, Yes)].

%% 32 at a time, from the same moment on.
race(Keys) ->
    receive after 1_000 - erlang:system_time(millisecond) rem 1_000 -> ok end,
    {Now, Later} = lists:split(min(32, length(Keys)), Keys),
    Asked = [shimnode:in_background(fun() ->
                 [Pid] = shimnode:spawn_idle(1),
                 case remora_scope:register(?SCOPE, Key, Pid) of
                     ok -> {ok, Pid};
                     Error -> Error
                 end
             end) || Key <- Now],
    [shimnode:result(Pid) || Pid <- Asked] ++ race_on(Later).
race_on([]) -> [];
race_on(Keys) -> race(Keys).

transposed([[] | _]) -> [];
transposed(Lists) -> [[hd(L) || L <- Lists] | transposed([tl(L) || L <- Lists])].

many(Config) ->
    [Vm, Other | _] = vms(Config),
    Count = 50_000,
    {Took, Wrong} = remora_ct:run(Vm, fun() ->
        [Pid] = shimnode:spawn_idle(1),
        All = [{{device, N}, Pid, #{n => N}} || N <- lists:seq(1, Count)],
        {Us, Answers} = timer:tc(fun() -> remora_scope:register_many(?SCOPE, All) end),
        {Us, [A || A <- Answers, A =/= ok]}
    end, 60_000),
    ?assertEqual([], Wrong),
    wait_until(fun() -> rcall(Other, remora_scope_tables, count, [remora_scope_names, ?SCOPE]) =:= Count end, 20_000),
    ct:pal("~b names in ~b ms", [Count, Took div 1_000]).

processes_end(Config) ->
    [Vm | Others] = vms(Config),
    Pids = rcall(Vm, shimnode, spawn_idle, [1_000]),
    [ok = register(Vm, {p, Pid}, Pid) || Pid <- Pids],
    [wait_until(fun() -> rcall(O, remora_scope_tables, count, [remora_scope_names, ?SCOPE]) =:= 1_000 end, 10_000) || O <- Others],
    rcall(Vm, shimnode, kill, [Pids]),
    [wait_until(fun() -> rcall(O, remora_scope_tables, count, [remora_scope_names, ?SCOPE]) =:= 0 end, 5_000) || O <- vms(Config)].

%% The companion takes nothing more just then: it hears of it later.
ends_while_full(Config) ->
    [Vm | _] = vms(Config),
    Pid = idle(Vm),
    ok = register(Vm, k, Pid),
    everywhere(Config, k, Pid),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    remora_ct:freeze(Companion),
    try
        remora_ct:run(Vm, fun() ->
            {Node, _} = remora_state:line(),
            Fill = fun Fill() ->
                       case erlang:send({nobody, Node}, binary:copy(<<0>>, 1_000_000), [nosuspend, noconnect]) of
                           ok -> Fill();
                           nosuspend -> ok
                       end
                   end,
            Fill(),
            shimnode:kill([Pid]),
            sys:get_status(remora_store)
        end)
    after remora_ct:thaw(Companion)
    end,
    everywhere(Config, k, undefined).

%% With its companion, which says so before it ends.
vm_is_killed(Config) ->
    Extra = shim_ct:start_vm(Config, "doomed", shim_ct:peer_opts(?MODULE)),
    connect(Extra, hd(vms(Config))),
    start(Extra, options(?FUNCTION_NAME)),
    [wait_until(fun() -> followers(Vm) =:= 3 end, 10_000) || Vm <- vms(Config)],
    Pid = idle(Extra),
    ok = register(Extra, k, Pid),
    everywhere(Config, k, Pid),
    remora_ct:kill(Extra),
    Gone = elapsed(fun() -> everywhere(Config, k, undefined) end),
    ct:pal("gone everywhere in ~p ms", [Gone]),
    remora_ct:stop(Extra),
    [Vm | _] = vms(Config),
    Next = idle(Vm),
    ok = register(Vm, k, Next),
    everywhere(Config, k, Next).

%% It is started again, is told what there was, and nobody hears of anything.
companion_is_killed(Config) ->
    nobody_notices(Config, fun(Vm) ->
        shim_ct:gone(shim_ct:kill_companion(Vm)),
        shim_ct:await_up(Vm)
    end).

%% Between a VM and its companion. The others drop both then, as `global' has them do.
connection_breaks(Config) ->
    nobody_notices(Config, fun(Vm) ->
        {ok, Node} = rcall(Vm, remora_cluster, companion, []),
        shim_ct:reconnect(Vm, #{node => Node}),
        [connect(Vm, Other) || Other <- tl(vms(Config))]
    end).

%% The process that stands for the VM at the companion.
front_crashes(Config) ->
    nobody_notices(Config, fun(Vm) ->
        Front = rcall(Vm, erlang, whereis, [remora_beat]),
        true = rcall(Vm, erlang, exit, [Front, kill]),
        wait_until(fun() ->
                       Now = rcall(Vm, erlang, whereis, [remora_beat]),
                       is_pid(Now) andalso Now =/= Front andalso rcall(Vm, remora_state, is_up, [])
                   end, 10_000)
    end).

nobody_notices(Config, Happens) ->
    [Vm, Other | _] = vms(Config),
    Pids = rcall(Vm, shimnode, spawn_idle, [100]),
    [ok = register(Vm, {p, Pid}, Pid) || Pid <- Pids],
    Theirs = idle(Other),
    ok = register(Other, theirs, Theirs),
    everywhere(Config, theirs, Theirs),
    everywhere(Config, {p, lists:last(Pids)}, lists:last(Pids)),
    Listeners = [{P, element(1, rcall(P, shimnode, hear, [fun() -> remora_scope:subscribe(?SCOPE) end]))} || P <- [Vm, Other]],
    Happens(Vm),
    meet(Config),
    New = idle(Vm),
    ok = register(Vm, new, New),
    everywhere(Config, new, New),
    [?assertMatch([{remora_scope, _, {registered, new, New, []}}], shim_ct:heard(P, L, 1)) || {P, L} <- Listeners],
    [?assertEqual(Pid, found(P, {p, Pid})) || Pid <- Pids, P <- vms(Config)],
    ?assertEqual(Theirs, found(Vm, theirs)).

%% While its node was away, the companion that had said so ended: the next one never says that it is back.
reachable_again(Config) ->
    [Vm, Other | _] = vms(Config),
    Pid = idle(Other),
    ok = register(Other, k, Pid),
    everywhere(Config, k, Pid),
    Reachable = fun() -> rcall(Vm, remora_scope, is_reachable, [?SCOPE, Pid]) end,
    ?assert(Reachable()),
    ok = rcall(Other, sys, suspend, [remora_sup]), % it starts no other companion
    shim_ct:gone(shim_ct:kill_companion(Other)),
    wait_until(fun() -> not Reachable() end, 10_000),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    shim_ct:await_up(Vm),
    ok = rcall(Other, sys, resume, [remora_sup]),
    meet(Config),
    wait_until(Reachable, 20_000),
    ?assertEqual(Pid, found(Vm, k)).

%% Both have a process for one name. The later one ends, and knows why.
two_clusters_meet(Config) ->
    [A, B, C] = vms(Config),
    First = idle(A),
    ok = register(A, k, First),
    {Second, ok} = rcall(B, shimnode, hear, [fun() -> process_flag(trap_exit, true), ok end]),
    ok = register(B, k, Second),
    ok = register(B, other, Second),
    [connect(A, Vm) || Vm <- [B, C]],
    everywhere(Config, k, First),
    everywhere(Config, other, Second),
    ?assertMatch([{'EXIT', _, {name_conflict, {?SCOPE, k}, First}}], shim_ct:heard(B, Second, 1)).
