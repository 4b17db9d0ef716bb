%% pacing_SUITE: what passes through the C-node slows its sender. A frozen VM stands for the slowest
%% link, and each case sends it several times the limit of an outbox.
-module(pacing_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(MIB, 1_048_576).
-define(CALLERS, 16).
-define(EACH, 5).
-define(BURST, 10_000).

cases() -> [shim_casts, shim_casts_while_dialling, shim_sends, shim_broadcasts, results,
            bursts_are_read_at_once].

peers() -> shim_ct:peers(?MODULE, 2).

init_per_testcase(_, Config) ->
    [Vm, Far] = remora_ct:peers(Config),
    Args = ["--outbox-bytes-max", integer_to_list(8 * ?MIB)],
    {ok, _} = shim_ct:start(Vm, #{visibility => visible, args => Args}),
    connect(Vm, Far),
    shim_ct:await_global([Vm, Far]),
    {ok, Companion} = rcall(Vm, remora_cluster, companion, []),
    Sink = rcall(Far, erlang, spawn, [timer, sleep, [infinity]]),
    [{companion, Companion}, {sink, Sink} | Config].

end_per_testcase(_, Config) ->
    lists:foreach(fun remora_ct:thaw/1, remora_ct:peers(Config)),
    true = rcall(peer(2, Config), erlang, exit, [sink(Config), kill]),
    shim_ct:stop(peer(1, Config)).

shim_casts(Config) -> flood(Config, shim_cast(Config, sink(Config))).

shim_casts_while_dialling(Config) ->
    Options = (remora_ct:opts(Config))#{name => remora_ct:unique("far"), hidden => true, release => 25},
    Far = remora_ct:start_peer(Options),
    Sink = rcall(Far, erlang, spawn, [timer, sleep, [infinity]]),
    try flood(Config, Far, Sink, shim_cast(Config, Sink)) after remora_ct:stop(Far) end.

shim_cast(Config, Sink) ->
    C = companion(Config),
    fun(Data) -> ok = remora_shim:rpc_cast(C, node(Sink), erlang, send, [Sink, Data], #{}) end.

shim_sends(Config) ->
    {C, Sink} = {companion(Config), sink(Config)},
    yes = rcall(peer(2, Config), global, register_name, [sink, Sink]),
    flood(Config, fun(Data) -> Sink = remora_shim:send_name(C, sink, Data) end).

shim_broadcasts(Config) ->
    {C, Sink} = {companion(Config), sink(Config)},
    _ = rcall(peer(2, Config), pg, start, [pg]),
    ok = rcall(peer(2, Config), pg, join, [sinks, Sink]),
    wait_until(fun() -> rcall(peer(1, Config), remora_shim, get_members, [C, pg, sinks]) =:= [Sink] end, ?WAIT),
    flood(Config, fun(Data) -> {ok, 1} = remora_shim:broadcast(C, pg, sinks, Data) end).

%% The calls end while their callers' VM is frozen.
results(Config) ->
    {[Vm, Far], C, Sink} = {remora_ct:peers(Config), companion(Config), sink(Config)},
    Count = ?CALLERS * ?EACH,
    Call = fun() -> {ok, <<_:?MIB/binary>>} = remora_rpc:call(node(Sink), ?MODULE, answer, [Sink], 50_000) end,
    Done = rcall(Vm, ?MODULE, start_callers, [Count, Call]),
    await_messages(Far, Sink, Count),
    remora_ct:freeze(Vm),
    run(Far, fun() ->
        {messages, Workers} = process_info(Sink, messages),
        lists:foreach(fun(Worker) -> Worker ! answer end, Workers)
    end),
    wait_until(fun() -> metric(Far, C, bytes_in) > Count * ?MIB end, ?WAIT),
    remora_ct:thaw(Vm),
    assert_done(Vm, Done, Count).

%% A busy VM polls seldom, so the number of polls decides how long a renewal waits behind a burst of
%% small answers. With the default buffer, this burst needs about 2,500 instead of 20.
bursts_are_read_at_once(Config) ->
    {[Vm, Far], C} = {remora_ct:peers(Config), companion(Config)},
    [Receiver, Tracer] = [rcall(Vm, erlang, spawn, [timer, sleep, [infinity]]) || _ <- [1, 2]],
    run(Vm, fun() ->
        {C, Port} = lists:keyfind(C, 1, erlang:system_info(dist_ctrl)),
        1 = erlang:trace(Port, true, [running_ports, {tracer, Tracer}])
    end),
    remora_ct:freeze(Vm),
    pong = run(Far, fun() ->
        Ping = {'$gen_call', {Receiver, <<0:100/unit:8>>}, {is_auth, node()}},
        lists:foreach(fun(_) -> {net_kernel, C} ! Ping end, lists:seq(1, ?BURST)),
        net_adm:ping(C)
    end),
    remora_ct:thaw(Vm),
    await_messages(Vm, Receiver, ?BURST),
    Polls = run(Vm, fun() ->
        Delivered = erlang:trace_delivered(all),
        receive {trace_delivered, all, Delivered} -> ok end,
        {messages, Events} = process_info(Tracer, messages),
        length([poll || {trace, _, in, _} <- Events])
    end),
    ?assertMatch(Few when Few > 0 andalso Few < 250, Polls).

answer(Sink) ->
    Sink ! self(),
    receive answer -> <<0:?MIB/unit:8>> end.

flood(Config, Send) -> flood(Config, peer(2, Config), sink(Config), Send).

flood(Config, Far, Sink, Send) ->
    {Vm, C} = {peer(1, Config), companion(Config)},
    remora_ct:freeze(Far),
    Caller = fun() -> lists:foreach(Send, lists:duplicate(?EACH, <<0:?MIB/unit:8>>)) end,
    Done = rcall(Vm, ?MODULE, start_callers, [?CALLERS, Caller]),
    wait_until(fun() -> metric(Vm, C, bytes_in) > ?CALLERS * ?MIB end, ?WAIT),
    %% The callers that wait hold up no other request.
    ?assertEqual(undefined, rcall(Vm, remora_shim, whereis_name, [C, nobody])),
    ?assert(metric(Vm, C, outbox_bytes) < 3 * ?MIB),
    remora_ct:thaw(Far),
    assert_done(Vm, Done, ?CALLERS),
    await_messages(Far, Sink, ?CALLERS * ?EACH).

%% The process that is returned gets the outcome of each caller.
start_callers(Count, Run) ->
    Done = spawn(timer, sleep, [infinity]),
    Caller = fun() -> Done ! try Run() of _ -> ok catch _:Why -> Why end end,
    lists:foreach(fun erlang:spawn/1, lists:duplicate(Count, Caller)),
    Done.

assert_done(Vm, Done, Count) ->
    await_messages(Vm, Done, Count),
    ?assertEqual({messages, lists:duplicate(Count, ok)}, rcall(Vm, erlang, process_info, [Done, messages])).

await_messages(Vm, Pid, Count) ->
    Length = fun() -> rcall(Vm, erlang, process_info, [Pid, message_queue_len]) end,
    wait_until(fun() -> Length() =:= {message_queue_len, Count} end, ?WAIT).

metric(Vm, C, Key) -> maps:get(Key, rcall(Vm, erpc, call, [C, remora, metrics, []])).
companion(Config) -> proplists:get_value(companion, Config).
sink(Config) -> proplists:get_value(sink, Config).
