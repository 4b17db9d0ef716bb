%%% @doc Keeps this VM's `global' from acting on the stale reports of a node that has hung.
%%%
%%% A VM that resumes finds all its connections closed, and its `global' reports each as lost. If it
%%% reconnects meanwhile, the reports reach healthy nodes, which then disconnect each other. So a
%%% debug function in the name server marks a report about a member as already seen if its author
%%% has yet to join. The join connects the two again, and reports it if that fails. Native nodes do
%%% the same (cnode/global/partitions.hpp).
%%% @private
-module(remora_global_guard).

-export([install/1]).
%% The name server calls this one.
-export([observe/3]).

-define(SEEN_MS, 60_000).

-record(guard, {
    owner :: pid(),
    known = #{} :: map(),
    %% These nodes have not joined since they last connected.
    newcomers = [] :: [node()]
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

-spec observe(#guard{}, sys:system_event(), term()) -> #guard{} | done.
observe(#guard{owner = Owner, newcomers = Newcomers} = Guard, {noreply, ServerState}, _Name) ->
    Known = remora_global_parting:known_in(ServerState),
    IsNew = fun(Node) -> is_map_key({connection_id, Node}, Known) andalso not is_map_key(Node, Known) end,
    case is_process_alive(Owner) of
        true -> Guard#guard{known = Known, newcomers = lists:filter(IsNew, Newcomers)};
        false -> done
    end;
observe(#guard{newcomers = Newcomers} = Guard, {in, {nodeup, Node, _Info}}, _Name) ->
    Guard#guard{newcomers = [Node | Newcomers]};
observe(#guard{known = Known} = Guard, {in, {lost_connection, Author, Creation, Id, Lost}}, _Name) ->
    IsAboutMember = Lost =:= node() orelse is_map_key(Lost, Known),
    case IsAboutMember andalso lists:member(Author, Guard#guard.newcomers) of
        true -> mark_as_seen({Author, Lost}, Creation, Id);
        false -> ok
    end,
    Guard;
observe(Guard, _Event, _Name) ->
    Guard.

%% The name server deletes the row when its timer fires.
mark_as_seen(Pair, Creation, Id) ->
    Timer = erlang:start_timer(?SEEN_MS, self(), {lost_connection, Pair}),
    true = ets:insert(global_lost_connections, {Pair, {Creation, Id, Timer}}),
    ok.
