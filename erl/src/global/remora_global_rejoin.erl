%%% @doc Reconnects this VM to one with which its `global' has not really joined.
%%%
%%% If the introduction of two VMs crosses the report of a loss, one of them does not know the
%%% other, and grants its names again. OTP joins two nodes only when they connect. Native nodes
%%% repair their own connections (cnode/global/mutual.hpp).
%%% @private
-module(remora_global_rejoin).

-export([half_joined/0, repair/1]).

-define(CALL_MS, 2_000).
-define(CONNECT_MS, 5_000).

%% @doc A join that is under way can look like a fault. A node that counts as synchronised gets no
%% join. Native nodes do not have the function.
-spec half_joined() -> ordsets:ordset(node()).
half_joined() ->
    Unknown = nodes() -- remora_global:known_nodes(),
    Synced = synced_nodes(),
    Answers = remora_erpc:multicall(Unknown, gen_server, call, [global_name_server, get_known], ?CALL_MS),
    ordsets:from_list([Node || {Node, {ok, Theirs}} <- lists:zip(Unknown, Answers),
                               lists:member(node(), Theirs) orelse lists:member(Node, Synced)]).

synced_nodes() -> gen_server:call(global_name_server, get_synced, infinity).

%% @doc It acts only on the faults that remain while the lock keeps out joins. The exception is a
%% node that gets no join here, because it may hold the lock while it waits for one.
-spec repair(ordsets:ordset(node())) -> ok.
repair(Nodes) ->
    Confirm = fun(true) -> half_joined();
                 (false) -> ordsets:from_list(synced_nodes() -- remora_global:known_nodes())
              end,
    Confirmed = remora_global:while_locked(Confirm, ?CALL_MS),
    lists:foreach(fun reconnect/1, ordsets:intersection(Nodes, Confirmed)).

reconnect(Node) ->
    remora_log:own(warning, "global: ~ts and this VM disagree on whether they have joined; reconnecting them",
                   [Node]),
    case remora_link:disconnect(Node) of
        ok -> remora_time:await_by_clock(fun() -> net_kernel:connect_node(Node) =/= false end, ?CONNECT_MS);
        {error, not_connected} -> ok
    end.
