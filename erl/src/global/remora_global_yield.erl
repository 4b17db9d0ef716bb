%%% @doc Gives up the global names that other nodes have granted again while this VM hung.
%%%
%%% To OTP's `global', a VM that hung until it was disconnected is one side of a partition, so the policy might end the
%%% process that has served meanwhile. When nodes are lost just after a hang, this process therefore takes the lock of
%%% this VM's `global', which keeps it from joining, and first asks the lost nodes who has its names.
%%% @private
-module(remora_global_yield).
-behaviour(gen_server).

-export([start_link/1, own_names/0, is_arbitrary/1, give_up/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(CALL_MS, 1_000).
-define(ASK_MS, 3_000). % Registrations wait this long if a lost node does not run.
-define(PAUSE_MS, 100).

-export_type([own_name/0]).

-type own_name() :: {Name :: term(), pid(), Resolver :: atom()}.
-type state() :: HasJustResumed :: fun(() -> boolean()).

%% @doc The function tells whether this VM has hung until a moment ago.
-spec start_link(state()) -> gen_server:start_ret().
start_link(HasJustResumed) ->
    case remora_otp:is_known() of
        true -> gen_server:start_link(?MODULE, HasJustResumed, []);
        false -> ignore
    end.

-spec init(state()) -> {ok, state()}.
init(HasJustResumed) ->
    _ = process_flag(priority, high), % It must have the lock before a node reconnects.
    ok = net_kernel:monitor_nodes(true),
    {ok, HasJustResumed}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, term(), state()}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({nodedown, Node}, HasJustResumed) ->
    case HasJustResumed() andalso own_names() of
        [_ | _] = Names -> yield_taken(Names, Node);
        _ -> ok
    end,
    {noreply, HasJustResumed};
handle_info(_Other, State) -> {noreply, State}.

%% @doc The store may have forgotten a name already, because the companion has reported its new holder. So they are read from
%% `global', where those of remora have one of its policies. The default of global:register_name/2 is a local function.
-spec own_names() -> [own_name()].
own_names() ->
    [{Name, Pid, Function}
     || {Name, Pid, Resolve} <- remora_global:rows([node()], all), is_function(Resolve),
        #{type := external, module := Module, name := Function} <- [maps:from_list(erlang:fun_info(Resolve))],
        Module =:= global orelse Module =:= remora_policy].

%% Without the lock, it may still be faster than the join.
yield_taken(Names, Lost) ->
    remora_global:while_locked(fun(_IsLocked) -> yield_to([Lost], Names, remora_time:deadline(?ASK_MS)) end, ?CALL_MS).

%% Every node is asked until it answers. While the old connections are still reported as lost, nodes drop new ones and
%% forget each other's names, so only the holder's own node is sure to have one.
yield_to(Nodes, Names, Deadline) ->
    receive {nodedown, Node} -> yield_to([Node | Nodes -- [Node]], Names, Deadline)
    after ?PAUSE_MS ->
        Arguments = [fun global:whereis_name/1, [Name || {Name, _, _} <- Names]],
        Answers = erpc:multicall(Nodes, lists, map, Arguments, min(?CALL_MS, remora_time:left(Deadline))),
        _ = [yield(Node, lists:zip(Names, Holders)) || {Node, {ok, Holders}} <- lists:zip(Nodes, Answers)],
        Silent = [Node || {Node, {error, {erpc, _}}} <- lists:zip(Nodes, Answers)], % A companion answers with an error.
        lists:foreach(fun close_if_hidden/1, [Node || {Node, {error, _}} <- lists:zip(Nodes, Answers)] -- Silent),
        case Silent =/= [] andalso remora_time:left(Deadline) > 0 of
            true -> yield_to(Silent, Names, Deadline);
            false -> ok
        end
    end.

%% Another VM's companion may have restarted as a hidden node, and nothing else would close the connection to it.
close_if_hidden(Node) ->
    case remora_state:incarnation() of
        {Node, _} -> false;
        _ -> lists:member(Node, nodes(hidden)) andalso remora_link:disconnect(Node)
    end.

%% A VM that has restarted meanwhile and could join nobody gives way itself (remora_early_names).
yield(Node, Holders) ->
    Taken = [Pair || {_Own, Holder} = Pair <- Holders, is_pid(Holder), node(Holder) =/= node()],
    Lost = case Taken =/= [] andalso remora_erpc:call(Node, remora_state, early_names, [], ?CALL_MS) of
               {ok, {since, _}} -> [Pair || {Own, _} = Pair <- Taken, not is_arbitrary(Own)];
               _ -> Taken
           end,
    lists:foreach(fun({Own, Holder}) -> give_up(Own, Holder, "registered it while this VM hung") end, Lost).

%% @doc Whether the name's policy leaves open which holder keeps it.
-spec is_arbitrary(own_name()) -> boolean().
is_arbitrary({_Name, _Pid, Resolver}) -> lists:member(Resolver, [random_exit_name, random_notify_name]).

-spec give_up(own_name(), Holder :: pid(), Why :: string()) -> term().
give_up({Name, Pid, Resolver}, Holder, Why) ->
    case global:whereis_name(Name) of
        Pid ->
            remora_global:delete_on(nodes_with(Name, Pid), Name, ?CALL_MS),
            remora_log:own(warning, "~p lost the name ~0tP to ~p, which ~ts", [Pid, Name, 10, Holder, Why]),
            notify_loser(Resolver, Name, Pid, Holder);
        _ -> ok
    end.

%% A visible companion may have stayed with this VM, or with the others.
nodes_with(Name, Pid) ->
    case {remora_state:mode(), remora_mirror:peek(Name), remora_state:incarnation()} of
        {visible, {ok, Pid}, {Companion, _}} -> [node(), Companion];
        _ -> [node()]
    end.

%% The process learns of it as the loser of a conflict does under its policy.
notify_loser(Resolver, _Name, Pid, _Holder) when Resolver =:= random_exit_name; Resolver =:= kill_both -> exit(Pid, kill);
notify_loser(notify_all_name, Name, Pid, Holder) -> Pid ! {global_name_conflict, Name, Holder};
notify_loser(_Resolver, Name, Pid, _Holder) -> Pid ! {global_name_conflict, Name}.
