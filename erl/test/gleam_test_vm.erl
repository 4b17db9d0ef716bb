%% gleam_test_vm: runs tests on the node app@127.0.0.1, next to a second node, other@127.0.0.1.
%%
%% The nodes have their own epmd, cookie and home directory, so they never meet the machine's nodes. A VM cannot change its epmd
%% port after it has started, which is why the tests do not run in the VM that `gleam test' starts. The logs are in build/logs.
-module(gleam_test_vm).
-export([run/1, run_here/3, start_node/1, start_plain_vm/0, stop_unconnected/1, code_path/0]).

%% Runner:run(Names) returns a deep list of `good' and `bad'. The names are the VM's plain arguments.
run(Runner) ->
    Logs = filename:absname(filename:join("build/logs", Runner)),
    Home = filename:join(Logs, "home"),
    _ = file:del_dir_r(Logs),
    ok = filelib:ensure_path(Home),
    write_cookie(filename:join(Home, ".erlang.cookie")),
    true = os:putenv("HOME", Home),
    true = os:putenv("REMORA_TEST_LOGS", Logs),
    true = os:putenv("ERL_EPMD_PORT", integer_to_list(start_epmd(20))),
    [os:unsetenv(Name) || Name <- ["ERL_FLAGS", "ERL_AFLAGS", "ERL_ZFLAGS", "ERL_LIBS", "REMORA_COOKIE", "REMORA_NODE"]],
    {ok, App, _} = start_node(app),
    Names = [list_to_atom(Name) || Name <- init:get_plain_arguments(), Name =/= "--"],
    Results = peer:call(App, ?MODULE, run_here, [Runner, Names, Home], infinity),
    stop_unconnected(App),
    Failed = length([bad || bad <- Results]),
    io:format("~n~b passed, ~b failed~n", [length(Results) - Failed, Failed]),
    %% Under ctest, the case that was asked for may be in another test.
    IsMistake = Results =:= [] andalso os:getenv("REMORA_CASE", "") =:= "",
    halt(if Failed > 0; IsMistake -> 1; true -> 0 end).

run_here(Runner, Names, Home) ->
    ok = file:set_cwd(Home),
    {ok, Other, _} = start_node(other),
    Results = lists:flatten(Runner:run(Names)),
    peer:stop(Other),
    Results.

start_node(Name) -> peer:start((vm(Name))#{name => Name, host => "127.0.0.1", longnames => true}).

start_plain_vm() -> peer:start(vm(no_node)).

%% peer:stop/1 waits its whole timeout for the nodedown of a VM that is not connected to this one.
stop_unconnected(Peer) ->
    Monitor = monitor(process, Peer),
    ok = peer:cast(Peer, init, stop, []),
    receive {'DOWN', Monitor, process, Peer, _} -> ok
    after 20_000 -> peer:stop(Peer)
    end.

vm(Name) ->
    Log = filename:join(os:getenv("REMORA_TEST_LOGS"), lists:concat([Name, ".log"])),
    Logger = io_lib:format("[{handler, default, logger_std_h, #{config => #{file => ~p}}}]", [Log]),
    #{connection => standard_io, wait_boot => 30_000, shutdown => 20_000,
      args => ["+Bd", "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none",
               "-kernel", "logger", lists:flatten(Logger), "-pa" | code_path()]}.

%% The directories of the package, its tests and its libraries.
code_path() -> [filename:absname(Dir) || Dir <- code:get_path(), Dir =/= ".", not lists:prefix(code:lib_dir(), Dir)].

write_cookie(File) ->
    ok = file:write_file(File, binary:encode_hex(crypto:strong_rand_bytes(10))),
    ok = file:change_mode(File, 8#400).

%% The shell stops epmd when this VM exits. The port is below those that the system hands out, but another test may take it first.
start_epmd(Tries) ->
    Port = 10_000 + rand:uniform(20_000),
    Script = "epmd -port $0 -relaxed_command_check </dev/null >/dev/null 2>&1 & "
             "until epmd -port $0 -names >/dev/null 2>&1; do kill -0 $! 2>/dev/null || exit 1; sleep 0.02; done; "
             "echo ready; read _; kill $!",
    Options = [{args, ["-c", Script, integer_to_list(Port)]}, exit_status],
    case is_free(Port) andalso is_ready(open_port({spawn_executable, "/bin/sh"}, Options)) of
        true -> Port;
        false when Tries > 1 -> start_epmd(Tries - 1);
        false -> error(epmd_does_not_start)
    end.

is_free(Port) ->
    case gen_tcp:listen(Port, []) of
        {ok, Socket} -> ok =:= gen_tcp:close(Socket);
        {error, _} -> false
    end.

is_ready(Shell) ->
    receive
        {Shell, {data, _}} -> true;
        {Shell, {exit_status, _}} -> false
    end.
