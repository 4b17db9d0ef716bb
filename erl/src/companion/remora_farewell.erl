%%% @doc Drains when this VM is told to stop by SIGTERM, if `drain_timeout' says for how long at most: other nodes see that it
%%% is about to go, and do not take it for dead.
%%%
%%% A handler of erl_signal_server. It comes before OTP's own, which stops the VM: all processes still run, wherever they were
%%% started. What `gleam run' starts belongs to no application, and would be killed without a word.
%%% @private
-module(remora_farewell).
-behaviour(gen_event).

-export([install/1]).
-export([init/1, handle_event/2, handle_call/2]).

%% @doc 0: it does not.
-spec install(DrainMs :: non_neg_integer()) -> ok.
install(Ms) ->
    _ = gen_event:delete_handler(erl_signal_server, ?MODULE, replaced),
    case Ms of
        0 -> ok;
        _ -> gen_event:add_handler(erl_signal_server, ?MODULE, Ms)
    end.

-spec init(pos_integer()) -> {ok, pos_integer()}.
init(Ms) -> {ok, Ms}.

-spec handle_event(term(), pos_integer()) -> {ok, pos_integer()}.
handle_event(sigterm, Ms) ->
    case remora_door:call(remora_door:drain(Ms), Ms + 1_000) of
        {ok, {error, {left, Left}}} ->
            remora_log:own(notice, "this VM is stopping; still pending after a drain of ~b ms: ~0tp", [Ms, Left]);
        _ -> ok
    end,
    {ok, Ms};
handle_event(_Other, Ms) -> {ok, Ms}.

-spec handle_call(term(), pos_integer()) -> {ok, {error, unknown_request}, pos_integer()}.
handle_call(_Other, Ms) -> {ok, {error, unknown_request}, Ms}.
