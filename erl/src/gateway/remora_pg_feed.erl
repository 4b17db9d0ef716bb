%%% @doc Keeps a hidden companion's copy of one scope of this VM's `pg'. Its status pages and subscribers use that copy.
%%%
%%% To the companion this process is a peer in the protocol of `pg', and its only one. Events never pile up for a
%%% companion that does not read: they are dropped, and the whole scope is sent when the connection takes data again.
%%%
%%% A lone change is sent at once. Those after it share a message: all of the next millisecond, or
%%% only those that have already arrived if this VM has subscribers, who must not wait.
%%%
%%% The companion announces members only if it was sent the control request `join'. They are joined in `pg' from here.
%%% @private
-module(remora_pg_feed).
-behaviour(gen_server).

-export([start_link/2, stop/1, flush/2, has_peer/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type change() :: {Group :: term(), Joined :: [pid()], Left :: [pid()]}.

-record(state, {
    scope :: atom(),
    %% The companion's process for the scope.
    peer :: {atom(), node()},
    %% The subscription to `pg', or `none' while the connection is full.
    events = none :: reference() | none,
    %% The changes that have not been sent, newest first, and their size.
    unsent = [] :: [change()],
    unsent_bytes = 0 :: non_neg_integer(),
    %% Whether the message `gathered' is on its way.
    is_gathering = false :: boolean(),
    %% The members that the companion has announced. It must not hear of them again from here.
    announced = #{} :: #{Group :: term() => [pid()]},
    %% The events that `pg' may have sent for the companion's own changes, with an id for each, oldest first.
    echoes = #{} :: #{Event :: tuple() => [reference()]}
}).

-define(GATHER_MS, 1).
-define(UPDATE_BYTES_MAX, 32 bsl 10).
-define(RETRY_MS, 50).
-define(STOP_MS, 2_000).

-spec start_link(Scope :: atom(), Companion :: node()) -> gen_server:start_ret().
start_link(Scope, Companion) -> gen_server:start_link(?MODULE, {Scope, Companion}, []).

-spec stop(pid()) -> ok.
stop(Feed) ->
    try gen_server:stop(Feed, normal, ?STOP_MS)
    catch exit:_ -> true = exit(Feed, kill), ok
    end.

%% @doc Returns when the earlier changes of the scope have been passed on, or the time is over.
-spec flush(pid(), timeout()) -> ok.
flush(Feed, Timeout) ->
    try gen_server:call(Feed, flush, Timeout)
    catch exit:{_, {gen_server, call, _}} -> ok
    end.

%% @doc A feed ends with the companion's process, so it answers only if it has not lost that so far.
-spec has_peer(pid()) -> boolean().
has_peer(Feed) ->
    try gen_server:call(Feed, flush, ?STOP_MS) of
        ok -> true
    catch exit:{_, {gen_server, call, _}} -> false
    end.

-spec init({atom(), node()}) -> {ok, #state{}, {continue, meet}}.
init({Scope, Companion}) -> {ok, #state{scope = Scope, peer = {Scope, Companion}}, {continue, meet}}.

-spec handle_continue(meet, #state{}) -> {noreply, #state{}}.
handle_continue(meet, #state{scope = Scope, peer = Peer} = State) ->
    _ = monitor(process, Scope, [{tag, scope_down}]),
    _ = monitor(process, Peer, [{tag, peer_down}]),
    _ = erlang:send(Peer, {discover, self()}, [noconnect]),
    {noreply, send_scope(State)}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, ok, #state{}}.
handle_call(_Flush, _From, State) -> {reply, ok, send_update(State)}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({sync, _Peer, Groups}, #state{announced = Announced} = State) ->
    Join = fun({Group, Pids}, Acc) -> join(Group, Pids -- maps:get(Group, Announced, []), Acc) end,
    {noreply, lists:foldl(Join, State, Groups)};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info(Event, #state{echoes = Echoes} = State) when is_map_key(Event, Echoes) ->
    {noreply, forget_echo(Event, hd(map_get(Event, Echoes)), State)};
handle_info({echo_overdue, Event, Id}, State) -> {noreply, forget_echo(Event, Id, State)};
handle_info({Events, join, Group, Pids}, #state{events = Events} = State) ->
    {noreply, add({Group, Pids, []}, State)};
handle_info({Events, leave, Group, Pids}, #state{events = Events} = State) ->
    {noreply, add({Group, [], Pids}, State)};
handle_info(gathered, #state{unsent = []} = State) -> {noreply, State#state{is_gathering = false}};
handle_info(gathered, State) -> {noreply, gather(send_update(State))};
%% An empty join changes nothing, and shows whether the connection takes data.
handle_info(retry, #state{peer = Peer} = State) ->
    case erlang:send(Peer, {join, self(), none, []}, [noconnect, nosuspend]) of
        nosuspend -> {noreply, retry_later(State)};
        _ -> {noreply, send_scope(State)}
    end;
handle_info({join, _Peer, Group, Pids}, State) -> {noreply, join(Group, Pids, State)};
handle_info({leave, _Peer, Pids, Groups}, State) ->
    {noreply, lists:foldl(fun(Group, Acc) -> leave(Group, Pids, Acc) end, State, Groups)};
handle_info({peer_down, _, process, _, _}, State) -> {stop, normal, State};
handle_info({scope_down, _, process, _, _}, State) -> {stop, {shutdown, scope_down}, State};
handle_info(_Other, State) -> {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{scope = Scope, announced = Announced}) ->
    maps:foreach(fun(Group, Pids) -> remora_pg:call_pg(leave, Scope, Group, Pids) end, Announced).

-spec add(change(), #state{}) -> #state{}.
add(_Change, #state{events = none} = State) ->
    State; % The whole scope will be sent.
add(Change, #state{is_gathering = false} = State) ->
    gather(send_update(State#state{unsent = [Change]}));
add(Change, #state{unsent = Unsent, unsent_bytes = Before} = State) ->
    case Before + erlang:external_size(Change) of
        Bytes when Bytes > ?UPDATE_BYTES_MAX, Unsent =/= [] -> add(Change, send_update(State));
        Bytes -> State#state{unsent = [Change | Unsent], unsent_bytes = Bytes}
    end.

-spec gather(#state{}) -> #state{}.
gather(State) ->
    _ = case remora_state:subscriptions(pg) of
            0 -> erlang:send_after(?GATHER_MS, self(), gathered);
            _ -> self() ! gathered
        end,
    State#state{is_gathering = true}.

-spec send_update(#state{}) -> #state{}.
send_update(#state{unsent = []} = State) ->
    State;
send_update(#state{unsent = Unsent} = State) ->
    send({update, self(), lists:reverse(Unsent)}, State#state{unsent = [], unsent_bytes = 0}).

send_scope(#state{scope = Scope, announced = Announced} = State) ->
    {Events, Groups} = pg:monitor_scope(Scope),
    Members = [{Group, Pids -- maps:get(Group, Announced, [])} || {Group, Pids} <- maps:to_list(Groups)],
    send({'$gen_cast', {sync, self(), Members}}, State#state{events = Events}).

send(Message, #state{scope = Scope, peer = Peer, events = Events} = State) ->
    case erlang:send(Peer, Message, [noconnect, nosuspend]) of
        nosuspend ->
            _ = pg:demonitor(Scope, Events),
            retry_later(State#state{events = none});
        _ -> State
    end.

retry_later(State) ->
    _ = erlang:send_after(?RETRY_MS, self(), retry),
    State.

join(Group, PidOrPids, #state{announced = Announced} = State) ->
    Pids = [Pid || Pid <- lists:flatten([PidOrPids]), node(Pid) =:= node()],
    change(join, Group, Pids, Pids ++ maps:get(Group, Announced, []), State).

leave(Group, PidOrPids, #state{announced = Announced} = State) ->
    Before = maps:get(Group, Announced, []),
    Left = Before -- lists:flatten([PidOrPids]),
    change(leave, Group, Before -- Left, Left, State).

change(_Change, _Group, [], _Members, State) -> State;
change(Change, Group, Pids, Members, #state{scope = Scope, events = Events, announced = Announced} = Before) ->
    _ = remora_pg:call_pg(Change, Scope, Group, Pids),
    State = expect_echo({Events, Change, Group, Pids}, Before),
    case Members of
        [] -> State#state{announced = maps:remove(Group, Announced)};
        _ -> State#state{announced = Announced#{Group => Members}}
    end.

%% `pg' notifies its subscribers before it answers, so any echo is ahead of `echo_overdue'. A
%% `receive' would read the whole mailbox to find it.
-spec expect_echo(Event :: tuple(), #state{}) -> #state{}.
expect_echo(Event, #state{echoes = Echoes} = State) ->
    Id = make_ref(),
    self() ! {echo_overdue, Event, Id},
    State#state{echoes = Echoes#{Event => maps:get(Event, Echoes, []) ++ [Id]}}.

-spec forget_echo(Event :: tuple(), Id :: reference(), #state{}) -> #state{}.
forget_echo(Event, Id, #state{echoes = Echoes} = State) ->
    case lists:delete(Id, maps:get(Event, Echoes, [])) of
        [] -> State#state{echoes = maps:remove(Event, Echoes)};
        Ids -> State#state{echoes = Echoes#{Event := Ids}}
    end.
