%% patient_cluster: VMs of one test case, among which no connection or dial times out. A node can
%% therefore hang until the verdict, which needs no clock.
-module(patient_cluster).
-export([cluster/2, vm/2, keep/1, kill_all/0, name/1, companion/1, sink/1, messages/2]).

-import(remora_ct, [rcall/4, wait_until/2]).

-define(WAIT, 30_000).

%% Each VM has the options of remora, or is `plain'. Config names the `suite' that the VMs load, and
%% may have more `otp_args'.
cluster(Config, AllOptions) ->
    Vms = lists:map(fun keep/1, remora_ct:pmap(fun(Options) -> boot(Config, Options) end, AllOptions)),
    shim_ct:await_global(Vms),
    [wait_until(fun() -> rcall(Vm, remora_health, alive_count, []) =:= {ok, length(Vms)} end, ?WAIT)
     || {Vm, #{membership := _}} <- lists:zip(Vms, AllOptions)],
    Vms.

vm(Config, Options) -> keep(boot(Config, Options)).

keep(Vm) ->
    put({vm, name(Vm)}, Vm),
    Vm.

kill_all() -> lists:foreach(fun remora_ct:kill/1, [Vm || {{vm, _}, Vm} <- get()]).

boot(Config, Options) ->
    Modules = [proplists:get_value(suite, Config), ?MODULE],
    Patient = #{otp_args => ["-kernel", "net_ticktime", "600", "-kernel", "net_setuptime", "120"
                             | proplists:get_value(otp_args, Config, [])]},
    case Options of
        plain ->
            shim_ct:start_vm(Config, "vm", Patient#{modules => [shim_ct, shimnode | Modules]});
        #{} ->
            Vm = shim_ct:start_vm(Config, "vm", maps:merge(shim_ct:peer_opts(hd(Modules), tl(Modules)), Patient)),
            {ok, _} = shim_ct:start(Vm, Options),
            Vm
    end.

name(#{node := Node}) -> Node.

companion(Vm) -> rcall(Vm, remora_state, companion, []).

sink(Vm) -> rcall(Vm, erlang, spawn, [timer, sleep, [infinity]]).

messages(Vm, Pid) -> element(2, rcall(Vm, erlang, process_info, [Pid, messages])).
