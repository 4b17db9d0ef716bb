%%% @doc The connection to the companion: notices when it comes and goes, and tells a new one what this VM wants of it.
%%%
%%%   reach    the node answers to the distribution
%%%   hello    what it is; another protocol than ours is refused
%%%   sync     remora_mirror asks for its stream
%%%   known    this VM's `global' has exchanged names with the companion's, and at the first start with all nodes that are
%%%            connected: a process that registers a name as soon as we are up is told `no' when the cluster has it,
%%%            instead of meeting it later. Waited for, a while
%%%   open     the next epoch: an intent that was written before this is replayed, a later writer sees it
%%%   replay   scopes and memberships, then names; those that need a lock round of the cluster are waited for, a while
%%%   live     the mirror has what the replay did: callers reach the companion, reads are answered
%%%
%%% A program of our own that ends takes this process along (rest_for_one): it begins anew beside a new one. One that was
%%% there and cannot be reached is asked again and again, with longer pauses; a program of our own that stays out of reach
%%% for its start_timeout is replaced. While this VM is no node (remora_cluster:stop_node/0) there is nobody to ask.
%%%
%%% A cast {reconcile, What, Pids} makes intents and companion say the same of one thing: remora_write:what/0 has when. It waits
%%% a moment, so that many have one question. Another caller may have its yes, and not have noted it yet: so what was changed
%%% is looked at again, a few times.
%%% @private
-module(remora_server).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(PROTOCOL, 2).
-define(BATCH, 16_384).              % requests of one message; the door takes 65,536
-define(REPLAY_MS, 60_000).          % for an answer to one of them
-define(NAMES_MS, 2_000).            % so long the start waits for lock rounds
-define(KNOWN_MS, 2_000).            % and for global, unless it is the first start: half of its time
-define(KNOWN_PAUSE_MS, 5).          % global tells nobody when it is done: it is asked
-define(SOON_MS, 50).                % for more to set right
-define(AGAIN_MS, 1_000).            % what was not possible is tried again
-define(LOOKS_MAX, 5).               % at what has changed each time
-define(COMES_PAUSE_MS, 10).
-define(REFUSAL_MS, 1_000).          % for the companion to log why a handshake failed
-define(PAUSE_MS, 100).              % before the first reconnection; doubles
-define(PAUSE_MAX_MS, 5_000).

-type pids() :: #{pid() => []}.
-type batch() :: {gen_server:request_id(), [remora_replay:step()]}.

-record(state, {
    options :: remora_options:options(),
    node :: node() | undefined,
    line :: pid() | undefined,
    up = false :: boolean(),
    pause = ?PAUSE_MS :: pos_integer(),
    %% So long a program of ours may be out of reach while it runs.
    give_up = infinity :: remora_time:deadline(),
    %% Batches whose answers are still to come.
    open = [] :: [batch()],
    %% To set right when the companion is there again, or after a while, and how often each was; whether it answered last.
    later = #{} :: #{remora_write:what() => {pids(), Looks :: non_neg_integer()}},
    again :: reference() | undefined,
    answers = true :: boolean()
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
handle_cast({reconcile, What, Pids}, State) ->
    {noreply, later(What, {maps:from_keys(Pids, []), 0}, ?SOON_MS, State)};
handle_cast(_Other, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({'EXIT', Line, _}, #state{line = Line, up = true} = State) ->
    remora_state:lost(), % the line said so itself, but perhaps before live/0
    _ = remora_mirror:reset(),
    {noreply, pause(patient(State#state{line = undefined, up = false, open = []}))};
handle_info(connect, #state{up = false} = State) ->
    remora_presence:down(connection_lost),
    case connect(State) of
        {ok, Next} -> {noreply, Next};
        {error, not_distributed} -> {noreply, pause(patient(State))};
        {error, Reason} ->
            remora_log:own(info, "~ts", [remora_error:format(Reason)]),
            remora_time:left(State#state.give_up) =:= 0 andalso remora_port:replace(Reason),
            {noreply, pause(State)}
    end;
handle_info({set_right, Again}, #state{again = Again, later = Later, up = Up} = State) ->
    Next = State#state{again = undefined},
    {noreply, case Up of
                  true -> maps:fold(fun right/3, Next#state{later = #{}, answers = true}, Later);
                  false -> Next % go_live/5 sees to it
              end};
handle_info({again, Rows}, #state{up = true, node = Node, open = Open} = State) ->
    [remora_write:differs({members, Scope, Group}, [Pid]) || {{member, Scope, _, Group, Pid}, _} <- Rows],
    Still = [Row || Row <- Rows, element(1, element(1, Row)) =/= member, remora_intents:find(element(1, Row)) =:= [Row]],
    {Starts, Then, Names} = remora_replay:plan(Still),
    {noreply, State#state{open = Open ++ send(Node, Starts ++ Then ++ Names)}};
handle_info(Message, #state{open = Open} = State) ->
    {noreply, State#state{open = answered(Message, Open)}}.

-spec terminate(term(), #state{}) -> ok.
terminate(shutdown, _State) -> remora_state:lost(); % remora_port or remora_sup tell why
terminate(_Reason, _State) -> remora_presence:down(shim_restarted).

%% `global' may end a connection that has just begun, as it draws its partitions: that is no reason for a start to fail.
connect_until(State, Deadline) ->
    case {connect(State), remora_time:left(Deadline)} of
        {{error, {companion, {lost, _, _}}}, Left} when Left > 0 ->
            receive after min(?PAUSE_MS, Left) -> connect_until(State, Deadline) end;
        {Result, _} -> Result
    end.

%% From now on a program of ours has its whole time to be reached.
patient(#state{options = #{start_timeout := Timeout}} = State) -> State#state{give_up = remora_time:deadline(Timeout)}.

pause(#state{pause = Pause} = State) ->
    _ = erlang:send_after(Pause, self(), connect),
    State#state{pause = min(2 * Pause, ?PAUSE_MAX_MS)}.

%% ---- a companion appears --------------------------------------------------------------------------------------------

connect(State) ->
    case is_alive() of
        true -> connect_node(State);
        false -> {error, not_distributed}
    end.

connect_node(#state{options = #{start_timeout := Timeout} = Options} = State) ->
    Node = node_of(Options),
    Deadline = remora_time:deadline(Timeout),
    case reach(Node, Deadline, Timeout) of
        {ok, Line} ->
            case hello(Node, Deadline, Timeout) of
                {ok, Creation} -> open(Node, Creation, Deadline, State#state{node = Node, line = Line});
                {error, _} = Error -> remora_line:stop(Line), Error
            end;
        {error, _} = Error -> Error
    end.

node_of(#{binary := {managed_elsewhere, Node}}) -> Node;
node_of(#{companion := Node}) -> Node.

%% A VM cannot dial a node of its own host in all cases (remora_link:finds/1). Then the companion dials the VM.
reach(Node, Deadline, Timeout) ->
    case remora_link:finds(Node) orelse remora_port:invite() =:= error of
        true -> dial(Node, Deadline, Timeout);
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
    case remora_vm_tls:is_used() of
        true -> why_refused_under_tls(Node, remora_time:deadline(?REFUSAL_MS));
        false -> why_unreachable(Node, {cookie_mismatch, Node})
    end.

why_unreachable(Node, IfItListens) ->
    case remora_link:why_not(Node) of
        handshake_closed -> IfItListens;
        _ -> {unreachable, Node}
    end.

%% OTP does not say why a handshake failed. The companion logs it, also when this VM has refused its certificate.
why_refused_under_tls(Node, Deadline) ->
    case {remora_port:refusal(), remora_time:left(Deadline)} of
        {none, 0} -> why_unreachable(Node, {tls, Node, <<"its log says whether a certificate or the cookie was refused">>});
        {none, _} -> receive after ?COMES_PAUSE_MS -> why_refused_under_tls(Node, Deadline) end;
        {Text, _} ->
            case string:find(Text, "its cookie is not ours") of
                nomatch -> {tls, Node, Text};
                _ -> {cookie_mismatch, Node}
            end
    end.

hello(Node, Deadline, Timeout) ->
    case remora_door:call_node(Node, remora_door:hello(), remora_time:left(Deadline)) of
        {ok, {ok, #{protocol := ?PROTOCOL, owner := false}}} -> {error, {companion, {not_owner, Node}}};
        {ok, {ok, #{protocol := ?PROTOCOL, creation := Creation}}} when is_integer(Creation) -> {ok, Creation};
        {ok, {ok, #{protocol := Other}}} -> {error, {companion, {protocol, Other, ?PROTOCOL}}};
        {ok, _} -> {error, {companion, {no_door, Node}}};
        {error, noproc} -> {error, {companion, {no_door, Node}}};
        {error, timeout} -> {error, {companion, {timeout, Timeout}}};
        {error, not_running} -> {error, {companion, {lost, Node, noconnection}}}
    end.

open(Node, Creation, Deadline, #state{line = Line} = State) ->
    remora_beat:greet(Node),
    _ = stays(Node, Deadline, State),
    remora_scopes:restoring(true),
    case remora_mirror:sync(Node, remora_time:left(Deadline)) of
        ok ->
            await_known(Node, Deadline, State),
            replay(remora_state:open(Node, Creation, Line), Node, State);
        {error, Reason} -> lost(Reason, State)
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
    case Nodes -- gen_server:call(global_name_server, get_known, infinity) of
        [] -> ok;
        Unknown ->
            case remora_time:left(Deadline) of
                0 -> remora_log:own(notice, "global has not exchanged names with ~0tp yet", [Unknown]);
                _ -> receive after ?KNOWN_PAUSE_MS -> await_known(Unknown, Deadline) end
            end
    end.

%% It answered, and then not any more.
lost(Reason, #state{node = Node, line = Line}) ->
    remora_line:stop(Line),
    _ = remora_mirror:reset(),
    {error, {companion, {lost, Node, Reason}}}.

%% ---- replay ---------------------------------------------------------------------------------------------------------

%% The one that we had, after a crash of our own or a broken connection, may still have memberships: a second join would
%% be a second membership.
replay(new, Node, State) -> replay_rows(remora_intents:all(), Node, State);
replay(same, Node, State) ->
    Rows = remora_intents:all(),
    Questions = remora_replay:questions(Rows),
    case ask_all(Node, batches(Questions), 0, []) of
        {ok, _, Answered} -> replay_rows(remora_replay:missing(Rows, Answered), Node, State);
        {error, Reason} -> lost(Reason, State)
    end.

replay_rows(Rows, Node, State) ->
    {Starts, Then, Names} = remora_replay:plan(Rows),
    Deadline = remora_time:deadline(?NAMES_MS),
    case ask_all(Node, batches(Starts) ++ remora_door:parts(Then, ?BATCH), 0, []) of
        {ok, Version, Answered} ->
            lists:foreach(fun(Scope) -> restore(Scope, Node) end, [Scope || {{native, Scope}, _} <- Rows]),
            remora_scopes:restoring(false),
            case wrong_option(Answered) of
                {ok, Problem} -> refused(Problem, State);
                no ->
                    Sent = send(Node, Names),
                    {Reached, AnsweredNames, Open} = await_names(Sent, Deadline, Version),
                    go_live(Reached, Answered ++ AnsweredNames, Open, length(Starts) + length(Then) + length(Names), State)
            end;
        {error, Reason} -> lost(Reason, State)
    end.

%% A native scope gets what living processes have in it, some at a time. Nobody else hears of it before it has all. A companion
%% that goes meanwhile is noticed by its line.
restore(Scope, Node) ->
    Tell = fun(Request) -> remora_door:call_node(Node, Request, ?REPLAY_MS) end,
    _ = remora_scopes:fold_own(Scope, fun(Entries, _) -> Tell(remora_door:restore_native(Scope, Entries)) end, none),
    Tell(remora_door:native_restored(Scope)).

%% Of a start with options for membership or election that cannot be: the start fails. Later it is only logged.
wrong_option(Answered) ->
    Found = [Why || not remora_state:was_live(), {{_Request, [{{service, Service}, _, _}]}, {error, Reason}} <- Answered,
                    Why <- [why_refused(Service, Reason)], Why =/= none],
    case Found of
        [Why | _] -> {ok, Why};
        [] -> no
    end.

why_refused(Service, {option, _, _} = Reason) -> remora_service_options:problem(Service, Reason);
why_refused(Service, {no_socket, Text}) when is_binary(Text) -> {Service, {no_socket, Text}};
why_refused(_, _) -> none.

refused(Problem, #state{line = Line}) ->
    remora_line:stop(Line),
    _ = remora_mirror:reset(),
    {error, Problem}.

send(Node, Steps) -> [{gen_server:send_request({remora, Node}, request(Batch)), Batch} || Batch <- remora_door:parts(Steps, ?BATCH)].

%% A batch without a request still says at which version the companion is.
batches([]) -> [[]];
batches(Steps) -> remora_door:parts(Steps, ?BATCH).

request(Batch) -> remora_door:batch([Request || {Request, _} <- Batch]).

ask_all(_Node, [], Version, Answered) -> {ok, Version, lists:append(Answered)};
ask_all(Node, [Batch | Rest], _Before, Answered) ->
    case remora_door:call_node(Node, request(Batch), ?REPLAY_MS) of
        {ok, {Version, Answers}} when is_integer(Version), length(Answers) =:= length(Batch) ->
            ask_all(Node, Rest, Version, [lists:zip(Batch, Answers) | Answered]);
        {ok, Other} -> {error, {unexpected, Other}};
        {error, _} = Error -> Error
    end.

await_names([], _Deadline, Version) -> {Version, [], []};
await_names([{Request, Batch} = Sent | Rest], Deadline, Version) ->
    case gen_server:wait_response(Request, remora_time:left(Deadline)) of
        {reply, {Reached, Answers}} when is_integer(Reached), length(Answers) =:= length(Batch) ->
            {Last, Answered, Open} = await_names(Rest, Deadline, max(Version, Reached)),
            {Last, lists:zip(Batch, Answers) ++ Answered, Open};
        timeout -> {Version, [], [Sent | Rest]};
        _ -> await_names(Rest, Deadline, Version) % it is gone, and the line with it
    end.

go_live(Version, Answered, Open, Count, State) ->
    case remora_mirror:live(Version, State#state.line, ?REPLAY_MS) of
        ok ->
            Count > 0 andalso remora_log:own(info, "the companion ~ts was told again: ~b requests",
                                             [State#state.node, Count]),
            settle(Answered),
            Again = make_ref(),
            self() ! {set_right, Again},
            {ok, State#state{up = true, pause = ?PAUSE_MS, open = Open, again = Again}};
        {error, Reason} -> lost(Reason, State)
    end.

%% Names that took longer than the start would wait.
answered(Message, Open) ->
    lists:filter(fun({Request, Batch}) ->
                     case gen_server:check_response(Message, Request) of
                         no_reply -> true;
                         {reply, {Version, Answers}} when length(Answers) =:= length(Batch) ->
                             ok = remora_mirror:await({remora_state:epoch(), Version}, remora_state:call_timeout()),
                             settle(lists:zip(Batch, Answers)),
                             false;
                         _ -> false
                     end
                 end, Open).

settle(Answered) ->
    Rows = [{Row, remora_replay:outcome(Row, Answer)}
            || {{_Request, Rows}, Answer} <- Answered, Row <- Rows],
    lists:foreach(fun settle_row/1, Rows),
    case [Row || {Row, again} <- Rows] of
        [] -> ok;
        Again ->
            remora_log:own(notice, "~b requests of a replay were not possible yet; they are tried again in ~b ms",
                           [length(Again), ?AGAIN_MS]),
            _ = erlang:send_after(?AGAIN_MS, self(), {again, Again}),
            ok
    end.

settle_row({{{member, _, _, _, _}, Count} = Row, ok}) when Count < 0 -> remora_intents:forget(Row); % it was no member there
settle_row({_Row, ok}) -> ok;
settle_row({_Row, again}) -> ok;
settle_row({{{name, _, Name}, Pid, _, _} = Row, {lost, Holder}}) ->
    remora_log:own(warning, "the name ~tp of ~p belongs to ~p, which registered it while the companion was away",
                   [Name, Pid, Holder]),
    remora_intents:forget(Row),
    remora_subscriptions:event({name_lost, Name, Holder});
settle_row({{{member, Scope, _, Group, Pid} = Key, _}, {refused, Reason}}) ->
    remora_log:own(warning, "the companion refuses ~p as member of ~tp in the scope ~ts: ~tp",
                   [Pid, Group, Scope, Reason]),
    lists:foreach(fun remora_intents:forget/1, remora_intents:find(Key)), % its count may be another one
    remora_subscriptions:event({membership_lost, Scope, Group, Pid});
settle_row({{{name, _, Name}, Pid, _, _} = Row, {refused, Reason}}) ->
    remora_log:own(warning, "the companion refuses the name ~tp of ~p: ~tp", [Name, Pid, Reason]),
    remora_intents:forget(Row),
    remora_subscriptions:event({name_lost, Name, none});
settle_row({{{service, Service}, _, _}, {refused, Reason}}) ->
    remora_log:own(warning, "the companion does not start ~ts: ~ts", [Service, remora_error:format(Reason)]);
settle_row({{{campaign, Name, Pid}, _} = Row, {refused, Reason}}) ->
    remora_log:own(warning, "the companion does not let ~p campaign for ~ts any more: ~ts",
                   [Pid, Name, remora_error:format(Reason)]),
    remora_intents:forget(Row);
settle_row({{{native, Scope}, _}, {refused, Reason}}) ->
    remora_log:own(warning, "the companion does not start the native scope ~ts: ~0tp", [Scope, Reason]);
settle_row({{{scope, Scope}}, {refused, Reason}}) ->
    remora_log:own(warning, "the companion does not start the scope ~ts: ~tp", [Scope, Reason]).

%% ---- one thing ------------------------------------------------------------------------------------------------------

%% Once the companion does not answer, the others are not asked for: each would take the whole time of a call.
right(What, Found, #state{answers = false} = State) -> later(What, Found, ?AGAIN_MS, State);
right(What, {Pids, Looks} = Found, State) ->
    try set_right(What, Pids) of
        right -> State;
        {changed, _} when Looks =:= ?LOOKS_MAX -> State;
        {changed, Next} -> later(What, {Next, Looks + 1}, ?AGAIN_MS, State);
        no_answer -> later(What, Found, ?AGAIN_MS, State#state{answers = false})
    catch error:system_limit -> State % a group that nothing can be asked about
    end.

later(What, Found, Ms, #state{again = undefined} = State) ->
    Again = make_ref(),
    _ = erlang:send_after(Ms, self(), {set_right, Again}),
    later(What, Found, Ms, State#state{again = Again});
later(What, Found, _, #state{later = Later} = State) ->
    State#state{later = maps:update_with(What, fun(Before) -> both(Before, Found) end, Found, Later)}.

both({Before, Looks}, {Pids, More}) -> {maps:merge(Before, Pids), min(Looks, More)}.

%% Of a name: the processes that had it.
set_right({name, _, Name} = Key, Had) ->
    case {remora_intents:find_name(Name), remora_door:call(remora_door:whereis_name(Name))} of
        {{ok, Pid, _}, {ok, Pid}} -> right;
        {{ok, Pid, Policy}, {ok, _}} -> changed(step(remora_door:register_name(Name, Pid, Policy), [Key]), Had#{Pid => []});
        {none, {ok, Pid}} when is_map_key(Pid, Had) -> changed(step(remora_door:unregister_name(Name), [Key]), Had);
        {none, {ok, _}} -> right;
        {_, {error, _}} -> no_answer
    end;
set_right({members, Scope, Group}, Asked) ->
    Keys = fun(Pids) -> [remora_intents:member_key(Scope, Group, Pid) || Pid <- lists:usort(Pids)] end,
    case members(Scope, Group, Asked) of
        {ok, Have} ->
            Wanted = asked(remora_intents:local_members(Scope, Group), Asked),
            case {Wanted -- Have, Have -- Wanted} of
                {[], []} -> right;
                {[], More} -> changed(step(remora_door:leave(Scope, Group, More), Keys(More)), Asked);
                {Missing, _} -> changed(step(remora_door:join(Scope, Group, Missing), Keys(Missing)), Asked) % and then the others
            end;
        {refused, Answer} -> settle_now(Keys(maps:keys(Asked)), Answer);
        no_answer -> no_answer
    end;
%% Another companion has only what the intents say.
set_right({noted_members, Epoch, Scope, Group}, Asked) ->
    case Epoch =:= remora_state:epoch() andalso members(Scope, Group, Asked) of
        {ok, Have} ->
            case remora_intents:follow(Scope, Group, maps:keys(Asked), Have) of
                same -> right;
                changed -> {changed, Asked}
            end;
        no_answer -> no_answer;
        _ -> right
    end;
set_right({scope, Scope} = Key, _Pids) ->
    Request = case remora_intents:find(Key) of
                  [_] -> remora_door:start_scope(Scope);
                  [] -> remora_door:stop_scope(Scope)
              end,
    step(Request, [Key]);
set_right({native, Scope} = Key, _Pids) ->
    case remora_intents:find(Key) of
        [{_, Options}] -> step(remora_door:start_native(Scope, Options), [Key]);
        [] -> step(remora_door:stop_native(Scope), [Key])
    end;
set_right({service, Service} = Key, _Pids) ->
    Request = case remora_intents:find(Key) of
                  [{_, Options, _}] -> remora_door:start_service(Service, Options);
                  [] -> remora_door:stop_service(Service)
              end,
    step(Request, [Key]);
set_right({campaign, Name, Pid} = Key, _Pids) ->
    Request = case remora_intents:find(Key) of
                  [_] -> remora_door:campaign(Name, Pid);
                  [] -> remora_door:resign_name(Name, Pid)
              end,
    step(Request, [Key]).

members(Scope, Group, Asked) ->
    case remora_door:call(remora_door:get_local_members(Scope, Group)) of
        {ok, Members} when is_list(Members) -> {ok, asked(Members, Asked)};
        {ok, Answer} -> {refused, Answer};
        {error, _} -> no_answer
    end.

asked(Pids, Asked) -> [Pid || Pid <- Pids, is_map_key(Pid, Asked)].

changed(right, Pids) -> {changed, Pids};
changed(no_answer, _) -> no_answer.

step(Request, Keys) ->
    case remora_write:ask(Request) of
        {ok, Answer, _} -> settle_now(Keys, Answer);
        {error, _} -> no_answer
    end.

settle_now(Keys, Answer) ->
    settle([{{none, [Row]}, Answer} || Key <- Keys, Row <- remora_intents:find(Key)]),
    right.
