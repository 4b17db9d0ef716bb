%% entity_order_SUITE: messages to entities and singletons follow the sender's joins, leaves and scope
%% writes. The first VM sends, and hosts `users'. The second owns the rest, and the third nothing.
-module(entity_order_SUITE).
-define(OWN_GROUP, true).
-define(NO_NUT, true).
-include("suite.hrl").

-define(VIA(Key), {via, remora_entity, {things, Key}}).
-define(LONG_MS, 60_000).
-define(BARRIER_MS, 1_000).
-define(LAG_MS, 50).

cases() ->
    [every_way_follows_a_join, every_write_is_followed, an_entity_is_a_sender_too, a_late_owner_is_awaited,
     many_newcomers_at_once, a_writer_does_not_sleep,
     only_writers_wait_and_only_for_the_owner, a_hung_owner_holds_up_no_sender,
     a_hung_companion_fails_no_call, a_hung_companion_fails_no_send, one_write_meets_a_hang_once,
     a_waiting_entity_keeps_its_queue, writes_for_many_shards_share_their_waits,
     callers_that_missed_a_move_share_a_wait, a_node_that_was_declared_dead_is_awaited].

peers() -> lists:duplicate(3, shim_ct:peer_opts(?MODULE, [entity_app])).

%% The lease outlasts the hangs of these cases, so nothing moves.
init_per_group(Group, Before) ->
    case remora_ct:start_group(Group, Before, peers()) of
        {skip, _} = Skip ->
            Skip;
        Config ->
            [A, B, _] = Vms = remora_ct:peers(Config),
            Options = #{election => #{cluster_size => 3, name_lease => 30_000},
                        discovery => #{sources => [{nodes, [Node || #{node := Node} <- Vms]}]}},
            [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
            [ok = rcall(Vm, remora_scope, start, [chat]) || Vm <- Vms],
            ok = rcall(A, entity_app, start, [none, #{shards => 1}]),
            ok = rcall(B, entity_app, start, [#{shards => 1}]),
            Users = remora_entity:child_spec(users, {entity_app, start_link, []}, #{shards => 1}),
            {ok, _} = rcall(A, supervisor, start_child, [entity_app, Users]),
            Singleton = remora_singleton:child_spec(single, {entity_app, start_singleton, []}),
            {ok, _} = rcall(B, supervisor, start_child, [entity_app, Singleton]),
            {ok, _} = rcall(A, entity_app, call, [room, who]),
            {ok, _} = rcall(A, remora_singleton, call, [single, who, ?LONG_MS]),
            ok = rcall(A, remora_scope, register, [chat, first, rcall(A, erlang, whereis, [init])]),
            wait_until(fun() -> rcall(B, remora_scope, whereis, [chat, first]) =/= undefined end, ?LONG_MS),
            Config
    end.

end_per_group(_, Config) -> remora_ct:stop_group(Config).

%% ---- The order -----------------------------------------------------------------------------------

every_way_follows_a_join(Config) ->
    on_sender(Config, fun(Owner) ->
        ?assertEqual([], [{Way, Api} || {Way, Send} <- ways(), Api <- [scope, groups],
                                        not follows(Owner, join(Api), Send)])
    end).

%% Each function has an entity or the singleton handle `{run, Fun}'.
ways() ->
    Cast = fun(Run) -> {'$gen_cast', Run} end,
    ToPid = fun({ok, Pid}, Run) -> gen_server:cast(Pid, Run) end,
    [{call, fun(Run) -> entity_app:call(room, Run) end},
     {cast, fun(Run) -> remora_entity:cast(things, room, Run) end},
     {first_call, fun(Run) -> entity_app:call(make_ref(), Run) end},
     {whereis, fun(Run) -> ToPid(remora_entity:whereis(things, room), Run) end},
     {lookup, fun(Run) -> ToPid(remora_entity:lookup(things, room), Run) end},
     {via_call, fun(Run) -> gen_server:call(?VIA(room), Run) end},
     {via_statem_call, fun(Run) -> gen_statem:call(?VIA(room), Run, ?LONG_MS) end},
     {via_cast, fun(Run) -> gen_server:cast(?VIA(room), Run) end},
     {via_lookup, fun(Run) -> ToPid({ok, remora_entity:whereis_name({things, room})}, Run) end},
     {gleam_call, fun(Run) -> remora_entity_ffi:call(<<"things">>, <<"room">>, ?LONG_MS, gleam_call(Run)) end},
     {gleam_send, fun(Run) -> remora_entity_ffi:send(<<"things">>, <<"room">>, {ok, Cast(Run)}) end},
     {singleton_call, fun(Run) -> remora_singleton:call(single, Run, ?LONG_MS) end},
     {singleton_whereis, fun(Run) -> ToPid(remora_singleton:whereis(single), Run) end},
     {singleton_wait, fun(Run) -> ToPid(remora_singleton:whereis(single, ?LONG_MS), Run) end},
     {singleton_gleam_call, fun(Run) -> remora_entity_ffi:call_singleton(<<"single">>, ?LONG_MS, gleam_call(Run)) end},
     {singleton_gleam_send, fun(Run) -> remora_entity_ffi:send_singleton(<<"single">>, {ok, Cast(Run)}) end}].

gleam_call(Run) ->
    fun({remora_reply_to, 1, Alias, _}) -> {ok, {'$gen_call', {self(), [alias | Alias]}, Run}} end.

%% A write returns a function that says whether the VM that runs it has the write.
join(scope) ->
    fun(Key) ->
        ok = remora_scope:join(chat, Key, self()),
        fun() -> remora_scope:members(chat, Key) =/= {ok, []} end
    end;
join(groups) ->
    fun(Key) ->
        ok = remora_groups:join(Key, self()),
        fun() -> remora_groups:members(Key) =/= {ok, []} end
    end.

every_write_is_followed(Config) ->
    on_sender(Config, fun(Owner) ->
        ?assertEqual([], [Name || {Name, Write} <- writes(Owner), not follows(Owner, Write, fun cast/1)])
    end).

writes(Owner) ->
    Register = fun(Mode) ->
                   fun(Key) ->
                       ?assertNotMatch({error, _}, remora_scope:register(chat, Key, self(), [], #{mode => Mode})),
                       fun() -> remora_scope:whereis(chat, Key) =/= undefined end
                   end
               end,
    Leave = fun(Key) ->
                IsMember = (join(scope))(Key),
                wait_until(fun() -> erpc:call(Owner, IsMember) end, ?LONG_MS),
                lag(Owner),
                ok = remora_scope:leave(chat, Key, self()),
                fun() -> not IsMember() end
            end,
    JoinSubject = fun(Key) ->
                      Forward = {forward, fun(Term) -> {ok, Term} end, fun(_) -> nil end},
                      {ok, nil} = remora_groups_ffi:join_door(<<"pg">>, Key, subject, self(), Forward),
                      fun() -> remora_groups:members(Key) =/= {ok, []} end
                  end,
    Both = fun(Key) ->
               Checks = [(join(Api))(Key) || Api <- [scope, groups]],
               fun() -> lists:all(fun(HasWrite) -> HasWrite() end, Checks) end
           end,
    [{leave, Leave}, {join_subject, JoinSubject}, {both, Both}
     | [{Mode, Register(Mode)} || Mode <- [eventual, arbitrated, fenced]]].

an_entity_is_a_sender_too(Config) ->
    on_sender(Config, fun(Owner) ->
        Join = fun() -> follows_here(Owner, join(scope), fun cast/1) end,
        ?assertEqual({ok, true}, remora_entity:call(users, ann, {run, Join}, ?LONG_MS))
    end).

%% The sender's VM knows no owner, or one that the shard has left, until it has accepted the message.
a_late_owner_is_awaited(Config) ->
    #{node := Third} = peer(3, Config),
    on_sender(Config, fun(Owner) ->
        Actual = entity_app:row({owner, 0}),
        Late = fun(Believed) ->
                   fun(Run) ->
                       remora_entity_kind:set_owner(0, Believed, entity_app:kind()),
                       cast(Run),
                       remora_entity_kind:set_owner(0, Actual, entity_app:kind())
                   end
               end,
        ?assertEqual([], [Believed || Believed <- [none, {Third, 0}, {node(), 0}], Api <- [scope, groups],
                                      await_acknowledgements(), not follows(Owner, join(Api), Late(Believed))])
    end).

await_acknowledgements() -> remora_entity_sender:flush(entity_app:kind(), ?LONG_MS) =:= 0.

%% The owner's companion ignores the writes of a dead VM, although it answers that VM's companion.
a_node_that_was_declared_dead_is_awaited(Config) ->
    [#{node := Node} = A, B, _] = Vms = remora_ct:peers(Config),
    [ok = rcall(Vm, remora_membership, start_service, [#{}]) || Vm <- Vms],
    IsAlive = fun() -> lists:member(atom_to_binary(Node), element(2, rcall(B, remora_membership, alive, []))) end,
    wait_until(IsAlive, ?LONG_MS),
    ok = rcall(A, sys, suspend, [net_kernel]), % It answers the probes.
    wait_until(fun() -> rcall(B, remora_scope, whereis, [chat, first]) =:= undefined end, ?LONG_MS),
    on_sender(Config, fun(_Owner) ->
        {ok, _} = timer:apply_after(?LAG_MS, sys, resume, [net_kernel]),
        ?assert(is_seen(join(scope), fun cast/1))
    end).

many_newcomers_at_once(Config) ->
    on_sender(Config, fun(_Owner) ->
        Visit = fun(Api) -> lists:all(fun(_) -> is_seen(join(Api), fun cast/1) end, lists:seq(1, 5)) end,
        Visitors = [entity_app:async(fun() -> Visit(Api) end) || _ <- lists:seq(1, 200), Api <- [scope, groups]],
        ?assertEqual([true], lists:usort(lists:map(fun entity_app:result/1, Visitors)))
    end).

%% A new process writes and sends, while the owner is slow to apply what other nodes write.
follows(Owner, Write, Send) -> entity_app:result(entity_app:async(fun() -> follows_here(Owner, Write, Send) end)).

follows_here(Owner, Write, Send) ->
    lag(Owner),
    is_seen(Write, Send).

%% The order is promised only for the barrier's second, which a busy machine can use up.
is_seen(Write, Send) ->
    HasWrite = Write(integer_to_binary(erlang:unique_integer())),
    {Sender, GivesUpAt} = {self(), remora_time:deadline(?BARRIER_MS)},
    _ = Send({run, fun() -> Sender ! {seen, HasWrite()} end}),
    receive {seen, IsSeen} -> IsSeen orelse remora_time:left(GivesUpAt) =:= 0 end.

lag(Node) ->
    Caller = self(),
    spawn(Node, fun() ->
                    [erlang:suspend_process(Pid) || Name <- [remora_store, pg], Pid <- [whereis(Name)], is_pid(Pid)],
                    Caller ! lagging,
                    timer:sleep(?LAG_MS)
                end),
    receive lagging -> ok end.

cast(Message) -> entity_app:cast(room, Message).

%% ---- The cost ------------------------------------------------------------------------------------

a_writer_does_not_sleep(Config) ->
    on_sender(Config, fun(Owner) ->
        Writer = spawn(fun() -> receive go -> join(), remora_barrier:await([Owner], infinity) end end),
        Monitor = monitor(process, Writer),
        1 = erlang:trace_pattern({timer, sleep, 1}, true, []),
        1 = erlang:trace(Writer, true, [call]),
        Writer ! go,
        ?assertEqual(normal, entity_app:result(Monitor)),
        Delivered = erlang:trace_delivered(Writer),
        receive {trace_delivered, Writer, Delivered} -> ok end,
        1 = erlang:trace_pattern({timer, sleep, 1}, false, []),
        ?assertEqual({messages, []}, process_info(self(), messages))
    end).

only_writers_wait_and_only_for_the_owner(Config) ->
    while_frozen(peer(3, Config), fun() ->
        on_sender(Config, fun(Owner) ->
            UseAll = fun() -> [Send({run, fun() -> ok end}) || {_, Send} <- ways()] end,
            ?assertEqual([], waits(UseAll)),
            ?assertEqual([], waits(fun() -> join(), remora_entity:keys(things, first, 1) end)),
            ?assertEqual([{[Owner], ?BARRIER_MS}], waits(fun() -> join(), UseAll() end))
        end)
    end).

%% A sender that waited for each of these joins would outlast the case.
a_hung_owner_holds_up_no_sender(Config) ->
    B = peer(2, Config),
    Numbers = lists:seq(1, 1_000),
    while_frozen(B, fun() ->
        on_sender(Config, fun(Owner) ->
            Call = fun() -> join(), {error, _} = remora_entity:call(things, room, who, 100) end,
            ?assertEqual([{[Owner], 50}], waits(Call)),
            [begin join(), entity_app:cast(hung, Number) end || Number <- Numbers],
            ?assertMatch({ok, _}, remora_entity:call(users, ann, who, ?LONG_MS))
        end)
    end),
    %% Another process's call could overtake the held sends, so it would not show their end.
    wait_until(fun() -> lists:member(1_000, rcall(B, entity_app, events, [hung])) end, ?LONG_MS),
    ?assertEqual([started | Numbers], rcall(B, entity_app, events, [hung])).

%% All senders have asked by the time that the first wait begins.
writes_for_many_shards_share_their_waits(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    [{ok, _} = rcall(Vm, supervisor, start_child,
                     [entity_app, remora_entity:child_spec(meters, Start, #{shards => 16})])
     || {Vm, Start} <- [{A, none}, {B, {entity_app, start_link, []}}]],
    on_sender(Config, fun(_Owner) ->
        Keys = lists:seq(1, 200),
        CallAll = fun() -> [{ok, _} = remora_entity:call(meters, Key, who, ?LONG_MS) || Key <- Keys] end,
        CallAll(),
        Waits = waits(fun() ->
                          ok = sys:suspend(remora_barrier_server),
                          [begin join(), ok = remora_entity:cast(meters, Key, hello) end || Key <- Keys],
                          ok = sys:resume(remora_barrier_server),
                          entity_app:result(entity_app:async(CallAll))
                      end),
        ?assert(length(Waits) =< 2)
    end).

one_write_meets_a_hang_once(Config) ->
    while_frozen(peer(2, Config), fun() ->
        on_sender(Config, fun(Owner) ->
            Await = fun() ->
                        ok = remora_barrier_server:request(Owner, remora_barrier:writes()),
                        receive {remora_barrier_server, Owner, _} -> ok end
                    end,
            ?assertEqual([{[Owner], ?BARRIER_MS}], waits(fun() -> join(), Await(), Await() end))
        end)
    end).

%% The callers read an outdated owner, while the channel to the actual one is open.
callers_that_missed_a_move_share_a_wait(Config) ->
    on_sender(Config, fun(Owner) ->
        {ok, _} = entity_app:call(room, who),
        Actual = entity_app:row({owner, 0}),
        Crowd = fun() ->
                    join(),
                    [cast(Number) || Number <- lists:seq(1, 50)],
                    true = await_acknowledgements()
                end,
        remora_entity_kind:put({owner, 0}, {node(), 0}, entity_app:kind()),
        try ?assertEqual([{[Owner], ?BARRIER_MS}], waits(Crowd))
        after remora_entity_kind:put({owner, 0}, Actual, entity_app:kind())
        end
    end).

%% On OTP 25, each call of gen_statem has a process of its own, which must not wait again.
a_hung_companion_fails_no_call(Config) ->
    B = peer(2, Config),
    shim_ct:freeze_unnoticed(B),
    try
        on_sender(Config, fun(Owner) ->
            Twice = fun(Call) -> waits(fun() -> join(), {_, _} = Call(), {_, _} = Call() end) end,
            ?assertEqual([{[Owner], ?BARRIER_MS}], Twice(fun() -> {ok, _} = entity_app:call(room, who) end)),
            ?assertEqual([{[Owner], ?BARRIER_MS}], Twice(fun() -> gen_server:call(?VIA(room), who, ?LONG_MS) end)),
            ?assert(length(Twice(fun() -> gen_statem:call(?VIA(room), who, ?LONG_MS) end)) =< 1)
        end)
    after
        shim_ct:thaw_unnoticed(B)
    end.

%% The buffer fills while its letters are held.
a_hung_companion_fails_no_send(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    Small = fun(Start) -> remora_entity:child_spec(small, Start, #{shards => 1, buffer_size => 8}) end,
    [{ok, _} = rcall(Vm, supervisor, start_child, [entity_app, Small(Start)])
     || {Vm, Start} <- [{A, none}, {B, {entity_app, start_link, []}}]],
    Who = fun() -> {ok, _} = remora_entity:call(small, little, who, ?LONG_MS) end,
    Numbers = lists:seq(1, 10),
    run(A, Who),
    shim_ct:freeze_unnoticed(B),
    try
        run(A, fun() -> [begin join(), ok = remora_entity:cast(small, little, N) end || N <- Numbers] end)
    after
        shim_ct:thaw_unnoticed(B)
    end,
    run(A, Who),
    ?assertEqual([started | Numbers], rcall(B, entity_app, events, [little])).

a_waiting_entity_keeps_its_queue(Config) ->
    while_frozen(peer(2, Config), fun() ->
        on_sender(Config, fun(_Owner) ->
            Test = self(),
            Work = fun() ->
                       [begin join(), remora_entity:call(things, room, who, 400) end || _ <- [1, 2]],
                       gen_server:call(Test, held, infinity)
                   end,
            [ok = remora_entity:cast(users, ben, Message) || Message <- [{run, Work}, next]],
            {Entity, _} = From = entity_app:held(),
            ?assertEqual({messages, []}, process_info(Entity, messages)),
            gen_server:reply(From, ok)
        end)
    end).

join() -> ok = remora_scope:join(chat, lobby, self()).

%% The nodes and the limit of each wait that this VM begins while a new process runs Fun.
waits(Fun) ->
    Wait = {remora_barrier, await, 3},
    {module, _} = code:ensure_loaded(remora_barrier),
    1 = erlang:trace_pattern(Wait, true, [local]),
    _ = erlang:trace(new_processes, true, [call]),
    ?assertEqual(done, entity_app:result(entity_app:async(fun() -> Fun(), done end))),
    Delivered = erlang:trace_delivered(all),
    receive {trace_delivered, all, Delivered} -> ok end,
    _ = erlang:trace(all, false, [call]),
    traced_waits().

traced_waits() ->
    receive {trace, _, call, {remora_barrier, _, [Nodes, _, Ms]}} -> [{Nodes, Ms} | traced_waits()]
    after 0 -> []
    end.

while_frozen(Vm, Fun) ->
    remora_ct:freeze(Vm),
    try Fun() after remora_ct:thaw(Vm) end.

on_sender(Config, Fun) ->
    #{node := Owner} = peer(2, Config),
    run(peer(1, Config), fun() -> Fun(Owner) end).
