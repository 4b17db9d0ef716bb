%% gleam_docs: runs the Gleam examples of the documentation on the nodes of gleam_test_vm, and checks that the Erlang functions
%% that the package calls exist. compile.mjs has listed both in REMORA_GLEAM_OUT. Names select examples by their module.
-module(gleam_docs).
-export([run/1, settle/1, deploy/3]).
-import(gleam_tests, [one/2, with_companion/1, beams/1, dir/0]).

-define(EXAMPLE_MS, 300_000).
-define(STANDBY_LOOKS, 100).

run(Names) ->
    Checks = checks(Names),
    [Checks, examples(Names)].

%% ---- what Erlang says of the modules -------------------------------------------------------------------

checks([]) ->
    [one("every @external is there", fun() -> [] = missing() end),
     one("every call is there", fun() -> [] = undefined_calls() end)];
checks(_) -> [].

missing() ->
    [{Where, M, F, A} || {M, F, A, Where} <- out("externals.term"), not exported(M, F, A)].

exported(M, F, A) ->
    _ = code:ensure_loaded(M),
    erlang:function_exported(M, F, A) orelse erlang:is_builtin(M, F, A).

undefined_calls() ->
    {ok, _} = xref:start(gleam_calls, [{xref_mode, functions}]),
    ok = xref:set_default(gleam_calls, [{warnings, false}, {verbose, false}]),
    ok = xref:set_library_path(gleam_calls, code:get_path() -- [dir(), "."]),
    Ours = [M || M <- beams("remora*.beam")],
    [{ok, _} = xref:add_module(gleam_calls, filename:join(dir(), atom_to_list(M))) || M <- beams("*.beam")],
    {ok, Calls} = xref:analyze(gleam_calls, undefined_function_calls),
    xref:stop(gleam_calls),
    OnlyOn25 = [{ssl, handle_options, 2} || erlang:system_info(otp_release) =/= "25"], % remora_vm_tls checks the release first.
    [Call || {{M, _, _}, Called} = Call <- Calls, lists:member(M, Ours), not lists:member(Called, OnlyOn25)].

%% ---- examples of the documentation ----------------------------------------------------------------------

examples(Only) ->
    Blocks = [B || {M, _, _} = B <- out("blocks.term"), Only =:= [] orelse lists:member(M, Only)],
    Shared = [{Where, M} || {M, shared, Where} <- Blocks],
    Alone = [{Where, M, How} || {M, How, Where} <- Blocks, How =/= shared],
    [case Shared of
         [] -> [];
         _ -> with_companion(fun() -> [one("the example at " ++ W, fun() -> run_shared(W, M) end) || {W, M} <- Shared] end)
     end,
     [one("the example at " ++ W, fun() -> in_fresh_vm(How, M) end) || {W, M, How} <- Alone],
     [one("the example at " ++ W ++ " on two nodes", fun() -> on_two_nodes(How, M) end)
      || {M, How, W} <- Blocks, is_on_a_page(W)]].

is_on_a_page(Where) -> string:find(Where, ".md:") =/= nomatch.

%% A fragment of a page may assume membership, which the recommended set-up has.
run_shared(Where, Module) ->
    _ = [ok = remora_membership:start_service(#{}) || is_on_a_page(Where)],
    Module:main().

%% By the node's standard input and output: the connection is the example's business, and may end. The node before had the
%% same name, and others that are late to hear of its end leave this one for it.
in_fresh_vm(How, Module) ->
    {ok, Peer, _} = case How of
                        alone -> gleam_test_vm:start_node(fresh);
                        no_node -> gleam_test_vm:start_plain_vm()
                    end,
    try
        ok = peer:call(Peer, ?MODULE, settle, [fun() -> Module:main() end], ?EXAMPLE_MS)
    after
        case How of
            alone -> peer:stop(Peer);
            no_node -> gleam_test_vm:stop_unconnected(Peer)
        end
    end.

%% A reader deploys a page's example to every node. The second node starts it while the first still holds what it has taken.
on_two_nodes(How, Module) ->
    {ok, First, FirstNode} = gleam_test_vm:start_node(first),
    {ok, Second, _} = gleam_test_vm:start_node(second),
    try
        true = peer:call(Second, net_kernel, connect_node, [FirstNode], ?EXAMPLE_MS),
        ok = peer:call(Second, global, sync, [], ?EXAMPLE_MS),
        done = peer:call(First, ?MODULE, deploy, [How, Module, ?EXAMPLE_MS div 40], ?EXAMPLE_MS),
        _DoneOrStandby = peer:call(Second, ?MODULE, deploy, [How, Module, ?STANDBY_LOOKS], ?EXAMPLE_MS),
        true = peer:call(First, erlang, apply, [fun() -> is_pid(whereis(deployed)) end, []], ?EXAMPLE_MS)
    after
        lists:foreach(fun peer:stop/1, [Second, First])
    end.

%% The process outlives main, as that of an application does. A fragment gets the remora that it assumes.
deploy(How, Module, Looks) ->
    Caller = self(),
    {Pid, Ref} = spawn_monitor(fun() ->
        true = register(deployed, self()),
        _ = [{ok, _} = remora_sup:start_link(#{membership => #{}}) || How =:= shared],
        _ = Module:main(),
        Caller ! {self(), done},
        receive after infinity -> ok end
    end),
    await_deployed(Pid, Ref, Module, Looks).

%% A main that keeps pausing in a loop of its own is a standby: it waits for what the first node has.
await_deployed(_, _, _, 0) -> standby;
await_deployed(Pid, Ref, Module, Looks) ->
    receive
        {Pid, done} -> done;
        {'DOWN', Ref, process, Pid, Why} -> error(Why)
    after 20 ->
        case {sleeps_forever(Pid) orelse needs_second_node(Pid), pauses_in(Pid, Module)} of
            {true, _} -> done;
            {_, true} -> await_deployed(Pid, Ref, Module, Looks - 1);
            _ -> await_deployed(Pid, Ref, Module, Looks)
        end
    end.

%% The first node of a larger cluster gets no answer from an entity until the second runs.
needs_second_node(Pid) ->
    lists:prefix("first", atom_to_list(node()))
        andalso process_info(Pid, current_function) =:= {current_function, {remora_entity_client, await, 2}}
        andalso maps:get(cluster_size, element(2, remora_rows:desired({service, election})), 1) > 1.

pauses_in(Pid, Module) ->
    case process_info(Pid, current_stacktrace) of
        {current_stacktrace, [{_, sleep, _, _} | _] = Stack} -> hd([M || {M, F, _, _} <- Stack, F =/= sleep]) =:= Module;
        _ -> false
    end.

%% A main has done what it does when it has returned, or sleeps forever.
settle(Main) ->
    {Pid, Ref} = spawn_monitor(Main),
    settle(Pid, Ref, erlang:monotonic_time(millisecond) + ?EXAMPLE_MS div 2).

settle(Pid, Ref, Deadline) ->
    receive
        {'DOWN', Ref, process, Pid, normal} -> ok;
        {'DOWN', Ref, process, Pid, Why} -> error(Why)
    after 20 ->
        case sleeps_forever(Pid) of
            true -> ok;
            false ->
                erlang:monotonic_time(millisecond) < Deadline orelse error({still_in, process_info(Pid, current_function)}),
                settle(Pid, Ref, Deadline)
        end
    end.

sleeps_forever(Pid) ->
    case process_info(Pid, current_stacktrace) of
        {current_stacktrace, Stack} -> lists:keymember(sleep_forever, 2, Stack);
        undefined -> false
    end.

out(Name) ->
    {ok, Terms} = file:consult(filename:join(os:getenv("REMORA_GLEAM_OUT"), Name)),
    Terms.
