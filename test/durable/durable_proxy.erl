%% Stands between a pool and the database, and counts the logins. When it is `down', it closes each
%% connection at once. When it is `closing', it does so at a query, as PgBouncer without its server.
%% `forget' makes the open connections silent, as a NAT gateway does, and new ones work.
-module(durable_proxy).

-export([start/2, set/2, logins/1]).

-spec start(string(), inet:port_number()) -> {pid(), inet:port_number()}.
start(Host, Port) ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {ip, loopback}, {active, false}, {backlog, 128}]),
    Proxy = spawn(fun() ->
                          Self = self(),
                          spawn_link(fun() -> accept(Listener, Self) end),
                          loop({Host, Port}, open, #{}, 0)
                  end),
    ok = gen_tcp:controlling_process(Listener, Proxy),
    {ok, Own} = inet:port(Listener),
    {Proxy, Own}.

-spec set(pid(), open | closing | down | forget) -> ok.
set(Proxy, Mode) -> gen_server:call(Proxy, Mode).

-spec logins(pid()) -> non_neg_integer().
logins(Proxy) -> gen_server:call(Proxy, logins).

accept(Listener, Proxy) ->
    {ok, Client} = gen_tcp:accept(Listener),
    ok = gen_tcp:controlling_process(Client, Proxy),
    Proxy ! {accepted, Client},
    accept(Listener, Proxy).

loop({Host, Port} = Target, Mode, Peers, Logins) ->
    receive
        {'$gen_call', From, logins} ->
            gen_server:reply(From, Logins),
            loop(Target, Mode, Peers, Logins);
        {'$gen_call', From, forget} ->
            gen_server:reply(From, ok),
            loop(Target, Mode, #{}, Logins);
        {'$gen_call', From, New} ->
            [close(Socket, Peers) || New =:= down, Socket <- maps:keys(Peers)],
            gen_server:reply(From, ok),
            loop(Target, New, Peers, Logins);
        {accepted, Client} when Mode =:= down ->
            ok = gen_tcp:close(Client),
            loop(Target, Mode, Peers, Logins + 1);
        {accepted, Client} ->
            {ok, Server} = gen_tcp:connect(Host, Port, [binary, {nodelay, true}]),
            _ = inet:setopts(Client, [{active, true}, {nodelay, true}]),
            loop(Target, Mode, Peers#{Client => Server, Server => Client}, Logins + 1);
        Event when not is_map_key(element(2, Event), Peers) ->
            loop(Target, Mode, Peers, Logins);
        {tcp, Socket, <<$P, _/binary>>} when Mode =:= closing ->
            close(Socket, Peers),
            loop(Target, Mode, Peers, Logins);
        {tcp, Socket, Data} ->
            _ = gen_tcp:send(map_get(Socket, Peers), Data),
            loop(Target, Mode, Peers, Logins);
        {tcp_closed, Socket} ->
            close(Socket, Peers),
            loop(Target, Mode, Peers, Logins)
    end.

close(Socket, Peers) -> lists:foreach(fun gen_tcp:close/1, [Socket, map_get(Socket, Peers)]).
