%% shim_guard_SUITE: who gets in beside an application, and who may ask what. A stranger without the cookie is dialled and
%% hands back challenges that the companion or its VM gave him elsewhere; a peer asks the door for what is the owner's; a
%% listener of another user is registered with epmd. Real VMs with real companions; the stranger is raw_dist.
-module(shim_guard_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

cases() ->
    [challenge_of_the_vm, challenge_of_the_vm_as_initiator, challenge_of_the_companion, challenges_of_strangers,
     vm_dials_whom_its_companion_knows, door_is_the_owners, paths_are_given, owner_by_socket, other_users_listeners,
     allowed_names].

peers() -> [shim_ct:peer_opts(?MODULE), #{}].

init_per_testcase(_, Config) -> Config.
end_per_testcase(_, Config) -> shim_ct:stop(peer(1, Config)).

-define(MALLORY, 'mallory@127.0.0.1').
-define(TRENT, 'trent@127.0.0.1').

%% ---- challenges that are handed back ------------------------------------------------------------------------------------

%% He connects to the VM, takes its challenge, and hands it to the companion that dials him.
challenge_of_the_vm(Config) ->
    reflected(Config, fun(#{vm := Vm}) ->
        S = knock(Config, Vm),
        {raw_dist:recv_challenge(S), S}
    end).

%% The VM dials him, and so gives its challenge with its proof.
challenge_of_the_vm_as_initiator(Config) ->
    reflected(Config, fun(#{vm := Vm}) ->
        {L, Port} = raw_dist:listen(),
        {ok, Epmd, _} = raw_dist:epmd_register(remora_ct:epmd_port(Config), "trent", Port),
        Dials = rcall(Vm, erlang, spawn, [net_kernel, connect_node, [?TRENT]]),
        S = raw_dist:accept(L),
        #{} = raw_dist:recv_name(S),
        ok = raw_dist:send_status(S, "ok"),
        _ = raw_dist:send_challenge(S, #{name => ?TRENT}),
        {ok, <<$r, Challenge:32, _/binary>>} = gen_tcp:recv(S, 0, 5_000),
        {#{challenge => Challenge}, {S, L, Epmd, Dials}}
    end).

challenge_of_the_companion(Config) ->
    reflected(Config, fun(#{companion := Companion}) ->
        S = knock(Config, #{node => Companion}),
        {raw_dist:recv_challenge(S), S}
    end).

%% Others are answered, whatever number they have.
challenges_of_strangers(Config) ->
    with_mallory(Config, fun(#{accept := Accept}) ->
        [begin
             S = Accept(),
             ok = raw_dist:send_status(S, "ok"),
             ok = challenge(S, Challenge),
             Digest = raw_dist:digest(remora_ct:cookie(Config), Challenge),
             ?assertMatch({ok, <<$r, _:32, Digest:16/binary>>}, gen_tcp:recv(S, 0, 5_000)),
             gen_tcp:close(S)
         end || Challenge <- [0, 7, 16#ffffffff]]
    end).

reflected(Config, Get) ->
    with_mallory(Config, fun(#{accept := Accept} = Them) ->
        S = Accept(),
        ok = raw_dist:send_status(S, "ok"),
        {#{challenge := Challenge}, Held} = Get(Them),
        ok = challenge(S, Challenge),
        ?assertEqual({error, closed}, gen_tcp:recv(S, 0, 10_000)),
        ?assert(is_tuple(Held) orelse is_port(Held)), % its other end was open until here
        #{vm := Vm} = Them,
        ?assertNot(lists:member(?TRENT, rcall(Vm, erlang, nodes, [connected])))
    end).

challenge(S, Challenge) ->
    N = atom_to_binary(?MALLORY),
    gen_tcp:send(S, <<$N, (raw_dist:flags()):64, Challenge:32, 77:32, (byte_size(N)):16, N/binary>>).

knock(Config, #{node := Node}) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    {ok, #{port := Port}} = raw_dist:epmd_lookup(remora_ct:epmd_port(Config), Name),
    S = raw_dist:dial(Port),
    ok = raw_dist:send_name(S, #{name => ?TRENT}),
    "ok" = raw_dist:recv_status(S),
    S.

%% A VM whose companion dials mallory, who has no cookie.
with_mallory(Config, Test) ->
    Vm = peer(1, Config),
    {L, Port} = raw_dist:listen(),
    {ok, Epmd, _} = raw_dist:epmd_register(remora_ct:epmd_port(Config), "mallory", Port),
    {ok, _} = shim_ct:start(Vm, #{discovery => #{sources => [{nodes, [atom_to_binary(?MALLORY)]}], backoff_min => 20,
                                                 backoff_max => 40}}),
    Accept = fun() ->
                 S = raw_dist:accept(L),
                 #{name := Who} = raw_dist:recv_name(S),
                 ?assertEqual(rcall(Vm, remora_state, companion, []), Who), % the VM dials nobody like him
                 S
             end,
    try Test(#{vm => Vm, companion => rcall(Vm, remora_state, companion, []), accept => Accept})
    after
        gen_tcp:close(Epmd),
        gen_tcp:close(L)
    end.

%% ---- the VM -----------------------------------------------------------------------------------------------------------------

%% A VM answers any challenge, and so dials only who has proved himself to its companion.
vm_dials_whom_its_companion_knows(Config) ->
    {Vm, Other} = {peer(1, Config), peer(2, Config)},
    with_mallory(Config, fun(#{accept := Accept}) ->
        {ok, _} = {ok, rcall(Vm, remora_discovery, run_once,
                             [#{sources => [{nodes, [atom_to_binary(maps:get(node, Other))]}]}, 10_000])},
        ?assert(lists:member(maps:get(node, Other), rcall(Vm, erlang, nodes, [connected]))),
        [gen_tcp:close(Accept()) || _ <- [1, 2, 3]] % whose name Accept looks at
    end).

%% ---- the door -----------------------------------------------------------------------------------------------------------------

door_is_the_owners(Config) ->
    {Vm, Stranger} = {peer(1, Config), peer(2, Config)},
    {ok, _} = shim_ct:start(Vm),
    Companion = rcall(Vm, remora_state, companion, []),
    Ask = fun(Who, Request) -> rcall(Who, gen_server, call, [{remora, Companion}, Request, 10_000]) end,
    Pid = rcall(Stranger, erlang, whereis, [net_kernel]),
    [?assertEqual({R, {error, not_allowed}}, {R, Ask(Stranger, R)})
     || R <- [{discovery, {configure, #{sources => []}}}, {discovery, {once, #{sources => [local_epmd]}}}, {membership, {start, #{}}},
              {election, {start, #{}}}, {rpc, node(Pid), os, cmd, ["true"], 1000, #{}}, {connect, node(Pid)}, {start_scope, x},
              {join, pg, g, Pid}, {register_name, n, Pid, random_exit}, {log, error, "forged", #{}}, {app, here}]],
    [?assertNotEqual({R, {error, not_allowed}}, {R, Ask(Stranger, R)})
     || R <- [hello, registered_names, {whereis_name, n}, {get_members, pg, g}, {nodes, visible}, {discovery, status},
              {election, status}, {membership, members}]],
    ?assertEqual(pong, Ask(Vm, {ping, maps:get(node, Stranger)})),
    %% Nor is what the node cannot be without ended or held by others.
    Door = rcall(Stranger, erpc, call, [Companion, erlang, whereis, [remora]]),
    true = rcall(Stranger, erlang, exit, [Door, kill]),
    ?assertMatch({error, not_allowed}, sys_suspend(Stranger, Companion)),
    ?assertMatch({ok, #{}}, Ask(Stranger, hello)).

sys_suspend(Who, Companion) ->
    run(Who, fun() ->
        Ref = make_ref(),
        {remora, Companion} ! {system, {self(), Ref}, suspend},
        receive {Ref, Answer} -> Answer after 5_000 -> nothing end
    end).

%% Not even the application's own requests have them.
paths_are_given(Config) ->
    Vm = peer(1, Config),
    Dir = remora_ct:tmp_path(atom_to_list(maps:get(node, Vm))),
    ok = rcall(Vm, filelib, ensure_path, [Dir]),
    Nodes = filename:join(Dir, "nodes"),
    ok = rcall(Vm, file, write_file, [Nodes, "root:x:0:0\n"]),
    {ok, _} = shim_ct:start(Vm, #{election => #{state_dir => Dir, voters => []}, discovery => #{sources => []}}),
    Companion = rcall(Vm, remora_state, companion, []),
    {error, {option, file, Refused}} =
        rcall(Vm, gen_server, call, [{remora, Companion}, {discovery, {once, #{sources => [{file, list_to_binary(Nodes)}]}}}]),
    ?assertMatch({match, _}, re:run(Refused, "not taken from a request")),
    %% By the shim it is found, and what stands in it is not told.
    {error, {discovery_failed, [{_, bad_file, Text}]}} = rcall(Vm, remora_discovery, run_once, [#{sources => [{file, Nodes}]}, 10_000]),
    ?assertEqual(nomatch, binary:match(Text, <<"root:">>)),
    ok = rcall(Vm, file, del_dir_r, [Dir]).

%% A program of the same user has the node's token from its socket.
owner_by_socket(Config) ->
    Vm = peer(1, Config),
    {ok, _} = shim_ct:start(Vm),
    Companion = atom_to_list(rcall(Vm, remora_state, companion, [])),
    Run = fun(Prefix) ->
        os:cmd(lists:flatten([Prefix, "env REMORA_COOKIE=", remora_ct:cookie(Config), " ", remora_ct:remora_program(),
                              " election add --epmd-port ", integer_to_list(remora_ct:epmd_port(Config)), " --node ", Companion,
                              " x@127.0.0.1 2>&1"]))
    end,
    Said = Run(""),
    ?assertNotEqual({nomatch, Said}, {string:find(Said, "is not running election"), Said}),
    case os:cmd("id -u") of
        "0" ++ _ -> ?assertMatch({match, _}, re:run(Run("setpriv --reuid 65534 --clear-groups "), "only the owner"));
        _ -> ok
    end.

%% ---- whom epmd lists ------------------------------------------------------------------------------------------------------------

%% A listener of another user is not dialled, and is no failure: other users have nodes, too.
other_users_listeners(Config) ->
    case os:cmd("id -u") of
        "0" ++ _ -> other_users(Config);
        _ -> remora_ct:lacks("only root can have a listener of another user")
    end.

other_users(Config) ->
    Vm = peer(1, Config),
    Script = "use IO::Socket::INET; $< = $> = 65534; "
             "my $s = IO::Socket::INET->new(Listen => 5, LocalAddr => '127.0.0.1'); $| = 1; print $s->sockport, \"\\n\"; "
             "$SIG{ALRM} = sub { exit }; alarm 60; while (my $c = $s->accept) { print \"dialled\\n\"; }",
    Port = open_port({spawn_executable, os:find_executable("perl")}, [{args, ["-e", Script]}, {line, 100}, exit_status]),
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    Listens = receive {Port, {data, {eol, Text}}} -> list_to_integer(Text) after 10_000 -> error(no_listener) end,
    {ok, Epmd, _} = raw_dist:epmd_register(remora_ct:epmd_port(Config), "mallory", Listens),
    try
        {ok, _} = shim_ct:start(Vm, #{args => ["--epmd-port", integer_to_list(remora_ct:epmd_port(Config))]}),
        {ok, Found} = rcall(Vm, remora_discovery, run_once, [#{sources => [local_epmd]}, 20_000]),
        ?assert(lists:member(maps:get(node, peer(2, Config)), Found)),
        ?assertNot(lists:member(?MALLORY, Found)),
        receive {Port, {data, {eol, "dialled"}}} -> error(dialled) after 0 -> ok end,
        shim_ct:stop(Vm),
        %% A command says who it is to whoever has the name.
        Ping = remora_ct:remora_program() ++ " ping mallory@127.0.0.1 --timeout 2 --epmd-port "
               ++ integer_to_list(remora_ct:epmd_port(Config)),
        Said = os:cmd("REMORA_COOKIE=x " ++ Ping ++ " 2>&1"),
        ?assertNotEqual({nomatch, Said}, {string:find(Said, "--allow-user"), Said}),
        {ok, _} = shim_ct:start(Vm, #{args => ["--discover-allow-user", "65534", "--discover-allow-user", "0"]}),
        {error, {connect_failed, Failed}} = rcall(Vm, remora_discovery, run_once, [#{sources => [local_epmd]}, 20_000]),
        ?assert(lists:keymember(?MALLORY, 1, Failed)),
        receive {Port, {data, {eol, "dialled"}}} -> ok after 5_000 -> error(not_dialled) end
    after
        gen_tcp:close(Epmd),
        _ = os:cmd("kill " ++ integer_to_list(OsPid))
    end.

allowed_names(Config) ->
    {Vm, #{node := Other}} = {peer(1, Config), peer(2, Config)},
    {ok, _} = shim_ct:start(Vm),
    Source = {nodes, [atom_to_binary(Other), <<"evil@127.0.0.1">>]},
    ?assertEqual({ok, [Other]}, rcall(Vm, remora_discovery, run_once,
                                      [#{sources => [Source], allow => [<<"p?@127.0.0.*">>, "x"]}, 10_000])),
    ?assertMatch({error, {discovery_option, allow, _}},
                 rcall(Vm, remora_discovery, run_once, [#{sources => [Source], allow => [""]}, 10_000])).
