%%% @doc Runs the remora_cast_queue of one node whose connection is full, and watches whether that
%%% node reads. While it does, callers wait for their casts to be sent. Once it has stalled, they do
%%% not. Each cast is sent by another process, so the node cannot suspend this one.
%%%
%%% It has no supervisor, because what it has accepted must outlast a restart of remora. It exits
%%% when the node has confirmed everything.
%%% @private
-module(remora_cast_backlog).
-behaviour(gen_server).

-export([is_in_the_way/1, adopt/3, add/3, await_sent/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(LOOK_MS, 250).
-define(LOOKS, 4). % A node has stalled if so many in a row find the same progress.
-define(UNREACHABLE_MS, 60_000). % For so long, no caller waits while a lost node is dialled again.

-type path() :: remora_cast_route:path().
-type wait() :: sent | sent_or_stalled.

-record(state, {
    path :: path(),
    status = reading :: reading | stalled,
    is_monitored = false :: boolean(),
    was_lost = false :: boolean(),
    queue = remora_cast_queue:new() :: remora_cast_queue:queue(),
    %% Each caller has at most one sender. A round trip counts as one of this process.
    senders = #{} :: #{Caller :: pid() => remora_proxy:request()},
    adopted = 0 :: non_neg_integer(), % Since the last round trip began.
    waiting = #{} :: #{Caller :: pid() => [{wait(), gen_server:from()}]},
    %% The latest readings, as long as they are the same.
    progress = [] :: [term()],
    is_looking = false :: boolean()
}).

%% @doc Whether a cast of the caller must be added, instead of being sent at once.
-spec is_in_the_way(path()) -> boolean().
is_in_the_way(Path) -> call(Path, is_in_the_way, infinity) =:= true.

%% @doc Takes over a process that has begun to send a cast of the caller.
-spec adopt(path(), Sender :: pid(), remora_time:deadline()) -> ok.
adopt(Path, Sender, Deadline) -> request(Path, {adopt, Sender}, Deadline).

%% @doc It waits while the queue is full.
-spec add(path(), remora_cast_route:cast(), remora_time:deadline()) -> ok | {error, timeout}.
add(Path, {Module, Function, Args, Leader, Token}, Deadline) ->
    request(Path, {add, {Module, Function, term_to_binary(Args), Leader, Token}}, Deadline).

request(Path, Request, Deadline) ->
    case call(Path, Request, infinity) of
        stalled ->
            ok;
        reading ->
            _ = call(Path, {await, sent_or_stalled, self()}, remora_time:left(Deadline)),
            ok;
        full ->
            remora_door:again(Deadline, fun() -> request(Path, Request, Deadline) end);
        none ->
            _ = start(Path),
            request(Path, Request, Deadline)
    end.

%% @doc Returns when the backlog has no cast of that caller.
-spec await_sent(path(), Caller :: pid(), remora_time:deadline()) -> ok | {error, timeout}.
await_sent(Path, Caller, Deadline) ->
    Await = fun() -> call(Path, {await, sent, Caller}, remora_time:left(Deadline)) end,
    case remora_trace:keep_token(Await) of
        timeout -> {error, timeout};
        _ -> ok
    end.

call(Path, Request, Timeout) ->
    case whereis(persistent_term:get({?MODULE, Path}, undefined)) of
        undefined ->
            none;
        Backlog ->
            try gen_server:call(Backlog, Request, Timeout)
            catch
                exit:{timeout, {gen_server, call, _}} -> timeout;
                exit:{_, {gen_server, call, _}} -> none
            end
    end.

%% Each cast looks for a backlog, and only a node whose connection has been full costs an atom.
start({Route, Node} = Path) ->
    Name = list_to_atom(lists:sublist(lists:concat([remora_casts_by_, Route, "_to_", Node]), 255)),
    ok = persistent_term:put({?MODULE, Path}, Name),
    gen_server:start({local, Name}, ?MODULE, Path, []).

%% Casts through the companion must leave before it stops. A supervisor may be stopping the child
%% that casts, so another process waits for it.
-spec init(path()) -> {ok, #state{}, timeout()}.
init({Route, _Node} = Path) ->
    Backlog = self(),
    ok = remora_linger:leave_application(Backlog),
    Supervisors = case Route of
                      this_vm -> [kernel_sup];
                      companion -> [kernel_sup, remora_sup]
                  end,
    Flush = fun(Deadline) -> flush(Path, Backlog, Deadline) end,
    _ = [spawn(remora_linger, add, [Supervisor, Backlog, Flush]) || Supervisor <- Supervisors],
    {ok, #state{path = Path}, ?UNREACHABLE_MS}.

flush(Path, Backlog, Deadline) ->
    case await_sent(Path, Backlog, Deadline) of
        ok -> ok;
        {error, timeout} -> call(Path, report, infinity)
    end.

-spec handle_call(term(), gen_server:from(), #state{}) ->
    {reply, term(), #state{}, timeout()} | {noreply, #state{}, timeout()}.
handle_call(is_in_the_way, {Caller, _}, #state{status = Status, queue = Queue} = State) ->
    IsClear = Status =:= reading andalso remora_cast_queue:is_empty(Queue),
    reply(not IsClear orelse has_casts_of(Caller, State), State);
handle_call({adopt, Sender}, {Caller, _}, #state{status = Status, adopted = Count} = State) ->
    reply(Status, watch_sender(Caller, Sender, State#state{adopted = Count + 1}));
handle_call({add, Cast}, {Caller, _}, #state{status = Status, queue = Queue} = State) ->
    case remora_cast_queue:is_full(Queue) of
        true ->
            reply(full, State);
        false ->
            Longer = remora_cast_queue:add(Caller, Cast, erlang:external_size(Cast), Queue),
            reply(Status, send_next(State#state{queue = Longer}))
    end;
handle_call({await, Wait, Caller}, {Pid, _} = From, #state{waiting = Waiting} = State) ->
    %% Those that have timed out would pile up.
    Earlier = [Each || {_, {Other, _}} = Each <- maps:get(Caller, Waiting, []),
                       Other =/= Pid, is_process_alive(Other)],
    noreply(release([Caller], State#state{waiting = Waiting#{Caller => [{Wait, From} | Earlier]}}));
handle_call(report, _From, State) ->
    reply(report("remora stopped before the node confirmed them", State), State).

-spec handle_cast(term(), #state{}) -> {noreply, #state{}, timeout()}.
handle_cast(_Other, State) -> noreply(State).

-spec handle_info(term(), #state{}) -> {noreply, #state{}, timeout()} | {stop, normal, #state{}}.
handle_info({{sent, Caller}, Monitor, process, Sender, Reason}, #state{senders = Senders} = State)
  when map_get(Caller, Senders) =:= {Sender, Monitor} ->
    Next = send_next(sent(Caller, Reason, State#state{senders = maps:remove(Caller, Senders)})),
    noreply(release([Caller], Next));
handle_info({nodedown, _Node}, State) ->
    noreply(lose(State#state{is_monitored = false}));
handle_info(look, #state{senders = Senders} = State) when map_size(Senders) > 0 ->
    noreply(look(State));
handle_info(look, State) ->
    noreply(State#state{is_looking = false, progress = []});
handle_info(timeout, #state{senders = Senders} = State) when map_size(Senders) =:= 0 ->
    {stop, normal, State};
handle_info(_Other, State) ->
    noreply(State).

reply(Reply, State) -> {reply, Reply, State, lifetime(State)}.

noreply(State) -> {noreply, State, lifetime(State)}.

lifetime(#state{senders = Senders}) when map_size(Senders) > 0 -> infinity;
lifetime(#state{was_lost = true}) -> ?UNREACHABLE_MS;
lifetime(#state{}) -> 0.

%% ---- Sending ------------------------------------------------------------------------------------

send_next(#state{senders = Senders} = State) when map_size(Senders) > 0 ->
    State;
send_next(#state{path = Path, queue = Queue, adopted = Adopted} = State) ->
    case remora_cast_queue:next(erlang:monotonic_time(millisecond), Queue) of
        {Caller, Cast, Rest} ->
            Sender = spawn(remora_cast_route, send, [Path, Cast]),
            watch_sender(Caller, Sender, State#state{queue = Rest});
        idle when Adopted =:= 0 ->
            State;
        _Unconfirmed ->
            Sender = spawn(erlang, apply, [fun round_trip/1, [Path]]),
            watch_sender(self(), Sender, State#state{adopted = 0})
    end.

-spec round_trip(path()) -> no_return().
round_trip(Path) -> exit(remora_cast_route:round_trip(Path)).

watch_sender(Caller, Sender, #state{senders = Senders} = State) ->
    Monitor = monitor(process, Sender, [{tag, {sent, Caller}}]),
    Next = watch_node(State#state{senders = Senders#{Caller => {Sender, Monitor}}}),
    case Next of
        #state{is_looking = true} -> Next;
        #state{is_looking = false} -> look(Next)
    end.

watch_node(#state{path = {this_vm, Node}, is_monitored = false} = State) when node() =/= nonode@nohost ->
    State#state{is_monitored = monitor_node(Node, true)};
watch_node(State) ->
    State.

sent(Backlog, noconnection, State) when Backlog =:= self() ->
    lose(State);
sent(Backlog, _Reason, #state{queue = Queue} = State) when Backlog =:= self() ->
    Confirmed = remora_cast_queue:confirm(erlang:monotonic_time(millisecond), Queue),
    State#state{queue = Confirmed, status = reading, was_lost = false, progress = []};
sent(_Caller, _Reason, State) ->
    State.

look(#state{path = Path, progress = Before} = State) ->
    Now = remora_cast_route:progress(Path, ?LOOK_MS),
    _ = erlang:send_after(?LOOK_MS, self(), look),
    Same = [Now | [Earlier || Earlier <- Before, Earlier =:= Now]],
    Next = State#state{progress = lists:sublist(Same, ?LOOKS), is_looking = true},
    case length(Same) of
        ?LOOKS -> release_all(Next#state{status = stalled});
        1 when Before =/= [], not State#state.was_lost -> Next#state{status = reading};
        _ -> Next
    end.

%% Each failed dial would repeat the warning.
lose(#state{senders = Senders, was_lost = WasLost} = State) ->
    case WasLost of
        true -> ok;
        false -> report("there is no connection to the node", State)
    end,
    lists:foreach(fun remora_proxy:cancel/1, maps:values(Senders)),
    release_all(State#state{queue = remora_cast_queue:new(), senders = #{}, adopted = 0,
                            status = stalled, was_lost = true}).

report(Why, #state{path = {_, Node}, queue = Queue, adopted = Adopted}) ->
    case remora_cast_queue:unconfirmed(Queue) + Adopted of
        0 -> ok;
        Count -> remora_log:own(warning, "~b RPC cast(s) to ~ts may be lost: ~ts", [Count, Node, Why])
    end.

%% ---- Waiting ------------------------------------------------------------------------------------

release_all(#state{waiting = Waiting} = State) -> release(maps:keys(Waiting), State).

release(Callers, State) -> lists:foldl(fun release_caller/2, State, Callers).

release_caller(Caller, #state{waiting = Waiting, status = Status} = State) ->
    IsSent = not has_casts_of(Caller, State),
    IsOver = fun({Wait, _From}) -> IsSent orelse {Wait, Status} =:= {sent_or_stalled, stalled} end,
    {Over, Others} = lists:partition(IsOver, maps:get(Caller, Waiting, [])),
    lists:foreach(fun({_, From}) -> gen_server:reply(From, ok) end, Over),
    case Others of
        [] -> State#state{waiting = maps:remove(Caller, Waiting)};
        _ -> State#state{waiting = Waiting#{Caller := Others}}
    end.

%% The last thing that this process sends is a round trip, so it stands for all callers.
has_casts_of(Backlog, #state{senders = Senders}) when Backlog =:= self() ->
    map_size(Senders) > 0;
has_casts_of(Caller, #state{senders = Senders, queue = Queue}) ->
    is_map_key(Caller, Senders) orelse remora_cast_queue:has_casts_of(Caller, Queue).
