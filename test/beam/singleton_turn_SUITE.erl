%% singleton_turn_SUITE: seeded property tests of remora_turn and remora_handover, in virtual time.
%%
%% A turn runs against a model of the lease and of a process tree. Each seed draws how long a start, a handover and a shutdown
%% take, which requests and faults come, and when. REMORA_SEED is the first seed, and REMORA_RUNS their number.
-module(singleton_turn_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, turns/1, planted_faults_are_found/1, late_renewals_count/1, the_margin_is_not_the_shutdown/1,
         a_lone_turn_waits_for_its_companion/1, handovers/1]).

-define(LEASE_MS, 2_000).
-define(TOKEN, 7).
-define(END_MS, 120_000).

all() -> [turns, planted_faults_are_found, late_renewals_count, the_margin_is_not_the_shutdown,
          a_lone_turn_waits_for_its_companion, handovers].

seeds() ->
    First = remora_ct:seed(),
    lists:seq(First, First + list_to_integer(os:getenv("REMORA_RUNS", "20000")) - 1).

turns(_) ->
    Outcomes = [case run(Seed, none) of
                    {finished, Outcome} -> Outcome;
                    Violation -> ct:fail({seed, Seed, Violation})
                end || Seed <- seeds()],
    All = [ignored, lost, stopped, unused, {exited, crash}, {start_failed, refused}],
    length(Outcomes) < 1_000 orelse ?assertEqual(All, lists:usort(Outcomes)).

planted_faults_are_found(_) ->
    [?assert(lists:any(fun(Seed) -> element(1, run(Seed, Fault)) =:= Property end, lists:seq(1, 1_000)))
     || {Fault, Property} <- [{slow_kill, outlives_the_lease}, {early_end, frees_the_name_early}, {short_shutdown, kills_early},
                              {lost_end, never_finishes}]].

%% Each answer takes 350 ms, as behind a burst of other requests.
late_renewals_count(_) ->
    Answer = fun(Asked, Timeout) when Timeout >= 350 -> {Asked + 350, {ok, ?TOKEN, Asked + ?LEASE_MS}};
                (Asked, Timeout) -> {Asked + Timeout, unknown}
             end,
    Renew = fun(_, Before) ->
                    Now = remora_turn:deadline(Before),
                    {[{ask_lease, Timeout}], Asking} = remora_turn:handle(tick, Now, Before),
                    {At, Lease} = Answer(Now, Timeout),
                    {[], After} = remora_turn:handle({lease, Lease}, At, Asking),
                    After
            end,
    Start = [{won, ?TOKEN, none}, {lease, {ok, ?TOKEN, ?LEASE_MS}}, started],
    Running = lists:foldl(fun(Event, Turn) -> element(2, remora_turn:handle(Event, 0, Turn)) end,
                          remora_turn:new(5_000, 5_000, none), Start),
    ?assert(remora_turn:deadline(lists:foldl(Renew, Running, lists:seq(1, 20))) > 3 * ?LEASE_MS).

the_margin_is_not_the_shutdown(_) ->
    [begin
         Turn = running(remora_turn:new(5_000, Margin, none)),
         ?assertMatch({[], _}, feed([tick], StopsAt - 1, Turn)),
         ?assertMatch({[shut_down], _}, feed([tick], StopsAt, Turn))
     end || {Margin, StopsAt} <- [{100, 1_900}, {500, 1_500}, {5_000, 1_000}]].

a_lone_turn_waits_for_its_companion(_) ->
    {[], Alone} = feed([{solitude, alone}], 0, running(remora_turn:new(5_000, 500, none))),
    ?assertMatch({[], _}, feed([tick], 1_900, Alone)),
    {[], InDoubt} = feed([tick], 5_000, Alone),
    ?assertMatch(At when At > 5_000 andalso At < 5_010, remora_turn:deadline(InDoubt)),
    Killed = {[shut_down, out_of_time, kill], false},
    [begin
         {Effects, Turn} = feed(Events, 5_010, InDoubt),
         ?assertEqual({Events, Expected}, {Events, {Effects, remora_turn:is_in_doubt(Turn)}})
     end || {Events, Expected} <- [{[{lease, unknown}], {[], true}},
                                   {[{lease, {ok, ?TOKEN, 2_250}}], {[], true}},
                                   {[{lease, {ok, ?TOKEN, 7_000}}], {[], false}},
                                   {[{lease, {ok, ?TOKEN + 1, 7_000}}], Killed},
                                   {[{lease, lost}], Killed},
                                   {[unheld], Killed},
                                   {[{solitude, shared}], Killed},
                                   {[{solitude, {until, 6_000}}, unheld], {[shut_down], false}}]],
    {[shut_down], Lost} = feed([unheld, {solitude, alone}], 100, Alone),
    ?assertMatch({[out_of_time, kill], _}, feed([tick], 1_950, Lost)).

running(New) -> element(2, feed([{won, ?TOKEN, none}, {lease, {ok, ?TOKEN, ?LEASE_MS}}, started], 0, New)).

feed(Events, Now, Before) ->
    {Effects, Turn} = lists:mapfoldl(fun(Event, T) -> remora_turn:handle(Event, Now, T) end, Before, Events),
    {[Effect || Effect <- lists:append(Effects), is_atom(Effect)], Turn}.

%% ---- A turn -----------------------------------------------------------------------------------------------------------

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

run(Seed, Fault) ->
    rand:seed(exsss, Seed),
    Shutdown = pick([0, 100, 500, 1_500, 5_000, infinity]),
    Origin = pick([0, -576_460_751_000]), % The monotonic clock of a VM is negative.
    Requests = [{Origin + rand:uniform(pick([50, 3_000, 9_000])), pick([stop, stop, abort, unheld, crash])}
                || _ <- lists:seq(1, rand:uniform(3) - 1)],
    World = #{now => Origin, ends => Origin + ?END_MS, fault => Fault, shutdown => Shutdown, tree => none, until => none,
              renews_until => Origin + pick([?END_MS, ?END_MS, rand:uniform(9_000)]), is_disturbed => false, starts => 0,
              queue => lists:sort([{Origin, {won, ?TOKEN, none}}, {Origin + 10_000, stop} | Requests])},
    Told = case Fault of short_shutdown -> 10; _ -> Shutdown end,
    try loop(remora_turn:new(Told, Told, pick([none, 1_000])), World)
    catch throw:Verdict -> Verdict
    end.

loop(Turn, #{queue := Queue, ends := Ends} = Before) ->
    Deadline = remora_turn:deadline(Turn),
    {Now, Input, Rest} = case Queue of
                             [{At, First} | Others] when At =< Deadline -> {At, First, Others};
                             _ -> {Deadline, tick, Queue}
                         end,
    Now > Ends andalso throw({never_finishes, Turn}),
    is_alive(Before) andalso Now > maps:get(until, Before) andalso throw({outlives_the_lease, Turn}),
    {Event, World} = happen(Input, Before#{now := Now, queue := Rest}),
    {Effects, Next} = remora_turn:handle(Event, Now, Turn),
    loop(Next, lists:foldl(fun perform/2, World, Effects)).

is_alive(#{tree := Tree}) -> Tree =/= none andalso Tree =/= ended.

happen(crash, #{tree := running} = World) -> {{exited, crash}, World};
happen(crash, World) -> {tick, World};
happen(started, #{tree := starting} = World) -> {started, World#{tree := running}};
happen(tree_ended, #{tree := ended} = World) -> {tick, World};
happen(tree_ended, #{fault := lost_end} = World) -> {tick, World#{tree := ended}};
happen(tree_ended, World) -> {tree_ended, World#{tree := ended}};
happen(false_end, World) -> {tree_ended, World};
happen({lease, {ok, _, Until}} = Event, World) -> {Event, World#{until := Until}};
happen(Event, World) when Event =:= abort; Event =:= unheld; Event =:= {lease, unknown} -> {Event, World#{is_disturbed := true}};
happen(Event, World) -> {Event, World}.

later(Ms, Input, #{now := Now, queue := Queue} = World) -> World#{queue := lists:keymerge(1, Queue, [{Now + Ms, Input}])}.

perform({ask_lease, Timeout}, #{now := Now, renews_until := Until} = World) ->
    case Now < Until of
        true -> later(rand:uniform(30), {lease, {ok, ?TOKEN, Now + ?LEASE_MS}}, World);
        false -> later(Timeout, {lease, unknown}, World)
    end;
perform({start, ?TOKEN, none}, #{starts := 0, now := Now, until := Until} = World) when is_integer(Until), Now < Until ->
    Answer = pick([started, started, started, started, ignored, {start_failed, refused}]),
    later(pick([1, 1, 300, 4_000]), Answer, World#{starts := 1, tree := starting});
perform(hand_over, #{tree := running} = World) -> later(pick([1, 900, 60_000]), {handed_over, pick([{ok, state}, none])}, World);
perform(shut_down, #{tree := running, fault := early_end} = World) -> later(1, false_end, World);
perform(shut_down, #{tree := running, now := Now} = World) ->
    later(pick([1, 300, 3_000, 20_000]), tree_ended, World#{tree := {stopping, Now}});
perform(kill, #{tree := Tree, now := Now, shutdown := Shutdown, is_disturbed := IsDisturbed, fault := Fault} = World) ->
    case Tree of
        {stopping, Since} when not IsDisturbed, Now - Since < Shutdown -> throw({kills_early, World});
        _ -> later(case Fault of slow_kill -> 200; _ -> rand:uniform(10) end, tree_ended, World#{tree := killed})
    end;
perform({tell, ?TOKEN, state}, #{tree := ended} = World) -> later(pick([1, 5_000]), told, World);
perform({finish, Outcome}, World) ->
    is_alive(World) andalso throw({frees_the_name_early, World}),
    throw({finished, Outcome});
perform(Effect, #{tree := running} = World) when Effect =:= announce; Effect =:= handover_is_late -> World;
perform(out_of_time, World) -> World;
perform(Effect, World) -> throw({unexpected, Effect, World}).

%% ---- Handovers ----------------------------------------------------------------------------------------------------------

%% Three nodes take turns. Each hears of a turn once or twice, and may get a handover late, twice or never.
handovers(_) ->
    Delivered = [begin
                     rand:seed(exsss, Seed),
                     take_turns(1, [], maps:from_keys([a, b, c], remora_handover:new()))
                 end || Seed <- lists:sublist(seeds(), 2_000)],
    length(Delivered) < 100 orelse ?assert(lists:sum(Delivered) > 0).

take_turns(20, _Given, _Nodes) -> 0;
take_turns(Token, Given, Nodes) ->
    Winner = pick([a, b, c]),
    {Gift, Taken} = remora_handover:take(Token, 0, maps:get(Winner, Nodes)),
    Gift =:= none orelse ?assertEqual({ok, {state_of, Token - 1}}, Gift),
    AllGiven = [Token || pick([graceful, crash]) =:= graceful] ++ Given,
    News = [{began, Token}] ++ [{began, rand:uniform(Token)}] ++ [{gift, Giver} || Giver <- AllGiven, rand:uniform(3) > 1],
    Hear = fun({began, T}, Handover) -> remora_handover:turn_began(T, Handover);
              ({gift, T}, Handover) -> remora_handover:keep(T, {state_of, T}, 0, Handover)
           end,
    Shuffled = fun() -> [One || {_, One} <- lists:sort([{rand:uniform(), One} || One <- News])] end,
    Next = maps:map(fun(_, Handover) -> lists:foldl(Hear, Handover, Shuffled()) end, Nodes#{Winner := Taken}),
    length([Gift || Gift =/= none]) + take_turns(Token + 1, AllGiven, Next).
