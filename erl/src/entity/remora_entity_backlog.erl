%%% @doc Finds the keys of a shard whose messages wait. It looks only at keys that have had a backlog
%%% since its last sample, so idle entities cost nothing.
%%% @private
-module(remora_entity_backlog).

-export([watch/3, sample/3, measure/2, worst/1]).
-export_type([watched/0]).

-type watched() :: #{Key :: term() => []}.
-type backlog() :: remora_entity_tally:backlog().

-define(SAMPLE_MS, 1_000).
-define(WORST_KEYS, 10).

%% @doc The shard gets the message `sample' for as long as it watches a key. A plain process gets its
%% messages at once, so they wait in its mailbox.
-spec watch(Name :: term(), remora_entity_key:key(), watched()) -> watched().
watch(Name, Key, Watched) ->
    case remora_entity_key:has_queue(Key) orelse is_plain(remora_entity_key:process(Key)) of
        true when map_size(Watched) =:= 0 -> schedule(#{Name => []});
        true -> Watched#{Name => []};
        false -> Watched
    end.

is_plain({Type, _Pid, _Info}) -> Type =:= plain;
is_plain(none) -> false.

schedule(Watched) ->
    _ = map_size(Watched) > 0 andalso remora_time:send_on_grid(?SAMPLE_MS, sample),
    Watched.

-spec sample(#{term() => remora_entity_key:key()}, NowMs :: integer(), watched()) ->
    {{Total :: non_neg_integer(), [backlog()]}, watched()}.
sample(Keys, Now, Watched) ->
    Measured = [{Name, measure(Key, Now)} || Name <- maps:keys(Watched), #{Name := Key} <- [Keys]],
    Backlogs = [{Length, Ms, Name} || {Name, {Length, Ms}} <- Measured, Length > 0],
    {Lengths, _, Names} = lists:unzip3(Backlogs),
    {{lists:sum(Lengths), worst(Backlogs)}, schedule(maps:from_keys(Names, []))}.

-spec measure(remora_entity_key:key(), NowMs :: integer()) ->
    {Length :: non_neg_integer(), WaitingMs :: non_neg_integer()}.
measure(Key, Now) ->
    Queue = remora_entity_key:queue(Key),
    {remora_entity_queue:count(Queue) + remora_entity_mailbox:unread(remora_entity_key:process(Key)),
     remora_entity_queue:waiting_time(Now, Queue)}.

%% @doc The longest queues, and the one that has waited longest, which may be short.
-spec worst([backlog()]) -> [backlog()].
worst(Backlogs) when length(Backlogs) =< ?WORST_KEYS ->
    Backlogs;
worst(Backlogs) ->
    {Longest, Rest} = lists:split(?WORST_KEYS, lists:reverse(lists:keysort(1, Backlogs))),
    [lists:last(lists:keysort(2, Rest)) | Longest].
