%% delivery_server: a server, a state machine and an actor that use a library for each message.
%% They never look for a routed message.
-module(delivery_server).
-compile([export_all, nowarn_export_all]).

-define(ACTOR, gleam@otp@actor).
-define(PROCESS, gleam@erlang@process).
-define(WORK_MS, 15).

start(server, State) ->
    gen_server:start_link(?MODULE, State, []);
start(machine, State) ->
    gen_statem:start_link(delivery_machine, State, []);
start(sleeper, State) ->
    gen_server:start_link(?MODULE, State, [{hibernate_after, 0}]);
start(actor, State) ->
    Act = fun(Before, {'$gen_cast', Request}) ->
                  case handle_cast(Request, Before) of
                      {noreply, After} -> ?ACTOR:continue(After);
                      {stop, _, _} -> ?ACTOR:stop()
                  end;
             (Before, {'$gen_call', From, notes}) ->
                  gen_server:reply(From, notes(From, Before)),
                  ?ACTOR:continue(Before)
          end,
    Init = fun(Subject) -> {ok, ?ACTOR:returning(?ACTOR:initialised(State#{subject => Subject}), Subject)} end,
    {ok, {started, Pid, Subject}} = ?ACTOR:start(?ACTOR:on_message(?ACTOR:new_with_initialiser(60_000, Init), Act)),
    {ok, Pid, Subject}.

init(State) -> {ok, State}.

handle_call(notes, From, State) -> {reply, notes(From, State), State}.

notes({Caller, _}, State) -> {maps:get(steps, State), maps:get(Caller, State, [])}.

handle_cast(hold, #{test := Test} = State) ->
    ok = gen_server:call(Test, held, infinity),
    {noreply, State};
handle_cast({work, N, Ending}, #{test := Test, library := Library} = State) ->
    use(Library, State),
    Test ! {handled, N},
    finish(Ending, State);
handle_cast({take, Count}, #{test := Test, subject := Subject} = State) ->
    Test ! {took, gleam@list:map(lists:seq(1, Count), fun(_) -> ?PROCESS:'receive'(Subject, 60_000) end)},
    {noreply, State};
handle_cast(audit, State) ->
    timer:sleep(?WORK_MS),
    {noreply, State};
handle_cast({step, Ms} = Step, State) ->
    timer:sleep(Ms),
    tell_self(0, Step, State),
    {noreply, State#{steps => maps:get(steps, State, 0) + 1}};
handle_cast({note, Caller, N}, State) ->
    {noreply, State#{Caller => maps:get(Caller, State, []) ++ [N]}};
handle_cast(tick, State) ->
    {noreply, State};
handle_cast(stop, State) ->
    {stop, normal, State}.

handle_info(_Late, State) -> {noreply, State}.

finish(none, State) -> {noreply, State};
finish(stop, State) -> {stop, normal, State};
finish(terminate, State) -> {stop, {shutdown, save}, State};
finish(crash, _State) -> exit(boom);
finish(kill, _State) -> exit(self(), kill), timer:sleep(infinity);
finish(link, _State) -> spawn_link(erlang, exit, [boom]), timer:sleep(infinity);
finish(own_message, State) -> tell_self(0, stop, State), {noreply, State};
finish(remora, #{kind := Kind, key := Key} = State) -> ok = remora_entity:stop(Kind, Key), {noreply, State}.

terminate({shutdown, save}, #{library := Library} = State) -> deep(10, fun() -> use(Library, State) end);
terminate(_Reason, _State) -> ok.

deep(0, Fun) -> Fun();
deep(N, Fun) -> hd(lists:map(fun(_) -> [deep(N - 1, Fun)] end, [once])).

tell_self(Ms, Request, #{subject := {subject, _, Tag}}) -> later(Ms, {Tag, {'$gen_cast', Request}});
tell_self(Ms, Request, #{}) -> later(Ms, {'$gen_cast', Request}).

later(0, Message) -> self() ! Message;
later(Ms, Message) -> erlang:send_after(Ms, self(), Message).

use(httpc, #{tcp := Port}) ->
    {ok, _} = httpc:request("http://127.0.0.1:" ++ integer_to_list(Port));
use(socket, #{tcp := Port}) ->
    ask(gen_tcp, Port, []);
use(ssl, #{tls := Port}) ->
    ask(ssl, Port, [{verify, verify_none}]);
use(task, _State) ->
    ok = rpc:yield(rpc:async_call(node(), timer, sleep, [?WORK_MS]));
use(helper, _State) ->
    {_, Monitor} = spawn_monitor(timer, sleep, [?WORK_MS]),
    receive {'DOWN', Monitor, _, _, _} -> ok end;
use(subject, #{test := Test, subject := Subject}) ->
    Test ! {subject, Subject};
use(port, _State) ->
    Port = open_port({spawn, "sleep 0.015"}, [exit_status]),
    receive {Port, {exit_status, _}} -> ok end;
use(idle_timer, _State) ->
    _ = erlang:cancel_timer(erlang:send_after(60_000, self(), idle)),
    receive idle -> ok after 0 -> ok end,
    timer:sleep(?WORK_MS);
use(audits, State) ->
    [tell_self(0, audit, State) || _ <- [1, 2]];
use(ticker, State) ->
    [tell_self(Ms, tick, State) || Ms <- [1, 5, 10]],
    timer:sleep(?WORK_MS);
use(broadcast, _State) ->
    {ok, _} = remora_groups:broadcast(screens, process_info(self(), memory)),
    timer:sleep(?WORK_MS).

ask(Transport, Port, Options) ->
    {ok, Socket} = Transport:connect({127, 0, 0, 1}, Port, [{active, false} | Options]),
    ok = Transport:send(Socket, "GET"),
    {ok, _} = Transport:recv(Socket, 0),
    Transport:close(Socket).
