%%% @doc Reconnects this VM to one with which its `global' has not really joined.
%%%
%%% When a third node introduces two VMs, they exchange no names, so each can keep its own holder of
%%% one. If the introduction crosses the report of a loss, one of them does not even know the other,
%%% and grants its names again. OTP joins two nodes only when they connect. Native nodes repair
%%% their own connections (cnode/global/mutual.hpp).
%%% @private
-module(remora_global_rejoin).

-export([faults/1, repair/1]).

-export_type([fault/0]).

-type fault() :: {node(), half_joined | {also_holds, Name :: term(), pid()}}.

-define(CALL_MS, 2_000).
-define(CONNECT_MS, 5_000).

%% @doc Missing are the names that others have and this VM lacks. A join or a write that is under
%% way can look like a fault.
-spec faults(Missing :: [{Name :: term(), pid()}]) -> ordsets:ordset(fault()).
faults(Missing) ->
    Known = remora_global:known_nodes(),
    ordsets:from_list(half_joined(nodes() -- Known) ++ second_holders(Missing)).

%% A node that counts as synchronised gets no join. Native nodes do not have the function.
half_joined(Unknown) ->
    Synced = synced_nodes(),
    Answers = remora_erpc:multicall(Unknown, gen_server, call, [global_name_server, get_known], ?CALL_MS),
    [{Node, half_joined} || {Node, {ok, Theirs}} <- lists:zip(Unknown, Answers),
                            lists:member(node(), Theirs) orelse lists:member(Node, Synced)].

synced_nodes() -> gen_server:call(global_name_server, get_synced, infinity).

second_holders(Missing) ->
    Rivals = [Rival || {Name, _Pid} = Rival <- Missing, is_held_here(Name)],
    Answers = remora_global:ask_holders(Rivals, ?CALL_MS),
    [{node(Pid), {also_holds, Name, Pid}} || {Name, Pid, {Pid, _Resolve}} <- Answers].

is_held_here(Name) ->
    Holder = global:whereis_name(Name),
    is_pid(Holder) andalso node(Holder) =:= node().

%% @doc It acts only on the faults that remain while the lock keeps out joins and writes. The
%% exception is a node that gets no join here, because it may hold the lock while it waits for one.
-spec repair(ordsets:ordset(fault())) -> ok.
repair(Faults) ->
    Rivals = [{Name, Pid} || {_, {also_holds, Name, Pid}} <- Faults],
    Confirm = fun(true) -> ordsets:intersection(Faults, faults(Rivals));
                 (false) ->
                      Stuck = synced_nodes() -- remora_global:known_nodes(),
                      [Fault || {Node, half_joined} = Fault <- Faults, lists:member(Node, Stuck)]
              end,
    lists:foreach(fun reconnect/1, lists:ukeysort(1, remora_global:while_locked(Confirm, ?CALL_MS))).

reconnect({Node, Why}) ->
    remora_log:own(warning, "global: ~ts and this VM ~ts; reconnecting them", [Node, describe(Why)]),
    case remora_link:disconnect(Node) of
        ok -> remora_time:await_by_clock(fun() -> net_kernel:connect_node(Node) =/= false end, ?CONNECT_MS);
        {error, not_connected} -> ok
    end.

describe(half_joined) -> "disagree on whether they have joined";
describe({also_holds, Name, _Pid}) -> io_lib:format("each have a holder of the name ~0tP", [Name, 10]).
