%%% @doc Finds the connected nodes that take no part in this VM's `global'.
%%%
%%% The name server of such a node answers, but neither knows this VM nor has begun to join it. The
%%% companion applies that rule to its own peers (cnode/hosts/names_sync.hpp), and cannot see the
%%% joins of its VM.
%%% @private
-module(remora_outsiders).

-export([among/2]).

%% @doc A node that does not answer within Ms is not among them.
-spec among(Unjoined :: [node()], Ms :: timeout()) -> [node()].
among(Unjoined, Ms) ->
    OfVm = [Node || remora_state:shares_global(), Node <- remora_global:connected(Unjoined)],
    of_vm(OfVm, Ms) ++ of_companion(Unjoined -- OfVm, Ms).

%% A node's request to join comes before its answer, so the joins are read again afterwards.
of_vm(Nodes, Ms) ->
    Asked = not_joining(Nodes, Ms),
    Answers = ask_name_servers(Asked, Ms),
    not_joining([Node || {Node, Answer} <- lists:zip(Asked, Answers), lacks_this_vm(Answer)], Ms).

lacks_this_vm({ok, Known}) when is_list(Known) -> not lists:member(node(), Known);
lacks_this_vm({error, {raised, exit, {noproc, _}}}) -> true;
lacks_this_vm(_NoAnswer) -> false.

not_joining([], _Ms) ->
    [];
not_joining(Nodes, Ms) ->
    case remora_global_parting:known(Ms) of
        {ok, Known} -> [Node || Node <- Nodes, not is_map_key({pending, Node}, Known)];
        error -> []
    end.

%% A call blocks on a full connection, so each runs in a process of its own.
ask_name_servers(Nodes, Ms) ->
    Ask = fun(Node) -> {node(), {gen_server, call, [{global_name_server, Node}, get_known, Ms]}} end,
    remora_erpc:call_all(lists:map(Ask, Nodes), Ms).

of_companion([], _Ms) ->
    [];
of_companion(Nodes, Ms) ->
    case remora_door:call(remora_door:global_outsiders(), Ms) of
        {ok, Outsiders} when is_list(Outsiders) -> Nodes -- (Nodes -- Outsiders);
        _ -> []
    end.
