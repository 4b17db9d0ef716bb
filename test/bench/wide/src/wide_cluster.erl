%% The two clusters: `remora', whose VMs have companions, and `plain', with pg and syn. The VM that
%% steers them is no node, and their cookies differ, so they never meet.
-module(wide_cluster).
-export([with/2, with_new_vm/2, call/4, os_pids/1]).
%% These run on the VMs.
-export([boot/0, options/0]).
-export_type([settings/0, side/0, sides/0, vm/0]).

-type settings() :: #{seed := integer(), visibility := visible | hidden}.
%% `idle' is the share of a core that the side uses between rows.
-type side() :: #{vms := [vm()], idle := float(), atom() => term()}.
-type sides() :: #{remora | plain => side()}.
-type vm() :: map().

-define(PATIENCE_MS, 600_000).
-define(SETTLE_MS, 1_500).

-spec with(settings(), fun((sides()) -> Result)) -> Result.
with(Settings, Measure) ->
    Epmd = remora_ct:start_epmd(os:getenv("BENCH_DIR")),
    Start = fun(Name) -> {Name, start(Settings#{side => Name, epmd => map_get(port, Epmd)})} end,
    Sides = maps:from_list(remora_ct:pmap(Start, [remora, plain])),
    try
        Measure(Sides)
    after
        stop([Vm || #{vms := Vms} <- maps:values(Sides), Vm <- Vms]),
        remora_ct:stop(Epmd)
    end.

%% The new VM belongs to no cluster, and has started nothing.
-spec with_new_vm(side(), fun((side()) -> Result)) -> Result.
with_new_vm(Side, Measure) ->
    Vms = start_vms(1, Side),
    try
        Measure(Side#{vms := Vms, idle := 0.0})
    after
        stop(Vms)
    end.

-spec call(vm(), module(), atom(), list()) -> term().
call(Vm, Module, Function, Arguments) ->
    remora_ct:rcall(Vm, Module, Function, Arguments, ?PATIENCE_MS).

%% These are the VMs and all that they have started.
-spec os_pids([vm()]) -> [pos_integer()].
os_pids(Vms) -> wide_proc:family([Pid || #{os_pid := Pid} <- Vms]).

start(Settings) ->
    [First | _] = Vms = start_vms(3, Settings),
    remora_ct:pmap(fun(Vm) -> ok = call(Vm, ?MODULE, boot, []) end, Vms),
    shim_ct:await_global(Vms),
    ok = remora_ct:run(First, fun await_leader/0),
    timer:sleep(?SETTLE_MS),
    Settings#{vms => Vms, idle => wide_measure:idle_load(Vms)}.

start_vms(Count, #{side := Side, epmd := EpmdPort, seed := Seed} = Settings) ->
    Code = filelib:wildcard(os:getenv("BENCH_WIDE_EBINS")) ++ scopes:syn_at(),
    Options = #{epmd_port => EpmdPort, cookie => lists:concat([Side, "_", os:getpid()]),
                dir => os:getenv("BENCH_DIR"), otp_args => ["-pa" | Code], modules => [shim_ct]},
    Start = fun(_) -> remora_ct:start_peer(Options#{name => remora_ct:unique("vm")}) end,
    Vms = remora_ct:pmap(Start, lists:seq(1, Count)),
    Shared = (maps:with([side, visibility], Settings))#{nodes => [Node || #{node := Node} <- Vms]},
    [ok = remora_ct:run(Vm, fun() -> configure(Shared, Seed) end) || Vm <- Vms],
    Vms.

%% A companion ends with its VM.
stop(Vms) ->
    Pids = os_pids(Vms),
    lists:foreach(fun remora_ct:kill/1, Vms),
    lists:foreach(fun(Pid) -> shim_ct:gone(#{os_pid => Pid}) end, Pids).

%% ---- On the VMs ---------------------------------------------------------------------------------

configure(Shared, Seed) ->
    wide_payloads:set_seed(Seed),
    wide_vm:set(Shared#{http_port => remora_ct:free_port(),
                        received => counters:new(1, [write_concurrency])}).

-spec boot() -> ok.
boot() -> wide_vm:kept(node(), fun() -> boot(wide_vm:setting(side)) end).

boot(remora) ->
    Address = <<"127.0.0.1:", (integer_to_binary(wide_vm:setting(http_port)))/binary>>,
    {ok, _} = wide_app:start(remora:with_metrics(options(), Address)),
    ok;
boot(plain) ->
    {ok, _} = pg:start(pg),
    case code:which(syn) of
        non_existing -> ok;
        _ -> ok = syn:start(), syn:add_node_to_scopes([devices])
    end.

%% Returns the Gleam builder for this VM's companion.
-spec options() -> term().
options() ->
    Builder = remora:epmd([atom_to_binary(Node) || Node <- wide_vm:all()]),
    Patient = remora:with_call_timeout(remora:with_start_timeout(Builder, 60_000), 60_000),
    remora:with_visibility(Patient, wide_vm:setting(visibility)).

await_leader() ->
    HasLeader = fun() -> element(1, remora@election:current_leader()) =:= ok end,
    wide_vm:everywhere(fun() -> wide_vm:is_plain() orelse HasLeader() end).
