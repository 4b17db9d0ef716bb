%%% @doc Keeps the tables while an application's supervisor restarts remora, so that a restart loses nothing.
%%%
%%% This process is the heir of the tables, and is outside the supervision tree because it must outlive it. A start with
%%% the same options takes the tables back. Anything else ends all that this VM held: a shutdown, a start with other
%%% options, or no start within ten seconds.
%%%
%%% It also inherits the tables of remora_scope_tables from a store that ends, and keeps them until it exits.
%%% @private
-module(remora_table_heir).

-export([take_tables/1, has_tables/0, finish/0]).
-export([init/2, idle/2]).

-define(RESTART_MS, 10_000).
-define(STUCK_MS, 3_000).

%% @doc The caller owns the tables afterwards. `new': they are empty.
-spec take_tables(Options :: term()) -> kept | new.
take_tables(Options) ->
    case call({take, self(), Options}) of
        kept ->
            [receive {'ETS-TRANSFER', _, _, ?MODULE} -> ok end || _ <- remora_state:kept_tables()],
            kept;
        ended ->
            {ok, Heir} = proc_lib:start(?MODULE, init, [self(), Options]),
            ok = remora_state:create_kept_tables(Heir),
            new
    end.

-spec has_tables() -> boolean().
has_tables() -> whereis(?MODULE) =/= undefined.

%% @doc After the supervisor has ended. The tables are gone when it returns.
-spec finish() -> ok.
finish() ->
    _ = call(finish),
    ok.

call(Request) ->
    Monitor = monitor(process, ?MODULE),
    _ = case whereis(?MODULE) of
            undefined -> ok; % The monitor reports it.
            Heir -> Heir ! {Request, self(), Monitor}
        end,
    receive
        {Monitor, kept} -> true = demonitor(Monitor, [flush]), kept;
        {'DOWN', Monitor, process, _, _} -> ended
    end.

-spec init(pid(), term()) -> ok.
init(Supervisor, Options) ->
    true = register(?MODULE, self()),
    proc_lib:init_ack({ok, self()}),
    await_end(Supervisor, Options).

await_end(Supervisor, Options) -> idle(monitor(process, Supervisor), Options).

%% It hibernates, because reloading this module would otherwise kill it, and with it its tables.
-spec idle(Monitor :: reference(), Options :: term()) -> ok.
idle(Monitor, Options) ->
    flush_transfers(),
    case process_info(self(), message_queue_len) of
        {message_queue_len, 0} -> proc_lib:hibernate(?MODULE, idle, [Monitor, Options]);
        _ -> await_restart(Monitor, Options)
    end.

await_restart(Monitor, Options) ->
    receive {'DOWN', Monitor, process, _, _} -> flush_transfers() end,
    receive
        {{take, Next, Options}, From, Ref} ->
            [true = ets:give_away(Table, Next, ?MODULE) || Table <- remora_state:kept_tables()],
            From ! {Ref, kept},
            await_end(Next, Options);
        {_Other, _From, _Ref} -> end_all()
    after ?RESTART_MS -> end_all()
    end.

flush_transfers() ->
    receive {'ETS-TRANSFER', _, _, _} -> flush_transfers()
    after 0 -> ok
    end.

%% Only what is in this VM's `global' and `pg' outlasts the companion. They may wait for a node that hangs, so the names
%% are released in a process of their own, and only if they have not been registered again by then.
end_all() ->
    ok = remora_stamps:forget_all(),
    Names = lists:filtermap(fun remora_global_writer:held/1, remora_rows:global_names()),
    remora_pg:stop(),
    lists:foreach(fun ets:delete/1, [Table || Table <- remora_state:kept_tables(), ets:whereis(Table) =/= undefined]),
    Heir = self(),
    _ = spawn(fun() -> lists:foreach(fun(Name) -> remora_global_writer:release(Name), Heir ! released end, Names) end),
    await_releases(length(Names)).

%% It waits for any number of names, but not for a `global' that is stuck.
await_releases(0) -> ok;
await_releases(Left) ->
    receive released -> await_releases(Left - 1)
    after ?STUCK_MS ->
        remora_log:own(warning, "global is locked or a node hangs, so ~b global names are released later", [Left])
    end.
