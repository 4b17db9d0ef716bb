%%% @doc The supervised child of a native service. It restarts the program with backoff, so that
%%% only a failed first start reaches the supervisor.
%%%
%%% One worker at a time does whatever takes time, so the child always answers its supervisor:
%%%
%%%   starting --ready--> running --exit or restart/1--> clearing --> starting
%%%       `-------------------failure or restart/1-------------^
%%%
%%% While `starting' and `running', the worker is a remora_native_port. While `clearing', it ends
%%% the old program and waits.
%%% @private
-module(remora_native_child).
-behaviour(gen_server).

-export([start_link/1, restart/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(STOP_MS, 5_000).    % The program has so long to exit when its child stops,
-define(REPLACE_MS, 2_000). % and so long for restart/1, which the default timeout outlasts.
-define(DISCONNECT_MS, 1_000).
%% The service of a VM that was killed exits within 5 s (cnode/cli/service.cpp).
-define(NAME_FREE_MS, 6_000).
-define(NAME_POLL_MS, 20).

-record(state, {
    options :: remora_native_port:options(),
    phase = clearing :: starting | running | clearing,
    worker = none :: pid() | none,
    process = none :: remora_process:process(),
    %% While `clearing', the old program is killed then.
    kill_at = infinity :: remora_time:deadline(),
    %% Calls wait for its exit, so the child keeps nothing about them.
    gate = none :: pid() | none,
    restarters = [] :: [gen_server:from()],
    crashes :: remora_native_crashes:crashes()
}).

%% The caller is unlinked before a failed start, so that it gets the error as a value without
%% trapping exits.
-spec start_link(remora_native_port:options()) -> gen_server:start_ret().
start_link(Options) -> gen_server:start_link(?MODULE, {self(), Options}, []).

-spec restart(pid() | undefined) ->
    ok | {error, {native, not_supervised | remora_native:start_error()}}.
restart(undefined) -> {error, {native, not_supervised}};
restart(Child) ->
    try gen_server:call(Child, restart, infinity)
    catch exit:{_, {gen_server, call, _}} -> {error, {native, not_supervised}}
    end.

-spec init({pid(), remora_native_port:options()}) ->
    {ok, #state{}} | {stop, {shutdown, {native, remora_native:start_error()}}}.
init({Parent, #{name := Name, node := Node} = Options}) ->
    process_flag(trap_exit, true),
    New = #state{options = Options, crashes = remora_native_crashes:new(time_now())},
    Taken = <<"this VM refused the name ", Name/binary, ", which another child has">>,
    Result = case remora_native_services:claim(Name, Node) of
                 true -> start_first(hold_calls(New));
                 false -> {error, {name_taken, Taken}}
             end,
    case Result of
        {ok, State} -> {ok, become_ready(State)};
        {error, Reason} ->
            unlink(Parent),
            {stop, {shutdown, {native, Reason}}}
    end.

%% The program of a killed child or VM may still have the name.
start_first(#state{options = #{node := Node, start_timeout := Timeout}} = State) ->
    Deadline = remora_time:deadline(Timeout),
    Result = case start_and_wait(Deadline, State) of
                 {error, {name_taken, _}} = Taken ->
                     Until = min(Deadline, remora_time:deadline(?NAME_FREE_MS)),
                     case await_free_name(Node, Until) of
                         true -> start_and_wait(Deadline, State);
                         false -> Taken
                     end;
                 Other -> Other
             end,
    _ = element(1, Result) =:= error andalso remora_native_services:release(Node),
    Result.

start_and_wait(Deadline, State) ->
    case start(Deadline, State) of
        {ok, #state{worker = Worker} = Starting} ->
            receive
                {ready, Worker} -> {ok, Starting};
                {'EXIT', Worker, Reason} ->
                    end_program(Starting, remora_time:deadline(?STOP_MS)),
                    {error, cause(Reason)}
            end;
        {error, _} = Error -> Error
    end.

start(Deadline, #state{options = Options} = State) ->
    case remora_native_port:start_link(Options, Deadline) of
        {ok, Worker, Process} ->
            {ok, State#state{phase = starting, worker = Worker, process = Process}};
        {error, Reason} ->
            {error, cause(Reason)}
    end.

cause({shutdown, Cause}) -> Cause;
cause(Reason) -> {exited, Reason}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
    {noreply, #state{}} | {reply, {error, unknown_request}, #state{}}.
handle_call(restart, From, #state{options = #{node := Node}, restarters = Restarters} = State) ->
    remora_log:own(notice, "the native service ~ts restarts on request", [Node]),
    {noreply, clear(0, State#state{restarters = [From | Restarters]})};
handle_call(_Request, _From, State) ->
    {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Request, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({ready, Worker}, #state{worker = Worker, options = #{node := Node}} = State) ->
    remora_log:own(notice, "the native service ~ts runs again", [Node]),
    {noreply, answer(ok, become_ready(State))};
handle_info({'EXIT', Worker, _}, #state{phase = clearing, worker = Worker} = State) ->
    #{start_timeout := Timeout} = State#state.options,
    case start(remora_time:deadline(Timeout), State) of
        {ok, Starting} -> {noreply, Starting};
        {error, Cause} -> {noreply, crashed(Cause, State#state{phase = starting, process = none})}
    end;
handle_info({'EXIT', Worker, Reason}, #state{worker = Worker} = State) ->
    {noreply, crashed(cause(Reason), State)};
handle_info(_Other, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{options = #{node := Node}} = State) ->
    _ = remora_native_services:set_availability(Node, stopping),
    end_program(stop_worker(release_calls(State)), kill_time(?STOP_MS, State)).

become_ready(#state{options = #{node := Node}, crashes = Crashes} = State) ->
    Ready = remora_native_crashes:ready(time_now(), Crashes),
    Running = publish(State#state{phase = running, crashes = Ready}),
    _ = remora_native_services:set_availability(Node, running),
    release_calls(Running).

crashed(Cause, #state{options = #{node := Node}, crashes = Before} = State) ->
    Crashes = remora_native_crashes:add(Cause, time_now(), Before),
    Backoff = remora_native_crashes:backoff(Crashes),
    Clearing = clear(Backoff, State#state{crashes = Crashes}),
    remora_log:own(error, "the native service ~ts exited ~ts; it restarts in ~b ms",
                   [Node, remora_native_crashes:last_exit(Crashes), Backoff]),
    answer({error, {native, Cause}}, Clearing).

answer(Reply, #state{restarters = Restarters} = State) ->
    _ = [gen_server:reply(From, Reply) || From <- Restarters],
    State#state{restarters = []}.

clear(Backoff, #state{options = #{node := Node}} = State) ->
    Held = stop_worker(hold_calls(State)),
    KillAt = kill_time(?REPLACE_MS, State),
    StartAt = remora_time:deadline(Backoff),
    Clear = fun() ->
                    end_program(Held, KillAt),
                    disconnect(Node),
                    _ = await_free_name(Node, remora_time:deadline(?NAME_FREE_MS)),
                    timer:sleep(remora_time:left(StartAt))
            end,
    publish(Held#state{phase = clearing, worker = spawn_link(Clear), kill_at = KillAt}).

%% The port closes with its owner, which tells the program to exit.
stop_worker(#state{worker = Worker} = State) ->
    exit(Worker, kill),
    State#state{worker = none}.

kill_time(_, #state{phase = clearing, kill_at = KillAt}) -> KillAt;
kill_time(GraceMs, _) -> remora_time:deadline(GraceMs).

end_program(#state{options = #{node := Node}, process = Process}, KillAt) ->
    remora_program:await_exit(Process, KillAt, ["the native service ", atom_to_binary(Node)]).

%% The connection first delivers what the program has sent. It ends by itself, unless a child of the
%% program has it too.
disconnect(Node) ->
    IsClosed = fun() -> not lists:member(Node, nodes(connected)) end,
    remora_time:await(IsClosed, ?DISCONNECT_MS),
    _ = remora_connection:close(node(), Node, at_once),
    remora_time:await(IsClosed, ?DISCONNECT_MS).

await_free_name(Node, Deadline) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    case {erl_epmd:names({127, 0, 0, 1}), remora_time:left(Deadline)} of
        {{ok, Names}, Left} when Left > 0 ->
            not lists:keymember(Name, 1, Names)
                orelse receive after ?NAME_POLL_MS -> await_free_name(Node, Deadline) end;
        _ -> false
    end.

hold_calls(#state{gate = none, options = #{node := Node}} = State) ->
    Child = self(),
    Gate = spawn(fun() -> _ = monitor(process, Child), receive {'DOWN', _, _, _, _} -> ok end end),
    _ = remora_native_services:set_availability(Node, {starting, Gate}),
    State#state{gate = Gate};
hold_calls(State) ->
    State.

release_calls(#state{gate = Gate} = State) ->
    _ = Gate =:= none orelse exit(Gate, kill),
    State#state{gate = none}.

publish(#state{options = Options, phase = Phase, crashes = Crashes} = State) ->
    #{name := Name, node := Node} = Options,
    Service = #{name => Name, node => Node,
                state => case Phase of running -> running; _ -> restarting end,
                crashes => remora_native_crashes:count(Crashes),
                last_exit => remora_native_crashes:last_exit(Crashes)},
    _ = remora_native_services:publish(Service, remora_native_crashes:loop_until(Crashes)),
    State.

time_now() -> erlang:monotonic_time(millisecond).
