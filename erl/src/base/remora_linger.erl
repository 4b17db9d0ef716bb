%%% @doc Makes an orderly stop of this VM wait for messages that remora has accepted and not yet sent.
%%%
%%% The processes that hold them outlive remora and the application that started it. Each is watched
%%% by a temporary child of a supervisor. OTP stops `kernel_sup' after all other applications, and its
%%% newest children before the connections and the logger.
%%% @private
-module(remora_linger).

-export([add/3, flush_all/0, leave_application/1]).
%% The supervisor starts this.
-export([init/3]).

-define(LIMIT_MS, 20_000).
-define(REPORT_MS, 2_000).

-type flush() :: fun((remora_time:deadline()) -> term()).

%% @doc Runs Flush if the VM's stop reaches the supervisor while Pid lives. All get the same deadline.
-spec add(Supervisor :: kernel_sup | remora_sup, pid(), flush()) -> ok.
add(Supervisor, Pid, Flush) ->
    ok = leave_application(Pid),
    Child = #{id => {?MODULE, Pid, Flush},
              start => {proc_lib, start_link, [?MODULE, init, [whereis(Supervisor), Pid, Flush]]},
              restart => temporary, shutdown => ?LIMIT_MS + ?REPORT_MS, modules => [?MODULE]},
    try supervisor:start_child(Supervisor, Child) of
        _ -> ok
    catch exit:{_, {gen_server, call, _}} -> ok % It has stopped already.
    end.

%% @doc Runs every Flush now, because the caller may halt the VM next.
-spec flush_all() -> ok.
flush_all() ->
    Deadline = remora_time:deadline(?LIMIT_MS),
    _ = [Flush(Deadline) || {{?MODULE, _, Flush}, _, _, _} <- supervisor:which_children(kernel_sup)],
    ok.

%% @doc An application that stops kills the processes that have its group leader.
-spec leave_application(pid()) -> ok.
leave_application(Pid) ->
    try group_leader(whereis(init), Pid) of
        true -> ok
    catch error:badarg -> ok % It has exited.
    end.

-spec init(Supervisor :: pid(), pid(), flush()) -> term().
init(Supervisor, Pid, Flush) ->
    _ = process_flag(trap_exit, true),
    Monitor = monitor(process, Pid),
    proc_lib:init_ack({ok, self()}),
    receive
        {'DOWN', Monitor, process, _, _} ->
            ok;
        {'EXIT', Supervisor, Reason} ->
            case remora_state:is_vm_stopping() of
                true -> Flush(deadline());
                false -> ok
            end,
            exit(Reason)
    end.

deadline() ->
    Deadline = persistent_term:get(?MODULE, remora_time:deadline(?LIMIT_MS)),
    ok = persistent_term:put(?MODULE, Deadline),
    Deadline.
