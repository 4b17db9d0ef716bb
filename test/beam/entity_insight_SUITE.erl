%% entity_insight_SUITE: what the commands, probes, metrics, logs and telemetry say about bad keys. The
%% first VM hosts the entities, and the second only calls them.
-module(entity_insight_SUITE).
-define(OWN_GROUP, true).
-define(NO_NUT, true).
-import(entity_app, [call/2, cast/2, await/1]).
-include("suite.hrl").

cases() ->
    [lookups, typed_keys, bad_keys, stuck_keys, repeats_are_counted, metadata, odd_keys_are_formatted,
     caught_failures, failures_have_a_place, values_stay_private, elixir_logs, possible_losses,
     counts_are_bounded, store_failures, pending_sends, losses_outlive_their_node, telemetry_events].

peers() -> lists:duplicate(2, shim_ct:peer_opts(?MODULE, [entity_app])).

init_per_group(Group, Before) ->
    Config = remora_ct:start_group(Group, Before, peers()),
    [#{node := Node} = Host, Caller] = remora_ct:peers(Config),
    Port = remora_ct:free_port(),
    Election = #{cluster_size => 1, name_lease => 6_000},
    {ok, _} = shim_ct:start(Host, #{election => Election, metrics => integer_to_list(Port)}),
    true = rcall(Host, entity_app, host, [#{shards => 4, shutdown => 100}]),
    ok = rcall(Host, logger, add_handler, [?MODULE, ?MODULE, #{}]),
    {ok, _} = shim_ct:start(Caller, #{election => Election, discovery => #{sources => [{nodes, [Node]}]}}),
    ok = rcall(Caller, entity_app, start, [none, #{shards => 4}]),
    rcall(Caller, entity_app, await_unowned, [0]),
    [{port, Port} | Config].
end_per_group(_, Config) -> remora_ct:stop_group(Config).

lookups(Config) ->
    #{node := Node} = Host = peer(1, Config),
    [begin
         {ok, {_, Token}} = rcall(Host, entity_app, call, [Key, who]),
         ?assertEqual([<<"running">>, atom_to_binary(Node), Token, 0],
                      fields([state, node, token, queue], entities(Config, [things, Text])))
     end || {Key, Text} <- [{<<"lot 7">>, "lot 7"}, {<<"7">>, "7"}, {8, "8"}, {{lot, 9}, "{lot,9}"},
                            {<<"ok">>, "ok"}, {<<>>, ""}]],
    ?assertMatch(#{<<"state">> := <<"absent">>}, entities(Config, [things, "never_an_atom"])),
    ?assertError(badarg, rcall(Host, erlang, list_to_existing_atom, ["never_an_atom"])),
    ?assertMatch({ok, #{entities := 6}}, rcall(Host, remora_entity, status, [things])),
    ?assertMatch([#{<<"name">> := <<"things">>, <<"silent">> := []}], entities(Config, [])),
    says(Config, ["entities", "thongs", "--node", companion(2, Config)], 1, "it knows things"),
    says(Config, ["entities", "--node", Node], 0, "things"),
    says(Config, ["status", "--json", companion(2, Config)], 0, "\"otp\": ?\"remora\""),
    os:putenv("REMORA_NODE", "nobody@127.0.0.1"),
    try
        says(Config, ["entities"], 1, "nobody@"),
        ?assertMatch([_], entities(Config, []))
    after os:unsetenv("REMORA_NODE")
    end.

typed_keys(Config) ->
    [Host, Caller] = remora_ct:peers(Config),
    Long = <<"https://", (binary:copy(<<"a">>, 200))/binary>>,
    State = fun(Text) -> {Text, fields([state], entities(Config, [things, Text]))} end,
    [begin
         rcall(Host, entity_app, pid, [Key]),
         [?assertEqual({Text, [<<"running">>]}, State(Text)) || Text <- Texts]
     end || {Key, Texts} <- [{<<"ann">>, ["\"ann\"", " ann ", "<<\"ann\">>"]}, {lobby, [":lobby", "Lobby"]},
                             {{room, 1}, ["{:room, 1}", "Room(1)"]}, {"bob", ["bob", "'bob'"]},
                             {{user, <<"bob">>}, ["{user,\"bob\"}", "#(User, \"bob\")"]},
                             {Long, [binary_to_list(Long)]}]],
    [says(Config, ["entities", "things", Text, "--node", companion(2, Config)], 0,
          "read as a string(.|\n)*state +absent")
     || Text <- ["#general", "$AAPL", "<<\"https://aaa...", "%User{id: 1}", "<0.96.0>"]],
    %% The first reading has only a history.
    {error, _} = rcall(Host, entity_app, call, [twin, {run, fun ?MODULE:bad_bid/0}]),
    rcall(Host, entity_app, pid, [<<"twin">>]),
    ?assertEqual({"twin", [<<"running">>]}, State("twin")),
    %% The VM that is asked does not have this atom.
    run(Host, fun() -> entity_app:pid(list_to_atom("only_on_the_host")), ok end),
    Name = <<"only_on_the_host">>,
    Readings = [<<131, 119, (byte_size(Name)), Name/binary>>, term_to_binary(Name)],
    ?assertMatch(#{state := running},
                 rcall(Caller, remora_entity_inspection, find, [<<"things">>, Readings])).

bad_keys(Config) ->
    [Host, Caller] = remora_ct:peers(Config),
    Blocked = rcall(Host, entity_app, block, [hot]),
    run(Host, fun() -> [cast(hot, N) || N <- lists:seq(1, 2_000)] end),
    Load = rcall(Caller, erlang, spawn, [?MODULE, make_trouble, []]),
    [says(Config, ["doctor", companion(2, Config)], 1, [Problem, ".*\n +-> `remora entities`"])
     || Problem <- ["keep crashing: the key .*FORGED", "fail to start: the key refuses \\(no_database",
                    "are overloaded: the key hot", "have lost messages: the key {returns,ignore}"]],
    says(Config, ["probe", "--healthy", companion(1, Config)], 1, "keep crashing"),
    says(Config, ["probe", companion(1, Config)], 0, "ready"),
    [says(Config, ["entities", "things", "--node", companion(2, Config)], 0, Row)
     || Row <- ["hot +p1@127.0.0.1 +overloaded +200[0-9] ", "crash loop .* ago: {bad_bid,'_'}"]],
    says(Config, ["entities", "things", "refuses", "--node", companion(2, Config)], 0,
         "state +backing_off(.|\n)*last exit .* ago: no_database"),
    has_released_keys(entities(Config, [things]), entities(Config, [things, hot])),
    Get = fun(Path) -> {200, _, Body} = web_client:get(proplists:get_value(port, Config), Path), Body end,
    [?assertEqual({Path, nomatch}, {Path, re:run(Get(Path), "\nFORGED|\e|secret")})
     || Path <- ["/readyz", "/entities"]],
    [await(fun() -> re:run(Get("/metrics"), ["\nremora_", Sample, " [1-9]"]) =/= nomatch end)
     || Sample <- ["problems{kind=\"entity_crashes\"}"]
                  ++ [["entity_", Name, "{name=\"things\"}"]
                      || Name <- ["restarts_total", "failed_starts_total", "expired_calls_total",
                                  "queued_messages"]]],
    ?assertEqual(nomatch, re:run(Get("/metrics"), "FORGED")),

    true = rcall(Caller, erlang, exit, [Load, kill]),
    go = rcall(Host, erlang, send, [Blocked, go]),
    [says(Config, ["probe", "--healthy", companion(N, Config)], 0, "") || N <- [1, 2]],
    ?assertMatch(#{<<"keys">> := [#{<<"trouble">> := <<>>} | _], <<"queue">> := 0},
                 entities(Config, [things])).

%% Scripts read these, so a release may only add to them.
has_released_keys(Kind, Key) ->
    [[Listed | _], [Problem | _], [Shard | _]] = fields([keys, problems, placement], Kind),
    Counts = [queue, expired_calls, restarts, failed_starts, dropped_messages, store_failures],
    OfKey = [key, shard, node, waiting_ms, last_exit, last_exit_ms | Counts],
    [?assertEqual([], lists:map(fun atom_to_binary/1, Names) -- maps:keys(Object))
     || {Object, Names} <- [{Kind, [name, shards, unowned, moves, hosts, silent | Counts]},
                            {Problem, [companion, kind, text, todo]}, {Shard, [node, state]},
                            {Listed, [trouble | OfKey]}, {Key, [name, token, state, problem | OfKey]}]].

make_trouble() ->
    {error, _} = call(<<"x\nFORGED\e[31m">>, {run, fun ?MODULE:bad_bid/0}),
    {error, _} = call(refuses, who),
    {error, _} = remora_entity:call(things, hot, who, 200),
    cast({returns, ignore}, hello),
    make_trouble().

bad_bid() -> error({bad_bid, <<"secret">>}).

%% Each key has one caller, who gives up before the queue looks old.
stuck_keys(Config) ->
    Host = peer(1, Config),
    Blocked = rcall(Host, entity_app, block, [stuck]),
    Hang = fun() -> register(hangs, self()), receive go -> unregister(hangs), ignore end end,
    Callers = [rcall(Host, erlang, spawn, [fun Again() -> remora_entity:call(things, Key, who, 4_900), Again() end])
               || Key <- [stuck, {start, Hang}]],
    [says(Config, ["probe", "--healthy", companion(1, Config)], 1, Problem)
     || Problem <- ["fail to start: the key {start,.*still starting after",
                    "overloaded: the key stuck [^)]*stuck in one message for [^)]*\\)(?!, and others)"]],
    [true = rcall(Host, erlang, exit, [Caller, kill]) || Caller <- Callers],
    await(fun() -> fields([queue], entities(Config, [things])) =:= [0] orelse timer:sleep(300) =/= ok end),
    [go = rcall(Host, erlang, send, [To, go]) || To <- [Blocked, hangs]].

%% The reports are those of remora_durable while its database stalls.
store_failures(Config) ->
    Kind = <<"stored">>,
    Report = fun(Function, Args) -> nil = report(Config, Function, [Kind | Args]) end,
    with_kind(Config, Kind, fun() ->
        [Report(store_failed_commit, [Key, <<"no answer">>]) || Key <- [b | lists:duplicate(20, a)]],
        %% Their sends wait for another attempt, so the keys stay troubled however slow the test is.
        [Report(timer_failing, [Key, 600_000]) || Key <- [a, b]],
        Report(expired, [a, 3]),
        says(Config, ["doctor", companion(2, Config)], 1,
             "stored cannot use their store: the key . \\(no answer\\), and others\n +-> .*check the database"),
        says(Config, ["entities", "stored", "--node", companion(2, Config)], 0, "a .* store fails +3 +20 "),
        ?assertMatch([[#{<<"kind">> := <<"entity_store">>}], 0, 21],
                     fields([problems, restarts, store_failures], entities(Config, [stored]))),
        ?assertEqual([0, 20], fields([restarts, store_failures], entities(Config, [stored, a]))),
        says(Config, ["probe", companion(1, Config)], 0, "ready"),

        %% A failing store does not hide a timer whose handler fails.
        Report(failed, [b, <<"a bug">>]),
        says(Config, ["doctor", companion(2, Config)], 1, "stored keep crashing: the key b \\(a bug"),

        Report(store_failed_load, [c, <<"no answer">>]),
        Report(store_failed, [<<"no answer">>]),
        await(fun() -> samples(Config, "entity_store_failures_total", Kind) =:= [23] end),
        ?assertEqual([2], samples(Config, "entity_failed_starts_total", Kind))
    end).

pending_sends(Config) ->
    {Host, Kind} = {peer(1, Config), <<"senders">>},
    Report = fun(Count, Oldest) -> nil = report(Config, pending_sends, [Kind, Count, Oldest]) end,
    Count = fun() -> samples(Config, "durable_pending_sends", Kind) end,
    Age = fun() -> samples(Config, "durable_oldest_send_age_seconds", Kind) end,
    Report(1, none),
    with_kind(Config, Kind, fun() ->
        await(fun() -> samples(Config, "entity_queued_messages", Kind) =:= [0] end),
        ?assertEqual({[], []}, {Count(), Age()}),

        Report(7, {some, rcall(Host, erlang, monotonic_time, [millisecond]) - 1_000_000}),
        await(fun() -> Count() =:= [7] end),
        [First] = Age(),
        ?assert(First >= 1_000 andalso First < 2_000),
        await(fun() -> Age() > [First] end),

        %% The one report outlasts the process that passes it on, and the companion.
        run(Host, fun() ->
            {ok, Found} = remora_entity_kind:find(Kind),
            exit(remora_entity_kind:get(reporter, Found, none), kill)
        end),
        shim_ct:gone(shim_ct:kill_companion(Host)),
        await(fun() -> (catch Count()) =:= [7] end),

        Report(0, none),
        await(fun() -> {Count(), Age()} =:= {[0], [0]} end)
    end),
    Report(1, none),
    await(fun() -> Count() =:= [] end).

%% However many periods this takes, the lines account for every failure.
repeats_are_counted(Config) ->
    run(peer(1, Config), fun() ->
        [{error, _} = call(looping, {run, fun ?MODULE:bad_bid/0}) || _ <- lists:seq(1, 300)],
        [{error, _} = call({returns, {error, N}}, who) || N <- lists:seq(1, 500)],
        true = exit(entity_app:pid({idle, <<"拍"/utf8>>}), kill),
        await(fun() ->
                  remora_entity_reporter:flush(entity_app:kind()),
                  length(logged("entity looping of things exited: {bad_bid,.*bad_bid/0 at entity_insight"))
                      + sum_of("more crashes: .*looping \\(([0-9]+)") =:= 300
                      andalso length(logged("entity {returns,{error,.* failed to start"))
                              + sum_of("had ([0-9]+) more failed starts: .*returns") >= 500
                      andalso logged(<<"entity {idle,<<\"拍\"/utf8>>} of things exited: killed"/utf8>>) =/= []
              end),
        ?assert(length([Text || {Text, #{entity_key := looping}} <- entity_app:events(log)]) < 30),
        ?assert(length(logged("failed to start")) < 200)
    end).

metadata(Config) ->
    run(peer(1, Config), fun() ->
        Start = fun() ->
                        logger:notice("in the start"),
                        proc_lib:start_link(erlang, apply, [fun() ->
                            logger:notice("in init"),
                            proc_lib:init_ack({ok, self()}),
                            logger:notice("after init"),
                            receive go -> proc_lib:spawn(logger, notice, ["in a helper"]) end,
                            timer:sleep(infinity)
                        end, []])
                end,
        {ok, Pid} = remora_entity:whereis(things, {start, Start}),
        [entity_app:pid({sibling, N}) || N <- lists:seq(1, 40)],
        Pid ! go,
        [?assertMatch(#{entity_kind := <<"things">>, entity_key := {start, Start}}, await_line(Text))
         || Text <- ["in the start", "in init", "after init", "in a helper"]],
        logger:notice("outside"),
        ?assertNot(is_map_key(entity_key, await_line("outside"))),
        %% It is a plain process, so its backlog is in its mailbox.
        [ok = remora_entity:send(things, {start, Start}, N) || N <- lists:seq(1, 77)]
    end),
    says(Config, ["entities", "--node", companion(2, Config)], 0, "{start,.* 77 ").

odd_keys_are_formatted(_Config) ->
    Format = fun(Key) ->
                     Event = #{level => error, msg => {string, ""},
                               meta => remora_entity_log:metadata(<<"things">>, Key)},
                     unicode:characters_to_binary(logger_formatter:format(Event, #{template => [entity_key]}))
             end,
    [?assertEqual({Key, nomatch}, {Key, binary:match(Format(Key), <<"\n">>)})
     || Key <- [<<255>>, <<1:3>>, [1 | 2], [[1 | 2]], "a\nb", 'a\nb', <<"a\nb">>, #{'__struct__' => a}]],
    [?assertMatch(#{entity_key := Key}, remora_entity_log:metadata(<<"things">>, Key))
     || Key <- [<<"拍"/utf8>>, a, 7, "ab", [a], {a, <<255>>}, #{a => 1}, self(), fun lists:sum/1]].

caught_failures(Config) ->
    run(peer(1, Config), fun() ->
        [call(catches, {run, fun() -> remora_entity_report_ffi:Report(<<"things">>, catches, <<"no table">>) end})
         || Report <- [load_failed, failed, failed]],
        await_line("the entity catches of things caught a failure: no table")
    end),
    ?assertEqual([1, 2, <<"no table">>],
                 fields([failed_starts, restarts, last_exit], entities(Config, [things, catches]))).

failures_have_a_place(Config) ->
    Kept = run(peer(1, Config), fun() ->
        Panic = #{gleam_error => let_assert, message => <<"a bug">>, value => secret, line => 7,
                  module => <<"app">>, file => <<"src/app.gleam">>},
        Stack = [{lists, nth, [0, secret], [{file, "lists.erl"}, {line, 1}]},
                 {app, f, 1, [{file, "/home/app.erl"}, {line, 2}]}],
        Ours = {remora_entity_keeper, valid_keys, 1, [{file, "keeper.erl"}, {line, 3}]},
        [?assertEqual([Text, Text, Text], [remora_failure:Say(Failure) || Say <- [describe, outline, brief]])
         || {Failure, Text} <- [{{Panic, Stack}, <<"a bug at src/app.gleam:7">>},
                                {{init_exited, {abnormal, {Panic, Stack}}}, <<"a bug at src/app.gleam:7">>},
                                {{error, function_clause, Stack}, <<"function_clause in app:f/1 at app.erl:2">>},
                                {{undef, [{app, g, [secret], []} | Stack]}, <<"undef in app:g/1">>},
                                {{function_clause, [hd(Stack), Ours]},
                                 <<"function_clause in lists:nth/2 at lists.erl:1">>},
                                {{badarg, [{erlang, hd, [[]], [{error_info, #{}}]}, Ours]},
                                 <<"badarg in erlang:hd/1">>},
                                {{badarg, [Ours | Stack]}, <<"badarg in app:f/1 at app.erl:2">>},
                                {{badarg, [Ours, hd(Stack)]}, <<"badarg">>},
                                {{badarg, [{maps, get, 2, []}, {gleam@otp@actor, loop, 1, []}]},
                                 <<"badarg in maps:get/2">>},
                                {{badarg, [{remora_demo, f, 0, []}]}, <<"badarg in remora_demo:f/0">>},
                                {<<"the write failed">>, <<"the write failed">>}]],
        [?assert(byte_size(remora_failure:describe(Shown)) =< 1_100)
         || Odd <- [[], [a | b], <<255>>, {a, [{1, 2, 3, 4}]}, {error, a, [b]}, #{gleam_error => 1},
                    lists:seq(1, 100_000), {binary:copy(<<"x">>, 100_000)}],
            Shown <- [Odd, remora_failure:without_values(Odd)]],
        {ok, Sup} = remora_entity:start_link(kept, {entity_app, start_link, []},
                                             #{shards => 1, keep => fun ?MODULE:bad_bid/0}),
        await_line("keys of kept .*bad_bid/0 at entity_insight_SUITE.erl:[0-9]+"),
        unlink(Sup),
        Sup
    end),
    says(Config, ["doctor", companion(2, Config)], 1, "keys of kept .* cannot be listed: {bad_bid,'_'}"),
    rcall(peer(1, Config), gen_server, stop, [Kept]).

%% OTP's own reports are left out, because they are those of a plain supervisor.
values_stay_private(Config) ->
    Host = peer(1, Config),
    Reason = {denied, #{password => <<"secret">>}},
    with_telemetry(Host, fun() ->
        run(Host, fun() ->
            ?assertEqual({error, {maybe_handled, {exited, Reason}}},
                         call(exits, {run, fun() -> exit(Reason) end})),
            ?assertMatch({error, {not_delivered, {start_failed, {error, function_clause, [_ | _]}}}},
                         call({start, fun ?MODULE:bad_start/0}, who)),
            ?assertEqual({error, {not_delivered, {start_failed, Reason}}},
                         call({start, fun ?MODULE:refuse/0}, who)),
            remora_entity_reporter:report(<<"things">>, sent,
                                          {send_failed, {maybe_handled, {exited, Reason}}, 1}),
            {ok, Singleton} = remora_singleton:start_link(refuses, {?MODULE, refuse, [<<"secret">>]}, #{}),
            {ok, Kept} = remora_entity:start_link(private, {entity_app, start_link, []},
                                                  #{shards => 1, keep => fun ?MODULE:refuse/0}),
            [await_line(Line)
             || Line <- ["entity exits of things exited: {denied,'_'}",
                         "bad_start/0} of things failed to start: function_clause in lists:",
                         "refuse/0} of things failed to start: {denied,'_'}",
                         "entity sent of things failed: .* exited: {denied,'_'}",
                         "refuses failed to start: {denied,'_'}",
                         "keys of private .*: {not_a_list,{error,{denied,'_'}}}\n"]],
            [gen_server:stop(Pid) || Pid <- [Singleton, Kept]],
            remora_entity_telemetry:flush(entity_app:kind()),
            ?assertEqual([], [Event || {_, #{remora := _}} = Event <- entity_app:events(log),
                                       binary:match(term_to_binary(Event), <<"secret">>) =/= nomatch]),
            %% Handlers are the application's own code, and get the reason as it is.
            [await(fun() -> lists:any(fun({_, Metadata}) -> map_get(Field, Metadata) =:= Value end,
                                      entity_app:events([remora, entity | Event]))
                   end)
             || {Event, Field, Value} <- [{[exit], reason, Reason},
                                          {[init, stop], result, {error, Reason}},
                                          {[call, stop], result, {error, {maybe_handled, {exited, Reason}}}},
                                          {[dropped], reason, {maybe_handled, {exited, Reason}}}]]
        end)
    end).

bad_start() -> lists:nthtail(0, <<"secret">>).

refuse() -> {error, {denied, #{password => <<"secret">>}}}.
refuse(_Password, _Held) -> refuse().

elixir_logs(_Config) ->
    case os:getenv("CI") =:= false andalso os:find_executable("elixir") =:= false of
        true -> {skip, "Elixir is not installed"};
        false -> read_elixir_logs()
    end.

read_elixir_logs() ->
    Sources = filename:dirname(proplists:get_value(source, ?MODULE:module_info(compile))),
    Port = open_port({spawn_executable, os:find_executable("elixir")},
                     [{args, ["-pa", filename:dirname(code:which(remora)), Sources ++ "/insight_logs.exs"]},
                      binary, stderr_to_stdout, {env, [{"LANG", "C.UTF-8"}]}]),
    Log = read_until(Port, <<>>,
                     ["a line of the entity",
                      "entity <<\"ÿ\">> of accounts exited: {badmatch,'Elixir.Account'} in 'Elixir.Server':",
                      "entity {user,{'...',<<\"#Account<7>\">>}} of accounts exited",
                      "entity refuses of accounts failed to start: {unpaid,'Elixir.Account'}",
                      "entity raises of accounts failed to start: Elixir.RuntimeError: no database",
                      "entity 1 of discreet exited: Elixir.RuntimeError",
                      "singleton billing exited: {badmatch,", "State: %{name: \"billing\"}"]),
    port_close(Port),
    ?assertEqual({nomatch, Log}, {re:run(Log, "SECRET|\nFORGED|:gen_event handler"), Log}).

read_until(Port, Log, Patterns) ->
    case [One || One <- Patterns, re:run(Log, unicode:characters_to_binary(One)) =:= nomatch] of
        [] -> Log;
        Missing ->
            receive {Port, {data, More}} -> read_until(Port, <<Log/binary, More/binary>>, Missing)
            after 60_000 -> ct:fail("no ~tp in ~ts", [Missing, Log])
            end
    end.

possible_losses(Config) ->
    run(peer(1, Config), fun() ->
        entity_app:pid(unsure),
        remora_entity_reporter:report(<<"things">>, unsure, {possibly_lost, direct, 3}),
        await_line("warning: 3 of the messages for the entity unsure of things may be lost")
    end),
    ?assertEqual([3], fields([dropped_messages], entities(Config, [things, unsure]))).

counts_are_bounded(_Config) ->
    Add = fun(N, Tally) ->
                  Key = case N rem 100 of 0 -> often; _ -> N end,
                  remora_entity_tally:add(Key, {crashed, other, boom}, N, Tally)
          end,
    Tally = lists:foldl(Add, remora_entity_tally:new(), lists:seq(1, 50_000)),
    ?assert(erlang:external_size(Tally) < 100_000),
    #{restarts := 50_000, keys := Rows} = remora_entity_tally:summary([], 50_000, Tally),
    ?assertMatch({10, [#{restarts := 500}]}, {length(Rows), [Row || #{key := often} = Row <- Rows]}),
    ?assertMatch(#{keys := [], recent := #{restarts := 0}},
                 remora_entity_tally:summary([], 4_000_000, remora_entity_tally:expire(4_000_000, Tally))).

%% The second VM hosts this kind alone, so it passes its losses to a node that only calls.
losses_outlive_their_node(Config) ->
    [Survivor, Leaver] = remora_ct:peers(Config),
    Calls = start_kind(Survivor, busy, none),
    Hosts = start_kind(Leaver, busy, {entity_app, start_link, []}),
    run(Leaver, fun() ->
        ok = remora_entity:cast(busy, stuck, {block, self()}),
        entity_app:waiting(),
        gen_server:stop(Hosts, shutdown, infinity)
    end),
    [await(fun() -> samples(Config, Metric, "busy") =:= [1] end)
     || Metric <- ["entity_forced_stops_total", "entity_abandoned_messages_total"]],
    run(Survivor, fun() ->
        {ok, Kind} = remora_entity_kind:find(<<"busy">>),
        ?assertMatch(#{forced_stops := 1}, remora_entity_reporter:last_losses(Kind)),
        gen_server:stop(Calls)
    end).

telemetry_events(Config) ->
    with_telemetry(peer(1, Config), fun() -> check_telemetry(Config) end).

check_telemetry(Config) ->
    [#{node := From} = Host, #{node := To} = Caller] = remora_ct:peers(Config),
    First = fun(Event) -> await(fun() -> hd(rcall(Host, entity_app, events, [[remora | Event]]) ++ [false]) end) end,
    run(Host, fun() ->
        {ok, _} = call(measured, who),
        ok = remora_entity:stop(things, measured, 60_000),
        {error, _} = call(raises, who),
        cast({returns, ignore}, hello)
    end),
    [begin
         {#{system_time := _}, #{name := <<"things">>, key := measured} = Began} = First([entity, Span, start]),
         {#{duration := _}, Ended} = First([entity, Span, stop]),
         ?assertEqual(Began#{result => ok, outcome => ok}, Ended)
     end || Span <- [call, init]],
    ?assertMatch({_, #{kind := error, reason := on_purpose, key := raises, outcome := exception}},
                 First([entity, init, exception])),
    ?assertMatch({_, #{key := measured, reason := shutdown, outcome := shutdown}}, First([entity, exit])),
    ?assertMatch({#{count := 1}, #{key := {returns, ignore}, outcome := start_failed}},
                 First([entity, dropped])),
    run(Host, fun() ->
        {error, _} = remora_entity:call(things, mute, silence, 50),
        {'EXIT', {timeout, _}} = (catch gen_server:call({via, remora_entity, {things, via}}, silence, 50)),
        Outcome = fun(Key) ->
                          await(fun() ->
                              hd([Tag || {_, #{key := K, outcome := Tag}}
                                             <- entity_app:events([remora, entity, call, stop]),
                                         K =:= Key] ++ [false])
                          end)
                  end,
        ?assertEqual(start_failed, Outcome(raises)),
        ?assertEqual(timeout, Outcome(mute)),
        ?assertNotEqual(ok, Outcome(via))
    end),
    rcall(Caller, entity_app, stop, []),
    ok = rcall(Caller, entity_app, start, [#{shards => 4}]),
    ?assertMatch({_, #{from := From, to := To}}, First([shard, moved])),
    ok = rcall(Host, remora_election, stop_service, []),
    ?assertMatch({_, #{shards := [_ | _]}}, First([shard, lease_lost])).

%% ---- helpers -----------------------------------------------------------------------------------

%% The second companion knows the kind's owner when the test begins.
with_kind(Config, Name, Test) ->
    Sup = start_kind(peer(1, Config), Name, {entity_app, start_link, []}),
    try
        says(Config, ["entities", binary_to_list(Name), "--node", companion(2, Config)], 0,
             "p1@127.0.0.1 +1 shards"),
        Test()
    after rcall(peer(1, Config), gen_server, stop, [Sup])
    end.

start_kind(Vm, Name, Function) ->
    run(Vm, fun() ->
        {ok, Sup} = remora_entity:start_link(Name, Function, #{shards => 1, shutdown => 100}),
        unlink(Sup),
        Sup
    end).

report(Config, Function, Args) -> rcall(peer(1, Config), remora_entity_report_ffi, Function, Args).

samples(Config, Metric, Kind) ->
    {200, _, Text} = web_client:get(proplists:get_value(port, Config), "/metrics"),
    case re:run(Text, ["\nremora_", Metric, "{name=\"", Kind, "\"} (.*)"], [{capture, [1], binary}]) of
        {match, [Number]} -> [element(2, json_text:decode(Number))];
        nomatch -> []
    end.

%% A module in the place of the library writes the events into the journal.
with_telemetry(Vm, Test) ->
    Forms = [element(2, erl_parse:parse_form(element(2, erl_scan:string(Text))))
             || Text <- ["-module(telemetry).", "-export([execute/3]).",
                         "execute(Event, Measured, About) -> entity_app:note(Event, 0, {Measured, About})."]],
    {ok, telemetry, Code} = rcall(Vm, compile, forms, [Forms]),
    true = rcall(Vm, entity_app, forget, []),
    {module, telemetry} = rcall(Vm, code, load_binary, [telemetry, "telemetry", Code]),
    try Test()
    after [rcall(Vm, code, Remove, [telemetry]) || Remove <- [delete, purge]]
    end.

log(#{meta := Metadata} = Event, _Config) ->
    Text = unicode:characters_to_binary(logger_formatter:format(Event, #{})),
    catch entity_app:note(log, 0, {Text, Metadata}).

logged(Pattern) ->
    [{Groups, Metadata} || {Text, Metadata} <- entity_app:events(log),
                           {match, Groups} <- [re:run(Text, Pattern, [{capture, all_but_first, list}])]].

sum_of(Pattern) -> lists:sum([list_to_integer(Number) || {[Number], _} <- logged(Pattern)]).

await_line(Pattern) -> element(2, await(fun() -> hd(logged(Pattern) ++ [false]) end)).

companion(Number, Config) -> rcall(peer(Number, Config), remora_state, companion, []).

entities(Config, Words) ->
    {0, Json} = remora_ct:command(Config, ["entities", "--json", "--node", companion(2, Config) | Words]),
    {ok, Value} = json_text:decode(Json),
    Value.

fields(Names, Object) -> [map_get(atom_to_binary(Name), Object) || Name <- Names].

says(Config, Command, Status, Pattern) ->
    Says = fun() ->
                   {Code, Output} = remora_ct:command(Config, Command),
                   put(output, Output),
                   (Code =:= Status andalso re:run(Output, Pattern) =/= nomatch) orelse timer:sleep(300) =/= ok
           end,
    try await(Says)
    catch error:{still_false_after_ms, _} -> ct:fail("no ~s in ~s", [Pattern, get(output)])
    end.
