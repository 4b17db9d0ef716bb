%% native_SUITE: C and C++ in a cluster as their authors use them. A supervisor runs test/support/native_service.cpp, and the C
%% programs are test/support/c_api_check.c and the two ei loops of test/examples.
-module(native_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 30_000).

cases() ->
    [converts_types, calls_of_every_size, refuses_wrong_types, speaks_gleam, failures_cost_one_call, crashes_are_logged,
     blocking_work_is_bounded, killed_while_blocked, async_server, slow_handler_warns, is_supervised, cookie_is_no_argument, start_errors,
     describes_erlang, ei_loop_before_and_after, c_api, discovery_and_tls].

peers() -> [shim_ct:peer_opts(?MODULE)].

converts_types(Config) ->
    with_service(Config, fun() ->
        Large = binary:copy(<<"é"/utf8>>, 1 bsl 20),
        [?assertEqual({F, V}, {F, call(t, F, [V])})
         || {F, Values} <- [{i8, [-128, 127]}, {u8, [0, 255]}, {i32, [-1 bsl 31, 1 bsl 27, 1 bsl 31 - 1]},
                            {i64, [-1 bsl 63, 1 bsl 63 - 1]}, {u64, [1 bsl 64 - 1]}, {single, [0.5]},
                            {text, [<<>>, Large]}, {bytes, [<<>>, <<255>>, Large]}, {list, [[], [true, false]]},
                            {map, [#{}, #{<<"a">> => [1, 2], <<"b">> => [1000]}]},
                            {tuple, [{'é', {self(), make_ref()}}]}, {optional, [undefined, 1]},
                            {variant, [undefined, 1, {point, 1.0, 2.0}, <<"x">>]},
                            {item, [#{id => 1, note => <<"n">>}]},
                            {user, [#{'__struct__' => 'Elixir.Shop.User', name => <<"Ada">>, likes => rgb_dark_blue}]},
                            {tree, [{tree, 1, [{tree, 2, []}]}]}, {later, [<<"x">>]}],
            V <- Values],
        ?assertEqual(#{id => 1, note => undefined}, call(t, item, [#{id => 1}])),
        ?assertEqual(nil, call('Elixir.T', optional, [nil])),
        ?assertEqual(<<"ab">>, call(t, text, [["a", <<"b">>]])),
        ?assertEqual([1, 2], [call(t, count, []), call(t, count, [])])
    end).

%% The sizes lie around the limits of batches and of single calls, and together they are more than may wait.
calls_of_every_size(Config) ->
    with_service(Config, fun() ->
        Sizes = [1_899_000, 1_901_000 | [Size || _ <- lists:seq(1, 100), Size <- [0, 2_000, 32_700, 32_800, 200_000]]],
        Echo = fun(Size) -> Data = rand:bytes(Size), call(t, bytes, [Data]) =:= Data end,
        ?assertEqual([true], lists:usort(remora_ct:pmap(Echo, Sizes)))
    end).

refuses_wrong_types(Config) ->
    with_service(Config, fun() ->
        Deep = lists:foldl(fun(_, Inner) -> {tree, 0, [Inner]} end, {tree, 0, []}, lists:seq(1, 100_000)),
        [?assertMatch({F, {'EXIT', {{exception, badarg, _}, _}}}, {F, catch call(t, F, [V])})
         || {F, Values} <- [{i8, [-129, 128, 1.0]}, {u8, [-1, 256]}, {i64, [1 bsl 63]}, {u64, [-1, 1 bsl 64, a]},
                            {single, [1.0e300]}, {text, [<<255>>]}, {bytes, ["a", <<1:1>>]}, {list, [[1], [true | false]]},
                            {map, [#{"a" => [], <<"a">> => []}]}, {variant, [1.5]}, {item, [#{note => <<>>}]},
                            {user, [#{name => <<>>, likes => red}]}, {tree, [{leaf, 1, []}, Deep]}],
            V <- Values],
        {'EXIT', {{exception, badarg, Stack}, _}} = (catch call(t, second, [1, #{id => -1}])),
        Shown = unicode:characters_to_binary(erl_error:format_exception(error, badarg, Stack)),
        ?assertNotEqual(nomatch, string:find(Shown, "argument 2: expected 0..65535 in the field id"), Shown)
    end).

speaks_gleam(Config) ->
    with_service(Config, fun() ->
        Call = fun(M, F, A) -> remora_native_ffi:call(<<"s">>, atom_to_binary(M), atom_to_binary(F), A, ?WAIT) end,
        [?assertEqual({ok, V}, Call(t, F, {V}))
         || {F, V} <- [{optional, none}, {optional, {some, 1}}, {item, {item, 1, none}}, {user, {user, <<"Ada">>, red}},
                       {variant, nil_or_int_or_point_or_string_nil}, {variant, {nil_or_int_or_point_or_string_int, 1}}]],
        ?assertEqual({ok, nil}, Call(pool, open, {})),
        ?assertEqual({error, {bad_argument, 1, <<"expected 0..255">>}}, Call(t, u8, {256})),
        ?assertEqual({error, {failed, <<"disk full">>}}, Call(fail, here, {exception})),
        ?assertEqual({error, {bad_argument, 1, <<"expected -2147483648..2147483647 in the field children.type">>}},
                     Call(t, tree, {{tree, 1, [{tree, 1 bsl 31, []}]}})),
        ?assertEqual({error, {failed, <<"a string is not UTF-8">>}}, Call(pool, wait, {<<255>>})),
        ?assertEqual({error, undefined}, Call(t, missing, {}))
    end).

failures_cost_one_call(Config) ->
    with_service(Config, fun() ->
        true = monitor_node(remora_native:node(s), true),
        [begin
             {'EXIT', {{exception, {Tag, Text}, _}, _}} = (catch call(fail, F, [How])),
             ?assertEqual({How, Wanted, true}, {How, Tag, string:find(Text, Words) =/= nomatch}, Text)
         end
         || F <- [here, on_pool],
            {How, Wanted, Words} <- [{infinity, invalid_term, "infinite"}, {nan, invalid_term, "NaN"},
                                     {long_atom, invalid_term, "255"}, {huge_atom, invalid_term, "255"},
                                     {not_utf8, invalid_term, "UTF-8"}, {surrogate, invalid_term, "UTF-8"},
                                     {duplicate_key, invalid_term, "duplicate"}, {unfinished, invalid_term, "one whole"},
                                     {empty, invalid_term, "empty"}, {empty_pid, invalid_term, "name@host"},
                                     {too_large, invalid_term, "limit"}, {bad_enum, invalid_term, "colour"},
                                     {empty_reason, invalid_term, "empty"}, {int, cpp_exception, "unknown"},
                                     {exception, cpp_exception, "disk full"}]],
        ?assertError({exception, {invalid_term, _}, _}, call(fail, send_empty, [self()])),
        ?assertEqual(1, call(t, u8, [1])),
        receive {nodedown, _} -> error(connection_lost) after 0 -> ok end
    end).

crashes_are_logged(Config) ->
    with_service(Config, fun() ->
        Node = remora_native:node(s),
        %% Elixir's logger takes the reason of a crash report apart.
        {_, Ref} = spawn_monitor(Node, fail, here, [int]),
        receive {'DOWN', Ref, _, _, Reason} -> ?assertMatch({{cpp_exception, _}, [{fail, here, 1, []}]}, Reason) end,
        ?assertExit({{invalid_term, _}, _}, gen_server:call({patient, Node}, empty)),
        await_log("patient")
    end).

blocking_work_is_bounded(Config) ->
    with_service(Config, fun() ->
        Node = remora_native:node(s),
        ok = call(pool, limit, [2, 3]),
        Texts = [integer_to_binary(N) || N <- lists:seq(1, 5)],
        Requests = [erpc:send_request(Node, pool, wait, [Text]) || Text <- Texts],
        wait_until(fun() -> call(pool, waiting, []) =:= 2 end, ?WAIT),
        ?assertError({exception, overloaded, _}, call(pool, wait, [<<>>])),
        ?assertEqual({error, overloaded}, gen_server:call({patient, Node}, next)),
        ok = call(pool, open, []),
        ?assertEqual(Texts, [erpc:receive_response(Request, ?WAIT) || Request <- Requests]),
        ?assertEqual(1, gen_server:call({patient, Node}, next))
    end).

%% The job still reads its argument, which must outlive the process.
killed_while_blocked(Config) ->
    with_service(Config, fun() ->
        {Pid, Ref} = spawn_monitor(remora_native:node(s), pool, wait, [binary:copy(<<"x">>, 8 bsl 20)]),
        wait_until(fun() -> call(pool, waiting, []) =:= 1 end, ?WAIT),
        exit(Pid, kill),
        receive {'DOWN', Ref, _, _, Reason} -> ?assertEqual(killed, Reason) end,
        ok = call(pool, open, []),
        wait_until(fun() -> call(pool, waiting, []) =:= 0 end, ?WAIT),
        ?assertEqual(<<"a">>, call(pool, wait, [<<"a">>]))
    end).

async_server(Config) ->
    with_service(Config, #{visibility => visible}, fun() ->
        ?assert(lists:member(remora_native:node(s), nodes())),
        wait_until(fun() -> is_pid(global:whereis_name(patient)) end, ?WAIT),
        Waiting = gen_server:send_request({global, patient}, wait),
        Next = gen_server:send_request({global, patient}, next),
        wait_until(fun() -> call(pool, waiting, []) =:= 1 end, ?WAIT),
        ?assertEqual(yes, global:register_name(meanwhile, self())),
        ok = call(pool, open, []),
        ?assertEqual([{reply, 1}, {reply, 2}], [gen_server:receive_response(R, ?WAIT) || R <- [Waiting, Next]]),
        ?assertEqual(from_thread, gen_server:call({global, patient}, thread)),
        ?assertExit({{cpp_exception, _}, _}, gen_server:call({global, patient}, throw))
    end).

slow_handler_warns(Config) ->
    with_service(Config, fun() ->
        ok = call(fail, stall, []),
        await_log("fail:stall blocked")
    end).

is_supervised(Config) ->
    Program = service_program(Config),
    run(peer(1, Config), fun() ->
        ok = listen_to_log(),
        {ok, Sup} = supervisor:start_link(?MODULE, {supervisor, [remora_native:child_spec([{name, s}, {program, Program}])]}),
        ?assertEqual([], nodes()),
        ok = call(io, say, [<<"a plain line">>]),
        await_log("a plain line"),
        ?assertError({erpc, noconnection}, call(fail, abort, [])),
        await_log("exited on signal 6 (SIGABRT)"),
        Second = remora_process:of_number(call(os, getpid, [])),
        Server = monitor(process, {patient, remora_native:node(s)}),
        1 = call(t, u8, [1]),
        ok = gen_server:stop(Sup),
        ?assert(remora_process:is_gone(Second)),
        receive {'DOWN', Server, _, _, Reason} -> ?assertEqual(shutdown, Reason) end
    end).

%% The roots of newer releases have no /proc, so this VM reads it.
cookie_is_no_argument(Config) ->
    Program = service_program(Config),
    {Service, OsPid} = run(peer(1, Config), fun() ->
        {ok, Pid} = remora_native:start_link(#{name => s, program => Program, start_timeout => ?WAIT}),
        unlink(Pid),
        {Pid, call(os, getpid, [])}
    end),
    {ok, Arguments} = file:read_file(lists:concat(["/proc/", OsPid, "/cmdline"])),
    ok = rcall(peer(1, Config), gen_server, stop, [Service]),
    ?assertNotEqual(nomatch, string:find(Arguments, "--lifeline")),
    ?assertEqual(nomatch, string:find(Arguments, remora_ct:cookie(Config))).

start_errors(Config) ->
    Program = service_program(Config),
    with_service(Config, fun() ->
        Error = fun(Options) ->
            {error, Reason} = remora_native:start_link(maps:merge(#{name => other, program => Program}, Options)),
            remora_error:format(Reason)
        end,
        [?assertNotEqual(nomatch, string:find(Error(Options), Words), Error(Options))
         || {Options, Words} <- [{#{name => 'a@b'}, "option name"}, {#{visible => true}, "unknown"},
                                 {#{program => "/no/such"}, "no such file"}, {#{args => ["--no-such"]}, "--no-such"},
                                 {#{name => s}, "refused the name"}]]
    end).

describes_erlang(Config) ->
    Source = filename:join(proplists:get_value(priv_dir, Config), "native_service.erl"),
    ok = file:write_file(Source, os:cmd(support("native_service") ++ " --describe erlang")),
    {ok, Module, Code, []} = compile:file(Source, [binary, return, warn_missing_spec]),
    {ok, Module, _} = compile:file(Source, [binary, {feature, maybe_expr, enable}]), % It reserves what OTP 27 does.
    with_service(Config, fun() ->
        {module, _} = code:load_binary(Module, Source, Code),
        ?assertEqual([7, undefined, nil], [Module:u8(s, 7), Module:t_optional(s, nil), Module:elixir_t_optional(s, nil)])
    end).

ei_loop_before_and_after(Config) ->
    Use = fun(Example) ->
        Name = unique_name(),
        Program = start_c(Config, filename:join(filename:dirname(os:getenv("REMORA_CALC")), Example), [Name]),
        {line, <<"ready">>} = remora_ct:await_line(Program, ?WAIT),
        try run(peer(1, Config), fun() ->
                Node = list_to_atom(Name),
                {double, Node} ! {self(), 21},
                receive Answer -> ?assertEqual(42, Answer) end,
                ?assertEqual(4, gen_server:call({double, Node}, 2)),
                lists:member(Node, nodes())
            end)
        after remora_ct:stop(Program)
        end
    end,
    ?assertEqual([false, true], [Use("double_ei"), Use("double_remora")]).

c_api(Config) -> check_c_api(Config, peer(1, Config), []).

discovery_and_tls(Config) ->
    Authority = authority:new(filename:join(maps:get(dir, remora_ct:opts(Config)), "c_api")),
    Certificate = authority:issue(Authority, "node", #{}),
    Peer = #{node := Node} = shim_ct:start_vm(Config, "tls", (shim_ct:peer_opts(?MODULE))#{tls => Certificate}),
    Program = service_program(Config),
    try
        check_c_api(Config, Peer, ["--discover", "nodes:" ++ atom_to_list(Node),
                                   "--dist-tls-optfile", authority:optfile(?OTP_RELEASE, Certificate, [])]),
        run(Peer, fun() ->
            {ok, _} = remora_native:start_link(#{name => s, program => Program, start_timeout => ?WAIT}),
            ?assertEqual(1, call(t, u8, [1]))
        end)
    after remora_ct:stop(Peer)
    end.

check_c_api(Config, Peer = #{node := Node}, Options) ->
    Echo = run(Peer, fun() ->
        _ = pg:start(pg),
        {ok, Pid} = gen_server:start({local, echo}, ?MODULE, echo, []),
        yes = global:register_name(echo, Pid),
        Pid
    end),
    Program = start_c(Config, support("c_api_check"), [unique_name(), atom_to_list(Node), remora_ct:cookie(Config) | Options]),
    try
        ?assertEqual({line, <<"ok">>}, remora_ct:await_line(Program, 90_000)),
        ?assertEqual(0, remora_ct:await_exit(Program, ?WAIT))
    after
        remora_ct:stop(Program),
        rcall(Peer, gen_server, stop, [Echo])
    end.

%% ---- what c_api_check calls --------------------------------------------------------------------------------------------

spawn_idle() -> spawn(fun() -> receive N when is_integer(N) -> exit(N) end end).

find_c_node() ->
    Pid = global:whereis_name(c),
    wait_until(fun() -> pg:get_members(workers) =:= [Pid] end, ?WAIT),
    [{c, node(Pid)} ! N || N <- lists:seq(1, 20_000)],
    ok.

init(echo) -> {ok, echo};
init({supervisor, Children}) -> {ok, {#{}, Children}}.

handle_call(Request, _From, echo) -> {reply, Request, echo}.

%% ---- helpers -----------------------------------------------------------------------------------------------------------

with_service(Config, Test) -> with_service(Config, #{}, Test).
with_service(Config, Options, Test) ->
    Program = service_program(Config),
    run(peer(1, Config), fun() ->
        ok = listen_to_log(),
        {ok, Service} = remora_native:start_link(Options#{name => s, program => Program, start_timeout => ?WAIT}),
        try Test() after gen_server:stop(Service) end
    end).

call(Module, Function, Arguments) -> remora_native:call(s, Module, Function, Arguments, ?WAIT).

support(Name) -> filename:join(filename:dirname(os:getenv("REMORA_TESTNODE")), Name).

service_program(Config) -> shim_ct:reachable_from(peer(1, Config), support("native_service")).

unique_name() -> atom_to_list(remora_ct:unique("c")) ++ "@127.0.0.1".

start_c(Config, Path, Args) ->
    remora_ct:start_guarded(Path, Args, example_SUITE:env(Config), example_SUITE:log(Config, hd(Args))).

listen_to_log() ->
    _ = logger:remove_handler(?MODULE),
    logger:add_handler(?MODULE, ?MODULE, #{config => self()}).

log(#{msg := {Format, Arguments}}, #{config := Listener}) when is_list(Format) ->
    Listener ! {logged, io_lib:format(Format, Arguments)};
log(_, _) -> ok.

await_log(Words) ->
    receive {logged, Line} -> string:find(Line, Words) =/= nomatch orelse await_log(Words)
    after ?WAIT -> error({not_logged, Words})
    end.
