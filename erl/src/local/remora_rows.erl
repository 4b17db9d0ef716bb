%%% @doc What this VM holds, as rows of the tables. remora_store writes them, after remora_sup has set the first desired
%%% state. Each change is one table operation, so a crash never leaves it half done. The table remora_desired has the
%%% rows `{Id, Value}' of remora_local_entries.
%%% @private
-module(remora_rows).

-export([read/1, store/1, stored/0, desired/1, desired/0, global_name/1, global_names/0]).

-include("remora_store.hrl").

-spec read(remora_local_entries:query()) -> term().
read({entry, {Scope, Kind, Key, Pid}}) -> remora_scopes:entry(Scope, Kind, Key, Pid);
read(unix_us) -> os:system_time(microsecond);
read({runs, {scope, Scope}}) -> remora_scopes:is_started(Scope);
read({runs, {pg_scope, Scope}}) -> ets:member(remora_scopes, Scope);
read({otp_holder, Name}) -> global:whereis_name(Name);
read({otp_registration, Name}) -> remora_global:registration(Name);
read({is_claimed, Name, Pid}) -> remora_own_names:is_claimed(Name, Pid);
read({companion_lacks, Name}) ->
    Holder = global:whereis_name(Name),
    is_pid(Holder) andalso remora_mirror:peek(Name) =/= {ok, Holder}
        orelse lists:any(fun remora_node_rows:is_only_peer_of_vm/1,
                         remora_state:newcomers() ++ remora_unheard:nodes());
read(pg_backlog) -> remora_pg:backlog();
read({holder, Name}) ->
    case remora_mirror:peek(Name) of
        {ok, Pid} -> Pid;
        _ -> undefined
    end.

%% @doc Returns the news for subscribers.
-spec store(remora_local_entries:change()) -> [term()].
store(#entry{scope = Scope, kind = Kind, key = Key, pid = Pid, metadata = Metadata, stamp = Stamp}) ->
    remora_scopes:put_own(Scope, Kind, Key, Pid, Metadata, Stamp);
store(#removal{scope = Scope, kind = Kind, key = Key, pid = Pid, reason = Reason}) ->
    remora_scopes:drop_own(Scope, Kind, Key, Pid, Reason);
store({Change, Scope, Group, Pids}) when Change =:= join; Change =:= leave ->
    remora_pg_rows:change_own(Change, Scope, Group, Pids);
store({moved, _, _, _}) -> []; % The entry that follows overwrites the row.
store({set, Id, Value}) -> true = ets:insert(remora_desired, {Id, Value}), [];
store({unset, Id}) -> true = ets:delete(remora_desired, Id), [];
store({clear, {scope, Scope}}) -> remora_scopes:clear(Scope);
store({clear, {pg_scope, Scope}}) ->
    News = [store({leave, S, Group, Pids}) || {S, Group, Pids} <- remora_pg_rows:own(), S =:= Scope],
    ok = remora_pg_rows:end_scope(Scope),
    lists:append(News).

%% @doc The changes that would produce the rows as they are.
-spec stored() -> [remora_local_entries:change()].
stored() ->
    [{set, Id, Value} || {Id, Value} <- desired()]
        ++ [{join, Scope, Group, Pids} || {Scope, Group, Pids} <- remora_pg_rows:own()]
        ++ lists:map(fun remora_local_entries:from_operation/1, remora_scopes:own()).

-spec desired(remora_local_entries:id()) -> {ok, term()} | error.
desired(Id) ->
    try {ok, ets:lookup_element(remora_desired, Id, 2)}
    catch error:badarg -> error
    end.

-spec desired() -> [{remora_local_entries:id(), term()}].
desired() ->
    try ets:tab2list(remora_desired)
    catch error:badarg -> []
    end.

%% @doc A global name that was registered through this VM.
-spec global_name(term()) -> {ok, pid(), Policy :: term()} | error.
global_name(Name) ->
    case desired({global, Name}) of
        {ok, #global_name{pid = Pid, policy = Policy}} -> {ok, Pid, Policy};
        error -> error
    end.

-spec global_names() -> [{Name :: term(), pid()}].
global_names() -> [{Name, Pid} || {{global, Name}, #global_name{pid = Pid}} <- desired()].
