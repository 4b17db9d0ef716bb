%%% @doc Lets remora_durable read the fields of a stored record by their labels.
%%%
%%% A term has its required fields by position, and earlier releases must still read it. So the
%%% labels are kept beside the term, as one layout for each constructor in it. They pass through the
%%% process dictionary, because a user's codec may stand between the caller and a record's.
%%% @private
-module(remora_codec_labels).

-export([collect/1, note/2, read_with/2, is_searching/0, moves/2, ambiguous/1, alike/2]).
-export_type([layout/0]).

-type layout() :: {Constructor :: atom(), Labels :: [binary()]}.

-define(WRITTEN, '$remora_written_labels').
-define(STORED, '$remora_stored_labels').
-define(WANTED, '$remora_wanted_labels').

%% @doc Also returns the layouts that the function has encoded, in the order of their first use.
%% One without labels matters only if it could be mistaken for another.
-spec collect(fun(() -> Result)) -> {Result, [layout()]}.
collect(Encode) ->
    {Result, All} = with(?WRITTEN, [], fun() -> Term = Encode(), {Term, get(?WRITTEN)} end),
    IsLabelled = fun(Labels) -> not is_unlabelled(Labels) end,
    {Result, [Layout || Layout <- lists:reverse(All), lists:any(IsLabelled, alike(Layout, All))]}.

-spec note(atom(), Labels :: [binary()]) -> ok.
note(Constructor, Labels) ->
    case get(?WRITTEN) of
        undefined ->
            ok;
        Known ->
            Layout = {Constructor, Labels},
            _ = lists:member(Layout, Known) orelse put(?WRITTEN, [Layout | Known]),
            ok
    end.

%% @doc Renamed labels are looked for only after a failure, so a codec for the stored ones comes first.
-spec read_with([layout()], fun(() -> Result)) -> Result when Result :: {ok, term()} | {error, term()}.
read_with(Stored, Decode) ->
    case with(?STORED, Stored, Decode) of
        {error, _} when Stored =/= [] -> with(?WANTED, [], fun() -> read_renamed(Stored, Decode) end);
        Result -> Result
    end.

%% @doc Whether read_with/2 is looking for renamed labels.
-spec is_searching() -> boolean().
is_searching() -> get(?WANTED) =/= undefined.

%% A decoder may stop at its first error, so each pass can show further layouts that it wants.
read_renamed(Stored, Decode) ->
    Result = with(?STORED, {noting, Stored}, Decode),
    {Old, New} = {unmatched(Stored, get(?WANTED)), unmatched(get(?WANTED), Stored)},
    case {Result, [renamed(Layout, Old, New) || Layout <- Stored]} of
        {{error, _}, Renamed} when Renamed =/= Stored -> read_renamed(Renamed, Decode);
        _ -> Result
    end.

unmatched(Layouts, Others) ->
    [Layout || {_, Labels} = Layout <- Layouts, orders(Labels, alike(Layout, Others)) =:= []].

%% Where several layouts could be meant, none is chosen.
renamed({Constructor, Before} = Layout, Old, New) ->
    case {alike(Layout, Old), alike(Layout, New)} of
        {[Before], [After]} ->
            HasMoved = fun({Was, Is}) -> Was =/= Is andalso lists:member(Was, After) end,
            case lists:any(HasMoved, lists:zip(Before, After)) of
                true -> Layout;
                false -> {Constructor, After}
            end;
        _ ->
            Layout
    end.

%% @doc Pairs the position of each field with the one that it was stored at, unless they are all
%% the same. The error has the stored labels.
-spec moves(atom(), [binary()]) ->
    {ok, [{pos_integer(), pos_integer()}]} | {error, [binary()]}.
moves(Constructor, Labels) ->
    case get(?STORED) of
        undefined -> {ok, []};
        {noting, Stored} ->
            _ = put(?WANTED, ordsets:add_element({Constructor, Labels}, get(?WANTED))),
            match(Labels, alike({Constructor, Labels}, Stored));
        Stored -> match(Labels, alike({Constructor, Labels}, Stored))
    end.

match(Labels, Candidates) ->
    case Candidates =:= [] orelse lists:member(Labels, Candidates) orelse orders(Labels, Candidates) of
        true ->
            {ok, []};
        [Order] ->
            {ok, lists:zip(positions_by_label(Labels), positions_by_label(Order))};
        Orders ->
            case Orders =:= [] andalso lists:any(fun is_unlabelled/1, Candidates) of
                true -> {ok, []};
                false -> {error, hd(Candidates)}
            end
    end.

%% @doc The layouts that differ from another only in their order, as those of two modules can. A
%% term does not say which of them a record has.
-spec ambiguous([layout()]) -> [layout()].
ambiguous(Layouts) ->
    [Layout || {_, Labels} = Layout <- Layouts, length(orders(Labels, alike(Layout, Layouts))) > 1].

%% @doc The labels of the layouts whose terms look the same as that of the first.
-spec alike(layout(), [layout()]) -> [[binary()]].
alike({Constructor, Labels}, Layouts) ->
    [Others || {Name, Others} <- Layouts, Name =:= Constructor, length(Others) =:= length(Labels)].

orders(Labels, Candidates) -> [One || One <- Candidates, lists:sort(One) =:= lists:sort(Labels)].

positions_by_label(Labels) -> [Position || {Position, _} <- lists:keysort(2, lists:enumerate(Labels))].

%% This is the label that variant1 to variant3 give each field.
is_unlabelled(Labels) -> lists:all(fun(Label) -> Label =:= <<"_">> end, Labels).

with(Key, Value, Run) ->
    Outer = put(Key, Value),
    try Run()
    after _ = case Outer of undefined -> erase(Key); _ -> put(Key, Outer) end
    end.
