%%% @doc The pure core that holds the broadcasts for one node, and decides which senders wait.
%%%
%%% One batch is in flight, and the broadcasts that arrive meanwhile form the next ones.
%%%
%%%   current      A sender waits for its delivery if it asked to, and otherwise while the queue
%%%                is crowded.
%%%   late         A batch is overdue, and no sender waits for it.
%%%   recovering   Batches are on time, but the backlog is long. A sender waits for one batch
%%%                if the queue is crowded, so that the backlog shrinks.
%%%
%%% In each status, a sender also waits until its broadcast is within the queue's limit. The queue
%%% refuses nothing, so it exceeds the limit by one broadcast for each sender that waits.
%%% @private
-module(remora_broadcast_queue).

-export([new/0, add/3, take/1, confirm/1, overdue/1, stop_waiting/2, fail/2, is_empty/1,
         count/1]).

-export_type([queue/0, broadcast/0, run/0, step/0]).

-define(BYTES_MAX, (64 bsl 20)).
-define(CROWDED_BYTES, (32 bsl 20)).
-define(BATCH_BYTES, (1 bsl 20)).
-define(BATCH_DELIVERIES, 50_000).
-define(OVERHEAD_BYTES, 128). % This stands for the bookkeeping of one broadcast.

%% The members are in the external term format, and `bytes' is the size of the message.
-type broadcast() :: #{id := term(), sender := term(), group := term(), members := binary(),
                       count := pos_integer(), message := term(), bytes := pos_integer(),
                       atom() => term()}.
%% Consecutive messages for the same members.
-type run() :: {Group :: term(), Members :: binary(), Messages :: [term()]}.
%% `idle' means that the sender has nothing left in this queue.
-type effect() :: {release, Id :: term()} | {idle, Sender :: term()}.
-type step() :: {[effect()], queue()}.
-type condition() :: {batch, non_neg_integer()} | space | nothing.
%% `End' is the number of bytes that had ever been added with this broadcast.
-type hold() :: {condition(), End :: pos_integer()}.

-record(batch, {runs = [] :: [run()], % Runs and their messages have the newest first.
                bytes = 0 :: non_neg_integer(),
                deliveries = 0 :: non_neg_integer()}).
-record(queue, {status = current :: current | late | recovering,
                flight = none :: none | {on_time | overdue, #batch{}},
                batches = queue:new() :: queue:queue(#batch{}),
                newest = 0 :: non_neg_integer(), % Batches are numbered from 1.
                finished = 0 :: non_neg_integer(),
                bytes = 0 :: non_neg_integer(),
                finished_bytes = 0 :: non_neg_integer(),
                senders = #{} :: #{term() => LastBatch :: pos_integer()},
                held = #{} :: #{Id :: term() => hold()}}).
-opaque queue() :: #queue{}.

-spec new() -> queue().
new() -> #queue{}.

-spec is_empty(queue()) -> boolean().
is_empty(#queue{newest = Newest, finished = Finished}) -> Newest =:= Finished.

%% @doc The number of broadcasts that are not confirmed.
-spec count(queue()) -> non_neg_integer().
count(#queue{flight = none, batches = Batches}) -> count_in(queue:to_list(Batches));
count(#queue{flight = {_, Batch}, batches = Batches}) -> count_in([Batch | queue:to_list(Batches)]).

-spec count_in([#batch{}]) -> non_neg_integer().
count_in(Batches) ->
    lists:sum([length(Messages) || #batch{runs = Runs} <- Batches, {_, _, Messages} <- Runs]).

%% @doc After `held', a later effect releases the broadcast's id.
-spec add(broadcast(), Wait :: boolean(), queue()) -> {held | queued, queue()}.
add(#{id := Id, sender := Sender} = Broadcast, Wait, #queue{senders = Senders} = Before) ->
    {Open, Closed, Number} = open_batch(Before),
    Batch = append(Broadcast, Open),
    Queue = Before#queue{batches = queue:in(Batch, Closed), newest = Number,
                         bytes = Before#queue.bytes + Batch#batch.bytes - Open#batch.bytes,
                         senders = Senders#{Sender => Number}},
    Hold = {condition(Wait, Queue), Queue#queue.finished_bytes + Queue#queue.bytes},
    case is_over(Hold, Queue) of
        true -> {queued, Queue};
        false -> {held, Queue#queue{held = (Queue#queue.held)#{Id => Hold}}}
    end.

%% What the sender of the newest broadcast waits for.
-spec condition(Wait :: boolean(), queue()) -> condition().
condition(Wait, #queue{status = Status, newest = Newest, finished = Finished} = Queue) ->
    case {Status, is_crowded(Queue)} of
        {current, _} when Wait -> {batch, Newest};
        {current, true} -> space;
        {recovering, true} -> {batch, Finished + 1};
        _ -> nothing
    end.

-spec open_batch(queue()) -> {#batch{}, Others :: queue:queue(#batch{}), Number :: pos_integer()}.
open_batch(#queue{batches = Batches, newest = Newest}) ->
    case queue:out_r(Batches) of
        {{value, #batch{bytes = Bytes, deliveries = Deliveries} = Batch}, Others}
          when Bytes < ?BATCH_BYTES, Deliveries < ?BATCH_DELIVERIES -> {Batch, Others, Newest};
        _ -> {#batch{}, Batches, Newest + 1}
    end.

-spec append(broadcast(), #batch{}) -> #batch{}.
append(#{group := Group, members := Members, count := Count, message := Message, bytes := Size},
       #batch{runs = Before, bytes = Bytes, deliveries = Deliveries}) ->
    {Runs, RunBytes} =
        case Before of
            [{Group, Members, Messages} | Older] ->
                {[{Group, Members, [Message | Messages]} | Older], 0};
            _ ->
                {[{Group, Members, [Message]} | Before], erlang:external_size({Group, Members})}
        end,
    #batch{runs = Runs, deliveries = Deliveries + Count,
           bytes = Bytes + RunBytes + Size + ?OVERHEAD_BYTES}.

-spec is_crowded(queue()) -> boolean().
is_crowded(#queue{bytes = Bytes}) -> Bytes > ?CROWDED_BYTES.

%% @doc Returns the next batch, unless one is in flight.
-spec take(queue()) -> {[run()], queue()} | none.
take(#queue{flight = none, newest = Newest, finished = Finished} = Queue) when Newest > Finished ->
    {{value, #batch{runs = Runs} = Batch}, Batches} = queue:out(Queue#queue.batches),
    {[{Group, Members, lists:reverse(Newer)} || {Group, Members, Newer} <- lists:reverse(Runs)],
     Queue#queue{flight = {on_time, Batch}, batches = Batches}};
take(_) ->
    none.

%% @doc The batch in flight has been delivered.
-spec confirm(queue()) -> step().
confirm(#queue{flight = {Timing, Batch}, finished = Finished, bytes = Bytes} = Queue) ->
    Status = case {Timing, Queue#queue.newest - Finished - 1} of
                 {_, 0} -> current;
                 {overdue, _} -> late;
                 {on_time, Left} when Left =:= 1; Queue#queue.status =:= current -> current;
                 {on_time, _} -> recovering
             end,
    settle(Queue#queue{status = Status, flight = none, finished = Finished + 1,
                       bytes = Bytes - Batch#batch.bytes,
                       finished_bytes = Queue#queue.finished_bytes + Batch#batch.bytes}).

%% @doc The batch in flight has taken too long.
-spec overdue(queue()) -> step().
overdue(#queue{flight = {_, Batch}} = Queue) ->
    settle(waive(Queue#queue{status = late, flight = {overdue, Batch}})).

%% @doc A sender has waited too long. If that was for its delivery, the backlog is the cause.
-spec stop_waiting(Id :: term(), queue()) -> step().
stop_waiting(Id, #queue{held = Held, finished = Finished} = Queue) ->
    case Held of
        #{Id := {{batch, Number}, _}} when Number > Finished ->
            settle(waive(Queue#queue{status = recovering}));
        #{} ->
            {[], Queue}
    end.

%% Only the limit holds these senders afterwards.
-spec waive(queue()) -> queue().
waive(#queue{held = Held} = Queue) ->
    Queue#queue{held = maps:map(fun(_, {_, End}) -> {nothing, End} end, Held)}.

%% @doc Gives up the batch in flight, or all. A part of it may have arrived, so it is not repeated.
-spec fail(in_flight | all, queue()) -> {Broadcasts :: non_neg_integer(), step()}.
fail(_, #queue{flight = none} = Queue) ->
    {0, {[], Queue}};
fail(in_flight, #queue{flight = {_, Batch}} = Queue) ->
    {count_in([Batch]), confirm(Queue)};
fail(all, #queue{newest = Newest, senders = Senders, held = Held} = Queue) ->
    Added = Queue#queue.finished_bytes + Queue#queue.bytes,
    {count(Queue), settle(#queue{newest = Newest, finished = Newest, finished_bytes = Added,
                                 senders = Senders, held = Held})}.

-spec settle(queue()) -> step().
settle(#queue{finished = Finished, senders = Senders, held = Held} = Queue) ->
    Idle = [Sender || {Sender, Last} <- maps:to_list(Senders), Last =< Finished],
    Over = [{End, Id} || {Id, {_, End} = Hold} <- maps:to_list(Held), is_over(Hold, Queue)],
    Free = [Id || {_, Id} <- lists:sort(Over)],
    {[{idle, Sender} || Sender <- Idle] ++ [{release, Id} || Id <- Free],
     Queue#queue{senders = maps:without(Idle, Senders), held = maps:without(Free, Held)}}.

%% Only earlier broadcasts count against the limit, so later senders cannot starve this one.
-spec is_over(hold(), queue()) -> boolean().
is_over({Condition, End}, #queue{finished_bytes = Finished} = Queue) ->
    End - Finished =< ?BYTES_MAX andalso is_met(Condition, Queue).

-spec is_met(condition(), queue()) -> boolean().
is_met(nothing, _) -> true;
is_met({batch, Number}, #queue{finished = Finished}) -> Number =< Finished;
is_met(space, Queue) -> not is_crowded(Queue).
