%% authority: certificates of a test's own, made by openssl, and OTP's option file that names them. Each certificate is for
%% this machine's addresses unless it says otherwise; OTP wants an address as DNS, others as IP.
-module(authority).
-export([new/1, issue/3, certify/3, revoke/2, revoked/1, optfile/3]).
-export_type([certificate/0]).

-type authority() :: #{dir := file:filename(), conf := file:filename()}.
-type certificate() :: #{certfile := file:filename(), keyfile := file:filename(), cacertfile := file:filename()}.

-define(HERE, "DNS.1=127.0.0.1\nDNS.2=localhost\nIP.1=127.0.0.1\nIP.2=::1\n").

new(Dir) ->
    ok = filelib:ensure_path(Dir),
    Conf = filename:join(Dir, "ca.conf"),
    ok = file:write_file(Conf,
        ["[ca]\ndefault_ca=here\n[any]\ncommonName=supplied\n[here]\ndatabase=", Dir, "/index\nnew_certs_dir=", Dir,
         "\ncertificate=", Dir, "/ca.pem\nprivate_key=", Dir, "/ca.key\nserial=", Dir, "/serial\ncrlnumber=", Dir,
         "/crlnumber\ndefault_md=sha256\ndefault_crl_days=30\ndefault_days=30\npolicy=any\nunique_subject=no\n"]),
    [ok = file:write_file(filename:join(Dir, File), Text)
     || {File, Text} <- [{"index", ""}, {"serial", "01\n"}, {"crlnumber", "01\n"}]],
    openssl(["req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=", filename:basename(Dir),
             " -keyout ", Dir, "/ca.key -out ", Dir, "/ca.pem"]),
    #{dir => Dir, conf => Conf}.

%% names: lines of a subjectAltName; more: other options of `openssl ca', as -enddate. The files of an earlier one of that
%% name are replaced, each by one rename.
-spec issue(authority(), string(), #{names => string(), more => string()}) -> certificate().
issue(#{dir := Dir, conf := Conf}, Name, Opts) ->
    At = filename:join(Dir, Name),
    ok = file:write_file(At ++ ".ext", ["subjectAltName=@names\n[names]\n", maps:get(names, Opts, ?HERE)]),
    openssl(["req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=", Name, " -keyout ", At, ".newkey -out ", At, ".csr"]),
    openssl(["ca -batch -notext -config ", Conf, " -extfile ", At, ".ext -in ", At, ".csr -out ", At, ".new ", maps:get(more, Opts, "")]),
    ok = file:rename(At ++ ".newkey", At ++ ".key"),
    ok = file:rename(At ++ ".new", At ++ ".pem"),
    #{certfile => At ++ ".pem", keyfile => At ++ ".key", cacertfile => filename:join(Dir, "ca.pem")}.

%% Another certificate for the subject and key of a CA, as PEM. It is a root if the CA is its own issuer.
certify(#{dir := Dir}, #{dir := IssuerDir, conf := Conf}, Dates) ->
    At = filename:join(Dir, "again"),
    ok = file:write_file(At ++ ".ext", "basicConstraints=critical,CA:true\nsubjectKeyIdentifier=hash\n"),
    openssl(["req -new -key ", Dir, "/ca.key -subj /CN=", filename:basename(Dir), " -out ", At, ".csr"]),
    openssl(["ca -batch -notext -config ", Conf, " -extfile ", At, ".ext -in ", At, ".csr -out ", At, ".pem ",
             [" -selfsign " || Dir =:= IssuerDir], Dates]),
    {ok, Pem} = file:read_file(At ++ ".pem"),
    Pem.

revoke(#{conf := Conf}, #{certfile := File}) -> openssl(["ca -config ", Conf, " -revoke ", File]).

%% The list of those, as it is now.
revoked(#{dir := Dir, conf := Conf}) ->
    File = filename:join(Dir, "crl.pem"),
    openssl(["ca -gencrl -config ", Conf, " -out ", File, ".new"]),
    ok = file:rename(File ++ ".new", File),
    File.

openssl(Words) ->
    Command = lists:flatten(["openssl ", Words, " 2>&1 && echo done"]),
    Said = os:cmd(Command),
    lists:suffix("done\n", Said) orelse error({openssl, Command, Said}),
    ok.

%% OTP 27 and 29 have roots of their own (in_otp.sh): they get copies, and their names for them.
optfile(Release, Certificate, More) ->
    Dir = filename:dirname(maps:get(certfile, Certificate)),
    {Place, Seen} = place(Release, Dir),
    ok = filelib:ensure_path(Place),
    Files = [{Key, copied(File, Place, Seen)} || {Key, File} <- maps:to_list(Certificate)],
    Options = More ++ Files ++ [{verify, verify_peer}],
    Name = lists:concat(["dist", erlang:unique_integer([positive]), ".conf"]),
    Text = io_lib:format("~p.~n", [[{server, [{fail_if_no_peer_cert, true} | Options]}, {client, Options}]]),
    ok = file:write_file(filename:join(Place, Name), Text),
    filename:join(Seen, Name).

place(?OTP_RELEASE, Dir) -> {Dir, Dir};
place(Release, Dir) ->
    Seen = filename:join(remora_ct:tmp_path("authority"), filename:basename(Dir)),
    {remora_ct:outside(Release, Seen), Seen}.

copied(File, Place, Seen) ->
    Target = filename:join(Place, filename:basename(File)),
    Target =:= File orelse ({ok, _} = file:copy(File, Target)),
    filename:join(Seen, filename:basename(File)).
