%% reverse_proxy: forwards to a port of 127.0.0.1, and answers 502 while nothing listens there.
%% It ends with the process that has started it.
-module(reverse_proxy).

-export([start/1, mute/1]).

start(Target) ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {ip, loopback}, {active, false}]),
    {ok, Port} = inet:port(Listener),
    Mutings = counters:new(1, []),
    spawn(fun() -> accept(Listener, Target, Mutings) end),
    #{port => Port, mutings => Mutings}.

%% The open streams of events carry nothing from now on, and stay open. New ones work.
mute(#{mutings := Mutings}) -> counters:add(Mutings, 1, 1).

accept(Listener, Target, Mutings) ->
    case gen_tcp:accept(Listener) of
        {ok, Client} ->
            spawn(fun() -> accept(Listener, Target, Mutings) end),
            serve(Client, Target, Mutings);
        {error, closed} ->
            ok
    end.

serve(Client, Target, Mutings) ->
    case gen_tcp:connect({127, 0, 0, 1}, Target, [binary]) of
        {ok, Server} ->
            ok = inet:setopts(Client, [{active, true}]),
            forward(#{Client => Server, Server => Client}, Mutings, infinity);
        {error, _} ->
            _ = gen_tcp:recv(Client, 0),
            gen_tcp:send(Client, "HTTP/1.1 502 Bad Gateway\r\nContent-Type: text/html\r\n"
                                 "Connection: close\r\n\r\n<h1>No upstream</h1>")
    end.

%% MutedAfter is the number of mutings before the stream began.
forward(Other, Mutings, MutedAfter) ->
    receive
        {tcp, From, <<"GET /events", _/binary>> = Request} ->
            _ = gen_tcp:send(maps:get(From, Other), Request),
            forward(Other, Mutings, counters:get(Mutings, 1));
        {tcp, From, Data} ->
            IsMuted = counters:get(Mutings, 1) > MutedAfter,
            _ = IsMuted orelse gen_tcp:send(maps:get(From, Other), Data),
            forward(Other, Mutings, MutedAfter);
        {tcp_closed, _} ->
            ok
    end.
