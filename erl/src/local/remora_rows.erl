%%% @doc What this VM holds, as rows of the tables. Only remora_store writes them, with one table operation for each change,
%%% so a crash never leaves a change half done. The table remora_wanted has the rows `{Id, Value}' of remora_holdings.
%%% @private
-module(remora_rows).

-export([read/1, store/1, stored/0, wanted/1, wanted/0]).

-spec read(remora_holdings:query()) -> term().
read({entry, {Scope, Kind, Key, Pid}}) -> remora_scopes:entry(Scope, Kind, Key, Pid);
read(unix_us) -> os:system_time(microsecond);
read({runs, {scope, Scope}}) -> remora_scopes:is_started(Scope);
read({runs, {pg_scope, Scope}}) -> ets:member(remora_scopes, Scope);
read({otp_holder, Name}) -> global:whereis_name(Name);
read({holder, Name}) ->
    case remora_mirror:peek(Name) of
        {ok, Pid} -> Pid;
        _ -> undefined
    end.

%% @doc Returns the news for subscribers.
-spec store(remora_holdings:change()) -> [term()].
store({put, Scope, Kind, Key, Pid, Metadata, Stamp}) -> remora_scopes:put_own(Scope, Kind, Key, Pid, Metadata, Stamp);
store({drop, Scope, Kind, Key, Pid, Why}) -> remora_scopes:drop_own(Scope, Kind, Key, Pid, Why);
store({Change, Scope, Group, Pids}) when Change =:= join; Change =:= leave -> remora_pg_rows:change_own(Change, Scope, Group, Pids);
store({moved, _, _, _}) -> [];
store({set, Id, Value}) -> true = ets:insert(remora_wanted, {Id, Value}), [];
store({unset, Id}) -> true = ets:delete(remora_wanted, Id), [];
store({clear, {scope, Scope}}) -> remora_scopes:clear(Scope);
store({clear, {pg_scope, Scope}}) ->
    lists:append([store({leave, S, Group, Pids}) || {S, Group, Pids} <- remora_pg_rows:own(), S =:= Scope]).

%% @doc The changes that would produce the rows as they are.
-spec stored() -> [remora_holdings:change()].
stored() ->
    [{set, Id, Value} || {Id, Value} <- wanted()]
        ++ [{join, Scope, Group, Pids} || {Scope, Group, Pids} <- remora_pg_rows:own()]
        ++ remora_scopes:own().

-spec wanted(remora_holdings:id()) -> {ok, term()} | error.
wanted(Id) ->
    try {ok, ets:lookup_element(remora_wanted, Id, 2)}
    catch error:badarg -> error
    end.

-spec wanted() -> [{remora_holdings:id(), term()}].
wanted() ->
    try ets:tab2list(remora_wanted)
    catch error:badarg -> []
    end.
