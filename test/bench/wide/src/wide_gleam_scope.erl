%% The rows' work through the Gleam API of scopes.
-module(wide_gleam_scope).
-export([register_eventually/1, register_subject/1, lookup/1, names/1, join_subject/1,
         join_and_call/1, join_and_send/1, watched_join/1, members/1, count_members/1, watch/1,
         publish/1, multi_call/1]).
-import(wide_app, [devices/0]).
-import(wide_payloads, [item/1, message_codec/1]).
-import(gleam@erlang@process, [new_subject/0]).

-type input() :: wide_table:input().
-type work() :: wide_table:work().

-define(MS, 60_000).
-define(ROOM, <<"room">>).

-spec register_eventually(input()) -> work().
register_eventually(_) ->
    Scope = devices(),
    registering(fun(Key) -> remora@scope:register_eventually(Scope, Key, self(), item(1)) end).

-spec register_subject(input()) -> work().
register_subject(_) ->
    {Scope, Codec, Subject} = {devices(), message_codec("10 B"), new_subject()},
    registering(fun(Key) ->
                    Name = remora@scope:name(Scope, Key, Codec),
                    remora@scope:register_subject(Name, Subject, item(1))
                end).

registering(Register) ->
    Scope = devices(),
    #{op => fun() ->
                Key = wide_vm:fresh_key(),
                {ok, _} = Register(Key),
                {ok, _} = remora@scope:unregister(Scope, Key)
            end,
      drain => fun wide_fixtures:await_scope/0}.

-spec lookup(input()) -> work().
lookup(Input) ->
    wide_fixtures:scope_keys(Input),
    Scope = devices(),
    fun() -> {ok, _} = remora@scope:lookup(Scope, <<"k/7">>) end.

-spec names(input()) -> work().
names(Input) ->
    wide_fixtures:scope_keys(Input),
    Scope = devices(),
    fun() -> {ok, [_ | _]} = remora@scope:names(Scope, <<"k/777">>) end.

-spec join_subject(input()) -> work().
join_subject(_) ->
    {Group, Subject} = {group_named(?ROOM), new_subject()},
    #{op => fun() ->
                {ok, _} = remora@scope:join_subject(Group, Subject, item(1)),
                {ok, _} = remora@scope:leave_subject(Group, Subject)
            end,
      drain => fun wide_fixtures:await_scope/0}.

-spec join_and_call(input()) -> work().
join_and_call(Input) ->
    while_joined(?ROOM, wide_gleam:call(Input)).

-spec join_and_send(input()) -> work().
join_and_send(Input) ->
    #{op := Send} = Work = wide_gleam:entity_send(Input),
    Work#{op := while_joined(?ROOM, Send)}.

-spec watched_join(input()) -> work().
watched_join(#{watchers := Count}) ->
    Name = <<"watched">>,
    Watch = fun() -> {ok, _} = remora@scope:watch(group_named(Name), new_subject()) end,
    wide_fixtures:members(Count, Watch),
    wide_fixtures:delivering(2 * Count, while_joined(Name, fun() -> ok end)).

while_joined(Name, Action) ->
    Scope = devices(),
    fun() ->
        {ok, _} = remora@scope:join(Scope, Name, self(), item(1)),
        Action(),
        {ok, _} = remora@scope:leave(Scope, Name, self())
    end.

-spec members(input()) -> work().
members(Input) ->
    {Scope, Name} = {devices(), wide_fixtures:group(scope, Input)},
    fun() -> {ok, _} = remora@scope:members(Scope, Name) end.

-spec count_members(input()) -> work().
count_members(#{members := Count} = Input) ->
    {Scope, Name} = {devices(), wide_fixtures:group(scope, Input)},
    fun() -> {ok, Count} = remora@scope:count_members(Scope, Name) end.

-spec watch(input()) -> work().
watch(Input) ->
    {Group, Listener} = {group_named(wide_fixtures:group(scope, Input)), new_subject()},
    fun() ->
        {ok, {Subscription, _}} = remora@scope:watch(Group, Listener),
        remora@scope:unsubscribe(Subscription)
    end.

-spec publish(input()) -> work().
publish(#{members := Count, payload := Payload} = Input) ->
    Name = wide_fixtures:group(scope, Input),
    Group = remora@scope:group(devices(), Name, message_codec(Payload)),
    Message = {tell, wide_payloads:value(Payload)},
    Publish = fun() -> {ok, Count} = remora@scope:publish(Group, Message) end,
    wide_fixtures:delivering(Count, Publish).

-spec multi_call(input()) -> work().
multi_call(#{payload := Payload} = Input) ->
    {Scope, Name} = {devices(), wide_fixtures:group(scope, Input)},
    {Codec, Value} = {message_codec(Payload), wide_payloads:value(Payload)},
    Request = fun(Caller) -> {ask, Value, Caller} end,
    fun() ->
        {ok, [{answer, _, {ok, 1}} | _]} =
            remora@scope:multi_call(Scope, Name, Codec, ?MS, wide_types:int(), Request)
    end.

group_named(Name) -> remora@scope:group(devices(), Name, message_codec("10 B")).
