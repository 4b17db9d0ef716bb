%%% @doc Delivers broadcasts to members on this VM.
%%%
%%% The member for a Gleam subject is a relay, which decodes each message. A broadcast is instead
%%% decoded once for each codec and sent straight to the subjects. It goes through the relay only
%%% if that has earlier messages to pass on, or has a failure to report.
%%%
%%% OTP orders only the signals of one sender, and an `off_heap' mailbox does reorder others: it can
%%% have a buffer for each. Whoever delivers for another process therefore has those buffers merged
%%% before and after its messages, and the relay of such an owner is never bypassed.
%%%
%%% A codec can be large, so equal ones are stored once. The table has these rows:
%%%
%%%   {Relay, CodecId, Send, Busy}     {CodecId, Decode, Users}     {Decode, CodecId}
%%% @private
-module(remora_broadcast_members).

-export([deliver/2, new_routes/0, deliver_for_sender/3, is_buffered/1]).
-export([create_table/0, add_relay/2, remove_relay/1]).

-export_type([bypass/0, routes/0]).

-define(ROUTES_MS, 1_000). % A process can change its kind of mailbox.

%% Busy is 1 while the relay handles a message, because a decoder can wait too, as for loading code.
-type bypass() :: {Decode :: fun((term()) -> {ok, term()} | {error, term()}),
                   Send :: fun((term()) -> term()), Busy :: atomics:atomics_ref()}.
-type decoded() :: #{CodecId :: integer() => [term()] | error}.
-type route() :: plain | buffered | {pid(), integer(), fun((term()) -> term()), atomics:atomics_ref()}.
-opaque routes() :: {remora_time:deadline(), #{pid() => route()}}.

%% @doc The caller is the sender of the broadcast.
-spec deliver([pid()], Message :: term()) -> ok.
deliver([], _) ->
    ok;
deliver(Pids, Message) ->
    case ets:info(?MODULE, size) of
        Size when Size =:= 0; Size =:= undefined ->
            lists:foreach(fun(Pid) -> Pid ! Message end, Pids);
        _ ->
            Deliver = fun(Pid, Decoded) -> deliver_one(Pid, relay_route(Pid), [Message], Decoded) end,
            _ = lists:foldl(Deliver, #{}, Pids),
            ok
    end.

%% @doc These remember for a moment how each member is reached.
-spec new_routes() -> routes().
new_routes() -> {remora_time:deadline(?ROUTES_MS), #{}}.

%% @doc Each member gets all the messages in a row, so that it wakes only once.
-spec deliver_for_sender([pid()], Messages :: [term()], routes()) -> routes().
deliver_for_sender(Pids, Messages, {Deadline, Known}) ->
    case remora_time:left(Deadline) of
        0 ->
            deliver_for_sender(Pids, Messages, new_routes());
        _ ->
            Deliver = fun(Part, Routes) -> deliver_each(Pids, Part, Routes, #{}) end,
            {Deadline, lists:foldl(Deliver, Known, rounds(Pids, Messages))}
    end.

%% A process that has joined twice must get both copies of a message before the next one.
-spec rounds([pid()], [term()]) -> [[term()]].
rounds(_, [_] = Messages) ->
    [Messages];
rounds(Pids, Messages) ->
    case map_size(maps:from_keys(Pids, [])) =:= length(Pids) of
        true -> [Messages];
        false -> [[Message] || Message <- Messages]
    end.

-spec deliver_each([pid()], [term()], #{pid() => route()}, decoded()) -> #{pid() => route()}.
deliver_each([], _, Routes, _) ->
    Routes;
deliver_each([Pid | Others] = Pids, Messages, Routes, Decoded) ->
    case Routes of
        #{Pid := Route} ->
            deliver_each(Others, Messages, Routes, deliver_one(Pid, Route, Messages, Decoded));
        #{} ->
            deliver_each(Pids, Messages, Routes#{Pid => route(Pid)}, Decoded)
    end.

-spec route(pid()) -> route().
route(Pid) ->
    case relay_route(Pid) of
        plain ->
            case is_buffered(Pid) of
                true -> buffered;
                false -> plain
            end;
        Relay ->
            Relay
    end.

-spec relay_route(pid()) -> route().
relay_route(Pid) ->
    try ets:lookup(?MODULE, Pid) of
        [Relay] -> Relay;
        [] -> plain
    catch error:badarg -> plain % remora has stopped.
    end.

-spec is_buffered(pid()) -> boolean().
is_buffered(Pid) ->
    node(Pid) =:= node() andalso
        process_info(Pid, message_queue_data) =:= {message_queue_data, off_heap}.

-spec deliver_one(pid(), route(), [term()], decoded()) -> decoded().
deliver_one(Pid, buffered, Messages, Decoded) ->
    merge_buffers(Pid),
    send_all(Pid, Messages),
    merge_buffers(Pid),
    Decoded;
deliver_one(Pid, {_, Codec, _, _} = Route, Messages, Decoded) when not is_map_key(Codec, Decoded) ->
    deliver_one(Pid, Route, Messages, Decoded#{Codec => decode(Codec, Messages)});
deliver_one(Pid, {_, Codec, Send, Busy}, Messages, Decoded) when map_get(Codec, Decoded) =/= error ->
    case is_idle(Pid, Busy) of
        true -> send_all(Pid, bypass(Send, map_get(Codec, Decoded), Messages));
        false -> send_all(Pid, Messages)
    end,
    Decoded;
deliver_one(Pid, _, Messages, Decoded) ->
    send_all(Pid, Messages),
    Decoded.

%% To count the messages, the runtime has to move them all into one queue.
-spec merge_buffers(pid()) -> ok.
merge_buffers(Pid) ->
    _ = process_info(Pid, message_queue_len),
    ok.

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
    lists:foreach(fun({_, Codec, _, _}) -> release_codec(Codec) end, ets:take(?MODULE, Relay)).

-spec release_codec(integer()) -> ok.
release_codec(Codec) ->
    case ets:update_counter(?MODULE, Codec, {3, -1}) of
        0 ->
            [{_, Decode, _}] = ets:take(?MODULE, Codec),
            true = ets:delete(?MODULE, Decode),
            ok;
        _ -> ok
    end.
