%%% @doc The rules for what this VM's processes hold: which writes are accepted, which need consent, and what the
%%% answers change. It is pure: the tables are only read, through the function Read.
%%%
%%% The state is an index of the entries by process, the usage that the limits apply to, and the desired state: the
%%% scopes, services, campaigns and global names that the next companion must have too. It can be rebuilt from the
%%% tables at any time.
%%%
%%% To add a write:
%%%
%%% 1. Add it to `write()', and call `remora_store:write/2' from `erl/src/api'.
%%% 2. In `decide/4', commit it if the VM can decide alone, and add its operation to
%%%    `to_operation/1' and `cnode/door/entries.cpp'. Otherwise add a control request to `call/1',
%%%    and its changes to `answered/5'.
%%% 3. Store each change with one table operation in `remora_rows', and index it in `record/2'.
%%%    `stored/0' must return it after a crash, and `replay_call/2' gives it to the next companion.
%%% 4. Decide what happens when it is late or repeated. In `remora_replication_log', `bind/4' ties
%%%    it to what it removes or replaces, `abandon/4' withdraws it, and `first_answer/2' hides a
%%%    repeat.
%%% 5. Answer it in `remora_standalone'.
%%% 6. Generate it in `test/beam/local_log_run.erl', model it in `local_log_companion.erl', and
%%%    state its property in `local_log_checks.erl'. Plant a fault that the property must find.
%%% @private
-module(remora_local_entries).

-export([new/1, limits/0, bind/2, decide/4, call/1, answered/5, record/2, observe_stamp/3]).
-export([ended/2, refused/2, to_operation/1, from_operation/1]).
-export([desired/1, desired/2, is_used/2, memberships/1, entry_ids/1, replay_call/2]).

-export_type([entries/0, limits/0, id/0, scope/0, how/0, write/0, change/0, read/0, query/0, entry_id/0]).

-include("remora_store.hrl").

-type kind() :: name | member.
-type scope() :: {scope | pg_scope, atom()}.
-type id() :: {global, Name :: term()} | {campaign, binary(), pid()} | scope() | {service, membership | election}.
-type how() :: eventual                           % Take a free name at once.
             | arbitrated                         % Take a free name if the cluster agrees.
             | update                             % Change only the metadata.
             | {from, pid()}                      % Take the name over from this process.
             | {fenced, Token :: pos_integer()}   % Take the name with this token.
             | {renew, Token :: pos_integer()}.   % Give the fenced name that the process has a newer token.
-type membership() :: {join | leave, Scope :: atom(), Group :: term(), [pid()]}.
-type write() :: #put{} | #drop{} | #name_write{} | membership()
               | {start, id(), Value :: term()} | {stop, id()} | {metadata, map()}.
-type change() :: #entry{} | #removal{} | membership()
                | {moved, Scope :: atom(), Key :: term(), From :: pid()}
                | {set, id(), Value :: term()} | {unset, id()} | {clear, scope()}.
-type entry_id() :: {Scope :: atom(), kind(), Key :: term(), pid() | any}.
-type query() :: {entry, entry_id()}                  % {own, Pid, Metadata, Stamp} | {foreign, Pid} | none
               | {runs, scope()}
               | {holder, Name :: term()}             % Of a global name, as the companion reports it.
               | {otp_holder, Name :: term()}         % The same in this VM's own `global'.
               | {otp_registration, Name :: term()}   % That holder with its stamp, or `none'.
               | {is_claimed, Name :: term(), pid()}  % Whatever a join has done to its row.
               | {companion_lacks, Name :: term()}    % This VM's `global' has a holder that it does not report.
               | pg_backlog                           % How many changes wait for this VM's own `pg'.
               | unix_us.
-type read() :: fun((query()) -> term()).
-type limits() :: #{key_bytes | metadata_bytes | entries | bytes | group_bytes | memberships => pos_integer()}.
-type item() :: {kind() | group, Scope :: atom(), Key :: term()} | id().

-record(entries, {
    limits :: limits(),
    %% What each process holds. An entry maps to its size, and a pg group to the number of joins. A process stays here
    %% until it ends, so that it is monitored only once.
    index = #{} :: #{pid() => #{item() => non_neg_integer()}},
    %% What this VM has in each scope.
    usage = #{} :: #{scope() => {Count :: non_neg_integer(), Bytes :: non_neg_integer()}},
    %% A copy of the table remora_desired.
    desired = #{} :: #{id() => term()},
    %% The latest time stamp that this VM has given out or seen.
    stamp = 0 :: non_neg_integer()
}).
-opaque entries() :: #entries{}.

-define(REQUEST_BYTES_MAX, 1 bsl 20).
-define(AHEAD_MAX_US, 60_000_000).

-spec new(limits()) -> entries().
new(Limits) -> #entries{limits = Limits}.

%% @doc The companion enforces the same limits; shim_local_SUITE compares the two.
-spec limits() -> limits().
limits() ->
    #{key_bytes => 1 bsl 10, metadata_bytes => 4 bsl 10, entries => 4_000_000, bytes => 1 bsl 30,
      group_bytes => 64 bsl 10, memberships => 1_000_000}.

%% ---- Writes ---------------------------------------------------------------------------------------------------------

%% @doc Ties a drop to the entry that is there now, so that it cannot reach a successor if it has to wait.
-spec bind(#drop{}, read()) -> #drop{}.
bind(#drop{scope = Scope, kind = name, key = Key, holder = any} = Drop, Read) when is_atom(Scope) ->
    case Read({entry, {Scope, name, Key, any}}) of
        {own, Pid, _, Stamp} -> Drop#drop{holder = {Pid, Stamp}};
        _ -> Drop
    end;
bind(Drop, _Read) -> Drop.

%% @doc Answers use the companion's terms, so callers cannot tell who decided. Claims is the number of names that the
%% companion has yet to answer for; they count against its limits already.
-spec decide(write(), Claims :: non_neg_integer(), read(), entries()) ->
          {answer, term()} | {commit, [change()]} | {needs_consent, write()}.
decide(#put{scope = Scope, pid = Pid}, _, _, _) when not is_atom(Scope); not is_pid(Pid) -> {answer, {error, badarg}};
decide(#drop{scope = Scope}, _, _, _) when not is_atom(Scope) -> {answer, {error, badarg}};
decide(#put{scope = Scope, key = Key, pid = Pid, how = {renew, Token}} = Put, _, Read, _) ->
    case Read({entry, {Scope, name, Key, Pid}}) of
        {own, Pid, Metadata, Stamp} when Stamp >= ?FENCED, Stamp =< ?FENCED + Token ->
            {needs_consent, Put#put{metadata = Metadata}};
        %% The name was unregistered, or has been registered again.
        _ -> {answer, {error, not_there}}
    end;
decide(#put{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata} = Put, Claims, Read, Entries) ->
    #{key_bytes := KeyMax, metadata_bytes := MetadataMax} = Entries#entries.limits,
    case {runs({scope, Scope}, Read, Entries), bytes(Key), bytes(Metadata)} of
        {false, _, _} -> {answer, {error, {no_scope, Scope}}};
        _ when node(Pid) =/= node() -> {answer, {error, not_local}};
        {_, KeyBytes, _} when KeyBytes > KeyMax -> {answer, {error, key_too_large}};
        {_, _, MetadataBytes} when MetadataBytes > MetadataMax -> {answer, {error, metadata_too_large}};
        {_, KeyBytes, MetadataBytes} ->
            Current = Read({entry, {Scope, Kind, Key, Pid}}),
            case fits(Put, Current, KeyBytes + MetadataBytes, Claims, Entries) of
                true -> decide_put(Put, Current, Read, Entries);
                false -> {answer, {error, full}}
            end
    end;
decide(#drop{scope = Scope, kind = Kind, key = Key, holder = Holder}, _, Read, Entries) ->
    Current = Read({entry, {Scope, Kind, Key, Holder}}),
    case is_held_by(Holder, Current) of
        true ->
            {own, Pid, _, _} = Current,
            {commit, [#removal{scope = Scope, kind = Kind, key = Key, pid = Pid, reason = dropped}]};
        false -> refuse({scope, Scope}, {error, not_there}, Read, Entries)
    end;
decide({join, Scope, Group, Pids} = Join, _, Read, #entries{limits = Limits, usage = Usage} = Entries) ->
    #{group_bytes := GroupMax, memberships := Max} = Limits,
    {Count, _} = maps:get({pg_scope, Scope}, Usage, {0, 0}),
    case runs({pg_scope, Scope}, Read, Entries) andalso bytes(Group) =< GroupMax andalso Count + length(Pids) =< Max of
        true when Pids =:= [] -> {commit, []};
        true -> {commit, [Join]};
        false -> refuse({pg_scope, Scope}, {error, system_limit}, Read, Entries)
    end;
decide({leave, Scope, Group, Pids}, _, Read, Entries) ->
    case joined({group, Scope, Group}, Pids, #{}, Entries#entries.index) of
        [] -> refuse({pg_scope, Scope}, not_joined, Read, Entries);
        Members -> {commit, [{leave, Scope, Group, Members}]}
    end;
%% A larger term could be nested too deeply for the companion, which would drop the whole batch.
decide(Write, _, _Read, _Entries) ->
    case erlang:external_size(Write) =< ?REQUEST_BYTES_MAX of
        true -> {needs_consent, Write};
        false -> {answer, {error, badarg}}
    end.

decide_put(#put{scope = Scope, key = Key, pid = Pid, how = How} = Put, Current, Read, Entries) ->
    case {Current, How} of
        %% The process has the entry, and wants a token for it.
        {{own, Pid, _, _}, {fenced, _}} -> {needs_consent, Put};
        %% The process has the entry, so only the metadata changes.
        {{own, Pid, _, Stamp}, _} -> {commit, [entry(Put, Stamp)]};
        %% A token belongs to one process, so a fenced name cannot move.
        {{own, From, _, Stamp}, {from, From}} when Stamp >= ?FENCED -> {answer, {error, fenced}};
        %% The name moves within this VM, and keeps its place in conflicts.
        {{own, From, _, Stamp}, {from, From}} -> {commit, [{moved, Scope, Key, From}, entry(Put, Stamp)]};
        %% Another process of this VM has the name.
        {{own, Holder, _, _}, _} -> {answer, {taken, Holder}};
        %% The name is free or another node's, and the companion compares the tokens.
        {_, {fenced, _}} -> {needs_consent, Put};
        %% Another node has the name.
        {{foreign, Holder}, _} -> {answer, {taken, Holder}};
        %% It is free, and conflicts are settled later.
        {none, eventual} -> {commit, [entry(Put, next_stamp(Read, Entries))]};
        %% It is free, as far as this VM knows.
        {none, arbitrated} -> {needs_consent, Put};
        %% There is nothing to update or move.
        {none, _} -> {answer, {error, not_there}}
    end.

entry(#put{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata}, Stamp) ->
    #entry{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata, stamp = Stamp}.

%% A renewal changes the stamp of a fenced name, which is still the same registration.
is_held_by({Pid, Meant}, {own, Pid, _, Stamp}) -> Stamp =:= Meant orelse min(Stamp, Meant) >= ?FENCED;
is_held_by(Pid, {own, Pid, _, _}) -> true;
is_held_by(_Holder, _Current) -> false.

%% Each claim is taken to be in this scope and of the greatest size, which refuses a little early and needs no
%% bookkeeping.
fits(#put{scope = Scope, kind = Kind, key = Key}, Current, Size, Claims, #entries{limits = Limits} = Entries) ->
    #{entries := EntriesMax, bytes := BytesMax, key_bytes := KeyMax, metadata_bytes := MetadataMax} = Limits,
    {Stored, StoredBytes} = maps:get({scope, Scope}, Entries#entries.usage, {0, 0}),
    {Count, Bytes} = {Stored + Claims, StoredBytes + Claims * (KeyMax + MetadataMax)},
    case Current of
        {own, Holder, _, _} ->
            Replaced = maps:get({Kind, Scope, Key}, maps:get(Holder, Entries#entries.index)),
            Bytes + Size - Replaced =< BytesMax;
        _ -> Count < EntriesMax andalso Bytes + Size =< BytesMax
    end.

refuse({_, Scope} = Id, Answer, Read, Entries) ->
    case runs(Id, Read, Entries) of
        true -> {answer, Answer};
        false -> {answer, {error, {no_scope, Scope}}}
    end.

%% A scope runs if this VM has started it, or if the companion has it anyway.
runs(Id, Read, #entries{desired = Desired}) -> is_map_key(Id, Desired) orelse Read({runs, Id}).

%% A process that is listed twice leaves twice, if it has joined that often.
joined(_Item, [], _Left, _Index) -> [];
joined(Item, [Pid | Pids], Left, Index) ->
    Times = maps:get(Pid, Left, 0),
    case joins(Item, Pid, Index) > Times of
        true -> [Pid | joined(Item, Pids, Left#{Pid => Times + 1}, Index)];
        false -> joined(Item, Pids, Left, Index)
    end.

joins(Item, Pid, Index) -> maps:get(Item, maps:get(Pid, Index, #{}), 0).

%% The size on the wire, without the version byte. OTP 25 estimates atoms in another encoding, which matters near a
%% limit.
bytes(Term) ->
    case erlang:external_size(Term) of
        Estimate when Estimate < 512; Estimate > 1 bsl 20 -> Estimate - 1;
        _ -> byte_size(term_to_binary(Term, [{minor_version, 2}])) - 1
    end.

next_stamp(Read, #entries{stamp = Last}) -> max(Last + 1, Read(unix_us)).

%% @doc Stamps are a hybrid logical clock: never behind another node's, unless that is more than a minute ahead.
-spec observe_stamp(non_neg_integer(), read(), entries()) -> entries().
observe_stamp(Stamp, Read, #entries{stamp = Last} = Entries) ->
    case Stamp > Last andalso Stamp =< Read(unix_us) + ?AHEAD_MAX_US of
        true -> Entries#entries{stamp = Stamp};
        false -> Entries
    end.

%% ---- The companion's consent ----------------------------------------------------------------------------------------

%% @doc The call that asks for consent. remora_name_writes has those for global names.
-spec call(write()) -> remora_door:request().
call(#put{how = {renew, Token}} = Put) -> call(Put#put{how = {fenced, Token}});
call(#put{scope = Scope, key = Key, pid = Pid, metadata = Metadata, how = How}) ->
    remora_door:put_name(Scope, Key, Pid, Metadata, How);
call({start, {campaign, Name, Pid}, _}) -> remora_door:campaign(Name, Pid);
call({start, {scope, Scope}, Options}) -> remora_door:start_native(Scope, Options);
call({start, {pg_scope, Scope}, _}) -> remora_shim:start_scope(remora_door:deferred(), Scope);
call({start, {service, Service}, Options}) -> {start_service, Service, Options}; % The sender adds handles for paths.
call({stop, {campaign, Name, Pid}}) -> remora_door:resign_name(Name, Pid);
call({stop, {scope, Scope}}) -> remora_door:stop_native(Scope);
call({stop, {pg_scope, Scope}}) -> remora_shim:stop_scope(remora_door:deferred(), Scope);
call({stop, {service, Service}}) -> remora_door:stop_service(Service);
call({metadata, Metadata}) -> remora_door:set_metadata(Metadata).

%% @doc The call that gives a new companion one item of the desired state.
-spec replay_call(id(), term()) -> remora_door:request().
replay_call({global, Name}, #global_name{pid = Pid, policy = Policy}) ->
    remora_shim:register_name(remora_door:deferred(), Name, Pid, Policy);
replay_call({scope, _} = Id, Options) -> call({start, Id, Options#{restoring => true}});
replay_call(Id, Value) -> call({start, Id, Value}).

%% @doc The changes that an answer causes. Stamp is the one that the companion gave a claim, if it has reported one.
-spec answered(write(), Answer :: term(), Stamp :: non_neg_integer() | none, read(), entries()) -> [change()].
answered(#put{how = {How, Token}} = Put, ok, _, _, _) when How =:= fenced; How =:= renew ->
    [entry(Put, ?FENCED + Token)];
answered(#put{} = Put, ok, none, Read, Entries) -> [entry(Put, next_stamp(Read, Entries))];
answered(#put{} = Put, ok, Stamp, _, _) -> [entry(Put, Stamp)];
answered({start, Id, Value}, ok, _, _, _) -> [{set, Id, Value}];
%% A scope or service that was running keeps its options.
answered({start, Id, Value}, running, _, _, #entries{desired = Desired}) -> [{set, Id, maps:get(Id, Desired, Value)}];
answered({stop, Id}, Answer, _, _, Entries) ->
    case Answer of
        ok -> stopped(Id, Entries);
        {error, {no_scope, _}} -> stopped(Id, Entries);
        {error, Absent} when Absent =:= not_started; Absent =:= not_campaigning -> stopped(Id, Entries);
        _ -> []
    end;
answered({metadata, Metadata}, ok, _, _, #entries{desired = Desired}) ->
    [{set, {service, membership}, (maps:get({service, membership}, Desired, #{}))#{metadata => Metadata}}];
answered(_Write, _Refusal, _, _, _) -> [].

stopped({service, election} = Id, #entries{desired = Desired}) ->
    [{unset, Campaign} || {campaign, _, _} = Campaign <- maps:keys(Desired)] ++ [{unset, Id}];
stopped({Kind, _} = Id, _) when Kind =:= scope; Kind =:= pg_scope -> [{clear, Id}, {unset, Id}];
stopped(Id, _) -> [{unset, Id}].

%% @doc Returns the change that undoes one which the companion refused after it was accepted here, and the changes that
%% make the companion agree. Later joins and leaves may be on their way, so its count of joins is set from zero.
-spec refused(change() | none, entries()) -> {change(), Logged :: [change()]} | none.
refused(#entry{scope = Scope, kind = Kind, key = Key, pid = Pid}, #entries{index = Index})
  when is_map_key({Kind, Scope, Key}, map_get(Pid, Index)) ->
    Removal = #removal{scope = Scope, kind = Kind, key = Key, pid = Pid, reason = dropped},
    {Removal, [Removal]};
refused({join, Scope, Group, Pids}, #entries{index = Index}) ->
    Item = {group, Scope, Group},
    All = lists:flatmap(fun(Pid) -> lists:duplicate(joins(Item, Pid, Index), Pid) end, lists:usort(Pids)),
    Undone = joined(Item, Pids, #{}, Index),
    case All -- Undone of
        _ when Undone =:= [] -> none;
        [] -> {{leave, Scope, Group, Undone}, [{leave, Scope, Group, All}]};
        Kept -> {{leave, Scope, Group, Undone}, [{leave, Scope, Group, All}, {join, Scope, Group, Kept}]}
    end;
refused(_Other, _Entries) -> none.

%% ---- Changes --------------------------------------------------------------------------------------------------------

%% @doc The change as an operation of the log (cnode/door/entries.cpp), or `none' if it is not logged.
-spec to_operation(change()) -> tuple() | none.
to_operation(#entry{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata, stamp = Stamp}) ->
    {put, Scope, Kind, Key, Pid, Metadata, Stamp};
to_operation(#removal{scope = Scope, kind = Kind, key = Key, pid = Pid, reason = Reason}) ->
    {drop, Scope, Kind, Key, Pid, Reason};
to_operation({join, Scope, Group, Pids}) -> remora_shim:join(remora_door:deferred(), Scope, Group, Pids);
to_operation({leave, Scope, Group, Pids}) -> remora_shim:leave(remora_door:deferred(), Scope, Group, Pids);
to_operation(_Other) -> none.

%% @doc The reverse, for the operations that add something.
-spec from_operation(term()) -> change() | none.
from_operation({put, Scope, Kind, Key, Pid, Metadata, Stamp}) ->
    #entry{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata, stamp = Stamp};
from_operation({join, _, _, _} = Join) -> Join;
from_operation(_Other) -> none.

%% @doc Also returns the processes that need a monitor from now on.
-spec record(change(), entries()) -> {[pid()], entries()}.
record(#entry{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata, stamp = Stamp}, Entries) ->
    #entries{index = Index, usage = Usage, stamp = Last} = Entries,
    {Item, Size} = {{Kind, Scope, Key}, bytes(Key) + bytes(Metadata)},
    {New, Items} = case Index of
                       #{Pid := Held} -> {[], Held};
                       #{} -> {[Pid], #{}}
                   end,
    Counted = case Items of
                  #{Item := Before} -> use({scope, Scope}, 0, Size - Before, Usage);
                  #{} -> use({scope, Scope}, 1, Size, Usage)
              end,
    {New, Entries#entries{index = Index#{Pid => Items#{Item => Size}}, usage = Counted, stamp = latest(Stamp, Last)}};
record(#removal{scope = Scope, kind = Kind, key = Key, pid = Pid}, Entries) ->
    {[], remove({Kind, Scope, Key}, Pid, Entries)};
record({moved, Scope, Key, From}, Entries) -> {[], remove({name, Scope, Key}, From, Entries)};
record({join, Scope, Group, Pids}, Entries) -> count_joins(Scope, Group, Pids, 1, Entries);
record({leave, Scope, Group, Pids}, Entries) -> count_joins(Scope, Group, Pids, -1, Entries);
record({set, Id, Value}, Before) ->
    {[], #entries{desired = Desired, index = Index} = Entries} = record({unset, Id}, Before),
    {New, Indexed} = count(Id, 1, owners(Id, Value), Index),
    {New, Entries#entries{desired = Desired#{Id => Value}, index = Indexed}};
record({unset, Id}, #entries{desired = Desired, index = Index} = Entries) ->
    case maps:take(Id, Desired) of
        {Value, Others} ->
            {_, Indexed} = count(Id, -1, owners(Id, Value), Index),
            {[], Entries#entries{desired = Others, index = Indexed}};
        error -> {[], Entries}
    end;
record({clear, Id}, #entries{index = Index, usage = Usage} = Entries) ->
    Outside = fun(_, Items) -> maps:filter(fun(Item, _) -> scope_of(Item) =/= Id end, Items) end,
    {[], Entries#entries{index = maps:map(Outside, Index), usage = maps:remove(Id, Usage)}}.

latest(Stamp, Last) when Stamp >= ?FENCED -> Last;
latest(Stamp, Last) -> max(Stamp, Last).

remove({_, Scope, _} = Item, Pid, #entries{index = Index, usage = Usage} = Entries) ->
    case Index of
        #{Pid := #{Item := Size} = Items} ->
            Entries#entries{index = Index#{Pid := maps:remove(Item, Items)},
                            usage = use({scope, Scope}, -1, -Size, Usage)};
        #{} -> Entries
    end.

count_joins(Scope, Group, Pids, By, #entries{index = Index, usage = Usage} = Entries) ->
    {New, Indexed} = count({group, Scope, Group}, By, Pids, Index),
    {New, Entries#entries{index = Indexed, usage = use({pg_scope, Scope}, By * length(Pids), 0, Usage)}}.

%% Returns the processes that are new in the index, and the index.
count(Item, By, Pids, Index) -> lists:foldl(fun(Pid, Acc) -> add(Item, By, Pid, Acc) end, {[], Index}, Pids).

add(Item, By, Pid, {New, Index}) ->
    case Index of
        #{Pid := #{Item := Count} = Items} when Count + By =:= 0 -> {New, Index#{Pid := maps:remove(Item, Items)}};
        #{Pid := Items} -> {New, Index#{Pid := Items#{Item => maps:get(Item, Items, 0) + By}}};
        #{} -> {[Pid | New], Index#{Pid => #{Item => By}}}
    end.

use(Id, MoreCount, MoreBytes, Usage) ->
    {Count, Bytes} = maps:get(Id, Usage, {0, 0}),
    Usage#{Id => {Count + MoreCount, Bytes + MoreBytes}}.

owners({global, _}, #global_name{pid = Pid}) -> [Pid];
owners({campaign, _, Pid}, _) -> [Pid];
owners(_, _) -> [].

scope_of({group, Scope, _}) -> {pg_scope, Scope};
scope_of({Kind, Scope, _}) when Kind =:= name; Kind =:= member -> {scope, Scope};
scope_of(_) -> none.

%% @doc Removes all that these processes held; the changes are recorded already. There is one leave for each group,
%% because each change costs an event and a message to every node.
-spec ended([pid()], entries()) -> {[change()], entries()}.
ended(Pids, #entries{index = Before, usage = Usage, desired = Desired} = Entries) ->
    {Held, Index} = take_items(Pids, [], Before),
    Removals = [#removal{scope = Scope, kind = Kind, key = Key, pid = Pid, reason = ended}
                || {Scope, Kind, Key, Pid} <- entry_ids_of(Held)],
    Ids = [Id || {_, Id, _} <- Held, scope_of(Id) =:= none],
    {Removals ++ by_group(leave, Held) ++ [{unset, Id} || Id <- Ids],
     Entries#entries{index = Index, usage = lists:foldl(fun free/2, Usage, Held),
                     desired = maps:without(Ids, Desired)}}.

take_items([Pid | Pids], Held, Index) ->
    case maps:take(Pid, Index) of
        {Items, Others} -> take_items(Pids, items(Pid, Items) ++ Held, Others);
        error -> take_items(Pids, Held, Index)
    end;
take_items([], Held, Index) -> {Held, Index}.

free({_Pid, Item, SizeOrJoins}, Usage) ->
    case scope_of(Item) of
        {scope, _} = Id -> use(Id, -1, -SizeOrJoins, Usage);
        {pg_scope, _} = Id -> use(Id, -SizeOrJoins, 0, Usage);
        none -> Usage
    end.

%% ---- What a replay needs --------------------------------------------------------------------------------------------

-spec desired(entries()) -> [{id(), term()}].
desired(#entries{desired = Desired}) -> maps:to_list(Desired).

-spec desired(id(), entries()) -> {ok, term()} | error.
desired(Id, #entries{desired = Desired}) -> maps:find(Id, Desired).

-spec is_used(scope(), entries()) -> boolean().
is_used(Id, #entries{desired = Desired, usage = Usage}) ->
    {Count, _} = maps:get(Id, Usage, {0, 0}),
    is_map_key(Id, Desired) orelse Count > 0.

-spec memberships(entries()) -> [change()].
memberships(#entries{index = Index}) -> by_group(join, items(Index)).

-spec entry_ids(entries()) -> [entry_id()].
entry_ids(#entries{index = Index}) -> entry_ids_of(items(Index)).

items(Index) -> [Item || {Pid, Items} <- maps:to_list(Index), Item <- items(Pid, Items)].

items(Pid, Items) -> [{Pid, Item, Count} || {Item, Count} <- maps:to_list(Items)].

entry_ids_of(Items) ->
    [{Scope, Kind, Key, Pid} || {Pid, {Kind, Scope, Key}, _} <- Items, Kind =:= name orelse Kind =:= member].

by_group(Change, Items) ->
    Groups = maps:groups_from_list(fun({_, Group, _}) -> Group end,
                                   fun({Pid, _, Joins}) -> lists:duplicate(Joins, Pid) end,
                                   [Item || {_, {group, _, _}, _} = Item <- Items]),
    [{Change, Scope, Group, lists:append(Pids)} || {{group, Scope, Group}, Pids} <- maps:to_list(Groups)].
