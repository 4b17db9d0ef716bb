%% Prints the table, and records the results that have targets in limits.txt.
-module(wide_report).
-export([begin_run/2, end_run/2]).

-type results() :: [{wide_table:row(), wide_measure:result()}].

%% Each result is the worst ratio of the rows whose names match.
targets() ->
    [{wide_codec, encode, "^gleam codec.encode, (?!drawn)"},
     {wide_codec, decode, "^gleam codec.decode, (?!drawn)"},
     {wide_codec, drawn, "^gleam codec.*drawn"},
     {wide_large, send, "^gleam send by name, 10,000 records"},
     {wide_large, call, "^gleam call by name, 10,000 records"},
     {wide_large, entity_call, "^gleam entity call, 10,000 records"},
     {wide_large, broadcast, "^gleam broadcast .*10,000 records"},
     {wide_large, drawn, "^gleam (send|call|entity call|broadcast).*drawn large"},
     {wide_subject, join, "^gleam join and leave, subject"},
     {wide_subject, scope_join, "^gleam scope join_subject"},
     {wide_subject, scope_register, "^gleam scope register_subject"},
     {wide_join_and_call, groups, "^gleam join, call by name"},
     {wide_join_and_call, scope, "^gleam scope join, call by name"},
     {wide_read, whereis, "^gleam whereis"},
     {wide_read, members, "^gleam members of"},
     {wide_read, closest, "^gleam closest"},
     {wide_read, scope_members, "^gleam scope members"},
     {wide_read, scope_lookup, "^gleam scope lookup"},
     {wide_call, rpc_to_own_vm, "^erlang rpc call, same VM"},
     {wide_call, by_name, "^gleam call by name, 1 record$"},
     {wide_entity, send, "^gleam entity send"},
     {wide_entity, call_64, "^gleam entity call, 1 record, 64 callers"},
     {wide_service, one_caller, "^native service, (10 B|10 kB|1 MB)$"},
     {wide_service, small_64, "^native service, 10 B, 64"},
     {wide_service, medium_64, "^native service, 10 kB, 64"},
     {wide_service, collections, "^native service, .*10,000"},
     {wide_service, blocking, "^native blocking pool, 10 B$"},
     {wide_gen_server, small_64, "^native gen_server, 10 B, 64"},
     {wide_gen_server, large, "^native gen_server, 1 MB"},
     {wide_c, one_caller, "^native (C API|relinked), 10 B$"},
     {wide_c, small_64, "^native (C API|relinked), 10 B, 64"},
     {wide_c, large, "^native (C API|relinked), 1 MB"},
     {wide_call, large_rpc, "^gleam rpc call, 1 MB"}].

-spec begin_run([wide_table:row()], wide_cluster:settings()) -> ok.
begin_run(Rows, #{seed := Seed, visibility := Visibility}) ->
    io:format("wide: ~b rows on OTP ~s with ~s companions, REMORA_SEED=~b~n",
              [length(Rows), erlang:system_info(otp_release), Visibility, Seed]),
    wide_payloads:set_seed(Seed),
    Used = [Payload || #{input := #{payload := Payload}} <- Rows],
    [io:format("~s: ~s~n", [Drawn, wide_payloads:describe(Drawn)])
     || Drawn <- wide_payloads:drawn(), lists:member(Drawn, Used)],
    ok.

%% Possible has all rows that this run could have measured.
-spec end_run(results(), Possible :: [wide_table:row()]) -> ok.
end_run(Results, Possible) ->
    Measured = lists:sort([{ratio(cpu, Ours, Theirs), Row, Ours, Theirs}
                           || {Row, {ok, Ours, Theirs}} <- Results]),
    io:format("~nMicroseconds and reductions for one operation. A ratio is peer / remora.~n"),
    line("row", "peer", ["CPU", "peer's", "ratio", "wall", "peer's", "ratio", "reds", "peer's"]),
    lists:foreach(fun print/1, Measured),
    [io:format("FAILED  ~s: ~0tP~n", [Name, Reason, 20])
     || {#{name := Name}, {error, Reason}} <- Results],
    Ratios = [{Row, Ratio} || {Ratio, Row, _, _} <- Measured],
    [record(Target, fun lists:min/1, Ratios, Possible) || Target <- targets()],
    record({wide_median, gleam, "^gleam"}, fun bench:median/1, Ratios, Possible),
    print_median(matching("^gleam", Ratios)).

%% A result of only some of its rows would not compare with the limits.
record({Measure, Way, Pattern}, Summarise, Ratios, Possible) ->
    Found = matching(Pattern, Ratios),
    Wanted = [Row || Row <- Possible, wide_table:matches(Row, Pattern)],
    IsComplete = Found =/= [] andalso length(Found) =:= length(Wanted),
    IsComplete andalso bench:record(Measure, Way, Summarise(Found)).

%% The ratios stay in ascending order.
matching(Pattern, Ratios) -> [Ratio || {Row, Ratio} <- Ratios, wide_table:matches(Row, Pattern)].

print_median([]) ->
    ok;
print_median(Ratios) ->
    io:format("The median of the ~b Gleam rows is ~.2f, and ~b are below 0.5.~n",
              [length(Ratios), bench:median(Ratios), length([R || R <- Ratios, R < 0.5])]).

print({_, #{name := Name, peer := Peer}, Ours, Theirs}) ->
    Both = fun(Key) -> [map_get(Key, Ours), map_get(Key, Theirs)] end,
    Times = [Both(Key) ++ [ratio(Key, Ours, Theirs)] || Key <- [cpu, wall]],
    line(Name, Peer, [figure(Figure) || Figure <- lists:flatten([Times, Both(reductions)])]).

ratio(Key, Ours, Theirs) -> map_get(Key, Theirs) / map_get(Key, Ours).

line(Name, Peer, Cells) ->
    io:format("~-56s~-16s~s~n", [Name, Peer, [io_lib:format("~9s", [Cell]) || Cell <- Cells]]).

figure(Number) when Number >= 100 -> integer_to_list(round(Number));
figure(Number) when Number >= 10 -> io_lib:format("~.1f", [float(Number)]);
figure(Number) -> io_lib:format("~.2f", [float(Number)]).
