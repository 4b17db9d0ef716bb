%%% @doc The log of this VM's writes, as a pure state machine: events and the time go in, effects come out.
%%%
%%% Every write gets its place in one sequence. One that needs no consent is stored and answered at once; any other is a
%%% call in the same sequence, and is stored when the companion agrees. The log is kept only until the companion has
%%% acknowledged it. Each new connection begins with a replay of the tables instead, so no fault needs its own repair.
%%%
%%%   down -> starting (scopes and services) -> replaying (entries, in parts) -> replayed -> up
%%%
%%% A request may wait, and is repeated if the connection ends before its answer. So a request that removes or replaces
%%% a name is bound on arrival to the registration that it means, and none is sent after its deadline. A registration
%%% that was sent in time is withdrawn when its caller gives up. A write takes effect on these conditions:
%%%
%%%  - Unregistering a global name: the holder is one that the VM saw on arrival, or one whose registration had timed
%%%    out and was still in flight.
%%%  - `re_register': the same, or the name is free. After a refusal it is bound to the new holder, but only if its
%%%    caller still waits and it was not repeated.
%%%  - Unregistering a scope name: the holder and the stamp are those that it found on arrival.
%%%  - Renewing a token: the process still has the fenced entry, from which the metadata is taken.
%%%  - Taking a fenced name: its caller still waits. `remora_fences' withdraws a put that times out.
%%%
%%% With a hidden companion, global names and pg memberships go to this VM's `global' and `pg' instead of the log.
%%%
%%% The caller carries out all effects in their order before the next event, so that Read sees every stored change.
%%% @private
-module(remora_replication_log).

-export([new/2, limits/0, handle/4, progress/1]).

-export_type([log/0, write/0, event/0, effect/0]).

-include("remora_store.hrl").

-record(request, {
    from :: term() | nobody,
    write :: remora_local_entries:write() | flush | ready | {ask, remora_door:request()},
    deadline :: remora_time:deadline(),
    %% It was sent on an earlier connection, so it may have been carried out.
    is_repeated = false :: boolean(),
    %% The stamp that the companion has given this claim. The stream reports it before the answer.
    stamp = none :: non_neg_integer() | none
}).

-type write() :: remora_local_entries:write() | remora_name_writes:write() | flush | ready
               %% This small read goes to the companion together with the writes before it.
               | {ask, remora_door:request()}.
-type event() :: {write, {From :: term(), write(), remora_time:deadline()}}
               | {resume, #request{}}
               | {timed_out, write()}
               | {ended, [pid()]}
               | ship | gathered | tick | admit
               | {hidden, boolean()}
               | {connected, Supervisor :: pid(), SharesGlobal :: boolean()} | live | disconnected
               | {answer, call_id(), Answer :: term()}
               | {global_answer, pos_integer(), remora_global_writer:answer()}
               | {lost, atom(), Key :: term(), pid(), Holder :: pid()}
               | {confirmed, atom(), Key :: term(), pid(), Stamp :: non_neg_integer()}
               | {stamp, non_neg_integer()}
               | {name_changed, Name :: term()}
               | {claim_ended, Name :: term(), pid(), Successor :: pid() | undefined}
               | {scope_ended, scope()}.
-type effect() :: {store, remora_local_entries:change()}
                | {monitor, pid()}
                | {reply, From :: term(), {ok, Answer :: term()} | {error, timeout}}
                | {reply_after_pg, From :: term(), {ok, Answer :: term()}} % Once this VM's `pg' has the stored changes.
                | {send, [{call_id(), remora_door:request()}]}
                | {global, pos_integer(), remora_global_writer:request(), [remora_global:registration()],
                   remora_time:deadline()}
                | {again, event()}       % To be handled after the other effects.
                | ship                   % The event `ship' is wanted after the events that are queued now.
                | gather                 % The event `gathered' is wanted in a millisecond.
                | {backlog, boolean()}   % Whether the companion lacks any operation.
                | {exit, pid(), Reason :: term()}
                | {refused, id() | remora_local_entries:change(), Value :: term(), Why :: term()}
                | reconnect.
-type call_id() :: pos_integer() | {part | batch, Last :: pos_integer()}.
-type id() :: remora_local_entries:id().
-type name() :: {Scope :: atom(), Key :: term()}.
-type scope() :: remora_local_entries:scope().

-record(log, {
    %% What this VM holds.
    entries :: remora_local_entries:entries(),
    %% Writes wait while this many operations are not acknowledged.
    backlog_max :: pos_integer(),
    %% A message has at most this many operations.
    batch_max :: pos_integer(),
    %% The phase of the connection.
    link = down :: down | {starting, Supervisor :: pid()} | {replaying, Left :: [remora_local_entries:entry_id()]}
                 | {replayed, LastOfReplay :: pos_integer()} | up,
    %% Whether the companion is hidden.
    is_hidden = false :: boolean(),
    %% Whether this VM's `global' has the cluster's names, and so keeps them while the companion is away.
    shares_global = false :: boolean(),
    %% The positions of the last item that was appended, sent and acknowledged.
    seq = 0 :: non_neg_integer(),
    sent = 0 :: non_neg_integer(),
    acked = 0 :: non_neg_integer(),
    %% The items between `sent' and `seq', newest first.
    unsent = [] :: [term()],
    %% The position of the last call. A caller waits for it, so it is not held back for batching.
    last_call = 0 :: non_neg_integer(),
    %% The number of batches in flight.
    batches = 0 :: non_neg_integer(),
    %% Whether the events `ship' and `gathered' are on their way.
    ship_due = false :: boolean(),
    gathering = false :: boolean(),
    %% The calls that the companion has not answered, by their position.
    calls = #{} :: #{pos_integer() => #request{} | {replay, id()} | withdrawal},
    %% The scope names among those calls. Other puts of the name wait for the answer, and a drop withdraws the claim.
    claims = #{} :: #{name() => pos_integer()},
    %% The scopes whose stop is among those calls. Its answer clears the scope, so later writes wait for it.
    stopping = #{} :: #{scope() => []},
    %% The part of the desired state that this companion has not confirmed. `retry' is sent again on the next tick, and
    %% `refused' only to the next companion.
    unconfirmed = #{} :: #{id() => sent | retry | refused},
    %% The requests that this VM's own `global' has not answered. They do not depend on the connection.
    in_vm = #{} :: #{pos_integer() => #request{}},
    last_in_vm = 0 :: non_neg_integer(),
    %% The registrations of each global name that are in flight, to the companion or in this VM.
    registering = #{} :: #{term() => [{pid(), remora_time:deadline()}]},
    %% The requests that wait, by what they wait for. `room' is room in the log, and `backlog' room among the
    %% calls or in the queue of this VM's `pg'.
    parked = #{} :: #{room | backlog | companion | stop | name() => queue:queue(#request{})},
    %% The effects of the current event, newest first.
    effects = [] :: [effect()]
}).
-opaque log() :: #log{}.

-define(CALLS_MAX, 65_536).
-define(BATCH_BYTES_MAX, 256 bsl 10).

%% @doc Stored are the changes that would produce the tables as they are.
-spec new(Stored :: [remora_local_entries:change()], Limits :: map()) -> {[effect()], log()}.
new(Stored, #{backlog := Backlog, batch := Batch} = Limits) ->
    Entries = remora_local_entries:new(maps:without([backlog, batch], Limits)),
    done(lists:foldl(fun record/2, #log{entries = Entries, backlog_max = Backlog, batch_max = Batch}, Stored)).

-spec limits() -> map().
limits() -> maps:merge(remora_local_entries:limits(), #{backlog => 10_000, batch => 1_000}).

%% @doc How much of the replay the companion has confirmed. Global names come last, because they depend on the cluster.
-spec progress(log()) -> none | entries | all.
progress(#log{link = {replayed, End}, acked = Acked, unconfirmed = Unconfirmed}) when Acked >= End ->
    case lists:all(fun(Status) -> Status =:= refused end, maps:values(Unconfirmed)) of
        true -> all;
        false -> entries
    end;
progress(_) -> none.

-spec handle(event(), NowMs :: integer(), remora_local_entries:read(), log()) -> {[effect()], log()}.
handle({write, {From, Write, Deadline}}, Now, Read, Log) ->
    handle({resume, #request{from = From, write = remora_name_writes:new(Write), deadline = Deadline}}, Now, Read, Log);
handle({resume, #request{deadline = Deadline} = Request}, Now, _Read, Log) when Deadline < Now ->
    done(expire(Request, Log));
handle({resume, #request{write = Write} = Request}, Now, Read, Log) ->
    done(write(Request#request{write = bind(Write, Now, Read, Log)}, Read, Log));
handle({timed_out, Write}, Now, Read, Log) -> done(abandon(remora_name_writes:new(Write), Now, Read, Log));
handle(Event, _Now, Read, Log) -> done(on(Event, Read, Log)).

done(#log{effects = Effects} = Log) -> {lists:reverse(Effects), Log#log{effects = []}}.

emit(Effect, #log{effects = Effects} = Log) -> Log#log{effects = [Effect | Effects]}.

on(ship, _Read, Log) -> ship(Log#log{ship_due = false});
on(gathered, _Read, Log) -> ship(Log#log{gathering = false});
%% The operations of a batch that also has calls are answered first, but acknowledged only with the batch.
on({answer, {part, _}, Refusals}, _Read, Log) -> undo(Refusals, Log);
on({answer, {batch, Last}, Refusals}, Read, #log{batches = Batches} = Log) ->
    Acked = replay_more(Read, undo(Refusals, Log#log{acked = Last, batches = Batches - 1})),
    Shipped = case Acked of
                  #log{seq = Last} -> emit({backlog, false}, Acked);
                  _ -> ship(Acked)
              end,
    wake(backlog, admit_next(Shipped));
%% Writers resume one at a time, so that those who find no room are not decided again.
on(admit, _Read, #log{parked = #{room := Waiting} = Parked, seq = Seq, acked = Acked, backlog_max = Max} = Log)
  when Seq - Acked < Max ->
    case queue:out(Waiting) of
        {{value, First}, Others} -> admit_next(resume([First], Log#log{parked = Parked#{room := Others}}));
        {empty, _} -> Log#log{parked = maps:remove(room, Parked)}
    end;
on(admit, _Read, Log) -> Log;
on({answer, Seq, Answer}, Read, #log{calls = Calls} = Log) ->
    case maps:take(Seq, Calls) of
        {Call, Others} -> answered(Call, Answer, Read, Log#log{calls = Others});
        error -> Log % It was withdrawn.
    end;
on({global_answer, Id, Answer}, Read, #log{in_vm = InVm} = Log) ->
    {Request, Others} = maps:take(Id, InVm),
    name_answered(Request, Answer, vm, Read, untrack(Request, Log#log{in_vm = Others}));
on({ended, Pids}, _Read, #log{entries = Before} = Log) ->
    {Changes, Entries} = remora_local_entries:ended(Pids, Before),
    lists:foldl(fun(Change, Acc) -> log(Change, emit({store, Change}, Acc)) end, Log#log{entries = Entries}, Changes);
%% The removal is logged too, because a later put of the same entry may be on its way to the companion.
on({lost, Scope, Key, Pid, Holder}, Read, Log) ->
    Removal = #removal{scope = Scope, kind = name, key = Key, pid = Pid, reason = conflict},
    case {Read({entry, {Scope, name, Key, Pid}}), claim({Scope, Key}, Log)} of
        {{own, Pid, _, _}, _} -> emit({exit, Pid, {name_conflict, {Scope, Key}, Holder}}, commit([Removal], Log));
        %% The stream comes before the answers, so a claim can be lost before its `ok' is here.
        {_, {_, Pid, _}} -> withdraw(Removal, {taken, Holder}, Log);
        %% The process has given the name up meanwhile.
        _ -> Log
    end;
on({confirmed, Scope, Key, Pid, Stamp}, _Read, #log{calls = Calls} = Log) ->
    case claim({Scope, Key}, Log) of
        {Seq, Pid, Request} -> Log#log{calls = Calls#{Seq := Request#request{stamp = Stamp}}};
        _ -> Log
    end;
on({stamp, Stamp}, Read, #log{entries = Entries} = Log) ->
    Log#log{entries = remora_local_entries:observe_stamp(Stamp, Read, Entries)};
%% A companion that has not confirmed the name cannot tell whether it is gone.
on({name_changed, Name}, _Read, #log{unconfirmed = Unconfirmed} = Log) when is_map_key({global, Name}, Unconfirmed) ->
    Log;
%% A join can change the row of a process of this VM without ending its claim.
on({name_changed, Name}, Read, #log{entries = Entries} = Log) ->
    case remora_local_entries:desired({global, Name}, Entries) of
        {ok, #global_name{pid = Pid}} ->
            case Log#log.shares_global andalso Read({is_claimed, Name, Pid}) of
                true -> Log;
                false -> pass_on(Name, holder(Name, usual_route(Log), Read), Log)
            end;
        error -> Log
    end;
%% The replay finds and reports the claims that have ended without a companion.
on({claim_ended, Name, Pid, Successor}, _Read, #log{link = up, shares_global = true, unconfirmed = Unconfirmed} = Log)
  when not is_map_key({global, Name}, Unconfirmed) ->
    case remora_local_entries:desired({global, Name}, Log#log.entries) of
        {ok, #global_name{pid = Pid}} -> pass_on(Name, Successor, Log);
        _ -> Log
    end;
on({claim_ended, _, _, _}, _Read, Log) -> Log;
%% The next replay starts the scope again, or removes what this VM had in it.
on({scope_ended, Id}, _Read, #log{entries = Entries, stopping = Stopping} = Log) ->
    case not is_map_key(Id, Stopping) andalso (remora_local_entries:is_used(Id, Entries) orelse is_called(Id, Log)) of
        true -> emit(reconnect, Log);
        false -> Log
    end;
on({hidden, IsHidden}, _Read, #log{link = down} = Log) -> Log#log{is_hidden = IsHidden};
on({connected, Supervisor, SharesGlobal}, Read, #log{link = down, entries = Entries} = Log) ->
    Starts = [Item || {Id, _} = Item <- remora_local_entries:desired(Entries), is_start(Id)],
    Starting = Log#log{link = {starting, Supervisor}, shares_global = SharesGlobal},
    replay_if_started(Read, lists:foldl(fun call_again/2, Starting, Starts));
on(live, Read, Log) -> wake(companion, leave_ended_scopes(Read, Log#log{link = up}));
on(disconnected, _Read, #log{calls = Calls, seq = Seq} = Log) ->
    Unanswered = [Request#request{is_repeated = true, stamp = none}
                  || {_, #request{} = Request} <- lists:sort(maps:to_list(Calls))],
    Down = Log#log{link = down, sent = Seq, acked = Seq, unsent = [], batches = 0,
                   calls = #{}, claims = #{}, stopping = #{}, unconfirmed = #{}},
    wake_all(resume(Unanswered, emit({backlog, false}, lists:foldl(fun untrack/2, Down, Unanswered))));
%% Waking every request lets those expire whose callers have given up.
on(tick, Read, #log{unconfirmed = Unconfirmed} = Log) ->
    Due = [Id || {Id, retry} <- maps:to_list(Unconfirmed)],
    wake_all(lists:foldl(fun(Id, Acc) -> retry(Id, Read, Acc) end, Log, Due)).

%% ---- Writes ---------------------------------------------------------------------------------------------------------

bind(#drop{} = Drop, _Now, Read, _Log) -> remora_local_entries:bind(Drop, Read);
bind(#name_write{name = Name, meant = unbound} = Write, Now, Read, #log{registering = Registering} = Log) ->
    Abandoned = [Pid || {Pid, Deadline} <- maps:get(Name, Registering, []), Deadline =< Now],
    remora_name_writes:bind(Write, known_holders(Name, Read, Log), Abandoned, Read);
bind(Write, _Now, _Read, _Log) -> Write.

%% An unregister that was interrupted may have reached only some nodes. What is left to do for it removes no registration
%% that this VM has, so it needs no deadline.
expire(#request{from = From, write = #name_write{action = unregister} = Write, is_repeated = true} = Request, Log) ->
    Rest = Request#request{from = nobody, write = Write#name_write{meant = []}, deadline = infinity},
    resume([Rest], emit({reply, From, {error, timeout}}, Log));
expire(#request{from = From}, Log) -> emit({reply, From, {error, timeout}}, Log).

%% A withdrawal is not held back for batching, because a companion that hangs must find it right after the request.
%% This VM's `global' checks the deadline itself, and remora_fences withdraws its own puts.
abandon(#put{scope = Scope, key = Key, pid = Pid, how = arbitrated}, Now, _Read, Log) ->
    case claim({Scope, Key}, Log) of
        {_, Pid, #request{write = #put{how = arbitrated}, deadline = Deadline}} when Deadline =< Now ->
            send_all(log(#removal{scope = Scope, kind = name, key = Key, pid = Pid, reason = dropped}, Log));
        _ -> Log
    end;
abandon(#name_write{action = Action, name = Name, pid = Pid}, Now, Read, #log{link = up, is_hidden = false} = Log)
  when Action =/= unregister ->
    Deadlines = proplists:get_all_values(Pid, maps:get(Name, Log#log.registering, [])),
    %% It goes on if another caller still waits for the same, or if some nodes have the name already.
    case Deadlines =/= [] andalso lists:max(Deadlines) =< Now andalso Read({otp_holder, Name}) =/= Pid of
        true -> send_all(call(withdrawal, remora_shim:withdraw_name(remora_door:deferred(), Name, Pid), Log));
        false -> Log
    end;
abandon(_Write, _Now, _Read, Log) -> Log.

write(#request{write = flush} = Request, _Read, #log{link = Link, seq = Seq, acked = Acked} = Log) ->
    case Link =:= up andalso Seq > Acked of
        true -> call_unless_full(Request, remora_door:entries([]), Log);
        false -> reply(Request, ok, Log)
    end;
write(#request{write = {ask, Call}} = Request, _Read, #log{link = up} = Log) ->
    call_unless_full(Request, Call, Log);
write(#request{write = {ask, _}} = Request, _Read, Log) -> reply(Request, no_companion, Log);
write(#request{write = ready} = Request, _Read, #log{link = up} = Log) -> reply(Request, ok, Log);
write(#request{write = ready} = Request, _Read, Log) -> park(companion, Request, Log);
write(#request{write = #put{scope = Scope, kind = name, key = Key}} = Request, _Read, #log{claims = Claims} = Log)
  when is_map_key({Scope, Key}, Claims) ->
    park({Scope, Key}, Request, Log);
write(#request{write = Write} = Request, Read, #log{stopping = Stopping} = Log) ->
    case map_size(Stopping) > 0 andalso is_map_key(subject(Write), Stopping) of
        true -> park(stop, Request, Log);
        false -> decide(Request, Read, Log)
    end.

decide(#request{write = Write} = Request, Read, #log{entries = Entries, claims = Claims, link = Link} = Log) ->
    case remora_local_entries:decide(Write, map_size(Claims), Read, Entries) of
        {answer, Answer} -> answer_or_withdraw(Request, Answer, Log);
        {commit, Changes} ->
            case backlog(Write, Read, Log) of
                {_, Length} when Length < Log#log.backlog_max -> reply(Request, ok, commit(Changes, Log));
                {Cause, _} -> park(Cause, Request, Log)
            end;
        {needs_consent, #name_write{}} -> write_name(Request, Read, Log);
        {needs_consent, Decided} when Link =:= up ->
            call_unless_full(Request#request{write = Decided}, remora_local_entries:call(Decided), Log);
        {needs_consent, _} -> park(companion, Request, Log)
    end.

backlog(Write, Read, #log{seq = Seq, acked = Acked} = Log) ->
    case is_for_vm_pg(Write, Log) of
        true -> {backlog, Read(pg_backlog)};
        false -> {room, Seq - Acked}
    end.

is_for_vm_pg(_WriteOrChange, #log{is_hidden = false}) -> false;
is_for_vm_pg(WriteOrChange, _Log) ->
    case subject(WriteOrChange) of
        {pg_scope, _} -> true;
        _ -> false
    end.

%% A drop that finds no entry may be meant for a claim.
answer_or_withdraw(#request{write = #drop{scope = Scope, kind = name, key = Key} = Drop} = Request, NotHeld, Log) ->
    case claim({Scope, Key}, Log) of
        {_, Pid, _} when Drop#drop.holder =:= any; Drop#drop.holder =:= Pid ->
            reply(Request, ok, log(#removal{scope = Scope, kind = name, key = Key, pid = Pid, reason = dropped}, Log));
        _ -> reply(Request, NotHeld, Log)
    end;
answer_or_withdraw(Request, Answer, Log) -> reply(Request, Answer, Log).

call_unless_full(Request, _Call, #log{calls = Calls} = Log) when map_size(Calls) >= ?CALLS_MAX ->
    park(backlog, Request, Log);
call_unless_full(#request{write = Write} = Request, Call, #log{claims = Claims, stopping = Stopping} = Log) ->
    call(Request, Call, case Write of
                            #put{scope = Scope, key = Key} ->
                                Log#log{claims = Claims#{{Scope, Key} => Log#log.seq + 1}};
                            {stop, {Kind, _} = Id} when Kind =:= scope; Kind =:= pg_scope ->
                                Log#log{stopping = Stopping#{Id => []}};
                            _ -> track(Request, Log)
                        end).

call(For, Call, #log{calls = Calls, seq = Before} = Log) ->
    Seq = Before + 1,
    append({call, Seq, Call}, Log#log{calls = Calls#{Seq => For}, last_call = Seq}).

claim(Name, #log{claims = Claims, calls = Calls}) ->
    case Claims of
        #{Name := Seq} ->
            #{Seq := #request{write = #put{pid = Pid}} = Request} = Calls,
            {Seq, Pid, Request};
        #{} -> none
    end.

%% Whether a caller's request about this scope, service, campaign or global name is in flight.
is_called(Id, Log) -> lists:any(fun(Write) -> subject(Write) =:= Id end, writes_in_flight(Log)).

writes_in_flight(#log{calls = Calls, in_vm = InVm}) ->
    [Write || #request{write = Write} <- maps:values(Calls) ++ maps:values(InVm)].

%% What a write or a change starts, ends or alters.
subject(#put{scope = Scope}) -> {scope, Scope};
subject(#entry{scope = Scope}) -> {scope, Scope};
subject({Change, Scope, _, _}) when Change =:= join; Change =:= leave -> {pg_scope, Scope};
subject({start, Id, _}) -> Id;
subject({stop, Id}) -> Id;
subject(#name_write{name = Name}) -> {global, Name};
subject(_) -> none.

answered(withdrawal, _Answer, _Read, Log) -> Log;
answered({replay, Id}, Answer, Read, Log) -> replay_if_started(Read, replayed(Id, Answer, Read, Log));
answered(#request{write = flush} = Request, _Answer, _Read, Log) -> reply(Request, ok, Log);
answered(#request{write = {ask, _}} = Request, Answer, _Read, Log) -> reply(Request, Answer, Log);
answered(#request{write = #name_write{}} = Request, Answer, Read, Log) ->
    name_answered(Request, Answer, companion, Read, untrack(Request, Log));
answered(#request{write = Write, stamp = Stamp} = Request, Answer, Read, #log{entries = Entries} = Log) ->
    Stored = store(remora_local_entries:answered(Write, Answer, Stamp, Read, Entries), Log),
    Released = case Write of
                   #put{scope = Scope, key = Key} -> release({Scope, Key}, Stored);
                   {stop, Id} -> wake(stop, Stored#log{stopping = maps:remove(Id, Log#log.stopping)});
                   _ -> Stored
               end,
    reply(Request, first_answer(Request, Answer), Released).

%% A stop that is repeated may find that its first attempt was carried out.
first_answer(#request{write = {stop, _}, is_repeated = true}, {error, {no_scope, _}}) -> ok;
first_answer(#request{write = {stop, _}, is_repeated = true}, {error, Absent})
  when Absent =:= not_started; Absent =:= not_campaigning -> ok;
first_answer(_Request, Answer) -> Answer.

reply(#request{from = nobody}, _Answer, Log) -> Log;
reply(#request{from = From, write = Write}, Answer, Log) ->
    case is_for_vm_pg(Write, Log) andalso Answer =:= ok of
        true -> emit({reply_after_pg, From, {ok, Answer}}, Log);
        false -> emit({reply, From, {ok, Answer}}, Log)
    end.

release(Name, #log{claims = Claims} = Log) -> wake(Name, Log#log{claims = maps:remove(Name, Claims)}).

park(Cause, Request, #log{parked = Parked} = Log) ->
    Log#log{parked = Parked#{Cause => queue:in(Request, maps:get(Cause, Parked, queue:new()))}}.

wake(Cause, #log{parked = Parked} = Log) ->
    case maps:take(Cause, Parked) of
        {Requests, Others} -> resume(queue:to_list(Requests), Log#log{parked = Others});
        error -> Log
    end.

-spec admit_next(log()) -> log().
admit_next(#log{parked = #{room := _}} = Log) -> emit({again, admit}, Log);
admit_next(Log) -> Log.

wake_all(#log{parked = Parked} = Log) -> lists:foldl(fun wake/2, Log, maps:keys(Parked)).

resume(Requests, Log) -> lists:foldl(fun(Request, Acc) -> emit({again, {resume, Request}}, Acc) end, Log, Requests).

%% ---- Global names ---------------------------------------------------------------------------------------------------

write_name(#request{write = #name_write{action = unregister, meant = []}, is_repeated = false} = Request, _Read, Log) ->
    reply(Request, ok, Log);
write_name(#request{write = #name_write{name = Name}} = Request, Read, #log{link = Link} = Log) ->
    case route(Name, Read, Log) of
        vm -> call_vm(narrow(Request, Read, Log), Log);
        companion when Link =:= up ->
            #request{write = Write} = Narrowed = narrow(Request, Read, Log),
            call_unless_full(Narrowed, remora_name_writes:to_companion(Write, Read), Log);
        companion -> park(companion, Request, Log)
    end.

narrow(#request{is_repeated = false} = Request, _Read, _Log) -> Request;
narrow(#request{write = #name_write{name = Name} = Write} = Request, Read, Log) ->
    Request#request{write = remora_name_writes:repeat(Write, known_holders(Name, Read, Log), Read)}.

usual_route(#log{is_hidden = true}) -> vm;
usual_route(#log{is_hidden = false}) -> companion.

%% The companion would grant a name that it lacks to another process, and could not unregister it. Nor would its write
%% reach a member that it lacks.
route(Name, Read, #log{shares_global = true, link = up} = Log) ->
    case Read({companion_lacks, Name}) of
        true -> vm;
        false -> usual_route(Log)
    end;
route(_Name, _Read, Log) -> usual_route(Log).

holder(Name, vm, Read) -> Read({otp_holder, Name});
holder(Name, companion, Read) -> Read({holder, Name}).

known_holders(Name, Read, #log{entries = Entries} = Log) ->
    Own = case remora_local_entries:desired({global, Name}, Entries) of
              {ok, #global_name{pid = Pid}} -> Pid;
              error -> undefined
          end,
    lists:filter(fun erlang:is_pid/1, [Own, holder(Name, usual_route(Log), Read)]).

call_vm(Request, #log{in_vm = InVm} = Log) when map_size(InVm) >= ?CALLS_MAX -> reply(Request, {error, busy}, Log);
call_vm(#request{write = Write, deadline = Deadline} = Request, #log{in_vm = InVm, last_in_vm = Last} = Log) ->
    case remora_name_writes:to_vm(Write) of
        {ok, Call} ->
            Tracked = track(Request, Log#log{in_vm = InVm#{Last + 1 => Request}, last_in_vm = Last + 1}),
            emit({global, Last + 1, Call, Write#name_write.meant, Deadline}, Tracked);
        {error, _} = Error -> reply(Request, Error, Log)
    end.

track(#request{write = #name_write{action = Action, name = Name, pid = Pid}, deadline = Deadline}, Log)
  when Action =/= unregister ->
    #log{registering = Registering} = Log,
    Log#log{registering = Registering#{Name => [{Pid, Deadline} | maps:get(Name, Registering, [])]}};
track(_Request, Log) -> Log.

untrack(#request{write = #name_write{action = Action, name = Name, pid = Pid}, deadline = Deadline}, Log)
  when Action =/= unregister ->
    #log{registering = Registering} = Log,
    case lists:delete({Pid, Deadline}, maps:get(Name, Registering)) of
        [] -> Log#log{registering = maps:remove(Name, Registering)};
        Others -> Log#log{registering = Registering#{Name := Others}}
    end;
untrack(_Request, Log) -> Log.

name_answered(#request{from = From, write = Write, is_repeated = IsRepeated} = Request, Answer, Route, Read, Log) ->
    #name_write{action = Action, pid = Pid} = Write,
    case {Action, Answer} of
        {_, expired} -> emit({reply, From, {error, timeout}}, Log);
        %% Either way, whoever answered no longer has the registration that it meant.
        {unregister, ok} -> unregistered(Request, Route, Read, Log);
        {unregister, {no, _}} -> unregistered(Request, Route, Read, Log);
        {_, yes} -> reply(Request, yes, registered(Write, Route, Read, Log));
        %% The first attempt was carried out.
        {_, {no, {taken, Pid}}} when IsRepeated -> reply(Request, yes, registered(Write, Route, Read, Log));
        %% The process has the name from an attempt whose outcome this VM never learnt.
        {register, {no, {taken, Pid}}} -> reply(Request, Answer, registered(Write, Route, Read, Log));
        %% The name changed hands before this write was carried out. If its caller still waits, it means the new holder.
        {re_register, {no, _}} when not IsRepeated ->
            resume([Request#request{write = Write#name_write{meant = unbound}}], Log);
        _ -> reply(Request, Answer, Log)
    end.

registered(#name_write{name = Name, pid = Pid, policy = Policy}, Route, Read, Log) ->
    case holder(Name, Route, Read) of
        Pid -> store([{set, {global, Name}, #global_name{pid = Pid, policy = Policy}}], Log);
        %% It is gone again already.
        _ -> Log
    end.

%% The companion may have lost its row while the request waited for the lock, and has then removed nothing.
%% Only an exact stamp counts here, because `any' would also match a later registration.
unregistered(#request{write = #name_write{name = Name, meant = Meant}} = Request, Route, Read, Log) ->
    IsLeft = Route =:= companion andalso Log#log.shares_global
        andalso lists:member(Read({otp_registration, Name}), Meant),
    case IsLeft of
        true -> call_vm(Request, Log);
        false -> reply(Request, ok, forget_unless_held(Name, holder(Name, Route, Read), Log))
    end.

pass_on(Name, Holder, Log) -> forget_unless_held(Name, Holder, report_if_replaced(Name, Holder, Log)).

report_if_replaced(Name, Holder, #log{entries = Entries} = Log) ->
    case remora_local_entries:desired({global, Name}, Entries) of
        {ok, #global_name{pid = Pid} = Value} when is_pid(Holder), Holder =/= Pid ->
            case is_given_away(Name, Holder, Log) of
                true -> Log;
                false -> emit({refused, {global, Name}, Value, {replaced, Holder}}, Log)
            end;
        _ ->
            Log
    end.

%% The stream reports a change before the answer to the write that caused it.
is_given_away(Name, Holder, #log{registering = Registering} = Log) ->
    Unregisters = fun(#name_write{action = unregister, name = Of}) -> Of =:= Name;
                     (_Write) -> false
                  end,
    lists:keymember(Holder, 1, maps:get(Name, Registering, []))
        orelse lists:any(Unregisters, writes_in_flight(Log)).

forget_unless_held(Name, Holder, #log{entries = Entries} = Log) ->
    case remora_local_entries:desired({global, Name}, Entries) of
        {ok, #global_name{pid = Pid}} when Pid =/= Holder -> store([{unset, {global, Name}}], Log);
        _ -> Log
    end.

%% ---- The log --------------------------------------------------------------------------------------------------------

commit(Changes, Log) -> lists:foldl(fun log/2, store(Changes, Log), Changes).

store(Changes, Log) -> lists:foldl(fun(Change, Acc) -> record(Change, emit({store, Change}, Acc)) end, Log, Changes).

record(Change, #log{entries = Before, effects = Effects} = Log) ->
    {New, Entries} = remora_local_entries:record(Change, Before),
    Log#log{entries = Entries, effects = [{monitor, Pid} || Pid <- New] ++ Effects}.

%% Until the replay begins nothing is logged, because it reads the tables.
log(_Change, #log{link = down} = Log) -> Log;
log(_Change, #log{link = {starting, _}} = Log) -> Log;
log(#removal{kind = name} = Removal, Log) -> withdraw(Removal, {error, withdrawn}, Log);
log(Change, Log) ->
    case {remora_local_entries:to_operation(Change), is_for_vm_pg(Change, Log)} of
        {none, _} -> Log;
        %% A hidden companion learns of memberships from this VM's `pg'.
        {_, true} -> Log;
        {Operation, false} -> append(Operation, Log)
    end.

%% Logs the removal of a name. If the same process has a claim on it, that ends with Answer; the claim is sent first,
%% because a batch has its operations before its calls.
withdraw(#removal{scope = Scope, key = Key, pid = Pid} = Removal, Answer, #log{calls = Calls} = Log) ->
    Operation = remora_local_entries:to_operation(Removal),
    case claim({Scope, Key}, Log) of
        {Seq, Pid, Request} ->
            Sent = send_all(Log#log{calls = maps:remove(Seq, Calls)}),
            release({Scope, Key}, reply(Request, Answer, append(Operation, Sent)));
        _ -> append(Operation, Log)
    end.

append(Item, #log{seq = Seq, acked = Acked, unsent = Unsent} = Log) ->
    Flagged = case Seq of
                  Acked -> emit({backlog, true}, Log);
                  _ -> Log
              end,
    Appended = Flagged#log{seq = Seq + 1, unsent = [Item | Unsent]},
    case not Log#log.ship_due andalso may_ship(Appended) of
        true -> emit(ship, Appended#log{ship_due = true});
        false -> Appended
    end.

%% A lone operation goes at once. Those after it gather for a millisecond and until it is acknowledged, so the busier
%% the callers are, the less each one costs. A call, for which a caller waits, does not wait for a single batch.
may_ship(#log{unsent = []}) -> false;
may_ship(#log{seq = Seq, sent = Sent, batch_max = Max}) when Seq - Sent >= Max -> true;
may_ship(#log{batches = Batches, sent = Sent, last_call = LastCall}) when LastCall > Sent -> Batches < 2;
may_ship(#log{batches = Batches, gathering = Gathering}) -> Batches =:= 0 andalso not Gathering.

ship(Log) ->
    case may_ship(Log) of
        true -> send_all(gather(Log));
        false -> Log
    end.

send_all(#log{unsent = Unsent, batch_max = Max} = Log) ->
    Batches = lists:flatmap(fun small_batches/1, remora_door:parts(lists:reverse(Unsent), Max)),
    lists:foldl(fun send/2, Log#log{unsent = []}, Batches).

%% The companion drops a message that exceeds its limit, and the log would never be acknowledged.
small_batches(Items) ->
    case length(Items) > 1 andalso erlang:external_size(Items) > ?BATCH_BYTES_MAX of
        true -> lists:flatmap(fun small_batches/1, remora_door:parts(Items, (length(Items) + 1) div 2));
        false -> [Items]
    end.

gather(#log{gathering = false, sent = Sent, last_call = LastCall} = Log) when LastCall =< Sent ->
    emit(gather, Log#log{gathering = true});
gather(Log) -> Log.

%% A lone call needs no acknowledgement besides its answer, which saves its caller a message.
send([{call, Seq, Call}], #log{batches = 0, seq = Seq, calls = Calls} = Log) when map_size(Calls) =:= 1 ->
    emit({send, [{Seq, Call}]}, emit({backlog, false}, Log#log{sent = Seq, acked = Seq}));
send(Items, #log{sent = Sent, batches = Batches} = Log) ->
    Last = Sent + length(Items),
    emit({send, message(Items, Last)}, Log#log{sent = Last, batches = Batches + 1}).

%% The companion carries out the calls in their order, so the answer to the last one acknowledges the batch.
message(Items, Last) ->
    {Tagged, Operations} = lists:partition(fun(Item) -> is_tuple(Item) andalso element(1, Item) =:= call end, Items),
    Acknowledged = [{Seq, Call} || {call, Seq, Call} <- Tagged] ++ [{{batch, Last}, remora_door:entries([])}],
    case {Tagged, Operations} of
        {[], _} -> [{{batch, Last}, remora_door:entries(Operations)}];
        {_, []} -> Acknowledged;
        {_, _} -> [{{part, Last}, remora_door:entries(Operations)} | Acknowledged]
    end.

undo([{Operation, Why} | Refusals], #log{entries = Entries} = Log) ->
    Refused = remora_local_entries:from_operation(Operation),
    Stays = Why =:= no_scope andalso comes_back(subject(Refused), Log),
    undo(Refusals, case remora_local_entries:refused(Refused, Entries) of
                       {Change, Logged} when not Stays ->
                           emit({refused, Change, none, Why}, lists:foldl(fun log/2, store([Change], Log), Logged));
                       _ -> Log
                   end);
undo([], Log) -> Log;
undo(_Unexpected, Log) -> emit(reconnect, Log).

%% A companion that shuts down ends its scopes first. The next replay starts them again, so their entries must stay.
comes_back(Id, #log{entries = Entries, unconfirmed = Unconfirmed}) ->
    remora_local_entries:desired(Id, Entries) =/= error andalso maps:find(Id, Unconfirmed) =/= {ok, refused}.

%% A hidden companion is not sent the memberships, so it cannot refuse those of a scope that it does not have.
leave_ended_scopes(_Read, #log{is_hidden = false} = Log) -> Log;
leave_ended_scopes(Read, #log{entries = Entries} = Log) ->
    undo([{Join, no_scope} || Join <- remora_local_entries:memberships(Entries), not Read({runs, subject(Join)})], Log).

%% ---- Replay ---------------------------------------------------------------------------------------------------------

is_start(Id) -> lists:member(element(1, Id), [scope, pg_scope, service]).

call_again({Id, Value}, Log) -> call({replay, Id}, remora_local_entries:replay_call(Id, Value), set_status(Id, sent, Log)).

%% An election reads its state from disk before it takes campaigns, so the starts are answered first. Joins are counted,
%% so they must all precede any later leave; entries can follow in parts.
replay_if_started(Read, #log{link = {starting, Supervisor}, calls = Calls, entries = Entries} = Log)
  when map_size(Calls) =:= 0 ->
    Begun = append({replay, Supervisor}, Log#log{link = {replaying, remora_local_entries:entry_ids(Entries)}}),
    Joined = lists:foldl(fun log/2, Begun, remora_local_entries:memberships(Entries)),
    Rest = [Item || {Id, _} = Item <- remora_local_entries:desired(Entries), not is_start(Id)],
    replay_more(Read, lists:foldl(fun(Item, Acc) -> replay_one(Item, Read, Acc) end, Joined, Rest));
replay_if_started(_Read, Log) -> Log.

%% The name has ended with the previous companion.
replay_one({{global, _}, _} = Item, _Read, #log{shares_global = false} = Log) -> call_again(Item, Log);
replay_one({{global, Name} = Id, #global_name{pid = Pid} = Value}, Read, #log{is_hidden = IsHidden} = Log) ->
    Holder = Read({otp_holder, Name}),
    case Holder =:= Pid orelse Read({is_claimed, Name, Pid}) of
        %% A hidden companion only copies the name.
        true when IsHidden -> confirm(Id, Log);
        %% The companion gets it from `global'. Registering it again could undo another node's unregister.
        true -> call({replay, Id}, remora_shim:whereis_name(remora_door:deferred(), Name),
                     set_status(Id, sent, Log));
        %% Another node has unregistered or replaced it meanwhile.
        false when Holder =:= undefined -> give_up(Id, Value, unregistered, Log);
        false -> give_up(Id, Value, {taken, Holder}, Log)
    end;
replay_one(Item, _Read, Log) -> call_again(Item, Log).

%% Each part has the entries as they are now, so writes can go on between the parts.
replay_more(Read, #log{link = {replaying, Ids}, seq = Seq, acked = Acked, backlog_max = Max} = Log)
  when Seq - Acked < Max ->
    replay_entries(Ids, Log#log.batch_max, Read, Log);
replay_more(_Read, Log) -> Log.

replay_entries([], _Space, _Read, #log{seq = Seq} = Log) -> append(replayed, Log#log{link = {replayed, Seq + 1}});
replay_entries(Later, 0, _Read, Log) -> Log#log{link = {replaying, Later}};
replay_entries([{Scope, Kind, Key, Pid} = Id | Ids], Space, Read, Log) ->
    case Read({entry, Id}) of
        {own, Pid, Metadata, Stamp} ->
            Entry = #entry{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata, stamp = Stamp},
            replay_entries(Ids, Space - 1, Read, log(Entry, Log));
        _ -> replay_entries(Ids, Space, Read, Log)
    end.

replayed(Id, Answer, Read, #log{entries = Entries} = Log) ->
    case {remora_local_entries:desired(Id, Entries), Id, Answer} of
        %% It has ended meanwhile.
        {error, _, _} -> confirm(Id, Log);
        {{ok, #global_name{} = Value}, {global, Name}, _} -> replayed_name(Name, Value, Answer, Read, Log);
        _ when Answer =:= ok; Answer =:= running -> confirm(Id, Log);
        {{ok, Value}, {campaign, _, _}, {error, Why}} when Why =/= timeout -> give_up(Id, Value, Why, Log);
        %% A scope or service stays desired, because the next companion may accept it.
        {{ok, Value}, _, {error, Why}} when Why =/= timeout ->
            emit({refused, Id, Value, Why}, set_status(Id, refused, Log));
        _ -> set_status(Id, retry, Log)
    end.

replayed_name(Name, #global_name{pid = Pid} = Value, Answer, Read, #log{link = Link} = Log) ->
    Id = {global, Name},
    case Answer of
        _ when Answer =:= Pid; Answer =:= yes; Answer =:= {no, {taken, Pid}} ->
            case Link of
                up -> on({name_changed, Name}, Read, confirm(Id, Log));
                _ -> confirm(Id, Log) % Readers do not see this companion's names yet.
            end;
        {no, Why} -> give_up(Id, Value, Why, Log);
        %% The lock round has failed, the companion has yet to join `global', or the name is gone, which the retry finds.
        _ -> set_status(Id, retry, Log)
    end.

%% A retry must not overtake the answer to a caller's request that ends or replaces the same thing.
retry(Id, Read, #log{entries = Entries} = Log) ->
    case {remora_local_entries:desired(Id, Entries), is_called(Id, Log)} of
        {error, _} -> confirm(Id, Log);
        {{ok, Value}, false} -> replay_one({Id, Value}, Read, Log);
        {_, true} -> Log
    end.

set_status(Id, Status, #log{unconfirmed = Unconfirmed} = Log) -> Log#log{unconfirmed = Unconfirmed#{Id => Status}}.

confirm(Id, #log{unconfirmed = Unconfirmed} = Log) -> Log#log{unconfirmed = maps:remove(Id, Unconfirmed)}.

give_up(Id, Value, Why, Log) -> emit({refused, Id, Value, Why}, store([{unset, Id}], confirm(Id, Log))).
