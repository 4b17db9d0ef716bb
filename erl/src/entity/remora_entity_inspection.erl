%%% @doc Describes one key for `remora entities' and the dashboard. It starts nothing, and does not
%%% wait in the key's queue. cnode/face/entities.cpp calls find/2, and other VMs call on_owner/2.
%%% @private
-module(remora_entity_inspection).

-export([find/2, on_owner/2]).

-include("remora_entity.hrl").

-define(OWNER_MS, 2_000).
-define(DECODE_MS, 1_000).
-define(BINARY_EXT, 109).

%% @doc A person's text may mean several keys, so each reading comes in the external format. The
%% first that has a process is described. A key is absent only if all readings surely are.
-spec find(Kind :: binary(), Readings :: [binary(), ...]) -> map().
find(Name, Readings) ->
    {ok, #kind{options = #{decode := Decode}} = Kind} = remora_entity_kind:find(Name),
    IsGleam = Decode =/= none,
    Decoded = [{Reading, decode(Reading)} || <<_, Tag, _/binary>> = Reading <- Readings,
                                             Tag =:= ?BINARY_EXT orelse not IsGleam],
    case best(describe_all([Key || {_, {ok, Key}} <- Decoded], Kind)) of
        #{state := absent} = Absent ->
            find_elsewhere([Reading || {Reading, error} <- Decoded], Absent, Kind);
        Found ->
            Found
    end.

decode(Reading) ->
    try {ok, binary_to_term(Reading, [safe])}
    catch error:badarg -> error
    end.

%% An atom that this VM lacks may exist where the key runs. No other atom is created here.
find_elsewhere(Readings, Absent, Kind) ->
    Calls = [{Node, {erlang, binary_to_term, [Reading, [safe]]}}
             || Node <- remora_entity_kind:other_owners(Kind), Reading <- Readings],
    Answers = remora_erpc:call_all(Calls, ?DECODE_MS),
    Unsure = [Absent#{state := unknown, problem => <<"a node that may have it does not answer">>}
              || {error, Why} <- Answers, Why =/= {raised, error, badarg}],
    best([Absent | describe_all(lists:uniq([Key || {ok, Key} <- Answers]), Kind)] ++ Unsure).

best(Found) -> element(2, hd(lists:keysort(1, [{rank(One), One} || One <- Found]))).

rank(#{state := absent, last_exit := _}) -> 3;
rank(#{state := absent}) -> 4;
rank(#{state := unknown}) -> 2;
rank(#{state := backing_off}) -> 1;
rank(#{}) -> 0.

%% They are asked together, so that owners that hang cost their timeout only once.
describe_all(Keys, Kind) ->
    Asked = [remora_lookup:async(fun() -> describe(Key, Kind) end) || Key <- Keys],
    [begin {ok, Found} = remora_lookup:await(One, 2 * ?OWNER_MS), Found end || One <- Asked].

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
        {error, _} -> #{problem => <<"its owner does not answer">>}
    end.

-spec on_owner(Kind :: binary(), Key :: term()) -> map().
on_owner(Name, Key) ->
    {ok, Kind} = remora_entity_kind:find(Name),
    case remora_entity_kind:get({inbox, remora_entity_kind:shard_of(Key, Kind)}, Kind, none) of
        {Shard, Token} ->
            History = remora_entity_reporter:history(Key, Kind),
            InEntity = [Row || {Pid, Row} <- remora_entity_reporter:backlogs(Key, Kind), Pid =/= Shard],
            InShard = remora_entity_shard:inspect(Shard, Key, ?OWNER_MS),
            maps:merge(History#{token => Token}, remora_entity_backlog:sum([InShard | InEntity]));
        none ->
            #{problem => <<"its shard is moving">>}
    end.
