%% shim_many_SUITE: 256 processes of a VM that ask its companion at the same time, and share messages for it (remora_line).
%% Each gets its own answer, in its order, and what it asks for is done once; whatever happens to the companion, to the
%% connection, or to the process that gathers, each gets an answer or an error within its time.
%%
%% A ledger on another VM writes down what was done for whom.
-module(shim_many_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(CALLERS, 256).

cases() -> [as_if_alone, all_kinds_at_once, sizes, late_answers, companion_is_killed, companion_is_frozen, connection_is_cut,
            gatherer_is_killed, callers_are_killed, alone_again,
            runner_over_there, runner_is_killed, runner_is_stopped, one_who_hangs].

peers() -> [pg_peer(), pg_peer(), pg_peer()].
pg_peer() -> maps:merge(#{otp_args => ["-kernel", "start_pg", "true"]}, shim_ct:peer_opts(?MODULE)).

init_per_testcase(Case, Config) ->
    connect(vm(Config), there(Config)),
    {ok, _} = shim_ct:start(vm(Config), #{restart_intensity => {100, 1}, call_timeout => timeout(Case)}),
    ok = rcall(there(Config), ?MODULE, open_ledger, []),
    [{timeout, timeout(Case)} | Config].

%% Of each call: longer than a busy machine takes, but where somebody waits in vain.
timeout(companion_is_frozen) -> 2_000;
timeout(_) -> 10_000.

end_per_testcase(_, Config) ->
    shim_ct:stop(vm(Config)),
    ok = rcall(there(Config), ?MODULE, close_ledger, []),
    [rcall(P, shimnode, forget, []) || P <- remora_ct:peers(Config)],
    ok.

vm(Config) -> peer(1, Config).
there(Config) -> peer(2, Config).

%% ---- cases -----------------------------------------------------------------------------------------------------------

%% With nothing in the way all is done, once, and in the order of each.
as_if_alone(Config) ->
    Callers = callers(Config),
    grows(Config, 20 * ?CALLERS),
    await_sharing(Config),
    {Done, Failed} = ended(Config, Callers),
    ?assertEqual([], Failed),
    ?assertEqual(length(Done), rcall(there(Config), ?MODULE, entries, [])).

%% What one process is answered does not depend on who else asks: each kind of request has answers that only its caller can
%% get.
all_kinds_at_once(Config) ->
    #{node := There} = there(Config),
    Results = run(vm(Config), fun() -> at_once(?CALLERS, fun(N) -> [kinds(There, {N, Round}) || Round <- lists:seq(1, 10)] end) end),
    ?assertEqual([], [R || R <- lists:append(Results), R =/= ok]).

kinds(There, Mine) ->
    Self = self(),
    Wanted = [{ok, Mine}, ok, {ok, Self}, {ok, Self}, ok, {error, not_found}, ok, {ok, [Self]}, ok, {ok, []}, {error, {raised, throw, Mine}}],
    case [remora_rpc:call(There, ?MODULE, same, [Mine]),
          remora_registry:register(Mine, Self), remora_registry:whereis(Mine), remora_registry:whereis_fresh(Mine),
          remora_registry:unregister(Mine), remora_registry:whereis_fresh(Mine),
          remora_groups:join(Mine, Self), remora_groups:members(Mine), remora_groups:leave(Mine, Self), remora_groups:members(Mine),
          remora_rpc:call(There, erlang, throw, [Mine])] of
        Wanted -> ok;
        Other -> {Mine, Other}
    end.

same(Term) -> Term.

%% Small ones share messages, and large ones go by themselves: at the limit, around it, and far beyond.
sizes(Config) ->
    #{node := There} = there(Config),
    Sizes = [0, 1, 15_000, 16_000, 16_300, 16_384, 16_500, 70_000, 1 bsl 20],
    Wrong = run(vm(Config), fun() ->
        lists:append(at_once(64, fun(N) ->
            [{N, Size} || Size <- Sizes, Data <- [binary:copy(<<N>>, Size)], remora_rpc:call(There, ?MODULE, same, [Data], 30_000) =/= {ok, Data}]
        end))
    end),
    ?assertEqual([], Wrong).

%% Who waits long keeps nobody; who gives up gets no answer later, and its next call gets its own.
late_answers(Config) ->
    #{node := There} = there(Config),
    Left = run(vm(Config), fun() ->
        Slow = [shimnode:in_background(fun() -> remora_rpc:call(There, timer, sleep, [1_500]) end) || _ <- lists:seq(1, 64)],
        Quick = at_once(64, fun(N) ->
            [{error, timeout} = remora_rpc:call(There, timer, sleep, [400], 50) || _ <- [1, 2]],
            [{ok, {N, I}} = remora_rpc:call(There, ?MODULE, same, [{N, I}]) || I <- lists:seq(1, 50)],
            receive after 500 -> ok end,
            {messages, Messages} = process_info(self(), messages),
            [M || M <- Messages, element(1, M) =/= result] % that one asks for what is said here
        end),
        [{ok, ok}] = lists:usort([shimnode:result(P) || P <- Slow]),
        lists:append(Quick)
    end),
    ?assertEqual([], Left).

companion_is_killed(Config) ->
    Vm = vm(Config),
    through(Config, [{badrpc, companion_down}], fun() ->
        shim_ct:gone(shim_ct:kill_companion(Vm)),
        shim_ct:await_up(Vm)
    end).

companion_is_frozen(Config) ->
    Companion = #{os_pid => shim_ct:os_pid(vm(Config))},
    through(Config, [timeout], fun() ->
        ok = remora_ct:freeze(Companion),
        receive after 3_000 -> ok end,
        ok = remora_ct:thaw(Companion)
    end).

connection_is_cut(Config) ->
    Vm = vm(Config),
    through(Config, [{badrpc, companion_down}], fun() ->
        shim_ct:reconnect(Vm, #{node => rcall(Vm, remora_state, companion, [])})
    end).

gatherer_is_killed(Config) ->
    Vm = vm(Config),
    through(Config, [{badrpc, companion_down}], fun() ->
        Epoch = rcall(Vm, remora_state, epoch, []),
        {_, Line} = rcall(Vm, remora_state, line, []),
        ok = rcall(Vm, shimnode, kill, [[Line]]),
        wait_until(fun() -> rcall(Vm, remora_state, is_up, []) andalso rcall(Vm, remora_state, epoch, []) > Epoch end, 10_000)
    end).

%% Nobody else notices, also when one of them was asking by itself.
callers_are_killed(Config) ->
    Vm = vm(Config),
    Doomed = callers(Config),
    Callers = callers(Config),
    grows(Config, 1_000),
    ok = rcall(Vm, shimnode, kill, [Doomed]),
    grows(Config, 1_000),
    ?assertMatch({_, []}, ended(Config, Callers)),
    {Ms, _} = elapsed(fun() -> wait_until(fun() -> rcall(Vm, ?MODULE, may_be_alone, []) end, 5_000) end),
    ct:pal("who asks alone may do so again after ~b ms", [Ms]).

may_be_alone() ->
    {ok, _} = remora:status(),
    case remora_line:alone() of
        no -> false;
        Turn -> remora_line:not_alone(Turn) =:= ok
    end.

%% After the crowd a process that is alone asks by itself again.
alone_again(Config) ->
    Vm = vm(Config),
    Callers = callers(Config),
    grows(Config, 1_000),
    await_sharing(Config),
    _ = ended(Config, Callers),
    wait_until(fun() -> rcall(Vm, ?MODULE, may_be_alone, []) end, 5_000),
    ?assertNot(rcall(Vm, remora_state, shared, [])).

%% A VM with the package takes many calls in one message, and returns what has ended together: nobody can tell.
runner_over_there(Config) ->
    {Vm, There} = {vm(Config), there(Config)},
    shim_ct:with(There, #{}, fun() ->
        await_runner(Config),
        as_if_alone(Config),
        all_kinds_at_once(Config),
        sizes(Config),
        late_answers(Config),
        %% What is printed goes where the ordinary way takes it, and whoever sends nonsense gets no further.
        Leaders = run(Vm, fun() -> at_once(64, fun(_) -> remora_rpc:call(maps:get(node, There), erlang, group_leader, []) end) end),
        ?assertEqual([{ok, rcall(Vm, erlang, group_leader, [])}], lists:usort(Leaders)),
        Runner = rcall(There, erlang, whereis, [remora_runner]),
        run(Vm, fun() ->
            [Runner ! M || M <- [x, {'$gen_call', {self(), x}, {calls, self(), [x | y]}}, {'$gen_call', {self(), x}, {calls, self(), [x, {1, 2, 3, 4}]}},
                                 {'$gen_call', {self(), x}, {calls, x, []}}, {'$gen_call', {self(), x}, x}, {'DOWN', make_ref(), process, self(), x}]]
        end),
        ?assertEqual({error, unknown_request}, rcall(There, gen_server, call, [remora_runner, last])),
        ?assertEqual(Runner, rcall(There, erlang, whereis, [remora_runner]))
    end).

%% The first call to a VM asks whether it has one.
await_runner(Config) ->
    #{node := Node, os_pid := _} = there(Config),
    wait_until(fun() ->
        Parents = run(vm(Config), fun() -> at_once(64, fun(_) -> remora_rpc:call(Node, ?MODULE, runs_in, []) end) end),
        lists:member({ok, remora_runner}, Parents)
    end, 20_000).

runs_in() ->
    case process_info(self(), initial_call) of
        {_, {remora_runner, run, 5}} -> remora_runner;
        _ -> erpc
    end.

runner_is_killed(Config) ->
    {Vm, There} = {vm(Config), there(Config)},
    shim_ct:with(There, #{restart_intensity => {100, 1}}, fun() ->
        await_runner(Config),
        #{node := Node} = There,
        Slow = run(Vm, fun() -> [shimnode:in_background(fun() -> remora_rpc:call(Node, timer, sleep, [5_000]) end) || _ <- lists:seq(1, 64)] end),
        wait_until(fun() -> rcall(There, ?MODULE, running, []) >= 60 end, 5_000), % the first ones went by themselves
        ok = rcall(There, shimnode, kill, [[rcall(There, erlang, whereis, [remora_runner])]]),
        Results = run(Vm, fun() -> [shimnode:result(P) || P <- Slow] end),
        ?assertEqual([{error, {badrpc, {signal, killed}}}], lists:usort(Results) -- [{ok, ok}]),
        as_if_alone(Config)
    end).

%% remora is stopped over there, and not the VM: what runs goes on, and is answered.
runner_is_stopped(Config) ->
    {Vm, #{node := Node} = There} = {vm(Config), there(Config)},
    {ok, _} = shim_ct:start(There),
    await_runner(Config),
    Slow = run(Vm, fun() -> [shimnode:in_background(fun() -> remora_rpc:call(Node, timer, sleep, [5_000]) end) || _ <- lists:seq(1, 64)] end),
    wait_until(fun() -> rcall(There, ?MODULE, running, []) >= 60 end, 5_000),
    shim_ct:stop(There),
    ?assertEqual([{ok, ok}], lists:usort(run(Vm, fun() -> [shimnode:result(P) || P <- Slow] end))).

%% Who asks for much, and reads nothing, keeps no other node waiting.
one_who_hangs(Config) ->
    {Vm, #{node := Node} = There, Hung} = {vm(Config), there(Config), peer(3, Config)},
    shim_ct:with(There, #{}, fun() ->
        await_runner(Config),
        run(Hung, fun() ->
            pong = net_adm:ping(Node),
            Calls = [{I, binary, copy, [<<0:80_000>>, 800]} || I <- lists:seq(1, 8)], % 8 MB each, made at once
            {remora_runner, Node} ! {'$gen_call', {self(), calls}, {calls, group_leader(), Calls}}
        end),
        ok = remora_ct:freeze(Hung),
        try
            Runs = fun() -> at_once(64, fun(_) -> remora_rpc:call(Node, ?MODULE, runs_in, []) end) end,
            [begin
                 Answers = run(Vm, Runs),
                 ?assertEqual([], Answers -- [{ok, W} || _ <- Answers, W <- [remora_runner, erpc]]),
                 ?assert(lists:member({ok, remora_runner}, Answers))
             end || _ <- lists:seq(1, 5)]
        after remora_ct:thaw(Hung)
        end
    end).

running() -> length([P || P <- processes(), {_, {remora_runner, run, 5}} <- [process_info(P, initial_call)]]).

%% ---- callers, and what they were told --------------------------------------------------------------------------------

%% Something happens while all ask: each call ends within its time with an answer, or with one of these errors; there are
%% some of them, and afterwards all goes on.
through(Config, Errors, Happens) ->
    Callers = callers(Config),
    grows(Config, 4 * ?CALLERS),
    %% The callers share their messages, so all of them can be between two calls at one moment.
    Held = rcall(there(Config), ?MODULE, hold_a_call, []),
    Happens(),
    release = rcall(there(Config), erlang, send, [Held, release]),
    grows(Config, 4 * ?CALLERS),
    {_, Failed} = ended(Config, Callers),
    ct:pal("~p", [maps:from_list([{E, length([x || F <- Failed, F =:= E])} || E <- lists:usort(Failed)])]),
    ?assertEqual(Errors, lists:usort(Failed)).

grows(Config, By) ->
    Entries = fun() -> rcall(there(Config), ?MODULE, entries, []) end,
    Until = Entries() + By,
    wait_until(fun() -> Entries() >= Until end, 30_000).

%% The callers must still run: they stop one by one, and the last of them is alone.
await_sharing(Config) -> wait_until(fun() -> rcall(vm(Config), remora_state, shared, []) end, 30_000).

callers(Config) -> rcall(vm(Config), ?MODULE, start_callers, [maps:get(node, there(Config))]).

start_callers(There) -> [spawn(?MODULE, caller, [There, 1, [], 0]) || _ <- lists:seq(1, ?CALLERS)].

%% Writes its next number into the ledger, until it is asked what it was told.
caller(There, N, Told, Longest) ->
    receive
        {told, From, Ref} -> From ! {Ref, Told, Longest}
    after 0 ->
        Start = erlang:monotonic_time(millisecond),
        Result = remora_rpc:call(There, ?MODULE, enter, [self(), N]),
        Ms = erlang:monotonic_time(millisecond) - Start,
        Result =:= {error, {badrpc, companion_down}} andalso receive after 5 -> ok end,
        caller(There, N + 1, [{N, Result} | Told], max(Longest, Ms))
    end.

told(Callers) ->
    [begin
         Ref = monitor(process, Pid),
         Pid ! {told, self(), Ref},
         receive
             {Ref, Told, Longest} -> demonitor(Ref, [flush]), {Pid, Told, Longest};
             {'DOWN', Ref, process, Pid, Why} -> error({died, Why})
         end
     end || Pid <- Callers].

%% {Done, Errors}: the ledger has each of the first once, in the caller's order, and none of the others twice.
ended(Config, Callers) ->
    Told = run(vm(Config), fun() -> told(Callers) end),
    Ledger = rcall(there(Config), ?MODULE, ledger, []),
    [begin
         Entered = maps:get(Pid, Ledger, []),
         Done = [N || {N, {ok, N}} <- lists:reverse(Answers)],
         ?assertEqual({Pid, []}, {Pid, Entered -- lists:usort(Entered)}),
         ?assertEqual({Pid, Done}, {Pid, [N || N <- Entered, lists:member(N, Done)]})
     end || {Pid, Answers, _} <- Told],
    Longest = lists:max([Ms || {_, _, Ms} <- Told]),
    ct:pal("the longest call took ~b ms", [Longest]),
    ?assert(Longest < 3 * proplists:get_value(timeout, Config)),
    All = [Result || {_, Answers, _} <- Told, {_, Result} <- Answers],
    {[N || {ok, N} <- All], [Why || {error, Why} <- All]}.

%% Runs Do(1) to Do(Count), each in a process of its own.
at_once(Count, Do) ->
    Pids = [shimnode:in_background(fun() -> Do(N) end) || N <- lists:seq(1, Count)],
    [shimnode:result(Pid) || Pid <- Pids].

%% ---- the ledger, on the other VM -------------------------------------------------------------------------------------

open_ledger() ->
    Self = self(),
    Pid = spawn(fun() ->
        ledger = ets:new(ledger, [named_table, public, ordered_set]),
        Self ! {self(), open},
        receive close -> ok end
    end),
    true = register(ledger, Pid),
    receive {Pid, open} -> ok end.

close_ledger() ->
    Ref = monitor(process, ledger),
    ledger ! close,
    receive {'DOWN', Ref, _, _, _} -> ok end.

enter(Pid, N) ->
    true = ets:insert(ledger, {{erlang:unique_integer([monotonic]), Pid, N}}),
    case ets:take(ledger, hold) of
        [{hold, Asker}] -> Asker ! {held, self()}, receive release -> N end;
        [] -> N
    end.

%% Returns the process of the next call, which waits for the message `release'.
hold_a_call() ->
    true = ets:insert(ledger, {hold, self()}),
    receive {held, Pid} -> Pid end.

entries() -> ets:info(ledger, size).

ledger() -> maps:map(fun(_, Ns) -> lists:reverse(Ns) end,
                     ets:foldl(fun({{_, Pid, N}}, All) -> maps:update_with(Pid, fun(Ns) -> [N | Ns] end, [N], All) end, #{}, ledger)).
