%%% @doc Queues the routed messages of a singleton, as a shard does for one key. The turn starts and
%%% stops the process. Before a graceful stop it closes this inbox, and waits for its exit or for
%%% `{remora_singleton_inbox, overdue}'. The senders keep what is still queued for the next turn.
%%% @private
-module(remora_singleton_inbox).
-behaviour(gen_server).

-export([start/4, close/3, interrupt/1, pass/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, format_status/1]).
-export_type([receiver/0]).

-include("remora_entity.hrl").

%% Without `singleton.start_actor', the process takes only the calls of remora_singleton.
-type receiver() :: {pid(), Info :: term(), remora_entity_mailbox:decode() | calls_only}.

-define(KEY, <<>>).
-define(POLL_MS, 25).

-record(state, {
    name :: binary(),
    turn :: pid(),
    lease_end :: atomics:atomics_ref(),
    takes_only_calls :: boolean(),
    options :: remora_entity_mailbox:options(),
    key :: remora_entity_key:key(),
    inbox = remora_entity_inbox:new() :: remora_entity_inbox:inbox(),
    phase = running :: running | {closing, UpTo :: non_neg_integer(), Shutdown :: timeout()} | closed
}).
-type result() :: {noreply, #state{}} | {stop, normal, #state{}}.

%% @doc It is not linked to the turn, because it has to return its queue however that ends.
-spec start(binary(), receiver(), LeaseEnd :: atomics:atomics_ref(), Options :: map()) -> pid().
start(Name, Receiver, LeaseEnd, Options) ->
    {ok, Pid} = gen_server:start(?MODULE, {self(), Name, Receiver, LeaseEnd, Options}, []),
    Pid.

%% @doc If no other node could take the queue, the process handles it first.
-spec close(pid(), Shutdown :: timeout(), IsLast :: boolean()) -> ok.
close(Inbox, Shutdown, IsLast) -> gen_server:cast(Inbox, {close, Shutdown, IsLast}).

%% @doc The turn is about to stop the process. If the inbox is still open, the lease was lost.
-spec interrupt(pid()) -> ok.
interrupt(Inbox) -> gen_server:cast(Inbox, turn_lost).

%% @doc The process must not wait for an inbox that has not started or has closed.
-spec pass(pid() | none, HookEvent :: term()) -> ok.
pass(Inbox, Event) ->
    case is_pid(Inbox) andalso is_process_alive(Inbox) of
        true ->
            Inbox ! Event,
            ok;
        false ->
            remora_entity_mailbox:dismiss(element(2, remora_entity_mailbox:handle(Event)))
    end.

-spec init({pid(), binary(), receiver(), atomics:atomics_ref(), map()}) -> {ok, #state{}}.
init({Turn, Name, {Pid, Info, Receives}, LeaseEnd, #{shutdown := Shutdown} = Given}) ->
    _ = monitor(process, Pid),
    remora_entity_hook:watch_crashes(),
    Decode = case Receives of calls_only -> none; _ -> Receives end,
    Mode = maps:get(mailbox, Given, queue),
    Options = #{decode => Decode, mailbox => Mode, shutdown => Shutdown, is_singleton => true},
    self() ! tick,
    {ok, #state{name = Name, turn = Turn, lease_end = LeaseEnd, options = Options,
                takes_only_calls = Receives =:= calls_only,
                key = remora_entity_key:new(Mode, remora_entity_mailbox:identify(Pid, Info, Decode))}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown_request}, #state{}}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast({close, timeout(), boolean()} | turn_lost, #state{}) -> result().
handle_cast(turn_lost, State) ->
    proceed(update(turn_lost, State));
handle_cast({close, Shutdown, IsLast}, #state{phase = running} = State) ->
    UpTo = case IsLast of true -> remora_entity_inbox:mark(); false -> 0 end,
    handle_info({poll, now_ms()}, State#state{phase = {closing, UpTo, Shutdown}});
handle_cast({close, _, _}, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> result().
handle_info(Message, State) ->
    ok = await_lease(State),
    on(Message, State).

%% After a pause of the VM, the turn first finds out whether the process goes on, or kills it.
await_lease(#state{turn = Turn, lease_end = LeaseEnd}) ->
    HasLease = remora_lease_clock:now(millisecond) < atomics:get(LeaseEnd, 1),
    _ = HasLease orelse remora_lease_verdict:await(Turn),
    ok.

on({poll, Since} = Poll, #state{phase = {closing, UpTo, Shutdown}} = State) ->
    _ = erlang:send_after(?POLL_MS, self(), Poll),
    proceed(feed([{interrupt, Since, Shutdown, UpTo}, check], State));
on(tick, State) ->
    proceed(update(tick, State));
on({'DOWN', _, process, _, Reason}, #state{key = Key} = State) ->
    proceed(finish(update({exited, Reason, last_words(Key)}, State)));
on(Message, #state{inbox = Inbox, key = Key} = State) ->
    Own = remora_entity_key:pid(Key),
    case {remora_entity_mailbox:handle(Message),
          remora_entity_inbox:handle(Message, now_ms(), Inbox)} of
        {{Own, Events}, _} -> proceed(feed(Events, State));
        {{_Helper, Events}, _} ->
            remora_entity_mailbox:dismiss(Events),
            {noreply, State};
        {_, {{working_keys, Event}, Next}} -> proceed(update(Event, State#state{inbox = Next}));
        {_, {Events, Next}} ->
            proceed(feed([Event || {_, Event} <- Events], State#state{inbox = Next}));
        {other, other} -> {noreply, State}
    end.

-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{state := #state{name = Name}} = Status) ->
    remora_entity_inbox:without_letters(Status#{state := Name}).

proceed(#state{phase = {closing, UpTo, _}, key = Key} = State) ->
    case remora_entity_key:obstacle(UpTo, Key) of
        none -> proceed(update(move, State));
        _ -> {noreply, State}
    end;
proceed(#state{inbox = Inbox} = State) ->
    case remora_entity_inbox:is_finished(Inbox) of
        true -> {stop, normal, State};
        false -> {noreply, State}
    end.

finish(#state{phase = closed} = State) ->
    State;
finish(#state{key = Key} = Before) ->
    #state{inbox = Inbox} = State = update({abort, last_words(Key)}, Before#state{phase = closed}),
    State#state{inbox = remora_entity_inbox:close(remora_entity_key:senders(Key), Inbox)}.

last_words(Key) -> remora_entity_mailbox:last_words(remora_entity_key:process(Key)).

feed(Events, State) -> lists:foldl(fun update/2, State, Events).

update({arrived, #entry{body = {message, Message}, ref = Ref}}, #state{takes_only_calls = true} = State)
  when not is_tuple(Message); tuple_size(Message) =/= 3; element(1, Message) =/= '$gen_call' ->
    Why = [atom_to_binary(node()), " owns it, but did not start it with singleton.start_actor"],
    perform({ack, Ref, {not_delivered, {no_owner, iolist_to_binary(Why)}}}, State);
update({pause, _, _, _} = Pause, #state{key = Key} = State) ->
    feed(remora_entity_mailbox:read_paused(Pause, remora_entity_key:has_unread(Key)), State);
update(Event, #state{key = Old, phase = Phase} = State) ->
    {Effects, Key} = step(Event, Phase, now_ms(), Old),
    lists:foldl(fun perform/2, State#state{key = Key}, Effects).

step(Event, {closing, UpTo, _}, Now, Key) ->
    full_step(Event, {UpTo, none}, Now, Key);
step(Event, _Phase, Now, Key) ->
    case remora_entity_key:shortcut(Event, Now, Key) of
        none -> full_step(Event, open, Now, Key);
        Result -> Result
    end.

full_step(Event, Gate, Now, Old) ->
    {First, Changed} = remora_entity_key:handle(Event, Now, Old),
    {Then, Key} = remora_entity_key:advance(Gate, Now, Changed),
    {First ++ Then, Key}.

%% The turn alone ends the process, and may first ask it to hand over.
perform({mailbox, _Process, {seize, _}}, State) ->
    State;
%% A process that takes only calls has no routed work left once they are answered.
perform({mailbox, _Process, check}, #state{takes_only_calls = true} = State) ->
    update({seen, #{activity => idle, taken => 0, postponed => 0}}, State);
perform({mailbox, Process, Order}, #state{options = Options} = State) ->
    feed(remora_entity_mailbox:perform(Order, Process, Options), State);
perform({ack, Ref, Outcome}, #state{inbox = Inbox} = State) ->
    State#state{inbox = remora_entity_inbox:acknowledge(Ref, Outcome, Inbox)};
perform(flush_acks, #state{inbox = Inbox} = State) ->
    State#state{inbox = remora_entity_inbox:flush(Inbox)};
perform({stop, _Process}, State) ->
    finish(State);
perform({interrupt, _Process}, #state{turn = Turn, phase = Phase} = State) ->
    _ = Phase =/= closed andalso erlang:send(Turn, {?MODULE, overdue}),
    State;
perform({set_timer, Ms}, State) ->
    _ = erlang:send_after(Ms, self(), tick),
    State;
perform({report, Report}, #state{name = Name} = State) ->
    remora_entity_reporter:report({singleton, Name}, ?KEY, Report),
    State.

now_ms() -> erlang:monotonic_time(millisecond).
