%% tls_zoo: certificates of every kind that a peer may show, and their revocation lists, in one directory.
-module(tls_zoo).
-export([make/1, make_variants/1, revoke/3]).

-define(HERE, "subjectAltName=DNS:127.0.0.1,IP:127.0.0.1").
-define(CA, ["basicConstraints=critical,CA:true", "keyUsage=keyCertSign,cRLSign"]).
-define(EC, "-newkey ec -pkeyopt ec_paramgen_curve:P-256").

%% NAME.pem has the chain that a peer sends, without the root, and NAME.key its key.
make(Dir) ->
    ok = filelib:ensure_path(filename:join(Dir, "crls")),
    [run(Dir, ["openssl req -x509 -nodes -days 30 ", ?EC, " -subj /CN=", Root, " -addext ", ?HERE, " -keyout ", Root, ".key -out ", Root, ".pem"])
     || Root <- ["root", "other_root", "self_signed"]],
    [issue(Dir, Name, Issuer, Extensions, More)
     || {Name, Issuer, Extensions, More} <-
            [{"middle", "root", ?CA, #{}}, {"bad_middle", "root", ?CA, #{}}, {"silent_middle", "root", ?CA, #{}},
             {"other_middle", "other_root", ?CA, #{}}, {"no_authority", "root", ["basicConstraints=CA:false"], #{}},
             {"node", "root", [?HERE], #{}}, {"good", "root", [?HERE], #{}}, {"foreign", "other_root", [?HERE], #{}},
             {"revoked", "root", [?HERE], #{}}, {"revoked_later", "root", [?HERE], #{}},
             {"expired", "root", [?HERE], #{sign => "-days -1"}}, {"sha384", "root", [?HERE], #{sign => "-sha384"}},
             {"rsa", "root", [?HERE], #{key => "-newkey rsa:2048"}},
             {"other_host", "root", ["subjectAltName=DNS:shop.internal"], #{}},
             {"shared", "root", [?HERE ",DNS:shop.internal"], #{}},
             {"server_only", "root", [?HERE, "extendedKeyUsage=serverAuth"], #{}},
             {"unknown_critical", "root", [?HERE, "1.2.3.4=critical,ASN1:NULL"], #{}},
             {"chained", "middle", [?HERE], #{chain => true}}, {"unchained", "middle", [?HERE], #{}},
             {"under_revoked", "bad_middle", [?HERE], #{chain => true}}, {"without_list", "silent_middle", [?HERE], #{chain => true}},
             {"under_other_middle", "other_middle", [?HERE], #{chain => true}}, {"under_leaf", "no_authority", [?HERE], #{chain => true}}]],
    run(Dir, "cat root.pem middle.pem bad_middle.pem silent_middle.pem other_middle.pem self_signed.pem > bundle.pem"),
    run(Dir, ["printf '%s\\n' ", lists:join(" ", ?CA), " > extensions"
              " && openssl req -new -key middle.key -subj /CN=middle | openssl x509 -req -days -1"
              " -extfile extensions -CA root.pem -CAkey root.key -out old_middle.pem"
              " && cat unchained.pem old_middle.pem middle.pem > both_middles.pem"
              " && cp unchained.key both_middles.key"]),
    run(Dir, "openssl pkey -in node.key -aes256 -passout pass:sesame -out encrypted.key"),
    run(Dir, "openssl genpkey -genparam -algorithm DH -pkeyopt group:ffdhe2048 -out dh.pem"),
    [revoke(Dir, Issuer, Names) || {Issuer, Names} <- [{"root", ["revoked", "bad_middle"]}, {"middle", []}, {"bad_middle", []}]],
    ok.

%% Certificates under the roots of make/1 that each differ from `good' in one respect. Returns their names. variants.pem has
%% all roots, and one more in a TRUSTED CERTIFICATE block.
make_variants(Dir) ->
    Roots = [{"rsa_root", "-newkey rsa:2048"}, {"ed25519_root", "-newkey ed25519"}, {"ed448_root", "-newkey ed448"},
             {"p384_root", curve("P-384")}, {"pss_root", "-newkey rsa-pss -pkeyopt rsa_keygen_bits:2048"}, {"marked_root", ?EC}, {"renewed_root", ?EC},
             {"constrained_root", ?EC " -addext 'nameConstraints=critical,permitted;DNS:example.com'"}],
    [run(Dir, ["openssl req -x509 -nodes -days 30 ", Key, " -subj /CN=", Root, " -keyout ", Root, ".key -out ", Root, ".pem"])
     || {Root, Key} <- Roots],
    %% An earlier root of the same name, with another key, comes first.
    run(Dir, ["openssl req -x509 -nodes -days 30 ", ?EC, " -subj /CN=renewed_root -keyout old.key -out old_root.pem"]),
    run(Dir, ["cat old_root.pem root.pem ", [[Root, ".pem "] || {Root, _} <- Roots, Root =/= "marked_root"], "> variants.pem",
              " && openssl x509 -in marked_root.pem -trustout >> variants.pem"]),
    Leaves = [{"key_" ++ Name, "root", [], #{key => Key}} || {Name, Key} <- keys()]
        ++ [{"by_" ++ Root, Root, [], #{}} || {Root, _} <- Roots]
        ++ [{Root ++ "_" ++ Hash, Root, [], #{sign => "-" ++ Hash}}
            || Root <- ["root", "rsa_root"], Hash <- ["sha1", "sha224", "sha512", "sha3-256"]]
        ++ [{"pss", "rsa_root", [], #{sign => "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:32"}}]
        ++ [{"names_serial", "root", ["authorityKeyIdentifier=keyid,issuer:always"], #{}}]
        ++ [{"leaf_" ++ Name, "root", Extensions, #{}} || {Name, Extensions} <- leaf_extensions()],
    [issue(Dir, Name, Issuer, [?HERE | Extensions], More) || {Name, Issuer, Extensions, More} <- Leaves],
    [begin
         issue(Dir, "issuer_" ++ Name, "root", ?CA ++ OfIssuer, #{}),
         issue(Dir, "under_" ++ Name, "issuer_" ++ Name, [?HERE | OfLeaf], #{chain => true})
     end || {Name, OfIssuer, OfLeaf} <- issuer_extensions()],
    Hosts = [{"only_dns", "DNS:127.0.0.1"}, {"only_ip", "IP:127.0.0.1"}],
    [issue(Dir, Name, "root", ["subjectAltName=" ++ Names], #{}) || {Name, Names} <- Hosts],
    run(Dir, "openssl req -new -key root.key -subj /CN=root | openssl x509 -req -CA other_root.pem -CAkey other_root.key "
             "-extfile /dev/fd/3 -out crossed_root.pem 3<<END\nbasicConstraints=critical,CA:true\nEND\n true"),
    Orders = [{"with_root", "unchained middle root"}, {"unordered", "unchained root middle"},
              {"with_stranger", "unchained foreign middle"}, {"cross_signed", "unchained middle crossed_root"}],
    [run(Dir, ["cp unchained.key ", Name, ".key && for c in ", Chain, "; do cat $c.pem; done > ", Name, ".pem"])
     || {Name, Chain} <- Orders],
    [list_to_atom(Name) || Name <- [element(1, One) || One <- Leaves ++ Hosts ++ Orders]
                                   ++ ["under_" ++ Name || {Name, _, _} <- issuer_extensions()]].

keys() ->
    [{"p384", curve("P-384")}, {"p521", curve("P-521")}, {"secp256k1", curve("secp256k1")}, {"brainpool", curve("brainpoolP256r1")},
     {"ed25519", "-newkey ed25519"}, {"ed448", "-newkey ed448"}, {"rsa_pss", "-newkey rsa-pss -pkeyopt rsa_keygen_bits:2048"}].

curve(Name) -> "-newkey ec -pkeyopt ec_paramgen_curve:" ++ Name.

%% OpenSSL knows most of these as critical extensions, and OTP only some.
leaf_extensions() ->
    [{"usages", ["keyUsage=critical,digitalSignature", "extendedKeyUsage=critical,serverAuth,clientAuth"]},
     {"any_usage", ["extendedKeyUsage=anyExtendedKeyUsage"]},
     {"no_signing", ["keyUsage=critical,keyAgreement"]},
     {"netscape", ["nsCertType=critical,client,server"]},
     {"policies", ["certificatePolicies=critical,1.2.3.4"]},
     {"crl_points", ["crlDistributionPoints=critical,URI:http://127.0.0.1/crl"]},
     {"no_check", ["noCheck=critical,ignored"]},
     {"addresses", ["sbgp-ipAddrBlock=critical,IPv4:inherit"]},
     {"undecodable", ["2.5.29.16=DER:01:01:FF"]},
     {"unknown", ["1.2.3.4=ASN1:NULL"]}].

issuer_extensions() ->
    [{"policy_missing", ["policyConstraints=critical,requireExplicitPolicy:0"], []},
     {"policy_other", ["certificatePolicies=1.2.3.4", "policyConstraints=critical,requireExplicitPolicy:0"], ["certificatePolicies=1.2.3.5"]},
     {"policy_same", ["certificatePolicies=1.2.3.4", "policyConstraints=requireExplicitPolicy:0"], ["certificatePolicies=1.2.3.4"]},
     {"no_any_policy", ["inhibitAnyPolicy=critical,0"], []},
     {"mapping", ["certificatePolicies=1.2.3.4", "policyMappings=critical,1.2.3.4:1.2.3.5"], []},
     {"permitted_dns", ["nameConstraints=critical,permitted;DNS:127.0.0.1"], []},
     {"permitted_other", ["nameConstraints=critical,permitted;DNS:example.com"], []},
     {"permitted_ip", ["nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0"], []},
     {"excluded_ip", ["nameConstraints=critical,excluded;IP:127.0.0.0/255.0.0.0"], []},
     {"permitted_mail", ["nameConstraints=critical,permitted;email:example.com"], []},
     {"server_issuer", ["extendedKeyUsage=serverAuth"], []},
     {"netscape_issuer", ["nsCertType=critical,sslCA"], []}].

issue(Dir, Name, Issuer, Extensions, More) ->
    ok = file:write_file(filename:join(Dir, "extensions"), lists:join("\n", Extensions)),
    run(Dir, ["openssl req -nodes ", maps:get(key, More, ?EC), " -subj /CN=", Name, " -keyout ", Name, ".key 2>/dev/null | ",
              "openssl x509 -req -CAcreateserial -extfile extensions -CA ", Issuer, ".pem -CAkey ", Issuer, ".key -out ", Name, ".pem ",
              maps:get(sign, More, ""), [[" && cat ", Issuer, ".pem >> ", Name, ".pem"] || is_map_key(chain, More)]]).

%% Replaces the issuer's list in the directory crls.
revoke(Dir, Issuer, Names) ->
    ok = file:write_file(filename:join(Dir, "ca.conf"), "[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=9\n"),
    ok = file:write_file(filename:join(Dir, "index"), ""),
    Ca = ["openssl ca -config ca.conf -cert ", Issuer, ".pem -keyfile ", Issuer, ".key"],
    [run(Dir, [Ca, " -revoke ", Name, ".pem"]) || Name <- Names],
    run(Dir, [Ca, " -gencrl -out new.crl && mv new.crl crls/$(openssl x509 -hash -noout -in ", Issuer, ".pem).r0"]).

run(Dir, Command) ->
    Said = os:cmd(lists:flatten(["cd '", Dir, "' && (", Command, ") 2>&1 && echo done"])),
    lists:suffix("done\n", Said) orelse error({failed, lists:flatten(Command), Said}).
