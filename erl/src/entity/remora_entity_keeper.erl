%%% @doc Lists the keys that run without a message, and gives each shard of this VM its part. A listing that fails changes nothing.
%%% @private
-module(remora_entity_keeper).
-behaviour(gen_server).

-export([start_link/1, refresh/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("remora_entity.hrl").

-define(PERIOD_MS, 10_000).
-define(RETRY_MS, 1_000).
-define(GATHER_MS, 50). % Shards arrive in bursts, which share one listing.
-define(LIST_MS, 30_000).

-record(state, {
    kind :: #kind{},
    due_at :: integer(),
    listed_at :: integer(),
    failures = 0 :: non_neg_integer()
}).
-type result() :: {noreply, #state{}, timeout()}.

-spec start_link(#kind{}) -> gen_server:start_ret().
start_link(#kind{options = #{keep := Keep, start := Start}}) when Keep =:= none; Start =:= none -> ignore;
start_link(Kind) -> gen_server:start_link(?MODULE, Kind, []).

%% @doc Keys that stop cause one listing a second at most.
-spec refresh(#kind{}, shard_started | key_stopped) -> ok.
refresh(Kind, Why) -> gen_server:cast(remora_entity_kind:get(keeper, Kind, ?MODULE), Why).

-spec init(#kind{}) -> {ok, #state{}, timeout()}.
init(Kind) ->
    remora_entity_kind:put(keeper, self(), Kind),
    {ok, #state{kind = Kind, due_at = remora_time:deadline(?GATHER_MS), listed_at = now_ms()},
     ?GATHER_MS}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
    {reply, {error, unknown_request}, #state{}, timeout()}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_request}, State, ?GATHER_MS}.

-spec handle_cast(shard_started | key_stopped, #state{}) -> result().
handle_cast(shard_started, #state{due_at = Due} = State) ->
    list_at(min(Due, remora_time:deadline(?GATHER_MS)), State);
handle_cast(key_stopped, #state{due_at = Due, listed_at = Last} = State) ->
    list_at(min(Due, max(remora_time:deadline(?GATHER_MS), Last + ?RETRY_MS)), State).

list_at(At, State) -> {noreply, State#state{due_at = At}, remora_time:left(At)}.

now_ms() -> erlang:monotonic_time(millisecond).

%% The application's function runs in a process of its own, so that neither a crash nor a link of it reaches the supervisor.
-spec handle_info(term(), #state{}) -> result().
handle_info(_Timeout, #state{kind = Kind} = Before) ->
    State = Before#state{listed_at = now_ms()},
    Distribute = fun() -> try distribute(Kind) catch Class:Reason:Stack -> {Class, Reason, Stack} end end,
    case remora_lookup:await_or_end(remora_lookup:async(Distribute), ?LIST_MS) of
        {ok, ok} ->
            remora_entity_kind:put(keep_failure, <<>>, Kind),
            list_at(remora_time:deadline(?PERIOD_MS), State#state{failures = 0});
        {ok, Exception} -> failed(Exception, State);
        error -> failed(<<"the function has timed out, or a process linked to it has exited">>, State)
    end.

failed(Why, #state{kind = #kind{id = Name} = Kind, failures = Failures} = State) ->
    _ = Failures > 0 andalso remora_entity_kind:put(keep_failure, remora_failure:brief(Why), Kind),
    Failures rem (?LOG_PERIOD_MS div ?RETRY_MS) =:= 0 andalso
        remora_log:own(error, "the keys of ~ts to keep running could not be listed (attempt ~b): ~ts",
                       [Name, Failures + 1, remora_failure:outline(Why)]),
    list_at(remora_time:deadline(?RETRY_MS), State#state{failures = Failures + 1}).

distribute(Kind) ->
    case [{Shard, Pid} || Shard <- remora_entity_kind:shards(Kind), {Pid, _} <- [remora_entity_kind:get({inbox, Shard}, Kind, none)]] of
        [] -> ok;
        Servers ->
            At = now_ms(),
            Keys = maps:groups_from_list(fun(Key) -> remora_entity_kind:shard_of(Key, Kind) end, valid_keys(Kind)),
            lists:foreach(fun({Shard, Pid}) -> gen_server:cast(Pid, {keep, maps:get(Shard, Keys, []), At}) end,
                          Servers)
    end.

valid_keys(#kind{id = Name, options = #{keep := List}}) ->
    Keys = List(),
    is_list(Keys) orelse error({not_a_list, Keys}),
    {Valid, TooLarge} = lists:partition(fun(Key) -> remora_entity_client:check_key(Key) =:= ok end, Keys),
    TooLarge =/= [] andalso remora_log:own(error, "~b keys of ~ts are too large, and are not kept running", [length(TooLarge), Name]),
    Valid.
