%% broadcast_stop_SUITE: the broadcasts that are queued for a hung node when their sender stops,
%% restarts remora or loses the connection.
-module(broadcast_stop_SUITE).
-import(patient_cluster, [cluster/2, sink/1]).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(COUNT, 450). % They exceed the kernel's buffers, which can grow to 36 MiB.
-define(BYTES, 100_000).

cases() ->
    [stop_of_the_vm_waits, sigterm_waits_after_the_companion_has_left,
     stop_of_an_application_leaves_the_queue,
     stop_ignores_later_broadcasts, stops_give_up_once_and_count, empty_queue_delays_no_stop,
     end_of_the_vm_restarts_nothing, queue_outlasts_a_restart, lost_connection_releases_the_senders].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].

end_per_testcase(_, _Config) -> patient_cluster:kill_all().

%% remora belongs to no application, as under a Gleam `main'.
stop_of_the_vm_waits(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Far = fill(Vm, Hung),
    ok = rcall(Vm, init, stop, []),
    resume_later(Vm, Hung),
    await_numbers(Hung, Far, ?COUNT).

%% The companion hands off what this VM leads when it leaves.
sigterm_waits_after_the_companion_has_left(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Companion = move_into_application(Vm),
    Far = fill(Vm, Hung),
    ok = rcall(Vm, gen_event, notify, [erl_signal_server, sigterm]),
    shim_ct:gone(Companion),
    resume_later(Vm, Hung),
    await_numbers(Hung, Far, ?COUNT).

stop_of_an_application_leaves_the_queue(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Companion = move_into_application(Vm),
    Far = fill(Vm, Hung),
    Log = log_to_file(Config, Vm),
    ok = remora_ct:rcall(Vm, application, stop, [job], ?WAIT),
    shim_ct:gone(Companion),
    ?assertEqual(0, logged_count(Log)), % A stop that waited would have given up.
    rcall(Vm, erlang, spawn, [fun() -> _ = remora:stop(), halt() end]),
    resume_later(Vm, Hung),
    await_numbers(Hung, Far, ?COUNT).

%% The sender outlives the applications, and would keep the queue from ever being empty.
stop_ignores_later_broadcasts(Config) ->
    [Vm, Other] = cluster(Config, [#{}, plain]),
    Log = log_to_file(Config, Vm),
    Members = lists:duplicate(20, rcall(Other, erlang, self, [])),
    Flood = fun Flood() ->
                _ = remora_broadcast:send(g, {ok, Members}, <<0:?BYTES/unit:8>>, #{wait => false}),
                Flood()
            end,
    [rcall(Vm, erlang, spawn, [Flood]) || _ <- [1, 2, 3]],
    wait_until(fun() -> rcall(Vm, ets, info, [remora_broadcast_server, size]) > 0 end, ?WAIT),
    ok = rcall(Vm, init, stop, []),
    await_exit(Vm),
    ?assertEqual(0, logged_count(Log)).

%% The sockets have unsent data, which would keep the VM from exiting.
stops_give_up_once_and_count(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Log = log_to_file(Config, Vm),
    _ = fill(Vm, Hung),
    rcall(Vm, erlang, spawn, [fun() -> ok = remora:stop(), init:stop() end]),
    wait_until(fun() -> logged_count(Log) > 0 end, 2 * ?WAIT),
    Count = logged_count(Log),
    await_exit(Vm),
    ?assertEqual(Count, logged_count(Log)).

%% A stop that waited would give up.
empty_queue_delays_no_stop(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Log = log_to_file(Config, Vm),
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    run(Vm, fun() -> send(Far, [1]) end),
    ok = shim_ct:stop(Vm),
    ?assertEqual(undefined, rcall(Vm, erlang, whereis, [remora_broadcast_server])),
    ?assertEqual(0, logged_count(Log)).

%% A restart without kernel fails, and the VM may print that as it exits.
end_of_the_vm_restarts_nothing(Config) ->
    [Vm] = cluster(Config, [#{}]),
    File = remora_ct:tmp_path(atom_to_list(remora_ct:unique("last_words"))),
    rcall(Vm, erlang, spawn, [?MODULE, note_stand_in_after_kernel, [File]]),
    await_exit(Vm),
    Outside = remora_ct:outside(maps:get(release, peer(1, Config)), File),
    ?assertEqual({ok, <<"runs">>}, file:read_file(Outside)).

%% `init' is held between the end of the applications and its killing of all that is left.
note_stand_in_after_kernel(File) ->
    true = group_leader(whereis(init), self()),
    Children = supervisor:which_children(remora_local_sup),
    {_, StandIn, _, _} = lists:keyfind(remora_broadcast_server, 1, Children),
    Controller = whereis(application_controller),
    Monitor = monitor(process, Controller),
    true = erlang:suspend_process(Controller),
    ok = init:stop(),
    {stopping, _} = init:get_status(),
    true = erlang:suspend_process(whereis(init)),
    true = erlang:resume_process(Controller),
    receive {'DOWN', Monitor, _, _, _} -> ok end,
    State = try sys:get_state(StandIn, ?WAIT) of _ -> "runs" catch exit:_ -> "has exited" end,
    ok = file:write_file(File, State, [raw]).

queue_outlasts_a_restart(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Far = fill(Vm, Hung),
    [begin
         Old = rcall(Vm, erlang, whereis, [remora_store]),
         run(Vm, fun() -> exit(whereis(Name), kill) end),
         wait_until(fun() -> not rcall(Vm, erlang, is_process_alive, [Old]) end, ?WAIT),
         Restart(Vm)
     end || {Name, Restart} <- [{remora_local_sup, fun shim_ct:await_up/1},
                                {remora_sup, fun shim_ct:start/1}]],
    remora_ct:thaw(Hung),
    await_numbers(Hung, Far, ?COUNT).

%% One sender is killed while it waits.
lost_connection_releases_the_senders(Config) ->
    [Vm, Hung] = cluster(Config, [#{}, plain]),
    Far = fill(Vm, Hung),
    Large = <<0:(3 bsl 20)/unit:8>>,
    Send = fun(Wait) ->
               lists:usort([remora_broadcast:send(g, {ok, [Far]}, Large, #{wait => Wait})
                            || _ <- lists:seq(1, 25)])
           end,
    [Doomed | Senders] = [rcall(Vm, shimnode, in_background, [fun() -> Send(Wait) end])
                          || Wait <- [true, true, false]],
    Waiting = {current_function, {remora_broadcast_server, await_release, 1}},
    IsWaiting = fun(Pid) -> process_info(Pid, current_function) =:= Waiting end,
    timer:sleep(1_000), % Below the limit, the node would have released them by then.
    wait_until(fun() -> rcall(Vm, lists, all, [IsWaiting, [Doomed | Senders]]) end, ?WAIT),
    rcall(Vm, erlang, exit, [Doomed, kill]),
    remora_ct:kill(Hung),
    [?assertEqual([{ok, 1}], remora_ct:rcall(Vm, shimnode, result, [Pid], ?WAIT))
     || Pid <- Senders].

%% Returns the member when the broadcasts have returned.
fill(Vm, Hung) ->
    Far = sink(Hung),
    remora_ct:freeze(Hung),
    remora_ct:run(Vm, fun() -> send(Far, lists:seq(1, ?COUNT)) end, ?WAIT),
    Far.

send(Member, Numbers) ->
    Data = <<0:?BYTES/unit:8>>,
    Send = fun(N) -> {ok, 1} = remora_broadcast:send(g, {ok, [Member]}, {N, Data}, #{}) end,
    lists:foreach(Send, Numbers).

await_numbers(Vm, Member, Count) ->
    Length = fun() -> rcall(Vm, erlang, process_info, [Member, message_queue_len]) end,
    wait_until(fun() -> Length() =:= {message_queue_len, Count} end, ?WAIT),
    Numbers = fun() -> [N || {N, _} <- element(2, process_info(Member, messages))] end,
    ?assertEqual(lists:seq(1, Count), run(Vm, Numbers)).

%% Without a wait, the VM has discarded its queues within this time.
resume_later(Vm, Hung) ->
    timer:sleep(2_000),
    remora_ct:thaw(Hung),
    await_exit(Vm).

await_exit(Vm) -> wait_until(fun() -> not remora_ct:alive(Vm) end, ?WAIT).

%% Returns the new companion's process.
move_into_application(Vm) ->
    ok = shim_ct:stop(Vm),
    Options = #{binary => {at, shim_ct:program(Vm)}},
    ok = rcall(Vm, application, load, [{application, job, [{mod, {?MODULE, Options}}]}]),
    ok = remora_ct:rcall(Vm, application, start, [job], ?WAIT),
    #{os_pid => shim_ct:os_pid(Vm)}.

start(normal, Options) -> remora:start_link(Options).

stop(_State) -> ok.

log_to_file(Config, Vm) ->
    File = remora_ct:tmp_path(atom_to_list(remora_ct:unique("stop_log"))),
    Handler = #{config => #{file => File, filesync_repeat_interval => 100}},
    ok = rcall(Vm, logger, add_handler, [?MODULE, logger_std_h, Handler]),
    remora_ct:outside(maps:get(release, peer(1, Config)), File).

logged_count(Log) ->
    {ok, Text} = file:read_file(Log),
    Pattern = "(\\d+) broadcast.*remora stopped",
    case re:run(Text, Pattern, [global, {capture, all_but_first, list}]) of
        {match, Counts} -> lists:sum([list_to_integer(Count) || [Count] <- Counts]);
        nomatch -> 0
    end.
