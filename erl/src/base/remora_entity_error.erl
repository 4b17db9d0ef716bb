%%% @doc The errors of a message to an entity, and their texts.
%%% @private
-module(remora_entity_error).

-export([format/1]).
-export_type([error/0]).

-type error() :: {not_delivered, not_started | buffer_full | too_many_entities | {start_failed, term()}
                                 | {key_too_large | too_large, Bytes :: pos_integer(), Max :: pos_integer()}
                                 | {no_owner | refused | bad_message, Why :: binary()}}
               | {maybe_handled, timeout | owner_lost | {exited, term()} | {no_reply, Why :: binary()}}.

-spec format(error()) -> binary().
format({not_delivered, Why}) -> remora_text:text(["the message was not delivered: ", cause(Why)]);
format({maybe_handled, Why}) -> remora_text:text(["the message may have been handled: ", cause(Why)]).

cause(not_started) -> "this node has no running child of that name; a node that only calls needs one too";
cause(buffer_full) -> "the buffer of its shard is full";
cause(too_many_entities) -> "its host has reached 90 % of its process limit; raise that with the flag +P, or set an idle timeout";
cause({start_failed, Reason}) -> ["the entity failed to start: ", remora_text:text(Reason)];
cause({key_too_large, Bytes, Max}) -> io_lib:format("the key has ~b bytes, and the limit is ~b", [Bytes, Max]);
cause({too_large, Bytes, Max}) -> io_lib:format("it has ~b bytes, and max_message_size is ~b", [Bytes, Max]);
cause({no_owner, Why}) -> ["no owner took it in time: ", Why];
cause(timeout) -> "no reply came in time";
cause(owner_lost) -> "the connection to its owner was lost, or the owner lost its lease";
cause({exited, Reason}) -> ["the process exited: ", remora_text:shown(Reason)];
cause({_Class, Why}) -> remora_text:text(Why).
