%%% @doc Keeps the optional fields of a later release when this one rewrites a state.
%%%
%%% It compares terms of the form that changing_types.md describes. `Stored' is what the store has,
%%% `Known' is the same state as this release encodes it, `Full' is `Known' with the unknown fields,
%%% and `New' is the next state.
%%% @private
-module(remora_durable_fields).

-export([unknown/2, rearrange/3, adopt/2, carry/3]).

-import(remora_codec_optional, [split/1, join/2, labels/1]).

%% Whether a changed value is known to be the one that was stored there.
-type place() :: certain | uncertain.

%% @doc Returns a label for each value that only `Stored' has.
-spec unknown(Stored :: term(), Known :: term()) -> [binary()].
unknown(Same, Same) -> [];
unknown(Stored, Known) -> labels(Stored) -- labels(Known).

%% @doc Puts the fields of a stored term into the order of `Present', so that adopt/2 can compare
%% them. Also returns the layouts of a term that has parts of both.
-spec rearrange(term(), Stored :: [Layout], Present :: [Layout]) -> {term(), [Layout]}
    when Layout :: remora_codec_labels:layout().
rearrange(Term, Stored, Present) ->
    Others = Stored -- Present,
    Moves = [{Old, Labels} || {Constructor, Before} = Old <- Others,
                              remora_codec_labels:alike(Old, Stored) =:= [Before],
                              {Name, Labels} <- Present,
                              Name =:= Constructor, lists:sort(Labels) =:= lists:sort(Before)],
    {lists:foldl(fun move/2, Term, Moves), Present ++ (Others -- [Old || {Old, _} <- Moves])}.

move({{Constructor, Before}, Labels} = Move, Tuple) when is_tuple(Tuple) ->
    Inner = list_to_tuple(move(Move, tuple_to_list(Tuple))),
    case split(Inner) of
        {[Constructor | Fields], Optional} when length(Fields) =:= length(Before) ->
            ByLabel = lists:zip(Before, Fields),
            join([Constructor | [proplists:get_value(Label, ByLabel) || Label <- Labels]], Optional);
        _ ->
            Inner
    end;
move(Move, #{} = Map) ->
    maps:from_list([{move(Move, Key), move(Move, Value)} || {Key, Value} <- maps:to_list(Map)]);
move(Move, [Head | Tail]) -> [move(Move, Head) | move(Move, Tail)];
move(_Move, Other) -> Other.

%% @doc Adds the unknown fields to the present form of a state. The stored one may be an older form.
%% The outermost record is the entity itself, so it keeps them even if its required fields differ.
-spec adopt(Stored :: term(), Known :: term()) -> Full :: term().
adopt({Name, Version, Stored}, {Name, Version, Known}) when is_binary(Name) ->
    {Name, Version, adopt(Stored, Known)};
adopt({some, Stored}, {some, Known}) ->
    {some, adopt(Stored, Known)};
adopt(Stored, Known) ->
    Full = graft(Stored, Known),
    case {split(Stored), split(Full)} of
        {{[Constructor | _], Before}, {[Constructor | _] = Required, After}} ->
            join(Required, maps:merge(Before, After));
        _ ->
            Full
    end.

graft(Same, Same) ->
    Same;
graft({Name, Before, _}, {Name, Version, _} = Known) when is_binary(Name), is_integer(Version),
                                                          Before =/= Version ->
    Known;
graft(#{} = Stored, #{} = Known) ->
    StoredKey = key_finder(Stored, Known),
    maps:from_list([{graft(Original, Key), graft(maps:get(Original, Stored, Value), Value)}
                    || {Key, Value} <- maps:to_list(Known), Original <- [StoredKey(Key)]]);
graft(Stored, Known) when length(Stored) =:= length(Known) ->
    lists:zipwith(fun graft/2, Stored, Known);
graft(Stored, Known) ->
    case {split(Stored), split(Known)} of
        {{[Name | _] = Full, Before}, {[First | _] = Part, Seen}}
          when length(Full) =:= length(Part),
               Name =:= First orelse not is_atom(First) orelse not is_atom(Name) ->
            join(graft(Full, Part), maps:merge(Before, graft(Before, Seen)));
        _ ->
            Known
    end.

%% A key can have unknown fields too. The function returns its argument if it finds no such key.
-spec key_finder(Stored :: map(), Known :: map()) -> fun((KnownKey :: term()) -> term()).
key_finder(Stored, Known) ->
    Others = maps:groups_from_list(fun remora_codec_optional:remove/1,
                                   [Key || Key <- maps:keys(Stored), not is_map_key(Key, Known)]),
    fun(Key) when is_map_key(Key, Stored) ->
           Key;
       (Key) ->
           Alike = maps:get(remora_codec_optional:remove(Key), Others, []),
           hd([Other || Other <- Alike, graft(Other, Key) =:= Other] ++ Alike ++ [Key])
    end.

%% @doc Takes the unknown fields to the next state. A changed record keeps them if its place is
%% certain: it is the outermost one, or has the same field or key in a value that has not been
%% replaced. Elsewhere, only an unchanged record keeps them.
-spec carry(Full :: term(), Known :: term(), New :: term()) -> term().
carry({Name, Version, Full}, {Name, Version, Known}, {Name, Version, New}) when is_binary(Name) ->
    {Name, Version, carry(Full, Known, New)};
carry({some, Full}, {some, Known}, {some, New}) ->
    {some, carry(Full, Known, New)};
carry(Full, Known, New) ->
    case has_same_constructor(Known, New) of
        true -> fields(certain, Full, Known, New);
        false -> inner(certain, Full, Known, New)
    end.

-spec inner(place(), Full :: term(), Known :: term(), New :: term()) -> term().
inner(_, Full, Same, Same) ->
    Full;
inner(_, Same, Same, New) ->
    New;
inner(Place, #{} = Full, #{} = Known, #{} = New) ->
    values(Place, Full, Known, New);
inner(_, Full, Known, New) when length(Full) =:= length(Known), length(New) > 0 ->
    Originals = maps:groups_from_list(fun({Part, _}) -> Part end, lists:zip(Known, Full)),
    %% Of equal elements, a new one is most likely the first.
    OldestFirst = maps:map(fun(_, Pairs) -> lists:reverse(Pairs) end, Originals),
    element(1, lists:mapfoldr(fun take_original/2, OldestFirst, New));
inner(Place, Full, Known, New) ->
    case has_same_constructor(Known, New) andalso not is_rebuilt(Known, New) of
        true -> fields(Place, Full, Known, New);
        false -> fields(uncertain, Full, Known, New)
    end.

-spec fields(place(), Full :: term(), Known :: term(), New :: term()) -> term().
fields(Place, Full, Known, New) ->
    case {split(Full), split(Known), split(New)} of
        {{Whole, Before}, {Part, Seen}, {Next, After}}
          when is_tuple(New), length(Whole) =:= length(Next), length(Part) =:= length(Next) ->
            Kept = case Place of
                       certain -> Before;
                       uncertain -> maps:with(maps:keys(Seen), Before)
                   end,
            Inner = fun(Was, Read, Is) -> inner(Place, Was, Read, Is) end,
            join(lists:zipwith3(Inner, Whole, Part, Next), values(Place, Kept, Seen, After));
        _ ->
            New
    end.

%% This runs for each step of a batch, so it writes only the entries that have changed.
-spec values(place(), Full :: map(), Known :: map(), New :: map()) -> map().
values(Place, Full, Known, New) ->
    FullKey = key_finder(Full, Known),
    Removed = [FullKey(Key) || Key <- maps:keys(Known), not is_map_key(Key, New)],
    Update = fun(Key, Value, Next) ->
        case Known of
            #{Key := Value} ->
                Next;
            #{Key := Part} ->
                maps:update_with(FullKey(Key), fun(It) -> inner(Place, It, Part, Value) end, Value,
                                 Next);
            #{} ->
                Next#{Key => Value}
        end
    end,
    maps:fold(Update, maps:without(Removed, Full), New).

take_original(Element, Originals) ->
    case Originals of
        #{Element := [{_, Full} | Rest]} -> {Full, Originals#{Element := Rest}};
        #{} -> {Element, Originals}
    end.

%% A plain tuple has no constructor, but may begin with a boolean.
-spec has_same_constructor(term(), term()) -> boolean().
has_same_constructor(Known, New) when tuple_size(Known) > 1, tuple_size(New) > 1 ->
    {Before, After} = {element(1, Known), element(1, New)},
    Before =:= After orelse not (is_atom(Before) andalso is_atom(After)) orelse is_boolean(After);
has_same_constructor(_, _) ->
    false.

%% An update and a new record in the same place are equal terms. A record counts as new only if
%% nothing links it to the old one. Numbers alone do not show that, because they often change
%% together, and neither does a single field.
-spec is_rebuilt(Known :: tuple(), New :: tuple()) -> boolean().
is_rebuilt(Known, New) ->
    case {contents(Known), contents(New)} of
        {[_, _ | _] = Before, After} when length(Before) =:= length(After) ->
            lists:any(fun erlang:is_binary/1, After)
                andalso lists:all(fun({Was, Is}) -> Was =/= Is end, lists:zip(Before, After));
        _ ->
            false
    end.

-spec contents(tuple()) -> [term()].
contents(Tuple) ->
    {[First | Rest], Optional} = split(Tuple),
    [First || not is_atom(First) orelse is_boolean(First)] ++ Rest
        ++ [Value || {_, Value} <- lists:sort(maps:to_list(Optional))].
