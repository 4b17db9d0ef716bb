%%% @doc Runs the remora_cast_queue of one node, and watches whether that node reads. While it does,
%%% each caller waits until its cast has been sent. Once it has stalled, callers wait only if the queue
%%% is full. Each cast is sent by another process, so the node cannot suspend this one.
%%%
%%% It has no supervisor, because what it has accepted must outlast a restart of remora. It exits
%%% when it has been idle for a while.
%%% @private
-module(remora_cast_backlog).
-behaviour(gen_server).

-export([cast/3, await_sent/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(LOOK_MS, 100).
-define(STOP_TRIPS, 2). % The first may have begun before the last cast was sent.
-define(IDLE_MS, 5_000).
-define(UNREACHABLE_MS, 60_000). % For so long, no caller waits while a lost node is dialled again.

-type path() :: remora_cast_route:path().

-record(state, {
    path :: path(),
    status = reading :: reading | stalled,
    queue = remora_cast_queue:new() :: remora_cast_queue:queue(),
    sender = none :: {Caller :: pid(), remora_proxy:request()} | none,
    trip = none :: remora_proxy:request() | none,
    %% The casts and the calls that wait for the queued casts of their caller.
    casts = #{} :: #{Caller :: pid() => gen_server:from()},
    calls = #{} :: #{Caller :: pid() => [gen_server:from()]},
    stop = none :: none | watched | {waiting, TripsLeft :: integer(), [gen_server:from()]} | given_up,
    progress = idle :: idle | due | {Reading :: term(), SameForMs :: non_neg_integer()}
}).

-spec cast(path(), remora_cast_route:cast(), timeout()) -> ok | {error, term()}.
cast(Path, Cast, Timeout) ->
    case call(Path, {cast, Cast, erlang:external_size(Cast)}, Timeout) of
        none ->
            _ = start(Path),
            cast(Path, Cast, Timeout);
        timeout ->
            case call(Path, stop_waiting, infinity) of
                withdrawn -> {error, timeout};
                _ -> ok
            end;
        Result ->
            Result
    end.

%% @doc Returns when the backlog has no cast of that caller.
-spec await_sent(path(), Caller :: pid()) -> ok.
await_sent(Path, Caller) ->
    _ = call(Path, {await_sent, Caller}, infinity),
    ok.

call(Path, Request, Timeout) ->
    case whereis(persistent_term:get({?MODULE, Path}, undefined)) of
        undefined -> none;
        Backlog -> remora_trace:keep_token(fun() -> call_backlog(Backlog, Request, Timeout) end)
    end.

call_backlog(Backlog, Request, Timeout) ->
    try gen_server:call(Backlog, Request, Timeout)
    catch
        exit:{timeout, {gen_server, call, _}} -> timeout;
        exit:{Idle, {gen_server, call, _}} when Idle =:= normal; Idle =:= noproc -> none
    end.

start({Route, Node} = Path) ->
    Name = list_to_atom(lists:sublist(lists:concat([remora_casts_by_, Route, "_to_", Node]), 255)),
    ok = persistent_term:put({?MODULE, Path}, Name),
    gen_server:start({local, Name}, ?MODULE, Path, []).

%% An application that stops kills the processes that have its group leader.
-spec init(path()) -> {ok, #state{}, timeout()}.
init(Path) ->
    _ = process_flag(priority, high), % All callers depend on it, also in an overloaded VM.
    true = group_leader(whereis(init), self()),
    {ok, #state{path = Path}, ?IDLE_MS}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {noreply, #state{}, timeout()}.
handle_call({cast, Cast, Size}, {Caller, _} = From, #state{queue = Queue, casts = Casts} = State) ->
    Longer = remora_cast_queue:add(Caller, to_queued(Cast, State), Size, Queue),
    step(release_casts([Caller], State#state{queue = Longer, casts = Casts#{Caller => From}}));
handle_call(stop_waiting, {Caller, _} = From, #state{queue = Queue, casts = Casts} = State) ->
    IsWaiting = is_map_key(Caller, Casts) andalso remora_cast_queue:has_casts_of(Caller, Queue),
    Next = State#state{casts = maps:remove(Caller, Casts)},
    case IsWaiting andalso remora_cast_queue:is_full(Queue) of
        true ->
            Shorter = remora_cast_queue:withdraw(Caller, Queue),
            reply(From, withdrawn, release(Caller, ok, Next#state{queue = Shorter}));
        false ->
            reply(From, kept, Next)
    end;
handle_call({await_sent, Caller}, From, #state{calls = Calls} = State) ->
    %% The process of a call that has timed out is killed.
    Earlier = [Each || {Pid, _} = Each <- maps:get(Caller, Calls, []), is_process_alive(Pid)],
    step(release(Caller, ok, State#state{calls = Calls#{Caller => [From | Earlier]}}));
handle_call(flush, From, #state{queue = Queue, stop = Stop} = State) ->
    case {Stop, remora_cast_queue:is_light(Queue)} of
        {_, true} -> reply(From, ok, State);
        {given_up, false} -> reply(From, given_up, State);
        {{waiting, _, Others}, false} -> step(State#state{stop = {waiting, ?STOP_TRIPS, [From | Others]}});
        {_, false} -> step(State#state{stop = {waiting, ?STOP_TRIPS, [From]}})
    end;
handle_call(give_up, From, State) ->
    ok = report("remora stopped before the node confirmed them", State),
    reply(From, given_up, State#state{stop = given_up}).

reply(From, Reply, State) ->
    gen_server:reply(From, Reply),
    step(State).

-spec handle_cast(term(), #state{}) -> {noreply, #state{}, timeout()}.
handle_cast(_Other, State) -> step(State).

-spec handle_info(term(), #state{}) -> {noreply, #state{}, timeout()} | {stop, normal, #state{}}.
handle_info({'DOWN', Monitor, _, _, Reason}, #state{sender = {Caller, {_, Monitor}}} = State) ->
    Result = case Reason of
                 {error, _} -> Reason;
                 _ -> ok
             end,
    step(release(Caller, Result, State#state{sender = none}));
handle_info({'DOWN', Monitor, _, _, noconnection}, #state{trip = {_, Monitor}} = State) ->
    step(look_afresh(lose(State#state{trip = none})));
handle_info({'DOWN', Monitor, _, _, _}, #state{trip = {_, Monitor}, queue = Queue} = State) ->
    Confirmed = remora_cast_queue:end_trip(erlang:monotonic_time(millisecond), Queue),
    step(count_trip(look_afresh(State#state{trip = none, queue = Confirmed, status = reading})));
handle_info(look, #state{sender = none, trip = none} = State) ->
    step(State#state{progress = idle});
handle_info(look, State) ->
    _ = erlang:send_after(?LOOK_MS, self(), look),
    step(look(State));
handle_info(timeout, #state{sender = none, trip = none} = State) ->
    {stop, normal, State};
handle_info(_Other, State) ->
    step(State).

%% A term can take many times its external size, and a part of a binary keeps the whole.
to_queued(Cast, #state{status = reading}) -> Cast;
to_queued(Cast, #state{}) -> remora_cast_route:compact(Cast).

%% ---- Sending ------------------------------------------------------------------------------------

step(Before) ->
    State = watch_stop(watch_node(send_next(begin_trip(release_stop(Before))))),
    case State of
        #state{status = stalled} -> {noreply, State, ?UNREACHABLE_MS};
        #state{} -> {noreply, State, ?IDLE_MS}
    end.

%% A round trip can pass a cast that is being sent, but only it notices the loss of a stalled node.
begin_trip(#state{sender = {_, _}, status = reading} = State) -> State;
begin_trip(#state{sender = {_, _}, status = stalled} = State) -> begin_trip(probe, State);
begin_trip(#state{status = stalled} = State) -> begin_trip(urgent, State);
begin_trip(#state{stop = {waiting, _, _}} = State) -> begin_trip(urgent, State);
begin_trip(State) -> begin_trip(usual, State).

begin_trip(Kind, #state{path = Path, queue = Queue} = State) ->
    case remora_cast_queue:begin_trip(erlang:monotonic_time(millisecond), Kind, Queue) of
        none -> State;
        Begun -> State#state{queue = Begun, trip = spawn_for(round_trip, [Path])}
    end.

send_next(#state{sender = none, path = Path, queue = Queue} = State) ->
    case remora_cast_queue:take(Queue) of
        none -> State;
        {Caller, Cast, Rest} ->
            begin_trip(State#state{queue = Rest, sender = {Caller, spawn_for(send, [Path, Cast])}})
    end;
send_next(State) ->
    State.

spawn_for(Function, Args) -> spawn_opt(remora_cast_route, run, [Function, Args], [monitor, {priority, high}]).

%% A cast whose caller still waits goes to the next connection, as one that is made a moment later.
lose(#state{queue = Queue, status = Status} = State) ->
    case Status =:= reading andalso not owes_casts(State) of
        true -> State#state{queue = remora_cast_queue:lose_unconfirmed(Queue)};
        false -> discard(State)
    end.

discard(#state{sender = {_Caller, Sender}} = State) ->
    ok = remora_proxy:cancel(Sender),
    discard(State#state{sender = none});
discard(#state{casts = Casts, calls = Calls, progress = Progress} = State) ->
    ok = report("there is no connection to the node", State),
    %% A dial that is refused at once holds no caller.
    Status = case Progress of
                 {_, Ms} when Ms > 2 * ?LOOK_MS -> stalled;
                 _ -> reading
             end,
    Empty = State#state{queue = remora_cast_queue:new(), status = Status},
    lists:foldl(fun(Caller, Acc) -> release(Caller, ok, Acc) end, Empty, maps:keys(maps:merge(Casts, Calls))).

%% A few casts that the kernel has taken are lost in silence, as in plain OTP.
report(Why, #state{path = {_, Node}, queue = Queue, stop = Stop}) ->
    case Stop =:= given_up orelse remora_cast_queue:is_light(Queue) of
        true ->
            ok;
        false ->
            Count = remora_cast_queue:queued(Queue) + remora_cast_queue:unconfirmed(Queue),
            remora_log:own(warning, "~b RPC cast(s) to ~ts may be lost: ~ts", [Count, Node, Why])
    end.

%% ---- Whether the node reads ---------------------------------------------------------------------

watch_node(#state{progress = idle, sender = Sender, trip = Trip} = State) when Sender =/= none; Trip =/= none ->
    _ = erlang:send_after(?LOOK_MS, self(), look),
    State#state{progress = due};
watch_node(State) ->
    State.

%% It counts its looks, so a pause of this VM is not held against the node.
look(#state{path = Path, progress = Progress, queue = Queue, status = Status} = State) ->
    Reading = remora_cast_route:progress(Path, ?LOOK_MS),
    case Progress of
        due ->
            State#state{progress = {Reading, ?LOOK_MS}};
        {Reading, Ms} ->
            Next = State#state{progress = {Reading, Ms + ?LOOK_MS}},
            case Status =:= reading andalso Ms + ?LOOK_MS >= remora_cast_queue:stall_ms(Queue) of
                true -> release_casts(maps:keys(State#state.casts), Next#state{status = stalled});
                false -> Next
            end;
        {_Other, _} ->
            State#state{progress = {Reading, 0}, status = reading}
    end.

look_afresh(#state{progress = idle} = State) -> State;
look_afresh(State) -> State#state{progress = due}.

%% ---- Who waits ----------------------------------------------------------------------------------

release_casts(Callers, #state{status = Status, queue = Queue, casts = Casts} = State) ->
    case Status =:= reading orelse remora_cast_queue:is_full(Queue) of
        true ->
            State;
        false ->
            lists:foreach(fun(Caller) -> gen_server:reply(map_get(Caller, Casts), ok) end, Callers),
            State#state{casts = maps:without(Callers, Casts)}
    end.

%% It does nothing while the caller has casts here.
release(Caller, _Result, #state{sender = {Caller, _}} = State) ->
    State;
release(Caller, Result, #state{queue = Queue, casts = Casts, calls = Calls} = State) ->
    case remora_cast_queue:has_casts_of(Caller, Queue) of
        true ->
            State;
        false ->
            _ = [gen_server:reply(From, Result) || #{Caller := From} <- [Casts]],
            _ = [gen_server:reply(From, ok) || From <- maps:get(Caller, Calls, [])],
            State#state{casts = maps:remove(Caller, Casts), calls = maps:remove(Caller, Calls)}
    end.

%% Whether a cast that has returned is still to be sent. Each caller that waits has one that has not.
owes_casts(#state{queue = Queue, sender = Sender, casts = Casts}) ->
    Sending = case Sender of
                  none -> 0;
                  _ -> 1
              end,
    remora_cast_queue:queued(Queue) + Sending > map_size(Casts).

%% ---- Stops --------------------------------------------------------------------------------------

watch_stop(#state{stop = none, queue = Queue} = State) ->
    case remora_cast_queue:is_light(Queue) of
        true -> State;
        false -> start_watchers(State)
    end;
watch_stop(State) ->
    State.

%% Casts through the companion must leave before it stops. A supervisor may be stopping the child
%% that casts, so another process waits for it.
start_watchers(#state{path = {Route, Node} = Path} = State) ->
    Supervisors = case Route of
                      this_vm -> [kernel_sup];
                      companion -> [kernel_sup, remora_sup]
                  end,
    Flush = fun(Timeout) -> flush(Path, Timeout) end,
    _ = [spawn(remora_linger, add, [Supervisor, self(), Node, Flush]) || Supervisor <- Supervisors],
    State#state{stop = watched}.

flush(Path, Timeout) ->
    case call(Path, flush, Timeout) of
        timeout -> call(Path, give_up, infinity);
        Result -> Result
    end.

count_trip(#state{stop = {waiting, TripsLeft, Waiting}} = State) ->
    State#state{stop = {waiting, TripsLeft - 1, Waiting}};
count_trip(State) ->
    State.

%% A stop does not wait for the callers that go on casting to a node that reads.
release_stop(#state{stop = Stop} = State) when Stop =:= none; Stop =:= watched ->
    State;
release_stop(#state{stop = Stop, queue = Queue} = State) ->
    case {Stop, owes_casts(State), remora_cast_queue:unconfirmed(Queue)} of
        {given_up, false, 0} ->
            State#state{stop = watched};
        {{waiting, _, Waiting}, true, _} ->
            State#state{stop = {waiting, ?STOP_TRIPS, Waiting}};
        {{waiting, TripsLeft, Waiting}, false, Unconfirmed} when TripsLeft =:= 0; Unconfirmed =:= 0 ->
            lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Waiting),
            State#state{stop = watched};
        _ ->
            State
    end.
