%% service_SUITE: a native service survives what ordinary programs do (test/support/unruly_service.cpp), and batched calls behave
%% as erpc's.
-module(service_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).
-import(remora_ct, [peer/2, run/2, wait_until/2]).
-import(native_SUITE, [await_log/1, support/1]).

-define(WAIT, 30_000).

all() -> remora_ct:all().

%% The cases of the program alone run once, on the machine's own release.
groups() ->
    Own = list_to_atom(lists:concat([otp, ?OTP_RELEASE])),
    [{Group, Properties, Cases ++ [Case || Group =:= Own, Case <- program_cases()]}
     || {Group, Properties, Cases} <- remora_ct:groups(release_cases())].

release_cases() ->
    [finished_replies_leave_a_batch, pool_replies_pass_a_batch,
     batches_behave_as_erpc, batches_have_limits, jobs_of_gone_callers_are_dropped, sends_keep_their_order,
     traces_have_no_arguments].

program_cases() ->
    [children_inherit_nothing, ends_with_its_vm, crash_handlers_run, can_be_debugged,
     slow_reader_gets_everything, streaming_example, wrong_thread_fails, large_calls_are_admitted, large_reasons_fail_one_call,
     hooks_are_added, duplicates_are_refused, permanent_server_ends_the_service, batching_resumes, colliding_names_are_refused,
     restarts_after_a_killed_child, stopped_service_is_unreachable].

suite() -> [{timetrap, {minutes, 2}}].
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).
init_per_group(Group, Config) -> remora_ct:start_group(Group, Config, [vm_options()]).
end_per_group(_, Config) -> remora_ct:stop_group(Config).

%% ---- Batches ----

batches_behave_as_erpc(Config) ->
    with_service(Config, fun() ->
        await_batching(),
        Outcome = fun(Call) -> try {value, Call()} catch Class:Reason -> {Class, Reason} end end,
        [?assertEqual(Outcome(fun() -> erpc:call(service_node(), m, F, A, T) end),
                      Outcome(fun() -> remora_native:call(s, m, F, A, T) end))
         || {F, A, T} <- [{same, [1], infinity}, {same, [1], -1}, {same, [1], never}, {"same", [1], ?WAIT}, {same, [x], ?WAIT},
                          {same, [1 | 2], ?WAIT}, {missing, [], ?WAIT}, {leader, [], ?WAIT}, {kill, [], ?WAIT},
                          {size, [<<1>>], ?WAIT}, {wait_for_stop, [], 20}]
                ++ [{raise, [Class, Bytes], ?WAIT} || Class <- [0, 1, 2], Bytes <- [1, 100_000]]],
        ?assertEqual([true, true, false], [call(is_batched, [<<0:Size/unit:8>>]) || Size <- [10_000, 1_000_000, 2_000_000]]),
        Padding = lists:duplicate(20_000, <<>>), % With it, a call travels by itself.
        [?assertEqual(Outcome(fun() -> erpc:call(service_node(), m, F, A) end), Outcome(fun() -> call(F, A) end))
         || {F, A} <- [{exists_or_block, [["/" | Padding]]}, {same, [Padding]}, {missing, [Padding]},
                       {output_of, ["echo", [binary:copy(<<"x">>, 100_000)]]}]],
        Slow = spawn(fun() -> call(wait_for_stop, []) end),
        Numbers = lists:seq(1, 200),
        ?assertEqual(Numbers, remora_ct:pmap(fun(N) -> call(same, [N]) end, Numbers)),
        ?assert(is_process_alive(Slow)),
        exit(Slow, kill),
        receive Late when is_reference(element(1, Late)) -> error({late_reply, Late}) after 0 -> ok end
    end).

%% Each call blocks the service's thread until the call before it has been answered. The function
%% has always returned at once until then.
finished_replies_leave_a_batch(Config) ->
    Gates = [list_to_binary(remora_ct:tmp_path("gate" ++ [N])) || N <- "123"],
    with_service(Config, fun() ->
        await_batching(),
        [ok = call(block_until, [<<"/">>]) || _ <- lists:seq(1, 5_000)],
        Batcher = whereis(service_node()),
        true = erlang:suspend_process(Batcher),
        First = enqueue(Batcher, same, 1),
        Tell = enqueue(Batcher, tell, self()),
        Blocked = [{Gate, enqueue(Batcher, block_until, Gate)} || Gate <- Gates],
        Last = enqueue(Batcher, same, 2),
        true = erlang:resume_process(Batcher),
        ?assertEqual({1, ok}, {First(), Tell()}),
        receive told -> ok after ?WAIT -> error(not_told) end,
        [begin ok = file:write_file(Gate, ""), ?assertEqual(ok, Await()), file:delete(Gate) end
         || {Gate, Await} <- Blocked],
        ?assertEqual(2, Last())
    end).

%% The later calls are slow until the pool's reply has come.
pool_replies_pass_a_batch(Config) ->
    Gate = list_to_binary(remora_ct:tmp_path("pool_gate")),
    with_service(Config, fun() ->
        await_batching(),
        Batcher = whereis(service_node()),
        true = erlang:suspend_process(Batcher),
        OnPool = enqueue(Batcher, size, <<"abc">>),
        Later = [enqueue(Batcher, exists_or_block, Gate) || _ <- lists:seq(1, 100)],
        true = erlang:resume_process(Batcher),
        ?assertEqual(3, OnPool()),
        ok = file:write_file(Gate, ""),
        Results = [Await() || Await <- Later],
        ok = file:delete(Gate),
        ?assertEqual(true, lists:last(Results))
    end).

%% Returns a function that waits for the result.
enqueue(Batcher, Function, Argument) ->
    Before = process_info(Batcher, messages),
    {_, Monitor} = spawn_monitor(fun() -> exit(call(Function, [Argument])) end),
    wait_until(fun() -> process_info(Batcher, messages) =/= Before end, ?WAIT),
    fun() -> receive {'DOWN', Monitor, _, _, Result} -> Result end end.

%% These are more calls than wait in the batcher, and more than the service takes from it.
batches_have_limits(Config) ->
    with_service(Config, fun() ->
        await_batching(),
        Blocker = block_pool(fun() -> call(wait_for_stop, []) end),
        Idle = process_count(),
        Start = fun(Count, Earlier) ->
            All = Earlier ++ [spawn_monitor(fun() -> 1 = call(size, [<<1>>]) end) || _ <- lists:seq(1, Count)],
            wait_until(fun() -> process_count() >= Idle + length(All) end, ?WAIT),
            All
        end,
        Callers = lists:foldl(Start, [], [1000, 1000, 1000, 500, 1400]),
        exit(Blocker, kill),
        [receive {'DOWN', _, _, _, Reason} -> ?assertEqual(normal, Reason) end || _ <- Callers]
    end).

batching_resumes(Config) ->
    with_service(Config, fun() ->
        await_batching(),
        Monitor = monitor(process, block_pool(fun() -> exit(catch call(wait_for_stop, [])) end)),
        true = disconnect_node(service_node()),
        receive {'DOWN', Monitor, _, _, Reason} -> ?assertMatch({'EXIT', {{erpc, noconnection}, _}}, Reason) end,
        wait_until(fun() -> (catch call(jobs, [])) =:= {1, 1} end, ?WAIT),
        await_batching()
    end).

stopped_service_is_unreachable(Config) ->
    Program = program(Config),
    run(peer(1, Config), fun() ->
        Service = start(Program, []),
        await_batching(),
        Call = fun() -> exit(remora_native_ffi:call(<<"s">>, <<"m">>, <<"wait_for_stop">>, {}, ?WAIT)) end,
        Monitor = monitor(process, block_pool(Call)),
        ok = gen_server:stop(Service),
        receive {'DOWN', Monitor, _, _, Result} -> ?assertEqual({error, unreachable}, Result) end
    end).

%% ---- Threads ----

jobs_of_gone_callers_are_dropped(Config) ->
    [with_service(Config, fun() ->
        await_batching(),
        Wait = fun() -> Module:call(service_node(), m, wait_for_stop, [], infinity) end,
        Running = block_pool(Wait),
        Idle = process_count(),
        Queued = [spawn(Wait) || _ <- lists:seq(1, 1000)],
        wait_until(fun() -> process_count() =:= Idle + 1000 end, ?WAIT),
        let_calls_time_out(Module),
        [exit(Pid, kill) || Pid <- Queued],
        wait_until(fun() -> process_count() =:= Idle end, ?WAIT),
        ?assertEqual({1, 0}, call(jobs, [])),
        exit(Running, kill),
        ?assertEqual(0, call(size, [<<>>])),
        ?assertEqual({1, 1}, call(jobs, []))
    end) || Module <- [erpc, remora_native]].

%% OTP tells the service of an erpc's timeout only if the reply to its spawn request has come.
let_calls_time_out(erpc) ->
    Before = process_count(),
    Request = erpc:send_request(service_node(), m, wait_for_stop, []),
    wait_until(fun() -> process_count() > Before end, ?WAIT),
    ?assertError({erpc, timeout}, erpc:receive_response(Request, 20));
let_calls_time_out(remora_native) ->
    TimeOut = fun(Function, Arguments) ->
        ?assertError({erpc, timeout}, remora_native:call(s, m, Function, Arguments, 20))
    end,
    TimeOut(wait_for_stop, []),
    Service = #{os_pid => call(pid, [])},
    remora_ct:freeze(Service),
    TimeOut(wait_for_stop, []),
    [TimeOut(size, [<<0:Size/unit:8>>]) || Size <- [100_000, 3_000_000]], % These are too large for a batch.
    remora_ct:thaw(Service).

sends_keep_their_order(Config) ->
    with_service(Config, fun() ->
        await_batching(),
        [begin ok = call(Way, [self(), 100]), expect_events(100, ?WAIT) end || Way <- [send, post]],
        ?assertEqual(3, call(fill, [self()])),
        expect_events(3, 0) % They precede the reply.
    end).

%% The events add up to ten times the limit of the outbox.
slow_reader_gets_everything(Config) ->
    Reader = shim_ct:start_vm(Config, "reader", vm_options()),
    Vm = peer(1, Config),
    Program = program(Config),
    Service = run(Vm, fun() -> Pid = start(Program, ["--outbox-bytes-max", "8000000"]), unlink(Pid), Pid end),
    Node = run(Vm, fun service_node/0),
    try
        {Patient, Deaf} = run(Reader, fun() ->
            true = net_kernel:connect_node(Node),
            {spawn(fun() -> expect_events(800, 3 * ?WAIT), receive {report, To} -> To ! complete end end), spawn(fun() -> ok end)}
        end),
        remora_ct:freeze(Reader),
        run(Vm, fun() ->
            ok = gen_server:call({permanent, Node}, {Patient, 800}, ?WAIT),
            ok = gen_server:call({producer, Node}, {Deaf, 1 bsl 30}, ?WAIT),
            wait_until(fun() -> call(full_senders, []) >= 2 end, ?WAIT),
            ?assertExit({{badarg, _}, _}, gen_server:call({producer, Node}, crash, ?WAIT)), % Its destructor joins its thread.
            ?assertEqual(1, call(same, [1]))
        end),
        remora_ct:thaw(Reader),
        run(Reader, fun() -> Patient ! {report, self()}, receive complete -> ok after ?WAIT -> error(incomplete) end end)
    after
        remora_ct:stop(Reader),
        remora_ct:rcall(Vm, gen_server, stop, [Service])
    end.

streaming_example(Config) ->
    Program = filename:join(filename:dirname(os:getenv("REMORA_CALC")), "lines"),
    Path = filename:join(proplists:get_value(priv_dir, Config), "lines.txt"),
    with_service(Config, Program, [], fun() ->
        Lines = [binary:copy(integer_to_binary(N), if N rem 1000 =:= 1 -> 100_000; true -> 1 end) || N <- lists:seq(1, 20_000)],
        ok = file:write_file(Path, lists:join($\n, Lines)),
        Collect = fun More(Stream) -> receive {Stream, Line} -> [Line | More(Stream)]; {'EXIT', Stream, Why} -> [Why] end end,
        Read = fun(File) -> Collect(remora_native:call(s, lines, stream, [File, self()], ?WAIT)) end,
        ?assert(Read(Path) =:= Lines ++ [normal]),
        Endless = remora_native:call(s, lines, stream, ["/dev/urandom", spawn(fun() -> receive _ -> exit(crash) end end)], ?WAIT),
        Monitor = monitor(process, Endless),
        receive {'DOWN', Monitor, _, _, _} -> ok end,
        ?assertEqual([unreadable], Read(Path ++ ".missing"))
    end).

wrong_thread_fails(Config) ->
    with_service(Config, fun() ->
        {'EXIT', {{exception, {cpp_exception, Text}, _}, _}} = (catch call(wrong_thread, [self()])),
        assert_contains(Text, "only on the node's thread")
    end).

%% ---- The process and its children ----

children_inherit_nothing(Config) ->
    Port = remora_ct:free_port(),
    with_service(Config, program(Config), ["--metrics", integer_to_list(Port), "--membership"], fun() ->
        {ok, Http} = gen_tcp:connect({127, 0, 0, 1}, Port, [{active, false}]),
        ok = gen_tcp:send(Http, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"),
        {ok, _} = gen_tcp:recv(Http, 0, ?WAIT),
        ?assertEqual(<<"0\n1\n2\n3\n">>, call(output_of, ["ls", "/proc/self/fd"])), % The last is the directory itself.
        ?assertEqual(<<"/dev/null\n">>, call(output_of, ["readlink", "/proc/self/fd/0"])),
        {match, Masks} = re:run(call(output_of, ["cat", "/proc/self/status"]), "SigBlk:\t(.*)\nSigIgn:\t(.*)",
                                [{capture, all_but_first, list}]),
        [Blocked, Ignored] = [list_to_integer(Mask, 16) || Mask <- Masks],
        ?assertEqual({0, 0}, {Blocked, Ignored band (1 bsl 12 bor 1 bsl 14)}) % These are SIGPIPE and SIGTERM.
    end).

%% The old program is stuck, so it is still connected and has the name when the next one starts.
restarts_after_a_killed_child(Config) ->
    Program = program(Config),
    run(peer(1, Config), fun() ->
        process_flag(trap_exit, true),
        Killed = start(Program, []),
        OsPid = call(pid, []),
        ok = erpc:cast(service_node(), m, hang, []),
        await_log("hanging"),
        exit(Killed, kill),
        {ok, Next} = remora_native:start_link(#{name => s, program => Program, start_timeout => ?WAIT}),
        try ?assertNotEqual(OsPid, call(pid, [])) after gen_server:stop(Next) end
    end).

ends_with_its_vm(Config) ->
    Program = program(Config),
    Options = (vm_options())#{name => remora_ct:unique("killed")},
    First = shim_ct:start_vm(Config, "killed", Options),
    OsPid = run(First, fun() ->
        unlink(start(Program, [])),
        Number = call(pid, []),
        ok = erpc:cast(service_node(), m, hang, []),
        await_log("hanging"),
        Number
    end),
    Stuck = remora_process:of_number(OsPid),
    "" = os:cmd("kill -STOP -" ++ integer_to_list(OsPid)), % This stops its whole process group.
    remora_ct:freeze(#{os_pid => OsPid}),
    remora_ct:kill(First),
    remora_ct:stop(First),
    Second = shim_ct:start_vm(Config, "killed", Options),
    try
        run(Second, fun() -> gen_server:stop(start(Program, [])) end),
        wait_until(fun() -> remora_process:is_gone(Stuck) end, ?WAIT)
    after
        remora_process:kill(Stuck),
        remora_ct:stop(Second)
    end.

crash_handlers_run(Config) ->
    [with_service(Config, fun() ->
        ?assertError({erpc, noconnection}, call(signal, [Signal])),
        await_log("exited with exit status 70")
    end) || Signal <- [6, 11]].

can_be_debugged(Config) ->
    ?assertEqual([0, 1], [with_service(Config, program(Config), Args, fun() -> call(dumpable, []) end)
                          || Args <- [[], ["--debuggable"]]]).

%% ---- Sizes ----

large_calls_are_admitted(Config) ->
    with_service(Config, fun() ->
        Data = binary:copy(<<0:8000>>, 150_000),
        Sizes = [120_000_000, 150_000_000 | lists:duplicate(6, 50_000_000)],
        ?assertEqual(Sizes, remora_ct:pmap(fun(Size) -> catch call(size, [binary:part(Data, 0, Size)]) end, Sizes))
    end).

large_reasons_fail_one_call(Config) ->
    with_service(Config, program(Config), ["--outbox-bytes-max", "4000000"], fun() ->
        true = monitor_node(service_node(), true),
        [?assertError({exception, {invalid_term, _}, _}, call(raise, [Class, 5_000_000])) || Class <- [0, 1, 2]],
        ?assertError({exception, {invalid_term, _}, _}, call(throw_text, [5_000_000])),
        Exit = fun(F, A) -> {_, Ref} = spawn_monitor(service_node(), m, F, A), receive {'DOWN', Ref, _, _, Why} -> Why end end,
        ?assertMatch({invalid_term, _}, Exit(end_with, [5_000_000])),
        ?assertMatch({<<_:3_000_000/binary>>, _}, Exit(raise, [0, 3_000_000])), % It would not fit with a copy for the logger.
        receive {nodedown, _} -> error(connection_lost) after 0 -> ok end
    end).

%% ---- Mistakes ----

hooks_are_added(Config) ->
    with_service(Config, fun() ->
        ?assertEqual(1, call(ready_calls, [])),
        ?assertExit({{badarg, _}, _}, gen_server:call({producer, service_node()}, crash, ?WAIT)),
        await_log("producer")
    end).

duplicates_are_refused(Config) ->
    Program = program(Config),
    run(peer(1, Config), fun() ->
        os:putenv("MISTAKE", "twice"),
        Result = remora_native:start_link(#{name => s, program => Program, start_timeout => ?WAIT}),
        os:unsetenv("MISTAKE"),
        {error, Reason} = Result,
        assert_contains(remora_error:format(Reason), "m:pid/0 was added twice")
    end).

%% The job lasts as long as the service does.
permanent_server_ends_the_service(Config) ->
    with_service(Config, fun() ->
        spawn(fun() -> catch call(shell, [<<"echo stuck; exec >&- 2>&-; while kill -0 $PPID; do sleep 0.1; done">>]) end),
        await_log("stuck"),
        ?assertExit({{badarg, _}, _}, gen_server:call({permanent, service_node()}, crash, ?WAIT)),
        await_log("permanent ended"),
        await_log("exited with exit status 1")
    end).

traces_have_no_arguments(Config) ->
    with_service(Config, fun() ->
        ?assertError({exception, undef, [{m, same, ['_', '_'], []}]}, call(same, [user, password])),
        {_, Ref} = spawn_monitor(service_node(), m, same, [password]),
        {badarg, [{m, same, 1, _}] = Stack} = receive {'DOWN', Ref, _, _, Reason} -> Reason end,
        ?assertError({exception, badarg, Stack}, call(same, [password])),
        assert_contains(erl_error:format_exception(error, badarg, Stack), "argument 1: expected"),
        ?assertEqual(nomatch, binary:match(term_to_binary(Stack), <<"password">>))
    end).

colliding_names_are_refused(Config) ->
    [assert_contains(os:cmd(lists:concat(["MISTAKE=", Mistake, " ", program(Config), " --describe ", Language])), Words)
     || {Mistake, Language, Words} <- [{functions, gleam, "two functions would be called type_"},
                                       {fields, gleam, "two members of clashing_fields"},
                                       {module_info, erlang, "module_info already"}, {twice, erlang, "added twice"}]].

%% ---- Helpers ----

vm_options() -> shim_ct:peer_opts(?MODULE, [native_SUITE]).

program(Config) -> shim_ct:reachable_from(peer(1, Config), support("unruly_service")).

with_service(Config, Test) -> with_service(Config, program(Config), [], Test).
with_service(Config, Program, Args, Test) ->
    run(peer(1, Config), fun() ->
        process_flag(trap_exit, true),
        Service = start(Program, Args),
        try Test() after catch gen_server:stop(Service) end
    end).

start(Program, Args) ->
    ok = native_SUITE:listen_to_log(),
    wait_until(fun() -> not lists:member(service_node(), nodes(connected)) end, ?WAIT),
    Visibility = case lists:member("--membership", Args) of true -> visible; false -> hidden end,
    {ok, Service} = remora_native:start_link(#{name => s, program => Program, args => Args, visibility => Visibility,
                                               start_timeout => ?WAIT}),
    Service.

service_node() -> remora_native:node(s).

call(Function, Arguments) -> remora_native:call(s, m, Function, Arguments, ?WAIT).

await_batching() -> wait_until(fun() -> call(is_batched, [small]) end, ?WAIT).

process_count() -> length(remora_native:call(s, erlang, processes, [], ?WAIT)).

block_pool(Call) ->
    Caller = spawn(Call),
    wait_until(fun() -> call(jobs, []) =:= {1, 0} end, ?WAIT),
    Caller.

expect_events(Count, Timeout) ->
    [receive {Got, <<_/binary>>} when is_integer(Got) -> ?assertEqual(N, Got) after Timeout -> error({missing, N}) end
     || N <- lists:seq(1, Count)].

assert_contains(Text, Words) -> ?assertNotEqual(nomatch, string:find(Text, Words), Text).
