%%% @doc The life of one key on its owner, as a pure state machine.
%%%
%%% ```
%%%            a message, or keep              started
%%%   absent ---------------------> starting -----------> running
%%%    ^  ^                          |    ^                  | it is idle, is asked to stop,
%%%    |  |                   failed v    | retry            v moves or exits
%%%    |  +-- nobody asks again -- backing_off <--------- stopping
%%%    |                                  it read nothing    |
%%%    +------------------ its tree has ended ---------------+
%%% '''
%%%
%%% The queue outlives the processes, and {@link remora_entity_delivery} feeds a running one. handle/3
%%% records what has happened, and advance/3 then decides what to do next. An order that is answered
%%% at once is the last effect of its step.
%%% @private
-module(remora_entity_key).

-export([new/1, new/2, handle/3, advance/3, shortcut/3]).
-export([state/1, pid/1, process/1, has_queue/1, has_work/1, has_unread/1, lent/1]).
-export([is_forgettable/1, is_unused_since/2]).
-export([obstacle/2, has_obstacle/3, senders/1, busy_time/2, backlog/2]).
-export_type([key/0, state/0, event/0, effect/0, start/0, obstacle/0]).

-include("remora_entity.hrl").

-type ref() :: remora_entity_inbox:ref().
-type process() :: remora_entity_mailbox:process().
-type state() :: absent | starting | running | stopping | backing_off.
%% Both `lease' and `turn' mean a lost lease. After the former, the channels have closed already.
-type cause() :: drain | lease | turn.
-type event() ::
    %% These come from senders.
    {arrived, #entry{}} | {call_ended, ref()} | {released | sender_lost, Channel :: pid()}
    %% These come from the process.
  | {started, process()} | {start_failed, Reason :: term()} | too_many_entities
  | remora_entity_delivery:event()
  | stop | {exited, Reason :: term(), remora_entity_mailbox:last_words()} | killed | ended
    %% These come from the shard.
  | keep | idle | recheck | check | move
  | {interrupt, SinceMs :: integer(), Shutdown :: timeout(), UpTo :: non_neg_integer()}
  | lease_lost | {abort, remora_entity_mailbox:last_words()} | turn_lost | tick.
%% A start is awaited if another entity is calling the key.
-type start() :: #{is_awaited := boolean(), is_restart := boolean()}.
-type effect() ::
    {start, start()} | cancel_start
  | count_start                  % The process has got as far as its first message.
  | {mailbox, process(), remora_entity_mailbox:order()}
  | {stop | interrupt, process()}
  | {ack, ref(), remora_entity_outbox:outcome()}
  | {pass_on, [#entry{}]}        % This VM sends them as its own, so that they reach the next owner.
  | flush_acks                   % The senders answer with the calls that have ended.
  | {set_timer, Ms :: non_neg_integer()}
  | {report, remora_entity_log:report()}.
%% Why the process cannot be stopped without harm at the moment.
-type obstacle() :: backlog | starting | stopping | {handling, pos_integer()} | {lent, integer()}
                  | {replies, remora_entity_calls:calls()} | checking | postponed | unchecked.

-define(QUEUE_MAX, 1_000_000). % Senders stop much earlier, but those that have left add up.
-define(BACKOFF_MS, 100).
-define(BACKOFF_MAX_MS, 5_000).
-define(CALL_BACKOFF_MS, 20).      % A new call cuts the backoff short to this,
-define(SEND_BACKOFF_MS, 400).     % and another new message to this.
-define(START_RETRIES_MS, 60_000). % A message outlasts failing starts for this long,
-define(START_RETRIES, 16).        % and for this many, in case it had long been queued.
-define(DEFERRED_MS, 500).         % A reply that is unconfirmed for this long has been deferred.
-define(DEFERRED_MAX_MS, 30_000).  % A drain waits this long for one if `shutdown' is infinite.
-define(INTERRUPTIONS_MAX, 2).     % After these, a drain no longer waits for the key's queue.
-define(RECHECK_MS, 250).

-define(IS_OF_DELIVERY(Tag), (Tag =:= at_rest orelse Tag =:= taken orelse Tag =:= seen
                              orelse Tag =:= declined orelse Tag =:= rejected orelse Tag =:= lent
                              orelse Tag =:= paused orelse Tag =:= answered
                              orelse Tag =:= posted orelse Tag =:= sent_behind)).

-record(key, {
    state = absent :: state(),
    queue = remora_entity_queue:new() :: remora_entity_queue:queue(),
    process = none :: process() | none,
    delivery :: remora_entity_delivery:delivery(),
    unanswered = remora_entity_calls:new() :: remora_entity_calls:calls(),
    %% This is the result of the last check, unless a message has been delivered since.
    postponed = unchecked :: {Count :: non_neg_integer(), AtMs :: integer()} | unchecked,
    stop = none :: idle | {asked, By :: [ref()]} | none,
    %% The entries before this one precede the stop, also if they return from a loan.
    stop_number = 0 :: non_neg_integer(),
    interruptions = 0 :: non_neg_integer(),
    forced_by = none :: cause() | none,
    seize_at = infinity :: integer() | infinity,
    %% This is when the start began, the last work ended, or the lease was lost.
    used_at = 0 :: integer(),
    was_used = false :: boolean(),
    failures = 0 :: non_neg_integer(),
    retry = none :: {AtMs :: integer(), FailedAtMs :: integer(), Reason :: term()} | none,
    timer_at = none :: integer() | none
}).
-opaque key() :: #key{}.

-spec new(remora_entity_delivery:mode()) -> key().
new(Mode) -> #key{delivery = remora_entity_delivery:new(Mode)}.

%% @doc The key of a process that somebody else has started.
-spec new(remora_entity_delivery:mode(), process()) -> key().
new(Mode, Process) -> (new(Mode))#key{state = running, process = Process, was_used = true}.

-spec state(key()) -> state().
state(#key{state = State}) -> State.

-spec pid(key()) -> pid() | undefined.
pid(#key{process = {Pid, _}}) -> Pid;
pid(#key{process = none}) -> undefined.

-spec process(key()) -> process() | none.
process(#key{process = Process}) -> Process.

-spec has_queue(key()) -> boolean().
has_queue(#key{queue = Queue}) -> remora_entity_queue:count(Queue) > 0.

%% @doc A key without work has no letter of any sender.
-spec has_work(key()) -> boolean().
has_work(Key) -> has_callers(Key) orelse is_occupied(Key) orelse has_queue(Key).

%% @doc Whether an offered or lent message may still be in the mailbox.
-spec has_unread(key()) -> boolean().
has_unread(#key{delivery = Delivery}) -> remora_entity_delivery:unread(Delivery) =/= [].

%% @doc How many routed messages may still be in the mailbox.
-spec lent(key()) -> non_neg_integer().
lent(#key{delivery = Delivery}) -> remora_entity_delivery:lent(Delivery).

%% @doc How many messages wait in the queue and the mailbox, and how long the oldest has waited.
-spec backlog(NowMs :: integer(), key()) -> {non_neg_integer(), Ms :: non_neg_integer()}.
backlog(Now, #key{queue = Queue, delivery = Delivery}) ->
    {Lent, Ms} = remora_entity_delivery:backlog(Now, Delivery),
    {Lent + remora_entity_queue:count(Queue), max(Ms, remora_entity_queue:waiting_time(Now, Queue))}.

%% @doc How long its start, or the work in progress, has taken so far.
-spec busy_time(NowMs :: integer(), key()) -> non_neg_integer().
busy_time(Now, #key{state = starting, used_at = At}) -> Now - At;
busy_time(Now, #key{delivery = Delivery}) -> remora_entity_delivery:busy_time(Now, Delivery).

-spec is_forgettable(key()) -> boolean().
is_forgettable(#key{state = State} = Key) -> State =:= absent andalso not has_queue(Key).

-spec is_unused_since(Ms :: integer(), key()) -> boolean().
is_unused_since(Since, #key{state = State, used_at = At}) -> State =:= running andalso At < Since.

%% ---- Events ------------------------------------------------------------------------------------

-spec handle(event(), NowMs :: integer(), key()) -> {[effect()], key()}.
handle({arrived, Entry}, Now, Key) ->
    arrived(Entry, Now, Key);
handle(Event, Now, #key{process = {_, _}, delivery = Delivery} = Key)
  when Event =:= sent; ?IS_OF_DELIVERY(element(1, Event)) ->
    deliver(remora_entity_delivery:handle(Event, situation(open, Now, Key), Now, Delivery), Now, Key);
handle({call_ended, Ref}, Now, Before) ->
    Key = call_ended(Ref, Now, Before),
    {report_expired(Before#key.queue, Key#key.queue), Key};
handle({released, Channel}, _Now, Key) ->
    keep_messages(Channel, true, Key);
handle({sender_lost, Channel}, Now, Key) ->
    keep_messages(Channel, false, end_calls(Channel, Now, Key));
handle({started, Process}, Now, #key{state = starting} = Key) ->
    {[], Key#key{state = running, process = Process, used_at = Now, was_used = false,
                 forced_by = none}};
handle({start_failed, _}, Now, #key{state = starting, forced_by = Cause} = Key) when Cause =/= none ->
    prepend([{report, {forced, Cause, #{}}} || Cause =:= drain],
            handle(ended, Now, Key#key{state = stopping}));
handle({start_failed, Reason}, Now, #key{state = starting} = Key) ->
    start_failed(Reason, Now, Key#key{state = backing_off, stop = none});
handle(too_many_entities, _Now, #key{state = starting} = Key) ->
    prepend([{report, {start_failed, too_many_entities}}],
            refuse_queued(fun(_) -> true end, too_many_entities, Key#key{state = absent}));
handle({exited, Reason, {LastTaken, Postponed}}, Now, #key{process = {_, _}} = Key) ->
    then(handle({taken, LastTaken}, Now, Key),
         fun(#key{forced_by = Cause} = Taken) when Postponed > 0 ->
                 prepend([{report, {possibly_lost, postponed, Postponed}} || Cause =:= none],
                         exited(Reason, Now, Taken#key{postponed = {Postponed, Now}}));
            (Taken) -> exited(Reason, Now, Taken)
         end);
handle(killed, _Now, #key{state = stopping, forced_by = none} = Key) ->
    {[{report, {forced, shutdown, #{}}}], Key};
handle(ended, _Now, #key{state = stopping, retry = Retry, stop = Stop} = Key) ->
    State = case Retry of none -> absent; _ -> backing_off end,
    {[{ack, Ref, {reply, ok}} || {asked, Refs} <- [Stop], Ref <- Refs],
     Key#key{state = State, stop = none, forced_by = none}};
handle(keep, Now, #key{state = absent} = Key) ->
    start(false, Now, Key);
handle(keep, Now, #key{state = backing_off, retry = {At, _, _}} = Key) when Now >= At ->
    start(false, Now, Key);
handle(stop, _Now, #key{state = State} = Key) when State =:= starting; State =:= running ->
    {[], ask_to_stop([], Key)};
handle(idle, Now, #key{state = running, stop = none} = Key) ->
    case has_queue(Key) of
        true -> {[], expire(Now, Key)};
        false -> {[], expire(Now, Key#key{stop = idle, postponed = unchecked})}
    end;
handle(recheck, _Now, Key) ->
    {[], Key#key{postponed = unchecked}};
handle(check, Now, #key{state = running} = Key) ->
    case is_occupied(Key) orelse has_queue(Key) of
        true -> {[flush_acks || has_callers(Key)], expire(Now, Key)};
        false -> settle(Now, expire(Now, Key))
    end;
handle(move, _Now, #key{state = running} = Key) ->
    stop(Key);
%% The next owner can take the queue of a key whose start is overdue.
handle({interrupt, Since, Shutdown, UpTo}, Now, #key{state = starting, used_at = At} = Key) ->
    case Now - max(Since, At) >= Shutdown andalso obstacle(UpTo, Key) =:= starting of
        true -> {[cancel_start], Key#key{forced_by = drain}};
        false -> {[], Key}
    end;
handle({interrupt, Since, Shutdown, _UpTo}, Now, #key{state = backing_off, queue = Before} = Key) ->
    {Released, Queue} = remora_entity_queue:extract(fun(E) -> E#entry.is_released end, Before),
    prepend([{pass_on, Released} || Released =/= []],
            interrupt_if_overdue(Since, Shutdown, Now, Key#key{queue = Queue}));
%% A drain must see all progress, also while the shard serves its keys again.
handle({interrupt, Since, Shutdown, _UpTo}, Now, #key{delivery = Delivery} = Key) ->
    interrupt_if_overdue(Since, Shutdown, Now,
                         Key#key{delivery = remora_entity_delivery:lift_pace(Delivery)});
handle(lease_lost, _Now, Key) ->
    {[order({seize, unless_trapping}, Key)], Key#key{state = stopping}};
handle({abort, {LastTaken, _}}, Now, Key) ->
    then(handle({taken, LastTaken}, Now, Key), fun(Taken) -> abort(Now, Taken) end);
handle(turn_lost, Now, #key{state = running} = Key) ->
    {[], Key#key{state = stopping, forced_by = turn, used_at = Now}};
handle(tick, Now, Key) ->
    {[], expire(Now, Key)};
handle(_Outdated, _Now, Key) ->
    {[], Key}.

arrived(#entry{body = lookup, ref = Ref}, _Now, #key{state = running} = Key) ->
    {[{ack, Ref, {reply, pid(Key)}}], Key};
arrived(#entry{body = lookup, ref = Ref}, _Now, Key) ->
    {[{ack, Ref, {reply, undefined}}], Key};
arrived(#entry{body = locate, number = Number} = Entry, Now, #key{delivery = Delivery} = Key) ->
    arrived(Entry#entry{body = whereis}, Now,
            Key#key{delivery = remora_entity_delivery:hurry(Number, Now, Delivery)});
arrived(Entry, _Now, #key{queue = Queue, stop = Stop, retry = Retry} = Key) ->
    case remora_entity_queue:count(Queue) < ?QUEUE_MAX of
        true ->
            {[], Key#key{queue = remora_entity_queue:add(Entry, Queue),
                         stop = unless_idle(Stop),
                         retry = hasten(Entry, Retry)}};
        false ->
            {refuse([Entry], buffer_full), Key}
    end.

unless_idle(idle) -> none;
unless_idle(Stop) -> Stop.

%% Whatever made the start fail may have been mended just before this message was sent.
hasten(#entry{body = Body, mode = Mode}, {At, FailedAt, Reason}) when Body =/= stop ->
    Backoff = case Mode of send -> ?SEND_BACKOFF_MS; _ -> ?CALL_BACKOFF_MS end,
    {min(At, FailedAt + Backoff), FailedAt, Reason};
hasten(_Entry, Retry) ->
    Retry.

handled(#entry{ref = Ref, mode = {call, Deadline}}, Now, #key{unanswered = Unanswered} = Key)
  when Deadline > Now ->
    {[{ack, Ref, handled}],
     Key#key{unanswered = remora_entity_calls:add(Ref, Deadline, Now, Unanswered)}};
handled(#entry{ref = Ref}, _Now, Key) ->
    {[{ack, Ref, {delivered, pid(Key)}}], Key}.

%% The idle time begins when a deferred reply has been given.
call_ended(Ref, Now, #key{unanswered = Unanswered} = Key) ->
    case remora_entity_calls:take(Ref, Unanswered) of
        {At, Rest} when Now - At >= ?DEFERRED_MS -> Key#key{unanswered = Rest, used_at = Now};
        {_, Rest} -> Key#key{unanswered = Rest};
        error -> Key#key{queue = remora_entity_queue:cancel(Ref, Now, Key#key.queue),
                         delivery = remora_entity_delivery:end_call(Ref, Now, Key#key.delivery)}
    end.

report_expired(Same, Same) ->
    [];
report_expired(Before, After) ->
    Count = remora_entity_queue:count(Before) - remora_entity_queue:count(After),
    [{report, {expired, Count}} || Count > 0].

end_calls(Channel, Now, Key) ->
    IsItsCall = fun(#entry{ref = {From, _}} = Entry) -> From =:= Channel andalso is_call(Entry) end,
    {_, Queue} = remora_entity_queue:extract(IsItsCall, Key#key.queue),
    lists:foldl(fun(Ref, Acc) -> call_ended(Ref, Now, Acc) end, Key#key{queue = Queue},
                [Ref || {From, _} = Ref <- in_process(Key), From =:= Channel]).

%% The sender will not take its messages back, so this owner has to deliver them.
keep_messages(Channel, IsReleased, #key{delivery = Delivery} = Key) ->
    IsIts = fun(#entry{ref = {From, _}} = Entry) -> From =:= Channel andalso not is_call(Entry) end,
    {Queued, Others} = remora_entity_queue:extract(IsIts, Key#key.queue),
    Keep = fun(Entry) ->
                   Entry#entry{mode = kept, is_released = IsReleased orelse Entry#entry.is_released}
           end,
    Kept = lists:map(Keep, Queued),
    KeepIts = fun(Entry) -> case IsIts(Entry) of true -> Keep(Entry); false -> Entry end end,
    Delivered = lists:filter(IsIts, remora_entity_delivery:entries(Delivery)),
    {[{ack, Ref, kept} || #entry{ref = Ref} <- Delivered ++ Kept],
     Key#key{queue = lists:foldl(fun remora_entity_queue:add/2, Others, Kept),
             delivery = remora_entity_delivery:update(KeepIts, Delivery)}}.

%% A sender that hangs does not report the end of its calls, and postponed events can be handled
%% without a routed message.
expire(Now, #key{unanswered = Unanswered, postponed = Postponed} = Key) ->
    Key#key{unanswered = remora_entity_calls:expire(Now, Unanswered),
            postponed = case Postponed of
                            {Count, At} when Count > 0, Now - At >= ?RECHECK_MS,
                                             Key#key.state =:= running -> unchecked;
                            _ -> Postponed
                        end}.

%% ---- Delivery ----------------------------------------------------------------------------------

situation(Gate, Now, #key{stop = Stop} = Key) ->
    #{gate => Gate, queue => Key#key.queue, used_at => Key#key.used_at, was_used => Key#key.was_used,
      stop => case Stop =/= none andalso is_deferring(Now, Key) of
                  true -> deferred;
                  false when Stop =:= none -> none;
                  false when Stop =:= {asked, []} -> own;
                  false -> pending
              end}.

deliver({Outcomes, Delivery}, Now, Key) -> apply_outcomes(Outcomes, Now, Key#key{delivery = Delivery}).

apply_outcomes([Outcome | Outcomes], Now, Before) ->
    {Effects, Key} = apply_outcome(Outcome, Now, Before),
    prepend(Effects, apply_outcomes(Outcomes, Now, Key));
apply_outcomes([], _Now, Key) ->
    {[], Key}.

apply_outcome({order, Order}, _Now, Key) ->
    {[order(Order, Key)], Key};
apply_outcome(delivered, _Now, Key) ->
    {[], Key#key{postponed = unchecked}};
apply_outcome(used, _Now, #key{was_used = WasUsed} = Key) ->
    {[count_start || not WasUsed], Key#key{was_used = true, failures = 0, postponed = unchecked}};
apply_outcome({handled, Entry, Ms}, Now, #key{state = State, queue = Queue} = Key) ->
    UsedAt = case State of running -> Now; _ -> Key#key.used_at end,
    handled(Entry, Now, Key#key{used_at = UsedAt, stop = unless_idle(Key#key.stop),
                                queue = remora_entity_queue:note_service_time(Ms, Queue)});
apply_outcome({written_off, Entries}, Now, Before) ->
    {Acks, Key} = lists:mapfoldl(fun(Entry, Acc) -> handled(Entry, Now, Acc) end, Before, Entries),
    {report_lost(plain, Entries) ++ lists:append(Acks), Key};
apply_outcome({returned, Entry}, _Now, #key{queue = Queue} = Key) ->
    {[], Key#key{queue = remora_entity_queue:add(Entry, Queue)}};
%% A call that expires in the mailbox shows an overload, as one in the queue does.
apply_outcome({expired, [#entry{ref = Ref} = Entry | _] = Calls}, Now, #key{queue = Queue} = Key) ->
    {[{report, {expired, length(Calls)}}],
     Key#key{queue = remora_entity_queue:cancel(Ref, Now, remora_entity_queue:add(Entry, Queue))}};
apply_outcome({refused, Entry, Why}, _Now, Key) ->
    {refuse([Entry], Why), Key};
apply_outcome({checked, Postponed}, Now, Key) ->
    {[], Key#key{postponed = {Postponed, Now}}}.

%% ---- Starts and exits --------------------------------------------------------------------------

start(IsAwaited, Now, #key{was_used = WasUsed} = Key) ->
    {[{start, #{is_awaited => IsAwaited, is_restart => WasUsed}}],
     Key#key{state = starting, retry = none, used_at = Now}}.

%% Callers learn of the failure at once. Other messages wait for the next attempt.
start_failed(Reason, Now, #key{failures = Failures} = Before) ->
    Backoff = min(?BACKOFF_MS bsl min(Failures, 16), ?BACKOFF_MAX_MS),
    Fails = fun(#entry{body = stop}) -> false;
               (#entry{arrived_at = At} = Entry) ->
                    is_call(Entry) orelse Reason =:= ignore
                        orelse (Failures >= ?START_RETRIES andalso Now - At >= ?START_RETRIES_MS)
            end,
    {Refusals, Key} = refuse_queued(Fails, {start_failed, Reason}, Before),
    Report = case Reason of ignore -> ignored; _ -> {start_failed, Reason} end,
    {[{report, Report} | Refusals],
     Key#key{failures = Failures + 1, retry = {Now + Backoff, Now, Reason}}}.

exited(Reason, Now, #key{state = State, was_used = WasUsed} = Before) ->
    Acks = [{ack, Ref, {maybe_handled, {exited, Reason}}} || Ref <- in_process(Before)]
        ++ report_unread(Before),
    Effects = Acks ++ report_exit(Reason, Before),
    Key = Before#key{state = stopping, process = none,
                     delivery = remora_entity_delivery:reset(Before#key.delivery),
                     unanswered = remora_entity_calls:new(), seize_at = infinity,
                     postponed = unchecked},
    IsFailedStart = State =:= running andalso not WasUsed
        andalso (has_queue(Key)
                 orelse (is_crash(Reason) andalso Now - Key#key.used_at < ?BACKOFF_MAX_MS)),
    %% One such exit may be a coincidence. More would restart the key in a tight loop.
    case {IsFailedStart, Key#key.failures} of
        {false, _} -> {Effects, Key#key{failures = 0}};
        {true, 0} -> {Effects, Key#key{failures = 1, retry = {Now, Now, Reason}}};
        {true, _} -> prepend(Acks, start_failed(Reason, Now, Key))
    end.

report_unread(#key{delivery = Delivery}) ->
    report_lost(remora_entity_delivery:cause_of_loss(Delivery), remora_entity_delivery:unread(Delivery)).

%% Callers hear of the exit themselves.
report_lost(Cause, Entries) ->
    Count = length([Entry || Entry <- Entries, not is_call(Entry)]),
    [{report, {possibly_lost, Cause, Count}} || Count > 0].

report_exit(killed, #key{forced_by = none, state = stopping}) ->
    []; % The event `killed' has reported it.
report_exit(Reason, #key{forced_by = none} = Key) ->
    During = hd([message || #entry{} = Entry <- [current(Key)], not is_call(Entry)] ++ [other]),
    [{report, {crashed, During, Reason}} || is_crash(Reason)];
%% When a lease ends, nobody asks about the most recent calls, which have probably been answered.
report_exit(_Reason, #key{forced_by = Cause, unanswered = Unanswered} = Key) ->
    Until = case Cause of drain -> infinity; _ -> Key#key.used_at - ?DEFERRED_MS end,
    Loss = #{unfinished => length([Work || Work <- [current(Key)], Work =/= none]),
             unanswered => remora_entity_calls:count_until(Until, Unanswered),
             postponed => lists:sum([Count || {Count, _} <- [Key#key.postponed]])},
    [{report, {forced, Cause, Loss}} || Cause =:= drain orelse lists:sum(maps:values(Loss)) > 0].

is_crash({shutdown, _}) -> false;
is_crash(Reason) -> Reason =/= normal andalso Reason =/= shutdown.

%% ---- Stops -------------------------------------------------------------------------------------

ask_to_stop(Refs, #key{stop = {asked, Earlier}} = Key) -> Key#key{stop = {asked, Refs ++ Earlier}};
ask_to_stop(Refs, Key) -> Key#key{stop = {asked, Refs}, postponed = unchecked}.

stop(#key{process = Process} = Key) -> {[{stop, Process}], Key#key{state = stopping}}.

interrupt(Cause, #key{process = Process} = Key) ->
    {[order({seize, unless_trapping}, Key) || lent(Key) > 0] ++ [{interrupt, Process}],
     Key#key{state = stopping, forced_by = Cause}}.

%% In a drain, each message and each deferred reply has the `shutdown' time.
interrupt_if_overdue(Since, Shutdown, Now, #key{state = State} = Key) ->
    Patience = case Shutdown of infinity -> ?DEFERRED_MAX_MS; _ -> Shutdown end,
    IsOccupied = is_occupied(Key),
    IsOverdue = case Key of
                    #key{} when IsOccupied -> min(Now - Since, busy_time(Now, Key)) >= Shutdown;
                    #key{postponed = {Events, _}} when Events > 0 -> Now - Since >= Patience;
                    #key{state = backing_off} -> Now - Since >= Patience;
                    #key{} -> Now - Since >= Patience andalso has_deferred(Patience, Now, Key)
                end,
    case IsOverdue of
        true when State =:= running ->
            Count = Key#key.interruptions + 1,
            IsGivenUp = fun(Entry) -> Count >= ?INTERRUPTIONS_MAX andalso is_kept(Entry) end,
            {Report, Rest} = abandon_queue(drain, IsGivenUp, Key#key{interruptions = Count}),
            %% The loan has to be read before the process is killed.
            prepend(Report, interrupt(drain, Rest#key{seize_at = Now + Patience * 9 div 10}));
        true when State =:= backing_off ->
            {_, _, Reason} = Key#key.retry,
            abandon_queue({not_delivered, {start_failed, Reason}}, fun is_kept/1, Key);
        _ -> {[], Key}
    end.

%% The channels close next, and their senders take back whatever is not acknowledged. So the callers
%% of the process have to watch it themselves.
abort(Now, #key{state = State} = Before) ->
    {Report, Emptied} = abandon_queue(lease, fun(_) -> true end, Before),
    Effects = [{ack, Ref, {delivered, pid(Before)}} || Ref <- in_process(Before)]
        ++ report_unread(Before) ++ Report,
    Key = Emptied#key{retry = none, used_at = Now,
                      delivery = remora_entity_delivery:give_up(Before#key.delivery)},
    if Key#key.process =/= none -> prepend(Effects, interrupt(lease, Key));
       State =:= starting; State =:= stopping -> {Effects, Key#key{forced_by = lease}};
       true -> {Effects, Key#key{state = absent}}
    end.

abandon_queue(Cause, Predicate, Key) ->
    {Entries, Queue} = remora_entity_queue:extract(Predicate, Key#key.queue),
    {report_kept(Cause, Entries), Key#key{queue = Queue}}.

%% No sender is left to log the loss of these.
report_kept(Cause, Entries) ->
    Count = length(lists:filter(fun is_kept/1, Entries)),
    [{report, {dropped, Cause, Count}} || Count > 0].

%% ---- What to do next ---------------------------------------------------------------------------

-spec advance(remora_entity_queue:gate(), NowMs :: integer(), key()) -> {[effect()], key()}.
advance({_, _} = Gate, Now, #key{interruptions = Count} = Key) when Count >= ?INTERRUPTIONS_MAX ->
    advance(none, Gate, Now, Key);
advance(Gate, Now, #key{queue = Before} = Key) ->
    case has_queue(Key) of
        false ->
            advance(none, Gate, Now, Key);
        true ->
            {Next, Queue} = remora_entity_queue:next(Gate, Now, Before),
            prepend(report_expired(Before, Queue), advance(Next, Gate, Now, Key#key{queue = Queue}))
    end.

advance(_Next, _Gate, _Now, #key{state = starting} = Key) ->
    {[], Key};
advance(#entry{body = whereis} = Entry, Gate, Now, #key{state = running, stop = none} = Key) ->
    locate(Entry, Gate, Now, Key);
advance(Next, Gate, Now, #key{state = running} = Key) ->
    case is_occupied(Key) of
        true -> attend(Next, Gate, Now, Key);
        false -> use_process(Next, Gate, Now, Key)
    end;
advance(#entry{body = stop, ref = Ref} = Entry, Gate, Now, #key{state = State} = Key) ->
    case State of
        stopping -> advance(Gate, Now, ask_to_stop([Ref], dequeue(Entry, Key)));
        _ -> prepend([{ack, Ref, {reply, ok}}], advance(Gate, Now, dequeue(Entry, Key)))
    end;
advance(_Next, Gate, Now, #key{state = stopping, seize_at = At, delivery = Delivery} = Key) ->
    case lent(Key) of
        0 -> {[], Key};
        _ when Now >= At -> {[order({seize, at_any_cost}, Key)], Key#key{seize_at = infinity}};
        _ -> then(deliver(remora_entity_delivery:recall(Gate, true, Delivery), Now, Key),
                  fun(Recalled) -> wake_at(At, Now, Recalled) end)
    end;
advance(_Next, _Gate, Now, #key{state = backing_off, retry = {At, _, _}} = Key) when Now < At ->
    wake_at(At, Now, Key);
advance(#entry{} = Entry, _Gate, Now, #key{state = State} = Key)
  when State =:= absent; State =:= backing_off ->
    start(Entry#entry.is_from_entity andalso is_call(Entry), Now, Key);
advance(none, _Gate, Now, #key{state = backing_off, retry = {At, _, _}} = Key) ->
    case At + ?BACKOFF_MAX_MS of
        ForgetAt when Now < ForgetAt -> wake_at(ForgetAt, Now, Key);
        _ -> {[], Key#key{state = absent, failures = 0, retry = none}}
    end;
advance(_Next, _Gate, _Now, Key) ->
    {[], Key}.

use_process(#entry{body = stop, ref = Ref, number = Number} = Entry, Gate, Now, Key) ->
    advance(Gate, Now, ask_to_stop([Ref], dequeue(Entry, Key#key{stop_number = Number})));
use_process(none, open, Now, #key{stop = none, delivery = Delivery} = Key) ->
    deliver(remora_entity_delivery:rest(Now, Delivery), Now, Key);
use_process(none, _ClosingGate, Now, #key{stop = none} = Key) ->
    settle(Now, Key);
use_process(Next, Gate, Now, #key{stop = Stop, stop_number = Number} = Key)
  when Stop =:= none; Next#entry.number < Number, Stop =/= {asked, []} ->
    offer(Next, Gate, Now, Key);
%% A process that asks for its stop as it starts would otherwise restart without end.
use_process(#entry{} = Next, Gate, Now, #key{stop = {asked, []}, was_used = false} = Key) ->
    offer(Next, Gate, Now, Key);
use_process(Next, Gate, Now, Key) ->
    case {Key#key.postponed, has_callers(Key)} of
        {{0, _}, false} -> stop(Key);
        _ -> delay_stop(Next, Gate, Now, Key)
    end.

%% A deferred reply or a postponed event may depend on a later message, so those keep flowing.
delay_stop(Next, Gate, Now, #key{stop = Stop} = Key) ->
    IsDeferring = is_deferring(Now, Key),
    if IsDeferring, Stop =:= idle ->
           advance(Gate, Now, Key#key{stop = none, used_at = Now});
       IsDeferring, Next =/= none ->
           offer(Next, Gate, Now, Key);
       true ->
           then(wake_at(Now + ?RECHECK_MS, Now, Key), fun(Waking) -> settle(Now, Waking) end)
    end.

is_deferring(_Now, #key{postponed = {Count, _}}) when Count > 0 -> true;
is_deferring(Now, Key) -> has_deferred(?DEFERRED_MS, Now, Key).

%% A `whereis' need not wait for the message before it to be handled, only to be in the mailbox.
offer(#entry{body = whereis} = Entry, Gate, Now, Key) ->
    locate(Entry, Gate, Now, Key);
%% A server reports nothing until it is done, so a timer has to look after the rest of the queue.
offer(Entry, _Gate, Now, #key{delivery = Delivery, timer_at = Set} = Before) ->
    Key = dequeue(Entry, Before),
    HasTimer = is_integer(Set) andalso Now < Set andalso Set =< Now + ?RECHECK_MS,
    At = case has_queue(Key) andalso not HasTimer of true -> Now + 1; false -> infinity end,
    then(wake_at(At, Now, Key),
         fun(Waking) -> deliver(remora_entity_delivery:offer(Entry, Now, Delivery), Now, Waking) end).

locate(#entry{ref = Ref, number = Number} = Entry, Gate, Now, #key{delivery = Delivery} = Key) ->
    Located = Key#key{used_at = Now, was_used = true,
                      delivery = remora_entity_delivery:locate(Number, Delivery)},
    prepend([{ack, Ref, {delivered, pid(Key)}}, flush_acks | [count_start || not Key#key.was_used]],
            advance(Gate, Now, dequeue(Entry, Located))).

%% Finds out whether the process has work left.
settle(Now, #key{postponed = Postponed, delivery = Delivery} = Key) ->
    case {has_callers(Key), Postponed} of
        {true, _} -> {[flush_acks], Key};
        {false, unchecked} -> deliver(remora_entity_delivery:check(Now, Delivery), Now, Key);
        {false, _} -> {[], Key}
    end.

attend(Next, Gate, Now, #key{delivery = Delivery} = Key) ->
    case remora_entity_delivery:attend(Next, situation(Gate, Now, Key), Now, Delivery) of
        {{wake_at, At}, Result} ->
            then(deliver(Result, Now, Key), fun(Waiting) -> wake_at(At, Now, Waiting) end);
        %% A request that the process never sees must not hide the messages behind it.
        {{lend, _, _}, _} when Next#entry.body =:= stop ->
            use_process(Next, Gate, Now, Key);
        {{lend, _, _}, _} when Next#entry.body =:= whereis ->
            locate(Next, Gate, Now, Key);
        {{lend, Limit, Sort}, Result} ->
            then(deliver(Result, Now, Key), fun(Lending) -> lend(Limit, Sort, Gate, Now, Lending) end)
    end.

lend(Limit, Sort, Gate, Now, #key{queue = Before} = Key) ->
    {Entries, Queue} = remora_entity_queue:take_messages(Limit, Sort, Gate, Now, Before),
    Expired = remora_entity_queue:count(Before) - remora_entity_queue:count(Queue) - length(Entries),
    {[{report, {expired, Expired}} || Expired > 0] ++ [order({lend, Entries}, Key)],
     Key#key{queue = Queue}}.

wake_at(infinity, _Now, Key) -> {[], Key};
wake_at(At, Now, #key{timer_at = Set} = Key) when is_integer(Set), Now < Set, Set =< At -> {[], Key};
wake_at(At, Now, Key) -> {[{set_timer, At - Now}], Key#key{timer_at = At}}.

%% ---- A process at rest -------------------------------------------------------------------------

%% @doc Gives what handle/3 and then advance/3 with an open gate would give, for the three events of
%% a call to a process that has no other work. The key stays running, without a queue or a loan.
%% After `posted' it leaves advance/3 to the confirmation, which is answered at once.
-spec shortcut(event(), NowMs :: integer(), key()) -> {[effect()], key()} | none.
shortcut({posted, _, _} = Event, Now, Key) ->
    handle(Event, Now, Key);
shortcut(Event, Now, #key{state = running, stop = none, was_used = true, queue = Queue} = Key) ->
    case remora_entity_queue:is_at_rest(Queue) of
        true -> bypass_queue(Event, Now, Key);
        false -> none
    end;
shortcut(_Event, _Now, _Key) ->
    none.

bypass_queue({arrived, #entry{mode = {call, Deadline}}}, Now, _Key) when Deadline =< Now ->
    none;
bypass_queue({arrived, #entry{body = {message, _}} = Entry}, Now, #key{delivery = Before} = Key) ->
    case remora_entity_delivery:is_occupied(Before) of
        false ->
            {[{order, Offer}], Delivery} = remora_entity_delivery:offer(Entry, Now, Before),
            {[order(Offer, Key)], Key#key{delivery = Delivery}};
        true ->
            none
    end;
bypass_queue({at_rest, Number}, Now, #key{delivery = Before} = Key) ->
    case remora_entity_delivery:served(Number, Now, Before) of
        {Entry, Delivery} ->
            Used = Key#key{delivery = Delivery, used_at = Now, failures = 0, postponed = unchecked},
            rest(handled(Entry, Now, Used), Now);
        none ->
            none
    end;
bypass_queue({call_ended, Ref}, Now, #key{delivery = Delivery} = Key) ->
    case remora_entity_delivery:is_occupied(Delivery) of
        false -> rest({[], call_ended(Ref, Now, Key)}, Now);
        true -> none
    end;
bypass_queue(_Event, _Now, _Key) ->
    none.

rest({Effects, #key{delivery = Before} = Key}, Now) ->
    case remora_entity_delivery:rest(Now, Before) of
        {[], Delivery} -> {Effects, Key#key{delivery = Delivery}};
        {_Look, _} -> none
    end.

%% ---- For a closing shard -----------------------------------------------------------------------

%% @doc The entries up to that number have to be handled here.
-spec obstacle(UpTo :: non_neg_integer(), key()) -> obstacle() | none.
obstacle(UpTo, Key) ->
    Work = remora_entity_delivery:obstacle(Key#key.delivery),
    HasCallers = has_callers(Key),
    case {has_obstacle(backlog, UpTo, Key), Key} of
        {true, _} -> backlog;
        {_, #key{state = State}} when State =:= starting; State =:= stopping -> State;
        {_, #key{state = State}} when State =/= running -> none;
        _ when Work =/= none -> Work;
        {_, #key{unanswered = Calls}} when HasCallers -> {replies, Calls};
        {_, #key{postponed = unchecked}} -> unchecked;
        {_, #key{postponed = {0, _}}} -> none;
        {_, #key{}} -> postponed
    end.

%% @doc Whether an earlier obstacle is still there, whatever the process has begun since.
-spec has_obstacle(obstacle(), UpTo :: non_neg_integer(), key()) -> boolean().
has_obstacle(backlog, _UpTo, #key{interruptions = Count}) when Count >= ?INTERRUPTIONS_MAX ->
    false;
has_obstacle(backlog, _UpTo, #key{state = backing_off, queue = Queue}) ->
    lists:any(fun is_kept/1, remora_entity_queue:to_list(Queue));
has_obstacle(backlog, UpTo, #key{queue = Queue}) ->
    remora_entity_queue:has_backlog(UpTo, Queue);
has_obstacle({replies, Earlier}, _UpTo, Key) ->
    remora_entity_calls:overlap(Earlier, Key#key.unanswered);
has_obstacle(postponed, _UpTo, #key{state = State, postponed = Postponed}) ->
    State =:= running andalso (Postponed =:= unchecked orelse element(1, Postponed) > 0);
has_obstacle(Obstacle, UpTo, Key) ->
    obstacle(UpTo, Key) =:= Obstacle.

%% @doc The channels whose letters are in the queue.
-spec senders(key()) -> [pid()].
senders(#key{queue = Queue}) ->
    lists:usort([Channel || #entry{ref = {Channel, _}} <- remora_entity_queue:to_list(Queue)]).

%% ---- Helpers -----------------------------------------------------------------------------------

is_call(#entry{mode = Mode}) -> is_tuple(Mode).

is_kept(#entry{mode = Mode}) -> Mode =:= kept.

is_occupied(#key{delivery = Delivery}) -> remora_entity_delivery:is_occupied(Delivery).

current(#key{delivery = Delivery}) -> remora_entity_delivery:current(Delivery).

order(Order, #key{process = Process}) -> {mailbox, Process, Order}.

in_process(#key{delivery = Delivery, unanswered = Unanswered}) ->
    [Ref || #entry{ref = Ref} <- remora_entity_delivery:entries(Delivery)]
        ++ remora_entity_calls:refs(Unanswered).

has_callers(#key{unanswered = Unanswered}) -> remora_entity_calls:count(Unanswered) > 0.

has_deferred(Ms, Now, Key) -> remora_entity_calls:has_any_until(Now - Ms, Key#key.unanswered).

dequeue(Entry, #key{queue = Queue} = Key) -> Key#key{queue = remora_entity_queue:remove(Entry, Queue)}.

refuse_queued(Predicate, Why, Key) ->
    {Entries, Queue} = remora_entity_queue:extract(Predicate, Key#key.queue),
    {refuse(Entries, Why), Key#key{queue = Queue}}.

refuse(Entries, Why) ->
    [{ack, Ref, {not_delivered, Why}} || #entry{ref = Ref} <- Entries]
        ++ report_kept({not_delivered, Why}, Entries).

prepend([], Result) -> Result;
prepend(First, {Effects, Key}) -> {First ++ Effects, Key}.

then({Effects, Key}, Step) -> prepend(Effects, Step(Key)).
