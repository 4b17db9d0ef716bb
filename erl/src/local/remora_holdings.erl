%%% @doc The rules for what this VM's processes hold: which writes are accepted, which need the companion's consent, and
%%% what its answers change. Pure: the tables are only read, through the function Read.
%%%
%%% The state is an index of the entries by process, the usage that the limits apply to, and the few things besides
%%% entries that the next companion must be asked for again. It can be rebuilt from the tables at any time.
%%% @private
-module(remora_holdings).

-export([new/1, limits/0, decide/4, answered/5, record/2, observe_stamp/3]).
-export([ended/2, refused/2, is_logged/1]).
-export([wanted/1, wanted/2, is_used/2, memberships/1, entries/1, replay_request/2]).

-export_type([holdings/0, limits/0, id/0, write/0, change/0, read/0, query/0, entry/0]).

-type kind() :: name | member.
-type id() :: {global, Name :: term()} | {campaign, binary(), pid()} | {scope | pg_scope, atom()}
            | {service, membership | election}.
-type how() :: eventual | arbitrated | update | {from, pid()} | {fenced, Token :: pos_integer()}.
-type write() :: {put, atom(), kind(), Key :: term(), pid(), Metadata :: term(), how()}
               | {drop, atom(), kind(), Key :: term(), pid() | any}
               | {join | leave, atom(), Group :: term(), [pid()]}
               | {register_name | re_register_name, Name :: term(), pid(), Policy :: term()}
               | {want, id(), Value :: term()} | {unwant, id()} | {metadata, map()}.
%% The first three are also the operations of the log (cnode/door/entries.cpp).
-type change() :: {put, atom(), kind(), Key :: term(), pid(), Metadata :: term(), Stamp :: non_neg_integer()}
                | {drop, atom(), kind(), Key :: term(), pid(), dropped | ended | conflict}
                | {join | leave, atom(), Group :: term(), [pid()]}
                | {moved, atom(), Key :: term(), From :: pid()}
                | {set, id(), Value :: term()} | {unset, id()} | {clear, {scope | pg_scope, atom()}}.
-type entry() :: {atom(), kind(), Key :: term(), pid() | any}.
-type query() :: {entry, entry()}              % {own, Pid, Metadata, Stamp} | {foreign, Pid} | none
               | {runs, {scope | pg_scope, atom()}}
               | {holder, Name :: term()}      % Of a global name, as the companion reports it.
               | {otp_holder, Name :: term()}  % The same in this VM's own `global'.
               | unix_us.
-type read() :: fun((query()) -> term()).
-type limits() :: #{key_bytes | metadata_bytes | entries | bytes | group_bytes | memberships => pos_integer()}.
-type item() :: {kind() | group, atom(), Key :: term()} | id().

-record(holdings, {
    limits :: limits(),
    %% An entry maps to its size, a pg group to the number of joins. A process stays here until it ends, so that it is
    %% monitored only once.
    index = #{} :: #{pid() => #{item() => non_neg_integer()}},
    usage = #{} :: #{{scope | pg_scope, atom()} => {Count :: non_neg_integer(), Bytes :: non_neg_integer()}},
    wanted = #{} :: #{id() => term()},
    stamp = 0 :: non_neg_integer()
}).
-opaque holdings() :: #holdings{}.

-define(FENCED, 16#8000000000000000). % Stamps from here on are tokens.
-define(REQUEST_BYTES_MAX, 1 bsl 20).
-define(AHEAD_MAX_US, 60_000_000).

-spec new(limits()) -> holdings().
new(Limits) -> #holdings{limits = Limits}.

%% @doc The companion enforces the same limits; shim_local_SUITE compares the two.
-spec limits() -> limits().
limits() ->
    #{key_bytes => 1 bsl 10, metadata_bytes => 4 bsl 10, entries => 4_000_000, bytes => 1 bsl 30,
      group_bytes => 64 bsl 10, memberships => 1_000_000}.

%% ---- Writes -----------------------------------------------------------------------------------------------------------

%% @doc Answers use the companion's terms, so callers cannot tell who decided. Claims is the number of names that the
%% companion has yet to answer for; they count against its limits already.
-spec decide(write(), Claims :: non_neg_integer(), read(), holdings()) ->
          {answer, term()} | {commit, [change()]} | {ask, remora_door:request()}.
decide({put, Scope, _, _, Pid, _, _}, _, _, _) when not is_atom(Scope); not is_pid(Pid) -> {answer, {error, badarg}};
decide({drop, Scope, _, _, _}, _, _, _) when not is_atom(Scope) -> {answer, {error, badarg}};
decide({put, Scope, Kind, Key, Pid, Metadata, _} = Put, Claims, Read, #holdings{limits = Limits} = Holdings) ->
    #{key_bytes := KeyMax, metadata_bytes := MetadataMax} = Limits,
    case {runs({scope, Scope}, Read, Holdings), bytes(Key), bytes(Metadata)} of
        {false, _, _} -> {answer, {error, {no_scope, Scope}}};
        _ when node(Pid) =/= node() -> {answer, {error, not_local}};
        {_, KeyBytes, _} when KeyBytes > KeyMax -> {answer, {error, key_too_large}};
        {_, _, MetadataBytes} when MetadataBytes > MetadataMax -> {answer, {error, metadata_too_large}};
        {_, KeyBytes, MetadataBytes} ->
            Current = Read({entry, {Scope, Kind, Key, Pid}}),
            case fits(Put, Current, KeyBytes + MetadataBytes, Claims, Holdings) of
                true -> decide_put(Put, Current, Read, Holdings);
                false -> {answer, {error, full}}
            end
    end;
decide({drop, Scope, Kind, Key, Who}, _, Read, Holdings) ->
    case Read({entry, {Scope, Kind, Key, Who}}) of
        {own, Pid, _, _} -> {commit, [{drop, Scope, Kind, Key, Pid, dropped}]};
        _ -> refuse({scope, Scope}, {error, not_there}, Read, Holdings)
    end;
decide({join, Scope, Group, Pids} = Join, _, Read, #holdings{limits = Limits, usage = Usage} = Holdings) ->
    #{group_bytes := GroupMax, memberships := Max} = Limits,
    {Count, _} = maps:get({pg_scope, Scope}, Usage, {0, 0}),
    case runs({pg_scope, Scope}, Read, Holdings) andalso bytes(Group) =< GroupMax andalso Count + length(Pids) =< Max of
        true -> {commit, [Join || Pids =/= []]};
        false -> refuse({pg_scope, Scope}, {error, system_limit}, Read, Holdings)
    end;
decide({leave, Scope, Group, Pids}, _, Read, Holdings) ->
    case joined({group, Scope, Group}, Pids, #{}, Holdings#holdings.index) of
        [] -> refuse({pg_scope, Scope}, not_joined, Read, Holdings);
        Members -> {commit, [{leave, Scope, Group, Members}]}
    end;
%% A larger term could be nested too deeply for the companion, which would drop the whole batch.
decide(Write, _, _Read, _Holdings) ->
    case erlang:external_size(Write) =< ?REQUEST_BYTES_MAX of
        true -> {ask, request(Write)};
        false -> {answer, {error, badarg}}
    end.

decide_put({put, Scope, Kind, Key, Pid, Metadata, How}, Current, Read, Holdings) ->
    case {Current, How} of
        {{own, Pid, _, _}, {fenced, _}} -> {ask, remora_door:put_name(Scope, Key, Pid, Metadata, How)};
        {{own, Pid, _, Stamp}, _} -> {commit, [{put, Scope, Kind, Key, Pid, Metadata, Stamp}]};
        {{own, From, _, Stamp}, {from, From}} when Stamp >= ?FENCED -> {answer, {error, fenced}};
        {{own, From, _, Stamp}, {from, From}} ->
            {commit, [{moved, Scope, Key, From}, {put, Scope, Kind, Key, Pid, Metadata, Stamp}]};
        {{own, Holder, _, _}, _} -> {answer, {taken, Holder}};
        {_, {fenced, _}} -> {ask, remora_door:put_name(Scope, Key, Pid, Metadata, How)};
        {{foreign, Holder}, _} -> {answer, {taken, Holder}};
        {none, eventual} -> {commit, [{put, Scope, Kind, Key, Pid, Metadata, next_stamp(Read, Holdings)}]};
        {none, arbitrated} -> {ask, remora_door:put_name(Scope, Key, Pid, Metadata, How)};
        {none, _} -> {answer, {error, not_there}}
    end.

%% Each claim is taken to be in this scope and of the greatest size, which refuses a little early and needs no bookkeeping.
fits({put, Scope, Kind, Key, _, _, _}, Current, Size, Claims, #holdings{limits = Limits, usage = Usage, index = Index}) ->
    #{entries := EntriesMax, bytes := BytesMax, key_bytes := KeyMax, metadata_bytes := MetadataMax} = Limits,
    {Stored, StoredBytes} = maps:get({scope, Scope}, Usage, {0, 0}),
    {Count, Bytes} = {Stored + Claims, StoredBytes + Claims * (KeyMax + MetadataMax)},
    case Current of
        {own, Holder, _, _} -> Bytes + Size - maps:get({Kind, Scope, Key}, maps:get(Holder, Index)) =< BytesMax;
        _ -> Count < EntriesMax andalso Bytes + Size =< BytesMax
    end.

refuse({_, Scope} = Id, Answer, Read, Holdings) ->
    case runs(Id, Read, Holdings) of
        true -> {answer, Answer};
        false -> {answer, {error, {no_scope, Scope}}}
    end.

runs(Id, Read, #holdings{wanted = Wanted}) -> is_map_key(Id, Wanted) orelse Read({runs, Id}).

%% A process that is listed twice leaves twice, if it has joined that often.
joined(_Item, [], _Left, _Index) -> [];
joined(Item, [Pid | Pids], Left, Index) ->
    Times = maps:get(Pid, Left, 0),
    case Index of
        #{Pid := #{Item := Joins}} when Joins > Times -> [Pid | joined(Item, Pids, Left#{Pid => Times + 1}, Index)];
        #{} -> joined(Item, Pids, Left, Index)
    end.

%% The size on the wire, without the version byte. OTP 25 estimates atoms in another encoding, which matters near a limit.
bytes(Term) ->
    case erlang:external_size(Term) of
        Estimate when Estimate < 512; Estimate > 1 bsl 20 -> Estimate - 1;
        _ -> byte_size(term_to_binary(Term, [{minor_version, 2}])) - 1
    end.

next_stamp(Read, #holdings{stamp = Last}) -> max(Last + 1, Read(unix_us)).

%% @doc Stamps are a hybrid logical clock: never behind another node's, unless that is more than a minute ahead.
-spec observe_stamp(non_neg_integer(), read(), holdings()) -> holdings().
observe_stamp(Stamp, Read, #holdings{stamp = Last} = Holdings) ->
    case Stamp > Last andalso Stamp =< Read(unix_us) + ?AHEAD_MAX_US of
        true -> Holdings#holdings{stamp = Stamp};
        false -> Holdings
    end.

%% ---- The companion's consent ------------------------------------------------------------------------------------------

request({want, {campaign, Name, Pid}, _}) -> remora_door:campaign(Name, Pid);
request({want, {scope, Scope}, Options}) -> remora_door:start_native(Scope, Options);
request({want, {pg_scope, Scope}, _}) -> remora_door:start_scope(Scope);
request({want, {service, Service}, Options}) -> {start_service, Service, Options}; % The sender adds handles for paths.
request({unwant, {global, Name}}) -> remora_door:unregister_name(Name);
request({unwant, {campaign, Name, Pid}}) -> remora_door:resign_name(Name, Pid);
request({unwant, {scope, Scope}}) -> remora_door:stop_native(Scope);
request({unwant, {pg_scope, Scope}}) -> remora_door:stop_scope(Scope);
request({unwant, {service, Service}}) -> remora_door:stop_service(Service);
request({metadata, Metadata}) -> remora_door:set_metadata(Metadata);
request({register_name, Name, Pid, Policy}) -> remora_door:register_name(Name, Pid, Policy);
request({re_register_name, Name, Pid, Policy}) -> remora_door:re_register_name(Name, Pid, Policy).

%% @doc What a new companion is asked for something that is wanted.
-spec replay_request(id(), term()) -> remora_door:request().
replay_request({global, Name}, {Pid, Policy, _}) -> request({register_name, Name, Pid, Policy});
replay_request({scope, _} = Id, Options) -> request({want, Id, Options#{restoring => true}});
replay_request(Id, Value) -> request({want, Id, Value}).

%% @doc The changes that an answer causes. Stamp is the one that the companion gave a claim, if it has reported one.
-spec answered(write(), Answer :: term(), Stamp :: non_neg_integer() | none, read(), holdings()) -> [change()].
answered({put, Scope, name, Key, Pid, Metadata, How}, ok, Reported, Read, Holdings) ->
    Stamp = case {How, Reported} of
                {{fenced, Token}, _} -> ?FENCED + Token;
                {_, none} -> next_stamp(Read, Holdings);
                _ -> Reported
            end,
    [{put, Scope, name, Key, Pid, Metadata, Stamp}];
answered({Register, Name, Pid, Policy}, Answer, _, Read, _) when Answer =:= yes; Answer =:= {no, {taken, Pid}} ->
    %% The stream may already have reported that the name is gone again.
    [{set, {global, Name}, {Pid, Policy, Read({otp_holder, Name}) =:= Pid}}
     || Register =:= register_name orelse Answer =:= yes, Read({holder, Name}) =:= Pid];
answered({want, Id, Value}, ok, _, _, _) -> [{set, Id, Value}];
answered({want, Id, Value}, running, _, _, #holdings{wanted = Wanted}) -> [{set, Id, maps:get(Id, Wanted, Value)}];
answered({unwant, {global, _}}, _, _, _, _) -> []; % The stream reports it, whoever unregisters.
answered({unwant, Id}, Answer, _, _, Holdings) ->
    case Answer of
        ok -> unwant(Id, Holdings);
        {error, {no_scope, _}} -> unwant(Id, Holdings);
        {error, Absent} when Absent =:= not_started; Absent =:= not_campaigning -> unwant(Id, Holdings);
        _ -> []
    end;
answered({metadata, Metadata}, ok, _, _, #holdings{wanted = Wanted}) ->
    [{set, {service, membership}, (maps:get({service, membership}, Wanted, #{}))#{metadata => Metadata}}];
answered(_Write, _Refusal, _, _, _) -> [].

unwant({service, election} = Id, #holdings{wanted = Wanted}) ->
    [{unset, Campaign} || {campaign, _, _} = Campaign <- maps:keys(Wanted)] ++ [{unset, Id}];
unwant({Kind, _} = Id, _) when Kind =:= scope; Kind =:= pg_scope -> [{clear, Id}, {unset, Id}];
unwant(Id, _) -> [{unset, Id}].

%% @doc The change that undoes an operation which the companion refused after it was accepted here, and the operations
%% that make the companion agree. Later joins and leaves may be on their way, so its count of joins is set from zero.
-spec refused(change(), holdings()) -> {change(), Logged :: [change()]} | none.
refused({put, Scope, Kind, Key, Pid, _, _}, #holdings{index = Index}) when is_map_key({Kind, Scope, Key}, map_get(Pid, Index)) ->
    Drop = {drop, Scope, Kind, Key, Pid, dropped},
    {Drop, [Drop]};
refused({join, Scope, Group, Pids}, #holdings{index = Index}) ->
    Item = {group, Scope, Group},
    All = [Pid || Pid <- lists:usort(Pids), #{Pid := #{Item := Joins}} <- [Index], _ <- lists:seq(1, Joins)],
    case joined(Item, Pids, #{}, Index) of
        [] -> none;
        Undone ->
            Kept = All -- Undone,
            {{leave, Scope, Group, Undone}, [{leave, Scope, Group, All} | [{join, Scope, Group, Kept} || Kept =/= []]]}
    end;
refused(_Other, _Holdings) -> none.

%% ---- Changes ----------------------------------------------------------------------------------------------------------

-spec is_logged(change()) -> boolean().
is_logged(Change) -> lists:member(element(1, Change), [put, drop, join, leave]).

%% @doc Also returns the processes that need a monitor from now on.
-spec record(change(), holdings()) -> {[pid()], holdings()}.
record({put, Scope, Kind, Key, Pid, Metadata, Stamp}, #holdings{index = Index, stamp = Last} = Holdings) ->
    {Item, Size} = {{Kind, Scope, Key}, bytes(Key) + bytes(Metadata)},
    Items = maps:get(Pid, Index, #{}),
    Counted = case Items of
                  #{Item := Before} -> use({scope, Scope}, 0, Size - Before, Holdings);
                  #{} -> use({scope, Scope}, 1, Size, Holdings)
              end,
    {[Pid || not is_map_key(Pid, Index)],
     Counted#holdings{index = Index#{Pid => Items#{Item => Size}}, stamp = latest(Stamp, Last)}};
record({drop, Scope, Kind, Key, Pid, _}, Holdings) -> {[], remove({Kind, Scope, Key}, Pid, Holdings)};
record({moved, Scope, Key, From}, Holdings) -> {[], remove({name, Scope, Key}, From, Holdings)};
record({join, Scope, Group, Pids}, Holdings) -> count_joins(Scope, Group, Pids, 1, Holdings);
record({leave, Scope, Group, Pids}, Holdings) -> count_joins(Scope, Group, Pids, -1, Holdings);
record({set, Id, Value}, Before) ->
    {[], #holdings{wanted = Wanted, index = Index} = Holdings} = record({unset, Id}, Before),
    {New, Indexed} = lists:foldl(fun(Pid, Acc) -> add(Id, 1, Pid, Acc) end, {[], Index}, owners(Id, Value)),
    {New, Holdings#holdings{wanted = Wanted#{Id => Value}, index = Indexed}};
record({unset, Id}, #holdings{wanted = Wanted, index = Index} = Holdings) ->
    Owners = [Pid || #{Id := Value} <- [Wanted], Pid <- owners(Id, Value)],
    {_, Indexed} = lists:foldl(fun(Pid, Acc) -> add(Id, -1, Pid, Acc) end, {[], Index}, Owners),
    {[], Holdings#holdings{wanted = maps:remove(Id, Wanted), index = Indexed}};
record({clear, Id}, #holdings{index = Index, usage = Usage} = Holdings) ->
    Outside = fun(_, Items) -> maps:filter(fun(Item, _) -> scope_of(Item) =/= Id end, Items) end,
    {[], Holdings#holdings{index = maps:map(Outside, Index), usage = maps:remove(Id, Usage)}}.

latest(Stamp, Last) when Stamp >= ?FENCED -> Last;
latest(Stamp, Last) -> max(Stamp, Last).

remove({_, Scope, _} = Item, Pid, #holdings{index = Index} = Holdings) ->
    case Index of
        #{Pid := #{Item := Size} = Items} ->
            use({scope, Scope}, -1, -Size, Holdings#holdings{index = Index#{Pid := maps:remove(Item, Items)}});
        #{} -> Holdings
    end.

count_joins(Scope, Group, Pids, By, #holdings{index = Index} = Holdings) ->
    {New, Indexed} = lists:foldl(fun(Pid, Acc) -> add({group, Scope, Group}, By, Pid, Acc) end, {[], Index}, Pids),
    {New, use({pg_scope, Scope}, By * length(Pids), 0, Holdings#holdings{index = Indexed})}.

add(Item, By, Pid, {New, Index}) ->
    case Index of
        #{Pid := #{Item := Count} = Items} when Count + By =:= 0 -> {New, Index#{Pid := maps:remove(Item, Items)}};
        #{Pid := Items} -> {New, Index#{Pid := Items#{Item => maps:get(Item, Items, 0) + By}}};
        #{} -> {[Pid | New], Index#{Pid => #{Item => By}}}
    end.

use(Id, MoreCount, MoreBytes, #holdings{usage = Usage} = Holdings) ->
    {Count, Bytes} = maps:get(Id, Usage, {0, 0}),
    Holdings#holdings{usage = Usage#{Id => {Count + MoreCount, Bytes + MoreBytes}}}.

owners({global, _}, {Pid, _, _}) -> [Pid];
owners({campaign, _, Pid}, _) -> [Pid];
owners(_, _) -> [].

scope_of({group, Scope, _}) -> {pg_scope, Scope};
scope_of({Kind, Scope, _}) when Kind =:= name; Kind =:= member -> {scope, Scope};
scope_of(_) -> none.

%% @doc Removes all that these processes held; the changes are recorded already. There is one leave for each group,
%% because a change rewrites the group's whole row.
-spec ended([pid()], holdings()) -> {[change()], holdings()}.
ended(Pids, #holdings{index = Index} = Holdings) ->
    Held = items(maps:with(Pids, Index)),
    Changes = [{drop, Scope, Kind, Key, Pid, ended} || {Scope, Kind, Key, Pid} <- entries_of(Held)]
        ++ by_group(leave, Held) ++ [{unset, Id} || {_, Id, _} <- Held, scope_of(Id) =:= none],
    Recorded = lists:foldl(fun(Change, Before) -> element(2, record(Change, Before)) end, Holdings, Changes),
    {Changes, Recorded#holdings{index = maps:without(Pids, Recorded#holdings.index)}}.

%% ---- What a replay needs ----------------------------------------------------------------------------------------------

-spec wanted(holdings()) -> [{id(), term()}].
wanted(#holdings{wanted = Wanted}) -> maps:to_list(Wanted).

-spec wanted(id(), holdings()) -> {ok, term()} | error.
wanted(Id, #holdings{wanted = Wanted}) -> maps:find(Id, Wanted).

-spec is_used({scope | pg_scope, atom()}, holdings()) -> boolean().
is_used(Id, #holdings{wanted = Wanted, usage = Usage}) ->
    is_map_key(Id, Wanted) orelse element(1, maps:get(Id, Usage, {0, 0})) > 0.

-spec memberships(holdings()) -> [change()].
memberships(#holdings{index = Index}) -> by_group(join, items(Index)).

-spec entries(holdings()) -> [entry()].
entries(#holdings{index = Index}) -> entries_of(items(Index)).

items(Index) -> [{Pid, Item, Count} || {Pid, Items} <- maps:to_list(Index), {Item, Count} <- maps:to_list(Items)].

entries_of(Items) -> [{Scope, Kind, Key, Pid} || {Pid, {Kind, Scope, Key}, _} <- Items, Kind =:= name orelse Kind =:= member].

by_group(Operation, Items) ->
    Groups = maps:groups_from_list(fun({_, Group, _}) -> Group end, fun({Pid, _, Joins}) -> lists:duplicate(Joins, Pid) end,
                                   [Item || {_, {group, _, _}, _} = Item <- Items]),
    [{Operation, Scope, Group, lists:append(Pids)} || {{group, Scope, Group}, Pids} <- maps:to_list(Groups)].
