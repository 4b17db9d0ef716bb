%%% @doc The Erlang side of the Gleam module remora/testing.
%%% @private
-module(remora_testing_ffi).

-export([with_supervisor/2, has_peers/0, start_peer/2, run/2, stop_peer/2]).
-export([run_and_stay/3]).

-import(remora_text, [shown/1]).

-define(BOOT_MS, 60_000).

-type text() :: binary().

%% Another process is the supervisor's parent, so that the test's death stops it in order. The next
%% test waits for that process.
-spec with_supervisor(fun(() -> {ok, {started, pid(), term()}} | {error, term()}),
                      fun(() -> Result)) -> Result.
with_supervisor(Start, Run) ->
    put(?MODULE, running) =:= undefined orelse error(<<"with_standalone cannot be nested">>),
    Test = self(),
    {Keeper, Monitor} = spawn_monitor(fun() -> keep_supervisor(Test, Start) end),
    try
        receive
            {Keeper, started} -> Run();
            {'DOWN', Monitor, _, _, Reason} -> error({children_did_not_start, Reason})
        end
    after
        _ = erase(?MODULE),
        true = demonitor(Monitor, [flush]),
        Keeper ! stop,
        await_exit(Keeper)
    end.

keep_supervisor(Test, Start) ->
    try register(?MODULE, self()) of
        true ->
            _ = process_flag(trap_exit, true),
            Monitor = monitor(process, Test),
            Supervisor = case Start() of {ok, {started, Pid, _}} -> Pid; {error, Why} -> exit(Why) end,
            Test ! {self(), started},
            receive stop -> ok; {'DOWN', Monitor, _, _, _} -> ok end,
            true = exit(Supervisor, shutdown),
            await_exit(Supervisor)
    catch error:badarg ->
        await_exit(?MODULE),
        keep_supervisor(Test, Start)
    end.

await_exit(Process) -> remora_entity_reaper:await([Process], infinity).

%% The companion of the previous test may not have disconnected yet.
-spec has_peers() -> boolean().
has_peers() ->
    Own = remora_options:companion_name(atom_to_binary(node())),
    lists:any(fun(Node) -> atom_to_binary(Node) =/= Own end, nodes()).

-spec start_peer(text(), WithLibraries :: boolean()) -> {ok, {pid(), text()}} | {error, text()}.
start_peer(_, _) when node() =:= nonode@nohost -> {error, <<"this VM is not a node; call cluster.start_node first">>};
start_peer(Name, WithLibraries) ->
    [_, Host] = string:split(atom_to_binary(node()), "@"),
    Node = <<Name/binary, "@", Host/binary>>,
    Path = [filename:absname(Directory) || Directory <- code:get_path(), not lists:prefix(code:lib_dir(), Directory)],
    try
        {ok, Peer, _} = peer:start(#{connection => standard_io, wait_boot => ?BOOT_MS, args => ["-pa" | Path]}),
        stop_with(self(), Peer),
        join(Peer, Node, [Library || WithLibraries, Library <- libraries()])
    catch _:Reason -> {error, <<"the VM for ", Node/binary, " did not start: ", (shown(Reason))/binary>>}
    end.

%% The VM gets its name after the boot, so that the cookie goes through its standard input and not its arguments.
join(Peer, Node, Libraries) ->
    case peer:call(Peer, remora_cluster, start_node, [Node, atom_to_binary(erlang:get_cookie())], ?BOOT_MS) of
        ok ->
            lists:foreach(fun(Library) -> start_library(Peer, Library) end, Libraries),
            true = net_kernel:connect_node(binary_to_atom(Node)),
            ok = global:sync(),
            {ok, {Peer, Node}};
        {error, Reason} ->
            halt_vm(Peer),
            {error, <<"the peer could not become the node ", Node/binary, ": ", (shown(Reason))/binary>>}
    end.

%% An application that uses remora is the one under test, and the test decides how it starts.
libraries() -> [Name || {Name, _, _} <- application:which_applications(), not uses_remora(Name)].

uses_remora(Application) ->
    case application:get_key(Application, applications) of
        {ok, Needed} -> lists:member(remora, Needed) orelse lists:any(fun uses_remora/1, Needed);
        undefined -> false % It is an optional one.
    end.

%% A library may be unable to run twice on one host, and a test that does not need it still works.
start_library(Peer, Library) ->
    case peer:call(Peer, application, ensure_all_started, [Library], ?BOOT_MS) of
        {ok, _} -> ok;
        {error, Reason} ->
            remora_log:own(warning, "the application ~ts did not start on the peer: ~ts",
                           [Library, shown(Reason)])
    end.

%% A link would not stop the peer when the caller exits normally.
stop_with(Caller, Peer) ->
    _ = spawn(fun() ->
                  _ = [monitor(process, Pid) || Pid <- [Caller, Peer]],
                  receive {'DOWN', _, process, _, _} -> halt_vm(Peer) end
              end),
    ok.

halt_vm(Peer) ->
    try peer:stop(Peer)
    catch exit:_ -> ok % It has stopped already.
    end.

-spec run(text(), fun(() -> Result)) -> {ok, Result} | {error, text()}.
run(Node, Function) ->
    Tag = make_ref(),
    {Pid, Monitor} = spawn_monitor(binary_to_atom(Node), ?MODULE, run_and_stay, [self(), Tag, Function]),
    receive
        {Tag, Result} -> demonitor(Monitor, [flush]), {ok, Result};
        {'DOWN', Monitor, process, Pid, Reason} -> {error, <<"the function failed on ", Node/binary, ": ", (shown(Reason))/binary>>}
    end.

-spec run_and_stay(pid(), reference(), fun(() -> term())) -> ok.
run_and_stay(Caller, Tag, Function) ->
    Caller ! {Tag, Function()},
    timer:sleep(infinity).

%% The name is free when this returns, so the next test can use it.
-spec stop_peer(pid(), text()) -> nil.
stop_peer(Peer, Name) ->
    Node = binary_to_atom(Name),
    halt_vm(Peer),
    ok = remora_time:await(fun() -> not lists:member(Node, nodes()) andalso remora_epmd:has(Node) =/= true end, ?BOOT_MS),
    nil.
