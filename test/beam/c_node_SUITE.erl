%% c_node_SUITE: what ei programs rely on holds for remora.h (test/support/c_api_cases.c), and for programs that are only
%% relinked (test/support/ei_check.c and test/examples/double_ei.c).
-module(c_node_SUITE).
-define(NO_NUT, true).
-define(PARALLEL, true).
-include("suite.hrl").

-define(WAIT, 60_000).

cases() ->
    [trailing_bytes, exit_delivers, exit_handler_sends, peer_loss, cancel_and_fork, aliases_and_timeouts, taken_name, full_inbox,
     small_sends_wait, bursts_keep_order, calls_follow_sends, threads_share_messages, sends_fail, send_after_stop,
     memory_is_returned, any_tick_time, ei_alone, ei_relinked, relinked_is_hidden, relinked_with_options, relinked_with_bad_options,
     ei_connects_to_ports, relinked_port_needs_a_certificate, relinked_frames_stay_whole,
     relinked_sends_give_up, ei_registers_globally, sends_outlast_a_crash, tls_sends_outlast_a_crash,
     a_hung_peer_gets_what_was_sent].

peers() -> [shim_ct:peer_opts(?MODULE)].

trailing_bytes(Config) -> c_case(Config, trailing_bytes, fun() -> ?assertEqual([], next()) end).

%% The VM stays suspended for longer than a node takes to shut down.
exit_delivers(Config) -> fill_suspended_vm(Config, exit_delivers, []).

%% Queued sends must not overflow a small outbox.
small_sends_wait(Config) -> fill_suspended_vm(Config, small_sends_wait, ["--outbox-bytes-max", "1200000"]).

fill_suspended_vm(Config, Case, Options) ->
    with_vm(Config, #{}, fun(Vm) ->
        Counter = serve(Vm, Case, fun() -> receive {sent, N} -> [<<_/binary>> = next() || _ <- lists:seq(1, N)] end end),
        Program = #{node := Node} = start_case(Config, Vm, Case, ["--hidden" | Options]),
        {line, <<"connected">>} = remora_ct:await_line(Program, ?WAIT),
        remora_ct:freeze(Vm),
        rcall(peer(1, Config), erlang, send, [{c, Node}, go]),
        {line, Sent} = remora_ct:await_line(Program, ?WAIT),
        timer:sleep(2_500),
        remora_ct:thaw(Vm),
        rcall(Vm, erlang, send, [Counter, {sent, binary_to_integer(Sent)}]),
        finish(Vm, Counter, Program)
    end).

exit_handler_sends(Config) ->
    c_case(Config, exit_handler_sends, fun() -> ?assert(is_pid(next())), ?assertEqual(1 bsl 20, byte_size(next())) end).

%% The program calls exit() right after its last send.
bursts_keep_order(Config) ->
    c_case(Config, bursts_keep_order, fun() ->
        next() ! go,
        Got = [{Thread, N} || _ <- lists:seq(1, 4 * 5_000), {Thread, N, _} <- [next()]],
        [?assert(lists:seq(1, 5_000) =:= proplists:get_all_values(Thread, Got)) || Thread <- [1, 2, 3, 4]]
    end).

calls_follow_sends(Config) ->
    c_case(Config, calls_follow_sends, fun() ->
        [begin ?assert(is_pid(next())), {'$gen_call', From, []} = next(), gen_server:reply(From, N) end || N <- lists:seq(1, 500)]
    end).

%% Messages above 4 KiB travel apart from their sender's pid.
threads_share_messages(Config) ->
    c_case(Config, threads_share_messages, fun() ->
        Pid = next(),
        Echo = fun(Messages) ->
            [Pid ! One || One <- Messages],
            ?assert(lists:sort(Messages) =:= lists:sort([next() || _ <- Messages]))
        end,
        [Echo([{N, binary:copy(<<N>>, Size)} || N <- lists:seq(1, Count)])
         || Size <- [1, 4_090, 70_000], Count <- lists:seq(1, 30) ++ [200]],
        Echo(lists:seq(1, 10_000)),
        [Pid ! [] || _ <- [1, 2, 3, 4]]
    end).

sends_fail(Config) ->
    Program = with_vm(Config, #{}, fun(Vm) ->
        Started = start_case(Config, Vm, sends_fail, ["--hidden"]),
        {line, <<"connected">>} = remora_ct:await_line(Started, ?WAIT),
        Started
    end),
    succeeds(Program).

send_after_stop(Config) -> c_case(Config, send_after_stop, fun() -> ?assertEqual(next(), next()) end).

%% The program itself keeps one buffer of the largest message.
memory_is_returned(Config) ->
    Vm = peer(1, Config),
    Program = #{node := Node} = start_double(Config, ""),
    connect(Vm, Program),
    Idle = resident_kb(Program),
    run(Vm, fun() ->
        [{double, Node} ! <<0:Size/unit:8>> || _ <- lists:seq(1, 10), Size <- [100_000, 1_000_000, 2_000_000, 3_000_000, 5_000_000]],
        4 = gen_server:call({double, Node}, 2, ?WAIT)
    end),
    wait_until(fun() -> resident_kb(Program) < Idle + 5_000 + 3_000 end, ?WAIT),
    remora_ct:stop(Program).

peer_loss(Config) ->
    c_case(Config, peer_loss, fun() ->
        [Pid, Pid, Pid] = [begin From = next(), true = disconnect_node(node(From)), From end || _ <- [one, all, none]],
        Pid ! again
    end).

cancel_and_fork(Config) -> c_case(Config, cancel_and_fork, fun Skip() -> is_pid(next()) orelse Skip() end).

aliases_and_timeouts(Config) ->
    c_case(Config, aliases_and_timeouts, fun() ->
        Pid = next(),
        Pid ! alias(),
        ?assertEqual(7, next()),
        Pid ! spawn(fun() -> next(), exit(timeout) end)
    end).

%% The service registers `patient' in the init of a server, before the VM has connected.
taken_name(Config) ->
    with_vm(Config, #{}, fun(Vm = #{node := Node}) ->
        Holder = rcall(Vm, erlang, spawn, [timer, sleep, [infinity]]),
        yes = rcall(Vm, global, register_name, [patient, Holder]),
        [succeeds(start_case(Config, Vm, taken_name, Options)) || Options <- [[], ["--discover", "nodes:" ++ atom_to_list(Node)]]],
        Service = native_SUITE:service_program(Config),
        run(Vm, fun() ->
            {ok, _} = remora_native:start_link(#{name => s, program => Service, visibility => visible, start_timeout => ?WAIT}),
            ?assert(gen_server:call({patient, remora_native:node(s)}, was_refused, ?WAIT)),
            ?assertEqual(Holder, global:whereis_name(patient))
        end)
    end).

%% A node that polled its full inbox would wake hundreds of times in a second.
full_inbox(Config) ->
    Vm = peer(1, Config),
    Filler = serve(Vm, full_inbox, fun() -> Pid = next(), Pid ! <<0:(9 bsl 20)/unit:8>>, pong = net_adm:ping(node(Pid)) end),
    Program = start_case(Config, Vm, full_inbox, ["--hidden"]),
    await(Vm, Filler),
    Before = wakeups(Program),
    timer:sleep(1_000),
    ?assertMatch(Count when Count < 100, wakeups(Program) - Before),
    remora_ct:stop(Program).

%% Each pair would part after at most 5 s. This VM also never joins `global', which must not prevent a registration.
any_tick_time(Config) ->
    with_vm(Config, #{ticktime => 4, otp_args => ["-connect_all", "false"]}, fun(Quick) ->
        Stays = fun() -> monitor_node(node(next()), true), receive {nodedown, _} = Lost -> error(Lost) after 6_000 -> ok end end,
        Pairs = [{Vm, serve(Vm, idle, Stays), Options}
                 || {Vm, Options} <- [{Quick, []}, {peer(1, Config), ["--hidden", "--net-ticktime", "5"]}]],
        Programs = [start_case(Config, Vm, idle, Options) || {Vm, _, Options} <- Pairs],
        succeeds(start_case(Config, Quick, free_name, [])),
        [await(Vm, Watcher) || {Vm, Watcher, _} <- Pairs],
        lists:foreach(fun remora_ct:stop/1, Programs)
    end).

ei_alone(Config) -> check_ei(Config, ei_check).
ei_relinked(Config) -> check_ei(Config, ei_check_relinked).

check_ei(Config, Name) ->
    Vm = peer(1, Config),
    Partner = serve(Vm, Name, fun() ->
        Pid = next(),
        Node = node(Pid),
        wait_until(fun() -> not lists:member(Node, nodes(connected)) end, ?WAIT),
        Monitor = monitor(process, {any, Node}),
        [{To, Node} ! hello || To <- [any, rex]],
        link(Pid),
        unlink(Pid),
        exit(Pid, kill),
        Flood = [<<N:(256 * 1024)/unit:8>> || N <- lists:seq(1, 64)],
        [Pid ! One || One <- Flood],
        [?assert(One =:= next()) || One <- Flood],
        disconnect_node(Node),
        ?assertMatch({'DOWN', Monitor, _, _, noconnection}, next()),
        Pid ! hd(Flood),
        ?assert(hd(Flood) =:= next())
    end),
    finish(Vm, Partner, start(Config, Name, ei_arguments(Vm, Name), "")).

ei_connects_to_ports(Config) ->
    [succeeds(start_ei_case(Config, Program, peer(1, Config), ports, ""))
     || Program <- [ei_check, ei_check_relinked]],
    ok.

ei_registers_globally(Config) ->
    Register = fun(#{node := Node}) ->
        succeeds(start(Config, ei_check, [atom_to_list(Node), "printer", "0", "global"], ""))
    end,
    with_vm(Config, #{}, Register),
    CNode = remora_ct:start_node_like_nut(Config, #{}),
    try Register(CNode) after remora_ct:stop(CNode) end.

%% The certificate has to fit the name that answers, whatever address was dialled.
relinked_port_needs_a_certificate(Config) ->
    Authority = authority(Config),
    Own = authority:issue(Authority, "node", #{}),
    Start = fun(Vm) -> start_ei_case(Config, ei_check_relinked, Vm, ports, tls_option(Own)) end,
    with_vm(Config, #{tls => Own}, fun(Vm) -> succeeds(Start(Vm)) end),
    Foreign = authority:issue(Authority, "foreign", #{names => "DNS.1=elsewhere.example\n"}),
    with_vm(Config, #{tls => Foreign}, fun(Vm) -> fails(Start(Vm), "fd >= 0 (erl_errno 5)") end).

relinked_frames_stay_whole(Config) ->
    Vm = peer(1, Config),
    Echo = serve(Vm, frames, fun() -> Pid = next(), [Pid ! next() || _ <- lists:seq(1, 120)] end),
    finish(Vm, Echo, start_ei_case(Config, ei_check_relinked, Vm, frames, "")).

relinked_sends_give_up(Config) ->
    with_vm(Config, #{}, fun(Vm) ->
        Reader = serve(Vm, stall, fun Read() ->
            <<Letter, _/binary>> = Frame = next(),
            ?assert(Frame =:= binary:copy(<<Letter>>, 600_000)),
            Letter =:= $z orelse Read()
        end),
        Program = start_ei_case(Config, ei_check_relinked, Vm, stall, ""),
        {line, <<"connected">>} = remora_ct:await_line(Program, ?WAIT),
        remora_ct:freeze(Vm),
        Stalled = remora_ct:await_line(Program, ?WAIT),
        remora_ct:thaw(Vm),
        ?assertEqual({line, <<"stalled">>}, Stalled),
        finish(Vm, Reader, Program)
    end).

%% ei alone cuts frames if threads or a limit meet a full socket, so it runs only the first two.
sends_outlast_a_crash(Config) ->
    Vm = peer(1, Config),
    [crash(Config, Vm, ei_crash, "", Row) || Row <- lists:sublist(crashes(), 2)],
    [crash(Config, Vm, ei_crash_relinked, "", Row) || Row <- crashes()],
    ok.

tls_sends_outlast_a_crash(Config) ->
    Certificate = authority:issue(authority(Config), "node", #{}),
    Tls = tls_option(Certificate),
    with_vm(Config, #{tls => Certificate}, fun(Vm) ->
        [crash_when_connected(Config, Vm, Tls, Row) || Row <- crashes()],
        hang_and_crash(Config, Vm, Tls, [20_000_000, 2, timeout, retries, 9])
    end).

%% Each row has the arguments of ei_crash.c. The signals are SIGKILL, SIGABRT and SIGSEGV.
crashes() ->
    [[10, 2_000, none, one, 9], [6_000_000, 2, none, one, 6], [10, 1, none, one, 11],
     [100_000, 30, nonblocking, threads, 0], [100_000, 30, timeout, child, 9]].

crash(Config, Vm, Program, Options, Row) ->
    {Counter, Started} = start_crash(Config, Vm, Program, Options, Row),
    await_count(Vm, Counter, Started).

%% OTP's TLS distribution drops a connection whose socket closes before the VM has set it up.
crash_when_connected(Config, Vm, Options, Row) ->
    {Counter, Program} = start_crash(Config, Vm, ei_crash_relinked, Options, Row ++ [waits]),
    #{node := Node} = Program,
    {line, <<"connected">>} = remora_ct:await_line(Program, ?WAIT),
    wait_until(fun() -> lists:member(Node, rcall(Vm, erlang, nodes, [connected])) end, ?WAIT),
    ok = remora_ct:signal("USR1", Program),
    await_count(Vm, Counter, Program).

%% The last two sizes exceed the kernel's buffer, so those sends fail after they have begun.
a_hung_peer_gets_what_was_sent(Config) ->
    Rows = [[1_000, 0, timeout, gives_up, 9], [300_000, 0, nonblocking, gives_up, 9],
            [300_000, 2, nonblocking, retries, 9], [20_000_000, 2, timeout, retries, 9],
            [20_000_000, 2, nonblocking, retries, 9]],
    with_vm(Config, #{}, fun(Vm) -> [hang_and_crash(Config, Vm, "", Row) || Row <- Rows] end).

hang_and_crash(Config, Vm, Options, Row) ->
    {Counter, Program} = start_crash(Config, Vm, ei_crash_relinked, Options, Row),
    {line, <<"connected">>} = remora_ct:await_line(Program, ?WAIT),
    remora_ct:freeze(Vm),
    _ = os:cmd("kill -USR1 " ++ integer_to_list(maps:get(os_pid, Program))),
    Line = remora_ct:await_line(Program, ?WAIT),
    remora_ct:thaw(Vm),
    case Line of
        {line, <<"stalled">>} -> await_count(Vm, Counter, Program);
        {line, Sent} -> await_count(Vm, Counter, Program, Sent)
    end.

start_crash(Config, Vm = #{node := Node}, Program, Options, Row) ->
    Name = remora_ct:unique("counter"),
    Counter = serve(Vm, Name, fun() ->
        receive {sent, From, Count} -> count_after_exit(From, Count) end
    end),
    Arguments = [lists:concat([One]) || One <- [Node, Name | Row]],
    {Counter, start(Config, Program, Arguments, Options)}.

count_after_exit(Node, Count) ->
    wait_until(fun() -> not lists:member(Node, nodes(connected)) end, ?WAIT),
    Take = fun Take() -> receive {Sender, N, _} -> [{Sender, N} | Take()] after 0 -> [] end end,
    Got = Take(),
    ?assertEqual(Count, length(Got)),
    [?assert(Numbers =:= lists:seq(1, length(Numbers)))
     || Sender <- proplists:get_keys(Got), Numbers <- [proplists:get_all_values(Sender, Got)]].

await_count(Vm, Counter, Program) ->
    {line, Sent} = remora_ct:await_line(Program, ?WAIT),
    await_count(Vm, Counter, Program, Sent).

await_count(Vm, Counter, Program = #{node := Node}, Sent) ->
    rcall(Vm, erlang, send, [Counter, {sent, Node, binary_to_integer(Sent)}]),
    await(Vm, Counter),
    remora_ct:stop(Program).

relinked_is_hidden(Config) ->
    Program = #{node := Node} = start_double(Config, ""),
    connect(peer(1, Config), Program),
    doubles(peer(1, Config), Node, hidden),
    succeeds(Program).

relinked_with_options(Config) ->
    Certificate = authority:issue(authority(Config), "node", #{}),
    Tls = tls_option(Certificate),
    with_vm(Config, #{tls => Certificate}, fun(Vm = #{node := VmNode}) ->
        Dialled = start_double(Config, Tls),
        doubles(Vm, maps:get(node, Dialled), hidden),
        succeeds(Dialled),
        Program = #{node := Node} = start_double(Config, Tls ++ " --hidden=false --discover nodes:" ++ atom_to_list(VmNode)),
        wait_until(fun() -> rcall(Vm, gen_server, call, [global_name_server, get_known]) =:= [Node] end, ?WAIT),
        doubles(Vm, Node, visible),
        succeeds(Program)
    end).

relinked_with_bad_options(Config) ->
    [fails(start(Config, double_relinked, [], Option ++ " 1"), Option)
     || Option <- ["--no-such", "--port"]],
    ok.

%% ---- helpers -----------------------------------------------------------------------------------------------------------

authority(Config) ->
    authority:new(filename:join(maps:get(dir, remora_ct:opts(Config)), remora_ct:unique("relink"))).

tls_option(Certificate) ->
    "--dist-tls-optfile \"" ++ authority:optfile(?OTP_RELEASE, Certificate, []) ++ "\"".

ei_arguments(Vm = #{node := Node}, Partner) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    {port, Port, _} = rcall(Vm, erl_epmd, port_please, [Name, {127, 0, 0, 1}]),
    [atom_to_list(Node), atom_to_list(Partner), integer_to_list(Port)].

start_ei_case(Config, Program, Vm, Case, Options) ->
    start(Config, Program, ei_arguments(Vm, Case) ++ [atom_to_list(Case)], Options).

start_double(Config, Options) ->
    Program = start(Config, double_relinked, [], Options),
    ?assertEqual({line, <<"ready">>}, remora_ct:await_line(Program, ?WAIT)),
    Program.

doubles(Vm, Node, Visibility) ->
    run(Vm, fun() ->
        ?assertEqual(4, gen_server:call({double, Node}, 2, ?WAIT)),
        ?assert(lists:member(Node, nodes(Visibility))),
        disconnect_node(Node)
    end).

c_case(Config, Case, Partner) ->
    Vm = peer(1, Config),
    Pid = serve(Vm, Case, Partner),
    finish(Vm, Pid, start_case(Config, Vm, Case, ["--hidden"])).

start_case(Config, #{node := Node}, Case, Options) -> start(Config, c_api_cases, [atom_to_list(Node), atom_to_list(Case) | Options], "").

start(Config, Program, Args, RelinkOptions) ->
    Name = native_SUITE:unique_name(),
    Env = [{"REMORA_EI_OPTIONS", RelinkOptions} | example_SUITE:env(Config)],
    Started = remora_ct:start_guarded(native_SUITE:support(Program), [Name | Args], Env, example_SUITE:log(Config, Name)),
    Started#{node => list_to_atom(Name)}.

%% Runs the program's partner under a name. The process exits with the outcome when await/2 asks for it.
serve(Vm, Name, Partner) ->
    run(Vm, fun() ->
        Pid = spawn(fun() ->
            Outcome = try Partner(), ok catch Class:Reason:Stack -> {Class, Reason, Stack} end,
            receive finish -> exit(Outcome) end
        end),
        register(Name, Pid),
        Pid
    end).

await(Vm, Pid) ->
    ?assertEqual(ok, run(Vm, fun() -> Ref = monitor(process, Pid), Pid ! finish, receive {'DOWN', Ref, _, _, Why} -> Why end end)).

finish(Vm, Partner, Program) ->
    succeeds(Program),
    await(Vm, Partner).

succeeds(Program) ->
    ?assertEqual(0, remora_ct:await_exit(Program, ?WAIT), remora_ct:log_lines(Program)),
    remora_ct:stop(Program).

fails(Program, Words) ->
    ?assertEqual(1, remora_ct:await_exit(Program, ?WAIT)),
    ?assertNotEqual(nomatch, string:find(remora_ct:log_lines(Program), Words)).

resident_kb(#{os_pid := Pid}) ->
    {ok, Status} = file:read_file(lists:concat(["/proc/", Pid, "/status"])),
    {match, [Kb]} = re:run(Status, "RssAnon:\\s+(\\d+)", [{capture, all_but_first, binary}]),
    binary_to_integer(Kb).

wakeups(#{os_pid := Pid}) ->
    Threads = [_, _ | _] = filelib:wildcard(lists:concat(["/proc/", Pid, "/task/*/status"])),
    lists:sum([binary_to_integer(Count) || File <- Threads, {ok, Status} <- [file:read_file(File)],
                                           <<"voluntary_ctxt_switches:\t", Count/binary>> <- string:lexemes(Status, "\n")]).

next() -> receive Message when Message =/= finish -> Message after ?WAIT -> error(no_message) end.

with_vm(Config, Options, Test) ->
    Vm = shim_ct:start_vm(Config, "vm", maps:merge(shim_ct:peer_opts(?MODULE), Options)),
    try Test(Vm) after remora_ct:stop(Vm) end.
