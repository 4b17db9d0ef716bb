%%% @doc Runs one {@link remora_turn}, and is its candidate in the election. It never blocks: each call, the start function
%%% included, is made by a helper process. It is not linked to the singleton's child, because it must outlive the process tree.
%%%
%%% The child gets `{remora_turn_server, Turn, {running, Pid} | {finished, Outcome}}'.
%%% @private
-module(remora_turn_server).
-behaviour(gen_server).

-export([start/3, tell/2, current/0, find/1, group/1, group/2, waiting_group/1, candidates/1, ask_all/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% A handover function of two arguments also gets the `Info' of the start function, which is a Gleam actor's subject.
-type options() :: #{shutdown := timeout(), margin := timeout(), handover_timeout := non_neg_integer(),
                     publish := fun((Name :: binary(), Inbox :: pid(), remora_election:token()) -> term()),
                     handover => fun((pid()) -> term()) | fun((pid(), Info :: term()) -> term()), atom() => term()}.

-record(state, {
    name :: binary(),
    start :: {module(), atom(), [term()]},
    options :: options(),
    manager :: pid(),
    turn :: remora_turn:turn(),
    token = 0 :: remora_election:token(),
    parent = none :: pid() | none, % It is a remora_parent.
    process = none :: pid() | none,
    info = none :: term(),
    has_exited = false :: boolean(),
    receiver = none :: remora_singleton_inbox:receiver() | none,
    inbox = none :: pid() | none,
    is_supervisor = false :: boolean(),
    tree = #{} :: #{pid() => []}, % These are monitored.
    is_ending = false :: boolean(),
    solitude = shared :: remora_state:solitude(),
    lease_end = atomics:new(1, []) :: atomics:atomics_ref(), % The inbox reads it.
    awaiting_verdict = [] :: [gen_server:from()],
    helpers = #{} :: #{pid() => announce | hand_over}
}).
-type request() :: remora_turn:event() | {stop, IsLastCandidate :: boolean()}
                 | {receiver, remora_singleton_inbox:receiver()}.
-type result() :: {noreply, #state{}, timeout()} | {stop, shutdown, #state{}}.

-define(ASK_MS, 200).
-define(JOIN_AGAIN_MS, 250).

-spec start(binary(), {module(), atom(), [term()]}, options()) -> {pid(), reference()}.
start(Name, Start, Options) ->
    {ok, Started} = gen_server:start_monitor(?MODULE, {self(), Name, Start, Options}, []),
    Started.

-spec tell(pid(), request()) -> ok.
tell(Turn, Event) -> gen_server:cast(Turn, Event).

%% @doc The turn whose start function the caller is running.
-spec current() -> remora_singleton:held() | undefined.
current() -> get(?MODULE).

%% @doc The process of the present turn, on any node. That of an earlier turn may still exist on a VM that hangs.
-spec find(binary()) -> {ok, pid(), remora_election:token()} | {error, nobody | not_running}.
find(Name) ->
    case remora_election:leader(Name) of
        {ok, _, Token} ->
            case remora_groups:members(group(Name, Token)) of
                {ok, Pids} -> living(Pids, Token);
                {error, _} -> {error, not_running}
            end;
        {error, not_running} -> {error, not_running};
        {error, _} -> {error, nobody}
    end.

%% While the companion hangs, a local process that has exited stays in its group.
living([], _Token) -> {error, nobody};
living([Pid | Pids], Token) ->
    case node(Pid) =/= node() orelse is_process_alive(Pid) of
        true -> {ok, Pid, Token};
        false -> living(Pids, Token)
    end.

%% Other nodes read these groups, so their names cannot change.
-spec group(binary()) -> term().
group(Name) -> {remora_singleton, Name}.

-spec group(binary(), remora_election:token()) -> term().
group(Name, Token) -> {remora_singleton, Name, Token}.

-spec waiting_group(binary()) -> term().
waiting_group(Name) -> {remora_singleton, waiting, Name}.

%% @doc The singleton's children on all nodes.
-spec candidates(binary()) -> [pid()].
candidates(Name) ->
    case remora_groups:members(waiting_group(Name)) of
        {ok, Pids} -> lists:usort(Pids);
        {error, _} -> []
    end.

-spec ask_all([pid()], term()) -> [{pid(), {reply, term()} | timeout | {error, term()}}].
ask_all(Pids, Request) ->
    Asked = [{Pid, gen_server:send_request(Pid, Request)} || Pid <- Pids],
    Deadline = remora_time:deadline(?ASK_MS),
    [{Pid, gen_server:receive_response(Id, remora_time:left(Deadline))} || {Pid, Id} <- Asked].

-spec init({pid(), binary(), {module(), atom(), [term()]}, options()}) -> {ok, #state{}}.
init({Manager, Name, Start, #{shutdown := Shutdown, margin := Margin, handover_timeout := HandoverMs} = Options}) ->
    process_flag(trap_exit, true),
    _ = process_flag(priority, high), % A VM that is merely busy must keep its lease.
    _ = monitor(process, Manager),
    Turn = remora_turn:new(Shutdown, Margin, case Options of #{handover := _} -> HandoverMs; #{} -> none end),
    {ok, #state{name = Name, start = Start, options = Options, manager = Manager, turn = Turn}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> result().
%% The inbox asks this when the lease has run out, and waits while it may still be renewed.
handle_call(await_verdict, From, #state{awaiting_verdict = Others} = State) ->
    step(tick, State#state{awaiting_verdict = [From | Others]});
handle_call(Request, From, #state{manager = Manager} = State) ->
    Manager ! {'$gen_call', From, Request}, % The process knows this pid as `holder', and may ask it for the status.
    step(tick, State).

-spec handle_cast(request(), #state{}) -> result().
handle_cast({receiver, Receiver}, State) -> step(tick, State#state{receiver = Receiver});
handle_cast({stop, _IsLast}, #state{inbox = none} = State) -> step(stop, State);
handle_cast({stop, IsLast}, #state{inbox = Inbox, options = #{shutdown := Shutdown}} = State) ->
    _ = monitor(process, Inbox, [{tag, inbox_closed}]),
    remora_singleton_inbox:close(Inbox, Shutdown, IsLast),
    step(tick, State);
handle_cast(Event, State) -> step(Event, State).

-spec handle_info(term(), #state{}) -> result().
handle_info({remora_parent, Parent, {started, {ok, Pid, Info}, _}}, #state{name = Name} = State) ->
    Receiver = case State#state.receiver of none -> {Pid, none, calls_only}; Given -> Given end,
    Started = State#state{process = Pid, info = Info, is_supervisor = remora_tree:is_supervisor(Pid),
                          inbox = remora_singleton_inbox:start(Name, Receiver, State#state.lease_end,
                                                               State#state.options)},
    step(started, watch([Parent, Pid], Started));
handle_info({remora_parent, _, {started, ignore, _}}, State) -> step(ignored, State);
handle_info({remora_parent, _, {started, {error, Reason}, _}}, State) ->
    step({start_failed, Reason}, State);
handle_info({remora_parent, _, {exited, Pid, Reason}}, #state{process = Pid} = State) ->
    step({exited, Reason}, end_the_rest(State#state{has_exited = true}));
%% A crashing process knows only the owner of its parent.
handle_info({remora_entity_hook, _, _} = Event, #state{inbox = Inbox} = State) ->
    remora_singleton_inbox:pass(Inbox, Event),
    step(tick, State);
handle_info({remora_singleton_inbox, overdue}, State) -> step(stop, State);
handle_info({inbox_closed, _, process, _, _}, State) -> step(stop, State);
handle_info({'DOWN', _, process, Manager, _}, #state{manager = Manager} = State) -> step(abort, State);
handle_info({'DOWN', _, process, Pid, Reason}, #state{tree = Tree} = Before) ->
    case orphans(Pid, Reason, Before#state{tree = maps:remove(Pid, Tree)}) of
        #state{is_ending = true, tree = Left} = State when map_size(Left) =:= 0 -> step(tree_ended, State);
        #state{parent = Pid, process = none} = State -> step({start_failed, Reason}, State);
        #state{parent = Pid} = State -> step({exited, Reason}, State);
        State -> step(tick, State)
    end;
handle_info({'EXIT', Pid, Reason}, #state{helpers = Helpers} = State) when map_get(Pid, Helpers) =:= hand_over, Reason =/= normal ->
    remora_log:own(warning, "~ts could not hand over: ~ts", [State#state.name, remora_failure:outline(Reason)]),
    step({handed_over, none}, State);
handle_info(_Other, State) -> step(tick, State).

step(Event, #state{solitude = Known} = Old) ->
    Solitude = case Event of
                   unheld -> remora_state:last_lease();
                   _ -> remora_state:solitude()
               end,
    Events = [{solitude, Solitude} || Solitude =/= Known] ++ [Event],
    {Effects, #state{turn = Turn} = Handled} = lists:mapfoldl(fun handle/2, Old#state{solitude = Solitude}, Events),
    ok = atomics:put(Old#state.lease_end, 1, remora_turn:lease_end(Turn)),
    State = give_verdict(Handled),
    case {lists:keymember(finish, 1, lists:append(Effects)), remora_turn:deadline(Turn)} of
        {true, _} -> {stop, shutdown, State};
        {false, infinity} -> {noreply, State, infinity};
        {false, At} -> {noreply, State, max(0, At - remora_lease_clock:now(millisecond))}
    end.

give_verdict(#state{awaiting_verdict = Waiting, turn = Turn} = State) ->
    IsInDoubt = fun() -> remora_turn:is_in_doubt(Turn) end,
    State#state{awaiting_verdict = remora_lease_verdict:give(Waiting, IsInDoubt)}.

handle(Event, #state{turn = Before} = State) ->
    {Effects, Turn} = remora_turn:handle(Event, remora_lease_clock:now(millisecond), Before),
    {Effects, lists:foldl(fun perform/2, State#state{turn = Turn}, Effects)}.

perform({ask_lease, Timeout}, #state{name = Name} = State) ->
    {Turn, Publish} = {self(), publisher(State)},
    _ = spawn_link(fun() ->
                       _ = process_flag(priority, high),
                       tell(Turn, {lease, lease(remora_election:holds_until(Name, Turn, Timeout))}),
                       Publish()
                   end),
    State;
perform({start, Token, Gift}, #state{name = Name, start = {M, F, A}} = State) ->
    Held = #{name => Name, token => Token, holder => self(), handed_over => Gift},
    Parent = remora_parent:spawn(),
    true = link(Parent),
    remora_parent:start(Parent, fun() -> put(?MODULE, Held), apply(M, F, A ++ [Held]) end),
    watch([Parent], State#state{parent = Parent, token = Token});
perform(announce, #state{process = Pid} = State) ->
    report({running, Pid}, State),
    {Groups, Publish} = {groups(State), publisher(State)},
    help(announce, fun() -> Publish(), lists:foreach(fun(Group) -> join(Group, Pid) end, Groups) end, State);
perform(hand_over, #state{name = Name, process = Pid, info = Info, options = #{handover := Give}} = State) ->
    Arguments = case is_function(Give, 2) of true -> [Pid, Info]; false -> [Pid] end,
    {Turn, Groups} = {self(), groups(State)},
    help(hand_over, fun() ->
                        _ = [remora_groups:leave(Group, Pid) || Group <- Groups],
                        tell(Turn, {handed_over, within_limit(Name, apply(Give, Arguments))})
                    end, end_helpers(State));
perform(handover_is_late, #state{name = Name} = State) ->
    remora_log:own(warning, "~ts did not hand over within its handover_timeout or its lease", [Name]),
    State;
perform(out_of_time, #state{name = Name} = State) ->
    _ = spawn(remora_log, own, [warning, "~ts is killed, because its shutdown time or its lease has run out", [Name]]),
    State;
perform(shut_down, #state{parent = Parent, process = Pid} = Before) ->
    State = begin_ending(Before),
    remora_parent:signal(Parent, Pid, shutdown),
    end_the_rest(State);
perform(kill, #state{parent = Parent} = Before) ->
    State = begin_ending(Before),
    _ = remora_tree:kill([Parent]), % This goes from the top, so that no supervisor restarts a child.
    _ = remora_tree:kill(maps:keys(State#state.tree)),
    State;
perform({tell, Token, Term}, #state{name = Name, manager = Manager} = State) ->
    Turn = self(),
    Manager ! {?MODULE, Turn, {handed_over, Token, Term}}, % It may be waiting for this process to end.
    _ = spawn_link(fun() ->
                       ok = remora_handover:send(candidates(Name) -- [Manager], Token, Term),
                       tell(Turn, told)
                   end),
    State;
perform({finish, Outcome}, State) ->
    report({finished, Outcome}, State),
    State.

report(What, #state{manager = Manager}) ->
    Manager ! {?MODULE, self(), What},
    ok.

%% The route can restart during a turn, so the inbox is published again with each renewal.
publisher(#state{name = Name, inbox = Inbox, token = Token, options = #{publish := Publish}}) ->
    fun() -> Inbox =/= none andalso Publish(Name, Inbox, Token) end.

lease({ok, _Token, _Until} = Held) -> Held;
lease({error, Why}) when Why =:= timeout; Why =:= not_running -> unknown;
lease({error, _}) -> lost.

groups(#state{name = Name, token = Token}) -> [group(Name, Token), group(Name)].

join(Group, Pid) ->
    remora_groups:join(Group, Pid) =:= ok orelse receive after ?JOIN_AGAIN_MS -> join(Group, Pid) end.

within_limit(Name, Term) ->
    case remora_message_size:check(Term) of
        ok -> {ok, Term};
        {error, {too_large, Bytes, Max}} ->
            remora_log:own(warning, "the handover state of ~ts was left out: it has ~b bytes, and "
                                    "max_message_size is ~b", [Name, Bytes, Max]),
            none
    end.

help(Job, Fun, #state{helpers = Helpers} = State) -> State#state{helpers = Helpers#{spawn_link(Fun) => Job}}.

end_helpers(#state{helpers = Helpers} = State) ->
    _ = [exit(Pid, kill) || Pid <- maps:keys(Helpers)],
    State#state{helpers = #{}}.

%% ---- The process tree -------------------------------------------------------------------------------------------------

begin_ending(#state{tree = Tree, inbox = Inbox, has_exited = HasExited} = State) ->
    Inbox =/= none andalso not HasExited andalso remora_singleton_inbox:interrupt(Inbox),
    _ = map_size(Tree) =:= 0 andalso tell(self(), tree_ended),
    watch(maps:keys(Tree), end_helpers(State#state{is_ending = true})).

watch(Roots, #state{tree = Tree} = State) ->
    New = [Pid || Pid <- remora_tree:below(Roots), not is_map_key(Pid, Tree)],
    _ = [monitor(process, Pid) || Pid <- New],
    State#state{tree = maps:merge(Tree, maps:from_keys(New, []))}.

%% A supervisor that is killed leaves its children running, and it may have started some since the last look.
orphans(Pid, killed, #state{process = Pid, is_supervisor = true, is_ending = false} = State) ->
    watch(remora_tree:orphans_of(Pid), State);
orphans(_Pid, _Reason, State) -> State.

end_the_rest(#state{is_ending = true, has_exited = true, tree = Tree, parent = Parent} = State) ->
    remora_tree:shut_down_rest(maps:keys(Tree)),
    remora_parent:finish(Parent),
    State;
end_the_rest(State) -> State.
