%% join_core_SUITE: remora_join_core in seeded simulations of late networks, hangs and newcomers.
-module(join_core_SUITE).
-include_lib("stdlib/include/assert.hrl").

-export([all/0, running_holder_outlives_newcomers/1, plain_joins_kill_the_running_holder/1,
         new_cluster_forms_with_one_holder/1, first_node_registers_beside_hosts_that_are_off/1,
         holder_that_served_meanwhile_lives/1, unreachable_stranger_joins_in_the_end/1,
         running_holder_outlives_the_exit_of_a_newcomer/1, stranger_that_returns_is_asked_again/1]).

-define(SEEDS, lists:seq(1, 300)).
-define(ARRIVAL_MS, 70_000).

all() ->
    [running_holder_outlives_newcomers, plain_joins_kill_the_running_holder,
     new_cluster_forms_with_one_holder, first_node_registers_beside_hosts_that_are_off,
     holder_that_served_meanwhile_lives, unreachable_stranger_joins_in_the_end,
     running_holder_outlives_the_exit_of_a_newcomer, stranger_that_returns_is_asked_again].

running_holder_outlives_newcomers(_) ->
    [begin
         #{holders := Holders, partitions := Partitions} = late_network(Seed, true),
         [{_, First} | Later] = lists:sort(maps:values(Holders)),
         ?assertMatch({_, alive, [_]}, {Seed, First, Partitions}),
         ?assertEqual({Seed, []}, {Seed, [End || {_, End} <- Later, End =/= gave_way]})
     end || Seed <- ?SEEDS].

%% The same runs without the core's say show that they contain the fault.
plain_joins_kill_the_running_holder(_) ->
    Firsts = [lists:min(maps:values(map_get(holders, late_network(Seed, false)))) || Seed <- ?SEEDS],
    ?assert(length([At || {At, killed} <- Firsts]) > length(?SEEDS) div 10).

%% Each newcomer has its own blackout, and the running cluster may be a single VM.
late_network(Seed, IsGuarded) ->
    _ = rand:seed(exsss, Seed),
    {Old, New} = lists:split(rand:uniform(2), nodes_in_any_order(2 + rand:uniform(5))),
    Running = [{0, {start, Node, Old}} || Node <- Old] ++ [{1_000, {register, hd(Old)}}],
    Cuts = [{0, {cut, Node, Other, ?ARRIVAL_MS + rand:uniform(20_000)}} || Node <- New, Other <- Old],
    Crashes = [{?ARRIVAL_MS + 9_000 + rand:uniform(5_000), {crash_server, Node}} || Node <- New],
    Steps = Running ++ Cuts ++ start_and_register(New, Old ++ New, ?ARRIVAL_MS) ++ Crashes,
    join_simulation:run(Seed, Steps, #{latency => any([2, 50, 700]), guarded => IsGuarded}).

new_cluster_forms_with_one_holder(_) ->
    [begin
         _ = rand:seed(exsss, Seed),
         Nodes = nodes_in_any_order(1 + rand:uniform(6)),
         Cuts = [{0, {cut, Node, Other, rand:uniform(8_000)}} || Node <- Nodes, Other <- Nodes],
         Steps = Cuts ++ start_and_register(Nodes, ['off@sim' | Nodes], 0),
         Result = join_simulation:run(Seed, Steps, #{latency => any([2, 50, 700]), guarded => true}),
         ?assertMatch({_, #{partitions := [_], early := []}}, {Seed, Result}),
         ?assertMatch({_, [_]}, {Seed, alive(Result)})
     end || Seed <- ?SEEDS].

first_node_registers_beside_hosts_that_are_off(_) ->
    Steps = [{0, {start, 'a@sim', ['off@sim', 'gone@sim']}}, {0, {register, 'a@sim'}}],
    #{waits := [Ms]} = join_simulation:run(1, Steps, #{latency => 2, guarded => true}),
    ?assert(Ms >= 350 andalso Ms < 500, Ms).

%% The cluster is still early in some runs, and the other VM has been granted a name in some.
holder_that_served_meanwhile_lives(_) ->
    [begin
         _ = rand:seed(exsss, Seed),
         [Hung, Other | _] = Nodes = nodes_in_any_order(1 + rand:uniform(4)),
         At = 20_000 + rand:uniform(70_000),
         Steps = [{0, {start, Node, Nodes}} || Node <- Nodes] ++ [{0, {register, Hung}}]
             ++ [{15_000, {register, Other}} || any([true, false])]
             ++ [{At, {hang, Hung}}, {At + rand:uniform(1_000), {register, Other}},
                 {At + 5_000, {resume, Hung}}],
         Result = join_simulation:run(Seed, Steps, #{latency => any([2, 50, 400]), guarded => true}),
         ?assertMatch({_, #{partitions := [_]}}, {Seed, Result}),
         ?assertEqual({Seed, [Other]}, {Seed, alive(Result)})
     end || Seed <- ?SEEDS].

%% The early member never reaches the stranger, so OTP decides after the limit.
unreachable_stranger_joins_in_the_end(_) ->
    Steps = [{0, {cut, 'a@sim', 'c@sim', 1_000_000}}, {0, {start, 'a@sim', []}},
             {0, {register, 'a@sim'}}, {1_000, {start, 'b@sim', ['a@sim']}},
             {5_000, {start, 'c@sim', ['b@sim']}}],
    ?assertMatch(#{partitions := [_]}, join_simulation:run(1, Steps, #{latency => 2, guarded => true})).

%% The others try the name again when the newcomer that had it has gone.
running_holder_outlives_the_exit_of_a_newcomer(_) ->
    [begin
         _ = rand:seed(exsss, Seed),
         [Old, Leaver | Others] = Nodes = nodes_in_any_order(2 + rand:uniform(4)),
         Steps = [{0, {start, Old, []}}, {0, {register, Old}}]
             ++ [{0, {cut, Node, Old, ?ARRIVAL_MS + 20_000}} || Node <- [Leaver | Others]]
             ++ [{?ARRIVAL_MS, {start, Node, Nodes}} || Node <- [Leaver | Others]]
             ++ [{?ARRIVAL_MS, {register, Leaver}}, {?ARRIVAL_MS + 10_000, {stop, Leaver}}]
             ++ [{?ARRIVAL_MS + 11_000, {register, Node}} || Node <- Others],
         Result = join_simulation:run(Seed, Steps, #{latency => any([2, 50]), guarded => true}),
         ?assertMatch({_, [Old], #{partitions := [_]}}, {Seed, alive(Result), Result})
     end || Seed <- ?SEEDS].

stranger_that_returns_is_asked_again(_) ->
    {New, []} = remora_join_core:new(false, #{}),
    {Early, []} = remora_join_core:handle(granted, 0, New),
    {Asking, [{ask, Question, 0}, _]} = remora_join_core:handle({may_join, a, 'b@sim', none}, 0, Early),
    {Silent, [{timer, Timer, Ms}, {reply, a, false}]} =
        remora_join_core:handle({answer, Question, silent}, 10, Asking),
    ?assert(Ms < 30_000),
    {Later, []} = remora_join_core:handle({timer, Timer}, 10 + Ms, Silent),
    ?assertMatch({_, [{ask, _, 0}, _]}, remora_join_core:handle({may_join, b, 'b@sim', none}, 40_000, Later)).

start_and_register(Nodes, Listed, From) ->
    [{At, Step} || Node <- Nodes, At <- [From + rand:uniform(3_000)],
                   Step <- [{start, Node, Listed}, {register, Node}]].

alive(#{holders := Holders}) -> [node(Pid) || {Pid, {_, alive}} <- maps:to_list(Holders)].

nodes_in_any_order(Count) ->
    Nodes = [list_to_atom(lists:concat([n, N, "@sim"])) || N <- lists:seq(1, Count)],
    [Node || {_, Node} <- lists:sort([{rand:uniform(), Node} || Node <- Nodes])].

any(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).
