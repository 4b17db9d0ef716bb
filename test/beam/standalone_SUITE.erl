%% standalone_SUITE: remora on a VM without a node name, which the test node is. There is no program at the given path.
-module(standalone_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

all() -> [needs_the_option, names, groups, scopes, via_without_a_scope, log_lines_stay_lines, fenced_names, singleton, cluster_of_one,
          rpc_has_the_callers_group_leader, store_crashes].

init_per_testcase(needs_the_option, Config) -> Config;
init_per_testcase(_, Config) ->
    {ok, _} = shimnode:start(#{allow_standalone => true, binary => {at, "/no/such/program"}, discovery => #{sources => [local_epmd]},
                               membership => #{}}),
    Config.

end_per_testcase(_, _) ->
    _ = remora_sup:stop(),
    shimnode:forget().

next(Ref) -> receive {_, Ref, Event} -> Event after 10_000 -> error(no_event) end.

needs_the_option(_) ->
    [?assertEqual({error, not_distributed}, remora:start_link(Options)) || Options <- [#{}, #{allow_standalone => false}]],
    ?assertEqual({error, {option, allow_standalon, true}}, remora:start_link(#{allow_standalon => true})),
    ?assertEqual(remora_error:format(not_distributed), remora_error:format({shutdown, {failed_to_start_child, remora, not_distributed}})),
    ?assertEqual({error, {option, allow_standalone, yes}}, remora:start_link(#{allow_standalone => yes})),
    ?assertEqual({error, {option, call_timeout, 0}}, remora:start_link(#{allow_standalone => true, call_timeout => 0})).

names(_) ->
    {ok, Ref} = remora_registry:subscribe(),
    Via = {via, remora_registry, server},
    {ok, Server} = gen_server:start(Via, shimnode, [], []),
    ?assertEqual({error, {already_started, Server}}, gen_server:start(Via, shimnode, [], [])),
    ?assertEqual({error, {taken, Server}}, remora_registry:register(server, self())),
    ?assertEqual({answer, hello}, gen_server:call({global, server}, hello)),
    ok = gen_server:stop(Via),
    ?assertEqual([{registered, server, Server}, {unregistered, server}], [next(Ref), next(Ref)]),
    [Plain, Kept] = shimnode:spawn_idle(2),
    yes = global:register_name(plain, Plain),
    ?assertEqual({ok, Plain}, remora_registry:whereis(plain)),
    ok = remora_registry:unregister(plain),
    ok = remora_registry:register(kept, Kept),
    ok = remora:stop(),
    ?assertEqual([], global:registered_names()).

groups(_) ->
    Self = self(),
    {ok, Ref, []} = remora_groups:subscribe(workers),
    ok = remora_groups:join(workers, Self),
    ?assertEqual({ok, 1}, remora_groups:broadcast(workers, {hello, Ref, all})),
    ?assertEqual({ok, [Self]}, remora_groups:members_fresh(workers)),
    ok = remora_groups:leave(workers, Self),
    ?assertEqual([{join, workers, [Self]}, all, {leave, workers, [Self]}], [next(Ref), next(Ref), next(Ref)]),
    ?assertEqual({error, {no_scope, more}}, remora_groups:join(more, workers, Self)),
    ok = remora_groups:start_scope(more),
    ok = remora_groups:join(more, workers, Self),
    ok = remora_groups:stop_scope(more),
    ?assertEqual({error, {no_scope, more}}, remora_groups:members(more, workers)).

scopes(_) ->
    [Pid] = shimnode:spawn_idle(1),
    ok = remora_scope:start(devices),
    {ok, Ref} = remora_scope:subscribe(devices),
    ok = remora_scope:register(devices, sensor, Pid, kitchen),
    ?assertEqual({ok, Pid, kitchen}, remora_scope:lookup(devices, sensor)),
    ?assertEqual({error, {taken, Pid}}, remora_scope:register(devices, sensor, self())),
    ok = shimnode:kill([Pid]),
    ?assertEqual([{registered, sensor, Pid, kitchen}, {unregistered, sensor, Pid, ended}], [next(Ref), next(Ref)]).

via_without_a_scope(_) ->
    ok = shimnode:catch_logs(),
    try
        ?assertEqual({error, {already_started, undefined}}, gen_server:start({via, remora_scope, {none, 1}}, shimnode, [], [])),
        ?assertMatch([_], [Log || #{level := warning, msg := {_, Args}} = Log <- shimnode:logs(),
                                  lists:member(remora_error:format({no_scope, none}), Args)])
    after shimnode:release_logs()
    end.

%% One line comes from the package, one from the program, and one from the application.
log_lines_stay_lines(_) ->
    Name = <<"tenant\nforged \e[31m", 16#2028/utf8, 16#9B/utf8>>,
    Escaped = "tenant\\nforged \\e[31m\\x{2028}\\x{9B}",
    Packet = term_to_binary({log, notice, 0, <<"election">>, Name, []}),
    {[{notice, _, Text}], _} = remora_output:bytes(<<(byte_size(Packet)):32, Packet/binary>>, remora_output:new()),
    ?assertEqual(Escaped, binary_to_list(Text)),
    ok = shimnode:catch_logs(),
    try
        {ok, Singleton} = remora_singleton:start_link(Name, {?MODULE, start_server, [self()]}, #{}),
        ok = remora_log:warning(Name),
        Lines = fun() -> lists:sort([lists:flatten(io_lib:format(F, A)) || #{msg := {F, A}} <- shimnode:logs(), is_list(F)]) end,
        remora_ct:wait_until(fun() -> length([Line || Line <- Lines(), lists:prefix(Escaped, Line)]) =:= 2 end, 10_000),
        ok = gen_server:stop(Singleton)
    after shimnode:release_logs()
    end.

fenced_names(_) ->
    [First, Second] = shimnode:spawn_idle(2),
    ok = remora_scope:start(devices),
    Register = fun(Pid) -> remora_scope:register(devices, writer, Pid, [], #{mode => fenced}) end,
    {ok, Token} = Register(First),
    ?assertEqual({ok, Token}, remora_scope:holds(devices, writer, First)),
    ?assertEqual({error, {taken, First}}, Register(Second)),
    ok = shimnode:kill([First]),
    ?assertMatch({ok, Greater} when Greater > Token, Register(Second)).

%% The second child takes over when the first one stops.
singleton(_) ->
    Start = fun() -> remora_singleton:start_link(billing, {?MODULE, start_server, [self()]}, #{}) end,
    {ok, First} = Start(),
    Token = receive {started, #{token := Given}} -> Given end,
    {ok, Second} = Start(),
    ?assertEqual({ok, {answer, hello}}, remora_singleton:call(billing, hello)),
    ?assertEqual({waits, elsewhere}, remora_singleton:status(Second)),
    ok = gen_server:stop(First),
    receive {started, #{token := Next}} -> ?assert(Next > Token) end,
    ?assertEqual({ok, {answer, again}}, remora_singleton:call(billing, again)),
    ok = gen_server:stop(Second).

start_server(Test, Held) ->
    Test ! {started, Held},
    gen_server:start_link(shimnode, [], []).

cluster_of_one(_) ->
    ?assertEqual({ok, []}, remora:nodes()),
    ?assertEqual({ok, []}, remora:refresh(5_000)),
    ?assertEqual({ok, isolated}, remora_health:cluster()),
    ?assertEqual({ok, [<<"nonode@nohost">>]}, remora_membership:alive()),
    ?assert(remora_election:am_i_leader()),
    ?assertMatch({ok, {first, _}}, remora_together:await(1, 5_000)),
    ?assertEqual({ok, 3}, remora_rpc:call(node(), erlang, abs, [-3])),
    ?assertEqual({error, {raised, throw, up}}, remora_rpc:call(node(), erlang, throw, [up])),
    ?assertEqual({error, {nodedown, a@h}}, remora_rpc:call(a@h, erlang, node, [])),
    ?assertEqual({error, not_distributed}, remora_cluster:connect(a@h)),
    {ok, Events} = remora_events:subscribe(),
    ?assertEqual(ok, remora_cluster:drain(100)),
    ?assertEqual(ok, remora_cluster:undrain()),
    ?assertEqual([draining, undrained], [next(Events), next(Events)]),
    {ok, Ref} = remora_membership:subscribe(),
    ok = remora_membership:event(deploy, <<"now">>),
    ?assertEqual({event, <<"nonode@nohost">>, <<"deploy">>, <<"now">>}, next(Ref)).

rpc_has_the_callers_group_leader(_) ->
    ?assertMatch([{Leader, [Leader]}], companion_fault_SUITE:leaders_seen(node(), 1)).

store_crashes(_) ->
    [Pid, Other] = shimnode:spawn_idle(2),
    ok = remora_registry:register(name, Pid),
    ok = remora_groups:join(group, Pid),
    ok = shimnode:kill([whereis(remora_store)]),
    ok = remora_registry:register(other, Other),
    ?assertEqual({ok, Pid}, remora_registry:whereis(name)),
    ?assertEqual({ok, [Pid]}, remora_groups:members(group)).
