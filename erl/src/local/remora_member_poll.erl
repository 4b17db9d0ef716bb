%%% @doc Asks the nodes that the companion cannot hear for their `pg' members (remora_unheard), so
%%% that joins, leaves and exits there still arrive.
%%% @private
-module(remora_member_poll).
-behaviour(gen_server).

-export([start_link/0]).
%% Other VMs call this.
-export([announced/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type state() :: idle | polling.

-define(ASK_MS, 1_000).
-define(PAUSE_MS, 200).
-define(PAUSE_PER_WORK, 10). % Large groups take no more than a tenth of the store's time.

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc What other nodes learn of these scopes from this VM and its companion. It also works while
%% remora does not run.
-spec announced([atom()]) -> remora_unheard:answer().
announced(Scopes) ->
    InPg = [{{Scope, Group}, pg:get_local_members(Scope, Group)}
            || Scope <- Scopes, Group <- groups(Scope)],
    try
        case remora_pg:is_in_use() of
            true -> {node(), InPg};
            false -> {responsive_companion(), joined_through_companion(Scopes) ++ InPg}
        end
    catch error:badarg -> {node(), InPg}
    end.

responsive_companion() ->
    case remora_state:is_responsive() of
        true -> remora_state:companion();
        false -> undefined
    end.

joined_through_companion(Scopes) ->
    [{{Scope, Group}, Pids}
     || {Scope, Group, Pids} <- remora_pg_rows:own(), lists:member(Scope, Scopes)].

groups(Scope) ->
    try is_pid(whereis(Scope)) andalso pg:which_groups(Scope) of
        false -> [];
        Groups -> Groups
    catch error:badarg -> []
    end.

-spec init([]) -> {ok, state()}.
init([]) ->
    self() ! poll,
    {ok, polling}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, term(), state()}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
%% A call would redial a node whose VM's connection closes just after its companion's.
handle_cast(unheard, idle) ->
    _ = erlang:send_after(?PAUSE_MS, self(), poll),
    {noreply, polling};
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(poll, _State) -> {noreply, poll()};
handle_info(_Other, State) -> {noreply, State}.

poll() ->
    case remora_unheard:nodes() of
        [] ->
            idle;
        Unheard ->
            %% It must not dial a node that has just gone.
            {Nodes, Gone} = lists:partition(fun(Node) -> lists:member(Node, nodes()) end, Unheard),
            Scopes = [Scope || {Scope} <- ets:tab2list(remora_scopes)],
            Results = remora_erpc:multicall(Nodes, ?MODULE, announced, [Scopes], ?ASK_MS),
            Answers = lists:flatmap(fun answer/1, lists:zip(Nodes, Results)),
            Us = remora_store:settle_members(maps:from_list(Answers), Gone),
            _ = erlang:send_after(max(?PAUSE_MS, ?PAUSE_PER_WORK * Us div 1_000), self(), poll),
            polling
    end.

answer({Node, {ok, Answer}}) -> [{Node, Answer}];
answer({Node, {error, {undef, _}}}) -> [{Node, unknown}];
answer({_Node, {error, _}}) -> [].
