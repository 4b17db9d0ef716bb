%%% @doc A hash table for each scope, so that reading all of one scope does not read the others. An
%%% index beside a shared table would slow every write.
%%%
%%% A directory is one of the kept tables, with rows `{Scope, Table}'. A scope gets its table for
%%% its first row. The directory's owner creates it (remora_table_heir), so both last equally long.
%%%
%%% Readers get the name of the table from `persistent_term', which is faster than the directory. A
%%% scope keeps that name while the VM runs, so the term is never stale and causes no global collection.
%%% @private
-module(remora_scope_tables).

-export([lookup/3, select/3, count/2, scopes/1]).
-export([for_write/2, delete_if_empty/2]).

-type directory() :: remora_scope_names | remora_groups.

-compile({inline, [name/2]}).

%% ---- Reads, which raise `badarg' if the directory is gone ----------------------------------------

-spec lookup(directory(), Scope :: atom(), Key :: term()) -> [tuple()].
lookup(Directory, Scope, Key) ->
    case name(Directory, Scope) of
        none -> no_rows(Directory);
        Table -> try ets:lookup(Table, Key) catch error:badarg -> no_rows(Directory) end
    end.

-spec select(directory(), Scope :: atom(), ets:match_spec()) -> [term()].
select(Directory, Scope, MatchSpec) ->
    case name(Directory, Scope) of
        none -> no_rows(Directory);
        Table -> try ets:select(Table, MatchSpec) catch error:badarg -> no_rows(Directory) end
    end.

-spec count(directory(), Scope :: atom()) -> non_neg_integer().
count(Directory, Scope) ->
    Sizes = [ets:info(Table, size) || {_, Table} <- ets:lookup(Directory, Scope)],
    lists:sum([Size || Size <- Sizes, Size =/= undefined]).

%% @doc Those that may have rows.
-spec scopes(directory()) -> [atom()].
scopes(Directory) -> [Scope || {Scope, _} <- ets:tab2list(Directory)].

-spec no_rows(directory()) -> [].
no_rows(Directory) ->
    _ = ets:member(Directory, none),
    [].

-spec name(directory(), Scope :: atom()) -> atom().
name(Directory, Scope) -> persistent_term:get({Directory, Scope}, none).

%% ---- In remora_store ---------------------------------------------------------------------------

-spec for_write(directory(), Scope :: atom()) -> ets:table().
for_write(Directory, Scope) ->
    case name(Directory, Scope) of
        none ->
            create(Directory, Scope, new_name(Directory, Scope));
        Name ->
            case ets:whereis(Name) of
                undefined -> create(Directory, Scope, Name);
                Table -> Table
            end
    end.

%% The name of a scope may be too long to be part of another atom.
-spec new_name(directory(), Scope :: atom()) -> atom().
new_name(Directory, Scope) ->
    Name = list_to_atom(lists:concat([Directory, "_", erlang:unique_integer([positive])])),
    ok = persistent_term:put({Directory, Scope}, Name),
    Name.

-spec create(directory(), Scope :: atom(), Name :: atom()) -> ets:table().
create(Directory, Scope, Name) ->
    true = ets:insert(Directory, {Scope, Name}),
    Options = [ets:info(Directory, type), public, named_table, {read_concurrency, true}],
    _ = case ets:info(Directory, owner) of
            Owner when Owner =:= self() -> ets:new(Name, Options);
            Owner -> ask(Owner, {new_table, Name, Options})
        end,
    for_write(Directory, Scope).

%% If the owner has just ended, the caller finds no table and asks the next one.
-spec ask(Owner :: pid() | undefined, Request :: term()) -> term().
ask(Owner, Request) ->
    try gen_server:call(Owner, Request, infinity)
    catch exit:{Reason, {gen_server, call, _}} -> {error, Reason}
    end.

-spec delete_if_empty(directory(), Scope :: atom()) -> ok.
delete_if_empty(Directory, Scope) ->
    Table = name(Directory, Scope),
    case Table =/= none andalso ets:info(Table, size) of
        0 -> true = ets:delete(Table), true = ets:delete(Directory, Scope), ok;
        _ -> ok
    end.
