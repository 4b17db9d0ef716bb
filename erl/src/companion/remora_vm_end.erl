%%% @doc Reports how this VM ends, so that other nodes tell a stop from a crash. A VM that is killed
%%% or halted reports nothing, and its companion takes that for a crash.
%%%
%%% An application stops its companion long before the VM ends, and cannot know then whether it was
%%% told to or has failed. So the report also goes to the other remora nodes, and to the other VMs,
%%% which pass it to their hidden companions.
%%% @private
-module(remora_vm_end).
-behaviour(gen_server).

-export([watch/1]).
-export([init/1, handle_call/3, handle_cast/2, terminate/2]).

-define(SHUTDOWN_MS, 1_000).

-spec watch(Companion :: node()) -> ok.
watch(Companion) -> remora_kernel_child:start(?MODULE, Companion, ?SHUTDOWN_MS).

-spec init(node()) -> {ok, node()}.
init(Companion) ->
    _ = process_flag(trap_exit, true),
    {ok, Companion}.

-spec handle_call(term(), gen_server:from(), node()) -> {reply, {error, unknown_request}, node()}.
handle_call(_Other, _From, Companion) -> {reply, {error, unknown_request}, Companion}.

-spec handle_cast(term(), node()) -> {noreply, node()}.
handle_cast(_Other, Companion) -> {noreply, Companion}.

%% A full connection must not delay the stop.
-spec terminate(term(), node()) -> ok.
terminate(_Reason, Companion) ->
    Report = remora_door:condition(node(), condition()),
    Nodes = nodes(),
    _ = [remora_line:send_anyway(Node, {self(), answered}, Report)
         || Node <- lists:usort([Companion | Nodes])],
    _ = [erlang:send({remora_beat, Node}, Report, [noconnect, nosuspend]) || Node <- Nodes],
    ok.

%% When a permanent application exits, OTP stops the others without `init'.
-spec condition() -> stopped | crashed.
condition() ->
    case remora_state:is_vm_stopping() andalso not remora_main_watch:has_failed() of
        true -> stopped;
        false -> crashed
    end.
