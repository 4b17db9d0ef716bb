%% shim_ct: what the suites of the Erlang package share: VMs that have the package's code, and the program where each VM
%% finds it.
-module(shim_ct).

-export([peer_opts/1, peer_opts/2, peers/2, start_vm/3, program/1, reachable_from/2, start/1, start/2, stop/1, with/3, os_pid/1, kill_companion/1, gone/1, await_up/1,
         heard/3, error_text/1]).
-include_lib("stdlib/include/assert.hrl").
-export([doc_example/2, beside_a_stand/4, odd_answers/3, reconnect/2, apart/1, is_visible/1, await_global/1, lock_global/1]).
-export([freeze_unnoticed/1, thaw_unnoticed/1, compile_for_otp29/0]).
-import(remora_ct, [rcall/4, wait_until/2]).

%% Options of a peer that has the package: its modules, and those of a suite.
peer_opts(Suite) -> peer_opts(Suite, []).
peer_opts(Suite, MoreModules) -> #{modules => MoreModules ++ [Suite, ?MODULE, shimnode, store_state | modules()]}.

%% So many of them. Each may have a doorstand for the others.
peers(Suite, Count) -> lists:duplicate(Count, peer_opts(Suite, [doorstand])).

modules() ->
    Here = filename:dirname(code:which(remora_sup)),
    [list_to_atom(filename:basename(File, ".beam"))
     || File <- filelib:wildcard("remora*.beam", Here), File =/= "remora_ct.beam"].

%% OTP 29 compiles each module that it is given, which can take longer than a case may. remora_ct keeps the results.
compile_for_otp29() ->
    Options = #{name => compiler, named => false, release => 29, cookie => "unused", epmd_port => 0,
                dir => filename:dirname(code:which(?MODULE))},
    remora_ct:stop(remora_ct:start_peer(maps:merge(peer_opts(?MODULE), Options))).

%% One more VM than the suite has, of the release of its first. Options: peer_opts/1, and more.
start_vm(Config, Name, Options) ->
    #{release := Release} = remora_ct:peer(1, Config),
    remora_ct:start_peer(maps:merge((remora_ct:opts(Config))#{name => remora_ct:unique(Name), release => Release}, Options)).

%% Newer releases have roots of their own here, in which the program is put: once, for that starts a dozen programs.
program(Peer) -> reachable_from(Peer, os:getenv("REMORA_BIN", "priv/remora")).

reachable_from(#{release := ?OTP_RELEASE}, Program) -> Program;
reachable_from(#{release := Release}, Program) ->
    case persistent_term:get({?MODULE, Program, Release}, none) of
        none ->
            Command = lists:join(" ", [os:getenv("REMORA_INTO_OTP"), remora_ct:otp_root(Release), Program]),
            Place = string:trim(os:cmd(lists:flatten(Command))),
            persistent_term:put({?MODULE, Program, Release}, Place),
            Place;
        Place -> Place
    end.

start(Peer) -> start(Peer, #{}).
start(Peer, Options) ->
    rcall(Peer, shimnode, start, [maps:merge(#{binary => {at, program(Peer)}, visibility => visibility(Peer)}, Options)]).

%% REMORA_VISIBILITY is visible, hidden or mixed. In a mixed cluster, the VMs whose names end in an even number are hidden.
visibility(#{node := Node}) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    case os:getenv("REMORA_VISIBILITY", "visible") of
        "mixed" -> element(1 + lists:last(Name) rem 2, {hidden, visible});
        Mode -> list_to_atom(Mode)
    end.

is_visible(Peer) -> visibility(Peer) =:= visible.

stop(Peer) -> rcall(Peer, remora, stop, []).

%% Runs Test with a companion, and ends it whatever happens.
with(Peer, Options, Test) ->
    {ok, _} = start(Peer, Options),
    try Test()
    after stop(Peer)
    end.

os_pid(Peer) ->
    {ok, OsPid} = rcall(Peer, remora_port, os_pid, []),
    OsPid.

kill_companion(Peer) ->
    Program = #{os_pid => os_pid(Peer)},
    [] = os:cmd("kill -9 " ++ integer_to_list(maps:get(os_pid, Program))),
    Program.

%% The VM neither replaces this frozen companion nor sends RPC past it, however long a test takes.
freeze_unnoticed(Peer) ->
    ok = rcall(Peer, sys, suspend, [remora_beat]),
    ok = rcall(Peer, remora_state, set_health, [answering]),
    remora_ct:freeze(#{os_pid => os_pid(Peer)}).

thaw_unnoticed(Peer) ->
    ok = remora_ct:thaw(#{os_pid => os_pid(Peer)}),
    rcall(Peer, sys, resume, [remora_beat]).

gone(Program) -> wait_until(fun() -> not remora_ct:alive(Program) end, 5_000).

%% A VM may not know yet that the companion is gone. The state is read again, because the first answer can be about the old
%% program while the new one already runs.
await_up(Peer) ->
    IsUp = fun() -> rcall(Peer, remora_state, is_up, []) end,
    wait_until(fun() -> IsUp() andalso runs(Peer) andalso IsUp() end, 30_000).

runs(Peer) ->
    case rcall(Peer, remora_port, os_pid, []) of
        {ok, OsPid} -> remora_ct:alive(#{os_pid => OsPid});
        undefined -> rcall(Peer, erlang, whereis, [remora_port]) =:= undefined % it is managed elsewhere
    end.

%% Returns when these VMs and their visible companions have all joined each other's `global', and its lock is free. A write
%% reaches only the nodes that have joined, and a companion answers before it releases the lock.
await_global([First | Others] = Vms) ->
    HasJoined = fun() ->
                    All = lists:sort([node() | nodes()]),
                    {Known, _} = gen_server:multi_call(All, global_name_server, get_known, 5_000),
                    All =:= lists:sort([Node || {Node, Nodes} <- Known, lists:sort([Node | Nodes]) =:= All])
                        andalso not ets:member(global_locks, global)
                end,
    wait_until(fun() ->
                   [remora_ct:connect(First, Vm) || Vm <- Others],
                   lists:all(fun(Vm) -> remora_ct:run(Vm, HasJoined) end, Vms)
               end, 60_000).

%% Returns a shimnode that holds the lock of `global' on all nodes until it is killed.
lock_global(Vm) ->
    {Locker, true} = rcall(Vm, shimnode, hear, [fun() -> global:set_lock({global, self()}) end]),
    Locker.

%% The messages of a shimnode:hear/1, when there are as many as wanted.
heard(Peer, Listener, Count) ->
    wait_until(fun() ->
                   Heard = rcall(Peer, shimnode, heard, [Listener]),
                   length(Heard) >= Count andalso Heard
               end, 5_000).

%% What a user reads of an error; it must be about it.
error_text(Reason) -> binary_to_list(unicode:characters_to_binary(remora_error:format(Reason), utf8, latin1)).

%% ---- a companion that is none: doorstand, on another VM ---------------------------------------------------------------

%% Short times are for who waits in vain: an answer may take a busy machine longer.

beside_a_stand(Vm, #{node := Node} = Second, Options, Test) ->
    ok = rcall(Second, doorstand, start, []),
    try
        {ok, _} = start(Vm, maps:merge(#{binary => {managed_elsewhere, Node}, call_timeout => 5_000}, Options)),
        Test(Vm, Second)
    after
        stop(Vm),
        rcall(Second, doorstand, stop, [])
    end.

%% Whatever a companion answers to these, and when, it is one of the specs' values. Calls: {Request, M, F, Args}.
odd_answers(Vm, Second, Calls) ->
    [beside_a_stand(Vm, Second, Options, fun(_, _) ->
         [begin
              ok = rcall(Second, doorstand, answer, [Request, Answer]),
              ?assertEqual({F, Answer, {error, Wanted}}, {F, Answer, rcall(Vm, M, F, Args)})
          end || {Request, M, F, Args} <- Calls, {Answer, Wanted} <- Answers]
     end) || {Options, Answers} <- [{#{call_timeout => 300}, [{silent, timeout}, {{late, 900, ok}, timeout}]},
                                    {#{}, [{{error, not_started}, not_started}, {{error, strange}, badarg}, {{ok, odd}, badarg}, {yes, badarg},
                                           {{ok, b, 5}, badarg}, {{error, {option, 1, 2}}, badarg}]}]].

%% The connection breaks, and whoever is there afterwards is the companion.
reconnect(Vm, #{node := Node}) ->
    Before = rcall(Vm, remora_state, epoch, []),
    true = rcall(Vm, erlang, disconnect_node, [Node]),
    wait_until(fun() -> rcall(Vm, remora_state, is_up, []) andalso rcall(Vm, remora_state, epoch, []) =/= Before end, 10_000).

%% All at once, and again: `global' of one introduces those that are still connected to each other. And until it has heard of
%% all that came and went: else it connects to who came, or tells the next ones of who went, and they drop a new node of that name.
%% A connection that is still coming up counts, too: it is in net_kernel's own table.
apart(Config) ->
    wait_until(fun() ->
                   [remora_ct:run(P, fun() -> [erlang:disconnect_node(N) || N <- nodes(connected)] end) || P <- remora_ct:peers(Config)],
                   lists:all(fun(P) ->
                                 rcall(P, gen_server, call, [global_name_server, get_known]) =:= [] andalso
                                     rcall(P, ets, tab2list, [sys_dist]) =:= []
                             end, remora_ct:peers(Config))
               end, 20_000).

%% What the head of a module shows is so.
doc_example(Vm, Module) ->
    {ok, Source} = file:read_file(proplists:get_value(source, Module:module_info(compile))),
    [_, Block | _] = re:split(Source, "%%% (?:```|\'\'\')\n", [{return, list}]),
    {ok, Tokens, _} = erl_scan:string(re:replace(Block, "(^|\n)%%%", "\\1", [global, {return, list}])),
    {ok, Expressions} = erl_parse:parse_exprs(Tokens),
    true = rcall(Vm, os, putenv, ["REMORA_BIN", program(Vm)]),
    remora_ct:run(Vm, fun() -> {value, _, _} = erl_eval:exprs(Expressions, erl_eval:new_bindings()), ok = remora:stop() end).
