%%% @doc Tells the companion which joins of this VM's `global' wait, because it cannot see them. It
%%% then expels the dead members that block them. A hidden one is not ready before the first have ended.
%%% @private
-module(remora_global_joins).
-behaviour(gen_server).

-export([start_link/0, note_joined/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2]).

-define(LOOK_MS, 100).
-define(ASK_MS, 1_000).
-define(BEGIN_MS, 30_000). % A node that has not begun its join by then takes no part in `global'.

-record(state, {
    %% These are connected, and have not been seen to join.
    unjoined = #{} :: #{node() => BeginsBy :: remora_time:deadline()},
    %% A VM that has the names of a cluster stays ready, also when its companion restarts.
    has_joined :: boolean(),
    is_looking = false :: boolean()
}).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec init([]) -> {ok, #state{}, {continue, existing_nodes}}.
init([]) ->
    ok = net_kernel:monitor_nodes(true),
    self() ! look,
    {ok, #state{has_joined = false, is_looking = true}, {continue, existing_nodes}}.

-spec handle_continue(existing_nodes, #state{}) -> {noreply, #state{}}.
handle_continue(existing_nodes, State) ->
    Nodes = nodes(),
    {Joined, _Waiting} = joins(Nodes),
    ok = note_joined(Joined),
    {noreply, State#state{unjoined = maps:from_keys(Nodes -- Joined, remora_time:deadline(?BEGIN_MS)),
                          has_joined = Joined =/= []}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({nodeup, Node}, #state{unjoined = Unjoined} = State) ->
    _ = report([], sees_joins(), State),
    {noreply, look_later(State#state{unjoined = Unjoined#{Node => remora_time:deadline(?BEGIN_MS)}})};
handle_info(look, #state{unjoined = Before, has_joined = HadJoined}) ->
    {Joined, Waiting} = joins(remora_global:connected(maps:keys(Before))),
    ok = note_joined(Joined),
    IsOpen = fun(Node, BeginsBy) -> lists:member(Node, Waiting) orelse remora_time:left(BeginsBy) > 0 end,
    Unjoined = maps:filter(IsOpen, maps:with(nodes() -- Joined, Before)),
    HasJoined = HadJoined orelse (Joined =/= [] andalso Waiting =:= []),
    State = #state{unjoined = Unjoined, has_joined = HasJoined},
    case report(Waiting, Waiting =/= [], State) of
        ok when map_size(Unjoined) =:= 0 -> {noreply, State};
        _ -> {noreply, look_later(State)}
    end;
handle_info(_Other, State) ->
    {noreply, State}.

%% @doc Records that this VM has joined a cluster, unless that is only its own companion.
-spec note_joined([node()]) -> ok.
note_joined(Nodes) ->
    case Nodes -- [Companion || {Companion, _} <- [remora_state:incarnation()]] of
        [] -> ok;
        _ -> remora_state:set_early_names(joined)
    end.

look_later(#state{is_looking = true} = State) ->
    State;
look_later(State) ->
    _ = erlang:send_after(?LOOK_MS, self(), look),
    State#state{is_looking = true}.

%% A full connection to a hung node can block the name server itself, and then all joins wait.
-spec joins([node()]) -> {Joined :: [node()], Waiting :: [node()]}.
joins(Nodes) ->
    case Nodes =/= [] andalso sees_joins() of
        true ->
            case remora_global_parting:known(?ASK_MS) of
                {ok, Known} ->
                    {Joined, Others} = lists:partition(fun(Node) -> is_map_key(Node, Known) end, Nodes),
                    {Joined, [Node || Node <- Others, is_map_key({pending, Node}, Known)]};
                error ->
                    {[], Nodes}
            end;
        false ->
            {Nodes, []}
    end.

sees_joins() -> remora_state:shares_global() andalso remora_otp:is_known().

report(Waiting, IsJoining, #state{has_joined = HasJoined}) ->
    remora_door:try_tell(remora_door:vm_joins(Waiting, IsJoining andalso not HasJoined)).
