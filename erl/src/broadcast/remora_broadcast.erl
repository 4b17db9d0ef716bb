%%% @doc The caller's part of a broadcast to a `pg' group or to a group of a native scope.
%%%
%%%   caller --> remora_broadcast_server --> writer of the node ==> its receiver --> members
%%%
%%% The caller sends to a node's members itself if that is cheap, cannot suspend it, and overtakes
%%% none of its earlier broadcasts. Otherwise the server queues one copy for the node. The caller's
%%% next signal could overtake that copy, so by default it waits until the copy is delivered.
%%% @private
-module(remora_broadcast).

-export([send/4]).

-export_type([options/0]).

%% Up to these limits, a copy for each member costs less than a round trip.
-define(DIRECT_MEMBERS_MAX, 16).
-define(DIRECT_BYTES_MAX, 8192).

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
            Unsent = send_directly(Pids, Message, Bytes, Queued =:= []),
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

%% A caller that does not wait also queues for its own VM, because batches are faster.
-spec send_by_node(term(), [pid()], term(), pos_integer(), boolean(), Queued :: [node()]) ->
    {ok, Skipped :: non_neg_integer()} | {error, not_running}.
send_by_node(_, [], _, _, _, _) ->
    {ok, 0};
send_by_node(Group, Members, Message, Bytes, Wait, Queued) ->
    Send = fun(Node, Pids) -> send_directly(Pids, Message, Bytes, not lists:member(Node, Queued)) end,
    Unsent = maps:map(Send, by_node(Members, #{})),
    {Local, Others} = case Wait andalso not lists:member(node(), Queued) of
                          true -> {maps:get(node(), Unsent, []), maps:remove(node(), Unsent)};
                          false -> {[], Unsent}
                      end,
    Parts = [Part || {_, [_ | _]} = Part <- maps:to_list(Others)],
    DeliverLocal = fun() -> remora_broadcast_members:deliver(Local, [Message]) end,
    remora_broadcast_server:send(Group, Parts, Message, Wait, DeliverLocal).

-spec send_directly([pid()], term(), pos_integer(), KeepsOrder :: boolean()) -> Unsent :: [pid()].
send_directly(Pids, Message, Bytes, KeepsOrder) ->
    case KeepsOrder andalso is_small(length(Pids), Bytes) of
        true -> send_until_full(Pids, Message);
        false -> Pids
    end.

-spec is_small(non_neg_integer(), pos_integer()) -> boolean().
is_small(1, _) -> true;
is_small(Count, Bytes) -> Count =< ?DIRECT_MEMBERS_MAX andalso Count * Bytes =< ?DIRECT_BYTES_MAX.

-spec send_until_full([pid()], term()) -> Unsent :: [pid()].
send_until_full([], _) ->
    [];
send_until_full([Pid | Others] = Pids, Message) ->
    case erlang:send(Pid, Message, [nosuspend, noconnect]) of
        ok -> send_until_full(Others, Message);
        _ -> Pids
    end.
