%%% @doc The caller's part of a broadcast to a `pg' group or to a group of a native scope.
%%%
%%%   caller --> remora_broadcast_server --> writer of the node ==> its receiver --> members
%%%
%%% The caller sends to a node's members itself if that is faster, cannot suspend it, and overtakes
%%% none of its earlier broadcasts. Otherwise the server queues one copy for the node. The caller's
%%% next signal could overtake that copy, so by default it waits until the copy is delivered.
%%% Members that cannot share a copy (remora_broadcast_sharing) get theirs from the caller, unless
%%% the node hangs.
%%% @private
-module(remora_broadcast).

-export([send/4, send/5]).

-export_type([options/0]).

%% Up to these limits, a copy for each member costs less than a round trip on any link.
-define(DIRECT_MEMBERS_MAX, 16).
-define(DIRECT_BYTES_MAX, 8192).
%% With the queue's own limit, a hung node holds a sender for less than a second.
-define(FULL_CONNECTION_MS, 100).
%% After this silence the node is late, so its queue does not hold the sender again.
-define(LATE_MS, 800).
-define(SLOW_MS, 4_000). % A node that still answers pings gets this much more time.
%% Up to this size, a caller that does not wait sends new members copies instead of asking about them.
-define(UNKNOWN_BYTES_MAX, 65_536).

-type options() :: #{wait => boolean()}.
-type parts() :: #{node() => [pid()]}.
-type part() :: {node(), remora_broadcast_server:part()}.
-type way() :: local | few_copies | remora_broadcast_cost:way().
-type plan() :: {queue, [part()]}
              | {split, node(), remora_broadcast_sharing:generation(), remora_broadcast_sharing:sorted()}
              | {asked, node(), [pid()], Question :: reference()}.
-type attempt() :: fun(([pid()]) -> {ok | nosuspend | noconnect, Unsent :: [pid()]}).
-type is_over() :: fun(() -> boolean()).
-type result() :: {ok, Count :: non_neg_integer()} | {error, term()}.

-record(send, {message :: term(),
               bytes :: pos_integer(),
               wait :: boolean(),
               list_number = 0 :: non_neg_integer(), % Each node of the group has its own.
               queued :: remora_broadcast_server:queued(),
               tag = none :: remora_replies:tag() | none}). % It is for the questions about members.

%% @doc Takes the result of reading the members. Group identifies their list between broadcasts.
-spec send(Group :: term(), {ok, [pid()]} | {error, term()}, Message :: term(), options()) ->
    result().
send(Group, Members, Message, Options) -> send(Group, Members, Message, Options, []).

%% @doc Suspects are nodes that may be dead. They get broadcasts only through their queue, because
%% copies would fill the connection, and block every process of this VM that sends to the node.
-spec send(Group :: term(), {ok, [pid()]} | {error, term()}, Message :: term(), options(),
           Suspects :: [node()]) -> result().
send(Group, Members, Message, Options, Suspects) ->
    case {wait_option(Options), remora_message_size:measure(Message), Members} of
        {{ok, Wait}, {ok, Bytes}, {ok, Pids}} ->
            Count = length(Pids), % A later count would keep the list alive while the caller waits.
            Own = remora_broadcast_server:queued_nodes(),
            Queued = case Suspects of
                         [] -> Own;
                         _ -> [{Node, none} || Node <- Suspects] ++ Own
                     end,
            Unsent = case Queued =:= [] andalso is_small(Count, Bytes) of
                         true -> element(2, send_until_full(Pids, Message));
                         false -> Pids
                     end,
            Send = #send{message = Message, bytes = Bytes, wait = Wait, queued = Queued},
            case remora_trace:keep_token(fun() -> send_by_node(Group, Unsent, Send) end) of
                ok -> {ok, Count};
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

-spec send_by_node(term(), [pid()], #send{}) -> ok | {error, not_running}.
send_by_node(_, [], _) ->
    ok;
send_by_node(Group, Members, #send{message = Message, wait = Wait} = Send) ->
    Ways = [{choose(Node, length(Pids), Send), Node, Pids}
            || {Node, Pids} <- maps:to_list(by_node(Members, #{}))],
    Local = lists:append([Pids || {local, _, Pids} <- Ways]),
    DeliverLocal = fun() -> remora_broadcast_members:deliver(Local, [Message]) end,
    try remora_replies:with_tag(fun(Tag) -> send_copies(Group, Ways, Send#send{tag = Tag}) end) of
        Parts -> remora_broadcast_server:send(Group, Parts, Message, Wait, DeliverLocal)
    catch
        error:badarg -> {error, not_running} % The server's tables are gone.
    end.

%% Returns what is left for the queues. All nodes are asked before the first answer is awaited.
-spec send_copies(term(), [{way(), node(), [pid()]}], #send{}) -> [part()].
send_copies(Group, Ways, Send) ->
    Plans = [plan(Way, Node, Pids, Send#send{list_number = Number})
             || {Number, {Way, Node, Pids}} <- lists:enumerate(erlang:phash2(Group), Ways), Way =/= local],
    Deadline = remora_time:deadline(?LATE_MS),
    lists:flatmap(fun(Plan) -> carry_out(Plan, Deadline, Send) end, Plans).

%% A caller that does not wait also queues for its own VM, because batches are faster.
-spec choose(node(), pos_integer(), #send{}) -> way().
choose(Node, Count, #send{bytes = Bytes, wait = Wait, queued = Queued}) ->
    case {lists:keymember(Node, 1, Queued), is_small(Count, Bytes)} of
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
-spec plan(few_copies | remora_broadcast_cost:way(), node(), [pid()], #send{}) -> plan().
plan(_, _, [], _) ->
    {queue, []};
plan(queue, Node, Pids, Send) ->
    true = remora_broadcast_sharing:make_room(),
    Generation = remora_broadcast_sharing:generation(),
    [{_, #{members := Encoded}}] = Whole = part(Node, Pids, Generation, false),
    case remora_broadcast_sharing:sort(Pids, Encoded, Send#send.list_number) of
        {_, [], []} -> {queue, Whole};
        Sorted ->
            case can_send_copies(Node, Generation, Send) of
                true -> plan_split(Node, Pids, Generation, Sorted, Send);
                false -> {queue, part(Node, Pids, none, false)}
            end
    end;
plan(Way, Node, Pids, #send{message = Message, bytes = Bytes, wait = Wait} = Send) ->
    Try = fun(Some) -> send_until_full(Some, Message) end,
    Deadline = remora_time:deadline(?FULL_CONNECTION_MS),
    {Why, Unsent} = case Wait of
                        true -> send_within(Node, Pids, Try, fun() -> remora_time:left(Deadline) =:= 0 end);
                        false -> Try(Pids)
                    end,
    _ = Way =:= copies andalso remora_broadcast_gauge:note_copies(Node, length(Pids), Bytes),
    case plan(queue, Node, Unsent, Send) of
        {queue, _} = Plan when Why =:= timeout -> ok = remora_broadcast_gauge:set_stalled(Node), Plan;
        Plan -> Plan
    end.

%% A copy must not overtake a queued broadcast of the caller to the same member.
-spec can_send_copies(node(), remora_broadcast_sharing:generation(), #send{}) -> boolean().
can_send_copies(Node, Generation, #send{queued = Queued}) ->
    lists:all(fun({To, SortedIn}) -> To =/= Node orelse SortedIn =:= Generation end, Queued)
        andalso lists:member(Node, nodes([this, connected]))
        andalso not remora_broadcast_gauge:is_stalled(Node).

-spec plan_split(node(), [pid()], remora_broadcast_sharing:generation(),
                 remora_broadcast_sharing:sorted(), #send{}) -> plan().
plan_split(Node, Pids, Generation, {_, _, Unknown} = Sorted, #send{bytes = Bytes, wait = Wait} = Send) ->
    Count = length(Unknown),
    case is_small(Count, Bytes)
        orelse not Wait andalso remora_broadcast_cost:total(Count, Bytes) =< ?UNKNOWN_BYTES_MAX of
        true ->
            ok = remora_broadcast_sharing:ask_later(Node, Unknown),
            {split, Node, Generation, Sorted};
        false ->
            {asked, Node, Pids, remora_broadcast_sharing:ask(Send#send.tag, Node, Unknown)}
    end.

-spec carry_out(plan(), remora_time:deadline(), #send{}) -> [part()].
carry_out({queue, Parts}, _, _) ->
    Parts;
carry_out({split, Node, Generation, Sorted}, _, Send) ->
    split(Node, Generation, Sorted, Send);
carry_out({asked, Node, Pids, Question}, Deadline, #send{tag = Tag} = Send) ->
    case remora_broadcast_sharing:await(Tag, Question, is_late(Node, Deadline)) of
        timeout ->
            give_up(Node, Pids);
        ok ->
            Generation = remora_broadcast_sharing:generation(),
            split(Node, Generation, remora_broadcast_sharing:sort(Pids), Send)
    end.

-spec split(node(), remora_broadcast_sharing:generation(), remora_broadcast_sharing:sorted(), #send{}) ->
    [part()].
split(Node, Generation, {Sharing, OffHeap, Unknown}, Send) ->
    ok = remora_broadcast_server:ensure_gauge(Node),
    Others = OffHeap ++ Unknown,
    %% The table may have been emptied meanwhile.
    case can_send_copies(Node, remora_broadcast_sharing:generation(), Send)
        andalso send_own_copies(Node, Others, Send) of
        false -> part(Node, Others ++ Sharing, none, false);
        {ok, []} -> part(Node, Sharing, Generation, false);
        {timeout, Unsent} -> give_up(Node, Unsent ++ Sharing);
        {_, Unsent} -> part(Node, Unsent ++ Sharing, none, false)
    end.

%% A slow node slows the caller. Its backlog would otherwise grow to seconds, and make it look hung.
%% The gauge costs more than a small copy, so it is consulted once for a few of them.
-spec send_own_copies(node(), [pid()], #send{}) -> {atom(), Unsent :: [pid()]}.
send_own_copies(Node, Pids, #send{bytes = Bytes} = Send) ->
    AtOnce = max(1, min(?DIRECT_MEMBERS_MAX, ?DIRECT_BYTES_MAX div Bytes)),
    send_paced(Node, remora_door:parts(Pids, AtOnce), Send).

-spec send_paced(node(), [[pid()]], #send{}) -> {atom(), Unsent :: [pid()]}.
send_paced(_, [], _) ->
    {ok, []};
send_paced(Node, [Pids | Later], #send{message = Message, bytes = Bytes} = Send) ->
    Try = fun(Some) ->
                  case remora_broadcast_gauge:has_room(Node, length(Some) * Bytes) of
                      true -> send_until_full(Some, Message);
                      false -> {nosuspend, Some}
                  end
          end,
    case send_within(Node, Pids, Try, is_late(Node, remora_time:deadline(?LATE_MS))) of
        {ok, []} ->
            _ = Node =:= node() orelse remora_broadcast_gauge:note_copies(Node, length(Pids), Bytes),
            send_paced(Node, Later, Send);
        {Why, Unsent} ->
            {Why, lists:append([Unsent | Later])}
    end.

-spec is_late(node(), Deadline :: integer()) -> is_over().
is_late(Node, Deadline) ->
    fun() ->
            remora_time:left(Deadline + ?SLOW_MS) =:= 0 orelse remora_time:left(Deadline) =:= 0
                andalso not remora_broadcast_gauge:has_answered(Node, ?LATE_MS)
    end.

-spec give_up(node(), [pid()]) -> [part()].
give_up(Node, Pids) ->
    ok = remora_broadcast_server:ensure_gauge(Node),
    ok = remora_broadcast_gauge:set_stalled(Node),
    part(Node, Pids, none, true).

-spec part(node(), [pid()], remora_broadcast_sharing:generation() | none, IsLate :: boolean()) -> [part()].
part(_, [], _, _) ->
    [];
part(Node, Pids, SortedIn, IsLate) ->
    [{Node, #{count => length(Pids), members => term_to_binary(Pids), sorted_in => SortedIn,
              is_late => IsLate}}].

-spec send_within(node(), [pid()], attempt(), is_over()) ->
    {ok | stalled | timeout | noconnect, Unsent :: [pid()]}.
send_within(Node, Pids, Try, IsOver) ->
    case Try(Pids) of
        {nosuspend, Unsent} ->
            ok = remora_broadcast_server:ensure_gauge(Node),
            case {remora_broadcast_gauge:is_stalled(Node), IsOver()} of
                {true, _} -> {stalled, Unsent};
                {false, true} -> {timeout, Unsent};
                {false, false} -> timer:sleep(1), send_within(Node, Unsent, Try, IsOver)
            end;
        Result ->
            Result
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
