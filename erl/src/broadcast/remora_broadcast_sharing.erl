%%% @doc Remembers which members can share one copy of a broadcast.
%%%
%%% OTP orders only the signals of one sender, and an `off_heap' mailbox does reorder others. So such
%%% a member needs its own copy from the sender, and so does one whose node has not described it yet.
%%% A member that shares stays so until the table is full, and a new generation begins. The rows are:
%%%
%%%   {Pid, on_heap | off_heap | asked}     {{list, Slot}, Generation, MembersThatShare}     {generation, N}
%%% @private
-module(remora_broadcast_sharing).

-export([create_table/0, generation/0, make_room/0, sort/1, sort/3, ask/3, ask_later/2, await/3]).
%% This is spawned.
-export([learn/2]).

-export_type([generation/0, sorted/0]).

-type generation() :: integer().
-type sorted() :: {Sharing :: [pid()], OffHeap :: [pid()], Unknown :: [pid()]}.

-define(LISTS_MAX, 251).
-define(POLL_MS, 5).
-define(ROWS_MAX, 262_144).

-spec create_table() -> ok.
create_table() ->
    _ = code:ensure_loaded(remora_broadcast_mailboxes), % On a busy VM, that would delay the first answer.
    ?MODULE = ets:new(?MODULE, [named_table, public]), % Each broadcast writes, so read_concurrency would slow it.
    ok.

%% @doc This and the next functions raise `badarg' while the table is gone.
-spec generation() -> generation().
generation() -> ets:update_counter(?MODULE, generation, 0, {generation, erlang:unique_integer()}).

-spec make_room() -> true.
make_room() -> ets:info(?MODULE, size) < ?ROWS_MAX orelse ets:delete_all_objects(?MODULE).

-spec sort([pid()]) -> sorted().
sort(Pids) -> sort(lists:reverse(Pids), ets:whereis(?MODULE), [], [], []).

%% @doc This is faster for the list that it has last seen under this number. Lists with consecutive
%% numbers do not evict each other.
-spec sort([pid()], Encoded :: binary(), Number :: non_neg_integer()) -> sorted().
sort(Pids, Encoded, Number) ->
    Slot = {list, Number rem ?LISTS_MAX},
    Row = {Slot, generation(), Encoded},
    case ets:lookup(?MODULE, Slot) =:= [Row] orelse sort(Pids) of
        true -> {Pids, [], []};
        {_, [], []} = Sorted -> true = ets:insert(?MODULE, Row), Sorted;
        Sorted -> Sorted
    end.

-spec sort([pid()], ets:table(), [pid()], [pid()], [pid()]) -> sorted().
sort([], _Table, Sharing, OffHeap, Unknown) ->
    {Sharing, OffHeap, Unknown};
sort([Pid | Pids], Table, Sharing, OffHeap, Unknown) ->
    case ets:lookup(Table, Pid) of
        [{_, on_heap}] -> sort(Pids, Table, [Pid | Sharing], OffHeap, Unknown);
        [{_, off_heap}] -> sort(Pids, Table, Sharing, [Pid | OffHeap], Unknown);
        _ -> sort(Pids, Table, Sharing, OffHeap, [Pid | Unknown])
    end.

%% @doc Asks the node about these members. The caller must await/3 the result.
-spec ask(remora_replies:tag(), node(), [pid()]) -> reference().
ask(Tag, Node, Pids) -> element(2, remora_replies:spawn_monitor(Tag, ?MODULE, learn, [Node, Pids])).

-spec await(remora_replies:tag(), reference(), IsOver :: fun(() -> boolean())) -> ok | timeout.
await(Tag, Monitor, IsOver) ->
    case remora_replies:await(Tag, Monitor, ?POLL_MS) of
        {down, _} ->
            ok;
        timeout ->
            case IsOver() of
                true -> _ = remora_replies:abandon(Tag, Monitor), timeout;
                false -> await(Tag, Monitor, IsOver)
            end
    end.

%% @doc It skips the members that are being asked about.
-spec ask_later(node(), [pid()]) -> ok.
ask_later(Node, Pids) ->
    Unasked = [Pid || Pid <- Pids, not ets:member(?MODULE, Pid)], % This needs no write lock.
    New = lists:filter(fun(Pid) -> ets:insert_new(?MODULE, {Pid, asked}) end, Unasked),
    _ = New =:= [] orelse spawn(fun() -> learn(Node, New) end),
    ok.

-spec learn(node(), [pid()]) -> ok.
learn(Node, Pids) ->
    Kinds = try erpc:call(Node, remora_broadcast_mailboxes, kinds, [Pids])
            catch
                error:{erpc, noconnection} -> #{};
                _:_ -> maps:from_keys(Pids, on_heap) % The node lacks this release.
            end,
    try
        lists:foreach(fun(Pid) -> ets:delete_object(?MODULE, {Pid, asked}) end, Pids),
        maps:foreach(fun(Pid, Kind) -> ets:insert_new(?MODULE, {Pid, Kind}) end, Kinds)
    catch error:badarg -> ok
    end.
