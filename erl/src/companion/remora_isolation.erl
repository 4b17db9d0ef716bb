%%% @doc Disconnects the cluster from a hung companion that cannot be killed.
%%%
%%% When one node loses it, `global' on the others only asks it to close, so their calls and its
%%% locks would stay until net_ticktime.
%%%
%%% This module prevents redials, whereas remora_expulsion ends them once they have begun, which
%%% delays `global'. An expelled VM needs that method, because after this one no send or ping
%%% connects to the node, even when it has restarted. A companion rejoins by explicit connects.
%%% @private
-module(remora_isolation).

-export([isolate/1]).

%% @doc Has every visible node close its connection to this one. It does not wait for them.
-spec isolate(node()) -> ok.
isolate(Hung) ->
    lists:foreach(fun(Peer) -> spawn(remora_connection, close, [Peer, Hung, for_good]) end,
                  [node() | nodes()] -- [Hung]).
