%%% @doc Which nodes an application would rather have something on, in its own words:
%%%
%%% ```
%%% [{metadata, region, eu}, {metadata, region, us}, {node, 'app@spare'}]
%%% '''
%%%
%%% The first that fits a node is its rank, 1 is the best, and nodes that none fits come last. What nodes say of themselves is
%%% {@link remora_membership:set_metadata/1}.
%%% @private
-module(remora_preference).

-export([check/1, rank/2, best/1, is_there/1, has_caught_up/1]).

-export_type([preference/0, checked/0]).

%% A singleton's holder has stopped waiting by then, so it takes no slow companion for a refusal.
-define(CAUGHT_UP_MS, 300).

-type text() :: unicode:chardata() | atom().
-type preference() :: {metadata, Key :: text(), Value :: text()} | {node, text()}.
-type checked() :: [{metadata, binary(), binary()} | {node, binary()}].

%% @doc All text as binaries.
-spec check(term()) -> {ok, checked()} | error.
check(Given) when length(Given) >= 0 ->
    case [Right || One <- Given, Right <- check_one(One)] of
        All when length(All) =:= length(Given) -> {ok, All};
        _ -> error
    end;
check(_) -> error.

check_one({metadata, Key, Value}) ->
    [{metadata, K, V} || {ok, K} <- [remora_text:word(Key)], {ok, V} <- [remora_text:word(Value)]];
check_one({node, Node}) -> [{node, Name} || {ok, Name} <- [remora_text:word(Node)]];
check_one(_) -> [].

-spec rank(node(), checked()) -> pos_integer().
rank(Node, Preferences) ->
    Said = case remora_membership:metadata(Node) of
               {ok, Metadata} -> Metadata;
               {error, _} -> #{}
           end,
    rank(atom_to_binary(Node), Said, Preferences, 1).

rank(_, _, [], Rank) -> Rank;
rank(Node, _, [{node, Node} | _], Rank) -> Rank;
rank(Node, Said, [{metadata, Key, Value} | Rest], Rank) ->
    case Said of
        #{Key := Value} -> Rank;
        #{} -> rank(Node, Said, Rest, Rank + 1)
    end;
rank(Node, Said, [_ | Rest], Rank) -> rank(Node, Said, Rest, Rank + 1).

%% @doc And is about to stay: it does not drain. Without membership nobody is known not to.
-spec is_there(node()) -> boolean().
is_there(Node) ->
    case remora_state:read_service(membership, fun() -> is_staying(atom_to_binary(Node)) end) of
        {error, Why} -> Why =:= not_started;
        IsStaying -> IsStaying
    end.

is_staying(Name) ->
    case {ets:lookup(remora_members, Name), remora_services:metadata(Name, remora_members)} of
        {[{_, alive, _, _, _}], {ok, Said}} -> not remora_services:is_draining(Said);
        _ -> false
    end.

%% @doc Whether this VM has its native scopes, and the global names that a process finds on Node.
-spec has_caught_up(node()) -> boolean().
has_caught_up(Node) ->
    remora_write:ask(remora_door:has_caught_up(Node), ?CAUGHT_UP_MS) =:= {ok, true}.

%% @doc Those of the least rank.
-spec best([{Rank :: term(), pid()}]) -> [pid()].
best([]) -> [];
best(Ranked) ->
    {Best, _} = lists:min(Ranked),
    [Pid || {Rank, Pid} <- Ranked, Rank =:= Best].
