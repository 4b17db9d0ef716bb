%% singleton_tree_SUITE: a singleton's start function and process tree follow OTP's child contract. remora runs standalone on the
%% test node, and two children of one name take the places of two nodes.
-module(singleton_tree_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

all() -> [start_returns_info, start_returns_ignore, start_fails, start_leaves_a_process, workers_end_first, long_shutdown,
          supervisor_is_killed, child_is_killed, exit_reason_is_passed_on, handover_is_consumed, bad_options].

init_per_testcase(_, Config) ->
    {ok, _} = shimnode:start(#{allow_standalone => true}),
    Config.

end_per_testcase(_, _) ->
    _ = remora_sup:stop(),
    shimnode:forget().

%% The start function tells the test of each turn, with those of the earlier workers that are still alive.
child(Start) -> child(Start, #{}).
child(Start, Options) ->
    process_flag(trap_exit, true),
    _ = ets:whereis(workers) =/= undefined orelse ets:new(workers, [named_table, public]),
    {ok, Child} = remora_singleton:start_link(job, {?MODULE, start, [self(), Start]}, Options),
    Child.

start(Test, Start, #{token := Token, handed_over := Gift}) ->
    Test ! {turn, #{token => Token, gift => Gift, survivors => [Pid || {Pid} <- ets:tab2list(workers), is_process_alive(Pid)]}},
    Start().

turn() -> receive {turn, Turn} -> Turn after 20_000 -> error(no_turn) end.
idle() -> {ok, spawn_link(shimnode, idle, [])}.
runs(Child) -> remora_ct:wait_until(fun() -> case remora_singleton:status(Child) of {runs, Pid, _} -> Pid; _ -> false end end, 20_000).
has_status(Child, Status) -> remora_ct:wait_until(fun() -> remora_singleton:status(Child) =:= Status end, 20_000).
stop(Child) -> gen_server:stop(Child, shutdown, infinity).

%% The worker finishes its job before it follows an exit signal.
worker(JobMs) ->
    Parent = self(),
    Pid = proc_lib:spawn_link(fun() ->
        process_flag(trap_exit, true),
        Parent ! {self(), ready},
        receive {'EXIT', Parent, _} -> timer:sleep(JobMs), ets:delete(workers, self()), exit(shutdown) end
    end),
    true = ets:insert(workers, {Pid}),
    receive {Pid, ready} -> {ok, Pid} end.

worker_spec(JobMs) -> #{id => make_ref(), start => {?MODULE, worker, [JobMs]}, shutdown => infinity}.
tree(JobMs) ->
    Inner = #{id => inner, type => supervisor, start => {supervisor, start_link, [?MODULE, [worker_spec(JobMs)]]}},
    fun() -> supervisor:start_link(?MODULE, [Inner]) end.
init(Children) -> {ok, {#{}, Children}}.

%% Returns the first child, which runs the tree, and its supervisor.
tree_and_successor(JobMs, Options) ->
    First = child(tree(JobMs), Options),
    Supervisor = runs(First),
    _ = turn(),
    has_status(child(fun idle/0), {waits, elsewhere}),
    {First, Supervisor}.

start_returns_info(_) ->
    Pid = runs(child(fun() -> erlang:append_element(idle(), info) end)),
    ?assertEqual({ok, Pid}, remora_singleton:whereis(job, 20_000)).

start_returns_ignore(_) ->
    has_status(child(fun() -> ignore end), {waits, ignored}),
    runs(child(fun idle/0)).

start_fails(_) ->
    [begin
         Failing = child(Start),
         [#{token := First}, #{token := Second}] = [turn(), turn()],
         ?assert(Second > First),
         remora_ct:wait_until(fun() -> case remora_singleton:status(Failing) of {waits, {start_failed, _}} -> true; _ -> false end end, 20_000),
         Healthy = child(fun idle/0),
         runs(Healthy),
         [ok, ok] = [stop(Failing), stop(Healthy)],
         flush_turns()
     end || Start <- [fun() -> {error, econnrefused} end, fun() -> error(boom) end, fun() -> nonsense end, fun() -> exit(self(), kill) end]].

flush_turns() -> receive {turn, _} -> flush_turns() after 0 -> ok end.

start_leaves_a_process(_) ->
    child(fun() -> worker(60_000), {error, later} end),
    ?assertMatch([_, #{survivors := []}], [turn(), turn()]).

workers_end_first(_) ->
    {First, _} = tree_and_successor(60_000, #{}),
    ok = stop(First),
    ?assertMatch(#{survivors := []}, turn()).

long_shutdown(_) ->
    {First, _} = tree_and_successor(2_500, #{shutdown => infinity}),
    ok = stop(First),
    ?assertMatch(#{survivors := []}, turn()),
    ?assertEqual([], ets:tab2list(workers)). % The job was finished, not killed.

supervisor_is_killed(_) ->
    {_, Supervisor} = tree_and_successor(60_000, #{}),
    {ok, _} = supervisor:start_child(Supervisor, worker_spec(60_000)),
    exit(Supervisor, kill),
    ?assertMatch(#{survivors := []}, turn()).

child_is_killed(_) ->
    {First, _} = tree_and_successor(60_000, #{shutdown => infinity}),
    exit(First, kill),
    ?assertMatch(#{survivors := []}, turn()).

exit_reason_is_passed_on(_) ->
    [begin
         Child = child(fun() -> {ok, spawn_link(fun() -> receive {exit, Why} -> exit(Why) end end)} end),
         runs(Child) ! {exit, Reason},
         receive {'EXIT', Child, Got} -> ?assertEqual(Reason, Got) after 20_000 -> error(still_alive) end
     end || Reason <- [normal, {shutdown, done}]].

handover_is_consumed(_) ->
    First = child(fun idle/0, #{handover => fun(_) -> 1 end}),
    _ = {runs(First), turn()},
    [Second, _Third] = [begin Child = child(fun idle/0), has_status(Child, {waits, elsewhere}), Child end || _ <- [2, 3]],
    ok = stop(First),
    ?assertMatch(#{gift := {ok, 1}}, turn()),
    exit(runs(Second), shutdown),
    ?assertMatch(#{gift := none}, turn()).

bad_options(_) ->
    [?assertEqual({error, badarg}, remora_singleton:start_link(job, {m, f, []}, Options))
     || Options <- [#{shutdown => soon}, #{handover_timeout => infinity}]].
