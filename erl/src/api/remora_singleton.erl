%%% @doc A process that runs on one node of the cluster at a time.
%%%
%%% ```
%%% init([]) -> {ok, {#{}, [remora_sup:child_spec(#{election => #{cluster_size => 3}, discovery => #{sources => [local_epmd]}}),
%%%                         remora_singleton:child_spec(billing, {billing_server, start_link, [Options]})]}}.
%%% '''
%%%
%%% Every node has this child. The children campaign for the name `billing' ({@link remora_election}), and the winner calls
%%% `billing_server:start_link(Options, Held)'. Held has the token of this turn; pass it to whatever you write to.
%%%
%%% <ul>
%%% <li>The start function may return whatever a supervisor accepts. After `ignore' this node no longer campaigns. A failure
%%%     is logged, another node tries, and this one tries again with backoff. No supervisor counts it.</li>
%%% <li>The next turn begins after the process and all that it has started and linked have ended, or after its name lease.</li>
%%% <li>Losing the election is not a crash: the process is shut down, and this child waits for its next turn.</li>
%%% <li>When the process exits by itself, this child exits with the same reason, and its supervisor decides.</li>
%%% <li>While nobody runs it, {@link status/1} says why. After 5 s so does the log, and the node is not healthy.</li>
%%% <li>On SIGTERM it is shut down gracefully, also where no application owns its supervisor.</li>
%%% <li>The child lists the process in `supervisor:which_children/1', so a release upgrade reaches it.</li>
%%% <li>A paused VM that resumes may run it for a moment beside its successor. The token tells them apart.</li>
%%% </ul>
%%%
%%% {@link call/3} finds it on any node, and waits while it moves.
%%%
%%% Options of {@link child_spec/3}:
%%% <ul>
%%% <li>`shutdown': how long the process tree has to end before it is killed, in ms (5,000), or `infinity'. When the name lease
%%%     is not renewed, it has half a second; if this option is given, as much as fits into half of `name_lease'.</li>
%%% <li>`handover': a function of the pid that is called at a graceful stop. The next turn, and no later one, finds its result
%%%     in Held. Have the process exit with that answer, so that it accepts no more work. The function has `handover_timeout'
%%%     ms (1,000), and may return as much as a message. With two arguments it also gets the Info of the start's `{ok, Pid, Info}'.</li>
%%% <li>`mailbox': `queue' (the default) or `direct', as for {@link remora_entity}.</li>
%%% <li>`prefer': the nodes to run on, the best first, for example `[{metadata, region, eu}, {node, 'app@spare'}]'. A graceful
%%%     stop passes it to the best other node, and it moves when a better node has been there for 3 s. Nodes publish metadata
%%%     with {@link remora_membership:set_metadata/1}. Give all nodes the same list.
%%%     A node is preferred only once it has the global names and its native scopes.</li>
%%% </ul>
-module(remora_singleton).
-behaviour(gen_server).

-export([child_spec/2, child_spec/3, start_link/3]).
-export([whereis/1, whereis/2, call/2, call/3, status/1, token/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([format_status/1]).

-export_type([start/0, held/0, options/0, status/0]).

-type start() :: {module(), atom(), [term()]}.
%% What the function gets behind its own arguments. handed_over: of the one before, if that stopped in order just now.
-type held() :: #{name := binary(), token := remora_election:token(), holder := pid(), handed_over := {ok, term()} | none}.
-type options() :: #{shutdown => timeout(), handover => fun((pid()) -> term()) | fun((pid(), Info :: term()) -> term()),
                     handover_timeout => pos_integer(), prefer => [remora_preference:preference()],
                     mailbox => queue | direct}.
-type status() :: {runs, pid(), remora_election:token()}
                | {waits, elsewhere | starting | ignored | {start_failed, term()} | remora_election:failure() | remora_election:error()}.

-define(DEFAULTS, #{shutdown => 5_000, handover_timeout => 1_000, prefer => [], mailbox => queue}).
-define(MARGIN_MS, 500). % A longer default margin would stop the process after a shorter stall.
-define(STOP_SLACK_MS, 2_000).
-define(WATCH_MS, 1_000).    % It looks this often whether anybody runs it.
-define(ASIDE_MS, 1_000).    % It leaves the name to a preferred node for this long at most.
-define(RESIGN_MS, 250).
-define(FLUSH_MS, 3_000).
-define(BACKOFF_MS, 250).    % It follows a failed start, and doubles.
-define(BACKOFF_MAX_MS, 5_000).
-define(PATIENCE_MS, 5_000). % After this time without anybody who runs it, the log says why.
-define(BETTER_MS, 3_000).   % a better node is there for so long before it moves to it: no flapping node has it come and go
-define(BETTER_MAX_MS, 300_000). % where it does not stay there, twice as long each time, up to this
-define(STAYS_MS, 60_000).
-define(BETTER_LOOK_MS, 500).
-define(HEARSAY_MS, 20).    % for news of the election to come around
-define(CALL_MS, 5_000).

-record(state, {
    name :: binary(),
    start :: start(),
    options :: options(),
    margin :: timeout(), % See remora_turn.
    leases = remora_lease:new() :: remora_lease:leases(),
    sigterm = none :: reference() | none, % This subscription lets remora_farewell find the child.
    turn = none :: pid() | none, % This is the candidate, a remora_turn_server.
    %% With `aside' it does not campaign until another node has the name.
    status = {waits, no_leader} :: status() | aside,
    token = 0 :: remora_election:token(),
    timer = none :: reference() | none | retired, % An earlier timer no longer counts.
    backoff = ?BACKOFF_MS :: pos_integer(),
    has_failed = false :: boolean(), % A start has failed here, and the process has not been seen running since.
    since = remora_time:deadline(0) :: integer(), % It was last running somewhere, or about to.
    told = [] :: ordsets:ordset(binary()),
    better = #{} :: #{pid() => SinceMs :: integer()}, % who would run it on a better node
    pause = ?BETTER_MS :: pos_integer(),
    gave = none :: integer() | none, % when it moved to a better node
    handover = remora_handover:new() :: remora_handover:handover()
}).

-define(IS_ACTIVE(Status), (Status =:= {waits, starting} orelse (is_tuple(Status) andalso element(1, Status) =:= runs))).

%% ---- for supervisors ------------------------------------------------------------------------------------------------

%% @equiv child_spec(Name, Start, #{})
-spec child_spec(unicode:chardata() | atom(), start()) -> supervisor:child_spec().
child_spec(Name, Start) -> child_spec(Name, Start, #{}).

-spec child_spec(unicode:chardata() | atom(), start(), options()) -> supervisor:child_spec().
child_spec(Name, Start, Options) ->
    Shutdown = case maps:merge(?DEFAULTS, Options) of
                   #{shutdown := Ms, handover_timeout := More} when is_integer(Ms), is_integer(More) ->
                       2 * Ms + More + remora_handover:send_time_max() + ?STOP_SLACK_MS;
                   #{} -> infinity
               end,
    #{id => {?MODULE, Name}, start => {?MODULE, start_link, [Name, Start, Options]}, shutdown => Shutdown,
      type => supervisor, modules => [?MODULE]}.

-spec start_link(unicode:chardata() | atom(), start(), options()) -> gen_server:start_ret().
start_link(Given, _Start, #{mailbox := Mode}) when Mode =/= queue, Mode =/= direct ->
    remora_log:own(error, "the option mailbox of the singleton ~0tp must be queue or direct, not ~0tp", [Given, Mode]),
    {error, badarg};
start_link(Given, {_, _, _} = Start, GivenOptions) ->
    #{shutdown := Shutdown, handover_timeout := Handover, prefer := Nodes} = Options = maps:merge(?DEFAULTS, GivenOptions),
    case {remora_text:word(Given), remora_preference:check(Nodes)} of
        {{ok, Name}, {ok, Prefer}} when Name =/= <<>>, is_integer(Handover), is_integer(Shutdown) orelse Shutdown =:= infinity ->
            _ = [remora_log:own(warning, "the singleton ~ts has no option ~0tp", [Name, Key])
                 || Key <- maps:keys(Options) -- [handover | maps:keys(?DEFAULTS)]],
            Margin = maps:get(shutdown, GivenOptions, ?MARGIN_MS),
            gen_server:start_link(?MODULE, {Name, Start, Options#{prefer => Prefer}, Margin}, []);
        _ -> {error, badarg}
    end.

%% ---- for everybody --------------------------------------------------------------------------------------------------

%% @doc Where it runs now, on any node. After a join, a leave or a scope write, the caller first waits
%% until that node has the write, for at most a second.
-spec whereis(unicode:chardata() | atom()) -> {ok, pid()} | {error, nobody | badarg | not_running}.
whereis(Given) -> after_writes(find(Given), infinity).

after_writes({ok, Pid}, Deadline) ->
    _ = remora_barrier:await([node(Pid)], remora_time:left(Deadline)),
    {ok, Pid};
after_writes({error, _} = Error, _Deadline) ->
    Error.

find(Given) ->
    case remora_text:word(Given) of
        {ok, Name} -> holder(Name);
        _ -> {error, badarg}
    end.

holder(Name) ->
    case remora_turn_server:find(Name) of
        {ok, Pid, _Token} -> {ok, Pid};
        {error, _} = Error -> Error
    end.

%% @doc The same, and waits for it while nobody runs it.
-spec whereis(unicode:chardata() | atom(), timeout()) -> {ok, pid()} | {error, timeout | badarg | not_running}.
whereis(Given, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    after_writes(find(Given, Deadline), Deadline).

find(Given, Deadline) ->
    case find(Given) of
        {error, nobody} ->
            {ok, Name} = remora_text:word(Given),
            case remora_groups:subscribe(remora_turn_server:group(Name)) of
                {ok, Ref, _} ->
                    Answer = await(Name, Ref, Deadline),
                    _ = remora_groups:unsubscribe(Ref),
                    Answer;
                {error, timeout} -> {error, timeout};
                {error, _} -> {error, not_running}
            end;
        Found -> Found
    end.

%% A process that begins is told; that the name is its own may be known here a moment later.
await(Name, Ref, Deadline) ->
    case {holder(Name), remora_time:left(Deadline)} of
        {{error, nobody}, 0} -> {error, timeout};
        {{error, nobody}, Left} ->
            _ = remora_subscriptions:await_event(Ref, min(Left, ?HEARSAY_MS)),
            await(Name, Ref, Deadline);
        {Found, _} -> Found
    end.

%% @equiv call(Name, Request, 5_000)
-spec call(unicode:chardata() | atom(), term()) -> {ok, Answer :: term()} | {error, term()}.
call(Name, Request) -> call(Name, Request, ?CALL_MS).

%% @doc A `gen_server:call' that runs at most once. A request that the process has not taken when it
%% stops goes to the next one. After `{error, {lost, Reason}}' it may have been handled.
-spec call(unicode:chardata() | atom(), term(), timeout()) ->
    {ok, Answer :: term()} | {error, timeout | badarg | not_running | {lost, term()}}.
call(Given, Request, Timeout) ->
    case find(Given) of
        {error, Why} when Why =/= nobody -> {error, Why};
        {ok, Pid} when Pid =:= self() -> {error, {lost, calling_self}};
        Found ->
            {ok, Name} = remora_text:word(Given),
            Deadline = remora_time:deadline(Timeout),
            case remora_singleton_route:call_server(Name, Request, Timeout) of
                {ok, Reply} -> {ok, Reply};
                {error, {not_delivered, {no_owner, _}}} -> {error, timeout};
                {error, {not_delivered, _}} -> call_by_pid(Name, Request, Deadline);
                {error, {maybe_handled, Why}} -> {error, call_error(Why, Found)}
            end
    end.

call_error(timeout, _Found) -> timeout;
call_error({exited, Reason}, _Found) -> {lost, Reason};
call_error(_OwnerLost, {ok, Pid}) when node(Pid) =/= node() -> {lost, {nodedown, node(Pid)}};
call_error(_OwnerLost, _Found) -> {lost, noconnection}.

%% This serves calls beyond the limits of a route. The reason `noproc' does not prove that the
%% request was not handled, so a process that has exited is passed over beforehand.
-dialyzer({no_improper_lists, call_by_pid/3}).
call_by_pid(Name, Request, Deadline) ->
    case ?MODULE:whereis(Name, remora_time:left(Deadline)) of
        {ok, Pid} ->
            Call = fun(Alias) -> {ok, {'$gen_call', {self(), [alias | Alias]}, Request}} end,
            try remora_proxy:call(node(Pid), erlang, is_process_alive, [Pid], remora_time:left(Deadline))
                    andalso remora_proxy:ask(Pid, Call, remora_time:left(Deadline)) of
                false -> receive after 2 -> call_by_pid(Name, Request, Deadline) end;
                {reply, Reply} -> {ok, Reply};
                timeout -> {error, timeout};
                {down, noconnection} -> {error, {lost, {nodedown, node(Pid)}}};
                {down, Reason} -> {error, {lost, Reason}}
            catch
                error:{erpc, noconnection} -> {error, {lost, {nodedown, node(Pid)}}};
                error:{erpc, timeout} -> {error, timeout}
            end;
        {error, _} = Error -> Error
    end.

%% @doc Of this node's child of that supervisor, or this pid.
-spec status(pid()) -> status().
status(Child) -> gen_server:call(Child, status).

%% @doc For the process itself: does it surely hold the name at this moment?
-spec token(held()) -> {ok, remora_election:token()} | {error, not_held | remora_election:error()}.
token(#{name := Name, holder := Holder}) -> remora_election:holds(Name, Holder).

%% ---- the child of each node -----------------------------------------------------------------------------------------

-spec init({binary(), start(), options(), Margin :: timeout()}) -> {ok, #state{}, {continue, stand}}.
init({Name, Start, Options, Margin}) ->
    process_flag(trap_exit, true), % for terminate/2
    _ = erlang:send_after(?WATCH_MS, self(), watch),
    {ok, #state{name = Name, start = Start, options = Options, margin = Margin}, {continue, stand}}.

-spec handle_continue(stand, #state{}) -> {noreply, #state{}}.
handle_continue(stand, State) -> {noreply, stand(State)}.

%% Each turn has a candidate of its own, so that its exit frees the name.
stand(#state{name = Name, turn = none, start = Start, options = Options, margin = Margin} = State) ->
    {Turn, _Monitor} =
        remora_turn_server:start(Name, Start, Options#{margin => Margin, publish => fun remora_singleton_route:publish/3}),
    stand(State#state{turn = Turn, status = {waits, elsewhere}, timer = none});
stand(#state{turn = Turn} = State) -> campaign_with(Turn, enlist(State)).

campaign_with(Holder, #state{name = Name, leases = Leases} = State) -> on_all(remora_lease:want(Name, Holder, Leases), State).

%% Other nodes find this child by its group. The membership and the subscription end when all of remora is stopped.
enlist(#state{name = Name, sigterm = Ref} = State) ->
    _ = remora_state:is_up() andalso not lists:member(self(), remora_turn_server:candidates(Name))
        andalso remora_groups:join(remora_turn_server:waiting_group(Name), self()),
    case remora_subscriptions:exists(sigterm, Ref) orelse remora_subscriptions:subscribe(sigterm, self()) of
        {ok, New} -> State#state{sigterm = New};
        _ -> State
    end.

%% This node takes no more turns until the child is restarted.
retire(Why, #state{name = Name, leases = Leases} = State) ->
    _ = remora_groups:leave(remora_turn_server:waiting_group(Name), self()),
    State#state{leases = remora_lease:release(Name, Leases), status = {waits, Why}, turn = none, timer = retired}.

forget_handover(#state{handover = Handover} = State) -> State#state{handover = remora_handover:forget(Handover)}.

set_timer(Ms, What, State) -> State#state{timer = erlang:start_timer(Ms, self(), What)}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(status, _From, State) -> {reply, said(State), State};
handle_call({handed_over, Token, Term}, _From, State) -> {reply, ok, keep_handover(Token, Term, State)};
handle_call({would_run, Instead}, {Holder, _}, #state{status = Status} = State) ->
    IsBetter = not ?IS_ACTIVE(Status) andalso rank(node(), State) < rank(Instead, State),
    {reply, IsBetter andalso remora_preference:has_caught_up(node(Holder)), State};
handle_call(step_aside, _From, #state{turn = Turn, status = {waits, elsewhere}} = Before) ->
    State = campaign_with(none, Before#state{turn = none, status = aside}),
    remora_turn_server:tell(Turn, stop),
    {reply, ok, set_timer(?ASIDE_MS, stand, State)};
handle_call(which_children, _From, State) -> {reply, children(State), State};
handle_call(count_children, _From, State) ->
    Types = [Type || {_, _, Type, _} <- children(State)],
    Supervisors = length([supervisor || supervisor <- Types]),
    {reply, [{specs, 1}, {active, length(Types)}, {supervisors, Supervisors}, {workers, length(Types) - Supervisors}], State};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

%% release_handler walks the supervisors for the processes whose modules it upgrades.
children(#state{name = Name, status = {runs, Pid, _}, start = {Module, _, _}}) ->
    {Type, Modules} = remora_tree:describe(Pid, Module),
    [{Name, Pid, Type, Modules}];
children(#state{}) -> [].

%% Who holds a name is known from the last leader: without one, nobody does.
said(#state{name = Name, status = Status}) when Status =:= {waits, elsewhere}; Status =:= aside ->
    case [Why || {error, Why} <- [remora_election:current_leader(), remora_election:leader(Name)]] of
        [] -> {waits, elsewhere};
        [Why | _] ->
            case is_standby() of
                true -> {waits, elsewhere};
                false -> {waits, Why}
            end
    end;
said(#state{status = Status}) -> Status.

%% A node that is not connected holds the Kubernetes Lease. It runs the process, or else reports why it does not.
-spec is_standby() -> boolean().
is_standby() ->
    case remora_election:status() of
        {ok, #{lease_holder := _}} -> true;
        _ -> false
    end.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({turn_began, Token}, State) -> {noreply, turn_began(Token, State)};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info(watch, State) ->
    _ = erlang:send_after(?WATCH_MS, self(), watch),
    {noreply, watch(State)};
handle_info({remora_farewell, Ref, {stop, Reply}}, #state{sigterm = Ref} = Before) ->
    end_turn(Before),
    State = retire(stopped, Before),
    Reply ! {Reply, stopped},
    {noreply, State};
handle_info({timeout, Timer, stand}, #state{timer = Timer} = State) -> {noreply, stand(State)};
handle_info({timeout, Timer, better}, #state{timer = Timer} = State) -> {noreply, look_for_better(State)};
handle_info({remora_turn_server, Turn, {running, Pid}}, #state{turn = Turn, name = Name, token = Token} = State) ->
    remora_log:own(notice, "~ts runs here, with token ~b", [Name, Token]),
    {noreply, better_again(#{}, longer_pause(State#state{status = {runs, Pid, Token}, backoff = ?BACKOFF_MS,
                                                       has_failed = false}))};
handle_info({remora_turn_server, _Turn, {handed_over, Token, Term}}, State) -> {noreply, keep_handover(Token, Term, State)};
handle_info({remora_turn_server, Turn, {finished, Outcome}}, #state{turn = Turn} = State) ->
    finished(Outcome, State#state{turn = none, timer = none});
handle_info({'DOWN', _, process, Turn, Reason}, #state{turn = Turn} = State) -> {stop, Reason, State#state{turn = none}};
handle_info(Message, #state{leases = Leases} = State) ->
    case remora_lease:handle(Message, Leases) of
        other -> {noreply, State};
        Handled -> {noreply, on_all(Handled, State)}
    end.

on_all({Events, Leases}, State) -> lists:foldl(fun on/2, State#state{leases = Leases}, Events).

on({won, _, Token}, #state{status = Status} = State) when not ?IS_ACTIVE(Status) -> begin_turn(Token, State);
on({lost, _}, #state{turn = Turn} = State) ->
    remora_turn_server:tell(Turn, unheld),
    State;
%% While it could not campaign, it may have missed a turn of another node.
on({failed, _, Why}, #state{turn = Turn, status = Status} = State) when is_pid(Turn), not ?IS_ACTIVE(Status) ->
    forget_handover(State#state{status = {waits, Why}});
on({campaigning, _}, #state{status = Status} = State) when not ?IS_ACTIVE(Status) ->
    enlist(State#state{status = {waits, elsewhere}});
%% It campaigns again, and its companion lets it win if the node stays after all.
on({asked_back, _}, State) -> give_away(successors(State), "this node drains", State);
on({led, _, Node, Token}, #state{status = Status} = Before) ->
    State = case Node =:= atom_to_binary(remora_state:companion()) of
                true -> Before;
                false -> turn_began(Token, Before)
            end,
    case Status of
        aside -> stand(State);
        _ -> State
    end;
on(_Other, State) -> State.

%% The others learn of the turn from the election too, but a node that is cut off from the leader would miss a short one.
begin_turn(Token, #state{turn = Turn, handover = Before} = State) ->
    {Gift, Handover} = remora_handover:take(Token, erlang:monotonic_time(millisecond), Before),
    remora_turn_server:tell(Turn, {won, Token, Gift}),
    _ = [erlang:send(Pid, {'$gen_cast', {turn_began, Token}}, [nosuspend, noconnect]) || Pid <- waiting_others(State)],
    State#state{status = {waits, starting}, token = Token, handover = Handover, timer = none}.

turn_began(Token, #state{handover = Handover} = State) -> State#state{handover = remora_handover:turn_began(Token, Handover)}.

keep_handover(Token, Term, #state{handover = Handover} = State) ->
    State#state{handover = remora_handover:keep(Token, Term, erlang:monotonic_time(millisecond), Handover)}.

finished({exited, Reason}, State) -> {stop, Reason, State};
finished(ignored, #state{name = Name} = State) ->
    remora_log:own(notice, "the start function of ~ts returned ignore, so this node leaves it to the others", [Name]),
    {noreply, retire(ignored, State)};
finished({start_failed, Reason} = Failure, #state{name = Name, backoff = Backoff} = State) ->
    remora_log:own(error, "~ts failed to start: ~ts; this node tries again in ~b ms at the earliest",
                   [Name, remora_failure:outline(Reason), Backoff]),
    Failed = State#state{status = {waits, Failure}, has_failed = true, backoff = min(2 * Backoff, ?BACKOFF_MAX_MS)},
    {noreply, set_timer(Backoff, stand, campaign_with(none, Failed))};
finished(stopped, State) -> {noreply, stand(State)};
finished(Outcome, #state{name = Name} = State) ->
    Outcome =:= lost andalso remora_log:own(notice, "~ts stopped here, because it lost its lease", [Name]),
    {noreply, stand(forget_handover(State))}.

%% The log says once for each cause why nobody runs it. The companion forgets a problem that is not repeated.
watch(#state{timer = retired} = State) -> State;
watch(#state{name = Name, since = Since, told = Told} = Before) ->
    HasFailed = Before#state.has_failed andalso element(1, holder(Name)) =/= ok andalso not is_standby(),
    State = enlist(Before#state{has_failed = HasFailed}),
    Now = remora_time:deadline(0),
    case cause(State) of
        none -> State#state{since = Now, told = []};
        _ when Now - Since < ?PATIENCE_MS -> State;
        Why ->
            Text = unicode:characters_to_binary(remora_singleton_advice:explain(Why)),
            %% What follows a colon may be a driver's text, which can differ at each attempt.
            [Cause | _] = binary:split(Text, <<": ">>),
            ordsets:is_element(Cause, Told)
                orelse remora_log:own(warning, "nobody runs ~ts: ~ts", [Name, Text]),
            %% The companion reports a missing leader by itself.
            _ = Why =:= no_leader orelse Why =:= not_configured orelse remora_door:try_tell(remora_door:singleton_problem(Name, Text)),
            State#state{told = ordsets:add_element(Cause, Told)}
    end.

cause(#state{has_failed = true}) -> start_failed;
cause(State) ->
    case said(State) of
        {waits, {start_failed, _}} -> none; % Another node runs it.
        {waits, Why} when Why =/= elsewhere, Why =/= starting -> Why;
        _ -> none
    end.

%% To these, or to the one that has waited longest.
give_away(To, Why, #state{name = Name} = State) ->
    remora_log:own(notice, "~ts stops here: ~ts", [Name, Why]),
    stop_turn(To, State),
    State#state{timer = none}.

%% The one that has waited longest is next. So who is not meant does not wait, until somebody has the name.
stop_turn(To, #state{turn = Turn} = State) ->
    _ = To =/= [] andalso remora_turn_server:ask_all(waiting_others(State) -- To, step_aside),
    remora_turn_server:tell(Turn, {stop, waiting_others(State) =:= []}).

%% The name is given back, and the next turn gets this node's buffered messages, before the supervisor goes on to stop remora.
-spec terminate(term(), #state{}) -> ok.
terminate(Reason, #state{name = Name} = State) ->
    end_turn(State),
    _ = [remora_entity_sender:flush(Kind, ?FLUSH_MS) || Reason =:= shutdown, {ok, Kind} <- [remora_entity_kind:find({singleton, Name})]],
    ok.

%% This child exits with its process, and has that one's start arguments and handed-over state.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{reason := Reason, message := Message, state := #state{name = Name}} = Status) ->
    Status#{reason := remora_failure:without_values(Reason), state := #{name => Name},
            message := remora_failure:without_values(Message)};
format_status(Status) -> Status.

end_turn(#state{turn = none}) -> ok;
end_turn(#state{name = Name, turn = Turn, status = Status} = State) ->
    stop_turn([Pid || ?IS_ACTIVE(Status), Pid <- successors(State)], State),
    receive {'DOWN', _, process, Turn, _} -> ok end,
    _ = ?IS_ACTIVE(Status) andalso remora_door:call(remora_door:resign_name(Name, Turn), ?RESIGN_MS),
    ok.

waiting_others(#state{name = Name}) -> remora_turn_server:candidates(Name) -- [self()].

%% ---- where it would rather run ----------------------------------------------------------------------------------------

rank(Node, #state{options = #{prefer := Prefer}}) -> remora_preference:rank(Node, Prefer).

%% Those that would run it, on nodes that are there; with their ranks. Without preferences nobody is better.
others(#state{options = #{prefer := []}}) -> [];
others(State) -> [{rank(node(Pid), State), Pid} || Pid <- waiting_others(State), remora_preference:is_there(node(Pid))].

%% A preferred node that has yet to catch up says that it is no better than an unlisted one.
-spec successors(#state{}) -> [pid()].
successors(State) ->
    Others = others(State),
    Preferred = [Pid || {Rank, Pid} <- Others, Rank < rank(nonode@nohost, State)],
    Answers = remora_turn_server:ask_all(Preferred, {would_run, nonode@nohost}),
    IsWilling = fun({_Rank, Pid}) -> not lists:member({Pid, {reply, false}}, Answers) end,
    remora_preference:best(lists:filter(IsWilling, Others)).

better_again(_, #state{options = #{prefer := []}} = State) -> State;
better_again(Known, State) -> set_timer(?BETTER_LOOK_MS, better, State#state{better = Known}).

%% It is back: what it was given to may not be able to run it.
longer_pause(#state{gave = none} = State) -> State;
longer_pause(#state{gave = At, pause = Pause} = State) ->
    case erlang:monotonic_time(millisecond) - At < ?STAYS_MS of
        true -> State#state{gave = none, pause = min(2 * Pause, ?BETTER_MAX_MS)};
        false -> State#state{gave = none, pause = ?BETTER_MS}
    end.

%% They are asked, too: where nodes have other lists, it would go to and fro.
look_for_better(#state{better = Before, pause = Pause} = State) ->
    {Now, Own} = {erlang:monotonic_time(millisecond), rank(node(), State)},
    Better = [{Rank, Pid} || {Rank, Pid} <- others(State), Rank < Own],
    Known = maps:from_list([{Pid, maps:get(Pid, Before, Now)} || {_, Pid} <- Better]),
    Steady = [Pid || {_, Pid} <- Better, Now - maps:get(Pid, Known) >= Pause],
    Answers = remora_turn_server:ask_all(Steady, {would_run, node()}),
    IsWilling = fun({_Rank, Pid}) -> lists:member({Pid, {reply, true}}, Answers) end,
    case remora_preference:best(lists:filter(IsWilling, Better)) of
        [] -> better_again(Known, State);
        [First | _] = To ->
            give_away(To, ["it moves to ", atom_to_binary(node(First)), ", which is preferred"], State#state{gave = Now})
    end.
