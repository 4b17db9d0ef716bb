%%% @doc The clock for leases. Unlike `erlang:monotonic_time/1', it counts the time that the machine is suspended, and unlike the
%%% wall clock, nobody can set it.
%%%
%%% Linux has such a clock in a file, but that is too slow for every check of a lease. The wall clock moves away from
%%% the monotonic one in a suspend, so the file is read only when that has happened.
%%% @private
-module(remora_lease_clock).

-export([now/1]).

-define(LEAD, 1). % This slot has the lead of this clock over the monotonic one, in ms.
-define(WALL_LEAD, 2). % This one has the lead of the wall clock at that time, or 0 before the first call.
-define(JUMP_MIN_MS, 50).
-define(READING_MAX_MS, 10).

-spec now(millisecond | microsecond) -> integer().
now(Unit) -> erlang:convert_time_unit(lead(), millisecond, Unit) + erlang:monotonic_time(Unit).

lead() ->
    Slots = slots(),
    Monotonic = erlang:monotonic_time(millisecond),
    WallLead = os:system_time(millisecond) - Monotonic,
    case atomics:get(Slots, ?WALL_LEAD) of
        Known when abs(WallLead - Known) < ?JUMP_MIN_MS ->
            atomics:get(Slots, ?LEAD);
        Known ->
            %% A pause of the VM between the two readings looks like a jump.
            case erlang:monotonic_time(millisecond) - Monotonic < ?READING_MAX_MS of
                true -> note_jump(Known, WallLead, Monotonic, Slots);
                false -> lead()
            end
    end.

note_jump(Known, WallLead, Monotonic, Slots) ->
    Lead = case remora_os:uptime() of
               {ok, Uptime} -> Uptime - Monotonic;
               error when Known =:= 0 -> 0;
               % Without the file, every step forward may have been a suspend.
               error -> atomics:get(Slots, ?LEAD) + max(0, WallLead - Known)
           end,
    atomics:put(Slots, ?LEAD, Lead),
    atomics:put(Slots, ?WALL_LEAD, WallLead),
    Lead.

slots() ->
    case persistent_term:get(?MODULE, none) of
        none ->
            Slots = atomics:new(2, []),
            persistent_term:put(?MODULE, Slots),
            Slots;
        Slots ->
            Slots
    end.
