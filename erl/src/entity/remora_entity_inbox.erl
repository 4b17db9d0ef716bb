%%% @doc The receiving end of a shard's channels. Its owner, a server, passes messages to handle/2, and gets the letters back.
%%%
%%% Replies go directly to the callers, so acknowledgements of success are in no hurry, and travel in batches.
%%% @private
-module(remora_entity_inbox).

-export([new/1, handle/2, deliver/4, reject/3, exited/3, close/1, is_finished/1]).
-export_type([inbox/0, arrival/0, deliver/0]).

-include("remora_entity.hrl").

-type arrival() :: {Channel :: pid(), #letter{}}.
%% A function decodes the message and sends it. It gets the `Info' of the start function, which is a Gleam actor's subject.
-type deliver() :: fun((Info :: term(), Message :: term()) -> ok | {error, binary()}) | none.

-define(BATCH_MAX, 64).
-define(BATCH_MS, 100).
%% A closing inbox waits this long for the senders that have used it lately. Others have nothing in flight, or hang.
-define(CONFIRM_MS, 1_000).
-define(LATELY_MS, 2_000).

-record(channel, {
    batch_size :: pos_integer(),
    acks = [] :: [{Id :: integer(), remora_entity_outbox:outcome()}],
    count = 0 :: non_neg_integer(),
    used_at :: integer()
}).
-record(inbox, {
    deliver :: deliver(),
    channels = #{} :: #{pid() => #channel{}},
    has_timer = false :: boolean(),
    is_closed = false :: boolean()
}).
-opaque inbox() :: #inbox{}.

-spec new(deliver()) -> inbox().
new(Deliver) -> #inbox{deliver = Deliver}.

%% @doc A letter of a channel that has ended is dropped, because it could overtake a later one.
-spec handle(term(), inbox()) -> {arrived, inbox()} | {ok, inbox()} | other.
handle({Pid, #letter{}}, #inbox{channels = Channels, is_closed = IsClosed} = Inbox) ->
    case Channels of
        #{Pid := Channel} when not IsClosed -> {arrived, store(Pid, Channel#channel{used_at = remora_time:deadline(0)}, Inbox)};
        #{} -> {ok, Inbox}
    end;
handle({open, Pid, _}, #inbox{is_closed = true} = Inbox) ->
    Pid ! closed,
    {ok, Inbox};
handle({open, Pid, BufferSize}, Inbox) ->
    _ = monitor(process, Pid, [{tag, ?MODULE}]),
    Pid ! opened,
    {ok, store(Pid, #channel{batch_size = max(1, min(?BATCH_MAX, BufferSize div 4)), used_at = remora_time:deadline(0)}, Inbox)};
handle({?MODULE, _, process, Pid, _}, #inbox{channels = Channels} = Inbox) -> {ok, Inbox#inbox{channels = maps:remove(Pid, Channels)}};
handle({?MODULE, flush}, #inbox{channels = Channels} = Inbox) ->
    {ok, Inbox#inbox{channels = maps:map(fun flush/2, Channels), has_timer = false}};
handle({?MODULE, give_up}, Inbox) -> {ok, Inbox#inbox{channels = #{}}};
handle(_Other, _Inbox) -> other.

-spec deliver(arrival(), pid(), Info :: term(), inbox()) -> inbox().
deliver({_, #letter{body = whereis}} = Arrival, Pid, _Info, Inbox) -> acknowledge(Arrival, {delivered, Pid}, now, Inbox);
deliver({_, #letter{body = {message, Message}}} = Arrival, Pid, Info, #inbox{deliver = Deliver} = Inbox) ->
    case send(Deliver, Pid, Info, Message) of
        ok -> acknowledge(Arrival, {delivered, Pid}, later, Inbox);
        {error, Why} -> reject(Arrival, {bad_message, Why}, Inbox)
    end.

send(none, Pid, _Info, Message) -> erlang:send(Pid, Message, []);
send(Deliver, _Pid, Info, Message) ->
    try Deliver(Info, Message)
    catch _:Reason -> {error, remora_text:shown(Reason)}
    end.

-spec reject(arrival(), Why :: term(), inbox()) -> inbox().
reject(Arrival, Why, Inbox) -> acknowledge(Arrival, {not_delivered, Why}, now, Inbox).

acknowledge({Pid, #letter{id = Id}}, Outcome, When, #inbox{channels = Channels} = Inbox) ->
    case Channels of
        #{Pid := #channel{acks = Acks, count = Count, batch_size = Size} = Before} ->
            Channel = Before#channel{acks = [{Id, Outcome} | Acks], count = Count + 1},
            case When =:= now orelse Count + 1 >= Size of
                true -> store(Pid, flush(Pid, Channel), Inbox);
                false -> set_timer(store(Pid, Channel, Inbox))
            end;
        #{} -> Inbox
    end.

store(Pid, Channel, #inbox{channels = Channels} = Inbox) -> Inbox#inbox{channels = Channels#{Pid => Channel}}.

set_timer(#inbox{has_timer = true} = Inbox) -> Inbox;
set_timer(Inbox) ->
    _ = remora_time:send_on_grid(?BATCH_MS, {?MODULE, flush}),
    Inbox#inbox{has_timer = true}.

flush(_Pid, #channel{acks = []} = Channel) -> Channel;
flush(Pid, #channel{acks = Acks} = Channel) ->
    Pid ! {acks, Acks},
    Channel#channel{acks = [], count = 0}.

%% @doc Callers monitor an entity only once their letter is acknowledged. This gives the others its exit reason.
-spec exited(pid(), Reason :: term(), inbox()) -> inbox().
exited(Entity, Reason, #inbox{channels = Channels} = Inbox) ->
    Report = fun(Pid, #channel{acks = Acks} = Channel) ->
                     case lists:partition(fun({_, Outcome}) -> Outcome =:= {delivered, Entity} end, Acks) of
                         {[], _} -> Channel;
                         {Its, Others} ->
                             flush(Pid, Channel#channel{acks = [{Id, {maybe_handled, {exited, Reason}}} || {Id, _} <- Its] ++ Others})
                     end
             end,
    Inbox#inbox{channels = maps:map(Report, Channels)}.

%% @doc The senders take back every letter that was neither delivered nor rejected, and confirm by ending their channels.
-spec close(inbox()) -> inbox().
close(#inbox{channels = Before} = Inbox) ->
    Channels = maps:map(fun flush/2, Before),
    _ = [Pid ! closed || Pid <- maps:keys(Channels)],
    _ = erlang:send_after(?CONFIRM_MS, self(), {?MODULE, give_up}),
    Since = remora_time:deadline(0) - ?LATELY_MS,
    Inbox#inbox{channels = maps:filter(fun(_, #channel{used_at = At}) -> At > Since end, Channels), is_closed = true}.

-spec is_finished(inbox()) -> boolean().
is_finished(#inbox{channels = Channels, is_closed = IsClosed}) -> IsClosed andalso map_size(Channels) =:= 0.
