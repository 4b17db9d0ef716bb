%%% @doc Knows which keys of this VM are running the application's code, and finds those that wait
%%% in it. It reads only a table and the status of processes, so a busy VM still answers at once.
%%% @private
-module(remora_durable_steps).

-export([create/1, track/3, forget_killed/1, ask_blocked/3]).
%% Other VMs call this.
-export([blocked/1]).

-type address() :: {Kind :: binary(), Key :: binary()}.

%% @doc The table ends with the calling process.
-spec create(Kind :: binary()) -> nil.
create(Kind) ->
    Table = ets:new(?MODULE, [public, {write_concurrency, true}]),
    persistent_term:put({?MODULE, Kind}, Table),
    nil.

-spec track(Kind :: binary(), Key :: binary(), fun(() -> Value)) -> Value.
track(Kind, Key, Run) ->
    with_table(Kind, fun(Table) -> ets:insert(Table, {Key, self()}) end, true),
    Value = Run(),
    with_table(Kind, fun(Table) -> ets:delete(Table, Key) end, true),
    Value.

%% @doc A process that exits during its step leaves its row behind.
-spec forget_killed(Kind :: binary()) -> nil.
forget_killed(Kind) ->
    Killed = [Row || {_Key, Pid} = Row <- with_table(Kind, fun ets:tab2list/1, []),
                     status(Pid) =:= exited],
    Forget = fun(Table) -> lists:foreach(fun(Row) -> ets:delete_object(Table, Row) end, Killed) end,
    with_table(Kind, Forget, ok),
    nil.

-spec ask_blocked(node(), [address()], timeout()) -> [address()].
ask_blocked(Node, Addresses, Timeout) ->
    case remora_erpc:call(Node, ?MODULE, blocked, [Addresses], Timeout) of
        {ok, Blocked} -> Blocked;
        {error, _} -> []
    end.

-spec blocked([address()]) -> [address()].
blocked(Addresses) -> lists:filter(fun is_blocked/1, Addresses).

-spec is_blocked(address()) -> boolean().
is_blocked({Kind, Key}) ->
    case with_table(Kind, fun(Table) -> ets:lookup(Table, Key) end, []) of
        [{Key, Pid}] -> status(Pid) =:= blocked;
        [] -> false
    end.

-spec status(pid()) -> blocked | working | exited.
status(Pid) ->
    case process_info(Pid, status) of
        {status, waiting} -> blocked;
        {status, suspended} -> blocked;
        {status, _} -> working;
        undefined -> exited
    end.

%% The kind may have stopped on this VM, or may be restarting.
-spec with_table(Kind :: binary(), fun((ets:table()) -> Value), Default :: Value) -> Value.
with_table(Kind, Use, Default) ->
    try Use(persistent_term:get({?MODULE, Kind}))
    catch error:badarg -> Default
    end.
