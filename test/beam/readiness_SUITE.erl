%% readiness_SUITE: visitors, stops and probes leave a healthy cluster of real VMs healthy.
%% test/unit/face_counted_nodes.cpp has the cases that take minutes.
-module(readiness_SUITE).
-define(NO_NUT, true).
-define(OWN_TESTCASE, true).
-import(patient_cluster, [name/1, companion/1]).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [visitors_and_stops, visitors_that_epmd_has_listed, commands_are_no_connections,
     only_a_reconnection_is_a_flap, start_time_is_constant].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].
end_per_testcase(_, _Config) -> patient_cluster:kill_all().

visitors_and_stops(Config) ->
    [Vm, Stopping] = patient_cluster:cluster(Config, [#{membership => #{}}, #{membership => #{}}]),
    Visitors = [patient_cluster:vm(Config, plain) || _ <- lists:seq(1, 5)],
    [true = rcall(Visitor, net_kernel, connect_node, [name(Vm)]) || Visitor <- Visitors],
    await_status(Config, Vm, Visitors, <<"alive">>),
    [ok = rcall(Visitor, init, stop, []) || Visitor <- Visitors],
    ok = shim_ct:stop(Stopping),
    ok = rcall(Stopping, init, stop, []),
    await_status(Config, Vm, [Stopping | Visitors], <<"dead">>),
    %% A member that counted would be a problem for ten minutes.
    await_health(Config, Vm),
    ?assertEqual(lists:sort([atom_to_binary(name(Vm)), atom_to_binary(companion(Vm))]),
                 [Node || #{<<"node">> := Node, <<"counts">> := true} <- members(Config, Vm)]).

%% The source is not polled again, so it goes on listing them.
visitors_that_epmd_has_listed(Config) ->
    Visitors = [patient_cluster:vm(Config, plain) || _ <- lists:seq(1, 5)],
    Discovery = #{sources => [local_epmd], poll_interval => 0},
    Vm = patient_cluster:vm(Config, #{membership => #{}, discovery => Discovery}),
    await_status(Config, Vm, Visitors, <<"alive">>),
    [ok = rcall(Visitor, init, stop, []) || Visitor <- Visitors],
    await_status(Config, Vm, Visitors, <<"dead">>),
    await_health(Config, Vm).

commands_are_no_connections(Config) ->
    Vm = observed_vm([{otp_args, ["-kernel", "logger_level", "info"]} | Config]),
    [?assertMatch({0, _}, command(Config, [Command], Vm)) || Command <- ["probe", "status", "ping"]],
    %% The companion logs and counts in order, so a visitor marks the end.
    Visitor = patient_cluster:vm(Config, plain),
    true = rcall(Visitor, net_kernel, hidden_connect_node, [companion(Vm)]),
    ok = remora_ct:kill(Visitor),
    wait_until(fun() -> logged(Vm, ["the connection to ", atom_to_list(name(Visitor))]) =/= [] end, ?WAIT),
    ?assertEqual([], logged(Vm, "remora-")),
    ?assertEqual(1, metric(Vm, "remora_peer_losses_total")).

only_a_reconnection_is_a_flap(Config) ->
    Vm = observed_vm(Config),
    Visitor = patient_cluster:vm(Config, plain),
    Companion = companion(Vm),
    Visit = fun(Count) ->
                    true = rcall(Visitor, net_kernel, hidden_connect_node, [Companion]),
                    true = rcall(Visitor, erlang, disconnect_node, [Companion]),
                    wait_until(fun() -> metric(Vm, "remora_peer_losses_total") =:= Count end, ?WAIT),
                    metric(Vm, "remora_peer_reconnections_total")
            end,
    ?assertEqual([0, 1, 2], lists:map(Visit, [1, 2, 3])).

%% The alert RemoraRestarts counts its changes.
start_time_is_constant(Config) ->
    Vm = observed_vm(Config),
    ?assertMatch([[_]], lists:usort([samples(Vm, "process_start_time_seconds") || _ <- lists:seq(1, 50)])).

observed_vm(Config) ->
    Port = remora_ct:free_port(),
    (patient_cluster:vm(Config, #{metrics => Port}))#{metrics => Port}.

await_health(Config, Vm) ->
    wait_until(fun() -> element(1, command(Config, ["probe", "--healthy"], Vm)) =:= 0 end, ?WAIT).

await_status(Config, Vm, Others, Status) ->
    Names = [atom_to_binary(name(Other)) || Other <- Others],
    HaveIt = fun() ->
                     [Node || #{<<"node">> := Node, <<"status">> := Its} <- members(Config, Vm),
                              Its =:= Status]
             end,
    wait_until(fun() -> Names -- HaveIt() =:= [] end, ?WAIT).

members(Config, Vm) ->
    {_, Text} = command(Config, ["status", "--json"], Vm),
    {ok, #{<<"membership">> := #{<<"members">> := Members}}} = json_text:decode(Text),
    Members.

command(Config, Words, Vm) -> remora_ct:command(Config, Words ++ [companion(Vm)]).

logged(Vm, Text) ->
    [Line || Line <- remora_ct:log_lines(Vm), string:find(Line, Text) =/= nomatch].

metric(Vm, Name) -> lists:sum(lists:map(fun binary_to_integer/1, samples(Vm, Name))).

samples(#{metrics := Port}, Name) ->
    {200, _, Text} = web_client:get(Port, "/metrics"),
    case re:run(Text, ["^", Name, "\\S* (\\S+)"], [global, multiline, {capture, [1], binary}]) of
        {match, Values} -> lists:append(Values);
        nomatch -> []
    end.
