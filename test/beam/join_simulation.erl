%% Runs remora_join_core on several simulated VMs that compete for one name. All times and choices
%% come from the seed. `global' is reduced to what the core relies on: a join asks every member of
%% both sides first, merges their tables, and kills the holder on the larger node in a conflict.
-module(join_simulation).

-export([run/3]).

-define(END_MS, 200_000).
-define(DIAL_MS, 7_000).

%% Steps is a list of {Ms, Step}:
%%
%%   {start, Node, ListedNodes}   {register, Node}   {hang, Node}   {resume, Node}
%%   {cut, Node, Other, UntilMs}  {crash_server, Node}   {stop, Node}
%%
%% With `guarded => false', joins do not ask the core, as in plain OTP.
run(Seed, Steps, Options) ->
    _ = rand:seed(exsss, Seed),
    World = Options#{now => 0, queue => gb_trees:empty(), vms => #{}, cuts => #{}, joins => #{},
                     links => #{}, holders => #{}, waits => []},
    Planned = lists:foldl(fun({Ms, Step}, W) -> later(Ms, Step, W) end, World, Steps),
    #{vms := Vms} = Last = loop(Planned),
    (maps:with([holders, waits], Last))#{
        partitions => lists:usort([group(Node, Last)
                                   || {Node, #{is_hung := false}} <- maps:to_list(Vms)]),
        early => [Node || {Node, #{early := {since, _}}} <- maps:to_list(Vms)]}.

loop(#{queue := Queue} = World) ->
    case gb_trees:is_empty(Queue) orelse gb_trees:take_smallest(Queue) of
        {{At, _}, Step, Rest} when At < ?END_MS -> loop(step(Step, World#{now := At, queue := Rest}));
        _ -> World
    end.

later(Ms, Step, #{now := Now, queue := Queue} = World) ->
    World#{queue := gb_trees:insert({Now + Ms, erlang:unique_integer([monotonic])}, Step, Queue)}.

latency(#{latency := Max}) -> rand:uniform(Max).

%% ---- The world ----------------------------------------------------------------------------------

step({start, Node, Listed}, #{now := Now, vms := Vms} = World) ->
    {Core, []} = remora_join_core:new(false, #{}),
    Vm = #{core => Core, run => 1, started => Now, early => none, doubts => #{}, members => [],
           row => none, listed => Listed -- [Node], is_round_over => false, is_hung => false},
    Dial = fun(Other, W) -> later(latency(W), {dial, Node, Other}, W) end,
    feed(Node, {await_hosts, hosts}, lists:foldl(Dial, World#{vms := Vms#{Node => Vm}}, Listed -- [Node]));
step({cut, Node, Other, Until}, #{cuts := Cuts} = World) ->
    World#{cuts := Cuts#{pair(Node, Other) => Until}};
step({dial, Node, Other}, #{links := Links} = World) ->
    case {is_map_key(pair(Node, Other), Links), reaches(Node, Other, World)} of
        {true, _} -> World;
        {false, false} -> later(1_000, {dial, Node, Other}, World);
        {false, true} ->
            later(200, {join, Node, Other}, World#{links := Links#{pair(Node, Other) => []}})
    end;
step({join, Node, Other}, #{links := Links, joins := Joins} = World) ->
    Sides = [{Member, Stranger} || {Party, Stranger} <- [{Node, Other}, {Other, Node}],
                                   Member <- group(Party, World)],
    IsWanted = is_map_key(pair(Node, Other), Links) andalso not lists:member(Other, group(Node, World)),
    case {IsWanted, lists:any(fun({Member, _}) -> is_locked(Member, World) end, Sides)} of
        {false, _} -> World;
        {true, true} -> later(rand:uniform(300), {join, Node, Other}, World);
        {true, false} ->
            Locked = [Member || {Member, _} <- Sides],
            lock_next({Node, Other}, Sides, World#{joins := Joins#{{Node, Other} => Locked}})
    end;
step({register, Node}, #{now := Now} = World) ->
    feed(Node, {await_names, {register, Now}, [feed], Now + 5_000}, World);
step({write, Node}, #{now := Now, holders := Holders} = World) ->
    case {is_locked(Node, World), get(row, Node, World)} of
        {true, _} -> later(20, {write, Node}, World);
        {false, none} ->
            Pid = pid(Node, Now),
            set_row(group(Node, World), Pid, World#{holders := Holders#{Pid => {Now, alive}}});
        {false, _Taken} -> World
    end;
step({hang, Node}, #{links := Links} = World) ->
    Others = get(members, Node, World),
    Cut = maps:filter(fun(Pair, _) -> not lists:member(Node, Pair) end, Links),
    Hung = put(is_hung, true, Node, World#{links := Cut}),
    lists:foldl(fun(Other, W) -> lose(Other, [Node], false, W) end, Hung, Others);
step({stop, Node}, #{holders := Holders} = World) ->
    Own = [Pid || {_, Pid, _} <- own_names(Node, World)],
    Ended = lists:foldl(fun(Pid, All) -> ended(Pid, gave_way, All) end, Holders, Own),
    case is_locked(Node, World) of
        true -> later(50, {stop, Node}, World);
        false -> put(members, [], Node, step({hang, Node}, World#{holders := Ended}))
    end;
step({resume, Node}, World) ->
    Others = get(members, Node, World),
    Resumed = lose(Node, Others, true, put(is_hung, false, Node, World)),
    lists:foldl(fun(Other, W) -> later(latency(W), {dial, Node, Other}, W) end, Resumed, Others);
step({crash_server, Node}, World) ->
    #{early := Early, doubts := Doubts, run := Run, members := Members} = vm(Node, World),
    {Core, Effects} = remora_join_core:new(Early =:= joined, Doubts),
    case is_locked(Node, World) of
        true ->
            later(50, {crash_server, Node}, World);
        false ->
            New = perform(Node, Effects, put(core, Core, Node, put(run, Run + 1, Node, World))),
            Events = [{view, Members, none}] ++ [granted || is_tuple(Early)],
            lists:foldl(fun(Event, W) -> feed(Node, Event, W) end, New, Events)
    end;
step({Node, Run, Step}, World) when is_integer(Run) ->
    case {vm(Node, World), Step} of
        {#{is_hung := true}, _} -> later(100, {Node, Run, Step}, World);
        {#{run := Run}, {ask, Question}} -> ask(Node, Run, Question, World);
        {#{run := Run}, Event} -> feed(Node, Event, World);
        _OfAnEarlierServer -> World
    end.

lock_next({Node, Other} = Join, [], #{joins := Joins, holders := Holders} = World) ->
    Group = map_get(Join, Joins),
    Rows = lists:usort([get(row, Party, World) || Party <- [Node, Other]]) -- [none],
    {Row, Killed} = case lists:sort(fun(A, B) -> node(A) =< node(B) end, Rows) of
                        [] -> {none, []};
                        [Winner | Losers] -> {Winner, Losers}
                    end,
    Ended = lists:foldl(fun(Pid, All) -> ended(Pid, killed, All) end, Holders, Killed),
    Merged = set_row(Group, Row, World#{joins := maps:remove(Join, Joins), holders := Ended}),
    Enter = fun(Member, W) -> set_members(Member, Group -- [Member], W) end,
    lists:foldl(Enter, Merged, Group);
lock_next(Join, [_ | Rest], #{guarded := false} = World) ->
    lock_next(Join, Rest, World);
lock_next(Join, [{Member, Stranger} | Rest], World) ->
    #{early := Early, doubts := Doubts} = vm(Member, World),
    case is_tuple(Early) orelse map_size(Doubts) > 0 of
        true -> feed(Member, {may_join, {lock, Join, Rest, make_ref()}, Stranger, none}, World);
        false -> lock_next(Join, Rest, World)
    end.

lose(Node, Lost, HasHung, World) ->
    Row = get(row, Node, World),
    Kept = case is_pid(Row) andalso lists:member(node(Row), Lost) of true -> none; false -> Row end,
    Left = set_members(Node, get(members, Node, World) -- Lost, set_row([Node], Kept, World)),
    Events = [{lost, Lost, true}] ++ [{hung, Lost, own_names(Node, World)} || HasHung],
    lists:foldl(fun(Event, W) -> feed(Node, Event, W) end, Left, Events).

%% ---- The core's effects -------------------------------------------------------------------------

feed(Node, Event, #{now := Now} = World) ->
    {Core, Effects} = remora_join_core:handle(Event, Now, get(core, Node, World)),
    perform(Node, Effects, put(core, Core, Node, World)).

perform(Node, Effects, World) ->
    lists:foldl(fun(Effect, W) -> effect(Effect, Node, W) end, World, Effects).

effect({timer, Timer, Ms}, Node, World) ->
    later(Ms, {Node, get(run, Node, World), {timer, Timer}}, World);
effect({ask, Question, Ms}, Node, World) ->
    later(Ms, {Node, get(run, Node, World), {ask, Question}}, World);
effect({reply, hosts, ok}, Node, World) ->
    put(is_round_over, true, Node, World);
effect({reply, {register, Since}, ok}, Node, #{now := Now, waits := Waits} = World) ->
    Waited = later(0, {write, Node}, World#{waits := [Now - Since | Waits]}),
    case get(early, Node, World) of
        none -> feed(Node, granted, put(early, {since, Now}, Node, Waited));
        _ -> Waited
    end;
effect({reply, {lock, Join, Rest, _}, true}, _Node, World) ->
    lock_next(Join, Rest, World);
effect({reply, {lock, {Node, Other} = Join, _, _}, false}, _Node, #{joins := Joins} = World) ->
    later(200 + rand:uniform(1_000), {join, Node, Other}, World#{joins := maps:remove(Join, Joins)});
effect({give_up, #{own := {feed, Pid, _}, copies := Copies}, _Why}, Node, World) ->
    With = [Each || Each <- [Node | Copies], get(row, Each, World) =:= Pid],
    set_row(With, none, World#{holders := ended(Pid, gave_way, map_get(holders, World))});
effect({publish, complete}, _Node, World) ->
    World;
effect({publish, settled}, Node, World) ->
    put(early, joined, Node, World);
effect({publish, {doubts, Doubts}}, Node, World) ->
    put(doubts, Doubts, Node, World).

%% The answer describes the world at the time of the question.
ask(Node, Run, Question, World) ->
    {Ms, Answer} = answer(Question, Node, World),
    later(Ms, {Node, Run, {answer, Question, Answer}}, World).

answer(dials, Node, World) ->
    Open = get(listed, Node, World) -- peers(Node, World),
    {1, {length(Open), [Other || Other <- Open, not reaches(Node, Other, World)]}};
answer({peers, _}, Node, World) ->
    Round = case get(is_round_over, Node, World) of true -> round_is_over; false -> round_goes_on end,
    {1, {Round, peers(Node, World) -- group(Node, World)}};
answer({is_taken, _, [feed], Ms}, Node, World) ->
    Rows = [get(row, Other, World) || Other <- peers(Node, World) -- group(Node, World)],
    Latency = latency(World),
    {min(Latency, Ms), Latency =< Ms andalso lists:any(fun erlang:is_pid/1, Rows)};
answer({standing, Other}, _Node, World) ->
    {latency(World), case get(early, Other, World) of joined -> settled; _ -> unknown end};
answer({conflicts, _, #{node := Other, members := Members}}, Node, World) ->
    Holder = get(row, Other, World),
    Conflicts = [#{own => Own, holder => Holder, copies => Members, ours => rank(Node, Node, World),
                   theirs => rank(Node, node(Holder), World)}
                 || Own <- own_names(Node, World), is_pid(Holder), node(Holder) =/= Node],
    case {own_names(Node, World), reaches(Node, Other, World)} of
        {[], _} -> {0, []};
        {_, true} -> {latency(World) + latency(World), Conflicts};
        {_, false} -> {rand:uniform(?DIAL_MS), silent}
    end.

rank(Node, Of, World) ->
    case {Of =:= Node orelse reaches(Node, Of, World), vm(Of, World)} of
        {false, _} -> silent;
        {true, #{early := {since, _} = Since}} -> Since;
        {true, #{started := Started}} -> {started, Started}
    end.

%% ---- State --------------------------------------------------------------------------------------

vm(Node, #{vms := Vms}) -> map_get(Node, Vms).
get(Key, Node, World) -> map_get(Key, vm(Node, World)).
put(Key, Value, Node, #{vms := Vms} = World) ->
    World#{vms := Vms#{Node := (vm(Node, World))#{Key := Value}}}.

set_row(Nodes, Row, World) -> lists:foldl(fun(Node, W) -> put(row, Row, Node, W) end, World, Nodes).

set_members(Node, Members, World) ->
    feed(Node, {view, Members, none}, put(members, Members, Node, World)).

ended(Pid, How, Holders) -> maps:update_with(Pid, fun({At, _}) -> {At, How} end, Holders).

own_names(Node, World) ->
    [{feed, Pid, random_exit_name} || Pid <- [get(row, Node, World)], is_pid(Pid), node(Pid) =:= Node].

group(Node, World) -> lists:sort([Node | get(members, Node, World)]).

peers(Node, #{links := Links}) ->
    [Other || Pair <- maps:keys(Links), lists:member(Node, Pair), Other <- Pair -- [Node]].

is_locked(Node, #{joins := Joins}) -> lists:member(Node, lists:append(maps:values(Joins))).

reaches(Node, Other, #{now := Now, vms := Vms, cuts := Cuts}) ->
    Runs = fun(Each) -> is_map_key(Each, Vms) andalso not map_get(is_hung, map_get(Each, Vms)) end,
    Runs(Node) andalso Runs(Other) andalso Now >= maps:get(pair(Node, Other), Cuts, 0).

pair(Node, Other) -> lists:sort([Node, Other]).

pid(Node, Id) ->
    <<131, Name/binary>> = term_to_binary(Node),
    binary_to_term(<<131, 88, Name/binary, Id:32, 0:32, 1:32>>).
