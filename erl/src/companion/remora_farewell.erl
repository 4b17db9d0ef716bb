%%% @doc Stops the singletons and entities that no application would stop, and drains when this VM is told to stop by SIGTERM, if `drain_timeout' says for how long at most: other nodes see that it
%%% is about to go, and do not take it for dead.
%%%
%%% A handler of erl_signal_server. It comes before OTP's own, which stops the VM: all processes still run, wherever they were
%%% started. What `gleam run' starts belongs to no application, and would be killed without a word.
%%% @private
-module(remora_farewell).
-behaviour(gen_event).

-export([install/1]).
-export([init/1, handle_event/2, handle_call/2]).

%% @doc 0: it does not drain.
-spec install(DrainMs :: non_neg_integer()) -> ok.
install(Ms) ->
    _ = gen_event:delete_handler(erl_signal_server, ?MODULE, replaced),
    gen_event:add_handler(erl_signal_server, ?MODULE, Ms).

-spec init(non_neg_integer()) -> {ok, non_neg_integer()}.
init(Ms) -> {ok, Ms}.

-spec handle_event(term(), non_neg_integer()) -> {ok, non_neg_integer()}.
handle_event(sigterm, Ms) ->
    drain(Ms),
    ask_all(sigterm, stop),
    ask_all(sigterm_last, finish), % What has stopped may have sent messages, which are delivered now.
    {ok, Ms};
handle_event(_Other, Ms) -> {ok, Ms}.

drain(0) -> ok;
drain(Ms) ->
    case remora_door:call(remora_door:drain(Ms), Ms + 1_000) of
        {ok, {error, {left, Left}}} ->
            remora_log:own(notice, "this VM is stopping; still pending after a drain of ~b ms: ~0tp", [Ms, Left]);
        _ -> ok
    end.

%% An application stops its own in the order of its supervisors. The others stop together, each within its own time.
ask_all(Topic, Step) ->
    Stopping = [begin
                    Reply = monitor(process, Pid, [{alias, reply_demonitor}]),
                    Pid ! {?MODULE, Ref, {Step, Reply}},
                    Reply
                end || {Ref, Pid} <- remora_subscriptions:subscribers(Topic), application:get_application(Pid) =:= undefined],
    lists:foreach(fun(Reply) -> receive {Reply, stopped} -> ok; {'DOWN', Reply, _, _, _} -> ok end end, Stopping).

-spec handle_call(term(), non_neg_integer()) -> {ok, {error, unknown_request}, non_neg_integer()}.
handle_call(_Other, Ms) -> {ok, {error, unknown_request}, Ms}.
