%%% @doc Answers the questions of remora_join_core, from this VM, its companion and other nodes.
%%% @private
-module(remora_join_queries).

-export([answer/2, own_names/0]).

-define(ASK_MS, 500).
-define(VIEW_MS, 1_000).
-define(DIALS_MS, 5_000).
%% A native node answers only the first two.
-define(CLOCK, [{erlang, system_info, [start_time]}, {erlang, monotonic_time, []},
                {erlang, time_offset, []}]).

-spec answer(remora_join_core:question(), AwaitReplica :: fun((timeout()) -> boolean())) -> term().
answer(dials, _AwaitReplica) ->
    case remora_door:call(remora_door:discovery(awaited), ?DIALS_MS) of
        {ok, {ok, Dials}} ->
            {length(Dials), [Socket || {app, Name} <- Dials, Socket <- unanswered_socket(Name)]};
        _ ->
            unknown
    end;
answer({peers, MayHaveOutsiders}, AwaitReplica) ->
    Round = first_round(AwaitReplica),
    Unjoined = unjoined(?ASK_MS),
    {Round, Unjoined -- outsiders([Node || MayHaveOutsiders, Node <- Unjoined])};
answer({is_taken, _From, Names, Ms}, _AwaitReplica) ->
    Nodes = remora_global:connected(unjoined(Ms)),
    Answers = remora_erpc:multicall(Nodes, global, registered_names, [], Ms),
    Names -- lists:append([Theirs || {ok, Theirs} <- Answers]) =/= Names;
answer(joins, _AwaitReplica) ->
    Nodes = nodes(),
    case remora_state:shares_global() andalso remora_global:view(?VIEW_MS) of
        {ok, #{joined := Joined, pending := Pending}} ->
            Members = Joined -- [remora_state:dialled_companion()],
            #{joined => Joined, pending => Pending, has_members => Members =/= []};
        {error, timeout} -> % All joins wait for a name server that is blocked.
            #{joined => [], pending => Nodes, has_members => false};
        _ ->
            #{joined => Nodes, pending => [], has_members => false}
    end;
answer({standing, Node}, _AwaitReplica) ->
    Questions = [{remora_state, early_names, []}, {remora_state, is_running, []} | ?CLOCK],
    Calls = [{On, Question} || On <- remora_global:connected([Node]), Question <- Questions],
    case remora_erpc:call_all(Calls, infinity) of
        [{ok, joined} | _] ->
            settled;
        %% A companion is as new as its VM, however long it has run.
        [_, IsRunning, {ok, Start}, {ok, Now}, {ok, _OffsetOfVm}] when IsRunning =/= {ok, true} ->
            {without_remora, erlang:convert_time_unit(Now - Start, native, millisecond)};
        _ ->
            unknown
    end;
answer({conflicts, Cause, #{node := Node} = Comparison}, _AwaitReplica) ->
    Conflicts = conflicts(own_names(), Comparison),
    _ = [close_if_hidden(Node) || Cause =/= join],
    Conflicts.

%% ---- Discovery's first round --------------------------------------------------------------------

%% The replica must list the nodes that the round has connected.
first_round(AwaitReplica) ->
    IsStopped = lists:member(remora_state:discovery(), [paused, shut_down]),
    IsOver = case remora_state:first_round() of
                 none -> true;
                 running -> IsStopped;
                 over -> AwaitReplica(?ASK_MS)
             end,
    case IsOver of
        true -> round_is_over;
        false -> round_goes_on
    end.

unanswered_socket(NodeName) ->
    try
        {ok, Handshake} = net_kernel:node_info(binary_to_existing_atom(NodeName), owner),
        {links, Links} = process_info(Handshake, links),
        [Socket] = lists:filter(fun erlang:is_port/1, Links),
        [Socket || lists:member(connecting, maps:get(states, inet:info(Socket))),
                   is_first_request(Socket)]
    catch error:_ -> [] % The attempt has ended, has yet to open a socket, or uses another carrier.
    end.

%% A host whose epmd has answered is not silent. Only the connection to epmd has no packet header.
is_first_request(Socket) ->
    inet:getopts(Socket, [packet]) =:= {ok, [{packet, 0}]}
        orelse erl_epmd:listen_port_please("", "") =/= {ok, 0}.

%% ---- The peers that have not joined -------------------------------------------------------------

%% The names of a VM that takes no part in `global' are only in its companion's table.
unjoined(Ms) ->
    Companion = remora_state:companion(),
    OfCompanion = [Node || remora_state:mode() =:= visible, Node <- remora_node_rows:visible()],
    case remora_state:shares_global() of
        true -> unknown_to(node(), lists:usort(nodes() ++ OfCompanion) -- [node(), Companion], Ms);
        false -> unknown_to(Companion, OfCompanion -- [node()], Ms)
    end.

unknown_to(Member, Nodes, _Ms) when Member =:= undefined; Nodes =:= [] ->
    Nodes;
unknown_to(Member, Nodes, Ms) ->
    Nodes -- lists:append([Known || {ok, Known} <- remora_global:known_on([Member], Ms)]).

%% The name server of a node that takes no part in this VM's `global' answers, but neither knows
%% this VM nor has begun to join it. Its request to join would come before its answer, so the joins
%% are read again afterwards. The companion applies the same rule to its own peers
%% (cnode/hosts/names_sync.hpp).
outsiders(Unjoined) ->
    OfVm = [Node || remora_state:shares_global(), Node <- remora_global:connected(Unjoined)],
    Asked = not_joining(OfVm),
    Answers = lists:zip(Asked, remora_global:known_on(Asked, ?ASK_MS)),
    not_joining([Node || {Node, Answer} <- Answers, lacks_this_vm(Answer)])
        ++ outsiders_of_companion(Unjoined -- OfVm).

lacks_this_vm({ok, Known}) when is_list(Known) -> not lists:member(node(), Known);
lacks_this_vm({error, {raised, exit, {noproc, _}}}) -> true;
lacks_this_vm(_NoAnswer) -> false.

not_joining(Nodes) ->
    case Nodes =/= [] andalso remora_global:view(?ASK_MS) of
        {ok, #{pending := Pending}} -> Nodes -- Pending;
        _ -> []
    end.

outsiders_of_companion(Nodes) ->
    case Nodes =/= [] andalso remora_door:call(remora_door:global_outsiders(), ?ASK_MS) of
        {ok, Outsiders} when is_list(Outsiders) -> Nodes -- (Nodes -- Outsiders);
        _ -> []
    end.

%% ---- Conflicts ----------------------------------------------------------------------------------

%% @doc The store may have forgotten a name already, because the companion has reported its new
%% holder. So they are read from `global', where those of remora have one of its policies. The
%% default of global:register_name/2 is a local function.
-spec own_names() -> [remora_join_core:own_name()].
own_names() ->
    [{Name, Pid, Function}
     || {Name, Pid, Resolve} <- remora_global:rows([node()], all), is_function(Resolve),
        #{type := external, module := Module, name := Function}
            <- [maps:from_list(erlang:fun_info(Resolve))],
        Module =:= global orelse Module =:= remora_policy].

%% The calls have no timeout, because the core decides how long a join waits. None of them needs a
%% name server, which may itself be waiting for such an answer.
conflicts([], _Comparison) ->
    [];
conflicts(OwnNames, #{node := Node, relay := Relay, members := Members}) ->
    case ask(Node, Relay, [{global, registered_names, []}]) of
        [{ok, Names}] when is_list(Names) ->
            Theirs = maps:from_keys(Names, []),
            Shared = [Own || {Name, _, _} = Own <- OwnNames, is_map_key(Name, Theirs)],
            Rivals = [{Own, Holder} || {Own, Holder} <- holders_on(Node, Relay, Shared),
                                       is_pid(Holder), node(Holder) =/= node()],
            describe(Rivals, hd(remora_global:connected([Node]) ++ [Relay]), Members);
        [{error, {nodedown, _}}] ->
            silent;
        _ ->
            []
    end.

describe(Rivals, Relay, Members) ->
    Hosts = lists:usort([node(Holder) || {_, Holder} <- Rivals]),
    Ranks = maps:from_list([{Host, rank(Host, Relay)} || Host <- [node() | Hosts]]),
    Contested = [Own || {Own, _} <- Rivals],
    Copies = [{Own, Member} || Member <- remora_global:connected(Members),
                               {{_, Pid, _} = Own, Pid} <- holders_on(Member, none, Contested)],
    CopiesOf = maps:groups_from_list(fun({Own, _}) -> Own end, fun({_, On}) -> On end, Copies),
    [#{own => Own, holder => Holder, copies => maps:get(Own, CopiesOf, []),
       ours => map_get(node(), Ranks), theirs => map_get(node(Holder), Ranks)}
     || {Own, Holder} <- Rivals].

%% A native node takes one name at a time.
holders_on(_Node, _Relay, []) ->
    [];
holders_on(Node, Relay, OwnNames) ->
    Names = [Name || {Name, _, _} <- OwnNames],
    case ask(Node, Relay, [{lists, map, [fun global:whereis_name/1, Names]}]) of
        [{ok, Holders}] ->
            lists:zip(OwnNames, Holders);
        _ ->
            Answers = ask(Node, Relay, [{global, whereis_name, [Name]} || Name <- Names]),
            [{Own, Holder} || {Own, {ok, Holder}} <- lists:zip(OwnNames, Answers)]
    end.

%% A native node never gives way, so it need not arrive at the same number.
rank(Node, Relay) ->
    case ask(Node, Relay, [{remora_state, early_names, []} | ?CLOCK]) of
        [{ok, {since, _} = Since} | _] ->
            Since;
        [_, {ok, Start}, _, {ok, Offset}] ->
            {started, erlang:convert_time_unit(Start + Offset, native, millisecond)};
        [_, _, _, {error, {nodedown, _}}] ->
            silent;
        [_, {ok, Start}, {ok, Now}, _] ->
            Uptime = erlang:convert_time_unit(Now - Start, nanosecond, millisecond),
            {started, os:system_time(millisecond) - Uptime};
        _ ->
            clockless
    end.

%% A node may accept no connections, so one that is not connected is asked through a relay that is.
%% A native node relays nothing.
ask(Node, Relay, Calls) ->
    IsConnected = lists:member(Node, [node() | nodes(connected)]),
    Relayed = [{On, {rpc, call, [Node, Module, Function, Args]}}
               || not IsConnected, On <- remora_global:connected([Relay]),
                  {Module, Function, Args} <- Calls],
    case remora_erpc:call_all(Relayed, infinity) of
        [{ok, _} | _] = Answers -> [unwrap(Answer, Node) || Answer <- Answers];
        _ -> remora_erpc:call_all([{Node, Call} || Call <- Calls], infinity)
    end.

unwrap({ok, {badrpc, nodedown}}, Node) -> {error, {nodedown, Node}};
unwrap({ok, {badrpc, Reason}}, _Node) -> {error, Reason};
unwrap(Answer, _Node) -> Answer.

%% Another VM's companion may have restarted as a hidden node, and nothing else would close the
%% connection to it.
close_if_hidden(Node) ->
    case remora_state:incarnation() of
        {Node, _} -> false;
        _ -> lists:member(Node, nodes(hidden)) andalso remora_link:disconnect(Node)
    end.
