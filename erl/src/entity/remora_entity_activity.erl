%%% @doc Finds out from outside what a process is doing, without sending it a message.
%%%
%%% A wrong answer costs time, or turns a message that could have outlived an exit into a reported
%%% loss. It never makes remora deliver a message twice.
%%% @private
-module(remora_entity_activity).

-export([expect/1, look/2, idle_stack/1, has_stack/2]).
-export([record_calls/2, has_peeked/1, announce_flush/0]).
-export_type([behaviour/0, activity/0]).

%% A `server' is a gen_server or a gen_statem, and an `actor' is one of Gleam. An `unknown' process
%% has begun as a server would, but its stack is too deep to show whether it is one.
-type behaviour() :: server | actor | plain | unknown.
-type activity() ::
    idle       % It waits for its next message, and its mailbox is empty.
  | busy       % It runs, or waits for something that cannot be a routed message.
  | receiving  % A handler waits in a `receive' of its own.
  | blocked    % A handler waits so deep in other code that it may even be `terminate'.
  | suspended
  | ending.

-define(LOOKS_MAX, 3).
-define(STACK_DEPTH, 8). % The VM shows this many frames by default.
-define(CALLS_MAX, 2_000).
-define(ACTOR, gleam@otp@actor).
-define(GLEAM_RECEIVE, gleam_erlang_ffi).
-define(SERVER_LOOPS, [loop, loop_receive, loop_hibernate, loop_wakeup]).
%% These modules wait only for time to pass, or for the answer to their own request.
-define(SELECTIVE, [timer, gen, gen_server, gen_statem, proc_lib, erpc, rpc, io, file, code_server,
                    inet, prim_inet, socket, erlang, erts_internal, os, 'Elixir.Process',
                    'Elixir.Task', remora_entity_client, remora_entity_hook, remora_line]).
%% These modules call process_info/2, or flush a reply, for purposes of their own.
-define(SELF_CONTAINED, [timer, proc_lib, prim_inet, erts_internal, mnesia_lib,
                         'Elixir.Task', 'Elixir.Task.Supervisor',
                         ?MODULE, remora_entity_hook, remora_entity_process, remora_entity_via,
                         remora_line]).

%% @doc What the initial call says. A process that hibernates, or is deep in other code, has no
%% better evidence.
-spec expect(pid()) -> behaviour().
expect(Pid) ->
    case node(Pid) =:= node() andalso proc_lib:initial_call(Pid) of
        {?ACTOR, _, _} -> actor;
        {supervisor, _, _} -> server;
        {Module, init, [_]} ->
            case erlang:function_exported(Module, callback_mode, 0) of
                true -> server;
                false -> unknown
            end;
        _ -> plain
    end.

-spec look(pid(), Known :: behaviour()) -> {behaviour(), activity(), Unread :: non_neg_integer()}.
look(Pid, _Known) when node(Pid) =/= node() -> {plain, idle, 0};
look(Pid, Known) -> look(Pid, Known, ?LOOKS_MAX).

%% A process answers as it wakes up, before it has taken the message that woke it.
look(Pid, Known, LooksLeft) ->
    case process_info(Pid, [status, message_queue_len, stack_size, current_stacktrace]) of
        [{_, Status}, {_, Unread}, {_, Size}, {_, Stack}] ->
            Frames = [{Module, Function} || {Module, Function, _, _} <- Stack],
            Behaviour = behaviour(Frames, Known),
            IsInLoop = is_in_loop(Behaviour, Frames) andalso (Behaviour =/= plain orelse Status =:= waiting),
            case IsInLoop andalso Unread =:= 0 andalso is_unchanged(Behaviour, Pid, Size) of
                true -> {Behaviour, idle, 0};
                false when IsInLoop, Unread > 0, Status =:= waiting -> {Behaviour, suspended, Unread};
                false when IsInLoop, LooksLeft > 1 -> look(Pid, Known, LooksLeft - 1);
                false when IsInLoop -> {Behaviour, busy, Unread};
                false -> {Behaviour, in_handler(Behaviour, Status, Frames), Unread}
            end;
        undefined ->
            {Known, ending, 0}
    end.

%% The answer may have waited for this process to be scheduled. These items are read directly, and
%% a server's hook notices a change by itself.
is_unchanged(server, _Pid, _Size) ->
    true;
is_unchanged(_Behaviour, Pid, Size) ->
    process_info(Pid, [message_queue_len, stack_size]) =:= [{message_queue_len, 0}, {stack_size, Size}].

behaviour(Frames, Known) when Known =:= plain; Known =:= unknown ->
    Lowest = lists:dropwhile(fun({Module, _}) -> Module =:= proc_lib end, lists:reverse(Frames)),
    IsServer = is_server_loop(Frames) orelse (Lowest =/= [] andalso is_of_a_server(hd(Lowest))),
    case lists:member({?ACTOR, loop}, Frames) of
        true -> actor;
        false when IsServer -> server;
        false -> case is_shallow(Frames) of true -> plain; false -> Known end
    end;
behaviour(_Frames, Known) ->
    Known.

is_shallow(Frames) -> length(Frames) < ?STACK_DEPTH orelse element(1, lists:last(Frames)) =:= proc_lib.

is_of_a_server({Module, _}) -> Module =:= gen_server orelse Module =:= gen_statem.

is_server_loop([{_, Function} = Top | _]) ->
    is_of_a_server(Top) andalso lists:member(Function, ?SERVER_LOOPS);
is_server_loop([]) ->
    false.

%% A hibernating process has no stack. A hand-written loop has nothing below it.
is_in_loop(_Behaviour, []) ->
    true;
is_in_loop(server, Frames) ->
    is_server_loop(Frames);
is_in_loop(Behaviour, Frames) ->
    Own = [Module || {Module, _} <- Frames, Module =/= ?GLEAM_RECEIVE, Module =/= proc_lib],
    case {Behaviour, Frames, Own} of
        {actor, [{?GLEAM_RECEIVE, _} | _], [?ACTOR | _]} -> true;
        {plain, _, [Module]} -> not lists:member(Module, ?SELECTIVE);
        _ -> false
    end.

in_handler(_Behaviour, _Status, []) ->
    busy;
in_handler(_Behaviour, _Status, [{sys, suspend_loop} | _]) ->
    suspended;
in_handler(Behaviour, Status, [{Top, _} | _] = Frames) ->
    IsEnding = lists:any(fun({_, Function} = Frame) ->
                                 is_of_a_server(Frame)
                                     andalso lists:member(Function, [terminate, try_terminate])
                         end, Frames),
    IsSelective = lists:member(Top, ?SELECTIVE)
        orelse lists:member({gleam@erlang@process, perform_call}, Frames),
    IsShallow = is_shallow(Frames),
    if IsEnding -> ending;
       Status =/= waiting; IsSelective -> busy;
       Top =:= ?GLEAM_RECEIVE; Behaviour =/= actor, IsShallow -> receiving;
       true -> blocked
    end.

%% @doc The size of a server's stack while it waits in its loop, or 0. Every callback has a larger one.
-spec idle_stack(pid()) -> non_neg_integer().
idle_stack(Pid) ->
    case process_info(Pid, [status, stack_size, current_function]) of
        [{_, waiting}, {_, Size}, {_, {Module, Function, _}}] ->
            case is_server_loop([{Module, Function}]) of true -> Size; false -> 0 end;
        _ ->
            0
    end.

%% @doc Whether it waits with such a stack and an empty mailbox. Unlike look/2, this does not wake it.
-spec has_stack(pid(), Size :: non_neg_integer()) -> boolean().
has_stack(Pid, Size) ->
    process_info(Pid, [status, message_queue_len, stack_size])
        =:= [{status, waiting}, {message_queue_len, 0}, {stack_size, Size}].

%% @doc Has the VM keep the latest calls of the process for has_peeked/1, and forget earlier ones.
%% Code that does little but call other modules runs about a sixth slower meanwhile.
-spec record_calls(pid(), boolean()) -> ok.
record_calls(Pid, IsOn) ->
    try process_flag(Pid, save_calls, case IsOn of true -> ?CALLS_MAX; false -> 0 end) of
        _Before -> ok
    catch error:badarg -> ok % It has exited.
    end.

%% @doc Whether the application has looked into the mailbox without waiting long: a `receive' of
%% its own has timed out, or it has called process_info/2.
-spec has_peeked(pid()) -> boolean().
has_peeked(Pid) ->
    case process_info(Pid, last_calls) of
        {_, Calls} when is_list(Calls) -> has_peeked(Calls, library);
        _ -> false
    end.

%% @doc The call of this function marks the caller's next `receive' as one of remora.
-spec announce_flush() -> ok.
announce_flush() -> ok.

%% The list has calls but no returns. So a look is put down to the module that was called last.
has_peeked([], _By) ->
    false;
has_peeked([Look | Calls], By) when Look =:= timeout; Look =:= {erlang, process_info, 2} ->
    By =:= application orelse has_peeked(Calls, after_look(Look));
has_peeked([{Module, Wait, _} | Calls], _By) when {Module, Wait} =:= {'Elixir.Process', sleep};
                                                  {Module, Wait} =:= {gen, call} ->
    has_peeked(Calls, library);
has_peeked([{Module, _, _} | Calls], By) when Module =:= erlang; Module =:= lists; Module =:= ets;
                                              Module =:= atomics; Module =:= 'Elixir.Process' ->
    has_peeked(Calls, By);
has_peeked([{Module, _, _} | Calls], _By) ->
    has_peeked(Calls, case lists:member(Module, ?SELF_CONTAINED) of
                          true -> library;
                          false -> application
                      end);
has_peeked([send | Calls], By) ->
    has_peeked(Calls, By);
has_peeked(['receive' | Calls], _By) ->
    has_peeked(Calls, application).

%% A sleep times out once, whereas a library may ask for several items.
after_look(timeout) -> application;
after_look(_ProcessInfo) -> library.
