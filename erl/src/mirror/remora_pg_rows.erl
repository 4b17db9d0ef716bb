%%% @doc The members of pg groups, as rows `{{Scope, Group}, Foreign, Own}' with one pid for each membership. Own are those
%%% that were joined in this VM; the companion reports all others. A group without members has no row.
%%%
%%% A hidden companion copies this VM's `pg', so its Foreign includes Own. Only subscribers use that copy.
%%% @private
-module(remora_pg_rows).

-export([members/2, members/3, subscribed/2, own/2, groups/1, own/0, change_own/4, set_own_reported/1]).
-export([read/2, none_in/1, foreign/2, foreign/1, change_foreign/3]).

-define(TABLE, remora_groups).

-type change() :: {join | leave, [pid()]}.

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
        [] -> []
    end.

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
groups(Scope) -> ets:select(?TABLE, [{{{'$1', '$2'}, '_', '_'}, [{'=:=', '$1', {const, Scope}}], ['$2']}]).

-spec own() -> [{atom(), term(), [pid()]}].
own() -> ets:select(?TABLE, [{{{'$1', '$2'}, '_', '$3'}, [{'=/=', '$3', []}], [{{'$1', '$2', '$3'}}]}]).

%% @doc Returns the news for subscribers.
-spec change_own(join | leave, atom(), term(), [pid()]) -> [term()].
change_own(Change, Scope, Group, Pids) ->
    {Foreign, Own} = both(?TABLE, {Scope, Group}),
    write(?TABLE, {Scope, Group}, Foreign, changed({Change, Pids}, Own)),
    [{Change, Scope, Group, Pids}].

-spec foreign(ets:table(), {atom(), term()}) -> [pid()].
foreign(Table, Key) -> element(1, both(Table, Key)).

-spec foreign(ets:table()) -> [{{atom(), term()}, [pid()]}].
foreign(Table) -> ets:select(Table, [{{'$1', '$2', '_'}, [{'=/=', '$2', []}], [{{'$1', '$2'}}]}]).

-spec change_foreign(ets:table(), {atom(), term()}, [change()]) -> ok.
change_foreign(Table, Key, Changes) ->
    {Foreign, Own} = both(Table, Key),
    write(Table, Key, lists:foldl(fun changed/2, Foreign, Changes), Own).

both(Table, Key) ->
    case ets:lookup(Table, Key) of
        [{_, Foreign, Own}] -> {Foreign, Own};
        [] -> {[], []}
    end.

write(Table, Key, [], []) -> true = ets:delete(Table, Key), ok;
write(Table, Key, Foreign, Own) -> true = ets:insert(Table, {Key, Foreign, Own}), ok.

changed({join, Pids}, All) -> Pids ++ All;
changed({leave, [Pid]}, All) -> lists:delete(Pid, All);
changed({leave, Pids}, All) -> All -- Pids.
