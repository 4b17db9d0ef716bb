%%% @doc Decides when the entities of a closing shard have nothing left to do, as a pure state machine.
%%%
%%% A closing shard delivers no new letters, and drains its entities. But one of them may be calling another, which would then
%%% wait until the call times out. So when a round of draining takes long, the letters of entities are let through, and their
%%% receivers are drained in a further round. Each round holds them back twice as long as the last, so the rounds end.
%%% @private
-module(remora_entity_closing).

-export([new/1, handle/2]).
-export_type([closing/0, event/0, effect/0]).

-include("remora_entity.hrl").

-type event() :: {arrived, remora_entity_inbox:arrival()} | {delivered_to, pid()}
               | {is_slow, HoldMs :: pos_integer()}
               | drained. % The drain has ended, and no entity is starting or stopping.
-type effect() :: {drain, [pid()], HoldMs :: pos_integer()} % It is answered by `drained', and by `is_slow' after that time.
                | {dispatch, remora_entity_inbox:arrival()} | finish.

-define(FIRST_HOLD_MS, 5).

-record(closing, {
    hold :: pos_integer(),
    held = [] :: [remora_entity_inbox:arrival()] | passing,
    receivers = #{} :: #{pid() => []}
}).
-opaque closing() :: #closing{}.

-spec new(Entities :: [pid()]) -> {[effect()], closing()}.
new(Entities) -> {[{drain, Entities, ?FIRST_HOLD_MS}], #closing{hold = ?FIRST_HOLD_MS}}.

%% A letter that is dropped here is not acknowledged, so its sender keeps it for the next owner.
-spec handle(event(), closing()) -> {[effect()], closing()}.
handle({arrived, {_, #letter{is_from_entity = false}}}, Closing) -> {[], Closing};
handle({arrived, Arrival}, #closing{held = passing} = Closing) -> {[{dispatch, Arrival}], Closing};
handle({arrived, Arrival}, #closing{held = Held} = Closing) -> {[], Closing#closing{held = [Arrival | Held]}};
handle({delivered_to, Pid}, #closing{receivers = Receivers} = Closing) -> {[], Closing#closing{receivers = Receivers#{Pid => []}}};
handle({is_slow, Hold}, #closing{hold = Hold, held = Held} = Closing) when is_list(Held) ->
    {[{dispatch, Arrival} || Arrival <- lists:reverse(Held)], Closing#closing{held = passing}};
handle({is_slow, _OfEarlierRound}, Closing) -> {[], Closing};
handle(drained, #closing{receivers = Receivers} = Closing) when map_size(Receivers) =:= 0 -> {[finish], Closing};
handle(drained, #closing{hold = Hold, held = Held, receivers = Receivers}) ->
    {[{drain, maps:keys(Receivers), 2 * Hold}], #closing{hold = 2 * Hold, held = case Held of passing -> []; _ -> Held end}}.
