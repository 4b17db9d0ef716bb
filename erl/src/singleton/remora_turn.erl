%%% @doc One turn of a singleton, as a pure state machine: events and the time go in, effects come out.
%%%
%%%   waiting -> confirming -> starting -> running -> handing_over -> stopping -> killing -> telling -> finished
%%%
%%% The process that runs this machine is the candidate in the election, and `finish' ends it. So the name is freed early only
%%% after the whole process tree has ended, and every turn has a new token. The lease is renewed in every phase, which lets a
%%% graceful stop take as long as its `shutdown' allows. Without a renewal, the tree is killed before the lease ends.
%%% On a node that is alone the turn is in doubt instead, until the companion says whether it goes on.
%%% @private
-module(remora_turn).

-export([new/3, handle/3, deadline/1, lease_end/1, is_in_doubt/1]).

-export_type([turn/0, event/0, effect/0, outcome/0]).

-type gift() :: {ok, term()} | none.
-type outcome() :: unused | stopped | lost | ignored | {start_failed, term()} | {exited, term()}.
-type event() :: {won, remora_election:token(), gift()}
               | {lease, {ok, remora_election:token(), UntilMs :: integer()} | unknown | lost}
               | {solitude, remora_state:solitude()} | unheld | stop | abort | tick
               | started | ignored | {start_failed, term()} | {exited, term()} | tree_ended
               | {handed_over, gift()} | told.
-type effect() :: {ask_lease, TimeoutMs :: pos_integer()}  % It is answered by `lease'.
                | {start, remora_election:token(), gift()} % It is answered by `started', `ignored' or `start_failed'.
                | announce | hand_over | handover_is_late | out_of_time
                | shut_down | kill                         % They are answered by one `tree_ended'.
                | {tell, remora_election:token(), term()}  % It is answered by `told'.
                | {finish, outcome()}.

-record(turn, {
    shutdown :: timeout(),
    margin :: timeout(), % Without a renewal, the shutdown begins so long before the lease ends.
    handover :: non_neg_integer() | none,
    phase = waiting :: waiting | confirming | starting | running | handing_over | stopping | killing | telling | finished,
    phase_ends = infinity :: integer() | infinity,
    token = 0 :: remora_election:token(),
    until = 0 :: integer(),
    longest_lease = 0 :: integer(),
    is_alone = false :: boolean(),
    is_held = true :: boolean(),
    now = 0 :: integer(), % This is the time of the last event.
    next_look = infinity :: integer() | infinity,
    gift = none :: gift(), % It holds what was received until the start, and later what is passed on.
    outcome = unused :: outcome()
}).
-opaque turn() :: #turn{}.

-define(LOOK_MS, 1_000). % A late answer still renews the lease, and a second request cannot overtake it.
-define(RETRY_MS, 20).

-spec new(Shutdown :: timeout(), Margin :: timeout(), HandoverMs :: non_neg_integer() | none) -> turn().
new(Shutdown, Margin, Handover) -> #turn{shutdown = Shutdown, margin = Margin, handover = Handover}.

%% @doc When `tick' is due.
-spec deadline(turn()) -> integer() | infinity.
deadline(#turn{phase_ends = Ends, next_look = Look} = Turn) ->
    lists:min([Ends, Look, lease_deadline(Turn), doubt_deadline(Turn)]).

-spec lease_end(turn()) -> integer().
lease_end(#turn{until = Until}) -> Until.

%% @doc Whether the tree has run out of lease, and waits for the companion's word.
-spec is_in_doubt(turn()) -> boolean().
is_in_doubt(#turn{now = Now, until = Until} = Turn) ->
    may_wait(Turn) andalso Now >= remora_lease_margin:kill_time(Until).

-spec handle(event(), NowMs :: integer(), turn()) -> {[effect()], turn()}.
handle(Event, Now, Before) ->
    {Effects, Turn} = on(Event, Now, Before#turn{now = Now}),
    {Late, Checked} = check_time(Now, Turn),
    {Looks, After} = look(Now, Checked),
    {Effects ++ Late ++ Looks, After}.

on(_Event, _Now, #turn{phase = finished} = Turn) -> {[], Turn};
on({solitude, {until, Last}}, _Now, #turn{is_alone = true, until = Until} = Turn) ->
    {[], Turn#turn{is_alone = false, until = max(Until, Last)}};
on({solitude, Solitude}, _Now, #turn{is_held = IsHeld} = Turn) ->
    {[], Turn#turn{is_alone = IsHeld andalso Solitude =:= alone}};
on(unheld, Now, #turn{is_held = true} = Turn) -> on(unheld, Now, Turn#turn{is_held = false, is_alone = false});
on({won, Token, Gift}, Now, #turn{phase = waiting} = Turn) ->
    {[], Turn#turn{phase = confirming, token = Token, gift = Gift, next_look = Now}};
on({lease, {ok, Token, Until}}, Now, #turn{phase = confirming, token = Token, gift = Gift} = Before) ->
    Turn = renew(Until, Now, Before),
    case Now < stop_time(Turn) of
        true -> {[{start, Token, Gift}], Turn#turn{phase = starting, gift = none}};
        false -> {[], Turn#turn{next_look = Now + ?RETRY_MS}}
    end;
on({lease, {ok, Token, Until}}, Now, #turn{token = Token} = Turn) -> {[], renew(Until, Now, Turn)};
on({lease, unknown}, Now, Turn) -> {[], Turn#turn{next_look = Now + ?RETRY_MS}};
on({lease, _OtherTokenOrLost}, Now, Turn) -> on(unheld, Now, Turn);
on(End, _Now, #turn{phase = Phase} = Turn) when End =:= unheld orelse End =:= stop orelse End =:= abort,
                                                Phase =:= waiting orelse Phase =:= confirming ->
    finish(Turn);
on(unheld, _Now, #turn{phase = starting} = Turn) -> kill(because(lost, Turn));
on(unheld, Now, #turn{phase = Phase} = Turn) when Phase =:= running; Phase =:= handing_over -> shut_down(Now, because(lost, Turn));
on(stop, Now, #turn{phase = starting, outcome = unused, shutdown = Shutdown} = Turn) ->
    {[], Turn#turn{outcome = stopped, phase_ends = plus(Now, Shutdown)}};
on(stop, Now, #turn{phase = running} = Turn) -> hand_over(Now, because(stopped, Turn));
on(abort, _Now, #turn{phase = Phase} = Turn) when Phase =/= killing, Phase =/= telling -> kill(because(stopped, Turn));
on(started, Now, #turn{phase = starting, outcome = stopped} = Turn) -> hand_over(Now, Turn);
on(started, _Now, #turn{phase = starting} = Turn) -> {[announce], Turn#turn{phase = running}};
on(ignored, _Now, #turn{phase = starting} = Turn) -> kill(because(ignored, Turn));
on({start_failed, _} = Failure, _Now, #turn{phase = starting} = Turn) -> kill(because(Failure, Turn));
on({exited, _} = Exit, Now, #turn{phase = running} = Turn) -> shut_down(Now, because(Exit, Turn));
on({handed_over, Gift}, Now, #turn{phase = handing_over} = Turn) -> shut_down(Now, Turn#turn{gift = Gift});
on(tree_ended, _Now, #turn{phase = Phase, token = Token, gift = Gift} = Turn) when Phase =:= stopping; Phase =:= killing ->
    case Gift of
        {ok, Term} -> {[{tell, Token, Term}], Turn#turn{phase = telling, phase_ends = infinity}};
        none -> finish(Turn)
    end;
on(told, _Now, #turn{phase = telling} = Turn) -> finish(Turn);
on(_Other, _Now, Turn) -> {[], Turn}.

check_time(Now, #turn{phase = Phase, phase_ends = Ends} = Turn) ->
    case {Phase, Now >= min(Ends, lease_deadline(Turn))} of
        {_, false} -> {[], Turn};
        {running, true} -> then_check(Now, [], shut_down(Now, because(lost, Turn)));
        {handing_over, true} -> then_check(Now, [handover_is_late], shut_down(Now, Turn));
        {_StartingOrStopping, true} -> then_check(Now, [out_of_time], kill(because(lost, Turn)))
    end.

%% After a pause of the VM, the next deadline has passed too.
then_check(Now, First, {Effects, Turn}) ->
    {More, Checked} = check_time(Now, Turn),
    {First ++ Effects ++ More, Checked}.

lease_deadline(#turn{is_alone = true}) -> infinity;
lease_deadline(#turn{phase = Phase} = Turn) when Phase =:= running; Phase =:= handing_over -> stop_time(Turn);
lease_deadline(#turn{phase = Phase, until = Until}) when Phase =:= starting; Phase =:= stopping ->
    remora_lease_margin:kill_time(Until);
lease_deadline(_Turn) -> infinity.

doubt_deadline(#turn{now = Now, until = Until} = Turn) ->
    case may_wait(Turn) of
        true -> remora_lease_margin:next_look(Now, remora_lease_margin:kill_time(Until));
        false -> infinity
    end.

may_wait(#turn{is_alone = IsAlone, phase = Phase}) ->
    IsAlone andalso lists:member(Phase, [starting, running, handing_over, stopping]).

%% A `shutdown' that is longer than the margin is cut short when the lease is lost, and only then.
stop_time(#turn{until = Until, margin = Margin, longest_lease = Longest}) ->
    remora_lease_margin:stop_time(Until, min(Margin, Longest div 2)).

renew(Until, Now, #turn{until = Before, longest_lease = Longest, phase = Phase} = Turn) ->
    Renewed = Turn#turn{until = case Phase of confirming -> Until; _ -> max(Before, Until) end,
                        longest_lease = max(Longest, Until - Now)},
    Renewed#turn{next_look = Now + remora_lease_margin:renewal_delay(Now, stop_time(Renewed))}.

look(Now, #turn{next_look = At, phase = Phase} = Turn) when At =< Now, Phase =/= finished ->
    {[{ask_lease, ?LOOK_MS}], Turn#turn{next_look = infinity}};
look(_Now, Turn) -> {[], Turn}.

hand_over(Now, #turn{handover = none} = Turn) -> shut_down(Now, Turn);
hand_over(Now, #turn{handover = Ms} = Turn) -> {[hand_over], Turn#turn{phase = handing_over, phase_ends = Now + Ms}}.

shut_down(Now, #turn{shutdown = Shutdown} = Turn) -> {[shut_down], Turn#turn{phase = stopping, phase_ends = plus(Now, Shutdown)}}.

kill(Turn) -> {[kill], Turn#turn{phase = killing, phase_ends = infinity}}.

finish(#turn{outcome = Outcome} = Turn) ->
    {[{finish, Outcome}], Turn#turn{phase = finished, phase_ends = infinity, next_look = infinity}}.

%% The first cause counts.
because(Outcome, #turn{outcome = unused} = Turn) -> Turn#turn{outcome = Outcome};
because(_Outcome, Turn) -> Turn.

plus(_Now, infinity) -> infinity;
plus(Now, Ms) -> Now + Ms.
