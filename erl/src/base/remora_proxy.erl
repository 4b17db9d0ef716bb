%%% @doc Requests to other nodes that keep their timeout when the connection is full.
%%%
%%% A full connection suspends any process that sends, monitors or demonitors over it, and no timeout
%%% ends that. A proxy process does these for the caller, and is killed when the time is over.
%%% From OTP 25.3 on, the flag `async_dist' lets the caller of ask/3 set and end its own monitor, so
%%% only a message that finds the connection full needs a proxy.
%%% @private
-module(remora_proxy).

-export([ask/3, call/5, send_request/3, wait_response/3, receive_response/3, cancel/1]).
%% These are spawned.
-export([stand_in/2, run/3]).

-export_type([call/0, request/0]).

-define(LARGE_BYTES, 4096).

-type call() :: {module(), atom(), Args :: [term()]}.
-type request() :: {Proxy :: pid() | none, Monitor :: reference()}.
-type outcome() :: {reply, term()} | {down, Reason :: term()} | timeout.
-type flag() :: {was, boolean()} | unchanged | unsupported.

%% At the end of a function of its own, the compiler would clear the mailbox's mark for the alias.
-compile({inline, [forget/2]}).

-dialyzer({no_improper_lists, await_reply/2}).
%% Before OTP 25.3, the specification of process_flag/2 lacks `async_dist'.
-dialyzer({nowarn_function, [set_async/1, restore_async/1]}).

%% @doc Sends Pid the message that Make builds around an alias, and awaits the reply of a
%% `gen_server' or of remora_reply.
-spec ask(pid(), Make :: fun((reference()) -> {ok, term()} | {error, Why}), timeout()) ->
    outcome() | {error, Why}.
ask(Pid, Make, Timeout) ->
    Flag = set_async(Pid),
    Target = case Flag of
                 unsupported -> spawn(?MODULE, stand_in, [self(), Pid]);
                 _ -> Pid
             end,
    Alias = monitor(process, Target, [{alias, reply_demonitor}]),
    ok = restore_async(Flag),
    try Make(Alias) of
        {ok, Message} ->
            Proxy = send(Target, Message),
            Outcome = await_outcome(Target, Alias, Timeout),
            _ = Proxy =:= none orelse exit(Proxy, kill),
            Outcome;
        {error, _} = Error ->
            ok = forget(Target, Alias),
            Error
    catch
        Class:Reason:Stack ->
            ok = forget(Target, Alias),
            erlang:raise(Class, Reason, Stack)
    after
        Target =:= Pid orelse exit(Target, kill)
    end.

%% Returns the proxy that waits for room. Without a connection, the caller's monitor fires.
-spec send(pid(), term()) -> pid() | none.
send(Pid, Message) ->
    case erlang:send(Pid, Message, [nosuspend, noconnect]) of
        nosuspend ->
            Proxy = spawn(?MODULE, stand_in, [self(), Pid]),
            Proxy ! Message,
            Proxy;
        _ ->
            none
    end.

-spec await_outcome(pid(), reference(), timeout()) -> outcome().
await_outcome(Target, Alias, Timeout) ->
    case await_reply(Alias, Timeout) of
        timeout ->
            ok = forget(Target, Alias),
            await_reply(Alias, 0);
        Outcome ->
            Outcome
    end.

-spec forget(pid(), reference()) -> ok.
forget(Target, Alias) ->
    Flag = set_async(Target),
    true = demonitor(Alias, [flush]),
    restore_async(Flag).

%% Until the flag is restored, signals to Pid do not suspend the caller.
-spec set_async(pid()) -> flag().
set_async(Pid) when node(Pid) =:= node() ->
    unchanged;
set_async(_Pid) ->
    try {was, process_flag(async_dist, true)}
    catch error:badarg -> unsupported
    end.

-spec restore_async(flag()) -> ok.
restore_async({was, Value}) ->
    _ = process_flag(async_dist, Value),
    ok;
restore_async(_Flag) ->
    ok.

-spec await_reply(reference(), timeout()) -> outcome().
await_reply(Alias, Timeout) ->
    receive
        {[alias | Alias], Reply} -> {reply, Reply};
        {remora_reply, Alias, Reply} -> {reply, Reply};
        {'DOWN', Alias, process, _, Reason} -> {down, Reason}
    after Timeout -> timeout
    end.

%% It passes one message on, and exits as Pid does.
-spec stand_in(pid(), pid()) -> no_return().
stand_in(Caller, Pid) ->
    CallerMonitor = monitor(process, Caller),
    receive
        {'DOWN', CallerMonitor, process, _, _} -> exit(normal);
        Message ->
            _ = monitor(process, Pid),
            _ = erlang:send(Pid, Message, [noconnect]),
            receive {'DOWN', _, process, _, Reason} -> exit(Reason) end
    end.

%% @doc As `erpc:call/5'.
-spec call(node(), module(), atom(), [term()], timeout()) -> term().
call(Node, Module, Function, Args, Timeout)
  when is_integer(Timeout), Timeout >= 0, Timeout =< 16#FFFFFFFF ->
    Call = fun(Tag) ->
                   receive_response(Tag, send_request(Tag, Node, {Module, Function, Args}), Timeout)
           end,
    remora_replies:with_tag(Call);
call(Node, Module, Function, Args, Timeout) ->
    erpc:call(Node, Module, Function, Args, Timeout).

%% @doc As `erpc:send_request/4'. The proxy exits with the caller, which cancels a native function.
-spec send_request(remora_replies:tag(), node(), call()) -> request().
send_request(Tag, Node, {Module, Function, Args}) when Node =:= node() ->
    %% The function may run in this new process, so a timeout must not kill it.
    Call = fun() -> erpc:call(Node, Module, Function, Args) end,
    {_, Monitor} = remora_replies:spawn_monitor(Tag, ?MODULE, run, [Node, 0, Call]),
    {none, Monitor};
send_request(Tag, Node, {Module, Function, Args}) ->
    Caller = self(),
    Call = fun() ->
                   _ = monitor(process, Caller, [{tag, caller_down}]),
                   await_response(erpc:send_request(Node, Module, Function, Args))
           end,
    remora_replies:spawn_monitor(Tag, ?MODULE, run, [Node, erlang:external_size(Args), Call]).

-spec await_response(erpc:request_id()) -> term().
await_response(Request) ->
    receive
        {caller_down, _, _, _, _} -> exit(normal);
        Message ->
            case erpc:check_response(Message, Request) of
                {response, Result} -> Result;
                no_response -> await_response(Request)
            end
    end.

%% A signal is buffered before its sender is suspended. A small one therefore goes ahead of a large
%% request, so that requests which time out do not pile up in a full connection.
-spec run(node(), non_neg_integer(), fun(() -> term())) -> no_return().
run(Node, Bytes, Run) ->
    _ = Bytes > ?LARGE_BYTES andalso is_alive() andalso monitor(process, {rex, Node}),
    exit(try {returned, Run()} catch Class:Reason:Stack -> {raised, Class, Reason, Stack} end).

%% @doc As `erpc:receive_response/2'.
-spec receive_response(remora_replies:tag(), request(), timeout()) -> term().
receive_response(Tag, Request, Timeout) ->
    case wait_response(Tag, Request, Timeout) of
        {response, Result} ->
            Result;
        no_response ->
            ok = cancel(Request),
            error({erpc, timeout})
    end.

%% @doc As `erpc:wait_response/2'.
-spec wait_response(remora_replies:tag(), request(), timeout()) -> {response, term()} | no_response.
wait_response(Tag, {_Proxy, Monitor}, Timeout) ->
    case remora_replies:await(Tag, Monitor, Timeout) of
        {down, Reason} -> {response, outcome(Reason)};
        timeout -> no_response
    end.

%% Returns or raises what the proxy with this exit reason did.
-spec outcome(term()) -> term().
outcome({returned, Result}) -> Result;
outcome({raised, Class, Why, Stack}) -> erlang:raise(Class, Why, Stack);
outcome(Reason) -> exit({signal, Reason}).

%% @doc The monitor ends first, because flushing one that has fired reads the whole mailbox.
-spec cancel(request()) -> ok.
cancel({Proxy, Monitor}) ->
    true = demonitor(Monitor, [flush]),
    _ = Proxy =:= none orelse exit(Proxy, kill),
    ok.
