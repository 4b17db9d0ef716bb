%% scope_fence_SUITE: names of native scopes that are won by an election, among three VMs with a companion each that votes. A
%% ledger on a fourth node is the judge: whoever asks after another one has its `yes' gets a greater token, whatever dies or
%% hangs meanwhile.
-module(scope_fence_SUITE).
-define(OWN_TESTCASE, true).
-define(MIXED, true).
-include("suite.hrl").

-define(SCOPE, devices).
-define(NAME_LEASE, 2_000). % a VM on a busy machine stands still for a second now and then

cases() -> [one_yes, tokens_grow, many, beside_other_modes, nobody_without_a_majority, companion_is_killed, vm_hangs, keeper_is_killed,
            ended_while_it_waits, renewal_spares_an_unregister, abandoned_put_is_withdrawn, drained,
            election_is_restarted, cluster_is_full, history].

peers() -> [shim_ct:peer_opts(?MODULE) || _ <- [1, 2, 3, 4]].

init_per_testcase(Case, Config) ->
    With = [{unique, lists:concat([Case, "_", erlang:unique_integer([positive])])} | Config],
    [connect(hd(vms(With)), P) || P <- remora_ct:peers(With), P =/= hd(vms(With))],
    [start(With, Vm) || Vm <- vms(With)],
    wait_until(fun() -> lists:all(fun(Vm) -> is_led(Vm) andalso followers(Vm) =:= 2 end, vms(With)) end, 20_000),
    With.

end_per_testcase(_, Config) ->
    [shim_ct:stop(Vm) || Vm <- vms(Config)],
    [rcall(P, shimnode, forget, []) || P <- remora_ct:peers(Config)],
    [rcall(Vm, file, del_dir_r, [folder(Config)]) || Vm <- vms(Config)],
    shim_ct:apart(Config).

vms(Config) -> lists:sublist(remora_ct:peers(Config), 3).

start(Config, #{node := Node} = Vm) ->
    ok = rcall(Vm, filelib, ensure_path, [filename:join(folder(Config), Node)]),
    {ok, _} = shim_ct:start(Vm, #{election => election(Config, Vm)}),
    ok = rcall(Vm, remora_scope, start, [?SCOPE]).

election(Config, #{node := Node}) ->
    #{voters => [binary:replace(atom_to_binary(N), <<"@">>, <<"_remora@">>) || #{node := N} <- vms(Config)],
      state_dir => filename:join(folder(Config), Node), name_lease => ?NAME_LEASE}.

folder(Config) -> remora_ct:tmp_path("scope_fence_" ++ proplists:get_value(unique, Config)).

is_led(Vm) -> is_ok(rcall(Vm, remora_election, current_leader, [])).
is_ok(Answer) -> element(1, Answer) =:= ok.
followers(Vm) ->
    {ok, {ok, #{followers := Count}}} = rcall(Vm, remora_door, call, [{scopes, {status, ?SCOPE}}]),
    Count.

idle(Vm) -> hd(rcall(Vm, shimnode, spawn_idle, [1])).
fence(Vm, Key, Pid) -> fence(Vm, Key, Pid, 10_000).
fence(Vm, Key, Pid, Ms) -> rcall(Vm, remora_scope, register, [?SCOPE, Key, Pid, [], #{mode => fenced, timeout => Ms}]).
found(Vm, Key) -> rcall(Vm, remora_scope, whereis, [?SCOPE, Key]).
token(Vm, Key) -> rcall(Vm, remora_scope, token, [?SCOPE, Key]).
everywhere(Config, Key, Wanted) ->
    [wait_until(fun() -> found(Vm, Key) =:= Wanted end, 10_000) || Vm <- vms(Config)].

%% ---- cases ------------------------------------------------------------------------------------------------------------

%% The unregister waits in the store's mailbox ahead of the renewal, whose sender has still seen the entry.
renewal_spares_an_unregister(Config) ->
    [Vm | _] = vms(Config),
    {ok, Token} = fence(Vm, key, idle(Vm)),
    Store = rcall(Vm, erlang, whereis, [remora_store]),
    ok = rcall(Vm, sys, suspend, [Store]),
    Unregister = rcall(Vm, shimnode, in_background, [fun() -> remora_scope:unregister(?SCOPE, key) end]),
    await_writes(Vm, Store, 1),
    ok = run(Vm, fun() ->
        Fences = whereis(remora_fences),
        [begin
             _ = sys:replace_state(Store, fun(State) -> ets:insert(remora_services, {{held, Name, Fences}, Token + 1}), State end),
             Fences ! {remora_election, Ref, {held, Name, Fences, Token + 1}}
         end || {{leader, Name}, Ref, Pid} <- ets:tab2list(remora_subscriptions), Pid =:= Fences],
        ok
    end),
    await_writes(Vm, Store, 2),
    ok = rcall(Vm, sys, resume, [Store]),
    ?assertEqual(ok, rcall(Vm, shimnode, result, [Unregister])),
    _ = rcall(Vm, sys, get_state, [remora_fences]),
    ?assertEqual(undefined, found(Vm, key)),
    everywhere(Config, key, undefined).

await_writes(Vm, Store, Count) ->
    wait_until(fun() ->
                   {messages, Messages} = rcall(Vm, erlang, process_info, [Store, messages]),
                   length([Write || {'$gen_call', _, {write, Write, _}} <- Messages]) >= Count
               end, 5_000).

%% The election is won, and then the companion hangs with the put unread until the caller has given up.
abandoned_put_is_withdrawn(Config) ->
    [Vm | _] = vms(Config),
    Pid = idle(Vm),
    {ok, _} = fence(Vm, earlier, idle(Vm)), % A new leader grants nothing for one lease.
    Companion = #{os_pid => shim_ct:os_pid(Vm)},
    Stop = "kill -STOP " ++ integer_to_list(map_get(os_pid, Companion)),
    %% The store passes the put on only after this, and the signal takes a moment.
    Pause = fun(_, {in, {'$gen_call', _, {write, {put, _, name, key, _, _, _}, _}}}, _) ->
                    os:cmd(Stop),
                    timer:sleep(50),
                    done;
               (State, _, _) -> State
            end,
    ok = rcall(Vm, sys, install, [remora_store, {Pause, none}]),
    try
        ?assertEqual({error, timeout}, fence(Vm, key, Pid, 4_000)),
        wait_until(fun() -> store_state:read(Vm, log, claims) =:= {ok, #{}} end, 10_000)
    after remora_ct:thaw(Companion)
    end,
    ok = rcall(Vm, remora_store, flush, [10_000]),
    ?assertEqual(undefined, found(Vm, key)),
    everywhere(Config, key, undefined).

one_yes(Config) ->
    [begin
         Asked = [{Vm, idle(Vm)} || Vm <- vms(Config)],
         Answers = remora_ct:pmap(fun({Vm, Pid}) -> {Vm, Pid, fence(Vm, Key, Pid)} end, Asked),
         [{Holder, Pid, Token}] = [{Vm, P, T} || {Vm, P, {ok, T}} <- Answers],
         ?assertEqual([{error, {taken, Pid}}, {error, {taken, Pid}}], [A || {Vm, _, A} <- Answers, Vm =/= Holder]),
         everywhere(Config, Key, Pid),
         [?assertEqual({ok, Token}, token(Vm, Key)) || Vm <- vms(Config)],
         ?assertEqual({ok, Token}, rcall(Holder, remora_scope, holds, [?SCOPE, Key, Pid])),
         [?assertEqual({error, not_held}, rcall(Vm, remora_scope, holds, [?SCOPE, Key, P])) || {Vm, P} <- Asked, Vm =/= Holder]
     end || Key <- [{sensor, 7}, <<"a">>, "a", 1, 1.0, #{b => 1, a => 2}]],
    [Vm | _] = vms(Config),
    ?assertEqual({error, {no_scope, other}}, rcall(Vm, remora_scope, register, [other, k, idle(Vm), [], #{mode => fenced}])).

%% The name goes around: by request, and by the end of its process.
tokens_grow(Config) ->
    Round = lists:append(lists:duplicate(10, vms(Config))),
    {Tokens, Took} = lists:unzip(
        [begin
             Pid = idle(Vm),
             {Ms, {ok, Token}} = remora_ct:run(Vm, fun() ->
                 {Us, Answer} = timer:tc(fun() -> await(k, Pid) end),
                 {Us / 1_000, Answer}
             end),
             _ = case N rem 2 of
                     0 -> ok = rcall(Vm, remora_scope, unregister, [?SCOPE, k]);
                     1 -> ok = rcall(Vm, shimnode, kill, [[Pid]])
                 end,
             {Token, Ms}
         end || {N, Vm} <- lists:enumerate(Round)]),
    ?assertEqual(lists:usort(Tokens), Tokens),
    ct:pal("a registration: ~.1f ms (p50), ~.1f (longest of ~b)", [host_cluster:median(Took), lists:max(Took), length(Took)]).

%% Until the end of the one before is known here.
await(Key, Pid) ->
    case remora_scope:register(?SCOPE, Key, Pid, [], #{mode => fenced}) of
        {error, {taken, _}} -> await(Key, Pid);
        Answer -> Answer
    end.

%% And nothing is left of them when their processes have ended.
many(Config) ->
    [Vm, Other | _] = vms(Config),
    {ok, _} = fence(Vm, first, idle(Vm)), % a new leader gives nothing for a while
    {Us, Answers} = remora_ct:run(Vm, fun() ->
        timer:tc(fun() ->
            Asked = [shimnode:in_background(fun() ->
                         [begin
                              [Pid] = shimnode:spawn_idle(1),
                              remora_scope:register(?SCOPE, {N, M}, Pid, [], #{mode => fenced, timeout => 30_000})
                          end || M <- lists:seq(1, 20)]
                     end) || N <- lists:seq(1, 50)],
            lists:append([shimnode:result(Pid) || Pid <- Asked])
        end)
    end, 60_000),
    ?assertEqual(1_000, length(lists:usort([Token || {ok, Token} <- Answers]))),
    ct:pal("~b names in ~b ms", [length(Answers), Us div 1_000]),
    wait_until(fun() -> rcall(Other, remora_scope_tables, count, [remora_scope_names, ?SCOPE]) =:= 1_001 end, 10_000),
    rcall(Vm, shimnode, forget, []),
    wait_until(fun() -> fences(Vm) =:= #{} end, 20_000),
    wait_until(fun() -> [] =:= [N || {{campaign, N, _}, _} <- rcall(Vm, remora_rows, desired, [])] end, 10_000),
    {ok, _} = fence(Other, {1, 1}, idle(Other)).

beside_other_modes(Config) ->
    [Vm, Other | _] = vms(Config),
    [Pid, Next] = rcall(Vm, shimnode, spawn_idle, [2]),
    ok = rcall(Vm, remora_scope, register, [?SCOPE, k, Pid, m]),
    everywhere(Config, k, Pid),
    ?assertEqual({error, {taken, Pid}}, fence(Other, k, idle(Other))),
    ?assertEqual({error, not_fenced}, token(Other, k)),
    {ok, Token} = rcall(Vm, remora_scope, register, [?SCOPE, k, Pid, m, #{mode => fenced}]), % it has it, and gets a token
    ok = rcall(Vm, remora_scope, update_metadata, [?SCOPE, k, new]),
    ?assertEqual({ok, Pid, new}, rcall(Vm, remora_scope, lookup, [?SCOPE, k])),
    ?assertEqual({ok, Token}, token(Vm, k)),
    wait_until(fun() -> {ok, Token} =:= token(Other, k) end, 5_000),
    ?assertEqual({error, fenced}, rcall(Vm, remora_scope, re_register, [?SCOPE, k, Next])),
    ?assertEqual({error, {taken, Pid}}, rcall(Other, remora_scope, register, [?SCOPE, k, idle(Other)])),
    ?assertEqual({error, not_local}, fence(Vm, l, idle(Other))),
    ?assertEqual({error, key_too_large}, fence(Vm, binary:copy(<<"k">>, 2_000), Pid)).

nobody_without_a_majority(Config) ->
    [Vm | Others] = vms(Config),
    Pid = idle(Vm),
    {ok, _} = fence(Vm, k, Pid),
    [ok = shim_ct:stop(O) || O <- Others],
    wait_until(fun() -> not is_led(Vm) end, 20_000),
    ?assertEqual({error, no_leader}, fence(Vm, l, Pid, 500)),
    wait_until(fun() -> not is_ok(rcall(Vm, remora_scope, holds, [?SCOPE, k, Pid])) end, 10_000),
    ?assertEqual(Pid, found(Vm, k)), % and nobody else has it
    ok = rcall(Vm, remora_scope, register, [?SCOPE, l, Pid]),
    [start(Config, O) || O <- Others],
    wait_until(fun() -> is_ok(rcall(Vm, remora_scope, holds, [?SCOPE, k, Pid])) end, 20_000).

%% The process keeps the name, and gets a new token.
companion_is_killed(Config) ->
    [Vm, Other | _] = vms(Config),
    {Pid, _} = rcall(Vm, shimnode, hear, [fun() -> ok end]),
    {ok, Token} = fence(Vm, k, Pid),
    everywhere(Config, k, Pid),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    shim_ct:await_up(Vm),
    wait_until(fun() -> case token(Other, k) of {ok, Now} -> Now > Token; _ -> false end end, 20_000),
    ?assertEqual(Pid, found(Other, k)),
    wait_until(fun() -> token(Other, k) =:= rcall(Vm, remora_scope, holds, [?SCOPE, k, Pid]) end, 20_000),
    ?assertMatch({error, {taken, Pid}}, fence(Other, k, idle(Other))).

%% Its companion goes on, and others know the name as taken; but the election is lost, and who wins it has the name.
vm_hangs(Config) ->
    [Vm, Other | _] = vms(Config),
    {Pid, _} = rcall(Vm, shimnode, hear, [fun() -> process_flag(trap_exit, true) end]),
    {ok, Token} = fence(Vm, k, Pid),
    everywhere(Config, k, Pid),
    Next = idle(Other),
    remora_ct:freeze(Vm),
    Later = try wait_until(fun() -> case fence(Other, k, Next, 2_000) of {ok, T} -> T; {error, _} -> false end end, 30_000)
            after remora_ct:thaw(Vm)
            end,
    ?assert(Later > Token),
    everywhere(Config, k, Next),
    ?assertMatch([{'EXIT', _, {name_conflict, {?SCOPE, k}, Next}}], shim_ct:heard(Vm, Pid, 1)),
    ?assertEqual({error, not_held}, rcall(Vm, remora_scope, holds, [?SCOPE, k, Pid])).

keeper_is_killed(Config) ->
    [Vm, Other | _] = vms(Config),
    Pid = idle(Vm),
    {ok, Token} = fence(Vm, k, Pid),
    true = remora_ct:run(Vm, fun() -> exit(whereis(remora_fences), kill) end),
    wait_until(fun() -> case token(Vm, k) of {ok, Now} -> Now > Token; _ -> false end end, 10_000),
    wait_until(fun() -> token(Vm, k) =:= rcall(Vm, remora_scope, holds, [?SCOPE, k, Pid]) end, 20_000),
    ok = rcall(Vm, remora_scope, unregister, [?SCOPE, k]),
    wait_until(fun() -> is_ok(fence(Other, k, idle(Other))) end, 10_000).

%% Its successor under a supervisor asks for the same name.
ended_while_it_waits(Config) ->
    [Vm, Other | _] = vms(Config),
    {ok, _} = fence(Vm, k, idle(Vm)),
    #{{?SCOPE, k} := Fence} = fences(Vm),
    Election = element(2, Fence),
    ok = rcall(Vm, remora_scope, unregister, [?SCOPE, k]),
    wait_until(fun() -> fences(Vm) =:= #{} end, 5_000),
    Campaign = fun() -> remora_election:campaign(Election) end, % and the scope knows of nobody
    {Winner, ok} = rcall(Other, shimnode, hear, [Campaign]),
    wait_until(fun() -> is_ok(rcall(Other, remora_election, leader, [Election])) end, 5_000),
    Waits = idle(Vm),
    remora_ct:run(Vm, fun() ->
        shimnode:in_background(fun() -> remora_scope:register(?SCOPE, k, Waits, [], #{mode => fenced, timeout => infinity}) end)
    end),
    wait_until(fun() -> fences(Vm) =/= #{} end, 5_000),
    ok = rcall(Vm, shimnode, kill, [[Waits]]),
    ?assertMatch({error, Why} when Why =:= busy; Why =:= timeout, fence(Vm, k, idle(Vm), 500)), % not {taken, Waits}
    ok = rcall(Other, shimnode, kill, [[Winner]]),
    {ok, _} = fence(Vm, k, idle(Vm)).

%% The election is given back at once, and the process has the name until another one wins it.
drained(Config) ->
    [Vm, Other | _] = vms(Config),
    Pid = idle(Vm),
    {ok, Token} = fence(Vm, k, Pid),
    everywhere(Config, k, Pid),
    {Ms, ok} = remora_ct:elapsed([Vm], fun() -> remora_ct:rcall(Vm, remora_cluster, drain, [40_000], 60_000) end),
    ?assert(Ms < 15_000),
    ?assertEqual(Pid, found(Other, k)),
    Next = idle(Other),
    Later = wait_until(fun() -> case fence(Other, k, Next) of {ok, T} -> T; {error, {taken, Pid}} -> false end end, 10_000), % until it is known there
    ?assert(Later > Token),
    ?assertEqual({error, draining}, fence(Vm, new, idle(Vm), 1_000)).

%% Neither VM is at its own limit.
cluster_is_full(Config) ->
    [Vm | Others] = vms(Config),
    {ok, _} = fence(Vm, first, idle(Vm)),
    Fillers = [{Other, fill_elections(Other, 5_000)} || Other <- Others],
    IsFull = fun() -> fence(Vm, make_ref(), idle(Vm), 30_000) =:= {error, full} end,
    wait_until(IsFull, 30_000),
    [true = rcall(Other, erlang, exit, [Pid, kill]) || {Other, Pid} <- Fillers],
    wait_until(fun() -> is_ok(fence(Vm, last, idle(Vm))) end, 30_000).

fill_elections(Vm, Count) ->
    Pid = idle(Vm),
    Campaign = fun(N) -> remora_election:campaign(lists:concat([node(), N]), Pid) end,
    ok = remora_ct:run(Vm, fun() ->
        Parts = [shimnode:in_background(fun() -> lists:map(Campaign, lists:seq(N, Count, 50)) end)
                 || N <- lists:seq(1, 50)],
        [ok] = lists:usort(lists:flatmap(fun shimnode:result/1, Parts)),
        ok
    end, 60_000),
    Pid.

fences(Vm) -> element(2, rcall(Vm, sys, get_state, [remora_fences, 60_000])).

election_is_restarted(Config) ->
    [Vm | _] = vms(Config),
    Pid = idle(Vm),
    {ok, Token} = fence(Vm, k, Pid),
    [ok = rcall(V, remora_election, stop_service, []) || V <- vms(Config)],
    ?assertEqual({error, not_started}, fence(Vm, l, Pid)),
    [ok = rcall(V, remora_election, start_service, [election(Config, V)]) || V <- vms(Config)],
    wait_until(fun() -> case token(Vm, k) of {ok, Now} -> Now > Token; _ -> false end end, 20_000),
    ?assertEqual(Pid, found(Vm, k)).

%% Two of each VM register, write and unregister, while the companion or the VM of who has the name is killed or stopped.
history(Config) ->
    #{node := Node} = Ledger = peer(4, Config),
    ok = rcall(Ledger, ?MODULE, open_ledger, []),
    Clients = [{Vm, rcall(Vm, ?MODULE, start_clients, [Node, 2])} || Vm <- vms(Config)],
    Faults = [hang_companion, kill_companion, hang_vm, hang_companion, kill_companion, hang_vm],
    [begin
         Before = yes_count(Ledger),
         wait_until(fun() -> yes_count(Ledger) > Before + 5 end, 30_000),
         Last = rcall(Ledger, ?MODULE, last, []),
         fault(Fault, hd([Vm || #{node := Of} = Vm <- vms(Config), Of =:= Last]))
     end || Fault <- Faults],
    Count = yes_count(Ledger),
    wait_until(fun() -> yes_count(Ledger) > Count + 5 end, 30_000),
    [rcall(Vm, shimnode, kill, [Pids]) || {Vm, Pids} <- Clients],
    Events = rcall(Ledger, ?MODULE, close_ledger, []),
    Yes = [Token || {yes, _, Token} <- Events],
    ct:pal("~b times yes, ~b writes refused", [length(Yes), length([x || {refused, _, _} <- Events])]),
    ?assertEqual(length(Yes), length(lists:usort(Yes))),
    ?assertEqual([], disorder(Events)).

yes_count(Ledger) -> rcall(Ledger, ?MODULE, yes_count, []).

fault(hang_companion, Vm) -> hang(#{os_pid => shim_ct:os_pid(Vm)});
fault(hang_vm, Vm) -> hang(Vm);
fault(kill_companion, Vm) ->
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    shim_ct:await_up(Vm).

hang(Program) ->
    ok = remora_ct:freeze(Program),
    try receive after 2 * ?NAME_LEASE -> ok end
    after ok = remora_ct:thaw(Program)
    end.

%% Whoever began after a token was given has a greater one.
disorder(Events) ->
    {_, _, Wrong} = lists:foldl(
        fun({began, Client, _}, {Greatest, Floors, Acc}) -> {Greatest, Floors#{Client => Greatest}, Acc};
           ({yes, Client, Token}, {Greatest, Floors, Acc}) ->
               #{Client := Floor} = Floors,
               {max(Greatest, Token), Floors, [{Client, Token, Floor} || Token =< Floor] ++ Acc};
           (_, Acc) -> Acc
        end, {0, #{}, []}, Events),
    Wrong.

%% ---- on the VMs -------------------------------------------------------------------------------------------------------

start_clients(Ledger, Count) -> [spawn(fun() -> client(Ledger) end) || _ <- lists:seq(1, Count)].

client(Ledger) ->
    ok = tell(Ledger, began, 0),
    [Pid] = shimnode:spawn_idle(1),
    case remora_scope:register(?SCOPE, k, Pid, [], #{mode => fenced, timeout => 3_000}) of
        {ok, Token} ->
            ok = tell(Ledger, yes, Token),
            [begin _ = tell(Ledger, write, Token), receive after 2 -> ok end end || _ <- lists:seq(1, rand:uniform(30))],
            _ = remora_scope:unregister(?SCOPE, k);
        {error, _} -> receive after 2 -> ok end
    end,
    shimnode:kill([Pid]),
    client(Ledger).

tell(Ledger, What, Token) ->
    try gen_server:call({ledger, Ledger}, {What, self(), Token}, infinity)
    catch exit:_ -> receive after 10 -> tell(Ledger, What, Token) end
    end.

%% ---- the ledger: the order in which it heard is that of its events -----------------------------------------------------

open_ledger() ->
    {ok, Pid} = gen_server:start({local, ledger}, ?MODULE, [], []),
    true = is_pid(Pid),
    ok.
yes_count() -> gen_server:call(ledger, yes_count).
last() -> gen_server:call(ledger, last).
close_ledger() ->
    Events = gen_server:call(ledger, events),
    gen_server:stop(ledger),
    Events.

init([]) -> {ok, {0, []}}.
handle_call(events, _From, {_, Events} = State) -> {reply, lists:reverse(Events), State};
handle_call(yes_count, _From, {_, Events} = State) -> {reply, length([x || {yes, _, _} <- Events]), State};
handle_call(last, _From, {_, Events} = State) -> {reply, hd([node(Client) || {yes, Client, _} <- Events]), State};
handle_call({write, Client, Token}, _From, {Greatest, Events}) when Token < Greatest ->
    {reply, refused, {Greatest, [{refused, Client, Token} | Events]}};
handle_call({write, _, Token}, _From, {_, Events}) -> {reply, ok, {Token, Events}};
handle_call(Event, _From, {Greatest, Events}) -> {reply, ok, {Greatest, [Event | Events]}}.
handle_cast(_, State) -> {noreply, State}.
