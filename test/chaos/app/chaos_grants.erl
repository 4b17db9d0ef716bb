%% Records each registration that takes a global name from a living process of this VM. No worker calls
%% re_register, so the name was granted twice, whether or not its holder is told.
-module(chaos_grants).

-export([watch/0]).

watch() -> ok = sys:install(global_name_server, {fun inspect/3, none}, infinity).

inspect(State, {in, {'$gen_call', _, {register, Key, Pid, _}}}, _) ->
    case global:whereis_name(Key) of
        Holder when is_pid(Holder), node(Holder) =:= node(), Holder =/= Pid ->
            chaos_log:history(granted_twice, #{table => global, key => Key, pid => Holder, winner => Pid});
        _ ->
            ok
    end,
    State;
inspect(State, _Event, _) ->
    State.
