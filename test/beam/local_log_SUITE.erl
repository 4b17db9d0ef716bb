%% local_log_SUITE: a seeded property test of the log of this VM's writes. The real remora_replication_log,
%% remora_mirror and tables run in virtual time against a model of the companion, with no nodes and no program.
%%
%%   local_log_run         picks the steps: writes, deaths, rivals, deliveries and faults
%%   local_log_store       stands in for the process remora_store
%%   local_log_companion   models the companion and a rival node
%%   local_log_checks      has the properties
%%
%% REMORA_SEED is the first seed and REMORA_RUNS the number of seeds:
%%
%%   REMORA_SEED=17 REMORA_RUNS=1 REMORA_NUT=beam test/beam/run.sh local_log
-module(local_log_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, suite/0, properties_hold/1, a_re_register_without_stamps_replaces_once/1,
         a_seed_repeats/1, planted_faults_are_found/1]).

-define(RUNS, 500).
-define(TRACE_LINES, 150).

all() -> [properties_hold, a_re_register_without_stamps_replaces_once, a_seed_repeats, planted_faults_are_found].

%% Every run has a bounded number of steps, so only a long series needs the time.
suite() -> [{timetrap, {hours, 2}}].

properties_hold(Config) ->
    First = remora_ct:seed(),
    lists:foreach(fun(Seed) -> check(Seed, Config) end, lists:seq(First, First + setting("REMORA_RUNS", ?RUNS) - 1)).

a_re_register_without_stamps_replaces_once(Config) -> check(2533, Config).

a_seed_repeats(_) ->
    Text = fun(Seed) -> iolist_to_binary(local_log_run:format(element(2, local_log_run:run(Seed, none)))) end,
    [?assert(Text(Seed) =:= Text(Seed)) || Seed <- [1, 2, 3]],
    ?assert(Text(1) =/= Text(2)).

planted_faults_are_found(_) ->
    [?assertEqual({Fault, true}, {Fault, lists:any(fun(Seed) -> violates(Property, Seed, Fault) end, lists:seq(1, 1_000))})
     || {Fault, Property} <- [{ignored_drop, agreement}, {no_sweep, agreement}, {forgetful_replay, one_winner},
                              {unstored_drop, read_your_writes}, {answer_twice, one_answer}, {no_answer, one_answer},
                              {no_monitor, agreement}, {silent_leave, events}, {unconditional, only_what_was_meant},
                              {ignored_withdrawal, never_after_timeout}]].

violates(Property, Seed, Fault) ->
    case local_log_run:run(Seed, Fault) of
        {{violated, Property, _}, _} -> true;
        _ -> false
    end.

check(Seed, Config) ->
    case local_log_run:run(Seed, none) of
        {ok, _} -> ok;
        {Verdict, Trace} ->
            Lines = local_log_run:format(Trace),
            File = filename:join(proplists:get_value(priv_dir, Config), "seed-" ++ integer_to_list(Seed) ++ ".txt"),
            ok = file:write_file(File, Lines),
            ct:pal("~s~n~p~nThe whole trace is in ~ts. To repeat it: REMORA_SEED=~b REMORA_RUNS=1",
                   [lists:nthtail(max(0, length(Lines) - ?TRACE_LINES), Lines), Verdict, File, Seed]),
            ct:fail({seed, Seed, Verdict})
    end.

setting(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).
