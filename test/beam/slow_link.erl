%% slow_link: connects two VMs through a proxy with a latency and a bandwidth. The near VM has an epmd
%% of its own, in which the far VM's name leads to the proxy.
-module(slow_link).
-export([start/2, set/2]).

start(#{node := Node, port := Port}, EpmdPort) ->
    Caller = self(),
    Link = spawn_link(fun() ->
        Shape = ets:new(shape, [public]),
        {ok, Listener} = gen_tcp:listen(0, [{ip, loopback} | options()]),
        {ok, Own} = inet:port(Listener),
        register_name(hd(string:split(atom_to_binary(Node), "@")), Own, EpmdPort),
        Caller ! {self(), Shape},
        accept(Listener, Port, Shape)
    end),
    receive {Link, Shape} -> set(Shape, #{}), Shape end.

%% Shape may have `delay_ms' for each direction, and `bytes_per_ms', of which 0 stops the link.
set(Link, Shape) -> ets:insert(Link, {shape, maps:merge(#{delay_ms => 0, bytes_per_ms => 1 bsl 30}, Shape)}).

options() -> [binary, {active, false}, {nodelay, true}, {buffer, 1 bsl 20}].

register_name(Name, Port, EpmdPort) ->
    {ok, Epmd} = gen_tcp:connect({127, 0, 0, 1}, EpmdPort, options()),
    Request = <<$x, Port:16, $M, 0, 6:16, 5:16, (byte_size(Name)):16, Name/binary, 0:16>>,
    ok = gen_tcp:send(Epmd, <<(byte_size(Request)):16, Request/binary>>),
    {ok, <<_, 0, _/binary>>} = gen_tcp:recv(Epmd, 0).

accept(Listener, Port, Shape) ->
    {ok, Near} = gen_tcp:accept(Listener),
    {ok, Far} = gen_tcp:connect({127, 0, 0, 1}, Port, options()),
    [spawn_link(fun() -> read(From, spawn_link(fun() -> write(To) end), Shape, 0) end)
     || {From, To} <- [{Near, Far}, {Far, Near}]],
    accept(Listener, Port, Shape).

%% Debt is the number of bytes for which no time has passed yet.
read(Socket, Writer, Shape, Debt) ->
    case gen_tcp:recv(Socket, 0) of
        {ok, Bytes} ->
            #{delay_ms := Delay, bytes_per_ms := Rate} = await_rate(Shape),
            timer:sleep((Debt + byte_size(Bytes)) div Rate),
            Writer ! {erlang:monotonic_time(millisecond) + Delay, Bytes},
            read(Socket, Writer, Shape, (Debt + byte_size(Bytes)) rem Rate);
        {error, _} ->
            Writer ! closed
    end.

await_rate(Shape) ->
    case ets:lookup_element(Shape, shape, 2) of
        #{bytes_per_ms := 0} ->
            timer:sleep(10),
            await_rate(Shape);
        Moving ->
            Moving
    end.

write(Socket) ->
    receive
        {At, Bytes} ->
            timer:sleep(max(0, At - erlang:monotonic_time(millisecond))),
            _ = gen_tcp:send(Socket, Bytes),
            write(Socket);
        closed ->
            gen_tcp:close(Socket)
    end.
