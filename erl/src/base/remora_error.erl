%%% @doc The errors of this package as sentences: what was tried, what was found, what to do.
-module(remora_error).

-export([format/1]).

%% @doc Of the `Reason' in an `{error, Reason}' of any of the modules; of other terms, what they are. Nothing in it is
%% secret: no error has the cookie.
-spec format(term()) -> binary().
format({error, Reason}) -> format(Reason);
format(Reason) ->
    try <<_/binary>> = unicode:characters_to_binary(text(Reason))
    catch error:_ -> unicode:characters_to_binary(io_lib:format("Unexpected: ~0tp.", [Reason])) % A field is not text.
    end.

%% ---- starting ---------------------------------------------------------------------------------------------------------

text(not_distributed) ->
    "This VM is not distributed, or has no name of its own yet, so a companion could not connect to it. Start it with "
    "-name or -sname and a name, or call remora_cluster:start_node/2 before. To run as a cluster of one without a "
    "node name, give the start option allow_standalone => true.";
text({distribution, Carrier}) ->
    ["This VM's distribution uses ", Carrier, " (-proto_dist), so a companion could not connect. Use inet_tcp, "
     "inet6_tcp, inet_tls or inet6_tls."];
text(no_ssl_dist_optfile) ->
    "This VM uses TLS distribution without TLS options, so its companion has no certificate. Start it with erl -proto_dist "
    "inet_tls -ssl_dist_optfile FILE.";
text({vm_setting, Name, Why}) ->
    ["The companion cannot follow the setting ", term(Name), " of this VM: ", Why, "."];
text({option, Key, _}) when Key =:= cluster_size; Key =:= kubernetes_lease; Key =:= postgres_lease ->
    ["The option ", term(Key), " belongs inside the start option election: election => #{", term(Key), " => ...}."];
text({option, options, Given}) -> ["The start options must be a map, and were given as ", term(Given), "."];
text({option, Key, Value}) ->
    ["The start option ", term(Key), " was given as ", term(Value), ". The option is unknown or the value is invalid; see "
     "remora_options."];
text({discovery_option, Key, Text}) when is_binary(Text) ->
    ["The option ", term(Key), " of discovery is invalid: ", Text, ". See remora_discovery."];
text({membership_option, Key, Text}) when is_binary(Text) ->
    ["The option ", term(Key), " of membership is invalid: ", Text, ". See remora_membership."];
text({election_option, Key, Text}) when is_binary(Text) ->
    ["The option ", term(Key), " of the election is invalid: ", Text, ". See remora_election."];
text({membership, {no_socket, _} = Reason}) -> text(Reason);
text({already_started, undefined}) -> "The name could not be registered, although no process has it. The log has the cause.";
text({already_started, Pid}) ->
    ["A companion of this VM is already supervised by ", term(Pid), ". A VM has only one: use it, or stop it first."];
text({binary, {not_found, Searched}}) ->
    ["The program remora was not found in ", lists:join(", ", Searched),
     ". Run `make' in remora's checkout, set REMORA_BIN, or give the option binary => {at, Path}. "
     "If you host its releases, fetch it with `gleam run -m remora/install URL' or "
     "`mix remora.install URL'."];
text({binary, {not_executable, Path}}) ->
    ["The file ", Path, " is there, but cannot be executed: its mode does not let this user (chmod +x), or it is for another "
     "machine. Build it with `make', or for any Linux with `make REMORA_STATIC=1', or fetch it "
     "with `gleam run -m remora/install URL' or `mix remora.install URL'. "
     "It builds for Linux and macOS: on Windows or BSD, run this VM in a Linux container."];
text({binary, {wrong_version, Found, Wanted}}) ->
    ["The program reports the version ", quoted(Found), "; this package is remora ", Wanted,
     " and needs a program of the same release. Upgrade the older of the two; in a checkout, rebuild the program with `make`."];
text({Delivery, _} = Error) when Delivery =:= not_delivered; Delivery =:= maybe_handled ->
    [string:titlecase(remora_entity_error:format(Error)), "."];
text({bad_option, Key, Why}) -> ["The option ", term(Key), " of the entities ", Why, "."];
text({native, not_distributed}) -> "A native service needs a distributed VM. Start the VM with -name or -sname.";
text({native, not_supervised}) -> "No child of this VM supervises the native service.";
text({native, {bad_option, Key, Why}}) -> ["The option ", term(Key), " of the native service ", Why, "."];
text({native, {not_started, Program, Reason}}) ->
    ["The native service ", term(Program), " cannot be run: ", file:format_error(Reason), "."];
text({native, {exited, Reason}}) ->
    ["The native service exited without a status (", term(Reason), "). Run it with the same options to see why."];
text({native, {timeout, Ms}}) ->
    ["The native service was not ready within ", term(Ms), " ms. Its main function must call remora::run_service."];
text({native, {unreachable, Node}}) -> ["This VM cannot connect to the native service ", term(Node), ". The log has the cause."];
text({native, {exit_status, Status, Text}}) ->
    ["The native service exited with status ", term(Status), by_signal(Status), said(Text)];
text({native, {_Kind, Text}}) -> ["The native service could not start: ", Text, "."];
text({companion, {name_taken, Text}}) ->
    ["The companion's name is taken: ", Text, ". Choose another with the option companion => Name, or stop the node that "
     "has it."];
text({companion, {no_epmd, Text}}) ->
    ["The companion found no epmd: ", Text, ". Start one with epmd -daemon, or set ERL_EPMD_PORT to its port."
     | [[" It cannot use this VM's -epmd_module ", term(Module), "."] || Module <- [net_kernel:epmd_module()], Module =/= erl_epmd]];
text({companion, {address_in_use, Text}}) ->
    ["The companion cannot listen: ", Text, ". Give it another port, args => [\"--port\", \"0\"] for any."];
text({companion, {bad_address, Text}}) ->
    ["The companion cannot listen there: ", Text, ". Give an address of this machine."];
text({companion, {usage, Text}}) ->
    ["The companion refused its options: ", Text, ". See the options args, config and cookie_file."];
text({companion, {exit_status, Status, Text}}) ->
    ["The companion exited with status ", term(Status), by_signal(Status), said(Text)];
text({companion, {not_started, Reason}}) ->
    ["The companion's program could not be started by open_port/2: ", term(Reason), ". Check the system's process and file "
     "limits."];
text({companion, {timeout, Ms}}) ->
    ["The companion was started, but was not ready within ", term(Ms), " ms. Check its log, or raise the option "
     "start_timeout."];
text({companion, {cookie_mismatch, Node}}) ->
    ["The node ", text_of(Node), " refused the handshake, most likely because its cookie differs. Give both the same one, "
     "with -setcookie, erlang:set_cookie/2 or ~/.erlang.cookie."];
text({companion, {closed_unanswered, Node, Port}}) ->
    ["Port ", term(Port), " of ", text_of(Node), " accepts the connection and closes it unanswered. A proxy or "
     "service mesh must pass that port as well as the VM's: give inet_dist_listen_min and _max a range of "
     "two ports, and list both."];
text({companion, {hung, Node}}) ->
    ["The companion ", text_of(Node), " hangs: its port accepts connections, but it does not answer. Resume or restart its "
     "process."];
text({companion, {tls, Node, Text}}) ->
    ["The TLS connection between this VM and ", text_of(Node), " failed: ", Text, ". The two connect like any other nodes: "
     "the certificate must be valid, name this host, and serve both as client and as server."];
text({companion, {unreachable, Node}}) ->
    ["There is no node ", text_of(Node), ": epmd does not know it, or nothing listens on its port. Start it, or correct "
     "the name and host."];
text({companion, {no_door, Node}}) ->
    ["The node ", text_of(Node), " answers, but is not a companion: it has no process named remora. Name a node that runs "
     "`remora run'."];
text({companion, {not_owner, Node}}) ->
    ["The companion ", text_of(Node), " does not serve this VM. Start it with --app-node ", atom_to_binary(node()), "."];
text({companion, {protocol, Found, Wanted}}) ->
    ["The companion speaks version ", term(Found), " of the protocol; this package speaks ", term(Wanted), ". Use both "
     "of the same release."];
text({companion, {too_old, Node}}) ->
    ["The companion ", text_of(Node), " runs a release before 0.8.0. Upgrade the whole cluster to 0.8.0 first, and then "
     "each sidecar before its VM."];
text({durable_too_old, Version}) ->
    ["remora_durable ", Version, " is older than 0.8.0, and does not run on this remora. Upgrade both packages to 0.8.0 on "
     "the whole cluster first, and then both together."];
text({companion, {lost, Node, Reason}}) ->
    ["The companion ", text_of(Node), " disconnected while this VM was restoring its state: ", term(Reason), ". The package "
     "retries; see the log for the cause."];

%% ---- calls ------------------------------------------------------------------------------------------------------------

text(not_running) ->
    "Remora is not started, or the call needs the companion (status, connecting) and the companion is restarting. "
    "remora_events reports when it is up.";
text(timeout) ->
    "The companion, or the node behind it, did not answer in time. For a write, it can also mean that a restarting "
    "companion was not back in time. Whether the request was carried out is not known; check before you "
    "repeat one that must not run twice.";
text({taken, Pid}) -> ["The name belongs to the process ", term(Pid), " on ", text_of(node(Pid)), "."];
text(already_named) ->
    "The process already has a global name, and can have only one. Unregister that name first.";
text({member_timeout, Node}) ->
    ["The node ", text_of(Node), " did not answer, so nothing was registered. Retry; a node that stays silent is "
     "disconnected after net_ticktime."];
text({timeout, Node}) when is_atom(Node) -> text({member_timeout, Node});
text(busy) ->
    "Too many registrations are pending, or another change of the voters is in progress. Retry later.";
text(not_found) -> "No process has this name.";
text(not_joined) -> "The process is not a member of the group through this companion.";
text(no_member) -> "The group has no members.";
text({no_scope, Scope}) ->
    ["The scope ", term(Scope), " is not started on this node. For remora_scope, call remora_scope:start/1. For "
     "remora_groups, call remora_groups:start_scope/1 or list it in the start option pg_scopes."];
text(name_taken) -> "Another process of the companion has this name, so a scope cannot have it.";
text(system_limit) ->
    "A limit of the companion is reached, such as 256 native scopes, 1,024 pg scopes, 1,000,000 groups or local members "
    "in a pg scope, or 64 KiB for a group's name. `remora status' shows the limits that are filling up.";
text(badarg) -> "An argument is of the wrong type.";
text({badarg, {_Name, _Message}}) -> text(not_found);
text(not_sent) -> "The C-node is not connected to that node and was told not to dial it, so nothing has run.";
text(unknown_stream) -> "The C-node has no stream with this reference.";
text({nodedown, Node}) ->
    ["The node ", text_of(Node), " could not be reached, or was lost before it answered. The request may have run."];
text({undef, {Module, Function, Arity}}) ->
    ["There is no function ", text_of(Module), ":", text_of(Function), "/", term(Arity), " on that node."];
text({raised, Class, Reason}) -> ["The function raised ", text_of(Class), ": ", term(Reason), "."];
text({badrpc, {signal, Reason}}) ->
    ["The function was ended by the exit signal ", term(Reason), ". It may have run in part or in full."];
text({badrpc, companion_down}) ->
    "This VM lost its companion during the call. The function may have run.";
text({badrpc, Reason}) -> ["The call has no result: ", term(Reason), ". The function may have run."];
text({too_large, Bytes, Max}) ->
    ["The message takes ", term(Bytes), " bytes, more than ", term(Max), ". Send less at a time, or raise "
     "remora_settings:set_max_message_size/1."];
text(noproc) -> "There is no such process.";
text({exit, Reason}) -> ["The process exited before it answered: ", term(Reason), "."];
text(not_connected) -> "The node is not connected.";
text({left, Pending}) when is_list(Pending) ->
    ["The drain did not finish in time and continues. Still pending: ", lists:join("; ", Pending), "."];

%% ---- native scopes and singletons -------------------------------------------------------------------------------------

text(key_too_large) -> "The key is larger than 1 KiB in the external term format.";
text(metadata_too_large) -> "The metadata is larger than 4 KiB in the external term format.";
text(full) ->
    "This VM has reached its limit in the scope: 4,000,000 entries, or 1 GiB of keys and metadata. "
    "For a fenced name, the cluster may have reached its limit of 10,000 named elections.";
text(draining) -> "This node is draining, so it wins no fenced name. Register it on another node.";
text(not_local) -> "The process runs on another node. Make the call on that node.";
text(not_there) -> "No process of this VM holds the name, or the process is not a member of the group.";
text(withdrawn) -> "The process exited, or the name was unregistered, before the registration completed.";
text(fenced) -> "A fenced name cannot move to another process. Unregister it, then register the new process.";
text(not_fenced) -> "The name has no fencing token, because it was not registered with mode => fenced.";
text(nobody) -> "The singleton is not running on any node now. remora_singleton:whereis/2 waits for it.";
text({lost, Reason}) -> ["The singleton exited during the call and may have handled the request: ", term(Reason), "."];

%% ---- discovery --------------------------------------------------------------------------------------------------------

text(not_configured) ->
    "The service is not configured. Discovery needs discovery => #{sources => [...]}; an election needs cluster_size, "
    "postgres_lease, kubernetes_lease or voters.";
text(paused) -> "Discovery is paused. Call remora_discovery:resume/1.";
text(shut_down) -> "Discovery was shut down. Restart remora to start it again.";
text({discovery_failed, Failures}) when is_list(Failures) ->
    ["Some discovery sources failed, so no node was disconnected. ",
     lists:join(" ", [[text_of(Source), ": ", Text, "."] || {Source, _Cause, Text} <- Failures])];
text({connect_failed, Nodes}) when is_list(Nodes) -> ["Not connected: ", each(Nodes), "."];
text({disconnect_failed, Nodes}) when is_list(Nodes) -> ["Not disconnected: ", each(Nodes), "."];

%% ---- membership and election ------------------------------------------------------------------------------------------

text(not_started) -> "The service is not started. Call its start_service/1, or start remora with its options.";
text({no_socket, Text}) when is_binary(Text) ->
    ["The companion cannot open the port for membership's datagrams: ", Text, ". Give it another one with the option port."];
text({metadata_too_large, Bytes, Max}) ->
    ["The metadata takes ", term(Bytes), " bytes, more than ", term(Max), ". Metadata is gossiped to every node, so make it "
     "smaller."];
text({event_too_large, Bytes, Max}) ->
    ["The event takes ", term(Bytes), " bytes, more than ", term(Max), ". It goes to every node; send a reference to more."];
text(unknown_node) -> "The node is unknown, not connected, or does not run this service.";
text(no_leader) -> "There is no leader. An election needs a majority of the voters, or its lease in PostgreSQL or Kubernetes.";
text(not_leader) -> "This node is not the leader, or its lease has expired.";
text(is_voter) -> "The node is a voter already.";
text(not_voter) -> "The node is not a voter.";
text(too_many) ->
    "A limit of the election is reached: 31 voters, 10,000 names, 10,000 campaigns of one node, or 1,024 candidates for "
    "one name.";
text(automatic_voters) -> "The voters are chosen automatically. Drain or stop a node to take its vote away.";
text(not_automatic) -> "Only automatic voters (cluster_size) are recovered this way, not named ones or a Lease.";
text(has_leader) -> "There is a leader, so there is nothing to recover.";
text(node_runs) ->
    "A listed node still runs, so a new cluster could run each singleton twice. Stop it, or use "
    "force_recover or `remora election recover --force`.";
text(starting) -> "The singleton's start function is running on this node.";
text(ignored) -> "The singleton's start function returned ignore, so this node does not run it.";
text({start_failed, Reason}) -> ["The singleton failed to start on this node, which will try again: ", remora_failure:describe(Reason), "."];
text(stale_token) -> "The fencing token belongs to a former leader.";
text(unknown_token) -> "No leader was ever given this fencing token.";
text(stopped) -> "The election was stopped during the call.";
text(not_campaigning) -> "The process does not campaign for this name.";
text(not_held) -> "The process does not hold the name, or its lease has expired.";
text({only, Alive}) -> ["Too few VMs were alive when the timeout expired: ", term(Alive), ", including this one."];

%% ---- installing the program -------------------------------------------------------------------------------------------

text(no_url) -> "No URL was given. Pass the URL of the directory with the programs, as an argument or in REMORA_PROGRAMS.";
text(no_list) ->
    "This is not a released package: it has no list of programs. Build one with make, and set REMORA_BIN to it.";
text({platform, Machine}) ->
    ["There is no program for ", Machine, ". On Linux or macOS, build one with make and set REMORA_BIN to it; elsewhere, run the VM "
     "in a Linux container."];
text({not_fetched, Url, Why}) -> ["Could not fetch ", Url, ": ", Why, "."];
text({wrong_hash, Url}) -> ["The file at ", Url, " is not the program of this release: its SHA-256 differs. Nothing was changed."];
text({not_written, Path, Why}) -> ["Could not write ", Path, ": ", file:format_error(Why), "."];

%% ---- the rest ---------------------------------------------------------------------------------------------------------

text({no_such_atom, Text}) ->
    ["There is no atom ", quoted(Text), ", and creating atoms is disabled. Load the module that defines it, or see "
     "remora_settings:set_allow_atom_creation/1."];
text({atom_budget, Max}) ->
    ["The budget of ", term(Max), " new atoms is spent. Atoms are never freed: see remora_settings:set_max_new_atoms/1."];
text({too_long, Text}) -> ["An atom has at most 255 characters; this text has more: ", quoted(head(Text)), "..."];
text(node_budget) -> "The budget of atoms for node names is spent. Raise it with remora_settings:set_max_node_atoms/1.";
text(no_crypto) -> "The application crypto is not installed.";
text(host_unknown) -> "The host in the node's name is not known.";
text(no_epmd) -> "No epmd answers there. Start one with epmd -daemon.";
text(epmd_failed) -> "The service on the epmd port of the node's host does not answer like an epmd.";
text(not_registered) -> "epmd answers, but does not know such a node.";
text(other_cluster) -> "Its cluster_id or requirements differ from this node's.";
text(unreachable) -> "Nothing listens at the node's port.";
text(closed_unanswered) ->
    "The node's port accepts the connection and closes it unanswered. A proxy or service mesh may not "
    "pass that port, or only one of the two nodes uses TLS.";
text(handshake_closed) -> "The node closed the handshake; most likely the cookies differ.";
text(bad_cookie) -> "The cookies differ.";
text(name_in_use) -> "Another node with this node's name is connected there. Give one of them another name.";
text(wrong_name) -> "A different node answers at the node's port: its epmd is out of date, or the port is forwarded.";
text(not_allowed) ->
    "The other node does not allow this one (see net_kernel:allow/1 there); or, for stop_node/0, this VM got its name on "
    "the command line and cannot give it up; or, for remora_shim, this VM is not the C-node's --app-node.";
text(missing_flags) -> "The node is older than OTP 25. Upgrade it.";
text(malformed) -> "The service on the node's port does not speak Erlang's distribution handshake.";
text(leaving) -> "The companion is shutting down and makes no new connections.";
text(connection_closed) -> "The node closed the connection, or exited.";
text(already_started) -> "This VM is already distributed.";
text(bad_name) -> "A node name is NAME@HOST, of at most 255 characters.";
text({name_taken, Node}) -> ["epmd knows a node ", text_of(Node), " already."];
text({failed, Reason}) -> ["net_kernel did not start: ", term(Reason), "."];
text({failed_to_start_child, _, Reason}) -> text(Reason);
text({shutdown, Reason}) -> text(Reason);
text({Reason, {child, _, _, _, _, _, _, _, _, _}}) -> text(Reason);
text(Other) -> ["Unexpected: ", term(Other), "."].

by_signal(Status) when Status > 128 -> [" (signal ", term(Status - 128), ")"];
by_signal(_) -> "".

said(<<>>) -> ", and printed nothing.";
said(Text) -> [". Its last output was: ", Text].

term(Term) -> io_lib:format("~0tP", [Term, 20]).

each(Nodes) -> lists:join("; ", [[text_of(Node), because(Reason)] || {Node, Reason} <- Nodes]).

%% A sentence within one, where there is one for it; else the word itself.
because(Reason) ->
    case {format(Reason), Reason} of
        {<<"Unexpected: ", _/binary>>, Word} when is_atom(Word) ->
            [": ", string:replace(atom_to_binary(Word), "_", " ", all)];
        {<<"Unexpected: ", _/binary>>, Words} when is_binary(Words) -> [": ", Words];
        {<<First, Rest/binary>>, _} -> [", because ", string:lowercase(<<First>>), string:trim(Rest, trailing, ".")]
    end.

text_of(Text) when is_binary(Text) -> Text;
text_of(Atom) -> atom_to_binary(Atom).

quoted(Text) ->
    case unicode:characters_to_binary(Text) of
        Valid when is_binary(Valid) -> ["\"", Valid, "\""];
        _ -> term(Text)
    end.

head(Text) -> string:slice(Text, 0, 40).
