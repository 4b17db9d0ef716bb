%%% @doc The parent of entities, or of a singleton. It calls start functions as a supervisor would,
%%% stays linked to their processes, and owns what they open. Its owner makes all decisions, and
%%% stays responsive during a slow start. The owner gets `{remora_parent, Parent, event()}'.
%%% @private
-module(remora_parent).

-export([spawn/0, start/2, signal/3, finish/1, is_file/1, owner/0]).
-export([init/2, loop/2]).
-export_type([event/0]).

-type result() :: {ok, pid(), Info :: term()} | ignore | {error, Reason :: term()}.
%% `Opened' has the processes, ports and files that the start function has left beside its result.
-type event() :: {started, result(), Opened :: [pid() | port() | reference()]}
               | {exited, pid() | port(), Reason :: term()}.

-define(HIBERNATE_MS, 1_000). % A start function may leave a large heap.

%% @doc When the caller exits, the parent kills its processes.
-spec spawn() -> pid().
spawn() ->
    Ancestors = case get('$ancestors') of undefined -> []; Known -> Known end,
    erlang:spawn(?MODULE, init, [self(), Ancestors]).

%% It does what proc_lib would, whose initial call is the same for all processes.
-spec init(Owner :: pid(), Ancestors :: [term()]) -> no_return().
init(Owner, Ancestors) ->
    _ = put('$ancestors', [Owner | Ancestors]),
    _ = put('$initial_call', {?MODULE, init, 2}),
    _ = monitor(process, Owner),
    loop(Owner, []).

%% @doc The owner of the parent that has started the calling process.
-spec owner() -> {ok, pid()} | error.
owner() ->
    {parent, Parent} = process_info(self(), parent),
    case is_pid(Parent) andalso node(Parent) =:= node()
            andalso process_info(Parent, [initial_call, parent]) of
        [{_, {?MODULE, init, 2}}, {_, Owner}] -> {ok, Owner};
        _ -> error
    end.

-spec start(pid(), fun(() -> term())) -> ok.
start(Parent, Start) -> order(Parent, {start, Start}).

-spec signal(Parent :: pid(), pid() | port(), Reason :: term()) -> ok.
signal(Parent, Child, Reason) -> order(Parent, {signal, Child, Reason}).

%% @doc The parent exits with the reason `shutdown'.
-spec finish(pid()) -> ok.
finish(Parent) -> order(Parent, finish).

order(Parent, Order) ->
    Parent ! {?MODULE, Order},
    ok.

%% The latest process is remembered, because another process may have spawned it.
-spec loop(Owner :: pid(), Latest :: [pid()]) -> no_return().
loop(Owner, Latest) ->
    receive
        {?MODULE, {start, Start}} ->
            _ = process_flag(trap_exit, true),
            Before = attachments(Owner),
            Result = call(Start),
            _ = process_flag(trap_exit, true),
            Started = [Pid || {ok, Pid, _} <- [Result]],
            lists:foreach(fun erlang:link/1, Started),
            Opened = [One || One <- attachments(Owner) -- Before, [One] =/= Started],
            Owner ! {?MODULE, self(), {started, Result, Opened}},
            loop(Owner, Started);
        {?MODULE, {signal, Child, Reason}} ->
            true = exit(Child, Reason),
            loop(Owner, Latest);
        {?MODULE, finish} ->
            exit(shutdown);
        {'EXIT', Child, Reason} ->
            Owner ! {?MODULE, self(), {exited, Child, Reason}},
            loop(Owner, Latest);
        {'DOWN', _, process, Owner, _} ->
            _ = remora_tree:kill(Latest ++ remora_tree:children(self())),
            exit(shutdown);
        _Other ->
            loop(Owner, Latest)
    after ?HIBERNATE_MS ->
        proc_lib:hibernate(?MODULE, loop, [Owner, Latest])
    end.

call(Start) ->
    try Start() of
        {ok, Pid} when is_pid(Pid) -> {ok, Pid, none};
        {ok, Pid, Info} when is_pid(Pid) -> {ok, Pid, Info};
        {error, _} = Error -> Error;
        ignore -> ignore;
        Other -> {error, {bad_return_value, Other}}
    catch Class:Reason:Stack -> {error, {Class, Reason, Stack}}
    end.

attachments(Owner) ->
    [{links, Links}, {monitored_by, Watchers}] = process_info(self(), [links, monitored_by]),
    [One || One <- Watchers, One =/= Owner, is_file(One)] ++ Links.

%% @doc An open file monitors its owner: a raw one as a resource, and any other as a process.
-spec is_file(term()) -> boolean().
is_file(Watcher) -> is_reference(Watcher) orelse remora_tree:is_child(Watcher, whereis(file_server_2)).
