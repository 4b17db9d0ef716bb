%%% @doc Takes part in the cluster for a hidden companion, which is a member of neither `global' nor `pg'.
%%%
%%% The gateway reports this VM's connections (remora_peers), global names (remora_global_watch) and groups (one
%%% remora_pg_feed for each scope) to the companion, and carries out the name requests that the companion gets from
%%% other clients. It is started with the first hidden companion, and outlives it. cnode/door/gateway.cpp lists the
%%% messages.
%%% @private
-module(remora_gateway).
-behaviour(gen_server).

-export([start_link/1, attach/0, awaited/1, flush/2]).
%% The companion calls these by RPC.
-export([connect/1, disconnect/1, ping/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).

-record(state, {
    companion :: node(),
    %% It monitors the companion that this process is attached to.
    attachment = none :: reference() | none,
    peers :: remora_peers:peers(),
    names :: remora_global_watch:watch(),
    %% The process that carries out the companion's name requests.
    writer :: pid()
}).

-define(CHECK_MS, 5_000).
-define(PROBE_MS, 5_000).
-define(REPORTED_MS, 2_000).
%% The supervisor of the application's own pg scope gets the first chance to restart it.
-define(SCOPE_RESTART_MS, 1_000).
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

%% @doc Returns when the earlier changes of the global names or of a pg scope have been sent to the companion.
-spec flush(names | {pg_scope, atom()}, timeout()) -> ok.
flush(names, Timeout) ->
    try gen_server:call(?MODULE, flush, Timeout)
    catch exit:{_, {gen_server, call, _}} -> ok
    end;
flush({pg_scope, Scope}, Timeout) ->
    try ets:lookup_element(?MODULE, Scope, 2) of
        Feed -> remora_pg_feed:flush(Feed, Timeout)
    catch error:badarg -> ok % The gateway or the feed is restarting.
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

%% ---- The process ----------------------------------------------------------------------------------------------------

-spec init(node()) -> {ok, #state{}}.
init(Companion) ->
    process_flag(trap_exit, true),
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]), % {Scope, Feed}
    self() ! check,
    {ok, #state{companion = Companion, peers = remora_peers:start(?MODULE, Companion),
                names = remora_global_watch:start(), writer = remora_global_writer:start_link()}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(unidentified, _From, #state{companion = Companion, peers = Peers} = State) ->
    {reply, {Companion, remora_peers:unidentified(Peers)}, State};
handle_call({is_reported, Node}, _From, #state{peers = Peers} = State) ->
    {reply, lists:keymember(Node, 1, remora_peers:identified(Peers)), State};
handle_call(flush, _From, #state{names = Names} = State) ->
    {reply, ok, report_names(remora_global_watch:handle(gathered, Names), [], State)};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(attach, State) -> {noreply, attach(State)};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({?MODULE, Request}, State) -> {noreply, serve(Request, State)};
handle_info({remora_global_watch, Event}, #state{names = Before} = State) ->
    {noreply, report_names(remora_global_watch:handle(Event, Before), [], State)};
handle_info({remora_global_writer, {Of, Id, Name}, Answer}, #state{attachment = Attachment, names = Before} = State) ->
    Answers = case Of of
                  Attachment -> [{Id, outcome(Answer)}];
                  _ -> [] % An earlier companion asked for it.
              end,
    {noreply, report_names(remora_global_watch:compare([Name], Before), Answers, State)};
handle_info({'DOWN', Attachment, process, _, _}, #state{attachment = Attachment} = State) ->
    {noreply, State#state{attachment = none}};
handle_info({'EXIT', Writer, Reason}, #state{writer = Writer} = State) -> {stop, Reason, State};
handle_info({'EXIT', Feed, Reason}, State) ->
    _ = [feed_ended(Scope, Reason) || [Scope] <- ets:match(?MODULE, {'$1', Feed})],
    {noreply, State};
handle_info(check, #state{companion = Companion, attachment = Attachment} = State) ->
    _ = remora_time:send_on_grid(?CHECK_MS, check),
    case Attachment =:= none andalso remora_state:companion() =:= Companion of
        true -> {noreply, attach(State)}; % This process has restarted.
        false -> handle_info({remora_global_watch, check}, State)
    end;
handle_info(Message, #state{peers = Before} = State) ->
    {Reports, Peers} = remora_peers:handle(Message, Before),
    lists:foreach(fun(Report) -> report(Report, State) end, Reports),
    {noreply, State#state{peers = Peers}}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, _State) ->
    lists:foreach(fun({_, Feed}) -> remora_pg_feed:stop(Feed) end, ets:tab2list(?MODULE)).

-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{state := #state{companion = Companion, attachment = Attachment}} = Status) ->
    Status#{state := #{companion => Companion, attached => Attachment =/= none}};
format_status(Status) -> Status.

%% A monitor would dial a companion that has just gone, which is remora_server's decision.
attach(#state{companion = Companion, attachment = Before, peers = Peers, names = Names} = State) ->
    _ = Before =:= none orelse demonitor(Before, [flush]),
    case lists:member(Companion, nodes(hidden)) of
        true ->
            Attached = State#state{attachment = monitor(process, {remora, Companion})},
            report({attach, remora_peers:identified(Peers)}, Attached),
            Reported = report_names(remora_global_watch:all(Names), [], Attached),
            report(complete, Reported),
            Reported;
        false -> State#state{attachment = none}
    end.

serve({request, Id, Request}, #state{attachment = Attachment, writer = Writer} = State) ->
    remora_global_writer:submit(Writer, {Attachment, Id, element(2, Request)}, Request, any, infinity),
    State;
serve({probe, Node, ReplyTo}, State) -> _ = spawn(fun() -> probe(Node, ReplyTo) end), State;
serve({disconnect, Node}, State) -> _ = remora_expulsion:expel(Node), State;
serve({scope, _}, #state{attachment = none} = State) -> State;
%% A new feed would make all members leave and join, so one that still has its peer stays.
serve({scope, Scope}, #state{companion = Companion} = State) ->
    HasFeed = lists:any(fun({_, Feed}) -> remora_pg_feed:has_peer(Feed) end, ets:lookup(?MODULE, Scope)),
    _ = HasFeed orelse start_feed(Scope, Companion),
    State;
serve(_OfALaterRelease, State) -> State.

start_feed(Scope, Companion) ->
    _ = [remora_pg_feed:stop(Feed) || {_, Feed} <- ets:take(?MODULE, Scope)],
    case remora_pg:ensure_scope(Scope) of
        name_taken ->
            remora_log:own(warning, "the pg scope ~ts is not shared with other nodes: "
                                    "another process of this VM has its name", [Scope]);
        ok ->
            {ok, Feed} = remora_pg_feed:start_link(Scope, Companion),
            ets:insert(?MODULE, {Scope, Feed})
    end.

outcome(Done) when Done =:= yes; Done =:= ok -> yes;
outcome({no, {taken, Holder}}) -> {no, Holder};
outcome({no, named}) -> {no, named};
outcome({error, {timeout, Node}}) -> {timeout, Node}.

%% It is what net_adm:ping/1 asks, but it never dials. The confirmation tells the companion that its own VM is not the
%% slow one. A full connection is no sign of death, so the probe waits for its turn there.
probe(Node, ReplyTo) ->
    Tag = make_ref(),
    Request = {'$gen_call', {self(), Tag}, {is_auth, node()}},
    Writer = spawn(erlang, send, [{net_kernel, Node}, Request, [noconnect]]),
    _ = erlang:send(ReplyTo, probing, [noconnect, nosuspend]),
    receive {Tag, yes} -> erlang:send(ReplyTo, answered, [noconnect])
    after ?PROBE_MS -> exit(Writer, kill)
    end.

feed_ended(Scope, Reason) ->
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

report(_What, #state{attachment = none}) -> ok;
report(What, #state{companion = Companion}) -> remora_door:tell_node(Companion, remora_door:gateway(What)).
