%% scale: native scopes with 1,000 to a million names in them, among VMs with a companion each, of which each has as many.
%% `BENCH_ONLY=scale test/bench/run.sh` prints a table, a row for each size:
%%
%%   alone       us   median of one registration by one caller (arbitrated, eventual; syn, if BENCH_SYN says where it is)
%%   together    us   a registration, 64 callers of one VM at the same time, until the last VM has the last name
%%   lookup      ns   from the VM's table
%%   companion, vm    bytes of memory for each name: resident memory of a companion, tables of a VM
%%   newcomer    ms   another VM starts the scope, until it has all names
%%   restart     ms   a companion is killed, until it is followed again by all; events: what the other VMs' applications hear of it
%%   vm gone     ms   a VM is killed, until its names are gone everywhere
-module(scale).
-export([main/0]).
%% run on the nodes
-export([fill/1, registered/2, names/1]).

-define(SCOPE, bench).
-define(SIZES, [1_000, 10_000, 100_000, 1_000_000]).
-define(CALLERS, 64).
-define(REQUESTS, 100).
-define(LONG, 600_000).
-define(CHUNK, 10_000).

main() ->
    Dir = os:getenv("BENCH_DIR"),
    Epmd = remora_ct:start_epmd(Dir),
    Opts = #{epmd_port => maps:get(port, Epmd), cookie => "bench", dir => Dir},
    Targets = [arbitrated, eventual | scopes:syn()],
    Columns = lists:append([[["alone ", atom_to_list(T)], ["together ", atom_to_list(T)]] || T <- Targets])
              ++ ["lookup", "companion", "vm", "newcomer", "restart", "events", "vm gone"],
    row(["VMs", "names" | Columns]),
    row(["---" || _ <- [vms, names | Columns]]),
    Found = [begin
                 Values = of_size(Size, Count, Targets, Opts),
                 row([integer_to_list(Count), integer_to_list(Size) | [cell(V) || V <- Values]]),
                 {Count, Size, Values}
             end || Count <- numbers("BENCH_VMS", [4]), Size <- numbers("BENCH_SIZES", ?SIZES)],
    ok = file:write_file(filename:join(Dir, "scale.tsv"), table(Found, Targets)),
    remora_ct:stop(Epmd),
    halt(0).

numbers(Variable, Default) ->
    case string:lexemes(os:getenv(Variable, ""), " ") of
        [] -> Default;
        Some -> [list_to_integer(One) || One <- Some]
    end.

%% For the picture: a registration by one caller, for each number of VMs.
table(Found, Targets) ->
    Counts = lists:usort([Count || {Count, _, _} <- Found]),
    Sizes = lists:usort([Size || {_, Size, _} <- Found]),
    Alone = lists:zip(Targets, lists:seq(1, 2 * length(Targets), 2)),
    [["names" | [io_lib:format("\t~b VMs, ~s", [Count, T]) || Count <- Counts, {T, _} <- Alone]], "\n"
     | [[integer_to_list(Size) | [io_lib:format("\t~.2f", [float(lists:nth(At, Values))])
                                  || Count <- Counts, {_, At} <- Alone, {C, S, Values} <- Found, C =:= Count, S =:= Size]] ++ "\n"
        || Size <- Sizes]].

row(Cells) -> io:format("| ~ts |~n", [lists:join(" | ", Cells)]).
cell(V) when V < 100 -> io_lib:format("~.1f", [float(V)]);
cell(V) -> integer_to_list(round(V)).

of_size(Size, Count, Targets, Opts) ->
    Vms = [First, Second | _] = scopes:vms(Count, Opts),
    Empty = {resident(First), tables(First)},
    [ok = remora_ct:rcall(Vm, ?MODULE, fill, [Size div Count], ?LONG) || Vm <- Vms],
    everywhere(Vms, Size),
    Memory = [(Now - Before) / Size || {Now, Before} <- [{resident(First), element(1, Empty)}, {tables(First), element(2, Empty)}]],
    Lookup = remora_ct:rcall(First, scopes, lookup, [], ?LONG),
    Writes = [[remora_ct:rcall(First, scopes, one, [Target], ?LONG), together(Target, Vms, Size)] || Target <- Targets],
    New = remora_ct:start_peer(Opts#{name => remora_ct:unique("new"), modules => scopes:modules()}),
    remora_ct:connect(New, First),
    {ok, _} = shim_ct:start(New),
    Newcomer = ms(fun() -> ok = remora_ct:rcall(New, remora_scope, start, [?SCOPE]), everywhere([New], Size) end),
    remora_ct:stop(New),
    {Restart, Events} = restart(First, Second),
    Gone = ms(fun() -> remora_ct:kill(First), everywhere(tl(Vms), Size - Size div Count) end),
    [remora_ct:stop(Vm) || Vm <- Vms],
    lists:append(Writes) ++ [Lookup | Memory] ++ [Newcomer, Restart, Events, Gone].

together(Target, Vms = [First | _], Size) ->
    Start = erlang:monotonic_time(microsecond),
    Pids = remora_ct:rcall(First, ?MODULE, registered, [Target, ?CALLERS * ?REQUESTS], ?LONG),
    Before = case Target of syn -> 0; _ -> Size end,
    count(Target, Vms, Before + ?CALLERS * ?REQUESTS),
    Took = erlang:monotonic_time(microsecond) - Start,
    ok = remora_ct:rcall(First, shimnode, kill, [Pids], ?LONG),
    count(Target, Vms, Before),
    Took / (?CALLERS * ?REQUESTS).

%% A companion that is killed is started again, and has told the others its names when they follow it.
restart(First, Second) ->
    {Listener, _} = remora_ct:rcall(Second, shimnode, hear, [fun() -> remora_scope:subscribe(?SCOPE) end]),
    Took = ms(fun() ->
                  shim_ct:gone(shim_ct:kill_companion(First)),
                  [Pid] = remora_ct:rcall(First, shimnode, spawn_idle, [1]),
                  remora_ct:wait_until(fun() -> ok =:= remora_ct:rcall(First, remora_scope, register, [?SCOPE, again, Pid]) end, ?LONG),
                  remora_ct:wait_until(fun() -> Pid =:= remora_ct:rcall(Second, remora_scope, whereis, [?SCOPE, again]) end, ?LONG)
              end),
    {Took, length(remora_ct:rcall(Second, shimnode, heard, [Listener])) - 1}. % that of `again'

everywhere(Vms, Size) -> count(arbitrated, Vms, Size).
count(Target, Vms, Size) ->
    [remora_ct:wait_until(fun() -> remora_ct:rcall(Vm, ?MODULE, names, [Target], ?LONG) =:= Size end, ?LONG) || Vm <- Vms].

resident(Vm) -> bench:rss_mb(#{os_pid => shim_ct:os_pid(Vm)}) * 1024 * 1024.
tables(Vm) -> remora_ct:rcall(Vm, erlang, memory, [ets]).

ms(Do) -> element(1, remora_ct:elapsed(Do)).

%% ---- on the VM -----------------------------------------------------------------------------------------------------

%% So many names of this VM, all of one process.
fill(Count) ->
    [Pid] = shimnode:spawn_idle(1),
    [[ok] = lists:usort(remora_scope:register_many(?SCOPE, [{{node(), N}, Pid, []} || N <- lists:seq(From, min(Count, From + ?CHUNK - 1))]))
     || From <- lists:seq(1, Count, ?CHUNK)],
    ok.

%% Of so many processes, registered by ?CALLERS others at the same time.
registered(Target, Count) ->
    Pids = shimnode:spawn_idle(Count),
    scopes:together(Target, Pids, Count div ?CALLERS),
    Pids.

names(syn) -> syn:registry_count(?SCOPE);
names(_) -> remora_scope_tables:count(remora_scope_names, ?SCOPE).
