%%% @doc The messages that remora has put into the mailbox of a busy process, and the rules for
%%% doing so, as a pure data structure.
%%%
%%% Nobody can read the mailbox of a process that has exited, and a handler can take any message
%%% from it. So a message is safest in the queue, and is lent only to a process that needs it: one
%%% that looks into its mailbox, or whose other messages would keep it waiting. A message of a new
%%% shape may be the one that tells it to stop, so it is on trial, and ends the loan for a while.
%%% @private
-module(remora_entity_loan).

-export([new/0, count/1, awaited/1, entries/1, oldest/1, since/1, is_direct/2, is_for_a_receive/1]).
-export([note/3, allowance/4, begin_round/3, add/3, add_offered/3, pin/1, end_call/2, update/2]).
-export([audit/3, recall/3, take_back/3]).
-export_type([loan/0, need/0, lesson/0]).

-include("remora_entity.hrl").

%% With `receiving' a handler waits for a message, and what it leaves is recalled when it returns.
%% With `order' a sender is about to use the pid. An `unmanaged' process cannot be fed one by one.
-type need() :: receiving | order | direct | unmanaged | none.
%% The first is the user's option. The process has `rested' when a callback ends, and is `idle' when
%% it has no work at all.
-type lesson() :: direct | peeked | overtaken | taken | rested | idle.

-define(DIRECT_MS, 1_000).
%% Other work scores two points when it comes first, and a routed message takes one away. So an
%% occasional timer does not add up, but a server that sends itself a message for each call does.
-define(CROWDED, 3).
-define(TRIAL_MS, 250). % A process that takes nothing for this long may want a later message.
-define(STUCK_MS, 1_000).
-define(SHAPES_MAX, 32).
-define(SLOW_ROUND_MS, 50).
-define(WINDOW_MAX, 65_536).
-define(COUNT_MAX, 1_000_000). % A stuck process returns no call, even when its caller has gone.

-record(loan, {
    %% The newest comes first, with the message as it is in the mailbox.
    items = [] :: [{#entry{}, Message :: term()}],
    count = 0 :: non_neg_integer(),
    calls = #{} :: #{remora_entity_inbox:ref() => waiting | ended | expired},
    expired = 0 :: non_neg_integer(),
    %% This is when the loan began, or the process last took something.
    since = 0 :: integer(),
    %% Direct messages may be behind a `pinned' loan, which would overtake what is recalled.
    terms = open :: remora_entity_queue:gate() | receiving | overdue | recalled | pinned,
    direct_until = none :: integer() | infinity | none,
    %% The process has outlived messages of these shapes.
    familiar = #{} :: #{term() => []} | all,
    trial = none :: {Shape :: term()} | next | none,
    crowding = 0 :: non_neg_integer(),
    %% Under overload, so many are lent at a time.
    window = 2 :: pos_integer(),
    %% The process is about to exit.
    is_closed = false :: boolean()
}).
-opaque loan() :: #loan{}.

-spec new() -> loan().
new() -> #loan{}.

-spec count(loan()) -> non_neg_integer().
count(#loan{count = Count}) -> Count.

%% @doc The count without the calls that have expired.
-spec awaited(loan()) -> non_neg_integer().
awaited(#loan{count = Count, expired = Expired}) -> Count - Expired.

-spec entries(loan()) -> [#entry{}].
entries(#loan{items = Items}) -> lists:reverse([Entry || {Entry, _} <- Items]).

-spec oldest(loan()) -> #entry{}.
oldest(#loan{items = Items}) -> element(1, lists:last(Items)).

-spec since(loan()) -> integer().
since(#loan{since = Since}) -> Since.

-spec is_direct(NowMs :: integer(), loan()) -> boolean().
is_direct(Now, #loan{direct_until = Until}) -> Until =/= none andalso Now < Until.

-spec is_for_a_receive(loan()) -> boolean().
is_for_a_receive(#loan{terms = Terms}) -> Terms =:= receiving.

%% @doc Learns how the process uses its mailbox.
-spec note(lesson(), NowMs :: integer(), loan()) -> loan().
note(direct, _Now, Loan) ->
    Loan#loan{direct_until = infinity, familiar = all, trial = none};
note(peeked, _Now, Loan) ->
    Loan#loan{direct_until = infinity};
note(overtaken, Now, #loan{crowding = Points} = Loan) when Points + 2 >= ?CROWDED ->
    go_direct(Now, Loan#loan{crowding = 0});
note(overtaken, _Now, #loan{crowding = Points} = Loan) ->
    Loan#loan{crowding = Points + 2};
note(taken, _Now, #loan{count = 0, crowding = Points} = Loan) ->
    end_trial(Loan#loan{crowding = max(0, Points - 1), terms = open});
note(rested, _Now, #loan{count = 0} = Loan) ->
    end_trial(Loan);
note(idle, _Now, Loan) ->
    Loan#loan{crowding = 0};
note(_TakenOrRested, _Now, Loan) ->
    Loan.

end_trial(#loan{trial = {_}, familiar = Shapes} = Loan) when map_size(Shapes) >= ?SHAPES_MAX ->
    Loan#loan{trial = none, familiar = all};
end_trial(#loan{trial = {Shape}, familiar = Shapes} = Loan) ->
    Loan#loan{trial = none, familiar = Shapes#{Shape => []}};
end_trial(Loan) ->
    Loan.

is_familiar(#entry{body = {message, Message}}, #loan{familiar = Shapes}) ->
    Shapes =:= all orelse is_map_key(shape(Message), Shapes).

shape({'$gen_cast', Request}) -> shape(Request);
shape({'$gen_call', _From, Request}) -> shape(Request);
shape(Message) when is_atom(element(1, Message)) -> element(1, Message);
shape(Message) when is_atom(Message) -> Message;
shape(_Data) -> [].

go_direct(_Now, #loan{direct_until = infinity} = Loan) -> Loan;
go_direct(Now, Loan) -> Loan#loan{direct_until = Now + ?DIRECT_MS}.

%% @doc How many messages may be lent now. Under overload, the queue has to keep the choice.
-spec allowance(need(), IsOverloaded :: boolean(), NowMs :: integer(), loan()) ->
    non_neg_integer() | infinity.
allowance(Need, _IsOverloaded, _Now, #loan{is_closed = IsClosed, count = Count})
  when Need =:= none; IsClosed; Count >= ?COUNT_MAX -> 0;
allowance(Need, _IsOverloaded, _Now, _Loan) when Need =:= receiving; Need =:= order -> infinity;
allowance(direct, _IsOverloaded, Now, #loan{trial = {_}, since = Since}) when Now - Since < ?TRIAL_MS -> 0;
allowance(_Need, false, _Now, _Loan) -> infinity;
allowance(_Need, true, _Now, #loan{count = 0, window = Window}) -> Window;
allowance(_Need, true, Now, #loan{since = Since}) when Now - Since >= ?STUCK_MS -> infinity;
allowance(_Need, true, _Now, _Loan) -> 0.

%% @doc Returns the test for the entry that ends this round. The terms of a loan are those of its
%% first messages.
-spec begin_round(need(), remora_entity_queue:gate(), loan()) ->
    {IsLast :: fun((#entry{}) -> boolean()), loan()}.
begin_round(Need, Gate, #loan{count = Count, terms = Earlier, trial = Trial} = Before) ->
    Terms = if Count > 0 -> Earlier; Need =:= receiving -> receiving; true -> Gate end,
    Loan = case Count of 0 -> end_trial(Before#loan{terms = Terms}); _ -> Before end,
    case Need =:= direct andalso (Trial =:= none orelse Count =:= 0) of
        true -> {fun(Entry) -> not is_familiar(Entry, Loan) end, Loan#loan{trial = next}};
        false -> {fun(_) -> false end, Loan#loan{trial = none}}
    end.

-spec add([{#entry{}, Message :: term()}], NowMs :: integer(), loan()) -> loan().
add([], _Now, Loan) ->
    Loan#loan{trial = none};
add(Items, Now, #loan{trial = next} = Loan) ->
    {#entry{body = {message, Message}} = Last, _} = lists:last(Items),
    add(Items, Now, Loan#loan{trial = case is_familiar(Last, Loan) of
                                          true -> none;
                                          false -> {shape(Message)}
                                      end});
add(Items, Now, #loan{count = 0} = Loan) ->
    with_items(lists:reverse(Items), Loan#loan{since = Now});
add(Items, _Now, #loan{items = Earlier, count = Count, calls = Calls} = Loan) ->
    Loan#loan{items = lists:reverse(Items, Earlier), count = Count + length(Items),
              calls = maps:merge(Calls, calls(Items, #{}))}.

%% @doc An offered message that was not taken is older than all lent ones.
-spec add_offered(#entry{}, NowMs :: integer(), loan()) -> loan().
add_offered(#entry{body = {message, Message}} = Entry, Now, #loan{items = Items} = Loan) ->
    with_items(Items ++ [{Entry, Message}], Loan#loan{since = Now}).

with_items(Items, #loan{calls = Calls} = Loan) ->
    Left = calls(Items, Calls),
    Loan#loan{items = Items, count = length(Items), calls = Left,
              expired = length([Call || expired = Call <- maps:values(Left)])}.

calls(Items, Known) ->
    maps:from_list([{Ref, maps:get(Ref, Known, waiting)}
                    || {#entry{ref = Ref, mode = {call, _}}, _} <- Items]).

%% @doc What is in the mailbox now stays there, also a message that has only been offered.
-spec pin(loan()) -> loan().
pin(Loan) -> Loan#loan{terms = pinned}.

-spec end_call(remora_entity_inbox:ref(), loan()) -> loan().
end_call(Ref, #loan{calls = Calls} = Loan) when map_get(Ref, Calls) =:= waiting ->
    Loan#loan{calls = Calls#{Ref := ended}};
end_call(_Ref, Loan) ->
    Loan.

-spec update(fun((#entry{}) -> #entry{}), loan()) -> loan().
update(Change, #loan{items = Items} = Loan) ->
    Loan#loan{items = [{Change(Entry), Message} || {Entry, Message} <- Items]}.

%% @doc Compares the loan with the mailbox. Returns the entries that have been taken, and the calls
%% that are newly found there although their callers have gone. Equal messages are taken
%% oldest first.
-spec audit(Mailbox :: [term()], NowMs :: integer(), loan()) ->
    {Taken :: [#entry{}], Expired :: [#entry{}], loan()}.
audit(Mailbox, Now, #loan{items = Items, calls = Calls} = Before) ->
    Missing = lists:reverse([Message || {_, Message} <- Items] -- Mailbox),
    {Taken, Left} = split(lists:reverse(Items), Missing, [], []),
    Expired = [Entry || {#entry{ref = Ref} = Entry, _} <- Left, maps:get(Ref, Calls, none) =:= ended],
    Marked = maps:merge(Calls, maps:from_keys([Ref || #entry{ref = Ref} <- Expired], expired)),
    Loan = note_expired(Expired, note_progress(Taken, Now, with_items(Left, Before#loan{calls = Marked}))),
    {[expire(Entry, Now, Before) || Entry <- Taken], Expired, Loan}.

split([{Entry, Message} | Items], [Message | Missing], Taken, Left) ->
    split(Items, Missing, [Entry | Taken], Left);
split([Item | Items], Missing, Taken, Left) ->
    split(Items, Missing, Taken, [Item | Left]);
split([], [], Taken, Left) ->
    {lists:reverse(Taken), Left}.

expire(#entry{ref = Ref} = Entry, Now, #loan{calls = Calls}) ->
    case Calls of
        #{Ref := Call} when Call =/= waiting -> Entry#entry{mode = {call, Now}};
        #{} -> Entry
    end.

%% The window grows for a server that takes its messages in batches, and shrinks for a slow one.
note_progress([], _Now, Loan) ->
    Loan;
note_progress(Taken, Now, #loan{terms = receiving} = Loan) ->
    note_progress(Taken, Now, go_direct(Now, Loan#loan{terms = open}));
note_progress(Taken, Now, #loan{count = Left, window = Window, since = Since} = Loan) ->
    Loan#loan{since = Now,
              window = if Left =:= 0, length(Taken) >= Window -> min(2 * Window, ?WINDOW_MAX);
                          Left > 0, Now - Since >= ?SLOW_ROUND_MS; Left > length(Taken) ->
                              max(1, Window div 2);
                          true -> Window
                       end}.

note_expired([_ | _], #loan{terms = Terms} = Loan) when Terms =:= open; is_tuple(Terms) ->
    Loan#loan{terms = overdue};
note_expired(_Expired, Loan) ->
    Loan.

%% @doc Whether to ask the process for its messages now.
-spec recall(remora_entity_queue:gate(), IsStopping :: boolean(), loan()) -> {ok, loan()} | error.
recall(_Gate, _IsStopping, #loan{count = Count, terms = Terms})
  when Count =< 1; Terms =:= receiving; Terms =:= recalled; Terms =:= pinned ->
    error;
recall(Gate, IsStopping, #loan{terms = Terms} = Loan)
  when IsStopping; Terms =:= overdue; Gate =/= open, Gate =/= Terms ->
    {ok, Loan#loan{terms = recalled}};
recall(_Gate, _IsStopping, _Loan) ->
    error.

%% @doc The process has paused, and the loan has been audited. A server that has seen further
%% messages may have put off some work until its mailbox is empty, so it keeps one. Expired calls
%% are removed, and not returned.
-spec take_back(remora_entity_hook:pause(), NowMs :: integer(), loan()) ->
    {[#entry{}], Messages :: [term()], loan()}.
take_back(Why, Now, #loan{items = Items, terms = Terms, count = Count, calls = Calls} = Loan) ->
    IsDirect = is_direct(Now, Loan),
    Kept = case Why of
               last -> 0;
               _ when Terms =:= pinned -> Count;
               overtaken when Count =:= 1, not IsDirect -> 0;
               between when Terms =:= receiving -> 0;
               between when Terms =:= recalled -> min(1, Count);
               _ -> Count
           end,
    {Back, Left} = lists:split(Count - Kept, Items),
    {[Entry || {#entry{ref = Ref} = Entry, _} <- Back, maps:get(Ref, Calls, waiting) =:= waiting],
     lists:reverse([Message || {_, Message} <- Back]),
     with_items(Left, Loan#loan{is_closed = Why =:= last,
                                trial = case Back of [] -> Loan#loan.trial; _ -> none end,
                                terms = case Back of [] -> Terms; _ -> open end})}.
