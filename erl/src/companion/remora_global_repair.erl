%%% @doc Gives this VM's `global' the names that it has lost while nodes reconnected.
%%%
%%% OTP drops a name when its monitor hits a connection that is just closing, and never compares names again. The companions do
%%% compare, so after nodes have come or gone, this process looks for names that only the companion has. It copies one only if the
%%% holder's own node confirms it. A hidden companion has only a copy of this VM's names, so there the nodes that have
%%% reconnected are asked for theirs.
%%% @private
-module(remora_global_repair).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(state, {
    timer = none :: reference() | none,
    looks_left = 0 :: non_neg_integer(),
    dropped = [] :: [node()], % These have been disconnected since the last quiet time.
    missing = [] :: [{Name :: term(), pid()}] % These were missing at the previous look too, so they are not on their way.
}).

-define(LOOK_MS, 3_000).
-define(LOOKS, 4). % The companions may need some seconds to agree first.
-define(CALL_MS, 2_000).
-define(DROPPED_MAX, 1_000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link(?MODULE, [], []).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    ok = net_kernel:monitor_nodes(true),
    {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({nodeup, _Node}, State) -> {noreply, look_later(?LOOKS, [], State)};
handle_info({nodedown, Node}, #state{dropped = Dropped} = State) ->
    {noreply, look_later(?LOOKS, [], State#state{dropped = lists:sublist([Node | Dropped -- [Node]], ?DROPPED_MAX)})};
handle_info({timeout, Timer, look}, #state{timer = Timer, looks_left = Left, dropped = Dropped, missing = Before} = State) ->
    Missing = missing(Dropped),
    Lost = ordsets:intersection(Before, Missing),
    _ = [spawn(fun() -> restore_all(Lost) end) || Lost =/= []], % A node that hangs must not hold up a shutdown.
    {noreply, look_later(Left - 1, Missing, State)};
handle_info(_Other, State) -> {noreply, State}.

look_later(0, _Missing, _State) -> #state{};
look_later(Left, Missing, State) -> State#state{timer = erlang:start_timer(?LOOK_MS, self(), look), looks_left = Left, missing = Missing}.

missing(Dropped) ->
    Peers = maps:from_keys(nodes(), []),
    Expected = case remora_state:mode() of
                   hidden -> held_by([Node || Node <- Dropped, is_map_key(Node, Peers)]);
                   _ -> ets:tab2list(remora_names)
               end,
    ordsets:from_list([Row || {Name, Pid} = Row <- Expected, is_map_key(node(Pid), Peers), global:whereis_name(Name) =:= undefined]).

%% The width of a row differs between OTP releases.
held_by(Nodes) ->
    Own = [{'$1', [{'=:=', {node, {element, 2, '$1'}}, {node}}], [{{{element, 1, '$1'}, {element, 2, '$1'}}}]}],
    lists:append([Rows || {ok, Rows} <- erpc:multicall(Nodes, ets, select, [global_names, Own], ?CALL_MS)]).

%% A VM that does not take part in `global' knows no nodes.
restore_all(Lost) ->
    Known = gen_server:call(global_name_server, get_known, infinity),
    Restored = [Name || {Name, Pid} <- Lost, lists:member(node(Pid), Known), restore(Name, Pid)],
    Restored =/= [] andalso remora_log:own(notice, "global had lost these names while nodes reconnected, and has them again: ~0tP", [Restored, 10]).

%% These are the calls that other nodes make to `global'. The second question covers an unregister in between.
restore(Name, Pid) ->
    case {policy_at_holder(Name, Pid), global:whereis_name(Name)} of
        {{ok, Policy}, undefined} ->
            _ = gen_server:call(global_name_server, {register, Name, Pid, Policy}, infinity),
            IsGone = policy_at_holder(Name, Pid) =:= gone andalso global:whereis_name(Name) =:= Pid,
            _ = IsGone andalso gen_server:call(global_name_server, {unregister, Name}, infinity),
            not IsGone;
        _ -> false
    end.

policy_at_holder(Name, Pid) ->
    try erpc:call(node(Pid), ets, lookup, [global_names, Name], ?CALL_MS) of
        [Row] when element(2, Row) =:= Pid -> {ok, element(3, Row)};
        _ -> gone
    catch error:_ -> unknown
    end.
