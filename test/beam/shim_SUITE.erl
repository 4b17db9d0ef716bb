%% shim_SUITE: the companion of a VM from its start to its end: who is started in which order, every way in which a start
%% fails and what is said of it, the program's log in the VM's, and who takes whom along.
-module(shim_SUITE).
-define(OWN_TESTCASE, true).
-define(MIXED, true).
-include("suite.hrl").

cases() ->
    [start_order, one_per_vm, options_reach_the_program, wrong_options, starts_again, in_a_supervisor,
     not_distributed, binary_not_found, binary_not_executable, binary_of_a_former_place, a_reused_number, without_proc, wrong_version, never_ready, no_epmd, name_taken,
     address_in_use, usage, ends_before_ready, ends_before_the_cookie, managed_elsewhere, managed_elsewhere_and_drained, cookie_mismatch, no_companion_there, connection_ends_at_once,
     cookie_is_hidden, cookie_byte_for_byte, cookie_file, versions_agree,
     log_lines, warnings_are_seen_by_default, long_and_broken_lines, output_in_any_pieces, output_that_breaks_off,
     vm_that_cannot_dial, killed_and_back, drains_are_announced, connected_anew, partitions_spare_it, restarts_are_limited, vm_death, vm_stop, vm_stop_drains,
     stops_are_quiet, frozen, frozen_and_full, out_of_reach].

peers() -> shim_ct:peers(?MODULE, 2).

%% What a case that failed has left is no other's business.
init_per_testcase(_, Config) -> Config.
end_per_testcase(_, Config) -> [shim_ct:stop(Peer) || Peer <- remora_ct:peers(Config)], ok.

vm(Config) -> peer(1, Config).

%% ---- start --------------------------------------------------------------------------------------------------------

start_order(Config) ->
    Vm = #{node := Node} = vm(Config),
    Other = peer(2, Config),
    connect(Vm, Other),
    shim_ct:with(Vm, #{}, fun() ->
        {ok, #{companion := Companion, os_pid := OsPid, nodes := Nodes, scopes := [pg]}} = rcall(Vm, remora, status, []),
        ?assertEqual(derived(Node), Companion),
        ?assertEqual(OsPid, shim_ct:os_pid(Vm)),
        ?assert(lists:member(Node, Nodes)),
        ?assert(lists:member(Companion, rcall(Vm, erlang, nodes, []))),
        wait_until(fun() -> lists:member(Companion, rcall(Other, erlang, nodes, [])) end, 5_000),
        Children = [Id || {Id, Pid, _, _} <- lists:reverse(rcall(Vm, supervisor, which_children, [remora_sup])), is_pid(Pid)],
        ?assertEqual([remora_local_sup, remora_port, remora_beat, remora_server, remora_discovery, remora_fences,
                      remora_together, remora_expulsion, remora_global_audit],
                     Children)
    end),
    %% Nothing is left, and nobody lost a third node by it.
    ?assertEqual({error, not_running}, rcall(Vm, remora, status, [])),
    ?assertEqual(undefined, rcall(Vm, ets, whereis, [remora_names])),
    wait_until(fun() -> not lists:member(derived(Node), rcall(Other, erlang, nodes, [])) end, 5_000),
    ?assert(lists:member(Node, rcall(Other, erlang, nodes, []))).

derived(Node) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    list_to_atom(Name ++ "_remora@" ++ Host).

one_per_vm(Config) ->
    Vm = vm(Config),
    shim_ct:with(Vm, #{}, fun() ->
        Sup = rcall(Vm, erlang, whereis, [remora_sup]),
        ?assertEqual({error, {already_started, Sup}}, shim_ct:start(Vm)),
        says({already_started, Sup}, "already supervised")
    end).

options_reach_the_program(Config) ->
    Vm = #{node := Node} = vm(Config),
    [_, Host] = string:split(atom_to_list(Node), "@"),
    Name = atom_to_binary(remora_ct:unique("mate")),
    Full = binary_to_atom(<<Name/binary, "@", (list_to_binary(Host))/binary>>),
    File = place("settings"),
    ok = rcall(Vm, file, write_file, [File, "global-call-timeout = 3\n"]),
    Port = remora_ct:free_port(),
    Options = #{companion => Name, visibility => hidden, cluster_id => <<"shop">>, require => #{release => "1.4"}, pg_scopes => [one, two], log_level => warning, config => File,
                args => ["--port", integer_to_list(Port)], metrics => remora_ct:free_port()},
    shim_ct:with(Vm, Options, fun() ->
        {ok, #{companion := Full, scopes := Scopes}} = rcall(Vm, remora, status, []),
        ?assertEqual([one, pg, two], lists:sort(Scopes)),
        ?assertNot(lists:member(Full, rcall(Vm, erlang, nodes, []))),
        ?assert(lists:member(Full, rcall(Vm, erlang, nodes, [hidden]))),
        Arguments = arguments(shim_ct:os_pid(Vm)),
        [?assert(follows(Flag, Value, Arguments))
         || {Flag, Value} <- [{"--metrics", integer_to_list(maps:get(metrics, Options))}, {"--log-level", "warning"}, {"--cluster-id", "shop"}, {"--require", "release=1.4"}, {"--config", File}, {"--port", integer_to_list(Port)},
                              {"--listen", "127.0.0.1"}, {"--lifeline", "stdin"}]]
    end),
    %% What both nodes must have alike.
    Slow = remora_ct:start_peer(maps:merge((remora_ct:opts(Config))#{name => remora_ct:unique("slow"), ticktime => 17,
        otp_args => ["-kernel", "prevent_overlapping_partitions", "false"]}, shim_ct:peer_opts(?MODULE))),
    {ok, _} = shim_ct:start(Slow, #{companion => Full, args => ["--listen", <<"127.0.0.1">>, "--net-ticktime", "18"]}),
    ?assert(follows("--net-ticktime", "18", arguments(shim_ct:os_pid(Slow)))),
    ok = shim_ct:stop(Slow),
    {ok, _} = shim_ct:start(Slow, #{companion => Full}),
    Like = arguments(shim_ct:os_pid(Slow)),
    ?assert(follows("--net-ticktime", "17", Like)),
    ?assert(follows("--prevent-overlapping-partitions", "false", Like)),
    remora_ct:stop(Slow).

arguments(OsPid) ->
    {ok, Text} = file:read_file("/proc/" ++ integer_to_list(OsPid) ++ "/cmdline"),
    string:split(binary_to_list(Text), [0], all).

follows(Flag, Value, [Flag, Value | _]) -> true;
follows(Flag, Value, [_ | Rest]) -> follows(Flag, Value, Rest);
follows(_, _, []) -> false.

wrong_options(Config) ->
    Vm = vm(Config),
    [begin
         ?assertEqual({error, {option, Key, Value}}, shim_ct:start(Vm, #{Key => Value})),
         says({option, Key, Value}, "start option")
     end || {Key, Value} <- [{companion, <<"a@b@c">>}, {companion, <<>>}, {companion, 1}, {binary, somewhere},
                             {binary, {at, <<>>}}, {cookie_file, 5}, {metrics, 70_000}, {metrics_token_file, <<>>}, {visibility, shy}, {cluster_id, 7}, {require, [release]}, {require, #{<<>> => <<"1">>}}, {pg_scopes, [<<"pg">>]},
                             {companion, binary:copy(<<"x">>, 250)}, {binary, {managed_elsewhere, <<"a@">>}}, {log_level, loud}, {args, [1.5]}, {start_timeout, 0}, {call_timeout, infinity}, {drain_timeout, -1},
                             {max_new_atoms, -1}, {restart_intensity, 5}, {no_such_option, true}]].

%% A name that is free again at once, and settings that stay.
starts_again(Config) ->
    Vm = vm(Config),
    ok = rcall(Vm, remora_settings, set_max_message_size, [12_345]),
    Init = rcall(Vm, erlang, whereis, [init]),
    [begin
         {ok, _} = shim_ct:start(Vm),
         ?assertEqual(ok, rcall(Vm, remora_registry, register, [again, Init])), % The shutdown has ended it.
         ?assertEqual({ok, Init}, rcall(Vm, remora_registry, whereis, [again])),
         Program = #{os_pid => shim_ct:os_pid(Vm)},
         ok = shim_ct:stop(Vm),
         ?assertNot(remora_ct:alive(Program)),
         ?assertEqual({error, not_running}, rcall(Vm, remora_registry, whereis, [again])),
         ?assertEqual({error, not_running}, shim_ct:stop(Vm))
     end || _ <- lists:seq(1, 5)],
    ?assertEqual(12_345, rcall(Vm, remora_settings, max_message_size, [])),
    ok = rcall(Vm, remora_settings, set_max_message_size, [10 * 1024 * 1024]).

in_a_supervisor(Config) ->
    Vm = vm(Config),
    Binary = {at, shim_ct:program(Vm)},
    run(Vm, fun() ->
        process_flag(trap_exit, true),
        {ok, Top} = supervisor:start_link(?MODULE, [remora:child_spec(#{binary => Binary})]),
        [{remora, Sup, supervisor, _}] = supervisor:which_children(Top),
        ?assertEqual(Sup, whereis(remora_sup)),
        {ok, OsPid} = remora_port:os_pid(),
        %% The whole tree ends with a crash of the supervisor, and is there again.
        exit(Sup, kill),
        wait_until(fun() -> remora_state:is_up() andalso remora_port:os_pid() =/= {ok, OsPid} end, 10_000),
        unlink(Top),
        ok = gen_server:stop(Top, shutdown, 10_000),
        ?assertEqual(undefined, whereis(remora_sup)),
        %% A failed start is the error that it is, and no exit of a caller that does not trap them.
        {Pid, Monitor} = spawn_monitor(fun() -> exit({result, remora:start_link(#{binary => {at, "/nowhere"}})}) end),
        receive {'DOWN', Monitor, process, Pid, Reason} ->
            ?assertEqual({result, {error, {binary, {not_found, ["/nowhere"]}}}}, Reason)
        end
    end).

init(Specs) -> {ok, {#{}, Specs}}.

%% ---- errors of a start -------------------------------------------------------------------------------------------

%% This node is none; and one that gets its name from the first that it meets has none yet.
not_distributed(Config) ->
    ?assertEqual({error, not_distributed}, remora_sup:start_link(#{})),
    ?assertEqual({error, not_running}, remora:status()),
    says(not_distributed, "not distributed"),
    #{epmd_port := Port} = remora_ct:opts(Config),
    {ok, Nameless, _} = peer:start_link(#{connection => standard_io, env => [{"ERL_EPMD_PORT", integer_to_list(Port)}],
                                          args => ["-sname", "undefined", "-pa", filename:dirname(code:which(remora_sup))]}),
    ?assert(peer:call(Nameless, erlang, is_alive, [])),
    ?assertEqual({error, not_distributed}, peer:call(Nameless, remora_sup, start_link, [#{}])),
    peer:stop(Nameless).

binary_not_found(Config) ->
    Vm = vm(Config),
    fails(Vm, #{binary => {at, "/no/such/remora"}}, {binary, {not_found, ["/no/such/remora"]}}, "/no/such/remora"),
    rcall(Vm, os, putenv, ["REMORA_BIN", "/not/there"]),
    fails(Vm, #{binary => search}, {binary, {not_found, ["/not/there"]}}, "/not/there"),
    rcall(Vm, os, unsetenv, ["REMORA_BIN"]),
    Path = rcall(Vm, os, getenv, ["PATH"]),
    %% In this order: the environment, priv, the checkout, PATH.
    rcall(Vm, os, putenv, ["PATH", filename:dirname(shim_ct:program(Vm))]),
    {ok, Found} = rcall(Vm, remora_binary, locate, [search]),
    rcall(Vm, os, putenv, ["PATH", Path]),
    ?assertEqual("remora", filename:basename(Found)),
    rcall(Vm, os, putenv, ["REMORA_BIN", shim_ct:program(Vm)]),
    ?assertEqual({ok, shim_ct:program(Vm)}, rcall(Vm, remora_binary, locate, [search])),
    shim_ct:with(Vm, #{binary => search}, fun() -> ok end),
    rcall(Vm, os, unsetenv, ["REMORA_BIN"]).

binary_not_executable(Config) ->
    Vm = vm(Config),
    Plain = script(Vm, "plain", "no program"),
    ok = rcall(Vm, file, change_mode, [Plain, 8#644]),
    fails(Vm, #{binary => {at, Plain}}, {binary, {not_executable, Plain}}, "chmod"),
    NoFormat = script(Vm, "noformat", "#!/no/such/interpreter\n"),
    fails(Vm, #{binary => {at, NoFormat}}, {binary, {not_executable, NoFormat}}, NoFormat).

%% Code that was compiled in one place and runs in another looks for no program in the first: by now it may be anybody's.
binary_of_a_former_place(Config) ->
    Vm = vm(Config),
    Top = place("former"),
    [Old, Inside, Elsewhere] = [filename:join([Top, D]) || D <- ["old", "old/build/ebin", "new/ebin"]],
    Put = fun(Path, Text) ->
        ok = rcall(Vm, filelib, ensure_dir, [Path]),
        ok = rcall(Vm, file, write_file, [Path, Text])
    end,
    {source, Source} = lists:keyfind(source, 1, remora_binary:module_info(compile)),
    {ok, Text} = file:read_file(Source),
    Copy = filename:join(Old, "erl/src/companion/remora_binary.erl"),
    Put(Copy, Text),
    ok = filelib:ensure_dir(Copy), % and here, where it is compiled
    ok = file:write_file(Copy, Text),
    Program = filename:join(Old, "priv/remora"),
    Put(Program, "#!/bin/sh\necho owned\n"),
    ok = rcall(Vm, file, change_mode, [Program, 8#755]),
    [Path, Bin] = [rcall(Vm, os, getenv, [Name, ""]) || Name <- ["PATH", "REMORA_BIN"]],
    rcall(Vm, os, putenv, ["PATH", "/usr/bin:/bin"]),
    rcall(Vm, os, unsetenv, ["REMORA_BIN"]),
    From = fun(Folder) ->
        {ok, remora_binary, Code} = compile:file(Copy, [binary, debug_info]),
        Beam = filename:join(Folder, "remora_binary"),
        Put(Beam ++ ".beam", Code),
        rcall(Vm, code, purge, [remora_binary]),
        {module, remora_binary} = rcall(Vm, code, load_abs, [Beam]),
        rcall(Vm, remora_binary, locate, [search])
    end,
    try
        ?assertEqual({ok, Program}, From(Inside)),
        ?assertMatch({error, {binary, {not_found, ["remora in PATH"]}}}, From(Elsewhere)),
        %% In PATH, but such that others may have put it there.
        rcall(Vm, os, putenv, ["PATH", filename:dirname(Program)]),
        ?assertEqual({ok, Program}, rcall(Vm, remora_binary, locate, [search])),
        ok = rcall(Vm, file, change_mode, [Program, 8#757]),
        ?assertMatch({error, {binary, {not_found, [_]}}}, rcall(Vm, remora_binary, locate, [search]))
    after
        [rcall(Vm, os, putenv, [Name, Value]) || {Name, Value} <- [{"PATH", Path}, {"REMORA_BIN", Bin}]],
        rcall(Vm, code, purge, [remora_binary]),
        remora_ct:load(Vm, [remora_binary]),
        rcall(Vm, file, del_dir_r, [Top]),
        file:del_dir_r(Top)
    end.

%% The number of a process that has ended is somebody else's: it is neither waited for nor killed.
a_reused_number(_Config) ->
    Port = open_port({spawn_executable, "/bin/sleep"}, [{args, ["60"]}, exit_status]),
    Process = remora_process:of_port(Port),
    Number = remora_process:number(Process),
    Former = setelement(2, Process, <<"1">>), % the same number, another time
    ?assert(remora_process:is_gone(Former)),
    ok = remora_process:kill(Former),
    ?assertNot(remora_process:is_gone(Process)),
    ?assertNot(remora_process:await_gone(Process, remora_time:deadline(50))),
    ok = remora_process:kill(Process),
    ?assert(remora_process:await_gone(Process, remora_time:deadline(5_000))),
    receive {Port, {exit_status, Status}} -> ?assertEqual(137, Status) after 5_000 -> error({no_exit, Number}) end.

%% As on other systems, and in a chroot.
without_proc(_Config) ->
    Port = open_port({spawn_executable, "/bin/sleep"}, [{args, ["60"]}, exit_status]),
    Process = setelement(2, remora_process:of_port(Port), unknown),
    ?assertNot(remora_process:is_gone(Process)),
    ok = remora_process:kill(Process),
    ?assert(remora_process:await_gone(Process, remora_time:deadline(5_000))),
    receive {Port, {exit_status, Status}} -> ?assertEqual(137, Status) after 5_000 -> error(no_exit) end.

wrong_version(Config) ->
    Vm = vm(Config),
    [fails(Vm, #{binary => {at, script(Vm, Name, "#!/bin/sh\n" ++ Script)}}, {binary, {wrong_version, Found, remora_binary:wanted()}},
           binary_to_list(Found))
     || {Name, Script, Found} <- [{"newer", "echo 0.99.0", <<"0.99.0">>}, {"named", "echo remora 9.0.1", <<"9.0.1">>},
                                  {"other", "echo something else", <<"something else">>},
                                  {"failing", "echo broken; exit 3", <<"broken">>}]].

%% Its own process, so that it is seen that it ends.
never_ready(Config) ->
    Vm = vm(Config),
    Told = place("never"),
    Script = program(Vm, "never", "echo $$ >" ++ Told ++ "\nexec sleep 600\n"),
    fails(Vm, #{binary => {at, Script}, start_timeout => 1_000}, {companion, {timeout, 1_000}}, "within 1000 ms"),
    {ok, Pid} = rcall(Vm, file, read_file, [Told]),
    ?assertNot(remora_ct:alive(#{os_pid => list_to_integer(string:trim(binary_to_list(Pid)))})).

no_epmd(Config) ->
    Vm = vm(Config),
    Port = rcall(Vm, os, getenv, ["ERL_EPMD_PORT"]),
    rcall(Vm, os, putenv, ["ERL_EPMD_PORT", integer_to_list(remora_ct:free_port())]),
    {error, {companion, {no_epmd, Text}} = Reason} = shim_ct:start(Vm),
    rcall(Vm, os, putenv, ["ERL_EPMD_PORT", Port]),
    says(Reason, "epmd -daemon"),
    ?assertNotEqual(<<>>, Text).

name_taken(Config) ->
    #{node := Taken} = peer(2, Config),
    {error, {companion, {name_taken, Text}} = Reason} = shim_ct:start(vm(Config), #{companion => Taken}),
    says(Reason, "companion => Name"),
    ?assertMatch({_, _}, binary:match(Text, hd(binary:split(atom_to_binary(Taken), <<"@">>)))).

address_in_use(Config) ->
    #{port := Port} = peer(2, Config),
    {error, {companion, {address_in_use, Text}} = Reason} =
        shim_ct:start(vm(Config), #{args => ["--port", integer_to_list(Port)]}),
    says(Reason, "another port"),
    ?assertMatch({_, _}, binary:match(Text, integer_to_binary(Port))).

usage(Config) ->
    {error, {companion, {usage, Text}} = Reason} = shim_ct:start(vm(Config), #{args => ["--no-such-option"]}),
    says(Reason, "no-such-option"),
    ?assertNotEqual(<<>>, Text).

%% A program that dies of something that has no exit code of its own.
ends_before_ready(Config) ->
    Vm = vm(Config),
    Script = program(Vm, "dies", "echo out of luck >&2\nkill -ABRT $$\n"),
    fails(Vm, #{binary => {at, Script}}, {companion, {exit_status, 134, <<"out of luck">>}}, "signal 6").

%% What the VM writes to the program finds nobody any more, in the moment in which it has not seen the end: then the port
%% goes with the program's words. Not met every time, and in tens of tries for sure.
ends_before_the_cookie(Config) ->
    Vm = vm(Config),
    Script = program(Vm, "hasty", "echo out of luck >&2\nexit 9\n"),
    Starts = [begin
                  %% It has the cookie, and is asked for it between the start and the writing.
                  ok = rcall(Vm, sys, suspend, [auth]),
                  rcall(Vm, erlang, spawn, [?MODULE, resume_auth, [Ms]]),
                  shim_ct:start(Vm, #{binary => {at, Script}})
              end || _ <- lists:seq(1, 8), Ms <- lists:seq(4, 16, 2)],
    ?assertEqual([{error, {companion, {exit_status, 9, <<"out of luck">>}}}], lists:usort(Starts)).
resume_auth(Ms) -> receive after Ms -> sys:resume(auth) end.

%% A node that somebody else runs: found, lost, found again; what this VM had is told to the new one.
managed_elsewhere(Config) ->
    Vm = vm(Config),
    Name = remora_ct:unique("elsewhere"),
    Remora = #{node := Node} = remora_ct:start_remora((remora_ct:opts(Config))#{name => Name}),
    shim_ct:with(Vm, #{binary => {managed_elsewhere, Node}}, fun() ->
        {ok, #{companion := Node}} = rcall(Vm, remora, status, []),
        ?assertEqual(undefined, rcall(Vm, remora_port, os_pid, [])),
        {Listener, {ok, Ref}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
        [Pid] = rcall(Vm, shimnode, spawn_idle, [1]),
        ok = rcall(Vm, remora_groups, join, [managed, Pid]),
        ok = rcall(Vm, remora_registry, register, [managed, Pid]),
        remora_ct:kill(Remora),
        wait_until(fun() -> {error, not_running} =:= rcall(Vm, remora, status, []) end, 5_000),
        ?assertEqual({ok, [Pid]}, rcall(Vm, remora_groups, members, [managed])),
        ?assertEqual({error, timeout}, rcall(Vm, remora_registry, register, [other, Pid, random_exit, 100])),
        Again = remora_ct:start_remora((remora_ct:opts(Config))#{name => Name}),
        shim_ct:await_up(Vm),
        ?assertEqual({ok, [Pid]}, rcall(Vm, remora_groups, members, [managed])),
        ?assertEqual({ok, Pid}, rcall(Vm, remora_registry, whereis, [managed])),
        Events = [Event || {remora_event, R, Event} <- rcall(Vm, shimnode, heard, [Listener]), R =:= Ref],
        ?assertMatch([{companion_down, connection_lost}, companion_up],
                     [E || E <- Events, E =:= companion_up orelse element(1, E) =:= companion_down]),
        remora_ct:stop(Again)
    end).

%% It drained for a VM that has gone. The next one has it stay.
managed_elsewhere_and_drained(Config) ->
    Vm = vm(Config),
    Remora = #{node := Node} = remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("drained"), args => ["--membership"]}),
    IsThere = fun() -> rcall(Vm, remora_preference, is_there, [Node]) end,
    shim_ct:with(Vm, #{binary => {managed_elsewhere, Node}}, fun() ->
        wait_until(IsThere, 10_000),
        ok = rcall(Vm, remora_cluster, drain, [10_000]),
        wait_until(fun() -> not IsThere() end, 10_000)
    end),
    shim_ct:with(Vm, #{binary => {managed_elsewhere, Node}}, fun() -> wait_until(IsThere, 10_000) end),
    ?assertEqual(0, remora_ct:stop(Remora)).

cookie_mismatch(Config) ->
    Remora = #{node := Node} = remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("other"),
                                                                                  cookie => "another"}),
    fails(vm(Config), #{binary => {managed_elsewhere, Node}}, {companion, {cookie_mismatch, Node}}, "cookie"),
    remora_ct:stop(Remora),
    Another = #{node := Others} = remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("others"),
                                                                                   app_nodes => ["x@127.0.0.1"]}),
    fails(vm(Config), #{binary => {managed_elsewhere, Others}}, {companion, {not_owner, Others}}, "--app-node"),
    remora_ct:stop(Another).

no_companion_there(Config) ->
    #{node := Beam} = peer(2, Config),
    fails(vm(Config), #{binary => {managed_elsewhere, Beam}}, {companion, {no_door, Beam}}, "remora run"),
    Nobody = 'nobody@127.0.0.1',
    fails(vm(Config), #{binary => {managed_elsewhere, Nobody}}, {companion, {unreachable, Nobody}}, "no node").

%% `global' parts nodes that have just met, where others part at the time. The start outlives it, whatever was asked just then.
connection_ends_at_once(Config) ->
    #{node := Node} = Second = peer(2, Config),
    ok = rcall(Second, doorstand, start, []),
    try
        [begin
             ok = rcall(Second, doorstand, cut, [Request]),
             ?assertMatch({Request, {ok, _}}, {Request, shim_ct:start(vm(Config), #{binary => {managed_elsewhere, Node}})}),
             ok = shim_ct:stop(vm(Config))
         end || Request <- [hello, mirror]]
    after rcall(Second, doorstand, stop, [])
    end.

%% ---- secrets and versions ------------------------------------------------------------------------------------------

cookie_is_hidden(Config) ->
    Vm = vm(Config),
    Cookie = list_to_binary(remora_ct:cookie(Config)),
    run(Vm, fun() -> shimnode:catch_logs() end),
    {ok, _} = shim_ct:start(Vm, #{log_level => debug}),
    OsPid = shim_ct:os_pid(Vm),
    [begin
         {ok, Text} = file:read_file("/proc/" ++ integer_to_list(OsPid) ++ "/" ++ File),
         ?assertEqual(nomatch, binary:match(Text, Cookie))
     end || File <- ["cmdline", "environ"]],
    [?assertEqual(nomatch, binary:match(shown(rcall(Vm, sys, get_status, [Name])), Cookie))
     || Name <- [remora_port, remora_server, remora_store, remora_subscribers, remora_sup]],
    %% A crash shows what there is.
    Program = shim_ct:kill_companion(Vm),
    shim_ct:gone(Program),
    shim_ct:await_up(Vm),
    ok = shim_ct:stop(Vm),
    {error, Reason} = shim_ct:start(Vm, #{args => ["--no-such-option"]}),
    Logs = rcall(Vm, shimnode, logs, []),
    ?assert(length(Logs) > 5),
    ?assertEqual(nomatch, binary:match(shown({Logs, Reason, remora_error:format(Reason)}), Cookie)),
    rcall(Vm, shimnode, release_logs, []).

shown(Term) -> unicode:characters_to_binary(io_lib:format("~tp ~tw", [Term, Term])).

%% The start succeeds only after a handshake between the VM and its companion. The VM is a new one, because the
%% suite's VMs are connected to each other and would refuse a companion with another cookie.
cookie_byte_for_byte(Config) ->
    Vm = shim_ct:start_vm(Config, "cookies", shim_ct:peer_opts(?MODULE)),
    try
        [begin
             true = rcall(Vm, erlang, set_cookie, [list_to_atom(Cookie)]),
             shim_ct:with(Vm, #{}, fun() -> ok end)
         end || Cookie <- [" spaces ", " ", "return\r", "two\nlines", [$c, 16#e9, 16#ff], lists:seq(0, 254)]]
    after
        remora_ct:stop(Vm)
    end.

cookie_file(Config) ->
    Vm = vm(Config),
    File = place("cookie"),
    ok = rcall(Vm, file, write_file, [File, remora_ct:cookie(Config)]),
    ok = rcall(Vm, file, change_mode, [File, 8#400]),
    shim_ct:with(Vm, #{cookie_file => File}, fun() ->
        ?assert(follows("--cookie-file", File, arguments(shim_ct:os_pid(Vm))))
    end),
    ok = rcall(Vm, file, delete, [File]),
    {error, {companion, {usage, Text}}} = shim_ct:start(Vm, #{cookie_file => File}),
    ?assertMatch({_, _}, binary:match(Text, list_to_binary(File))).

%% The application, the program, and what the application takes for the right program.
versions_agree(_) ->
    {ok, Found} = remora_binary:version(os:getenv("REMORA_BIN")),
    {ok, [{application, remora, Keys}]} = file:consult(filename:join([top(), "erl", "remora.app.src"])),
    ?assertEqual(Found, remora_binary:wanted()),
    ?assertEqual(binary_to_list(Found), proplists:get_value(vsn, Keys)),
    [Major, Minor, _] = binary:split(Found, <<".">>, [global]),
    Next = integer_to_binary(binary_to_integer(Minor) + 1),
    ?assert(remora_binary:is_wanted(<<Major/binary, $., Minor/binary, ".99">>)),
    ?assertNot(remora_binary:is_wanted(<<Major/binary, $., Next/binary, ".0">>)).

top() -> filename:join(filename:dirname(proplists:get_value(source, module_info(compile))), "../..").

%% ---- log ------------------------------------------------------------------------------------------------------------

%% Each line of the program is an event of logger, at its level and time, with its fields; and a correlation id goes from
%% a caller here through the companion into its line and back.
log_lines(Config) ->
    Vm = #{node := Node} = vm(Config),
    #{node := Other} = peer(2, Config),
    run(Vm, fun() -> shimnode:catch_logs() end),
    Before = erlang:system_time(microsecond),
    shim_ct:with(Vm, #{log_level => debug}, fun() ->
        {ok, Companion} = rcall(Vm, remora_cluster, companion, []),
        #{level := Level, msg := {"~ts", [Text]}, meta := Meta} =
            found(Vm, fun(#{meta := M}) -> maps:get(event, M, none) =:= <<"peer_up">> end),
        ?assertEqual(info, Level),
        ?assertMatch({_, _}, binary:match(Text, atom_to_binary(Node))),
        #{remora := companion, companion := Companion, fields := Fields, time := Time, pid := _} = Meta,
        ?assert(is_map(Fields) andalso map_size(Fields) > 0),
        ?assert(abs(Time - Before) < 60_000_000),
        %% rpc
        Id = rcall(Vm, remora_log, generate_correlation_id, []),
        {error, {raised, error, badarith}} = run(Vm, fun() ->
            remora_log:with_correlation(Id, fun() -> remora_rpc:call(Other, erlang, '/', [1, 0]) end)
        end),
        #{level := debug, meta := #{fields := #{<<"correlation">> := Id}}, msg := {_, [Called]}} = found(Vm, correlated(Id)),
        ?assertMatch({_, _}, binary:match(Called, atom_to_binary(Other))),
        %% a call
        Second = rcall(Vm, remora_log, generate_correlation_id, []),
        {error, noproc} = run(Vm, fun() ->
            remora_log:set_correlation(Second),
            [Dead] = shimnode:spawn_idle(1),
            shimnode:kill([Dead]),
            remora_messaging:call(Dead, hello)
        end),
        ?assertMatch(#{level := debug}, found(Vm, correlated(Second)))
    end),
    rcall(Vm, shimnode, release_logs, []).

correlated(Id) -> fun(#{meta := M}) -> maps:get(correlation, M, none) =:= Id andalso is_map_key(companion, M) end.

found(Vm, Is) ->
    wait_until(fun() -> case [E || E <- rcall(Vm, shimnode, logs, []), Is(E)] of [E | _] -> E; [] -> false end end, 5_000).

%% With nothing configured: OTP's default handler has the companion's warnings and remora's own.
warnings_are_seen_by_default(Config) ->
    Vm = vm(Config),
    Seen = fun(Pattern) -> [L || L <- remora_ct:log_lines(Vm), re:run(L, Pattern) =/= nomatch] =/= [] end,
    shim_ct:with(Vm, #{}, fun() ->
        {ok, Companion} = rcall(Vm, remora_cluster, companion, []),
        [Name, _] = string:split(atom_to_list(Companion), "@"),
        {port, Port, _} = rcall(Vm, erl_epmd, port_please, [Name, "127.0.0.1"]),
        {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
        ok = gen_tcp:send(Socket, <<3:16, "Nxx">>), % no handshake
        {error, _} = gen_tcp:recv(Socket, 1, 5_000),
        wait_until(fun() -> Seen("handshake with .* failed") end, 5_000),
        ok = rcall(Vm, remora_log, warning, [<<"a warning of the application">>]),
        ok = rcall(Vm, remora_log, own, [error, "an error of ~s", ["remora"]]),
        wait_until(fun() -> Seen("a warning of the application") andalso Seen("an error of remora") end, 5_000)
    end).

%% What the program says is bounded here, and taken for text where it is none of its terms.
long_and_broken_lines(Config) ->
    Vm = vm(Config),
    run(Vm, fun() -> shimnode:catch_logs() end),
    Script = program(Vm, "talks",
        "read -r cookie\n"
        "echo no json at all\n"
        "printf '\\377\\376 not utf8\\n'\n"
        "echo '{\"text\":\"only text\"}'\n"
        "printf '" ++ octal(packet({log, 7, x, <<"odd">>, <<"odd level">>, [{<<"n">>, [1, #{<<"a">> => null}]}]})) ++ "'\n"
        "head -c 100000 /dev/zero | tr '\\0' x; echo\n"
        "echo the end >&2; exit 9\n"),
    {error, {companion, {exit_status, 9, <<"the end">>}}} = shim_ct:start(Vm, #{binary => {at, Script}}),
    Texts = [Text || #{msg := {"~ts", [Text]}, meta := #{event := _}} <- rcall(Vm, shimnode, logs, [])],
    ?assert(lists:member(<<"no json at all">>, Texts)),
    ?assert(lists:member(<<"<<\"ÿþ not utf8\">>"/utf8>>, Texts)),
    ?assert(lists:member(<<"odd level">>, Texts)),
    ?assertEqual([], [byte_size(T) || T <- Texts, byte_size(T) > 20_000]),
    #{level := notice, meta := #{fields := Fields}} = found(Vm, fun(#{msg := M}) -> M =:= {"~ts", [<<"odd level">>]} end),
    ?assertEqual(#{<<"n">> => [1, #{<<"a">> => null}]}, Fields),
    rcall(Vm, shimnode, release_logs, []).

packet(Term) -> framed(term_to_binary(Term)).
framed(Bytes) -> <<(byte_size(Bytes)):32, Bytes/binary>>.
octal(Bytes) -> lists:append([io_lib:format("\\~3.8.0b", [B]) || <<B>> <= Bytes]).

%% Packets and text in one stream, however the pipe cuts it.
output_in_any_pieces(_) ->
    Long = binary:copy(<<"y">>, 20_000),
    Logged = {log, warning, 1_700_000_000_000_000, <<"peer_up">>, <<"é"/utf8>>, [{<<"correlation">>, <<"id">>}]},
    Stream = iolist_to_binary(
        [packet(Logged), "a line\n", packet({ready, <<"a@h">>, 1, 2, <<"0.1.0">>}), "\n", "no end",
         packet({log, info, 1, <<"e">>, Long, []}), packet({of_a_later, version}), framed(<<131, 100, 0, 9, "new_atoms">>),
         framed(<<131, 107, 0>>), 0, 0, "zeros\n", <<"last">>]),
    Said = fun(Size) ->
               {All, Output} = lists:foldl(fun(Piece, {Before, O}) ->
                                               {More, Next} = remora_output:bytes(Piece, O),
                                               {Before ++ More, Next}
                                           end, {[], remora_output:new()}, pieces(Size, Stream)),
               All ++ remora_output:rest(Output)
           end,
    Whole = Said(byte_size(Stream)),
    [{warning, #{time := 1_700_000_000_000_000, event := <<"peer_up">>, correlation := <<"id">>, remora := companion,
                 fields := #{<<"correlation">> := <<"id">>}}, <<"é"/utf8>>},
     {notice, #{event := <<"output">>}, <<"a line">>}, ready, {notice, _, <<"no end">>}, {info, #{time := 1}, Long},
     {notice, _, <<"{of_a_later,version}">>}, {notice, _, _}, {notice, _, _}, {notice, _, <<"zeros">>}, {notice, _, <<"last">>}] = Whole,
    [?assertEqual({Size, Whole}, {Size, Said(Size)}) || Size <- [1, 2, 3, 5, 7, 64, 4_096]],
    %% A cut does not spoil the UTF-8 before it, and other bytes are shown as a term.
    Text = fun(Bytes) ->
               {Lines, Output} = remora_output:bytes(Bytes, remora_output:new()),
               [{notice, _, Line}] = Lines ++ remora_output:rest(Output),
               Line
           end,
    ?assertEqual(binary:copy(<<"拍"/utf8>>, 5_461), Text(binary:copy(<<"拍"/utf8>>, 6_000))),
    ?assertEqual(binary:copy(<<"y">>, 190), Text(binary:part(packet(binary:copy(<<"y">>, 200)), 0, 200))),
    ?assertEqual(<<"<<255,1>>">>, Text(<<255, 1, $\n>>)),
    %% No atom comes of what is said.
    Before = erlang:system_info(atom_count),
    [remora_output:bytes(framed(<<131, 119, 8, (integer_to_binary(10_000_000 + N))/binary>>), remora_output:new())
     || N <- lists:seq(1, 5_000)],
    ?assertEqual(Before, erlang:system_info(atom_count)).

pieces(Size, Bytes) when byte_size(Bytes) =< Size -> [Bytes];
pieces(Size, Bytes) ->
    <<Piece:Size/binary, Rest/binary>> = Bytes,
    [Piece | pieces(Size, Rest)].

%% A program that dies in the middle of a line is still told with its words.
output_that_breaks_off(Config) ->
    Vm = vm(Config),
    Packet = packet({log, error, 1, <<"failed">>, <<"no room on the disk of this machine">>, [{<<"why">>, <<"ENOSPC">>}]}),
    Half = octal(binary:part(Packet, 0, byte_size(Packet) - 20)),
    Script = program(Vm, "halved", "read -r cookie\nprintf '" ++ Half ++ "'\nkill -KILL $$\n"),
    {error, {companion, {exit_status, 137, Text}}} = shim_ct:start(Vm, #{binary => {at, Script}}),
    ?assertMatch({_, _}, binary:match(Text, <<"no room on the disk of this machine">>)).

%% ---- the end -----------------------------------------------------------------------------------------------------------

killed_and_back(Config) ->
    Vm = vm(Config),
    run(Vm, fun() -> shimnode:catch_logs() end),
    shim_ct:with(Vm, #{}, fun() ->
        {Listener, {ok, Ref}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
        {ok, #{creation := Creation}} = rcall(Vm, remora, status, []),
        Program = shim_ct:kill_companion(Vm),
        wait_until(fun() -> lists:member({remora_event, Ref, companion_up}, rcall(Vm, shimnode, heard, [Listener])) end, 5_000),
        ?assertNot(remora_ct:alive(Program)),
        {ok, #{creation := NewCreation}} = rcall(Vm, remora, status, []),
        ?assertNotEqual(Creation, NewCreation),
        %% The first that is known of it.
        [{companion_down, Why}] = [Event || {remora_event, _, {companion_down, _} = Event} <- rcall(Vm, shimnode, heard, [Listener])],
        ?assert(Why =:= connection_lost orelse element(2, Why) =:= 137),
        found(Vm, fun(#{level := error, msg := {Format, Args}}) when is_list(Format) ->
                          string:find(Format, "ended") =/= nomatch andalso string:find(io_lib:format(Format, Args), "signal 9") =/= nomatch;
                     (_) -> false end)
    end),
    rcall(Vm, shimnode, release_logs, []).

%% Neither a second drain, a new connection nor a new companion is news.
drains_are_announced(Config) ->
    Vm = #{node := Node} = vm(Config),
    shim_ct:with(Vm, #{call_timeout => 30_000}, fun() ->
        {Listener, {ok, _}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
        Heard = fun() -> [Event || {remora_event, _, Event} <- rcall(Vm, shimnode, heard, [Listener]),
                                   Event =:= draining orelse Event =:= undrained] end,
        [ok = rcall(Vm, remora_cluster, drain, [10_000]) || _ <- [1, 2]],
        shim_ct:reconnect(Vm, #{node => derived(Node)}),
        shim_ct:gone(shim_ct:kill_companion(Vm)),
        shim_ct:await_up(Vm),
        ?assertEqual([draining], Heard()),
        [ok = rcall(Vm, remora_cluster, undrain, []) || _ <- [1, 2]],
        ok = rcall(Vm, remora_cluster, drain, [10_000]),
        %% The VM's stream is away while this drain is cancelled.
        ok = rcall(Vm, sys, suspend, [remora_server]),
        true = rcall(Vm, erlang, disconnect_node, [derived(Node)]),
        wait_until(fun() -> rcall(Vm, net_kernel, connect_node, [derived(Node)]) end, 30_000),
        {ok, ok} = rcall(Vm, remora_door, call_node, [derived(Node), undrain, 20_000]),
        ok = rcall(Vm, sys, resume, [remora_server]),
        wait_until(fun() -> length(Heard()) >= 4 end, 30_000),
        ?assertEqual([draining, undrained, draining, undrained], Heard())
    end).

%% A companion answers no challenge before its VM has said whose it is. The VM says that it can after each new connection, also
%% one that others than remora_server make.
connected_anew(Config) ->
    Vm = #{node := Node} = vm(Config),
    #{node := Other} = peer(2, Config),
    shim_ct:with(Vm, #{}, fun() ->
        Companion = derived(Node),
        ok = rcall(Vm, sys, suspend, [remora_server]),
        true = rcall(Vm, erlang, disconnect_node, [Companion]),
        wait_until(fun() -> rcall(Vm, net_kernel, connect_node, [Companion]) end, 5_000),
        {Ms, Connected} = elapsed(fun() -> rcall(Vm, remora_door, call_node, [Companion, {connect, Other}, 20_000]) end),
        ok = rcall(Vm, sys, resume, [remora_server]),
        ?assertEqual({ok, ok}, Connected),
        ?assert(Ms < 5_000) % net_setuptime is 7 s
    end).

%% global parts nodes that a third one cannot reach both (prevent_overlapping_partitions); a VM and its companion are one.
partitions_spare_it(Config) ->
    Vm = #{node := Node} = vm(Config),
    Other = #{node := Lost} = peer(2, Config),
    connect(Vm, Other),
    shim_ct:with(Vm, #{}, fun() ->
        Companion = derived(Node),
        wait_until(fun() -> lists:member(Companion, rcall(Other, erlang, nodes, [])) end, 5_000),
        Epoch = rcall(Vm, remora_state, epoch, []),
        _ = rcall(Other, erlang, send, [{global_name_server, Companion}, {lost_connection, Lost, 5, 1, Node}]),
        wait_until(fun() -> not lists:member(Companion, rcall(Other, erlang, nodes, [])) end, 5_000),
        ?assertMatch({ok, _}, rcall(Vm, remora, status, [])),
        ?assertEqual(Epoch, rcall(Vm, remora_state, epoch, []))
    end).

%% As with every supervisor: more restarts than it allows are its own end.
restarts_are_limited(Config) ->
    Vm = vm(Config),
    {ok, Sup} = shim_ct:start(Vm, #{restart_intensity => {1, 60}}),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    shim_ct:await_up(Vm),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    wait_until(fun() -> not rcall(Vm, erlang, is_process_alive, [Sup]) end, 5_000),
    ?assertEqual({error, not_running}, rcall(Vm, remora_registry, names, [])),
    ?assertEqual({error, not_running}, rcall(Vm, remora, status, [])),
    ?assertEqual({error, not_running}, rcall(Vm, remora_events, subscribe, [])).

%% All nodes of a release with ERL_DIST_PORT have one port, so this VM would dial itself: its companion dials it, and again
%% when it is started again.
vm_that_cannot_dial(Config) ->
    Vm = shim_ct:start_vm(Config, "portly", (shim_ct:peer_opts(?MODULE))#{no_epmd => true, port => remora_ct:free_port()}),
    try
        {Ms, {ok, _}} = elapsed(fun() -> shim_ct:start(Vm) end),
        ct:pal("ready after ~b ms", [Ms]),
        [Pid] = rcall(Vm, shimnode, spawn_idle, [1]),
        ok = rcall(Vm, remora_registry, register, [portly, Pid]),
        shim_ct:gone(shim_ct:kill_companion(Vm)),
        shim_ct:await_up(Vm),
        wait_until(fun() -> {ok, Pid} =:= rcall(Vm, remora_registry, whereis, [portly]) end, 5_000),
        shim_ct:stop(Vm)
    after remora_ct:stop(Vm)
    end.

vm_death(Config) ->
    Vm = shim_ct:start_vm(Config, "mortal", shim_ct:peer_opts(?MODULE)),
    {ok, _} = shim_ct:start(Vm),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    remora_ct:kill(Vm),
    {Ms, true} = elapsed(fun() -> wait_until(fun() -> not remora_ct:alive(Companion) end, 5_000) end),
    ct:pal("the companion ended ~b ms after its VM", [Ms]),
    remora_ct:stop(Vm).

%% init:stop/0 with the companion below an application's supervisor is the same in order.
vm_stop(Config) ->
    Vm = shim_ct:start_vm(Config, "leaving", shim_ct:peer_opts(?MODULE)),
    {ok, _} = shim_ct:start(Vm),
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    rcall(Vm, init, stop, []),
    wait_until(fun() -> not remora_ct:alive(Vm) end, 5_000),
    wait_until(fun() -> not remora_ct:alive(Companion) end, 5_000),
    remora_ct:stop(Vm).

%% With `drain_timeout' it has left for the others after SIGTERM, and is not dead. A service manager sends it to the companion, too.
vm_stop_drains(Config) ->
    [Stays, Goes] = Vms = remora_ct:pmap(fun(_) -> shim_ct:start_vm(Config, "drains", shim_ct:peer_opts(?MODULE)) end, [1, 2]),
    try
        [ok = rcall(Vm, ?MODULE, start_application, [#{binary => {at, shim_ct:program(Vm)}, membership => #{}, drain_timeout => 10_000}])
         || Vm <- Vms],
        connect(Stays, Goes),
        Status = fun() ->
            case rcall(Stays, remora_membership, member, [maps:get(node, Goes)]) of
                {ok, #{status := Known}} -> Known;
                {error, _} = Error -> Error
            end
        end,
        wait_until(fun() -> Status() =:= alive end, 20_000),
        Companion = #{os_pid => shim_ct:os_pid(Goes)},
        ok = remora_ct:terminate(Companion),
        ok = remora_ct:terminate(Goes),
        wait_until(fun() -> not remora_ct:alive(Goes) end, 30_000),
        wait_until(fun() -> Status() =:= left end, 10_000)
    after [remora_ct:stop(Vm) || Vm <- Vms]
    end.

%% Five VMs, each with its companion in an application, are stopped one after the other. Their ends are no lost connections, and
%% no companion has anybody disconnected. (OTP's own `global' does, now and then, also where there is no remora: it acts at once on
%% what another VM has noticed a moment earlier.)
stops_are_quiet(Config) ->
    Vms = remora_ct:pmap(fun(_) -> shim_ct:start_vm(Config, "quiet", shim_ct:peer_opts(?MODULE)) end, lists:seq(1, 5)),
    try
        remora_ct:pmap(fun(Vm) -> ok = rcall(Vm, ?MODULE, start_application, [#{binary => {at, shim_ct:program(Vm)}}]) end, Vms),
        [connect(hd(Vms), Vm) || Vm <- tl(Vms)],
        [wait_until(fun() -> length(rcall(Vm, erlang, nodes, [])) =:= 9 end, 20_000) || Vm <- Vms],
        Said = fun(Vm) -> [Line || Line <- remora_ct:log_lines(Vm), string:find(Line, "overlapping partitions") =/= nomatch] end,
        [begin
             rcall(Vm, init, stop, []),
             wait_until(fun() -> not remora_ct:alive(Vm) end, 10_000),
             [wait_until(fun() -> length(rcall(Other, erlang, nodes, [])) =:= 2 * Left - 1 end, 10_000) || Other <- Others]
         end || {Vm, Others, Left} <- [{lists:nth(I, Vms), lists:nthtail(I, Vms), 5 - I} || I <- lists:seq(1, 5)]],
        Lines = lists:append([Said(Vm) || Vm <- Vms]),
        {ByOtp, ByCompanions} = lists:partition(fun(Line) -> string:prefix(Line, "'global' at node") =/= nomatch end, Lines),
        ct:pal("~b warnings of OTP's own", [length(ByOtp)]),
        ?assertEqual([], ByCompanions)
    after [remora_ct:stop(Vm) || Vm <- Vms]
    end.

start_application(Options) ->
    ok = application:load({application, ?MODULE, [{vsn, "1"}, {applications, [kernel, stdlib]}, {mod, {?MODULE, Options}}]}),
    application:start(?MODULE).
start(_Type, Options) -> remora:start_link(Options).
stop(_) -> ok.

%% A companion that does not answer: every call ends within its time, and reads go on.
frozen(Config) ->
    Vm = vm(Config),
    shim_ct:with(Vm, #{call_timeout => 300}, fun() ->
        [Pid] = rcall(Vm, shimnode, spawn_idle, [1]),
        ok = rcall(Vm, remora_registry, register, [frozen, Pid]),
        Companion = rcall(Vm, remora_state, companion, []),
        shim_ct:freeze_unnoticed(Vm),
        try
            [begin
                 {Ms, Result} = remora_ct:elapsed([Vm], fun() -> rcall(Vm, M, F, A) end),
                 ?assertEqual({M, F, {error, timeout}}, {M, F, Result}),
                 ?assert(Ms < 4_000)
             end || {M, F, A} <- [{remora_registry, register, [other, Pid]}, {remora_registry, unregister, [frozen]},
                                  {remora_registry, whereis_fresh, [frozen]}, {remora_groups, start_scope, [s]},
                                  {remora_groups, members_fresh, [g]}, {remora_rpc, call, [Companion, erlang, node, []]},
                                  {remora_rpc, call, [Companion, erlang, node, [], 200]},
                                  {remora_cluster, ping, [node(Pid)]}, {remora, status, []}]],
            ?assertEqual({ok, Pid}, rcall(Vm, remora_registry, whereis, [frozen])),
            ?assertEqual({ok, node(Pid)}, rcall(Vm, remora_rpc, call, [node(Pid), erlang, node, [], 30_000])),
            ?assertEqual(ok, rcall(Vm, remora_groups, join, [g, Pid])),
            ?assertEqual({ok, 1}, rcall(Vm, remora_groups, broadcast, [g, hello])),
            ?assertEqual([{error, timeout}, {error, timeout}],
                         rcall(Vm, remora_rpc, multicall, [[node(Pid), node(Pid)], erlang, node, [], 200]))
        after shim_ct:thaw_unnoticed(Vm)
        end,
        wait_until(fun() -> {ok, Companion} =:= rcall(Vm, remora_rpc, call, [Companion, erlang, node, []]) end, 5_000)
    end).

%% The same where the connection to it is full: to send would suspend a process until it reads again, or is lost.
frozen_and_full(Config) ->
    Vm = vm(Config),
    shim_ct:with(Vm, #{call_timeout => 500}, fun() ->
        {Listener, ok} = rcall(Vm, shimnode, hear, [fun() -> ok end]),
        Companion = rcall(Vm, remora_state, companion, []),
        shim_ct:freeze_unnoticed(Vm),
        try
            Results = run(Vm, fun() ->
                Large = binary:copy(<<"x">>, 1_000_000),
                Asked = [shimnode:in_background(fun() -> remora_rpc:call(Companion, erlang, size, [Large]) end) || _ <- lists:seq(1, 30)],
                [shimnode:result(Pid) || Pid <- Asked]
                    ++ remora_rpc:multicall([node(), node()], erlang, node, [], 500)
                    ++ [remora_registry:register(full, Listener)]
            end),
            ?assertEqual([{error, timeout}], lists:usort(Results)),
            ok = rcall(Vm, remora_rpc, cast, [node(Listener), erlang, send, [Listener, cast]]),
            ?assertEqual([cast], shim_ct:heard(Vm, Listener, 1))
        after shim_ct:thaw_unnoticed(Vm)
        end,
        wait_until(fun() -> {ok, Companion} =:= rcall(Vm, remora_rpc, call, [Companion, erlang, node, []]) end, 10_000)
    end).

%% A program of ours that runs, and answers nobody for its start_timeout, is replaced.
out_of_reach(Config) ->
    Vm = vm(Config),
    shim_ct:with(Vm, #{start_timeout => 5_000}, fun() ->
        Former = #{os_pid => shim_ct:os_pid(Vm)},
        {Listener, {ok, _}} = rcall(Vm, shimnode, hear, [fun remora_events:subscribe/0]),
        {ok, Companion} = rcall(Vm, remora_cluster, companion, []),
        Pid = hd(rcall(Vm, shimnode, spawn_idle, [1])),
        ok = rcall(Vm, remora_groups, join, [stays, Pid]),
        remora_ct:freeze(Former),
        true = rcall(Vm, erlang, disconnect_node, [Companion]),
        wait_until(fun() -> not remora_ct:alive(Former) end, 30_000),
        wait_until(fun() -> rcall(Vm, remora_state, is_up, []) end, 10_000),
        ?assertEqual({ok, [Pid]}, rcall(Vm, remora_groups, members, [stays])),
        ?assertEqual([{companion_down, connection_lost}, companion_up],
                     [E || {remora_event, _, E} <- rcall(Vm, shimnode, heard, [Listener]),
                           E =:= companion_up orelse element(1, E) =:= companion_down])
    end).

%% ---- helpers -----------------------------------------------------------------------------------------------------------

fails(Vm, Options, Reason, Words) ->
    ?assertEqual({error, Reason}, shim_ct:start(Vm, Options)),
    ?assertEqual(undefined, rcall(Vm, erlang, whereis, [remora_sup])),
    says(Reason, Words).

says(Reason, Words) ->
    Text = shim_ct:error_text(Reason),
    ?assertEqual({nomatch, Text}, {string:find(Text, "Unexpected"), Text}),
    ?assertNotEqual({nomatch, Words, Text}, {string:find(Text, Words), Words, Text}).

place(Name) -> remora_ct:tmp_path(atom_to_list(remora_ct:unique(Name))).

%% Of the right version.
program(Vm, Name, Text) ->
    Version = binary_to_list(remora_binary:wanted()),
    script(Vm, Name, "#!/bin/sh\n[ \"$1\" = --version ] && { echo " ++ Version ++ "; exit; }\n" ++ Text).
script(Vm, Name, Text) ->
    Path = place(Name),
    ok = rcall(Vm, file, write_file, [Path, Text]),
    ok = rcall(Vm, file, change_mode, [Path, 8#755]),
    Path.
