%%% @doc The remora_mode of a visible companion, which is a member of `global' and `pg' for this VM.
%%% Calls go through the companion. Reads use the replica, but that lags behind a write which has
%%% returned on another node, so names are read from this VM's `global' if it has them.
%%% @private
-module(remora_visible).

-export([whereis/1, whereis_fresh/2, names/0, name_poll_ms/0]).
-export([join/3, start_scope/1, recipients/2, members/2, members_fresh/2, joined_here/2, groups/1]).
-export([route/1, companions_of/1, await_copy/2, send_joins/1, await_joins/1]).

-define(FLUSH_MS, 2_000). % A companion that already hangs counts as silent by then.

%% ---- Names --------------------------------------------------------------------------------------

-spec whereis(term()) -> {ok, pid()} | {error, not_found | not_running}.
whereis(Name) ->
    case {remora_state:is_running(), remora_state:shares_global()} of
        {true, true} -> remora_global:whereis(Name);
        {true, false} -> holder(remora_mirror:peek(Name));
        {false, _} -> {error, not_running}
    end.

holder({ok, Pid}) ->
    case node(Pid) =/= node() orelse is_process_alive(Pid) of
        true -> {ok, Pid};
        false -> {error, not_found}
    end;
holder(none) -> {error, not_found};
holder(not_running) -> {error, not_running}.

-spec whereis_fresh(term(), timeout()) -> {ok, pid()} | {error, not_found} | remora_door:failure().
whereis_fresh(Name, Timeout) ->
    case remora_shim:whereis_name(remora_door:within(Timeout), Name) of
        {ok, Pid} when is_pid(Pid) -> holder({ok, Pid});
        {ok, _} -> {error, not_found};
        {error, _} = Error -> Error
    end.

-spec names() -> {ok, [term()]} | {error, not_running}.
names() ->
    try remora_state:is_running() andalso read_names() of
        false -> {error, not_running};
        Names -> {ok, Names}
    catch error:badarg -> {error, not_running}
    end.

read_names() ->
    case remora_state:shares_global() of
        true -> global:registered_names();
        false -> ets:select(remora_names, [{{'$1', '_'}, [], ['$1']}])
    end.

-spec name_poll_ms() -> pos_integer().
name_poll_ms() -> 200.

%% ---- Groups -------------------------------------------------------------------------------------

-spec join(atom(), term(), [pid()]) -> remora_store:answer().
join(Scope, Group, Pids) -> remora_store:write({join, Scope, Group, Pids}).

-spec start_scope(atom()) -> remora_store:answer().
start_scope(Scope) -> remora_store:write({start, {pg_scope, Scope}, []}).

%% @doc The companion reports a join through this VM's own `pg' only a moment later.
-spec recipients(atom(), term()) -> remora_mode:read([pid()]).
recipients(Scope, Group) ->
    HasOwnPg = is_atom(Scope) andalso is_pid(erlang:whereis(Scope))
        andalso remora_pg_rows:none_in(Scope) =:= {ok, []},
    case HasOwnPg andalso pg:get_local_members(Scope, Group) of
        [_ | _] = Joined ->
            remora_pg_rows:read(Scope, fun() -> remora_pg_rows:members(Scope, Group, Joined) end);
        _ ->
            members(Scope, Group)
    end.

-spec members(atom(), term()) -> remora_mode:read([pid()]).
members(Scope, Group) -> remora_pg_rows:read(Scope, fun() -> remora_pg_rows:members(Scope, Group) end).

-spec members_fresh(atom(), term()) -> {ok, [pid()]} | {error, term()}.
members_fresh(Scope, Group) ->
    AfterWrites = fun(Request) -> remora_store:call_after_writes(Request, remora_state:call_timeout()) end,
    case remora_shim:get_members(AfterWrites, Scope, Group) of
        {ok, Members} when is_list(Members) -> {ok, Members};
        {ok, {error, Reason}} -> {error, Reason};
        {ok, _} -> {error, badarg};
        {error, _} = Error -> Error
    end.

-spec joined_here(atom(), term()) -> remora_mode:read([pid()]).
joined_here(Scope, Group) -> remora_pg_rows:read(Scope, fun() -> read_joined(Scope, Group) end).

%% The replica lists a join through this VM's own `pg' among those of other nodes.
read_joined(Scope, Group) ->
    case is_atom(Scope) andalso is_pid(erlang:whereis(Scope)) of
        true -> [Pid || Pid <- remora_pg_rows:members(Scope, Group), node(Pid) =:= node()];
        false -> remora_pg_rows:own(Scope, Group)
    end.

-spec groups(atom()) -> remora_mode:read([term()]).
groups(Scope) -> remora_pg_rows:read(Scope, fun() -> remora_pg_rows:groups(Scope) end).

%% ---- Calls and their order ----------------------------------------------------------------------

%% @doc The companion must have the caller's earlier writes before it passes a call on.
-spec route(remora_time:deadline()) -> companion | this_vm | remora_door:failure().
route(Deadline) -> route(Deadline, min(?FLUSH_MS, remora_time:left(Deadline))).

route(Deadline, FlushTimeout) ->
    case {remora_state:is_running(), remora_state:is_responsive()} of
        {false, _} -> {error, not_running};
        {true, false} -> this_vm;
        {true, true} ->
            case remora_store:flush(FlushTimeout) of
                ok -> companion;
                {error, timeout} when FlushTimeout > 0 -> route(Deadline, remora_time:left(Deadline));
                {error, _} = Error -> Error
            end
    end.

-spec companions_of(node()) -> [node()].
companions_of(Node) ->
    [Companion || remora_state:is_running(), Companion <- remora_node_rows:companions_of(Node)].

-spec await_copy(names | {pg_scope, atom()}, timeout()) -> ok.
await_copy(_Of, _Timeout) -> ok.

-spec send_joins(timeout()) -> node() | undefined.
send_joins(Timeout) ->
    _ = remora_store:flush(Timeout),
    remora_state:companion().

-spec await_joins(timeout()) -> ok.
await_joins(Timeout) ->
    _ = remora_write:await_replica(Timeout),
    ok.
