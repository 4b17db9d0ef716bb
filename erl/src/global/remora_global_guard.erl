%%% @doc Keeps this VM's `global' from disconnecting healthy nodes for two kinds of report. A debug
%%% function in the name server marks them as already seen. Native nodes follow the same rules
%%% (cnode/global/partitions.hpp).
%%%
%%% A VM that resumes finds all its connections closed, and its `global' reports each as lost, also
%%% after it has reconnected. So a report about a member is stale if its author has yet to join. The
%%% join connects the two again, and reports it if that fails.
%%%
%%% A node that a VM admits may be unable to reach its companion, and reports that after each join.
%%% So a companion stays for as long as its VM is a member, unless the report is that VM's.
%%%
%%% The same debug function serves remora_global_recall, remora_global_haste and remora_global_livelock.
%%% It also notes each loss for remora_global, which must know of it before its next write.
%%% @private
-module(remora_global_guard).

-export([install/1, set_companion/1]).
%% The name server calls this one.
-export([observe/3]).

-define(SEEN_MS, 60_000).
-define(DOUBT_MS, 10_000). % The nodes have usually joined again by then, and compared their names.

-record(guard, {
    owner :: pid(),
    known = #{} :: map(),
    %% These nodes have not joined since they last connected.
    newcomers = [] :: [node()],
    haste = remora_global_haste:new() :: remora_global_haste:haste(),
    cancels = remora_global_livelock:new() :: remora_global_livelock:cancels()
}).

%% @doc The guard removes itself once Owner has exited. Installing it twice changes nothing.
-spec install(Owner :: pid()) -> ok.
install(Owner) ->
    Function = {{?MODULE, Owner}, fun ?MODULE:observe/3, #guard{owner = Owner}},
    %% The name server may be blocked, and still carries out a request that has timed out.
    try remora_otp:is_known() andalso sys:install(global_name_server, Function, 0) of
        _ -> ok
    catch exit:_ -> ok
    end.

%% @doc It is called before this VM connects to its companion, because a report can follow at once.
-spec set_companion(node()) -> ok.
set_companion(Node) -> persistent_term:put(?MODULE, Node).

-spec observe(#guard{}, sys:system_event(), term()) -> #guard{} | done.
observe(#guard{owner = Owner, haste = Before} = Guard, Event, _Name) ->
    Haste = remora_global_haste:observe(Event, companion(), Before),
    case element(1, Event) =/= noreply orelse is_process_alive(Owner) of
        true ->
            Cancels = remora_global_livelock:observe(Event, Guard#guard.known, Guard#guard.cancels),
            handle(Event, Guard#guard{haste = Haste, cancels = Cancels});
        false ->
            _ = remora_global_haste:stop(Haste),
            done
    end.

companion() -> persistent_term:get(?MODULE, none).

handle({noreply, ServerState}, #guard{newcomers = Newcomers} = Guard) ->
    Known = remora_global_parting:known_in(ServerState),
    IsNew = fun(Node) -> is_map_key({connection_id, Node}, Known) andalso not is_map_key(Node, Known) end,
    Guard#guard{known = Known, newcomers = lists:filter(IsNew, Newcomers)};
handle({in, {nodeup, Node, _Info}}, #guard{newcomers = Newcomers} = Guard) ->
    ok = remora_global_recall:connected(Node),
    Guard#guard{newcomers = [Node | Newcomers]};
handle({in, {nodedown, _Node, _Info}}, Guard) ->
    ok = note_loss(),
    Guard;
handle({in, {lost_connection, Author, Creation, Id, Lost}}, #guard{known = Known} = Guard) ->
    ok = note_loss(),
    IsAboutMember = Lost =:= node() orelse is_map_key(Lost, Known),
    IsStale = IsAboutMember andalso lists:member(Author, Guard#guard.newcomers),
    IsOwnCompanion = Lost =:= companion(),
    _ = IsOwnCompanion andalso erlang:send({remora_store, node()}, {unheard, Author}),
    case IsStale orelse IsOwnCompanion orelse is_spared(Lost, Author, Known) of
        true -> mark_as_seen({Author, Lost}, Creation, Id);
        false -> ok
    end,
    Guard;
handle({in, {'$gen_call', _From, Request}}, #guard{known = Known} = Guard) ->
    ok = remora_global_recall:before_request(Request, Known),
    Guard;
%% Two nodes that drop each other at the same time both ignore this request. Their connection would
%% stay, and with it rows that no write reaches.
handle({in, {remove_connection, Node}}, #guard{known = Known} = Guard)
  when is_map_key({removing, Node}, Known), not is_map_key(Node, Known),
       not is_map_key({pending, Node}, Known) ->
    Connection = {Node, #{connection_id => maps:get({connection_id, Node}, Known, none)}},
    _ = spawn(fun() -> close_if_current(Connection) end),
    Guard;
handle(_Event, Guard) ->
    Guard.

note_loss() -> remora_state:set_names_in_doubt_until(remora_time:deadline(?DOUBT_MS)).

close_if_current({Node, _Id} = Connection) ->
    case lists:member(Connection, nodes(visible, #{connection_id => true})) of
        true -> erlang:disconnect_node(Node);
        false -> false
    end.

%% A companion that has just started may not have said yet whose it is. If a visitor has instead lost
%% a VM, that VM's own report removes the visitor, so no partitions overlap.
is_spared(Node, Author, Known) ->
    try
        case remora_node_rows:vm_of(Node) of
            [Vm] -> Vm =/= Author andalso is_map_key(Vm, Known);
            [] -> Node =/= node() andalso is_visitor(Author) andalso not is_visitor(Node)
        end
    catch error:badarg -> false % remora is starting or stopping.
    end.

%% It has reported this VM's companion, which has never been connected to it.
is_visitor(Node) ->
    lists:member(Node, remora_unheard:nodes()) andalso not ets:member(remora_nodes, Node).

%% The name server deletes the row when its timer fires.
mark_as_seen(Pair, Creation, Id) ->
    Timer = erlang:start_timer(?SEEN_MS, self(), {lost_connection, Pair}),
    true = ets:insert(global_lost_connections, {Pair, {Creation, Id, Timer}}),
    ok.
