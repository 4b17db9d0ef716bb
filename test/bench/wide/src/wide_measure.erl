%% Measures a row. The two sides take turns, and each figure is the median of the rounds.
%%
%% The CPU time is that of all processes of a side (VMs, companions and commands), less their idle
%% load. It depends much less on other programs than the wall time does.
-module(wide_measure).
-export([row/2, idle_load/1]).
-export_type([result/0, cost/0]).
-import(wide_proc, [cpu_us/1]).

%% The times are microseconds for one operation.
-type cost() :: #{cpu := number(), wall := number(), reductions := number()}.
-type result() :: {ok, Ours :: cost(), Theirs :: cost()} | {error, term()}.

-define(ROUNDS, 3).
-define(IDLE_MS, 2_000).

-spec row(wide_table:row(), wide_cluster:sides()) -> result().
row(#{ours := Ours, peer := Peer, theirs := Theirs, input := Input}, Sides) ->
    PeerSide = case lists:last(Peer) of $* -> remora; _ -> plain end,
    try
        with_round(map_get(remora, Sides), Ours, Input, fun(OurRound) ->
            with_round(map_get(PeerSide, Sides), Theirs, Input, fun(TheirRound) ->
                take_turns(OurRound, TheirRound)
            end)
        end)
    catch
        exit:Reason -> {error, Reason};
        error:Reason:Stack -> {error, {Reason, Stack}}
    end.

-spec idle_load([wide_cluster:vm()]) -> float().
idle_load(Vms) ->
    Pids = wide_cluster:os_pids(Vms),
    Before = cpu_us(Pids),
    {Us, ok} = timer:tc(timer, sleep, [?IDLE_MS]),
    (cpu_us(Pids) - Before) / Us.

take_turns(OurRound, TheirRound) ->
    {Ours, Theirs} = lists:unzip([{OurRound(), TheirRound()} || _ <- lists:seq(1, ?ROUNDS)]),
    {ok, medians(Ours), medians(Theirs)}.

medians([First | _] = Costs) ->
    Median = fun(Key, _) -> bench:median(lists:sort([map_get(Key, Cost) || Cost <- Costs])) end,
    maps:map(Median, First).

%% Gives Use a function that runs one round and returns the cost of one operation.
with_round(Side, Prepare, #{new_vm := true} = Input, Use) ->
    Once = fun(New) -> with_callers(New, Prepare, Input, fun(Run, _) -> Run(1) end) end,
    Use(fun() -> wide_cluster:with_new_vm(Side, Once) end);
with_round(Side, Prepare, Input, Use) ->
    with_callers(Side, Prepare, Input, fun(Run, #{pids := Callers, longer := Longer}) ->
        _WarmUp = Run(1),
        Count = calibrate(Run, 1, Longer * round_us()),
        Use(fun() -> maps:map(fun(_, Sum) -> Sum / (Count * length(Callers)) end, Run(Count)) end)
    end).

with_callers(#{vms := [First | _] = Vms} = Side, Prepare, Input, Use) ->
    Callers = wide_cluster:call(First, wide_callers, start, [Prepare, Input]),
    Prepared = wide_cluster:os_pids(Vms),
    %% Only a new VM starts a program that outlives the operation.
    Pids = case Input of
               #{new_vm := true} -> fun() -> wide_cluster:os_pids(Vms) end;
               #{} -> fun() -> Prepared end
           end,
    try
        Use(fun(Count) -> cost(Side, Pids, Callers, Count) end, Callers)
    after
        wide_cluster:call(First, wide_callers, stop, [Callers])
    end.

%% A round also pays for one drain, so a much shorter one overstates the cost of a write.
round_us() -> 1_000 * list_to_integer(os:getenv("BENCH_ROUND_MS", "60")).

%% Returns how often each caller must repeat the operation to use the target's CPU time.
calibrate(Run, Count, Target) ->
    #{cpu := Measured, wall := Wall} = Run(Count),
    %% Other work of the cluster must not pass for the cost of a few quick operations.
    Cpu = min(Measured, 4 * Wall),
    case Cpu < Target / 4 andalso Wall < 3 * Target of
        true -> calibrate(Run, Count * clamp(Target / 3 / Cpu, 2, 30), Target);
        false -> clamp(Count * Target / Cpu, 1, 4 * Count)
    end.

clamp(Value, Least, Most) -> max(Least, min(Most, round(Value))).

cost(#{vms := [First | _] = Vms, idle := Idle}, Pids, Callers, Count) ->
    Reductions = reductions(Vms),
    Before = cpu_us(Pids()),
    Began = erlang:monotonic_time(microsecond),
    Wall = wide_cluster:call(First, wide_callers, run, [Callers, Count]),
    Used = cpu_us(Pids()) - Before,
    Passed = erlang:monotonic_time(microsecond) - Began,
    %% The idle load is an estimate, so it may take away half at most.
    #{cpu => lists:max([Used - Idle * Passed, Used / 2, 1]), wall => max(Wall, 1),
      reductions => reductions(Vms) - Reductions}.

reductions(Vms) ->
    lists:sum([element(1, wide_cluster:call(Vm, erlang, statistics, [reductions])) || Vm <- Vms]).
