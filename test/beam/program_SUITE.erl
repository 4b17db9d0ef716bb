%% program_SUITE: the program as people and scripts meet it: what it prints where, its exit codes, its configuration and
%% cookie, its last moments. Every mistake is answered by what was tried, what was found and what to do.
-module(program_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").
-include_lib("kernel/include/file.hrl").

cases() ->
    [ping, visitors_have_few_names, names, nodes, status, status_in_a_terminal, call, call_out_of_memory, times_with_units,
     call_arguments, call_prints_lists_as_otp, call_says_whether_it_may_have_run,
     json_of_every_command, reserved_words, lost_output,
     no_such_node, no_such_function, wrong_arguments, says_what_is_wrong, client_with_wrong_cookie, node_with_wrong_cookie,
     no_epmd, mute_epmd, global_names, name_taken, address_in_use, no_such_address, wrong_names,
     a_service_is_killed, leaves_on_sigterm, leaves_on_sigint, leaves_at_once, leaves_when_told_twice, leaves_when_told_until_the_end,
     leaves_with_lifeline, exit_waits_for_a_halting_vm, no_lifeline_to_watch, reads_again,
     tells_its_service_manager,
     config_file, config_mistakes, command_line_wins,
     cookie_is_created, cookie_in_xdg_place, cookie_order, cookie_file_mistakes, cookie_behind_a_link, cookie_of_somebody_else,
     cookie_file_as_otp, own_name_as_otp, cookie_of_systemd, cookie_is_never_told,
     ready_is_the_only_line, json_logs, term_logs, full_disk, closed_output, log_reader_stops, strangers_have_few_lines, names_that_forge,
     silent_name_server, keeps_its_memory_private, version_and_help].

peers() -> [#{}, #{}].

%% Each is said by its name, and nothing of it is passed over.
says_what_is_wrong(Config) ->
    #{node := Node} = peer(1, Config),
    Ask = fun(Args) -> {Code, _, Errors} = client(Config, Args), {Code, lists:flatten(Errors)} end,
    [begin
         {Code, Said} = Ask(Args),
         ?assertEqual({Args, Wanted}, {Args, Code}),
         ?assertNotEqual({Said, nomatch}, {Said, string:find(Said, Words)})
     end || {Wanted, Args, Words} <-
         [{2, ["nosuch"], "nosuch is not a command"},
          {2, ["run", "--config", "/tmp", "--name", "x@127.0.0.1"], "/tmp cannot be read"},
          {2, ["status", text(Node), "--timeout", "nan"], "got nan"},
          {1, ["groups", text(Node), "g", "--scope", "nosuch"], "nosuch is not running"},
          {2, ["call", text(Node), lists:duplicate(256, $m), "f"], "not a valid atom"},
          {2, ["call", text(Node), "erlang", <<16#ff>>], "not a valid atom"},
          {2, ["names", ""], "HOST is empty"},
          {2, ["names", text(Node)], "remora registered " ++ text(Node)},
          {2, ["run", "--name", "x@a host"], "not a valid node name"},
          {2, ["election", "raise", "-5", "--node", text(Node)], "got -5"},
          {2, ["election", "raise", "18446744073709551616", "--node", text(Node)], "got 18446744073709551616"}]],
    ?assertMatch({2, _, ["remora: ERL_EPMD_PORT is foo," ++ _]},
                 finished(remora_ct:start_program(bin(), ["names"], [{"ERL_EPMD_PORT", "foo"}], log(Config)))),
    ?assertMatch({0, ["5"], []}, client(Config, ["call", text(Node), "erlang", "abs", "--", "-5"])),
    Full = os:cmd(lists:flatten(["REMORA_COOKIE=", remora_ct:cookie(Config), " ", bin(), " names --epmd-port ",
                                 integer_to_list(remora_ct:epmd_port(Config)), " 2>&1 >/dev/full; echo $?"])),
    ?assertNotEqual(nomatch, string:find(Full, "cannot write the output")),
    ?assertEqual("1", lists:last(string:lexemes(Full, "\n"))).

%% ---- clients -------------------------------------------------------------------------------------------

ping(Config) ->
    [begin
         {0, [Line], []} = client(Config, ["ping", text(Node)]),
         match(Line, "^pong from " ++ text(Node) ++ " in [0-9.]+ ms$")
     end || #{node := Node} <- remora_ct:peers(Config)].

%% A VM makes an atom of each name, and a probe comes every ten seconds for years.
visitors_have_few_names(Config) ->
    #{node := Node} = Peer = peer(1, Config),
    Seen = rcall(Peer, ?MODULE, watch_visitors, []),
    [{0, _, _} = client(Config, ["ping", text(Node)]) || _ <- lists:seq(1, 30)],
    [{0, _, _} = Answer || Answer <- remora_ct:pmap(fun(_) -> client(Config, ["ping", text(Node)]) end, lists:seq(1, 10))],
    Names = rcall(Peer, ?MODULE, visitors, [Seen]),
    ct:pal("~p", [Names]),
    ?assert(length(Names) >= 2 andalso length(Names) =< 18).

watch_visitors() ->
    spawn(fun() ->
        ok = net_kernel:monitor_nodes(true, [{node_type, hidden}]),
        receive {names, From} -> From ! {self(), visited([])} end
    end).
visited(Names) -> receive {nodeup, Node, _} -> visited([Node | Names]); {nodedown, _, _} -> visited(Names) after 0 -> lists:usort(Names) end.
visitors(Seen) -> Seen ! {names, self()}, receive {Seen, Names} -> Names end.

names(Config) ->
    #{node := Node, port := Port} = peer(1, Config),
    {0, Lines, []} = client(Config, ["names"]),
    ?assert(lists:member(short(Node) ++ " at port " ++ integer_to_list(Port), Lines)),
    ?assertEqual({0, Lines, []}, client(Config, ["names", "localhost"])).

nodes(Config) ->
    [#{node := A} = PeerA, #{node := B} = PeerB] = remora_ct:peers(Config),
    connect(PeerA, PeerB),
    Hidden = start_remora(Config, ["--hidden"]),
    connect(PeerA, Hidden),
    {0, Lines, []} = client(Config, ["nodes", text(A)]),
    ?assert(lists:member(text(B), Lines)),
    ?assert(lists:member(text(maps:get(node, Hidden)) ++ " (hidden)", Lines)),
    ?assertEqual([], [L || L <- Lines, string:find(L, "remora-") =/= nomatch]),
    ?assertEqual(0, remora_ct:stop(Hidden)).

status(Config) ->
    #{node := Node, release := Release} = peer(1, Config),
    {0, Otp, []} = client(Config, ["status", text(Node)]),
    match(lists:join("\n", Otp), "OTP " ++ integer_to_list(Release) ++ ", [0-9]+ processes"),
    with_remora(Config, [], fun(#{node := Remora, port := Port} = Started) ->
        connect(peer(1, Config), Started),
        Status = fun() -> {0, Lines, []} = client(Config, ["status", text(Remora)]), Lines end,
        wait_until(fun() -> hd(Status()) =:= text(Remora) ++ "  ready" end, 10_000),
        Text = lists:flatten(lists:join("\n", Status())),
        match(Text, "remora [0-9.]+(-dev)?, up for .*, port " ++ integer_to_list(Port)),
        match(Text, "\n  " ++ text(Node) ++ " +up "),
        ?assertEqual(nomatch, string:find(Text, "\e")), % no terminal, no colours
        ?assertEqual(nomatch, string:find(Text, "remora-")) % nor whoever asks
    end).

%% In a terminal as narrow as a phone's nothing is wider than it, and each second there is another one.
status_in_a_terminal(Config) ->
    with_remora(Config, [], fun(#{node := Remora}) ->
        Command = lists:concat(["stty rows 12 cols 40; exec ", bin(), " status --watch ", Remora]),
        Watch = remora_ct:start_program(os:find_executable("script"), ["-qec", Command, "/dev/null"],
                                        env(Config, [{"TERM", "xterm"}]), log(Config)),
        [_, Screen | _] = screens(Watch, ""),
        remora_ct:stop(Watch),
        ?assertNotEqual(nomatch, string:find(Screen, "\e[32mready")),
        Plain = string:lexemes(re:replace(Screen, "\e\\[[0-9]*[A-Za-z]", "", [global, {return, list}]), "\r\n"),
        ?assert(length(Plain) =< 11),
        [?assert(length(Line) =< 40) || Line <- Plain]
    end).

call(Config) ->
    #{node := Node} = peer(1, Config),
    Call = fun(Arguments) -> client(Config, ["call", text(Node) | Arguments]) end,
    ?assertEqual({0, ["[1,2,3]"], []}, Call(["lists", "seq", "1", "3"])),
    ?assertEqual({0, ["'" ++ text(Node) ++ "'"], []}, Call(["erlang", "node"])),
    ?assertEqual({0, ["ok"], ["out of the function"]}, Call(["io", "put_chars", "\"out of the function\\n\""])),
    ?assertMatch({0, ["#Pid<" ++ _], []}, Call(["erlang", "whereis", "init"])),
    %% What is not printed whole is no success.
    Deep = fun(Levels) -> % {1,{k,[[..]],nil,nil}}: one more than the argument has
        Call(["gb_trees", "enter", "k", lists:duplicate(Levels, $[) ++ lists:duplicate(Levels, $]), "{0,nil}"])
    end,
    ?assertMatch({0, _, []}, Deep(1_023)),
    ?assertMatch({1, _, ["remora: the output is truncated" ++ _]}, Deep(1_024)).

%% What a shell hands over: several terms in one argument, negative numbers, atoms in need of quotes, options' looks.
call_arguments(Config) ->
    #{node := Node} = peer(1, Config),
    Echo = fun(Arguments) -> client(Config, ["call", text(Node), "erlang", "list_to_tuple" | Arguments]) end,
    ?assertEqual({0, ["{1,2}"], []}, Echo(["[1, 2]"])),
    ?assertEqual({0, ["-3"], []}, client(Config, ["call", text(Node), "erlang", "-", "3"])),
    ?assertEqual({0, ["-3"], []}, client(Config, ["call", text(Node), "erlang", "+", "-1", "-2"])),
    ?assertEqual({0, ["-1.5"], []}, client(Config, ["call", text(Node), "erlang", "+", "-1.0, -0.5"])),
    ?assertEqual({0, ["{-1,'an Atom',<<\"bin\">>,\"text\",#{a => [b|c]}}"], []},
                 Echo(["[-1, 'an Atom', <<\"bin\">>, \"text\", #{a => [b | c]}]"])),
    ?assertEqual({0, ["[255,1]"], []}, client(Config, ["call", text(Node), "lists", "append", "[16#ff], [1]"])).

%% The lists have each character around the limits of Latin-1 and Unicode: alone, in a text, and nested.
call_prints_lists_as_otp(Config) ->
    #{node := Node} = peer(1, Config),
    Codes = lists:seq(-1, 257) ++ [16#D7FF, 16#D800, 16#E000, 16#FFFD, 16#FFFE, 16#10000, 16#10FFFF, 16#110000],
    Lists = [[4369, 9100, 8080] | [List || Code <- Codes, List <- [[Code], [$a, Code, $z], ["a", [[Code]], []]]]],
    Echo = ["call", text(Node), "lists", "append", "[]", lists:flatten(io_lib:format("~w", [Lists]))],
    ?assertEqual(latin1, io:printable_range()),
    ?assertEqual({0, [lists:flatten(io_lib:format("~0p", [Lists]))], []}, client(Config, Echo)),
    {0, [Json], []} = client(Config, Echo ++ ["--json"]),
    ?assertEqual({ok, strings_to_binaries(Lists)}, json_text:decode(unicode:characters_to_binary(Json))),
    Binary = ["call", text(Node), "unicode", "characters_to_binary", "[1076,1086,1084]"],
    ?assertEqual({0, ["<<\"дом\"/utf8>>"], []}, client(Config, Binary)),
    ?assertEqual({0, ["\"дом\""], []}, client(Config, Binary ++ ["--json"])).

strings_to_binaries([_ | _] = List) ->
    case io_lib:printable_list(List) of
        true -> unicode:characters_to_binary(List);
        false -> lists:map(fun strings_to_binaries/1, List)
    end;
strings_to_binaries(Other) -> Other.

%% A tail call leaves no frame of the function that ran.
call_says_whether_it_may_have_run(Config) ->
    #{node := Node} = peer(1, Config),
    MayHaveRun = fun(Target, Call) ->
        {1, [], [Error]} = client(Config, ["call", text(Target) | Call]),
        match(Error, "undef"),
        lists:suffix("; the function may have run", Error)
    end,
    Missing = [["nomod", "nofun"], ["lists", "nofun", "1"], ["lists", "reverse"]],
    Deeper = [["lists", "map", "fun nomod:nofun/1", "[1]"], ["erlang", "apply", "nomod", "nofun", "[]"],
              ["erlang", "apply", "erlang", "nofun", "[1,2,3]"], ["erlang", "apply", "erlang", "apply", "[]"]],
    ?assertEqual(Deeper, [Call || Call <- Missing ++ Deeper, MayHaveRun(Node, Call)]),
    with_remora(Config, [], fun(#{node := Remora}) -> ?assertNot(MayHaveRun(Remora, ["nomod", "nofun", "1"])) end).

reserved_words(Config) ->
    #{node := Node} = peer(1, Config),
    ?assertEqual({0, ["['end','maybe','else']"], []},
                 client(Config, ["call", text(Node), "lists", "reverse", "[else,maybe,'end']"])).

%% The loop ends when the reader has gone.
lost_output(Config) ->
    Node = text(maps:get(node, peer(1, Config))),
    [begin
         Run = "\"$0\" " ++ Command,
         Closed = "trap '' PIPE; { while echo 2>&-; do :; done; " ++ Run ++ "; echo $? >&2; } | :",
         ?assertEqual({Command, {0, [], ["1"]}}, {Command, shell(Config, Closed)}),
         ?assertEqual({1, [], ["remora: cannot write the output: No space left on device"]},
                      shell(Config, Run ++ " >/dev/full"))
     end || Command <- ["--help", "settings", "names", "ping " ++ Node, "status --watch " ++ Node,
                        "call --json " ++ Node ++ " lists seq 1 50000"]],
    ok.

json_of_every_command(Config) ->
    #{node := Node} = peer(1, Config),
    Json = fun(Arguments) ->
        {0, [Line], []} = client(Config, Arguments),
        {ok, Value} = json_text:decode(Line),
        Value
    end,
    NodeText = list_to_binary(text(Node)),
    #{<<"node">> := NodeText, <<"answer">> := <<"pong">>, <<"ms">> := Ms} = Json(["ping", "--json", text(Node)]),
    ?assert(is_float(Ms)),
    ?assertMatch([#{<<"name">> := _, <<"port">> := _} | _], Json(["names", "--json"])),
    #{<<"node">> := NodeText, <<"visible">> := V, <<"hidden">> := H} = Json(["nodes", "--json", text(Node)]),
    ?assert(is_list(V) andalso is_list(H)),
    ?assertMatch(#{<<"otp_release">> := _, <<"processes">> := _}, Json(["status", "--json", text(Node)])),
    ?assertMatch(#{<<"a">> := [1, 2.5, <<"x">>, true]},
                 Json(["call", text(Node), "maps", "from_list", "[{a, [1, 2.5, <<\"x\">>, true]}]", "--json"])),
    with_remora(Config, [], fun(#{node := Remora}) ->
        ?assertMatch(#{<<"version">> := _, <<"uptime_ms">> := _}, Json(["status", "--json", text(Remora)])),
        ?assertMatch([#{<<"node">> := _, <<"sees">> := _} | _], Json(["status", "--all", "--json", text(Remora)])),
        ?assertMatch([#{<<"check">> := _, <<"is">> := <<"fine">>} | _], Json(["doctor", "--json", text(Remora)]))
    end).

no_such_node(Config) ->
    {1, [], [Unknown]} = client(Config, ["ping", "nobody@127.0.0.1"]),
    match(Unknown, "^remora: cannot connect to nobody@127.0.0.1: .*nobody"),
    {1, [], [NoHost]} = client(Config, ["ping", "nobody@no-such-host.invalid"]),
    match(NoHost, "no-such-host.invalid"),
    {1, [], [NoEpmd]} = client(Config, ["ping", "nobody@127.0.0.1", "--epmd-port", integer_to_list(remora_ct:free_port())]),
    match(NoEpmd, "epmd").

no_such_function(Config) ->
    #{node := Node} = peer(1, Config),
    {1, [], [Undef]} = client(Config, ["call", text(Node), "nomod", "nofun", "1"]),
    match(Undef, "nomod:nofun/1 on " ++ text(Node) ++ " failed: .*undef"),
    {1, [], [Raised]} = client(Config, ["call", text(Node), "erlang", "hd", "[]"]),
    match(Raised, "badarg").

%% Exit code 2, nothing on standard output, and the way out.
wrong_arguments(Config) ->
    #{node := Node} = peer(1, Config),
    [begin
         {2, [], Lines} = client(Config, Arguments),
         match(lists:join(" ", Lines), Text)
     end || {Arguments, Text} <-
        [{[], "subcommand"}, {["no-such-command"], "no-such-command|subcommand"}, {["ping"], "NODE"}, {["ping", "nohost"], "NAME@HOST"},
         {["ping", "a@b@c"], "NAME@HOST"}, {["ping", "--no-such-option", text(Node)], "no-such-option"},
         {["call", text(Node)], "MODULE"}, {["call", text(Node), "m"], "FUNCTION"},
         {["call", text(Node), "lists", "reverse", "[1"], "\\[1 is not an Erlang term"},
         {["ping", text(Node), "--timeout", "0"], "timeout"}, {["ping", text(Node), "--port", "70000"], "port"},
         {["ping", text(Node), "--epmd-port", "x"], "epmd-port"}, {["run"], "--name"}, {["run", "--name", "x@127.0.0.1", "--port", "-1"], "port"}]].

client_with_wrong_cookie(Config) ->
    #{node := Node} = peer(1, Config),
    {1, [], [Line]} = client(Config, ["ping", text(Node)], [{"REMORA_COOKIE", "notthecookie"}]),
    match(Line, "cookie differs.*--cookie-file"),
    ?assertEqual(nomatch, string:find(Line, "notthecookie")).

%% One clear line, and nobody else is disturbed.
node_with_wrong_cookie(Config) ->
    Peer = #{node := Asking} = peer(1, Config),
    with_remora(Config, [], fun(Remora = #{node := Node}) ->
        run(Peer, fun() -> true = erlang:set_cookie(Node, wrong_cookie) end),
        ?assertEqual(pang, rcall(Peer, net_adm, ping, [Node])),
        wait_until(fun() -> [] =/= about(Asking, Remora) end, 5_000),
        [Line] = about(Asking, Remora),
        match(Line, "cookie"),
        connect(peer(2, Config), Remora), % whose global has remora dial the first one, too
        Cookie = remora_ct:cookie(Config),
        run(Peer, fun() -> true = erlang:set_cookie(Node, list_to_atom(Cookie)) end),
        wait_until(fun() -> pong =:= rcall(Peer, net_adm, ping, [Node]) end, 10_000)
    end).

about(Node, Remora) -> [L || L <- remora_ct:log_lines(Remora), string:find(L, text(Node)) =/= nomatch,
                             string:find(L, "warning") =/= nomatch].

%% ---- start ----------------------------------------------------------------------------------------------

no_epmd(Config) ->
    Port = integer_to_list(remora_ct:free_port()),
    {4, [], Lines} = client(Config, ["run", "--name", "x@127.0.0.1", "--epmd-port", Port]),
    match(Lines, "no epmd .*port " ++ Port ++ ".*epmd -daemon"),
    {1, [], Names} = client(Config, ["names", "--epmd-port", Port]),
    match(Names, "port " ++ Port ++ ".*epmd -daemon").

%% Something accepts on that port and never says a word.
mute_epmd(Config) ->
    {ok, Mute} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}}, {backlog, 10}]),
    {ok, Port} = inet:port(Mute),
    {4, [], Lines} = client(Config, ["run", "--name", "x@127.0.0.1", "--epmd-port", integer_to_list(Port)]),
    match(Lines, "port " ++ integer_to_list(Port) ++ " does not answer.*epmd -daemon"),
    gen_tcp:close(Mute).

%% The registry is asked of an OTP node and of a remora node alike.
global_names(Config) ->
    Peer = #{node := PeerNode} = peer(1, Config),
    Pid = run(Peer, fun() -> P = spawn(timer, sleep, [infinity]), yes = global:register_name({shard, 1}, P), P end),
    with_remora(Config, [], fun(#{node := Node} = Remora) ->
        remora_ct:connect(Peer, Remora),
        [begin
             Shown = wait_until(fun() ->
                 case client(Config, ["whereis", "{shard,1}", "--node", text(Asked)]) of
                     {0, [Line], []} -> Line;
                     _ -> false
                 end
             end, 10_000),
             ?assertNotEqual(nomatch, string:find(Shown, text(node(Pid)))),
             ?assertMatch({0, ["{shard,1}"], []}, client(Config, ["registered", text(Asked)])),
             {1, [], Nobody} = client(Config, ["whereis", "nobody", "--node", text(Asked)]),
             match(Nobody, "has no process registered as nobody")
         end || Asked <- [PeerNode, Node]]
    end),
    %% Each name has its own process, so the answer shows which reading was taken.
    Spellings = [{<<"printer">>, "printer"}, {<<"Room 1">>, "Room 1"}, {both, "both"},
                 {<<"both">>, "<<\"both\">>"}, {{user, <<"bob">>}, "User(\"bob\")"}],
    Hold = fun(Name) -> yes = global:register_name(Name, spawn(timer, sleep, [infinity])) end,
    run(Peer, fun() -> [Hold(Name) || {Name, _} <- Spellings] end),
    Find = fun(Typed) -> client(Config, ["whereis", Typed, "--node", text(PeerNode)]) end,
    Found = [{0, [_], []} = Find(Typed) || {_, Typed} <- Spellings],
    ?assertEqual(Found, lists:uniq(Found)),
    ?assertMatch({1, [], [_]}, Find("Room 2")),
    run(Peer, fun() -> [exit(global:whereis_name(Name), kill) || {Name, _} <- Spellings] end),
    {2, [], Wrong} = client(Config, ["whereis", "{a", "--node", text(PeerNode)]),
    match(Wrong, "not an Erlang term"),
    run(Peer, fun() -> global:unregister_name({shard, 1}) end).

name_taken(Config) ->
    with_remora(Config, [], fun(#{node := Node}) ->
        {3, [], Lines} = client(Config, ["run", "--name", text(Node)]),
        match(Lines, "refused the name " ++ text(Node) ++ ".*choose another"),
        ?assertMatch({0, _, _}, client(Config, ["ping", text(Node)]))
    end),
    {3, [], _} = client(Config, ["run", "--name", text(maps:get(node, peer(1, Config)))]).

address_in_use(Config) ->
    with_remora(Config, [], fun(#{port := Port}) ->
        {5, [], Lines} = client(Config, ["run", "--name", "x@127.0.0.1", "--port", integer_to_list(Port)]),
        match(Lines, "port " ++ integer_to_list(Port) ++ ".*another --port")
    end).

no_such_address(Config) ->
    {6, [], Lines} = client(Config, ["run", "--name", "x@127.0.0.1", "--listen", "192.0.2.1"]),
    match(Lines, "192.0.2.1"),
    {6, [], Other} = client(Config, ["run", "--name", "x@127.0.0.1", "--listen", "localhost"]),
    match(Other, "localhost").

wrong_names(Config) ->
    [begin
         {2, [], Lines} = client(Config, ["run" | Arguments]),
         match(Lines, Text)
     end || {Arguments, Text} <-
        [{["--name", "nohost"], "no host.*nohost@HOST"}, {["--name", "a@b@c"], "a@b@c"}, {["--name", "@h"], "@h"},
         {["--name", "a@"], "a@"}, {["--name", lists:duplicate(256, $a) ++ "@h"], "255"},
         {["--name", "a@h", "--sname", "a"], "one name"}, {["--sname", "a@h.example"], "--name"},
         {["--name", <<255, "@h">>], "node name"}]].

%% ---- end --------------------------------------------------------------------------------------------------

%% As an OTP node ends when a process of its kernel does: not half a node stays.
a_service_is_killed(Config) ->
    Peer = peer(1, Config),
    [begin
         Remora = #{node := Node} = start_remora(Config, []),
         remora_ct:connect(Peer, Remora),
         Pid = rcall(Peer, rpc, call, [Node, erlang, whereis, [Service]]),
         rcall(Peer, erlang, exit, [Pid, kill]),
         ?assertEqual(1, remora_ct:await_exit(Remora, 10_000)),
         wait_until(fun() -> not lists:member(Node, rcall(Peer, erlang, nodes, [])) end, 10_000),
         remora_ct:stop(Remora)
     end || Service <- [net_kernel, rex, global_name_server, remora_names, remora]].

leaves_on_sigterm(Config) -> leaves(Config, fun remora_ct:terminate/1).
leaves_on_sigint(Config) -> leaves(Config, fun remora_ct:interrupt/1).

leaves(Config, Signal) ->
    Remora = #{node := Node} = start_remora(Config, []),
    connect(peer(1, Config), Remora),
    connect(peer(2, Config), Remora),
    Signal(Remora),
    ?assertEqual(0, remora_ct:await_exit(Remora, 5_000)),
    gone(Config, Node),
    remora_ct:stop(Remora).

leaves_at_once(Config) ->
    ?assert(remora_ct:leaves_at_once(fun() ->
        Remora = start_remora(Config, []),
        connect(peer(1, Config), Remora),
        Remora
    end)).

%% By a service manager, and by the script that it started.
leaves_when_told_twice(Config) ->
    Peer = peer(1, Config),
    Remora = #{node := Node} = start_remora(Config, ["--drain-timeout", "5"]),
    connect(Peer, Remora),
    Watcher = rcall(Peer, ?MODULE, watch, [{net_kernel, Node}]),
    [remora_ct:terminate(Remora) || _ <- [1, 2, 3]],
    ?assertEqual(0, remora_ct:await_exit(Remora, 10_000)),
    ?assertEqual(shutdown, rcall(Peer, ?MODULE, watched, [Watcher])),
    remora_ct:stop(Remora).

%% A signal between the end of the node and that of the process must not replace the exit status. Where all of it takes
%% longer than a second, it was asked twice, which has a status of its own.
leaves_when_told_until_the_end(Config) ->
    Remora = #{os_pid := Pid} = start_remora(Config, []),
    connect(peer(1, Config), Remora),
    _ = os:cmd(lists:concat(["timeout 10 sh -c 'while kill -TERM ", Pid, "; do :; done' 2>/dev/null"])),
    ?assert(lists:member(remora_ct:await_exit(Remora, 10_000), [0, 1])),
    remora_ct:stop(Remora).

watch(What) ->
    Caller = self(),
    Pid = spawn(fun() ->
              Ref = monitor(process, What),
              Caller ! {self(), watches},
              receive {'DOWN', Ref, process, _, Why} -> ok end,
              receive {watched, From} -> From ! {self(), Why} end
          end),
    receive {Pid, watches} -> Pid end.

watched(Watcher) ->
    Watcher ! {watched, self()},
    receive {Watcher, Why} -> Why end.

leaves_with_lifeline(Config) ->
    Log = log(Config),
    Script = "mkfifo \"$2\"; cat \"$2\" | { \"$0\" run --name \"$1\" --lifeline stdin; echo status $?; }",
    Name = text(remora_ct:unique("lifeline")) ++ "@127.0.0.1",
    Pipe = Log ++ ".pipe",
    Shell = remora_ct:start_program("/bin/sh", ["-c", Script, bin(), Name, Pipe], env(Config), Log),
    {line, <<"{\"event\":\"ready\"", _/binary>>} = remora_ct:await_line(Shell, 5_000),
    "" = os:cmd(": >'" ++ Pipe ++ "'"), % the cat has read all
    ?assertEqual({line, <<"status 0">>}, remora_ct:await_line(Shell, 5_000)),
    match(remora_ct:log_lines(Shell), "closed its standard input"),
    gone(Config, list_to_atom(Name)),
    remora_ct:stop(Shell).

%% This VM stands for one that never finishes its halt. A wrapper waits for the program, which must not wait for it.
exit_waits_for_a_halting_vm(Config) ->
    Wrapper = "\"$0\" run --name halts@127.0.0.1 --lifeline stdin <<END\nport-pid $$\nEND\nexit $?",
    Waits = fun(Script) ->
                {Ms, {0, _, _}} = remora_ct:elapsed(fun() -> shell(Config, Script) end),
                Ms >= 1_000
            end,
    ?assert(Waits("exec " ++ Wrapper)),
    wait_until(fun() -> not Waits(Wrapper) end, 60_000).

%% What is closed, or at its end already, has ended.
%% SIGHUP: the log level of the file counts from then on, and the log says what was done.
reads_again(Config) ->
    File = file(Config, "node.toml", "log-level = \"notice\"\n"),
    with_remora(Config, ["--config", File, "--discover", "local-epmd"], fun(#{os_pid := Pid} = Remora) ->
        ok = file:write_file(File, "log-level = \"debug\"\n"),
        [] = os:cmd("kill -HUP " ++ integer_to_list(Pid)),
        Log = fun() -> lists:flatten(io_lib:format("~ts", [lists:join("\n", remora_ct:log_lines(Remora))])) end,
        wait_until(fun() -> nomatch =/= string:find(Log(), "the sources of discovery; the log level is debug") end, 5_000),
        wait_until(fun() -> nomatch =/= string:find(Log(), " debug ") end, 5_000)
    end).

no_lifeline_to_watch(Config) ->
    [begin
         {0, _, Lines} = shell(Config, "\"$0\" run --name x@127.0.0.1 --lifeline stdin " ++ Redirection),
         match(Lines, "closed its standard input")
     end || Redirection <- ["</dev/null", "<&-"]],
    {2, [], Unknown} = client(Config, ["run", "--name", "x@127.0.0.1", "--lifeline", "parent"]),
    match(Unknown, "there is: stdin").

%% As sd_notify(3) has it: ready, that its loop turns, and that it leaves. Whoever was started by somebody else says nothing:
%% READY=1 would be taken for its VM's.
tells_its_service_manager(Config) ->
    Name = text(remora_ct:unique("manager")),
    {ok, Manager} = gen_udp:open(0, [{ifaddr, {local, <<0, (list_to_binary(Name))/binary>>}}, binary, {active, false}]),
    Run = fun(Arguments) ->
        remora_ct:start_ready(bin(), ["run", "--name", Name ++ "@127.0.0.1" | Arguments],
                              env(Config, [{"NOTIFY_SOCKET", "@" ++ Name}, {"WATCHDOG_USEC", "1000000"}]), log(Config))
    end,
    Heard = fun() -> {ok, {_, _, Message}} = gen_udp:recv(Manager, 0, 5_000), Message end,
    Companion = Run(["--lifeline", "stdin"]),
    ?assertEqual(0, remora_ct:stop(Companion)),
    Remora = #{port := Port} = Run([]),
    Status = iolist_to_binary(["READY=1\nSTATUS=", Name, "@127.0.0.1 listens on port ", integer_to_list(Port)]),
    ?assertEqual(Status, Heard()),
    [?assertEqual(<<"WATCHDOG=1">>, Heard()) || _ <- [1, 2, 3]],
    remora_ct:terminate(Remora),
    Last = fun Next(<<"WATCHDOG=1">>) -> Next(Heard()); Next(Message) -> Message end,
    ?assertEqual(<<"STOPPING=1">>, Last(Heard())),
    ?assertEqual(0, remora_ct:await_exit(Remora, 5_000)),
    remora_ct:stop(Remora),
    gen_udp:close(Manager).

gone(Config, Node) ->
    wait_until(fun() -> {error, 1} =:= raw_dist:epmd_lookup(remora_ct:epmd_port(Config), short(Node)) end, 5_000),
    [wait_until(fun() -> not lists:member(Node, rcall(Peer, erlang, nodes, [])) end, 5_000)
     || Peer <- remora_ct:peers(Config)].

%% ---- configuration -----------------------------------------------------------------------------------------

config_file(Config) ->
    Port = remora_ct:free_port(),
    File = file(Config, "good.toml", ["name = \"configured@127.0.0.1\"\nport = ", integer_to_list(Port),
                                      "\nhidden = true\nnet-setuptime = 3\nlog-level = \"debug\"\n"]),
    Remora = remora_ct:start_ready(bin(), ["run", "--config", File, "--lifeline", "stdin"], env(Config), log(Config)),
    ?assertMatch(#{node := 'configured@127.0.0.1', port := Port}, Remora),
    connect(peer(1, Config), Remora),
    ?assert(lists:member('configured@127.0.0.1', rcall(peer(1, Config), erlang, nodes, [hidden]))),
    ?assertEqual(0, remora_ct:stop(Remora)).

%% Memory runs out while the answer is received under the smallest limit, and while it is printed under the largest.
call_out_of_memory(Config) ->
    [?assertMatch({1, [], ["remora: out of memory" ++ _]},
                  shell(Config, "ulimit -v " ++ Limit ++ "; exec \"$0\" call --timeout 1m " ++ peer_text(Config)
                                ++ " binary copy '<<200>>' 40000000"))
     || Limit <- ["60000", "150000", "220000"]].

times_with_units(Config) ->
    Node = peer_text(Config),
    ?assertMatch({0, [_], []}, client(Config, ["ping", "--timeout", "30000ms", Node])),
    ?assertMatch({0, [_], ["remora: warning: --timeout 5000 means 5000 seconds" ++ _]},
                 client(Config, ["ping", "--timeout", "5000", Node])),
    ?assertMatch({2, [], [_]}, client(Config, ["drain", "--within", "2d", Node])),
    %% The node has no name, so it stops after the warnings.
    File = file(Config, "times.toml", "[membership]\ninterval = 1000\n"),
    {2, [], Warned} = client(Config, ["run", "--config", File]),
    match(Warned, "times.toml line 2: interval 1000 means 1000 seconds"),
    {2, [], [Overridden]} = client(Config, ["run", "--config", File, "--membership-interval", "1s"]),
    match([Overridden], "give the node one name").

%% remora accepts the file if erl does, and then has the same cookie.
cookie_file_as_otp(Config) ->
    [begin
         Home = home(Config),
         cookie_file(filename:join(Home, ".erlang.cookie"), Bytes),
         %% The VM's exit code is 10 plus that of the ping, or 1 if it does not start.
         Ping = "halt(10 + list_to_integer(lists:last(string:lexemes(os:cmd(\"" ++ bin()
                ++ " ping \" ++ atom_to_list(node()) ++ \"; echo $?\"), \"\\n\")))).",
         case erl(Config, text(remora_ct:unique("vm")) ++ "@127.0.0.1", Ping, env_at(Home)) of
             1 -> ?assertMatch({_, {2, [], [_]}}, {Bytes, client(Config, ["ping", "x@127.0.0.1"], env_at(Home))});
             Code -> ?assertEqual({Bytes, 10}, {Bytes, Code})
         end
     end || Bytes <- [<<"a\r\n">>, <<" a b \n \n">>, <<"'a'">>, <<"a\t\n">>, <<"\na">>, <<"# c\na">>, <<"a", 16#e9>>,
                      <<16#ef, 16#bb, 16#bf, "a">>, <<16#ff, 16#fe, "a", 0>>]].

own_name_as_otp(Config) ->
    [begin
         ?assertEqual(1, erl(Config, Name, "halt().", env_at(home(Config)))),
         {2, [], Lines} = client(Config, ["run", "--name", Name]),
         match(Lines, "not a valid node name; OTP allows only")
     end || Name <- ["my.app@127.0.0.1", "a+b@127.0.0.1"]].

erl(Config, Name, Expression, Env) ->
    Arguments = ["+S1", "-noinput", "-name", Name, "-kernel", "inet_dist_use_interface", "{127,0,0,1}", "-eval", Expression],
    Quiet = [{"ERL_CRASH_DUMP_SECONDS", "0"} | Env],
    element(1, finished(remora_ct:start_program(os:find_executable("erl"), Arguments, env(Config, Quiet), log(Config)))).

config_mistakes(Config) ->
    [begin
         File = file(Config, "bad.toml", Text),
         {2, [], Lines} = client(Config, ["run", "--config", File]),
         match(Lines, "bad.toml.*" ++ Expected)
     end || {Text, Expected} <-
        [{"name = \"a@127.0.0.1\"\nhiden = true\n", "line 2.*hiden.*there are: name, .*hidden"},
         {"port = \"1\"\n", "line 1.*port must be a whole number"}, {"hidden = 1\n", "hidden must be true or false"},
         {"name = [\n", "line [12]"}, {"name = 7\n", "name must be a string"}]],
    {2, [], Missing} = client(Config, ["run", "--config", "/no/such/file.toml"]),
    match(Missing, "/no/such/file.toml"),
    [begin
         File = file(Config, "range.toml", ["name = \"a@127.0.0.1\"\n", Line]),
         {2, [], Lines} = client(Config, ["run", "--config", File]),
         match(Lines, Expected)
     end || {Line, Expected} <-
        [{"port = 65536", "port 65536"}, {"net-ticktime = 0", "1 to 100000000"}, {"net-setuptime = 0", "net-setuptime"},
         {"log-level = \"loud\"", "loud.*debug"}, {"log-format = \"xml\"", "xml.*json"}, {"no-epmd = true", "--port"},
         {"outbox-low-mark = 0", "outbox-low-mark"}, {"outbox-low-mark = 99999999", "must not decrease"}]].

command_line_wins(Config) ->
    File = file(Config, "wins.toml", "name = \"file@127.0.0.1\"\nlog-level = \"none\"\n"),
    Remora = remora_ct:start_ready(bin(), ["run", "--config", File, "--name", "line@127.0.0.1", "--lifeline", "stdin"],
                                   env(Config), log(Config)),
    ?assertMatch(#{node := 'line@127.0.0.1'}, Remora),
    ?assertEqual(0, remora_ct:stop(Remora)).

%% ---- cookie --------------------------------------------------------------------------------------------------

%% As OTP creates it, and OTP takes it.
cookie_is_created(Config) ->
    Home = home(Config),
    Remora = #{node := Node} = start_at(Config, Home, []),
    File = filename:join(Home, ".erlang.cookie"),
    {ok, #file_info{mode = Mode}} = file:read_file_info(File),
    ?assertEqual(8#400, Mode band 8#777),
    {ok, Cookie} = file:read_file(File),
    match(Cookie, "^[A-Z]{20}$"),
    ?assertMatch({0, _, _}, client(Config, ["ping", text(Node)], env_at(Home))),
    ?assertMatch({0, _, _}, client(Config, ["ping", text(Node)], [{"REMORA_COOKIE", binary_to_list(Cookie)}])),
    ?assertEqual({ok, Cookie}, file:read_file(File)),
    ?assertEqual(0, remora_ct:stop(Remora)).

cookie_in_xdg_place(Config) ->
    Home = home(Config),
    Xdg = filename:join([Home, "config", "erlang", ".erlang.cookie"]),
    cookie_file(Xdg, remora_ct:cookie(Config)),
    Env = [{"XDG_CONFIG_HOME", filename:join(Home, "config")} | env_at(Home)],
    ?assertMatch({0, _, _}, client(Config, ["ping", peer_text(Config)], Env)),
    ?assertEqual({error, enoent}, file:read_file_info(filename:join(Home, ".erlang.cookie"))),
    Default = home(Config),
    cookie_file(filename:join([Default, ".config", "erlang", ".erlang.cookie"]), remora_ct:cookie(Config)),
    ?assertMatch({0, _, _}, client(Config, ["ping", peer_text(Config)], env_at(Default))).

%% --cookie-file, REMORA_COOKIE, the home directory, the XDG place: the first that there is counts.
cookie_order(Config) ->
    Home = home(Config),
    Right = remora_ct:cookie(Config),
    Ping = fun(Arguments, Env) ->
        {Status, _, _} = client(Config, ["ping", peer_text(Config) | Arguments], Env ++ env_at(Home)), Status
    end,
    cookie_file(filename:join([Home, ".config", "erlang", ".erlang.cookie"]), Right),
    ?assertEqual(0, Ping([], [])),
    cookie_file(filename:join(Home, ".erlang.cookie"), "wrong"),
    ?assertEqual(1, Ping([], [])),
    ?assertEqual(0, Ping([], [{"REMORA_COOKIE", Right}])),
    cookie_file(filename:join(Home, "given"), "wrong"),
    ?assertEqual(1, Ping(["--cookie-file", filename:join(Home, "given")], [{"REMORA_COOKIE", Right}])).

cookie_file_mistakes(Config) ->
    Home = home(Config),
    File = filename:join(Home, ".erlang.cookie"),
    [begin
         file:delete(File),
         cookie_file(File, Text),
         ok = file:change_mode(File, Mode),
         {2, [], Lines} = client(Config, ["run", "--name", "x@127.0.0.1"], env_at(Home)),
         match(Lines, Expected),
         ?assertEqual(nomatch, string:find(Lines, "SECRET"))
     end || {Text, Mode, Expected} <-
        [{"SECRET", 8#440, "read by others.*chmod 400 " ++ File}, {"SECRET", 8#404, "chmod 400"},
         {"", 8#400, "is empty"}, {"SECRET\nSECRET", 8#400, "more than one line"},
         {lists:duplicate(256, $S) ++ "ECRET", 8#400, "at most 255"}]],
    {2, [], Missing} = client(Config, ["run", "--name", "x@127.0.0.1", "--cookie-file", "/no/such/cookie"]),
    match(Missing, "/no/such/cookie"),
    {2, [], Folder} = client(Config, ["run", "--name", "x@127.0.0.1", "--cookie-file", Home]),
    match(Folder, "not a regular file"),
    {2, [], Homeless} = client(Config, ["ping", peer_text(Config)],
                               [{"REMORA_COOKIE", false}, {"HOME", "/proc/no/home"}, {"XDG_CONFIG_HOME", false}]),
    match(Homeless, "cannot be created.*--cookie-file"),
    {2, [], Nowhere} = client(Config, ["ping", peer_text(Config)],
                              [{"REMORA_COOKIE", false}, {"HOME", false}, {"XDG_CONFIG_HOME", false}]),
    match(Nowhere, "neither HOME nor XDG_CONFIG_HOME").

%% Kubernetes' secrets are links, and OTP follows them too: what counts is the file.
cookie_behind_a_link(Config) ->
    Home = home(Config),
    Real = filename:join(Home, "..data-1"),
    Link = filename:join(Home, ".erlang.cookie"),
    cookie_file(Real, remora_ct:cookie(Config)),
    ok = file:make_symlink("..data-1", Link),
    ?assertMatch({0, [_], []}, client(Config, ["ping", peer_text(Config)], env_at(Home))),
    ok = file:change_mode(Real, 8#444),
    {2, [], Open} = client(Config, ["ping", peer_text(Config)], env_at(Home)),
    match(Open, "read by others"),
    %% A pipe is not waited for.
    ok = file:delete(Link),
    "" = os:cmd("mkfifo -m 400 " ++ Link),
    {2, [], Pipe} = client(Config, ["ping", peer_text(Config)], env_at(Home)),
    match(Pipe, "not a regular file").

cookie_of_somebody_else(Config) ->
    Home = home(Config),
    File = filename:join(Home, "cookie"),
    cookie_file(File, remora_ct:cookie(Config)),
    case file:change_owner(File, 65_534) of
        ok ->
            {2, [], Lines} = client(Config, ["ping", peer_text(Config), "--cookie-file", File], env_at(Home)),
            match(Lines, "belongs to the user 65534");
        {error, eperm} -> remora_ct:lacks("only root gives files away")
    end.

%% systemd shows its credentials as readable by the group, where an access control list names the service's user.
cookie_of_systemd(Config) ->
    Home = home(Config),
    File = filename:join(Home, "cookie"),
    cookie_file(File, remora_ct:cookie(Config)),
    ok = file:change_mode(File, 8#440),
    Ping = fun(Credentials) ->
        {Status, _, _} = client(Config, ["ping", peer_text(Config), "--cookie-file", File],
                                [{"CREDENTIALS_DIRECTORY", Credentials} | env_at(Home)]),
        Status
    end,
    ?assertEqual(0, Ping(Home)),
    ?assertEqual(2, Ping(filename:join(Home, "other"))),
    ok = file:change_mode(File, 8#444),
    ?assertEqual(2, Ping(Home)).

%% Not in the log at its most talkative, nor in errors, help, status, or where any user can look.
cookie_is_never_told(Config) ->
    Cookie = remora_ct:cookie(Config),
    Remora = #{node := Node, os_pid := OsPid} = start_remora(Config, ["--log-level", "debug"]),
    connect(peer(1, Config), Remora),
    {_, Out1, Err1} = client(Config, ["status", text(Node)]),
    {_, Out2, Err2} = client(Config, ["run", "--name", text(Node)]),
    {_, Out3, Err3} = client(Config, ["ping", text(Node)], [{"REMORA_COOKIE", Cookie ++ "\n" ++ Cookie}]),
    {_, Out4, Err4} = client(Config, ["run", "--help"]),
    {ok, CommandLine} = file:read_file("/proc/" ++ integer_to_list(OsPid) ++ "/cmdline"),
    Stranger = remora_ct:start_peer((remora_ct:opts(Config))#{name => remora_ct:unique("stranger"), cookie => "wrong"}),
    pang = rcall(Stranger, net_adm, ping, [Node]),
    remora_ct:stop(Stranger),
    ?assertEqual(0, remora_ct:stop(Remora)),
    Told = [Out1, Err1, Out2, Err2, Out3, Err3, Out4, Err4, binary_to_list(CommandLine), remora_ct:log_lines(Remora)],
    ?assertEqual(nomatch, string:find(lists:flatten(lists:join("\n", [text(T) || T <- Told])), Cookie)).

%% ---- output ----------------------------------------------------------------------------------------------------

ready_is_the_only_line(Config) ->
    Remora = #{ready := Ready, node := Node, port := Port, creation := Creation, version := Version} = start_remora(Config, []),
    NodeText = list_to_binary(text(Node)),
    VersionText = list_to_binary(Version),
    ?assertEqual({ok, #{<<"event">> => <<"ready">>, <<"node">> => NodeText, <<"port">> => Port, <<"creation">> => Creation,
                        <<"version">> => VersionText}}, json_text:decode(Ready)),
    connect(peer(1, Config), Remora),
    run(peer(1, Config), fun() -> {badrpc, _} = rpc:call(Node, no, such, []) end),
    remora_ct:terminate(Remora),
    ?assertEqual({exit_status, 0}, remora_ct:await_line(Remora, 5_000)),
    remora_ct:stop(Remora).

json_logs(Config) ->
    Remora = #{node := Node} = start_remora(Config, ["--log-format", "json", "--log-level", "debug"]),
    run(peer(2, Config), fun() -> erlang:set_cookie(Node, wrong), pang = net_adm:ping(Node) end),
    Cookie = remora_ct:cookie(Config),
    run(peer(2, Config), fun() -> erlang:set_cookie(Node, list_to_atom(Cookie)) end),
    connect(peer(1, Config), Remora),
    ?assertEqual(0, remora_ct:stop(Remora)),
    Lines = [begin {ok, Line} = json_text:decode(L), Line end || L <- remora_ct:log_lines(Remora)],
    [?assertMatch(#{<<"time">> := _, <<"level">> := _, <<"event">> := _, <<"text">> := _}, L) || L <- Lines],
    Events = [E || #{<<"event">> := E} <- Lines],
    [?assert(lists:member(E, Events)) || E <- [<<"peer_up">>, <<"handshake_failed">>, <<"leaving">>]],
    {4, [], [Failed]} = client(Config, ["run", "--name", "x@127.0.0.1", "--log-format", "json",
                                        "--epmd-port", integer_to_list(remora_ct:free_port())]),
    ?assertMatch({ok, #{<<"level">> := <<"error">>, <<"text">> := _}}, json_text:decode(Failed)).

%% As a port with {packet, 4} reads it: the ready line, then its log.
term_logs(Config) ->
    Name = text(remora_ct:unique("terms")) ++ "@127.0.0.1",
    Run = fun(Args) ->
              open_port({spawn_executable, bin()}, [{args, ["run", "--log-format", "term" | Args]}, {env, env(Config)},
                                                    {packet, 4}, binary, exit_status, stderr_to_stdout])
          end,
    Remora = Run(["--name", Name, "--lifeline", "stdin"]),
    NodeText = list_to_binary(Name),
    {ready, NodeText, Port, Creation, Version} = said(Remora),
    ?assert(is_integer(Port) andalso is_integer(Creation) andalso is_binary(Version)),
    pong = rcall(peer(1, Config), net_adm, ping, [list_to_atom(Name)]),
    {log, info, Time, <<"peer_up">>, Text, [_ | _] = Fields} = said(Remora),
    ?assert(abs(Time - erlang:system_time(microsecond)) < 60_000_000),
    ?assertMatch({_, _}, binary:match(Text, atom_to_binary(maps:get(node, peer(1, Config))))),
    ?assert(lists:all(fun({Key, Value}) -> is_binary(Key) andalso is_binary(Value) end, Fields)),
    true = port_close(Remora),
    [begin
         Wrong = Run(Args),
         ?assertMatch({log, error, _, <<"failed">>, <<_, _/binary>>, []}, said(Wrong)),
         ?assertEqual({exit_status, 2}, said(Wrong))
     end || Args <- [["--name", "nohost"], ["--no-such-option"]]].

said(Port) ->
    receive
        {Port, {data, Packet}} -> binary_to_term(Packet);
        {Port, {exit_status, _} = Exit} -> Exit
    after 10_000 -> exit(silent)
    end.

%% Nothing that is printed is worth a node.
full_disk(Config) -> survives(Config, ["2>/dev/full", ">/dev/full", ">/dev/full 2>&1"]).
closed_output(Config) -> survives(Config, ["2>&-", ">&-", ">&- 2>&-", "2>&1 | head -n 1"]).

survives(Config, Redirections) ->
    [begin
         Name = text(remora_ct:unique("output")) ++ "@127.0.0.1",
         Script = "exec 3<&0; { \"$0\" run --name \"$1\" --log-level debug --lifeline stdin <&3; echo $? >\"$2\"; } " ++ R,
         Code = filename:join(home(Config), "code"),
         Node = list_to_atom(Name),
         run(peer(2, Config), fun() -> erlang:set_cookie(Node, wrong) end),
         Shell = remora_ct:start_program("/bin/sh", ["-c", Script, bin(), Name, Code], env(Config), log(Config)),
         wait_until(fun() -> pong =:= rcall(peer(1, Config), net_adm, ping, [Node]) end, 5_000),
         pang = rcall(peer(2, Config), net_adm, ping, [Node]),
         ?assertEqual({R, Node}, {R, rcall(peer(1, Config), rpc, call, [Node, erlang, node, []])}),
         remora_ct:close_stdin(Shell),
         wait_until(fun() -> {ok, <<"0\n">>} =:= file:read_file(Code) end, 5_000),
         gone(Config, Node)
     end || R <- Redirections].

%% Who reads the log has stopped, as a VM that hangs: the node serves all the same, says what was left out once somebody
%% reads again, and leaves in time when nobody does.
log_reader_stops(Config) ->
    Home = home(Config),
    [Pipe, Log] = [filename:join(Home, Name) || Name <- ["pipe", "log"]],
    "" = os:cmd("mkfifo " ++ Pipe),
    Reader = remora_ct:start_program("/bin/sh", ["-c", "exec cat \"$0\" >\"$1\"", Pipe, Log], [], log(Config)),
    Name = text(remora_ct:unique("unread")) ++ "@127.0.0.1",
    Remora = remora_ct:start_ready("/bin/sh", ["-c", "exec \"$0\" run --name \"$1\" --lifeline stdin 2>\"$2\"", bin(), Name, Pipe],
                                   env(Config), log(Config)),
    Node = maps:get(node, Remora),
    connect(peer(1, Config), Remora),
    remora_ct:freeze(Reader),
    ok = rcall(peer(1, Config), ?MODULE, print_at, [Node, 400, 8_192]), % a pipe takes 64 KiB, and 1 MiB may wait
    connect(peer(2, Config), Remora),
    [?assertEqual(pong, rcall(P, net_adm, ping, [Node])) || P <- remora_ct:peers(Config)],
    remora_ct:thaw(Reader),
    %% It may say so more than once: each time some found no room between others that did.
    LeftOut = fun(Text) ->
        case re:run(Text, "([0-9]+) log lines were dropped because the log was not being read", [global, {capture, all_but_first, list}]) of
            {match, Counts} -> lists:sum([list_to_integer(Count) || [Count] <- Counts]);
            nomatch -> 0
        end
    end,
    Printed = fun(Text) -> length([L || L <- binary:split(Text, <<"\n">>, [global]), binary:match(L, <<"xxxxxxxx">>) =/= nomatch]) end,
    wait_until(fun() -> {ok, Text} = file:read_file(Log), LeftOut(Text) > 200 andalso LeftOut(Text) + Printed(Text) >= 400 end, 5_000),
    remora_ct:freeze(Reader),
    ok = rcall(peer(1, Config), ?MODULE, print_at, [Node, 200, 8_192]),
    {Ms, 0} = elapsed(fun() -> remora_ct:stop(Remora) end),
    ?assert(Ms < 5_000),
    remora_ct:thaw(Reader),
    remora_ct:stop(Reader).

print_at(Node, Lines, Bytes) ->
    [begin
         Ref = make_ref(),
         {user, Node} ! {io_request, self(), Ref, {put_chars, unicode, lists:duplicate(Bytes, $x)}},
         receive {io_reply, Ref, ok} -> ok after 5_000 -> error(no_answer) end
     end || _ <- lists:seq(1, Lines)],
    ok.

%% What somebody without the cookie does is said once for each cause. Who makes up names has so many lines, and then is
%% counted.
strangers_have_few_lines(Config) ->
    with_remora(Config, [], fun(#{port := Port} = Remora) ->
        Knock = fun(Message) ->
            {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
            ok = gen_tcp:send(Socket, [<<(iolist_size(Message)):16>>, Message]),
            _ = gen_tcp:recv(Socket, 1, 5_000),
            gen_tcp:close(Socket)
        end,
        Named = fun(N) -> Name = iolist_to_binary(io_lib:format("made_up_~b@h", [N])), <<"N", 16#d07df7fbd:64, 7:32, (byte_size(Name)):16, Name/binary>> end,
        About = fun(Word) -> [L || L <- remora_ct:log_lines(Remora), string:find(L, Word) =/= nomatch] end,
        [Knock("Nxx") || _ <- lists:seq(1, 50)], % no name
        {Ms, _} = elapsed(fun() -> [Knock(Named(N)) || N <- lists:seq(1, 500)] end),
        wait_until(fun() -> About("more lines were suppressed: handshake_failed") =/= [] end, 5_000),
        [First | _] = About("more lines were suppressed"),
        match(text(First), "[1-9][0-9]* more lines were suppressed: handshake_failed"),
        ?assertMatch([_], About("malformed")),
        ?assert(length(About("made_up_")) =< 100 + Ms div 100 + 30)
    end).

%% Names are chosen by who has them, on the network and at epmd: none makes a line of a log or of a terminal.
names_that_forge(Config) ->
    Forged = <<"x failed\n2026-12-01 09:00:00.000 info admin@10.0.0.1 up\e]0;owned\a\e[2K", 16#c2, 16#9b, "31m@h">>,
    {ok, Epmd} = gen_tcp:connect({127, 0, 0, 1}, remora_ct:epmd_port(Config), [binary, {active, false}]),
    Evil = <<"evil\e]0;owned\a\e[2J">>,
    Alive = <<120, 1234:16, 77, 0, 6:16, 5:16, (byte_size(Evil)):16, Evil/binary, 0:16>>,
    ok = gen_tcp:send(Epmd, [<<(byte_size(Alive)):16>>, Alive]),
    {ok, _} = gen_tcp:recv(Epmd, 0, 5_000),
    {0, Names, []} = client(Config, ["names"]),
    ?assert(length(Names) >= 2), % those of the others
    [?assertNot(lists:member($\e, Line)) || Line <- Names],
    {0, [Json], []} = client(Config, ["names", "--json"]),
    {ok, [_ | _]} = json_text:decode(list_to_binary(Json)),
    gen_tcp:close(Epmd),
    [with_remora(Config, ["--log-format", Format], fun(#{port := Port} = Remora) ->
         {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}]),
         Flags = 16#fffffffff,
         Message = <<"N", Flags:64, 1:32, (byte_size(Forged)):16, Forged/binary>>,
         ok = gen_tcp:send(Socket, [<<(byte_size(Message)):16>>, Message]),
         ?assertEqual({error, closed}, gen_tcp:recv(Socket, 0, 5_000)),
         wait_until(fun() -> [L || L <- remora_ct:log_lines(Remora), string:find(L, "name") =/= nomatch] =/= [] end, 5_000),
         Text = iolist_to_binary(lists:join("\n", remora_ct:log_lines(Remora))),
         ?assertEqual(nomatch, re:run(Text, "[\\x00-\\x09\\x0b-\\x1f\\x7f]|\\xc2[\\x80-\\x9f]")),
         ?assertEqual(nomatch, re:run(Text, "^2026-12-01 09:00:00", [multiline]))
     end) || Format <- ["text", "json"]],
    %% What a program of ours prints is foreign too.
    {0, [Printed], []} = client(Config, ["call", peer_text(Config), "erlang", "list_to_atom", "[97,27,91,50,74,155]"]),
    [?assertNot(lists:member(C, Printed)) || C <- [$\e, 155]].

%% Names that are asked of a name server which says nothing hold up no dial of a name that needs none.
silent_name_server(Config) ->
    case {os:cmd("unshare -m true 2>&1"), gen_udp:open(53, [{ip, {127, 0, 0, 77}}, {active, false}])} of
        {"", {ok, Silent}} ->
            Resolv = file(Config, "resolv.conf", "nameserver 127.0.0.77\n"),
            [Here, There] = [text(remora_ct:unique(N)) || N <- ["here", "there"]],
            B = remora_ct:start_ready(bin(), ["run", "--name", There ++ "@localhost", "--lifeline", "stdin"], env(Config), log(Config)),
            Nodes = ["x" ++ integer_to_list(N) ++ "@n" ++ integer_to_list(N) ++ ".example," || N <- lists:seq(1, 8)],
            Script = "exec unshare -m sh -c 'mount --bind \"$3\" /etc/resolv.conf && exec \"$0\" run --name \"$1\" --lifeline stdin "
                     "--discover \"$2\"' \"$0\" \"$@\"",
            A = remora_ct:start_ready("/bin/sh", ["-c", Script, bin(), Here ++ "@127.0.0.1",
                                                  lists:flatten(["nodes:", Nodes, There, "@localhost"]), Resolv],
                                      env(Config), log(Config)),
            wait_until(fun() -> {0, Seen, []} = client(Config, ["nodes", Here ++ "@127.0.0.1"]),
                                lists:member(There ++ "@localhost", Seen)
                       end, 4_000),
            {ok, _} = gen_udp:recv(Silent, 0, 1_000), % it was asked
            [remora_ct:stop(R) || R <- [A, B]],
            gen_udp:close(Silent);
        Missing -> remora_ct:lacks({"root is needed for a resolv.conf of its own", Missing})
    end.

%% The cookie and all keys are in it. And each connection is a descriptor: all that may be had are.
keeps_its_memory_private(Config) ->
    with_remora(Config, [], fun(#{os_pid := OsPid}) ->
        {ok, Limits} = file:read_file("/proc/" ++ integer_to_list(OsPid) ++ "/limits"),
        match(text(Limits), "Max core file size +0 +0 "),
        {match, [Soft, Hard]} = re:run(Limits, "Max open files +([0-9]+) +([0-9]+)", [{capture, all_but_first, list}]),
        ?assertEqual(Hard, Soft)
    end).

version_and_help(Config) ->
    {0, [Version], []} = client(Config, ["--version"]),
    match(Version, "^[0-9]+\\.[0-9]+\\.[0-9]+(-dev)?$"),
    {0, Help, []} = client(Config, ["--help"]),
    [match(Help, Command) || Command <- ["run", "ping", "names", "nodes", "status", "call"]],
    {0, RunHelp, []} = client(Config, ["run", "--help"]),
    match(RunHelp, "--cookie-file.*REMORA_COOKIE").

%% ---- helpers ---------------------------------------------------------------------------------------------------

bin() -> os:getenv("REMORA_BIN").
env(Config) ->
    [{"REMORA_COOKIE", remora_ct:cookie(Config)}, {"ERL_EPMD_PORT", integer_to_list(remora_ct:epmd_port(Config))}].
%% Of two values for one variable the first counts.
env(Config, Env) -> maps:to_list(maps:merge(maps:from_list(env(Config)), maps:from_list(lists:reverse(Env)))).
env_at(Home) -> [{"REMORA_COOKIE", false}, {"HOME", Home}, {"XDG_CONFIG_HOME", false}].

%% Runs the program to its end: its exit code, lines of standard output, lines of standard error.
client(Config, Arguments) -> client(Config, Arguments, []).
client(Config, Arguments, Env) -> finished(remora_ct:start_program(bin(), Arguments, env(Config, Env), log(Config))).
shell(Config, Script) -> finished(remora_ct:start_program("/bin/sh", ["-c", Script, bin()], env(Config), log(Config))).

finished(Program) ->
    Status = remora_ct:await_exit(Program, 15_000),
    Out = lines(Program),
    Err = [unicode:characters_to_list(L) || L <- remora_ct:log_lines(Program), L =/= <<>>],
    remora_ct:stop(Program),
    {Status, Out, Err}.

%% What a terminal shows: what is before the first screen, a whole one, and how the next begins.
screens(Program, Before) ->
    {line, Line} = remora_ct:await_line(Program, 10_000),
    Text = Before ++ unicode:characters_to_list(Line) ++ "\n",
    case string:split(Text, "\e[H", all) of
        [_, _, _ | _] = Screens -> Screens;
        _ -> screens(Program, Text)
    end.

lines(Program) ->
    case remora_ct:await_line(Program, 5_000) of
        {line, Line} -> [unicode:characters_to_list(Line) | lines(Program)];
        {exit_status, _} -> []
    end.

start_remora(Config, Arguments) ->
    remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("remora"), args => Arguments}).

start_at(Config, Home, Arguments) ->
    Name = text(remora_ct:unique("home")) ++ "@127.0.0.1",
    remora_ct:start_ready(bin(), ["run", "--name", Name, "--lifeline", "stdin" | Arguments], env(Config, env_at(Home)), log(Config)).

with_remora(Config, Arguments, Fun) ->
    Remora = start_remora(Config, Arguments),
    try Fun(Remora) after ?assertEqual(0, remora_ct:stop(Remora)) end.

log(Config) -> filename:join(proplists:get_value(priv_dir, Config), text(remora_ct:unique("program")) ++ ".log").

home(Config) ->
    Home = filename:join(proplists:get_value(priv_dir, Config), text(remora_ct:unique("home"))),
    ok = file:make_dir(Home),
    Home.

file(Config, Name, Text) ->
    File = filename:join(home(Config), Name),
    ok = file:write_file(File, Text),
    File.

cookie_file(File, Cookie) ->
    ok = filelib:ensure_dir(File),
    ok = file:write_file(File, Cookie),
    ok = file:change_mode(File, 8#400).

peer_text(Config) -> text(maps:get(node, peer(1, Config))).
short(Node) -> hd(string:split(text(Node), "@")).
text(Atom) when is_atom(Atom) -> atom_to_list(Atom);
text(Lines) -> unicode:characters_to_list(Lines).

match(Lines, Pattern) ->
    Text = case Lines of [L | _] when is_list(L); is_binary(L) -> lists:join(" ", Lines); _ -> Lines end,
    case re:run(Text, Pattern, [unicode, dotall]) of
        {match, _} -> ok;
        nomatch -> error({no_match, Pattern, Text})
    end.
