%%% @doc Runs remora_join_core. It outlives companions, and keeps in remora_state what must outlive
%%% its own crash. Each question has a process, because the name server may be waiting for this one.
%%% @private
-module(remora_join_server).
-behaviour(gen_server).

-export([start_link/1, await_names/2, await_answering_hosts/0, companion_started/0]).
%% The name server calls these.
-export([set_view/1, may_join/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([runtime/0]).

%% The layers above say whether this VM has hung until a moment ago, and wait until the replica has
%% caught up with the companion.
-type runtime() :: #{has_just_resumed := fun(() -> boolean()),
                     await_replica := fun((timeout()) -> boolean())}.
-type state() :: {remora_join_core:state(), runtime()}.

-define(RESTART_MS, 10).
-define(VIEW_MS, 500).
-define(ANSWER_MS, 2_000). % The core answers sooner.

-spec start_link(runtime()) -> gen_server:start_ret().
start_link(Runtime) -> gen_server:start_link({local, ?MODULE}, ?MODULE, Runtime, []).

%% @doc Returns when these names may be registered.
-spec await_names(Names :: [term()], remora_time:deadline()) -> ok | {error, timeout}.
await_names(Names, Deadline) ->
    case remora_state:has_cluster_names() orelse not remora_state:is_running() of
        true -> note_grant();
        false -> remora_trace:keep_token(fun() -> await_core(Names, Deadline) end)
    end.

await_core(Names, Deadline) ->
    try gen_server:call(?MODULE, {await_names, Names, Deadline}, remora_time:left(Deadline)) of
        ok -> note_grant()
    catch
        exit:{timeout, _} ->
            {error, timeout};
        exit:_Restarting ->
            timer:sleep(?RESTART_MS),
            case remora_time:left(Deadline) of
                0 -> {error, timeout};
                _ -> await_names(Names, Deadline)
            end
    end.

%% Without discovery, the application decides when to connect, as in plain OTP.
note_grant() ->
    IsFirst = remora_state:early_names() =:= none andalso remora_state:first_round() =/= none,
    case IsFirst andalso remora_state:shares_global() of
        true ->
            ok = remora_state:set_early_names({since, os:system_time(millisecond)}),
            gen_server:cast(?MODULE, granted);
        false ->
            ok
    end.

%% @doc Returns when discovery's first round waits only for silent hosts. It is `unknown' if the
%% companion or this server is lost.
-spec await_answering_hosts() -> ok | unknown.
await_answering_hosts() ->
    try gen_server:call(?MODULE, await_hosts, infinity)
    catch exit:_ -> unknown
    end.

-spec companion_started() -> ok.
companion_started() -> gen_server:cast(?MODULE, companion_started).

-spec set_view(remora_global:view()) -> ok.
set_view(#{joined := Joined, lost := Lost}) ->
    gen_server:cast(?MODULE, {view, Joined, Lost, remora_state:dialled_companion()}).

%% @doc Whether the member may join the stranger now. Names that give way are deleted by then.
-spec may_join(Stranger :: node(), Member :: node()) -> boolean().
may_join(Stranger, Member) ->
    try not has_doubts() orelse gen_server:call(?MODULE, {may_join, Stranger, Member}, ?ANSWER_MS)
    catch exit:_ -> false
    end.

has_doubts() ->
    is_tuple(remora_state:early_names()) orelse map_size(remora_state:name_doubts()) > 0.

-spec init(runtime()) -> {ok, state()}.
init(Runtime) ->
    _ = process_flag(priority, high), % It must see a loss before the node connects again.
    ok = net_kernel:monitor_nodes(true),
    Early = remora_state:early_names(),
    {Core, Effects} = remora_join_core:new(Early =:= joined, remora_state:name_doubts()),
    ok = perform_all(Effects, Runtime),
    _ = [gen_server:cast(self(), granted) || is_tuple(Early)],
    _ = [companion_started() || remora_state:is_up()],
    Joined = [Node || {ok, #{joined := Nodes}} <- [remora_global:view(?VIEW_MS)], Node <- Nodes],
    {ok, step({view, Joined, remora_state:dialled_companion()}, {Core, Runtime})}.

-spec handle_call(term(), gen_server:from(), state()) ->
    {noreply, state()} | {reply, {error, unknown_request}, state()}.
handle_call({await_names, Names, Deadline}, From, State) ->
    {noreply, step({await_names, From, Names, Deadline}, State)};
handle_call(await_hosts, From, State) ->
    {noreply, step({await_hosts, From}, State)};
handle_call({may_join, Stranger, Member}, From, State) ->
    {noreply, step({may_join, From, Stranger, Member}, State)};
handle_call(_Other, _From, State) ->
    {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(granted, State) ->
    {noreply, step(granted, State)};
handle_cast(companion_started, State) ->
    {noreply, step({companion_started, nodes()}, State)};
handle_cast({view, Joined, Lost, Companion}, {_, Runtime} = State) ->
    Members = Lost -- [Companion],
    Events = [{view, Joined, Companion}]
        ++ [{lost, Members, remora_state:first_round() =/= none} || Members =/= []]
        ++ [{hung, Lost, remora_join_queries:own_names()} || Lost =/= [], has_hung(Runtime)],
    {noreply, lists:foldl(fun step/2, State, Events)};
handle_cast(_Other, State) ->
    {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({nodeup, Node}, State) ->
    {noreply, step({nodeup, Node, remora_state:shares_global()}, State)};
%% The core may know of a node that has connected since the answer was made.
handle_info({?MODULE, {answer, joins, Joins}}, State) ->
    {noreply, step({answer, joins, Joins#{connected => nodes()}}, State)};
handle_info({?MODULE, Event}, State) ->
    {noreply, step(Event, State)};
handle_info(_Other, State) ->
    {noreply, State}.

has_hung(#{has_just_resumed := HasJustResumed}) ->
    try HasJustResumed()
    catch exit:_ -> false % The process that knows it is restarting.
    end.

step(Event, {Before, Runtime}) ->
    {Core, Effects} = remora_join_core:handle(Event, erlang:monotonic_time(millisecond), Before),
    ok = perform_all(Effects, Runtime),
    {Core, Runtime}.

perform_all(Effects, Runtime) ->
    lists:foreach(fun(Effect) -> perform(Effect, Runtime) end, Effects).

perform({reply, From, Reply}, _Runtime) ->
    gen_server:reply(From, Reply);
perform({ask, Question, AfterMs}, #{await_replica := AwaitReplica}) ->
    Server = self(),
    spawn_link(fun() ->
                       timer:sleep(AfterMs),
                       Answer = remora_join_queries:answer(Question, AwaitReplica),
                       Server ! {?MODULE, {answer, Question, Answer}}
               end);
perform({timer, Timer, AfterMs}, _Runtime) ->
    erlang:send_after(AfterMs, self(), {?MODULE, {timer, Timer}});
perform({report, Waiting, IsJoining}, _Runtime) ->
    Outcome = remora_door:try_tell(remora_door:vm_joins(Waiting, IsJoining)),
    [self() ! {?MODULE, report_failed} || Outcome =/= ok];
perform({give_up, #{own := {Name, Pid, _}} = Conflict, Why}, _Runtime) ->
    [give_up(Conflict, Why) || global:whereis_name(Name) =:= Pid];
perform({publish, complete}, _Runtime) ->
    remora_state:set_has_cluster_names();
perform({publish, settled}, _Runtime) ->
    remora_state:set_early_names(joined);
perform({publish, {doubts, Doubts}}, _Runtime) ->
    remora_state:set_name_doubts(Doubts).

%% The process learns of it as the loser of a conflict does under its policy.
give_up(#{own := {Name, Pid, Resolver}, holder := Holder, copies := Copies}, Why) ->
    ok = remora_global:send_delete([node() | Copies], Name),
    Cause = case Why of
                early -> "had it before this VM joined";
                hung -> "registered it while this VM hung"
            end,
    Text = "~p lost the name ~0tP to ~p, which ~ts",
    remora_log:own(warning, Text, [Pid, Name, 10, Holder, Cause]),
    case Resolver of
        random_exit_name -> exit(Pid, kill);
        kill_both -> exit(Pid, kill);
        notify_all_name -> Pid ! {global_name_conflict, Name, Holder};
        _ -> Pid ! {global_name_conflict, Name}
    end.
