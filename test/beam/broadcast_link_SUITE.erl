%% broadcast_link_SUITE: the way that a default broadcast takes on near, distant and narrow links. The
%% verdicts poll until the link has been measured.
-module(broadcast_link_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 60_000).

cases() -> [follows_the_link, copies_leave_no_long_backlog, hung_node_holds_few_senders, costs, windows].

peers() -> shim_ct:peers(?MODULE, 1).

follows_the_link(Config) ->
    with_link(Config, fun(Near, Link, Pids) ->
        Await = fun(Way, Members, Bytes) ->
                        Some = lists:sublist(Pids, Members),
                        wait_until(fun() -> rcall(Near, ?MODULE, way, [Some, Bytes]) =:= Way end, ?WAIT)
                end,
        Await(one_copy, 1_000, 1_000),
        slow_link:set(Link, #{delay_ms => 50}),
        [Await(copies, Members, Bytes) || {Members, Bytes} <- [{17, 10}, {1_000, 10}, {1_000, 1_000}]],
        Await(one_copy, 1_000, 200_000),
        slow_link:set(Link, #{delay_ms => 50, bytes_per_ms => 200}),
        wait_until(fun() -> lists:usort([rcall(Near, ?MODULE, way, [lists:sublist(Pids, 50), 1_000])
                                         || _ <- lists:seq(1, 5)]) =:= [one_copy] end, ?WAIT)
    end),
    with_link(Config, fun(Near, Link, Pids) ->
        slow_link:set(Link, #{delay_ms => 10, bytes_per_ms => 200}),
        ?assertEqual(one_copy, rcall(Near, ?MODULE, way, [Pids, 1_000])),
        [wait_until(fun() -> rcall(Near, ?MODULE, way, [lists:sublist(Pids, Members), Bytes]) =:= Way end, ?WAIT)
         || {Way, Members, Bytes} <- [{one_copy, 100, 500}, {copies, 17, 10}]]
    end).

%% The copies of this burst would fill the link for seconds, and the node would count as hung.
copies_leave_no_long_backlog(Config) ->
    with_link(Config, fun(Near, Link, All) ->
        slow_link:set(Link, #{delay_ms => 1, bytes_per_ms => 1_250}),
        Pids = lists:sublist(All, 50),
        Send = fun(N) ->
                       {ok, 50} = remora_broadcast:send(g, {ok, Pids}, {N, <<0:1_000/unit:8>>}, #{}),
                       [Pid ! {N + 1, direct} || Pid <- Pids]
               end,
        remora_ct:run(Near, fun() -> lists:foreach(Send, lists:seq(1, 200, 2)) end, ?WAIT),
        await_last(peer(1, Config), Pids, 200)
    end).

%% Only the first sender waits for space, and the order survives the change to the queue and back.
hung_node_holds_few_senders(Config) ->
    Far = #{node := Node} = peer(1, Config),
    with_link(Config, fun(Near, Link, All) ->
        Pids = lists:sublist(All, 1),
        IsStalled = fun() -> rcall(Near, remora_broadcast_gauge, is_stalled, [Node]) end,
        remora_ct:freeze(Far),
        slow_link:set(Link, #{bytes_per_ms => 2_000}),
        Send = fun(N) -> {ok, 1} = remora_broadcast:send(g, {ok, Pids}, {N, <<0:200_000/unit:8>>}, #{}) end,
        try
            remora_ct:run(Near, fun() -> lists:foreach(Send, lists:seq(1, 300)) end, ?WAIT),
            ?assert(IsStalled())
        after
            slow_link:set(Link, #{}),
            remora_ct:thaw(Far)
        end,
        await_last(Far, Pids, 300),
        wait_until(fun() -> not IsStalled() end, ?WAIT)
    end).

costs(_) ->
    [?assertEqual({Case, Way}, {Case, choose(Members, Bytes, 0, Link)})
     || {Way, Members, Bytes, Link} = Case <-
            [{copies, 17, 100, remora_broadcast_cost:new()}, {queue, 1_000, 100, remora_broadcast_cost:new()},
             {queue, 100, 100, link(0.1, 0)}, {copies, 1_000, 1_000, link(20, 0)},
             {queue, 20_000, 10, link(20, 0)}, {queue, 17, 10_000_000, link(20, 0)},
             {queue, 100, 1_000, link(20, 50)}, {copies, 17, 100, link(20, 50)}]],
    Wanted = fun(Now, Link) -> remora_broadcast_cost:wanted_probe(100, 100_000, Now, Link) end,
    ?assertEqual([60_000, none, 60_000, none], [Wanted(0, remora_broadcast_cost:new()), Wanted(0, link(20, 50)),
                                                Wanted(5_000, link(20, 50)), Wanted(5_000, link(20, 0))]).

windows(_) ->
    Ways = fun(Link) -> [choose(17, 100, Unconfirmed, Link) || Unconfirmed <- [60_000, 500_000, 5_000_000]] end,
    Confirm = fun(PingMs, Now) -> remora_broadcast_cost:confirmed(1_000_000, PingMs * 1_000_000, Now, link(20, 0)) end,
    ?assertEqual([copies, queue, queue], Ways(remora_broadcast_cost:new())),
    ?assertEqual([copies, queue, queue], Ways(link(20, 50))),
    ?assertEqual([copies, copies, queue], Ways(link(20, 0))),
    ?assertEqual([copies, queue, queue], Ways(remora_broadcast_cost:probing(link(20, 0)))),
    ?assertEqual([copies, copies, copies], Ways(element(2, Confirm(21, 0)))),
    ?assertEqual([copies, copies, queue], Ways(element(2, Confirm(21, -5_000)))),
    ?assertEqual([copies, copies, queue], Ways(element(2, Confirm(800, 0)))),
    ?assertEqual([none, none, 60_000], [element(1, Confirm(Ms, Now)) || {Ms, Now} <- [{21, 5_000}, {800, 0}, {800, 5_000}]]).

link(RoundTripMs, TransferMs) ->
    Probe = #{round_trip_ns => round(RoundTripMs * 1.0e6), bytes => 60_000, transfer_ns => round(TransferMs * 1.0e6)},
    remora_broadcast_cost:probed(Probe, 100, 0, remora_broadcast_cost:new()).

choose(Members, Bytes, Unconfirmed, Link) ->
    remora_broadcast_cost:choose(Members, remora_broadcast_cost:total(Members, Bytes), Unconfirmed, 0, Link).

with_link(Config, Test) ->
    Far = peer(1, Config),
    Epmd = remora_ct:start_epmd(maps:get(dir, remora_ct:opts(Config))),
    Near = shim_ct:start_vm(Config, "near", (shim_ct:peer_opts(?MODULE))#{epmd_port => maps:get(port, Epmd)}),
    try
        Link = slow_link:start(Far, maps:get(port, Epmd)),
        {ok, _} = shim_ct:start(Near, #{visibility => hidden}),
        connect(Near, Far),
        Test(Near, Link, run(Far, fun() -> [spawn(?MODULE, member, []) || _ <- lists:seq(1, 1_000)] end))
    after
        remora_ct:stop(Near),
        remora_ct:stop(Epmd)
    end.

await_last(Vm, Pids, Number) ->
    Last = fun(Pid) -> {dictionary, [{last, N}]} = process_info(Pid, dictionary), N end,
    wait_until(fun() -> run(Vm, fun() -> catch lists:usort(lists:map(Last, Pids)) end) =:= [Number] end, ?WAIT).

%% It exits unless the numbers come in order.
member() ->
    receive
        {N, _} -> true = N - 1 =:= case put(last, N) of undefined -> 0; Last -> Last end;
        _ -> ok
    end,
    member().

%% The server hears of every broadcast that is queued.
way(Pids, Bytes) ->
    Caller = self(),
    {Sender, Monitor} = spawn_monitor(fun() ->
        erlang:trace(self(), true, [send, {tracer, Caller}]),
        {ok, _} = remora_broadcast:send(g, {ok, Pids}, <<0:Bytes/unit:8>>, #{})
    end),
    receive {'DOWN', Monitor, _, _, Reason} -> normal = Reason end,
    Delivered = erlang:trace_delivered(Sender),
    receive {trace_delivered, _, Delivered} -> ok end,
    receive {trace, Sender, send, {'$gen_cast', {send, _, _, _}}, _} -> one_copy
    after 0 -> copies
    end.
