%%% @doc Gives up the global names that this VM was granted before its first join, if they were in use.
%%%
%%% A VM that starts cannot tell a late network from hosts that are off, so it may grant a name that
%%% a running process has. OTP's join would end an arbitrary one of the two. When a node connects, this
%%% process therefore takes the lock of this VM's `global', which keeps it from joining, and first asks
%%% that node who has its names. A visible companion would be faster, so it holds its joins until then.
%%%
%%% The holder may have been granted the name in the same way, so only the later of the two gives way.
%%% No question has a timeout, because a node that does not answer cannot complete a join either.
%%% @private
-module(remora_early_names).
-behaviour(gen_server).

-export([start_link/0, grant/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(LOCK_MS, 3_000). % Registrations wait this long for a node that connects and then hangs.

-record(state, {
    subscription = none :: reference() | none,
    %% A node is asked `again' if a name was granted while it was being asked.
    nodes = #{} :: #{node() => asking | again | asked},
    unlock_timer = none :: reference() | none
}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    case remora_otp:is_known() of
        true -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []);
        false -> ignore
    end.

%% @doc Runs a registration. Without discovery, the application decides when to connect, as in plain OTP.
-spec grant(fun(() -> Answer)) -> Answer.
grant(Register) ->
    case is_early() of
        true ->
            ok = remora_state:set_early_names({since, os:system_time(millisecond)}),
            ok = hold_joins(),
            try Register() after gen_server:cast(?MODULE, granted) end;
        false ->
            Register()
    end.

is_early() ->
    remora_state:early_names() =/= joined
        andalso remora_state:first_round() =/= none
        andalso remora_state:shares_global()
        andalso remora_otp:is_known().

-spec init([]) -> {ok, #state{}}.
init([]) ->
    _ = process_flag(priority, high), % It must have the lock before a join does.
    case remora_state:early_names() of
        {since, _} ->
            ok = hold_joins(),
            gen_server:cast(self(), granted);
        _ ->
            ok
    end,
    {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(granted, State) ->
    ok = remora_global_joins:note_joined(remora_global:known_nodes()),
    case remora_state:early_names() of
        joined ->
            {noreply, State};
        _ ->
            Subscribed = subscribe(State),
            {noreply, lists:foldl(fun ask_after_grant/2, Subscribed, peers())}
    end;
handle_cast(_Other, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({nodeup, Node}, State) ->
    {noreply, ask_new_peer(Node, State)};
handle_info({remora_node, _Ref, {up, Node}}, #state{nodes = Nodes} = State) when not is_map_key(Node, Nodes) ->
    {noreply, ask_new_peer(Node, State)};
handle_info({{asked, Node}, _, process, _, _}, #state{nodes = Nodes} = State) ->
    Next = State#state{nodes = Nodes#{Node := asked}},
    case map_get(Node, Nodes) of
        again -> {noreply, ask(Node, Next)};
        asking -> {noreply, let_join(Next)}
    end;
handle_info({remora_node, _Ref, {down, Node, _}}, #state{nodes = Nodes} = State)
  when map_get(Node, Nodes) =:= asked ->
    {noreply, State#state{nodes = maps:remove(Node, Nodes)}};
handle_info({timeout, Timer, unlock}, #state{unlock_timer = Timer} = State) ->
    {noreply, unlock(State)};
handle_info(_Other, State) ->
    {noreply, State}.

%% The subscription reports the peers of the companion.
subscribe(#state{subscription = none} = State) ->
    ok = net_kernel:monitor_nodes(true),
    {ok, Ref} = remora_subscriptions:subscribe(nodes, self()),
    State#state{subscription = Ref};
subscribe(State) ->
    State.

peers() -> lists:usort(nodes() ++ remora_node_rows:visible()) -- [node(), remora_state:companion()].

ask_new_peer(Node, State) ->
    case remora_state:early_names() =/= joined andalso lists:member(Node, peers()) of
        true -> ask(Node, lock(State));
        false -> State
    end.

%% The lock would delay the next registration, and remora_name_sync asks connected nodes too.
ask_after_grant(Node, #state{nodes = Nodes} = State) when is_map_key(Node, Nodes) -> ask(Node, State);
ask_after_grant(Node, State) -> ask_new_peer(Node, State).

ask(Node, #state{nodes = Nodes} = State) ->
    case maps:get(Node, Nodes, asked) of
        asked ->
            _ = spawn_opt(fun() -> yield_to(Node) end, [link, {monitor, [{tag, {asked, Node}}]}]),
            State#state{nodes = Nodes#{Node => asking}};
        _ ->
            State#state{nodes = Nodes#{Node := again}}
    end.

%% ---- Keeping joins out --------------------------------------------------------------------------

hold_joins() ->
    case {remora_state:mode(), peers()} of
        {visible, []} -> remora_door:tell(remora_door:hold_joins(true));
        _ -> ok
    end.

lock(State) ->
    _ = global:set_lock({global, self()}, [node()], 0),
    State#state{unlock_timer = erlang:start_timer(?LOCK_MS, self(), unlock)}.

unlock(State) ->
    true = global:del_lock({global, self()}, [node()]),
    State#state{unlock_timer = none}.

let_join(#state{nodes = Nodes} = State) ->
    ok = remora_door:tell(remora_door:hold_joins(false)),
    case lists:usort(maps:values(Nodes)) of
        [asked] -> unlock(State);
        _ -> State
    end.

%% ---- Asking a node ------------------------------------------------------------------------------

yield_to(Node) ->
    case lists:filter(fun remora_global_yield:is_arbitrary/1, remora_global_yield:own_names()) of
        [] -> ok;
        OwnNames -> yield_to(Node, OwnNames)
    end.

yield_to(Node, OwnNames) ->
    Theirs = case call(Node, global, registered_names, []) of
                 {ok, Names} when is_list(Names) -> maps:from_keys(Names, []);
                 _ -> #{}
             end,
    Conflicts = conflicts(Node, [Own || {Name, _, _} = Own <- OwnNames, is_map_key(Name, Theirs)]),
    Earlier = lists:filter(fun is_earlier/1, lists:usort([node(Holder) || {_, Holder} <- Conflicts])),
    Lost = [Own || {Own, Holder} <- Conflicts, lists:member(node(Holder), Earlier)],
    case Lost =/= [] andalso remora_outsiders:among([Node], infinity) of
        %% A holder that has hung may have given way meanwhile.
        [] -> lists:foreach(fun give_up/1, conflicts(Node, Lost));
        _ -> ok
    end.

give_up({Own, Holder}) -> remora_global_yield:give_up(Own, Holder, "had it before this VM joined").

conflicts(Node, OwnNames) ->
    Lookups = [{Node, {global, whereis_name, [Name]}} || {Name, _, _} <- OwnNames],
    Answers = lists:zip(OwnNames, remora_erpc:call_all(Lookups, infinity)),
    [{Own, Holder} || {Own, {ok, Holder}} <- Answers, is_pid(Holder), node(Holder) =/= node()].

%% Both VMs compare the same two numbers, so they agree even if their clocks do not.
is_earlier(Node) ->
    case {since(Node), remora_state:early_names()} of
        {{ok, Theirs}, {since, Ours}} -> {Theirs, Node} < {Ours, node()};
        _ -> false
    end.

since(Node) ->
    case call(Node, remora_state, early_names, []) of
        {ok, {since, Ms}} -> {ok, Ms};
        _ -> start_time(Node)
    end.

%% A native node has none.
start_time(Node) ->
    case {call(Node, erlang, system_info, [start_time]), call(Node, erlang, time_offset, [])} of
        {{ok, Start}, {ok, Offset}} -> {ok, erlang:convert_time_unit(Start + Offset, native, millisecond)};
        _ -> unknown
    end.

call(Node, Module, Function, Args) -> remora_erpc:call(Node, Module, Function, Args, infinity).
