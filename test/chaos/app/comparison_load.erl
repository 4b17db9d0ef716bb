%% The traffic of the comparison on one VM. Each activity is one process, which makes one call at a time.
-module(comparison_load).

-export([start/0, stop/0, resume/0, is_running/0, every/3, every_peer/2, recorded/3, serve/1]).

-define(SERVE_MS, 50).

%% Returns once the other VMs can look up this VM's name.
start() ->
    chaos_tables:until_ok(fun() -> comparison_names:hold(key_of(node())) end),
    resume(),
    every(2_000, 0, fun(Turn) -> comparison_names:hold(comparison_names:key("contested", Turn)) end),
    every(2_000, 125, fun comparison_names:hold_briefly/1),
    every(2_000, 375, fun(_) -> register_with_global() end),
    every(1_000, 30, fun(_) -> lock() end),
    every(100, 0, fun(_) -> broadcast() end),
    every_peer(200, fun look_up/1),
    every_peer(200, fun rpc/1).

stop() -> persistent_term:put(?MODULE, stopped).

resume() -> persistent_term:put(?MODULE, running).

is_running() -> persistent_term:get(?MODULE) =:= running.

%% The VMs take turns within the period, so that the lock of `global' is seldom contended without a fault.
every(Period, Offset, Fun) ->
    Vms = chaos_app:setting(vms),
    Rank = length([Vm || Vm <- Vms, Vm < node()]),
    spawn(fun() -> repeat(Period, Offset + Rank * Period div length(Vms), Fun) end).

every_peer(Period, Fun) ->
    Peers = chaos_app:setting(vms) -- [node()],
    lists:foreach(fun(Vm) -> every(Period, 0, fun(_) -> if_present(Vm, Fun) end) end, Peers).

if_present(Vm, Fun) ->
    case lists:member(Vm, comparison_app:staying() ++ nodes()) of
        true -> Fun(Vm);
        false -> ok
    end.

repeat(Period, Offset, Fun) ->
    Now = os:system_time(millisecond) - Offset,
    timer:sleep(Period - Now rem Period),
    case is_running() of
        true -> Fun(Now div Period);
        false -> ok
    end,
    repeat(Period, Offset, Fun).

%% The start has its own record, so that a call that never returns is counted too. The id numbers
%% the calls of a process.
recorded(Operation, Fields, Fun) ->
    Id = {self(), erlang:unique_integer([positive, monotonic])},
    chaos_log:history(began, Fields#{id => Id, operation => Operation}),
    Result = Fun(Id),
    chaos_log:history(ended, #{id => Id, result => Result}),
    Result.

%% An application may use OTP's `global' beside remora.
register_with_global() ->
    Holder = spawn(timer, sleep, [infinity]),
    recorded(register_name, #{}, fun(Id) -> global:register_name(Id, Holder) end),
    exit(Holder, shutdown).

lock() -> recorded(trans, #{}, fun(_) -> global:trans({node(), self()}, fun() -> ok end) end).

broadcast() -> recorded(broadcast, #{}, fun(Id) -> comparison_api:broadcast({broadcast, Id}) end).

rpc(Vm) -> recorded(rpc, #{node => Vm}, fun(Id) -> comparison_api:rpc(Vm, ?MODULE, serve, [Id]) end).

serve(Id) ->
    chaos_log:history(served, #{id => Id}),
    timer:sleep(?SERVE_MS).

look_up(Vm) ->
    is_pid(comparison_api:whereis(key_of(Vm))) orelse chaos_log:history(not_found, #{node => Vm}).

key_of(Vm) -> atom_to_binary(Vm).
