%%% @doc Kills the processes of shards. It works from a table, so it needs no help from a shard that is stuck or has crashed.
%%% @private
-module(remora_entity_reaper).

-export([new_table/0, kill_shards/2, kill/1, await/1]).

%% @doc However the caller ends, the heir then kills every process in the table, and exits.
-spec new_table() -> {ets:table(), Heir :: pid()}.
new_table() ->
    Heir = proc_lib:spawn(fun() -> receive {'ETS-TRANSFER', Table, _, _} -> kill_rows(Table, []) end end),
    {ets:new(?MODULE, [public, {write_concurrency, true}, {heir, Heir, none}]), Heir}.

%% @doc Returns when they have exited.
-spec kill_shards(ets:table(), [remora_entity_kind:shard()]) -> ok.
kill_shards(Table, Shards) -> kill_rows(Table, [{is_map_key, '$2', {const, maps:from_keys(Shards, [])}}]).

%% The servers of the shards have the key `none'. They are suspended first, so that they deliver nothing more, and killed last, so
%% that no entity gets their exit as a message. A row can still appear meanwhile, so this repeats.
kill_rows(Table, Guards) ->
    _ = process_flag(priority, high),
    Select = fun(Key) -> ets:select(Table, [{{'$1', '$2', Key}, Guards, ['$1']}]) end,
    Servers = Select(none),
    lists:foreach(fun try_suspend/1, Servers),
    case (Select('_') -- Servers) ++ Servers of
        [] -> ok;
        Pids ->
            await(lists:flatmap(fun kill/1, Pids)),
            lists:foreach(fun(Pid) -> ets:delete(Table, Pid) end, Pids),
            kill_rows(Table, Guards)
    end.

%% The process may have exited. Whatever the cause of a failure, the kill must follow.
try_suspend(Pid) -> try erlang:suspend_process(Pid) catch error:_ -> false end.

%% @doc Kills the process and all that it has started and linked, and returns them.
-spec kill(pid()) -> [pid()].
kill(Root) -> [Pid || Pid <- remora_tree:below([Root]), exit(Pid, kill)].

-spec await([pid()]) -> ok.
await(Pids) ->
    lists:foreach(fun(Pid) ->
                      Monitor = monitor(process, Pid),
                      receive {'DOWN', Monitor, _, _, _} -> ok end
                  end, Pids).
