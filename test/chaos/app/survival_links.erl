%% For each other VM that stays, a process on this VM that is linked to one there.
-module(survival_links).

-export([start/0, view/0]).

start() ->
    Vms = comparison_app:staying() -- [node()],
    persistent_term:put(?MODULE, [{Vm, start_pair(Vm)} || Vm <- Vms]).

start_pair(Vm) ->
    Caller = self(),
    Pid = spawn(fun() ->
                    spawn_link(Vm, timer, sleep, [infinity]),
                    Caller ! {linked, self()},
                    timer:sleep(infinity)
                end),
    receive {linked, Pid} -> Pid end.

%% Returns the VMs whose link has held.
view() -> [Vm || {Vm, Pid} <- persistent_term:get(?MODULE), is_process_alive(Pid)].
