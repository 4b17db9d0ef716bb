%%% @doc The Erlang side of remora/native.gleam.
%%% @private
-module(remora_native_ffi).

-export([start/5, restart/1, call/5]).

-type call_error() :: not_delivered | timeout | unreachable | overloaded | undefined | {bad_argument, integer(), binary()}
                    | {failed, binary()}.

-spec start(binary(), binary(), [binary()], boolean(), integer()) -> {ok, pid()} | {error, binary()}.
start(Name, Program, Args, IsVisible, Timeout) ->
    Visibility = case IsVisible of true -> visible; false -> hidden end,
    case remora_native:start_link(#{name => Name, program => Program, args => Args, visibility => Visibility,
                                    start_timeout => Timeout}) of
        {ok, Pid} -> {ok, Pid};
        {error, Reason} -> {error, remora_error:format(Reason)}
    end.

-spec restart(binary()) -> {ok, nil} | {error, not_supervised | {start_failed, binary()}}.
restart(Name) ->
    case remora_native:restart(Name) of
        ok -> {ok, nil};
        {error, {native, not_supervised}} -> {error, not_supervised};
        {error, Reason} -> {error, {start_failed, remora_error:format(Reason)}}
    end.

%% The prefix asks for Gleam's terms (cnode/node/functions.hpp).
-spec call(binary(), binary(), binary(), tuple(), integer()) -> {ok, term()} | {error, call_error()}.
call(Service, Module, Function, Arguments, Timeout) ->
    try remora_native:call(Service, binary_to_atom(<<"gleam:", Module/binary>>), binary_to_atom(Function),
                           tuple_to_list(Arguments), max(Timeout, 0)) of
        Result -> {ok, Result}
    catch
        error:{erpc, not_delivered} -> {error, not_delivered};
        error:{erpc, timeout} -> {error, timeout};
        error:{erpc, noconnection} -> {error, unreachable};
        error:{exception, overloaded, _} -> {error, overloaded};
        error:{exception, undef, _} -> {error, undefined};
        error:{exception, Reason, Stack} -> {error, raised(Reason, bad_arguments(Reason, Stack))};
        _:Reason -> {error, raised(Reason, [])}
    end.

bad_arguments(Reason, Stack) -> maps:to_list(maps:remove(reason, remora_native:format_error(Reason, Stack))).

raised(badarg, [{Position, Text}]) -> {bad_argument, Position, Text};
raised({Tag, Text}, _) when is_binary(Text), Tag =:= cpp_exception orelse Tag =:= invalid_term ->
    case unicode:characters_to_binary(Text) of
        Text -> {failed, Text};
        _ -> {failed, unicode:characters_to_binary(Text, latin1)}
    end;
raised(Reason, _) -> {failed, unicode:characters_to_binary(io_lib:format("~0tP", [Reason, 20]))}.
