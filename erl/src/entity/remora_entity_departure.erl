%%% @doc Hands off the shards of this VM and delivers its buffered letters before it stops. It is the last child of the kind's
%%% supervisor, so the others still run meanwhile. On SIGTERM it acts by itself where no application would stop that supervisor.
%%% @private
-module(remora_entity_departure).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-include("remora_entity.hrl").

-define(SUBSCRIBE_MS, 1_000).
-define(RELEASE_MS, 1_000).
-define(FIRST_FLUSH_MS, 1_000).
-define(LAST_FLUSH_MS, 5_000).
-define(HEIR_MS, 1_000).
-define(ALL_HEIRS_MS, 2_000).

-record(state, {
    kind :: #kind{},
    subscriptions = #{sigterm => none, sigterm_last => none} :: #{atom() => reference() | none}
}).

-spec start_link(#kind{}) -> gen_server:start_ret().
start_link(Kind) -> gen_server:start_link(?MODULE, Kind, []).

-spec init(#kind{}) -> {ok, #state{}}.
init(Kind) ->
    _ = process_flag(trap_exit, true),
    {ok, subscribe(#state{kind = Kind})}.

%% Subscriptions end when all of remora is stopped.
subscribe(#state{subscriptions = Subscriptions} = State) ->
    _ = remora_time:send_on_grid(?SUBSCRIBE_MS, subscribe),
    State#state{subscriptions = maps:map(fun renew/2, Subscriptions)}.

renew(Topic, Ref) ->
    case remora_subscriptions:exists(Topic, Ref) orelse remora_subscriptions:subscribe(Topic, self()) of
        {ok, New} -> New;
        _ExistsOrNotRunning -> Ref
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown_request}, #state{}}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(subscribe, State) ->
    {noreply, subscribe(State)};
handle_info({remora_farewell, _, {Step, Reply}}, #state{kind = Kind} = State) ->
    case Step of
        stop -> hand_off([Kind]);
        finish -> finish(Kind)
    end,
    Reply ! {Reply, stopped},
    {noreply, State};
handle_info(_Other, State) -> {noreply, State}.

%% Entities of different kinds may call each other. So when the VM stops, all kinds hand off before the first refuses letters.
-spec terminate(term(), #state{}) -> ok.
terminate(shutdown, #state{kind = Kind}) ->
    hand_off(case remora_state:is_vm_stopping() of true -> remora_entity_kind:all(); false -> [Kind] end),
    finish(Kind);
terminate(_Crash, _State) -> ok.

%% The letters go first, because this VM may be the last host.
hand_off(Kinds) ->
    lists:foreach(fun announce/1, Kinds),
    _ = [remora_entity_sender:flush(Kind, ?FIRST_FLUSH_MS) || Kind <- Kinds],
    IsReleased = fun() -> lists:usort(lists:map(fun remora_entity_host:leave/1, Kinds)) =:= [released] end,
    _ = IsReleased() orelse lists:foreach(fun await_shards/1, Kinds),
    remora_time:await(fun() -> IsReleased() orelse not remora_state:is_up() end, ?RELEASE_MS).

%% Another kind may have stopped already.
announce(Kind) ->
    try remora_entity_kind:put(is_departing, true, Kind)
    catch error:badarg -> ok
    end.

await_shards(Kind) ->
    case remora_entity_host:leave(Kind) of
        running -> receive after 5 -> await_shards(Kind) end;
        _ -> ok
    end.

finish(Kind) ->
    remora_entity_sender:seal(Kind),
    Left = remora_entity_sender:flush(Kind, ?LAST_FLUSH_MS),
    Left > 0 andalso report_unsent(Left, Kind),
    remora_entity_reporter:flush(Kind),
    pass_on_losses(Left, Kind),
    remora_entity_telemetry:flush(Kind).

report_unsent(Count, Kind) ->
    Why = #{reason => remora_entity_error:node_is_stopping()},
    remora_entity_telemetry:emit([entity, dropped], Count, Why, Kind),
    remora_log:own(warning, "~b messages for ~ts are dropped, because no owner took them before "
                            "this node stopped", [Count, remora_entity_kind:name(Kind)]).

%% The newest owner is the least likely to stop next, and a node that only calls the kind will do
%% too. If one counts them but answers too late, they are counted twice, which beats never.
pass_on_losses(_Unsent, #kind{id = {singleton, _}}) ->
    ok;
pass_on_losses(Unsent, #kind{id = Name} = Kind) ->
    Losses = maps:update_with(dropped_messages, fun(Count) -> Count + Unsent end, Unsent,
                              remora_entity_reporter:last_losses(Kind)),
    Deadline = remora_time:deadline(?ALL_HEIRS_MS),
    IsDone = fun(Node) ->
                     Ms = min(?HEIR_MS, remora_time:left(Deadline)),
                     Ms =:= 0 orelse {ok, ok} =:=
                         remora_erpc:call(Node, remora_entity_reporter, inherit, [Name, Losses], Ms)
             end,
    _ = lists:sum(maps:values(Losses)) > 0
        andalso lists:any(IsDone, lists:uniq(remora_entity_kind:other_owners(Kind) ++ nodes())),
    ok.
