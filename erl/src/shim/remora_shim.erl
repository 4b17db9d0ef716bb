%%% @doc Forwards operations on names, groups, RPC and monitors to a C-node.
%%%
%%% This module has no process and no table, and needs nothing else of remora. Start the C-node with
%%% this VM as its owner, and give its name to each function:
%%%
%%% ```
%%% remora run --name c@127.0.0.1 --app-node app@127.0.0.1
%%%
%%% yes = remora_shim:register_name('c@127.0.0.1', printer, self(), random_exit).
%%% '''
%%%
%%% Each function sends the control request of its name, and returns the C-node's reply as it is. An
%%% argument of the wrong type is answered with `{error, badarg}'. Other VMs than the owner may only
%%% read, and get `{error, not_allowed}' otherwise. As with `global' and `pg', a call has no timeout,
%%% and exits if the C-node is lost. A message or an RPC for a full connection makes its caller wait.
%%%
%%% The rest of the package is built on these functions. It supervises the C-node, reads from a local
%%% replica, and restores names and memberships after a restart. Do not use this module to write to a
%%% companion that the package manages, because its replica would not know those writes as its own.
-module(remora_shim).

%% Names
-export([register_name/4, re_register_name/5, unregister_name/3, withdraw_name/3, whereis_name/2,
         registered_names/1, send_name/3]).
%% Groups
-export([start_scope/2, stop_scope/2, join/4, leave/4, get_members/3, get_local_members/3,
         which_groups/2, broadcast/4]).
%% RPC
-export([rpc/7, rpc_cast/6]).
%% Nodes and monitors
-export([connect/2, disconnect/2, ping/2, nodes/2, mirror/1, demirror/2, monitor/3, monitor_scope/2,
         demonitor/3]).

-export_type([cnode/1, policy/0, rpc_options/0, rpc_error/0]).

-type cnode(Result) :: node() | fun((Request :: term()) -> Result).
%% The C-node's name, or a function that delivers the request in its own way, for example with a
%% timeout. The operation then returns that function's result.

-type policy() :: random_exit | random_notify | notify_all | lowest_pid | highest_pid | keep_local
                | kill_both | {node_priority, [node()]}.
%% Resolves the conflict when two nodes meet that have one name for two processes. The first three
%% are those of `global'. The others need the module `remora_policy' on the holder's VM.

-type rpc_options() :: #{group_leader => pid(), correlation => unicode:chardata(), dial => boolean(),
                         wait => boolean(), after_casts => boolean()}.
%% The function's output goes to the group leader, by default to the C-node's log. That log names the
%% call by its correlation id. With `dial => false', a call to an unconnected node is `not_sent'.
%% With `wait => false', a cast that would wait is `busy'. With `after_casts => true', a call does
%% not overtake large casts.

-type rpc_error() :: timeout | not_sent | {nodedown, node()} | {undef, mfa()}
                   | {raised, error | exit | throw, Reason :: term()} | {badrpc, term()}.

-type error(Reason) :: {error, Reason | badarg | not_allowed | system_limit}.
-type name_error() :: error({timeout, node()} | busy).
-type scope_error() :: error({no_scope, atom()}).

%% ---- Names --------------------------------------------------------------------------------------

%% @doc Registers a name of OTP's `global'. `named' means that the process already has another name.
-spec register_name(cnode(R), Name :: term(), pid(), policy()) ->
    yes | {no, {taken, pid()} | named} | name_error() | R.
register_name(CNode, Name, Pid, Policy) -> forward(CNode, {register_name, Name, Pid, Policy}).

%% @doc Gives the name to Pid if it is free or belongs to one of the holders.
-spec re_register_name(cnode(R), Name :: term(), pid(), policy(), Holders :: [pid()]) ->
    yes | {no, {taken, pid()}} | name_error() | R.
re_register_name(CNode, Name, Pid, Policy, Holders) ->
    forward(CNode, {re_register_name, Name, Pid, Policy, Holders}).

%% @doc Removes the name if it belongs to one of the holders, so a late request does no harm.
-spec unregister_name(cnode(R), Name :: term(), Holders :: [pid()]) ->
    ok | {no, {taken, pid()}} | name_error() | R.
unregister_name(CNode, Name, Holders) -> forward(CNode, {unregister_name, Name, Holders}).

%% @doc Cancels the registrations of this name for this process that still wait for the lock.
-spec withdraw_name(cnode(R), Name :: term(), pid()) -> ok | name_error() | R.
withdraw_name(CNode, Name, Pid) -> forward(CNode, {withdraw_name, Name, Pid}).

-spec whereis_name(cnode(R), Name :: term()) -> pid() | undefined | R.
whereis_name(CNode, Name) -> forward(CNode, {whereis_name, Name}).

-spec registered_names(cnode(R)) -> [Name :: term()] | R.
registered_names(CNode) -> forward(CNode, registered_names).

%% @doc Sends a message to the holder of the name, and returns the holder.
-spec send_name(cnode(R), Name :: term(), Message :: term()) ->
    pid() | error({badarg, {Name :: term(), Message :: term()}}) | R.
send_name(CNode, Name, Message) -> forward(CNode, {send_name, Name, Message}).

%% ---- Groups -------------------------------------------------------------------------------------

%% @doc Takes part in a scope of OTP's `pg'. The default scope `pg' runs from the start.
-spec start_scope(cnode(R), Scope :: atom()) -> ok | error(name_taken) | R.
start_scope(CNode, Scope) -> forward(CNode, {start_scope, Scope}).

-spec stop_scope(cnode(R), Scope :: atom()) -> ok | scope_error() | R.
stop_scope(CNode, Scope) -> forward(CNode, {stop_scope, Scope}).

-spec join(cnode(R), Scope :: atom(), Group :: term(), pid() | [pid()]) -> ok | scope_error() | R.
join(CNode, Scope, Group, PidOrPids) -> forward(CNode, {join, Scope, Group, PidOrPids}).

-spec leave(cnode(R), Scope :: atom(), Group :: term(), pid() | [pid()]) ->
    ok | not_joined | scope_error() | R.
leave(CNode, Scope, Group, PidOrPids) -> forward(CNode, {leave, Scope, Group, PidOrPids}).

-spec get_members(cnode(R), Scope :: atom(), Group :: term()) -> [pid()] | scope_error() | R.
get_members(CNode, Scope, Group) -> forward(CNode, {get_members, Scope, Group}).

%% @doc The members that have joined through this C-node.
-spec get_local_members(cnode(R), Scope :: atom(), Group :: term()) -> [pid()] | scope_error() | R.
get_local_members(CNode, Scope, Group) -> forward(CNode, {get_local_members, Scope, Group}).

-spec which_groups(cnode(R), Scope :: atom()) -> [Group :: term()] | scope_error() | R.
which_groups(CNode, Scope) -> forward(CNode, {which_groups, Scope}).

%% @doc Sends a message to every member, and returns their number.
-spec broadcast(cnode(R), Scope :: atom(), Group :: term(), Message :: term()) ->
    {ok, non_neg_integer()} | scope_error() | R.
broadcast(CNode, Scope, Group, Message) -> forward(CNode, {broadcast, Scope, Group, Message}).

%% ---- RPC ----------------------------------------------------------------------------------------

%% @doc Calls a function on a node, as `erpc' does. After a timeout the function may still run.
-spec rpc(cnode(R), node(), module(), atom(), [term()], timeout(), rpc_options()) ->
    {ok, Result :: term()} | error(rpc_error()) | R.
rpc(CNode, Node, Module, Function, Args, Timeout, Options) ->
    forward(CNode, {rpc, Node, Module, Function, Args, Timeout, Options}).

%% @doc Starts the call, and does not wait for its result. As `erpc:cast/4' does, it waits for as
%% long as the connection is full.
-spec rpc_cast(cnode(R), node(), module(), atom(), [term()], rpc_options()) ->
    ok | error(not_sent | busy) | R.
rpc_cast(CNode, Node, Module, Function, Args, Options) ->
    forward(CNode, {rpc_cast, Node, Module, Function, Args, Options}).

%% ---- Nodes and monitors -------------------------------------------------------------------------

-spec connect(cnode(R), node()) -> ok | error(atom()) | R.
connect(CNode, Node) -> forward(CNode, {connect, Node}).

-spec disconnect(cnode(R), node()) -> ok | error(not_connected) | R.
disconnect(CNode, Node) -> forward(CNode, {disconnect, Node}).

-spec ping(cnode(R), node()) -> pong | pang | error(badarg) | R.
ping(CNode, Node) -> forward(CNode, {ping, Node}).

%% @doc The nodes that the C-node is connected to.
-spec nodes(cnode(R), visible | hidden | connected) -> [node()] | error(badarg) | R.
nodes(CNode, Which) -> forward(CNode, {nodes, Which}).

%% @doc Monitors nodes, names and groups. The caller gets the present state and then every change, as
%% `{remora_mirror, Ref, FromVersion, ToVersion, Changes}', and must skip changes that it does not know.
%%
%% ```
%% {up, Node, visible | hidden}     {down, Node, Reason}
%% {name, Name, Pid}                {unname, Name}
%% {join, Scope, Group, Pids}       {leave, Scope, Group, Pids}
%% '''
%%
%% The change `synced' ends the present state. Use `erlang:monitor/2' for a single process.
-spec mirror(cnode(R)) -> {ok, reference()} | error(badarg) | R.
mirror(CNode) -> forward(CNode, mirror).

-spec demirror(cnode(R), reference()) -> ok | error(unknown_stream) | R.
demirror(CNode, Ref) -> forward(CNode, {demirror, Ref}).

%% @doc As `pg:monitor/2': returns the members, and the caller gets `{Ref, join | leave, Group, Pids}'.
-spec monitor(cnode(R), Scope :: atom(), Group :: term()) -> {reference(), [pid()]} | scope_error() | R.
monitor(CNode, Scope, Group) -> forward(CNode, {monitor, Scope, Group}).

%% @doc The same for all groups of a scope.
-spec monitor_scope(cnode(R), Scope :: atom()) ->
    {reference(), #{Group :: term() => [pid()]}} | scope_error() | R.
monitor_scope(CNode, Scope) -> forward(CNode, {monitor_scope, Scope}).

-spec demonitor(cnode(R), Scope :: atom(), reference()) -> ok | false | scope_error() | R.
demonitor(CNode, Scope, Ref) -> forward(CNode, {demonitor, Scope, Ref}).

%% A deferred reply lacks the caller's `seq_trace' token, and would clear it.
forward(Node, Request) when is_atom(Node) ->
    Token = seq_trace:get_token(),
    Reply = gen_server:call({remora, Node}, Request, infinity),
    _ = seq_trace:set_token(Token),
    Reply;
forward(Deliver, Request) -> Deliver(Request).
