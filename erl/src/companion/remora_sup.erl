%%% @doc The companion of this VM, as a child of an application's supervisor:
%%%
%%% ```
%%% init([]) -> {ok, {#{}, [remora_sup:child_spec(#{}) | Others]}}.
%%% '''
%%%
%%% One companion belongs to one VM, as epmd and net_kernel do; a second start is `{error, {already_started, Pid}}'.
%%%
%%%   remora_local_sup   what needs no companion: remora_store, which writes the tables; remora_subscribers;
%%%                      remora_broadcast_server; remora_join_server; and remora_runner, which runs what processes of other VMs call here together
%%%   remora_port        the program; none when it is managed elsewhere, and remora_standalone on a VM without a name
%%%   remora_beat        says to the companion who this VM is, and that it does not hang; notices when the companion does
%%%   remora_server      the connection
%%%   remora_discovery   finding and connecting other nodes (remora_discovery_front)
%%%   remora_fences      stands for names of native scopes that are won by an election
%%%   remora_together    campaigns for being the first of the VMs that start together
%%%   remora_expulsion   disconnects the cluster from the members that the companion expels
%%%   remora_global_audit    has the companion compare this VM's `global' with the holders of its names
%%%
%%% rest_for_one: a new program has a new stream and is told everything again; a crash of the store or the connection
%%% leaves the program running.
%%%
%%% What this VM's processes hold survives every restart, also that of this supervisor with the same options within ten
%%% seconds. {@link stop/0} ends all of it, and so does the end of the application.
-module(remora_sup).
-behaviour(supervisor).

-export([start_link/1, child_spec/1, stop/0]).
-export([init/1]).

-export_type([start_error/0]).

-type start_error() :: remora_options:problem()
                     | remora_binary:problem()
                     | {vm_setting, Name :: atom(), Why :: string()}
                     | {membership, {no_socket, Text :: binary()}}
                     | {companion, {usage | name_taken | no_epmd | address_in_use | bad_address, Text :: binary()}}
                     | {companion, {exit_status, non_neg_integer(), LastText :: binary()}}
                     | {companion, {not_started, term()}}
                     | {companion, {timeout, Ms :: pos_integer()}}
                     | {companion, {tls, node(), binary()}}
                     | {companion, {closed_unanswered, node(), inet:port_number()}}
                     | {companion, {cookie_mismatch | hung | unreachable | no_door | not_owner | too_old, node()}}
                     | {companion, {protocol, Found :: term(), Wanted :: pos_integer()}}
                     | {companion, {lost, node(), term()}}
                     | {durable_too_old, Version :: string()}
                     | {already_started, pid()}.

%% Under this key, remora_ffi passes a function that subscribes the listeners of a Gleam builder.
-define(SUBSCRIBE, {?MODULE, subscribe}).
-define(STOP_MS, 20_000).
-define(RELEASE_MS, 2_000).

%% @doc Returns when the companion answers and reads are answered. The error is for {@link remora_error:format/1}; it
%% is no exit, also for a caller that does not trap exits.
-spec start_link(remora_options:given()) -> {ok, pid()} | {error, start_error()}.
start_link(#{?SUBSCRIBE := Subscribe} = Given) -> start_link(maps:remove(?SUBSCRIBE, Given), Subscribe);
start_link(Given) -> start_link(Given, fun() -> ok end).

start_link(Given, Subscribe) ->
    case remora_options:check(Given) of
        {ok, Options} ->
            case remora_release:check_durable() of
                ok -> start_checked(Given, Options, Subscribe);
                {error, _} = Error -> Error
            end;
        {error, _} = Error -> Error
    end.

%% The children are added one by one: a supervisor whose start fails would end its caller.
start_checked(Given, Options, Subscribe) ->
    IsRestart = remora_table_heir:has_tables(),
    case supervisor:start_link({local, ?MODULE}, ?MODULE, {remora_options:seal(Given), Options, self()}) of
        {ok, Sup} ->
            %% Subscriptions need the first child, and events come from the later ones.
            [Local | Others] = children(Given, Options),
            Started = case start_children(Sup, [Local]) of
                          {ok, Sup} -> ok = Subscribe(), start_children(Sup, Others);
                          {error, _} = Failed -> Failed
                      end,
            _ = Started =:= {ok, Sup} orelse IsRestart orelse remora_table_heir:finish(),
            Started;
        {error, {already_started, _}} = Error -> Error
    end.

start_children(Sup, []) -> {ok, Sup};
start_children(Sup, [Child | Children]) ->
    case supervisor:start_child(Sup, Child) of
        {ok, _} -> start_children(Sup, Children);
        {error, Reason} ->
            case reason(Reason) of
                {already_started, Old} -> start_after(Old, Sup, [Child | Children]);
                Why -> end_sup(Sup), {error, Why}
            end
    end.

%% A supervisor that was killed leaves children behind that are still on their way out.
start_after(Old, Sup, Children) ->
    Monitor = monitor(process, Old),
    receive {'DOWN', Monitor, process, Old, _} -> start_children(Sup, Children)
    after ?STOP_MS ->
        demonitor(Monitor, [flush]),
        end_sup(Sup),
        {error, {already_started, Old}}
    end.

%% supervisor adds the child's specification to what is no error of ours.
reason({Reason, Child}) when is_tuple(Child), element(1, Child) =:= child -> reason(Reason);
reason({shutdown, Reason}) -> Reason;
reason(Reason) -> Reason.

%% As its parent would, whoever we are.
end_sup(Sup) ->
    true = unlink(Sup),
    try gen_server:stop(Sup, shutdown, ?STOP_MS)
    catch exit:_ -> true = exit(Sup, kill)
    end,
    receive {'EXIT', Sup, _} -> ok
    after 0 -> ok
    end.

-spec child_spec(remora_options:given()) -> supervisor:child_spec().
child_spec(Options) ->
    #{id => remora, start => {?MODULE, start_link, [remora_options:seal(Options)]}, type => supervisor, shutdown => infinity}.

%% @doc Ends all that this VM's processes hold, and the companion leaves gracefully. It is for a supervisor that was
%% started by start_link/1 alone; the child of another supervisor is stopped there.
-spec stop() -> ok | {error, not_running}.
stop() ->
    case whereis(?MODULE) of
        undefined ->
            ok = remora_linger:flush(remora_broadcast_server),
            ok = remora_table_heir:finish(),
            {error, not_running};
        Sup ->
            _ = remora_state:is_up() andalso release(remora_time:deadline(?RELEASE_MS)),
            ok = remora_table_heir:disown(),
            remora_presence:down(stopped),
            end_sup(Sup),
            ok = remora_linger:flush(remora_broadcast_server),
            remora_table_heir:finish()
    end.

%% Memberships of pg groups end with this supervisor. The services of a companion that is managed elsewhere go on. The holder of an
%% election still runs, so its name is free only after its lease.
release(Deadline) ->
    _ = [remora_door:call(remora_door:abandon(Name, Pid), remora_time:left(Deadline)) || {{campaign, Name, Pid}, _} <- remora_rows:desired()],
    Scopes = [{stop, Id} || {{scope, _} = Id, _} <- remora_rows:desired()],
    Names = [{unregister_name, Name, Pid} || {Name, Pid} <- remora_rows:global_names()],
    remora_store:write_all(Scopes ++ Names, fun() -> remora_time:left(Deadline) end).

%% @private
-spec init({remora_options:given(), remora_options:options(), Parent :: pid()}) ->
    {ok, {supervisor:sup_flags(), []}}.
init({Given, #{restart_intensity := {Restarts, Seconds}, call_timeout := CallTimeout, pg_scopes := Scopes} = Options, Parent}) ->
    ok = remora_state:create(CallTimeout),
    ok = remora_state:set_companion_always_dials(remora_vm_settings:always_dials(maps:get(args, Options))),
    Wanted = [{{pg_scope, Scope}, []} || Scope <- Scopes]
        ++ [{{service, Service}, Value} || {Service, Value} <- maps:to_list(maps:with([membership, election], Options))],
    Sidecar = case Options of #{binary := {managed_elsewhere, Node}} -> Node; #{} -> none end,
    Tables = remora_table_heir:take_tables(Given, Sidecar),
    _ = [remora_rows:store({set, Id, Value}) || Tables =:= new, {Id, Value} <- Wanted],
    Ordered = case Options of #{ordered_shutdown := true} -> Parent; #{} -> none end,
    ok = remora_farewell:install(maps:get(drain_timeout, Options), Ordered),
    ok = remora_main_watch:start(Ordered),
    ok = remora_postgres:set_program(maps:get(binary, Given, search)),
    ok = remora_global_repairs:install(),
    maps:get(max_new_atoms, Options) > 0 andalso remora_settings:set_atom_budget(maps:get(max_new_atoms, Options)),
    {ok, {#{strategy => rest_for_one, intensity => Restarts, period => Seconds}, []}}.

children(Given, #{restart_intensity := Intensity} = Options) ->
    Companion = case Options of
                    #{binary := {standalone, _}} -> remora_standalone;
                    #{} -> remora_port
                end,
    Kind = case Options of
               #{binary := {managed_elsewhere, _}} -> sidecar;
               #{} -> program
           end,
    Joins = #{has_just_resumed => fun remora_beat:has_just_resumed/0, await_replica => fun remora_write:await_replica/1},
    [#{id => remora_local_sup, start => {remora_local_sup, start_link, [Intensity, Joins]}, type => supervisor},
     (remora_rename:child_spec(Companion, Companion, Given, Options))#{shutdown => 10_000},
     #{id => remora_beat, start => {remora_beat, start_link, [Kind]}},
     remora_rename:child_spec(remora_server, remora_server, Given, Options),
     remora_rename:child_spec(remora_discovery, remora_discovery_front, Given, Options),
     #{id => remora_fences, start => {remora_fences, start_link, []}},
     #{id => remora_together, start => {remora_together, start_link, []}},
     #{id => remora_expulsion, start => {remora_expulsion, start_link, []}},
     #{id => remora_global_audit, start => {remora_global_audit, start_link, []}}].
