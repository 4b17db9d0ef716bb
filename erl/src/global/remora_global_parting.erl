%%% @doc Has another node close its connection to this VM, so that `global' at both ends expects the
%%% loss and reports it to no third node.
%%% @private
-module(remora_global_parting).

-export([ask_to_close/2, ask_to_part/2, known/1, known_in/1]).

-define(CALL_MS, 200).
-define(NOTICES, 5).
-define(SETTLE_MS, 500).
-define(KNOWN, 3). % The position of `known' in the state of global_name_server.

%% @doc Returns whether the connection has closed. ClosesSoon waits for that after each notice.
-spec ask_to_close(node(), ClosesSoon :: fun(() -> boolean())) -> boolean().
ask_to_close(Node, ClosesSoon) ->
    remora_otp:is_known() andalso part(Node, ClosesSoon).

%% @doc Has the `global' of a VM close its connection to a hung node, which gets its notice first.
-spec ask_to_part(Vm :: node(), Hung :: node()) -> ok.
ask_to_part(Vm, Hung) ->
    Notify = fun({To, About}) ->
                 Notice = [{global_name_server, To}, {remove_connection, About}, [noconnect, nosuspend]],
                 remora_erpc:call(Vm, erlang, send, Notice, ?SETTLE_MS)
             end,
    lists:foreach(Notify, [{Hung, Vm}, {Vm, Hung}]).

part(Node, ClosesSoon) ->
    ok = remora_time:await_by_clock(fun() -> is_settled(Node) end, ?SETTLE_MS),
    %% It is enough that this request is ahead of the `nodedown', and `global' may be blocked.
    try sys:replace_state(global_name_server, fun(State) -> expect_loss(Node, State) end, 0)
    catch exit:{timeout, _} -> ok
    end,
    send_notices(Node, ClosesSoon, ?NOTICES).

%% While `global' synchronises with the node or holds its lock, its messages would connect again.
is_settled(Node) ->
    try gen_server:call(global_name_server, get_known, ?CALL_MS) of
        Known -> lists:member(Node, Known) andalso not ets:member(global_locks, global)
    catch exit:{timeout, _} -> true % It is blocked, so waiting would not help.
    end.

%% `global' sends this notice where it parts two nodes. It may ignore one while it synchronises.
send_notices(_Node, _ClosesSoon, 0) ->
    false;
send_notices(Node, ClosesSoon, Left) ->
    %% A full connection blocks the sender until it closes.
    _ = spawn(erlang, send, [{global_name_server, Node}, {remove_connection, node()}, [noconnect]]),
    ClosesSoon() orelse send_notices(Node, ClosesSoon, Left - 1).

%% The notice would set the same mark here, but would also close the connection at once.
expect_loss(Node, State) ->
    Known = known_in(State),
    case map_size(maps:with([Node, {pending, Node}, {connection_id, Node}], Known)) of
        0 -> State; % It has already seen the loss.
        _ -> setelement(?KNOWN, State, Known#{{removing, Node} => yes})
    end.

%% @doc As known_in/1, of this VM's name server if that answers in time.
-spec known(timeout()) -> {ok, map()} | error.
known(Timeout) ->
    try remora_otp:is_known() andalso gen_server:call(global_name_server, info, Timeout) of
        false -> error;
        State -> {ok, known_in(State)}
    catch exit:{_, {gen_server, call, _}} -> error
    end.

%% @doc What the state of global_name_server has about other nodes.
-spec known_in(ServerState :: tuple()) -> map().
known_in(State) -> element(?KNOWN, State).
