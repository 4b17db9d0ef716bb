%%% @doc Explains why no node runs a singleton, and names the setting that is missing. The companion
%%% explains an election that runs, because only it knows all settings.
%%% @private
-module(remora_singleton_advice).

-export([explain/1]).

-spec explain(Why :: term()) -> unicode:chardata().
explain(not_running) -> "remora is not running; put its child before the singleton's";
explain(start_failed) -> "its start function keeps failing, and the log of the VM has the reason";
explain(not_started) ->
    "no election is configured; add this to remora's options: election => #{cluster_size => 3} "
    "(Gleam: remora.with_cluster_size(3)), with your number of nodes";
explain(Why) when Why =:= not_configured; Why =:= no_leader ->
    case remora_door:call(remora_door:election(why_unheld)) of
        {ok, {ok, Text}} -> Text;
        {ok, {error, Error}} -> explain(Error);
        {error, Error} -> explain(Error)
    end;
explain(Why) -> remora_error:format(Why).
