%%% @doc Runs the {@link remora_entity_outbox} of one shard. It never blocks.
%%% @private
-module(remora_entity_sender).
-behaviour(gen_server).

-export([start_link/2, flush/2, seal/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("remora_entity.hrl").

-record(state, {
    kind :: #kind{},
    shard :: remora_entity_kind:shard(),
    outbox :: remora_entity_outbox:outbox(),
    channel = none :: remora_entity_channel:channel() | none,
    timer = none :: reference() | none,
    monitors = #{} :: #{LetterId :: integer() => reference()},
    %% These callers have a call through a `via' name, and the second map is the reverse.
    forwarded = #{} :: #{pid() => LetterId :: integer()},
    forwarders = #{} :: #{LetterId :: integer() => pid() | superseded}
}).

-spec start_link(remora_entity_kind:shard(), #kind{}) -> gen_server:start_ret().
start_link(Shard, Kind) ->
    gen_server:start_link(?MODULE, {Shard, Kind},
                          [{hibernate_after, ?HIBERNATE_MS}, {spawn_opt, [{message_queue_data, off_heap}]}]).

%% @doc Waits until the letters that this VM has accepted so far are with their owners.
%% Returns how many are left.
-spec flush(#kind{}, Ms :: pos_integer()) -> non_neg_integer().
flush(Kind, Ms) ->
    Mark = erlang:unique_integer([monotonic]),
    Left = fun() -> lists:sum([count_before(Mark, Sender) || Sender <- senders(Kind)]) end,
    ok = remora_time:await_by_clock(fun() -> Left() =:= 0 end, Ms),
    Left().

count_before(Mark, Sender) ->
    try gen_server:call(Sender, {count_before, Mark}, infinity)
    catch exit:{_, {gen_server, call, _}} -> 0
    end.

%% @doc From now on, this VM refuses new letters, and leaves the queued ones to their owners.
-spec seal(#kind{}) -> ok.
seal(Kind) -> lists:foreach(fun(Sender) -> gen_server:cast(Sender, seal) end, senders(Kind)).

senders(Kind) -> [Pid || Shard <- remora_entity_kind:shards(Kind), Pid <- [remora_entity_kind:get({sender, Shard}, Kind, none)], is_pid(Pid)].

-spec init({remora_entity_kind:shard(), #kind{}}) -> {ok, #state{}}.
init({Shard, #kind{options = #{buffer_size := Size}} = Kind}) ->
    remora_entity_kind:put({sender, Shard}, self(), Kind),
    State = #state{kind = Kind, shard = Shard, outbox = remora_entity_outbox:new(Size)},
    {ok, step({owner, remora_entity_kind:get({owner, Shard}, Kind, none)}, State)}.

-spec handle_call({count_before, integer()}, gen_server:from(), #state{}) -> {reply, non_neg_integer(), #state{}}.
handle_call({count_before, Mark}, _From, #state{outbox = Outbox} = State) ->
    {reply, remora_entity_outbox:count_before(Mark, Outbox), State}.

-spec handle_cast(remora_entity_outbox:event() | {expect, integer(), pid()}, #state{}) -> {noreply, #state{}}.
handle_cast({expect, Id, Caller}, Before) ->
    #state{forwarded = Ids, forwarders = Callers} = State = end_forwarded(Caller, Id, Before),
    {noreply, State#state{forwarded = Ids#{Caller => Id}, forwarders = Callers#{Id => Caller}}};
handle_cast({submit, #letter{id = Id}, _, _, Alias, _}, #state{forwarders = Callers} = State)
  when map_get(Id, Callers) =:= superseded ->
    {noreply, perform({tell, Alias, {maybe_handled, timeout}}, State)};
handle_cast({submit, #letter{id = Id}, _, Caller, _, _} = Event, State) ->
    {noreply, step(Event, end_forwarded(Caller, Id, State))};
handle_cast({How, Id} = Event, State) when How =:= answered; How =:= abandoned ->
    {noreply, step(Event, forget_call(Id, State))};
handle_cast(Event, State) -> {noreply, step(Event, State)}.

%% A proxy notices the end of its call a moment late, and may not even have sent it yet. The call
%% must not be handled after the caller's next letter.
end_forwarded(Caller, Next, #state{forwarded = Forwarded} = Before) ->
    case Forwarded of
        #{Caller := Id} when Id < Next ->
            #state{forwarders = Callers} = State = step({abandoned, Id}, forget_call(Id, Before)),
            State#state{forwarders = Callers#{Id => superseded}};
        #{} ->
            Before
    end.

forget_call(Id, #state{monitors = Monitors, forwarded = Ids, forwarders = Callers} = State) ->
    is_map_key(Id, Monitors) andalso demonitor(map_get(Id, Monitors)),
    State#state{monitors = maps:remove(Id, Monitors), forwarders = maps:remove(Id, Callers),
                forwarded = maps:remove(maps:get(Id, Callers, none), Ids)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({timeout, Timer, ?MODULE}, #state{timer = Timer} = State) -> {noreply, step(timeout, State)};
handle_info({{caller, Id}, _, process, _, _}, State) -> handle_cast({abandoned, Id}, State);
handle_info({expired, Row, Value}, #state{kind = Kind} = State) ->
    remora_entity_kind:delete(Row, Value, Kind),
    {noreply, State};
handle_info({reminder, Event}, State) -> {noreply, step(Event, State)};
handle_info(Message, State) ->
    case remora_barrier_server:answer(Message) of
        other -> {noreply, from_channel(Message, State)};
        Awaited -> {noreply, step(Awaited, State)}
    end.

from_channel(_Outdated, #state{channel = none} = State) -> State;
from_channel(Message, #state{channel = Before} = State) ->
    {Events, Channel} = remora_entity_channel:handle(Message, Before),
    lists:foldl(fun step/2, State#state{channel = Channel}, Events).

step(Event, #state{outbox = Before} = State) ->
    {Effects, Outbox} = remora_entity_outbox:handle(Event, erlang:monotonic_time(millisecond), Before),
    lists:foldl(fun perform/2, State#state{outbox = Outbox}, Effects).

perform({transmit, Request}, #state{channel = Channel} = State) ->
    State#state{channel = remora_entity_channel:send(Request, Channel)};
perform(check_owner, #state{channel = Before} = State) ->
    case remora_entity_channel:check(Before) of
        {alive, Channel} -> State#state{channel = Channel};
        Broken -> step(Broken, State)
    end;
perform({tell, Alias, What}, State) ->
    Alias ! {Alias, What},
    State;
perform({connect, Owner}, #state{kind = Kind, shard = Shard} = State) ->
    State#state{channel = remora_entity_channel:open(Owner, Shard, Kind)};
perform(disconnect, #state{channel = Channel} = State) ->
    Channel =/= none andalso remora_entity_channel:close(Channel),
    State#state{channel = none};
perform({set_timer, Ms}, State) -> State#state{timer = erlang:start_timer(Ms, self(), ?MODULE)};
perform({await, Node, Writes}, State) ->
    ok = remora_barrier_server:request(Node, Writes),
    State;
perform({remind, Ms, Event}, State) ->
    _ = erlang:send_after(Ms, self(), {reminder, Event}),
    State;
perform({watch, Id, _Caller}, #state{monitors = Monitors} = State) when is_map_key(Id, Monitors) ->
    State;
perform({watch, Id, Caller}, #state{monitors = Monitors} = State) ->
    State#state{monitors = Monitors#{Id => monitor(process, Caller, [{tag, {caller, Id}}])}};
perform({dropped, Keys, Error}, #state{kind = #kind{id = Id}} = State) ->
    maps:foreach(fun(Key, Its) ->
                         remora_entity_reporter:report(Id, Key, {send_failed, Error, length(Its)})
                 end, maps:groups_from_list(fun(Key) -> Key end, Keys)),
    State.
