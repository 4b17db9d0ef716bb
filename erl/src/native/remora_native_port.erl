%%% @doc One run of a native service's program. The process owns the port, logs the output and keeps
%%% a batcher running.
%%%
%%% It sends its parent `{ready, self()}' when the service is connected, and exits with `{shutdown,
%%% Cause}' when the program does or its start fails. The parent sees to it that the program has
%%% ended (remora_native_child).
%%% @private
-module(remora_native_port).

-export([start_link/2]).
-export([init/3]).
-export_type([options/0]).

-type options() :: #{name := binary(), node := node(), program := file:filename_all(),
                     args := [unicode:chardata()], visibility := hidden | visible,
                     start_timeout := timeout()}.

-define(FOLLOW_MS, 1_000).  % OTP announces no change of the VM's settings, so they are polled.
-define(EXIT_STATUS_MS, 500).
-define(BATCHER_MS, 100).
%% With more messages in the mailbox, lines below `warning' are dropped and counted.
-define(WAITING_MAX, 100).

-record(state, {
    parent :: pid(),
    node :: node(),
    batcher = none :: reference() | none | unbatched,
    port :: port(),
    process :: remora_process:process(),
    output = remora_output:new() :: remora_output:output(),
    last_line = <<>> :: binary(),
    dropped = 0 :: non_neg_integer(),
    followed = new :: remora_vm_settings:followed() | new
}).

%% @doc Returns as soon as the program has a process. The caller must trap exits.
-spec start_link(options(), ReadyBy :: remora_time:deadline()) ->
    {ok, pid(), remora_process:process()} | {error, Reason :: term()}.
start_link(Options, Deadline) ->
    Pid = proc_lib:spawn_link(?MODULE, init, [self(), Options, Deadline]),
    receive
        {opened, Pid, Process} -> {ok, Pid, Process};
        {'EXIT', Pid, Reason} -> {error, Reason}
    end.

-spec init(pid(), options(), remora_time:deadline()) -> no_return().
init(Parent, #{node := Node, program := Program, start_timeout := Timeout} = Options, Deadline) ->
    process_flag(trap_exit, true),
    Port = try open(Options) catch error:Reason -> stop({not_started, Program, Reason}) end,
    Process = remora_process:of_port(Port),
    Parent ! {opened, self(), Process},
    Tls = [remora_vm_tls:handover() || remora_vm_tls:is_used()],
    remora_process:tell_port(Port, [Tls, remora_program:cookie_line(Node)]),
    State = #state{parent = Parent, node = Node, port = Port, process = Process},
    Ready = await_ready(follow(State), Timeout, Deadline),
    connect(Node),
    #state{batcher = Batcher} = Serving = watch(Ready),
    %% The calls that have waited come all at once, so they should find the batcher.
    _ = receive
            batching -> ok;
            {'DOWN', Batcher, _, _, _} = Down -> self() ! Down
        after ?BATCHER_MS -> ok
        end,
    Parent ! {ready, self()},
    loop(Serving).

%% The cookie travels on standard input, where other users cannot read it.
open(#{node := Node, program := Program, args := Given, visibility := Visibility}) ->
    Own = [unicode:characters_to_binary(Arg) || Arg <- Given],
    Args = ["--name", atom_to_binary(Node), "--cookie-file", "-", "--lifeline", "stdin",
            "--log-format", "term"]
        ++ ["--hidden" || Visibility =:= hidden]
        ++ ["--dist-tls-from-vm" || remora_vm_tls:is_used()]
        ++ remora_vm_settings:arguments(Own)
        ++ Own,
    open_port({spawn_executable, Program},
              [{args, Args}, {env, [{"REMORA_COOKIE", false} | remora_vm_settings:environment()]},
               stream, binary, exit_status, stderr_to_stdout, use_stdio, hide]).

%% The deadline also holds for a program that prints without a pause.
await_ready(#state{port = Port, parent = Parent} = State, Timeout, Deadline) ->
    Left = remora_time:left(Deadline),
    receive
        {Port, {data, Data}} ->
            case read(Data, State) of
                {true, Ready} -> Ready;
                {false, _} when Left =:= 0 -> stop({timeout, Timeout});
                {false, Next} -> await_ready(Next, Timeout, Deadline)
            end;
        {Port, {exit_status, Status}} -> stop(remora_program:start_error(Status, last_line(State)));
        {'EXIT', Port, Reason} -> stop({exited, Reason}); % It exited before it had read its input.
        {'EXIT', Parent, _} -> exit(shutdown)
    after Left ->
        stop({timeout, Timeout})
    end.

%% The first attempt may have joined that of a process which still looked for the previous program.
connect(Node) ->
    case net_kernel:connect_node(Node) =:= true orelse net_kernel:connect_node(Node) of
        true -> ok;
        _ -> stop({unreachable, Node})
    end.

-spec loop(#state{}) -> no_return().
loop(#state{port = Port, parent = Parent, batcher = Batcher} = State) ->
    receive
        {Port, {data, Data}} -> loop(element(2, read(Data, State)));
        {Port, {exit_status, Status}} -> finish({status, Status}, State);
        {'EXIT', Port, Reason} -> finish({exited, Reason}, State);
        exited -> finish({exited, unknown}, State);
        {'EXIT', Parent, _} -> exit(shutdown);
        follow -> loop(watch(follow(State)));
        {'DOWN', Batcher, _, _, {shutdown, unbatched}} -> loop(State#state{batcher = unbatched});
        {'DOWN', Batcher, _, _, _} -> loop(State#state{batcher = none});
        _ -> loop(State)
    end.

-spec finish(remora_native_crashes:cause(), #state{}) -> no_return().
finish(Cause, State) ->
    _ = last_line(State),
    stop(Cause).

-spec stop(remora_native_crashes:cause()) -> no_return().
stop(Cause) -> exit({shutdown, Cause}).

follow(#state{port = Port, node = Node, followed = Before} = State) ->
    {Line, Now} = remora_vm_settings:follow(Before, remora_vm_settings:cookie(Node)),
    _ = Line =:= [] orelse remora_process:tell_port(Port, Line),
    State#state{followed = Now}.

%% A port reports an exit only when its output has ended, which a child of the service can delay for
%% ever. A process that cannot be seen counts as gone, so that is not asked of a connected one.
watch(#state{node = Node, process = Process, batcher = Batcher} = State) ->
    _ = erlang:send_after(?FOLLOW_MS, self(), follow),
    case lists:member(Node, nodes(connected)) of
        true when Batcher =:= none ->
            State#state{batcher = remora_native_batcher:start(Node)};
        true ->
            State;
        false ->
            _ = remora_process:is_gone(Process)
                andalso erlang:send_after(?EXIT_STATUS_MS, self(), exited),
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
            _ = Dropped > 0
                andalso remora_log:own(notice, "~b log lines of ~ts were dropped", [Dropped, Node]),
            logger:log(Level, "~ts: ~ts", [Node, Text], Meta#{remora => native, service => Node}),
            State#state{last_line = Text, dropped = 0}
    end.
