%%% @doc What remora_durable tells remora and asks of it. Its entities start before they have loaded,
%%% outlive their failures and queue their own commands, so a shard sees none of that.
%%% The last release of that package calls this module too, so test/compat/api.txt lists its calls.
%%% @private
-module(remora_entity_report_ffi).

-export([load_failed/3, failed/3, expired/3, backlogs/2, store_answered/1, store_failed/2]).
-export([store_failed_load/3, store_failed_commit/3, outage_began/1, outage_ended/1]).
-export([timer_failing/3, timers_recovered/2, timer_overdue/2, pending_sends/3]).
-export([check_key/1, shard_of/2, owner_of/2, own_shards/1, running_shards/1]).
-export([is_moving/2, is_leaving/1]).

-spec load_failed(Kind :: binary(), Key :: term(), Text :: binary()) -> nil.
load_failed(Name, Key, Text) ->
    remora_entity_kind:note_failed_start(Key, kind(Name)),
    report(Name, Key, {start_failed, Text}).

-spec failed(Kind :: binary(), Key :: term(), Text :: binary()) -> nil.
failed(Name, Key, Text) -> report(Name, Key, {crashed, handler, Text}).

-spec timer_failing(Kind :: binary(), Key :: term(), NextAttemptMs :: integer()) -> nil.
timer_failing(Name, Key, Delay) ->
    remora_entity_reporter:set_failing_timer(Key, max(0, Delay), kind(Name)),
    nil.

-spec timers_recovered(Kind :: binary(), Key :: term()) -> nil.
timers_recovered(Name, Key) ->
    remora_entity_reporter:set_failing_timer(Key, none, kind(Name)),
    nil.

%% @doc Another host would do no better, so this is no evidence against this one.
-spec timer_overdue(Kind :: binary(), Key :: term()) -> nil.
timer_overdue(Name, Key) ->
    Text = <<"a timer or send is over 5 s late, probably because its row is locked">>,
    report(Name, Key, {start_failed, Text}).

-spec expired(Kind :: binary(), Key :: term(), Calls :: non_neg_integer()) -> nil.
expired(_Name, _Key, 0) -> nil;
expired(Name, Key, Calls) -> report(Name, Key, {expired, Calls}).

%% @doc They count until the caller's next report or its exit. A sender reports on its receiver,
%% whose kind this VM may lack.
-spec backlogs(Kind :: binary(),
               [{backlog, Key :: term(), non_neg_integer(), WaitingMs :: integer()}]) -> nil.
backlogs(Name, Backlogs) ->
    Rows = [#{key => Key, state => running, queue => Length, waiting_ms => Waiting, busy_ms => 0}
            || {backlog, Key, Length, Waiting} <- Backlogs, Length > 0],
    Sample = {lists:sum([Length || #{queue := Length} <- Rows]), remora_entity_backlog:worst(Rows)},
    case remora_entity_kind:find(Name) of
        {ok, Kind} -> remora_entity_reporter:set_backlog(Sample, Kind);
        error -> ok
    end,
    nil.

%% @doc The totals of this host hold until its next report or the kind's end. The time of the oldest
%% send is that of `erlang:monotonic_time/1'. A report is dropped while the kind does not run.
-spec pending_sends(Kind :: binary(), Count :: non_neg_integer(),
                    Oldest :: none | {some, MonotonicMs :: integer()}) -> nil.
pending_sends(Name, Count, Oldest) ->
    case remora_entity_kind:find(Name) of
        {ok, Kind} -> remora_entity_reporter:set_pending_sends(Count, Oldest, Kind);
        error -> ok
    end,
    nil.

%% @doc Each host polls its store all the time. So the polls take the place of starts as the
%% evidence of which hosts work, also where no key is being loaded.
-spec store_answered(Kind :: binary()) -> nil.
store_answered(Name) ->
    remora_entity_kind:increment(store_answers, 1, kind(Name)),
    nil.

%% @doc No key is to blame for a failed poll, so each one counts as the failure of another key.
-spec store_failed(Kind :: binary(), Text :: binary()) -> nil.
store_failed(Name, Text) ->
    remora_entity_kind:increment(store_answers, 0, kind(Name)),
    remora_entity_kind:note_failed_start(make_ref(), kind(Name)),
    count(Name, remora_entity_reporter:any_key(), {store_failed, load, Text}).

-spec store_failed_load(Kind :: binary(), Key :: term(), Text :: binary()) -> nil.
store_failed_load(Name, Key, Text) ->
    remora_entity_kind:note_failed_start(Key, kind(Name)),
    count(Name, Key, {store_failed, load, Text}).

%% @doc The store has failed a commit of this key, or the commit that would deliver one of its sends.
-spec store_failed_commit(Kind :: binary(), Key :: term(), Text :: binary()) -> nil.
store_failed_commit(Name, Key, Text) -> count(Name, Key, {store_failed, commit, Text}).

%% @doc An outage fails every key, perhaps with another text each time. So the failures of a store
%% are only counted, and the log gets their beginning and their end.
-spec outage_began(Text :: binary()) -> nil.
outage_began(Text) -> log(error, Text).

-spec outage_ended(Text :: binary()) -> nil.
outage_ended(Text) -> log(warning, Text).

-spec check_key(term()) -> {ok, nil} | {error, binary()}.
check_key(Key) ->
    case remora_entity_client:check_key(Key) of
        ok -> {ok, nil};
        {error, Why} -> {error, remora_entity_error:format({not_delivered, Why})}
    end.

-spec shard_of(Kind :: binary(), Key :: term()) -> remora_entity_kind:shard().
shard_of(Name, Key) -> remora_entity_kind:shard_of(Key, kind(Name)).

%% @doc The kind need not have started.
-spec owner_of(Kind :: binary(), Key :: term()) -> {ok, node()} | {error, nil}.
owner_of(Name, Key) ->
    case remora_entity_kind:owner_nodes(Name, Key) of
        [Node] -> {ok, Node};
        [] -> {error, nil}
    end.

%% @doc The shards that run on this VM, and whose lease holds.
-spec own_shards(Kind :: binary()) -> [remora_entity_kind:shard()].
own_shards(Name) ->
    Kind = kind(Name),
    Now = remora_lease_clock:now(millisecond),
    [Shard || Shard <- maps:keys(running_shards(Name)), Now < remora_entity_kind:lease(Shard, Kind)].

%% @doc The shards that may have entities on this VM. The kind need not have started.
-spec running_shards(Kind :: binary()) -> #{remora_entity_kind:shard() => Server :: pid()}.
running_shards(Name) ->
    maps:from_list([{Shard, Server}
                    || {ok, Kind} <- [remora_entity_kind:find(Name)],
                       Shard <- remora_entity_kind:shards(Kind),
                       {Server, _} <- [remora_entity_kind:get({inbox, Shard}, Kind, none)]]).

-spec is_moving(Kind :: binary(), Key :: term()) -> boolean().
is_moving(Name, Key) -> remora_entity_kind:get({is_closing, shard_of(Name, Key)}, kind(Name), false).

-spec is_leaving(Kind :: binary()) -> boolean().
is_leaving(Name) -> remora_entity_kind:is_leaving(kind(Name)).

report(Name, Key, Report) ->
    remora_entity_reporter:report(Name, Key, Report),
    nil.

count(Name, Key, Report) ->
    remora_entity_reporter:count(Key, Report, kind(Name)),
    nil.

log(Level, Text) ->
    remora_log:own(Level, "~ts", [Text]),
    nil.

kind(Name) ->
    {ok, Kind} = remora_entity_kind:find(Name),
    Kind.
