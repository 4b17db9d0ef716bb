%%% @doc Decides how long this VM's entries last, and keeps their tables for that long.
%%%
%%% A start by the same application with the same options takes the entries over. Anything else ends
%%% them all: remora_sup:stop/0, the end of the application, any other start, or no start within ten
%%% seconds.
%%%
%%% Two processes run this module, and belong to no supervisor or application, because they must
%%% outlive both. The registered one owns every table, and the other is the heir. Either replaces
%%% the other when that ends. What they need to know is in a table too, so the heir has no state.
%%% @private
-module(remora_table_heir).
-behaviour(gen_server).

-export([take_tables/2, has_tables/0, disown/0, finish/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(RESTART_MS, 10_000).
-define(STUCK_MS, 3_000).
-define(RETRY_MS, 500).
-define(PAUSE_MS, 1).
-define(BATCH_MAX, 4_096).

%% The start that the entries belong to.
-record(start, {
    options :: term(),
    application :: Master :: pid() | none,
    sidecar :: node() | none
}).
-record(owner, {
    heir = none :: pid() | none,
    %% It runs while there is no supervisor.
    timer = none :: reference() | none
}).

-type held() :: {Name :: term(), remora_global:registration()}.
-type state() :: #owner{} | heir.
-type next() :: {noreply, state()} | {stop, normal, state()}.

%% @doc The caller is the supervisor. `new' means that the tables are empty.
-spec take_tables(Options :: term(), Sidecar :: node() | none) -> kept | new.
take_tables(Options, Sidecar) ->
    Start = #start{options = Options, application = application_master(), sidecar = Sidecar},
    case call({take, Start}) of
        kept ->
            kept;
        ended ->
            {ok, _} = gen_server:start({local, ?MODULE}, ?MODULE, Start, []),
            new
    end.

-spec has_tables() -> boolean().
has_tables() -> ets:whereis(?MODULE) =/= undefined.

%% @doc The entries end with the supervisor that runs now, even if it is restarted at once.
-spec disown() -> ok.
disown() ->
    try ets:insert(?MODULE, {disowned}) of
        true -> ok
    catch error:badarg -> ok % They have ended.
    end.

%% @doc Ends the entries and waits for that, unless a supervisor runs.
-spec finish() -> ok.
finish() ->
    _ = call(finish),
    ok.

%% The owner answers by its exit when it ends the entries.
-spec call({take, #start{}} | finish) -> kept | ended.
call(Request) ->
    try
        gen_server:call(?MODULE, Request, infinity)
    catch exit:{_, {gen_server, call, _}} ->
        case has_tables() of
            true -> receive after ?PAUSE_MS -> call(Request) end; % The heir is taking over.
            false -> ended
        end
    end.

%% An application's master is the group leader of its processes.
-spec application_master() -> pid() | none.
application_master() ->
    case application:get_application() of
        {ok, _} -> group_leader();
        undefined -> none
    end.

%% ---- The processes -----------------------------------------------------------------------------

-spec init(#start{} | {heir, Owner :: pid()}) -> {ok, state()}.
init(#start{} = Start) ->
    ok = remora_linger:outlive_application(self()),
    ok = remora_state:create_kept_tables(),
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    true = ets:insert(?MODULE, Start),
    {ok, await_end(take_over())};
init({heir, Owner}) ->
    _ = monitor(process, Owner, [{tag, owner_down}]),
    {ok, heir}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, term(), state()} | next().
handle_call({take, Start}, _From, #owner{} = State) ->
    case start() =:= Start andalso not is_over() of
        true -> {reply, kept, await_end(State)};
        false -> end_all(State)
    end;
handle_call(finish, _From, #owner{} = State) ->
    case is_running() of
        true -> {reply, kept, State};
        false -> end_all(State)
    end;
handle_call({new_table, Name, Options}, _From, #owner{heir = Heir} = State) ->
    _ = ets:whereis(Name) =:= undefined andalso ets:new(Name, [heir_option(Heir) | Options]),
    {reply, ok, State};
handle_call(_Other, _From, State) ->
    {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> next().
handle_info({owner_down, _, process, _, _}, heir) ->
    case ets:info(?MODULE, owner) =:= self() of
        true ->
            true = register(?MODULE, self()),
            review(take_over());
        false ->
            {stop, normal, heir}
    end;
handle_info({heir_down, _, process, _, _}, #owner{} = State) ->
    {noreply, State#owner{heir = appoint_heir()}};
handle_info({'DOWN', _, process, _SupervisorOrMaster, _}, #owner{} = State) ->
    review(State);
handle_info({timeout, Timer, expired}, #owner{timer = Timer} = State) ->
    case is_running() of
        true -> {noreply, await_end(State)};
        false -> end_all(State)
    end;
handle_info(_Other, State) ->
    {noreply, State}.

-spec take_over() -> #owner{}.
take_over() ->
    _ = [monitor(process, Master) || #start{application = Master} <- [start()], is_pid(Master)],
    #owner{heir = appoint_heir()}.

%% A VM that stops kills processes until none is left, so they must not replace each other then.
-spec appoint_heir() -> pid() | none.
appoint_heir() ->
    case remora_state:is_vm_stopping() orelse gen_server:start(?MODULE, {heir, self()}, []) of
        true ->
            none;
        {ok, Heir} ->
            _ = monitor(process, Heir, [{tag, heir_down}]),
            for_each_table(fun(Table) -> ets:setopts(Table, heir_option(Heir)) end),
            Heir;
        {error, _} ->
            receive after ?PAUSE_MS -> appoint_heir() end
    end.

-spec heir_option(pid() | none) -> {heir, pid(), none} | {heir, none}.
heir_option(none) -> {heir, none};
heir_option(Heir) -> {heir, Heir, none}.

%% remora_store may delete the table of a scope at any moment.
-spec for_each_table(fun((ets:table()) -> true)) -> ok.
for_each_table(Fun) ->
    Owned = [Table || Table <- ets:all(), ets:info(Table, owner) =:= self()],
    lists:foreach(fun(Table) -> try Fun(Table) catch error:badarg -> true end end, Owned).

-spec review(#owner{}) -> next().
review(State) ->
    case not is_running() andalso is_over() of
        true -> end_all(State);
        false -> {noreply, await_end(State)}
    end.

%% It waits for the supervisor's exit, or else for a restart.
-spec await_end(#owner{}) -> #owner{}.
await_end(State) ->
    case whereis(remora_sup) of
        undefined ->
            State#owner{timer = erlang:start_timer(?RESTART_MS, self(), expired)};
        Supervisor ->
            _ = monitor(process, Supervisor),
            State#owner{timer = none}
    end.

-spec start() -> #start{}.
start() -> hd(ets:lookup(?MODULE, start)).

-spec is_running() -> boolean().
is_running() -> whereis(remora_sup) =/= undefined.

-spec is_over() -> boolean().
is_over() -> ets:member(?MODULE, disowned) orelse has_application_stopped(start()).

%% The names of a VM that stops end with it, without a lock round for each.
-spec has_application_stopped(#start{}) -> boolean().
has_application_stopped(#start{application = none}) ->
    false;
has_application_stopped(#start{application = Master}) ->
    not is_process_alive(Master) andalso not remora_state:is_vm_stopping().

%% ---- The end -----------------------------------------------------------------------------------

%% Only what is in a sidecar, or in this VM's `global' and `pg', outlasts the supervisor. `global'
%% may wait for a node that hangs, so the names are released in a process of their own, and only if
%% they have not been registered again by then. If this process is killed, the heir starts over.
-spec end_all(#owner{}) -> {stop, normal, #owner{}}.
end_all(State) ->
    ok = disown(),
    ok = remora_state:stopped(),
    ok = clear_sidecar((start())#start.sidecar),
    ok = remora_stamps:forget_all(),
    Names = lists:filtermap(fun remora_global_writer:held/1, remora_rows:global_names()),
    remora_pg:stop(),
    Owner = self(),
    _ = spawn(fun() -> ensure_release(Names, Owner) end),
    for_each_table(fun(Table) -> Table =:= ?MODULE orelse ets:delete(Table) end),
    await_releases(length(Names)),
    true = ets:delete(?MODULE),
    {stop, normal, State}.

%% The empty replay reaches the scopes that the sidecar has started by itself. A sidecar that hangs
%% finds these requests ahead of those of the next start.
-spec clear_sidecar(node() | none) -> ok.
clear_sidecar(none) ->
    ok;
clear_sidecar(Sidecar) ->
    Desired = remora_rows:desired(),
    Requests = [remora_door:entries([{replay, self()}, replayed])]
        ++ [remora_door:abandon(Name, Pid) || {{campaign, Name, Pid}, _} <- Desired]
        ++ [remora_door:stop_native(Scope) || {{scope, Scope}, _} <- Desired],
    Send = fun(Part) -> remora_line:send_anyway(Sidecar, {self(), unread}, {batch, Part}) end,
    lists:foreach(Send, remora_door:parts(Requests, ?BATCH_MAX)).

%% Either of these two processes completes the release if the other is ended.
-spec ensure_release([held()], Owner :: pid()) -> ok.
ensure_release(Names, Owner) ->
    Progress = fun(Left) -> Owner ! {names_left, Left} end,
    {_, Monitor} = spawn_monitor(fun() -> remora_global_writer:release(Names, Progress) end),
    receive
        {'DOWN', Monitor, process, _, normal} ->
            ok;
        {'DOWN', Monitor, process, _, _} ->
            receive after ?RETRY_MS -> ensure_release(Names, Owner) end
    end.

%% It waits for any number of names, but not for a `global' that is stuck.
-spec await_releases(Left :: non_neg_integer()) -> ok.
await_releases(0) ->
    ok;
await_releases(Left) ->
    receive {names_left, Fewer} -> await_releases(Fewer)
    after ?STUCK_MS ->
        Format = "global is locked or a node hangs, so ~b global names are released later",
        remora_log:own(warning, Format, [Left])
    end.
