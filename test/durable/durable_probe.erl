%% Pauses a caller between two of its attempts.
-module(durable_probe).

-export([suspend_if_sleeping/1]).

-spec suspend_if_sleeping(pid()) -> boolean().
suspend_if_sleeping(Pid) ->
    true = erlang:suspend_process(Pid),
    case process_info(Pid, current_function) of
        {current_function, {_, sleep, 1}} ->
            true;
        _ ->
            true = erlang:resume_process(Pid),
            false
    end.
