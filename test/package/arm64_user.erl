%% arm64_user: what the user of arm64.sh does. The programs of the release are in /srv.
-module(arm64_user).
-export([start/0]).

start() ->
    "aarch64" ++ _ = erlang:system_info(system_architecture),
    process_flag(trap_exit, true),
    {error, {binary, {not_executable, _}} = Refused} = remora:start_link(),
    {match, _} = re:run(remora_error:format(Refused), "remora/install"),

    ok = inets:start(),
    {ok, _} = inets:start(httpd, [{port, 8000}, {server_name, "localhost"}, {server_root, "/srv"}, {document_root, "/srv"}]),
    ok = remora_install:main(["http://127.0.0.1:8000"]),

    {ok, _} = remora:start_link(#{start_timeout => 60_000, call_timeout => 60_000}),
    Self = self(),
    ok = remora_registry:register(<<"printer">>, Self),
    Self = global:whereis_name(<<"printer">>),
    ok = remora_groups:join(workers, Self),
    pong = net_adm:ping('app_remora@127.0.0.1'),
    ok = remora:stop().
