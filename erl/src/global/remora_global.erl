%%% @doc Reads and changes the private state of this VM's `global'.
%%% @private
-module(remora_global).

-export([registration/1, has_name/1, known_nodes/0, doubt_rows/1]).
-export([while_all_locked/1, members/1, change/2, change_all/2, while_locked/2, delete_on/3]).
-export([connected/1, joins/1, joins_all/1, rows/2, select_arguments/1, whereis/1]).

-export_type([registration/0, row/0, change/0]).

%% The stamp is the name server's monitor, which is new for each registration. `any' matches every stamp, and `none' no
%% stamp.
-type registration() :: {pid(), Stamp :: reference() | any | none}.
-type row() :: {Name :: term(), pid(), Resolver :: term()}.
-type change() :: {register, Name :: term(), pid(), Resolver :: term()} | {unregister, term()}.

-dialyzer({no_improper_lists, change_all/2}).

-define(ANSWER_MS, 4_000). % It is less than the 5 s of callers, who are to learn which node did not answer.

%% @doc Runs Fun in the registrar of `global', where an exception would stop the VM. It begins only if all nodes answer,
%% because `global' would wait for a silent one without naming it.
-spec while_all_locked(fun((Locked :: [node()]) -> Result)) ->
    Result | {error, {timeout, node()} | unknown_release}.
while_all_locked(Fun) ->
    case remora_otp:is_known() andalso silent_nodes() of
        false -> {error, unknown_release};
        [] -> gen_server:call(global_name_server, {registrar, Fun}, infinity);
        [Node | _] -> {error, {timeout, Node}}
    end.

%% @doc The nodes that a write may change. `global' also lists those that it lost while it took the
%% lock. The check has not seen their names, so the write would replace one without telling its
%% holder. The next join compares the names instead. The connections are read first, because the
%% name server hears of a loss before the node can connect again.
-spec members(Locked :: [node()]) -> [node()].
members(Locked) ->
    Connected = ordsets:from_list(connected(Locked)),
    [node() | ordsets:intersection(Connected, ordsets:from_list(known_nodes()))].

%% @doc It must run in while_all_locked/1.
-spec change(Members :: [node()], change()) -> ok.
change(Members, Change) ->
    _ = gen_server:multi_call(Members, global_name_server, Change),
    ok.

%% @doc A member answers in order, so only the last change is awaited. The other replies go to a
%% reference that is no alias. Do not use gen_server:send_request/2: its replies crashed OTP 28.5
%% when they arrived while the registrar made another call.
-spec change_all(Members :: [node()], [change()]) -> ok.
change_all(_Members, []) ->
    ok;
change_all(Members, [Last]) ->
    change(Members, Last);
change_all(Members, [Change | Later]) ->
    Call = {'$gen_call', {self(), [alias | make_ref()]}, Change},
    _ = [erlang:send({global_name_server, Node}, Call, [noconnect]) || Node <- Members],
    change_all(Members, Later).

%% @doc The nodes with which this VM's `global' has exchanged names. A VM that does not take part in `global' knows none.
-spec known_nodes() -> [node()].
known_nodes() -> gen_server:call(global_name_server, get_known, infinity).

silent_nodes() ->
    {_, Failed} = gen_server:multi_call(connected(known_nodes()), global_name_server, get_protocol_version, ?ANSWER_MS),
    lists:sort(connected(Failed)).

%% @doc A call to any of the others would dial it.
-spec connected([node()]) -> [node()].
connected(Nodes) -> Nodes -- (Nodes -- nodes()).

%% @doc Runs Fun with the lock of this VM's `global', which keeps out writes and joins. Fun is told whether the lock was
%% free within Ms.
-spec while_locked(fun((IsLocked :: boolean()) -> Result), Ms :: non_neg_integer()) -> Result.
while_locked(Fun, Ms) ->
    Lock = {global, self()},
    Take = fun() -> global:set_lock(Lock, [node()], 0) end,
    remora_time:await(Take, Ms),
    try Fun(Take()) after global:del_lock(Lock, [node()]) end.

-spec delete_on([node()], Name :: term(), timeout()) -> ok.
delete_on(Nodes, Name, Timeout) ->
    _ = gen_server:multi_call(Nodes, global_name_server, {unregister, Name}, Timeout),
    ok.

%% @doc Whether this VM's `global' exchanges names with a visible node of that name.
-spec joins(node()) -> boolean().
joins(Node) -> lists:member(Node, nodes()) andalso joins_all(application:get_all_env(kernel)).

-spec joins_all(KernelParameters :: [{atom(), term()}]) -> boolean().
joins_all(Kernel) ->
    not lists:member({connect_all, false}, Kernel)
        andalso proplists:get_value(global_groups, Kernel, []) =:= [].

-spec whereis(Name :: term()) -> {ok, pid()} | {error, not_found}.
whereis(Name) ->
    case global:whereis_name(Name) of
        undefined -> {error, not_found};
        Pid -> {ok, Pid}
    end.

%% @doc This VM's rows for the processes of these nodes.
-spec rows(Holders :: [node()], all | [Name :: term()]) -> [row()].
rows(Holders, all) ->
    apply(ets, select, select_arguments(Holders));
rows(Holders, Names) ->
    [{Name, element(2, Row), element(3, Row)}
     || Name <- Names, Row <- ets:lookup(global_names, Name), lists:member(node(element(2, Row)), Holders)].

%% @doc With these, `ets:select' gives the same for all names, on any node.
-spec select_arguments(Holders :: [node()]) -> [term()].
select_arguments(Holders) ->
    [Name, Pid, Resolver] = [{element, N, '$1'} || N <- [1, 2, 3]],
    IsOfHolder = {is_map_key, {node, Pid}, {const, maps:from_keys(Holders, [])}},
    [global_names, [{'$1', [IsOfHolder], [{{Name, Pid, Resolver}}]}]].

%% @doc The width of a row differs between OTP releases, but the monitor is always last.
-spec registration(Name :: term()) -> registration() | none.
registration(Name) ->
    case ets:lookup(global_names, Name) of
        [Row] when node(element(2, Row)) =/= node() -> registration_of(Row);
        [Row] ->
            %% As global:whereis_name/1 does, it overlooks a process whose end the name server has yet to handle.
            case is_process_alive(element(2, Row)) of
                true -> registration_of(Row);
                false -> none
            end;
        [] -> none
    end.

registration_of(Row) ->
    remora_stamps:original(element(1, Row), {element(2, Row), element(tuple_size(Row), Row)}).

-spec has_name(pid()) -> boolean().
has_name(Pid) -> ets:member(global_pid_names, Pid).

-spec doubt_rows(Holders :: [node()]) -> ok.
doubt_rows(Holders) ->
    {remora_global_repair, node()} ! {doubted_rows, Holders},
    ok.
