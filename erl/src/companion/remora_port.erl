%%% @doc The companion's program: finds it, starts it as a port, keeps it company until one of both ends.
%%%
%%%   start     its version is asked first. `remora run --cookie-file - --lifeline stdin --log-format term ..': the
%%%             cookie goes over its standard input, never into its arguments or environment, and not into the state
%%%             of this process; behind it this VM's name: whose requests it serves. init/1 returns when it said that
%%%             it is ready; until then its exit is a start error
%%%   give      paths and secrets go over its standard input, too: requests only name them (remora_given)
%%%   log       what it says is a stream of Erlang terms (remora_output), and becomes events of OTP's logger
%%%   its end   is logged, and ends this process with a reason that says why: the supervisor starts both again. The
%%%             reason is a {shutdown, _}: it is no bug of this process, and needs no crash report
%%%   again     one that was there and cannot be started just now (epmd is gone, the disk is full, a deploy is under way) is
%%%             tried again after a pause: the supervisor does so at once, and would give up within a second
%%%   our end   closes its standard input, at which it leaves in order; it is waited for, so that its name is free for
%%%             the next one. The VM's death closes it too
%%%
%%% Lines that come faster than logger takes them are left out below the level warning, and counted: this mailbox does not
%%% grow without end.
%%% @private
-module(remora_port).
-behaviour(gen_server).

-export([start_link/1, os_pid/0, replace/1, replace_hung/0, follow_name/0, invite/0, refusal/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(WAITING_MAX, 100).  % messages in our mailbox, of up to 64 KB
-define(ENDS_MS, 1_000).   % for a program that ended without its cookie to end so again
-define(PAUSE_MAX_MS, 5_000). % before another try; the supervisor waits with us

-define(FOLLOW_MS, 1_000).    % between two looks at the settings of this VM

-record(state, {
    port :: port(),
    process :: remora_process:process(),
    node :: node(),
    %% The name that this VM had when the program started. The program serves no other.
    vm :: node(),
    output = remora_output:new() :: remora_output:output(),
    %% What it said last, for the reason of its end.
    last = <<>> :: binary(),
    left_out = 0 :: non_neg_integer(),
    exited = false :: boolean(),
    %% Why the last handshake failed, in its words unless the cookies differ.
    refusal = none :: binary() | bad_cookie | none,
    args = [] :: [unicode:chardata()],
    has_our_cookie = true :: boolean(),
    followed = new :: remora_vm_settings:followed() | new,
    %% How often something was given.
    given = 0 :: non_neg_integer()
}).

-spec start_link(remora_options:options()) -> gen_server:start_ret().
start_link(#{binary := {managed_elsewhere, _}}) -> ignore;
start_link(Options) -> gen_server:start_link({local, ?MODULE}, ?MODULE, Options, []).

%% @doc Of the program; undefined when there is none of ours.
-spec os_pid() -> {ok, non_neg_integer()} | undefined.
os_pid() ->
    try gen_server:call(?MODULE, os_pid)
    catch exit:{_, {gen_server, call, _}} -> undefined
    end.

%% @doc It runs, and cannot be reached any more.
-spec replace(Why :: term()) -> ok.
replace(Why) -> gen_server:cast(?MODULE, {replace, Why}).

%% @doc Kills the program without waiting for it to leave, because `global' is blocked meanwhile.
-spec replace_hung() -> ok.
replace_hung() -> gen_server:cast(?MODULE, replace_hung).

%% @doc If this VM has been renamed, the program is replaced, and the supervisor restarts the caller with it.
-spec follow_name() -> same | renamed.
follow_name() ->
    try gen_server:call(?MODULE, follow_name, infinity)
    catch exit:_ -> same % It is managed elsewhere, or is being replaced already.
    end.

%% @doc Has the companion dial this VM, which cannot dial it. Error: there is no program of ours, or nothing listens here.
-spec invite() -> ok | error.
invite() ->
    try gen_server:call(?MODULE, invite)
    catch exit:{noproc, _} -> error % it is managed elsewhere
    end.

%% @doc What the companion has logged about a failed handshake since this was last asked.
-spec refusal() -> binary() | bad_cookie | none.
refusal() ->
    try gen_server:call(?MODULE, refusal)
    catch exit:{noproc, _} -> none % It is managed elsewhere.
    end.

-spec init(remora_options:options()) -> {ok, #state{}} | {stop, term()}.
init(Options) ->
    process_flag(trap_exit, true), % for terminate/2
    case {start(Options), remora_state:was_live()} of
        {{ok, Ready}, _} ->
            remora_vm_settings:warn(),
            {ok, follow(Ready)};
        {{error, Reason}, false} -> {stop, {shutdown, Reason}};
        {{error, Reason}, true} ->
            remora_log:own(error, "~ts", [remora_error:format(Reason)]),
            case Reason of
                {companion, {no_epmd, _}} -> remora_epmd:start();
                _ -> ok
            end,
            receive after pause(Options) -> {stop, {shutdown, Reason}} end
    end.

%% With it there are never more restarts than the supervisor allows, unless it allows less than one in 5 s. It counts whole
%% seconds.
pause(#{restart_intensity := {0, _}}) -> 0;
pause(#{restart_intensity := {Restarts, Seconds}}) -> min(?PAUSE_MAX_MS, (Seconds + 1) * 1_000 div Restarts).

%% A VM that is no node just now has no cookie to give, and is nobody's owner.
start(#{binary := Where, companion := Node, start_timeout := Timeout} = Options) ->
    case is_alive() andalso remora_program:find(Where) of
        false -> {error, not_distributed};
        {ok, Path} -> start_beside_vm(Path, Node, Options, Timeout);
        {error, _} = Error -> Error
    end.

start_beside_vm(Path, Node, Options, Timeout) ->
    case remora_vm_settings:check(Options) of
        ok ->
            case start_over_orphan(Path, Node, Options, Timeout) of
                {error, {companion, {no_epmd, _}}} = Error ->
                    case remora_state:was_live() orelse remora_vm_settings:do_without_epmd() of
                        installed -> start_beside_vm(Path, Node, Options, Timeout);
                        {error, _} = Refused -> Refused;
                        _ -> Error
                    end;
                Result -> Result
            end;
        Refused -> Refused
    end.

start_over_orphan(Path, Node, Options, Timeout) ->
    case start(Path, Node, Options, Timeout) of
        {error, {companion, {Taken, _}}} = Error when Taken =:= name_taken; Taken =:= address_in_use ->
            case remora_orphan:kill(Node) of
                true -> start(Path, Node, Options, Timeout);
                false -> Error
            end;
        Result -> Result
    end.

start(Path, Node, Options, Timeout) ->
    try start_until(Path, Node, Options, remora_time:deadline(Timeout)) of
        {waits, State} ->
            leave(State),
            {error, {companion, {timeout, Timeout}}};
        Result -> Result
    catch
        error:Reason -> {error, {companion, {not_started, Reason}}} % emfile, system_limit, ..: see open_port/2
    end.

%% It may end before the cookie is written. When the emulator has not seen that yet, writing ends the port, and what the
%% program said is lost with its exit status. It is asked once more then, and hears nothing before it had time to end so.
start_until(Path, Node, Options, Deadline) ->
    First = open(Path, Node, Options),
    give_cookie(First),
    case await_ready(First, Deadline) of
        {error, {companion, {not_started, epipe}}} ->
            Again = open(Path, Node, Options),
            case await_ready(Again, remora_time:deadline(min(?ENDS_MS, remora_time:left(Deadline)))) of
                {waits, Waiting} ->
                    give_cookie(Waiting),
                    await_ready(Waiting, Deadline);
                Ended -> Ended
            end;
        Result -> Result
    end.

open(Path, Node, Options) ->
    Port = open_port({spawn_executable, Path},
                     [{args, remora_options:arguments(Options)},
                      {env, [{"REMORA_COOKIE", false} | remora_vm_settings:environment()]},
                      stream, binary, exit_status, stderr_to_stdout, use_stdio, hide]),
    #state{port = Port, process = remora_process:of_port(Port), node = Node, vm = node(),
           args = maps:get(args, Options), has_our_cookie = remora_options:wants_cookie(Options)}.

give_cookie(#state{port = Port, process = Process, node = Node, args = Args, has_our_cookie = HasOurCookie}) ->
    Cookie = [remora_program:cookie_line(Node) || HasOurCookie],
    Tls = [remora_vm_tls:handover() || remora_vm_tls:is_used()],
    {Settings, _} = remora_vm_settings:follow(new, remora_vm_settings:connect_rules(Args)),
    Pid = io_lib:format("port-pid ~w~n", [remora_process:number(Process)]),
    remora_process:tell_port(Port, [Tls, Cookie, "app-node ", atom_to_binary(node()), $\n, Pid, Settings]),
    ok.

follow(#state{port = Port, node = Node, args = Args, followed = Before} = State) ->
    Cookie = case State#state.has_our_cookie of
                 true -> remora_vm_settings:cookie(Node);
                 false -> #{}
             end,
    {Line, Now} = remora_vm_settings:follow(Before, maps:merge(Cookie, remora_vm_settings:connect_rules(Args))),
    Line =:= [] orelse remora_process:tell_port(Port, Line),
    _ = remora_time:send_on_grid(?FOLLOW_MS, follow),
    State#state{followed = Now}.

await_ready(#state{port = Port} = State, Deadline) ->
    receive
        {Port, {data, Data}} ->
            case heard(Data, State) of
                {true, Ready} -> {ok, Ready};
                {false, Next} -> await_ready(Next, Deadline)
            end;
        {Port, {exit_status, Status}} -> {error, {companion, remora_program:start_error(Status, (ended(State))#state.last)}};
        {'EXIT', Port, Reason} -> {error, {companion, {not_started, Reason}}}
    after remora_time:left(Deadline) ->
        {waits, State}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}} | {stop, term(), term(), #state{}}.
handle_call(os_pid, _From, #state{process = Process} = State) -> {reply, {ok, remora_process:number(Process)}, State};
handle_call(follow_name, _From, #state{vm = Vm} = State) ->
    case node() of
        Now when Now =:= Vm; Now =:= nonode@nohost -> {reply, same, State};
        Now ->
            remora_log:own(notice, "this VM was renamed from ~ts to ~ts, so its companion is replaced", [Vm, Now]),
            remora_rename:retire([Vm | [Companion || {Companion, _} <- [remora_state:incarnation()]]]),
            {stop, {shutdown, {companion, renamed}}, renamed, State}
    end;
handle_call(refusal, _From, #state{refusal = Refusal} = State) -> {reply, Refusal, State#state{refusal = none}};
handle_call(invite, _From, #state{port = Port} = State) ->
    case remora_link:listen_address() of
        {ok, Address, Number} ->
            remora_process:tell_port(Port, ["dial ", atom_to_binary(node()), $\s, integer_to_binary(Number), $\s,
                                            inet:ntoa(Address), $\n]),
            {reply, ok, State};
        error -> {reply, error, State}
    end;
handle_call({give, Sealed}, _From, #state{port = Port, given = Count} = State) ->
    Handle = integer_to_binary(Count),
    remora_process:tell_port(Port, ["given ", Handle, $\s, binary:encode_hex(Sealed()), $\n]),
    _ = erlang:port_info(Port, connected), % a port does what it was told in order: it is written
    {reply, {given, Handle}, State#state{given = Count + 1}};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_cast({replace, Why}, #state{node = Node} = State) ->
    remora_log:own(error, "the companion ~ts runs, and cannot be reached any more: it is replaced. ~ts",
                   [Node, remora_error:format(Why)]),
    {stop, {shutdown, {companion, unreachable}}, State};
handle_cast(replace_hung, #state{node = Node, process = Process} = State) ->
    remora_presence:down(hung),
    _ = remora_program:kill(Process) orelse remora_isolation:isolate(Node),
    {stop, {shutdown, {companion, hung}}, State#state{exited = true}};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({Port, {data, Data}}, #state{port = Port} = State) ->
    {_, Next} = heard(Data, State),
    {noreply, Next};
handle_info({Port, {exit_status, Status}}, #state{port = Port, node = Node} = State) ->
    #state{last = Last} = Next = ended(State),
    remora_log:own(error, "the companion ~ts ended ~ts; its last output was: ~ts",
                   [Node, remora_program:describe_exit(Status), Last]),
    {stop, {shutdown, {companion, {exit_status, Status, Last}}}, Next#state{exited = true}};
handle_info({'EXIT', Port, Reason}, #state{port = Port} = State) ->
    {stop, {shutdown, {companion, {port, Reason}}}, State};
handle_info(follow, State) ->
    {noreply, follow(State)};
handle_info(_Other, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate({shutdown, {companion, Reason}}, #state{exited = true}) ->
    remora_presence:down(Reason);
terminate(_Reason, State) ->
    remora_presence:down(stopped),
    leave(State).

%% Outside an application, this can also run while `init' kills the last processes of the VM.
leave(#state{port = Port, node = Node, process = Process}) ->
    Stays = ["vm-stays\n" || whereis(application_controller) =/= undefined],
    _ = try port_command(Port, Stays, [nosuspend]) % one that hangs reads nothing
        catch error:badarg -> false
        end,
    remora_program:stop(Port, Process, ["the companion ", atom_to_binary(Node)]).

%% ---- its log ----------------------------------------------------------------------------------------------------------

%% Also whether it is ready.
heard(Data, #state{output = Output} = State) ->
    {Said, Rest} = remora_output:bytes(Data, Output),
    {lists:member(ready, Said), lists:foldl(fun line/2, State#state{output = Rest}, Said)}.

ended(#state{output = Output} = State) -> lists:foldl(fun line/2, State, remora_output:rest(Output)).

line(ready, State) -> State;
line({Level, Meta, Text}, #state{left_out = LeftOut} = State) ->
    Next = case Meta of
               #{event := <<"handshake_failed">>, fields := #{<<"cause">> := <<"bad_cookie">>}} ->
                   State#state{last = Text, refusal = bad_cookie};
               #{event := <<"handshake_failed">>} -> State#state{last = Text, refusal = Text};
               #{} -> State#state{last = Text}
           end,
    {message_queue_len, Waiting} = process_info(self(), message_queue_len),
    case Waiting > ?WAITING_MAX andalso logger:compare_levels(Level, warning) =:= lt of
        true -> Next#state{left_out = LeftOut + 1};
        false ->
            LeftOut > 0 andalso remora_log:own(notice, "~b lines of the companion's log were left out", [LeftOut]),
            logger:log(Level, "~ts", [Text], Meta#{companion => State#state.node}),
            Next#state{left_out = 0}
    end.
