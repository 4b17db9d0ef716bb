%%% @doc Measures the link to one node for {@link remora_broadcast_cost}, when a broadcast asks for
%%% it. It lives as long as the connection, and sends nothing while there are no broadcasts.
%%% @private
-module(remora_broadcast_gauge).

-export([choose/3, is_stalled/1, set_stalled/1]).
-export([create_table/0, start_link/1, remove/1]).
%% This is spawned.
-export([init/1]).

-define(PINGS, 3).
-define(PAUSE_FACTOR, 30). % Measurements take up a small part of the link's time.
-define(PAUSE_MIN_MS, 1_000).
-define(PAUSE_MAX_MS, 60_000).
-define(NOBODY, remora_broadcast_probe). % No process has this name.

-record(link, {node :: node(),
               gauge :: pid(),
               estimate = unknown :: remora_broadcast_cost:estimate(),
               due_at :: integer() | measuring,
               is_stalled = false :: boolean()}).

%% @doc `no_gauge' asks the caller to have one started.
-spec choose(node(), Members :: pos_integer(), Bytes :: pos_integer()) ->
    {remora_broadcast_cost:way(), has_gauge | no_gauge}.
choose(Node, Members, Bytes) ->
    case lookup(Node) of
        [#link{estimate = Estimate, due_at = DueAt} = Link] ->
            Way = remora_broadcast_cost:choose(Members, Bytes, Estimate),
            IsDue = DueAt =/= measuring andalso
                (DueAt =< now_ms() orelse not remora_broadcast_cost:covers(Members, Bytes, Estimate)),
            ProbeBytes = remora_broadcast_cost:probe_bytes(Members, Bytes, Estimate),
            _ = IsDue andalso request(Link, {measure, ProbeBytes, Way}, []),
            {Way, has_gauge};
        [] ->
            {remora_broadcast_cost:choose(Members, Bytes, unknown), no_gauge}
    end.

%% @doc A sender has waited in vain for the connection, and the node has not answered since.
-spec is_stalled(node()) -> boolean().
is_stalled(Node) -> lists:any(fun(Link) -> Link#link.is_stalled end, lookup(Node)).

-spec set_stalled(node()) -> ok.
set_stalled(Node) ->
    Request = fun(Link) -> request(Link, await_answer, [{#link.is_stalled, true}]) end,
    lists:foreach(Request, lookup(Node)).

-spec request(#link{}, term(), [{pos_integer(), term()}]) -> ok.
request(#link{node = Node, gauge = Gauge}, Request, Changes) ->
    try ets:update_element(?MODULE, Node, [{#link.due_at, measuring} | Changes]) of
        _ -> Gauge ! Request, ok
    catch error:badarg -> ok % remora has stopped.
    end.

-spec lookup(node()) -> [#link{}].
lookup(Node) ->
    try ets:lookup(?MODULE, Node)
    catch error:badarg -> []
    end.

%% @doc The caller alone starts and removes gauges.
-spec create_table() -> ok.
create_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {keypos, #link.node}, {read_concurrency, true}]),
    ok.

%% @doc It does nothing if the node has a gauge or no connection.
-spec start_link(node()) -> ok.
start_link(Node) ->
    case not ets:member(?MODULE, Node) andalso lists:member(Node, nodes(connected)) of
        true ->
            %% Its own wait for a scheduler would count as latency.
            Gauge = spawn_opt(?MODULE, init, [Node], [link, {priority, high}]),
            true = ets:insert(?MODULE, #link{node = Node, gauge = Gauge, due_at = now_ms()}),
            ok;
        false ->
            ok
    end.

-spec remove(Gauge :: pid()) -> ok.
remove(Gauge) ->
    Nodes = [Node || #link{node = Node, gauge = Pid} <- ets:tab2list(?MODULE), Pid =:= Gauge],
    lists:foreach(fun(Node) -> ets:delete(?MODULE, Node) end, Nodes).

-spec init(node()) -> no_return().
init(Node) ->
    true = monitor_node(Node, true),
    loop(Node, unknown).

-spec loop(node(), remora_broadcast_cost:estimate()) -> no_return().
loop(Node, Before) ->
    {Estimate, PauseMs} =
        receive
            {measure, Bytes, InUse} ->
                {Us, Measured} = timer:tc(fun() -> measure(Node, Bytes) end),
                {remora_broadcast_cost:update(Measured, InUse, Before),
                 max(?PAUSE_MIN_MS, min(?PAUSE_FACTOR * Us div 1_000, ?PAUSE_MAX_MS))};
            await_answer ->
                _ = ping(Node, <<>>),
                {Before, 0};
            {nodedown, Node} ->
                exit(shutdown)
        end,
    flush_requests(),
    true = ets:update_element(?MODULE, Node, [{#link.estimate, Estimate}, {#link.is_stalled, false},
                                              {#link.due_at, now_ms() + PauseMs}]),
    loop(Node, Estimate).

-spec flush_requests() -> ok.
flush_requests() ->
    receive
        {measure, _, _} -> flush_requests();
        await_answer -> flush_requests()
    after 0 -> ok
    end.

%% The first large ping also opens TCP's window.
-spec measure(node(), pos_integer()) -> remora_broadcast_cost:estimate().
measure(Node, Bytes) ->
    Fastest = fun(Payload) -> lists:min([ping(Node, Payload) || _ <- lists:seq(1, ?PINGS)]) end,
    RoundTrip = Fastest(<<>>),
    #{round_trip_ns => RoundTrip, bytes => Bytes,
      transfer_ns => max(0, Fastest(<<0:Bytes/unit:8>>) - RoundTrip)}.

%% The other node answers a monitor as it reads it, so this needs no process or code there.
-spec ping(node(), binary()) -> Nanoseconds :: non_neg_integer().
ping(Node, Payload) ->
    Start = erlang:monotonic_time(nanosecond),
    ok =:= erlang:send({?NOBODY, Node}, Payload, [noconnect]) orelse exit(shutdown),
    Monitor = monitor(process, {?NOBODY, Node}),
    receive
        {'DOWN', Monitor, process, _, noproc} -> erlang:monotonic_time(nanosecond) - Start;
        {'DOWN', Monitor, process, _, _} -> exit(shutdown)
    end.

-spec now_ms() -> integer().
now_ms() -> erlang:monotonic_time(millisecond).
