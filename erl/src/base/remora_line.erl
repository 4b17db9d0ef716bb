%%% @doc The connection to the companion as a process of this VM: it lives as long as the connection does. A process
%%% that waits for an answer monitors it.
%%%
%%% A gen_server:call is three signals to another node, of which each is a system call there: monitor, message,
%%% demonitor. With a monitor on a process here, a call is one signal there and one back; and because a message can be
%%% sent without waiting for a full connection (nosuspend), and a monitor to another node cannot, no call waits longer
%%% than its time even where the companion reads nothing any more.
%%%
%%% Where many processes ask at the same time they share messages: they leave their requests here, and what has gathered
%%% goes as one message as soon as the companion has taken the one before. So the more there is to do, the less each
%%% request costs, and nothing waits for a timer. Who asks alone sends the request itself, which saves two switches of
%%% processes:
%%%
%%%   alone/0     may this process ask by itself now? At most one does, and nobody while requests are shared
%%%   ask/4       leaves a request. The answer comes to Ref as from a gen_server, and is
%%%               {error, not_sent} if the connection ends while the request is still here
%%%   send/3      sends one, without waiting for a full connection
%%%
%%% Calls on other nodes are not answered as soon as they are taken, but mostly soon after. So the next message waits for
%%% their answers, which wake those who ask next: one message for many again. It waits a millisecond at most, and where that
%%% was in vain, it does not wait for a while.
%%%
%%% Nothing is kept here of what was asked: the companion returns each Ref with its answer, and an answer for which nobody
%%% waits any more goes nowhere.
%%% @private
-module(remora_line).

-export([start_link/1, stop/1, init/2]).
-export([alone/0, not_alone/1, ask/4, send/3, send_anyway/3, address/1]).

-define(CALLS_MAX, 4_096).          % requests of one message: with SHARED_BYTES of remora_door a third of what is taken
-define(TAKEN_MS, 1_000).           % without an answer so long, it does not wait for one any more
-define(FULL_PAUSE_MS, 5).          % the connection takes no more just now
-define(ALONE_MS, 1_000).           % so long one process may keep others from asking alone
-define(SINGLES, 64).               % so many messages with one request each: nobody shares any more
-define(PATIENCE_MS, 1).            % for answers that may come soon
-define(IN_VAIN, 64).               % so many messages do not wait for them after one that did in vain

-record(line, {
    node :: node(),
    gathered = [] :: [{reference(), remora_time:deadline(), Request :: term()}], % the last one first
    count = 0 :: non_neg_integer(),
    %% Until the companion has taken the last message, until it answers, until the connection has room.
    waits = no :: no | taken | answers | room,
    patience = 0 :: integer(), % below 0 it has none
    round = 0 :: non_neg_integer(),
    timers = [] :: [taken | answers], % for which of these waits one runs
    singles = 0 :: integer(), % below 0 while requests are shared: so many messages with one each, and they are not
    forget_at = ?CALLS_MAX :: pos_integer()
}).

%% @doc To a node that is connected. Where it is so no more by now, it ends at once.
-spec start_link(node()) -> {ok, pid()}.
start_link(Node) -> proc_lib:start_link(?MODULE, init, [self(), Node]).

%% @doc For the process that started it: also takes its exit out of the mailbox.
-spec stop(pid()) -> ok.
stop(Line) ->
    true = unlink(Line),
    true = exit(Line, kill),
    receive {'EXIT', Line, _} -> ok
    after 0 -> ok
    end.

%% ---- who asks -----------------------------------------------------------------------------------------------------

%% @doc Who is answered a number gives it back when it has its own answer. One that is killed before is forgotten after
%% a second.
-spec alone() -> pos_integer() | no.
alone() ->
    Now = erlang:system_time(millisecond),
    case remora_state:shared() of
        true -> no;
        false ->
            case remora_state:take_turn(Now, ?ALONE_MS) of
                true -> Now;
                false -> no
            end
    end.

-spec not_alone(pos_integer()) -> ok.
not_alone(Turn) -> remora_state:give_back_turn(Turn).

-spec ask(Line :: pid(), reference(), remora_time:deadline(), Request :: term()) -> ok.
ask(Line, Ref, Deadline, Request) ->
    Line ! {ask, Ref, Deadline, Request},
    ok.

%% @doc As a gen_server:call, to the door of a companion.
-spec send(node(), From :: {pid(), Tag :: term()}, Request :: term()) -> ok | nosuspend | noconnect.
send(Node, From, Request) -> erlang:send(address(Node), {'$gen_call', From, Request}, [noconnect, nosuspend]).

%% @doc As send/3, for a small request that must not wait for room. A signal is buffered before its
%% sender is suspended, so a process of its own sends it if the connection is full.
-spec send_anyway(node(), From :: {pid(), Tag :: term()}, Request :: term()) -> ok | noconnect.
send_anyway(Node, From, Request) ->
    case send(Node, From, Request) of
        nosuspend ->
            Arguments = [address(Node), {'$gen_call', From, Request}, [noconnect]],
            _ = spawn_opt(erlang, send, Arguments, [{priority, high}]),
            ok;
        Result -> Result
    end.

%% @doc remora_standalone is in this VM, which may get a node name later. A send to a local name that is not registered
%% would raise an error.
-spec address(node()) -> {remora, node()}.
address(nonode@nohost) -> {remora, node()};
address(Node) -> {remora, Node}.

%% ---- the process --------------------------------------------------------------------------------------------------

%% @private
-spec init(pid(), node()) -> no_return().
init(Parent, Node) ->
    Node =:= nonode@nohost orelse erlang:monitor_node(Node, true),
    remora_state:set_shared(false),
    proc_lib:init_ack(Parent, {ok, self()}),
    loop(#line{node = Node}).

%% What is there is gathered before any of it is sent.
loop(Line) ->
    receive Message -> loop(handle(Message, Line))
    after 0 ->
        Next = send(Line),
        receive Message -> loop(handle(Message, Next)) end
    end.

handle({ask, Ref, Deadline, Request}, #line{gathered = Gathered, count = Count, forget_at = ForgetAt} = Line) ->
    forget(Line#line{gathered = [{Ref, Deadline, Request} | Gathered], count = Count + 1}, ForgetAt);
handle({calls, []}, #line{waits = taken, patience = Patience} = Line) when Patience < 0 ->
    Line#line{waits = no, patience = Patience + 1};
handle({calls, []}, #line{waits = taken} = Line) -> limit_wait(Line#line{waits = answers});
handle({over, Wait, Round}, #line{timers = Timers} = Line) -> over(Wait, Round, Line#line{timers = lists:delete(Wait, Timers)});
handle({calls, {error, _}}, #line{waits = taken} = Line) -> Line#line{waits = no};
handle({calls, Answers}, Line) when is_list(Answers) ->
    lists:foreach(fun({Ref, Answer}) -> Ref ! {[alias | Ref], Answer} end, Answers),
    case Line#line.waits of
        room -> Line;
        _ -> Line#line{waits = no}
    end;
handle(room, #line{waits = room} = Line) -> Line#line{waits = no};
handle({nodedown, Node}, #line{node = Node, gathered = Gathered}) ->
    remora_state:lost(),
    hand_back(Gathered),
    exit({shutdown, nodedown});
handle(_Other, Line) -> Line.

-dialyzer({no_improper_lists, hand_back/1}).
hand_back([{Ref, _Deadline, _Request} | Gathered]) ->
    Ref ! {[alias | Ref], {error, not_sent}},
    hand_back(Gathered);
hand_back([]) ->
    receive {ask, Ref, Deadline, Request} -> hand_back([{Ref, Deadline, Request}])
    after 0 -> ok
    end.

%% A message may be lost (one that is larger than the companion takes), and answers may take long. One timer serves all
%% messages of its time: it begins anew where the wait is another one by then.
limit_wait(#line{waits = Wait, round = Round, timers = Timers} = Line) ->
    case lists:member(Wait, Timers) of
        true -> Line;
        false ->
            _ = erlang:send_after(longest(Wait), self(), {over, Wait, Round}),
            Line#line{timers = [Wait | Timers]}
    end.

longest(taken) -> ?TAKEN_MS;
longest(answers) -> ?PATIENCE_MS.

over(taken, Round, #line{waits = taken, round = Round} = Line) -> Line#line{waits = no};
over(answers, Round, #line{waits = answers, round = Round} = Line) -> Line#line{waits = no, patience = -?IN_VAIN};
over(Wait, _Earlier, #line{waits = Wait} = Line) -> limit_wait(Line);
over(_Wait, _Earlier, Line) -> Line.

%% While the companion takes nothing, callers give up and ask again: of each only what it still waits for is kept.
forget(#line{count = Count} = Line, ForgetAt) when Count < ForgetAt -> Line;
forget(#line{gathered = Gathered} = Line, _ForgetAt) ->
    Now = erlang:monotonic_time(millisecond),
    Waiting = [Asked || {_, Deadline, _} = Asked <- Gathered, Deadline > Now],
    Count = length(Waiting),
    Line#line{gathered = Waiting, count = Count, forget_at = max(?CALLS_MAX, 2 * Count)}.

send(#line{count = 0} = Line) -> Line;
send(#line{waits = no, node = Node, gathered = Gathered, count = Count, round = Round} = Line) ->
    {Later, Calls} = oldest(Gathered, Count),
    %% Answered {calls, [{Ref, Answer}]} at once, and again with what is ready later.
    case send(Node, {self(), calls}, {calls, Calls}) of
        ok -> share(length(Calls), limit_wait(Line#line{gathered = Later, count = max(0, Count - ?CALLS_MAX), waits = taken,
                                                        round = Round + 1}));
        nosuspend ->
            _ = erlang:send_after(?FULL_PAUSE_MS, self(), room),
            Line#line{waits = room};
        noconnect -> Line#line{waits = taken} % its end follows
    end;
send(Line) -> Line.

%% The calls of one message, in their order, without those for which nobody waits any more.
oldest(Gathered, Count) ->
    {Later, Now} = lists:split(max(0, Count - ?CALLS_MAX), Gathered),
    Time = erlang:monotonic_time(millisecond),
    {Later, lists:foldl(fun({Ref, Deadline, Request}, Calls) when Deadline > Time -> [{Ref, Request} | Calls];
                           (_, Calls) -> Calls
                        end, [], Now)}.

%% Whether callers find each other here.
share(Count, #line{singles = Singles} = Line) when Count > 1 ->
    Singles >= 0 andalso remora_state:set_shared(true),
    Line#line{singles = -?SINGLES};
share(_One, #line{singles = Singles} = Line) ->
    Singles =:= -1 andalso remora_state:set_shared(false),
    Line#line{singles = min(0, Singles + 1)}.
