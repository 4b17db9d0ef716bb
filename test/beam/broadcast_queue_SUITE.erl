%% broadcast_queue_SUITE: seeded histories of the queue for one node, beside a plain list.
-module(broadcast_queue_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, histories/1]).

-define(SENDERS, 8).
-define(BYTES_MAX, (64 bsl 20)).
-define(LARGE_BYTES, (4 bsl 20)).

-record(model, {queue = remora_broadcast_queue:new(),
                pending = [], % The accepted broadcasts that are neither confirmed nor reported.
                flight = 0,
                held = #{},
                is_overdue = false,
                was_overdue = false, % This lasts until the queue is empty.
                times_full = 0}).

all() -> [histories].

histories(_) ->
    Messages = {<<1>>, <<2>>, <<3>>, <<0:?LARGE_BYTES/unit:8>>},
    Reached = [begin
                   rand:seed(exsss, Seed),
                   Step = fun(Id, Model) -> check(take(step(event(Seed, Id, Messages), Model))) end,
                   (lists:foldl(Step, #model{}, lists:seq(1, 1_000)))#model.times_full
               end || Seed <- lists:seq(1, 100)],
    ?assert(lists:sum(Reached) > 0).

%% With an even seed, the node is slower than its senders but never late.
event(Seed, Id, Messages) ->
    Message = element(rand:uniform(4), Messages),
    case rand:uniform(500) of
        1 -> {fail, all};
        2 -> {fail, in_flight};
        N when N < 10, Seed rem 2 =:= 1 -> stop_waiting;
        N when N < 20, Seed rem 2 =:= 1 -> overdue;
        N when N < 30 + 2 * Seed -> confirm;
        N -> {add, #{id => Id, sender => rand:uniform(?SENDERS), group => rand:uniform(2),
                     members => <<(rand:uniform(2))>>, count => rand:uniform(10_000),
                     message => Message, bytes => byte_size(Message)}, N rem 20 =:= 0}
    end.

step({add, #{id := Id, sender := Sender} = Broadcast, Wait}, #model{held = Held} = Model) ->
    Accepted = Model#model{pending = Model#model.pending ++ [Broadcast]},
    case lists:keymember(Sender, 1, maps:values(Held))
             orelse remora_broadcast_queue:add(Broadcast, Wait, Model#model.queue) of
        true -> Model;
        {held, Queue} -> Accepted#model{queue = Queue, held = Held#{Id => {Sender, Wait}}};
        {queued, Queue} ->
            ?assert(not Wait orelse Model#model.was_overdue),
            Accepted#model{queue = Queue}
    end;
step(_, #model{flight = 0} = Model) -> Model;
step(stop_waiting, #model{queue = Queue, held = Held} = Model) ->
    case [Id || Id <- held_with_room(Model), element(2, map_get(Id, Held))] of
        [] -> Model;
        [Id | _] ->
            Next = perform(remora_broadcast_queue:stop_waiting(Id, Queue), [], Model#model{was_overdue = true}),
            ?assertEqual([], held_with_room(Next)),
            Next
    end;
step(overdue, #model{queue = Queue} = Model) ->
    perform(remora_broadcast_queue:overdue(Queue), [], Model#model{is_overdue = true, was_overdue = true});
step(confirm, #model{queue = Queue, flight = Flight} = Model) ->
    finish(Flight, remora_broadcast_queue:confirm(Queue), Model);
step({fail, Which}, #model{queue = Queue, flight = Flight, pending = Pending} = Model) ->
    {Lost, Step} = remora_broadcast_queue:fail(Which, Queue),
    ?assertEqual(maps:get(Which, #{all => length(Pending), in_flight => Flight}), Lost),
    finish(Lost, Step, Model).

finish(Count, Step, #model{was_overdue = WasOverdue} = Model) ->
    {Done, Pending} = lists:split(Count, Model#model.pending),
    perform(Step, Done, Model#model{pending = Pending, flight = 0, is_overdue = false,
                                    was_overdue = WasOverdue andalso Pending =/= []}).

perform({Effects, Queue}, Done, #model{pending = Pending, held = Held} = Model) ->
    ?assertEqual(values(sender, Done) -- values(sender, Pending), lists:sort([S || {idle, S} <- Effects])),
    Released = [Id || {release, Id} <- Effects],
    Waited = [Id || Id <- Released, element(2, maps:get(Id, Held))],
    ?assert(Model#model.was_overdue orelse Waited -- values(id, Pending) =:= Waited),
    Model#model{queue = Queue, held = maps:without(Released, Held)}.

take(#model{pending = Pending} = Model) ->
    case remora_broadcast_queue:take(Model#model.queue) of
        none -> Model;
        {Runs, Queue} ->
            Sent = [{Group, Members, Message} || {Group, Members, Messages} <- Runs, Message <- Messages],
            ?assertEqual(0, Model#model.flight),
            ?assert(lists:prefix(Sent, [{G, P, M} || #{group := G, members := P, message := M} <- Pending])),
            Model#model{queue = Queue, flight = length(Sent)}
    end.

check(#model{pending = Pending, held = Held} = Model) ->
    ?assertEqual(Pending =:= [], Model#model.flight =:= 0),
    ?assertEqual(length(Pending), remora_broadcast_queue:count(Model#model.queue)),
    ?assert(held_with_room(Model) =:= [] orelse Pending =/= [] andalso not Model#model.is_overdue),
    Beyond = beyond(?BYTES_MAX, Pending),
    ?assertEqual([], Beyond -- maps:keys(Held)),
    Model#model{times_full = Model#model.times_full + min(1, length(Beyond))}.

%% The queue also counts its bookkeeping, for which this leaves a margin.
held_with_room(#model{pending = Pending, held = Held}) ->
    maps:keys(Held) -- beyond(?BYTES_MAX - (1 bsl 20), Pending).

%% The ids of the broadcasts that end after so many bytes.
beyond(_Bytes, []) -> [];
beyond(Bytes, [#{bytes := Size} | _] = Pending) when Size > Bytes -> values(id, Pending);
beyond(Bytes, [#{bytes := Size} | Later]) -> beyond(Bytes - Size, Later).

values(Key, Broadcasts) -> lists:usort([maps:get(Key, Broadcast) || Broadcast <- Broadcasts]).
