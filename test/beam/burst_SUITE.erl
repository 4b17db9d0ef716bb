%% burst_SUITE: a node with the default limits answers a burst in full, and returns the memory afterwards.
-module(burst_SUITE).
-include("suite.hrl").

-define(MIB, 1048576).

cases() -> [large_answers_all_arrive, memory_is_returned].

peers() -> [#{modules => [?MODULE]}, #{modules => [?MODULE]}].

nut_opts(_) -> #{}.

%% Together they are larger than the outbox may be.
large_answers_all_arrive(Config) ->
    only_remora(Config, fun(Node, Caller, _) ->
        Sizes = rcall(Caller, ?MODULE, call_at_once, [400, Node, zeros, [?MIB]]),
        ?assertEqual(lists:duplicate(400, ?MIB), Sizes)
    end).

memory_is_returned(Config) ->
    only_remora(Config, fun(Node, Watcher, Sender) ->
        Resident = fun() -> maps:get(resident_bytes, rcall(Watcher, erpc, call, [Node, remora, metrics, []])) end,
        wait_until(fun() -> Resident() < 32 * ?MIB end, 30_000),
        Idle = Resident(),
        _ = rcall(Sender, ?MODULE, call_at_once, [100, Node, zeros, [?MIB]]),
        ok = rcall(Sender, ?MODULE, send_large_and_deep, [Node]),
        {Ms, _} = elapsed(fun() -> wait_until(fun() -> Resident() < Idle + 16 * ?MIB end, 30_000) end),
        ct:pal("within 16 MiB of idle after ~b ms", [Ms])
    end).

only_remora(Config, Test) ->
    case {remora_ct:nut_kind(), remora_ct:peers(Config)} of
        {remora, [First, Second]} -> Test(maps:get(node, nut(Config)), First, Second);
        {beam, _} -> {skip, "only remora has calc:zeros/1"}
    end.

call_at_once(Count, Node, Function, Arguments) ->
    Call = fun() -> exit(byte_size(erpc:call(Node, calc, Function, Arguments))) end,
    [receive {'DOWN', Ref, process, _, Size} -> Size end || {_, Ref} <- [spawn_monitor(Call) || _ <- lists:seq(1, Count)]].

%% The deepest of them are more than the node accepts, so it may close the connection.
send_large_and_deep(Node) ->
    Nested = fun(Depth) -> lists:foldl(fun(_, Inner) -> {Inner, x} end, x, lists:seq(1, Depth)) end,
    [catch gen_server:call({echo, Node}, Term, 20_000)
     || Term <- [binary:copy(<<0>>, 48 * ?MIB), lists:seq(1, 3_000_000), Nested(1_000), Nested(100_000), Nested(3_000_000)]],
    ok.
