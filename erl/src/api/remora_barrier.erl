%%% @doc Makes a call, a message or a subscription follow the caller's earlier joins, leaves and scope writes.
%%%
%%% Those travel through two companions, so a direct message is faster. The first time that a process addresses a node
%%% after a write, it therefore waits until that node's tables have the write. This takes about three round trips, and
%%% is given up after a second, because a companion that hangs must not stop messages between VMs.
%%% @private
-module(remora_barrier).

-export([await/2, await_copy/1]).
%% Other VMs call this.
-export([catch_up/3]).

-define(WAIT_MS, 1_000).
-define(GATHER_MS, 1). % A busy companion holds the operations of a scope back for this long (cnode/scope/types.hpp).

%% @doc Returns what is left of the caller's timeout, of which it uses at most half.
-spec await([node()], timeout()) -> timeout().
await(Nodes, Timeout) ->
    case remora_store:take_unseen_writes(Nodes) of
        none -> Timeout;
        {Scopes, Behind} ->
            Deadline = remora_time:deadline(Timeout),
            remora_trace:keep_token(fun() -> await(Behind, Scopes, remora_time:deadline(within(Timeout))) end),
            remora_time:left(Deadline)
    end.

%% @doc Subscribers use a hidden companion's copy of `global' and `pg'. This lets it catch up, so that a new subscriber
%% does not hear of earlier changes.
-spec await_copy(names | {pg_scope, atom()}) -> ok.
await_copy(Of) -> (remora_mode:current()):await_copy(Of, ?WAIT_MS).

within(infinity) -> ?WAIT_MS;
within(Timeout) -> min(?WAIT_MS, Timeout div 2).

%% A node without remora answers `undef'; its `pg' gets a join as directly as from OTP.
await(Nodes, Scopes, Deadline) ->
    Companion = send_writes(Scopes, Deadline),
    Arguments = [Companion, [Scope || {pg_scope, Scope} <- Scopes], remora_time:left(Deadline)],
    _ = remora_erpc:multicall(Nodes, ?MODULE, catch_up, Arguments, remora_time:left(Deadline)),
    ok.

%% Returns the companion that passes the writes on, or `undefined' if this VM's `pg' has sent them itself.
send_writes(Scopes, Deadline) ->
    case lists:keymember(scope, 1, Scopes) of
        false -> (remora_mode:current()):send_joins(remora_time:left(Deadline));
        %% The last call shows that the companion has run since the gathering ended.
        true ->
            _ = remora_store:flush(remora_time:left(Deadline)),
            timer:sleep(?GATHER_MS),
            _ = remora_door:call(remora_door:hello(), remora_time:left(Deadline)),
            remora_state:companion()
    end.

%% @doc Returns when this VM can read what the caller's node has sent so far.
-spec catch_up(Companion :: node() | undefined, PgScopes :: [atom()], timeout()) -> ok.
catch_up(Companion, PgScopes, Timeout) ->
    _ = case Companion of
            undefined -> (remora_mode:current()):await_joins(Timeout);
            %% The other companion's answer follows its writes on the connection between the two.
            _ -> remora_shim:rpc(remora_write:within(Timeout), Companion, erlang, node, [], Timeout, #{})
        end,
    lists:foreach(fun remora_pg:await_scope/1, PgScopes).
