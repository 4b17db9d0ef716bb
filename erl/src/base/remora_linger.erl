%%% @doc Makes an orderly stop wait for the casts that remora has accepted and not yet sent.
%%%
%%% The processes that hold them outlive remora and the application that started it. Each is watched
%%% by a temporary child of a supervisor. OTP stops `kernel_sup' after all other applications, and its
%%% newest children before the connections and the logger.
%%% @private
-module(remora_linger).

-export([add/4, flush_all/0]).
%% The supervisor starts this.
-export([init/4]).

-define(LIMIT_MS, 20_000).
-define(REPORT_MS, 2_000).

-type flush() :: fun((timeout()) -> given_up | term()).

%% @doc Runs Flush if the VM's stop reaches the supervisor while Pid lives. All share one limit.
-spec add(Supervisor :: kernel_sup | remora_sup, pid(), node(), flush()) -> ok.
add(Supervisor, Pid, Node, Flush) ->
    Child = #{id => {?MODULE, Pid, Flush},
              start => {proc_lib, start_link, [?MODULE, init, [whereis(Supervisor), Pid, Node, Flush]]},
              restart => temporary, shutdown => ?LIMIT_MS + ?REPORT_MS, modules => [?MODULE]},
    try supervisor:start_child(Supervisor, Child) of
        _ -> ok
    catch exit:{_, {gen_server, call, _}} -> ok % It has stopped already.
    end.

%% @doc Runs every Flush now, because the caller may halt the VM next.
-spec flush_all() -> ok.
flush_all() ->
    Deadline = remora_time:deadline(?LIMIT_MS),
    _ = [Flush(remora_time:left(Deadline)) || {{?MODULE, _, Flush}, _, _, _} <- supervisor:which_children(kernel_sup)],
    ok.

-spec init(Supervisor :: pid(), pid(), node(), flush()) -> ok.
init(Supervisor, Pid, Node, Flush) ->
    _ = process_flag(trap_exit, true),
    Monitor = monitor(process, Pid),
    proc_lib:init_ack({ok, self()}),
    receive
        {'DOWN', Monitor, process, _, _} ->
            ok;
        {'EXIT', Supervisor, Reason} ->
            case remora_state:is_vm_stopping() andalso Flush(remora_time:left(deadline())) of
                given_up -> close(Node);
                _ -> ok
            end,
            exit(Reason)
    end.

deadline() ->
    Deadline = persistent_term:get(?MODULE, remora_time:deadline(?LIMIT_MS)),
    ok = persistent_term:put(?MODULE, Deadline),
    Deadline.

%% A VM does not exit while a socket has unsent data.
close(Node) ->
    _ = [exit(Controller, kill) || {Peer, Controller} <- erlang:system_info(dist_ctrl), Peer =:= Node],
    ok.
