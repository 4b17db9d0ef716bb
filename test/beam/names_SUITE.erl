%% names_SUITE: in a cluster without a fault, global names behave as they do with plain OTP.
-module(names_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [only_writers_take_the_lock, lookups_see_finished_writes, events_follow_the_lookups,
     newcomer_finds_the_name_taken, newcomer_waits_for_a_slow_join, lone_node_waits_for_nobody,
     silent_host_is_not_waited_for, begun_handshake_is_waited_for, slow_source_is_waited_for,
     outsider_is_not_waited_for, slow_resolver_decides,
     running_holder_outlives_a_late_newcomer, first_node_does_not_yield_to_a_plain_newcomer,
     early_name_keeps_its_policy, early_name_ignores_an_outsider, later_partition_is_left_to_the_policy,
     running_holder_outlives_newcomers_that_have_met, running_holder_outlives_a_newcomer_between,
     slow_stranger_joins_an_early_vm, early_vm_settles_beside_a_settled_one,
     late_first_name_is_early_too, native_holder_outlives_a_late_newcomer,
     early_vm_settles_beside_a_plain_one, early_member_asks_the_stranger_through_the_other,
     stalled_holder_outlives_a_restarted_peer].

peers() -> shim_ct:peers(?MODULE, 2).

init_per_testcase(_, Config) -> Config.

end_per_testcase(_, Config) ->
    lists:foreach(fun remora_ct:thaw/1, remora_ct:peers(Config)),
    [rcall(Vm, shimnode, forget, []) || Vm <- remora_ct:peers(Config)],
    [shim_ct:stop(Vm) || Vm <- remora_ct:peers(Config)],
    shim_ct:apart(Config).

%% Each registration is followed by a request to compare, and some holder exits all the time.
only_writers_take_the_lock(Config) ->
    [#{node := Node} = Vm, #{node := Other}] = Vms = cluster(Config),
    Tracers = [{Each, run(Each, fun trace_locks/0)} || Each <- Vms],
    Write = fun(N) ->
                yes = global:register_name(N, spawn(timer, sleep, [100])),
                rpc:abcast([Node, Other], remora_global_audit, {doubted_rows, [Node]})
            end,
    remora_ct:run(Vm, fun() -> lists:foreach(Write, lists:seq(1, 2_000)) end, 3 * ?WAIT),
    [?assertEqual([], rcall(Each, shimnode, heard, [Tracer])) || {Each, Tracer} <- Tracers].

%% A request that finds the lock taken disturbs nobody, so this traces those that get it.
trace_locks() ->
    {Tracer, 1} = shimnode:hear(fun() -> erlang:trace(whereis(global_name_server), true, [call]) end),
    Arguments = [{global, {remora_claims, '_'}}, '_', '_', '_'],
    1 = erlang:trace_pattern({global, insert_lock, 4}, [{Arguments, [], []}], [local]),
    Tracer.

%% The suspended store stands for a replica that lags.
lookups_see_finished_writes(Config) ->
    [Writer, Reader] = cluster(Config),
    [First, Second] = rcall(Writer, shimnode, spawn_idle, [2]),
    {Listener, _} = rcall(Reader, shimnode, hear, [fun remora_registry:subscribe/0]),
    ok = rcall(Writer, remora_registry, register, [moved, First]),
    shim_ct:heard(Reader, Listener, 1),
    Read = fun() ->
               {global:whereis_name(moved), remora_registry:whereis_name(moved), remora_registry:names(),
                lists:usort([remora_registry:whereis(moved), remora_registry:whereis_fresh(moved),
                             remora_registry_ffi:whereis(<<"moved">>)])}
           end,
    while_suspended(Reader, remora_store, fun() ->
        ok = rcall(Writer, remora_registry, re_register, [moved, Second]),
        ?assertEqual({Second, Second, {ok, [moved]}, [{ok, Second}]}, run(Reader, Read)),
        ?assertEqual({ok, Second}, rcall(Reader, remora_registry, await, [moved, 0])),
        ?assertEqual(Second, rcall(Reader, remora_registry, send, [moved, hello])),
        ok = rcall(Writer, remora_registry, unregister, [moved]),
        ?assertEqual({undefined, undefined, {ok, []}, [{error, not_found}]}, run(Reader, Read))
    end).

%% Each write reaches the reader's companion before the reader.
events_follow_the_lookups(Config) ->
    [Writer, Reader] = cluster(Config),
    [Pid] = rcall(Writer, shimnode, spawn_idle, [1]),
    run(Reader, fun() ->
        {ok, Ref} = remora_registry:subscribe(),
        Next = fun(Change) ->
                   spawn_link(fun() -> global:trans({global, self()}, fun() -> write_here_last(Change) end) end),
                   receive {remora_registry, Ref, Event} -> {Event, remora_registry:whereis_name(late)} end
               end,
        ?assertEqual({{registered, late, Pid}, Pid}, Next({register, late, Pid, fun global:random_exit_name/3})),
        ?assertEqual({{unregistered, late}, undefined}, Next({unregister, late}))
    end).

write_here_last(Change) ->
    gen_server:multi_call(nodes(), global_name_server, Change),
    timer:sleep(50),
    gen_server:call(global_name_server, Change).

%% The default policy prefers the smaller node, so the two VMs take both roles. Multicast lists
%% companions, and hidden ones do not connect their VMs.
newcomer_finds_the_name_taken(Config) ->
    [A, B] = remora_ct:peers(Config),
    Group = #{group => "233.252.1.32", port => remora_ct:free_port(), secret => "s3cret",
              interface => "127.0.0.1"},
    [begin
         Options = #{discovery => #{sources => [Source]}},
         {ok, _} = shim_ct:start(Old, Options),
         Holder = hold(Old, feed),
         {ok, _} = shim_ct:start(New, Options),
         ?assertEqual({Source, {error, {Refusal, Holder}}}, {Source, run(New, Register)}),
         shim_ct:await_global([Old, New]),
         ?assert(rcall(Old, erlang, is_process_alive, [Holder])),
         end_per_testcase(round, Config)
     end || {Old, New, Source, Refusal, Register} <-
                [{A, B, local_epmd, taken, fun() -> hd(remora_registry:register_many([{feed, self()}], ?WAIT)) end},
                 {B, A, {nodes, [maps:get(node, B)]}, already_started,
                  fun() -> gen_server:start({via, remora_registry, feed}, shimnode, [], []) end}]
                ++ [{B, A, {multicast, Group}, taken, fun() -> try_name(feed, ?WAIT) end} || shim_ct:is_visible(A)]].

%% The lock keeps the two from joining. A name that is free does not have to wait for that.
newcomer_waits_for_a_slow_join(Config) ->
    [New, Old] = remora_ct:peers(Config),
    Holder = hold_plainly(Old, feed),
    Locker = shim_ct:lock_global(Old),
    {ok, _} = shim_ct:start(New),
    shim_ct:await_global([New]),
    connect(New, Old),
    ?assertEqual({error, timeout}, rcall(New, ?MODULE, try_name, [feed, 3_000])),
    ?assertEqual(ok, rcall(New, ?MODULE, try_name, [free, ?WAIT])),
    ok = rcall(Old, shimnode, kill, [[Locker]]),
    ?assertEqual({error, {taken, Holder}}, rcall(New, ?MODULE, try_name, [feed, ?WAIT])).

%% A wait that ends by its time limit does not count as done.
lone_node_waits_for_nobody(Config) ->
    Vm = peer(1, Config),
    [shim_ct:with(Vm, Options, fun() ->
         hold(Vm, alone),
         ?assert(rcall(Vm, remora_state, has_cluster_names, []))
     end) || Options <- [#{}, #{discovery => #{sources => [{nodes, ['absent@127.0.0.1']}]}}]].

%% The suite's epmd listens on all addresses, so this test has its own.
silent_host_is_not_waited_for(Config) ->
    true = os:putenv("ERL_EPMD_ADDRESS", "127.0.0.1"),
    #{port := Port} = Epmd = remora_ct:start_epmd(proplists:get_value(priv_dir, Config)),
    true = os:unsetenv("ERL_EPMD_ADDRESS"),
    Own = [{epmd, Epmd} | Config],
    Hole = discovery_parts:black_holes(["127.0.1.9"], Port),
    #{node := Node} = Old = shim_ct:start_vm(Own, "old", shim_ct:peer_opts(?MODULE)),
    Listed = {nodes, ['off@127.0.1.9', Node]},
    try
        Holder = hold_plainly(Old, feed),
        [with_patient_vm(Own, Source, Side, fun(New) ->
             wait_until(fun() -> rcall(New, remora_state, first_round, []) =:= over end, ?WAIT),
             ?assertEqual({error, {taken, Holder}}, rcall(New, ?MODULE, try_name, [feed, ?WAIT]))
         end) || {Source, Side} <- [{Listed, both}, {Listed, app}, {{epmd, ["127.0.1.9", "127.0.0.1"]}, both}]]
    after
        Hole ! stop,
        lists:foreach(fun remora_ct:stop/1, [Old, Epmd])
    end.

%% The node's epmd has answered, and its own port does not.
begun_handshake_is_waited_for(Config) ->
    Port = remora_ct:free_port(),
    Hole = discovery_parts:black_holes(["127.0.0.1"], Port),
    {ok, Registration, _} = raw_dist:epmd_register(remora_ct:epmd_port(Config), "slow", Port),
    [with_patient_vm(Config, {nodes, ['slow@127.0.0.1']}, Side, fun assert_round_is_awaited/1)
     || Side <- [both, app]],
    Hole ! stop,
    gen_tcp:close(Registration).

slow_source_is_waited_for(Config) ->
    with_patient_vm(Config, {custom, fun() -> timer:sleep(infinity) end}, both, fun assert_round_is_awaited/1).

%% No question or dial of this VM times out during a test, so only an answer can end its first round.
with_patient_vm(Config, Source, Side, Test) ->
    Options = shim_ct:peer_opts(?MODULE),
    Vm = shim_ct:start_vm(Config, "new", Options#{otp_args => ["-kernel", "net_setuptime", "120"]}),
    Discovery = #{sources => [Source], side => Side, ask_timeout => 120_000, dial_timeout => 120_000},
    try shim_ct:with(Vm, #{discovery => Discovery}, fun() -> Test(Vm) end) after remora_ct:stop(Vm) end.

assert_round_is_awaited(Vm) ->
    _ = rcall(Vm, ?MODULE, try_name, [free, 2_000]),
    ?assertEqual(running, rcall(Vm, remora_state, first_round, [])).

%% The outsider has the same name, for which a node that joins would be awaited until the timeout.
outsider_is_not_waited_for(Config) ->
    Vm = peer(1, Config),
    Options = (shim_ct:peer_opts(?MODULE))#{otp_args => ["-connect_all", "false"]},
    #{node := Node} = Outsider = shim_ct:start_vm(Config, "outsider", Options),
    try
        hold_plainly(Outsider, feed),
        [shim_ct:with(Vm, #{discovery => #{sources => [{nodes, [Node]}], side => Side}}, fun() ->
             wait_until(fun() ->
                            ok = rcall(Vm, ?MODULE, try_name, [feed, 20_000]),
                            rcall(Vm, remora_state, has_cluster_names, [])
                        end, 20_000)
         end) || Side <- [companion, both]]
    after
        remora_ct:stop(Outsider)
    end.

%% Neither VM finds the other, so both are granted the name. OTP would keep the holder on the smaller
%% node, so the two take both roles. The connection begins at the VM or at its companion.
running_holder_outlives_a_late_newcomer(Config) ->
    [A, B] = remora_ct:peers(Config),
    [begin
         Holder = case Kind of
                      plain -> hold_plainly(Old, feed);
                      remora -> hold_early(Old, feed, random_exit)
                  end,
         Rival = hold_early(New, feed, random_exit),
         Free = hold(New, free),
         meet(How, New, Old),
         shim_ct:await_global([Old, New]),
         [await_holder(Each, Name, Pid) || Each <- [Old, New], {Name, Pid} <- [{feed, Holder}, {free, Free}]],
         ?assertEqual({Kind, How, true, false}, {Kind, How, is_alive(Old, Holder), is_alive(New, Rival)}),
         end_per_testcase(round, Config)
     end || {Old, New} <- [{A, B}, {B, A}], Kind <- [plain, remora],
            How <- [vm] ++ [companion || shim_ct:is_visible(New)]].

meet(vm, Vm, Other) ->
    connect(Vm, Other);
meet(companion, Vm, #{node := Node}) ->
    ok = rcall(Vm, remora_shim, connect, [rcall(Vm, remora_state, companion, []), Node]).

first_node_does_not_yield_to_a_plain_newcomer(Config) ->
    First = peer(1, Config),
    Holder = hold_early(First, feed, random_exit),
    New = shim_ct:start_vm(Config, "zz", shim_ct:peer_opts(?MODULE)),
    try
        hold_plainly(New, feed),
        shim_ct:await_global([First, New]),
        await_holder(New, feed, Holder),
        ?assert(is_alive(First, Holder))
    after
        remora_ct:stop(New)
    end.

early_name_keeps_its_policy(Config) ->
    [Old, #{node := Node} = New] = Vms = remora_ct:peers(Config),
    [_, Preferred] = [hold_early(Vm, feed, {node_priority, [Node]}) || Vm <- Vms],
    shim_ct:await_global([Old, New]),
    [await_holder(Vm, feed, Preferred) || Vm <- Vms].

%% Its name server is slow to say that it takes no part in `global'.
early_name_ignores_an_outsider(Config) ->
    Vm = peer(1, Config),
    Options = (shim_ct:peer_opts(?MODULE))#{otp_args => ["-connect_all", "false"]},
    Outsider = shim_ct:start_vm(Config, "outsider", Options),
    try
        hold_plainly(Outsider, feed),
        Holder = hold_early(Vm, feed, random_exit),
        while_suspended(Outsider, global_name_server, fun() ->
            connect(Vm, Outsider),
            timer:sleep(2_500)
        end),
        ?assertEqual([], rcall(Outsider, remora_global, known_nodes, [])),
        _ = rcall(Vm, sys, get_state, [remora_join_server]),
        ?assert(is_alive(Vm, Holder))
    after
        remora_ct:stop(Outsider)
    end.

%% The smaller node is the newer one, and was early when it lost the other.
later_partition_is_left_to_the_policy(Config) ->
    [New, Old] = Vms = lists:sort(fun(#{node := A}, #{node := B}) -> A < B end, remora_ct:peers(Config)),
    hold_early(New, first, random_exit),
    shim_ct:await_global(Vms),
    ok = rcall(Old, erlang, apply, [fun() -> lists:foreach(fun remora_link:disconnect/1, nodes()) end, []]),
    wait_until(fun() -> rcall(Old, remora_global, known_nodes, []) =:= [] end, ?WAIT),
    wait_until(fun() -> rcall(New, remora_state, early_names, []) =:= joined end, ?WAIT),
    Holder = hold(New, feed),
    hold_plainly(Old, feed),
    shim_ct:await_global(Vms),
    await_holder(Old, feed, Holder).

%% The newcomers have joined each other, and the one without the name meets the running holder. OTP
%% would keep the holder on the smaller node. A crash of the server must not end the protection.
running_holder_outlives_newcomers_that_have_met(Config) ->
    [First, Second] = remora_ct:peers(Config),
    [with_vm(Config, "zz", fun(Old) ->
         Holder = hold_plainly(Old, feed),
         [start_early(Each) || Each <- [First, Second]],
         shim_ct:await_global([First, Second]),
         Rival = hold(First, feed),
         Free = hold(First, free),
         true = run(First, fun() -> exit(whereis(remora_join_server), kill) end),
         meet(How, Second, Old),
         assert_gives_way(First, Rival, Old, Holder, [Second]),
         await_holder(Old, free, Free)
     end) || How <- [vm] ++ [companion || shim_ct:is_visible(Second)]].

%% The newcomer between has no names when it connects to the early VM, and gets them before it joins.
running_holder_outlives_a_newcomer_between(Config) ->
    [Early, Between] = remora_ct:peers(Config),
    with_vm(Config, "zz", fun(Old) ->
        Holder = hold_plainly(Old, feed),
        Rival = hold_early(Early, feed, random_exit),
        Locker = shim_ct:lock_global(Early),
        connect(Between, Early),
        connect(Between, Old),
        await_holder(Between, feed, Holder),
        ok = rcall(Early, shimnode, kill, [[Locker]]),
        assert_gives_way(Early, Rival, Old, Holder, [Between])
    end).

%% The comparison takes longer than a name server waits, so the first attempts to join are refused.
slow_stranger_joins_an_early_vm(Config) ->
    Early = peer(1, Config),
    with_vm(Config, "zz", fun(Old) ->
        Holder = hold_plainly(Old, feed),
        Rival = hold_early(Early, feed, random_exit),
        {module, _} = rcall(Old, ?MODULE, answer_slowly, []),
        connect(Early, Old),
        assert_gives_way(Early, Rival, Old, Holder, [])
    end).

answer_slowly() ->
    Source = ["-module(remora_state).", "-export([early_names/0]).",
              "early_names() -> timer:sleep(2000), joined."],
    Forms = [Form || Line <- Source, {ok, Tokens, _} <- [erl_scan:string(Line)],
                     {ok, Form} <- [erl_parse:parse_form(Tokens)]],
    {ok, Module, Beam} = compile:forms(Forms),
    code:load_binary(Module, "", Beam).

early_vm_settles_beside_a_settled_one(Config) ->
    [New, Old] = Vms = remora_ct:peers(Config),
    [hold_early(Vm, Name, random_exit) || {Vm, Name} <- [{New, new}, {Old, old}]],
    shim_ct:await_global(Vms),
    [?assertMatch({since, _}, rcall(Vm, remora_state, early_names, [])) || Vm <- Vms],
    ok = rcall(Old, remora_state, set_early_names, [joined]),
    shim_ct:stop(New),
    hold_early(New, new_again, random_exit),
    wait_until(fun() -> rcall(New, remora_state, early_names, []) =:= joined end, ?WAIT).

%% The companions have run for a while too, and do not run remora's package.
late_first_name_is_early_too(Config) ->
    [First, Second] = Vms = remora_ct:peers(Config),
    with_vm(Config, "zz", fun(Old) ->
        Holder = hold_plainly(Old, feed),
        lists:foreach(fun start_early/1, Vms),
        shim_ct:await_global(Vms),
        timer:sleep(5_500),
        Rival = hold(First, feed),
        connect(Second, Old),
        assert_gives_way(First, Rival, Old, Holder, [Second])
    end).

%% OTP would keep the holder on the smaller node.
native_holder_outlives_a_late_newcomer(Config) ->
    Options = (remora_ct:opts(Config))#{name => remora_ct:unique("zz")},
    #{node := Node} = Native = remora_ct:start_remora(Options),
    New = peer(1, Config),
    try
        Holder = run(New, fun() -> name_a_native_process(Node, feed) end),
        Rival = hold_early(New, feed, random_exit),
        connect(New, Native),
        await_holder(New, feed, Holder),
        ?assertNot(is_alive(New, Rival))
    after
        remora_ct:stop(Native)
    end.

name_a_native_process(Node, Name) ->
    Pid = erpc:call(Node, erlang, whereis, [rex]),
    yes = gen_server:call({remora, Node}, {register_name, Name, Pid, random_exit}, ?WAIT),
    ok = remora_link:disconnect(Node),
    wait_until(fun() -> global:whereis_name(Name) =:= undefined end, ?WAIT),
    Pid.

%% Otherwise it would give way to a member of that cluster which resumes from a hang.
early_vm_settles_beside_a_plain_one(Config) ->
    [New, Plain] = remora_ct:peers(Config),
    wait_until(fun() -> element(1, rcall(Plain, erlang, statistics, [wall_clock])) > 6_000 end, ?WAIT),
    hold_early(New, new, random_exit),
    connect(New, Plain),
    wait_until(fun() -> rcall(New, remora_state, early_names, []) =:= joined end, ?WAIT).

%% The stranger accepts no connection while its net_kernel is suspended, as behind a NAT.
early_member_asks_the_stranger_through_the_other(Config) ->
    [Early, Other] = Vms = remora_ct:peers(Config),
    with_vm(Config, "zz", fun(Old) ->
        Holder = hold_plainly(Old, feed),
        lists:foreach(fun start_early/1, Vms),
        shim_ct:await_global(Vms),
        Rival = hold(Early, feed),
        Locker = shim_ct:lock_global(Old),
        connect(Old, Other),
        while_suspended(Old, net_kernel, fun() ->
            ok = rcall(Old, shimnode, kill, [[Locker]]),
            wait_until(fun() -> not is_alive(Early, Rival) end, ?WAIT)
        end),
        await_holder(Other, feed, Holder),
        ?assert(is_alive(Old, Holder))
    end).

with_vm(Config, Name, Test) ->
    Vm = shim_ct:start_vm(Config, Name, shim_ct:peer_opts(?MODULE)),
    try Test(Vm)
    after
        remora_ct:stop(Vm),
        end_per_testcase(round, Config)
    end.

assert_gives_way(New, Rival, Old, Holder, Others) ->
    shim_ct:await_global([Old, New | Others]),
    [await_holder(Each, feed, Holder) || Each <- [Old, New | Others]],
    ?assertEqual({true, false}, {is_alive(Old, Holder), is_alive(New, Rival)}).

%% The stalled VM finds the old connection closed when it resumes, as it would after a long hang, and
%% dials that node to ask for its names.
stalled_holder_outlives_a_restarted_peer(Config) ->
    Stalled = peer(1, Config),
    #{opts := Same} = Before = shim_ct:start_vm(Config, "aa", shim_ct:peer_opts(?MODULE)),
    {ok, _} = shim_ct:start(Stalled),
    shim_ct:await_global([Stalled, Before]),
    Holder = hold(Stalled, feed),
    remora_ct:freeze(Stalled),
    remora_ct:kill(Before),
    timer:sleep(3_000),
    New = remora_ct:start_peer(Same),
    try
        Rival = hold_early(New, feed, random_exit),
        remora_ct:thaw(Stalled),
        wait_until(fun() -> lists:member(node(Holder), rcall(New, erlang, nodes, [])) end, ?WAIT),
        shim_ct:await_global([Stalled, New]),
        await_holder(New, feed, Holder),
        ?assertEqual({true, false}, {is_alive(Stalled, Holder), is_alive(New, Rival)})
    after
        remora_ct:stop(New)
    end.

start_early(Vm) ->
    {ok, _} = shim_ct:start(Vm, #{discovery => #{sources => [{nodes, ['absent@127.0.0.1']}]}}).

hold_early(Vm, Name, Policy) ->
    start_early(Vm),
    [Pid] = rcall(Vm, shimnode, spawn_idle, [1]),
    ok = rcall(Vm, remora_registry, register, [Name, Pid, Policy, ?WAIT]),
    Pid.

is_alive(Vm, Pid) -> rcall(Vm, erlang, is_process_alive, [Pid]).

await_holder(Vm, Name, Holder) ->
    wait_until(fun() -> rcall(Vm, global, whereis_name, [Name]) =:= Holder end, ?WAIT).

%% The first conflict is resolved by OTP's join, and the second is one that no join has seen.
slow_resolver_decides(Config) ->
    [Vm, _] = Vms = remora_ct:peers(Config),
    Holders = fun() -> lists:append([rcall(Each, shimnode, spawn_idle, [1]) || Each <- Vms]) end,
    [Joined, Unseen] = [Holders(), Holders()],
    [yes = rcall(Each, global, register_name, [joined, Pid, fun ?MODULE:resolve/3])
     || {Each, Pid} <- lists:zip(Vms, Joined)],
    shim_ct:await_global(Vms),
    cluster(Config),
    Plant = fun(Pid) ->
                gen_server:call({global_name_server, node(Pid)}, {register, unseen, Pid, fun ?MODULE:resolve/3})
            end,
    run(Vm, fun() -> global:trans({global, self()}, fun() -> lists:foreach(Plant, Unseen) end) end),
    [wait_until(fun() ->
                    Alive = [Pid || Pid <- Pids, rcall(Vm, erpc, call, [node(Pid), erlang, is_process_alive, [Pid]])],
                    [rcall(Each, global, whereis_name, [Name]) || Each <- Vms] =:= Alive ++ Alive
                end, ?WAIT) || {Name, Pids} <- [{joined, Joined}, {unseen, Unseen}]].

resolve(_Name, Winner, Loser) ->
    timer:sleep(1_500),
    exit(Loser, kill),
    Winner.

cluster(Config) ->
    Vms = remora_ct:peers(Config),
    [{ok, _} = shim_ct:start(Vm) || Vm <- Vms],
    shim_ct:await_global(Vms),
    Vms.

hold(Vm, Name) ->
    [Pid] = rcall(Vm, shimnode, spawn_idle, [1]),
    ok = rcall(Vm, remora_registry, register, [Name, Pid, random_exit, ?WAIT]),
    Pid.

hold_plainly(Vm, Name) ->
    [Pid] = rcall(Vm, shimnode, spawn_idle, [1]),
    yes = rcall(Vm, global, register_name, [Name, Pid]),
    Pid.

try_name(Name, Timeout) -> remora_registry:register(Name, self(), random_exit, Timeout).

while_suspended(Vm, Server, Fun) ->
    ok = rcall(Vm, sys, suspend, [Server]),
    try Fun() after rcall(Vm, sys, resume, [Server]) end.
