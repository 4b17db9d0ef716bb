%%% @doc Queues the routed messages of a singleton, as a shard does for one key. The turn starts and
%%% stops the process. Before a graceful stop it closes this inbox, and waits for its exit or for
%%% `{remora_singleton_inbox, overdue}'. The senders keep what is still queued for the next turn.
%%% @private
-module(remora_singleton_inbox).
-behaviour(gen_server).

-export([start/2, close/3, interrupt/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([receiver/0]).

-include("remora_entity.hrl").

%% Without `singleton.start_actor', the process takes only the calls of remora_singleton.
-type receiver() :: {pid(), Info :: term(), remora_entity_mailbox:deliver() | calls_only}.

-define(KEY, <<>>).
-define(POLL_MS, 25).

-record(state, {
    name :: binary(),
    turn :: pid(),
    deliver :: remora_entity_mailbox:deliver() | calls_only,
    key :: remora_entity_key:key(),
    inbox = remora_entity_inbox:new() :: remora_entity_inbox:inbox(),
    phase = running :: running | {closing, UpTo :: non_neg_integer(), Shutdown :: timeout()} | closed
}).
-type result() :: {noreply, #state{}} | {stop, normal, #state{}}.

%% @doc It is not linked to the turn, because it has to return its queue however that ends.
-spec start(binary(), receiver()) -> pid().
start(Name, Receiver) ->
    {ok, Pid} = gen_server:start(?MODULE, {self(), Name, Receiver}, []),
    Pid.

%% @doc If no other node could take the queue, the process handles it first.
-spec close(pid(), Shutdown :: timeout(), IsLast :: boolean()) -> ok.
close(Inbox, Shutdown, IsLast) -> gen_server:cast(Inbox, {close, Shutdown, IsLast}).

%% @doc The turn is about to stop the process. If the inbox is still open, the lease was lost.
-spec interrupt(pid()) -> ok.
interrupt(Inbox) -> gen_server:cast(Inbox, turn_lost).

-spec init({pid(), binary(), receiver()}) -> {ok, #state{}}.
init({Turn, Name, {Pid, Info, Deliver}}) ->
    _ = monitor(process, Pid),
    Process = remora_entity_mailbox:identify(Pid, Info, decoder(Deliver)),
    {ok, #state{name = Name, turn = Turn, deliver = Deliver, key = remora_entity_key:new(Process)}}.

decoder(calls_only) -> none;
decoder(Deliver) -> Deliver.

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
handle_info({poll, Since} = Poll, #state{phase = {closing, UpTo, Shutdown}} = State) ->
    _ = erlang:send_after(?POLL_MS, self(), Poll),
    proceed(feed([{interrupt, Since, Shutdown, UpTo}, check], State));
handle_info(tick, State) ->
    proceed(update(tick, State));
handle_info({'DOWN', _, process, _, Reason}, State) ->
    proceed(finish(update({exited, Reason}, State)));
handle_info(Message, #state{inbox = Inbox} = State) ->
    case {remora_entity_mailbox:handle(Message),
          remora_entity_inbox:handle(Message, now_ms(), Inbox)} of
        {{_, Events}, _} -> proceed(feed(Events, State));
        {_, {{all_keys, Event}, Next}} -> proceed(update(Event, State#state{inbox = Next}));
        {_, {Events, Next}} ->
            proceed(feed([Event || {_, Event} <- Events], State#state{inbox = Next}));
        {other, other} -> {noreply, State}
    end.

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
    #state{inbox = Inbox} = State = update(abort, Before#state{phase = closed}),
    State#state{inbox = remora_entity_inbox:close(remora_entity_key:senders(Key), Inbox)}.

feed(Events, State) -> lists:foldl(fun update/2, State, Events).

update({drained, _}, State) ->
    finish(State);
update(Event, #state{key = Old, phase = Phase} = State) ->
    Now = now_ms(),
    Gate = case Phase of {closing, UpTo, _} -> {UpTo, none}; _ -> open end,
    {First, Changed} = remora_entity_key:handle(Event, Now, Old),
    {Then, Key} = remora_entity_key:advance(Gate, Now, Changed),
    lists:foldl(fun perform/2, State#state{key = Key}, First ++ Then).

perform({offer, Process, #entry{body = {message, {'$gen_call', _, _}}} = Entry}, State) ->
    feed(remora_entity_mailbox:offer(?KEY, Process, Entry, none), State);
perform({offer, _Process, _Entry}, #state{deliver = calls_only} = State) ->
    Why = [atom_to_binary(node()), " owns it, but did not start it with singleton.start_actor"],
    update({rejected, {no_owner, iolist_to_binary(Why)}}, State);
perform({offer, Process, Entry}, #state{deliver = Deliver} = State) ->
    feed(remora_entity_mailbox:offer(?KEY, Process, Entry, Deliver), State);
perform({ack, Ref, Outcome}, #state{inbox = Inbox} = State) ->
    State#state{inbox = remora_entity_inbox:acknowledge(Ref, Outcome, Inbox)};
perform(flush_acks, #state{inbox = Inbox} = State) ->
    State#state{inbox = remora_entity_inbox:flush(Inbox)};
%% A process that takes only calls has no routed work left once they are answered.
perform({check, _Process}, #state{deliver = calls_only} = State) ->
    update({checked, 0}, State);
perform({stop, _Process}, #state{deliver = calls_only} = State) ->
    finish(State);
perform({check, Process}, State) ->
    feed(remora_entity_mailbox:check(?KEY, Process), State);
perform({stop, Process}, #state{phase = {closing, _, Shutdown}} = State) ->
    feed(remora_entity_mailbox:drain(?KEY, Process, Shutdown), State);
perform({interrupt, _Process}, #state{turn = Turn, phase = Phase} = State) ->
    _ = Phase =/= closed andalso erlang:send(Turn, {?MODULE, overdue}),
    State;
perform({remind, Process, Entry}, State) ->
    feed(remora_entity_mailbox:remind(?KEY, Process, Entry), State);
perform({set_timer, Ms}, State) ->
    _ = erlang:send_after(Ms, self(), tick),
    State;
perform({report, Report}, #state{name = Name} = State) ->
    remora_entity_reporter:report({singleton, Name}, ?KEY, Report),
    State.

now_ms() -> erlang:monotonic_time(millisecond).
