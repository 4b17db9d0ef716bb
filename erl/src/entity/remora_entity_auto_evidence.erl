%%% @doc Reads from the stack and the latest calls of a busy process whether it wants a message.
%%% Only `mailbox => auto' calls it.
%%%
%%% The process's own code is evidence, and the platform's is none. A wait in any other code may be
%%% for a routed message, but is more likely for an answer.
%%% @private
-module(remora_entity_auto_evidence).

-export([wait/3, record_calls/2, read_calls/2]).

-import(remora_entity_auto_code, [origin/2, may_have/2]).

-include("remora_entity.hrl").

-type wait() :: remora_entity_auto:wait().

-define(CALLS_MAX, 2_000).
-define(UNRECORDED, none). % It stands for the module that ran when the recording began.
%% After a call of these, it is still their caller that looks into the mailbox.
-define(IS_NEUTRAL(Module), (Module =:= erlang orelse Module =:= lists orelse Module =:= ets
                             orelse Module =:= atomics orelse Module =:= 'Elixir.Process')).

%% @doc What a handler with this stack waits for.
-spec wait(remora_entity_activity:behaviour(), erlang:stacktrace(), Callback :: module() | none) ->
    wait() | none.
wait(actor, [{?GLEAM_RECEIVE, _, _, _} | _] = Stack, _Callback) ->
    case callers(Stack) of
        [] -> classify(first, own, Stack);
        [Caller | _] -> classify(first, origin(Caller, handler(Stack, Caller)), Stack)
    end;
wait(Behaviour, [{Waiter, _, _, _} | _] = Stack, Callback) ->
    %% An actor takes messages through its subject, and a deep stack may hide `terminate'.
    IsDoubtful = Behaviour =:= actor orelse not remora_entity_activity:is_complete(Stack),
    case origin(Waiter, Callback) of
        own when IsDoubtful -> classify(any, other, Stack);
        Origin -> classify(any, Origin, Stack)
    end.

classify(_Takes, platform, _Stack) -> none;
classify(Takes, Origin, Stack) -> {Takes, Origin, erlang:phash2(lists:sublist(Stack, 3))}.

%% An actor's handler is a function, which only its stack shows.
handler(Stack, Default) ->
    case lists:keymember(?ACTOR, 1, Stack) of
        true -> lists:last([Default | callers(Stack)]);
        false -> Default
    end.

%% The modules above an actor's loop. A tail call can leave only the frame of a function like `map'.
callers([{?ACTOR, loop, _, _} | _]) -> [];
callers([{Module, _, _, _} | Stack]) when Module =:= ?GLEAM_RECEIVE; ?IS_NEUTRAL(Module) ->
    callers(Stack);
callers([{Module, _, _, _} | Stack]) ->
    case string:split(atom_to_list(Module), "@", all) of
        ["gleam", _OfTheStandardLibrary] -> callers(Stack);
        _ -> [Module | callers(Stack)]
    end;
callers([]) -> [].

%% @doc Has the VM keep the latest calls of the process, and forget earlier ones. Code that does
%% little but call other modules runs about a sixth slower meanwhile.
-spec record_calls(pid(), boolean()) -> ok.
record_calls(Pid, IsOn) ->
    try process_flag(Pid, save_calls, case IsOn of true -> ?CALLS_MAX; false -> 0 end) of
        _Before -> ok
    catch error:badarg -> ok % It has exited.
    end.

%% @doc A process has `peeked' if a `receive' of its own has timed out, or it has asked for its
%% mailbox. Another application that polls the mailbox counts as one that waits.
-spec read_calls(pid(), Callback :: module() | none) -> terminating | peeked | wait() | none.
read_calls(Pid, Callback) ->
    case process_info(Pid, [last_calls, current_stacktrace]) of
        [{_, [_ | _] = Calls}, {_, Stack}] ->
            Running = [Module || {Module, _, _, _} <- Stack],
            Handler = handler(Stack, Callback),
            Modules = lists:usort([Handler | Running] ++ [Module || {Module, _, _} <- Calls]),
            Origins = [Origin || Look <- lists:usort(looks(Calls, ?UNRECORDED)),
                                 Origin <- suspects(Look, Modules, Handler)],
            case {calls_terminate(Calls, Callback), lists:member(own, Origins),
                  lists:member(other, Origins)} of
                {true, _, _} -> terminating;
                {_, true, _} -> peeked;
                {_, _, true} -> {any, other, polling};
                _ -> none
            end;
        _ ->
            none
    end.

calls_terminate([{erlang, function_exported, 3}, {Callback, terminate, _} | _], Callback) -> true;
calls_terminate([_ | Calls], Callback) -> calls_terminate(Calls, Callback);
calls_terminate([], _Callback) -> false.

%% The list has calls but no returns. So each look comes with the module that was called last, which
%% may have returned, and probably has if it has sent or received since.
looks([], _Last) -> [];
looks([{_, sleep, 1}, timeout | Calls], _Last) -> looks(Calls, returned);
looks([timeout | Calls], remora_entity_hook = Last) -> looks(Calls, Last);
looks([timeout | Calls], Last) -> [{after_0, Last} | looks(Calls, returned)];
looks([{erlang, process_info, 2} | Calls], Last) -> [{mailbox_info, Last} | looks(Calls, Last)];
looks([{Module, _, _} | Calls], Last) when ?IS_NEUTRAL(Module) -> looks(Calls, Last);
looks([{Module, _, _} | Calls], _Last) -> looks(Calls, Module);
looks([_SendOrReceive | Calls], _Last) -> looks(Calls, returned).

%% The origins of the modules that can have made this look.
suspects({after_0, ?GLEAM_RECEIVE}, _Modules, _Handler) ->
    [own];
suspects({Feature, returned}, Modules, Handler) ->
    [origin(Module, Handler) || Module <- Modules, may_have(Feature, Module)];
suspects({Feature, Last}, Modules, Handler) ->
    Origin = origin(Last, Handler),
    IsItsLook = case Feature of
                    after_0 -> Origin =:= own orelse may_have(after_0, Last);
                    mailbox_info -> Origin =/= own andalso may_have(process_info, Last)
                end,
    case IsItsLook of
        true -> [Origin || Feature =:= after_0];
        false -> suspects({Feature, returned}, Modules, Handler)
    end.
