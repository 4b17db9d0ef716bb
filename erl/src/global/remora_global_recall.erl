%%% @doc Removes a released name from the connected nodes that have not joined this VM.
%%%
%%% A write reaches only members, and a node drops this VM's rows only with its connection. But a
%%% node that gets a row from the companion, or just as it is dropped, connects to monitor the
%%% holder. Its join would bring the name back. The companion tells the nodes that it still has
%%% (cnode/global/recall.hpp), and this module finds the others by those monitors. One that was
%%% still dialling at the time is asked for its rows when it connects.
%%% @private
-module(remora_global_recall).

-export([note/2]).

-define(CALL_MS, 5_000).
-define(RETRY_MS, 10).

%% @doc It runs in the name server, so it waits for nothing.
-spec note(remora_global:event(), remora_global:view()) -> ok.
note({write, Name, Successor}, #{joined := Joined} = View) ->
    case remora_global:rows([node()], [Name]) of
        [{_, Pid, _}] when Pid =/= Successor -> recall(Name, Pid, nodes() -- Joined, View);
        _ -> ok
    end;
note({nodeup, Node}, _View) ->
    _ = [spawn(fun() -> recall_all(Node, remora_time:deadline(?CALL_MS)) end)
         || remora_own_names:has_released_any()],
    ok;
note(_Event, _View) ->
    ok.

recall_all(Node, Deadline) ->
    Recall = fun({Name, Pid, _}) -> spawn(fun() -> recall_from(Node, Name, Pid, Deadline) end) end,
    Released = lists:filter(fun remora_own_names:is_released/1, rows_on(Node, Deadline)),
    lists:foreach(Recall, Released).

rows_on(Node, Deadline) ->
    case ask(Node, ets, select, remora_global:select_arguments([node()]), Deadline) of
        {ok, Rows} -> Rows;
        {error, {undef, _}} -> rows_on_native_node(Node, Deadline);
        {error, _} -> []
    end.

rows_on_native_node(Node, Deadline) ->
    case ask(Node, remora_claims, list, [node(), all, #{}, []], Deadline) of
        {ok, {_, _, _, Claims}} -> [{Name, Pid, Resolver} || {Name, Pid, Resolver, _} <- Claims];
        _ -> []
    end.

%% A node that may begin a join at any moment is locked first, and asked afterwards.
recall(_Name, _Pid, [], _View) ->
    ok;
recall(Name, Pid, Unjoined, #{pending := Pending, closing := Closing}) ->
    Deadline = remora_time:deadline(?CALL_MS),
    Start = fun(Node) ->
                    case lists:member(Node, Pending ++ Closing) of
                        true -> spawn(fun() -> lock_and_delete(Node, Name, Pid, Deadline) end);
                        false -> spawn(fun() -> recall_from(Node, Name, Pid, Deadline) end)
                    end
            end,
    _ = spawn(fun() -> lists:foreach(Start, monitoring(Pid, Unjoined)) end),
    ok.

monitoring(Pid, Nodes) ->
    case process_info(Pid, monitored_by) of
        {monitored_by, Monitors} -> Nodes -- (Nodes -- [node(By) || By <- Monitors, is_pid(By)]);
        undefined -> []
    end.

%% A node that never joins has registered the process itself.
recall_from(Node, Name, Pid, Deadline) ->
    case is_stale_on(Node, Name, Pid, Deadline) andalso not has_own_names(Node, Deadline) of
        true -> lock_and_delete(Node, Name, Pid, Deadline);
        false -> ok
    end.

%% Without the lock, the row could be a successor's by the time of the request. The recalls of one
%% VM share it.
lock_and_delete(Node, Name, Pid, Deadline) ->
    Lock = {global, {?MODULE, node()}},
    case global:set_lock(Lock, remora_global:connected([Node]), 0) of
        true ->
            _ = [remora_global:delete_on(remora_global:connected([Node]), Name, ?CALL_MS)
                 || is_stale_on(Node, Name, Pid, Deadline)],
            true = global:del_lock(Lock, remora_global:connected([Node])),
            ok;
        false ->
            timer:sleep(?RETRY_MS),
            recall_from(Node, Name, Pid, Deadline)
    end.

is_stale_on(Node, Name, Pid, Deadline) ->
    ask(Node, global, whereis_name, [Name], Deadline) =:= {ok, Pid}
        andalso not remora_own_names:is_claimed(Name, Pid).

%% Native nodes do not have the function.
has_own_names(Node, Deadline) ->
    case ask(Node, application, get_all_env, [kernel], Deadline) of
        {ok, Kernel} -> not remora_global:joins_all(Kernel);
        {error, {undef, _}} -> false;
        {error, _} -> true
    end.

ask(Node, Module, Function, Arguments, Deadline) ->
    case {remora_global:joins(Node), remora_time:left(Deadline)} of
        {true, Ms} when Ms > 0 -> remora_erpc:call(Node, Module, Function, Arguments, Ms);
        _ -> {error, not_asked}
    end.
