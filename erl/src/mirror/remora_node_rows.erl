%%% @doc Which nodes are up, as rows `{Node, visible | hidden}'. A node comes up when the companion
%%% connects to it. But while this VM is connected to it, only the VM's connection says when it is
%%% down, so the faults of a companion neither cause an event nor hide one.
%%%
%%% The table of services has the rest:
%%%
%%% ```
%%% {{peer, Node}}                             the companion is connected to it
%%% {{creation, Node}, Creation}               which start of it is up
%%% {{companion, Node}}                        it is up, and is some VM's companion
%%% {{companion_of, Node}, Vm}                 whose it is
%%% {{only_dials, Node}}                       other machines cannot connect to it
%%% {visible_companions, [{Node, Vm}]}         those of them that are up and visible
%%% '''
%%% @private
-module(remora_node_rows).

-export([change/2, difference/2, vm_change/1, companion_lost/0]).
-export([visible/0, type/1, is_heard/1, is_only_peer_of_vm/1]).
-export([vm_of/1, companions_of/1, without_visible_companion/0, only_dials/1]).

-define(LIVE, {remora_members, remora_services, remora_nodes}).

%% @doc Carries out a change of the companion's stream, and returns its news. `no' means that it is
%% not about nodes.
-spec change(term(), remora_services:tables()) -> [term()] | no.
%% A hidden companion reports a node again when its type changes, which can be after this VM has lost it.
change({up, Node, Type}, {_, Services, Nodes} = Tables) ->
    IsNewPeer = ets:insert_new(Services, {{peer, Node}}),
    case IsNewPeer orelse ets:member(Nodes, Node) orelse is_peer_of_vm(Node) of
        true -> up(Node, Type, Tables);
        false -> []
    end;
change({down, Node, Reason}, {_, Services, _} = Tables) ->
    true = ets:delete(Services, {peer, Node}),
    case Tables =:= ?LIVE andalso is_peer_of_vm(Node) of
        true when Reason =:= expelled ->
            gen_server:cast(remora_expulsion, {expel, Node}),
            [];
        true -> [];
        false -> down(Node, Reason, Tables)
    end;
change({restarted, Node}, Tables) ->
    down(Node, resynchronised, Tables);
change({peer, Node}, {_, Services, _}) ->
    true = ets:insert(Services, {{peer, Node}}),
    [];
change({Key, Node}, Tables) when Key =:= companion; Key =:= only_dials ->
    describe(Node, {{Key, Node}}, Tables);
change({Key, Node, Value}, Tables) when Key =:= creation; Key =:= companion_of ->
    describe(Node, {{Key, Node}, Value}, Tables);
change(_Other, _Tables) ->
    no.

%% @doc The changes that make the nodes of Old those of New.
-spec difference(New :: remora_services:tables(), Old :: remora_services:tables()) -> [term()].
difference({_, Services, New}, {_, OldServices, Old}) ->
    Creations = [{creation, Node, Now} || [Node, Now] <- ets:match(Services, {{creation, '$1'}, '$2'})],
    Restarted = [Node || {_, Node, Now} <- Creations,
                         {_, Before} <- ets:lookup(OldServices, {creation, Node}), Before =/= Now],
    [{down, Node, resynchronised} || {Node, _} <- ets:tab2list(Old), not ets:member(New, Node)]
        ++ [{restarted, Node} || Node <- Restarted]
        ++ [case ets:lookup(Old, Node) =:= [Row] andalso not lists:member(Node, Restarted) of
                true -> {peer, Node};
                false -> {up, Node, Type}
            end || {Node, Type} = Row <- ets:tab2list(New)]
        ++ Creations
        ++ [{Key, Node} || Key <- [companion, only_dials],
                           [Node] <- ets:match(Services, {{Key, '$1'}})]
        ++ [{companion_of, Node, Vm} || [Node, Vm] <- ets:match(Services, {{companion_of, '$1'}, '$2'})].

%% @doc Carries out a change of this VM's visible connections, and returns its news.
-spec vm_change({nodeup, node()} | {nodedown, node(), Reason :: atom()}) -> [term()].
vm_change({nodeup, Node}) ->
    IsKnown = ets:member(remora_services, {peer, Node}) orelse not remora_state:is_up(),
    case IsKnown andalso counts(Node) andalso not ets:member(remora_nodes, Node) of
        true -> up(Node, visible, ?LIVE);
        false -> []
    end;
vm_change({nodedown, Node, Reason}) ->
    case counts(Node) andalso ets:member(remora_nodes, Node) of
        true -> down(Node, Reason, ?LIVE);
        false -> []
    end.

-spec companion_lost() -> ok.
companion_lost() ->
    true = ets:match_delete(remora_services, {{peer, '_'}}),
    ok.

-spec visible() -> [node()].
visible() ->
    try ets:select(remora_nodes, [{{'$1', visible}, [], ['$1']}])
    catch error:badarg -> [] % remora has stopped.
    end.

-spec type(node()) -> visible | hidden | none.
type(Node) ->
    try ets:lookup_element(remora_nodes, Node, 2)
    catch error:badarg -> none
    end.

%% @doc Whether the companion reports what that node tells it.
-spec is_heard(node() | undefined) -> boolean().
is_heard(Node) -> remora_state:is_responsive() andalso ets:member(remora_services, {peer, Node}).

-spec is_only_peer_of_vm(node()) -> boolean().
is_only_peer_of_vm(Node) -> not ets:member(remora_services, {peer, Node}) andalso is_peer_of_vm(Node).

%% @doc The VM of that node, if it is a companion.
-spec vm_of(node()) -> [node()].
vm_of(Node) -> [Vm || {_, Vm} <- ets:lookup(remora_services, {companion_of, Node})].

-spec only_dials(node()) -> boolean().
only_dials(Node) -> ets:member(remora_services, {only_dials, Node}).

-spec companions_of(Vm :: node()) -> [node()].
companions_of(Vm) ->
    ets:select(remora_services, [{{{companion_of, '$1'}, '$2'}, [{'=:=', '$2', {const, Vm}}], ['$1']}]).

%% @doc The VMs whose visible companion this VM has lost so recently that it still counts as up.
-spec without_visible_companion() -> [node()].
without_visible_companion() ->
    case visible_companions(remora_services) of
        [] ->
            [];
        Pairs ->
            Connected = nodes(),
            [Vm || {Node, Vm} <- Pairs, not lists:member(Node, Connected), lists:member(Vm, Connected)]
    end.

is_peer_of_vm(Node) -> counts(Node) andalso lists:member(Node, nodes()).

%% Under `connect_all false', a VM's connections come and go, and are not the cluster. A hidden
%% companion reports them itself while it answers, and keeps a node up that it is connected to.
counts(Node) ->
    IsReported = remora_state:is_hidden() andalso remora_state:is_responsive(),
    case remora_state:incarnation() of
        {Companion, _} ->
            Node =/= Companion andalso Node =/= node() andalso not IsReported
                andalso remora_state:shares_global();
        none ->
            false
    end.

%% A process that watches nodes is told once when one can be reached or not, by whatever that is known.
up(Node, Type, {Members, _, Nodes} = Tables) ->
    IsNew = not ets:member(Nodes, Node) andalso not remora_services:is_dead(Node, Members),
    true = ets:insert(Nodes, {Node, Type}),
    ok = list_if_visible_companion(Node, Tables),
    [{node_up, Node} | [{reachable, Node} || IsNew]].

down(Node, Reason, {Members, Services, Nodes} = Tables) ->
    WasUp = ets:member(Nodes, Node) andalso not remora_services:is_dead(Node, Members),
    true = ets:delete(Nodes, Node),
    %% The companion has yet to report that it has lost a peer, which needs the name of its VM.
    Keys = case ets:member(Services, {peer, Node}) of
               true -> [creation];
               false -> [creation, companion, companion_of, only_dials]
           end,
    lists:foreach(fun(Key) -> ets:delete(Services, {Key, Node}) end, Keys),
    ok = list_if_visible_companion(Node, Tables),
    [{node_down, Node, Reason} | [{unreachable, Node, Reason} || WasUp]].

describe(Node, Row, {_, Services, _} = Tables) ->
    _ = ets:member(Services, {peer, Node}) andalso ets:insert(Services, Row),
    ok = list_if_visible_companion(Node, Tables),
    [].

list_if_visible_companion(Node, {_, Services, Nodes}) ->
    Pair = [{Node, Vm} || {_, visible} <- ets:lookup(Nodes, Node),
                          {_, Vm} <- ets:lookup(Services, {companion_of, Node})],
    Others = lists:keydelete(Node, 1, visible_companions(Services)),
    true = ets:insert(Services, {visible_companions, Pair ++ Others}),
    ok.

visible_companions(Services) ->
    case ets:lookup(Services, visible_companions) of
        [{_, Pairs}] -> Pairs;
        [] -> []
    end.
