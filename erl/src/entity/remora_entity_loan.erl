%%% @doc The messages that remora has put into the mailbox of a busy process, and the rules for
%%% doing so, as a pure data structure.
%%%
%%% Nobody can read the mailbox of a process that has exited, and a handler can take any message
%%% from it. So a message is safest in the queue, and returns there only if it is seen unread.
%%% @private
-module(remora_entity_loan).

-export([new/0, count/1, awaited/1, entries/1, oldest/1, since/1]).
-export([allowance/4, begin_round/2, add/3, add_offered/3, pin/1, unpin/1, close/1]).
-export([end_call/2, update/2, audit/3, count_ahead/2, recall/3, take_back/3]).
-export_type([loan/0, need/0]).

-include("remora_entity.hrl").

%% With `order' a sender is about to use the pid. With `turn' a process that is never idle gets one
%% message behind its other work, and with `calls' the calls that come before the next such message.
-type need() :: all | order | turn | calls | none.

-define(STUCK_MS, 1_000).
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
    terms = open :: remora_entity_queue:gate() | overdue | recalled | pinned,
    %% Under overload, so many are lent at a time.
    window = 2 :: pos_integer(),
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

%% @doc How many messages may be lent now. Under overload, the queue has to keep the choice.
-spec allowance(need(), IsOverloaded :: boolean(), NowMs :: integer(), loan()) ->
    non_neg_integer() | infinity.
allowance(Need, _IsOverloaded, _Now, #loan{is_closed = IsClosed, count = Count})
  when Need =:= none; IsClosed; Count >= ?COUNT_MAX -> 0;
allowance(order, _IsOverloaded, _Now, _Loan) -> infinity;
allowance(turn, _IsOverloaded, _Now, #loan{count = Count}) -> max(0, 1 - Count);
allowance(calls, _IsOverloaded, _Now, #loan{count = Count}) when Count > 0 -> 0;
allowance(_Need, false, _Now, _Loan) -> infinity;
allowance(_Need, true, _Now, #loan{count = 0, window = Window}) -> Window;
allowance(_Need, true, Now, #loan{since = Since}) when Now - Since >= ?STUCK_MS -> infinity;
allowance(_Need, true, _Now, _Loan) -> 0.

%% @doc The terms of a loan are those of its first messages.
-spec begin_round(remora_entity_queue:gate(), loan()) -> loan().
begin_round(Gate, #loan{count = 0} = Loan) -> Loan#loan{terms = Gate};
begin_round(_Gate, Loan) -> Loan.

-spec add([{#entry{}, Message :: term()}], NowMs :: integer(), loan()) -> loan().
add([], _Now, Loan) ->
    Loan;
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

-spec unpin(loan()) -> loan().
unpin(#loan{count = 0, terms = Terms} = Loan) when Terms =/= open -> Loan#loan{terms = open};
unpin(Loan) -> Loan.

%% @doc The process is about to exit, and gets nothing more.
-spec close(loan()) -> loan().
close(Loan) -> Loan#loan{is_closed = true}.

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

%% @doc How many messages come before the last lent one, or before the first that equals it.
-spec count_ahead(Mailbox :: [term()], loan()) -> non_neg_integer().
count_ahead(_Mailbox, #loan{items = []}) ->
    0;
count_ahead(Mailbox, #loan{items = [{_, Last} | _]}) ->
    length(lists:takewhile(fun(Message) -> Message =/= Last end, Mailbox)).

%% @doc Whether to ask the process for its messages now.
-spec recall(remora_entity_queue:gate(), IsStopping :: boolean(), loan()) -> {ok, loan()} | error.
recall(_Gate, _IsStopping, #loan{count = Count, terms = Terms})
  when Count =< 1; Terms =:= recalled; Terms =:= pinned ->
    error;
recall(Gate, IsStopping, #loan{terms = Terms} = Loan)
  when IsStopping; Terms =:= overdue; Gate =/= open, Gate =/= Terms ->
    {ok, Loan#loan{terms = recalled}};
recall(_Gate, _IsStopping, _Loan) ->
    error.

%% @doc The process has paused, and the loan has been audited. A server that has seen further
%% messages may have put off some work until its mailbox is empty, so it keeps one. Expired calls
%% are removed, and not returned.
-spec take_back(remora_entity_hook:pause(), IsDirect :: boolean(), loan()) ->
    {[#entry{}], Messages :: [term()], loan()}.
take_back(Why, IsDirect, #loan{items = Items, terms = Terms, count = Count, calls = Calls} = Loan) ->
    Kept = case Why of
               last -> 0;
               _ when Terms =:= pinned -> Count;
               overtaken when Count =:= 1, not IsDirect -> 0;
               between when Terms =:= recalled -> min(1, Count);
               _ -> Count
           end,
    {Back, Left} = lists:split(Count - Kept, Items),
    {[Entry || {#entry{ref = Ref} = Entry, _} <- Back, maps:get(Ref, Calls, waiting) =:= waiting],
     lists:reverse([Message || {_, Message} <- Back]),
     with_items(Left, Loan#loan{is_closed = Loan#loan.is_closed orelse Why =:= last,
                                terms = case Back of [] -> Terms; _ -> open end})}.
