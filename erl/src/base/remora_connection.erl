%%% @doc Closes a connection of this VM or of another. `global' reports the loss to third nodes, so
%%% a disconnection on purpose goes through remora_link:disconnect/1, which tells it first.
%%% @private
-module(remora_connection).

-export([close/3, is_closed_soon/2]).

-define(CLOSE_MS, 200).
-define(CONTROLLER_MS, 1_000).

-type connection() :: {node(), Controller :: pid() | port()}.

%% @doc Ends the connection's controller, because erlang:disconnect_node/1 could hit a later
%% connection, and blocks net_kernel for as long as a TLS sender waits for a hung node. Only `kill'
%% ends such a sender, and `gently' tries the reason `disconnect' first. After `for_good', no send
%% or ping dials the node until it has connected again.
-spec close(Vm :: node(), node(), gently | at_once | for_good) -> ok | {error, not_connected}.
close(Vm, Node, How) ->
    IsReached = lists:member(Vm, [node() | nodes(connected)]), % A call would dial it.
    try IsReached andalso erpc:call(Vm, erlang, system_info, [dist_ctrl]) of
        false ->
            {error, not_connected};
        Connections ->
            case lists:keyfind(Node, 1, Connections) of
                false -> {error, not_connected};
                Connection -> end_controller(Vm, Connection, How)
            end
    catch
        error:{exception, _, _} -> erpc:cast(Vm, erlang, disconnect_node, [Node]); % It is native.
        error:{erpc, noconnection} -> {error, not_connected}
    end.

end_controller(Vm, {_, Controller} = Connection, gently) ->
    _ = run(Vm, [{erlang, exit, [Controller, disconnect]}], infinity),
    case is_closed_soon(Vm, Connection) of
        true -> ok;
        false -> end_controller(Vm, Connection, at_once)
    end;
end_controller(Vm, {_, Controller} = Connection, at_once) ->
    _ = run(Vm, [{erlang, exit, [Controller, kill]}], infinity),
    _ = is_closed_soon(Vm, Connection),
    ok;
%% A call of `global' that has begun still lists the node, and would dial it up to three times, for
%% net_setuptime each. A node that goes down while dist_auto_connect is `once' is not dialled.
end_controller(Vm, {Node, Controller}, for_good) ->
    Close = [{erlang, exit, [Controller, kill]} || is_pid(Controller)]
        ++ [{erlang, disconnect_node, [Node]}],
    Wait = [{timeout, infinity}],
    Once = {application, set_env, [kernel, dist_auto_connect, once, Wait]},
    AsBefore = {application, unset_env, [kernel, dist_auto_connect, Wait]},
    Setting = run(Vm, [{application, get_env, [kernel, dist_auto_connect]}], infinity),
    IsDefault = Setting =:= [undefined],
    %% The application controller may itself be waiting for `global'.
    _ = case IsDefault andalso run(Vm, [Once | Close] ++ [AsBefore], ?CONTROLLER_MS) of
            [_ | _] = Results -> Results;
            _ -> run(Vm, Close, infinity)
        end,
    ok.

%% @doc Waits for a moment.
-spec is_closed_soon(Vm :: node(), connection()) -> boolean().
is_closed_soon(Vm, Connection) ->
    IsClosed = fun() ->
                       Connections = run(Vm, [{erlang, system_info, [dist_ctrl]}], infinity),
                       not lists:member(Connection, lists:append(Connections))
               end,
    ok = remora_time:await(IsClosed, ?CLOSE_MS),
    IsClosed().

%% The steps are one request, so the VM finishes them even if it loses this one meanwhile. Without
%% an answer, there are no results.
run(Vm, Steps, Timeout) ->
    {Modules, Functions, Arguments} = lists:unzip3(Steps),
    Apply = [fun erlang:apply/3, Modules, Functions, Arguments],
    try erpc:call(Vm, lists, zipwith3, Apply, Timeout)
    catch error:{erpc, _} -> []
    end.
