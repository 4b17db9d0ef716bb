%%% @doc Says what has failed in the user's code, and where.
%%% @private
-module(remora_failure).

-export([describe/1, without_values/1]).

-define(TEXT_MAX, 1_000).
-define(SHORT_TEXT_MAX, 200).
-define(DEPTH_MAX, 3).
-define(ELEMENTS_MAX, 4).

%% @doc Takes an exit reason, a returned error, or `{Class, Reason, Stacktrace}'.
-spec describe(term()) -> binary().
describe(Failure) ->
    {Reason, Frames} = split(Failure),
    remora_text:text([remora_text:cut(what(Reason), ?TEXT_MAX), where(Reason, Frames)]).

%% @doc A small failure of the same shape. It keeps atoms, and a text that is the whole reason.
%% Other values may be the contents of a message or of a state.
-spec without_values(term()) -> term().
without_values(Failure) ->
    {Reason, Frames} = split(Failure),
    {error, outline(Reason), Frames}.

%% gleam_otp wraps the reasons of an actor.
split({Wrapper, Failure}) when Wrapper =:= init_exited; Wrapper =:= abnormal ->
    split(Failure);
split({Class, Reason, Stack}) when Class =:= error orelse Class =:= exit orelse Class =:= throw,
                                   length(Stack) >= 0 ->
    {Reason, own_frame(Stack)};
split({Reason, [{_, _, _, _} | _] = Stack}) when length(Stack) > 0 ->
    {Reason, own_frame(Stack)};
split(Reason) ->
    {Reason, []}.

%% The first frame outside OTP is where the user can mend it. OTP's directories are sticky.
own_frame(Stack) ->
    Frames = [{Module, Function, arity(Arguments), [{file, File}, {line, Line}]}
              || {Module, Function, Arguments, [{file, File}, {line, Line} | _]} <- Stack,
                 is_atom(Module), is_integer(Line)],
    case {Stack, lists:dropwhile(fun({Module, _, _, _}) -> is_of_otp(Module) end, Frames)} of
        {[{Module, Function, Arguments, []} | _], _} when Module =/= erlang ->
            [{Module, Function, arity(Arguments), []}];
        {_, [Own | _]} -> [Own];
        {_, []} -> lists:sublist(Frames, 1)
    end.

is_of_otp(Module) -> Module =:= erlang orelse code:is_sticky(Module).

arity(Arguments) when length(Arguments) >= 0 -> length(Arguments);
arity(Arity) -> Arity.

what(#{gleam_error := _, message := Message}) -> remora_text:text(Message);
what(#{'__exception__' := true, '__struct__' := Name, message := Message}) when is_binary(Message) ->
    remora_text:text([remora_text:text(Name), ": ", remora_text:text(Message)]);
what(Reason) when is_binary(Reason); is_list(Reason), Reason =/= [] -> remora_text:text(Reason);
what(Reason) -> remora_text:text(io_lib:format("~0tp", [Reason], [{chars_limit, ?TEXT_MAX}])).

%% Gleam names the file since 1.11.
where(#{gleam_error := _, module := Module, line := Line} = Panic, _Frames) ->
    io_lib:format(" at ~ts:~w", [remora_text:text(maps:get(file, Panic, Module)), Line]);
where(_Reason, [{Module, Function, Arity, Place}]) ->
    [io_lib:format(" in ~tw:~tw/~w", [Module, Function, Arity])
     | [io_lib:format(" at ~ts:~b", [filename:basename(remora_text:text(File)), Line])
        || [{file, File}, {line, Line}] <- [Place]]];
where(_Reason, []) ->
    [].

outline(#{gleam_error := _, message := Message} = Panic) ->
    (maps:with([gleam_error, module, file, line], Panic))#{message => outline(Message)};
outline(Text) when is_binary(Text) ->
    binary:copy(remora_text:cut(remora_text:text(Text), ?SHORT_TEXT_MAX));
outline(Reason) ->
    atoms_of(Reason, ?DEPTH_MAX).

atoms_of(Atom, _Depth) when is_atom(Atom) -> Atom;
atoms_of(#{'__struct__' := Name}, _Depth) when is_atom(Name) -> Name;
atoms_of(Tuple, Depth) when tuple_size(Tuple) =< ?ELEMENTS_MAX, Depth > 0 ->
    list_to_tuple([atoms_of(Element, Depth - 1) || Element <- tuple_to_list(Tuple)]);
atoms_of(_Value, _Depth) -> '_'.
