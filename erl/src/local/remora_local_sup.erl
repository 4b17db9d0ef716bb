%%% @doc The processes that do not depend on a companion. They have a supervisor of their own, so that a crash of one of
%%% them does not restart the program.
%%% @private
-module(remora_local_sup).
-behaviour(supervisor).

-export([start_link/2, set_gateway/1, init/1]).

-spec start_link({Restarts :: non_neg_integer(), Seconds :: pos_integer()}, remora_join_server:runtime()) ->
    supervisor:startlink_ret().
start_link(Intensity, Joins) -> supervisor:start_link({local, ?MODULE}, ?MODULE, {Intensity, Joins}).

%% @doc Only a hidden companion needs a gateway, and one that is managed elsewhere may come back in the other mode.
-spec set_gateway(HiddenCompanion :: node() | none) -> ok.
set_gateway(none) ->
    _ = supervisor:terminate_child(?MODULE, remora_gateway),
    _ = supervisor:delete_child(?MODULE, remora_gateway),
    ok;
set_gateway(Companion) ->
    _ = supervisor:start_child(?MODULE, #{id => remora_gateway, start => {remora_gateway, start_link, [Companion]}}),
    ok.

-spec init({{non_neg_integer(), pos_integer()}, remora_join_server:runtime()}) ->
    {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init({{Restarts, Seconds}, Joins}) ->
    %% It stops last, because it may wait for a slow node.
    Broadcasts = #{id => remora_broadcast_server,
                   start => {remora_broadcast_server, start_link, []}, modules => [remora_linger]},
    Others = [remora_runner, remora_subscribers, remora_store, remora_member_poll,
              remora_kept_poll, remora_barrier_server],
    {ok, {#{strategy => one_for_one, intensity => Restarts, period => Seconds},
          [Broadcasts | [#{id => Module, start => {Module, start_link, []}} || Module <- Others]]
          ++ [#{id => remora_join_server, start => {remora_join_server, start_link, [Joins]}}]}}.
