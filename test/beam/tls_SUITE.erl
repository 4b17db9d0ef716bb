%% tls_SUITE: distribution over TLS with OTP's own (inet_tls_dist; protocol 2.7): both directions and versions, who is let
%% in and what is said to the others, certificates that change, and what a node under TLS shares with one that is not.
%% Suites of connections, calls, names and groups run over TLS as they are: REMORA_TLS=1 test/beam/run.sh link call.
-module(tls_SUITE).
-define(MIXED, true).
-include("suite.hrl").

cases() ->
    [both_ways, versions, refuses_who_proves_nothing, refuses_who_is_revoked, dials_only_whom_it_proves,
     names_of_nodes, plain_dials_tls, tls_dials_plain, stalled_handshakes, new_certificate_under_load,
     large_messages, another_handshake_on_the_way, status_and_end, leaves_at_once, companion_of_a_vm, ciphers, connection_age,
     disconnects_hung_node, first_expiry_of_the_chain, expiry_of_each_role, refusal_names_the_expired,
     forecast_follows_otp, old_copy_needs_a_vm,
     probes_outlast_expiry, hung_node_fails_despite_expiry, file_behind_a_link, port_closes_unanswered,
     exiting_node_is_no_proxy, unverified_expiry_is_no_problem, companion_has_another_cookie].

-define(EXPIRED, "-startdate 20200101000000Z -enddate 20210101000000Z").

%% One speaks TLS 1.2 alone, OTP's default, and the other one 1.3 with whoever does.
peers() ->
    Shim = shim_ct:peer_opts(?MODULE),
    [Shim, Shim#{tls_options => [{versions, ['tlsv1.3', 'tlsv1.2']}]}].

nut_opts(refuses_who_is_revoked) -> #{}; % starts another one
nut_opts(stalled_handshakes) -> #{args => ["--net-setuptime", "4"]};
nut_opts(connection_age) -> #{args => ["--dist-tls-connection-age", "2"]};
nut_opts(tls_dials_plain) -> #{args => ["--net-setuptime", "2"]};
nut_opts(_) -> #{}.

disconnects_hung_node(Config) -> full_connection:disconnects_hung_node(peer(1, Config), peer(2, Config)).

both_ways(Config) ->
    Nut = maps:get(node, nut(Config)),
    #{node := Second} = peer(2, Config),
    run(peer(1, Config), fun() ->
        ?assertEqual(pong, net_adm:ping(Nut)),
        ?assertEqual(pong, rpc:call(Nut, net_adm, ping, [Second])),
        ?assertEqual({ok, hello}, {ok, gen_server:call({echo, Nut}, {echo, hello})})
    end),
    run(peer(2, Config), fun() ->
        ?assert(lists:member(Nut, nodes())),
        ?assertEqual(5, erpc:call(Nut, calc, add, [2, 3]))
    end).

versions(Config) ->
    Tls = proplists:get_value(tls, Config),
    [begin
         %% On a busy machine a handshake may take longer than the node waits.
         {ok, S} = wait_until(fun() -> case connect_tls(Config, Tls, [{versions, [V]}]) of {error, closed} -> false; Answer -> Answer end end,
                              60_000),
         ?assertEqual({ok, [{protocol, V}]}, ssl:connection_information(S, [protocol])),
         ok = ssl:close(S)
     end || V <- ['tlsv1.2', 'tlsv1.3']],
    {error, _} = connect_tls(Config, Tls, [{versions, ['tlsv1.1']}, {ciphers, ssl:cipher_suites(all, 'tlsv1.1')}]),
    says(nut(Config), "speaks no version of TLS").

%% Of all that OpenSSL knows in TLS 1.2, those that leave no key behind, and authenticate what they encrypt.
ciphers(Config) ->
    #{certfile := Certificate, keyfile := Key} = proplists:get_value(tls, Config),
    #{port := Port} = nut(Config),
    All = string:lexemes(string:trim(os:cmd("openssl ciphers -s -tls1_2 'ALL:COMPLEMENTOFALL:@SECLEVEL=0'")), ":"),
    Taken = [Cipher || Cipher <- All,
                       Said <- [os:cmd(io_lib:format("openssl s_client -connect 127.0.0.1:~b -tls1_2 -cipher '~s:@SECLEVEL=0' "
                                                     "-cert ~s -key ~s </dev/null 2>&1", [Port, Cipher, Certificate, Key]))],
                       string:find(Said, "Cipher is " ++ Cipher) =/= nomatch],
    ct:pal("~b of ~b: ~p", [length(Taken), length(All), Taken]),
    ?assert(length(Taken) >= 2 andalso length(All) > 20),
    ?assertEqual([], [C || C <- Taken, re:run(C, "^(ECDHE|DHE)-.*(GCM|CHACHA20|CCM)") =:= nomatch]).

%% It is ended and made anew, and the rest of the cluster notices nothing. That of the application's VM stays.
connection_age(Config) ->
    #{node := Nut} = nut(Config),
    Witness = shim_ct:start_vm(Config, "witness", shim_ct:peer_opts(?MODULE)),
    Events = run(Witness, fun() ->
        ok = net_kernel:monitor_nodes(true),
        [pong = net_adm:ping(maps:get(node, N)) || N <- [nut(Config), peer(1, Config)]],
        [receive
             {nodedown, Node} -> {nodedown, Node};
             {nodeup, Nut} -> {nodeup, Nut}
         after 10_000 -> none
         end || _ <- lists:seq(1, 5)]
    end),
    remora_ct:stop(Witness),
    ?assertEqual([{nodeup, Nut}, {nodedown, Nut}, {nodeup, Nut}, {nodedown, Nut}, {nodeup, Nut}], Events).

refuses_who_proves_nothing(Config) ->
    Authority = proplists:get_value(authority, Config),
    Good = proplists:get_value(tls, Config),
    _ = connect_tls(Config, maps:with([cacertfile], Good), []),
    says(nut(Config), "it showed no certificate"),
    _ = connect_tls(Config, (stranger(Config))#{cacertfile := maps:get(cacertfile, Good)}, []),
    says(nut(Config), "its certificate was refused: unable to get local issuer certificate"),
    Old = authority:issue(Authority, "old", #{more => ?EXPIRED}),
    _ = connect_tls(Config, Old, []),
    says(nut(Config), "its certificate was refused: certificate has expired"),
    %% Others come all the same.
    ?assertEqual(pong, rcall(peer(1, Config), net_adm, ping, [maps:get(node, nut(Config))])).

refuses_who_is_revoked(Config) ->
    Authority = proplists:get_value(authority, Config),
    Revoked = authority:issue(Authority, atom_to_list(remora_ct:unique("revoked")), #{}), % OTP keeps files for a while
    List = authority:revoked(Authority),
    Nut = remora_ct:start_node_like_nut(Config, #{args => ["--dist-tls-crlfile", List]}),
    {ok, S} = connect_tls([{nut, Nut} | Config], Revoked, [{versions, ['tlsv1.2']}]),
    ok = ssl:close(S),
    ok = authority:revoke(Authority, Revoked),
    List = authority:revoked(Authority),
    wait_until(fun() -> refused(connect_tls([{nut, Nut} | Config], Revoked, [{versions, ['tlsv1.2']}])) end, 10_000),
    says(Nut, "its certificate was refused: certificate revoked"),
    ?assertEqual(pong, rcall(peer(1, Config), net_adm, ping, [maps:get(node, Nut)])),
    0 = remora_ct:stop(Nut).

refused({error, _}) -> true;
refused({ok, S}) -> ssl:close(S), false.

%% The program as a client: it says why not.
dials_only_whom_it_proves(Config) ->
    Authority = proplists:get_value(authority, Config),
    Good = proplists:get_value(tls, Config),
    Elsewhere = authority:issue(Authority, "elsewhere", #{names => "DNS.1=db1.example.com\n"}),
    Old = authority:issue(Authority, "old", #{more => ?EXPIRED}),
    [begin
         Said = ping_listener(Config, Certificate),
         ?assertMatch({match, _}, re:run(Said, Words), Said)
     end || {Certificate, Words} <- [{Elsewhere, "its certificate is for db1.example.com, and not for x@127.0.0.1"},
                                     {Old, "its certificate was refused: certificate has expired"},
                                     {(stranger(Config))#{cacertfile := maps:get(cacertfile, Good)},
                                      "its certificate was refused: unable to get local issuer certificate"}]].

%% As inet_tls_dist:cert_nodes/1 reads a certificate.
names_of_nodes(Config) ->
    Authority = proplists:get_value(authority, Config),
    #{node := First, release := Release} = peer(1, Config),
    Named = authority:issue(Authority, "named", #{names => "DNS.1=127.0.0.1\ndirName.1=a\n[a]\nCN=named\n"}),
    Nut = remora_ct:start_node_like_nut(Config, #{args => ["--dist-tls-names", "node"]}),
    ?assertEqual(pang, rcall(peer(1, Config), net_adm, ping, [maps:get(node, Nut)])),
    says(Nut, lists:concat(["not_proved: its certificate is for no node, and not for ", First])),
    Peer = remora_ct:start_peer((remora_ct:opts(Config))#{name => named, release => Release, tls => Named}),
    ?assertEqual(pong, rcall(Peer, net_adm, ping, [maps:get(node, Nut)])),
    ok = remora_ct:stop(Peer),
    0 = remora_ct:stop(Nut).

%% ---- beside plain nodes -------------------------------------------------------------------------------

plain_dials_tls(Config) ->
    Peer = plain_peer(Config),
    ?assertEqual(pang, rcall(Peer, net_adm, ping, [maps:get(node, nut(Config))])),
    says(nut(Config), "it does not speak TLS, and this node does"),
    ok = remora_ct:stop(Peer),
    {1, Said} = program(Config, ["ping", atom_to_list(maps:get(node, peer(1, Config)))]),
    ?assertMatch({match, _}, re:run(Said, "speaks TLS"), Said).

tls_dials_plain(Config) ->
    Peer = plain_peer(Config),
    Nut = maps:get(node, nut(Config)),
    %% A busy machine may end the try for another reason: then it is made again.
    wait_until(fun() ->
        ?assertEqual(pang, rcall(peer(1, Config), rpc, call, [Nut, net_adm, ping, [maps:get(node, Peer)]])),
        lists:any(fun(L) -> string:find(L, "its distribution may be plain") =/= nomatch end, remora_ct:log_lines(nut(Config)))
    end, 60_000),
    ok = remora_ct:stop(Peer),
    Plain = remora_ct:start_remora(maps:remove(tls, (remora_ct:opts(Config))#{name => remora_ct:unique("plain")})),
    ?assertEqual(pang, rcall(peer(1, Config), net_adm, ping, [maps:get(node, Plain)])),
    says(Plain, "it speaks TLS, and this node does not"),
    0 = remora_ct:stop(Plain).

plain_peer(Config) ->
    Opts = (remora_ct:opts(Config))#{name => remora_ct:unique("plain"), release => maps:get(release, peer(1, Config))},
    remora_ct:start_peer(maps:remove(tls, Opts)).

%% ---- what lasts ---------------------------------------------------------------------------------------

%% Those who connect and say nothing lose their places; nobody else has to wait for that.
stalled_handshakes(Config) ->
    Silent = [connect_tcp(Config) || _ <- lists:seq(1, 50)],
    ?assertEqual(pong, rcall(peer(1, Config), net_adm, ping, [maps:get(node, nut(Config))])),
    [?assertEqual({error, closed}, gen_tcp:recv(S, 0, 20_000)) || S <- Silent],
    says(nut(Config), "it did not finish the TLS handshake in time").

%% Connections stay, and new ones see the new certificate.
new_certificate_under_load(Config) ->
    Authority = proplists:get_value(authority, Config),
    First = authority:issue(Authority, "rotating", #{}),
    Nut = remora_ct:start_node_like_nut(Config, #{tls => First}),
    #{node := Node} = Nut,
    Before = shown(Config, Nut),
    Peer = peer(1, Config),
    Load = rcall(Peer, erlang, spawn, [fun() -> calls(Node, 0) end]),
    _ = authority:issue(Authority, "rotating", #{}),
    wait_until(fun() -> shown(Config, Nut) =/= Before end, 10_000),
    run(Peer, fun() ->
        Load ! {stop, self()},
        ?assert(receive {calls, Count} -> Count > 0 after 10_000 -> false end),
        ?assert(lists:member(Node, nodes()))
    end),
    ?assertEqual(pong, rcall(peer(2, Config), net_adm, ping, [Node])),
    0 = remora_ct:stop(Nut).

calls(Node, N) ->
    N = gen_server:call({echo, Node}, {echo, N}),
    receive {stop, From} -> From ! {calls, N}
    after 0 -> calls(Node, N + 1)
    end.

shown(Config, Nut) ->
    {ok, S} = connect_tls([{nut, Nut} | Config], proplists:get_value(tls, Config), [{versions, ['tlsv1.2']}]),
    {ok, Der} = ssl:peercert(S),
    ok = ssl:close(S),
    Der.

large_messages(Config) ->
    Nut = maps:get(node, nut(Config)),
    [run(Peer, fun() ->
         Big = binary:copy(<<"0123456789abcdef">>, 4 bsl 20), % 64 MiB
         ?assert(Big =:= gen_server:call({echo, Nut}, {echo, Big}, 60_000)),
         Many = [binary:copy(<<I>>, I * 37) || I <- lists:seq(1, 2_000)],
         [{echo, Nut} ! {self(), Some} || Some <- Many],
         [receive {echo, Some} -> ok after 60_000 -> error(lost) end || Some <- Many]
     end) || Peer <- remora_ct:peers(Config)].

%% After 2^28 records of TLS 1.2 OTP wants new keys, and gives the connection up if it does not get them.
another_handshake_on_the_way(Config) ->
    Opts = (remora_ct:opts(Config))#{name => remora_ct:unique("again"), release => maps:get(release, peer(1, Config)),
                                     tls_options => [{renegotiate_at, 500}]},
    Peer = remora_ct:start_peer(Opts),
    Nut = maps:get(node, nut(Config)),
    run(Peer, fun() ->
        pong = net_adm:ping(Nut),
        true = erlang:monitor_node(Nut, true),
        [?assertEqual(I, gen_server:call({echo, Nut}, {echo, I})) || I <- lists:seq(1, 3_000)],
        receive {nodedown, Nut} -> error(lost) after 0 -> ok end
    end),
    ok = remora_ct:stop(Peer).

status_and_end(Config) ->
    Authority = proplists:get_value(authority, Config),
    Short = authority:issue(Authority, "short", #{more => "-days 2"}),
    Nut = remora_ct:start_node_like_nut(Config, #{tls => Short}),
    says(Nut, "this node's certificate CN=short expires on .* in less than 3 days"),
    #{tls := #{certificate := <<"certificate CN=short">>, expired := false, days_left := Left,
               certificate_until := <<"20", _/binary>>}} =
        rcall(peer(1, Config), rpc, call, [maps:get(node, Nut), remora, status, []]),
    ?assert(Left =:= 1 orelse Left =:= 2),
    0 = remora_ct:stop(Nut).

leaves_at_once(Config) ->
    [?assert(remora_ct:leaves_at_once(fun() ->
         Nut = remora_ct:start_node_like_nut(Config, #{}),
         pong = rcall(Peer, net_adm, ping, [maps:get(node, Nut)]),
         Nut
     end)) || Peer <- [peer(1, Config), peer(2, Config)]].

%% The package starts it, and says nothing of TLS: the VM's own flags do.
companion_of_a_vm(Config) ->
    [begin
         shim_ct:with(Vm, #{}, fun() ->
             {ok, #{companion := Companion}} = rcall(Vm, remora, status, []),
             ?assertEqual(pong, rcall(Other, net_adm, ping, [Companion])),
             ?assertMatch(#{tls := #{days_left := _}}, rcall(Other, rpc, call, [Companion, remora, status, []])),
             Pid = rcall(Vm, erlang, whereis, [init]),
             ok = rcall(Vm, remora_registry, register, [{tls, Companion}, Pid]),
             wait_until(fun() -> rcall(Other, global, whereis_name, [{tls, Companion}]) =:= Pid end, 10_000)
         end),
         %% Its key is not the cookie's here.
         {error, {membership_option, key_file, Text}} = shim_ct:start(Vm, #{membership => #{}}),
         ?assertMatch({match, _}, re:run(Text, "required with TLS"))
     end || [Vm, Other] <- [remora_ct:peers(Config), lists:reverse(remora_ct:peers(Config))]].

%% ---- expiry -------------------------------------------------------------------------------------------

first_expiry_of_the_chain(Config) ->
    [Root, Issuer, Old] = [new_authority(Config, Name) || Name <- ["root", "issuer", "old"]],
    Leaf = authority:issue(Issuer, "leaf", #{more => "-days 20"}),
    [LongRoot, ShortRoot, ExpiredRoot] = [authority:certify(Root, Root, D) || D <- ["-days 30", "-days 2", ?EXPIRED]],
    [LongIssuer, ShortIssuer] = [authority:certify(Issuer, Root, D) || D <- ["-days 30", "-days 2"]],
    [ShortOld, ExpiredOld] = [authority:certify(Old, Old, D) || D <- ["-days 2", ?EXPIRED]],
    Cross = authority:certify(Root, Old, "-days 2"),
    [begin
         {_, Said} = command(Config, files(Config, Leaf, Sent, Trusted), ["doctor", "nobody@127.0.0.1"]),
         matches(Said, ["this command's ", First])
     end || {Sent, Trusted, First} <- [
        {[LongIssuer], [LongRoot], "certificate CN=leaf expires"},
        {[ShortIssuer], [LongRoot], "intermediate certificate CN=issuer expires"},
        {[], [ShortIssuer, LongRoot], "intermediate certificate CN=issuer expires"},
        {[LongIssuer], [ShortRoot], "root certificate CN=root expires"},
        {[LongIssuer], [ExpiredRoot], "root certificate CN=root expired on 2021-01-01"},
        {[LongIssuer], [ExpiredOld, ExpiredRoot, LongRoot], "certificate CN=leaf expires"},
        {[LongIssuer], [ShortRoot, LongRoot], "certificate CN=leaf expires"},
        {[LongIssuer], [LongRoot, ShortRoot], "certificate CN=leaf expires"},
        {[LongIssuer, Cross], [ExpiredOld, LongRoot], "certificate CN=leaf expires"},
        {[LongIssuer, Cross], [ShortOld, LongRoot], "certificate CN=leaf expires"},
        {[LongIssuer, Cross], [ShortOld], "\\w+ certificate CN=(old|root) expires"}]],
    Tls = files(Config, Leaf, [LongIssuer], [ShortRoot]),
    Nut = remora_ct:start_node_like_nut(Config, #{tls => Tls}),
    says(Nut, "this node's root certificate CN=root expires on .* in less than 3 days"),
    [matches(element(2, command(Config, Tls, [Command, name(Nut)])), "its root certificate CN=root expires in [12] days")
     || Command <- ["status", "doctor"]],
    0 = remora_ct:stop(Nut).

%% Each `old' certificate has expired, and OTP's ssl shows whether that matters.
forecast_follows_otp(Config) ->
    [Root, Issuer, Other] = [new_authority(Config, Name) || Name <- ["root", "issuer", "other"]],
    Leaf = authority:issue(Issuer, "leaf", #{}),
    Pems = #{root => authority:certify(Root, Root, ""),
             old_root => authority:certify(Root, Root, ?EXPIRED),
             issuer => authority:certify(Issuer, Root, ""),
             old_issuer => authority:certify(Issuer, Root, ?EXPIRED),
             other => authority:certify(Other, Other, ""),
             old_other => authority:certify(Other, Other, ?EXPIRED),
             old_cross => authority:certify(Root, Other, ?EXPIRED)},
    Named = fun(Names) -> [map_get(Name, Pems) || Name <- Names] end,
    Files = fun(Sent, Trusted) -> files(Config, Leaf, Named(Sent), Named(Trusted)) end,
    Doctor = fun(Tls) -> element(2, command(Config, Tls, ["doctor", "nobody@127.0.0.1"])) end,
    [begin
         Tls = Files(Sent, Trusted),
         ?assertEqual({Sent, Trusted, Blamed =:= none}, {Sent, Trusted, otp_accepts(Tls)}),
         matches(Doctor(Tls), case Blamed of
                                  none -> "fine TLS files";
                                  _ -> ["CN=", Blamed, " expired .* \\(in the certfile /"]
                              end)
     end || {Sent, Trusted, Blamed} <- [{[issuer, old_root], [root], "root"},
                                        {[old_root, issuer], [root], "root"},
                                        {[issuer, old_root, root], [root], "root"},
                                        {[issuer, root, old_root], [root], "root"},
                                        {[old_issuer], [issuer, root], "issuer"},
                                        {[issuer, old_cross], [other, root], "root"},
                                        {[old_issuer, issuer], [root], none},
                                        {[issuer, old_issuer], [root], none},
                                        {[issuer], [old_root, root], none},
                                        {[issuer, old_root], [old_root, root], none},
                                        {[issuer, old_cross], [root], none},
                                        {[issuer, old_cross], [old_other, root], none}]],
    %% Which of these OTP takes differs from one VM to the next.
    matches(Doctor(Files([], [issuer, old_issuer, root])),
            "CN=issuer expired .* \\(in the cacertfile /").

-spec otp_accepts(authority:certificate()) -> boolean().
otp_accepts(Tls) ->
    {ok, _} = application:ensure_all_started(ssl),
    Options = [{log_level, none} | maps:to_list(Tls)],
    {ok, Listener} = ssl:listen(0, [{ip, {127, 0, 0, 1}} | Options]),
    {ok, {Address, Port}} = ssl:sockname(Listener),
    Server = spawn(fun() ->
                       {ok, Socket} = ssl:transport_accept(Listener),
                       _ = ssl:handshake(Socket),
                       timer:sleep(infinity)
                   end),
    Checks = [{verify, verify_peer}, {server_name_indication, disable}],
    Outcome = ssl:connect(Address, Port, Checks ++ Options),
    exit(Server, kill),
    ok = ssl:close(Listener),
    case Outcome of
        {ok, _} -> true;
        {error, {tls_alert, _}} -> false
    end.

%% The peers of a node without a VM may all use OpenSSL, which takes the new root instead.
old_copy_needs_a_vm(Config) ->
    Root = new_authority(Config, "root"),
    Tls = files(Config, authority:issue(Root, "renewed", #{}),
                [authority:certify(Root, Root, "-days 2")],
                [authority:certify(Root, Root, "-days 40")]),
    Old = "its root certificate CN=root expires in [12] days, at \\S+ \\(in the certfile /",
    [begin
         Options = #{name => remora_ct:unique("old"), tls => Tls, app_nodes => Vms,
                     lifeline => false},
         Node = remora_ct:start_remora(maps:merge(remora_ct:opts(Config), Options)),
         matches(element(2, command(Config, Tls, ["status", name(Node)])), Status),
         matches(element(2, command(Config, Tls, ["doctor", name(Node)])), Doctor),
         0 = remora_ct:stop(Node)
     end || {Vms, Status, Doctor} <-
                [{["absent@127.0.0.1"], Old, "wrong certificate its root"},
                 {[], "expires in (29|30) days", "this command's certificate CN=renewed"}]].

expiry_of_each_role(Config) ->
    Good = maps:to_list(proplists:get_value(tls, Config)),
    Short = maps:to_list(authority:issue(proplists:get_value(authority, Config), "role", #{more => "-days 2"})),
    File = filename:join(proplists:get_value(priv_dir, Config), "roles.conf"),
    [begin
         ok = file:write_file(File, io_lib:format("~p.~n", [[{server, Server}, {client, Client}]])),
         {_, Said} = program(Config, ["doctor", "nobody@127.0.0.1", "--dist-tls-optfile", File]),
         matches(Said, "fine TLS files this command's certificate CN=role expires")
     end || {Server, Client} <- [{Good, Short}, {Short, Good}]].

%% A VM that answers the handshake is alive, whichever side refuses and in both versions of TLS.
refusal_names_the_expired(Config) ->
    Authority = proplists:get_value(authority, Config),
    Good = proplists:get_value(tls, Config),
    Issuer = new_authority(Config, "lapsed"),
    Below = files(Config, authority:issue(Issuer, "below", #{}), [authority:certify(Issuer, Authority, ?EXPIRED)],
                  [authority:certify(Authority, Authority, "")]),
    Cases = [{authority:issue(Authority, "old", #{more => ?EXPIRED}), "this node's certificate CN=old"},
             {Below, "this node's intermediate certificate CN=lapsed"},
             {files(Config, Good, [], [authority:certify(Authority, Authority, ?EXPIRED)]),
              "this node's trusted root certificate CN=\\S+"}],
    [begin
         Expired = [Which, " expired on 2021-01-01"],
         {1, Doctor} = command(Config, Tls, ["doctor", name(Node)]),
         matches(Doctor, Expired),
         matches(Doctor, "wrong TLS files"),
         ?assertEqual(nomatch, string:find(Doctor, "check the cookie")),
         ?assertMatch({0, _}, command(Config, Tls, ["probe", "--alive", name(Node)])),
         %% A VM cannot be asked, and may be one that has never joined its cluster.
         {Ready, _} = command(Config, Tls, ["probe", name(Node)]),
         ?assertEqual(Node =:= nut(Config), Ready =:= 0),
         {1, Healthy} = command(Config, Tls, ["probe", "--healthy", name(Node)]),
         matches(Healthy, Expired)
     end || {Tls, Which} <- Cases, Node <- [nut(Config) | remora_ct:peers(Config)]],
    says(nut(Config), "the peer's certificate CN=old expired on 2021-01-01"),
    {1, WithoutTls} = program(Config, ["doctor", name(peer(1, Config))]),
    ?assertEqual(nomatch, string:find(WithoutTls, "check the cookie")).

%% Readiness stays the node's own word, so a drain still takes the node out of the load balancer.
probes_outlast_expiry(Config) ->
    Root = new_authority(Config, "ending"),
    #{cacertfile := Trusted} = Tls = authority:issue(Root, "serving", #{}),
    Port = remora_ct:free_port(),
    Nut = remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("serving"), tls => Tls,
                                                           args => ["--metrics", integer_to_list(Port)]}),
    Run = fun(Words) -> command(Config, Tls, Words ++ [name(Nut)]) end,
    ok = file:write_file(Trusted, authority:certify(Root, Root, ?EXPIRED)),
    says(Nut, "this node's root certificate CN=ending expired on 2021-01-01"),
    {200, _, Metrics} = web_client:get(Port, "/metrics"),
    matches(Metrics, "remora_certificate_expiry_timestamp_seconds 1609459200 "),
    matches(Metrics, "remora_problems{kind=\"certificate\"} 1"),
    ?assertMatch({200, _, _}, web_client:get(Port, "/readyz")),
    ?assertMatch({1, _}, Run(["ping"])),
    ?assertMatch({0, _}, Run(["probe", "--alive"])),
    ?assertMatch({0, _}, Run(["probe"])),
    ?assertMatch({1, _}, Run(["probe", "--healthy"])),
    ?assertMatch({1, _}, Run(["probe", "--sees", "nobody@127.0.0.1"])),
    Cookie = filename:join(proplists:get_value(priv_dir, Config), remora_ct:unique("cookie")),
    ok = file:write_file(Cookie, "another"),
    ok = file:change_mode(Cookie, 8#400),
    ?assertMatch({1, _}, Run(["probe", "--cookie-file", Cookie])),
    ?assertMatch({0, _}, Run(["drain"])),
    {1, Draining} = Run(["probe"]),
    matches(Draining, "it is draining"),
    0 = remora_ct:stop(Nut),
    ?assertMatch({1, _}, Run(["probe", "--alive"])).

hung_node_fails_despite_expiry(Config) ->
    Old = authority:issue(proplists:get_value(authority, Config), "old", #{more => ?EXPIRED}),
    %% The kernel accepts connections for a process that hangs, as it does for this socket.
    {ok, Listener} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}]),
    {ok, Port} = inet:port(Listener),
    [?assertMatch({1, _}, command(Config, Old, ["probe", Flag, "x@127.0.0.1", "--timeout", "0.3",
                                                "--port", integer_to_list(Port)]))
     || Flag <- ["--alive", "--ready"]],
    ok = gen_tcp:close(Listener).

%% Nothing happens in the directory of the links, as with files that are mounted alone.
file_behind_a_link(Config) ->
    Authority = proplists:get_value(authority, Config),
    #{certfile := Target} = Real = authority:issue(Authority, "linked", #{}),
    Dir = filename:join(proplists:get_value(priv_dir, Config), remora_ct:unique("links")),
    ok = filelib:ensure_path(Dir),
    Links = maps:map(fun(Key, _) -> filename:join(Dir, Key) end, Real),
    [ok = file:make_symlink(File, maps:get(Key, Links)) || {Key, File} <- maps:to_list(Real)],
    Nut = remora_ct:start_node_like_nut(Config, #{tls => Links}),
    Before = shown(Config, Nut),
    {ok, Pem} = file:read_file(Target),
    ok = file:write_file(Target, binary:part(Pem, 0, 200)),
    says(Nut, "new connections keep using the previous files"),
    ?assertEqual(Before, shown(Config, Nut)),
    _ = authority:issue(Authority, "linked", #{}),
    wait_until(fun() -> shown(Config, Nut) =/= Before end, 20_000),
    0 = remora_ct:stop(Nut).

%% A service mesh accepts connections to a port that it does not pass, and closes them.
port_closes_unanswered(Config) ->
    {ok, Listener} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}, {active, false}]),
    {ok, Port} = inet:port(Listener),
    spawn_link(fun() -> close_each(Listener) end),
    Epmd = register_port(Config, meshed, Port),
    Node = 'meshed@127.0.0.1',
    Tls = proplists:get_value(tls, Config),
    Named = io_lib:format("port ~b of ~s accepts the connection and closes it unanswered", [Port, Node]),
    [begin
         matches(Said, Named),
         ?assertEqual(nomatch, re:run(Said, "(the|its) cookie"))
     end || Command <- ["ping", "doctor"], Words <- [[Command, atom_to_list(Node)]],
            {_, Said} <- [program(Config, Words), command(Config, Tls, Words)]],
    ?assertMatch({1, _}, command(Config, Tls, ["probe", "--alive", atom_to_list(Node)])),
    ?assertEqual(pang, rcall(peer(1, Config), rpc, call, [maps:get(node, nut(Config)), net_adm, ping, [Node]])),
    says(nut(Config), Named),
    Voter = remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("voter"),
        args => ["--discover", "nodes:meshed@127.0.0.1", "--election", "--cluster-size", "3"]}),
    Explains = fun(Words) -> re:run(Words, ["no leader.*", Named]) =/= nomatch end,
    wait_until(fun() -> Explains(element(2, command(Config, Tls, ["probe", "--healthy", name(Voter)]))) end,
               30_000),
    0 = remora_ct:stop(Voter),
    [?assertEqual(handshake_closed, rcall(peer(1, Config), remora_link, why_not, [maps:get(node, Real)]))
     || Real <- [nut(Config), peer(2, Config)]],
    Refusal = {companion, {closed_unanswered, Node, Port}},
    %% On a busy machine the port may close later than the VM waits.
    wait_until(fun() -> shim_ct:start(peer(1, Config), #{binary => {managed_elsewhere, Node}}) =:= {error, Refusal} end,
               60_000),
    matches(shim_ct:error_text(Refusal), ["Port ", integer_to_list(Port)]),
    [ok = gen_tcp:close(Socket) || Socket <- [Epmd, Listener]].

%% A port that has just passed a connection is taken for a proxy's only if it keeps closing them.
exiting_node_is_no_proxy(Config) ->
    Secure = remora_ct:opts(Config),
    Watchers = [lose_node_behind_relay(Config, Opts) || Opts <- [Secure, maps:remove(tls, Secure)]],
    [begin
         says(Watcher, "a proxy or service mesh"),
         Log = lists:join("\n", remora_ct:log_lines(Watcher)),
         ?assertMatch({match, [<<"exiting">>]},
                      re:run(Log, "exiting|a proxy", [{capture, first, binary}])),
         0 = remora_ct:stop(Watcher)
     end || Watcher <- Watchers].

lose_node_behind_relay(Config, Opts) ->
    Name = remora_ct:unique("exits"),
    Node = remora_ct:start_remora(Opts#{name => Name, no_epmd => true,
                                        port => remora_ct:free_port()}),
    {ok, Listener} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}, binary]),
    {ok, Port} = inet:port(Listener),
    spawn_link(fun() -> relay_first(Listener, maps:get(port, Node)), close_each(Listener) end),
    _ = register_port(Config, Name, Port),
    Watcher = remora_ct:start_remora(Opts#{name => remora_ct:unique("watches"),
                                           args => ["--discover", "nodes:" ++ name(Node)]}),
    says(Watcher, "connected to " ++ name(Node)),
    0 = remora_ct:stop(Node),
    Watcher.

relay_first(Listener, Port) ->
    {ok, In} = gen_tcp:accept(Listener),
    {ok, Out} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary]),
    relay(#{In => Out, Out => In}).

relay(Ends) ->
    receive
        {tcp, From, Bytes} -> _ = gen_tcp:send(maps:get(From, Ends), Bytes), relay(Ends);
        {tcp_closed, From} -> gen_tcp:close(maps:get(From, Ends))
    end.

%% The name is registered for as long as the returned socket is open.
register_port(Config, Name, Port) ->
    {ok, Epmd} = gen_tcp:connect("127.0.0.1", remora_ct:epmd_port(Config),
                                 [binary, {active, false}]),
    Text = atom_to_binary(Name),
    Request = <<120, Port:16, 77, 0, 6:16, 6:16, (byte_size(Text)):16, Text/binary, 0:16>>,
    ok = gen_tcp:send(Epmd, [<<(byte_size(Request)):16>>, Request]),
    {ok, <<118, 0, _/binary>>} = gen_tcp:recv(Epmd, 0, 10_000),
    Epmd.

%% Only the companion knows that the cookie failed, and not a certificate.
companion_has_another_cookie(Config) ->
    File = remora_ct:tmp_path("another_cookie"),
    ok = rcall(peer(1, Config), file, write_file, [File, "another"]),
    ok = rcall(peer(1, Config), file, change_mode, [File, 8#400]),
    ?assertMatch({error, {companion, {cookie_mismatch, _}}},
                 shim_ct:start(peer(1, Config), #{cookie_file => File})),
    ok = rcall(peer(1, Config), file, delete, [File]).

unverified_expiry_is_no_problem(Config) ->
    Old = authority:issue(proplists:get_value(authority, Config), "old", #{more => ?EXPIRED}),
    Side = [{verify, verify_none} | maps:to_list(Old)],
    File = filename:join(proplists:get_value(priv_dir, Config), "unverified.conf"),
    ok = file:write_file(File, io_lib:format("~p.~n", [[{server, Side}, {client, Side}]])),
    Flag = ["--dist-tls-optfile", File],
    Opts = maps:remove(tls, remora_ct:opts(Config)),
    Node = remora_ct:start_remora(Opts#{name => remora_ct:unique("unverified"), args => Flag}),
    says(Node, "expired on 2021-01-01.* so peers that verify it will refuse it"),
    ?assertMatch({0, _}, program(Config, ["probe", "--healthy", name(Node) | Flag])),
    {_, Findings} = program(Config, ["doctor", name(Node) | Flag]),
    matches(Findings, "fine TLS files .* fine certificate its certificate CN=old expired"),
    0 = remora_ct:stop(Node).

close_each(Listener) ->
    case gen_tcp:accept(Listener) of
        {ok, Socket} -> ok = gen_tcp:close(Socket), close_each(Listener);
        {error, _} -> ok
    end.

%% ---- helpers ------------------------------------------------------------------------------------------

%% Of an authority that nobody here knows.
stranger(Config) ->
    Dir = filename:join(proplists:get_value(priv_dir, Config), "stranger"),
    authority:issue(authority:new(Dir), "stranger", #{}).

new_authority(Config, Name) ->
    authority:new(filename:join([proplists:get_value(priv_dir, Config), remora_ct:unique("ca"), Name])).

%% The files of a node that sends these certificates after its own, and trusts those.
files(Config, #{certfile := Own} = Certificate, Sent, Trusted) ->
    At = filename:join(proplists:get_value(priv_dir, Config), remora_ct:unique("chain")),
    {ok, Pem} = file:read_file(Own),
    ok = file:write_file(At ++ ".pem", [Pem | Sent]),
    ok = file:write_file(At ++ ".ca", Trusted),
    {ok, _} = file:copy(maps:get(keyfile, Certificate), At ++ ".key"),
    #{certfile => At ++ ".pem", keyfile => At ++ ".key", cacertfile => At ++ ".ca"}.

command(Config, Certificate, Words) ->
    program(Config, Words ++ ["--dist-tls-optfile", authority:optfile(?OTP_RELEASE, Certificate, [])]).

name(#{node := Node}) -> atom_to_list(Node).

%% Commands wrap their lines.
matches(Text, Pattern) -> ?assertMatch({match, _}, re:run(re:replace(Text, "\\s+", " ", [global]), Pattern), Text).

%% To the node under test, as no node.
connect_tls(Config, Certificate, More) ->
    {ok, _} = application:ensure_all_started(ssl),
    #{port := Port} = nut(Config),
    ssl:connect("127.0.0.1", Port, More ++ maps:to_list(Certificate) ++ [{verify, verify_peer}, {log_level, none}], 10_000).

connect_tcp(Config) ->
    {ok, S} = gen_tcp:connect("127.0.0.1", maps:get(port, nut(Config)), [{active, false}]),
    S.

%% What `remora ping' says of a listener with this certificate.
ping_listener(Config, Certificate) ->
    {ok, _} = application:ensure_all_started(ssl),
    {ok, L} = ssl:listen(0, maps:to_list(Certificate) ++ [{ip, {127, 0, 0, 1}}, {log_level, none}]),
    {ok, {_, Port}} = ssl:sockname(L),
    Server = spawn(fun() ->
        {ok, T} = ssl:transport_accept(L),
        _ = ssl:handshake(T, 10_000),
        receive stop -> ok end
    end),
    ok = ssl:controlling_process(L, Server),
    File = authority:optfile(?OTP_RELEASE, proplists:get_value(tls, Config), []),
    {1, Said} = program(Config, ["ping", "x@127.0.0.1", "--port", integer_to_list(Port), "--dist-tls-optfile", File]),
    Server ! stop,
    Said.

program(Config, Args) ->
    Log = filename:join(proplists:get_value(priv_dir, Config), lists:concat([remora_ct:unique("program"), ".log"])),
    Env = [{"REMORA_TLS_OPTFILE", false}, {"REMORA_COOKIE", remora_ct:cookie(Config)}, {"ERL_EPMD_PORT", integer_to_list(remora_ct:epmd_port(Config))}],
    Program = remora_ct:start_program(remora_ct:remora_program(), Args, Env, Log),
    Status = remora_ct:await_exit(Program, 20_000),
    {Status, iolist_to_binary(lists:join("\n", output(Program) ++ remora_ct:log_lines(Program)))}.

output(Program) ->
    case remora_ct:await_line(Program, 10_000) of
        {line, Line} -> [Line | output(Program)];
        {exit_status, _} -> []
    end.

says(Node, Words) ->
    wait_until(fun() -> re:run(lists:join("\n", remora_ct:log_lines(Node)), Words, [{capture, none}]) =:= match end, 10_000).
