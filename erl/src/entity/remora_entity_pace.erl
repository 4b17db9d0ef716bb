%%% @doc Decides when a mailbox that has more than the loan is worth a copy, as a pure data structure.
%%%
%%% The VM shows a mailbox only as a whole. While the lent messages wait behind direct ones, a copy
%%% costs much and tells nothing. So it is made when the process has done enough work to have got
%%% through those, and otherwise at a fixed rate of bytes. A late copy delays only the news that a
%%% message was taken: a message returns to the queue at a pause, and never by an old copy.
%%% @private
-module(remora_entity_pace).

-export([new/0, lifted/0, limit/4, allows/3, note/4]).
-export_type([pace/0, limit/0]).

-define(BYTES_PER_MS, 250).
-define(PAUSE_MAX_MS, 4_000). % Senders give up on a full queue that has not moved for 5 s.
-define(REDUCTIONS_PER_MESSAGE, 64).

-record(pace, {
    copied_at = none :: integer() | none,
    message_bytes = 40 :: pos_integer(),
    %% These are the reductions of the process as the loan began, and at the last copy.
    work = unknown :: {Began :: non_neg_integer(), Copied :: non_neg_integer()} | unknown
}).
-record(limit, {
    lent :: non_neg_integer(),
    %% The time since the last copy pays for this many other messages.
    others :: non_neg_integer() | infinity,
    work :: {non_neg_integer(), non_neg_integer()} | unknown
}).
-opaque pace() :: #pace{} | lifted.
-type limit() :: never | always | #limit{}.

-spec new() -> pace().
new() -> #pace{}.

%% @doc It allows every copy until the loan has ended.
-spec lifted() -> pace().
lifted() -> lifted.

%% @doc The terms for the next look. The loan has begun, or last made progress, at that time.
-spec limit(Lent :: non_neg_integer(), SinceMs :: integer(), NowMs :: integer(), pace()) -> limit().
limit(_Lent, _Since, _Now, lifted) ->
    always;
limit(Lent, Since, Now, #pace{copied_at = At, message_bytes = Bytes, work = Work}) ->
    Last = case At of none -> Since; _ -> max(At, Since) end,
    Others = case Now - Last of
                 Ms when Ms < ?PAUSE_MAX_MS -> (Ms + 1) * ?BYTES_PER_MS div Bytes;
                 _ -> infinity
             end,
    #limit{lent = Lent, others = Others, work = Work}.

-spec allows(Unread :: non_neg_integer(), remora_entity_mailbox:sight(), limit()) -> boolean().
allows(_Unread, _Sight, always) ->
    true;
allows(Unread, _Sight, #limit{lent = Lent, others = Others}) when Unread - Lent =< Others ->
    true;
allows(Unread, #{activity := Activity, reductions := Now}, #limit{lent = Lent, work = {Began, Copied}}) ->
    case Activity of
        %% A handler that takes a message and waits again passes over all others, at a reduction each.
        receiving -> Now - Copied >= (Unread - Lent) div 2;
        %% A process may need far more for each message, so each copy doubles the work that is due.
        _ -> Now - Began >= max(?REDUCTIONS_PER_MESSAGE * (Unread - Lent), 2 * (Copied - Began))
    end;
allows(_Unread, _Sight, _Limit) ->
    false.

%% @doc Learns from a look, after which so many messages are still lent.
-spec note(remora_entity_mailbox:sight(), Lent :: non_neg_integer(), NowMs :: integer(), pace()) ->
    pace().
note(Sight, 0, Now, lifted) ->
    note(Sight, 0, Now, new());
note(_Sight, _Lent, _Now, lifted) ->
    lifted;
note(#{messages := Mailbox} = Sight, Lent, Now, Pace) when length(Mailbox) > Lent ->
    Pace#pace{copied_at = Now, message_bytes = max(1, erlang:external_size(Mailbox) div length(Mailbox)),
              work = work(Sight, Lent, Pace#pace.work)};
note(Sight, Lent, _Now, Pace) ->
    Pace#pace{work = work(Sight, Lent, Pace#pace.work)}.

work(#{reductions := Now}, Lent, Work) when Lent =:= 0; Work =:= unknown -> {Now, Now};
work(#{reductions := Now, messages := _}, _Lent, {Began, _}) -> {Began, Now};
work(_Sight, 0, _Work) -> unknown;
work(_Sight, _Lent, Work) -> Work.
