%%% @doc Reads and changes the private state of OTP's `global'. No other module knows its tables,
%%% its messages or the state of its name server.
%%%
%%% One debug function in the name server turns what happens there into an event() and a view(),
%%% and passes them to the rules of remora_global_repairs.
%%%
%%% A message or a row of the wrong shape would crash `global', and with it the VM. So on a release
%%% that remora_otp does not know there is no view, the events are only those of names, and no
%%% function runs in the registrar. Every repair begins with one of the three.
%%% @private
-module(remora_global).

-export([whereis/1, registration/1, has_name/1, rows/2, select_arguments/1, doubt_rows/1]).
-export([view/1, known_nodes/0, known_on/2, known_on_vms/2, synced_nodes/0]).
-export([connected/1, joins/1, joins_all/1]).
-export([while_all_locked/1, members/1, change/2, change_all/2, while_locked/2]).
-export([delete_on/3, send_delete/2]).
-export([foreign_locks/0, needs_no_lock/2, free_lock/1, ask_to_close/2, ask_to_part/3]).
-export([install/1, ignore/1, refuse_lock/0, pause_join/2, show_locker/2, hide_from_locker/2]).
%% The name server calls this one.
-export([observe/3]).

-export_type([registration/0, row/0, change/0, view/0, event/0, operation/0, lock/0]).

%% The stamp is the name server's monitor, which is new for each registration. `any' matches every
%% stamp, and `none' no stamp.
-type registration() :: {pid(), Stamp :: reference() | any | none}.
-type row() :: {Name :: term(), pid(), Resolver :: term()}.
-type change() :: {register, Name :: term(), pid(), Resolver :: term()} | {unregister, term()}.
%% `lost' has the nodes that were joined in the previous view. The loss of a node in `closing' is
%% expected, and is reported to nobody.
-type view() :: #{joined | pending | lost | closing := [node()],
                  connections := #{node() => Id :: integer()},
                  locker := pid() | none}.
-type operation() :: {insert, row()} | {delete, Name :: term()}.
%% All but the last two come before the name server handles their message.
-type event() :: {write, Name :: term(), Successor :: pid() | undefined}
               | {own_join | other_join, [operation()], Decider :: node() | unknown}
               | {exited, pid()}
               | {nodeup | nodedown | unreachable | asked_to_close | join_cancelled, node()}
               | {report, Author :: node(), Lost :: node(), report()}
               | {lock_for_join, Caller :: pid(), Joining :: [node()], IsFree :: boolean()}
               | {locked_for_join, Stranger :: node()}
               | {timer, Tag :: term()}
               | other
               | {handled, event()}
               | new_view.
-type report() :: {{node(), node()}, Creation :: integer(), Id :: integer()}.
%% The monitor is new each time that the lock is taken.
-type lock() :: {Requester :: term(), Holder :: pid(), Monitor :: reference()}.
-type rules() :: {fun((event(), view(), term()) -> term() | done), State :: term()}.

-define(SERVER, global_name_server).
-define(KNOWN, 3). % These are positions in the state of the name server.
-define(LOCKER, 8).
-define(REFUSAL, {global, ?MODULE, []}).
-define(ANSWER_MS, 4_000). % A caller learns within its 5 s which node did not answer.
-define(SEEN_MS, 60_000).
-define(CALL_MS, 200).
-define(SETTLE_MS, 500).
-define(NOTICES, 5).

-record(observer, {rules :: rules(),
                   known = #{} :: map(),
                   view :: view(),
                   last = other :: event()}).

-dialyzer({no_improper_lists, request/4}). % OTP's tag for a reply to an alias is one.

%% ---- Names --------------------------------------------------------------------------------------

-spec whereis(Name :: term()) -> {ok, pid()} | {error, not_found}.
whereis(Name) ->
    case global:whereis_name(Name) of
        undefined -> {error, not_found};
        Pid -> {ok, Pid}
    end.

%% @doc Like global:whereis_name/1, it overlooks a process whose end the name server has yet to
%% handle. The width of a row differs between releases, but the monitor is always last.
-spec registration(Name :: term()) -> registration() | none.
registration(Name) ->
    case [Row || Row <- ets:lookup(global_names, Name), may_live(element(2, Row))] of
        [Row] -> remora_stamps:original(Name, {element(2, Row), element(tuple_size(Row), Row)});
        [] -> none
    end.

may_live(Pid) -> node(Pid) =/= node() orelse is_process_alive(Pid).

-spec has_name(pid()) -> boolean().
has_name(Pid) -> ets:member(global_pid_names, Pid).

%% @doc This VM's rows for the processes of these nodes.
-spec rows(Holders :: [node()], all | [Name :: term()]) -> [row()].
rows(Holders, all) ->
    apply(ets, select, select_arguments(Holders));
rows(Holders, Names) ->
    [{Name, element(2, Row), element(3, Row)}
     || Name <- Names, Row <- ets:lookup(global_names, Name),
        lists:member(node(element(2, Row)), Holders)].

%% @doc With these, `ets:select' gives the same for all names, on any node.
-spec select_arguments(Holders :: [node()]) -> [term()].
select_arguments(Holders) ->
    [Name, Pid, Resolver] = [{element, N, '$1'} || N <- [1, 2, 3]],
    IsOfHolder = {is_map_key, {node, Pid}, {const, maps:from_keys(Holders, [])}},
    [global_names, [{'$1', [IsOfHolder], [{{Name, Pid, Resolver}}]}]].

%% @doc Has the rows of these nodes compared with their claims (remora_global_audit).
-spec doubt_rows(Holders :: [node()]) -> ok.
doubt_rows(Holders) ->
    {remora_global_audit, node()} ! {doubted_rows, Holders},
    ok.

%% ---- Nodes --------------------------------------------------------------------------------------

%% @doc The name server has handled all that reached it before. A full connection can block it.
-spec view(timeout()) -> {ok, view()} | {error, timeout | unknown_release}.
view(Timeout) ->
    try remora_otp:is_known() andalso gen_server:call(?SERVER, info, Timeout) of
        false -> {error, unknown_release};
        State -> {ok, view(element(?KNOWN, State), element(?LOCKER, State), [])}
    catch exit:{_, {gen_server, call, _}} -> {error, timeout}
    end.

view(Known, Locker, JoinedBefore) ->
    Keys = maps:keys(Known),
    Joined = lists:filter(fun erlang:is_atom/1, Keys),
    Connections = [{Node, map_get(Key, Known)} || {connection_id, Node} = Key <- Keys],
    #{joined => Joined,
      pending => [Node || {pending, Node} <- Keys],
      lost => JoinedBefore -- Joined,
      closing => [Node || {removing, Node} <- Keys],
      connections => maps:from_list(Connections),
      locker => Locker}.

%% @doc The nodes with which this VM has exchanged names, on any release. A VM that takes no part in
%% `global' knows none.
-spec known_nodes() -> [node()].
known_nodes() -> gen_server:call(?SERVER, get_known, infinity).

%% @doc The same for any nodes. A call blocks on a full connection, so each has its own process.
-spec known_on([node()], timeout()) -> [remora_erpc:answer()].
known_on(Nodes, Timeout) ->
    Ask = fun(Node) -> {node(), {gen_server, call, [{?SERVER, Node}, get_known, Timeout]}} end,
    remora_erpc:call_all(lists:map(Ask, Nodes), Timeout).

%% @doc Native nodes answer this one with an error.
-spec known_on_vms([node()], timeout()) -> [remora_erpc:answer()].
known_on_vms(Nodes, Timeout) ->
    remora_erpc:multicall(Nodes, gen_server, call, [?SERVER, get_known], Timeout).

%% @doc OTP begins no join with these.
-spec synced_nodes() -> [node()].
synced_nodes() -> gen_server:call(?SERVER, get_synced, infinity).

%% @doc A call to any of the others would dial it.
-spec connected([node()]) -> [node()].
connected(Nodes) -> Nodes -- (Nodes -- nodes()).

%% @doc Whether this VM's `global' exchanges names with a visible node of that name.
-spec joins(node()) -> boolean().
joins(Node) -> lists:member(Node, nodes()) andalso joins_all(application:get_all_env(kernel)).

-spec joins_all(KernelParameters :: [{atom(), term()}]) -> boolean().
joins_all(Kernel) ->
    not lists:member({connect_all, false}, Kernel)
        andalso proplists:get_value(global_groups, Kernel, []) =:= [].

%% ---- Writes and locks ---------------------------------------------------------------------------

%% @doc Runs Fun in the registrar of `global', where an exception would stop the VM. It begins only
%% if all nodes answer, because `global' would wait for a silent one without naming it.
-spec while_all_locked(fun((Locked :: [node()]) -> Result)) ->
    Result | {error, {timeout, node()} | unknown_release}.
while_all_locked(Fun) ->
    case remora_otp:is_known() andalso silent_nodes() of
        false -> {error, unknown_release};
        [] -> gen_server:call(?SERVER, {registrar, Fun}, infinity);
        [Node | _] -> {error, {timeout, Node}}
    end.

silent_nodes() ->
    Nodes = connected(known_nodes()),
    {_, Failed} = gen_server:multi_call(Nodes, ?SERVER, get_protocol_version, ?ANSWER_MS),
    lists:sort(connected(Failed)).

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
    _ = gen_server:multi_call(Members, ?SERVER, Change),
    ok.

%% @doc A member answers in order, so only the last change is awaited. The replies to
%% gen_server:send_request/2 can crash OTP 28.5 if they arrive during another call.
-spec change_all(Members :: [node()], [change()]) -> ok.
change_all(_Members, []) ->
    ok;
change_all(Members, [Last]) ->
    change(Members, Last);
change_all(Members, [Change | Later]) ->
    lists:foreach(fun(Node) -> request(Node, self(), Change, []) end, Members),
    change_all(Members, Later).

%% @doc Runs Fun with the lock of this VM's `global', which keeps out writes and joins. Fun is told
%% whether the lock was free within Ms.
-spec while_locked(fun((IsLocked :: boolean()) -> Result), Ms :: non_neg_integer()) -> Result.
while_locked(Fun, Ms) ->
    Lock = {global, self()},
    Take = fun() -> global:set_lock(Lock, [node()], 0) end,
    remora_time:await(Take, Ms),
    try Fun(Take()) after global:del_lock(Lock, [node()]) end.

-spec delete_on([node()], Name :: term(), timeout()) -> ok.
delete_on(Nodes, Name, Timeout) ->
    _ = gen_server:multi_call(Nodes, ?SERVER, {unregister, Name}, Timeout),
    ok.

%% @doc It waits for nothing. Each node has the request before any later message from this VM.
-spec send_delete([node()], Name :: term()) -> ok.
send_delete(Nodes, Name) ->
    lists:foreach(fun(Node) -> request(Node, self(), {unregister, Name}, [nosuspend]) end, Nodes).

%% @doc The holds of other nodes on this VM's lock.
-spec foreign_locks() -> [lock()].
foreign_locks() ->
    [{Requester, Holder, Monitor} || {_, Requester, Holders} <- ets:lookup(global_locks, global),
                                     {Holder, Monitor} <- Holders, node(Holder) =/= node()].

%% @doc Whether the holder is a locker or registrar of OTP that waits for work.
-spec needs_no_lock(lock(), timeout()) -> boolean().
needs_no_lock({_Requester, Holder, _Monitor}, Timeout) ->
    Idle = [{ok, {current_function, {global, loop_the_locker, 1}}},
            {ok, {current_function, {global, loop_the_registrar, 0}}}],
    Arguments = [Holder, current_function],
    lists:member(remora_erpc:call(node(Holder), erlang, process_info, Arguments, Timeout), Idle).

-spec free_lock(lock()) -> ok.
free_lock({Requester, Holder, _Monitor}) ->
    request(node(), Holder, {del_lock, {global, Requester}}, []).

%% The request counts as the caller's, and the alias keeps the reply away from it.
request(Node, Caller, Request, Options) ->
    Call = {'$gen_call', {Caller, [alias | make_ref()]}, Request},
    _ = erlang:send({?SERVER, Node}, Call, [noconnect | Options]),
    ok.

%% ---- Disconnections that part no third nodes ----------------------------------------------------

%% @doc Has a node close its connection to this VM, so that both ends expect the loss. Returns
%% whether it has closed. ClosesSoon waits for that after each notice, because `global' may ignore
%% one while it joins.
-spec ask_to_close(node(), ClosesSoon :: fun(() -> boolean())) -> boolean().
ask_to_close(Node, ClosesSoon) ->
    %% A full connection blocks the sender until it closes.
    Notice = [{?SERVER, Node}, {remove_connection, node()}, [noconnect]],
    Notify = fun(_Attempt) -> _ = spawn(erlang, send, Notice), ClosesSoon() end,
    expect_loss(Node, remora_time:deadline(?SETTLE_MS)) =:= ok
        andalso lists:any(Notify, lists:seq(1, ?NOTICES)).

%% While `global' joins the node or holds its lock, its messages would connect again. If it is
%% blocked, waiting does not help, and it is enough that the mark is ahead of the `nodedown'.
expect_loss(Node, Deadline) ->
    case view(?CALL_MS) of
        {error, unknown_release} ->
            unknown_release;
        {ok, #{joined := Joined}} ->
            IsBusy = ets:member(global_locks, global) orelse not lists:member(Node, Joined),
            case IsBusy andalso remora_time:left(Deadline) > 0 of
                true -> timer:sleep(5), expect_loss(Node, Deadline);
                false -> mark_as_closing(Node)
            end;
        {error, timeout} ->
            mark_as_closing(Node)
    end.

%% The notice would set the same mark here, but would also close the connection at once.
mark_as_closing(Node) ->
    Mark = fun(State) ->
                   Known = element(?KNOWN, State),
                   case maps:with([Node, {pending, Node}, {connection_id, Node}], Known) of
                       Left when map_size(Left) =:= 0 -> State; % It has already seen the loss.
                       _ -> setelement(?KNOWN, State, Known#{{removing, Node} => yes})
                   end
           end,
    try sys:replace_state(?SERVER, Mark, 0) of
        _ -> ok
    catch exit:{timeout, _} -> ok
    end.

%% @doc Has the `global' of a VM close its connection to a hung node, which gets its notice first.
-spec ask_to_part(Vm :: node(), Hung :: node(), timeout()) -> ok.
ask_to_part(Vm, Hung, Timeout) ->
    Notices = [[{?SERVER, To}, {remove_connection, About}, [noconnect, nosuspend]]
               || remora_otp:is_known(), {To, About} <- [{Hung, Vm}, {Vm, Hung}]],
    lists:foreach(fun(Notice) -> remora_erpc:call(Vm, erlang, send, Notice, Timeout) end, Notices).

%% ---- The debug function -------------------------------------------------------------------------

%% @doc The function stays until the rules return `done'. Installing it twice changes nothing.
-spec install(rules()) -> ok.
install(Rules) ->
    Observer = #observer{rules = Rules, view = view(#{}, none, [])},
    %% The name server may be blocked, and still carries out a request that has timed out.
    try sys:install(?SERVER, {?MODULE, fun ?MODULE:observe/3, Observer}, 0)
    catch exit:_ -> ok
    end.

-spec observe(#observer{}, sys:system_event(), term()) -> #observer{} | done.
observe(Observer, {in, Message}, _Name) ->
    Event = case name_event(Message) of
                other -> node_event(Message);
                OfNames -> OfNames
            end,
    notify(Event, Observer#observer{last = Event});
observe(Observer, {noreply, State}, _Name) ->
    handled(State, Observer);
observe(Observer, {out, _Reply, _To, State}, _Name) ->
    handled(State, Observer);
observe(Observer, _Event, _Name) ->
    Observer.

handled(State, #observer{last = {lock_for_join, _, _, _}} = Observer) ->
    true = ets:delete_object(global_locks, ?REFUSAL),
    handled(State, Observer#observer{last = other});
handled(State, #observer{last = other, known = Before, view = #{joined := Joined}} = Observer) ->
    case remora_otp:is_known() andalso element(?KNOWN, State) of
        Known when Known =:= Before; Known =:= false ->
            Observer;
        Known ->
            View = view(Known, element(?LOCKER, State), Joined),
            notify(new_view, Observer#observer{known = Known, view = View})
    end;
handled(State, #observer{last = Event} = Observer) ->
    case notify({handled, Event}, Observer#observer{last = other}) of
        done -> done;
        Next -> handled(State, Next)
    end.

notify(Event, #observer{rules = {Handle, Before}, view = View} = Observer) ->
    case Handle(Event, View, Before) of
        done -> done;
        State -> Observer#observer{rules = {Handle, State}}
    end.

name_event({'$gen_call', _, {register, Name, Pid, _}}) -> {write, Name, Pid};
name_event({'$gen_call', _, {register_ext, Name, Pid, _, _}}) -> {write, Name, Pid};
name_event({'$gen_call', _, {unregister, Name}}) -> {write, Name, undefined};
name_event({'$gen_cast', {resolved, _, Ops, _, _, _, _}}) -> {own_join, Ops, node()};
name_event({'$gen_cast', {exchange_ops, _, _, Ops, _}}) -> {own_join, Ops, node()};
name_event({'$gen_cast', {new_nodes, _, Ops, _, _, Extra}}) -> {other_join, Ops, decider(Extra)};
name_event({'DOWN', _, process, Pid, _}) when is_pid(Pid) -> {exited, Pid};
name_event({extra_nodedown, Node}) -> {unreachable, Node};
name_event(_Other) -> other.

%% The lock names the two nodes that join, and the smaller one resolves the conflicts.
decider([{lock, {global, [One, Other]}} | _]) when is_pid(One), is_pid(Other) ->
    min(node(One), node(Other));
decider([_ | Extra]) -> decider(Extra);
decider(_) -> unknown.

node_event(Message) ->
    case remora_otp:is_known() andalso Message of
        {Change, Node, _Info} when Change =:= nodeup; Change =:= nodedown -> {Change, Node};
        {lost_connection, Author, Creation, Id, Lost} ->
            {report, Author, Lost, {{Author, Lost}, Creation, Id}};
        {remove_connection, Node} -> {asked_to_close, Node};
        {cancel_connect, Node, _Tag} -> {join_cancelled, Node};
        {timeout, _Timer, Tag} -> {timer, Tag};
        {'$gen_call', {Caller, _}, {set_lock, {global, [A, B]}}} when is_pid(A), is_pid(B) ->
            {lock_for_join, Caller, [node(A), node(B)], not ets:member(global_locks, global)};
        {'$gen_cast', {lock_set, Locker, true, _, _}} -> {locked_for_join, node(Locker)};
        _ -> other
    end.

%% ---- What the rules may do in the name server ---------------------------------------------------

%% @doc Marks the report as already seen. The name server deletes the row when its timer fires.
-spec ignore(report()) -> ok.
ignore({Pair, Creation, Id}) ->
    Timer = erlang:start_timer(?SEEN_MS, self(), {lost_connection, Pair}),
    true = ets:insert(global_lost_connections, {Pair, {Creation, Id, Timer}}),
    ok.

%% @doc The request of this `lock_for_join' finds the lock taken, and its join tries again later.
-spec refuse_lock() -> ok.
refuse_lock() ->
    _ = ets:insert_new(global_locks, ?REFUSAL),
    ok.

%% @doc Ends the join without a report, and begins it again if the connection is still the same.
-spec pause_join({node(), ConnectionId :: integer()}, Ms :: pos_integer()) -> ok.
pause_join({Node, Id}, Ms) ->
    self() ! {group_nodedown, Node, Id},
    _ = erlang:send_after(Ms, self(), {group_nodeup, Node, Id}),
    ok.

%% @doc Takes a member out of the locker's copy of the members, unless the locker is busy.
-spec hide_from_locker(node(), view()) -> ok | busy.
hide_from_locker(Node, #{locker := Locker}) ->
    case process_info(Locker, [current_function, status, message_queue_len]) of
        [{_, {global, loop_the_locker, _}}, {_, waiting}, {_, 0}] ->
            Locker ! {remove_from_known, Node},
            ok;
        _ ->
            busy
    end.

%% @doc Puts it back, unless the name server has lost it.
-spec show_locker(node(), view()) -> ok.
show_locker(Node, #{joined := Joined, locker := Locker}) ->
    _ = [Locker ! {add_to_known, [Node]} || lists:member(Node, Joined)],
    ok.
