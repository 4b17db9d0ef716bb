%%% @doc Starts and stops the process trees of a shard's entities without blocking. The shard passes
%%% its messages to handle/2, and gets the events of its keys back.
%%%
%%% A parent for each entity would halve how many fit the process limit, so they share a pool of
%%% {@link remora_parent}s. A parent runs one start at a time, and ends with its last child. Once a
%%% start function has opened something, its parent takes no more children, so that this is closed.
%%% @private
-module(remora_entity_children).

-export([new/3, start/3, stop/2, cancel_starts/2, handle/2, count/2]).
-export_type([children/0]).

-include("remora_entity.hrl").

-type result() :: {[{Key :: term(), remora_entity_key:event() | {exited, term()}}], children()}.

-define(START_MS, 30_000).
-define(CHILDREN_MAX, 100). % Each start looks at all links of its parent.
-define(STARTS_MIN, 8).

-record(parent, {
    children = 0 :: non_neg_integer(),
    %% With `stillborn' the process has exited at once, and only the parent knows why.
    %% A `suspended' parent is stuck in a start, and has children that its death would end.
    state :: free | {starting, Key :: term(), Timer :: reference()}
           | {stillborn, Key :: term(), {pid(), Opened :: [term()]}}
           | {retired, Child :: pid() | none, Opened :: [term()]} | suspended
}).
%% These processes have to exit before the key gets the event.
-record(ending, {
    tree = #{} :: #{pid() => []},
    event = ended :: remora_entity_key:event(),
    timer = none :: reference() | none
}).
-record(children, {
    kind :: #kind{},
    shard :: remora_entity_kind:shard(),
    token :: integer(),
    parents = #{} :: #{pid() => #parent{}},
    available = #{} :: #{pid() => []},
    starts = 0 :: non_neg_integer(),
    waiting = queue:new() :: queue:queue({Key :: term(), remora_entity_key:start()}),
    endings = #{} :: #{Key :: term() => #ending{}}
}).
-opaque children() :: #children{}.

-spec new(remora_entity_kind:shard(), Token :: integer(), #kind{}) -> children().
new(Shard, Token, Kind) -> #children{kind = Kind, shard = Shard, token = Token}.

-spec count(starting | stopping, children()) -> non_neg_integer().
count(starting, #children{starts = Starts}) -> Starts;
count(stopping, #children{endings = Endings}) -> map_size(Endings).

-spec handle(Message :: term(), children()) -> result() | other.
handle({remora_parent, Parent, Event}, #children{parents = Parents} = Children) ->
    case Parents of
        #{Parent := #parent{state = State}} -> from_parent(Event, Parent, State, Children);
        #{} -> from_parent(Event, Parent, suspended, Children)
    end;
handle({timeout, Timer, {start, Parent}}, #children{parents = Parents} = Children) ->
    case Parents of
        #{Parent := #parent{state = {starting, _, Timer}}} -> cancel_start(Parent, timeout, Children);
        #{} -> {[], Children}
    end;
handle({timeout, Timer, {shutdown, Key}}, #children{endings = Endings} = Children) ->
    case Endings of
        #{Key := #ending{timer = Timer, tree = Tree}} ->
            {[], Killed} = await(Key, remora_tree:kill(maps:keys(Tree)), ended, Children),
            {[{Key, killed}], Killed};
        #{} ->
            {[], Children}
    end;
handle({{entity, Key, Parent}, _, process, Pid, Reason}, Children) ->
    exited(Key, Pid, Parent, Reason, Children);
handle({{tree, Key}, _, process, Pid, _}, Children) ->
    await(Key, [], ended, forget(Key, Pid, Children));
handle({parent, _, process, Parent, Reason}, #children{parents = Parents} = Children) ->
    case Parents of
        #{Parent := #parent{state = {Busy, _, _}}} when Busy =:= starting; Busy =:= stillborn ->
            cancel_start(Parent, Reason, Children);
        #{Parent := Record} -> {[], store(Parent, Record#parent{state = suspended}, Children)};
        #{} -> {[], Children}
    end;
handle(_Other, _Children) ->
    other.

%% ---- Starting ----------------------------------------------------------------------------------

%% @doc Every concurrent start leaves a parent behind, so their number is limited. A start that an
%% entity waits for is exempt, because that entity may be one of those that are starting.
-spec start(Key :: term(), remora_entity_key:start(), children()) -> result().
start(Key, #{is_awaited := true} = How, Children) ->
    start_now(Key, How, Children);
start(Key, How, #children{waiting = Waiting} = Children) ->
    start_waiting({[], Children#children{waiting = queue:in({Key, How}, Waiting)}}).

start_waiting({Events, #children{kind = #kind{options = #{shards := Shards}}} = Children}) ->
    Max = max(?STARTS_MIN, parents_max() div Shards),
    case Children#children.starts < Max andalso queue:out(Children#children.waiting) of
        {{value, {Key, How}}, Waiting} ->
            {More, Started} = start_now(Key, How, Children#children{waiting = Waiting}),
            start_waiting({More ++ Events, Started});
        _ ->
            {Events, Children}
    end.

%% A key that restarts for its queue takes the place of its last process.
start_now(Key, How, #children{kind = Kind, token = Token, starts = Starts} = Children) ->
    case map_get(is_restart, How) orelse has_room(Kind) of
        true ->
            {Parent, Record} = find_parent(Children),
            remora_parent:start(Parent, fun() -> remora_entity_process:start(Key, Token, Kind) end),
            State = {starting, Key, erlang:start_timer(?START_MS, self(), {start, Parent})},
            {[], store(Parent, Record#parent{state = State}, Children#children{starts = Starts + 1})};
        false ->
            {[{Key, too_many_entities}], Children}
    end.

%% Entities leave a tenth of the VM's processes, and their parents may take half of that.
has_room(Kind) ->
    Excess = erlang:system_info(process_count) - erlang:system_info(process_limit) div 10 * 9,
    Excess < 0 orelse Excess < min(parents_max(), remora_entity_kind:total(parents, Kind)).

parents_max() -> erlang:system_info(process_limit) div 20.

find_parent(#children{parents = Parents, available = Available, kind = Kind} = Children) ->
    case not creates_tables(Kind) andalso maps:next(maps:iterator(Available)) of
        {Parent, _, _} ->
            {Parent, maps:get(Parent, Parents)};
        _ ->
            Parent = remora_parent:spawn(),
            _ = enrol(Parent, parent, Children),
            remora_entity_kind:add(parents, Children#children.shard, 1, Kind),
            {Parent, #parent{state = free}}
    end.

creates_tables(Kind) -> remora_entity_kind:get(start_creates_tables, Kind, false).

enrol(Pid, Role, #children{kind = Kind, shard = Shard}) ->
    true = ets:insert(Kind#kind.processes, {Pid, Shard, Role}),
    monitor(process, Pid, [{tag, Role}]).

from_parent({started, {ok, Pid, Info}, Opened}, Parent, {starting, Key, _}, Children) ->
    #children{kind = #kind{options = #{decode := Decode}} = Kind} = Children,
    Monitor = enrol(Pid, {entity, Key, Parent}, Children),
    Process = remora_entity_mailbox:identify(Pid, Info, Decode),
    case is_process_alive(Pid) of
        true ->
            {Key, Adopted} = end_start(Parent, 1, after_start(Pid, Opened, Kind), Children),
            start_waiting({[{Key, {started, Process}}], Adopted});
        false ->
            true = demonitor(Monitor, [flush]),
            true = ets:delete(Kind#kind.processes, Pid),
            Record = maps:get(Parent, Children#children.parents),
            {[], store(Parent, Record#parent{state = {stillborn, Key, {Pid, Opened}}}, Children)}
    end;
from_parent({started, Failure, Opened}, Parent, {starting, _, _}, Children) ->
    Reason = case Failure of {error, Why} -> Why; ignore -> ignore end,
    start_failed(Parent, Reason, Opened, Children);
from_parent({started, {ok, Pid, _}, _}, _Parent, _Cancelled, Children) ->
    _ = remora_tree:kill([Pid]),
    {[], Children};
from_parent({exited, Pid, Reason}, Parent, {stillborn, _, {Pid, Opened}}, Children) ->
    start_failed(Parent, Reason, Opened, Children);
%% Whatever else the start function has linked, such as a connection, takes the entity with it.
from_parent({exited, Pid, Reason}, Parent, {retired, Child, Opened}, Children)
  when is_pid(Child), Reason =/= normal ->
    lists:member(Pid, Opened) andalso remora_parent:signal(Parent, Child, Reason),
    {[], Children};
from_parent(_Event, _Parent, _State, Children) ->
    {[], Children}.

after_start(Child, Opened, Kind) ->
    IsOpen = fun(One) -> not is_pid(One) orelse node(One) =/= node() orelse is_process_alive(One) end,
    case lists:any(IsOpen, Opened) orelse creates_tables(Kind) of
        true -> {retired, Child, Opened};
        false -> free
    end.

end_start(Parent, Added, State, #children{parents = Parents, starts = Starts} = Children) ->
    #{Parent := #parent{state = {_, Key, MaybeTimer}, children = Count}} = Parents,
    cancel_timer(MaybeTimer),
    Record = #parent{state = State, children = Count + Added},
    {Key, store(Parent, Record, Children#children{starts = Starts - 1})}.

start_failed(Parent, Reason, Opened, #children{kind = Kind} = Children) ->
    {Spawned, Others} = lists:partition(fun(One) -> remora_tree:is_child(One, Parent) end, Opened),
    undo_start(Parent, Reason, Spawned, after_start(none, Others, Kind), Children).

undo_start(Parent, Reason, Spawned, State, Before) ->
    Killed = remora_tree:kill(Spawned),
    {Key, Ended} = end_start(Parent, 0, State, Before),
    {Dismissed, Children} = dismiss_if_childless(Parent, Ended),
    start_waiting(await(Key, Dismissed ++ Killed, {start_failed, Reason}, Children)).

cancel_start(Parent, Reason, #children{kind = #kind{processes = Processes}} = Children) ->
    remora_entity_reaper:suspend(Parent),
    Spawned = [Pid || Pid <- remora_tree:children(Parent), not ets:member(Processes, Pid)],
    undo_start(Parent, Reason, Spawned, suspended, Children).

-spec cancel_starts(fun((Key :: term()) -> boolean()), children()) -> result().
cancel_starts(IsCancelled, #children{parents = Parents, waiting = Waiting} = Children) ->
    Cancel = fun(Parent, {Events, Before}) ->
                     {More, After} = cancel_start(Parent, shutdown, Before),
                     {More ++ Events, After}
             end,
    {Unstarted, Rest} = lists:partition(fun({Key, _}) -> IsCancelled(Key) end, queue:to_list(Waiting)),
    lists:foldl(Cancel,
                {[{Key, {start_failed, shutdown}} || {Key, _} <- Unstarted],
                 Children#children{waiting = queue:from_list(Rest)}},
                [Parent || {Parent, #parent{state = {starting, Key, _}}} <- maps:to_list(Parents),
                           IsCancelled(Key)]).

store(Parent, Record, #children{parents = Parents, available = Available} = Children) ->
    IsAvailable = Record#parent.state =:= free andalso Record#parent.children < ?CHILDREN_MAX,
    Children#children{parents = Parents#{Parent => Record},
                      available = case IsAvailable of
                                      true -> Available#{Parent => []};
                                      false -> maps:remove(Parent, Available)
                                  end}.

dismiss_if_childless(Parent, #children{parents = Parents, kind = Kind} = Children) ->
    case maps:get(Parent, Parents) of
        #parent{children = 0, state = State} when is_atom(State); element(1, State) =:= retired ->
            _ = case State of
                    suspended -> exit(Parent, kill);
                    _ -> remora_parent:finish(Parent)
                end,
            remora_entity_kind:add(parents, Children#children.shard, -1, Kind),
            {[Parent], Children#children{parents = maps:remove(Parent, Parents),
                                         available = maps:remove(Parent, Children#children.available)}};
        #parent{} ->
            {[], Children}
    end.

%% ---- Stopping ----------------------------------------------------------------------------------

%% @doc Shuts the entity down as a supervisor would, unless it is stopping already. Its key gets
%% `ended' when all that it has started and linked has exited too.
-spec stop(remora_entity_mailbox:process(), children()) -> children().
stop({Pid, _}, #children{kind = Kind, parents = Parents, endings = Endings} = Children) ->
    case ets:lookup(Kind#kind.processes, Pid) of
        [{_, _, {entity, Key, Parent}}] when not is_map_key(Key, Endings) ->
            Root = Children#children{endings = Endings#{Key => #ending{tree = #{Pid => []}}}},
            {[], Stopping} = await(Key, remora_tree:below([Pid]), ended, Root),
            shut_down(Pid, Parent, (maps:get(Parent, Parents))#parent.state),
            Stopping;
        _ ->
            Children
    end.

%% A parent cannot act during the start of another key. A process that traps exits obeys no other,
%% so it gets the message that its parent's signal would have become.
shut_down(Pid, Parent, State) when State =:= suspended; element(1, State) =:= starting ->
    _ = process_info(Pid, trap_exit) =:= {trap_exit, true} orelse exit(Pid, shutdown),
    Pid ! {'EXIT', Parent, shutdown},
    ok;
shut_down(Pid, Parent, _State) ->
    remora_parent:signal(Parent, Pid, shutdown).

exited(Key, Pid, Parent, Reason, Before) ->
    #children{parents = #{Parent := Record}, endings = Endings} = Without = forget(Key, Pid, Before),
    #parent{children = Count, state = State} = Record,
    Opened = [One || {retired, Child, All} <- [State], Child =:= Pid, One <- All,
                     is_port(One) orelse remora_tree:is_child(One, Parent)
                         orelse (is_pid(One) andalso remora_parent:is_file(One))],
    Helpers = remora_tree:below(lists:filter(fun erlang:is_pid/1, Opened)),
    lists:foreach(fun(One) -> remora_parent:signal(Parent, One, shutdown) end,
                  [One || Count > 1, One <- Opened]),
    remora_tree:shut_down_rest(maps:keys((maps:get(Key, Endings, #ending{}))#ending.tree)),
    {Dismissed, Released} =
        dismiss_if_childless(Parent, store(Parent, Record#parent{children = Count - 1}, Without)),
    {Events, Children} = await(Key, Dismissed ++ Helpers, ended, Released),
    {[{Key, {exited, Reason}} | Events], Children}.

%% Adds processes to the key's ending, and completes that if none is left.
await(Key, Pids, Event, #children{endings = Endings, kind = Kind, shard = Shard} = Children) ->
    #ending{tree = Known, timer = Timer} = Ending = maps:get(Key, Endings, #ending{event = Event}),
    New = [Pid || Pid <- lists:usort(Pids), not is_map_key(Pid, Known)],
    true = ets:insert(Kind#kind.processes, [{Pid, Shard, ending} || Pid <- New]),
    lists:foreach(fun(Pid) -> monitor(process, Pid, [{tag, {tree, Key}}]) end, New),
    case maps:merge(Known, maps:from_keys(New, [])) of
        Tree when map_size(Tree) =:= 0 ->
            cancel_timer(Timer),
            {[{Key, Ending#ending.event}], Children#children{endings = maps:remove(Key, Endings)}};
        Tree ->
            Awaited = Ending#ending{tree = Tree, timer = shutdown_timer(Timer, Key, Kind)},
            {[], Children#children{endings = Endings#{Key => Awaited}}}
    end.

forget(Key, Pid, #children{endings = Endings, kind = Kind} = Children) ->
    true = ets:delete(Kind#kind.processes, Pid),
    case Endings of
        #{Key := #ending{tree = Tree} = Ending} ->
            Children#children{endings = Endings#{Key := Ending#ending{tree = maps:remove(Pid, Tree)}}};
        #{} ->
            Children
    end.

shutdown_timer(none, Key, #kind{options = #{shutdown := Ms}}) when Ms =/= infinity ->
    erlang:start_timer(Ms, self(), {shutdown, Key});
shutdown_timer(Timer, _Key, _Kind) ->
    Timer.

cancel_timer(Timer) when is_reference(Timer) ->
    ok = erlang:cancel_timer(Timer, [{async, true}, {info, false}]);
cancel_timer(_None) ->
    ok.
