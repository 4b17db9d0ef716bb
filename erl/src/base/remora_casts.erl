%%% @doc RPC casts that go straight from this VM. They follow a companion's rule
%%% (cnode/door/pacing.hpp): the caller waits while the connection is full, but not once the node has
%%% read nothing for a second. Until it reads again, casts queue in its remora_cast_backlog.
%%% @private
-module(remora_casts).

-export([cast/5]).

-define(LOOK_MS, 250).
-define(LOOKS, 4). % A node has stalled if so many in a row find the same progress.

%% @doc After a timeout the function may still run.
-spec cast(node(), module(), atom(), [term()], Timeout :: pos_integer()) -> ok | {error, timeout}.
cast(Node, Module, Function, Args, Timeout) ->
    case remora_cast_backlog:status(Node) of
        none ->
            send(Node, remora_proxy:cast(Node, Module, Function, Args), Timeout);
        stalled ->
            queue(Node, {Module, Function, Args}, Timeout);
        {draining, Backlog} ->
            case await_exit(monitor(process, Backlog), Node, Timeout) of
                {exited, _} -> cast(Node, Module, Function, Args, Timeout);
                stalled -> queue(Node, {Module, Function, Args}, Timeout);
                timeout -> queue(Node, {Module, Function, Args}, 0)
            end
    end.

send(Node, {Pid, Monitor} = Proxy, Timeout) ->
    case await_exit(Monitor, Node, Timeout) of
        {exited, Reason} ->
            remora_proxy:outcome(Reason);
        stalled ->
            remora_cast_backlog:add(Node, Pid, infinity);
        timeout ->
            ok = remora_proxy:cancel(Proxy),
            {error, timeout}
    end.

queue(Node, {Module, Function, Args}, Timeout) ->
    Cast = {Module, Function, term_to_binary(Args), group_leader(), seq_trace:get_token()},
    remora_cast_backlog:add(Node, Cast, remora_time:deadline(Timeout)).

%% It waits for a process that is sending to the node, for as long as the node reads.
-spec await_exit(reference(), node(), pos_integer()) -> {exited, Reason :: term()} | stalled | timeout.
await_exit(Monitor, Node, Timeout) ->
    LookMs = min(?LOOK_MS, Timeout div (2 * ?LOOKS)),
    Deadline = remora_time:deadline(Timeout),
    remora_trace:keep_token(fun() -> look(Monitor, Node, [], LookMs, Deadline) end).

look(Monitor, Node, Same, _LookMs, _Deadline) when length(Same) =:= ?LOOKS ->
    true = demonitor(Monitor, [flush]),
    ok = remora_cast_backlog:set_stalled(Node),
    stalled;
look(Monitor, Node, Same, LookMs, Deadline) ->
    receive
        {'DOWN', Monitor, process, _, Reason} -> {exited, Reason}
    after min(LookMs, remora_time:left(Deadline)) ->
        case remora_time:left(Deadline) of
            0 ->
                true = demonitor(Monitor, [flush]),
                timeout;
            _ ->
                Now = progress(Node, LookMs),
                look(Monitor, Node, [Now | [P || P <- Same, P =:= Now]], LookMs, Deadline)
        end
    end.

%% OTP counts packets as they enter a buffer, which on a slow link has room only every few seconds.
progress(Node, Timeout) ->
    Controller = proplists:get_value(Node, erlang:system_info(dist_ctrl)),
    case is_port(Controller) andalso remora_os:acknowledged_bytes(Controller) of
        {ok, Bytes} -> Bytes;
        _ -> remora_erpc:call(node(), net_kernel, node_info, [Node, out], Timeout)
    end.
