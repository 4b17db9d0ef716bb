%%% @doc The remora_mode of a hidden companion, which is a member of neither `global' nor `pg'. This
%%% VM uses its own, and makes its calls itself. Only subscribers use the companion's copy.
%%% @private
-module(remora_hidden).

-export([whereis/1, whereis_fresh/2, names/0, name_poll_ms/0]).
-export([join/3, start_scope/1, recipients/2, members/2, members_fresh/2, joined_here/2, groups/1]).
-export([route/1, companions_of/1, await_copy/2, send_joins/1, await_joins/1]).

%% ---- Names --------------------------------------------------------------------------------------

-spec whereis(term()) -> {ok, pid()} | {error, not_found}.
whereis(Name) -> remora_global:whereis(Name).

-spec whereis_fresh(term(), timeout()) -> {ok, pid()} | {error, not_found}.
whereis_fresh(Name, _Timeout) -> remora_global:whereis(Name).

-spec names() -> {ok, [term()]}.
names() -> {ok, global:registered_names()}.

-spec name_poll_ms() -> pos_integer().
name_poll_ms() -> 10.

%% ---- Groups -------------------------------------------------------------------------------------

%% @doc OTP's `pg' takes only the processes of its own node.
-spec join(atom(), term(), [pid()]) -> remora_store:answer() | {error, not_local}.
join(Scope, Group, Pids) ->
    case lists:all(fun(Pid) -> node(Pid) =:= node() end, Pids) of
        true -> remora_store:write({join, Scope, Group, Pids});
        false -> {error, not_local}
    end.

-spec start_scope(atom()) -> remora_store:answer() | {error, name_taken}.
start_scope(Scope) ->
    case remora_pg:is_name_taken(Scope) of
        true -> {error, name_taken};
        false -> remora_store:write({start, {pg_scope, Scope}, []})
    end.

-spec recipients(atom(), term()) -> remora_mode:read([pid()]).
recipients(Scope, Group) -> members(Scope, Group).

-spec members(atom(), term()) -> remora_mode:read([pid()]).
members(Scope, Group) ->
    read_pg(Scope, fun() -> remora_unheard:members(Scope, Group, pg:get_members(Scope, Group)) end).

-spec members_fresh(atom(), term()) -> remora_mode:read([pid()]).
members_fresh(Scope, Group) -> members(Scope, Group).

-spec joined_here(atom(), term()) -> remora_mode:read([pid()]).
joined_here(Scope, Group) -> read_pg(Scope, fun() -> pg:get_local_members(Scope, Group) end).

-spec groups(atom()) -> remora_mode:read([term()]).
groups(Scope) -> read_pg(Scope, fun() -> remora_pg:groups(Scope) end).

%% The VM may run a scope that remora does not take part in.
read_pg(Scope, Read) ->
    case remora_pg_rows:none_in(Scope) of
        {ok, []} ->
            try {ok, Read()}
            catch error:badarg -> {ok, []} % The scope is restarting.
            end;
        {error, _} = Error -> Error
    end.

%% ---- Calls and their order ----------------------------------------------------------------------

-spec route(remora_time:deadline()) -> this_vm.
route(_Deadline) -> this_vm.

-spec companions_of(node()) -> [].
companions_of(_Node) -> [].

-spec await_copy(names | {pg_scope, atom()}, timeout()) -> ok.
await_copy(Of, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    remora_gateway:flush(Of, Timeout),
    _ = remora_write:ask(remora_door:hello(), awaited_progress(Of), remora_time:left(Deadline)),
    ok.

%% The caller subscribes next, and must not get the events of names that the tables already have.
-spec awaited_progress(names | {pg_scope, atom()}) -> remora_store:progress().
awaited_progress(names) -> name_events;
awaited_progress({pg_scope, _}) -> tables.

-spec send_joins(timeout()) -> undefined.
send_joins(_Timeout) -> undefined.

-spec await_joins(timeout()) -> ok.
await_joins(_Timeout) -> ok.
