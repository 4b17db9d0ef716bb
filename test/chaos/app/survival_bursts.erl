%% Bursts of messages from this VM to a counter on another one.
-module(survival_bursts).

-export([start_counter/0, stop_counter/0, sees_counter/1, send/4, counted/0]).

start_counter() ->
    Counter = spawn(fun() -> count(0) end),
    persistent_term:put(?MODULE, Counter),
    chaos_tables:until_ok(fun() -> comparison_api:join(?MODULE, Counter) end).

stop_counter() -> exit(persistent_term:get(?MODULE), shutdown).

sees_counter(Vm) -> comparison_api:members(?MODULE) =:= [counter_on(Vm)].

counter_on(Vm) -> erpc:call(Vm, persistent_term, get, [?MODULE]).

%% The VM of the counter may stall meanwhile, so its pid comes from the group.
send(Way, Vm, Count, Bytes) ->
    [Counter] = comparison_api:members(?MODULE),
    Data = <<0:Bytes/unit:8>>,
    _ = [send_one(Way, Vm, Counter, {burst, Data}) || _ <- lists:seq(1, Count)],
    chaos_log:history(burst_sent, #{}).

send_one(broadcast, _Vm, _Counter, Message) -> comparison_api:broadcast(?MODULE, Message);
send_one(cast, Vm, Counter, Message) -> comparison_api:cast(Vm, erlang, send, [Counter, Message]).

counted() ->
    persistent_term:get(?MODULE) ! {counted, self()},
    receive {?MODULE, Count} -> Count end.

count(Count) ->
    receive
        {burst, _Data} ->
            count(Count + 1);
        {counted, Caller} ->
            Caller ! {?MODULE, Count},
            count(Count)
    end.
