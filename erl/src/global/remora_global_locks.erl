%%% @doc Frees the lock `global' of this VM when another VM's `global' has left it behind.
%%%
%%% OTP's locker and registrar do not unlock a node that they have lost in mid-round. If that node
%%% has reconnected, it stays locked, and can neither register a name nor join. Native nodes free
%%% their own lock (cnode/global/lock_expiry.hpp).
%%% @private
-module(remora_global_locks).

-export([held_remotely/0, free_if_abandoned/1]).

-export_type([lock/0]).

%% The monitor is new each time that the lock is taken.
-type lock() :: {Requester :: term(), Holder :: pid(), Monitor :: reference()}.

-dialyzer({no_improper_lists, free/1}). % OTP's tag for a reply to an alias is one.

-define(CALL_MS, 2_000).

-spec held_remotely() -> ordsets:ordset(lock()).
held_remotely() ->
    ordsets:from_list([{Requester, Holder, Monitor}
                       || {global, Requester, Holders} <- ets:lookup(global_locks, global),
                          {Holder, Monitor} <- Holders, node(Holder) =/= node()]).

-spec free_if_abandoned(lock()) -> ok.
free_if_abandoned({_Requester, Holder, _Monitor} = Lock) ->
    case is_idle_part_of_global(Holder) andalso lists:member(Lock, held_remotely()) of
        true -> free(Lock);
        false -> ok
    end.

is_idle_part_of_global(Pid) ->
    case remora_erpc:call(node(Pid), erlang, process_info, [Pid, current_function], ?CALL_MS) of
        {ok, {current_function, {global, loop_the_locker, _}}} -> true;
        {ok, {current_function, {global, loop_the_registrar, _}}} -> true;
        _ -> false
    end.

%% Only the holder can unlock. The alias keeps the reply away from it.
free({Requester, Holder, _Monitor}) ->
    From = {Holder, [alias | make_ref()]},
    global_name_server ! {'$gen_call', From, {del_lock, {global, Requester}}},
    remora_log:own(warning, "global: freed a lock that ~ts had left behind", [node(Holder)]).
