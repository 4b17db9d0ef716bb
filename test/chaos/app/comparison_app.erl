%% The application of the comparison on one host, with remora or with plain OTP. It only records what
%% it sees, and comparison_counts.py turns the records into counts.
-module(comparison_app).
-behaviour(application).
-behaviour(supervisor).

-export([main/0, staying/0, is_whole/1, flush_events/0]).
-export([start/2, stop/1, init/1]).

-import(chaos_app, [setting/1]).

-define(REDIAL_MS, 1_000).

main() ->
    Keys = [{mod, {?MODULE, []}}, {vsn, "1"}, {applications, [kernel, stdlib]}],
    ok = application:load({application, chaos, Keys}),
    ok = application:start(chaos, permanent),
    register(listener, spawn(fun start_listener/0)),
    [persistent_term:put(claimed, comparison_stress:claim(Vm)) || {ok, Vm} <- [application:get_env(chaos, rival)]],
    comparison_names:init(),
    [spawn(fun() -> redial(Vm) end) || setting(mode) =:= plain, Vm <- staying() -- [node()]],
    chaos_control:start(setting(control_socket)).

start(_Type, _Arguments) -> supervisor:start_link(?MODULE, setting(mode)).

stop(_State) -> ok.

init(plain) ->
    {ok, {#{}, [#{id => pg, start => {pg, start_link, []}}]}};
%% With epmd as the source, companions redial each other at once, which a list of VMs would hide.
init(Visibility) ->
    Hosts = [lists:last(string:split(atom_to_list(Vm), "@")) || Vm <- setting(vms)]
        ++ application:get_env(chaos, dead_hosts, []),
    Options = #{visibility => Visibility, discovery => #{sources => [{epmd, Hosts}]}},
    Rooms = case application:get_env(chaos, has_rooms, false) of
                true -> survival_rooms:children();
                false -> []
            end,
    {ok, {#{}, [remora:child_spec(maps:merge(Options, further_options())) | Rooms]}}.

further_options() -> application:get_env(chaos, options, #{}).

%% Only these VMs are dialled by the traffic and by redial/1. A dial that has begun in an outage can
%% time out just after it, and if `global' is then joining that VM, it disconnects it everywhere.
staying() -> application:get_env(chaos, staying, setting(vms)).

%% This stands in for discovery.
redial(Vm) ->
    net_kernel:connect_node(Vm),
    timer:sleep(?REDIAL_MS),
    redial(Vm).

%% Returns whether this VM has exactly these peers and members, and `global' has joined those peers.
is_whole(Running) ->
    Vms = lists:sort(Running),
    {Visible, Companions} = case setting(mode) of
                                plain -> {length(Vms), 0};
                                hidden -> {length(Vms), length(Vms) - 1};
                                visible -> {2 * length(Vms), length(Vms) - 1}
                            end,
    length(nodes()) + 1 =:= Visible
        andalso length(comparison_api:other_companions()) =:= Companions
        andalso lists:sort([node(Pid) || Pid <- comparison_api:members()]) =:= Vms
        andalso lists:sort(gen_server:call(global_name_server, get_known)) =:= lists:sort(nodes())
        andalso are_alive(Vms).

are_alive(Vms) ->
    case {setting(mode), further_options()} of
        {plain, _} -> true;
        {_, #{membership := _}} -> Vms -- comparison_api:living_members() =:= [];
        {_, #{}} -> true
    end.

%% Returns once the events so far are in the history.
flush_events() ->
    listener ! {flush, self()},
    receive flushed -> ok end.

%% The listener is this VM's member of the group, and its subscriber to node events.
start_listener() ->
    ok = net_kernel:monitor_nodes(true),
    chaos_tables:until_ok(fun comparison_api:subscribe/0),
    chaos_tables:until_ok(fun comparison_api:join/0),
    listen().

listen() ->
    receive
        {broadcast, Id} -> chaos_log:history(heard, #{id => Id});
        {nodedown, Node} -> record_down(nodedown, Node);
        {remora_event, _, {node_down, Node, _}} -> record_down(reported_down, Node);
        {remora_event, _, {name_lost, Key, _}} -> chaos_log:history(name_lost, #{key => Key});
        {remora_event, _, {companion_down, _}} -> chaos_log:history(companion, #{is_up => false});
        {remora_event, _, companion_up} -> chaos_log:history(companion, #{is_up => true});
        {flush, Caller} -> Caller ! flushed;
        _ -> ok
    end,
    listen().

record_down(Type, Node) ->
    chaos_log:history(Type, #{node => Node, is_vm => lists:member(Node, setting(vms))}).
