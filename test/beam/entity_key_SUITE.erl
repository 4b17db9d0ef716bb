%% entity_key_SUITE: properties of the cores of a key, its queue and a closing shard, in virtual time.
-module(entity_key_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("../../erl/src/entity/remora_entity.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [each_message_once_and_in_order, a_false_answer_is_noticed, failed_starts_back_off,
     overload_wastes_little, closing_ends].

-define(SEEDS, lists:seq(1, 400)).
-define(TRANSITIONS, #{absent => [starting], starting => [running, backing_off],
                       running => [stopping], stopping => [absent, backing_off],
                       backing_off => [starting, absent]}).

%% The process is `none', `starting', `{alive, Mailbox}', `signalled' or `exited'.
-record(world, {key = remora_entity_key:new(), now = 0, next = 1, process = none, starts = 0,
                calls = [], sends = [], gone = [], taken = [], acks = #{}}).

each_message_once_and_in_order(_) ->
    [begin
         #world{taken = Taken, sends = Sends, acks = Acks, key = Key} = history(Seed, exit),
         ?assertEqual({Seed, lists:usort(Taken)}, {Seed, lists:sort(Taken)}),
         Refused = [N || {N, {not_delivered, _}} <- maps:to_list(Acks)],
         ?assertEqual({Seed, Sends -- Refused}, {Seed, [N || N <- Taken, lists:member(N, Sends)]}),
         ?assertEqual({Seed, Taken}, {Seed, Taken -- Refused}),
         ?assertEqual({Seed, []}, {Seed, Sends -- maps:keys(Acks)}),
         ?assertEqual({Seed, true}, {Seed, remora_entity_key:is_forgettable(Key)})
     end || Seed <- ?SEEDS].

a_false_answer_is_noticed(_) ->
    #world{taken = Taken} = history(1, take_in_silence),
    ?assertNotEqual(lists:usort(Taken), lists:sort(Taken)).

failed_starts_back_off(_) ->
    Minute = lists:append(lists:duplicate(660, [call, fail, {wait, 100}])),
    #world{starts = Starts, acks = Acks} = run([send | Minute], #world{}),
    ?assert(Starts >= 12 andalso Starts =< 20),
    ?assertEqual({not_delivered, {start_failed, no_database}}, maps:get(1, Acks)),
    ?assertEqual(#{}, (run([send, {wait, 120_000}, fail], #world{}))#world.acks).

history(Seed, Fault) ->
    rand:seed(exsss, Seed),
    Steps = [pick([send, call, work, work, work, work, end_call, {wait, rand:uniform(300)},
                   pick([Fault, fail, idle, stop, ask_to_stop, keep])]) || _ <- lists:seq(1, 300)],
    run(Steps ++ lists:append(lists:duplicate(300, [work, end_call, {wait, 100}, idle, work])), #world{}).

run(Steps, World) -> lists:foldl(fun act/2, World, Steps).

act(send, #world{next = N} = W) -> arrive({message, N}, send, W#world{sends = W#world.sends ++ [N]});
act(call, #world{next = N} = W) -> arrive({message, N}, {call, infinity}, W#world{calls = [N | W#world.calls]});
act(ask_to_stop, W) -> arrive(stop, {call, infinity}, W);
act(end_call, #world{calls = [_ | _] = Calls} = W) ->
    N = pick(Calls),
    feed({call_ended, {channel, N}}, W#world{calls = Calls -- [N], gone = [N | W#world.gone]});
act({wait, Ms}, W) -> feed(tick, W#world{now = W#world.now + Ms});
act(Event, W) when Event =:= idle; Event =:= stop; Event =:= keep -> feed(Event, W);
act(fail, #world{process = starting} = W) -> feed({start_failed, no_database}, W#world{process = none});
act(work, #world{process = starting} = W) ->
    feed({started, {server, self(), none}}, W#world{process = {alive, []}});
act(work, #world{process = {alive, [Event | Mailbox]}, taken = Taken} = W) ->
    feed(Event, W#world{process = {alive, Mailbox}, taken = Taken ++ [N || {taken, N} <- [Event]]});
act(work, #world{process = signalled} = W) -> feed({exited, shutdown}, W#world{process = exited});
act(work, #world{process = exited} = W) -> feed(ended, W#world{process = none});
act(exit, #world{process = {alive, _}} = W) -> feed({exited, pick([normal, boom])}, W#world{process = exited});
act(take_in_silence, #world{process = {alive, [{taken, N} | _]}} = W) ->
    act(exit, W#world{taken = [N | W#world.taken]});
act(_Impossible, W) -> W.

arrive(Body, Mode, #world{next = N, now = Now} = W) ->
    feed({arrived, (entry(N, Mode, Now))#entry{body = Body}}, W#world{next = N + 1}).

entry(N, Mode, Now) ->
    #entry{ref = {channel, N}, number = N, body = {message, N}, mode = Mode, arrived_at = Now,
           is_from_entity = false}.

feed(Event, #world{key = Old, now = Now} = W) ->
    {First, Changed} = remora_entity_key:handle(Event, Now, Old),
    {Then, Key} = remora_entity_key:advance(open, Now, Changed),
    [A, B, C] = lists:map(fun remora_entity_key:state/1, [Old, Changed, Key]),
    [?assert(lists:member(To, [From | maps:get(From, ?TRANSITIONS)])) || {From, To} <- [{A, B}, {B, C}]],
    lists:foldl(fun effect/2, W#world{key = Key}, First ++ Then).

%% The patterns forbid a second process, a second message in the mailbox, and the stop of a busy process.
effect({start, _}, #world{process = none} = W) -> W#world{process = starting, starts = W#world.starts + 1};
effect({offer, _, #entry{number = N}}, #world{process = {alive, []}} = W) ->
    ?assertNot(lists:member(N, W#world.gone)),
    W#world{process = {alive, [{taken, N}, {handled, N}]}};
effect({check, _}, #world{process = {alive, []}} = W) -> W#world{process = {alive, [{checked, 0}]}};
effect({stop, _}, #world{process = {alive, []}, calls = Calls, acks = Acks} = W) ->
    ?assertEqual([], [N || N <- Calls, maps:get(N, Acks, none) =:= handled]),
    W#world{process = signalled};
effect({ack, {channel, N}, Outcome}, #world{acks = Acks} = W) ->
    ?assertEqual(handled, maps:get(N, Acks, handled)),
    W#world{acks = Acks#{N => Outcome}};
effect({report, {What, _}}, W) when What =:= start_failed; What =:= expired -> W;
effect({report, {crashed, _, _}}, W) -> W;
effect({remind, _, _}, #world{process = {alive, [_ | _]}} = W) -> W;
effect({set_timer, _}, W) -> W;
effect(count_start, W) -> W;
effect(flush_acks, W) -> W.

pick(List) -> lists:nth(rand:uniform(length(List)), List).

%% ---- overload ----------------------------------------------------------------------------------

%% Calls arrive for 30 s, and a reply takes 20 ms to its caller. Their timeouts alternate.
overload_wastes_little(_) ->
    [begin
         Step = fun(Now, Model) -> overload_step(Now, Service, Gap, {IsKnown, Timeouts}, Model) end,
         {_, _, Answered} = lists:foldl(Step, {remora_entity_queue:new(), 0, 0}, lists:seq(1, 30_000)),
         ?assertMatch({_, Share} when Share >= 0.8, {{Service, Gap, IsKnown, Timeouts},
                                                     Answered * Service / 30_000})
     end || {Service, Gap} <- [{2, 1}, {10, 1}, {10, 5}, {10, 8}, {100, 10}, {100, 70}, {300, 20}],
            IsKnown <- [true, false], Timeouts <- [{500, 500}, {500, 2_000}]].

overload_step(Now, Service, Gap, {IsKnown, Timeouts}, {Before, BusyUntil, Answered}) ->
    Deadline = fun(At) -> At + element(1 + abs(At) div Gap rem 2, Timeouts) end,
    Mode = {call, case IsKnown of true -> Deadline(Now); false -> unknown end},
    Added = lists:foldl(fun remora_entity_queue:add/2, Before, [entry(Now, Mode, Now) || Now rem Gap =:= 0]),
    Waiting = lists:foldl(fun(At, Queue) -> remora_entity_queue:cancel({channel, At}, Now, Queue) end, Added,
                          [At || Ms <- tuple_to_list(Timeouts), At <- [Now - 20 - Ms], Deadline(At) =:= At + Ms]),
    case Now >= BusyUntil andalso remora_entity_queue:next(open, Now, Waiting) of
        {#entry{arrived_at = At} = Entry, Queue} ->
            {remora_entity_queue:note_service_time(Service, remora_entity_queue:remove(Entry, Queue)),
             Now + Service, Answered + length([At || Now + Service + 20 < Deadline(At)])};
        _ ->
            {Waiting, BusyUntil, Answered}
    end.

%% ---- closing -----------------------------------------------------------------------------------

%% Other entities never stop calling the keys, and each key is named after the time of its calls.
closing_ends(_) ->
    [begin
         Keys = maps:from_keys(Times, remora_entity_key:new({server, self(), none})),
         Calls = [{0, Ms, {arrived, (entry(N, {call, infinity}, 0))#entry{is_from_entity = true}}}
                  || Ms <- Times, N <- lists:seq(1, 60_000 div Ms)],
         {Busy, none, Due} = happen(0, {Keys, none, Calls}),
         End = close(0, {Busy, remora_entity_closing:new(Handoff, 1, 0), Due}),
         ?assertMatch({_, _, true}, {{Handoff, Times}, End, End < 40_000})
     end || {Handoff, Times} <- [{rebalance, [100]}, {rebalance, [70, 110, 130]}, {rebalance, [3_000]},
                                 {drain, [70, 110, 130]}, {drain, [700, 1_100, 1_300, 1_700]}]].

close(Now, Model) ->
    {Keys, Before, Due} = happen(Now, Model),
    case remora_entity_closing:step(Now, Before) of
        {finish, _} -> Now;
        {wait, Closing} -> close(Now + 1, {Keys, Closing, Due});
        {{_Keys, Event}, Closing} ->
            close(Now, {Keys, Closing, [{Now, Name, Event} || Name <- maps:keys(Keys)] ++ Due})
    end.

happen(Now, {Keys, Before, [{At, Name, Event} | Due]}) when At =< Now ->
    Observe = fun(_, none) -> none; (Key, Closing) -> remora_entity_closing:observe(Name, Key, Now, Closing) end,
    {First, Changed} = remora_entity_key:handle(Event, Now, maps:get(Name, Keys)),
    Closing = Observe(Changed, Before),
    Gate = case Closing of none -> open; _ -> remora_entity_closing:gate(Name, Closing) end,
    {Then, Key} = remora_entity_key:advance(Gate, Now, Changed),
    More = [{Now + Ms, Name, Answer} || Effect <- First ++ Then, {Ms, Answer} <- answers(Effect, Name)],
    happen(Now, {Keys#{Name := Key}, Observe(Key, Closing), lists:keymerge(1, Due, More)});
happen(_Now, Model) ->
    Model.

answers({offer, _, #entry{number = N, ref = Ref}}, Ms) ->
    [{0, {taken, N}}, {Ms, {handled, N}}, {Ms + 1, {call_ended, Ref}}];
answers({check, _}, _) -> [{1, {checked, 0}}];
answers({stop, _}, _) -> [{20, {exited, shutdown}}, {20, ended}];
answers({start, _}, _) -> [{1, {started, {server, self(), none}}}];
answers(_Other, _) -> [].
