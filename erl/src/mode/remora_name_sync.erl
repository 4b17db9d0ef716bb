%%% @doc Holds a VM's first registrations until it has the cluster's names. Before that, a name in use
%%% would be granted, and the conflict could kill its running holder.
%%%
%%% They wait for the first round of discovery, except for its silent hosts, and then until `global'
%%% has joined the connected nodes that take part in it. A node may hang, so that wait is short. It
%%% goes on only for a name that one of those nodes is seen to have.
%%% @private
-module(remora_name_sync).

-export([await/2]).

-define(PATIENCE_MS, 2_500).
-define(LIMIT_MS, 30_000).
-define(ASK_MS, 500).
-define(ASK_MIN_MS, 50).
-define(POLL_MS, 10).
-define(BEGIN_MS, 200). % The nodes of a global group begin their join after an exchange of their own.

-spec await(Names :: [term()], remora_time:deadline()) -> ok | {error, timeout}.
await(Names, Deadline) ->
    case remora_state:is_running() andalso remora_state:name_sync() of
        not_begun ->
            Now = erlang:monotonic_time(millisecond),
            ok = remora_state:set_name_sync({since, Now}),
            remora_trace:keep_token(fun() -> await(Names, Now, Deadline) end);
        {since, Began} ->
            remora_trace:keep_token(fun() -> await(Names, Began, Deadline) end);
        _ ->
            ok
    end.

-spec await([term()], Began :: integer(), remora_time:deadline()) -> ok | {error, timeout}.
await(Names, Began, Deadline) ->
    Limit = Began + ?LIMIT_MS,
    Patience = min(Began + ?PATIENCE_MS, halfway_to(Deadline)),
    IsRoundOver = await_first_round(Patience),
    case remora_time:left(Limit) > 0 andalso await_joins(Began, Patience, halfway_to(Deadline)) of
        [] when not IsRoundOver ->
            ok;
        [_ | _] = Nodes ->
            Until = min(Limit, Deadline),
            IsTaken = have_any(Nodes, Names, halfway_to(Deadline)),
            case IsTaken andalso await_joins(Began, Until, Until) of
                [_ | _] when Deadline < Limit -> {error, timeout};
                _ -> ok
            end;
        _ ->
            remora_state:set_name_sync(done)
    end.

%% The write needs the rest of the time.
-spec halfway_to(remora_time:deadline()) -> remora_time:deadline().
halfway_to(infinity) -> infinity;
halfway_to(Deadline) -> Deadline - remora_time:left(Deadline) div 2.

-spec await_first_round(Until :: integer()) -> IsOver :: boolean().
await_first_round(Until) ->
    IsOver = fun() ->
                 remora_state:first_round() =/= running
                     orelse lists:member(remora_state:discovery(), [paused, shut_down])
             end,
    ok = remora_time:await_by_clock(IsOver, remora_time:left(Until)),
    %% After the answer, the replica lists the nodes that the round has connected.
    _ = remora_state:first_round() =:= over
        andalso remora_write:ask(remora_door:hello(), remora_time:left(Until)),
    IsOver().

-spec await_joins(Began :: integer(), Until :: integer(), AnswerBy :: remora_time:deadline()) ->
    Unjoined :: [node()].
await_joins(Began, Until, AnswerBy) ->
    Unjoined = unjoined(AnswerBy),
    Ms = min(ask_ms(AnswerBy), max(?ASK_MIN_MS, remora_time:left(Until))),
    Outsiders = case remora_time:left(Began + ?BEGIN_MS) of
                    0 -> remora_outsiders:among(Unjoined, Ms);
                    _ -> []
                end,
    case {Unjoined -- Outsiders, remora_time:left(Until)} of
        {[_ | _], Left} when Left > 0 ->
            timer:sleep(min(Left, ?POLL_MS)),
            await_joins(Began, Until, AnswerBy);
        {Nodes, _} ->
            Nodes
    end.

%% The names of a VM that takes no part in `global' are only in its companion's table.
-spec unjoined(remora_time:deadline()) -> [node()].
unjoined(Deadline) ->
    Companion = remora_state:companion(),
    OfCompanion = [Node || remora_state:mode() =:= visible, Node <- remora_node_rows:visible()],
    case remora_state:shares_global() of
        true -> unknown_to(node(), lists:usort(nodes() ++ OfCompanion) -- [node(), Companion], Deadline);
        false -> unknown_to(Companion, OfCompanion -- [node()], Deadline)
    end.

-spec unknown_to(node() | undefined, [node()], remora_time:deadline()) -> [node()].
unknown_to(Member, Nodes, _Deadline) when Member =:= undefined; Nodes =:= [] ->
    Nodes;
unknown_to(Member, Nodes, Deadline) ->
    Call = [{global_name_server, Member}, get_known],
    case remora_erpc:call(node(), gen_server, call, Call, ask_ms(Deadline)) of
        {ok, Known} -> Nodes -- Known;
        {error, _} -> Nodes
    end.

%% It dials no node.
-spec have_any([node()], Names :: [term()], remora_time:deadline()) -> boolean().
have_any(Nodes, Names, Deadline) ->
    Connected = remora_global:connected(Nodes),
    Answers = remora_erpc:multicall(Connected, global, registered_names, [], ask_ms(Deadline)),
    Names -- lists:append([Theirs || {ok, Theirs} <- Answers]) =/= Names.

-spec ask_ms(remora_time:deadline()) -> non_neg_integer().
ask_ms(Deadline) -> min(?ASK_MS, remora_time:left(Deadline)).
