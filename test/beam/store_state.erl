%% store_state: reaches into the state of remora_store on a VM. Fields are found by name in the
%% modules' debug information, so a new field changes nothing and a renamed one fails the test.
-module(store_state).
-export([read/3, miss_an_update/1]).

%% Returns `restarting' while there is no store.
read(Vm, Record, Field) ->
    {Outer, Inner} = positions(Record, Field),
    Read = fun() ->
        try {ok, element(Inner, element(Outer, sys:get_state(remora_store)))}
        catch exit:_ -> restarting
        end
    end,
    remora_ct:run(Vm, Read).

%% The next message of the companion's stream then has an unexpected version.
miss_an_update(Vm) ->
    {Outer, Inner} = positions(mirror, version),
    Skip = fun(State) ->
        Mirror = element(Outer, State),
        setelement(Outer, State, setelement(Inner, Mirror, element(Inner, Mirror) + 1_000))
    end,
    remora_ct:run(Vm, fun() -> sys:replace_state(remora_store, Skip), ok end).

positions(Record, Field) ->
    Module = maps:get(Record, #{log => remora_replication_log, mirror => remora_mirror}),
    {position(remora_store, state, Record), position(Module, Record, Field)}.

position(Module, Record, Field) ->
    {ok, {_, [{_, {_, Forms}}]}} = beam_lib:chunks(code:which(Module), [abstract_code]),
    [Position] = [N + 1 || {attribute, _, record, {Name, Fields}} <- Forms, Name =:= Record,
                           {N, Form} <- lists:enumerate(Fields), name(Form) =:= Field],
    Position.

name({typed_record_field, Form, _Type}) -> name(Form);
name(Form) -> erl_parse:normalise(element(3, Form)).
