%% dashboard_SUITE: an operator uses the page of the first of three VMs, in a real browser and
%% through a reverse proxy. The cases share the cluster, and the last ones take it apart.
-module(dashboard_SUITE).
-define(OWN_GROUP, true).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 45_000).
-define(IS_STALE, "document.body.matches('.stale')").

cases() ->
    [names, group_nodes, too_many_viewers, silent_connection, stop, many_windows, long_keys,
     singletons, keyboard_and_mouse, restart, freeze_and_kill].

peers() -> lists:duplicate(3, shim_ct:peer_opts(?MODULE, [entity_app])).

init_per_group(Group, Before) ->
    Config = [{port, remora_ct:free_port()} | remora_ct:start_group(Group, Before, peers())],
    Vms = remora_ct:peers(Config),
    [start_remora(Vm, Config) || Vm <- Vms],
    ok = rcall(peer(2, Config), entity_app, start, [#{shards => 4}]),
    ok = rcall(peer(1, Config), entity_app, start, [none, #{shards => 4}]),
    Config.
end_per_group(_, Config) -> remora_ct:stop_group(Config).

start_remora(Vm, Config) ->
    Nodes = [Node || #{node := Node} <- remora_ct:peers(Config)],
    Options = #{membership => #{}, election => #{cluster_size => 3, name_lease => 10_000},
                discovery => #{sources => [{nodes, Nodes}]}},
    Metrics = [{metrics, integer_to_list(port(Config))} || Vm =:= peer(1, Config)],
    {ok, _} = shim_ct:start(Vm, maps:merge(Options, maps:from_list(Metrics))).

names(Config) ->
    [_, B, C] = remora_ct:peers(Config),
    Long = binary:copy(<<"x">>, 300),
    Names = [{room, 42}, <<"say \"hi\"">>, <<Long/binary, "1">>, <<Long/binary, "2">>],
    [register_name(B, Name) || Name <- Names],
    Page = open(Config),
    choose_table(Page, "names"),
    Finds = fun(Typed, Pattern) ->
                    search(Page, "no such name", 0),
                    search(Page, Typed, 1),
                    shows(Page, "#rows td", Pattern)
            end,
    [Finds(Typed, "^{room,42}$") || Typed <- ["{room, 42}", "{:room, 42}", "Room(42)", "room "]],
    Finds("say \"hi\"", "say"),
    Finds("h", "say"),
    search(Page, "xxx", 2),
    ?assertEqual(2, length(lists:usort(texts(Page, "#rows td:first-child")))),
    Finds("room", name(B)),
    register_name(C, {room, 42}),
    shows(Page, "#rows td", ["^", name(C)]),
    ?assertEqual([], browser:errors(Page)).

register_name(Vm, Name) ->
    yes = rcall(Vm, global, re_register_name, [Name, idle_process(Vm)]).

group_nodes(Config) ->
    [A, B, _] = remora_ct:peers(Config),
    Join = fun(Vm) ->
                   _ = rcall(Vm, pg, start, [pg]),
                   ok = rcall(Vm, pg, join, [{room, 42}, idle_process(Vm)])
           end,
    Join(B),
    Page = open(Config),
    choose_table(Page, "groups"),
    search(Page, "Room(42)", 1),
    shows(Page, "#rows tr", ["^{room,42}pg10", name(B), " .1.$"]),
    Join(A),
    shows(Page, "#rows tr", ["^{room,42}pg21", name(A), " .1., ", name(B), " .1.$"]),
    shows(Page, "#cards dd", "^1 groups, 1 joined here").

singletons(Config) ->
    C = peer(3, Config),
    Child = rcall(C, remora_singleton, child_spec, [single, {entity_app, start_singleton, []}]),
    ok = rcall(C, entity_app, supervise, [Child]),
    Page = open(Config),
    shows(Page, "#cards dd[data-key=single]", ["^", name(C)]),
    choose_table(Page, "groups"),
    shows(Page, "#rows", "^(Group|None)"),
    ?assertEqual(nomatch, re:run(texts(Page, "#rows"), "remora_singleton")).

long_keys(Config) ->
    Page = open(Config),
    rcall(peer(2, Config), entity_app, await_unowned, [0]),
    Keys = [<<(binary:copy(<<"k">>, 600))/binary, Last>> || Last <- "12"]
           ++ [binary:copy(<<200>>, 1_000)],
    [crash(Config, Key, Times) || {Times, Key} <- lists:enumerate(Keys)],
    [begin
         browser:run(Page, [each("#kinds tbody tr"), ".find(row => row.cells[3].textContent === '",
                            Times, "').querySelector('button').click()"]),
         shows(Page, "#key-found", [name(peer(2, Config)), ".*restarts", Times])
     end || Times <- await_restarts(Page, "123")],
    browser:type(Page, "#key-text", lists:duplicate(1_200, 16#4E2D)),
    browser:run(Page, "document.querySelector('#find-key button').click()"),
    shows(Page, "#key-found", "too long .HTTP 431").

await_restarts(Page, Digits) ->
    Counts = [<<Digit>> || Digit <- Digits],
    wait_until(fun() -> lists:sort(texts(Page, "#kinds td:nth-child(4)")) =:= Counts end, ?WAIT),
    Counts.

crash(Config, Key, Times) ->
    [{error, _} = rcall(peer(2, Config), entity_app, call, [Key, {run, fun ?MODULE:divide/0}])
     || _ <- lists:seq(1, Times)].

divide() -> 100 div get(bidders).

%% The problem is one of another node.
keyboard_and_mouse(Config) ->
    B = peer(2, Config),
    Page = open(Config),
    rcall(B, entity_app, await_unowned, [0]),
    Entity = run(B, fun() ->
        Blocked = entity_app:block(busy),
        [entity_app:cast(busy, bid) || _ <- lists:seq(1, 2_000)],
        Blocked
    end),
    Why = "#problem-list [data-key*=entity_overload] summary",
    IsOpen = [one(Why), ".parentNode.open"],
    await(Page, one(Why)),
    shows(Page, "#ready.half", "not healthy"),
    tab_to(Page, Why),
    browser:run(Page, ["getSelection().selectAllChildren(", one(Why), ")"]),
    await_update(Page),
    ?assertEqual(<<"Why?">>, browser:run(Page, "getSelection().anchorNode.textContent")),
    browser:press(Page, "Enter"),
    await_update(Page),
    ?assert(browser:run(Page, IsOpen)),
    browser:click(Page, Why, fun() -> await_update(Page) end),
    await(Page, ["!", IsOpen]),
    tab_to(Page, graph_node(B)),
    browser:press(Page, "Enter"),
    shows(Page, "#details", "a VM.*alive for"),
    ?assertEqual(nomatch, re:run(texts(Page, "#details"), "null|undefined|false")),
    ?assert(has_focus(Page, graph_node(B))),
    rcall(B, erlang, send, [Entity, go]),
    ?assertEqual([], browser:errors(Page)).

tab_to(Page, Selector) ->
    wait_until(fun() -> browser:press(Page, "Tab"), has_focus(Page, Selector) end, ?WAIT).

has_focus(Page, Selector) -> browser:run(Page, ["document.activeElement === ", one(Selector)]).

%% The figures of the peers change with each report.
await_update(Page) ->
    browser:run(Page, ["window.before = ", one("#rows"), ".innerHTML"]),
    await(Page, [one("#rows"), ".innerHTML !== window.before"]).

many_windows(Config) ->
    Page = open(Config),
    [browser:add_window(Page) || _ <- lists:seq(2, 7)],
    await_news(Page),
    shows(Page, "#event-list li", "."),
    choose_table(Page, "members"),
    search(Page, name(peer(3, Config)), 1).

too_many_viewers(Config) ->
    Viewers = [wait_until(fun() -> open_stream(Config) end, ?WAIT) || _ <- lists:seq(1, 20)],
    Page = browser:open(url(port(Config))),
    shows(Page, "#stale", "20 dashboards are already open"),
    lists:foreach(fun gen_tcp:close/1, Viewers),
    await_news(Page).

open_stream(Config) ->
    {ok, Socket} = gen_tcp:connect("127.0.0.1", port(Config), [binary, {active, false}]),
    ok = gen_tcp:send(Socket, "GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n"),
    case gen_tcp:recv(Socket, 12, ?WAIT) of
        {ok, <<"HTTP/1.1 200">>} -> Socket;
        {ok, <<"HTTP/1.1 503">>} -> gen_tcp:close(Socket), false
    end.

silent_connection(Config) ->
    #{port := Port} = Proxy = reverse_proxy:start(port(Config)),
    Page = browser:open(url(Port)),
    await_news(Page),
    browser:run(Page, "scrollTo({top: 1e6, behavior: 'instant'})"),
    reverse_proxy:mute(Proxy),
    await(Page, [?IS_STALE, " && !", one("#ready.good"), " && document.elementFromPoint(9, 9) === ",
                 one("#stale")]),
    await_news(Page).

restart(Config) ->
    A = peer(1, Config),
    Page = open(Config),
    choose_table(Page, "members"),
    shows(Page, "#rows th", "Status"),
    ok = shim_ct:stop(A),
    shows(Page, "#stale", "out of date.*502"),
    choose_table(Page, "groups"),
    shows(Page, "#rows", "^Bad Gateway .HTTP 502"),
    ?assertMatch({match, _}, re:run(copied_text(Page), "No news from the node")),
    start_remora(A, Config),
    await_news(Page),
    %% Each run begins with this event.
    await(Page, [each("#event-list li"), ".filter(one => /a page are at/.test(one.textContent))",
                 ".length === 2"]),
    shows(Page, "#rows", "^(Group|None)"),
    ?assertNot(browser:run(Page, "document.body.innerHTML.includes('NaN')")).

stop(Config) ->
    Page = open(Config),
    Vm = join_vm(Config, Page),
    rcall(peer(2, Config), entity_app, await_unowned, [0]),
    await(Page, one("#ready.good")),
    browser:run(Page, ["new MutationObserver(() => window.red ??= ", one("main .bad"),
                       "?.outerHTML)",
                       ".observe(document.body, {subtree: true, attributes: true, ",
                       "childList: true})"]),
    ok = rcall(Vm, init, stop, []),
    choose_table(Page, "members"),
    shows(Page, "#rows tr", ["^", name(Vm), "stopped"]),
    await(Page, ["!", one(graph_node(Vm)), " && ", one("#ready.good")]),
    ?assertEqual(null, browser:run(Page, ["window.red ?? ", one("main .bad"), "?.outerHTML"])),
    remora_ct:stop(Vm).

freeze_and_kill(Config) ->
    Page = open(Config),
    Vm = join_vm(Config, Page),
    choose_table(Page, "members"),
    browser:click(Page, [graph_node(Vm), " .shape"], fun() -> ok end),
    remora_ct:freeze(Vm),
    await(Page, one([graph_node(Vm), ".bad"])),
    shows(Page, "#problem-list li", [name(Vm), " hangs.*paused, swapped out"]),
    shows(Page, "#rows tr", ["^", name(Vm), "hangs"]),
    remora_ct:thaw(Vm),
    await(Page, one([graph_node(Vm), ".up"])),
    remora_ct:kill(Vm),
    shows(Page, "#problem-list .half", [name(Vm), ".* crashed"]),
    shows(Page, "#ready.half", "with warnings"),
    shows(Page, "#details", "crashed.*a VM"),
    await(Page, [one([graph_node(Vm), ".vm.half"]), " && !", one("#graph .bad")]),
    ?assertMatch({match, _}, re:run(copied_text(Page), [name(Vm), " crashed"])),
    browser:shot(Page, page_SUITE:picture("crash-1280.png"), 1280, 900),
    ?assertEqual([], browser:errors(Page)),
    remora_ct:stop(Vm).

%% The three voters are chosen first, so the cluster can do without this VM.
join_vm(Config, Page) ->
    shows(Page, "#cards dd[data-key=voters]", ",.*,"),
    Vm = shim_ct:start_vm(Config, "extra", shim_ct:peer_opts(?MODULE)),
    start_remora(Vm, Config),
    await(Page, one([graph_node(Vm), ".vm.up"])),
    shows(Page, "#cards dl", "alive8"),
    Vm.

copied_text(Page) ->
    browser:run(Page, ["new Promise(done => { navigator.clipboard.writeText = done; ",
                       one("#copy"), ".click(); })"]).

%% The browser and the proxy end with the case's process.
open(Config) ->
    #{port := Port} = reverse_proxy:start(port(Config)),
    Page = browser:open(url(Port)),
    await_news(Page),
    Page.

await_news(Page) -> await(Page, [one("#graph svg"), " && !", ?IS_STALE]).

choose_table(Page, Table) -> browser:run(Page, [one(["[data-of=", Table, "]"]), ".click()"]).

search(Page, Typed, Count) ->
    browser:type(Page, "#find-row", Typed),
    shows(Page, "#found", ["^", integer_to_list(Count), "$"]).

shows(Page, Selector, Pattern) ->
    await(Page, [each(Selector), ".some(one => /", Pattern, "/.test(one.textContent))"]).

await(Page, Condition) -> browser:await(Page, Condition, ?WAIT).
texts(Page, Selector) -> browser:run(Page, [each(Selector), ".map(one => one.textContent)"]).
one(Selector) -> ["document.querySelector('", Selector, "')"].
each(Selector) -> ["[...document.querySelectorAll('", Selector, "')]"].
graph_node(Vm) -> ["#graph [data-key=\"", name(Vm), "\"]"].

idle_process(Vm) -> hd(rcall(Vm, shimnode, spawn_idle, [1])).
name(#{node := Node}) -> atom_to_list(Node).
port(Config) -> proplists:get_value(port, Config).
url(Port) -> "http://127.0.0.1:" ++ integer_to_list(Port) ++ "/".
