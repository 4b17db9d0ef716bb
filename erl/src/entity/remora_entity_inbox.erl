%%% @doc The receiving end of a shard's channels. Its owner, a server, passes messages to handle/3,
%%% and gets the events of its keys back.
%%%
%%% Replies go directly to the callers, so acknowledgements of success are in no hurry, and travel
%%% in batches. A batch has only the latest outcome of each letter.
%%% @private
-module(remora_entity_inbox).

-export([new/0, mark/0, handle/3, acknowledge/3, flush/1, close/2, is_finished/1]).
-export([without_letters/1]).
-export_type([inbox/0, ref/0]).

-include("remora_entity.hrl").

-type ref() :: {Channel :: pid(), LetterId :: integer()}.
-type events() :: [{Key :: term(), remora_entity_key:event()}]
                | {working_keys, remora_entity_key:event()}.

-define(BATCH_MAX, 64).
-define(BATCH_MS, 100).
-define(CALLS_BATCH_MS, 350). % No sender waits to hear that its calls were handled.
%% A closing inbox waits this long for the senders that have used it lately. Others have nothing in
%% flight, or hang.
-define(CONFIRM_MS, 1_000).
-define(LATELY_MS, 2_000).

-record(channel, {
    batch_size :: pos_integer(),
    acks = #{} :: #{Id :: integer() => remora_entity_outbox:outcome()},
    used_at :: integer()
}).
-record(inbox, {
    channels = #{} :: #{pid() => #channel{}},
    has_timer = false :: boolean(),
    is_closed = false :: boolean()
}).
-opaque inbox() :: #inbox{}.

-spec new() -> inbox().
new() -> #inbox{}.

%% @doc This is greater than the number of every entry so far.
-spec mark() -> pos_integer().
mark() -> erlang:unique_integer([monotonic, positive]).

-spec handle(Message :: term(), NowMs :: integer(), inbox()) -> {events(), inbox()} | other.
handle({Pid, #letter{id = Id} = Letter, Mode}, Now, Inbox) ->
    arrived(Pid, Letter, absolute(Mode, Now), Now, acknowledge({Pid, Id}, queued, Inbox));
handle({Pid, {calls_ended, Calls}}, _Now, Inbox) ->
    {[{Key, {call_ended, {Pid, Id}}} || {Key, Id} <- Calls], Inbox};
handle({Pid, release}, _Now, Inbox) ->
    {{working_keys, {released, Pid}}, Inbox};
handle({open, Pid, _}, _Now, #inbox{is_closed = true} = Inbox) ->
    Pid ! closed,
    {[], Inbox};
handle({open, Pid, BufferSize}, Now, Inbox) ->
    _ = monitor(process, Pid, [{tag, ?MODULE}]),
    Pid ! opened,
    BatchSize = max(1, min(?BATCH_MAX, BufferSize div 4)),
    {[], store(Pid, #channel{batch_size = BatchSize, used_at = Now}, Inbox)};
handle({?MODULE, _, process, Pid, _}, _Now, #inbox{channels = Channels} = Before) ->
    Inbox = Before#inbox{channels = maps:remove(Pid, Channels)},
    case Inbox#inbox.is_closed of
        true -> {[], Inbox};
        false -> {{working_keys, {sender_lost, Pid}}, Inbox}
    end;
handle({?MODULE, flush}, Now, #inbox{channels = Channels} = Inbox) ->
    Flush = fun(Pid, #channel{acks = Acks, used_at = At} = Channel, Acc) ->
                    case lists:usort(maps:values(Acks)) of
                        [handled] when Now - At < ?CALLS_BATCH_MS -> set_timer(Acc);
                        _ -> store(Pid, flush(Pid, Channel), Acc)
                    end
            end,
    {[], maps:fold(Flush, Inbox#inbox{has_timer = false}, Channels)};
handle({?MODULE, give_up}, _Now, Inbox) ->
    {[], Inbox#inbox{channels = #{}}};
handle(_Other, _Now, _Inbox) ->
    other.

absolute({call, Ms}, Now) when is_integer(Ms) -> {call, Now + Ms};
absolute(Mode, _Now) -> Mode.

%% A letter of a channel that has ended is dropped, because it could overtake a later one.
arrived(Pid, #letter{id = Id, key = Key} = Letter, Mode, Now, #inbox{is_closed = false} = Inbox)
  when is_map_key(Pid, Inbox#inbox.channels) ->
    Entry = #entry{ref = {Pid, Id}, number = mark(), body = Letter#letter.body, mode = Mode,
                   is_from_entity = Letter#letter.is_from_entity, arrived_at = Now},
    {[{Key, {arrived, Entry}}], Inbox};
arrived(_Pid, _Letter, _Mode, _Now, Inbox) ->
    {[], Inbox}.

-spec acknowledge(ref(), remora_entity_outbox:outcome(), inbox()) -> inbox().
acknowledge({Pid, Id}, Outcome, #inbox{channels = Channels, is_closed = IsClosed} = Inbox) ->
    case Channels of
        #{Pid := #channel{acks = Acks, batch_size = Size} = Before} when not IsClosed ->
            Channel = Before#channel{acks = Acks#{Id => Outcome}},
            case is_urgent(Outcome) orelse map_size(Channel#channel.acks) >= Size of
                true -> store(Pid, flush(Pid, Channel), Inbox);
                false -> set_timer(store(Pid, Channel, Inbox))
            end;
        #{} ->
            Inbox
    end.

is_urgent({delivered, _}) -> false;
is_urgent(Outcome) -> is_tuple(Outcome).

store(Pid, Channel, #inbox{channels = Channels} = Inbox) ->
    Inbox#inbox{channels = Channels#{Pid => Channel}}.

set_timer(#inbox{has_timer = true} = Inbox) -> Inbox;
set_timer(Inbox) ->
    _ = remora_time:send_on_grid(?BATCH_MS, {?MODULE, flush}),
    Inbox#inbox{has_timer = true}.

-spec flush(inbox()) -> inbox().
flush(#inbox{channels = Channels} = Inbox) -> Inbox#inbox{channels = maps:map(fun flush/2, Channels)}.

flush(_Pid, #channel{acks = Acks} = Channel) when map_size(Acks) =:= 0 -> Channel;
flush(Pid, #channel{acks = Acks} = Channel) ->
    Pid ! {acks, maps:to_list(Acks)},
    Channel#channel{acks = #{}, used_at = erlang:monotonic_time(millisecond)}.

%% @doc The senders take back every letter that was neither delivered nor rejected, and confirm by
%% ending their channels. The list has the channels that get queued letters back.
-spec close(Returning :: [pid()], inbox()) -> inbox().
close(Returning, Before) ->
    #inbox{channels = Channels} = Inbox = flush(Before),
    lists:foreach(fun(Pid) -> Pid ! closed end, maps:keys(Channels)),
    _ = erlang:send_after(?CONFIRM_MS, self(), {?MODULE, give_up}),
    Since = erlang:monotonic_time(millisecond) - ?LATELY_MS,
    IsAwaited = fun(Pid, #channel{used_at = At}) -> At > Since orelse lists:member(Pid, Returning) end,
    Inbox#inbox{channels = maps:filter(IsAwaited, Channels), is_closed = true}.

-spec is_finished(inbox()) -> boolean().
is_finished(#inbox{channels = Channels, is_closed = IsClosed}) ->
    IsClosed andalso map_size(Channels) =:= 0.

%% @doc Hides the last message and the values in the reason, for the `format_status' of the owner.
-spec without_letters(gen_server:format_status()) -> gen_server:format_status().
without_letters(Status) ->
    maps:map(fun(message, _) -> hidden;
                (reason, Reason) -> remora_failure:without_values(Reason);
                (_, Value) -> Value
             end, Status).
