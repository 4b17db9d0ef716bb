%% stalls_SUITE: a stall or a deploy ends no process that plain OTP would have kept.
-module(stalls_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 60_000).
-define(STALL_MS, 2_500). % This is longer than the name lease of the lone nodes.
-define(LONE, #{election => #{cluster_size => 1, name_lease => 1_500}, membership => #{}}).

cases() ->
    [a_lone_node_goes_on, a_second_node_replaces_a_stalled_one, a_lost_companion_leaves_time_to_stop,
     names_outlast_a_stalled_vm, names_outlast_a_stalled_companion, names_go_after_grace,
     names_go_with_their_vm, sigterm_waits_for_a_singleton, a_large_handover_waits_for_its_reader,
     a_slow_candidate_keeps_its_copy].

peers() -> [#{}].

init_per_testcase(_, Config) -> Config.
end_per_testcase(_, _) -> ok.

%% ---- A node that is alone ----------------------------------------------------------------------

a_lone_node_goes_on(Config) ->
    with_vms(Config, 1, fun([Vm]) ->
        start_counters(Vm, ?LONE),
        Before = counters(Vm),
        [begin
             stall(Parts, ?STALL_MS),
             ?assertEqual({Parts, Before}, {Parts, counters(Vm)})
         end || Parts <- [[Vm], [companion(Vm)], [Vm, companion(Vm)]]]
    end).

%% The second node meets only the companion, and `global' would wait for the stalled VM.
a_second_node_replaces_a_stalled_one(Config) ->
    with_vms(Config, 2, fun([First, Second]) ->
        start_counters(First, ?LONE),
        Old = counters(First),
        {ok, Token} = rcall(First, remora_singleton, call, [counter, token, ?WAIT]),
        Callers = [rcall(First, erlang, spawn, [?MODULE, keep_calling, [Module, Args, []]])
                   || {Module, Args} <- [{remora_entity, [counter, key, pid, 1_000]},
                                         {remora_singleton, [counter, pid, 1_000]}]],
        Companion = rcall(First, remora_state, companion, []),
        ok = remora_ct:freeze(First),
        {ok, _} = shim_ct:start(Second, #{election => #{cluster_size => 3, name_lease => 1_500},
                                          discovery => #{sources => [{nodes, [Companion]}]}}),
        rcall(Second, ?MODULE, start_children, [counter_specs()]),
        New = counters(Second),
        ?assertEqual([maps:get(node, Second)], lists:usort([node(Pid) || Pid <- New])),
        ?assertMatch({ok, Later} when Later > Token,
                     rcall(Second, remora_singleton, call, [counter, token, ?WAIT])),
        ResumedAt = os:system_time(),
        ok = remora_ct:thaw(First),
        wait_until(fun() -> not lists:any(fun(Pid) -> is_alive(First, Pid) end, Old) end, ?WAIT),
        Answers = lists:append([rcall(First, gen_server, call, [Caller, answers, ?WAIT])
                                || Caller <- Callers]),
        ?assertEqual([], [At || {AskedAt, Pid} = At <- Answers, AskedAt > ResumedAt,
                                lists:member(Pid, Old)])
    end).

%% The VM replaces a companion that hangs, unless it is killed before.
a_lost_companion_leaves_time_to_stop(Config) ->
    with_vms(Config, 1, fun([Vm]) ->
        start_counters(Vm, #{election => #{cluster_size => 1, name_lease => 4_000}}),
        [begin
             Old = counters(Vm),
             Companion = companion(Vm),
             ok = remora_ct:freeze(Companion),
             timer:sleep(4_200),
             _ = IsKilled andalso remora_ct:kill(Companion),
             wait_until(fun() -> not lists:any(fun(Pid) -> is_alive(Vm, Pid) end, Old) end, ?WAIT),
             ?assertEqual([true, true], [rcall(Vm, persistent_term, get, [Pid, false]) || Pid <- Old])
         end || IsKilled <- [false, true]]
    end).

start_counters(Vm, Options) ->
    {ok, _} = shim_ct:start(Vm, Options),
    rcall(Vm, ?MODULE, start_children, [counter_specs()]).

counter_specs() ->
    [remora_entity:child_spec(counter, {?MODULE, start_entity, []}, #{shards => 1}),
     remora_singleton:child_spec(counter, {?MODULE, start_singleton, [none]})].

counters(Vm) ->
    Pid = fun(Module, Args) ->
              Ask = fun() -> case rcall(Vm, Module, call, Args) of {ok, P} -> P; _ -> false end end,
              wait_until(Ask, ?WAIT)
          end,
    [Pid(remora_entity, [counter, key, pid, 5_000]), Pid(remora_singleton, [counter, pid, 5_000])].

%% ---- Names of native scopes --------------------------------------------------------------------

names_outlast_a_stalled_vm(Config) ->
    with_cart(Config, 120_000, fun(Owner, Other, Cart) ->
        ok = remora_ct:freeze(Owner),
        await_members(Other, []),
        ?assertEqual({error, {already_started, Cart}}, start_cart(Other)),
        ok = remora_ct:thaw(Owner),
        await_members(Other, [Cart]),
        ?assert(is_alive(Owner, Cart))
    end).

names_outlast_a_stalled_companion(Config) ->
    with_cart(Config, 3_000, fun(Owner, Other, Cart) ->
        ok = shim_ct:freeze_unnoticed(Owner),
        await_members(Other, []),
        timer:sleep(4_000),
        ?assertEqual({error, {already_started, Cart}}, start_cart(Other)),
        ok = shim_ct:thaw_unnoticed(Owner),
        await_members(Other, [Cart]),
        ?assert(is_alive(Owner, Cart))
    end).

names_go_after_grace(Config) ->
    with_cart(Config, 300, fun(Owner, Other, Cart) ->
        Host = [Owner, companion(Owner)],
        lists:foreach(fun remora_ct:freeze/1, Host),
        await_no_cart(Other),
        {ok, Next} = start_cart(Other),
        lists:foreach(fun remora_ct:thaw/1, Host),
        wait_until(fun() -> not is_alive(Owner, Cart) end, ?WAIT),
        ?assert(is_alive(Other, Next))
    end).

%% The companion gets no chance to report the exit of its VM.
names_go_with_their_vm(Config) ->
    with_cart(Config, 120_000, fun(Owner, Other, _Cart) ->
        Companion = companion(Owner),
        ok = remora_ct:freeze(Companion),
        lists:foreach(fun remora_ct:kill/1, [Owner, Companion]),
        await_no_cart(Other)
    end).

with_cart(Config, Grace, Test) ->
    with_vms(Config, 3, fun([Owner, Other, _] = Vms) ->
        [connect(Owner, Vm) || Vm <- tl(Vms)],
        [{ok, _} = shim_ct:start(Vm, #{membership => #{}}) || Vm <- Vms],
        [ok = rcall(Vm, remora_scope, start, [carts, #{grace => Grace}]) || Vm <- Vms],
        [wait_until(fun() -> length(alive(Vm)) =:= 6 end, ?WAIT) || Vm <- Vms],
        {ok, Cart} = start_cart(Owner),
        ok = rcall(Owner, remora_scope, join, [carts, all, Cart]),
        await_members(Other, [Cart]),
        Test(Owner, Other, Cart)
    end).

alive(Vm) ->
    {ok, Nodes} = rcall(Vm, remora_membership, alive, []),
    Nodes.

start_cart(Vm) -> rcall(Vm, gen_server, start, [{via, remora_scope, {carts, 1}}, ?MODULE, #{}, []]).

await_members(Vm, Pids) ->
    Expected = {ok, [{Pid, []} || Pid <- Pids]},
    wait_until(fun() -> rcall(Vm, remora_scope, members, [carts, all]) =:= Expected end, ?WAIT).

await_no_cart(Vm) ->
    wait_until(fun() -> rcall(Vm, remora_scope, whereis_name, [{carts, 1}]) =:= undefined end, ?WAIT).

%% ---- The stop of a singleton -------------------------------------------------------------------

sigterm_waits_for_a_singleton(Config) ->
    Book = filename:join(proplists:get_value(priv_dir, Config), remora_ct:unique("book")),
    with_vms(Config, 1, fun([Vm]) ->
        {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1}}),
        Spec = remora_singleton:child_spec(counter, {?MODULE, start_singleton, [Book]}),
        rcall(Vm, ?MODULE, start_children, [[Spec]]),
        rcall(Vm, erlang, spawn, [remora_singleton, call, [counter, transfer, ?WAIT]]),
        wait_until(fun() -> filelib:is_file(Book) end, ?WAIT),
        remora_ct:terminate(Vm),
        wait_until(fun() -> not remora_ct:alive(Vm) end, ?WAIT),
        ?assertEqual({ok, <<"debited credited saved ">>}, file:read_file(Book))
    end).

a_large_handover_waits_for_its_reader(Config) ->
    with_vms(Config, 2, fun([Giver, Taker] = Vms) ->
        connect(Giver, Taker),
        Election = #{cluster_size => 2, name_lease => 10_000},
        [{ok, _} = shim_ct:start(Vm, #{election => Election}) || Vm <- Vms],
        Spec = remora_singleton:child_spec(counter, {?MODULE, start_singleton, [none]},
                                           #{handover => fun ?MODULE:large_state/1}),
        Supervisor = rcall(Giver, ?MODULE, start_children, [[Spec]]),
        {ok, Old} = rcall(Giver, remora_singleton, whereis, [counter, ?WAIT]),
        rcall(Taker, ?MODULE, start_children, [[Spec]]),
        Candidates = fun() -> rcall(Giver, remora_turn_server, candidates, [<<"counter">>]) end,
        wait_until(fun() -> length(Candidates()) =:= 2 end, ?WAIT),
        ok = remora_ct:freeze(Taker),
        rcall(Giver, erlang, spawn, [gen_server, stop, [Supervisor]]),
        wait_until(fun() -> not is_alive(Giver, Old) end, ?WAIT),
        timer:sleep(500),
        ok = remora_ct:thaw(Taker),
        ?assertEqual({ok, byte_size(large_state(Old))},
                     rcall(Taker, remora_singleton, call, [counter, handed_over, ?WAIT]))
    end).

%% The giver stops waiting for it, with a small or a large state, and alone or beside a quick one.
a_slow_candidate_keeps_its_copy(_Config) ->
    Quick = fun() -> receive {'$gen_call', From, _} -> gen_server:reply(From, ok) end end,
    Test = self(),
    Slow = fun() ->
               receive resume -> ok end,
               receive {'$gen_call', _, Request} -> Test ! {self(), Request} end
           end,
    [begin
         [Late | _] = Candidates = [spawn(Fun) || Fun <- [Slow | Others]],
         State = <<0:Bytes/unit:8>>,
         ok = remora_handover:send(Candidates, 7, State),
         Late ! resume,
         ?assertEqual({handed_over, 7, State}, receive {Late, Got} -> Got after ?WAIT -> none end)
     end || {Bytes, Others} <- [{10, []}, {100_000, []}, {100_000, [Quick]}]].

%% ---- Helpers -----------------------------------------------------------------------------------

with_vms(Config, Count, Test) ->
    Vms = [shim_ct:start_vm(Config, "stalls", shim_ct:peer_opts(?MODULE)) || _ <- lists:seq(1, Count)],
    try Test(Vms)
    after [begin remora_ct:thaw(Vm), remora_ct:stop(Vm) end || Vm <- Vms, remora_ct:alive(Vm)]
    end.

companion(Vm) -> #{os_pid => shim_ct:os_pid(Vm)}.

stall(Parts, Ms) ->
    lists:foreach(fun remora_ct:freeze/1, Parts),
    timer:sleep(Ms),
    lists:foreach(fun remora_ct:thaw/1, Parts).

is_alive(Vm, Pid) -> rcall(Vm, erlang, is_process_alive, [Pid]).

%% ---- In the VMs --------------------------------------------------------------------------------

start_children(Specs) ->
    {ok, Supervisor} = supervisor:start_link(?MODULE, {supervise, Specs}),
    true = unlink(Supervisor),
    Supervisor.

start_entity(_Key, _Token) -> gen_server:start_link(?MODULE, #{}, []).
start_singleton(Book, Held) -> gen_server:start_link(?MODULE, Held#{book => Book}, []).

large_state(_Pid) -> binary:copy(<<1>>, 4_000_000).

keep_calling(Module, Args, Answers) ->
    receive
        {'$gen_call', From, answers} -> gen_server:reply(From, Answers)
    after 1 ->
        AskedAt = os:system_time(),
        Answer = apply(Module, call, Args),
        keep_calling(Module, Args, [{AskedAt, Pid} || {ok, Pid} <- [Answer]] ++ Answers)
    end.

init({supervise, Specs}) ->
    {ok, {#{}, Specs}};
init(State) ->
    process_flag(trap_exit, true),
    {ok, maps:merge(#{book => none}, State)}.

handle_call(pid, _From, State) -> {reply, self(), State};
handle_call(token, _From, #{token := Token} = State) -> {reply, Token, State};
handle_call(handed_over, _From, #{handed_over := {ok, Bytes}} = State) ->
    {reply, byte_size(Bytes), State};
handle_call(handed_over, _From, State) ->
    {reply, none, State};
handle_call(transfer, _From, #{book := Book} = State) ->
    write(Book, "debited "),
    timer:sleep(1_500),
    write(Book, "credited "),
    {reply, ok, State}.

handle_info({'EXIT', _, Reason}, State) -> {stop, Reason, State}.

terminate(_Reason, #{book := none}) -> persistent_term:put(self(), true);
terminate(_Reason, #{book := Book}) ->
    timer:sleep(1_000),
    write(Book, "saved ").

write(Book, Word) -> ok = file:write_file(Book, Word, [append, raw]).
