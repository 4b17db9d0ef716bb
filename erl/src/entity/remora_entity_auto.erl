%%% @doc Guesses whether a busy process needs its messages in its mailbox, as a pure data structure.
%%% Only `mailbox => auto' calls it, with the lessons of {@link remora_entity_auto_evidence}.
%%%
%%% A wrong guess costs time, or turns a message that could have outlived an exit into a reported
%%% loss. It never makes remora deliver a message twice.
%%% @private
-module(remora_entity_auto).

-export([new/0, note/3, is_direct/2, is_on_trial/2, need/4, begin_round/3, should_watch/3]).
-export_type([guess/0, lesson/0, wait/0]).

-include("remora_entity.hrl").

%% A `receive' can take `any' message, but a Gleam selector only the `first' one of a subject.
%% The site tells one wait from another.
-type wait() :: {any | first, own | other | unknown, Site :: term()}.
%% The process has `rested' when a callback ends, has `caught_up' when no routed message waits,
%% and is `idle' when it has no work at all.
-type lesson() :: peeked | overtaken | taken | rested | caught_up | idle | recalled
                | {served, Ms :: non_neg_integer()} | {lent, [#entry{}]}
                %% A waiting handler has `received' a lent message, or has `refused' all.
                | {waits, wait()} | received | refused.

%% A handler that waits this long in a `receive' gets a loan. The first wait of a process, and one
%% in another application's code, are more likely for a database.
-define(RECEIVING_MS, 10).
-define(FIRST_RECEIVING_MS, 200).
-define(LATE_MS, 1_000).
-define(WATCH_MS, 10). % A message waits this long before remora watches for peeks.
-define(DIRECT_MS, 1_000).
%% Other work scores two points when it comes first, and a routed message takes one away. So an
%% occasional timer does not add up, but a server that sends itself a message for each call does.
-define(CROWDED, 3).
-define(STARVED_MS, 20). % It must also have had this much more time than the routed messages.
-define(TRIAL_MS, 250).  % A process that takes nothing for this long may want a later message.
-define(SHAPES_MAX, 32).
-define(PORTION_MAX, 1_024).

-record(guess, {
    direct_until = none :: integer() | infinity | none,
    %% A message of a new shape may tell the process to stop, so it is on trial, and ends a loan.
    trial = none :: {Shape :: term()} | next | none,
    familiar = #{} :: #{term() => []} | all,
    crowding = 0 :: non_neg_integer(),
    starved_since = 0 :: integer(),
    credit = 0 :: non_neg_integer(),
    wait = none :: wait() | none,
    %% This wait has had the last loan. The number is the size of a selector's next one.
    borrower = none :: {wait(), {took | lent, pos_integer()} | refused} | none
}).
-opaque guess() :: #guess{}.

-spec new() -> guess().
new() -> #guess{}.

-spec is_direct(NowMs :: integer(), guess()) -> boolean().
is_direct(Now, #guess{direct_until = Until}) -> Until =/= none andalso Now < Until.

-spec is_on_trial(LoanAgeMs :: integer(), guess()) -> boolean().
is_on_trial(Ms, #guess{trial = Trial}) -> is_tuple(Trial) andalso Ms < ?TRIAL_MS.

-spec should_watch(Next :: #entry{} | none, NowMs :: integer(), guess()) -> boolean().
should_watch(none, _Now, _Guess) ->
    false;
should_watch(#entry{arrived_at = At}, Now, Guess) ->
    Now - At >= ?WATCH_MS andalso not is_direct(Now, Guess).

%% @doc What a handler needs that waits in a `receive'.
-spec need(BusyMs :: integer(), CopyingMs :: integer(), WasUsed :: boolean(), guess()) ->
    remora_entity_loan:need().
need(_BusyMs, _CopyingMs, _WasUsed, #guess{wait = {first, _, _} = Wait,
                                           borrower = {Wait, {took, Portion}}}) ->
    {first, Portion};
need(_BusyMs, _CopyingMs, _WasUsed, #guess{wait = {_, unknown, _}}) ->
    none;
need(BusyMs, CopyingMs, WasUsed, #guess{wait = {Takes, _, _}} = Guess) ->
    case BusyMs - patience(WasUsed, Guess) of
        Overdue when Takes =:= first, Overdue >= 0 -> {first, 1};
        Overdue when Overdue >= CopyingMs -> receiving;
        _ -> none
    end.

patience(_WasUsed, #guess{wait = Wait, borrower = {Wait, refused}}) -> ?LATE_MS;
patience(_WasUsed, #guess{wait = Wait, borrower = {Wait, {took, _}}}) -> ?RECEIVING_MS;
patience(_WasUsed, #guess{wait = {_, other, _}}) -> ?LATE_MS;
patience(true, _Guess) -> ?RECEIVING_MS;
patience(false, _Guess) -> ?FIRST_RECEIVING_MS.

%% @doc Returns the test for the entry that ends this round of lending.
-spec begin_round(remora_entity_loan:need(), Lent :: non_neg_integer(), guess()) ->
    {IsLast :: fun((#entry{}) -> boolean()), guess()}.
begin_round(Need, 0, #guess{trial = {_}} = Guess) ->
    begin_round(Need, 0, end_trial(Guess));
begin_round(direct, _Lent, #guess{trial = none} = Guess) ->
    {fun(Entry) -> not is_familiar(Entry, Guess) end, Guess#guess{trial = next}};
begin_round(Need, _Lent, #guess{wait = Wait} = Guess) ->
    Borrower = case Need of
                   {first, Portion} -> {Wait, {lent, Portion}};
                   receiving -> {Wait, {lent, 1}};
                   _ -> Guess#guess.borrower
               end,
    {fun(_) -> false end, Guess#guess{trial = none, borrower = Borrower}}.

%% @doc Learns how the process uses its mailbox.
-spec note(lesson(), NowMs :: integer(), guess()) -> guess().
note(peeked, _Now, Guess) ->
    Guess#guess{direct_until = infinity};
note(overtaken, Now, #guess{crowding = 0, credit = Credit} = Guess) ->
    Guess#guess{crowding = 2, starved_since = Now + Credit};
note(overtaken, Now, #guess{starved_since = Since} = Guess) ->
    case Now - Since >= ?STARVED_MS orelse is_direct(Now, Guess) of
        true -> go_direct(Now, Guess#guess{crowding = 0});
        false -> Guess#guess{crowding = ?CROWDED}
    end;
note({served, Ms}, Now, #guess{starved_since = Since} = Guess) ->
    Credit = min(Ms, ?STARVED_MS),
    Guess#guess{starved_since = min(Now + Credit, Since + 2 * Ms), credit = Credit};
note(taken, _Now, #guess{crowding = Points} = Guess) ->
    end_trial(Guess#guess{crowding = max(0, Points - 1)});
note(rested, _Now, Guess) ->
    end_trial(Guess);
note(Lesson, _Now, Guess) when Lesson =:= idle; Lesson =:= caught_up ->
    Guess#guess{crowding = 0};
note({waits, Wait}, _Now, Guess) ->
    Guess#guess{wait = Wait};
note(refused, _Now, #guess{wait = {first, _, _} = Wait, borrower = {Wait, {lent, _}}} = Guess) ->
    Guess#guess{borrower = {Wait, refused}};
note(received, Now, #guess{borrower = {{any, _, _} = Wait, _}} = Guess) ->
    go_direct(Now, Guess#guess{borrower = {Wait, {took, 1}}});
note(received, _Now, #guess{borrower = {Wait, {lent, Portion}}} = Guess) ->
    Guess#guess{borrower = {Wait, {took, min(2 * Portion, ?PORTION_MAX)}}, crowding = 0};
note(Lesson, _Now, Guess) when Lesson =:= refused; Lesson =:= received ->
    Guess;
note({lent, [_ | _] = Entries}, _Now, #guess{trial = next} = Guess) ->
    #entry{body = {message, Message}} = Last = lists:last(Entries),
    Guess#guess{trial = case is_familiar(Last, Guess) of true -> none; false -> {shape(Message)} end};
note(_LentOrRecalled, _Now, Guess) ->
    Guess#guess{trial = none}.

go_direct(_Now, #guess{direct_until = infinity} = Guess) -> Guess;
go_direct(Now, Guess) -> Guess#guess{direct_until = Now + ?DIRECT_MS}.

end_trial(#guess{trial = {_}, familiar = Shapes} = Guess) when map_size(Shapes) >= ?SHAPES_MAX ->
    Guess#guess{trial = none, familiar = all};
end_trial(#guess{trial = {Shape}, familiar = Shapes} = Guess) ->
    Guess#guess{trial = none, familiar = Shapes#{Shape => []}};
end_trial(Guess) ->
    Guess.

is_familiar(#entry{body = {message, Message}}, #guess{familiar = Shapes}) ->
    Shapes =:= all orelse is_map_key(shape(Message), Shapes).

shape({'$gen_cast', Request}) -> shape(Request);
shape({'$gen_call', _From, Request}) -> shape(Request);
shape(Message) when is_atom(element(1, Message)) -> element(1, Message);
shape(Message) when is_atom(Message) -> Message;
shape(_Data) -> [].
