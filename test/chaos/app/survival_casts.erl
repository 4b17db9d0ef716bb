%% Numbered casts from this VM to each other one.
-module(survival_casts).

-export([start/0, cast_bulk/1, run/2]).

-define(PERIOD_MS, 200).
-define(BULK_BYTES, 10_000).

%% The second cast of a pair has the best chance to overtake.
start() -> comparison_load:every_peer(?PERIOD_MS, fun(Vm) -> cast(Vm, <<>>), cast(Vm, <<>>) end).

%% Casts as fast as it may, until the traffic stops.
cast_bulk(Vm) ->
    case comparison_load:is_running() of
        true -> cast(Vm, <<0:?BULK_BYTES/unit:8>>), cast_bulk(Vm);
        false -> ok
    end.

cast(Vm, Data) ->
    Cast = fun(Id) -> comparison_api:cast(Vm, ?MODULE, run, [Id, Data]) end,
    comparison_load:recorded(cast, #{node => Vm}, Cast).

%% Each cast has its own process, so only their beginnings are in order. With one scheduler, a new
%% process gets its rank before the next one runs.
run(Id, _Data) ->
    Rank = erlang:unique_integer([monotonic]),
    chaos_log:history(cast_ran, #{id => Id, rank => Rank}).
