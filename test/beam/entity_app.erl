%% entity_app: the application that the entity suites run on their VMs. Its entities are plain gen_servers, and each VM keeps a
%% journal of what its own have done.
-module(entity_app).
-compile([export_all, nowarn_export_all]).

%% No application owns the supervisor, as under `gleam run'.
start(Options) -> start({?MODULE, start_link, []}, Options).
start(normal, Children) -> supervisor:start_link(?MODULE, {supervise, Children});
start(Start, Options) -> supervise(remora_entity:child_spec(things, Start, Options)).

start_application(Children) ->
    ok = application:load({application, ?MODULE, [{mod, {?MODULE, Children}}]}),
    application:start(?MODULE).

supervise(Child) ->
    _ = ets:whereis(?MODULE) =/= undefined orelse ets:new(?MODULE, [named_table, public, ordered_set, {heir, spawn(timer, sleep, [infinity]), none}]),
    {ok, Sup} = supervisor:start_link({local, ?MODULE}, ?MODULE, {supervise, [Child]}),
    true = unlink(Sup),
    ok.

stop() -> whereis(?MODULE) =:= undefined orelse gen_server:stop(?MODULE).

forget() -> ets:whereis(?MODULE) =:= undefined orelse ets:delete_all_objects(?MODULE).

%% The journal of a VM that is about to exit can be kept by another.
keep_journal_at(Node) -> persistent_term:put(?MODULE, Node).

%% The clock is the machine's monotonic one, so the journals of all VMs can be merged.
note(Key, Token, What) ->
    Row = {{os:perf_counter(), self(), erlang:unique_integer([monotonic])}, Key, Token, What},
    true = erpc:call(persistent_term:get(?MODULE, node()), ets, insert, [?MODULE, Row]).

journal() -> ets:tab2list(?MODULE).
events(Key) -> [What || {_, K, _, What} <- journal(), K =:= Key].

%% A journal of traffic has megabytes, and a peer's standard output is slow.
packed_journal() -> term_to_binary(journal(), [compressed]).

call(Key, Request) -> remora_entity:call(things, Key, Request, 60_000).

%% These serve the cases that run on the VM.
host(Options) -> ok = start(Options), await_unowned(0).
await_unowned(Count) -> await(fun() -> maps:get(unowned, element(2, remora_entity:status(things))) =:= Count end).
await(Condition) -> remora_ct:wait_until(Condition, 60_000).
pid(Key) -> {ok, {Pid, _}} = call(Key, who), Pid.
cast(Key, Request) -> ok = remora_entity:cast(things, Key, Request).
waiting() -> receive {waiting, Pid} -> Pid end.
async(Fun) -> element(2, spawn_monitor(fun() -> exit(Fun()) end)).
result(Monitor) -> receive {'DOWN', Monitor, _, _, Result} -> Result end.

%% The entity stays in a message until it gets `go'.
block(Key) ->
    cast(Key, {block, self()}),
    waiting().

%% The entity waits in a call, where it cannot take a routed message.
hold(Key) ->
    Test = self(),
    cast(Key, {run, fun() -> gen_server:call(Test, held, infinity) end}),
    {Pid, _} = From = held(),
    {Pid, From}.

held() -> receive {'$gen_call', From, held} -> From end.

%% From now on the journal has the log too.
record_log() -> _ = logger:add_handler(?MODULE, ?MODULE, #{level => warning}), ok.
log(Event, _Config) -> catch note(log, 0, unicode:characters_to_binary(logger_formatter:format(Event, #{}))).
logged(Pattern) -> [Line || Line <- events(log), re:run(Line, Pattern) =/= nomatch].

kind() -> element(2, remora_entity_kind:find(<<"things">>)).
row(Row) -> remora_entity_kind:get(Row, kind(), none).

%% It numbers its messages to each key, and mixes casts, calls and both through the `via' name.
start_traffic(Keys) -> spawn(fun() -> traffic(Keys, 1, []) end).

traffic(Keys, Number, Errors) ->
    Results = [post(Number rem 8, Key, {number, self(), Number}) || Key <- Keys],
    All = [Result || Result <- Results, Result =/= ok, Result =/= {ok, ok}] ++ Errors,
    receive {stop, From} -> _ = [call(Key, who) || Key <- Keys], From ! {self(), Number, All}
    after 5 -> traffic(Keys, Number + 1, All)
    end.

post(0, Key, Message) -> call(Key, Message);
post(3, Key, Message) -> catch gen_server:call({via, remora_entity, {things, Key}}, Message, 60_000);
post(5, Key, Message) -> gen_server:cast({via, remora_entity, {things, Key}}, Message);
post(_, Key, Message) -> remora_entity:cast(things, Key, Message).

stop_traffic(Pid) ->
    Pid ! {stop, self()},
    receive {Pid, Count, Errors} -> {Count, Errors} end.

%% ---- the entity ----------------------------------------------------------------------------------------------------

start_link({returns, Result}, _Token) -> Result;
start_link({start, Fun}, _Token) -> Fun();
start_link({hangs_on, Node, _}, _Token) when Node =:= node() -> timer:sleep(infinity);
start_link({fails_on, Node, _}, _Token) when Node =:= node() -> {error, econnrefused};
start_link(raises, _Token) -> error(on_purpose);
start_link({named, _} = Key, Token) -> gen_server:start_link({via, remora_entity, {things, Key}}, ?MODULE, {Key, Token}, []);
start_link({with_helper, Observer} = Key, Token) ->
    Observer ! {helper, element(2, gen_event:start_link())},
    gen_server:start_link(?MODULE, {Key, Token}, []);
start_link(Key, Token) -> gen_server:start_link(?MODULE, {Key, Token}, []).

start_singleton(#{token := Token}) ->
    {ok, Pid} = start_link(single, Token),
    ok = remora_singleton_route:serve(<<"single">>, Pid, none, none),
    {ok, Pid}.

init({supervise, Children}) -> {ok, {#{intensity => 1, period => 3_600}, Children}};
init({refuses, _}) -> {stop, no_database};
init({Key, Token}) ->
    process_flag(trap_exit, Key =/= plain),
    gate(slow_start, Key),
    note(Key, Token, started),
    {ok, {Key, Token}}.

gate(Gate, {Gate, Observer}) -> Observer ! {waiting, self()}, receive go -> ok end;
gate(_, _) -> ok.

handle_call(who, _From, {_, Token} = State) -> {reply, {self(), Token}, State};
handle_call(caller, {Caller, _}, State) -> {reply, Caller, State};
handle_call({run, Fun}, _From, State) -> {reply, remora_ct:apply_sent(Fun), State};
handle_call({defer, To}, From, State) -> To ! {deferred, From}, {noreply, State};
handle_call(silence, _From, State) -> {noreply, State};
handle_call(Other, _From, State) -> {noreply, State} = handle_cast(Other, State), {reply, ok, State}.

handle_cast({block, Test}, State) -> handle_cast({ran, gate(block, {block, Test})}, State);
handle_cast({exit, Reason}, State) -> {stop, Reason, State};
handle_cast({run, Fun}, State) -> handle_cast({ran, remora_ct:apply_sent(Fun)}, State);
handle_cast(What, {Key, Token} = State) -> note(Key, Token, What), {noreply, State}.

handle_info({'EXIT', _, _}, State) -> {noreply, State};
handle_info({routed, What}, State) -> handle_cast(What, State);
handle_info(What, State) -> handle_cast(What, State).

terminate(_Reason, {{says_goodbye, To}, _}) -> call(To, goodbye);
terminate(Reason, {{drains_at_stop, Test, _} = Key, Token} = State) ->
    ok = gen_server:call(Test, held, infinity),
    (fun Drain() -> receive {'$gen_cast', What} -> handle_cast(What, State), Drain() after 0 -> ok end end)(),
    note(Key, Token, {stopped, Reason});
terminate(Reason, {Key, Token}) ->
    gate(slow_stop, Key),
    note(Key, Token, {stopped, Reason}).
