%%% @doc The log of this VM's writes, as a pure state machine: events and the time go in, effects come out.
%%%
%%% Every write gets its place in one sequence. One that needs no consent is stored and answered at once; any other is a
%%% request in the same sequence, and is stored when the companion agrees. The log is kept only until the companion has
%%% acknowledged it. Each new connection begins with a replay of the tables instead, so no fault needs its own repair.
%%%
%%%   down -> starting (scopes and services) -> replaying (entries, in parts) -> replayed -> up
%%%
%%% The caller carries out all effects in their order before the next event, so that Read sees every stored change.
%%% @private
-module(remora_shipper).

-export([new/2, limits/0, handle/4, progress/1]).

-export_type([shipper/0, event/0, effect/0]).

-type request() :: {From :: term(), remora_holdings:write() | flush | ready, remora_time:deadline()}.
-type event() :: {write, request()}
               | {ended, [pid()]}
               | ship | gathered | tick
               | {connected, Keeper :: pid()} | live | disconnected
               | {answer, call(), Answer :: term()}
               | {lost, atom(), Key :: term(), pid(), Holder :: pid()}
               | {confirmed, atom(), Key :: term(), pid(), Stamp :: non_neg_integer()}
               | {stamp, non_neg_integer()}
               | {name_changed, Name :: term()}
               | {scope_ended, scope()}.
-type effect() :: {store, remora_holdings:change()}
                | {monitor, pid()}
                | {reply, From :: term(), {ok, Answer :: term()} | {error, timeout}}
                | {send, [{call(), remora_door:request()}]}
                | {again, event()}       % To be handled after the other effects.
                | ship                   % The event `ship' is wanted after the events that are queued now.
                | gather                 % The event `gathered' is wanted in a millisecond.
                | {backlog, boolean()}   % Whether the companion lacks any operation.
                | {exit, pid(), Reason :: term()}
                | {refused, remora_holdings:id() | remora_holdings:change(), Value :: term(), Why :: term()}
                | reconnect.
-type call() :: pos_integer() | {part | batch, Last :: pos_integer()}.
-type name() :: {atom(), Key :: term()}.
-type scope() :: {scope | pg_scope, atom()}.

-record(ask, {
    request :: request() | {replay, remora_holdings:id()},
    stamp = none :: non_neg_integer() | none
}).
-record(shipper, {
    holdings :: remora_holdings:holdings(),
    backlog_max :: pos_integer(),
    batch_max :: pos_integer(),
    link = down :: down | {starting, pid()} | {replaying, [remora_holdings:entry()]} | {replayed, pos_integer()} | up,
    seq = 0 :: non_neg_integer(),
    sent = 0 :: non_neg_integer(),
    acked = 0 :: non_neg_integer(),
    %% What lies between `sent' and `seq', newest first.
    open = [] :: [term()],
    last_ask = 0 :: non_neg_integer(),
    batches = 0 :: non_neg_integer(), % In flight.
    ship_due = false :: boolean(),
    gathering = false :: boolean(),
    asks = #{} :: #{pos_integer() => #ask{}},
    claims = #{} :: #{name() => pos_integer()},
    stopping = #{} :: #{scope() => []},
    unconfirmed = #{} :: #{remora_holdings:id() => asked | retry | refused},
    %% Requests that wait, newest first.
    parked = #{} :: #{backlog | companion | stop | name() => [request()]},
    %% Newest first, and empty between events.
    effects = [] :: [effect()]
}).
-opaque shipper() :: #shipper{}.

-define(ASKS_MAX, 65_536).
-define(BATCH_BYTES_MAX, 256 bsl 10).

%% @doc Stored are the changes that would produce the tables as they are.
-spec new(Stored :: [remora_holdings:change()], Limits :: map()) -> {[effect()], shipper()}.
new(Stored, #{backlog := Backlog, batch := Batch} = Limits) ->
    Holdings = remora_holdings:new(maps:without([backlog, batch], Limits)),
    done(lists:foldl(fun record/2, #shipper{holdings = Holdings, backlog_max = Backlog, batch_max = Batch}, Stored)).

-spec limits() -> map().
limits() -> maps:merge(remora_holdings:limits(), #{backlog => 10_000, batch => 1_000}).

%% @doc How much of the replay the companion has answered. Global names come last, because they need the cluster's lock.
-spec progress(shipper()) -> none | entries | all.
progress(#shipper{link = {replayed, End}, acked = Acked, unconfirmed = Unconfirmed}) when Acked >= End ->
    case lists:member(asked, maps:values(Unconfirmed)) of
        true -> entries;
        false -> all
    end;
progress(_) -> none.

-spec handle(event(), NowMs :: integer(), remora_holdings:read(), shipper()) -> {[effect()], shipper()}.
handle({write, {From, _, Deadline}}, Now, _Read, S) when Deadline < Now -> {[{reply, caller(From), {error, timeout}}], S};
handle(Event, _Now, Read, S) -> done(on(Event, Read, S)).

done(#shipper{effects = Effects} = S) -> {lists:reverse(Effects), S#shipper{effects = []}}.

emit(Effect, #shipper{effects = Effects} = S) -> S#shipper{effects = [Effect | Effects]}.

on({write, Request}, Read, S) -> write(Request, Read, S);
on(ship, _Read, S) -> ship(S#shipper{ship_due = false});
on(gathered, _Read, S) -> ship(S#shipper{gathering = false});
on({answer, {part, _}, Refusals}, _Read, S) -> undo(Refusals, S);
on({answer, {batch, Last}, Refusals}, Read, #shipper{batches = Batches} = S) ->
    Acked = replay_more(Read, undo(Refusals, S#shipper{acked = Last, batches = Batches - 1})),
    wake(backlog, case Acked of
                      #shipper{seq = Last} -> emit({backlog, false}, Acked);
                      _ -> ship(Acked)
                  end);
on({answer, Seq, Answer}, Read, #shipper{asks = Asks} = S) ->
    case maps:take(Seq, Asks) of
        {Ask, Others} -> answered(Ask, Answer, Read, S#shipper{asks = Others});
        error -> S % It was withdrawn.
    end;
on({ended, Pids}, _Read, #shipper{holdings = Before} = S) ->
    {Changes, Holdings} = remora_holdings:ended(Pids, Before),
    lists:foldl(fun(Change, Acc) -> log(Change, emit({store, Change}, Acc)) end, S#shipper{holdings = Holdings}, Changes);
%% The drop is logged too, because a later put of the same entry may be on its way to the companion. The stream comes
%% before the answers, so a claim can be lost before its `ok' is here.
on({lost, Scope, Key, Pid, Holder}, Read, S) ->
    Drop = {drop, Scope, name, Key, Pid, conflict},
    case {Read({entry, {Scope, name, Key, Pid}}), claim({Scope, Key}, S)} of
        {{own, Pid, _, _}, _} -> emit({exit, Pid, {name_conflict, {Scope, Key}, Holder}}, commit([Drop], S));
        {_, {_, Pid, _}} -> withdraw(Drop, {taken, Holder}, S);
        _ -> S
    end;
on({confirmed, Scope, Key, Pid, Stamp}, _Read, #shipper{asks = Asks} = S) ->
    case claim({Scope, Key}, S) of
        {Seq, Pid, Ask} -> S#shipper{asks = Asks#{Seq := Ask#ask{stamp = Stamp}}};
        _ -> S
    end;
on({stamp, Stamp}, Read, #shipper{holdings = Holdings} = S) ->
    S#shipper{holdings = remora_holdings:observe_stamp(Stamp, Read, Holdings)};
on({name_changed, Name}, Read, #shipper{holdings = Holdings, unconfirmed = Unconfirmed} = S) ->
    Id = {global, Name},
    case remora_holdings:wanted(Id, Holdings) of
        {ok, {Pid, _, _}} when not is_map_key(Id, Unconfirmed) -> store([{unset, Id} || Read({holder, Name}) =/= Pid], S);
        _ -> S
    end;
on({scope_ended, Id}, _Read, #shipper{holdings = Holdings} = S) ->
    case not is_map_key(Id, S#shipper.stopping) andalso (remora_holdings:is_used(Id, Holdings) orelse is_asked(Id, S)) of
        true -> emit(reconnect, S);
        false -> S
    end;
on({connected, Keeper}, Read, #shipper{link = down, holdings = Holdings} = S) ->
    Starts = [Wanted || {Id, _} = Wanted <- remora_holdings:wanted(Holdings), is_start(Id)],
    replay_if_started(Read, lists:foldl(fun ask_again/2, S#shipper{link = {starting, Keeper}}, Starts));
on(live, _Read, S) -> wake(companion, S#shipper{link = up});
on(disconnected, _Read, #shipper{asks = Asks, seq = Seq} = S) ->
    Unanswered = [retried(Request) || {_, #ask{request = {_, _, _} = Request}} <- lists:sort(maps:to_list(Asks))],
    Down = S#shipper{link = down, sent = Seq, acked = Seq, open = [], batches = 0,
                     asks = #{}, claims = #{}, stopping = #{}, unconfirmed = #{}},
    wake_all(resubmit(Unanswered, emit({backlog, false}, Down)));
on(tick, Read, #shipper{unconfirmed = Unconfirmed} = S) ->
    wake_all(lists:foldl(fun(Id, Acc) -> retry(Id, Read, Acc) end, S, [Id || {Id, retry} <- maps:to_list(Unconfirmed)])).

%% ---- Writes -----------------------------------------------------------------------------------------------------------

write({From, flush, _} = Request, _Read, #shipper{link = Link, seq = Seq, acked = Acked} = S) ->
    case Link =:= up andalso Seq > Acked of
        true -> ask_unless_full(Request, remora_door:entries([]), S);
        false -> reply(From, ok, S)
    end;
write({From, ready, _}, _Read, #shipper{link = up} = S) -> reply(From, ok, S);
write({_, ready, _} = Request, _Read, S) -> park(companion, Request, S);
write({_, {put, Scope, name, Key, _, _, _}, _} = Request, _Read, #shipper{claims = Claims} = S)
  when is_map_key({Scope, Key}, Claims) ->
    park({Scope, Key}, Request, S);
%% The answer to a stop clears the scope, which would also remove whatever was written or started behind the stop.
write({_, Write, _} = Request, Read, #shipper{stopping = Stopping} = S) ->
    case map_size(Stopping) > 0 andalso is_map_key(subject(Write), Stopping) of
        true -> park(stop, Request, S);
        false -> decide(Request, Read, S)
    end.

decide({From, Write, _} = Request, Read, #shipper{holdings = Holdings, claims = Claims} = S) ->
    case remora_holdings:decide(Write, map_size(Claims), Read, Holdings) of
        {answer, Answer} -> answer_or_withdraw(Request, Answer, S);
        {commit, _} when S#shipper.seq - S#shipper.acked >= S#shipper.backlog_max -> park(backlog, Request, S);
        {commit, Changes} -> reply(From, ok, commit(Changes, S));
        {ask, Call} when S#shipper.link =:= up -> ask_unless_full(Request, Call, S);
        {ask, _} -> park(companion, Request, S)
    end.

answer_or_withdraw({From, {drop, Scope, name, Key, _}, _}, _NotHeld, #shipper{claims = Claims} = S)
  when is_map_key({Scope, Key}, Claims) ->
    {_, Pid, _} = claim({Scope, Key}, S),
    reply(From, ok, log({drop, Scope, name, Key, Pid, dropped}, S));
answer_or_withdraw({From, _, _}, Answer, S) -> reply(From, Answer, S).

ask_unless_full(Request, _Call, #shipper{asks = Asks} = S) when map_size(Asks) >= ?ASKS_MAX -> park(backlog, Request, S);
ask_unless_full({_, {put, Scope, name, Key, _, _, _}, _} = Request, Call, #shipper{claims = Claims, seq = Seq} = S) ->
    ask(Request, Call, S#shipper{claims = Claims#{{Scope, Key} => Seq + 1}});
ask_unless_full({_, {unwant, {Kind, _} = Id}, _} = Request, Call, #shipper{stopping = Stopping} = S)
  when Kind =:= scope; Kind =:= pg_scope ->
    ask(Request, Call, S#shipper{stopping = Stopping#{Id => []}});
ask_unless_full(Request, Call, S) -> ask(Request, Call, S).

ask(Request, Call, #shipper{asks = Asks, seq = Before} = S) ->
    Seq = Before + 1,
    append({ask, Seq, Call}, S#shipper{asks = Asks#{Seq => #ask{request = Request}}, last_ask = Seq}).

claim(Name, #shipper{claims = Claims, asks = Asks}) ->
    case Claims of
        #{Name := Seq} ->
            #{Seq := #ask{request = {_, {put, _, _, _, Pid, _, _}, _}} = Ask} = Asks,
            {Seq, Pid, Ask};
        #{} -> none
    end.

is_asked(Id, #shipper{asks = Asks}) -> [] =/= [W || #ask{request = {_, W, _}} <- maps:values(Asks), subject(W) =:= Id].

%% What a write starts, ends or adds to.
subject({put, Scope, _, _, _, _, _}) -> {scope, Scope};
subject({join, Scope, _, _}) -> {pg_scope, Scope};
subject({want, Id, _}) -> Id;
subject({unwant, Id}) -> Id;
subject({Register, Name, _, _}) when Register =:= register_name; Register =:= re_register_name -> {global, Name};
subject(_) -> none.

answered(#ask{request = {replay, Id}}, Answer, Read, S) -> replay_if_started(Read, replayed(Id, Answer, Read, S));
answered(#ask{request = {From, flush, _}}, _Answer, _Read, S) -> reply(From, ok, S);
answered(#ask{request = {From, Write, _}, stamp = Stamp}, Answer, Read, #shipper{holdings = Holdings} = S) ->
    Changes = remora_holdings:answered(Write, Answer, Stamp, Read, Holdings),
    Stored = store(Changes, S),
    reply(From, first_answer(From, Write, Answer),
          case {Write, Answer} of
              {{put, Scope, name, Key, _, _, _}, _} -> release({Scope, Key}, Stored);
              {{unwant, {global, Name} = Id}, ok} -> on({name_changed, Name}, Read, confirm(Id, Stored));
              {{unwant, Id}, _} -> wake(stop, Stored#shipper{stopping = maps:remove(Id, S#shipper.stopping)});
              _ -> Stored
          end).

%% A request that is repeated may find that its first attempt was carried out.
retried({{retried, _}, _, _} = Request) -> Request;
retried({From, Write, Deadline}) -> {{retried, From}, Write, Deadline}.

first_answer({retried, _}, {register_name, _, Pid, _}, {no, {taken, Pid}}) -> yes;
first_answer({retried, _}, {unwant, _}, {error, {no_scope, _}}) -> ok;
first_answer({retried, _}, {unwant, _}, {error, Absent}) when Absent =:= not_started; Absent =:= not_campaigning -> ok;
first_answer(_From, _Write, Answer) -> Answer.

caller({retried, From}) -> From;
caller(From) -> From.

reply(From, Answer, S) -> emit({reply, caller(From), {ok, Answer}}, S).

release(Name, #shipper{claims = Claims} = S) -> wake(Name, S#shipper{claims = maps:remove(Name, Claims)}).

park(Cause, Request, #shipper{parked = Parked} = S) -> S#shipper{parked = Parked#{Cause => [Request | maps:get(Cause, Parked, [])]}}.

wake(Cause, #shipper{parked = Parked} = S) ->
    case maps:take(Cause, Parked) of
        {Requests, Others} -> resubmit(lists:reverse(Requests), S#shipper{parked = Others});
        error -> S
    end.

wake_all(#shipper{parked = Parked} = S) -> lists:foldl(fun wake/2, S, maps:keys(Parked)).

resubmit(Requests, S) -> lists:foldl(fun(Request, Acc) -> emit({again, {write, Request}}, Acc) end, S, Requests).

%% ---- The log ----------------------------------------------------------------------------------------------------------

commit(Changes, S) -> lists:foldl(fun log/2, store(Changes, S), Changes).

store(Changes, S) -> lists:foldl(fun(Change, Acc) -> record(Change, emit({store, Change}, Acc)) end, S, Changes).

record(Change, #shipper{holdings = Before, effects = Effects} = S) ->
    {New, Holdings} = remora_holdings:record(Change, Before),
    S#shipper{holdings = Holdings, effects = [{monitor, Pid} || Pid <- New] ++ Effects}.

%% Until the replay begins nothing is logged, because it reads the tables.
log(_Change, #shipper{link = down} = S) -> S;
log(_Change, #shipper{link = {starting, _}} = S) -> S;
log({drop, _, name, _, _, _} = Drop, S) -> withdraw(Drop, {error, withdrawn}, S);
log(Change, S) ->
    case remora_holdings:is_logged(Change) of
        true -> append(Change, S);
        false -> S
    end.

%% Logs the drop of a name. If the same process has a claim on it, that ends with Answer; the claim is sent first, because
%% a batch has its operations before its requests.
withdraw({drop, Scope, name, Key, Pid, _} = Drop, Answer, #shipper{asks = Asks} = S) ->
    case claim({Scope, Key}, S) of
        {Seq, Pid, #ask{request = {From, _, _}}} ->
            Sent = send_open(S#shipper{asks = maps:remove(Seq, Asks)}),
            release({Scope, Key}, reply(From, Answer, append(Drop, Sent)));
        _ -> append(Drop, S)
    end.

append(Item, #shipper{seq = Seq, acked = Acked, open = Open, effects = Effects} = S) ->
    Appended = S#shipper{seq = Seq + 1, open = [Item | Open], effects = [{backlog, true} || Seq =:= Acked] ++ Effects},
    case not S#shipper.ship_due andalso may_ship(Appended) of
        true -> emit(ship, Appended#shipper{ship_due = true});
        false -> Appended
    end.

%% A lone operation goes at once. Those behind it gather for a millisecond and until it is acknowledged, so the busier the
%% callers are, the less each one costs. A request, for which a caller waits, does not wait behind a single batch.
may_ship(#shipper{open = []}) -> false;
may_ship(#shipper{seq = Seq, sent = Sent, batch_max = Max}) when Seq - Sent >= Max -> true;
may_ship(#shipper{batches = Batches, sent = Sent, last_ask = LastAsk}) when LastAsk > Sent -> Batches < 2;
may_ship(#shipper{batches = Batches, gathering = Gathering}) -> Batches =:= 0 andalso not Gathering.

ship(S) ->
    case may_ship(S) of
        true -> send_open(gather(S));
        false -> S
    end.

send_open(#shipper{open = Open, batch_max = Max} = S) ->
    lists:foldl(fun send/2, S#shipper{open = []}, lists:flatmap(fun small_batches/1, remora_door:parts(lists:reverse(Open), Max))).

%% The companion drops a message that exceeds its limit, and the log would never be acknowledged.
small_batches(Items) ->
    case length(Items) > 1 andalso erlang:external_size(Items) > ?BATCH_BYTES_MAX of
        true -> lists:flatmap(fun small_batches/1, remora_door:parts(Items, (length(Items) + 1) div 2));
        false -> [Items]
    end.

gather(#shipper{gathering = false, sent = Sent, last_ask = LastAsk} = S) when LastAsk =< Sent ->
    emit(gather, S#shipper{gathering = true});
gather(S) -> S.

%% A lone request needs no acknowledgement besides its answer, which saves its caller a message.
send([{ask, Seq, Call}], #shipper{batches = 0, seq = Seq, asks = Asks} = S) when map_size(Asks) =:= 1 ->
    emit({send, [{Seq, Call}]}, emit({backlog, false}, S#shipper{sent = Seq, acked = Seq}));
send(Items, #shipper{sent = Sent, batches = Batches} = S) ->
    Last = Sent + length(Items),
    emit({send, calls(Items, Last)}, S#shipper{sent = Last, batches = Batches + 1}).

%% The companion carries out the calls in their order, so the answer to the last one acknowledges the batch.
calls(Items, Last) ->
    case lists:partition(fun(Item) -> is_tuple(Item) andalso element(1, Item) =:= ask end, Items) of
        {[], Operations} -> [{{batch, Last}, remora_door:entries(Operations)}];
        {Asks, Operations} ->
            [{{part, Last}, remora_door:entries(Operations)} || Operations =/= []]
                ++ [{Seq, Call} || {ask, Seq, Call} <- Asks] ++ [{{batch, Last}, remora_door:entries([])}]
    end.

undo([{Operation, Why} | Refusals], #shipper{holdings = Holdings} = S) ->
    Stays = Why =:= no_scope andalso comes_back(subject(Operation), S),
    undo(Refusals, case remora_holdings:refused(Operation, Holdings) of
                       {Change, Logged} when not Stays ->
                           emit({refused, Change, none, Why}, lists:foldl(fun log/2, store([Change], S), Logged));
                       _ -> S
                   end);
undo([], S) -> S;
undo(_Unexpected, S) -> emit(reconnect, S).

%% A companion that shuts down ends its scopes first. The next replay starts them again, so their entries must stay.
comes_back(Id, #shipper{holdings = Holdings, unconfirmed = Unconfirmed}) ->
    remora_holdings:wanted(Id, Holdings) =/= error andalso maps:find(Id, Unconfirmed) =/= {ok, refused}.

%% ---- Replay -----------------------------------------------------------------------------------------------------------

is_start(Id) -> lists:member(element(1, Id), [scope, pg_scope, service]).

ask_again({Id, Value}, #shipper{unconfirmed = Unconfirmed} = S) ->
    ask({replay, Id}, remora_holdings:replay_request(Id, Value), S#shipper{unconfirmed = Unconfirmed#{Id => asked}}).

%% An election reads its state from disk before it takes campaigns, so the starts are answered first. Joins are counted,
%% so they must all precede any later leave; entries can follow in parts.
replay_if_started(Read, #shipper{link = {starting, Keeper}, asks = Asks, holdings = Holdings} = S) when map_size(Asks) =:= 0 ->
    Joined = lists:foldl(fun append/2, S#shipper{link = {replaying, remora_holdings:entries(Holdings)}},
                         [{replay, Keeper} | remora_holdings:memberships(Holdings)]),
    Rest = [Wanted || {Id, _} = Wanted <- remora_holdings:wanted(Holdings), not is_start(Id)],
    replay_more(Read, lists:foldl(fun(Wanted, Acc) -> replay_one(Wanted, Read, Acc) end, Joined, Rest));
replay_if_started(_Read, S) -> S.

%% This VM's `global' keeps a name without the companion. If it had the name and has it no more, another node has
%% unregistered or replaced it meanwhile, and a replay would undo that.
replay_one({{global, Name} = Id, {Pid, _, true} = Value} = Wanted, Read, S) ->
    case Read({otp_holder, Name}) of
        Pid -> ask_again(Wanted, S);
        undefined -> give_up(Id, Value, unregistered, S);
        Holder -> give_up(Id, Value, {taken, Holder}, S)
    end;
replay_one(Wanted, _Read, S) -> ask_again(Wanted, S).

%% Each part has the entries as they are now, so writes can go on between the parts.
replay_more(Read, #shipper{link = {replaying, Entries}, seq = Seq, acked = Acked} = S) when Seq - Acked < S#shipper.backlog_max ->
    replay_entries(Entries, S#shipper.batch_max, Read, S);
replay_more(_Read, S) -> S.

replay_entries([], _, _Read, #shipper{seq = Seq} = S) -> append(replayed, S#shipper{link = {replayed, Seq + 1}});
replay_entries(Later, 0, _Read, S) -> S#shipper{link = {replaying, Later}};
replay_entries([{Scope, Kind, Key, Pid} = Entry | Entries], Room, Read, S) ->
    case Read({entry, Entry}) of
        {own, Pid, Metadata, Stamp} ->
            replay_entries(Entries, Room - 1, Read, append({put, Scope, Kind, Key, Pid, Metadata, Stamp}, S));
        _ -> replay_entries(Entries, Room, Read, S)
    end.

replayed(Id, Answer, Read, #shipper{holdings = Holdings, unconfirmed = Unconfirmed, link = Link} = S) ->
    case {remora_holdings:wanted(Id, Holdings), Id, Answer} of
        {error, _, _} -> confirm(Id, S);
        {{ok, {Pid, Policy, InOtp}}, {global, Name}, _} when Answer =:= yes; Answer =:= {no, {taken, Pid}} ->
            Confirmed = store([{set, Id, {Pid, Policy, true}} || not InOtp, Read({otp_holder, Name}) =:= Pid], confirm(Id, S)),
            case Link of
                up -> on({name_changed, Name}, Read, Confirmed);
                _ -> Confirmed % Readers do not see this companion's names yet.
            end;
        _ when Answer =:= ok; Answer =:= running -> confirm(Id, S);
        {{ok, Value}, {global, _}, {no, Why}} -> give_up(Id, Value, Why, S);
        {{ok, Value}, {campaign, _, _}, {error, Why}} when Why =/= timeout -> give_up(Id, Value, Why, S);
        {{ok, Value}, {Kind, _}, {error, Why}} when Kind =/= global, Why =/= timeout ->
            emit({refused, Id, Value, Why}, S#shipper{unconfirmed = Unconfirmed#{Id => refused}});
        _ -> S#shipper{unconfirmed = Unconfirmed#{Id => retry}}
    end.

%% A retry must not overtake the answer to a caller's request that ends or replaces the same thing.
retry(Id, Read, #shipper{holdings = Holdings} = S) ->
    case {remora_holdings:wanted(Id, Holdings), is_asked(Id, S)} of
        {error, _} -> confirm(Id, S);
        {{ok, Value}, false} -> replay_one({Id, Value}, Read, S);
        {_, true} -> S
    end.

confirm(Id, #shipper{unconfirmed = Unconfirmed} = S) -> S#shipper{unconfirmed = maps:remove(Id, Unconfirmed)}.

give_up(Id, Value, Why, S) -> emit({refused, Id, Value, Why}, store([{unset, Id}], confirm(Id, S))).
