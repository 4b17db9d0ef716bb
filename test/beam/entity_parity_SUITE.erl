%% entity_parity_SUITE: each program runs under a plain supervisor and as an entity. The results of its
%% steps, the messages that its caller is left with, and its exit reason must be the same.
-module(entity_parity_SUITE).
-define(OWN_TESTCASE, true).
-include("suite.hrl").

-define(LONG_MS, 60_000).
-define(ENTITY, {via, remora_entity, {things, key}}).
-define(GEN_SERVER, 'Elixir.GenServer').
-define(AGENT, 'Elixir.Agent').
-define(ACTOR, gleam@otp@actor).

cases() -> [gen_server, gen_statem, supervisor, elixir_gen_server, elixir_agent, gleam_actor,
            idioms, gleam_idioms].

peers() -> [(shim_ct:peer_opts(?MODULE, [entity_app, parity_machine, parity_idioms]))#{named => false}].

init_per_testcase(Case, Config) ->
    case os:getenv("CI") =:= false andalso is_missing(Case) of
        true -> {skip, "its language is not installed"};
        false -> start_remora(Config)
    end.

is_missing(Case) when Case =:= gleam_actor; Case =:= gleam_idioms ->
    os:cmd(source("../gleam/compiler.sh")) =:= "";
is_missing(Case) -> lists:prefix("elixir", atom_to_list(Case)) andalso os:find_executable("elixirc") =:= false.

start_remora(Config) ->
    {ok, _} = rcall(peer(1, Config), shimnode, start, [#{allow_standalone => true}]),
    Config.

end_per_testcase(_, Config) -> [rcall(peer(1, Config), Module, stop, []) || Module <- [entity_app, remora]].

gen_server(Config) -> compare(Config, gen_server).
gen_statem(Config) -> compare(Config, gen_statem).
supervisor(Config) -> compare(Config, supervisor).
elixir_gen_server(Config) -> compare(load_elixir(Config, [?GEN_SERVER, 'Elixir.ParityServer']), ?GEN_SERVER).
elixir_agent(Config) -> compare(load_elixir(Config, [?GEN_SERVER, ?AGENT, 'Elixir.Agent.Server']), ?AGENT).
gleam_actor(Config) -> compare(load_gleam(Config), ?ACTOR).

idioms(Config) -> rcall(peer(1, Config), ?MODULE, compare_idioms, [erlang, parity_idioms:all()]).

gleam_idioms(Config) ->
    Idioms = [commits_when_empty, flushes_itself, works_in_steps, holds_a_lock, drains_without_waiting,
              polls_for_cancel, sheds_load],
    rcall(peer(1, load_gleam(Config)), ?MODULE, compare_idioms, [gleam, Idioms]).

%% ---- the idioms --------------------------------------------------------------------------------

compare_idioms(Language, Idioms) ->
    [begin
         Supervised = play_idiom(supervisor, Language, Idiom),
         ?assertEqual({Idiom, Place, Supervised}, {Idiom, Place, play_idiom(Place, Language, Idiom)})
     end || Idiom <- Idioms, Place <- [entity, singleton]].

play_idiom(Place, Language, Idiom) ->
    Wrap = case Language of erlang -> fun(Request) -> {'$gen_cast', Request} end; gleam -> fun(M) -> M end end,
    #{send := Send} = Server = host_idiom(Place, Language, Idiom),
    Result = parity_idioms:play(Idiom, Server#{cast => fun(Request) -> Send(Wrap(Request)) end}),
    entity_app:stop(),
    {Result, leftovers()}.

host_idiom(supervisor, Language, Idiom) ->
    ok = entity_app:supervise(#{id => child, start => {?MODULE, start_idiom, [Language, Idiom, self()]}}),
    {Pid, Subject} = receive {started, Started} -> Started end,
    #{pid => Pid, call => fun(Request) -> gen_server:call(Pid, Request, ?LONG_MS) end,
      send => fun(Message) when Subject =:= none -> Pid ! Message;
                 (Message) -> gleam@erlang@process:send(Subject, Message)
              end};
host_idiom(entity, Language, Idiom) ->
    Test = self(),
    ok = entity_app:start(fun(_, _) -> start_idiom(Language, Idiom, Test) end,
                          #{shards => 1, mailbox => direct, decode => decoder(Language)}),
    {ok, Pid} = remora_entity_client:whereis(<<"things">>, key, ?LONG_MS),
    receive {started, _} -> ok end,
    #{pid => Pid, call => fun(Request) -> unwrap(remora_entity:call(things, key, Request, ?LONG_MS)) end,
      send => fun(Message) -> ok = remora_entity:send(things, key, Message) end};
host_idiom(singleton, Language, Idiom) ->
    Start = {?MODULE, serve_idiom, [Language, Idiom, self()]},
    ok = entity_app:supervise(remora_singleton:child_spec(single, Start, #{mailbox => direct})),
    {Pid, _} = receive {started, Started} -> Started end,
    #{pid => Pid, call => fun(Request) -> unwrap(remora_singleton:call(single, Request, ?LONG_MS)) end,
      send => fun(Message) -> ok = remora_singleton_route:send(<<"single">>, Message) end}.

decoder(erlang) -> none;
decoder(gleam) -> fun(Message) -> {ok, Message} end.

serve_idiom(Language, Idiom, Test, _Held) ->
    {ok, Pid, Subject} = start_idiom(Language, Idiom, Test),
    ok = remora_singleton_route:serve(<<"single">>, Pid, Subject, decoder(Language)),
    {ok, Pid}.

start_idiom(Language, Idiom, Test) ->
    {Pid, Subject} = case Language of
                         erlang -> {element(2, parity_idioms:start_link(Idiom)), none};
                         gleam -> parity_idioms:start_actor(Idiom)
                     end,
    Test ! {started, {Pid, Subject}},
    {ok, Pid, Subject}.

%% ---- the table ---------------------------------------------------------------------------------

start(gen_server, Name, Observer) -> gen_server:start_link(Name, ?MODULE, resources(Observer), []);
start(gen_statem, Name, Observer) -> gen_statem:start_link(Name, parity_machine, [Observer], []);
start(supervisor, Name, Observer) -> supervisor:start_link(Name, ?MODULE, {supervise, Observer});
start(?GEN_SERVER, Name, Observer) ->
    ?GEN_SERVER:start_link('Elixir.ParityServer', resources(Observer), [{name, Name}]);
start(?AGENT, Name, _Observer) -> ?AGENT:start_link(fun() -> [] end, [{name, Name}]);
start(?ACTOR, _Name, _Observer) ->
    {ok, {started, Pid, Subject}} = ?ACTOR:start(?ACTOR:on_message(?ACTOR:new([]), fun act/2)),
    {ok, Pid, Subject}.

%% Each script has steps, with the result that OTP gives. It runs with each form of `call'.
scripts(Server) when Server =:= gen_server; Server =:= ?GEN_SERVER ->
    [[{call, Reply, Reply} || Reply <- [early, from_worker, to_pid, after_continue, after_timeout, hibernate]]
     ++ [{call, resources, {0, ok}}, {call, parent_lives, true}, {call, call_self, calling_self}],
     [{cast, 1, ok}, {send, 2, ok}, {cast, 3, ok}, {sys, get_state, [3, 2, 1]}, {call, history, [3, 2, 1]}],
     [{call, hibernate, hibernate}], [{call, stop, stopped}] | crashes()];
scripts(gen_statem) ->
    [[{call, state, closed}, {cast, open_soon, ok}, {call, {when_open, late}, late}],
     [{cast, {when_open, self()}, ok}, {cast, open, ok}, {call, state, open}],
     [{call, stop, stopped}] | crashes()];
scripts(supervisor) ->
    [[{call, count_children, [{specs, 1}, {active, 1}, {supervisors, 0}, {workers, 1}]}],
     [{call, {terminate_child, machine}, ok}, {call, {delete_child, machine}, ok}]];
scripts(?AGENT) ->
    [[{agent, {cast, fun(List) -> [1 | List] end}, ok}, {agent, {update, fun(List) -> [2 | List] end}, ok},
      {agent, {get_and_update, fun(List) -> {List, []} end}, [2, 1]}, {agent, {get, fun erlang:length/1}, 0}],
     [{agent, {get, fun(_) -> exit(boom) end}, {exit, boom}}]];
scripts(?ACTOR) ->
    [[{tell, 1, ok}, {tell, 2, ok}, {ask, history, [2, 1]}, {ask, from_worker, from_worker}],
     [{ask, stop, stopped}], [{ask, {exit, boom}, {exit, boom}}]].

crashes() -> [[{call, {exit, Reason}, {exit, Reason}}] || Reason <- [boom, noproc, normal]].

forms(Program) when Program =:= ?AGENT; Program =:= ?ACTOR -> [own];
forms(?GEN_SERVER) -> [{?GEN_SERVER, ?LONG_MS}, {?GEN_SERVER, infinity}, routed];
forms(gen_statem) -> [{gen_statem, ?LONG_MS}, {gen_statem, infinity}, {request, gen_statem}, routed];
forms(_) -> [{gen_server, ?LONG_MS}, {gen_server, infinity}, {request, gen_server}, routed].

%% ---- running it --------------------------------------------------------------------------------

compare(Config, Program) ->
    [rcall(peer(1, Config), ?MODULE, compare_on_vm, [Program, Mode]) || Mode <- [queue, direct]].

compare_on_vm(Program, Mode) ->
    entity_app:stop(),
    Test = self(),
    Decode = fun(Message) -> {ok, Message} end,
    ok = entity_app:start(fun(_, _) -> start(Program, ?ENTITY, Test) end,
                          maps:from_list([{shards, 1}, {mailbox, Mode} | [{decode, Decode} || Program =:= ?ACTOR]])),
    [begin
         {Results, _, _} = Supervised = supervised(Program, Form, Script),
         ?assertEqual({Form, [Expected || {_, _, Expected} <- Script]}, {Form, Results}),
         ?assertEqual({Form, Supervised}, {Form, as_entity(Program, Form, Script)})
     end || Form <- forms(Program), Script <- scripts(Program)].

supervised(Program, Form, Script) ->
    {ok, Supervisor} = supervisor:start_link(entity_app, {supervise, []}),
    Child = #{id => child, restart => temporary, start => {?MODULE, start, [Program, {global, plain}, self()]}},
    {Pid, To} = case supervisor:start_child(Supervisor, Child) of
                    {ok, Started} -> {Started, {global, plain}};
                    {ok, Started, Subject} -> {Started, {Started, Subject}}
                end,
    play(Pid, To, Form, Script, fun() -> ok = gen_server:stop(Supervisor), global:unregister_name(plain) end).

as_entity(Program, Form, Script) ->
    {ok, Pid} = remora_entity:whereis(things, key),
    Expected = remora_entity_activity:expect(Pid),
    ?assertNotMatch({_, {plain, idle, _}}, {Program, remora_entity_activity:look(Pid, Expected)}),
    play(Pid, ?ENTITY, Form, Script, fun() -> ok = remora_entity:stop(things, key, ?LONG_MS) end).

play(Pid, To, Form, Script, Stop) ->
    Monitor = monitor(process, Pid),
    Results = [try step(How, Form, To, What) catch exit:{Reason, _} -> {exit, Reason} end || {How, What, _} <- Script],
    Results =:= [stopped] andalso entity_app:await(fun() -> not is_process_alive(Pid) end),
    Stop(),
    Exit = entity_app:result(Monitor),
    {Results, Exit, leftovers()}.

leftovers() -> receive Message -> [Message | leftovers()] after 0 -> [] end.

step(call, Form, To, call_self) -> step(call, Form, To, {call_self, To});
step(call, routed, ?ENTITY, Request) -> unwrap(remora_entity:call(things, key, Request, ?LONG_MS));
step(call, routed, To, Request) -> gen_server:call(To, Request, ?LONG_MS);
step(call, {request, Module}, To, Request) ->
    case Module:receive_response(Module:send_request(To, Request), ?LONG_MS) of
        {reply, Reply} -> Reply;
        {error, Why} -> exit(Why)
    end;
step(call, {Module, Timeout}, To, Request) -> Module:call(To, Request, Timeout);
step(cast, routed, ?ENTITY, Request) -> remora_entity:cast(things, key, Request);
step(cast, {?GEN_SERVER, _}, To, Request) -> ?GEN_SERVER:cast(To, Request);
step(cast, _, To, Request) -> gen_server:cast(To, Request);
step(send, _, {global, Name}, Message) -> _ = global:send(Name, Message), ok;
step(sys, _, To, get_state) -> maps:get(history, sys:get_state(To));
step(agent, _, To, {Function, Fun}) -> ?AGENT:Function(To, Fun);
step(ask, _, ?ENTITY, Request) ->
    unwrap(remora_entity_client:call(<<"things">>, key, fun(Alias) -> {ok, {Request, Alias}} end, ?LONG_MS));
step(ask, _, {Pid, Subject}, Request) ->
    Alias = monitor(process, Pid, [{alias, reply_demonitor}]),
    gleam@erlang@process:send(Subject, {Request, Alias}),
    receive {remora_reply, Alias, Reply} -> Reply; {'DOWN', Alias, _, _, Reason} -> {exit, Reason} end;
step(tell, _, {_, Subject}, Message) -> gleam@erlang@process:send(Subject, Message), ok;
step(_SendOrTell, _, ?ENTITY, Message) -> remora_entity:send(things, key, Message).

unwrap({ok, Reply}) -> Reply;
unwrap({error, {maybe_handled, {exited, Reason}}}) -> {exit, Reason}.

%% ---- the programs ------------------------------------------------------------------------------

resources(Observer) ->
    {ok, File} = file:open("/dev/null", [write]),
    #{observer => Observer, file => File, table => ets:new(cache, [public]), history => []}.

init({supervise, Observer}) ->
    {ok, {#{}, [#{id => machine, start => {gen_statem, start_link, [parity_machine, [Observer], []]}}]}};
init(State) ->
    process_flag(trap_exit, true),
    {ok, State}.

handle_call(early, From, State) -> gen_server:reply(From, early), {noreply, State};
handle_call(from_worker, From, State) -> spawn(gen_server, reply, [From, from_worker]), {noreply, State};
handle_call(to_pid, {Pid, Tag}, State) -> Pid ! {Tag, to_pid}, {noreply, State};
handle_call(after_continue, From, State) -> {noreply, State, {continue, From}};
handle_call(after_timeout, From, State) -> {noreply, State#{from => From}, 10};
handle_call(hibernate, _, State) -> {reply, hibernate, State, hibernate};
handle_call(resources, _, #{table := Table, file := File} = State) ->
    {reply, {ets:info(Table, size), file:write(File, "x")}, State};
handle_call(parent_lives, _, State) -> {reply, is_process_alive(element(2, process_info(self(), parent))), State};
handle_call({call_self, Name}, _, State) ->
    {reply, try gen_server:call(Name, early) catch exit:{Reason, _} -> Reason end, State};
handle_call(history, _, #{history := History} = State) -> {reply, History, State};
handle_call(stop, _, State) -> {stop, normal, stopped, State};
handle_call({exit, Reason}, _, _) -> exit(Reason).

handle_continue(From, State) -> gen_server:reply(From, after_continue), {noreply, State}.

handle_cast(Message, #{history := History} = State) -> {noreply, State#{history := [Message | History]}}.

handle_info(timeout, #{from := From} = State) -> gen_server:reply(From, after_timeout), {noreply, State};
handle_info(Message, State) -> handle_cast(Message, State).

terminate(Reason, #{observer := Observer}) -> Observer ! {terminated, Reason}.

act(History, {history, Alias}) -> reply(Alias, History), ?ACTOR:continue(History);
act(History, {from_worker, Alias}) -> spawn(?MODULE, reply, [Alias, from_worker]), ?ACTOR:continue(History);
act(_History, {stop, Alias}) -> reply(Alias, stopped), ?ACTOR:stop();
act(_History, {{exit, Reason}, _}) -> exit(Reason);
act(History, Message) -> ?ACTOR:continue([Message | History]).

reply(Alias, Reply) -> {ok, nil} = remora_reply:send(remora_reply:address(Alias, none), Reply).

%% ---- the other languages -----------------------------------------------------------------------

load_elixir(Config, Modules) ->
    Directory = proplists:get_value(priv_dir, Config),
    code:which('Elixir.ParityServer') =:= non_existing andalso begin
        "" = os:cmd(lists:concat(["elixirc -pa ", filename:dirname(code:which(?MODULE)), " -o ", Directory, " ",
                                  source("parity_server.ex")])),
        code:add_paths([Directory, os:cmd("elixir -e 'IO.write(:code.lib_dir(:elixir))'") ++ "/ebin"])
    end,
    load(Config, ['Elixir.Keyword', 'Elixir.Function', 'Elixir.Process' | Modules]).

load_gleam(Config) ->
    Project = filename:join(proplists:get_value(priv_dir, Config), "libraries"),
    filelib:is_dir(Project) orelse ct:log("~ts", [os:cmd(source("../gleam/build_libraries.sh ") ++ Project)]),
    [_ | _] = Beams = filelib:wildcard(Project ++ "/build/dev/erlang/gleam_*/ebin/*.beam"),
    ok = code:add_paths(lists:map(fun filename:dirname/1, Beams)),
    load(Config, [list_to_atom(filename:basename(Beam, ".beam")) || Beam <- Beams]).

load(Config, Modules) -> remora_ct:load(peer(1, Config), Modules), Config.

source(File) -> filename:join(filename:dirname(proplists:get_value(source, ?MODULE:module_info(compile))), File).
