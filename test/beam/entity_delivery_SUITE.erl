%% entity_delivery_SUITE: each mode of `mailbox', with each library, by each way of ending, under a backlog.
%% Every message is handled once or reported.
-module(entity_delivery_SUITE).
-define(OWN_TESTCASE, true).
-import(entity_app, [await/1, async/1, result/1, held/0, logged/1]).
-include("suite.hrl").

-define(MODES, [default, direct]).
-define(LIBRARIES, [httpc, ssl, socket, task, helper, port, ticker, idle_timer, audits, broadcast]).
-define(ENDINGS, [stop, terminate, crash, kill, link, own_message, remora]).
-define(SENT, 7).

cases() -> [servers, actors].

peers() ->
    [(shim_ct:peer_opts(?MODULE, [entity_app, delivery_server, delivery_machine]))#{named => false}].

init_per_testcase(Case, Config) ->
    case Case =:= actors andalso os:getenv("CI") =:= false andalso entity_parity_SUITE:is_missing(gleam_actor) of
        true -> {skip, "Gleam is not installed"};
        false -> entity_life_SUITE:init_per_testcase(Case, Config)
    end.

end_per_testcase(Case, Config) -> entity_life_SUITE:end_per_testcase(Case, Config).

servers(Config) ->
    on_vm(Config, table, [server, ?LIBRARIES]),
    on_vm(Config, table, [sleeper, [task]]),
    on_vm(Config, never_idle, [server]),
    on_vm(Config, answers_between_steps, [[server, machine]]).

actors(Config) ->
    on_vm(entity_parity_SUITE:load_gleam(Config), table, [actor, ?LIBRARIES]),
    on_vm(Config, never_idle, [actor]),
    on_vm(Config, answers_between_steps, [[actor]]),
    on_vm(Config, takes_many, []),
    on_vm(Config, decodes_once, []).

on_vm(Config, Function, Arguments) ->
    remora_ct:rcall(peer(1, Config), ?MODULE, supervised, [Function, Arguments], 100_000).

supervised(Function, Arguments) ->
    ok = entity_app:start(none, #{shards => 1}),
    try apply(?MODULE, Function, Arguments)
    after entity_app:stop()
    end.

%% ---- the table ---------------------------------------------------------------------------------

table(Behaviour, Libraries) ->
    Services = start_services(),
    [begin
         Kinds = [{Mode, host(Behaviour, Mode, Services#{library => Library})} || Mode <- ?MODES],
         Cells = [{{Mode, Library, Ending}, async(fun() -> catch cell(Kind, Mode, Ending) end)}
                  || {Mode, Kind} <- Kinds, Ending <- ?ENDINGS],
         [?assertMatch({_, MayLose, {lost, Lost, reported, Reported, _Log}}
                         when Reported >= Lost andalso (MayLose orelse Reported =:= 0),
                       {Row, may_lose(Row), result(Cell)}) || {Row, Cell} <- Cells]
     end || Library <- Libraries, Library =/= httpc orelse has_inets()].

%% The roots with Debian's later releases lack it.
has_inets() -> erlang:system_info(otp_release) =:= "25" orelse code:which(httpc) =/= non_existing.

may_lose({default, _Library, _Ending}) -> false;
may_lose({direct, _Library, Ending}) -> Ending =/= crash andalso Ending =/= remora.

cell(Kind, Mode, Ending) ->
    cast(Kind, hold),
    {Pid, _} = From = held(),
    Monitor = monitor(process, Pid),
    [cast(Kind, {work, N, case N of 4 -> Ending; _ -> none end}) || N <- lists:seq(1, ?SENT)],
    {ok, Pid} = remora_entity:lookup(Kind, self()),
    gen_server:reply(From, ok),
    _ = result(Monitor),
    await(fun() -> remora_entity:lookup(Kind, self()) =/= {ok, Pid} end),
    ok = remora_entity:stop(Kind, self(), 60_000),
    Handled = [N || {handled, N} <- mailbox(self())],
    ?assertEqual(lists:usort(Handled), Handled),
    Lost = ?SENT - length(Handled),
    catch remora_ct:wait_until(fun() -> reported(Kind, Mode) >= Lost end, 20_000),
    {lost, Lost, reported, reported(Kind, Mode), logged(["entity ", pid_to_list(self())])}.

%% A report also counts the messages that the process took after remora's last look.
reported(Kind, Mode) ->
    Pattern = ["([0-9]+) of the messages for the entity ", pid_to_list(self()), " of ", Kind, " may be lost",
               [".*mailbox => direct" || Mode =:= direct]],
    lists:sum([binary_to_integer(Count) || Line <- logged(Pattern),
                                           {match, [Count]} <- [re:run(Line, Pattern, [{capture, [1], binary}])]]).

%% The key of an entity is the process that tests it.
host(actor, Mode, State) -> host(actor, Mode, State, fun(Message) -> {ok, Message} end);
host(Behaviour, Mode, State) -> host(Behaviour, Mode, State, none).

host(Behaviour, Mode, State, Decode) ->
    Kind = integer_to_binary(erlang:unique_integer([positive])),
    Start = fun(Key, _) -> delivery_server:start(Behaviour, State#{kind => Kind, key => Key, test => Key}) end,
    Options = maps:from_list([{shards, 1}, {decode, Decode} | [{mailbox, Mode} || Mode =/= default]]),
    Child = remora_entity:child_spec(Kind, Start, Options),
    {ok, _} = supervisor:start_child(entity_app, Child),
    Kind.

cast(Kind, Request) -> ok = remora_entity:cast(Kind, self(), Request).

start_services() ->
    [{ok, _} = application:ensure_all_started(Application) || Application <- [ssl | [inets || has_inets()]]],
    [ok = remora_groups:join(screens, spawn(timer, sleep, [120_000])) || _ <- lists:seq(1, 20)],
    Key = [{key, {namedCurve, secp256r1}}, {digest, sha256}],
    Options = [{ip, {127, 0, 0, 1}}, {active, false}, {backlog, 128}],
    {ok, Tcp} = gen_tcp:listen(0, Options),
    {ok, Tls} = ssl:listen(0, Options ++ public_key:pkix_test_data(#{root => Key, peer => Key})),
    spawn(?MODULE, serve, [gen_tcp, accept, Tcp]),
    spawn(?MODULE, serve, [ssl, transport_accept, Tls]),
    {{ok, TcpPort}, {ok, {_, TlsPort}}} = {inet:port(Tcp), ssl:sockname(Tls)},
    #{tcp => TcpPort, tls => TlsPort}.

serve(Transport, Accept, Listener) ->
    case Transport:Accept(Listener) of
        {ok, Accepted} ->
            spawn(?MODULE, serve, [Transport, Accept, Listener]),
            {ok, Socket} = case Transport of ssl -> ssl:handshake(Accepted); gen_tcp -> {ok, Accepted} end,
            {ok, _} = Transport:recv(Socket, 0),
            timer:sleep(15),
            Transport:send(Socket, "HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"),
            Transport:recv(Socket, 0);
        {error, _Closed} ->
            ok
    end.

%% ---- processes that need their mailboxes -------------------------------------------------------

never_idle(Behaviour) ->
    Kind = host(Behaviour, default, #{library => task}),
    cast(Kind, {step, 2}),
    [cast(Kind, {work, N, case N of 4 -> kill; _ -> none end}) || N <- lists:seq(1, ?SENT)],
    ?assertEqual(lists:seq(1, ?SENT), [receive {handled, N} -> N end || _ <- lists:seq(1, ?SENT)]).

%% A call through the name has no timeout to miss. Every twentieth caller casts first.
answers_between_steps(Behaviours) ->
    Cells = [{Behaviour, Casts, async(fun() -> catch count_rounds(Behaviour, Casts) end)}
             || Behaviour <- Behaviours, Casts <- [[], [1, 2]]],
    [?assertMatch({_, _, Rounds} when Rounds < 100, {Behaviour, Casts, result(Cell)})
     || {Behaviour, Casts, Cell} <- Cells].

%% Returns after how many different steps the 200 callers were answered.
count_rounds(Behaviour, Casts) ->
    {Kind, Key} = Entity = {host(Behaviour, default, #{}), self()},
    cast(Kind, {step, 50}),
    Call = fun(Own) ->
                   [ok = remora_entity:cast(Kind, Key, {note, self(), N}) || N <- Own],
                   {Step, Own} = gen_server:call({via, remora_entity, Entity}, notes, infinity),
                   Step
           end,
    Callers = [async(fun() -> Call([N || I rem 20 =:= 0, N <- Casts]) end) || I <- lists:seq(1, 200)],
    Answers = lists:map(fun entity_app:result/1, Callers),
    exit(element(2, remora_entity:lookup(Kind, Key)), kill),
    length(lists:usort(Answers)).

%% With one message for each look, this would outlast the case.
takes_many() ->
    Kind = host(actor, direct, #{}),
    Numbers = lists:seq(1, 90_000),
    [cast(Kind, Request) || Request <- [{take, length(Numbers)} | Numbers]],
    ?assert(receive {took, Taken} -> [N || {ok, {_, N}} <- Taken] =:= Numbers end).

%% While the second message is being decoded, the idle actor begins other work, and then stops.
decodes_once() ->
    Test = self(),
    Decode = fun({'$gen_cast', {work, N, _}} = Message) ->
                     Test ! {decoded, N},
                     N =:= 2 andalso gen_server:call(Test, held, infinity),
                     {ok, Message}
             end,
    Kind = host(actor, default, #{library => subject}, Decode),
    cast(Kind, {work, 1, none}),
    Subject = receive {subject, Own} -> Own end,
    cast(Kind, {work, 2, none}),
    Shard = held(),
    [gleam@erlang@process:send(Subject, {'$gen_cast', Request}) || Request <- [hold, stop]],
    Actor = held(),
    gen_server:reply(Shard, true),
    await(fun() -> maps:get(queue, remora_entity_inspection:on_owner(Kind, Test)) =:= 1 end),
    ?assertEqual([], [Unread || {_, {_, {work, _, _}}} = Unread <- mailbox(element(1, Actor))]),
    gen_server:reply(Actor, ok),
    receive {handled, 2} -> ok end,
    ?assertEqual([1, 2], [N || {decoded, N} <- mailbox(Test)]).

mailbox(Pid) -> element(2, process_info(Pid, messages)).
