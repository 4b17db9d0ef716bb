%% What a VM knows about its cluster, and the helpers of the code that runs there.
-module(wide_vm).
-export([set/1, setting/1, all/0, vm/1, target/1, is_plain/0]).
-export([once/2, kept/2, kept_on_all/1, idle/1, until/1, everywhere/1, fresh_key/0]).

-define(PATIENCE_MS, 120_000).

-spec set(#{atom() => term()}) -> ok.
set(Settings) -> persistent_term:put(?MODULE, Settings).

-spec setting(atom()) -> term().
setting(Key) -> map_get(Key, persistent_term:get(?MODULE)).

-spec all() -> [node()].
all() -> setting(nodes).

-spec vm(1..3) -> node().
vm(Number) -> lists:nth(Number, all()).

%% The VM that a row talks to. The callers run on the first.
-spec target(wide_table:input()) -> node().
target(Input) -> vm(maps:get(vm, Input, 2)).

-spec is_plain() -> boolean().
is_plain() -> setting(side) =:= plain.

%% Callers are prepared one after another, so two of them never make the same fixture.
-spec once(term(), fun(() -> Result)) -> Result.
once(Key, Make) ->
    case persistent_term:get({?MODULE, Key}, none) of
        {made, Result} ->
            Result;
        none ->
            persistent_term:put({?MODULE, Key}, {made, Make()}),
            once(Key, Make)
    end.

%% Runs Start in a process that stays, and with it all that is linked to it.
-spec kept(node(), fun(() -> Result)) -> Result.
kept(Node, Start) ->
    Caller = self(),
    {Pid, Monitor} = spawn_monitor(Node, fun() -> Caller ! {self(), Start()}, discard() end),
    receive
        {Pid, Result} -> demonitor(Monitor, [flush]), Result;
        {'DOWN', Monitor, process, Pid, Reason} -> exit(Reason)
    end.

-spec kept_on_all(fun(() -> Result)) -> [Result].
kept_on_all(Start) -> remora_ct:pmap(fun(Node) -> kept(Node, Start) end, all()).

-spec idle(node()) -> pid().
idle(Node) -> spawn(Node, fun discard/0).

discard() -> receive _ -> discard() end.

%% A drain is part of the measured time, so this polls more often than remora_ct:wait_until/2.
-spec until(fun(() -> boolean())) -> ok.
until(Condition) -> until(Condition, erlang:monotonic_time(millisecond) + ?PATIENCE_MS).

until(Condition, Deadline) ->
    case {Condition(), erlang:monotonic_time(millisecond) < Deadline} of
        {true, _} -> ok;
        {false, true} -> timer:sleep(1), until(Condition, Deadline);
        {false, false} -> error({still_false, Condition})
    end.

-spec everywhere(fun(() -> boolean())) -> ok.
everywhere(Condition) ->
    [{ok, ok}] = lists:usort(erpc:multicall(all(), ?MODULE, until, [Condition])),
    ok.

-spec fresh_key() -> binary().
fresh_key() -> <<"new/", (integer_to_binary(erlang:unique_integer([positive])))/binary>>.
