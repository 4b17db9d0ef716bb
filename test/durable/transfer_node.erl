%% Transfers between accounts, on the hosts of auction_node. Each account logs what it has sent and
%% received, for transfers.py.
-module(transfer_node).

-export([child/1, transfer_until_finished/0, print_row/1]).

-define(ACCOUNTS, 12).
-define(CALL_MS, 120_000).

-spec child(Store :: term()) -> term().
child(Store) -> remora@durable:supervised(accounts(), Store, fun(_) -> {0, []} end, fun handle/3).

accounts() ->
    Any = remora@codec:term(),
    remora@durable:new(<<"accounts">>, Any, Any, Any).

handle({Balance, Log}, {transfer, To, Id, Amount}, {context, Key, Now}) ->
    Step = save({Balance - Amount, [{sent, To, Id} | Log]}),
    remora@durable:send(Step, accounts(), To, {credit, Key, Id, Amount, Now});
handle({Balance, Log}, {credit, From, Id, Amount, SentAt}, _) ->
    Record = fun() -> auction_node:record(["arrived", Id, integer_to_list(os:system_time(millisecond) - SentAt)]) end,
    remora@durable:after_commit(save({Balance + Amount, [{received, From, Id} | Log]}), Record);
handle({_, Log}, {has, Id}, _) ->
    remora@durable:reply(lists:keymember(Id, 3, Log)).

save(State) -> remora@durable:save(remora@durable:reply(true), State).

-spec transfer_until_finished() -> true.
transfer_until_finished() ->
    [From, To] = [integer_to_binary(rand:uniform(?ACCOUNTS)) || _ <- [from, to]],
    Id = binary:encode_hex(rand:bytes(8)),
    auction_node:record([transfer(From, To, Id), From, Id]),
    timer:sleep(rand:uniform(60)),
    filelib:is_file("../finish") orelse transfer_until_finished().

transfer(From, To, Id) ->
    case remora@durable:call(accounts(), From, ?CALL_MS, {transfer, To, Id, rand:uniform(100)}) of
        {ok, true} ->
            case remora@durable:query(accounts(), From, ?CALL_MS, {has, Id}) of
                {ok, true} -> "transferred";
                {ok, false} -> "unseen";
                {error, _} -> "failed"
            end;
        {error, _} -> "failed"
    end.

-spec print_row([binary()]) -> ok.
print_row([Key, Hex]) ->
    {Balance, Log} = binary_to_term(binary:decode_hex(Hex)),
    Entries = [io_lib:format(" ~s:~s:~s", tuple_to_list(Entry)) || Entry <- Log],
    io:format("~s ~b~s~n", [Key, Balance, Entries]).
