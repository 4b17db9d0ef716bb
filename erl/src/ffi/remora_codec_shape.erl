%%% @doc The interpreter of codecs. It runs a shape of remora/internal/shape on a term.
%%%
%%% Most terms equal their values, so a part is built again only if something in it has changed.
%%% @private
-module(remora_codec_shape).

-export([read/3, write/2, try_write/2]).

-export_type([shape/0]).

-include("remora_codec_form.hrl").

-import(remora_codec_errors, [unexpected/3, at/2]).

-compile({inline, [renewed/2, after_element/5, by_position/1, by_label/2, first_few/1, entry/5,
                   read_stored/5, read_fields/4]}).

%% A run builds each lazy codec once, and keeps it under this key of the process dictionary.
-define(BUILT, '$remora_built_codecs').
-define(BUILT_MAX, 256).
%% A user's encoder returns a plain term, and may stand between try_write/2 and a constructor. So a
%% missing one is reported through the process dictionary.
-define(UNLISTED, '$remora_unlisted').
%% Each level of a term extends the path of every error below it, so keeping them all would take
%% quadratic time.
-define(ERRORS_MAX, 5).

%% The loops test this in a guard, which saves a call for each element.
-define(FITS(Shape, Term),
        (Shape =:= is_int andalso is_integer(Term)
         orelse Shape =:= is_float andalso is_float(Term)
         orelse Shape =:= anything
         orelse Shape =:= is_bool andalso is_boolean(Term)
         orelse Shape =:= is_bit_array andalso is_bitstring(Term)
         orelse Shape =:= is_pid andalso is_pid(Term)
         orelse Shape =:= is_nil andalso Term =:= nil)).

-type shape() :: atom() | tuple().
-type classify() :: remora_codec_errors:classify().
-type failure() :: remora_codec_errors:failure().
-type outcome(Failure) :: same | {ok, Changed :: term()} | Failure.
-type outcome() :: outcome(failure()).
%% The tuple has the elements that could be read. Positions count from zero.
-type failed_elements() ::
    {error, {tuple(), [{Position :: non_neg_integer(), shape(), failure()}, ...]}}.

-spec read(shape(), term(), classify()) -> {ok, term()} | failure().
read(Shape, Term, Classify) ->
    try renewed(walk(Shape, Term, Classify), Term)
    after erase(?BUILT)
    end.

%% @doc Gleam's compiler has checked the value's type, so no error has to name it.
-spec write(shape(), Value :: term()) -> term().
write(Shape, Value) ->
    {ok, Term} = read(Shape, Value, fun(_) -> <<"a value of another type">> end),
    Term.

%% @doc As write/2. The error names the first constructor that the shape lacks.
-spec try_write(shape(), Value :: term()) -> {ok, term()} | {error, binary()}.
try_write(anything, Value) ->
    {ok, Value};
try_write(Shape, Value) ->
    Outer = put(?UNLISTED, none),
    try write(Shape, Value) of
        Term ->
            case get(?UNLISTED) of
                none -> {ok, Term};
                Constructor -> {error, Constructor}
            end
    after
        _ = case Outer of undefined -> erase(?UNLISTED); _ -> put(?UNLISTED, Outer) end
    end.

-spec walk(shape(), term(), classify()) -> outcome().
walk(is_string, Term, Classify) when is_binary(Term) ->
    case is_binary(unicode:characters_to_binary(Term, utf8)) of
        true -> same;
        false -> unexpected(is_string, Term, Classify)
    end;
walk({list_of, Shape}, Term, Classify) ->
    same_elements(Term, Shape, Term, Classify);
walk({option_of, _}, none, _) ->
    same;
walk({option_of, Shape}, {some, _} = Term, Classify) ->
    by_position(elements([Shape], Term, 2, Classify));
walk({tuple_of, Size, Shapes}, Term, Classify) when tuple_size(Term) =:= Size ->
    by_position(elements(Shapes, Term, 1, Classify));
walk({dict_of, Key, Value}, #{} = Term, Classify) ->
    entries(maps:next(maps:iterator(Term)), Key, Value, Term, [], Classify);
walk({optional, Label, Default, Shape}, Optional, Classify) ->
    case Optional of
        #{Label := Term} -> renewed(walk(Shape, Term, Classify), Term);
        #{} -> {ok, Default}
    end;
walk({lazy, Build}, Term, Classify) ->
    first_few(walk(built(Build), Term, Classify));
walk({one_of, Forms}, Term, Classify) ->
    read_variant(Forms, Term, Classify);
walk({tagged, Name, Version, Shape}, {Name, Version, Term}, Classify) ->
    at(2, renewed(walk(Shape, Term, Classify), Term));
walk({tagged, Name, Version, _}, Term, _) ->
    remora_codec_errors:wrong_tag(Name, Version, Term);
walk({either, First, Second}, Term, Classify) ->
    case walk(First, Term, Classify) of
        {error, _} = Error -> remora_codec_errors:prepend(Error, walk(Second, Term, Classify));
        Read -> Read
    end;
walk({wrapped, Shape, Wrap}, Term, Classify) ->
    case renewed(walk(Shape, Term, Classify), Term) of
        {ok, Value} -> {ok, Wrap(Value)};
        {error, _} = Error -> Error
    end;
walk({decoded, Attempt}, Term, _) ->
    case Attempt(Term, fun(Value) -> Value end) of
        {error, Errors} -> {error, {Errors, nothing}};
        Read -> Read
    end;
walk({listed, Forms}, Value, Classify) ->
    write_fields(find_form(Forms, Value), Value, Classify);
walk({tagging, Name, Version, Shape}, Value, Classify) ->
    {ok, {Name, Version, write(Shape, Value, Classify)}};
walk({unwrapped, Unwrap, Shape}, Value, Classify) ->
    {ok, write(Shape, Unwrap(Value), Classify)};
walk(Shape, Term, _) when ?FITS(Shape, Term) ->
    same;
walk(Shape, Term, Classify) ->
    unexpected(Shape, Term, Classify).

-spec renewed(outcome(Failure), term()) -> {ok, term()} | Failure.
renewed(same, Term) -> {ok, Term};
renewed(Outcome, _) -> Outcome.

-spec first_few(outcome()) -> outcome().
first_few({error, {Errors, Partial}}) -> {error, {lists:sublist(Errors, ?ERRORS_MAX), Partial}};
first_few(Outcome) -> Outcome.

-spec built(fun(() -> shape())) -> shape().
built(Build) ->
    case get(?BUILT) of
        #{Build := Shape} -> Shape;
        #{} = Built when map_size(Built) < ?BUILT_MAX -> build(Build, Built);
        _ -> build(Build, #{})
    end.

-spec build(fun(() -> shape()), map()) -> shape().
build(Build, Built) ->
    Shape = Build(),
    _ = put(?BUILT, Built#{Build => Shape}),
    Shape.

%% ---- Lists, tuples and dicts --------------------------------------------------------------------

-spec same_elements(Rest :: term(), shape(), List :: term(), classify()) -> outcome().
same_elements([Term | Rest], Shape, List, Classify) when ?FITS(Shape, Term) ->
    same_elements(Rest, Shape, List, Classify);
same_elements([Term | Rest], Shape, List, Classify) ->
    case walk(Shape, Term, Classify) of
        same ->
            same_elements(Rest, Shape, List, Classify);
        Outcome when length(Rest) >= 0 ->
            Before = lists:reverse(lists:sublist(List, length(List) - length(Rest) - 1)),
            new_elements(Outcome, Rest, Shape, Before, Classify);
        _ ->
            unexpected({list_of, Shape}, List, Classify)
    end;
same_elements([], _, _, _) ->
    same;
same_elements(_, Shape, List, Classify) ->
    unexpected({list_of, Shape}, List, Classify).

-spec new_elements(outcome(), Rest :: list(), shape(), Before :: list(), classify()) -> outcome().
new_elements({ok, Value}, [], _, Before, _) ->
    {ok, lists:reverse(Before, [Value])};
new_elements({ok, Value}, [Term | Rest], Shape, Before, Classify) ->
    Outcome = renewed(walk(Shape, Term, Classify), Term),
    new_elements(Outcome, Rest, Shape, [Value | Before], Classify);
new_elements({error, _} = Error, _, _, Before, _) ->
    at(length(Before), Error).

-spec elements([shape()], tuple(), pos_integer(), classify()) -> outcome(failed_elements()).
elements([], _, _, _) ->
    same;
elements([Shape | Later] = Shapes, Tuple, Index, Classify) ->
    case element(Index, Tuple) of
        Term when ?FITS(Shape, Term) -> elements(Later, Tuple, Index + 1, Classify);
        Term -> after_element(walk(Shape, Term, Classify), Shapes, Tuple, Index, Classify)
    end.

-spec after_element(outcome(), [shape(), ...], tuple(), pos_integer(), classify()) ->
    outcome(failed_elements()).
after_element(same, [_ | Later], Tuple, Index, Classify) ->
    elements(Later, Tuple, Index + 1, Classify);
after_element({ok, Value}, [_ | Later], Tuple, Index, Classify) ->
    Changed = setelement(Index, Tuple, Value),
    renewed(elements(Later, Changed, Index + 1, Classify), Changed);
after_element(Error, [Shape | Later], Tuple, Index, Classify) ->
    case renewed(elements(Later, Tuple, Index + 1, Classify), Tuple) of
        {ok, Read} -> {error, {Read, [{Index - 1, Shape, Error}]}};
        {error, {Read, Failed}} -> {error, {Read, [{Index - 1, Shape, Error} | Failed]}}
    end.

-spec by_position(outcome(failed_elements())) -> outcome().
by_position({error, {Read, Failed}}) ->
    remora_codec_errors:all_at([{Position, Errors} || {Position, _, {error, {Errors, _}}} <- Failed],
                               parts(Read, Failed));
by_position(Outcome) ->
    Outcome.

-spec parts(tuple(), [{non_neg_integer(), shape(), failure()}]) -> {parts, tuple(), list()}.
parts(Read, Failed) ->
    {parts, Read, [{Position, Shape, Part} || {Position, Shape, {error, {_, Part}}} <- Failed]}.

-spec entries(none | {term(), term(), maps:iterator()}, shape(), shape(), map(),
              Changes :: [{OldKey :: term(), {term(), term()}}], classify()) -> outcome().
entries(none, _, _, _, [], _) ->
    same;
entries(none, _, _, Map, Changes, _) ->
    Renamed = [Old || {Old, {New, _}} <- Changes, Old =/= New],
    Entries = lists:reverse([Entry || {_, Entry} <- Changes]),
    {ok, maps:merge(maps:without(Renamed, Map), maps:from_list(Entries))};
entries({Key, Value, Next}, KeyShape, ValueShape, Map, Changes, Classify) ->
    case entry(walk(KeyShape, Key, Classify), Key, ValueShape, Value, Classify) of
        same -> entries(maps:next(Next), KeyShape, ValueShape, Map, Changes, Classify);
        {ok, New} -> entries(maps:next(Next), KeyShape, ValueShape, Map, [{Key, New} | Changes],
                             Classify);
        {error, _} = Error -> Error
    end.

-spec entry(OfKey :: outcome(), term(), shape(), term(), classify()) -> outcome().
entry({error, _} = Error, _, _, _, _) ->
    at(<<"keys">>, Error);
entry(OfKey, Key, Shape, Value, Classify) ->
    case walk(Shape, Value, Classify) of
        same when OfKey =:= same -> same;
        {error, _} = Error -> at(remora_codec_errors:key_text(Key, Classify), Error);
        OfValue -> {ok, {value(OfKey, Key), value(OfValue, Value)}}
    end.

-spec value(same | {ok, term()}, term()) -> term().
value(same, Term) -> Term;
value({ok, Value}, _) -> Value.

%% ---- Constructors -------------------------------------------------------------------------------

-spec find_form([#form{}], term()) -> #form{} | none.
find_form([#form{constructor = Name, arity = Arity} = Form | _], Term)
  when element(1, Term) =:= Name, tuple_size(Term) =:= Arity + 1, Arity > 0 ->
    Form;
find_form([#form{constructor = Term, arity = 0} = Form | _], Term) ->
    Form;
find_form([_ | Forms], Term) ->
    find_form(Forms, Term);
find_form([], _) ->
    none.

-spec read_variant([#form{}], term(), classify()) -> outcome().
read_variant(Forms, Term, Classify) when tuple_size(Term) > 1, is_atom(element(1, Term)) ->
    case element(tuple_size(Term), Term) of
        {?OPTIONAL, #{} = Optional} ->
            Required = without_last_field(Term),
            renewed(read_variant(Forms, Required, Optional, Classify), Required);
        _ ->
            read_variant(Forms, Term, #{}, Classify)
    end;
read_variant(Forms, Term, Classify) ->
    read_variant(Forms, Term, #{}, Classify).

-spec without_last_field(tuple()) -> atom() | tuple().
without_last_field({Constructor, _}) -> Constructor;
without_last_field(Term) -> erlang:delete_element(tuple_size(Term), Term).

-spec read_variant([#form{}], Required :: term(), Optional :: map(), classify()) -> outcome().
read_variant(Forms, Term, Optional, Classify) ->
    case find_form(Forms, Term) of
        #form{style = positional, fields = Fields} ->
            first_few(by_position(elements(Fields, Term, 2, Classify)));
        #form{constructor = Constructor, labels = Labels} = Form ->
            read_stored(remora_codec_labels:moves(Constructor, Labels), Form, Term, Optional,
                        Classify);
        none ->
            Known = [{Name, Labels} || #form{constructor = Name, labels = Labels} <- Forms],
            remora_codec_errors:no_variant(Known, Term, Classify)
    end.

%% remora_durable may have stored the term with other labels, or with these in another order.
-spec read_stored({ok, [{pos_integer(), pos_integer()}]} | {error, [binary()]}, #form{}, term(),
                  map(), classify()) -> outcome().
read_stored({ok, []}, Form, Term, Optional, Classify) ->
    read_fields(Form, Term, Optional, Classify);
read_stored({ok, Moves}, #form{constructor = Constructor} = Form, Term, Optional, Classify) ->
    Fields = [element(From + 1, Term) || {_, From} <- lists:sort(Moves)],
    Ordered = list_to_tuple([Constructor | Fields]),
    renewed(read_fields(Form, Ordered, Optional, Classify), Ordered);
read_stored({error, Stored}, Form, Term, Optional, Classify) ->
    %% The search for renamed labels must learn of the records inside this one too.
    _ = remora_codec_labels:is_searching() andalso read_fields(Form, Term, Optional, Classify),
    remora_codec_errors:wrong_labels(Form#form.labels, Stored).

-spec read_fields(#form{}, term(), Optional :: map(), classify()) -> outcome().
read_fields(#form{style = labelled, fields = Fields} = Form, Term, _, Classify) ->
    by_label(elements(Fields, Term, 2, Classify), Form);
read_fields(#form{constructor = Constructor, fields = Fields} = Form, Term, Optional, Classify) ->
    Spread = list_to_tuple([Constructor | spread(Fields, Term, 2, Optional)]),
    by_label(elements(Fields, Spread, 2, Classify), Form).

%% Each optional field gets the map of all of them, and takes its own value from that.
-spec spread([shape()], Required :: term(), pos_integer(), Optional :: map()) -> [term()].
spread([{optional, _, _, _} | Fields], Required, Index, Optional) ->
    [Optional | spread(Fields, Required, Index, Optional)];
spread([_ | Fields], Required, Index, Optional) ->
    [element(Index, Required) | spread(Fields, Required, Index + 1, Optional)];
spread([], _, _, _) ->
    [].

-spec by_label(outcome(failed_elements()), #form{}) -> outcome().
by_label({error, {Read, [{Position, _, {error, {Errors, _}}} | _] = Failed}}, Form) ->
    Label = label(Position, Form#form.fields, Form#form.labels),
    first_few(remora_codec_errors:all_at([{Label, Errors}], parts(Read, Failed)));
by_label(Outcome, _) ->
    Outcome.

-spec label(pos_integer(), [shape()], Required :: [binary()]) -> binary().
label(1, [{optional, Label, _, _} | _], _) -> Label;
label(1, _, [Label | _]) -> Label;
label(Position, [{optional, _, _, _} | Fields], Labels) -> label(Position - 1, Fields, Labels);
label(Position, [_ | Fields], [_ | Labels]) -> label(Position - 1, Fields, Labels).

-spec write_fields(#form{} | none, term(), classify()) -> outcome().
write_fields(none, Value, _) ->
    _ = get(?UNLISTED) =:= none andalso put(?UNLISTED, remora_codec_errors:constructor_text(Value)),
    same;
write_fields(#form{arity = 0}, _, _) ->
    same;
write_fields(#form{constructor = Constructor, fields = Fields} = Form, Value, Classify) ->
    ok = remora_codec_labels:note(Constructor, Form#form.labels),
    case Form#form.style of
        with_optional -> {ok, gather(Constructor, with_values(Fields, Value, 2), Classify)};
        _ -> by_position(elements(Fields, Value, 2, Classify))
    end.

-spec with_values([shape()], tuple(), pos_integer()) -> [{shape(), term()}].
with_values([Shape | Shapes], Value, Index) ->
    [{Shape, element(Index, Value)} | with_values(Shapes, Value, Index + 1)];
with_values([], Value, Index) when Index =< tuple_size(Value) ->
    with_values([anything], Value, Index);
with_values([], _, _) ->
    [].

%% The required fields are written first, because the labels are stored in the order of their use.
-spec gather(Constructor :: atom(), [{shape(), term()}], classify()) -> tuple().
gather(Constructor, Fields, Classify) ->
    Required = [write(Shape, Value, Classify) || {Shape, Value} <- Fields, not is_optional(Shape)],
    Optional = [{Label, write(Shape, Value, Classify)}
                || {{optional, Label, _, Shape}, Value} <- Fields],
    list_to_tuple([Constructor | Required] ++ [{?OPTIONAL, maps:from_list(Optional)}]).

-spec is_optional(shape()) -> boolean().
is_optional({optional, _, _, _}) -> true;
is_optional(_) -> false.

-spec write(shape(), term(), classify()) -> term().
write(Shape, Value, Classify) -> value(walk(Shape, Value, Classify), Value).
