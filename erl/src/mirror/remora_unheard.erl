%%% @doc What the replica keeps about nodes that this VM is connected to, while the companions
%%% between the two restart, hang or have been dropped by `global'. Such a node is unheard.
%%%
%%% Its members stay in their groups, although the companion reports that they have left. Those are
%%% the kept members. remora_member_poll asks the node itself for its members meanwhile, and the
%%% node is heard again once the companion reports all of them. Likewise, subscribers do not hear
%%% that the companion has dropped a name which this VM's `global' still has. The functions that
%%% write run in remora_store.
%%% @private
-module(remora_unheard).

-export([nodes/0, add/1, without_kept/1, forget_kept/0, forget_kept/1, settle/1, forget/1]).
-export([withhold_name/2, take_back_name/2, settle_names/1, count_names/0, members/3]).

-compile({no_auto_import, [nodes/0]}).

-export_type([answer/0]).

-type key() :: {Scope :: atom(), Group :: term()}.
%% The announcer is the node whose `pg' scopes report the members, if there is one now.
-type answer() :: {Announcer :: node() | undefined, [{key(), [pid()]}]} | unknown.
-type change() :: {join | leave, Scope :: atom(), Group :: term(), [pid()]}.

-define(KEPT, remora_kept_members). % {{key(), pid()}, Memberships}
-define(NAMES, remora_kept_names).  % {Name, pid()}
-define(STATE, remora_services).    % {unheard, [node()]}

-spec nodes() -> ordsets:ordset(node()).
nodes() ->
    case ets:lookup(?STATE, unheard) of
        [{_, Nodes}] -> Nodes;
        [] -> []
    end.

%% @doc It ignores the nodes that this VM is not connected to.
-spec add([node()]) -> ok.
add(Nodes) ->
    case ordsets:intersection(ordsets:from_list(Nodes), ordsets:from_list(erlang:nodes())) of
        [] ->
            ok;
        Connected ->
            ok = set_nodes(ordsets:union(nodes(), Connected)),
            gen_server:cast(remora_member_poll, unheard)
    end.

%% Beside a hidden companion, this VM's `pg' drops the members of a visible one at once, which can be
%% before remora_store has heard of the loss. The store adds the node before it removes the companion.
unheard_now() ->
    case remora_state:mode() of
        hidden -> remora_node_rows:without_visible_companion() ++ nodes();
        _ -> nodes()
    end.

set_nodes(Nodes) ->
    true = ets:insert(?STATE, {unheard, Nodes}),
    ok.

%% @doc Takes changes that the companion reports, and leaves in them only the processes that do leave
%% or are new.
-spec without_kept([change()]) -> [change()].
without_kept(Changes) ->
    case {unheard_now(), ets:info(?KEPT, size)} of
        {[], 0} ->
            Changes;
        {Nodes, _} ->
            Add = fun(Change, Earlier) -> [without_kept(Change, Nodes) | Earlier] end,
            lists:reverse(lists:foldl(Add, [], Changes))
    end.

-spec without_kept(change(), Unheard :: [node()]) -> change().
without_kept({leave, Scope, Group, Pids}, Unheard) ->
    {Kept, Gone} = lists:partition(fun(Pid) -> lists:member(node(Pid), Unheard) end, Pids),
    ok = keep({Scope, Group}, Kept),
    {leave, Scope, Group, Gone};
without_kept({join, Scope, Group, Pids}, _Unheard) ->
    {join, Scope, Group, take_back({Scope, Group}, Pids)}.

%% @doc Takes a name that the companion has dropped, and returns whether it is kept.
-spec withhold_name(Name :: term(), pid()) -> boolean().
withhold_name(Name, Pid) ->
    lists:member(node(Pid), nodes()) andalso global:whereis_name(Name) =:= Pid
        andalso ets:insert(?NAMES, {Name, Pid}).

%% @doc Takes a name that the companion reports, and returns whether it had been kept for that holder.
-spec take_back_name(Name :: term(), pid()) -> boolean().
take_back_name(Name, Pid) -> ets:take(?NAMES, Name) =:= [{Name, Pid}].

-spec count_names() -> non_neg_integer().
count_names() -> ets:info(?NAMES, size).

%% @doc Returns the kept names that have ended. Only those of holders on these nodes can stay.
-spec settle_names([node()]) -> [Name :: term()].
settle_names(Nodes) ->
    Ended = [Name || {Name, Pid} <- ets:tab2list(?NAMES),
                     global:whereis_name(Name) =/= Pid orelse not lists:member(node(Pid), Nodes)],
    lists:foreach(fun(Name) -> ets:delete(?NAMES, Name) end, Ended),
    Ended.

%% @doc A new stream is about to be compared with the tables, which finds the kept members again.
-spec forget_kept() -> ok.
forget_kept() ->
    true = ets:delete_all_objects(?KEPT),
    ok.

%% @doc The scope has ended.
-spec forget_kept(atom()) -> ok.
forget_kept(Scope) ->
    _ = ets:select_delete(?KEPT, [{{{{'$1', '_'}, '_'}, '_'}, [{'=:=', '$1', {const, Scope}}], [true]}]),
    ok.

%% @doc Returns the changes that give the tables the members which the nodes have listed.
-spec settle(#{node() => answer()}) -> [change()].
settle(Answers) ->
    IsHeard = fun remora_node_rows:is_heard/1,
    Current = maps:with(nodes(), Answers),
    %% Of a node without this release, the companion's report is all that there is.
    Listed = maps:filtermap(fun(Node, unknown) -> IsHeard(Node) andalso {true, {Node, []}};
                               (_Node, _Answer) -> true
                            end, Current),
    Changes = replace(maps:map(fun(_, {_, Members}) -> Members end, Listed)),
    Lacking = lists:usort([node(Pid) || {{_, Pid}, _} <- ets:tab2list(?KEPT)]
                          ++ [node(Pid) || {_, Pid} <- ets:tab2list(?NAMES)]),
    Heard = [Node || {Node, {Announcer, _}} <- maps:to_list(Listed), IsHeard(Announcer)],
    ok = set_nodes(nodes() -- (Heard -- Lacking)),
    Changes.

%% @doc This VM has lost the node.
-spec forget(node()) -> [change()].
forget(Node) ->
    case lists:member(Node, nodes()) of
        true ->
            ok = set_nodes(nodes() -- [Node]),
            replace(#{Node => []});
        false ->
            []
    end.

%% A member that the companion still reports stays until it reports the leave.
replace(Listed) ->
    IsListed = fun(Pid) -> is_map_key(node(Pid), Listed) end,
    Wanted = maps:groups_from_list(fun({Key, _}) -> Key end, fun({_, Pids}) -> Pids end,
                                   lists:append(maps:values(Listed))),
    Shown = maps:from_list([Row || {_, Pids} = Row <- remora_pg_rows:foreign(remora_groups),
                                   lists:any(IsListed, Pids)]),
    AllKept = kept(),
    Replace = fun({Scope, Group} = Key) ->
                  Before = lists:filter(IsListed, maps:get(Key, Shown, [])),
                  Kept = lists:filter(IsListed, maps:get(Key, AllKept, [])),
                  Reported = [Pid || remora_state:is_up(), Pid <- Before -- Kept],
                  Actual = lists:filter(IsListed, lists:append(maps:get(Key, Wanted, []))),
                  Unreported = Actual -- Reported,
                  [] = take_back(Key, Kept -- Unreported),
                  ok = keep(Key, Unreported -- Kept),
                  After = Reported ++ Unreported,
                  [{leave, Scope, Group, Before -- After}, {join, Scope, Group, After -- Before}]
              end,
    Keys = [Key || {Scope, _} = Key <- maps:keys(maps:merge(Wanted, Shown)),
                   ets:member(remora_scopes, Scope)],
    [Change || {_, _, _, [_ | _]} = Change <- lists:flatmap(Replace, Keys)].

-spec kept() -> #{key() => [pid()]}.
kept() ->
    maps:groups_from_list(fun({Key, _}) -> Key end, fun({_, Pid}) -> Pid end,
                          [Id || {Id, Count} <- ets:tab2list(?KEPT), _ <- lists:seq(1, Count)]).

-spec keep(key(), [pid()]) -> ok.
keep(Key, Pids) ->
    lists:foreach(fun(Pid) -> ets:update_counter(?KEPT, {Key, Pid}, 1, {{Key, Pid}, 0}) end, Pids).

%% Returns the processes that were not kept.
-spec take_back(key(), [pid()]) -> [pid()].
take_back(_Key, []) ->
    [];
take_back(Key, [Pid | Pids]) ->
    case ets:lookup(?KEPT, {Key, Pid}) of
        [] ->
            [Pid | take_back(Key, Pids)];
        [{Id, 1}] ->
            true = ets:delete(?KEPT, Id),
            take_back(Key, Pids);
        [{Id, Count}] ->
            true = ets:insert(?KEPT, {Id, Count - 1}),
            take_back(Key, Pids)
    end.

%% @doc Completes what this VM's own `pg' has, beside a hidden companion.
-spec members(atom(), term(), InPg :: [pid()]) -> [pid()].
members(Scope, Group, InPg) ->
    case unheard_now() of
        [] ->
            InPg;
        Nodes ->
            Copy = remora_pg_rows:foreign(remora_groups, {Scope, Group}),
            InPg ++ ([Pid || Pid <- Copy, lists:member(node(Pid), Nodes)] -- InPg)
    end.
