%%% @doc Exactly one process in the cluster, under the supervisors of all of its nodes.
%%%
%%% ```
%%% init([]) -> {ok, {#{}, [remora_sup:child_spec(#{election => #{..}}),
%%%                         remora_singleton:child_spec(billing, {billing_server, start_link, [Options]})]}}.
%%% '''
%%%
%%% Each node has this child. They stand for the named election `billing' ({@link remora_election}), and where it is held,
%%% `billing_server:start_link(Options, Held)' is called. Held says with which token; give that to what you write to.
%%%
%%% <ul>
%%% <li>Losing the election is no crash: the process is stopped, `shutdown' first, before anybody else may hold the name,
%%%     and this child waits for its next turn. No supervisor notices, and no name clash ends anything.</li>
%%% <li>When the process ends by itself, this child ends with the same reason: its supervisor decides, and another node may
%%%     be the next.</li>
%%% <li>Without a majority of the voters nobody runs it. {@link status/1} says why, and after 5 s so does the log.</li>
%%% <li>A VM that hangs and goes on may still run it for a moment, beside the next one. The token tells them apart.</li>
%%% </ul>
%%%
%%% {@link call/3} finds it wherever it is, and waits while it moves.
%%%
%%% Options of {@link child_spec/3}: `shutdown', ms that the process has to end (500; at most half of the election's
%%% `name_lease'); `handover', a function of its pid. When the node stops in order, what it returns goes to the others, and
%%% the next one finds it in Held. Have the process end with that answer, so that it takes nothing in behind it. The function has
%%% `handover_timeout' ms (1,000), and what it returns may be 64 KiB. `prefer': where it would rather
%%% run, the best first, for example `[{metadata, region, eu}, {node, 'app@spare'}]'. Who stops in order gives it to the best
%%% of the others; and when a better node than its own has been there for 3 s, it moves there, in order. Nodes say their
%%% metadata themselves ({@link remora_membership:set_metadata/1}). Give all nodes the same list.
-module(remora_singleton).
-behaviour(gen_server).

-export([child_spec/2, child_spec/3, start_link/3]).
-export([whereis/1, whereis/2, call/2, call/3, status/1, token/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-export_type([start/0, held/0, options/0, status/0]).

-type start() :: {module(), atom(), [term()]}.
%% What the function gets behind its own arguments. handed_over: of the one before, if that stopped in order just now.
-type held() :: #{name := binary(), token := remora_election:token(), holder := pid(), handed_over := {ok, term()} | none}.
-type options() :: #{shutdown => pos_integer(), handover => fun((pid()) -> term()), handover_timeout => pos_integer(),
                     prefer => [remora_preference:preference()]}.
-type status() :: {runs, pid(), remora_election:token()} | {waits, elsewhere | no_leader | remora_election:failure() | remora_election:error()}.

-define(SHUTDOWN_MS, 500).
-define(HANDOVER_MS, 1_000).
-define(HANDOVER_BYTES, 65_536).
-define(TELL_MS, 200).       % for the others to have taken it
-define(FRESH_MS, 10_000).   % so long a handover is one
-define(LOOK_MS, 250).       % between two looks at the lease
-define(SEEK_MS, 1_000).     % and, while it does not run here, for a lease of which no event told
-define(AGAIN_MS, 250).      % what was not possible is tried again
-define(PATIENCE_MS, 5_000). % without anybody who runs it: it is told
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
    ref = none :: reference() | none, % events of the election
    waits = no_leader :: term(),
    since = remora_time:deadline(0) :: integer(),
    told = false :: boolean(),
    child = none :: pid() | none,
    token = 0 :: remora_election:token(),
    until = 0 :: integer(),
    look = none :: reference() | none, % the timer; an earlier one counts no more
    joined = false :: boolean(), % the group of those that stand for it
    aside = false :: boolean(),  % it does not stand until another one has the name
    %% The timer; who would run it on a better node.
    better = {none, #{}} :: {reference() | none, #{pid() => SinceMs :: integer()}},
    pause = ?BETTER_MS :: pos_integer(),
    gave = none :: integer() | none, % when it moved to a better node
    gift = none :: {remora_election:token(), term(), AtMs :: integer()} | none
}).

%% ---- for supervisors ------------------------------------------------------------------------------------------------

%% @equiv child_spec(Name, Start, #{})
-spec child_spec(unicode:chardata() | atom(), start()) -> supervisor:child_spec().
child_spec(Name, Start) -> child_spec(Name, Start, #{}).

-spec child_spec(unicode:chardata() | atom(), start(), options()) -> supervisor:child_spec().
child_spec(Name, Start, Options) ->
    #{id => {?MODULE, Name}, start => {?MODULE, start_link, [Name, Start, Options]},
      shutdown => maps:get(shutdown, Options, ?SHUTDOWN_MS) + maps:get(handover_timeout, Options, ?HANDOVER_MS) + 2_000}.

-spec start_link(unicode:chardata() | atom(), start(), options()) -> gen_server:start_ret().
start_link(Given, {_, _, _} = Start, Options) ->
    case {remora_text:word(Given), remora_preference:check(maps:get(prefer, Options, []))} of
        {{ok, Name}, {ok, Prefer}} when Name =/= <<>> ->
            gen_server:start_link(?MODULE, {Name, Start, Options#{prefer => Prefer}}, []);
        _ -> {error, badarg}
    end.

%% ---- for everybody --------------------------------------------------------------------------------------------------

%% @doc Where it runs now, on any node.
-spec whereis(unicode:chardata() | atom()) -> {ok, pid()} | {error, nobody | badarg | not_running}.
whereis(Given) ->
    case remora_text:word(Given) of
        {ok, Name} -> holder(Name);
        _ -> {error, badarg}
    end.

%% By the token of now: the process of a turn before may hang on a VM that is stopped.
holder(Name) ->
    case remora_election:leader(Name) of
        {ok, _, Token} ->
            case remora_groups:members(turn(Name, Token)) of
                {ok, Pids} -> living(Pids);
                {error, _} -> {error, not_running}
            end;
        {error, not_running} -> {error, not_running};
        {error, _} -> {error, nobody}
    end.

%% While the companion hangs, nobody says that it has ended here.
living([]) -> {error, nobody};
living([Pid | Pids]) ->
    case node(Pid) =/= node() orelse is_process_alive(Pid) of
        true -> {ok, Pid};
        false -> living(Pids)
    end.

%% @doc The same, and waits for it while nobody runs it.
-spec whereis(unicode:chardata() | atom(), timeout()) -> {ok, pid()} | {error, timeout | badarg | not_running}.
whereis(Given, Timeout) ->
    case ?MODULE:whereis(Given) of
        {error, nobody} ->
            {ok, Name} = remora_text:word(Given),
            case remora_groups:subscribe(all_turns(Name)) of
                {ok, Ref, _} ->
                    Answer = await(Name, Ref, remora_time:deadline(Timeout)),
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
            receive {remora_groups, Ref, _} -> await(Name, Ref, Deadline)
            after min(Left, ?HEARSAY_MS) -> await(Name, Ref, Deadline)
            end;
        {Found, _} -> Found
    end.

%% @equiv call(Name, Request, 5_000)
-spec call(unicode:chardata() | atom(), term()) -> {ok, Answer :: term()} | {error, term()}.
call(Name, Request) -> call(Name, Request, ?CALL_MS).

%% @doc A `gen_server:call' to it. Where it is gone before it has the request, the next one gets it. One that ended with the
%% request in its hands may have done it: {error, {lost, Reason}}.
-spec call(unicode:chardata() | atom(), term(), timeout()) ->
    {ok, Answer :: term()} | {error, timeout | badarg | not_running | {lost, term()}}.
call(Name, Request, Timeout) -> call_until(Name, Request, remora_time:deadline(Timeout)).

call_until(Name, Request, Deadline) ->
    case ?MODULE:whereis(Name, remora_time:left(Deadline)) of
        {ok, Pid} ->
            try {ok, gen_server:call(Pid, Request, remora_time:left(Deadline))}
            catch
                exit:{noproc, _} -> receive after 2 -> call_until(Name, Request, Deadline) end;
                exit:{timeout, _} -> {error, timeout};
                exit:{Reason, _} -> {error, {lost, Reason}}
            end;
        {error, _} = Error -> Error
    end.

%% @doc Of this node's child of that supervisor, or this pid.
-spec status(pid()) -> status().
status(Child) -> gen_server:call(Child, status).

%% @doc For the process itself: does it surely hold the name at this moment?
-spec token(held()) -> {ok, remora_election:token()} | {error, not_held | remora_election:error()}.
token(#{name := Name, holder := Holder}) -> remora_election:holds(Name, Holder).

all_turns(Name) -> {?MODULE, Name}.
turn(Name, Token) -> {?MODULE, Name, Token}.
waiting(Name) -> {?MODULE, waiting, Name}.
groups(Name, Token) -> [turn(Name, Token), all_turns(Name)]. % that the process is in

%% ---- the child of each node -----------------------------------------------------------------------------------------

-spec init({binary(), start(), options()}) -> {ok, #state{}, {continue, stand}}.
init({Name, Start, Options}) ->
    process_flag(trap_exit, true), % for terminate/2, and the process that it runs
    {ok, #state{name = Name, start = Start, options = Options}, {continue, stand}}.

-spec handle_continue(stand, #state{}) -> {noreply, #state{}}.
handle_continue(stand, State) -> {noreply, stand(State)}.

%% Once it stands, it does so until it ends, whatever becomes of companions.
stand(#state{name = Name, ref = none} = State) ->
    case remora_election:subscribe(Name) of
        {ok, Ref} -> stand(State#state{ref = Ref});
        {error, Why} -> again(Why, State)
    end;
stand(#state{name = Name, joined = false} = State) ->
    case remora_groups:join(waiting(Name), self()) of
        ok -> stand(State#state{joined = true});
        {error, Why} -> again(Why, State)
    end;
stand(#state{name = Name} = State) ->
    case remora_election:campaign(Name) of
        ok -> seek_again(patient(State#state{waits = elsewhere, aside = false}));
        {error, Why} -> again(Why, State)
    end.

again(Why, State) ->
    _ = erlang:send_after(?AGAIN_MS, self(), stand),
    tell(from_nothing(State#state{waits = Why})).

%% Its subscription and its membership may be gone, with all of remora: both are made anew.
from_nothing(#state{name = Name, ref = Ref} = State) ->
    _ = [remora_election:unsubscribe(Ref) || is_reference(Ref)],
    _ = remora_groups:leave(waiting(Name), self()),
    State#state{ref = none, joined = false}.

patient(State) ->
    _ = erlang:send_after(?PATIENCE_MS, self(), patience),
    State.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(status, _From, State) -> {reply, said(State), State};
handle_call({handed_over, Token, Term}, _From, State) ->
    {reply, ok, State#state{gift = {Token, Term, erlang:monotonic_time(millisecond)}}};
handle_call({would_run, Instead}, _From, #state{child = Child} = State) ->
    {reply, Child =:= none andalso rank(node(), State) < rank(Instead, State), State};
handle_call(step_aside, _From, #state{name = Name, child = none} = State) ->
    _ = remora_election:resign(Name),
    {reply, ok, seek_again(State#state{aside = true})};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

said(#state{child = Child, token = Token}) when is_pid(Child) -> {runs, Child, Token};
%% Who holds a name is known from the last leader: without one, nobody does.
said(#state{name = Name, waits = elsewhere}) ->
    case [Why || {error, Why} <- [remora_election:current_leader(), remora_election:leader(Name)]] of
        [] -> {waits, elsewhere};
        [Why | _] -> {waits, Why}
    end;
said(#state{waits = Why}) -> {waits, Why}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({remora_election, Ref, Event}, #state{ref = Ref} = State) -> on(Event, State);
handle_info({timeout, Look, look}, #state{look = Look, child = none} = State) -> seek(seek_again(State));
handle_info({timeout, Look, look}, #state{look = Look} = State) -> {noreply, look(State)};
handle_info({timeout, Look, better}, #state{better = {Look, _}, child = Child} = State) when is_pid(Child) ->
    {noreply, look_for_better(State)};
handle_info({'EXIT', Child, Reason}, #state{child = Child} = State) -> {stop, Reason, State#state{child = none}};
handle_info(stand, #state{child = none} = State) -> {noreply, stand(State)};
handle_info(patience, #state{child = none} = State) ->
    case said(State) of
        {waits, elsewhere} -> {noreply, State};
        {waits, _} -> {noreply, patient(tell(State))}
    end;
handle_info(_Other, State) -> {noreply, State}.

on({held, _, Pid, _}, #state{child = none} = State) when Pid =:= self() -> begin_turn(State);
on({unheld, _, Pid}, #state{child = Child} = State) when Pid =:= self(), is_pid(Child) -> {noreply, lose(State)};
on({asked_back, _, Pid}, #state{child = Child} = State) when Pid =:= self(), is_pid(Child) -> {noreply, give_back(State)};
on({led, _, _, _}, #state{child = none, aside = true} = State) -> {noreply, stand(State)};
on(_Other, State) -> {noreply, State}.

begin_turn(#state{name = Name} = State) ->
    case remora_election:holds_until(Name, self(), ?AGAIN_MS) of
        {ok, Token, Until} -> run(State#state{token = Token, until = Until});
        {error, Why} when Why =:= timeout; Why =:= not_running ->
            {noreply, State#state{look = erlang:start_timer(?HEARSAY_MS, self(), look)}}; % seek/1 comes back to it
        {error, _} -> {noreply, State} % it is over already
    end.

%% It is held, and nobody runs it: the event came when the companion could not be asked. Or nobody stands for it any more: the
%% service was stopped and started again, or all of remora was, and knows nothing of this process.
seek(#state{name = Name} = State) ->
    Look = fun() ->
               {ets:member(remora_services, {held, Name, self()}), remora_rows:wanted({campaign, Name, self()})}
           end,
    case remora_state:read_service(election, Look) of
        {true, _} -> begin_turn(State);
        {false, error} -> {noreply, stand(from_nothing(State))};
        _ -> {noreply, watch(State)}
    end.

%% Somebody ran it, and nobody does any more.
watch(State) ->
    case said(State) of
        {waits, elsewhere} -> State#state{since = remora_time:deadline(0), told = false};
        _ -> tell(State)
    end.

seek_again(State) -> State#state{look = erlang:start_timer(?SEEK_MS, self(), look)}.

run(#state{name = Name, start = {M, F, A}, token = Token} = State) ->
    Held = #{name => Name, token => Token, holder => self(), handed_over => handed_over(State)},
    Guard = guard(State),
    Started = apply(M, F, A ++ [Held]),
    _ = [remora_groups:join(Group, Child) =:= ok orelse spawn(fun() -> join_later(Group, Child) end)
         || {ok, Child} <- [Started], is_pid(Child), Group <- groups(Name, Token)],
    case {relieve(Guard), Started} of
        {lost, {ok, Child}} when is_pid(Child) -> % it was faster than the end of the lease
            true = link(Child),
            {noreply, lose(State#state{child = Child, until = erlang:monotonic_time(millisecond)})};
        {lost, {error, _}} -> {noreply, seek_again(patient(State#state{waits = elsewhere}))};
        {Until, {ok, Child}} when is_pid(Child) ->
            true = link(Child),
            remora_log:own(notice, "~ts runs here, with token ~b", [Name, Token]),
            {noreply, look(better_again(#{}, longer_pause(State#state{child = Child, until = Until, gift = none, told = false})))};
        {_, {error, Reason}} -> {stop, Reason, State};
        {_, Other} -> {stop, {bad_return_value, Other}, State}
    end.

%% While the process starts and becomes known, this one cannot look at the lease. Another one does: it kills what is being
%% started when the lease ends, and answers until when it is held.
guard(#state{name = Name, token = Token, until = Until}) ->
    Self = self(),
    {links, Before} = process_info(Self, links),
    spawn_monitor(fun() -> guard(monitor(process, Self), Self, Before, {Name, Token}, Until) end).

guard(Monitor, Whose, Before, {Name, Token} = Turn, Until) ->
    Left = Until - erlang:monotonic_time(millisecond),
    Pause = max(5, min(?LOOK_MS, Left div 3)),
    receive
        started -> exit({until, Until});
        {'DOWN', Monitor, process, _, _} -> ok
    after Pause ->
        case remora_election:holds_until(Name, Whose, Pause) of
            {ok, Token, Longer} -> guard(Monitor, Whose, Before, Turn, max(Until, Longer));
            {error, Why} when Left > 10, Why =:= timeout orelse Why =:= not_running -> guard(Monitor, Whose, Before, Turn, Until);
            _ ->
                kill_new(Monitor, Whose, Before)
        end
    end.

%% Also what it has yet to start.
kill_new(Monitor, Whose, Before) ->
    _ = case process_info(Whose, links) of
            {links, Now} -> [exit(Pid, kill) || Pid <- Now -- Before, is_pid(Pid)];
            undefined -> []
        end,
    receive
        started -> exit({until, lost});
        {'DOWN', Monitor, process, _, _} -> ok
    after 5 -> kill_new(Monitor, Whose, Before)
    end.

relieve({Guard, Monitor}) ->
    Guard ! started,
    receive {'DOWN', Monitor, process, Guard, {until, Until}} -> Until end.

handed_over(#state{gift = {Token, Term, At}, token = Now}) when Token < Now ->
    case erlang:monotonic_time(millisecond) - At < ?FRESH_MS of
        true -> {ok, Term};
        false -> none
    end;
handed_over(_) -> none.

%% The lease is looked at often enough that the process can end in order before it does.
look(#state{name = Name, token = Token, until = Until} = State) ->
    case time_left(State) of
        Left when Left =< 0 -> lose(State);
        Left ->
            case remora_election:holds_until(Name, self(), min(Left, ?LOOK_MS)) of
                {ok, Token, Longer} -> look_again(State#state{until = max(Until, Longer)});
                {error, Why} when Why =:= timeout; Why =:= not_running -> look_again(State); % it may be back in time
                _ -> lose(State)
            end
    end.

%% Callers find it by its groups, and the companion may not have taken it into them at first.
join_later(Group, Child) ->
    receive after ?AGAIN_MS -> ok end,
    is_process_alive(Child) andalso remora_groups:join(Group, Child) =/= ok andalso join_later(Group, Child).

look_again(State) -> State#state{look = erlang:start_timer(max(5, min(?LOOK_MS, time_left(State) div 3)), self(), look)}.

time_left(#state{child = none, until = Until}) -> Until - erlang:monotonic_time(millisecond);
time_left(#state{until = Until} = State) -> Until - shutdown(State) - erlang:monotonic_time(millisecond).
shutdown(#state{options = Options}) -> maps:get(shutdown, Options, ?SHUTDOWN_MS).

lose(#state{name = Name} = State) ->
    Stopped = stop_child(State),
    remora_log:own(notice, "~ts runs here no more: its election is lost", [Name]),
    seek_again(patient(Stopped#state{waits = elsewhere})).

%% The node drains. It stands again, and its companion lets it win when the node stays after all.
give_back(State) -> give_away(remora_preference:best(others(State)), "this node drains", State).

%% To these, or to the one that has waited longest.
give_away(To, Why, #state{name = Name} = State) ->
    Stopped = stop_in_order(To, State),
    remora_log:own(notice, "~ts runs here no more: ~ts", [Name, Why]),
    _ = remora_election:campaign(Name),
    seek_again(patient(Stopped#state{waits = elsewhere})).

%% Never longer than the lease, if that still is.
stop_child(#state{child = Child, until = Until} = State) ->
    Left = max(0, min(shutdown(State), Until - erlang:monotonic_time(millisecond))),
    true = exit(Child, shutdown),
    receive {'EXIT', Child, _} -> ok
    after Left ->
        true = exit(Child, kill),
        receive {'EXIT', Child, _} -> ok end
    end,
    State#state{child = none}. % and is in no group any more

%% Once for each cause.
tell(#state{name = Name, since = Since, told = false} = State) ->
    case erlang:monotonic_time(millisecond) - Since >= ?PATIENCE_MS of
        true ->
            {waits, Why} = said(State),
            remora_log:own(notice, "nobody runs ~ts: ~0tp", [Name, Why]),
            State#state{told = true};
        false -> State
    end;
tell(State) -> State.

%% ---- where it would rather run ----------------------------------------------------------------------------------------

rank(Node, #state{options = #{prefer := Prefer}}) -> remora_preference:rank(Node, Prefer).

%% Those that would run it, on nodes that are there; with their ranks. Without preferences nobody is better.
others(#state{options = #{prefer := []}}) -> [];
others(State) -> [{rank(node(Pid), State), Pid} || Pid <- waiting_others(State), remora_preference:is_there(node(Pid))].

better_again(_, #state{options = #{prefer := []}} = State) -> State;
better_again(Known, State) -> State#state{better = {erlang:start_timer(?BETTER_LOOK_MS, self(), better), Known}}.

%% It is back: what it was given to may not be able to run it.
longer_pause(#state{gave = none} = State) -> State;
longer_pause(#state{gave = At, pause = Pause} = State) ->
    case erlang:monotonic_time(millisecond) - At < ?STAYS_MS of
        true -> State#state{gave = none, pause = min(2 * Pause, ?BETTER_MAX_MS)};
        false -> State#state{gave = none, pause = ?BETTER_MS}
    end.

%% They are asked, too: where nodes have other lists, it would go to and fro.
look_for_better(#state{better = {_, Before}, pause = Pause} = State) ->
    {Now, Own} = {erlang:monotonic_time(millisecond), rank(node(), State)},
    Better = [{Rank, Pid} || {Rank, Pid} <- others(State), Rank < Own],
    Known = maps:from_list([{Pid, maps:get(Pid, Before, Now)} || {_, Pid} <- Better]),
    Ready = remora_preference:best([One || {_, Pid} = One <- Better, Now - maps:get(Pid, Known) >= Pause]),
    case [Pid || {Pid, {reply, true}} <- ask_all(Ready, {would_run, node()}, State)] of
        [] -> better_again(Known, State);
        [First | _] = To ->
            give_away(To, ["it moves to ", atom_to_binary(node(First)), ", which is preferred"], State#state{gave = Now})
    end.

%% The one that has waited longest is next. So who is not meant does not wait, until somebody has the name.
make_way([], _) -> ok;
make_way(To, State) ->
    _ = ask_all(waiting_others(State) -- To, step_aside, State),
    ok.

%% ---- in order -------------------------------------------------------------------------------------------------------

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{child = none}) -> ok;
terminate(_Reason, State) ->
    _ = stop_in_order(remora_preference:best(others(State)), State),
    ok.

stop_in_order(To, #state{name = Name, token = Token, until = Until} = State) ->
    Last = case remora_election:holds_until(Name, self(), max(0, min(?LOOK_MS, time_left(State)))) of
               {ok, Token, Longer} -> State#state{until = max(Until, Longer)};
               _ -> State
           end,
    make_way(To, Last),
    Given = hand_over(Last),
    Stopped = stop_child(Last), % what it would still answer, the next one would not know
    _ = [ask_all(waiting_others(Stopped), {handed_over, Token, Term}, Stopped) || {ok, Term} <- [Given]],
    _ = remora_election:resign(Name),
    Stopped.

%% Within the lease: nobody else may run it meanwhile. From here on no caller finds the process.
hand_over(#state{name = Name, child = Child, token = Token, options = #{handover := Give} = Options} = State) ->
    Within = max(0, min(maps:get(handover_timeout, Options, ?HANDOVER_MS), time_left(State) - ?TELL_MS)),
    {Self, Ref} = {self(), make_ref()},
    {Pid, Monitor} = spawn_monitor(fun() ->
        _ = [remora_groups:leave(Group, Child) || Group <- groups(Name, Token)],
        Self ! {Ref, Give(Child)}
    end),
    receive
        {Ref, Term} ->
            true = demonitor(Monitor, [flush]),
            case erlang:external_size(Term) =< ?HANDOVER_BYTES of
                true -> {ok, Term};
                false ->
                    remora_log:own(warning, "what ~ts hands over is larger than 64 KiB, and was left out", [Name]),
                    none
            end;
        {'DOWN', Monitor, process, Pid, Reason} ->
            remora_log:own(warning, "~ts could not hand over: ~0tp", [Name, Reason]),
            none
    after Within ->
        true = demonitor(Monitor, [flush]),
        true = exit(Pid, kill),
        remora_log:own(warning, "~ts did not hand over within ~b ms", [Name, Within]),
        none
    end;
hand_over(_) -> none.

waiting_others(#state{name = Name}) ->
    case remora_groups:members(waiting(Name)) of
        {ok, Pids} -> [Pid || Pid <- lists:usort(Pids), Pid =/= self()];
        {error, _} -> []
    end.

%% All at once, and no longer than the lease: {Pid, {reply, Answer} | timeout | {error, _}}.
ask_all(Pids, Request, State) ->
    Asked = [{Pid, gen_server:send_request(Pid, Request)} || Pid <- Pids],
    Deadline = remora_time:deadline(max(0, min(?TELL_MS, time_left(State)))),
    [{Pid, gen_server:receive_response(Id, remora_time:left(Deadline))} || {Pid, Id} <- Asked].
