%%% @doc Starts, drains and stops the processes of entities. These functions block, so a shard runs each in a helper process.
%%%
%%% The helper that calls the start function is the entity's parent. It exits once the shard has linked to the entity, because a
%%% parent for each entity would double their memory. A slow start therefore delays no other key.
%%% @private
-module(remora_entity_process).

-export([mark_descendants/0, is_in_entity/0, start/5, adopt/2, is_starting/3, drain/2, stop/2]).

-include("remora_entity.hrl").

-define(MARK, remora_entity).

%% @doc proc_lib passes the mark on to every process below the caller. The caller's parent stays first, as OTP expects.
-spec mark_descendants() -> ok.
mark_descendants() ->
    _ = put('$ancestors', [hd(get('$ancestors')), ?MARK]),
    ok.

-spec is_in_entity() -> boolean().
is_in_entity() ->
    Ancestors = get('$ancestors'),
    is_list(Ancestors) andalso lists:member(?MARK, Ancestors).

%% ---- Starting ---------------------------------------------------------------------------------------------------------

%% @doc The shard's server, which is linked, gets `{started, Starter, Pid, Info}' and calls {@link adopt/2}. Otherwise the caller
%% exits with `{shutdown, Reason}'.
-spec start(Key :: term(), Token :: integer(), remora_entity_kind:shard(), Server :: pid(), #kind{}) -> no_return().
start(Key, Token, Shard, Server, #kind{id = Id, processes = Processes, options = #{start := Start}} = Kind) ->
    true = ets:insert(Processes, {self(), Shard, Key}),
    _ = process_flag(trap_exit, true),
    _ = put(?MODULE, {Id, Key}),
    case call_start(Start, Key, Token) of
        {ok, Pid, Info} ->
            true = link(Pid),
            Server ! {started, self(), Pid, Info},
            receive
                {adopted, Server} -> outlive_links(Pid);
                {'EXIT', Server, Reason} -> give_up(Reason)
            end;
        {error, Reason} ->
            remora_log:own(error, "the entity ~0tP of ~ts failed to start: ~0tP",
                           [Key, 20, remora_entity_kind:name(Kind), Reason, 50]),
            give_up(Reason)
    end.

call_start(Start, Key, Token) ->
    try Start(Key, Token) of
        {ok, Pid} when is_pid(Pid), node(Pid) =:= node() -> {ok, Pid, none};
        {ok, Pid, Info} when is_pid(Pid), node(Pid) =:= node() -> {ok, Pid, Info};
        {error, _} = Error -> Error;
        ignore -> {error, ignore};
        Other -> {error, {bad_return_value, Other}}
    catch Class:Reason:Stack -> {error, {Class, Reason, Stack}}
    end.

-spec give_up(term()) -> no_return().
give_up(Reason) ->
    remora_entity_reaper:await([Pid || Pid <- tl(remora_tree:below([self()])), exit(Pid, kill)]),
    exit({shutdown, Reason}).

%% Whatever else the start function has linked, such as a connection, lives and dies with the entity.
-spec outlive_links(pid()) -> no_return().
outlive_links(Pid) ->
    case process_info(self(), links) of
        {links, [Pid]} ->
            true = unlink(Pid),
            exit(normal);
        _ ->
            receive
                {'EXIT', Pid, _} -> exit(shutdown);
                {'EXIT', _Other, Reason} when Reason =/= normal -> exit(Reason);
                _ -> outlive_links(Pid)
            end
    end.

-spec adopt(Starter :: pid(), pid()) -> ok.
adopt(Starter, Pid) ->
    true = link(Pid),
    true = unlink(Starter),
    Starter ! {adopted, self()},
    ok.

%% @doc Whether the process is running the start function of that key.
-spec is_starting(pid(), remora_entity_kind:id(), Key :: term()) -> boolean().
is_starting(Pid, Id, Key) when Pid =:= self() -> get(?MODULE) =:= {Id, Key};
is_starting(Pid, Id, Key) ->
    case node(Pid) =:= node() andalso process_info(Pid, dictionary) of
        {dictionary, Entries} -> lists:member({?MODULE, {Id, Key}}, Entries);
        _ -> false
    end.

%% ---- Stopping ---------------------------------------------------------------------------------------------------------

%% @doc Returns when they have handled their mailboxes. It gives up on one that spends longer than `Patience' on a message.
%% OTP behaviours and Gleam actors answer the system message `resume' in its turn, and it has no effect on them.
-spec drain([pid()], Patience :: timeout()) -> ok.
drain(Pids, Patience) ->
    Ask = fun(Pid) ->
                  Monitor = monitor(process, Pid),
                  Pid ! {system, {self(), Monitor}, resume},
                  {Monitor, Pid}
          end,
    await_progress(maps:from_list(lists:map(Ask, Pids)), #{}, min(Patience, 100), Patience).

await_progress(Asked, _Backlogs, _Wait, _Patience) when map_size(Asked) =:= 0 -> ok;
await_progress(Asked, Before, Wait, Patience) ->
    Left = await_all(Asked, remora_time:deadline(Wait)),
    Backlogs = maps:filter(fun(Monitor, Backlog) -> Backlog < maps:get(Monitor, Before, infinity) end, maps:map(fun backlog/2, Left)),
    await_progress(maps:with(maps:keys(Backlogs), Left), Backlogs, Patience, Patience).

%% Messages that came later do not count, because an entity may keep sending some to itself.
backlog(Monitor, Pid) ->
    case process_info(Pid, messages) of
        {messages, Messages} -> length(lists:takewhile(fun(Message) -> Message =/= {system, {self(), Monitor}, resume} end, Messages));
        undefined -> 0
    end.

%% @doc Shuts them down as a supervisor would, and returns when they and all that they have started and linked have exited.
-spec stop([pid()], Shutdown :: timeout()) -> ok.
stop(Pids, Shutdown) ->
    Stopping = maps:from_list([{monitor(process, Pid), Pid} || Root <- Pids, Pid <- shut_down(Root)]),
    Left = maps:values(await_all(Stopping, remora_time:deadline(Shutdown))),
    Left =/= [] andalso remora_log:own(warning, "~b processes of entities are killed, because their shutdown time has run out", [length(Left)]),
    remora_entity_reaper:await(lists:flatmap(fun remora_entity_reaper:kill/1, Left)).

%% A process that traps exits obeys only its parent, which is gone. So it gets the message that the parent's signal would be.
shut_down(Pid) ->
    Tree = remora_tree:below([Pid]),
    _ = case process_info(Pid, [trap_exit, parent]) of
            [{trap_exit, true}, {parent, Parent}] -> Pid ! {'EXIT', Parent, shutdown};
            _ -> exit(Pid, shutdown)
        end,
    Tree.

%% Returns those that have neither answered nor exited by the deadline.
await_all(Monitors, _Deadline) when map_size(Monitors) =:= 0 -> Monitors;
await_all(Monitors, Deadline) ->
    receive
        {'DOWN', Monitor, _, _, _} -> await_all(maps:remove(Monitor, Monitors), Deadline);
        {Monitor, _Answer} -> await_all(maps:remove(Monitor, Monitors), Deadline)
    after remora_time:left(Deadline) -> Monitors
    end.
