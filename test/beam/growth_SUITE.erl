%% growth_SUITE: the store and the processes around it cost the same beside ten times as much of
%% anything else. Each case compares reductions at two sizes, unless it says otherwise.
-module(growth_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT, 120_000).
-define(SCOPE, growth).

all() -> [{group, list_to_atom(lists:concat([otp, ?OTP_RELEASE]))}].

groups() ->
    Cases = [bulk_writes_keep_the_answers_that_came_in_time,
             bulk_writes_fail_with_the_store, unsubscribing_skips_older_messages,
             subscribers_end_cheaply_among_many, large_topics_keep_their_order,
             other_prefixes_do_not_count, prefixes_match_in_the_order_of_subscription,
             exits_skip_the_mailbox_of_the_store, waiting_exits_share_an_event,
             announced_members_skip_the_mailbox_of_the_feed, fenced_names_end_without_a_scan,
             waiting_joins_share_a_call_of_pg,
             waiting_writers_resume_in_turn, local_members_copy_no_others,
             other_scopes_do_not_count, other_elections_do_not_count,
             tables_of_scopes_outlive_the_store_and_end_with_the_scope],
    [{Group, [], Cases} || {group, Group} <- all()].

suite() -> [{timetrap, {minutes, 5}}].
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).
init_per_group(Group, Config) -> remora_ct:start_group(Group, Config, shim_ct:peers(?MODULE, 1)).
end_per_group(_, Config) -> remora_ct:stop_group(Config).

%% ---- Callers -----------------------------------------------------------------------------------

%% The first write needs the companion, and the others are answered before it.
bulk_writes_keep_the_answers_that_came_in_time(Config) ->
    Vm = remora_ct:peer(1, Config),
    with_scope(Vm, visible, fun() ->
        Caller = remora_ct:run(Vm, fun() -> spawn(fun serve/0) end),
        Write = fun() ->
                    Puts = [{put, ?SCOPE, name, Key, self(), [], How}
                            || {Key, How} <- [{a, arbitrated}, {b, eventual}, {c, update}]],
                    remora_store:write_all(Puts, fun() -> 2_000 end)
                end,
        shim_ct:freeze_unnoticed(Vm),
        Answers = remora_ct:rcall(Vm, ?MODULE, run_in, [Caller, Write], ?WAIT),
        shim_ct:thaw_unnoticed(Vm),
        ?assertEqual([{error, timeout}, {ok, ok}, {ok, {error, not_there}}], Answers),
        Late = fun() -> {ok, ok} = remora_store:write(flush, ?WAIT), mailbox() end,
        ?assertEqual([], remora_ct:rcall(Vm, ?MODULE, run_in, [Caller, Late], ?WAIT))
    end).

bulk_writes_fail_with_the_store(Config) ->
    in_vm(Config, visible, fun() ->
        {Store, Caller} = {whereis(remora_store), self()},
        ok = sys:suspend(Store),
        spawn(fun() -> await(fun() -> is_in(Caller, remora_store) end), exit(Store, kill) end),
        ?assertEqual([{error, not_running}, {error, not_running}],
                     remora_store:write_all([ready, ready], fun() -> infinity end)),
        ?assertEqual([], mailbox())
    end).

%% The first kind goes to remora_subscribers, and the second through the store.
unsubscribing_skips_older_messages(Config) ->
    in_vm(Config, visible, fun() ->
        Subscribe = fun() ->
                        {ok, Direct} = remora_scope:subscribe(?SCOPE),
                        {ok, Watch, []} = remora_scope:watch(?SCOPE, group),
                        ok = remora_scope:join(?SCOPE, group, self()),
                        ok = remora_scope:leave(?SCOPE, group, self()),
                        [ok = remora_scope:unsubscribe(Ref) || Ref <- [Direct, Watch]]
                    end,
        assert_flat(fun(Size) -> beside_messages(Size, Subscribe) end, 2_000)
    end).

%% Call must leave the mailbox as it was.
beside_messages(Count, Call) ->
    run_in(spawn_opt(fun serve/0, [link, {min_heap_size, 500_000}]), fun() ->
        Messages = lists:seq(1, Count),
        lists:foreach(fun(Message) -> self() ! Message end, Messages),
        Cost = least(fun() -> reductions(self(), Call) end),
        ?assert(Messages =:= mailbox()),
        Cost
    end).

%% ---- Subscriptions -----------------------------------------------------------------------------

%% Reductions miss the work of ETS, so this compares the CPU time of the VM. The cost was ten times
%% as high among the many. Each subscriber ends by itself, after the server has removed the last one.
subscribers_end_cheaply_among_many(Config) ->
    in_vm(Config, visible, fun() ->
        Cost = fun(Topic, Size) ->
                   Stays = spawn(fun serve/0),
                   _ = [subscribe(Topic, Stays) || _ <- lists:seq(1, Size)],
                   Least = least(fun() -> cpu_ms(fun() -> come_and_go(Topic, 2_000) end) end),
                   exit(Stays, kill),
                   await_no_subscriptions(),
                   Least
               end,
        [begin
             {Small, Large} = {Cost(Topic, 200), Cost(Topic, 20_000)},
             ?assert(Large =< 3 * Small + 20, {Topic, Small, Large})
         end || Topic <- [{node, 'other@127.0.0.1'}, {native, ?SCOPE, {prefix, <<"a">>}}]]
    end).

come_and_go(Topic, Count) ->
    lists:foreach(fun(_) ->
                      {Pid, Monitor} = spawn_monitor(fun() -> subscribe(Topic, self()) end),
                      receive {'DOWN', Monitor, process, Pid, normal} -> ok end
                  end, lists:seq(1, Count)).

%% A match specification or an ordered table would confuse these topics.
large_topics_keep_their_order(Config) ->
    in_vm(Config, visible, fun() ->
        Topics = [{name, Name} || Name <- ['_', '$1', 1, 1.0]],
        Add = fun() -> [{Topic, subscribe(Topic, self())} || _ <- lists:seq(1, 100), Topic <- Topics] end,
        First = Add(),
        restart_subscribers(),
        {Ended, Kept} = lists:partition(fun(_) -> rand:uniform(4) > 1 end, First),
        [ok = remora_subscriptions:unsubscribe(Ref) || {_, Ref} <- Ended],
        All = Kept ++ Add(),
        [begin
             ok = remora_subscriptions:tell([Topic], tag, event),
             ?assertEqual([{tag, Ref, event} || {Of, Ref} <- All, Of =:= Topic], take_messages())
         end || Topic <- Topics],
        ?assertEqual(All, [One || {Topic, Ref} = One <- Ended ++ All, remora_subscriptions:exists(Topic, Ref)]),
        [ok = remora_subscriptions:unsubscribe(Ref) || {_, Ref} <- All],
        await_no_subscriptions()
    end).

%% The other prefixes have many lengths, and sort before and after the key.
other_prefixes_do_not_count(Config) ->
    in_vm(Config, visible, fun() ->
        Key = binary:copy(<<"m">>, 500),
        Write = fun() ->
                    ok = remora_scope:register(?SCOPE, Key, self()),
                    ok = remora_scope:unregister(?SCOPE, Key)
                end,
        Cost = fun(Size) ->
                   [{ok, _} = remora_scope:subscribe(?SCOPE, {prefix, <<"m", N:(2 + N div 4)/little-unit:8>>})
                    || N <- lists:seq(1, Size)],
                   least(fun() -> reductions(whereis(remora_store), Write) end)
               end,
        assert_flat(Cost, 200)
    end).

prefixes_match_in_the_order_of_subscription(Config) ->
    in_vm(Config, visible, fun() ->
        Random = fun() -> << <<(rand:uniform(3) - 1)>> || _ <- lists:seq(2, rand:uniform(6)) >> end,
        All = [{Scope, Prefix, subscribe({native, Scope, {prefix, Prefix}}, self())}
               || _ <- lists:seq(1, 300), Scope <- [a, '_', z], Prefix <- [Random()]],
        restart_subscribers(),
        Check = fun({_, _, Ended}, Before) ->
                    ok = remora_subscriptions:unsubscribe(Ended),
                    {Left, Key} = {lists:keydelete(Ended, 3, Before), Random()},
                    ok = remora_subscriptions:tell_of_key('_', Key, tag, event),
                    ?assertEqual([{tag, Ref, event} || {'_', Prefix, Ref} <- Left,
                                                       lists:prefix(binary_to_list(Prefix), binary_to_list(Key))],
                                 take_messages()),
                    Left
                end,
        [] = lists:foldl(Check, All, All),
        await_no_subscriptions()
    end).

subscribe(Topic, Pid) ->
    {ok, Ref} = remora_subscriptions:subscribe(Topic, Pid),
    Ref.

restart_subscribers() ->
    ok = supervisor:terminate_child(remora_local_sup, remora_subscribers),
    {ok, _} = supervisor:restart_child(remora_local_sup, remora_subscribers).

await_no_subscriptions() ->
    Tables = [Table || Table <- remora_state:kept_tables(), lists:prefix("remora_subscr", atom_to_list(Table))],
    await(fun() -> lists:all(fun(Table) -> ets:info(Table, size) =:= 0 end, Tables) end).

%% ---- Servers that fall behind ------------------------------------------------------------------

%% Another message comes between any two exits.
exits_skip_the_mailbox_of_the_store(Config) ->
    in_vm(Config, visible, fun() ->
        Cost = fun(Size) ->
                   Pids = [spawn(fun serve/0) || _ <- lists:seq(1, Size)],
                   [ok] = lists:usort(remora_scope:register_many(?SCOPE, [{Pid, Pid, []} || Pid <- Pids])),
                   Exit = fun(Pid) -> kill(Pid), remora_store ! other end,
                   Total = catch_up(whereis(remora_store), fun() -> lists:foreach(Exit, Pids) end),
                   await(fun() -> remora_scope:count(?SCOPE) =:= {ok, #{names => 0, members => 0}} end),
                   Total div Size
               end,
        assert_flat(Cost, 500)
    end).

%% Other messages come between the exits. A round is repeated if the last exit was still on its way.
waiting_exits_share_an_event(Config) ->
    in_vm(Config, visible, fun() ->
        Events = fun() ->
                     {Group, Pids} = {make_ref(), [spawn(fun serve/0) || _ <- lists:seq(1, 10)]},
                     ok = remora_groups:join(Group, Pids),
                     {ok, _, _} = remora_groups:subscribe(Group),
                     Exit = fun(Pid) -> kill(Pid), remora_store ! other end,
                     _ = catch_up(whereis(remora_store), fun() -> lists:foreach(Exit, Pids) end),
                     await(fun() -> remora_groups:members(Group) =:= {ok, []} end),
                     {ok, ok} = remora_store:write(ready),
                     length(take_messages())
                 end,
        ?assertEqual(1, least(Events))
    end).

%% The joins look like those of the companion, which must not hear of them again. `pg' has no event
%% for the last leave, and that must not hide the later event that equals it.
announced_members_skip_the_mailbox_of_the_feed(Config) ->
    in_vm(Config, hidden, fun() ->
        await(fun() -> ets:member(remora_gateway, pg) end),
        Feed = ets:lookup_element(remora_gateway, pg, 2),
        {ok, Ref, _} = remora_groups:subscribe_scope(pg),
        Announce = fun(N) -> Feed ! {join, self(), {self(), make_ref(), N}, [whereis(init)]} end,
        assert_flat(fun(Size) ->
                        catch_up(Feed, fun() -> lists:foreach(Announce, lists:seq(1, Size)) end) div Size
                    end, 200),
        _ = catch_up(Feed, fun() -> Feed ! {join, self(), group, [self()]} end),
        ok = pg:leave(group, self()),
        _ = catch_up(Feed, fun() -> Feed ! {leave, self(), [self()], [group]} end),
        [ok = pg:Change(group, self()) || Change <- [join, leave]],
        ?assertEqual([{Change, group, [self()]} || Change <- [join, leave]],
                     [receive {remora_groups, Ref, Event} -> Event after ?WAIT -> none end || _ <- [1, 2]])
    end).

%% The server has the same backlog behind few and many exits, so a scan for each would show.
fenced_names_end_without_a_scan(Config) ->
    in_vm(Config, visible, fun() ->
        ok = remora_election:start_service(#{cluster_size => 1}),
        Cost = fun(Size) ->
                   Pids = [spawn(fun serve/0) || _ <- lists:seq(1, Size)],
                   [{ok, _} = remora_scope:register(?SCOPE, Pid, Pid, [], #{mode => fenced}) || Pid <- Pids],
                   catch_up(whereis(remora_fences), fun() ->
                       lists:foreach(fun kill/1, Pids),
                       await(fun() -> remora_scope:count(?SCOPE) =:= {ok, #{names => 0, members => 0}} end),
                       [remora_fences ! other || _ <- lists:seq(1, 5_000)]
                   end)
               end,
        assert_flat(Cost, 5)
    end).

%% The first join of a scope is alone, and other groups and leaves end a run of joins.
waiting_joins_share_a_call_of_pg(Config) ->
    in_vm(Config, hidden, fun() ->
        [A, B, C, D, Dead] = [spawn(fun serve/0) || _ <- lists:seq(1, 5)],
        kill(Dead),
        Changes = [{join, 1, [A]}, {join, 1, [B, C]}, {join, 1, [A]}, {join, 1.0, [D]}, {leave, 1, [B]},
                   {join, 1, [Dead]}, {join, 1, [D]}],
        {Ref, _} = pg:monitor_scope(pg),
        Test = self(),
        Submit = fun({Number, {Change, Group, Pids}}) ->
                     remora_pg:change({Change, pg, Group, Pids}),
                     remora_pg:reply(fun() -> Test ! Number, ok end)
                 end,
        _ = catch_up(whereis(remora_pg), fun() -> lists:foreach(Submit, lists:enumerate(Changes)) end),
        await(fun() -> pg:get_members(1) =:= [D, A, C, A] end),
        ?assertEqual([{Ref, join, 1, [A]}, 1, {Ref, join, 1, [A, B, C]}, 2, 3, {Ref, join, 1.0, [D]}, 4,
                      {Ref, leave, 1, [B]}, 5, {Ref, join, 1, [D, Dead]}, 6, 7],
                     take_messages() -- [{Ref, leave, 1, [Dead]}])
    end).

%% The log has room for ten writes, and each acknowledgement frees one batch.
waiting_writers_resume_in_turn(Config) ->
    in_vm(Config, visible, fun() ->
        Limits = maps:merge(remora_replication_log:limits(), #{backlog => 10, batch => 5}),
        {[], New} = remora_replication_log:new([], Limits),
        Cost = fun(Size) ->
                   Numbers = lists:seq(1, Size),
                   Joins = [{write, {N, {join, pg, N, [self()]}, infinity}} || N <- Numbers],
                   Play = fun() -> Numbers = play_log([{connected, self(), true}, live | Joins], [], New) end,
                   reductions(self(), Play) div Size
               end,
        assert_flat(Cost, 200)
    end).

%% Returns the callers that are answered. The companion answers when nothing else is left to do.
play_log([Event | Events], Later, Before) ->
    {Effects, Log} = remora_replication_log:handle(Event, 0, fun remora_rows:read/1, Before),
    Due = [ship || ship <- Effects] ++ [gathered || gather <- Effects]
        ++ [{answer, Id, []} || {send, Calls} <- Effects, {Id, _} <- Calls],
    [From || {reply, From, _} <- Effects]
        ++ play_log([Again || {again, Again} <- Effects] ++ Events, Later ++ Due, Log);
play_log([], [Event | Later], Log) -> play_log([Event], Later, Log);
play_log([], [], _Log) -> [].

%% Returns the reductions in which the server handles the messages that Fill causes.
catch_up(Server, Fill) ->
    true = erlang:suspend_process(Server),
    _ = Fill(),
    reductions(Server, fun() ->
        true = erlang:resume_process(Server),
        gen_server:call(Server, flush, ?WAIT)
    end).

kill(Pid) ->
    Monitor = monitor(process, Pid),
    exit(Pid, kill),
    receive {'DOWN', Monitor, process, Pid, _} -> ok end.

%% ---- Reads -------------------------------------------------------------------------------------

other_scopes_do_not_count(Config) ->
    in_vm(Config, visible, fun() ->
        ok = remora_scope:start(small),
        ok = remora_groups:start_scope(small),
        ok = remora_scope:register(small, <<"name">>, self()),
        ok = remora_groups:join(small, group, self()),
        Grow = fun(Size) ->
                   Keys = [term_to_binary(make_ref()) || _ <- lists:seq(1, Size)],
                   [ok] = lists:usort(remora_scope:register_many(?SCOPE, [{Key, self(), []} || Key <- Keys])),
                   [ok = remora_groups:join(Key, self()) || Key <- Keys]
               end,
        assert_flat_reads(Grow, 1_000, [fun() -> {ok, #{names := 1}} = remora_scope:count(small) end,
                                        fun() -> {ok, [_]} = remora_scope:names(small, <<>>) end,
                                        fun() -> {ok, [group]} = remora_groups:groups(small) end])
    end).

%% The caller is killed if its heap grows to the size of the other members' metadata.
local_members_copy_no_others(Config) ->
    in_vm(Config, visible, fun() ->
        Remote = fun(N) -> binary_to_term(<<131, 88, 119, 6, "gone@h", N:32, 0:32, 1:32>>) end,
        [remora_scopes:change({entered, ?SCOPE, member, group, Remote(N), lists:seq(1, 100), 1}, 1)
         || N <- lists:seq(1, 2_000)],
        Member = self(),
        ok = remora_scope:join(?SCOPE, group, Member, metadata),
        Read = fun() ->
                   Members = remora_scope:local_members(?SCOPE, group),
                   Sent = remora_scope:broadcast_local(?SCOPE, group, news),
                   true = garbage_collect(),
                   {Members, Sent}
               end,
        ?assertEqual({{ok, [{Member, metadata}]}, {ok, 1}},
                     run_in(spawn_opt(fun serve/0, [{max_heap_size, 40_000}]), Read))
    end).

%% The rows are written as the companion's stream would write them.
other_elections_do_not_count(Config) ->
    in_vm(Config, visible, fun() ->
        Change = fun(What) -> remora_services:change(What, {remora_members, remora_services, remora_nodes}) end,
        _ = Change({election, started}),
        Grow = fun(Size) -> [Change({held, integer_to_binary(N), self(), 1}) || N <- lists:seq(1, Size)] end,
        assert_flat_reads(Grow, 1_000, [fun() -> {ok, _} = remora_cluster:companions() end,
                                        fun() -> {ok, 1} = remora_health:alive_count() end,
                                        fun() -> {error, not_held} = remora_singleton_ffi:holds(<<"a">>) end]),
        ?assertEqual([self()], remora_services:holders(<<"1">>)),
        _ = Change({election, stopped}),
        ?assertEqual([], ets:match_object(remora_services, {{holders, '_'}, '_'}))
    end).

tables_of_scopes_outlive_the_store_and_end_with_the_scope(Config) ->
    HeirCode = code:get_object_code(remora_table_heir),
    in_vm(Config, visible, fun() ->
        Before = ets:all(),
        [begin
             ok = remora_scope:start(brief),
             ok = remora_groups:start_scope(brief),
             ?assertEqual({undefined, {ok, []}}, {remora_scope:whereis(brief, 1), remora_groups:groups(brief)}),
             [ok = remora_scope:register(brief, Key, self()) || Key <- [1, 1.0]],
             ok = remora_groups:join(brief, group, self()),
             [{module, _} = reload(HeirCode) || _ <- [1, 2]],
             kill(whereis(remora_store)),
             {ok, ok} = remora_store:write(ready),
             ?assertEqual({ok, #{names => 2, members => 0}}, remora_scope:count(brief)),
             ?assertEqual({ok, [self()]}, remora_groups:members(brief, group)),
             ok = remora_scope:stop(brief),
             ok = remora_groups:stop_scope(brief),
             await(fun() -> ets:all() -- Before =:= [] end)
         end || _ <- [first, again]]
    end).

%% The purge kills each process that still runs the old code.
reload({Module, Binary, File}) ->
    await(fun() -> process_info(whereis(Module), status) =:= {status, waiting} end),
    _ = code:purge(Module),
    code:load_binary(Module, File, Binary).

assert_flat_reads(Grow, Size, Reads) ->
    Costs = fun(More) ->
                _ = Grow(More),
                [least(fun() -> reductions(self(), Read) end) || Read <- Reads]
            end,
    Small = Costs(Size),
    Large = Costs(9 * Size),
    ?assertEqual([], [Pair || {Before, After} = Pair <- lists:zip(Small, Large), After > 2 * Before]).

%% ---- Helpers -----------------------------------------------------------------------------------

in_vm(Config, Visibility, Test) ->
    Vm = remora_ct:peer(1, Config),
    InNewProcess = fun() -> run_in(spawn(fun serve/0), Test) end,
    with_scope(Vm, Visibility, fun() -> remora_ct:run(Vm, InNewProcess, 2 * ?WAIT) end).

with_scope(Vm, Visibility, Test) ->
    shim_ct:with(Vm, #{visibility => Visibility, call_timeout => ?WAIT}, fun() ->
        ok = remora_ct:rcall(Vm, remora_scope, start, [?SCOPE]),
        Test()
    end).

serve() ->
    receive {run, Alias, Fun} -> Alias ! {Alias, Fun()} end,
    serve().

run_in(Server, Fun) ->
    Alias = monitor(process, Server, [{alias, reply_demonitor}]),
    Server ! {run, Alias, Fun},
    receive
        {Alias, Result} -> Result;
        {'DOWN', Alias, process, _, Reason} -> exit(Reason)
    end.

assert_flat(Cost, Size) ->
    Small = Cost(Size),
    Large = Cost(10 * Size),
    ?assert(Large =< 2 * Small, {Small, Large}).

%% Periodic work and garbage collections only add to a count.
least(Measure) -> lists:min([Measure() || _ <- lists:seq(1, 5)]).

reductions(Pid, Fun) ->
    {reductions, Before} = process_info(Pid, reductions),
    _ = Fun(),
    {reductions, After} = process_info(Pid, reductions),
    After - Before.

cpu_ms(Fun) ->
    {Before, _} = statistics(runtime),
    _ = Fun(),
    element(1, statistics(runtime)) - Before.

take_messages() ->
    receive Message -> [Message | take_messages()]
    after 0 -> []
    end.

mailbox() -> element(2, process_info(self(), messages)).

is_in(Pid, Module) ->
    case process_info(Pid, [status, current_function]) of
        [{status, waiting}, {current_function, {Module, _, _}}] -> true;
        _ -> false
    end.

await(Condition) ->
    ok = remora_time:await(Condition, ?WAIT),
    ?assert(Condition()).
