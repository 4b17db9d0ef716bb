%%% @doc Splits an encoded value into columns, so that remora_durable can compare two commands that
%%% different releases of an application have encoded.
%%%
%%% A column has everything that the value holds at one place of its codec, such as the amounts of
%%% all bids in a list. Its path names that place by labels and versions. So two values of one codec
%%% are equal if their common columns are. After a codec has changed, a place with a new form has a
%%% new path, and an added field has a column of its own.
%%%
%%% Digests of the columns are stored. A change to their contents needs a change to their paths.
%%% @private
-module(remora_codec_columns).

-export([split/2]).

-include("remora_codec_form.hrl").

%% A function can build a new lazy codec at each level.
-define(LAZY_MAX, 32).

-type shape() :: remora_codec_shape:shape().
%% The innermost step comes first.
-type path() :: [term()].
-type column() :: {path(), Contents :: [term()]}.

%% @doc The codec must have written the term. The size of the codec limits the number of columns.
%% Each path names the required fields once by their labels, and once by their positions.
-spec split({codec, Reader :: shape(), Writer :: shape()}, term()) ->
    [{ByLabel :: path(), ByPosition :: path(), Contents :: [term()]}].
split({codec, Reader, _Writer}, Term) ->
    [{lists:map(fun by_label/1, Path), lists:map(fun by_position/1, Path), Contents}
     || {Path, Contents} <- columns(Reader, [Term], [])].

-spec by_label(Step :: term()) -> term().
by_label({field, Label, _}) -> {field, Label};
by_label(Step) -> Step.

-spec by_position(Step :: term()) -> term().
by_position({field, _, Index}) -> {field, Index};
by_position(Step) -> Step.

-spec columns(shape(), [term()], path()) -> [column()].
columns(_, [], _) ->
    [];
columns({list_of, Shape}, Lists, Path) ->
    Here = [list | Path],
    [{Here, lists:map(fun erlang:length/1, Lists)} | columns(Shape, lists:append(Lists), Here)];
columns({option_of, Shape}, Options, Path) ->
    Here = [option | Path],
    [{Here, [Option =:= none || Option <- Options]}
     | columns(Shape, [Term || {some, Term} <- Options], Here)];
columns({tuple_of, Size, Shapes}, Tuples, Path) ->
    lists:append([columns(Shape, elements(Index, Tuples), [{Index, Size} | Path])
                  || {Index, Shape} <- lists:enumerate(Shapes)]);
%% The keys put the values in order, so the path of both depends on the form of the keys.
columns({dict_of, KeyShape, Shape}, Maps, Path) ->
    Here = [{dict, describe(KeyShape)} | Path],
    Entries = [{Key, map_get(Key, Map)} || Map <- Maps, Key <- sort(maps:keys(Map))],
    [{Here, lists:map(fun erlang:map_size/1, Maps)} | whole(KeyShape, elements(1, Entries), Here)]
        ++ columns(Shape, elements(2, Entries), [value | Here]);
%% Only the first form of a constructor writes it. Any other only reads.
columns({one_of, Forms}, Terms, Path) ->
    Written = lists:uniq(fun(#form{constructor = Name}) -> Name end, Forms),
    Groups = maps:groups_from_list(fun constructor/1, Terms),
    [{[constructor | Path], lists:map(fun constructor/1, Terms)}
     | lists:append([fields(Form, maps:get(Name, Groups, []), Path)
                     || #form{constructor = Name} = Form <- Written])];
columns({tagged, Name, Version, Shape}, Terms, Path) ->
    columns(Shape, elements(3, Terms), [{tagged, Name, Version} | Path]);
columns({either, Written, _}, Terms, Path)
  when element(1, Written) =:= tagged; element(1, Written) =:= either ->
    columns(Written, Terms, Path);
%% Without a tag, only the codec itself shows which version it writes.
columns({either, Written, _}, Terms, Path) ->
    columns(Written, Terms, [{version, describe(Written)} | Path]);
columns({wrapped, {list_of, _} = Shape, _} = Wrapped, Lists, Path) ->
    columns(Shape, [sort_if_unordered(Wrapped, List) || List <- Lists], Path);
columns({wrapped, Shape, _}, Terms, Path) ->
    columns(Shape, Terms, Path);
columns(Scalar, Terms, Path) when is_atom(Scalar) ->
    [{[Scalar | Path], Terms}];
columns(LazyOrDecoded, Terms, Path) ->
    whole(LazyOrDecoded, Terms, Path).

-spec fields(#form{}, [term()], path()) -> [column()].
fields(#form{constructor = Name, arity = Arity, labels = Labels, fields = Shapes}, Records, Path) ->
    Optional = [Shape || {optional, _, _, _} = Shape <- Shapes],
    Required = Shapes -- Optional,
    Here = [{record, Name, Arity} | Path],
    %% The fields of variant2 and variant3 share one label.
    Unique = case length(lists:usort(Labels)) of
                 Arity -> Labels;
                 _ -> lists:enumerate(Labels)
             end,
    lists:append(
      [columns(Shape, elements(Index, Records), [{field, Label, Index} | Here])
       || {Index, {Label, Shape}} <- lists:enumerate(2, lists:zip(Unique, Required))]
      ++ [columns(Shape, [map_get(Label, Fields) || {_, Fields} <- elements(Arity + 2, Records)],
                  [{optional, Label} | Here])
          || {optional, Label, _, Shape} <- Optional]).

%% A recursive type would have a column for each level, so it is not split. A user's decoder does
%% not show which optional fields it knows. They get a second column, whose path has their labels.
-spec whole(shape(), [term()], path()) -> [column()].
whole(Shape, Terms, Path) ->
    Description = describe(Shape),
    Here = [{whole, Description} | Path],
    case lists:member(decoded, Description) andalso remora_codec_optional:labels(Terms) of
        [_ | _] = Labels ->
            [{Here, remora_codec_optional:remove(Terms)}, {[lists:usort(Labels) | Here], Terms}];
        _ ->
            [{Here, Terms}]
    end.

%% A set is written as a list, in an order that differs between VMs.
-spec sort_if_unordered(shape(), list()) -> list().
sort_if_unordered(Shape, List) ->
    Read = fun(Term) -> remora_codec_shape:read(Shape, Term, fun(_) -> <<>> end) end,
    Sorted = sort(List),
    try Sorted =:= List orelse Read(Sorted) =:= Read(List) of
        true -> Sorted;
        false -> List
    catch _:_ -> List
    end.

%% An added optional field must not change the order.
-spec sort(list()) -> list().
sort(Terms) ->
    elements(2, lists:sort([{remora_codec_optional:remove(Term), Term} || Term <- Terms])).

%% Lists what a shape writes, without its functions and defaults.
-spec describe(shape()) -> [term()].
describe(Shape) -> describe([Shape], []).

-spec describe([shape() | #form{}], Built :: [function()]) -> [term()].
describe([], _) ->
    [];
describe([{lazy, Build} | Rest], Built) ->
    case lists:member(Build, Built) orelse length(Built) >= ?LAZY_MAX of
        true -> [lazy | describe(Rest, Built)];
        false -> describe([Build() | Rest], [Build | Built])
    end;
describe([{Kind, Written, _} | Rest], Built) when Kind =:= either; Kind =:= wrapped ->
    describe([Written | Rest], Built);
describe([Shape | Rest], Built) ->
    {Name, Parts} = parts(Shape),
    [Name | describe(Parts ++ Rest, Built)].

-spec parts(shape() | #form{}) -> {Name :: term(), [shape() | #form{}]}.
parts({list_of, Shape}) -> {list, [Shape]};
parts({option_of, Shape}) -> {option, [Shape]};
parts({tuple_of, Size, Shapes}) -> {Size, Shapes};
parts({dict_of, Key, Value}) -> {dict, [Key, Value]};
parts({one_of, Forms}) -> {{one_of, length(Forms)}, Forms};
parts(#form{constructor = Name, labels = Labels, fields = Shapes}) -> {{Name, Labels}, Shapes};
parts({optional, Label, _, Shape}) -> {Label, [Shape]};
parts({tagged, Name, Version, Shape}) -> {{Name, Version}, [Shape]};
parts({decoded, _}) -> {decoded, []};
parts(Scalar) when is_atom(Scalar) -> {Scalar, []}.

-spec constructor(atom() | tuple()) -> term().
constructor(Record) when is_tuple(Record) -> element(1, Record);
constructor(Constant) -> Constant.

-spec elements(pos_integer(), [tuple()]) -> [term()].
elements(Index, Tuples) -> [element(Index, Tuple) || Tuple <- Tuples].
