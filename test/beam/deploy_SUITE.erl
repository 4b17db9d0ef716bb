%% deploy_SUITE: a rolling deploy, as Kubernetes does it. Five pods, each a host of its own with a VM and its companion, find each
%% other through the API server; one after the other is drained, gets SIGTERM and is gone, and a new one comes at another address
%% and is in the list of the server once it says that it is ready. All the while the pods call each other, and register names
%% (pod.erl). Not one call fails that a living node could have answered, and no VM logs that `global' prevents overlapping
%% partitions.
-module(deploy_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(PODS, 5).
-define(API, 2 * ?PODS + 1). % the host of the API server

cases() -> [rolling_deploy].
peers() -> [].

rolling_deploy(Config) ->
    case discovery_parts:may_have_hosts() of
        true -> deploy(Config);
        Skip -> Skip
    end.

deploy(Config0) ->
    [Release] = proplists:get_value(releases, Config0),
    Dir = filename:join(proplists:get_value(priv_dir, Config0), integer_to_list(Release)),
    ok = filelib:ensure_path(Dir),
    Config = [{priv_dir, Dir} | lists:keydelete(priv_dir, 1, Config0)],
    Hosts = discovery_parts:start_hosts(Dir, ?API),
    ok = filelib:ensure_path(folder(Release)),
    Api = api(Dir, Release, Hosts),
    Cluster = #{config => Config, release => Release, hosts => Hosts, api => Api, epmd_port => remora_ct:free_port()},
    put(pods, #{}),
    try
        First = lists:seq(1, ?PODS),
        [set(Cluster, I, Pod) || {I, Pod} <- lists:zip(First, remora_ct:pmap(fun(I) -> begin_pod(Cluster, I) end, First))],
        [is_ready_soon(Cluster, I) || I <- First],
        whole(),
        Ended = [begin
                     Said = end_pod(Cluster, I),
                     set(Cluster, I + ?PODS, begin_pod(Cluster, I + ?PODS)),
                     is_ready_soon(Cluster, I + ?PODS),
                     Said
                 end || I <- First],
        whole(),
        judge(Ended ++ [{I, never, calls(Vm)} || {I, #{vm := Vm}} <- maps:to_list(get(pods))])
    after
        [host_cluster:stop_vm(Vm) || #{vm := Vm} <- maps:values(get(pods))],
        discovery_parts:stop_kubernetes(Api),
        discovery_parts:stop_hosts(Hosts),
        file:del_dir_r(folder(Release))
    end.

%% ---- what Kubernetes does ---------------------------------------------------------------------------------------------

api(Dir, Release, Hosts) ->
    #{ca := Ca} = Files = discovery_parts:certificates(Dir, discovery_parts:address(?API)),
    Token = filename:join(folder(Release), "token"),
    ok = file:write_file(Token, "token-of-the-test"),
    {ok, _} = file:copy(Ca, filename:join(folder(Release), "ca")),
    discovery_parts:start_kubernetes_on(Hosts, ?API, Files, Token).

%% What Kubernetes puts into each pod. Newer releases have a root of their own, in which it is seen.
folder(Release) -> remora_ct:outside(Release, mounted()).
mounted() -> remora_ct:tmp_path("deploy").

%% What is in the list is what the pods are: ready, not yet, or not any more.
set(#{api := Api}, I, Pod) ->
    Pods = case Pod of gone -> maps:remove(I, get(pods)); _ -> maps:put(I, Pod, get(pods)) end,
    put(pods, Pods),
    {Ready, NotReady} = lists:partition(fun({_, #{ready := Is}}) -> Is end, maps:to_list(Pods)),
    Addresses = fun(Some) -> [discovery_parts:address(J) || {J, _} <- Some] end,
    discovery_parts:serve(Api, {document, discovery_parts:slices(Addresses(Ready), Addresses(NotReady))}).

begin_pod(#{config := Config, release := Release, api := #{server := Server}} = Cluster, I) ->
    Vm = host_cluster:start_vm(Config, ?MODULE, Cluster, I, #{release => Release}),
    remora_ct:load(Vm, [pod]),
    Source = {kubernetes, #{namespace => "shop", service => "app", basename => "app", slices => true, server => Server,
                            token_file => mounted() ++ "/token", ca_file => mounted() ++ "/ca"}},
    ok = rcall(Vm, pod, start, [#{binary => {at, shim_ct:program(Vm)}, discovery => #{sources => [Source]}, membership => #{},
                                  args => ["--global-call-timeout", "30"]}]),
    #{vm => Vm, ready => false}.

is_ready_soon(Cluster, I) ->
    wait_until(fun() -> string:find(remora(Cluster, I, "probe"), " is ready") =/= nomatch end, ?WAIT),
    set(Cluster, I, (maps:get(I, get(pods)))#{ready := true}).

%% It is out of the list, drains, and is told to stop. What it was asked or asked itself later than that is nobody's.
end_pod(Cluster, I) ->
    #{vm := Vm} = Pod = maps:get(I, get(pods)),
    set(Cluster, I, Pod#{ready := false}),
    %% A call to a pod that has ended, whose host answers nothing any more, may be under way for longer.
    Said = remora(Cluster, I, "drain --within 10"),
    ?assertNotEqual({nomatch, Said}, {re:run(Said, " is drained|is still draining: [0-9]+ calls are in flight"), Said}),
    Told = pod:clock(),
    Calls = calls(Vm),
    ok = remora_ct:terminate(Vm),
    wait_until(fun() -> not remora_ct:alive(Vm) end, ?WAIT),
    host_cluster:stop_vm(Vm),
    discovery_parts:cut(maps:get(hosts, Cluster), I),
    set(Cluster, I, gone),
    {I, Told, Calls}.

%% That a machine is busy is no failure.
remora(#{config := Config, hosts := Hosts}, I, Command) ->
    discovery_parts:command_on(Hosts, I, ["env REMORA_COOKIE=", remora_ct:cookie(Config), " ", remora_ct:remora_program(), " ",
                                          Command, " --timeout 30"]).

%% ---- the verdict ------------------------------------------------------------------------------------------------------

name(I) -> host_cluster:app_name(I).
calls(Vm) -> rcall(Vm, pod, calls, []).

%% All that are there see all others, and nobody else.
whole() ->
    All = lists:sort(lists:append([[name(I), host_cluster:name(I)] || I <- maps:keys(get(pods))])),
    wait_until(fun() -> lists:all(fun(#{vm := #{node := Node} = Vm}) -> lists:sort([Node | rcall(Vm, erlang, nodes, [])]) =:= All end,
                                  maps:values(get(pods))) end, ?WAIT).

judge(Pods) ->
    Told = maps:from_list([{Node, Us} || {I, Us, _} <- Pods, Node <- [name(I), host_cluster:name(I)]]),
    %% An atom is greater than any number. For a partition there is no excuse.
    OfOneThatWasTold = fun({_, {partition, _, _, _, _}}) -> false;
                          ({I, {_, Whom, _, _, Us}}) -> Us >= maps:get(name(I), Told) orelse Us >= maps:get(Whom, Told, never)
                       end,
    {Excused, Failed} = lists:partition(OfOneThatWasTold, [{I, Call} || {I, _, {_, Calls}} <- Pods, Call <- Calls]),
    Answered = lists:foldl(fun({_, _, {Kinds, _}}, All) -> maps:merge_with(fun(_, A, B) -> A + B end, Kinds, All) end, #{}, Pods),
    ct:pal("answered: ~0p; of pods that had been told to stop: ~0p; others see members that are not there: ~0p",
           [Answered, count([Kind || {_, {Kind, _, _, _, _}} <- Excused]),
            count(lists:append([gone(Vm) || #{vm := Vm} <- maps:values(get(pods))]))]),
    ?assertEqual([], Failed),
    ?assertEqual([], [Kind || Kind <- [rpc, name, group, register], not is_map_key(Kind, Answered)]).

gone(Vm) ->
    {ok, Members} = rcall(Vm, remora_membership, members, []),
    [Status || #{status := Status} <- Members, Status =/= alive].

count(All) -> [{One, length([X || X <- All, X =:= One])} || One <- lists:usort(All)].
