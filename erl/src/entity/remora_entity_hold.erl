%%% @doc Holds letters back until one owner has their callers' writes, as a pure state machine.
%%%
%%% Later letters for the same key wait behind a held one, and those for other keys pass. One wait
%%% runs at a time, and covers all letters that came before it. Each letter also has its own timer,
%%% so a wait that hangs holds none for longer than {@link remora_barrier} would hold its caller.
%%% @private
-module(remora_entity_hold).

-export([new/1, add/6, handle/2]).
-export_type([hold/0, event/0, effect/0]).

-include("remora_entity.hrl").

-type id() :: integer().
%% A call with little time left takes only its own caller's letters along.
-type event() :: {awaited, node(), remora_barrier:awaited()}
               | {held_too_long, id(), Key :: term(), Along :: pid() | all}.
-type effect() :: {leave, id()}
                | {await, node(), remora_barrier:writes()} % It is answered by `awaited'.
                | {remind, Ms :: non_neg_integer(), event()}.
-type held() :: {id(), Caller :: pid(), remora_barrier:writes() | none}.

%% A call through a `via' name has an unknown timeout, which others' writes must not use up.
-define(UNKNOWN_TIMEOUT_MS, 200).

-record(hold, {
    node :: node(),
    keys = #{} :: #{Key :: term() => queue:queue(held())},
    awaited = #{} :: remora_barrier:awaited(),
    %% The later writes have come since the running wait was asked for.
    wait = none :: {running, Later :: remora_barrier:writes() | none} | none
}).
-opaque hold() :: #hold{}.

-spec new(Owner :: node()) -> hold().
new(Node) -> #hold{node = Node}.

-spec add(#letter{}, remora_entity_outbox:mode(), Caller :: pid(), remora_barrier:writes() | none,
          NowMs :: integer(), hold()) -> {[effect()], hold()} | pass.
add(#letter{id = Id, key = Key}, Mode, Caller, Writes, Now, #hold{keys = Keys} = Before) ->
    IsDue = is_due(Writes, Before),
    case IsDue orelse is_map_key(Key, Keys) of
        true ->
            Queue = queue:in({Id, Caller, Writes}, maps:get(Key, Keys, queue:new())),
            {Effects, Hold} = await(Writes, Before#hold{keys = Keys#{Key => Queue}}),
            {[reminder(Id, Key, Caller, timeout(Mode, IsDue, Now)) | Effects], Hold};
        false ->
            pass
    end.

timeout({call, Deadline}, _IsDue, Now) when is_integer(Deadline) -> max(0, Deadline - Now);
timeout({call, unknown}, false, _Now) -> ?UNKNOWN_TIMEOUT_MS;
timeout(_Mode, _IsDue, _Now) -> infinity.

reminder(Id, Key, Caller, Timeout) ->
    Ms = remora_barrier:limit(Timeout),
    Along = case Ms < remora_barrier:limit(infinity) of true -> Caller; false -> all end,
    {remind, Ms, {held_too_long, Id, Key, Along}}.

%% @doc The letter of `held_too_long' must still be held.
-spec handle(event(), hold()) -> {[effect()], hold()}.
handle({awaited, Node, More}, #hold{node = Node, wait = Wait} = Before) ->
    %% The answer to an earlier hold may have been taken for this one.
    Later = case Wait of {running, Writes} -> Writes; none -> none end,
    Awaited = maps:merge(Before#hold.awaited, More),
    {Effects, Hold} = await(Later, Before#hold{awaited = Awaited, wait = none}),
    maps:fold(fun release/3, {Effects, Hold}, Hold#hold.keys);
handle({awaited, _FormerOwner, _}, Hold) ->
    {[], Hold};
handle({held_too_long, Id, Key, Along}, #hold{keys = Keys} = Before) ->
    {Ids, Rest} = take_until(Id, Along, map_get(Key, Keys)),
    {Effects, Hold} = release(Key, Rest, {[], Before}),
    {[{leave, Taken} || Taken <- Ids] ++ Effects, Hold}.

await(Writes, #hold{node = Node, wait = Wait} = Hold) ->
    case {is_due(Writes, Hold), Wait} of
        {false, _} -> {[], Hold};
        {true, none} -> {[{await, Node, Writes}], Hold#hold{wait = {running, none}}};
        {true, {running, Later}} ->
            {[], Hold#hold{wait = {running, remora_barrier:merge(Writes, Later)}}}
    end.

release(Key, Queue, {Effects, #hold{keys = Keys} = Hold}) ->
    {Leaving, Rest} = take_ready(Queue, Hold),
    {Leaving ++ Effects,
     Hold#hold{keys = case queue:is_empty(Rest) of
                          true -> maps:remove(Key, Keys);
                          false -> Keys#{Key := Rest}
                      end}}.

take_ready(Queue, Hold) ->
    case [Id || {value, {Id, _, Writes}} <- [queue:peek(Queue)], not is_due(Writes, Hold)] of
        [Id] ->
            {Leaving, Rest} = take_ready(queue:drop(Queue), Hold),
            {[{leave, Id} | Leaving], Rest};
        [] ->
            {[], Queue}
    end.

take_until(Last, Along, Queue) ->
    case queue:out(Queue) of
        {{value, {Last, _, _}}, Rest} ->
            {[Last], Rest};
        {{value, {Id, Caller, _} = Held}, Later} ->
            {Ids, Rest} = take_until(Last, Along, Later),
            case Along =:= all orelse Along =:= Caller of
                true -> {[Id | Ids], Rest};
                false -> {Ids, queue:in_r(Held, Rest)}
            end
    end.

is_due(Writes, #hold{node = Node, awaited = Awaited}) ->
    remora_barrier:is_due(Writes, Node, Awaited).
