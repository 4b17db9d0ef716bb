%% A model of the companion for local_log_SUITE, with one rival node behind it. It follows cnode/door/entries.cpp,
%% cnode/scope/{writing,judging}.cpp and cnode/hosts/groups.cpp. What the program does in its own time is a chore here, so
%% that the seed decides when it happens. The model reports what the VM cannot see to local_log_checks.
-module(local_log_companion).

-export([new/1, request/4, event/3, chores/2, take_output/1, names/1, otp_names/1, view/1]).

-define(FENCED, 16#8000000000000000).

%% A claim of this VM has the call that waits for it; one of the rival has `true'.
-record(entry, {pid, metadata, stamp, claim = false, mark = 0}).
%% The entries are keyed by {own | rival, Key}, where Key is {name, Name} or {member, Group, Pid}.
-record(scope, {name, conflict, restored, entries = #{}, mark = 0, vm_tells = false, waits = false, sweeps = false}).
-record(pg, {members = [], stale = []}).
-record(companion, {
    options, now = 0,
    %% The cluster, which outlives the companion.
    remote = #{}, remote_pg = [], names = #{}, stamps = #{},
    scopes = #{}, pg = #{}, keeper = none, campaigns = stopped, name_requests = [], stamp = 0,
    logged = none, link = none, ref = none, version = 0, changes = [], answers = [], output = []
}).

%% With `shared_global', this VM and the rival take part in `global', so names outlive the companion.
new(#{entries := _, memberships := _, shared_global := _, fault := _} = Options) -> #companion{options = Options}.

take_output(#companion{output = Output} = C) -> {lists:reverse(Output), C#companion{output = []}}.

is_busy(#companion{name_requests = Requests}) -> Requests =/= [].

names(#companion{names = Names}) -> Names.

%% The registrations in the VM's own `global'.
otp_names(#companion{options = #{shared_global := false}}) -> #{};
otp_names(#companion{names = Names, stamps = Stamps}) ->
    maps:map(fun(Name, Pid) -> {Pid, map_get(Name, Stamps)} end, Names).

%% What the companion has, in the terms of local_log_checks.
view(#companion{scopes = Scopes, pg = Pg, remote_pg = Remote, names = Names, campaigns = Campaigns}) ->
    #{entries => [{Name, Key, Pid, Metadata, Stamp} || {Name, #scope{entries = Entries}} <- maps:to_list(Scopes),
                     {{_, Key}, #entry{pid = Pid, metadata = Metadata, stamp = Stamp}} <- maps:to_list(Entries)],
      groups => [{Scope, Group, Pid} || {Scope, #pg{members = Members}} <- maps:to_list(Pg),
                                        {Group, Pid} <- Members ++ [{G, P} || {S, G, P} <- Remote, S =:= Scope]],
      names => maps:to_list(Names),
      started => [{scope, S} || {S, #scope{restored = true}} <- maps:to_list(Scopes)] ++ [{pg_scope, S} || S <- maps:keys(Pg)]
          ++ [Id || Campaigns =/= stopped, Id <- [{service, election} | Campaigns]]}.

%% ---- Requests ---------------------------------------------------------------------------------------------------------

request(Link, mirror, _Now, C) ->
    Ref = make_ref(),
    #companion{output = Output} = Flushed = flush(C),
    Flushed#companion{link = Link, ref = Ref, version = 0,
                      output = [{Link, {remora_mirror, Ref, 0, 0, snapshot(C)}}, {Link, {stream, Ref}} | Output]};
request(Link, {calls, Calls}, Now, C) ->
    lists:foldl(fun({Id, Call}, Acc) -> call(Call, {Link, Id}, Acc) end, C#companion{now = Now}, Calls).

snapshot(#companion{scopes = Scopes, pg = Pg, remote_pg = Remote, names = Names}) ->
    [{scope, S} || S <- maps:keys(Pg)] ++ [{join, S, Group, [Pid]} || {S, Group, Pid} <- Remote, is_map_key(S, Pg)]
        ++ [{name, Name, Pid} || {Name, Pid} <- maps:to_list(Names)] ++ [{native, S} || S <- maps:keys(Scopes)]
        ++ [entered(S, Key, Entry) || {S, #scope{entries = Entries} = Scope} <- maps:to_list(Scopes),
                                      {{Owner, Key}, Entry} <- maps:to_list(Entries), holder(Key, Scope) =:= Owner]
        ++ [synced].

call({entries, Operations}, To, C) ->
    {Refusals, Applied} = lists:mapfoldl(fun apply_logged/2, C, Operations),
    answer(To, lists:append(Refusals), Applied);
call({put_name, S, Name, Pid, Metadata, How}, To, #companion{scopes = Scopes} = C) when is_map_key(S, Scopes) ->
    Swept = case {scope(S, C), is_stale(S, {name, Name}, C)} of
                {#scope{sweeps = true}, true} -> remove(S, own, {name, Name}, ended, C);
                _ -> C
            end,
    judge(S, {name, Name}, put_name(scope(S, Swept), {name, Name}, #entry{pid = Pid, metadata = Metadata}, How, To, Swept));
call({put_name, S, _, _, _, _}, To, C) -> answer(To, {error, {no_scope, S}}, C);
call({scopes, {start, S, _}}, To, #companion{scopes = Scopes} = C) when is_map_key(S, Scopes) -> answer(To, running, C);
call({scopes, {start, S, #{conflict := Conflict} = Options}}, To, C) ->
    Scope = #scope{name = S, conflict = Conflict, restored = not is_map_key(restoring, Options)},
    answer(To, ok, tell({native, S}, set_scope(Scope, C)));
call({scopes, {stop, S}}, To, #companion{scopes = Scopes} = C) when is_map_key(S, Scopes) -> answer(To, ok, end_scope(S, C));
call({start_scope, S}, To, #companion{pg = Pg} = C) when is_map_key(S, Pg) -> answer(To, ok, C);
call({start_scope, S}, To, C) -> answer(To, ok, start_pg(S, C));
call({stop_scope, S}, To, #companion{pg = Pg} = C) when is_map_key(S, Pg) ->
    answer(To, ok, tell({unscope, S}, C#companion{pg = maps:remove(S, Pg)}));
call({stop_scope, S}, To, C) -> answer(To, {error, {no_scope, S}}, C);
call({scopes, {stop, S}}, To, C) -> answer(To, {error, {no_scope, S}}, C);
call({start_service, election, _}, To, #companion{campaigns = stopped} = C) -> answer(To, ok, C#companion{campaigns = []});
call({start_service, election, _}, To, C) -> answer(To, running, C);
call({election, _}, To, #companion{campaigns = stopped} = C) -> answer(To, {error, not_started}, C);
call({election, stop}, To, C) -> answer(To, ok, C#companion{campaigns = stopped});
call({election, {campaign, _, _} = Id}, To, #companion{campaigns = Campaigns} = C) ->
    answer(To, ok, C#companion{campaigns = ordsets:add_element(Id, Campaigns)});
call({election, {resign, Name, Pid}}, To, #companion{campaigns = Campaigns} = C) ->
    case Campaigns -- [{campaign, Name, Pid}] of
        Campaigns -> answer(To, {error, not_campaigning}, C);
        Others -> answer(To, ok, C#companion{campaigns = Others})
    end;
call({whereis_name, Name}, To, #companion{names = Names} = C) -> answer(To, maps:get(Name, Names, undefined), C);
call({withdraw_name, _, _}, To, #companion{options = #{fault := ignored_withdrawal}} = C) -> answer(To, ok, C);
call({withdraw_name, Name, Pid}, To, #companion{name_requests = Requests} = C) ->
    Mark = fun({Request, From}) when element(2, Request) =:= Name, element(3, Request) =:= Pid -> {withdrawn, From};
              (Other) -> Other
           end,
    answer(To, ok, C#companion{name_requests = lists:map(Mark, Requests)});
call(OfGlobalName, To, #companion{name_requests = Requests} = C) -> C#companion{name_requests = Requests ++ [{OfGlobalName, To}]}.

answer(To, Answer, #companion{answers = Answers} = C) -> C#companion{answers = [{To, Answer} | Answers]}.

tell(_Change, #companion{ref = none} = C) -> C;
tell(Change, #companion{changes = Changes} = C) -> C#companion{changes = [Change | Changes]}.

%% The owner's stream omits the echo of a logged operation.
tell_of(Pid, _Change, #companion{logged = Pid} = C) -> C;
tell_of(_Pid, Change, C) -> tell(Change, C).

%% All changes precede all answers, even the answers that were given before them.
flush(C) ->
    #companion{answers = Answers, output = Output} = Told = flush_stream(C),
    Messages = [{Link, {answers, [{Id, Answer} || {{L, Id}, Answer} <- lists:reverse(Answers), L =:= Link]}}
                || Link <- lists:usort([L || {{L, _}, _} <- Answers])],
    Told#companion{answers = [], output = lists:reverse(Messages, Output)}.

flush_stream(#companion{changes = []} = C) -> C;
flush_stream(#companion{link = Link, ref = Ref, version = Version, changes = Changes, output = Output} = C) ->
    C#companion{changes = [], version = Version + 1,
                output = [{Link, {remora_mirror, Ref, Version, Version + 1, lists:reverse(Changes)}} | Output]}.

%% ---- The log ----------------------------------------------------------------------------------------------------------

apply_logged(Operation, C) ->
    case operation(Operation, C) of
        {refused, Why} ->
            local_log_checks:note({companion_refuses, Operation, Why}),
            {[{Operation, Why}], C};
        Applied -> {[], Applied#companion{logged = none}}
    end.

operation({drop, _, member, _, _, _}, #companion{options = #{fault := ignored_drop}} = C) -> C;
operation({put, _, name, _, _, _, _}, #companion{options = #{fault := forgetful_replay}, keeper = {replaying, _}} = C) -> C;
operation({put, S, Kind, Name, Pid, Metadata, Stamp}, #companion{scopes = Scopes} = C) when is_map_key(S, Scopes) ->
    Key = key(Kind, Name, Pid),
    #scope{entries = Entries} = Scope = scope(S, C),
    Logged = C#companion{logged = case holder(Key, Scope) of
                                      Holder when Holder =:= none; Kind =:= member -> Pid;
                                      _ -> none
                                  end,
                         stamp = lists:max([C#companion.stamp | [Stamp || Stamp < ?FENCED]])},
    Room = map_get(entries, C#companion.options) * case stale(S, C) of [] -> 1; _ -> 2 end,
    case not is_map_key({own, Key}, Entries) andalso length(keys(own, Scope)) >= Room of
        true -> {refused, full};
        false ->
            Entry = #entry{pid = Pid, metadata = Metadata, stamp = Stamp},
            judge(S, Key, enter(S, own, Key, Entry, give_up(S, Key, {taken, Pid}, Logged)))
    end;
operation({put, _, _, _, _, _, _}, _) -> {refused, no_scope};
operation({drop, S, Kind, Name, Pid, Why}, C) ->
    Key = key(Kind, Name, Pid),
    case entry(S, own, Key, C) of
        #entry{pid = Pid, claim = false} -> remove(S, own, Key, Why, C#companion{logged = Pid});
        #entry{pid = Pid} -> give_up(S, Key, {error, withdrawn}, C#companion{logged = Pid});
        _ -> C
    end;
operation({join, S, Group, Pids}, #companion{pg = Pg, keeper = Keeper} = C) when is_map_key(S, Pg), Keeper =/= none ->
    #{S := #pg{members = Before, stale = Marked}} = Pg,
    {Members, Stale} = case length(Before) + length(Pids) > map_get(memberships, C#companion.options) of
                           true -> {Before -- Marked, []};
                           false -> {Before, Marked}
                       end,
    Joins = [{Group, Pid} || Pid <- Pids],
    Joined = (Joins -- Stale) ++ Members,
    case length(Joined) =< map_get(memberships, C#companion.options) of
        true -> C#companion{pg = Pg#{S := #pg{members = Joined, stale = Stale -- Joins}}};
        false -> {refused, system_limit}
    end;
operation({join, _, _, _}, _) -> {refused, no_scope};
operation({leave, S, Group, Pids}, #companion{pg = Pg} = C) ->
    case Pg of
        #{S := #pg{members = Members} = Scope} -> C#companion{pg = Pg#{S := Scope#pg{members = Members -- [{Group, P} || P <- Pids]}}};
        #{} -> C
    end;
operation({replay, Keeper}, C) ->
    Marked = each_scope(fun(Scope) -> Scope#scope{waits = false} end, vm_gone(C)),
    each_pg(fun(Scope) -> Scope#pg{stale = Scope#pg.members} end, Marked#companion{keeper = {replaying, Keeper}});
operation(replayed, #companion{options = #{fault := Fault}, keeper = {_, Keeper}} = C) ->
    Restored = each_scope(fun(#scope{vm_tells = Tells, sweeps = Sweeps} = Scope) ->
                                  Scope#scope{restored = true, vm_tells = false, waits = false,
                                              sweeps = (Sweeps orelse Tells) andalso Fault =/= no_sweep}
                          end, C#companion{keeper = {replayed, Keeper}}),
    each_pg(fun(#pg{members = Members, stale = Stale}) -> #pg{members = Members -- Stale} end, Restored).

vm_gone(#companion{scopes = Scopes} = C) ->
    each_scope(fun(Scope) -> Scope#scope{mark = Scope#scope.mark + 1, sweeps = false, vm_tells = true, waits = true} end,
               lists:foldl(fun withdraw_claims/2, C, maps:keys(Scopes))).

withdraw_claims(S, C) -> lists:foldl(fun(Key, Acc) -> give_up(S, Key, {error, withdrawn}, Acc) end, C, keys(own, scope(S, C))).

end_scope(S, C) ->
    local_log_checks:note({unprotected, S}),
    #companion{scopes = Scopes} = Withdrawn = withdraw_claims(S, C),
    tell({no_native, S}, Withdrawn#companion{scopes = maps:remove(S, Scopes)}).

start_pg(S, #companion{pg = Pg, remote_pg = Remote} = C) ->
    lists:foldl(fun tell/2, C#companion{pg = Pg#{S => #pg{}}}, [{scope, S} | [{join, S, G, [P]} || {Of, G, P} <- Remote, Of =:= S]]).

each_scope(Fun, #companion{scopes = Scopes} = C) -> C#companion{scopes = maps:map(fun(_, Scope) -> Fun(Scope) end, Scopes)}.
each_pg(Fun, #companion{pg = Pg} = C) -> C#companion{pg = maps:map(fun(_, Scope) -> Fun(Scope) end, Pg)}.

%% ---- Entries ----------------------------------------------------------------------------------------------------------

put_name(#scope{restored = false}, _, _, _, To, C) -> answer(To, {error, busy}, C);
put_name(#scope{name = S} = Scope, Key, #entry{pid = Pid} = New, How, To, C) ->
    Stamp = max(C#companion.stamp + 1, C#companion.now),
    Holder = entry(S, holder(Key, Scope), Key, C),
    case {entry(S, own, Key, C), entry(S, rival, Key, C), How, is_full(Scope, C)} of
        {#entry{pid = Pid, claim = {_, _}}, _, _, _} -> answer(To, {error, busy}, C);
        {#entry{pid = Pid}, _, {fenced, Token}, _} -> answer(To, ok, enter(S, own, Key, New#entry{stamp = ?FENCED + Token}, C));
        {#entry{pid = Pid, stamp = Old}, _, _, _} -> answer(To, ok, enter(S, own, Key, New#entry{stamp = Old}, C));
        {#entry{pid = Other, claim = false}, _, {fenced, _}, _} -> answer(To, {taken, Other}, C);
        {_, #entry{pid = Other, claim = false, stamp = Theirs}, {fenced, Token}, _} when Theirs < ?FENCED; Theirs >= ?FENCED + Token ->
            answer(To, {taken, Other}, C);
        {_, _, {fenced, _}, true} -> answer(To, {error, full}, C);
        {_, _, {fenced, Token}, false} ->
            answer(To, ok, enter(S, own, Key, New#entry{stamp = ?FENCED + Token}, give_up(S, Key, {taken, Pid}, C)));
        {none, none, arbitrated, true} -> answer(To, {error, full}, C);
        {none, none, arbitrated, false} -> enter(S, own, Key, New#entry{stamp = Stamp, claim = To}, C#companion{stamp = Stamp});
        {Own, Rival, arbitrated, _} -> answer(To, {taken, hd([P || #entry{pid = P} <- [Holder, Own, Rival]])}, C)
    end.

enter(S, Owner, Key, New, C) ->
    #scope{entries = Entries, mark = Mark} = Scope = scope(S, C),
    Entered = Scope#scope{entries = Entries#{{Owner, Key} => New#entry{mark = Mark}}},
    Old = entry(S, Owner, Key, C),
    IsSame = Old =/= none andalso Old#entry{mark = 0} =:= New#entry{mark = 0},
    case {Old, holder(Key, Scope), holder(Key, Entered)} of
        {#entry{claim = false}, _, _} when New#entry.claim =/= false -> enter(S, Owner, Key, New, remove(S, Owner, Key, dropped, C));
        _ when IsSame -> set_scope(Entered, C);
        {_, Before, Now} when Now =/= none, Now =:= Owner orelse Now =/= Before -> show(S, Now, Key, set_scope(Entered, C));
        _ -> set_scope(Entered, C)
    end.

remove(S, Owner, Key, Why, C) ->
    #scope{entries = Entries} = Scope = scope(S, C),
    {#entry{pid = Pid}, Others} = maps:take({Owner, Key}, Entries),
    Removed = Scope#scope{entries = Others},
    case {holder(Key, Scope), holder(Key, Removed)} of
        {Owner, none} -> tell_of(Pid, {left, S, element(1, Key), element(2, Key), Pid, Why}, set_scope(Removed, C));
        {Owner, Next} -> show(S, Next, Key, set_scope(Removed, C));
        _ -> set_scope(Removed, C)
    end.

give_up(S, Key, Answer, C) ->
    case entry(S, own, Key, C) of
        #entry{claim = {_, _} = To} -> remove(S, own, Key, conflict, answer(To, Answer, C));
        _ -> C
    end.

show(S, Owner, Key, C) ->
    #entry{pid = Pid} = Entry = entry(S, Owner, Key, C),
    tell_of(Pid, entered(S, Key, Entry), C).

entered(S, Key, #entry{pid = Pid, metadata = Metadata, stamp = Stamp}) ->
    {entered, S, element(1, Key), element(2, Key), Pid, Metadata, Stamp}.

holder(Key, #scope{entries = Entries, conflict = Conflict}) ->
    case {maps:get({own, Key}, Entries, none), maps:get({rival, Key}, Entries, none)} of
        {#entry{claim = false, stamp = Ours}, #entry{claim = false, stamp = Theirs}} ->
            GreatestWins = Conflict =:= keep_last orelse max(Ours, Theirs) >= ?FENCED,
            case Ours =:= Theirs orelse (Ours > Theirs) =:= GreatestWins of
                true -> own;
                false -> rival
            end;
        {#entry{claim = false}, _} -> own;
        {_, #entry{claim = false}} -> rival;
        _ -> none
    end.

%% The rival's own reaction is the chore `rival_reacts'.
judge(S, Key, C) ->
    case {entry(S, own, Key, C), entry(S, rival, Key, C), holder(Key, scope(S, C))} of
        {#entry{claim = {_, _}, stamp = Ours}, #entry{pid = Rival, claim = Claim, stamp = Theirs}, _} when not Claim; Theirs < Ours ->
            give_up(S, Key, {taken, Rival}, C);
        {#entry{pid = Pid}, #entry{pid = Rival}, rival} ->
            Lost = {lost, S, element(2, Key), Pid, Rival},
            local_log_checks:note(Lost),
            remove(S, own, Key, conflict, tell(Lost, C));
        _ -> C
    end.

key(name, Name, _Pid) -> {name, Name};
key(member, Group, Pid) -> {member, Group, Pid}.

scope(S, #companion{scopes = Scopes}) -> map_get(S, Scopes).
set_scope(#scope{name = S} = Scope, #companion{scopes = Scopes} = C) -> C#companion{scopes = Scopes#{S => Scope}}.
keys(Owner, #scope{entries = Entries}) -> [Key || {O, Key} <- lists:sort(maps:keys(Entries)), O =:= Owner].
is_full(Scope, #companion{options = #{entries := Max}}) -> length(keys(own, Scope)) >= Max.
stale(S, C) -> [Key || Key <- keys(own, scope(S, C)), is_stale(S, Key, C)].

entry(S, Owner, Key, #companion{scopes = Scopes}) ->
    case Scopes of
        #{S := #scope{entries = #{{Owner, Key} := Entry}}} -> Entry;
        #{} -> none
    end.

is_stale(S, Key, C) ->
    case entry(S, own, Key, C) of
        #entry{mark = Mark} -> Mark =/= (scope(S, C))#scope.mark;
        none -> false
    end.

%% ---- Chores, faults and the rival -------------------------------------------------------------------------------------

chores(Dead, #companion{scopes = Scopes, names = Names, campaigns = Campaigns} = C) ->
    [flush || C#companion.changes =/= [] orelse C#companion.answers =/= []]
        ++ [{name_request, granted} || is_busy(C)]
        ++ [{down, Pid} || Pid <- Dead, lists:member(Pid, maps:values(Names))
                               orelse (Campaigns =/= stopped andalso lists:keymember(Pid, 3, Campaigns))]
        ++ lists:append([scope_chores(Scope, C) || {_, Scope} <- lists:sort(maps:to_list(Scopes))]).

scope_chores(#scope{name = S, entries = Entries, restored = Restored} = Scope, #companion{remote = Remote} = C) ->
    Theirs = lists:usort(keys(rival, Scope) ++ [Key || {Of, Key} <- maps:keys(Remote), Of =:= S]),
    {Known, Unknown} = lists:partition(fun(Key) -> is_replicated(S, Key, C) end, Theirs),
    [{sweep, S} || Scope#scope.sweeps] ++ [{replicate, S, Key} || Key <- Unknown]
        ++ [{rival_reacts, S, Key} || Restored, Key <- Known, holder(Key, Scope) =/= rival]
        ++ [{confirm, S, Key} || {{own, Key}, #entry{claim = {_, _}}} <- lists:sort(maps:to_list(Entries)),
                                 not lists:member(Key, Theirs)].

is_replicated(S, Key, #companion{remote = Remote} = C) ->
    case entry(S, rival, Key, C) of
        none -> not is_map_key({S, Key}, Remote);
        Entry -> maps:get({S, Key}, Remote, none) =:= Entry#entry{mark = 0}
    end.

event(Event, Now, C) -> on(Event, C#companion{now = Now}).

on(flush, C) -> flush(C);
on(flush_stream, C) -> flush_stream(C);
on({sweep, S}, C) ->
    case stale(S, C) of
        [] -> set_scope((scope(S, C))#scope{sweeps = false}, C);
        [Key | _] -> remove(S, own, Key, ended, C)
    end;
on({replicate, S, Key}, #companion{remote = Remote} = C) ->
    case Remote of
        #{{S, Key} := Entry} -> judge(S, Key, enter(S, rival, Key, Entry, C));
        #{} -> remove(S, rival, Key, dropped, C)
    end;
on({rival_reacts, S, Key}, #companion{remote = Remote} = C) ->
    case entry(S, own, Key, C) of
        none ->
            local_log_checks:note({granted_to_rival, S, Key}),
            C#companion{remote = Remote#{{S, Key} := (map_get({S, Key}, Remote))#entry{claim = false}}};
        _ -> C#companion{remote = maps:remove({S, Key}, Remote)}
    end;
on({confirm, S, Key}, C) ->
    #entry{claim = To} = Entry = entry(S, own, Key, C),
    answer(To, ok, enter(S, own, Key, Entry#entry{claim = false}, C));
on({name_request, _}, #companion{name_requests = []} = C) -> C;
on({name_request, Outcome}, #companion{name_requests = [{Request, To} | Later]} = Before) ->
    C = Before#companion{name_requests = Later},
    case Request of
        _ when Outcome =:= failed; Request =:= withdrawn -> answer(To, {error, busy}, C);
        {register_name, Name, Pid, Id} -> change_name(Name, [], Pid, {request, Id}, yes, To, C);
        {re_register_name, Name, Pid, Id, Holders} -> change_name(Name, Holders, Pid, {request, Id}, yes, To, C);
        {unregister_name, Name, Holders} -> change_name(Name, Holders, undefined, caller, ok, To, C)
    end;
on({down, Pid}, C) -> processes_down(fun(P) -> P =:= Pid end, died, C);
on({rival_puts, S, Kind, Name, Pid, How, Stamp}, #companion{remote = Remote} = C) ->
    Entry = case How of
                {fenced, Token} -> #entry{stamp = ?FENCED + Token};
                _ -> #entry{stamp = Stamp, claim = How =:= arbitrated andalso Kind =:= name}
            end,
    C#companion{remote = Remote#{{S, key(Kind, Name, Pid)} => Entry#entry{pid = Pid, metadata = Stamp}}};
on({rival_drops, S, Kind, Name, Pid}, #companion{remote = Remote} = C) ->
    C#companion{remote = maps:remove({S, key(Kind, Name, Pid)}, Remote)};
on({rival_joins_or_leaves, S, Group, Pid}, #companion{remote_pg = Remote, pg = Pg} = C) ->
    {Change, Now} = case Remote -- [{S, Group, Pid}] of
                        Remote -> {join, [{S, Group, Pid} | Remote]};
                        Fewer -> {leave, Fewer}
                    end,
    lists:foldl(fun tell/2, C#companion{remote_pg = Now}, [{Change, S, Group, [Pid]} || is_map_key(S, Pg)]);
on({rival_sets_name, Name, Pid}, #companion{options = #{shared_global := true}} = C) -> set_name(Name, Pid, rival, C);
on({rival_sets_name, _, _}, C) -> C;
on(ends_scopes, #companion{scopes = Scopes} = C) -> lists:foldl(fun end_scope/2, C, lists:sort(maps:keys(Scopes)));
on(pg_scopes_killed, #companion{pg = Pg} = C) ->
    lists:foldl(fun(S, Acc) -> start_pg(S, tell({unscope, S}, Acc)) end, C, lists:sort(maps:keys(Pg)));
on(grace_ends, C) ->
    each_scope(fun(#scope{name = S, waits = true} = Scope) ->
                       local_log_checks:note({unprotected, S}),
                       Scope#scope{waits = false, vm_tells = false, sweeps = true, restored = true};
                  (Scope) -> Scope
               end, C);
on(connection_lost, #companion{options = #{shared_global := Shared}} = C) ->
    Gone = each_pg(fun(_) -> #pg{} end, vm_gone(C#companion{ref = none, changes = []})),
    case Shared of
        true -> Gone#companion{campaigns = without_campaigns(fun is_pid/1, Gone)};
        false -> processes_down(fun is_pid/1, forgotten, Gone)
    end;
on(restarted, C) ->
    #companion{options = Options, remote = Remote, remote_pg = RemotePg, names = Names} = on(connection_lost, C),
    #companion{options = Options, remote = Remote, remote_pg = RemotePg, names = Names, stamps = C#companion.stamps}.

change_name(Name, Holders, Pid, Cause, Done, To, #companion{names = Names, options = #{fault := Fault}} = C) ->
    IgnoresHolders = Fault =:= unconditional andalso Holders =/= [],
    case maps:find(Name, Names) of
        {ok, Holder} when not IgnoresHolders ->
            case lists:member(Holder, Holders) of
                true -> answer(To, Done, set_name(Name, Pid, Cause, C));
                false -> answer(To, {no, {taken, Holder}}, C)
            end;
        _ -> answer(To, Done, set_name(Name, Pid, Cause, C))
    end.

processes_down(IsDown, Cause, #companion{names = Names} = C) ->
    lists:foldl(fun(Name, Acc) -> set_name(Name, undefined, Cause, Acc) end, C#companion{campaigns = without_campaigns(IsDown, C)},
                [Name || {Name, Pid} <- lists:sort(maps:to_list(Names)), IsDown(Pid)]).

without_campaigns(_IsDown, #companion{campaigns = stopped}) -> stopped;
without_campaigns(IsDown, #companion{campaigns = Campaigns}) -> [Id || {_, _, Pid} = Id <- Campaigns, not IsDown(Pid)].

set_name(Name, Pid, Cause, #companion{names = Names} = C) ->
    local_log_checks:note({global_name, Name, Pid, Cause}),
    case Pid of
        undefined when is_map_key(Name, Names) -> tell({unname, Name}, C#companion{names = maps:remove(Name, Names)});
        undefined -> C;
        _ ->
            Stamps = maps:update_with(Name, fun(Stamp) -> Stamp + 1 end, 1, C#companion.stamps),
            tell({name, Name, Pid}, C#companion{names = Names#{Name => Pid}, stamps = Stamps})
    end.
