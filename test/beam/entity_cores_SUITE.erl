%% entity_cores_SUITE: properties of the pure cores of entities, over seeded random histories.
-module(entity_cores_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("../../erl/src/entity/remora_entity.hrl").
-compile([export_all, nowarn_export_all]).

all() -> [graceful_moves_lose_nothing, failures_repeat_nothing, a_forgotten_ack_is_noticed, full_queues,
          a_write_holds_only_its_key, a_hasty_call_takes_only_its_own_along,
          a_slow_wait_holds_only_writers, a_call_does_not_wait_twice,
          held_letters_precede_the_release, calls_expire_in_time, shards_end_before_their_lease].

-define(SEEDS, lists:seq(1, 300)).

%% ---- the outbox, against an owner that opens, delivers, closes and fails ---------------------------------------------

-record(world, {box = remora_entity_outbox:new(8), next = 1, token = 1, channel = none, wire = [], acks = [], delivered = [], told = #{},
                waits = [], reminders = []}).

graceful_moves_lose_nothing(_) ->
    [begin
         #world{delivered = Delivered, told = Told} = history(Seed, [close, move, blink]),
         ?assertEqual({Seed, lists:sort([Id || {Id, Outcome} <- maps:to_list(Told), not is_refusal(Outcome)])}, {Seed, Delivered})
     end || Seed <- ?SEEDS].

failures_repeat_nothing(_) ->
    [begin
         #world{delivered = Delivered, told = Told, next = Next} = history(Seed, [close, move, break, expire, cancel]),
         ?assertEqual({Seed, lists:usort(Delivered)}, {Seed, Delivered}),
         ?assertEqual({Seed, []}, {Seed, [Id || Id <- Delivered, is_refusal(maps:get(Id, Told))]}),
         ?assertEqual({Seed, Next - 1}, {Seed, map_size(Told)})
     end || Seed <- ?SEEDS].

a_forgotten_ack_is_noticed(_) ->
    #world{delivered = Delivered} = history(1, [close_without_acks]),
    ?assertNotEqual(lists:usort(Delivered), Delivered).

a_write_holds_only_its_key(_) ->
    Sends = [submission(1, a, ann, send, written(1)), submission(2, a, ben, send, none),
             submission(3, b, ben, send, none), submission(4, a, ann, send, written(4))],
    ?assertEqual([[], [], [3], [], [1, 2], [4]], departures(Sends ++ [awaited(2), awaited(5)])).

a_hasty_call_takes_only_its_own_along(_) ->
    Letters = [submission(1, a, ann, send, written(1)), submission(2, a, ben, send, written(2)),
               submission(3, a, ben, {call, 100}, none), submission(4, a, cid, send, none)],
    ?assertEqual([[], [], [], [], [2, 3], [1, 4]], departures(Letters ++ [{after_ms, 50}, awaited(3)])).

a_slow_wait_holds_only_writers(_) ->
    Before = [submission(1, a, ann, send, written(1)), submission(2, a, ben, {call, 5_000}, none),
              submission(3, a, ann, send, none)],
    After = [submission(4, a, cid, {call, 5_000}, none), submission(5, a, ann, send, none)],
    ?assertEqual([[], [], [], [2], [4], [], [1, 3, 5]],
                 departures(Before ++ [{after_ms, 100} | After] ++ [awaited(2)])).

a_call_does_not_wait_twice(_) ->
    {Scopes, At, []} = Writes = written(1),
    Call = submission(2, a, ann, {call, 500}, {Scopes, At, [n]}),
    ?assertEqual([[], [], [1, 2]],
                 departures([submission(1, a, ann, send, Writes), {after_ms, 100}, Call])).

held_letters_precede_the_release(_) ->
    ?assertEqual([[], [], [1, release]],
                 departures([submission(1, a, ann, send, written(1)), seal, {after_ms, 1_000}])).

submission(Id, Key, Caller, Mode, Writes) -> {submit, #letter{id = Id, key = Key}, Mode, Caller, Id, Writes}.

written(At) -> {[{scope, chat}], At, []}.

awaited(BeganAt) -> {awaited, n, #{{scope, chat} => BeganAt}}.

%% What each event makes an open channel transmit.
departures(Events) ->
    Opening = [{owner, {n, 1}}, submission(0, first, ann, send, none), opened, {acks, [{0, kept}]}],
    {Left, _} = lists:mapfoldl(fun depart/2, {[], remora_entity_outbox:new(8)}, Opening ++ Events),
    lists:nthtail(length(Opening), Left).

depart({after_ms, Ms}, {Earlier, _} = State) ->
    {remind, Ms, Event} = lists:keyfind(Ms, 2, [Effect || {remind, _, _} = Effect <- Earlier]),
    depart(Event, State);
depart(Event, {Earlier, Before}) ->
    {Effects, Box} = remora_entity_outbox:handle(Event, 0, Before),
    {[case What of {#letter{id = Id}, _} -> Id; _ -> What end || {transmit, What} <- Effects],
     {Earlier ++ Effects, Box}}.

%% The model is a map from each call to its deadline.
calls_expire_in_time(_) ->
    [begin
         rand:seed(exsss, Seed),
         lists:foldl(fun change_calls/2, {remora_entity_calls:new(), #{}}, lists:seq(1, 200))
     end || Seed <- ?SEEDS].

change_calls(Now, {Before, Known}) ->
    Recent = Now - rand:uniform(20),
    Deadline = lists:nth(rand:uniform(4), [infinity, unknown, Now + 1, Now + rand:uniform(50)]),
    {Calls, Model} =
        case rand:uniform(4) of
            1 ->
                {remora_entity_calls:expire(Now, Before), maps:filter(fun(_, At) -> At > Now end, Known)};
            2 when is_map_key(Recent, Known) ->
                {Recent, Rest} = remora_entity_calls:take(Recent, Before),
                {Rest, maps:remove(Recent, Known)};
            _ ->
                {remora_entity_calls:add(Now, Deadline, Now, Before), Known#{Now => Deadline}}
        end,
    ?assertEqual(lists:sort(maps:keys(Model)), lists:sort(remora_entity_calls:refs(Calls))),
    {Calls, Model}.

%% A key's letters are limited by their number and by their bytes, and leave the shard's one place free.
full_queues(_) ->
    [begin
         Letter = #letter{key = slow, body = {message, Message}},
         {shard, Taken} = remora_entity_buffer:reserve(Letter, 0, remora_entity_buffer:new(1)),
         {Place, One} = remora_entity_buffer:move_to_key(Letter, shard, 0, Taken),
         Reserve = fun(_, Buffer) -> element(2, remora_entity_buffer:reserve(Letter, 0, Buffer)) end,
         Full = lists:foldl(Reserve, One, lists:seq(2, Max)),
         ?assertEqual([key_is_full, key_is_stalled], [remora_entity_buffer:reserve(Letter, Now, Full) || Now <- [4_999, 5_000]]),
         ?assertMatch({shard, _}, remora_entity_buffer:reserve(Letter#letter{key = other}, 0, Full)),
         Moved = Reserve(0, remora_entity_buffer:release(Letter, Place, 4_000, Full)),
         ?assertEqual(key_is_full, remora_entity_buffer:reserve(Letter, 5_000, Moved))
     end || {Message, Max} <- [{small, 100_000}, {binary:copy(<<0>>, 1 bsl 20), 256}]].

is_refusal(Outcome) -> lists:member(Outcome, [shard_is_full, shard_is_held]) orelse element(1, Outcome) =:= not_delivered.

history(Seed, Faults) ->
    rand:seed(exsss, Seed),
    Steps = [pick([submit, submit, open, deliver, deliver, ack, retry, pick([catch_up, remind]), pick(Faults)])
             || _ <- lists:seq(1, 400)],
    lists:foldl(fun act/2, feed({owner, {n, 1}}, #world{}), Steps ++ [close, retry, open, catch_up, catch_up] ++ lists:duplicate(8, deliver) ++ [ack]).

act(submit, #world{next = Id} = W) ->
    feed(submission(Id, key, self(), {call, infinity}, pick([none, written(Id)])), W#world{next = Id + 1});
act(catch_up, #world{waits = Waits} = W) -> lists:foldl(fun feed/2, W#world{waits = []}, Waits);
act(remind, #world{reminders = [_ | _] = All} = W) -> feed(pick(lists:sublist(All, 8)), W);
act(cancel, #world{next = Next} = W) when Next > 1 -> feed({cancel, Next - 1, Next - 1}, W);
act(open, #world{channel = connecting} = W) -> feed(opened, W#world{channel = open});
act(deliver, #world{wire = [Id | Wire]} = W) -> W#world{wire = Wire, acks = [Id | W#world.acks], delivered = W#world.delivered ++ [Id]};
act(ack, #world{acks = Acks} = W) -> feed({acks, [{Id, {delivered, self()}} || Id <- Acks]}, W#world{acks = []});
act(close, #world{channel = open} = W) -> feed(closed, act(ack, W));
act(close_without_acks, #world{channel = open} = W) -> feed(closed, W);
act(move, #world{token = Token} = W) -> feed({owner, {n, Token + 1}}, feed({owner, none}, W#world{token = Token + 1}));
act(blink, #world{token = Token} = W) -> feed({owner, {n, Token}}, act(submit, feed({owner, none}, W)));
act(break, #world{channel = Channel} = W) when Channel =/= none -> break(W);
act(retry, #world{channel = none} = W) -> feed(timeout, W);
act(expire, #world{box = Box} = W) ->
    case lists:member(check_owner, element(1, remora_entity_outbox:handle(timeout, 0, Box))) of
        true -> break(W);
        false -> feed(timeout, W)
    end;
act(_Impossible, W) -> W.

break(#world{wire = Wire} = W) -> feed({broken, lists:nthtail(length(Wire) div 2, Wire)}, W).

feed(Event, #world{box = Before} = W) ->
    {Effects, Box} = remora_entity_outbox:handle(Event, 0, Before),
    ?assert(remora_entity_outbox:count_before(W#world.next, Box) =< 8),
    lists:foldl(fun effect/2, W#world{box = Box}, Effects).

effect({connect, {n, Token}}, #world{channel = none, token = Token} = W) -> W#world{channel = connecting};
effect(check_owner, W) -> W;
effect(disconnect, W) -> W#world{channel = none, wire = [], acks = []};
effect({transmit, {#letter{id = Id}, _}}, #world{channel = open, wire = Wire} = W) -> W#world{wire = Wire ++ [Id]};
effect({tell, Id, Outcome}, #world{told = Told} = W) -> W#world{told = maps:merge(#{Id => Outcome}, Told)};
effect({transmit, {calls_ended, _}}, #world{channel = open} = W) -> W;
effect({await, n, _}, #world{waits = Waits, next = Now} = W) -> W#world{waits = Waits ++ [awaited(Now)]};
effect({remind, _, Event}, #world{reminders = Earlier} = W) -> W#world{reminders = [Event | Earlier]};
effect({watch, _, _}, W) -> W;
effect({set_timer, _}, W) -> W.

pick(List) -> lists:nth(rand:uniform(length(List)), List).

%% ---- the tenure, against a companion that answers anything, or nothing ------------------------------------------------

%% The model has the token of each shard that has processes, and the end of the last lease that was given for each token.
%% No process runs beyond that time unless its node is alone.
shards_end_before_their_lease(_) ->
    [begin
         rand:seed(exsss, Seed),
         lists:foldl(fun(_, Model) -> tenure_step(Model) end, {0, remora_entity_tenure:new([]), #{}, #{}, false}, lists:seq(1, 200))
     end || Seed <- ?SEEDS].

tenure_step({Last, Before, Running, Leases, WasAlone}) ->
    Now = max(Last, min(Last + rand:uniform(600), remora_entity_tenure:deadline(Before))),
    [?assert(Now < maps:get(Grant, Leases)) || {_, Token} = Grant <- maps:to_list(Running), Token =/= killed,
                                               not WasAlone],
    Grants = [{Shard, 1 + Now div 9_000} || Shard <- [0, 1, 2], rand:uniform(8) > 1],
    {Run, Close} = lists:partition(fun(_) -> rand:uniform(8) > 1 end, Grants),
    Until = Now + rand:uniform(2_000),
    Ended = [Shard || Shard <- maps:keys(Running), rand:uniform(2) =:= 1],
    Renewed = maps:merge_with(fun(_, Old, New) -> max(Old, New) end, Leases, maps:from_keys(Grants, Until)),
    {Event, Left, Given} = pick([{tick, Running, Leases}, {{ended, Ended}, maps:without(Ended, Running), Leases},
                                 {{solitude, pick([alone, alone, shared])}, Running, Leases},
                                 {{answer, {Run, Close}, Until, rand:uniform(100_000)}, Running, Renewed}]),
    {Effects, Tenure} = remora_entity_tenure:handle(Event, Now, Before),
    After = lists:foldl(fun({start, Shard, Token}, Shards) -> ?assertNot(is_map_key(Shard, Shards)), Shards#{Shard => Token};
                           ({kill, Killed}, Shards) -> maps:merge(Shards, maps:from_keys(Killed, killed));
                           (_, Shards) -> Shards
                        end, Left, Effects),
    [?assertEqual([], maps:keys(After) -- ([Shard || {Shard, _} <- Run] ++ remora_entity_tenure:stopping(Tenure))) || {answer, _, _, _} <- [Event]],
    IsAlone = case Event of {solitude, Solitude} -> Solitude =:= alone; _ -> WasAlone end,
    [?assert(Now < maps:get(Grant, Given)) || {_, Token} = Grant <- maps:to_list(After), Token =/= killed,
                                              not remora_entity_tenure:is_in_doubt(Tenure)],
    {Now, Tenure, After, Given, IsAlone}.
