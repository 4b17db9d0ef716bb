%%% @doc Keeps the optional fields of a later release when this one rewrites a state.
%%%
%%% It compares three terms of the form that changing_types.md describes. `Stored' is what the store
%%% has, `Known' is the same state as this release encodes it, and `New' is the next state.
%%% @private
-module(remora_durable_fields).

-export([unknown/2, carry/3]).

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
    Stored;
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
        #{Element := [{_, Full} | Rest]} -> {Full, Originals#{Element := Rest}};
        #{} -> {Element, Originals}
    end.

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
