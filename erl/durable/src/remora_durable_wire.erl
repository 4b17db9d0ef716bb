%%% @doc The terms of protocol.gleam between nodes. They are those of `codec.record', so a record's
%%% optional fields are in a map at its end. Every call passes here, and patterns take a fraction of
%%% the time and memory of decoders.
%%% @private
-module(remora_durable_wire).

-export([write_request/2, read_request/2, read_answer/1]).

-define(OPTIONAL, '$optional').

-spec write_request(tuple(), Caller :: term()) -> tuple().
write_request({request, Command, Patience, _ReplyTo, Task, Senders, Outcomes}, Caller) ->
    Optional = write_senders(Senders, write_task(Task, #{<<"outcomes">> => Outcomes})),
    {request, write_command(Command), Patience, Caller, {?OPTIONAL, Optional}}.

%% A node refuses an unknown task or a longer tuple, but ignores an unknown field.
write_task({some, take_over}, Optional) ->
    Optional#{<<"is_take_over">> => true};
write_task({some, {deliver, {attempt, From, Sends, _After, _Margin}}}, Optional) ->
    Optional#{<<"task">> => {some, {deliver, From, Sends}}};
write_task(Task, Optional) ->
    Optional#{<<"task">> => Task}.

write_senders([], Optional) ->
    Optional;
write_senders(Senders, Optional) ->
    {Counts, Queues} = lists:unzip([{{From, Count}, {After, Margin}}
                                    || {sender, From, Count, After, Margin} <- Senders]),
    Optional#{<<"senders">> => Counts, <<"queues">> => Queues}.

write_command(none) ->
    none;
write_command({some, {command, Id, Retention, Bytes, IsQuery, Digest}}) ->
    Optional = write_digest(Digest, #{<<"is_query">> => IsQuery}),
    {some, {command, Id, Retention, Bytes, {?OPTIONAL, Optional}}}.

write_digest(<<>>, Optional) -> Optional;
write_digest(Digest, Optional) -> Optional#{<<"digest">> => Digest}.

-spec read_request(term(), fun((term()) -> {ok | error, term()})) -> {ok, tuple()} | {error, nil}.
read_request(Term, ReadCaller) ->
    try
        {{request, Command, Patience, Caller}, Optional} = split(Term),
        {ok, ReplyTo} = ReadCaller(Caller),
        {ok, {request, command(Command), integer(Patience), ReplyTo,
              task(Optional), senders(Optional),
              lists:map(fun outcome/1, maps:get(<<"outcomes">>, Optional, []))}}
    catch error:_ -> {error, nil}
    end.

-spec read_answer(term()) -> {ok, {ok | error, term()}} | {error, nil}.
read_answer(Term) ->
    try {ok, answer(Term)}
    catch error:_ -> {error, nil}
    end.

answer({ok, Reply}) ->
    {ok, bytes(Reply)};
answer({error, Failure}) ->
    {{failure, Code, Detail, IsRetryable, IsUncertain}, _} = split(Failure),
    {error, {failure, bytes(Code), bytes(Detail), boolean(IsRetryable), boolean(IsUncertain)}}.

command(none) ->
    none;
command({some, Command}) ->
    {{command, Id, Retention, Bytes}, Optional} = split(Command),
    IsQuery = boolean(maps:get(<<"is_query">>, Optional, false)),
    Digest = bytes(maps:get(<<"digest">>, Optional, <<>>)),
    {some, {command, bytes(Id), integer(Retention), bytes(Bytes), IsQuery, Digest}}.

task(#{<<"is_take_over">> := true}) ->
    {some, take_over};
task(#{<<"task">> := Field}) when Field =/= none ->
    {some, Task} = Field,
    case split(Task) of
        {{deliver, From, Sends}, _} ->
            {some, {deliver, {attempt, pair(From), lists:map(fun send/1, Sends), none, 0}}};
        {{settle, Outcome}, _} ->
            {some, {settle, outcome(Outcome)}}
    end;
task(#{}) ->
    none.

send(Send) ->
    {{send, Id, Command, Labels}, _} = split(Send),
    {send, bytes(Id), bytes(Command), bytes(Labels)}.

outcome(Outcome) ->
    {{outcome, To, Spent, Failed}, _} = split(Outcome),
    {outcome, pair(To), lists:map(fun bytes/1, Spent), failed(Failed)}.

failed(none) -> none;
failed({some, IdAndReason}) -> {some, pair(IdAndReason)}.

senders(Optional) ->
    lists:zipwith(fun sender/2, maps:get(<<"senders">>, Optional, []),
                  maps:get(<<"queues">>, Optional, [])).

sender({From, Count}, {After, Margin}) ->
    {sender, pair(From), integer(Count), optional_id(After), integer(Margin)}.

optional_id(none) -> none;
optional_id({some, Id}) -> {some, bytes(Id)}.

split(Record) ->
    case element(tuple_size(Record), Record) of
        {?OPTIONAL, Optional} -> {erlang:delete_element(tuple_size(Record), Record), Optional};
        _ -> {Record, #{}}
    end.

pair({First, Second}) -> {bytes(First), bytes(Second)}.
bytes(Term) when is_binary(Term) -> Term.
integer(Term) when is_integer(Term) -> Term.
boolean(Term) when is_boolean(Term) -> Term.
