%% hostile_SUITE: sessions that mean harm, made at random: strangers that lose their way in the handshake, and members
%% with the cookie whose signals are true, nearly true, or cut and changed in their bytes. Whatever they do ends with
%% them: another node's calls are answered all the while, and the node leaves in order (a sanitizer's report would not).
%%
%%    REMORA_HOSTILE_SECONDS=3600 REMORA_TESTNODE=build/asan/test/support/testnode test/beam/run.sh hostile
%%
%% The seed is printed; REMORA_SEED makes the same sessions again. The figures that are printed compare the
%% calls during the attack with those during the same attack on another node of this machine: what is left is what our
%% node costs others while it is attacked, and not what the attackers take from the machine.
-module(hostile_SUITE).
-include("suite.hrl").

-define(ATTACKERS, 2).

cases() -> [sessions].

peers() -> [#{}].

nut_opts(_) -> #{}.

sessions(Config) ->
    ct:timetrap({seconds, 2 * seconds() + 120}),
    Seed = remora_ct:seed(),
    Other = remora_ct:start_node_like_nut(Config, #{}),
    Elsewhere = attacked(Other, Seed, Config),
    _ = remora_ct:stop(Other),
    Here = attacked(nut(Config), Seed, Config),
    io:format(user, "hostile: seed ~b, ~ts~n", [Seed, says(Here, Elsewhere)]),
    ?assertEqual(pong, rcall(peer(1, Config), net_adm, ping, [maps:get(node, nut(Config))])).

%% What a witness on an OTP node met at the node under test while Target was attacked.
attacked(Target, Seed, Config) ->
    #{node := Node} = nut(Config),
    Names = names_at(Target, Config),
    Until = erlang:monotonic_time(millisecond) + 1000 * seconds(),
    Attackers = [spawn_monitor(fun() -> exit({sessions, attack(Target, Names, Seed + I, Config, Until, 0)}) end)
                 || I <- lists:seq(1, ?ATTACKERS)],
    Calls = watch(Node, Config, Until, #{}),
    Sessions = lists:sum([receive {'DOWN', M, process, P, {sessions, N}} -> N end || {P, M} <- Attackers]),
    #{calls => Calls, sessions => Sessions}.

%% A second at a time: what is asked of a peer has a time limit.
watch(Node, Config, Until, Took) ->
    Now = run(peer(1, Config), fun() -> witness(Node, erlang:monotonic_time(millisecond) + 1000, Took) end),
    case erlang:monotonic_time(millisecond) >= Until of
        true -> Now;
        false -> watch(Node, Config, Until, Now)
    end.

says(Here, Elsewhere) ->
    [At, Beside] = [[percentile(P, maps:get(calls, Phase)) || P <- [0.5, 0.99, 1.0]] || Phase <- [Here, Elsewhere]],
    io_lib:format("~b sessions, calls beside them p50 ~b us, p99 ~b us, longest ~b us; "
                  "while another node is attacked ~b, ~b, ~b us", [maps:get(sessions, Here) | At ++ Beside]).

seconds() -> list_to_integer(os:getenv("REMORA_HOSTILE_SECONDS", "2")).

%% ---- the witness -------------------------------------------------------------------------------------

%% #{Microseconds => Calls}, in steps of a tenth: an hour of calls is no list.
witness(Node, Until, Took) ->
    Begin = erlang:monotonic_time(),
    yes = gen_server:call({net_kernel, Node}, {is_auth, node()}, 60_000), % which no peer can end, as it can others
    Us = erlang:convert_time_unit(erlang:monotonic_time() - Begin, native, microsecond),
    Step = trunc(math:log(max(Us, 1)) / math:log(1.1)),
    Counted = maps:update_with(Step, fun(N) -> N + 1 end, 1, Took),
    case erlang:monotonic_time(millisecond) > Until of
        true -> Counted;
        false -> witness(Node, Until, Counted)
    end.

percentile(Part, Took) ->
    Wanted = Part * lists:sum(maps:values(Took)),
    percentile(Wanted, lists:sort(maps:to_list(Took)), 0).
percentile(Wanted, [{_, N} | Rest], Before) when Before + N < Wanted, Rest =/= [] ->
    percentile(Wanted, Rest, Before + N);
percentile(_, [{Step, _} | _], _) -> round(math:pow(1.1, Step + 1)).

%% ---- attackers ---------------------------------------------------------------------------------------

attack(Target, Names, Seed, Config, Until, Done) ->
    _ = rand:seed(exsss, {Seed, Done, 0}),
    ok = session(Target, Names, Config),
    case erlang:monotonic_time(millisecond) > Until of
        true -> Done + 1;
        false -> attack(Target, Names, Seed, Config, Until, Done + 1)
    end.

session(Target, Names, Config) ->
    case rand:uniform(5) of
        1 -> stranger(Target);
        _ -> member(Target, Names, Config)
    end.

%% Says its name, or something like it, and goes on with bytes of its own.
stranger(#{port := Port}) ->
    Socket = raw_dist:dial(Port),
    _ = one_of([fun() -> raw_dist:send_name(Socket, #{name => name()}) end,
                fun() -> gen_tcp:send(Socket, rand:bytes(rand:uniform(300))) end,
                fun() -> gen_tcp:send(Socket, [one_of("Nnsrac"), rand:bytes(rand:uniform(40))]) end]),
    _ = [gen_tcp:send(Socket, [one_of("Nnsrac"), rand:bytes(rand:uniform(40))]) || _ <- lists:seq(1, rand:uniform(3))],
    gen_tcp:close(Socket).

member(#{port := Port, node := Node}, Names, Config) ->
    case raw_dist:handshake(Port, #{name => name(), peer => Node, cookie => remora_ct:cookie(Config)}) of
        {ok, Conn} ->
            _ = [say(Conn, Names) || _ <- lists:seq(1, rand:uniform(200))],
            raw_dist:close(Conn);
        {error, _} -> ok % the other attacker has that name
    end.

name() -> list_to_atom(lists:concat(["hostile", rand:uniform(50), "@127.0.0.1"])).

say(Conn, Names) ->
    Frame = case rand:uniform(10) of
        1 -> one_of(raw_dist:fragments(Conn, rand:uniform(3), signal(Conn, Names), payload(Conn), 1 + rand:uniform(50)));
        2 -> raw_dist:frame(Conn, signal(Conn, Names));
        _ -> raw_dist:frame(Conn, signal(Conn, Names), payload(Conn))
    end,
    raw_dist:send_bytes(Conn, case rand:uniform(8) of
        1 -> changed(iolist_to_binary(Frame));
        _ -> Frame
    end).

changed(Bytes) ->
    At = rand:uniform(byte_size(Bytes)) - 1,
    <<Before:At/binary, Byte, After/binary>> = Bytes,
    one_of([fun() -> [Before, rand:uniform(256) - 1, After] end,
            fun() -> Before end,
            fun() -> [Before, Byte, Byte, After] end,
            fun() -> [Before, rand:bytes(8), After] end,
            fun() -> [Before, After, After] end]).

%% ---- what they say --------------------------------------------------------------------------------------

%% The forms of erl_dist_protocol, from ourselves and at times from others, to all that has a name or a number.
signal(Conn, Names) ->
    {From, To, Name, Ref} = {from(Conn), pid_there(Conn), one_of(Names), ref(Conn)},
    one_of([fun() -> {6, From, '', Name} end, fun() -> {6, From, '', Name} end, fun() -> {6, From, '', Name} end,
            fun() -> {22, From, To} end,
            fun() -> {1, From, To} end,
            fun() -> {35, rand:uniform(5), From, To} end,
            fun() -> {36, rand:uniform(5), From, To} end,
            fun() -> {one_of([3, 8]), From, To, term(2)} end,
            fun() -> {one_of([24, 26]), From, To} end,
            fun() -> {19, From, one_of([To, Name]), Ref} end,
            fun() -> {20, From, one_of([To, Name]), Ref} end,
            fun() -> {21, one_of([To, Name]), From, Ref, term(2)} end,
            fun() -> {28, one_of([To, Name]), From, Ref} end,
            fun() -> {29, Ref, From, From, {one_of([erlang, erpc, remora]), word(), rand:uniform(5) - 1}, term(1)} end,
            fun() -> {31, Ref, From, rand:uniform(4) - 1, one_of([To, word()])} end,
            fun() -> {33, From, Ref} end,
            fun() -> {37, rand:uniform(8) - 1, From, one_of([To, Name, Ref])} end,
            fun() -> {rand:uniform(50), From, To, Ref} end]).

payload(Conn) ->
    Ref = ref(Conn),
    one_of([fun() -> {'$gen_call', {from(Conn), one_of([Ref, [alias | Ref]])}, request(Conn)} end,
            fun() -> {'$gen_cast', request(Conn)} end,
            fun() -> {from(Conn), request(Conn)} end,
            fun() -> request(Conn) end,
            fun() -> term(4) end]).

%% A word of some protocol, and parts that such messages have.
request(Conn) ->
    list_to_tuple([word() | [one_of([fun() -> from(Conn) end, fun() -> ref(Conn) end, fun word/0, fun() -> term(2) end,
                                     fun() -> [from(Conn) || _ <- lists:seq(1, rand:uniform(4))] end,
                                     fun() -> [{term(1), [from(Conn)]}] end,
                                     fun() -> request(Conn) end])
                             || _ <- lists:seq(1, rand:uniform(5))]]).

word() ->
    one_of([call, cast, block_call, sync, discover, join, leave, update, local_data, init_connect, exchange, exchange_ops,
            resolved, in_sync, async_del_name, register, register_ext, unregister, set_lock, del_lock, lock, save_lock,
            get_known, lost_connection, remove_connection, nodeup, nodedown, new_nodes, locker, set, del, high_level_trace_get,
            is_auth, spawn, spawn_link, io_request, put_chars, get_line, requests, system, get_status, 'DOWN', 'EXIT',
            hello, register_name, whereis_name, send_name, members, rpc, configure, start, stop, status, leader, resign,
            append, vote, heartbeat, transfer, tell, event, merge, apply, process_info, halt, undefined, true, normal]).

%% Up to Depth deep; small at the leaves, and now and then large.
term(0) ->
    one_of([fun() -> rand:uniform(1000) end, fun word/0, fun() -> rand:bytes(rand:uniform(20)) end, fun() -> [] end,
            fun() -> 1 bsl rand:uniform(2000) end, fun() -> rand:uniform() end, fun() -> <<5:3>> end, fun() -> "text" end]);
term(Depth) ->
    one_of([fun() -> term(0) end,
            fun() -> [term(Depth - 1) || _ <- lists:seq(1, rand:uniform(4))] end,
            fun() -> [term(Depth - 1) | term(0)] end,
            fun() -> list_to_tuple([term(Depth - 1) || _ <- lists:seq(1, rand:uniform(4))]) end,
            fun() -> #{term(Depth - 1) => term(Depth - 1), term(0) => term(0)} end,
            fun() -> lists:foldl(fun(_, T) -> [T] end, term(0), lists:seq(1, rand:uniform(2000))) end,
            fun() -> lists:seq(1, rand:uniform(3000)) end]).

from(#{name := Name, creation := Creation}) ->
    case rand:uniform(20) of
        1 -> raw_dist:pid('stranger@127.0.0.1', 7, rand:uniform(100));
        _ -> raw_dist:pid(Name, Creation, rand:uniform(20))
    end.

ref(#{name := Name, creation := Creation}) -> raw_dist:ref(Name, Creation, [rand:uniform(50), 2, 3]).

%% The first processes of a node have small numbers.
pid_there(#{them := #{name := Name, creation := Creation}}) -> raw_dist:pid(Name, Creation, rand:uniform(100)).

names_at(#{node := Node}, Config) -> [nobody_here | rcall(peer(1, Config), rpc, call, [Node, erlang, registered, []])].

%% One of a list; of functions, what it answers.
one_of(List) ->
    case lists:nth(rand:uniform(length(List)), List) of
        Fun when is_function(Fun, 0) -> Fun();
        Value -> Value
    end.
