%%% @doc Sends one message from the caller to the members of a `pg' group or of a group in a native scope.
%%% @private
-module(remora_broadcast).

-export([send/2]).

%% @doc Takes the result of reading the members, and returns their number. An oversized message is sent to none of them.
-spec send({ok, [pid()]} | {error, Reason}, Message :: term()) ->
    {ok, Count :: non_neg_integer()} | {error, Reason | remora_messaging:too_large()}.
send(Members, Message) ->
    case {remora_messaging:check_size(Message), Members} of
        {ok, {ok, Pids}} ->
            lists:foreach(fun(Pid) -> Pid ! Message end, Pids),
            {ok, length(Pids)};
        {ok, Error} -> Error;
        {TooLarge, _} -> TooLarge
    end.
