%%% @doc Decides when a mailbox that has more than the loan is worth a copy, as a pure data structure.
%%%
%%% The VM shows a mailbox only as a whole. While the lent messages wait behind direct ones, a copy
%%% costs much and tells nothing, so copies are limited to a rate. But queued messages may wait for
%%% the end of the loan. One more copy is therefore made when the process has nearly done the work
%%% that gets it there, at the cost for each message that the last copy showed.
%%%
%%% A late copy delays only the news that a message was taken. A message returns to the queue at a
%%% pause, and never by an old copy.
%%% @private
-module(remora_entity_pace).

-export([new/0, lift/1, lend/1, limit/4, allows/2, note/4]).
-export_type([pace/0, limit/0]).

-define(WORDS_PER_MS, 2_000).
-define(PAUSE_MAX_MS, 4_000). % Senders give up on a full queue that has not moved for 5 s.
-define(REDUCTIONS_MIN, 4). % No process takes a message for less.

-type progress() :: {Reductions :: non_neg_integer(), Ahead :: non_neg_integer()}.

-record(pace, {
    is_lifted = false :: boolean(),
    copied_at = none :: integer() | none,
    %% These two begin too low, so that the first copy comes early and corrects them.
    message_words = 4 :: pos_integer(),
    message_reductions = ?REDUCTIONS_MIN :: pos_integer(),
    %% They say how far the process was from the end of the loan: if that had been lent at the last
    %% look, when it was lent, and when that or a copy last told.
    seen = none :: progress() | none,
    began = none :: progress() | none,
    known = {0, 0} :: progress()
}).
-record(limit, {
    %% The time since the last copy pays for a mailbox of this length.
    unread :: non_neg_integer(),
    known :: progress(),
    message_reductions :: pos_integer(),
    is_for_a_receive :: boolean()
}).
-opaque pace() :: #pace{}.
-type limit() :: never | always | #limit{}.

-spec new() -> pace().
new() -> #pace{}.

%% @doc It allows every copy until the loan has ended.
-spec lift(pace()) -> pace().
lift(Pace) -> Pace#pace{is_lifted = true}.

%% @doc More messages have been lent, behind all that the last look counted.
-spec lend(pace()) -> pace().
lend(#pace{seen = none} = Pace) -> Pace#pace{began = none, known = {0, 0}};
lend(#pace{seen = Seen} = Pace) -> Pace#pace{began = Seen, known = Seen}.

%% @doc The terms for the next look.
-spec limit(remora_entity_loan:loan(), IsUrgent :: boolean(), NowMs :: integer(), pace()) -> limit().
limit(Loan, IsUrgent, Now, #pace{copied_at = At} = Pace) ->
    Since = remora_entity_loan:since(Loan),
    Ms = Now - case At of none -> Since; _ -> max(At, Since) end,
    case IsUrgent orelse Pace#pace.is_lifted orelse Ms >= ?PAUSE_MAX_MS of
        true ->
            always;
        false ->
            Paid = (Ms + 1) * ?WORDS_PER_MS div Pace#pace.message_words,
            #limit{unread = remora_entity_loan:count(Loan) + Paid, known = Pace#pace.known,
                   message_reductions = Pace#pace.message_reductions,
                   is_for_a_receive = remora_entity_loan:is_for_a_receive(Loan)}
    end.

-spec allows(remora_entity_mailbox:sight(), limit()) -> boolean().
allows(_Sight, never) ->
    false;
allows(#{unread := Unread, reductions := Reductions, activity := Activity},
       #limit{unread = Paid, known = {Before, Ahead}} = Limit) when Unread > Paid ->
    case Limit#limit.is_for_a_receive orelse Activity =:= receiving of
        %% A handler that takes a message and waits again passes over all others, at a reduction each.
        true -> Reductions - Before >= Ahead div 2;
        false -> Reductions - Before >= Ahead * Limit#limit.message_reductions * 3 div 4
    end;
allows(_Sight, _AlwaysOrPaid) ->
    true.

%% @doc Learns from a look, whose copy the loan has been compared with.
-spec note(remora_entity_mailbox:sight(), remora_entity_loan:loan(), NowMs :: integer(), pace()) -> pace().
note(Sight, Loan, Now, #pace{is_lifted = IsLifted} = Before) ->
    Lent = remora_entity_loan:count(Loan),
    Pace = Before#pace{is_lifted = IsLifted andalso Lent > 0},
    case Sight of
        #{reductions := Reductions, messages := Mailbox} when length(Mailbox) > Lent ->
            Known = {Reductions, remora_entity_loan:count_ahead(Mailbox, Loan)},
            Words = erts_debug:flat_size(Mailbox) div length(Mailbox),
            learn(Known, Pace#pace{copied_at = Now, message_words = Words, known = Known,
                                   seen = {Reductions, length(Mailbox)}});
        #{reductions := Reductions, unread := Unread} ->
            Pace#pace{seen = {Reductions, Unread}};
        #{} ->
            Pace#pace{seen = none}
    end.

-spec learn(progress(), pace()) -> pace().
learn({Reductions, Ahead}, #pace{began = {Before, WereAhead}} = Pace) when Ahead < WereAhead ->
    Pace#pace{message_reductions = max(?REDUCTIONS_MIN, (Reductions - Before) div (WereAhead - Ahead))};
%% One message has taken at least this much.
learn({Reductions, _}, #pace{began = {Before, _}, message_reductions = Cost} = Pace) ->
    Pace#pace{message_reductions = max(Cost, Reductions - Before)};
learn(Known, #pace{began = none} = Pace) ->
    Pace#pace{began = Known}.
