%%% @doc Keeps the stamp of a registration whose row a join inserts again.
%%%
%%% The new row has a new monitor, so a write that waits for the lock would take it for a later
%%% registration and leave it. The table has at most one row for each global name.
%%% @private
-module(remora_stamps).

-export([keep/2, original/2, forget/1, forget_all/0, expire/0]).

-spec keep(Name :: term(), remora_global:registration()) -> ok.
keep(Name, Registration) ->
    true = ets:insert(?MODULE, {Name, Registration}),
    ok.

%% @doc It also works while remora does not run.
-spec original(Name :: term(), remora_global:registration()) -> remora_global:registration().
original(Name, {Pid, _Stamp} = Current) ->
    try ets:lookup(?MODULE, Name) of
        [{_, {Pid, _} = Original}] -> Original;
        _ -> Current
    catch error:badarg -> Current
    end.

-spec forget(Name :: term()) -> ok.
forget(Name) ->
    true = ets:delete(?MODULE, Name),
    ok.

%% @doc The stamps that are read afterwards stay valid when the table is gone.
-spec forget_all() -> ok.
forget_all() ->
    try ets:delete_all_objects(?MODULE) of
        true -> ok
    catch error:badarg -> ok
    end.

%% @doc Forgets the registrations that have ended without a write.
-spec expire() -> ok.
expire() ->
    Ended = [Row || {Name, {Pid, _}} = Row <- ets:tab2list(?MODULE),
                    global:whereis_name(Name) =/= Pid],
    lists:foreach(fun(Row) -> ets:delete_object(?MODULE, Row) end, Ended).
