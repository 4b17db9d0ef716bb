%%% @doc A long list of members, as a snapshot and a journal of the changes since.
%%%
%%% ETS copies a whole row at each write, so a change only appends a small one. Whoever reads the
%%% members applies the new changes, and stores the result as the snapshot for the next reader. All
%%% changes stay until the journal is deleted, so a slow reader that stores an old snapshot does no
%%% harm. Only remora_store creates, extends and deletes journals.
%%%
%%% A row for each member, as in native scopes, would not give what `pg' does: the latest join
%%% first, and a list of processes that joins in one step.
%%% @private
-module(remora_pg_journal).

-export([new/1, append/2, read/1, delete/1, delete_all_except/1, apply_changes/2]).

-export_type([journal/0, change/0]).

%% They are two tables, so that a reader which copies a snapshot delays no change.
-define(SNAPSHOTS, remora_group_snapshots). % {Id, Position, [pid()]}
-define(CHANGES, remora_group_changes).     % {{Id, Position}, [change()]}

%% In lists of changes and of members, the latest comes first.
-type change() :: {join | leave, [pid()]}.

-record(journal, {id :: integer(),
                  last = 0 :: non_neg_integer(),
                  %% How many more processes may join or leave.
                  room :: non_neg_integer()}).
-type journal() :: #journal{}.

%% @doc The room is half of the members. The cost of the next journal is thus spread over that many
%% changes, and a list that has a journal is never empty.
-spec new([pid(), ...]) -> journal().
new(Members) ->
    Id = erlang:unique_integer(),
    true = ets:insert(?SNAPSHOTS, {Id, 0, Members}),
    #journal{id = Id, room = length(Members) div 2}.

%% @doc Readers see the changes only through the journal that is returned.
-spec append([change()], journal()) -> {ok, journal()} | full.
append(Changes, #journal{id = Id, last = Last, room = Room} = Journal) ->
    case Room - lists:sum([length(Pids) || {_, Pids} <- Changes]) of
        Left when Left >= 0 ->
            true = ets:insert(?CHANGES, {{Id, Last + 1}, Changes}),
            {ok, Journal#journal{last = Last + 1, room = Left}};
        _ ->
            full
    end.

%% @doc The result may include later changes, if another reader has already applied them.
-spec read(journal()) -> [pid()] | deleted.
read(#journal{id = Id, last = Last}) ->
    case ets:lookup(?SNAPSHOTS, Id) of
        [{_, Position, Members}] when Position >= Last -> Members;
        [{_, Position, Members}] -> catch_up(Id, Position, Last, [], Members);
        [] -> deleted
    end.

-spec catch_up(integer(), non_neg_integer(), pos_integer(), [change()], [pid()]) ->
          [pid()] | deleted.
catch_up(Id, Last, Last, Changes, Before) ->
    Members = apply_changes(Changes, Before),
    ok = store_snapshot(Id, Last, Members),
    Members;
catch_up(Id, Position, Last, Changes, Before) ->
    case ets:lookup(?CHANGES, {Id, Position + 1}) of
        [{_, Later}] -> catch_up(Id, Position + 1, Last, Later ++ Changes, Before);
        [] -> deleted
    end.

%% One change often wakes many readers, and those that finish later need not copy the list again.
%% Unlike an insert, an update cannot bring a deleted snapshot back.
-spec store_snapshot(integer(), pos_integer(), [pid()]) -> ok.
store_snapshot(Id, Position, Members) ->
    case ets:select_count(?SNAPSHOTS, [{{Id, '$1', '_'}, [], [{'<', '$1', Position}]}]) of
        0 ->
            ok;
        1 ->
            _ = ets:update_element(?SNAPSHOTS, Id, [{2, Position}, {3, Members}]),
            ok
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
-spec apply_changes([change()], [pid()]) -> [pid()].
apply_changes([{join, Pids}], Members) -> Pids ++ Members;
apply_changes([{leave, Pids}], Members) -> without(Pids, Members);
apply_changes(Changes, Members) ->
    replay([{What, Pid} || {What, Pids} <- Changes, Pid <- Pids], #{}, Members).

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
    without(lists:append(maps:values(Leaves)), Old).

-spec without([pid()], [pid()]) -> [pid()].
without([], Members) -> Members;
without([Pid], Members) -> lists:delete(Pid, Members);
without(Pids, Members) -> Members -- Pids.
