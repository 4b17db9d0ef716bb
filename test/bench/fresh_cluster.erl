%% fresh_cluster: three new VMs for each measurement of broadcast, crowd and room.
-module(fresh_cluster).
-export([run_rounds/3, run_rounds/4, on_all/4]).

-define(VMS, 3).
-define(ROUNDS, 5).
-define(LONG_MS, 300_000).

%% The ways take turns. `pg' and `syn' run without remora, and all others but `hidden' with visible
%% companions. Measure returns `[{Row, Value}]', and the result has the median of each row.
run_rounds(Module, Ways, Measure) ->
    %% Schedulers that spin would take the shared cores from the other VMs.
    run_rounds(Module, Ways, Measure, ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"]).

run_rounds(Module, Ways, Measure, Args) ->
    Dir = os:getenv("BENCH_DIR"),
    Epmd = remora_ct:start_epmd(Dir),
    Opts = (shim_ct:peer_opts(Module))#{epmd_port => maps:get(port, Epmd), cookie => "bench",
                                        dir => Dir, otp_args => Args},
    Results = [Result || _ <- lists:seq(1, ?ROUNDS), Way <- Ways, Result <- run(Way, Opts, Measure)],
    remora_ct:stop(Epmd),
    [{Row, median(proplists:get_all_values(Row, Results))} || Row <- lists:sort(proplists:get_keys(Results))].

run(Way, Opts, Measure) ->
    Vms = [remora_ct:start_peer(Opts#{name => remora_ct:unique("vm")}) || _ <- lists:seq(1, ?VMS)],
    Companions = [start_companion(Vm, Way) || Way =/= pg, Way =/= syn, Vm <- Vms],
    shim_ct:await_global(Vms),
    Results = Measure(Way, Vms),
    lists:foreach(fun remora_ct:kill/1, Vms),
    lists:foreach(fun shim_ct:gone/1, Companions),
    Results.

start_companion(Vm, Way) ->
    {ok, _} = shim_ct:start(Vm, #{visibility => case Way of hidden -> hidden; _ -> visible end}),
    #{os_pid => shim_ct:os_pid(Vm)}.

on_all(Vms, Module, Function, Arguments) ->
    remora_ct:pmap(fun(Vm) -> ok = remora_ct:rcall(Vm, Module, Function, Arguments, ?LONG_MS) end, Vms).

median(Values) -> lists:nth(length(Values) div 2 + 1, lists:sort(Values)).
