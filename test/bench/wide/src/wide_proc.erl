%% Reads processes and their CPU time from /proc.
%%
%% A cluster has a hundred threads. One `cat' reads their files much sooner than bench:cpu_ns/1,
%% which keeps the clusters' own periodic work out of a short round.
-module(wide_proc).
-export([family/1, cpu_us/1]).

-define(TICK_US, 10_000).

%% Returns these processes and all that they have started.
-spec family([pos_integer()]) -> [pos_integer()].
family([]) ->
    [];
family(Pids) ->
    Pids ++ family(numbers(read(Pids, ["task/*/children"]))).

%% The time of the children that have ended is included.
-spec cpu_us([pos_integer()]) -> number().
cpu_us(Pids) ->
    Lines = string:lexemes(read(Pids, ["task/*/schedstat", "stat"]), "\n"),
    lists:sum([line_us(string:split(Line, ") ", trailing)) || Line <- Lines]).

line_us([Schedstat]) ->
    hd(numbers(Schedstat)) / 1_000;
line_us([_Name, Stat]) ->
    [Cutime, Cstime] = lists:sublist(string:lexemes(Stat, " "), 14, 2),
    ?TICK_US * (list_to_integer(Cutime) + list_to_integer(Cstime)).

numbers(Text) -> [list_to_integer(Word) || Word <- string:lexemes(Text, " ")].

read(Pids, Patterns) ->
    Paths = [io_lib:format(" /proc/~b/~s", [Pid, Pattern]) || Pid <- Pids, Pattern <- Patterns],
    os:cmd(lists:flatten(["cat", Paths, " 2>/dev/null"])).
