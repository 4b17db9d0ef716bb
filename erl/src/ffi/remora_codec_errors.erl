%%% @doc Builds the errors of remora_codec_shape, in the form and words of gleam/dynamic/decode.
%%% @private
-module(remora_codec_errors).

-export([unexpected/3, no_variant/3, wrong_tag/3, wrong_labels/2]).
-export([at/2, all_at/2, prepend/2, key_text/2, constructor_text/1]).

-export_type([classify/0, failure/0]).

-import(remora_text, [text/1]).

%% This is gleam/dynamic.classify. It is passed in because an Erlang build lacks that module.
-type classify() :: fun((term()) -> binary()).
-type error() :: {decode_error, Expected :: binary(), Found :: binary(), Path :: [binary()]}.
%% This is `Partial' of remora/internal/shape: what could be read in spite of the errors.
-type partial() :: nothing | {parts, tuple(), [{non_neg_integer(), Shape :: term(), partial()}]}.
-type failure() :: {error, {[error(), ...], partial()}}.
-type step() :: binary() | non_neg_integer().

-spec unexpected(Shape :: atom() | tuple(), term(), classify()) -> failure().
unexpected(Shape, Term, Classify) -> failure(type_name(Shape), Classify(Term)).

-spec type_name(Shape :: atom() | tuple()) -> iodata().
type_name(is_string) -> "String";
type_name(is_int) -> "Int";
type_name(is_float) -> "Float";
type_name(is_bool) -> "Bool";
type_name(is_bit_array) -> "BitArray";
type_name(is_nil) -> "Nil";
type_name(is_pid) -> "Pid";
type_name({list_of, _}) -> "List";
type_name({option_of, _}) -> "Option";
type_name({tuple_of, Size, _}) -> ["Tuple of ", integer_to_binary(Size)];
type_name({dict_of, _, _}) -> "Dict".

%% @doc Says how a term differs from the constructors that a codec has.
-spec no_variant([{Constructor :: term(), Labels :: [binary()]}], term(), classify()) -> failure().
no_variant([], Term, _) ->
    failure("Variant", [constructor_text(Term), " (the codec has no usable variant)"]);
no_variant(Known, Term, _) when is_atom(Term) ->
    other_constructor(Known, Term, Term);
no_variant(Known, Term, _) when is_atom(element(1, Term)) ->
    other_constructor(Known, element(1, Term), Term);
no_variant(_, Term, Classify) ->
    failure("Variant", Classify(Term)).

-spec other_constructor([{term(), [binary()]}], atom(), term()) -> failure().
other_constructor(Known, Name, Term) ->
    Listed = case lists:keyfind(Name, 1, Known) of
                 {_, []} -> constructor_text(Name);
                 {_, Labels} -> [constructor_text(Name), "(", lists:join(", ", Labels), ")"];
                 false -> lists:join(", ", [constructor_text(Other) || {Other, _} <- Known])
             end,
    failure("Variant", [constructor_text(Term), " (the codec has ", Listed, ")"]).

%% @doc The fields are left out, because they may be large or secret.
-spec constructor_text(term()) -> binary().
constructor_text(Name) when is_atom(Name) ->
    text([string:titlecase(Word) || Word <- string:split(atom_to_binary(Name), "_", all)]);
constructor_text(Term) when is_atom(element(1, Term)) ->
    text([constructor_text(element(1, Term)), "/", integer_to_binary(tuple_size(Term) - 1)]);
constructor_text(_) ->
    <<"this value">>.

-spec wrong_tag(binary(), integer(), term()) -> failure().
wrong_tag(Name, Version, {Other, Number, _}) when is_binary(Other), is_integer(Number) ->
    failure(tag_text(Name, Version), tag_text(Other, Number));
wrong_tag(Name, Version, _) ->
    failure(tag_text(Name, Version), "a term without a name").

-spec tag_text(binary(), integer()) -> iodata().
tag_text(Name, Version) -> [text(Name), " version ", integer_to_binary(Version)].

-spec wrong_labels(Own :: [binary()], Stored :: [binary()]) -> failure().
wrong_labels(Own, Stored) -> failure(labels_text(Own), labels_text(Stored)).

-spec labels_text([binary()]) -> iodata().
labels_text(Labels) -> ["the labels (", lists:join(", ", Labels), ")"].

-spec failure(iodata(), iodata()) -> failure().
failure(Expected, Found) ->
    {error, {[{decode_error, iolist_to_binary(Expected), iolist_to_binary(Found), []}], nothing}}.

%% @doc The key of a dict as a step of a path.
-spec key_text(term(), classify()) -> binary().
key_text(Key, _) when is_integer(Key) ->
    integer_to_binary(Key);
key_text(Key, _) when is_float(Key) ->
    float_to_binary(Key, [short]);
key_text(Key, Classify) ->
    case is_binary(Key) andalso unicode:characters_to_binary(Key) =:= Key of
        true -> Key;
        false -> <<"<", (Classify(Key))/binary, ">">>
    end.

%% @doc Puts a step in front of each error's path. Any other outcome passes unchanged.
-spec at(step(), Outcome) -> Outcome.
at(Step, {error, {Errors, Partial}}) -> {error, {deeper(Step, Errors), Partial}};
at(_, Outcome) -> Outcome.

-spec all_at([{step(), [error()]}], partial()) -> failure().
all_at(Failures, Partial) ->
    {error, {lists:append([deeper(Step, Errors) || {Step, Errors} <- Failures]), Partial}}.

-spec deeper(step(), [error()]) -> [error()].
deeper(Position, Errors) when is_integer(Position) ->
    deeper(integer_to_binary(Position), Errors);
deeper(Step, Errors) ->
    [{decode_error, Expected, Found, [Step | Path]}
     || {decode_error, Expected, Found, Path} <- Errors].

%% @doc If both have failed, the partial value is the first one's.
-spec prepend(failure(), Outcome) -> Outcome.
prepend({error, {Earlier, Partial}}, {error, {Errors, _}}) -> {error, {Earlier ++ Errors, Partial}};
prepend(_, Outcome) -> Outcome.
