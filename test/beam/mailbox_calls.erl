%% mailbox_calls: the table of mailbox_SUITE. It calls every public function and every binding of the
%% Gleam API, or says why not. One process makes the calls in this order, so a call may undo the one before.
-module(mailbox_calls).
-compile([export_all, nowarn_export_all]).

-define(WAIT, 120_000).
-define(BRIEF, 20). % This is the timeout of a call that gets no answer.
-define(GAVE_UP, {error, timeout}).

%% A row is `{Function, Args}', or `{Function, Args, Error}' if it must fail.
rows(World) ->
    [{Module, element(1, Row), element(2, Row), expected(Row)}
     || Part <- [names, groups, scopes, messages, cluster, membership, election, entities, shim, utilities],
        {Module, Rows} <- ?MODULE:Part(World), Row <- Rows].

expected({_, _}) -> success;
expected({_, _, Error}) -> Error.

names(#{key := K, new := New}) ->
    [A, B] = [<<K/binary, "a">>, <<K/binary, "b">>],
    Pairs = fun() -> [{integer_to_binary(erlang:unique_integer()), New()} || _ <- [1, 2, 3]] end,
    [{remora_registry,
      [{register, [K, New()]}, {whereis, [K]}, {whereis_name, [K]}, {send, [K, hello]}, {names, []},
       {whereis_fresh, [K]}, {whereis_fresh, [K, ?WAIT]}, {await, [K, ?WAIT]}, {await, [A, ?BRIEF], ?GAVE_UP},
       {re_register, [K, New()]}, {re_register, [K, New(), keep_local]}, {unregister, [K]},
       {register, [K, New(), keep_local]}, {unregister, [K, ?WAIT]},
       {register, [K, New(), keep_local, ?WAIT]}, {unregister_name, [K]}, {register_name, [K, New()]},
       {register_many, [Pairs()]}, {register_many, [Pairs(), ?WAIT]}, {subscribe, []}, undo(unsubscribe)]},
     {remora_registry_ffi,
      [{register_name, [A, New(), keep_local]}, {re_register_name, [A, New()]}, {whereis, [A]},
       {whereis_fresh, [A]}, {await_name, [A, ?WAIT]}, {await_name, [B, ?BRIEF], {error, not_found}},
       {await_name_async, [New(), A, ?WAIT, fun ignore/1]}, {names, []}, {register_many, [Pairs()]},
       {register_door, [B, keep_local, New(), forward()]}, {unregister_name, [B]},
       {subscribe_names, [New(), fun ignore/1]}]},
     {remora_relay, [undo(stop)]}].

%% The members of `crowd' are new to each broadcast of a large message, so it asks about them first.
groups(#{key := K, new := New}) ->
    Pid = New(),
    Large = <<0:100_000/unit:8>>,
    Crowd = {crowd, K},
    [{remora_groups,
      [{join, [K, Pid]}, {join, [pg, K, Pid]}, {members, [K]}, {members, [pg, K]}, {local_members, [K]},
       {local_members, [pg, K]}, {members_fresh, [K]}, {members_fresh, [pg, K]}, {closest, [K]},
       {closest, [pg, K]}, {groups, []}, {groups, [pg]}, {scopes, []}, {broadcast, [K, hello]},
       {broadcast, [pg, far, hello]}, {broadcast, [pg, far, Large, #{}]}, {broadcast_local, [K, hello]},
       {broadcast_local, [pg, K, hello]}, {join, [Crowd, [New() || _ <- lists:seq(1, 20)]]},
       {broadcast, [pg, Crowd, Large, #{wait => false}]}, {leave, [K, Pid]}, {leave, [pg, K, Pid]},
       {subscribe, [K]}, undo(unsubscribe), {subscribe, [pg, K]}, {subscribe_scope, []}, {subscribe_scope, [pg]}]},
     {remora_groups_ffi,
      [{Function, [<<"pg">> | Args]}
       || {Function, Args} <- [{join, [K, Pid]}, {members, [K]}, {local_members, [K]}, {closest, [K]},
                               {groups, []}, {join_door, [K, subject, Pid, forward()]},
                               {broadcast, [K, Large, true]}, {broadcast_local, [K, hello]},
                               {leave_door, [K, subject]}, {leave, [K, Pid]},
                               {subscribe_group, [K, Pid, fun ignore/1]}, {subscribe_groups, [Pid, fun ignore/1]}]]}].

scopes(#{key := K, new := New, server := Server}) ->
    Pid = New(),
    [A, B, C, D, E] = [<<K/binary, Letter>> || Letter <- "abcde"],
    Entries = fun() -> [{make_ref(), Pid, []} || _ <- lists:seq(1, 100)] end,
    Receiver = {subject, Pid, forward()},
    Erlang =
        [{register, [K, Pid]}, {lookup, [K]}, {whereis, [K]}, {update_metadata, [K, new]}, {names, [K]},
         {re_register, [K, New()]}, {re_register, [K, Pid, []]}, {unregister, [K]}, {register, [K, Pid, []]},
         {register, [A, self(), [], #{mode => fenced}]}, {token, [A]}, {holds, [A]}, {holds, [A, self()]},
         {register_many, [Entries()]}, {join_many, [Entries()]}, {count, []}, {is_reachable, [Server]},
         {join, [K, Pid]}, {join, [K, Pid, []]}, {members, [K]}, {local_members, [K]}, {count_members, [K]},
         {groups, [K]}, {broadcast, [K, hello]}, {broadcast, [far, hello, #{}]}, {broadcast_local, [K, hello]},
         {multi_call, [far, ping]}, {multi_call, [K, ping, ?BRIEF]}, {leave, [K, Pid]}, {watch, [K]},
         {subscribe, []}, {subscribe, [{prefix, K}]}],
    Gleam =
        [{register, [B, Pid, [], arbitrated]}, {lookup, [B]}, {await, [B, ?WAIT]}, {names, [B]},
         {await, [C, ?BRIEF], {error, not_found}}, {update_metadata, [B, new]}, {re_register, [B, Pid, []]},
         {unregister, [B]}, {register_fenced, [B, Pid, []]}, {token, [B]}, {holds, [B, Pid]}, {count, []},
         {register_many, [[{ok, Entry} || Entry <- Entries()]]}, {join_many, [[{ok, Entry} || Entry <- Entries()]]},
         {join, [B, Pid, []]}, {members, [B]}, {local_members, [B]}, {count_members, [B]}, {groups, [B]},
         {is_reachable, [Server]}, {broadcast, [B, hello, true]}, {broadcast_local, [B, hello]}, {leave, [B, Pid]},
         {enter_name, [C, [], Receiver]}, {enter_moved, [C, [], Receiver]}, {enter_fenced, [D, [], Receiver]},
         {enter_group, [C, [], Receiver]}, {leave_subject, [C, {subject, Pid}]},
         {subscribe, [Pid, fun ignore/1]}, {watch, [B, Pid, fun ignore/1]}],
    InScope = fun(Scope, Rows) -> [setelement(2, Row, [Scope | element(2, Row)]) || Row <- Rows] end,
    [{remora_scope_ffi, InScope(<<"rooms">>, Gleam)},
     {remora_scope, InScope(rooms, Erlang)},
     {remora_scope, [undo(unsubscribe), {scopes, []}, {register_name, [{rooms, E}, Pid]}, {whereis_name, [{rooms, E}]},
                     {send, [{rooms, E}, hello]}, {unregister_name, [{rooms, E}]}]}].

%% The first message to a node after a write waits for that node.
messages(#{key := K, new := New, server := Server, far := Far, far_text := FarText}) ->
    Silent = New(),
    Write = {remora_groups, [{join, [K, Silent]}]},
    Nodes = [Far, node()],
    Texts = [FarText, <<"erlang">>, <<"node">>, []],
    [Single, Unbatched] = [<<0:Bytes/unit:8>> || Bytes <- [100_000, 2_000_000]],
    [Write,
     {remora_messaging,
      [{send, [Server, hello]}, {send_name, [server, hello]}, {send_batch, [[{Server, hello}]]},
       {call, [Server, ping]}, {call, [Server, never, ?BRIEF], ?GAVE_UP}, {call, [Silent, ping, ?BRIEF], ?GAVE_UP},
       {check_size, [hello]}]},
     {remora_scope, [{join, [rooms, K, Silent]}]},
     {remora_rpc,
      [{call, [Far, erlang, node, []]}, {call, [Far, timer, sleep, [?WAIT], ?BRIEF], ?GAVE_UP},
       {call, [node(), erlang, node, []]}, {call, [node(), timer, sleep, [?WAIT], ?BRIEF], ?GAVE_UP},
       {multicall, [Nodes, erlang, node, []]}, {multicall, [Nodes, timer, sleep, [?WAIT], ?BRIEF], ?GAVE_UP},
       {cast, [Far, erlang, node, []]}, {multicall, [Nodes, erlang, node, []]},
       {cast, [Far, erlang, node, []]}, {call, [Far, erlang, node, []]}]},
     Write,
     {remora_messaging_ffi,
      [{call_all, [[{{Server, none}, codec}], fun(_, _, Address) -> request(Address) end, ?WAIT]},
       {send, [Server, hello]}, {send_name, [<<"server">>, hello]},
       {call, [Server, ?WAIT, fun request/1]}, {call, [Silent, ?BRIEF, fun request/1], {error, call_timeout}},
       {call_server, [Server, ping, ?WAIT]}, {actor_pid, [Server]}, {rpc, Texts}, {rpc, Texts ++ [?WAIT]},
       {rpc_multicall, [[FarText] | tl(Texts)] ++ [?WAIT]}, {rpc_cast, Texts}]},
     Write,
     {remora_reply, [{send, [remora_reply:address(erlang:make_ref(), none), hello]}]},
     {remora_subjects, [{relay, [New(), fun accept/1, fun erlang:send/2]}]},
     {remora_shared_ffi, [{actors, [[{Server, []}, {Silent, []}]]}]},
     {remora_native,
      [{node, [service]}, {call, [service, m, same, [1]]}, {call, [service, m, size, [Unbatched], ?WAIT]}]},
     {remora_native_ffi,
      [{call, [<<"service">>, <<"m">>, <<"size">>, {Single}, ?WAIT]},
       {call, [<<"never">>, <<"m">>, <<"same">>, {1}, ?WAIT], {error, not_delivered}}]}].

cluster(#{new := New, far := Far, far_text := FarText}) ->
    [{remora, [{nodes, []}, {status, []}, {subscribe, []}, undo(unsubscribe)]},
     {remora_events, [{subscribe, []}, undo(unsubscribe)]},
     {remora_discovery, [{status, []}]},
     {remora_discovery_ffi, [{status, []}]},
     {remora_ffi, [{status, []}, {subscribe_events, [New(), fun ignore/1]}]},
     {remora_monitor, [{monitor_nodes, []}, {monitor_node, [Far]}, undo(demonitor_node)]},
     {remora_app_nodes, [{subscribe, [New(), fun ignore/1]}]},
     {remora_cluster,
      [{connect, [Far]}, {connect, [Far, ?WAIT]}, {ping, [Far]}, {ping, [Far, ?WAIT]}
       | without_arguments([companion, companions, connected_count, health, hidden_nodes, is_distributed,
                            nodes, self_node])]},
     {remora_cluster_ffi,
      [{connect, [FarText]}, {ping, [FarText]}, {subscribe_node, [New(), FarText, fun ignore/1]},
       {subscribe_nodes, [New(), fun ignore/1]}
       | without_arguments([companion, companions, connected_count, hidden_count, hidden_nodes, nodes, self_node])]}].

membership(#{new := New, far := Far, far_text := FarText, far_companion := Member}) ->
    Counts = without_arguments([alive_count, dead_count, suspect_count, greatest]),
    Lists = without_arguments([alive, suspect, members, members_with_status, local_view, metrics]),
    [{remora_membership,
      [{member, [Far]}, {metadata, [Far]}, {set_metadata, [#{zone => a}]}, {event, [news, <<>>]}, {merge, [[]]},
       {tell, [Member, []]}, {all_have, [feature]}, {subscribe_feature, [feature]}, undo(unsubscribe)
       | Lists ++ without_arguments([is_started, members_fresh, current_leader, health, subscribe])]},
     {remora_health, [{cluster, []}, {node, [Far]}, {has_quorum, [2]}, {without_companions, [[]]} | Counts]},
     {remora_membership_ffi,
      [{leader, []}, {cluster_health, []}, {node_health, [FarText]}, {set_metadata, [[{<<"zone">>, <<"b">>}]]},
       {event, [<<"news">>, <<>>]}, {merge, [[]]}, {send_to, [atom_to_binary(Member), []]}, {all_have, [<<"feature">>]},
       {pick_random, [[1, 2], 1]}, {subscribe, [New(), fun ignore/1]},
       {subscribe_feature, [New(), <<"feature">>, fun ignore/1]} | Counts ++ Lists]}].

election(#{key := K, new := New, holder := Holder}) ->
    Pid = New(),
    Reads = without_arguments([current_leader, current_term, status, elect, fencing_token]),
    Check = {check_token, {from_last, 1, fun({ok, Token}) -> [Token] end}},
    Unheld = {error, not_held},
    [{remora_election,
      Reads ++ [Check, {elect, [?WAIT]}, {am_i_leader, []}, {leader, [held]}, {holds, [held], Unheld},
                {holds, [held, Holder]}, {holds_until, [held, Holder, ?WAIT]}, {campaign, [K]}, {resign, [K]},
                {campaign, [K, Pid]}, {resign, [K, Pid]}, {subscribe, []}, {subscribe, [unled]},
                undo(unsubscribe)]},
     {remora_election_ffi,
      Reads ++ [Check, {leader, [<<"held">>]}, {holds, [<<"held">>], Unheld}, {campaign, [K]}, {resign_name, [K]},
                {subscribe, [Pid, fun ignore/1]}, {subscribe_name, [Pid, K, fun ignore/1]}]}].

entities(#{key := K, holder := Holder, singleton := Child}) ->
    Via = {things, K},
    Write = {remora_groups, [{join, [K, Holder]}]},
    [Write,
     {remora_entity,
      [{call, [things, K, ping]}, {call, [things, K, never, ?BRIEF], ?GAVE_UP},
       {cast, [things, K, hello]}, {send, [things, K, hello]}, {whereis, [things, K]}, {lookup, [things, K]},
       {whereis_name, [Via]}, {send, [Via, hello]}, {keys, [things, first, 10]}, {status, [things]},
       {stop, [things, K]}, {call, [things, K, ping, ?WAIT]}, {stop, [things, K, ?WAIT]},
       {is_retryable, [{not_delivered, timeout}]}]},
     {gen_server, [{call, [{via, remora_entity, Via}, ping, ?WAIT]}, {cast, [{via, remora_entity, Via}, hello]}]},
     {remora_entity_ffi,
      [{call, [<<"actors">>, K, ?WAIT, fun request/1]}, {send, [<<"actors">>, K, {ok, hello}]},
       {whereis, [<<"actors">>, K]}, {lookup, [<<"actors">>, K]}, {keys, [<<"actors">>, none, 10]},
       {status, [<<"actors">>]}, {stop, [<<"actors">>, K, ?WAIT]},
       {call_singleton, [<<"actor">>, ?WAIT, fun request/1]}, {send_singleton, [<<"actor">>, {ok, hello}]}]},
     Write,
     {remora_singleton,
      [{call, [far, ping]}, {call, [near, ping, ?WAIT]}, {whereis, [far]}, {whereis, [far, ?WAIT]},
       {call, [far, never, ?BRIEF], ?GAVE_UP}, {whereis, [absent, ?BRIEF], ?GAVE_UP},
       {status, [Child]}, {token, [#{name => <<"held">>, holder => Holder}]}]},
     {remora_singleton_ffi,
      [{whereis, [<<"far">>]}, {whereis_or_wait, [<<"far">>, ?WAIT]}, {holds, [<<"near">>]}]}].

%% A hidden companion takes fewer requests, and the shim waits for it in the same way.
shim(#{is_hidden := true}) ->
    [];
shim(#{key := K, new := New, far := Far, companion := Companion}) ->
    [First, Second] = [New(), New()],
    Name = {shim, K},
    Rows = [{register_name, [Name, First, keep_local]}, {whereis_name, [Name]}, {registered_names, []},
            {send_name, [Name, hello]}, {re_register_name, [Name, Second, keep_local, [First]]},
            {withdraw_name, [Name, First]}, {unregister_name, [Name, [Second]]}, {join, [pg, Name, First]},
            {get_members, [pg, Name]}, {get_local_members, [pg, Name]}, {which_groups, [pg]},
            {broadcast, [pg, Name, hello]}, {leave, [pg, Name, First]}, {nodes, [connected]}, {connect, [Far]},
            {ping, [Far]}, {rpc, [Far, erlang, node, [], ?WAIT, #{}]}, {rpc_cast, [Far, erlang, node, [], #{}]},
            {monitor, [pg, Name]}, {monitor_scope, [pg]}],
    [{remora_shim, [{Function, [Companion | Args]} || {Function, Args} <- Rows]},
     {remora_shim, [{demonitor, {from_last, 3, fun({Ref, _}) -> [Companion, pg, Ref] end}}]}].

utilities(#{key := K, far_text := FarText}) ->
    [{remora_log,
      [{Level, ["hello"]} || Level <- [debug, info, notice, warning, error]]
      ++ [{log, [error, "hello"]}, {log, [error, "hello", #{}]}, {own, [warning, "hello", []]},
          {with_correlation, [K, fun() -> remora_log:error("hello") end]}, {set_correlation, [undefined]}
          | without_arguments([backend, level, correlation, correlation_meta, generate_correlation_id])]},
     {remora_settings_ffi,
      [{log, [error, <<"hello">>, [], none]}, {with_correlation_id, [K, fun() -> nil end]}
       | without_arguments([correlation_id, generate_correlation_id, get_log_backend, get_log_level,
                            get_max_message_size, get_max_new_atoms, is_allow_atom_creation, is_use_crypto_ids])]},
     {remora_settings,
      without_arguments([is_allow_atom_creation, is_use_crypto_ids, max_message_size, max_new_atoms,
                         max_node_atoms, new_atoms, node_atoms])},
     {remora_atoms,
      [{existing, [<<"pg">>]}, {to_atom, [<<"pg">>]}, {scope, [<<"pg">>]}, {node, [FarText]},
       {known_node, [FarText]}]},
     {remora_postgres, [{check, [fun() -> <<"postgres://shop@localhost/shop">> end]}]},
     {remora_error, [{format, [not_running]}]}].

%% It ends what the call before has returned.
undo(Function) -> {Function, {from_last, 1, fun(Result) -> [element(2, Result)] end}}.

without_arguments(Functions) -> [{Function, []} || Function <- Functions].

exempt() ->
    [{"It starts, stops or configures something, which an application does once or rarely.",
      [{remora, "child_spec/0 child_spec/1 start_link/0 start_link/1 stop/0"},
       {remora_binary, "is_wanted/1 locate/1 version/1 wanted/0"},
       {remora_cluster, "start_node/2 stop_node/0"},
       {remora_cluster_ffi, "await_cluster/2 start_node/2 stop_node/0"},
       {remora_election, "start_service/0 start_service/1 stop_service/0"},
       {remora_election_ffi, "start/1 stop/0"},
       {remora_entity, "child_spec/1 child_spec/2 child_spec/3 start_link/3"},
       {remora_entity_ffi, "serve_singleton/4 start_caller/2 start_host/4"},
       {remora_ffi, "install/0 locate/1 program_version/1 shutdown/1 start_link/3"},
       {remora_groups, "start_scope/1 stop_scope/1"},
       {remora_groups_ffi, "start_scope/1 stop_scope/1"},
       {remora_install, "install/2 main/1"},
       {remora_log, "set_backend/1 set_level/1"},
       {remora_membership, "start_service/0 start_service/1 stop_service/0"},
       {remora_membership_ffi, "start/1 stop/0"},
       {remora_native, "child_spec/1 restart/1 start_link/1"},
       {remora_native_ffi, "restart/1 start/5"},
       {remora_options, "arguments/1 check/1 companion_name/1 drain_max/0 seal/1 wants_cookie/1"},
       {remora_retry, "pause/0"},
       {remora_scope, "start/1 start/2 stop/1"},
       {remora_scope_ffi, "start/2 stop/1"},
       {remora_settings, "set_allow_atom_creation/1 set_atom_budget/1 set_max_message_size/1 set_max_new_atoms/1 "
                         "set_max_node_atoms/1 set_use_crypto_ids/1"},
       {remora_settings_ffi, "disable_logging/0 enable_logging/0 put_max_message_size/1 put_max_new_atoms/1 "
                             "set_allow_atom_creation/1 set_log_backend/1 set_log_level/1 set_use_crypto_ids/1"},
       {remora_shim, "demirror/2 mirror/1 start_scope/2 stop_scope/2"},
       {remora_singleton, "child_spec/2 child_spec/3 start_link/3"},
       {remora_singleton_ffi, "start_link/3 start_link/5 stop_time/1"},
       {remora_standby, "new/2 start_link/2"},
       {remora_sup, "child_spec/1 start_link/1 stop/0"},
       {remora_together, "await/2 start_link/0"}]},
     {"It is an operator's action on the node or the cluster.",
      [{remora, "pause/1 refresh/1 resume/1 run_once/1"},
       {remora_cluster, "disconnect/1 disconnect/2 drain/1 undrain/0"},
       {remora_cluster_ffi, "disconnect/1"},
       {remora_discovery, "pause/1 refresh/1 resume/1 run_once/1 run_once/2 shutdown/1"},
       {remora_discovery_ffi, "pause/1 refresh/1 resume/1 run_once/2"},
       {remora_election, "add_voter/1 force_recover/0 recover/0 remove_voter/1 resign/0 transfer/1"},
       {remora_election_ffi, "add_voter/1 force_recover/0 recover/0 remove_voter/1 resign/0 transfer/1"},
       {remora_ffi, "drain/1 undrain/0"},
       {remora_shim, "disconnect/2"}]},
     {"It only computes, and calls no process.",
      [{remora_atoms, "find/1"},
       {remora_cluster_ffi, "down_reason/1"},
       {remora_codec_ffi, "decode_term/2 encode_term/2 first_without_recursion/2 identity/1 is_probe/1 "
                          "placeholder_for/2 stop_probe/1"},
       {remora_codec_forms, "constant/1 labelled/1 positional/2"},
       {remora_codec_shape, "read/3 try_write/2 write/2"},
       {remora_entity, "register_name/2 unregister_name/1"},
       {remora_entity_error, "is_retryable/1 is_retryable/2"},
       {remora_function, "read_answer/2 request/2"},
       {remora_lookup, "format_ip_v6/1"},
       {remora_native, "format_error/2"},
       {remora_relay, "attempt/1"},
       {remora_reply, "correlation/1 fail_calls/2 read_address/1"},
       {remora_settings, "take_atom/0 take_node_atom/0 take_scope_atom/0"},
       {remora_text, "cut/2"}]},
     {"OTP or remora calls it, in a process that does nothing else meanwhile.",
      [{remora_database_ffi, "query_pgo/3"},
       {remora_lookup, "dns_lookup/2 epmd_names/2"},
       {remora_no_epmd, "address_please/3 listen_port_please/2 names/1 port_please/2 port_please/3 "
                        "register_node/2 register_node/3 start_link/0"},
       {remora_policy, "callback/3 highest_pid/3 keep_local/3 kill_both/3 lowest_pid/3 node_priority/3"}]},
     {"It asks OTP's code server, and is needed only until the module's names are atoms.",
      [{remora_atoms, "learn_module/1"}]},
     {"It is for an application's tests.",
      [{remora_testing_ffi, "has_peers/0 run/2 start_peer/2 stop_peer/2 with_supervisor/2"}]}].

%% ---- What the calls act on -----------------------------------------------------------------------------------

%% Each round has names and processes of its own. The processes end with the caller.
world(Far) ->
    {ok, Companion} = remora_cluster:companion(),
    {ok, FarCompanion} = erpc:call(Far, remora_cluster, companion, []),
    Caller = self(),
    New = fun() -> spawn(fun() -> await_exit(monitor(process, Caller)) end) end,
    {Holder, Child} = persistent_term:get(?MODULE),
    #{key => integer_to_binary(erlang:unique_integer([positive])), new => New, companion => Companion,
      far => Far, far_text => atom_to_binary(Far), server => global:whereis_name(server), holder => Holder,
      singleton => Child, far_companion => FarCompanion, is_hidden => remora_state:is_hidden()}.

placeholders() ->
    #{key => <<>>, new => fun erlang:self/0, companion => node(), far => node(), far_text => <<>>,
      server => self(), holder => self(), singleton => self(), far_companion => node()}.

await_exit(Monitor) -> receive {'DOWN', Monitor, process, _, _} -> ok end.

start_far() ->
    ok = remora_scope:start(rooms),
    {ok, Server} = gen_server:start({global, server}, ?MODULE, [], []),
    ok = remora_scope:join(rooms, far, Server),
    ok = remora_groups:join(far, [spawn(?MODULE, actor, []) || _ <- lists:seq(1, 40)]),
    StartActor = fun(_Key, _Token) -> Pid = spawn_link(?MODULE, actor, []), {ok, {started, Pid, subject(Pid)}} end,
    Serve = fun(_Token) ->
                    {ok, {started, Pid, Subject}} = Started = StartActor(none, none),
                    {ok, nil} = remora_entity_ffi:serve_singleton(<<"actor">>, Pid, Subject, fun accept/1),
                    Started
            end,
    keep([remora_entity:start_link(things, fun(_Key, _Token) -> start_link(none) end, #{}),
          remora_entity_ffi:start_host(<<"actors">>, [], StartActor, fun accept/1),
          remora_singleton:start_link(far, {?MODULE, start_link, []}, #{}),
          remora_singleton_ffi:start_link(<<"actor">>, [], Serve)]).

start_near(Service) ->
    ok = remora_scope:start(rooms),
    Holder = spawn(timer, sleep, [infinity]),
    ok = remora_election:campaign(held, Holder),
    {ok, Child} = Singleton = remora_singleton:start_link(near, {?MODULE, start_link, []}, #{}),
    ok = keep([Singleton, remora_entity:start_link(things, none, #{}), remora_entity_ffi:start_caller(<<"actors">>, []),
               remora_native:start_link(#{name => service, program => Service, start_timeout => ?WAIT})]),
    persistent_term:put(?MODULE, {Holder, Child}),
    [{ok, _} = remora_singleton:whereis(Name, ?WAIT) || Name <- [near, far, actor]],
    IsReady = fun() ->
                      element(1, remora_election:holds(held, Holder)) =:= ok
                          andalso remora_scope:count_members(rooms, far) =:= {ok, 1}
                          andalso remora_health:alive_count() =:= {ok, 2}
                          andalso lists:all(fun(Kind) -> is_placed(remora_entity:status(Kind)) end, [things, actors])
              end,
    remora_time:await(IsReady, ?WAIT).

is_placed({ok, #{unowned := Unowned}}) -> Unowned =:= 0.

keep(Started) -> lists:foreach(fun({ok, Pid}) -> unlink(Pid) end, Started).

subject(Pid) -> {subject, Pid, make_ref()}.
forward() -> {forward, fun accept/1, fun ignore/1}.
accept(Term) -> {ok, Term}.
ignore(_) -> nil.
request(Address) -> {ok, {ping, Address}}.

actor() ->
    receive
        {_Subject, {ping, Address}} -> remora_reply:send(Address, pong);
        _ -> ok
    end,
    actor().

start_link(_Held) -> gen_server:start_link(?MODULE, [], []).

init([]) -> {ok, []}.
handle_call(ping, _From, State) -> {reply, pong, State};
handle_call(never, _From, State) -> {noreply, State}.
handle_cast(_, State) -> {noreply, State}.
handle_info({ping, Address}, State) -> remora_reply:send(Address, pong), {noreply, State};
handle_info(_, State) -> {noreply, State}.
