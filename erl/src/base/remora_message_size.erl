%%% @doc Applies the setting `max_message_size'.
%%% @private
-module(remora_message_size).

-export([check/1, measure/1]).

-type too_large() :: {too_large, Bytes :: pos_integer(), Max :: pos_integer()}.

-spec check(term()) -> ok | {error, too_large()}.
check(Message) ->
    case measure(Message) of
        {ok, _} -> ok;
        {error, _} = Error -> Error
    end.

-spec measure(term()) -> {ok, Bytes :: pos_integer()} | {error, too_large()}.
measure(Message) ->
    Max = remora_settings:max_message_size(),
    case erlang:external_size(Message) of
        Bytes when Bytes =< Max -> {ok, Bytes};
        Bytes -> {error, {too_large, Bytes, Max}}
    end.
