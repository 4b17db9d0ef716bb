%% Collects what one VM believes about the cluster, for the checks at a quiet point.
-module(chaos_snapshot).

-export([take/0, global_state/0]).

take() ->
    try
        Names = scope_names(),
        #{entries => Names ++ scope_members() ++ global_names() ++ pg_members(),
          entries_from_events => chaos_subscriber:entries(),
          otp_global => [{Name, global:whereis_name(Name)} || Name <- global:registered_names()],
          tokens => [{Key, remora_scope:token(fenced, Key)} || {fenced, Key, _, _} <- Names],
          holds => [{Key, Pid, remora_scope:holds(fenced, Key, Pid)} || {fenced, Key, Pid, _} <- Names, node(Pid) =:= node()],
          unreachable => lists:usort([node(Pid) || {Scope, _, Pid, _} <- Names, not remora_scope:is_reachable(Scope, Pid)]),
          workers => chaos_workload:workers(),
          vm_peers => nodes(),
          vm_hidden_peers => nodes(hidden),
          companions => value(remora_cluster:companions()),
          companion_peers => value(remora_cluster:nodes()),
          members => value(remora_membership:alive()),
          leader => remora_election:current_leader(),
          singletons => [Pid || Pid <- [whereis(chaos_singleton)], is_pid(Pid)],
          singleton_lookup => remora_singleton:whereis(chaos_singleton),
          has_first_supervisor => chaos_app:has_first_supervisor(),
          channel_ends => [node(End) || Sender <- senders(), End <- channel_ends(Sender)],
          resources => resources()}
    catch
        throw:{unreadable, _} = Unreadable -> Unreadable
    end.

value({ok, Value}) -> Value;
value(Error) -> throw({unreadable, Error}).

scope_names() ->
    [{Scope, Key, Pid, Metadata} || Scope <- chaos_tables:scopes(),
                                    {Key, Pid, Metadata} <- value(remora_scope:names(Scope, <<>>))].

scope_members() ->
    [{scope_group, Group, Pid, Metadata} || Group <- value(remora_scope:groups(arbitrated, <<>>)),
                                            {Pid, Metadata} <- value(remora_scope:members(arbitrated, Group))].

%% The mirror is read directly, so that the entry of a dead process shows.
global_names() ->
    [{global, Name, Pid, 0} || Name <- value(remora_registry:names()), {ok, Pid} <- [remora_mirror:peek(Name)]].

%% Groups whose names are not binaries belong to remora itself.
pg_members() ->
    [{pg, Group, Pid, 0} || Group <- value(remora_groups:groups()), is_binary(Group),
                            Pid <- value(remora_groups:members(Group))].

senders() ->
    [Pid || Pid <- processes(), proc_lib:translate_initial_call(Pid) =:= {remora_entity_sender, init, 1}].

%% A sender is entitled to one channel. It monitors the near end, which monitors the far end.
channel_ends(Sender) ->
    Carrying = {current_function, {remora_entity_channel, pass_events, 2}},
    case [Pid || Pid <- monitored(Sender), node(Pid) =:= node(), process_info(Pid, current_function) =:= Carrying] of
        [Near | _] -> [Near | monitored(Near) -- [Sender]];
        [] -> []
    end.

monitored(Pid) ->
    [Other || {monitors, All} <- [process_info(Pid, monitors)], {process, Other} <- All, is_pid(Other)].

resources() ->
    OwnTables = [Table || Table <- ets:all(), is_atom(Table), lists:prefix("remora", atom_to_list(Table))],
    #{memory_kb => erlang:memory(total) div 1024,
      atoms => erlang:system_info(atom_count),
      processes => erlang:system_info(process_count),
      tables => length(ets:all()),
      rows => lists:sum([ets:info(Table, size) || Table <- OwnTables])}.

%% Describes OTP's global on this VM. When its names differ from remora's, the cause is often a lock that was left behind.
global_state() ->
    State = sys:get_state(global_name_server),
    chaos_log:text(#{locks => ets:tab2list(global_locks),
                     state => State,
                     dictionary => process_info(whereis(global_name_server), dictionary),
                     sync => try erpc:call(node(), global, sync, [], 5_000) catch error:{erpc, timeout} -> hangs end,
                     helpers => [process_info(Pid, [current_stacktrace, message_queue_len])
                                 || Pid <- tuple_to_list(State), is_pid(Pid)]}).
