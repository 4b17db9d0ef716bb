%% scopes: native scopes among three VMs, each with a companion: remora_scope beside what a VM has without it.
%%
%%   scope_one        us   median of one registration, by one caller: all companions are heard (arbitrated), nobody is
%%                         asked (eventual), a majority elects the holder (fenced); global (beam), and syn where there is one
%%   scope_busy       us   a registration, 64 callers together, until the last has its answer; the same
%%   scope_full       us   scope_one with 100,000 names in the scope
%%   scope_bulk       names/s   register_many of 50,000, until the last VM sees them
%%   scope_members    ns   a group of 100 with metadata, beside pg:get_members/1 (beam)
-module(scopes).
-export([start/1, stop/1, vms/2, vms/3, modules/0, syn/0, syn_at/0, scope_one/2, scope_busy/2, scope_full/2, scope_bulk/2, scope_members/2]).
%% run on the nodes
-export([one/1, busy/1, together/3, full/1, bulk/1, lookup/0, members/1, each/1]).

-define(SCOPE, bench).
-define(ONES, 301).
-define(CALLERS, 64).
-define(FULL, 100_000).
-define(BULK, 50_000).
-define(READS, 200_000).

start(Opts) -> #{vms => vms(3, Opts)}.

%% That many VMs that have the scope, and syn's where it is there.
vms(Count, Opts) -> vms(Count, Opts, election).

%% Fenced names need an election; without one the companions have their default settings.
vms(Count, Opts, Election) ->
    Vms = [remora_ct:start_peer(Opts#{name => remora_ct:unique("scopes"), modules => modules(),
                                      otp_args => ["-kernel", "start_pg", "true" | lists:append([["-pa", Syn] || Syn <- syn_at()])]})
           || _ <- lists:seq(1, Count)],
    [First | Others] = Vms,
    [remora_ct:connect(First, Vm) || Vm <- Others],
    Voters = [binary:replace(atom_to_binary(Node), <<"@">>, <<"_remora@">>) || #{node := Node} <- Vms],
    [{ok, _} = shim_ct:start(Vm, settings(Election, Vm, Voters, Opts)) || Vm <- Vms],
    [ok = remora_ct:rcall(Vm, remora_scope, start, [?SCOPE]) || Vm <- Vms],
    Followers = fun(Vm) -> {ok, {ok, #{followers := F}}} = remora_ct:rcall(Vm, remora_door, call, [{scopes, {status, ?SCOPE}}]), F end,
    [remora_ct:wait_until(fun() -> Followers(Vm) =:= Count - 1 end, 10_000) || Vm <- Vms],
    [remora_ct:run(Vm, fun() -> {ok, _} = application:ensure_all_started(syn), ok = syn:add_node_to_scopes([?SCOPE]) end)
     || [_] <- [syn()], Vm <- Vms],
    Vms.

settings(no_election, _, _, _) -> #{};
settings(election, #{node := Node}, Voters, Opts) ->
    Dir = filename:join(maps:get(dir, Opts), atom_to_list(Node)),
    ok = filelib:ensure_path(Dir),
    #{election => #{voters => Voters, state_dir => Dir}}.

modules() -> [scopes, scale, writes, many, remora_ct, shim_ct, shimnode | maps:get(modules, shim_ct:peer_opts(scopes))].

syn() -> [syn || _ <- syn_at()].
syn_at() -> [Dir || Dir <- [os:getenv("BENCH_SYN", "")], Dir =/= ""].

stop(#{vms := Vms}) -> [remora_ct:stop(Vm) || Vm <- Vms], ok.

scope_one(Target, Vms) -> there(one, Target, Vms).
scope_busy(Target, Vms) -> there(busy, Target, Vms).
scope_full(Target, Vms) -> there(full, Target, Vms).
scope_members(Target, Vms) -> there(members, Target, Vms).

scope_bulk(_, #{vms := [Vm | Others]}) ->
    Start = erlang:monotonic_time(millisecond),
    Pid = remora_ct:rcall(Vm, ?MODULE, bulk, [?BULK], 60_000),
    Size = fun(Other) -> remora_ct:rcall(Other, remora_scope_tables, count, [remora_scope_names, ?SCOPE]) end,
    [remora_ct:wait_until(fun() -> Size(Other) >= ?BULK end, 60_000) || Other <- Others],
    Took = erlang:monotonic_time(millisecond) - Start,
    ok = remora_ct:rcall(Vm, shimnode, kill, [[Pid]]),
    [remora_ct:wait_until(fun() -> Size(Other) =:= 0 end, 60_000) || Other <- [Vm | Others]],
    ?BULK * 1_000 / Took.

there(Function, Target, #{vms := [Vm | _]}) -> remora_ct:rcall(Vm, ?MODULE, Function, [Target], 120_000).

%% ---- on the VM ------------------------------------------------------------------------------------------------------

one(Target) ->
    Pids = shimnode:spawn_idle(?ONES),
    Times = [begin
                 Start = erlang:monotonic_time(nanosecond),
                 ok = register_one(Target, Pid),
                 erlang:monotonic_time(nanosecond) - Start
             end || Pid <- Pids],
    ok = shimnode:kill(Pids),
    lists:nth(?ONES div 2, lists:sort(Times)) / 1_000.

busy(Target) ->
    Pids = shimnode:spawn_idle(?CALLERS * requests(Target)),
    Start = erlang:monotonic_time(nanosecond),
    ok = together(Target, Pids, requests(Target)),
    Took = erlang:monotonic_time(nanosecond) - Start,
    ok = shimnode:kill(Pids),
    Took / length(Pids) / 1_000.

%% Registers Pids, each caller so many of them.
together(Target, Pids, Each) ->
    Monitors = [element(2, spawn_monitor(fun() -> [ok = register_one(Target, P) || P <- Part] end)) || Part <- parts(Pids, Each)],
    [receive {'DOWN', Monitor, process, _, Why} -> normal = Why end || Monitor <- Monitors],
    ok.

requests(beam) -> 10;
requests(fenced) -> 20;
requests(_) -> 200.

parts([], _) -> [];
parts(Pids, Size) -> {Part, Rest} = lists:split(Size, Pids), [Part | parts(Rest, Size)].

full(Target) ->
    Pid = bulk(?FULL),
    Us = one(Target),
    ok = shimnode:kill([Pid]),
    remora_ct:wait_until(fun() -> remora_scope_tables:count(remora_scope_names, ?SCOPE) < ?ONES end, 60_000),
    Us.

bulk(Count) ->
    [Pid] = shimnode:spawn_idle(1),
    [ok] = lists:usort(remora_scope:register_many(?SCOPE, [{{device, N}, Pid, N} || N <- lists:seq(1, Count)])),
    Pid.

register_one(arbitrated, Pid) -> remora_scope:register(?SCOPE, {one, Pid}, Pid);
register_one(eventual, Pid) -> remora_scope:register(?SCOPE, {one, Pid}, Pid, [], #{mode => eventual});
register_one(fenced, Pid) -> {ok, _} = remora_scope:register(?SCOPE, {one, Pid}, Pid, [], #{mode => fenced}), ok;
register_one(syn, Pid) -> syn:register(?SCOPE, {one, Pid}, Pid);
register_one(beam, Pid) -> yes = global:register_name({one, Pid}, Pid), ok.

lookup() ->
    ok = remora_scope:register(?SCOPE, me, self(), data),
    Ns = each(fun() -> {ok, _, data} = remora_scope:lookup(?SCOPE, me) end),
    ok = remora_scope:unregister(?SCOPE, me),
    Ns.

members(Target) ->
    Pids = shimnode:spawn_idle(100),
    [ok = case Target of beam -> pg:join(group, Pid); _ -> remora_scope:join(?SCOPE, group, Pid, data) end || Pid <- Pids],
    Ns = case Target of
             beam -> each(fun() -> [_ | _] = pg:get_members(group) end);
             _ -> each(fun() -> {ok, [_ | _]} = remora_scope:members(?SCOPE, group) end)
         end,
    ok = shimnode:kill(Pids),
    Ns.

each(Do) ->
    repeat(?READS div 10, Do),
    Start = erlang:monotonic_time(nanosecond),
    repeat(?READS, Do),
    (erlang:monotonic_time(nanosecond) - Start) / ?READS.

repeat(0, _) -> ok;
repeat(Left, Do) -> Do(), repeat(Left - 1, Do).
