%%% @doc The connection to the companion: notices when it comes and goes, and brings a new one up.
%%%
%%%   reach    the node answers to the distribution
%%%   hello    what it is; another protocol than ours is refused
%%%   gateway  a hidden companion learns this VM's peers and names, and connects to the other companions
%%%   follow   remora_store asks for its stream
%%%   known    this VM's `global' has exchanged names with the companion's, and at the first start with all nodes that are
%%%            connected: a process that registers a name as soon as we are up is told `no' when the cluster has it,
%%%            instead of meeting it later. Waited for, a while
%%%   replay   remora_store ships what this VM holds; then callers reach the companion
%%%
%%% A program of our own that ends takes this process along (rest_for_one): it begins anew beside a new one. One that was
%%% there and cannot be reached is asked again and again, with longer pauses; a program of our own that stays out of reach
%%% for its start_timeout is replaced. While this VM is no node (remora_cluster:stop_node/0) there is nobody to ask;
%%% if it comes back under another name, the program is replaced. A sidecar that hangs is not dialled until it resumes.
%%% @private
-module(remora_server).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(PROTOCOL, 2).
-define(READ_BYTES, 262_144).
-define(REPLAY_MS, 120_000).
-define(LEAVE_MS, 500).              % for the last writes to reach a companion that is about to be stopped
-define(KNOWN_MS, 2_000).            % and for global, unless it is the first start: half of its time
-define(KNOWN_PAUSE_MS, 5).          % global announces no join, so it is polled, with this pause for each missing node.
-define(COMES_PAUSE_MS, 10).
-define(REFUSAL_MS, 1_000).          % for the companion to log why a handshake failed
-define(PAUSE_MS, 100).              % before the first reconnection; doubles
-define(PAUSE_MAX_MS, 5_000).

-record(state, {
    options :: remora_options:options(),
    node :: node() | undefined,
    line :: pid() | undefined,
    up = false :: boolean(),
    pause = ?PAUSE_MS :: pos_integer(),
    %% So long a program of ours may be out of reach while it runs.
    give_up = infinity :: remora_time:deadline()
}).

-spec start_link(remora_options:options()) -> gen_server:start_ret().
start_link(Options) -> gen_server:start_link({local, ?MODULE}, ?MODULE, Options, []).

%% ---- the process ----------------------------------------------------------------------------------------------------

-spec init(remora_options:options()) -> {ok, #state{}} | {ok, #state{}, {continue, pause}} | {stop, {shutdown, term()}}.
init(#{start_timeout := Timeout} = Options) ->
    process_flag(trap_exit, true), % for terminate/2
    remora_presence:down(shim_restarted),
    State = #state{options = Options},
    case {connect_until(State, remora_time:deadline(Timeout)), remora_state:was_live()} of
        {{ok, Next}, _} -> {ok, Next};
        {{error, Reason}, true} ->
            remora_log:own(warning, "~ts", [remora_error:format(Reason)]),
            {ok, patient(State), {continue, pause}};
        {{error, Reason}, false} -> {stop, {shutdown, Reason}}
    end.

-spec handle_continue(pause, #state{}) -> {noreply, #state{}}.
handle_continue(pause, State) -> {noreply, pause(State)}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({'EXIT', Line, _}, #state{line = Line, up = true} = State) ->
    remora_state:lost(), % the line said so itself, but perhaps before live/0
    {noreply, pause(patient(State#state{line = undefined, up = false}))};
handle_info(connect, #state{up = false} = State) ->
    remora_presence:down(connection_lost),
    case remora_port:follow_name() =:= same andalso connect(State) of
        false -> {noreply, State};
        {ok, Next} -> {noreply, Next};
        {error, not_distributed} -> {noreply, pause(patient(State#state{pause = ?PAUSE_MS}))};
        {error, Reason} ->
            remora_log:own(info, "~ts", [remora_error:format(Reason)]),
            remora_time:left(State#state.give_up) =:= 0 andalso remora_port:replace(Reason),
            {noreply, pause(after_failure(Reason, State))}
    end;
handle_info(_Other, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(shutdown, _State) ->
    _ = remora_state:is_up() andalso last_writes(init:get_status()),
    remora_state:lost(); % remora_port or remora_sup tell why
terminate(_Reason, _State) -> remora_presence:down(shim_restarted).

%% Other nodes keep a VM's entries through a restart of its companion. A VM that stops tells them not to wait.
last_writes({stopping, _}) ->
    remora_store:write_all([{stop, {scope, Scope}} || Scope <- remora_scopes:started()], fun() -> ?LEAVE_MS end);
last_writes(_) -> remora_store:flush(?LEAVE_MS).

%% `global' may end a connection that has just begun, as it draws its partitions: that is no reason for a start to fail.
connect_until(State, Deadline) ->
    case {connect(State), remora_time:left(Deadline)} of
        {{error, {companion, {lost, _, _}}}, Left} when Left > 0 ->
            receive after min(?PAUSE_MS, Left) -> connect_until(State, Deadline) end;
        {Result, _} -> Result
    end.

%% `global' may close several connections in a row, and the leases cannot wait for a backoff.
after_failure({companion, {lost, _, _}}, State) -> State#state{pause = ?PAUSE_MS};
after_failure(_Reason, State) -> State.

%% From now on a program of ours has its whole time to be reached.
patient(#state{options = #{start_timeout := Timeout}} = State) -> State#state{give_up = remora_time:deadline(Timeout)}.

pause(#state{pause = Pause} = State) ->
    _ = erlang:send_after(Pause, self(), connect),
    State#state{pause = min(2 * Pause, ?PAUSE_MAX_MS)}.

%% ---- a companion appears --------------------------------------------------------------------------------------------

connect(#state{options = Options} = State) ->
    case is_alive() orelse node_of(Options) =:= nonode@nohost of
        true -> connect_node(State);
        false -> {error, not_distributed}
    end.

connect_node(#state{options = #{start_timeout := Timeout} = Options} = State) ->
    Node = node_of(Options),
    ok = remora_state:set_dialled_companion(Node),
    Deadline = remora_time:deadline(Timeout),
    case reach(Node, Deadline, Timeout) of
        {ok, Line} ->
            case hello(Node, Deadline, Timeout) of
                {ok, Creation, IsHidden} -> open(Node, Creation, IsHidden, Deadline, State#state{node = Node, line = Line});
                {error, _} = Error -> remora_line:stop(Line), Error
            end;
        {error, _} = Error -> Error
    end.

node_of(#{binary := {managed_elsewhere, Node}}) -> Node;
node_of(#{companion := Node}) -> Node.

%% A VM cannot dial a node of its own host in all cases (remora_link:finds/1). Then the companion dials the VM.
reach(nonode@nohost, _Deadline, _Timeout) -> remora_line:start_link(nonode@nohost);
reach(Node, Deadline, Timeout) ->
    case remora_link:finds(Node) orelse remora_port:invite() =:= error of
        true ->
            %% While a dial is pending, calls of `global' that still list the node would wait for it.
            case remora_state:health() =:= hung andalso remora_link:hangs(Node, remora_time:left(Deadline) div 2) of
                true -> {error, {companion, {hung, Node}}};
                false -> dial(Node, Deadline, Timeout)
            end;
        false ->
            case comes(Node, Deadline) of
                true -> remora_line:start_link(Node);
                false -> {error, {companion, {timeout, Timeout}}}
            end
    end.

%% net_kernel's own time limits are longer than ours may be.
dial(Node, Deadline, Timeout) ->
    {Self, Ref} = {self(), make_ref()},
    {Pid, Monitor} = spawn_monitor(fun() -> Self ! {Ref, net_kernel:connect_node(Node)} end),
    receive
        {Ref, true} ->
            true = demonitor(Monitor, [flush]),
            remora_line:start_link(Node);
        {Ref, _} ->
            true = demonitor(Monitor, [flush]),
            {error, {companion, why_unreachable(Node)}};
        {'DOWN', Monitor, process, Pid, Reason} ->
            {error, {companion, {lost, Node, Reason}}}
    after remora_time:left(Deadline) ->
        true = demonitor(Monitor, [flush]),
        true = exit(Pid, kill),
        {error, {companion, {timeout, Timeout}}}
    end.

comes(Node, Deadline) ->
    case {lists:member(Node, nodes(connected)), remora_time:left(Deadline)} of
        {true, _} -> true;
        {false, 0} -> false;
        _ -> receive after ?COMES_PAUSE_MS -> comes(Node, Deadline) end
    end.

why_unreachable(Node) ->
    Why = case remora_vm_tls:is_used() of
              true -> why_refused_under_tls(Node, remora_time:deadline(?REFUSAL_MS));
              false -> why_unreachable(Node, {cookie_mismatch, Node})
          end,
    case remora_link:hangs(Node) of
        true -> {hung, Node};
        false -> Why
    end.

why_unreachable(Node, IfItListens) ->
    case remora_link:why_not(Node) of
        handshake_closed -> IfItListens;
        {closed_unanswered, Port} -> {closed_unanswered, Node, Port};
        _ -> {unreachable, Node}
    end.

%% OTP does not say why a handshake failed. The companion logs it, also when this VM has refused its certificate.
why_refused_under_tls(Node, Deadline) ->
    case {remora_port:refusal(), remora_time:left(Deadline)} of
        {none, 0} -> why_unreachable(Node, {tls, Node, <<"its log says whether a certificate or the cookie was refused">>});
        {none, _} -> receive after ?COMES_PAUSE_MS -> why_refused_under_tls(Node, Deadline) end;
        {bad_cookie, _} -> {cookie_mismatch, Node};
        {Text, _} -> {tls, Node, Text}
    end.

hello(Node, Deadline, Timeout) ->
    case remora_door:call_node(Node, remora_door:hello(), remora_time:left(Deadline)) of
        {ok, {ok, #{protocol := ?PROTOCOL, owner := false}}} -> {error, {companion, {not_owner, Node}}};
        {ok, {ok, #{protocol := ?PROTOCOL, version := Version, creation := Creation} = Said}}
          when is_binary(Version), is_integer(Creation) ->
            case remora_release:is_supported(Version) of
                true -> {ok, Creation, maps:get(hidden, Said, false)};
                false -> {error, {companion, {too_old, Node}}}
            end;
        {ok, {ok, #{protocol := ?PROTOCOL}}} -> {error, {companion, {no_door, Node}}};
        {ok, {ok, #{protocol := Other}}} -> {error, {companion, {protocol, Other, ?PROTOCOL}}};
        {ok, _} -> {error, {companion, {no_door, Node}}};
        {error, noproc} -> {error, {companion, {no_door, Node}}};
        {error, timeout} -> {error, {companion, {timeout, Timeout}}};
        {error, not_running} -> {error, {companion, {lost, Node, noconnection}}}
    end.

open(Node, Creation, IsHidden, Deadline, #state{line = Line} = State) ->
    Node =:= nonode@nohost orelse greet(Node),
    _ = case remora_services:is_drained() of
            true -> drain_again(Node, Creation, Deadline);
            false -> stays(Node, Deadline, State)
        end,
    use_gateway(IsHidden, Node, Deadline),
    case remora_store:follow(Node, Line, remora_time:left(Deadline)) of
        ok ->
            await_known(Node, Deadline, State),
            ok = remora_state:open(Node, Creation, Line),
            replayed(remora_store:replay(?REPLAY_MS), State);
        {error, _} = Error -> replayed(Error, State)
    end.

%% By default the VM reads 1,460 bytes of a connection each time that it polls, which a busy VM does seldom. The renewal
%% of a lease would then wait for a second behind a burst of other answers.
greet(Node) ->
    _ = net_kernel:setopts(Node, [{buffer, ?READ_BYTES}]),
    ok = remora_vm_end:watch(Node),
    remora_beat:greet(Node).

%% A scope asks only the companions that are connected, so the replay waits for those connections, a while.
use_gateway(IsHidden, Node, Deadline) ->
    remora_state:set_hidden(IsHidden),
    case IsHidden of
        true ->
            _ = [remora_local_sup:set_gateway(none) || {Former, _} <- [remora_state:incarnation()], Former =/= Node],
            remora_local_sup:set_gateway(Node),
            remora_gateway:attach(),
            Within = min(?KNOWN_MS, remora_time:left(Deadline) div 2),
            _ = remora_time:await(fun() -> remora_gateway:awaited(remora_time:left(Deadline)) =:= [] end, Within),
            ok;
        false -> remora_local_sup:set_gateway(none)
    end.

replayed(ok, State) -> {ok, State#state{up = true, pause = ?PAUSE_MS}};
replayed(Failure, #state{node = Node, line = Line}) ->
    remora_line:stop(Line),
    {error, case Failure of
                {refused, Service, {no_socket, _} = Why} -> {Service, Why};
                {refused, Service, Why} -> remora_service_options:problem(Service, Why);
                {error, Reason} -> {companion, {lost, Node, Reason}}
            end}.

%% A new companion drains before it hears of any candidate. The same one says in its snapshot whether it still drains.
drain_again(Node, Creation, Deadline) ->
    case remora_state:incarnation() of
        {Node, Creation} -> remora_services:set_drained(false);
        _ -> remora_door:call_node(Node, remora_door:drain(0), remora_time:left(Deadline))
    end.

%% One that somebody else runs may have drained for the VM that was here before.
stays(Node, Deadline, #state{options = #{binary := {managed_elsewhere, _}}}) ->
    remora_state:was_live() orelse remora_door:call_node(Node, remora_door:undrain(), remora_time:left(Deadline));
stays(_Node, _Deadline, _State) -> ok.

%% Not hidden ones, which take no part in it; and a VM with connect_all false takes none itself.
await_known(Node, Deadline, #state{options = #{start_timeout := Timeout}}) ->
    Nodes = case application:get_env(kernel, connect_all) of
                {ok, false} -> [];
                _ -> nodes()
            end,
    case remora_state:was_live() of
        true -> await_known([N || N <- Nodes, N =:= Node], min(Deadline, remora_time:deadline(?KNOWN_MS)));
        false -> await_known(Nodes, min(Deadline, remora_time:deadline(Timeout div 2)))
    end.

await_known([], _Deadline) -> ok;
await_known(Nodes, Deadline) ->
    case [Node || Node <- Nodes -- remora_global:known_nodes(), lists:member(Node, nodes())] of
        [] -> ok;
        Unknown ->
            case remora_time:left(Deadline) of
                0 -> remora_log:own(notice, "global has not exchanged names with ~0tp yet", [Unknown]);
                Left -> receive after min(Left, length(Unknown) * ?KNOWN_PAUSE_MS) -> await_known(Unknown, Deadline) end
            end
    end.
