%%% @doc Kills the processes of shards. It works from a table, so it needs no help from a shard that
%%% is stuck or has crashed.
%%% @private
-module(remora_entity_reaper).

-export([new_table/0, kill_shards/2, suspend/1, await/2]).

-define(REPORT_MS, 250).

%% @doc However the caller ends, the heir then kills every process in the table, and exits.
-spec new_table() -> {ets:table(), Heir :: pid()}.
new_table() ->
    Heir = proc_lib:spawn(fun() ->
                                  _ = process_flag(priority, high),
                                  receive {'ETS-TRANSFER', Table, _, _} -> kill_rows(Table, []) end
                          end),
    {ets:new(?MODULE, [public, {write_concurrency, true}, {heir, Heir, none}]), Heir}.

%% @doc Returns when they have exited. The caller has ended their leases, so their servers start
%% nothing more, and get a moment to return their queues and to log what was abandoned.
-spec kill_shards(ets:table(), [remora_entity_kind:shard()]) -> ok.
kill_shards(Table, Shards) ->
    Guards = [{is_map_key, '$2', {const, maps:from_keys(Shards, [])}}],
    await(kill_entities(Table, Guards), infinity),
    await(select(Table, server, Guards), remora_time:deadline(?REPORT_MS)),
    kill_rows(Table, Guards).

%% The servers are suspended first, so that they deliver nothing more. A row can still appear
%% meanwhile, so this repeats.
kill_rows(Table, Guards) ->
    lists:foreach(fun suspend/1, select(Table, server, Guards)),
    case select(Table, '_', Guards) of
        [] ->
            ok;
        Pids ->
            await(kill_entities(Table, Guards), infinity),
            await(remora_tree:kill(Pids), infinity),
            lists:foreach(fun(Pid) -> ets:delete(Table, Pid) end, Pids),
            kill_rows(Table, Guards)
    end.

%% The parents die last, so that no entity gets their exit as a message.
kill_entities(Table, Guards) ->
    Kill = fun(Role) ->
                   lists:flatmap(fun(Pid) -> remora_tree:kill([Pid]) end, select(Table, Role, Guards))
           end,
    Entities = Kill({entity, '_', '_'}),
    Entities ++ lists:flatmap(Kill, [ending, parent]).

select(Table, Role, Guards) -> ets:select(Table, [{{'$1', '$2', Role}, Guards, ['$1']}]).

%% @doc It does not wait for a dirty call, yet the process takes no message after it has answered the
%% caller's next process_info/2. It may have exited, so no failure stops the caller.
-spec suspend(pid()) -> ok.
suspend(Pid) ->
    try erlang:suspend_process(Pid, [asynchronous]) of
        _ -> ok
    catch error:_ -> ok
    end.

-spec await([pid() | atom()], remora_time:deadline()) -> ok.
await(Pids, Deadline) ->
    lists:foreach(fun(Pid) ->
                      Monitor = monitor(process, Pid),
                      receive {'DOWN', Monitor, _, _, _} -> true
                      after remora_time:left(Deadline) -> demonitor(Monitor, [flush])
                      end
                  end, Pids).
