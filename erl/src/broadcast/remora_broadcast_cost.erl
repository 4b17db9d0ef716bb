%%% @doc The pure core that chooses how a broadcast that waits reaches the members on one node.
%%%
%%% A copy for each member needs no answer, but takes CPU time and bandwidth. One copy for the node
%%% makes the sender wait for a round trip. Which is faster depends on the link, so it is measured.
%%% @private
-module(remora_broadcast_cost).

-export([choose/3, probe_bytes/3, covers/3, update/3]).

-export_type([estimate/0, way/0]).

-define(COPY_NS, 2_000). % The two VMs spend at least this much more on a copy than on a local send.
-define(COPY_OVERHEAD_BYTES, 50).
-define(UNMEASURED_BYTES_MAX, 65_536).
-define(PROBE_BYTES_MAX, 60_000). % A larger message would be sent in fragments.

-type way() :: copies | queue.
%% A message of `bytes' takes `transfer_ns' more than a round trip.
-type estimate() :: #{round_trip_ns := non_neg_integer(), bytes := pos_integer(),
                      transfer_ns := non_neg_integer()}
                  | unknown.

-spec choose(Members :: pos_integer(), Bytes :: pos_integer(), estimate()) -> way().
choose(Members, Bytes, Estimate) ->
    Total = total(Members, Bytes),
    AreCopiesFaster =
        case covers(Members, Bytes, Estimate) of
            true ->
                #{round_trip_ns := RoundTrip, bytes := Probed, transfer_ns := Transfer} = Estimate,
                %% Even the fastest link costs the VM a nanosecond for each byte.
                Members * ?COPY_NS + max(Total, Total * Transfer div Probed) < RoundTrip;
            false ->
                Total =< ?UNMEASURED_BYTES_MAX
        end,
    case AreCopiesFaster of
        true -> copies;
        false -> queue
    end.

%% @doc Jitter hides the bandwidth from a probe that is much smaller than the copies.
-spec covers(Members :: pos_integer(), Bytes :: pos_integer(), estimate()) -> boolean().
covers(_, _, unknown) -> false;
covers(Members, Bytes, #{bytes := Probed}) ->
    min(total(Members, Bytes) div 2, ?PROBE_BYTES_MAX) =< Probed.

%% @doc A probe loads a slow link no more than the copies of one broadcast would.
-spec probe_bytes(Members :: pos_integer(), Bytes :: pos_integer(), estimate()) -> pos_integer().
probe_bytes(Members, Bytes, Estimate) ->
    case covers(Members, Bytes, Estimate) of
        true -> maps:get(bytes, Estimate);
        false -> min(total(Members, Bytes), ?PROBE_BYTES_MAX)
    end.

%% @doc A probe waits behind the copies, so while they are sent only a better result is evidence.
-spec update(Measured :: estimate(), InUse :: way(), estimate()) -> estimate().
update(#{bytes := Bytes} = Measured, copies, #{bytes := Bytes} = Before) ->
    maps:merge_with(fun(_, New, Old) -> min(New, Old) end, Measured, Before);
update(#{round_trip_ns := New} = Measured, copies, #{round_trip_ns := Old}) ->
    Measured#{round_trip_ns := min(New, Old)};
update(Measured, _, _) ->
    Measured.

-spec total(pos_integer(), pos_integer()) -> pos_integer().
total(Members, Bytes) -> Members * (Bytes + ?COPY_OVERHEAD_BYTES).
