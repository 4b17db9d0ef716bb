%% Keeps the workers of one VM running, and suspends them while the harness compares the VMs.
-module(chaos_workload).

-export([init/0, start/1, resume/0, suspend/0, unless_suspended/2]).
-export([workers/0, named_worker/1, create_anchors/1]).

-define(TABLE, ?MODULE).
-define(RIVALS, [global, global, arbitrated, arbitrated, fenced, fenced]).

%% The table needs an owner that lives as long as the VM.
init() ->
    Owner = spawn(timer, sleep, [infinity]),
    ets:new(?TABLE, [named_table, public]),
    ets:insert(?TABLE, {suspended, true}),
    ets:give_away(?TABLE, Owner, none).

start(0) ->
    ok;
start(Workers) ->
    [spawn(fun() -> keep_worker(fun(Generation) -> chaos_worker:work(Index, Generation) end, 0) end)
     || Index <- lists:seq(1, Workers)],
    [spawn(fun() -> keep_worker(fun(Generation) -> chaos_worker:hand_over(Table, -Index, Generation) end, 0) end)
     || {Index, Table} <- lists:enumerate(?RIVALS)],
    spawn(fun call_singleton/0).

resume() -> ets:insert(?TABLE, {suspended, false}).

%% Returns the number of workers that are still in a call.
suspend() ->
    ets:insert(?TABLE, {suspended, true}),
    length(living(busy)).

%% The worker is marked before it reads the flag, so that suspend/0 cannot miss a call that is about to begin.
unless_suspended(Fun, Default) ->
    ets:insert(?TABLE, {{busy, self()}}),
    Result = case is_suspended() of
                 true -> Default;
                 false -> Fun()
             end,
    ets:delete(?TABLE, {busy, self()}),
    Result.

workers() -> living(worker).

%% Returns the worker of this name, which does only what chaos_worker:run/2 tells it.
named_worker(Name) ->
    case whereis(Name) of
        undefined ->
            Pid = spawn(fun chaos_worker:obey/0),
            register(Name, Pid),
            ets:insert(?TABLE, {{worker, Pid}}),
            Pid;
        Pid ->
            Pid
    end.

%% An anchor is an entry that no other process competes for, so it must survive every fault that its VM survives.
%% Returns false if this VM has its anchors already.
create_anchors(Key) ->
    IsNew = whereis(anchor) =:= undefined,
    [chaos_worker:run(named_worker(anchor), fun() -> chaos_tables:call(register, Table, Key) end)
     || IsNew, Table <- chaos_tables:all()],
    IsNew.

keep_worker(Work, Generation) ->
    wait_until_resumed(),
    {Pid, Monitor} = spawn_monitor(fun() ->
                                       ets:insert(?TABLE, {{worker, self()}}),
                                       Work(Generation)
                                   end),
    receive {'DOWN', Monitor, process, Pid, Reason} -> chaos_log:history(died, #{pid => Pid, reason => Reason}) end,
    ets:delete(?TABLE, {worker, Pid}),
    ets:delete(?TABLE, {busy, Pid}),
    keep_worker(Work, Generation + 1).

call_singleton() ->
    wait_until_resumed(),
    chaos_tables:record(call, singleton, none, 0, fun() -> remora_singleton:call(chaos_singleton, token, 1_000) end),
    timer:sleep(400),
    call_singleton().

wait_until_resumed() ->
    case is_suspended() of
        true -> timer:sleep(200), wait_until_resumed();
        false -> ok
    end.

is_suspended() -> ets:lookup_element(?TABLE, suspended, 2).

living(Mark) -> [Pid || [Pid] <- ets:match(?TABLE, {{Mark, '$1'}}), is_process_alive(Pid)].
