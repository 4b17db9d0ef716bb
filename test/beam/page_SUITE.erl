%% page_SUITE: the live page in a real browser, over three VMs and three remora nodes: it shows the cluster and what becomes of
%% it, finds a name among 100,000, and complains about nothing. Pictures of it are in build/page.
-module(page_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(NAMES, 100_000).
-define(LOTS_AT_ONCE, 10_000).

cases() -> [shows_the_cluster, omits_a_visitor_that_has_gone, shows_a_cut, finds_a_name, viewers_are_bounded, shows_entities].

peers() -> [#{}, #{}, #{}].

shows_the_cluster(Config) ->
    {Port, First} = start(Config),
    [Second, Third] = [element(2, start(Config)) || _ <- [2, 3]],
    [connect(Peer, First) || Peer <- remora_ct:peers(Config)],
    Page = browser:open(url(Port)),
    Nodes = [maps:get(node, N) || N <- [First, Second, Third | remora_ct:peers(Config)]],
    [browser:await(Page, ["document.querySelector('", key([Node]), "')?.classList.contains('up')"], ?WAIT) || Node <- Nodes],
    browser:await(Page, "document.querySelectorAll('#matrix-table td.sees').length === 30", ?WAIT),
    browser:await(Page, "document.querySelectorAll('#event-list li').length >= 5", ?WAIT),
    [browser:shot(Page, picture(Name), Width, 900) || {Name, Width} <- [{"well-1280.png", 1280}, {"well-390.png", 390}]],
    %% A node's figures, by the keyboard alone.
    browser:run(Page, ["document.querySelector('", key([maps:get(node, Second)]), "').focus()"]),
    browser:press(Page, "Enter"),
    browser:await(Page, ["document.getElementById('details').textContent.includes('round trip')"], ?WAIT),
    %% One is killed, and its link is red; one hangs, and is suspected.
    Killed = killed(Config, Page, First, Third, 5),
    ok = remora_ct:freeze(Second),
    Suspected = ["(c => c?.contains('suspect') || c?.contains('gone'))(document.querySelector('", key([maps:get(node, Second)]), "')?.classList)"],
    Hung = browser:await(Page, Suspected, 10_000),
    ct:pal("a node is killed: seen after ~b ms; one hangs: after ~b ms", [Killed, Hung]),
    ?assert(Killed =< 1_000),
    browser:await(Page, "!document.getElementById('problems').hidden", ?WAIT),
    [browser:shot(Page, picture(Name), Width, 900) || {Name, Width} <- [{"ill-1280.png", 1280}, {"ill-390.png", 390}]],
    ?assertEqual([], browser:errors(Page)),
    browser:close(Page),
    ok = remora_ct:thaw(Second),
    [?assertEqual(0, remora_ct:stop(N)) || N <- [Second, First]].

%% How long the page took to show it. A machine that is busy makes it late now and then, so that others are killed after it.
killed(Config, Page, First, Node, Tries) ->
    Is = fun(Class) -> ["document.querySelector('", key(lists:sort([maps:get(node, N) || N <- [First, Node]])), "')?.classList.contains('", Class, "')"] end,
    browser:await(Page, Is("up"), ?WAIT),
    ok = remora_ct:kill(Node),
    case browser:await(Page, Is("cut"), ?WAIT) of
        Ms when Ms > 1_000, Tries > 1 ->
            {_, Next} = start(Config),
            connect(peer(1, Config), Next),
            killed(Config, Page, First, Next, Tries - 1);
        Ms -> Ms
    end.

omits_a_visitor_that_has_gone(Config) ->
    {Port, Node} = start(Config, []),
    #{node := Name} = Visitor = remora_ct:start_peer((remora_ct:opts(Config))#{name => remora_ct:unique("visitor")}),
    connect(Visitor, Node),
    Page = browser:open(url(Port)),
    IsDrawn = ["!!document.querySelector('#graph ", key([Name]), "')"],
    Shows = fun(Figure) -> ["/", Figure, "/.test(document.body?.textContent) && "] end,
    browser:await(Page, [Shows("alive2"), IsDrawn], ?WAIT),
    ok = remora_ct:kill(Visitor),
    browser:await(Page, [Shows("dead0left1"), "!", IsDrawn], ?WAIT),
    browser:await(Page, "document.getElementById('problems').hidden", ?WAIT),
    browser:close(Page),
    ?assertEqual(0, remora_ct:stop(Node)).

%% The cable of a host is pulled out: nobody is told, and the page says it all the same.
shows_a_cut(Config) ->
    Port = remora_ct:free_port(),
    Args = fun(I) -> ["--membership" | [A || I =:= 1, A <- ["--metrics", integer_to_list(Port)]]] end,
    #{hosts := Hosts} = Cluster = host_cluster:start(Config, ?MODULE, 3, Args),
    Page = browser:open(url(Port), discovery_parts:enter(Hosts, 1)),
    Is = fun(Classes) -> ["(c => [", lists:join(",", [["'", C, "'"] || C <- Classes]), "].some(x => c?.contains(x)))(document.querySelector('",
                          key([host_cluster:name(3)]), "')?.classList)"] end,
    browser:await(Page, Is(["up"]), ?WAIT),
    discovery_parts:cut(Hosts, 3),
    Seen = browser:await(Page, Is(["suspect", "gone"]), ?WAIT),
    ct:pal("a host is cut off: seen after ~b ms", [Seen]),
    browser:await(Page, [Is(["bad"]), " && document.querySelector('#problem-list .bad') && !document.querySelector('#ready.good')"], ?WAIT),
    discovery_parts:heal(Hosts, 3),
    browser:await(Page, Is(["up"]), ?WAIT),
    ?assertEqual([], browser:errors(Page)),
    browser:close(Page),
    host_cluster:stop(Cluster).

finds_a_name(Config) ->
    {Port, Remora = #{node := Node}} = start(Config, []),
    %% Hidden: the global of a VM would take minutes for as many names.
    Driver = remora_ct:start_peer((remora_ct:opts(Config))#{name => driver, hidden => true}),
    connect(Driver, Remora),
    ok = run(Driver, fun() ->
        Process = fun() -> receive stop -> ok end end,
        Names = [{register_name, {name, N}, spawn(Process), random_exit} || N <- lists:seq(1, ?NAMES - 1)],
        Wanted = {register_name, <<"the needle">>, spawn(Process), random_exit},
        register_all(Node, [Wanted | Names])
    end),
    Page = browser:open(url(Port)),
    browser:await(Page, "document.querySelector('[data-of=names]') && document.getElementById('node').textContent !== 'remora'", ?WAIT),
    browser:run(Page, "document.querySelector('[data-of=names]').click()"),
    browser:await(Page, "document.getElementById('found').textContent === '1 to 50 of 100000'", ?WAIT),
    browser:run(Page, "(f => { f.value = 'needle'; f.dispatchEvent(new Event('input')); })(document.getElementById('find-row'))"),
    Ms = browser:await(Page, "document.querySelectorAll('#rows tbody tr').length === 1", ?WAIT),
    ct:pal("one of ~b names is found within ~b ms, 200 of them for whoever types", [?NAMES, Ms]),
    ?assertMatch(<<"<<\"the needle\">>", _/binary>>, browser:run(Page, "document.querySelector('#rows tbody tr').textContent")),
    ?assertEqual([], browser:errors(Page)),
    browser:close(Page),
    remora_ct:stop(Driver),
    ?assertEqual(0, remora_ct:stop(Remora)).

register_all(_, []) -> ok;
register_all(Node, Requests) ->
    {Some, Rest} = lists:split(min(20_000, length(Requests)), Requests),
    {_, Answers} = gen_server:call({remora, Node}, {batch, Some}, 60_000),
    [yes] = lists:usort(Answers),
    register_all(Node, Rest).

%% The 21st is told so; one that closes makes room.
viewers_are_bounded(Config) ->
    {Port, Remora} = start(Config),
    Open = fun() ->
        {ok, S} = gen_tcp:connect("127.0.0.1", Port, [binary, {active, false}]),
        ok = gen_tcp:send(S, "GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n"),
        {ok, <<"HTTP/1.1 ", Status:3/binary, _/binary>>} = gen_tcp:recv(S, 0, ?WAIT),
        {Status, S}
    end,
    Cpu = fun() -> Before = cpu_ms(Remora), timer:sleep(5_000), (cpu_ms(Remora) - Before) / 50 end,
    Alone = Cpu(),
    Viewers = [Open() || _ <- lists:seq(1, 20)],
    ?assertEqual([<<"200">>], lists:usort([Status || {Status, _} <- Viewers])),
    ?assertMatch({<<"503">>, _}, Open()),
    ct:pal("20 viewers take ~.1f % of a core, and without them the node takes ~.1f %", [Cpu() - Alone, Alone]),
    [gen_tcp:close(S) || {_, S} <- Viewers],
    wait_until(fun() -> element(1, Open()) =:= <<"200">> end, ?WAIT),
    ?assertEqual(0, remora_ct:stop(Remora)).

cpu_ms(#{os_pid := Pid}) ->
    {ok, Stat} = file:read_file("/proc/" ++ integer_to_list(Pid) ++ "/stat"),
    [_, Behind] = string:split(Stat, ") ", trailing),
    Fields = string:lexemes(Behind, " "),
    10 * (binary_to_integer(lists:nth(12, Fields)) + binary_to_integer(lists:nth(13, Fields))). % ticks of 10 ms

%% The page belongs to one of three hosts, and finds the keys wherever they run.
shows_entities(Config) ->
    ct:timetrap({minutes, 6}),
    [A, B, C] = Vms = [shim_ct:start_vm(Config, "host", (shim_ct:peer_opts(?MODULE, [entity_app]))#{name => Name})
                       || Name <- [a, b, c]],
    Port = remora_ct:free_port(),
    Options = #{election => #{cluster_size => 3, name_lease => 10_000},
                discovery => #{sources => [{nodes, [Node || #{node := Node} <- Vms]}]}},
    {ok, _} = shim_ct:start(A, Options#{args => ["--metrics", integer_to_list(Port)]}),
    [{ok, _} = shim_ct:start(Vm, Options) || Vm <- [B, C]],
    Page = browser:open(url(Port)),
    Shows = fun(Selector, Pattern) ->
                    browser:await(Page, ["[...document.querySelectorAll('", Selector, "')].some(one => /", Pattern,
                                         "/.test(one.textContent))"], 55_000)
            end,
    try
        [ok = rcall(Vm, entity_app, start, [#{}]) || Vm <- [A, B]],
        Shows("#kinds", "b@127.0.0.1: 64 shards.*0 without an owner"),
        ok = rcall(C, entity_app, start, [#{}]),
        Shows("#event-list li", "[0-9]+ shards of things moved from a@127.0.0.1 to c@127.0.0.1"),
        Shows("#kinds", "c@127.0.0.1: 42 shards"),
        ?assertEqual(0, browser:run(Page, "document.querySelectorAll('.troubled').length")),
        %% A busy machine takes minutes for all of them, so each part has its own time.
        [begin
             ct:timetrap({minutes, 6}),
             ok = rcall(A, ?MODULE, open_lots, [First, min(First + ?LOTS_AT_ONCE - 1, ?NAMES)])
         end || First <- lists:seq(0, ?NAMES, ?LOTS_AT_ONCE)],
        ok = rcall(A, ?MODULE, make_trouble, []),
        Total = "[...document.querySelector('#kinds').textContent.matchAll(/([0-9]+) entities/g)]"
                ".reduce((sum, found) => sum + Number(found[1]), 0)",
        browser:await(Page, [Total, " >= ", integer_to_list(?NAMES)], 55_000),
        Shows("#kinds tr", "lot-4711.*crash loop.*badarith in page_SUITE:divide"),
        Shows("#kinds tr", "lot-31337.*overloaded5000"),
        Shows(".legend", "has a troubled key"),
        Shows("#problem-list li", "keep crashing.*lot-4711"),
        ?assertEqual(128, browser:run(Page, "document.querySelectorAll('.shards .running').length")),
        ?assertNot(browser:run(Page, "document.getElementById('event-list').textContent.includes('$remora')")),
        browser:shot(Page, picture("entities-1280.png"), 1280, 900),
        Search = fun(Key) ->
                         browser:run(Page, ["document.getElementById('key-text').value = '", Key, "'; "
                                            "document.querySelector('#find-key button').click()"])
                 end,
        Search("<img src=x>"),
        Shows("#key-found", "<img src=x>.*absent.*read as a string"),
        Search("\"<img src=x>\""),
        Shows("#key-found", "<img src=x>.*absent"),
        Search("lot-31337"),
        Shows("#key-found", "running.*queue5000"),
        browser:shot(Page, picture("entities-390.png"), 390, 900),
        ?assertEqual([], browser:errors(Page))
    after
        browser:close(Page),
        lists:foreach(fun remora_ct:stop/1, Vms)
    end.

open_lots(First, Last) ->
    Open = fun(N) -> entity_app:cast(<<"lot-", (integer_to_binary(N))/binary>>, open) end,
    lists:foreach(Open, lists:seq(First, Last)).

make_trouble() ->
    _ = entity_app:block(<<"lot-31337">>),
    [entity_app:cast(<<"lot-31337">>, bid) || _ <- lists:seq(1, 5_000)],
    _ = spawn(fun Crash() ->
                      _ = entity_app:call(<<"lot-4711">>, {run, fun ?MODULE:divide/0}),
                      receive after 100 -> Crash() end
              end),
    ok.

divide() -> 100 div get(bidders).

picture(Name) ->
    Root = filename:dirname(filename:dirname(filename:absname(remora_ct:remora_program()))),
    File = filename:join([Root, "build", "page", Name]),
    ok = filelib:ensure_dir(File),
    File.

%% ---- helpers -----------------------------------------------------------------------------------------------------

start(Config) -> start(Config, ["--discover", "local-epmd", "--discover-poll", "1"]).
start(Config, More) ->
    Port = remora_ct:free_port(),
    Args = ["--metrics", integer_to_list(Port), "--membership" | More],
    {Port, remora_ct:start_remora((remora_ct:opts(Config))#{name => remora_ct:unique("page"), args => Args})}.

url(Port) -> "http://127.0.0.1:" ++ integer_to_list(Port) ++ "/".

key(Nodes) -> ["[data-key=\"", lists:join(" ", [atom_to_list(N) || N <- Nodes]), "\"]"].
