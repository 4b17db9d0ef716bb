%% entities: what entities cost on three VMs at the default settings. `BENCH_ONLY=entities test/bench/run.sh` prints:
%%
%%   calls         the time of a call to a running entity on another node, beside gen_server:call by pid; the two alternate
%%   first calls   calls to new keys per second, beside Horde if BENCH_HORDE has its code
%%   many          the same calls among BENCH_ENTITIES entities (1,000,000), and their memory beyond that of bare servers
%%   gaps          the longest time between two answers of a key, for one key of each shard of the VM that goes
%%
%% BENCH_MAILBOX names another mode than `queue'.
-module(entities).
-compile([export_all, nowarn_export_all]).

-define(LONG_MS, 300_000).
-define(ROUNDS, 9).

main() ->
    Dir = os:getenv("BENCH_DIR"),
    Epmd = remora_ct:start_epmd(Dir),
    Opts = #{epmd_port => maps:get(port, Epmd), cookie => "bench", dir => Dir},
    Parts = string:lexemes(os:getenv("BENCH_PARTS", "calls first_calls many drain killed_vm lost_host lost_leader"), " "),
    [with_cluster(list_to_atom(Part), Opts) || Part <- Parts],
    remora_ct:stop(Epmd),
    halt(0).

with_cluster(Part, Opts) ->
    #{modules := Modules} = shim_ct:peer_opts(?MODULE),
    Vms = [remora_ct:start_peer(Opts#{name => remora_ct:unique("vm"), modules => Modules, process_limit => 1_048_576}) || _ <- [1, 2, 3]],
    Options = #{election => #{cluster_size => 3}, discovery => #{sources => [{nodes, [Node || #{node := Node} <- Vms]}]}},
    [begin {ok, _} = shim_ct:start(Vm, Options), on(Vm, host, []) end || Vm <- Vms],
    on(hd(Vms), await_hosts, [3]),
    {[Leader], Followers} = lists:partition(fun(Vm) -> remora_ct:rcall(Vm, remora_election, am_i_leader, []) end, Vms),
    ?MODULE:Part(Followers ++ [Leader]),
    [remora_ct:kill(Vm) || Vm <- Vms].

on(Vm, Function, Arguments) -> remora_ct:rcall(Vm, ?MODULE, Function, Arguments, ?LONG_MS).

calls(Vms) -> calls(Vms, 1_000).

calls([Vm | _], Among) ->
    [begin
         {Direct, Routed} = on(Vm, call_times, [Callers, Among]),
         Measure = lists:concat([entity_call_, Callers | ["_among_many" || Among =/= 1_000]]),
         [bench:record(Measure, Way, Us) || {Way, Us} <- [{remora, Routed}, {by_pid, Direct}]],
         io:format("call among ~b, ~b callers: ~.1f us, by pid ~.1f us (~.2fx)~n", [Among, Callers, Routed, Direct, Routed / Direct])
     end || Callers <- [1, 64]].

first_calls([Vm | _] = Vms) ->
    Horde = os:getenv("BENCH_HORDE"),
    Loads = [{1, 2_000}, {64, 12_800}],
    Ours = [on(Vm, first_call_rate, [call, Callers, Count]) || {Callers, Count} <- Loads],
    [bench:record(lists:concat([entity_first_calls_, Callers]), remora, Rate) || {{Callers, _}, Rate} <- lists:zip(Loads, Ours)],
    [on(Each, start_horde, [Horde]) || Horde =/= false, Each <- Vms],
    [io:format("first calls, ~b callers: ~b/s~s~n",
               [Callers, round(Rate), [io_lib:format(", Horde ~b/s (~.1fx)", [round(Theirs), Rate / Theirs])
                                       || Horde =/= false, Theirs <- [on(Vm, first_call_rate, [horde_call, Callers, Count])]]])
     || {{Callers, Count}, Rate} <- lists:zip(Loads, Ours)].

many([Vm | _] = Vms) ->
    Count = list_to_integer(os:getenv("BENCH_ENTITIES", "1000000")),
    Bare = on(Vm, bare_bytes, [50_000]),
    Memory = fun() -> lists:sum([on(Each, memory, []) || Each <- Vms]) end,
    Before = Memory(),
    on(Vm, start_keys, [Count]),
    Bytes = (Memory() - Before) div Count,
    Running = lists:sum([Own || Each <- Vms, {ok, #{entities := Own}} <- [remora_ct:rcall(Each, remora_entity, status, [bench])]]),
    bench:record(entity_bytes, remora, Bytes - Bare),
    io:format("~b entities: ~b bytes each beyond the ~b of a server~n", [Running, Bytes - Bare, Bare]),
    calls(Vms, Count).

drain([A, B, _]) -> gaps("drain", A, B, fun() -> ok = remora_ct:rcall(B, remora_cluster, drain, [30_000]) end).
killed_vm([A, B, _]) -> gaps("killed VM", A, B, fun() -> remora_ct:kill(B) end).
lost_host([A, B, _]) -> lose("lost host", A, B).
lost_leader([A, _, Leader]) -> lose("lost host of the leader", A, Leader).

lose(Title, Caller, Vm) ->
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    gaps(Title, Caller, Vm, fun() -> [remora_ct:freeze(Process) || Process <- [Vm, Companion]] end),
    remora_ct:kill(Companion).

gaps(Title, Caller, #{node := Node}, Fault) ->
    Probes = on(Caller, start_probes, [Node]),
    Fault(),
    Gaps = on(Caller, stop_probes, [Probes]),
    bench:record(["entity_gap_", string:lowercase(string:replace(Title, " ", "_", all))], remora, lists:max(Gaps)),
    io:format("~s: median ~b ms, longest of ~b shards ~b ms~n", [Title, median(Gaps), length(Gaps), lists:max(Gaps)]).

median(Values) -> lists:nth(length(Values) div 2 + 1, lists:sort(Values)).

%% ---- on the VMs ----------------------------------------------------------------------------------------------------

host() ->
    Options = #{mailbox => list_to_atom(os:getenv("BENCH_MAILBOX", "queue"))},
    {ok, Sup} = remora_entity:start_link(bench, fun(_Key, _Token) -> gen_server:start_link(?MODULE, 0, []) end, Options),
    unlink(Sup).

await_hosts(Count) ->
    {{ok, #{owners := Owners, unowned := Unowned}}, {ok, #{voters := Voters}}} = {remora_entity:status(bench), remora_election:status()},
    IsSettled = Unowned =:= 0 andalso map_size(Owners) =:= Count andalso lists:min(maps:values(Owners)) >= 42 andalso length(Voters) >= Count,
    timer:sleep(500),
    IsSettled orelse await_hosts(Count).

key(Number) -> <<"account-", (integer_to_binary(Number))/binary>>.
call(Key) -> {ok, Pid} = remora_entity:call(bench, Key, who, ?LONG_MS), Pid.
start_keys(Count) -> time(64, Count, fun(Number) -> call(key(Number)) end).

%% Returns the microseconds for each of `Count' steps, which the callers share.
time(Callers, Count, Step) ->
    Run = fun Run(Number) -> Number > Count orelse begin Step(Number), Run(Number + Callers) end end,
    {Us, _} = timer:tc(fun() ->
                           Monitors = [element(2, spawn_monitor(fun() -> Run(First) end)) || First <- lists:seq(1, Callers)],
                           [receive {'DOWN', Monitor, _, _, Reason} -> normal = Reason end || Monitor <- Monitors]
                       end),
    Us / Count.

call_times(Callers, Among) ->
    Targets = list_to_tuple([{Key, Pid} || _ <- lists:seq(1, 15_000), Key <- [key(rand:uniform(Among))], Pid <- [call(Key)], node(Pid) =/= node()]),
    persistent_term:put({?MODULE, Callers}, Targets),
    Time = fun(Call) -> time(Callers, tuple_size(Targets), fun(Number) -> Call(element(Number, persistent_term:get({?MODULE, Callers}))) end) end,
    {Direct, Routed} = lists:unzip([{Time(fun({_, Pid}) -> gen_server:call(Pid, who, ?LONG_MS) end), Time(fun({Key, _}) -> call(Key) end)}
                                    || _ <- lists:seq(1, ?ROUNDS)]),
    {median(Direct), median(Routed)}.

first_call_rate(Call, Callers, Count) ->
    timer:sleep(3_000), % Horde's nodes first have to agree.
    1.0e6 / time(Callers, Count, fun(Number) -> ?MODULE:Call(key(Callers * Count + Number)) end).

memory() ->
    _ = [garbage_collect(Pid) || Pid <- processes()],
    garbage_collect(),
    timer:sleep(500),
    erlang:memory(total).

bare_bytes(Count) ->
    Before = memory(),
    time(1, Count, fun(_) -> gen_server:call(element(2, gen_server:start(?MODULE, 0, [])), who) end),
    (memory() - Before) div Count.

start_probes(Node) ->
    Keys = maps:from_list([{erlang:phash2(Key, 128), Key} || Number <- lists:seq(1, 1_000), Key <- [key(Number)], node(call(Key)) =:= Node]),
    [spawn(fun() -> probe(Key, erlang:monotonic_time(millisecond), 0) end) || Key <- maps:values(Keys)].

probe(Key, Last, Longest) ->
    case remora_entity:call(bench, Key, who) of
        {error, _} -> probe(Key, Last, Longest);
        {ok, _} ->
            Now = erlang:monotonic_time(millisecond),
            receive {stop, From} -> From ! {self(), max(Longest, Now - Last)}
            after 5 -> probe(Key, Now, max(Longest, Now - Last))
            end
    end.

stop_probes(Probes) ->
    timer:sleep(1_000),
    [begin Probe ! {stop, self()}, receive {Probe, Longest} -> Longest end end || Probe <- Probes].

start_horde(Directories) ->
    ok = code:add_paths(string:lexemes(Directories, " ")),
    [{ok, _} = application:ensure_all_started(Application) || Application <- [logger, telemetry, telemetry_poller]],
    ok = logger:set_primary_config(level, none),
    [unlink(element(2, {ok, _} = Module:start_link([{members, auto} | Options])))
     || {Module, Options} <- [{'Elixir.Horde.Registry', [{name, names}, {keys, unique}]},
                              {'Elixir.Horde.DynamicSupervisor', [{name, children}, {strategy, one_for_one}]}]].

horde_call(Key) ->
    [] = 'Elixir.Horde.Registry':lookup(names, Key),
    Start = {gen_server, start_link, [{via, 'Elixir.Horde.Registry', {names, Key}}, ?MODULE, 0, []]},
    {ok, Pid} = 'Elixir.Horde.DynamicSupervisor':start_child(children, #{id => Key, start => Start, restart => transient}),
    gen_server:call(Pid, who, ?LONG_MS).

init(Count) -> {ok, Count}.
handle_call(who, _From, Count) -> {reply, self(), Count + 1}.
