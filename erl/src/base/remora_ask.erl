%%% @doc One question to many processes, and who answered in time.
%%%
%%% Processes of their own ask, watch and collect, so the caller's mailbox is not looked through for each answer, and all is
%%% gone when the time is over: monitors, and answers that come later. At most 10,000 of a node are asked at a time, the others
%%% as these answer. There is one for each node: a connection that takes no more holds up whoever would watch a process there.
%%% @private
-module(remora_ask).

-export([all/3, as_server/1, ended/2, run/4]).

-export_type([question/0, answer/0]).

%% A process can be asked more than once, each time under another label.
-type target() :: pid() | {pid(), Label :: term()}.
%% The message for one process, whose answer is to be sent to Ref; and which answer a message is.
-type question() :: {fun((target(), Ref :: reference()) -> {ok, Message :: term()} | {error, Why :: term()}),
                     fun((Message :: term()) -> {reference(), Answer :: term()} | no)}.
%% As those of remora_messaging:call/3. exit: what the process ended with before it answered; noproc: it had ended before.
-type answer() :: {ok, term()} | {error, timeout | noproc | {nodedown, node()} | {exit, Reason :: term()} | Why :: term()}.

-define(AT_ONCE, 10_000).
-define(FULL_PAUSE_MS, 5).
-define(LATE_MS, 50).
-define(LATE_LOOKS, 10).

-record(round, {
    question :: question(),
    caller :: reference(), % its monitor
    deadline :: remora_time:deadline(),
    later :: [target()],   % who is not yet asked
    asked = #{} :: #{reference() => target()},
    answers = #{} :: #{target() => answer()}
}).

-dialyzer({no_improper_lists, as_server/1}). % the tag of a caller whose answer goes to an alias (gen.erl)

%% @doc That of a `gen_server:call'.
-spec as_server(Request :: term()) -> question().
as_server(Request) ->
    {fun(_Pid, Ref) -> {ok, {'$gen_call', {self(), [alias | Ref]}, Request}} end,
     fun({[alias | Ref], Answer}) -> {Ref, Answer};
        (_) -> no
     end}.

%% @doc In the order of the processes, each of which is there once. The question may be made for those of a node: what it has is
%% copied for each node.
-spec all([target()], question() | fun(([target()]) -> question()), timeout()) -> [{target(), answer()}].
all([], _Question, _Timeout) -> [];
all(Pids, Question, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    Answers = remora_replies:with_tag(fun(Tag) -> ask_nodes(Tag, Pids, Question, Deadline) end),
    [{Pid, maps:get(Pid, Answers, {error, timeout})} || Pid <- Pids].

ask_nodes(Tag, Pids, Question, Deadline) ->
    Start = fun(There) ->
                    Args = [self(), There, question(Question, There), Deadline],
                    remora_replies:spawn_monitor(Tag, ?MODULE, run, Args)
            end,
    Askers = lists:map(Start, maps:values(maps:groups_from_list(fun(Target) -> node(pid(Target)) end, Pids))),
    gathered(Tag, Askers, Deadline, ?LATE_LOOKS, #{}).

pid({Pid, _Label}) -> Pid;
pid(Pid) -> Pid.

question(Make, Pids) when is_function(Make) -> Make(Pids);
question(Question, _) -> Question.

%% They end by themselves when the time is over, unless they are held up. A VM that stood still meanwhile takes one look at most:
%% in the others they run, and tell what they have.
gathered(_Tag, [], _Deadline, _Looks, Answers) -> Answers;
gathered(Tag, [{Asker, Monitor} | Others] = Askers, Deadline, Looks, Answers) ->
    case remora_replies:await(Tag, Monitor, late(Deadline, Looks)) of
        {down, {?MODULE, More}} -> gathered(Tag, Others, Deadline, Looks, maps:merge(Answers, More));
        {down, Reason} -> % what the caller gave could not make a message
            lists:foreach(fun remora_proxy:cancel/1, Others),
            exit(Reason);
        timeout ->
            case Looks =:= 0 orelse process_info(Asker, status) =:= {status, suspended} of % Its connection is full.
                true ->
                    ok = remora_proxy:cancel({Asker, Monitor}),
                    gathered(Tag, Others, Deadline, Looks, Answers);
                false -> gathered(Tag, Askers, Deadline, Looks - 1, Answers)
            end
    end.

late(infinity, _) -> infinity;
late(_, 0) -> 0;
late(Deadline, _) -> max(?LATE_MS, remora_time:left(Deadline + ?LATE_MS)).

%% @private
-spec run(pid(), [target()], question(), remora_time:deadline()) -> no_return().
run(Caller, Pids, Question, Deadline) ->
    Round = #round{question = Question, caller = monitor(process, Caller), deadline = Deadline, later = Pids},
    exit({?MODULE, collect(ask(Round))}).

ask(#round{later = [Target | Targets], asked = Asked, answers = Answers} = Round) when map_size(Asked) < ?AT_ONCE ->
    Ref = monitor(process, pid(Target), [{alias, reply_demonitor}]),
    case send(Target, Ref, Round) of
        ok -> ask(Round#round{later = Targets, asked = Asked#{Ref => Target}});
        nosuspend ->
            true = demonitor(Ref, [flush]),
            Round;
        {error, _} = Error ->
            true = demonitor(Ref, [flush]),
            ask(Round#round{later = Targets, answers = Answers#{Target => Error}})
    end;
ask(Round) -> Round.

send(Target, Ref, #round{question = {Message, _}}) ->
    case Message(Target, Ref) of
        {ok, Term} -> erlang:send(pid(Target), Term, [nosuspend]);
        {error, _} = Error -> Error
    end.

collect(#round{asked = Asked, later = [], answers = Answers}) when map_size(Asked) =:= 0 -> Answers;
collect(#round{asked = Asked, later = Later, caller = Caller, deadline = Deadline, answers = Answers} = Round) ->
    Left = remora_time:left(Deadline),
    Pause = case Later =/= [] andalso map_size(Asked) < ?AT_ONCE of
                true -> min(?FULL_PAUSE_MS, Left); % a connection is full
                false -> Left
            end,
    receive
        {'DOWN', Caller, process, _, _} -> exit(normal);
        {'DOWN', Ref, process, Pid, Reason} when is_map_key(Ref, Asked) -> answered(Ref, {error, ended(Pid, Reason)}, Round);
        Message ->
            {_, Read} = Round#round.question,
            case Read(Message) of
                {Ref, Answer} when is_map_key(Ref, Asked) -> answered(Ref, {ok, Answer}, Round);
                _ -> collect(Round)
            end
    after Pause ->
        case Left of
            0 -> Answers;
            _ -> collect(ask(Round))
        end
    end.

answered(Ref, Answer, #round{asked = Asked, answers = Answers} = Round) ->
    {Target, Others} = maps:take(Ref, Asked),
    collect(ask(Round#round{asked = Others, answers = Answers#{Target => Answer}})).

-spec ended(pid(), Reason) -> noproc | {nodedown, node()} | {exit, Reason}.
ended(_, noproc) -> noproc;
ended(Pid, noconnection) -> {nodedown, node(Pid)};
ended(_, Reason) -> {exit, Reason}.
