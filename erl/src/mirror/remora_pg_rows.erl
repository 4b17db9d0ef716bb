%%% @doc The members of pg groups, as rows `{Group, Foreign, Own}' with one pid for each
%%% membership. Own are those that were joined in this VM; the companion reports all others.
%%%
%%% Each scope has its own table, in the directory remora_groups (remora_scope_tables). A stage of
%%% remora_mirror is one table for all scopes, whose keys are `{Scope, Group}'.
%%%
%%% Each of the two parts is a short list, which a change rewrites, or else a remora_pg_journal.
%%% A change takes effect with the write of the row. A group without members has none.
%%%
%%% A hidden companion copies this VM's `pg', so its Foreign includes Own. Only subscribers use that copy.
%%% @private
-module(remora_pg_rows).

-export([members/2, members/3, subscribed/2, own/2, groups/1, own/0, change_own/4, set_own_reported/1]).
-export([read/2, none_in/1, foreign/2, foreign/1, change_foreign/3, end_scope/1, delete_stage/1]).

-compile({inline, [or_empty/2]}).

-define(TABLE, remora_groups).
-define(FOREIGN, 2).
-define(OWN, 3).
-define(LIST_MAX, 128). % Beside a copy of more members, the lookup of a snapshot hardly counts.

-type key() :: {Scope :: atom(), Group :: term()}.
-type part() :: [pid()] | remora_pg_journal:journal().
-type row_key() :: key() | (Group :: term()).
-type row() :: {row_key(), Foreign :: part(), Own :: part()}.
-type position() :: ?FOREIGN | ?OWN.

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
    case remora_scope_tables:lookup(?TABLE, Scope, Group) of
        [{_, [], Own}] when is_list(Own) -> Own;
        [{_, Foreign, Own}] when is_list(Foreign), is_list(Own) -> Own ++ Foreign;
        [Large] -> own_first(both({Scope, Group}, Large));
        [] -> []
    end.

-spec own_first({Foreign :: [pid()], Own :: [pid()]}) -> [pid()].
own_first({[], Own}) -> Own;
own_first({Foreign, Own}) -> Own ++ Foreign.

%% @doc Includes the given foreign members, whether or not the companion has reported them yet.
-spec members(atom(), term(), [pid()]) -> [pid()].
members(Scope, Group, Joined) ->
    {Foreign, Own} = both({Scope, Group}, row(?TABLE, {Scope, Group})),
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
own(Scope, Group) -> part(?TABLE, {Scope, Group}, ?OWN).

-spec groups(atom()) -> [term()].
groups(Scope) -> remora_scope_tables:select(?TABLE, Scope, [{{'$1', '_', '_'}, [], ['$1']}]).

-spec own() -> [{atom(), term(), [pid()]}].
own() -> [{Scope, Group, Pids} || {{Scope, Group}, Pids} <- parts(?TABLE, ?OWN)].

%% @doc Returns the news for subscribers.
-spec change_own(join | leave, atom(), term(), [pid()]) -> [term()].
change_own(What, Scope, Group, Pids) ->
    ok = change(?TABLE, {Scope, Group}, ?OWN, [{What, Pids}]),
    [{What, Scope, Group, Pids}].

-spec foreign(ets:table(), key()) -> [pid()].
foreign(Table, Key) -> part(Table, Key, ?FOREIGN).

-spec foreign(ets:table()) -> [{key(), [pid()]}].
foreign(Table) -> parts(Table, ?FOREIGN).

%% @doc The earliest change comes first.
-spec change_foreign(ets:table(), key(), [remora_pg_journal:change()]) -> ok.
change_foreign(Table, Key, Changes) -> change(Table, Key, ?FOREIGN, lists:reverse(Changes)).

%% @doc Frees the table of a scope, unless this VM or another node still has members in it.
-spec end_scope(atom()) -> ok.
end_scope(Scope) -> remora_scope_tables:delete_if_empty(?TABLE, Scope).

%% @doc Deletes the table in which a stream was gathered. Its journals go too, and with them any
%% that a crash of the store has left behind.
-spec delete_stage(ets:table()) -> ok.
delete_stage(Table) ->
    true = ets:delete(Table),
    Journals = fun(Position) -> [Part || {_, Part} <- select(?TABLE, Position, {is_tuple, '$2'})] end,
    remora_pg_journal:delete_all_except(Journals(?FOREIGN) ++ Journals(?OWN)).

-spec row(ets:table(), row_key()) -> row().
row(?TABLE, {Scope, Group}) -> or_empty(remora_scope_tables:lookup(?TABLE, Scope, Group), Group);
row(Table, Key) -> or_empty(ets:lookup(Table, Key), Key).

-spec or_empty([row()], row_key()) -> row().
or_empty([Row], _Key) -> Row;
or_empty([], Key) -> {Key, [], []}.

-spec both(key(), row()) -> {Foreign :: [pid()], Own :: [pid()]}.
both(Key, {_, Foreign, Own}) ->
    {pids(Foreign, ?TABLE, Key, ?FOREIGN), pids(Own, ?TABLE, Key, ?OWN)}.

-spec part(ets:table(), row_key(), position()) -> [pid()].
part(Table, Key, Position) -> pids(element(Position, row(Table, Key)), Table, Key, Position).

%% Returns those that are not empty.
-spec parts(ets:table(), position()) -> [{key(), [pid(), ...]}].
parts(Table, Position) ->
    [{Key, Pids} || {Key, Part} <- select(Table, Position, {'=/=', '$2', []}),
                    [_ | _] = Pids <- [pids(Part, Table, Key, Position)]].

%% The guard sees the part as $2.
-spec select(ets:table(), position(), Guard :: tuple()) -> [{key(), part()}].
select(Table, Position, Guard) ->
    MatchSpec = [{setelement(Position, {'$1', '_', '_'}, '$2'), [Guard], [{{'$1', '$2'}}]}],
    case Table of
        ?TABLE ->
            [{{Scope, Group}, Part} || Scope <- remora_scope_tables:scopes(?TABLE),
                                       {Group, Part} <- remora_scope_tables:select(?TABLE, Scope, MatchSpec)];
        Stage ->
            ets:select(Stage, MatchSpec)
    end.

-spec pids(part(), ets:table(), row_key(), position()) -> [pid()].
pids(Pids, _Table, _Key, _Position) when is_list(Pids) ->
    Pids;
pids(Journal, Table, Key, Position) ->
    case remora_pg_journal:read(Journal) of
        deleted -> part(Table, Key, Position); % The store has replaced it since the row was read.
        Pids -> Pids
    end.

-spec change(ets:table(), key(), position(), [remora_pg_journal:change()]) -> ok.
change(?TABLE, {Scope, Group}, Position, Changes) ->
    change_row(remora_scope_tables:for_write(?TABLE, Scope), Group, Position, Changes);
change(Stage, Key, Position, Changes) ->
    change_row(Stage, Key, Position, Changes).

-spec change_row(ets:table(), row_key(), position(), [remora_pg_journal:change()]) -> ok.
change_row(Table, Key, Position, Changes) ->
    Row = row(Table, Key),
    case element(Position, Row) of
        Pids when is_list(Pids) ->
            write(Table, setelement(Position, Row, new_part(Changes, Pids)));
        Journal ->
            case remora_pg_journal:append(Changes, Journal) of
                {ok, Longer} ->
                    write(Table, setelement(Position, Row, Longer));
                full ->
                    Part = new_part(Changes, pids(Journal, Table, Key, Position)),
                    ok = write(Table, setelement(Position, Row, Part)),
                    remora_pg_journal:delete(Journal)
            end
    end.

-spec new_part([remora_pg_journal:change()], [pid()]) -> part().
new_part(Changes, Before) ->
    case remora_pg_journal:apply_changes(Changes, Before) of
        Pids when length(Pids) =< ?LIST_MAX -> Pids;
        Pids -> remora_pg_journal:new(Pids)
    end.

-spec write(ets:table(), row()) -> ok.
write(Table, {Key, [], []}) -> true = ets:delete(Table, Key), ok;
write(Table, Row) -> true = ets:insert(Table, Row), ok.
