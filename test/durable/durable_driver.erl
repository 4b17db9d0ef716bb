%% A query function with a pool of ten connections. It speaks PostgreSQL's extended query protocol
%% itself, because Debian's p1_pgsql hangs after an error or a lost connection.
-module(durable_driver).

-export([start/2]).

-define(CONNECTIONS, 10).

-spec start(binary(), inet:port_number()) ->
    fun((binary(), [binary()]) -> {ok, [binary()]} | {error, binary()}).
start(Host, Port) ->
    Server = {binary_to_list(Host), Port},
    Pool = spawn(fun() -> pool(lists:duplicate(?CONNECTIONS, none), queue:new(), Server) end),
    fun(Sql, Parameters) ->
            Alias = alias([reply]),
            Pool ! {query, {Alias, Sql, Parameters}},
            receive {Alias, Result} -> Result end
    end.

%% As in a real pool, a query can outlive the process that made it.
pool(Idle, Waiting, Server) ->
    case {Idle, queue:out(Waiting)} of
        {[Connection | Others], {{value, Query}, Rest}} ->
            Pool = self(),
            spawn(fun() -> Pool ! {idle, run(Connection, Query, Server, Pool)} end),
            pool(Others, Rest, Server);
        _ ->
            receive
                {query, Query} -> pool(Idle, queue:in(Query, Waiting), Server);
                {idle, Connection} -> pool([Connection | Idle], Waiting, Server)
            end
    end.

run(Known, {Alias, Sql, Parameters}, Server, Pool) ->
    try
        Socket = case Known of none -> connect(Server, Pool); _ -> Known end,
        Values = [[<<(byte_size(Value)):32>>, Value] || Value <- Parameters],
        ok = gen_tcp:send(Socket, [$P, sized([0, Sql, 0, <<0:16>>]),
                                   $B, sized([0, 0, <<0:16, (length(Values)):16>>, Values, <<0:16>>]),
                                   $E, sized([0, <<0:32>>]),
                                   $S, sized([])]),
        Result = read(Socket, <<>>, {ok, []}),
        Alias ! {Alias, Result},
        case is_read_only(Result) of
            true -> gen_tcp:close(Socket), none;
            false -> Socket
        end
    catch error:{badmatch, Reason} ->
        Alias ! {Alias, {error, iolist_to_binary(io_lib:format("~0p", [Reason]))}},
        none
    end.

is_read_only({error, Fields}) -> binary:match(Fields, <<" C25006 ">>) =/= nomatch;
is_read_only({ok, _}) -> false.

connect({Host, Port}, Owner) ->
    {ok, Socket} = gen_tcp:connect(Host, Port, [binary, {active, false}, {nodelay, true}, {buffer, 65_536}]),
    ok = gen_tcp:send(Socket, sized([<<3:16, 0:16>>, "user", 0, "postgres", 0, 0])),
    {ok, []} = read(Socket, <<>>, {ok, []}),
    ok = gen_tcp:controlling_process(Socket, Owner),
    Socket.

sized(Body) -> [<<(iolist_size(Body) + 4):32>>, Body].

read(Socket, <<Type, Size:32, Body:(Size - 4)/binary, Rest/binary>>, Result) ->
    case {Type, Body, Result} of
        {$D, <<1:16, _:32, Text/binary>>, {ok, Rows}} -> read(Socket, Rest, {ok, [Text | Rows]});
        {$E, _, _} -> read(Socket, Rest, {error, binary:replace(Body, <<0>>, <<" ">>, [global])});
        {$Z, _, {ok, Rows}} -> {ok, lists:reverse(Rows)};
        {$Z, _, Error} -> Error;
        _ -> read(Socket, Rest, Result)
    end;
read(Socket, Buffer, Result) ->
    {ok, More} = gen_tcp:recv(Socket, 0),
    read(Socket, <<Buffer/binary, More/binary>>, Result).
