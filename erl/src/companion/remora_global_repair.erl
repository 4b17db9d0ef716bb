%%% @doc Gives this VM's `global' the names that it has lost while nodes reconnected.
%%%
%%% OTP drops a name when its monitor hits a connection that is just closing, and never compares names again. The companions do
%%% compare, so after nodes have come or gone, this process looks for names that only the companion has. It copies one only if the
%%% holder's own node confirms it. A hidden companion has only a copy of this VM's names, so there all nodes are asked for
%%% theirs once one has reconnected.
%%%
%%% The reverse happens too: an unregister misses a node that is just reconnecting, which then keeps the name for ever. Such a name is
%%% removed here once the holder's own node confirms that it is gone. A name that has changed hands needs both repairs.
%%% If a difference remains, the companion may be the one that is wrong (remora_companion_names), or two VMs may have
%%% to join again (remora_global_rejoin). Most repairs need the lock, which OTP may have left behind (remora_global_locks).
%%% @private
-module(remora_global_repair).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(state, {
    supervisor :: pid(),
    timer = none :: reference() | none,
    looks_left = 0 :: non_neg_integer(),
    has_lost_node = false :: boolean(),
    dropped = [] :: [node()], % Names have not been compared since these nodes were disconnected.
    %% These differed at the previous look. What differs twice is not just on its way.
    differences = [] :: [{missing | stale, Name :: term(), pid()}],
    faults = [] :: ordsets:ordset(remora_global_rejoin:fault()),
    locks = [] :: ordsets:ordset(remora_global_locks:lock()),
    rejoins = 0 :: non_neg_integer()
}).

-define(LOOK_MS, 3_000).
-define(LOOKS, 4). % The companions may need some seconds to agree first.
%% Each rejoin starts the looks again, so they must end even if none helps. They are not counted
%% while another node keeps the lock, because `global' cannot work here until it is free.
-define(REJOINS_MAX, 8).
-define(CALL_MS, 2_000).
-define(DROPPED_MAX, 1_000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link(?MODULE, self(), []).

-spec init(Supervisor :: pid()) -> {ok, #state{}}.
init(Supervisor) ->
    ok = net_kernel:monitor_nodes(true),
    State = #state{supervisor = Supervisor},
    case remora_state:is_first_time(?MODULE) of
        true -> {ok, State};
        %% Any node may have come and gone before or during the restart.
        false -> {ok, look_later(?LOOKS, [], State#state{has_lost_node = true, dropped = nodes()})}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({nodeup, _Node}, State) -> {noreply, look_later(?LOOKS, [], State)};
handle_info({nodedown, Node}, #state{supervisor = Sup, dropped = Dropped} = State) ->
    ok = remora_global_guard:install(Sup), % Somebody may have called sys:no_debug/1.
    Latest = lists:sublist([Node | Dropped -- [Node]], ?DROPPED_MAX),
    {noreply, look_later(?LOOKS, [], State#state{has_lost_node = true, dropped = Latest})};
handle_info({timeout, Timer, look}, #state{timer = Timer, dropped = Dropped, differences = Before} = State) ->
    Differences = differences(Dropped),
    Lasting = ordsets:intersection(Before, Differences),
    _ = [spawn(fun() -> repair(Lasting) end) || Lasting =/= []], % A node that hangs must not hold up a shutdown.
    #state{looks_left = Left} = Next = free_locks(rejoin(Differences, State)),
    {noreply, look_later(Left - 1, Differences, Next)};
handle_info(_Other, State) -> {noreply, State}.

rejoin(Differences, #state{looks_left = Left, faults = Before, rejoins = Rejoins} = State) ->
    Faults = remora_global_rejoin:faults([{Name, Pid} || {missing, Name, Pid} <- Differences]),
    case ordsets:intersection(Before, Faults) of
        %% Nodes have come or gone between a first look and the one before it.
        [_ | _] = Lasting when Left < ?LOOKS, Rejoins < ?REJOINS_MAX ->
            _ = spawn(remora_global_rejoin, repair, [Lasting]),
            State#state{faults = Faults, rejoins = Rejoins + 1};
        _ ->
            State#state{faults = Faults}
    end.

%% The looks and the rejoins go on for as long as a lock stays.
free_locks(#state{locks = Before, looks_left = Left} = State) ->
    Locks = remora_global_locks:held_remotely(),
    case ordsets:intersection(Before, Locks) of
        [] ->
            State#state{locks = Locks};
        Lasting ->
            _ = [spawn(remora_global_locks, free_if_abandoned, [Lock]) || Lock <- Lasting],
            State#state{locks = Locks, looks_left = max(Left, ?LOOKS - 1), rejoins = 0}
    end.

look_later(0, _Differences, #state{dropped = Dropped} = State) ->
    ok = remora_state:set_may_miss_names(false),
    State#state{timer = none, looks_left = 0, differences = [], rejoins = 0, dropped = Dropped -- nodes()};
look_later(Left, Differences, #state{has_lost_node = HasLostNode} = State) ->
    ok = remora_state:set_may_miss_names(HasLostNode),
    State#state{timer = erlang:start_timer(?LOOK_MS, self(), look), looks_left = Left, differences = Differences}.

differences(Dropped) ->
    {Nodes, Rows} = case remora_state:mode() of
                        hidden ->
                            Held = remora_global:names_held_on(nodes_to_ask(nodes(), Dropped), ?CALL_MS),
                            {maps:keys(Held),
                             [{Name, Pid} || Names <- maps:values(Held), {Name, {Pid, _}} <- maps:to_list(Names)]};
                        _ -> {[node() | nodes()], ets:tab2list(remora_names)}
                    end,
    Compared = maps:from_keys(Nodes, []),
    Expected = maps:from_list([Row || {_, Pid} = Row <- Rows, is_map_key(node(Pid), Compared)]),
    Missing = [{missing, Name, Pid} || {Name, Pid} <- maps:to_list(Expected), global:whereis_name(Name) =/= Pid],
    Stale = [{stale, Name, Pid} || Name <- global:registered_names(), Pid <- [global:whereis_name(Name)],
                                   is_pid(Pid), maps:get(Name, Expected, none) =/= Pid, is_map_key(node(Pid), Compared)],
    ordsets:from_list(Missing ++ Stale).

%% While two nodes reconnect, either can miss a write of a third node that it never lost.
nodes_to_ask(Connected, Dropped) ->
    case lists:any(fun(Node) -> lists:member(Node, Dropped) end, Connected) of
        true -> Connected;
        false -> []
    end.

%% If the lock stays busy, the next look tries again.
repair(Differences) ->
    _ = remora_global:while_locked(fun(IsLocked) -> IsLocked andalso repair_locked(Differences) end, ?LOOK_MS),
    remora_companion_names:repair([{Name, Pid} || {_, Name, Pid} <- Differences, differs_from_companion(Name, Pid)]).

differs_from_companion(Name, Pid) -> (global:whereis_name(Name) =:= Pid) =/= (remora_mirror:peek(Name) =:= {ok, Pid}).

%% The restored names are checked again, because a node that does not know this one unregisters without its lock.
repair_locked(Differences) ->
    Stale = lists:filter(fun remove/1, ask_holders([{Name, Pid} || {stale, Name, Pid} <- Differences])),
    Restored = lists:filter(fun restore/1, ask_holders([{Name, Pid} || {missing, Name, Pid} <- Differences])),
    Removed = Stale ++ lists:filter(fun remove/1, ask_holders([{Name, Pid} || {Name, Pid, _} <- Restored])),
    report("global had lost these names while nodes reconnected, and has them again: ~0tP", Restored),
    report("global had kept these names although they were unregistered: ~0tP", Removed).

ask_holders(Names) -> remora_global:ask_holders(Names, ?CALL_MS).

restore({Name, Pid, {Pid, Resolve}}) ->
    global:whereis_name(Name) =:= undefined andalso remora_global:insert_here(Name, Pid, Resolve) =:= ok;
restore(_Gone) -> false.

remove({_Name, Pid, {Pid, _}}) -> false;
remove({Name, Pid, _}) -> global:whereis_name(Name) =:= Pid andalso remora_global:delete_on([node()], Name, infinity) =:= ok.

report(_Format, []) -> ok;
report(Format, Repaired) -> remora_log:own(notice, Format, [[Name || {Name, _, _} <- Repaired], 10]).
