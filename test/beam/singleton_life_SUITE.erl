%% singleton_life_SUITE: a singleton in the life of its application: health checks, drains, SIGTERM and release upgrades.
-module(singleton_life_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() -> [failing_start_is_a_problem, missing_arbiter_is_a_problem, sigterm_hands_over, short_drain, upgrade_finds_it].

peers() -> shim_ct:peers(?MODULE, 2).

init_per_testcase(_, Config) -> Config.
end_per_testcase(_, Config) ->
    [begin rcall(Vm, ?MODULE, stop_child, []), shim_ct:stop(Vm), rcall(Vm, shimnode, forget, []) end || Vm <- remora_ct:peers(Config)],
    shim_ct:apart(Config).

failing_start_is_a_problem(Config) ->
    [Vm, Other] = remora_ct:peers(Config),
    connect(Vm, Other),
    [start(Each, 2) || Each <- [Vm, Other]],
    rcall(Vm, ?MODULE, start_child, [fails]),
    await_health(Config, Vm, "the singleton counter runs nowhere: its start function keeps failing"),
    {_, Diagnosis} = remora_ct:command(Config, ["doctor", companion(Vm)]),
    ?assertMatch({_, {match, _}}, {Diagnosis, re:run(Diagnosis, "singleton\\s+counter\\s+runs\\s+nowhere")}),
    rcall(Other, ?MODULE, start_child, [works]),
    await_health(Config, Vm, "is healthy").

missing_arbiter_is_a_problem(Config) ->
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm),
    rcall(Vm, ?MODULE, start_child, [works]),
    await_health(Config, Vm, "the singleton counter runs nowhere: no election is configured"),
    rcall(Vm, ?MODULE, stop_child, []),
    await_health(Config, Vm, "is healthy").

%% No application owns the supervisor, as under `gleam run'.
sigterm_hands_over(Config) ->
    Other = peer(1, Config),
    Vm = shim_ct:start_vm(Config, "stopping", shim_ct:peer_opts(?MODULE)),
    try
        connect(Vm, Other),
        [start(Each, 2) || Each <- [Vm, Other]],
        rcall(Vm, ?MODULE, start_child, [works]),
        wait_until(fun() -> rcall(Other, remora_singleton, call, [counter, {add, 0}]) =:= {ok, 0} end, ?WAIT),
        {ok, 7} = rcall(Other, remora_singleton, call, [counter, {add, 7}]),
        rcall(Other, ?MODULE, start_child, [works]),
        wait_until(fun() -> length(rcall(Vm, remora_turn_server, candidates, [<<"counter">>])) =:= 2 end, ?WAIT),
        remora_ct:terminate(Vm),
        #{node := Node} = Other,
        wait_until(fun() -> case rcall(Other, remora_singleton, whereis, [counter]) of {ok, Pid} -> node(Pid) =:= Node; _ -> false end end, ?WAIT),
        ?assertEqual({ok, 7}, rcall(Other, remora_singleton, call, [counter, {add, 0}]))
    after remora_ct:stop(Vm)
    end.

%% The holder ignores the request to resign. Half of the drain and then a whole lease would exceed the drain.
short_drain(Config) ->
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1, name_lease => 4_000}}),
    [Holder] = rcall(Vm, shimnode, spawn_idle, [1]),
    ok = rcall(Vm, remora_election, campaign, [billing, Holder]),
    wait_until(fun() -> element(1, rcall(Vm, remora_election, holds, [billing, Holder])) =:= ok end, ?WAIT),
    ?assertEqual(ok, rcall(Vm, remora_cluster, drain, [6_000])),
    ?assertEqual({error, not_held}, rcall(Vm, remora_election, holds, [billing, Holder])).

%% release_handler finds processes by this walk, and upgrades those that list the module.
upgrade_finds_it(Config) ->
    Vm = peer(1, Config),
    start(Vm, 1),
    Sup = rcall(Vm, ?MODULE, start_child, [works]),
    {ok, Pid} = rcall(Vm, remora_singleton, whereis, [counter, ?WAIT]),
    [{_, Child, supervisor, _}] = rcall(Vm, supervisor, which_children, [Sup]),
    ?assertMatch({status, _, _, [_, running | _]}, rcall(Vm, sys, get_status, [Child])),
    ?assertEqual([{<<"counter">>, Pid, worker, [?MODULE]}], rcall(Vm, supervisor, which_children, [Child])),
    ?assertEqual([{specs, 1}, {active, 1}, {supervisors, 0}, {workers, 1}], rcall(Vm, supervisor, count_children, [Child])).

start(Vm, Size) -> {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => Size}}).
companion(#{node := Node}) -> binary_to_list(remora_options:companion_name(atom_to_binary(Node))).

await_health(Config, Vm, Words) ->
    wait_until(fun() ->
        {Status, Text} = remora_ct:command(Config, ["probe", "--healthy", companion(Vm)]),
        re:run(Text, Words) =/= nomatch andalso (Status =:= 0) =:= (Words =:= "is healthy")
    end, ?WAIT).

%% ---- in the VMs ----------------------------------------------------------------------------------------------------

start_child(Outcome) ->
    Spec = remora_singleton:child_spec(counter, {?MODULE, start_counter, [Outcome]}, #{handover => fun ?MODULE:sum_of/1}),
    {ok, Sup} = supervisor:start_link({local, ?MODULE}, ?MODULE, {supervise, Spec}),
    true = unlink(Sup),
    Sup.

stop_child() -> whereis(?MODULE) =:= undefined orelse gen_server:stop(?MODULE).

start_counter(fails, _Held) -> {error, bad_configuration};
start_counter(works, #{handed_over := Handed}) -> gen_server:start_link(?MODULE, Handed, []).

sum_of(Pid) -> gen_server:call(Pid, {add, 0}).

init({supervise, Spec}) -> {ok, {#{}, [Spec]}};
init({ok, Sum}) -> {ok, Sum};
init(none) -> {ok, 0}.

handle_call({add, Number}, _From, Sum) -> {reply, Sum + Number, Sum + Number}.
