%% The rows' work through the Gleam API. wide_gleam_scope has that of scopes.
-module(wide_gleam).
-export([start/1, start_and_register/1, encode/1, decode/1, send/1, call/1, rpc/1, cast/1,
         multicall/1, monitor_process/1, monitor_node/1, entity_call/1, entity_call_with_new_kind/1,
         entity_send/1, singleton_call/1, find_name/1, names/1, register_subject/1,
         register_among/1, join/1, join_and_call/1, join_subject/1, members/1, closest/1,
         broadcast/1, broadcast_at_once/1, checked_rpc/1, cluster_nodes/1, leader/1, alive/1]).
-import(wide_payloads, [value/1, bare/1, message_codec/1]).

-type input() :: wide_table:input().
-type work() :: wide_table:work().

-define(MS, 60_000).
-define(ROOM, <<"room">>).

%% ---- Starts and codecs --------------------------------------------------------------------------

-spec start(input()) -> work().
start(_) ->
    fun() -> {ok, _} = remora:start(wide_cluster:options()) end.

-spec start_and_register(input()) -> work().
start_and_register(Input) ->
    Start = start(Input),
    fun() -> Start(), {ok, _} = remora@registry:register(<<"first">>, self()) end.

-spec encode(input()) -> work().
encode(#{payload := Payload}) ->
    {Codec, Value} = {wide_payloads:codec(Payload), value(Payload)},
    fun() -> {ok, _} = remora@codec:encode(Codec, Value) end.

-spec decode(input()) -> work().
decode(#{payload := Payload}) ->
    {Codec, Value} = {wide_payloads:codec(Payload), value(Payload)},
    {ok, Bits} = remora@codec:encode(Codec, Value),
    {ok, Value} = remora@codec:decode(Codec, Bits),
    fun() -> {ok, _} = remora@codec:decode(Codec, Bits) end.

%% ---- Messages and RPC ---------------------------------------------------------------------------

-spec send(input()) -> work().
send(#{payload := Payload} = Input) ->
    {Name, Codec} = {wide_servers:typed(Input), message_codec(Payload)},
    Message = {tell, value(Payload)},
    #{op => fun() -> {ok, _} = remora@messaging:send_global(Name, Message, Codec) end,
      drain => call_by_name(Input, fun ping/1)}.

-spec call(input()) -> work().
call(#{payload := Payload} = Input) ->
    call_by_name(Input, ask(Payload)).

call_by_name(#{payload := Payload} = Input, Request) ->
    Name = remora@registry:name(wide_servers:typed(Input), message_codec(Payload)),
    Int = wide_types:int(),
    fun() ->
        {ok, Remote} = remora@registry:lookup(Name),
        {ok, 1} = remora@messaging:call(Remote, ?MS, Int, Request)
    end.

ask(Payload) ->
    Value = value(Payload),
    fun(Caller) -> {ask, Value, Caller} end.

ping(Caller) -> {ping, Caller}.

-spec rpc(input()) -> work().
rpc(#{payload := Payload} = Input) ->
    {Node, Arguments} = {atom_to_binary(wide_vm:target(Input)), [bare(Payload)]},
    fun() -> {ok, _} = remora@remote_call:call(Node, <<"erlang">>, <<"is_atom">>, Arguments) end.

-spec checked_rpc(input()) -> work().
checked_rpc(#{payload := Payload} = Input) ->
    {Node, Value} = {atom_to_binary(wide_vm:target(Input)), value(Payload)},
    fun() -> {ok, true} = remora@remote_call:run(fun wide_app:accept/0, Node, Value, 60_000) end.

-spec cast(input()) -> work().
cast(#{payload := Payload} = Input) ->
    {Node, Arguments} = {atom_to_binary(wide_vm:target(Input)), [bare(Payload)]},
    Cast = fun() ->
               {ok, _} = remora@remote_call:cast(Node, <<"erlang">>, <<"is_atom">>, Arguments)
           end,
    #{op => Cast, drain => rpc(Input#{payload => "10 B"})}.

-spec multicall(input()) -> work().
multicall(#{payload := Payload}) ->
    {Nodes, Arguments} = {[atom_to_binary(Node) || Node <- wide_vm:all()], [bare(Payload)]},
    fun() ->
        [{answer, _, {ok, _}}, {answer, _, {ok, _}}, {answer, _, {ok, _}}] =
            remora@remote_call:multicall(Nodes, <<"erlang">>, <<"is_atom">>, Arguments, ?MS)
    end.

-spec monitor_process(input()) -> work().
monitor_process(Input) ->
    Pid = wide_vm:idle(wide_vm:target(Input)),
    #{op => fun() -> remora@monitor:demonitor(remora@monitor:monitor(Pid)) end,
      drain => fun() -> erpc:call(node(Pid), erlang, node, []) end}.

-spec monitor_node(input()) -> work().
monitor_node(Input) ->
    Node = atom_to_binary(wide_vm:target(Input)),
    Listener = wide_vm:kept(node(), fun gleam@erlang@process:new_subject/0),
    fun() ->
        {ok, Monitor} = remora@monitor:monitor_node(Node, Listener),
        remora@monitor:demonitor_node(Monitor)
    end.

%% ---- Entities and singletons --------------------------------------------------------------------

-spec entity_call(input()) -> work().
entity_call(#{payload := Payload}) ->
    {Name, Key} = wide_servers:entity(Payload),
    {Kind, Request} = {kind(Name, Payload), ask(Payload)},
    fun() -> call_entity(Kind, Key, Request) end.

-spec entity_call_with_new_kind(input()) -> work().
entity_call_with_new_kind(#{payload := Payload}) ->
    {Name, Key} = wide_servers:entity(Payload),
    Request = ask(Payload),
    fun() -> call_entity(kind(Name, Payload), Key, Request) end.

-spec entity_send(input()) -> work().
entity_send(#{payload := Payload}) ->
    {Name, Key} = wide_servers:entity(Payload),
    {Kind, Message} = {kind(Name, Payload), {tell, value(Payload)}},
    wide_fixtures:paced(fun() -> {ok, _} = remora@entity:send(Kind, Key, Message) end,
                        fun() -> call_entity(Kind, Key, fun ping/1) end).

kind(Name, Payload) -> remora@entity:new(Name, message_codec(Payload)).

call_entity(Kind, Key, Request) ->
    {ok, 1} = remora@entity:call(Kind, Key, ?MS, wide_types:int(), Request).

-spec singleton_call(input()) -> work().
singleton_call(#{payload := Payload}) ->
    {Address, Request} = {wide_servers:singleton(Payload), ask(Payload)},
    fun() -> {ok, 1} = remora@singleton:call(Address, ?MS, wide_types:int(), Request) end.

%% ---- Names --------------------------------------------------------------------------------------

-spec find_name(input()) -> work().
find_name(Input) ->
    {Name, Outcome} = wide_fixtures:wanted_name(Input),
    fun() -> {Outcome, _} = remora@registry:whereis(Name) end.

-spec names(input()) -> work().
names(Input) ->
    wide_fixtures:names(Input),
    fun() -> {ok, _} = remora@registry:names() end.

-spec register_subject(input()) -> work().
register_subject(_) ->
    {Codec, Subject} = {message_codec("10 B"), gleam@erlang@process:new_subject()},
    fun() ->
        Key = wide_vm:fresh_key(),
        {ok, _} = remora@registry:register_subject(remora@registry:name(Key, Codec), Subject),
        {ok, _} = remora@registry:unregister(Key)
    end.

-spec register_among(input()) -> work().
register_among(Input) ->
    wide_fixtures:names(Input),
    fun() ->
        Key = wide_vm:fresh_key(),
        {ok, _} = remora@registry:register(Key, self()),
        {ok, _} = remora@registry:unregister(Key)
    end.

%% ---- Groups -------------------------------------------------------------------------------------

-spec join(input()) -> work().
join(_) ->
    #{op => while_joined(fun() -> ok end), drain => fun wide_fixtures:await_groups/0}.

-spec join_and_call(input()) -> work().
join_and_call(Input) ->
    while_joined(call(Input)).

while_joined(Action) ->
    fun() ->
        {ok, _} = remora@groups:join(?ROOM, self()),
        Action(),
        {ok, _} = remora@groups:leave(?ROOM, self())
    end.

-spec join_subject(input()) -> work().
join_subject(_) ->
    Group = remora@groups:group(?ROOM, message_codec("10 B")),
    Subject = gleam@erlang@process:new_subject(),
    #{op => fun() ->
                {ok, _} = remora@groups:join_subject(Group, Subject),
                {ok, _} = remora@groups:leave_subject(Group, Subject)
            end,
      drain => fun wide_fixtures:await_groups/0}.

-spec members(input()) -> work().
members(Input) ->
    Name = wide_fixtures:group(subjects, Input),
    fun() -> {ok, _} = remora@groups:members(Name) end.

-spec closest(input()) -> work().
closest(Input) ->
    Group = group(Input#{payload => "10 B"}),
    fun() -> {ok, _} = remora@groups:closest(Group) end.

-spec broadcast(input()) -> work().
broadcast(Input) ->
    broadcast_to(group(Input), Input).

-spec broadcast_at_once(input()) -> work().
broadcast_at_once(Input) ->
    broadcast_to(remora@groups:without_waiting(group(Input)), Input).

broadcast_to(Group, #{members := Count, payload := Payload}) ->
    Message = {tell, value(Payload)},
    Broadcast = fun() -> {ok, Count} = remora@groups:broadcast(Group, Message) end,
    wide_fixtures:delivering(Count, Broadcast).

group(#{payload := Payload} = Input) ->
    remora@groups:group(wide_fixtures:group(subjects, Input), message_codec(Payload)).

%% ---- The cluster --------------------------------------------------------------------------------

-spec cluster_nodes(input()) -> work().
cluster_nodes(_) ->
    fun() -> {ok, [_ | _]} = remora@cluster:nodes() end.

-spec leader(input()) -> work().
leader(_) ->
    fun() -> {ok, _} = remora@election:current_leader() end.

-spec alive(input()) -> work().
alive(_) ->
    wide_vm:kept_on_all(fun() -> remora@membership:start_service(1_000) end),
    fun() -> {ok, _} = remora@membership:alive() end.
