%%% @doc The rules that run in the name server of `global', on the events and the view of
%%% remora_global. Each prevents one fault. Only hold_join/2 waits for anything.
%%% @private
-module(remora_global_repairs).

-export([install/0]).
%% The name server calls this one.
-export([handle/3]).

-define(DOUBT_MS, 10_000). % The nodes have usually joined again by then, and compared their names.
-define(CANCELS_MAX, 20).
-define(PAUSE_MS, 200).
-define(POLL_MS, 5).

-record(state, {
    %% These nodes have not joined since they last connected.
    newcomers = [] :: [node()],
    cancels = #{} :: #{node() => pos_integer()},
    locker = knows_all :: knows_all | {to_lack, node(), reference()} | {lacks, node()}
}).

%% @doc The rules stay for as long as remora's tables do.
-spec install() -> ok.
install() -> remora_global:install({fun ?MODULE:handle/3, #state{}}).

companion() -> remora_state:dialled_companion().

-spec handle(remora_global:event(), remora_global:view(), #state{}) -> #state{} | done.
handle(other, _View, State) ->
    State;
handle(Event, View, #state{locker = Locker} = State) ->
    try
        _ = ets:member(remora_released, any),
        apply_rules(Event, View, State)
    catch error:badarg -> % The tables are gone.
        knows_all = restore_locker(View, Locker),
        done
    end.

apply_rules(Event, View, #state{newcomers = Newcomers, cancels = Cancels, locker = Locker}) ->
    ok = remora_own_names:note(Event),
    ok = remora_global_recall:note(Event, View),
    ok = remora_global_watch:note(Event),
    ok = note_loss(Event),
    ok = filter_report(Event, View, Newcomers),
    ok = finish_mutual_drop(Event, View),
    ok = hold_join(Event, View),
    #state{newcomers = newcomers(Event, View, Newcomers),
           cancels = end_livelock(Event, View, Cancels),
           locker = hasten_rejoin(Event, View, Locker)}.

%% A writer must know of a loss before its next write.
note_loss(Event) when element(1, Event) =:= nodedown; element(1, Event) =:= report ->
    remora_state:set_names_in_doubt_until(remora_time:deadline(?DOUBT_MS));
note_loss(_Event) ->
    ok.

%% ---- Reports that would part healthy nodes ------------------------------------------------------
%% Native nodes follow the same rules (cnode/global/partitions.hpp).

filter_report({report, Author, Lost, Report}, View, Newcomers) ->
    IsOwnCompanion = Lost =:= companion(),
    _ = [{remora_store, node()} ! {unheard, Author} || IsOwnCompanion],
    IsStale = is_stale(Author, Lost, View, Newcomers),
    %% Every node that is introduced to one that only dials reports it, and is then dialled by it.
    IsSpared = remora_node_rows:only_dials(Lost) orelse is_spared(Lost, Author, View),
    case IsOwnCompanion orelse IsStale orelse IsSpared of
        true -> remora_global:ignore(Report);
        false -> ok
    end;
filter_report(_Event, _View, _Newcomers) ->
    ok.

%% A VM that resumes finds all its connections closed, and reports each as lost, also after it has
%% reconnected. Its join connects the two again, and reports it if that fails.
is_stale(Author, Lost, #{joined := Joined}, Newcomers) ->
    lists:member(Author, Newcomers) andalso lists:member(Lost, [node() | Joined]).

newcomers({nodeup, Node}, _View, Newcomers) ->
    [Node | lists:delete(Node, Newcomers)];
newcomers(new_view, #{joined := Joined, connections := Connections}, Newcomers) ->
    [Node || Node <- Newcomers -- Joined, is_map_key(Node, Connections)];
newcomers(_Event, _View, Newcomers) ->
    Newcomers.

%% A node that a VM admits may be unable to reach its companion, and reports that after each join.
%% So a companion stays for as long as its VM is a member, unless the report is that VM's.
%%
%% A companion that has just started may not have said yet whose it is. If a visitor has instead
%% lost a VM, that VM's own report removes the visitor, so no partitions overlap.
is_spared(Node, Author, #{joined := Joined}) ->
    case remora_node_rows:vm_of(Node) of
        [Vm] -> Vm =/= Author andalso lists:member(Vm, Joined);
        [] -> Node =/= node() andalso is_visitor(Author) andalso not is_visitor(Node)
    end.

%% It has reported this VM's companion, which has never been connected to it.
is_visitor(Node) ->
    lists:member(Node, remora_unheard:nodes()) andalso not ets:member(remora_nodes, Node).

%% ---- Connections that OTP leaves half joined ----------------------------------------------------

%% Two nodes that drop each other at the same time both ignore the other's request. Their connection
%% would stay, and with it rows that no write reaches.
finish_mutual_drop({asked_to_close, Node}, #{closing := Closing} = View) ->
    #{joined := Joined, pending := Pending, connections := Connections} = View,
    Connection = {Node, #{connection_id => maps:get(Node, Connections, none)}},
    Close = fun() ->
                    [remora_connection:close(node(), Node, gently)
                     || lists:member(Connection, nodes(visible, #{connection_id => true}))]
            end,
    _ = [spawn(Close) || lists:member(Node, (Closing -- Joined) -- Pending)],
    ok;
finish_mutual_drop(_Event, _View) ->
    ok.

%% Two name servers keep cancelling each other's request to join if the request for one connection
%% arrives over the next. That is likely when an expelled VM resumes. It ends when one side takes no
%% part for a moment. The other side may pause too, and must not end its pause at the same time.
end_livelock({join_cancelled, Node}, #{joined := Joined, connections := Connections}, Cancels)
  when is_map_key(Node, Connections) ->
    case {lists:member(Node, Joined), maps:get(Node, Cancels, 0)} of
        {true, _} ->
            Cancels;
        {false, ?CANCELS_MAX} ->
            Ms = ?PAUSE_MS + erlang:phash2(make_ref(), ?PAUSE_MS),
            ok = remora_global:pause_join({Node, map_get(Node, Connections)}, Ms),
            maps:remove(Node, Cancels);
        {false, Count} ->
            Cancels#{Node => Count + 1}
    end;
end_livelock({nodedown, Node}, _View, Cancels) ->
    maps:remove(Node, Cancels);
end_livelock(_Event, _View, Cancels) ->
    Cancels.

%% ---- Joins that would end a running holder ------------------------------------------------------

%% Every join of a member locks this VM before the names are exchanged. So that is where
%% remora_join_core learns of the stranger, and gives up names before the join can see them.
hold_join({lock_for_join, _Caller, [One, Other], true}, #{joined := Joined}) ->
    Refused = [Stranger || {Stranger, Member} <- [{One, Other}, {Other, One}],
                           not lists:member(Stranger, [node() | Joined]),
                           not remora_join_server:may_join(Stranger, Member)],
    case Refused of
        [] -> ok;
        _ -> remora_global:refuse_lock()
    end;
%% The stranger may have ended another join since this VM was locked.
hold_join({locked_for_join, Stranger}, _View) ->
    _ = remora_join_server:may_join(Stranger, node()),
    ok;
hold_join(new_view, View) ->
    remora_join_server:set_view(View);
hold_join(_Event, _View) ->
    ok.

%% ---- A VM that knows only its companion rejoins as soon as a plain VM ---------------------------

%% OTP's locker begins a join after 200 ms if it knows no node, and after more than a second
%% otherwise. So while such a VM waits to join, the locker's copy of the members lacks the
%% companion. A locker that knows no node first locks this VM, and then updates that copy. The
%% companion is put back at that moment, so the join locks it as usual. A busy locker could update
%% its copy after its first lock, and would then skip the companion, so only an idle one is told.
hasten_rejoin(new_view, #{joined := Joined, pending := Pending} = View, Locker) ->
    case {Joined =:= [companion()], Pending, Locker} of
        {true, [_ | _], knows_all} -> await_idle_locker(companion());
        {true, [_ | _], _} -> Locker;
        _ -> restore_locker(View, Locker)
    end;
hasten_rejoin({timer, {?MODULE, Ref}}, View, {to_lack, Companion, Ref}) ->
    case remora_global:hide_from_locker(Companion, View) of
        ok -> {lacks, Companion};
        busy -> await_idle_locker(Companion)
    end;
hasten_rejoin({lock_for_join, Caller, _, _}, #{locker := Caller} = View, {lacks, Companion}) ->
    ok = remora_global:show_locker(Companion, View),
    await_idle_locker(Companion);
hasten_rejoin(_Event, _View, Locker) ->
    Locker.

%% The name server ignores the timers that it does not know.
await_idle_locker(Companion) ->
    Ref = make_ref(),
    _ = erlang:start_timer(?POLL_MS, self(), {?MODULE, Ref}),
    {to_lack, Companion, Ref}.

restore_locker(View, {lacks, Companion}) ->
    ok = remora_global:show_locker(Companion, View),
    knows_all;
restore_locker(_View, _Locker) ->
    knows_all.
