%%% @doc The members of pg groups, with one pid for each membership. Own are those that were joined
%%% in this VM, and Foreign are all others, which the companion reports.
%%%
%%%   {{Scope, Group}, Foreign, Own}   a small group, which each change rewrites
%%%   {{Scope, Group}, Journal}        a large one, see remora_pg_journal
%%%
%%% A change takes effect with the write of that row. A group without members has none.
%%%
%%% A hidden companion copies this VM's `pg', so its Foreign includes Own. Only subscribers use that copy.
%%% @private
-module(remora_pg_rows).

-export([members/2, members/3, subscribed/2, own/2, groups/1, own/0, change_own/4, set_own_reported/1]).
-export([read/2, none_in/1, foreign/2, foreign/1, change_foreign/3, delete_stage/1]).

-define(TABLE, remora_groups).
-define(SMALL_MAX, 128). % Beside a copy of more members, the lookup of a snapshot hardly counts.

-type key() :: {Scope :: atom(), Group :: term()}.

%% @doc Returns what Read finds, while remora and the scope run.
-spec read(atom(), fun(() -> [Found])) -> {ok, [Found]} | {error, not_running | {no_scope, atom()}}.
read(Scope, Read) ->
    try remora_state:is_running() andalso Read() of
        false -> {error, not_running};
        [] -> none_in(Scope);
        Found -> {ok, Found}
    catch error:badarg -> {error, not_running} % The tables are gone.
    end.

%% @doc The answer to a read that has found nothing in the scope.
-spec none_in(atom()) -> {ok, []} | {error, not_running | {no_scope, atom()}}.
none_in(Scope) ->
    try ets:member(remora_scopes, Scope) of
        true -> {ok, []};
        false -> {error, {no_scope, Scope}}
    catch error:badarg -> {error, not_running}
    end.

-spec members(atom(), term()) -> [pid()].
members(Scope, Group) ->
    case ets:lookup(?TABLE, {Scope, Group}) of
        [{_, [], Own}] -> Own;
        [{_, Foreign, Own}] -> Own ++ Foreign;
        [Large] -> own_first(members_of(?TABLE, Large));
        [] -> []
    end.

-spec own_first(remora_pg_journal:members()) -> [pid()].
own_first({[], Own}) -> Own;
own_first({Foreign, Own}) -> Own ++ Foreign.

%% @doc Includes the given foreign members, whether or not the companion has reported them yet.
-spec members(atom(), term(), [pid()]) -> [pid()].
members(Scope, Group, Joined) ->
    {Foreign, Own} = both(?TABLE, {Scope, Group}),
    Own ++ (Joined -- Foreign) ++ Foreign.

%% @doc The members that subscribers have been notified of.
-spec subscribed(atom(), term()) -> [pid()].
subscribed(Scope, Group) ->
    case remora_state:mode() of
        hidden -> foreign(?TABLE, {Scope, Group});
        _ -> members(Scope, Group)
    end.

%% @doc The companion has changed its visibility. This keeps subscribers from hearing of Own a second time.
-spec set_own_reported(boolean()) -> ok.
set_own_reported(IsReported) ->
    Change = case IsReported of
                 true -> join;
                 false -> leave
             end,
    lists:foreach(fun({Scope, Group, Pids}) -> change_foreign(?TABLE, {Scope, Group}, [{Change, Pids}]) end, own()).

-spec own(atom(), term()) -> [pid()].
own(Scope, Group) -> element(2, both(?TABLE, {Scope, Group})).

-spec groups(atom()) -> [term()].
groups(Scope) ->
    ets:select(?TABLE, [{Row, [{'=:=', '$1', {const, Scope}}], ['$2']}
                        || Row <- [{{'$1', '$2'}, '_', '_'}, {{'$1', '$2'}, '_'}]]).

-spec own() -> [{atom(), term(), [pid()]}].
own() ->
    Small = {{'$1', '_', '$2'}, [{'=/=', '$2', []}], [{{'$1', [], '$2'}}]},
    [{Scope, Group, Own} || {{Scope, Group}, {_, [_ | _] = Own}} <- select(?TABLE, Small)].

%% @doc Returns the news for subscribers.
-spec change_own(join | leave, atom(), term(), [pid()]) -> [term()].
change_own(What, Scope, Group, Pids) ->
    ok = change(?TABLE, {Scope, Group}, [{own, What, Pids}]),
    [{What, Scope, Group, Pids}].

-spec foreign(ets:table(), key()) -> [pid()].
foreign(Table, Key) -> element(1, both(Table, Key)).

-spec foreign(ets:table()) -> [{key(), [pid()]}].
foreign(Table) ->
    Small = {{'$1', '$2', '_'}, [{'=/=', '$2', []}], [{{'$1', '$2', []}}]},
    [{Key, Foreign} || {Key, {[_ | _] = Foreign, _}} <- select(Table, Small)].

-spec change_foreign(ets:table(), key(), [{join | leave, [pid()]}]) -> ok.
change_foreign(Table, Key, Changes) ->
    change(Table, Key, [{foreign, What, Pids} || {What, Pids} <- lists:reverse(Changes)]).

%% @doc Deletes the table in which a stream was gathered. Its journals go too, and with them any
%% that a crash of the store has left behind.
-spec delete_stage(ets:table()) -> ok.
delete_stage(Table) ->
    true = ets:delete(Table),
    remora_pg_journal:delete_all_except(ets:select(?TABLE, [{{'_', '$1'}, [], ['$1']}])).

%% Returns all large groups, and the small ones as the clause of a match specification gives them.
-spec select(ets:table(), tuple()) -> [{key(), remora_pg_journal:members()}].
select(Table, Small) ->
    [{element(1, Row), members_of(Table, Row)}
     || Row <- ets:select(Table, [Small, {{'_', '_'}, [], ['$_']}])].

-spec both(ets:table(), key()) -> remora_pg_journal:members().
both(Table, Key) ->
    case ets:lookup(Table, Key) of
        [Row] -> members_of(Table, Row);
        [] -> {[], []}
    end.

-spec members_of(ets:table(), tuple()) -> remora_pg_journal:members().
members_of(_Table, {_, Foreign, Own}) ->
    {Foreign, Own};
members_of(Table, {Key, Journal}) ->
    case remora_pg_journal:read(Journal) of
        deleted -> both(Table, Key); % The store has replaced the row since it was read.
        Members -> Members
    end.

-spec change(ets:table(), key(), [remora_pg_journal:change()]) -> ok.
change(Table, Key, Changes) ->
    case ets:lookup(Table, Key) of
        [] -> rewrite(Table, Key, Changes, {[], []});
        [{_, Foreign, Own}] -> rewrite(Table, Key, Changes, {Foreign, Own});
        [{_, Journal} = Row] ->
            case remora_pg_journal:append(Changes, Journal) of
                {ok, Longer} ->
                    true = ets:insert(Table, {Key, Longer}),
                    ok;
                full ->
                    ok = rewrite(Table, Key, Changes, members_of(Table, Row)),
                    remora_pg_journal:delete(Journal)
            end
    end.

-spec rewrite(ets:table(), key(), [remora_pg_journal:change()], remora_pg_journal:members()) ->
          ok.
rewrite(Table, Key, Changes, Before) ->
    {Foreign, Own} = Members = remora_pg_journal:apply_changes(Changes, Before),
    true = case length(Foreign) + length(Own) of
               0 -> ets:delete(Table, Key);
               Count when Count =< ?SMALL_MAX -> ets:insert(Table, {Key, Foreign, Own});
               _ -> ets:insert(Table, {Key, remora_pg_journal:new(Members)})
           end,
    ok.
