%% rolling_SUITE: a singleton through many deploys. VMs with companions are stopped in order and started again, one after the
%% other; in between one is killed, one is lost with its companion, and one hangs for a while, each time the one that runs it.
%% All the while others call it. The ledger judges: never two at once; and it knows how long nobody ran it.
%%
%% Here in short. `make deploys' is the long one: REMORA_ROUNDS (2) times all of REMORA_VMS (3) VMs. The figures are for people,
%% on a quiet machine, and go to the file REMORA_FIGURES, too.
-module(rolling_SUITE).
-define(NO_NUT, true).
-include("suite.hrl").

-define(WAIT, 30_000).
-define(CALL_PAUSE_MS, 5).
-define(SHUTDOWN_MS, 500). % before the lease ends; a busy machine may stop a VM for a part of it

cases() -> [rolling_restarts].
peers() -> [#{modules => [ledger]}].

number(Variable, Else) -> list_to_integer(os:getenv(Variable, Else)).

rolling_restarts(Config) ->
    {Rounds, Count} = {number("REMORA_ROUNDS", "2"), number("REMORA_VMS", "3")},
    ct:timetrap({minutes, 2 + Rounds * Count}),
    Ledger = peer(1, Config),
    ok = rcall(Ledger, ledger, open, []),
    Names = [remora_ct:unique("vm") || _ <- lists:seq(1, Count)],
    Begin = fun(Name) -> begin_vm(Config, Names, Name) end,
    Vms = remora_ct:pmap(Begin, Names),
    put(vms, Vms),
    put(seen, []),
    try
        [round(Ledger, Begin) || _ <- lists:seq(1, Rounds)],
        Answers = lists:foldl(fun(Vm, All) -> add(All, end_calls(Vm)) end, #{}, get(vms)),
        judge(Ledger, add(Answers, get(answers)))
    after
        [remora_ct:stop(Vm) || Vm <- get(vms)],
        rcall(Ledger, file, del_dir_r, [folder()])
    end.

folder() -> remora_ct:tmp_path("rolling").

round(Ledger, Begin) ->
    [restart(Ledger, Begin, Vm) || Vm <- get(vms)],
    lose("killed", Ledger, Begin, fun remora_ct:kill/1),
    lose("host lost", Ledger, Begin, fun(Vm) ->
        Companion = #{os_pid => shim_ct:os_pid(Vm)},
        ok = remora_ct:freeze(Companion), % so that it cannot say anything
        ok = remora_ct:kill(Vm),
        ok = remora_ct:kill(Companion)
    end),
    hang(Ledger).

%% ---- what happens to a VM ---------------------------------------------------------------------------------------------

%% Where another one leads the election than when the VM before was stopped, that may have been just now. If the former could not
%% say which names are held, the new one gives none away before their leases are over.
restart(Ledger, Begin, Vm) ->
    {Node, Token} = runs(Ledger, 0),
    answered(end_calls(Vm)),
    Leader = rcall(Vm, remora_election, current_leader, []),
    IsNew = put(leader, Leader) =/= Leader,
    ok = rcall(Vm, shim_singleton_SUITE, stop_app, []),
    [seen("in order" ++ lists:append([", a new leader" || IsNew]), Ledger, Token) || Node =:= maps:get(node, Vm)],
    again(Begin, Vm).

%% Where its companion led the election, another one has to be elected first.
lose(How, Ledger, Begin, Kill) ->
    {Vm, Token} = holder(Ledger),
    answered(end_calls(Vm)),
    Led = rcall(Vm, remora_election, am_i_leader, []),
    Kill(Vm),
    seen(How ++ lists:append([", a leader" || Led]), Ledger, Token),
    again(Begin, Vm).

%% When it goes on, it has lost; what it still writes is refused.
hang(Ledger) ->
    {Vm, Token} = holder(Ledger),
    answered(end_calls(Vm)),
    ok = remora_ct:freeze(Vm),
    try seen("hung", Ledger, Token) after remora_ct:thaw(Vm) end,
    put(hung, [Token | hung()]),
    wait_until(fun() -> is_ready(Vm) end, ?WAIT),
    replace(Vm, begin_calls(Vm)).

hung() -> case get(hung) of undefined -> []; Tokens -> Tokens end.

holder(Ledger) ->
    {Node, Token} = runs(Ledger, 0),
    {hd([Vm || #{node := N} = Vm <- get(vms), N =:= Node]), Token}.

%% Somebody writes, with a token greater than this one.
runs(Ledger, Token) -> wait_until(fun() -> rcall(Ledger, ledger, writes, [Token]) end, ?WAIT).

seen(How, Ledger, Token) ->
    _ = runs(Ledger, Token),
    put(seen, [{How, rcall(Ledger, ledger, gap_after, [Token])} | get(seen)]).

%% ---- VMs --------------------------------------------------------------------------------------------------------------

begin_vm(Config, Names, Name) ->
    Options = shim_ct:peer_opts(?MODULE, [shim_singleton_SUITE, ledger]),
    Release = hd(proplists:get_value(releases, Config)),
    Vm = remora_ct:start_peer(maps:merge((remora_ct:opts(Config))#{name => Name, release => Release}, Options)),
    Election = #{voters => [lists:concat([N, "_remora@127.0.0.1"]) || N <- Names], state_dir => filename:join(folder(), Name)},
    ok = rcall(Vm, filelib, ensure_path, [filename:join(folder(), Name)]),
    ok = rcall(Vm, shim_singleton_SUITE, start_app, [
        #{binary => {at, shim_ct:program(Vm)}, election => Election, membership => #{},
          discovery => #{sources => [local_epmd]}}, maps:get(node, peer(1, Config)), #{shutdown => ?SHUTDOWN_MS}]),
    wait_until(fun() -> is_ready(Vm) end, ?WAIT),
    begin_calls(Vm).

%% It stands for it, or runs it.
is_ready(Vm) ->
    case rcall(Vm, shim_singleton_SUITE, status, []) of
        {runs, _, _} -> true;
        Status -> Status =:= {waits, elsewhere}
    end.

again(Begin, #{opts := #{name := Name}} = Vm) ->
    remora_ct:stop(Vm),
    replace(Vm, Begin(Name)).

replace(#{node := Node}, New) -> put(vms, [case Vm of #{node := Node} -> New; _ -> Vm end || Vm <- get(vms)]).

%% ---- who calls it -----------------------------------------------------------------------------------------------------

begin_calls(Vm) -> Vm#{calls => rcall(Vm, shimnode, load, [2, fun ?MODULE:call/0])}.
end_calls(#{calls := Pids} = Vm) ->
    {Kinds, _} = rcall(Vm, shimnode, load_result, [Pids]),
    Kinds.

call() ->
    receive after ?CALL_PAUSE_MS -> ok end,
    case remora_singleton:call(only, which_token) of
        {ok, _} -> answered;
        {error, {lost, _}} -> lost; % it ended with the question in its hands
        {error, Reason} -> Reason
    end.

answered(Kinds) -> put(answers, add(Kinds, get(answers))).
add(Kinds, undefined) -> Kinds;
add(Kinds, All) -> maps:merge_with(fun(_, A, B) -> A + B end, Kinds, All).

%% ---- the verdict ------------------------------------------------------------------------------------------------------

judge(Ledger, Answers) ->
    Refused = rcall(Ledger, ledger, refused, []),
    Hows = lists:usort([How || {How, _} <- get(seen)]),
    Figures = [io_lib:format("~b turns, never two at once; ~b late entries of VMs that hung were refused~n",
                             [length(rcall(Ledger, ledger, turns, [])), length(Refused)]),
               [figures(How, lists:sort([Gap || {H, Gap} <- get(seen), H =:= How])) || How <- Hows],
               io_lib:format("calls: ~0p~n", [Answers])],
    ct:pal("~ts", [Figures]),
    [ok = file:write_file(File, Figures) || File <- [os:getenv("REMORA_FIGURES")], File =/= false],
    ?assertEqual([], [Entry || {_, Token} = Entry <- Refused, not lists:member(Token, hung())]),
    %% Who hangs answers nobody, and is not known to have ended.
    ?assertEqual([], maps:keys(Answers) -- [answered, lost, timeout]).

figures(How, Gaps) ->
    io_lib:format("~-22ts nobody ran it for ~4b ms (p50), ~4b (longest of ~b)~n", [How, host_cluster:median(Gaps), lists:last(Gaps), length(Gaps)]).
