%% native_restart_SUITE: the child of a native service restarts its program (test/support/unruly_service.cpp), and calls wait
%% for that. The program is a script that a case can replace, as a deploy does.
-module(native_restart_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 30_000).
%% A call of these sizes travels in a batch, by itself, and by erpc.
-define(SIZES, [0, 100_000, 3_000_000]).
-define(HANGS, "exec sleep 600").

cases() ->
    [exits_spare_the_supervisor, backoff_grows_and_loops_clear, failed_restarts_are_retried, calls_wait_for_a_restart,
     calls_that_may_have_run_are_not_repeated, unsent_calls_pass_a_restart, calls_survive_many_restarts,
     full_connection_holds_nobody, restart_replaces_any_program, restart_ends_the_child_of_a_wrapper,
     restart_reports_its_failure, stop_interrupts_a_restart,
     steady_calls_pass_a_full_connection, a_connected_program_is_not_suspected,
     absent_services_hold_no_call, services_of_others].

peers() -> [shim_ct:peer_opts(?MODULE, [native_SUITE])].

%% The supervisor tolerates no restart at all.
exits_spare_the_supervisor(Config) ->
    with_service(Config, fun(_) ->
        Crash = fun(Cause, Words) ->
            #{crashes := Before} = listed(),
            Old = call(pid, []),
            Cause(),
            await_log("exited " ++ Words),
            ?assertNotEqual(Old, call(pid, [])),
            ?assertMatch(#{state := running, crashes := Count} when Count =:= Before + 1, listed()),
            ?assertEqual(list_to_binary(Words), maps:get(last_exit, listed()))
        end,
        ?assertMatch(#{name := <<"s">>, crashes := 0, is_crash_loop := false, last_exit := none}, listed()),
        Crash(fun() -> catch call(signal, [9]) end, "on signal 9 (SIGKILL)"),
        Crash(fun() -> catch call(signal, [11]) end, "with exit status 70"),
        ?assertMatch(#{is_crash_loop := false}, listed()),
        Crash(fun() -> catch gen_server:call({permanent, service_node()}, crash) end, "with exit status 1"),
        ?assertMatch(#{is_crash_loop := true}, listed()),
        Crash(fun() -> signal("TERM", call(pid, [])) end, "with exit status 0"),
        Crash(fun() ->
                      0 = call(shell, ["while sleep 1 && echo alive; do :; done &"]), % It keeps the output open.
                      catch call(signal, [9])
              end, "with an unknown status, because a child of it still runs")
    end).

backoff_grows_and_loops_clear(_Config) ->
    Crash = fun(Time, Crashes) -> remora_native_crashes:add({status, 139}, Time, Crashes) end,
    {Pauses, Failing} = lists:mapfoldl(fun(Time, Before) -> Now = Crash(Time, Before), {remora_native_crashes:backoff(Now), Now} end,
                                       remora_native_crashes:new(0), lists:seq(1, 8)),
    ?assertEqual([0, 100, 200, 400, 800, 1600, 3000, 3000], Pauses),
    ?assertEqual(<<"on signal 11 (SIGSEGV)">>, remora_native_crashes:last_exit(Failing)),
    ?assertEqual(infinity, remora_native_crashes:loop_until(Failing)),
    Recovered = remora_native_crashes:ready(100, Failing),
    ?assertEqual(60_006, remora_native_crashes:loop_until(Recovered)),
    ?assertEqual([3000, 0], [remora_native_crashes:backoff(Crash(Time, Recovered)) || Time <- [10_099, 10_100]]).

failed_restarts_are_retried(Config) ->
    with_service(Config, #{start_timeout => 3_000}, fun(Deploy) ->
        Deploy(missing),
        crash(),
        await_log("its file cannot be run"),
        Deploy("echo unrelated; kill -SEGV $$"),
        await_log("exited on signal 11 (SIGSEGV) before it was ready;"),
        Deploy(?HANGS),
        await_log("not ready within 3000 ms"),
        ?assertMatch(#{state := restarting, is_crash_loop := true}, listed()),
        Deploy(working),
        ?assertEqual(1, call(same, [1]))
    end).

%% The last program takes no batches.
calls_wait_for_a_restart(Config) ->
    [with_service(Config, #{args => Args}, fun(Deploy) ->
        Deploy(missing),
        crash(),
        Log = new_log(),
        [?assertError({erpc, not_delivered}, remora_native:call(s, m, shell, [note(Log, Size)], Timeout))
         || Size <- ?SIZES, Timeout <- [0, 30]],
        ?assertEqual({error, not_delivered}, remora_native_ffi:call(<<"s">>, <<"m">>, <<"same">>, {1}, 30)),
        exit(element(1, begin_call(fun() -> call(shell, [note(Log, 0)]) end)), kill),
        Waiting = [begin_call(fun() -> remora_native:call(Name, m, shell, [note(Log, Size)], Timeout) end)
                   || Size <- ?SIZES, {Name, Timeout} <- [{s, ?WAIT}, {service_node(), infinity}]],
        Crowd = [spawn_monitor(fun() -> exit(call(same, [N])) end) || N <- lists:seq(1, 5_000)],
        Deploy(working),
        ?assertEqual(lists:seq(1, 5_000), lists:map(fun result/1, Crowd)),
        ?assertEqual([0 || _ <- Waiting], lists:map(fun result/1, Waiting)),
        ?assertEqual(length(Waiting), notes(Log))
    end) || Args <- [[], ["--outbox-bytes-max", "4000000"]]].

calls_that_may_have_run_are_not_repeated(Config) ->
    with_service(Config, fun(_) ->
        Log = new_log(),
        [begin
             ?assertError({erpc, noconnection}, call(shell, [[note(Log, Size), "; kill -9 $PPID"]])),
             ?assertEqual(1, call(same, [1]))
         end || Size <- ?SIZES],
        ?assertEqual(length(?SIZES), notes(Log))
    end).

%% Only the first call has left when the paused program is killed.
unsent_calls_pass_a_restart(Config) ->
    with_service(Config, fun(_) ->
        await_batcher(),
        OsPid = call(pid, []),
        Log = new_log(),
        remora_ct:freeze(#{os_pid => OsPid}),
        Calls = [begin_call(fun() -> call(shell, [note(Log, Size)]) end) || Size <- [0, 0, 0, 3_000_000]],
        signal("KILL", OsPid),
        ?assertEqual([{erpc, noconnection}, 0, 0, 0], lists:map(fun result/1, Calls)),
        ?assertEqual(3, notes(Log))
    end).

calls_survive_many_restarts(Config) ->
    with_service(Config, fun(_) ->
        Log = new_log(),
        Loop = fun Loop(Size, Results) ->
            Id = integer_to_binary(erlang:unique_integer([positive])),
            Result = try call(shell, [["echo ", Id, " >> ", Log, padding(Size)]]) catch error:Reason -> Reason end,
            receive stop -> [{Id, Result} | Results] after 0 -> Loop(Size, [{Id, Result} | Results]) end
        end,
        Callers = [begin_call(fun() -> Loop(Size, []) end) || Size <- [0, 0, 0, 0, 0, 10_000, 100_000]],
        [begin crash(), 1 = call(same, [1]), ok = remora_native:restart(s) end || _ <- [1, 2, 3]],
        [Pid ! stop || {Pid, _} <- Callers],
        Results = lists:flatmap(fun result/1, Callers),
        {ok, Text} = file:read_file(Log),
        Ran = string:lexemes(Text, "\n"),
        ?assertEqual(lists:usort(Ran), lists:sort(Ran)),
        ?assertEqual([], [Id || {Id, 0} <- Results] -- Ran),
        Failures = [Result || {_, Result} <- Results, Result =/= 0],
        ?assertEqual([], [Failure || Failure <- Failures, Failure =/= {erpc, noconnection}])
    end).

full_connection_holds_nobody(Config) ->
    with_service(Config, fun(_) ->
        Batcher = await_batcher(),
        remora_ct:freeze(#{os_pid => call(pid, [])}),
        ?assert(fill_connection(200)),
        remora_ct:pmap(fun(Size) -> [time_out(Size) || _ <- lists:seq(1, 10)] end, [10, 30_000 | ?SIZES] ++ lists:duplicate(200, 30_000)),
        wait_until(fun() -> process_info(Batcher, [status, message_queue_len]) =:= [{status, waiting}, {message_queue_len, 0}] end, ?WAIT),
        Waiting = [begin_call(fun() -> call(size, [<<0:Size/unit:8>>]) end) || Size <- ?SIZES],
        ok = remora_native:restart(s),
        ?assertEqual(?SIZES, lists:map(fun result/1, Waiting))
    end).

restart_replaces_any_program(Config) ->
    with_service(Config, fun(_) ->
        Harms = [fun(_) -> ok end,
                 fun(OsPid) -> remora_ct:freeze(#{os_pid => OsPid}) end,
                 fun(_) -> erpc:cast(service_node(), m, hang, []), await_log("hanging") end,
                 fun(_) ->
                         erpc:cast(service_node(), m, shell, ["echo stuck; while kill -0 $PPID; do sleep 0.1; done"]),
                         await_log("stuck")
                 end],
        [begin
             OsPid = call(pid, []),
             Old = remora_process:of_number(OsPid),
             Harm(OsPid),
             ?assertEqual([ok, {ok, nil}], remora_ct:pmap(fun(Restart) -> Restart(<<"s">>) end,
                                                          [fun remora_native:restart/1, fun remora_native_ffi:restart/1])),
             ?assert(remora_process:is_gone(Old)),
             ?assertMatch(#{state := running, crashes := 0, last_exit := none}, listed()),
             ?assertEqual(1, erpc:call(service_node(), m, ready_calls, []))
         end || Harm <- Harms]
    end).

time_out(Size) ->
    ?assertError({erpc, timeout}, remora_native:call(s, m, size, [<<0:Size/unit:8>>], 20)).

fill_connection(0) ->
    false;
fill_connection(Left) ->
    time_out(1_000_000),
    erlang:send({nobody, service_node()}, x, [nosuspend]) =:= nosuspend
        orelse fill_connection(Left - 1).

%% The batcher's mailbox is never quiet for a millisecond.
steady_calls_pass_a_full_connection(Config) ->
    with_service(Config, fun(_) ->
        Batcher = await_batcher(),
        Program = #{os_pid => call(pid, [])},
        remora_ct:freeze(Program),
        ?assert(fill_connection(200)),
        Waiting = begin_call(fun() -> call(same, [1]) end),
        Chatter = spawn(fun Chat() -> Batcher ! ignored, erlang:yield(), Chat() end),
        remora_ct:thaw(Program),
        try ?assertEqual(1, result(Waiting)) after exit(Chatter, kill) end
    end).

%% /proc hides it under hidepid, and from a VM that has no descriptor left.
a_connected_program_is_not_suspected(Config) ->
    Look = {remora_process, is_gone, 1},
    run(peer(1, Config), fun() ->
        {module, _} = code:ensure_loaded(remora_process),
        1 = erlang:trace_pattern(Look, true, [call_count])
    end),
    with_service(Config, fun(_) ->
        ?assertEqual(1, call(same, [1])),
        ?assertEqual({call_count, 0}, erlang:trace_info(Look, call_count)),
        erlang:trace_pattern(Look, false, [call_count])
    end).

%% The script does not use exec, so the port's process is not the paused one.
restart_ends_the_child_of_a_wrapper(Config) ->
    with_service(Config, #{visibility => visible}, fun(Deploy) ->
        Deploy(["'", native_SUITE:support("unruly_service"), "' \"$@\"; exit"]),
        ok = remora_native:restart(s),
        OsPid = call(pid, []),
        remora_ct:freeze(#{os_pid => OsPid}),
        ok = remora_native:restart(s),
        ?assertNotEqual(OsPid, call(pid, []))
    end).

restart_reports_its_failure(Config) ->
    with_service(Config, fun(Deploy) ->
        Deploy(missing),
        ?assertMatch({error, {native, {not_started, _, enoent}}}, remora_native:restart(s)),
        ?assertMatch({error, {start_failed, <<_/binary>>}}, remora_native_ffi:restart(<<"s">>)),
        Deploy(working),
        ?assertEqual(1, call(same, [1])),
        ?assertEqual({error, not_supervised}, remora_native_ffi:restart(<<"other">>))
    end).

%% A child that its supervisor had to kill would exit with `killed'.
stop_interrupts_a_restart(Config) ->
    [with_service(Config, #{start_timeout => infinity}, fun(Deploy) ->
        Child = remora_native_services:child(service_node()),
        Pid = Prepare(Deploy),
        Program = [remora_process:of_number(Pid) || is_integer(Pid)],
        Call = begin_call(fun() -> remora_native:call(s, m, same, [1], infinity) end),
        Monitor = monitor(process, Child),
        ok = supervisor:terminate_child(?MODULE, {remora_native, s}),
        receive {'DOWN', Monitor, _, _, Reason} -> ?assertEqual(shutdown, Reason) end,
        ?assertEqual({erpc, not_delivered}, result(Call)),
        ?assert(lists:all(fun remora_process:is_gone/1, Program)),
        ?assertEqual([], remora_native_services:list())
    end) || Prepare <- [fun(Deploy) -> Deploy(missing), crash(), await_log("restarts in 400 ms") end,
                        fun(Deploy) ->
                                Log = new_log(),
                                Deploy(["echo $$ > ", Log, "; echo begun; ", ?HANGS]),
                                crash(),
                                await_log("begun"),
                                binary_to_integer(string:trim(element(2, file:read_file(Log))))
                        end,
                        fun(_) ->
                                OsPid = call(pid, []),
                                remora_ct:freeze(#{os_pid => OsPid}),
                                spawn(fun() -> remora_native:restart(s) end),
                                wait_until(fun() -> maps:get(state, listed()) =:= restarting end, ?WAIT),
                                OsPid
                        end]].

absent_services_hold_no_call(Config) ->
    with_service(Config, fun(Deploy) ->
        ok = supervisor:terminate_child(?MODULE, {remora_native, s}),
        wait_until(fun() -> not lists:member(service_node(), nodes(connected)) end, ?WAIT),
        Deploy("exit 9"),
        ?assertMatch({error, {shutdown, {native, {exit_status, 9, _}}}}, supervisor:restart_child(?MODULE, {remora_native, s})),
        [?assertError({erpc, not_delivered}, remora_native:call(Name, m, same, [1], infinity)) || Name <- [s, never]],
        ?assertEqual({error, {native, not_supervised}}, remora_native:restart(s))
    end).

services_of_others(Config) ->
    Other = shim_ct:start_vm(Config, "other", hd(peers())),
    {Supervisor, Node} = run(peer(1, Config), fun() ->
        {ok, Pid} = remora_native:start_link(#{name => s, program => native_SUITE:support("unruly_service"), start_timeout => ?WAIT}),
        unlink(Pid),
        {Pid, service_node()}
    end),
    Call = fun(Function, Argument) -> run(Other, fun() -> catch remora_native:call(Node, m, Function, [Argument], ?WAIT) end) end,
    try
        ?assertEqual(1, Call(same, 1)),
        ?assertMatch({'EXIT', {{erpc, noconnection}, _}}, Call(signal, 9)),
        ok = rcall(peer(1, Config), gen_server, stop, [Supervisor]),
        ?assertMatch({'EXIT', {{erpc, not_delivered}, _}}, Call(same, 1))
    after
        remora_ct:stop(Other)
    end.

%% ---- Helpers ----

init(Children) -> {ok, {#{intensity => 0}, Children}}.

%% Test gets a function that replaces the program's file.
with_service(Config, Test) -> with_service(Config, #{}, Test).
with_service(Config, Options, Test) ->
    Real = native_SUITE:support("unruly_service"),
    Program = filename:join(proplists:get_value(priv_dir, Config), "service"),
    Deploy = fun Deploy(missing) -> ok = file:delete(Program);
                 Deploy(working) -> Deploy(["exec '", Real, "' \"$@\""]);
                 Deploy(Script) ->
                     ok = file:write_file(Program ++ ".new", ["#!/bin/sh\n", Script, "\n"]),
                     ok = file:change_mode(Program ++ ".new", 8#755),
                     ok = file:rename(Program ++ ".new", Program)
             end,
    run(peer(1, Config), fun() ->
        put(directory, filename:dirname(Program)),
        ok = native_SUITE:listen_to_log(),
        Deploy(working),
        Child = remora_native:child_spec(maps:merge(#{name => s, program => Program, start_timeout => ?WAIT}, Options)),
        {ok, Supervisor} = supervisor:start_link({local, ?MODULE}, ?MODULE, [Child]),
        try Test(Deploy) after gen_server:stop(Supervisor) end
    end).

await_log(Words) -> native_SUITE:await_log(Words).

service_node() -> remora_native:node(s).

call(Function, Arguments) -> remora_native:call(s, m, Function, Arguments, ?WAIT).

await_batcher() -> wait_until(fun() -> is_pid(whereis(service_node())) andalso whereis(service_node()) end, ?WAIT).

listed() -> [Service] = remora_native_services:list(), Service.

crash() ->
    Server = monitor(process, {producer, service_node()}),
    ok = erpc:cast(service_node(), m, signal, [9]),
    receive {'DOWN', Server, _, _, Reason} -> ?assertEqual(noconnection, Reason) end.

signal(Name, OsPid) -> "" = os:cmd(lists:concat(["kill -", Name, " ", OsPid])).

%% Returns when the call waits.
begin_call(Call) ->
    {Pid, _} = Caller = spawn_monitor(fun() -> exit(try Call() catch error:Reason -> Reason end) end),
    wait_until(fun() -> process_info(Pid, status) =:= {status, waiting} end, ?WAIT),
    timer:sleep(20), % The batcher takes it meanwhile.
    Caller.

result({_, Monitor}) -> receive {'DOWN', Monitor, _, _, Result} -> Result end.

new_log() -> filename:join(get(directory), lists:concat(["log", erlang:unique_integer([positive])])).

%% A command that adds a line to the log. Its term has about Size bytes.
note(Log, Size) -> ["echo x >> ", Log, padding(Size)].
padding(Size) -> lists:duplicate(Size div 5, <<>>).

notes(Log) -> filelib:file_size(Log) div 2.
