%%% @doc Waiting for a registration that fails only because another node hangs.
%%%
%%% `global' needs every member, and drops a hung one only after net_ticktime. A supervised child that failed meanwhile would use
%%% up its supervisor's restarts within seconds, so it waits instead, as one that is named with `{global, Name}' does.
%%% @private
-module(remora_retry).

-export([pause/0]).

-define(PAUSE_MS, 100).

%% @doc Pauses before the next attempt. Returns false if the VM is shutting down, which a waiting child would hold up.
-spec pause() -> boolean().
pause() ->
    case init:get_status() of
        {stopping, _} -> false;
        _ -> receive after ?PAUSE_MS -> true end
    end.
