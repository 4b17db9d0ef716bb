%%% @doc The Erlang side of the Gleam module remora/entity, and of the messages of remora/singleton.
%%% @private
-module(remora_entity_ffi).

-export([start_host/4, start_caller/2, call/4, send/3, whereis/2, lookup/2, keys/3, stop/3, status/1]).
-export([serve_singleton/4, call_singleton/3, send_singleton/2]).

-type settings() :: [{atom(), term()}]. % The latest setting comes first, and counts.
-type encoded() :: {ok, term()} | {error, Why :: binary()}.
-type result(Value) :: {ok, Value} | {error, {not_delivered | maybe_handled, Code :: binary(), Detail :: binary()}}.

-spec start_host(binary(), settings(),
                 fun((binary(), remora_election:token()) -> {ok, {started, pid(), Subject :: term()}} | {error, term()}),
                 fun((term()) -> {ok, term()} | {error, binary()})) -> {ok, pid()} | {error, binary()}.
start_host(Name, Settings, Start, Decode) ->
    start_link(Name, fun(Key, Token) -> start_actor(Start, Key, Token) end, [{decode, decoder(Name, Decode)} | Settings]).

decoder(Name, Decode) ->
    LoggedAt = atomics:new(1, []),
    fun(Term) ->
            case Decode(Term) of
                {ok, _} = Decoded -> Decoded;
                {error, Why} ->
                    log_refusal(Name, Why, LoggedAt),
                    {error, Why}
            end
    end.

%% All shards of a name share one line a second. Each sender learns of its own message.
log_refusal(Name, Why, LoggedAt) ->
    Now = erlang:system_time(second),
    case atomics:exchange(LoggedAt, 1, Now) of
        Now -> ok;
        _ -> remora_entity_log:log(warning, "a message for ~ts could not be decoded: ~ts", [Name, Why])
    end.

%% An Erlang caller can use any term as a key, but the start function takes a String.
start_actor(Start, Key, Token) ->
    case is_string(Key) andalso Start(Key, Token) of
        {ok, {started, Pid, Subject}} -> {ok, Pid, Subject};
        {error, {init_failed, Why}} -> {error, Why};
        {error, _} = Error -> Error;
        false -> {error, <<"its key is not a string">>}
    end.

-spec start_caller(binary(), settings()) -> {ok, pid()} | {error, binary()}.
start_caller(Name, Settings) -> start_link(Name, none, Settings).

start_link(Name, Start, Settings) ->
    case remora_entity:start_link(Name, Start, maps:from_list(lists:reverse(Settings))) of
        {ok, Pid} -> {ok, Pid};
        {error, {bad_option, Key, Why}} -> {error, remora_text:text(["entities \"", Name, "\": ", atom_to_binary(Key), " ", Why])};
        {error, {already_started, _}} -> {error, <<"entities \"", Name/binary, "\": this node already has a child for them">>}
    end.

-spec call(binary(), binary(), integer(), fun((Address :: term()) -> encoded())) -> result(term()).
call(Name, Key, Ms, MakeTerm) -> result(remora_entity_client:call(Name, Key, request(MakeTerm), remora_time:limited(Ms))).

request(MakeTerm) -> fun(Alias) -> MakeTerm(remora_reply:address(Alias, remora_settings_ffi:correlation_id())) end.

-spec send(binary(), binary(), encoded()) -> result(nil).
send(Name, Key, Encoded) -> if_encoded(Encoded, fun(Term) -> remora_entity:send(Name, Key, Term) end).

if_encoded({ok, Term}, Send) -> result(Send(Term));
if_encoded({error, Why}, _Send) -> result({error, {not_delivered, {bad_message, Why}}}).

-spec serve_singleton(binary(), pid(), Subject :: term(), fun((term()) -> {ok, term()} | {error, binary()})) ->
    {ok, nil} | {error, binary()}.
serve_singleton(Name, Pid, Subject, Decode) ->
    case remora_singleton_route:serve(Name, Pid, Subject, decoder(Name, Decode)) of
        ok -> {ok, nil};
        {error, {not_delivered, {refused, Why}}} -> {error, Why}
    end.

-spec call_singleton(binary(), integer(), fun((Address :: term()) -> encoded())) -> result(term()).
call_singleton(Name, Ms, MakeTerm) -> result(remora_singleton_route:call(Name, request(MakeTerm), remora_time:limited(Ms))).

-spec send_singleton(binary(), encoded()) -> result(nil).
send_singleton(Name, Encoded) -> if_encoded(Encoded, fun(Term) -> remora_singleton_route:send(Name, Term) end).

-spec whereis(binary(), binary()) -> result(pid()).
whereis(Name, Key) -> result(remora_entity:whereis(Name, Key)).

-spec lookup(binary(), binary()) -> result({some, pid()} | none).
lookup(Name, Key) ->
    case remora_entity:lookup(Name, Key) of
        {ok, undefined} -> {ok, none};
        {ok, Pid} -> {ok, {some, Pid}};
        Error -> result(Error)
    end.

%% Erlang hosts may run keys that are no strings, and which Gleam therefore cannot address.
-spec keys(binary(), Cursor, integer()) -> result({page, [binary()], Cursor})
    when Cursor :: {some, remora_entity:cursor()} | none.
keys(Name, From, Limit) ->
    case remora_entity:keys(Name, case From of {some, Cursor} -> Cursor; none -> first end, Limit) of
        {ok, Keys, Next} ->
            {ok, {page, lists:filter(fun is_string/1, Keys),
                  case Next of done -> none; _ -> {some, Next} end}};
        Error -> result(Error)
    end.

is_string(Key) -> is_binary(Key) andalso unicode:characters_to_binary(Key) =:= Key.

-spec stop(binary(), binary(), integer()) -> result(nil).
stop(Name, Key, Ms) -> result(remora_entity:stop(Name, Key, remora_time:limited(Ms))).

-spec status(binary()) ->
    result({status, pos_integer(), [{binary(), non_neg_integer()}], non_neg_integer(), non_neg_integer(), {some, binary()} | none}).
status(Name) ->
    case remora_entity:status(Name) of
        {ok, #{shards := Shards, owners := Owners, unowned := Unowned, entities := Entities, problem := Problem}} ->
            Counts = lists:sort([{atom_to_binary(Node), Count} || {Node, Count} <- maps:to_list(Owners)]),
            {ok, {status, Shards, Counts, Unowned, Entities, option(Problem)}};
        {error, not_started} -> result({error, {not_delivered, not_started}})
    end.

option(none) -> none;
option(Text) -> {some, remora_text:text(Text)}.

result(ok) -> {ok, nil};
result({ok, _} = Ok) -> Ok;
result({error, {Delivery, Cause} = Error}) ->
    {error, {Delivery, remora_entity_error:code(Cause), remora_entity_error:format(Error)}}.
