%%% @doc Limits the letters that a VM holds for one shard, as a pure data structure.
%%%
%%% A letter on its way takes a place in the shard's buffer. Once it waits in the queue of its key,
%%% it and the later letters for that key count against the key alone, so that a slow entity takes
%%% no room from others.
%%% @private
-module(remora_entity_buffer).

-export([new/1, reserve/3, move_to_key/4, release/4]).
-export_type([buffer/0, place/0]).

-include("remora_entity.hrl").

-type place() :: shard | {key, Bytes :: non_neg_integer()} | none.

-define(KEY_MESSAGES_MAX, 100_000).
-define(KEY_BYTES_MAX, (256 bsl 20)).

-record(buffer, {
    size :: pos_integer(),
    used = 0 :: non_neg_integer(),
    keys = #{} :: #{term() => {Messages :: pos_integer(), Bytes :: integer(), MovedAtMs :: integer()}}
}).
-opaque buffer() :: #buffer{}.

-spec new(Size :: pos_integer()) -> buffer().
new(Size) -> #buffer{size = Size}.

%% @doc Only messages count against a key, so that a full queue does not hide its process.
-spec reserve(#letter{}, NowMs :: integer(), buffer()) ->
    {place(), buffer()} | shard_is_full | key_is_full | key_is_stalled.
reserve(#letter{key = Key, body = {message, _}} = Letter, Now, #buffer{keys = Keys} = Buffer)
  when is_map_key(Key, Keys) ->
    #{Key := {Messages, Bytes, MovedAt}} = Keys,
    case Messages < max(?KEY_MESSAGES_MAX, Buffer#buffer.size) andalso Bytes < ?KEY_BYTES_MAX of
        true -> charge_key(Letter, Now, Buffer);
        false when Now - MovedAt < ?STALLED_MS -> key_is_full;
        false -> key_is_stalled
    end;
reserve(_Letter, _Now, #buffer{size = Size, used = Used} = Buffer) when Used < Size ->
    {shard, Buffer#buffer{used = Used + 1}};
reserve(_Letter, _Now, _Buffer) ->
    shard_is_full.

-spec move_to_key(#letter{}, place(), NowMs :: integer(), buffer()) -> {place(), buffer()}.
move_to_key(Letter, shard, Now, Buffer) ->
    charge_key(Letter, Now, release(Letter, shard, none, Buffer));
move_to_key(_Letter, Place, _Now, Buffer) -> {Place, Buffer}.

charge_key(#letter{key = Key, body = Body}, Now, #buffer{keys = Keys} = Buffer) ->
    Size = erlang:external_size(Body),
    {Messages, Bytes, MovedAt} = maps:get(Key, Keys, {0, 0, Now}),
    {{key, Size}, Buffer#buffer{keys = Keys#{Key => {Messages + 1, Bytes + Size, MovedAt}}}}.

%% @doc The time is `none' unless the letter leaves because its queue has moved.
-spec release(#letter{}, place(), MovedAtMs :: integer() | none, buffer()) -> buffer().
release(_Letter, none, _At, Buffer) ->
    Buffer;
release(_Letter, shard, _At, #buffer{used = Used} = Buffer) ->
    Buffer#buffer{used = Used - 1};
release(#letter{key = Key}, {key, Size}, At, #buffer{keys = Keys} = Buffer) ->
    case maps:get(Key, Keys) of
        {1, _, _} ->
            Buffer#buffer{keys = maps:remove(Key, Keys)};
        {Messages, Bytes, Earlier} ->
            MovedAt = case At of none -> Earlier; _ -> At end,
            Buffer#buffer{keys = Keys#{Key := {Messages - 1, Bytes - Size, MovedAt}}}
    end.
