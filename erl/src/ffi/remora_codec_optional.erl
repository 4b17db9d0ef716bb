%%% @doc Finds the optional fields in an encoded term without its codec. remora_codec_shape writes
%%% them as the last element of their record.
%%% @private
-module(remora_codec_optional).

-export([split/1, join/2, labels/1, remove/1]).

-include("remora_codec_form.hrl").

-type fields() :: #{Label :: binary() => term()}.

%% @doc A constructor without fields counts as a record, because it can gain optional ones.
-spec split(term()) -> {Required :: [term(), ...], fields()} | none.
split(Constructor) when is_atom(Constructor) ->
    {[Constructor], #{}};
split(Tuple) when tuple_size(Tuple) > 1 ->
    case element(tuple_size(Tuple), Tuple) of
        {?OPTIONAL, #{} = Optional} -> {lists:droplast(tuple_to_list(Tuple)), Optional};
        _ -> {tuple_to_list(Tuple), #{}}
    end;
split(_) ->
    none.

-spec join(Required :: [term(), ...], fields()) -> term().
join(Required, Optional) when map_size(Optional) > 0 ->
    list_to_tuple(Required ++ [{?OPTIONAL, Optional}]);
join([Constructor], _) ->
    Constructor;
join(Required, _) ->
    list_to_tuple(Required).

%% @doc Returns a label for each optional field, at any depth.
-spec labels(term()) -> [binary()].
labels({?OPTIONAL, #{} = Fields}) -> maps:keys(Fields) ++ labels(Fields);
labels(Tuple) when is_tuple(Tuple) -> labels(tuple_to_list(Tuple));
labels(Map) when is_map(Map) -> labels(maps:to_list(Map));
labels([Head | Tail]) -> labels(Head) ++ labels(Tail);
labels(_) -> [].

%% @doc Leaves only the required fields, at any depth.
-spec remove(term()) -> term().
remove(Tuple) when tuple_size(Tuple) > 1 ->
    {Required, _} = split(Tuple),
    join(remove(Required), #{});
remove(#{} = Map) ->
    maps:from_list([{remove(Key), remove(Value)} || {Key, Value} <- maps:to_list(Map)]);
remove([Head | Tail]) ->
    [remove(Head) | remove(Tail)];
remove(Other) ->
    Other.
