%%% @doc The caller's part of a broadcast to a `pg' group or to a group of a native scope.
%%%
%%%   caller --> remora_broadcast_server --> writer of the node ==> its receiver --> members
%%%
%%% The caller sends to a node's members itself if that is faster, cannot suspend it, and overtakes
%%% none of its earlier broadcasts. Otherwise the server queues one copy for the node. The caller's
%%% next signal could overtake that copy, so by default it waits until the copy is delivered.
%%% @private
-module(remora_broadcast).

-export([send/4]).

-export_type([options/0]).

%% Up to these limits, a copy for each member costs less than a round trip on any link.
-define(DIRECT_MEMBERS_MAX, 16).
-define(DIRECT_BYTES_MAX, 8192).
%% With the queue's own limit, a hung node holds a sender for less than a second.
-define(FULL_CONNECTION_MS, 100).

-type options() :: #{wait => boolean()}.
-type parts() :: #{node() => [pid()]}.
-type result() :: {ok, Count :: non_neg_integer()} | {error, term()}.

%% @doc Takes the result of reading the members. Group identifies their list between broadcasts.
-spec send(Group :: term(), {ok, [pid()]} | {error, term()}, Message :: term(), options()) ->
    result().
send(Group, Members, Message, Options) ->
    case {wait_option(Options), remora_message_size:measure(Message), Members} of
        {{ok, Wait}, {ok, Bytes}, {ok, Pids}} ->
            Queued = remora_broadcast_server:queued_nodes(),
            Unsent = case Queued =:= [] andalso is_small(length(Pids), Bytes) of
                         true -> element(2, send_until_full(Pids, Message));
                         false -> Pids
                     end,
            case send_by_node(Group, Unsent, Message, Bytes, Wait, Queued) of
                {ok, Skipped} -> {ok, length(Pids) - Skipped};
                {error, _} = Error -> Error
            end;
        {{error, _} = Error, _, _} -> Error;
        {_, {error, _} = Error, _} -> Error;
        {_, _, {error, _} = Error} -> Error
    end.

-spec wait_option(term()) -> {ok, boolean()} | {error, badarg}.
wait_option(Options) when map_size(Options) =:= 0 -> {ok, true};
wait_option(#{wait := Wait} = Options) when is_boolean(Wait), map_size(Options) =:= 1 -> {ok, Wait};
wait_option(_) -> {error, badarg}.

%% Neighbours in the list are often on one node, which saves most updates of the map.
-spec by_node([pid()], parts()) -> parts().
by_node([], Parts) -> Parts;
by_node([Pid | _] = Pids, Parts) -> by_node(Pids, node(Pid), maps:get(node(Pid), Parts, []), Parts).

-spec by_node([pid()], node(), [pid()], parts()) -> parts().
by_node([Pid | Pids], Node, Found, Parts) when node(Pid) =:= Node ->
    by_node(Pids, Node, [Pid | Found], Parts);
by_node(Pids, Node, Found, Parts) ->
    by_node(Pids, Parts#{Node => Found}).

-spec send_by_node(term(), [pid()], term(), pos_integer(), boolean(), Queued :: [node()]) ->
    {ok, Skipped :: non_neg_integer()} | {error, not_running}.
send_by_node(_, [], _, _, _, _) ->
    {ok, 0};
send_by_node(Group, Members, Message, Bytes, Wait, Queued) ->
    Sort = fun(Node, Pids, {Local, Parts}) ->
                   case choose(Node, length(Pids), Bytes, Wait, Queued) of
                       local -> {Pids, Parts};
                       few_copies -> {Local, [{Node, send_copies(Node, Pids, Message, Wait)} | Parts]};
                       copies ->
                           Unsent = send_copies(Node, Pids, Message, Wait),
                           ok = remora_broadcast_gauge:note_copies(Node, length(Pids), Bytes),
                           {Local, [{Node, Unsent} | Parts]};
                       queue -> {Local, [{Node, Pids} | Parts]}
                   end
           end,
    {Local, Parts} = maps:fold(Sort, {[], []}, by_node(Members, #{})),
    DeliverLocal = fun() -> remora_broadcast_members:deliver(Local, Message) end,
    remora_broadcast_server:send(Group, [Part || {_, [_ | _]} = Part <- Parts], Message, Wait,
                                 DeliverLocal).

%% A caller that does not wait also queues for its own VM, because batches are faster.
-spec choose(node(), pos_integer(), pos_integer(), Wait :: boolean(), Queued :: [node()]) ->
    local | few_copies | remora_broadcast_cost:way().
choose(Node, Count, Bytes, Wait, Queued) ->
    case {lists:member(Node, Queued), is_small(Count, Bytes)} of
        {true, _} -> queue;
        {false, true} -> few_copies;
        {false, false} when not Wait -> queue;
        {false, false} when Node =:= node() -> local;
        {false, false} ->
            ok = remora_broadcast_server:ensure_gauge(Node),
            remora_broadcast_gauge:choose(Node, Count, Bytes)
    end.

%% The queue would let a full connection run empty before the caller continues, so a caller that
%% waits anyway first waits for space, as `!' does.
-spec send_copies(node(), [pid()], term(), Wait :: boolean()) -> Unsent :: [pid()].
send_copies(Node, Pids, Message, Wait) ->
    case send_until_full(Pids, Message) of
        {nosuspend, Unsent} when Wait ->
            ok = remora_broadcast_server:ensure_gauge(Node),
            await_space(Node, Unsent, Message, remora_time:deadline(?FULL_CONNECTION_MS));
        {_, Unsent} ->
            Unsent
    end.

-spec await_space(node(), [pid()], term(), remora_time:deadline()) -> Unsent :: [pid()].
await_space(Node, Pids, Message, Deadline) ->
    case {remora_broadcast_gauge:is_stalled(Node), remora_time:left(Deadline)} of
        {true, _} ->
            Pids;
        {false, 0} ->
            ok = remora_broadcast_gauge:set_stalled(Node),
            Pids;
        {false, _} ->
            timer:sleep(1),
            case send_until_full(Pids, Message) of
                {nosuspend, Unsent} -> await_space(Node, Unsent, Message, Deadline);
                {_, Unsent} -> Unsent
            end
    end.

-spec is_small(non_neg_integer(), pos_integer()) -> boolean().
is_small(1, _) -> true;
is_small(Count, Bytes) -> Count =< ?DIRECT_MEMBERS_MAX andalso Count * Bytes =< ?DIRECT_BYTES_MAX.

-spec send_until_full([pid()], term()) -> {ok | nosuspend | noconnect, Unsent :: [pid()]}.
send_until_full([], _) ->
    {ok, []};
send_until_full([Pid | Others] = Pids, Message) ->
    case erlang:send(Pid, Message, [nosuspend, noconnect]) of
        ok -> send_until_full(Others, Message);
        Refusal -> {Refusal, Pids}
    end.
