%%% @doc Finds out, for each visible node that this VM is connected to, which remora node stands for it: its hidden companion, the
%%% node itself if it is native, or none. It runs in remora_gateway, and the gateways of two VMs tell each other.
%%% @private
-module(remora_peers).

-export([start/2, handle/2, identified/1, unidentified/1]).
%% This one is spawned.
-export([look/1]).

-export_type([peers/0]).

-type peer() :: {node(), Creation :: non_neg_integer(), Remora :: node() | none}.
-type report() :: {peer, peer()} | {lost, node(), Reason :: atom()}.
-type knowledge() :: {asked, reference()}                  % Its gateway answers, or this monitor says that there is none.
                   | {looking, reference()}                % A process asks the node itself.
                   | {gateway, reference(), pid(), peer()}
                   | {no_gateway, peer()}.
-record(peers, {name :: atom(), companion :: node(), known = #{} :: #{node() => knowledge()}}).
-opaque peers() :: #peers{}.

%% @doc The caller is registered as Name, and passes the messages that it does not know to handle/2.
-spec start(Name :: atom(), Companion :: node()) -> peers().
start(Name, Companion) ->
    ok = net_kernel:monitor_nodes(true, [nodedown_reason]),
    lists:foldl(fun ask/2, #peers{name = Name, companion = Companion}, nodes()).

-spec identified(peers()) -> [peer()].
identified(#peers{known = Known}) -> [Peer || Knowledge <- maps:values(Known), {ok, Peer} <- [peer_of(Knowledge)]].

-spec unidentified(peers()) -> [node()].
unidentified(#peers{known = Known}) -> [Node || {Node, Knowledge} <- maps:to_list(Known), peer_of(Knowledge) =:= error].

peer_of({gateway, _, _, Peer}) -> {ok, Peer};
peer_of({no_gateway, Peer}) -> {ok, Peer};
peer_of(_) -> error.

-spec handle(term(), peers()) -> {[report()], peers()}.
handle({nodeup, Node, _}, #peers{known = Known} = Peers) when not is_map_key(Node, Known) -> {[], ask(Node, Peers)};
handle({nodedown, Node, Info}, #peers{known = Known} = Peers) when is_map_key(Node, Known) ->
    forget(maps:get(Node, Known)),
    {[{lost, Node, remora_link:down_reason(Info)}], Peers#peers{known = maps:remove(Node, Known)}};
handle({?MODULE, Gateway, Creation, Companion}, #peers{known = Known} = Peers) when is_map_key(node(Gateway), Known) ->
    Node = node(Gateway),
    case maps:get(Node, Known) of
        {gateway, _, Gateway, _} -> {[], Peers};
        Before ->
            element(1, Before) =:= asked orelse greet(Gateway, Peers),
            forget(Before),
            identify({gateway, watch(Node, Gateway), Gateway, {Node, Creation, Companion}}, Peers)
    end;
handle({{?MODULE, Node}, Ref, process, _, Reason}, #peers{known = Known} = Peers) when Reason =/= noconnection ->
    case {Known, Reason} of
        {#{Node := {asked, Ref}}, _} -> {[], Peers#peers{known = Known#{Node := {looking, look_up(Node)}}}};
        {#{Node := {gateway, Ref, _, {_, Creation, _}}}, _} -> identify({no_gateway, {Node, Creation, none}}, Peers);
        {#{Node := {looking, Ref}}, {found, Peer}} -> identify({no_gateway, Peer}, Peers);
        _ -> {[], Peers}
    end;
handle(_Other, Peers) -> {[], Peers}.

identify(Knowledge, #peers{known = Known} = Peers) ->
    {ok, {Node, _, _} = Peer} = peer_of(Knowledge),
    {[{peer, Peer}], Peers#peers{known = Known#{Node := Knowledge}}}.

ask(Node, #peers{name = Name, known = Known} = Peers) ->
    Ref = watch(Node, {Name, Node}),
    greet({Name, Node}, Peers),
    Peers#peers{known = Known#{Node => {asked, Ref}}}.

greet(To, #peers{companion = Companion}) ->
    _ = erlang:send(To, {?MODULE, self(), erlang:system_info(creation), Companion}, [noconnect]),
    true.

%% A monitor would dial a node that has gone meanwhile. Its nodedown is on its way then.
watch(Node, Process) ->
    case lists:member(Node, nodes()) of
        true -> monitor(process, Process, [{tag, {?MODULE, Node}}]);
        false -> make_ref()
    end.

forget({no_gateway, _}) -> true;
forget(Knowledge) -> demonitor(element(2, Knowledge), [flush]).

%% It takes as long as the node hangs, and ends with the connection.
look_up(Node) ->
    {_, Ref} = spawn_opt(?MODULE, look, [Node], [{monitor, [{tag, {?MODULE, Node}}]}]),
    Ref.

-spec look(node()) -> no_return().
look(Node) ->
    lists:member(Node, nodes()) orelse exit(noconnection),
    Info = fun(Key) ->
               try {ok, erpc:call(Node, erlang, system_info, [Key], infinity)}
               catch error:{erpc, noconnection} -> exit(noconnection);
                     _:_ -> unknown
               end
           end,
    exit(case {Info(creation), Info(system_architecture)} of
             {{ok, Creation}, {ok, "native"}} -> {found, {Node, Creation, Node}};
             {{ok, Creation}, _} when is_integer(Creation) -> {found, {Node, Creation, none}};
             _ -> {found, {Node, 0, none}}
         end).
