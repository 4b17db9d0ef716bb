%%% @doc Finds out which kind of mailbox members have, without waiting for any of them.
%%%
%%% `process_info/2' waits for a process that runs or has signals to handle. So probes ask, and one
%%% that is found waiting is given up.
%%% @private
-module(remora_broadcast_mailboxes).

-export([kinds/1, kind/1]).

-export_type([kind/0]).

-type kind() :: on_heap | off_heap.

-define(PROBES_MAX, 4_096).
-define(CHECK_MS, 1).

%% @doc Other VMs call this. The members that could not be asked at once are left out.
-spec kinds([pid()]) -> #{pid() => kind()}.
kinds([]) ->
    #{};
kinds(Pids) ->
    Table = ets:new(?MODULE, [public]),
    ok = ask([Pids], Table),
    Kinds = maps:from_list(ets:tab2list(Table)),
    true = ets:delete(Table),
    Kinds.

%% @doc This one can wait.
-spec kind(pid()) -> kind().
kind(Pid) ->
    case node(Pid) =:= node() andalso process_info(Pid, message_queue_data) of
        {message_queue_data, off_heap} -> off_heap;
        _ -> on_heap
    end.

%% Usually one probe gets through the whole list. Each member behind one that has held it up gets
%% its own, so that they cannot hold up each other.
-spec ask([[pid()]], ets:table()) -> ok.
ask([], _Table) ->
    ok;
ask(Lists, Table) ->
    {Now, Later} = lists:split(min(?PROBES_MAX, length(Lists)), Lists),
    Probes = [{start_probe(Pids, Table), Pids} || Pids <- Now],
    Held = await(maps:from_list(Probes)),
    IsAnswered = fun(Pid) -> ets:member(Table, Pid) end,
    ask([[Pid] || Pids <- Held, [_ | Behind] <- [lists:dropwhile(IsAnswered, Pids)], Pid <- Behind] ++ Later,
        Table).

-spec start_probe([pid()], ets:table()) -> {pid(), reference()}.
start_probe(Pids, Table) ->
    Ask = fun(Pid) -> ets:insert(Table, {Pid, kind(Pid)}) end,
    spawn_opt(fun() -> lists:foreach(Ask, Pids) end, [monitor, {priority, high}]).

-spec await(#{{pid(), reference()} => [pid()]}) -> Held :: [[pid()]].
await(Probes) when map_size(Probes) =:= 0 ->
    [];
await(Probes) ->
    receive
        {'DOWN', Monitor, process, Probe, Reason} when is_map_key({Probe, Monitor}, Probes) ->
            {Pids, Others} = maps:take({Probe, Monitor}, Probes),
            [Pids || Reason =/= normal] ++ await(Others)
    after ?CHECK_MS ->
        Waiting = [Probe || {Probe, _} <- maps:keys(Probes),
                            process_info(Probe, status) =:= {status, waiting}],
        lists:foreach(fun(Probe) -> exit(Probe, kill) end, Waiting),
        await(Probes)
    end.
