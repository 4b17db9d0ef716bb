%% entity_key_SUITE: properties of the cores of a key, its queue and a closing shard, in virtual time.
-module(entity_key_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("../../erl/src/entity/remora_entity.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [each_message_once_and_in_order, a_false_answer_is_noticed, shortcut_changes_nothing,
     failed_starts_back_off,
     long_loan_is_rarely_copied, direct_backlog_is_rarely_copied,
     queued_message_does_not_wait_for_the_pace, drain_sees_slow_progress,
     slow_progress_is_seen_before_senders_give_up,
     steps_starve_no_caller, steps_expose_one_cast, loan_ends_with_the_steps,
     stuck_process_collects_no_calls,
     old_backlog_delays_no_new_process, overload_wastes_little, closing_ends].

-define(SEEDS, lists:seq(1, 400)).
-define(TRANSITIONS, #{absent => [starting], starting => [running, backing_off],
                       running => [stopping], stopping => [absent, backing_off],
                       backing_off => [starting, absent]}).

%% The process is `none', `starting', a #server{}, `signalled' or `exited'. What it reports waits
%% in `news', while the answers to orders come at once.
-record(server, {mailbox = [], offer = 0, last_taken = 0, is_busy = false, is_recalled = false,
                 pause = none, reductions = 0}).
-record(world, {key = remora_entity_key:new(queue), now = 0, next = 1, process = none, news = [],
                starts = 0, calls = [], abandoned = [], sends = [], taken = [], acks = #{},
                possibly_lost = 0, copied = 0, timers = [], shortcuts = [], deadlines = #{}}).

%% A server that leaves its mailbox alone loses nothing when it stops in a handler. Another loses
%% nothing in a crash, and at most what is reported in an exit that nobody sees.
each_message_once_and_in_order(_) ->
    [begin
         #world{taken = Taken, sends = Sends, acks = Acks, key = Key} = World = history(Seed, Mode, Habits),
         ?assertEqual({Seed, lists:usort(Taken)}, {Seed, lists:sort(Taken)}),
         Refused = [N || {N, {not_delivered, _}} <- maps:to_list(Acks)],
         Missing = (Sends -- Refused) -- Taken,
         ?assertEqual({Seed, (Sends -- Refused) -- Missing}, {Seed, [N || N <- Taken, lists:member(N, Sends)]}),
         ?assertMatch({_, _, true}, {Seed, Habits, length(Missing) =< World#world.possibly_lost}),
         ?assertMatch({_, _, true}, {Seed, Habits, MayLose orelse World#world.possibly_lost =:= 0}),
         ?assertEqual({Seed, Taken}, {Seed, Taken -- Refused}),
         ?assertEqual({Seed, []}, {Seed, Sends -- maps:keys(Acks)}),
         ?assertEqual({Seed, true}, {Seed, remora_entity_key:is_forgettable(Key)})
     end || Seed <- ?SEEDS,
            {Mode, Habits, MayLose} <- [{queue, [exit, crash, take], false},
                                        {queue, [exit, crash, take, tick], true},
                                        {direct, [crash, take, tick, {flood, 50}], false},
                                        {queue, [crash, tick, {flood, 50}], false},
                                        {queue, [crash, {call, 1_500}, {step, 600}], false},
                                        {direct, [exit, crash, take, tick, {flood, 50}], true}]].

a_false_answer_is_noticed(_) ->
    ?assert(lists:any(fun(Seed) ->
                              #world{taken = Taken} = history(Seed, direct, [take_and_lie]),
                              lists:usort(Taken) =/= lists:sort(Taken)
                      end, ?SEEDS)).

%% Every history compares the shortcut with the full path. In these, the process is mostly at rest.
shortcut_changes_nothing(_) ->
    Odd = [tick, crash, idle, stop, hear, send, call, expired_call, {wait, 20}, {wait, 600}],
    Shortcuts = fun(Seed, Mode) ->
        rand:seed(exsss, Seed),
        Steps = [[Step | [pick(Odd) || rand:uniform(10) =:= 1]]
                 || _ <- lists:seq(1, 50),
                    Step <- [pick([send, call]), work, work, hear, work, work, hear, end_call]],
        (run(lists:append(Steps), #world{key = remora_entity_key:new(Mode)}))#world.shortcuts
    end,
    [?assertEqual([arrived, at_rest, call_ended],
                  lists:usort([Event || Seed <- lists:seq(1, 50), Event <- Shortcuts(Seed, Mode)]))
     || Mode <- [queue, direct]].

%% Without new messages, the attempts become rare. A call causes one at once.
failed_starts_back_off(_) ->
    Minute = lists:append(lists:duplicate(660, [fail, {wait, 100}])),
    #world{starts = Starts, acks = Acks} = World = run([send | Minute], #world{}),
    ?assert(Starts >= 12 andalso Starts =< 20),
    ?assertEqual({not_delivered, {start_failed, no_database}}, maps:get(1, Acks)),
    ?assertEqual(#{}, (run([send, {wait, 120_000}, fail], #world{}))#world.acks),
    ?assertMatch(#world{process = starting}, run([send, {wait, 400}, fail, call, {wait, 20}], World)),
    Flood = lists:append(lists:duplicate(1_000, [call, fail, {wait, 1}])),
    ?assertMatch(#world{starts = Count} when Count =< 51, run(Flood, #world{})).

long_loan_is_rarely_copied(_) ->
    Burst = lists:append(lists:duplicate(2_000, [send, {wait, 1}])),
    World = run([send, work, work | Burst], #world{key = remora_entity_key:new(direct)}),
    ?assertMatch(Copied when Copied < 100_000, World#world.copied).

%% The process is stuck for 3 s.
direct_backlog_is_rarely_copied(_) ->
    Sends = lists:append(lists:duplicate(150, [send, {wait, 20}])),
    [begin
         World = run([send, work, work, {flood, Count} | Sends], #world{key = remora_entity_key:new(direct)}),
         ?assertMatch({_, Copied} when Copied < 40_000, {Count, World#world.copied})
     end || Count <- [500, 5_000]].

%% The mailbox never gets short. However much work the first messages have taken, the others may be cheap.
queued_message_does_not_wait_for_the_pace(_) ->
    Direct = lists:duplicate(2_000, lists:seq(1, 100)),
    Loan = remora_entity_loan:add([{entry(1, send, 0), lent}], 0, remora_entity_loan:new()),
    Sight = fun(Reductions) -> #{activity => busy, unread => 4_001, reductions => Reductions} end,
    Copy = (Sight(1_000_000))#{messages => Direct ++ [lent | Direct]},
    Pace = remora_entity_pace:note(Copy, Loan, 1, remora_entity_pace:new()),
    Allows = fun(Need, Work, Now) ->
                     Limit = remora_entity_pace:limit(Loan, Need, Now, Pace),
                     remora_entity_pace:allows(Sight(1_000_000 + Work), Limit)
             end,
    ?assert(Allows(message, 20_000, 2)),
    ?assertNot(Allows(message, 19_000, 2)),
    ?assertNot(Allows(nothing, 1_000_000, 2)),
    ?assert(Allows(nothing, 0, 500)).

%% A copy has just shown no progress. Progress within the next second must still reach the senders in time.
slow_progress_is_seen_before_senders_give_up(_) ->
    Loan = remora_entity_loan:add([{entry(1, send, 0), lent}], 0, remora_entity_loan:new()),
    Sight = #{activity => busy, unread => 20_001, reductions => 0},
    Copy = Sight#{messages => lists:duplicate(20_000, lists:seq(1, 100)) ++ [lent]},
    Allows = fun(CopiedAt, Now) ->
                     Pace = remora_entity_pace:note(Copy, Loan, CopiedAt, remora_entity_pace:new()),
                     remora_entity_pace:allows(Sight, remora_entity_pace:limit(Loan, nothing, Now, Pace))
             end,
    ?assertEqual([false, true, false], [Allows(3_000, 3_500), Allows(4_000, 4_600), Allows(5_000, 5_600)]).

%% The process takes a lent message every 200 ms, with direct ones behind them. Nothing interrupts it.
drain_sees_slow_progress(_) ->
    Lend = [send, work, work | lists:duplicate(10, send)] ++ [{wait, 1}, {flood, 2_000}],
    Round = [{interrupt, 0, 500, 0}, work, work, {wait, 100}, {wait, 100}],
    Steps = Lend ++ lists:append(lists:duplicate(10, Round)),
    World = run(Steps, #world{key = remora_entity_key:new(direct)}),
    ?assertEqual(lists:seq(1, 11), World#world.taken).

%% Each of 200 calls has 5 s. With short steps, there is also time for some casts between them.
steps_starve_no_caller(_) ->
    [begin
         Run = lists:duplicate(Casts, send) ++ lists:duplicate(50, {call, 5_000}),
         Requests = lists:append(lists:duplicate(4, Run)),
         World = run(Requests ++ lists:duplicate(4_999 div Ms, {Step, Ms}), stepping()),
         ?assertEqual({Step, Ms, Casts, lists:seq(1, 1 + length(Requests))},
                      {Step, Ms, Casts, World#world.taken})
     end || Step <- [step, step_with_gap], Ms <- [10, 50, 700, 1_500], Casts <- [0, 1, 3],
            Casts =:= 0 orelse Ms =< 50].

%% An exit could lose only one cast, also if a call times out behind them.
steps_expose_one_cast(_) ->
    [lists:foldl(fun(_, Before) ->
                         #world{process = Server} = World = act({step, 50}, Before),
                         ?assertMatch({_, N} when N =< 1, {Last, length(Server#server.mailbox)}),
                         World
                 end, run(lists:duplicate(200, send) ++ [Last], stepping()), lists:seq(1, 190))
     || Last <- [send, call, {call, 2_000}]].

%% The lent calls take longer than the steps did, and must not count as further ones.
loan_ends_with_the_steps(_) ->
    Calls = lists:duplicate(20, call),
    Lent = run(Calls ++ [{step, 700}, {step, 700}], stepping()),
    Busy = [Act || _ <- lists:seq(1, 200), Act <- [call, {wait, 50}, work, work, hear_all]],
    #world{process = Server} = run(Calls ++ Busy, Lent),
    ?assertMatch(Length when Length =< 1, length(Server#server.mailbox)).

%% After its second step, the process never reads its mailbox again.
stuck_process_collects_no_calls(_) ->
    Round = [{call, 1_000} | lists:duplicate(10, {wait, 100})] ++ [end_call],
    Steps = [call, {step, 700}, {step, 700}, end_call | lists:append(lists:duplicate(20, Round))],
    #world{process = #server{mailbox = Mailbox}} = run(Steps, stepping()),
    ?assertMatch(Length when Length =< 2, length(Mailbox)).

%% The process has handled one message, and has begun its first step.
stepping() -> run([send, work, work, work, tick, hear], #world{}).

%% The process begins with a message of its own, and has no hook yet to report its end.
old_backlog_delays_no_new_process(_) ->
    Starting = run([send, {wait, 5_000}], #world{}),
    Busy = feed({started, {self(), none}}, Starting#world{process = #server{is_busy = true}}),
    ?assertMatch(#world{taken = [1]}, run([{wait, 1}, work], Busy#world{process = #server{}})).

history(Seed, Mode, Habits) ->
    rand:seed(exsss, Seed),
    Steps = [pick([send, send, call, work, work, work, hear, hear, hear, end_call,
                   {wait, pick([1, 5, rand:uniform(300)])}, pick(Habits),
                   pick([fail, idle, stop, ask_to_stop, keep])]) || _ <- lists:seq(1, 300)],
    Rest = lists:duplicate(300, [work, hear, end_call, {wait, 100}, idle, work, hear]),
    run(Steps ++ lists:append(Rest), #world{key = remora_entity_key:new(Mode)}).

run(Steps, World) -> lists:foldl(fun act/2, World, Steps).

act(send, #world{next = N} = W) -> arrive({message, N}, send, W#world{sends = W#world.sends ++ [N]});
act(call, #world{next = N} = W) -> arrive({message, N}, {call, infinity}, W#world{calls = [N | W#world.calls]});
act({call, Ms}, #world{next = N, now = Now} = W) ->
    arrive({message, N}, {call, Now + Ms},
           W#world{calls = [N | W#world.calls], deadlines = (W#world.deadlines)#{N => Now + Ms}});
%% The process ends a step, handles its mailbox, and begins the next step. A gap fits one offer.
act({Step, Ms}, W) when Step =:= step; Step =:= step_with_gap ->
    Waited = run(lists:duplicate(10, {wait, Ms div 10}), W),
    Gap = [Act || Step =:= step_with_gap, Act <- [hear_all, work, work]],
    run(Gap ++ [tick, hear_all], read_mailbox(act(work, Waited)));
act(hear_all, #world{news = [_ | _]} = W) -> act(hear_all, act(hear, W));
act(expired_call, #world{next = N, now = Now} = W) -> arrive({message, N}, {call, Now}, W);
act(ask_to_stop, W) -> arrive(stop, {call, infinity}, W);
act(end_call, #world{calls = [_ | _] = Calls} = W) ->
    N = pick(Calls),
    feed({call_ended, {channel, N}}, W#world{calls = Calls -- [N], abandoned = [N | W#world.abandoned]});
act({wait, Ms}, #world{timers = Timers} = W) ->
    Now = W#world.now + Ms,
    {Due, Later} = lists:partition(fun(At) -> At =< Now end, Timers),
    lists:foldl(fun(_, Acc) -> feed(tick, Acc) end, W#world{now = Now, timers = Later}, lists:sublist(Due, 1));
act(Event, W) when Event =:= idle; Event =:= stop; Event =:= keep; element(1, Event) =:= interrupt ->
    feed(Event, W);
act(hear, #world{news = [{paused, Why} | News], process = #server{mailbox = Mailbox}} = W) ->
    feed({paused, Why, Mailbox, alias}, W#world{news = News});
act(hear, #world{news = [Event | News]} = W) -> feed(Event, W#world{news = News});
act(fail, #world{process = starting} = W) -> feed({start_failed, no_database}, W#world{process = none});
act(work, #world{process = starting} = W) -> feed({started, {self(), none}}, W#world{process = #server{}});
act(work, #world{process = signalled} = W) -> tell({exited, shutdown, {0, 0}}, W#world{process = exited});
act(work, #world{process = exited, news = []} = W) -> feed(ended, W#world{process = none});
act(Step, #world{process = #server{pause = none} = Server} = W) -> serve(Step, Server, W);
act(_Impossible, W) -> W.

read_mailbox(#world{process = #server{mailbox = [_ | _], pause = none}} = W) ->
    read_mailbox(run([work, work], W));
read_mailbox(W) ->
    W.

%% This follows remora_entity_hook.
serve(work, #server{is_busy = true, is_recalled = true} = S, W) ->
    pause(between, S#server{is_recalled = false}, W);
serve(work, #server{is_busy = true} = S, W) ->
    tell({at_rest, S#server.last_taken}, W#world{process = S#server{is_busy = false}});
serve(work, #server{mailbox = [[_ | _] | _] = Mailbox, offer = 0, reductions = Before} = S, W) ->
    {Direct, Rest} = lists:splitwith(fun erlang:is_list/1, Mailbox),
    Worked = S#server{mailbox = Rest, is_busy = Rest =:= [], reductions = Before + 20 * length(Direct)},
    case Rest of
        [] -> W#world{process = Worked};
        _ -> serve(work, Worked, W)
    end;
serve({flood, Count}, #server{is_busy = true, mailbox = Mailbox} = S, W) ->
    W#world{process = S#server{mailbox = Mailbox ++ lists:duplicate(Count, lists:seq(1, 100))}};
serve(work, #server{mailbox = [Message | Rest]} = S, W) ->
    begin_handler(S#server{mailbox = Rest}, note_taken(Message, W));
serve(tick, #server{is_busy = false} = S, W) ->
    begin_handler(S, W);
serve(take, #server{is_busy = true, mailbox = [Message | Rest]} = S, W) ->
    note_taken(Message, W#world{process = S#server{mailbox = Rest}});
serve(take_and_lie, #server{is_busy = true, mailbox = [Message | _]} = S, W) ->
    serve(crash, S, note_taken(Message, W));
serve(crash, #server{is_busy = true} = S, W) ->
    pause(last, S, W);
serve(exit, #server{is_busy = true, last_taken = Taken}, W) ->
    tell({exited, normal, {Taken, 0}}, W#world{process = exited});
serve(_Impossible, _Server, W) ->
    W.

begin_handler(#server{offer = 0} = S, W) -> W#world{process = S#server{is_busy = true}};
begin_handler(#server{offer = N, mailbox = []} = S, W) ->
    W#world{process = S#server{is_busy = true, offer = 0, last_taken = N}};
begin_handler(S, W) -> pause(overtaken, S#server{is_busy = true, offer = 0}, W).

pause(Why, Server, W) -> tell({paused, Why}, W#world{process = Server#server{pause = Why}}).

tell(Event, #world{news = News} = W) -> W#world{news = News ++ [Event]}.

note_taken(Direct, W) when is_list(Direct) -> W;
note_taken(N, #world{taken = Taken} = W) -> W#world{taken = Taken ++ [N]}.

arrive(Body, Mode, #world{next = N, now = Now} = W) ->
    feed({arrived, (entry(N, Mode, Now))#entry{body = Body}}, W#world{next = N + 1}).

entry(N, Mode, Now) ->
    #entry{ref = {channel, N}, number = N, body = {message, N}, mode = Mode, arrived_at = Now,
           is_from_entity = false}.

feed(Event, #world{key = Old, now = Now} = W) ->
    {First, Changed} = remora_entity_key:handle(Event, Now, Old),
    {Then, Key} = remora_entity_key:advance(open, Now, Changed),
    Shortcut = remora_entity_key:shortcut(Event, Now, Old),
    ?assertMatch({_, true}, {{Event, Old}, lists:member(Shortcut, [none, {First ++ Then, Key}])}),
    [A, B, C] = lists:map(fun remora_entity_key:state/1, [Old, Changed, Key]),
    [?assert(lists:member(To, [From | maps:get(From, ?TRANSITIONS)])) || {From, To} <- [{A, B}, {B, C}]],
    Stepped = W#world{key = Key, shortcuts = [element(1, Event) || Shortcut =/= none] ++ W#world.shortcuts},
    #world{key = Last, timers = Timers} = World = lists:foldl(fun effect/2, Stepped, First ++ Then),
    %% A handler that waits for a queued message would otherwise never get it.
    IsWaiting = remora_entity_key:state(Last) =:= running andalso remora_entity_key:has_queue(Last),
    ?assert(Timers =/= [] orelse not IsWaiting),
    World.

%% The patterns forbid a second process, and the stop of one that has messages or callers.
effect({start, _}, #world{process = none} = W) -> W#world{process = starting, starts = W#world.starts + 1};
effect({mailbox, _, Order}, #world{process = Process} = W) ->
    %% An abandoned call is never offered or lent.
    Given = case Order of {offer, Entry} -> [Entry]; {lend, Entries} -> Entries; _ -> [] end,
    ?assertEqual([], [N || #entry{number = N} <- Given, lists:member(N, W#world.abandoned)]),
    obey(Order, Process, W);
effect({stop, _}, #world{process = exited} = W) -> W;
effect({stop, _}, #world{process = #server{mailbox = []}, calls = Calls, acks = Acks} = W) ->
    ?assertEqual([], [N || N <- Calls, maps:get(N, Acks, none) =:= handled,
                           maps:get(N, W#world.deadlines, infinity) > W#world.now]),
    W#world{process = signalled, news = [Event || {at_rest, _} = Event <- W#world.news]};
effect({ack, {channel, N}, Outcome}, #world{acks = Acks} = W) ->
    ?assertEqual(handled, maps:get(N, Acks, handled)),
    W#world{acks = Acks#{N => Outcome}};
effect({report, {What, _}}, W) when What =:= start_failed; What =:= expired -> W;
effect({report, {crashed, _, _}}, W) -> W;
effect({report, {possibly_lost, _, Count}}, W) -> W#world{possibly_lost = W#world.possibly_lost + Count};
effect({set_timer, Ms}, W) -> W#world{timers = [W#world.now + Ms | W#world.timers]};
effect(count_start, W) -> W;
effect(flush_acks, W) -> W.

obey({offer, #entry{number = N}}, #server{mailbox = [], is_busy = false} = S, W) ->
    W#world{process = S#server{mailbox = [N], offer = N}};
obey({offer, Entry}, Process, W) ->
    feed({declined, Entry, (sight(Process))#{is_overtaken => Process =/= exited}}, W);
obey({lend, Entries}, Process, W) ->
    Numbers = [N || #entry{number = N} <- Entries],
    Lent = case Process of
               #server{mailbox = Mailbox} -> Process#server{mailbox = Mailbox ++ Numbers};
               exited -> exited
           end,
    feed({lent, [{Entry, {ok, Entry#entry.number}} || Entry <- Entries]}, W#world{process = Lent});
obey({look, Reading}, #server{mailbox = Mailbox} = S, #world{copied = Copied} = W) ->
    case remora_entity_pace:allows(sight(S), Reading) of
        true -> feed({seen, (sight(S))#{messages => Mailbox}}, W#world{copied = Copied + length(Mailbox)});
        false -> feed({seen, sight(S)}, W)
    end;
obey(Look, Process, W) when Look =:= check; element(1, Look) =:= look ->
    feed({seen, sight(Process)}, W);
obey({seize, _}, _Process, _W) ->
    error(interrupted);
obey(recall, #server{} = S, W) ->
    W#world{process = S#server{is_recalled = true}};
obey({resume, _, _}, #server{pause = last, last_taken = Taken}, W) ->
    tell({exited, boom, {Taken, 0}}, W#world{process = exited});
obey({resume, _, Removed}, #server{mailbox = Mailbox} = S, W) ->
    W#world{process = S#server{mailbox = Mailbox -- Removed, pause = none}};
obey(Order, _Process, W) when element(1, Order) =:= follow; Order =:= recall ->
    W.

sight(exited) ->
    (sight(#server{}))#{activity := gone};
sight(#server{mailbox = Mailbox, is_busy = IsBusy} = S) ->
    #{activity => case IsBusy orelse Mailbox =/= [] of true -> busy; false -> idle end,
      unread => length(Mailbox), reductions => S#server.reductions,
      taken => S#server.last_taken, postponed => 0}.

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
         Keys = maps:from_keys(Times, remora_entity_key:new(queue, {self(), none})),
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

answers({mailbox, _, {offer, #entry{number = N, ref = Ref}}}, Ms) ->
    [{Ms, {at_rest, N}}, {Ms + 1, {call_ended, Ref}}];
answers({mailbox, _, check}, _) -> [{1, {seen, sight(#server{})}}];
answers({stop, _}, _) -> [{20, {exited, shutdown, {0, 0}}}, {20, ended}];
answers({start, _}, _) -> [{1, {started, {self(), none}}}];
answers(_Other, _) -> [].
