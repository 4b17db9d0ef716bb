%% scope_presence_SUITE: what watchers and broadcasts of a native scope's group see, while nodes
%% stall, restart and part.
-module(scope_presence_SUITE).
-define(NO_NUT, true).
-define(OWN_TESTCASE, true).
-import(patient_cluster, [sink/1, messages/2]).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(ROOM, <<"room">>).

cases() ->
    [watch_reports_each_change, watch_begins_during_churn, watch_outlasts_companions,
     hung_vm_gets_broadcasts, hung_host_gets_broadcasts, hung_companion_loses_no_broadcast,
     restart_beside_a_hung_host, former_members_get_none, stopped_scope_gets_none,
     lost_vm_gets_none, dead_host_blocks_no_other_sender].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].
end_per_testcase(_, _Config) -> patient_cluster:kill_all().

%% ---- Watching ----

watch_reports_each_change(Config) ->
    [Here, There] = cluster(Config, #{}, #{}),
    ?assertEqual({error, {no_scope, other}}, rcall(Here, remora_scope, watch, [other, ?ROOM])),
    [Ann, Bob] = [member(There, ann), member(Here, bob)],
    await_members(Here, [Ann, Bob]),
    {Watcher, {ok, Ref, Members}} = hear(Here, fun() -> remora_scope:watch(chat, ?ROOM) end),
    {Subscriber, {ok, _}} = hear(Here, fun() -> remora_scope:subscribe(chat) end),
    ?assertEqual(lists:sort([{Ann, ann}, {Bob, bob}]), lists:sort(Members)),
    Eve = member(There, 1),
    [ok = rcall(There, remora_scope, join, [chat, ?ROOM, Eve, Status]) || Status <- [1, 1.0]],
    ok = rcall(There, remora_scope, join, [chat, hall, Eve, elsewhere]),
    ok = rcall(There, remora_scope, leave, [chat, ?ROOM, Eve]),
    true = rcall(There, erlang, exit, [Ann, kill]),
    await_members(Here, [Bob]),
    ok = rcall(Here, remora_scope, stop, [chat]),
    Events = [{joined, Eve, 1}, {updated, Eve, 1.0, 1}, {left, Eve, 1.0}, {left, Ann, ann},
              {left, Bob, bob}],
    ?assertEqual([{remora_scope, Ref, Event} || Event <- Events], shim_ct:heard(Here, Watcher, 5)),
    ?assertEqual([joined, joined, joined, left, left, left, left],
                 [element(1, Event) || {_, _, Event} <- shim_ct:heard(Here, Subscriber, 7)]).

watch_begins_during_churn(Config) ->
    [Here, _] = Vms = cluster(Config, #{}, #{}),
    Churners = [{Vm, churner(Vm)} || Vm <- Vms],
    Watchers = [watcher(Here) || _ <- lists:seq(1, 50)],
    [ok = ask(Vm, Churner, stop) || {Vm, Churner} <- Churners],
    [await_list(Here, Watcher) || Watcher <- Watchers].

watch_outlasts_companions(Config) ->
    [Here, There] = Vms = cluster(Config, #{}, #{}),
    Watcher = watcher(Here),
    Churner = churner(There),
    [begin
         shim_ct:gone(shim_ct:kill_companion(Vm)),
         shim_ct:await_up(Vm),
         await_member(Here, member(There, after_restart))
     end || Vm <- Vms],
    ok = ask(There, Churner, stop),
    await_members(Here, maps:keys(members(There))),
    await_list(Here, Watcher).

%% ---- Broadcasts ----

hung_vm_gets_broadcasts(Config) -> broadcast_through_hang(Config, fun(Vm) -> [Vm] end).

hung_host_gets_broadcasts(Config) -> broadcast_through_hang(Config, fun host/1).

%% The large group takes the way through the node's queue.
broadcast_through_hang(Config, Hanging) ->
    [Here, There] = cluster(Config, #{membership => #{}}, #{}),
    Members = [member(There, Number) || Number <- lists:seq(1, 100)],
    ok = rcall(There, remora_scope, register, [chat, ann, hd(Members)]),
    await_members(Here, Members),
    Watcher = watcher(Here),
    [?assertEqual({ok, 100}, broadcast(Here, Line)) || Line <- [1, 2]],
    while_frozen(Hanging(There), fun() ->
        await_members(Here, []),
        await_list(Here, Watcher),
        await_name(Here, ann, undefined),
        ?assertEqual({ok, 0}, rcall(Here, remora_scope, count_members, [chat, ?ROOM])),
        ?assertEqual({ok, #{names => 0, members => 0}}, rcall(Here, remora_scope, count, [chat])),
        ?assertEqual({ok, []}, rcall(Here, remora_scope, groups, [chat, <<>>])),
        [?assertEqual({ok, 100}, broadcast(Here, Line)) || Line <- [3, 4]]
    end),
    ?assertEqual({ok, 100}, broadcast(Here, 5)),
    await_members(Here, Members),
    await_list(Here, Watcher),
    ?assertEqual({ok, 100}, broadcast(Here, 6)),
    [await_lines(There, Member, [1, 2, 3, 4, 5, 6]) || Member <- Members].

%% Only the VM can say who has left.
hung_companion_loses_no_broadcast(Config) ->
    [Here, There] = cluster(Config, #{membership => #{}}, #{}),
    [Stays, Leaves] = Members = [member(There, Name) || Name <- [ann, bob]],
    await_members(Here, Members),
    ok = shim_ct:freeze_unnoticed(There),
    await_members(Here, []),
    ?assertEqual({ok, 2}, broadcast(Here, 1)),
    ok = rcall(There, remora_scope, leave, [chat, ?ROOM, Leaves]),
    await_receivers(Here, 1),
    ?assertEqual({ok, 1}, broadcast(Here, 2)),
    await_lines(There, Stays, [1, 2]),
    await_lines(There, Leaves, [1]),
    ok = shim_ct:thaw_unnoticed(There). % A frozen companion would outlive its VM.

%% The new companion never hears of the member.
restart_beside_a_hung_host(Config) ->
    [Here, There] = cluster(Config, #{}, #{}),
    Member = member(There, ann),
    await_members(Here, [Member]),
    while_frozen(host(There), fun() ->
        shim_ct:gone(shim_ct:kill_companion(Here)),
        await_members(Here, []),
        ?assertEqual({ok, 1}, broadcast(Here, 1))
    end),
    await_members(Here, [Member]),
    await_lines(There, Member, [1]).

former_members_get_none(Config) ->
    [Here, There] = cluster(Config, #{membership => #{}}, #{}),
    [Stays, Leaves, Exits] = Members = [member(There, Name) || Name <- [ann, bob, eve]],
    await_members(Here, Members),
    Watcher = watcher(Here),
    ok = shim_ct:freeze_unnoticed(There),
    await_members(Here, []),
    ok = rcall(There, remora_scope, leave, [chat, ?ROOM, Leaves]),
    true = rcall(There, erlang, exit, [Exits, kill]),
    ok = shim_ct:thaw_unnoticed(There),
    await_members(Here, [Stays]),
    await_list(Here, Watcher),
    await_receivers(Here, 1).

stopped_scope_gets_none(Config) ->
    [Here, There] = cluster(Config, #{membership => #{}}, #{}),
    await_members(Here, [member(There, ann)]),
    ok = rcall(There, remora_scope, stop, [chat]),
    await_members(Here, []),
    ?assertEqual({ok, 0}, broadcast(Here, 1)),
    ok = rcall(There, remora_scope, start, [chat]),
    await_members(Here, [member(There, bob)]),
    while_frozen([There], fun() ->
        await_members(Here, []),
        ok = rcall(Here, remora_scope, stop, [chat]),
        ?assertEqual({error, {no_scope, chat}}, broadcast(Here, 2))
    end).

lost_vm_gets_none(Config) ->
    [Here, There] = cluster(Config, #{membership => #{}}, #{}),
    await_members(Here, [member(There, ann)]),
    ok = remora_ct:freeze(There),
    await_members(Here, []),
    ?assertEqual({ok, 1}, broadcast(Here, 1)),
    ok = remora_ct:kill(There),
    await_receivers(Here, 0).

%% As copies, these lines would be 40 MB, which no connection holds.
dead_host_blocks_no_other_sender(Config) ->
    [Here, There] = cluster(Config, #{membership => #{}}, #{}),
    Members = [member(There, Number) || Number <- lists:seq(1, 10)],
    await_members(Here, Members),
    Lines = [{Number, binary:copy(<<0>>, 400)} || Number <- lists:seq(1, 10_000)],
    while_frozen(host(There), fun() ->
        await_members(Here, []),
        Broadcast = fun(Line) -> remora_scope:broadcast(chat, ?ROOM, {line, Line}) end,
        ?assertEqual([{ok, 10}], lists:usort(rcall(Here, lists, map, [Broadcast, Lines]))),
        ?assertEqual(ok, rcall(Here, erlang, send, [hd(Members), direct, [nosuspend]]))
    end),
    await_lines(There, lists:last(Members), Lines).

%% ---- Helpers ----

host(Vm) -> [Vm, #{os_pid => shim_ct:os_pid(Vm)}].

while_frozen(Processes, Test) ->
    lists:foreach(fun remora_ct:freeze/1, Processes),
    try Test()
    after lists:foreach(fun remora_ct:thaw/1, Processes)
    end.

broadcast(Vm, Line) -> rcall(Vm, remora_scope, broadcast, [chat, ?ROOM, {line, Line}]).

await_receivers(Vm, Count) ->
    wait_until(fun() -> rcall(Vm, remora_scope, broadcast, [chat, ?ROOM, probe]) =:= {ok, Count} end,
               ?WAIT).

await_lines(Vm, Member, Lines) ->
    wait_until(fun() -> [Line || {line, Line} <- messages(Vm, Member)] =:= Lines end, ?WAIT).

await_name(Vm, Name, Holder) ->
    wait_until(fun() -> rcall(Vm, remora_scope, whereis, [chat, Name]) =:= Holder end, ?WAIT).

cluster(Config, Options, ScopeOptions) ->
    Vms = patient_cluster:cluster(Config, [Options, Options]),
    [ok = rcall(Vm, remora_scope, start, [chat, ScopeOptions]) || Vm <- Vms],
    Vms.

hear(Vm, Subscribe) -> rcall(Vm, shimnode, hear, [Subscribe]).

member(Vm, Metadata) ->
    Pid = sink(Vm),
    ok = rcall(Vm, remora_scope, join, [chat, ?ROOM, Pid, Metadata]),
    Pid.

members(Vm) ->
    {ok, Members} = rcall(Vm, remora_scope, members, [chat, ?ROOM]),
    maps:from_list(Members).

await_member(Vm, Pid) -> wait_until(fun() -> is_map_key(Pid, members(Vm)) end, ?WAIT).

await_members(Vm, Pids) ->
    wait_until(fun() -> lists:sort(maps:keys(members(Vm))) =:= lists:sort(Pids) end, ?WAIT).

await_list(Vm, Watcher) -> wait_until(fun() -> ask(Vm, Watcher, list) =:= members(Vm) end, ?WAIT).

ask(Vm, Pid, Request) -> rcall(Vm, gen_server, call, [Pid, Request, ?WAIT]).

watcher(Vm) -> rcall(Vm, proc_lib, start, [?MODULE, watch, []]).

watch() ->
    {ok, Ref, Members} = remora_scope:watch(chat, ?ROOM),
    proc_lib:init_ack(self()),
    watch(Ref, maps:from_list(Members)).

watch(Ref, List) ->
    receive
        {remora_scope, Ref, Event} -> watch(Ref, apply_event(Event, List));
        {'$gen_call', From, list} -> gen_server:reply(From, List), watch(Ref, List)
    end.

%% A missed or doubled event fits no clause.
apply_event({joined, Pid, Metadata}, List) when not is_map_key(Pid, List) ->
    List#{Pid => Metadata};
apply_event({updated, Pid, Metadata, Previous}, List) when map_get(Pid, List) =:= Previous ->
    List#{Pid := Metadata};
apply_event({left, Pid, Metadata}, List) when map_get(Pid, List) =:= Metadata ->
    maps:remove(Pid, List).

churner(Vm) -> rcall(Vm, erlang, spawn, [?MODULE, churn, [[sink(Vm) || _ <- lists:seq(1, 5)]]]).

churn(Pids) ->
    [case rand:uniform(3) of
         1 -> remora_scope:leave(chat, ?ROOM, Pid);
         Status -> remora_scope:join(chat, ?ROOM, Pid, Status)
     end || Pid <- Pids],
    receive {'$gen_call', From, stop} -> gen_server:reply(From, ok)
    after 1 -> churn(Pids)
    end.
