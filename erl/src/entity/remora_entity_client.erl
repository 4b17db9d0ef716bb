%%% @doc What a process does to reach an entity: it gives a letter to the sender of the key's shard, and waits for the outcome.
%%% @private
-module(remora_entity_client).

-export([send/3, call/4, call_server/5, whereis/3, check_key/1]).

-include("remora_entity.hrl").

-type result(Value) :: {ok, Value} | {error, remora_entity_error:error()}.
%% With `while', the call goes on for as long as the function returns true. It is asked every ASK_MS.
-type patience() :: timeout() | {while, fun(() -> boolean())}.

-define(KEY_BYTES_MAX, 1_024).
-define(CONGESTED_MS, 500). % A full buffer that is being emptied makes its senders wait this long at most.
-define(HEAP_BINARY_BYTES, 64).
-define(ASK_MS, 400).

-record(request, {
    kind :: #kind{},
    sender :: pid(),
    mode :: send | call,
    letter :: #letter{},
    patience :: remora_time:deadline() | {while, fun(() -> boolean())},
    congested_until = none :: integer() | none
}).

-spec send(remora_entity_kind:id(), Key :: term(), Message :: term()) -> ok | {error, remora_entity_error:error()}.
send(Id, Key, Message) -> request(Id, Key, send, fun(_) -> {ok, Message} end, infinity).

%% @doc The message has the alias in it. The answer to it is that of `gen:reply/2' or of {@link remora_reply}.
-spec call(remora_entity_kind:id(), Key :: term(), fun((Alias :: reference()) -> {ok, term()} | {error, binary()}), patience()) -> result(term()).
call(Id, Key, MakeMessage, Patience) -> request(Id, Key, call, MakeMessage, Patience).

-dialyzer({no_improper_lists, call_server/5}).
-spec call_server(remora_entity_kind:id(), Key :: term(), Caller :: pid(), Request :: term(), patience()) -> result(term()).
call_server(Id, Key, Caller, Request, Patience) ->
    call(Id, Key, fun(Alias) -> {ok, {'$gen_call', {Caller, [alias | Alias]}, Request}} end, Patience).

-spec whereis(remora_entity_kind:id(), Key :: term(), timeout()) -> result(pid()).
whereis(Id, Key, Timeout) -> request(Id, Key, call, fun(_) -> whereis end, Timeout).

-spec check_key(term()) -> ok | {error, {key_too_large, pos_integer(), pos_integer()}}.
check_key(Key) ->
    case if is_binary(Key) -> byte_size(Key); true -> erlang:external_size(Key) end of
        Bytes when Bytes =< ?KEY_BYTES_MAX -> ok;
        Bytes -> {error, {key_too_large, Bytes, ?KEY_BYTES_MAX}}
    end.

request(Id, Key, Mode, MakeMessage, Patience) ->
    case find_sender(remora_entity_kind:find(Id), Key) of
        {ok, Kind, Sender} ->
            Alias = monitor(process, Sender, [{alias, demonitor}]),
            Result = case make_letter(Key, MakeMessage(Alias)) of
                         {ok, Letter} ->
                             submit(Alias, #request{kind = Kind, sender = Sender, mode = Mode, letter = Letter, patience = deadline(Patience)});
                         {error, Why} -> {error, {not_delivered, Why}}
                     end,
            true = demonitor(Alias),
            flush(Alias, Result);
        error -> {error, {not_delivered, not_started}}
    end.

find_sender(error, _Key) -> error;
find_sender({ok, Kind}, Key) ->
    case remora_entity_kind:get({sender, remora_entity_kind:shard_of(Key, Kind)}, Kind, none) of
        none -> error;
        Sender -> {ok, Kind, Sender}
    end.

make_letter(_Key, {error, Why}) -> {error, {bad_message, Why}};
make_letter(Key, whereis) -> make_letter(Key, whereis, check_key(Key));
make_letter(Key, {ok, Message}) ->
    make_letter(Key, {message, Message}, case check_key(Key) of ok -> remora_message_size:check(Message); Error -> Error end).

make_letter(_Key, _Body, {error, _} = Error) -> Error;
make_letter(Key, Body, ok) ->
    {ok, #letter{id = erlang:unique_integer([monotonic]), key = own_copy(Key), body = Body,
                 is_from_entity = remora_entity_process:is_in_entity()}}.

%% A key that is part of a large binary would keep all of it in memory for as long as the entity lives.
own_copy(Key) when is_binary(Key), byte_size(Key) > ?HEAP_BINARY_BYTES -> binary:copy(Key);
own_copy(Key) -> Key.

deadline({while, _} = While) -> While;
deadline(Timeout) -> remora_time:deadline(Timeout).

submit(Alias, #request{sender = Sender, letter = Letter, mode = Mode} = Request) ->
    ok = gen_server:cast(Sender, {submit, Letter, {Mode, Alias}}),
    await(Alias, Request).

await(Alias, #request{letter = #letter{id = Id, body = Body}, sender = Sender, patience = Patience} = Request) ->
    receive
        {[alias | Alias], Reply} -> {ok, Reply};
        {remora_reply, Alias, Reply} -> {ok, Reply};
        {Alias, accepted} -> ok;
        {Alias, congested} -> submit_again(Alias, Request);
        {Alias, {delivered, Pid}} when Body =:= whereis -> {ok, Pid};
        {Alias, {delivered, Pid}} ->
            Monitor = monitor(process, Pid, [{tag, Alias}]),
            Result = await_reply(Alias, node(Pid), false, Request),
            true = demonitor(Monitor),
            Result;
        {Alias, Failure} -> failed(Failure, Request);
        {'DOWN', Alias, _, _, {remora_call_failed, Why}} -> {error, {maybe_handled, {no_reply, Why}}};
        {'DOWN', Alias, _, _, noproc} -> {error, {not_delivered, not_started}};
        {'DOWN', Alias, _, _, _} -> {error, {maybe_handled, owner_lost}}
    after wait_time(Patience) ->
        case is_over(Patience) of
            false -> await(Alias, Request);
            true ->
                ok = gen_server:cast(Sender, {cancel, Id, Alias}),
                receive
                    {Alias, {not_delivered, _} = Failure} -> failed(Failure, Request);
                    {Alias, _} -> {error, {maybe_handled, timeout}};
                    {'DOWN', Alias, _, _, _} -> {error, {maybe_handled, timeout}}
                end
        end
    end.

%% The entity has the request, so the sender no longer matters. If its VM hangs, no monitor fires, so this also looks for a new
%% owner. It waits for a second look, because after a graceful move the reply may still be on its way.
await_reply(Alias, Node, HadMoved, #request{patience = Patience} = Request) ->
    receive
        {[alias | Alias], Reply} -> {ok, Reply};
        {remora_reply, Alias, Reply} -> {ok, Reply};
        {'DOWN', Alias, _, _, {remora_call_failed, Why}} -> {error, {maybe_handled, {no_reply, Why}}};
        {Alias, _, process, _, noconnection} -> {error, {maybe_handled, owner_lost}};
        {Alias, _, process, _, Reason} -> {error, {maybe_handled, {exited, Reason}}}
    after min(?ASK_MS, wait_time(Patience)) ->
        case is_over(Patience) of
            true -> {error, {maybe_handled, timeout}};
            false when HadMoved -> {error, {maybe_handled, owner_lost}};
            false -> await_reply(Alias, Node, has_moved(Node, Request), Request)
        end
    end.

has_moved(From, #request{kind = Kind, letter = #letter{key = Key}}) ->
    case remora_entity_kind:get({owner, remora_entity_kind:shard_of(Key, Kind)}, Kind, none) of
        {Node, Token} when is_integer(Token) -> Node =/= From;
        _ -> false
    end.

wait_time({while, _}) -> ?ASK_MS;
wait_time(Deadline) -> remora_time:left(Deadline).

is_over({while, IsWanted}) -> not IsWanted();
is_over(Deadline) -> remora_time:left(Deadline) =:= 0.

submit_again(Alias, #request{congested_until = none} = Request) ->
    submit_again(Alias, Request#request{congested_until = remora_time:deadline(?CONGESTED_MS)});
submit_again(Alias, #request{congested_until = Until, patience = Patience} = Request) ->
    timer:sleep(1),
    case is_over(Until) orelse is_over(Patience) of
        true -> {error, {not_delivered, buffer_full}};
        false -> submit(Alias, Request)
    end.

failed({not_delivered, {waited_for, Owner}}, #request{kind = Kind}) ->
    {error, {not_delivered, {no_owner, why_not_taken(remora_entity_kind:get(problem, Kind, none), Owner, Kind)}}};
failed(Failure, _Request) -> {error, Failure}.

why_not_taken(none, none, _Kind) -> <<"no node runs it at the moment">>;
why_not_taken(none, {Node, _Token}, #kind{id = Id}) ->
    iolist_to_binary([atom_to_binary(Node), " owns it, but is handing it off or cannot be reached",
                      [", or did not start it with singleton.start_actor" || {singleton, _} <- [Id]]]);
why_not_taken(Problem, _Owner, _Kind) -> Problem.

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
