%%% @doc Writes names with this VM's own `global', one at a time. OTP does all the locking.
%%%
%%% `global' waits without a timeout, so the writes run in a process of their own. Its public functions cannot be
%%% cancelled, and act on whoever has the name when they finally get the lock. A write therefore passes the registrar a
%%% function, as they do, which first checks the deadline and that the registration is still the one that was meant.
%%% @private
-module(remora_global).

-export([start_link/0, submit/5, write/3, release/1, held/1, registration/1, is_meant/2, known_nodes/0]).
-export([while_all_locked/1, members/1, change/2, while_locked/2, delete_on/3]).
-export([connected/1, joins/1, joins_all/1, rows/2, select_arguments/1, whereis/1]).
-export([init/1]).

-export_type([request/0, registration/0, answer/0, row/0]).

-type request() :: {register | re_register, Name :: term(), pid(), Resolve :: fun()} | {unregister, Name :: term()}.
%% The stamp is the name server's monitor, which is new for each registration. `any' matches every stamp, and `none' no
%% stamp.
-type registration() :: {pid(), Stamp :: reference() | any | none}.
%% A visible companion gives the same answers. `expired' means that the deadline has passed and nothing was changed.
-type answer() :: yes | ok | {no, {taken, pid()} | named} | {error, {timeout, node()}} | expired.
-type row() :: {Name :: term(), pid(), Resolver :: term()}.

-define(ANSWER_MS, 4_000). % It is less than the 5 s of callers, who are to learn which node did not answer.
-define(LOOKUP_MS, 500).

%% @doc The caller gets `{remora_global, Id, answer()}' for each write, and must limit how many wait.
-spec start_link() -> pid().
start_link() -> proc_lib:spawn_link(?MODULE, init, [self()]).

-spec submit(pid(), Id :: term(), request(), Meant :: [registration()] | any, remora_time:deadline()) -> ok.
submit(Writer, Id, Request, Meant, Deadline) ->
    Writer ! {write, Id, Request, Meant, Deadline},
    ok.

-spec init(pid()) -> no_return().
init(Owner) ->
    _ = process_flag(trap_exit, true), % `global' finishes a write even if its caller is gone.
    serve(Owner).

serve(Owner) ->
    receive
        {write, Id, Request, Meant, Deadline} ->
            Answer = write(Request, Meant, Deadline),
            Owner ! {?MODULE, Id, Answer},
            case {is_process_alive(Owner), Answer} of
                {false, _} -> undo(Request, Answer), exit(normal);
                {_, {error, {timeout, _}}} -> refuse_waiting(Answer, Owner);
                _ -> ok
            end;
        {'EXIT', _, Reason} -> exit(Reason);
        _Other -> ok
    end,
    serve(Owner).

%% The caller has been told that the registration failed, and no table has it.
undo({_, Name, Pid, _}, yes) -> lists:foreach(fun release/1, lists:filtermap(fun held/1, [{Name, Pid}]));
undo(_Request, _Answer) -> ok.

%% @doc The registration, if this process has the name now.
-spec held({Name :: term(), pid()}) -> {true, {Name :: term(), registration()}} | false.
held({Name, Pid}) ->
    case registration(Name) of
        {Pid, _} = Registration -> {true, {Name, Registration}};
        _ -> false
    end.

%% @doc Removes this registration, however long that takes. A node that hangs is disconnected after net_ticktime.
-spec release({Name :: term(), registration()}) -> ok.
release({Name, Registration} = Held) ->
    case write({unregister, Name}, [Registration], infinity) of
        {error, {timeout, _}} -> release(Held);
        _ -> ok
    end.

%% These writes have waited for the same node.
refuse_waiting(Timeout, Owner) ->
    receive
        {write, Id, Request, Meant, Deadline} ->
            Owner ! {?MODULE, Id, case check(Request, Meant, Deadline) of
                                      proceed -> Timeout;
                                      Answer -> Answer
                                  end},
            refuse_waiting(Timeout, Owner)
    after 0 -> ok
    end.

%% @doc The write runs in the caller.
-spec write(request(), Meant :: [registration()] | any, remora_time:deadline()) -> answer().
write(Request, Meant, Deadline) ->
    case check(Request, Meant, Deadline) of
        proceed -> carry_out(Request, Meant, Deadline);
        Answer -> Answer
    end.

carry_out(Request, Meant, Deadline) ->
    WhileLocked = fun(Nodes) ->
                      case check(Request, Meant, Deadline) of
                          proceed -> commit(Request, Nodes);
                          Answer -> Answer
                      end
                  end,
    case while_all_locked(WhileLocked) of
        {error, unknown_release} -> write_publicly(Request);
        Result -> Result
    end.

%% Nothing is checked under the lock, so a write that waits for it can be late.
write_publicly({register, Name, Pid, Resolve}) ->
    case {global:register_name(Name, Pid, Resolve), global:whereis_name(Name)} of
        {yes, _} -> yes;
        {no, undefined} -> {no, named};
        {no, Holder} -> {no, {taken, Holder}}
    end;
write_publicly({re_register, Name, Pid, Resolve}) ->
    global:re_register_name(Name, Pid, Resolve);
write_publicly({unregister, Name}) ->
    _ = global:unregister_name(Name),
    ok.

%% `register' would replace a holder that this VM lacks without a conflict.
commit({register, Name, Pid, Resolve}, Locked) ->
    Doubted = doubted(Locked),
    Answers = remora_erpc:multicall(Doubted, global, whereis_name, [Name], ?LOOKUP_MS),
    case [Holder || {Node, {ok, Holder}} <- lists:zip(Doubted, Answers),
                    is_pid(Holder), node(Holder) =:= Node, Holder =/= Pid] of
        [] ->
            commit({re_register, Name, Pid, Resolve}, Locked);
        [Holder | _] ->
            {remora_global_repair, node()} ! {doubted_rows, [node(Holder)]},
            {no, {taken, Holder}}
    end;
commit({re_register, Name, Pid, Resolve}, Locked) ->
    Members = members(Locked),
    ok = change(companion_to_release(Name, Pid, Members), {unregister, Name}),
    ok = change(Members, {register, Name, Pid, Resolve}),
    yes;
commit({unregister, _} = Request, Locked) ->
    change(members(Locked), Request).

%% The nodes whose names this VM may lack until its companion has compared them. Two nodes that a
%% third one introduces exchange none, and after a loss, a write for any member may have missed it.
doubted(Locked) ->
    Connected = ordsets:from_list(connected(Locked)),
    case remora_time:left(remora_state:names_in_doubt_until()) of
        0 -> ordsets:intersection(remora_state:newcomers(), Connected);
        _ -> Connected
    end.

%% The companion passes on the end of a holder on a node that this VM lacks only for an `unregister'
%% (cnode/global/recall.cpp).
companion_to_release(Name, Successor, Members) ->
    [Node || {Holder, _} <- [registration(Name)], Holder =/= Successor,
             not lists:member(node(Holder), Members ++ nodes(hidden)),
             Node <- Members, Node =:= remora_state:companion()].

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
-spec change(Members :: [node()], {register, term(), pid(), term()} | {unregister, term()}) -> ok.
change(Members, Change) ->
    _ = gen_server:multi_call(Members, global_name_server, Change),
    ok.

%% Returns the answer if the write would change nothing.
check(Request, Meant, Deadline) ->
    case {remora_time:left(Deadline), Request, registration(element(2, Request))} of
        {0, _, _} -> expired;
        {_, {unregister, _}, none} -> ok;
        {_, {re_register, _, _, _}, none} -> proceed;
        {_, {register, _, Pid, _}, none} ->
            case ets:member(global_pid_names, Pid) of
                true -> {no, named};
                false -> proceed
            end;
        {_, {register, _, _, _}, {Holder, _}} -> {no, {taken, Holder}};
        {_, _, {Holder, _} = Current} ->
            case is_meant(Current, Meant) of
                true -> proceed;
                false -> {no, {taken, Holder}}
            end
    end.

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

-spec is_meant(registration() | none, [registration()] | any) -> boolean().
is_meant(none, _Meant) -> false;
is_meant(_Current, any) -> true;
is_meant({Pid, _} = Current, Meant) -> lists:member(Current, Meant) orelse lists:member({Pid, any}, Meant).
