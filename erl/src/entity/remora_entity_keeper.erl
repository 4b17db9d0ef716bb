%%% @doc Lists the keys that run without a message, and gives each shard of this VM its part. A listing that fails changes nothing.
%%% @private
-module(remora_entity_keeper).
-behaviour(gen_server).

-export([start_link/1, refresh/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("remora_entity.hrl").

-define(PERIOD_MS, 10_000).
-define(RETRY_MS, 1_000).
-define(GATHER_MS, 50). % Shards arrive in bursts, which share one listing.
-define(LIST_MS, 30_000).

-type result() :: {noreply, #kind{}, timeout()}.

-spec start_link(#kind{}) -> gen_server:start_ret().
start_link(#kind{options = #{keep := Keep, start := Start}}) when Keep =:= none; Start =:= none -> ignore;
start_link(Kind) -> gen_server:start_link(?MODULE, Kind, []).

-spec refresh(#kind{}) -> ok.
refresh(Kind) -> gen_server:cast(remora_entity_kind:get(keeper, Kind, ?MODULE), refresh).

-spec init(#kind{}) -> {ok, #kind{}, timeout()}.
init(Kind) ->
    remora_entity_kind:put(keeper, self(), Kind),
    {ok, Kind, ?GATHER_MS}.

-spec handle_call(term(), gen_server:from(), #kind{}) -> {reply, {error, unknown_request}, #kind{}, timeout()}.
handle_call(_Request, _From, Kind) -> {reply, {error, unknown_request}, Kind, ?GATHER_MS}.

-spec handle_cast(refresh, #kind{}) -> result().
handle_cast(refresh, Kind) -> {noreply, Kind, ?GATHER_MS}.

%% The application's function runs in a process of its own, so that neither a crash nor a link of it reaches the supervisor.
-spec handle_info(term(), #kind{}) -> result().
handle_info(_Timeout, #kind{id = Name} = Kind) ->
    Distribute = fun() -> try distribute(Kind) catch Class:Reason -> {Class, Reason} end end,
    case remora_lookup:await_or_end(remora_lookup:async(Distribute), ?LIST_MS) of
        {ok, ok} -> {noreply, Kind, ?PERIOD_MS};
        Failure ->
            remora_log:own(error, "the keys of ~ts to keep running could not be listed: ~0tP",
                           [Name, case Failure of {ok, Exception} -> Exception; error -> timeout_or_exit end, 30]),
            {noreply, Kind, ?RETRY_MS}
    end.

distribute(Kind) ->
    case [{Shard, Pid} || Shard <- remora_entity_kind:shards(Kind), {Pid, _} <- [remora_entity_kind:get({inbox, Shard}, Kind, none)]] of
        [] -> ok;
        Servers ->
            Keys = maps:groups_from_list(fun(Key) -> remora_entity_kind:shard_of(Key, Kind) end, valid_keys(Kind)),
            lists:foreach(fun({Shard, Pid}) -> remora_entity_shard:tell(Pid, {keep, maps:get(Shard, Keys, [])}) end, Servers)
    end.

valid_keys(#kind{id = Name, options = #{keep := List}}) ->
    Keys = List(),
    is_list(Keys) orelse error({not_a_list, Keys}),
    {Valid, TooLarge} = lists:partition(fun(Key) -> remora_entity_client:check_key(Key) =:= ok end, Keys),
    TooLarge =/= [] andalso remora_log:own(error, "~b keys of ~ts are too large, and are not kept running", [length(TooLarge), Name]),
    Valid.
