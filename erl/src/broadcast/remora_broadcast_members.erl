%%% @doc Delivers broadcasts to members on this VM.
%%%
%%% The member for a Gleam subject is a relay, which decodes each message. A broadcast is instead
%%% decoded once for each codec and sent straight to the subjects. It goes through the relay only
%%% if that has earlier messages to pass on, or has a failure to report, or an `off_heap' owner.
%%%
%%% A codec can be large, so equal ones are stored once. The table has these rows:
%%%
%%%   {Relay, CodecId, Send, Busy}     {CodecId, Decode, Users}     {Decode, CodecId}
%%% @private
-module(remora_broadcast_members).

-export([deliver/2, deliver/3]).
-export([create_table/0, add_relay/2, remove_relay/1]).

-export_type([bypass/0, routes/0]).

%% Busy is 1 while the relay handles a message, because a decoder can wait too, as for loading code.
-type bypass() :: {Decode :: fun((term()) -> {ok, term()} | {error, term()}),
                   Send :: fun((term()) -> term()), Busy :: atomics:atomics_ref()}.
-type decoded() :: #{CodecId :: integer() => [term()] | error}.
-type route() :: pid() | {pid(), integer(), fun((term()) -> term()), atomics:atomics_ref()}.
%% They hold while the table keeps its size. A stale route only sends through the relay.
-type routes() :: {TableSize :: non_neg_integer() | undefined, [pid()], [route()]} | none.

-spec deliver([pid()], Messages :: [term()]) -> ok.
deliver([], _) ->
    ok;
deliver(Pids, Messages) ->
    _ = deliver(Pids, Messages, none),
    ok.

%% @doc Each member gets all the messages in a row, so that it wakes only once. The result saves the
%% lookups of the next delivery to the same members.
-spec deliver([pid()], Messages :: [term()], routes()) -> routes().
deliver(Pids, Messages, Known) ->
    Size = ets:info(?MODULE, size),
    Routes = case Known of
                 _ when Size =:= 0; Size =:= undefined -> Pids;
                 {Size, Pids, Same} -> Same;
                 _ -> lists:map(fun route/1, Pids)
             end,
    lists:foreach(fun(Part) -> deliver_round(Routes, Part, #{}) end, rounds(Pids, Messages)),
    {Size, Pids, Routes}.

%% A process that has joined twice must get both copies of a message before the next one.
-spec rounds([pid()], [term()]) -> [[term()]].
rounds(_, [_] = Messages) ->
    [Messages];
rounds(Pids, Messages) ->
    case map_size(maps:from_keys(Pids, [])) =:= length(Pids) of
        true -> [Messages];
        false -> [[Message] || Message <- Messages]
    end.

-spec route(pid()) -> route().
route(Pid) ->
    try ets:lookup(?MODULE, Pid) of
        [Relay] -> Relay;
        [] -> Pid
    catch error:badarg -> Pid % remora has stopped.
    end.

-spec deliver_round([route()], [term()], decoded()) -> ok.
deliver_round([], _, _) ->
    ok;
deliver_round([Pid | Routes], Messages, Decoded) when is_pid(Pid) ->
    send_all(Pid, Messages),
    deliver_round(Routes, Messages, Decoded);
deliver_round([{_, Codec, _, _} | _] = Routes, Messages, Decoded) when not is_map_key(Codec, Decoded) ->
    deliver_round(Routes, Messages, Decoded#{Codec => decode(Codec, Messages)});
deliver_round([{Relay, Codec, Send, Busy} | Routes], Messages, Decoded) ->
    Values = map_get(Codec, Decoded),
    case Values =/= error andalso is_idle(Relay, Busy) of
        true -> send_all(Relay, bypass(Send, Values, Messages));
        false -> send_all(Relay, Messages)
    end,
    deliver_round(Routes, Messages, Decoded).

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
