%% replacement_SUITE: which hosts get shards and a preferred singleton while the joins of `global'
%% wait. The test holds its lock, as a write to a dead member would, so they wait until the verdict.
-module(replacement_SUITE).
-import(patient_cluster, [vm/2, name/1, sink/1]).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(WAIT, 60_000).
-define(SHARDS, 12).
-define(PREFER, [{metadata, role, new}, {metadata, role, spare}]).

cases() ->
    [newcomer_waits_for_the_names, newcomers_join_each_other_first, drain_ends_without_the_names,
     hosts_outside_global].

peers() -> [#{}].

init_per_testcase(_, Config) -> [{suite, ?MODULE} | Config].

end_per_testcase(_, _Config) -> patient_cluster:kill_all().

newcomer_waits_for_the_names(Config) ->
    First = host(Config, first, []),
    Spare = host(Config, spare, [First]),
    Service = register_service([First, Spare]),
    lists:foreach(fun join_lobby/1, [First, Spare]),
    await_shares(First, [First, Spare]),
    await_singleton(First, Spare),
    Lock = shim_ct:lock_global(First),
    New = host(Config, new, [First, Spare]),
    await_refusals(New),
    ?assertEqual(undefined, rcall(New, global, whereis_name, [service])),
    ?assertEqual({0, 0}, {share(First, New), starts(New)}),

    %% The new companion cannot join either, but its VM has the names.
    shim_ct:gone(shim_ct:kill_companion(Spare)),
    shim_ct:await_up(Spare),
    await_shares(Spare, [First, Spare]),
    await_singleton(First, Spare),

    ?assertEqual(ok, rcall(Spare, remora_cluster, drain, [?WAIT])),
    await_shares(First, [First]),
    await_singleton(First, First),
    ok = rcall(Spare, remora_cluster, undrain, []),
    await_shares(First, [First, Spare]),
    ?assertEqual(0, share(First, New)),

    ok = rcall(First, shimnode, kill, [[Lock]]),
    await_shares(First, [First, Spare, New]),
    await_singleton(First, New),
    ?assertEqual({ok, Service}, rcall(First, remora_singleton, call, [only, found_at_start])).

newcomers_join_each_other_first(Config) ->
    First = host(Config, spare, []),
    register_service([First, vm(Config, plain)]),
    await_shares(First, [First]),
    await_singleton(First, First),
    Lock = shim_ct:lock_global(First),
    New = boot(Config),
    shim_ct:await_global([New, vm(Config, plain)]),
    start(Config, New, new, [First]),
    await_refusals(New),
    ?assertEqual({0, 0}, {share(First, New), starts(New)}),
    ok = rcall(First, shimnode, kill, [[Lock]]),
    await_shares(First, [First, New]),
    await_singleton(First, New).

drain_ends_without_the_names(Config) ->
    First = host(Config, spare, []),
    register_service([First, vm(Config, plain)]),
    await_shares(First, [First]),
    await_singleton(First, First),
    shim_ct:lock_global(First),
    New = host(Config, new, [First]),
    await_refusals(New),
    ?assertEqual(0, share(First, New)),
    ?assertEqual(ok, rcall(First, remora_cluster, drain, [?WAIT])),
    await_shares(New, [New]),
    await_singleton(New, New),
    ?assertEqual(undefined, rcall(New, global, whereis_name, [service])),
    ok = rcall(First, remora_cluster, undrain, []),
    await_shares(First, [First, New]).

%% No join with such a VM ever begins, so neither end may wait for one.
hosts_outside_global(Config) ->
    Apart = [{otp_args, ["-kernel", "connect_all", "false"]} | Config],
    First = host(Apart, first, []),
    join_lobby(First),
    await_shares(First, [First]),
    Spare = host(Config, spare, [First]),
    join_lobby(Spare),
    await_shares(First, [First, Spare]),
    await_singleton(First, Spare),
    New = host(Apart, new, [First, Spare]),
    await_shares(First, [First, Spare, New]),
    await_singleton(First, New).

%% ---- The cluster --------------------------------------------------------------------------------

host(Config, Role, Others) -> start(Config, boot(Config), Role, Others).

boot(Config) ->
    Options = shim_ct:peer_opts(?MODULE),
    Arguments = proplists:get_value(otp_args, Config, []),
    patient_cluster:keep(shim_ct:start_vm(Config, "vm", Options#{otp_args => Arguments})).

%% The first host is the only voter.
start(Config, Vm, Role, Others) ->
    Voter = string:replace(atom_to_list(name(hd(Others ++ [Vm]))), "@", "_remora@"),
    Directory = filename:join(proplists:get_value(priv_dir, Config), name(Vm)),
    Election = #{voters => [iolist_to_binary(Voter)], state_dir => Directory, name_lease => 4_000},
    Discovery = #{sources => [{nodes, [name(Each) || Each <- [Vm | Others]]}]},
    {ok, _} = shim_ct:start(Vm, #{election => Election, discovery => Discovery,
                                  membership => #{metadata => #{role => Role}}}),
    ok = rcall(Vm, ?MODULE, start_application, []),
    Vm.

register_service([Vm | _] = Vms) ->
    shim_ct:await_global(Vms),
    Service = sink(Vm),
    yes = rcall(Vm, global, register_name, [service, Service]),
    Service.

join_lobby(Vm) -> ok = rcall(Vm, remora_scope, join, [chat, lobby, sink(Vm)]).

%% The singleton is offered after 3 s, and the planner would have moved shards long before.
await_refusals(Vm) ->
    {Tracer, _} = rcall(Vm, shimnode, hear, [fun trace_answers/0]),
    Refusals = fun() -> [no || {trace, _, send, {_, false}, _} <- heard(Vm, Tracer)] end,
    await(fun() -> length(Refusals()) >= 2 orelse starts(Vm) > 0 end).

trace_answers() ->
    Children = supervisor:which_children(?MODULE),
    {_, Child, _, _} = lists:keyfind({remora_singleton, only}, 1, Children),
    erlang:trace(Child, true, [send]).

heard(Vm, Tracer) -> rcall(Vm, shimnode, heard, [Tracer]).

await_shares(Vm, Hosts) ->
    Even = [?SHARDS div length(Hosts) || _ <- Hosts],
    await(fun() -> [share(Vm, Host) || Host <- Hosts] =:= Even end).

share(Vm, Host) -> maps:get(name(Host), owners(Vm), 0).

owners(Vm) ->
    {ok, #{owners := Owners}} = rcall(Vm, remora_entity, status, [things]),
    Owners.

await_singleton(Vm, Host) ->
    await(fun() ->
              case rcall(Vm, remora_singleton, whereis, [only]) of
                  {ok, Pid} -> node(Pid) =:= name(Host);
                  {error, _} -> false
              end
          end).

starts(Vm) -> rcall(Vm, persistent_term, get, [?MODULE, 0]).

await(Condition) -> wait_until(Condition, ?WAIT).

%% ---- The application ----------------------------------------------------------------------------

start_application() ->
    ok = remora_scope:start(chat),
    {ok, Supervisor} = supervisor:start_link({local, ?MODULE}, ?MODULE, supervisor),
    true = unlink(Supervisor),
    ok.

start_entity(_Key, _Context) -> gen_server:start_link(?MODULE, server, []).

start_singleton(_Held) ->
    persistent_term:put(?MODULE, persistent_term:get(?MODULE, 0) + 1),
    gen_server:start_link(?MODULE, server, []).

init(supervisor) ->
    {ok, {#{}, [remora_entity:child_spec(things, fun start_entity/2, #{shards => ?SHARDS}),
                remora_singleton:child_spec(only, {?MODULE, start_singleton, []},
                                            #{prefer => ?PREFER})]}};
init(server) ->
    {ok, global:whereis_name(service)}.

handle_call(found_at_start, _From, Service) -> {reply, Service, Service}.
