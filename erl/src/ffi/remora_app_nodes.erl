%%% @doc Node events without companions, for the Gleam function monitor.monitor_app_nodes.
%%%
%%% A companion looks like any other node until it has identified itself, and a VM sends no such message. So each new node
%%% is held back for a moment. The listener keeps each node's state in its dictionary: a token while it is held, then `reported'.
%%% @private
-module(remora_app_nodes).

-export([subscribe/2]).

-define(HOLD_MS, 250).
-define(HOLD_LIKELY_COMPANION_MS, 10_000).

-spec subscribe(pid(), fun((tuple()) -> nil)) -> {ok, pid()} | {error, not_running}.
subscribe(Owner, Forward) ->
    remora_shared_ffi:listener(remora_relay:listen(Owner, fun start/0, fun(Event) -> handle(Event, Forward) end, fun() -> nil end)).

start() ->
    case remora_monitor:monitor_nodes() of
        {ok, Ref} ->
            put(?MODULE, Ref),
            _ = [hold(Node) || {ok, Nodes} <- [remora_cluster:nodes()], Node <- Nodes],
            {ok, Ref};
        {error, _} = Error -> Error
    end.

handle({up, Node}, _) -> hold(Node);
handle({down, Node, Reason}, Forward) ->
    erase({node, Node}) =:= reported andalso Forward({node_down, atom_to_binary(Node), remora_text:text(Reason)});
handle({held, Node, Token}, Forward) -> get({node, Node}) =:= Token andalso release(Node, Forward).

release(Node, Forward) ->
    Name = atom_to_binary(Node),
    erase({node, Node}),
    case remora_cluster_ffi:nodes() of
        {ok, Nodes} ->
            lists:member(Name, Nodes) andalso remora_mirror:node_state(Name) =:= connected
                andalso begin put({node, Node}, reported), Forward({node_up, Name}) end;
        {error, not_running} -> hold(Node) % remora is restarting.
    end.

%% The token tells this connection from a later one of the same node.
hold(Node) ->
    get({node, Node}) =:= undefined andalso
        begin
            Token = make_ref(),
            put({node, Node}, Token),
            erlang:send_after(hold_ms(Node), self(), {?MODULE, get(?MODULE), {held, Node, Token}})
        end.

hold_ms(Node) ->
    case binary:match(atom_to_binary(Node), <<"_remora@">>) of
        nomatch -> ?HOLD_MS;
        _ -> ?HOLD_LIKELY_COMPANION_MS
    end.
