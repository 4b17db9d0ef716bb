%%% @doc The members of a large group, as a snapshot and a journal of the changes since.
%%%
%%% ETS copies a whole row at each write, so a change only appends a small one. Whoever reads the
%%% members applies the new changes, and stores the result as the snapshot for the next reader. All
%%% changes stay until the journal is deleted, so a slow reader that stores an old snapshot does no
%%% harm. Only remora_store creates, extends and deletes journals.
%%% @private
-module(remora_pg_journal).

-export([new/1, append/2, read/1, delete/1, delete_all_except/1, apply_changes/2]).

-export_type([journal/0, members/0, change/0]).

%% They are two tables, so that a reader which copies a snapshot delays no change.
-define(SNAPSHOTS, remora_group_snapshots). % {Id, Position, members()}
-define(CHANGES, remora_group_changes).     % {{Id, Position}, [change()]}

%% A process is listed once for each membership, and the latest join comes first.
-type members() :: {Foreign :: [pid()], Own :: [pid()]}.
%% In a list of changes, the latest comes first too.
-type change() :: {foreign | own, join | leave, [pid()]}.

-record(journal, {id :: integer(),
                  last = 0 :: non_neg_integer(),
                  %% How many more processes may join or leave.
                  room :: non_neg_integer()}).
-opaque journal() :: #journal{}.

%% @doc The room is half of the members. The cost of the next journal is thus spread over that many
%% changes, and a group that has a journal is never empty.
-spec new(members()) -> journal().
new({Foreign, Own} = Members) ->
    Id = erlang:unique_integer(),
    true = ets:insert(?SNAPSHOTS, {Id, 0, Members}),
    #journal{id = Id, room = (length(Foreign) + length(Own)) div 2}.

%% @doc Readers see the changes only through the journal that is returned.
-spec append([change()], journal()) -> {ok, journal()} | full.
append(Changes, #journal{id = Id, last = Last, room = Room} = Journal) ->
    case Room - lists:sum([length(Pids) || {_, _, Pids} <- Changes]) of
        Left when Left >= 0 ->
            true = ets:insert(?CHANGES, {{Id, Last + 1}, Changes}),
            {ok, Journal#journal{last = Last + 1, room = Left}};
        _ ->
            full
    end.

-spec read(journal()) -> members() | deleted.
read(#journal{id = Id, last = Last}) ->
    case ets:lookup(?SNAPSHOTS, Id) of
        [{_, Position, Members}] when Position >= Last -> Members;
        [{_, Position, Members}] -> catch_up(Id, Position, Last, [], Members);
        [] -> deleted
    end.

-spec catch_up(integer(), non_neg_integer(), pos_integer(), [change()], members()) ->
          members() | deleted.
catch_up(Id, Last, Last, Changes, Before) ->
    Members = apply_changes(Changes, Before),
    %% Unlike an insert, this cannot bring a deleted snapshot back.
    _ = ets:update_element(?SNAPSHOTS, Id, [{2, Last}, {3, Members}]),
    Members;
catch_up(Id, Position, Last, Changes, Before) ->
    case ets:lookup(?CHANGES, {Id, Position + 1}) of
        [{_, Later}] -> catch_up(Id, Position + 1, Last, Later ++ Changes, Before);
        [] -> deleted
    end.

-spec delete(journal()) -> ok.
delete(#journal{id = Id, last = Last}) ->
    true = ets:delete(?SNAPSHOTS, Id),
    lists:foreach(fun(Position) -> ets:delete(?CHANGES, {Id, Position}) end, lists:seq(1, Last)).

-spec delete_all_except([journal()]) -> ok.
delete_all_except(Journals) ->
    Ids = maps:from_keys([Id || #journal{id = Id} <- Journals], []),
    IsOther = [{'not', {is_map_key, '$1', {const, Ids}}}],
    _ = ets:select_delete(?SNAPSHOTS, [{{'$1', '_', '_'}, IsOther, [true]}]),
    _ = ets:select_delete(?CHANGES, [{{{'$1', '_'}, '_'}, IsOther, [true]}]),
    ok.

%% @doc As in `pg', a leave ends the latest earlier join, if any.
-spec apply_changes([change()], members()) -> members().
apply_changes([{foreign, What, Pids}], {Foreign, Own}) -> {changed(What, Pids, Foreign), Own};
apply_changes([{own, What, Pids}], {Foreign, Own}) -> {Foreign, changed(What, Pids, Own)};
apply_changes(Changes, {Foreign, Own}) ->
    {replay([{What, Pid} || {foreign, What, Pids} <- Changes, Pid <- Pids], #{}, Foreign),
     replay([{What, Pid} || {own, What, Pids} <- Changes, Pid <- Pids], #{}, Own)}.

%% It collects the leaves, so that the old members are searched only once.
-spec replay([{join | leave, pid()}], #{pid() => [pid()]}, [pid()]) -> [pid()].
replay([{leave, Pid} | Earlier], Leaves, Old) ->
    replay(Earlier, Leaves#{Pid => [Pid | maps:get(Pid, Leaves, [])]}, Old);
replay([{join, Pid} | Earlier], Leaves, Old) ->
    case Leaves of
        #{Pid := [_ | Others]} -> replay(Earlier, Leaves#{Pid := Others}, Old);
        #{} -> [Pid | replay(Earlier, Leaves, Old)]
    end;
replay([], Leaves, Old) ->
    changed(leave, lists:append(maps:values(Leaves)), Old).

-spec changed(join | leave, [pid()], [pid()]) -> [pid()].
changed(join, Pids, All) -> Pids ++ All;
changed(leave, [], All) -> All;
changed(leave, [Pid], All) -> lists:delete(Pid, All);
changed(leave, Pids, All) -> All -- Pids.
