%%% @doc What a key's running process has been given, and what it is doing, as a pure state machine.
%%%
%%% ```
%%%          offer            the hook, or `sent'            at_rest, or seen idle
%%%   none --------> offered ---------------------> taken ------------------------> none
%%%     |               | declined, or overtaken                                     ^
%%%     |               +-------------------------> busy ----------------------------+
%%%     +------ check ----------------------------> checking ------------------------+
%%% '''
%%%
%%% An idle process is offered one message. While it is occupied, it is looked at from time to time,
%%% and the mode decides on a {@link remora_entity_loan}: `direct' lends every message, and `queue'
%%% lends only to a process whose other work crowds them out ({@link remora_entity_crowding}).
%%% @private
-module(remora_entity_delivery).

-export([new/1, reset/1, offer/3, check/2, handle/4, served/3, rest/2, attend/4, recall/3]).
-export([end_call/3, update/2, hurry/3, lift_pace/1, locate/2, give_up/1]).
-export([is_occupied/1, lent/1, current/1, entries/1, unread/1, busy_time/2, obstacle/1]).
-export([backlog/2, cause_of_loss/1]).
-export_type([delivery/0, mode/0, event/0, outcome/0, situation/0]).

-include("remora_entity.hrl").

-type mode() :: queue | direct.
-type order() :: remora_entity_mailbox:order().
%% The entries in events have been decoded.
-type event() :: {posted, #entry{}, Message :: term()} | sent | {sent_behind, Message :: term()}
               | {declined, #entry{}, remora_entity_mailbox:sight()} | {rejected, Why :: term()}
               | {answered, Ticket :: non_neg_integer()}
               | {taken | at_rest, LastTaken :: non_neg_integer()}
               | {seen, remora_entity_mailbox:sight()}
               | {lent, [{#entry{}, {ok, Message :: term()} | {error, Why :: binary()}}]}
               | {paused, remora_entity_hook:pause(), Mailbox :: [term()], reference() | none}.
-type outcome() :: {order, order()}
                 | delivered | used % The process has got a message, and has taken one.
                 | {handled, #entry{}, ServiceMs :: non_neg_integer() | unknown}
                 | {written_off, [#entry{}]}
                 | {returned, #entry{}} | {expired, [#entry{}, ...]}
                 | {refused, #entry{}, Why :: term()}
                 | {checked, Postponed :: non_neg_integer()}.
%% A stop that is `deferred' needs later messages, and an `own' one follows the current message.
-type situation() :: #{gate := remora_entity_queue:gate(), queue := remora_entity_queue:queue(),
                       stop := none | pending | deferred | own, used_at := integer(),
                       was_used := boolean()}.
-type result() :: {[outcome()], delivery()}.

-define(LOCATE_MS, 100).       % The lookup of a `via' name waits this long for earlier messages.
-define(FIRST_FOLLOW_MS, 100). % Until then, a server may be busy with its start.
-define(LOOK_MAX_MS, 100).
-define(LEISURELY_LOOK_MS, 20).
-define(COPIES_PER_MS, 25).    % It bounds the share of time that copying a long loan takes.

-record(delivery, {
    mode :: mode(),
    crowding = remora_entity_crowding:new() :: remora_entity_crowding:crowding(),
    work = none :: {offered | taken, #entry{}, SinceMs :: integer()}
                 | {busy | checking, none, SinceMs :: integer()} | none,
    loan = remora_entity_loan:new() :: remora_entity_loan:loan(),
    %% The process will report the end of its work.
    is_followed = false :: boolean(),
    %% It grows with each piece of work, and marks the answer that ends it.
    ticket = 1 :: pos_integer(),
    %% The actor has got the marker of this ticket together with its offer.
    marked = none :: pos_integer() | none,
    is_plain = false :: boolean(),
    seen = none :: {Activity :: term(), AtMs :: integer()} | none,
    looked_at = never :: integer() | never,
    audited_at = never :: integer() | never,
    pace = remora_entity_pace:new() :: remora_entity_pace:pace(),
    %% The sender of this entry will use the pid, and must not overtake its earlier messages.
    locating = none :: {Number :: pos_integer(), SinceMs :: integer()} | none
}).
-opaque delivery() :: #delivery{}.

-spec new(mode()) -> delivery().
new(Mode) -> #delivery{mode = Mode}.

%% @doc The delivery for the key's next process.
-spec reset(delivery()) -> delivery().
reset(#delivery{mode = Mode}) -> new(Mode).

%% @doc Why the unread entries are in the mailbox. Either mode gives the process its `next' message.
-spec cause_of_loss(delivery()) -> remora_entity_log:exposure().
cause_of_loss(#delivery{is_plain = true}) -> plain;
cause_of_loss(#delivery{mode = queue}) -> next;
cause_of_loss(Delivery) -> case lent(Delivery) of 0 -> next; _ -> direct end.

-spec is_occupied(delivery()) -> boolean().
is_occupied(#delivery{work = Work} = Delivery) -> Work =/= none orelse lent(Delivery) > 0.

-spec lent(delivery()) -> non_neg_integer().
lent(#delivery{loan = Loan}) -> remora_entity_loan:count(Loan).

%% @doc How many messages wait in the mailbox, and how long the oldest has waited.
-spec backlog(NowMs :: integer(), delivery()) -> {non_neg_integer(), Ms :: non_neg_integer()}.
backlog(Now, #delivery{loan = Loan}) ->
    case remora_entity_loan:awaited(Loan) of
        0 -> {0, 0};
        Count -> {Count, Now - (remora_entity_loan:oldest(Loan))#entry.arrived_at}
    end.

%% @doc The work in progress: a routed message, or something else.
-spec current(delivery()) -> #entry{} | other | none.
current(#delivery{work = {taken, Entry, _}}) -> Entry;
current(#delivery{work = {Stage, _, _}}) when Stage =/= offered -> other;
current(#delivery{}) -> none.

%% @doc The entries that the process may or may not have taken.
-spec unread(delivery()) -> [#entry{}].
unread(#delivery{work = Work, loan = Loan}) ->
    [Entry || {offered, Entry, _} <- [Work]] ++ remora_entity_loan:entries(Loan).

-spec entries(delivery()) -> [#entry{}].
entries(Delivery) -> [Entry || #entry{} = Entry <- [current(Delivery)]] ++ unread(Delivery).

%% @doc How long the process has made no progress.
-spec busy_time(NowMs :: integer(), delivery()) -> non_neg_integer().
busy_time(Now, #delivery{work = {_, _, At}}) -> Now - At;
busy_time(Now, #delivery{loan = Loan} = Delivery) ->
    case lent(Delivery) of 0 -> 0; _ -> Now - remora_entity_loan:since(Loan) end.

%% @doc It changes whenever the process makes progress.
-spec obstacle(delivery()) -> {handling, pos_integer()} | {lent, integer()} | checking | none.
obstacle(#delivery{work = {_, #entry{number = Number}, _}}) ->
    {handling, Number};
obstacle(#delivery{work = Work, loan = Loan} = Delivery) ->
    case lent(Delivery) of
        0 when Work =:= none -> none;
        0 -> checking;
        _ -> {lent, remora_entity_loan:since(Loan)}
    end.

%% ---- What the key does -------------------------------------------------------------------------

-spec offer(#entry{}, NowMs :: integer(), delivery()) -> result().
offer(Entry, Now, Delivery) ->
    {[{order, {offer, Entry}}],
     Delivery#delivery{work = {offered, Entry, Now}, is_followed = true, seen = none,
                       ticket = Delivery#delivery.ticket + 1, looked_at = last_look(Now, Delivery)}}.

%% @doc Finds out whether the process has work left. It is answered by `checked'.
-spec check(NowMs :: integer(), delivery()) -> result().
check(Now, Delivery) ->
    {[{order, check}],
     Delivery#delivery{work = {checking, none, Now}, is_followed = false, looked_at = Now,
                       ticket = Delivery#delivery.ticket + 1}}.

%% @doc Nothing waits. The first look installs the hook, which has to see all that a state machine
%% postpones.
-spec rest(NowMs :: integer(), delivery()) -> result().
rest(Now, #delivery{looked_at = never} = Delivery) -> look(never, Now, Delivery);
rest(Now, Delivery) -> {[], note(caught_up, Now, Delivery)}.

-spec end_call(remora_entity_inbox:ref(), NowMs :: integer(), delivery()) -> delivery().
end_call(Ref, Now, #delivery{work = {Stage, #entry{ref = Ref, mode = {call, _}} = Entry, At}} = Old) ->
    Old#delivery{work = {Stage, Entry#entry{mode = {call, Now}}, At}};
end_call(Ref, _Now, #delivery{loan = Loan} = Delivery) ->
    Delivery#delivery{loan = remora_entity_loan:end_call(Ref, Loan)}.

-spec update(fun((#entry{}) -> #entry{}), delivery()) -> delivery().
update(Change, #delivery{work = Work, loan = Loan} = Delivery) ->
    Delivery#delivery{loan = remora_entity_loan:update(Change, Loan),
                      work = case Work of
                                 {Stage, #entry{} = Entry, At} -> {Stage, Change(Entry), At};
                                 _ -> Work
                             end}.

%% @doc The entries before this one are lent unless the process takes them soon.
-spec hurry(Number :: pos_integer(), NowMs :: integer(), delivery()) -> delivery().
hurry(_Number, _Now, #delivery{mode = queue} = Delivery) ->
    Delivery;
hurry(Number, _Now, #delivery{locating = {_, Since}} = Delivery) ->
    Delivery#delivery{locating = {Number, Since}};
hurry(Number, Now, Delivery) ->
    Delivery#delivery{locating = {Number, Now}}.

%% @doc From now on, each look shows whether the process has taken some of its loan.
-spec lift_pace(delivery()) -> delivery().
lift_pace(#delivery{pace = Pace} = Delivery) -> Delivery#delivery{pace = remora_entity_pace:lift(Pace)}.

%% @doc The sender of this entry gets the pid.
-spec locate(Number :: pos_integer(), delivery()) -> delivery().
locate(Number, #delivery{loan = Loan, locating = Locating} = Delivery) ->
    Delivery#delivery{loan = remora_entity_loan:pin(Loan),
                      locating = case Locating of {Last, _} when Last > Number -> Locating; _ -> none end}.

%% @doc The unread entries have been reported, and can no longer return.
-spec give_up(delivery()) -> delivery().
give_up(#delivery{work = {offered, _, _}} = Delivery) -> reset(Delivery);
give_up(#delivery{work = Work} = Delivery) -> (reset(Delivery))#delivery{work = Work}.

%% ---- What the process has done -----------------------------------------------------------------

-spec handle(event(), situation(), NowMs :: integer(), delivery()) -> result().
handle({at_rest, Number}, _Situation, Now, Delivery) ->
    then(taken(Number, Now, Delivery), fun(Taken) -> finish(Now, Taken) end);
%% A look may have found the process idle before its answer was read.
handle({answered, Ticket}, _Situation, Now, #delivery{ticket = Ticket, is_followed = true} = Old) ->
    finish(Now, Old);
handle({answered, _Outdated}, _Situation, _Now, Delivery) ->
    {[], Delivery};
handle({taken, Number}, _Situation, Now, Delivery) ->
    taken(Number, Now, Delivery);
%% The confirmation waits for the actor. The marker goes first, or what the actor sends itself would
%% count as part of this message.
handle({posted, Entry, Message}, #{queue := Queue, was_used := WasUsed}, _Now,
       #delivery{work = {offered, _, At}, ticket = Ticket} = Before) ->
    Old = Before#delivery{work = {offered, Entry, At}},
    Confirm = {order, {confirm, Message}},
    case WasUsed andalso remora_entity_queue:count(Queue) > 0 andalso Old#delivery.mode =:= queue of
        true -> {[{order, {follow, Ticket}}, Confirm], Old#delivery{marked = Ticket}};
        false -> {[Confirm], Old}
    end;
%% An actor that has kept the next message waiting is not suspended, so it needs no look.
handle(sent, #{queue := Queue}, Now, #delivery{work = {offered, #entry{number = Number}, _}} = Old) ->
    Seen = case remora_entity_queue:count(Queue) of 0 -> none; _ -> {busy, Now} end,
    taken(Number, Now, Old#delivery{is_followed = Old#delivery.marked =:= Old#delivery.ticket, seen = Seen});
%% The actor may have handled it and exited already, which is no failed start.
handle({sent_behind, Message}, Situation, Now, #delivery{work = {offered, Entry, _}} = Delivery) ->
    Busy = Delivery#delivery{work = {busy, none, Now}, is_followed = false},
    then({[used], Busy}, fun(Used) -> handle({lent, [{Entry, {ok, Message}}]}, Situation, Now, Used) end);
handle({rejected, Why}, _Situation, _Now, #delivery{work = {offered, Entry, _}} = Delivery) ->
    {[{refused, Entry, Why}], Delivery#delivery{work = none}};
handle({declined, Entry, Sight}, Situation, Now, #delivery{work = {offered, _, _}} = Delivery) ->
    Busy = Delivery#delivery{work = {busy, none, Now}, is_followed = false},
    then({[{returned, Entry}], Busy}, fun(Declined) -> seen(Sight, Situation, Now, Declined) end);
handle({seen, Sight}, Situation, Now, Delivery) ->
    seen(Sight, Situation, Now, Delivery);
handle({lent, Results}, _Situation, Now, #delivery{loan = Loan, pace = Pace} = Delivery) ->
    Items = [{Entry, Message} || {Entry, {ok, Message}} <- Results],
    {[delivered | [{refused, Entry, {bad_message, Why}} || {Entry, {error, Why}} <- Results]],
     note(lent, Now, Delivery#delivery{loan = remora_entity_loan:add(Items, Now, Loan),
                                       pace = remora_entity_pace:lend(Pace)})};
handle({paused, Why, Mailbox, Alias}, _Situation, Now, Delivery) ->
    Audited = then(find_offer(Mailbox, Now, Delivery), fun(Found) -> audit(Mailbox, Now, Found) end),
    then(Audited, fun(Paused) -> take_back(Why, Alias, Now, Paused) end).

%% @doc The event `at_rest', if it ends the offered message and nothing is lent.
-spec served(LastTaken :: non_neg_integer(), NowMs :: integer(), delivery()) ->
    {#entry{}, delivery()} | none.
served(Number, Now, Delivery) ->
    case {taken(Number, Now, Delivery), lent(Delivery)} of
        {{[used], Taken}, 0} ->
            {[{handled, Entry, _}], Finished} = finish(Now, Taken),
            {Entry, Finished};
        _ ->
            none
    end.

taken(Number, Now, #delivery{work = {offered, #entry{number = Number} = Entry, At}} = Delivery) ->
    Loan = remora_entity_loan:unpin(Delivery#delivery.loan),
    {[used], note(taken, Now, Delivery#delivery{work = {taken, Entry, At}, loan = Loan})};
taken(_Earlier, _Now, Delivery) ->
    {[], Delivery}.

finish(Now, #delivery{work = {taken, Entry, At}} = Delivery) ->
    Ms = Now - At,
    {[{handled, Entry, Ms}], note({finished, routed, Ms}, Now, Delivery#delivery{work = none})};
finish(_Now, #delivery{work = {offered, _, _}} = Delivery) ->
    {[], Delivery};
finish(Now, #delivery{work = {busy, _, At}} = Delivery) ->
    {[], note({finished, other, Now - At}, Now, Delivery#delivery{work = none})};
finish(_Now, Delivery) ->
    {[], Delivery#delivery{work = none}}.

note(Event, Now, #delivery{mode = queue, crowding = Crowding} = Delivery) ->
    Delivery#delivery{crowding = remora_entity_crowding:note(Event, Now, Crowding)};
note(_Event, _Now, #delivery{mode = direct} = Delivery) ->
    Delivery.

note_sight(#{is_overtaken := true}, Now, Delivery) -> note(overtaken, Now, Delivery);
note_sight(_Sight, _Now, Delivery) -> Delivery.

seen(#{activity := Activity, taken := Number} = Sight, Situation, Now, Before) ->
    Noted = note_sight(Sight, Now, Before),
    Steps = [fun(Delivery) -> audit(Mailbox, Now, Delivery) end || #{messages := Mailbox} <- [Sight]]
        ++ [fun(Delivery) -> conclude(Sight, Situation, Now, pace(Sight, Now, Delivery)) end],
    IsPlain = is_tuple(Activity) orelse (Activity =:= gone andalso Before#delivery.is_plain),
    Seen = Noted#delivery{seen = {Activity, Now}, is_plain = IsPlain},
    lists:foldl(fun(Step, Result) -> then(Result, Step) end, taken(Number, Now, Seen), Steps).

pace(Sight, Now, #delivery{pace = Pace} = Delivery) ->
    Delivery#delivery{pace = remora_entity_pace:note(Sight, Delivery#delivery.loan, Now, Pace)}.

conclude(#{activity := idle, postponed := Count}, _, Now, #delivery{work = {checking, _, _}} = Old) ->
    {[{checked, Count}], note(idle, Now, Old#delivery{work = none})};
conclude(#{activity := idle}, Situation, Now, #delivery{work = {offered, Entry, _}} = Delivery) ->
    handle({at_rest, Entry#entry.number}, Situation, Now, Delivery);
conclude(#{activity := idle}, _Situation, Now, Delivery) ->
    finish(Now, Delivery);
conclude(#{activity := terminating}, _Situation, _Now, #delivery{loan = Loan} = Delivery) ->
    {[], Delivery#delivery{loan = remora_entity_loan:close(Loan)}};
%% A plain process may never look idle.
conclude(#{activity := {plain, Ms}} = Sight, #{used_at := UsedAt} = Situation, Now, Delivery) ->
    case {lent(Delivery), Delivery#delivery.work} of
        {0, {checking, _, _}} when Now - UsedAt >= Ms ->
            conclude(Sight#{activity := idle}, Situation, Now, Delivery);
        {0, {busy, _, At}} when At < Now -> finish(Now, Delivery);
        _ -> {[], Delivery}
    end;
%% A process that is never idle sends itself the steps of a job.
conclude(#{is_overtaken := true}, _Situation, _Now,
         #delivery{work = {checking, _, _}, mode = Mode, crowding = Crowding} = Delivery) ->
    case Mode =:= direct orelse remora_entity_crowding:is_due(Crowding) of
        true -> {[{checked, 1}], Delivery#delivery{work = none}};
        false -> {[], Delivery}
    end;
conclude(_Sight, _Situation, _Now, Delivery) ->
    {[], Delivery}.

audit(Mailbox, Now, #delivery{loan = Before} = Old) ->
    {Taken, Expired, Loan} = remora_entity_loan:audit(Mailbox, Now, Before),
    Overload = [{expired, Expired} || Expired =/= []],
    case Taken of
        [] ->
            {Overload, Old#delivery{loan = Loan}};
        _ ->
            {First, Delivery} = finish(Now, Old#delivery{loan = Loan}),
            {[used | First] ++ [{handled, Entry, unknown} || Entry <- Taken] ++ Overload, Delivery}
    end.

find_offer(Mailbox, Now, #delivery{work = {offered, Entry, _}, loan = Loan} = Delivery) ->
    #entry{number = Number, body = {message, Message}} = Entry,
    case lists:member(Message, Mailbox) of
        true -> {[], Delivery#delivery{work = {busy, none, Now},
                                       pace = remora_entity_pace:lend(Delivery#delivery.pace),
                                       loan = remora_entity_loan:add_offered(Entry, Now, Loan)}};
        false -> taken(Number, Now, Delivery)
    end;
find_offer(_Mailbox, _Now, Delivery) ->
    {[], Delivery}.

take_back(Why, Alias, Now, #delivery{loan = Before, mode = Mode} = Old) ->
    {Entries, Messages, Loan} = remora_entity_loan:take_back(Why, Mode =:= direct, Before),
    Delivery = Old#delivery{loan = Loan, seen = none},
    {[{order, {resume, Alias, Messages}} || Alias =/= none] ++ [{returned, Entry} || Entry <- Entries],
     case Entries of
         [_ | _] when Why =:= overtaken -> note(overtaken, Now, Delivery);
         _ -> Delivery
     end}.

%% ---- While the process is occupied -------------------------------------------------------------

%% @doc With `lend', the key orders a loan of so many messages of that sort at most. Nothing is lent
%% without a fresh look, because the process may have begun to exit.
-spec attend(Next :: #entry{} | none, situation(), NowMs :: integer(), delivery()) ->
    {{lend, Limit :: pos_integer() | infinity, any | calls}
     | {wake_at, integer() | infinity}, result()}.
attend(Next, #{queue := Queue} = Situation, Now, #delivery{seen = Seen, loan = Loan} = Delivery) ->
    Need = need(Next, Situation, Now, Delivery),
    Allowance = remora_entity_loan:allowance(Need, remora_entity_queue:is_overloaded(Now, Queue), Now, Loan),
    LookAt = next_look(Next, Situation, Now, Delivery),
    IsUnknown = Seen =:= none andalso Next =/= none andalso not Delivery#delivery.is_followed,
    case Seen of
        {Activity, Now} when Allowance > 0, Activity =/= gone ->
            Lending = remora_entity_loan:begin_round(map_get(gate, Situation), Loan),
            {{lend, Allowance, sort_of(Need)}, {[], Delivery#delivery{loan = Lending}}};
        _ when Seen =:= none orelse element(2, Seen) < Now,
               Allowance > 0 orelse Now >= LookAt orelse IsUnknown ->
            Reading = reading(waiting_for_loan(Next, Allowance, Situation), Now, Delivery),
            {{wake_at, infinity}, look(Reading, Now, Delivery)};
        _ ->
            {{wake_at, max(Now + 1, LookAt)}, wait(Next, Situation, Now, Delivery)}
    end.

sort_of(calls) -> calls;
sort_of(_Need) -> any.

%% A plain process may leave messages in its mailbox for good, which must not prevent its stop.
wait(_Next, #{gate := Gate, stop := Stop}, Now, #delivery{seen = {{plain, Ms}, _}, loan = Loan} = Old) ->
    IsInTheWay = lent(Old) > 0 andalso (Gate =/= open orelse Stop =/= none),
    case IsInTheWay andalso Now - remora_entity_loan:since(Loan) >= Ms of
        true ->
            {Entries, _, Empty} = remora_entity_loan:audit([], Now, Loan),
            {[{written_off, Entries}], Old#delivery{loan = Empty}};
        false ->
            {[], Old}
    end;
wait(Next, #{gate := Gate, stop := Stop} = Situation, Now, Delivery) ->
    then(follow(Next, Situation, Now, Delivery), fun(Old) -> recall(Gate, Stop =:= own, Old) end).

need(none, _Situation, _Now, _Delivery) ->
    none;
need(#entry{number = Number}, #{stop := none}, Now, #delivery{locating = {Last, Since}})
  when Number < Last, Now - Since >= ?LOCATE_MS ->
    order;
need(Next, #{stop := Stop}, Now, #delivery{seen = Seen, mode = Mode} = Delivery) ->
    Activity = case Seen of {Found, _} -> Found; none -> busy end,
    IsEndless = busy_time(Now, Delivery) >= ?ENDLESS_MS,
    IsAllowed = Stop =:= none orelse Stop =:= deferred orelse IsEndless,
    case Activity of
        _ when not IsAllowed -> none;
        {plain, _} -> all;
        _ when Mode =:= direct -> all;
        suspended -> none;
        _ -> remora_entity_crowding:need(Next, Delivery#delivery.crowding)
    end.

%% A stop and a move give up on a process that makes no progress, so they cannot wait for the pace.
waiting_for_loan(_Next, _Allowance, #{gate := Gate, stop := Stop}) when Gate =/= open; Stop =/= none ->
    stop_or_move;
waiting_for_loan(#entry{}, 0, _Situation) -> message;
waiting_for_loan(_Next, _Allowance, _Situation) -> nothing.

%% Each message of a burst causes a look, which must not copy all earlier ones.
reading(Need, Now, #delivery{audited_at = Last, loan = Loan, pace = Pace} = Delivery) ->
    case lent(Delivery) of
        0 -> never;
        Lent when Last =/= never, Now - Last < Lent div ?COPIES_PER_MS -> never;
        _ -> remora_entity_pace:limit(Loan, Need, Now, Pace)
    end.

look(Reading, Now, #delivery{audited_at = Last} = Delivery) ->
    {[{order, {look, Reading}}],
     Delivery#delivery{looked_at = Now, audited_at = case Reading of never -> Last; _ -> Now end}}.

%% The longer something has waited, the less often the process is looked at.
next_look(Next, #{gate := Gate, stop := Stop}, Now, Delivery) ->
    IsCrowded = remora_entity_crowding:is_crowded(Delivery#delivery.crowding),
    Since = case {Next, Delivery} of
                %% Only a look finds the end of this work, such as the first of a new process.
                {#entry{arrived_at = At}, #delivery{work = {busy, _, Began}, is_followed = false}} ->
                    max(At, Began);
                {#entry{arrived_at = At}, _} when not IsCrowded -> At;
                _ -> Now - busy_time(Now, Delivery)
            end,
    Last = max(Since, last_look(Since, Delivery)),
    Pause = min((Last - Since) div 3, ?LOOK_MAX_MS) + lent(Delivery) div ?COPIES_PER_MS,
    case {Next =/= none orelse Stop =/= none orelse Gate =/= open, lent(Delivery), Delivery} of
        {true, _, _} -> Last + 1 + Pause;
        {false, 0, #delivery{is_followed = true}} -> infinity;
        {false, _, _} -> Last + ?LEISURELY_LOOK_MS + Pause
    end.

last_look(Default, #delivery{looked_at = never}) -> Default;
last_look(_Default, #delivery{looked_at = At}) -> At.

%% It may take a system message, which a process that reads its mailbox would find.
follow(Next, #{was_used := WasUsed}, Now,
       #delivery{mode = queue, work = {Stage, _, At}, seen = {busy, Now}, is_followed = false} = Old)
  when Next =/= none orelse Stage =:= checking, WasUsed orelse Now - At >= ?FIRST_FOLLOW_MS ->
    {[{order, {follow, Old#delivery.ticket}}], Old#delivery{is_followed = true}};
follow(_Next, _Situation, _Now, Delivery) ->
    {[], Delivery}.

-spec recall(remora_entity_queue:gate(), IsStopping :: boolean(), delivery()) -> result().
recall(Gate, IsStopping, #delivery{loan = Before} = Delivery) ->
    case remora_entity_loan:recall(Gate, IsStopping, Before) of
        {ok, Loan} -> {[{order, recall}], Delivery#delivery{loan = Loan}};
        error -> {[], Delivery}
    end.

then({First, Before}, Step) ->
    {Then, Delivery} = Step(Before),
    {First ++ Then, Delivery}.
