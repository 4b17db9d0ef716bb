%%% @doc Keeps the optional fields of a later release when this one rewrites a state.
%%%
%%% It compares three terms of the form that changing_types.md describes. `Stored' is what the store
%%% has, `Known' is the same state as this release encodes it, and `New' is the next state.
%%% @private
-module(remora_durable_fields).

-export([unknown/2, rearrange/3, carry/3]).

-define(OPTIONAL, '$optional').

%% @doc Returns a label for each value that only `Stored' has.
-spec unknown(Stored :: term(), Known :: term()) -> [binary()].
unknown(Same, Same) -> [];
unknown(Stored, Known) -> labels(Stored) -- labels(Known).

labels({?OPTIONAL, #{} = Fields}) -> maps:keys(Fields) ++ labels(Fields);
labels(Tuple) when is_tuple(Tuple) -> labels(tuple_to_list(Tuple));
labels(Map) when is_map(Map) -> labels(maps:to_list(Map));
labels([Head | Tail]) -> labels(Head) ++ labels(Tail);
labels(_) -> [].

%% @doc Puts the fields of a stored term into the order of `Present', so that carry/3 can compare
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

%% @doc The outermost record is the entity itself, so it keeps its unknown fields. A record inside it
%% keeps them only while it is unchanged, because another value may describe another thing.
-spec carry(Stored :: term(), Known :: term(), New :: term()) -> term().
carry({Name, Version, Stored}, {Name, Version, Known}, {Name, Version, New}) when is_binary(Name) ->
    {Name, Version, carry(Stored, Known, New)};
carry({some, Stored}, {some, Known}, {some, New}) ->
    {some, carry(Stored, Known, New)};
carry(Stored, Known, New) ->
    Next = inner(Stored, Known, New),
    case {split(Stored), split(Known), split(Next)} of
        {{[Constructor | _], Before}, {_, Seen}, {[Constructor | _] = Required, After}} ->
            join(Required, maps:merge(maps:without(maps:keys(Seen), Before), After));
        _ ->
            Next
    end.

inner(Stored, Same, Same) ->
    graft(Stored, Same);
inner(#{} = Stored, #{} = Known, #{} = New) ->
    values(Stored, Known, New);
inner(Stored, Known, New) when length(Stored) =:= length(Known), length(New) > 0 ->
    Originals = maps:groups_from_list(fun({Part, _}) -> Part end, lists:zip(Known, Stored)),
    %% Of equal elements, a new one is most likely the first.
    OldestFirst = maps:map(fun(_, Pairs) -> lists:reverse(Pairs) end, Originals),
    element(1, lists:mapfoldr(fun take_original/2, OldestFirst, New));
inner(Stored, Known, New) ->
    case {split(Stored), split(Known), split(New)} of
        {{Full, FullOptional}, {Part, PartOptional}, {Next, NextOptional}}
          when is_tuple(New), length(Full) =:= length(Next), length(Part) =:= length(Next) ->
            join(lists:zipwith3(fun inner/3, Full, Part, Next),
                 values(FullOptional, PartOptional, NextOptional));
        _ ->
            New
    end.

values(Stored, Known, New) ->
    maps:map(fun(Key, Value) ->
                     case {Stored, Known} of
                         {#{Key := Full}, #{Key := Part}} -> inner(Full, Part, Value);
                         _ -> Value
                     end
             end, New).

take_original(Element, Originals) ->
    case Originals of
        #{Element := [{_, Full} | Rest]} -> {graft(Full, Element), Originals#{Element := Rest}};
        #{} -> {Element, Originals}
    end.

%% Adds the unknown fields to the present form of a value. The stored one may be an older form.
graft(Same, Same) ->
    Same;
graft({Name, Before, _}, {Name, Version, _} = Known) when is_binary(Name), is_integer(Version),
                                                          Before =/= Version ->
    Known;
graft(#{} = Stored, #{} = Known) ->
    %% A key can have unknown fields too.
    Originals = maps:from_list([{required(Key), Entry} || {Key, _} = Entry <- maps:to_list(Stored)]),
    maps:from_list([case Stored of
                        #{Key := Full} -> {Key, graft(Full, Value)};
                        #{} -> graft_entry(maps:get(required(Key), Originals, Entry), Entry)
                    end || {Key, Value} = Entry <- maps:to_list(Known)]);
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

graft_entry({FullKey, Full}, {Key, Value}) -> {graft(FullKey, Key), graft(Full, Value)}.

required(Term) when is_tuple(Term), tuple_size(Term) > 1 ->
    {Fields, _Optional} = split(Term),
    join(lists:map(fun required/1, Fields), #{});
required(Other) ->
    Other.

split(Constructor) when is_atom(Constructor) ->
    {[Constructor], #{}};
split(Tuple) when tuple_size(Tuple) > 1 ->
    case lists:reverse(tuple_to_list(Tuple)) of
        [{?OPTIONAL, #{} = Optional} | Required] -> {lists:reverse(Required), Optional};
        _ -> {tuple_to_list(Tuple), #{}}
    end;
split(_) ->
    none.

join(Required, Optional) when map_size(Optional) > 0 -> list_to_tuple(Required ++ [{?OPTIONAL, Optional}]);
join([Constructor], _) -> Constructor;
join(Required, _) -> list_to_tuple(Required).
