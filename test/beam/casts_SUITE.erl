%% casts_SUITE: RPC casts wait where those of erpc do, and keep their order on either route.
-module(casts_SUITE).
-import(patient_cluster, [cluster/2, vm/2, name/1, companion/1, sink/1, messages/2]).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(MIB, 1_048_576).

cases() ->
    [paused_node_holds_no_caller, casts_need_no_answer, full_connection_holds_the_caller,
     call_follows_the_casts, order_survives_a_dial,
     companion_waits_for_the_dial_of_the_vm, companion_takes_over_after_a_failed_dial,
     caller_keeps_to_the_companion, silent_companion_is_not_overtaken,
     call_follows_a_large_cast_of_the_companion, bad_arguments_and_nodes].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].

end_per_testcase(_, _Config) -> patient_cluster:kill_all().

%% ---- Who waits ----------------------------------------------------------------------------------

%% The connection has taken every cast, so none has waited for the node.
paused_node_holds_no_caller(Config) ->
    [Vm, Paused] = cluster(Config, [#{}, plain]),
    Far = sink(Paused),
    remora_ct:freeze(Paused),
    run(Vm, fun() -> cast_all(Far, lists:seq(1, 200), 1_000) end),
    wait_until(fun() -> bytes_sent(Vm, Paused) > 200_000 end, ?WAIT),
    remora_ct:thaw(Paused),
    ?assertEqual(lists:seq(1, 200), await_numbers(Paused, Far, 200)).

%% A bulk transfer in the other direction delays all that the node sends.
casts_need_no_answer(Config) ->
    [Vm, Other] = cluster(Config, [#{}, plain]),
    Far = sink(Other),
    set_reading(Vm, Other, false),
    run(Vm, fun() -> cast_all(Far, lists:seq(1, 2_000), 200) end),
    ?assertEqual(lists:seq(1, 2_000), await_numbers(Other, Far, 2_000)).

%% The casts exceed the kernel's buffers, which can grow to 36 MiB. No timeout ends the wait.
full_connection_holds_the_caller(Config) ->
    [Vm, Hung] = cluster(Config, [#{call_timeout => 1_000}, plain]),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    Work = fun() -> cast_all(Far, lists:seq(1, 50), ?MIB), call(Far, 51, ?WAIT) end,
    {Caller, Leader} = run(Vm, fun() -> {spawn(Work), group_leader()} end),
    wait_until(fun() -> status(Vm, Caller) =:= suspended end, ?WAIT),
    timer:sleep(1_200),
    remora_ct:thaw(Hung),
    ?assertEqual([{N, Leader} || N <- lists:seq(1, 51)], await_notes(Hung, Far, 51)).

%% ---- Order --------------------------------------------------------------------------------------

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
    [Vm, Late] = [vm(Config, Options) || Options <- [#{}, plain]],
    Far = sink(Late),
    remora_ct:freeze(Late),
    Caller = start_caller(Vm, Far, 100, 1_000),
    rcall(Vm, erlang, send, [Caller, go_on]),
    remora_ct:thaw(Late),
    ?assertEqual(lists:seq(1, 102), await_numbers(Late, Far, 102)).

%% The hidden node connects to the companion while the first cast waits for the VM's net_kernel.
companion_waits_for_the_dial_of_the_vm(Config) ->
    {Vm, Hidden, Far} = with_hidden_node(Config, [], #{}),
    ok = rcall(Vm, sys, suspend, [net_kernel]),
    Caller = start_caller(Vm, Far, 1, 10),
    connect_companion(Vm, Hidden),
    rcall(Vm, erlang, send, [Caller, go_on]),
    timer:sleep(200),
    ok = rcall(Vm, sys, resume, [net_kernel]),
    ?assertEqual([1, 2, 3], await_numbers(Hidden, Far, 3)).

companion_takes_over_after_a_failed_dial(Config) ->
    {Vm, Hidden, Far} = with_hidden_node(Config, ["-kernel", "dist_auto_connect", "never"], #{}),
    Caller = start_caller(Vm, Far, 1, 10),
    connect_companion(Vm, Hidden),
    rcall(Vm, erlang, send, [Caller, go_on]),
    ?assertEqual([2, 3], await_numbers(Hidden, Far, 2)).

%% The VM connects while the companion's connection still has the caller's casts.
caller_keeps_to_the_companion(Config) ->
    {Vm, Hidden, Far} = with_hidden_node(Config, ["-kernel", "dist_auto_connect", "never"],
                                         #{args => ["--dist-auto-connect", "always"]}),
    {ok, _} = rcall(Vm, remora_rpc, call, [name(Hidden), erlang, node, []]),
    Companion = #{node => companion(Vm)},
    set_reading(Hidden, Companion, false),
    Caller = start_caller(Vm, Far, 100, 1_000),
    true = rcall(Vm, net_kernel, connect_node, [name(Hidden)]),
    rcall(Vm, erlang, send, [Caller, go_on]),
    timer:sleep(200),
    set_reading(Hidden, Companion, true),
    ?assertEqual(lists:seq(1, 102), await_numbers(Hidden, Far, 102)).

silent_companion_is_not_overtaken(Config) ->
    {Vm, Hidden, Far} = with_hidden_node(Config, [], #{}),
    connect_companion(Vm, Hidden),
    Caller = start_caller(Vm, Far, 1, 10),
    ?assertEqual([1], await_numbers(Hidden, Far, 1)),
    Program = #{os_pid => shim_ct:os_pid(Vm)},
    remora_ct:freeze(Program),
    wait_until(fun() -> not rcall(Vm, remora_state, is_responsive, []) end, ?WAIT),
    rcall(Vm, erlang, send, [Caller, go_on]),
    timer:sleep(200),
    remora_ct:thaw(Program),
    ?assertEqual([1, 2, 3], await_numbers(Hidden, Far, 3)),
    ?assertEqual([companion(Vm)], rcall(Hidden, erlang, nodes, [connected])).

%% The cast's fragments are still in the companion's outbox when the call arrives there.
call_follows_a_large_cast_of_the_companion(Config) ->
    {Vm, Hidden, Far} = with_hidden_node(Config, [], #{}),
    connect_companion(Vm, Hidden),
    Companion = #{node => companion(Vm)},
    Work = fun(N) -> ok = cast(Far, N, 8 * ?MIB + 50_000 * N), call(Far, N + 1, ?WAIT) end,
    [begin
         set_reading(Hidden, Companion, false),
         rcall(Vm, erlang, spawn, [erlang, apply, [Work, [N]]]),
         timer:sleep(100),
         set_reading(Hidden, Companion, true),
         ?assertEqual(lists:seq(1, N + 1), await_numbers(Hidden, Far, N + 1))
     end || N <- lists:seq(1, 20, 2)].

with_hidden_node(Config, OtpArgs, Options) ->
    Vm = vm([{otp_args, OtpArgs} | Config], Options#{visibility => visible}),
    Hidden = vm([{otp_args, ["-hidden"]} | Config], plain),
    {Vm, Hidden, sink(Hidden)}.

connect_companion(Vm, Hidden) ->
    true = rcall(Hidden, net_kernel, connect_node, [companion(Vm)]),
    wait_until(fun() -> rcall(Vm, remora_node_rows, type, [name(Hidden)]) =:= hidden end, ?WAIT).

bad_arguments_and_nodes(Config) ->
    Vm = vm(Config, #{}),
    [?assertEqual({error, badarg}, rcall(Vm, remora_rpc, cast, [name(Vm), erlang, node, Args]))
     || Args <- [none, [a | b], lists:seq(1, 256)]],
    Large = [<<0:100_000/unit:8>>],
    [?assertEqual(ok, rcall(Vm, remora_rpc, cast, [Node, erlang, size, Large]))
     || Node <- ['absent@127.0.0.1', no_host], _ <- [1, 2, 3]].

%% ---- Casts and their notes ----------------------------------------------------------------------

%% Returns when the casts have returned. After `go_on', the caller makes one more cast and a call.
start_caller(Vm, Sink, Count, Bytes) ->
    Work = fun(Starter) ->
               cast_all(Sink, lists:seq(1, Count), Bytes),
               Starter ! done,
               receive go_on -> ok = cast(Sink, Count + 1, 10) end,
               call(Sink, Count + 2, ?WAIT)
           end,
    Start = fun() ->
                Caller = spawn(erlang, apply, [Work, [self()]]),
                receive done -> Caller end
            end,
    remora_ct:run(Vm, Start, ?WAIT).

cast_all(Sink, Numbers, Bytes) -> lists:foreach(fun(N) -> ok = cast(Sink, N, Bytes) end, Numbers).

call(Sink, N, Timeout) -> remora_rpc:call(node(Sink), ?MODULE, note, [Sink, N, <<>>], Timeout).

cast(Sink, N, Bytes) -> remora_rpc:cast(node(Sink), ?MODULE, note, [Sink, N, <<0:Bytes/unit:8>>]).

note(Sink, N, _Data) -> Sink ! {self(), {N, group_leader()}}.

%% The pids of the functions show in which order they began.
await_notes(Vm, Sink, Count) ->
    wait_until(fun() -> length(messages(Vm, Sink)) =:= Count end, ?WAIT),
    [Note || {_Pid, Note} <- lists:sort(messages(Vm, Sink))].

await_numbers(Vm, Sink, Count) -> [N || {N, _Leader} <- await_notes(Vm, Sink, Count)].

status(Vm, Pid) -> element(2, rcall(Vm, erlang, process_info, [Pid, status])).

bytes_sent(Vm, Peer) ->
    {ok, [{_, Bytes}]} = run(Vm, fun() -> inet:getstat(socket_to(Peer), [send_oct]) end),
    Bytes.

socket_to(Peer) -> proplists:get_value(name(Peer), erlang:system_info(dist_ctrl)).

set_reading(Vm, Peer, IsReading) -> ok = run(Vm, fun() -> inet:setopts(socket_to(Peer), [{active, IsReading}]) end).
