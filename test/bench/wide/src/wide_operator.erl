%% The rows' work through the commands and HTTP, and with OTP's erl_call.
-module(wide_operator).
-export([ping/1, call/1, registered/1, status/1, groups/1, scope/1, http/1, healthz/1]).
-export([erl_call/1]).
%% erl_call runs these, because its arguments cannot be binaries.
-export([group_members/1, scope_names/0]).

-type input() :: wide_table:input().
-type work() :: wide_table:work().

%% ---- Commands -----------------------------------------------------------------------------------

-spec ping(input()) -> work().
ping(_) ->
    remora([ping, node()]).

-spec call(input()) -> work().
call(_) ->
    remora([call, node(), erlang, node]).

-spec registered(input()) -> work().
registered(Input) ->
    wide_fixtures:names(Input),
    remora([registered, companion()]).

-spec status(input()) -> work().
status(Input) ->
    wide_fixtures:names(Input),
    remora([status, companion()]).

-spec groups(input()) -> work().
groups(Input) ->
    Group = binary_to_list(wide_fixtures:group(subjects, Input)),
    remora([groups, companion(), "<<\"" ++ Group ++ "\">>"]).

-spec scope(input()) -> work().
scope(Input) ->
    wide_fixtures:scope_keys(Input),
    remora([scope, companion(), devices]).

-spec erl_call(Apply :: string()) -> wide_table:prepare().
erl_call(Apply) ->
    fun(_) ->
        Program = filename:join([code:root_dir(), "bin", "erl_call"]),
        command(Program, ["-R", "-name", node(), "-c", erlang:get_cookie(), "-a", Apply])
    end.

-spec group_members(pos_integer()) -> {ok, [pid()]}.
group_members(Count) ->
    {ok, _} = remora_groups:members(wide_fixtures:group(subjects, #{members => Count})).

-spec scope_names() -> {ok, list()}.
scope_names() -> {ok, _} = remora_scope:names(devices, <<>>).

companion() ->
    {ok, Name} = remora@cluster:companion(),
    binary_to_list(Name).

remora(Words) -> command(remora_ct:remora_program(), Words).

%% Linux counts the CPU time of an ended process in ticks of 10 ms, so these rounds are longer.
command(Program, Words) ->
    Options = [{args, [lists:concat([Word]) || Word <- Words]},
               {env, [{"REMORA_COOKIE", atom_to_list(erlang:get_cookie())}]},
               binary, exit_status, stderr_to_stdout],
    #{op => fun() ->
                Port = open_port({spawn_executable, Program}, Options),
                {0, _} = remora_ct:command_output(Port, [])
            end,
      longer => 3}.

%% ---- HTTP ---------------------------------------------------------------------------------------

-spec http(input()) -> work().
http(#{path := Path} = Input) ->
    wide_fixtures:names(Input),
    Port = wide_vm:setting(http_port),
    Request = ["GET ", Path, " HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n"],
    fun() ->
        {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
        ok = gen_tcp:send(Socket, Request),
        {ok, <<"HTTP/1.1 200", _/binary>>} = gen_tcp:recv(Socket, 0),
        read_to_end(Socket)
    end.

-spec healthz(input()) -> work().
healthz(Input) ->
    http(Input#{path := "/healthz"}).

read_to_end(Socket) ->
    case gen_tcp:recv(Socket, 0) of
        {ok, _} -> read_to_end(Socket);
        {error, closed} -> gen_tcp:close(Socket)
    end.
