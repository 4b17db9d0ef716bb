%% The properties of local_log_SUITE. This module sees everything that happens in a run, works out from the callers' answers
%% alone what the tables must contain, and raises {violated, Property, Details}. Its state is in the dictionary of the run's
%% process, so that the trace survives any exception.
-module(local_log_checks).

-export([start/1, note/1, check_tables/0, check_rest/3, trace/0, overdue/1]).

-record(checks, {
    options, trace = [], clock = 0, link = down,
    %% Requests without an answer, and those whose outcome the caller cannot know.
    pending = #{}, unknown = #{},
    %% What callers were promised, and what a subscriber concludes from its events.
    held = #{}, before_deaths = #{}, seen = #{},
    %% Names that the cluster has agreed to, and what the companion has taken away or refused.
    protected = #{}, taken = #{}, dead = [],
    unshipped = 0, batches = #{},
    %% Global names: {Holder, Cause, LastAdded, LastRemoved}, those promised, and those that must stay unregistered.
    cluster = #{}, promised = #{}, revoked = #{},
    %% The time, when each name was last registered, and the requests that have registered one.
    now = 0, registered_at = #{}, applied = #{},
    arrivals = #{},
    %% The writes whose callers have timed out, and whether the companion can know that yet.
    abandoned = #{} :: #{term() => unread | read}
}).
%% How things stood when a request arrived. Concurrent writes may count as later than it, and entry is what a drop found.
-record(arrival, {clock, deadline, held, concurrent, entry}).

start(Options) -> put(?MODULE, #checks{options = Options}), ok.

trace() -> lists:reverse((get(?MODULE))#checks.trace).

%% The writes whose callers time out now.
overdue(Now) ->
    #checks{pending = Pending, arrivals = Arrivals, abandoned = Abandoned} = get(?MODULE),
    [Write || {Id, {Write, _}} <- lists:sort(maps:to_list(Pending)), (map_get(Id, Arrivals))#arrival.deadline < Now,
              not is_map_key(Write, Abandoned)].

note(Observation) ->
    #checks{trace = Trace, clock = Clock} = Before = get(?MODULE),
    Traced = Before#checks{trace = [Observation | Trace], clock = Clock + 1},
    put(?MODULE, Traced),
    put(?MODULE, on(Observation, Traced)),
    ok.

require(true, _Property, _Details) -> ok;
require(false, Property, Details) -> error({violated, Property, Details}).

same(Expected, Expected, _Property) -> ok;
same(#{} = Expected, #{} = Found, Property) -> same(maps:to_list(Expected), maps:to_list(Found), Property);
same(Expected, Found, Property) ->
    require(lists:sort(Expected) =:= lists:sort(Found), Property, #{missing => Expected -- Found, extra => Found -- Expected}).

%% ---- Observations -----------------------------------------------------------------------------------------------------

on({step, Now, {write, {Id, Write, Deadline}}}, #checks{pending = Pending, clock = Clock, revoked = Revoked} = C) ->
    Arrival = #arrival{clock = Clock, deadline = Deadline, held = C#checks.held, concurrent = awaited(Now, C) ++ unseen(C),
                       entry = entry_of(Write)},
    C#checks{pending = Pending#{Id => {Write, Clock}}, revoked = maps:without(registers(Write), Revoked),
             before_deaths = #{}, now = Now, arrivals = (C#checks.arrivals)#{Id => Arrival}};
on({event, {timed_out, Write}}, #checks{abandoned = Abandoned} = C) ->
    case must_be_withdrawn(Write, C) of
        true -> C#checks{abandoned = Abandoned#{Write => unread}};
        false -> C
    end;
on(companion_has_read_all, #checks{abandoned = Abandoned} = C) ->
    C#checks{abandoned = maps:map(fun(_, _) -> read end, Abandoned)};
on({died, Pid}, #checks{dead = Dead} = C) -> C#checks{dead = [Pid | Dead]};
on({effect, {reply, Id, Answer}}, #checks{pending = Pending} = C) ->
    require(is_map_key(Id, Pending), one_answer, Id),
    {{Write, Since}, Others} = maps:take(Id, Pending),
    changes_what_it_meant(Id, Write, Answer, C),
    require(Answer =/= {ok, ok} orelse not is_map_key(Write, C#checks.abandoned), never_after_timeout, Write),
    IsOutdated = is_outdated(Id, Write, C),
    case Answer of
        {ok, {error, not_there}} when IsOutdated -> C#checks{pending = Others};
        {ok, Given} -> answered(Write, Given, Since, C#checks{pending = Others});
        {error, timeout} -> C#checks{pending = Others, unknown = (C#checks.unknown)#{Id => Write}}
    end;
on({effect, {exit, Pid, {name_conflict, {Scope, Name}, _}}}, #checks{taken = Taken} = C) ->
    require(is_map_key({{Scope, {name, Name}}, Pid}, Taken), never_undone, {killed_without_conflict, Pid}),
    release([{Scope, {name, Name}}], C);
on({effect, {refused, What, _, Why}}, C) -> refused(What, Why, C);
on({effect, {send, Calls}}, #checks{options = #{limits := #{batch := Max}}, batches = Batches} = C) ->
    Size = lists:sum([case Call of {entries, Operations} -> length(Operations); _ -> 1 end || {_, Call} <- Calls]),
    require(Size =< Max, bounded_backlog, {batch, Size}),
    C#checks{batches = Batches#{element(1, lists:last(Calls)) => Size}};
on({event, {answer, {batch, _} = Batch, _}}, #checks{batches = Batches, unshipped = Unshipped} = C) ->
    C#checks{unshipped = max(0, Unshipped - map_get(Batch, Batches)), batches = maps:remove(Batch, Batches)};
on({event, {ended, Pids}}, #checks{held = Held} = C) ->
    release([Key || {Key, Value} <- maps:to_list(Held), lists:member(owner(Key, Value), Pids)], C#checks{before_deaths = Held});
on({step, Now, _}, C) -> C#checks{before_deaths = #{}, now = Now};
on({event, {connected, _, _}}, C) -> C#checks{link = replaying};
on({event, live}, C) -> C#checks{link = up};
on({event, disconnected}, C) -> C#checks{link = down, unshipped = 0, batches = #{}};
on(store_crashed, C) -> crashed(C);
on({news, News}, #checks{seen = Seen} = C) -> C#checks{seen = follow(News, Seen)};
on({lost, Scope, Name, Pid, _}, #checks{taken = Taken, protected = Protected} = C) ->
    Key = {Scope, {name, Name}},
    C#checks{taken = Taken#{{Key, Pid} => []}, protected = maps:remove(Key, Protected#{{lost, Key} => C#checks.clock})};
on({unprotected, Scope}, #checks{protected = Protected} = C) ->
    C#checks{protected = maps:filter(fun({S, _}, _) -> S =/= Scope end, Protected#{{lost, Scope} => C#checks.clock})};
on({granted_to_rival, Scope, Key}, #checks{protected = Protected} = C) ->
    require(not is_map_key({Scope, Key}, Protected), one_winner, {Scope, Key}),
    C;
on({companion_refuses, Operation, Why}, #checks{taken = Taken} = C) ->
    require(Why =:= no_scope, limits_before_ok, {Operation, Why}),
    Keys = case Operation of
               {put, Scope, Kind, Name, Pid, _, _} -> [{key(Scope, Kind, Name, Pid), Pid}];
               {join, Scope, Group, Pids} -> [{{Scope, {pg, Group, Pid}}, Pid} || Pid <- Pids]
           end,
    C#checks{taken = maps:merge(Taken, maps:from_keys(Keys, []))};
on({global_name, Name, Pid, Cause}, C) -> global_name(Name, Pid, Cause, C);
on(_Other, C) -> C.

%% ---- Promises ---------------------------------------------------------------------------------------------------------

answered({Register, Name, Pid, Id}, yes, Since, #checks{cluster = Cluster, promised = Promised} = C)
  when Register =:= register_name; Register =:= re_register_name ->
    case Cluster of
        #{Name := {Pid, Cause, _, Removed}} when Cause =:= {request, Id}; Removed < Since ->
            require(remora_mirror:peek(Name) =:= {ok, Pid}, read_your_writes, Name),
            C#checks{promised = Promised#{Name => Pid}};
        #{} -> C
    end;
answered({unregister_name, Name, any}, ok, Since, #checks{cluster = Cluster, arrivals = Arrivals} = C) ->
    {Holder, _, Added, _} = maps:get(Name, Cluster, {undefined, none, 0, 0}),
    #arrival{concurrent = Writes} = lists:keyfind(Since, #arrival.clock, maps:values(Arrivals)),
    Concurrent = [{ok, Pid} || {_, _, Pid, _} = Write <- Writes, registers(Write) =:= [Name]],
    require(Added > Since orelse lists:member(remora_mirror:peek(Name), [none | Concurrent]), read_your_writes, Name),
    case {Holder, Concurrent} of
        {undefined, []} -> revoke(Name, C);
        _ -> C
    end;
answered(Write, Answer, Since, #checks{held = Before} = C) when Answer =:= ok; Answer =:= running ->
    one_local_winner(Write, Before),
    Held = written(Write, Before),
    Changed = changed(Before, Held),
    same(maps:with(Changed, Held), maps:with(Changed, own_rows()), read_your_writes),
    within_limits(Held, C),
    protect(Write, Since, count_unshipped(Write, Changed, release([K || K <- Changed, not is_map_key(K, Held)], C#checks{held = Held})));
%% A consent-free write may fail only for a reason that the tables show.
answered(Write, Answer, _Since, #checks{held = Held, link = Link} = C) ->
    case {Write, Answer} of
        {{drop, _, _, _, _}, _} -> same(Held, written(Write, Held), consent_free);
        {{leave, _, _, _}, _} -> same(Held, written(Write, Held), consent_free);
        {{put, Scope, _, _, _, _, eventual}, {error, {no_scope, _}}} -> require(not is_map_key({scope, Scope}, Held), consent_free, Write);
        {{join, Scope, _, _}, {error, {no_scope, _}}} -> require(not is_map_key({pg_scope, Scope}, Held), consent_free, Write);
        {{put, Scope, name, Name, _, _, eventual}, {taken, Pid}} ->
            require(element(2, remora_scopes:find(Scope, Name)) =:= Pid, read_your_writes, Write);
        {{put, Scope, _, _, _, _, eventual}, {error, full}} when Link =:= down ->
            require(usage({scope, Scope}, Held) >= limit(entries, C), consent_free, Write);
        {{join, Scope, _, Pids}, {error, system_limit}} ->
            require(usage({pg_scope, Scope}, Held) + length(Pids) > limit(memberships, C), consent_free, Write);
        _ -> ok
    end,
    case {Write, Answer} of
        {{stop, _}, {error, Absent}} when Absent =/= busy -> release(changed(Held, written(Write, Held)), C);
        _ -> C
    end.

%% The name was registered again while the drop waited. New metadata or a renewed token is no new registration.
is_outdated(Id, Write, #checks{arrivals = Arrivals}) -> entry_of(Write) =/= (map_get(Id, Arrivals))#arrival.entry.

entry_of({drop, Scope, name, Name, _}) ->
    case remora_scopes:entry(Scope, name, Name, any) of
        {own, Pid, _, Stamp} -> {Pid, min(Stamp, 1 bsl 63)};
        _ -> none
    end;
entry_of(_) -> none.

%% A write that has waited must not reach the entry of a later holder.
changes_what_it_meant(Id, {drop, Scope, name, Name, _} = Drop, {ok, ok}, #checks{held = Held, arrivals = Arrivals}) ->
    Holder = fun(When) -> owner(none, maps:get({Scope, {name, Name}}, When, none)) end,
    require(Holder(Held) =:= Holder((map_get(Id, Arrivals))#arrival.held), only_what_was_meant, Drop);
changes_what_it_meant(_, {put, Scope, name, Name, Pid, _, {renew, _}} = Renewal, {ok, ok}, #checks{held = Held}) ->
    require(owner(none, maps:get({Scope, {name, Name}}, Held, none)) =:= Pid, never_comes_back, Renewal);
changes_what_it_meant(_, _, _, _) -> ok.

written({put, Scope, name, Name, _, _, {renew, _}}, Held) when is_map_key({Scope, {name, Name}}, Held) -> Held;
written({put, Scope, Kind, Name, Pid, Metadata, _}, Held) -> Held#{key(Scope, Kind, Name, Pid) => {Pid, Metadata}};
written({drop, Scope, Kind, Name, Pid}, Held) -> maps:remove(key(Scope, Kind, Name, Pid), Held);
written({join, Scope, Group, Pids}, Held) -> count(Scope, Group, Pids, 1, Held);
written({leave, Scope, Group, Pids}, Held) -> count(Scope, Group, Pids, -1, Held);
written({start, Id, _}, Held) -> Held#{Id => wanted};
written({stop, Id}, Held) -> maps:filter(fun(Key, _) -> Key =/= Id andalso parent(Key) =/= Id end, Held);
written(_Other, Held) -> Held.

count(Scope, Group, Pids, By, Counts) ->
    lists:foldl(fun(Pid, Acc) ->
                        Key = {Scope, {pg, Group, Pid}},
                        case maps:get(Key, Acc, 0) + By of
                            Count when Count > 0 -> Acc#{Key => Count};
                            _ -> maps:remove(Key, Acc)
                        end
                end, Counts, Pids).

key(Scope, name, Name, _Pid) -> {Scope, {name, Name}};
key(Scope, member, Group, Pid) -> {Scope, {member, Group, Pid}}.

parent({Scope, {pg, _, _}}) -> {pg_scope, Scope};
parent({Scope, Entry}) when is_tuple(Entry) -> {scope, Scope};
parent({campaign, _, _}) -> {service, election};
parent(_) -> none.

owner({_, {pg, _, Pid}}, _) -> Pid;
owner({campaign, _, Pid}, _) -> Pid;
owner(_, {Pid, _}) -> Pid;
owner(_, _) -> none.

changed(A, B) -> [Key || Key <- maps:keys(maps:merge(A, B)), maps:find(Key, A) =/= maps:find(Key, B)].

release(Keys, #checks{held = Held, protected = Protected} = C) ->
    C#checks{held = maps:without(Keys, Held), protected = maps:without(Keys, Protected)}.

one_local_winner({put, Scope, name, Name, Pid, _, How} = Put, Held) ->
    case Held of
        #{{Scope, {name, Name}} := {Holder, _}} -> require(Holder =:= Pid orelse How =:= {from, Holder}, one_winner, Put);
        #{} -> ok
    end;
one_local_winner(_, _) -> ok.

%% An answer that was overtaken by a conflict, or by the end of the scope, promises nothing about the cluster.
protect({put, Scope, name, Name, _, Id, How}, Since, #checks{protected = Protected, trace = Trace} = C) when How =/= eventual ->
    Key = {Scope, {name, Name}},
    WasAsked = lists:any(fun({event, {answer, Seq, ok}}) -> is_integer(Seq); (_) -> false end, last_event(Trace)),
    case WasAsked andalso max(maps:get({lost, Key}, Protected, 0), maps:get({lost, Scope}, Protected, 0)) < Since of
        true -> C#checks{protected = Protected#{Key => Id}};
        false -> C
    end;
protect(_, _, C) -> C.

last_event([{event, _} = Event | _]) -> [Event];
last_event([_ | Earlier]) -> last_event(Earlier).

%% This is a lower bound of the backlog, because it counts only the writes that were decided in the VM.
count_unshipped(Write, [_ | _], #checks{link = up, unshipped = Unshipped, trace = Trace} = C) ->
    case last_event(Trace) of
        [{event, {Kind, _}}] when Kind =:= write; Kind =:= resume ->
            require(Unshipped < limit(backlog, C), bounded_backlog, Write),
            C#checks{unshipped = Unshipped + 1};
        _ -> C
    end;
count_unshipped(_, _, C) -> C.

within_limits(Held, C) ->
    [require(usage(Id, Held) =< limit(Limit, C), limits_before_ok, Id)
     || {Kind, _} = Id <- lists:usort([parent(Key) || Key <- maps:keys(Held)]), {Of, Limit} <- [{scope, entries}, {pg_scope, memberships}],
        Of =:= Kind].

usage(Id, Held) -> lists:sum([case is_integer(V) of true -> V; false -> 1 end || {Key, V} <- maps:to_list(Held), parent(Key) =:= Id]).

limit(Name, #checks{options = #{limits := Limits}}) -> map_get(Name, Limits).

%% Without a start that was acknowledged, nothing makes the next companion start the scope or the election.
refused({global, _}, _Why, C) -> C;
refused({campaign, _, _} = Id, _Why, #checks{held = Held} = C) ->
    require(not is_map_key({service, election}, Held), never_undone, Id),
    release([Id], C);
refused({removal, Scope, Kind, Name, Pid, _} = Drop, Why, #checks{held = Held} = C) ->
    require(Why =/= no_scope orelse not is_map_key({scope, Scope}, Held), never_undone, Drop),
    release([key(Scope, Kind, Name, Pid)], C);
refused({leave, Scope, _, _} = Leave, Why, #checks{held = Held} = C) ->
    require(Why =/= no_scope orelse not is_map_key({pg_scope, Scope}, Held), never_undone, Leave),
    C#checks{held = written(Leave, Held)}.

%% A crash may leave a change whose answer, signal or report was still to come.
crashed(#checks{held = Held, pending = Pending, unknown = Unknown, taken = Taken, dead = Dead} = C) ->
    Rows = own_rows(),
    Writes = maps:map(fun(_, {Write, _}) -> Write end, Pending),
    IsExplained = fun(Key) ->
        Owner = owner(Key, maps:get(Key, Held, none)),
        IsLess = not is_map_key(Key, Rows) orelse (is_integer(map_get(Key, Rows)) andalso map_get(Key, Rows) < maps:get(Key, Held, 0)),
        lists:any(fun(Write) -> maps:find(Key, written(Write, Held)) =:= maps:find(Key, Rows) end, maps:values(Writes))
            orelse (is_map_key(Key, Rows) andalso maps:find(Key, C#checks.before_deaths) =:= maps:find(Key, Rows))
            orelse (IsLess andalso (lists:member(Owner, Dead) orelse is_map_key({Key, Owner}, Taken)
                                    orelse (element(1, Key) =:= campaign andalso not is_map_key({service, election}, Held))))
    end,
    Changed = changed(Held, Rows),
    [require(IsExplained(Key), never_undone, {after_crash, Key}) || Key <- Changed],
    (release(Changed, C))#checks{held = Rows, pending = #{}, unknown = maps:merge(Unknown, Writes), link = down, unshipped = 0,
                                 batches = #{}}.

%% ---- Global names -----------------------------------------------------------------------------------------------------

global_name(Name, Pid, Cause, #checks{cluster = Cluster, promised = Promised, clock = Clock} = C) ->
    {Before, BeforeCause, Added, Removed} = maps:get(Name, Cluster, {undefined, none, 0, 0}),
    require(Before =:= undefined orelse Before =:= Pid orelse may_displace(Name, Cause, BeforeCause, Added, C),
            only_what_was_meant, {Name, Before, Cause}),
    Noted = C#checks{registered_at = (C#checks.registered_at)#{Name => C#checks.now},
                     cluster = Cluster#{Name => {Pid, Cause, case Pid of undefined -> Added; _ -> Clock end,
                                                 case Before of undefined -> Removed; _ -> Clock end}},
                     promised = maps:filter(fun(N, P) -> N =/= Name orelse P =:= Pid orelse Cause =:= forgotten end, Promised)},
    case Cause of
        {request, Id} ->
            require([] =:= [Id || {{_, _, _, Of}, read} <- maps:to_list(C#checks.abandoned), Of =:= Id,
                                  is_map_key(Id, C#checks.pending)], never_after_timeout, Name),
            IsReplay = not is_map_key(Id, C#checks.pending) andalso not is_map_key(Id, C#checks.unknown),
            require(not (IsReplay andalso is_map_key(Name, C#checks.revoked)), never_comes_back, Name),
            Noted#checks{applied = (C#checks.applied)#{Id => []}};
        rival -> revoke(Name, Noted);
        _ -> Noted
    end.

%% An unregister may remove a registration that is older than itself. A re_register may also replace a later one, but
%% only once, and not one that was made after its caller gave up. This VM's unacknowledged ones have no protection.
may_displace(_Name, _By, {request, Id}, _Added, #checks{pending = Pending, unknown = Unknown})
  when is_map_key(Id, Pending); is_map_key(Id, Unknown) -> true;
may_displace(Name, caller, Cause, Added, #checks{arrivals = Arrivals} = C) ->
    IsOlder = fun(Id) -> Added < (map_get(Id, Arrivals))#arrival.clock orelse is_earlier_request(Cause, Id) end,
    lists:any(IsOlder, [Id || {Id, {unregister_name, N, any}} <- maps:to_list(open_writes(C)), N =:= Name]);
may_displace(Name, {request, Id}, Cause, _Added, #checks{arrivals = Arrivals, registered_at = At, applied = Applied}) ->
    is_earlier_request(Cause, Id)
        orelse not is_map_key(Id, Applied) andalso map_get(Name, At) =< (map_get(Id, Arrivals))#arrival.deadline;
may_displace(_Name, _RivalOrDeath, _, _, _) -> true.

awaited(Now, #checks{pending = Pending, arrivals = Arrivals}) ->
    [Write || {Id, {Write, _}} <- maps:to_list(Pending), (map_get(Id, Arrivals))#arrival.deadline >= Now].

%% A VM that takes no part in `global' cannot know of a registration whose answer it has lost, until the stream shows it.
unseen(#checks{options = #{shared_global := true}}) -> [];
unseen(C) -> [Write || {_, Name, Pid, _} = Write <- maps:values(open_writes(C)), remora_mirror:peek(Name) =/= {ok, Pid}].

%% A global registration may go on if it has taken effect, or if another caller waits for the same.
must_be_withdrawn({put, _, _, _, _, _, How}, _) -> How =:= arbitrated;
must_be_withdrawn({_, Name, Pid, _} = Write, #checks{cluster = Cluster, now = Now} = C) ->
    registers(Write) =:= [Name] andalso element(1, maps:get(Name, Cluster, {undefined})) =/= Pid
        andalso [] =:= [Same || {_, N, P, _} = Same <- awaited(Now, C), {N, P} =:= {Name, Pid}];
must_be_withdrawn(_, _) -> false.

open_writes(#checks{pending = Pending, unknown = Unknown}) ->
    maps:merge(Unknown, maps:map(fun(_, {Write, _}) -> Write end, Pending)).

is_earlier_request({request, Earlier}, Id) -> Earlier < Id;
is_earlier_request(_, _) -> false.

revoke(Name, #checks{pending = Pending, revoked = Revoked} = C) ->
    case lists:any(fun({Write, _}) -> registers(Write) =:= [Name] end, maps:values(Pending)) of
        true -> C;
        false -> C#checks{revoked = Revoked#{Name => []}}
    end.

registers({Register, Name, _, _}) when Register =:= register_name; Register =:= re_register_name -> [Name];
registers(_) -> [].

%% ---- Subscribers ------------------------------------------------------------------------------------------------------

follow({native, Scope, _, {registered, Name, Pid, Metadata}}, Seen) -> Seen#{{Scope, {name, Name}} => {Pid, Metadata}};
follow({native, Scope, _, {joined, Group, Pid, Metadata}}, Seen) -> Seen#{{Scope, {member, Group, Pid}} => {Pid, Metadata}};
follow({native, Scope, _, {unregistered, Name, Pid, _}}, Seen) -> gone({Scope, {name, Name}}, Pid, Seen);
follow({native, Scope, _, {left, Group, Pid, _}}, Seen) -> gone({Scope, {member, Group, Pid}}, Pid, Seen);
follow({join, Scope, Group, Pids}, Seen) -> count(Scope, Group, Pids, 1, Seen);
follow({leave, Scope, Group, Pids} = Leave, Seen) ->
    Left = count(Scope, Group, Pids, -1, Seen),
    require(count(Scope, Group, Pids, 1, Left) =:= Seen, events, Leave),
    Left;
follow({registered, Name, Pid}, Seen) -> Seen#{{global, Name} => Pid};
follow({unregistered, Name}, Seen) ->
    require(is_map_key({global, Name}, Seen), events, {unregistered, Name}),
    maps:remove({global, Name}, Seen);
follow(_Other, Seen) -> Seen.

gone(Key, Pid, Seen) ->
    require(owner(Key, maps:get(Key, Seen, none)) =:= Pid, events, {Key, Pid}),
    maps:remove(Key, Seen).

%% ---- The tables -------------------------------------------------------------------------------------------------------

own_rows() ->
    lists:foldl(fun({entry, Scope, Kind, Name, Pid, Metadata, _}, Rows) ->
                        Rows#{key(Scope, Kind, Name, Pid) => {Pid, Metadata}};
                   ({join, Scope, Group, Pids}, Rows) -> count(Scope, Group, Pids, 1, Rows);
                   ({set, {global, _}, _}, Rows) -> Rows;
                   ({set, Id, _}, Rows) -> Rows#{Id => wanted}
                end, #{}, remora_rows:stored()).

entries() ->
    [{Scope, {name, Name}, Pid, Metadata, Stamp}
     || {Scope, Table} <- ets:tab2list(remora_scope_names), {Name, Pid, Metadata, Stamp, _} <- ets:tab2list(Table)]
        ++ [{Scope, {member, Group, Pid}, Pid, Metadata, Stamp}
            || {{Scope, _, Group, Pid}, Metadata, Stamp, _} <- ets:tab2list(remora_scope_members)].

groups() ->
    [{Scope, Group, Pid} || Scope <- remora_scope_tables:scopes(remora_groups), Group <- remora_pg_rows:groups(Scope),
                            Pid <- remora_pg_rows:members(Scope, Group)].

%% This holds between any two messages to the store.
check_tables() ->
    #checks{held = Held, seen = Seen, pending = Pending, link = Link} = get(?MODULE),
    same(Held, own_rows(), tables_match_answers),
    Rows = [{{Scope, Key}, {Pid, Metadata}} || {Scope, Key, Pid, Metadata, _} <- entries()]
        ++ [{{global, Name}, Pid} || {Name, Pid} <- ets:tab2list(remora_names)],
    same(lists:foldl(fun({S, G, Pid}, Acc) -> count(S, G, [Pid], 1, Acc) end, maps:from_list(Rows), groups()), Seen, events),
    [require(not is_consent_free(Write), consent_free, {waits, Write}) || Link =:= down, {Write, _} <- maps:values(Pending)],
    ok.

is_consent_free({put, _, _, _, _, _, {How, _}}) -> How =:= from;
is_consent_free({put, _, _, _, _, _, How}) -> How =/= arbitrated;
is_consent_free(Write) -> Write =:= flush orelse (is_tuple(Write) andalso lists:member(element(1, Write), [drop, join, leave])).

%% This holds when no message, timer or chore is left.
check_rest(#{entries := Entries, groups := Groups, names := Names, started := Started}, Log, HasBacklog) ->
    #checks{held = Held, pending = Pending, unknown = Unknown, promised = Promised, dead = Dead} = get(?MODULE),
    same(#{}, Pending, one_answer),
    same([], [Key || {Key, Value} <- maps:to_list(Held), lists:member(owner(Key, Value), Dead)], agreement),
    same(Entries, entries(), agreement),
    same(Groups, groups(), agreement),
    same(Names, ets:tab2list(remora_names), agreement),
    same([Id || {Kind, _} = Id <- Started, Kind =/= service],
         [{scope, S} || S <- remora_scopes:started()] ++ [{pg_scope, S} || {S} <- ets:tab2list(remora_scopes)], agreement),
    %% A replay does not take back a start, a campaign or a global name whose request had an unknown outcome.
    Wanted = [Id || {Id, wanted} <- maps:to_list(Held)],
    same(Wanted, Started -- (lists:usort([Id || {start, Id, _} <- maps:values(Unknown)]) -- Wanted), agreement),
    WantedNames = remora_rows:global_names(),
    same([], WantedNames -- Names, agreement),
    same([], [Promise || {_, Pid} = Promise <- maps:to_list(Promised), not lists:member(Pid, Dead)] -- WantedNames, never_undone),
    same([], ets:match_object(remora_native, {{hidden, '_', '_'}, '_', '_', '_', '_'}), nothing_left),
    require(not HasBacklog, nothing_left, backlog),
    check_state(Log, Held, Dead).

%% The state is opaque, so this relies only on its queues being lists or maps, and on the entries being one of its
%% fields.
check_state(Log, Held, Dead) ->
    Fields = tuple_to_list(Log),
    same([], [Field || Field <- Fields, is_list(Field) orelse is_map(Field), Field =/= [], Field =/= #{}], nothing_left),
    Holdings = lists:keyfind(entries, 1, Fields),
    same([], [Pid || Pid <- pids(Holdings), lists:member(Pid, Dead)], nothing_left),
    same(remora_rows:desired(), remora_local_entries:desired(Holdings), nothing_left),
    same([{Scope, Kind, Name, Pid} || {put, Scope, Kind, Name, Pid, _, _} <- remora_scopes:own()],
         remora_local_entries:entry_ids(Holdings), nothing_left),
    same(maps:filter(fun(_, Value) -> is_integer(Value) end, Held),
         lists:foldl(fun written/2, #{}, remora_local_entries:memberships(Holdings)), nothing_left).

pids(Pid) when is_pid(Pid) -> [Pid];
pids(Tuple) when is_tuple(Tuple) -> pids(tuple_to_list(Tuple));
pids(Map) when is_map(Map) -> pids(maps:to_list(Map));
pids(List) when is_list(List) -> lists:flatmap(fun pids/1, List);
pids(_) -> [].
