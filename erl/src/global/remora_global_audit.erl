%%% @doc Looks for what `global' has left wrong on this VM.
%%%
%%% It names the holders whose claims the companion is to compare with its table and this VM's
%%% (cnode/global/reconciler.hpp): those that have connected or whose rows are in doubt, and a
%%% few others in each period. After nodes have come or gone, it also looks for joins that did not
%%% finish and for locks that OTP has left behind. Native nodes repair both themselves
%%% (cnode/global/mutual.hpp, cnode/global/lock_expiry.hpp).
%%% @private
-module(remora_global_audit).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(state, {
    %% These are compared with in the next period, because OTP can drop names just after a join.
    recent = [] :: ordsets:ordset(node()),
    %% These have not had their periodic comparison yet.
    turns = [] :: [node()],
    looks_left = 0 :: non_neg_integer(),
    %% These were found at the previous look. What is found twice is not just on its way.
    half_joined = [] :: ordsets:ordset(node()),
    locks = [] :: ordsets:ordset(remora_global:lock()),
    rejoins = 0 :: non_neg_integer()
}).

-define(PERIOD_MS, 3_000).
-define(TURNS_PER_PERIOD, 2).
-define(LOOKS, 5).
-define(CALL_MS, 2_000).
-define(CONNECT_MS, 5_000).
%% Each rejoin starts the looks again, so they must end even if none helps. They are not counted
%% while another node keeps the lock, because `global' cannot work here until it is free.
-define(REJOINS_MAX, 8).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% Any node may have come and gone before this start, and the companion may be a new one.
-spec init([]) -> {ok, #state{}}.
init([]) ->
    ok = net_kernel:monitor_nodes(true),
    ok = remora_join_server:companion_started(),
    _ = remora_time:send_on_grid(?PERIOD_MS, period),
    {ok, compare([node() | nodes()], #state{looks_left = ?LOOKS})}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({nodeup, Node}, State) ->
    ok = remora_state:set_newcomers(ordsets:add_element(Node, remora_state:newcomers())),
    {noreply, compare([Node], State#state{looks_left = ?LOOKS})};
handle_info({nodedown, _Node}, State) ->
    ok = remora_global_repairs:install(), % Somebody may have called sys:no_debug/1.
    {noreply, compare([node()], State#state{looks_left = ?LOOKS})};
handle_info({doubted_rows, Holders}, State) ->
    {noreply, compare(Holders, State)};
handle_info(period, #state{recent = Recent, turns = Turns} = State) ->
    _ = remora_time:send_on_grid(?PERIOD_MS, period),
    ok = remora_global_repairs:install(),
    ok = remora_own_names:expire(),
    ok = remora_stamps:expire(),
    IsNew = fun(Node) -> lists:member(Node, Recent) orelse is_unreached_member(Node) end,
    ok = remora_state:set_newcomers(lists:filter(IsNew, remora_state:newcomers())),
    Waiting = case Turns of [] -> nodes(); _ -> Turns end,
    Due = lists:sublist(Waiting, ?TURNS_PER_PERIOD),
    %% A companion that was not connected has written names without this VM.
    Vms = lists:flatmap(fun remora_node_rows:vm_of/1, Recent),
    Untold = case ask_companion([node() | Due ++ Recent ++ Vms]) of ok -> []; _ -> Recent end,
    {noreply, look(State#state{recent = [Node || Node <- Untold, lists:member(Node, nodes())],
                               turns = Waiting -- Due})};
handle_info(_Other, State) ->
    {noreply, State}.

%% The companion cannot compare its names, and would make each write wait while it dials it.
is_unreached_member(Node) ->
    remora_node_rows:is_only_peer_of_vm(Node)
        andalso lists:member(Node, remora_global:known_nodes()).

compare(Holders, #state{recent = Recent} = State) ->
    _ = ask_companion(Holders),
    State#state{recent = ordsets:union(Recent, ordsets:from_list(Holders))}.

ask_companion(Holders) ->
    remora_door:try_tell(remora_door:check_claims(remora_state:shares_global(), Holders)).

look(#state{looks_left = 0} = State) ->
    State#state{half_joined = [], locks = [], rejoins = 0};
look(State) ->
    Next = case remora_global:view(infinity) of
               {ok, _} -> free_locks(rejoin(State));
               {error, _} -> State
           end,
    Next#state{looks_left = Next#state.looks_left - 1}.

%% ---- Joins that did not finish ------------------------------------------------------------------

%% Nodes have come or gone between a first look and the one before it.
rejoin(#state{looks_left = Left, half_joined = Before, rejoins = Rejoins} = State) ->
    Nodes = half_joined(),
    case ordsets:intersection(Before, Nodes) of
        [_ | _] = Lasting when Left < ?LOOKS, Rejoins < ?REJOINS_MAX ->
            _ = spawn(fun() -> reconnect_if_half_joined(Lasting) end),
            State#state{half_joined = Nodes, rejoins = Rejoins + 1};
        _ ->
            State#state{half_joined = Nodes}
    end.

%% If the introduction of two VMs crosses the report of a loss, one of them does not know the other,
%% and grants its names again. A join that is under way can look the same.
half_joined() ->
    Unknown = nodes() -- remora_global:known_nodes(),
    Synced = remora_global:synced_nodes(),
    Answers = remora_global:known_on_vms(Unknown, ?CALL_MS),
    ordsets:from_list([Node || {Node, {ok, Theirs}} <- lists:zip(Unknown, Answers),
                               lists:member(node(), Theirs) orelse lists:member(Node, Synced)]).

%% OTP joins two nodes only when they connect. The fault must remain while the lock keeps out joins,
%% except for a node that gets no join here, because it may hold the lock while it waits for one.
reconnect_if_half_joined(Nodes) ->
    Confirm = fun(true) -> half_joined();
                 (false) -> lists:usort(remora_global:synced_nodes() -- remora_global:known_nodes())
              end,
    Confirmed = remora_global:while_locked(Confirm, ?CALL_MS),
    lists:foreach(fun reconnect/1, ordsets:intersection(Nodes, Confirmed)).

reconnect(Node) ->
    Text = "global: ~ts and this VM disagree on whether they have joined; reconnecting them",
    remora_log:own(warning, Text, [Node]),
    IsBack = fun() -> net_kernel:connect_node(Node) =/= false end,
    case remora_link:disconnect(Node) of
        ok -> remora_time:await_by_clock(IsBack, ?CONNECT_MS);
        {error, not_connected} -> ok
    end.

%% ---- Locks that were left behind ----------------------------------------------------------------

%% OTP's locker and registrar do not unlock a node that they have lost in mid-round. If that node
%% has reconnected, it stays locked, and can neither register a name nor join.
%%
%% The looks and the rejoins go on for as long as a lock stays.
free_locks(#state{locks = Before, looks_left = Left} = State) ->
    Locks = ordsets:from_list(remora_global:foreign_locks()),
    case ordsets:intersection(Before, Locks) of
        [] ->
            State#state{locks = Locks};
        Lasting ->
            _ = [spawn(fun() -> free_if_abandoned(Lock) end) || Lock <- Lasting],
            State#state{locks = Locks, looks_left = max(Left, ?LOOKS - 1), rejoins = 0}
    end.

free_if_abandoned({_Requester, Holder, _Monitor} = Lock) ->
    IsIdle = remora_global:needs_no_lock(Lock, ?CALL_MS),
    case IsIdle andalso lists:member(Lock, remora_global:foreign_locks()) of
        true ->
            ok = remora_global:free_lock(Lock),
            Text = "global: freed a lock that ~ts had left behind",
            remora_log:own(warning, Text, [node(Holder)]);
        false ->
            ok
    end.
