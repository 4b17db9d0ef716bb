%% absence_SUITE: other nodes tell a stop, a crash and a hang apart, and say the same everywhere.
%% test/unit/swim_absences.cpp has the orders of events, and face_counted_nodes.cpp what takes
%% minutes.
-module(absence_SUITE).
-define(NO_NUT, true).
-define(OWN_TESTCASE, true).
-import(patient_cluster, [name/1, companion/1]).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(TICKTIME, ["-kernel", "net_ticktime", "600"]). % `doctor' wants that of patient_cluster.
-define(DISCOVERY, #{discovery => #{sources => [local_epmd]}}).

cases() ->
    [stops, crashes, failed_applications, without_membership, hang, hang_within_a_long_lease,
     sidecar, named_voters, node_without_a_vm].

peers() -> [#{otp_args => ?TICKTIME}].

init_per_testcase(_, Config) ->
    [{suite, ?MODULE}, {otp_args, ["-kernel", "logger_level", "info"]} | Config].
end_per_testcase(_, _Config) -> patient_cluster:kill_all().

stops(Config) ->
    Options = ?DISCOVERY#{membership => #{}},
    Observer = observer(Config, Options),
    Vms = [Signalled, Application, Told] =
        joined(Observer, [patient_cluster:vm(Config, Options), application(Config, Options),
                          application(Config, Options)]),
    [Visitor] = joined(Observer, [patient_cluster:vm(Config, plain)]),
    [ok = remora_ct:signal("TERM", Vm) || Vm <- [Signalled, Application]],
    [ok = rcall(Vm, init, stop, []) || Vm <- [Told, Visitor]],
    [await_cause(Config, Observer, Vm, <<"stopped">>) || Vm <- Vms],
    await_text(Config, Observer, ["status"], "Members: 3 alive, 0 suspect, 0 dead"),
    await_text(Config, Observer, ["doctor"], "stopped in order"),
    ?assertMatch(#{<<"problems">> := []}, report(Config, Observer)),
    ?assertEqual(0, absent_count(Observer, "crashed")),
    [?assertEqual([], logged(Observer, Text)) || Text <- ["is dead", "crashed"]],
    %% Membership goes on listing a visitor as dead if it returns as a hidden node.
    Hidden = again(Config, Visitor),
    true = rcall(Hidden, net_kernel, hidden_connect_node, [maps:get(companion, Observer)]),
    ?assertEqual([], [Text || #{<<"kind">> := <<"member">>, <<"text">> := Text}
                                  <- maps:get(<<"problems">>, report(Config, Observer))]).

crashes(Config) ->
    Options = ?DISCOVERY#{membership => #{}},
    Observer = observer(Config, Options),
    [Killed, Halted, Both, Late] =
        joined(Observer, [patient_cluster:vm(Config, Options) || _ <- "abcd"]),
    crash(Config, Observer, Killed, fun remora_ct:kill/1),
    crash(Config, Observer, Halted, fun(Vm) -> remora_ct:signal("QUIT", Vm) end),
    crash(Config, Observer, Both, fun kill_with_companion/1),
    ok = shim_ct:stop(Late),
    crash(Config, Observer, Late, fun remora_ct:kill/1),
    ?assertEqual([4, 0], [absent_count(Observer, Cause) || Cause <- ["crashed", "stopped"]]).

failed_applications(Config) ->
    Observer = observer(Config, ?DISCOVERY),
    [Permanent, GivingUp, Panicking] =
        joined(Observer, [application(Config, ?DISCOVERY), main(Config), main(Config)]),
    [crash(Config, Observer, Vm, fun exhaust_restarts/1) || Vm <- [Permanent, GivingUp]],
    crash(Config, Observer, Panicking,
          fun(Vm) -> call_and_forget(Vm, erlang, send, [main, panic]) end).

without_membership(Config) ->
    Observer = observer(Config, ?DISCOVERY),
    [Killed, Both, Stopped] =
        joined(Observer, [patient_cluster:vm(Config, ?DISCOVERY) || _ <- "abc"]),
    crash(Config, Observer, Killed, fun remora_ct:kill/1),
    crash(Config, Observer, Both, fun kill_with_companion/1),
    ok = remora_ct:signal("TERM", Stopped),
    await_cause(Config, Observer, Stopped, <<"stopped">>),
    Back = again(Config, Killed),
    true = rcall(Back, net_kernel, connect_node, [name(Observer)]),
    await_cause(Config, Observer, Killed, none).

hang(Config) ->
    hang(Config, #{}).

%% The VM's beats are overdue only after the lease.
hang_within_a_long_lease(Config) ->
    hang(Config, #{election => #{name_lease => 60_000}}).

hang(Config, More) ->
    Options = ?DISCOVERY#{membership => #{}},
    Observer = observer(Config, Options),
    [Vm] = joined(Observer, [patient_cluster:vm(Config, maps:merge(Options, More))]),
    Name = atom_to_list(name(Vm)),
    shim_ct:await_global([Observer, Vm]),
    await_text(Config, Observer, ["probe"], "is ready"),
    remora_ct:freeze(Vm),
    await_cause(Config, Observer, Vm, <<"hangs">>),
    wait_until(fun() -> element(1, command(Config, Observer, ["probe", "--healthy"])) =:= 1 end,
               ?WAIT),
    ?assertMatch([#{<<"todo">> := <<"the VM is paused, swapped out or short", _/binary>>}],
                 [Problem || #{<<"kind">> := <<"member">>} = Problem
                                 <- maps:get(<<"problems">>, report(Config, Observer))]),
    ?assertMatch({0, _}, command(Config, Observer, ["probe"])),
    ?assertEqual(1, absent_count(Observer, "hangs")),
    await_text(Config, Observer, ["status"], "0 suspect, 1 dead"),
    ok = remora_ct:thaw(Vm),
    await_cause(Config, Observer, Vm, none),
    [await_log(Observer, Name ++ Text) || Text <- [" hangs", " resumed", " is alive again"]].

%% It has no standard input from its VM, and outlives it.
sidecar(Config) ->
    Observer = observer(Config, ?DISCOVERY),
    [{Killed, Sidecar}, {Stopped, _}] = [with_sidecar(Config, Observer) || _ <- "ab"],
    remora_ct:kill(Killed),
    ok = rcall(Stopped, init, stop, []),
    await_cause(Config, Observer, Killed, <<"crashed">>),
    await_cause(Config, Observer, Stopped, <<"stopped">>),
    await_cause(Config, #{companion => name(Sidecar)}, Killed, <<"crashed">>).

named_voters(Config) ->
    Vms = [Observer, _, Stopped] = [bare_vm(Config) || _ <- "abc"],
    Voters = [list_to_atom(lists:flatten(string:replace(atom_to_list(name(Vm)), "@", "_remora@")))
              || Vm <- Vms],
    Start = fun(Vm) ->
                    Dir = filename:join(proplists:get_value(priv_dir, Config), name(Vm)),
                    ok = filelib:ensure_path(Dir),
                    Election = #{voters => Voters, state_dir => Dir},
                    {ok, _} = shim_ct:start(Vm, ?DISCOVERY#{election => Election})
            end,
    remora_ct:pmap(Start, Vms),
    Asked = #{companion => companion(Observer)},
    await_text(Config, Asked, ["doctor"], "all nodes agree"),
    ok = remora_ct:signal("TERM", Stopped),
    await_text(Config, Asked, ["doctor"], "warning +voter +1 of 3").

%% No other VM passes the report on to it.
node_without_a_vm(Config) ->
    Vm = application(Config, ?DISCOVERY#{visibility => visible}),
    Options = #{name => remora_ct:unique("arbiter")},
    Native = patient_cluster:keep(remora_ct:start_remora(maps:merge(remora_ct:opts(Config), Options))),
    true = rcall(Vm, net_kernel, connect_node, [name(Native)]),
    exhaust_restarts(Vm),
    await_cause(Config, #{companion => name(Native)}, Vm, <<"crashed">>).

crash(Config, Observer, Vm, Crash) ->
    Crash(Vm),
    await_cause(Config, Observer, Vm, <<"crashed">>),
    await_log(Observer, atom_to_list(name(Vm)) ++ " crashed"),
    await_text(Config, Observer, ["probe", "--healthy"], "is healthy"),
    await_text(Config, Observer, ["status"], "ready, with a warning"),
    await_text(Config, Observer, ["doctor"], "warning +member .*crashed").

%% The frozen companion cannot report the end of its VM.
kill_with_companion(Vm) ->
    Program = #{os_pid => shim_ct:os_pid(Vm)},
    remora_ct:freeze(Program),
    remora_ct:kill(Vm),
    ok = remora_ct:signal("KILL", Program).

exhaust_restarts(Vm) ->
    call_and_forget(Vm, erlang, exit, [rcall(Vm, erlang, whereis, [worker]), kill]).

%% The VM may end before it answers.
call_and_forget(Vm, Module, Function, Arguments) ->
    spawn(fun() -> catch rcall(Vm, Module, Function, Arguments) end).

observer(Config, Options) ->
    Port = remora_ct:free_port(),
    Vm = patient_cluster:vm(Config, Options#{metrics => Port}),
    Vm#{metrics => Port, companion => companion(Vm)}.

%% A companion reports to those that it is connected to.
joined(#{companion := Own} = Observer, Vms) ->
    [true = rcall(Vm, net_kernel, connect_node, [name(Observer)]) || Vm <- Vms],
    IsSeen = fun(Node) ->
                     #{sees := Seen} = rcall(Observer, erpc, call, [Own, remora, view, []]),
                     lists:member(atom_to_binary(Node), Seen)
             end,
    [wait_until(fun() -> IsSeen(Node) end, ?WAIT)
     || Vm <- Vms, Node <- [name(Vm), catch companion(Vm)], is_atom(Node), Node =/= undefined],
    Vms.

with_sidecar(Config, Observer) ->
    Vm = bare_vm(Config),
    Options = #{name => remora_ct:unique("sidecar"), app_nodes => [atom_to_list(name(Vm))]},
    Sidecar = remora_ct:start_remora(maps:merge(remora_ct:opts(Config), Options)),
    _ = patient_cluster:keep(Sidecar),
    {ok, _} = shim_ct:start(Vm, ?DISCOVERY#{binary => {managed_elsewhere, name(Sidecar)},
                                            visibility => visible}),
    {hd(joined(Observer, [Vm])), Sidecar}.

again(Config, Vm) ->
    [Name, _] = string:split(atom_to_list(name(Vm)), "@"),
    patient_cluster:keep(shim_ct:start_vm(Config, "vm", #{name => list_to_atom(Name)})).

bare_vm(Config) ->
    Options = (shim_ct:peer_opts(?MODULE, []))#{otp_args => ?TICKTIME},
    patient_cluster:keep(shim_ct:start_vm(Config, "vm", Options)).

options_of(Vm, Options) ->
    maps:merge(#{binary => {at, shim_ct:program(Vm)}, visibility => visibility(Vm)}, Options).

visibility(Vm) -> maps:get(shim_ct:is_visible(Vm), #{true => visible, false => hidden}).

application(Config, Options) ->
    Vm = bare_vm(Config),
    Keys = [{mod, {?MODULE, options_of(Vm, Options)}}],
    ok = rcall(Vm, application, load, [{application, shop, Keys}]),
    ok = rcall(Vm, application, start, [shop, permanent]),
    Vm.

%% As in Gleam, a process outside any application starts the supervisor, and an error in it stops
%% the VM through `init'.
main(Config) ->
    Vm = bare_vm(Config),
    Options = options_of(Vm, ?DISCOVERY#{ordered_shutdown => true}),
    Main = fun() ->
                   {ok, _} = start(normal, Options),
                   true = register(main, self()),
                   receive panic -> exit(panic) end
           end,
    Run = fun() ->
                  true = group_leader(whereis(user), self()),
                  {_, Monitor} = spawn_monitor(Main),
                  receive {'DOWN', Monitor, _, _, panic} -> init:stop(1) end
          end,
    rcall(Vm, erlang, spawn, [Run]),
    wait_until(fun() -> is_pid(rcall(Vm, erlang, whereis, [main])) end, ?WAIT),
    Vm.

start(_Type, Options) -> supervisor:start_link(?MODULE, Options).
stop(_State) -> ok.

init(Options) ->
    Worker = #{id => worker, start => {gen_event, start_link, [{local, worker}]}},
    {ok, {#{intensity => 0}, [remora:child_spec(Options), Worker]}}.

await_cause(Config, Observer, Vm, Cause) ->
    Name = atom_to_binary(name(Vm)),
    Causes = fun() ->
                     #{<<"absences">> := All} = report(Config, Observer),
                     [Its || #{<<"node">> := Node, <<"cause">> := Its} <- All, Node =:= Name]
             end,
    wait_until(fun() -> Causes() =:= [Cause || Cause =/= none] end, ?WAIT).

%% The command must also exit with 0.
await_text(Config, Observer, Words, Pattern) ->
    wait_until(fun() ->
                       {Status, Text} = command(Config, Observer, Words),
                       Status =:= 0 andalso re:run(Text, Pattern, [unicode]) =/= nomatch
                           orelse ct:log("~ts", [Text]) =/= ok
               end, ?WAIT).

await_log(Vm, Text) -> wait_until(fun() -> logged(Vm, Text) =/= [] end, ?WAIT).

logged(Vm, Text) -> [Line || Line <- remora_ct:log_lines(Vm), string:find(Line, Text) =/= nomatch].

report(Config, Observer) ->
    {0, Text} = command(Config, Observer, ["status", "--json"]),
    {ok, Report} = json_text:decode(Text),
    Report.

command(Config, #{companion := Node}, Words) -> remora_ct:command(Config, Words ++ [Node]).

absent_count(#{metrics := Port}, Cause) ->
    {200, _, Text} = web_client:get(Port, "/metrics"),
    Pattern = ["^remora_absent_nodes\\{cause=\"", Cause, "\"\\} (\\d+)"],
    {match, [Count]} = re:run(Text, Pattern, [multiline, {capture, [1], binary}]),
    binary_to_integer(Count).
