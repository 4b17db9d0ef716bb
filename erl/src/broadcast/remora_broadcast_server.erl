%%% @doc Runs a remora_broadcast_queue for each node, and reports what is dropped. Only the writers
%%% of remora_broadcast_channel touch connections, so no node can suspend this process.
%%%
%%% It has no supervisor, because what it has accepted must outlast a restart of remora. A
%%% remora_linger stands in for it there, and it exits when that has gone and its queues are empty.
%%% @private
-module(remora_broadcast_server).
-behaviour(gen_server).

-export([start_link/0, send/5, queued_nodes/0, ensure_gauge/1, watch_relay/1, add_bypass/2,
         share_decoder/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([part/0, queued/0]).

-define(OVERDUE_MS, 800). % This leaves a margin to the second that the manual promises.
-define(BACKLOG_MS, 5_000).
-define(REPORT_MS, 1_000).
-define(UNREACHABLE_MS, 60_000).
-define(ADD_DECODER_MS, 1_000). % A relay that has waited so long keeps its own copy.

%% `sorted_in' is `none' unless all of these members share copies. A node that has just kept the
%% sender waiting `is_late'.
-type part() :: #{count := pos_integer(), members := binary(), is_late := boolean(),
                  sorted_in := remora_broadcast_sharing:generation() | none}.
-type queued() :: [{node(), remora_broadcast_sharing:generation() | none}].
-type cause() :: noconnection | crashed | stopped.

-record(peer, {queue = remora_broadcast_queue:new() :: remora_broadcast_queue:queue(),
               writer = none :: pid() | none,
               timer = none :: reference() | none,
               was_lost = false :: boolean()}).
-record(state, {peers = #{} :: #{node() => #peer{}},
                held = #{} :: #{reference() => Queues :: pos_integer()},
                stand_in = none :: reference() | none, % This is its monitor.
                stop = none :: none | {waiting, Timer :: reference(), [gen_server:from()]}
                             | given_up,
                is_closed = false :: boolean(),
                unreported = #{} :: #{{node(), cause()} => non_neg_integer()}}).

-type next() :: {noreply, #state{}} | {stop, shutdown, #state{}}.

%% @doc Starts the stand-in, and the server unless it has outlived the last one.
-spec start_link() -> gen_server:start_ret().
start_link() ->
    Server = case gen_server:start({local, ?MODULE}, ?MODULE, [], [{hibernate_after, 5_000}]) of
                 {ok, New} -> New;
                 {error, {already_started, Old}} -> Old
             end,
    case remora_linger:start_link(Server) of
        ignore -> start_link(); % The old one has just exited.
        Started -> Started
    end.

%% @doc Queues the message for each node, and runs Meanwhile before it waits.
-spec send(term(), [{node(), part()}], term(), Wait :: boolean(), Meanwhile :: fun(() -> ok)) ->
    ok | {error, not_running}.
send(_, [], _, _, Meanwhile) ->
    Meanwhile();
send(Group, Parts, Message, Wait, Meanwhile) ->
    Id = monitor(process, ?MODULE, [{alias, reply_demonitor}]),
    Binary = term_to_binary(Message),
    Common = #{id => Id, sender => self(), group => Group, bytes => byte_size(Binary)},
    %% The external format is compact, but would not keep a resource alive for local members.
    Encoded = fun(Node) when Node =:= node() -> {term, Message};
                 (_) -> Binary
              end,
    Copies = [{Node, maps:merge(Common, Part#{message => Encoded(Node)})} || {Node, Part} <- Parts],
    gen_server:cast(?MODULE, {send, Id, Copies, Wait}),
    ok = Meanwhile(),
    await_release(Id).

-spec await_release(reference()) -> ok | {error, not_running}.
await_release(Id) ->
    receive
        {Id, released} -> ok;
        {'DOWN', Id, process, _, _} -> {error, not_running}
    after ?BACKLOG_MS ->
        gen_server:cast(?MODULE, {stop_waiting, Id}),
        await_release(Id)
    end.

%% @doc The nodes to which a broadcast of the caller is still on its way.
-spec queued_nodes() -> queued().
queued_nodes() ->
    try [{Node, SortedIn} || {_, Node, SortedIn} <- ets:lookup(?MODULE, self())]
    catch error:badarg -> []
    end.

%% @doc A node without a connection gets none.
-spec ensure_gauge(node()) -> ok.
ensure_gauge(Node) ->
    try remora_broadcast_gauge:is_missing(Node)
            andalso gen_server:call(?MODULE, {start_gauge, Node}, infinity) of
        _ -> ok
    catch exit:{_, {gen_server, call, _}} -> ok
    end.

%% @doc What is recorded about a relay is removed when it exits. Its entries in remora_relay_index
%% outlast a restart of this server, as its memberships do.
-spec watch_relay(pid()) -> ok.
watch_relay(Relay) -> gen_server:cast(?MODULE, {watch_relay, Relay}).

-spec add_bypass(pid(), remora_broadcast_members:bypass()) -> ok.
add_bypass(Relay, Bypass) -> gen_server:cast(?MODULE, {add_bypass, Relay, Bypass}).

%% @doc Returns a function that does the same. If possible, it holds no copy of its codec.
-spec share_decoder(remora_shared_decoders:decode()) -> remora_shared_decoders:decode().
share_decoder(Decode) ->
    case remora_shared_decoders:find(Decode) of
        {ok, Shared} -> Shared;
        error -> add_decoder(Decode)
    end.

-spec add_decoder(remora_shared_decoders:decode()) -> remora_shared_decoders:decode().
add_decoder(Decode) ->
    try gen_server:call(?MODULE, {add_decoder, Decode}, ?ADD_DECODER_MS) of
        {ok, Shared} -> Shared;
        error -> Decode
    catch exit:_ -> Decode
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(trap_exit, true),
    ok = remora_linger:outlive_application(self()),
    ?MODULE = ets:new(?MODULE, [named_table, bag, {read_concurrency, true}]),
    ok = remora_broadcast_members:create_table(),
    ok = remora_broadcast_gauge:create_table(),
    ok = remora_broadcast_sharing:create_table(),
    lists:foreach(fun monitor_relay/1, remora_relay_index:relays()),
    {ok, #state{}}.

-spec monitor_relay(pid()) -> reference().
monitor_relay(Relay) -> monitor(process, Relay, [{tag, relay_down}]).

-spec handle_call(term(), gen_server:from(), #state{}) ->
    {reply, term(), #state{}} | next().
handle_call(stand_in, {Pid, _}, #state{stop = Stop} = State) ->
    Next = State#state{stand_in = monitor(process, Pid)},
    case Stop of
        given_up -> {reply, ok, Next#state{stop = none}};
        _ -> {reply, ok, Next}
    end;
handle_call({flush, remora, Ms}, From, State) -> flush(From, Ms, State);
handle_call({flush, vm, Ms}, From, State) -> flush(From, Ms, State#state{is_closed = true});
handle_call({start_gauge, Node}, _, State) -> {reply, remora_broadcast_gauge:start_link(Node), State};
handle_call({add_decoder, Decode}, _, State) -> {reply, remora_shared_decoders:add(Decode), State};
handle_call(_, _, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> next().
handle_cast(stand_in_stops, State) ->
    continue(State#state{stand_in = none});
%% The VM is about to exit, so this broadcast must not be confirmed. Its sender waits until then.
handle_cast({send, _, _, _}, #state{is_closed = true} = State) ->
    {noreply, State};
handle_cast({send, Id, Copies, Wait}, #state{held = Held} = State) ->
    Add = fun({Node, Copy}, Acc) -> note_late(Node, Copy, add(Node, Copy, Wait, Acc)) end,
    {noreply, lists:foldl(Add, State#state{held = Held#{Id => length(Copies)}}, Copies)};
handle_cast({stop_waiting, Id}, #state{peers = Peers} = State) ->
    Stop = fun(Node, #peer{queue = Queue} = Peer, Acc) ->
                   step(Node, remora_broadcast_queue:stop_waiting(Id, Queue), Peer, Acc)
           end,
    {noreply, maps:fold(Stop, State, Peers)};
handle_cast({watch_relay, Relay}, State) ->
    _ = monitor_relay(Relay),
    {noreply, State};
handle_cast({add_bypass, Relay, Bypass}, State) ->
    ok = remora_broadcast_members:add_relay(Relay, Bypass),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> next().
handle_info({delivered, Node}, #state{peers = Peers} = State) ->
    Peer = cancel_timer(maps:get(Node, Peers)),
    Step = remora_broadcast_queue:confirm(Peer#peer.queue),
    continue(step(Node, Step, Peer#peer{was_lost = false}, State));
handle_info({timeout, Timer, give_up}, #state{stop = {waiting, Timer, _}} = State) ->
    Count = fun(#peer{queue = Queue}) -> remora_broadcast_queue:count(Queue) end,
    maps:foreach(fun(Node, Peer) -> report({Node, stopped}, Count(Peer)) end, State#state.peers),
    ok = end_flushes(State),
    {noreply, State#state{stop = given_up}};
handle_info({timeout, Timer, {Event, Node}}, #state{peers = Peers} = State) ->
    {noreply, case {Event, Peers} of
                  {overdue, #{Node := #peer{timer = Timer} = Peer}} ->
                      step(Node, remora_broadcast_queue:overdue(Peer#peer.queue), Peer, State);
                  {forget, #{Node := #peer{timer = Timer}}} ->
                      State#state{peers = maps:remove(Node, Peers)};
                  _ ->
                      State
              end};
handle_info({'EXIT', Pid, Reason}, #state{peers = Peers} = State) ->
    case [Node || {Node, Peer} <- maps:to_list(Peers), Peer#peer.writer =:= Pid] of
        [Node] when Reason =:= noconnection -> continue(fail(Node, all, noconnection, State));
        [Node] -> continue(fail(Node, in_flight, crashed, State));
        [] ->
            ok = remora_broadcast_gauge:remove(Pid),
            {noreply, State}
    end;
handle_info({'DOWN', StandIn, process, _, _}, #state{stand_in = StandIn} = State) ->
    continue(State#state{stand_in = none});
handle_info({report, Key}, State) ->
    {Count, Unreported} = maps:take(Key, State#state.unreported),
    {noreply, dropped(Key, Count, State#state{unreported = Unreported})};
handle_info({relay_down, _, process, Relay, _}, State) ->
    ok = remora_relay_index:forget(Relay),
    ok = remora_broadcast_members:remove_relay(Relay),
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

%% A stop that follows one which has given up does not wait again.
-spec flush(gen_server:from(), Ms :: pos_integer(), #state{}) ->
    {reply, [node()], #state{}} | next().
flush(From, Ms, #state{stop = none} = State) ->
    continue(State#state{stop = {waiting, erlang:start_timer(Ms, self(), give_up), [From]}});
flush(From, _Ms, #state{stop = {waiting, Timer, Others}} = State) ->
    continue(State#state{stop = {waiting, Timer, [From | Others]}});
flush(_From, _Ms, #state{stop = given_up} = State) ->
    {reply, busy(State), State}.

-spec continue(#state{}) -> next().
continue(#state{stand_in = StandIn, stop = none} = State) when StandIn =/= none ->
    {noreply, State};
continue(#state{stand_in = StandIn} = State) ->
    case busy(State) of
        [] when StandIn =:= none ->
            maps:foreach(fun report/2, State#state.unreported),
            {stop, shutdown, State};
        [] ->
            ok = end_flushes(State),
            {noreply, State#state{stop = none}};
        _ ->
            {noreply, State}
    end.

-spec end_flushes(#state{}) -> ok.
end_flushes(#state{stop = {waiting, _, Waiting}} = State) ->
    lists:foreach(fun(From) -> gen_server:reply(From, busy(State)) end, Waiting);
end_flushes(#state{}) ->
    ok.

-spec busy(#state{}) -> [node()].
busy(#state{peers = Peers}) ->
    [Node || {Node, #peer{queue = Queue}} <- maps:to_list(Peers),
             not remora_broadcast_queue:is_empty(Queue)].

%% A scope keeps the members of a lost node for a while. No sender waits for it to be redialled.
-spec add(node(), remora_broadcast_queue:broadcast(), boolean(), #state{}) -> #state{}.
add(Node, #{id := Id, sender := Sender} = Broadcast, Wait, State) ->
    Peer = maps:get(Node, State#state.peers, #peer{}),
    IsLost = Peer#peer.was_lost andalso not lists:member(Node, nodes(connected)),
    ShouldWait = Wait andalso not IsLost,
    {Outcome, Queue} = remora_broadcast_queue:add(Broadcast, ShouldWait, Peer#peer.queue),
    true = ets:insert(?MODULE, {Sender, Node, map_get(sorted_in, Broadcast)}),
    step(Node, {[{release, Id} || Outcome =:= queued], Queue}, Peer, State).

-spec note_late(node(), remora_broadcast_queue:broadcast(), #state{}) -> #state{}.
note_late(Node, #{is_late := true}, #state{peers = Peers} = State) ->
    Peer = maps:get(Node, Peers),
    step(Node, remora_broadcast_queue:overdue(Peer#peer.queue), Peer, State);
note_late(_Node, _Broadcast, State) ->
    State.

-spec fail(node(), in_flight | all, cause(), #state{}) -> #state{}.
fail(Node, Which, Cause, #state{peers = Peers} = State) ->
    Peer = set_timer(?UNREACHABLE_MS, {forget, Node}, maps:get(Node, Peers)),
    {Lost, Step} = remora_broadcast_queue:fail(Which, Peer#peer.queue),
    step(Node, Step, Peer#peer{writer = none, was_lost = Cause =:= noconnection},
         dropped({Node, Cause}, Lost, State)).

-spec step(node(), remora_broadcast_queue:step(), #peer{}, #state{}) -> #state{}.
step(Node, {Effects, Queue}, Peer, #state{peers = Peers} = State) ->
    Perform = fun({release, Id}, Acc) -> release(Id, Acc);
                 ({idle, Sender}, Acc) -> true = ets:match_delete(?MODULE, {Sender, Node, '_'}), Acc
              end,
    Next = write(Node, Peer#peer{queue = Queue}),
    lists:foldl(Perform, State#state{peers = Peers#{Node => Next}}, Effects).

-spec write(node(), #peer{}) -> #peer{}.
write(Node, #peer{writer = Writer} = Peer) ->
    case remora_broadcast_queue:take(Peer#peer.queue) of
        none ->
            Peer;
        _ when Writer =:= none ->
            _ = spawn(remora_linger, await_vm_stop, [self()]), % net_kernel may have restarted.
            write(Node, Peer#peer{writer = remora_broadcast_channel:start_link(Node)});
        {Runs, Queue} ->
            ok = remora_broadcast_channel:write(Writer, Runs),
            set_timer(?OVERDUE_MS, {overdue, Node}, Peer#peer{queue = Queue})
    end.

-spec set_timer(pos_integer(), {overdue | forget, node()}, #peer{}) -> #peer{}.
set_timer(Ms, Event, Peer) ->
    (cancel_timer(Peer))#peer{timer = erlang:start_timer(Ms, self(), Event)}.

-spec cancel_timer(#peer{}) -> #peer{}.
cancel_timer(#peer{timer = none} = Peer) ->
    Peer;
cancel_timer(#peer{timer = Timer} = Peer) ->
    ok = erlang:cancel_timer(Timer, [{async, true}, {info, false}]),
    Peer#peer{timer = none}.

%% The caller continues when the queues of all its nodes have released it.
-spec release(reference(), #state{}) -> #state{}.
release(Id, #state{held = Held} = State) ->
    case maps:get(Id, Held) of
        1 ->
            Id ! {Id, released},
            State#state{held = maps:remove(Id, Held)};
        Queues ->
            State#state{held = Held#{Id := Queues - 1}}
    end.

%% The first loss is reported at once, and further ones as a sum each second.
-spec dropped({node(), cause()}, non_neg_integer(), #state{}) -> #state{}.
dropped(_, 0, State) ->
    State;
dropped(Key, Count, #state{unreported = Unreported} = State) when is_map_key(Key, Unreported) ->
    State#state{unreported = Unreported#{Key := maps:get(Key, Unreported) + Count}};
dropped(Key, Count, #state{unreported = Unreported} = State) ->
    report(Key, Count),
    _ = erlang:send_after(?REPORT_MS, self(), {report, Key}),
    State#state{unreported = Unreported#{Key => 0}}.

-spec report({node(), cause()}, non_neg_integer()) -> ok.
report(_, 0) ->
    ok;
report({Node, Cause}, Count) ->
    remora_log:own(warning, "~b broadcast(s) to ~ts ~ts", [Count, Node, describe(Cause)]).

-spec describe(cause()) -> string().
describe(noconnection) -> "may be lost: there is no connection to the node";
describe(crashed) -> "may be lost: the process that delivered them crashed";
describe(stopped) -> "may be lost: remora stopped before the node confirmed them".
