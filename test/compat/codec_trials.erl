%% Draws codecs, values and damaged terms from a seed, and records what remora/codec makes of them.
%% codecs.sh runs it with the last release's module and with today's, whose records must be equal.
-module(codec_trials).

-export([record/1, compare/1]).

-define(CODEC, remora@codec).
-define(DECODE, gleam@dynamic@decode).
-define(LABELS, remora_codec_labels).
-define(DEPTH, 4).
-define(DAMAGED_TERMS, 6).
-define(SHOWN_MAX, 5).

record([Seed, Count, File]) ->
    ok = file:write_file(File, term_to_binary(trials(Seed, Count))),
    halt().

compare([Seed, Count, File]) ->
    {ok, Recorded} = file:read_file(File),
    Pairs = lists:zip(binary_to_term(Recorded), trials(Seed, Count)),
    Different = [{Type, Old -- New, New -- Old} || {{Type, Old}, {_, New}} <- Pairs,
                                                   binding(Type, Old) -- New =/= []],
    [io:format("FAILED  ~P~n  last release: ~P~n  today: ~P~n", [Type, 60, Old, 60, New, 60])
     || {Type, Old, New} <- lists:sublist(Different, ?SHOWN_MAX)],
    Reads = [Outcome || {_, {_, Results}} <- Pairs, {read, _, {Outcome, _}} <- Results],
    io:format("Seed ~s: ~b terms were read, and ~b refused.~n",
              [Seed, length([ok || ok <- Reads]), length([error || error <- Reads])]),
    io:format("~b passed, ~b failed~n", [length(Pairs) - length(Different), length(Different)]),
    halt(min(1, length(Different))).

%% The last release refused some renamed labels for a similar record that was not in the term.
binding(Type, Results) ->
    Names = constructors(Type),
    HasSimilar = length(Names) > length(lists:usort(Names)),
    Results -- [Refusal || HasSimilar, {stored, {error, _}} = Refusal <- Results].

constructors({labelled, Name, Fields}) -> [Name | constructors(Fields)];
constructors({positional, Name, Types}) -> [Name | constructors(Types)];
constructors(Types) when is_list(Types) -> lists:flatmap(fun constructors/1, Types);
constructors(Type) when is_tuple(Type) -> constructors(tuple_to_list(Type));
constructors(_) -> [].

trials(Seed, Count) ->
    rand:seed(exsss, list_to_integer(Seed)),
    [trial(type(?DEPTH)) || _ <- lists:seq(1, list_to_integer(Count))].

trial(Type) ->
    Codec = codec(Type),
    Value = value(Type, ?DEPTH),
    {Term, Layouts} = ?LABELS:collect(fun() -> ?CODEC:to_term(Codec, Value) end),
    Terms = [Term | [damage(Term) || _ <- lists:seq(1, ?DAMAGED_TERMS)]],
    Later = codec(later(Type)),
    {Type, [{written, Term, Layouts, ?CODEC:try_to_term(Codec, Value)},
            {read_later, ?CODEC:from_term(Later, Term)},
            {stored, ?LABELS:read_with(Layouts, fun() -> ?CODEC:from_term(Later, Term) end)},
            {decoder, [?DECODE:run(One, ?CODEC:decoder(Codec)) || One <- Terms]}
            | [{read, One, ?CODEC:from_term(Codec, One)} || One <- Terms]]}.

%% ---- Types --------------------------------------------------------------------------------------

type(0) ->
    pick([string, int, float, bool, bit_array, nil, pid, term]);
type(Depth) ->
    Inner = fun() -> type(rand:uniform(Depth) - 1) end,
    case pick([list, option, lazy, map, new, tree, tagged, pair, triple, dict, result, also_reading,
               variants, variants, variants, variants, variants, variants]) of
        variants -> {variants, [variant(Name, Inner) || Name <- some_of([a, b_c, d, none])]};
        triple -> {triple, Inner(), Inner(), Inner()};
        dict -> {dict, pick([string, int, float, {pair, int, bool}]), Inner()};
        Two when Two =:= pair; Two =:= result; Two =:= also_reading -> {Two, Inner(), Inner()};
        One -> {One, Inner()}
    end.

variant(Name, Inner) ->
    case pick([positional, labelled]) of
        positional ->
            {positional, Name, [Inner() || _ <- lists:seq(2, rand:uniform(4))]};
        labelled ->
            Labels = some_of([<<"w">>, <<"x">>, <<"y">>, <<"z">>]),
            {labelled, Name, [{pick([required, required, optional]), L, Inner()} || L <- Labels]}
    end.

%% A later release may have reordered, renamed, added or removed a field.
later({labelled, Name, [{Kind, Label, Type} | Others] = Fields}) ->
    Changed = pick([Fields, Fields, Others ++ [{Kind, Label, Type}], Others,
                    [{Kind, <<"renamed">>, Type} | Others], [{optional, <<"new">>, int} | Fields]]),
    {labelled, Name, later(Changed)};
later(Types) when is_list(Types) -> lists:map(fun later/1, Types);
later(Type) when is_tuple(Type) -> list_to_tuple(later(tuple_to_list(Type)));
later(Leaf) -> Leaf.

codec(Leaf) when Leaf =:= nil; Leaf =:= pid; Leaf =:= term -> ?CODEC:Leaf();
codec(Leaf) when is_atom(Leaf) -> constant(Leaf);
codec({lazy, Type}) -> ?CODEC:lazy(fun() -> codec(Type) end);
codec({map, Type}) -> ?CODEC:map(codec(Type), fun(Value) -> [Value] end, fun hd/1);
codec({new, Type}) ->
    Inner = codec(Type),
    ?CODEC:new(fun(Value) -> {ignored, ?CODEC:to_term(Inner, Value)} end,
               ?DECODE:field(1, ?CODEC:decoder(Inner), fun ?DECODE:success/1));
codec({tree, Type} = Tree) ->
    Branches = ?CODEC:list(codec({lazy, Tree})),
    ?CODEC:variants([?CODEC:variant1(fun(Next) -> {link, Next} end, codec({lazy, Tree})),
                     ?CODEC:variant2(fun(A, B) -> {node, A, B} end, codec(Type), Branches)]);
codec({tagged, Type}) -> ?CODEC:tagged(<<"name">>, 2, codec(Type));
codec({also_reading, Type, Other}) ->
    ?CODEC:also_reading(codec(Type), codec(Other), fun(Value) -> {converted, Value} end);
codec({variants, All}) -> ?CODEC:variants(lists:map(fun variant_codec/1, All));
codec(Composed) ->
    [Function | Types] = tuple_to_list(Composed),
    apply(?CODEC, Function, lists:map(fun codec/1, Types)).

%% Gleam's constants are no functions, so a module of the test returns them.
constant(Leaf) -> codec_constants:Leaf().

variant_codec({positional, Name, []}) ->
    ?CODEC:variant0(Name);
variant_codec({positional, Name, [A]}) ->
    ?CODEC:variant1(fun(X) -> {Name, X} end, codec(A));
variant_codec({positional, Name, [A, B]}) ->
    ?CODEC:variant2(fun(X, Y) -> {Name, X, Y} end, codec(A), codec(B));
variant_codec({positional, Name, [A, B, C]}) ->
    ?CODEC:variant3(fun(X, Y, Z) -> {Name, X, Y, Z} end, codec(A), codec(B), codec(C));
variant_codec({labelled, Name, Fields}) ->
    ?CODEC:variant(fields(lists:reverse(Fields), Name, [])).

%% The codec lists the fields backwards, because their order there must not matter.
fields([], Name, Values) ->
    ?CODEC:success(construct(Name, Values));
fields([{Kind, Label, Type} | Fields], Name, Values) ->
    Next = fun(Value) -> fields(Fields, Name, [Value | Values]) end,
    case Kind of
        required -> ?CODEC:field(Label, codec(Type), Next);
        optional -> ?CODEC:optional_field(Label, default, codec(Type), Next)
    end.

construct(Name, []) -> Name;
construct(Name, Values) -> list_to_tuple([Name | Values]).

%% ---- Values and terms ---------------------------------------------------------------------------

value(string, _) -> pick([<<>>, <<"text">>, <<"grüß"/utf8>>]);
value(int, _) -> pick([0, -7, 1 bsl 70, rand:uniform(100)]);
value(float, _) -> pick([0.5, -1.0e20]);
value(bool, _) -> pick([true, false]);
value(bit_array, _) -> pick([<<255, 0>>, <<1:3>>]);
value(nil, _) -> nil;
value(pid, _) -> whereis(init);
value(term, _) -> stranger();
value({list, Type}, Size) -> [value(Type, Size - 1) || _ <- count(Size)];
value({option, Type}, Size) -> pick([none, {some, value(Type, Size)}]);
value({map, Type}, Size) -> [value(Type, Size)];
value({tree, Type} = Tree, Size) ->
    Node = {node, value(Type, Size - 1), value({list, Tree}, Size - 1)},
    pick([Node, {link, Node}]);
value({pair, A, B}, Size) -> {value(A, Size), value(B, Size)};
value({triple, A, B, C}, Size) -> {value(A, Size), value(B, Size), value(C, Size)};
value({dict, Key, Type}, Size) -> maps:from_list(value({list, {pair, Key, Type}}, Size));
value({result, Ok, Error}, Size) -> pick([{ok, value(Ok, Size)}, {error, value(Error, Size)}]);
value({also_reading, Type, _}, Size) -> value(Type, Size);
value({variants, All}, Size) ->
    case {rand:uniform(30), pick(All)} of
        {1, _} -> {unlisted, 1};
        {_, {positional, Name, Types}} -> construct(Name, [value(T, Size) || T <- Types]);
        {_, {labelled, Name, Fields}} -> construct(Name, [value(T, Size) || {_, _, T} <- Fields])
    end;
value({_Wrapper, Type}, Size) -> value(Type, Size).

damage(Term) ->
    case rand:uniform(4) of
        1 -> pick([stranger(), stranger(), damage_parts(damage_parts(Term))]);
        _ -> damage_parts(Term)
    end.

damage_parts([_ | _] = List) when length(List) > 0 ->
    {Before, [One | After]} = lists:split(rand:uniform(length(List)) - 1, List),
    Damaged = Before ++ [damage(One) | After],
    pick([Damaged, Damaged, Damaged, Before ++ After, List ++ [stranger()]]);
damage_parts(Tuple) when tuple_size(Tuple) > 0 ->
    list_to_tuple(damage_parts(tuple_to_list(Tuple)));
damage_parts(Map) when map_size(Map) > 0 ->
    {Key, Value} = pick(maps:to_list(Map)),
    pick([Map#{Key := damage(Value)}, Map#{damage(Key) => Value}]);
damage_parts(_) ->
    stranger().

stranger() ->
    pick([1, 2.5, nil, undefined, true, none, a, <<"text">>, <<255>>, <<1:1>>, [], [1], [1 | 2], {},
          {1, 2}, {some, 1}, {a, 1}, {<<"name">>, 1, 1}, #{}, #{1 => 2}, whereis(init),
          {'$optional', #{}}, {'$optional', #{<<"x">> => 1}}, {a, {'$optional', #{}}}]).

count(Size) -> lists:seq(2, rand:uniform(max(1, Size))).

some_of(Items) ->
    Shuffled = [Item || {_, Item} <- lists:sort([{rand:uniform(), Item} || Item <- Items])],
    lists:sublist(Shuffled, rand:uniform(length(Items))).

pick(Items) -> lists:nth(rand:uniform(length(Items)), Items).
