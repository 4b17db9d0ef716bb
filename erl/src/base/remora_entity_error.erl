%%% @doc The errors of a message to an entity, and their texts.
%%% @private
-module(remora_entity_error).

-export([format/1, is_retryable/1, is_retryable/2, code/1, map_reason/2]).
-export([node_is_stopping/0, owner_has_no_queue/0, not_running/0]).
-export_type([error/0]).

-type error() :: {not_delivered, not_started | buffer_full | too_many_entities | {start_failed, term()}
                                 | {key_too_large | too_large, Bytes :: pos_integer(), Max :: pos_integer()}
                                 | {no_owner | refused | bad_message, Why :: binary()}}
               | {maybe_handled, timeout | owner_lost | {exited, term()} | {no_reply, Why :: binary()}}.

-spec node_is_stopping() -> error().
node_is_stopping() -> {not_delivered, {refused, <<"this node is stopping">>}}.

-spec owner_has_no_queue() -> error().
owner_has_no_queue() ->
    {not_delivered, {refused, <<"the singleton's node has no queue for it; use its pid">>}}.

-spec not_running() -> error().
not_running() -> {not_delivered, {refused, <<"remora is not running on this node">>}}.

%% @doc Whether the cause can pass without a change to the message, the code or the settings.
-spec is_retryable(error()) -> boolean().
is_retryable({_Delivery, Cause} = Error) -> is_retryable(code(Cause), format(Error)).

%% @doc Gleam's errors have only the code and the text.
-spec is_retryable(Code :: binary(), Text :: binary()) -> boolean().
is_retryable(<<"refused">>, Text) ->
    lists:member(Text, [format(node_is_stopping()), format(owner_has_no_queue()), format(not_running())]);
is_retryable(<<"start_failed">>, Text) ->
    Text =/= format({not_delivered, {start_failed, ignore}});
is_retryable(Code, _Text) ->
    lists:member(Code, [<<"not_started">>, <<"no_owner">>, <<"buffer_full">>, <<"too_many_entities">>,
                        <<"timeout">>, <<"owner_lost">>, <<"exited">>]).

-spec code(Cause :: atom() | tuple()) -> binary().
code(Cause) when is_tuple(Cause) -> code(element(1, Cause));
code(Cause) -> atom_to_binary(Cause).

%% @doc Applies the function to the exit reason in an error, if it has one.
-spec map_reason(fun((term()) -> term()), Error) -> Error when Error :: error() | atom().
map_reason(Fun, {Delivery, {Cause, Reason}}) when Cause =:= start_failed; Cause =:= exited ->
    {Delivery, {Cause, Fun(Reason)}};
map_reason(_Fun, Error) ->
    Error.

-spec format(error()) -> binary().
format({not_delivered, Why}) -> remora_text:text(["the message was not delivered: ", cause(Why)]);
format({maybe_handled, Why}) -> remora_text:text(["the message may have been handled: ", cause(Why)]).

cause(not_started) -> "this node has no running child of that name; a node that only calls needs one too";
cause(buffer_full) -> "the buffer of its shard or the queue of its key is full";
cause(too_many_entities) -> "its host has reached 90 % of its process limit; raise that with the flag +P, or set an idle timeout";
cause({start_failed, Reason}) -> ["the entity failed to start: ", remora_failure:describe(Reason)];
cause({key_too_large, Bytes, Max}) -> io_lib:format("the key has ~b bytes, and the limit is ~b", [Bytes, Max]);
cause({too_large, Bytes, Max}) -> io_lib:format("it has ~b bytes, and max_message_size is ~b", [Bytes, Max]);
cause({no_owner, Why}) -> ["no owner took it in time: ", Why];
cause(timeout) -> "no reply came in time";
cause(owner_lost) -> "the connection to its owner was lost, or the owner lost its lease";
cause({exited, Reason}) -> ["the process exited: ", remora_failure:describe(Reason)];
cause({_Class, Why}) -> remora_text:text(Why).
