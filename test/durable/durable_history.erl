%% Lets a memory store lose its latest commits, as a database does in a failover.
-module(durable_history).

-export([memory_of/1, save/1, restore/2]).

memory_of({memory, Memory}) -> Memory.

save(Memory) -> transact(Memory, fun(State) -> State end).

%% The clock continues. So do the claims, as a sequence does in PostgreSQL.
restore(Memory, {state, SavedTables, Tickets, _}) ->
    transact(Memory, fun({state, Tables, _, ClockOffset}) ->
                         Restore = fun(Kind, Saved) -> with_claims_of(maps:get(Kind, Tables), Saved) end,
                         {state, maps:map(Restore, SavedTables), Tickets, ClockOffset}
                     end),
    nil.

with_claims_of({table, _, _, _, _, Claims, _, _, _}, Saved) -> setelement(6, Saved, Claims).

transact({memory, Subject}, Change) ->
    Caller = self(),
    gleam@erlang@process:send(Subject, fun(State) -> Caller ! {?MODULE, State}, Change(State) end),
    receive {?MODULE, Before} -> Before end.
