%%% @doc What a process does to reach an entity: it gives a letter to the sender of the key's shard,
%%% and waits for the outcome.
%%%
%%% The compiler lets a `receive' skip the messages that are older than a reference, if the reference
%%% reaches it as an argument. So every function that waits takes the alias, and is a tail call.
%%% @private
-module(remora_entity_client).

-export([send/3, call/4, call_server/4, ask/4, ask_shard/4, whereis/3]).
-export([expect/3, forward/5, withdraw/3, check_key/1]).
-export_type([ticket/0]).

-include("remora_entity.hrl").

-type id() :: remora_entity_kind:id().
-opaque ticket() :: {LetterId :: integer(), Caller :: pid(), remora_barrier:writes() | none}.
-type result(Value) :: {ok, Value} | {error, remora_entity_error:error()}.

-define(KEY_BYTES_MAX, 1_024).
-define(CONGESTED_MS, 500). % A full buffer that is being emptied makes its senders wait this long.
-define(FULL_QUEUE_MS, 10).
-define(HEAP_BINARY_BYTES, 64).
-define(ASK_MS, 400).
-define(POLL_MIN_MS, 2).
-define(POLL_MAX_MS, 100).

-record(request, {
    kind :: #kind{},
    sender :: pid(),
    letter :: #letter{},
    mode :: remora_entity_outbox:mode(),
    caller :: pid(),
    writes :: remora_barrier:writes() | none,
    began_at :: integer(),
    %% The monitor of the entity, once the sender no longer follows the call.
    monitor = none :: reference() | none
}).

-spec send(id(), Key :: term(), Message :: term()) -> ok | {error, remora_entity_error:error()}.
send(Id, Key, Message) ->
    Ticket = ticket(self(), remora_barrier:writes()),
    request(Id, {key, Key}, fun(_) -> message(Message) end, send, Ticket).

%% @doc The message has the alias in it. The answer to it is that of `gen:reply/2' or of
%% {@link remora_reply}.
-spec call(id(), Key :: term(), fun((Alias :: reference()) -> {ok, term()} | {error, binary()}),
           timeout()) -> result(term()).
call(Id, Key, MakeMessage, Timeout) ->
    MakeBody = fun(Alias) ->
                       case MakeMessage(Alias) of
                           {ok, Message} -> message(Message);
                           {error, Why} -> {error, {bad_message, Why}}
                       end
               end,
    remora_entity_telemetry:span(call, Id, Key, fun() -> request(Id, {key, Key}, MakeBody, Timeout) end).

-dialyzer({no_improper_lists, call_server/4}).
-spec call_server(id(), Key :: term(), Request :: term(), timeout()) -> result(term()).
call_server(Id, Key, Request, Timeout) ->
    call(Id, Key, fun(Alias) -> {ok, {'$gen_call', {self(), [alias | Alias]}, Request}} end, Timeout).

%% @doc Reserves the place of a call among the caller's letters. It is followed by forward/5 or
%% withdraw/3. The call's timeout is unknown, and has not begun yet, so the wait for the caller's
%% writes cannot make it fail.
-spec expect(id(), Key :: term(), Caller :: pid()) -> ticket().
expect(Id, Key, Caller) ->
    {LetterId, _, _} = Ticket = call_ticket(Id, {key, Key}, Caller, infinity),
    tell_sender(Id, Key, {expect, LetterId, Caller}),
    Ticket.

-spec withdraw(id(), Key :: term(), ticket()) -> ok.
withdraw(Id, Key, {LetterId, _Caller, _Writes}) -> tell_sender(Id, Key, {abandoned, LetterId}).

tell_sender(Id, Key, Message) ->
    case find_sender(remora_entity_kind:find(Id), {key, Key}) of
        {ok, _Kind, Sender} -> gen_server:cast(Sender, Message);
        error -> ok
    end.

ticket(Caller, Writes) -> {erlang:unique_integer([monotonic]), Caller, Writes}.

%% The caller of a call waits anyway, so it awaits its writes itself, and holds up no other letter.
%% The writes go with the letter, in case it reaches another owner.
call_ticket(Id, Target, Caller, Timeout) ->
    ticket(Caller, await_owner(remora_barrier:writes(), Id, Target, Timeout)).

await_owner(none, _Id, _Target, _Timeout) ->
    none;
await_owner(_Writes, _Id, {shard, _}, _Timeout) ->
    none; % A listing runs no code of the application.
await_owner(_Writes, Id, {key, Key}, Timeout) ->
    _ = remora_barrier:await(remora_entity_kind:owner_nodes(Id, Key), Timeout),
    remora_barrier:writes().

%% @doc Routes the call of another process, which gets the reply itself and monitors this one for
%% as long as it waits. Returns `ok' when it has stopped waiting.
-spec forward(id(), Key :: term(), ticket(), gen_server:from(), Request :: term()) ->
    ok | {error, remora_entity_error:error()}.
forward(Id, Key, Ticket, From, Request) ->
    MakeBody = fun(_) -> message({'$gen_call', From, Request}) end,
    remora_entity_telemetry:span(call, Id, Key,
                                 fun() -> request(Id, {key, Key}, MakeBody, {call, unknown}, Ticket) end).

-spec ask(id(), Key :: term(), whereis | locate | lookup | stop, timeout()) -> result(term()).
ask(Id, Key, Body, Timeout) -> request(Id, {key, Key}, fun(_) -> Body end, Timeout).

-spec ask_shard(id(), remora_entity_kind:shard(), fun((Alias :: reference()) -> term()), timeout()) ->
    result(term()).
ask_shard(Id, Shard, MakeBody, Timeout) -> request(Id, {shard, Shard}, MakeBody, Timeout).

%% @doc The request waits in the key's queue, so that a message to the pid follows the caller's
%% earlier ones. After half of the time, any running process will do.
-spec whereis(id(), Key :: term(), timeout()) -> result(pid()).
whereis(Id, Key, infinity) ->
    ask(Id, Key, whereis, infinity);
whereis(Id, Key, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    case ask(Id, Key, whereis, Timeout div 2) of
        {error, {_, Why}} when Why =:= timeout; element(1, Why) =:= no_owner ->
            case ask(Id, Key, lookup, remora_time:left(Deadline)) of
                {ok, Pid} when is_pid(Pid) -> {ok, Pid};
                _ -> ask(Id, Key, whereis, remora_time:left(Deadline))
            end;
        Result ->
            Result
    end.

-spec check_key(term()) -> ok | {error, {key_too_large, pos_integer(), pos_integer()}}.
check_key(Key) ->
    case if is_binary(Key) -> byte_size(Key); true -> erlang:external_size(Key) end of
        Bytes when Bytes =< ?KEY_BYTES_MAX -> ok;
        Bytes -> {error, {key_too_large, Bytes, ?KEY_BYTES_MAX}}
    end.

message(Message) ->
    case remora_message_size:check(Message) of
        ok -> {message, Message};
        {error, _} = Error -> Error
    end.

request(Id, Target, MakeBody, Timeout) ->
    Mode = {call, remora_time:deadline(Timeout)},
    request(Id, Target, MakeBody, Mode, call_ticket(Id, Target, self(), Timeout)).

request(Id, {_, Key} = Target, MakeBody, Mode, {LetterId, Caller, Writes}) ->
    case find_sender(remora_entity_kind:find(Id), Target) of
        {ok, Kind, Sender} ->
            Alias = monitor(process, Sender, [{alias, demonitor}]),
            case make_letter(LetterId, Key, check_key(Key), MakeBody(Alias)) of
                {ok, Letter} ->
                    submit(Alias, #request{kind = Kind, sender = Sender, letter = Letter, mode = Mode,
                                           caller = Caller, writes = Writes, began_at = now_ms()});
                {error, Why} ->
                    true = demonitor(Alias, [flush]),
                    {error, {not_delivered, Why}}
            end;
        error ->
            {error, {not_delivered, not_started}}
    end.

find_sender(error, _Target) ->
    error;
find_sender({ok, Kind}, {key, Key}) ->
    find_sender({ok, Kind}, {shard, remora_entity_kind:shard_of(Key, Kind)});
find_sender({ok, Kind}, {shard, Shard}) ->
    case remora_entity_kind:get({sender, Shard}, Kind, none) of
        none -> error;
        Sender -> {ok, Kind, Sender}
    end.

make_letter(_Id, _Key, {error, _} = Error, _Body) -> Error;
make_letter(_Id, _Key, ok, {error, _} = Error) -> Error;
make_letter(Id, Key, ok, Body) ->
    {ok, #letter{id = Id, key = own_copy(Key), body = Body,
                 is_from_entity = remora_entity_process:is_in_entity()}}.

%% A key that is part of a large binary would keep all of it in memory while the entity lives.
own_copy(Key) when is_binary(Key), byte_size(Key) > ?HEAP_BINARY_BYTES -> binary:copy(Key);
own_copy(Key) -> Key.

submit(Alias, #request{sender = Sender, letter = Letter, mode = Mode, caller = Caller} = Request) ->
    ok = gen_server:cast(Sender, {submit, Letter, Mode, Caller, Alias, Request#request.writes}),
    await(Alias, Request).

await(Alias, #request{letter = #letter{body = Body}} = Request) ->
    receive
        {[alias | Alias], Reply} -> finish(Alias, {ok, Reply}, Request);
        {remora_reply, Alias, Reply} -> finish(Alias, {ok, Reply}, Request);
        {Alias, {reply, Reply}} -> finish(Alias, {ok, Reply}, Request);
        {Alias, accepted} -> finish(Alias, ok, Request);
        {Alias, Full} when is_atom(Full) -> submit_again(Alias, Full, Request);
        {Alias, {delivered, Pid}} when is_atom(Body) -> finish(Alias, {ok, Pid}, Request);
        {Alias, {delivered, Pid}} ->
            Monitor = monitor(process, Pid, [{tag, Alias}]),
            await_reply(Alias, node(Pid), infinity, Request#request{monitor = Monitor});
        {Alias, Failure} -> finish(Alias, {error, Failure}, Request);
        {'DOWN', Alias, _, _, Reason} -> finish(Alias, {error, sender_down(Reason)}, Request)
    after wait_time(Request) ->
        case is_over(Request) of
            false -> await(Alias, Request);
            true when Request#request.mode =:= {call, unknown} -> finish(Alias, ok, Request);
            true -> cancel(Alias, Request)
        end
    end.

sender_down({remora_call_failed, Why}) -> {maybe_handled, {no_reply, Why}};
sender_down(noproc) -> {not_delivered, not_started};
sender_down(_Reason) -> {maybe_handled, owner_lost}.

cancel(Alias, #request{sender = Sender, letter = #letter{id = Id}, kind = Kind} = Request) ->
    ok = gen_server:cast(Sender, {cancel, Id, Alias}),
    Error = receive
                {Alias, {not_delivered, {waited_for, Owner}}} ->
                    Problem = remora_entity_kind:get(problem, Kind, none),
                    {not_delivered, {no_owner, why_not_taken(Problem, Owner, Kind)}};
                {Alias, {not_delivered, _} = Failure} -> Failure;
                {Alias, _} -> {maybe_handled, timeout};
                {'DOWN', Alias, _, _, _} -> {maybe_handled, timeout}
            end,
    finish(Alias, {error, Error}, Request).

why_not_taken(none, none, _Kind) -> <<"no node runs it at the moment">>;
why_not_taken(none, {Node, _Token}, #kind{id = Id}) ->
    iolist_to_binary([atom_to_binary(Node), " owns it, but is handing it off or cannot be reached",
                      [", or did not start it with singleton.start_actor" || {singleton, _} <- [Id]]]);
why_not_taken(Problem, _Owner, _Kind) -> Problem.

%% The owner has lost its lease, and reports nothing more. If its VM hangs, no monitor fires,
%% so this also looks for a new owner. The reply may then still be on its way.
await_reply(Alias, Node, GiveUpAt, Request) ->
    Result = receive
                 {[alias | Alias], Reply} -> {ok, Reply};
                 {remora_reply, Alias, Reply} -> {ok, Reply};
                 {'DOWN', Alias, _, _, {remora_call_failed, _} = Why} -> {error, sender_down(Why)};
                 {Alias, _, process, _, Lost} when Lost =:= noconnection; Lost =:= noproc ->
                     {error, {maybe_handled, owner_lost}};
                 {Alias, _, process, _, Reason} -> {error, {maybe_handled, {exited, Reason}}}
             after min(?ASK_MS, wait_time(Request)) ->
                 case {is_over(Request), now_ms() >= GiveUpAt} of
                     {true, _} -> {error, {maybe_handled, timeout}};
                     {_, true} -> {error, {maybe_handled, owner_lost}};
                     _ -> pending
                 end
             end,
    case Result of
        pending -> await_reply(Alias, Node, min(GiveUpAt, give_up_time(Node, Request)), Request);
        _ -> finish(Alias, Result, Request)
    end.

give_up_time(From, #request{kind = Kind, letter = #letter{key = Key}}) ->
    case remora_entity_kind:owner(Key, Kind) of
        {Node, Token} when is_integer(Token), Node =/= From -> now_ms() + ?ASK_MS;
        _ -> infinity
    end.

%% A caller sends nothing when it stops monitoring, so that is polled, less often as the call ages.
wait_time(#request{mode = send}) -> infinity;
wait_time(#request{mode = {call, unknown}} = Request) ->
    max(?POLL_MIN_MS, min(age(Request) div 16, ?POLL_MAX_MS));
wait_time(#request{mode = {call, Deadline}}) -> remora_time:left(Deadline).

is_over(#request{mode = {call, unknown}}) -> process_info(self(), monitored_by) =:= {monitored_by, []};
is_over(Request) -> wait_time(Request) =:= 0.

%% The time in which the shard's letters are held does not count as congestion.
submit_again(Alias, Full, Request) ->
    timer:sleep(case Full of key_is_full -> ?FULL_QUEUE_MS; _ -> 1 end),
    case is_over(Request) orelse (Full =:= shard_is_full andalso age(Request) >= ?CONGESTED_MS) of
        true -> finish(Alias, {error, {not_delivered, buffer_full}}, Request);
        false when Full =:= shard_is_held -> submit(Alias, Request#request{began_at = now_ms()});
        false -> submit(Alias, Request)
    end.

finish(Alias, Result, #request{sender = Sender, letter = #letter{id = Id}, monitor = Monitor} = Request) ->
    true = demonitor(Alias),
    true = Monitor =:= none orelse demonitor(Monitor),
    Request#request.mode =/= send andalso gen_server:cast(Sender, {ending(Request), Id}),
    flush(Alias, Result).

%% A forwarded call may have timed out, which its owner must hear before the caller's next letter.
ending(#request{mode = {call, unknown}}) -> abandoned;
ending(#request{}) -> answered.

%% A reply that has come at the last moment is better than the error.
flush(Alias, Result) ->
    receive
        {[alias | Alias], Reply} -> flush(Alias, first_reply(Result, Reply));
        {remora_reply, Alias, Reply} -> flush(Alias, first_reply(Result, Reply));
        {Alias, _} -> flush(Alias, Result);
        {Alias, _, _, _, _} -> flush(Alias, Result);
        {'DOWN', Alias, _, _, _} -> flush(Alias, Result)
    after 0 -> Result
    end.

first_reply({ok, _} = Result, _Reply) -> Result;
first_reply(_Error, Reply) -> {ok, Reply}.

age(#request{began_at = At}) -> now_ms() - At.

now_ms() -> erlang:monotonic_time(millisecond).
