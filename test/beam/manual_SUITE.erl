%% manual_SUITE: runs the Erlang examples of these pages on the first of two VMs, and stops the
%% recommended set-up of production.md. REMORA_PAGES names another tree to take the pages from.
-module(manual_SUITE).
-compile([export_all, nowarn_export_all]).
-include_lib("stdlib/include/assert.hrl").
-import(remora_ct, [rcall/4, rcall/5, peers/1]).

all() ->
    [services, entities, sigterm_stops_callers_first, sigterm_leaves_callers_by_default,
     sigterm_without_a_supervisor, the_vm_ends_with_its_supervisor, the_vm_outlives_other_exits].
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

%% The inner supervisor gives up twice, and the top one restarts it once.
the_vm_ends_with_its_supervisor(Config) ->
    [Vm, Flat] = peers(Config),
    Inner = #{id => inner, type => supervisor,
              start => {supervisor, start_link, [{local, inner}, ?MODULE, {#{intensity => 0}, ordered()}]}},
    ok = rcall(Vm, ?MODULE, start_main, [shim_ct:program(Vm), fun() -> ok end, #{intensity => 1}, [Inner]]),
    First = rcall(Vm, erlang, whereis, [job]),
    true = rcall(Vm, erlang, exit, [First, kill]),
    remora_ct:wait_until(fun() -> not lists:member(rcall(Vm, erlang, whereis, [job]), [First, undefined]) end, 60_000),
    ok = rcall(Flat, ?MODULE, start_main, [shim_ct:program(Flat), fun() -> ok end, #{intensity => 0}, ordered()]),
    [begin
         _ = rcall(Each, timer, exit_after, [100, job, kill]),
         remora_ct:wait_until(fun() -> not remora_ct:alive(Each) end, 120_000)
     end || Each <- [Vm, Flat]].

the_vm_outlives_other_exits(Config) ->
    [Vm, _] = peers(Config),
    Nothing = fun() -> ok end,
    Crash = fun() -> exit(whereis(job), kill) end,
    [Remora, Job] = ordered(),
    Finishing = [Remora, Job#{restart => transient, significant => true}],
    Ways = [{stopped, Nothing, ordered(), fun() -> gen_server:stop(top, shutdown, infinity) end},
            {main_exits, Nothing, ordered(), fun() -> exit(whereis(main), shutdown) end},
            {finished, Nothing, Finishing, fun() -> exit(whereis(job), shutdown) end},
            {trapped, fun() -> process_flag(trap_exit, true) end, ordered(), Crash},
            {in_a_test, fun() -> group_leader(whereis(standard_error), self()) end, ordered(), Crash},
            {without_the_option, Nothing, [remora_sup:child_spec(#{}), Job], Crash}],
    Flags = #{intensity => 0, auto_shutdown => any_significant},
    [begin
         ok = rcall(Vm, ?MODULE, start_main, [shim_ct:program(Vm), Prepare, Flags, Children]),
         ?assertMatch({Way, {started, _}}, {Way, rcall(Vm, ?MODULE, status_after, [End], 120_000)})
     end || {Way, Prepare, Children, End} <- Ways].

ordered() ->
    [remora_sup:child_spec(#{ordered_shutdown => true, start_timeout => 60_000}),
     #{id => job, start => {?MODULE, start_job, []}}].

start_job() ->
    Job = spawn_link(timer, sleep, [infinity]),
    true = register(job, Job),
    {ok, Job}.

%% Like Gleam's `main', it has the VM's group leader, and nothing notices its exit.
start_main(Program, Prepare, Flags, Children) ->
    true = os:putenv("REMORA_BIN", Program),
    Caller = self(),
    Main = fun() ->
               true = group_leader(whereis(user), self()),
               true = register(main, self()),
               Prepare(),
               {ok, _} = supervisor:start_link({local, top}, ?MODULE, {Flags#{period => 600}, Children}),
               Caller ! started,
               timer:sleep(infinity)
           end,
    {_, Monitor} = spawn_monitor(Main),
    receive started -> ok; {'DOWN', Monitor, _, _, Reason} -> Reason end.

status_after(End) ->
    IsGone = fun(Name) -> remora_ct:wait_until(fun() -> whereis(Name) =:= undefined end, 60_000) end,
    Waiting = {current_function, {remora_main_watch, await_exit, 2}},
    [remora_ct:wait_until(fun() -> process_info(Watch, current_function) =:= Waiting end, 60_000)
     || Watch <- [whereis(remora_main_watch)], is_pid(Watch)],
    Main = whereis(main),
    End(),
    IsGone(top),
    _ = process_info(Main, trap_exit) =:= {trap_exit, true} andalso exit(Main, kill),
    lists:foreach(IsGone, [main, remora_main_watch]),
    _ = remora_sup:stop(),
    init:get_status().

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

init({Flags, Children}) -> {ok, {Flags, Children}};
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
