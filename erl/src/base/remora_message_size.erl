%%% @doc Applies the setting `max_message_size'.
%%% @private
-module(remora_message_size).

-export([check/1]).

-spec check(term()) -> ok | {error, {too_large, Bytes :: pos_integer(), Max :: pos_integer()}}.
check(Message) ->
    Max = remora_settings:max_message_size(),
    case erlang:external_size(Message) of
        Bytes when Bytes =< Max -> ok;
        Bytes -> {error, {too_large, Bytes, Max}}
    end.
