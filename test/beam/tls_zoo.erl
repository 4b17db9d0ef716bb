%% tls_zoo: certificates of every kind that a peer may show, and their revocation lists, in one directory.
-module(tls_zoo).
-export([make/1, revoke/3]).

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
    run(Dir, "openssl pkey -in node.key -aes256 -passout pass:sesame -out encrypted.key"),
    run(Dir, "openssl genpkey -genparam -algorithm DH -pkeyopt group:ffdhe2048 -out dh.pem"),
    [revoke(Dir, Issuer, Names) || {Issuer, Names} <- [{"root", ["revoked", "bad_middle"]}, {"middle", []}, {"bad_middle", []}]],
    ok.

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
