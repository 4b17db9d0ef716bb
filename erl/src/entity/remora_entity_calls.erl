%%% @doc The calls that a key's process has handled, and whose callers may still be waiting, as a
%%% pure data structure.
%%%
%%% Thousands of callers may wait for one key, so expired calls are found through an index by
%%% deadline. Most calls end long before theirs, so they enter that index only once one may be due.
%%% @private
-module(remora_entity_calls).

-export([new/0, count/1, refs/1, add/4, take/2, expire/2]).
-export([count_until/2, has_any_until/2, overlap/2]).
-export_type([calls/0]).

-type ref() :: remora_entity_inbox:ref().
-type deadline() :: remora_time:deadline() | unknown.

-record(calls, {
    all = #{} :: #{ref() => {HandledAtMs :: integer(), deadline()}},
    index = gb_sets:empty() :: gb_sets:set({deadline(), ref()}),
    unindexed = #{} :: #{ref() => deadline()},
    %% No unindexed call expires before this time.
    index_at = infinity :: deadline()
}).
-opaque calls() :: #calls{}.

-spec new() -> calls().
new() -> #calls{}.

-spec count(calls()) -> non_neg_integer().
count(#calls{all = All}) -> map_size(All).

-spec refs(calls()) -> [ref()].
refs(#calls{all = All}) -> maps:keys(All).

-spec add(ref(), deadline(), NowMs :: integer(), calls()) -> calls().
add(Ref, Deadline, Now, #calls{all = All, unindexed = Unindexed, index_at = At} = Calls) ->
    Calls#calls{all = All#{Ref => {Now, Deadline}}, unindexed = Unindexed#{Ref => Deadline},
                index_at = min(At, Deadline)}.

-spec take(ref(), calls()) -> {HandledAtMs :: integer(), calls()} | error.
take(Ref, #calls{all = All, index = Index, unindexed = Unindexed} = Calls) ->
    case maps:take(Ref, All) of
        {{At, _}, Rest} when is_map_key(Ref, Unindexed) ->
            {At, Calls#calls{all = Rest, unindexed = maps:remove(Ref, Unindexed)}};
        {{At, Deadline}, Rest} ->
            {At, Calls#calls{all = Rest, index = gb_sets:delete({Deadline, Ref}, Index)}};
        error ->
            error
    end.

%% @doc Drops the calls whose deadlines have passed.
-spec expire(NowMs :: integer(), calls()) -> calls().
expire(Now, #calls{index = Before, unindexed = Unindexed, index_at = At} = Calls) when At =< Now ->
    Add = fun(Ref, Deadline, Index) -> gb_sets:add({Deadline, Ref}, Index) end,
    expire(Now, Calls#calls{index = maps:fold(Add, Before, Unindexed), unindexed = #{},
                            index_at = infinity});
expire(Now, #calls{index = Index} = Calls) ->
    case gb_sets:next(gb_sets:iterator(Index)) of
        {{Deadline, Ref}, _} when Deadline =< Now ->
            {_, Rest} = take(Ref, Calls),
            expire(Now, Rest);
        _ ->
            Calls
    end.

%% @doc How many calls were handled at that time or earlier.
-spec count_until(Ms :: integer() | infinity, calls()) -> non_neg_integer().
count_until(Until, #calls{all = All}) -> length([At || {At, _} <- maps:values(All), At =< Until]).

-spec has_any_until(Ms :: integer(), calls()) -> boolean().
has_any_until(Until, #calls{all = All}) -> any(fun(_Ref, At) -> At =< Until end, maps:iterator(All)).

%% @doc Whether they have a call in common.
-spec overlap(calls(), calls()) -> boolean().
overlap(#calls{all = Many} = A, #calls{all = Few} = B) when map_size(Many) > map_size(Few) ->
    overlap(B, A);
overlap(#calls{all = Few}, #calls{all = Many}) ->
    any(fun(Ref, _At) -> is_map_key(Ref, Many) end, maps:iterator(Few)).

any(Predicate, Iterator) ->
    case maps:next(Iterator) of
        {Ref, {At, _}, Rest} -> Predicate(Ref, At) orelse any(Predicate, Rest);
        none -> false
    end.
