%%% @doc Decides when a mailbox that has more than the loan is worth a copy, as a pure data structure.
%%%
%%% The VM shows a mailbox only as a whole. While the lent messages wait behind direct ones, a copy
%%% costs much and tells nothing, so copies are limited to a rate. A queued message that waits for
%%% the end of the loan must not wait for that rate. It gets a copy as soon as the process has done
%%% the least work that could have taken it there.
%%%
%%% A late copy delays only the news that a message was taken. A message returns to the queue at a
%%% pause, and never by an old copy.
%%% @private
-module(remora_entity_pace).

-export([new/0, lift/1, lend/1, limit/4, allows/2, note/4]).
-export_type([pace/0, limit/0, need/0]).

-include("remora_entity.hrl").

-define(WORDS_PER_MS, 2_000).
-define(PAUSE_MAX_MS, 4_000).
%% The last second before senders give up on a full queue has no pace.
-define(IS_LAST_CHANCE(Ms), (Ms >= ?STALLED_MS - 1_000 andalso Ms < ?STALLED_MS)).
-define(MESSAGE_REDUCTIONS_MIN, 10). % The loop of a server or an actor alone takes more.

%% How many messages were ahead of the end of the loan, when the process had done so much work.
-type position() :: {Reductions :: non_neg_integer(), Ahead :: non_neg_integer()}.
%% What waits for the end of the loan.
-type need() :: stop_or_move | message | nothing.

-record(pace, {
    is_lifted = false :: boolean(),
    copied_at = none :: integer() | none,
    %% It begins too low, so that the first copy comes early and corrects it.
    message_words = 4 :: pos_integer(),
    end_of_mailbox = {0, 0} :: position(),
    end_of_loan = {0, 0} :: position()
}).
-record(limit, {
    %% The time since the last copy pays for a mailbox of this length.
    unread :: non_neg_integer(),
    end_of_loan :: position(),
    need :: need()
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
lend(Pace) -> Pace#pace{end_of_loan = Pace#pace.end_of_mailbox}.

%% @doc The terms for the next look.
-spec limit(remora_entity_loan:loan(), need(), NowMs :: integer(), pace()) -> limit().
limit(Loan, Need, Now, #pace{copied_at = At} = Pace) ->
    Since = remora_entity_loan:since(Loan),
    Ms = Now - case At of none -> Since; _ -> max(At, Since) end,
    IsUrgent = Need =:= stop_or_move orelse Pace#pace.is_lifted orelse ?IS_LAST_CHANCE(Now - Since),
    case IsUrgent orelse Ms >= ?PAUSE_MAX_MS of
        true ->
            always;
        false ->
            Paid = (Ms + 1) * ?WORDS_PER_MS div Pace#pace.message_words,
            #limit{unread = remora_entity_loan:count(Loan) + Paid, end_of_loan = Pace#pace.end_of_loan,
                   need = Need}
    end.

-spec allows(remora_entity_mailbox:sight(), limit()) -> boolean().
allows(_Sight, never) ->
    false;
allows(#{unread := Unread, reductions := Reductions},
       #limit{unread = Paid, end_of_loan = {Before, Ahead}, need = Need}) when Unread > Paid ->
    Need =:= message andalso Reductions - Before >= Ahead * ?MESSAGE_REDUCTIONS_MIN;
allows(_Sight, _AlwaysOrPaid) ->
    true.

%% @doc Learns from a look, whose copy the loan has been compared with.
-spec note(remora_entity_mailbox:sight(), remora_entity_loan:loan(), NowMs :: integer(), pace()) -> pace().
note(Sight, Loan, Now, #pace{is_lifted = IsLifted} = Before) ->
    Lent = remora_entity_loan:count(Loan),
    Pace = Before#pace{is_lifted = IsLifted andalso Lent > 0},
    case Sight of
        #{reductions := Reductions, messages := Mailbox} when length(Mailbox) > Lent ->
            Pace#pace{copied_at = Now, message_words = erts_debug:flat_size(Mailbox) div length(Mailbox),
                      end_of_mailbox = {Reductions, length(Mailbox)},
                      end_of_loan = {Reductions, remora_entity_loan:count_ahead(Mailbox, Loan)}};
        #{reductions := Reductions, unread := Unread} ->
            Pace#pace{end_of_mailbox = {Reductions, Unread}};
        #{} ->
            Pace#pace{end_of_mailbox = {0, 0}}
    end.
