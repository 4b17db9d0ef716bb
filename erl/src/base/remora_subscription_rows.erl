%%% @doc The tables of subscriptions. remora_subscribers writes them, and any process reads them.
%%%
%%% A bag is fast to read, but it reads all rows of a topic to delete one. So it has only the first
%%% rows of a topic, and later ones overflow into pages of the same size. Rows never move, so a
%%% reader cannot miss a subscription or see it twice.
%%%
%%% ```
%%% remora_subscriptions           Row
%%%                                {Topic, overflow, Id}          the topic has pages
%%% remora_subscription_pages      {{Id, Number}, Topic, [Row]}   these rows have [] for the topic
%%%                                {Ref, Id}                      for exists/2
%%% remora_subscription_prefixes   {{Scope, Prefix, 0}}           that prefix has subscribers
%%% '''
%%% @private
-module(remora_subscription_rows).

-export([insert/1, delete/2, recover/0]).
-export([is_any/1, exists/2, of_topic/1, of_key/2, features/0]).

-export_type([row/0, place/0]).

%% The position of a prefix subscription orders it among those of other prefixes.
-type row() :: {remora_subscriptions:topic() | [], reference(), pid()}
             | {remora_subscriptions:topic() | [], reference(), pid(), Position :: pos_integer()}.
-type page() :: {Id :: pos_integer(), Number :: non_neg_integer()}.
-type place() :: bag | page().

-define(BAG, remora_subscriptions).
-define(PAGES, remora_subscription_pages).
-define(PREFIXES, remora_subscription_prefixes).
-define(ROWS_MAX, 32).

%% ---- Writes ------------------------------------------------------------------------------------

-spec insert(remora_subscriptions:subscription()) -> {row(), place()}.
insert({{native, Scope, {prefix, Prefix}} = Topic, Ref, Pid}) ->
    true = ets:insert(?PREFIXES, {{Scope, Prefix, 0}}),
    place({Topic, Ref, Pid, next_number()});
insert(Subscription) ->
    place(Subscription).

%% While a topic has pages, all new rows go there, so that they stay in their order.
-spec place(row()) -> {row(), place()}.
place(Row) ->
    Topic = element(1, Row),
    Rows = ets:lookup(?BAG, Topic),
    case lists:keyfind(overflow, 2, Rows) of
        {_, _, Id} ->
            overflow(Row, Id);
        false when length(Rows) < ?ROWS_MAX ->
            true = ets:insert(?BAG, Row),
            {Row, bag};
        false ->
            Id = next_number(),
            true = ets:insert(?BAG, {Topic, overflow, Id}),
            overflow(Row, Id)
    end.

-spec overflow(row(), Id :: pos_integer()) -> {row(), place()}.
overflow(Row, Id) ->
    {Page, Rows} = page_with_room(Id),
    Longer = Rows ++ [setelement(1, Row, [])],
    true = ets:insert(?PAGES, [{Page, element(1, Row), Longer}, {element(2, Row), Id}]),
    {Row, Page}.

-spec page_with_room(Id :: pos_integer()) -> {page(), [row()]}.
page_with_room(Id) ->
    case ets:lookup(?PAGES, ets:prev(?PAGES, {Id, infinity})) of
        [{{Id, _} = Last, _, Rows}] when length(Rows) < ?ROWS_MAX -> {Last, Rows};
        _ -> {{Id, next_number()}, []}
    end.

-spec next_number() -> pos_integer().
next_number() -> erlang:unique_integer([monotonic, positive]).

-spec delete(row(), place()) -> true.
delete(Row, bag) ->
    true = ets:delete_object(?BAG, Row),
    drop_unused_prefix(element(1, Row));
delete(Row, {Id, _} = Page) ->
    {Topic, Ref} = {element(1, Row), element(2, Row)},
    true = ets:delete(?PAGES, Ref),
    true = case lists:keydelete(Ref, 2, rows_of(Page)) of
               [] -> ets:delete(?PAGES, Page);
               Others -> ets:insert(?PAGES, {Page, Topic, Others})
           end,
    true = drop_unused_overflow(Topic, Id),
    drop_unused_prefix(Topic).

-spec drop_unused_overflow(remora_subscriptions:topic(), Id :: pos_integer()) -> true.
drop_unused_overflow(Topic, Id) ->
    case ets:next(?PAGES, {Id, 0}) of
        {Id, _} -> true;
        _ -> ets:delete_object(?BAG, {Topic, overflow, Id})
    end.

-spec drop_unused_prefix(remora_subscriptions:topic()) -> true.
drop_unused_prefix({native, Scope, {prefix, Prefix}} = Topic) ->
    case is_any(Topic) of
        true -> true;
        false -> ets:delete(?PREFIXES, {Scope, Prefix, 0})
    end;
drop_unused_prefix(_Topic) ->
    true.

%% @doc Returns all rows, and removes what a writer that was killed between two steps has left.
-spec recover() -> [{row(), place()}].
recover() ->
    {Links, Rows} = lists:partition(fun(Row) -> element(2, Row) =:= overflow end, ets:tab2list(?BAG)),
    _ = [drop_unused_overflow(Topic, Id) || {Topic, _, Id} <- Links],
    _ = [drop_unused_prefix(prefix_topic(Scope, Prefix))
         || {{Scope, Prefix, _}} <- ets:tab2list(?PREFIXES)],
    Paged = [{setelement(1, Row, Topic), Page}
             || {Page, Topic, OfPage} <- ets:tab2list(?PAGES), Row <- OfPage],
    [{Row, bag} || Row <- Rows] ++ Paged.

%% ---- Reads -------------------------------------------------------------------------------------

-spec is_any(remora_subscriptions:topic()) -> boolean().
is_any(Topic) -> ets:member(?BAG, Topic).

-spec exists(remora_subscriptions:topic(), reference() | none) -> boolean().
exists(Topic, Ref) ->
    IsIt = fun({_, overflow, Id}) -> ets:lookup(?PAGES, Ref) =:= [{Ref, Id}];
              (Row) -> element(2, Row) =:= Ref
           end,
    lists:any(IsIt, ets:lookup(?BAG, Topic)).

%% @doc The earliest subscription comes first.
-spec of_topic(remora_subscriptions:topic()) -> [row()].
of_topic(Topic) ->
    Rows = ets:lookup(?BAG, Topic),
    case lists:keyfind(overflow, 2, Rows) of
        false -> Rows;
        {_, _, Id} = Link -> lists:delete(Link, Rows) ++ rows_after({Id, 0})
    end.

-spec rows_after(page()) -> [row()].
rows_after({Id, _} = Page) ->
    case ets:next(?PAGES, Page) of
        {Id, _} = Next -> rows_of(Next) ++ rows_after(Next);
        _ -> []
    end.

-spec rows_of(page()) -> [row()].
rows_of(Page) ->
    case ets:lookup(?PAGES, Page) of
        [{_, _, Rows}] -> Rows;
        [] -> [] % Its last subscription has just ended.
    end.

%% @doc The subscriptions to any prefix of the key. The earliest comes first.
-spec of_key(Scope :: atom(), Key :: binary()) -> [row()].
of_key(Scope, Key) -> rows_below({Scope, Key, 1}, Key).

%% It walks down from the key. An entry that is not a prefix of the key rules out all entries down
%% to the bytes that the two share. A search from `{Scope, Bytes, 1}' includes those bytes.
-spec rows_below({Scope :: atom(), binary(), 0 | 1}, Key :: binary()) -> [row()].
rows_below({Scope, _, _} = Bound, Key) ->
    case ets:prev(?PREFIXES, Bound) of
        {Scope, Prefix, _} = Entry when binary_part(Key, 0, byte_size(Prefix)) =:= Prefix ->
            lists:keymerge(4, of_topic(prefix_topic(Scope, Prefix)), rows_below(Entry, Key));
        {Scope, Other, _} ->
            Shared = binary_part(Key, 0, binary:longest_common_prefix([Key, Other])),
            rows_below({Scope, Shared, 1}, Key);
        _OtherScopeOrEnd ->
            []
    end.

-spec prefix_topic(Scope :: atom(), Prefix :: binary()) -> remora_subscriptions:topic().
prefix_topic(Scope, Prefix) -> {native, Scope, {prefix, Prefix}}.

-spec features() -> [binary()].
features() -> lists:usort(lists:append(ets:match(?BAG, {{feature, '$1'}, '_', '_'}))).
