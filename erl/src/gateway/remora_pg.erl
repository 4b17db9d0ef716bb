%%% @doc Joins and leaves this VM's own `pg' for remora_store, which must not wait while `pg' writes to a full
%%% connection.
%%%
%%% Other applications may use the same scopes, so the table remora_pg records what is remora's. It outlives this
%%% process:
%%%
%%%   {{Scope, Group, Pid}, Count}   a membership that remora has joined
%%%   {{started, Scope}, Pid}        a scope that remora has started
%%%   {in_use}                       the memberships of this VM belong here, because its companion is hidden
%%%
%%% `pg' copies a whole group at each join, on every node. So the joins of one group that are next in
%%% the mailbox share a call.
%%% @private
-module(remora_pg).
-behaviour(gen_server).

-export([start_link/2, change/1, reply/1, backlog/0, stop/0]).
-export([is_in_use/0, set_in_use/1, ensure_scope/1, is_name_taken/1, await_scope/1, call_pg/4]).
%% `remora groups' calls this too.
-export([groups/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2]).

-type membership() :: {Scope :: atom(), Group :: term(), [pid()]}.
-type change() :: {join | leave, Scope :: atom(), Group :: term(), [pid()]} | {start | clear, Scope :: atom()}.
-type reply() :: fun(() -> ok).
-type monitors() :: #{Scope :: atom() => reference()}.

-record(joins, {
    scope :: atom(),
    group :: term(),
    %% Both lists have the newest first, as a group of `pg' has.
    pids :: [pid()],
    replies = [] :: [reply()],
    count :: non_neg_integer()
}).
-record(state, {
    monitors = #{} :: monitors(),
    %% They are carried out before any other message, or when the mailbox is empty.
    joins = none :: #joins{} | none
}).

-define(MERGED_MAX, 1_000).
-define(RESTART_MS, 1_000). % The supervisor of the application's own scope gets the first chance to restart it.
-define(STOP_MS, 2_000).

%% @doc It begins by making `pg' agree with these memberships, whatever its predecessor left undone.
-spec start_link(Scopes :: [atom()], [membership()]) -> gen_server:start_ret().
start_link(Scopes, Memberships) ->
    kill(), % The process of a store that was killed may still have the name.
    gen_server:start_link({local, ?MODULE}, ?MODULE, {Scopes, Memberships}, []).

-spec change(change()) -> ok.
change(Change) -> gen_server:cast(?MODULE, Change).

%% @doc Answers a caller once `pg' has the earlier changes.
-spec reply(reply()) -> ok.
reply(Reply) -> gen_server:cast(?MODULE, {reply, Reply}).

%% @doc Those with members. The `pg' of OTP 29.0.1 also lists the groups that have lost theirs.
-spec groups(Scope :: atom()) -> [term()].
groups(Scope) ->
    Listed = pg:which_groups(Scope),
    case list_to_integer(erlang:system_info(otp_release)) >= 29 of
        true -> [Group || Group <- Listed, pg:get_members(Scope, Group) =/= []];
        false -> Listed
    end.

-spec backlog() -> non_neg_integer().
backlog() ->
    try process_info(whereis(?MODULE), message_queue_len) of
        {_, Length} -> Length;
        undefined -> 0
    catch error:badarg -> 0 % It has just ended, and remora_store follows.
    end.

%% @doc Ends the process, leaves remora's memberships, and stops the scopes that remora started unless others use them.
%% A `pg' that is stuck gets the leaves later, also if the application has stopped by then.
-spec stop() -> ok.
stop() ->
    kill(),
    Rows = take_rows(),
    {_, Monitor} = spawn_monitor(fun() -> release(Rows) end),
    receive {'DOWN', Monitor, process, _, _} -> ok
    after ?STOP_MS -> true = demonitor(Monitor, [flush]), ok
    end.

%% The table is consistent at every moment, so the process needs no graceful shutdown.
kill() ->
    case whereis(?MODULE) of
        undefined -> ok;
        Pid ->
            true = unlink(Pid),
            Monitor = monitor(process, Pid),
            true = exit(Pid, kill),
            receive {'DOWN', Monitor, process, _, _} -> ok end
    end.

-spec is_in_use() -> boolean().
is_in_use() -> ets:member(?MODULE, in_use).

-spec set_in_use(boolean()) -> true.
set_in_use(true) -> ets:insert(?MODULE, {in_use});
set_in_use(false) -> ets:delete(?MODULE, in_use).

%% ---- OTP's scopes ---------------------------------------------------------------------------------------------------

%% @doc Other applications may come to use the scope. So it is not linked, and outlives this one.
-spec ensure_scope(atom()) -> ok | name_taken.
ensure_scope(Scope) ->
    case not is_name_taken(Scope) andalso pg:start(Scope) of
        {ok, Pid} ->
            ok = remora_linger:outlive_application(Pid),
            true = ets:insert(?MODULE, {{started, Scope}, Pid}),
            ok;
        {error, {already_started, _}} -> ok;
        _ -> name_taken
    end.

%% @doc A scope is a process and a table of one name. One that is just starting has no table yet.
-spec is_name_taken(atom()) -> boolean().
is_name_taken(Scope) ->
    case {whereis(Scope), ets:info(Scope, owner)} of
        {Same, Same} -> false;
        {Pid, undefined} when is_pid(Pid) ->
            not lists:member(proc_lib:translate_initial_call(Pid), [{pg, init, 1}, {data_publisher, init, 1}]);
        _ -> true
    end.

%% @doc Returns when the scope has handled the messages that have arrived.
-spec await_scope(atom()) -> ok | down.
await_scope(Scope) -> if_running(Scope, fun() -> pg:demonitor(Scope, make_ref()) end).

%% @doc Joins or leaves in the caller, and records nothing. A VM whose companion was visible before may hold processes
%% of other nodes, which OTP's `pg' does not accept.
-spec call_pg(join | leave, Scope :: atom(), Group :: term(), [pid()]) -> ok | down.
call_pg(Change, Scope, Group, Pids) ->
    case {Change, [Pid || Pid <- Pids, node(Pid) =:= node()]} of
        {_, []} -> ok;
        {join, Local} -> if_running(Scope, fun() -> pg:join(Scope, Group, Local) end);
        {leave, Local} -> if_running(Scope, fun() -> remora_pg_leave:leave(Scope, Group, Local) end)
    end.

if_running(Scope, Call) ->
    case is_name_taken(Scope) of
        true -> down;
        false ->
            try Call() of _ -> ok
            catch
                exit:{_Reason, {_Module, _Function, _Args}} -> down;
                error:badarg -> down % Its name or its table is gone.
            end
    end.

take_rows() ->
    try ets:match_object(?MODULE, {'_', '_'}) of
        Rows -> true = ets:match_delete(?MODULE, {'_', '_'}), Rows
    catch error:badarg -> [] % The table is gone.
    end.

release(Rows) ->
    ok = remora_linger:outlive_application(self()),
    leave_all(by_group(Rows)),
    lists:foreach(fun stop_if_unused/1, [Pid || {{started, _}, Pid} <- Rows]).

%% The scope is suspended, so that no join can succeed between the check and the stop.
stop_if_unused(Pid) ->
    try
        {registered_name, Scope} = process_info(Pid, registered_name),
        ok = sys:suspend(Pid, infinity),
        case pg:which_local_groups(Scope) of
            [] -> gen_server:stop(Pid);
            _ -> sys:resume(Pid)
        end
    catch _:_ -> ok % It has ended meanwhile.
    end.

%% ---- The process ----------------------------------------------------------------------------------------------------

-spec init(Start) -> {ok, #state{}, {continue, Start}} when Start :: {[atom()], [membership()]}.
init(Start) -> {ok, #state{}, {continue, Start}}.

-spec handle_continue({[atom()], [membership()]}, #state{}) -> {noreply, #state{}}.
handle_continue({Scopes, Memberships}, State) ->
    Own = maps:from_list([{{Scope, Group}, Pids} || {Scope, Group, Pids} <- Memberships]),
    leave_all(maps:map(fun(Key, Pids) -> Pids -- maps:get(Key, Own, []) end, by_group(ets:tab2list(?MODULE)))),
    true = ets:match_delete(?MODULE, {{'_', '_', '_'}, '_'}),
    lists:foreach(fun({Scope, Group, Pids}) -> count(Scope, Group, Pids, 1) end, Memberships),
    Used = lists:usort(Scopes ++ [Scope || {Scope, _, _} <- Memberships]),
    {noreply, State#state{monitors = lists:foldl(fun restore/2, #{}, Used)}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, finish_joins(State)}.

%% restore/2 keeps no order, so the first join of a scope is carried out alone.
-spec handle_cast(change() | {reply, reply()}, #state{}) -> {noreply, #state{}} | {noreply, #state{}, 0}.
handle_cast({join, Scope, Group, Pids}, #state{joins = #joins{scope = Scope, group = Group} = Joins} = State)
  when Joins#joins.count + length(Pids) =< ?MERGED_MAX, is_map_key(Scope, State#state.monitors) ->
    Merged = Joins#joins{pids = Pids ++ Joins#joins.pids, count = Joins#joins.count + length(Pids)},
    {noreply, State#state{joins = Merged}, 0};
handle_cast({join, Scope, Group, Pids}, State) ->
    Joins = #joins{scope = Scope, group = Group, pids = Pids, count = length(Pids)},
    {noreply, (finish_joins(State))#state{joins = Joins}, 0};
handle_cast({reply, Reply}, #state{joins = #joins{replies = Replies} = Joins} = State) ->
    {noreply, State#state{joins = Joins#joins{replies = [Reply | Replies]}}, 0};
handle_cast({reply, Reply}, State) ->
    ok = Reply(),
    {noreply, State};
handle_cast(Change, Before) ->
    #state{monitors = Monitors} = State = finish_joins(Before),
    {noreply, State#state{monitors = carry_out(Change, Monitors)}}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(Message, #state{joins = #joins{}} = State) -> handle_info(Message, finish_joins(State));
handle_info({'DOWN', Monitor, process, {Scope, _}, _}, #state{monitors = Monitors} = State)
  when map_get(Scope, Monitors) =:= Monitor ->
    {noreply, State#state{monitors = restore(Scope, Monitors)}};
handle_info(_Other, State) -> {noreply, State}.

-spec finish_joins(#state{}) -> #state{}.
finish_joins(#state{joins = none} = State) ->
    State;
finish_joins(#state{joins = #joins{scope = Scope, group = Group, pids = Pids, replies = Replies}} = State) ->
    Monitors = carry_out({join, Scope, Group, Pids}, State#state.monitors),
    _ = [Reply() || Reply <- lists:reverse(Replies)],
    #state{monitors = Monitors}.

%% A membership is in the table for all the time that `pg' may have it.
-spec carry_out(change(), monitors()) -> monitors().
carry_out({start, Scope}, Monitors) when is_map_key(Scope, Monitors) -> Monitors;
carry_out({start, Scope}, Monitors) -> restore(Scope, Monitors);
carry_out({join, Scope, Group, Pids}, Monitors) ->
    count(Scope, Group, Pids, 1),
    case is_map_key(Scope, Monitors) andalso call_pg(join, Scope, Group, Pids) of
        ok -> Monitors;
        _NotStartedOrDown -> restore(Scope, Monitors)
    end;
carry_out({leave, Scope, Group, Pids}, Monitors) ->
    _ = call_pg(leave, Scope, Group, Pids),
    count(Scope, Group, Pids, -1),
    Monitors;
carry_out({clear, Scope}, Monitors) ->
    Joined = joined(Scope),
    leave_all(Joined),
    maps:foreach(fun({_, Group}, Pids) -> count(Scope, Group, Pids, -1) end, Joined),
    forget(Scope, Monitors).

%% Starts the scope if it is missing, and joins the memberships that it lacks.
restore(Scope, Before) ->
    case is_map_key(Scope, Before) of
        true -> remora_time:await(fun() -> whereis(Scope) =/= undefined end, ?RESTART_MS);
        false -> ok
    end,
    Monitors = forget(Scope, Before),
    case ensure_scope(Scope) of
        ok ->
            Monitor = monitor(process, Scope),
            JoinMissing = fun({_, Group}, Pids) ->
                              call_pg(join, Scope, Group, Pids -- pg:get_local_members(Scope, Group))
                          end,
            maps:foreach(JoinMissing, joined(Scope)),
            Monitors#{Scope => Monitor};
        name_taken -> Monitors % The gateway logs it.
    end.

forget(Scope, Monitors) ->
    case maps:take(Scope, Monitors) of
        {Monitor, Others} -> true = demonitor(Monitor, [flush]), Others;
        error -> Monitors
    end.

leave_all(Groups) -> maps:foreach(fun({Scope, Group}, Pids) -> call_pg(leave, Scope, Group, Pids) end, Groups).

count(Scope, Group, Pids, By) ->
    lists:foreach(fun(Pid) ->
                      Key = {Scope, Group, Pid},
                      case ets:update_counter(?MODULE, Key, By, {Key, 0}) > 0 of
                          true -> true;
                          false -> ets:delete(?MODULE, Key)
                      end
                  end, Pids).

joined(Scope) -> by_group(ets:select(?MODULE, [{{{'$1', '_', '_'}, '_'}, [{'=:=', '$1', {const, Scope}}], ['$_']}])).

%% Each process is listed once for each of its memberships.
by_group(Rows) ->
    maps:groups_from_list(fun({Scope, Group, _}) -> {Scope, Group} end, fun({_, _, Pid}) -> Pid end,
                          [Key || {{_, _, _} = Key, Count} <- Rows, _ <- lists:seq(1, Count)]).
