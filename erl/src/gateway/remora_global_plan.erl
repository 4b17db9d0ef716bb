%%% @doc Decides what one lock round of `global' does with a batch of requests. It is pure, and has the rules of a visible
%%% companion (cnode/global/registrar.cpp): each request sees the earlier ones, and a process has one name.
%%% @private
-module(remora_global_plan).

-export([plan/2]).

-export_type([request/0, outcome/0, call/0]).

-type request() :: {register | re_register, Name :: term(), pid(), Method :: fun()} | {unregister, Name :: term()}.
-type outcome() :: yes | {no, Holder :: pid() | named} | {timeout, node()}.
-type call() :: {register, Name :: term(), pid(), Method :: fun()} | {unregister, Name :: term()}.
-type read() :: fun(({name, term()} | {names_of, pid()}) -> term()).

%% @doc Read gives `{Pid, Method}' or `none' for a name, and the list of names for a process. Calls are what each name server is
%% sent, and Undo takes them back.
-spec plan([request()], read()) -> {[outcome()], Calls :: [call()], Undo :: [call()]}.
plan(Requests, Read) ->
    {Outcomes, {_, _, Calls, Undo}} = lists:mapfoldl(fun(Request, Acc) -> step(Request, Read, Acc) end, {#{}, #{}, [], []}, Requests),
    {Outcomes, lists:reverse(Calls), Undo}.

step(Request, Read, {Changed, Given, _, _} = Acc) ->
    Entry = fun(Name) ->
                case Changed of
                    #{Name := Now} -> Now;
                    #{} -> Read({name, Name})
                end
            end,
    case {Request, Entry(element(2, Request))} of
        {{register, _, _, _}, {Holder, _}} -> {{no, Holder}, Acc};
        {{unregister, _}, none} -> {yes, Acc};
        {{unregister, Name}, Before} -> {yes, change(Name, Before, none, Acc)};
        {{re_register, Name, Pid, Method}, Before} -> {yes, change(Name, Before, {Pid, Method}, Acc)};
        {{register, Name, Pid, Method}, none} ->
            case [Other || Other <- maps:get(Pid, Given, []) ++ Read({names_of, Pid}), {Holder, _} <- [Entry(Other)], Holder =:= Pid] of
                [] -> {yes, change(Name, none, {Pid, Method}, Acc)};
                _ -> {{no, named}, Acc}
            end
    end.

change(Name, Before, After, {Changed, Given, Calls, Undo}) ->
    More = maps:from_list([{Pid, [Name | maps:get(Pid, Given, [])]} || {Pid, _} <- [After]]),
    {Changed#{Name => After}, maps:merge(Given, More), [call(Name, After) | Calls], [call(Name, Before) | Undo]}.

call(Name, none) -> {unregister, Name};
call(Name, {Pid, Method}) -> {register, Name, Pid, Method}.
