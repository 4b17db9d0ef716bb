%% many: what a request costs when 1, 4, 16, 64 and 256 processes of one VM ask at the same time. Three families, each in
%% microseconds a request, all callers together, and drawn by run.sh as build/bench-*.svg:
%%
%%   door    a question to the companion: as the package asks it (remora), and each caller by itself (one_by_one), which is
%%           what a gen_server:call without its monitor costs
%%   calls   a function on another node: through the companion to a VM that has one (remora), to one that has none
%%           (to_plain), and by erpc (beam)
%%   messages a message to a process on another node, one for each caller, where each 50th is answered: remora_messaging:send/2
%%           (remora), and `!' (beam)
%%   groups  a process joins a group and leaves it: remora_groups (remora), and pg (beam)
%%   names   a name is registered and given back: remora_registry (remora), and global (beam); up to 64 callers
%%
%% And among_1000, among_10000: the median of one registration on a node that has so many names already. OTP's name servers
%% copy a list of all names of a node at each of them (save_node_resource_info/2), whoever registers.
-module(many).
-export([start/1, stop/1, door/2, calls/2, messages/2, groups/2, names/2, among_1000/2, among_10000/2, families/0, table/1]).
%% run on the nodes
-export([per_request/5, run/3, among/2, sink/0]).

-define(CALLERS, [1, 4, 16, 64, 256]).
-define(REQUESTS, 20_000).
-define(ONES, 101).

families() ->
    [{door, [remora, one_by_one]}, {calls, [remora, to_plain, beam]}, {messages, [remora, beam]}, {groups, [remora, beam]}, {names, [remora, beam]}].

start(Opts) ->
    Modules = [many, remora_ct, shim_ct, shimnode | maps:get(modules, shim_ct:peer_opts(many))],
    New = fun(Name) ->
        remora_ct:start_peer(Opts#{name => remora_ct:unique(Name), otp_args => ["-kernel", "start_pg", "true"], modules => Modules})
    end,
    [App, There, Plain] = [New(Name) || Name <- ["app", "there", "plain"]],
    [remora_ct:connect(Other, App) || Other <- [There, Plain]],
    [{ok, _} = shim_ct:start(Vm) || Vm <- [App, There]],
    #{app => App, there => There, plain => Plain}.

stop(#{app := App, there := There, plain := Plain}) -> [remora_ct:stop(N) || N <- [App, There, Plain]], ok.

%% The value of a family is that with 64 callers; all are kept for the picture.
door(Through, Nodes) -> family(door, Through, Nodes).
calls(Through, Nodes) -> family(calls, Through, Nodes).
messages(Through, Nodes) -> family(messages, Through, Nodes).
groups(Through, Nodes) -> family(groups, Through, Nodes).
names(Through, Nodes) -> family(names, Through, Nodes).

among_1000(Through, #{app := App}) -> remora_ct:rcall(App, many, among, [Through, 1_000]).
among_10000(Through, #{app := App}) -> remora_ct:rcall(App, many, among, [Through, 10_000]).

family(Family, Through, #{app := App, there := #{node := There}, plain := #{node := Plain}}) ->
    Found = [{Callers, remora_ct:rcall(App, many, per_request, [Family, Through, Callers, There, Plain])}
             || Callers <- ?CALLERS, Family =/= names orelse Callers =< 64],
    put(?MODULE, [{Family, Through, Callers, Us} || {Callers, Us} <- Found] ++ seen()),
    proplists:get_value(64, Found).

seen() -> case get(?MODULE) of undefined -> []; Seen -> Seen end.

%% Columns: callers, and the median of each target.
table(Family) ->
    {Family, Targets} = lists:keyfind(Family, 1, families()),
    [["callers" | [["\t", atom_to_list(T)] || T <- Targets]], "\n"
     | [[integer_to_list(Callers), [["\t", io_lib:format("~.2f", [median(Values)])] || Values <- Row], "\n"]
        || Callers <- ?CALLERS, Row <- [[[Us || {F, T, C, Us} <- seen(), F =:= Family, T =:= Target, C =:= Callers] || Target <- Targets]],
           lists:all(fun(Values) -> Values =/= [] end, Row)]].

median(Values) -> lists:nth((length(Values) + 1) div 2, lists:sort(Values)).

%% ---- on the VM -----------------------------------------------------------------------------------------------------

per_request(Family, Through, Callers, There, Plain) ->
    Each = max(50, requests(Family) div Callers),
    Ask = asker(Family, Through, There, Plain),
    run(Callers, max(5, Each div 10), Ask), % its messages are gathered by then, or not any more
    run(Callers, Each, Ask).

requests(names) -> ?REQUESTS div 20;
requests(_) -> ?REQUESTS.

run(Callers, Each, Ask) ->
    Start = erlang:monotonic_time(nanosecond),
    Monitors = [element(2, spawn_monitor(fun() -> repeat(Each, Ask) end)) || _ <- lists:seq(1, Callers)],
    [receive {'DOWN', Monitor, process, _, Why} -> normal = Why end || Monitor <- Monitors],
    (erlang:monotonic_time(nanosecond) - Start) / (Callers * Each) / 1_000.

repeat(0, _) -> ok;
repeat(Left, Ask) -> Ask(), repeat(Left - 1, Ask).

among(Through, Count) ->
    There = shimnode:spawn_idle(Count),
    [] = [R || R <- remora_registry:register_many([{{there, P}, P} || P <- There], 120_000), R =/= ok],
    Ones = shimnode:spawn_idle(?ONES),
    Times = [begin
                 Start = erlang:monotonic_time(nanosecond),
                 registered = register_one(Through, Pid),
                 erlang:monotonic_time(nanosecond) - Start
             end || Pid <- Ones],
    ok = shimnode:kill(There ++ Ones),
    remora_ct:wait_until(fun() -> global:registered_names() =:= [] end, 120_000),
    lists:nth(?ONES div 2, lists:sort(Times)) / 1_000.

register_one(remora, Pid) -> ok = remora_registry:register({one, Pid}, Pid), registered;
register_one(beam, Pid) -> yes = global:register_name({one, Pid}, Pid), registered.

asker(door, remora, _, _) -> fun() -> {error, not_found} = remora_registry:whereis_fresh(nobody) end;
asker(door, one_by_one, _, _) ->
    Door = {remora, remora_state:companion()},
    fun() ->
        Ref = erlang:alias([reply]),
        Door ! {'$gen_call', {self(), [alias | Ref]}, {whereis_name, nobody}},
        receive {[alias | Ref], undefined} -> ok end
    end;
asker(calls, remora, There, _) -> fun() -> {ok, There} = remora_rpc:call(There, erlang, node, []) end;
asker(calls, to_plain, _, Plain) -> fun() -> {ok, Plain} = remora_rpc:call(Plain, erlang, node, []) end;
asker(calls, beam, There, _) -> fun() -> There = erpc:call(There, erlang, node, []) end;
asker(messages, remora, There, _) -> fun() -> message(There, fun(To, M) -> ok = remora_messaging:send(To, M) end) end;
asker(messages, beam, There, _) -> fun() -> message(There, fun(To, M) -> To ! M end) end;
asker(groups, remora, _, _) -> fun() -> ok = remora_groups:join(many, self()), ok = remora_groups:leave(many, self()) end;
asker(groups, beam, _, _) -> fun() -> ok = pg:join(many, self()), ok = pg:leave(many, self()) end;
asker(names, remora, _, _) -> fun() -> ok = remora_registry:register(self(), self()), ok = remora_registry:unregister(self()) end;
asker(names, beam, _, _) -> fun() -> yes = global:register_name(self(), self()), _ = global:unregister_name(self()) end.

%% The caller's own process there, and how many messages it had.
message(There, Send) ->
    {To, Sent} = case get(sink) of undefined -> {spawn_link(There, ?MODULE, sink, []), 0}; Sink -> Sink end,
    put(sink, {To, Sent + 1}),
    case Sent rem 50 of
        49 -> Send(To, {self(), Sent}), receive Sent -> ok end;
        _ -> Send(To, {none, Sent})
    end.

sink() -> receive {none, _} -> sink(); {From, N} -> From ! N, sink() end.
