%%% @doc Repairs a global name about which this VM's visible companion and the holder's VM disagree.
%%%
%%% Companions compare names only with each other, and keep what any of them has. So they can all
%%% keep a name whose unregister one of them missed, or all lack one that the VMs have. The holder's
%%% VM decides. No other process loses the name by a repair.
%%% @private
-module(remora_companion_names).

-export([repair/1]).

-define(CALL_MS, 2_000).

%% @doc It takes the cluster's lock for each name that needs it, and gives up if a node hangs.
-spec repair([{Name :: term(), pid()}]) -> ok.
repair([]) ->
    ok;
repair([{Name, Pid} | Rest]) ->
    Repair = fun(Locked) ->
                     Members = remora_global:not_lost(Locked),
                     carry_out(needed_change(Name, Pid, Members), Pid, Members)
             end,
    IsNeeded = needed_change(Name, Pid, [node() | remora_global:known_nodes()]) =/= none,
    case IsNeeded andalso remora_global:while_all_locked(Repair) of
        {error, {timeout, _Node}} -> ok;
        _ -> repair(Rest)
    end.

needed_change(Name, Pid, Members) ->
    Companion = remora_state:companion(),
    AreMembers = lists:member(Companion, Members) andalso lists:member(node(Pid), Members),
    case AreMembers andalso {holders(Name, [Companion]), on_own_node(Name, Pid)} of
        {[{_, undefined}], {registered, Resolve}} -> {register, Name, Pid, Resolve};
        {[{_, Pid}], absent} -> restore_or_remove(Name, Pid);
        _ -> none
    end.

on_own_node(Name, Pid) ->
    case remora_erpc:call(node(Pid), ets, lookup, [global_names, Name], ?CALL_MS) of
        {ok, [Row]} when element(2, Row) =:= Pid -> {registered, element(3, Row)};
        {ok, _} -> absent;
        {error, _} -> unknown
    end.

%% A VM's `global' can miss a registration that its own companion has granted.
restore_or_remove(Name, Pid) ->
    case remora_erpc:call(node(Pid), remora_rows, global_name, [Name], ?CALL_MS) of
        {ok, {ok, Pid, Policy}} ->
            Write = remora_name_writes:new({register_name, Name, Pid, Policy}),
            case remora_name_writes:to_vm(Write) of
                {ok, Change} -> Change;
                {error, badarg} -> none % The policy is one of a later release.
            end;
        {ok, _} -> {unregister, Name};
        {error, {undef, _}} -> {unregister, Name}; % The node does not have remora.
        {error, _} -> none
    end.

carry_out(none, _Pid, _Nodes) ->
    ok;
carry_out({unregister, Name} = Change, Pid, Nodes) ->
    send(Change, [Node || {Node, Holder} <- holders(Name, Nodes), Holder =:= Pid],
         "global had kept the name ~0tP on ~0tp, although the holder's own node does not have it");
carry_out({register, Name, Pid, _Resolve} = Change, Pid, Nodes) ->
    send(Change, [Node || {Node, undefined} <- holders(Name, Nodes)],
         "global had lost the name ~0tP on ~0tp, and has it again").

send(_Change, [], _Format) ->
    ok;
send(Change, Nodes, Format) ->
    _ = gen_server:multi_call(Nodes, global_name_server, Change),
    remora_log:own(notice, Format, [element(2, Change), 10, Nodes]).

%% A node that does not answer is left out.
holders(Name, Nodes) ->
    Answers = remora_erpc:multicall(Nodes, global, whereis_name, [Name], ?CALL_MS),
    [{Node, Holder} || {Node, {ok, Holder}} <- lists:zip(Nodes, Answers)].
