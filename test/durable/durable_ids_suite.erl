%% Which commands an id answers for. It runs on every store.
-module(durable_ids_suite).

-export([an_id_refuses_another_command/1, one_of_concurrent_commands_gets_the_id/1,
         a_failed_command_leaves_its_id_free/1, a_retry_outlives_a_change_of_its_codec/1,
         a_change_of_the_codec_hides_no_other_command/1, commands_of_one_codec_are_told_apart/1,
         a_stored_digest_keeps_its_meaning/1]).

-import(remora@codec, [list/1, option/1, pair/2, dict/2, tagged/3, term/0]).
-import(durable_releases, [int/0, string/0, record/2, variants/1]).

-define(ANN, <<"ann">>).
-define(BEN, <<"ben">>).
-define(EUR, <<"EUR">>).
-define(USD, <<"USD">>).

-spec an_id_refuses_another_command(Store :: term()) -> term().
an_id_refuses_another_command(Store) ->
    Run = fun() ->
        {ok, 1} = call(<<"a">>, {bid(), {bid, ?ANN, 10}}),
        {error, {not_applied, <<"id_reused">>, Detail}} = call(<<"a">>, {bid(), {bid, ?BEN, 20}}),
        <<"ids \"a\": the id belongs to another command, which was applied">> = Detail,
        {ok, <<"state: 1">>} = remora@durable:inspect(<<"ids">>, <<"a">>)
    end,
    [counting(Store, Run) || _Restart <- [1, 2]].

%% The calls gather while the key loads, so they share a batch.
-spec one_of_concurrent_commands_gets_the_id(Store :: term()) -> term().
one_of_concurrent_commands_gets_the_id(Store) ->
    counting(Store, fun() ->
        Call = fun(N) -> {outcome(call(<<"a">>, {int(), N rem 3})), N rem 3} end,
        [{first, _}, {reused, _}, {reused, _}] = lists:usort(durable_support:in_parallel(30, Call)),
        {ok, <<"state: 1">>} = remora@durable:inspect(<<"ids">>, <<"a">>)
    end).

-spec a_failed_command_leaves_its_id_free(Store :: term()) -> term().
a_failed_command_leaves_its_id_free(Store) ->
    counting(Store, fun() ->
        {error, {not_applied, <<"panicked">>, _}} = call(<<"a">>, {term(), panic}),
        {ok, 1} = call(<<"a">>, {term(), other}),
        reused = outcome(call(<<"a">>, {term(), panic}))
    end).

-spec a_retry_outlives_a_change_of_its_codec(Store :: term()) -> term().
a_retry_outlives_a_change_of_its_codec(Store) ->
    Old = {bid(), {bid, ?ANN, 10}},
    Offer = record(offer, [{bidder, string()}, {amount, int()}]),
    Set = remora@codec:map(list(int()), fun lists:sort/1, fun(List) -> List end),
    Added = [{{Wrap(bid()), Place({bid, ?ANN, 10})}, {Wrap(priced()), Place({bid, ?ANN, ?USD, 10})}}
             || {Wrap, Place} <- places()],
    expect(Store, first, Added ++ [
        {{unlabelled(), {bid, ?ANN, 10}}, {priced(), {bid, ?ANN, ?USD, 10}}},
        {Old, {reordered(), {bid, 10, ?ANN}}},
        {Old, {record(bid, [{buyer, string()}, {amount, int()}]), {bid, ?ANN, 10}}},
        {Old, {tagged(<<"bid">>, 2, bid()), {bid, ?ANN, 1000}}},
        {Old, {in_cents(), {bid, ?ANN, 1000}}},
        {Old, {also_reading(Offer, bid()), {offer, ?ANN, 10}}},
        {{int(), 7}, {also_reading(pair(string(), int()), int()), {?EUR, 700}}},
        {{dict(bid(), int()), #{{bid, ?ANN, 2} => 1, {bid, ?BEN, 1} => 2}},
         {dict(reordered(), int()), #{{bid, 2, ?ANN} => 1, {bid, 1, ?BEN} => 2}}},
        {Old, {with_both_forms(), {bid, ?ANN, [?USD], 10}}},
        {{Set, [1, 2, 3]}, {Set, [3, 1, 2]}}]).

-spec a_change_of_the_codec_hides_no_other_command(Store :: term()) -> term().
a_change_of_the_codec_hides_no_other_command(Store) ->
    Old = {bid(), {bid, ?ANN, 10}},
    Noted = record(bid, [{bidder, string()}, {currency, ?EUR, string()}, {amount, int()},
                         {note, 0, int()}]),
    More = variants([{bid, [{bidder, string()}, {amount, int()}]}, {close, []}]),
    expect(Store, reused, [
        {Old, {priced(), {bid, ?ANN, ?EUR, 11}}},
        {{unlabelled(), {bid, ?ANN, 10}}, {priced(), {bid, ?BEN, ?EUR, 10}}},
        {Old, {reordered(), {bid, 10, ?BEN}}},
        {Old, {in_cents(), {bid, ?BEN, 1000}}},
        {Old, {More, close}},
        {{priced(), {bid, ?ANN, ?EUR, 10}}, {Noted, {bid, ?ANN, ?USD, 10, 0}}}]).

-spec commands_of_one_codec_are_told_apart(Store :: term()) -> term().
commands_of_one_codec_are_told_apart(Store) ->
    Optional = [{Wrap(priced()), Place({bid, ?ANN, ?EUR, 10}), Place({bid, ?ANN, ?USD, 10})}
                || {Wrap, Place} <- places()],
    Terms = [{term(), One, Other}
             || {One, Other} <- [{1, 1.0}, {a, <<"a">>}, {{a}, [a]}, {<<1:1>>, <<1:2>>}, {-1, 1},
                                 {1 bsl 64, 1 bsl 65}, {[a | b], [a, b]}, {make_ref(), make_ref()},
                                 {{?ANN, 1, x}, {?BEN, 2, x}}, {#{a => 1}, #{b => 1}}]],
    Pairs = Optional ++ Terms ++ [
        {list(int()), [1, 2], [2, 1]},
        {list(list(int())), [[1], []], [[], [1]]},
        {list(string()), [<<"a">>, <<"bc">>], [<<"ab">>, <<"c">>]},
        {list(option(int())), [none, {some, 1}], [{some, 1}, none]},
        {dict(string(), int()), #{?ANN => 1, ?BEN => 2}, #{?ANN => 2, ?BEN => 1}},
        {dict(string(), int()), #{?ANN => 1}, #{?BEN => 1}},
        {remora@codec:map(list(int()), fun(L) -> {l, L} end, fun({l, L}) -> L end),
         {l, [1, 2]}, {l, [2, 1]}},
        {tree(), {branch, leaf, {branch, leaf, leaf}}, {branch, leaf, leaf}}],
    expect(Store, reused, [{{Codec, One}, {Codec, Other}} || {Codec, One, Other} <- Pairs]).

%% OTP 25 stored these labels. Never change them.
-spec a_stored_digest_keeps_its_meaning(Store :: term()) -> term().
a_stored_digest_keeps_its_meaning(_Store) ->
    Stored = <<"836C000000016802680264000E636F6D6D616E645F6469676573746D000000A8ECB423BBB7CB2412"
               "ECB423BBB7CB24126E0FE9C2EC96198B795097C2E63D3C2B8C858927BE3844EEC77DFB71FFCBB66F"
               "8E979AC89EB3019BBE9F2E726E6D47031013A7930E9A9409E3A1A4276DA2E04C7902A958A0871F02"
               "9AAFB61C348E0D4D99BD008900DFCAFC216DB36E4CE5BD8A6E307C57AB2571BAF37292F24327D322"
               "E89206D9177B3CEB435778D4D0B74E15B7DFA63BFB265F2BB7DFA63BFB265F2BD625CB7B6191BC7D"
               "6A6A">>,
    Codec = record(bid, [{bidder, string()}, {currency, ?EUR, string()},
                         {amount, tagged(<<"cents">>, 2, int())}, {extra, dict(string(), term())}]),
    Atoms = maps:from_list([{list_to_atom([Letter, $z]), Letter} || Letter <- lists:seq($A, $z)]),
    Bid = {bid, ?ANN, ?USD, 10, #{<<"a">> => {1.5, -1 bsl 70, <<1:3>>, 'é', Atoms}}},
    Digest = remora_durable_digest:new(Codec, remora@codec:to_term(Codec, Bid)),
    {<<>>, Digest} = remora_durable_digest:detach(binary:decode_hex(Stored)).

bid() -> record(bid, [{bidder, string()}, {amount, int()}]).
priced() -> record(bid, [{bidder, string()}, {currency, ?EUR, string()}, {amount, int()}]).
reordered() -> record(bid, [{amount, int()}, {bidder, string()}]).

%% One release has written the currencies as a required field.
with_both_forms() ->
    variants([{bid, [{bidder, string()}, {currencies, [], list(string())}, {amount, int()}]},
              {bid, [{bidder, string()}, {currencies, list(string())}, {amount, int()}]}]).

unlabelled() ->
    Bid = fun(Bidder, Amount) -> {bid, Bidder, Amount} end,
    remora@codec:variants([remora@codec:variant2(Bid, string(), int())]).

in_cents() ->
    record(bid, [{bidder, string()}, {amount, also_reading(tagged(<<"cents">>, 2, int()), int())}]).

tree() ->
    Tree = remora@codec:lazy(fun tree/0),
    variants([{leaf, []}, {branch, [{left, Tree}, {right, Tree}]}]).

also_reading(Codec, Other) -> remora@codec:also_reading(Codec, Other, fun(_) -> error(unused) end).

%% Each pair puts a codec and a value into the same place.
places() ->
    Same = fun(It) -> It end,
    Own = fun(Codec) ->
        Write = fun(It) -> remora@codec:to_term(Codec, It) end,
        remora@codec:new(Write, remora@codec:decoder(Codec))
    end,
    [{Same, Same},
     {Own, Same},
     {fun(Codec) -> remora@codec:lazy(fun() -> Codec end) end, Same},
     {fun(Codec) -> also_reading(Codec, int()) end, Same},
     {fun(Codec) -> also_reading(tagged(<<"bid">>, 1, Codec), int()) end, Same},
     {fun(Codec) -> list(option(Codec)) end, fun(It) -> [none, {some, It}] end},
     {fun(Codec) -> dict(int(), Codec) end, fun(It) -> #{1 => It} end},
     {fun(Codec) -> dict(Codec, int()) end, fun(It) -> #{It => 1} end},
     {fun(Codec) -> record(lot, [{bids, [], list(Codec)}]) end, fun(It) -> {lot, [It]} end}].

%% Each pair is tried in both orders. The first command is then repeated.
expect(Store, Outcome, Pairs) ->
    Cases = lists:enumerate(Pairs ++ [{Second, First} || {First, Second} <- Pairs]),
    Check = fun({Number, {First, Second}}) ->
        Key = integer_to_binary(Number),
        Outcomes = [outcome(call(Key, Command)) || Command <- [First, Second, First]],
        Outcomes =:= [first, Outcome, first] orelse error({Outcomes, First, Second})
    end,
    counting(Store, fun() -> lists:foreach(Check, Cases) end).

outcome({ok, 1}) -> first;
outcome({error, {not_applied, <<"id_reused">>, _}}) -> reused.

%% The host takes the commands of every release, and counts them.
counting(Store, Run) ->
    Handle = fun(Count, Command, _) when Command =/= panic ->
        remora@durable:save(remora@durable:reply(Count + 1), Count + 1)
    end,
    durable_releases:hosting(Store, kind(term()), 0, Handle, Run).

call(Key, {Codec, Command}) ->
    remora@durable:call_with_id(kind(Codec), Key, <<"1">>, 60_000, Command).

kind(Command) -> remora@durable:new(<<"ids">>, int(), Command, int()).
