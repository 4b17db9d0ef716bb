%% parity_machine: a gen_statem that postpones some events until it is open.
-module(parity_machine).
-behaviour(gen_statem).
-export([callback_mode/0, init/1, handle_event/4, terminate/3]).

callback_mode() -> handle_event_function.

init(Observers) ->
    process_flag(trap_exit, true),
    {ok, closed, Observers}.

handle_event(cast, open, _, Observers) -> {next_state, open, Observers};
handle_event(cast, grow, _, _) ->
    put(shared, lists:foldl(fun(_, Tree) -> {Tree, Tree} end, leaf, lists:seq(1, 40))),
    keep_state_and_data;
handle_event(cast, open_soon, _, _) -> {keep_state_and_data, {state_timeout, 20, open}};
handle_event(state_timeout, open, _, Observers) -> {next_state, open, Observers};
handle_event(_, {when_open, _}, closed, _) -> {keep_state_and_data, postpone};
handle_event(cast, {when_open, stop}, open, _) -> stop;
handle_event(cast, {when_open, Pid}, open, _) -> Pid ! opened, keep_state_and_data;
handle_event({call, From}, {when_open, Reply}, open, _) -> {keep_state_and_data, {reply, From, Reply}};
handle_event({call, From}, state, State, _) -> gen_statem:reply(From, State), keep_state_and_data;
handle_event({call, From}, stop, _, _) -> {stop_and_reply, normal, {reply, From, stopped}};
handle_event({call, _}, {exit, Reason}, _, _) -> exit(Reason).

terminate(Reason, _State, Observers) -> [Pid ! {terminated, Reason} || Pid <- Observers].
