%% The rows' work with OTP and Gleam's libraries alone. wide_syn has that with syn.
-module(wide_peers).
-export([start/1, start_and_register/1, encode/1, decode/1, send/1, call/1, paced_send/1,
         server_call/1, rpc/1, rpc_result/1, cast/1, multicall/1, monitor_process/1, monitor_node/1,
         find_name/1, names/1, register_name/1, cluster_nodes/1, join/1, join_and_call/1,
         watched_join/1, members/1, closest/1, watch/1, broadcast/1, bare_broadcast/1]).
-import(wide_payloads, [value/1, bare/1]).

-type input() :: wide_table:input().
-type work() :: wide_table:work().

-define(MS, 60_000).
-define(ROOM, <<"room">>).

%% ---- Starts and codecs --------------------------------------------------------------------------

-spec start(input()) -> work().
start(_) ->
    fun() -> {ok, _} = pg:start(pg) end.

-spec start_and_register(input()) -> work().
start_and_register(Input) ->
    Start = start(Input),
    fun() -> Start(), yes = global:register_name(<<"first">>, self()) end.

-spec encode(input()) -> work().
encode(#{payload := Payload}) ->
    Value = value(Payload),
    fun() -> term_to_binary(Value) end.

-spec decode(input()) -> work().
decode(#{payload := Payload}) ->
    Bits = term_to_binary(value(Payload)),
    fun() -> binary_to_term(Bits, [safe]) end.

%% ---- Messages and RPC ---------------------------------------------------------------------------

%% A subject has no global name, so these look one up to do the same work as remora.
-spec send(input()) -> work().
send(#{payload := Payload} = Input) ->
    {{Name, Subject}, Message} = {wide_servers:plain(Input), {tell, value(Payload)}},
    #{op => fun() ->
                true = is_pid(global:whereis_name(Name)),
                gleam@erlang@process:send(Subject, Message)
            end,
      drain => call_by_name(Input, fun ping/1)}.

-spec call(input()) -> work().
call(#{payload := Payload} = Input) ->
    Value = value(Payload),
    call_by_name(Input, fun(Caller) -> {ask, Value, Caller} end).

call_by_name(Input, Request) ->
    {Name, Subject} = wide_servers:plain(Input),
    fun() ->
        true = is_pid(global:whereis_name(Name)),
        1 = gleam@erlang@process:call(Subject, ?MS, Request)
    end.

ping(Caller) -> {ping, Caller}.

-spec paced_send(input()) -> work().
paced_send(#{payload := Payload} = Input) ->
    {{_, Subject}, Message} = {wide_servers:plain(Input), {tell, value(Payload)}},
    wide_fixtures:paced(fun() -> gleam@erlang@process:send(Subject, Message) end,
                        call_by_name(Input, fun ping/1)).

-spec server_call(input()) -> work().
server_call(#{payload := Payload}) ->
    {Name, Request} = {wide_servers:erlang(), bare(Payload)},
    fun() -> 1 = gen_server:call({global, Name}, Request, ?MS) end.

-spec rpc(input()) -> work().
rpc(#{payload := Payload} = Input) ->
    {Node, Arguments} = {wide_vm:target(Input), [bare(Payload)]},
    fun() -> erpc:call(Node, erlang, is_atom, Arguments, ?MS) end.

-spec rpc_result(input()) -> work().
rpc_result(#{payload := Payload} = Input) ->
    Node = wide_vm:target(Input),
    fun() -> erpc:call(Node, wide_servers, result, [Payload], ?MS) end.

-spec cast(input()) -> work().
cast(#{payload := Payload} = Input) ->
    {Node, Arguments} = {wide_vm:target(Input), [bare(Payload)]},
    #{op => fun() -> erpc:cast(Node, erlang, is_atom, Arguments) end,
      drain => rpc(Input#{payload => "10 B"})}.

-spec multicall(input()) -> work().
multicall(#{payload := Payload}) ->
    {Nodes, Arguments} = {wide_vm:all(), [bare(Payload)]},
    fun() ->
        [{ok, _}, {ok, _}, {ok, _}] = erpc:multicall(Nodes, erlang, is_atom, Arguments, ?MS)
    end.

-spec monitor_process(input()) -> work().
monitor_process(Input) ->
    Pid = wide_vm:idle(wide_vm:target(Input)),
    #{op => fun() -> demonitor(monitor(process, Pid), [flush]) end,
      drain => fun() -> erpc:call(node(Pid), erlang, node, []) end}.

-spec monitor_node(input()) -> work().
monitor_node(Input) ->
    Node = wide_vm:target(Input),
    fun() -> monitor_node(Node, true), monitor_node(Node, false) end.

%% ---- Names and nodes ----------------------------------------------------------------------------

-spec find_name(input()) -> work().
find_name(Input) ->
    {Name, _} = wide_fixtures:wanted_name(Input),
    fun() -> global:whereis_name(Name) end.

-spec names(input()) -> work().
names(_) ->
    fun global:registered_names/0.

-spec register_name(input()) -> work().
register_name(_) ->
    fun() ->
        Key = wide_vm:fresh_key(),
        yes = global:register_name(Key, self()),
        global:unregister_name(Key)
    end.

-spec cluster_nodes(input()) -> work().
cluster_nodes(_) ->
    fun() -> [atom_to_binary(Node) || Node <- nodes()] end.

%% ---- Groups -------------------------------------------------------------------------------------

-spec join(input()) -> work().
join(_) ->
    #{op => while_joined(?ROOM, fun() -> ok end), drain => fun wide_fixtures:await_groups/0}.

-spec join_and_call(input()) -> work().
join_and_call(Input) ->
    while_joined(?ROOM, call(Input)).

-spec watched_join(input()) -> work().
watched_join(#{watchers := Count}) ->
    wide_fixtures:members(Count, fun() -> pg:monitor(watched) end),
    wide_fixtures:delivering(2 * Count, while_joined(watched, fun() -> ok end)).

while_joined(Group, Action) ->
    fun() -> ok = pg:join(Group, self()), Action(), ok = pg:leave(Group, self()) end.

-spec members(input()) -> work().
members(Input) ->
    Group = wide_fixtures:group(subjects, Input),
    fun() -> pg:get_members(Group) end.

-spec closest(input()) -> work().
closest(Input) ->
    Group = wide_fixtures:group(subjects, Input),
    fun() ->
        Local = pg:get_local_members(Group),
        lists:nth(rand:uniform(length(Local)), Local)
    end.

-spec watch(input()) -> work().
watch(Input) ->
    Group = wide_fixtures:group(subjects, Input),
    fun() ->
        {Monitor, _} = pg:monitor(Group),
        pg:demonitor(Monitor)
    end.

-spec broadcast(input()) -> work().
broadcast(#{payload := Payload} = Input) ->
    send_to_each(subjects, Input, {tag, {tell, value(Payload)}}).

-spec bare_broadcast(input()) -> work().
bare_broadcast(#{payload := Payload} = Input) ->
    send_to_each(pids, Input, bare(Payload)).

send_to_each(Kind, #{members := Count} = Input, Message) ->
    Group = wide_fixtures:group(Kind, Input),
    wide_fixtures:delivering(Count, fun() -> [Pid ! Message || Pid <- pg:get_members(Group)] end).
