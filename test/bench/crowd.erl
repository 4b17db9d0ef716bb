%% crowd: on each of three VMs, many processes start, join or register, stay, and then exit together.
%% 64 arrive at a time, and a phase ends when all VMs have its result. Each way gets a new cluster,
%% the ways take turns, and the figures are medians in operations a second.
%%
%%   rooms, own, lobby   2,000 processes of each VM join 100 groups, 2,000 groups or one. The ways
%%                       are visible and hidden companions, and pg on VMs without remora.
%%   large_lobby         10,000 of each VM join one group, with visible companions.
%%   names, members      20,000 of each VM register in a native scope or join 100 of its groups,
%%                       beside syn on VMs without remora.
-module(crowd).
-export([main/0]).
%% These run on the VMs.
-export([start/1, arrive/2, depart/0, await/3]).

-define(AT_ONCE, 64).
-define(SCOPE, crowd).
-define(POLL_MS, 5).

loads(visible) -> loads(pg) ++ [large_lobby];
loads(Way) when Way =:= hidden; Way =:= pg -> [rooms, own, lobby];
loads(arbitrated) -> [names];
loads(Way) when Way =:= eventual; Way =:= syn -> [names, members].

%% Returns the processes of each VM, and the number of their keys.
size_of(warm_up) -> {1, 1};
size_of(rooms) -> {2_000, 100};
size_of(own) -> {2_000, 2_000};
size_of(lobby) -> {2_000, 1};
size_of(large_lobby) -> {10_000, 1};
size_of(names) -> {20_000, 20_000};
size_of(members) -> {20_000, 100}.

main() ->
    Ways = [visible, hidden, pg, eventual, arbitrated | scopes:syn()],
    Medians = fresh_cluster:run_rounds(?MODULE, Ways, fun measure/2),
    io:format("crowd, operations a second~n"),
    lists:foreach(fun report/1, Medians),
    halt(0).

report({{Load, Phase, Way}, Rate}) ->
    bench:record(lists:concat([crowd_, Load, "_", Phase]), Way, Rate),
    io:format("  ~-12s ~-7s ~-11s ~7b~n", [Load, Phase, Way, round(Rate)]).

measure(Way, Vms) ->
    on_all(Vms, start, [Way]),
    _ = phases(Vms, Way, warm_up), % All scopes have met after this.
    [Result || Load <- loads(Way), Result <- phases(Vms, Way, Load)].

phases(Vms, Way, Load) ->
    All = length(Vms) * element(1, size_of(Load)),
    Rate = fun(Step, Arguments, Total) ->
               timer:sleep(300), % The previous phase may have left work, such as a hidden copy.
               Run = fun() -> on_all(Vms, Step, Arguments), on_all(Vms, await, [Way, Load, Total]) end,
               All * 1_000_000 / element(1, timer:tc(Run))
           end,
    Arrivals = Rate(arrive, [Way, Load], All),
    [{{Load, arrive, Way}, Arrivals}, {{Load, exit, Way}, Rate(depart, [], 0)}].

on_all(Vms, Function, Arguments) -> fresh_cluster:on_all(Vms, ?MODULE, Function, Arguments).

%% ---- On the VMs ---------------------------------------------------------------------------------

start(pg) ->
    {ok, _} = pg:start(pg),
    ok;
start(syn) ->
    true = code:add_patha(os:getenv("BENCH_SYN")),
    {ok, _} = application:ensure_all_started(syn),
    syn:add_node_to_scopes([?SCOPE]);
start(_Way) ->
    remora_scope:start(?SCOPE).

arrive(Way, Load) ->
    {Count, Keys} = size_of(Load),
    Start = fun(N) ->
                Parent = self(),
                Pid = spawn(fun() -> Parent ! enter(Way, Load, N rem Keys), timer:sleep(infinity) end),
                receive Result -> ok = Result, Pid end
            end,
    Chains = remora_ct:pmap(fun(First) -> lists:map(Start, lists:seq(First, Count, ?AT_ONCE)) end,
                            lists:seq(1, min(Count, ?AT_ONCE))),
    Keep = fun() -> receive depart -> [exit(Pid, kill) || Pids <- Chains, Pid <- Pids] end end,
    true = register(?MODULE, spawn(Keep)),
    ok.

depart() ->
    ?MODULE ! depart,
    ok.

enter(pg, _, N) -> pg:join({room, N}, self());
enter(Way, _, N) when Way =:= visible; Way =:= hidden -> remora_groups:join({room, N}, self());
enter(syn, names, N) -> syn:register(?SCOPE, name(N), self(), #{n => N});
enter(syn, _, N) -> syn:join(?SCOPE, integer_to_binary(N), self(), #{n => N});
enter(Mode, names, N) -> remora_scope:register(?SCOPE, name(N), self(), #{n => N}, #{mode => Mode});
enter(_, _, N) -> remora_scope:join(?SCOPE, integer_to_binary(N), self(), #{n => N}).

name(N) -> <<(atom_to_binary(node()))/binary, $-, (integer_to_binary(N))/binary>>.

%% It waits for one group after the other, so that the polling costs little.
await(Way, Load, Total) when Way =:= visible; Way =:= hidden; Way =:= pg ->
    {_, Groups} = size_of(Load),
    Await = fun(N) -> poll(fun() -> length(members(Way, {room, N})) =:= Total div Groups end) end,
    lists:foreach(Await, lists:seq(0, Groups - 1));
await(Way, Load, Total) ->
    poll(fun() -> entries(Way, Load) =:= Total end).

poll(IsDone) ->
    case IsDone() of
        true -> ok;
        false -> timer:sleep(?POLL_MS), poll(IsDone)
    end.

members(pg, Group) -> pg:get_members(Group);
members(_, Group) -> element(2, remora_groups:members(Group)).

entries(syn, names) -> ets:info(syn_backbone:get_table_name(syn_registry_by_name, ?SCOPE), size);
entries(syn, _) -> ets:info(syn_backbone:get_table_name(syn_pg_by_name, ?SCOPE), size);
entries(_, names) -> remora_scope_tables:count(remora_scope_names, ?SCOPE);
entries(_, _) -> ets:info(remora_scope_members, size).
