%%% @doc How the cluster does, from this VM's copy: by the verdicts of membership when that runs, else by the connections of
%%% the companion. What is counted are VMs, this one included, and nodes without a VM: no companions.
-module(remora_health).

-export([cluster/0, node/1, alive_count/0, suspect_count/0, dead_count/0, has_quorum/1, greatest/0, without_companions/1]).

-export_type([cluster/0, node_health/0, reason/0]).

-type cluster() :: healthy                                     % there are others, and no doubts about any of them
                 | {degraded, Suspect :: non_neg_integer(), Dead :: non_neg_integer()}
                 | isolated.                                   % no other node is alive
%% Slow to answer: Lifeguard's multiplier. Lagging: ms that its companion is late. Full queues: of these nodes.
-type reason() :: {slow, Multiplier :: pos_integer()} | {lagging, Ms :: pos_integer()} | {full_queues, [binary()]}.
-type node_health() :: healthy | {strained, [reason()]} | suspect | down.

-define(LAG_MS, 100).

-spec cluster() -> {ok, cluster()} | {error, not_running}.
cluster() ->
    case counts() of
        {ok, #{alive := Alive}} when Alive =< 1 -> {ok, isolated};
        {ok, #{suspect := 0, dead := 0}} -> {ok, healthy};
        {ok, #{suspect := Suspect, dead := Dead}} -> {ok, {degraded, Suspect, Dead}};
        {error, _} = Error -> Error
    end.

%% @doc One that is not known is `down'. Of this VM and its companion it is also told why they are slow, by asking the
%% companion: `strained'.
-spec node(erlang:node() | binary()) -> {ok, node_health()} | {error, not_running | timeout}.
node(Node) when is_atom(Node) -> ?MODULE:node(atom_to_binary(Node));
node(Node) ->
    case {is_own(Node), remora_state:is_up() andalso remora_membership:member(Node)} of
        {_, Unknown} when Unknown =:= false; Unknown =:= {error, not_running} -> {error, not_running};
        {true, _} -> own();
        {false, {ok, #{status := alive}}} -> {ok, healthy};
        {false, {ok, #{status := suspect}}} -> {ok, suspect};
        {false, {error, not_started}} ->
            case lists:member(Node, connected()) of
                true -> {ok, healthy};
                false -> {ok, down}
            end;
        {false, _} -> {ok, down}
    end.

is_own(Node) -> Node =:= atom_to_binary(erlang:node()) orelse Node =:= own_companion().

own_companion() ->
    case remora_state:companion() of
        undefined -> none;
        Companion -> atom_to_binary(Companion)
    end.

own() ->
    case remora_membership:health() of
        {ok, #{multiplier := Multiplier, lag := Lag, full_queues := Full}} ->
            case [{slow, Multiplier} || Multiplier > 1] ++ [{lagging, Lag} || Lag > ?LAG_MS] ++ [{full_queues, Full} || Full =/= []] of
                [] -> {ok, healthy};
                Reasons -> {ok, {strained, Reasons}}
            end;
        {error, Reason} when Reason =:= not_running; Reason =:= timeout -> {error, Reason};
        {error, _} -> {ok, healthy} % membership is not started
    end.

-spec alive_count() -> {ok, non_neg_integer()} | {error, not_running}.
alive_count() -> count(alive).

-spec suspect_count() -> {ok, non_neg_integer()} | {error, not_running}.
suspect_count() -> count(suspect).

%% @doc That are not yet forgotten.
-spec dead_count() -> {ok, non_neg_integer()} | {error, not_running}.
dead_count() -> count(dead).

%% @doc Are more than half of so many VMs alive? A suspected node is not. `false' without a companion.
-spec has_quorum(Expected :: integer()) -> boolean().
has_quorum(Expected) ->
    case alive_count() of
        {ok, Alive} -> Alive * 2 > Expected;
        {error, _} -> false
    end.

%% @doc The greatest name of the VMs that are alive or suspected; of those that are connected when membership does not run.
-spec greatest() -> {ok, binary()} | {error, not_running}.
greatest() ->
    case remora_membership:members() of
        {ok, Members} ->
            {ok, lists:max([atom_to_binary(erlang:node())
                            | [Node || #{node := Node, status := Status} <- without_companions(Members),
                                       Status =:= alive orelse Status =:= suspect]])};
        {error, not_running} = Error -> Error;
        {error, not_started} -> {ok, lists:max([atom_to_binary(erlang:node()) | applications()])}
    end.

count(Status) ->
    case counts() of
        {ok, #{Status := Count}} -> {ok, Count};
        {error, _} = Error -> Error
    end.

%% This VM is alive, whatever others believe at the moment.
counts() ->
    Own = atom_to_binary(erlang:node()),
    case remora_state:is_up() andalso remora_membership:members() of
        false -> {error, not_running}; % Without a companion the tables are too old for a verdict.
        {ok, Members} ->
            Others = [Status || #{node := Node, status := Status} <- without_companions(Members), Node =/= Own],
            Count = fun(Status) -> length([S || S <- Others, S =:= Status]) end,
            {ok, #{alive => 1 + Count(alive), suspect => Count(suspect), dead => Count(dead)}};
        {error, not_started} -> {ok, #{alive => 1 + length(applications()), suspect => 0, dead => 0}};
        {error, not_running} = Error -> Error
    end.

%% @doc A companion says itself that it is one, and so does its VM's entry, also when it is lost. Of one that was lost before
%% this node came nobody says so: it has the name that companions have, unless it was given another one.
-spec without_companions([remora_membership:member()]) -> [remora_membership:member()].
without_companions(Members) ->
    Said = [case Of of none -> remora_options:companion_name(Node); _ -> Of end || #{node := Node, companion := Of} <- Members],
    Companions = maps:from_keys([own_companion() | companions()] ++ Said, []),
    [Member || #{node := Node} = Member <- Members, not is_map_key(Node, Companions)].

companions() ->
    case remora_cluster:companions() of
        {ok, Nodes} -> [atom_to_binary(Node) || Node <- Nodes];
        {error, not_running} -> []
    end.

applications() -> connected() -- companions().

connected() ->
    case remora_cluster:nodes() of
        {ok, Nodes} -> [atom_to_binary(Node) || Node <- Nodes, Node =/= erlang:node()];
        {error, not_running} -> []
    end.
