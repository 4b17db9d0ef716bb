%% face_SUITE: what a node shows over HTTP. Metrics are read by a real Prometheus and found clean by its promtool; probes say
%% when a node is cut off; nobody looks who may not.
-module(face_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 20_000).

cases() -> [metrics_are_clean, prometheus_scrapes, alerts_and_dashboard, series_do_not_grow, not_ready_when_cut_off,
            other_addresses_need_a_token, names_of_others_are_refused, other_users_are_refused,
            doctor_finds_what_is_wrong, doctor_compares_nodes, doctor_compares_clocks, tools_report_lost_voters, status_of_all, json_is_documented,
            probe_remora, probe_plain_node].

peers() -> [#{}].

metrics_are_clean(Config) ->
    with_face(Config, services(), fun(Node, Port) ->
        connect(peer(1, Config), Node),
        {200, Head, Text} = web_client:get(Port, "/metrics"),
        ?assertNotEqual(nomatch, binary:match(Head, <<"text/plain; version=0.0.4">>)),
        File = file(Config, "metrics.txt", Text),
        ?assertEqual("", os:cmd("promtool check metrics <" ++ File ++ " 2>&1"))
    end).

%% It asks for OpenMetrics, refuses a page with one wrong line, and then knows the peer.
prometheus_scrapes(Config) ->
    #{node := Peer} = peer(1, Config),
    with_face(Config, services(), fun(Node, Port) ->
        connect(peer(1, Config), Node),
        Yaml = ["global: {scrape_interval: 1s, scrape_timeout: 1s}\nscrape_configs:\n  - job_name: remora\n    static_configs:\n",
                "      - targets: ['127.0.0.1:", integer_to_list(Port), "']\n"],
        Own = remora_ct:free_port(),
        Dir = proplists:get_value(priv_dir, Config),
        Prometheus = remora_ct:start_guarded(os:find_executable("prometheus"),
            ["--config.file=" ++ file(Config, "prometheus.yml", Yaml), "--storage.tsdb.path=" ++ filename:join(Dir, unique("tsdb")),
             "--web.listen-address=127.0.0.1:" ++ integer_to_list(Own)], [], filename:join(Dir, "prometheus.log")),
        try
            Ask = fun(Query) ->
                Path = "/api/v1/query?query=" ++ uri_string:quote(Query),
                case catch web_client:json(Own, Path) of
                    #{<<"data">> := #{<<"result">> := [#{<<"value">> := [_, Value]} | _]}} -> Value;
                    _ -> none
                end
            end,
            wait_until(fun() -> <<"1">> =:= Ask("up") end, ?WAIT),
            PeerUp = lists:flatten(io_lib:format("remora_peer_up{peer=\"~s\"}", [Peer])),
            wait_until(fun() -> <<"1">> =:= Ask(PeerUp) end, ?WAIT),
            ?assertEqual(<<"remora">>, maps:get(<<"job">>, metric(Own, "erlang_vm_dist_node_state")))
        after remora_ct:stop(Prometheus)
        end
    end).

metric(Port, Name) ->
    #{<<"data">> := #{<<"result">> := [#{<<"metric">> := Labels} | _]}} =
        web_client:json(Port, "/api/v1/query?query=" ++ Name),
    Labels.

%% What we ship is right, and names no metric that there is not.
alerts_and_dashboard(_Config) ->
    Package = filename:join([top(), "cnode", "package", "prometheus"]),
    Check = fun(What, File) ->
        os:cmd(lists:concat(["promtool ", What, " ", filename:join(Package, File), " >/dev/null 2>&1; echo $?"]))
    end,
    ?assertEqual("0\n", Check("check rules", "alerts.yml")),
    ?assertEqual("0\n", Check("test rules", "alerts_test.yml")),
    {ok, Alerts} = file:read_file(filename:join(Package, "alerts.yml")),
    {ok, Dashboard} = file:read_file(filename:join(Package, "grafana.json")),
    {ok, #{<<"panels">> := Panels}} = json_text:decode(Dashboard),
    ?assert(length(Panels) > 10),
    Known = os:cmd(remora_ct:remora_program() ++ " settings --metrics"),
    [?assertNotEqual({Name, nomatch}, {Name, string:find(Known, ["`", Name, "`"])})
     || Text <- [Alerts, Dashboard], {match, Found} <- [re:run(Text, "\\b(?:remora|process)_[a-z_]+", [global, {capture, first, binary}])],
        [Metric] <- Found, Name <- [re:replace(Metric, "_bucket$", "", [{return, list}])]].

%% Nodes that come and go leave nothing behind.
series_do_not_grow(Config) ->
    with_face(Config, [], fun(#{node := Node}, Port) ->
        Visit = fun(_) -> os:cmd(lists:concat(["REMORA_COOKIE=", remora_ct:cookie(Config), " ", remora_ct:remora_program(),
                                               " ping --epmd-port ", remora_ct:epmd_port(Config), " ", Node])) end,
        Visit(first),
        Count = fun() -> {200, _, Text} = web_client:get(Port, "/metrics"), length(binary:matches(Text, <<"peer=">>)) end,
        Before = Count(),
        [?assertMatch("pong" ++ _, Visit(N)) || N <- lists:seq(1, 20)],
        wait_until(fun() -> Count() =< Before end, ?WAIT)
    end).

%% Two of three do not answer: the one that is left is in the smaller part.
not_ready_when_cut_off(Config) ->
    Member = ["--membership"],
    First = remora(Config, Member),
    List = ["--discover", lists:concat(["nodes:", maps:get(node, First)]), "--discover-poll", "1"],
    Second = remora(Config, Member ++ List),
    with_face(Config, Member ++ List, fun(_, Port) ->
        Ready = fun() -> element(1, web_client:get(Port, "/readyz")) end,
        wait_until(fun() -> members(Port) =:= 3 end, ?WAIT),
        wait_until(fun() -> Ready() =:= 200 end, ?WAIT),
        ok = remora_ct:freeze(Second),
        wait_until(fun() -> members(Port) =:= 2 andalso Ready() =:= 200 end, ?WAIT),
        ok = remora_ct:freeze(First),
        wait_until(fun() -> Ready() =:= 503 end, ?WAIT),
        {503, _, Why} = web_client:get(Port, "/readyz"),
        ?assertNotEqual(nomatch, binary:match(Why, <<"sees 1 of 3 nodes">>)),
        ?assertMatch({200, _, <<"ok\n">>}, web_client:get(Port, "/healthz")),
        [ok = remora_ct:thaw(N) || N <- [First, Second]],
        wait_until(fun() -> Ready() =:= 200 end, ?WAIT)
    end),
    [?assertEqual(0, remora_ct:stop(N)) || N <- [First, Second]].

members(Port) ->
    {200, _, Text} = web_client:get(Port, "/metrics"),
    case re:run(Text, "remora_members{status=\"alive\"} ([0-9]+)", [{capture, all_but_first, binary}]) of
        {match, [N]} -> binary_to_integer(N);
        nomatch -> 0
    end.

other_addresses_need_a_token(Config) ->
    Port = remora_ct:free_port(),
    Everywhere = "0.0.0.0:" ++ integer_to_list(Port),
    Start = fun(Args) ->
        Opts = (remora_ct:opts(Config))#{name => remora_ct:unique("open"), args => ["--metrics", Everywhere | Args], ready => false},
        remora_ct:start_remora(Opts)
    end,
    Refused = Start([]),
    ?assertEqual(2, remora_ct:await_exit(Refused, ?WAIT)),
    ?assertNotEqual(nomatch, string:find(lists:join(" ", remora_ct:log_lines(Refused)), "--metrics-token-file")),
    Token = binary:encode_hex(crypto:strong_rand_bytes(16)),
    File = file(Config, "token", [Token, "\n"]),
    ok = file:change_mode(File, 8#400),
    Open = Start(["--metrics-token-file", File]),
    {line, _} = remora_ct:await_line(Open, ?WAIT),
    ?assertMatch({401, _, _}, web_client:get(Port, "/metrics")),
    ?assertMatch({401, _, _}, web_client:get(Port, "/metrics", [{"Authorization", "Bearer wrong"}])),
    ?assertMatch({200, _, _}, web_client:get(Port, "/metrics", [{"Authorization", ["Bearer ", Token]}])),
    ?assertMatch({200, _, _}, web_client:get(Port, "/metrics", [{"Authorization", ["Basic ", base64:encode(<<"any:", Token/binary>>)]}])),
    ?assertEqual(nomatch, string:find(lists:join(" ", remora_ct:log_lines(Open)), Token)),
    ?assertEqual(0, remora_ct:stop(Open)).

%% A page of another site asks by a name that leads here.
names_of_others_are_refused(Config) ->
    with_face(Config, [], fun(_, Port) ->
        ?assertMatch({403, _, _}, web_client:get(Port, "/metrics", [{"Host", "evil.example:" ++ integer_to_list(Port)}])),
        ?assertMatch({200, _, _}, web_client:get(Port, "/metrics", [{"Host", "localhost:" ++ integer_to_list(Port)}]))
    end).

%% The last two nodes run as nobody. The user namespace of the last maps no other user, so all of
%% them look like nobody there.
other_users_are_refused(Config) ->
    case os:cmd("id -u") of
        "0\n" ->
            Nobody = user(65534),
            Namespace = ["unshare", "--map-user=65534"],
            [?assertEqual(Expected, ask_as_users(Config, Under, Listen), {Under, Listen})
             || {Under, Listen, Expected} <- [{[], "127.0.0.1", [200, 403, 403]},
                                              {[], "[::1]", [200, 403, 403]},
                                              {Nobody, "127.0.0.2", [200, 200, 403]},
                                              {Namespace, "127.0.0.1", [403, 403, 403]}]];
        _ -> {skip, "It needs root."}
    end.

-spec user(integer()) -> [string()].
user(Uid) -> ["setpriv", "--reuid", integer_to_list(Uid), "--clear-groups"].

%% Returns the status of a search for root, for nobody and for another user. All of them can scrape.
-spec ask_as_users(ct_suite:ct_config(), [string()], string()) -> [integer()].
ask_as_users(Config, Under, Address) ->
    Port = integer_to_list(remora_ct:free_port()),
    Run = [remora_ct:remora_program(), "run",
           "--name", lists:concat([remora_ct:unique("users"), "@127.0.0.1"]),
           "--epmd-port", integer_to_list(remora_ct:epmd_port(Config)),
           "--metrics", Address ++ ":" ++ Port],
    Environment = [{"REMORA_COOKIE", remora_ct:cookie(Config)}],
    Log = file(Config, "users.log", ""),
    Node = remora_ct:start_program("/usr/bin/env", Under ++ Run, Environment, Log),
    Get = fun(Uid, Path) ->
              Client = ["bash -c 'exec 3<>/dev/tcp/", string:trim(Address, both, "[]"), "/", Port,
                        "; printf \"GET ", Path, " HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n\" >&3"
                        "; head -c 12 <&3'"],
              "HTTP/1.0 " ++ Status = os:cmd(lists:join(" ", user(Uid) ++ [Client])),
              list_to_integer(Status)
          end,
    try
        {line, _} = remora_ct:await_line(Node, ?WAIT),
        [begin 200 = Get(Uid, "/metrics"), Get(Uid, "/list?of=names") end || Uid <- [0, 65534, 1]]
    after
        remora_ct:stop(Node)
    end.

%% Each fault is made, and is what the doctor says; behind it nothing can be looked at.
doctor_finds_what_is_wrong(Config) ->
    #{node := Peer} = peer(1, Config),
    NoEpmd = integer_to_list(remora_ct:free_port()),
    Epmd = remora_ct:epmd_port(Config),
    %% Registered, and nobody listens there: a firewall that closes a port looks the same.
    {ok, Registered} = gen_tcp:connect("127.0.0.1", Epmd, [binary, {packet, 2}, {active, false}]),
    ok = gen_tcp:send(Registered, <<120, (remora_ct:free_port()):16, 77, 0, 6:16, 5:16, 6:16, "closed", 0:16>>),
    ?assertMatch({1, #{<<"cookie">> := <<"wrong">>}}, doctor(Config, ["--cookie-file", "/nowhere/cookie"], [])),
    ?assertMatch({1, #{<<"epmd">> := <<"wrong">>}}, doctor(Config, ["--epmd-port", NoEpmd], [])),
    ?assertMatch({1, #{<<"host">> := <<"wrong">>}}, doctor(Config, ["x@no-such-host.invalid"], [])),
    ?assertMatch({1, #{<<"port">> := <<"wrong">>, <<"epmd">> := <<"fine">>}}, doctor(Config, ["closed@127.0.0.1"], [])),
    ?assertMatch({1, #{<<"port">> := <<"fine">>, <<"connection">> := <<"wrong">>}},
                 doctor(Config, [atom_to_list(Peer)], [{"REMORA_COOKIE", "another"}])),
    ok = gen_tcp:close(Registered),
    ?assertMatch({0, #{<<"connection">> := <<"fine">>}}, doctor(Config, [atom_to_list(Peer)], [])).

%% Two values of a setting, another membership key, and datagrams that come to nobody.
doctor_compares_nodes(Config) ->
    Member = ["--membership"],
    First = remora(Config, Member),
    connect(peer(1, Config), First),
    Ask = fun() -> element(2, doctor(Config, [atom_to_list(maps:get(node, First))], [])) end,
    Fine = [<<"net_ticktime">>, <<"links">>, <<"clocks">>],
    wait_until(fun() -> lists:all(fun(Check) -> maps:get(Check, Ask()) =:= <<"fine">> end, Fine) end, ?WAIT), % both ends know
    List = ["--discover", lists:concat(["nodes:", maps:get(node, First)]), "--discover-poll", "1"],
    Other = remora(Config, Member ++ List ++ ["--net-ticktime", "30", "--prevent-overlapping-partitions", "false"]),
    Expected = #{<<"net_ticktime">> => <<"wrong">>, <<"partitions">> => <<"wrong">>, <<"membership key">> => <<"fine">>,
                 <<"datagrams">> => <<"fine">>},
    wait_until(fun() -> maps:with(maps:keys(Expected), Ask()) =:= Expected end, ?WAIT),
    ?assertEqual(0, remora_ct:stop(Other)),
    Key = file(Config, "key", "0123456789abcdef0123456789abcdef\n"),
    ok = file:change_mode(Key, 8#400),
    Stranger = remora(Config, Member ++ List ++ ["--membership-key-file", Key]),
    wait_until(fun() -> maps:get(<<"membership key">>, Ask()) =:= <<"wrong">> end, ?WAIT),
    wait_until(fun() -> maps:get(<<"datagrams">>, Ask()) =:= <<"wrong">> end, ?WAIT),
    [?assertEqual(0, remora_ct:stop(N)) || N <- [Stranger, First]].

%% A node whose machine is a minute and a half ahead.
doctor_compares_clocks(Config) ->
    [Library] = filelib:wildcard("/usr/lib/*/faketime/libfaketimeMT.so.1"),
    First = remora(Config, []),
    Ahead = remora_ct:start_remora((remora_ct:opts(Config))#{
        name => remora_ct:unique("ahead"), env => [{"LD_PRELOAD", Library}, {"FAKETIME", "+90s"}, {"FAKETIME_DONT_FAKE_MONOTONIC", "1"}]}),
    Ask = fun() -> element(2, doctor(Config, [atom_to_list(maps:get(node, First))], [])) end,
    [connect(peer(1, Config), N) || N <- [First, Ahead]],
    wait_until(fun() -> maps:get(<<"clocks">>, Ask()) =:= <<"wrong">> end, ?WAIT),
    ?assertEqual(0, remora_ct:stop(Ahead)),
    wait_until(fun() -> maps:get(<<"clocks">>, Ask()) =:= <<"fine">> end, ?WAIT),
    ?assertEqual(0, remora_ct:stop(First)).

%% The node that is left stays ready, because the others have left gracefully, and every tool says that it is not healthy.
tools_report_lost_voters(Config) ->
    Names = [unique("voter") || _ <- [1, 2, 3]],
    Voters = lists:flatten(lists:join(",", [Name ++ "@127.0.0.1" || Name <- Names])),
    Start = fun(Name) ->
        Args = ["--membership", "--voters", Voters, "--discover", "nodes:" ++ Voters,
                "--state-dir", filename:join(proplists:get_value(priv_dir, Config), Name)],
        remora_ct:start_remora((remora_ct:opts(Config))#{name => list_to_atom(Name), args => Args})
    end,
    [#{node := Node} = First, Second, Third] = lists:map(Start, Names),
    Asked = atom_to_list(Node),
    Says = fun(Command, Text) -> string:find(element(2, client(Config, Command ++ [Asked], [])), Text) =/= nomatch end,
    wait_until(fun() -> probe(Config, ["--healthy", Asked]) =:= {0, Asked ++ " is healthy"} end, ?WAIT),
    ?assertEqual(0, remora_ct:stop(Third)),
    wait_until(fun() -> Says(["status"], "1 of 3 voters cannot be reached") end, ?WAIT),
    %% It has stopped in order, and the others still have a leader.
    wait_until(fun() ->
                   {Code, Verdicts} = doctor(Config, [Asked], []),
                   {Code, maps:get(<<"voter">>, Verdicts)} =:= {0, <<"warning">>}
               end, ?WAIT),
    ?assertEqual(0, remora_ct:stop(Second)),
    [wait_until(fun() -> Says(Command, "there is no leader") end, ?WAIT) || Command <- [["status"], ["status", "--all"], ["probe"]]],
    ?assertMatch({1, #{<<"leader">> := <<"wrong">>}}, doctor(Config, [Asked], [])),
    ?assertMatch({0, _}, probe(Config, [Asked])),
    ?assertMatch({1, _}, probe(Config, ["--healthy", Asked])),
    ?assertEqual(0, remora_ct:stop(First)).

%% {exit code, #{check => worst verdict}}
doctor(Config, Args, Env) ->
    {Code, Text} = client(Config, ["doctor", "--json" | Args], Env),
    {ok, Found} = json_text:decode(Text),
    {Code, lists:foldl(fun(#{<<"check">> := Check, <<"is">> := Is}, All) ->
                           maps:update_with(Check, fun(Was) -> max(Was, Is) end, Is, All) % fine < unknown < wrong
                       end, #{}, Found)}.

%% Each has a line, and a link that is missing is seen from both ends.
status_of_all(Config) ->
    First = remora(Config, ["--prevent-overlapping-partitions", "false"]),
    Second = remora(Config, ["--prevent-overlapping-partitions", "false"]),
    Peer = peer(1, Config),
    [connect(Peer, N) || N <- [First, Second]],
    {0, Text} = client(Config, ["status", "--all", atom_to_list(maps:get(node, First))], []),
    [?assertNotEqual(nomatch, string:find(Text, atom_to_list(maps:get(node, N)))) || N <- [First, Second, Peer]],
    ?assertNotEqual(nomatch, string:find(Text, "Who sees whom")),
    [?assertEqual(0, remora_ct:stop(N)) || N <- [Second, First]].

%% One line and an exit code; the node itself says why it is not ready.
probe_remora(Config) ->
    Node = remora(Config, ["--membership"]),
    Name = atom_to_list(maps:get(node, Node)),
    ?assertEqual({0, Name ++ " is alive"}, probe(Config, ["--alive", Name])),
    ?assertEqual({0, Name ++ " is ready"}, probe(Config, ["--quorum", "1", Name])),
    ?assertEqual({1, Name ++ " is not ready: 1 of 2 nodes are alive: no quorum; it is not connected to x@y"},
                 probe(Config, ["--quorum", "2", "--sees", "x@y", Name])),
    {_, Found} = probe(Config, []), % of the nodes here: others may run beside this suite, and are named, too
    {ok, Said} = file:read_file(filename:join(proplists:get_value(priv_dir, Config), "client.log")),
    ?assertNotEqual({nomatch, Found, Said}, {string:find(unicode:characters_to_list([Found, Said]), Name), Found, Said}),
    ok = remora_ct:freeze(Node),
    {1, Silent} = probe(Config, ["--alive", "--timeout", "0.3", Name]),
    ?assertNotEqual({nomatch, Silent}, {string:prefix(Silent, Name ++ " is not alive: "), Silent}),
    ok = remora_ct:thaw(Node),
    ?assertEqual(0, remora_ct:stop(Node)).

%% RabbitMQ, ejabberd and other VMs without remora.
probe_plain_node(Config) ->
    #{node := Node} = Peer = peer(1, Config),
    Name = atom_to_list(Node),
    ?assertEqual({0, Name ++ " is alive"}, probe(Config, ["--alive", Name])),
    ?assertEqual({0, Name ++ " is ready"}, probe(Config, [Name])),
    ?assertMatch({1, _}, probe(Config, ["--quorum", "3", Name])),
    Other = remora(Config, []),
    connect(Peer, Other),
    ?assertEqual({0, Name ++ " is ready"}, probe(Config, ["--sees", atom_to_list(maps:get(node, Other)), Name])),
    ?assertEqual(0, remora_ct:stop(Other)).

%% What it prints, on whichever of the two.
probe(Config, Args) ->
    {Code, Text} = client(Config, ["probe" | Args], []),
    {Code, binary_to_list(Text)}.

%% What programs read stays: each key that there is stands in the document.
json_is_documented(Config) ->
    Node = remora(Config, services() ++ ["--discover", "nodes:nobody@127.0.0.1"]),
    connect(peer(1, Config), Node),
    Root = top(),
    {ok, Document} = file:read_file(filename:join([Root, "cnode", "doc", "observability.md"])),
    [begin
         {0, Text} = client(Config, ["status", "--json", atom_to_list(maps:get(node, Node)) | More], []),
         {ok, Value} = json_text:decode(Text),
         [?assertNotEqual({Key, nomatch}, {Key, binary:match(Document, <<"`", Key/binary, "`">>)}) || Key <- keys(Value)]
     end || More <- [[], ["--all"]]],
    ?assertEqual(0, remora_ct:stop(Node)).

keys(#{<<"t">> := Tuple}) -> keys(Tuple);
keys(Map) when is_map(Map) -> lists:usort(maps:keys(Map) ++ keys(maps:values(Map)));
keys(List) when is_list(List) -> lists:append([keys(One) || One <- List]);
keys(_) -> [].

client(Config, Args, Env) ->
    All = maps:to_list(maps:merge(#{"REMORA_COOKIE" => remora_ct:cookie(Config), "ERL_EPMD_PORT" => integer_to_list(remora_ct:epmd_port(Config))},
                                  maps:from_list(Env))),
    Program = remora_ct:start_program(remora_ct:remora_program(), Args, All, filename:join(proplists:get_value(priv_dir, Config), "client.log")),
    Code = remora_ct:await_exit(Program, ?WAIT),
    Text = lists:join("\n", said(Program)),
    remora_ct:stop(Program),
    {Code, unicode:characters_to_binary(Text)}.

said(Program) ->
    case remora_ct:await_line(Program, ?WAIT) of
        {line, Line} -> [Line | said(Program)];
        {exit_status, _} -> []
    end.

%% ---- helpers -----------------------------------------------------------------------------------------------------

services() -> ["--membership", "--election", "--discover", "local-epmd"].

remora(Config, Args) -> remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("face"), args => Args}).

with_face(Config, Args, Fun) ->
    Port = remora_ct:free_port(),
    Node = remora(Config, ["--metrics", integer_to_list(Port) | Args]),
    try Fun(Node, Port) after ?assertEqual(0, remora_ct:stop(Node)) end.

unique(Name) -> atom_to_list(remora_ct:unique(Name)).

file(Config, Name, Text) ->
    File = filename:join(proplists:get_value(priv_dir, Config), unique("file") ++ "-" ++ Name),
    ok = file:write_file(File, Text),
    File.

%% priv/, of the repository.
top() -> filename:join(filename:dirname(proplists:get_value(source, module_info(compile))), "../..").
