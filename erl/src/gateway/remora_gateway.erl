%%% @doc Takes part in the cluster for a hidden companion, which is a member of neither `global' nor `pg'.
%%%
%%% The gateway reports this VM's connections (remora_peers) and global names (remora_global_watch) to the companion, and
%%% passes the companion's requests to remora_global_rounds and to one remora_pg_bridge for each scope. It is started with the
%%% first hidden companion, and outlives it. cnode/door/gateway.cpp lists the messages.
%%% @private
-module(remora_gateway).
-behaviour(gen_server).

-export([start_link/1, attach/0, awaited/1, flush/1]).
%% The companion calls these by RPC.
-export([connect/1, disconnect/1, ping/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).

-record(state, {
    companion :: node(),
    door = none :: reference() | none, % It monitors the companion that this process is attached to.
    peers :: remora_peers:peers(),
    names :: remora_global_watch:watch(),
    rounds :: pid(),
    started_scopes = [] :: [{atom(), pid()}]
}).

-define(CHECK_MS, 5_000).
-define(PROBE_MS, 5_000).
-define(REPORTED_MS, 2_000).
-define(SCOPE_RESTART_MS, 1_000). % The supervisor of the application's own pg scope gets the first chance to restart it.
-define(NAMES_AT_ONCE, 1_000).

-spec start_link(Companion :: node()) -> gen_server:start_ret().
start_link(Companion) -> gen_server:start_link({local, ?MODULE}, ?MODULE, Companion, []).

%% @doc The companion is connected, and knows nothing of this VM yet.
-spec attach() -> ok.
attach() -> gen_server:cast(?MODULE, attach).

%% @doc The nodes that the companion has yet to hear of or to connect to. The attach has been sent when this returns.
-spec awaited(timeout()) -> [node()].
awaited(Timeout) ->
    try gen_server:call(?MODULE, unidentified, Timeout) of
        {Companion, Unidentified} ->
            case remora_door:call_node(Companion, remora_door:gateway(awaited), Timeout) of
                {ok, Nodes} when is_list(Nodes) -> Unidentified ++ Nodes;
                _ -> Unidentified
            end
    catch exit:{_, {gen_server, call, _}} -> []
    end.

%% @doc Returns when `pg' has the joins and leaves that the companion has acknowledged.
-spec flush(timeout()) -> ok.
flush(Timeout) ->
    try ets:tab2list(?MODULE) of
        Bridges -> lists:foreach(fun({_, Bridge}) -> remora_pg_bridge:flush(Bridge, Timeout) end, Bridges)
    catch error:badarg -> ok % The gateway restarts.
    end.

-spec connect(node()) -> ok | {error, atom()}.
connect(Node) -> reported(remora_link:connect(Node), Node).

-spec disconnect(node()) -> ok | {error, not_connected}.
disconnect(Node) -> reported(remora_link:disconnect(Node), Node).

-spec ping(node()) -> pong | pang.
ping(Node) -> net_adm:ping(Node).

%% The companion's caller reads the change as soon as it has the answer, so the report must be ahead of it.
reported(Result, Node) ->
    IsReported = fun() -> gen_server:call(?MODULE, {is_reported, Node}, infinity) =:= lists:member(Node, nodes()) end,
    _ = remora_time:await(IsReported, ?REPORTED_MS),
    Result.

%% ---- The process ------------------------------------------------------------------------------------------------------

-spec init(node()) -> {ok, #state{}}.
init(Companion) ->
    process_flag(trap_exit, true),
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]), % {Scope, Bridge}
    self() ! check,
    {ok, #state{companion = Companion, peers = remora_peers:start(?MODULE, Companion), names = remora_global_watch:start(),
                rounds = remora_global_rounds:start_link()}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(unidentified, _From, #state{companion = Companion, peers = Peers} = State) ->
    {reply, {Companion, remora_peers:unidentified(Peers)}, State};
handle_call({is_reported, Node}, _From, #state{peers = Peers} = State) ->
    {reply, lists:keymember(Node, 1, remora_peers:identified(Peers)), State};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(attach, State) -> {noreply, attach(State)};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({?MODULE, Request}, State) -> {noreply, serve(Request, State)};
handle_info({remora_global_watch, Event}, #state{names = Before} = State) ->
    {noreply, report_names(remora_global_watch:handle(Event, Before), [], State)};
handle_info({remora_global_rounds, Results}, #state{door = Door, names = Before} = State) ->
    Compared = remora_global_watch:compare([Name || {_, Name, _} <- Results], Before),
    {noreply, report_names(Compared, [{Id, Outcome} || {{Of, Id}, _, Outcome} <- Results, Of =:= Door], State)};
handle_info({'DOWN', Door, process, _, _}, #state{door = Door} = State) -> {noreply, State#state{door = none}};
handle_info({'EXIT', Rounds, Reason}, #state{rounds = Rounds} = State) -> {stop, Reason, State};
handle_info({'EXIT', Bridge, Reason}, State) ->
    _ = [bridge_ended(Scope, Reason) || [Scope] <- ets:match(?MODULE, {'$1', Bridge})],
    {noreply, State};
handle_info({'ETS-TRANSFER', Joined, _Bridge, Scope}, State) -> remora_pg_bridge:leave_all(Scope, Joined), {noreply, State};
handle_info(check, #state{companion = Companion, door = Door} = State) ->
    _ = erlang:send_after(?CHECK_MS, self(), check),
    case Door =:= none andalso remora_state:companion() =:= Companion of
        true -> {noreply, attach(State)}; % This process has restarted.
        false -> handle_info({remora_global_watch, check}, State)
    end;
handle_info(Message, #state{peers = Before} = State) ->
    {Reports, Peers} = remora_peers:handle(Message, Before),
    lists:foreach(fun(Report) -> report(Report, State) end, Reports),
    {noreply, State#state{peers = Peers}}.

%% A scope that this process has started stays if the application uses it too.
-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{names = Names, started_scopes = Started}) ->
    remora_global_watch:stop(Names),
    lists:foreach(fun({_, Bridge}) -> remora_pg_bridge:stop(Bridge) end, ets:tab2list(?MODULE)),
    lists:foreach(fun({Scope, Pid}) -> remora_pg_bridge:stop_scope_if_unused(Scope, Pid) end, Started).

-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{state := #state{companion = Companion, door = Door}} = Status) ->
    Status#{state := #{companion => Companion, attached => Door =/= none}};
format_status(Status) -> Status.

%% A monitor would dial a companion that has just gone, which is remora_server's decision.
attach(#state{companion = Companion, door = Before, peers = Peers, names = Names} = State) ->
    _ = Before =:= none orelse demonitor(Before, [flush]),
    case lists:member(Companion, nodes(hidden)) of
        true ->
            Attached = State#state{door = monitor(process, {remora, Companion})},
            report({attach, remora_peers:identified(Peers)}, Attached),
            Reported = report_names(remora_global_watch:all(Names), [], Attached),
            report(complete, Reported),
            Reported;
        false -> State#state{door = none}
    end.

serve({request, Id, Request}, #state{door = Door, rounds = Rounds} = State) ->
    remora_global_rounds:submit(Rounds, {Door, Id}, Request),
    State;
serve({probe, Node, ReplyTo}, State) -> _ = spawn(fun() -> probe(Node, ReplyTo) end), State;
serve({disconnect, Node}, State) -> _ = spawn(remora_link, disconnect, [Node]), State;
serve({scope, _}, #state{door = none} = State) -> State;
serve({scope, Scope}, #state{companion = Companion, started_scopes = Started} = State) ->
    _ = [remora_pg_bridge:stop(Bridge) || {_, Bridge} <- ets:take(?MODULE, Scope)],
    case remora_pg_bridge:ensure_scope(Scope) of
        name_taken ->
            remora_log:own(warning, "the pg scope ~ts is not shared with other nodes: another process of this VM has its name", [Scope]),
            State;
        Running ->
            {ok, Bridge} = remora_pg_bridge:start_link(Scope, Companion),
            true = ets:insert(?MODULE, {Scope, Bridge}),
            State#state{started_scopes = lists:ukeysort(1, [{Scope, Pid} || {started, Pid} <- [Running]] ++ Started)}
    end;
serve(_OfALaterRelease, State) -> State.

%% It is what net_adm:ping/1 asks, but it never dials. The confirmation tells the companion that its own VM is not the slow one.
probe(Node, ReplyTo) ->
    Tag = make_ref(),
    _ = erlang:send({net_kernel, Node}, {'$gen_call', {self(), Tag}, {is_auth, node()}}, [noconnect, nosuspend]),
    _ = erlang:send(ReplyTo, probing, [noconnect, nosuspend]),
    receive {Tag, yes} -> erlang:send(ReplyTo, answered, [noconnect, nosuspend])
    after ?PROBE_MS -> ok
    end.

bridge_ended(Scope, Reason) ->
    true = ets:delete(?MODULE, Scope),
    Reason =:= normal orelse erlang:send_after(?SCOPE_RESTART_MS, self(), {?MODULE, {scope, Scope}}).

report_names({Changes, Names}, Answers, State) ->
    Parts = remora_door:parts(Changes, ?NAMES_AT_ONCE),
    case {Parts, Answers} of
        {[Only], _} -> report({names, Only, Answers}, State);
        _ ->
            lists:foreach(fun(Part) -> report({names, Part, []}, State) end, Parts),
            Answers =/= [] andalso report({names, [], Answers}, State)
    end,
    State#state{names = Names}.

report(_What, #state{door = none}) -> ok;
report(What, #state{companion = Companion}) -> remora_door:tell_node(Companion, remora_door:gateway(What)).
