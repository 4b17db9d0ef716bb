%%% @doc How a VM enforces a lease, for singletons and shards alike: when it asks for a renewal, when
%%% it stops the processes without one, and when it kills them. All times are in ms.
%%% @private
-module(remora_lease_margin).

-export([kill_time/1, stop_time/2, renewal_delay/2, next_look/2]).

-define(KILL_AHEAD_MS, 50).
-define(DOUBT_MS, 2).
-define(RENEW_MIN_MS, 20).
-define(RENEW_MAX_MS, 250).

-spec kill_time(LeaseEnd :: integer()) -> integer().
kill_time(Until) -> Until - ?KILL_AHEAD_MS.

-spec stop_time(LeaseEnd :: integer(), Ahead :: non_neg_integer()) -> integer().
stop_time(Until, Ahead) -> min(kill_time(Until), Until - Ahead).

%% @doc A node that is alone kills nothing at KillTime. From then on it checks often whether it is
%% still alone, because that news may have arrived while its VM was paused.
-spec next_look(LastLook :: integer(), KillTime :: integer()) -> integer().
next_look(Last, KillTime) when Last < KillTime -> KillTime;
next_look(Last, _KillTime) -> Last + ?DOUBT_MS.

%% @doc Renewals come faster as the deadline nears.
-spec renewal_delay(Now :: integer(), Deadline :: integer() | infinity) -> pos_integer().
renewal_delay(_Now, infinity) -> ?RENEW_MAX_MS;
renewal_delay(Now, Deadline) -> max(?RENEW_MIN_MS, min(?RENEW_MAX_MS, (Deadline - Now) div 3)).
