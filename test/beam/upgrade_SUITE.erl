%% upgrade_SUITE: a VM with the package and the companion of the last release (release.sh) shares
%% a cluster with one of this tree, as in the middle of a rolling upgrade. The group names the release
%% of a third VM. Whatever runs on the VMs, also in entity_app, must use only functions of both releases.
-module(upgrade_SUITE).
-compile([export_all, nowarn_export_all]).
-include_lib("stdlib/include/assert.hrl").
-import(remora_ct, [rcall/4, run/2]).
-import(entity_cluster_SUITE, [app/3, await/1, journal/1, name/1]).

-define(KEYS, lists:seq(1, 24)).
-define(CALL_MS, 60_000).
-define(SINGLE, <<"single">>).

suite() -> [{timetrap, {minutes, 5}}].
all() -> [{group, old}, {group, new}].

groups() ->
    WithThird = [entities_move_without_loss, entities_survive_a_kill, gleam_singleton_moves],
    [{old, [], [names_are_shared, calls_follow_joins, broadcasts_arrive, entities_answer_callers,
                singleton_hands_over | WithThird]},
     {new, [], WithThird}].

init_per_suite(Config) ->
    ct:timetrap({minutes, 30}),
    Here = filename:dirname(proplists:get_value(source, module_info(compile))),
    Output = os:cmd("'" ++ Here ++ "/../compat/release.sh'"),
    Tree = lists:last(string:lexemes(Output, "\n")),
    ?assert(filelib:is_dir(Tree), Output),
    remora_ct:start_suite(?MODULE, [{old_tree, Tree} | Config]).

end_per_suite(Config) -> remora_ct:stop_suite(Config).

init_per_group(Release, Config) -> [{third, Release} | Config].
end_per_group(_, _) -> ok.

%% The lease is long, so that a stall of the test machine is not taken for a lost host.
init_per_testcase(_, Config) ->
    Vms = [start_vm(Release, Config) || Release <- [old, new, proplists:get_value(third, Config)]],
    Options = #{election => #{cluster_size => 3, name_lease => 6_000}, call_timeout => ?CALL_MS,
                discovery => #{sources => [{nodes, [name(Vm) || Vm <- Vms]}]}},
    [{ok, _} = shim_ct:start(Vm, Options#{binary => {at, Program}})
     || #{program := Program} = Vm <- Vms],
    entity_cluster_SUITE:await_voters(hd(Vms)),
    [{peers, Vms} | Config].

end_per_testcase(_, Config) -> remora_ct:stop_group(Config).

start_vm(old, Config) ->
    Tree = proplists:get_value(old_tree, Config),
    Options = #{modules => [?MODULE, shimnode, entity_app, entity_order_SUITE],
                otp_args => ["-pa", Tree ++ "/ebin"]},
    Vm = start_vm("old", Tree ++ "/priv/remora", Options, Config),
    ?assertEqual(Tree ++ "/ebin/remora_entity.beam", rcall(Vm, code, which, [remora_entity])),
    Vm;
start_vm(new, Config) ->
    start_vm("new", remora_ct:remora_program(),
             shim_ct:peer_opts(?MODULE, [entity_app, entity_order_SUITE]), Config).

start_vm(Name, Program, Options, Config) ->
    Named = Options#{name => remora_ct:unique(Name)},
    (remora_ct:start_peer(maps:merge(remora_ct:opts(Config), Named)))#{program => Program}.

both_ways(Config, Test) ->
    [Old, New, _] = remora_ct:peers(Config),
    Test(Old, New),
    Test(New, Old).

names_are_shared(Config) ->
    [ok = rcall(Vm, remora_scope, start, [scope]) || Vm <- remora_ct:peers(Config)],
    both_ways(Config, fun(#{node := Key} = Writer, Reader) ->
        [Pid] = rcall(Writer, shimnode, spawn_idle, [1]),
        ok = rcall(Writer, remora_registry, register, [Key, Pid]),
        ok = rcall(Writer, remora_groups, join, [Key, Pid]),
        ok = rcall(Writer, remora_scope, register, [scope, Key, Pid, meta]),
        await(fun() -> rcall(Reader, remora_registry, whereis, [Key]) =:= {ok, Pid} end),
        await(fun() -> rcall(Reader, remora_groups, members, [Key]) =:= {ok, [Pid]} end),
        await(fun() -> rcall(Reader, remora_scope, lookup, [scope, Key]) =:= {ok, Pid, meta} end)
    end).

calls_follow_joins(Config) ->
    [ok = rcall(Vm, remora_scope, start, [chat]) || Vm <- remora_ct:peers(Config)],
    both_ways(Config, fun(Writer, #{node := Reader}) ->
        await(fun() -> rcall(Writer, net_adm, ping, [Reader]) =:= pong end),
        ?assert(run(Writer, fun() ->
            Call = fun({run, Fun}) -> remora_rpc:call(Reader, erlang, apply, [Fun, []]) end,
            entity_order_SUITE:follows(Reader, entity_order_SUITE:join(scope), Call)
        end))
    end).

broadcasts_arrive(Config) ->
    both_ways(Config, fun(#{node := Group} = Host, Sender) ->
        {Pid, _} = rcall(Host, shimnode, hear, [fun erlang:node/0]),
        Members = lists:duplicate(20, Pid),
        ok = rcall(Host, remora_groups, join, [Group, Members]),
        await(fun() -> rcall(Sender, remora_groups, members, [Group]) =:= {ok, Members} end),
        [{ok, 20} = rcall(Sender, remora_groups, broadcast, [Group, N]) || N <- [1, 2]],
        ?assertEqual([N || N <- [1, 2], _ <- Members], shim_ct:heard(Host, Pid, 40))
    end).

%% ---- Entities ---------------------------------------------------------------------------------

entities_answer_callers(Config) ->
    both_ways(Config, fun(Host, Caller) ->
        ok = app(Host, start, [#{}]),
        ok = app(Caller, start, [none, #{}]),
        await_owners([Host, Caller], [Host]),
        {ok, {Pid, _Token}} = app(Caller, call, [ann, who]),
        ?assertEqual(name(Host), node(Pid)),
        ?assertEqual({ok, Pid}, rcall(Caller, remora_entity, whereis, [things, ann])),
        Ask = fun(Address) -> {ok, {run, fun() -> remora_reply:send(Address, self()) end}} end,
        ?assertEqual({ok, Pid}, run(Caller, fun() ->
            remora_entity_ffi:call(<<"things">>, ann, ?CALL_MS, Ask)
        end)),

        Burst = lists:seq(1, 5_000),
        {ok, _} = run(Caller, fun() ->
            [ok = remora_entity:cast(things, ben, N) || N <- Burst],
            entity_app:call(ben, who)
        end),
        ?assertEqual([started | Burst], app(Host, events, [ben])),

        %% The second call meets whatever the host remembers of the failed start.
        [?assertMatch({error, {not_delivered, {start_failed, _}}},
                      app(Caller, call, [refuses, who])) || _ <- [first, second]],
        Crash = {run, fun() -> exit(on_purpose) end},
        ?assertMatch({error, {maybe_handled, _}}, app(Caller, call, [ann, Crash])),
        ?assertMatch({ok, {Next, _}} when Next =/= Pid, app(Caller, call, [ann, who])),
        [app(Vm, stop, []) || Vm <- [Caller, Host]]
    end).

%% Both releases send all the time, and each of them leads while shards move in both directions.
entities_move_without_loss(Config) ->
    [Old, New, Third] = Vms = remora_ct:peers(Config),
    Both = [Old, New],
    app(Third, keep_journal_at, [name(New)]),
    [ok = app(Vm, start, [#{shutdown => ?CALL_MS}]) || Vm <- Both],
    await_owners(Both, Both),
    Senders = [{Vm, app(Vm, start_traffic, [?KEYS])} || Vm <- Both],
    Settle = fun(Hosts) -> await_owners(Both, Hosts), await_traffic(Hosts, Senders) end,
    Settle(Both),
    both_ways(Config, fun(From, To) ->
        make_leader(To, Vms),
        ok = rcall(From, remora_cluster, drain, [?CALL_MS]),
        Settle([To]),
        ok = rcall(From, remora_cluster, undrain, []),
        Settle(Both)
    end),
    ok = app(Third, start, [#{shutdown => ?CALL_MS}]),
    await_owners(Vms, Vms),
    [{ok, _} = app(Third, call, [Key, who]) || Key <- ?KEYS],
    [ok = rcall(Third, remora_entity, cast, [things, Key, last_words]) || Key <- ?KEYS],
    remora_ct:terminate(Third),
    Settle(Both),

    Journal = check_traffic(Senders, ?KEYS),
    ?assertEqual(?KEYS, lists:sort([Key || {_, Key, _, last_words} <- Journal])).

entities_survive_a_kill(Config) ->
    [Old, New, Third] = Vms = remora_ct:peers(Config),
    [ok = app(Vm, start, [#{}]) || Vm <- Vms],
    await_owners(Vms, Vms),
    Who = fun(Vm) -> [app(Vm, call, [Key, who]) || Key <- ?KEYS] end,
    Before = Who(Old),
    ?assertEqual(Before, Who(New)),
    remora_ct:kill(Third),
    await_owners([Old, New], [Old, New]),
    After = Who(Old),
    ?assertEqual(After, Who(New)),
    lists:zipwith(fun({ok, {Pid, Token}}, {ok, {_, Next}}) ->
                      ?assertEqual(node(Pid) =:= name(Third), Next > Token)
                  end, Before, After).

await_owners(Observers, Hosts) ->
    IsBalanced = fun(Vm) ->
        {ok, #{shards := Shards, owners := Owners}} = rcall(Vm, remora_entity, status, [things]),
        Shares = [maps:get(name(Host), Owners, 0) || Host <- Hosts],
        lists:sum(Shares) =:= Shards andalso lists:max(Shares) - lists:min(Shares) =< 1
    end,
    await(fun() -> lists:all(IsBalanced, Observers) end).

make_leader(Vm, Vms) ->
    Companion = entity_cluster_SUITE:companion(Vm),
    await(fun() ->
        [rcall(Other, remora_election, transfer, [Companion]) || Other <- Vms -- [Vm]],
        {ok, #{role := Role}} = rcall(Vm, remora_election, status, []),
        Role =:= leader
    end).

%% ---- Singletons -------------------------------------------------------------------------------

singleton_hands_over(Config) ->
    [Old | _] = Vms = remora_ct:peers(Config),
    Arguments = [start_server, #{handover => fun erlang:node/1}],
    Call = fun() -> remora_singleton:call(single, who, ?CALL_MS) end,
    Token = fun(Host) ->
        await_singleton(Vms, Host),
        [{ok, {_, Same}}] = lists:usort([run(Vm, Call) || Vm <- Vms]),
        Same
    end,
    ok = rcall(Old, ?MODULE, supervise, Arguments),
    both_ways(Config, fun(From, To) ->
        Before = Token(From),
        ok = rcall(To, ?MODULE, supervise, Arguments),
        await(fun() -> length(rcall(From, remora_turn_server, candidates, [?SINGLE])) =:= 2 end),
        app(From, stop, []),
        ?assert(Token(To) > Before),
        ?assertEqual({ok, name(From)}, lists:last(app(To, events, [handed_over])))
    end).

start_server(#{token := Token, handed_over := State}) ->
    entity_app:note(handed_over, Token, State),
    entity_app:start_link(single, Token).

gleam_singleton_moves(Config) ->
    [Old, New, Third] = remora_ct:peers(Config),
    ok = app(New, start, [none, #{}]), % It creates the journal.
    app(New, stop, []),
    app(Third, keep_journal_at, [name(New)]),
    ok = rcall(Third, ?MODULE, supervise, [start_actor, #{}]),
    await_singleton([Old, New], Third),
    Senders = [{Vm, rcall(Vm, erlang, spawn, [?MODULE, gleam_traffic, [1]])} || Vm <- [Old, New]],
    await_traffic([New], Senders),
    Move = fun(Stop, To) ->
        ok = rcall(To, ?MODULE, supervise, [start_actor, #{}]),
        Stop(),
        await_singleton([Old, New], To),
        await_traffic([To], Senders)
    end,
    Move(fun() -> remora_ct:terminate(Third) end, Old),
    both_ways(Config, fun(From, To) -> Move(fun() -> app(From, stop, []) end, To) end),
    check_traffic(Senders, [single]).

supervise(Start, Options) ->
    Patient = Options#{shutdown => ?CALL_MS, handover_timeout => ?CALL_MS},
    entity_app:supervise(remora_singleton:child_spec(single, {?MODULE, Start, []}, Patient)).

%% This function and the next call what the Gleam module remora/singleton calls.
start_actor(#{token := Token}) ->
    {ok, Pid} = entity_app:start_link(single, Token),
    Codec = fun({encoded, Message}) -> {ok, Message} end,
    {ok, nil} = remora_entity_ffi:serve_singleton(?SINGLE, Pid, {subject, Pid, routed}, Codec),
    {ok, Pid}.

gleam_traffic(First) ->
    Last = First + 7,
    [{ok, nil} = remora_entity_ffi:send_singleton(?SINGLE, {ok, {encoded, {number, self(), N}}})
     || N <- lists:seq(First, Last)],
    Ask = fun(Address) -> {ok, {encoded, {run, fun() -> remora_reply:send(Address, Last) end}}} end,
    {ok, Last} = remora_entity_ffi:call_singleton(?SINGLE, ?CALL_MS, Ask),
    receive {stop, From} -> From ! {self(), Last, []}
    after 2 -> gleam_traffic(Last + 1)
    end.

await_singleton(Observers, #{node := Host}) ->
    IsThere = fun(Vm) ->
        case rcall(Vm, remora_singleton, whereis, [single]) of
            {ok, Pid} -> node(Pid) =:= Host;
            {error, _} -> false
        end
    end,
    await(fun() -> lists:all(IsThere, Observers) end).

%% ---- Traffic ----------------------------------------------------------------------------------

%% Waits until the journal of each VM has another message of each sender.
await_traffic(Vms, Senders) ->
    [begin
         Pattern = [{{'_', '_', '_', {number, Pid, '_'}}, [], [true]}],
         Count = fun() -> rcall(Vm, ets, select_count, [entity_app, Pattern]) end,
         Before = Count(),
         await(fun() -> Count() > Before end)
     end || Vm <- Vms, {_, Pid} <- Senders].

%% Each key got every number once and in order, and never had two processes. Returns the journal.
check_traffic(Senders, Keys) ->
    Sent = [{Pid, app(Vm, stop_traffic, [Pid])} || {Vm, Pid} <- Senders],
    Journal = journal([Vm || {Vm, _} <- Senders]),
    [begin
         Events = [{What, Token} || {_, K, Token, What} <- Journal, K =:= Key],
         [?assertEqual({Key, lists:seq(1, Count), []},
                       {Key, [N || {{number, From, N}, _} <- Events, From =:= Pid], Errors})
          || {Pid, {Count, Errors}} <- Sent],
         entity_cluster_SUITE:one_after_another(
             [Event || {What, _} = Event <- Events, entity_cluster_SUITE:is_life_event(What)])
     end || Key <- Keys],
    Journal.
