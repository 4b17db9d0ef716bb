%%% @doc Logs and counts what goes wrong with one kind on this VM, and reports it to the companion
%%% each second. No process that handles messages waits for it.
%%% @private
-module(remora_entity_reporter).
-behaviour(gen_server).

-export([start_link/1, report/3, set_backlog/2, history/2, backlogs/2, flush/1, last_losses/1, inherit/2]).
-export([count/3, set_failing_timer/3, set_pending_sends/3, any_key/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("remora_entity.hrl").

-type sample() :: {Total :: non_neg_integer(), [remora_entity_backlog:backlog()]}.

-define(TICK_MS, 1_000).
-define(SCRAPED_MS, 60_000). % Prometheus has seen a count after its default interval.
-define(CALL_MS, 1_000).
-define(FAILING_TIMERS_MAX, 1_000).
-define(SHOWN_TIMERS, 10).
-define(ATTEMPT_MS, 10_000). % A timer's attempt may come so late.
-define(REPEATED, 3). % The companion takes so many recent failures of a key for a problem.
-define(ANY_KEY, "(any on ").
-define(NO_SHARD, -1).

-record(state, {
    kind :: #kind{},
    tally = remora_entity_tally:new() :: remora_entity_tally:tally(),
    log :: remora_entity_log:log(),
    backlogs = #{} :: #{Shard :: pid() => sample()},
    failing_timers = #{} :: #{Key :: term() => UntilMs :: integer()},
    %% These happened while a node was leaving, and no scrape may have seen them yet.
    last_losses = #{} :: remora_entity_tally:totals(),
    last_loss_at = 0 :: integer(),
    skipped = 0 :: non_neg_integer()
}).

-spec start_link(#kind{}) -> gen_server:start_ret().
start_link(Kind) ->
    gen_server:start_link(?MODULE, Kind, [{spawn_opt, [{message_queue_data, off_heap}]}]).

-spec report(remora_entity_kind:id(), Key :: term(), remora_entity_log:report()) -> ok.
report(Id, Key, Report) ->
    case remora_entity_kind:find(Id) of
        {ok, Kind} ->
            emit_drop(Key, Report, Kind),
            remora_entity_kind:post(reporter, {report, Key, Report}, Kind);
        error ->
            ok
    end.

emit_drop(Key, {What, Cause, Count}, Kind) when What =:= dropped; What =:= send_failed ->
    remora_entity_telemetry:emit([entity, dropped], Count, #{key => Key, reason => Cause}, Kind);
emit_drop(Key, {possibly_lost, _, Count}, Kind) ->
    emit_drop(Key, {dropped, possibly_lost, Count}, Kind);
emit_drop(_Key, _Report, _Kind) ->
    ok.

%% @doc As report/3, for a failure whose cause is logged elsewhere.
-spec count(Key :: term(), remora_entity_tally:report(), #kind{}) -> ok.
count(Key, Report, Kind) -> remora_entity_kind:post(reporter, {count, Key, Report}, Kind).

%% @doc A shard calls it, and so does an entity that has a queue of its own.
-spec set_backlog(sample(), #kind{}) -> ok.
set_backlog(Sample, Kind) -> gen_server:cast(server(Kind), {backlog, self(), Sample}).

%% @doc The key counts as failing until its timer's next attempt, even if its entity stops.
-spec set_failing_timer(Key :: term(), NextAttemptMs :: non_neg_integer() | none, #kind{}) -> ok.
set_failing_timer(Key, Delay, Kind) ->
    remora_entity_kind:post(reporter, {failing_timer, Key, Delay}, Kind).

%% @doc The table keeps them through a crash of this process, and forgets them when the kind stops.
-spec set_pending_sends(non_neg_integer(), Oldest :: none | {some, AtMs :: integer()}, #kind{}) -> ok.
set_pending_sends(Count, Oldest, Kind) ->
    try remora_entity_kind:put(pending_sends, {Count, Oldest}, Kind)
    catch error:badarg -> ok
    end.

%% @doc Takes the place of the key in a failure of this whole VM.
-spec any_key() -> atom().
any_key() -> list_to_atom(?ANY_KEY ++ lists:sublist(atom_to_list(node()), 200) ++ ")").

-spec history(Key :: term(), #kind{}) -> map().
history(Key, Kind) -> gen_server:call(server(Kind), {history, Key}, ?CALL_MS).

%% @doc The last samples of a key's backlog, each with the process that has sent it.
-spec backlogs(Key :: term(), #kind{}) -> [{pid(), remora_entity_backlog:backlog()}].
backlogs(Key, Kind) -> gen_server:call(server(Kind), {backlogs, Key}, ?CALL_MS).

%% @doc Logs the repeats that have only been counted so far.
-spec flush(#kind{}) -> ok.
flush(Kind) ->
    try remora_entity_log:write(gen_server:call(server(Kind), flush, ?CALL_MS))
    catch exit:{_, {gen_server, call, _}} -> ok
    end.

%% @doc Returns and forgets what was recently lost in a stop or a drain, here or elsewhere.
-spec last_losses(#kind{}) -> remora_entity_tally:totals().
last_losses(Kind) ->
    try gen_server:call(server(Kind), last_losses, ?CALL_MS)
    catch exit:{_, {gen_server, call, _}} -> #{}
    end.

%% @doc A VM that stops calls this on another, so that its losses reach metrics that outlive it.
-spec inherit(Kind :: binary(), remora_entity_tally:totals()) -> ok.
inherit(Name, Losses) ->
    {ok, Kind} = remora_entity_kind:find(Name),
    false = remora_entity_kind:is_leaving(Kind),
    gen_server:call(server(Kind), {inherit, Losses}, ?CALL_MS).

server(Kind) -> remora_entity_kind:get(reporter, Kind, ?MODULE).

-spec init(#kind{}) -> {ok, #state{}}.
init(#kind{id = Id} = Kind) ->
    remora_entity_kind:put(reporter, self(), Kind),
    _ = remora_time:send_on_grid(?TICK_MS, tick),
    {ok, #state{kind = Kind, log = remora_entity_log:new(Id)}}.

-spec handle_call({history | backlogs | inherit, term()} | flush | last_losses, gen_server:from(),
                  #state{}) ->
    {reply, term(), #state{}}.
handle_call({history, Key}, _From, #state{tally = Tally} = State) ->
    {reply, complete(remora_entity_tally:row(Key, now_ms(), Tally), State), State};
handle_call({backlogs, Key}, _From, #state{backlogs = Backlogs} = State) ->
    {reply, [{Pid, Row} || {Pid, {_, Rows}} <- maps:to_list(Backlogs), #{key := Its} = Row <- Rows,
                           Its =:= Key], State};
handle_call(flush, _From, State) ->
    {Lines, Log} = remora_entity_log:flush(State#state.log),
    {reply, Lines, State#state{log = Log}};
handle_call(last_losses, _From, State) ->
    {reply, unscraped_losses(State), State#state{last_losses = #{}}};
%% In a rolling deploy, this node may be the next to stop.
handle_call({inherit, Losses}, _From, #state{tally = Tally} = State) ->
    Counted = State#state{tally = remora_entity_tally:add_totals(Losses, Tally)},
    {reply, ok, add_last_losses(Losses, Counted)}.

-spec handle_cast(tuple(), #state{}) -> {noreply, #state{}}.
handle_cast({backlog, Shard, Sample}, #state{backlogs = Backlogs} = State) ->
    {noreply, State#state{backlogs = Backlogs#{Shard => Sample}}};
handle_cast({failing_timer, Key, none}, #state{failing_timers = Timers} = State) ->
    {noreply, State#state{failing_timers = maps:remove(Key, Timers)}};
handle_cast({failing_timer, Key, Delay}, #state{failing_timers = Timers} = State)
  when is_map_key(Key, Timers); map_size(Timers) < ?FAILING_TIMERS_MAX ->
    {noreply, State#state{failing_timers = Timers#{Key => now_ms() + Delay + ?ATTEMPT_MS}}};
handle_cast({failing_timer, _Key, _Delay}, State) ->
    {noreply, State};
handle_cast({count, Key, Report}, State) ->
    {noreply, tally(Key, outline(Report), State)};
handle_cast({report, Key, Report}, #state{log = Log} = State) ->
    Outline = outline(Report),
    Logged = write(remora_entity_log:add(Key, Report, Outline, now_ms(), Log), State),
    {noreply, note_losses(Report, tally(Key, Outline, Logged))}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(tick, #state{tally = Tally, backlogs = Backlogs, log = Log} = Before) ->
    _ = remora_time:send_on_grid(?TICK_MS, tick),
    IsCurrent = fun(Shard, {Total, _}) -> Total > 0 andalso is_process_alive(Shard) end,
    State = Before#state{tally = remora_entity_tally:expire(now_ms(), Tally),
                         backlogs = maps:filter(IsCurrent, Backlogs),
                         failing_timers = current_timers(Before)},
    tell_companion(State),
    {noreply, log_skipped(write(remora_entity_log:tick(now_ms(), Log), State))};
handle_info(_Other, State) ->
    {noreply, State}.

%% Only the owner of a shard learns that a timer has recovered.
current_timers(#state{failing_timers = Timers, kind = Kind}) ->
    IsCurrent = fun(Key, Until) ->
                        Shard = remora_entity_kind:shard_of(Key, Kind),
                        now_ms() < Until
                            andalso remora_entity_kind:get({inbox, Shard}, Kind, none) =/= none
                end,
    maps:filter(IsCurrent, Timers).

outline({start_failed, Reason}) -> {start_failed, remora_failure:brief(Reason)};
outline({crashed, During, Reason}) -> {crashed, During, remora_failure:brief(Reason)};
outline({store_failed, During, Text}) -> {store_failed, During, remora_failure:brief(Text)};
outline(Report) -> Report.

%% A start function that returns `ignore' says that the key does not exist.
tally(_Key, ignored, State) -> State;
tally(Key, Report, #state{tally = Tally} = State) ->
    State#state{tally = remora_entity_tally:add(Key, Report, now_ms(), Tally)}.

note_losses(Report, #state{kind = Kind} = State) ->
    New = [Pair || {Counter, Number} = Pair <- remora_entity_tally:increments(Report), Number > 0,
                   lists:member(Counter, [dropped_messages, forced_stops, abandoned_messages])],
    case New =/= [] andalso remora_entity_kind:is_leaving(Kind) of
        true -> add_last_losses(maps:from_list(New), State);
        false -> State
    end.

add_last_losses(Losses, State) ->
    Sums = maps:merge_with(fun(_, A, B) -> A + B end, Losses, unscraped_losses(State)),
    State#state{last_losses = Sums, last_loss_at = now_ms()}.

unscraped_losses(#state{last_losses = Losses, last_loss_at = At}) ->
    case now_ms() - At < ?SCRAPED_MS of
        true -> Losses;
        false -> #{}
    end.

write({Lines, Log}, State) ->
    remora_entity_log:write_later(Lines),
    State#state{log = Log}.

log_skipped(#state{kind = Kind, skipped = Before} = State) ->
    Skipped = remora_entity_kind:get(skipped_posts, Kind, 0),
    Skipped > Before andalso
        remora_entity_log:log(warning, "~b events of ~ts came too fast for the log or for telemetry",
                              [Skipped - Before, remora_entity_kind:name(Kind)]),
    State#state{skipped = Skipped}.

tell_companion(#state{kind = #kind{id = {singleton, _}}}) ->
    ok;
tell_companion(#state{kind = #kind{id = Name} = Kind, tally = Tally, backlogs = Backlogs} = State) ->
    {Totals, Lists} = lists:unzip(maps:values(Backlogs)),
    ByKey = maps:groups_from_list(fun(#{key := Key}) -> Key end, lists:append(Lists)),
    Worst = remora_entity_backlog:worst([remora_entity_backlog:sum(Its) || Its <- maps:values(ByKey)]),
    #{keys := Listed} = Summary = remora_entity_tally:summary(Worst, now_ms(), Tally),
    Failing = lists:sublist(maps:keys(State#state.failing_timers), ?SHOWN_TIMERS),
    Rows = Listed ++ [remora_entity_tally:row(Key, now_ms(), Tally)
                      || Key <- Failing -- [Its || #{key := Its} <- Listed]],
    Troubles = Summary#{queue => lists:sum(Totals), keys := [complete(Row, State) || Row <- Rows],
                        keep_failure => remora_entity_kind:get(keep_failure, Kind, <<>>)},
    _ = remora_door:try_tell(remora_door:entity_troubles(Name, with_sends(Troubles, Kind))),
    ok.

%% The age is computed here, so it grows while the process that reports it waits for the store.
with_sends(Troubles, Kind) ->
    case remora_entity_kind:get(pending_sends, Kind, unreported) of
        {Count, Oldest} -> Troubles#{pending_sends => #{count => Count, age_ms => age(Oldest)}};
        unreported -> Troubles
    end.

age({some, At}) -> max(0, now_ms() - At);
age(none) -> 0.

complete(#{key := Key} = Counted, #state{kind = Kind, failing_timers = Timers}) ->
    Row = case is_map_key(Key, Timers) of true -> as_failing(Counted); false -> Counted end,
    Row#{key := remora_entity_log:visible_key(Key), shard => shard_of(Key, Kind)}.

%% The totals stay as they are, so the metrics count only real attempts.
as_failing(#{recent := Recent} = Row) ->
    Counter = cause_of_failing(Row),
    maps:merge(#{last_exit => <<"a timer or send keeps failing">>, last_exit_ms => 0},
               Row#{recent := Recent#{Counter => max(?REPEATED, maps:get(Counter, Recent, 0))}}).

%% The store is blamed only if nothing else has failed, so that an outage hides no crash loop.
cause_of_failing(#{store_failures := _} = Row) when not is_map_key(restarts, Row) -> store_failures;
cause_of_failing(#{}) -> restarts.

%% A listing shows the owner of a key's shard, who is not to blame for this VM.
shard_of(Key, Kind) ->
    case is_atom(Key) andalso lists:prefix(?ANY_KEY, atom_to_list(Key)) of
        true -> ?NO_SHARD;
        false -> remora_entity_kind:shard_of(Key, Kind)
    end.

now_ms() -> erlang:monotonic_time(millisecond).
