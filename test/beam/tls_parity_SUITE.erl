%% tls_parity_SUITE: a companion admits the peers that its VM admits. Each case starts a VM with one set of TLS options, and
%% shows peers to both, first as callers and then as nodes that they dial.
%%
%% Each peer comes with the verdict that the VM must reach, so that no case passes because both refuse everybody. `either` is for
%% releases that differ, and `{stricter, Words}` for a caller that only the companion refuses, with those words in its log.
%% `at_most' only asks that the companion does not admit whom the VM refuses.
-module(tls_parity_SUITE).
-define(OWN_GROUP, true).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 20_000).
-define(BOTH_VERSIONS, "{versions, ['tlsv1.3', 'tlsv1.2']}").
-define(CRLS, "{crl_cache, {ssl_crl_hash_dir, {internal, [{dir, \"@/crls\"}]}}}").

cases() ->
    [usual_file, repeated_options, flags, intermediates_are_no_anchors, depth, revoked_peers, revoked_chains, revoked_if_known,
     cipher_names, cipher_maps, curves, signatures, certs_keys, evaluated_file, any_host, fixed_host, no_verification,
     renegotiation, unknown_options_are_named, files_are_explained, certificate_is_no_cookie,
     start_names_the_expired,
     variants, offered_signatures, allowed_hosts, functions_of_the_vm, hanging_vm, commands].

init_per_group(Group, Config) ->
    case remora_ct:start_group(Group, Config, []) of
        {skip, _} = Skip -> Skip;
        Started ->
            {ok, _} = application:ensure_all_started(ssl),
            ok = tls_zoo:make(dir(Started)),
            Started
    end.

end_per_group(_, Config) ->
    ok = file:del_dir_r(dir(Config)),
    remora_ct:stop_group(Config).

usual_file(Config) ->
    compare(Config, optfile(Config, ""),
            [{good, yes}, {chained, yes}, {rsa, yes}, {unchained, no}, {foreign, no}, {expired, no}, {self_signed, no},
             {both_middles, yes},
             {under_leaf, {stricter, "needs basicConstraints"}}, {unknown_critical, no}, {none, no}, {server_only, {callee, yes}},
             {other_host, {stricter, "needs the host in subjectAltName"}}, {{good, [{versions, ['tlsv1.3']}]}, either},
             {{good, only_1_2("ECDHE-ECDSA-AES128-SHA256")}, {stricter, "remora needs ECDHE or DHE with GCM"}}]).

repeated_options(Config) ->
    Own = lists:join(", ", usual()),
    [compare(Config, file(Config, ["[{server, [{depth, 0}]}, {client, [", Own, "]}, {server, [", Server, "]}]."]), Peers)
     || {Server, Peers} <- [{["{cacertfile, \"@/other_root.pem\"}, ", Own], [{chained, yes}, {foreign, no}]},
                            {["{verify, verify_none}, ", Own], [{good, yes}, {foreign, either}]},
                            {[Own, ", {verify, verify_none}"], [{good, yes}, {foreign, either}]},
                            {["{depth, 0}, ", Own, ", {depth, 1}"], [{chained, either}]}]].

flags(Config) ->
    Both = [["certfile", "@/node.pem"], ["keyfile", "@/encrypted.key"], ["password", "sesame"], ["cacertfile", "@/root.pem"],
            ["verify", "verify_peer"], ["depth", "0"]],
    Flags = lists:append([[Side ++ Key, placed(Value)] || Side <- ["server_", "client_"], [Key, Value] <- Both]),
    compare(Config, ["-ssl_dist_opt", "server_fail_if_no_peer_cert", "true" | Flags], [{good, yes}, {chained, no}, {foreign, no}]),
    %% Beside a file, OTP 25 ignores flags.
    compare(Config, optfile(Config, "") ++ ["-ssl_dist_opt", "server_depth", "0", "client_depth", "0"], [{good, yes}, {chained, either}]).

intermediates_are_no_anchors(Config) ->
    compare(Config, optfile(Config, "{cacertfile, \"@/bundle.pem\"}"),
            [{chained, yes}, {unchained, yes}, {under_other_middle, no}, {self_signed, no}]).

depth(Config) -> compare(Config, optfile(Config, "{depth, 1}"), [{good, yes}, {chained, yes}]).

revoked_peers(Config) ->
    with_vm(Config, optfile(Config, "{crl_check, peer}, " ?CRLS), fun(Vm) ->
        compare_on(Config, Vm, [{revoked_later, yes}, {revoked, no}, {under_revoked, either}, {without_list, no}]),
        tls_zoo:revoke(dir(Config), "root", ["revoked", "bad_middle", "revoked_later"]),
        compare_on(Config, Vm, [{revoked_later, no}, {good, yes}])
    end).

revoked_chains(Config) ->
    compare(Config, optfile(Config, "{cacertfile, \"@/bundle.pem\"}, {crl_check, true}, " ?CRLS),
            [{chained, yes}, {revoked, no}, {under_revoked, no}, {without_list, no}]).

revoked_if_known(Config) ->
    compare(Config, optfile(Config, "{crl_check, best_effort}, " ?CRLS), [{without_list, yes}, {revoked, no}, {under_revoked, no}]).

cipher_names(Config) ->
    compare(Config, optfile(Config, ?BOTH_VERSIONS ", {ciphers, [\"TLS_AES_256_GCM_SHA384\", \"ECDHE-ECDSA-AES256-GCM-SHA384\"]}"),
            strong_ciphers()).

cipher_maps(Config) ->
    Filter = "ssl:filter_cipher_suites(ssl:cipher_suites(all, 'tlsv1.3'), [{cipher, fun(C) -> C =:= aes_256_gcm end}])",
    compare(Config, optfile(Config, [?BOTH_VERSIONS ", {ciphers, ", Filter, "}"]), strong_ciphers()).

strong_ciphers() ->
    Only13 = fun(Name) -> [{versions, ['tlsv1.3']}, {ciphers, [ssl:str_to_suite(Name)]}] end,
    [{{good, Only13("TLS_AES_256_GCM_SHA384")}, yes}, {{good, Only13("TLS_AES_128_GCM_SHA256")}, no},
     {{good, only_1_2("ECDHE-ECDSA-AES256-GCM-SHA384")}, yes}, {{good, only_1_2("ECDHE-ECDSA-AES128-GCM-SHA256")}, no}].

only_1_2(Cipher) -> [{versions, ['tlsv1.2']}, {ciphers, [Cipher]}].

curves(Config) ->
    Own = "{certfile, \"@/rsa.pem\"}, {keyfile, \"@/rsa.key\"}, ",
    Curve = fun(Name) -> {rsa, [{eccs, [Name]} | only_1_2("ECDHE-RSA-AES128-GCM-SHA256")]} end,
    Group = fun(Name) -> {rsa, [{versions, ['tlsv1.3']}, {supported_groups, [Name]}]} end,
    compare(Config, optfile(Config, [Own, "{versions, ['tlsv1.2']}, {eccs, [secp384r1]}"], "{dhfile, \"@/dh.pem\"}", ""),
            [{Curve(secp384r1), yes}, {Curve(secp521r1), no}]),
    compare(Config, optfile(Config, [Own, ?BOTH_VERSIONS ", {eccs, [secp384r1]}, {supported_groups, [x25519]}"]),
            [{Group(x25519), yes}, {Group(secp384r1), no}]).

signatures(Config) ->
    compare(Config, optfile(Config, "{versions, ['tlsv1.2']}, {signature_algs, [{sha256, ecdsa}]}"), [{good, yes}, {sha384, no}, {rsa, no}]).

certs_keys(Config) ->
    Keys = "{certs_keys, [#{certfile => \"@/node.pem\", keyfile => \"@/encrypted.key\", password => \"sesame\"},"
           " #{certfile => \"@/rsa.pem\", keyfile => \"@/rsa.key\"}]}, {cacertfile, \"@/root.pem\"}, {verify, verify_peer}",
    compare(Config, file(Config, ["[{server, [", Keys, "]}, {client, [", Keys, "]}]."]),
            [{{good, only_1_2("ECDHE-ECDSA-AES128-GCM-SHA256")}, yes}, {{rsa, only_1_2("ECDHE-RSA-AES128-GCM-SHA256")}, yes}, {foreign, no}]).

evaluated_file(Config) ->
    Authorities = "{cacerts, [Der || {_, Der, _} <- public_key:pem_decode(element(2, erl_prim_loader:get_file(\"@/root.pem\")))]}",
    Https = "{customize_hostname_check, [{match_fun, public_key:pkix_verify_hostname_match_fun(https)}]}",
    compare(Config, optfile(Config, ["{cacertfile, \"@/\" ++ \"other_root.pem\"}, ", Authorities], "", Https), [{good, yes}, {foreign, no}]).

any_host(Config) ->
    compare(Config, optfile(Config, "", "", "{server_name_indication, disable}"), [{other_host, host_is_free(Config)}, {foreign, no}]).

fixed_host(Config) ->
    Own = "{certfile, \"@/shared.pem\"}, {keyfile, \"@/shared.key\"}",
    compare(Config, optfile(Config, Own, "", "{server_name_indication, \"shop.internal\"}"), [{other_host, host_is_free(Config)}, {good, either}]).

%% OTP 25.2 ignores the option.
host_is_free(Config) ->
    case release(Config) of
        25 -> {stricter, "needs the host in subjectAltName"};
        _ -> yes
    end.

no_verification(Config) ->
    Own = "{certfile, \"@/node.pem\"}, {keyfile, \"@/node.key\"}, {verify, verify_none}",
    compare(Config, file(Config, ["[{server, [", Own, "]}, {client, [", Own, "]}]."]), [{foreign, yes}, {other_host, yes}]).

renegotiation(Config) ->
    with_vm(Config, optfile(Config, "", "{client_renegotiation, false}", ""), fun(Vm) ->
        [begin
             {ok, Socket} = connect_to(Config, Node, {good, [{versions, ['tlsv1.2']}]}),
             ?assertMatch({Node, {error, _}}, {Node, ssl:renegotiate(Socket)})
         end || Node <- [maps:get(node, Vm), companion(Vm)]]
    end).

unknown_options_are_named(Config) ->
    [?assertMatch({match, _}, re:run(start_error(Config, optfile(Config, Option)), Name))
     || {Option, Name} <- [{"{verify_fun, {fun(_, _, S) -> {valid, S} end, []}}", "verify_fun"}, {"{psk_identity, \"x\"}", "psk_identity"}]].

files_are_explained(Config) ->
    ok = file:write_file(filename:join(dir(Config), "empty.pem"), ""),
    {ok, Pem} = file:read_file(filename:join(dir(Config), "node.pem")),
    ok = file:write_file(filename:join(dir(Config), "node.der"), [Der || {_, Der, _} <- public_key:pem_decode(Pem)]),
    ok = file:write_file(filename:join(dir(Config), "marked.pem"), [<<16#FEFF/utf8>>, Pem]),
    [?assertMatch({Words, {match, _}}, {Words, re:run(start_error(Config, optfile(Config, Option)), Words)})
     || {Option, Words} <- [{"{certfile, \"@/absent.pem\"}", "certfile .*absent.pem does not exist"},
                            {"{cacertfile, \"@/empty.pem\"}", "cacertfile .*empty.pem is empty"},
                            {"{certfile, \"@/node.der\"}", "node.der is binary DER"},
                            {"{keyfile, \"@/encrypted.key\"}", "encrypted.key is encrypted; give"},
                            {"{keyfile, \"@/encrypted.key\"}, {password, \"wrong\"}", "the password is wrong"},
                            {"{certfile, \"@/marked.pem\"}", "marked.pem has a byte order mark"},
                            {"{keyfile, \"@/good.key\"}", "good.key has the wrong key"}]].

certificate_is_no_cookie(Config) ->
    [begin
         Text = start_error(Config, optfile(Config, ["{certfile, \"@/", Name, ".pem\"}, {keyfile, \"@/", Name, ".key\"}"])),
         ?assertMatch({Text, {match, _}}, {Text, re:run(Text, "^The TLS connection .* failed: handshake")})
     end || Name <- ["foreign", "expired", "other_host", "server_only"]].

%% The VM refuses the server's certificate, and the companion the client's.
start_names_the_expired(Config) ->
    Usual = lists:join(", ", usual()),
    Expired = "{certfile, \"@/expired.pem\"}, {keyfile, \"@/expired.key\"}, "
              "{cacertfile, \"@/root.pem\"}, {verify, verify_peer}",
    Named = "certificate CN=expired expired on .*in the certfile \\S+/expired.pem",
    [begin
         Sides = ["[{server, [", Server, "]}, {client, [", Client, "]}]."],
         Text = start_error(Config, file(Config, Sides)),
         ?assertMatch({match, _}, re:run(Text, Named), Text)
     end || {Server, Client} <- [{Expired, Usual}, {Usual, Expired}]].

variants(Config) ->
    ct:timetrap({minutes, 10}), % This covers making the certificates.
    Names = tls_zoo:make_variants(dir(Config)),
    Usable = [leaf_usages, leaf_unknown, by_rsa_root, by_p384_root, by_renewed_root, root_sha512, key_p384, with_root, unordered],
    RefusedByOpenssl = [key_secp256k1, key_brainpool, by_constrained_root, root_sha1, rsa_root_sha1],
    Verdicts = maps:from_list([{by_marked_root, no}] ++ [{Name, yes} || Name <- Usable] ++ [{Name, at_most} || Name <- RefusedByOpenssl]),
    [compare(Config, optfile(Config, ["{cacertfile, \"@/variants.pem\"}, ", Versions]), [{{openssl, Name, []}, maps:get(Name, Verdicts, either)} || Name <- Names])
     || Versions <- ["{versions, ['tlsv1.2']}", ?BOTH_VERSIONS]].

%% The peer's certificate is good, and it signs the handshake with one algorithm only.
offered_signatures(Config) ->
    Signs = fun(Peer, Algorithm) -> {openssl, Peer, ["-tls1_2", "-sigalgs", Algorithm]} end,
    Others = [Signs(good, "ECDSA+" ++ Hash) || Hash <- ["SHA1", "SHA224", "SHA512"]]
        ++ [Signs(rsa, Name) || Name <- ["RSA+SHA1", "RSA+SHA224", "RSA-PSS+SHA256"]],
    compare(Config, optfile(Config, ""), [{Signs(good, "ECDSA+SHA256"), yes} | [{Peer, at_most} || Peer <- Others]]).

%% The caller's name is allowed, and its certificate is for another host.
allowed_hosts(Config) ->
    with_vm(Config, optfile(Config, "", "", "{server_name_indication, disable}"), fun(#{node := Node} = Vm) ->
        ok = rcall(Vm, net_kernel, allow, [['127.0.0.1']]),
        ?assertEqual([yes, yes, no, no], [admits_caller(Config, N, Peer) || Peer <- [good, other_host], N <- [Node, companion(Vm)]])
    end).

%% The companion cannot run these functions, so it has a file of its own, which trusts more.
functions_of_the_vm(Config) ->
    ["-ssl_dist_optfile", Own] = optfile(Config, "{cacertfile, \"@/both_roots.pem\"}"),
    Read = fun(Name) -> {ok, Pem} = file:read_file(filename:join(dir(Config), Name)), Pem end,
    ok = file:write_file(filename:join(dir(Config), "both_roots.pem"), [Read("root.pem"), Read("other_root.pem")]),
    NoRsa = "{verify_fun, {fun(C, valid_peer, S) -> case element(2, element(2, element(8, element(2, C)))) of"
            " {1, 2, 840, 113549, 1, 1, 1} -> {fail, rsa}; _ -> {valid, S} end;"
            " (_, {bad_cert, unknown_ca}, S) -> {valid, S}; (_, {bad_cert, _} = R, _) -> {fail, R};"
            " (_, {extension, _}, S) -> {unknown, S}; (_, _, S) -> {valid, S} end, []}}",
    Middle = "{partial_chain, fun([Top, _]) -> {trusted_ca, Top}; (_) -> unknown_ca end}",
    [with_vm(Config, optfile(Config, Option), #{args => ["--dist-tls-optfile", Own]}, fun(Vm) -> compare_on(Config, Vm, Peers) end)
     || {Option, Peers} <- [{NoRsa, [{good, yes}, {foreign, yes}, {rsa, no}]},
                            {Middle, [{good, yes}, {{openssl, under_other_middle, []}, yes}, {foreign, no}]}]].

%% Without a verdict nobody new gets in, but connections stay and probes work.
hanging_vm(Config) ->
    Flags = optfile(Config, ""),
    Other = start_vm(Config, ["-hidden" | Flags]),
    try with_vm(Config, Flags, #{args => ["--net-setuptime", "2"]}, fun(Vm) ->
        Companion = companion(Vm),
        wait_until(fun() -> rcall(Other, net_kernel, connect_node, [Companion]) end, ?WAIT),
        remora_ct:freeze(Vm),
        try
            ?assertEqual(no, admits_caller(Config, Companion, good)),
            ?assertEqual(pong, rcall(Other, net_adm, ping, [Companion])),
            ?assertEqual([Companion], rcall(Other, erlang, nodes, [connected])),
            ?assertMatch({0, _}, command(Config, "good", ["probe", "--alive", Companion]))
        after remora_ct:thaw(Vm)
        end,
        wait_until(fun() -> admits_caller(Config, Companion, good) =:= yes end, ?WAIT),
        await_log(Vm, "did not judge its certificate")
    end)
    after remora_ct:stop(Other)
    end.

%% A command that cannot reach the owner's socket is a peer like any other, and is named after its certificate's host.
commands(Config) ->
    with_vm(Config, optfile(Config, ""), fun(Vm) ->
        Companion = companion(Vm),
        ?assertEqual(no, admits_caller(Config, Companion, other_host, <<"remora-1-0000abcd">>)),
        Remote = fun(Certificate) -> remora_ct:forwarded(port_of(Config, Companion), fun(Port) ->
                     command(Config, Certificate, ["status", Companion, "--port", Port]) end)
                 end,
        {0, Shown} = Remote("other_host"),
        ?assertMatch({match, _}, re:run(Shown, "remora-[0-9]+-[0-9a-f]{8}@shop.internal")),
        ok = rcall(Vm, net_kernel, allow, [[Companion]]),
        {1, Refusal} = Remote("other_host"),
        ?assertMatch({match, _}, re:run(Refusal, "run the command on its host")),
        {0, Local} = command(Config, "other_host", ["status", Companion]),
        ?assertMatch({_, nomatch}, {Local, re:run(Local, "^  remora-", [multiline])})
    end).

command(Config, Certificate, Words) ->
    File = fun(Name) -> filename:join(dir(Config), Name) end,
    Options = [{certfile, File(Certificate ++ ".pem")}, {keyfile, File(Certificate ++ ".key")}, {cacertfile, File("root.pem")}],
    ok = file:write_file(File("command.conf"), io_lib:format("~p.", [[{server, Options}, {client, Options}]])),
    remora_ct:command(Config, Words ++ ["--dist-tls-optfile", File("command.conf")]).

%% ---- the comparison ------------------------------------------------------------------------------------------------

compare(Config, Flags, Peers) -> with_vm(Config, Flags, fun(Vm) -> compare_on(Config, Vm, Peers) end).

compare_on(Config, #{node := Node} = Vm, Peers) ->
    Companion = companion(Vm),
    Dial = #{Node => fun(To) -> rcall(Vm, net_kernel, connect_node, [To]) end,
             Companion => fun(To) -> rcall(Vm, erpc, call, [Companion, net_adm, ping, [To]]) end},
    %% Each comparison restarts the timetrap, so that it detects a hang however many peers a case has.
    OnBoth = fun(Admits) -> ct:timetrap({minutes, 2}), lists:map(Admits, [Node, Companion]) end,
    Rows = [{Peer, caller, Wanted, OnBoth(fun(N) -> admits_caller(Config, N, Peer) end)} || {Peer, Wanted} <- Peers]
        ++ [{Peer, callee, Wanted, OnBoth(fun(N) -> admits_callee(Config, maps:get(N, Dial), Peer) end)}
            || {Peer, Wanted} <- Peers, Peer =/= none],
    ct:log("~p", [Rows]),
    ?assertEqual([], [Row || {_, Role, Wanted, Verdicts} = Row <- Rows, not is_right(Role, Wanted, Verdicts)]),
    [await_log(Vm, Words) || {_, {stricter, Words}} <- Peers].

await_log(Vm, Words) ->
    wait_until(fun() -> re:run(io_lib:format("~0tp", [rcall(Vm, shimnode, logs, [])]), Words) =/= nomatch end, ?WAIT).

is_right(_, either, [Vm, Companion]) -> Vm =:= Companion;
is_right(_, at_most, Verdicts) -> Verdicts =/= [no, yes];
is_right(Role, {Role, yes}, Verdicts) -> Verdicts =:= [yes, yes];
is_right(_, {_, yes}, [Vm, Companion]) -> Vm =:= Companion;
is_right(_, {stricter, _}, [_, Companion]) -> Companion =:= no;
is_right(_, Wanted, Verdicts) -> Verdicts =:= [Wanted, Wanted].

%% A caller is admitted if the node answers its name with `ok`.
admits_caller(Config, Node, Peer) -> admits_caller(Config, Node, Peer, atom_to_binary(remora_ct:unique("caller"))).
admits_caller(Config, Node, {openssl, _, _} = Peer, Name) ->
    verdict(openssl_peer:calls(port_of(Config, Node), peer_options(Config, Peer), name_message(Name)));
admits_caller(Config, Node, Peer, Name) ->
    case connect_to(Config, Node, Peer) of
        {ok, Socket} ->
            _ = ssl:send(Socket, name_message(Name)),
            Answer = ssl:recv(Socket, 0, ?WAIT),
            _ = ssl:close(Socket),
            verdict(Answer =:= {ok, <<"sok">>});
        {error, _} -> no
    end.

name_message(Name) -> <<$N, (raw_dist:flags()):64, 7:32, (byte_size(Name) + 10):16, Name/binary, "@127.0.0.1">>.

connect_to(Config, Node, Peer) -> ssl:connect({127, 0, 0, 1}, port_of(Config, Node), peer_options(Config, Peer), ?WAIT).

port_of(Config, Node) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    {ok, #{port := Port}} = raw_dist:epmd_lookup(remora_ct:epmd_port(Config), Name),
    Port.

%% A node that is dialled is admitted if it is told the caller's name.
admits_callee(Config, Dial, {openssl, _, _} = Peer) ->
    verdict(openssl_peer:is_called(peer_options(Config, Peer), fun(Port) -> dial(Config, Dial, Port) end));
admits_callee(Config, Dial, Peer) ->
    {ok, Listener} = ssl:listen(0, [{ip, {127, 0, 0, 1}} | peer_options(Config, Peer)]),
    {ok, {_, Port}} = ssl:sockname(Listener),
    Finish = dial(Config, Dial, Port),
    {ok, Accepted} = ssl:transport_accept(Listener, ?WAIT),
    Heard = case ssl:handshake(Accepted, ?WAIT) of
                {ok, Socket} -> ssl:recv(Socket, 0, ?WAIT);
                Error -> Error
            end,
    [_ = ssl:close(S) || S <- [Accepted, Listener]],
    Finish(),
    verdict(element(1, Heard) =:= ok).

%% Returns a function that waits until the attempt is over.
dial(Config, Dial, Port) ->
    Name = atom_to_list(remora_ct:unique("callee")),
    {ok, Registration, _} = raw_dist:epmd_register(remora_ct:epmd_port(Config), Name, Port),
    {_, Dialling} = spawn_monitor(fun() -> Dial(list_to_atom(Name ++ "@127.0.0.1")) end),
    fun() ->
        receive {'DOWN', Dialling, process, _, normal} -> gen_tcp:close(Registration) end
    end.

peer_options(Config, {openssl, Name, More}) -> openssl_peer:arguments(filename:join(dir(Config), Name), More);
peer_options(Config, Name) when is_atom(Name) -> peer_options(Config, {Name, []});
peer_options(Config, {Name, More}) ->
    Path = filename:join(dir(Config), Name),
    [Option || Name =/= none, Option <- [{certfile, Path ++ ".pem"}, {keyfile, Path ++ ".key"}]]
        ++ [binary, {active, false}, {packet, 4}, {verify, verify_none}, {log_level, none} | More].

verdict(true) -> yes;
verdict(false) -> no.

%% ---- VMs and their files -------------------------------------------------------------------------------------------

with_vm(Config, Flags, Test) -> with_vm(Config, Flags, #{}, Test).
with_vm(Config, Flags, Options, Test) ->
    Vm = start_vm(Config, Flags),
    try
        rcall(Vm, shimnode, catch_logs, []),
        {ok, _} = shim_ct:start(Vm, Options),
        Test(Vm)
    after remora_ct:stop(Vm)
    end.

start_error(Config, Flags) ->
    Vm = start_vm(Config, Flags),
    try
        {error, Reason} = shim_ct:start(Vm),
        shim_ct:error_text(Reason)
    after remora_ct:stop(Vm)
    end.

start_vm(Config, Flags) ->
    Options = maps:merge(maps:remove(tls, remora_ct:opts(Config)), shim_ct:peer_opts(?MODULE)),
    remora_ct:start_peer(Options#{name => remora_ct:unique("vm"), release => release(Config), otp_args => ["-proto_dist", "inet_tls" | Flags]}).

companion(#{node := Node}) -> binary_to_atom(remora_options:companion_name(atom_to_binary(Node))).

usual() -> ["{certfile, \"@/node.pem\"}", "{keyfile, \"@/node.key\"}", "{cacertfile, \"@/root.pem\"}", "{verify, verify_peer}"].

%% Options for both sides, for the server and for the client, beside the usual ones that they do not replace.
optfile(Config, Both) -> optfile(Config, Both, "", "").
optfile(Config, Both, Server, Client) ->
    Usual = [Option || Option <- usual(), string:find(Both, hd(string:split(Option, " "))) =:= nomatch],
    List = fun(Parts) -> lists:join(", ", [Part || Part <- Usual ++ [Both | Parts], Part =/= ""]) end,
    file(Config, ["[{server, [", List(["{fail_if_no_peer_cert, true}", Server]), "]}, {client, [", List([Client]), "]}]."]).

file(Config, Text) ->
    Name = atom_to_list(remora_ct:unique("options")),
    ok = file:write_file(filename:join(dir(Config), Name), placed(Text)),
    ["-ssl_dist_optfile", placed("@/" ++ Name)].

%% `@` stands for the directory of the certificates, as the VM sees it.
placed(Text) -> lists:flatten(string:replace(Text, "@", remora_ct:tmp_path("tls_zoo"), all)).
dir(Config) -> remora_ct:outside(release(Config), remora_ct:tmp_path("tls_zoo")).
release(Config) -> hd(proplists:get_value(releases, Config)).
