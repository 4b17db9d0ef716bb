%%% @doc RPC casts that go straight from this VM. They follow a companion's rule
%%% (cnode/door/pacing.hpp): the caller waits while the connection is full, but not once the node has
%%% read nothing for a second. From then on casts go through its remora_cast_backlog.
%%% @private
-module(remora_casts).

-export([cast/5]).

-define(LOOK_MS, 250).
-define(LOOKS, 4). % A node has stalled if so many in a row find the same count of packets.

%% @doc After a timeout the function may still run.
-spec cast(node(), module(), atom(), [term()], Timeout :: pos_integer()) -> ok | {error, timeout}.
cast(Node, Module, Function, Args, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    case remora_cast_backlog:exists(Node) of
        true ->
            Cast = {Module, Function, term_to_binary(Args), group_leader(), seq_trace:get_token()},
            remora_cast_backlog:add(Node, Cast, Deadline);
        false ->
            Proxy = remora_proxy:cast(Node, Module, Function, Args),
            LookMs = min(?LOOK_MS, Timeout div (2 * ?LOOKS)),
            remora_trace:keep_token(fun() -> await(Node, Proxy, [], LookMs, Deadline) end)
    end.

await(Node, {Pid, Monitor}, SameCounts, _LookMs, Deadline) when length(SameCounts) =:= ?LOOKS ->
    true = demonitor(Monitor, [flush]),
    remora_cast_backlog:add(Node, Pid, Deadline);
await(Node, {_, Monitor} = Proxy, SameCounts, LookMs, Deadline) ->
    receive
        {'DOWN', Monitor, process, _, Reason} -> remora_proxy:outcome(Reason)
    after min(LookMs, remora_time:left(Deadline)) ->
        case remora_time:left(Deadline) of
            0 ->
                ok = remora_proxy:cancel(Proxy),
                {error, timeout};
            _ ->
                Count = remora_erpc:call(node(), net_kernel, node_info, [Node, out], LookMs),
                await(Node, Proxy, [Count | [C || C <- SameCounts, C =:= Count]], LookMs, Deadline)
        end
    end.
