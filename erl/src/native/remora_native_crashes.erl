%%% @doc The crashes of one native service: the backoff that they cause, whether they are a loop,
%%% and their descriptions.
%%% @private
-module(remora_native_crashes).

-export([new/1, add/3, ready/2, count/1, last_exit/1, backoff/1, loop_until/1, describe/1]).
-export_type([crashes/0, cause/0]).

-define(BACKOFF_FIRST_MS, 100).
-define(BACKOFF_MAX_MS, 3_000). % A call with the default timeout outlasts it.
-define(STABLE_MS, 10_000).     % A program that has run so long restarts at once.
-define(LOOP_CRASHES, 3).
-define(LOOP_MS, 60_000).

-record(crashes, {
    count = 0 :: non_neg_integer(),
    in_a_row = 0 :: non_neg_integer(),
    times :: [integer()], % The newest is first.
    ready_since = none :: integer() | none,
    last_exit = none :: binary() | none
}).

-opaque crashes() :: #crashes{}.
-type cause() :: {status, non_neg_integer()} | remora_native:start_error().

%% @doc The times are in milliseconds.
-spec new(Now :: integer()) -> crashes().
new(Now) -> #crashes{times = lists:duplicate(?LOOP_CRASHES, Now - ?LOOP_MS)}.

-spec add(cause(), Now :: integer(), crashes()) -> crashes().
add(Cause, Now, #crashes{count = Count, in_a_row = InARow, times = Times, ready_since = Since}) ->
    WasStable = Since =/= none andalso Now - Since >= ?STABLE_MS,
    #crashes{count = Count + 1, in_a_row = case WasStable of true -> 1; false -> InARow + 1 end,
             times = [Now | lists:droplast(Times)],
             last_exit = unicode:characters_to_binary(describe(Cause))}.

-spec ready(Now :: integer(), crashes()) -> crashes().
ready(Now, Crashes) -> Crashes#crashes{ready_since = Now}.

-spec count(crashes()) -> non_neg_integer().
count(#crashes{count = Count}) -> Count.

-spec last_exit(crashes()) -> binary() | none.
last_exit(#crashes{last_exit = Text}) -> Text.

-spec backoff(crashes()) -> non_neg_integer().
backoff(#crashes{in_a_row = InARow}) when InARow < 2 -> 0;
backoff(#crashes{in_a_row = InARow}) ->
    min(?BACKOFF_FIRST_MS bsl min(InARow - 2, 16), ?BACKOFF_MAX_MS).

%% @doc It is a loop while the last minute has three crashes. Restarts that keep failing are one
%% however long each takes.
-spec loop_until(crashes()) -> remora_time:deadline().
loop_until(#crashes{ready_since = none, in_a_row = InARow}) when InARow >= ?LOOP_CRASHES ->
    infinity;
loop_until(#crashes{times = Times}) ->
    lists:last(Times) + ?LOOP_MS.

%% @doc Completes "it exited". The program's last line is left out, because it may be about
%% anything.
-spec describe(cause()) -> unicode:chardata().
describe({status, Status}) when Status > 128, Status =< 128 + 64 ->
    Signal = Status - 128,
    Named = [[" (SIG", Name, ")"] || Name <- signal_name(Signal, os:type())],
    io_lib:format("on signal ~b~s", [Signal, Named]);
describe({status, Status}) -> io_lib:format("with exit status ~b", [Status]);
describe({exit_status, Status, _LastLine}) -> [describe({status, Status}), " before it was ready"];
describe({exited, unknown}) -> "with an unknown status, because a child of it still runs";
describe({exited, Reason}) -> io_lib:format("with an unknown status (~0tP)", [Reason, 20]);
describe({not_started, _Program, Reason}) ->
    ["before it was ready: its file cannot be run (", file:format_error(Reason), ")"];
describe({timeout, Ms}) -> io_lib:format("because it was not ready within ~b ms", [Ms]);
describe({unreachable, _Node}) -> "because this VM could not connect to it";
describe({_Refusal, Explanation}) -> ["before it was ready: ", Explanation].

signal_name(Number, System) ->
    Common = #{1 => "HUP", 2 => "INT", 3 => "QUIT", 4 => "ILL", 5 => "TRAP", 6 => "ABRT",
               8 => "FPE", 9 => "KILL", 11 => "SEGV", 13 => "PIPE", 14 => "ALRM", 15 => "TERM",
               24 => "XCPU", 25 => "XFSZ"},
    Names = case System of
                {unix, linux} -> Common#{7 => "BUS", 10 => "USR1", 12 => "USR2", 31 => "SYS"};
                _ -> Common#{10 => "BUS", 12 => "SYS", 30 => "USR1", 31 => "USR2"}
            end,
    [Name || #{Number := Name} <- [Names]].
