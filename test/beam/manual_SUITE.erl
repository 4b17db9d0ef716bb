%% manual_SUITE: runs the Erlang examples of these pages on the first of two VMs, and stops the
%% recommended set-up of production.md. REMORA_PAGES names another tree to take the pages from.
-module(manual_SUITE).
-compile([export_all, nowarn_export_all]).
-include_lib("stdlib/include/assert.hrl").
-import(remora_ct, [rcall/4, peers/1]).

all() ->
    [services, entities, sigterm_stops_callers_first, sigterm_leaves_callers_by_default,
     sigterm_without_a_supervisor].
suite() -> [{timetrap, {minutes, 3}}].

init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).

init_per_testcase(_, Config) ->
    Options = maps:merge(remora_ct:opts(Config), shim_ct:peer_opts(?MODULE, [entity_app])),
    [{peers, [remora_ct:start_peer(Options#{name => remora_ct:unique("vm")}) || _ <- [1, 2]]} | Config].
end_per_testcase(_, Config) -> remora_ct:stop_group(Config).

services(Config) ->
    [Vm, #{node := Node}] = Vms = peers(Config),
    [{ok, _} = shim_ct:start(Each, #{call_timeout => 60_000}) || Each <- Vms],
    true = rcall(Vm, net_kernel, connect_node, [Node]),
    shim_ct:await_global(Vms),
    [_, _, _, _] = [eval(Vm, Example, [{'Node', Node}]) || Example <- examples("services.md")],
    Device = rcall(Vm, erlang, spawn, [timer, sleep, [infinity]]),
    [_] = [eval(Vm, Example, [{'Pid', Device}]) || Example <- examples("scopes.md")].

%% The account is that of entity_state.md, with this module as its database.
entities(Config) ->
    [Vm, _] = Vms = peers(Config),
    [Children | [_ | _] = Calls] = examples("entities.md"),
    Source = filename:join(proplists:get_value(priv_dir, Config), "account.erl"),
    ok = file:write_file(Source, string:replace(read("test/chaos/app/account.erl"), "database:",
                                                ?MODULE_STRING ":", all)),
    {ok, account, Code} = compile:file(Source, [binary]),
    [begin
         {module, _} = rcall(Each, code, load_binary, [account, Source, Code]),
         true = rcall(Each, os, putenv, ["REMORA_BIN", shim_ct:program(Each)]),
         ok = rcall(Each, entity_app, start_application, [eval(Each, Children, [])])
     end || Each <- Vms],
    remora_ct:wait_until(fun() ->
                             {ok, #{owners := Owners}} = rcall(Vm, remora_entity, status, [accounts]),
                             maps:values(Owners) =:= [64, 64]
                         end, 120_000),
    eval(Vm, lists:append(Calls), []).

%% The caller finishes a request as it stops, and an entity calls the kind that stops before its own.
sigterm_stops_callers_first(Config) ->
    ?assertEqual([{request, ok}, goodbye, pool_stopped],
                 stop_set_up(Config, #{ordered_shutdown => true})).

sigterm_leaves_callers_by_default(Config) ->
    ?assertEqual([goodbye], stop_set_up(Config, #{})).

%% The process that started remora would never answer a supervisor's calls.
sigterm_without_a_supervisor(Config) ->
    [Vm, _] = peers(Config),
    true = rcall(Vm, os, putenv, ["REMORA_BIN", shim_ct:program(Vm)]),
    rcall(Vm, erlang, spawn, [?MODULE, start_unsupervised, [#{ordered_shutdown => true}]]),
    remora_ct:wait_until(fun() -> rcall(Vm, erlang, whereis, [main]) =/= undefined end, 60_000),
    terminate(Vm).

-spec start_unsupervised(map()) -> no_return().
start_unsupervised(Options) ->
    {ok, _} = remora_sup:start_link(Options),
    true = register(main, self()),
    timer:sleep(infinity).

%% No application owns the supervisor, as in a Gleam shipment. The second VM keeps the journal and
%% hosts `things`, which the first only calls.
-spec stop_set_up([tuple()], map()) -> [term()].
stop_set_up(Config, Options) ->
    [Vm, #{node := Observer} = Other] = Vms = peers(Config),
    Common = #{election => #{cluster_size => 2, name_lease => 10_000}, membership => #{}},
    Remora = fun(More) -> remora_sup:child_spec(maps:merge(Common, More)) end,
    Kind = fun(Name) -> remora_entity:child_spec(Name, {entity_app, start_link, []}) end,
    [true = rcall(Each, os, putenv, ["REMORA_BIN", shim_ct:program(Each)]) || Each <- Vms],
    true = rcall(Vm, net_kernel, connect_node, [Observer]),
    ok = rcall(Other, entity_app, supervise, [Remora(#{})]),
    {ok, _} = rcall(Other, supervisor, start_child, [entity_app, Kind(things)]),
    ok = rcall(Vm, entity_app, keep_journal_at, [Observer]),
    Children = [Remora(Options), worker(pool), Kind(first),
                remora_entity:child_spec(things, none), worker(web)],
    ok = rcall(Vm, ?MODULE, start_set_up, [Children]),
    {ok, _} = rcall(Vm, remora_entity, call, [first, {says_goodbye, ann}, who, 120_000]),
    {ok, _} = rcall(Vm, entity_app, call, [ann, who]),
    terminate(Vm),
    rcall(Other, entity_app, events, [ann]) -- [started].

-spec terminate(map()) -> term().
terminate(Vm) ->
    remora_ct:terminate(Vm),
    remora_ct:wait_until(fun() -> not remora_ct:alive(Vm) end, 120_000).

-spec start_set_up([supervisor:child_spec()]) -> ok.
start_set_up(Children) ->
    {ok, Sup} = supervisor:start_link(?MODULE, Children),
    true = unlink(Sup),
    ok.

init(Children) -> {ok, {#{strategy => rest_for_one}, Children}}.

worker(Role) ->
    #{id => Role, start => {proc_lib, start_link, [?MODULE, work, [Role]]}, shutdown => 60_000}.

-spec work(pool | web) -> no_return().
work(Role) ->
    process_flag(trap_exit, true),
    proc_lib:init_ack({ok, self()}),
    receive {'EXIT', _, shutdown} -> entity_app:note(ann, 0, last_work(Role)) end,
    exit(shutdown).

last_work(pool) -> pool_stopped;
last_work(web) ->
    {request, element(1, remora_entity:call(first, {says_goodbye, ann}, who, 30_000))}.

query(_Claim, [_Name, _Token]) -> [[0, 0]];
query(_Write, [_Name, _Token, Version, Balance]) -> [[Balance, Version + 1]].

eval(Vm, Expressions, Bindings) -> element(2, rcall(Vm, erl_eval, exprs, [Expressions, Bindings])).

%% Each example ends with a full stop, as in the shell.
examples(Page) ->
    {match, Blocks} = re:run(read("erl/doc/" ++ Page), "```erlang\n(.*?)```",
                             [global, dotall, {capture, all_but_first, list}]),
    [begin
         {ok, Tokens, _} = erl_scan:string(Text ++ "."),
         {ok, Expressions} = erl_parse:parse_exprs(Tokens),
         Expressions
     end || [Block] <- Blocks, Text <- string:split(Block, ".\n", all), Text =/= ""].

read(Path) ->
    Here = filename:dirname(proplists:get_value(source, module_info(compile))),
    Tree = os:getenv("REMORA_PAGES", filename:join(Here, "../..")),
    {ok, Text} = file:read_file(filename:join(Tree, Path)),
    Text.
