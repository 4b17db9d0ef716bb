%% Rebuilds all tables from events alone. If its copy differs from what reads return, an event was lost or repeated.
-module(chaos_subscriber).

-export([start/0, entries/0]).
-export([init/0]).

-import(chaos_tables, [until_ok/1]).

start() -> proc_lib:start(?MODULE, init, []).

%% Returns {Table, Key, Pid, Metadata} for each entry.
entries() ->
    ?MODULE ! {entries, self()},
    receive {?MODULE, Entries} -> Entries end.

init() ->
    register(?MODULE, self()),
    Scopes = maps:from_list([{subscribe(Scope), Scope} || Scope <- chaos_tables:scopes()]),
    until_ok(fun remora_events:subscribe/0),
    until_ok(fun remora_registry:subscribe/0),
    {ok, Names} = until_ok(fun remora_registry:names/0),
    {ok, _, Groups} = until_ok(fun remora_groups:subscribe_scope/0),
    proc_lib:init_ack(ok),
    loop(Scopes, [{global, Name, Pid, 0} || Name <- Names, {ok, Pid} <- [remora_registry:whereis(Name)]]
                 ++ lists:append([pg_entries(Group, Pids) || {Group, Pids} <- maps:to_list(Groups)])).

subscribe(Scope) -> element(2, until_ok(fun() -> remora_scope:subscribe(Scope) end)).

loop(Scopes, Entries) ->
    receive
        {remora_scope, Ref, Event} -> loop(Scopes, changed(table(maps:get(Ref, Scopes), Event), Event, Entries));
        {remora_registry, _, Event} -> loop(Scopes, changed(global, Event, Entries));
        {remora_groups, _, Event} -> loop(Scopes, changed(pg, Event, Entries));
        {remora_event, _, Event} -> companion_event(Event), loop(Scopes, Entries);
        {entries, From} -> From ! {?MODULE, Entries}, loop(Scopes, Entries);
        _ -> loop(Scopes, Entries)
    end.

table(_Scope, {Change, _, _, _}) when Change =:= joined; Change =:= left -> scope_group;
table(Scope, _Event) -> Scope.

changed(Table, Event, Entries) ->
    trace(Table, element(2, Event), Event),
    apply_event(Table, Event, Entries).

apply_event(global, {registered, Key, Pid}, Entries) -> [{global, Key, Pid, 0} | without_name(global, Key, Entries)];
apply_event(global, {unregistered, Key}, Entries) -> without_name(global, Key, Entries);
apply_event(pg, {join, Key, Pids}, Entries) -> pg_entries(Key, Pids) ++ Entries;
apply_event(pg, {leave, Key, Pids}, Entries) -> Entries -- pg_entries(Key, Pids);
apply_event(scope_group, {joined, Key, Pid, Metadata}, Entries) ->
    [{scope_group, Key, Pid, Metadata} | without_member(Key, Pid, Entries)];
apply_event(scope_group, {left, Key, Pid, _}, Entries) -> without_member(Key, Pid, Entries);
apply_event(Scope, {registered, Key, Pid, Metadata}, Entries) ->
    [{Scope, Key, Pid, Metadata} | without_name(Scope, Key, Entries)];
apply_event(Scope, {unregistered, Key, _, _}, Entries) -> without_name(Scope, Key, Entries).

without_name(Table, Key, Entries) -> [Entry || {T, K, _, _} = Entry <- Entries, {T, K} =/= {Table, Key}].

without_member(Key, Pid, Entries) -> [Entry || {T, K, P, _} = Entry <- Entries, {T, K, P} =/= {scope_group, Key, Pid}].

%% Groups whose names are not binaries belong to remora itself.
pg_entries(Group, Pids) -> [{pg, Group, Pid, 0} || is_binary(Group), Pid <- Pids].

%% The other keys change so often that their events would bury the calls in the history.
trace(Table, <<"anchor", _/binary>> = Key, Event) -> record_change(Table, Key, Event);
trace(global, Key, Event) -> record_change(global, Key, Event);
trace(_Table, _Key, _Event) -> ok.

record_change(Table, Key, Event) -> chaos_log:history(change, #{table => Table, key => Key, event => Event}).

companion_event({name_lost, Key, Holder}) ->
    chaos_log:history(name_lost, #{table => global, key => Key, winner => Holder}),
    [Worker ! {name_lost, Key} || Worker <- chaos_workload:workers()];
companion_event({companion_down, Reason}) ->
    chaos_log:history(companion_down, #{reason => chaos_log:text(Reason)});
companion_event(Event) when Event =:= companion_up; element(1, Event) =:= node_down; element(1, Event) =:= membership_lost ->
    chaos_log:history(event, #{event => Event});
companion_event(_Event) ->
    ok.
