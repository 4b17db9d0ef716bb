%% shim_local_SUITE: what a VM holds while its companion is away, hangs or restarts, and while remora's own processes crash.
%% Two VMs with companions, at the default settings.
-module(shim_local_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(SCOPE, local).

cases() ->
    [writes_go_on_while_away, backlog_slows_callers, limits_are_the_companions, calls_see_earlier_joins, events_keep_their_order,
     other_streams_get_the_log, malformed_operations, large_terms,
     eventual_clash_has_one_winner, loser_reads_the_winner, stopped_holder_is_not_reported,
     dead_holder_behind_a_frozen_companion, no_stale_name_after_a_restart,
     late_writes_spare_successors, repeated_writes_spare_successors, half_done_writes_are_completed,
     names_stay_while_global_is_locked, abandoned_registrations_never_happen, abandoned_claim_is_withdrawn,
     shutdown_waits_for_global_names,
     crashes_undo_nothing, unregistered_elsewhere_stays_so, supervisor_restart_keeps_all, shutdown_ends_all, older_companion,
     older_durable_package].

peers() -> [maps:merge(#{otp_args => ["-kernel", "start_pg", "true"]}, Options) || Options <- shim_ct:peers(?MODULE, 2)].

init_per_testcase(Case, Config) when Case =:= older_companion; Case =:= older_durable_package -> Config;
init_per_testcase(Case, Config) ->
    [Vm, Other] = vms(Config),
    connect(Vm, Other),
    case Case of
        supervisor_restart_keeps_all -> ok = rcall(Vm, ?MODULE, start_application, [options(Vm)]);
        _ when Case =:= repeated_writes_spare_successors; Case =:= half_done_writes_are_completed ->
            {ok, _} = shim_ct:start(Vm, (options(Vm))#{visibility => visible, call_timeout => 30_000});
        late_writes_spare_successors -> {ok, _} = shim_ct:start(Vm, (options(Vm))#{call_timeout => 30_000});
        _ -> {ok, _} = shim_ct:start(Vm, options(Vm))
    end,
    {ok, _} = shim_ct:start(Other),
    [ok = rcall(Peer, remora_scope, start, [?SCOPE]) || Peer <- vms(Config)],
    meet(Config),
    shim_ct:await_global(vms(Config)),
    Config.

end_per_testcase(_, Config) ->
    [shim_ct:stop(Vm) || Vm <- vms(Config)],
    [rcall(Vm, shimnode, forget, []) || Vm <- vms(Config)],
    shim_ct:apart(Config).

vms(Config) -> remora_ct:peers(Config).
options(Vm) -> #{binary => {at, shim_ct:program(Vm)}, restart_intensity => {100, 1}}.
idle(Vm) -> hd(rcall(Vm, shimnode, spawn_idle, [1])).
scope(Vm, Function, Args) -> rcall(Vm, remora_scope, Function, [?SCOPE | Args]).
eventual(Vm, Key, Pid) -> scope(Vm, register, [Key, Pid, [], #{mode => eventual}]).
sees(Vm, Key, Holder) -> wait_until(fun() -> scope(Vm, whereis, [Key]) =:= Holder end, 10_000).
pg_has(Vm, Group, Pids) -> wait_until(fun() -> rcall(Vm, pg, get_members, [Group]) =:= Pids end, 10_000).
companion(Vm) -> #{os_pid => shim_ct:os_pid(Vm)}.

%% These VMs have no discovery, and a late report about a companion of the previous case can make `global' disconnect them.
meet(Config) ->
    [First, Second] = Vms = vms(Config),
    Follows = fun(Vm) ->
                  case rcall(Vm, remora_door, call, [{scopes, {status, ?SCOPE}}]) of
                      {ok, {ok, #{followers := 1}}} -> true;
                      _ -> false
                  end
              end,
    wait_until(fun() -> connect(First, Second), lists:all(Follows, Vms) end, 60_000).

%% The supervisor cannot start another companion while Do runs.
away(Vm, Do) ->
    ok = rcall(Vm, sys, suspend, [remora_sup]),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    wait_until(fun() -> not rcall(Vm, remora_state, is_up, []) end, 5_000),
    Result = try Do() after ok = rcall(Vm, sys, resume, [remora_sup]) end,
    shim_ct:await_up(Vm),
    Result.

frozen(Vm, Do) ->
    Companion = companion(Vm),
    ok = remora_ct:freeze(Companion),
    try Do() after ok = remora_ct:thaw(Companion) end.

%% ---- Writes -----------------------------------------------------------------------------------------------------------

writes_go_on_while_away(Config) ->
    [Vm, Other] = vms(Config),
    [Pid, Next] = rcall(Vm, shimnode, spawn_idle, [2]),
    {Listener, _} = rcall(Vm, shimnode, hear, [fun() -> ok end]),
    Theirs = idle(Other),
    [ok = scope(Peer, register, [Key, Holder]) || {Peer, Key, Holder} <- [{Vm, old, Pid}, {Vm, moved, Pid}, {Other, theirs, Theirs}]],
    sees(Vm, theirs, Theirs),
    sees(Other, old, Pid),
    Waiting = away(Vm, fun() ->
        ?assertEqual([ok, ok, ok, ok, ok, ok],
                     [eventual(Vm, new, Pid), scope(Vm, update_metadata, [new, changed]), scope(Vm, unregister, [old]),
                      scope(Vm, re_register, [moved, Next]), scope(Vm, join, [group, Pid]),
                      rcall(Vm, remora_groups, join, [group, Listener])]),
        ?assertEqual({ok, Pid, changed}, scope(Vm, lookup, [new])),
        ?assertEqual({error, {taken, Theirs}}, eventual(Vm, theirs, Pid)),
        ?assertEqual({ok, 1}, rcall(Vm, remora_groups, broadcast, [group, hello])),
        ?assertEqual({error, timeout}, scope(Vm, register, [late, Pid, [], #{timeout => 50}])),
        [rcall(Vm, shimnode, in_background, [Write])
         || Write <- [fun() -> remora_scope:register(?SCOPE, waits, Pid, [], #{timeout => 30_000}) end,
                      fun() -> remora_registry:register(waits, Pid, random_exit, 30_000) end]]
    end),
    ?assertEqual([ok, ok], [rcall(Vm, shimnode, result, [Caller]) || Caller <- Waiting]),
    ?assertEqual([hello], shim_ct:heard(Vm, Listener, 1)),
    [sees(Other, Key, Holder) || {Key, Holder} <- [{waits, Pid}, {new, Pid}, {moved, Next}, {old, undefined}, {late, undefined}]],
    ?assertEqual({ok, Pid, changed}, scope(Other, lookup, [new])),
    ?assertEqual({ok, [{Pid, []}]}, scope(Other, members, [group])),
    pg_has(Other, group, [Listener]).

backlog_slows_callers(Config) ->
    [Vm, Other] = vms(Config),
    Pid = idle(Vm),
    #{backlog := Max} = remora_replication_log:limits(),
    Fill = fun Fill(N) ->
               case remora_scope:register(?SCOPE, N, Pid, [], #{mode => eventual, timeout => 2_000}) of
                   ok -> Fill(N + 1);
                   {error, timeout} -> N
               end
           end,
    ok = rcall(Vm, remora_store, flush, [5_000]),
    ?assertEqual(Max, frozen(Vm, fun() -> run(Vm, fun() -> Fill(0) end) end)),
    ok = eventual(Vm, last, Pid),
    sees(Other, last, Pid),
    [?assertEqual({ok, #{names => Max + 1, members => 0}}, scope(Peer, count, [])) || Peer <- [Vm, Other]].

%% Whatever the VM accepts, the companion takes; and one byte more is refused by both.
limits_are_the_companions(Config) ->
    [Vm, Other] = vms(Config),
    Pid = idle(Vm),
    #{key_bytes := KeyMax, metadata_bytes := MetadataMax, group_bytes := GroupMax} = remora_local_entries:limits(),
    Refusals = fun(Operation) -> {ok, Refused} = rcall(Vm, remora_door, call, [{entries, [Operation]}]), [Why || {_, Why} <- Refused] end,
    [begin
         Sized = fun(Bytes) -> {Part, binary:copy(<<0>>, Bytes + 1 - byte_size(term_to_binary({Part, <<>>}, [{minor_version, 2}])))} end,
         ok = scope(Vm, register, [Sized(KeyMax), Pid, Sized(MetadataMax), #{mode => eventual}]),
         ok = rcall(Vm, remora_groups, join, [Sized(GroupMax), Pid]),
         sees(Other, Sized(KeyMax), Pid),
         pg_has(Other, Sized(GroupMax), [Pid]),
         ?assertEqual({error, key_too_large}, eventual(Vm, Sized(KeyMax + 1), Pid)),
         ?assertEqual([key_too_large], Refusals({put, ?SCOPE, name, Sized(KeyMax + 1), Pid, [], 1})),
         ?assertEqual({error, metadata_too_large}, scope(Vm, join, [k, Pid, Sized(MetadataMax + 1)])),
         ?assertEqual([metadata_too_large], Refusals({put, ?SCOPE, member, k, Pid, Sized(MetadataMax + 1), 1})),
         ?assertEqual({error, system_limit}, rcall(Vm, remora_groups, join, [Sized(GroupMax + 1), Pid])),
         ?assertEqual([system_limit], Refusals({join, pg, Sized(GroupMax + 1), [Pid]}))
     end || Part <- [[], [a, 'é', '日本'], #{k => "text", 1.5 => 1 bsl 70}, Pid]].

%% Together they are larger than a message may be, or one alone is nested too deeply. Neither stalls the log.
large_terms(Config) ->
    [Vm, Other] = vms(Config),
    Pid = idle(Vm),
    ok = rcall(Vm, remora_registry, register, [named, Pid]),
    run(Vm, fun() ->
        Deep = lists:foldl(fun(_, Term) -> [Term] end, x, lists:seq(1, 1_000_001)),
        ?assertEqual({error, badarg}, remora_registry:register(Deep, self())),
        ?assertEqual({error, badarg}, remora_scope:start(deep, #{grace => Deep})),
        Large = binary:copy(<<0>>, 1_000_000),
        ?assertEqual([{error, already_named}], lists:usort(remora_registry:register_many([{{N, Large}, Pid} || N <- lists:seq(1, 250)], 60_000)))
    end),
    ok = eventual(Vm, behind, Pid),
    sees(Other, behind, Pid).

calls_see_earlier_joins(Config) ->
    [Vm, #{node := Other}] = vms(Config),
    IsVisible = shim_ct:is_visible(Vm),
    Early = idle(Vm), % The scopes of `pg' must have found each other.
    ok = rcall(Vm, remora_groups, join, [early, Early]),
    pg_has(peer(2, Config), early, [Early]),
    wait_until(fun() -> rcall(peer(2, Config), remora_groups, members, [early]) =:= {ok, [Early]} end, 10_000),
    ok = run(Vm, fun() ->
        Server = spawn(Other, ?MODULE, serve, []),
        Ways = [{rpc, fun(Module, Args) -> remora_rpc:call(Other, Module, members, Args) end},
                {multicall, fun(Module, Args) -> hd(remora_rpc:multicall([Other], Module, members, Args)) end},
                {message, fun(Module, Args) -> remora_messaging:call(Server, {Module, members, Args}) end}],
        Joins = [{remora_groups, [], fun(Group) -> remora_groups:join(Group, self()) end},
                 {remora_scope, [?SCOPE], fun(Group) -> remora_scope:join(?SCOPE, Group, self()) end}],
        lists:foreach(fun(N) ->
            [ok = remora_groups:join({N, Use}, self()) || Use <- [first, second]], % The second waits for the first batch.
            {ok, 1} = remora_groups:broadcast({N, second}, N),
            receive N -> ok end,
            [ok = remora_groups:leave({N, Use}, self()) || Use <- [first, second]],
            {ok, []} = remora_groups:members_fresh({N, second}),
            [ok = remora_groups:join({N, Use}, self()) || Use <- [first, second]],
            IsVisible andalso ({ok, [_]} = remora_rpc:call(remora_state:companion(), pg, get_members, [{N, second}])),
            {ok, [_]} = remora_rpc:call(Other, pg, get_members, [{N, second}]),
            [begin
                 [ok = Join({N, Way, Use}) || Use <- lists:seq(1, 10)], % A busy companion gathers them.
                 ?assertMatch({Way, {ok, {ok, [_]}}}, {Way, Ask(Module, Scope ++ [{N, Way, 10}])})
             end || {Way, Ask} <- Ways, {Module, Scope, Join} <- Joins, N =< 30]
        end, lists:seq(1, 200)),
        true = exit(Server, kill),
        ok
    end).

%% A server that answers each call with the result of a function.
serve() ->
    receive {'$gen_call', From, {Module, Function, Args}} -> gen_server:reply(From, apply(Module, Function, Args)) end,
    serve().

events_keep_their_order(Config) ->
    [Vm, _] = vms(Config),
    Pid = idle(Vm),
    Listeners = [{Peer, element(1, rcall(Peer, shimnode, hear, [fun() -> remora_scope:subscribe(?SCOPE) end]))} || Peer <- vms(Config)],
    Rounds = lists:seq(1, 500),
    run(Vm, fun() ->
        [begin
             ok = remora_scope:register(?SCOPE, k, Pid, N, #{mode => eventual}),
             ok = remora_scope:join(?SCOPE, g, Pid, N),
             ok = remora_scope:unregister(?SCOPE, k),
             ok = remora_scope:leave(?SCOPE, g, Pid)
         end || N <- Rounds]
    end),
    Wanted = [Event || N <- Rounds, Event <- [{registered, k, Pid, N}, {joined, g, Pid, N}, {unregistered, k, Pid, dropped},
                                              {left, g, Pid, dropped}]],
    [?assertEqual(Wanted, [Event || {_, _, Event} <- shim_ct:heard(Peer, Listener, length(Wanted))]) || {Peer, Listener} <- Listeners].

%% The VM gets no echo of its log, but any other reader of the stream sees it, in order with the other changes.
other_streams_get_the_log(Config) ->
    [Vm, Other] = vms(Config),
    Pid = idle(Vm),
    ok = rcall(Vm, remora_groups, join, [before, Pid]),
    ok = rcall(Vm, remora_store, flush, [5_000]),
    Door = {remora, rcall(Vm, remora_state, companion, [])},
    {Reader, {ok, _}} = rcall(Other, shimnode, hear, [fun() -> gen_server:call(Door, mirror) end]),
    [ok, ok, ok, ok] = run(Vm, fun() -> [remora_groups:join(group, Pid), remora_registry:register(name, Pid),
                                         remora_scope:join(?SCOPE, group, Pid), remora_groups:leave(group, Pid)] end),
    Changes = fun() -> [Change || {remora_mirror, _, _, _, All} <- shim_ct:heard(Other, Reader, 0), Change <- All,
                                  is_tuple(Change), lists:member(element(1, Change), [join, leave, name, entered])] end,
    wait_until(fun() -> length(Changes()) >= 5 end, 10_000),
    %% A hidden companion hears of names, groups and scopes from different processes, each of which keeps its order.
    Order = case shim_ct:is_visible(Vm) of
                true -> fun(All) -> All end;
                false -> fun(All) -> maps:groups_from_list(fun(Change) -> element(2, Change) end, All) end
            end,
    {entered, _, _, _, _, _, Stamp} = lists:keyfind(entered, 1, Changes()),
    ?assertEqual(Order([{join, pg, before, [Pid]}, {join, pg, group, [Pid]}, {name, name, Pid},
                        {entered, ?SCOPE, member, group, Pid, [], Stamp}, {leave, pg, group, [Pid]}]),
                 Order(Changes())),
    lists:foldl(fun({remora_mirror, _, From, To, _}, At) -> ?assertEqual(At, From), To end, 0, shim_ct:heard(Other, Reader, 0)).

malformed_operations(Config) ->
    [Vm, Other] = vms(Config),
    {Pid, Theirs} = {idle(Vm), idle(Other)},
    Refused = [{what, badarg}, {{replay, Theirs}, badarg}, {{put, ?SCOPE, kind, k, Pid, [], 1}, badarg},
               {{put, ?SCOPE, name, k, Pid, [], -1}, badarg}, {{put, none, name, k, Pid, [], 1}, no_scope},
               {{put, ?SCOPE, name, k, Theirs, [], 1}, not_local}, {{drop, ?SCOPE, name, k, Pid, why}, badarg},
               {{join, pg, g, [x]}, badarg}, {{join, none, g, [Pid]}, no_scope}, {{other, pg, g, [Pid]}, badarg}],
    ?assertEqual({ok, Refused}, rcall(Vm, remora_door, call, [{entries, [Operation || {Operation, _} <- Refused]}])),
    ?assertEqual({ok, {error, badarg}}, rcall(Vm, remora_door, call, [{entries, none}])),
    ?assertEqual({error, not_allowed}, rcall(Other, gen_server, call, [{remora, rcall(Vm, remora_state, companion, [])}, {entries, []}])).

%% In both orders. Afterwards no trace of the loser is left on either VM.
eventual_clash_has_one_winner(Config) ->
    [begin
         {Winner, Loser} = {idle(First), idle(Second)},
         frozen(hd(vms(Config)), fun() -> ok = eventual(First, clash, Winner), ok = eventual(Second, clash, Loser) end),
         wait_until(fun() -> not rcall(Second, erlang, is_process_alive, [Loser]) end, 10_000),
         [sees(Peer, clash, Winner) || Peer <- [First, Second]],
         ok = scope(First, unregister, [clash]),
         [sees(Peer, clash, undefined) || Peer <- [First, Second]]
     end || [First, Second] <- [vms(Config), lists:reverse(vms(Config))]].

%% ---- Answers that name a holder -----------------------------------------------------------------------------------------

vias(Key) -> [{via, remora_scope, {?SCOPE, Key}}, {via, remora_registry, Key}].

loser_reads_the_winner(Config) ->
    Nodes = [Node || #{node := Node} <- vms(Config)],
    Race = fun(Via) -> lists:sort([Result || {ok, Result} <- erpc:multicall(Nodes, gen_server, start, [Via, shimnode, [], []])]) end,
    Results = run(hd(vms(Config)), fun() -> [Race(Via) || Key <- lists:seq(1, 100), Via <- vias(Key)] end),
    [?assertMatch([{error, {already_started, Pid}}, {ok, Pid}], Result) || Result <- Results].

stopped_holder_is_not_reported(Config) ->
    [Vm, #{node := Other}] = vms(Config),
    Replace = fun({via, Module, Name} = Via) ->
                  {ok, Old} = erpc:call(Other, gen_server, start, [Via, shimnode, [], []]),
                  remora_time:await(fun() -> Module:whereis_name(Name) =:= Old end, 5_000),
                  ok = gen_server:stop(Old),
                  gen_server:start(Via, shimnode, [], [])
              end,
    Unregistered = fun(Key) ->
                       [Old] = erpc:call(Other, shimnode, spawn_idle, [1]),
                       ok = erpc:call(Other, remora_scope, register, [?SCOPE, Key, Old]),
                       ok = erpc:call(Other, remora_scope, unregister, [?SCOPE, Key]),
                       remora_scope:register(?SCOPE, Key, self())
                   end,
    [?assertMatch({ok, _}, Result) || Result <- run(Vm, fun() -> [Replace(Via) || Key <- lists:seq(1, 50), Via <- vias(Key)] end)],
    ?assertEqual([ok], run(Vm, fun() -> lists:usort([Unregistered({free, N}) || N <- lists:seq(1, 50)]) end)).

dead_holder_behind_a_frozen_companion(Config) ->
    [Vm, Other] = vms(Config),
    {Holder, Next} = {idle(Vm), idle(Other)},
    ok = scope(Vm, register, [key, Holder]),
    sees(Other, key, Holder),
    frozen(Vm, fun() ->
        ok = rcall(Vm, shimnode, kill, [[Holder]]),
        Waiting = rcall(Other, shimnode, in_background, [fun() -> remora_scope:register(?SCOPE, key, Next, [], #{timeout => 1_000}) end]),
        ?assertEqual({error, timeout}, rcall(Other, shimnode, result, [Waiting]))
    end),
    ok = scope(Other, register, [key, Next]).

%% The entry of a third node that is gone for good stays until the last sweep, which shows that this one came earlier.
no_stale_name_after_a_restart(Config) ->
    [Vm, Other] = vms(Config),
    Theirs = idle(Other),
    [ok = scope(Other, register, [Key, Theirs]) || Key <- [dropped, kept]],
    sees(Vm, kept, Theirs),
    Stranger = binary_to_term(<<131, 88, 119, 6, "gone@h", 1:32, 0:32, 1:32>>),
    [_] = rcall(Vm, remora_scopes, change, [{entered, ?SCOPE, name, witness, Stranger, [], 1}, 1]),
    away(Vm, fun() -> ok = scope(Other, unregister, [dropped]) end),
    sees(Vm, dropped, undefined),
    ?assertEqual([Theirs, Stranger], [scope(Vm, whereis, [Key]) || Key <- [kept, witness]]).

%% ---- Late and repeated writes ---------------------------------------------------------------------------------------

name_writes(Vm) ->
    Pid = idle(Vm),
    [{unregistered, fun(Timeout) -> remora_store:write({unregister_name, unregistered, any}, Timeout) end},
     {replaced, fun(Timeout) -> remora_store:write({re_register_name, replaced, Pid, random_exit}, Timeout) end}].

%% Runs Do while the other VM holds the lock of `global', so that every write of a name waits. Do gets a function that
%% changes a name on all nodes, as the holder of the lock may.
locked(Config, Do) ->
    [_, Other] = vms(Config),
    Locker = shim_ct:lock_global(Other),
    Change = fun(Request) ->
                 OnAll = fun() -> gen_server:multi_call(global_name_server, Request) end,
                 rcall(Other, gen_server, call, [Locker, {run, OnAll}, infinity])
             end,
    try Do(Change) after rcall(Other, shimnode, kill, [[Locker]]) end.

%% Returns when the companion has read all that the store has been sent.
await_companion(Vm) ->
    {ok, ok} = rcall(Vm, remora_store, write, [flush, 30_000]),
    {ok, _} = rcall(Vm, remora_door, call, [hello, 30_000]).

%% A write that follows the others has its answer after them.
await_writes(Vm) -> ok = rcall(Vm, remora_registry, register, [make_ref(), idle(Vm), random_exit, 30_000]).

%% The successor is another process, or the same one again.
late_writes_spare_successors(Config) ->
    [Vm, Other] = vms(Config),
    [begin
         Holders = [{Name, idle(Other)} || {Name, _} <- name_writes(Vm)],
         [ok = rcall(Vm, remora_registry, re_register, [Name, Pid]) || {Name, Pid} <- Holders],
         Successors = [{Name, Successor(Pid)} || {Name, Pid} <- Holders],
         locked(Config, fun(Change) ->
             [?assertEqual({error, timeout}, run(Vm, fun() -> Write(100) end)) || {_, Write} <- name_writes(Vm)],
             await_companion(Vm),
             [Change({register, Name, Pid, fun global:random_exit_name/3}) || {Name, Pid} <- Successors]
         end),
         await_writes(Vm),
         ?assertEqual(Successors, [{Name, rcall(Other, global, whereis_name, [Name])} || {Name, _} <- Successors])
     end || Successor <- [fun(_) -> idle(Other) end, fun(Same) -> Same end]].

%% Neither a lock that becomes free nor a companion that resumes carries them out. A caller that tries again gets `ok'.
abandoned_registrations_never_happen(Config) ->
    [Vm, Other] = vms(Config),
    Obstacles = [fun(Do) -> locked(Config, fun(_) -> Do(), await_companion(Vm) end) end
                 | [fun(Do) -> frozen(Vm, Do) end || shim_ct:is_visible(Vm)]],
    [begin
         [Holder, Late, Next] = rcall(Vm, shimnode, spawn_idle, [3]),
         [Held, Free] = Names = [{held, Holder}, {free, Holder}],
         ok = rcall(Vm, remora_registry, register, [Held, Holder, random_exit, 30_000]),
         Behind(fun() ->
             ?assertEqual({error, timeout}, rcall(Vm, remora_registry, register, [Free, Late, random_exit, 100])),
             ?assertEqual([{error, timeout}], rcall(Vm, remora_registry, register_many, [[{Free, Next}], 100])),
             ?assertEqual({error, timeout}, rcall(Vm, remora_store, write, [{re_register_name, Held, Next, random_exit}, 100])),
             rcall(Vm, sys, get_status, [remora_store])
         end),
         await_writes(Vm),
         [?assertEqual([Holder, undefined], [rcall(Peer, global, whereis_name, [N]) || N <- Names]) || Peer <- [Vm, Other]],
         ?assertEqual(ok, rcall(Vm, remora_registry, register, [Free, Late, random_exit, 30_000]))
     end || Behind <- Obstacles].

abandoned_claim_is_withdrawn(Config) ->
    [Vm, Other] = vms(Config),
    Pid = idle(Vm),
    frozen(Vm, fun() -> ?assertEqual({error, timeout}, scope(Vm, register, [late, Pid, [], #{timeout => 100}])) end),
    ok = scope(Vm, register, [behind_it, Pid, [], #{timeout => 30_000}]),
    sees(Other, behind_it, Pid),
    ?assertEqual(undefined, scope(Vm, whereis, [late])),
    ?assertEqual(ok, scope(Other, register, [late, idle(Other), [], #{timeout => 30_000}])).

%% To the store, the first attempts could have been carried out. Only a visible companion is sent any.
repeated_writes_spare_successors(Config) ->
    [Vm, Other] = vms(Config),
    [begin
         Holders = [{Name, idle(Other)} || {Name, _} <- name_writes(Vm)],
         [ok = rcall(Vm, remora_registry, re_register, [Name, Pid]) || {Name, Pid} <- Holders],
         Successors = [{Name, Successor(Pid)} || {Name, Pid} <- Holders],
         shim_ct:await_global(vms(Config)),
         Callers = send_unread(Vm, [fun() -> Write(30_000) end || {_, Write} <- name_writes(Vm)]),
         away(Vm, fun() ->
             [yes = rcall(Other, global, re_register_name, [Name, Pid]) || {Name, Pid} <- Successors]
         end),
         ?assertEqual([{ok, ok}, {ok, {no, {taken, proplists:get_value(replaced, Successors)}}}],
                      [rcall(Vm, shimnode, result, [Pid]) || Pid <- Callers]),
         ?assertEqual(Successors, [{Name, rcall(Other, global, whereis_name, [Name])} || {Name, _} <- Successors])
     end || Successor <- [fun(_) -> idle(Other) end, fun(Same) -> Same end]].

%% Freezes the companion, and returns the callers when the store has their writes.
send_unread(Vm, Writes) ->
    ok = remora_ct:freeze(companion(Vm)),
    Callers = [rcall(Vm, shimnode, in_background, [Write]) || Write <- Writes],
    IsWaiting = fun(Pid) -> rcall(Vm, erlang, process_info, [Pid, status]) =:= {status, waiting} end,
    wait_until(fun() -> lists:all(IsWaiting, Callers) end, 5_000),
    _ = rcall(Vm, sys, get_status, [remora_store]),
    Callers.

%% The companion dies when its round has reached only its own VM. The caller of `expired' gives up meanwhile.
half_done_writes_are_completed(Config) ->
    [Vm, Other] = vms(Config),
    [Added, Next | Holders] = rcall(Vm, shimnode, spawn_idle, [5]),
    [ok = rcall(Vm, remora_registry, register, [Name, Pid])
     || {Name, Pid} <- lists:zip([removed, expired, replaced], Holders)],
    shim_ct:await_global(vms(Config)),
    [Expired | Callers] = send_unread(Vm, [fun() -> remora_registry:unregister(expired, 2_000) end,
                                           fun() -> remora_registry:unregister(removed, 30_000) end,
                                           fun() -> remora_registry:register(added, Added, random_exit, 30_000) end,
                                           fun() -> remora_registry:re_register(replaced, Next) end]),
    Resolve = fun global:random_exit_name/3,
    Round = [{unregister, expired}, {unregister, removed}, {register, added, Added, Resolve},
             {register, replaced, Next, Resolve}],
    away(Vm, fun() ->
        HalfDone = fun() -> [gen_server:call(global_name_server, Change) || Change <- Round] end,
        run(Vm, fun() -> global:trans({global, self()}, HalfDone, [node()]) end),
        ?assertEqual({error, timeout}, rcall(Vm, shimnode, result, [Expired]))
    end),
    ?assertEqual([ok, ok, ok], [rcall(Vm, shimnode, result, [Pid]) || Pid <- Callers]),
    await_writes(Vm),
    [?assertEqual([undefined, Added, Next], [rcall(Peer, global, whereis_name, [N]) || N <- [removed, added, replaced]])
     || Peer <- [Vm, Other]],
    ?assertEqual(rcall(Vm, global, whereis_name, [expired]), rcall(Other, global, whereis_name, [expired])).

%% The new companion cannot join `global' while the lock is held. It must neither grant this VM's names again, nor bring
%% back one that is unregistered before it has joined.
names_stay_while_global_is_locked(Config) ->
    [Vm, Other] = vms(Config),
    [Kept, Removed] = rcall(Vm, shimnode, spawn_idle, [2]),
    [ok = rcall(Vm, remora_registry, register, [Name, Pid]) || {Name, Pid} <- [{kept, Kept}, {removed, Removed}]],
    locked(Config, fun(Change) ->
        away(Vm, fun() -> ok end),
        ?assertEqual({ok, Kept}, rcall(Vm, remora_registry, whereis, [kept])),
        ?assertEqual({error, {taken, Kept}}, rcall(Vm, remora_registry, register, [kept, idle(Vm)])),
        Change({unregister, removed})
    end),
    wait_until(fun() -> rcall(Vm, remora_door, call, [{whereis_name, kept}]) =:= {ok, Kept} end, 60_000),
    wait_until(fun() -> rcall(Vm, remora_rows, global_names, []) =:= [{kept, Kept}] end, 10_000),
    ?assertEqual([undefined, undefined], [rcall(Peer, global, whereis_name, [removed]) || Peer <- [Vm, Other]]).

%% ---- Crashes and restarts -----------------------------------------------------------------------------------------------

%% The companion is frozen, so it has not got the unregister when the process crashes.
crashes_undo_nothing(Config) ->
    [Vm, Other] = vms(Config),
    {Pid, Rival} = {idle(Vm), idle(Other)},
    ok = scope(Vm, register, [held, Pid]),
    sees(Other, held, Pid),
    Rivals = rcall(Other, shimnode, load, [1, fun() -> timer:sleep(1), remora_scope:register(?SCOPE, held, Rival) end]),
    [begin
         ok = scope(Vm, register, [Name, Pid]),
         sees(Other, Name, Pid),
         Process = rcall(Vm, erlang, whereis, [Name]),
         frozen(Vm, fun() ->
             ok = eventual(Vm, in_flight, Pid),
             [ok = scope(Vm, unregister, [Key]) || Key <- [in_flight, Name]],
             ok = rcall(Vm, shimnode, kill, [[Process]])
         end),
         wait_until(fun() -> is_pid(rcall(Vm, erlang, whereis, [Name])) andalso ok =:= scope(Vm, register, [{next, Name}, Pid]) end, 20_000),
         sees(Other, {next, Name}, Pid),
         [sees(Peer, Key, undefined) || Peer <- [Vm, Other], Key <- [in_flight, Name]],
         ?assertEqual({Name, [Pid, Pid]}, {Name, [scope(Peer, whereis, [held]) || Peer <- [Vm, Other]]})
     end || Name <- [remora_store, remora_server, remora_beat, remora_port, remora_local_sup, remora_subscribers, remora_fences]],
    {Answers, _} = rcall(Other, shimnode, load_result, [Rivals]),
    ?assertEqual([{error, {taken, Pid}}], maps:keys(Answers)).

unregistered_elsewhere_stays_so(Config) ->
    [Vm, Other] = vms(Config),
    ok = rcall(Vm, remora_registry, register, [name, idle(Vm)]),
    away(Vm, fun() -> ok = rcall(Other, remora_registry, unregister, [name]) end),
    ?assertEqual({error, not_found}, rcall(Vm, remora_registry, whereis, [name])),
    ?assertEqual(undefined, rcall(Other, global, whereis_name, [name])).

start_application(Options) ->
    {ok, Supervisor} = supervisor:start_link({local, local_application}, ?MODULE, Options),
    true = unlink(Supervisor),
    ok.

init(Options) -> {ok, {#{intensity => 10}, [remora:child_spec(Options)]}}.

hold_everything(Vm) ->
    Pid = idle(Vm),
    ok = scope(Vm, register, [key, Pid]),
    ok = scope(Vm, join, [group, Pid]),
    ok = rcall(Vm, remora_registry, register, [name, Pid]),
    ok = rcall(Vm, remora_groups, start_scope, [more]),
    [ok = rcall(Vm, remora_groups, join, [Scope, group, Pid]) || Scope <- [pg, more]],
    Pid.

supervisor_restart_keeps_all(Config) ->
    [Vm, Other] = vms(Config),
    Pid = hold_everything(Vm),
    {Listener, _} = rcall(Vm, shimnode, hear, [fun() ->
        Self = self(),
        {ok, _} = remora_scope:subscribe(?SCOPE),
        {ok, _, _} = remora_relay:listen(Self, fun remora_monitor:monitor_nodes/0, fun(Event) -> Self ! Event end, fun() -> ok end)
    end]),
    Restarts = [fun() ->
                    ok = rcall(Vm, supervisor, terminate_child, [local_application, remora]),
                    ?assertEqual({error, not_running}, scope(Vm, lookup, [key])),
                    {ok, _} = rcall(Vm, supervisor, restart_child, [local_application, remora])
                end,
                fun() ->
                    ok = rcall(Vm, shimnode, kill, [[rcall(Vm, erlang, whereis, [remora_sup])]]),
                    rcall(Vm, supervisor, which_children, [local_application])
                end],
    try
        [begin
             Restart(),
             wait_until(fun() -> ok =:= scope(Vm, register, [{next, N}, Pid]) end, 20_000),
             sees(Other, {next, N}, Pid),
             [?assertEqual({ok, Pid, []}, scope(Peer, lookup, [key])) || Peer <- [Vm, Other]],
             [?assertEqual({ok, [{Pid, []}]}, scope(Peer, members, [group])) || Peer <- [Vm, Other]],
             ?assertEqual({ok, Pid}, rcall(Vm, remora_registry, whereis, [name])),
             ?assertEqual({ok, [Pid]}, rcall(Vm, remora_groups, members_fresh, [more, group])),
             pg_has(Other, group, [Pid])
         end || {N, Restart} <- lists:enumerate(Restarts)],
        {ok, Companion} = rcall(Other, remora_cluster, companion, []),
        ok = shim_ct:stop(Other),
        wait_until(fun() -> [] =/= [down || {down, Node, _} <- shim_ct:heard(Vm, Listener, 0), Node =:= Companion] end, 10_000),
        ?assertEqual([{registered, {next, N}, Pid, []} || N <- [1, 2]], [Event || {remora_scope, _, Event} <- shim_ct:heard(Vm, Listener, 0)])
    after rcall(Vm, gen_server, stop, [local_application])
    end.

%% With a companion, and while it is away.
shutdown_ends_all(Config) ->
    [Vm, Other] = vms(Config),
    [begin
         Pid = hold_everything(Vm),
         sees(Other, key, Pid),
         pg_has(Other, group, [Pid]),
         Before(),
         ok = shim_ct:stop(Vm),
         wait_until(fun() -> rcall(Other, global, whereis_name, [name]) =:= undefined end, 10_000),
         sees(Other, key, undefined),
         pg_has(Other, group, []),
         {ok, _} = shim_ct:start(Vm, options(Vm)),
         ?assertEqual([], rcall(Vm, remora_rows, stored, [])),
         ?assertEqual({error, {no_scope, ?SCOPE}}, scope(Vm, lookup, [key])),
         ?assertEqual({error, not_found}, rcall(Vm, remora_registry, whereis, [name])),
         ok = scope(Vm, start, [])
     end || Before <- [fun() -> ok end,
                       fun() ->
                           ok = rcall(Vm, sys, suspend, [remora_sup]),
                           shim_ct:gone(shim_ct:kill_companion(Vm))
                       end]].

%% Without a companion, this VM's `global' releases them one at a time.
shutdown_waits_for_global_names(Config) ->
    [Vm, _] = vms(Config),
    Names = lists:enumerate(rcall(Vm, shimnode, spawn_idle, [20])),
    [ok] = lists:usort(rcall(Vm, remora_registry, register_many, [Names, 30_000])),
    ok = rcall(Vm, sys, suspend, [remora_sup]),
    shim_ct:gone(shim_ct:kill_companion(Vm)),
    wait_until(fun() -> not rcall(Vm, remora_state, is_up, []) end, 10_000),
    shim_ct:await_global(vms(Config)),
    ?assertEqual([], run(Vm, fun() -> ok = remora:stop(), global:registered_names() end)).

older_companion(Config) ->
    [Vm, #{node := Node} = Other] = vms(Config),
    ok = rcall(Other, doorstand, start, []),
    try
        [begin
             Hello = #{protocol => 2, entries => true, version => Version, creation => 1, owner => true},
             ok = rcall(Other, doorstand, answer, [hello, {ok, Hello}]),
             ?assertEqual({error, {companion, {too_old, Node}}}, shim_ct:start(Vm, #{binary => {managed_elsewhere, Node}}))
         end || Version <- [<<"0.1.0">>, <<"0.7.0">>, <<"0.7.12-dev">>, <<"unknown">>]],
        ?assertNotEqual(nomatch, string:find(remora_error:format({companion, {too_old, Node}}), "to 0.8.0 first")),
        [?assert(remora_release:is_supported(Version)) || Version <- ["0.8.0", "0.9.0-dev", "0.10.0", "1.0.0"]]
    after rcall(Other, doorstand, stop, [])
    end.

older_durable_package(Config) ->
    [Vm | _] = vms(Config),
    StartWith = fun(Version) ->
        ok = rcall(Vm, application, load, [{application, remora_durable, [{vsn, Version}]}]),
        try shim_ct:start(Vm, #{})
        after ok = rcall(Vm, application, unload, [remora_durable])
        end
    end,
    {error, Error} = StartWith("0.7.0"),
    ?assertEqual({durable_too_old, "0.7.0"}, Error),
    ?assertNotEqual(nomatch, string:find(remora_error:format(Error), "Upgrade both packages to 0.8.0")),
    ?assertMatch({ok, _}, StartWith("0.8.0")).
