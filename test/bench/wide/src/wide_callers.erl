%% The processes that repeat a row's operation on a VM. They keep their inputs between the rounds.
-module(wide_callers).
-export([start/2, run/2, stop/1]).
-export_type([callers/0]).

-type callers() :: #{pids := [pid()], longer := pos_integer()}.

-spec start(wide_table:prepare(), wide_table:input()) -> callers().
start(Prepare, Input) ->
    Count = maps:get(callers, Input, 1),
    Started = [start_caller(fun() -> Prepare(Input) end) || _ <- lists:seq(1, Count)],
    {Pids, [Longer | _]} = lists:unzip(Started),
    #{pids => Pids, longer => Longer}.

%% Returns the microseconds until each caller has done so many operations, and all have arrived.
-spec run(callers(), Count :: pos_integer()) -> non_neg_integer().
run(#{pids := [First | _] = Pids}, Count) ->
    {Us, _} = timer:tc(fun() -> ask(Pids, {repeat, Count}), ask([First], drain) end),
    Us.

-spec stop(callers()) -> ok.
stop(#{pids := Pids}) -> lists:foreach(fun(Pid) -> exit(Pid, kill) end, Pids).

start_caller(Prepare) ->
    Pid = spawn(fun() -> serve(#{}) end),
    [Longer] = ask([Pid], {prepare, Prepare}),
    {Pid, Longer}.

ask(Pids, Request) ->
    Monitors = [send(Pid, Request) || Pid <- Pids],
    [receive
         {Monitor, Answer} -> demonitor(Monitor, [flush]), Answer;
         {'DOWN', Monitor, process, _, Reason} -> exit(Reason)
     end || Monitor <- Monitors].

send(Pid, Request) ->
    Monitor = monitor(process, Pid),
    Pid ! {?MODULE, self(), Monitor, Request},
    Monitor.

serve(Work) ->
    receive
        {?MODULE, From, Tag, Request} ->
            {Answer, Next} = handle(Request, Work),
            From ! {Tag, Answer},
            serve(Next)
    end.

handle({prepare, Prepare}, _) ->
    Work = with_defaults(Prepare()),
    {map_get(longer, Work), Work};
handle({repeat, Count}, #{op := Op} = Work) ->
    {repeat(Op, Count), Work};
handle(drain, #{drain := Drain} = Work) ->
    Drain(),
    {ok, Work}.

with_defaults(Op) when is_function(Op) -> with_defaults(#{op => Op});
with_defaults(Work) -> maps:merge(#{drain => fun() -> ok end, longer => 1}, Work).

repeat(_, 0) -> ok;
repeat(Op, Count) -> Op(), repeat(Op, Count - 1).
