%%% @doc Frees the lock `global' of this VM when a join of another one has left it behind.
%%%
%%% OTP's locker does not unlock a node that it has lost in mid-round. If that node has reconnected,
%%% it stays locked, and the cluster can neither register a name nor take in a node. Native nodes
%%% free their own lock (cnode/global/lock_expiry.hpp).
%%% @private
-module(remora_global_locks).

-export([held_by_joins/0, free_if_abandoned/1]).

-export_type([lock/0]).

%% The monitor is new each time that the lock is taken.
-type lock() :: {Requester :: [pid()], Locker :: pid(), Monitor :: reference()}.

-dialyzer({no_improper_lists, free/1}). % OTP's tag for a reply to an alias is one.

-define(CALL_MS, 2_000).

%% @doc Only lockers use a list as the requester, and they are in it.
-spec held_by_joins() -> ordsets:ordset(lock()).
held_by_joins() ->
    ordsets:from_list([{Requester, Locker, Monitor}
                       || {global, [_, _] = Requester, Holders} <- ets:lookup(global_locks, global),
                          {Locker, Monitor} <- Holders,
                          node(Locker) =/= node(), lists:member(Locker, Requester)]).

%% @doc A locker that is at work holds the lock of its own node too, except for a moment after it
%% has taken the first one. So the lock must have been seen some time before.
-spec free_if_abandoned(lock()) -> ok.
free_if_abandoned({_Requester, Locker, _Monitor} = Lock) ->
    IsAtWork = remora_erpc:call(node(Locker), ets, member, [global_pid_ids, Locker], ?CALL_MS),
    case IsAtWork =:= {ok, false} andalso lists:member(Lock, held_by_joins()) of
        true -> free(Lock);
        false -> ok
    end.

%% Only the holder can unlock. The alias keeps the reply away from it.
free({Requester, Locker, _Monitor}) ->
    From = {Locker, [alias | make_ref()]},
    global_name_server ! {'$gen_call', From, {del_lock, {global, Requester}}},
    remora_log:own(warning, "global: freed a lock that ~ts held without joining", [node(Locker)]).
