%%% @doc Makes an orderly stop wait for the broadcasts that remora has accepted and not delivered.
%%%
%%% The server that holds them outlives remora and the application that started it. Two of these
%%% processes live as long as the server, and wait for its queues when their supervisor stops them:
%%%
%%%   remora   is the last to stop in remora's own tree. It waits only for a moment, because that
%%%            stop may be the first half of a restart.
%%%   vm       stops with the VM (remora_kernel_child).
%%% @private
-module(remora_linger).
-behaviour(gen_server).

-export([start_link/1, await_vm_stop/1, flush/1, outlive_application/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(LIMIT_MS, 20_000).
-define(REPORT_MS, 2_000).
-define(MOMENT_MS, 1_000).

-type state() :: {Stops :: remora | vm, Server :: pid()}.

%% @doc Returns `ignore' if the server has exited.
-spec start_link(Server :: pid()) -> gen_server:start_ret().
start_link(Server) ->
    ok = await_vm_stop(Server),
    gen_server:start_link(?MODULE, {remora, Server}, []).

-spec await_vm_stop(Server :: pid()) -> ok.
await_vm_stop(Server) -> remora_kernel_child:start(?MODULE, {vm, Server}, ?LIMIT_MS + ?REPORT_MS).

%% @doc Waits after an explicit stop of remora, whose caller may halt the VM next.
-spec flush(Server :: atom()) -> ok.
flush(Server) ->
    _ = flush(remora, Server),
    ok.

%% @doc Gives the process kernel's group leader, because an application that stops kills every
%% process that has its own.
-spec outlive_application(pid()) -> ok.
outlive_application(Pid) ->
    {group_leader, Leader} = process_info(whereis(erl_signal_server), group_leader),
    true = group_leader(Leader, Pid),
    ok.

-spec init(state()) -> {ok, state()} | ignore.
init({Stops, Server} = State) ->
    _ = process_flag(trap_exit, true),
    _ = monitor(process, Server),
    case Stops =:= remora andalso call(Server, stand_in) of
        gone -> ignore;
        _ -> {ok, State}
    end.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown_request}, state()}.
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()} | {stop, normal, state()}.
%% kernel kills the server as it ends. A restart would then fail, and print errors as the VM exits.
handle_info({'DOWN', _, process, Server, _}, {_, Server} = State) ->
    case whereis(kernel_sup) of
        undefined -> {noreply, State};
        _ -> {stop, normal, State}
    end;
handle_info(_Other, State) ->
    {noreply, State}.

-spec terminate(term(), state()) -> ok.
terminate(shutdown, {remora, Server}) ->
    gen_server:cast(Server, stand_in_stops),
    receive {'DOWN', _, process, Server, _} -> ok
    after ?MOMENT_MS -> ok
    end;
terminate(shutdown, {vm, Server}) ->
    %% A VM does not exit while a socket has unsent data.
    lists:foreach(fun(Node) -> remora_connection:close(node(), Node, at_once) end, flush(vm, Server));
terminate(_Reason, _State) ->
    ok.

%% Returns the nodes that have not confirmed their broadcasts in time.
-spec flush(remora | vm, pid() | atom()) -> [node()].
flush(Stops, Server) ->
    case call(Server, {flush, Stops, ?LIMIT_MS}) of
        gone -> [];
        Nodes -> Nodes
    end.

-spec call(pid() | atom(), term()) -> term() | gone.
call(Server, Request) ->
    try gen_server:call(Server, Request, infinity)
    catch exit:{_, {gen_server, call, _}} -> gone
    end.
