%%% @doc Delivers broadcasts to members on this VM.
%%%
%%% The member for a Gleam subject is a relay, which decodes each message. A broadcast is instead
%%% decoded once for each codec and sent straight to the subjects. It goes through the relay only
%%% if that has earlier messages to pass on, or has a failure to report.
%%%
%%% A codec can be large, so equal ones are stored once. The table has these rows:
%%%
%%%   {Relay, CodecId, Send, Busy}     {CodecId, Decode, Users}     {Decode, CodecId}
%%% @private
-module(remora_broadcast_members).

-export([deliver/2, create_table/0, add_relay/2, remove_relay/1]).

-export_type([bypass/0]).

%% Busy is 1 while the relay handles a message, because a decoder can wait too, as for loading code.
-type bypass() :: {Decode :: fun((term()) -> {ok, term()} | {error, term()}),
                   Send :: fun((term()) -> term()), Busy :: atomics:atomics_ref()}.
-type decoded() :: #{CodecId :: integer() => [term()] | error}.

%% @doc Each member gets all the messages in a row, so that it wakes only once.
-spec deliver([pid()], Messages :: [term()]) -> ok.
deliver(Pids, [_, _ | _] = Messages) ->
    %% A process that has joined twice must get both copies of a message before the next one.
    case map_size(maps:from_keys(Pids, [])) =:= length(Pids) of
        true -> deliver_each(Pids, Messages);
        false -> lists:foreach(fun(Message) -> deliver_each(Pids, [Message]) end, Messages)
    end;
deliver(Pids, Messages) ->
    deliver_each(Pids, Messages).

-spec deliver_each([pid()], [term()]) -> ok.
deliver_each(Pids, Messages) ->
    case ets:info(?MODULE, size) of
        Size when Size =:= 0; Size =:= undefined ->
            lists:foreach(fun(Pid) -> send_all(Pid, Messages) end, Pids);
        _ ->
            _ = lists:foldl(fun(Pid, Decoded) -> deliver_one(Pid, Messages, Decoded) end, #{}, Pids),
            ok
    end.

-spec deliver_one(pid(), [term()], decoded()) -> decoded().
deliver_one(Pid, Messages, Decoded) ->
    case lookup(Pid) of
        [{_, Codec, _, _}] when not is_map_key(Codec, Decoded) ->
            deliver_one(Pid, Messages, Decoded#{Codec => decode(Codec, Messages)});
        [{_, Codec, Send, Busy}] when map_get(Codec, Decoded) =/= error ->
            case is_idle(Pid, Busy) of
                true -> send_all(Pid, bypass(Send, map_get(Codec, Decoded), Messages));
                false -> send_all(Pid, Messages)
            end,
            Decoded;
        _ ->
            send_all(Pid, Messages),
            Decoded
    end.

%% A relay receives every message, so it waits only with an empty mailbox.
-spec is_idle(pid(), atomics:atomics_ref()) -> boolean().
is_idle(Relay, Busy) ->
    process_info(Relay, status) =:= {status, waiting} andalso atomics:get(Busy, 1) =:= 0.

-spec decode(integer(), [term()]) -> [term()] | error.
decode(Codec, Messages) ->
    try
        Decode = ets:lookup_element(?MODULE, Codec, 2),
        lists:map(fun(Message) -> {ok, Value} = Decode(Message), Value end, Messages)
    catch _:_ -> error
    end.

%% Sending fails for a named subject whose name is not registered.
-spec bypass(fun((term()) -> term()), Values :: [term()], [term()]) -> Unsent :: [term()].
bypass(_, [], []) ->
    [];
bypass(Send, [Value | Values], Messages) ->
    try Send(Value) of
        _ -> bypass(Send, Values, tl(Messages))
    catch error:_ -> Messages
    end.

-spec send_all(pid(), [term()]) -> ok.
send_all(_, []) ->
    ok;
send_all(Pid, [Message | Messages]) ->
    Pid ! Message,
    send_all(Pid, Messages).

-spec lookup(term()) -> [tuple()].
lookup(Key) ->
    try ets:lookup(?MODULE, Key)
    catch error:badarg -> [] % remora has stopped.
    end.

%% @doc The caller alone adds and removes relays.
-spec create_table() -> ok.
create_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    ok.

-spec add_relay(pid(), bypass()) -> ok.
add_relay(Relay, {Decode, Send, Busy}) ->
    _ = ets:insert_new(?MODULE, {Decode, erlang:unique_integer()}),
    Codec = ets:lookup_element(?MODULE, Decode, 2),
    _ = ets:update_counter(?MODULE, Codec, {3, 1}, {Codec, Decode, 0}),
    true = ets:insert(?MODULE, {Relay, Codec, Send, Busy}),
    ok.

-spec remove_relay(pid()) -> ok.
remove_relay(Relay) ->
    [{_, Codec, _, _}] = ets:take(?MODULE, Relay),
    case ets:update_counter(?MODULE, Codec, {3, -1}) of
        0 ->
            [{_, Decode, _}] = ets:take(?MODULE, Codec),
            true = ets:delete(?MODULE, Decode),
            ok;
        _ -> ok
    end.
