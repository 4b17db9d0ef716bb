%% Codecs and hosts for the releases of an application. Unlike Gleam, Erlang can give one
%% constructor the fields of each release.
-module(durable_releases).

-export([int/0, string/0, record/2, variants/1, hosting/5]).

-type field() :: {Label :: atom(), Codec :: term()}
               | {Label :: atom(), Default :: term(), Codec :: term()}.

%% Gleam's constants are not visible to Erlang.
-spec int() -> Codec :: term().
int() -> {codec, is_int, anything}.

-spec string() -> Codec :: term().
string() -> {codec, is_string, anything}.

-spec record(atom(), [field()]) -> Codec :: term().
record(Constructor, Fields) -> variants([{Constructor, Fields}]).

-spec variants([{atom(), [field()]}]) -> Codec :: term().
variants(Variants) ->
    remora@codec:variants([remora@codec:variant(fields(Fields, [Constructor]))
                           || {Constructor, Fields} <- Variants]).

fields([], [Constructor]) ->
    remora@codec:success(Constructor);
fields([], Values) ->
    remora@codec:success(list_to_tuple(lists:reverse(Values)));
fields([Field | Rest], Values) ->
    Next = fun(Value) -> fields(Rest, [Value | Values]) end,
    case Field of
        {Label, Codec} -> remora@codec:field(atom_to_binary(Label), Codec, Next);
        {Label, Default, Codec} ->
            remora@codec:optional_field(atom_to_binary(Label), Default, Codec, Next)
    end.

-spec hosting(Store :: term(), Kind :: term(), Initial :: term(), function(), fun(() -> Value)) ->
    Value.
hosting(Store, Kind, Initial, Handle, Run) ->
    Child = remora@durable:supervised(Kind, Store, fun(_) -> Initial end, Handle),
    durable_support:with_children([Child], Run).
