%%% @doc Keeps this VM's `global' from acting on the stale reports of a node that has hung.
%%%
%%% A VM that resumes finds all its connections closed, and its `global' reports each as lost. If it
%%% reconnects meanwhile, the reports reach healthy nodes, which then disconnect each other. So a
%%% debug function in the name server marks a report as already seen if its author is connected but
%%% has not begun to join. Native nodes have the same rule (cnode/global/partitions.hpp).
%%% @private
-module(remora_global_guard).

-export([install/1]).
%% The name server calls this one.
-export([observe/3]).

-define(SEEN_MS, 60_000).
-define(LAST_CHECKED_RELEASE, 29). % A row of the wrong shape would crash `global', and the VM.

-type state() :: {Owner :: pid(), Known :: map()}.

%% @doc The guard removes itself once Owner has exited.
-spec install(Owner :: pid()) -> ok.
install(Owner) ->
    install(Owner, list_to_integer(erlang:system_info(otp_release))).

install(Owner, Release) when Release =< ?LAST_CHECKED_RELEASE ->
    Function = {{?MODULE, Owner}, fun ?MODULE:observe/3, {Owner, #{}}},
    %% The name server may be blocked, and still carries out a request that has timed out.
    try sys:install(global_name_server, Function, 0)
    catch exit:_ -> ok
    end;
install(_Owner, _Release) ->
    ok.

-spec observe(state(), sys:system_event(), term()) -> state() | done.
observe({Owner, _Known}, {noreply, ServerState}, _Name) ->
    case is_process_alive(Owner) of
        true -> {Owner, remora_link:known_in(ServerState)};
        false -> done
    end;
observe({_Owner, Known} = State, {in, {lost_connection, Author, Creation, Id, Lost}}, _Name) ->
    case has_yet_to_join(Author, Known) of
        true -> mark_as_seen({Author, Lost}, Creation, Id);
        false -> ok
    end,
    State;
observe(State, _Event, _Name) ->
    State.

%% The report of a node that is being removed counts, so that all drop both ends of a broken link.
has_yet_to_join(Node, Known) ->
    is_map_key({connection_id, Node}, Known)
        andalso maps:with([Node, {pending, Node}, {removing, Node}], Known) =:= #{}.

%% The name server deletes the row when its timer fires.
mark_as_seen(Pair, Creation, Id) ->
    Timer = erlang:start_timer(?SEEN_MS, self(), {lost_connection, Pair}),
    true = ets:insert(global_lost_connections, {Pair, {Creation, Id, Timer}}),
    ok.
