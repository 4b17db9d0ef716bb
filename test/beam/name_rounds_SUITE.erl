%% name_rounds_SUITE: writes of global names that share lock rounds, beside a plain OTP node.
-module(name_rounds_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(RESOLVE, fun global:random_exit_name/3).

cases() ->
    [slow_member_fails_no_name, hung_member_is_named_once, parts_follow_the_speed,
     busy_lock_fails_no_name, idle_lock_times_out,
     round_checks_each_write, lookup_sees_the_earlier_writes,
     slow_round_frees_the_lock, ended_owner_leaves_no_name,
     exception_spares_the_registrar].

peers() -> shim_ct:peers(?MODULE, 2).

init_per_testcase(_, Config) ->
    [Vm, _Plain] = Vms = remora_ct:peers(Config),
    {ok, _} = shim_ct:start(Vm),
    shim_ct:await_global(Vms),
    ok = rcall(Vm, remora_state, set_newcomers, [[]]), % Otherwise each write has its own step.
    Config.

end_per_testcase(_, Config) ->
    [Vm, Plain] = Vms = remora_ct:peers(Config),
    ok = remora_ct:thaw(Plain),
    ok = rcall(Plain, sys, remove, [global_name_server, ?MODULE]),
    [rcall(Each, shimnode, forget, []) || Each <- Vms],
    shim_ct:stop(Vm),
    shim_ct:apart(Config).

%% Together the names take longer than a call may, and than a member may be silent.
slow_member_fails_no_name(Config) ->
    [Vm, Plain] = remora_ct:peers(Config),
    _ = watch(Plain, 85),
    Pairs = pairs(Vm, 64),
    ?assertEqual([ok], lists:usort(register_many(Vm, Pairs))),
    ?assertEqual(Pairs, holders(Plain, Pairs)).

%% If each part waited for the member, this would take longer than the test may.
hung_member_is_named_once(Config) ->
    [Vm, #{node := Node} = Plain] = remora_ct:peers(Config),
    [{Name, Pid} | Pairs] = pairs(Vm, 1_000),
    ok = rcall(Vm, remora_registry, register, [Name, Pid, random_exit, ?WAIT]),
    ok = remora_ct:freeze(Plain),
    Answers = rcall(Vm, remora_registry, register_many, [Pairs, 10 * ?WAIT]),
    ?assertEqual([{error, {member_timeout, Node}} || _ <- Pairs], Answers).

%% The plain node keeps the lock and registers names, until the VM's first part has timed out.
busy_lock_fails_no_name(Config) ->
    [Vm, Plain] = remora_ct:peers(Config),
    Pairs = pairs(Vm, 20),
    Locker = run(Plain, fun() -> spawn(fun keep_registering/0) end),
    wait_until(fun() -> rcall(Vm, global, whereis_name, [{other, 1}]) =:= Locker end, ?WAIT),
    Trace = fun() -> erlang:trace(whereis(remora_store), true, ['receive']) end,
    {Tracer, 1} = rcall(Vm, shimnode, hear, [Trace]),
    Register = fun() -> remora_registry:register_many(Pairs) end,
    Caller = rcall(Vm, shimnode, in_background, [Register]),
    TimedOut = fun() -> [Write || {_, _, _, {_, {timed_out, Write}}} <- shimnode:heard(Tracer)] end,
    wait_until(fun() -> run(Vm, TimedOut) =/= [] end, ?WAIT),
    ok = rcall(Vm, shimnode, kill, [[Tracer]]),
    rcall(Plain, erlang, send, [Locker, unlock]),
    Answers = remora_ct:run(Vm, fun() -> shimnode:result(Caller) end, ?WAIT),
    ?assertEqual([ok || _ <- Pairs], Answers),
    ?assertEqual(Pairs, holders(Plain, Pairs)),
    ok = rcall(Plain, shimnode, kill, [[Locker]]).

keep_registering() ->
    true = global:set_lock({global, self()}),
    keep_registering(1).

keep_registering(N) ->
    _ = gen_server:multi_call(global_name_server, {register, {other, N}, self(), ?RESOLVE}),
    receive
        unlock ->
            true = global:del_lock({global, self()}),
            keep_writing()
    after 20 ->
        keep_registering(N + 1)
    end.

%% A hidden companion's VM may sleep for longer than a part's time before it sees the free lock.
keep_writing() ->
    yes = global:register_name(make_ref(), spawn_link(timer, sleep, [infinity])),
    timer:sleep(200),
    keep_writing().

idle_lock_times_out(Config) ->
    [Vm, Plain] = remora_ct:peers(Config),
    Pairs = pairs(Vm, 1_000),
    Locker = shim_ct:lock_global(Plain),
    ?assertEqual([{error, timeout} || _ <- Pairs], register_many(Vm, Pairs)),
    ok = rcall(Plain, shimnode, kill, [[Locker]]).

parts_follow_the_speed(Config) ->
    Next = fun(Size, Granted, Ms) ->
               Arguments = [Size, Granted, 1_000 * Ms, 5_000],
               rcall(peer(1, Config), remora_name_parts, next_size, Arguments)
           end,
    ?assertEqual(500, Next(1_000, 1_000, 1_000)),
    ?assertEqual(64, Next(16, 16, 1)),
    ?assertEqual(4_096, Next(4_096, 4_096, 1)),
    ?assertEqual(16, Next(64, 64, 4_000)),
    %% Refusals are fast, however slow the members are.
    ?assertEqual(64, Next(64, 0, 1)),
    ?assertEqual(50, Next(1_000, 1, 10)).

round_checks_each_write(Config) ->
    [Vm, Plain] = remora_ct:peers(Config),
    [{_, A}, {_, B}, {_, C}] = pairs(Vm, 3),
    Watcher = watch(Plain, 0),
    Past = rcall(Vm, remora_time, deadline, [0]),
    {Writes, Expected} = lists:unzip(
        [{{{register, x, A, ?RESOLVE}, [], infinity}, yes},
         {{{register, x, B, ?RESOLVE}, [], infinity}, {no, {taken, A}}},
         {{{register, y, A, ?RESOLVE}, [], infinity}, {no, named}},
         {{{register, y, C, ?RESOLVE}, [], Past}, expired},
         {{{unregister, x}, [{B, any}], infinity}, {no, {taken, A}}},
         {{{unregister, x}, [{A, any}], infinity}, ok},
         {{{register, y, A, ?RESOLVE}, [], infinity}, yes},
         {{{register, x, B, ?RESOLVE}, [], infinity}, yes},
         {{{re_register, x, C, ?RESOLVE}, [{A, any}], infinity}, {no, {taken, B}}},
         {{{re_register, x, C, ?RESOLVE}, [{B, any}], infinity}, yes}]),
    ?assertEqual(Expected, write_together(Vm, Writes)),
    [?assertEqual([{x, C}, {y, A}], holders(Each, [{x, C}, {y, A}])) || Each <- [Vm, Plain]],
    %% Only a VM that stalls after each of the five changes would need a round for each.
    ?assert(length(rounds(Plain, Watcher)) < 5).

%% The name server of the old holder is still busy with the first write when the third is checked.
lookup_sees_the_earlier_writes(Config) ->
    [Vm, Plain] = remora_ct:peers(Config),
    [{_, A}, {_, B}] = pairs(Vm, 2),
    [{_, Old}] = pairs(Plain, 1),
    yes = rcall(Plain, global, register_name, [x, Old]),
    _ = watch(Plain, 50),
    Until = rcall(Vm, remora_time, deadline, [?WAIT]),
    ok = rcall(Vm, remora_state, set_names_in_doubt_until, [Until]),
    [First, Third] = registrations([{y, A}, {x, B}]),
    Writes = [First, {{unregister, x}, any, infinity}, Third],
    ?assertEqual([yes, ok, yes], write_together(Vm, Writes)).

slow_round_frees_the_lock(Config) ->
    [Vm, Plain] = remora_ct:peers(Config),
    Watcher = watch(Plain, 10),
    ?assertEqual([yes], lists:usort(write_together(Vm, registrations(pairs(Vm, 48))))),
    Rounds = rounds(Plain, Watcher),
    ?assertEqual(48, lists:sum(Rounds)),
    ?assert(lists:max(Rounds) =< 16).

ended_owner_leaves_no_name(Config) ->
    [Vm, Plain] = Vms = remora_ct:peers(Config),
    Pairs = pairs(Vm, 40),
    Watcher = watch(Plain, 0),
    Locker = shim_ct:lock_global(Plain),
    {Owner, Writer} = rcall(Vm, shimnode, hear, [fun() -> submit(registrations(Pairs)) end]),
    ok = rcall(Vm, shimnode, kill, [[Owner]]),
    ok = rcall(Plain, shimnode, kill, [[Locker]]),
    wait_until(fun() -> not rcall(Vm, erlang, is_process_alive, [Writer]) end, ?WAIT),
    ?assertNotEqual([], rounds(Plain, Watcher)),
    [?assertEqual([], rcall(Each, global, registered_names, [])) || Each <- Vms].

%% Only the check under the lock reaches the malformed second write.
exception_spares_the_registrar(Config) ->
    Vm = peer(1, Config),
    [{Name, Pid}, {Other, OtherPid}] = pairs(Vm, 2),
    Writes = registrations([{Name, Pid}]) ++ [{{unregister, Name}, malformed, infinity}],
    Reason = run(Vm, fun() ->
        _ = process_flag(trap_exit, true),
        Writer = submit(Writes),
        receive {'EXIT', Writer, Why} -> Why end
    end),
    ?assertMatch({badarg, _}, Reason),
    ?assertEqual(yes, rcall(Vm, global, register_name, [Other, OtherPid])).

%% ---- Helpers ------------------------------------------------------------------------------------

pairs(Vm, Count) -> lists:enumerate(rcall(Vm, shimnode, spawn_idle, [Count])).

registrations(Pairs) -> [{{register, Name, Pid, ?RESOLVE}, [], infinity} || {Name, Pid} <- Pairs].

register_many(Vm, Pairs) ->
    remora_ct:run(Vm, fun() -> remora_registry:register_many(Pairs) end, ?WAIT).

holders(Vm, Pairs) ->
    run(Vm, fun() -> [{Name, global:whereis_name(Name)} || {Name, _} <- Pairs] end).

%% A new writer finds all of them waiting.
submit(Writes) ->
    Writer = remora_global_writer:start_link(),
    true = erlang:suspend_process(Writer),
    [ok = remora_global_writer:submit(Writer, Id, Request, Meant, Deadline)
     || {Id, {Request, Meant, Deadline}} <- lists:enumerate(Writes)],
    true = erlang:resume_process(Writer),
    Writer.

write_together(Vm, Writes) ->
    Write = fun() ->
                _ = submit(Writes),
                [receive {remora_global_writer, Id, Answer} -> Answer end
                 || Id <- lists:seq(1, length(Writes))]
            end,
    remora_ct:run(Vm, Write, ?WAIT).

%% The name server reports its changes and unlocks, and takes DelayMs longer for each registration.
watch(Vm, DelayMs) ->
    Observe = fun(Watcher, {in, {'$gen_call', _, {register, _, _, _}}}, _) ->
                      timer:sleep(DelayMs),
                      report(Watcher, $c);
                 (Watcher, {in, {'$gen_call', _, {unregister, _}}}, _) -> report(Watcher, $c);
                 (Watcher, {in, {'$gen_call', _, {del_lock, _}}}, _) -> report(Watcher, $\s);
                 (Watcher, _, _) -> Watcher
              end,
    Install = fun() -> sys:install(global_name_server, {?MODULE, Observe, self()}) end,
    {Watcher, ok} = rcall(Vm, shimnode, hear, [Install]),
    Watcher.

report(Watcher, Event) ->
    Watcher ! Event,
    Watcher.

%% The number of changes in each round.
rounds(Vm, Watcher) ->
    [length(Round) || Round <- string:lexemes(rcall(Vm, shimnode, heard, [Watcher]), " ")].
