%%% @doc Finds out from outside whether a process is in its loop or in a handler, without sending it
%%% a message.
%%% @private
-module(remora_entity_activity).

-export([expect/1, look/2, has_reached/2]).
-export_type([behaviour/0, activity/0]).

%% A `server' is a gen_server or a gen_statem, and an `actor' is one of Gleam. An `unknown' process
%% has the callbacks of a gen_server, but its stack has not shown yet that it is one.
-type behaviour() :: server | actor | plain | unknown.
-type activity() ::
    idle % It waits for its next message, and its mailbox is empty.
  | busy | suspended | terminating | gone.

-define(ACTOR, gleam@otp@actor).
-define(GLEAM_RECEIVE, gleam_erlang_ffi).
-define(LOOKS_MAX, 3).
-define(IS_SERVER_LOOP(Module, Function),
        ((Module =:= gen_server orelse Module =:= gen_statem)
         andalso (Function =:= loop orelse Function =:= loop_receive
                  orelse Function =:= loop_hibernate orelse Function =:= loop_wakeup))).

%% @doc What the initial call says. A process that hibernates, or is deep in other code, has no
%% better evidence.
-spec expect(pid() | undefined) -> behaviour().
expect(Pid) ->
    case is_pid(Pid) andalso node(Pid) =:= node() andalso proc_lib:initial_call(Pid) of
        {?ACTOR, _, _} -> actor;
        {supervisor, _, _} -> server;
        {Module, init, [_]} -> by_callbacks(Module);
        _ -> plain
    end.

by_callbacks(Module) ->
    case [Name || {Name, Arity} <- [{callback_mode, 0}, {handle_call, 3}, {handle_cast, 2},
                                    {handle_info, 2}],
                  erlang:function_exported(Module, Name, Arity)] of
        [callback_mode | _] -> server;
        [_ | _] -> unknown;
        [] -> plain
    end.

-spec look(pid(), Known :: behaviour()) -> {behaviour(), activity(), Unread :: non_neg_integer()}.
look(Pid, _Known) when node(Pid) =/= node() -> {plain, idle, 0};
look(Pid, Known) -> look(Pid, Known, ?LOOKS_MAX).

%% A process answers as it wakes up, before it has taken the message that woke it.
look(Pid, Known, LooksLeft) ->
    case process_info(Pid, [status, message_queue_len, stack_size, current_stacktrace]) of
        %% This is the usual case, for which the top frame is enough.
        [_, {_, 0}, _, {_, [{Module, Function, _, _} | _]}]
          when Known =:= server, ?IS_SERVER_LOOP(Module, Function) ->
            {server, idle, 0};
        [{_, Status}, {_, Unread}, {_, Size}, {_, Stack}] ->
            Frames = frames(Stack),
            Behaviour = behaviour(Frames, Known),
            IsInLoop = is_in_loop(Behaviour, Frames) andalso (Behaviour =/= plain orelse Status =:= waiting),
            case IsInLoop andalso Unread =:= 0 andalso is_unchanged(Behaviour, Pid, Size) of
                true -> {Behaviour, idle, 0};
                false when IsInLoop, Unread > 0, Status =:= waiting -> {Behaviour, suspended, Unread};
                false when IsInLoop, LooksLeft > 1 -> look(Pid, Known, LooksLeft - 1);
                false when IsInLoop -> {Behaviour, busy, Unread};
                false -> {Behaviour, in_handler(Stack), Unread}
            end;
        undefined ->
            {Known, gone, 0}
    end.

%% The answer may have waited for this process to be scheduled. These items are read directly, and
%% a server's hook notices a change by itself.
is_unchanged(server, _Pid, _Size) ->
    true;
is_unchanged(_Behaviour, Pid, Size) ->
    process_info(Pid, [message_queue_len, stack_size]) =:= [{message_queue_len, 0}, {stack_size, Size}].

%% @doc Whether an actor is known to have taken the message that was just sent, or to take it next.
-spec has_reached(pid() | undefined, Message :: term()) -> boolean().
has_reached(Pid, Message) ->
    case is_pid(Pid) andalso process_info(Pid, [messages, current_stacktrace]) of
        [{_, [Message | _]}, {_, Stack}] -> is_in_loop(actor, frames(Stack));
        [{_, Messages}, _] -> not lists:member(Message, Messages);
        _Gone -> false
    end.

frames(Stack) -> [{Module, Function} || {Module, Function, _, _} <- Stack].

%% A hibernating process shows no loop. One that has the callbacks of a server is taken for one until
%% it shows another loop, as that of RabbitMQ's gen_server2.
behaviour(_Frames, actor) ->
    actor;
behaviour(Frames, Known) ->
    Telling = [Frame || {Module, _} = Frame <- Frames,
                        not lists:member(Module, [proc_lib, erlang, sys, gen])],
    IsComplete = is_complete(Frames),
    IsActor = lists:member({?ACTOR, loop}, Frames),
    IsServer = case Telling of
                   [] -> Known =/= plain;
                   _ when Known =:= server ->
                       lists:any(fun is_of_a_server/1, Frames) orelse lists:keymember(sys, 1, Frames);
                   _ -> is_server_loop(Frames) orelse is_of_a_server(lists:last(Telling))
               end,
    if IsActor -> actor;
       IsServer -> server;
       IsComplete -> plain;
       true -> Known
    end.

%% Whether the stack reaches down to where proc_lib calls the process's loop. The VM shows eight
%% frames, or fewer during a dirty call, and a process that writes its crash report has left its loop.
is_complete([]) ->
    true;
is_complete(Frames) ->
    Lowest = lists:last(Frames),
    element(1, Lowest) =:= proc_lib
        andalso lists:member(element(2, Lowest), [init_p, init_p_do_apply, wake_up]).

is_of_a_server({Module, _}) -> Module =:= gen_server orelse Module =:= gen_statem.

is_server_loop([{Module, Function} | _]) -> ?IS_SERVER_LOOP(Module, Function);
is_server_loop([]) -> false.

%% A hibernating process has no stack. A hand-written loop has nothing below it.
is_in_loop(_Behaviour, []) ->
    true;
is_in_loop(server, Frames) ->
    is_server_loop(Frames);
is_in_loop(Behaviour, Frames) ->
    Own = [Module || {Module, _} <- Frames, Module =/= ?GLEAM_RECEIVE, Module =/= proc_lib],
    case {Behaviour, Frames, Own} of
        {actor, [{?GLEAM_RECEIVE, _} | _], [?ACTOR | _]} -> true;
        {plain, _, [_Loop]} -> true;
        _ -> false
    end.

in_handler([{sys, suspend_loop, _, _} | _]) ->
    suspended;
in_handler(Stack) ->
    case [Function || {Module, Function, _, _} <- Stack, is_of_a_server({Module, Function}),
                      Function =:= terminate orelse Function =:= try_terminate] of
        [_ | _] -> terminating;
        [] -> busy
    end.
