%%% @doc Decides whether this VM has the cluster's names, and which of its processes give way. It is
%%% pure: remora_join_server feeds it, and remora_join_queries answers its questions.
%%%
%%% A name in use that is granted again can cost its running holder its life at the next join. So:
%%%
%%% <ul>
%%% <li>The first registrations wait for discovery's first round, except for its silent hosts, and
%%% for the joins with the connected nodes. A node may hang, so that wait is short. It goes on only
%%% for a name that such a node is seen to have.</li>
%%% <li>A late network looks like hosts that are off, so a VM is <em>early</em> until it has joined
%%% one that is not. Before each join of a member, it compares its names with the stranger, and the
%%% later holder gives way. A cluster of only early VMs settles after a minute.</li>
%%% <li>A VM that has hung until it was dropped gives way to the holder that served meanwhile.</li>
%%% </ul>
%%% @private
-module(remora_join_core).

-export([new/2, handle/3]).

-export_type([state/0, event/0, effect/0, question/0, own_name/0, doubts/0, conflict/0, rank/0]).

-type ms() :: integer().
-type from() :: term().
-type own_name() :: {Name :: term(), pid(), Resolver :: atom()}.
%% The names that this VM had when it hung, and the members that it lost while it was early.
-type doubts() :: #{own_name() | {lost, node()} => Until :: ms()}.
%% An early VM counts from its first grant, and any other from its start, by the system's time. Both
%% VMs compare the same two numbers, so they agree even if their clocks do not.
-type rank() :: {since | started, ms()} | clockless | silent.
-type conflict() :: #{own := own_name(), holder := pid(), ours := rank(), theirs := rank(),
                      copies := [node()]}.
-type comparison() :: #{node := node(), relay := node() | none, members := [node()],
                        is_early := boolean(), doubts := doubts()}.
-type question() :: dials | joins | {peers, MayHaveOutsiders :: boolean()}
                  | {is_taken, from(), Names :: [term()], Timeout :: ms()}
                  | {standing, node()}
                  | {conflicts, join | {loss, Until :: ms()}, comparison()}.
-type event() :: {await_hosts, from()}
               | {await_names, from(), Names :: [term()], Deadline :: ms() | infinity}
               | {companion_started, Connected :: [node()]}
               | {nodeup, node(), SeesJoins :: boolean()}
               | report_failed
               | granted
               | {view, Joined :: [node()], Companion :: node()}
               | {lost, Members :: [node()], HasDiscovery :: boolean()}
               | {hung, Lost :: [node()], [own_name()]}
               | {may_join, from(), Stranger :: node(), JoiningMember :: node()}
               | {answer, question(), term()}
               | {timer, term()}.
-type effect() :: {reply, from(), term()}
                | {ask, question(), AfterMs :: ms()}
                | {timer, term(), AfterMs :: ms()}
                | {report, Waiting :: [node()], IsJoining :: boolean() | joined}
                | {give_up, conflict(), early | hung}
                | {publish, complete | settled | {doubts, doubts()}}.

-define(SILENT_MS, 350).    % cnode/io/silence.cpp has the same limit for the companion's dials.
-define(DIALS_MS, 20).
-define(PATIENCE_MS, 2_500).
-define(LIMIT_MS, 30_000).  % Nothing here waits longer for a node.
-define(PEERS_MS, 10).
-define(BEGIN_MS, 200).     % The nodes of a global group join after an exchange of their own.
-define(ASK_MS, 500).
-define(JOINS_MS, 100).
-define(EARLY_MS, 60_000).
-define(BOOT_MS, 5_000).    % A VM that has run longer without remora is no newcomer.
-define(FORGET_MS, 10_000). % OTP tries a join again well within this time.
-define(HUNG_MS, 3_000).
-define(RETRY_MS, 100).
-define(HOLD_MS, 1_000).    % The name server waits this long for a comparison.

-record(state, {
    %% One question of each of these kinds is open.
    polls = [] :: [dials | peers | joins],
    host_waiters = [] :: [from()],
    unanswered = #{} :: #{Socket :: term() => Since :: ms()},
    names = unasked :: unasked | {awaited_since, ms()} | complete,
    name_waiters = #{} :: #{from() => patient | name_is_taken},
    %% These are connected, and have not been seen to join.
    unjoined = #{} :: #{node() => BeginsBy :: ms()},
    %% A VM that has the names of a cluster stays `joined', also when its companion restarts.
    first_joins = unreported :: unreported | unknown | open | joined,
    members = [] :: [node()],
    phase :: alone | {among_early, Until :: ms()} | settled,
    has_granted = false :: boolean(),
    doubts :: doubts(),
    %% A stranger is `compared' if its answer came too late for the join that waited for it.
    strangers = #{} :: #{node() => {{asking, from() | none} | {silent | compared, At :: ms()},
                                    FirstAsked :: ms()}},
    given_up = #{} :: #{own_name() => []}
}).
-opaque state() :: #state{}.

%% @doc The arguments are what an earlier state has published.
-spec new(IsSettled :: boolean(), doubts()) -> {state(), [effect()]}.
new(IsSettled, Doubts) ->
    Phase = case IsSettled of true -> settled; false -> alone end,
    {#state{phase = Phase, doubts = Doubts}, [{timer, doubts, 0} || map_size(Doubts) > 0]}.

-spec handle(event(), Now :: ms(), state()) -> {state(), [effect()]}.
handle({answer, Question, Answer}, Now, #state{polls = Polls} = State) ->
    answer(Question, Answer, Now, State#state{polls = lists:delete(kind(Question), Polls)});
handle({timer, Timer}, Now, State) ->
    timer(Timer, Now, State);
handle({await_hosts, From}, _Now, #state{host_waiters = Waiters} = State) ->
    poll(dials, ?DIALS_MS, State#state{host_waiters = [From | Waiters]}, []);
handle({await_names, From, _Names, _Deadline}, _Now, #state{names = complete} = State) ->
    {State, [{reply, From, ok}]};
handle({await_names, _, _, _} = Event, Now, #state{names = unasked} = State) ->
    {Next, Effects} = handle(Event, Now, State#state{names = {awaited_since, Now}}),
    {Next, [{timer, names, ?LIMIT_MS} | Effects]};
handle({await_names, From, Names, Deadline}, Now, #state{names = {_, Since}} = State) ->
    %% The write needs half of the caller's time.
    Half = (min(Deadline, Now + ?LIMIT_MS) - Now) div 2,
    Patience = max(0, min(Since + ?PATIENCE_MS - Now, Half)),
    Question = {is_taken, From, Names, max(0, min(?ASK_MS, Half div 2))},
    Waiters = maps:put(From, patient, State#state.name_waiters),
    poll_peers(0, Now, State#state{name_waiters = Waiters}, [{timer, Question, Patience}]);
handle({companion_started, _} = Event, Now, #state{first_joins = unreported} = State) ->
    handle(Event, Now, State#state{first_joins = unknown});
handle({companion_started, Connected}, Now, State) ->
    poll(joins, 0, State#state{unjoined = maps:from_keys(Connected, Now + ?LIMIT_MS)}, []);
handle({nodeup, _Node, _SeesJoins}, _Now, #state{first_joins = unreported} = State) ->
    {State, []};
handle({nodeup, Node, SeesJoins}, Now, #state{unjoined = Unjoined} = State) ->
    %% After the first joins, this report would only hide those that still wait.
    Reports = [{report, [], SeesJoins} || State#state.first_joins =/= joined],
    poll(joins, ?JOINS_MS, State#state{unjoined = Unjoined#{Node => Now + ?LIMIT_MS}}, Reports);
handle(report_failed, _Now, State) ->
    poll(joins, ?JOINS_MS, State, []);
handle(granted, _Now, #state{members = Members} = State) ->
    Next = State#state{has_granted = true},
    {Next, ask_if_settled(Members, Next)};
handle({view, Joined, Companion}, Now, #state{members = Before, phase = Phase} = State) ->
    Next = State#state{members = Joined, strangers = maps:without(Joined, State#state.strangers)},
    Asks = ask_if_settled(Joined -- [Companion | Before], Next),
    case {Phase, Joined -- [Companion]} of
        {alone, [_ | _]} ->
            {Next#state{phase = {among_early, Now + ?EARLY_MS}},
             [{timer, early, ?EARLY_MS} | Asks]};
        _ ->
            {Next, Asks}
    end;
%% A lost member may have hung, and then gives way only to a VM that is not early. So this VM
%% settles, but for the rest of its minute it still gives way to the holders on all other nodes.
handle({lost, Members, HasDiscovery}, Now, State) ->
    Ends = [Until || HasDiscovery, Until <- early_until(State)],
    Lost = maps:from_list([{{lost, Node}, Until} || Until <- Ends, Node <- Members]),
    {Doubting, Doubted} = doubt(Lost, Now, State),
    {Next, Settled} = settle(Doubting),
    {Next, Doubted ++ Settled};
handle({hung, Lost, OwnNames}, Now, State) ->
    Until = Now + ?HUNG_MS,
    {Next, Doubted} = doubt(maps:from_keys(OwnNames, Until), Now, State),
    Asks = [compare({loss, Until}, Node, none, ?RETRY_MS, Next) || OwnNames =/= [], Node <- Lost],
    {Next, Doubted ++ Asks};
handle({may_join, From, Node, Member}, Now, #state{strangers = Strangers} = State) ->
    case maps:get(Node, Strangers, {{silent, Now}, Now}) of
        {{Status, _}, Since} when Status =:= compared; Now - Since >= ?LIMIT_MS ->
            {State, [{reply, From, true}]};
        {{asking, _}, _Since} ->
            {State, [{reply, From, false}]};
        {{silent, _}, Since} ->
            {State#state{strangers = Strangers#{Node => {{asking, From}, Since}}},
             [compare(join, Node, Member, 0, State), {timer, {hold, From, Node}, ?HOLD_MS}]}
    end.

timer({is_taken, From, _, _} = Question, _Now, #state{name_waiters = Waiters} = State) ->
    {State, [{ask, Question, 0} || is_map_key(From, Waiters)]};
timer(names, _Now, State) ->
    complete(State);
timer(early, _Now, State) ->
    settle(State);
timer(doubts, Now, #state{doubts = Before} = State) ->
    publish_doubts(maps:filter(fun(_, Until) -> Until > Now end, Before), Now, State);
timer({hold, From, Node}, _Now, #state{strangers = Strangers} = State) ->
    case Strangers of
        #{Node := {{asking, From}, Since}} ->
            {State#state{strangers = Strangers#{Node := {{asking, none}, Since}}},
             [{reply, From, false}]};
        #{} ->
            {State, []}
    end;
timer({told, OwnNames}, _Now, #state{given_up = GivenUp} = State) ->
    {State#state{given_up = maps:without(OwnNames, GivenUp)}, []};
timer({forget, Node, Entry}, _Now, #state{strangers = Strangers} = State) ->
    case Strangers of
        #{Node := Entry} -> {State#state{strangers = maps:remove(Node, Strangers)}, []};
        #{} -> {State, []}
    end.

%% A host is silent if it has not answered a TCP connection request. The companion leaves its own
%% silent hosts out of the count.
answer(dials, {Count, Sockets}, Now, #state{unanswered = Before} = State) ->
    Unanswered = maps:from_list([{Socket, maps:get(Socket, Before, Now)} || Socket <- Sockets]),
    case length([Since || Since <- maps:values(Unanswered), Now - Since >= ?SILENT_MS]) of
        Count -> answer_host_waiters(ok, State);
        _ -> poll(dials, ?DIALS_MS, State#state{unanswered = Unanswered}, [])
    end;
answer(dials, unknown, _Now, State) ->
    answer_host_waiters(unknown, State);
answer({peers, _}, {round_is_over, []}, _Now, State) ->
    complete(State);
answer({peers, _}, {_Round, Awaited}, Now, #state{name_waiters = Waiters} = State) ->
    Free = [From || Awaited =:= [], {From, name_is_taken} <- maps:to_list(Waiters)],
    Next = State#state{name_waiters = maps:without(Free, Waiters)},
    poll_peers(?PEERS_MS, Now, Next, [{reply, From, ok} || From <- Free]);
answer({is_taken, From, _, _}, IsTaken, _Now, #state{name_waiters = Waiters} = State) ->
    case {is_map_key(From, Waiters), IsTaken} of
        {true, true} ->
            {State#state{name_waiters = Waiters#{From := name_is_taken}}, []};
        {true, false} ->
            {State#state{name_waiters = maps:remove(From, Waiters)}, [{reply, From, ok}]};
        {false, _} ->
            {State, []}
    end;
answer(joins, Joins, Now, State) ->
    report_joins(Joins, Now, State);
answer({standing, _Node}, Standing, _Now, State) ->
    case Standing of
        settled -> settle(State);
        {without_remora, UptimeMs} when UptimeMs >= ?BOOT_MS -> settle(State);
        _ -> {State, []}
    end;
answer({conflicts, {loss, Until}, _} = Question, silent, Now, State) ->
    {State, [{ask, Question, ?RETRY_MS} || Now < Until]};
answer({conflicts, join, #{node := Node}}, silent, Now, State) ->
    end_comparison(Node, {silent, Now}, State, []);
answer({conflicts, Cause, #{node := Node} = Comparison}, Conflicts, Now, State) ->
    Verdicts = [{Conflict, verdict(Conflict, Comparison)} || Conflict <- Conflicts],
    {Next, Effects} = give_up(Verdicts, State),
    %% The members may still be passing a deletion on, which must not reach the holder that stays.
    %% So only a later attempt, which finds nothing to give up, may join.
    case {Cause, lists:all(fun({_, Verdict}) -> Verdict =:= keeps end, Verdicts)} of
        {join, true} -> end_comparison(Node, {compared, Now}, Next, Effects);
        {join, false} -> end_comparison(Node, {silent, Now}, Next, Effects);
        {{loss, _}, _} -> {Next, Effects}
    end.

poll(Question, AfterMs, #state{polls = Polls} = State, Effects) ->
    Kind = kind(Question),
    case lists:member(Kind, Polls) of
        true -> {State, Effects};
        false -> {State#state{polls = [Kind | Polls]}, [{ask, Question, AfterMs} | Effects]}
    end.

kind({peers, _}) -> peers;
kind(Question) -> Question.

%% ---- Whether the names are complete -------------------------------------------------------------

answer_host_waiters(Answer, #state{host_waiters = Waiters} = State) ->
    {State#state{host_waiters = [], unanswered = #{}}, [{reply, From, Answer} || From <- Waiters]}.

poll_peers(AfterMs, Now, #state{names = {_, Since}, name_waiters = Waiters} = State, Effects)
  when map_size(Waiters) > 0 ->
    poll({peers, Now - Since >= ?BEGIN_MS}, AfterMs, State, Effects);
poll_peers(_AfterMs, _Now, State, Effects) ->
    {State, Effects}.

complete(#state{name_waiters = Waiters} = State) ->
    {State#state{names = complete, name_waiters = #{}},
     [{publish, complete} | [{reply, From, ok} || From <- maps:keys(Waiters)]]}.

%% The companion cannot see the VM's joins. It expels the dead members that block them, if the user
%% has set that. Until the first have ended, it takes no shards for balance, and a hidden one is not
%% ready. A VM that was joined before this core began has had its first joins.
report_joins(#{connected := Connected, joined := Joined, pending := Pending} = Joins, Now, State) ->
    Before = maps:with(Connected, State#state.unjoined),
    Waiting = [Node || Node <- Pending, is_map_key(Node, Before)],
    FirstJoins = case {State#state.first_joins, map_get(has_members, Joins), Waiting} of
                     {joined, _, _} -> joined;
                     {unknown, true, _} -> joined;
                     {_, true, []} -> joined;
                     _ -> open
                 end,
    %% A node that has not begun its join in time takes no part in `global'.
    IsOpen = fun(Node, BeginsBy) -> lists:member(Node, Waiting) orelse Now < BeginsBy end,
    Unjoined = maps:filter(IsOpen, maps:without(Joined, Before)),
    Next = State#state{unjoined = Unjoined, first_joins = FirstJoins},
    Report = case FirstJoins of
                 joined -> {report, Waiting, joined};
                 open -> {report, Waiting, Waiting =/= []}
             end,
    case map_size(Unjoined) of
        0 -> {Next, [Report]};
        _ -> poll(joins, ?JOINS_MS, Next, [Report])
    end.

%% ---- Who gives way ------------------------------------------------------------------------------

is_early(#state{phase = Phase, has_granted = HasGranted}) -> HasGranted andalso Phase =/= settled.

ask_if_settled(Nodes, State) -> [{ask, {standing, Node}, 0} || is_early(State), Node <- Nodes].

settle(#state{phase = settled} = State) -> {State, []};
settle(State) -> {State#state{phase = settled}, [{publish, settled}]}.

early_until(#state{phase = {among_early, Until}}) -> [Until];
early_until(#state{doubts = Doubts}) -> [Until || {{lost, _}, Until} <- maps:to_list(Doubts)].

doubt(New, _Now, State) when map_size(New) =:= 0 ->
    {State, []};
doubt(New, Now, #state{doubts = Before} = State) ->
    publish_doubts(maps:merge(Before, New), Now, State).

publish_doubts(Doubts, Now, State) ->
    First = lists:sublist(lists:usort(maps:values(Doubts)), 1),
    Timers = [{timer, doubts, max(0, Until - Now)} || Until <- First],
    {State#state{doubts = Doubts}, [{publish, {doubts, Doubts}} | Timers]}.

compare(Cause, Node, Relay, AfterMs, #state{members = Members, doubts = Doubts} = State) ->
    IsEarly = is_early(State) orelse [Lost || {lost, Lost} <- maps:keys(Doubts)] =/= [],
    Comparison = #{node => Node, relay => Relay, members => Members, is_early => IsEarly,
                   doubts => Doubts},
    {ask, {conflicts, Cause, Comparison}, AfterMs}.

%% A comparison in time counts only for its own join, because the stranger's names can change.
end_comparison(Node, Outcome, #state{strangers = Strangers} = State, Effects) ->
    case {maps:get(Node, Strangers, none), Outcome} of
        {{{asking, From}, _}, {compared, _}} when From =/= none ->
            {State#state{strangers = maps:remove(Node, Strangers)},
             Effects ++ [{reply, From, true}]};
        {{{asking, From}, Since}, _} ->
            Entry = {Outcome, Since},
            Refusal = [{reply, From, false} || From =/= none],
            {State#state{strangers = Strangers#{Node := Entry}},
             Effects ++ [{timer, {forget, Node, Entry}, ?FORGET_MS} | Refusal]};
        _ ->
            {State, Effects}
    end.

%% A VM that has restarted during the hang and could join nobody gives way itself.
verdict(#{own := Own, holder := Holder} = Conflict, #{is_early := IsEarly, doubts := Doubts}) ->
    WasMember = is_map_key({lost, node(Holder)}, Doubts),
    case {is_map_key(Own, Doubts), is_arbitrary(Own), map_get(theirs, Conflict)} of
        {true, true, {since, _}} -> by_rank(Conflict);
        {true, _, _} -> hung;
        {false, true, _} when IsEarly, not WasMember -> by_rank(Conflict);
        _ -> keeps
    end.

by_rank(#{theirs := silent}) -> unknown;
by_rank(#{own := {_, Pid, _}, holder := Holder, ours := {_, Ours}, theirs := {_, Theirs}})
  when {Theirs, node(Holder)} < {Ours, node(Pid)} -> early;
by_rank(_Conflict) -> keeps.

%% Whether the name's policy leaves open which holder keeps it.
is_arbitrary({_Name, _Pid, Resolver}) ->
    lists:member(Resolver, [random_exit_name, random_notify_name]).

%% Several comparisons may find the same conflict, and the loser is told once.
give_up(Verdicts, #state{given_up = Before} = State) ->
    Effects = [{give_up, Conflict, Why} || {#{own := Own} = Conflict, Why} <- Verdicts,
                                           Why =:= early orelse Why =:= hung,
                                           not is_map_key(Own, Before)],
    GivenUp = [Own || {give_up, #{own := Own}, _} <- Effects],
    Timers = [{timer, {told, GivenUp}, ?HOLD_MS} || GivenUp =/= []],
    {State#state{given_up = maps:merge(Before, maps:from_keys(GivenUp, []))}, Effects ++ Timers}.
