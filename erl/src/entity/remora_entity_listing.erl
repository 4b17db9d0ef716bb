%%% @doc Lists the running keys of a kind in pages, shard by shard and in order within each. So a
%%% cursor holds no state on any node, and stays valid while keys start, stop and move.
%%% @private
-module(remora_entity_listing).

-export([page/4, answer/2]).
-export_type([cursor/0, request/0]).

-include("remora_entity.hrl").

%% Maps compare their keys strictly, so this order tells 1 from 1.0. The empty map comes first.
-type position() :: #{Key :: term() => []}.
-opaque cursor() :: {remora_entity_kind:shard(), After :: position()}.
-opaque request() :: {After :: position(), Limit :: pos_integer(), ReplyTo :: reference()}.

-define(PAGE_MAX, 10_000).

-spec page(remora_entity_kind:id(), cursor() | first, Limit :: integer(), timeout()) ->
    {ok, [term()], cursor() | done} | {error, remora_entity_error:error()}.
page(_Id, _Cursor, Limit, _Timeout) when not is_integer(Limit); Limit < 1; Limit > ?PAGE_MAX ->
    Why = remora_text:text(["a page has 1 to ", integer_to_list(?PAGE_MAX), " keys"]),
    {error, {not_delivered, {bad_message, Why}}};
page(Id, first, Limit, Timeout) ->
    page(Id, {0, #{}}, Limit, Timeout);
page(Id, Cursor, Limit, Timeout) ->
    case remora_entity_kind:find(Id) of
        {ok, Kind} -> collect(Kind, Cursor, Limit, Timeout, []);
        error -> {error, {not_delivered, not_started}}
    end.

collect(#kind{options = #{shards := Count}}, {Shard, _}, _Limit, _Timeout, Found) when Shard >= Count ->
    {ok, lists:reverse(Found), done};
collect(#kind{id = Id} = Kind, {Shard, After}, Limit, Timeout, Found) ->
    MakeBody = fun(Alias) -> {list, {After, Limit, Alias}} end,
    case remora_entity_client:ask_shard(Id, Shard, MakeBody, Timeout) of
        {ok, Keys} when length(Keys) =:= Limit ->
            {ok, lists:reverse(Found, Keys), {Shard, #{lists:last(Keys) => []}}};
        {ok, Keys} ->
            collect(Kind, {Shard + 1, #{}}, Limit - length(Keys), Timeout, lists:reverse(Keys, Found));
        {error, _} = Error ->
            Error
    end.

%% @doc Another process sorts and sends, because the shard must not wait for either.
-spec answer(request(), Running :: [term()]) -> ok.
answer({After, Limit, Alias}, Running) ->
    _ = spawn(fun() ->
                      Later = lists:sort([#{Key => []} || Key <- Running, #{Key => []} > After]),
                      Keys = lists:flatmap(fun maps:keys/1, lists:sublist(Later, Limit)),
                      erlang:send(Alias, {remora_reply, Alias, Keys}, [noconnect])
              end),
    ok.
