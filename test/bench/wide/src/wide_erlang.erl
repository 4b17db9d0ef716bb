%% The rows' work through the Erlang API.
-module(wide_erlang).
-export([call/1, rpc_result/1, entity_call/1, singleton_call/1, find_name/1, register_name/1,
         join/1, members/1, broadcast/1, scope_register/1, scope_lookup/1]).
-import(wide_payloads, [bare/1]).

-type input() :: wide_table:input().
-type work() :: wide_table:work().

-spec call(input()) -> work().
call(#{payload := Payload}) ->
    {Name, Request} = {wide_servers:erlang(), bare(Payload)},
    fun() -> {ok, 1} = remora_messaging:call({name, Name}, Request) end.

-spec rpc_result(input()) -> work().
rpc_result(#{payload := Payload} = Input) ->
    Node = wide_vm:target(Input),
    fun() -> {ok, _} = remora_rpc:call(Node, wide_servers, result, [Payload]) end.

-spec entity_call(input()) -> work().
entity_call(#{payload := Payload}) ->
    {{Kind, Key}, Request} = {wide_servers:erlang_entity(), bare(Payload)},
    fun() -> {ok, 1} = remora_entity:call(Kind, Key, Request) end.

-spec singleton_call(input()) -> work().
singleton_call(#{payload := Payload}) ->
    {Name, Request} = {wide_servers:erlang_singleton(), bare(Payload)},
    fun() -> {ok, 1} = remora_singleton:call(Name, Request, 60_000) end.

-spec find_name(input()) -> work().
find_name(Input) ->
    {Name, Outcome} = wide_fixtures:wanted_name(Input),
    fun() -> {Outcome, _} = remora_registry:whereis(Name) end.

-spec register_name(input()) -> work().
register_name(_) ->
    fun() ->
        Key = wide_vm:fresh_key(),
        ok = remora_registry:register(Key, self()),
        ok = remora_registry:unregister(Key)
    end.

-spec join(input()) -> work().
join(_) ->
    #{op => fun() ->
                ok = remora_groups:join(<<"room">>, self()),
                ok = remora_groups:leave(<<"room">>, self())
            end,
      drain => fun wide_fixtures:await_groups/0}.

-spec members(input()) -> work().
members(Input) ->
    Group = wide_fixtures:group(subjects, Input),
    fun() -> {ok, _} = remora_groups:members(Group) end.

-spec broadcast(input()) -> work().
broadcast(#{members := Count, payload := Payload} = Input) ->
    {Group, Message} = {wide_fixtures:group(pids, Input), bare(Payload)},
    Broadcast = fun() -> {ok, Count} = remora_groups:broadcast(Group, Message) end,
    wide_fixtures:delivering(Count, Broadcast).

-spec scope_register(input()) -> work().
scope_register(_) ->
    #{op => fun() ->
                {Key, Item} = {wide_vm:fresh_key(), wide_payloads:item(1)},
                ok = remora_scope:register(devices, Key, self(), Item, #{mode => eventual}),
                ok = remora_scope:unregister(devices, Key)
            end,
      drain => fun wide_fixtures:await_scope/0}.

-spec scope_lookup(input()) -> work().
scope_lookup(Input) ->
    wide_fixtures:scope_keys(Input),
    fun() -> {ok, _, _} = remora_scope:lookup(devices, <<"k/7">>) end.
