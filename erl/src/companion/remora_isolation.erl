%%% @doc Disconnects the cluster from a hung companion that cannot be killed.
%%%
%%% When one node loses it, `global' on the others only asks it to close, so their calls and its
%%% locks would stay until net_ticktime.
%%%
%%% This module prevents redials, whereas remora_expulsion ends them once they have begun, which
%%% delays `global'. An expelled VM needs that method, because after this one no send or ping
%%% connects to the node, even when it has restarted. A companion rejoins by explicit connects.
%%% @private
-module(remora_isolation).

-export([isolate/1]).

-define(CONTROLLER_MS, 1_000).

-type step() :: {module(), atom(), [term()]}.

%% @doc Has every visible node close its connection to this one. It does not wait for them.
-spec isolate(node()) -> ok.
isolate(Hung) ->
    lists:foreach(fun(Peer) -> spawn(fun() -> disconnect(Peer, Hung) end) end,
                  [node() | nodes()] -- [Hung]).

-spec disconnect(Peer :: node(), Hung :: node()) -> term().
disconnect(Peer, Hung) ->
    try
        disconnect_vm(Peer, Hung, erpc:call(Peer, erlang, system_info, [dist_ctrl]))
    catch
        error:{exception, _, _} -> erpc:cast(Peer, erlang, disconnect_node, [Hung]); % It is native.
        error:{erpc, noconnection} -> ok
    end.

%% A TLS sender that waits for the node would block disconnect_node/1.
disconnect_vm(Peer, Hung, Controllers) ->
    Close = [{erlang, exit, [Sender, kill]} || {Node, Sender} <- Controllers, Node =:= Hung, is_pid(Sender)]
        ++ [{erlang, disconnect_node, [Hung]}],
    case erpc:call(Peer, application, get_env, [kernel, dist_auto_connect]) of
        undefined ->
            try run(Peer, without_redials(Close), ?CONTROLLER_MS)
            catch
                %% Its application controller may itself be waiting for `global'.
                error:{erpc, timeout} -> run(Peer, Close, infinity)
            end;
        {ok, _} ->
            run(Peer, Close, infinity)
    end.

%% A call of `global' that has begun still lists the node, and would dial it up to three times, for
%% net_setuptime each. A node that goes down while dist_auto_connect is `once' is not dialled
%% automatically until it has connected again. No step can fail or time out.
-spec without_redials([step()]) -> [step()].
without_redials(Close) ->
    Wait = [{timeout, infinity}],
    [{application, set_env, [kernel, dist_auto_connect, once, Wait]} | Close]
        ++ [{application, unset_env, [kernel, dist_auto_connect, Wait]}].

%% The steps are one request, so the peer finishes them even if it loses this VM meanwhile.
-spec run(node(), [step()], timeout()) -> [term()].
run(Peer, Steps, Timeout) ->
    {Modules, Functions, Arguments} = lists:unzip3(Steps),
    erpc:call(Peer, lists, zipwith3, [fun erlang:apply/3, Modules, Functions, Arguments], Timeout).
