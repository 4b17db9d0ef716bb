%% slow_proxy: a slow link to a port of 127.0.0.1. It ends with the process that has started it.
-module(slow_proxy).

-export([start/2]).

%% Returns its port. A connection is silent for `delay' ms, and then carries `rate' bytes in each ms.
%% The delay may be `infinity', or a function that is called for each connection.
start(Target, How) ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {ip, loopback}, {active, false}, {recbuf, 65_536}]),
    spawn(fun() -> accept(Listener, Target, maps:merge(#{delay => 0, rate => 1_000_000}, How)) end),
    {ok, Port} = inet:port(Listener),
    Port.

accept(Listener, Target, #{delay := Delay, rate := Rate} = How) ->
    case gen_tcp:accept(Listener) of
        {ok, Client} ->
            spawn(fun() -> accept(Listener, Target, How) end),
            serve(Client, Target, Delay, Rate);
        {error, closed} ->
            ok
    end.

serve(Client, Target, Delay, Rate) when is_function(Delay) ->
    serve(Client, Target, Delay(), Rate);
serve(Client, Target, infinity, Rate) ->
    element(1, gen_tcp:recv(Client, 0)) =:= ok andalso serve(Client, Target, infinity, Rate);
serve(Client, Target, Delay, Rate) ->
    timer:sleep(Delay),
    Options = [binary, {active, false}, {recbuf, 65_536}],
    {ok, Server} = gen_tcp:connect({127, 0, 0, 1}, Target, Options),
    spawn(fun() -> copy(Server, Client, Rate) end),
    copy(Client, Server, Rate).

copy(From, To, Rate) ->
    case gen_tcp:recv(From, 0) of
        {ok, Data} ->
            timer:sleep(byte_size(Data) div Rate),
            _ = gen_tcp:send(To, Data),
            copy(From, To, Rate);
        {error, _} ->
            gen_tcp:close(To)
    end.
