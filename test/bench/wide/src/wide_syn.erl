%% The rows' work with syn.
-module(wide_syn).
-export([register_name/1, lookup/1, names/1, join/1, join_and_call/1, join_and_send/1, members/1,
         count_members/1, publish/1, multi_call/1]).
-import(wide_payloads, [item/1, value/1]).

-type input() :: wide_table:input().
-type work() :: wide_table:work().

-spec register_name(input()) -> work().
register_name(_) ->
    #{op => fun() ->
                Key = wide_vm:fresh_key(),
                ok = syn:register(devices, Key, self(), item(1)),
                ok = syn:unregister(devices, Key)
            end,
      drain => fun wide_fixtures:await_scope/0}.

-spec lookup(input()) -> work().
lookup(Input) ->
    wide_fixtures:scope_keys(Input),
    fun() -> {_, _} = syn:lookup(devices, <<"k/7">>) end.

-spec names(input()) -> work().
names(Input) ->
    wide_fixtures:scope_keys(Input),
    HasPrefix = [{'>=', '$1', <<"k/777">>}, {'<', '$1', <<"k/778">>}],
    fun() -> [_ | _] = syn:registry_select(devices, [{{'$1', '$2', '$3'}, HasPrefix, ['$_']}]) end.

-spec join(input()) -> work().
join(_) ->
    #{op => while_joined(fun() -> ok end), drain => fun wide_fixtures:await_scope/0}.

-spec join_and_call(input()) -> work().
join_and_call(Input) ->
    while_joined(wide_peers:call(Input)).

-spec join_and_send(input()) -> work().
join_and_send(Input) ->
    #{op := Send} = Work = wide_peers:paced_send(Input),
    Work#{op := while_joined(Send)}.

while_joined(Action) ->
    fun() ->
        ok = syn:join(devices, <<"room">>, self(), item(1)),
        Action(),
        ok = syn:leave(devices, <<"room">>, self())
    end.

-spec members(input()) -> work().
members(Input) ->
    Group = wide_fixtures:group(scope, Input),
    fun() -> syn:members(devices, Group) end.

-spec count_members(input()) -> work().
count_members(#{members := Count} = Input) ->
    Group = wide_fixtures:group(scope, Input),
    fun() -> Count = syn:member_count(devices, Group) end.

-spec publish(input()) -> work().
publish(#{members := Count, payload := Payload} = Input) ->
    {Group, Message} = {wide_fixtures:group(scope, Input), {tag, {tell, value(Payload)}}},
    wide_fixtures:delivering(Count, fun() -> syn:publish(devices, Group, Message) end).

-spec multi_call(input()) -> work().
multi_call(#{payload := Payload} = Input) ->
    {Group, Request} = {wide_fixtures:group(scope, Input), value(Payload)},
    fun() -> {_, []} = syn:multi_call(devices, Group, Request, 60_000) end.
