%%% @doc The pure core that holds the queued casts for one node, and decides which is sent next.
%%%
%%% The callers take turns, so that none waits for the bulk of another. The casts leave in windows,
%%% each followed by a round trip. A window grows while it adds little to that trip, so a long queue
%%% never fills a slow connection, which names and calls need too.
%%% @private
-module(remora_cast_queue).

-export([new/0, add/4, next/2, confirm/2, has_casts_of/2, is_empty/1, is_full/1, unconfirmed/1]).
-export_type([queue/0]).

-define(BYTES_MAX, (64 bsl 20)).
-define(OVERHEAD_BYTES, 256). % This stands for the bookkeeping of one cast.
-define(WINDOW_BYTES_MIN, (16 bsl 10)).
-define(DELAY_MS, 250).

-record(window, {began_ms :: integer(), casts = 0 :: non_neg_integer(), bytes = 0 :: non_neg_integer()}).
-record(queue, {
    turns = queue:new() :: queue:queue(Caller :: term()),
    casts = #{} :: #{Caller :: term() => queue:queue({Cast :: term(), Bytes :: pos_integer()})},
    bytes = 0 :: non_neg_integer(),
    window = none :: #window{} | none,
    window_bytes = ?WINDOW_BYTES_MIN :: pos_integer(),
    fastest_ms = infinity :: timeout()
}).
-opaque queue() :: #queue{}.

-spec new() -> queue().
new() -> #queue{}.

-spec add(Caller :: term(), Cast :: term(), Size :: non_neg_integer(), queue()) -> queue().
add(Caller, Cast, Size, #queue{casts = Casts, bytes = Bytes} = Queue) ->
    Entry = {Cast, Size + ?OVERHEAD_BYTES},
    Larger = Queue#queue{bytes = Bytes + Size + ?OVERHEAD_BYTES},
    case Casts of
        #{Caller := Own} -> Larger#queue{casts = Casts#{Caller := queue:in(Entry, Own)}};
        #{} -> await_turn(Caller, queue:from_list([Entry]), Larger)
    end.

%% @doc What is to be sent now. A round trip is answered with confirm/2.
-spec next(NowMs :: integer(), queue()) -> {Caller :: term(), Cast :: term(), queue()} | round_trip | idle.
next(_Now, #queue{window = #window{bytes = Sent}, window_bytes = Limit}) when Sent >= Limit ->
    round_trip;
next(Now, #queue{turns = Turns, window = Window} = Queue) ->
    case {queue:out(Turns), Window} of
        {{empty, _}, none} -> idle;
        {{empty, _}, #window{}} -> round_trip;
        {{{value, _}, _}, none} -> next(Now, Queue#queue{window = #window{began_ms = Now}});
        {{{value, Caller}, Others}, #window{}} -> take(Caller, Queue#queue{turns = Others})
    end.

take(Caller, #queue{casts = Casts, bytes = Bytes, window = Window} = Queue) ->
    {Own, OfOthers} = maps:take(Caller, Casts),
    {{value, {Cast, Size}}, Rest} = queue:out(Own),
    Wider = Window#window{casts = Window#window.casts + 1, bytes = Window#window.bytes + Size},
    Smaller = Queue#queue{casts = OfOthers, bytes = Bytes - Size, window = Wider},
    case queue:is_empty(Rest) of
        true -> {Caller, Cast, Smaller};
        false -> {Caller, Cast, await_turn(Caller, Rest, Smaller)}
    end.

await_turn(Caller, Own, #queue{turns = Turns, casts = Casts} = Queue) ->
    Queue#queue{turns = queue:in(Caller, Turns), casts = Casts#{Caller => Own}}.

%% @doc The node has got all that was sent.
-spec confirm(NowMs :: integer(), queue()) -> queue().
confirm(_Now, #queue{window = none} = Queue) ->
    Queue;
confirm(Now, #queue{window = #window{began_ms = Began, bytes = Sent}, window_bytes = Limit} = Queue) ->
    Took = Now - Began,
    Fastest = min(Took, Queue#queue.fastest_ms),
    Next = case Took - Fastest =< ?DELAY_MS of
               true -> max(Limit, 2 * min(Sent, Limit));
               false -> max(?WINDOW_BYTES_MIN, Limit div 2)
           end,
    Queue#queue{window = none, window_bytes = Next, fastest_ms = Fastest}.

-spec has_casts_of(Caller :: term(), queue()) -> boolean().
has_casts_of(Caller, #queue{casts = Casts}) -> is_map_key(Caller, Casts).

-spec is_empty(queue()) -> boolean().
is_empty(#queue{casts = Casts}) -> map_size(Casts) =:= 0.

-spec is_full(queue()) -> boolean().
is_full(#queue{bytes = Bytes}) -> Bytes >= ?BYTES_MAX.

%% @doc The number of casts that are queued, or may not have arrived yet.
-spec unconfirmed(queue()) -> non_neg_integer().
unconfirmed(#queue{window = #window{casts = Sent}} = Queue) ->
    Sent + unconfirmed(Queue#queue{window = none});
unconfirmed(#queue{casts = Casts}) ->
    lists:sum([queue:len(Own) || Own <- maps:values(Casts)]).
