%%% @doc Disconnects the cluster from a hung companion that cannot be killed.
%%%
%%% When one node loses it, `global' on the others only asks it to close, so their calls and its
%%% locks would stay until net_ticktime.
%%% @private
-module(remora_isolation).

-export([isolate/1]).

%% A call of `global' that has begun still lists the node, and would dial it up to three times, for
%% net_setuptime each. A node that goes down while dist_auto_connect is `once' is not dialled
%% automatically until it has connected again. A TLS sender that waits for the node would block
%% disconnect_node/1. This is source text because a plain OTP node has none of our modules.
-define(DISCONNECT, "
    Auto = application:get_env(kernel, dist_auto_connect),
    Auto =:= undefined andalso application:set_env(kernel, dist_auto_connect, once),
    try
        [exit(Pid, kill) || {N, Pid} <- erlang:system_info(dist_ctrl), N =:= Node, is_pid(Pid)],
        erlang:disconnect_node(Node)
    after
        Auto =:= undefined andalso application:unset_env(kernel, dist_auto_connect)
    end.").

%% @doc Has every visible node close its connection to this one. It does not wait for them.
-spec isolate(node()) -> ok.
isolate(Hung) ->
    {ok, Tokens, _} = erl_scan:string(?DISCONNECT),
    {ok, Expressions} = erl_parse:parse_exprs(Tokens),
    Script = [Expressions, erl_eval:add_binding('Node', Hung, erl_eval:new_bindings())],
    lists:foreach(fun(Peer) -> spawn(fun() -> disconnect(Peer, Hung, Script) end) end,
                  [node() | nodes()] -- [Hung]).

-spec disconnect(Peer :: node(), Hung :: node(), Script :: [term()]) -> term().
disconnect(Peer, Hung, Script) ->
    try erpc:call(Peer, erl_eval, exprs, Script)
    catch
        %% A native node has no interpreter.
        error:{exception, undef, _} -> erpc:cast(Peer, erlang, disconnect_node, [Hung]);
        error:{erpc, noconnection} -> ok
    end.
