%% The traffic of the comparison on one VM. Each activity is one process, which makes one call at a time.
-module(comparison_load).

-export([start/0, stop/0, is_running/0, recorded/3, serve/1]).

-define(SERVE_MS, 50).

%% Returns once the other VMs can look up this VM's name.
start() ->
    chaos_tables:until_ok(fun() -> comparison_names:hold(key_of(node())) end),
    persistent_term:put(?MODULE, running),
    every(2_000, 0, fun(Turn) -> comparison_names:hold(comparison_names:key("contested", Turn)) end),
    every(2_000, 125, fun comparison_names:hold_briefly/1),
    every(2_000, 375, fun(_) -> register_with_global() end),
    every(1_000, 30, fun(_) -> lock() end),
    every(100, 0, fun(_) -> broadcast() end),
    [every(200, 0, fun(_) -> look_up(Vm) end) || Vm <- chaos_app:setting(vms) -- [node()]],
    [every(200, 0, fun(_) -> rpc(Vm) end) || Vm <- chaos_app:setting(vms) -- [node()]],
    ok.

stop() -> persistent_term:put(?MODULE, stopped).

is_running() -> persistent_term:get(?MODULE) =:= running.

%% The VMs take turns within the period, so that the lock of `global' is seldom contended without a fault.
every(Period, Offset, Fun) ->
    Vms = chaos_app:setting(vms),
    Rank = length([Vm || Vm <- Vms, Vm < node()]),
    spawn(fun() -> repeat(Period, Offset + Rank * Period div length(Vms), Fun) end).

repeat(Period, Offset, Fun) ->
    Now = os:system_time(millisecond) - Offset,
    timer:sleep(Period - Now rem Period),
    case is_running() of
        true -> Fun(Now div Period), repeat(Period, Offset, Fun);
        false -> ok
    end.

%% The start has its own record, so that a call that never returns is counted too.
recorded(Operation, Fields, Fun) ->
    Id = {self(), erlang:unique_integer([positive])},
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
