%%% @doc The pure core that holds the casts for one node, and decides which is sent next.
%%%
%%% The callers take turns, so that none waits for the bulk of another. Round trips confirm what has
%%% been sent, and only a window of bytes may be unconfirmed. It grows while it adds little to those
%%% trips, so casts never fill a slow connection, which names, calls and messages need too.
%%% @private
-module(remora_cast_queue).

-export([new/0, add/4, withdraw/2, take/1, begin_trip/3, end_trip/2, lose_unconfirmed/1]).
-export([has_casts_of/2, is_full/1, is_light/1, queued/1, unconfirmed/1, stall_ms/1]).
-export_type([queue/0]).

-define(BYTES_MAX, (64 bsl 20)).
-define(OVERHEAD_BYTES, 256). % This stands for the bookkeeping of one cast.
-define(TRIP_BYTES, (8 bsl 10)). % Less is not worth a round trip.
-define(WINDOW_BYTES_MIN, (16 bsl 10)).
-define(WINDOW_BYTES_FIRST, (32 bsl 10)). % The kernel takes this much even for a host that is gone.
-define(WINDOW_BYTES_MAX, (8 bsl 20)).
-define(DELAY_MS, 250).
-define(STALL_MS, 1_000).
-define(STALL_MS_MAX, 3_000).

-record(amount, {casts = 0 :: non_neg_integer(), bytes = 0 :: non_neg_integer()}).
-record(queue, {
    turns = queue:new() :: queue:queue(Caller :: term()),
    casts = #{} :: #{Caller :: term() => queue:queue({Cast :: term(), Bytes :: pos_integer()})},
    queued = #amount{} :: #amount{},
    unconfirmed = #amount{} :: #amount{},
    trip = none :: {BeganMs :: integer(), Covered :: #amount{}} | none,
    window_bytes = ?WINDOW_BYTES_FIRST :: pos_integer(),
    fastest_trip_ms = infinity :: timeout()
}).
-opaque queue() :: #queue{}.

-spec new() -> queue().
new() -> #queue{}.

-spec add(Caller :: term(), Cast :: term(), Size :: non_neg_integer(), queue()) -> queue().
add(Caller, Cast, Size, #queue{casts = Casts, queued = Queued} = Queue) ->
    Bytes = Size + ?OVERHEAD_BYTES,
    Longer = Queue#queue{queued = plus(1, Bytes, Queued)},
    case Casts of
        #{Caller := Own} -> Longer#queue{casts = Casts#{Caller := queue:in({Cast, Bytes}, Own)}};
        #{} -> await_turn(Caller, queue:from_list([{Cast, Bytes}]), Longer)
    end.

%% @doc Removes the caller's latest cast. Its turn stays, and may find nothing.
-spec withdraw(Caller :: term(), queue()) -> queue().
withdraw(Caller, #queue{casts = Casts, queued = Queued} = Queue) ->
    {{value, {_Cast, Bytes}}, Rest} = queue:out_r(map_get(Caller, Casts)),
    Shorter = Queue#queue{queued = plus(-1, -Bytes, Queued)},
    case queue:is_empty(Rest) of
        true -> Shorter#queue{casts = maps:remove(Caller, Casts)};
        false -> Shorter#queue{casts = Casts#{Caller := Rest}}
    end.

%% @doc The next cast, if the window has room.
-spec take(queue()) -> {Caller :: term(), Cast :: term(), queue()} | none.
take(#queue{unconfirmed = #amount{bytes = Bytes}, window_bytes = Window}) when Bytes >= Window ->
    none;
take(#queue{turns = Turns, casts = Casts} = Queue) ->
    case queue:out(Turns) of
        {{value, Caller}, Others} when is_map_key(Caller, Casts) -> take(Caller, Queue#queue{turns = Others});
        {{value, _Withdrawn}, Others} -> take(Queue#queue{turns = Others});
        {empty, _} -> none
    end.

take(Caller, #queue{casts = Casts, queued = Queued, unconfirmed = Unconfirmed} = Queue) ->
    {Own, OfOthers} = maps:take(Caller, Casts),
    {{value, {Cast, Bytes}}, Rest} = queue:out(Own),
    Shorter = Queue#queue{casts = OfOthers, queued = plus(-1, -Bytes, Queued),
                          unconfirmed = plus(1, Bytes, Unconfirmed)},
    case queue:is_empty(Rest) of
        true -> {Caller, Cast, Shorter};
        false -> {Caller, Cast, await_turn(Caller, Rest, Shorter)}
    end.

await_turn(Caller, Own, #queue{turns = Turns, casts = Casts} = Queue) ->
    Queue#queue{turns = queue:in(Caller, Turns), casts = Casts#{Caller => Own}}.

%% @doc Returns `none' unless a round trip is due. An `urgent' one confirms however little, and a
%% `probe' confirms nothing.
-spec begin_trip(NowMs :: integer(), usual | urgent | probe, queue()) -> queue() | none.
begin_trip(Now, probe, #queue{trip = none} = Queue) ->
    Queue#queue{trip = {Now, #amount{}}};
begin_trip(Now, Kind, #queue{trip = none, unconfirmed = #amount{bytes = Bytes} = Covered} = Queue)
  when Bytes >= ?TRIP_BYTES; Bytes > 0, Kind =:= urgent ->
    Queue#queue{trip = {Now, Covered}};
begin_trip(_Now, _Kind, _Queue) ->
    none.

-spec end_trip(NowMs :: integer(), queue()) -> queue().
end_trip(Now, #queue{trip = {Began, Covered}, unconfirmed = Unconfirmed, window_bytes = Window} = Queue) ->
    Took = Now - Began,
    Fastest = min(Took, Queue#queue.fastest_trip_ms),
    Next = case {Took - Fastest > ?DELAY_MS, 2 * Covered#amount.bytes >= Window} of
               {true, _} -> max(?WINDOW_BYTES_MIN, Window div 2);
               {false, true} -> min(?WINDOW_BYTES_MAX, 2 * Window);
               {false, false} -> Window
           end,
    Queue#queue{trip = none, window_bytes = Next, fastest_trip_ms = Fastest,
                unconfirmed = plus(-Covered#amount.casts, -Covered#amount.bytes, Unconfirmed)}.

%% @doc The connection has ended, and the queued casts are left for the next one.
-spec lose_unconfirmed(queue()) -> queue().
lose_unconfirmed(#queue{turns = Turns, casts = Casts, queued = Queued}) ->
    #queue{turns = Turns, casts = Casts, queued = Queued}.

plus(Casts, Bytes, Amount) -> #amount{casts = Amount#amount.casts + Casts, bytes = Amount#amount.bytes + Bytes}.

-spec has_casts_of(Caller :: term(), queue()) -> boolean().
has_casts_of(Caller, #queue{casts = Casts}) -> is_map_key(Caller, Casts).

-spec is_full(queue()) -> boolean().
is_full(#queue{queued = #amount{bytes = Bytes}}) -> Bytes > ?BYTES_MAX.

%% @doc Whether nothing is queued, and the kernel can have all that is unconfirmed.
-spec is_light(queue()) -> boolean().
is_light(#queue{queued = #amount{casts = Queued}, unconfirmed = #amount{bytes = Bytes}}) ->
    Queued =:= 0 andalso Bytes =< ?WINDOW_BYTES_FIRST.

-spec queued(queue()) -> Casts :: non_neg_integer().
queued(#queue{queued = #amount{casts = Casts}}) -> Casts.

-spec unconfirmed(queue()) -> Casts :: non_neg_integer().
unconfirmed(#queue{unconfirmed = #amount{casts = Casts}}) -> Casts.

%% @doc For how long the node may read nothing. TCP needs a few round trips to repeat lost packets.
-spec stall_ms(queue()) -> pos_integer().
stall_ms(#queue{fastest_trip_ms = infinity}) -> ?STALL_MS;
stall_ms(#queue{fastest_trip_ms = Ms}) -> min(?STALL_MS + 5 * Ms, ?STALL_MS_MAX).
