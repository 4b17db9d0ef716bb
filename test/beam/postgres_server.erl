%% postgres_server: a suite's PostgreSQL server, which test/support/postgres.py runs. It needs root.
%%
%% The server listens on `port' of 127.0.0.1 and ::1, and on a Unix socket in `dir', where `log' and
%% `data' are too. It offers TLS with a self-signed `certificate' for localhost. The superuser
%% postgres is trusted. The role app has no rights yet, and logs in with SCRAM and `password'.
%% `url' is that role's, with sslmode=verify-full. All texts are strings.
-module(postgres_server).

-export([create/0, remove/1, restart/1, restart_for/2, start_pooler/1, sql/2]).

%% The new server is running.
create() ->
    Dir = string:trim(os:cmd("mktemp -d -p /tmp")),
    Server = #{dir => Dir, port => remora_ct:free_port(), certificate => Dir ++ "/server.crt"},
    _ = call(Server, ["create"]),
    Url = call(Server, ["url"]),
    #{userinfo := "app:" ++ Password} = uri_string:parse(Url),
    Server#{url => Url, password => Password}.

remove(Server) -> call(Server, ["remove"]).

restart(Server) ->
    _ = call(Server, ["stop"]),
    call(Server, ["start"]).

%% Returns `in_time' if the pooler was without the server for this long, and `late' if for longer.
restart_for(Server, Seconds) -> list_to_atom(call(Server, ["restart_for", integer_to_list(Seconds)])).

%% Starts PgBouncer in transaction mode, with the same roles and certificate. Returns its URL.
start_pooler(Server) ->
    Port = integer_to_list(remora_ct:free_port()),
    _ = call(Server, ["start_pooler", Port]),
    call(Server, ["url", Port]).

%% Runs the statements as the superuser, and returns a line for each row. An error fails the case.
sql(Server, Sql) -> call(Server, ["query", unicode:characters_to_binary(Sql)]).

call(#{dir := Dir, port := Port}, Words) ->
    Here = filename:dirname(proplists:get_value(source, module_info(compile))),
    Arguments = [filename:join(Here, "../support/postgres.py"), Dir, integer_to_list(Port) | Words],
    output(open_port({spawn_executable, os:find_executable("python3")},
                     [{args, Arguments}, exit_status]), Words).

output(Launcher, Words) ->
    receive
        {Launcher, {data, Text}} -> Text ++ output(Launcher, Words);
        {Launcher, {exit_status, 0}} -> "";
        {Launcher, {exit_status, _}} -> error({postgres_server, Words})
    end.
