%%% @doc Explains why no node runs a singleton, and names the setting that is missing.
%%% @private
-module(remora_singleton_advice).

-export([explain/1]).

-define(SETTING, "election => #{cluster_size => 3} (Gleam: remora.with_cluster_size(3)), with your number of nodes").

-spec explain(Why :: term()) -> unicode:chardata().
explain(not_running) -> "remora is not running; put its child before the singleton's";
explain(start_failed) -> "its start function keeps failing, and the log of the VM has the reason";
explain(not_started) -> ["no election is configured; add this to remora's options: ", ?SETTING];
explain(Why) when Why =:= not_configured; Why =:= no_leader ->
    case remora_election:status() of
        {ok, #{why_no_leader := Text}} -> [Text, see_doctor()];
        {ok, #{role := unconfigured}} -> unconfigured(remora_rows:desired({service, election}));
        {ok, #{leader := none, voters := Voters}} ->
            ["there is no leader; a majority of these voters must run and be connected: ", lists:join(", ", Voters)];
        {ok, _} -> "no node has won it yet; a new leader first waits for name_lease, and a node that drains does not run it";
        {error, Error} -> explain(Error)
    end;
explain(Why) -> remora_error:format(Why).

see_doctor() -> ["; see `remora doctor ", atom_to_binary(remora_state:companion()), "`"].

unconfigured({ok, Options}) when map_get(cluster_size, Options) > 0; is_map_key(kubernetes_lease, Options);
                                 is_map_key(postgres_lease, Options) ->
    ["the first election has not ended yet", see_doctor()];
unconfigured({ok, Options}) when not is_map_key(voters, Options), not is_map_key(bootstrap_expect, Options) ->
    ["the election has no voters; use this in remora's options: ", ?SETTING];
unconfigured({ok, Options}) when not is_map_key(state_dir, Options) ->
    ["named voters need a state_dir, and this node has none; add one, or use this instead: ", ?SETTING];
unconfigured(_) ->
    ["the first voters have not met; check their names and the discovery option, or use this instead: ", ?SETTING].
