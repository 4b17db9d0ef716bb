%%% @doc The tables of native scopes. remora_store writes them: this VM's own entries, and those of other nodes from the
%%% companion's stream (cnode/door/scopes.cpp has the shapes). Functions that write return the news for subscribers.
%%%
%%%   remora_scope_names     {Key, Pid, Metadata, Stamp, Mark}     a table for each scope, see remora_scope_tables
%%%   remora_scope_members   {{Scope, Hash, Group, Pid}, Metadata, Stamp, Mark}     ordered: the members of a group are one range
%%%   remora_native          {{scope, Scope}, Mark}     {{unreachable, Scope, Node}, Mark}     {mark, Mark}
%%%                          {{hidden, Scope, Key}, Pid, Metadata, Stamp, Mark}
%%%                          {{pids, Scope, Group}, Ref, none | {Ref, Pids}}     see member_pids/2
%%%                          {kept_nodes, [Node]}
%%%
%%% The stream never changes a row whose Mark is `own'. Another node's holder of the same name is kept as hidden until the
%%% companion has settled the conflict.
%%%
%%% The mark of any other row is that of the stream which reported it last. Readers keep these rows while a new companion
%%% catches up, so its restart is no event; the rows that it does not report again are swept.
%%%
%%% A member that goes only because its node is not heard leaves all lists. While its VM is connected, its row stays with the
%%% mark `kept', so that broadcasts still reach it. The row lasts until the companion reports the member again, or until
%%% remora_kept_poll finds that it has left.
%%% @private
-module(remora_scopes).

-export([entry/4, put_own/6, drop_own/5, clear/1, own/0]).
-export([begin_stream/0, change/2, is_said_again/2, is_empty/0, sweep/1, sweep/3]).
-export([kept/0, forget_kept/1, count_rows/0, kept_nodes/0, set_kept_nodes/1]).
%% readers, in the caller
-export([find/2, find_stamped/2, own_fenced/1, names/2, groups/2, count/1, members/2, member_pids/2, count_members/2, is_started/1, started/0, is_reachable/2]).
-export([local_members/2, local_pids/2]).

-export_type([stamp/0, member/0]).

%% Every join calls this on every node.
-compile({inline, [member_news/3, lookup_name/2, names_for_write/1]}).

-type member() :: {Scope :: atom(), Group :: term(), pid()}.

%% When it was registered, by its owner's clock in us; or the token of the election that it was won by.
-type stamp() :: {time, non_neg_integer()} | {token, non_neg_integer()}.

-define(TOKENS, 16#8000000000000000). % stamps from here on are tokens (cnode/scope/types.hpp)
-define(CACHED_MEMBERS_MIN, 64).
-define(NAMES, remora_scope_names).
-define(MEMBERS, remora_scope_members).
-define(NATIVE, remora_native).
-define(IS_LISTED, {'=/=', '$9', kept}).
-define(IS_OWN, {'=:=', '$9', own}).

%% ---- This VM's entries ----------------------------------------------------------------------------------------------

-spec entry(atom(), name | member, term(), pid() | any) -> {own, pid(), term(), non_neg_integer()} | {foreign, pid()} | none.
entry(Scope, name, Key, _) ->
    case lookup_name(Scope, Key) of
        [{_, Pid, Metadata, Stamp, own}] -> {own, Pid, Metadata, Stamp};
        [{_, Pid, _, _, _}] -> {foreign, Pid};
        [] -> none
    end;
entry(Scope, member, Group, Pid) ->
    case ets:lookup(?MEMBERS, member_id(Scope, Group, Pid)) of
        [{_, Metadata, Stamp, own}] -> {own, Pid, Metadata, Stamp};
        _ -> none
    end.

-spec put_own(atom(), name | member, term(), pid(), term(), non_neg_integer()) -> [term()].
put_own(Scope, Kind, Key, Pid, Metadata, Stamp) -> put_entry(Scope, Kind, Key, Pid, Metadata, Stamp, own).

-spec drop_own(atom(), name | member, term(), pid(), atom()) -> [term()].
drop_own(Scope, member, Group, Pid, Why) -> drop_member(Scope, Group, Pid, Why);
drop_own(Scope, name, Key, Pid, Why) ->
    case ets:take(?NATIVE, {hidden, Scope, Key}) of
        [] -> drop_name(Scope, Key, Pid, Why);
        [{_, Holder, Metadata, Stamp, Mark}] ->
            true = ets:insert(names_for_write(Scope), {Key, Holder, Metadata, Stamp, Mark}),
            [unregistered(Scope, Key, Pid, Why) || Why =/= conflict] ++ [registered(Scope, Key, Holder, Metadata)]
    end.

%% @doc The scope ends in this VM, with all its entries.
-spec clear(atom()) -> [term()].
clear(Scope) -> end_scope(Scope, []).

-spec own() -> [tuple()].
own() ->
    [{put, Scope, name, Key, Pid, Metadata, Stamp}
     || Scope <- remora_scope_tables:scopes(?NAMES),
        {Key, Pid, Metadata, Stamp, _} <- select_names(Scope, [?IS_OWN], '$_')]
        ++ ets:select(?MEMBERS, [{{{'$1', '_', '$2', '$3'}, '$4', '$5', own}, [], [{{put, '$1', member, '$2', '$3', '$4', '$5'}}]}]).

%% ---- The stream -----------------------------------------------------------------------------------------------------

%% @doc From here on rows get a new mark.
-spec begin_stream() -> Mark :: pos_integer().
begin_stream() -> ets:update_counter(?NATIVE, mark, 1, {mark, 0}).

%% @doc Carries it out; the news that it is. `no': it is not of a native scope.
-spec change(term(), Mark :: pos_integer()) -> [term()] | no.
change({entered, Scope, Kind, Key, Pid, Metadata, Stamp}, Mark) when node(Pid) =/= node() ->
    put_entry(Scope, Kind, Key, Pid, Metadata, Stamp, Mark);
%% The companion shows a process of this VM as the holder, and will not report the end of any other.
change({entered, Scope, name, Key, Pid, _, Stamp}, _) when is_pid(Pid) ->
    drop_foreign_name(Scope, Key, conflict) ++ [{confirmed, Scope, Key, Pid, Stamp}];
change({left, Scope, name, Key, Pid, Reason}, _) when node(Pid) =/= node() -> drop_foreign_name(Scope, Key, Reason);
change({left, Scope, member, Group, Pid, Reason}, _) when node(Pid) =/= node() ->
    case {Reason, is_reachable(Scope, Pid)} of
        {gone, false} -> lose_member(Scope, Group, Pid);
        _ -> drop_member(Scope, Group, Pid, Reason)
    end;
change({lost, _, _, Pid, _} = Lost, _) when node(Pid) =:= node() -> [Lost];
change({unreachable, Scope, Node, Vm, Now}, Mark) when is_boolean(Now) ->
    [case Now of
         true -> ets:insert(?NATIVE, {{unreachable, Scope, N}, Mark});
         false -> ets:delete(?NATIVE, {unreachable, Scope, N})
     end || N <- [Node, Vm]],
    [];
change({native, Scope}, Mark) ->
    true = ets:insert(?NATIVE, {{scope, Scope}, Mark}),
    [];
%% A companion that shuts down ends its scopes too. Those that this VM has started go on at the next one.
change({no_native, Scope}, _) ->
    [{scope_ended, {scope, Scope}} | case ets:member(remora_desired, {scope, Scope}) of
                                         true -> [];
                                         false -> end_scope(Scope, [{'=/=', '$9', own}])
                                     end];
change(_Other, _) -> no.

%% @doc Is it an entry that a stream before this one had said?
-spec is_said_again(term(), Mark :: pos_integer()) -> boolean().
is_said_again({entered, Scope, name, Key, _, _, _}, Mark) -> is_old(lookup_name(Scope, Key), Mark);
is_said_again({entered, Scope, member, Group, Pid, _, _}, Mark) -> is_old(ets:lookup(?MEMBERS, member_id(Scope, Group, Pid)), Mark);
is_said_again(_, _) -> false.

is_old([Row], Mark) -> element(tuple_size(Row), Row) < Mark;
is_old([], _) -> false.

-spec is_empty() -> boolean().
is_empty() ->
    Names = [remora_scope_tables:count(?NAMES, Scope) || Scope <- remora_scope_tables:scopes(?NAMES)],
    lists:sum(Names) + ets:info(?MEMBERS, size) =:= 0.

%% @doc What no stream has said since that one began: gone while nobody looked.
-spec sweep(Mark :: pos_integer()) -> [term()].
sweep(Mark) ->
    _ = ets:select_delete(?NATIVE, [{{Key, '$1'}, [{'<', '$1', Mark}], [true]} || Key <- [{unreachable, '_', '_'}, {scope, '_'}]]),
    Guards = [{'<', '$9', Mark}],
    Lost = [lose_member(Scope, Group, Pid) || {Scope, Group, Pid} <- find_members(Guards)],
    lists:append([drop_names(Scope, Guards) || Scope <- remora_scope_tables:scopes(?NAMES)] ++ Lost).

%% @doc The same for the nodes whose entries the companion has all reported.
-spec sweep(atom(), [node()], Mark :: pos_integer()) -> [term()].
sweep(Scope, Nodes, Mark) ->
    [ets:delete_object(?NATIVE, Row) || Node <- Nodes, Row <- ets:lookup(?NATIVE, {unreachable, Scope, Node}), is_old([Row], Mark)],
    drop_all(Scope, [{'<', '$9', Mark}, {is_map_key, {node, '$3'}, {const, maps:from_keys(Nodes, [])}}]).

%% ---- Kept members ---------------------------------------------------------------------------------------------------

-spec lose_member(atom(), Group :: term(), pid()) -> [term()].
lose_member(Scope, Group, Pid) ->
    Id = member_id(Scope, Group, Pid),
    case {lists:member(node(Pid), nodes()), ets:lookup(?MEMBERS, Id)} of
        {true, [Row]} ->
            true = ets:insert(?MEMBERS, {Id, [], 0, kept}),
            [{kept, node(Pid)} | left_news(Row, gone)];
        _ ->
            drop_member(Scope, Group, Pid, gone)
    end.

-spec kept() -> [member()].
kept() -> find_members([{'=:=', '$9', kept}]).

%% @doc A member that the companion has reported again stays.
-spec forget_kept(member()) -> ok.
forget_kept({Scope, Group, Pid}) ->
    true = ets:delete_object(?MEMBERS, {member_id(Scope, Group, Pid), [], 0, kept}),
    _ = forget_pids(Scope, Group),
    ok.

%% @doc The nodes that have kept members, or have had some until a moment ago.
-spec kept_nodes() -> [node()].
kept_nodes() ->
    try ets:lookup(?NATIVE, kept_nodes) of
        [{_, Nodes}] -> Nodes;
        [] -> []
    catch error:badarg -> [] % remora is not running.
    end.

%% @doc Only remora_kept_poll calls this.
-spec set_kept_nodes([node()]) -> ok.
set_kept_nodes(Nodes) ->
    true = ets:insert(?NATIVE, {kept_nodes, Nodes}),
    ok.

-spec count_rows() -> non_neg_integer().
count_rows() -> ets:info(?MEMBERS, size).

%% ---- Rows -----------------------------------------------------------------------------------------------------------

put_entry(Scope, name, Key, Pid, Metadata, Stamp, Mark) ->
    Names = names_for_write(Scope),
    Row = {Key, Pid, Metadata, Stamp, Mark},
    case ets:insert_new(Names, Row) orelse ets:lookup(Names, Key) of
        true -> [registered(Scope, Key, Pid, Metadata)];
        [{_, _, _, _, own}] when Mark =/= own -> hide(Scope, Row), [];
        [{_, Holder, Before, _, BeforeMark} = Replaced] ->
            Mark =:= own andalso BeforeMark =/= own andalso hide(Scope, Replaced),
            true = ets:insert(Names, Row),
            [registered(Scope, Key, Pid, Metadata) || {Holder, Before} =/= {Pid, Metadata}]
    end;
put_entry(Scope, member, Group, Pid, Metadata, Stamp, Mark) ->
    Row = {member_id(Scope, Group, Pid), Metadata, Stamp, Mark},
    Replaced = case ets:insert_new(?MEMBERS, Row) of
                   true -> none;
                   false -> replace_member(Row)
               end,
    forget_pids(Scope, Group),
    Joined = {joined, Group, Pid, Metadata},
    case Replaced of
        none -> member_news(Scope, Joined, {joined, Pid, Metadata});
        {ok, Metadata} -> [];
        {ok, Previous} -> member_news(Scope, Joined, {updated, Pid, Metadata, Previous})
    end.

-spec replace_member(Row :: tuple()) -> {ok, Previous :: term()} | none.
replace_member({Id, _, _, _} = Row) ->
    [Replaced] = ets:lookup(?MEMBERS, Id),
    true = ets:insert(?MEMBERS, Row),
    case Replaced of
        {_, _, _, kept} -> none;
        {_, Previous, _, _} -> {ok, Previous}
    end.

-spec member_news(atom(), ForSubscribers :: tuple(), ForWatchers :: tuple()) -> [term()].
member_news(Scope, {_, Group, _, _} = ForSubscribers, ForWatchers) ->
    [{native, Scope, {group, Group, ForWatchers}, ForSubscribers}].

hide(Scope, {Key, _, _, _, _} = Row) -> ets:insert(?NATIVE, setelement(1, Row, {hidden, Scope, Key})).

drop_foreign_name(Scope, Key, Why) ->
    case entry(Scope, name, Key, any) of
        {foreign, Pid} -> drop_name(Scope, Key, Pid, Why);
        {own, _, _, _} -> true = ets:delete(?NATIVE, {hidden, Scope, Key}), [];
        none -> []
    end.

drop_name(Scope, Key, Pid, Why) ->
    true = ets:delete(names_for_write(Scope), Key),
    [unregistered(Scope, Key, Pid, Why)].

drop_member(Scope, Group, Pid, Why) ->
    Dropped = ets:take(?MEMBERS, member_id(Scope, Group, Pid)),
    forget_pids(Scope, Group),
    lists:flatmap(fun(Row) -> left_news(Row, Why) end, Dropped).

-spec left_news(Row :: tuple(), Why :: atom()) -> [term()].
left_news({_, _, _, kept}, _Why) ->
    [];
left_news({{Scope, _, Group, Pid}, Metadata, _, _}, Why) ->
    member_news(Scope, {left, Group, Pid, Why}, {left, Pid, Metadata}).

%% Few groups have a cached list, and the lock for a write costs far more than that for a read.
-spec forget_pids(atom(), Group :: term()) -> boolean().
forget_pids(Scope, Group) ->
    ets:member(?NATIVE, {pids, Scope, Group}) andalso ets:delete(?NATIVE, {pids, Scope, Group}).

end_scope(Scope, Guards) ->
    true = ets:delete(?NATIVE, {scope, Scope}),
    true = ets:match_delete(?NATIVE, {{unreachable, Scope, '_'}, '_'}),
    News = drop_all(Scope, Guards),
    ok = remora_scope_tables:delete_if_empty(?NAMES, Scope),
    News.

%% The guards see the process as $3 and the mark as $9.
-spec drop_all(atom(), Guards :: [tuple()]) -> [term()].
drop_all(Scope, Guards) ->
    Members = find_members([{'=:=', '$1', {const, Scope}} | Guards]),
    Dropped = [drop_member(Scope, Group, Pid, gone) || {_, Group, Pid} <- Members],
    drop_names(Scope, Guards) ++ lists:append(Dropped).

-spec drop_names(atom(), Guards :: [tuple()]) -> [term()].
drop_names(Scope, Guards) ->
    Hidden = {{hidden, '$1', '_'}, '$3', '_', '_', '$9'},
    _ = ets:select_delete(?NATIVE, [{Hidden, [{'=:=', '$1', {const, Scope}} | Guards], [true]}]),
    Names = select_names(Scope, Guards, {{'$2', '$3'}}),
    lists:append([drop_name(Scope, Key, Pid, gone) || {Key, Pid} <- Names]).

-spec lookup_name(atom(), Key :: term()) -> [tuple()].
lookup_name(Scope, Key) -> remora_scope_tables:lookup(?NAMES, Scope, Key).

-spec select_names(atom(), Guards :: [tuple()], Result :: term()) -> [term()].
select_names(Scope, Guards, Result) ->
    remora_scope_tables:select(?NAMES, Scope, [{{'$2', '$3', '$4', '$5', '$9'}, Guards, [Result]}]).

-spec names_for_write(atom()) -> ets:table().
names_for_write(Scope) -> remora_scope_tables:for_write(?NAMES, Scope).

-spec find_members(Guards :: [tuple()]) -> [member()].
find_members(Guards) ->
    ets:select(?MEMBERS, [{{{'$1', '_', '$2', '$3'}, '_', '_', '$9'}, Guards, [{{'$1', '$2', '$3'}}]}]).

registered(Scope, Key, Pid, Metadata) -> {native, Scope, {name, Key}, {registered, Key, Pid, Metadata}}.
unregistered(Scope, Key, Pid, Why) -> {native, Scope, {name, Key}, {unregistered, Key, Pid, Why}}.

%% An ordered table takes 1 and 1.0 for the same key, hence the hash.
member_id(Scope, Group, Pid) -> {Scope, erlang:phash2(Group), Group, Pid}.

%% ---- readers --------------------------------------------------------------------------------------------------------

-spec find(atom(), Key :: term()) -> {ok, pid(), Metadata :: term()} | none.
find(Scope, Key) ->
    case lookup_name(Scope, Key) of
        [{_, Pid, Metadata, _, _}] -> {ok, Pid, Metadata};
        [] -> none
    end.

-spec find_stamped(atom(), Key :: term()) -> {ok, pid(), Metadata :: term(), stamp()} | none.
find_stamped(Scope, Key) ->
    case lookup_name(Scope, Key) of
        [{_, Pid, Metadata, Stamp, _}] when Stamp >= ?TOKENS -> {ok, Pid, Metadata, {token, Stamp - ?TOKENS}};
        [{_, Pid, Metadata, Stamp, _}] -> {ok, Pid, Metadata, {time, Stamp}};
        [] -> none
    end.

%% @doc Names that processes of this VM have by a token.
-spec own_fenced(atom()) -> [{Key :: term(), pid()}].
own_fenced(Scope) -> select_names(Scope, [?IS_OWN, {'>=', '$5', ?TOKENS}], {{'$2', '$3'}}).

%% @doc Those whose keys are binaries that begin so.
-spec names(atom(), Prefix :: binary()) -> [{Key :: binary(), pid(), Metadata :: term()}].
names(Scope, Prefix) -> select_names(Scope, begins('$2', Prefix), {{'$2', '$3', '$4'}}).

-spec groups(atom(), Prefix :: binary()) -> [Group :: binary()].
groups(Scope, Prefix) ->
    lists:usort(ets:select(?MEMBERS, [{{{Scope, '_', '$1', '_'}, '_', '_', '$9'}, [?IS_LISTED | begins('$1', Prefix)], ['$1']}])).

%% What is shorter fails the guard.
begins(Key, Prefix) -> [{is_binary, Key}, {'=:=', {binary_part, Key, 0, byte_size(Prefix)}, Prefix}].

-spec count(atom()) -> {Names :: non_neg_integer(), Memberships :: non_neg_integer()}.
count(Scope) ->
    {remora_scope_tables:count(?NAMES, Scope),
     ets:select_count(?MEMBERS, [{{{Scope, '_', '_', '_'}, '_', '_', '$9'}, [?IS_LISTED], [true]}])}.

-spec count_members(atom(), Group :: term()) -> non_neg_integer().
count_members(Scope, Group) ->
    Pattern = {{Scope, erlang:phash2(Group), '$1', '_'}, '_', '_', '$9'},
    ets:select_count(?MEMBERS, [{Pattern, [{'=:=', '$1', {const, Group}}, ?IS_LISTED], [true]}]).

-spec members(atom(), Group :: term()) -> [{pid(), Metadata :: term()}].
members(Scope, Group) -> select_members(Scope, Group, [?IS_LISTED], {{'$2', '$3'}}).

-spec local_members(atom(), Group :: term()) -> [{pid(), Metadata :: term()}].
local_members(Scope, Group) -> select_members(Scope, Group, [?IS_OWN], {{'$2', '$3'}}).

-spec local_pids(atom(), Group :: term()) -> [pid()].
local_pids(Scope, Group) -> select_members(Scope, Group, [?IS_OWN], '$2').

%% @doc Returns the receivers of a broadcast, which include the kept members.
%% Readers cache the list of a large group in a row that each change deletes. A list is valid
%% only in the row that existed before it was read, which the reference identifies.
-spec member_pids(atom(), Group :: term()) -> [pid()].
member_pids(Scope, Group) ->
    Key = {pids, Scope, Group},
    case ets:lookup(?NATIVE, Key) of
        [{_, Ref, {Ref, Pids}}] ->
            Pids;
        Rows ->
            Pids = select_members(Scope, Group, [], '$2'),
            _ = case Rows of
                    [{_, Ref, _}] -> ets:update_element(?NATIVE, Key, {3, {Ref, sort_by_node(Pids)}});
                    [] -> length(Pids) >= ?CACHED_MEMBERS_MIN
                              andalso ets:insert_new(?NATIVE, {Key, make_ref(), none})
                end,
            Pids
    end.

%% A broadcast divides such a list more quickly.
-spec sort_by_node([pid()]) -> [pid()].
sort_by_node(Pids) -> lists:append(maps:values(maps:groups_from_list(fun erlang:node/1, Pids))).

-spec select_members(atom(), Group :: term(), Guards :: [tuple()], Result :: term()) -> [term()].
select_members(Scope, Group, Guards, Result) ->
    Pattern = {{Scope, erlang:phash2(Group), '$1', '$2'}, '$3', '_', '$9'},
    ets:select(?MEMBERS, [{Pattern, [{'=:=', '$1', {const, Group}} | Guards], [Result]}]).

-spec is_started(atom()) -> boolean().
is_started(Scope) -> ets:member(?NATIVE, {scope, Scope}).

-spec started() -> [atom()].
started() -> ets:select(?NATIVE, [{{{scope, '$1'}, '_'}, [], ['$1']}]).

%% @doc False: the connection to its node is lost, and what is known of it may be old.
-spec is_reachable(atom(), pid()) -> boolean().
is_reachable(Scope, Pid) -> not ets:member(?NATIVE, {unreachable, Scope, node(Pid)}).
