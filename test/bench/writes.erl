%% writes: what an application pays for writes through remora, beside what it would use instead. Three VMs each have a
%% companion with default settings, and the callers are on the first VM.
%%
%% These count pairs of calls per second, by 1 caller or by 64 together. Every pair has a new key:
%%
%%   write_register_*   register and unregister in a scope: arbitrated (the default), eventual, syn and group
%%   write_join_*       join and leave in a scope, beside syn and group
%%   write_pg_*         remora_groups join and leave, beside pg (beam)
%%   write_global_*     remora_registry register and unregister, beside global (beam)
%%
%% The others:
%%
%%   write_spread       ms   100,000 processes register an eventual name each, 64 at a time, until the last VM has them
%%                           all; beside syn and group. It shows whether fast writes only build up a backlog.
%%   lookup_local       ns   remora_scope:lookup/2 of a holder on this VM, beside ets:lookup/2 of the same row (beam)
%%   lookup_remote      ns   the same for a holder on another VM
%%   vm_gone            ms   a fourth VM with 250,000 names is killed, until the other three have none of them
%%
%% write_spread and vm_gone are taken in the first three runs only.
%%
%% `group' is github.com/phoenixframework/group. It and syn are optional; run.sh lists their variables.
-module(writes).
-export([start/1, stop/1, peers/0]).
-export([register_1/2, register_64/2, join_1/2, join_64/2, pg_1/2, pg_64/2, global_1/2, global_64/2,
         spread/2, lookup_local/2, lookup_remote/2, vm_gone/2]).
%% These run on the VMs.
-export([start_group/1, peer_nodes/1, pairs_per_second/3, holders/2, release/1, names/1, lookup_ns/2]).
-import(remora_ct, [rcall/4, wait_until/2]).

-define(SCOPE, bench).
-define(GROUP, 'Elixir.Group').
-define(VMS, 3).
-define(CALLERS, 64).
-define(SPREAD, 100_000).
-define(GONE, 250_000).
-define(WAIT_MS, 60_000).
-define(IDLE_MS, 50).

%% ---- the cluster ----------------------------------------------------------------------------------------------------

start(Opts) ->
    Vms = scopes:vms(?VMS, Opts, no_election),
    [ok = rcall(Vm, ?MODULE, start_group, [group_paths()]) || lists:member(group, peers()), Vm <- Vms],
    [wait_until(fun() -> length(rcall(Vm, ?MODULE, peer_nodes, [Peer])) =:= ?VMS - 1 end, ?WAIT_MS) || Peer <- peers(), Vm <- Vms],
    #{vms => Vms, opts => Opts, os_pids => [Pid || #{os_pid := VmPid} = Vm <- Vms, Pid <- [VmPid, shim_ct:os_pid(Vm)]]}.

%% A companion outlives its VM for a moment, and would compete with the next measure.
stop(#{os_pids := Pids} = Cluster) ->
    scopes:stop(Cluster),
    lists:foreach(fun(Pid) -> shim_ct:gone(#{os_pid => Pid}) end, Pids).

peers() -> scopes:syn() ++ [group || os:getenv("BENCH_GROUP", "") =/= ""].

group_paths() ->
    Elixir = os:getenv("BENCH_ELIXIR", ""),
    Elixir =/= "" orelse error("BENCH_GROUP needs BENCH_ELIXIR, the lib directory of Elixir"),
    [os:getenv("BENCH_GROUP") | [filename:join([Elixir, App, "ebin"]) || App <- ["elixir", "logger"]]].

%% Replication goes on after the last call has returned, and must not be charged to the next measure. Processor time shows
%% when it has ended, whichever library it was: the VMs and companions together use less than a tenth of a core.
await_idle(#{os_pids := Pids}) ->
    Used = fun() -> lists:sum([bench:cpu_ns(Pid) || Pid <- Pids]) end,
    wait_until(fun() ->
                   Before = Used(),
                   timer:sleep(?IDLE_MS),
                   Used() - Before < ?IDLE_MS * 1_000_000 div 10
               end, ?WAIT_MS).

await_names(Target, Vms, Count) ->
    [wait_until(fun() -> rcall(Vm, ?MODULE, names, [Target]) =:= Count end, ?WAIT_MS) || Vm <- Vms].

%% ---- measures -------------------------------------------------------------------------------------------------------

register_1(Target, Cluster) -> pairs(register, Target, 1, Cluster).
register_64(Target, Cluster) -> pairs(register, Target, ?CALLERS, Cluster).
join_1(Target, Cluster) -> pairs(join, Target, 1, Cluster).
join_64(Target, Cluster) -> pairs(join, Target, ?CALLERS, Cluster).
pg_1(Target, Cluster) -> pairs(pg, Target, 1, Cluster).
pg_64(Target, Cluster) -> pairs(pg, Target, ?CALLERS, Cluster).
global_1(Target, Cluster) -> pairs(global, Target, 1, Cluster).
global_64(Target, Cluster) -> pairs(global, Target, ?CALLERS, Cluster).

pairs(Kind, Target, Callers, #{vms := [Vm | _]} = Cluster) ->
    await_idle(Cluster),
    rcall(Vm, ?MODULE, pairs_per_second, [Kind, Target, Callers]).

%% It uses a new cluster, because syn and group take far longer to remove this many names than VMs take to start.
spread(Target, #{opts := Opts}) ->
    #{vms := [Vm | _] = Vms} = Cluster = start(Opts),
    Heads = rcall(Vm, ?MODULE, holders, [Target, ?SPREAD]),
    await_idle(Cluster),
    {Ms, _} = remora_ct:elapsed(fun() -> rcall(Vm, ?MODULE, release, [Heads]), await_names(Target, Vms, ?SPREAD) end),
    stop(Cluster),
    Ms.

lookup_local(Target, #{vms := [Vm | _]} = Cluster) -> lookup(Target, Vm, Cluster).
lookup_remote(Target, #{vms := [_, Other | _]} = Cluster) -> lookup(Target, Other, Cluster).

lookup(Target, HolderVm, #{vms := [Vm | _] = Vms} = Cluster) ->
    [Holder] = rcall(HolderVm, shimnode, spawn_idle, [1]),
    Key = key(),
    ok = rcall(HolderVm, remora_scope, register, [?SCOPE, Key, Holder]),
    await_names(remora, Vms, 1),
    await_idle(Cluster),
    Ns = rcall(Vm, ?MODULE, lookup_ns, [Target, Key]),
    ok = rcall(HolderVm, shimnode, kill, [[Holder]]),
    await_names(remora, Vms, 0),
    Ns.

vm_gone(remora, #{vms := Vms, opts := Opts} = Cluster) ->
    Victim = remora_ct:start_peer(Opts#{name => remora_ct:unique("victim"), modules => scopes:modules()}),
    [remora_ct:connect(Victim, Vm) || Vm <- Vms],
    {ok, _} = shim_ct:start(Victim),
    Companion = #{os_pid => shim_ct:os_pid(Victim)},
    ok = rcall(Victim, remora_scope, start, [?SCOPE]),
    ok = rcall(Victim, scale, fill, [?GONE]),
    await_names(remora, Vms, ?GONE),
    await_idle(Cluster),
    {Ms, _} = remora_ct:elapsed(fun() -> remora_ct:kill(Victim), await_names(remora, Vms, 0) end),
    remora_ct:stop(Victim),
    shim_ct:gone(Companion),
    Ms.

%% ---- on the VMs -----------------------------------------------------------------------------------------------------

start_group(Paths) ->
    [true = code:add_pathz(Path) || Path <- Paths],
    {ok, _} = application:ensure_all_started(logger),
    {ok, Supervisor} = ?GROUP:start_link([{name, ?SCOPE}]),
    true = unlink(Supervisor), % It has to outlive the process that serves this call.
    ok.

peer_nodes(syn) -> [Node || Node <- syn:subcluster_nodes(registry, ?SCOPE), lists:member(Node, syn:subcluster_nodes(pg, ?SCOPE))];
peer_nodes(group) -> ?GROUP:nodes(?SCOPE).

pairs_per_second(Kind, Target, Callers) ->
    Each = pairs_each(Kind, Callers),
    Pair = fun() -> Key = key(), ok = add(Kind, Target, Key), ok = remove(Kind, Target, Key) end,
    many:run(Callers, max(1, Each div 10), Pair), % This loads the code and grows the heaps.
    1_000_000 / many:run(Callers, Each, Pair).

%% global locks the whole cluster for each call, so it gets fewer of them.
pairs_each(global, 1) -> 100;
pairs_each(global, _) -> 4;
pairs_each(_, 1) -> 3_000;
pairs_each(_, _) -> 100.

%% group accepts only binaries as keys, so every library gets binaries.
key() -> integer_to_binary(erlang:unique_integer([positive])).

add(register, arbitrated, Key) -> remora_scope:register(?SCOPE, Key, self());
add(register, eventual, Key) -> remora_scope:register(?SCOPE, Key, self(), [], #{mode => eventual});
add(register, syn, Key) -> syn:register(?SCOPE, Key, self());
add(register, group, Key) -> ?GROUP:register(?SCOPE, Key, #{});
add(join, remora, Key) -> remora_scope:join(?SCOPE, Key, self());
add(join, syn, Key) -> syn:join(?SCOPE, Key, self());
add(join, group, Key) -> ?GROUP:join(?SCOPE, Key);
add(pg, remora, Key) -> remora_groups:join(Key, self());
add(pg, beam, Key) -> pg:join(Key, self());
add(global, remora, Key) -> remora_registry:register(Key, self());
add(global, beam, Key) -> yes = global:register_name(Key, self()), ok.

remove(register, syn, Key) -> syn:unregister(?SCOPE, Key);
remove(register, group, Key) -> ?GROUP:unregister(?SCOPE, Key);
remove(register, _Mode, Key) -> remora_scope:unregister(?SCOPE, Key);
remove(join, remora, Key) -> remora_scope:leave(?SCOPE, Key, self());
remove(join, syn, Key) -> syn:leave(?SCOPE, Key, self());
remove(join, group, Key) -> ?GROUP:leave(?SCOPE, Key);
remove(pg, remora, Key) -> remora_groups:leave(Key, self());
remove(pg, beam, Key) -> pg:leave(Key, self());
remove(global, remora, Key) -> remora_registry:unregister(Key);
remove(global, beam, Key) -> _ = global:unregister_name(Key), ok.

%% Starts Count processes in ?CALLERS chains and returns the head of each. A process registers itself and then releases the
%% next. Each has one name, because group registers only the caller and syn is slow when one process has many names.
holders(Target, Count) ->
    Prepend = fun(_, Next) -> [spawn(fun() -> holder(Target, Next) end)] end,
    lists:append([lists:foldl(Prepend, [], lists:seq(First, Count, ?CALLERS)) || First <- lists:seq(1, ?CALLERS)]).

holder(Target, Next) ->
    Key = key(),
    receive register -> ok = add(register, Target, Key) end,
    release(Next),
    timer:sleep(infinity).

release(Holders) -> lists:foreach(fun(Pid) -> Pid ! register end, Holders).

%% Group.registry_count/1 scans its tables, so polling it would slow down the replication that is being timed.
names(group) ->
    #{num_shards := Shards} = ?GROUP:get_config(?SCOPE),
    lists:sum([ets:info('Elixir.Group.Replica.Data':reg_by_key_table(?SCOPE, Shard), size) || Shard <- lists:seq(0, Shards - 1)]);
names(Target) -> scale:names(Target).

lookup_ns(remora, Key) -> scopes:each(fun() -> {ok, _, _} = remora_scope:lookup(?SCOPE, Key) end);
lookup_ns(beam, Key) ->
    Table = ets:lookup_element(remora_scope_names, ?SCOPE, 2),
    scopes:each(fun() -> [_] = ets:lookup(Table, Key) end).
