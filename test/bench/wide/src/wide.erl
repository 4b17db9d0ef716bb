%% wide: what each feature costs through each interface, beside what a user would pick instead.
%%
%% Three VMs with companions and three plain VMs take turns. A row's ratio is the peer's CPU time
%% divided by remora's, so below 1 remora is slower. ../../run.sh lists the options.
%%
%%   wide_table                                the rows; add one there
%%   wide_gleam*, wide_erlang, wide_operator   what they do through each interface
%%   wide_native                               what they do through C++, C, ei and a port
%%   wide_peers, wide_syn                      what a user would do instead
%%   wide_payloads, wide_shapes                what they send
%%   wide_fixtures, wide_servers, wide_vm      what they need on the VMs
%%   wide_cluster                              the two clusters
%%   wide_measure, wide_callers, wide_proc     the measuring
%%   wide_report                               the output, and the results for limits.txt
-module(wide).
-export([main/0]).

-spec main() -> no_return().
main() ->
    Settings = #{seed => remora_ct:seed(), visibility => visibility()},
    Possible = possible(wide_table:rows(), Settings),
    Chosen = [Row || Row <- Possible, wide_table:matches(Row, os:getenv("BENCH_ROWS", ""))],
    wide_report:begin_run(Chosen, Settings),
    Results = wide_cluster:with(Settings, fun(Sides) -> measure(Chosen, Sides) end),
    wide_report:end_run(Results, Possible),
    halt(exit_status(Results)).

visibility() ->
    case os:getenv("BENCH_HIDDEN", "") of
        "" -> visible;
        _ -> hidden
    end.

possible(Rows, #{visibility := Visibility}) ->
    Obstacles =
        [{"BENCH_SYN is not set", fun needs_syn/1} || scopes:syn() =:= []] ++
        [{"`global' alone takes minutes for their names", fun needs_many_names/1}
         || Visibility =:= hidden],
    lists:foldl(fun skip/2, Rows, Obstacles).

needs_syn(#{peer := Peer}) -> Peer =:= "syn".

needs_many_names(#{input := Input}) -> maps:get(names, Input, 0) >= 10_000.

skip({Reason, IsAffected}, Rows) ->
    {Skipped, Others} = lists:partition(IsAffected, Rows),
    io:format("wide: ~b rows are skipped, because ~s~n", [length(Skipped), Reason]),
    Others.

measure(Rows, Sides) ->
    [begin
         io:put_chars(standard_error, "."),
         {Row, wide_measure:row(Row, Sides)}
     end || Row <- Rows].

exit_status([]) -> 1;
exit_status(Results) -> min(1, length([Row || {Row, {error, _}} <- Results])).
