%%% @doc Describes one key for `remora entities' and the dashboard. It starts nothing, and does not
%%% wait in the key's queue. cnode/face/entities.cpp calls find/2, and other VMs call on_owner/2.
%%% @private
-module(remora_entity_inspection).

-export([find/2, on_owner/2]).

-include("remora_entity.hrl").

-define(OWNER_MS, 2_000).

%% @doc A person's text may be a term or a string, so each reading comes in the external format. The
%% first that its owner knows is described, or else the first.
-spec find(Kind :: binary(), Readings :: [binary(), ...]) -> map().
find(Name, Readings) ->
    {ok, #kind{options = #{deliver := Deliver}} = Kind} = remora_entity_kind:find(Name),
    IsGleam = Deliver =/= none,
    Found = [describe(Key, Kind) || Key <- lists:flatmap(fun decode/1, Readings),
                                    is_binary(Key) orelse not IsGleam],
    Unanswered = [One || #{state := unknown} = One <- Found],
    hd(lists:filter(fun is_known/1, Found) ++ Unanswered ++ Found).

decode(Reading) ->
    try [binary_to_term(Reading, [safe])]
    catch error:badarg -> []
    end.

is_known(#{state := State} = Found) ->
    (State =/= absent andalso State =/= unknown) orelse is_map_key(last_exit, Found).

describe(Key, #kind{id = Name} = Kind) ->
    Shard = remora_entity_kind:shard_of(Key, Kind),
    Place = #{key => Key, shard => Shard, state => unknown},
    case remora_entity_kind:get({owner, Shard}, Kind, none) of
        {Node, Token} when is_integer(Token) ->
            maps:merge(Place#{node => Node, token => Token}, ask_owner(Node, Name, Key));
        _ ->
            Place#{problem => <<"its shard has no owner">>}
    end.

ask_owner(Node, Name, Key) ->
    case remora_erpc:call(Node, ?MODULE, on_owner, [Name, Key], ?OWNER_MS) of
        {ok, Found} -> Found;
        {error, {undef, _}} -> #{problem => <<"its owner runs a release before 0.4">>};
        {error, _} -> #{problem => <<"its owner does not answer">>}
    end.

-spec on_owner(Kind :: binary(), Key :: term()) -> map().
on_owner(Name, Key) ->
    {ok, Kind} = remora_entity_kind:find(Name),
    case remora_entity_kind:get({inbox, remora_entity_kind:shard_of(Key, Kind)}, Kind, none) of
        {Shard, Token} ->
            History = remora_entity_reporter:history(Key, Kind),
            maps:merge(History#{token => Token}, remora_entity_shard:inspect(Shard, Key, ?OWNER_MS));
        none ->
            #{problem => <<"its shard is moving">>}
    end.
