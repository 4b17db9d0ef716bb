%%% @doc Follows a change of this VM's name: it starts the children of remora_sup whose options depend
%%% on the name, and frees the other nodes from their connections to the former one.
%%%
%%% The replacement counts as one restart. A name from the option `companion' moves to the new host
%%% if it was on the old one.
%%% @private
-module(remora_rename).

-export([child_spec/4, start_link/4, retire/1]).

-define(PROBE_MS, 1_000).
-define(ASK_MS, 5_000).

%% @doc Options are what remora_options:check/1 has just made of Given.
-spec child_spec(Id :: atom(), module(), remora_options:given(), remora_options:options()) -> supervisor:child_spec().
child_spec(Id, Module, Given, Options) ->
    %% A supervisor's report prints the arguments, and a secret may stand under a wrong key.
    Arguments = [Module, node(), fun() -> Given end, Options],
    #{id => Id, start => {?MODULE, start_link, Arguments}, modules => [Module]}.

-spec start_link(module(), First :: node(), fun(() -> remora_options:given()), remora_options:options()) ->
    gen_server:start_ret().
start_link(Module, First, Given, Options) ->
    case lists:member(nonode@nohost, [First, node()]) orelse node() =:= First of
        true -> Module:start_link(Options);
        false ->
            case remora_options:check(move_companion(First, Given(), Options)) of
                {ok, Current} -> Module:start_link(Current);
                {error, _} = Error -> Error
            end
    end.

%% A companion that was given a name on the VM's first host keeps that name on the new one.
move_companion(First, #{companion := _} = Given, #{companion := Companion}) ->
    case {split(First), split(Companion)} of
        {[_, Host], [Name, Host]} -> Given#{companion := Name};
        _ -> Given
    end;
move_companion(_First, Given, _Options) -> Given.

split(Node) -> string:split(atom_to_binary(Node), "@").

%% @doc If the former address is gone, other nodes keep their connections to these names for a
%% whole net_ticktime, and their `global' admits no node meanwhile. So each node that this VM meets
%% within that time is asked to close them.
-spec retire(Former :: [node()]) -> ok.
retire(Former) ->
    _ = spawn(fun() ->
                      _ = net_kernel:monitor_nodes(true),
                      lists:foreach(fun(Peer) -> self() ! {nodeup, Peer} end, nodes()),
                      Seconds = application:get_env(kernel, net_ticktime, 60),
                      retire(Former, remora_time:deadline(1_250 * Seconds))
              end),
    ok.

retire(Former, Deadline) ->
    receive
        {nodeup, Peer} ->
            lists:foreach(fun(Name) -> spawn(fun() -> close_if_silent(Peer, Name) end) end, Former),
            retire(Former, Deadline)
    after remora_time:left(Deadline) -> ok
    end.

%% Another machine may have got the address and the name, so the peer probes it first.
close_if_silent(Peer, Name) ->
    Probe = [{net_kernel, Name}, {is_auth, Peer}, ?PROBE_MS],
    try lists:member(Name, erpc:call(Peer, erlang, nodes, [connected], ?ASK_MS))
            andalso erpc:call(Peer, gen_server, call, Probe, ?ASK_MS)
    catch
        exit:{exception, {timeout, _}} -> remora_connection:close(Peer, Name, gently);
        _:_ -> false % It is lost, or is a native node.
    end.
