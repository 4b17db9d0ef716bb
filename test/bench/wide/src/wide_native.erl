%% The rows' work through native code. The programs are those of ../native.
-module(wide_native).
-export([call/1, blocking_call/1, server_call/1]).

-type input() :: wide_table:input().
-type work() :: wide_table:work().
-type program() :: service | c_api | relinked | plain_ei | port.

-define(TIMEOUT_MS, 60_000).

-spec call(input()) -> work().
call(#{payload := Payload}) ->
    {Constructor, Value} = wide_payloads:value(Payload),
    gleam_call(atom_to_binary(Constructor), Value).

-spec blocking_call(input()) -> work().
blocking_call(#{payload := Payload}) -> gleam_call(<<"on_pool">>, wide_payloads:bare(Payload)).

-spec server_call(program()) -> wide_table:prepare().
server_call(Program) ->
    fun(#{payload := Payload}) ->
        Value = wide_payloads:bare(Payload),
        Server = wide_vm:once({?MODULE, Program}, fun() -> start(Program) end),
        fun() -> true = is_integer(gen_server:call(Server, Value, ?TIMEOUT_MS)) end
    end.

gleam_call(Function, Value) ->
    Service = service(),
    fun() -> {ok, _} = remora@native:call_unchecked(Service, <<"wide">>, Function, {Value}) end.

service() ->
    Service = remora@native:new(<<"wide">>, list_to_binary(path(service))),
    Start = fun() -> {ok, _} = remora@native:start(Service) end,
    _ = wide_vm:once(?MODULE, fun() -> wide_vm:kept(node(), Start) end),
    remora@native:with_call_timeout(Service, ?TIMEOUT_MS).

start(service) ->
    _ = service(),
    {server, remora_native:node(wide)};
start(port) ->
    Options = [{packet, 4}, binary],
    spawn(fun() -> own_port(open_port({spawn_executable, path(plain_ei)}, Options)) end);
start(Program) ->
    Node = lists:concat([Program, "@127.0.0.1"]),
    Options = [{args, [atom_to_list(Program), Node]}, {line, 1_000},
               {env, [{"REMORA_COOKIE", atom_to_list(erlang:get_cookie())}]}],
    wide_vm:kept(node(), fun() ->
        Port = open_port({spawn_executable, path(Program)}, [exit_status | Options]),
        receive {Port, Said} -> {data, {eol, "ready"}} = Said end,
        {server, list_to_atom(Node)}
    end).

own_port(Port) ->
    receive
        {Port, {data, Bytes}} ->
            {[alias | Alias], _} = Reply = binary_to_term(Bytes),
            Alias ! Reply;
        Call ->
            port_command(Port, term_to_iovec(Call))
    end,
    own_port(Port).

path(Program) -> filename:join(os:getenv("BENCH_WIDE_PROGRAMS"), lists:concat(["wide_", Program])).
