%%% @doc Makes a call, a message or a subscription follow the caller's earlier joins, leaves and scope writes.
%%%
%%% Those travel through two companions, so a direct message is faster. The first time that a process addresses a node
%%% after a write, it therefore waits until that node's tables have the write. This takes a few round trips, and
%%% is given up after a second, because a companion that hangs must not stop messages between VMs.
%%% @private
-module(remora_barrier).

-export([await/2, await_copy/1]).
-export([writes/0, merge/2, is_due/3, cover/1, await_for/2, limit/1, inherit/1]).
%% Other VMs call these.
-export([catch_up/3, reach/4]).
-export_type([writes/0, awaited/0]).

-type writes() :: remora_store:unseen().
%% A wait covers the earlier writes of all processes to these scopes.
-type awaited() :: #{remora_local_entries:scope() => BeganAtUs :: integer()}.
%% How far a companion's log of a native scope is.
-type position() :: {Incarnation :: pos_integer(), Seq :: integer(), Settled :: integer()}.

-define(WAIT_MS, 1_000).
-define(POLL_MS, 20). % Thousands of callers may wait for a companion that is busy catching up.
-define(GATHER_MS, 1). % A busy companion holds the operations of a scope back for this long (cnode/scope/types.hpp).

%% @doc Returns what is left of the caller's timeout, of which it uses at most half.
-spec await([node()], timeout()) -> timeout().
await(Nodes, Timeout) ->
    Writes = writes(),
    case behind(Nodes, Writes) of
        [] ->
            Timeout;
        Behind ->
            {Scopes, At, Seen} = Writes,
            ok = remora_store:set_unseen_writes({Scopes, At, Behind ++ Seen}),
            Deadline = remora_time:deadline(Timeout),
            remora_trace:keep_token(fun() -> await(Behind, Scopes, limit(Timeout)) end),
            remora_time:left(Deadline)
    end.

%% @doc The caller's recent writes, for a process that will pass its message on.
-spec writes() -> writes() | none.
writes() -> remora_store:unseen_writes().

%% Those of the nodes that are connected, and for which the writer has not waited.
-spec behind([node()], writes() | none) -> [node()].
behind(_Nodes, none) ->
    [];
behind(Nodes, {_Scopes, _At, Seen}) ->
    [Node || Node <- lists:usort(Nodes) -- [node() | Seen], lists:member(Node, nodes())].

%% @doc A wait for the result covers both.
-spec merge(writes(), writes() | none) -> writes().
merge({Scopes, At, _}, none) ->
    {Scopes, At, []};
merge({Scopes, At, _}, {Others, OtherAt, _}) ->
    {ordsets:union(Scopes, Others), max(At, OtherAt), []}.

%% @doc Whether these writes need a wait for the node, after those that are done.
-spec is_due(writes() | none, node(), awaited()) -> boolean().
is_due(none, _Node, _Awaited) ->
    false;
is_due({Scopes, At, Seen}, Node, Awaited) ->
    not lists:member(Node, [node() | Seen])
        andalso lists:any(fun(Scope) -> maps:get(Scope, Awaited, At) =< At end, Scopes).

%% @doc What a wait for these writes covers if it begins now.
-spec cover(writes()) -> awaited().
cover({Scopes, At, _}) -> maps:from_keys(Scopes, max(At + 1, erlang:monotonic_time(microsecond))).

%% @doc As await/2, for the writes of other processes.
-spec await_for(writes(), node()) -> ok.
await_for({Scopes, _, _} = Writes, Node) ->
    case behind([Node], Writes) of
        [] -> ok;
        Behind -> await(Behind, Scopes, ?WAIT_MS)
    end.

%% @doc How long a message with this timeout waits at most.
-spec limit(timeout()) -> non_neg_integer().
limit(infinity) -> ?WAIT_MS;
limit(Timeout) -> min(?WAIT_MS, Timeout div 2).

%% @doc The caller makes one request for that process, and takes its writes for its own. The writer
%% cannot learn of the wait, so only the writes of the last second count: it meets a hang just once.
-spec inherit(pid()) -> ok.
inherit(Writer) ->
    Since = erlang:monotonic_time(microsecond) - 1_000 * ?WAIT_MS,
    case remora_store:unseen_writes(Writer) of
        {_, At, _} = Writes when At > Since -> remora_store:set_unseen_writes(Writes);
        _ -> ok
    end.

%% @doc Subscribers use a hidden companion's copy of `global' and `pg'. This lets it catch up, so that a new subscriber
%% does not hear of earlier changes.
-spec await_copy(names | {pg_scope, atom()}) -> ok.
await_copy(Of) -> (remora_mode:current()):await_copy(Of, ?WAIT_MS).

%% A node without remora answers `undef'; its `pg' gets a join as directly as from OTP.
await(Nodes, Scopes, Ms) ->
    Deadline = remora_time:deadline(Ms),
    PgScopes = [Scope || {pg_scope, Scope} <- Scopes],
    Native = still_running(Scopes),
    case await_positions(Nodes, PgScopes, Native, Deadline) of
        [] -> ok;
        Rest ->
            Companion = send_writes(Scopes, Deadline),
            _ = ask(Rest, catch_up, [Companion, PgScopes ++ Native], Deadline),
            ok
    end.

%% Returns the nodes that this does not serve: those of release 0.8.0, or all if a position is
%% unknown, as during a restart of the companion.
await_positions(Nodes, _PgScopes, [], _Deadline) ->
    Nodes;
await_positions(Nodes, PgScopes, Native, Deadline) ->
    Positions = [{Name, Position} || {scope, Name} <- Native,
                                     {ok, {ok, Position}} <- [own_position(Name, Deadline)]],
    case length(Positions) =:= length(Native) of
        true ->
            Answers = ask(Nodes, reach, [remora_state:companion(), PgScopes, Positions], Deadline),
            [Node || {Node, {error, {undef, _}}} <- lists:zip(Nodes, Answers)];
        false ->
            Nodes
    end.

own_position(Scope, Deadline) ->
    remora_store:write({ask, remora_door:native_position(Scope)}, remora_time:left(Deadline)).

ask(Nodes, Function, Arguments, Deadline) ->
    Ms = remora_time:left(Deadline),
    remora_erpc:multicall(Nodes, ?MODULE, Function, Arguments ++ [Ms], Ms).

%% No node follows a native scope that this VM has stopped.
-spec still_running([remora_local_entries:scope()]) -> [{scope, atom()}].
still_running(Scopes) ->
    try [{scope, Scope} || {scope, Scope} <- Scopes, remora_scopes:is_started(Scope)]
    catch error:badarg -> [] % remora has stopped.
    end.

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

%% @doc Returns when this VM can read that companion's logs up to these positions, and its joins in
%% the scopes of `pg'. Other nodes call this, so its arguments cannot change.
-spec reach(node() | undefined, PgScopes :: [atom()], [{atom(), position()}], timeout()) -> ok.
reach(Companion, PgScopes, Positions, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    _ = PgScopes =/= [] andalso catch_up(Companion, PgScopes, Timeout),
    IsBehind = fun({Scope, Position}) -> is_behind(Scope, Companion, Position, Deadline) end,
    poll_while(fun() -> lists:any(IsBehind, Positions) end, ?GATHER_MS, Deadline).

is_behind(Scope, Companion, {Incarnation, Seq, Settled}, Deadline) ->
    Request = remora_door:native_position(Scope, Companion),
    case remora_write:ask(Request, remora_time:left(Deadline)) of
        {ok, {ok, {Incarnation, Has, HasSettled}}} -> Has < Seq orelse HasSettled < Settled;
        {ok, {ok, _OfAnotherIncarnation}} -> true;
        {ok, not_found} -> true;
        _NoScopeOrNoCompanion -> false
    end.

poll_while(Condition, Pause, Deadline) ->
    case Condition() andalso remora_time:left(Deadline) > Pause of
        true ->
            timer:sleep(Pause),
            poll_while(Condition, min(2 * Pause, ?POLL_MS), Deadline);
        false ->
            ok
    end.

%% @doc Returns when this VM can read what the caller's node has sent so far. Other nodes call
%% this, so its arguments cannot change.
-spec catch_up(Companion :: node() | undefined, [PgScope :: atom() | {scope, atom()}], timeout()) -> ok.
catch_up(Companion, Scopes, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    _ = case Companion of
            undefined -> (remora_mode:current()):await_joins(Timeout);
            %% The other companion's answer follows its writes on the connection between the two.
            _ -> remora_shim:rpc(remora_write:within(Timeout), Companion, erlang, node, [], Timeout, #{})
        end,
    lists:foreach(fun(Scope) -> await_scope(Scope, Companion, Deadline) end, Scopes).

await_scope({scope, _}, undefined, _Deadline) ->
    ok;
await_scope({scope, Name}, Companion, Deadline) ->
    poll_while(fun() -> lacks_log(Name, Companion, Deadline) end, ?POLL_MS, Deadline);
await_scope(PgScope, _Companion, _Deadline) ->
    remora_pg:await_scope(PgScope).

%% A companion ignores the writes of a node that membership has declared dead, until that is refuted
%% and it has fetched the node's entries again.
lacks_log(Scope, Companion, Deadline) ->
    case remora_write:ask(remora_door:native_synced(Scope), remora_time:left(Deadline)) of
        {ok, {ok, Nodes}} -> not lists:member(Companion, Nodes);
        _ -> false
    end.
