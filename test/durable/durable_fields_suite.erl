%% How an old release rewrites a state whose optional field `new' it does not know.
-module(durable_fields_suite).

-export([list_elements_keep_unknown_fields_while_unchanged/1, carrying_changes_nothing_that_is_known/1]).

-define(NEW, {'$optional', #{<<"new">> => 1}}).

-spec list_elements_keep_unknown_fields_while_unchanged(Store :: term()) -> true.
list_elements_keep_unknown_fields_while_unchanged(_Store) ->
    State = fun(One, Many) -> {<<"lot">>, 2, {lot, One, Many, #{key => Many}, ?NEW}} end,
    Stored = State({bid, 1, ?NEW}, [{bid, 2, ?NEW}, {bid, 3, ?NEW}]),
    Gives = fun(Next) -> remora_durable_fields:carry(Stored, known(Stored), known(Next)) =:= Next end,
    true = Gives(State({bid, 1, ?NEW}, [{bid, 4}, {bid, 3, ?NEW}])),
    true = Gives(State({bid, 5, ?NEW}, [{bid, 2}, {bid, 2, ?NEW}])),
    true = Gives(State({offer, 5}, [])).

-spec carrying_changes_nothing_that_is_known(Store :: term()) -> ok.
carrying_changes_nothing_that_is_known(_Store) ->
    rand:seed(exsss, 1),
    lists:foreach(fun(_) ->
                          {Stored, New} = {term(3), known(term(3))},
                          Known = known(Stored),
                          New = known(remora_durable_fields:carry(Stored, Known, New)),
                          Stored = remora_durable_fields:adopt(Stored, Known),
                          Stored = remora_durable_fields:carry(Stored, Known, Known),
                          true = (remora_durable_fields:unknown(Stored, Known) =:= []) =:= (Stored =:= Known)
                  end, lists:seq(1, 20_000)).

term(0) ->
    pick([a, b, 1, <<>>, {}, {a}, [], {a, ?NEW}]);
term(Depth) ->
    {X, Y} = {term(Depth - 1), term(Depth - 1)},
    pick([X, [X], [X, Y], {X, Y}, {some, X}, #{1 => X, 2 => Y}, {a, X, ?NEW}, {<<"tag">>, 1, X},
          {a, {'$optional', #{<<"new">> => X, <<"old">> => Y}}}]).

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

known(Tuple) when is_tuple(Tuple) ->
    case lists:reverse(known(tuple_to_list(Tuple))) of
        [{'$optional', None}, Constructor] when None =:= #{} -> Constructor;
        [{'$optional', None} | Fields] when None =:= #{} -> list_to_tuple(lists:reverse(Fields));
        Fields -> list_to_tuple(lists:reverse(Fields))
    end;
known(#{} = Map) -> maps:map(fun(_, Value) -> known(Value) end, maps:remove(<<"new">>, Map));
known(List) when is_list(List) -> lists:map(fun known/1, List);
known(Other) -> Other.
