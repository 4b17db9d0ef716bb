%% native: one C function, called as a remora service, a port, a plain ei C-node and a NIF. Each figure is the median of five runs,
%% and the ways take turns within a run. `call' is remora_native:call/4, which generated modules use.
-module(native).
-export([main/1, nif/2, dirty_nif/2]).

-define(RUNS, 5).
-define(MILLISECOND, 1_000_000). % Rounds of work() that take about so long.

main([Build, Service]) ->
    ok = erlang:load_nif(filename:join(Build, "nif"), 0),
    {ok, _} = remora_native:start_link(#{name => service, program => Service, args => ["--log-level", "warning"]}),
    Node = remora_native:node(service),
    ok = net_kernel:monitor_nodes(true, [{node_type, all}]),
    _ = open_port({spawn_executable, filename:join(Build, "c_node")}, []),
    receive {nodeup, 'c@127.0.0.1', _} -> ok end,
    Owner = spawn_link(fun() -> own_port(open_port({spawn_executable, filename:join(Build, "port")}, [{packet, 4}, binary])) end),
    Ways = [{"call", fun(Data, 0) -> remora_native:call(service, bench, work, [Data, 0]);
                        (Data, Rounds) -> remora_native:call(service, bench, blocking, [Data, Rounds]) end},
            {"erpc", fun(Data, 0) -> erpc:call(Node, bench, work, [Data, 0], 5_000);
                        (Data, Rounds) -> erpc:call(Node, bench, blocking, [Data, Rounds], 5_000) end},
            {"process", fun(Data, Rounds) -> ask({bench, Node}, Data, Rounds) end},
            {"port", fun(Data, Rounds) -> ask(Owner, Data, Rounds) end},
            {"plain ei", fun(Data, Rounds) -> ask({any, 'c@127.0.0.1'}, Data, Rounds) end},
            {"NIF", fun(Data, 0) -> nif(Data, 0); (Data, Rounds) -> dirty_nif(Data, Rounds) end}],
    [_] = lists:usort([Call(<<"same">>, 10) || {_, Call} <- Ways]),
    Large = binary:copy(<<0>>, 10_000_000),
    io:format("~-36s~s~n", ["", [io_lib:format("~12s", [Name]) || {Name, _} <- Ways]]),
    row(native_1_caller, "one caller, p50 (us)", Ways, fun(Call) -> percentile(50, times(5_000, fun() -> Call(<<>>, 0) end)) end),
    row(native_64_callers, "64 callers (calls/ms)", Ways, fun(Call) -> rate(64, 1_000, fun() -> Call(<<>>, 0) end) end),
    row(native_10_mb, "10 MB argument, p50 (us)", Ways, fun(Call) -> percentile(50, times(15, fun() -> Call(Large, 0) end)) end),
    row(native_speed_up, "CPU-bound, 64 callers / one caller", Ways, fun(Call) ->
        Compute = fun() -> Call(<<>>, ?MILLISECOND) end,
        rate(64, 5, Compute) / rate(1, 200, Compute)
    end),
    saturation(Node),
    halt(0).

saturation(Node) ->
    P99 = fun() -> percentile(99, times(5_000, fun() -> erpc:call(Node, bench, work, [<<>>, 0], 5_000) end)) end,
    Saturate = fun Again() -> erpc:call(Node, bench, blocking, [<<>>, 20 * ?MILLISECOND]), Again() end,
    Runs = [begin
                Idle = P99(),
                Callers = [spawn(Saturate) || _ <- lists:seq(1, 16)],
                Busy = P99(),
                [exit(Caller, kill) || Caller <- Callers],
                timer:sleep(1_000), % The jobs that have begun still run.
                {Idle, Busy}
            end || _ <- lists:seq(1, ?RUNS)],
    {Idles, Busies} = lists:unzip(Runs),
    bench:record(native_p99, idle, percentile(50, Idles)),
    bench:record(native_p99, saturated, percentile(50, Busies)),
    io:format("erpc p99: ~.1f us idle, ~.1f us with the pool saturated~n", [percentile(50, Idles), percentile(50, Busies)]).

row(Key, Title, Ways, Measure) ->
    Runs = [[Measure(Call) || {_, Call} <- Ways] || _ <- lists:seq(1, ?RUNS)],
    Medians = [percentile(50, [lists:nth(Column, Run) || Run <- Runs]) || Column <- lists:seq(1, length(Ways))],
    io:format("~-36s~s~n", [Title, [io_lib:format("~12.2f", [Median]) || Median <- Medians]]),
    [bench:record(Key, string:replace(Name, " ", "_"), Median) || {{Name, _}, Median} <- lists:zip(Ways, Medians)].

ask(To, Data, Rounds) ->
    Ref = make_ref(),
    To ! {self(), Ref, Data, Rounds},
    receive {_, Ref, Result} -> Result end.

own_port(Port) ->
    receive
        {Port, {data, Bytes}} ->
            {From, _, _} = Reply = binary_to_term(Bytes),
            From ! Reply;
        Request -> port_command(Port, term_to_iovec(Request))
    end,
    own_port(Port).

times(Count, Call) -> [microseconds(Call) || _ <- lists:seq(1, Count)].

rate(Callers, Each, Call) ->
    Repeat = fun() -> [Call() || _ <- lists:seq(1, Each)] end,
    Took = microseconds(fun() ->
        [receive {'DOWN', Ref, _, _, Reason} -> normal = Reason end || {_, Ref} <- [spawn_monitor(Repeat) || _ <- lists:seq(1, Callers)]]
    end),
    1_000 * Callers * Each / Took.

microseconds(Call) ->
    Began = erlang:monotonic_time(nanosecond),
    _ = Call(),
    (erlang:monotonic_time(nanosecond) - Began) / 1_000.

percentile(Percent, Values) -> lists:nth(max(1, (length(Values) * Percent + 99) div 100), lists:sort(Values)).

nif(_Data, _Rounds) -> erlang:nif_error(not_loaded).
dirty_nif(_Data, _Rounds) -> erlang:nif_error(not_loaded).
