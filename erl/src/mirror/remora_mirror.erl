%%% @doc This VM's copy of what its companion knows of the cluster: global names, members of groups, scopes, connected
%%% nodes, members and their states, leaders (the last two: remora_services). Reads go to the tables (remora_state)
%%% and ask nobody. remora_store keeps them with these functions, from the stream that cnode/door/mirror.hpp describes.
%%%
%%% A stream begins with all that there is. That is gathered in tables of its own, the stage, while readers go on with
%%% what they have, and then compared with the live tables: what differs is written and told to subscribers, and nothing
%%% else. So a listener hears of no change twice, and of none that a restart merely repeated:
%%%
%%%   first stream of a companion    stage; the log is replayed meanwhile; go_live/1; swap
%%%   after a gap                    stage; swap when it is complete
%%%
%%% A new companion meets the other nodes, and hears of their members of groups, within moments: as long as this VM is
%%% connected to them, the swap waits for that, a while. What it cannot know so soon of members and leaders of the services is
%%% kept as it was (remora_services).
%%%
%%% Functions return the news that they cause; `swapped' among them marks a swap. Their timers send `{mirror, Timer}'.
%%% @private
-module(remora_mirror).

-export([new/0, begin_stream/2, received/2, go_live/1, clear/2, timer/2, synced/3, is_staged/1]).
-export([vm_change/1, settle/2, companion_silent/1]).
%% readers, in the caller
-export([peek/1, node_state/1, state_of/1]).

-export_type([mirror/0]).

-record(store, {names = remora_names :: ets:table(), groups = remora_groups :: ets:table(),
                scopes = remora_scopes :: ets:table(), nodes = remora_nodes :: ets:table(),
                members = remora_members :: ets:table(), services = remora_services :: ets:table(),
                mark = 0 :: non_neg_integer()}).

-record(stage, {
    store :: #store{},
    synced = false :: boolean(),
    %% It becomes what readers see when it is complete, unless it waits for go_live/1.
    swap :: at_once | asked,
    %% What is still to come before that: nodes, and that they have members in a scope.
    awaited = #{} :: #{node() | {Scope :: atom(), node()} => []}
}).

-record(mirror, {
    %% The stream, and how far we are in it.
    ref :: reference() | undefined,
    version = 0 :: non_neg_integer(),
    stage :: #stage{} | undefined,
    %% Whose view the live tables are, and what of it that one has not said yet.
    incarnation = none :: {node(), non_neg_integer()} | none,
    unseen = #{} :: #{remora_services:key() => []},
    unseen_until :: reference() | undefined,
    %% Of native scopes: the stream's mark, and until when more entries may come.
    mark = 0 :: non_neg_integer(),
    quiet = remora_time:deadline(0) :: remora_time:deadline(),
    %% Whose rows of earlier streams are swept already.
    swept = all :: all | #{{atom(), node()} => []}
}).
-opaque mirror() :: #mirror{}.

-define(LIVE, #store{}).
-define(UNSEEN_MS, 5_000). % members are told to a new companion within a second or two
-define(MET_MS, 2_000).     % for the other nodes to be there again
-define(SYNCED_MS, 100).
-define(SCOPES_MS, 10_000). % a million entries of native scopes are here by then
-define(QUIET_MS, 1_000).   % or more come still,
-define(SCOPES_MAX_MS, 60_000). % but not for ever

%% ---- readers ------------------------------------------------------------------------------------------------------

%% @doc What the tables have under a name, be it alive or not.
-spec peek(term()) -> {ok, pid()} | none | not_running.
peek(Name) ->
    try ets:lookup(remora_names, Name) of
        [{_, Pid}] -> {ok, Pid};
        [] -> none
    catch error:badarg -> not_running
    end.

%% @doc By its text: no atom is made.
-spec node_state(binary()) -> connected | not_connected | died.
node_state(Name) ->
    try
        case remora_atoms:existing(Name) of
            {ok, Node} -> state_of(Node);
            {error, _} -> not_connected
        end
    catch error:badarg -> not_connected % the tables are gone
    end.

-spec state_of(node()) -> connected | not_connected | died.
state_of(Node) ->
    case {ets:member(remora_nodes, Node), remora_services:is_dead(Node, remora_members)} of
        {true, false} -> connected;
        {true, true} -> died;
        {false, _} -> not_connected
    end.

%% ---- the stream -----------------------------------------------------------------------------------------------------

-spec new() -> mirror().
new() -> #mirror{}.

%% @doc A stream that follows a gap needs no replay.
-spec begin_stream(reference(), mirror()) -> mirror().
begin_stream(Ref, #mirror{ref = Before} = Mirror) ->
    Mark = remora_scopes:begin_stream(),
    Swap = case Before of
               undefined -> asked;
               _ -> at_once
           end,
    Swept = case remora_scopes:is_empty() of
                true -> all;
                false -> start_timer(?SYNCED_MS, {ask_synced, Ref}), #{}
            end,
    Mirror#mirror{ref = Ref, version = 0, stage = #stage{store = new_store(Mark), swap = Swap}, mark = Mark, swept = Swept}.

%% @doc A message with another reference is of a stream that we no longer have. `gap': something was lost.
-spec received(tuple(), mirror()) -> {[term()], mirror()} | gap.
received({remora_mirror, Ref, From, To, Changes}, #mirror{ref = Ref, version = From, mark = Mark} = Mirror)
  when is_reference(Ref), is_integer(To), is_list(Changes) ->
    case Changes =/= [] andalso Mirror#mirror.swept =/= all andalso remora_scopes:is_said_again(hd(Changes), Mark) of
        true -> apply_changes(Changes, Mirror#mirror{version = To, quiet = remora_time:deadline(?QUIET_MS)});
        false -> apply_changes(Changes, Mirror#mirror{version = To})
    end;
received({remora_mirror, Ref, _, _, _}, #mirror{ref = Ref}) when is_reference(Ref) -> gap;
received(_Other, Mirror) -> {[], Mirror}.

%% @doc The replay is done, so readers may see the stage.
-spec go_live(mirror()) -> {[term()], mirror()}.
go_live(#mirror{stage = #stage{store = Store} = Stage, ref = Ref} = Mirror) ->
    start_timer(?MET_MS, {met, Ref}),
    Awaited = maps:without(maps:keys(there(Store)), still_connected(there(?LIVE))),
    swap_if_ready([], Mirror#mirror{stage = Stage#stage{swap = at_once, awaited = Awaited}}).

%% @doc The companion is gone, and with it what it led or held.
-spec clear(node(), mirror()) -> {[term()], mirror()}.
clear(Node, Mirror) ->
    ok = remora_node_rows:companion_lost(),
    ok = unheard(peers_of_vm(Node)),
    {write(remora_services:gone(atom_to_binary(Node), tables(?LIVE)), ?LIVE),
     (drop_stage(Mirror))#mirror{ref = undefined, version = 0}}.

%% @doc A visible companion has stopped answering, so this VM and its peers have to ask each other.
-spec companion_silent(node()) -> ok.
companion_silent(Node) ->
    Peers = peers_of_vm(Node),
    _ = [erlang:send({remora_store, Peer}, {unheard, node()}, [noconnect, nosuspend]) || Peer <- Peers],
    unheard(Peers).

peers_of_vm(Companion) ->
    [Peer || Peer <- nodes(), Peer =/= Companion, not ets:member(remora_services, {companion, Peer})].

%% @doc A visible connection of this VM has come or gone.
-spec vm_change({nodeup, node()} | {nodedown, node(), Reason :: atom()}) -> [term()].
vm_change({nodeup, _} = Change) -> remora_node_rows:vm_change(Change);
vm_change({nodedown, Node, _} = Change) ->
    ok = remora_unheard:add([Vm || ets:lookup(remora_nodes, Node) =:= [{Node, visible}], Vm <- remora_node_rows:vm_of(Node)]),
    Left = write_kept(remora_unheard:forget(Node)),
    Left ++ ended_names() ++ remora_node_rows:vm_change(Change).

%% @doc Takes the members that unheard nodes have listed, and the unheard nodes that this VM has lost.
-spec settle(#{node() => remora_unheard:answer()}, Gone :: [node()]) -> [term()].
settle(Answers, Gone) ->
    Left = lists:flatmap(fun(Node) -> write_kept(remora_unheard:forget(Node)) end, Gone -- nodes()),
    Ended = ended_names(),
    Left ++ Ended ++ write_kept(remora_unheard:settle(Answers)).

ended_names() -> ended_names(remora_unheard:nodes()).

ended_names(Nodes) -> [{unregistered, Name} || Name <- remora_unheard:settle_names(Nodes)].

write_kept(Changes) -> write_members(lists:foldl(fun gather/2, #{}, Changes), ?LIVE).

%% A hidden companion only copies what this VM's own `pg' hears.
unheard(Nodes) -> remora_unheard:add([Node || not remora_state:is_hidden(), Node <- Nodes]).

-spec is_staged(mirror()) -> boolean().
is_staged(#mirror{stage = Stage}) -> Stage =/= undefined.

-spec timer(term(), mirror()) -> {[term()], mirror()}.
timer({met, Ref}, #mirror{ref = Ref, stage = #stage{} = Stage} = Mirror) ->
    swap_if_ready([], Mirror#mirror{stage = Stage#stage{awaited = #{}}});
timer({ask_synced, Ref} = Timer, #mirror{ref = Ref, swept = #{}} = Mirror) ->
    start_timer(?SYNCED_MS, Timer),
    {[{ask_synced, Scope} || Scope <- remora_scopes:started()], Mirror};
timer({sweep, Ref, Deadline} = Timer, #mirror{ref = Ref, quiet = Quiet, mark = Mark} = Mirror) ->
    case remora_time:left(Quiet) =:= 0 orelse remora_time:left(Deadline) =:= 0 of
        true -> {remora_scopes:sweep(Mark), Mirror#mirror{swept = all}};
        false -> start_timer(?QUIET_MS, Timer), {[], Mirror}
    end;
timer({unseen, Until}, #mirror{unseen_until = Until, unseen = Unseen} = Mirror) ->
    {write(remora_services:unseen_is_over(maps:keys(Unseen), tables(?LIVE)), ?LIVE) ++ greatest(),
     Mirror#mirror{unseen = #{}, unseen_until = undefined}};
%% The end of a name may just have reached the companion before this VM.
timer({kept_names, Ms}, Mirror) ->
    Ended = ended_names(nodes()),
    _ = remora_unheard:count_names() > 0 andalso start_timer(Ms, {kept_names, min(2 * Ms, ?QUIET_MS)}),
    {Ended, Mirror};
timer(_Outdated, Mirror) -> {[], Mirror}.

%% @doc The answer to the news `{ask_synced, Scope}': the stream has reported all entries of these nodes.
-spec synced(atom(), [node()], mirror()) -> {[term()], mirror()}.
synced(Scope, Nodes, #mirror{swept = #{} = Swept, mark = Mark} = Mirror) ->
    case [Node || Node <- Nodes, not is_map_key({Scope, Node}, Swept)] of
        [] -> {[], Mirror};
        New ->
            {remora_scopes:sweep(Scope, New, Mark),
             Mirror#mirror{swept = maps:merge(Swept, maps:from_keys([{Scope, Node} || Node <- New], []))}}
    end;
synced(_Scope, _Nodes, Mirror) -> {[], Mirror}.

start_timer(Ms, Timer) ->
    _ = erlang:send_after(Ms, self(), {mirror, Timer}),
    ok.

drop_stage(#mirror{stage = #stage{store = Store}} = Mirror) ->
    delete_store(Store),
    Mirror#mirror{stage = undefined};
drop_stage(Mirror) ->
    Mirror.

apply_changes(Changes, #mirror{stage = undefined, version = Version, unseen = Unseen, mark = Mark} = Mirror) when map_size(Unseen) =:= 0 ->
    Told = write(Changes, #store{mark = Mark}),
    remora_state:set_version(Version),
    {ended_scopes(Changes) ++ Told, Mirror};
apply_changes(Changes, #mirror{stage = undefined, version = Version, unseen = Unseen, mark = Mark} = Mirror) ->
    Left = maps:without(lists:flatmap(fun remora_services:seen/1, Changes), Unseen),
    %% Its greatest name is not yet that of all.
    Told = write([Change || Change <- Changes, element(1, tuple(Change)) =/= member_leader], #store{mark = Mark}),
    remora_state:set_version(Version),
    {ended_scopes(Changes) ++ Told ++ lists:append([greatest() || map_size(Left) =:= 0]), Mirror#mirror{unseen = Left}};
apply_changes(Changes, #mirror{stage = #stage{store = Store, synced = Synced, awaited = Awaited} = Stage} = Mirror) ->
    Told = write(Changes, Store),
    swap_if_ready(ended_scopes(Changes) ++ lists:filter(fun is_in_no_stage/1, Told),
                  Mirror#mirror{stage = Stage#stage{synced = Synced orelse lists:member(synced, Changes),
                                                    awaited = lists:foldl(fun met/2, Awaited, Told)}}).

ended_scopes(Changes) -> [{scope_ended, {pg_scope, Scope}} || {unscope, Scope} <- Changes].

%% Nodes, and in which scopes they have members.
there(#store{nodes = Nodes, groups = Groups}) ->
    Members = maps:from_keys([{Scope, node(Pid)} || {{Scope, _}, Pids} <- remora_pg_rows:foreign(Groups), Pid <- Pids], []),
    ets:foldl(fun({Node, _}, All) -> All#{Node => []} end, Members, Nodes).

%% A hidden companion reports this VM's own members too.
still_connected(There) ->
    Connected = maps:from_keys([node() || remora_state:is_hidden()] ++ nodes(connected), []),
    maps:filter(fun({_, Node}, _) -> is_map_key(Node, Connected);
                   (Node, _) -> is_map_key(Node, Connected)
                end, There).

met(_, Awaited) when map_size(Awaited) =:= 0 -> Awaited;
met({node_up, Node}, Awaited) -> maps:remove(Node, Awaited);
met({join, Scope, _, Pids}, Awaited) -> maps:without([{Scope, node(Pid)} || Pid <- Pids], Awaited);
met(_, Awaited) -> Awaited.

is_in_no_stage({membership, {event, _, _, _}}) -> true;
is_in_no_stage(News) -> lists:member(element(1, News), [native, kept, lost, confirmed, scope_ended]).

swap_if_ready(Before, #mirror{stage = #stage{synced = true, swap = at_once, awaited = Awaited}} = Mirror) when map_size(Awaited) =:= 0 ->
    {Told, Swapped} = swap(Mirror),
    {Before ++ [swapped | Told], Swapped};
swap_if_ready(Before, Mirror) ->
    {Before, Mirror}.

swap(#mirror{stage = #stage{store = Store}, version = Version, incarnation = Before, unseen = Unseen, ref = Ref} = Mirror) ->
    Now = remora_state:incarnation(),
    Own = case Now of
              Before -> same;
              {Node, _} -> atom_to_binary(Node)
          end,
    {Services, Kept} = remora_services:difference(tables(Store), tables(?LIVE), Own, maps:keys(Unseen)),
    ok = remora_unheard:forget_kept(),
    Told = write(difference(Store, ?LIVE) ++ Services, ?LIVE),
    remora_state:set_version(Version),
    start_timer(?SCOPES_MS, {sweep, Ref, remora_time:deadline(?SCOPES_MAX_MS)}),
    {Told, drop_stage(keep_unseen(Kept, Own, Mirror#mirror{incarnation = Now}))}.

keep_unseen(Kept, same, Mirror) -> Mirror#mirror{unseen = maps:from_list([{Key, []} || Key <- Kept])};
keep_unseen(Kept, _New, Mirror) ->
    Until = make_ref(),
    start_timer(?UNSEEN_MS, {unseen, Until}),
    (keep_unseen(Kept, same, Mirror))#mirror{unseen_until = Until}.

%% When it is known whose all of them are.
greatest() ->
    case remora_services:greatest(remora_members) of
        none -> [];
        Node -> write([{member_leader, Node}], ?LIVE)
    end.

tuple(Change) when is_tuple(Change), tuple_size(Change) > 0 -> Change;
tuple(Change) -> {Change}.

%% ---- stores ---------------------------------------------------------------------------------------------------------

new_store(Mark) ->
    New = fun(Name) -> ets:new(Name, [set, private]) end,
    #store{names = New(staged_names), groups = New(staged_groups), scopes = New(staged_scopes),
           nodes = New(staged_nodes), members = New(staged_members), services = New(staged_services), mark = Mark}.

delete_store(#store{names = N, groups = G, scopes = S, nodes = O, members = M, services = E}) ->
    ok = remora_pg_rows:delete_stage(G),
    lists:foreach(fun ets:delete/1, [N, S, O, M, E]).

tables(#store{members = Members, services = Services, nodes = Nodes}) -> {Members, Services, Nodes}.

%% Carries changes out; what came of them, for listeners, in their order. Members are gathered for each group, so that
%% a list of many is written once for a message.
write(Changes, Store) -> write(Changes, Store, [], #{}).

%% The news of members come before all others, which Told has in reverse.
write([], Store, Told, Members) ->
    write_members(Members, Store) ++ lists:reverse(Told);
write([{What, _Scope, _Group, _Pids} | _] = Changes, Store, Told, Members) when What =:= join; What =:= leave ->
    {Run, Later} = lists:splitwith(fun is_of_members/1, Changes),
    write(Later, Store, Told, lists:foldl(fun gather/2, Members, without_kept(Run, Store)));
write([{unscope, Scope} | Later], Store, Told, Members) ->
    Before = write_members(Members, Store),
    Left = end_scope(Scope, Store),
    Before ++ Left ++ write(Later, Store, Told, #{});
write([Change | Later], Store, Told, Members) ->
    write(Later, Store, change(Change, Store, Told), Members).

end_scope(Scope, #store{scopes = T} = Store) ->
    true = ets:delete(T, Scope),
    _ = T =:= remora_scopes andalso remora_unheard:forget_kept(Scope),
    Gone = [{Key, [{leave, Pids}]} || {{Of, _} = Key, Pids} <- remora_pg_rows:foreign(Store#store.groups), Of =:= Scope],
    News = write_members(maps:from_list(Gone), Store),
    ok = remora_pg_rows:end_scope(Scope),
    News.

is_of_members({What, _Scope, _Group, _Pids}) -> What =:= join orelse What =:= leave;
is_of_members(_Other) -> false.

without_kept(Changes, #store{groups = remora_groups}) -> remora_unheard:without_kept(Changes);
without_kept(Changes, _Stage) -> Changes.

change({name, Name, Pid}, #store{names = T}, Told) when is_pid(Pid) ->
    true = ets:insert(T, {Name, Pid}),
    WasKept = T =:= remora_names andalso remora_unheard:take_back_name(Name, Pid),
    [{registered, Name, Pid} || not WasKept] ++ Told;
change({unname, Name}, #store{names = T}, Told) ->
    IsKept = case ets:take(T, Name) of
                 [{_, Pid}] when T =:= remora_names -> remora_unheard:withhold_name(Name, Pid);
                 _ -> false
             end,
    _ = IsKept andalso remora_unheard:count_names() =:= 1 andalso start_timer(1, {kept_names, 1}),
    [{unregistered, Name} || not IsKept] ++ Told;
change({scope, Scope}, #store{scopes = T}, Told) ->
    true = ets:insert(T, {Scope}),
    Told;
change(Other, Store, Told) ->
    case other_change(Other, Store) of
        no -> Told; % synced, or what a newer companion says
        News -> lists:reverse(News, Told)
    end.

%% The companion reports a lost node before the leaves that the loss causes.
other_change({down, Node, _} = Down, #store{nodes = remora_nodes}) ->
    ok = unheard([Node | remora_node_rows:vm_of(Node)]),
    remora_node_rows:change(Down, tables(?LIVE));
other_change(Change, #store{mark = Mark} = Store) ->
    case remora_scopes:change(Change, Mark) of % these have no stage
        no ->
            case remora_node_rows:change(Change, tables(Store)) of
                no -> remora_services:change(Change, tables(Store));
                News -> News
            end;
        News -> News
    end.

gather({_What, _Scope, _Group, []}, Members) -> Members;
gather({What, Scope, Group, Pids}, Members) ->
    Key = {Scope, Group},
    case Members of
        #{Key := [{What, There} | Rest]} -> Members#{Key := [{What, Pids ++ There} | Rest]};
        #{Key := Before} -> Members#{Key := [{What, Pids} | Before]};
        #{} -> Members#{Key => [{What, Pids}]}
    end.

write_members(Members, #store{groups = T}) ->
    maps:fold(fun({Scope, Group} = Key, Reversed, Told) ->
                  Changes = lists:reverse(Reversed),
                  ok = remora_pg_rows:change_foreign(T, Key, Changes),
                  [{What, Scope, Group, Pids} || {What, Pids} <- Changes] ++ Told
              end, [], Members).

%% The changes that make Old what New is.
difference(#store{} = New, #store{} = Old) ->
    other_scopes(New, Old) ++ other_names(New, Old) ++ other_members(New, Old)
        ++ remora_node_rows:difference(tables(New), tables(Old)).

other_scopes(#store{scopes = New}, #store{scopes = Old}) ->
    [{unscope, S} || {S} <- ets:tab2list(Old), not ets:member(New, S)]
        ++ [{scope, S} || {S} <- ets:tab2list(New), not ets:member(Old, S)].

other_names(#store{names = New}, #store{names = Old}) ->
    [{unname, Name} || {Name, _} <- ets:tab2list(Old), not ets:member(New, Name)]
        ++ [{name, Name, Pid} || {Name, Pid} = Row <- ets:tab2list(New), ets:lookup(Old, Name) =/= [Row]].

other_members(#store{scopes = Scopes, groups = New}, #store{groups = Old}) ->
    Gone = [{leave, Scope, Group, Pids -- remora_pg_rows:foreign(New, Key)}
            || {{Scope, Group} = Key, Pids} <- remora_pg_rows:foreign(Old), ets:member(Scopes, Scope)],
    Come = [{join, Scope, Group, Pids -- remora_pg_rows:foreign(Old, Key)}
            || {{Scope, Group} = Key, Pids} <- remora_pg_rows:foreign(New)],
    [Change || {_, _, _, [_ | _]} = Change <- Gone ++ Come].
