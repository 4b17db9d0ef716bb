%% growth_SUITE: the store and the processes around it cost the same beside ten times as much of
%% anything else. Each case compares reductions at two sizes, unless it says otherwise.
-module(growth_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT, 120_000).
-define(SCOPE, growth).

all() -> [{group, list_to_atom(lists:concat([otp, ?OTP_RELEASE]))}].

groups() ->
    Cases = [bulk_writes_skip_the_mailbox, bulk_writes_keep_the_answers_that_came_in_time,
             bulk_writes_fail_with_the_store, unsubscribing_skips_older_messages],
    [{Group, [], Cases} || {group, Group} <- all()].

suite() -> [{timetrap, {minutes, 5}}].
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).
init_per_group(Group, Config) -> remora_ct:start_group(Group, Config, shim_ct:peers(?MODULE, 1)).
end_per_group(_, Config) -> remora_ct:stop_group(Config).

%% ---- Callers -----------------------------------------------------------------------------------

bulk_writes_skip_the_mailbox(Config) ->
    in_vm(Config, visible, fun() ->
        Write = fun() ->
                    Names = [{make_ref(), self(), []} || _ <- lists:seq(1, 100)],
                    [ok] = lists:usort(remora_scope:register_many(?SCOPE, Names))
                end,
        assert_flat(fun(Size) -> beside_messages(Size, Write) end, 2_000)
    end).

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

mailbox() -> element(2, process_info(self(), messages)).

is_in(Pid, Module) ->
    case process_info(Pid, [status, current_function]) of
        [{status, waiting}, {current_function, {Module, _, _}}] -> true;
        _ -> false
    end.

await(Condition) ->
    ok = remora_time:await(Condition, ?WAIT),
    ?assert(Condition()).
