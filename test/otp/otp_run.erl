%% otp_run: compiles OTP's suites with the release that runs this, and runs one of them. Its arguments are plain ones, as
%% run.sh gives them.
-module(otp_run).
-export([prepare/1, run/1]).

%% Modules beneath the suites that their code calls, for the native peer.
-define(BENEATH, [data_publisher, gen, gen_server, lists, proc_lib, proplists, sys, timer]).

%% Modules that suites share.
-define(SHARED, ["erts_test_utils"]).
%% What only real nodes run.
-define(REAL, ["gen_tcp_dist", "kernel_test_lib", "kernel_test_global_sys_monitor", "peer"]).

%% Source folder, folder for beams, folder for the peer's code, suites. What is there already stays.
prepare([Source, Beams, Code | Suites]) ->
    once(filename:join(Code, "beneath"), fun(To) ->
        [beam_code:write(code:which(M), To) || M <- ?BENEATH, code:which(M) =/= non_existing],
        [beam_code:write(compile(M, Source, Beams), To) || M <- ?SHARED],
        [compile(M, Source, Beams) || M <- ?REAL],
        %% Compiled once more for each node of another release (test_server:start_peer/5): its source has to be beside it.
        {ok, _} = file:copy(filename:join(Source, "lib/stdlib/src/peer.erl"), filename:join(Beams, "peer.erl"))
    end),
    [once(filename:join(Code, M), fun(To) -> beam_code:write(compile(M, Source, Beams), To) end) || M <- Suites],
    halt().

%% The folder is there when all of it is.
once(Folder, Make) ->
    case filelib:is_dir(Folder) of
        true -> ok;
        false ->
            New = Folder ++ ".new",
            ok = filelib:ensure_dir(filename:join(New, "x")),
            Make(New),
            ok = file:rename(New, Folder)
    end.

compile(Module, Source, Beams) ->
    [File] = [F || D <- ["lib/kernel/test", "lib/stdlib/test", "lib/stdlib/src", "erts/emulator/test",
                         "lib/kernel/examples/gen_tcp_dist/src", "lib/erl_interface/test"],
                   F <- [filename:join([Source, D, Module ++ ".erl"])], filelib:is_file(F)],
    Options = [{outdir, Beams}, {i, filename:join(Source, "lib")}, {i, filename:dirname(File)}, report_errors, debug_info],
    %% These suites compare the stacks of a VM and of the interpreter, which knows no lines.
    Lines = [no_line_info || lists:member(Module, ["erpc_SUITE", "rpc_SUITE"])],
    {ok, _} = compile:file(File, Lines ++ Options),
    filename:join(Beams, Module ++ ".beam").

%% Suite, folder of the beams, folder of the run, options of the hook as a term.
run([Suite, Beams, Folder, Options]) ->
    Ours = [filename:join(Folder, D) || D <- ["bin", "old1", "old2"]],
    os:putenv("PATH", lists:append(lists:join(":", Ours ++ [os:getenv("PATH")]))), % erlexec has put its own in front
    {ok, Tokens, _} = erl_scan:string(Options),
    {ok, Hook} = erl_parse:parse_term(Tokens),
    Result = ct:run_test([{dir, Beams}, {suite, list_to_atom(Suite)},
                          {logdir, filename:join(Folder, "logs")}, {ct_hooks, [{otp_cth, Hook}]},
                          {auto_compile, false}, {basic_html, true}]),
    io:format("~0p~n", [Result]),
    halt().
