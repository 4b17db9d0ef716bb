%% A chat. Each room is an entity that broadcasts a line to its group in a native scope, and then
%% confirms it. Each VM has a resident and a watcher for every room, and a stream of newcomers.
%% Plain OTP has no entities, and so no rooms.
-module(survival_rooms).
-behaviour(gen_server).

-export([children/0, start/0, view/0]).
-export([start_scope/0, start_link/2, init/1, handle_call/3, handle_cast/2]).

-define(SCOPE, chat).
%% These keys fall into different shards, so every host has a room.
-define(ROOMS, [1, 2, 3, 10]).
-define(SPEAK_MS, 500).
-define(NEWCOMER_MS, 250).
-define(STAY_MS, 500).
-define(CALL_MS, 30_000).

%% The rooms start with the VM, so they can move here before it has met all the others.
children() ->
    Options = #{shards => length(?ROOMS), mailbox => queue},
    [#{id => ?SCOPE, start => {?MODULE, start_scope, []}},
     remora_entity:child_spec(rooms, {?MODULE, start_link, []}, Options)].

start_scope() ->
    ok = remora_scope:start(?SCOPE),
    ignore.

%% Returns once every room runs.
start() ->
    [chaos_tables:until_ok(fun() -> remora_entity:whereis(rooms, Room) end) || Room <- rooms()],
    persistent_term:put(?MODULE, [start_watcher(Room) || Room <- rooms()]),
    lists:foreach(fun start_resident/1, rooms()),
    _ = [comparison_load:every(?NEWCOMER_MS, 0, fun start_newcomer/1) || rooms() =/= []],
    ok.

rooms() ->
    case chaos_app:setting(mode) of
        plain -> [];
        _ -> ?ROOMS
    end.

view() -> lists:map(fun list_of/1, persistent_term:get(?MODULE)).

%% ---- A room --------------------------------------------------------------------------------------

start_link(Room, _Token) -> gen_server:start_link(?MODULE, Room, []).

init(Room) -> {ok, Room}.

%% The verdict needs the node, and the number of members helps to explain a loss.
handle_call({say, Id}, _From, Room) ->
    {ok, Count} = remora_scope:broadcast(?SCOPE, Room, {line, Id}),
    {reply, {node(), Count}, Room}.

handle_cast(_Request, Room) -> {noreply, Room}.

%% ---- Members -------------------------------------------------------------------------------------

start_resident(Room) ->
    Resident = spawn(fun() -> enter(Room), listen(Room) end),
    comparison_load:every(?SPEAK_MS, 0, fun(_) -> Resident ! speak end).

start_newcomer(Turn) ->
    Room = lists:nth(1 + Turn rem length(?ROOMS), ?ROOMS),
    spawn(fun() ->
              enter(Room),
              erlang:send_after(?STAY_MS, self(), leave),
              listen(Room)
          end).

%% The join is inside the record, because writing one takes longer than the join's replication.
enter(Room) ->
    record_line(Room, fun(Id) -> join(Room, new), say(Room, Id) end),
    join(Room, known).

join(Room, Metadata) ->
    ok = chaos_tables:until_ok(fun() -> remora_scope:join(?SCOPE, Room, self(), Metadata) end).

say(Room, Id) -> remora_entity:call(rooms, Room, {say, Id}, ?CALL_MS).

record_line(Room, Say) -> comparison_load:recorded(say, #{room => Room}, Say).

%% A member that has left goes on listening, because lines for it may still be on their way.
listen(Room) ->
    receive
        {line, Id} ->
            chaos_log:history(heard_line, #{id => Id});
        speak ->
            [record_line(Room, fun(Id) -> say(Room, Id) end) || comparison_load:is_running()];
        leave ->
            chaos_log:history(leaving, #{}),
            remora_scope:leave(?SCOPE, Room, self())
    end,
    listen(Room).

%% ---- Who is online -------------------------------------------------------------------------------

start_watcher(Room) ->
    spawn(fun() ->
              {ok, _Ref, Members} = remora_scope:watch(?SCOPE, Room),
              watch(Room, maps:from_list(Members))
          end).

list_of(Watcher) ->
    Watcher ! {list, self()},
    receive {Watcher, List} -> List end.

watch(Room, Online) ->
    receive
        {remora_scope, _Ref, Event} ->
            watch(Room, apply_event(Event, Online));
        {list, Caller} ->
            {ok, Local} = remora_scope:local_members(?SCOPE, Room),
            Caller ! {self(), #{room => Room, watched => maps:to_list(Online), local => Local}},
            watch(Room, Online)
    end.

apply_event({joined, Pid, Metadata}, Online) when not is_map_key(Pid, Online) ->
    Online#{Pid => Metadata};
apply_event({updated, Pid, Metadata, Previous}, Online) when map_get(Pid, Online) =:= Previous ->
    Online#{Pid := Metadata};
apply_event({left, Pid, Metadata}, Online) when map_get(Pid, Online) =:= Metadata ->
    maps:remove(Pid, Online);
apply_event(Event, Online) ->
    chaos_log:history(unfit_event, #{event => Event}),
    Online.
