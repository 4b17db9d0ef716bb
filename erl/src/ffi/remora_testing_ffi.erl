%%% @doc The Erlang side of the Gleam module remora/testing.
%%% @private
-module(remora_testing_ffi).

-export([start_peer/1, run/2, stop_peer/2]).
-export([run_and_stay/3]).

-import(remora_text, [shown/1]).

-define(BOOT_MS, 60_000).

-type text() :: binary().

-spec start_peer(text()) -> {ok, {pid(), text()}} | {error, text()}.
start_peer(_) when node() =:= nonode@nohost -> {error, <<"this VM is not a node; call cluster.start_node first">>};
start_peer(Name) ->
    [_, Host] = string:split(atom_to_binary(node()), "@"),
    Node = <<Name/binary, "@", Host/binary>>,
    Path = [filename:absname(Directory) || Directory <- code:get_path(), not lists:prefix(code:lib_dir(), Directory)],
    try
        {ok, Peer, _} = peer:start(#{connection => standard_io, wait_boot => ?BOOT_MS, args => ["-pa" | Path]}),
        stop_with(self(), Peer),
        join(Peer, Node)
    catch _:Reason -> {error, <<"the VM for ", Node/binary, " did not start: ", (shown(Reason))/binary>>}
    end.

%% The VM gets its name after the boot, so that the cookie goes through its standard input and not its arguments.
join(Peer, Node) ->
    case peer:call(Peer, remora_cluster, start_node, [Node, atom_to_binary(erlang:get_cookie())], ?BOOT_MS) of
        ok ->
            true = net_kernel:connect_node(binary_to_atom(Node)),
            ok = global:sync(),
            {ok, {Peer, Node}};
        {error, Reason} ->
            halt_vm(Peer),
            {error, <<"the peer could not become the node ", Node/binary, ": ", (shown(Reason))/binary>>}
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
