%% What the suites cannot do or see through the Gleam API.
-module(durable_probe).

-export([suspend_if_sleeping/1, trouble/2, keeps_crashing/1, blames_only_this_vm/0, holding/2, reductions/2]).
-export([pending_sends/0, tracked_steps/0]).

-spec trouble(binary(), atom()) -> non_neg_integer().
trouble(Key, Figure) -> maps:get(Figure, remora_entity_inspection:on_owner(<<"notes">>, Key), 0).

%% This is the rule of `doctor'.
-spec keeps_crashing(binary()) -> boolean().
keeps_crashing(Key) -> maps:get(restarts, maps:get(recent, history(Key)), 0) >= 3.

%% No node owns the shard of the row, so a listing names no other.
-spec blames_only_this_vm() -> boolean().
blames_only_this_vm() ->
    case history(list_to_atom("(any on " ++ atom_to_list(node()) ++ ")")) of
        #{failed_starts := _, shard := Shard} -> Shard < 0;
        #{} -> false
    end.

%% The number and the age that the metrics get.
pending_sends() ->
    {ok, Kind} = remora_entity_kind:find(<<"notes">>),
    case remora_entity_kind:get(pending_sends, Kind, {-1, none}) of
        {Count, {some, At}} -> {Count, erlang:monotonic_time(millisecond) - At};
        {Count, none} -> {Count, 0}
    end.

tracked_steps() -> ets:info(persistent_term:get({remora_durable_steps, <<"notes">>}), size).

history(Key) ->
    {ok, Kind} = remora_entity_kind:find(<<"notes">>),
    remora_entity_reporter:history(Key, Kind).

%% psql has the transaction, because it may outlast the deadline of a query.
-spec holding(Statements :: binary(), fun(() -> Result)) -> Result.
holding(Statements, Run) ->
    Arguments = ["-XqAt", "--set=ON_ERROR_STOP=1", os:getenv("DATABASE_URL")],
    Psql = open_port({spawn_executable, os:find_executable("psql")},
                     [{args, Arguments}, {line, 80}, exit_status]),
    Execute = fun(Sql) ->
                      true = port_command(Psql, [Sql, "; SELECT 'done';\n"]),
                      receive {Psql, Answer} -> {data, {eol, "done"}} = Answer end
              end,
    _ = Execute(["BEGIN; DO $$ BEGIN ", Statements, "; END $$"]),
    try Run()
    after
        _ = Execute("COMMIT"),
        port_close(Psql)
    end.

%% Pauses a caller between two of its attempts.
-spec suspend_if_sleeping(pid()) -> boolean().
suspend_if_sleeping(Pid) ->
    true = erlang:suspend_process(Pid),
    case process_info(Pid, current_function) of
        {current_function, {_, sleep, 1}} ->
            true;
        _ ->
            true = erlang:resume_process(Pid),
            false
    end.

%% The work of a memory store's process. The least of several runs has no garbage collection.
-spec reductions(Store :: tuple(), fun(() -> term())) -> non_neg_integer().
reductions({memory, {memory, Subject}}, Run) ->
    {ok, Pid} = gleam@erlang@process:subject_owner(Subject),
    Count = fun() -> element(2, process_info(Pid, reductions)) end,
    lists:min([begin Before = Count(), _ = Run(), Count() - Before end || _ <- lists:seq(1, 5)]).
