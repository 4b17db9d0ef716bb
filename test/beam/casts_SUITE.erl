%% casts_SUITE: RPC casts to a node that hangs or reads slowly, and what a VM still holds when it stops.
-module(casts_SUITE).
-import(patient_cluster, [cluster/2, vm/2, keep/1, name/1, companion/1, sink/1, messages/2]).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(MIB, 1_048_576).

cases() ->
    [hung_node_holds_no_caller, other_traffic_hides_no_hang, crowd_of_callers_fills_no_connection,
     callers_wait_at_the_limit, hidden_caller_times_out_at_the_limit,
     call_follows_the_casts, order_survives_a_dial, casts_end_with_the_connection,
     companion_route_queues_too, slow_node_sets_the_pace, caller_waits_while_the_queue_drains,
     others_pass_a_long_queue, stop_waits_for_casts, stop_waits_for_the_companion_route,
     vm_may_halt_after_remora_stops, stop_gives_up_and_counts, few_casts_delay_no_stop,
     stop_waits_for_a_large_cast, stop_does_not_wait_for_later_casts,
     bad_arguments_and_nodes, callers_take_turns, window_follows_the_link].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].

end_per_testcase(_, _Config) -> patient_cluster:kill_all().

%% ---- A node that hangs --------------------------------------------------------------------------

hung_node_holds_no_caller(Config) ->
    [Vm, Healthy, Hung] = cluster(Config, [#{}, plain, plain]),
    [Near, Far] = [sink(Each) || Each <- [Healthy, Hung]],
    remora_ct:freeze(Hung),
    Caller = fun() ->
                 [ok = cast(Sink, N, 100_000) || N <- lists:seq(1, 300), Sink <- [Far, Near]],
                 remora_rpc:call(node(Far), ?MODULE, note, [Far, 301, <<>>], 2 * ?WAIT)
             end,
    Leader = run(Vm, fun() -> spawn(Caller), group_leader() end),
    await_notes(Healthy, Near, 300),
    Metrics = rcall(Vm, erpc, call, [companion(Vm), remora, metrics, []]),
    ?assertMatch(#{outbox_bytes := Bytes} when Bytes < ?MIB, Metrics),
    ?assertEqual(ok, rcall(Vm, erlang, send, [{nobody, name(Hung)}, direct, [nosuspend]])),
    remora_ct:thaw(Hung),
    ?assertEqual([{N, Leader} || N <- lists:seq(1, 301)], await_notes(Hung, Far, 301)).

%% The hung VM's kernel keeps taking the messages.
other_traffic_hides_no_hang(Config) ->
    [Vm, Hung] = cluster(Config, [#{call_timeout => 2 * ?WAIT}, plain]),
    [Far, Other] = [sink(Hung) || _ <- [1, 2]],
    remora_ct:freeze(Hung),
    rcall(Vm, erlang, spawn, [?MODULE, chat, [Other]]),
    start_caller(Vm, Far, 100, 1_000),
    remora_ct:thaw(Hung),
    ?assertEqual(lists:seq(1, 100), await_numbers(Hung, Far, 100)).

chat(Pid) ->
    Pid ! hello,
    timer:sleep(150),
    chat(Pid).

%% They are more than the queue takes.
crowd_of_callers_fills_no_connection(Config) ->
    [Vm, Hung] = cluster(Config, [#{call_timeout => 2 * ?WAIT}, plain]),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    Processes = fun() -> rcall(Vm, erlang, system_info, [process_count]) end,
    Before = Processes(),
    run(Vm, fun() -> [spawn(fun() -> ok = cast(Far, N, 10_000) end) || N <- lists:seq(1, 15_000)], ok end),
    Info = fun(Item) -> element(2, rcall(Vm, erlang, process_info, [backlog(Vm, Hung), Item])) end,
    wait_until(fun() -> backlog(Vm, Hung) =/= undefined andalso Info(message_queue_len) =:= 0 end, ?WAIT),
    ?assertEqual(ok, rcall(Vm, erlang, send, [{nobody, name(Hung)}, direct, [nosuspend]])),
    ?assertMatch(Count when Count < Before + 15_100, Processes()),
    Start = Info(reductions),
    remora_ct:thaw(Hung),
    ?assertEqual(lists:seq(1, 15_000), lists:sort(await_numbers(Hung, Far, 15_000))),
    ?assertMatch(End when End - Start < 15_000 * 1_000, Info(reductions)).

%% Beside a visible companion, a cast has no timeout.
callers_wait_at_the_limit(Config) ->
    [Vm, Hung] = cluster(Config, [#{visibility => visible, call_timeout => 1_000}, plain]),
    [Done, Far] = [sink(Each) || Each <- [Vm, Hung]],
    remora_ct:freeze(Hung),
    Caller = fun() -> [Done ! ok = cast(Far, N, ?MIB) || N <- lists:seq(1, 120)] end,
    rcall(Vm, erlang, spawn, [Caller]),
    wait_until(fun() -> length(messages(Vm, Done)) >= 64 end, ?WAIT),
    timer:sleep(1_500),
    ?assertMatch(Count when Count < 100, length(messages(Vm, Done))),
    remora_ct:thaw(Hung),
    ?assertEqual(lists:seq(1, 120), await_numbers(Hung, Far, 120)),
    wait_until(fun() -> backlog(Vm, Hung) =:= undefined end, ?WAIT).

hidden_caller_times_out_at_the_limit(Config) ->
    [Vm, Hung] = cluster(Config, [#{visibility => hidden, call_timeout => 2_000}, plain]),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    Fill = fun() -> lists:takewhile(fun(N) -> cast(Far, N, ?MIB) =:= ok end, lists:seq(1, 120)) end,
    Accepted = remora_ct:run(Vm, Fill, ?WAIT),
    ?assertMatch(Count when Count >= 64 andalso Count < 100, length(Accepted)),
    remora_ct:thaw(Hung),
    wait_until(fun() -> backlog(Vm, Hung) =:= undefined end, ?WAIT),
    ?assertEqual(Accepted, await_numbers(Hung, Far, length(Accepted))).

%% The node does not read from the VM, but would from a visible companion.
call_follows_the_casts(Config) ->
    [Vm, Other] = cluster(Config, [#{}, plain]),
    Far = sink(Other),
    set_reading(Other, Vm, false),
    Calls = fun() ->
                ok = cast(Far, 1, 10),
                [remora_rpc:call(node(Far), ?MODULE, note, [Far, 2, <<>>], 300)
                 | remora_rpc:multicall([node(Far)], ?MODULE, note, [Far, 3, <<>>], 300)]
            end,
    ?assertEqual([{error, timeout}, {error, timeout}], run(Vm, Calls)),
    set_reading(Other, Vm, true),
    ?assertEqual([1, 2, 3], await_numbers(Other, Far, 3)).

order_survives_a_dial(Config) ->
    [Vm, Hung] = [vm(Config, Options) || Options <- [#{}, plain]],
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    Caller = start_caller(Vm, Far, 300, 10_000),
    Backlog = backlog(Vm, Hung),
    ok = rcall(Vm, sys, suspend, [Backlog]),
    remora_ct:thaw(Hung),
    shim_ct:await_global([Vm, Hung]),
    rcall(Vm, erlang, send, [Caller, one_more]),
    timer:sleep(200),
    ok = rcall(Vm, sys, resume, [Backlog]),
    ?assertEqual(lists:seq(1, 301), await_numbers(Hung, Far, 301)).

casts_end_with_the_connection(Config) ->
    [Vm, #{opts := Same} = Hung] = cluster(Config, [#{}, plain]),
    Node = name(Hung),
    Log = log_to_file(Config, Vm),
    Cast = fun(Message) -> ok = remora_rpc:cast(Node, erlang, send, [sink, Message]) end,
    remora_ct:freeze(Hung),
    remora_ct:run(Vm, fun() -> lists:foreach(Cast, lists:duplicate(30, <<0:?MIB/unit:8>>)) end, ?WAIT),
    remora_ct:kill(Hung),
    wait_until(fun() -> logged_count(Log, "no connection") =:= 30 end, ?WAIT),
    wait_until(fun() -> rcall(Vm, remora_epmd, has, [Node]) =:= false end, ?WAIT),
    Next = keep(remora_ct:start_peer(Same)),
    Sink = sink(Next),
    true = rcall(Next, erlang, register, [sink, Sink]),
    run(Vm, fun() -> Cast(again) end),
    wait_until(fun() -> messages(Next, Sink) =:= [again] end, ?WAIT).

companion_route_queues_too(Config) ->
    {Vm, Hung, Far} = hang_behind_the_companion(Config),
    Caller = start_caller(Vm, Far, 300, 100_000),
    Multicall = fun() ->
                    ok = remora_rpc:cast(node(Far), erlang, node, []),
                    remora_rpc:multicall([node(Far), node()], timer, sleep, [20], 3_000)
                end,
    ?assertEqual([{error, timeout}, {ok, ok}], remora_ct:run(Vm, Multicall, ?WAIT)),
    rcall(Vm, erlang, send, [Caller, call]),
    remora_ct:thaw(Hung),
    %% The call can pass between the fragments of the last casts in the companion's outbox.
    {Early, Last} = lists:split(297, await_numbers(Hung, Far, 301)),
    ?assertEqual(lists:seq(1, 301), Early ++ lists:sort(Last)),
    ?assertNot(lists:member(name(Hung), rcall(Vm, erlang, nodes, [connected]))).

hang_behind_the_companion(Config) ->
    Vm = vm([{otp_args, ["-kernel", "dist_auto_connect", "never"]} | Config],
            #{args => ["--dist-auto-connect", "always"]}),
    Hung = vm([{otp_args, ["-hidden"]} | Config], plain),
    {ok, _} = rcall(Vm, remora_rpc, call, [name(Hung), erlang, node, []]),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    {Vm, Hung, Far}.

%% ---- A node that is only slow -------------------------------------------------------------------

%% A real slow link would stand still whenever the test's machine does, so here the kernel only
%% claims that packets are delivered. The comparison with plain OTP has the real one.
slow_node_sets_the_pace(Config) ->
    [Vm, Slow] = cluster(Config, [#{call_timeout => 2 * ?WAIT}, plain]),
    [Done, Far] = [sink(Each) || Each <- [Vm, Slow]],
    Progress = fun() -> run(Vm, fun() -> remora_os:tcp_progress(socket_to(Slow)) end) end,
    {ok, Before} = Progress(),
    connect(Vm, Slow),
    ?assertMatch({ok, After} when After =/= Before, Progress()),
    pretend_progress(Vm),
    remora_ct:freeze(Slow),
    rcall(Vm, erlang, spawn, [fun() -> [Done ! ok = cast(Far, N, ?MIB) || N <- lists:seq(1, 50)] end]),
    await_looks(Vm, 35),
    ?assertMatch(Count when Count < 30, length(messages(Vm, Done))),
    remora_ct:thaw(Slow),
    ?assertEqual(lists:seq(1, 50), await_numbers(Slow, Far, 50)).

caller_waits_while_the_queue_drains(Config) ->
    [Vm, Slow] = cluster(Config, [#{call_timeout => 2 * ?WAIT}, plain]),
    Far = sink(Slow),
    remora_ct:freeze(Slow),
    Caller = start_caller(Vm, Far, 30, ?MIB),
    pretend_progress(Vm),
    await_looks(Vm, 2),
    rcall(Vm, erlang, send, [Caller, one_more]),
    await_looks(Vm, 20),
    ?assert(rcall(Vm, erlang, is_process_alive, [Caller])),
    remora_ct:thaw(Slow),
    ?assertEqual(lists:seq(1, 31), await_numbers(Slow, Far, 31)),
    wait_until(fun() -> not rcall(Vm, erlang, is_process_alive, [Caller]) end, ?WAIT).

pretend_progress(Vm) ->
    Source = ["-module(remora_os).", "-export([tcp_progress/1, uptime/0]).", "uptime() -> error.",
              "tcp_progress(_) -> looks ! look, {ok, erlang:unique_integer()}."],
    true = rcall(Vm, erlang, register, [looks, sink(Vm)]),
    {module, _} = run(Vm, fun() ->
        Parse = fun(Text) -> element(2, erl_parse:parse_form(element(2, erl_scan:string(Text)))) end,
        {ok, Module, Code} = compile:forms(lists:map(Parse, Source)),
        code:load_binary(Module, "", Code)
    end).

await_looks(Vm, Count) ->
    wait_until(fun() -> length(messages(Vm, rcall(Vm, erlang, whereis, [looks]))) >= Count end, ?WAIT).

%% The link carries 2 MB a second, so the queue lasts for half a minute, and longer on a busy machine.
others_pass_a_long_queue(Config) ->
    Slow = vm(Config, plain),
    Epmd = remora_ct:start_epmd(proplists:get_value(priv_dir, Config)),
    Link = slow_link:start(Slow, maps:get(port, Epmd)),
    try
        Vm = vm([{epmd, Epmd} | Config], #{visibility => hidden, call_timeout => 2 * ?WAIT}),
        shim_ct:await_global([Vm, Slow]),
        [Far, Other] = [sink(Slow) || _ <- [1, 2]],
        slow_link:set(Link, #{bytes_per_ms => 0}),
        start_caller(Vm, Far, 600, 100_000),
        slow_link:set(Link, #{bytes_per_ms => 2_000}),
        wait_until(fun() -> length(messages(Slow, Far)) > 120 end, 2 * ?WAIT),
        Use = fun() ->
                  ok = remora_registry:register(printer, self()),
                  ok = cast(Other, 1, 10),
                  {ok, _} = remora_rpc:call(node(Other), ?MODULE, note, [Other, 2, <<>>])
              end,
        remora_ct:run(Vm, Use, 2 * ?WAIT),
        ?assertEqual([1, 2], await_numbers(Slow, Other, 2)),
        ?assertMatch(Count when Count < 600, length(messages(Slow, Far))),
        slow_link:set(Link, #{}),
        ?assertEqual(lists:seq(1, 600), await_numbers(Slow, Far, 600))
    after
        remora_ct:stop(Epmd)
    end.

%% ---- Stops --------------------------------------------------------------------------------------

%% The caller belongs to an application, whose processes are killed when it stops.
stop_waits_for_casts(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    start_application(Vm, fun() -> [ok = cast(Far, N, 100_000) || N <- lists:seq(1, 400)] end),
    stop_and_resume(Vm, Hung),
    ?assertEqual(lists:seq(1, 400), await_numbers(Hung, Far, 400)).

stop_waits_for_the_companion_route(Config) ->
    {Vm, Hung, Far} = hang_behind_the_companion(Config),
    ok = shim_ct:stop(Vm),
    Options = #{binary => {at, shim_ct:program(Vm)}, args => ["--dist-auto-connect", "always"]},
    start_application(Vm, fun() ->
        {ok, _} = remora:start_link(Options),
        [ok = cast(Far, N, 100_000) || N <- lists:seq(1, 100)]
    end, {child, remora_sup}),
    stop_and_resume(Vm, Hung),
    ?assertEqual(lists:seq(1, 100), await_numbers(Hung, Far, 100)).

vm_may_halt_after_remora_stops(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    start_caller(Vm, Far, 400, 100_000),
    rcall(Vm, erlang, spawn, [fun() -> ok = remora:stop(), halt() end]),
    resume_later(Vm, Hung),
    ?assertEqual(lists:seq(1, 400), await_numbers(Hung, Far, 400)).

%% A round trip passes between its fragments.
stop_waits_for_a_large_cast(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    start_caller(Vm, Far, 1, 10_000_000),
    rcall(Vm, erlang, spawn, [fun() -> ok = remora:stop(), halt() end]),
    resume_later(Vm, Hung),
    ?assertEqual([1], await_numbers(Hung, Far, 1)).

%% remora is outside any application, so it takes casts until the VM's end.
stop_does_not_wait_for_later_casts(Config) ->
    [Vm, Other] = cluster(Config, [#{}, plain]),
    Log = log_to_file(Config, Vm),
    Node = name(Other),
    Flood = fun Flood() ->
                _ = remora_rpc:cast(Node, erlang, size, [<<0:200_000/unit:8>>]),
                Flood()
            end,
    [rcall(Vm, erlang, spawn, [Flood]) || _ <- [1, 2, 3]],
    wait_until(fun() -> backlog(Vm, Other) =/= undefined end, ?WAIT),
    ok = rcall(Vm, init, stop, []),
    await_exit(Vm),
    ?assertEqual(0, logged_count(Log, "remora stopped")).

%% The first cast to each node is more than the kernel takes, which would keep the VM from exiting.
stop_gives_up_and_counts(Config) ->
    [Vm | Hung] = cluster(Config, [#{}, plain, plain]),
    Log = log_to_file(Config, Vm),
    Sinks = [sink(Each) || Each <- Hung],
    lists:foreach(fun remora_ct:freeze/1, Hung),
    [start_caller(Vm, Far, 2, 9 * ?MIB) || Far <- Sinks],
    ok = rcall(Vm, init, stop, []),
    wait_until(fun() -> logged_count(Log, "remora stopped") =:= 4 end, 3 * ?WAIT),
    await_exit(Vm).

%% What the kernel takes needs no confirmation, as in plain OTP. A stop that waited would give up.
few_casts_delay_no_stop(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Far = sink(Hung),
    Log = log_to_file(Config, Vm),
    remora_ct:freeze(Hung),
    start_caller(Vm, Far, 20, 1_000),
    timer:sleep(500),
    ok = rcall(Vm, init, stop, []),
    await_exit(Vm),
    ?assertEqual(0, logged_count(Log, "")).

stop_and_resume(Vm, Hung) ->
    ok = rcall(Vm, init, stop, []),
    resume_later(Vm, Hung).

%% Without a wait, the VM has discarded its queues within this time.
resume_later(Vm, Hung) ->
    timer:sleep(3_000),
    remora_ct:thaw(Hung),
    await_exit(Vm).

await_exit(Vm) -> wait_until(fun() -> not remora_ct:alive(Vm) end, ?WAIT).

start_application(Vm, Work) -> start_application(Vm, Work, idle).

start_application(Vm, Work, Top) ->
    ok = rcall(Vm, application, load, [{application, job, [{mod, {?MODULE, {Work, Top}}}]}]),
    ok = remora_ct:rcall(Vm, application, start, [job], ?WAIT).

start(normal, {Work, Top}) ->
    Work(),
    case Top of
        idle -> {ok, spawn_link(timer, sleep, [infinity])};
        {child, Name} -> {ok, whereis(Name)}
    end.

stop(_State) -> ok.

log_to_file(Config, Vm) ->
    File = remora_ct:tmp_path(atom_to_list(remora_ct:unique("casts_log"))),
    Handler = #{config => #{file => File, filesync_repeat_interval => 100}},
    ok = rcall(Vm, logger, add_handler, [?MODULE, logger_std_h, Handler]),
    remora_ct:outside(maps:get(release, peer(1, Config)), File).

logged_count(Log, Why) ->
    {ok, Text} = file:read_file(Log),
    case re:run(Text, ["(\\d+) RPC cast.*", Why], [global, {capture, all_but_first, list}]) of
        {match, Counts} -> lists:sum([list_to_integer(Count) || [Count] <- Counts]);
        nomatch -> 0
    end.

bad_arguments_and_nodes(Config) ->
    Vm = vm(Config, #{}),
    [?assertEqual({error, badarg}, rcall(Vm, remora_rpc, cast, [name(Vm), erlang, node, Args]))
     || Args <- [none, [a | b], lists:seq(1, 256)]],
    Large = [<<0:100_000/unit:8>>],
    [?assertEqual(ok, rcall(Vm, remora_rpc, cast, [Node, erlang, size, Large]))
     || Node <- ['absent@127.0.0.1', no_host], _ <- [1, 2, 3]].

%% ---- The core -----------------------------------------------------------------------------------

callers_take_turns(_Config) ->
    Casts = [{bulk, 1}, {bulk, 2}, {bulk, 3}, {gone, 1}, {first, 1}, {second, 1}, {first, 2}, {bulk, 4}],
    Add = fun({Caller, N}, Queue) -> remora_cast_queue:add(Caller, N, 10, Queue) end,
    Added = lists:foldl(Add, remora_cast_queue:new(), Casts),
    {Taken, Sent} = take_all(lists:foldl(fun remora_cast_queue:withdraw/2, Added, [gone, bulk])),
    ?assertEqual([{bulk, 1}, {first, 1}, {second, 1}, {bulk, 2}, {first, 2}, {bulk, 3}], Taken),
    ?assertEqual({0, 6}, {remora_cast_queue:queued(Sent), remora_cast_queue:unconfirmed(Sent)}),
    ?assertEqual(none, remora_cast_queue:begin_trip(0, usual, Sent)),
    Confirmed = remora_cast_queue:end_trip(1, remora_cast_queue:begin_trip(0, urgent, Sent)),
    ?assertEqual(0, remora_cast_queue:unconfirmed(Confirmed)).

%% Others wait for 1.5 s at most behind the casts, which get at least half of the link.
window_follows_the_link(_Config) ->
    Add = fun(N, Queue) -> remora_cast_queue:add(bulk, N, 10_000, Queue) end,
    Queue = lists:foldl(Add, remora_cast_queue:new(), lists:seq(1, 6_000)),
    [begin
         {Ms, LongestWait} = drain({0, 0, none}, Queue, {RoundTripMs, 10_000 / BytesPerMs}, 0),
         ?assertMatch({_, _, Wait} when Wait =< 1_500, {RoundTripMs, BytesPerMs, LongestWait}),
         Limit = 2 * 60_000_000 / BytesPerMs + 20 * RoundTripMs,
         ?assertMatch({_, _, Took} when Took < Limit, {RoundTripMs, BytesPerMs, Ms})
     end || RoundTripMs <- [1, 50, 300], BytesPerMs <- [45, 1_000, 10_000]].

%% The link is busy until FreeAt, and the round trip ends at TripAt.
drain({Now, FreeAt, TripAt}, Queue, {RoundTripMs, CastMs} = Link, LongestWait) ->
    case {remora_cast_queue:begin_trip(round(Now), usual, Queue), remora_cast_queue:take(Queue), TripAt} of
        {none, none, none} ->
            {Now, LongestWait};
        {none, none, _} ->
            drain({TripAt, FreeAt, none}, remora_cast_queue:end_trip(round(TripAt), Queue), Link, LongestWait);
        {none, {_, _, Rest}, _} ->
            Later = max(Now, FreeAt) + CastMs,
            drain({Now, Later, TripAt}, Rest, Link, max(LongestWait, Later - Now));
        {Begun, _, _} ->
            drain({Now, FreeAt, max(Now, FreeAt) + RoundTripMs}, Begun, Link, LongestWait)
    end.

take_all(Queue) ->
    case remora_cast_queue:take(Queue) of
        {Caller, Cast, Rest} ->
            {Others, Sent} = take_all(Rest),
            {[{Caller, Cast} | Others], Sent};
        none ->
            {[], Queue}
    end.

%% ---- Casts and their notes ----------------------------------------------------------------------

%% Returns when the casts have returned. The caller then sends one more request when it is told to.
start_caller(Vm, Sink, Count, Bytes) ->
    Start = fun() ->
                Starter = self(),
                Caller = spawn(fun() ->
                                   [ok = cast(Sink, N, Bytes) || N <- lists:seq(1, Count)],
                                   Starter ! done,
                                   send_last(Sink, Count + 1)
                               end),
                receive done -> Caller end
            end,
    remora_ct:run(Vm, Start, ?WAIT).

send_last(Sink, N) ->
    receive
        one_more -> cast(Sink, N, 10);
        call -> remora_rpc:call(node(Sink), ?MODULE, note, [Sink, N, <<>>], ?WAIT)
    end.

cast(Sink, N, Bytes) -> remora_rpc:cast(node(Sink), ?MODULE, note, [Sink, N, <<0:Bytes/unit:8>>]).

note(Sink, N, _Data) -> Sink ! {self(), {N, group_leader()}}.

%% The pids of the functions show in which order they began.
await_notes(Vm, Sink, Count) ->
    wait_until(fun() -> length(messages(Vm, Sink)) =:= Count end, ?WAIT),
    [Note || {_Pid, Note} <- lists:sort(messages(Vm, Sink))].

await_numbers(Vm, Sink, Count) -> [N || {N, _Leader} <- await_notes(Vm, Sink, Count)].

backlog(Vm, Other) ->
    rcall(Vm, erlang, whereis, [list_to_atom(lists:concat([remora_casts_by_this_vm_to_, name(Other)]))]).

socket_to(Peer) -> proplists:get_value(name(Peer), erlang:system_info(dist_ctrl)).

set_reading(Vm, Peer, IsReading) -> ok = run(Vm, fun() -> inet:setopts(socket_to(Peer), [{active, IsReading}]) end).
