%% service_health_SUITE: the log says where a native service has crashed, and the tools say when one hangs.
-module(service_health_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).
-import(remora_ct, [run/2, wait_until/2]).

-define(WAIT, 30_000).

all() -> remora_ct:all().
groups() -> remora_ct:groups(cases()).

cases() ->
    [each_signal_is_logged, each_way_of_calling_is_named, other_threads_are_named, each_format_has_the_line,
     handlers_follow_the_line, hang_is_reported, full_pool_is_reported, busy_service_is_fine, crash_loop_is_reported,
     stopped_remora_is_reported].

suite() -> [{timetrap, {minutes, 2}}].
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).
init_per_group(Group, Config) -> remora_ct:start_group(Group, Config, [#{}]).
end_per_group(_, Config) -> remora_ct:stop_group(Config).

init_per_testcase(_, Config) ->
    Vm = shim_ct:start_vm(Config, "health", shim_ct:peer_opts(?MODULE, [native_SUITE])),
    [{vm, Vm}, {program, shim_ct:reachable_from(Vm, native_SUITE:support("unruly_service"))} | Config].
end_per_testcase(_, Config) -> remora_ct:stop(vm(Config)).

%% ---- Crashes ----

each_signal_is_logged(Config) ->
    [?assertEqual({128 + Number, [line(Number, Name, ["in m:", atom_to_list(Function), "/1"])]},
                  first_parts(crash(Config, fun(Node) -> erpc:cast(Node, m, Function, [How]) end)))
     || Function <- [crash, crash_on_pool],
        {How, Number, Name} <- [{"null", 11, "SIGSEGV"}, {"overflow", 11, "SIGSEGV"}, {"7", 7, "SIGBUS"}, {"6", 6, "SIGABRT"},
                                {"8", 8, "SIGFPE"}, {"4", 4, "SIGILL"}]].

each_way_of_calling_is_named(Config) ->
    Batch = fun(Node) -> erpc:call(Node, remora, serve_batches, [self()]) ! [{m, crash, self(), [{make_ref(), self(), ["null"]}]}] end,
    [?assertEqual({139, [line(11, "SIGSEGV", ["in ", Name])]}, crash(Config, Call))
     || {Name, Call} <- [{"m:crash/1", Batch},
                         {"m:crash/1", fun(Node) -> catch erpc:call(Node, 'gleam:m', crash, [<<"null">>]) end},
                         {"m:crash/1", fun(Node) -> gen_server:cast({rex, Node}, {cast, m, crash, ["null"], self()}) end},
                         {"m:crash/1", fun(Node) -> spawn(Node, m, crash, ["null"]) end},
                         {"m:crash_later/1", fun(Node) -> erpc:cast(Node, m, crash_later, ["null"]) end},
                         {"the server crasher", fun(Node) -> catch gen_server:call({crasher, Node}, "null") end}]].

other_threads_are_named(Config) ->
    Beside = fun(How) -> crash(Config, fun(Node) -> occupy(Node, 1), erpc:cast(Node, m, crash, [How]) end) end,
    ?assertEqual({139, [line(11, "SIGSEGV", "in m:crash/1; also running: m:wait_for_stop/0")]}, Beside("null")),
    ?assertEqual({134, [line(6, "SIGABRT", "on a thread that runs no calls; also running: m:wait_for_stop/0, m:crash/1")]},
                 Beside("exception")).

each_format_has_the_line(Config) ->
    Line = line(11, "SIGSEGV", "in m:crash/1"),
    Last = fun(Format) ->
        {139, Output} = run_until_exit(Config, Format, [{"NO_HANDLERS", "1"}], fun(Node) -> erpc:cast(Node, m, crash, ["null"]) end),
        lists:last(binary:split(Output, <<"\n">>, [global, trim]))
    end,
    ?assertEqual(<<"remora: ", Line/binary>>, Last("text")),
    {ok, #{<<"time">> := Time} = Json} = json_text:decode(Last("json")),
    ?assertMatch(#{<<"level">> := <<"error">>, <<"event">> := <<"crashed">>, <<"text">> := Line}, Json),
    ?assert(abs(binary_to_float(Time) - os:system_time(second)) < 60).

handlers_follow_the_line(Config) ->
    [?assertMatch({70, [_]}, crash(Config, [], fun(Node) -> erpc:cast(Node, m, Function, [How]) end))
     || Function <- [crash, crash_on_pool], How <- ["null", "6"]].

line(Number, Name, Where) -> iolist_to_binary(["crashed on signal ", integer_to_list(Number), " (", Name, ") ", Where]).

%% When the pool crashes, the node's thread may or may not be idle yet.
first_parts({Status, Lines}) -> {Status, [hd(binary:split(Line, <<";">>)) || Line <- Lines]}.

%% Returns the exit status, and the errors that the VM would log.
crash(Config, Call) -> crash(Config, [{"NO_HANDLERS", "1"}], Call).
crash(Config, Env, Call) ->
    {Status, Output} = run_until_exit(Config, "term", Env, Call),
    run(vm(Config), fun() ->
        {Events, _} = remora_output:bytes(Output, remora_output:new()),
        Now = os:system_time(microsecond),
        {Status, [Text || {error, #{event := <<"crashed">>, time := Time}, Text} <- Events, abs(Now - Time) < 60_000_000]}
    end).

run_until_exit(Config, Format, Env, Call) ->
    Program = proplists:get_value(program, Config),
    Name = remora_ct:unique("crash"),
    run(vm(Config), fun() ->
        Node = remora_native:node(Name),
        Args = ["--name", atom_to_list(Node), "--hidden", "--lifeline", "stdin", "--log-format", Format],
        Port = open_port({spawn_executable, Program}, [{args, Args}, {env, [{"REMORA_COOKIE", atom_to_list(erlang:get_cookie())} | Env]},
                                                       binary, exit_status, stderr_to_stdout]),
        wait_until(fun() -> net_kernel:connect_node(Node) end, ?WAIT),
        Call(Node),
        collect(Port, <<>>)
    end).

collect(Port, Output) ->
    receive
        {Port, {data, More}} -> collect(Port, <<Output/binary, More/binary>>);
        {Port, {exit_status, Status}} -> {Status, Output}
    after ?WAIT -> error({still_running, Output})
    end.

%% ---- Hangs ----

hang_is_reported(Config) ->
    {Companion, Port} = start_remora(Config),
    Node = start_service(Config),
    says(Config, ["doctor", name(Config)], 0, "fine +service +\\S+_s@\\S+ is running"),
    Program = #{os_pid => run(vm(Config), fun() -> remora_native:call(s, m, pid, []) end)},
    remora_ct:freeze(Program),
    try
        remora_ct:pmap(fun(Check) -> Check() end, [
            fun() -> says(Config, ["doctor", name(Config)], 1, ["service ", Node, " does not answer\n.*native.restart"]) end,
            fun() -> says(Config, ["status", Companion], 0, ["not healthy.*", Node, " does not answer"]) end,
            fun() -> says(Config, ["status", "--json", name(Config)], 0, "\"state\": ?\"silent\"") end,
            fun() -> says(Config, ["doctor", "--timeout", "1", Node], 1, "native.restart") end]),
        scrape_has(Port, ["remora_service_up{service=\"", Node, "\"} 0\n"]),
        scrape_has(Port, "remora_problems{kind=\"service\"} 1\n"),
        [says(Config, ["probe", "--healthy", Asked], 0, "is healthy") || Asked <- [name(Config), Companion]],
        ?assertMatch({200, _, _}, web_client:get(Port, "/readyz"))
    after
        remora_ct:thaw(Program)
    end,
    says(Config, ["doctor", Companion], 0, "is running"),
    scrape_has(Port, ["remora_service_up{service=\"", Node, "\"} 1\n"]).

full_pool_is_reported(Config) ->
    Node = start_service(Config),
    run(vm(Config), fun() -> occupy(remora_native:node(s), 2), erpc:cast(remora_native:node(s), m, sleep, [1]) end),
    Figures = "2 of 2 threads busy, 1 jobs queued, the oldest job is m:wait_for_stop/0, running for [0-9.]+ s",
    wait_until(fun() -> element(1, remora_ct:command(Config, ["probe", "--healthy", Node])) =:= 1 end, ?WAIT),
    Check = fun(Asked) ->
        says(Config, ["doctor", Asked], 1, ["service ", Node, " is full.*", Figures, "\n.*native.restart"]),
        says(Config, ["status", Asked], 0, "is full.*m:wait_for_stop/0")
    end,
    [Check(Asked) || Asked <- [Node, name(Config)]],
    {Companion, Port} = start_remora(Config),
    Check(Companion),
    [scrape_has(Port, [Metric, "{service=\"", Node, Rest])
     || {Metric, Rest} <- [{"remora_pool_threads", "\"} 2\n"}, {"remora_pool_busy_threads", "\"} 2\n"},
                           {"remora_pool_queued_jobs", "\"} 1\n"},
                           {"remora_pool_oldest_job_age_seconds", "\",function=\"m:wait_for_stop/0\"} "}]],
    await_page(Port, <<"is full, and no job has finished">>),
    says(Config, ["probe", "--healthy", Companion], 0, "is healthy").

%% One thread has a long job, the other a long queue of short ones, and the node's thread is blocked for a while.
busy_service_is_fine(Config) ->
    Node = start_service(Config),
    Gate = remora_ct:tmp_path("health_gate"),
    run(vm(Config), fun() ->
        Service = remora_native:node(s),
        occupy(Service, 1),
        [erpc:cast(Service, m, sleep, [20]) || _ <- lists:seq(1, 4_900)],
        wait_until(fun() -> map_get(oldest_job_ms, erpc:call(Service, remora, pool, [])) > 5_000 end, ?WAIT),
        erpc:cast(Service, m, block_until, [Gate])
    end),
    {ok, _} = timer:apply_after(2_000, file, write_file, [Gate, ""]),
    [says(Config, ["doctor", Asked], 0, "connection") || Asked <- [name(Config), Node]],
    says(Config, ["status", name(Config)], 0, "of 2 threads busy"),
    ok = file:delete(Gate).

crash_loop_is_reported(Config) ->
    Node = start_service(Config),
    Crash = fun() ->
        catch remora_native:call(s, m, signal, [4], ?WAIT),
        wait_until(fun() -> (catch remora_native:call(s, m, same, [1])) =:= 1 end, ?WAIT)
    end,
    run(vm(Config), fun() ->
        ok = native_SUITE:listen_to_log(),
        Crash(),
        native_SUITE:await_log("crashed on signal 4 (SIGILL) in m:signal/1")
    end),
    says(Config, ["doctor", name(Config)], 0, "crashes: 1"),
    run(vm(Config), fun() -> Crash(), Crash() end),
    says(Config, ["doctor", name(Config)], 1, [Node, " is in a crash loop.*SIGILL.*native.restart"]).

stopped_remora_is_reported(Config) ->
    says(Config, ["doctor", name(Config)], 0, "has no companion"),
    start_remora(Config),
    ok = run(vm(Config), fun() -> gen_server:stop(remora_sup, shutdown, ?WAIT) end),
    says(Config, ["doctor", name(Config)], 1, "wrong +remora +remora has stopped"),
    ok = run(vm(Config), fun remora_state:set_vm_stopping/0),
    says(Config, ["doctor", name(Config)], 0, "has no companion").

%% ---- Helpers ----

vm(Config) -> proplists:get_value(vm, Config).
name(Config) -> atom_to_list(map_get(node, vm(Config))).

start_service(Config) ->
    Program = proplists:get_value(program, Config),
    run(vm(Config), fun() ->
        os:putenv("TWO_THREADS", "1"),
        {ok, Child} = remora_native:start_link(#{name => s, program => Program, start_timeout => ?WAIT}),
        unlink(Child),
        atom_to_list(remora_native:node(s))
    end).

%% Returns the companion's name, and the port of its metrics.
start_remora(Config) ->
    Port = remora_ct:free_port(),
    Options = #{binary => {at, shim_ct:program(vm(Config))}, metrics => Port},
    run(vm(Config), fun() ->
        {ok, Supervisor} = remora_sup:start_link(Options),
        unlink(Supervisor),
        {atom_to_list(remora_state:companion()), Port}
    end).

occupy(Node, Threads) ->
    [erpc:cast(Node, m, wait_for_stop, []) || _ <- lists:seq(1, Threads)],
    wait_until(fun() -> erpc:call(Node, m, jobs, []) =:= {Threads, 0} end, ?WAIT).

says(Config, Command, Status, Pattern) ->
    {Code, Output} = remora_ct:command(Config, Command),
    ct:log("~ts", [Output]),
    ?assertEqual({Status, match}, {Code, re:run(Output, Pattern, [dotall, {capture, none}])}, {Command, Output}).

scrape_has(Port, Sample) ->
    {200, _, Page} = web_client:get(Port, "/metrics"),
    ?assertNotEqual(nomatch, binary:match(Page, iolist_to_binary(Sample)), Page).

await_page(Port, Words) ->
    {ok, Socket} = gen_tcp:connect("127.0.0.1", Port, [binary, {active, false}]),
    ok = gen_tcp:send(Socket, "GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n"),
    Read = fun More(Seen) ->
        {ok, Data} = gen_tcp:recv(Socket, 0, ?WAIT),
        binary:match(<<Seen/binary, Data/binary>>, Words) =/= nomatch orelse More(<<Seen/binary, Data/binary>>)
    end,
    true = Read(<<>>),
    gen_tcp:close(Socket).
