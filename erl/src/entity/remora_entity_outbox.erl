%%% @doc The letters of this VM for one shard, as a pure state machine.
%%%
%%% A letter stays here until its entity has handled it. An owner that closes has acknowledged all
%%% that it delivered, so the rest goes to the next owner, in order. If the channel breaks instead,
%%% nobody knows what was delivered, and only the letters that never left go to the next owner.
%%%
%%% ```
%%%   idle -> connecting -> open <-> paused -> overdue
%%%        <- backoff <-
%%% '''
%%%
%%% The channel is paused while no owner is known, and overdue when there is a new one. It stays
%%% so while the last owner shows signs of life, because its `closed' may be behind other data.
%%% Replies bypass the channel, so the owner is told when a call has ended: for a quick call, in
%%% the answer to the batch that acknowledges it.
%%%
%%% While the channel is open, letters wait only in {@link remora_entity_hold}.
%%% @private
-module(remora_entity_outbox).

-export([new/1, handle/3, count_before/2]).
-export_type([outbox/0, event/0, effect/0, owner/0, outcome/0, mode/0]).

-include("remora_entity.hrl").

-type id() :: integer().
-type owner() :: {node(), Token :: integer()} | none | {failed, Why :: term()}.
%% The sender of a `send' waits until the letter is accepted, and that of a `call' for the reply.
-type mode() :: send | {call, remora_time:deadline() | unknown}.
%% The first two are not final. After `handled' the owner reports an exit of the process, and after
%% `delivered' a caller has to monitor it.
-type outcome() :: queued | handled | kept | {delivered, pid()} | {reply, term()}
                 | {not_delivered | maybe_handled, Why :: term()}.
-type event() :: {submit, #letter{}, mode(), Caller :: pid(), Alias :: reference(),
                  remora_barrier:writes() | none}
               | {answered | abandoned, id()} | {cancel, id(), Alias :: reference()}
               | {owner, owner()} | seal | remora_entity_hold:event()
               | opened | {acks, [{id(), outcome()}]} | closed | {broken, Unsent :: [id()]} | timeout.
-type effect() :: {connect, {node(), Token :: integer()}} | disconnect
                | check_owner % It is answered by `broken' if the last owner has fallen silent.
                | {transmit, {#letter{}, mode()} | {calls_ended, [{term(), id()}]} | release}
                | {await, node(), remora_barrier:writes()}
                | {remind, Ms :: non_neg_integer(), remora_entity_hold:event()}
                | {set_timer, Ms :: pos_integer()} % It replaces the last one.
                | {watch, id(), Caller :: pid()}   % The caller's exit gives `abandoned'.
                | {tell, Alias :: reference(),
                   outcome() | accepted | shard_is_full | shard_is_held | key_is_full}
                %% These were sends, whose senders no longer listen.
                | {dropped, Keys :: [term(), ...], outcome()}.

-define(BACKOFF_MS, 1).
-define(BACKOFF_MAX_MS, 250).
-define(OVERDUE_MS, 400).

-record(item, {
    letter :: #letter{},
    mode :: mode(),
    caller :: pid(),
    alias :: reference(),
    writes :: remora_barrier:writes() | none,
    place :: remora_entity_buffer:place(),
    %% A call that has `ended' keeps its place until it is acknowledged, as it may be on the way.
    stage = unacknowledged :: unacknowledged | ended | queued | handled
}).
-record(outbox, {
    buffer :: remora_entity_buffer:buffer(),
    owner = none :: owner(),
    is_sealed = false :: boolean(),
    channel = idle :: idle | connecting | open | {paused, owner()} | overdue | backoff,
    backoff = ?BACKOFF_MS :: pos_integer(),
    hold = remora_entity_hold:new(node()) :: remora_entity_hold:hold(),
    waiting = #{} :: #{id() => #item{}},
    sent = #{} :: #{id() => #item{}}
}).
-opaque outbox() :: #outbox{}.

-spec new(Size :: pos_integer()) -> outbox().
new(Size) -> #outbox{buffer = remora_entity_buffer:new(Size)}.

%% @doc How many letters that are older than this id still depend on this VM.
-spec count_before(id(), outbox()) -> non_neg_integer().
count_before(Mark, #outbox{waiting = Waiting, sent = Sent, is_sealed = IsSealed}) ->
    Items = maps:to_list(Waiting) ++ maps:to_list(Sent),
    length([Id || {Id, #item{stage = Stage, mode = Mode}} <- Items, Id < Mark,
                  Stage =:= unacknowledged orelse (IsSealed andalso Mode =:= send)]).

-spec handle(event(), NowMs :: integer(), outbox()) -> {[effect()], outbox()}.
handle({submit, _, _, _, Alias, _}, _Now, #outbox{is_sealed = true} = Box) ->
    {[{tell, Alias, remora_entity_error:node_is_stopping()}], Box};
handle({submit, _, _, _, Alias, _}, _Now, #outbox{owner = {failed, Why}} = Box) ->
    {[{tell, Alias, {not_delivered, Why}}], Box};
handle({submit, Letter, Mode, Caller, Alias, Writes}, Now, #outbox{channel = Channel} = Box) ->
    case remora_entity_buffer:reserve(Letter, Now, Box#outbox.buffer) of
        {Place, Buffer} ->
            Item = #item{letter = Letter, mode = Mode, caller = Caller, alias = Alias,
                         writes = Writes, place = Place},
            Effects = [{tell, Alias, accepted} || Mode =:= send],
            submit(Item, Effects, Now, Box#outbox{buffer = Buffer});
        key_is_full -> {[{tell, Alias, key_is_full}], Box};
        shard_is_full when Channel =:= open, map_size(Box#outbox.waiting) > 0 ->
            {[{tell, Alias, shard_is_held}], Box};
        shard_is_full when Channel =:= open; Channel =:= connecting ->
            {[{tell, Alias, shard_is_full}], Box};
        _ -> {[{tell, Alias, {not_delivered, buffer_full}}], Box}
    end;
handle({How, Id}, _Now, Box) when How =:= answered; How =:= abandoned ->
    end_call(Id, How, Box);
handle({cancel, Id, Alias}, _Now, #outbox{waiting = Waiting, owner = Owner} = Before) ->
    Outcome = case Waiting of
                  #{Id := _} -> {not_delivered, {waited_for, Owner}};
                  #{} -> {maybe_handled, timeout}
              end,
    {Effects, Box} = end_call(Id, abandoned, Before),
    {Effects ++ [{tell, Alias, Outcome}], Box};
handle(seal, _Now, #outbox{sent = Sent} = Box) ->
    {[{transmit, release} || map_size(Sent) > 0], Box#outbox{is_sealed = true}};
handle({owner, Owner}, Now, #outbox{channel = {paused, Owner}} = Box) ->
    open(Now, Box#outbox{owner = Owner});
handle({owner, Owner}, _Now, Box) ->
    change_owner(Owner, Box);
handle(opened, Now, #outbox{channel = connecting} = Box) ->
    open(Now, Box);
handle({held_too_long, Id, _, _}, _Now, Box) when not is_map_key(Id, Box#outbox.waiting) ->
    {[], Box};
handle(Event, _Now, #outbox{channel = Channel} = Box)
  when element(1, Event) =:= awaited; element(1, Event) =:= slow_wait;
       element(1, Event) =:= held_too_long ->
    case Channel of
        open -> leave(remora_entity_hold:handle(Event, Box#outbox.hold), Box);
        _ -> {[], Box}
    end;
handle({acks, Acks}, Now, Before) ->
    {Results, Box} = lists:mapfoldl(fun(Ack, Acc) -> acknowledged(Ack, Now, Acc) end, Before, Acks),
    {report_ends([Item || {ended, Item} <- Results])
         ++ [{set_timer, ?OVERDUE_MS} || Box#outbox.channel =:= overdue]
         ++ watch([Item || {pending, Item} <- Results])
         ++ conclude([{Item, Outcome} || {final, Item, Outcome} <- Results]),
     Box};
handle(closed, Now, #outbox{sent = Sent} = Box) ->
    handle({broken, maps:keys(Sent)}, Now, Box);
handle({broken, Unsent}, _Now, #outbox{waiting = Waiting, sent = Sent, backoff = Backoff} = Before) ->
    Returned = maps:from_list([{Id, Item#item{stage = unacknowledged}}
                               || Id <- Unsent, #{Id := #item{stage = Stage} = Item} <- [Sent],
                                  Stage =:= unacknowledged orelse Stage =:= queued]),
    {Failures, Box} = fail(maps:without(maps:keys(Returned), Sent), {maybe_handled, owner_lost},
                           Before#outbox{waiting = maps:merge(Waiting, Returned), sent = #{}}),
    proceed([disconnect, {set_timer, Backoff} | Failures],
            Box#outbox{channel = backoff, backoff = min(2 * Backoff, ?BACKOFF_MAX_MS)});
handle(timeout, _Now, #outbox{channel = overdue} = Box) ->
    {[{set_timer, ?OVERDUE_MS}, check_owner], Box};
handle(timeout, _Now, #outbox{channel = backoff} = Box) ->
    proceed([], Box#outbox{channel = idle});
handle(timeout, _Now, Box) ->
    {[], Box}.

%% ---- The channel -------------------------------------------------------------------------------

change_owner(Owner, #outbox{owner = Owner} = Box) ->
    {[], Box};
change_owner(Owner, #outbox{channel = overdue} = Box) ->
    proceed([], Box#outbox{owner = Owner});
change_owner(none, #outbox{sent = Sent, owner = Last} = Box) when map_size(Sent) > 0 ->
    {[], Box#outbox{owner = none, channel = {paused, Last}}};
change_owner(Owner, #outbox{sent = Sent} = Box) when map_size(Sent) > 0 ->
    proceed([{set_timer, ?OVERDUE_MS}, check_owner], Box#outbox{owner = Owner, channel = overdue});
change_owner(Owner, Box) ->
    proceed([disconnect], Box#outbox{owner = Owner, channel = idle, backoff = ?BACKOFF_MS}).

open(Now, #outbox{owner = {Node, _}, waiting = Waiting, is_sealed = IsSealed} = Before) ->
    Open = Before#outbox{channel = open, waiting = #{}, hold = remora_entity_hold:new(Node)},
    {Effects, Box} = lists:mapfoldl(fun({_, Item}, Acc) -> submit(Item, [], Now, Acc) end, Open,
                                    lists:keysort(1, maps:to_list(Waiting))),
    {lists:append(Effects) ++ [{transmit, release} || IsSealed], Box}.

proceed(Effects, #outbox{owner = {failed, Why}, waiting = Waiting} = Before) ->
    {Failures, Box} = fail(Waiting, {not_delivered, Why}, Before),
    {Effects ++ Failures, Box};
proceed(Effects, #outbox{owner = {_, _} = Owner, channel = idle, waiting = Waiting} = Box)
  when map_size(Waiting) > 0 ->
    {Effects ++ [{connect, Owner}], Box#outbox{channel = connecting}};
proceed(Effects, Box) ->
    {Effects, Box}.

%% ---- Letters -----------------------------------------------------------------------------------

submit(#item{letter = Letter, mode = Mode} = Item, Effects, Now, #outbox{channel = open} = Box) ->
    #item{caller = Caller, writes = Writes} = Item,
    case remora_entity_hold:add(Letter, Mode, Caller, Writes, Now, Box#outbox.hold) of
        pass ->
            {[transmit(Item) | Effects], note_sent(Item, Box)};
        Step ->
            {Kept, Holding} = keep(Item, Effects, Box),
            {Left, After} = leave(Step, Holding),
            {Left ++ Kept, After}
    end;
submit(Item, Effects, _Now, Box) ->
    keep(Item, Effects, Box).

keep(#item{letter = #letter{id = Id}} = Item, Effects, #outbox{waiting = Waiting} = Box) ->
    proceed(Effects ++ watch([Item]), Box#outbox{waiting = Waiting#{Id => Item}}).

%% A call may have ended while it was held.
leave({Effects, Hold}, #outbox{waiting = Waiting, is_sealed = IsSealed} = Box) ->
    Items = [Item || {leave, Id} <- Effects, #{Id := Item} <- [Waiting]],
    {lists:map(fun transmit/1, Items) ++ [{transmit, release} || IsSealed, Items =/= []]
         ++ [Effect || Effect <- Effects, element(1, Effect) =/= leave],
     lists:foldl(fun note_sent/2, Box#outbox{hold = Hold}, Items)}.

transmit(#item{letter = Letter, mode = Mode}) -> {transmit, {Letter, Mode}}.

note_sent(#item{letter = #letter{id = Id}} = Item, #outbox{waiting = Waiting, sent = Sent} = Box) ->
    Box#outbox{waiting = maps:remove(Id, Waiting), sent = Sent#{Id => Item}}.

%% Only a call that takes a while is worth a monitor.
watch(Items) ->
    [{watch, Id, Caller}
     || #item{letter = #letter{id = Id}, mode = {call, _}, caller = Caller} <- Items].

end_call(Id, How, #outbox{waiting = Waiting, sent = Sent} = Box) ->
    case Sent of
        #{Id := #item{stage = unacknowledged} = Item} ->
            {report_ends([Item || How =:= abandoned]),
             Box#outbox{sent = Sent#{Id := Item#item{stage = ended}}}};
        #{Id := #item{stage = ended}} -> {[], Box};
        #{Id := Item} -> {report_ends([Item]), remove(Item, none, Box)};
        #{} when is_map_key(Id, Waiting) -> {[], remove(maps:get(Id, Waiting), none, Box)};
        #{} -> {[], Box}
    end.

report_ends([]) -> [];
report_ends(Items) ->
    [{transmit, {calls_ended, [{Key, Id} || #item{letter = #letter{id = Id, key = Key}} <- Items]}}].

acknowledged({Id, Outcome}, Now, #outbox{sent = Sent} = Box) ->
    case Sent of
        #{Id := Item} -> acknowledged(Outcome, Item, Now, Box#outbox{backoff = ?BACKOFF_MS});
        #{} -> {unknown, Box}
    end.

acknowledged(_Outcome, #item{stage = ended} = Item, _Now, Box) ->
    {{ended, Item}, remove(Item, none, Box)};
acknowledged(Stage, #item{letter = Letter, place = Old} = Item, Now, #outbox{sent = Sent} = Box)
  when Stage =:= queued; Stage =:= handled ->
    {Place, Buffer} =
        case Stage of
            queued -> remora_entity_buffer:move_to_key(Letter, Old, Now, Box#outbox.buffer);
            handled -> {none, remora_entity_buffer:release(Letter, Old, Now, Box#outbox.buffer)}
        end,
    Pending = Item#item{stage = Stage, place = Place},
    {{pending, Item}, Box#outbox{buffer = Buffer, sent = Sent#{Letter#letter.id := Pending}}};
acknowledged(Outcome, Item, Now, Box) ->
    {{final, Item, Outcome}, remove(Item, Now, Box)}.

remove(#item{letter = #letter{id = Id} = Letter, place = Place}, MovedAt, Box) ->
    Box#outbox{buffer = remora_entity_buffer:release(Letter, Place, MovedAt, Box#outbox.buffer),
               waiting = maps:remove(Id, Box#outbox.waiting), sent = maps:remove(Id, Box#outbox.sent)}.

fail(Items, Outcome, Box) ->
    {conclude([{Item, Outcome} || #item{stage = Stage} = Item <- maps:values(Items), Stage =/= ended]),
     maps:fold(fun(_, Item, Acc) -> remove(Item, none, Acc) end, Box, Items)}.

%% A message that an entity has taken is delivered, whatever the entity does next.
conclude(Outcomes) ->
    Told = [{tell, Alias, Outcome} || {#item{mode = {call, _}, alias = Alias}, Outcome} <- Outcomes],
    case [{Letter#letter.key, Outcome}
          || {#item{mode = send, letter = Letter}, {Class, Why} = Outcome} <- Outcomes,
             Class =:= not_delivered orelse Why =:= owner_lost] of
        [] -> Told;
        [{_, First} | _] = Dropped -> [{dropped, [Key || {Key, _} <- Dropped], First} | Told]
    end.
