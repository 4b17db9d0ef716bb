%% What the suites cannot do or see through the Gleam API.
-module(durable_probe).

-export([suspend_if_sleeping/1, trouble/2]).

-spec trouble(binary(), atom()) -> non_neg_integer().
trouble(Key, Figure) -> maps:get(Figure, remora_entity_inspection:on_owner(<<"notes">>, Key), 0).

%% Pauses a caller between two of its attempts.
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
