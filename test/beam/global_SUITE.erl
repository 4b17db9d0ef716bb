%% global_SUITE: OTP's `global' with native members (protocol 7 and 11; checklist lines "global join", "register",
%% "clash" and "POP"). Each case has its own cluster: up to three OTP nodes of the group's releases and two native
%% ones, under the names that the claim needs; what is random is drawn anew in each of its rounds. Native nodes are new in each;
%% an OTP node that a cluster has left alone and well serves in a later one, too, as one that has been cut off and comes back.
-module(global_SUITE).
-define(NO_NUT, true).
-define(MIXED, true).
-define(OWN_GROUP, true).
-include("suite.hrl").

cases() ->
    [alone_with_one, as_third, as_entry, five_at_once, registered_from_every_node, concurrent_registrations,
     death_clears_names, node_death_clears_names, user_locks, clash_smaller, clash_greater, cut_between_two, we_alone_know,
     they_alone_know, out_of_step, halt,
     frozen_member, peer_dies_in_each_step, unreachable_for_otp, unreachable_for_us, unreachable_both_ways].

peers() -> [].

init_per_group(Group, Config) -> remora_ct:start_group(Group, Config, peers()).
end_per_group(_, _) -> [begin persistent_term:erase(Key), remora_ct:stop(Peer) end || {{resting, _, _} = Key, Peer} <- persistent_term:get()].

-define(WAIT, 30_000).

%% ---- joining ---------------------------------------------------------------------------------------

alone_with_one(Config) ->
    cluster(Config, [a], [n], fun(#{a := A, n := N}) ->
        yes = register_at(A, foo),
        connect(A, N),
        joined([A, N]),
        same_names([A, N], [foo])
    end).

%% Only the native node begins again. OTP cancels each further attempt, and yet waits in it.
out_of_step(Config) ->
    cluster(Config, [a], [n], fun(#{a := A, n := #{node := Native} = N}) ->
        Lock = {global, undefined},
        Holder = run(A, fun() -> spawn(fun() -> global:trans(Lock, fun() -> receive done -> ok end end) end) end),
        wait_until(fun() -> rcall(A, ets, member, [global_locks, global]) end, ?WAIT),
        connect(A, N),
        Tag = fun() ->
                  {dictionary, Keys} = run(A, fun() -> process_info(whereis(global_name_server), dictionary) end),
                  proplists:get_value({sync_tag_his, Native}, Keys)
              end,
        wait_until(fun() -> Tag() =/= undefined end, ?WAIT),
        First = Tag(),
        run(A, fun() -> {global_name_server, Native} ! {cancel_connect, node(), First} end),
        wait_until(fun() -> Tag() =/= First end, ?WAIT),
        rcall(A, erlang, send, [Holder, done]),
        joined([A, N])
    end).

as_third(Config) ->
    repeat(3, fun() -> cluster(Config, [a, b], [n], fun(#{a := A, b := B, n := N}) ->
        connect(A, B),
        joined([A, B]),
        yes = register_at(B, foo),
        connect(A, N),
        joined([A, B, N]),
        same_names([A, B, N], [foo])
    end) end).

as_entry(Config) ->
    repeat(3, fun() -> cluster(Config, [a, b], [n], fun(#{a := A, b := B, n := N}) ->
        connect(A, N),
        %% B may be there already: who was in a cluster with it before may have dialled it once more.
        joined([A, N], fun() -> lists:member(maps:get(node, N), known(A)) andalso lists:member(maps:get(node, A), known(N)) end),
        yes = register_at(N, native),
        connect(B, N),
        joined([A, B, N]),
        same_names([A, B, N], [native])
    end) end).

%% Three OTP nodes and two native ones, each pinging a random one at once.
five_at_once(Config) ->
    repeat(3, fun() -> cluster(Config, [a, b, c], [n, m], fun(#{a := A, b := B, c := C, n := N, m := M}) ->
        Homes = [{A, of_a}, {B, of_b}, {C, of_c}, {N, of_n}, {M, of_m}],
        [yes = register_at(X, Name) || {X, Name} <- Homes],
        All = [A, B, C, N, M],
        Jobs = shuffle([{P, X} || {P, X} <- [{A, B}, {B, C}, {A, N}, {C, M}]]),
        remora_ct:pmap(fun({P, X}) -> connect(P, X) end, Jobs),
        joined(All),
        try same_names(All, [Name || {_, Name} <- Homes])
        catch error:{names, _, _} = Reason -> only_lost_by_otp(All, Homes) orelse error(Reason)
        end
    end) end).

%% Where all join at once, OTP 27 and 29 lose names of other OTP nodes by themselves, for a late ack (protocol.md 7.8). All else
%% is as it should be: each name that a node has leads to the same process, and there are no others.
only_lost_by_otp(All, Homes) ->
    Names = lists:sort([Name || {_, Name} <- Homes]),
    Lost = [{X, Home, Name} || X <- All, {Home, Name} <- Homes, not lists:member(Name, names_at(X))],
    Lost =/= [] andalso
        lists:all(fun({X, Home, _}) -> not native(X) andalso not native(Home) andalso maps:get(release, X) >= 27 end, Lost) andalso
        lists:all(fun(X) -> names_at(X) -- Names =:= [] end, All) andalso
        lists:all(fun({Home, Name}) ->
                      length(lists:usort([whereis_at(X, Name) || X <- All, not lists:member({X, Home, Name}, Lost)])) =:= 1
                  end, Homes).

%% A newcomer that is gone in the middle of any step costs the others nothing: no lock stays, and names are registered
%% at once. Its name is smaller than all others, or greater: who leads a lock round (the boss) depends on that.
peer_dies_in_each_step(Config) ->
    calm_cluster(Config, [b], [n], fun(#{b := B, n := N}) ->
        connect(B, N),
        joined([B, N]),
        [begin
             Raw = remora_ct:unique(Prefix),
             ?assertEqual({died, Step}, raw_global:join(newcomer(Config, Raw, N), maps:get(node, N), Step)),
             joined([B, N]),
             Name = list_to_atom(atom_to_list(Raw) ++ "_died"),
             {Ms, yes} = elapsed(fun() -> register_at(N, Name) end),
             ?assert(Ms < 5_000, {Prefix, Step, Ms}),
             same_names([B, N], [Name]),
             ok = unregister_at(N, Name)
         end || Prefix <- ["a_raw", "z_raw"], Step <- raw_global:steps()]
    end).

%% ---- registering -----------------------------------------------------------------------------------

registered_from_every_node(Config) ->
    five(Config, fun(All) ->
        [begin
             Name = list_to_atom("of_" ++ atom_to_list(maps:get(node, X))),
             yes = register_at(X, Name),
             same_names(All, [Name]),
             [no = register_at(Y, Name) || Y <- All],
             ok = unregister_at(X, Name),
             same_names(All, [])
         end || X <- All]
    end).

%% Every node tries every name at once: each name is registered by exactly one.
concurrent_registrations(Config) ->
    five(Config, fun(All) ->
        Names = [list_to_atom("n" ++ integer_to_list(I)) || I <- lists:seq(1, 6)],
        Said = remora_ct:pmap(fun({X, Name}) -> {Name, register_at(X, Name)} end, shuffle([{X, N} || X <- All, N <- Names])),
        [?assertEqual(1, length([yes || {N, yes} <- Said, N =:= Name])) || Name <- Names],
        same_names(All, Names),
        no_locks(All)
    end).

death_clears_names(Config) ->
    five(Config, fun([A | _] = All) ->
        [begin
             yes = register_at(X, foo),
             same_names(All, [foo]),
             Pid = whereis_at(A, foo),
             rcall(A, erlang, exit, [Pid, kill]),
             same_names(All, [])
         end || X <- All]
    end).

node_death_clears_names(Config) ->
    five(Config, fun([A, B, C, N, M]) ->
        yes = register_at(M, of_m),
        yes = register_at(C, of_c),
        same_names([A, B, N], [of_c, of_m]),
        remora_ct:kill(M),
        same_names([A, B, C, N], [of_c]),
        remora_ct:kill(C),
        same_names([A, B, N], []),
        joined([A, B, N])
    end).

user_locks(Config) ->
    five(Config, fun([A, B | _] = All) ->
        Holder = rcall(A, erlang, spawn, [timer, sleep, [infinity]]),
        true = run(A, fun() -> global:set_lock({res, me}) end),
        no_locks(All), % its process has ended
        true = run(B, fun() -> global:trans({res, me}, fun() -> true end) end),
        rcall(A, erlang, exit, [Holder, kill]),
        no_locks(All)
    end).

%% ---- clashes ---------------------------------------------------------------------------------------

%% The native node's name is smaller than the OTP node's and decides, or greater, and hears.
clash_smaller(Config) -> clashes(Config, a_native, z_otp).
clash_greater(Config) -> clashes(Config, z_native, a_otp).

clashes(Config, Native, Otp) ->
    [cluster(Config, [Otp], [Native], fun(Cluster) ->
         #{Otp := O, Native := N} = Cluster,
         yes = door(N, {register_name, foo, spawn_echo(N), Method}),
         yes = run(O, fun() ->
             P = spawn(fun() -> receive {global_name_conflict, _} -> ok; {global_name_conflict, _, _} -> ok end,
                                receive stop -> ok end end),
             global:register_name(foo, P, method(Method))
         end),
         connect(O, N),
         joined([O, N]),
         Left = case Method of notify_all -> []; _ -> [foo] end,
         same_names([O, N], Left)
     end) || Method <- [random_exit, random_notify, notify_all]].

method(random_exit) -> fun global:random_exit_name/3;
method(random_notify) -> fun global:random_notify_name/3;
method(notify_all) -> fun global:notify_all_name/3.

%% ---- partitions ------------------------------------------------------------------------------------

cut_between_two(Config) ->
    cluster(Config, [a, b], [n, m], fun(#{a := A, b := B, n := N, m := M}) ->
        connect(A, B), connect(A, N), connect(A, M),
        All = [A, B, N, M],
        joined(All),
        true = rcall(A, erlang, disconnect_node, [maps:get(node, N)]),
        %% Everybody drops both; or one of them alone, when that one is parted before it has told of its own loss. Until
        %% then there may be nodes that know somebody who knows others than they do.
        wait_until(fun() ->
            Known = [{maps:get(node, X), known(X)} || X <- All],
            Knows = fun(X) -> proplists:get_value(X, Known) end,
            Part = fun(X) -> lists:sort([X | Knows(X)]) end,
            lists:all(fun({X, Xs}) -> lists:all(fun(Y) -> Part(Y) =:= Part(X) end, Xs) end, Known)
                andalso lists:any(fun(#{node := X}) -> Knows(X) =:= [] end, [A, N])
                andalso lists:member(maps:get(node, M), Knows(maps:get(node, B)))
        end, ?WAIT),
        %% What is said of the loss last may still end what is connected now: then it is connected again.
        wait_until(fun() ->
            [rcall(A, net_kernel, connect_node, [maps:get(node, X)]) || X <- [B, N]],
            knows_all(All)
        end, ?WAIT),
        joined(All)
    end).

%% What an introduction leaves that met a loss: two nodes are connected, and one alone counts the other in. It is made here by
%% the word of a third node, a visible one: ours hears no other. Ours connects anew; OTP nodes would stay so.
we_alone_know(Config) -> one_sided(Config, fun(#{b := B, n := N}) -> {N, B} end).
they_alone_know(Config) -> one_sided(Config, fun(#{b := B, n := N}) -> {B, N} end).

one_sided(Config, Who) ->
    calm_cluster(Config, [b], [n], fun(#{b := B, n := N} = Cluster) ->
        yes = register_at(B, of_b),
        yes = register_at(N, of_n),
        {Knows, Other} = Who(Cluster),
        Third = newcomer(Config, remora_ct:unique("third"), Knows),
        #{name := Us} = Third,
        raw_dist:send(Third, {6, raw_dist:pid(Us, 77, 50), '', global_name_server},
                      {'$gen_cast', {new_nodes, Us, [], [], [{maps:get(node, Other), 8}], []}}),
        wait_until(fun() -> known(Knows) =:= [maps:get(node, Other)] end, ?WAIT),
        raw_dist:close(Third),
        ?assertEqual([], known(Other)),
        joined([B, N]),
        same_names([B, N], [of_b, of_n]),
        true = lists:any(fun(Line) -> string:find(Line, "reconnecting them") =/= nomatch end, remora_ct:log_lines(N))
    end).

halt(Config) ->
    five(Config, fun([A, B, C, N, M]) ->
        remora_ct:stop(C),
        joined([A, B, N, M]),
        0 = remora_ct:stop(M),
        joined([A, B, N])
    end).

%% A newcomer joins through us, and the OTP node cannot dial it (no epmd knows it): all drop the newcomer and nobody
%% else.
unreachable_for_otp(Config) -> unreachable(Config, fun(#{n := N}) -> N end).
%% The same through the OTP node; we cannot dial it.
unreachable_for_us(Config) -> unreachable(Config, fun(#{b := B}) -> B end).

unreachable(Config, Through) ->
    cluster(Config, [b], [n], fun(#{b := B, n := N} = Cluster) ->
        connect(B, N),
        joined([B, N]),
        yes = register_at(N, foo),
        Entry = Through(Cluster),
        [begin
             Conn = newcomer(Config, remora_ct:unique(Prefix), Entry),
             %% The word to part can come before the last one of the join.
             Parted = case raw_global:join(Conn, maps:get(node, Entry), never) of
                          {joined, Newcomer} -> raw_global:parted(Newcomer);
                          Other -> Other
                      end,
             ?assertEqual(parted, Parted),
             joined([B, N]),
             same_names([B, N], [foo])
         end || Prefix <- ["a_raw", "z_raw"]]
    end).

%% Two real nodes that a third one introduces and that refuse each other's cookie: as after a cut, nobody keeps a node that
%% has not kept it, and the two never meet. With the cookie right they join.
unreachable_both_ways(Config) ->
    calm_cluster(Config, [a, b], [n], fun(#{a := A, b := B, n := N}) ->
        Right = list_to_atom(remora_ct:cookie(Config)),
        true = rcall(B, erlang, set_cookie, [maps:get(node, N), wrong_cookie]),
        connect(A, N),
        joined([A, N]),
        connect(A, B),
        Apart = fun() ->
                    Known = [{maps:get(node, X), known(X)} || X <- [A, B, N]],
                    [] =:= [{X, Y} || {X, Xs} <- Known, {Y, Ys} <- Known, lists:member(X, Ys) =/= lists:member(Y, Xs)]
                        andalso length(lists:append([K || {_, K} <- Known])) =< 2
                end,
        wait_until(fun() -> failed_to_reach(N, B) end, ?WAIT),
        wait_until(Apart, ?WAIT),
        ?assertNot(lists:member(maps:get(node, B), known(N))),
        no_locks([A, B, N]),
        true = rcall(B, erlang, set_cookie, [maps:get(node, N), Right]),
        connect(A, N), connect(A, B),
        joined([A, B, N]),
        yes = register_at(B, foo),
        same_names([A, B, N], [foo])
    end).

%% Our log has the refusal.
failed_to_reach(N, B) ->
    Node = atom_to_binary(maps:get(node, B)),
    lists:any(fun(Line) -> binary:match(Line, Node) =/= nomatch andalso binary:match(Line, <<"handshake">>) =/= nomatch end,
              [iolist_to_binary(L) || L <- remora_ct:log_lines(N)]).

newcomer(Config, Raw, #{node := Peer, port := Port}) ->
    Name = list_to_atom(atom_to_list(Raw) ++ "@127.0.0.1"),
    {ok, Conn} = raw_dist:handshake(Port, #{name => Name, peer => Peer, cookie => remora_ct:cookie(Config)}),
    Conn.

frozen_member(Config) ->
    calm_cluster(Config, [a, b], [n], fun(#{a := A, b := B, n := N}) ->
        Echo = spawn_echo(N),
        Frozen = maps:get(node, B),
        {Ms, Said} = register_beside_frozen(A, B, N, Echo),
        ?assertEqual({error, {timeout, Frozen}}, Said),
        ?assert(Ms < 10_000),
        same_names([A, B, N], []),
        no_locks([A, B, N]),
        yes = door(N, {register_name, foo, Echo, random_exit}),
        same_names([A, B, N], [foo])
    end).

%% Just then OTP's `global' may part them, for nodes of the case before that have ended: a name is everybody's who is left.
register_beside_frozen(A, B, N, Echo) ->
    connect(A, B), connect(A, N),
    joined([A, B, N]),
    remora_ct:freeze(B),
    {_, Said} = Answer = elapsed(fun() -> door(N, {register_name, foo, Echo, random_exit}) end),
    Parted = Said =:= yes andalso not lists:member(maps:get(node, B), known(N)),
    remora_ct:thaw(B),
    case Parted of
        true ->
            _ = door(N, {unregister_name, foo}),
            register_beside_frozen(A, B, N, Echo);
        false -> Answer
    end.

%% ---- clusters --------------------------------------------------------------------------------------

five(Config, Fun) ->
    cluster(Config, [a, b, c], [n, m], fun(#{a := A, b := B, c := C, n := N, m := M}) ->
        [connect(A, X) || X <- [B, C, N, M]],
        joined([A, B, C, N, M]),
        Fun([A, B, C, N, M])
    end).

%% Twice: as it comes, and while its nodes stop for moments, one or another, so that the order of things is random.
cluster(Config, Otp, Native, Fun) ->
    calm_cluster(Config, Otp, Native, Fun),
    calm_cluster(Config, Otp, Native, fun(Cluster) -> jittered(maps:values(Cluster), fun() -> Fun(Cluster) end) end).

calm_cluster(Config, Otp, Native, Fun) ->
    Releases = proplists:get_value(releases, Config),
    Otps = [{Name, otp_node(Config, Name, lists:nth((I - 1) rem length(Releases) + 1, Releases))} || {I, Name} <- lists:enumerate(Otp)],
    Natives = [{Name, remora_ct:start_node_like_nut(Config, #{name => remora_ct:unique(atom_to_list(Name))})} || Name <- Native],
    Cluster = maps:from_list(Otps ++ Natives),
    try Fun(Cluster) of
        _ ->
            [catch remora_ct:stop(X) || {_, X} <- Natives],
            rest(Otps)
    catch
        Class:Reason:Stack ->
            [catch remora_ct:stop(X) || X <- maps:values(Cluster)],
            erlang:raise(Class, Reason, Stack)
    end.

otp_node(Config, Name, Release) ->
    case persistent_term:get({resting, Name, Release}, none) of
        none -> remora_ct:start_peer((remora_ct:opts(Config))#{name => remora_ct:unique(atom_to_list(Name)), release => Release});
        Peer ->
            persistent_term:erase({resting, Name, Release}),
            true = rcall(Peer, erlang, set_cookie, [list_to_atom(remora_ct:cookie(Config))]),
            Peer
    end.

%% For another cluster. With a cookie of its own nobody reaches it meanwhile, nor it others.
rest(Otps) ->
    {Alive, Dead} = lists:partition(fun({_, Peer}) -> remora_ct:alive(Peer) end, Otps),
    [remora_ct:stop(Peer) || {_, Peer} <- Dead],
    [true = run(Peer, fun() -> erlang:set_cookie(node()) end) || {_, Peer} <- Alive],
    wait_until(fun() -> lists:all(fun({_, Peer}) -> run(Peer, fun is_alone/0) end, Alive) end, ?WAIT),
    [persistent_term:put({resting, Name, maps:get(release, Peer)}, Peer) || {Name, Peer} <- Alive],
    ok.

%% A connection that is still coming up counts, too (in net_kernel's own table): what waits for it belongs to a cluster that is over,
%% and in the next one an in_sync from there ends a session at one side alone (protocol.md 7.7).
is_alone() ->
    [disconnect_node(Node) || Node <- nodes(connected)],
    [exit(Pid, kill) || Pid <- [global:whereis_name(Name) || Name <- global:registered_names()], is_pid(Pid)],
    {ets:tab2list(sys_dist), gen_server:call(global_name_server, get_known), global:registered_names(), ets:tab2list(global_locks)}
        =:= {[], [], [], []}.

%% Pauses of up to 20 ms, and as long between two of them.
jittered(Nodes, Fun) ->
    Jitter = spawn_link(fun() -> jitter(list_to_tuple(Nodes)) end),
    try Fun()
    after
        Ref = monitor(process, Jitter),
        Jitter ! stop,
        receive {'DOWN', Ref, process, _, _} -> ok end
    end.

jitter(Nodes) ->
    receive stop -> ok
    after rand:uniform(20) ->
        Node = element(rand:uniform(tuple_size(Nodes)), Nodes),
        remora_ct:freeze(Node),
        receive after rand:uniform(20) -> ok end,
        remora_ct:thaw(Node),
        jitter(Nodes)
    end.

repeat(N, Fun) -> [Fun() || _ <- lists:seq(1, N)], ok.
shuffle(L) -> [X || {_, X} <- lists:sort([{rand:uniform(), X} || X <- L])].

%% A native node is asked by an OTP node that is none of the cluster's: one that starts hidden for each question
%% would take too long, so a hidden one is started once.
native(#{kind := peer}) -> false;
native(_) -> true.

asker(#{opts := Opts}) ->
    Key = {asker, maps:get(epmd_port, Opts)},
    case persistent_term:get(Key, none) of
        none ->
            Asker = remora_ct:start_peer(Opts#{name => asker, hidden => true, release => ?OTP_RELEASE,
                                               modules => [?MODULE]}),
            persistent_term:put(Key, Asker),
            Asker;
        Asker -> Asker
    end.

ask(Native, M, F, A) -> rcall(asker(Native), erpc, call, [maps:get(node, Native), M, F, A]).
door(Native, Request) -> rcall(asker(Native), gen_server, call, [{remora, maps:get(node, Native)}, Request, 60_000]).
spawn_echo(Native) -> ask(Native, calc, spawn_echo, []).

register_at(X, Name) ->
    case native(X) of
        true ->
            case door(X, {register_name, Name, spawn_echo(X), random_exit}) of
                {no, {taken, Holder}} when is_pid(Holder) -> no;
                Said -> Said
            end;
        false -> run(X, fun() -> global:register_name(Name, spawn(timer, sleep, [infinity])) end)
    end.
unregister_at(X, Name) ->
    case native(X) of
        true -> door(X, {unregister_name, Name});
        false -> rcall(X, global, unregister_name, [Name])
    end.
whereis_at(X, Name) ->
    case native(X) of
        true -> ask(X, global, whereis_name, [Name]);
        false -> rcall(X, global, whereis_name, [Name])
    end.
names_at(X) ->
    lists:sort(case native(X) of
                   true -> ask(X, global, registered_names, []);
                   false -> rcall(X, global, registered_names, [])
               end).
known(X) ->
    lists:sort(case native(X) of
                   true -> rcall(asker(X), gen_server, call, [{global_name_server, maps:get(node, X)}, get_known]);
                   false -> rcall(X, gen_server, call, [global_name_server, get_known])
               end).

joined(All) ->
    joined(All, fun() -> knows_all(All) end),
    no_locks(All).

joined(All, Fun) ->
    try wait_until(Fun, ?WAIT)
    catch error:_ -> error({not_joined, [{maps:get(node, X), known(X), native(X) orelse run(X, fun at_work/0)} || X <- All]})
    end.

%% What the name server of an OTP node is busy with: its connections, its locks, and where its locker waits for whom.
at_work() ->
    {links, Linked} = process_info(whereis(global_name_server), links),
    {nodes(connected), ets:tab2list(global_locks),
     [begin
          Ref = make_ref(),
          Pid ! {get_state, self(), Ref},
          receive {Ref, Where, State} -> {Where, State} after 500 -> process_info(Pid, [current_stacktrace, messages]) end
      end || Pid <- Linked, is_pid(Pid)]}.

knows_all(All) ->
    Nodes = lists:sort([maps:get(node, X) || X <- All]),
    lists:all(fun(X) -> known(X) =:= Nodes -- [maps:get(node, X)] end, All).

same_names(All, Names0) ->
    Names = lists:sort(Names0),
    try wait_until(fun() ->
            lists:all(fun(X) -> names_at(X) =:= Names end, All) andalso
            lists:all(fun(N) -> length(lists:usort([whereis_at(X, N) || X <- All])) =:= 1 end, Names)
        end, ?WAIT)
    catch error:_ -> error({names, Names, [{maps:get(node, X), names_at(X)} || X <- All]})
    end.

%% Locks are free soon after all is quiet.
no_locks(All) ->
    wait_until(fun() -> lists:all(fun(X) -> native(X) orelse rcall(X, ets, tab2list, [global_locks]) =:= [] end, All) end,
               ?WAIT).
