%%% @doc Says what has failed in the user's code, and where.
%%%
%%% A reason may contain a state, a message or start arguments, which `format_status' or Elixir's
%%% `Inspect' would hide. So only the application's own code gets all of it. The log gets outline/1,
%%% commands and the dashboard get brief/1, and crash reports get without_values/1.
%%% @private
-module(remora_failure).

-export([describe/1, outline/1, brief/1, without_values/1]).

-define(TEXT_MAX, 1_000).
-define(SHORT_TEXT_MAX, 200).
-define(DEPTH_MAX, 3).
-define(ELEMENTS_MAX, 4).
-define(FIELDS_MAX, 32).
-define(FRAMES_MAX, 32).

-define(IS_CLASS(Class), (Class =:= error orelse Class =:= exit orelse Class =:= throw)).
%% gleam_otp wraps the reasons of an actor.
-define(IS_WRAPPER(Tag), (Tag =:= init_exited orelse Tag =:= abnormal)).

%% @doc Takes an exit reason, a returned error, or `{Class, Reason, Stacktrace}'.
-spec describe(term()) -> binary().
describe(Failure) ->
    {Reason, Stack} = split(Failure),
    sentence(Reason, Stack).

%% @doc Describes it without its values, but with the whole text that a programmer has given it. A
%% module with `format_status/1' may hide an exception's message too, so it gets only brief/1.
-spec outline(term()) -> binary().
outline(Failure) ->
    {Reason, Stack} = split(Failure),
    HidesReasons = fun({Module, _, _, _}) ->
                           is_users(Module) andalso erlang:function_exported(Module, format_status, 1)
                   end,
    case has_text(Reason) andalso not lists:any(HidesReasons, Stack) of
        true -> sentence(Reason, Stack);
        false -> brief(Failure)
    end.

-spec brief(term()) -> binary().
brief(Failure) -> describe(without_values(Failure)).

%% @doc A small failure of the same shape. It keeps atoms, the places of its stack, and the start of
%% a panic's message or of a text that is the whole reason. Other values become `_'.
-spec without_values(term()) -> term().
without_values({Wrapper, Failure}) when ?IS_WRAPPER(Wrapper) ->
    {Wrapper, without_values(Failure)};
without_values({Class, Reason, Stack}) when ?IS_CLASS(Class), length(Stack) >= 0 ->
    {Class, bare(Reason), frames(Stack)};
without_values({Reason, [{_, _, _, _} | _] = Stack}) when length(Stack) > 0 ->
    {bare(Reason), frames(Stack)};
without_values(Reason) ->
    bare(Reason).

split({Wrapper, Failure}) when ?IS_WRAPPER(Wrapper) -> split(Failure);
split({Class, Reason, Stack}) when ?IS_CLASS(Class), length(Stack) >= 0 -> {Reason, frames(Stack)};
split({Reason, [{_, _, _, _} | _] = Stack}) when length(Stack) > 0 -> {Reason, frames(Stack)};
split(Reason) -> {Reason, []}.

%% ---- What has failed ---------------------------------------------------------------------------

sentence(Reason, Stack) ->
    remora_text:text([remora_text:cut(what(Reason), ?TEXT_MAX), where(Reason, Stack)]).

what(#{gleam_error := _, message := Message}) -> remora_text:text(Message);
what(#{'__exception__' := true, '__struct__' := Name, message := Message}) when is_binary(Message) ->
    remora_text:text([remora_text:text(Name), ": ", remora_text:text(Message)]);
what(Reason) when is_binary(Reason); is_list(Reason), Reason =/= [] -> remora_text:text(Reason);
what(Reason) -> remora_text:text(io_lib:format("~0tp", [Reason], [{chars_limit, ?TEXT_MAX}])).

has_text(#{gleam_error := _, message := Message}) -> is_binary(Message);
has_text(#{'__exception__' := true, '__struct__' := _, message := Message}) -> is_binary(Message);
has_text({init_failed, Why}) -> is_binary(Why);
has_text(Reason) -> is_text(Reason).

is_text(Term) -> is_binary(Term) orelse (Term =/= [] andalso io_lib:printable_unicode_list(Term)).

bare(#{gleam_error := _, message := Message} = Panic) ->
    (maps:with([gleam_error, module, function, file, line], Panic))#{message => bare(Message)};
%% It stays a valid exception, because it may be passed to Elixir's `Exception'.
bare(#{'__exception__' := true} = Exception) when map_size(Exception) =< ?FIELDS_MAX ->
    maps:map(fun(message, Message) when is_binary(Message) -> <<"_">>;
                (_Field, Value) -> atoms_of(Value, 0)
             end, Exception);
bare({init_failed, Why}) ->
    {init_failed, bare(Why)};
%% A supervisor wraps the failure of its child, which must not use up the depth.
bare({shutdown, {failed_to_start_child, Id, Failure}}) ->
    {shutdown, {failed_to_start_child, atoms_of(Id, 1), atoms_of(Failure, ?DEPTH_MAX)}};
bare(Reason) ->
    case is_text(Reason) of
        true -> binary:copy(remora_text:cut(remora_text:text(Reason), ?SHORT_TEXT_MAX));
        false -> atoms_of(Reason, ?DEPTH_MAX)
    end.

atoms_of(Atom, _Depth) when is_atom(Atom) -> Atom;
atoms_of(#{'__struct__' := Name}, _Depth) when is_atom(Name) -> Name;
atoms_of(Tuple, Depth) when tuple_size(Tuple) =< ?ELEMENTS_MAX, Depth > 0 ->
    list_to_tuple([atoms_of(Element, Depth - 1) || Element <- tuple_to_list(Tuple)]);
atoms_of(_Value, _Depth) -> '_'.

%% ---- Where it has failed -----------------------------------------------------------------------

%% Arguments are left out, and so is `error_info', which may repeat them.
frames(Stack) ->
    [{Module, Function, arity(Arguments), [Part || {Key, _} = Part <- Place,
                                                   Key =:= file orelse Key =:= line]}
     || {Module, Function, Arguments, Place} <- lists:sublist(Stack, ?FRAMES_MAX),
        is_atom(Module), is_atom(Function), is_integer(arity(Arguments)), is_proper(Place)].

arity(Arguments) when length(Arguments) >= 0 -> length(Arguments);
arity(Arity) -> Arity.

is_proper(List) when length(List) >= 0 -> true;
is_proper(_) -> false.

%% Gleam names the file since 1.11.
where(#{gleam_error := _, module := <<"remora/", _/binary>>}, Stack) ->
    where(none, Stack);
where(#{gleam_error := _, module := Module, line := Line} = Panic, _Stack) ->
    io_lib:format(" at ~ts:~w", [remora_text:text(maps:get(file, Panic, Module)), Line]);
where(Reason, Stack) ->
    [[io_lib:format(" in ~tw:~tw/~w", [Module, Function, Arity])
      | [io_lib:format(" at ~ts:~b", [filename:basename(remora_text:text(File)), Line])
         || {file, File} <- Place, {line, Line} <- Place, is_integer(Line)]]
     || {Module, Function, Arity, Place} <- culprit(Reason, Stack)].

%% The first frame of the user is where it can be mended. After a tail call there is none, and the
%% function that was called has to do. A missing function is named even if its caller is known.
culprit(_Reason, []) ->
    [];
culprit(Reason, [{Module, _, _, _} = Top | _] = Stack) ->
    Called = [Top || not is_ours(Module)],
    case lists:search(fun({Each, _, _, _}) -> is_users(Each) end, Stack) of
        _ when Reason =:= undef, Called =/= [] -> Called;
        {value, Frame} -> [Frame];
        false -> Called
    end.

is_users(Module) -> not (is_of_language(Module) orelse is_ours(Module)).

%% OTP's directories are sticky.
is_of_language(Module) ->
    case atom_to_binary(Module) of
        <<"gleam@", _/binary>> -> true;
        <<"Elixir.", _/binary>> -> application:get_application(Module) =:= {ok, elixir};
        <<"gleam_", _/binary>> -> lists:member(Module, [gleam_stdlib, gleam_erlang_ffi]);
        _ -> lists:member(Module, erlang:pre_loaded()) orelse code:is_sticky(Module)
    end.

%% An application may be called remora_demo.
is_ours(Module) ->
    case atom_to_binary(Module) of
        <<"remora@", _/binary>> -> true;
        <<"remora_durable_", _/binary>> -> true;
        <<"remora", _/binary>> -> directory(Module) =:= directory(?MODULE);
        _ -> false
    end.

directory(Module) ->
    case code:which(Module) of
        Path when is_list(Path) -> filename:dirname(Path);
        Other -> Other
    end.
