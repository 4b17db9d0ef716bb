%%% @doc Reports how this VM ends, so that other nodes tell a stop from a crash. A VM that is killed
%%% or halted reports nothing, and its companion takes that for a crash.
%%%
%%% An application stops its companion long before the VM ends, and cannot know then whether it was
%%% told to or has failed. So the report also goes to the other remora nodes, and to the other VMs,
%%% which pass it to their hidden companions.
%%% One such process outlives remora, until the VM or its distribution stops.
%%% @private
-module(remora_vm_end).
-behaviour(gen_server).

-export([watch/1, keep_watching/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(SHUTDOWN_MS, 1_000).

-spec watch(Companion :: node()) -> ok.
watch(Companion) -> remora_kernel_child:start(?MODULE, Companion, ?SHUTDOWN_MS).

%% @doc Replaces the process if it has ended, because kernel's supervisor tolerates no restart. It
%% does not wait.
-spec keep_watching(Companion :: node() | none) -> ok.
keep_watching(none) ->
    ok;
keep_watching(Companion) ->
    IsNeeded = whereis(?MODULE) =:= undefined andalso not remora_state:is_vm_stopping(),
    _ = IsNeeded andalso spawn(?MODULE, watch, [Companion]),
    ok.

-spec init(node()) -> {ok, node()} | ignore.
init(Companion) ->
    case {whereis(?MODULE), whereis(net_kernel)} of
        {undefined, NetKernel} when is_pid(NetKernel) ->
            true = register(?MODULE, self()),
            _ = process_flag(trap_exit, true),
            _ = monitor(process, NetKernel),
            {ok, Companion};
        _ ->
            ignore
    end.

-spec handle_call(term(), gen_server:from(), node()) -> {reply, {error, unknown_request}, node()}.
handle_call(_Other, _From, Companion) -> {reply, {error, unknown_request}, Companion}.

-spec handle_cast(term(), node()) -> {noreply, node()}.
handle_cast(_Other, Companion) -> {noreply, Companion}.

%% The next net_kernel would be stopped before this process, so it needs a new one.
-spec handle_info(term(), node()) -> {noreply, node()} | {stop, normal, node()}.
handle_info({'DOWN', _, process, _NetKernel, _}, Companion) -> {stop, normal, Companion};
handle_info(_Other, Companion) -> {noreply, Companion}.

%% A full connection must not delay the stop. A restart of remora may have changed the companion.
-spec terminate(term(), node()) -> ok.
terminate(shutdown, Companion) ->
    Report = remora_door:condition(node(), condition()),
    Nodes = nodes(),
    Companions = lists:usort([Companion, remora_state:companion() | Nodes]) -- [undefined],
    _ = [remora_line:send_anyway(Node, {self(), answered}, Report) || Node <- Companions],
    _ = [erlang:send({remora_beat, Node}, Report, [noconnect, nosuspend]) || Node <- Nodes],
    ok;
terminate(_Reason, _Companion) ->
    ok.

%% When a permanent application exits, OTP stops the others without `init'.
-spec condition() -> stopped | crashed.
condition() ->
    case remora_state:is_vm_stopping() andalso not remora_main_watch:has_failed() of
        true -> stopped;
        false -> crashed
    end.
