%%% @doc The only process that writes the tables. It carries out this VM's writes as remora_replication_log decides
%%% them, and applies the companion's stream (remora_mirror). The companion's answers arrive here after the changes that
%%% they caused, so a caller can read whatever its answer mentions.
%%%
%%% It never waits for the companion, nor for `global' or `pg', which linked processes call for it. After a crash it
%%% rebuilds its state from the tables, which outlive it.
%%% @private
-module(remora_store).
-behaviour(gen_server).

-export([start_link/0]).
-export([write/1, write/2, write_all/2, flush/1, call_after_writes/2]).
%% For remora_barrier.
-export([note_unseen/1, unseen_writes/0, unseen_writes/1, set_unseen_writes/1]).
-export([await/3, subscribe/2]).
%% For remora_server.
-export([follow/3, replay/1]).
%% For remora_member_poll.
-export([settle_members/2]).
%% For remora_kept_poll.
-export([forget_kept/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).

-include("remora_store.hrl").

%% Every write calls these.
-compile({inline, [unseen_writes/0, set_unseen_writes/1, accept/4, reply/2]}).

-type answer() :: {ok, Answer :: term()} | remora_door:failure().
-type version() :: {Epoch :: non_neg_integer(), non_neg_integer()}.
%% A batch is in the tables first, and its name events are sent afterwards.
-type progress() :: tables | name_events.
%% The scopes that a process has written lately, when it last did, and the nodes that it has waited
%% for since.
-type unseen() :: {ordsets:ordset(remora_local_entries:scope()), AtUs :: integer(), Seen :: [node()]}.
-export_type([answer/0, version/0, progress/0, unseen/0]).

%% A write of write_all/2 is answered by its number in the part.
-type writer() :: gen_server:from() | {part, Alias :: reference(), Number :: pos_integer()}.
-type numbered() :: [{Number :: pos_integer(), answer()}].

-record(link, {
    %% It tags the answers and timers of this connection.
    id :: reference(),
    %% The companion, and the process that ends with the connection to it.
    node :: node(),
    line :: pid(),
    %% remora_server, while it waits for the stream, for the replay, or for readers to get the new tables.
    server = none :: {stream | replay | swap, gen_server:from()} | none,
    %% The start has waited long enough for the global names.
    names_due = false :: boolean(),
    %% What the connection has not taken yet.
    outbox = queue:new() :: queue:queue({Tag :: term(), remora_door:request()}),
    %% Answers wait here while the mirror fills a gap, newest first.
    deferred = none :: none | [remora_replication_log:event()]
}).
-record(state, {
    %% This VM's writes.
    log :: remora_replication_log:log(),
    %% The companion's stream.
    mirror = remora_mirror:new() :: remora_mirror:mirror(),
    %% The connection to the companion.
    link = none :: #link{} | none,
    %% What subscribers of cluster features were last notified of.
    features :: remora_news:features(),
    name_news = remora_name_news:new() :: remora_name_news:held(),
    %% The callers of await/3.
    awaiting = [] :: [{version(), gen_server:from()}],
    %% The process that writes to this VM's `global'.
    global :: pid(),
    %% The one that writes to its `pg', which exists only with a hidden companion.
    pg = none :: pid() | none,
    %% These holders have been removed, and the news of their exits is still in the mailbox.
    removed = #{} :: #{Monitor :: reference() => pid()}
}).

-define(TICK_MS, 1_000).
-define(PAUSE_MS, 5).
-define(NAMES_MS, 2_000).     % A start waits this long for the companion to confirm this VM's global names.
-define(RECONNECT_MS, 1_000). % A companion that ended its scopes because it shuts down is gone by then.
-define(ENDED_MAX, 10_000).
-define(AT_ONCE, 4_096).
-define(HEAP_WORDS, 46_000).  % A full message of the stream fits, so that a burst needs few collections.
-define(UNSEEN_MS, 5_000).    % After this long, other nodes are taken to have a write.
-define(UNSEEN, {?MODULE, unseen}).
-define(TIME_MAX, 1 bsl 59).  % No clock gives a greater stamp. Skipping those early avoids arithmetic on big integers.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{spawn_opt, [{min_heap_size, ?HEAP_WORDS}]}]).

%% ---- In the caller --------------------------------------------------------------------------------------------------

-spec write(remora_replication_log:write()) -> answer().
write(Write) -> write(Write, remora_state:call_timeout()).

%% @doc `ready' changes nothing, and waits until there is a companion.
-spec write(remora_replication_log:write(), timeout()) -> answer().
write(Write, Timeout) ->
    Answer = call({write, Write, remora_time:deadline(Timeout)}, Timeout),
    conclude(Write, Answer).

%% @doc Answers are in the order of the writes. Each part gets the timeout that the function returns then; after a part
%% with a failure, the rest fail in the same way without being tried.
-spec write_all([remora_replication_log:write()], fun(() -> timeout())) -> [answer()].
write_all(Writes, TimeoutOfPart) ->
    {Answers, _} = lists:mapfoldl(fun(Part, false) ->
                                          Answered = write_part(Part, remora_time:deadline(TimeoutOfPart())),
                                          {lists:zipwith(fun conclude/2, Part, Answered),
                                           lists:keyfind(error, 1, Answered)};
                                     (Part, Failure) -> {[Failure || _ <- Part], Failure}
                                  end, false, remora_door:parts(Writes, ?AT_ONCE)),
    lists:append(Answers).

%% All answers carry one new reference, so `receive' skips the messages that were there before.
-spec write_part([remora_replication_log:write()], remora_time:deadline()) -> [answer()].
write_part(Writes, Deadline) ->
    Alias = monitor(process, ?MODULE, [{alias, demonitor}]),
    gen_server:cast(?MODULE, {write_part, Alias, Writes, Deadline}),
    Count = length(Writes),
    {Answered, Failure} = await_answers(Alias, Count, Deadline, []),
    true = demonitor(Alias, [flush]),
    All = case Failure of
              none -> Answered;
              {error, _} -> take_answers(Alias, Answered)
          end,
    tuple_to_list(erlang:make_tuple(Count, Failure, All)).

%% Also returns the failure of the writes that have no answer.
-spec await_answers(reference(), Left :: non_neg_integer(), remora_time:deadline(), numbered()) ->
          {numbered(), {error, timeout | not_running} | none}.
await_answers(_Alias, 0, _Deadline, Answered) ->
    {Answered, none};
await_answers(Alias, Left, Deadline, Answered) ->
    receive
        {Alias, Number, Answer} -> await_answers(Alias, Left - 1, Deadline, [{Number, Answer} | Answered]);
        {'DOWN', Alias, process, _, _} -> {Answered, {error, not_running}}
    after remora_time:left(Deadline) ->
        {Answered, {error, timeout}}
    end.

%% Answers may have arrived between the timeout and the end of the alias.
-spec take_answers(reference(), numbered()) -> numbered().
take_answers(Alias, Answered) ->
    receive {Alias, Number, Answer} -> take_answers(Alias, [{Number, Answer} | Answered])
    after 0 -> Answered
    end.

%% The caller reports its timeout, so that the store needs no timer for each write.
conclude(Write, {error, timeout} = Answer) ->
    gen_server:cast(?MODULE, {timed_out, Write}),
    Answer;
conclude(Write, Answer) -> note_unseen(Write, Answer).

note_unseen(#put{scope = Scope}, {ok, ok}) -> {ok, note_unseen({scope, Scope})};
note_unseen(#drop{scope = Scope}, {ok, ok}) -> {ok, note_unseen({scope, Scope})};
note_unseen({Change, Scope, _, _}, {ok, ok}) when Change =:= join; Change =:= leave ->
    {ok, note_unseen({pg_scope, Scope})};
note_unseen(_Write, Answer) -> Answer.

%% @doc Records in the caller's dictionary that it has written to this scope.
-spec note_unseen(remora_local_entries:scope()) -> ok.
note_unseen(Scope) ->
    Earlier = case unseen_writes() of
                  {Scopes, _, _} -> Scopes;
                  none -> []
              end,
    set_unseen_writes({ordsets:add_element(Scope, Earlier), erlang:monotonic_time(microsecond), []}).

%% @doc The caller's writes that other nodes may not have yet.
-spec unseen_writes() -> unseen() | none.
unseen_writes() ->
    case get(?UNSEEN) of
        undefined ->
            none;
        {_, At, _} = Unseen ->
            case remora_time:left(At div 1_000 + ?UNSEEN_MS) of
                0 -> _ = erase(?UNSEEN), none;
                _ -> Unseen
            end
    end.

%% @doc The last writes of another local process, however old they are.
-spec unseen_writes(pid()) -> unseen() | none.
unseen_writes(Pid) ->
    case process_info(Pid, dictionary) of
        {dictionary, Entries} -> proplists:get_value(?UNSEEN, Entries, none);
        undefined -> none
    end.

-spec set_unseen_writes(unseen()) -> ok.
set_unseen_writes(Unseen) ->
    _ = put(?UNSEEN, Unseen),
    ok.

%% @doc Returns when the companion has all earlier writes, or there is none.
-spec flush(timeout()) -> ok | remora_door:failure().
flush(Timeout) ->
    case remora_state:has_backlog() andalso write(flush, Timeout) of
        {error, _} = Error -> Error;
        _ -> ok
    end.

%% @doc A call to the companion that sees all earlier writes.
-spec call_after_writes(remora_door:request(), timeout()) -> answer().
call_after_writes(Request, Timeout) ->
    case remora_state:has_backlog() of
        false -> remora_door:call(Request, Timeout);
        true ->
            Deadline = remora_time:deadline(Timeout),
            case flush(Timeout) of
                ok -> remora_door:call(Request, remora_time:left(Deadline));
                {error, _} = Error -> Error
            end
    end.

%% @doc Until a version of the stream has got that far, or its companion is gone, or the time is over.
-spec await(progress(), version(), timeout()) -> ok.
await(Progress, Version, Timeout) ->
    _ = is_reached(Progress, Version) orelse call({await, Version}, Timeout),
    ok.

-spec is_reached(progress(), version()) -> boolean().
is_reached(Progress, {Epoch, Version}) -> Epoch =/= remora_state:epoch() orelse version_of(Progress) >= Version.

-spec version_of(progress()) -> non_neg_integer().
version_of(tables) -> remora_state:version();
version_of(name_events) -> remora_state:notified_version().

%% @doc There is no timeout: a caller that gave up would stay subscribed, without a reference to unsubscribe with.
-spec subscribe(remora_subscriptions:topic(), pid()) -> {ok, reference(), Now :: term()} | {error, term()}.
subscribe(Topic, Pid) -> call({subscribe, {Topic, remora_subscriptions:new_ref(), Pid}}, infinity).

%% @doc Asks the companion for its stream. The connection ends with Line, and Line ends with this process.
-spec follow(node(), Line :: pid(), timeout()) -> ok | {error, term()}.
follow(Node, Line, Timeout) -> call({follow, Node, Line}, Timeout).

%% @doc Returns when the companion has what this VM holds, and callers can reach it. A refusal fails only the first
%% start.
-spec replay(timeout()) -> ok | {refused, membership | election, Why :: term()} | {error, term()}.
replay(Timeout) ->
    {Companion, _} = remora_state:incarnation(),
    Shares = remora_state:is_hidden() orelse remora_state:is_standalone() orelse remora_global:joins(Companion),
    %% A companion that `global' has dropped again says nothing about this VM.
    _ = (Shares orelse lists:member(Companion, nodes(connected))) andalso remora_state:set_shares_global(Shares),
    _ = Shares andalso not remora_state:was_live() andalso await_names_of_sidecar(Companion),
    call({replay, remora_state:shares_global()}, Timeout).

%% A sidecar may have the cluster's names already, but lookups read this VM's `global'.
await_names_of_sidecar(Companion) ->
    IsReadable = fun() ->
                     is_pid(whereis(remora_port)) orelse not lists:member(Companion, nodes())
                         orelse lists:member(Companion, remora_global:known_nodes())
                 end,
    remora_time:await_by_clock(IsReadable, ?NAMES_MS).

%% @doc Returns when the tables have the members that unheard nodes have listed. The result is the time that the
%% store has spent on it, without the wait in its mailbox.
-spec settle_members(#{node() => remora_unheard:answer()}, Gone :: [node()]) -> Us :: integer().
settle_members(Answers, Gone) ->
    case call({settle_members, Answers, Gone}, infinity) of
        {ok, Us} -> Us;
        {error, _} -> 0
    end.

%% @doc These kept members of native scopes have left, and get no more broadcasts.
-spec forget_kept([remora_scopes:member()]) -> ok.
forget_kept(Members) ->
    _ = call({forget_kept, Members}, infinity),
    ok.

%% A request that found no process was not carried out, so it is safe to repeat while the supervisor restarts this one.
call(Request, Timeout) ->
    try remora_trace:keep_token(fun() -> gen_server:call(?MODULE, Request, Timeout) end)
    catch
        exit:{timeout, {gen_server, call, _}} -> {error, timeout};
        exit:{noproc, {gen_server, call, _}} ->
            case remora_state:is_running() andalso whereis(remora_sup) =/= undefined of
                true when Timeout =:= infinity -> receive after ?PAUSE_MS -> call(Request, Timeout) end;
                true when Timeout > ?PAUSE_MS -> receive after ?PAUSE_MS -> call(Request, Timeout - ?PAUSE_MS) end;
                _ -> {error, not_running}
            end;
        exit:{_, {gen_server, call, _}} -> {error, not_running}
    end.

%% ---- The process ----------------------------------------------------------------------------------------------------

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(trap_exit, true),
    remora_log_filter:add(),
    ok = net_kernel:monitor_nodes(true, [nodedown_reason]),
    remora_presence:down(mirror_restarted),
    remora_state:set_backlog(false),
    _ = remora_time:send_on_grid(?TICK_MS, tick),
    {Effects, Log} = remora_replication_log:new(remora_rows:stored(), remora_replication_log:limits()),
    Loaded = #state{log = Log, features = remora_news:features(), global = remora_global_writer:start_link()},
    %% The writer undoes a registration that `global' completes after the application has stopped.
    ok = remora_linger:outlive_application(Loaded#state.global),
    State = use_vm(remora_pg:is_in_use(), carry_out(Effects, [], Loaded)),
    case remora_state:incarnation() of
        {Node, _} -> {ok, publish(remora_mirror:clear(Node, State#state.mirror), State)};
        none -> {ok, State}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({write, Write, Deadline}, From, State) -> {noreply, accept(From, Write, Deadline, State)};
handle_call({await, Version}, From, #state{awaiting = Awaiting} = State) ->
    {noreply, answer_awaiting(State#state{awaiting = [{Version, From} | Awaiting]})};
handle_call({subscribe, Subscription}, _From, #state{features = Before} = State) ->
    case remora_state:is_running() andalso remora_news:subscribe(Subscription, Before) of
        {Answer, Features} -> {reply, Answer, State#state{features = Features}};
        false -> {reply, {error, not_running}, State}
    end;
handle_call({settle_members, Answers, Gone}, _From, State) ->
    {Us, Settled} = timer:tc(fun() -> tell(remora_mirror:settle(Answers, Gone), State) end),
    {reply, {ok, Us}, Settled};
handle_call({forget_kept, Members}, _From, State) ->
    {reply, lists:foreach(fun remora_scopes:forget_kept/1, Members), State};
handle_call({follow, Node, Line}, From, State) ->
    Disconnected = follow_visibility(remora_state:is_hidden(), disconnect(State)),
    true = link(Line),
    Link = #link{id = make_ref(), node = Node, line = Line, server = {stream, From}},
    {noreply, ask_for_stream(Disconnected#state{link = Link})};
handle_call({replay, SharesGlobal}, From, #state{link = #link{server = none} = Link} = State) ->
    Replaying = State#state{link = Link#link{server = {replay, From}}},
    {noreply, step({connected, whereis(remora_sup), SharesGlobal}, Replaying)};
handle_call({replay, _}, _From, State) -> {reply, {error, not_running}, State};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({write_part, Alias, Writes, Deadline}, State) ->
    Accept = fun({Number, Write}, Acc) -> accept({part, Alias, Number}, Write, Deadline, Acc) end,
    {noreply, lists:foldl(Accept, State, lists:enumerate(Writes))};
handle_cast({timed_out, _Write} = Event, State) -> {noreply, step(Event, State)};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info(Timer, State) when Timer =:= ship; Timer =:= gathered -> {noreply, step(Timer, State)};
handle_info({{Id, Tag}, Answer}, #state{link = #link{id = Id}} = State) -> {noreply, on_link(Tag, Answer, State)};
handle_info({remora_mirror, _, _, _, Changes} = Message, #state{mirror = Mirror, link = #link{}} = State) ->
    case remora_mirror:received(Message, Mirror) of
        gap -> {noreply, fill_gap(State)};
        Received -> {noreply, publish(Received, observe_stamps(Changes, 0, State))}
    end;
handle_info({holder_ended, Monitor, process, Pid, _}, #state{removed = Removed} = State) ->
    case maps:take(Monitor, Removed) of
        {_, Others} -> {noreply, State#state{removed = Others}};
        error -> {noreply, remove_ended(Pid, State)}
    end;
handle_info({claim_ended, _, _, _} = Event, State) -> {noreply, step(Event, State)};
handle_info(companion_silent, #state{link = #link{node = Node}, pg = none} = State) ->
    ok = remora_mirror:companion_silent(Node),
    {noreply, State};
handle_info({unheard, Node}, State) ->
    ok = remora_unheard:add([Node]),
    {noreply, State};
handle_info({nodeup, Node, _}, State) -> {noreply, tell(remora_mirror:vm_change({nodeup, Node}), State)};
handle_info({nodedown, Node, Info}, State) ->
    {noreply, tell(remora_mirror:vm_change({nodedown, Node, remora_link:down_reason(Info)}), State)};
handle_info({mirror, Timer}, #state{mirror = Mirror} = State) ->
    {noreply, publish(remora_mirror:timer(Timer, Mirror), State)};
handle_info({'EXIT', Line, _}, #state{link = #link{line = Line}} = State) -> {noreply, disconnect(State)};
handle_info({remora_global_writer, Id, Answer}, State) -> {noreply, step({global_answer, Id, Answer}, State)};
handle_info({'EXIT', Writer, Reason}, #state{global = Global, pg = Pg} = State) when Writer =:= Global; Writer =:= Pg ->
    {stop, Reason, State};
handle_info(poll_name_news, #state{name_news = Held} = State) ->
    {noreply, State#state{name_news = remora_name_news:poll(Held)}};
handle_info(tick, State) ->
    _ = remora_time:send_on_grid(?TICK_MS, tick),
    {noreply, step(tick, State)};
handle_info(_Other, State) -> {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(Reason, State) ->
    remora_log_filter:remove(),
    remora_state:lost(),
    case Reason of
        shutdown -> remora_state:stopped(), remora_pg:stop();
        _ -> ok % The next store takes the memberships over.
    end,
    try disconnect(State) of _ -> ok
    catch error:badarg -> ok % The tables are gone.
    end.

%% The state has a key for every entry, which no crash report should print.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(#{state := #state{link = Link}} = Status) -> Status#{state := #{connected => Link =/= none}};
format_status(Status) -> Status.

%% All exits in the mailbox share their events, or each would be a message to every subscriber of its
%% group. A `receive' for each would start at the head. This reads a message once, because the next
%% exit that it has not seen comes after all that it has.
-spec remove_ended(pid(), #state{}) -> #state{}.
remove_ended(First, State) ->
    {messages, Messages} = process_info(self(), messages),
    Exits = [{Monitor, Pid} || {holder_ended, Monitor, process, Pid, _} <- Messages],
    Remove = fun(Pids, Acc) -> step({ended, lists:reverse(Pids)}, Acc) end,
    lists:foldl(Remove, State#state{removed = maps:from_list(Exits)},
                remora_door:parts([First | [Pid || {_, Pid} <- Exits]], ?ENDED_MAX)).

%% ---- Hidden companions ----------------------------------------------------------------------------------------------

%% A sidecar may come back with the other visibility.
follow_visibility(IsHidden, #state{pg = Pg} = State) when IsHidden =:= is_pid(Pg) -> State;
follow_visibility(IsHidden, State) ->
    true = remora_pg:set_in_use(IsHidden),
    remora_pg_rows:set_own_reported(IsHidden),
    use_vm(IsHidden, State).

use_vm(true, State) ->
    Scopes = [Scope || {{pg_scope, Scope}, _} <- remora_rows:desired()],
    {ok, Pg} = remora_pg:start_link(Scopes, remora_pg_rows:own()),
    step({hidden, true}, State#state{pg = Pg});
use_vm(false, #state{pg = none} = State) -> State;
use_vm(false, State) ->
    remora_pg:stop(),
    step({hidden, false}, State#state{pg = none}).

to_pg({Change, _, _, _} = Membership) when Change =:= join; Change =:= leave -> Membership;
to_pg({set, {pg_scope, Scope}, _}) -> {start, Scope};
to_pg({clear, {pg_scope, Scope}}) -> {clear, Scope};
to_pg(_Other) -> none.

%% ---- The log --------------------------------------------------------------------------------------------------------

-spec accept(writer(), remora_replication_log:write(), remora_time:deadline(), #state{}) -> #state{}.
accept(From, Write, Deadline, State) ->
    case remora_state:is_running() of
        true -> step({write, {From, Write, Deadline}}, State);
        false -> reply(From, {error, not_running}), State
    end.

-spec reply(writer(), answer()) -> ok.
reply({part, Alias, Number}, Answer) -> Alias ! {Alias, Number, Answer}, ok;
reply(From, Answer) -> gen_server:reply(From, Answer).

step(Event, #state{log = Before} = State) ->
    {Effects, Log} =
        remora_replication_log:handle(Event, erlang:monotonic_time(millisecond), fun remora_rows:read/1, Before),
    carry_out(Effects, [], State#state{log = Log}).

carry_out([], Again, State) -> lists:foldr(fun step/2, State, Again);
carry_out([{again, Event} | Effects], Again, State) -> carry_out(Effects, [Event | Again], State);
carry_out([Effect | Effects], Again, State) -> carry_out(Effects, Again, perform(Effect, State)).

perform({store, Change}, #state{pg = none} = State) -> tell(remora_rows:store(Change), State);
perform({store, Change}, State) ->
    News = remora_rows:store(Change),
    case to_pg(Change) of
        none -> tell(News, State);
        ForPg -> remora_pg:change(ForPg), State % Subscribers hear of it from the companion's copy of `pg'.
    end;
perform({reply_after_pg, From, Answer}, State) -> remora_pg:reply(fun() -> reply(From, Answer) end), State;
perform({global, Id, Request, Meant, Deadline}, #state{global = Global} = State) ->
    remora_global_writer:submit(Global, Id, Request, Meant, Deadline),
    State;
perform({reply, From, Answer}, State) ->
    Told = tell([], State), % The event of a write comes before its answer.
    reply(From, Answer),
    Told;
perform({monitor, Pid}, State) -> _ = monitor(process, Pid, [{tag, holder_ended}]), State;
perform(ship, State) -> self() ! ship, State;
perform(gather, State) -> _ = erlang:send_after(1, self(), gathered), State;
perform({backlog, Any}, State) -> remora_state:set_backlog(Any), State;
perform({send, [{Seq, Call}]}, State) when is_integer(Seq) -> send({call, Seq}, {write, with_handles(Call)}, State);
perform({send, Calls}, State) -> send(calls, {calls, [{Id, with_handles(Call)} || {Id, Call} <- Calls]}, State);
perform({exit, Pid, Reason}, State) -> true = exit(Pid, Reason), State;
perform(reconnect, State) -> start_timer(?RECONNECT_MS, reconnect, State), State;
perform({refused, What, Value, Why}, State) ->
    case {What, State, remora_state:was_live()} of
        {{service, Service}, #state{link = #link{server = {replay, From}} = Link}, false}
          when element(1, Why) =:= option; element(1, Why) =:= no_socket ->
            gen_server:reply(From, {refused, Service, Why}),
            State#state{link = Link#link{server = none}};
        _ -> report(What, Value, Why), State
    end.

%% A handle for a path is valid at one companion only, so it is made when the request is sent.
%% A test's second companion must wait for the leases of its first.
with_handles({start_service, Service, Options}) ->
    Outdated = [has_no_predecessor || remora_state:was_live()],
    remora_door:start_service(Service, maps:without(Outdated, Options));
with_handles(Call) -> Call.

report({global, Name}, #global_name{pid = Pid}, {replaced, Holder}) ->
    case node(Pid) =:= node() andalso is_process_alive(Pid) of
        true ->
            remora_log:own(warning, "~p lost the name ~0tP to ~p on ~ts, and is still running",
                           [Pid, Name, 10, Holder, node(Holder)]),
            remora_subscriptions:event({name_lost, Name, Holder});
        false ->
            ok
    end;
report({global, Name}, #global_name{pid = Pid}, {taken, Holder}) ->
    remora_log:own(warning, "the name ~tp of ~p belongs to ~p, which registered it while the companion was away",
                   [Name, Pid, Holder]),
    remora_subscriptions:event({name_lost, Name, Holder});
report({global, Name}, #global_name{pid = Pid}, _Why) ->
    remora_log:own(warning, "~p lost the name ~tp: it was unregistered or replaced while the companion was away",
                   [Pid, Name]),
    remora_subscriptions:event({name_lost, Name, none});
report({leave, Scope, Group, Pids}, _, Why) ->
    remora_log:own(warning, "the companion refuses ~0tP as members of ~0tP in the scope ~ts: ~0tp",
                   [Pids, 10, Group, 10, Scope, Why]),
    lists:foreach(fun(Pid) -> remora_subscriptions:event({membership_lost, Scope, Group, Pid}) end, lists:usort(Pids));
report(#removal{scope = Scope, kind = Kind, key = Key, pid = Pid}, _, Why) ->
    remora_log:own(warning, "the companion refuses ~p as ~ts ~0tP in the scope ~ts: ~0tp",
                   [Pid, Kind, Key, 10, Scope, Why]);
report({campaign, Name, Pid}, _, Why) ->
    remora_log:own(warning, "the companion does not let ~p campaign for ~ts any more: ~ts",
                   [Pid, Name, remora_error:format(Why)]);
report({service, Service}, _, {option, Key, Text}) ->
    remora_log:own(warning, "the companion does not start ~ts: the option ~0tp is wrong: ~ts", [Service, Key, Text]);
report({service, Service}, _, Why) ->
    remora_log:own(warning, "the companion does not start ~ts: ~ts", [Service, remora_error:format(Why)]);
report({_, Scope}, _, Why) ->
    remora_log:own(warning, "the companion does not start the scope ~ts: ~0tp", [Scope, Why]).

%% ---- The connection -------------------------------------------------------------------------------------------------

ask_for_stream(State) -> remora_shim:mirror(fun(Request) -> send(stream, Request, State) end).

send(Tag, Request, #state{link = #link{outbox = Outbox} = Link} = State) ->
    Queued = State#state{link = Link#link{outbox = queue:in({Tag, Request}, Outbox)}},
    case queue:is_empty(Outbox) of
        true -> drain(Queued);
        false -> Queued
    end.

drain(#state{link = #link{id = Id, node = Node, outbox = Outbox} = Link} = State) ->
    case queue:out(Outbox) of
        {{value, {Tag, Request}}, Rest} ->
            case remora_line:send(Node, {self(), {Id, Tag}}, Request) of
                ok -> drain(State#state{link = Link#link{outbox = Rest}});
                nosuspend -> start_timer(?PAUSE_MS, drain, State), State;
                noconnect -> State % The line ends next.
            end;
        {empty, _} -> State
    end.

start_timer(Ms, Tag, #state{link = #link{id = Id}}) ->
    _ = erlang:send_after(Ms, self(), {{Id, Tag}, timer}),
    ok.

on_link({call, Seq}, {Version, Answer}, State) when is_integer(Version) -> on_link(calls, [{Seq, Answer}], State);
on_link({call, Seq}, {error, _} = Refused, State) -> on_link(calls, [{Seq, Refused}], State);
on_link(calls, Answers, #state{link = #link{deferred = Deferred} = Link} = State) when is_list(Answers) ->
    Events = [{answer, Call, Answer} || {Call, Answer} <- Answers],
    case Deferred of
        none -> go_live_if_replayed(lists:foldl(fun step/2, State, Events));
        _ -> State#state{link = Link#link{deferred = lists:reverse(Events, Deferred)}}
    end;
on_link(stream, {ok, Ref}, #state{mirror = Mirror, link = #link{server = Server} = Link} = State)
  when is_reference(Ref) ->
    answer_server(Server, ok),
    State#state{mirror = remora_mirror:begin_stream(Ref, Mirror), link = Link#link{server = none}};
on_link({synced, Scope}, Answer, #state{mirror = Mirror} = State) ->
    case Answer of
        {_Version, {ok, Nodes}} -> publish(remora_mirror:synced(Scope, Nodes, Mirror), State);
        _ -> State
    end;
on_link(drain, timer, State) -> drain(State);
on_link(names, timer, #state{link = Link} = State) ->
    go_live_if_replayed(State#state{link = Link#link{names_due = true}});
on_link(_Reconnect, _UnexpectedAnswer, State) -> reconnect(State).

%% remora_server connects again, and the replay repairs whatever differs.
reconnect(#state{link = #link{line = Line}} = State) ->
    true = exit(Line, {shutdown, out_of_sync}),
    disconnect(State).

go_live_if_replayed(#state{link = #link{server = {replay, From}, names_due = Due} = Link, mirror = Mirror} = State) ->
    case remora_replication_log:progress(State#state.log) of
        none -> State;
        entries when not Due -> start_timer(?NAMES_MS, names, State), State;
        _ -> publish(remora_mirror:go_live(Mirror), State#state{link = Link#link{server = {swap, From}}})
    end;
go_live_if_replayed(State) -> State.

disconnect(#state{link = none} = State) -> State;
disconnect(#state{link = #link{node = Node, server = Server}, mirror = Mirror} = State) ->
    remora_state:lost(),
    answer_server(Server, {error, not_running}),
    step(disconnected, publish(remora_mirror:clear(Node, Mirror), State#state{link = none})).

answer_server(none, _Answer) -> ok;
answer_server({_Awaited, From}, Answer) -> gen_server:reply(From, Answer).

%% ---- The stream -----------------------------------------------------------------------------------------------------

fill_gap(#state{mirror = Mirror, link = #link{deferred = Deferred} = Link} = State) ->
    case remora_mirror:is_staged(Mirror) of
        true -> reconnect(State);
        false when Deferred =:= none ->
            remora_log:own(notice, "a change from the companion was lost; its whole state is requested again", []),
            ask_for_stream(State#state{link = Link#link{deferred = []}});
        false -> State
    end.

observe_stamps([{entered, _, _, _, _, _, Stamp} | Changes], Latest, State) when Stamp > Latest, Stamp < ?TIME_MAX ->
    observe_stamps(Changes, Stamp, State);
observe_stamps([_ | Changes], Latest, State) -> observe_stamps(Changes, Latest, State);
observe_stamps(_, 0, State) -> State;
observe_stamps(_, Latest, State) -> step({stamp, Latest}, State).

%% Subscribers hear of the companion's changes before those that this process makes in response.
publish({News, Mirror}, Before) ->
    State = Before#state{mirror = Mirror},
    case lists:member(swapped, News) of
        true ->
            remora_presence:up(),
            remora_services:announce_drain(),
            swapped(lists:foldl(fun react/2, tell_batch(News, State), News));
        false -> answer_awaiting(lists:foldl(fun react/2, tell_batch(News, State), News))
    end.

%% Only the stream changes the version. A new subscriber of names need not wait for the other events.
-spec tell_batch(News :: [term()], #state{}) -> #state{}.
tell_batch(News, #state{features = Features, name_news = Before} = State) ->
    Held = remora_name_news:tell(News, Before),
    ok = remora_state:set_notified_version(remora_state:version()),
    State#state{name_news = Held, features = remora_news:tell(News, Features)}.

tell(News, #state{features = Features, name_news = Held} = State) ->
    State#state{name_news = remora_name_news:tell(News, Held), features = remora_news:tell(News, Features)}.

react({native, _, _, _}, State) -> State;
react({kept, _Node} = Kept, State) ->
    ok = gen_server:cast(remora_kept_poll, Kept),
    State;
react({registered, Name, _}, State) -> step({name_changed, Name}, State);
react({unregistered, Name}, State) -> step({name_changed, Name}, State);
react({ask_synced, Scope}, #state{link = #link{outbox = Outbox}} = State) ->
    case queue:is_empty(Outbox) of
        true -> send({synced, Scope}, {write, remora_door:native_synced(Scope)}, State);
        false -> State
    end;
react(Event, State)
  when element(1, Event) =:= lost; element(1, Event) =:= confirmed; element(1, Event) =:= scope_ended ->
    step(Event, State);
react(_News, State) -> State.

swapped(#state{link = #link{server = Server, deferred = Deferred} = Link} = State) ->
    answer_server(Server, ok),
    Events = case Deferred of
                 none -> [live];
                 _ -> [live | lists:reverse(Deferred)]
             end,
    answer_awaiting(lists:foldl(fun step/2, State#state{link = Link#link{server = none, deferred = none}}, Events)).

answer_awaiting(#state{awaiting = []} = State) -> State;
answer_awaiting(#state{awaiting = Awaiting, link = Link} = State) ->
    {Reached, Later} = lists:partition(fun({Version, _}) -> Link =:= none orelse is_reached(tables, Version) end, Awaiting),
    lists:foreach(fun({_, From}) -> gen_server:reply(From, ok) end, Reached),
    State#state{awaiting = Later}.
