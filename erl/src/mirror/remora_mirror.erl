%%% @doc This VM's copy of what its companion knows of the cluster: global names, members of groups, scopes, connected
%%% nodes, members and their states, leaders (the last two: remora_services). Reads go to the tables (remora_state)
%%% and ask nobody; this process keeps them, from the stream that cnode/door/mirror.hpp describes:
%%%
%%%   {remora_mirror, Ref, From, To, [Change]}
%%%
%%% From is the version that we must be at. Where it is another one, something was lost, and the stream is asked for
%%% anew. A message with another Ref is of a stream that we no longer have: a former companion's, or one from before a
%%% gap.
%%%
%%% A stream begins with all that there is. That is gathered in tables of its own, the stage, while readers go on with
%%% what they have, and then compared with the live tables: what differs is written and told to subscribers, and nothing
%%% else. So a listener hears of no change twice, and of none that a restart merely repeated:
%%%
%%%   first stream of a companion    stage; remora_server replays the intents meanwhile; live/3; swap
%%%   after a gap                    stage; swap when it is complete
%%%
%%% A new companion meets the other nodes, and hears of their members of groups, within moments: as long as this VM is
%%% connected to them, the swap waits for that, a while. What it cannot know so soon of members and leaders of the services is
%%% kept as it was (remora_services).
%%%
%%% A crash of this process: remora_server is started again after it, and begins with sync/1.
%%% @private
-module(remora_mirror).
-behaviour(gen_server).

-export([start_link/0]).
%% remora_server
-export([sync/2, live/3, reset/0]).
%% readers, in the caller
-export([await/2, is_at/1, peek/1, subscribe_group/3, subscribe_scope/2, subscribe_node/2, node_state/1,
         subscribe_feature/2]).
-export([init/1, handle_call/3, handle_info/2, handle_cast/2, terminate/2]).

-record(store, {names = remora_names :: ets:table(), groups = remora_groups :: ets:table(),
                scopes = remora_scopes :: ets:table(), nodes = remora_nodes :: ets:table(),
                members = remora_members :: ets:table(), services = remora_services :: ets:table()}).

-record(stage, {
    store :: #store{},
    synced = false :: boolean(),
    %% When it becomes what readers see: as soon as it is complete, or when remora_server asks, and has that version. The
    %% stream ends with the line: then it never has.
    swap :: at_once | asked | {at, non_neg_integer(), Line :: pid(), gen_server:from()},
    %% What is still to come before that: nodes, and that they have members in a scope.
    awaited = #{} :: #{node() | {Scope :: atom(), node()} => []}
}).

-record(state, {
    node :: node() | undefined,
    %% The stream, and how far we are in it.
    ref :: reference() | undefined,
    version = 0 :: non_neg_integer(),
    stage :: #stage{} | undefined,
    %% Whose view the live tables are, and what of it that one has not said yet.
    incarnation = none :: {node(), non_neg_integer()} | none,
    unseen = #{} :: #{remora_services:key() => []},
    unseen_until :: reference() | undefined,
    %% Whether all members have it, as was told last; of those that somebody is subscribed to.
    features = #{} :: #{binary() => boolean() | unknown},
    %% Callers that wait until the live tables are at a version.
    waiting = [] :: [{remora_intents:version(), gen_server:from()}],
    %% Of native scopes: the stream's mark, and until when more entries may come.
    mark = 0 :: non_neg_integer(),
    quiet = remora_time:deadline(0) :: remora_time:deadline()
}).

-define(LIVE, #store{}).
-define(AGAIN_MS, 1_000).
-define(UNSEEN_MS, 5_000). % members are told to a new companion within a second or two
-define(MET_MS, 2_000).     % for the other nodes to be there again
-define(SCOPES_MS, 10_000). % a million entries of native scopes are here by then
-define(QUIET_MS, 1_000).   % or more come still,
-define(SCOPES_MAX_MS, 60_000). % but not for ever

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% ---- remora_server ----------------------------------------------------------------------------------------------

%% @doc Asks the companion for its stream.
-spec sync(node(), timeout()) -> ok | {error, term()}.
sync(Node, Timeout) -> local_call({sync, Node, Timeout}, infinity).

%% @doc Returns when readers see what the companion had at that version, and lets callers reach it.
-spec live(non_neg_integer(), Line :: pid(), timeout()) -> ok | {error, term()}.
live(Version, Line, Timeout) -> local_call({live, Version, Line}, Timeout).

%% @doc The companion is gone.
-spec reset() -> ok | {error, term()}.
reset() -> local_call(reset, infinity).

local_call(Request, Timeout) ->
    try gen_server:call(?MODULE, Request, Timeout)
    catch
        exit:{timeout, {gen_server, call, _}} -> {error, timeout};
        exit:{_, {gen_server, call, _}} -> {error, not_running}
    end.

%% ---- readers ------------------------------------------------------------------------------------------------------

%% @doc Until the tables are at a version, or its companion is gone, or the time is over.
-spec await(remora_intents:version(), timeout()) -> ok.
await(Version, Timeout) ->
    case is_at(Version) of
        true -> ok;
        false ->
            _ = local_call({await, Version}, Timeout),
            ok
    end.

%% @doc False as well for a version of a former companion.
-spec is_at(remora_intents:version()) -> boolean().
is_at({Epoch, Version}) -> Epoch =:= remora_state:epoch() andalso remora_state:version() >= Version.

%% @doc What the tables have under a name, be it alive or not.
-spec peek(term()) -> {ok, pid()} | none | not_running.
peek(Name) ->
    try ets:lookup(remora_names, Name) of
        [{_, Pid}] -> {ok, Pid};
        [] -> none
    catch error:badarg -> not_running
    end.

%% @doc Members, and from there on each change.
-spec subscribe_group(atom(), term(), pid()) ->
    {ok, reference(), [pid()]} | {error, not_running | timeout | {no_scope, atom()}}.
subscribe_group(Scope, Group, Pid) -> subscribe({group, Scope, Group}, Pid).

-spec subscribe_scope(atom(), pid()) ->
    {ok, reference(), #{term() => [pid()]}} | {error, not_running | timeout | {no_scope, atom()}}.
subscribe_scope(Scope, Pid) -> subscribe({scope, Scope}, Pid).

%% @doc A node that is not connected, or dead as membership says, is told as down at once.
-spec subscribe_node(node(), pid()) -> {ok, reference()} | {error, not_running | timeout}.
subscribe_node(Node, Pid) ->
    case subscribe({node, Node}, Pid) of
        {ok, Ref, _Now} -> {ok, Ref};
        {error, _} = Error -> Error
    end.

%% @doc Do all members have it? And from there on each change of that.
-spec subscribe_feature(binary(), pid()) -> {ok, reference(), boolean()} | {error, not_running | timeout}.
subscribe_feature(Feature, Pid) -> subscribe({feature, Feature}, Pid).

%% @doc By its text: no atom is made.
-spec node_state(binary()) -> connected | not_connected | died.
node_state(Name) ->
    try
        case remora_atoms:existing(Name) of
            {ok, Node} -> state_of(Node);
            {error, _} -> not_connected
        end
    catch error:badarg -> not_connected % the tables are gone
    end.

%% No time limit: a caller that gave up would stay subscribed, and have no reference to unsubscribe with.
subscribe(Topic, Pid) -> local_call({subscribe, Topic, Pid}, infinity).

%% ---- the process ----------------------------------------------------------------------------------------------------

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(trap_exit, true), % for terminate/2
    remora_log_filter:add(),
    remora_presence:down(mirror_restarted),
    {ok, #state{features = maps:from_list([{Feature, unknown} || Feature <- remora_subscriptions:features()])}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({sync, Node, Timeout}, _From, State) ->
    {Reply, Next} = begin_stream(asked, Timeout, (clear(State))#state{node = Node}),
    {reply, Reply, Next};
handle_call({live, Version, Line}, From, #state{stage = #stage{} = Stage} = State) ->
    _ = monitor(process, Line),
    _ = erlang:send_after(?MET_MS, self(), {met, From}),
    Awaited = maps:without(maps:keys(there(Stage#stage.store)), still_connected(there(?LIVE))),
    {noreply, swap_if_ready(State#state{stage = Stage#stage{swap = {at, Version, Line, From}, awaited = Awaited}})};
handle_call({live, _Version, _Line}, _From, State) ->
    {reply, {error, not_running}, State};
handle_call(reset, _From, State) ->
    {reply, ok, clear(State)};
handle_call({await, {Epoch, _} = Version}, From, #state{waiting = Waiting} = State) ->
    case is_at(Version) orelse Epoch =/= remora_state:epoch() of
        true -> {reply, ok, State};
        false -> {noreply, State#state{waiting = [{Version, From} | Waiting]}}
    end;
handle_call({subscribe, Topic, Pid}, _From, State) ->
    Answer = subscribed(remora_state:is_up() andalso now_of(Topic), Topic, Pid),
    tell_first(Topic, Answer, Pid),
    {reply, Answer, followed(Topic, Answer, State)};
handle_call(_Other, _From, State) ->
    {reply, {error, unknown_request}, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({remora_mirror, Ref, From, To, Changes}, #state{ref = Ref, version = From} = State)
  when is_reference(Ref), is_integer(To), is_list(Changes) ->
    {noreply, received(Changes, State#state{version = To})};
handle_info({remora_mirror, Ref, From, To, _}, #state{ref = Ref, version = At} = State) when is_reference(Ref) ->
    remora_log:own(notice, "the mirror is at version ~p, and the companion's next change is from ~p to ~p: "
                   "it is asked for all of it again", [At, From, To]),
    {noreply, again(State)};
handle_info({again, Ref}, #state{ref = Ref} = State) ->
    {noreply, again(State)};
handle_info({'DOWN', _, process, Line, _}, #state{stage = #stage{swap = {at, _, Line, _}}} = State) ->
    {noreply, clear(State)};
handle_info({met, From}, #state{stage = #stage{swap = {at, _, _, From}} = Stage} = State) ->
    {noreply, swap_if_ready(State#state{stage = Stage#stage{awaited = #{}}})};
handle_info({scopes_unseen, Mark, Deadline}, #state{mark = Mark, quiet = Quiet} = State) ->
    case {remora_state:is_up(), remora_time:left(Quiet) =:= 0 orelse remora_time:left(Deadline) =:= 0} of
        {true, true} -> tell(remora_scopes:sweep(Mark));
        {true, false} -> sweep_scopes(?QUIET_MS, Mark, Deadline);
        {false, _} -> ok % the next companion says them all again
    end,
    {noreply, State};
handle_info({unseen, Ref}, #state{unseen_until = Ref, unseen = Unseen} = State) ->
    Told = write(remora_services:unseen_is_over(maps:keys(Unseen), tables(?LIVE)), ?LIVE) ++ greatest(),
    {noreply, tell(Told, State#state{unseen = #{}, unseen_until = undefined})};
handle_info(_Other, State) -> % a former stream's message, or a late answer
    {noreply, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, State) ->
    remora_log_filter:remove(),
    remora_state:lost(), % who ends us, or the next of us, knows why
    _ = try clear(State)
        catch error:badarg -> ok % the supervisor was killed, and the tables are gone with it
        end,
    ok.

%% ---- the stream -----------------------------------------------------------------------------------------------------

begin_stream(Swap, Timeout, #state{node = Node} = State) ->
    case remora_door:call_node(Node, remora_door:mirror(), Timeout) of
        {ok, {ok, Ref}} when is_reference(Ref) ->
            {ok, State#state{ref = Ref, version = 0, stage = #stage{store = new_store(), swap = Swap},
                             mark = remora_scopes:begin_stream()}};
        {ok, Other} -> {{error, {unexpected, Other}}, State};
        {error, _} = Error -> {Error, State}
    end.

%% After a gap. A companion that does not answer is asked again later; when it is gone, remora_server says so.
again(#state{ref = Ref, node = Node, stage = Stage} = State) ->
    Timeout = remora_state:call_timeout(),
    _ = remora_door:call_node(Node, remora_door:demirror(Ref), Timeout),
    Swap = case Stage of
               #stage{swap = Before} -> Before;
               undefined -> at_once
           end,
    case begin_stream(Swap, Timeout, drop_stage(State)) of
        {ok, Next} -> Next;
        {{error, _}, Next} ->
            Waiting = make_ref(),
            _ = erlang:send_after(?AGAIN_MS, self(), {again, Waiting}),
            Next#state{ref = Waiting, version = 0, stage = #stage{store = new_store(), swap = Swap}}
    end.

%% No stream, and nobody waits for its versions. What the companion itself led or held is over.
clear(#state{node = Node, stage = Stage, waiting = Waiting} = State) ->
    Node =/= undefined andalso tell(write(remora_services:gone(atom_to_binary(Node), tables(?LIVE)), ?LIVE)),
    [gen_server:reply(From, ok) || {_, From} <- Waiting],
    case Stage of
        #stage{swap = {at, _, _, From}} -> gen_server:reply(From, {error, not_running});
        _ -> ok
    end,
    (drop_stage(State))#state{ref = undefined, version = 0, waiting = []}.

drop_stage(#state{stage = #stage{store = Store}} = State) ->
    delete_store(Store),
    State#state{stage = undefined};
drop_stage(State) ->
    State.

received([First | _] = Changes, State) ->
    case remora_scopes:is_said_again(First) of
        true -> received_now(Changes, State#state{quiet = remora_time:deadline(?QUIET_MS)});
        false -> received_now(Changes, State)
    end;
received([], State) ->
    received_now([], State).

received_now(Changes, #state{stage = undefined, version = Version, unseen = Unseen} = State) when map_size(Unseen) =:= 0 ->
    Told = write(Changes, ?LIVE),
    remora_state:set_version(Version),
    forget_taken(Told, Version),
    answer_waiting(tell(Told, State));
received_now(Changes, #state{stage = undefined, version = Version, unseen = Unseen} = State) ->
    Left = maps:without(lists:flatmap(fun remora_services:seen/1, Changes), Unseen),
    %% Its greatest name is not yet that of all.
    Told = write([Change || Change <- Changes, element(1, tuple(Change)) =/= member_leader], ?LIVE),
    remora_state:set_version(Version),
    forget_taken(Told, Version),
    answer_waiting(tell(Told ++ lists:append([greatest() || map_size(Left) =:= 0]), State#state{unseen = Left}));
received_now(Changes, #state{stage = #stage{store = Store, synced = Synced, awaited = Awaited} = Stage} = State) ->
    Told = write(Changes, Store),
    tell(lists:filter(fun is_in_no_stage/1, Told)),
    swap_if_ready(State#state{stage = Stage#stage{synced = Synced orelse lists:member(synced, Changes),
                                                  awaited = lists:foldl(fun met/2, Awaited, Told)}}).

%% Nodes, and in which scopes they have members.
there(#store{nodes = Nodes, groups = Groups}) ->
    Members = ets:foldl(fun({{Scope, _}, Pids}, All) -> lists:foldl(fun(Pid, Acc) -> Acc#{{Scope, node(Pid)} => []} end, All, Pids) end,
                        #{}, Groups),
    ets:foldl(fun({Node, _}, All) -> All#{Node => []} end, Members, Nodes).

still_connected(There) ->
    Connected = maps:from_keys(nodes(connected), []),
    maps:filter(fun({_, Node}, _) -> is_map_key(Node, Connected);
                   (Node, _) -> is_map_key(Node, Connected)
                end, There).

met(_, Awaited) when map_size(Awaited) =:= 0 -> Awaited;
met({node_up, Node}, Awaited) -> maps:remove(Node, Awaited);
met({join, Scope, _, Pids}, Awaited) -> maps:without([{Scope, node(Pid)} || Pid <- Pids], Awaited);
met(_, Awaited) -> Awaited.

%% Another node may have unregistered a name of ours, or given it to another process: the next companion is not to be told of it.
forget_taken(Told, Version) ->
    case [element(2, News) || News <- Told, lists:member(element(1, News), [registered, unregistered])] of
        [] -> ok;
        Names -> gen_server:cast(remora_intents, {holders, {remora_state:epoch(), Version}, [{Name, peek(Name)} || Name <- Names]})
    end.

is_in_no_stage({membership, {event, _, _, _}}) -> true;
is_in_no_stage({native, _, _, _}) -> true;
is_in_no_stage(_) -> false.

swap_if_ready(#state{stage = #stage{synced = true, swap = at_once}} = State) ->
    swap(State, fun() -> ok end);
swap_if_ready(#state{stage = #stage{synced = true, swap = {at, Wanted, _, From}, awaited = Awaited}, version = Version} = State)
  when Version >= Wanted, map_size(Awaited) =:= 0 ->
    Next = swap(State, fun remora_presence:up/0),
    gen_server:reply(From, ok),
    Next;
swap_if_ready(State) ->
    State.

%% Who hears of a change may read: Up comes before that.
swap(#state{stage = #stage{store = Store}, version = Version, incarnation = Before, unseen = Unseen, mark = Mark} = State, Up) ->
    Now = remora_state:incarnation(),
    Own = case Now of
              Before -> same;
              {Node, _} -> atom_to_binary(Node)
          end,
    {Services, Kept} = remora_services:difference(tables(Store), tables(?LIVE), Own, maps:keys(Unseen)),
    Told = write(difference(Store, ?LIVE) ++ Services, ?LIVE),
    remora_state:set_version(Version),
    Up(),
    sweep_scopes(?SCOPES_MS, Mark, remora_time:deadline(?SCOPES_MAX_MS)),
    answer_waiting(drop_stage(keep_unseen(Kept, Own, tell(Told, State#state{incarnation = Now})))).

sweep_scopes(In, Mark, Deadline) ->
    _ = erlang:send_after(In, self(), {scopes_unseen, Mark, Deadline}),
    ok.

keep_unseen(Kept, same, State) -> State#state{unseen = maps:from_list([{Key, []} || Key <- Kept])};
keep_unseen(Kept, _New, State) ->
    Until = make_ref(),
    _ = erlang:send_after(?UNSEEN_MS, self(), {unseen, Until}),
    (keep_unseen(Kept, same, State))#state{unseen_until = Until}.

%% When it is known whose all of them are.
greatest() ->
    case remora_services:greatest(remora_members) of
        none -> [];
        Node -> write([{member_leader, Node}], ?LIVE)
    end.

tuple(Change) when is_tuple(Change), tuple_size(Change) > 0 -> Change;
tuple(Change) -> {Change}.

answer_waiting(#state{waiting = []} = State) -> State;
answer_waiting(#state{waiting = Waiting} = State) ->
    {Here, Later} = lists:partition(fun({Version, _}) -> is_at(Version) end, Waiting),
    [gen_server:reply(From, ok) || {_, From} <- Here],
    State#state{waiting = Later}.

%% ---- stores ---------------------------------------------------------------------------------------------------------

new_store() ->
    New = fun(Name) -> ets:new(Name, [set, private]) end,
    #store{names = New(staged_names), groups = New(staged_groups), scopes = New(staged_scopes),
           nodes = New(staged_nodes), members = New(staged_members), services = New(staged_services)}.

delete_store(#store{names = N, groups = G, scopes = S, nodes = O, members = M, services = E}) ->
    lists:foreach(fun ets:delete/1, [N, G, S, O, M, E]).

tables(#store{members = Members, services = Services, nodes = Nodes}) -> {Members, Services, Nodes}.

%% Carries changes out; what came of them, for listeners, in their order. Members are gathered for each group, so that
%% a list of many is written once for a message.
write(Changes, Store) ->
    {Told, Members} = lists:foldl(fun(Change, Acc) -> change(Change, Store, Acc) end, {[], #{}}, Changes),
    write_members(Members, Store) ++ lists:reverse(Told).

change({name, Name, Pid}, #store{names = T}, {Told, Members}) when is_pid(Pid) ->
    true = ets:insert(T, {Name, Pid}),
    {[{registered, Name, Pid} | Told], Members};
change({unname, Name}, #store{names = T}, {Told, Members}) ->
    true = ets:delete(T, Name),
    {[{unregistered, Name} | Told], Members};
change({join, Scope, Group, Pids}, _, {Told, Members}) -> {Told, gather(join, {Scope, Group}, Pids, Members)};
change({leave, Scope, Group, Pids}, _, {Told, Members}) -> {Told, gather(leave, {Scope, Group}, Pids, Members)};
change({scope, Scope}, #store{scopes = T}, Acc) ->
    true = ets:insert(T, {Scope}),
    Acc;
change({unscope, Scope}, #store{scopes = T} = Store, {Told, Members}) ->
    Before = write_members(Members, Store),
    true = ets:delete(T, Scope),
    Gone = [{leave, Scope, Group, Pids} || {Group, Pids} <- groups_of(Scope, Store)],
    {lists:reverse(Before ++ write(Gone, Store), Told), #{}};
%% A process that watches nodes is told when one can be reached or not, by whatever it is known: once.
change({up, Node, Type}, #store{nodes = T, members = M}, {Told, Members}) ->
    New = not ets:member(T, Node) andalso not remora_services:is_dead(Node, M),
    true = ets:insert(T, {Node, Type}),
    {[{reachable, Node} || New] ++ [{node_up, Node} | Told], Members};
change({down, Node, Reason}, #store{nodes = T, members = M, services = S}, {Told, Members}) ->
    Known = ets:member(T, Node) andalso not remora_services:is_dead(Node, M),
    true = ets:delete(T, Node),
    true = ets:delete(S, {companion, Node}),
    {[{unreachable, Node, Reason} || Known] ++ [{node_down, Node, Reason} | Told], Members};
change({companion, Node}, #store{nodes = T, services = S}, Acc) ->
    _ = ets:member(T, Node) andalso ets:insert(S, {{companion, Node}}),
    Acc;
change(Other, Store, {Told, Members} = Acc) ->
    case remora_scopes:change(Other) of % these have no stage
        no ->
            case remora_services:change(Other, tables(Store)) of
                no -> Acc; % synced, or what a newer companion says
                News -> {lists:reverse(News, Told), Members}
            end;
        News -> {lists:reverse(News, Told), Members}
    end.

gather(What, Key, Pids, Members) ->
    case Members of
        #{Key := [{What, There} | Rest]} -> Members#{Key := [{What, Pids ++ There} | Rest]};
        #{Key := Before} -> Members#{Key := [{What, Pids} | Before]};
        #{} -> Members#{Key => [{What, Pids}]}
    end.

write_members(Members, #store{groups = T}) ->
    maps:fold(fun({Scope, Group} = Key, Reversed, Told) ->
                  Changes = lists:reverse(Reversed),
                  case lists:foldl(fun members/2, members_of(Key, T), Changes) of
                      [] -> true = ets:delete(T, Key);
                      Now -> true = ets:insert(T, {Key, Now})
                  end,
                  [{What, Scope, Group, Pids} || {What, Pids} <- Changes] ++ Told
              end, [], Members).

members({join, Pids}, All) -> Pids ++ All;
members({leave, [Pid]}, All) -> lists:delete(Pid, All);
members({leave, Pids}, All) -> All -- Pids.

members_of(Key, Table) ->
    case ets:lookup(Table, Key) of
        [{_, Pids}] -> Pids;
        [] -> []
    end.

groups_of(Scope, #store{groups = T}) ->
    ets:select(T, [{{{'$1', '$2'}, '$3'}, [{'=:=', '$1', {const, Scope}}], [{{'$2', '$3'}}]}]).

%% The changes that make Old what New is.
difference(#store{} = New, #store{} = Old) ->
    other_scopes(New, Old) ++ other_names(New, Old) ++ other_members(New, Old) ++ other_nodes(New, Old).

other_scopes(#store{scopes = New}, #store{scopes = Old}) ->
    [{unscope, S} || {S} <- ets:tab2list(Old), not ets:member(New, S)]
        ++ [{scope, S} || {S} <- ets:tab2list(New), not ets:member(Old, S)].

other_names(#store{names = New}, #store{names = Old}) ->
    [{unname, Name} || {Name, _} <- ets:tab2list(Old), not ets:member(New, Name)]
        ++ [{name, Name, Pid} || {Name, Pid} = Row <- ets:tab2list(New), ets:lookup(Old, Name) =/= [Row]].

other_members(#store{scopes = Scopes, groups = New}, #store{groups = Old}) ->
    Gone = [{leave, Scope, Group, Pids -- members_of(Key, New)}
            || {{Scope, Group} = Key, Pids} <- ets:tab2list(Old), ets:member(Scopes, Scope)],
    Come = [{join, Scope, Group, Pids -- members_of(Key, Old)} || {{Scope, Group} = Key, Pids} <- ets:tab2list(New)],
    [Change || {_, _, _, [_ | _]} = Change <- Gone ++ Come].

other_nodes(#store{nodes = New, services = Services}, #store{nodes = Old}) ->
    [{down, Node, resynchronised} || {Node, _} <- ets:tab2list(Old), not ets:member(New, Node)]
        ++ [{up, Node, Type} || {Node, Type} <- ets:tab2list(New), not ets:member(Old, Node)]
        ++ [{companion, Node} || [Node] <- ets:match(Services, {{companion, '$1'}})].

%% ---- listeners ------------------------------------------------------------------------------------------------------

subscribed(false, _Topic, _Pid) -> {error, not_running};
subscribed({error, _} = Error, _Topic, _Pid) -> Error;
subscribed({ok, Now}, Topic, Pid) ->
    case remora_subscriptions:subscribe(Topic, Pid) of
        {ok, Ref} -> {ok, Ref, Now};
        {error, _} = Error -> Error
    end.

now_of({group, Scope, Group}) -> in_scope(Scope, fun() -> members_of({Scope, Group}, remora_groups) end);
now_of({scope, Scope}) -> in_scope(Scope, fun() -> maps:from_list(groups_of(Scope, ?LIVE)) end);
now_of({node, Node}) -> {ok, state_of(Node)};
now_of({feature, Feature}) -> {ok, remora_services:all_have(Feature, tables(?LIVE))}.

%% By the process that tells the next change, too: so it comes first.
tell_first({node, Node}, {ok, Ref, Now}, Pid) when Now =/= connected ->
    Pid ! {remora_node, Ref, {down, Node, Now}},
    ok;
tell_first(_, _, _) -> ok.

followed({feature, Feature}, {ok, _, Now}, #state{features = All} = State) -> State#state{features = All#{Feature => Now}};
followed(_, _, State) -> State.

state_of(Node) ->
    case {ets:member(remora_nodes, Node), remora_services:is_dead(Node, remora_members)} of
        {true, false} -> connected;
        {true, true} -> died;
        {false, _} -> not_connected
    end.

in_scope(Scope, Now) ->
    case ets:member(remora_scopes, Scope) of
        true -> {ok, Now()};
        false -> {error, {no_scope, Scope}}
    end.

tell(Told, State) ->
    tell(Told),
    case map_size(State#state.features) > 0 andalso lists:any(fun is_of_nodes/1, Told) of
        true -> tell_features(State);
        false -> State
    end.

is_of_nodes(News) -> lists:member(element(1, News), [membership, node_up, node_down]).

%% Of those in which somebody is still interested.
tell_features(#state{features = Before} = State) ->
    Now = maps:from_list([{Feature, remora_services:all_have(Feature, tables(?LIVE))}
                          || Feature <- maps:keys(Before), remora_subscriptions:is_any({feature, Feature})]),
    [to([{feature, Feature}], remora_membership, {all_have, Feature, Has})
     || {Feature, Has} <- maps:to_list(Now), Has =/= maps:get(Feature, Before)],
    State#state{features = Now}.

tell(Told) ->
    case remora_subscriptions:is_none() of
        true -> ok;
        false -> lists:foreach(fun tell_one/1, Told)
    end.

tell_one({registered, Name, _} = Event) -> to([names, {name, Name}], remora_registry, Event);
tell_one({unregistered, Name} = Event) -> to([names, {name, Name}], remora_registry, Event);
tell_one({join, Scope, Group, Pids}) -> to([{scope, Scope}, {group, Scope, Group}], remora_groups, {join, Group, Pids});
tell_one({leave, Scope, Group, Pids}) -> to([{scope, Scope}, {group, Scope, Group}], remora_groups, {leave, Group, Pids});
tell_one({node_up, _}) -> ok; % Listeners hear whether it can be reached, which also depends on membership.
tell_one({node_down, _, _}) -> ok;
tell_one({reachable, Node}) ->
    remora_subscriptions:event({node_up, Node}),
    to([nodes, {node, Node}], remora_node, {up, Node});
tell_one({unreachable, Node, Reason}) ->
    remora_subscriptions:event({node_down, Node, Reason}),
    to([nodes, {node, Node}], remora_node, {down, Node, Reason});
tell_one({native, Scope, {_, Key} = Of, Event}) ->
    to([{native, Scope}, {native, Scope, Of}], remora_scope, Event),
    remora_subscriptions:tell_of_key(Scope, Key, remora_scope, Event);
tell_one({membership, Event}) -> to([members], remora_membership, Event);
tell_one({election, Event}) -> to([leader], remora_election, Event);
tell_one({named, Name, Event}) -> to([{leader, Name}], remora_election, Event).

to(Topics, Tag, Event) -> remora_subscriptions:tell(Topics, Tag, Event).
