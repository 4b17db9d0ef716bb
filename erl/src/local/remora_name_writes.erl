%%% @doc Decides which registrations a write of a global name may remove or replace. It is pure.
%%%
%%% A write can be carried out long after it arrived, and a second time if its answer was lost. So it is bound on
%%% arrival to the registrations that this VM can see, and never touches another. A registration is a holder and a
%%% stamp, which tells two registrations of the same process apart (remora_global).
%%%
%%% A process can register the same global name again, so the holder is not enough. The VM compares
%%% the monitor reference in its `global' table until it sends the write. From then on the companion
%%% refuses the write if another node has registered the name meanwhile. A companion that dies in a
%%% lock round may have changed the name on some nodes only, so a repeated write goes to all nodes.
%%% @private
-module(remora_name_writes).

-export([new/1, bind/4, repeat/3, to_companion/2, to_vm/1]).

-export_type([write/0, name_write/0]).

-include("remora_store.hrl").

-type write() :: {register_name | re_register_name, Name :: term(), pid(), Policy :: term()}
               | {unregister_name, Name :: term(), Holder :: pid() | any}.
-type name_write() :: #name_write{}.

%% @doc Any other write is returned as it is.
-spec new(write() | Other) -> name_write() | Other.
new({register_name, Name, Pid, Policy}) ->
    #name_write{action = register, name = Name, pid = Pid, policy = Policy, meant = []};
new({re_register_name, Name, Pid, Policy}) ->
    #name_write{action = re_register, name = Name, pid = Pid, policy = Policy};
new({unregister_name, Name, Holder}) -> #name_write{action = unregister, name = Name, pid = Holder};
new(Other) -> Other.

%% @doc Known are the holders that this VM has in its own tables. Abandoned are the processes whose registration of the
%% name is still in flight although its caller has given up; a write that follows one is meant for it too.
-spec bind(name_write(), Known :: [pid()], Abandoned :: [pid()], remora_local_entries:read()) -> name_write().
bind(#name_write{action = Action, name = Name, pid = Only} = Write, Known, Abandoned, Read) ->
    InVm = case Read({otp_registration, Name}) of
               none -> [];
               Registration -> [Registration]
           end,
    All = lists:usort(InVm ++ [{Pid, none} || Pid <- Known] ++ [{Pid, any} || Pid <- Abandoned]),
    case Action of
        unregister when is_pid(Only) -> Write#name_write{meant = [Meant || {Pid, _} = Meant <- All, Pid =:= Only]};
        _ -> Write#name_write{meant = All}
    end.

%% @doc The first attempt may have been carried out, and on some nodes only if the companion died in its round. A process
%% that has lost the name since can only get it back by a new registration, so it is no longer meant, and neither is a
%% stamp that was not known on arrival.
-spec repeat(name_write(), Known :: [pid()], remora_local_entries:read()) -> name_write().
repeat(#name_write{action = Action, name = Name, pid = New, meant = Meant} = Write, Known, Read) ->
    Holders = [Read({otp_holder, Name}) | Known],
    case Action =/= unregister andalso lists:member(New, [Read({otp_holder, Name}), Read({holder, Name})]) of
        %% Registering the holder again reaches the nodes that missed it.
        true -> Write#name_write{action = re_register, meant = [{New, any}]};
        false ->
            Write#name_write{meant = [{Pid, Stamp} || {Pid, Stamp} <- Meant, is_repeatable(Action, Stamp),
                                                      lists:member(Pid, Holders)]}
    end.

%% Without a stamp, a holder that the first attempt replaced looks the same when it has registered again.
is_repeatable(_Action, any) -> false;
is_repeatable(re_register, none) -> false;
is_repeatable(_Action, _Stamp) -> true.

%% @doc An unregister without holders only removes the name from nodes that an interrupted one has missed.
-spec to_companion(name_write(), remora_local_entries:read()) -> remora_door:request().
to_companion(#name_write{action = register, name = Name, pid = Pid, policy = Policy}, _Read) ->
    remora_shim:register_name(remora_door:deferred(), Name, Pid, Policy);
to_companion(#name_write{action = re_register, name = Name, pid = Pid, policy = Policy} = Write, Read) ->
    remora_shim:re_register_name(remora_door:deferred(), Name, Pid, Policy, holders(Write, Read));
to_companion(#name_write{action = unregister, name = Name} = Write, Read) ->
    remora_shim:unregister_name(remora_door:deferred(), Name, holders(Write, Read)).

%% The companion does not know this VM's stamps, so they are compared here. It covers the time from its receipt onwards.
holders(#name_write{name = Name, meant = Meant}, Read) ->
    Pids = lists:usort([Pid || {Pid, _} <- Meant]),
    case remora_global_writer:is_meant(Read({otp_registration, Name}), Meant) of
        true -> Pids;
        false -> lists:delete(Read({otp_holder, Name}), Pids)
    end.

%% @doc The same write for this VM's own `global'.
-spec to_vm(name_write()) -> {ok, remora_global_writer:request()} | {error, badarg}.
to_vm(#name_write{action = unregister, name = Name}) -> {ok, {unregister, Name}};
to_vm(#name_write{action = Action, name = Name, pid = Pid, policy = Policy}) ->
    case resolver(Policy) of
        {Module, Function} -> {ok, {Action, Name, Pid, fun Module:Function/3}};
        error -> {error, badarg}
    end.

%% These are the functions that a visible companion registers (cnode/global/policy.cpp).
resolver(random_exit) -> {global, random_exit_name};
resolver(random_notify) -> {global, random_notify_name};
resolver(notify_all) -> {global, notify_all_name};
resolver(Own) when Own =:= lowest_pid; Own =:= highest_pid; Own =:= keep_local; Own =:= kill_both ->
    {remora_policy, Own};
resolver({node_priority, Nodes}) when length(Nodes) >= 0 ->
    case lists:all(fun erlang:is_atom/1, Nodes) of
        true -> {remora_policy, node_priority};
        false -> error
    end;
resolver(_) -> error.
