%%% @doc Finds the relays of Gleam subjects by keys, in the order in which they were added.
%%%
%%% A relay writes only its own entries, and remora_broadcast_server removes them after its exit.
%%% The table is ordered, so no operation grows with the entries of a key. Each entry has two rows:
%%%
%%%   {{Key, Position, Relay, Item}}     {{Relay, Key, Item}, Position}
%%% @private
-module(remora_relay_index).

-export([add/2, remove/2, find/1, oldest/2, relays/0, forget/1]).

-define(TABLE, remora_relays).

%% @doc The caller's entry becomes the newest of its key.
-spec add(Key :: tuple(), Item :: term()) -> ok.
add(Key, Item) ->
    ok = remove(Key, Item),
    Position = erlang:unique_integer([monotonic, positive]),
    try ets:insert(?TABLE, {{self(), Key, Item}, Position})
            andalso ets:insert(?TABLE, {{Key, Position, self(), Item}}) of
        true -> ok
    catch error:badarg -> ok % remora does not run, so nothing can list the relay.
    end.

-spec remove(Key :: tuple(), Item :: term()) -> ok.
remove(Key, Item) -> delete({self(), Key, Item}).

-spec delete({pid(), tuple(), term()}) -> ok.
delete({Relay, Key, Item} = Entry) ->
    try [ets:delete(?TABLE, {Key, At, Relay, Item}) andalso ets:delete(?TABLE, Entry)
         || {_, At} <- ets:lookup(?TABLE, Entry)] of
        _ -> ok
    catch error:badarg -> ok
    end.

%% @doc Some may have exited.
-spec find(Key :: tuple()) -> [pid()].
find(Key) -> [Relay || {Relay, _} <- oldest(Key, -1)].

%% @doc A negative count has no limit.
-spec oldest(Key :: tuple(), Count :: integer()) -> [{pid(), Item :: term()}].
oldest(Key, Count) -> following(Key, {Key, 0, 0, 0}, Count).

%% The table takes 1 and 1.0 for the same, and a key must not.
-spec following(tuple(), tuple(), integer()) -> [{pid(), term()}].
following(_Key, _Row, 0) ->
    [];
following(Key, Row, Count) ->
    case next(Row) of
        {Key, _, Relay, Item} = Next -> [{Relay, Item} | following(Key, Next, Count - 1)];
        {Other, _, _, _} = Next when Other == Key -> following(Key, Next, Count);
        _ -> []
    end.

-spec next(tuple()) -> tuple() | '$end_of_table'.
next(Row) ->
    try ets:next(?TABLE, Row)
    catch error:badarg -> '$end_of_table'
    end.

-spec relays() -> [pid()].
relays() -> lists:usort(ets:select(?TABLE, [{{{'$1', '_', '_'}, '_'}, [], ['$1']}])).

-spec forget(pid()) -> ok.
forget(Relay) -> forget(Relay, next({Relay, 0, 0})).

-spec forget(pid(), tuple() | '$end_of_table') -> ok.
forget(Relay, {Relay, _, _} = Entry) ->
    ok = delete(Entry),
    forget(Relay, next(Entry));
forget(_Relay, _Other) ->
    ok.
