%% What the rows send. The fixed payloads can be compared between runs. The drawn ones come from the
%% seed, so that no change can be tuned to them.
-module(wide_payloads).
-export([set_seed/1, drawn/0, describe/1]).
-export([type/1, codec/1, message_codec/1, value/1, bare/1, item/1, key/1]).
-export_type([name/0, codec/0]).

-type name() :: string().
-type codec() :: term().

-define(TREE, "tree of 8,191").

-spec set_seed(integer()) -> ok.
set_seed(Seed) -> persistent_term:put(?MODULE, Seed).

-spec drawn() -> [name()].
drawn() -> [lists:concat(["drawn ", Size, " ", N]) || N <- [1, 2, 3], Size <- [small, large]].

-spec describe(name()) -> iolist().
describe(Drawn) ->
    Bytes = erlang:external_size(value(Drawn)),
    io_lib:format("~b bytes of ~s", [Bytes, wide_shapes:describe(shape(Drawn))]).

%% Payloads of one type share their servers and groups. The result is the first of that type.
-spec type(name()) -> name().
type("drawn " ++ _ = Drawn) -> Drawn;
type(?TREE) -> ?TREE;
type(_) -> "10 B".

-spec codec(name()) -> codec().
codec("drawn " ++ _ = Drawn) -> wide_shapes:codec(shape(Drawn));
codec(?TREE) -> wide_types:tree();
codec(_) -> wide_types:payload().

-spec message_codec(name()) -> codec().
message_codec(Name) -> wide_types:message(codec(Name)).

-spec value(name()) -> term().
value("10 B") -> {bytes, rand:bytes(10)};
value("10 kB") -> {bytes, rand:bytes(10_000)};
value("1 MB") -> {bytes, rand:bytes(1_000_000)};
value("10 kB text") -> {text, binary:copy(<<"Grüße, Welt! "/utf8>>, 667)};
value("1 record") -> {one, item(1)};
value("10,000 records") -> {many, [item(N) || N <- lists:seq(1, 10_000)]};
value("dict of 10,000") -> {table, maps:from_list([{key(N), N} || N <- lists:seq(1, 10_000)])};
value("100,000 ints") -> {numbers, lists:seq(1, 100_000)};
value(?TREE) -> tree(13);
value("drawn large" ++ _ = Drawn) -> wide_shapes:value(shape(Drawn));
value("drawn small" ++ _ = Drawn) -> largest_of_few(shape(Drawn)).

%% A fixed payload without its constructor, as Erlang would send it.
-spec bare(name()) -> term().
bare(Name) -> element(2, value(Name)).

-spec item(pos_integer()) -> tuple().
item(N) -> {item, N, <<"article ", (integer_to_binary(N))/binary>>, N / 4, [<<"new">>, <<"sale">>]}.

-spec key(pos_integer()) -> binary().
key(N) -> <<"k/", (integer_to_binary(N))/binary>>.

tree(0) -> leaf;
tree(Depth) -> {branch, tree(Depth - 1), Depth, tree(Depth - 1)}.

%% A single value could be a constructor without fields, which shows nothing of its type.
largest_of_few(Shape) ->
    Values = [wide_shapes:value(Shape) || _ <- lists:seq(1, 5)],
    element(2, lists:max([{erlang:external_size(Value), Value} || Value <- Values])).

%% This seeds the caller, so all VMs draw the same shape, and then the same value.
shape(Drawn) ->
    _ = rand:seed(exsss, {persistent_term:get(?MODULE), erlang:phash2(Drawn), 0}),
    Element = wide_shapes:custom_type(rand:uniform(3) - 1),
    case Drawn of
        "drawn small" ++ _ -> Element;
        "drawn large" ++ _ -> wide_shapes:collection(Element, large_size())
    end.

%% Each order of magnitude between 10 kB and 1 MB is equally likely.
large_size() -> round(10_000 * math:pow(100, rand:uniform())).
