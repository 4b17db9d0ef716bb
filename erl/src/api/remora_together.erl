%%% @doc Nodes that start together, and what one of them has to do for all.
%%%
%%% ```
%%% case remora_together:await(3, 30_000) of
%%%     {ok, {first, Token}} -> create_tables(Token);
%%%     {ok, joined} -> ok;
%%%     {error, {only, Alive}} -> wait_or_give_up(Alive)
%%% end.
%%% '''
%%%
%%% Of all VMs that ask, one is the first, and is told so once. None is again as long as one that has asked lives: the word is
%%% for what a cluster needs once, not for what one of it has to do at any time ({@link remora_singleton}). If the first ends
%%% before it is done, nobody else is told. So give the token to what you create, and have the others look for it.
%%%
%%% It is decided by the named election `remora_together': remora needs the option `election', usually with
%%% `cluster_size' ({@link remora_election}).
-module(remora_together).
-behaviour(gen_server).

-export([await/2]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([role/0]).

-type role() :: {first, remora_election:token()} | joined.

-define(NAME, <<"remora_together">>).
-define(LOOK_MS, 50).
-define(ASK_MS, 1_000).

%% @doc Until so many VMs are alive, this one included, and it is known who is the first. Only: so many are, when the time is
%% over.
-spec await(pos_integer(), timeout()) ->
    {ok, role()} | {error, {only, non_neg_integer()} | no_leader | not_configured | not_started | timeout | not_running}.
await(Count, Within) ->
    Deadline = remora_time:deadline(Within),
    case until(Deadline, fun() -> enough(Count) end) of
        ok -> role(Deadline);
        {error, _} = Error -> Error
    end.

enough(Count) ->
    case remora_health:alive_count() of
        {ok, Alive} when Alive >= Count -> ok;
        {ok, Alive} -> {again, {only, Alive}};
        {error, Why} -> {again, Why}
    end.

%% In the group is the supervisor: it lives as long as remora does in this VM.
role(Deadline) ->
    case whereis(remora_sup) of
        undefined -> {error, not_running};
        Us -> until(Deadline, fun() -> stand_or_see(Us) end)
    end.

%% The candidate is restarted with the companion, so each attempt asks for it again.
stand_or_see(Us) ->
    try gen_server:call(?MODULE, campaign, infinity) of
        {ok, Candidate} -> decided(Us, Candidate);
        {error, Why} -> {again, Why}
    catch exit:_ -> {again, not_running}
    end.

%% Who holds the name is the first, if nobody was told before. Those that were are in the group.
decided(Us, Candidate) ->
    case {remora_election:leader(?NAME), remora_groups:members_fresh(?MODULE)} of
        {{ok, _, _}, {ok, Told}} ->
            case lists:all(fun(Pid) -> Pid =:= Us end, Told) andalso remora_election:holds(?NAME, Candidate) of
                false -> told(joined, Us, Told);
                {ok, Token} ->
                    case lists:member(Us, Told) orelse not was_told_elsewhere() of
                        true -> told({first, Token}, Us, Told);
                        false -> told(joined, Us, Told)
                    end;
                {error, _} -> {again, no_leader} % another one is, and will soon be in the group
            end;
        {{error, Why}, _} -> {again, Why};
        {_, {error, Why}} -> {again, Why}
    end.

%% Who was told may be in no group just now: its companion is away, and so is all that this VM had there.
was_told_elsewhere() -> lists:member({ok, true}, remora_erpc:multicall(nodes(), remora_state, was_asked, [?MODULE], ?ASK_MS)).

%% Of several processes here that ask, one is told that this VM is the first. Where others were there before, nobody is, also
%% when they have gone.
told(Role, Us, Told) ->
    Within = lists:member(Us, Told),
    _ = [remora_state:is_first_time(?MODULE) || Role =:= joined, not Within],
    case Within orelse remora_groups:join(?MODULE, Us) of
        {error, Why} -> {again, Why};
        _ ->
            case Role =/= joined andalso remora_state:is_first_time(?MODULE) of
                true -> {ok, Role};
                false -> {ok, joined}
            end
    end.

until(Deadline, Look) ->
    case {Look(), remora_time:left(Deadline)} of
        {{again, Why}, 0} -> {error, Why};
        {{again, _}, Left} -> receive after min(?LOOK_MS, Left) -> until(Deadline, Look) end;
        {Done, _} -> Done
    end.

%% ---- This VM's candidate ----------------------------------------------------------------------------------------------

%% @private
-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, remora_lease:leases()}.
init([]) -> {ok, remora_lease:new()}.

%% @private A campaign that failed is not retried here: it could win after its caller has given up, and nobody would be first.
-spec handle_call(campaign, gen_server:from(), remora_lease:leases()) -> {reply, {ok, pid()} | {error, term()}, remora_lease:leases()}.
handle_call(campaign, _From, Before) ->
    case remora_lease:want(?NAME, self(), Before) of
        {[{failed, _, Why}], Leases} -> {reply, {error, Why}, remora_lease:release(?NAME, Leases)};
        {_, Leases} -> {reply, {ok, self()}, Leases}
    end.

%% @private
-spec handle_cast(term(), remora_lease:leases()) -> {noreply, remora_lease:leases()}.
handle_cast(_Other, Leases) -> {noreply, Leases}.

%% @private
-spec handle_info(term(), remora_lease:leases()) -> {noreply, remora_lease:leases()}.
handle_info(Message, Before) ->
    case remora_lease:handle(Message, Before) of
        {[{asked_back, _}], Leases} -> {noreply, remora_lease:release(?NAME, Leases)};
        {[{failed, _, _}], Leases} -> {noreply, remora_lease:release(?NAME, Leases)};
        {_, Leases} -> {noreply, Leases};
        other -> {noreply, Before}
    end.
