%%% @doc What the API does differently beside a visible and a hidden companion. The API calls these
%%% functions in the module that current/0 returns, and never asks which one that is.
%%%
%%% Standalone mode needs no third module, because remora_standalone answers as a visible companion.
%%%
%%% The two modules lack the attribute `-behaviour', because Gleam compiles Erlang files in any order.
%%% arrows_SUITE checks their exports instead.
%%% @private
-module(remora_mode).

-export([current/0]).

-export_type([read/1]).

-type read(Found) :: {ok, Found} | {error, not_running | {no_scope, atom()}}.

%% Names. The first three are those of remora_registry.
-callback whereis(Name :: term()) -> {ok, pid()} | {error, not_found | not_running}.
-callback whereis_fresh(Name :: term(), timeout()) ->
    {ok, pid()} | {error, not_found} | remora_door:failure().
-callback names() -> {ok, [term()]} | {error, not_running}.
%% A companion that hangs or restarts sends no events, although this VM's `global' gets the name.
-callback name_poll_ms() -> pos_integer().

%% Groups. `members', `members_fresh' and `groups' are those of remora_groups.
-callback join(Scope :: atom(), Group :: term(), [pid()]) -> remora_store:answer() | {error, not_local}.
-callback start_scope(Scope :: atom()) -> remora_store:answer() | {error, name_taken}.
-callback recipients(Scope :: atom(), Group :: term()) -> read([pid()]).
-callback members(Scope :: atom(), Group :: term()) -> read([pid()]).
-callback members_fresh(Scope :: atom(), Group :: term()) -> {ok, [pid()]} | {error, term()}.
-callback groups(Scope :: atom()) -> read([term()]).
%% The members that have joined on this VM, through remora or its own `pg'.
-callback joined_here(Scope :: atom(), Group :: term()) -> read([pid()]).

%% Who passes a remote call on.
-callback route(remora_time:deadline()) -> companion | this_vm | remora_door:failure().
%% The companions that are disconnected together with the node.
-callback companions_of(node()) -> [node()].

%% The steps of remora_barrier. A new subscriber must not hear of earlier changes.
-callback await_copy(names | {pg_scope, atom()}, timeout()) -> ok.
%% Returns the companion that passes earlier joins on, or `undefined' if this VM's `pg' has sent them.
-callback send_joins(timeout()) -> node() | undefined.
%% Returns when this VM can read the joins that another VM's `pg' has sent so far.
-callback await_joins(timeout()) -> ok.

%% @doc While remora is stopped, remora_visible answers `not_running'.
-spec current() -> remora_visible | remora_hidden.
current() ->
    case remora_state:mode() of
        hidden -> remora_hidden;
        _ -> remora_visible
    end.
