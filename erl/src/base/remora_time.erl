%%% @doc Time limits. A call that asks several others hands on what is left of its own time: a deadline, made once.
%%% @private
-module(remora_time).

-export([deadline/1, left/1, limited/1, await/2, await_by_clock/2, send_on_grid/2]).

-export_type([deadline/0]).

-define(PAUSE_MS, 5).

-type deadline() :: integer() | infinity. % of the monotonic clock, in ms

-spec deadline(timeout()) -> deadline().
deadline(infinity) -> infinity;
deadline(Timeout) when is_integer(Timeout) -> erlang:monotonic_time(millisecond) + Timeout.

-spec left(deadline()) -> timeout().
left(infinity) -> infinity;
left(Deadline) when is_integer(Deadline) -> limited(Deadline - erlang:monotonic_time(millisecond)).

%% @doc As `receive' takes it: from 0 to 49 days.
-spec limited(integer()) -> 0..16#FFFFFFFF.
limited(Ms) -> max(0, min(Ms, 16#FFFFFFFF)).

%% @doc Pauses until Condition is true, for about Ms at most. For what comes in a moment, and sends no message. It counts its
%% pauses, so a VM that stands still does not use them up.
-spec await(Condition :: fun(() -> boolean()), Ms :: integer()) -> ok.
await(Condition, Ms) ->
    case Ms =< 0 orelse Condition() of
        true -> ok;
        false -> receive after ?PAUSE_MS -> await(Condition, Ms - ?PAUSE_MS) end
    end.

%% @doc The same for a Condition that takes time itself, which counts too.
-spec await_by_clock(Condition :: fun(() -> boolean()), Ms :: non_neg_integer()) -> ok.
await_by_clock(Condition, Ms) ->
    Deadline = deadline(Ms),
    await(fun() -> Condition() orelse left(Deadline) =:= 0 end, Ms).

%% @doc Sends the caller Message at the next multiple of Ms. Periodic work shares these times, so an idle VM wakes once for all
%% of it.
-spec send_on_grid(Ms :: pos_integer(), Message :: term()) -> reference().
send_on_grid(Ms, Message) ->
    Now = erlang:monotonic_time(millisecond),
    Past = (Now rem Ms + Ms) rem Ms, % The monotonic time may be negative.
    erlang:send_after(Now - Past + Ms, self(), Message, [{abs, true}]).
