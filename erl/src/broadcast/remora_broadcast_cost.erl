%%% @doc The pure core that chooses how a broadcast that waits reaches the members on one node.
%%%
%%% A copy for each member needs no answer, but takes CPU time and bandwidth. One copy for the node
%%% makes the sender wait for a round trip. Which is faster depends on the link, so a probe measures
%%% that.
%%%
%%% A probe can be wrong or old. Copies are therefore confirmed by pings that follow them, and only a
%%% window of them may be unconfirmed. Their backlog would otherwise make a healthy node look hung.
%%% @private
-module(remora_broadcast_cost).

-export([new/0, total/2, choose/5, fits/4, wanted_probe/4, probing/1, probed/4, confirmed/4]).

-export_type([link/0, probe/0, way/0]).

-define(COPY_NS, 2_000). % The two VMs spend at least this much more on a copy than on a local send.
-define(COPY_OVERHEAD_BYTES, 50).
-define(PROBE_BYTES_MAX, 60_000). % A larger message would be sent in fragments.
%% Probes take up a small part of the link's time.
-define(PAUSE_FACTOR, 30).
-define(PAUSE_MIN_MS, 1_000).
-define(PAUSE_MAX_MS, 60_000).
%% The window is what the link carries in about this time. Only recent pings widen it beyond a limit.
-define(WINDOW_NS, 100_000_000).
-define(WINDOW_BYTES_MIN, 65_536).
-define(PROBED_WINDOW_BYTES_MAX, (512 bsl 10)).
-define(RECENT_MS, 1_000).
-define(JITTER_NS, 10_000_000).

-type way() :: copies | queue.
%% A message of `bytes' takes `transfer_ns' more than a round trip.
-type probe() :: #{round_trip_ns := non_neg_integer(), bytes := pos_integer(),
                   transfer_ns := non_neg_integer()}.

-record(link, {probe = none :: probe() | none,
               next_probe_at = running :: integer() | running,
               shown_window = none :: {Bytes :: non_neg_integer(), UntilMs :: integer()} | none}).
-opaque link() :: #link{}.

-spec new() -> link().
new() -> #link{}.

%% @doc The size of all the copies of a message.
-spec total(Members :: pos_integer(), Bytes :: pos_integer()) -> pos_integer().
total(Members, Bytes) -> Members * (Bytes + ?COPY_OVERHEAD_BYTES).

-spec choose(Members :: pos_integer(), Total :: pos_integer(), Unconfirmed :: non_neg_integer(),
             NowMs :: integer(), link()) -> way().
choose(Members, Total, Unconfirmed, Now, Link) ->
    case fits(Total, Unconfirmed, Now, Link) andalso are_copies_faster(Members, Total, Link#link.probe) of
        true -> copies;
        false -> queue
    end.

-spec fits(Total :: pos_integer(), Unconfirmed :: non_neg_integer(), NowMs :: integer(), link()) -> boolean().
fits(Total, Unconfirmed, Now, Link) -> Unconfirmed =:= 0 orelse Unconfirmed + Total =< window(Now, Link).

-spec are_copies_faster(pos_integer(), pos_integer(), probe() | none) -> boolean().
are_copies_faster(Members, Total, Probe) ->
    case covers(Total, Probe) of
        true -> Members * ?COPY_NS + transfer_ns(Total, Probe) < map_get(round_trip_ns, Probe);
        false -> Total =< ?WINDOW_BYTES_MIN
    end.

%% Even the fastest link costs the VM a nanosecond for each byte.
-spec transfer_ns(non_neg_integer(), probe()) -> non_neg_integer().
transfer_ns(Total, #{bytes := Probed, transfer_ns := Transfer}) ->
    max(Total, Total * Transfer div Probed).

%% Jitter hides the bandwidth from a probe that is much smaller than the copies.
-spec covers(pos_integer(), probe() | none) -> boolean().
covers(_, none) -> false;
covers(Total, #{bytes := Probed}) -> min(Total div 2, ?PROBE_BYTES_MAX) =< Probed.

%% Nothing is confirmed during a probe, so few copies disturb it.
-spec window(integer(), link()) -> pos_integer().
window(_, #link{next_probe_at = running}) ->
    ?WINDOW_BYTES_MIN;
window(Now, #link{probe = #{bytes := Probed} = Probe, shown_window = Shown}) ->
    Expected = min(?PROBED_WINDOW_BYTES_MAX, Probed * ?WINDOW_NS div transfer_ns(Probed, Probe)),
    lists:max([?WINDOW_BYTES_MIN, Expected | [Bytes || {Bytes, Until} <- [Shown], Now < Until]]).

%% @doc Copies are watched by their pings, so only the queue needs regular probes. A probe loads a
%% slow link no more than the copies of one broadcast would.
-spec wanted_probe(Members :: pos_integer(), Total :: pos_integer(), NowMs :: integer(), link()) ->
    Bytes :: pos_integer() | none.
wanted_probe(Members, Total, Now, #link{probe = Probe} = Link) ->
    case covers(Total, Probe) of
        true -> repeat_probe(not are_copies_faster(Members, Total, Probe), Now, Link);
        false -> min(Total, ?PROBE_BYTES_MAX)
    end.

-spec repeat_probe(IsWanted :: boolean(), integer(), link()) -> Bytes :: pos_integer() | none.
repeat_probe(true, Now, #link{probe = #{bytes := Bytes}, next_probe_at = At}) when At =< Now -> Bytes;
repeat_probe(_, _, _) -> none.

-spec probing(link()) -> link().
probing(Link) -> Link#link{next_probe_at = running}.

-spec probed(probe(), TookMs :: non_neg_integer(), NowMs :: integer(), link()) -> link().
probed(Probe, Took, Now, Link) ->
    Pause = max(?PAUSE_MIN_MS, min(?PAUSE_FACTOR * Took, ?PAUSE_MAX_MS)),
    Link#link{probe = Probe, next_probe_at = Now + Pause}.

%% @doc A ping behind so many bytes of copies has been answered. A late one asks for a probe.
%% The bytes may have had the time of two pings, and the next ones wait as long for their own.
-spec confirmed(Bytes :: non_neg_integer(), PingNs :: non_neg_integer(), NowMs :: integer(), link()) ->
    {ProbeBytes :: pos_integer() | none, link()}.
confirmed(_, _, _, #link{probe = none} = Link) ->
    {none, Link};
confirmed(Bytes, Ping, Now, #link{probe = #{round_trip_ns := Known} = Probe} = Link) ->
    RoundTrip = min(Known, Ping),
    IsLate = Ping > 2 * (RoundTrip + transfer_ns(Bytes, Probe)) + ?JITTER_NS,
    Window = Bytes * (2 * RoundTrip + ?WINDOW_NS) div max(1, Ping),
    {repeat_probe(IsLate, Now, Link),
     Link#link{probe = Probe#{round_trip_ns := RoundTrip}, shown_window = {Window, Now + ?RECENT_MS}}}.
