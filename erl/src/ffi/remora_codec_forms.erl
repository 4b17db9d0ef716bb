%%% @doc Finds out how a constructor of a user's type is laid out, by applying it to markers.
%%%
%%% Many programs build a codec for each message, so this is kept to one pass over the fields.
%%% @private
-module(remora_codec_forms).

-export([constant/1, positional/2, labelled/1]).

-include("remora_codec_form.hrl").

%% These are Gleam's `Codec' and `Fields'.
-type codec() :: {codec, Reader :: shape(), Writer :: shape()}.
-type fields() :: {field, Label :: binary(), codec(), next()}
                | {optional_field, Label :: binary(), Default :: term(), codec(), next()}
                | {complete, Value :: term()}.
-type next() :: fun((term()) -> fields()).

-type shape() :: remora_codec_shape:shape().
-type slot() :: {required | optional, Label :: binary(), Reader :: shape(), Writer :: shape()}.
%% A function that does more with its fields than construct a value has no form.
-type variant() :: {forms, Reader :: #form{}, Writer :: #form{}} | formless.

-spec constant(term()) -> variant().
constant(Value) -> forms(Value, [], positional).

-spec positional(Construct :: function(), [codec()]) -> variant().
positional(Construct, Codecs) ->
    Markers = [make_ref() || _ <- Codecs],
    try tuple_to_list(apply(Construct, Markers)) of
        [Constructor | Markers] when is_atom(Constructor) ->
            Slots = [{required, <<"_">>, Reader, Writer} || {codec, Reader, Writer} <- Codecs],
            forms(Constructor, Slots, positional);
        _ ->
            formless
    catch error:_ -> formless
    end.

-spec labelled(fields()) -> variant().
labelled(Fields) ->
    try layout(Fields, []) of
        {Constructor, Slots} when is_atom(Constructor) -> labelled(Constructor, Slots);
        _ -> formless
    catch error:_ -> formless
    end.

-spec labelled(atom(), [slot()]) -> variant().
labelled(Constructor, Slots) ->
    case [Label || {optional, Label, _, _} <- Slots] of
        [] ->
            forms(Constructor, Slots, labelled);
        Optional ->
            case length(lists:usort(Optional)) =:= length(Optional) of
                true -> forms(Constructor, Slots, with_optional);
                false -> formless
            end
    end.

%% Returns the fields in the order of the tuple, and fails unless that has each marker once.
-spec layout(fields(), [{reference(), slot()}]) -> {Constructor :: term(), [slot()]}.
layout({field, Label, {codec, Reader, Writer}, Next}, Marked) ->
    mark({required, Label, Reader, Writer}, Next, Marked);
layout({optional_field, Label, Default, {codec, Reader, Writer}, Next}, Marked) ->
    Optional = fun(Shape) -> {optional, Label, Default, Shape} end,
    mark({optional, Label, Optional(Reader), Optional(Writer)}, Next, Marked);
layout({complete, Constructor}, []) ->
    {Constructor, []};
layout({complete, Value}, Marked) ->
    [Constructor | Markers] = tuple_to_list(Value),
    {Constructor, take_all(Markers, lists:reverse(Marked))}.

-spec mark(slot(), next(), [{reference(), slot()}]) -> {Constructor :: term(), [slot()]}.
mark(Slot, Next, Marked) ->
    Marker = make_ref(),
    layout(Next(Marker), [{Marker, Slot} | Marked]).

-spec take_all(Markers :: [term()], [{reference(), slot()}]) -> [slot()].
take_all([], []) ->
    [];
take_all([Marker | Markers], Marked) ->
    {value, {_, Slot}, Others} = lists:keytake(Marker, 1, Marked),
    [Slot | take_all(Markers, Others)].

-spec forms(Constructor :: term(), [slot()], positional | labelled | with_optional) -> variant().
forms(Constructor, Slots, Style) ->
    {Labels, Readers, Writers} = split(Slots),
    Reader = #form{constructor = Constructor, arity = length(Labels), labels = Labels,
                   fields = Readers, style = Style},
    {forms, Reader, Reader#form{arity = length(Slots), fields = Writers}}.

%% The writers end with the last field that is not written as it is.
-spec split([slot()]) -> {RequiredLabels :: [binary()], Readers :: [shape()], Writers :: [shape()]}.
split([]) ->
    {[], [], []};
split([{Kind, Label, Reader, Writer} | Slots]) ->
    {Labels, Readers, Writers} = split(Slots),
    {[Label || Kind =:= required] ++ Labels, [Reader | Readers], add_writer(Writer, Writers)}.

-spec add_writer(shape(), [shape()]) -> [shape()].
add_writer(anything, []) -> [];
add_writer(Writer, Writers) -> [Writer | Writers].
