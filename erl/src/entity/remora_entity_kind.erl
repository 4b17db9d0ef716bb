%%% @doc The options and the shared tables of one kind of entities. Its supervisor owns the tables, so each of its other processes
%%% can crash and continue from them.
%%% @private
-module(remora_entity_kind).

-export([check/1, create/2, find/1, all/0, name/1, shard_of/2, shards/1, note_failed_start/2, post/3]).
-export([put/3, get/3, delete/3, increment/3, set_owner/3, lease/2, set_lease/3, add/4, clear/2, total/2]).
-export([is_leaving/1, owner/2, owner_nodes/2, other_owners/1]).
-export_type([kind/0, id/0, options/0, shard/0, counted/0]).

-include("remora_entity.hrl").

-type kind() :: #kind{}.
-type id() :: binary() | {singleton, binary()}.
-type shard() :: non_neg_integer().
-type options() :: #{start := fun((Key :: term(), Token :: integer()) -> term()) | none, shards := pos_integer(),
                     buffer_size := pos_integer(), idle_timeout := timeout(), shutdown := timeout(),
                     keep := fun(() -> [term()]) | none, decode := remora_entity_mailbox:decode(),
                     mailbox := remora_entity_delivery:mode()}.
-type row() :: {sender | owner | inbox | is_closing, shard()} | host | keeper | problem | is_leaving
             | is_departing | handoff | start_creates_tables | next_table_search
             | reporter | telemetry | skipped_posts | {crash_reports, Label :: term()}
             | starts | store_answers | pending_sends | failed_keys | patience | {heard_from, node()}.
-type counted() :: entities | parents.

-define(SHARDS_MAX, 1_024). % It is count_max in cnode/shard/types.hpp.
-define(FAILED_KEYS_MAX, 16). % It is failed_keys_max in cnode/shard/types.hpp.
-define(POSTS_MAX, 100_000).
-define(TIME_MAX_MS, 16#FFFFFFFF).

%% Each option has a default, a test, and the words for what the test accepts.
declared() ->
    Time = fun(Ms) -> Ms =:= infinity orelse is_within(Ms, ?TIME_MAX_MS) end,
    Function = fun(Arity) -> fun(Fun) -> Fun =:= none orelse is_function(Fun, Arity) end end,
    #{start => {none, Function(2), "{Module, Function, Args}, a function of the key and the token, or none"},
      shards => {128, fun(N) -> is_within(N, ?SHARDS_MAX) end, ["a number from 1 to ", integer_to_list(?SHARDS_MAX)]},
      buffer_size => {10_000, fun(N) -> is_within(N, infinity) end, "a positive number"},
      idle_timeout => {infinity, Time, "a time from 1 ms to 49 days, or infinity"},
      shutdown => {5_000, Time, "a time from 1 ms to 49 days, or infinity"},
      keep => {none, Function(0), "a function without arguments"},
      mailbox => {queue, fun(How) -> How =:= queue orelse How =:= direct end, "queue or direct"},
      decode => {none, Function(1), "a function of one argument"}}.

is_within(N, Max) -> is_integer(N) andalso N >= 1 andalso N =< Max.

-spec check(map()) -> {ok, options()} | {error, {bad_option, Key :: term(), Why :: binary()}}.
check(Given) ->
    Declared = declared(),
    case [{Key, Why} || {Key, Value} <- maps:to_list(Given), Why <- problems(maps:get(Key, Declared, unknown), Value)] of
        [] -> {ok, maps:merge(maps:map(fun(_, {Default, _, _}) -> Default end, Declared), Given)};
        [{Key, Why} | _] -> {error, {bad_option, Key, iolist_to_binary(Why)}}
    end.

problems(unknown, _Value) -> ["is not an option of entities"];
problems({_, IsValid, Expected}, Value) -> [["must be ", Expected] || not IsValid(Value)].

%% @doc The supervisor calls this. It first waits until the entities of an earlier supervisor are gone.
-spec create(id(), options()) -> kind().
create(Id, #{shards := Count} = Options) ->
    _ = [remora_entity_reaper:await([Heir], infinity) || {ok, #kind{heir = Heir}} <- [find(Id)]],
    {Processes, Heir} = remora_entity_reaper:new_table(),
    Counts = #{entities => atomics:new(Count, []), parents => atomics:new(Count, [])},
    Kind = #kind{id = Id, options = Options, supervisor = self(), table = ets:new(?MODULE, [public, {read_concurrency, true}]),
                 processes = Processes, heir = Heir, leases = atomics:new(Count, []), counts = Counts},
    ok = persistent_term:put({?MODULE, Id}, Kind),
    Kind.

%% @doc The kind may have stopped. Its table then reads as empty.
-spec find(id()) -> {ok, kind()} | error.
find(Id) ->
    case persistent_term:get({?MODULE, Id}, none) of
        none -> error;
        Kind -> {ok, Kind}
    end.

-spec all() -> [kind()].
all() -> [Kind || {{?MODULE, _}, Kind} <- persistent_term:get()].

-spec name(kind()) -> binary().
name(#kind{id = {singleton, Name}}) -> Name;
name(#kind{id = Name}) -> Name.

%% @doc OTP guarantees that phash2 is the same on every machine and in every release.
-spec shard_of(Key :: term(), kind()) -> shard().
shard_of(Key, #kind{options = #{shards := Count}}) -> erlang:phash2(Key, Count).

-spec shards(kind()) -> [shard()].
shards(#kind{options = #{shards := Count}}) -> lists:seq(0, Count - 1).

-spec put(row(), term(), kind()) -> ok.
put(Row, Value, #kind{table = Table}) ->
    true = ets:insert(Table, {Row, Value}),
    ok.

-spec get(row(), kind(), Default :: term()) -> term().
get(Row, #kind{table = Table}, Default) ->
    try ets:lookup(Table, Row) of
        [{_, Value}] -> Value;
        [] -> Default
    catch error:badarg -> Default
    end.

%% @doc Deletes the row unless it has been given another value.
-spec delete(row(), Value :: term(), kind()) -> ok.
delete(Row, Value, #kind{table = Table}) ->
    true = ets:delete_object(Table, {Row, Value}),
    ok.

-spec increment(row(), non_neg_integer(), kind()) -> ok.
increment(Row, Number, #kind{table = Table}) ->
    _ = ets:update_counter(Table, Row, Number, {Row, 0}),
    ok.

%% @doc Casts to an observer. One that has fallen behind must not fill the memory.
-spec post(reporter | telemetry, term(), kind()) -> ok.
post(Row, Message, Kind) ->
    Pid = get(Row, Kind, none),
    case is_pid(Pid) andalso process_info(Pid, message_queue_len) of
        {_, Length} when Length < ?POSTS_MAX -> gen_server:cast(Pid, Message);
        {_, _} -> increment(skipped_posts, 1, Kind);
        _Stopped -> ok
    end.

%% @doc The host reads these, because a flood of messages would delay it. Two shards may
%% overwrite each other's key, which only makes the sample smaller.
-spec note_failed_start(Key :: term(), kind()) -> ok.
note_failed_start(Key, Kind) ->
    Hashes = ordsets:add_element(erlang:phash2(Key), get(failed_keys, Kind, [])),
    put(failed_keys, lists:sublist(Hashes, ?FAILED_KEYS_MAX), Kind).

%% @doc A sender that restarts stores its pid before it reads the owner, so it misses no change.
-spec set_owner(shard(), remora_entity_outbox:owner(), kind()) -> ok.
set_owner(Shard, Owner, Kind) ->
    case get({owner, Shard}, Kind, none) of
        Owner -> ok;
        _ ->
            put({owner, Shard}, Owner, Kind),
            gen_server:cast(get({sender, Shard}, Kind, none), {owner, Owner})
    end.

-spec owner(Key :: term(), kind()) -> remora_entity_outbox:owner().
owner(Key, Kind) -> get({owner, shard_of(Key, Kind)}, Kind, none).

%% @doc The list is empty if the kind does not run, or if the key's shard has no owner.
-spec owner_nodes(id(), Key :: term()) -> [node()].
owner_nodes(Id, Key) ->
    [Node || {ok, Kind} <- [find(Id)], {Node, Token} <- [owner(Key, Kind)], is_integer(Token)].

%% @doc The other nodes that own shards. The one that has last taken a shard comes first.
-spec other_owners(kind()) -> [node()].
other_owners(Kind) ->
    Owners = [{-Token, Node} || Shard <- shards(Kind),
                                {Node, Token} <- [get({owner, Shard}, Kind, none)],
                                is_integer(Token), Node =/= node()],
    lists:uniq([Node || {_, Node} <- lists:sort(Owners)]).

%% @doc Whether the kind is stopping on this VM, or is handing off its shards in a drain.
-spec is_leaving(kind()) -> boolean().
is_leaving(Kind) -> get(is_departing, Kind, false) orelse get(handoff, Kind, rebalance) =/= rebalance.

-spec lease(shard(), kind()) -> UntilMs :: integer().
lease(Shard, #kind{leases = Leases}) -> atomics:get(Leases, Shard + 1).

-spec set_lease(shard(), UntilMs :: integer(), kind()) -> ok.
set_lease(Shard, Until, #kind{leases = Leases}) -> atomics:put(Leases, Shard + 1, Until).

-spec add(counted(), shard(), integer(), kind()) -> ok.
add(What, Shard, Number, #kind{counts = Counts}) ->
    atomics:add(map_get(What, Counts), Shard + 1, Number).

%% @doc The shard has no processes left, whether or not it lived to count them down.
-spec clear(shard(), kind()) -> ok.
clear(Shard, #kind{counts = #{entities := Entities, parents := Parents}} = Kind) ->
    put({inbox, Shard}, none, Kind),
    delete({is_closing, Shard}, true, Kind),
    atomics:put(Entities, Shard + 1, 0),
    atomics:put(Parents, Shard + 1, 0).

-spec total(counted(), kind()) -> non_neg_integer().
total(What, #kind{counts = Counts} = Kind) ->
    lists:sum([atomics:get(map_get(What, Counts), Shard + 1) || Shard <- shards(Kind)]).
