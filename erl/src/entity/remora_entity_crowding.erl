%%% @doc How other work keeps a process from its queue, and what the mode `queue' lends it for that
%%% reason, as a pure data structure.
%%%
%%% A process that sends itself the steps of a job is never idle, so it takes no offer. It gets one
%%% cast behind a step, or all the calls that come next, whose callers would hear of an exit.
%%% No call may overtake a cast, because both may be of one sender.
%%% @private
-module(remora_entity_crowding).

-export([new/0, is_crowded/1, is_due/1, need/2, note/3]).
-export_type([crowding/0, event/0]).

-include("remora_entity.hrl").

-type event() ::
    overtaken % The process has begun other work instead of a routed message.
  | lent | taken | idle
  | {finished, routed | other, Ms :: non_neg_integer()}
  | caught_up. % Nothing waits.

-record(crowding, {
    %% The process has taken no offer since then. The first other work after a loan may be the lent
    %% message itself, so the next message is `due' only after the second.
    turn = none :: {SinceMs :: integer(), served | passed_over | due} | none,
    %% Other work has had this much more time than the queue, also if its steps leave short gaps.
    %% Lent messages look like other work, so nothing counts from a loan until the next offer.
    lead_ms = 0 :: non_neg_integer() | after_loan
}).
-opaque crowding() :: #crowding{}.

-spec new() -> crowding().
new() -> #crowding{}.

-spec is_crowded(crowding()) -> boolean().
is_crowded(#crowding{turn = Turn}) -> Turn =/= none.

-spec is_due(crowding()) -> boolean().
is_due(#crowding{turn = {_, due}}) -> true;
is_due(#crowding{}) -> false.

-spec need(Next :: #entry{}, crowding()) -> remora_entity_loan:need().
need(#entry{mode = {call, _}}, #crowding{turn = {_, _}, lead_ms = Lead})
  when is_integer(Lead), Lead >= ?ENDLESS_MS -> calls;
need(#entry{mode = {call, _}}, #crowding{turn = {_, due}}) -> calls;
need(#entry{}, #crowding{turn = {_, due}}) -> turn;
need(#entry{}, #crowding{}) -> none.

-spec note(event(), NowMs :: integer(), crowding()) -> crowding().
note(overtaken, Now, #crowding{turn = Turn} = Crowding) ->
    Crowding#crowding{turn = pass_over(Turn, Now)};
note(lent, _Now, #crowding{turn = {Since, _}}) ->
    #crowding{turn = {Since, served}, lead_ms = after_loan};
note(Event, _Now, #crowding{lead_ms = after_loan}) when Event =:= taken; Event =:= idle ->
    new();
note(Event, _Now, #crowding{lead_ms = Lead}) when Event =:= taken; Event =:= idle ->
    #crowding{lead_ms = Lead};
note({finished, other, Ms}, _Now, #crowding{lead_ms = Lead} = Crowding) when is_integer(Lead) ->
    Crowding#crowding{lead_ms = min(Lead + Ms, 2 * ?ENDLESS_MS)};
note({finished, routed, Ms}, _Now, #crowding{lead_ms = Lead} = Crowding) when is_integer(Lead) ->
    Crowding#crowding{lead_ms = max(Lead - Ms, 0)};
note(caught_up, _Now, #crowding{turn = Turn}) ->
    #crowding{turn = Turn};
note(_Event, _Now, Crowding) ->
    Crowding.

pass_over(none, Now) -> {Now, passed_over};
pass_over({Since, served}, _Now) -> {Since, passed_over};
pass_over({Since, _}, Now) when Now - Since < ?ENDLESS_MS -> {Since, passed_over};
pass_over({Since, _}, _Now) -> {Since, due}.
