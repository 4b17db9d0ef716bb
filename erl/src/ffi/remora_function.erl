%%% @doc Both ends of Gleam's `remote_call.run'.
%%%
%%% A closure runs only beside the same build of its module, and has the caller's codecs. So a
%%% request names the exported function that returns the description, and each node calls its own.
%%% Other releases call serve/3, so its arguments and results must stay as they are.
%%% @private
-module(remora_function).

-export([request/2, serve/3, read_answer/2]).

-import(remora_text, [text/1, shown/1]).

-type request() :: [term()]. % These are the arguments of serve/3.
-type answer() :: {ok, term()} | {error, {bad_argument | bad_result, binary()}} | undefined.

%% @doc Gleam makes a local fun of a function of the same module, so a fun's type does not show
%% whether it is exported. The caller has just run it, so its module is loaded.
-spec request(fun(() -> term()), Argument :: term()) ->
    {ok, request()} | {error, {not_public, binary(), binary()}}.
request(Description, Argument) ->
    {module, Module} = erlang:fun_info(Description, module),
    {name, Name} = erlang:fun_info(Description, name),
    case erlang:function_exported(Module, Name, 0) of
        true -> {ok, [Module, Name, Argument]};
        false -> {error, {not_public, text(Module), text(Name)}}
    end.

-spec serve(module(), atom(), Argument :: term()) -> answer().
serve(Module, Name, Argument) ->
    _ = code:ensure_loaded(Module),
    case erlang:function_exported(Module, Name, 0) andalso Module:Name() of
        {function, Serve, _, _} -> Serve(Argument);
        _ -> undefined
    end.

%% @doc A node that lacks this module can have no description either.
-spec read_answer({ok, term()} | {error, term()}, request()) -> {ok, term()} | {error, term()}.
read_answer({ok, {ok, _} = Result}, _Request) ->
    Result;
read_answer({ok, {error, {What, Why}}}, _Request) when What =:= bad_argument; What =:= bad_result ->
    {error, {What, text(Why)}};
read_answer({ok, undefined}, Request) ->
    undefined(Request);
read_answer({ok, Other}, _Request) ->
    {error, {call_failed, {rpc_bad_rpc, shown(Other)}}};
read_answer({error, {rpc_undefined, _, _, _}}, Request) ->
    undefined(Request);
read_answer({error, Reason}, _Request) ->
    {error, {call_failed, Reason}}.

-spec undefined(request()) -> {error, {call_failed, {rpc_undefined, binary(), binary(), 0}}}.
undefined([Module, Name, _Argument]) ->
    {error, {call_failed, {rpc_undefined, text(Module), text(Name), 0}}}.
