%% broadcast_link_SUITE: the way that a default broadcast takes on near, distant and narrow links. The
%% verdicts poll until the link has been measured.
-module(broadcast_link_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 60_000).

cases() -> [follows_the_link, hung_node_holds_few_senders, costs].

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
        Await(one_copy, 1_000, 200_000)
    end),
    with_link(Config, fun(Near, Link, Pids) ->
        slow_link:set(Link, #{delay_ms => 10, bytes_per_ms => 200}),
        ?assertEqual(one_copy, rcall(Near, ?MODULE, way, [Pids, 1_000])),
        [wait_until(fun() -> rcall(Near, ?MODULE, way, [lists:sublist(Pids, Members), Bytes]) =:= Way end, ?WAIT)
         || {Way, Members, Bytes} <- [{one_copy, 100, 500}, {copies, 17, 10}]]
    end).

%% Only the first sender waits for space, and the order survives the change to the queue and back.
hung_node_holds_few_senders(Config) ->
    Far = #{node := Node} = peer(1, Config),
    with_link(Config, fun(Near, Link, All) ->
        Pids = lists:sublist(All, 20),
        IsStalled = fun() -> rcall(Near, remora_broadcast_gauge, is_stalled, [Node]) end,
        slow_link:set(Link, #{delay_ms => 50}),
        wait_until(fun() -> rcall(Near, ?MODULE, way, [Pids, 10_000]) =:= copies end, ?WAIT),
        remora_ct:freeze(Far),
        slow_link:set(Link, #{bytes_per_ms => 2_000}),
        Send = fun(N) -> {ok, 20} = remora_broadcast:send(g, {ok, Pids}, {N, <<0:80_000>>}, #{}) end,
        try
            remora_ct:run(Near, fun() -> lists:foreach(Send, lists:seq(1, 300)) end, ?WAIT),
            ?assert(IsStalled())
        after
            slow_link:set(Link, #{}),
            remora_ct:thaw(Far)
        end,
        Last = fun(Pid) -> element(2, process_info(Pid, dictionary)) end,
        wait_until(fun() -> run(Far, fun() -> lists:usort(lists:map(Last, Pids)) end) =:= [[{last, 300}]] end, ?WAIT),
        wait_until(fun() -> not IsStalled() end, ?WAIT)
    end).

costs(_) ->
    Link = fun(Ms, TransferMs) -> #{round_trip_ns => round(Ms * 1.0e6), bytes => 60_000,
                                    transfer_ns => round(TransferMs * 1.0e6)} end,
    [?assertEqual({Case, Way}, {Case, remora_broadcast_cost:choose(Members, Bytes, Estimate)})
     || {Way, Members, Bytes, Estimate} = Case <-
            [{copies, 17, 100, unknown}, {queue, 1_000, 100, unknown},
             {queue, 100, 100, Link(0.1, 0)}, {copies, 1_000, 1_000, Link(20, 0)},
             {queue, 20_000, 10, Link(20, 0)}, {queue, 17, 10_000_000, Link(20, 0)},
             {queue, 100, 1_000, Link(20, 50)}, {copies, 17, 100, Link(20, 50)},
             {queue, 1_000, 1_000, (Link(20, 0))#{bytes := 1_000}}]],
    ?assertEqual(Link(20, 1), remora_broadcast_cost:update(Link(500, 1), copies, Link(20, 2))),
    ?assertEqual(Link(500, 1), remora_broadcast_cost:update(Link(500, 1), queue, Link(20, 2))).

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
