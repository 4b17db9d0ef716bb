%% Runs durable_suite on the store that the first plain argument names, and then that store's own
%% cases. Further arguments select cases.
-module(durable_runner).

-export([start/0, query_function/0, record_result/3]).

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
    cases([durable_suite, durable_types_suite, durable_memory_suite, durable_fields_suite],
          fun remora@durable:memory/0);
cases("postgres") ->
    Query = query_function(),
    cases([durable_suite, durable_types_suite], fun() -> remora@durable:postgres(emptied(Query)) end)
        ++ cases([durable_postgres_suite, durable_operations_suite, driver()], fun() -> emptied(Query) end).

cases(Modules, Argument) ->
    [{atom_to_list(Case), fun() -> Module:Case(Argument()) end}
     || Module <- Modules, {Case, 1} <- Module:module_info(exports), Case =/= module_info].

emptied(Query) ->
    {ok, []} = Query(<<"WITH ids AS (DELETE FROM remora_durable_replies)
                        DELETE FROM remora_durable_entities">>, []),
    Query.

-spec query_function() -> function().
query_function() ->
    {ok, [[Host, Port]]} = init:get_argument(database),
    (driver()):start(list_to_binary(Host), list_to_integer(Port)).

driver() -> list_to_atom(os:getenv("DURABLE_DRIVER", "durable_driver")).

%% test/bench/judge.py reads this file.
-spec record_result(binary(), binary(), binary()) -> nil.
record_result(Measure, Way, Value) ->
    ok = file:write_file(os:getenv("BENCH_RESULTS", "/dev/null"), [Measure, " ", Way, " ", Value, "\n"], [append]),
    nil.
