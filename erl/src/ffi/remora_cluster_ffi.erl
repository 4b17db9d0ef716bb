%%% @doc The Erlang side of the Gleam modules remora/cluster and remora/monitor.
%%% @private
-module(remora_cluster_ffi).

-export([start_node/2, stop_node/0, connect/1, disconnect/1, ping/1, nodes/0, companions/0, hidden_nodes/0, connected_count/0,
         hidden_count/0, self_node/0, companion/0, await_cluster/2, down_reason/1, subscribe_node/3, subscribe_nodes/2]).

-import(remora_shared_ffi, [map_ok/2, listener/1, with_atoms/2]).
-import(remora_text, [text/1, shown/1]).

-type text() :: binary().
-type forward() :: fun((term()) -> term()).

%% ---- cluster --------------------------------------------------------------------------------------------------------

-spec start_node(text(), text()) -> {ok, nil} | {error, term()}.
start_node(Name, Cookie) ->
    case remora_cluster:start_node(Name, Cookie) of
        ok -> {ok, nil};
        {error, already_started} -> {error, already_started};
        {error, bad_name} -> {error, {invalid_node_name, Name}};
        {error, bad_cookie} -> {error, invalid_cookie};
        {error, no_epmd} -> {error, no_epmd};
        {error, {name_taken, Node}} -> {error, {name_taken, text(Node)}};
        {error, {failed, Reason}} -> {error, {start_failed, shown(Reason)}}
    end.

-spec stop_node() -> {ok, nil} | {error, stop_not_distributed | stop_not_allowed}.
stop_node() ->
    case remora_cluster:stop_node() of
        ok -> {ok, nil};
        {error, not_distributed} -> {error, stop_not_distributed};
        {error, not_allowed} -> {error, stop_not_allowed}
    end.

-spec connect(text()) -> {ok, nil} | {error, term()}.
connect(Name) ->
    case is_node_name(Name) of
        true -> with_atoms([Name], fun([Node]) -> connected(Name, remora_cluster:connect(Node)) end);
        false -> {error, {invalid_node, Name}}
    end.

connected(_, ok) -> {ok, nil};
connected(_, {error, not_running}) -> {error, {unavailable, not_running}};
connected(Name, {error, timeout}) -> {error, {connect_timeout, Name}};
connected(Name, {error, Reason}) -> {error, {not_reached, Name, text(Reason)}}.

%% A node that no atom names is connected to nobody here.
-spec disconnect(text()) -> {ok, nil} | {error, term()}.
disconnect(Name) ->
    case remora_atoms:existing(Name) of
        {ok, Node} ->
            case remora_cluster:disconnect(Node) of
                ok -> {ok, nil};
                {error, not_running} -> {error, {disconnect_unavailable, not_running}};
                {error, timeout} -> {error, {disconnect_timeout, Name}};
                {error, _} -> {error, {not_connected, Name}}
            end;
        {error, _} -> {error, {not_connected, Name}}
    end.

-spec ping(text()) -> boolean().
ping(Name) ->
    case is_node_name(Name) andalso remora_atoms:to_atom(Name) of
        {ok, Node} -> remora_cluster:ping(Node) =:= pong;
        _ -> false
    end.

is_node_name(Name) ->
    case binary:split(Name, <<"@">>, [global]) of
        [Short, Host] -> Short =/= <<>> andalso Host =/= <<>>;
        _ -> false
    end.

-spec nodes() -> {ok, [text()]} | {error, not_running}.
nodes() -> others(without_companions(remora_cluster:nodes())).

-spec companions() -> {ok, [text()]} | {error, not_running}.
companions() -> others(remora_cluster:companions()).

without_companions({ok, Nodes}) -> map_ok(fun(Companions) -> Nodes -- Companions end, remora_cluster:companions());
without_companions(Error) -> Error.

-spec hidden_nodes() -> {ok, [text()]} | {error, not_running}.
hidden_nodes() -> others(without_companions(remora_cluster:hidden_nodes())).

others(Result) -> map_ok(fun(Nodes) -> [text(Node) || Node <- lists:sort(Nodes), Node =/= node()] end, Result).

-spec connected_count() -> {ok, non_neg_integer()} | {error, not_running}.
connected_count() -> map_ok(fun erlang:length/1, ?MODULE:nodes()).

-spec hidden_count() -> {ok, non_neg_integer()} | {error, not_running}.
hidden_count() -> map_ok(fun erlang:length/1, hidden_nodes()).

-spec self_node() -> text().
self_node() -> text(node()).

-spec companion() -> {ok, text()} | {error, not_running}.
companion() -> map_ok(fun remora_text:text/1, remora_cluster:companion()).

-spec await_cluster(integer(), integer()) -> {ok, {first, integer()} | joined} | {error, term()}.
await_cluster(Count, Ms) ->
    case remora_together:await(Count, remora_time:limited(Ms)) of
        {ok, Role} -> {ok, Role};
        {error, {only, Alive}} -> {error, {only_alive, Alive}};
        {error, Why} when Why =:= timeout; Why =:= not_running -> {error, {await_unavailable, Why}};
        {error, Why} -> {error, {not_decided, atom_to_binary(Why)}}
    end.

%% ---- monitor --------------------------------------------------------------------------------------------------------

%% The reason as gleam/erlang/process has it.
-spec down_reason(normal | killed | {abnormal, term()}) -> normal | killed | no_process | no_connection | {crashed, text()}.
down_reason(normal) -> normal;
down_reason(killed) -> killed;
down_reason({abnormal, shutdown}) -> normal;
down_reason({abnormal, {shutdown, _}}) -> normal;
down_reason({abnormal, noproc}) -> no_process;
down_reason({abnormal, noconnection}) -> no_connection;
down_reason({abnormal, Reason}) -> {crashed, shown(Reason)}.

%% By its text: a node that was never heard of is no atom yet, and need not be one to be waited for.
-spec subscribe_node(pid(), text(), forward()) -> {ok, pid()} | {error, not_running}.
subscribe_node(Owner, Name, Forward) ->
    Subscribe = fun() ->
                    case remora_monitor:monitor_nodes() of
                        {ok, Ref} -> tell_not_there(Name, remora_mirror:node_state(Name), Forward), {ok, Ref};
                        Error -> Error
                    end
                end,
    listen_to_nodes(Owner, Subscribe, fun(Event) -> element(2, Event) =:= Name andalso Forward(Event) end).

-spec subscribe_nodes(pid(), forward()) -> {ok, pid()} | {error, not_running}.
subscribe_nodes(Owner, Forward) -> listen_to_nodes(Owner, fun remora_monitor:monitor_nodes/0, Forward).

listen_to_nodes(Owner, Subscribe, Handle) ->
    Told = fun({up, Node}) -> Node =/= node() andalso Handle({node_up, text(Node)});
              ({down, Node, Reason}) -> Node =/= node() andalso Handle({node_down, text(Node), text(Reason)})
           end,
    listener(remora_relay:listen(Owner, Subscribe, Told, fun() -> nil end)).

tell_not_there(_, connected, _) -> nil;
tell_not_there(Name, Why, Forward) -> Forward({node_down, Name, text(Why)}).
