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
-type options() :: #{shutdown := timeout(), handover_timeout := non_neg_integer(),
                     handover => fun((pid()) -> term()) | fun((pid(), Info :: term()) -> term()), atom() => term()}.

-record(state, {
    name :: binary(),
    start :: {module(), atom(), [term()]},
    options :: options(),
    manager :: pid(),
    turn :: remora_turn:turn(),
    token = 0 :: remora_election:token(),
    parent = none :: pid() | none, % It calls the start function, so it is the parent of the process.
    process = none :: pid() | none,
    info = none :: term(),
    inbox = none :: pid() | none, % It is a remora_singleton_inbox, if the process takes routed messages.
    is_supervisor = false :: boolean(),
    tree = #{} :: #{pid() => []}, % These are monitored.
    is_ending = false :: boolean(),
    helpers = #{} :: #{pid() => announce | hand_over}
}).
-type result() :: {noreply, #state{}, timeout()} | {stop, shutdown, #state{}}.

-define(HANDOVER_BYTES, 65_536).
-define(ASK_MS, 200).
-define(JOIN_AGAIN_MS, 250).

-spec start(binary(), {module(), atom(), [term()]}, options()) -> {pid(), reference()}.
start(Name, Start, Options) ->
    {ok, Started} = gen_server:start_monitor(?MODULE, {self(), Name, Start, Options}, []),
    Started.

-spec tell(pid(), remora_turn:event() | {inbox, pid()}) -> ok.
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

%% These groups are shared with nodes of earlier releases.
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
init({Manager, Name, Start, #{shutdown := Shutdown, handover_timeout := HandoverMs} = Options}) ->
    process_flag(trap_exit, true),
    _ = monitor(process, Manager),
    Turn = remora_turn:new(Shutdown, case Options of #{handover := _} -> HandoverMs; #{} -> none end),
    {ok, #state{name = Name, start = Start, options = Options, manager = Manager, turn = Turn}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> result().
handle_call(Request, From, #state{manager = Manager} = State) ->
    Manager ! {'$gen_call', From, Request}, % The process knows this pid as `holder', and may ask it for the status.
    step(tick, State).

-spec handle_cast(remora_turn:event() | {started, pid(), Info :: term()} | {inbox, pid()}, #state{}) -> result().
handle_cast({started, Pid, Info}, #state{parent = Parent} = State) ->
    step(started, watch([Parent, Pid], State#state{process = Pid, info = Info, is_supervisor = remora_tree:is_supervisor(Pid)}));
handle_cast({inbox, Inbox}, State) -> step(tick, State#state{inbox = Inbox});
handle_cast(stop, #state{inbox = Inbox, options = #{shutdown := Shutdown}} = State) when is_pid(Inbox) ->
    _ = monitor(process, Inbox, [{tag, inbox_closed}]),
    remora_singleton_inbox:close(Inbox, Shutdown),
    step(tick, State);
handle_cast(Event, State) -> step(Event, State).

-spec handle_info(term(), #state{}) -> result().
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
    remora_log:own(warning, "~ts could not hand over: ~0tp", [State#state.name, Reason]),
    step({handed_over, none}, State);
handle_info(_Other, State) -> step(tick, State).

step(Event, #state{turn = Before} = Old) ->
    {Effects, Turn} = remora_turn:handle(Event, remora_lease_clock:now(millisecond), Before),
    State = lists:foldl(fun perform/2, Old#state{turn = Turn}, Effects),
    case {lists:keymember(finish, 1, Effects), remora_turn:deadline(Turn)} of
        {true, _} -> {stop, shutdown, State};
        {false, infinity} -> {noreply, State, infinity};
        {false, At} -> {noreply, State, max(0, At - remora_lease_clock:now(millisecond))}
    end.

perform({ask_lease, Timeout}, #state{name = Name} = State) ->
    Turn = self(),
    _ = spawn_link(fun() -> tell(Turn, {lease, lease(remora_election:holds_until(Name, Turn, Timeout))}) end),
    State;
perform({start, Token, Gift}, #state{name = Name, start = {M, F, A}} = State) ->
    Turn = self(),
    Held = #{name => Name, token => Token, holder => Turn, handed_over => Gift},
    Parent = proc_lib:spawn_link(fun() -> put(?MODULE, Held), be_parent(Turn, M, F, A ++ [Held]) end),
    watch([Parent], State#state{parent = Parent, token = Token});
perform(announce, #state{process = Pid} = State) ->
    report({running, Pid}, State),
    Groups = groups(State),
    help(announce, fun() -> lists:foreach(fun(Group) -> join(Group, Pid) end, Groups) end, State);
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
perform(shut_down, #state{parent = Parent} = Before) ->
    State = begin_ending(Before),
    Parent ! {self(), shut_down, maps:keys(State#state.tree)},
    State;
perform(kill, #state{parent = Parent, tree = Known} = Before) ->
    State = begin_ending(Before),
    _ = [exit(Pid, kill) || Pid <- remora_tree:below([Parent]) ++ maps:keys(maps:merge(Known, State#state.tree))],
    State;
perform({tell, Token, Term}, #state{name = Name, manager = Manager} = State) ->
    Turn = self(),
    Manager ! {?MODULE, Turn, {handed_over, Token, Term}}, % It may be waiting for this process to end.
    _ = spawn_link(fun() -> _ = ask_all(candidates(Name) -- [Manager], {handed_over, Token, Term}), tell(Turn, told) end),
    State;
perform({finish, Outcome}, State) ->
    report({finished, Outcome}, State),
    State.

report(What, #state{manager = Manager}) ->
    Manager ! {?MODULE, self(), What},
    ok.

lease({ok, _Token, _Until} = Held) -> Held;
lease({error, Why}) when Why =:= timeout; Why =:= not_running -> unknown;
lease({error, _}) -> lost.

groups(#state{name = Name, token = Token}) -> [group(Name, Token), group(Name)].

join(Group, Pid) ->
    remora_groups:join(Group, Pid) =:= ok orelse receive after ?JOIN_AGAIN_MS -> join(Group, Pid) end.

within_limit(Name, Term) ->
    case erlang:external_size(Term) =< ?HANDOVER_BYTES of
        true -> {ok, Term};
        false ->
            remora_log:own(warning, "what ~ts hands over is larger than 64 KiB, and was left out", [Name]),
            none
    end.

help(Job, Fun, #state{helpers = Helpers} = State) -> State#state{helpers = Helpers#{spawn_link(Fun) => Job}}.

end_helpers(#state{helpers = Helpers} = State) ->
    _ = [exit(Pid, kill) || Pid <- maps:keys(Helpers)],
    State#state{helpers = #{}}.

%% ---- The process tree -------------------------------------------------------------------------------------------------

begin_ending(#state{tree = Tree} = State) ->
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

%% It follows a supervisor's contract with a child.
be_parent(Turn, M, F, A) ->
    process_flag(trap_exit, true),
    try apply(M, F, A) of
        {ok, Pid} when is_pid(Pid) -> supervise(Turn, Pid, none);
        {ok, Pid, Info} when is_pid(Pid) -> supervise(Turn, Pid, Info);
        ignore -> give_up(Turn, ignored);
        {error, Reason} -> give_up(Turn, {start_failed, Reason});
        Other -> give_up(Turn, {start_failed, {bad_return_value, Other}})
    catch Class:Reason:Stack -> give_up(Turn, {start_failed, {Class, Reason, Stack}})
    end.

%% It stays, so that whatever the start function has left linked to it is found and killed.
give_up(Turn, Event) ->
    tell(Turn, Event),
    receive {'EXIT', Turn, _} -> ok end.

supervise(Turn, Pid, Info) ->
    true = link(Pid),
    gen_server:cast(Turn, {started, Pid, Info}),
    await_exit(Turn, Pid).

await_exit(Turn, Pid) ->
    receive
        {'EXIT', Pid, Reason} ->
            tell(Turn, {exited, Reason}),
            receive
                {Turn, shut_down, Tree} -> end_the_rest(Tree);
                {'EXIT', Turn, _} -> ok
            end;
        {Turn, shut_down, Tree} ->
            true = exit(Pid, shutdown),
            receive
                {'EXIT', Pid, _} -> end_the_rest(Tree);
                {'EXIT', Turn, _} -> true = exit(Pid, kill), ok
            end;
        {'EXIT', Turn, _} -> true = exit(Pid, kill), ok;
        _Other -> await_exit(Turn, Pid)
    end.

%% A link does not pass on the reason `normal'. Processes that trap exits have heard of it from their own parents.
-spec end_the_rest([pid()]) -> no_return().
end_the_rest(Tree) ->
    _ = [exit(Pid, shutdown) || Pid <- Tree, node(Pid) =:= node(), process_info(Pid, trap_exit) =:= {trap_exit, false}],
    exit(shutdown).
