%% Runs durable_suite on the store that the first plain argument names, and then that store's own
%% cases. Further arguments select cases. The driver is that of DATABASE_URL, unless DURABLE_DRIVER
%% names a module, which has cases too.
-module(durable_runner).

-export([start/0, migrate/0, query_function/0, store/1, url/0, read_sample/1, record_result/3]).

-define(ON_EVERY_STORE, [durable_suite, durable_ids_suite, durable_types_suite,
                         durable_rollback_suite, durable_sends_suite]).

-spec start() -> no_return().
start() ->
    [Store | Names] = init:get_plain_arguments(),
    ok = logger:set_handler_config(default, level, none),
    Results = [gleam_tests:one(Name, Run) || {Name, Run} <- cases(Store),
                                             Names =:= [] orelse lists:member(Name, Names)],
    Failed = length([bad || bad <- Results]),
    io:format("~b passed, ~b failed~n", [length(Results) - Failed, Failed]),
    halt(min(Failed, 1)).

cases("memory") ->
    cases(?ON_EVERY_STORE ++ [durable_memory_suite, durable_fields_suite, durable_core_suite,
                              durable_flow_suite, durable_wire_suite],
          fun remora@durable:memory/0);
cases("postgres") ->
    Query = query_function(),
    %% Every other case needs the migration, so this one cannot be left out.
    durable_migration:run(Query, fun migrate/0),
    cases(?ON_EVERY_STORE, fun() -> store(emptied(Query)) end)
        ++ cases([durable_postgres_suite, durable_operations_suite, durable_backlog_suite,
                  durable_samples_suite | drivers()],
                 fun() -> emptied(Query) end);
cases("scale") ->
    Query = query_function(),
    nil = migrate(),
    cases([durable_scale_suite], fun() -> emptied(Query) end).

cases(Modules, Argument) ->
    [{atom_to_list(Case), fun() -> Module:Case(Argument()) end}
     || Module <- Modules, {Case, 1} <- Module:module_info(exports), Case =/= module_info].

emptied(Query) ->
    {ok, []} = Query(<<"WITH ids AS (DELETE FROM remora_durable_replies),
                             tickets AS (DELETE FROM remora_durable_tickets)
                        DELETE FROM remora_durable_entities">>, []),
    Query.

%% The database begins with schema 2.
-spec migrate() -> nil.
migrate() ->
    "" = os:cmd("output=$(\"$REMORA_BIN\" migrate --durable 2>&1) || echo \"failed: $output\""),
    nil.

-spec query_function() -> function().
query_function() ->
    case drivers() of
        [] ->
            Url = url(),
            fun(Sql, Parameters) -> remora_postgres:query(fun() -> Url end, Sql, Parameters) end;
        [Driver] ->
            {ok, [[Host, Port]]} = init:get_argument(database),
            Driver:start(list_to_binary(Host), list_to_integer(Port))
    end.

%% The store shares its connections with the result of query_function/0.
-spec store(function()) -> term().
store(Query) ->
    case drivers() of
        [] -> remora@durable:postgres_url(url());
        [_] -> remora@durable:postgres(Query)
    end.

-spec url() -> binary().
url() -> list_to_binary(os:getenv("DATABASE_URL")).

-spec read_sample(File :: binary()) -> binary().
read_sample(File) ->
    {ok, Sql} = file:read_file(filename:join(os:getenv("DURABLE_SAMPLES"), File)),
    Sql.

drivers() -> [list_to_atom(Name) || Name <- [os:getenv("DURABLE_DRIVER")], Name =/= false].

%% test/bench/judge.py reads this file.
-spec record_result(binary(), binary(), binary()) -> nil.
record_result(Measure, Way, Value) ->
    ok = file:write_file(os:getenv("BENCH_RESULTS", "/dev/null"), [Measure, " ", Way, " ", Value, "\n"], [append]),
    nil.
