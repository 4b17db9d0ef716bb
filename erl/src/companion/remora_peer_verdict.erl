%%% @doc Whether this VM would admit a peer with the certificates that it showed to the companion.
%%%
%%% The companion has verified them with OpenSSL, and has seen the proof that the peer holds the key. OTP refuses some
%%% chains that OpenSSL accepts, and which ones depends on the release. So public_key validates the chain here, with
%%% this VM's own options, as ssl_handshake:certify/9 has it do. The rules for hosts are those of inet_tls_dist.
%%% Revocation and the lists of signature algorithms are left to the companion, which gets them from remora_vm_tls.
%%% @private
-module(remora_peer_verdict).

-export([judge/1]).
-export_type([peer/0]).

%% `role' is that of the companion. `node' is only a host if the peer asks to be given a name. `chain' is in the
%% order in which it was sent, with the peer's own certificate first.
-type peer() :: #{role := server | client, node := binary(), address := binary(), chain := [der()]}.
-type der() :: binary().

-define(CHAIN_MAX, 32). % Ordering a chain takes quadratic time.
-define(CHOICES_MAX, 16). % As in ssl_certificate:extraneous_chains/1.
-define(DEFAULT_DEPTH, 10).
-define(SHOWN_BYTES, 1_000).

%% These are not taken from public_key.hrl, because the package also compiles where public_key is not installed.
-define(RSA, {1, 2, 840, 113549, 1, 1, 1}).
-define(EXTENDED_KEY_USAGE, {2, 5, 29, 37}).
-define(ANY_USAGE, {2, 5, 29, 37, 0}).
-define(SERVER_AUTH, {1, 3, 6, 1, 5, 5, 7, 3, 1}).
-define(CLIENT_AUTH, {1, 3, 6, 1, 5, 5, 7, 3, 2}).

%% @doc Anything that goes wrong is a refusal: ssl also refuses a certificate on which public_key crashes.
-spec judge(peer()) -> ok | Why :: binary().
judge(#{role := Role} = Peer) ->
    try
        Options = remora_vm_tls:options_by_key(Role),
        ok = check_chain(Peer, Options),
        check_allowed(Peer)
    catch
        throw:{refused, Why} -> remora_text:cut(remora_text:text(Why), ?SHOWN_BYTES);
        _:Reason -> remora_text:cut(remora_text:shown({public_key_failed, Reason}), ?SHOWN_BYTES)
    end.

-spec refuse(term()) -> no_return().
refuse(Why) -> throw({refused, Why}).

%% ---- the chain ------------------------------------------------------------------------------------------------------

check_chain(#{role := Role} = Peer, Options) ->
    case verifies(Role, Options) of
        true -> verify(Peer, Options);
        false -> ok
    end.

%% A client always calls a verify_fun, and verifies by default from OTP 26 on.
verifies(client, #{verify_fun := _}) -> true;
verifies(_Role, #{verify := Verify}) -> Verify =:= verify_peer;
verifies(Role, #{}) -> Role =:= client andalso list_to_integer(erlang:system_info(otp_release)) >= 26.

verify(#{chain := []}, #{fail_if_no_peer_cert := false}) -> ok;
verify(#{chain := []}, _Options) -> refuse("it showed no certificate");
verify(#{chain := Chain}, _Options) when length(Chain) > ?CHAIN_MAX ->
    refuse(io_lib:format("it sent more than ~b certificates", [?CHAIN_MAX]));
verify(#{chain := [Own | Sent] = Chain} = Peer, Options) ->
    _ = [public_key:pkix_decode_cert(Certificate, otp) || Certificate <- Chain], % Unused ones count too.
    Authorities = authorities(Options),
    Paths = [climb([Own], Issuers, Authorities) || Issuers <- [Sent | choices(Sent)]],
    Checks = [{max_path_length, maps:get(depth, Options, ?DEFAULT_DEPTH)}, {verify_fun, verify_fun(Peer, Options)}
              | maps:get(cert_policy_opts, Options, [])],
    Results = [public_key:pkix_path_validation(Anchor, Below, Checks)
               || Path <- Paths, {Anchor, Below} <- anchored(Path, Authorities, Options)],
    case lists:keymember(ok, 1, Results) of
        true -> ok;
        false -> refuse(element(2, hd(Results)))
    end.

authorities(#{cacerts := [_ | _] = Certificates}) -> Certificates;
authorities(#{cacertfile := File}) ->
    case file:read_file(File) of
        {ok, Pem} -> [Der || {'Certificate', Der, not_encrypted} <- public_key:pem_decode(Pem)];
        {error, Reason} -> refuse({cacertfile, Reason})
    end;
authorities(#{}) -> [].

%% If the peer has sent several certificates of one subject, such as an old and a renewed one, ssl
%% tries each of them.
-spec choices([der()]) -> [[der()]].
choices(Sent) ->
    Subject = fun(Certificate) -> element(2, public_key:pkix_subject_id(Certificate)) end,
    Choose = fun(_Subject, Copies, Choices) ->
                 lists:sublist([[One | Rest] || Rest <- Choices, One <- Copies], ?CHOICES_MAX)
             end,
    All = maps:fold(Choose, [[]], maps:groups_from_list(Subject, Sent)),
    [Choice || Choice <- All, length(Choice) < length(Sent)].

%% Puts issuers in front for as long as there is one. Like ssl, it prefers those that the peer sent, and takes one of them
%% by its name alone.
climb([Top | _] = Path, Sent, Authorities) ->
    Issuers = [C || C <- Sent, is_issuer(C, Top)] ++ [C || C <- Sent, public_key:pkix_is_issuer(Top, C)]
        ++ [C || C <- Authorities, is_issuer(C, Top)],
    case not public_key:pkix_is_self_signed(Top) andalso Issuers of
        [Issuer | _] -> climb([Issuer | Path], Sent -- [Issuer], Authorities -- [Issuer]);
        _ -> Path
    end.

%% Two authorities may have one name, as when a key is rotated. ssl tells them apart by the serial number in the
%% authority key identifier, or else by the signature.
is_issuer(Issuer, Certificate) ->
    try
        public_key:pkix_is_issuer(Certificate, Issuer) andalso
            (public_key:pkix_issuer_id(Certificate, other) =:= public_key:pkix_issuer_id(Issuer, self)
             orelse public_key:pkix_verify(Certificate, key_of(Issuer)))
    catch error:_ -> false % ssl skips an authority that it cannot decode.
    end.

key_of(Certificate) ->
    {'OTPCertificate', Signed, _, _} = public_key:pkix_decode_cert(Certificate, otp),
    case lists:keyfind('OTPSubjectPublicKeyInfo', 1, tuple_to_list(Signed)) of
        {_, {_, ?RSA, _}, Key} -> Key;
        {_, {_, Curve, asn1_NOVALUE}, {'ECPoint', _} = Point} -> {Point, {namedCurve, Curve}}; % Ed25519 and Ed448
        {_, {_, _, asn1_NOVALUE}, Key} -> Key;
        {_, {_, _, {params, Parameters}}, Key} -> {Key, Parameters};
        {_, {_, _, Parameters}, Key} -> {Key, Parameters}
    end.

%% The trust anchors to try, each with the path below it. Without one, a verify_fun may still admit the peer.
anchored(Path, Authorities, Options) ->
    case {trusted_by_partial_chain(Path, Options), Path} of
        {[Anchor | Below], _} -> [{Anchor, Below}];
        {[], [Own]} ->
            case public_key:pkix_is_self_signed(Own) of
                true -> [{selfsigned_peer, Path}];
                false -> [{unknown_ca, Path}]
            end;
        {[], _} -> under_roots(Path, Authorities) ++ [{unknown_ca, Path}]
    end.

trusted_by_partial_chain(Path, #{partial_chain := Choose}) ->
    try Choose(Path) of
        {trusted_ca, Anchor} -> lists:dropwhile(fun(Certificate) -> Certificate =/= Anchor end, Path);
        unknown_ca -> []
    catch _:_ -> []
    end;
trusted_by_partial_chain(_Path, #{}) -> [].

%% The longest part of the path that a current root has signed. A shorter one serves chains that are cross-signed.
under_roots([], _Authorities) -> [];
under_roots([Top | Below] = Path, Authorities) ->
    IsRoot = fun(A) -> is_issuer(A, Top) andalso public_key:pkix_is_self_signed(A) andalso is_current(A) end,
    case not public_key:pkix_is_self_signed(Top) andalso lists:filter(IsRoot, Authorities) of
        [_ | _] = Roots -> [{Root, Path} || Root <- Roots];
        _ -> under_roots(Below, Authorities)
    end.

is_current(Root) -> element(1, public_key:pkix_path_validation(Root, [], [])) =:= ok.

%% The checks of ssl_certificate:validate, and then the user's function, which has the last word as it has in ssl.
verify_fun(Peer, Options) ->
    {UserFun, UserState} = user_fun(Options),
    Verify = fun(Certificate, Event, State) ->
                     case check_event(Certificate, Event, Peer, Options) of
                         handled -> {valid, State};
                         Outcome -> call_user(UserFun, Certificate, Outcome, State, Peer)
                     end
             end,
    {Verify, UserState}.

check_event(_Certificate, {extension, {'Extension', ?EXTENDED_KEY_USAGE, _, Usages}}, #{role := Role}, Options) ->
    Needed = case Role of
                 server -> ?CLIENT_AUTH;
                 client -> ?SERVER_AUTH
             end,
    AllowsAny = maps:get(allow_any_ca_purpose, Options, false) andalso lists:member(?ANY_USAGE, Usages),
    case lists:member(Needed, Usages) orelse AllowsAny of
        true -> handled;
        false -> {bad_cert, invalid_ext_key_usage}
    end;
check_event(Certificate, valid_peer, #{role := client, node := Node}, Options) ->
    case names_server(Certificate, maps:get(server_name_indication, Options, host_of(Node)), Options) of
        true -> valid_peer;
        false -> {bad_cert, hostname_check_failed}
    end;
check_event(_Certificate, Event, _Peer, _Options) -> Event.

names_server(_Certificate, disable, _Options) -> true;
names_server(Certificate, Host, Options) ->
    public_key:pkix_verify_hostname(Certificate, remora_vm_tls:host_ids(Host),
                                    maps:get(customize_hostname_check, Options, [])).

%% check_allowed/1 is stricter than verify_client/3, whose state only inet_tls_dist can fill in.
user_fun(#{verify_fun := {Fun, _} = Given}) ->
    case Fun =:= fun inet_tls_dist:verify_client/3 of
        true -> user_fun(#{});
        false -> Given
    end;
user_fun(#{}) ->
    {fun(_, {bad_cert, _} = Reason, _) -> {fail, Reason};
        (_, {extension, _}, State) -> {unknown, State};
        (Certificate, _Valid, State) -> check_scheme(Certificate, State)
     end, []}.

%% ssl refuses a signature for which it has no scheme, even one that it offers, such as SHA-224 in OTP 25.
check_scheme({'OTPCertificate', _, Algorithm, _}, State) ->
    try ssl_cipher:signature_algorithm_to_scheme(Algorithm) of
        _ -> {valid, State}
    catch error:_ -> {fail, {bad_cert, unsupported_signature}}
    end.

call_user(Fun, Certificate, Event, State, _Peer) when is_function(Fun, 3) -> Fun(Certificate, Event, State);
call_user(Fun, Certificate, Event, State, #{chain := Chain}) ->
    Sent = [Der || Der <- Chain, public_key:pkix_decode_cert(Der, otp) =:= Certificate],
    Fun(Certificate, hd(Sent ++ [public_key:pkix_encode('OTPCertificate', Certificate, otp)]), Event, State).

%% ---- net_kernel:allow/1 ---------------------------------------------------------------------------------------------

%% With an allow list, a caller's host must be an allowed one that its certificate names, or its address if the
%% certificate has that. server_name_indication does not relax this.
check_allowed(#{role := server, chain := [Own | _], node := Node, address := Address}) ->
    {ok, Allowed} = net_kernel:allowed(),
    Host = host_of(Node),
    Names = fun(Id) -> public_key:pkix_verify_hostname(Own, [Id]) end,
    IsListed = lists:any(fun(Entry) -> host_of(remora_text:text(Entry)) =:= Host end, Allowed),
    IsAddress = Host =:= binary_to_list(Address),
    case Allowed =:= [] orelse (IsListed andalso Names({dns_id, Host})) orelse (IsAddress andalso Names({ip, ip(Host)})) of
        true -> ok;
        false -> refuse(["with net_kernel:allow/1 the certificate must be for an allowed host, and for ", Host])
    end;
check_allowed(#{}) -> ok.

host_of(Node) -> unicode:characters_to_list(lists:last(binary:split(Node, <<"@">>))).

ip(Text) ->
    {ok, Address} = inet:parse_address(Text),
    Address.
