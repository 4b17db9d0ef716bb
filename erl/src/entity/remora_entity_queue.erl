%%% @doc The messages that wait for one key, as a pure data structure.
%%%
%%% They leave in the order of arrival, except under overload. The oldest call is then always about
%%% to time out, so the entity would work for nobody. Once a call has timed out here, calls with
%%% little time left are therefore set aside until nothing else waits. A process has one call at a
%%% time, so that keeps the order of each sender.
%%% @private
-module(remora_entity_queue).

-export([new/0, is_at_rest/1, count/1, to_list/1, add/2, remove/2, next/3, take_messages/5]).
-export([cancel/3, extract/2]).
-export([has_backlog/2, is_overloaded/2, note_service_time/2, waiting_time/2]).
-export_type([queue/0, gate/0]).

-include("remora_entity.hrl").

%% A closing shard admits only the entries up to a number, and perhaps those that entities sent.
-type gate() :: open | {UpTo :: non_neg_integer(), FromEntities :: none | calls | all}.

%% Overload is assumed for this many times as long as the failed call has waited.
-define(OVERLOAD_TIMEOUTS, 20).

-record(overload, {
    until :: integer(),
    %% Calls have timed out after these times, which stand in for deadlines that are unknown.
    shortest :: non_neg_integer(),
    longest :: non_neg_integer(),
    service_time = 0 :: non_neg_integer()
}).
-record(queue, {
    waiting = gb_trees:empty() :: gb_trees:tree(pos_integer(), #entry{}),
    set_aside = gb_trees:empty() :: gb_trees:tree(pos_integer(), #entry{}),
    calls = #{} :: #{remora_entity_inbox:ref() => #entry{}},
    %% Every gate admits the entries up to this one, because no other owner could get it.
    last_kept = 0 :: non_neg_integer(),
    overload = none :: #overload{} | none
}).
-opaque queue() :: #queue{}.

-spec new() -> queue().
new() -> #queue{}.

%% @doc It is empty, and has seen no overload lately.
-spec is_at_rest(queue()) -> boolean().
is_at_rest(#queue{waiting = Waiting, overload = none}) -> gb_trees:is_empty(Waiting);
is_at_rest(#queue{}) -> false.

-spec count(queue()) -> non_neg_integer().
count(#queue{waiting = Waiting, overload = none}) ->
    gb_trees:size(Waiting);
count(#queue{waiting = Waiting, set_aside = SetAside}) ->
    gb_trees:size(Waiting) + gb_trees:size(SetAside).

-spec waiting_time(NowMs :: integer(), queue()) -> non_neg_integer().
waiting_time(Now, #queue{waiting = Waiting, set_aside = SetAside}) ->
    lists:max([0 | [Now - At || #entry{arrived_at = At} <- [oldest(Waiting), oldest(SetAside)]]]).

-spec to_list(queue()) -> [#entry{}].
to_list(#queue{waiting = Waiting, set_aside = SetAside}) ->
    gb_trees:values(SetAside) ++ gb_trees:values(Waiting).

%% @doc An entry that is added again returns to its old place.
-spec add(#entry{}, queue()) -> queue().
add(#entry{number = Number, ref = Ref, mode = Mode} = Entry, #queue{calls = Calls} = Before) ->
    Queue = Before#queue{waiting = gb_trees:insert(Number, Entry, Before#queue.waiting)},
    case Mode of
        send -> Queue;
        kept -> Queue#queue{last_kept = max(Number, Queue#queue.last_kept)};
        _ -> Queue#queue{calls = Calls#{Ref => Entry}}
    end.

-spec remove(#entry{}, queue()) -> queue().
remove(#entry{number = Number, ref = Ref}, Queue) ->
    Queue#queue{waiting = gb_trees:delete_any(Number, Queue#queue.waiting),
                set_aside = gb_trees:delete_any(Number, Queue#queue.set_aside),
                calls = maps:remove(Ref, Queue#queue.calls)}.

%% @doc Removes and returns the entries that satisfy the predicate.
-spec extract(fun((#entry{}) -> boolean()), queue()) -> {[#entry{}], queue()}.
extract(Predicate, Queue) ->
    Entries = lists:filter(Predicate, to_list(Queue)),
    {Entries, lists:foldl(fun remove/2, Queue, Entries)}.

%% @doc Drops a call whose caller no longer waits.
-spec cancel(remora_entity_inbox:ref(), NowMs :: integer(), queue()) -> queue().
cancel(Ref, Now, #queue{calls = Calls} = Queue) ->
    case Calls of
        #{Ref := Entry} -> remove(Entry, note_timeout(Entry, Now, Queue));
        #{} -> Queue
    end.

%% A call that was set aside does not prolong the overload, which would otherwise never end.
note_timeout(#entry{arrived_at = At} = Entry, Now, #queue{overload = none} = Queue) ->
    New = #overload{until = Now, shortest = Now - At, longest = Now - At},
    note_timeout(Entry, Now, Queue#queue{overload = New});
note_timeout(#entry{number = Number, arrived_at = At}, Now, #queue{overload = Known} = Queue) ->
    #overload{until = Before, shortest = Shortest, longest = Longest} = Known,
    Until = case gb_trees:is_defined(Number, Queue#queue.waiting) of
                true -> max(Before, Now + ?OVERLOAD_TIMEOUTS * (Now - At));
                false -> Before
            end,
    Queue#queue{overload = Known#overload{until = Until, shortest = min(Shortest, Now - At),
                                          longest = max(Longest, Now - At)}}.

-spec is_overloaded(NowMs :: integer(), queue()) -> boolean().
is_overloaded(Now, #queue{overload = #overload{until = Until}}) -> Now < Until;
is_overloaded(_Now, #queue{overload = none}) -> false.

-spec note_service_time(Ms :: non_neg_integer() | unknown, queue()) -> queue().
note_service_time(Ms, #queue{overload = Known} = Queue) when Ms =:= unknown; Known =:= none -> Queue;
note_service_time(Ms, #queue{overload = Overload} = Queue) ->
    Queue#queue{overload = Overload#overload{service_time = Ms}}.

%% @doc Whether an entry waits that has to be handled before the shard can move.
-spec has_backlog(UpTo :: non_neg_integer(), queue()) -> boolean().
has_backlog(UpTo, #queue{waiting = Waiting, last_kept = LastKept}) ->
    case oldest(Waiting) of
        #entry{number = Number} -> Number =< max(UpTo, LastKept);
        none -> false
    end.

%% @doc Returns the entry whose turn it is, and leaves it in the queue. Expired calls are dropped.
-spec next(gate(), NowMs :: integer(), queue()) -> {#entry{} | none, queue()}.
next(Gate, Now, Before) ->
    case choose(Gate, Now, Before) of
        {#entry{mode = {call, Deadline}, ref = Ref}, Queue} when is_integer(Deadline),
                                                                 Deadline =< Now ->
            next(Gate, Now, cancel(Ref, Now, Queue));
        Chosen ->
            Chosen
    end.

%% @doc Removes entries in their turn, up to the limit, or one that is not a message of that sort.
-spec take_messages(non_neg_integer() | infinity, any | calls, gate(), NowMs :: integer(), queue()) ->
    {[#entry{}], queue()}.
take_messages(Limit, Sort, Gate, Now, Before) ->
    case next(Gate, Now, Before) of
        {#entry{body = {message, _}, mode = Mode} = Entry, Queue}
          when Limit > 0, Sort =:= any orelse is_tuple(Mode) ->
            Left = min(Limit, count(Queue)) - 1,
            {Entries, Rest} = take_messages(Left, Sort, Gate, Now, remove(Entry, Queue)),
            {[Entry | Entries], Rest};
        {_, Queue} ->
            {[], Queue}
    end.

choose(open, _Now, #queue{overload = none, waiting = Waiting} = Queue) ->
    {oldest(Waiting), Queue};
choose({UpTo, FromEntities}, _Now, #queue{overload = none, waiting = Waiting} = Queue) ->
    case has_backlog(UpTo, Queue) of
        true -> {oldest(Waiting), Queue};
        false -> {from_entity(FromEntities, Queue), Queue}
    end;
choose(open, Now, #queue{overload = #overload{until = Until} = Overload} = Queue) when Now < Until ->
    First = oldest(Queue#queue.set_aside),
    case First =:= none orelse is_late(First, Now, Overload) of
        true -> skip_late(Now, Queue);
        false -> {First, Queue}
    end;
choose(Gate, Now, #queue{set_aside = SetAside} = Queue) ->
    Ordinary = Queue#queue{set_aside = gb_trees:empty(), overload = none},
    choose(Gate, Now, lists:foldl(fun add/2, Ordinary, gb_trees:values(SetAside))).

skip_late(Now, #queue{waiting = Waiting, set_aside = SetAside, overload = Overload} = Queue) ->
    First = oldest(Waiting),
    case First =/= none andalso is_late(First, Now, Overload) of
        true ->
            Number = First#entry.number,
            skip_late(Now, Queue#queue{waiting = gb_trees:delete(Number, Waiting),
                                       set_aside = gb_trees:insert(Number, First, SetAside)});
        false when First =:= none -> {newest(SetAside), Queue};
        false -> {First, Queue}
    end.

%% A quarter of the timeout is left for the network. A call that has clearly outlasted the assumed
%% timeouts has a longer one.
is_late(#entry{mode = {call, unknown}, arrived_at = At} = Entry, Now, Overload) ->
    #overload{shortest = Shortest, longest = Longest} = Overload,
    Now - At < 2 * Longest andalso is_late(Entry#entry{mode = {call, At + Shortest}}, Now, Overload);
is_late(#entry{mode = {call, Deadline}, arrived_at = At}, Now, #overload{service_time = Service})
  when is_integer(Deadline) ->
    Deadline - Now < (Deadline - At) div 4 + Service;
is_late(_Entry, _Now, _Overload) ->
    false.

%% What entities have sent before a call passes with it, so that it overtakes none of them.
from_entity(none, _Queue) ->
    none;
from_entity(calls, #queue{calls = Calls} = Queue) ->
    case lists:keymember(true, #entry.is_from_entity, maps:values(Calls)) of
        true -> from_entity(all, Queue);
        false -> none
    end;
from_entity(all, #queue{waiting = Waiting}) ->
    first_from_entity(gb_trees:next(gb_trees:iterator(Waiting))).

first_from_entity(none) -> none;
first_from_entity({_, #entry{is_from_entity = true} = Entry, _}) -> Entry;
first_from_entity({_, _, Rest}) -> first_from_entity(gb_trees:next(Rest)).

oldest(Tree) ->
    case gb_trees:is_empty(Tree) of
        true -> none;
        false -> element(2, gb_trees:smallest(Tree))
    end.

newest(Tree) ->
    case gb_trees:is_empty(Tree) of
        true -> none;
        false -> element(2, gb_trees:largest(Tree))
    end.
