%%% @doc Puts a message into the mailbox of an unmodified process, and finds out what became of it.
%%%
%%% OTP behaviours and Gleam actors answer a system message in its turn. So the answer to one before
%%% the message shows that the process is taking it, and the answer to one after it that it is done.
%%% Any other process is `plain': it gets its messages at once, and time for them before a stop.
%%% @private
-module(remora_entity_mailbox).

-export([identify/3, offer/4, check/2, remind/3, drain/3, handle/1, unread/1]).
-export_type([process/0, deliver/0]).

-include("remora_entity.hrl").

-type process() :: {server | state_machine | actor | plain, pid(), Info :: term()}.
%% A function decodes the message and sends it. It gets the `Info' of the start function, which is a
%% Gleam actor's subject.
-type deliver() :: fun((Info :: term(), Message :: term()) -> ok | {error, binary()}) | none.
-type events() :: [remora_entity_key:event() | {drained, process()}].

-define(LOOKS_MAX, 20).

%% @doc A Gleam subject may belong to another process than the one that was started, such as the
%% child of a supervisor. The answers of the latter would then say nothing.
-spec identify(pid(), Info :: term(), deliver()) -> process().
identify(Pid, Info, Deliver) ->
    Type = case node(Pid) =:= node() andalso proc_lib:initial_call(Pid) of
               {gleam@otp@actor, _, _} -> actor;
               {Module, Function, _} when Deliver =:= none -> behaviour(Pid, Module, Function);
               _ -> plain
           end,
    {Type, Pid, Info}.

behaviour(Pid, Module, init) ->
    Exports = fun(Function, Arity) -> erlang:function_exported(Module, Function, Arity) end,
    case {Exports(callback_mode, 0), Exports(handle_call, 3) orelse Exports(handle_cast, 2)} of
        {true, _} -> state_machine;
        {false, true} -> server;
        {false, false} -> behaviour_on_stack(Pid)
    end;
behaviour(_Pid, Module, _Function) when Module =:= supervisor; Module =:= gen_event -> server;
behaviour(Pid, _Module, _Function) -> behaviour_on_stack(Pid).

%% Elixir's Agent replaces its initial call.
behaviour_on_stack(Pid) ->
    case [lists:reverse(Frames) || {_, Frames} <- [process_info(Pid, current_stacktrace)]] of
        [[{proc_lib, _, _, _}, {gen_server, _, _, _} | _]] -> server;
        [[{proc_lib, _, _, _}, {gen_statem, _, _, _} | _]] -> state_machine;
        _ -> plain
    end.

%% @doc Like the next three functions, it returns the events that are known at once. The others come
%% as messages for handle/1.
-spec offer(Key :: term(), process(), #entry{}, deliver()) -> events().
offer(_Key, {plain, Pid, _} = Process, #entry{number = Number, body = {message, Message}}, Deliver) ->
    IsAlive = node(Pid) =/= node() orelse is_process_alive(Pid),
    case IsAlive andalso send(Process, Message, Deliver) of
        ok -> [{taken, Number}, {handled, Number}];
        {error, Why} -> [{rejected, {bad_message, Why}}];
        false -> []
    end;
offer(Key, Process, #entry{number = Number, body = {message, Message}}, Deliver) ->
    probe(Key, Process, {taken, Number}),
    case send(Process, Message, Deliver) of
        ok -> probe(Key, Process, {handled, Number});
        {error, Why} -> [{rejected, {bad_message, Why}}]
    end.

send({_, Pid, _}, Message, none) ->
    erlang:send(Pid, Message, []);
send({_, _, Info}, Message, Deliver) ->
    try Deliver(Info, Message)
    catch Class:Reason:Stack -> {error, remora_failure:describe({Class, Reason, Stack})}
    end.

%% @doc Waits for the messages that did not come through remora, and counts those that the process
%% has put off.
-spec check(Key :: term(), process()) -> events().
check(_Key, {plain, _, _}) ->
    [{checked, 0}];
check(Key, {state_machine, Pid, _}) ->
    ask(Key, Pid, get_status, {checking, Pid});
check(Key, {_, Pid, _} = Process) ->
    case is_idle(Pid) of
        true -> [{checked, 0}];
        false -> probe(Key, Process, {checking, Pid})
    end.

%% A process that stays busy after its answer sends itself the steps of a job, or is suspended.
await_idle(Key, Pid, LooksLeft) ->
    case is_idle(Pid) of
        true ->
            [{checked, 0}];
        false when LooksLeft =:= 0 ->
            [{checked, max(1, mailbox_length(Pid))}];
        false ->
            _ = erlang:send_after(1, self(), {{?MODULE, Key, {looking, Pid}}, LooksLeft - 1}),
            []
    end.

%% No function of the application is on the stack of a process that waits for its next message. The
%% process gives its stack later, and the reductions show that it has not run in between.
is_idle(Pid) ->
    case process_info(Pid, [status, reductions]) of
        [{_, waiting}, Reductions] ->
            case process_info(Pid, [reductions, message_queue_len, current_stacktrace]) of
                [Reductions, {_, 0}, {_, Frames}] -> lists:all(fun is_of_a_loop/1, Frames);
                _ -> false
            end;
        _ ->
            false
    end.

is_of_a_loop({Module, _, _, _}) ->
    lists:member(Module, [gen_server, gen_statem, gen_event, gen, sys, proc_lib, erlang])
        orelse lists:prefix("gleam", atom_to_list(Module)).

%% @doc A handler with a `receive' of its own can discard a system message. Its mailbox is then empty
%% although no answer has come.
-spec remind(Key :: term(), process(), Offered :: #entry{} | none) -> events().
remind(Key, {Type, Pid, _} = Process, Entry) ->
    case {Type =/= plain andalso mailbox_length(Pid), Entry} of
        {0, #entry{number = Number}} -> probe(Key, Process, {handled, Number});
        {0, none} -> check(Key, Process);
        _ -> []
    end.

%% @doc A plain process may not answer, so it has `Shutdown' ms for each message.
-spec drain(Key :: term(), process(), Shutdown :: timeout()) -> events().
drain(Key, {plain, Pid, _} = Process, Shutdown) when node(Pid) =:= node() ->
    probe(Key, Process, {drained, Process}),
    await_progress(Key, Process, Shutdown, infinity);
drain(_Key, Process, _Shutdown) ->
    [{drained, Process}].

await_progress(_Key, _Process, infinity, _Before) ->
    [];
await_progress(Key, {_, Pid, _} = Process, Shutdown, Before) ->
    case max(1, mailbox_length(Pid)) of % The system message itself does not count as progress.
        Length when Length < Before ->
            Tag = {?MODULE, Key, {draining, Process, Shutdown}},
            _ = erlang:send_after(Shutdown, self(), {Tag, Length}),
            [];
        _ ->
            [{drained, Process}]
    end.

-spec handle(Message :: term()) -> {Key :: term(), events()} | other.
handle({{?MODULE, Key, {checking, Pid}}, Answer}) ->
    case count_postponed(Answer) of
        0 -> {Key, await_idle(Key, Pid, ?LOOKS_MAX)};
        Count -> {Key, [{checked, Count}]}
    end;
handle({{?MODULE, Key, {looking, Pid}}, LooksLeft}) ->
    {Key, await_idle(Key, Pid, LooksLeft)};
handle({{?MODULE, Key, {draining, Process, Shutdown}}, Length}) ->
    {Key, await_progress(Key, Process, Shutdown, Length)};
handle({{?MODULE, Key, Event}, _Answer}) -> {Key, [Event]};
handle(_Other) -> other.

count_postponed({status, _, _, [_, _, _, _, Items]}) when is_list(Items) ->
    lists:sum([length(Events) || {data, Data} <- Items, is_list(Data),
                                 {"Postponed", Events} <- Data, is_list(Events)]);
count_postponed(_Other) ->
    0.

%% Neither request changes a running process. A Gleam actor knows no other that is cheap.
probe(Key, {Type, Pid, _}, Event) when Type =:= actor; Type =:= plain -> ask(Key, Pid, resume, Event);
probe(Key, {_, Pid, _}, Event) -> ask(Key, Pid, {debug, {statistics, get}}, Event).

ask(Key, Pid, Request, Event) ->
    Pid ! {system, {self(), {?MODULE, Key, Event}}, Request},
    [].

%% @doc The system message that follows each offer does not count.
-spec unread(process() | none) -> non_neg_integer().
unread(none) -> 0;
unread({plain, Pid, _}) -> mailbox_length(Pid);
unread({_, Pid, _}) -> max(0, mailbox_length(Pid) - 1).

mailbox_length(Pid) ->
    case process_info(Pid, message_queue_len) of
        {_, Length} -> Length;
        undefined -> 0
    end.
