%% scope_presence_SUITE: what watchers and broadcasts of a native scope's group see, while nodes
%% stall, restart and part.
-module(scope_presence_SUITE).
-define(NO_NUT, true).
-define(OWN_TESTCASE, true).
-import(patient_cluster, [name/1, companion/1, sink/1, messages/2]).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [watch_reports_each_change, watch_begins_during_churn, watch_outlasts_companions].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].
end_per_testcase(_, _Config) -> patient_cluster:kill_all().

%% ---- Watching ----

watch_reports_each_change(Config) ->
    [Here, There] = cluster(Config, #{}, #{}),
    ?assertEqual({error, {no_scope, other}}, rcall(Here, remora_scope, watch, [other, room])),
    [Ann, Bob] = [member(There, ann), member(Here, bob)],
    await_members(Here, [Ann, Bob]),
    {Watcher, {ok, Ref, Members}} = hear(Here, fun() -> remora_scope:watch(chat, room) end),
    {Subscriber, {ok, _}} = hear(Here, fun() -> remora_scope:subscribe(chat) end),
    ?assertEqual(lists:sort([{Ann, ann}, {Bob, bob}]), lists:sort(Members)),
    Eve = member(There, 1),
    [ok = rcall(There, remora_scope, join, [chat, room, Eve, Status]) || Status <- [1, 1.0]],
    ok = rcall(There, remora_scope, join, [chat, hall, Eve, elsewhere]),
    ok = rcall(There, remora_scope, leave, [chat, room, Eve]),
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

%% ---- Helpers ----

cluster(Config, Options, ScopeOptions) ->
    Vms = patient_cluster:cluster(Config, [Options, Options]),
    [ok = rcall(Vm, remora_scope, start, [chat, ScopeOptions]) || Vm <- Vms],
    Vms.

hear(Vm, Subscribe) -> rcall(Vm, shimnode, hear, [Subscribe]).

member(Vm, Metadata) ->
    Pid = sink(Vm),
    ok = rcall(Vm, remora_scope, join, [chat, room, Pid, Metadata]),
    Pid.

members(Vm) ->
    {ok, Members} = rcall(Vm, remora_scope, members, [chat, room]),
    maps:from_list(Members).

await_member(Vm, Pid) -> wait_until(fun() -> is_map_key(Pid, members(Vm)) end, ?WAIT).

await_members(Vm, Pids) ->
    wait_until(fun() -> lists:sort(maps:keys(members(Vm))) =:= lists:sort(Pids) end, ?WAIT).

await_list(Vm, Watcher) -> wait_until(fun() -> ask(Vm, Watcher, list) =:= members(Vm) end, ?WAIT).

ask(Vm, Pid, Request) -> rcall(Vm, gen_server, call, [Pid, Request, ?WAIT]).

watcher(Vm) -> rcall(Vm, proc_lib, start, [?MODULE, watch, []]).

watch() ->
    {ok, Ref, Members} = remora_scope:watch(chat, room),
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
         1 -> remora_scope:leave(chat, room, Pid);
         Status -> remora_scope:join(chat, room, Pid, Status)
     end || Pid <- Pids],
    receive {'$gen_call', From, stop} -> gen_server:reply(From, ok)
    after 1 -> churn(Pids)
    end.
