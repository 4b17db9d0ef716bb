%%% @doc Sends the probes and pings of {@link remora_broadcast_cost} to one node, and keeps the result
%%% where callers read it. It lives as long as the connection, and is silent without broadcasts.
%%% @private
-module(remora_broadcast_gauge).

-export([is_missing/1, choose/3, has_room/2, note_copies/3, has_answered/2, is_stalled/1, set_stalled/1]).
-export([create_table/0, start_link/1, remove/1]).
%% This is spawned.
-export([init/1]).

-define(PINGS, 3).
-define(NOBODY, remora_broadcast_probe). % No process has this name.

-record(row, {node :: node(),
              gauge :: pid(),
              link = remora_broadcast_cost:new() :: remora_broadcast_cost:link(),
              unconfirmed = 0 :: non_neg_integer(), % These are bytes of copies.
              answered_at = none :: integer() | none,
              is_probe_wanted = false :: boolean(),
              is_stalled = false :: boolean()}).

%% @doc Whether the node has a connection but no gauge.
-spec is_missing(node()) -> boolean().
is_missing(Node) -> lookup(Node) =:= [] andalso lists:member(Node, nodes(connected)).

-spec choose(node(), Members :: pos_integer(), Bytes :: pos_integer()) -> remora_broadcast_cost:way().
choose(Node, Members, Bytes) ->
    case lookup(Node) of
        [#row{link = Link, unconfirmed = Unconfirmed} = Row] ->
            {Total, Now} = {remora_broadcast_cost:total(Members, Bytes), now_ms()},
            _ = want_probe(Members, Total, Now, Row),
            remora_broadcast_cost:choose(Members, Total, Unconfirmed, Now, Link);
        [] ->
            queue
    end.

%% @doc Whether so many more bytes fit into the window. That needs only the smallest probe.
-spec has_room(node(), Bytes :: pos_integer()) -> boolean().
has_room(Node, Bytes) ->
    Fits = fun(#row{link = Link, unconfirmed = Unconfirmed} = Row) ->
                   Now = now_ms(),
                   _ = want_probe(1, 1, Now, Row),
                   remora_broadcast_cost:fits(Bytes, Unconfirmed, Now, Link)
           end,
    lists:all(Fits, lookup(Node)).

-spec want_probe(pos_integer(), pos_integer(), integer(), #row{}) -> true | ok.
want_probe(Members, Total, Now, #row{link = Link} = Row) ->
    Probe = remora_broadcast_cost:wanted_probe(Members, Total, Now, Link),
    Probe =:= none orelse Row#row.is_probe_wanted orelse request(Row, #row.is_probe_wanted, {probe, Probe}).

%% @doc Call it after sending them, so that the ping follows.
-spec note_copies(node(), Members :: pos_integer(), Bytes :: pos_integer()) -> ok.
note_copies(Node, Members, Bytes) ->
    Total = remora_broadcast_cost:total(Members, Bytes),
    try
        _ = ets:update_counter(?MODULE, Node, {#row.unconfirmed, Total}) > Total
            orelse (ets:lookup_element(?MODULE, Node, #row.gauge) ! confirm),
        ok
    catch error:badarg -> ok % The connection is lost, or remora has stopped.
    end.

-spec has_answered(node(), WithinMs :: pos_integer()) -> boolean().
has_answered(Node, Ms) ->
    lists:any(fun(#row{answered_at = At}) -> At =/= none andalso now_ms() - At < Ms end, lookup(Node)).

%% @doc A sender has waited in vain for the connection, and the node has not answered since.
-spec is_stalled(node()) -> boolean().
is_stalled(Node) -> lists:any(fun(Row) -> Row#row.is_stalled end, lookup(Node)).

-spec set_stalled(node()) -> ok.
set_stalled(Node) -> lists:foreach(fun(Row) -> request(Row, #row.is_stalled, confirm) end, lookup(Node)).

-spec request(#row{}, Flag :: pos_integer(), term()) -> ok.
request(#row{node = Node, gauge = Gauge}, Flag, Request) ->
    try ets:update_element(?MODULE, Node, {Flag, true}) of
        _ -> Gauge ! Request, ok
    catch error:badarg -> ok
    end.

-spec lookup(node()) -> [#row{}].
lookup(Node) ->
    try ets:lookup(?MODULE, Node)
    catch error:badarg -> []
    end.

%% @doc The caller alone starts and removes gauges.
-spec create_table() -> ok.
create_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {keypos, #row.node}]),
    ok.

%% @doc Several callers may have found the gauge missing.
-spec start_link(node()) -> ok.
start_link(Node) ->
    case is_missing(Node) of
        true ->
            %% Its own wait for a scheduler would count as latency.
            Gauge = spawn_opt(?MODULE, init, [Node], [link, {priority, high}]),
            true = ets:insert(?MODULE, #row{node = Node, gauge = Gauge}),
            ok;
        false ->
            ok
    end.

-spec remove(Gauge :: pid()) -> ok.
remove(Gauge) ->
    Nodes = [Node || #row{node = Node, gauge = Pid} <- ets:tab2list(?MODULE), Pid =:= Gauge],
    lists:foreach(fun(Node) -> ets:delete(?MODULE, Node) end, Nodes).

-spec init(node()) -> no_return().
init(Node) ->
    true = monitor_node(Node, true),
    loop(Node, remora_broadcast_cost:new()).

-spec loop(node(), remora_broadcast_cost:link()) -> no_return().
loop(Node, Link) ->
    receive
        {probe, Bytes} -> loop(Node, probe(Node, Bytes, Link));
        confirm -> loop(Node, confirm(Node, Link));
        {nodedown, Node} -> exit(shutdown)
    end.

-spec confirm(node(), remora_broadcast_cost:link()) -> remora_broadcast_cost:link().
confirm(Node, Before) ->
    flush_confirms(),
    Bytes = ets:lookup_element(?MODULE, Node, #row.unconfirmed),
    Ping = ping(Node, <<>>),
    {Probe, Link} = remora_broadcast_cost:confirmed(Bytes, Ping, now_ms(), Before),
    true = ets:update_element(?MODULE, Node, [{#row.link, Link}, {#row.is_stalled, false}]),
    _ = ets:update_counter(?MODULE, Node, {#row.unconfirmed, -Bytes}) =:= 0 orelse (self() ! confirm),
    case Probe of
        none -> Link;
        _ -> probe(Node, Probe, Link)
    end.

-spec probe(node(), pos_integer(), remora_broadcast_cost:link()) -> remora_broadcast_cost:link().
probe(Node, Bytes, Before) ->
    true = ets:update_element(?MODULE, Node, {#row.link, remora_broadcast_cost:probing(Before)}),
    _ = ping(Node, <<>>), % This one waits for the backlog, which is no cost of the probe.
    {Us, Probe} = timer:tc(fun() -> measure(Node, Bytes) end),
    Link = remora_broadcast_cost:probed(Probe, Us div 1_000, now_ms(), Before),
    flush_probes(),
    true = ets:update_element(?MODULE, Node, [{#row.link, Link}, {#row.is_probe_wanted, false}]),
    Link.

-spec flush_confirms() -> ok.
flush_confirms() -> receive confirm -> flush_confirms() after 0 -> ok end.

-spec flush_probes() -> ok.
flush_probes() -> receive {probe, _} -> flush_probes() after 0 -> ok end.

%% The first large ping also opens TCP's window.
-spec measure(node(), pos_integer()) -> remora_broadcast_cost:probe().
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
        {'DOWN', Monitor, process, _, noproc} ->
            true = ets:update_element(?MODULE, Node, {#row.answered_at, now_ms()}),
            erlang:monotonic_time(nanosecond) - Start;
        {'DOWN', Monitor, process, _, _} ->
            exit(shutdown)
    end.

-spec now_ms() -> integer().
now_ms() -> erlang:monotonic_time(millisecond).
