%%% @doc Writes the iodata of json.gleam. The writer of a kind does this for every call, and Gleam
%%% needs a function call for each piece of iodata.
%%% @private
-module(remora_durable_json).

-export([object/1, array/2, null/0, bool/1, int/1, bytea/1]).

-spec object([{Name :: binary(), iodata()}]) -> iodata().
object(Fields) ->
    enclose(${, [[$,, $", Name, <<"\":">>, Value] || {Name, Value} <- Fields, Value =/= <<"null">>], $}).

-spec array([Item], fun((Item) -> iodata())) -> iodata().
array(Items, ToJson) -> enclose($[, [[$,, ToJson(Item)] || Item <- Items], $]).

%% Each item begins with a comma.
-spec enclose(byte(), [iolist()], byte()) -> iodata().
enclose(Open, [], Close) -> [Open, Close];
enclose(Open, [[$, | First] | Rest], Close) -> [Open, First, Rest, Close].

-spec null() -> binary().
null() -> <<"null">>.

-spec bool(boolean()) -> binary().
bool(true) -> <<"true">>;
bool(false) -> <<"false">>.

-spec int(integer()) -> binary().
int(Value) -> integer_to_binary(Value).

-spec bytea(binary()) -> iodata().
bytea(Bytes) -> [<<"\"\\\\x">>, binary:encode_hex(Bytes), $"].
