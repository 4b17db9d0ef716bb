%%% @doc Removes a hung companion from the cluster, because `global' waits for it on every node.
%%%
%%% A program of this VM is killed, which closes its connections. A sidecar cannot be, and when one
%%% node loses it, `global' on the others only asks it to close. So each node is told to disconnect.
%%% @private
-module(remora_hang).

-export([resolve/3, isolate/1]).
-export_type([kind/0]).

-type kind() :: program | sidecar.

-define(PROBE_MS, 2_000).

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

%% @doc Acts on a silence that has reached its limit. Without a connection, the silence may have
%% another cause, so the companion's port is probed first.
-spec resolve(kind(), node(), IsConnected :: boolean()) -> ok.
resolve(Kind, Companion, IsConnected) ->
    case IsConnected orelse remora_link:hangs(Companion, ?PROBE_MS) of
        true ->
            ok = remora_state:set_health(hung),
            remove(Kind, Companion);
        false -> ok
    end.

-spec remove(kind(), node()) -> ok.
remove(program, Companion) ->
    log(Companion, "it is killed and replaced"),
    remora_port:replace_hung();
remove(sidecar, Companion) ->
    log(Companion, "all nodes disconnect from it until it resumes or is restarted"),
    remora_presence:down(hung),
    isolate(Companion).

-spec log(node(), string()) -> ok.
log(Companion, Consequence) ->
    remora_log:own(error, "the companion ~ts hangs: it has not answered for ~b ms, so ~ts",
                   [Companion, remora_silence:limit(), Consequence]).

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
