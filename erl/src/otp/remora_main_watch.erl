%%% @doc Stops the VM with an error when its top supervisor gives up and nothing handles that, as
%%% OTP does for a permanent application. Gleam's `main' ends with the supervisor, but the VM would
%%% run on.
%%%
%%% A supervisor that gives up has the same exit reason as one that was told to stop. Only the first
%%% exits while it handles a message, which a debug function shows.
%%% @private
-module(remora_main_watch).

-export([start/1, stop/0, is_supervisor/1, has_failed/0]).
-export([init/2, report/3]).

-define(FINISH_MS, 500). % The watch may be waiting for a supervisor that is still starting.

-type activity() :: idle | {child_exited, Reason :: term()} | busy.

%% @doc `Parent' has started remora. It may still be starting its other children.
-spec start(Parent :: pid() | none) -> ok.
start(Parent) ->
    ok = stop(),
    _ = persistent_term:erase({?MODULE, has_failed}),
    case top_supervisor(Parent) of
        {Top, Main} -> true = register(?MODULE, spawn(?MODULE, init, [Top, Main])), ok;
        none -> ok
    end.

-spec stop() -> ok.
stop() ->
    case whereis(?MODULE) of
        undefined ->
            ok;
        Watch ->
            Monitor = monitor(process, Watch),
            true = exit(Watch, kill),
            receive {'DOWN', Monitor, _, _, _} -> ok end
    end.

%% Applications, test runners and shells give their processes another group leader, and deal with
%% an exit themselves.
-spec top_supervisor(pid() | none) -> {Top :: pid(), Main :: pid()} | none.
top_supervisor(Parent) ->
    case [Pair || {Pid, _} = Pair <- ancestry(Parent), is_supervisor(Pid)] of
        [{Parent, _} | _] = Supervisors ->
            {Top, _} = Last = lists:last(Supervisors),
            case process_info(Top, group_leader) =:= {group_leader, whereis(user)} of
                true -> Last;
                false -> none
            end;
        _ ->
            none
    end.

%% An exit climbs only as far as the links go.
-spec ancestry(pid() | none) -> [{pid(), Parent :: pid()}].
ancestry(Pid) ->
    case is_pid(Pid) andalso node(Pid) =:= node() andalso process_info(Pid, [parent, links]) of
        [{parent, Parent}, {links, Links}] when is_pid(Parent) ->
            [{Pid, Parent} | [Above || lists:member(Parent, Links), Above <- ancestry(Parent)]];
        _ ->
            []
    end.

-spec is_supervisor(pid()) -> boolean().
is_supervisor(Pid) -> element(1, proc_lib:translate_initial_call(Pid)) =:= supervisor.

%% @doc Whether the top supervisor has given up, or `main' has crashed. `init' does not show the
%% exit status with which the VM stops. This ends the watch, so only a stopping VM calls it.
-spec has_failed() -> boolean().
has_failed() ->
    _ = [finish(Watch) || Watch <- [whereis(?MODULE)], is_pid(Watch)],
    persistent_term:get({?MODULE, has_failed}, false).

%% The exit of `main' can stop the VM while the watch still waits for the supervisor.
-spec finish(pid()) -> ok.
finish(Watch) ->
    Monitor = monitor(process, Watch),
    Watch ! finish,
    receive {'DOWN', Monitor, _, _, _} -> ok
    after ?FINISH_MS -> ok
    end.

-spec note_failure() -> ok.
note_failure() -> persistent_term:put({?MODULE, has_failed}, true).

-spec init(Top :: pid(), Main :: pid()) -> ok.
init(Top, Main) ->
    _ = [monitor(process, Pid) || Pid <- [Top, Main]],
    ok = install(Top),
    CanFinish = has_significant_child(Top),
    Activity = await_exit(Top, idle),
    case has_given_up(Activity, CanFinish) of
        true -> stop_vm_with(Main);
        false -> note_exit(Main)
    end.

%% The function of an earlier watch reports to the same name.
-spec install(pid()) -> ok.
install(Top) ->
    try sys:install(Top, {?MODULE, fun ?MODULE:report/3, idle}, infinity)
    catch exit:_ -> ok
    end.

%% @doc This runs in the supervisor.
-spec report(activity(), sys:system_event(), Name :: term()) -> activity().
report(Before, Event, _Name) ->
    Activity = activity(Event),
    _ = [Watch ! Activity || Activity =/= Before, Watch <- [whereis(?MODULE)], is_pid(Watch)],
    Activity.

-spec activity(sys:system_event()) -> activity().
activity({in, {'EXIT', _Child, Reason}}) -> {child_exited, Reason};
activity({in, _Other}) -> busy;
activity(_Handled) -> idle.

-spec has_significant_child(pid()) -> boolean().
has_significant_child(Top) ->
    try
        Children = supervisor:which_children(Top),
        Specs = [supervisor:get_childspec(Top, Id) || {Id, _, _, _} <- Children],
        [] =/= [Spec || {ok, #{significant := true} = Spec} <- Specs]
    catch
        exit:_ -> false
    end.

-spec await_exit(pid(), activity()) -> activity().
await_exit(Top, Activity) ->
    receive
        {'DOWN', _, process, Top, _} -> Activity;
        finish -> idle;
        {child_exited, _} = Next -> await_exit(Top, Next);
        Next when Next =:= idle; Next =:= busy -> await_exit(Top, Next)
    end.

%% A process that exits tells its monitors one after another, so the news may still be on its way.
-spec note_exit(Main :: pid()) -> ok.
note_exit(Main) ->
    case is_process_alive(Main) of
        true ->
            ok;
        false ->
            receive
                {'DOWN', _, process, Main, normal} -> ok;
                {'DOWN', _, process, Main, shutdown} -> ok;
                {'DOWN', _, process, Main, _} -> note_failure()
            end
    end.

%% A supervisor with a significant child also stops when that has finished its work.
-spec has_given_up(activity(), CanFinish :: boolean()) -> boolean().
has_given_up(idle, _CanFinish) -> false;
has_given_up({child_exited, Reason}, true) when Reason =:= normal; Reason =:= shutdown -> false;
has_given_up({child_exited, {shutdown, _}}, true) -> false;
has_given_up(_Activity, _CanFinish) -> true.

%% A process that traps the exit, or has unlinked the supervisor, decides for itself.
-spec stop_vm_with(Main :: pid()) -> ok.
stop_vm_with(Main) ->
    receive
        {'DOWN', _, process, Main, shutdown} ->
            remora_log:own(error, "the top supervisor has given up, so this VM stops", []),
            ok = note_failure(),
            init:stop(1);
        {'DOWN', _, process, Main, _} ->
            ok
    end.
