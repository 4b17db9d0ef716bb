%% Calls the other VMs in one way, all the time, and records each outcome for traffic.py. The
%% kind `worker' only answers. The module also records what `global' logs about partitions.
-module(chaos_caller).
-behaviour(gen_server).

-export([child_specs/0, start_link/1, is_whole/1, log/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(TIMEOUT_MS, 30_000).

child_specs() ->
    [#{id => {?MODULE, Kind}, start => {?MODULE, start_link, [Kind]}}
     || Kind <- [worker, rpc, name, group, register, singleton]].

start_link(Kind) -> gen_server:start_link(?MODULE, Kind, []).

%% After a partition, TCP's backoff may still hold up a connection, so each makes a round trip.
is_whole(Nodes) ->
    Answers = fun(Node) -> {net_adm:ping(Node), remora_cluster:ping(Node)} =:= {pong, pong} end,
    {ok, Alive} = remora_membership:alive(),
    lists:sort([node() | nodes()]) =:= lists:sort(Nodes)
        andalso [atom_to_binary(Node) || Node <- Nodes] -- Alive =:= []
        andalso lists:all(Answers, nodes()).

init(worker) ->
    _ = logger:add_handler(?MODULE, ?MODULE, #{level => warning}),
    ok = remora_groups:join(workers, self()),
    Worker = self(),
    spawn_link(fun() -> record(register, node(), fun() -> register_as(worker, Worker) end) end),
    {ok, worker};
init(Kind) ->
    self() ! call,
    {ok, Kind}.

handle_call(ping, _From, worker) -> {reply, ok, worker}.

handle_cast(_Request, Kind) -> {noreply, Kind}.

handle_info(call, Kind) ->
    chaos_workload:unless_suspended(fun() -> call(Kind) end, suspended),
    erlang:send_after(chaos_app:setting(call_pause_ms), self(), call),
    {noreply, Kind}.

call(rpc) ->
    Node = any([Vm || Vm <- [node() | nodes()], string:find(atom_to_list(Vm), "_remora@") =:= nomatch]),
    record(rpc, Node, fun() -> {ok, Node} = remora_rpc:call(Node, erlang, node, [], ?TIMEOUT_MS) end);
call(name) ->
    {ok, Names} = remora_registry:names(),
    case [Pid || {worker, Pid} <- Names] of
        [] -> ok;
        Pids ->
            Pid = any(Pids),
            record(name, node(Pid), fun() -> ping({via, remora_registry, {worker, Pid}}) end)
    end;
call(group) ->
    {ok, Members} = remora_groups:members(workers),
    Pid = any(Members),
    record(group, node(Pid), fun() -> ping(Pid) end);
call(register) ->
    Pid = spawn(timer, sleep, [infinity]),
    record(register, node(), fun() -> register_as(order, Pid) end),
    exit(Pid, kill);
call(singleton) ->
    record(singleton, node(), fun() -> remora_singleton:call(chaos_singleton, token) end).

ping(Server) -> gen_server:call(Server, ping, ?TIMEOUT_MS).

register_as(Role, Pid) -> remora_registry:register({Role, Pid}, Pid, random_exit, ?TIMEOUT_MS).

any(List) -> lists:nth(rand:uniform(length(List)), List).

record(Kind, Target, Call) ->
    Began = chaos_log:timestamp(),
    Result = try Call()
             catch Class:Reason -> {crashed, chaos_log:text({Class, Reason})}
             end,
    chaos_log:traffic(Kind, #{node => node(), target => Target, began => Began, result => Result}).

log(Event, _Config) ->
    Text = unicode:characters_to_binary(logger_formatter:format(Event, #{template => [msg]})),
    case string:find(Text, "prevent overlapping partitions") of
        nomatch -> ok;
        _ -> record(partition, node(), fun() -> Text end)
    end.
