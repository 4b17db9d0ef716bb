%%% @doc Stands for one kind of entities at the companion. It reports four times a second and whenever something changes, passes the
%%% routes of the answer to the senders, and runs a {@link remora_entity_tenure}. It enforces the lease, so it never blocks.
%%% @private
-module(remora_entity_host).
-behaviour(gen_server).

-export([start_link/1, leave/1, count_entities/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-import(remora_entity_log, [log/3]).

-include("remora_entity.hrl").

-define(PATIENCE_MS, 5_000). % A problem that lasts this long is logged.

-record(state, {
    kind :: #kind{},
    tenure :: remora_entity_tenure:tenure(),
    servers = #{} :: #{remora_entity_kind:shard() => {pid(), Monitor :: reference()}},
    seen = 0 :: non_neg_integer(),
    %% The report in flight, and when it was sent. The lease counts from then.
    report = none :: {remora_door:asked(), AtMs :: integer()} | none,
    %% These two come from the view: the node drains, and another host could take its shards.
    is_draining = false :: boolean(),
    has_successor = true :: boolean(),
    %% The companion waits for this VM's copy of the native scopes.
    is_catching_up = false :: boolean(),
    last_owners = #{} :: #{remora_entity_kind:shard() => node()},
    told_starts = 0 :: non_neg_integer(),
    is_report_due = true :: boolean(),
    report_timer = none :: reference() | none,
    problem_timer = none :: reference() | none,
    solitude = shared :: remora_state:solitude(),
    awaiting_verdict = [] :: [gen_server:from()]
}).
-type result() :: {noreply, #state{}, timeout()}.

-spec start_link(#kind{}) -> gen_server:start_ret().
start_link(Kind) -> gen_server:start_link(?MODULE, Kind, [{spawn_opt, [{priority, high}]}]).

%% @doc Closes the shards of this VM, and takes no more. It returns at once, and is repeated to follow the progress.
-spec leave(#kind{}) -> running | stopped | released.
leave(Kind) ->
    try gen_server:call(remora_entity_kind:get(host, Kind, ?MODULE), leave, infinity)
    catch exit:{_, {gen_server, call, _}} -> released
    end.

-spec count_entities(#kind{}) -> non_neg_integer().
count_entities(Kind) -> gen_server:call(remora_entity_kind:get(host, Kind, ?MODULE), count_entities, infinity).

-spec init(#kind{}) -> {ok, #state{}, 0}.
init(Kind) ->
    remora_entity_kind:put(host, self(), Kind),
    remora_entity_logger:install(),
    remora_entity_hook:watch_crashes(),
    Found = [{Shard, Pid, Token} || Shard <- remora_entity_kind:shards(Kind), {Pid, Token} <- [remora_entity_kind:get({inbox, Shard}, Kind, none)]],
    Tenure = remora_entity_tenure:new([{Shard, Token, remora_entity_kind:lease(Shard, Kind)} || {Shard, _, Token} <- Found]),
    {ok, lists:foldl(fun({Shard, Pid, _}, State) -> watch(Shard, Pid, State) end, #state{kind = Kind, tenure = Tenure}, Found), 0}.

-spec handle_call(leave | count_entities | await_verdict, gen_server:from(), #state{}) -> result().
handle_call(leave, From, #state{kind = Kind, is_report_due = IsDue} = Before) ->
    Leaving = Before#state{is_report_due = IsDue orelse hosts(Kind)},
    remora_entity_kind:put(is_leaving, true, Kind),
    State = step(leave, Leaving),
    gen_server:reply(From, remora_entity_tenure:progress(State#state.tenure)),
    proceed(State);
%% A shard whose lease has run out asks this, and waits while the lease may still be renewed.
handle_call(await_verdict, From, #state{awaiting_verdict = Others} = State) ->
    proceed(step(tick, State#state{awaiting_verdict = [From | Others]}));
handle_call(count_entities, From, State) ->
    gen_server:reply(From, entities(State)),
    proceed(State).

-spec handle_cast(term(), #state{}) -> result().
handle_cast(_Other, State) -> proceed(State).

-spec handle_info(term(), #state{}) -> result().
handle_info(timeout, State) -> proceed(step(tick, State));
handle_info(Due, State) when Due =:= report; Due =:= remora_shards_changed -> proceed(State#state{is_report_due = true});
handle_info({{shard, Shard}, _, process, _, normal}, State) -> proceed(ended([Shard], State));
handle_info({{shard, Shard}, _, process, _, _}, State) -> proceed(step({crashed, Shard}, State));
handle_info({killed, Shards}, State) -> proceed(ended(Shards, State));
handle_info({timeout, Timer, {problem, Text, LacksLeader}},
            #state{problem_timer = Timer, kind = #kind{id = Name}} = State) ->
    _ = spawn(fun() ->
                  Why = with_cause(Text, LacksLeader),
                  log(warning, "entities of ~ts are unavailable: ~ts", [Name, Why])
              end),
    proceed(State);
handle_info(Message, #state{report = {Asked, At}} = State) ->
    case remora_door:answered(Message, Asked) of
        no -> proceed(State);
        Answer -> proceed(schedule_report(answered(Answer, At, State#state{report = none})))
    end;
handle_info(_Outdated, State) -> proceed(State).

%% ---- Reports ----------------------------------------------------------------------------------------------------------

proceed(#state{is_report_due = true, report = none} = State) -> proceed(report(State#state{is_report_due = false}));
proceed(#state{tenure = Tenure} = State) ->
    case remora_entity_tenure:deadline(Tenure) of
        infinity -> {noreply, State, infinity};
        At -> {noreply, State, remora_time:limited(At - now_ms())}
    end.

report(#state{kind = #kind{id = Name, options = #{shards := Count}} = Kind, seen = Seen, tenure = Tenure} = State) ->
    ok = report_scopes(State),
    At = now_ms(),
    Request = remora_door:shards(Name, Count, hosts(Kind), Seen, remora_entity_tenure:stopping(Tenure), entities(State)),
    case remora_door:ask_for_lease(Request) of
        {error, _} = Error -> schedule_report(answered(Error, At, State));
        Asked -> report_starts(State#state{report = {Asked, At}})
    end.

%% A VM that takes no part in `global' connects to others only when it has a message for them.
-spec report_scopes(#state{}) -> ok.
report_scopes(#state{is_catching_up = false}) ->
    ok;
report_scopes(#state{is_catching_up = true}) ->
    Connected = case remora_state:shares_global() of
                    true -> nodes(connected);
                    false -> any
                end,
    remora_door:tell(remora_door:scope_progress(remora_state:version(), Connected)).

%% A durable entity starts without its store, so only the store's answers show that its host works.
report_starts(#state{kind = #kind{id = Name} = Kind, told_starts = Told} = State) ->
    Successes = remora_entity_kind:get(store_answers, Kind, remora_entity_kind:get(starts, Kind, 0)),
    case {Successes, remora_entity_kind:get(failed_keys, Kind, [])} of
        {Told, []} ->
            State;
        {Starts, Hashes} ->
            remora_entity_kind:put(failed_keys, [], Kind),
            remora_door:tell(remora_door:entity_starts(Name, Starts, Hashes)),
            State#state{told_starts = Starts}
    end.

schedule_report(#state{tenure = Tenure, report_timer = Timer} = State) ->
    Ms = remora_entity_tenure:next_report(now_ms(), Tenure),
    _ = Timer =:= none orelse erlang:cancel_timer(Timer),
    State#state{report_timer = remora_time:send_on_grid(Ms, report)}.

hosts(#kind{options = #{start := Start}} = Kind) -> Start =/= none andalso not remora_entity_kind:get(is_leaving, Kind, false).

entities(#state{kind = Kind}) -> remora_entity_kind:total(entities, Kind).

answered({ok, {ok, _Version, Lease, same}}, At, State) -> step({answer, same, At + Lease, entities(State)}, State);
%% The companion waits for the confirmation of a new view before it releases a shard.
answered({ok, {ok, Version, Lease, #{run := Run, close := Close, problem := Problem} = View}}, At, #state{seen = Seen} = Before) ->
    State = route(View, step({answer, {Run, Close}, At + Lease, entities(Before)}, note_hosts(View, Before))),
    set_problem(Problem, maps:get(lacks_leader, View, false),
                State#state{seen = Version, is_report_due = State#state.is_report_due orelse Version =/= Seen});
answered({ok, {error, Why}}, At, State) ->
    answered({ok, {ok, 0, 0, #{run => [], close => [], routes => [], problem => explain(Why), refused => false}}}, At, State);
%% No answer says nothing about the shards or the routes, so they stay as they are.
answered({error, not_running}, _At, State) ->
    set_problem(explain(not_running), false, step(tick, State#state{seen = 0})).

%% A standalone VM does not say, so the shards have to show it.
note_hosts(#{draining := IsDraining, successor := HasSuccessor} = View, State) ->
    State#state{is_draining = IsDraining, has_successor = HasSuccessor,
                is_catching_up = maps:get(catching_up, View, false)};
note_hosts(#{run := Run, close := Close, routes := Routes}, State) ->
    State#state{is_draining = Run =:= [], has_successor = length(Routes) > length(Run) + length(Close)}.

explain(not_running) -> <<"remora is not running; put its child before this one">>;
explain(not_started) -> <<"the election is stopped">>;
explain(Other) -> remora_text:shown(Other).

route(#{routes := Routes, refused := IsRefused, problem := Problem} = View, #state{kind = Kind} = State) ->
    remora_entity_kind:put(patience, maps:get(patience, View, 0), Kind),
    Owners = maps:from_list([{Shard, owner(Vm, Token)} || {Shard, Vm, Token} <- Routes]),
    Default = case IsRefused of true -> {failed, {refused, Problem}}; false -> none end,
    lists:foreach(fun(Shard) -> remora_entity_kind:set_owner(Shard, maps:get(Shard, Owners, Default), Kind) end,
                  remora_entity_kind:shards(Kind)),
    maps:fold(fun note_owner/3, State, Owners).

note_owner(Shard, {To, Token}, #state{last_owners = Last, kind = Kind} = State) when is_integer(Token) ->
    From = maps:get(Shard, Last, To),
    From =/= To andalso
        remora_entity_telemetry:emit([shard, moved], 1, #{shard => Shard, from => From, to => To}, Kind),
    State#state{last_owners = Last#{Shard => To}};
note_owner(_Shard, {failed, _}, State) ->
    State.

owner(Vm, Token) ->
    case remora_atoms:node(Vm) of
        {ok, Node} -> {Node, Token};
        {error, _} -> {failed, {no_owner, <<"the name of its owner ", Vm/binary, " is beyond max_node_atoms">>}}
    end.

set_problem(Problem, LacksLeader, #state{kind = Kind} = State) ->
    Last = remora_entity_kind:get(problem, Kind, none),
    remora_entity_kind:put(problem, Problem, Kind),
    case Problem of
        Last -> State;
        none -> State#state{problem_timer = none};
        _ ->
            Timer = erlang:start_timer(?PATIENCE_MS, self(), {problem, Problem, LacksLeader}),
            State#state{problem_timer = Timer}
    end.

%% Only the election knows why it has no leader. This waits for the companion.
-spec with_cause(Problem :: binary(), LacksLeader :: boolean()) -> binary().
with_cause(Problem, true) ->
    case remora_door:call(remora_door:election(status)) of
        {ok, {ok, #{why_no_leader := Why}}} -> <<"there is no leader: ", Why/binary>>;
        _ -> Problem
    end;
with_cause(Problem, false) ->
    Problem.

%% ---- Shards -----------------------------------------------------------------------------------------------------------

step(Event, #state{solitude = Known} = Before) ->
    Solitude = remora_state:solitude(),
    Events = [{solitude, Solitude} || Solitude =/= Known] ++ [Event],
    give_verdict(lists:foldl(fun handle/2, Before#state{solitude = Solitude}, Events)).

give_verdict(#state{awaiting_verdict = Waiting, tenure = Tenure} = State) ->
    IsInDoubt = fun() -> remora_entity_tenure:is_in_doubt(Tenure) end,
    State#state{awaiting_verdict = remora_lease_verdict:give(Waiting, IsInDoubt)}.

handle(Event, #state{tenure = Before, kind = #kind{id = Name} = Kind} = State) ->
    remora_entity_kind:put(handoff, handoff(State), Kind),
    {Effects, Tenure} = remora_entity_tenure:handle(Event, now_ms(), Before),
    Stopped = length([Shard || {stop, Shard} <- Effects]),
    Stopped > 0 andalso log(warning, "~b shards of ~ts stop here, because their lease was not renewed", [Stopped, Name]),
    Cause = case Event of {crashed, _} -> "their server has crashed"; _ -> "their lease has run out" end,
    Killed = length([Shard || {kill, Shards} <- Effects, Shard <- Shards]),
    Killed > 0 andalso log(warning, "~b shards of ~ts are killed, because ~ts", [Killed, Name, Cause]),
    emit_lost_leases(Event, remora_entity_tenure:lost(Tenure) -- remora_entity_tenure:lost(Before), Kind),
    lists:foldl(fun perform/2, State#state{tenure = Tenure}, Effects).

emit_lost_leases({crashed, _}, _Shards, _Kind) -> ok;
emit_lost_leases(_Event, [], _Kind) -> ok;
emit_lost_leases(_Event, Shards, Kind) ->
    remora_entity_telemetry:emit([shard, lease_lost], length(Shards), #{shards => Shards}, Kind).

-spec handoff(#state{}) -> remora_entity_closing:handoff().
handoff(#state{kind = Kind, is_draining = IsDraining, has_successor = HasSuccessor, servers = Servers}) ->
    case map_size(Servers) > 0 andalso (IsDraining orelse not hosts(Kind)) of
        false -> rebalance;
        true when HasSuccessor -> drain;
        true ->
            Leaving = [Kind | lists:filter(fun remora_entity_kind:is_leaving/1,
                                           remora_entity_kind:all())],
            case lists:sum([remora_entity_kind:total(entities, One) || One <- Leaving]) of
                0 -> empty;
                _ -> last
            end
    end.

perform({lease, Shard, Until}, #state{kind = Kind} = State) ->
    remora_entity_kind:set_lease(Shard, Until, Kind),
    State;
perform({start, Shard, Token}, #state{kind = Kind} = State) ->
    Pid = remora_entity_shard:start(Shard, Token, Kind),
    remora_entity_kind:put({inbox, Shard}, {Pid, Token}, Kind),
    remora_entity_keeper:refresh(Kind, shard_started),
    watch(Shard, Pid, State);
perform({kill, Shards}, #state{kind = #kind{processes = Processes} = Kind, servers = Servers} = State) ->
    maps:foreach(fun(Shard, {Server, Monitor}) ->
                         true = demonitor(Monitor, [flush]),
                         remora_entity_kind:set_lease(Shard, now_ms(), Kind),
                         remora_entity_shard:tell(Server, stop)
                 end, maps:with(Shards, Servers)),
    Host = self(),
    _ = spawn_opt(fun() -> remora_entity_reaper:kill_shards(Processes, Shards), Host ! {killed, Shards} end, [link, {priority, high}]),
    State;
perform({Order, Shard}, #state{servers = Servers} = State) ->
    remora_entity_shard:tell(element(1, maps:get(Shard, Servers)), Order),
    State.

watch(Shard, Pid, #state{servers = Servers} = State) ->
    State#state{servers = Servers#{Shard => {Pid, monitor(process, Pid, [{tag, {shard, Shard}}])}}}.

ended(Shards, #state{kind = Kind, servers = Servers} = State) ->
    lists:foreach(fun(Shard) -> remora_entity_kind:clear(Shard, Kind) end, Shards),
    step({ended, Shards}, State#state{servers = maps:without(Shards, Servers), is_report_due = true}).

now_ms() -> remora_lease_clock:now(millisecond).
