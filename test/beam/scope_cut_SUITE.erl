%% scope_cut_SUITE: fenced names of native scopes, and a singleton, where the network is cut: three VMs with companions that vote,
%% each on a host of its own (network namespaces). scope_fence_SUITE and shim_singleton_SUITE have what happens without one.
-module(scope_cut_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).
-import(remora_ct, [rcall/4, wait_until/2]).

-define(SCOPE, devices).
-define(HOSTS, 3).
-define(CUTS, 4).

all() -> [holder_is_cut_off, history, singleton_is_cut_off].
suite() -> [{timetrap, {minutes, 3}}].

init_per_suite(Config) ->
    case remora_ct:nut_kind() =:= remora andalso discovery_parts:may_have_hosts() of
        true ->
            With = remora_ct:start_suite(?MODULE, Config),
            Cluster = host_cluster:start(With, ?MODULE, ?HOSTS, fun(_) -> [] end),
            [begin
                 Dir = filename:join(proplists:get_value(priv_dir, With), lists:concat(["election", I])),
                 ok = filelib:ensure_path(Dir),
                 ok = rcall(host_cluster:vm(Cluster, I), remora_election, start_service, [election(Dir)]),
                 ok = rcall(host_cluster:vm(Cluster, I), remora_scope, start, [?SCOPE])
             end || I <- hosts()],
            [{cluster, Cluster} | With];
        false -> {skip, "only remora has native scopes"};
        Skip -> Skip
    end.
end_per_suite(Config) ->
    host_cluster:stop(cluster(Config)),
    remora_ct:stop_suite(Config).

election(Dir) ->
    #{voters => [atom_to_binary(host_cluster:name(I)) || I <- hosts()], state_dir => Dir}.

init_per_testcase(_, Config) ->
    wait_until(fun() -> lists:all(fun(I) -> is_ok(on(Config, I, remora_election, current_leader, [])) end, hosts()) end, 30_000),
    Config.
end_per_testcase(_, Config) ->
    [discovery_parts:heal(maps:get(hosts, cluster(Config)), I) || I <- hosts()],
    [on(Config, I, shimnode, forget, []) || I <- hosts()].

hosts() -> lists:seq(1, ?HOSTS).
cluster(Config) -> proplists:get_value(cluster, Config).
on(Config, I, M, F, A) -> rcall(host_cluster:vm(cluster(Config), I), M, F, A).
cut(Config, I) -> discovery_parts:cut(maps:get(hosts, cluster(Config)), I).
heal(Config, I) -> discovery_parts:heal(maps:get(hosts, cluster(Config)), I).
is_ok(Answer) -> element(1, Answer) =:= ok.

fence(Config, I, Key, Pid, Ms) ->
    on(Config, I, remora_scope, register, [?SCOPE, Key, Pid, [], #{mode => fenced, timeout => Ms}]).
idle(Config, I) -> hd(on(Config, I, shimnode, spawn_idle, [1])).

%% ---- cases ------------------------------------------------------------------------------------------------------------

%% It keeps the name on its side, where nobody gets any. On the other side the next one has it, and keeps it when they meet.
holder_is_cut_off(Config) ->
    {First, _} = on(Config, 1, shimnode, hear, [fun() -> process_flag(trap_exit, true) end]),
    {ok, Token} = fence(Config, 1, k, First, 10_000),
    [found(Config, I, First) || I <- hosts()],
    ok = cut(Config, 1),
    Next = idle(Config, 2),
    {ok, Later} = wait_until(fun() -> Answer = fence(Config, 2, k, Next, 2_000), is_ok(Answer) andalso Answer end, 30_000),
    ?assert(Later > Token),
    found(Config, 3, Next),
    ?assertEqual({error, no_leader}, wait_until(fun() -> no_leader(fence(Config, 1, other, First, 300)) end, 20_000)),
    ?assertNot(is_ok(on(Config, 1, remora_scope, holds, [?SCOPE, k, First]))),
    ?assertEqual(First, on(Config, 1, remora_scope, whereis, [?SCOPE, k])),
    ok = heal(Config, 1),
    [found(Config, I, Next) || I <- hosts()],
    ?assertMatch([{'EXIT', _, {name_conflict, {?SCOPE, k}, Next}}],
                 wait_until(fun() -> Heard = on(Config, 1, shimnode, heard, [First]), Heard =/= [] andalso Heard end, 10_000)),
    ?assertEqual({ok, Later}, on(Config, 2, remora_scope, holds, [?SCOPE, k, Next])).

no_leader({error, no_leader} = Error) -> Error;
no_leader(_) -> false.

found(Config, I, Pid) -> wait_until(fun() -> on(Config, I, remora_scope, whereis, [?SCOPE, k]) =:= Pid end, 30_000).

%% Two of each VM register and unregister, while one host after the other is cut off. By the clock that all of one machine share:
%% whoever began after another one had its `yes' has a greater token.
history(Config) ->
    Clients = [{I, on(Config, I, ?MODULE, start_client, [])} || I <- hosts(), _ <- [1, 2]],
    Count = fun(I) -> lists:sum([length(on(Config, On, ?MODULE, had, [Pid])) || {On, Pid} <- Clients, On =/= I]) end,
    Goes = fun(I) -> Before = Count(I), wait_until(fun() -> Count(I) > Before + 5 end, 30_000) end,
    [begin
         I = N rem ?HOSTS + 1,
         Goes(none),
         ok = cut(Config, I),
         Goes(I), % the others
         ok = heal(Config, I)
     end || N <- lists:seq(1, ?CUTS)],
    Goes(none),
    All = lists:sort(lists:append([on(Config, I, ?MODULE, had, [Pid]) || {I, Pid} <- Clients])),
    [on(Config, I, shimnode, kill, [[Pid]]) || {I, Pid} <- Clients],
    Tokens = [Token || {_, _, Token} <- All],
    ct:pal("~b times yes", [length(All)]),
    ?assertEqual(length(All), length(lists:usort(Tokens))),
    ?assertEqual([], disorder(All)).

%% Those that had begun are in the order of their beginning; each is compared with the greatest that was given before.
disorder(All) ->
    Given = lists:sort([{Yes, Token} || {_, Yes, Token} <- All]),
    {_, _, Wrong} = lists:foldl(fun({Began, _, Token}, {Rest, Greatest, Acc}) ->
                                    {Before, Later} = lists:splitwith(fun({Yes, _}) -> Yes < Began end, Rest),
                                    Floor = lists:max([Greatest | [T || {_, T} <- Before]]),
                                    {Later, Floor, [{Token, Floor} || Token =< Floor] ++ Acc}
                                end, {Given, 0, []}, All),
    Wrong.

%% Whoever runs it is cut off, and has ended it before another one begins: by the clock that all of one machine share.
singleton_is_cut_off(Config) ->
    [ok = on(Config, I, ?MODULE, start_singleton, []) || I <- hosts()],
    Turns = fun() -> lists:sort([{Token, I, Turn} || I <- hosts(), {Token, Turn} <- on(Config, I, ets, tab2list, [turns])]) end,
    Next = fun(Before) -> wait_until(fun() -> Last = last(Turns()), element(1, Last) > Before andalso Last end, 30_000) end,
    _ = lists:foldl(fun(_, Before) ->
                        {Token, I, _} = Next(Before),
                        ok = cut(Config, I),
                        {Later, Other, _} = Next(Token),
                        ?assertNotEqual(I, Other),
                        ok = heal(Config, I),
                        Later - 1
                    end, 0, lists:seq(1, ?CUTS)),
    [on(Config, I, ?MODULE, stop_singleton, []) || I <- hosts()],
    All = [Turn || {_, _, Turn} <- Turns()],
    ct:pal("us without anybody who ran it: ~p", [[Began - Ended || {{_, Ended}, {Began, _}} <- lists:zip(lists:droplast(All), tl(All))]]),
    ?assert(length(All) > ?CUTS),
    ?assertEqual([], [Pair || {{_, Ended}, {Began, _}} = Pair <- lists:zip(lists:droplast(All), tl(All)), Began =< Ended]).

last([]) -> {0, none, none};
last(Turns) -> lists:last(Turns).

%% ---- on the VMs -------------------------------------------------------------------------------------------------------

start_singleton() ->
    Self = self(),
    Pid = spawn(fun() ->
        process_flag(trap_exit, true),
        turns = ets:new(turns, [named_table, public]),
        {ok, Sup} = supervisor:start_link(?MODULE, []),
        true = register(turns, self()),
        Self ! {self(), ok},
        receive stop -> gen_server:stop(Sup, shutdown, 20_000) end,
        receive forget -> ok end
    end),
    receive {Pid, ok} -> ok after 20_000 -> error(not_started) end.
stop_singleton() -> turns ! stop.

init([]) -> {ok, {#{}, [remora_singleton:child_spec(cut, {?MODULE, start_turn, []}, #{shutdown => 100})]}}.
start_turn(#{token := Token}) ->
    Now = os:perf_counter(microsecond),
    {ok, spawn_link(fun() -> turn(Token, Now, Now) end)}.

%% Who stood still may be late; that is what tokens are for, and not what is looked at here.
turn(Token, Began, Before) ->
    Now = os:perf_counter(microsecond),
    _ = case Now - Before < 20_000 of
            true -> ets:insert(turns, {Token, {Began, Now}});
            false -> receive after 200 -> ok end
        end,
    receive after 1 -> turn(Token, Began, os:perf_counter(microsecond)) end.

start_client() -> spawn(fun() -> client([]) end).

had(Client) ->
    Ref = monitor(process, Client),
    Client ! {had, self(), Ref},
    receive {Ref, All} -> demonitor(Ref, [flush]), All end.

client(All) ->
    receive {had, From, Ref} -> From ! {Ref, All} after 0 -> ok end,
    [Pid] = shimnode:spawn_idle(1),
    Began = os:perf_counter(),
    Answer = remora_scope:register(?SCOPE, history, Pid, [], #{mode => fenced, timeout => 500}),
    Yes = os:perf_counter(),
    _ = remora_scope:unregister(?SCOPE, history),
    shimnode:kill([Pid]),
    case Answer of
        {ok, Token} -> client([{Began, Yes, Token} | All]);
        {error, _} -> receive after 2 -> client(All) end
    end.
