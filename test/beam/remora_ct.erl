%% remora_ct: starts and stops the real things that the suites put together - a private epmd, OTP nodes of
%% release 25, 27 and 29, and the node under test (nut), which is the remora program or, to prove the suites
%% themselves, an OTP node in its role.
%%
%% - Every suite has an epmd of its own on a free port, so suites and the machine's own nodes never meet.
%% - OTP nodes are steered over their standard input and output (`peer', connection => standard_io), so a
%%   test still reaches a node that is cut off, and the test node itself is no member of any cluster.
%% - Each started thing is a map with its `os_pid'. What is stopped is stopped by that pid, and all of them
%%   watch their standard input, so an interrupted run leaves nothing behind either.
%% - Nothing sleeps for luck: wait_until/2 asks again until a deadline.
%%
%% Environment (set by run.sh): REMORA_OTP releases to test, as "25 27 25+27"; REMORA_NUT remora or beam; REMORA_BIN,
%% REMORA_TESTNODE the programs; REMORA_OTP_ROOTS the folder with the roots otp27 and otp29; REMORA_IN_OTP what enters one.
-module(remora_ct).

%% shape of a suite
-export([all/0, all/1, groups/1, groups/2, start_suite/2, stop_suite/1, start_group/3, stop_group/1,
         start_nut/1, start_nut/2, stop_nut/1, start_node_like_nut/2, unique/1, lacks/1]).
%% what a case asks for
-export([nut/1, nut_kind/0, peer/2, peers/1, epmd_port/1, cookie/1, opts/1, seed/0]).
%% real things
-export([start_epmd/1, start_epmd/2, start_peer/1, start_remora/1, start_ready/4, start_program/4, start_guarded/4,
         await_line/2, stop/1, kill/1, freeze/1, thaw/1, signal/2,
         terminate/1, leaves_at_once/1, interrupt/1, close_stdin/1, give/3, await_exit/2, alive/1]).
-export([apply_term/3, apply_sent/1, take_modules/1, otp_root/1, tmp_path/1, outside/2]).
-export([rcall/4, rcall/5, run/2, run/3, load/2, log_lines/1, connect/2]).
%% time and ports
-export([pmap/2, wait_until/2, free_port/0, elapsed/1, elapsed/2, this_vm/0, queued/1, queued_since/2, remora_program/0]).
-export([command/2, command_output/2, forwarded/2]).

-define(HOST, "127.0.0.1").
-define(READY_MS, 10_000).
-define(CALL_MS, 120_000).
-define(SIGNALLER, remora_ct_signaller).

%% ---- shape of a suite ----------------------------------------------------------------------------

%% The groups to run: the same cases against each release. Who speaks with several nodes at once (all(mixed)) meets those of
%% two releases in one cluster, too.
all() -> [{group, group_name(R)} || R <- releases(), not lists:member($+, R)].
all(mixed) -> [{group, group_name(R)} || R <- releases()].

releases() ->
    case string:lexemes(os:getenv("REMORA_OTP", ""), " ") of
        [] -> default_releases();
        Releases -> Releases
    end.

%% The machine's release and the newer ones that otp.sh unpacks: each alone, and each mixed with the next.
default_releases() ->
    Releases = [integer_to_list(R) || R <- [?OTP_RELEASE | [Newer || Newer <- [27, 29], Newer > ?OTP_RELEASE]]],
    Releases ++ [Older ++ "+" ++ Newer || {Older, Newer} <- lists:zip(lists:droplast(Releases), tl(Releases))].

group_name(Releases) -> list_to_atom("otp" ++ Releases).

releases_of(Group) ->
    "otp" ++ Releases = atom_to_list(Group),
    [list_to_integer(R) || R <- string:lexemes(Releases, "+")].

groups(Cases) -> groups(Cases, []).
groups(Cases, Properties) -> [{group_name(R), Properties, Cases} || R <- releases()].

start_suite(Suite, Config) ->
    Epmd = start_epmd(dir(Config)),
    Cookie = "cookie" ++ integer_to_list(rand:uniform(1 bsl 48)),
    [{suite, Suite}, {epmd, Epmd}, {cookie, Cookie} | tls(Suite, Config)].

%% Under TLS every node that is started with opts/1 is: tls_SUITE, and any suite with REMORA_TLS=1.
tls(Suite, Config) ->
    case Suite =:= tls_SUITE orelse os:getenv("REMORA_TLS", "") =/= "" of
        true ->
            Authority = authority:new(filename:join(dir(Config), "authority")),
            Certificate = authority:issue(Authority, "node", #{}),
            ok = raw_dist:over_tls(Certificate),
            true = os:putenv("REMORA_TLS_OPTFILE", authority:optfile(?OTP_RELEASE, Certificate, [])), % for commands
            [{authority, Authority}, {tls, Certificate} | Config];
        false -> Config
    end.

stop_suite(Config) ->
    ok = raw_dist:over_tls(none),
    true = os:unsetenv("REMORA_TLS_OPTFILE"),
    stop(proplists:get_value(epmd, Config)).

%% Starts the OTP nodes that the cases of a group share; Peers is one map of options for each.
start_group(Group, Config, Peers) ->
    Releases = releases_of(Group),
    case [R || R <- Releases, R =/= ?OTP_RELEASE, not filelib:is_file(filename:join(otp_root(R), ".otp"))] of
        [Missing | _] ->
            Why = lists:concat(["no OTP ", Missing, " in ", otp_root(Missing), ": see test/support/otp.sh"]),
            os:getenv("REMORA_OTP", "") =:= "" orelse ct:fail(Why),
            lacks(Why);
        [] ->
            Config1 = [{releases, Releases} | Config],
            Started = [start_peer(maps:merge(peer_opts(N, Config1), Opts))
                       || {N, Opts} <- lists:enumerate(Peers)],
            [{peers, Started} | Config1]
    end.

%% Skips a case that this machine cannot run. CI must run every case, so there it fails.
lacks(Why) ->
    os:getenv("CI", "") =:= "" orelse ct:fail(Why),
    {skip, Why}.

stop_group(Config) ->
    lists:foreach(fun stop/1, peers(Config)).

peer_opts(N, Config) ->
    (opts(Config))#{name => list_to_atom("p" ++ integer_to_list(N)), release => release(N, Config)}.

%% Nodes alternate between the releases of the group, so a mixed one has both as soon as it has two.
release(N, Config) ->
    Releases = proplists:get_value(releases, Config),
    lists:nth((N - 1) rem length(Releases) + 1, Releases).

%% Starts the node under test for one case. Options: those of start_remora/1 or start_peer/1, of which
%% `name', `hidden', `ticktime', `cookie', `port' and `no_epmd' mean the same for both; `args' is for remora
%% alone and `otp_args' for OTP nodes alone.
start_nut(Config) -> start_nut(Config, #{}).
start_nut(Config, Opts) ->
    [{nut, start_node_like_nut(Config, Opts)} | Config].

%% The same for a case that wants more than one, or one of its own.
start_node_like_nut(Config, Opts0) ->
    Opts = maps:merge((opts(Config))#{name => unique("nut")}, Opts0),
    case nut_kind() of
        remora -> start_remora(Opts#{program => testnode_program()});
        beam -> start_beam_nut(Opts#{release => release(1, Config)})
    end.

%% A name that no other node of this run has.
unique(Prefix) ->
    list_to_atom(Prefix ++ integer_to_list(erlang:unique_integer([positive]))).

%% The default is fixed, so that every commit meets the same faults and histories.
seed() ->
    case os:getenv("REMORA_SEED", "1") of
        "random" ->
            Seed = rand:uniform(1 bsl 32),
            io:format(standard_error, "REMORA_SEED=~b~n", [Seed]),
            Seed;
        Number ->
            list_to_integer(Number)
    end.

start_beam_nut(Opts) ->
    Nut = start_peer(Opts),
    ok = rcall(Nut, testnode, start, []),
    Nut.

%% A node that SIGTERM does not end in order fails the case: that is how a sanitizer's report shows.
stop_nut(Config) ->
    Nut = nut(Config),
    WasAlive = alive(Nut),
    case stop(Nut) of
        ok -> ok;
        0 -> ok;
        _ when not WasAlive -> ok;
        Status -> {fail, {nut_exit_status, Status, log_lines(Nut)}}
    end.

%% ---- what a case asks for --------------------------------------------------------------------------

nut(Config) -> proplists:get_value(nut, Config).
nut_kind() -> list_to_atom(os:getenv("REMORA_NUT", "remora")).
peers(Config) -> proplists:get_value(peers, Config, []).
peer(N, Config) -> lists:nth(N, peers(Config)).
epmd_port(Config) -> maps:get(port, proplists:get_value(epmd, Config)).
cookie(Config) -> proplists:get_value(cookie, Config).

%% What every node of this suite is started with.
opts(Config) ->
    (maps:from_list([{tls, Tls} || {tls, Tls} <- Config]))
    #{epmd_port => epmd_port(Config), cookie => cookie(Config), dir => dir(Config),
      app_nodes => owners() ++ [atom_to_list(Node) || {driver, #{node := Node}} <- Config],
      modules => [proplists:get_value(suite, Config)]}.

dir(Config) -> proplists:get_value(priv_dir, Config, tmp_dir()).

tmp_dir() -> os:getenv("TMPDIR", "/tmp").
%% For what VMs write and read, by the same name in each root (in_otp.sh). Other suites run beside this one.
tmp_path(Name) -> filename:join(tmp_dir(), Name ++ "_" ++ os:getpid()).

%% What a VM of this release has as Path, as it is called out here.
outside(?OTP_RELEASE, Path) -> Path;
outside(Release, Path) -> otp_root(Release) ++ Path.

%% ---- epmd ------------------------------------------------------------------------------------------

%% A port that is free may be somebody else's a moment later.
start_epmd(Dir) -> start_epmd(Dir, free_port(), 20).
start_epmd(Dir, Port, Tries) ->
    try start_epmd(Dir, Port)
    catch error:{epmd_died, Port} when Tries > 1 -> start_epmd(Dir, free_port(), Tries - 1)
    end.
start_epmd(Dir, Port) ->
    PortStr = integer_to_list(Port),
    %% epmd does not watch its standard input, so this shell does it: at its end it ends epmd.
    Script = "epmd -port " ++ PortStr ++ " -relaxed_command_check >/dev/null 2>&1 </dev/null & "
             "echo $!; read _; kill $! 2>/dev/null; wait $!",
    Program = start_program("/bin/sh", ["-c", Script], [], filename:join(Dir, "epmd.log")),
    {line, Pid} = await_line(Program, ?READY_MS),
    Epmd = Program#{kind => epmd, os_pid => list_to_integer(binary_to_list(Pid)), port => Port},
    wait_until(fun() -> (alive(Epmd) orelse error({epmd_died, Port})) andalso answers(Port) end, ?READY_MS),
    Epmd.

answers(Port) ->
    case gen_tcp:connect(?HOST, Port, [], 1000) of
        {ok, S} -> gen_tcp:close(S), true;
        {error, _} -> false
    end.

%% ---- OTP nodes -------------------------------------------------------------------------------------

%% Options: name, epmd_port, cookie, dir; release 25 | 27 | 29; otp_args [string()]; env [{K, V}]; hidden boolean();
%% ticktime seconds; port (a fixed listen port); no_epmd boolean(); host (an address of this machine); modules to load beside the helpers;
%% tls, a certificate of authority:issue/3, and tls_options, more of its option file;
%% enter [string()], a command that starts it elsewhere and becomes it.
start_peer(Opts = #{name := Name, dir := Dir}) ->
    Release = maps:get(release, Opts, ?OTP_RELEASE),
    Log = filename:join(Dir, lists:concat([Name, "-otp", Release, ".log"])),
    PeerOpts = #{connection => standard_io, name => Name, host => host(Opts), longnames => true,
                 exec => logged(maps:get(enter, Opts, []) ++ erl(Release)), args => peer_args(Opts), env => [{"PROGRAM_LOG", Log} | peer_env(Opts)],
                 peer_down => continue, wait_boot => 30_000},
    IsNamed = maps:get(named, Opts, true),
    case hold(fun() -> held_peer(Log, maps:without([Key || not IsNamed, Key <- [name, host, longnames]], PeerOpts)) end) of
        {ok, Holder, {Server, Node}} ->
            Peer = #{kind => peer, holder => Holder, server => Server, node => Node, release => Release,
                     log => Log, opts => Opts, args => peer_args(Opts)},
            load_first(Peer),
            load(Peer, [raw_dist, testnode, calc | maps:get(modules, Opts, [])]),
            OsPid = list_to_integer(rcall(Peer, os, getpid, [])),
            Peer#{os_pid => OsPid, port => IsNamed andalso listen_port(Peer), creation => rcall(Peer, erlang, system_info, [creation])};
        {error, Reason} ->
            error({no_peer, Name, Release, Reason, Log})
    end.

%% The node's own output goes to a file: the group leader of the test case that starts it ends too early.
held_peer(Log, PeerOpts) ->
    {ok, File} = file:open(Log, [append, {encoding, utf8}]),
    group_leader(File, self()),
    {ok, Server, Node} = peer:start(PeerOpts),
    {Server, Node}.

erl(?OTP_RELEASE) -> [os:find_executable("erl")];
erl(Release) -> [os:getenv("REMORA_IN_OTP"), otp_root(Release), "erl"].

%% A program whose standard error goes to the file PROGRAM_LOG. The shell becomes the program: same pid.
logged(Command) -> {"/bin/sh", ["-c", "exec \"$0\" \"$@\" 2>>\"$PROGRAM_LOG\"" | Command]}.

otp_root(Release) -> filename:join(os:getenv("REMORA_OTP_ROOTS", "build"), lists:concat([otp, Release])).

peer_args(Opts) ->
    %% 25's table of processes: what newer ones have is 8 MB more, and its pages a third of those that a start touches.
    ["+P", integer_to_list(maps:get(process_limit, Opts, 262_144)), "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none",
     "-start_epmd", "false", "-setcookie", maps:get(cookie, Opts),
     "-kernel", "inet_dist_use_interface", lists:flatten(io_lib:format("~0p", [maps:get(interface, Opts, address(Opts))]))]
    ++ case {tuple_size(address(Opts)), maps:is_key(tls, Opts)} of
           {8, false} -> ["-proto_dist", "inet6_tcp"];
           {8, true} -> ["-proto_dist", "inet6_tls"];
           {4, false} -> [];
           {4, true} -> ["-proto_dist", "inet_tls"]
       end
    ++ lists:append([["-ssl_dist_optfile", authority:optfile(maps:get(release, Opts, ?OTP_RELEASE), Tls, maps:get(tls_options, Opts, []))]
                     || {ok, Tls} <- [maps:find(tls, Opts)]])
    ++ ["-hidden" || maps:get(hidden, Opts, false)]
    ++ kernel(net_ticktime, maps:find(ticktime, Opts))
    ++ port_args(Opts)
    ++ maps:get(otp_args, Opts, []).

%% The host part of a node's name is an address of this machine, and what it listens on.
host(Opts) -> maps:get(host, Opts, ?HOST).
address(#{interface := Address}) -> Address;
address(Opts) ->
    {ok, Address} = inet:parse_address(host(Opts)),
    Address.

kernel(_, error) -> [];
kernel(Key, {ok, Value}) -> ["-kernel", atom_to_list(Key), lists:flatten(io_lib:format("~0p", [Value]))].

port_args(#{no_epmd := true, port := Port}) -> ["-erl_epmd_port", integer_to_list(Port)];
port_args(#{port := Port}) ->
    kernel(inet_dist_listen_min, {ok, Port}) ++ kernel(inet_dist_listen_max, {ok, Port});
port_args(_) -> [].

peer_env(#{epmd_port := Port} = Opts) ->
    [{"ERL_EPMD_PORT", integer_to_list(Port)}, {"ERL_CRASH_DUMP", "/dev/null"}, {"ERL_FLAGS", false},
     {"ERL_AFLAGS", false}, {"ERL_ZFLAGS", false}, {"ERL_LIBS", false} | maps:get(env, Opts, [])].

%% The only listening socket of a fresh node is that of its distribution.
listen_port(Peer) ->
    run(Peer, fun() ->
        Ports = [P || Port <- erlang:ports(), {ok, {_, P}} <- [listening(Port)]],
        case Ports of [P | _] -> P; [] -> undefined end
    end).

listening(Port) ->
    case {erlang:port_info(Port, name), prim_inet:getstatus(Port)} of
        {{name, "tcp_inet"}, {ok, Status}} ->
            case lists:member(listen, Status) of true -> inet:sockname(Port); false -> no end;
        _ -> no
    end.

%% Gives modules of this test run to a node. They go through a file and are loaded together, because a peer reads its standard
%% input character by character, and each separate load copies the VM's table of exports.
load(#{release := Release} = Peer, Modules) ->
    Path = tmp_path(atom_to_list(unique("modules"))),
    ok = file:write_file(outside(Release, Path), packed(Peer, Modules)),
    try ok = call(Peer, ?MODULE, take_modules, [Path], ?CALL_MS)
    after file:delete(outside(Release, Path))
    end.

%% This one takes the others there.
load_first(Peer) ->
    [Code] = binary_to_term(packed(Peer, [?MODULE])),
    {module, ?MODULE} = call(Peer, code, load_binary, tuple_to_list(Code), ?CALL_MS).

take_modules(Path) ->
    {ok, Packed} = file:read_file(Path),
    Modules = lists:ukeysort(1, binary_to_term(Packed)),
    [code:purge(Module) || {Module, _, _} <- Modules, erlang:check_old_code(Module)],
    {WithOnLoad, Others} = lists:partition(fun({Module, _, _}) -> Module =:= remora_settings end, Modules),
    ok = code:atomic_load(Others),
    [{module, Module} = code:load_binary(Module, File, Code) || {Module, File, Code} <- WithOnLoad],
    ok.

packed(Peer, Modules) ->
    Key = {?MODULE, packed, compiler(Peer), Modules},
    case persistent_term:get(Key, none) of
        none ->
            Packed = term_to_binary([object_code(Peer, Module) || Module <- Modules]),
            persistent_term:put(Key, Packed),
            Packed;
        Packed -> Packed
    end.

object_code(Peer, Module) ->
    {Module, Beam, File} = code:get_object_code(Module),
    {Module, File, object_code(compiler(Peer), Peer, Module, Beam)}.

%% OTP 29 does not load what 25 has compiled: it compiles it itself.
compiler(#{release := Release}) when Release =:= 29, Release > ?OTP_RELEASE -> 29;
compiler(_) -> machine.

object_code(machine, _, Module, Beam) ->
    {ok, Module, Chunks} = beam_lib:all_chunks(Beam),
    {ok, Code} = beam_lib:build_module([Chunk || {Name, _} = Chunk <- Chunks, Name =/= "Dbgi"]),
    Code;
object_code(29, Peer, Module, Beam) ->
    {Code, Md5} = compiled(Peer, Module, Beam),
    persistent_term:put({?MODULE, 29, Module, Module:module_info(md5)}, {Code, Md5}),
    Code.

%% Once for all suites of a run, beside our own. Another process may write the same file now: it is there whole or not at all.
compiled(Peer, Module, Beam) ->
    File = filename:join([filename:dirname(code:which(?MODULE)), "otp29",
                          lists:concat([Module, "-", binary_to_list(binary:encode_hex(erlang:md5(Beam)))])]),
    case file:read_file(File) of
        {ok, Kept} -> binary_to_term(Kept);
        {error, enoent} ->
            {ok, {Module, [{abstract_code, {raw_abstract_v1, Forms}}]}} = beam_lib:chunks(Beam, [abstract_code]),
            {ok, Module, Code} = call(Peer, compile, noenv_forms, [Forms, [binary]], ?CALL_MS),
            {ok, {Module, Md5}} = call(Peer, beam_lib, md5, [Code], ?CALL_MS),
            ok = filelib:ensure_dir(File),
            Whole = lists:concat([File, ".", os:getpid(), ".", erlang:unique_integer([positive])]),
            ok = file:write_file(Whole, term_to_binary({Code, Md5})),
            ok = file:rename(Whole, File),
            {Code, Md5}
    end.

%% ---- remora ----------------------------------------------------------------------------------------

%% Options: name, epmd_port, cookie, dir; hidden, ticktime, port, no_epmd, host; args [string()] of `remora run';
%% env; program; lifeline false to leave `--lifeline stdin' out; ready false not to wait for the ready line.
start_remora(Opts = #{name := Name, dir := Dir}) ->
    Log = filename:join(Dir, lists:concat([Name, ".log"])),
    Env = [{"REMORA_COOKIE", maps:get(cookie, Opts, false)} | maps:get(env, Opts, [])],
    Program = maps:get(program, Opts, remora_program()),
    case maps:get(ready, Opts, true) of
        true -> (start_ready(Program, remora_args(Opts), Env, Log))#{opts => Opts};
        false -> (start_program(Program, remora_args(Opts), Env, Log))#{opts => Opts}
    end.

%% Starts a program and waits for the ready line on its standard output.
start_ready(Program, Args, Env, Log) ->
    Started = start_program(Program, Args, Env, Log),
    ready(Started, await_line(Started, ?READY_MS)).

remora_args(Opts = #{name := Name}) ->
    ["run", "--name", lists:concat([Name, "@", host(Opts)]), "--listen", host(Opts)]
    ++ ["--hidden" || maps:get(hidden, Opts, false)]
    ++ ["--no-epmd" || maps:get(no_epmd, Opts, false)]
    ++ flag("--epmd-port", maps:find(epmd_port, Opts))
    ++ flag("--net-ticktime", maps:find(ticktime, Opts))
    ++ flag("--port", maps:find(port, Opts))
    ++ lists:append([["--dist-tls-optfile", authority:optfile(?OTP_RELEASE, Tls, [])] || {ok, Tls} <- [maps:find(tls, Opts)]])
    ++ lists:append([["--app-node", Node] || Node <- maps:get(app_nodes, Opts, owners() -- [lists:concat([Name, "@", host(Opts)])])])
    ++ case maps:get(lifeline, Opts, true) of true -> ["--lifeline", "stdin"]; false -> [] end
    ++ maps:get(args, Opts, []).

%% Those that a suite steers nodes from stand for an application's VM: others may only ask what there is.
owners() ->
    [lists:concat([Name, "@", ?HOST]) || Name <- [p1, p2, p3, p4, p5, p6, driver, asker]].

flag(_, error) -> [];
flag(Flag, {ok, Value}) -> [Flag, lists:concat([Value])].

ready(Remora, {line, Line}) ->
    Fields = maps:from_list([{Key, field(Line, Key)} || Key <- [event, node, port, creation, version]]),
    "ready" = maps:get(event, Fields),
    Remora#{node => list_to_atom(maps:get(node, Fields)), port => list_to_integer(maps:get(port, Fields)),
            creation => list_to_integer(maps:get(creation, Fields)), version => maps:get(version, Fields),
            ready => Line};
ready(Remora, Other) ->
    error({not_ready, Other, log_lines(Remora)}).

%% The ready line is flat JSON, and OTP 25 has no JSON reader: one expression finds a field in it.
field(Line, Key) ->
    Pattern = ["\"", atom_to_list(Key), "\"\\s*:\\s*(?:\"([^\"]*)\"|([0-9]+))"],
    case re:run(Line, Pattern, [{capture, all_but_first, list}]) of
        {match, Groups} -> lists:append(Groups);
        nomatch -> error({no_field_in_ready_line, Key, Line})
    end.

remora_program() -> os:getenv("REMORA_BIN", "priv/remora").
testnode_program() -> os:getenv("REMORA_TESTNODE", "build/release/test/support/testnode").

%% ---- everything that was started -------------------------------------------------------------------

%% Orderly: OTP nodes halt, programs get SIGTERM. Returns the exit status of a program.
stop(undefined) ->
    ok;
stop(#{kind := peer, server := Server, holder := Holder} = Peer) ->
    thaw(Peer),
    catch peer:stop(Server),
    gone(Peer),
    release_holder(Holder);
stop(#{kind := epmd, holder := Holder} = Epmd) ->
    kill(Epmd),
    release_holder(Holder);
stop(#{holder := Holder} = Program) ->
    case ask(Holder, has_ended, ?READY_MS) of
        true -> ok; % its number may be a stranger's by now
        _ -> thaw(Program), terminate(Program)
    end,
    Status = await_exit(Program, 10_000),
    release_holder(Holder),
    Status.

%% What a dead parent looks like to a program started with `--lifeline stdin'.
close_stdin(#{holder := Holder} = Program) ->
    release_holder(Holder),
    Program.

%% What a request to it may then name {given, Handle}: a path or a secret. It reads its standard input as its lifeline. Another
%% handle each time: a request may be there before the line, and would get what an earlier one said.
give(#{holder := Holder}, What, Text) ->
    Ref = make_ref(),
    Handle = lists:concat([What, erlang:unique_integer([positive])]),
    Holder ! {say, self(), Ref, ["given ", Handle, $\s, binary:encode_hex(unicode:characters_to_binary(Text))]},
    receive {Ref, ok} -> {given, list_to_binary(Handle)} end.

terminate(Thing) -> signal("TERM", Thing).
interrupt(Thing) -> signal("INT", Thing).

%% Returns when it stands: after the signal its threads may run on for 20 ms, on a busy machine.
freeze(#{os_pid := Pid} = Thing) ->
    ok = signal("STOP", Thing),
    Threads = "/proc/" ++ integer_to_list(Pid) ++ "/task",
    wait_until(fun() ->
                   {_, Ids} = file:list_dir(Threads),
                   is_atom(Ids) orelse lists:all(fun(Id) -> not runs(filename:join(Threads, Id)) end, Ids)
               end, ?READY_MS),
    ok.

thaw(Thing) -> signal("CONT", Thing).
kill(Thing) ->
    signal("KILL", Thing),
    gone(Thing).

%% By one shell for all: to start one costs more than most cases do.
signal(Signal, #{os_pid := Pid}) ->
    whereis(?SIGNALLER) =/= undefined orelse spawn(fun start_signaller/0),
    wait_until(fun() -> whereis(?SIGNALLER) =/= undefined end, ?READY_MS),
    Ref = monitor(process, ?SIGNALLER),
    ?SIGNALLER ! {signal, self(), Ref, ["kill -", Signal, $\s, integer_to_list(Pid), " 2>/dev/null; echo\n"]},
    receive
        {Ref, sent} -> demonitor(Ref, [flush]), ok;
        {'DOWN', Ref, process, _, Reason} -> error({no_signaller, Reason})
    end.

start_signaller() ->
    try register(?SIGNALLER, self()) of
        true -> signaller(open_port({spawn_executable, "/bin/sh"}, [stream, use_stdio]))
    catch
        error:badarg -> ok % another was first
    end.

signaller(Shell) ->
    receive
        {signal, From, Ref, Command} ->
            true = port_command(Shell, Command),
            receive {Shell, {data, _}} -> From ! {Ref, sent} end,
            signaller(Shell)
    end.

gone(Thing) ->
    wait_until(fun() -> not alive(Thing) end, 10_000),
    ok.

%% A process that has ended is a zombie (Z) until its parent reaps it, and dead (X) while it does.
alive(#{os_pid := Pid}) -> not lists:member(state("/proc/" ++ integer_to_list(Pid)), [$Z, $X, gone]).

runs(Thread) -> not lists:member(state(Thread), [$T, $Z, $X, gone]).

%% Of a process or of one of its threads: the letter that proc(5) has for it.
state(Directory) ->
    case file:read_file(filename:join(Directory, "stat")) of
        {ok, Stat} ->
            [_, AfterName] = string:split(Stat, ") ", trailing),
            binary:first(AfterName);
        {error, _} -> gone
    end.

%% The exit status of a program; an OTP node has none here.
await_exit(#{holder := Holder} = Program, Timeout) ->
    case ask(Holder, exit_status, Timeout) of
        {exit_status, Status} -> Status;
        released -> gone(Program);
        timeout -> error({still_running, Timeout, catch log_lines(Program)})
    end.

log_lines(#{log := Log}) ->
    case file:read_file(Log) of
        {ok, Text} -> string:split(string:trim(Text, trailing), "\n", all);
        {error, enoent} -> []
    end.

%% ---- calls into OTP nodes --------------------------------------------------------------------------

rcall(Peer, M, F, A) -> rcall(Peer, M, F, A, ?CALL_MS).
rcall(#{release := 29} = Peer, M, F, A, Timeout) -> call(Peer, ?MODULE, apply_term, [M, F, as_theirs(term_to_binary(A))], Timeout);
rcall(Peer, M, F, A, Timeout) -> call(Peer, M, F, A, Timeout).

call(#{kind := peer, server := Server}, M, F, A, Timeout) -> peer:call(Server, M, F, A, Timeout).

apply_term(M, F, Args) -> apply(M, F, binary_to_term(Args)).

%% A fun names its module by the hash of its code, which another compiler makes another one (NEW_FUN_EXT, Uniq).
as_theirs(Term) ->
    lists:foldl(fun({{?MODULE, 29, _, Ours}, {_, Theirs}}, T) -> binary:replace(T, Ours, Theirs, [global]);
                   (_, T) -> T
                end, Term, persistent_term:get()).

%% Runs a fun that another node has sent here. That node may have its module from another compiler.
apply_sent(Fun) ->
    case maps:from_list(erlang:fun_info(Fun)) of
        #{module := Module, new_uniq := Theirs} ->
            Term = binary:replace(term_to_binary(Fun), Theirs, Module:module_info(md5), [global]),
            (binary_to_term(Term))();
        #{type := external} -> Fun()
    end.

%% Runs a fun of a loaded module in one fresh process of that node.
run(Peer, Fun) -> run(Peer, Fun, ?CALL_MS).
run(Peer, Fun, Timeout) -> rcall(Peer, erlang, apply, [Fun, []], Timeout).

%% Connects two nodes and waits until both sides say so.
%% A connection that is just ending may still be there to be pinged.
connect(Peer, #{node := Node}) ->
    wait_until(fun() -> pong =:= rcall(Peer, net_adm, ping, [Node]) end, ?READY_MS),
    ok.

%% ---- time and ports --------------------------------------------------------------------------------

%% All at the same time; the answers in their order.
pmap(Fun, L) ->
    Me = self(),
    Refs = [begin Ref = make_ref(), spawn_link(fun() -> Me ! {Ref, Fun(X)} end), Ref end || X <- L],
    [receive {Ref, R} -> R end || Ref <- Refs].

%% Asks until the answer is not false; that answer is the result. A miss is an error that shows the wait. The last question
%% is put after the deadline, however long this process stood still before.
wait_until(Fun, Timeout) ->
    wait_until(Fun, erlang:monotonic_time(millisecond) + Timeout, Timeout).

wait_until(Fun, Deadline, Timeout) ->
    Over = erlang:monotonic_time(millisecond) >= Deadline,
    case Fun() of
        false ->
            case Over of
                true -> error({still_false_after_ms, Timeout});
                false ->
                    receive after 10 -> ok end,
                    wait_until(Fun, Deadline, Timeout)
            end;
        Answer -> Answer
    end.

elapsed(Fun) ->
    Start = erlang:monotonic_time(millisecond),
    Result = Fun(),
    {erlang:monotonic_time(millisecond) - Start, Result}.

%% The same without the time in which what takes part, this VM among it, was ready to run and had no processor: that a
%% machine is busy says nothing about a program. In quiet it is the same as elapsed/1.
elapsed(Others, Fun) ->
    Parts = [this_vm() | Others],
    Before = queued(Parts),
    {Ms, Result} = elapsed(Fun),
    {max(0, Ms - queued_since(Before, Parts)), Result}.

this_vm() -> #{os_pid => list_to_integer(os:getpid())}.

%% How long the threads of each program or peer have been ready to run without a processor: the second figure, in ns, of
%% /proc/PID/task/TID/schedstat.
queued(Parts) -> maps:from_list([{Pid, lists:sum([waited(File) || File <- stats(Pid)])} || #{os_pid := Pid} <- Parts]).
stats(Pid) -> filelib:wildcard(lists:concat(["/proc/", Pid, "/task/*/schedstat"])).
waited(File) ->
    case file:read_file(File) of
        {ok, Text} -> binary_to_integer(lists:nth(2, binary:split(Text, <<" ">>, [global])));
        {error, _} -> 0 % it has ended
    end.

%% The ms of it since then. Who was not there yet has waited since its start.
queued_since(Before, Parts) ->
    lists:sum([max(0, Now - maps:get(Pid, Before, 0)) || {Pid, Now} <- maps:to_list(queued(Parts))]) div 1_000_000.

%% A node that is told to end has a second for peers that hang, and needs it for no other. A busy machine may be slow, but not
%% each time.
leaves_at_once(Start) ->
    wait_until(fun() ->
        Node = Start(),
        {Ms, 0} = elapsed(fun() -> terminate(Node), await_exit(Node, 10_000) end),
        stop(Node),
        Ms < 500
    end, 10_000).

%% Of none that the system gives to who asks for any: until it is used, one of those may be another node's.
free_port() ->
    Port = 10_000 + rand:uniform(20_000),
    case gen_tcp:listen(Port, [{ip, {127, 0, 0, 1}}]) of
        {ok, L} -> gen_tcp:close(L), Port;
        {error, eaddrinuse} -> free_port()
    end.

%% ---- holders: ports and peers live as long as the thing, not as the test case that started it --------

hold(Start) ->
    {Pid, Mon} = spawn_monitor(fun() -> process_flag(trap_exit, true), exit_or_hold(Start) end),
    Ref = make_ref(),
    Pid ! {ask, self(), Ref, started},
    receive
        {Ref, Result} -> demonitor(Mon, [flush]), {ok, Pid, Result};
        {'DOWN', Mon, process, Pid, Reason} -> {error, Reason}
    end.

exit_or_hold(Start) ->
    Result = Start(),
    receive {ask, From, Ref, started} -> From ! {Ref, Result} end,
    receive release -> ok end.

release_holder(Holder) ->  % also of a thing released before
    Mon = monitor(process, Holder),
    Holder ! release,
    receive {'DOWN', Mon, process, Holder, _} -> ok end.

%% Runs a command of remora with the suite's cookie and epmd. Returns its exit status, and its output with its errors.
command(Config, Words) ->
    Port = open_port({spawn_executable, remora_program()},
                     [{args, [lists:concat([Word]) || Word <- Words]}, binary, exit_status, stderr_to_stdout,
                      {env, [{"REMORA_COOKIE", lists:concat([cookie(Config)])}, {"ERL_EPMD_PORT", integer_to_list(epmd_port(Config))}]}]),
    command_output(Port, []).

command_output(Port, Output) ->
    receive
        {Port, {data, More}} -> command_output(Port, [Output, More]);
        {Port, {exit_status, Status}} -> {Status, iolist_to_binary(Output)}
    end.

%% Calls Fun with another port that leads to Port for one connection. A command finds no owner's socket for it, as if it ran on
%% another host.
forwarded(Port, Fun) ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {ip, {127, 0, 0, 1}}]),
    {ok, Front} = inet:port(Listener),
    _ = spawn(fun() ->
        {ok, In} = gen_tcp:accept(Listener),
        {ok, Out} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary]),
        forward(#{In => Out, Out => In})
    end),
    try Fun(Front) after gen_tcp:close(Listener) end.

forward(Other) ->
    receive
        {tcp, From, Bytes} -> _ = gen_tcp:send(maps:get(From, Other), Bytes), forward(Other);
        _Closed -> ok
    end.

%% A program of the system: standard output as lines, standard error in the log file.
start_program(Exec, Args, Env, Log) ->
    Caller = self(),
    Ref = make_ref(),
    Holder = spawn(fun() ->
        {Shell, ShellArgs} = logged([Exec | Args]),
        Port = open_port({spawn_executable, Shell},
                         [{args, ShellArgs}, {env, [{"PROGRAM_LOG", Log} | Env]},
                          {line, 65536}, binary, exit_status, use_stdio]),
        {os_pid, OsPid} = erlang:port_info(Port, os_pid),
        Caller ! {Ref, OsPid},
        program(Port, [], running, [])
    end),
    receive {Ref, OsPid} -> #{kind => program, holder => Holder, os_pid => OsPid, log => Log} end.

%% Lines are handed out in order, each once; who asks too early waits in Asking.
program(Port, Lines, Status, Asking) ->
    receive
        {Port, {data, {_, Line}}} -> answer(Port, Lines ++ [Line], Status, Asking);
        {Port, {exit_status, Code}} -> answer(Port, Lines, {exit_status, Code}, Asking);
        {ask, From, Ref, has_ended} -> From ! {Ref, Status =/= running}, program(Port, Lines, Status, Asking);
        {ask, From, Ref, What} -> answer(Port, Lines, Status, Asking ++ [{From, Ref, What}]);
        {say, From, Ref, Line} ->
            true = port_command(Port, [Line, $\n]),
            _ = erlang:port_info(Port, connected), % it is written
            From ! {Ref, ok},
            program(Port, Lines, Status, Asking);
        release -> ok
    end.

answer(Port, [Line | Lines], Status, Asking) when Asking =/= [] ->
    case lists:keytake(line, 3, Asking) of
        {value, {From, Ref, line}, Rest} -> From ! {Ref, {line, Line}}, answer(Port, Lines, Status, Rest);
        false -> answer_status(Port, [Line | Lines], Status, Asking)
    end;
answer(Port, Lines, Status, Asking) ->
    answer_status(Port, Lines, Status, Asking).

answer_status(Port, Lines, running, Asking) ->
    program(Port, Lines, running, Asking);
answer_status(Port, Lines, Status, Asking) ->
    [From ! {Ref, Status} || {From, Ref, What} <- Asking, What =:= exit_status orelse Lines =:= []],
    program(Port, Lines, Status, [A || {_, _, line} = A <- Asking, Lines =/= []]).

%% The same for a program that does not watch its standard input: a shell does it, and ends with the program's status.
start_guarded(Exec, Args, Env, Log) ->
    Script = "sh -c 'echo $$; exec \"$0\" \"$@\"' \"$0\" \"$@\" & p=$!; " % its pid comes before all that it says
             "exec 3<&0; (read _ <&3; kill -KILL $p 2>/dev/null) & guard=$!; "
             "wait $p 2>/dev/null; code=$?; kill $guard 2>/dev/null; exit $code",
    Program = start_program("/bin/sh", ["-c", Script, Exec | Args], Env, Log),
    {line, Pid} = await_line(Program, ?READY_MS),
    Program#{os_pid => list_to_integer(binary_to_list(Pid))}.

await_line(#{holder := Holder}, Timeout) -> ask(Holder, line, Timeout).

ask(Holder, What, Timeout) ->
    Ref = monitor(process, Holder),
    Holder ! {ask, self(), Ref, What},
    receive
        {Ref, Answer} -> demonitor(Ref, [flush]), Answer;
        {'DOWN', Ref, process, Holder, _} -> released
    after Timeout -> demonitor(Ref, [flush]), timeout
    end.
