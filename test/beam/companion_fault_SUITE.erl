%% RPC and OTP's own `global' while a companion restarts, is disconnected, hangs or loses its route.
%% The first two VMs run remora, and the third is a plain one.
-module(companion_fault_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

%% This is far below net_ticktime, so OTP's own timeout cannot make a case pass.
-define(WAIT, 30_000).
-define(BEAT_MS, 500).

cases() ->
    [rpc_has_the_callers_group_leader, rpc_goes_on_without_a_companion,
     rpc_avoids_a_companion_without_the_connection, rpc_runs_at_most_once,
     rpc_in_flight_says_that_it_may_have_run, event_in_flight_does_not_say_not_running,
     waiting_rpc_leaves_a_silent_companion,
     silence_counts_only_punctual_beats, stalls_replace_nothing,
     lease_of_a_flag_covers_a_stall, hung_companion_is_replaced,
     hung_sidecar_is_isolated_until_it_resumes, isolation_outlasts_a_busy_application_controller,
     peer_cannot_disconnect_the_owner,
     connection_outlasts_a_lost_route].

peers() ->
    [Peer#{otp_args => ["-kernel", "net_setuptime", "60"]} || Peer <- shim_ct:peers(?MODULE, 3)].

init_per_testcase(_, Config) -> Config.

end_per_testcase(_, Config) ->
    [shim_ct:stop(Vm) || Vm <- remora_ct:peers(Config)],
    [rcall(Vm, shimnode, forget, []) || Vm <- remora_ct:peers(Config)],
    shim_ct:apart(Config).

%% ---- RPC ----------------------------------------------------------------------------------------

%% Many callers at once share messages to remora_runner, each with a group leader of its own.
rpc_has_the_callers_group_leader(Config) ->
    [Vm | _] = Vms = cluster(Config, #{}),
    [?assertEqual({Leader, [Leader]}, Seen)
     || #{node := Node} <- Vms, Callers <- [1, 32],
        {Leader, _} = Seen <- rcall(Vm, ?MODULE, leaders_seen, [Node, Callers])].

leaders_seen(Node, Callers) ->
    Caller = fun(Leader) ->
                     true = group_leader(Leader, self()),
                     Seen = [leaders_seen(Node) || _ <- lists:seq(1, 20)],
                     {Leader, lists:usort(lists:append(Seen))}
             end,
    Running = [shimnode:in_background(fun() -> Caller(Leader) end)
               || Leader <- shimnode:spawn_idle(Callers)],
    lists:map(fun shimnode:result/1, Running).

leaders_seen(Node) ->
    {ok, OfCall} = remora_rpc:call(Node, erlang, group_leader, []),
    [{ok, OfMulticall}] = remora_rpc:multicall([Node], erlang, group_leader, []),
    ok = remora_rpc:cast(Node, ?MODULE, send_leader, [self()]),
    receive {leader, OfCast} -> [OfCall, OfMulticall, OfCast] end.

send_leader(To) -> To ! {leader, group_leader()}.

rpc_goes_on_without_a_companion(Config) ->
    with_sidecar(Config, fun([Vm | _] = Vms, Sidecar) ->
        remora_ct:kill(Sidecar),
        wait_until(fun() -> not rcall(Vm, remora_state, is_up, []) end, ?WAIT),
        assert_rpc_works(Vm, Vms),
        shim_ct:stop(Vm),
        ?assertEqual({error, not_running}, rcall(Vm, remora_rpc, call, [name(Vm), erlang, node, []]))
    end).

%% `global' connects no companion to a hidden node. The companion's call in the multicall returns
%% only after the other one has begun.
rpc_avoids_a_companion_without_the_connection(Config) ->
    [Vm, Other, _] = cluster(Config, #{}),
    Options = (shim_ct:peer_opts(?MODULE))#{hidden => true},
    Hidden = shim_ct:start_vm(Config, "apart", Options),
    try
        connect(Vm, Hidden),
        assert_rpc_works(Vm, [Hidden]),
        Meeting = run(Vm, fun() -> spawn(?MODULE, host_meeting, []) end),
        Arguments = [[name(Other), name(Hidden)], ?MODULE, meet, [Meeting], ?WAIT],
        ?assertEqual([{ok, name(Other)}, {ok, name(Hidden)}],
                     rcall(Vm, remora_rpc, multicall, Arguments)),
        ?assertEqual([name(Vm)], rcall(Hidden, erlang, nodes, [connected]))
    after remora_ct:stop(Hidden)
    end.

host_meeting() -> [Pid ! met || Pid <- [receive {here, Guest} -> Guest end || _ <- [1, 2]]].

meet(Meeting) ->
    Meeting ! {here, self()},
    receive met -> node() end.

%% Each caller has one call in flight when the companion dies, and only that one may fail.
rpc_runs_at_most_once(Config) ->
    [Vm, #{node := There} = Other, _] = cluster(Config, #{}),
    {Ledger, ok} = rcall(Other, shimnode, hear, [fun() -> ok end]),
    Call = fun() ->
                   timer:sleep(1),
                   case remora_rpc:call(There, erlang, send, [Ledger, make_ref()], ?WAIT) of
                       {ok, _} -> ok;
                       Error -> Error
                   end
           end,
    Callers = rcall(Vm, shimnode, load, [16, Call]),
    shim_ct:heard(Other, Ledger, 100),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    shim_ct:await_up(Vm),
    [begin
         {Results, _} = rcall(Vm, shimnode, load_result, [[Caller]]),
         ?assertMatch(Failures when Failures =:= #{};
                                    Failures =:= #{{error, {badrpc, companion_down}} => 1},
                      maps:remove(ok, Results))
     end || Caller <- Callers],
    Runs = rcall(Other, shimnode, heard, [Ledger]),
    ?assertEqual([], Runs -- lists:usort(Runs)).

%% Every function has begun when the companion dies, and none returns.
rpc_in_flight_says_that_it_may_have_run(Config) ->
    [Vm, #{node := There} = Other, _] = cluster(Config, #{}),
    {Ledger, ok} = rcall(Other, shimnode, hear, [fun() -> ok end]),
    {Monitor, _} = rcall(Vm, shimnode, hear, [fun() -> remora_monitor:monitor_node(There) end]),
    Arguments = [?MODULE, begin_and_wait, [Ledger], ?WAIT],
    Texts = [atom_to_binary(Each) || Each <- [There, ?MODULE, begin_and_wait]],
    Lost = {error, {badrpc, companion_down}},
    Forms = [{Lost, remora_rpc, call, [There | Arguments]},
             {[Lost], remora_rpc, multicall, [[There] | Arguments]},
             {{error, {rpc_bad_rpc, <<"companion_down">>}}, remora_messaging_ffi, rpc,
              Texts ++ [[Ledger], ?WAIT]}],
    run(Vm, fun() ->
        Callers = [{Result, shimnode:in_background(fun() -> apply(Module, Function, Args) end)}
                   || {Result, Module, Function, Args} <- Forms],
        wait_until(fun() -> length(erpc:call(There, shimnode, heard, [Ledger])) =:= 3 end, ?WAIT),
        {ok, OsPid} = remora_port:os_pid(),
        ok = remora_os:kill(OsPid, unknown),
        [?assertEqual(Result, shimnode:result(Caller)) || {Result, Caller} <- Callers]
    end),
    shim_ct:await_up(Vm),
    ?assertEqual([began, began, began], rcall(Other, shimnode, heard, [Ledger])),
    Events = rcall(Vm, shimnode, heard, [Monitor]),
    ?assertEqual([], [Event || {_, _, {down, _, _}} = Event <- Events]).

begin_and_wait(Ledger) ->
    Ledger ! began,
    timer:sleep(?WAIT).

event_in_flight_does_not_say_not_running(Config) ->
    [Vm | _] = cluster(Config, #{call_timeout => ?WAIT}),
    remora_ct:freeze(#{os_pid => shim_ct:os_pid(Vm)}),
    run(Vm, fun() ->
        Caller = shimnode:in_background(fun() -> remora_membership:event(deployed, <<>>) end),
        Sent = {current_function, {remora_door, await, 2}},
        wait_until(fun() -> process_info(Caller, current_function) =:= Sent end, ?WAIT),
        {ok, OsPid} = remora_port:os_pid(),
        ok = remora_os:kill(OsPid, unknown),
        ?assertEqual({error, timeout}, shimnode:result(Caller))
    end).

%% One call waits for the caller's write to reach the companion, and one for room in the connection.
waiting_rpc_leaves_a_silent_companion(Config) ->
    [Vm, #{node := There}, _] = cluster(Config, #{}),
    Call = fun() -> remora_rpc:call(There, erlang, node, [], ?WAIT) end,
    Write = fun() -> ok = remora_groups:join(waiting, self()) end,
    Fill = fun Fill() ->
                   Large = binary:copy(<<0>>, 1_000_000),
                   remora_door:try_tell(Large) =:= ok andalso Fill()
           end,
    [begin
         Companion = #{os_pid => shim_ct:os_pid(Vm)},
         await_health(Vm, answering),
         remora_ct:freeze(Companion),
         ?assertEqual({ok, There}, run(Vm, fun() -> Block(), Call() end)),
         remora_ct:thaw(Companion),
         shim_ct:await_up(Vm)
     end || Block <- [Write, Fill]].

assert_rpc_works(Vm, Targets) ->
    [?assertMatch([{Leader, [Leader]}], rcall(Vm, ?MODULE, leaders_seen, [Node, 1]))
     || #{node := Node} <- Targets].

%% ---- Hangs --------------------------------------------------------------------------------------

silence_counts_only_punctual_beats(_Config) ->
    Punctual = fun(Count) -> lists:duplicate(Count, ?BEAT_MS) end,
    ?assertEqual([{3, silent}, {13, hung}], changes(Punctual(100))),
    ?assertEqual([{3, silent}], changes(Punctual(7))),
    ?assertEqual([], changes([?BEAT_MS, 3_600_000, ?BEAT_MS])),
    ?assertEqual([], changes(lists:duplicate(100, 2 * ?BEAT_MS))),
    ?assertEqual([{3, silent}, {14, hung}], changes(Punctual(10) ++ [60_000] ++ Punctual(10))),
    ?assertEqual([{3, silent}, {13, hung}], changes(Punctual(100), #{name_lease => 2_000})),
    ?assertEqual([{3, silent}, {55, hung}], changes(Punctual(100), #{name_lease => 30_000})).

%% Returns the changes that unanswered beats with these gaps cause, and the number of each beat.
changes(Gaps) -> changes(Gaps, #{}).

changes(Gaps, Election) ->
    Limit = remora_silence:limit(Election),
    Beat = fun(Gap, Silence) -> remora_silence:beat(Gap, ?BEAT_MS, Limit, Silence) end,
    {Changes, _} = lists:mapfoldl(Beat, remora_silence:new(), Gaps),
    [{Number, Change} || {Number, Change} <- lists:enumerate(Changes), Change =/= none].

%% The companion stalls first, and then its VM is paused beyond the limit as well.
stalls_replace_nothing(Config) ->
    [Vm | _] = cluster(Config, #{}),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    remora_ct:freeze(Companion),
    await_health(Vm, silent),
    remora_ct:freeze(Vm),
    timer:sleep(remora_silence:limit(#{})),
    remora_ct:thaw(Vm),
    timer:sleep(?BEAT_MS),
    remora_ct:thaw(Companion),
    await_health(Vm, answering),
    ?assertEqual(Companion, #{os_pid => shim_ct:os_pid(Vm)}).

lease_of_a_flag_covers_a_stall(Config) ->
    Flags = ["--election", "--cluster-size", "1", "--election-name-lease", "12"],
    [Vm | _] = cluster(Config, #{args => Flags}),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    Log = log_of(Vm, fun() ->
        remora_ct:freeze(Companion),
        wait_until(fun() -> not remora_ct:alive(Companion) end, ?WAIT)
    end),
    shim_ct:await_up(Vm),
    ?assertMatch({match, _}, re:run(Log, "has not answered for 9000 ms")).

hung_companion_is_replaced(Config) ->
    [Vm | _] = Vms = cluster(Config, #{}),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    Log = log_of(Vm, fun() ->
        use_global_during_hang(Vms, Companion),
        wait_until(fun() -> not remora_ct:alive(Companion) end, ?WAIT)
    end),
    shim_ct:await_up(Vm),
    ?assertMatch({match, _}, re:run(Log, "hangs: .* killed and replaced")),
    ?assertEqual(nomatch, re:run(Log, "cookie|did not stop")).

hung_sidecar_is_isolated_until_it_resumes(Config) ->
    with_sidecar(Config, fun([Vm, Other, _] = Vms, #{node := Node} = Sidecar) ->
        Log = log_of(Vm, fun() -> use_global_during_hang(Vms, Sidecar) end),
        ?assertMatch({match, _}, re:run(Log, "hangs: .* disconnect")),
        ?assertEqual(nomatch, re:run(Log, "cookie")),
        {ok, Companion} = rcall(Other, remora_cluster, companion, []),
        HasLost = fun(Peer) ->
                          not lists:member(Node, rcall(Vm, erpc, call, [Peer, erlang, nodes, []]))
                  end,
        wait_until(fun() -> lists:all(HasLost, [Companion | lists:map(fun name/1, Vms)]) end, ?WAIT),
        [?assertEqual(undefined, rcall(Each, application, get_env, [kernel, dist_auto_connect]))
         || Each <- Vms],
        assert_rpc_works(Vm, Vms),
        remora_ct:thaw(Sidecar),
        shim_ct:await_up(Vm),
        shim_ct:await_global(Vms),
        [?assert(lists:member(Node, rcall(Each, erlang, nodes, []))) || Each <- Vms]
    end).

isolation_outlasts_a_busy_application_controller(Config) ->
    with_sidecar(Config, fun([Vm, _, Plain], #{node := Node} = Sidecar) ->
        Controller = rcall(Plain, erlang, whereis, [application_controller]),
        ok = rcall(Plain, sys, suspend, [Controller]),
        remora_ct:freeze(Sidecar),
        wait_until(fun() -> not lists:member(Node, rcall(Plain, erlang, nodes, [])) end, ?WAIT),
        timer:sleep(5_000), % A call with the controller's default timeout has given up by then.
        ok = rcall(Plain, sys, resume, [Controller]),
        _ = rcall(Plain, application, which_applications, []),
        Setting = fun() -> rcall(Plain, application, get_env, [kernel, dist_auto_connect]) end,
        wait_until(fun() -> Setting() =:= undefined end, ?WAIT),
        remora_ct:thaw(Sidecar),
        shim_ct:await_up(Vm)
    end).

peer_cannot_disconnect_the_owner(Config) ->
    [Vm, _, Plain] = cluster(Config, #{}),
    {ok, Companion} = rcall(Vm, remora_cluster, companion, []),
    ?assertNot(rcall(Plain, erpc, call, [Companion, erlang, disconnect_node, [name(Vm)]])),
    ?assert(lists:member(name(Vm), rcall(Plain, erpc, call, [Companion, erlang, nodes, []]))).

%% The calls begin while the hung node is still a member. One that dialled it afterwards would wait
%% for net_setuptime, which outlasts the case.
use_global_during_hang(Vms, Hung) ->
    remora_ct:freeze(Hung),
    Uses = [fun() -> yes =:= global:register_name(make_ref(), hd(shimnode:spawn_idle(1))) end,
            fun() -> global:trans({make_ref(), self()}, fun() -> true end) end],
    Callers = [{Vm, rcall(Vm, shimnode, in_background, [Use])} || Vm <- Vms, Use <- Uses],
    {Ms, _} = elapsed(fun() ->
        [?assert(remora_ct:rcall(Vm, shimnode, result, [Pid], ?WAIT)) || {Vm, Pid} <- Callers]
    end),
    ct:pal("global was blocked for ~b ms", [Ms]).

log_of(Vm, Run) ->
    ok = rcall(Vm, shimnode, catch_logs, []),
    try
        Run(),
        [logger_formatter:format(Event, #{template => [msg, "\n"]})
         || Event <- rcall(Vm, shimnode, logs, [])]
    after rcall(Vm, shimnode, release_logs, [])
    end.

await_health(Vm, Health) ->
    wait_until(fun() -> rcall(Vm, remora_state, health, []) =:= Health end, ?WAIT).

%% ---- A lost route -------------------------------------------------------------------------------

connection_outlasts_a_lost_route(Config) ->
    case discovery_parts:may_have_hosts() of
        true ->
            Cluster = host_cluster:start(Config, ?MODULE, 2, fun(_) -> [] end),
            try lose_route(Cluster)
            after host_cluster:stop(Cluster)
            end;
        Skip -> Skip
    end.

%% With 7 probes, the kernel gives up after 51 s, or after 6.4 s if it pauses for at most a second.
lose_route(#{hosts := Hosts} = Cluster) ->
    [Vm, Far] = [host_cluster:vm(Cluster, I) || I <- [1, 2]],
    "" = discovery_parts:command_on(Hosts, 1, "sh -c 'echo 7 >/proc/sys/net/ipv4/tcp_retries2'"),
    Companion = host_cluster:name(1),
    {Watcher, true} = rcall(Far, shimnode, hear, [fun() -> monitor_node(Companion, true) end]),
    Queues = fun() -> discovery_parts:command_on(Hosts, 1, "ss -Hti dst 10.77.0.2") end,
    wait_until(fun() -> string:find(Queues(), "unacked") =:= nomatch end, ?WAIT),
    "" = discovery_parts:command_on(Hosts, 1, "ip route del 10.77.0.0/24"),
    Call = fun() -> remora_rpc:call(name(Far), erlang, node, [], 2 * ?WAIT) end,
    Caller = rcall(Vm, shimnode, in_background, [Call]),
    timer:sleep(8_000),
    "" = discovery_parts:command_on(Hosts, 1, "ip route add 10.77.0.0/24 dev eth0"),
    ?assertEqual({ok, name(Far)}, rcall(Vm, shimnode, result, [Caller])),
    ?assertEqual([], rcall(Far, shimnode, heard, [Watcher])).

%% ---- Clusters -----------------------------------------------------------------------------------

cluster(Config, OptionsOfFirst) ->
    [First, Second, _Plain] = Vms = remora_ct:peers(Config),
    {ok, _} = shim_ct:start(First, OptionsOfFirst),
    {ok, _} = shim_ct:start(Second),
    shim_ct:await_global(Vms),
    Vms.

with_sidecar(Config, Test) ->
    Options = (remora_ct:opts(Config))#{name => remora_ct:unique("sidecar"),
                                        app_nodes => [atom_to_list(name(peer(1, Config)))]},
    Sidecar = remora_ct:start_remora(Options),
    try Test(cluster(Config, #{binary => {managed_elsewhere, name(Sidecar)}}), Sidecar)
    after remora_ct:kill(Sidecar)
    end.

name(#{node := Node}) -> Node.
