%%% @doc Holds letters back until one owner has their callers' writes, as a pure state machine.
%%%
%%% One wait runs at a time, and covers all letters that came before it. Each letter also has its
%%% own timer, so a wait that hangs holds none for longer than {@link remora_barrier} would hold its
%%% caller.
%%%
%%% A caller's later letters for the key stay behind a held one. So do those of other callers, which
%%% may have learnt of it, but only until the wait turns out to be slow: their calls must not time
%%% out for a write that is not theirs. Letters for other keys pass.
%%% @private
-module(remora_entity_hold).

-export([new/1, add/6, handle/2]).
-export_type([hold/0, event/0, effect/0]).

-include("remora_entity.hrl").

-define(SLOW_MS, 100).

-type id() :: integer().
-type writes() :: remora_barrier:writes().
-type event() :: {awaited, node(), remora_barrier:awaited()}
               | {slow_wait, writes()}
               | {held_too_long, id(), Key :: term(), Caller :: pid()}.
-type effect() :: {leave, id()}
                | {await, node(), writes()} % It is answered by `awaited'.
                | {remind, Ms :: non_neg_integer(), event()}.
-type held() :: {Arrival :: non_neg_integer(), id(), writes() | none}.
%% The letters of one caller for one key.
-type lane() :: queue:queue(held()).
-type lanes() :: #{Caller :: pid() => lane()}.

%% The later writes have come since the wait was asked for.
-record(wait, {writes :: writes(), later = none :: writes() | none, is_slow = false :: boolean()}).
-record(hold, {
    node :: node(),
    keys = #{} :: #{Key :: term() => lanes()},
    arrivals = 0 :: non_neg_integer(),
    awaited = #{} :: remora_barrier:awaited(),
    wait = none :: #wait{} | none
}).
-opaque hold() :: #hold{}.

-spec new(Owner :: node()) -> hold().
new(Node) -> #hold{node = Node}.

-spec add(#letter{}, remora_entity_outbox:mode(), Caller :: pid(), writes() | none,
          NowMs :: integer(), hold()) -> {[effect()], hold()} | pass.
add(#letter{id = Id, key = Key}, Mode, Caller, Writes, Now, #hold{arrivals = Arrival} = Before) ->
    case is_map_key(Key, Before#hold.keys) orelse is_due(Writes, Before) of
        true ->
            Earlier = earlier_letters(Mode, Writes, lane(Key, Caller, Before), Before),
            {Waits, Hold} = await(Writes, Before#hold{arrivals = Arrival + 1}),
            {Leaving, Lane} = take_if_slow(queue:in({Arrival, Id, Writes}, Earlier), Hold),
            Limit = remora_barrier:limit(timeout(Mode, Now)),
            Timer = [{remind, Limit, {held_too_long, Id, Key, Caller}} || not queue:is_empty(Lane)],
            {leave(Leaving) ++ Timer ++ Waits, set_lane(Key, Caller, Lane, Hold)};
        false ->
            pass
    end.

%% The caller of a call has waited for its writes itself, so its earlier sends need not wait again.
-spec earlier_letters(remora_entity_outbox:mode(), writes() | none, lane(), hold()) -> lane().
earlier_letters(Mode, Writes, Lane, Hold) ->
    case Mode =/= send andalso Writes =/= none andalso not is_due(Writes, Hold) of
        true -> queue:from_list([{Arrival, Id, none} || {Arrival, Id, _} <- queue:to_list(Lane)]);
        false -> Lane
    end.

-spec timeout(remora_entity_outbox:mode(), NowMs :: integer()) -> timeout().
timeout({call, Deadline}, Now) when is_integer(Deadline) -> max(0, Deadline - Now);
timeout(_Mode, _Now) -> infinity.

-spec take_if_slow(lane(), hold()) -> {[held()], lane()}.
take_if_slow(Lane, #hold{wait = #wait{is_slow = false}}) -> {[], Lane};
take_if_slow(Lane, Hold) -> take_while(fun(Held) -> is_ready(Held, Hold) end, Lane).

%% @doc The letter of `held_too_long' must still be held.
-spec handle(event(), hold()) -> {[effect()], hold()}.
handle({awaited, Node, More}, #hold{node = Node, wait = Wait} = Before) ->
    %% The answer to an earlier hold may have been taken for this one.
    Later = case Wait of #wait{later = Writes} -> Writes; none -> none end,
    Awaited = maps:merge(Before#hold.awaited, More),
    {Waits, Hold} = await(Later, Before#hold{awaited = Awaited, wait = none}),
    maps:fold(fun release/3, {Waits, Hold}, Hold#hold.keys);
handle({slow_wait, Writes}, #hold{wait = #wait{writes = Writes} = Wait, keys = Keys} = Hold) ->
    maps:fold(fun release/3, {[], Hold#hold{wait = Wait#wait{is_slow = true}}}, Keys);
handle({held_too_long, Id, Key, Caller}, Hold) ->
    {Earlier, Rest} = take_while(fun({_, Other, _}) -> Other =/= Id end, lane(Key, Caller, Hold)),
    {{value, Overdue}, Later} = queue:out(Rest),
    {Ready, Lane} = take_if_slow(Later, Hold),
    {leave(Earlier ++ [Overdue | Ready]), set_lane(Key, Caller, Lane, Hold)};
handle(_Outdated, Hold) ->
    {[], Hold}.

-spec await(writes() | none, hold()) -> {[effect()], hold()}.
await(Writes, #hold{node = Node, wait = Wait} = Hold) ->
    case {is_due(Writes, Hold), Wait} of
        {false, _} ->
            {[], Hold};
        {true, none} ->
            {[{await, Node, Writes}, {remind, ?SLOW_MS, {slow_wait, Writes}}],
             Hold#hold{wait = #wait{writes = Writes}}};
        {true, #wait{later = Later}} ->
            {[], Hold#hold{wait = Wait#wait{later = remora_barrier:merge(Writes, Later)}}}
    end.

-spec release(Key :: term(), lanes(), {[effect()], hold()}) -> {[effect()], hold()}.
release(Key, Lanes, {Effects, Before}) ->
    Limit = first_to_stay(Lanes, Before),
    CanLeave = fun({Arrival, _, _} = Held) -> Arrival < Limit andalso is_ready(Held, Before) end,
    Release = fun(Caller, Lane, {Leaving, Hold}) ->
                      {Taken, Rest} = take_while(CanLeave, Lane),
                      {Taken ++ Leaving, set_lane(Key, Caller, Rest, Hold)}
              end,
    {Leaving, Hold} = maps:fold(Release, {[], Before}, Lanes),
    {leave(lists:keysort(1, Leaving)) ++ Effects, Hold}.

%% No letter of any caller passes this one.
-spec first_to_stay(lanes(), hold()) -> Arrival :: non_neg_integer() | infinity.
first_to_stay(Lanes, #hold{wait = #wait{is_slow = false}} = Hold) ->
    Letters = lists:flatmap(fun queue:to_list/1, maps:values(Lanes)),
    lists:min([infinity | [Arrival || {Arrival, _, _} = Held <- Letters, not is_ready(Held, Hold)]]);
first_to_stay(_Lanes, _Hold) ->
    infinity.

-spec take_while(fun((held()) -> boolean()), lane()) -> {[held()], lane()}.
take_while(IsTaken, Lane) ->
    case [Held || {value, Held} <- [queue:peek(Lane)], IsTaken(Held)] of
        [First] ->
            {Taken, Rest} = take_while(IsTaken, queue:drop(Lane)),
            {[First | Taken], Rest};
        [] ->
            {[], Lane}
    end.

-spec leave([held()]) -> [effect()].
leave(Letters) -> [{leave, Id} || {_, Id, _} <- Letters].

-spec lane(Key :: term(), Caller :: pid(), hold()) -> lane().
lane(Key, Caller, #hold{keys = Keys}) -> maps:get(Caller, maps:get(Key, Keys, #{}), queue:new()).

-spec set_lane(Key :: term(), Caller :: pid(), lane(), hold()) -> hold().
set_lane(Key, Caller, Lane, #hold{keys = Keys} = Hold) ->
    Lanes = put_unless(queue:is_empty(Lane), Caller, Lane, maps:get(Key, Keys, #{})),
    Hold#hold{keys = put_unless(map_size(Lanes) =:= 0, Key, Lanes, Keys)}.

-spec put_unless(IsEmpty :: boolean(), Key, Value, #{Key => Value}) -> #{Key => Value}.
put_unless(true, Key, _Value, Map) -> maps:remove(Key, Map);
put_unless(false, Key, Value, Map) -> Map#{Key => Value}.

-spec is_ready(held(), hold()) -> boolean().
is_ready({_Arrival, _Id, Writes}, Hold) -> not is_due(Writes, Hold).

-spec is_due(writes() | none, hold()) -> boolean().
is_due(Writes, #hold{node = Node, awaited = Awaited}) ->
    remora_barrier:is_due(Writes, Node, Awaited).
