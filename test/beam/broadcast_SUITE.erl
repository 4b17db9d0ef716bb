%% broadcast_SUITE: a VM with a visible companion, one with a hidden companion, and a plain OTP node.
-module(broadcast_SUITE).
-define(OWN_GROUP, true).
-define(NO_NUT, true).
-define(MIXED, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(NO_WAIT, #{wait => false}).

cases() ->
    [one_copy_on_the_wire, once_for_each_membership_in_order, later_signals_do_not_overtake,
     sees_earlier_joins_and_leaves, large_scope_group_changes, bad_options,
     off_heap_members_keep_the_order, delivery_asks_no_member, forgotten_members_keep_the_order,
     subjects_cost_the_same_in_any_group, unchanged_members_are_sorted_once,
     relays_are_bypassed_in_order, relays_share_their_codec, many_groups, flood_loses_nothing,
     paused_node_holds_senders_at_the_limit, full_connection_keeps_order_and_timeouts, restarts,
     native_member, lost_connection_is_reported].

init_per_group(Group, Before) ->
    Peers = shim_ct:peers(?MODULE, 2) ++ [#{modules => [?MODULE, shim_ct]}],
    Config = remora_ct:start_group(Group, Before, Peers),
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    [connect(A, Vm) || Vm <- [B, Plain]],
    ?assertEqual(non_existing, rcall(Plain, code, which, [remora_broadcast_channel])),
    [{ok, _} = rcall(Vm, pg, start, [pg]) || Vm <- [A, Plain]],
    start(A, visible),
    start(B, hidden),
    shim_ct:await_global(Vms),
    Config.

end_per_group(_, Config) -> remora_ct:stop_group(Config).

start(Vm, Visibility) ->
    {ok, _} = shim_ct:start(Vm, #{visibility => Visibility}),
    ok = rcall(Vm, remora_scope, start, [rooms]).

%% The gauges are held at first, because their probes would count too.
one_copy_on_the_wire(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    Holders = [{From, rcall(From, ?MODULE, hold_gauge, [Node])} || {From, #{node := Node}} <- [{A, B}, {B, A}]],
    [begin
         Group = {Kind, make_ref()},
         Members = members(From, Group, [{To, 1_000}]),
         ?assertMatch(Sent when Sent > 110_000 andalso Sent < 200_000,
                      bytes_of(From, Group, 110_000, Options, Members)),
         %% The list of members takes more than 20 kB, and only its change travels again.
         New = members(From, Group, [{To, 1}]),
         ?assertMatch(Sent when Sent < 10_000, bytes_of(From, Group, 1_000, Options, Members ++ New))
     end || Kind <- [pg, scope], {From, To} <- [{A, B}, {B, A}], Options <- [#{}, ?NO_WAIT]],
    [rcall(Vm, shimnode, kill, [[Holder]]) || {Vm, Holder} <- Holders],
    Measured = members(A, {pg, measured}, [{B, 1_000}]),
    [?assertMatch(Sent when Sent < 2_000_000, bytes_of(A, {pg, measured}, 1_000_000, #{}, Measured))
     || _ <- [1, 2, 3]].

hold_gauge(Node) ->
    ok = remora_broadcast_server:ensure_gauge(Node),
    [Row] = ets:lookup(remora_broadcast_gauge, Node),
    [Gauge] = lists:filter(fun erlang:is_pid/1, tuple_to_list(Row)),
    element(1, shimnode:hear(fun() -> erlang:suspend_process(Gauge) end)).

bytes_of(From, Group, Size, Options, [{To, _} | _] = Members) ->
    Before = run(To, fun received_bytes/0),
    {ok, _} = run(From, fun() -> send(Group, {Size, text(Size)}, Options) end),
    await(Members, [Size]),
    run(To, fun received_bytes/0) - Before.

received_bytes() ->
    lists:sum([Bytes || {_, Port} <- erlang:system_info(dist_ctrl),
                        {ok, [{_, Bytes}]} <- [inet:getstat(Port, [recv_oct])]]).

%% Among so many groups, a cache that is indexed by hash alone would confuse the lists of two nodes.
unchanged_members_are_sorted_once(Config) ->
    [A | _] = Vms = remora_ct:peers(Config),
    Lists = [run(Vm, fun() -> [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, 70)] end) || Vm <- Vms],
    Sort = {remora_broadcast_sharing, sort, 1},
    1 = rcall(A, erlang, trace_pattern, [Sort, true, [call_count]]),
    IsRemembered = fun(Pids) ->
        1 = erlang:trace_pattern(Sort, restart, [call_count]),
        [{ok, _} = remora_broadcast:send(hd(Pids), {ok, Pids}, news, ?NO_WAIT) || _ <- [1, 2]],
        {call_count, Count} = erlang:trace_info(Sort, call_count),
        Count =< length(Vms)
    end,
    [wait_until(fun() -> run(A, fun() -> IsRemembered(Pids) end) end, ?WAIT)
     || First <- lists:seq(1, 25), Length <- lists:seq(20, 44),
        Pids <- [lists:append([lists:sublist(List, First, Length) || List <- Lists])]],
    rcall(A, erlang, trace_pattern, [Sort, false, [call_count]]),
    rcall(A, shimnode, kill, [lists:append(Lists)]).

%% Small messages go directly and large ones through the queue, so the paths alternate.
once_for_each_membership_in_order(Config) ->
    [A, B, _] = Vms = remora_ct:peers(Config),
    [begin
         Group = {pg, make_ref()},
         Members = members(From, Group, [{Vm, 3} || Vm <- Vms]),
         join(From, Group, Members),
         run(From, fun() ->
                           [{ok, 18} = send(Group, {N, text(N rem 3 * 1_000)}, #{wait => N rem 7 =:= 0})
                            || N <- lists:seq(1, 500)]
                   end),
         await(Members, [N || N <- lists:seq(1, 500), _ <- [1, 2]])
     end || From <- [A, B]].

later_signals_do_not_overtake(Config) ->
    [A, B, _] = Vms = remora_ct:peers(Config),
    [begin
         Group = {Kind, make_ref()},
         Members = members(From, Group, [{Vm, Count} || Vm <- Hosts]),
         Pids = lists:append([There || {_, There} <- Members]),
         Sender = fun(Later, Bytes) ->
                          [Pid ! {watch, self()} || Pid <- Pids],
                          [receive watching -> ok end || _ <- Pids],
                          {ok, _} = send(Group, {broadcast, text(Bytes)}, #{}),
                          [Pid ! {Tag, <<>>} || Tag <- Later, Pid <- Pids]
                  end,
         [begin
              run(From, fun() -> spawn(fun() -> Sender(Later, Bytes) end) end),
              await(Members, [broadcast | Later] ++ [down])
          end || Bytes <- [0, 0, 100_000], Later <- [[], [direct]]]
     end || From <- [A, B], {Kind, Hosts} <- [{pg, Vms}, {scope, [A, B]}], Count <- [1, 100]].

%% The runtime gives a mailbox a buffer for each sender only under contention, so this forces it to.
%% The member is busy, and finds the messages of both senders waiting.
off_heap_members_keep_the_order(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    [begin
         Group = {pg, make_ref()},
         Owners = run(B, fun() -> [spawn_opt(?MODULE, buffered_member, [], [{message_queue_data, off_heap}])
                                   || _ <- [1, 2]] end),
         [{_, Pids}] = join(From, Group, [{B, [run(B, fun() -> Through(Pid) end) || Pid <- Owners]}]),
         Send = fun(N) when N rem 5 =:= 0 -> [Pid ! {N, direct} || Pid <- Pids];
                   (N) -> {ok, 2} = send(Group, {N, text(N rem 2 * 200_000)}, #{wait => N rem 5 > 2})
                end,
         run(From, fun() -> lists:foreach(Send, lists:seq(1, 200)) end),
         await([{B, Owners}], lists:seq(1, 200)),
         [rcall(B, erlang, exit, [Pid, kill]) || Pid <- Owners]
     end || Through <- [fun(Pid) -> Pid end, fun relay/1], From <- [A, B]].

%% A question to a member waits until that is scheduled, which is late for these.
delivery_asks_no_member(Config) ->
    [#{node := Node} = A, B, _] = remora_ct:peers(Config),
    Spawn = fun(Kind) -> spawn_opt(?MODULE, member, [[]], [{message_queue_data, Kind}, {priority, low}]) end,
    Pids = run(B, fun() -> [Spawn(Kind) || Kind <- [on_heap, off_heap], _ <- lists:seq(1, 100)] end),
    Members = join(A, {pg, busy}, [{B, Pids}]),
    Receiver = list_to_atom("remora_broadcast_from_" ++ atom_to_list(Node)),
    members(A, {pg, idle}, [{B, 20}]),
    send_many(A, {pg, idle}, 1, 1 bsl 20, #{}), % This starts the receiver.
    {Tracer, _} = rcall(B, shimnode, hear, [fun() ->
        [spawn_link(fun Pester() -> [demonitor(monitor(process, Pid)) || Pid <- Pids], Pester() end)
         || _ <- [1, 2]],
        erlang:trace(whereis(Receiver), true, [call]),
        erlang:trace_pattern({erlang, process_info, 2}, [{[Pid, '_'], [], []} || Pid <- Pids], [])
    end]),
    try
        %% The starved VM sets the sender's pace, so the limit of send_many/5 would judge the machine.
        rcall(A, ?MODULE, send_numbered, [{pg, busy}, 20, 10_000, #{}]),
        await(Members, lists:seq(1, 20)),
        ?assertEqual([], rcall(B, shimnode, heard, [Tracer]))
    after
        rcall(B, shimnode, kill, [[Tracer | Pids]])
    end.

%% The table of members reaches its limit while broadcasts to them are queued.
forgotten_members_keep_the_order(Config) ->
    [#{node := Node} = A, B, _] = remora_ct:peers(Config),
    Members = members(A, {pg, forgotten}, [{B, 20}]),
    send_many(A, {pg, forgotten}, 1, 1 bsl 20, #{}),
    Receiver = list_to_atom("remora_broadcast_from_" ++ atom_to_list(Node)),
    {Holder, true} = rcall(B, shimnode, hear, [fun() -> erlang:suspend_process(whereis(Receiver)) end]),
    run(A, fun() ->
                   {ok, 20} = send({pg, forgotten}, {2, <<>>}, ?NO_WAIT),
                   ets:insert(remora_broadcast_sharing, [{N} || N <- lists:seq(1, 262_144)]),
                   {ok, 20} = send({pg, forgotten}, {3, <<>>}, ?NO_WAIT),
                   ?assert(ets:info(remora_broadcast_sharing, size) < 100)
           end),
    ok = rcall(B, shimnode, kill, [[Holder]]),
    await(Members, [1, 2, 3]).

buffered_member() -> buffered_member([]).

buffered_member(Seen) ->
    erts_debug:set_internal_state(available_internal_state, true),
    erts_debug:set_internal_state(proc_sig_buffers, true),
    lists:sum(lists:seq(1, 300_000)),
    take_waiting(Seen, infinity).

take_waiting(Seen, Timeout) ->
    receive
        {take, Count, From} when length(Seen) >= Count -> From ! {self(), lists:reverse(Seen)};
        {Tag, _Text} -> take_waiting([Tag | Seen], 0)
    after Timeout -> buffered_member(Seen)
    end.

relay(Owner) ->
    {ok, Relay} = remora_relay:door(Owner, {group, "pg", "typed", Owner}, forward(Owner)),
    Relay.

forward(Owner) -> {forward, fun(Term) -> {ok, Term} end, fun(Term) -> Owner ! Term, nil end}.

%% One process owns all the subjects. Their relays are still found after a restart of the server.
subjects_cost_the_same_in_any_group(Config) ->
    [run(Vm, fun() ->
        Owner = spawn(timer, sleep, [?WAIT]),
        Work = fun(N) ->
                       garbage_collect(),
                       {_, Before} = process_info(self(), reductions),
                       {error, _} = Leave(N, Owner),
                       {ok, nil} = Join(N, Owner),
                       {ok, nil} = Leave(N, Owner),
                       {ok, nil} = Join(N, Owner),
                       element(2, process_info(self(), reductions)) - Before
               end,
        {Early, Late} = lists:split(990, lists:map(Work, lists:seq(1, 1_000))),
        ?assertMatch({Few, Many} when Many < 1.2 * Few, {lists:min(Early), lists:min(Late)}),
        Server = whereis(remora_broadcast_server),
        exit(Server, kill),
        remora_time:await(fun() -> not lists:member(whereis(remora_broadcast_server), [Server, undefined]) end, ?WAIT),
        ?assertEqual({ok, nil}, Leave(1, Owner)),
        exit(Owner, kill),
        remora_time:await(fun() -> ets:info(remora_relays, size) =:= 0 end, ?WAIT),
        ?assertEqual([], ets:tab2list(remora_relays))
     end) || {Vm, Join, Leave} <- subject_ways(remora_ct:peers(Config))].

subject_ways([Visible, Hidden, _]) ->
    [{Hidden, fun(N, Owner) -> remora_groups_ffi:join_door(<<"pg">>, <<"many">>, N, Owner, forward(Owner)) end,
      fun(N, _) -> remora_groups_ffi:leave_door(<<"pg">>, <<"many">>, N) end},
     {Visible, fun(N, Owner) -> remora_scope_ffi:enter_group(<<"rooms">>, many, [], {N, Owner, forward(Owner)}) end,
      fun(N, Owner) -> remora_scope_ffi:leave_subject(<<"rooms">>, many, {N, Owner}) end}].

sees_earlier_joins_and_leaves(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    [run(Vm, fun() ->
                     [begin
                          ok = Module:join({Module, node(), N}, self()),
                          {ok, 1} = send({pg, {Module, node(), N}}, N, ?NO_WAIT),
                          receive N -> ok end
                      end || N <- lists:seq(1, 100), Module <- [pg, remora_groups]]
             end) || Vm <- [A, B]],
    Stay = members(A, {pg, churn}, [{B, 20}]),
    Guest = rcall(B, erlang, spawn, [?MODULE, member, [[]]]),
    run(A, fun() ->
                   [begin
                        ok = remora_groups:join(churn, Guest),
                        {ok, 21} = send({pg, churn}, {N, <<>>}, ?NO_WAIT),
                        ok = remora_groups:leave(churn, Guest),
                        {ok, 20} = send({pg, churn}, {N + 1, <<>>}, ?NO_WAIT)
                    end || N <- lists:seq(1, 200, 2)]
           end),
    await(Stay, lists:seq(1, 200)),
    await([{B, [Guest]}], lists:seq(1, 200, 2)).

%% The third broadcast to an unchanged group uses the cached list.
large_scope_group_changes(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    Check = fun(Count) -> ?assertEqual([Count, Count, Count], send_many(A, {scope, large}, 3, 1, #{})) end,
    [{_, [Pid | _]}] = members(A, {scope, large}, [{A, 100}]),
    Check(100),
    ok = rcall(A, remora_scope, leave, [rooms, large, Pid]),
    Check(99),
    members(A, {scope, large}, [{B, 2}]),
    Check(101).

relays_are_bypassed_in_order(Config) ->
    run(peer(1, Config), fun() ->
        Self = self(),
        Calls = counters:new(1, []),
        Decode = fun(slow) -> Self ! decoding, receive continue -> {ok, slow} end;
                    (bad) -> {error, <<"bad">>};
                    (Term) -> counters:add(Calls, 1, 1), {ok, Term}
                 end,
        Start = fun(N) ->
                        Forward = {forward, Decode, fun(Value) -> Self ! {N, Value}, nil end},
                        {ok, Relay} = remora_relay:door(Self, {group, "pg", "typed", N}, Forward),
                        ok = remora_groups:join(typed, Relay),
                        remora_time:await(fun() -> process_info(Relay, status) =:= {status, waiting} end, ?WAIT),
                        Relay
                end,
        [First | _] = Relays = lists:map(Start, lists:seq(1, 20)),
        _ = sys:get_state(remora_broadcast_server),
        {ok, 20} = send({pg, typed}, one, #{}),
        ?assertEqual([one, one, one], [receive {N, Value} -> Value end || N <- [1, 2, 3]]),
        ?assertEqual(1, counters:get(Calls, 1)),
        First ! slow,
        receive decoding -> [{ok, 20} = send({pg, typed}, Message, #{}) || Message <- [two, bad, three]] end,
        First ! continue,
        ?assertEqual([slow, two, three, two, three], [receive {N, Value} -> Value end || N <- [1, 1, 1, 2, 2]]),
        lists:foreach(fun remora_relay:stop/1, Relays)
    end),
    wait_until(fun() -> rcall(peer(1, Config), ets, info, [remora_broadcast_members, size]) =:= 0 end, ?WAIT).

%% The first relays start together, as after a deploy. The last codec exceeds what a VM shares.
relays_share_their_codec(Config) ->
    run(peer(1, Config), fun() ->
        Self = self(),
        Start = fun(Codec) ->
                        Decode = fun(Term) -> {ok, {Term, tuple_size(Codec)}} end,
                        Forward = {forward, Decode, fun(Value) -> Self ! Value, nil end},
                        {ok, Relay} = remora_relay:door(Self, {name, "typed"}, Forward),
                        Relay
                end,
        Memory = fun(Relay) ->
                         Relay ! hello,
                         receive {hello, _} -> garbage_collect(Relay) end,
                         {memory, Bytes} = process_info(Relay, memory),
                         remora_relay:stop(Relay),
                         Bytes
                 end,
        Small = Memory(Start({})),
        #{count := Before} = persistent_term:info(),
        Large = list_to_tuple(lists:seq(1, 20_000)),
        [spawn_link(fun() -> Self ! {started, Start(Large)} end) || _ <- lists:seq(1, 50)],
        Relays = [receive {started, Relay} -> Relay end || _ <- lists:seq(1, 50)],
        ?assert(lists:max(lists:map(Memory, Relays)) < Small + 20_000),
        ?assert(Memory(Start({Large, binary:copy(<<0>>, 17 bsl 20)})) > Small + 100_000),
        ?assertMatch(#{count := After} when After < Before + 10, persistent_term:info())
    end).

bad_options(Config) ->
    [?assertEqual({error, badarg}, rcall(peer(1, Config), ?MODULE, send, [{Kind, g}, m, Options]))
     || Kind <- [pg, scope], Options <- [[], #{wait => 1}, #{wiat => true}, #{wait => true, a => 1}]].

%% The names of these groups exceed what a channel remembers.
many_groups(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    [{_, Pids}] = Members = members(A, {pg, many}, [{B, 20}]),
    run(A, fun() ->
                   [{ok, 20} = remora_broadcast:send({N rem 200, text(60_000)}, {ok, Pids}, {N, <<>>}, ?NO_WAIT)
                    || N <- lists:seq(1, 400)]
           end),
    await(Members, lists:seq(1, 400)).

flood_loses_nothing(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    Members = members(A, {scope, flood}, [{A, 20}, {B, 20}]),
    ?assertEqual([40], lists:usort(send_many(A, {scope, flood}, 20_000, 4_000, ?NO_WAIT))),
    await(Members, lists:seq(1, 20_000)).

%% The broadcasts exceed the queue and the kernel's buffers, which can grow to 36 MiB.
paused_node_holds_senders_at_the_limit(Config) ->
    [A, B, Plain] = Vms = remora_ct:peers(Config),
    [begin
         Group = {pg, make_ref()},
         {value, Behind, Healthy} = lists:keytake(Paused, 1, members(A, Group, [{Vm, 2} || Vm <- Vms])),
         Counts = rcall(A, erlang, spawn, [timer, sleep, [infinity]]),
         Send = fun(N) -> Counts ! send(Group, {N, text(1 bsl 20)}, Options) end,
         Returned = fun() -> element(2, rcall(A, erlang, process_info, [Counts, messages])) end,
         while_paused(Paused, fun() ->
                                      rcall(A, erlang, spawn, [lists, foreach, [Send, lists:seq(1, 110)]]),
                                      wait_until(fun() -> length(Returned()) >= 63 end, ?WAIT),
                                      timer:sleep(500),
                                      ?assertMatch(Count when Count < 110, length(Returned()))
                              end),
         await([Behind | Healthy], lists:seq(1, 110)),
         wait_until(fun() -> Returned() =:= lists:duplicate(110, {ok, 6}) end, ?WAIT)
     end || {Paused, Options} <- [{B, #{}}, {Plain, ?NO_WAIT}]].

%% The node stays paused until every call has returned, so the verdict needs no clock.
full_connection_keeps_order_and_timeouts(Config) ->
    [#{node := Node} = A, B, _] = remora_ct:peers(Config),
    [{_, [Pid]}] = Members = members(B, {scope, full}, [{A, 1}]),
    Calls = fun() ->
        Make = fun(_) -> {ok, request} end,
        ?assertEqual({error, timeout}, remora_messaging:call(Pid, request, 50)),
        ?assertEqual({error, call_timeout}, remora_messaging_ffi:call(Pid, 50, Make)),
        ?assertEqual([{Pid, {error, call_timeout}}],
                     remora_messaging_ffi:call_all([{{Pid, none}, codec}], fun(_, _, To) -> Make(To) end, 50)),
        ?assertEqual({ok, [], [{Pid, timeout}]}, remora_scope:multi_call(rooms, full, request, 50)),
        ?assertEqual([{error, timeout}], remora_relay:owners([Pid], 50)),
        ?assertEqual({error, timeout}, remora_rpc:call(Node, erlang, size, [text(100_000)], 50)),
        ?assertEqual([{error, timeout}, {ok, node()}],
                     remora_rpc:multicall([Node, node()], erlang, node, [], 1_000)),
        ?assertError({erpc, timeout}, remora_native:call(Node, erlang, node, [], 50)),
        ?assertEqual(nosuspend, erlang:send(Pid, ignored, [nosuspend]))
    end,
    while_paused(A, fun() ->
                            run(B, fun() -> spawn(fun() -> {nobody, Node} ! text(32 bsl 20) end) end),
                            ?assertEqual([1], lists:usort(send_many(B, {scope, full}, 40, 1 bsl 20, #{}))),
                            remora_ct:run(B, Calls, ?WAIT)
                    end),
    await(Members, lists:seq(1, 40)).

restarts(Config) ->
    [#{node := Node} = A, B, _] = remora_ct:peers(Config),
    Members = members(A, {scope, restarts}, [{B, 20}]),
    Check = fun() ->
                    ?assertEqual([20, 20], send_many(A, {scope, restarts}, 2, 1 bsl 20, #{})),
                    await(Members, [1, 2])
            end,
    while_paused(#{os_pid => shim_ct:os_pid(A)}, Check),
    Receiver = list_to_atom("remora_broadcast_from_" ++ atom_to_list(Node)),
    Log = watch_log(A),
    ok = rcall(B, ?MODULE, suspend, [Receiver]),
    [20, 20] = send_many(A, {scope, restarts}, 2, 10, ?NO_WAIT),
    run(B, fun() -> exit(whereis(Receiver), kill) end),
    await_report(A, Log, "crashed", 1),
    await(Members, [2]),
    [begin
         Server = fun() -> rcall(Vm, erlang, whereis, [remora_broadcast_server]) end,
         Old = Server(),
         rcall(Vm, erlang, exit, [Old, kill]),
         wait_until(fun() -> not lists:member(Server(), [Old, undefined]) end, ?WAIT),
         Check()
     end || Vm <- [A, B]].

suspend(Name) ->
    Caller = self(),
    spawn(fun() -> Caller ! erlang:suspend_process(whereis(Name)), timer:sleep(?WAIT) end),
    receive true -> ok end.

%% The member is the native node's net_kernel, which answers each copy.
native_member(Config) ->
    A = peer(1, Config),
    #{node := Node} = Native =
        remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("native"), args => ["--hidden"]}),
    try
        run(A, fun() ->
                       Pid = erpc:call(Node, erlang, whereis, [net_kernel]),
                       ok = remora_groups:join(native, lists:duplicate(20, Pid)),
                       [{ok, 20} = send({pg, native}, {'$gen_call', {self(), N}, {is_auth, node()}}, #{wait => N =:= 1})
                        || N <- [1, 2]],
                       ?assertEqual([N || N <- [1, 2], _ <- lists:seq(1, 20)],
                                    [receive {N, yes} -> N end || _ <- lists:seq(1, 40)])
               end)
    after remora_ct:stop(Native)
    end.

lost_connection_is_reported(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    members(A, {pg, lost}, [{B, 20}]),
    send_many(A, {pg, lost}, 1, 1 bsl 20, #{}), % New members would get copies past the queue.
    Log = watch_log(A),
    remora_ct:freeze(B),
    send_many(A, {pg, lost}, 5, 10, ?NO_WAIT),
    remora_ct:kill(B),
    await_report(A, Log, "no connection", 5).

send({pg, Group}, Message, Options) -> remora_groups:broadcast(pg, Group, Message, Options);
send({scope, Group}, Message, Options) -> remora_scope:broadcast(rooms, Group, Message, Options).

send_many(Vm, Group, Count, Bytes, Options) ->
    remora_ct:rcall(Vm, ?MODULE, send_numbered, [Group, Count, Bytes, Options], ?WAIT).

send_numbered(Group, Count, Bytes, Options) ->
    Send = fun(N) -> {ok, Reached} = send(Group, {N, text(Bytes)}, Options), Reached end,
    lists:map(Send, lists:seq(1, Count)).

text(Bytes) -> <<0:Bytes/unit:8>>.

while_paused(Program, Fun) ->
    remora_ct:freeze(Program),
    try Fun() after remora_ct:thaw(Program) end.

%% Returns the new members of each VM, once From sees them.
members(From, Group, Counts) ->
    join(From, Group, [{Vm, run(Vm, fun() -> [spawn(?MODULE, member, [[]]) || _ <- lists:seq(1, N)] end)}
                       || {Vm, N} <- Counts]).

join(From, Group, Members) ->
    Count = fun() -> rcall(From, ?MODULE, count, [Group]) end,
    Total = Count() + lists:sum([length(Pids) || {_, Pids} <- Members]),
    [run(Vm, fun() -> [ok = join(Group, Pid) || Pid <- Pids] end) || {Vm, Pids} <- Members],
    wait_until(fun() -> Count() =:= Total end, ?WAIT),
    Members.

join({scope, Group}, Pid) -> remora_scope:join(rooms, Group, Pid);
join({pg, Group}, Pid) ->
    case whereis(remora_sup) of
        undefined -> pg:join(Group, Pid);
        _ -> remora_groups:join(Group, Pid)
    end.

count({pg, Group}) -> length(element(2, remora_groups:members(Group)));
count({scope, Group}) -> length(element(2, remora_scope:members(rooms, Group))).

member(Seen) ->
    receive
        {watch, Sender} -> monitor(process, Sender), Sender ! watching, member(Seen);
        {take, Count, From} when length(Seen) >= Count -> From ! {self(), lists:reverse(Seen)}, member([]);
        {'DOWN', _, _, _, _} -> member([down | Seen]);
        {Tag, _Text} -> member([Tag | Seen])
    end.

%% Each member has received exactly these since the last check. All are asked before the first
%% answer is awaited, because the delays of starved members would add up.
await(Members, Expected) ->
    Count = length(Expected),
    [?assertEqual([Expected], remora_ct:rcall(Vm, ?MODULE, take, [Pids, Count], ?WAIT))
     || {Vm, Pids} <- Members].

take(Pids, Count) ->
    [Pid ! {take, Count, self()} || Pid <- Pids],
    lists:usort([receive {Pid, Seen} -> Seen end || Pid <- Pids]).

watch_log(Vm) ->
    {Listener, ok} = rcall(Vm, shimnode, hear, [fun() ->
        _ = logger:remove_handler(?MODULE),
        logger:add_handler(?MODULE, ?MODULE, #{config => self()})
    end]),
    Listener.

log(#{msg := Message}, #{config := Listener}) -> Listener ! Message.

await_report(Vm, Log, Cause, Count) ->
    wait_until(fun() ->
                       Count =:= lists:sum([N || {"~b broadcast" ++ _, [N, _, Text]}
                                                     <- rcall(Vm, shimnode, heard, [Log]),
                                                 string:find(Text, Cause) =/= nomatch])
               end, ?WAIT).
