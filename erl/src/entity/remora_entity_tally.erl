%%% @doc Counts what has gone wrong with the keys of one kind, in bounded memory. It is pure.
%%% cnode/door/shards.cpp has the form of the summary.
%%% @private
-module(remora_entity_tally).

-export([new/0, add/4, add_totals/2, increments/1, expire/2, summary/3, row/3]).
-export_type([tally/0, totals/0, report/0]).

-type counter() :: restarts | failed_starts | expired_calls | dropped_messages | forced_stops
                 | abandoned_messages | store_failures.
%% The failures of a durable kind's store have no log line of their own.
-type report() :: remora_entity_log:report() | {store_failed, load | commit, Text :: binary()}.
-type totals() :: #{counter() => non_neg_integer()}.
%% The list has the counts of the recent seconds, the newest first.
-type counts() :: #{counter() => {Total :: non_neg_integer(), [{Second :: integer(), pos_integer()}]}}.

-define(KEYS_MAX, 1_000).
-define(WORST_KEYS, 10).
-define(RECENT_SECONDS, 10).
-define(REMEMBERED_MS, 3_600_000).

-record(history, {
    counts = #{} :: counts(),
    last_exit = none :: {AtMs :: integer(), Reason :: term()} | none,
    changed_at = 0 :: integer()
}).
-record(tally, {
    counts = #{} :: counts(),
    keys = #{} :: #{term() => #history{}}
}).
-opaque tally() :: #tally{}.

-spec new() -> tally().
new() -> #tally{}.

%% @doc The reason in the report is kept, so it should be small.
-spec add(Key :: term(), report(), NowMs :: integer(), tally()) -> tally().
add(Key, Report, Now, #tally{counts = OfKind, keys = Keys}) ->
    #history{counts = Counts, last_exit = Before} = maps:get(Key, Keys, #history{}),
    LastExit = case Report of
                   {start_failed, Reason} -> {Now, Reason};
                   {crashed, _During, Reason} -> {Now, Reason};
                   {store_failed, _During, Text} -> {Now, Text};
                   {forced, Cause, _Loss} -> {Now, remora_failure:brief({stopped_by_force, Cause})};
                   _ -> Before
               end,
    History = #history{counts = count(Report, Now, Counts), last_exit = LastExit, changed_at = Now},
    #tally{counts = count(Report, Now, OfKind), keys = limit(Keys#{Key => History})}.

%% @doc These belong to no key and are not recent, so they raise no problem on this node.
-spec add_totals(totals(), tally()) -> tally().
add_totals(Totals, #tally{counts = Counts} = Tally) ->
    Add = fun(Counter, Number, Acc) ->
                  {Total, Seconds} = maps:get(Counter, Acc, {0, []}),
                  Acc#{Counter => {Total + Number, Seconds}}
          end,
    Tally#tally{counts = maps:fold(Add, Counts, Totals)}.

count(Report, Now, Counts) ->
    Second = second(Now),
    Add = fun({Counter, Number}, Acc) ->
                  {Total, Seconds} = maps:get(Counter, Acc, {0, []}),
                  Acc#{Counter => {Total + Number, add_to_second(Second, Number, Seconds)}}
          end,
    lists:foldl(Add, Counts, [Pair || {_, Number} = Pair <- increments(Report), Number > 0]).

add_to_second(Second, Number, [{Second, Before} | Older]) -> [{Second, Before + Number} | Older];
add_to_second(Second, Number, Older) -> lists:sublist([{Second, Number} | Older], ?RECENT_SECONDS).

second(Ms) -> floor(Ms / 1_000).

-spec increments(report()) -> [{counter(), non_neg_integer()}].
increments(ignored) -> [];
increments({start_failed, _}) -> [{failed_starts, 1}];
increments({crashed, _, _}) -> [{restarts, 1}];
increments({store_failed, load, _}) -> [{store_failures, 1}, {failed_starts, 1}];
increments({store_failed, commit, _}) -> [{store_failures, 1}];
increments({expired, Count}) -> [{expired_calls, Count}];
increments({possibly_lost, _, Count}) -> [{dropped_messages, Count}];
increments({send_failed, _, Count}) -> [{dropped_messages, Count}];
increments({dropped, _, Count}) -> [{dropped_messages, Count}, {abandoned_messages, Count}];
increments({forced, _, Loss}) ->
    [{forced_stops, 1}, {abandoned_messages, lists:sum(maps:values(Loss))}].

%% A flood of keys that fail once must not push out a key that fails often, nor the reverse.
limit(Keys) when map_size(Keys) =< ?KEYS_MAX ->
    Keys;
limit(Keys) ->
    Sum = fun(#history{counts = Counts}) -> lists:sum([N || {N, _} <- maps:values(Counts)]) end,
    Age = fun(#history{changed_at = At}) -> At end,
    maps:with(top(?KEYS_MAX div 4, Sum, Keys) ++ top(?KEYS_MAX div 4, Age, Keys), Keys).

top(Count, Rank, Keys) ->
    Ranked = [{Rank(History), Key} || {Key, History} <- maps:to_list(Keys)],
    [Key || {_, Key} <- lists:sublist(lists:reverse(lists:keysort(1, Ranked)), Count)].

-spec expire(NowMs :: integer(), tally()) -> tally().
expire(Now, #tally{keys = Keys} = Tally) ->
    Tally#tally{keys = maps:filter(fun(_, #history{changed_at = At}) -> Now - At < ?REMEMBERED_MS end,
                                   Keys)}.

%% @doc The counts of the kind, and a row for each backlog and for the worst keys of each counter.
-spec summary([remora_entity_backlog:backlog()], NowMs :: integer(), tally()) ->
    #{keys := [map()], atom() => term()}.
summary(Backlogs, Now, #tally{counts = Counts, keys = Keys} = Tally) ->
    Shown = [restarts, failed_starts, expired_calls, dropped_messages, store_failures],
    Worst = [{Key, #{}} || Counter <- Shown, Key <- worst(Counter, Now, Keys)],
    Queued = [{Key, Backlog} || #{key := Key} = Backlog <- Backlogs],
    Rows = [maps:merge(row(Key, Now, Tally), Queue)
            || {Key, Queue} <- maps:to_list(maps:from_list(Worst ++ Queued))],
    (figures(Counts, Now))#{keys => Rows}.

worst(Counter, Now, Keys) ->
    Count = fun(_, #history{counts = #{Counter := Its}}) -> {true, Its};
               (_, #history{}) -> false
            end,
    top(?WORST_KEYS, fun({Total, Seconds}) -> {recent(Seconds, Now), Total} end,
        maps:filtermap(Count, Keys)).

-spec row(Key :: term(), NowMs :: integer(), tally()) -> map().
row(Key, Now, #tally{keys = Keys}) ->
    #history{counts = Counts, last_exit = LastExit} = maps:get(Key, Keys, #history{}),
    Row = (figures(Counts, Now))#{key => Key},
    case LastExit of
        {At, Reason} -> Row#{last_exit => Reason, last_exit_ms => Now - At};
        none -> Row
    end.

figures(Counts, Now) ->
    Totals = maps:map(fun(_, {Total, _}) -> Total end, Counts),
    Totals#{recent => maps:map(fun(_, {_, Seconds}) -> recent(Seconds, Now) end, Counts)}.

recent(Seconds, Now) ->
    lists:sum([Number || {Second, Number} <- Seconds, Second > second(Now) - ?RECENT_SECONDS]).
