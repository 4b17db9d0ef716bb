%%% @doc The letters of this VM for one shard, as a pure state machine: events go in, effects come out.
%%%
%%% A letter stays here until the owner acknowledges it. An owner that closes has acknowledged all that it delivered, so the rest
%%% goes to the next owner, in order. If the channel breaks instead, nobody knows what was delivered, and nothing is sent twice.
%%%
%%%   idle -> connecting -> open -> overdue     The shard has a new owner, and the old one has not closed yet.
%%%        <- backoff <-
%%% @private
-module(remora_entity_outbox).

-export([new/1, handle/2, count_before/2]).
-export_type([outbox/0, event/0, effect/0, owner/0, outcome/0, sender/0]).

-include("remora_entity.hrl").

-type owner() :: {node(), Token :: integer()} | none | {failed, Why :: term()}.
%% The sender of a `send' waits until the letter is accepted, and that of a `call' until it is delivered.
-type sender() :: {send | call, Alias :: reference()}.
-type outcome() :: {delivered, pid()} | {not_delivered | maybe_handled, Why :: term()}.
-type event() :: {submit, #letter{}, sender()} | {cancel, Id :: integer(), Alias :: reference()} | {owner, owner()} | seal
               | opened | {acks, [{Id :: integer(), outcome()}]} | closed | broken | timeout.
-type effect() :: {connect, {node(), Token :: integer()}} | disconnect | {transmit, #letter{}}
                | {set_timer, Ms :: pos_integer()} % It replaces the last one, and is answered by `timeout'.
                | {tell, Alias :: reference(), outcome() | accepted | congested}
                | {dropped, Count :: pos_integer(), outcome()}. % These were sends, whose senders no longer listen.

-define(BACKOFF_MS, 1).
-define(BACKOFF_MAX_MS, 250).
-define(OVERDUE_MS, 400).

-record(outbox, {
    size :: pos_integer(),
    owner = none :: owner(),
    is_sealed = false :: boolean(),
    channel = idle :: idle | connecting | open | overdue | backoff,
    backoff = ?BACKOFF_MS :: pos_integer(),
    waiting = #{} :: #{integer() => {#letter{}, sender()}},
    %% A cancelled letter counts against the size until it is acknowledged, because it may still be queued on the way.
    sent = #{} :: #{integer() => {#letter{}, sender()} | cancelled}
}).
-opaque outbox() :: #outbox{}.

-spec new(Size :: pos_integer()) -> outbox().
new(Size) -> #outbox{size = Size}.

%% @doc How many letters that are older than this id are not known to be delivered.
-spec count_before(integer(), outbox()) -> non_neg_integer().
count_before(Mark, #outbox{waiting = Waiting, sent = Sent}) ->
    length([Id || {Id, {_, _}} <- maps:to_list(Waiting) ++ maps:to_list(Sent), Id < Mark]).

-spec handle(event(), outbox()) -> {[effect()], outbox()}.
handle({submit, _, {_, Alias}}, #outbox{is_sealed = true} = Box) ->
    {[{tell, Alias, {not_delivered, {refused, <<"this node is stopping">>}}}], Box};
handle({submit, _, {_, Alias}}, #outbox{owner = {failed, Why}} = Box) -> {[{tell, Alias, {not_delivered, Why}}], Box};
handle({submit, _, {_, Alias}}, #outbox{waiting = Waiting, sent = Sent, size = Size, channel = Channel} = Box)
  when map_size(Waiting) + map_size(Sent) >= Size ->
    {[{tell, Alias, if Channel =:= open; Channel =:= connecting -> congested; true -> {not_delivered, buffer_full} end}], Box};
handle({submit, #letter{id = Id} = Letter, Sender}, #outbox{channel = open, sent = Sent} = Box) ->
    {[{transmit, Letter} | accept(Sender)], Box#outbox{sent = Sent#{Id => {Letter, Sender}}}};
handle({submit, #letter{id = Id} = Letter, Sender}, #outbox{waiting = Waiting} = Box) ->
    proceed(accept(Sender), Box#outbox{waiting = Waiting#{Id => {Letter, Sender}}});
handle({cancel, Id, Alias}, #outbox{waiting = Waiting} = Box) when is_map_key(Id, Waiting) ->
    {[{tell, Alias, {not_delivered, {waited_for, Box#outbox.owner}}}], Box#outbox{waiting = maps:remove(Id, Waiting)}};
handle({cancel, Id, Alias}, #outbox{sent = Sent} = Box) ->
    {[{tell, Alias, {maybe_handled, timeout}}], case Sent of #{Id := _} -> Box#outbox{sent = Sent#{Id := cancelled}}; #{} -> Box end};
handle(seal, Box) -> {[], Box#outbox{is_sealed = true}};
handle({owner, Owner}, #outbox{owner = Owner} = Box) -> {[], Box};
handle({owner, Owner}, #outbox{channel = overdue} = Box) -> proceed([], Box#outbox{owner = Owner});
handle({owner, Owner}, #outbox{channel = open, sent = Sent} = Box) when map_size(Sent) > 0 ->
    proceed([{set_timer, ?OVERDUE_MS}], Box#outbox{owner = Owner, channel = overdue});
handle({owner, Owner}, Box) -> proceed([disconnect], Box#outbox{owner = Owner, channel = idle, backoff = ?BACKOFF_MS});
handle(opened, #outbox{channel = connecting, waiting = Waiting} = Box) ->
    {[{transmit, Letter} || {_, {Letter, _}} <- lists:keysort(1, maps:to_list(Waiting))],
     Box#outbox{channel = open, backoff = ?BACKOFF_MS, waiting = #{}, sent = Waiting}};
handle({acks, Acks}, #outbox{sent = Sent} = Box) ->
    {conclude([{Sender, Outcome} || {Id, Outcome} <- Acks, #{Id := {_, Sender}} <- [Sent]]),
     Box#outbox{sent = maps:without([Id || {Id, _} <- Acks], Sent)}};
handle(closed, #outbox{waiting = Waiting, sent = Sent} = Box) ->
    Returned = maps:filter(fun(_, Entry) -> Entry =/= cancelled end, Sent),
    handle(broken, Box#outbox{waiting = maps:merge(Waiting, Returned), sent = #{}});
handle(broken, #outbox{sent = Sent, backoff = Backoff} = Box) ->
    proceed([disconnect, {set_timer, Backoff} | fail(Sent, {maybe_handled, owner_lost})],
            Box#outbox{channel = backoff, backoff = min(2 * Backoff, ?BACKOFF_MAX_MS), sent = #{}});
handle(timeout, #outbox{channel = overdue} = Box) -> handle(broken, Box);
handle(timeout, #outbox{channel = backoff} = Box) -> proceed([], Box#outbox{channel = idle});
handle(timeout, Box) -> {[], Box}.

accept({send, Alias}) -> [{tell, Alias, accepted}];
accept({call, _}) -> [].

proceed(Effects, #outbox{owner = {failed, Why}, waiting = Waiting} = Box) ->
    {Effects ++ fail(Waiting, {not_delivered, Why}), Box#outbox{waiting = #{}}};
proceed(Effects, #outbox{owner = {_, _} = Owner, channel = idle, waiting = Waiting} = Box) when map_size(Waiting) > 0 ->
    {Effects ++ [{connect, Owner}], Box#outbox{channel = connecting}};
proceed(Effects, Box) -> {Effects, Box}.

fail(Entries, Outcome) -> conclude([{Sender, Outcome} || {_, Sender} <- maps:values(Entries)]).

%% A message that has reached an entity's mailbox is delivered, whatever the entity does next.
conclude(Outcomes) ->
    Told = [{tell, Alias, Outcome} || {{call, Alias}, Outcome} <- Outcomes],
    case [Outcome || {{send, _}, {Class, Why} = Outcome} <- Outcomes, Class =:= not_delivered orelse Why =:= owner_lost] of
        [] -> Told;
        [First | _] = Dropped -> [{dropped, length(Dropped), First} | Told]
    end.
