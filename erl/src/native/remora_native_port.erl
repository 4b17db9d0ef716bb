%%% @doc Runs one native service as a port. It starts when the service is ready and connected, and exits when the service does.
%%% @private
-module(remora_native_port).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type options() :: #{name := atom() | binary(), node := node(), program := file:filename_all(), args := [unicode:chardata()],
                     visibility := hidden | visible, start_timeout := timeout(), _ => _}.

-define(FOLLOW_MS, 1_000).  % OTP announces no change of the VM's settings, so they are polled.
-define(NAME_FREE_MS, 6_000). % The service of a VM that was killed exits within 5 s (cnode/cli/service.cpp).
-define(EXIT_STATUS_MS, 500).
-define(WAITING_MAX, 100).  % With more messages in the mailbox, lines below `warning' are dropped and counted.

-record(state, {
    name :: atom() | binary(),
    node :: node(),
    batcher = none :: reference() | none | unbatched,
    port :: port(),
    process :: remora_process:process(),
    output = remora_output:new() :: remora_output:output(),
    last_line = <<>> :: binary(),
    dropped = 0 :: non_neg_integer(),
    followed = new :: remora_vm_settings:followed() | new
}).

%% The caller is unlinked before a failed start, so that it gets the error as a value without trapping exits.
-spec start_link(options()) -> gen_server:start_ret().
start_link(Options) -> gen_server:start_link(?MODULE, {self(), Options}, []).

-spec init({pid(), options()}) -> {ok, #state{}} | {stop, {shutdown, {native, remora_native:start_error()}}}.
init({Parent, Options}) ->
    process_flag(trap_exit, true),
    case start_after_predecessor(Options) of
        {ok, #state{name = Name, node = Node} = State} ->
            _ = remora_native_services:claim(Node) andalso
                remora_native_services:publish(#{name => iolist_to_binary(io_lib:format("~ts", [Name])), node => Node, state => running,
                                                 crashes => 0, is_crash_loop => false, last_exit => none}),
            {ok, watch(State)};
        {error, Reason} ->
            unlink(Parent),
            {stop, {shutdown, {native, Reason}}}
    end.

start_after_predecessor(#{node := Node, start_timeout := Timeout} = Options) ->
    Deadline = remora_time:deadline(Timeout),
    case start(Options, Deadline) of
        {error, {name_taken, _}} = Taken ->
            Until = min(Deadline, remora_time:deadline(?NAME_FREE_MS)),
            case not remora_native_batcher:is_running(Node) andalso await_free_name(Node, Until) of
                true -> start(Options, Deadline);
                false -> Taken
            end;
        Result -> Result
    end.

await_free_name(Node, Deadline) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    case {erl_epmd:names({127, 0, 0, 1}), remora_time:left(Deadline)} of
        {{ok, Names}, Left} when Left > 0 ->
            not lists:keymember(Name, 1, Names) orelse receive after 100 -> await_free_name(Node, Deadline) end;
        _ -> false
    end.

is_connected(Node) -> lists:member(Node, nodes(connected)).

start(#{program := Program, start_timeout := Timeout} = Options, Deadline) ->
    Cookie = remora_program:cookie_line(maps:get(node, Options)),
    try open(Options) of
        #state{port = Port} = State ->
            remora_process:tell_port(Port, [[remora_vm_tls:handover() || remora_vm_tls:is_used()], Cookie]),
            await_ready(follow(State), Timeout, Deadline)
    catch
        error:Reason -> {error, {not_started, Program, Reason}}
    end.

%% The cookie travels on standard input, where other users cannot read it.
open(#{name := Name, node := Node, program := Program, args := Given, visibility := Visibility}) ->
    Own = [unicode:characters_to_binary(Arg) || Arg <- Given],
    Args = ["--name", atom_to_binary(Node), "--cookie-file", "-", "--lifeline", "stdin", "--log-format", "term"]
        ++ ["--hidden" || Visibility =:= hidden]
        ++ ["--dist-tls-from-vm" || remora_vm_tls:is_used()]
        ++ remora_vm_settings:arguments(Own)
        ++ Own,
    Port = open_port({spawn_executable, Program},
                     [{args, Args}, {env, [{"REMORA_COOKIE", false} | remora_vm_settings:environment()]},
                      stream, binary, exit_status, stderr_to_stdout, use_stdio, hide]),
    #state{name = Name, node = Node, port = Port, process = remora_process:of_port(Port)}.

await_ready(#state{port = Port} = State, Timeout, Deadline) ->
    receive
        {Port, {data, Data}} ->
            case read(Data, State) of
                {true, Ready} -> connect(Ready);
                {false, Next} -> await_ready(Next, Timeout, Deadline)
            end;
        {Port, {exit_status, Status}} -> refuse(remora_program:start_error(Status, last_line(State)), State);
        {'EXIT', Port, Reason} -> refuse({exited, Reason}, State) % It exited before it had read its input.
    after remora_time:left(Deadline) ->
        refuse({timeout, Timeout}, State)
    end.

connect(#state{node = Node} = State) ->
    case net_kernel:connect_node(Node) of
        true -> {ok, State};
        _ -> refuse({unreachable, Node}, State)
    end.

refuse(Reason, State) ->
    stop(State),
    {error, Reason}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown_request}, #state{}}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Request, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({Port, {data, Data}}, #state{port = Port} = State) ->
    {_, Next} = read(Data, State),
    {noreply, Next};
handle_info({Port, {exit_status, Status}}, #state{port = Port, node = Node} = State) ->
    Last = last_line(State),
    remora_log:own(error, "the native service ~ts exited ~ts", [Node, remora_program:describe_exit(Status)]),
    {stop, {shutdown, {native, {exit_status, Status, Last}}}, State};
handle_info({'EXIT', Port, Reason}, #state{port = Port} = State) ->
    {stop, {shutdown, {native, {exited, Reason}}}, State};
handle_info(follow, State) ->
    {noreply, watch(follow(State))};
handle_info(exited, #state{node = Node} = State) ->
    _ = last_line(State),
    remora_log:own(error, "the native service ~ts exited; its status is unknown, because a child of it still runs", [Node]),
    {stop, {shutdown, {native, {exited, unknown}}}, State};
handle_info({'DOWN', Batcher, _, _, Reason}, #state{batcher = Batcher} = State) ->
    {noreply, State#state{batcher = case Reason of {shutdown, unbatched} -> unbatched; _ -> none end}};
handle_info(_Other, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, State) -> stop(State).

stop(#state{port = Port, process = Process, node = Node}) ->
    remora_program:stop(Port, Process, ["the native service ", atom_to_binary(Node)]).

follow(#state{port = Port, node = Node, followed = Before} = State) ->
    {Line, Now} = remora_vm_settings:follow(Before, remora_vm_settings:cookie(Node)),
    _ = Line =:= [] orelse remora_process:tell_port(Port, Line),
    State#state{followed = Now}.

%% A port reports an exit only when its output has ended, which a child of the service can delay for ever.
watch(#state{name = Name, node = Node, process = Process, batcher = Batcher} = State) ->
    _ = erlang:send_after(?FOLLOW_MS, self(), follow),
    case is_connected(Node) of
        true when Batcher =:= none -> State#state{batcher = remora_native_batcher:start(Name, Node)};
        true -> State;
        false ->
            _ = remora_process:is_gone(Process) andalso erlang:send_after(?EXIT_STATUS_MS, self(), exited),
            State
    end.

%% Also returns whether the service has reported that it is ready.
read(Data, #state{output = Output} = State) ->
    {Events, Rest} = remora_output:bytes(Data, Output),
    {lists:member(ready, Events), lists:foldl(fun log/2, State#state{output = Rest}, Events)}.

last_line(#state{output = Output} = State) ->
    (lists:foldl(fun log/2, State, remora_output:rest(Output)))#state.last_line.

log(ready, State) -> State;
log({Level, Meta, Text}, #state{node = Node, dropped = Dropped} = State) ->
    {message_queue_len, Waiting} = process_info(self(), message_queue_len),
    case Waiting > ?WAITING_MAX andalso logger:compare_levels(Level, warning) =:= lt of
        true -> State#state{last_line = Text, dropped = Dropped + 1};
        false ->
            _ = Dropped > 0 andalso remora_log:own(notice, "~b log lines of ~ts were dropped", [Dropped, Node]),
            logger:log(Level, "~ts: ~ts", [Node, Text], Meta#{remora => native, service => Node}),
            State#state{last_line = Text, dropped = 0}
    end.
