%%% @doc Disconnects the cluster from a member that this VM's companion has expelled.
%%%
%%% All nodes must follow, because one that still waits for the member can hold the lock of
%%% `global' on the others. A VM with remora first asks its own companion, which refuses for a
%%% member that is alive and under `expel => never'.
%%% @private
-module(remora_expulsion).
-behaviour(gen_server).

-export([start_link/0]).
%% Other VMs call this too.
-export([expel/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(CALL_MS, 2_000).
-define(NOTICE_MS, 500).
-define(DIAL_MS, 250).
-define(DIAL_LOOKS, 12).

-type under_way() :: [node()].

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc It does not wait.
-spec expel(node()) -> ok | not_running.
expel(Node) ->
    case whereis(?MODULE) of
        undefined -> not_running;
        Server -> gen_server:cast(Server, {expel, Node})
    end.

-spec init([]) -> {ok, under_way()}.
init([]) -> {ok, []}.

-spec handle_call(term(), gen_server:from(), under_way()) -> {reply, term(), under_way()}.
handle_call(_Other, _From, UnderWay) -> {reply, {error, unknown_request}, UnderWay}.

-spec handle_cast(term(), under_way()) -> {noreply, under_way()}.
handle_cast({expel, Node}, UnderWay) ->
    case lists:member(Node, [node(), remora_state:companion() | UnderWay]) of
        true ->
            {noreply, UnderWay};
        false ->
            _ = spawn_opt(fun() -> confirm(Node) end, [{monitor, [{tag, {done, Node}}]}]),
            {noreply, [Node | UnderWay]}
    end;
handle_cast(_Other, UnderWay) ->
    {noreply, UnderWay}.

-spec handle_info(term(), under_way()) -> {noreply, under_way()}.
handle_info({{done, Node}, _, process, _, _}, UnderWay) -> {noreply, lists:delete(Node, UnderWay)};
handle_info(_Other, UnderWay) -> {noreply, UnderWay}.

%% The request is stale if this VM has hung meanwhile.
confirm(Node) ->
    case remora_door:call(remora_door:expel(Node), ?CALL_MS) of
        {ok, true} -> disconnect(Node);
        _ -> ok
    end.

disconnect(Node) ->
    Peers = case remora_state:shares_global() andalso lists:member(Node, nodes()) of
                true -> nodes() -- [Node];
                false -> []
            end,
    lists:foreach(fun(Peer) -> spawn(fun() -> pass_on(Peer, Node) end) end, Peers),
    _ = remora_link:disconnect(Node),
    end_dials(node(), Node, none, ?DIAL_LOOKS).

pass_on(Peer, Node) ->
    case call(Peer, ?MODULE, expel, [Node]) of
        {ok, not_running} -> disconnect_plain(Peer, Node);
        {error, {undef, _}} -> disconnect_plain(Peer, Node);
        _ -> ok
    end.

%% A native node has no controllers. A full connection blocks the request to part.
disconnect_plain(Peer, Node) ->
    Answer = call(Peer, erlang, system_info, [dist_ctrl]),
    case [Node || {ok, [_ | _] = All} <- [Answer], lists:keymember(Node, 1, All)] of
        [Node] ->
            ok = remora_global:ask_to_part(Peer, Node, ?NOTICE_MS),
            timer:sleep(?DIAL_MS),
            _ = remora_connection:close(Peer, Node, at_once),
            end_dials(Peer, Node, none, ?DIAL_LOOKS);
        [] ->
            ok
    end.

%% A call of `global' that has begun still lists the node, and dials it up to three times, for
%% net_setuptime each. So an attempt that lasts from one look to the next is ended.
end_dials(_Vm, _Node, _Before, 0) ->
    ok;
end_dials(Vm, Node, Before, Looks) ->
    Dialler = dialler(Vm, Node),
    case Dialler of
        Before when is_pid(Dialler) -> exit(Dialler, kill);
        _ -> true
    end,
    timer:sleep(?DIAL_MS),
    end_dials(Vm, Node, Dialler, Looks - 1).

dialler(Vm, Node) ->
    case call(Vm, net_kernel, node_info, [Node]) of
        {ok, {ok, [{owner, Owner}, {state, pending} | _]}} -> Owner;
        _ -> none
    end.

%% It dials no node.
call(Vm, Module, Function, Args) ->
    case lists:member(Vm, [node() | nodes()]) of
        true -> remora_erpc:call(Vm, Module, Function, Args, ?CALL_MS);
        false -> {error, {nodedown, Vm}}
    end.
