%%% @doc Finds the keys of a shard whose messages wait. It looks only at keys that have had a backlog
%%% since its last sample, so idle entities cost nothing.
%%% @private
-module(remora_entity_backlog).

-export([watch/3, sample/3, measure/3, sum/1, worst/1]).
-export_type([watched/0, backlog/0]).

-type watched() :: #{Key :: term() => []}.
-type backlog() :: #{key := term(), state := remora_entity_key:state(), queue := non_neg_integer(),
                     waiting_ms := non_neg_integer(), busy_ms := non_neg_integer()}.

-define(SAMPLE_MS, 1_000).
-define(WORST_KEYS, 10).

%% @doc The shard gets the message `sample' for as long as it watches a key.
-spec watch(Name :: term(), remora_entity_key:key(), watched()) -> watched().
watch(Name, Key, Watched) ->
    case remora_entity_key:has_queue(Key) orelse remora_entity_key:lent(Key) > 0 of
        true when map_size(Watched) =:= 0 -> schedule(#{Name => []});
        true -> Watched#{Name => []};
        false -> Watched
    end.

schedule(Watched) ->
    _ = map_size(Watched) > 0 andalso remora_time:send_on_grid(?SAMPLE_MS, sample),
    Watched.

-spec sample(#{term() => remora_entity_key:key()}, NowMs :: integer(), watched()) ->
    {{Total :: non_neg_integer(), [backlog()]}, watched()}.
sample(Keys, Now, Watched) ->
    Measured = [measure(Name, Key, Now) || Name <- maps:keys(Watched), #{Name := Key} <- [Keys]],
    Backlogs = [Backlog || #{queue := Length} = Backlog <- Measured, Length > 0],
    {{lists:sum([Length || #{queue := Length} <- Backlogs]), worst(Backlogs)},
     schedule(maps:from_keys([Name || #{key := Name} <- Backlogs], []))}.

-spec measure(Name :: term(), remora_entity_key:key(), NowMs :: integer()) -> backlog().
measure(Name, Key, Now) ->
    {Length, Ms} = remora_entity_key:backlog(Now, Key),
    #{key => Name, state => remora_entity_key:state(Key), queue => Length, waiting_ms => Ms,
      busy_ms => remora_entity_key:busy_time(Now, Key)}.

%% @doc Adds up the backlogs that a shard and an entity have for the same key.
-spec sum([backlog(), ...]) -> backlog().
sum([First | Others]) ->
    Add = fun(queue, A, B) -> A + B;
             (Time, A, B) when Time =:= waiting_ms; Time =:= busy_ms -> max(A, B);
             (_, A, _) -> A
          end,
    lists:foldl(fun(Other, Sum) -> maps:merge_with(Add, Sum, Other) end, First, Others).

%% @doc The longest queues, and the one that has been held up longest, which may be short.
-spec worst([backlog()]) -> [backlog()].
worst(Backlogs) when length(Backlogs) =< ?WORST_KEYS ->
    Backlogs;
worst(Backlogs) ->
    IsLonger = fun(#{queue := A}, #{queue := B}) -> A >= B end,
    {Longest, Rest} = lists:split(?WORST_KEYS, lists:sort(IsLonger, Backlogs)),
    {_, Slowest} = lists:max([{max(Waiting, Busy), Backlog}
                              || #{waiting_ms := Waiting, busy_ms := Busy} = Backlog <- Rest]),
    [Slowest | Longest].
