%%% @doc Runs a remora_broadcast_queue for each node, and reports what is dropped. Only the writers
%%% of remora_broadcast_channel touch connections, so no node can suspend this process.
%%% @private
-module(remora_broadcast_server).
-behaviour(gen_server).

-export([start_link/0, send/5, queued_nodes/0, ensure_gauge/1, add_relay/3, find_relays/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-export_type([part/0, queued/0]).

-define(OVERDUE_MS, 800). % This leaves a margin to the second that the manual promises.
-define(BACKLOG_MS, 5_000).
-define(REPORT_MS, 1_000).
-define(FLUSH_MS, 1_000).
-define(UNREACHABLE_MS, 60_000).

%% `sorted_in' is `none' unless all of these members share copies. A node that has just kept the
%% sender waiting `is_late'.
-type part() :: #{count := pos_integer(), members := binary(), is_late := boolean(),
                  sorted_in := remora_broadcast_sharing:generation() | none}.
-type queued() :: [{node(), remora_broadcast_sharing:generation() | none}].
-type cause() :: queue_full | noconnection | crashed | stopped.

-record(peer, {queue = remora_broadcast_queue:new() :: remora_broadcast_queue:queue(),
               writer = none :: pid() | none,
               timer = none :: reference() | none,
               was_lost = false :: boolean()}).
-record(state, {peers = #{} :: #{node() => #peer{}},
                held = #{} :: #{reference() => {Queues :: integer(), Skipped :: integer()}},
                unreported = #{} :: #{{node(), cause()} => non_neg_integer()}}).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{hibernate_after, 5_000}]).

%% @doc Queues the message for each node, and runs Meanwhile before it waits. Returns the number of
%% members whose queue was full.
-spec send(term(), [{node(), part()}], term(), Wait :: boolean(), Meanwhile :: fun(() -> ok)) ->
    {ok, Skipped :: non_neg_integer()} | {error, not_running}.
send(_, [], _, _, Meanwhile) ->
    ok = Meanwhile(),
    {ok, 0};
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

-spec await_release(reference()) -> {ok, non_neg_integer()} | {error, not_running}.
await_release(Id) ->
    receive
        {Id, Skipped} -> {ok, Skipped};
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

%% @doc Records the relay of a Gleam subject in a group, for as long as it lives. The record outlasts
%% a restart of this server, as the membership does.
-spec add_relay(Key :: term(), pid(), remora_broadcast_members:bypass() | none) -> ok.
add_relay(Key, Relay, Bypass) ->
    try ets:insert(remora_relays, {Key, Relay}) of
        true -> gen_server:cast(?MODULE, {add_relay, Key, Relay, Bypass})
    catch error:badarg -> ok % remora does not run, so the relay cannot join.
    end.

%% @doc Some may have exited, or be no members.
-spec find_relays(Key :: term()) -> [pid()].
find_relays(Key) ->
    try [Relay || {_, Relay} <- ets:lookup(remora_relays, Key)]
    catch error:badarg -> []
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(trap_exit, true),
    ?MODULE = ets:new(?MODULE, [named_table, bag, {read_concurrency, true}]),
    ok = remora_broadcast_members:create_table(),
    ok = remora_broadcast_gauge:create_table(),
    ok = remora_broadcast_sharing:create_table(),
    lists:foreach(fun({Key, Relay}) -> watch_relay(Key, Relay) end, ets:tab2list(remora_relays)),
    {ok, #state{}}.

-spec watch_relay(term(), pid()) -> reference().
watch_relay(Key, Relay) -> monitor(process, Relay, [{tag, {relay_down, Key}}]).

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, ok | {error, atom()}, #state{}}.
handle_call({start_gauge, Node}, _, State) -> {reply, remora_broadcast_gauge:start_link(Node), State};
handle_call(_, _, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({send, Id, Copies, Wait}, #state{held = Held} = State) ->
    Add = fun({Node, Copy}, Acc) -> note_late(Node, Copy, add(Node, Copy, Wait, Acc)) end,
    {noreply, lists:foldl(Add, State#state{held = Held#{Id => {length(Copies), 0}}}, Copies)};
handle_cast({stop_waiting, Id}, #state{peers = Peers} = State) ->
    Stop = fun(Node, #peer{queue = Queue} = Peer, Acc) ->
                   step(Node, remora_broadcast_queue:stop_waiting(Id, Queue), Peer, Acc)
           end,
    {noreply, maps:fold(Stop, State, Peers)};
handle_cast({add_relay, Key, Relay, Bypass}, State) ->
    _ = watch_relay(Key, Relay),
    _ = Bypass =:= none orelse remora_broadcast_members:add_relay(Relay, Bypass),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({delivered, Node}, #state{peers = Peers} = State) ->
    Peer = cancel_timer(maps:get(Node, Peers)),
    Step = remora_broadcast_queue:confirm(Peer#peer.queue),
    {noreply, step(Node, Step, Peer#peer{was_lost = false}, State)};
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
        [Node] when Reason =:= noconnection -> {noreply, fail(Node, all, noconnection, State)};
        [Node] -> {noreply, fail(Node, in_flight, crashed, State)};
        [] ->
            ok = remora_broadcast_gauge:remove(Pid),
            {noreply, State}
    end;
handle_info({report, Key}, State) ->
    {Count, Unreported} = maps:take(Key, State#state.unreported),
    {noreply, dropped(Key, Count, State#state{unreported = Unreported})};
handle_info({{relay_down, Key}, _, process, Relay, _}, State) ->
    true = ets:delete_object(remora_relays, {Key, Relay}),
    ok = remora_broadcast_members:remove_relay(Relay),
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_, Before) ->
    Flushed = flush(remora_time:deadline(?FLUSH_MS), Before),
    _ = [exit(Pid, kill) || #peer{writer = Pid} <- maps:values(Flushed#state.peers), is_pid(Pid)],
    State = lists:foldl(fun(Node, Acc) -> fail(Node, all, stopped, Acc) end, Flushed, busy(Flushed)),
    maps:foreach(fun report/2, State#state.unreported).

-spec flush(remora_time:deadline(), #state{}) -> #state{}.
flush(Deadline, State) ->
    case busy(State) =/= [] andalso remora_time:left(Deadline) of
        Left when is_integer(Left), Left > 0 ->
            receive Message -> flush(Deadline, element(2, handle_info(Message, State)))
            after Left -> State
            end;
        _ -> State
    end.

-spec busy(#state{}) -> [node()].
busy(#state{peers = Peers}) ->
    [Node || {Node, #peer{queue = Queue}} <- maps:to_list(Peers),
             not remora_broadcast_queue:is_empty(Queue)].

%% A scope keeps the members of a lost node for a while. No sender waits for it to be redialled.
-spec add(node(), remora_broadcast_queue:broadcast(), boolean(), #state{}) -> #state{}.
add(Node, #{id := Id, sender := Sender, count := Count} = Broadcast, Wait, State) ->
    Peer = maps:get(Node, State#state.peers, #peer{}),
    IsLost = Peer#peer.was_lost andalso not lists:member(Node, nodes(connected)),
    case remora_broadcast_queue:add(Broadcast, Wait andalso not IsLost, Peer#peer.queue) of
        full ->
            release(Id, Count, dropped({Node, queue_full}, 1, State));
        {Outcome, Queue} ->
            true = ets:insert(?MODULE, {Sender, Node, map_get(sorted_in, Broadcast)}),
            step(Node, {[{release, Id} || Outcome =:= queued], Queue}, Peer, State)
    end.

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
    Perform = fun({release, Id}, Acc) -> release(Id, 0, Acc);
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
-spec release(reference(), Skipped :: non_neg_integer(), #state{}) -> #state{}.
release(Id, Skipped, #state{held = Held} = State) ->
    case maps:get(Id, Held) of
        {1, Before} ->
            Id ! {Id, Before + Skipped},
            State#state{held = maps:remove(Id, Held)};
        {Queues, Before} ->
            State#state{held = Held#{Id := {Queues - 1, Before + Skipped}}}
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
describe(queue_full) -> "were dropped: the node hangs or reads too slowly, and its queue is full";
describe(noconnection) -> "may be lost: there is no connection to the node";
describe(crashed) -> "may be lost: the process that delivered them crashed";
describe(stopped) -> "may be lost: remora stopped before the node confirmed them".
