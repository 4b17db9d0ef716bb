%% suspend_SUITE: leases count the time that the machine is suspended. test/support/suspend.c stands in for the suspend, and can
%% be preloaded only into the machine's own OTP.
-module(suspend_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, init_per_suite/1, end_per_suite/1, a_lease_runs_out/1, a_pause_counts_once/1]).
-import(remora_ct, [rcall/4, wait_until/2]).

-define(SECONDS, 3). % It is longer than name_lease.

-spec all() -> [atom()].
all() -> [a_lease_runs_out, a_pause_counts_once].

-spec init_per_suite(list()) -> list().
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).

-spec end_per_suite(list()) -> term().
end_per_suite(Config) -> remora_ct:stop_suite(Config).

-spec a_lease_runs_out(list()) -> term().
a_lease_runs_out(Config) ->
    Lag = filename:join(proplists:get_value(priv_dir, Config), "suspended"),
    ok = file:write_file(Lag, <<0>>),
    Library = filename:absname(filename:join(filename:dirname(os:getenv("REMORA_TESTNODE")), "libsuspend.so")),
    ?assert(filelib:is_file(Library)),
    Options = #{name => sleeper, env => [{"LD_PRELOAD", Library}, {"SUSPENDED_FILE", Lag}]},
    Vm = remora_ct:start_peer(maps:merge(maps:merge(remora_ct:opts(Config), shim_ct:peer_opts(?MODULE)), Options)),
    Other = remora_ct:start_peer(maps:merge(remora_ct:opts(Config), (shim_ct:peer_opts(?MODULE))#{name => rival})),
    try
        {ok, _} = shim_ct:start(Vm, #{election => #{cluster_size => 1}}),
        %% A node that is alone would keep the name.
        remora_ct:connect(Vm, Other),
        {ok, _} = shim_ct:start(Other, #{election => #{cluster_size => 3}}),
        wait_until(fun() -> element(1, rcall(Other, remora_election, current_leader, [])) =:= ok end, 30_000),
        [Holder] = rcall(Vm, shimnode, spawn_idle, [1]),
        ok = rcall(Vm, remora_election, campaign, [job, Holder]),
        Held = fun() -> rcall(Vm, remora_election, holds_until, [job, Holder, 5_000]) end,
        {Token, Until} = wait_until(fun() -> case Held() of {ok, T, U} -> {T, U}; _ -> false end end, 30_000),
        suspend([Vm, #{os_pid => shim_ct:os_pid(Vm)}], Lag),
        ?assert(rcall(Vm, remora_lease_clock, now, [millisecond]) > Until),
        ?assertNotMatch({ok, Token, _}, Held())
    after
        lists:foreach(fun remora_ct:stop/1, [Vm, Other])
    end.

%% A clock that took a pause for a suspend would jump ahead, and then back.
-spec a_pause_counts_once(list()) -> term().
a_pause_counts_once(Config) ->
    Vm = remora_ct:start_peer(maps:merge(remora_ct:opts(Config), (shim_ct:peer_opts(?MODULE))#{name => paused})),
    try
        Start = rcall(Vm, remora_lease_clock, now, [millisecond]),
        Reader = rcall(Vm, erlang, spawn, [fun() -> read_until_it_goes_back(Start) end]),
        [begin remora_ct:freeze(Vm), timer:sleep(80), remora_ct:thaw(Vm) end || _ <- lists:seq(1, 50)],
        ?assert(rcall(Vm, erlang, is_process_alive, [Reader]))
    after
        remora_ct:stop(Vm)
    end.

read_until_it_goes_back(Before) ->
    Now = remora_lease_clock:now(millisecond),
    Now >= Before andalso read_until_it_goes_back(Now).

suspend(Processes, Lag) ->
    lists:foreach(fun remora_ct:freeze/1, Processes),
    timer:sleep(?SECONDS * 1_000),
    {ok, File} = file:open(Lag, [read, write]), % Truncating it would break the mapping.
    ok = file:write(File, <<?SECONDS>>),
    ok = file:close(File),
    lists:foreach(fun remora_ct:thaw/1, Processes).
