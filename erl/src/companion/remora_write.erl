%%% @doc Commands to the companion whose effect the caller can read afterwards, such as `connect'. The answer has the version
%%% of the stream, and the caller waits until the tables have reached it. What this VM holds is written by remora_store.
%%% @private
-module(remora_write).

-export([ask/1, ask/2, ask/3, within/1, await_replica/1]).

%% @doc An operation of remora_shim that is given this makes an ask/2.
-spec within(timeout()) -> fun((remora_door:request()) -> remora_store:answer()).
within(Timeout) -> fun(Request) -> ask(Request, Timeout) end.

-spec ask(remora_door:request()) -> remora_store:answer().
ask(Request) -> ask(Request, remora_state:call_timeout()).

-spec ask(remora_door:request(), timeout()) -> remora_store:answer().
ask(Request, Timeout) -> ask(Request, tables, Timeout).

-spec ask(remora_door:request(), remora_store:progress(), timeout()) -> remora_store:answer().
ask(Request, Progress, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    Epoch = remora_state:epoch(),
    case remora_door:call({write, Request}, Timeout) of
        {ok, {Version, Answer}} when is_integer(Version) ->
            ok = remora_store:await(Progress, {Epoch, Version}, remora_time:left(Deadline)),
            {ok, Answer};
        Failed -> Failed
    end.

%% @doc Returns whether the tables have what the companion had when it was called.
-spec await_replica(timeout()) -> boolean().
await_replica(Timeout) -> element(1, ask(remora_door:hello(), Timeout)) =:= ok.
