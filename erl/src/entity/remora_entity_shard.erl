%%% @doc Runs the {@link remora_entity_key}s of one shard under one token, and performs their
%%% effects. It never blocks. It exits normally only when its entities are all gone; after any other
%%% exit, the host kills what is left.
%%% @private
-module(remora_entity_shard).
-behaviour(gen_server).

-export([start/3, tell/2, stop_own/2, inspect/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, format_status/1]).

-include("remora_entity.hrl").

%% With `close' the entities finish their work first. With `stop' there is no time for that.
-type order() :: close | stop | {keep, Keys :: [term()], ListedAtMs :: integer()}.

-define(KEPT_STARTS_MAX, 4). % This many kept entities start at a time, to spare their store.
-define(IDLE_STOPS_MAX, 128).
-define(SWEEP_AGAIN_MS, 10).
-define(POLL_MS, 25).

-record(state, {
    kind :: #kind{},
    shard :: remora_entity_kind:shard(),
    phase = running :: running | {closing, remora_entity_closing:closing()} | stopping,
    now :: integer(),
    inbox = remora_entity_inbox:new() :: remora_entity_inbox:inbox(),
    children :: remora_entity_children:children(),
    keys = #{} :: #{term() => remora_entity_key:key()},
    %% These keys have work. The end of a sender concerns no others, however many are idle.
    working = #{} :: #{term() => []},
    %% A key that has stopped since its listing began is revived only by the next listing.
    kept = #{} :: #{term() => listed | {stopped, AtMs :: integer()}},
    to_revive = [] :: [term()],
    watched = #{} :: remora_entity_backlog:watched()
}).
-type result() :: {noreply, #state{}} | {stop, normal, #state{}}.

%% @doc It is not linked to the host, whose restart must not stop it.
-spec start(remora_entity_kind:shard(), Token :: integer(), #kind{}) -> pid().
start(Shard, Token, #kind{processes = Processes} = Kind) ->
    Run = fun() ->
                  {ok, State} = init({Shard, Token, Kind}),
                  gen_server:enter_loop(?MODULE, [{hibernate_after, ?HIBERNATE_MS}], State)
          end,
    Pid = proc_lib:spawn_opt(Run, [{message_queue_data, off_heap}]),
    true = ets:insert(Processes, {Pid, Shard, server}),
    Pid.

-spec tell(pid(), order()) -> ok.
tell(Server, Order) -> gen_server:cast(Server, Order).

%% @doc Asks for the stop of the key, and returns true, if the caller is part of its entity. The
%% request bypasses the queue. The caller waits until the shard has read it, because a shard that is
%% behind could otherwise find the entity idle, and give it the next message.
-spec stop_own(remora_entity_kind:id(), Key :: term()) -> boolean().
stop_own(Id, Name) ->
    case [remora_entity_kind:get({inbox, remora_entity_kind:shard_of(Name, Kind)}, Kind, none)
          || {ok, Kind} <- [remora_entity_kind:find(Id)],
             remora_entity_process:is_part_of(Name, Kind)] of
        [{Server, _Token}] ->
            try gen_server:call(Server, {stop, Name}, infinity)
            catch exit:_ShardHasEnded -> true % Its entities end with it.
            end;
        _ ->
            false
    end.

-spec inspect(pid(), Key :: term(), timeout()) -> map().
inspect(Server, Name, Timeout) -> gen_server:call(Server, {inspect, Name}, Timeout).

-spec init({remora_entity_kind:shard(), integer(), #kind{}}) -> {ok, #state{}}.
init({Shard, Token, Kind}) ->
    remora_entity_process:mark_descendants(),
    State = #state{kind = Kind, shard = Shard, now = erlang:monotonic_time(millisecond),
                   children = remora_entity_children:new(Shard, Token, Kind)},
    {ok, sweep([], State)}.

-spec handle_call({inspect | stop, Key :: term()}, gen_server:from(), #state{}) ->
    {reply, map(), #state{}} | result().
handle_call({stop, Name}, From, Before) ->
    State = update(Name, stop, check_time(Before)),
    gen_server:reply(From, true),
    proceed(State);
handle_call({inspect, Name}, _From, #state{keys = Keys} = State) ->
    Key = maps:get(Name, Keys, new_key(State)),
    {reply, remora_entity_backlog:measure(Name, Key, erlang:monotonic_time(millisecond)), State}.

-spec handle_cast(order(), #state{}) -> result().
handle_cast(Order, State) -> proceed(obey(Order, check_time(State))).

-spec handle_info(term(), #state{}) -> result().
handle_info(Message, State) -> proceed(on(Message, check_time(State))).

%% The queues hold the messages of the application, which a crash report must not show.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{state := #state{kind = Kind, shard = Shard}} = Status) ->
    remora_entity_inbox:without_letters(Status#{state := {Kind#kind.id, Shard}}).

%% After a pause of the VM, no letter may reach an entity whose lease has ended.
check_time(Before) ->
    IsLeased = has_lease(Before) orelse is_renewed(Before),
    State = Before#state{now = erlang:monotonic_time(millisecond)},
    case IsLeased of
        true -> State;
        false -> stop(State)
    end.

%% On a node that is alone, the host answers only when the companion has.
is_renewed(#state{phase = stopping}) ->
    false;
is_renewed(#state{kind = Kind} = State) ->
    Host = remora_entity_kind:get(host, Kind, none),
    remora_lease_verdict:await(Host) =:= ok andalso has_lease(State).

has_lease(#state{kind = Kind, shard = Shard}) ->
    remora_lease_clock:now(millisecond) < remora_entity_kind:lease(Shard, Kind).

obey(close, #state{phase = running, now = Now, kind = Kind, shard = Shard} = State) ->
    self() ! poll,
    remora_entity_kind:put({is_closing, Shard}, true, Kind),
    Closing = remora_entity_closing:new(handoff(State), remora_entity_inbox:mark(), Now),
    State#state{phase = {closing, Closing}};
obey(close, State) ->
    State;
obey(stop, State) ->
    stop(State);
obey({keep, Names, ListedAt}, #state{kept = Before} = State) ->
    Stopped = maps:filter(fun(_, Status) -> Status =/= listed andalso Status >= {stopped, ListedAt} end,
                          maps:with(Names, Before)),
    State#state{kept = maps:merge(maps:from_keys(Names, listed), Stopped), to_revive = Names}.

on({tick, Name}, State) ->
    update(Name, tick, State);
on({again, Name, Event}, #state{phase = Phase} = State) when Phase =/= stopping ->
    update(Name, Event, State);
on({sweep, Names}, #state{phase = Phase} = State) when Phase =/= stopping ->
    sweep(Names, State);
on(sample, #state{keys = Keys, now = Now, kind = Kind} = State) ->
    {Sample, Watched} = remora_entity_backlog:sample(Keys, Now, State#state.watched),
    remora_entity_reporter:set_backlog(Sample, Kind),
    State#state{watched = Watched};
on(poll, #state{phase = {closing, Closing}} = State) ->
    poll(Closing, State);
on(Message, #state{inbox = Inbox, now = Now, kind = #kind{processes = Processes}} = State) ->
    case remora_entity_mailbox:handle(Message) of
        {Pid, Events} ->
            from_process(ets:lookup(Processes, Pid), Events, State);
        other ->
            case remora_entity_inbox:handle(Message, Now, Inbox) of
                {Events, Next} -> feed(Events, State#state{inbox = Next});
                other ->
                    from_children(remora_entity_children:handle(Message, State#state.children), State)
            end
    end.

from_process([{_, _, {entity, Name, _}}], Events, State) ->
    feed(Name, Events, State);
from_process(_NoEntity, Events, State) ->
    remora_entity_mailbox:dismiss(Events),
    State.

from_children({Events, Children}, State) -> feed(Events, State#state{children = Children});
from_children(other, State) -> State.

proceed(#state{phase = running} = State) ->
    {noreply, revive(State)};
proceed(#state{phase = {closing, Before}, now = Now} = State) ->
    case remora_entity_closing:step(Now, Before) of
        {wait, Closing} -> {noreply, revive(State#state{phase = {closing, Closing}})};
        {finish, _} -> proceed(stop(State));
        {Events, Closing} ->
            proceed(check_time(feed(Events, State#state{phase = {closing, Closing}})))
    end;
proceed(#state{phase = stopping, keys = Keys, inbox = Inbox, kind = Kind} = State) ->
    case map_size(Keys) =:= 0 andalso remora_entity_inbox:is_finished(Inbox) of
        true ->
            true = ets:delete(Kind#kind.processes, self()),
            {stop, normal, State};
        false ->
            {noreply, State}
    end.

%% ---- Keys --------------------------------------------------------------------------------------

feed({all_keys, Event}, #state{keys = Keys} = State) ->
    feed([{Name, Event} || Name <- maps:keys(Keys)], State);
feed({working_keys, Event}, #state{working = Working} = State) ->
    feed([{Name, Event} || Name <- maps:keys(Working)], State);
feed({queued_keys, Event}, #state{keys = Keys, working = Working} = State) ->
    Queued = [Name || Name <- maps:keys(Working), remora_entity_key:has_queue(map_get(Name, Keys))],
    feed([{Name, Event} || Name <- Queued], State);
feed([{Name, Event} | Events], State) ->
    feed(Events, update(Name, Event, State));
feed([], State) ->
    State.

feed(Name, [Event | Events], State) -> feed(Name, Events, update(Name, Event, State));
feed(_Name, [], State) -> State.

update(_Name, {arrived, #entry{body = {list, Request}}}, #state{keys = Keys} = State) ->
    Running = [Name || {Name, Key} <- maps:to_list(Keys), remora_entity_key:state(Key) =:= running],
    remora_entity_listing:answer(Request, Running),
    State;
%% The news of an exit may still be behind this request in the mailbox.
update(Name, {arrived, #entry{body = Body}} = Event, #state{keys = Keys} = State)
  when Body =:= whereis orelse Body =:= locate orelse Body =:= lookup, is_map_key(Name, Keys) ->
    Pid = remora_entity_key:pid(map_get(Name, Keys)),
    case Pid =:= undefined orelse is_process_alive(Pid) of
        true ->
            step(Name, Event, State);
        false ->
            self() ! {again, Name, Event},
            State
    end;
update(Name, {pause, _, _, _} = Pause, #state{keys = Keys} = State) ->
    HasUnread = remora_entity_key:has_unread(maps:get(Name, Keys, new_key(State))),
    feed(Name, remora_entity_mailbox:read_paused(Pause, HasUnread), State);
update(Name, {exited, Reason}, #state{kind = Kind, keys = Keys} = State) ->
    remora_entity_telemetry:emit([entity, exit], 1, #{key => Name, reason => Reason}, Kind),
    step(Name, {exited, Reason, last_words(map_get(Name, Keys))}, State);
update(Name, Event, State) ->
    step(Name, Event, State).

step(Name, Event, #state{phase = running, keys = Keys, now = Now} = State) when is_map_key(Name, Keys) ->
    case remora_entity_key:shortcut(Event, Now, map_get(Name, Keys)) of
        {Effects, Key} -> perform_all(Effects, Name, put_key(Name, Key, State));
        none -> full_step(Name, Event, State)
    end;
step(Name, Event, State) ->
    full_step(Name, Event, State).

full_step(Name, Event, #state{keys = Keys, now = Now} = Before) ->
    Old = case Keys of #{Name := Known} -> Known; #{} -> new_key(Before) end,
    {First, Changed} = remora_entity_key:handle(Event, Now, Old),
    Observed = observe(Name, Changed, Before),
    {Then, Key} = remora_entity_key:advance(gate(Name, Observed), Now, Changed),
    State = store(Name, Key, note_change(Name, Old, Key, observe(Name, Key, Observed))),
    perform_all(First ++ Then, Name, State).

new_key(#state{kind = #kind{options = #{mailbox := Mode}}}) -> remora_entity_key:new(Mode).

last_words(Key) -> remora_entity_mailbox:last_words(remora_entity_key:process(Key)).

observe(Name, Key, #state{phase = {closing, Closing}, now = Now} = State) ->
    State#state{phase = {closing, remora_entity_closing:observe(Name, Key, Now, Closing)}};
observe(_Name, _Key, State) ->
    State.

gate(Name, #state{phase = {closing, Closing}}) -> remora_entity_closing:gate(Name, Closing);
gate(_Name, #state{}) -> open.

store(Name, Key, #state{keys = Keys, working = Working, watched = Watched} = State) ->
    case remora_entity_key:is_forgettable(Key) of
        true -> State#state{keys = maps:remove(Name, Keys), working = maps:remove(Name, Working)};
        false -> put_key(Name, Key, State#state{watched = remora_entity_backlog:watch(Name, Key, Watched)})
    end.

put_key(Name, Key, #state{keys = Keys, working = Working} = State) ->
    State#state{keys = Keys#{Name => Key},
                working = case remora_entity_key:has_work(Key) of
                              true -> Working#{Name => []};
                              false -> maps:remove(Name, Working)
                          end}.

note_change(Name, Old, New, #state{kind = Kind, shard = Shard, kept = Kept} = State) ->
    Change = processes(New) - processes(Old),
    Change =/= 0 andalso remora_entity_kind:add(entities, Shard, Change, Kind),
    case Change < 0 andalso is_map_key(Name, Kept) of
        true ->
            remora_entity_keeper:refresh(Kind, key_stopped),
            State#state{kept = Kept#{Name := {stopped, State#state.now}}};
        false ->
            State
    end.

processes(Key) ->
    case remora_entity_key:state(Key) of
        absent -> 0;
        backing_off -> 0;
        _ -> 1
    end.

perform_all([Effect | Effects], Name, State) -> perform_all(Effects, Name, perform(Effect, Name, State));
perform_all([], _Name, State) -> State.

perform({mailbox, Process, Order}, Name, #state{kind = #kind{options = Options}} = State) ->
    feed(Name, remora_entity_mailbox:perform(Order, Process, Options), State);
perform({ack, Ref, Outcome}, _Name, #state{inbox = Inbox} = State) ->
    State#state{inbox = remora_entity_inbox:acknowledge(Ref, Outcome, Inbox)};
perform(flush_acks, _Name, #state{inbox = Inbox} = State) ->
    State#state{inbox = remora_entity_inbox:flush(Inbox)};
perform({start, How}, Name, #state{children = Children} = State) ->
    from_children(remora_entity_children:start(Name, How, Children), State);
perform(cancel_start, Name, #state{children = Children} = State) ->
    from_children(remora_entity_children:cancel_starts(fun(Key) -> Key =:= Name end, Children), State);
perform({Stop, Process}, _Name, #state{children = Children} = State)
  when Stop =:= stop; Stop =:= interrupt ->
    State#state{children = remora_entity_children:stop(Process, Children)};
perform({set_timer, Ms}, Name, State) ->
    _ = erlang:send_after(Ms, self(), {tick, Name}),
    State;
perform({pass_on, Entries}, Name, #state{kind = Kind} = State) ->
    _ = spawn(fun() -> pass_on(Entries, Name, Kind) end),
    State;
perform(count_start, _Name, #state{kind = Kind} = State) ->
    remora_entity_kind:increment(starts, 1, Kind),
    State;
perform({report, Report}, Name, #state{kind = Kind} = State) ->
    case Report of
        {start_failed, too_many_entities} -> ok; % Moving the shards would fill the next host.
        {start_failed, _} -> remora_entity_kind:note_failed_start(Name, Kind);
        _ -> ok
    end,
    remora_entity_reporter:report(Kind#kind.id, Name, Report),
    State.

pass_on([], _Name, _Kind) ->
    ok;
pass_on([#entry{body = {message, Message}} | Rest] = Entries, Name, Kind) ->
    case remora_entity_client:send(Kind#kind.id, Name, Message) of
        ok -> pass_on(Rest, Name, Kind);
        {error, Error} ->
            remora_entity_reporter:report(Kind#kind.id, Name, {dropped, Error, length(Entries)})
    end.

%% ---- Kept and idle keys ------------------------------------------------------------------------

revive(#state{to_revive = [Name | Names], children = Children} = State) ->
    case remora_entity_children:count(starting, Children) < ?KEPT_STARTS_MAX
            andalso State#state.phase =/= stopping andalso gate(Name, State) =:= open of
        true -> revive(revive(Name, check_time(State#state{to_revive = Names})));
        false -> State
    end;
revive(State) ->
    State.

%% A key that is still backing off needs a later listing.
revive(Name, #state{kept = Kept, phase = Phase} = Before) when map_get(Name, Kept) =:= listed,
                                                               Phase =/= stopping ->
    #state{keys = Keys, kind = Kind} = State = update(Name, keep, Before),
    is_map_key(Name, Keys) andalso processes(map_get(Name, Keys)) =:= 0
        andalso remora_entity_keeper:refresh(Kind, key_stopped),
    State;
revive(_Name, State) ->
    State.

sweep(_Names, #state{kind = #kind{options = #{idle_timeout := infinity}}} = State) ->
    State;
sweep([], #state{keys = Keys} = State) ->
    stop_idle(maps:keys(Keys), State);
sweep(Names, State) ->
    stop_idle(Names, State).

stop_idle(Names, #state{children = Children} = State) ->
    stop_idle(Names, max(1, ?IDLE_STOPS_MAX - remora_entity_children:count(stopping, Children)), State).

stop_idle([], _Room, #state{kind = #kind{options = #{idle_timeout := Timeout}}} = State) ->
    _ = remora_time:send_on_grid(max(?SWEEP_AGAIN_MS, Timeout div 4), {sweep, []}),
    State;
stop_idle(Names, 0, State) ->
    _ = remora_time:send_on_grid(?SWEEP_AGAIN_MS, {sweep, Names}),
    State;
stop_idle([Name | Names], Room, #state{kind = Kind, keys = Keys, kept = Kept, now = Now} = State) ->
    #{idle_timeout := Timeout} = Kind#kind.options,
    case is_map_key(Name, Keys) andalso not is_map_key(Name, Kept)
            andalso remora_entity_key:is_unused_since(Now - Timeout, map_get(Name, Keys)) of
        true -> stop_idle(Names, Room - 1, update(Name, idle, State));
        false -> stop_idle(Names, Room, State)
    end.

%% ---- The end of the shard ----------------------------------------------------------------------

handoff(#state{kind = Kind}) -> remora_entity_kind:get(handoff, Kind, drain).

poll(Before, #state{kind = #kind{options = #{shutdown := Shutdown}}, now = Now} = State) ->
    Closing = remora_entity_closing:set_handoff(handoff(State), Now, Before),
    At = min(Now + ?POLL_MS, max(Now + 1, remora_entity_closing:deadline(Closing))),
    _ = erlang:send_after(At - Now, self(), poll),
    {Events, Reminded} = remora_entity_closing:reminders(Shutdown, Now, Closing),
    feed(Events, State#state{phase = {closing, Reminded}}).

stop(#state{phase = stopping} = State) ->
    State;
stop(#state{keys = Running} = State) ->
    Lenders = [Name || {Name, Key} <- maps:to_list(Running), remora_entity_key:lent(Key) > 0],
    abort(feed([{Name, lease_lost} || Name <- Lenders], State#state{phase = stopping})).

abort(#state{keys = Keys} = Before) ->
    Returning = lists:usort(lists:flatmap(fun remora_entity_key:senders/1, maps:values(Keys))),
    #state{inbox = Inbox, children = Children} = State =
        feed([{Name, {abort, last_words(Key)}} || {Name, Key} <- maps:to_list(Keys)],
             Before#state{kept = #{}}),
    from_children(remora_entity_children:cancel_starts(fun(_) -> true end, Children),
                  State#state{inbox = remora_entity_inbox:close(Returning, Inbox)}).
