%%% @doc Connects one pg scope of a hidden companion to OTP's scope of the same name in this VM.
%%%
%%% To the companion this process is a peer in the protocol of `pg', and its only one: it has every member that OTP's scope
%%% knows. What the companion announces, which is what this VM has joined through remora, is joined in OTP's scope, and other
%%% nodes learn of it from there. Changes that pile up cancel each other, so the backlog is limited by the memberships.
%%% @private
-module(remora_pg_bridge).
-behaviour(gen_server).

-export([start_link/2, stop/1, flush/2, leave_all/2]).
-export([ensure_scope/1, is_name_taken/1, stop_scope_if_unused/2]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type counts(Key) :: #{Key => integer()}.
-record(state, {
    scope :: atom(),
    peer :: {atom(), node()},
    events :: reference() | undefined,
    joined :: ets:table(), % {{Group, Pid}, Count}; the gateway inherits it, and leaves the groups if this process is killed.
    pending = #{} :: counts({Group :: term(), pid()}),
    %% The events that this process has caused itself. They are all in the mailbox ahead of the marker.
    echoes = #{} :: counts({join | leave, Group :: term(), pid()}),
    marker = none :: reference() | none
}).

-define(STOP_MS, 2_000).

-spec start_link(Scope :: atom(), Companion :: node()) -> gen_server:start_ret().
start_link(Scope, Companion) -> gen_server:start_link(?MODULE, {Scope, Companion, self()}, []).

%% @doc Its memberships are left by the time it returns, or by the gateway as the heir.
-spec stop(pid()) -> ok.
stop(Bridge) ->
    try gen_server:stop(Bridge, normal, ?STOP_MS)
    catch exit:_ -> true = exit(Bridge, kill), ok
    end.

-spec flush(pid(), timeout()) -> ok.
flush(Bridge, Timeout) ->
    try gen_server:call(Bridge, flush, Timeout)
    catch exit:{_, {gen_server, call, _}} -> ok
    end.

-spec leave_all(Scope :: atom(), Joined :: ets:table()) -> ok.
leave_all(Scope, Joined) ->
    Groups = by_group(ets:tab2list(Joined)),
    true = ets:delete(Joined),
    try maps:foreach(fun(Group, Pids) -> pg:leave(Scope, Group, Pids) end, Groups)
    catch exit:{_, {gen_server, call, _}} -> ok % The scope has ended, and its members with it.
    end.

%% ---- OTP's scope ------------------------------------------------------------------------------------------------------

%% @doc The scope is not linked to anything, because the application may come to use it too.
-spec ensure_scope(atom()) -> {started, pid()} | running | name_taken.
ensure_scope(Scope) ->
    case not is_name_taken(Scope) andalso pg:start(Scope) of
        {ok, Pid} -> {started, Pid};
        {error, {already_started, _}} -> running;
        _ -> name_taken
    end.

%% @doc A scope is a process and a table of one name.
-spec is_name_taken(atom()) -> boolean().
is_name_taken(Scope) -> whereis(Scope) =/= ets:info(Scope, owner).

-spec stop_scope_if_unused(atom(), pid()) -> ok.
stop_scope_if_unused(Scope, Pid) ->
    try whereis(Scope) =:= Pid andalso pg:which_local_groups(Scope) =:= [] andalso gen_server:stop(Pid, normal, ?STOP_MS) of
        _ -> ok
    catch _:_ -> ok % It has ended meanwhile.
    end.

%% ---- The process ------------------------------------------------------------------------------------------------------

-spec init({atom(), node(), Gateway :: pid()}) -> {ok, #state{}, {continue, meet}}.
init({Scope, Companion, Gateway}) ->
    process_flag(trap_exit, true),
    {ok, #state{scope = Scope, peer = {Scope, Companion}, joined = ets:new(joined, [set, {heir, Gateway, Scope}])}, {continue, meet}}.

-spec handle_continue(meet, #state{}) -> {noreply, #state{}}.
handle_continue(meet, #state{scope = Scope, peer = Peer} = State) ->
    _ = monitor(process, Scope, [{tag, scope_down}]),
    _ = monitor(process, Peer, [{tag, peer_down}]),
    {Events, Groups} = pg:monitor_scope(Scope),
    send({discover, self()}, State),
    send({'$gen_cast', {sync, self(), maps:to_list(Groups)}}, State),
    {noreply, State#state{events = Events}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, ok, #state{}}.
handle_call(_Flush, _From, State) -> {reply, ok, apply_pending(State)}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({sync, _Peer, Groups}, State) ->
    {noreply, lists:foldl(fun({Group, Pids}, Acc) -> note(Group, Pids, 1, Acc) end, State, Groups)};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({join, _Peer, Group, Pids}, State) -> {noreply, note(Group, Pids, 1, State)};
handle_info({leave, _Peer, Pids, Groups}, State) ->
    {noreply, lists:foldl(fun(Group, Acc) -> note(Group, Pids, -1, Acc) end, State, Groups)};
handle_info({Events, Change, Group, Pids}, #state{events = Events, echoes = Before} = State) ->
    {Foreign, Echoes} = lists:foldl(fun(Pid, Acc) -> unless_echo({Change, Group, Pid}, Acc) end, {[], Before}, Pids),
    Foreign =/= [] andalso send(case Change of join -> {join, self(), Group, Foreign}; leave -> {leave, self(), Foreign, [Group]} end, State),
    {noreply, State#state{echoes = Echoes}};
handle_info(Marker, #state{marker = Marker} = State) -> {noreply, apply_pending(State#state{echoes = #{}, marker = none})};
handle_info({peer_down, _, process, _, _}, State) -> {stop, normal, State};
handle_info({scope_down, _, process, _, _}, State) -> {stop, {shutdown, scope_down}, State};
handle_info(_Other, State) -> {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{scope = Scope, joined = Joined}) -> leave_all(Scope, Joined).

send(Message, #state{peer = Peer}) -> _ = erlang:send(Peer, Message, [noconnect]), ok.

unless_echo({_, _, Pid} = Event, {Foreign, Echoes}) when not is_map_key(Event, Echoes) -> {[Pid | Foreign], Echoes};
unless_echo(Event, {Foreign, Echoes}) -> {Foreign, add(Event, -1, Echoes)}.

note(Group, Pid, By, State) when is_pid(Pid) -> note(Group, [Pid], By, State);
note(Group, Pids, By, #state{pending = Before, marker = Marker} = State) ->
    Noted = State#state{pending = lists:foldl(fun(Pid, Acc) -> add({Group, Pid}, By, Acc) end, Before, [P || P <- Pids, node(P) =:= node()])},
    case Marker of
        none -> mark(Noted);
        _ -> Noted
    end.

mark(State) ->
    Marker = make_ref(),
    self() ! Marker,
    State#state{marker = Marker}.

apply_pending(#state{pending = Pending} = State) when map_size(Pending) =:= 0 -> State;
apply_pending(#state{scope = Scope, joined = Joined, pending = Pending, echoes = Before} = State) ->
    Changes = maps:to_list(Pending),
    _ = [ets:update_counter(Joined, Key, By, {Key, 0}) =:= 0 andalso ets:delete(Joined, Key) || {Key, By} <- Changes],
    maps:foreach(fun(Group, Pids) -> pg:join(Scope, Group, Pids) end, by_group(Changes)),
    maps:foreach(fun(Group, Pids) -> pg:leave(Scope, Group, Pids) end, by_group([{Key, -By} || {Key, By} <- Changes])),
    Echo = fun({{Group, Pid}, By}, Acc) -> add({case By > 0 of true -> join; false -> leave end, Group, Pid}, abs(By), Acc) end,
    mark(State#state{pending = #{}, echoes = lists:foldl(Echo, Before, Changes)}).

%% Each process is listed as often as its count says, if that is positive.
by_group(Counts) ->
    maps:groups_from_list(fun({Group, _}) -> Group end, fun({_, Pid}) -> Pid end,
                          [Key || {Key, Count} <- Counts, Count > 0, _ <- lists:seq(1, Count)]).

add(Key, By, Counts) ->
    case maps:get(Key, Counts, 0) + By of
        0 -> maps:remove(Key, Counts);
        Sum -> Counts#{Key => Sum}
    end.
