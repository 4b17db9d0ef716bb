%% Draws Gleam types and their values from the caller's `rand' state, and builds their codecs with
%% the public functions of remora/codec.
-module(wide_shapes).
-export([custom_type/1, collection/2, value/1, codec/1, describe/1]).
-export_type([shape/0]).

%% The number of a scalar or a collection is its greatest size.
-type shape() :: bool | float | {int | text | bytes, pos_integer()} | {option, shape()}
               | {pair | result, shape(), shape()} | {collection(), size(), shape()}
               | {variants, [{Constructor :: atom(), [field()]}]}.
-type collection() :: list | dict | tree.
-type size() :: {up_to | exactly, pos_integer()}.
-type field() :: {required, shape()} | {optional, shape(), Default :: term()}.

%% ---- Types --------------------------------------------------------------------------------------

%% A record or a type with several constructors, whose fields nest at most so deep.
-spec custom_type(Depth :: non_neg_integer()) -> shape().
custom_type(Depth) ->
    Constructors = lists:sublist([a, b, c, d, e, f], pick([1, 1, 1, 2, 4, 6])),
    Counts = case Constructors of
                 [_] -> [2, 3, 5, 8];
                 _ -> [0, 1, 1, 2, 3]
             end,
    {variants, [{Name, times(pick(Counts), fun() -> field(Depth) end)} || Name <- Constructors]}.

%% A collection of about so many bytes.
-spec collection(Element :: shape(), Bytes :: pos_integer()) -> shape().
collection(Element, Bytes) ->
    Mean = erlang:external_size(times(50, fun() -> value(Element) end)) / 50,
    {pick([list, list, dict, tree]), {exactly, ceil(Bytes / Mean)}, Element}.

field(Depth) ->
    Shape = shape(Depth),
    case rand:uniform(6) of
        1 -> {optional, Shape, value(Shape)};
        _ -> {required, Shape}
    end.

shape(0) ->
    pick([bool, float, {int, 200}, {int, 1 bsl 40}, {text, 20}, {text, 300}, {bytes, 300}]);
shape(Depth) ->
    case pick([scalar, scalar, scalar, custom, custom, option, pair, result, list, dict, tree]) of
        scalar -> shape(0);
        custom -> custom_type(Depth - 1);
        option -> {option, shape(Depth - 1)};
        Two when Two =:= pair; Two =:= result -> {Two, shape(Depth - 1), shape(Depth - 1)};
        Collection -> {Collection, {up_to, pick([2, 6])}, shape(Depth - 1)}
    end.

%% ---- Values -------------------------------------------------------------------------------------

-spec value(shape()) -> term().
value(bool) -> pick([true, false]);
value(float) -> rand:uniform();
value({int, Most}) -> rand:uniform(Most);
value({text, Most}) -> unicode:characters_to_binary(times(rand:uniform(Most), fun letter/0));
value({bytes, Most}) -> rand:bytes(rand:uniform(Most));
value({option, Shape}) -> pick([none, {some, value(Shape)}]);
value({pair, First, Second}) -> {value(First), value(Second)};
value({result, Ok, Error}) -> pick([{ok, value(Ok)}, {error, value(Error)}]);
value({list, Size, Shape}) -> times(count(Size), fun() -> value(Shape) end);
value({dict, Size, Shape}) -> dict(value({list, Size, Shape}));
value({tree, Size, Shape}) -> tree(count(Size), Shape);
value({variants, Constructors}) ->
    {Name, Fields} = pick(Constructors),
    construct(Name, [value(element(2, Field)) || Field <- Fields]).

count({exactly, Count}) -> Count;
count({up_to, Most}) -> rand:uniform(Most + 1) - 1.

%% One letter in thirty is not ASCII.
letter() -> pick("abcdefghijklmnopqrstuvwxyz ,.\x{fc}").

dict(Values) ->
    maps:from_list([{wide_payloads:key(N), Value} || {N, Value} <- lists:enumerate(Values)]).

tree(0, _) -> leaf;
tree(Count, Shape) ->
    {branch, tree(Count div 2, Shape), value(Shape), tree((Count - 1) div 2, Shape)}.

construct(Name, []) -> Name;
construct(Name, Values) -> list_to_tuple([Name | Values]).

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).
times(Count, Draw) -> [Draw() || _ <- lists:seq(1, Count)].

%% ---- Codecs -------------------------------------------------------------------------------------

-spec codec(shape()) -> wide_payloads:codec().
codec(bool) -> wide_types:bool();
codec(float) -> wide_types:float();
codec({int, _}) -> wide_types:int();
codec({text, _}) -> wide_types:text();
codec({bytes, _}) -> wide_types:bytes();
codec({option, Shape}) -> remora@codec:option(codec(Shape));
codec({pair, First, Second}) -> remora@codec:pair(codec(First), codec(Second));
codec({result, Ok, Error}) -> remora@codec:result(codec(Ok), codec(Error));
codec({list, _, Shape}) -> remora@codec:list(codec(Shape));
codec({dict, _, Shape}) -> remora@codec:dict(wide_types:text(), codec(Shape));
codec({tree, _, Shape} = Tree) ->
    Child = remora@codec:lazy(fun() -> codec(Tree) end),
    Branch = fun(Left, Value, Right) -> {branch, Left, Value, Right} end,
    remora@codec:variants([remora@codec:variant0(leaf),
                           remora@codec:variant3(Branch, Child, codec(Shape), Child)]);
codec({variants, Constructors}) ->
    remora@codec:variants([remora@codec:variant(fields(Name, Fields, []))
                           || {Name, Fields} <- Constructors]).

fields(Name, [], Values) ->
    remora@codec:success(construct(Name, lists:reverse(Values)));
fields(Name, [Field | Rest], Values) ->
    Label = <<"field_", (integer_to_binary(length(Values)))/binary>>,
    Next = fun(Value) -> fields(Name, Rest, [Value | Values]) end,
    case Field of
        {required, Shape} -> remora@codec:field(Label, codec(Shape), Next);
        {optional, Shape, Default} ->
            remora@codec:optional_field(Label, Default, codec(Shape), Next)
    end.

%% ---- Text ---------------------------------------------------------------------------------------

%% An optional field has a `?' in front.
-spec describe(shape() | field()) -> iolist().
describe({variants, Constructors}) ->
    lists:join(" | ", [applied(Name, Fields) || {Name, Fields} <- Constructors]);
describe({required, Shape}) -> describe(Shape);
describe({optional, Shape, _}) -> ["?", describe(Shape)];
describe({option, Shape}) -> applied(option, [Shape]);
describe({Two, First, Second}) when Two =:= pair; Two =:= result -> applied(Two, [First, Second]);
describe({Collection, _, Shape}) -> applied(Collection, [Shape]);
describe({Scalar, _}) -> describe(Scalar);
describe(Scalar) -> atom_to_list(Scalar).

applied(Name, Parts) ->
    [string:titlecase(atom_to_list(Name)), "(", lists:join(", ", [describe(P) || P <- Parts]), ")"].
