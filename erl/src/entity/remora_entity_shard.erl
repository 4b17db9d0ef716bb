%%% @doc Runs the entities of one shard under one token: it starts them on demand, delivers their letters, and stops them. It never
%%% blocks. It exits normally only when they are all gone; after any other exit, the host kills what is left.
%%% @private
-module(remora_entity_shard).
-behaviour(gen_server).

-export([start/3, tell/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("remora_entity.hrl").

%% With `close' the entities handle their mailboxes first. With `stop' there is no time for that.
-type order() :: close | stop | {keep, Keys :: [term()]}.

-define(START_MS, 30_000).
-define(REVIVE_MS, 1_000).
-define(KEPT_STARTS_MAX, 4).  % So many kept entities of a shard start at a time, to spare their store.
-define(IDLE_STOPS_MAX, 128).
-define(SWEEP_AGAIN_MS, 10).

-record(state, {
    kind :: #kind{},
    shard :: remora_entity_kind:shard(),
    token :: integer(),
    inbox :: remora_entity_inbox:inbox(),
    phase = running :: running | {closing, remora_entity_closing:closing()} | stopping,
    %% It has {Key, Pid, Info, UsedAtMs} for each entity that takes letters.
    running :: ets:table(),
    %% These keys are starting or stopping. Their letters wait, the newest first.
    busy = #{} :: #{term() => [remora_entity_inbox:arrival()]},
    helpers = #{} :: #{pid() => {start, Key :: term(), Timer :: reference()} | {stop, Key :: term()} | drain | stop_all},
    kept = #{} :: #{term() => []},
    to_revive = [] :: [term()],
    has_revive_timer = false :: boolean()
}).
-type result() :: {noreply, #state{}} | {stop, normal, #state{}}.

%% @doc It is not linked to the host, whose restart must not stop it.
-spec start(remora_entity_kind:shard(), Token :: integer(), #kind{}) -> pid().
start(Shard, Token, #kind{processes = Processes} = Kind) ->
    Run = fun() ->
                  {ok, State} = init({Shard, Token, Kind}),
                  gen_server:enter_loop(?MODULE, [], State)
          end,
    Pid = proc_lib:spawn_opt(Run, [{message_queue_data, off_heap}]),
    true = ets:insert(Processes, {Pid, Shard, none}),
    Pid.

-spec tell(pid(), order()) -> ok.
tell(Server, Order) -> gen_server:cast(Server, Order).

-spec init({remora_entity_kind:shard(), integer(), #kind{}}) -> {ok, #state{}}.
init({Shard, Token, #kind{options = #{deliver := Deliver}} = Kind}) ->
    _ = process_flag(trap_exit, true),
    remora_entity_process:mark_descendants(),
    {ok, sweep(#state{kind = Kind, shard = Shard, token = Token, inbox = remora_entity_inbox:new(Deliver), running = ets:new(?MODULE, [])})}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown_request}, #state{}}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(order(), #state{}) -> result().
handle_cast(close, #state{phase = running} = State) -> proceed(go_on_closing(remora_entity_closing:new(entities(State)), State));
handle_cast(close, State) -> {noreply, State};
handle_cast(stop, State) -> proceed(stop(State));
handle_cast({keep, Keys}, State) -> proceed(State#state{kept = maps:from_keys(Keys, []), to_revive = Keys}).

%% After a pause of the VM, letters that were on their way must not reach entities whose lease has ended.
-spec handle_info(term(), #state{}) -> result().
handle_info(Message, Before) ->
    #state{inbox = Inbox} = State = check_lease(Before),
    proceed(case remora_entity_inbox:handle(Message, Inbox) of
                {arrived, Next} when State#state.phase =:= running -> dispatch(Message, State#state{inbox = Next});
                {arrived, Next} -> while_closing({arrived, Message}, State#state{inbox = Next});
                {ok, Next} -> State#state{inbox = Next};
                other -> on(Message, State)
            end).

check_lease(#state{kind = Kind, shard = Shard} = State) ->
    case remora_lease_clock:now(millisecond) < remora_entity_kind:lease(Shard, Kind) of
        true -> State;
        false -> stop(State)
    end.

on({started, Starter, Pid, Info}, #state{phase = Phase} = State) when Phase =/= stopping -> started(Starter, Pid, Info, State);
on({'EXIT', Pid, Reason}, #state{helpers = Helpers} = State) when is_map_key(Pid, Helpers) -> helper_ended(Pid, Reason, State);
on({'EXIT', Pid, Reason}, State) -> exited(Pid, Reason, State);
on({timeout, _, {start, Starter}}, #state{helpers = Helpers} = State) when is_map_key(Starter, Helpers) ->
    _ = remora_entity_reaper:kill(Starter),
    helper_ended(Starter, {shutdown, timeout}, State);
on({is_slow, _} = Event, State) -> while_closing(Event, State);
on(sweep, #state{phase = running} = State) -> sweep(State);
on(revive, #state{kept = Kept} = State) -> State#state{to_revive = maps:keys(Kept), has_revive_timer = false};
on(_Outdated, State) -> State.

proceed(#state{phase = running, to_revive = [Key | Keys], busy = Busy} = State) when map_size(Busy) < ?KEPT_STARTS_MAX ->
    proceed(revive(Key, check_lease(State#state{to_revive = Keys})));
proceed(#state{phase = {closing, _}, helpers = Helpers} = State) when map_size(Helpers) =:= 0 -> proceed(while_closing(drained, State));
proceed(#state{phase = stopping, helpers = Helpers, inbox = Inbox, running = Running} = State) when map_size(Helpers) =:= 0 ->
    case remora_entity_inbox:is_finished(Inbox) andalso ets:info(Running, size) =:= 0 of
        true ->
            true = ets:delete(processes(State), self()),
            {stop, normal, State};
        false -> {noreply, State}
    end;
proceed(State) -> {noreply, State}.

%% ---- Letters ----------------------------------------------------------------------------------------------------------

%% The news of an exit may still be behind this letter in the mailbox.
dispatch({_, #letter{key = Key}} = Arrival, #state{running = Running, busy = Busy} = State) ->
    case {[Row || {_, Pid, _, _} = Row <- ets:lookup(Running, Key), is_process_alive(Pid)], Busy} of
        {[{_, Pid, Info, _}], _} ->
            touch(Key, State),
            deliver(Arrival, Pid, Info, State);
        {[], #{Key := Waiting}} -> State#state{busy = Busy#{Key := [Arrival | Waiting]}};
        {[], #{}} ->
            true = ets:delete(Running, Key),
            start_entity(Key, State#state{busy = Busy#{Key => [Arrival]}})
    end.

deliver(Arrival, Pid, Info, #state{inbox = Inbox} = State) ->
    while_closing({delivered_to, Pid}, State#state{inbox = remora_entity_inbox:deliver(Arrival, Pid, Info, Inbox)}).

%% The key is no longer busy, and `Then' gets its letters in order.
release(Key, Then, #state{busy = Busy} = State) -> lists:foldr(Then, State#state{busy = maps:remove(Key, Busy)}, maps:get(Key, Busy, [])).

reject_all(Key, Why, State) ->
    release(Key, fun(Arrival, #state{inbox = Inbox} = S) -> S#state{inbox = remora_entity_inbox:reject(Arrival, Why, Inbox)} end,
            revive_later(Key, State)).

%% ---- Entities ---------------------------------------------------------------------------------------------------------

%% A tenth of the VM's processes is left for everything else.
start_entity(Key, #state{kind = Kind, shard = Shard, token = Token, helpers = Helpers} = State) ->
    case erlang:system_info(process_count) < erlang:system_info(process_limit) div 10 * 9 of
        true ->
            Starter = proc_lib:spawn_link(remora_entity_process, start, [Key, Token, Shard, self(), Kind]),
            State#state{helpers = Helpers#{Starter => {start, Key, erlang:start_timer(?START_MS, self(), {start, Starter})}}};
        false -> reject_all(Key, too_many_entities, State)
    end.

started(Starter, Pid, Info, #state{helpers = Helpers, running = Running, shard = Shard} = State) ->
    case maps:take(Starter, Helpers) of
        {{start, Key, Timer}, Others} ->
            true = ets:insert(processes(State), {Pid, Shard, Key}),
            true = ets:insert(Running, {Key, Pid, Info, remora_time:deadline(0)}),
            remora_entity_process:adopt(Starter, Pid),
            forget_starter(Starter, Timer, State),
            release(Key, fun(Arrival, S) -> deliver(Arrival, Pid, Info, S) end, State#state{helpers = Others});
        error -> State
    end.

forget_starter(Starter, Timer, State) ->
    true = ets:delete(processes(State), Starter),
    ok = erlang:cancel_timer(Timer, [{async, true}, {info, false}]).

helper_ended(Helper, Reason, #state{helpers = Helpers} = Before) ->
    State = Before#state{helpers = maps:remove(Helper, Helpers)},
    case maps:get(Helper, Helpers) of
        {start, Key, Timer} ->
            forget_starter(Helper, Timer, State),
            reject_all(Key, {start_failed, case Reason of {shutdown, Why} -> Why; _ -> Reason end}, State);
        _ when Reason =/= normal -> exit({helper_crashed, Reason});
        {stop, Key} -> release(Key, fun dispatch/2, State);
        _DrainOrStopAll -> State
    end.

%% The key may already belong to the next process.
exited(Pid, Reason, #state{running = Running, inbox = Inbox} = State) ->
    case ets:take(processes(State), Pid) of
        [{_, _, Key}] ->
            _ = [ets:delete(Running, Key) || {_, Current, _, _} <- ets:lookup(Running, Key), Current =:= Pid],
            revive_later(Key, State#state{inbox = remora_entity_inbox:exited(Pid, Reason, Inbox)});
        [] -> State
    end.

revive_later(Key, #state{kept = Kept, has_revive_timer = false} = State) when is_map_key(Key, Kept) ->
    _ = erlang:send_after(?REVIVE_MS, self(), revive),
    State#state{has_revive_timer = true};
revive_later(_Key, State) -> State.

revive(Key, #state{phase = Phase, running = Running, busy = Busy} = State) ->
    case Phase =/= running orelse is_map_key(Key, Busy) orelse ets:member(Running, Key) of
        true -> State;
        false -> start_entity(Key, State#state{busy = Busy#{Key => []}})
    end.

entities(#state{running = Running}) -> ets:select(Running, [{{'_', '$1', '_', '_'}, [], ['$1']}]).

processes(#state{kind = #kind{processes = Processes}}) -> Processes.

%% The helper calls each function with the entities and the shutdown time.
help(Job, Steps, Pids, #state{helpers = Helpers, kind = #kind{options = #{shutdown := Shutdown}}} = State) ->
    Helper = spawn_link(fun() -> lists:foreach(fun(Step) -> Step(Pids, Shutdown) end, Steps) end),
    State#state{helpers = Helpers#{Helper => Job}}.

%% ---- Idle entities ----------------------------------------------------------------------------------------------------

touch(_Key, #state{kind = #kind{options = #{idle_timeout := infinity}}}) -> ok;
touch(Key, #state{running = Running}) ->
    true = ets:update_element(Running, Key, {4, remora_time:deadline(0)}),
    ok.

sweep(#state{kind = #kind{options = #{idle_timeout := infinity}}} = State) -> State;
sweep(#state{kind = #kind{options = #{idle_timeout := Timeout}}, running = Running, busy = Busy} = State) ->
    Room = max(1, ?IDLE_STOPS_MAX - map_size(Busy)),
    Idle = case ets:select(Running, [{{'_', '_', '_', '$1'}, [{'<', '$1', remora_time:deadline(0) - Timeout}], ['$_']}], Room) of
               {Rows, _More} -> Rows;
               '$end_of_table' -> []
           end,
    _ = remora_time:send_on_grid(if length(Idle) >= Room -> ?SWEEP_AGAIN_MS; true -> max(?SWEEP_AGAIN_MS, Timeout div 4) end, sweep),
    lists:foldl(fun stop_idle/2, State, Idle).

stop_idle({Key, _, _, _}, #state{kept = Kept} = State) when is_map_key(Key, Kept) ->
    touch(Key, State),
    State;
stop_idle({Key, Pid, _, _}, #state{running = Running, busy = Busy} = State) ->
    true = ets:delete(Running, Key),
    help({stop, Key}, [fun remora_entity_process:drain/2, fun remora_entity_process:stop/2], [Pid], State#state{busy = Busy#{Key => []}}).

%% ---- The end of the shard ---------------------------------------------------------------------------------------------

while_closing(Event, #state{phase = {closing, Closing}} = State) -> go_on_closing(remora_entity_closing:handle(Event, Closing), State);
while_closing(_Event, State) -> State.

go_on_closing({Effects, Closing}, State) -> lists:foldl(fun perform/2, State#state{phase = {closing, Closing}}, Effects).

perform({dispatch, Arrival}, State) -> dispatch(Arrival, State);
perform(finish, State) -> stop(State);
perform({drain, Pids, Hold}, State) ->
    _ = erlang:send_after(Hold, self(), {is_slow, Hold}),
    help(drain, [fun remora_entity_process:drain/2], Pids, State).

stop(#state{phase = stopping} = State) -> State;
stop(#state{inbox = Inbox, helpers = Helpers} = State) ->
    Starting = [Pid || {Starter, {start, _, _}} <- maps:to_list(Helpers), Pid <- remora_entity_reaper:kill(Starter)],
    help(stop_all, [fun remora_entity_process:stop/2], Starting ++ entities(State),
         State#state{phase = stopping, busy = #{}, inbox = remora_entity_inbox:close(Inbox)}).
