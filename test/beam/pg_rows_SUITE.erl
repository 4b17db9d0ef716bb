%% The rows of pg groups beside plain lists, while groups grow and shrink and others read them.
-module(pg_rows_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(KEY, {scope, group}).

all() ->
    [rows_equal_lists, readers_see_whole_changes_in_order, a_second_read_replays_nothing,
     own_members_cost_the_same_beside_many_others,
     a_stage_takes_its_journals_along, kept_members_cost_the_same_among_many].

suite() -> [{timetrap, {minutes, 2}}].

init_per_testcase(_, Config) ->
    [ets:new(Table, [public, named_table]) || Table <- tables()],
    Config.

end_per_testcase(_, _) -> [catch ets:delete(Table) || Table <- [rows() | tables()]].

tables() -> [remora_groups, remora_group_snapshots, remora_group_changes].

%% Few processes make repeated joins common, and leaves of processes that are no members.
rows_equal_lists(_) ->
    [begin
         rand:seed(exsss, Seed),
         Most = pick([5, 100, 400]),
         Plan = [Share || Share <- [0.9, 0.5, 0.1, 0.7], _ <- lists:seq(1, 300)],
         {Foreign, Own} = lists:foldl(fun(Share, Lists) -> step(Share, Most, Lists) end, {[], []}, Plan),
         foreign([{leave, Foreign}]),
         own(leave, Own),
         ?assertEqual([0, 0, 0], sizes())
     end || Seed <- lists:seq(1, 60)].

step(ShareOfJoins, Most, {Foreign, Own}) ->
    New = fun() ->
              What = case rand:uniform() < ShareOfJoins of true -> join; false -> leave end,
              {What, [pid(rand:uniform(Most)) || _ <- lists:seq(1, pick([1, 1, 1, 2, 9]))]}
          end,
    Lists = case pick([foreign, own]) of
                foreign ->
                    Changes = [New() || _ <- lists:seq(1, pick([1, 1, 3]))],
                    foreign(Changes),
                    {lists:foldl(fun as_in_pg/2, Foreign, Changes), Own};
                own ->
                    {What, Pids} = Change = New(),
                    own(What, Pids),
                    {Foreign, as_in_pg(Change, Own)}
            end,
    ?assertEqual([group || Lists =/= {[], []}], remora_pg_rows:groups(scope)),
    case rand:uniform(12) of
        1 -> compare(Lists);
        _ -> Lists
    end.

as_in_pg({join, Pids}, All) -> Pids ++ All;
as_in_pg({leave, Pids}, All) -> All -- Pids.

compare({Foreign, Own} = Lists) ->
    ?assertEqual(Own ++ Foreign, members()),
    ?assertEqual(Own, remora_pg_rows:own(scope, group)),
    ?assertEqual([{scope, group, Own} || Own =/= []], remora_pg_rows:own()),
    ?assertEqual([{?KEY, Foreign} || Foreign =/= []], remora_pg_rows:foreign(remora_groups)),
    Lists.

%% Each change replaces the oldest of 200 members, so every state is a range of 200 numbers.
readers_see_whole_changes_in_order(_) ->
    Last = 20_000,
    Done = atomics:new(1, []),
    Pids = list_to_tuple(pids(1, Last)),
    Numbers = maps:from_list(lists:zip(tuple_to_list(Pids), lists:seq(1, Last))),
    Read = fun Again(Seen) when Seen < Last ->
                   Least = max(Seen, atomics:get(Done, 1)),
                   [Newest | _] = Found = [map_get(Pid, Numbers) || Pid <- members()],
                   ?assertEqual(lists:seq(Newest, Newest - 199, -1), Found),
                   ?assert(Newest >= Least),
                   Again(Newest);
               Again(_) ->
                   ok
           end,
    foreign([{join, lists:reverse(pids(1, 200))}]),
    Readers = [spawn_monitor(fun() -> Read(0) end) || _ <- lists:seq(1, 8)],
    [begin
         foreign([{leave, [element(N - 200, Pids)]}, {join, [element(N, Pids)]}]),
         atomics:put(Done, 1, N)
     end || N <- lists:seq(201, Last)],
    [receive {'DOWN', Ref, _, _, Reason} -> ?assertEqual(normal, Reason) end || {_, Ref} <- Readers],
    ?assertMatch([1, 1, Changes] when Changes =< 50, sizes()).

a_second_read_replays_nothing(_) ->
    own(join, pids(1, 10_000)),
    [own(leave, [Pid]) || Pid <- pids(1, 4_000)],
    ?assert(cost_of(fun members/0) > 4_000),
    ?assert(cost_of(fun members/0) < 100).

own_members_cost_the_same_beside_many_others(_) ->
    own(join, pids(1, 5)),
    foreign([{join, pids(6, 10_000)}]),
    [foreign([{leave, [Pid]}]) || Pid <- pids(6, 4_000)],
    ?assert(cost_of(fun() -> remora_pg_rows:own(scope, group) end) < 100).

%% The large heap keeps collections out of the count.
cost_of(Read) ->
    Count = fun() -> Before = reductions(), [_ | _] = Read(), exit(reductions() - Before) end,
    {_, Ref} = spawn_opt(Count, [monitor, {min_heap_size, 1_000_000}]),
    receive {'DOWN', Ref, _, _, Reductions} when is_integer(Reductions) -> Reductions end.

a_stage_takes_its_journals_along(_) ->
    Stage = ets:new(stage, []),
    [remora_pg_rows:change_foreign(Table, ?KEY, [{join, Pids}])
     || Table <- [remora_groups, Stage], Pids <- [pids(2, 500), pids(1, 1)]],
    own(join, pids(501, 1_000)),
    ?assertEqual([1, 3, 2], sizes()),
    ok = remora_pg_rows:delete_stage(Stage),
    ?assertEqual([1, 2, 1], sizes()),
    ?assertEqual(pids(501, 1_000) ++ pids(1, 500), members()).

%% Each process of an unheard node leaves twice and then joins three times, so one join is new.
kept_members_cost_the_same_among_many(_) ->
    [ets:new(Table, [named_table]) || Table <- [remora_services, remora_kept_members]],
    true = ets:insert(remora_services, {unheard, [node()]}),
    Report = fun(What, Pids, Passed) ->
                 ?assertEqual([{What, scope, group, Passed}],
                              remora_unheard:without_kept([{What, scope, group, Pids}]))
             end,
    Cost = fun(Pids) ->
               Before = reductions(),
               [Report(leave, [Pid, Pid], []) || Pid <- Pids],
               [Report(join, [Pid, Pid, Pid], [Pid]) || Pid <- Pids],
               reductions() - Before
           end,
    ?assert(Cost(pids(1, 5_000)) =< 15 * Cost(pids(1, 500))),
    ?assertEqual([], ets:tab2list(remora_kept_members)).

reductions() -> element(2, process_info(self(), reductions)).
foreign(Changes) -> ok = remora_pg_rows:change_foreign(remora_groups, ?KEY, Changes).
own(What, Pids) -> remora_pg_rows:change_own(What, scope, group, Pids).
members() -> remora_pg_rows:members(scope, group).
rows() -> remora_scope_tables:for_write(remora_groups, scope).
sizes() -> [ets:info(Table, size) || Table <- [rows(), remora_group_snapshots, remora_group_changes]].

pid(N) -> c:pid(0, N, 0).
pids(First, Last) -> lists:map(fun pid/1, lists:seq(First, Last)).
pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).
