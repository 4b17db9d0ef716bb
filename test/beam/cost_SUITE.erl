%% cost_SUITE: what one operation costs two VMs, in counts that do not depend on the clock.
%%
%% A count that exceeds its figure by a tenth fails. Whoever makes a path dearer writes the new figure
%% down, with the reason in the commit. A busy machine only adds periodic work and splits batches, so
%% the best of several rounds counts.
-module(cost_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).
-import(remora_ct, [rcall/4, run/2, wait_until/2]).

-define(WAIT, 60_000).
-define(ROUNDS_MAX, 100).
-define(COUNT, 512).
-define(MEMBERS, 1_000).
-define(MEASURED_ON, "25"). % Other releases count reductions differently.

%% Messages are those that processes send, and packets those that the VMs receive from any node.
figures(entity_call) -> #{reductions => 640, messages => 6.1, packets => 2.05};
figures(scope_join) -> #{reductions => 365, messages => 2.05, packets => 0.05};
figures(pg_join) -> #{reductions => 405, messages => 2.05, packets => 0.05};
figures(small_broadcast) -> #{reductions => 102, messages => 3.05, packets => 3.05};
figures(large_broadcast) -> #{reductions => 17_700, messages => 1_007, packets => 2.5};
figures(typed_broadcast) -> #{reductions => 26_300, messages => 1_007, packets => 2.5};
figures(native_call) -> #{reductions => 235, messages => 2.1, packets => 0.1}.

all() -> [{group, list_to_atom(lists:concat([otp, ?OTP_RELEASE]))}].

groups() ->
    Cases = [entity_call, scope_join, pg_join, small_broadcast, large_broadcast, typed_broadcast, native_call,
             lobby],
    [{Group, [], Cases} || {group, Group} <- all()].

suite() -> [{timetrap, {minutes, 3}}].
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).
end_per_group(_, Config) -> remora_ct:stop_group(Config).

init_per_group(Group, Before) ->
    Config = remora_ct:start_group(Group, Before, shim_ct:peers(?MODULE, 2)),
    Vms = remora_ct:peers(Config),
    Options = #{visibility => visible, election => #{cluster_size => 2},
                discovery => #{sources => [{nodes, [Node || #{node := Node} <- Vms]}]}},
    [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
    [ok = rcall(Vm, remora_scope, start, [rooms]) || Vm <- Vms],
    shim_ct:await_global(Vms),
    Config.

entity_call(Config) ->
    [A, B] = Vms = remora_ct:peers(Config),
    Start = fun(_Key, _Token) -> gen_server:start_link(?MODULE, [], []) end,
    [run(Vm, fun() -> unlink(element(2, remora_entity:start_link(cost, Its, #{}))) end)
     || {Vm, Its} <- [{A, none}, {B, Start}]],
    Call = fun(_) -> {ok, pong} = remora_entity:call(cost, <<"key">>, ping, ?WAIT) end,
    check(entity_call, Vms, ?COUNT, fun() -> lists:foreach(Call, lists:seq(1, ?COUNT)) end).

scope_join(Config) ->
    check_joins(scope_join, Config, fun(Group, Pid) -> remora_scope:join(rooms, Group, Pid) end,
                fun(Group) -> remora_scope:members(rooms, Group) end).

pg_join(Config) -> check_joins(pg_join, Config, fun remora_groups:join/2, fun remora_groups:members/1).

%% A round ends when the other VM has the last join.
check_joins(Name, Config, Join, Members) ->
    [_, #{node := Other}] = Vms = remora_ct:peers(Config),
    check(Name, Vms, ?COUNT, fun() ->
        Round = make_ref(),
        Member = whereis(init),
        together(remora_store, [fun() -> ok = Join({Round, N}, Member) end || N <- lists:seq(1, ?COUNT)]),
        IsThere = fun() -> Members({Round, ?COUNT}) =/= {ok, []} end,
        ok = erpc:call(Other, remora_time, await, [IsThere, ?WAIT])
    end).

%% Ten times the members may cost 15 times as much. Reductions miss what ETS copies, so the words
%% that are collected count too.
lobby(Config) ->
    Vms = remora_ct:peers(Config),
    [Small, Large] = [lobby_costs(Vms, Size) || Size <- [3_000, 30_000]],
    Growth = maps:map(fun(What, Cost) -> Cost / map_get(What, Small) end, Large),
    ct:log("~p", [Growth]),
    ?assertEqual(#{}, maps:filter(fun(_, Factor) -> Factor > 15 end, Growth)).

%% Each member joins or leaves by itself, and the oldest leaves first.
lobby_costs([A, B] = Vms, Size) ->
    Pids = rcall(A, shimnode, spawn_idle, [Size]),
    Count = fun(What) -> lists:sum([rcall(Vm, ?MODULE, stop_counting, [What]) || Vm <- Vms]) end,
    Measure = fun({Change, Members}) ->
        Before = [{What, Count(What)} || What <- [reductions, words]],
        ok = rcall(A, ?MODULE, change_each, [Change, Pids]),
        wait_until(fun() -> rcall(B, remora_groups, members, [{Change, Size}]) =/= {ok, []} end, ?WAIT),
        _ = rcall(B, sys, statistics, [remora_store, get, ?WAIT]), % It has stored the whole message.
        Costs = [{{Change, What}, Count(What) - Start} || {What, Start} <- Before],
        [?assert({ok, Members} =:= rcall(Vm, remora_groups, members, [lobby])) || Vm <- Vms],
        Costs
    end,
    Costs = lists:flatmap(Measure, [{join, lists:reverse(Pids)}, {leave, []}]),
    ok = rcall(A, shimnode, kill, [Pids]),
    maps:from_list(Costs).

%% The other VM gets the last join after all the changes, and that small group is cheap to poll.
change_each(Change, Pids) ->
    lists:foreach(fun(Pid) -> ok = remora_groups:Change(lobby, Pid) end, Pids),
    remora_groups:join({Change, length(Pids)}, hd(Pids)).

small_broadcast(Config) -> check_broadcasts(small_broadcast, Config, 3, ?COUNT, fun(Pid) -> Pid end).
large_broadcast(Config) -> check_broadcasts(large_broadcast, Config, ?MEMBERS, 32, fun(Pid) -> Pid end).

typed_broadcast(Config) ->
    check_broadcasts(typed_broadcast, Config, ?MEMBERS, 32, fun(Pid) ->
        Forward = {forward, fun(Term) -> {ok, Term} end, fun(Term) -> Pid ! Term, nil end},
        {ok, Relay} = remora_relay:door(Pid, {group, "pg", "typed", Pid}, Forward),
        Relay
    end).

%% For a large group, copies of this message are far slower than a round trip.
check_broadcasts(Name, Config, Members, Count, Through) ->
    [A, #{node := Other} = B] = Vms = remora_ct:peers(Config),
    Message = <<0:(10 * Members)/unit:8>>,
    run(B, fun() -> [ok = remora_groups:join(Name, Through(spawn(?MODULE, sink, [])))
                     || _ <- lists:seq(1, Members)] end),
    wait_until(fun() -> rcall(A, remora_groups, broadcast, [Name, Message]) =:= {ok, Members} end, ?WAIT),
    check(Name, Vms, Count, fun() ->
        [{ok, Members} = remora_groups:broadcast(Name, Message) || _ <- lists:seq(1, Count)],
        pong = net_adm:ping(Other)
    end).

sink() -> receive _ -> sink() end.

%% Sixty-four calls wait for the batcher, as those of so many callers do.
native_call(Config) ->
    [A, _] = remora_ct:peers(Config),
    Options = #{name => cost, program => native_SUITE:support("unruly_service"), start_timeout => ?WAIT},
    Call = fun(Function, Argument) -> remora_native:call(cost, m, Function, [Argument], ?WAIT) end,
    Service = run(A, fun() -> {ok, Pid} = remora_native:start_link(Options), unlink(Pid), Pid end),
    wait_until(fun() -> run(A, fun() -> Call(is_batched, small) end) end, ?WAIT),
    check(native_call, [A], 64, fun() ->
        together(remora_native:node(cost), [fun() -> N = Call(same, N) end || N <- lists:seq(1, 64)])
    end),
    rcall(A, gen_server, stop, [Service]).

%% The server finds all the requests in its mailbox, however the callers are scheduled.
together(Server, Calls) ->
    Pid = whereis(Server),
    true = erlang:suspend_process(Pid),
    Callers = [spawn_monitor(Call) || Call <- Calls],
    lists:foreach(fun({Caller, _}) -> await_request(Caller) end, Callers),
    true = erlang:resume_process(Pid),
    [receive {'DOWN', Monitor, _, _, Reason} -> normal = Reason end || {_, Monitor} <- Callers].

await_request(Caller) ->
    process_info(Caller, status) =:= {status, waiting} orelse erlang:yield() andalso await_request(Caller).

check(Name, Vms, Count, Round) ->
    Skipped = [reductions || erlang:system_info(otp_release) =/= ?MEASURED_ON],
    ?assertEqual(#{}, excess(maps:without(Skipped, figures(Name)), Vms, Count, Round, #{}, ?ROUNDS_MAX)).

%% Returns the counts that were too high in every round, each with its least value and its figure.
excess(Figures, [Caller | _] = Vms, Count, Round, Before, RoundsLeft) ->
    Measure = fun(What, _) ->
                      Starts = [rcall(Vm, ?MODULE, start_counting, [What]) || Vm <- Vms],
                      remora_ct:run(Caller, fun() -> Round(), ok end, ?WAIT),
                      Ends = [rcall(Vm, ?MODULE, stop_counting, [What]) || Vm <- Vms],
                      min(maps:get(What, Before, infinity), (lists:sum(Ends) - lists:sum(Starts)) / Count)
              end,
    Least = maps:map(Measure, Figures),
    Over = maps:filter(fun(What, Figure) -> map_get(What, Least) > 1.1 * Figure end, Figures),
    case map_size(Over) > 0 andalso RoundsLeft > 1 of
        true -> excess(Over, Vms, Count, Round, Least, RoundsLeft - 1);
        false -> maps:map(fun(What, Figure) -> {map_get(What, Least), Figure} end, Over)
    end.

start_counting(messages) ->
    register(?MODULE, spawn(?MODULE, count_traces, [0])),
    erlang:trace(processes, true, [send, {tracer, whereis(?MODULE)}]),
    0;
start_counting(What) ->
    stop_counting(What).

stop_counting(reductions) ->
    element(1, statistics(exact_reductions));
stop_counting(words) ->
    true = garbage_collect(whereis(remora_store)),
    element(2, statistics(garbage_collection));
stop_counting(packets) ->
    lists:sum([In || Node <- nodes(connected), {ok, In} <- [net_kernel:node_info(Node, in)]]);
stop_counting(messages) ->
    erlang:trace(processes, false, [send]),
    Delivered = erlang:trace_delivered(all),
    receive {trace_delivered, all, Delivered} -> ok end,
    Monitor = monitor(process, ?MODULE),
    ?MODULE ! stop,
    receive {'DOWN', Monitor, _, _, Count} -> Count end.

count_traces(Count) ->
    receive
        stop -> exit(Count);
        _Trace -> count_traces(Count + 1)
    end.

init([]) -> {ok, []}.
handle_call(ping, _From, State) -> {reply, pong, State}.
