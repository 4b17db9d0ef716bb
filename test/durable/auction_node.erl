%% One host of auctions.py: a release of the auction example, and bidders. It only records what it
%% sees, in the file `history'.
-module(auction_node).

-export([main/1, record/1, has_shards/0, print_rows/1, print_row/1]).

-define(LANES, 4).
-define(BIDDERS, 3).
-define(BIDDING_MS, 1_000).
-define(CALL_MS, 120_000).

-spec main([atom()]) -> pid().
main([Release, Arbiter | Nodes]) ->
    spawn(fun() ->
        {ok, File} = file:open("history", [append]),
        register(history, File),
        start(Release, Arbiter, lists:map(fun atom_to_binary/1, Nodes)),
        durable_support:in_parallel(?LANES + 1, fun(Lane) -> work(Release, Lane) end),
        record(["finished"]),
        timer:sleep(infinity)
    end).

work(Release, Lane) when Lane =< ?LANES -> hold_auctions(Release, Lane);
work(_Release, _Lane) -> has_transfers() andalso transfer_node:transfer_until_finished().

has_transfers() -> os:getenv("TRANSFERS") =/= false.

start(Release, Arbiter, Nodes) ->
    Store = store(),
    Handle = fun(State, Command, {context, Key, Now} = Context) ->
                     Step = Release:handle(State, Command, Context),
                     remora@durable:after_commit(Step, fun() -> committed(Key, Command, Now) end)
             end,
    Children = [remora:supervised(options(Arbiter, Nodes)),
                remora@durable:supervised(Release:auctions(), Store, fun Release:initial/1, Handle)
                | [transfer_node:child(Store) || has_transfers()]],
    Add = fun(Child, Tree) -> gleam@otp@static_supervisor:add(Tree, Child) end,
    Tree = lists:foldl(Add, gleam@otp@static_supervisor:new(rest_for_one), Children),
    {ok, _} = gleam@otp@static_supervisor:start(Tree).

options(voters, Nodes) ->
    remora:with_cluster_size(remora:epmd(Nodes), length(Nodes));
options(lease, Nodes) ->
    Defaults = remora@election:default_options(),
    Election = remora@election:with_postgres_lease_url(Defaults, <<"auction">>, url()),
    Options = remora:with_election(remora:epmd(Nodes), Election),
    remora:with_membership(Options, remora@membership:default_options()).

store() ->
    case lists:member({postgres_url, 1}, remora@durable:module_info(exports)) of
        true -> durable_runner:store(durable_runner:query_function());
        false -> remora@durable:postgres(query_through_this_release())
    end.

%% An old release needs a query function, so a second VM with this release serves as its driver.
query_through_this_release() ->
    Beams = string:lexemes(os:getenv("BEAMS"), " "),
    {ok, Vm, _} = peer:start_link(#{connection => standard_io, args => ["+S", "1", "-pa" | Beams],
                                    env => [{"REMORA_BIN", os:getenv("CURRENT_PROGRAM")}]}),
    fun(Sql, Parameters) ->
            peer:call(Vm, remora_postgres, query, [fun url/0, Sql, Parameters], infinity)
    end.

url() -> list_to_binary(os:getenv("DATABASE_URL")).

committed(Key, close, Now) ->
    record(["closed", Key]),
    record(["fired", Key, integer_to_list(Now)]);
committed(Key, {open, Ms}, Now) -> record(["due", Key, integer_to_list(Now + Ms)]);
committed(Key, Bid, _Now) -> record(["committed", Key, element(2, Bid)]).

-spec has_shards() -> boolean().
has_shards() -> remora_entity_report_ffi:own_shards(<<"auctions">>) =/= [].

%% Some auctions close during the bidding, and the others when nobody calls them any more.
hold_auctions(Release, Lane) ->
    Key = <<(integer_to_binary(Lane))/binary, "-", (new_id())/binary>>,
    Open = {open, ?BIDDING_MS div 2 + rand:uniform(3 * ?BIDDING_MS)},
    case remora@durable:call(Release:auctions(), Key, ?CALL_MS, Open) of
        {ok, {ok, _}} -> record(["opened", Key]);
        Other -> record(["failed", Key, io_lib:format("~0p", [Other])])
    end,
    Until = os:system_time(millisecond) + ?BIDDING_MS,
    durable_support:in_parallel(?BIDDERS, fun(_) -> bid_until(Release, Key, Until) end),
    filelib:is_file("../finish") orelse hold_auctions(Release, Lane).

%% The id is also the bidder's name. Every bid is sent twice, as by a client that missed the reply.
bid_until(Release, Key, Until) ->
    Id = new_id(),
    Amount = os:system_time(millisecond) + rand:uniform(50),
    Bid = case Release of
              auction -> {bid, Id, Amount};
              auction_next -> {bid, Id, <<"EUR">>, Amount}
          end,
    place(Release, Key, Id, Bid),
    timer:sleep(rand:uniform(100)),
    place(Release, Key, Id, Bid),
    os:system_time(millisecond) > Until orelse bid_until(Release, Key, Until).

place(Release, Key, Id, Bid) ->
    record(case remora@durable:call_with_id(Release:auctions(), Key, Id, ?CALL_MS, Bid) of
               {ok, {ok, _}} -> ["accepted", Key, Id];
               {ok, {error, _}} -> ["refused", Key, Id];
               {error, {_, _, Detail}} -> ["failed", Key, Id, Detail]
           end).

new_id() -> binary:encode_hex(rand:bytes(8)).

-spec record([iodata()]) -> nil.
record(Words) ->
    ok = file:write(whereis(history), [lists:join(" ", Words), "\n"]),
    nil.

%% This reads the stored format without the package.
-spec print_rows([string()]) -> no_return().
print_rows([Module, Path]) ->
    {ok, Text} = file:read_file(Path),
    Rows = binary:split(Text, <<"\n">>, [global, trim]),
    lists:foreach(fun(Row) -> (list_to_atom(Module)):print_row(binary:split(Row, <<" ">>)) end, Rows),
    halt().

-spec print_row([binary()]) -> ok.
print_row([Key, Hex]) ->
    [auction, Phase, Bids | Optional] = tuple_to_list(binary_to_term(binary:decode_hex(Hex))),
    Note = case Optional of [{'$optional', #{<<"note">> := Text}}] -> Text; [] -> "none" end,
    io:format("~s ~s ~s~s~n", [Key, Phase, Note, [[" ", Id] || {Id, _} <- Bids]]).
