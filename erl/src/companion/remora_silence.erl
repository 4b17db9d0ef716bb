%%% @doc Decides from unanswered beats when a companion counts as silent, and when as hung.
%%%
%%% Time counts only while this VM's own timer is punctual. A VM that is paused or starved cannot
%%% tell whether the companion has had a chance to answer.
%%% @private
-module(remora_silence).

-export([new/0, beat/4, limit/1]).
-export_type([silence/0]).

-define(SILENT_MS, 1_000).
%% This is twice a stall of 3 s. A process that has been waiting for a lock of `global' sleeps for
%% up to 8 s before its next attempt, which must still come within 15 s of the hang.
-define(HUNG_MS, 6_000).
-define(LEASE_MARGIN_MS, 3_000). % Entities stop at least this long before a long lease ends.

-opaque silence() :: answered | {unanswered, Ms :: non_neg_integer()}.

%% @doc The state after any answer.
-spec new() -> silence().
new() -> answered.

%% @doc A long `name_lease' is there to ride out long stalls, and would end with the companion.
-spec limit(ElectionOptions :: map()) -> Ms :: pos_integer().
limit(#{name_lease := Lease}) when is_integer(Lease) -> max(?HUNG_MS, Lease - ?LEASE_MARGIN_MS);
limit(#{}) -> ?HUNG_MS.

%% @doc A beat is due, Elapsed ms after the last one. Each change is reported once in a silence.
-spec beat(Elapsed :: integer(), Period :: pos_integer(), Limit :: pos_integer(), silence()) ->
    {none | silent | hung, silence()}.
beat(_Elapsed, _Period, _Limit, answered) ->
    {none, {unanswered, 0}};
beat(Elapsed, Period, _Limit, Silence) when Elapsed > Period * 3 div 2 ->
    {none, Silence};
beat(_Elapsed, Period, Limit, {unanswered, Before}) ->
    Now = Before + Period,
    {change(Before, Now, Limit), {unanswered, Now}}.

change(Before, Now, Limit) when Before < Limit, Now >= Limit -> hung;
change(Before, Now, _Limit) when Before < ?SILENT_MS, Now >= ?SILENT_MS -> silent;
change(_Before, _Now, _Limit) -> none.
