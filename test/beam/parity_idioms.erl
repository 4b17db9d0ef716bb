%% parity_idioms: what real servers do with their mailboxes, each with a script that builds up a backlog.
%% A script gets the functions that reach its server, and returns what must not depend on the route.
-module(parity_idioms).
-compile([export_all, nowarn_export_all]).

-define(BACKLOG, 300).
-define(COMMIT_MS, 5).
-define(ACTOR, gleam@otp@actor).
-define(PROCESS, gleam@erlang@process).

%% The comment names a program that works this way.
all() ->
    [commits_when_empty, batches_by_timeout, flushes_itself, works_in_steps, awaits_cancel,
     holds_a_lock, expects_nothing_else,
     drains_without_waiting, % ra's gen_batch_server
     has_a_loop_of_its_own,  % RabbitMQ's gen_server2
     prefers_urgent,         % RabbitMQ's queues
     waits_for_credit,       % RabbitMQ's credit_flow
     flushes_a_timer,        % RabbitMQ's channels
     hibernates,             % RabbitMQ's queues
     sheds_load,             % logger_olp
     polls_for_cancel,
     lends_workers,          % poolboy
     serves_demand,          % GenStage
     continues,
     postpones,              % ra_server_proc
     is_suspended,           % release_handler
     loses_its_debug_options].

start_link(has_a_loop_of_its_own) -> {ok, proc_lib:spawn_link(?MODULE, loop, [[]])};
start_link(postpones) -> gen_statem:start_link(?MODULE, machine, []);
start_link(Idiom) -> gen_server:start_link(?MODULE, Idiom, []).

%% An actor runs the same handlers, and takes its messages through its subject.
start_actor(Idiom) ->
    Init = fun(Subject) ->
                   put(subject, Subject),
                   {ok, ?ACTOR:returning(?ACTOR:initialised(element(2, init(Idiom))), Subject)}
           end,
    Act = fun(State, Own) when Own =:= flush; Own =:= step -> ?ACTOR:continue(element(2, handle_info(Own, State)));
             (State, Message) -> ?ACTOR:continue(element(2, handle_cast(Message, State)))
          end,
    {ok, {started, Pid, Subject}} = ?ACTOR:start(?ACTOR:on_message(?ACTOR:new_with_initialiser(60_000, Init), Act)),
    {Pid, Subject}.

%% ---- the scripts -------------------------------------------------------------------------------

%% A server that gets one message at a time would need a commit for each.
play(Idiom, Server) when Idiom =:= commits_when_empty; Idiom =:= batches_by_timeout;
                         Idiom =:= flushes_itself; Idiom =:= drains_without_waiting;
                         Idiom =:= has_a_loop_of_its_own ->
    backlog(Server, [{write, N, self()} || N <- numbers()]),
    Batches = batches(?BACKLOG),
    {lists:append(Batches), length(Batches) < ?BACKLOG div 4};
play(works_in_steps, #{cast := Cast} = Server) ->
    Cast(step),
    backlog(Server, echoes()),
    {Echoes, Steps} = lists:unzip([receive {echo, N, Step} -> {N, Step} end || _ <- numbers()]),
    Cast(finish),
    {Echoes, length(lists:usort(Steps)) < ?BACKLOG div 4};
play(Idiom, Server) when Idiom =:= awaits_cancel; Idiom =:= polls_for_cancel; Idiom =:= holds_a_lock;
                         Idiom =:= waits_for_credit ->
    backlog(Server, [{wait, self()} | echoes()] ++ [release]),
    [next() || _ <- [release | numbers()]];
play(expects_nothing_else, #{call := Call} = Server) ->
    backlog(Server, [{expect, self()}, expected]),
    [next() | [Call(look) || _ <- numbers()]];
play(prefers_urgent, Server) ->
    backlog(Server, echoes() ++ [{urgent, self()}]),
    {Before, [urgent | After]} = lists:splitwith(fun(Message) -> Message =/= urgent end,
                                                 [next() || _ <- [urgent | numbers()]]),
    {[N || {echo, N, _} <- Before ++ After], length(Before) < ?BACKLOG div 4};
play(sheds_load, Server) ->
    backlog(Server, echoes()),
    {Numbers, Fates} = lists:unzip([receive {echo, N, Fate} -> {N, Fate} end || _ <- numbers()]),
    {Numbers, length([shed || shed <- Fates]) > ?BACKLOG div 2};
play(lends_workers, #{call := Call, cast := Cast}) ->
    Client = fun() -> Worker = Call(checkout), Cast({checkin, Worker}), Worker end,
    lists:usort(lists:map(fun entity_app:result/1, [entity_app:async(Client) || _ <- numbers()]));
play(serves_demand, Server) ->
    backlog(Server, lists:append([[{event, N}, {ask, self()}] || N <- numbers()])),
    [next() || _ <- numbers()];
play(postpones, Server) ->
    backlog(Server, echoes() ++ [open]),
    echoed();
play(is_suspended, #{pid := Pid, cast := Cast}) ->
    ok = sys:suspend(Pid),
    lists:foreach(Cast, echoes()),
    entity_app:await(fun() -> process_info(Pid, message_queue_len) =:= {message_queue_len, ?BACKLOG} end),
    ok = sys:resume(Pid),
    echoed();
play(loses_its_debug_options, #{pid := Pid, call := Call} = Server) ->
    _ = Call(look),
    ok = sys:no_debug(Pid),
    backlog(Server, echoes()),
    echoed();
play(_Other, Server) ->
    backlog(Server, echoes()),
    echoed().

%% The server is in a call of its own until all messages have been sent.
backlog(#{cast := Cast}, Messages) ->
    Cast({hold, self()}),
    From = receive {'$gen_call', Server, held} -> Server end,
    lists:foreach(Cast, Messages),
    gen_server:reply(From, ok).

numbers() -> lists:seq(1, ?BACKLOG).
echoes() -> [{echo, N, self()} || N <- numbers()].
echoed() -> [receive {echo, N, _} -> N end || _ <- numbers()].
next() -> receive Message -> Message end.

batches(0) -> [];
batches(Left) -> receive {committed, Batch} -> [Batch | batches(Left - length(Batch))] end.

%% ---- the servers -------------------------------------------------------------------------------

init(machine) -> {ok, closed, none};
init(lends_workers) -> {ok, {lends_workers, {[worker], []}}};
init(works_in_steps) -> {ok, {works_in_steps, 0}};
init(Idiom) -> {ok, {Idiom, []}}.

handle_call(look, _From, State) ->
    {reply, process_info(self(), messages), State};
handle_call(checkout, _From, {lends_workers, {[Worker], []}}) ->
    {reply, Worker, {lends_workers, {[], []}}};
handle_call(checkout, {Pid, _} = From, {lends_workers, {[], Waiting}}) ->
    {noreply, {lends_workers, {[], Waiting ++ [{From, monitor(process, Pid)}]}}}.

handle_cast({hold, Test}, State) ->
    ok = gen_server:call(Test, held, infinity),
    {noreply, State};
handle_cast({write, _, _} = Write, {Idiom, Batch}) ->
    write(Idiom, [Write | Batch]);
handle_cast(step, State) ->
    handle_info(step, State);
handle_cast(finish, {Idiom, _}) ->
    {noreply, {Idiom, finished}};
handle_cast({wait, Test}, {Idiom, _} = State) ->
    Test ! case get(subject) of undefined -> wait(Idiom); Subject -> wait(Idiom, Subject) end,
    {noreply, State};
handle_cast({expect, Test}, State) ->
    Test ! next(),
    {noreply, State};
handle_cast({urgent, Test}, State) ->
    Test ! urgent,
    {noreply, State};
handle_cast({checkin, Worker}, {lends_workers, {[], [{From, Monitor} | Waiting]}}) ->
    demonitor(Monitor, [flush]),
    gen_server:reply(From, Worker),
    {noreply, {lends_workers, {[], Waiting}}};
handle_cast({checkin, Worker}, {lends_workers, _}) ->
    {noreply, {lends_workers, {[Worker], []}}};
handle_cast({event, N}, {Idiom, Events}) ->
    {noreply, {Idiom, Events ++ [N]}};
handle_cast({ask, Consumer}, {Idiom, [Event | Events]}) ->
    erlang:send(Consumer, Event, [noconnect]),
    {noreply, {Idiom, Events}};
handle_cast({echo, N, Test}, {Idiom, Data} = State) ->
    Test ! {echo, N, work(Idiom, Data)},
    case Idiom of
        hibernates -> {noreply, State, hibernate};
        continues -> {noreply, State, {continue, save}};
        _ -> {noreply, State}
    end.

handle_continue(save, State) -> timer:sleep(1), {noreply, State}.

handle_info(step, {_, finished} = State) ->
    {noreply, State};
handle_info(step, {Idiom, Step}) ->
    timer:sleep(?COMMIT_MS),
    tell_self(step),
    {noreply, {Idiom, Step + 1}};
handle_info(Flush, {Idiom, Batch}) when Flush =:= timeout; Flush =:= flush ->
    {noreply, {Idiom, commit(Batch)}}.

write(commits_when_empty = Idiom, Batch) ->
    case process_info(self(), message_queue_len) of
        {_, 0} -> {noreply, {Idiom, commit(Batch)}};
        _ -> {noreply, {Idiom, Batch}}
    end;
write(batches_by_timeout = Idiom, Batch) ->
    {noreply, {Idiom, Batch}, 0};
write(flushes_itself = Idiom, Batch) ->
    [tell_self(flush) || [_] <- [Batch]],
    {noreply, {Idiom, Batch}};
write(drains_without_waiting = Idiom, Batch) ->
    {noreply, {Idiom, commit(drain(Batch))}}.

drain(Batch) ->
    case get(subject) of
        undefined -> receive {'$gen_cast', {write, _, _} = Write} -> drain([Write | Batch]) after 0 -> Batch end;
        Subject -> case ?PROCESS:'receive'(Subject, 0) of {ok, Write} -> drain([Write | Batch]); _ -> Batch end
    end.

tell_self(Message) ->
    case get(subject) of
        undefined -> self() ! Message;
        Subject -> ?PROCESS:send(Subject, Message)
    end.

commit([{write, _, Test} | _] = Batch) ->
    timer:sleep(?COMMIT_MS),
    Test ! {committed, lists:reverse([N || {write, N, _} <- Batch])},
    [].

wait(polls_for_cancel) ->
    timer:sleep(?COMMIT_MS),
    receive {'$gen_cast', release} -> released after 0 -> wait(polls_for_cancel) end;
wait(awaits_cancel) ->
    receive {'$gen_cast', release} -> released after 60_000 -> ran_to_its_end end;
wait(waits_for_credit) ->
    receive {'$gen_cast', release} -> released after 2 -> wait(waits_for_credit) end;
wait(holds_a_lock) ->
    receive {'$gen_cast', release} -> released end.

%% Gleam cannot select by content, so the actor handles what comes first.
wait(Idiom, Subject) ->
    Timeout = case Idiom of polls_for_cancel -> timer:sleep(1), 0; holds_a_lock -> 60_000 end,
    case ?PROCESS:'receive'(Subject, Timeout) of
        {ok, release} -> released;
        {ok, Echo} -> handle_cast(Echo, {Idiom, []}), wait(Idiom, Subject);
        {error, nil} -> wait(Idiom, Subject)
    end.

work(prefers_urgent, _) ->
    timer:sleep(?COMMIT_MS),
    receive {'$gen_cast', {urgent, Test}} -> Test ! urgent after 0 -> ok end;
work(sheds_load, _) ->
    case process_info(self(), message_queue_len) of
        {_, Length} when Length > 20 -> shed;
        _ -> timer:sleep(?COMMIT_MS)
    end;
work(flushes_a_timer, _) ->
    Timer = erlang:start_timer(0, self(), late),
    erlang:cancel_timer(Timer) =:= false andalso receive {timeout, Timer, late} -> ok end;
work(_Idiom, Data) ->
    Data.

%% It keeps a queue of its own, and knows no system message.
loop([]) ->
    receive
        {'$gen_cast', {hold, Test}} -> ok = gen_server:call(Test, held, infinity), loop([]);
        Other -> {'$gen_cast', {write, _, _} = Write} = Other, loop(drain([Write]))
    end;
loop(Batch) ->
    loop(commit(Batch)).

callback_mode() -> handle_event_function.

handle_event(cast, {hold, Test}, _, _) -> ok = gen_server:call(Test, held, infinity), keep_state_and_data;
handle_event(cast, open, closed, Data) -> {next_state, opening, Data, {state_timeout, 1, opened}};
handle_event(state_timeout, opened, opening, Data) -> {next_state, open, Data};
handle_event(cast, {echo, _, _} = Echo, open, _) -> {keep_state_and_data, {next_event, internal, Echo}};
handle_event(internal, {echo, N, Test}, open, _) -> Test ! {echo, N, none}, keep_state_and_data;
handle_event(cast, {echo, _, _}, _, _) -> {keep_state_and_data, postpone}.
