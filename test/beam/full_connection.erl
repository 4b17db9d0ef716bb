%% full_connection: a VM's connection to a node that reads nothing, over any transport.
-module(full_connection).
-export([fill/2, disconnects_hung_node/2]).

-include_lib("stdlib/include/assert.hrl").

%% The node must be paused. The senders end with the connection.
fill(Vm, Node) ->
    remora_ct:load(Vm, [?MODULE]),
    remora_ct:run(Vm, fun() ->
        Connection = lists:keyfind(Node, 1, erlang:system_info(dist_ctrl)),
        Senders = [spawn(fun() -> flood(Connection, <<0:480_000>>) end) || _ <- lists:seq(1, 16)],
        Progress = fun() -> [process_info(Pid, reductions) || Pid <- Senders] end,
        IsFull = fun() ->
                     Before = Progress(),
                     timer:sleep(100),
                     lists:all(fun is_suspended/1, Senders) andalso Progress() =:= Before
                 end,
        remora_ct:wait_until(IsFull, 20_000)
    end).

flood({Node, _} = Connection, Data) ->
    erlang:send({nobody, Node}, Data, [noconnect]),
    lists:member(Connection, erlang:system_info(dist_ctrl)) andalso flood(Connection, Data).

disconnects_hung_node(Vm, #{node := Node} = Other) ->
    remora_ct:connect(Vm, Other),
    Remote = remora_ct:rcall(Other, erlang, self, []),
    remora_ct:freeze(Other),
    try
        fill(Vm, Node),
        remora_ct:run(Vm, fun() ->
            %% On OTP 25 the reply blocks `global', which then cannot close the connection.
            global_name_server ! {'$gen_call', {Remote, tag}, get_known},
            Caller = spawn_link(fun() -> ok = remora_link:disconnect(Node) end),
            IsDone = fun() ->
                         %% Membership suspects a VM whose net_kernel does not answer.
                         ?assertNot(is_suspended(whereis(net_kernel))),
                         not is_process_alive(Caller) andalso not lists:member(Node, nodes())
                     end,
            remora_ct:wait_until(IsDone, 20_000),
            sys:statistics(net_kernel, get, 20_000)
        end)
    after
        remora_ct:thaw(Other)
    end.

is_suspended(Pid) -> process_info(Pid, status) =:= {status, suspended}.
