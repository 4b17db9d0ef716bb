%% delivery_machine: the handlers of delivery_server in a gen_statem.
-module(delivery_machine).
-compile([export_all, nowarn_export_all]).

callback_mode() -> handle_event_function.

init(State) -> {ok, running, State}.

handle_event({call, From}, notes, running, State) ->
    {keep_state_and_data, {reply, From, delivery_server:notes(From, State)}};
handle_event(cast, Request, running, Before) ->
    {noreply, State} = delivery_server:handle_cast(Request, Before),
    {keep_state, State}.
