%% One run of local_log_SUITE: a seed picks the limits and then each step, in virtual time. Several times on the way, the
%% writers and faults pause until everything has come to rest. Pids are only values here; no such processes exist.
-module(local_log_run).

-export([run/2, format/1]).

-define(ROUNDS, 3).
-define(STEPS, 120).
-define(REST_STEPS_MAX, 5_000).

-record(run, {
    options, weights = [], slow, store, companion, now = 0, last_id = 0, alive, dead = [],
    %% The two directions of the connection. While it is broken, what the store sends is lost.
    outbound = [], inbound = [], broken = false
}).

%% Returns {ok | {violated, Property, Details} | {crashed, Class, Reason, Stack}, Trace}. The tables end with the process.
run(Seed, Fault) ->
    {Pid, Monitor} = spawn_opt(fun() -> exit({result, in_process(Seed, Fault)}) end, [monitor, {min_heap_size, 100_000}]),
    receive {'DOWN', Monitor, process, Pid, Reason} -> {result, Result} = Reason, Result end.

in_process(Seed, Fault) ->
    rand:seed(exsss, Seed),
    remora_state:create(5_000),
    %% The order of a hashed table depends on the VM's atom table, which would change the trace from one start to the next.
    %% Global names pass through the mirror's own hashed tables, so they are binaries.
    [ets:new(Table, [ordered_set, named_table]) || Table <- remora_state:kept_tables()],
    Small = #{backlog => pick([2, 4, 20]), batch => pick([1, 2, 5]), entries => pick([2, 4, 50]), memberships => pick([3, 6, 50])},
    Options = Small#{limits => maps:merge(remora_replication_log:limits(), Small), fault => Fault,
                     shared_global => pick([true, true, false]),
                     scopes => pick([[s], [s, t]]), keys => pick([[a], [a, b], [a, b, c, d]])},
    local_log_checks:start(Options),
    local_log_checks:note({options, maps:remove(limits, Options)}),
    Run = #run{options = Options, store = local_log_store:new(Options), companion = local_log_companion:new(Options),
               alive = [local_pid(N) || N <- [1, 2, 3]], last_id = 3},
    Verdict = try lists:foldl(fun(_, Acc) -> play_round(Acc) end, rest(start_all(Run)), lists:seq(1, ?ROUNDS)) of
                  _ -> ok
              catch
                  error:{violated, _, _} = Violated -> Violated;
                  Class:Reason:Stack -> {crashed, Class, Reason, Stack}
              end,
    {Verdict, local_log_checks:trace()}.

start_all(#run{options = #{scopes := Scopes}} = Run) ->
    Ids = [{service, election} | [{Kind, Scope} || Kind <- [scope, pg_scope], Scope <- Scopes]],
    lists:foldl(fun(Id, Acc) -> write(fun(_) -> start(Id) end, infinity, Acc) end, Run, Ids).

%% Each round leaves out some kinds of step and favours others, and may have one slow path, which finds more than one even mix does.
play_round(Run) ->
    Usual = [{name, 10}, {member, 3}, {pg, 5}, {global, 5}, {campaign, 2}, {start_stop, 2}, {wait, 1}, {death, 1}, {rival, 5},
             {rival_global, 1}, {name_failure, 1}, {connection, 1}, {restart, 1}, {crash, 1}, {companion_fault, 1}, {time, 2}],
    Theme = pick([[], [name, rival], [name, start_stop], [pg, crash], [global, rival_global, connection],
                  [global, rival_global, name_failure, restart, time]]),
    Weights = [{Kind, Weight * case lists:member(Kind, Theme) of true -> 6; false -> pick([0, 0, 1, 2]) end} || {Kind, Weight} <- Usual]
        ++ [{progress, pick([60, 150, 300])}],
    Playing = Run#run{weights = Weights, slow = pick([none, inbound, outbound, {companion, flush}])},
    rest(lists:foldl(fun(_, Acc) -> step(weighted(Weights), Acc) end, Playing, lists:seq(1, ?STEPS))).

%% A tick may have something to retry, so the run rests only when one has had no effect.
rest(Run) -> rest(Run#run{weights = []}, ?REST_STEPS_MAX).

rest(_Run, 0) -> error({violated, comes_to_rest, ?REST_STEPS_MAX});
rest(Run, Left) ->
    case due(Run) of
        [] ->
            #run{store = Store, companion = Companion} = Ticked = to_store(tick, Run),
            case due(Ticked) of
                [] ->
                    local_log_checks:note(at_rest),
                    local_log_checks:check_rest(local_log_companion:view(Companion), local_log_store:log(Store),
                                                local_log_store:has_backlog(Store)),
                    Ticked;
                _ -> rest(Ticked, Left - 1)
            end;
        Due -> rest(progress(pick(Due), Run), Left - 1)
    end.

%% ---- Steps ------------------------------------------------------------------------------------------------------------

due(#run{store = Store, companion = Companion, dead = Dead, outbound = Outbound, inbound = Inbound, broken = Broken}) ->
    [outbound || Outbound =/= []] ++ [inbound || Inbound =/= []]
        ++ [{store, Chore} || Chore <- local_log_store:chores(Dead, Store), Chore =/= follow orelse not Broken]
        ++ [{companion, Chore} || Chore <- local_log_companion:chores(Dead, Companion)].

progress(outbound, #run{outbound = [{Link, Request} | Later], companion = Companion} = Run) ->
    local_log_checks:note({step, Run#run.now, {companion_receives, Request}}),
    Later =:= [] andalso local_log_checks:note(companion_has_read_all),
    from_companion(local_log_companion:request(Link, Request, unix_us(Run), Companion), Run#run{outbound = Later});
progress(inbound, #run{inbound = [{_, closed} = Closed]} = Run) -> to_store(Closed, Run#run{inbound = [], broken = false});
progress(inbound, #run{inbound = [Message | Later]} = Run) -> to_store(Message, Run#run{inbound = Later});
progress({store, follow}, #run{last_id = Last} = Run) -> to_store({follow, Last + 1}, Run#run{last_id = Last + 1});
progress({store, Chore}, Run) -> to_store(Chore, Run);
%% A conflict between a claim's confirmation and its answer is too rare to leave to chance.
progress({companion, {confirm, Scope, {name, Name} = Key} = Confirm}, #run{weights = [_ | _]} = Run) ->
    Conflict = [{rival_puts, Scope, name, Name, rival_pid(1), fenced(Run), 0}, {replicate, Scope, Key}],
    lists:foldl(fun to_companion/2, Run, [Confirm | pick([[], [], [], Conflict])]);
progress({companion, Chore}, Run) -> to_companion(Chore, Run).

step(progress, Run) ->
    case due(Run) -- [Run#run.slow || rand:uniform(4) > 1] of
        [] -> step(weighted(lists:keyreplace(progress, 1, Run#run.weights, {time, 1})), Run);
        Due -> progress(pick(Due), Run)
    end;
step(time, #run{now = Now} = Run) ->
    Later = Now + pick([1, 20, 1_000]),
    lists:foldl(fun to_store/2, Run#run{now = Later}, [tick | [{timed_out, Write} || Write <- local_log_checks:overdue(Later)]]);
step(death, #run{alive = Alive} = Run) -> kill(pick(Alive), Run);
step(crash, Run) -> to_store(crash, Run);
step(connection, Run) -> break(connection_lost, Run);
step(restart, Run) -> break(restarted, Run);
step(name_failure, Run) -> to_companion({name_request, failed}, Run);
step(companion_fault, Run) -> to_companion(pick([flush_stream, flush_stream, grace_ends, ends_scopes, pg_scopes_killed]), Run);
step(rival, #run{options = #{scopes := Scopes, keys := Keys}} = Run) ->
    {Scope, Kind, Key, Pid} = {pick(Scopes), pick([name, name, name, member]), pick(Keys), rival_pid(pick([1, 2]))},
    Put = {rival_puts, Scope, Kind, Key, Pid, pick([eventual, eventual, arbitrated, arbitrated, fenced(Run)]),
           unix_us(Run) + pick([-50_000, 0, 50_000]) + rand:uniform(100)},
    Drop = {rival_drops, Scope, Kind, Key, Pid},
    to_companion(pick([Put, Put, Drop, Drop, {rival_joins_or_leaves, Scope, Key, Pid}]), Run);
%% Another node unregisters a name, replaces its holder, or takes it if it is free. Each time that is a new process.
step(rival_global, #run{options = #{keys := Keys}, companion = Companion, last_id = Last} = Run) ->
    Names = [atom_to_binary(Key) || Key <- Keys],
    Free = Names -- maps:keys(local_log_companion:names(Companion)),
    {Name, Pid} = pick([{pick(Names), undefined}, {pick(Names), rival_pid(Last + 1)}
                        | [{pick(Free), rival_pid(Last + 1)} || Free =/= []]]),
    to_companion({rival_sets_name, Name, Pid}, Run#run{last_id = Last + 1});
step(Kind, #run{now = Now} = Run) ->
    write(fun(Id) -> pick(writes(Kind, Id, Run)) end, pick([infinity, Now + 5_000, Now + 5_000, Now + 10, Now, Now - 1]), Run).

%% The id of a request is also its metadata or its policy, so that every write can be told from all others.
writes(Kind, Id, #run{options = #{scopes := Scopes, keys := Keys}, alive = Alive, dead = Dead} = Run) ->
    Any = fun() -> pick(Alive ++ Alive ++ lists:sublist(Dead, 1)) end,
    {Scope, Key, Pid, Other} = {pick(Scopes), pick(Keys), Any(), Any()},
    Name = atom_to_binary(Key),
    Campaign = {campaign, Name, Pid},
    case Kind of
        name ->
            [{put, Scope, name, Key, Pid, Id, How}
             || How <- [eventual, eventual, arbitrated, arbitrated, update, {from, Other}, fenced(Run),
                        {renew, Id + 10}]]
                ++ lists:duplicate(3, {drop, Scope, name, Key, any});
        member -> [{drop, Scope, member, Key, Pid} | [{put, Scope, member, Key, Pid, Id, How} || How <- [eventual, eventual, update]]];
        pg -> [{Change, Scope, Key, Pids} || Change <- [join, leave], Pids <- [[Pid], [Pid], [Pid, Other], [Pid, Pid]]];
        global ->
            [{unregister_name, Name, any}
             | [{How, Name, Pid, Id} || How <- [register_name, register_name, re_register_name]]];
        campaign -> [start(Campaign), start(Campaign), {stop, Campaign}];
        start_stop ->
            [Write || Of <- [{scope, Scope}, {pg_scope, Scope}, {service, election}],
                      Write <- [start(Of), start(Of), {stop, Of}]];
        wait -> [flush, ready]
    end.

start({scope, s} = Id) -> {start, Id, #{conflict => keep_first}};
start({scope, t} = Id) -> {start, Id, #{conflict => keep_last}};
start(Id) -> {start, Id, #{}}.

fenced(#run{last_id = Last}) -> {fenced, Last + rand:uniform(10)}.

write(Make, Deadline, #run{last_id = Last} = Run) -> to_store({write, {Last + 1, Make(Last + 1), Deadline}}, Run#run{last_id = Last + 1}).

kill(Pid, #run{alive = Alive, dead = Dead, last_id = Last} = Run) ->
    case lists:member(Pid, Alive) of
        true ->
            local_log_checks:note({died, Pid}),
            Run#run{alive = (Alive -- [Pid]) ++ [local_pid(Last + 1)], dead = [Pid | Dead], last_id = Last + 1};
        false -> Run
    end.

%% Each side still receives some beginning of what was sent to it.
break(Event, #run{outbound = Outbound, inbound = Inbound, broken = Broken} = Run) ->
    Delivered = lists:foldl(fun(_, Acc) -> progress(outbound, Acc) end, Run, some_prefix(Outbound)),
    Arriving = case Broken of
                   true -> Inbound;
                   false -> some_prefix(Delivered#run.inbound) ++ [{any, closed}]
               end,
    to_companion(Event, Delivered#run{outbound = [], inbound = Arriving, broken = true}).

to_store(Message, #run{store = Store, companion = Companion, weights = Weights, now = Now} = Run) ->
    local_log_checks:note({step, Now, Message}),
    Crashes = rand:uniform(150) =< proplists:get_value(crash, Weights, 0),
    Context = #{now => Now, unix_us => unix_us(Run), fuel => case Crashes of true -> rand:uniform(4) - 1; false -> infinity end,
                otp_names => local_log_companion:otp_names(Companion)},
    {Output, Handled} = local_log_store:take_output(local_log_store:handle(Message, Context, Store)),
    local_log_checks:check_tables(),
    lists:foldl(fun({exit, Pid}, Acc) -> kill(Pid, Acc);
                   (_, #run{broken = true} = Acc) -> Acc;
                   (Request, Acc) -> Acc#run{outbound = Acc#run.outbound ++ [Request]}
                end, Run#run{store = Handled}, Output).

to_companion(Event, #run{companion = Companion} = Run) ->
    local_log_checks:note({step, Run#run.now, {companion, Event}}),
    from_companion(local_log_companion:event(Event, unix_us(Run), Companion), Run).

from_companion(Changed, #run{inbound = Inbound, broken = Broken} = Run) ->
    {Output, Companion} = local_log_companion:take_output(Changed),
    Run#run{companion = Companion, inbound = Inbound ++ [Message || not Broken, Message <- Output]}.

unix_us(#run{now = Now}) -> 1_000_000 + Now * 1_000.

local_pid(N) -> c:pid(0, 20_000 + N, 0).
rival_pid(N) -> binary_to_term(<<131, 88, 119, 7, "rival@h", N:32, 0:32, 1:32>>).

pick(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).
some_prefix(List) -> lists:sublist(List, rand:uniform(length(List) + 1) - 1).

weighted(Weights) -> weighted(rand:uniform(lists:sum([Weight || {_, Weight} <- Weights])), Weights).

weighted(N, [{Kind, Weight} | _]) when N =< Weight -> Kind;
weighted(N, [{_, Weight} | Others]) -> weighted(N - Weight, Others).

%% ---- Traces -----------------------------------------------------------------------------------------------------------

%% There is one line for each step, and what the step caused is indented below it.
format(Trace) -> [line(readable(Observation)) || Observation <- Trace, not is_repetition(Observation)].

is_repetition({event, Event}) -> Event =:= ship orelse Event =:= tick orelse (is_tuple(Event) andalso element(1, Event) =:= stamp);
is_repetition({effect, Effect}) -> Effect =:= ship;
is_repetition(_) -> false.

line({step, Now, Step}) -> io_lib:format("~6b ms ~0p~n", [Now, Step]);
line({Kind, What}) when Kind =:= event; Kind =:= effect; Kind =:= news -> io_lib:format("            ~s ~0p~n", [Kind, What]);
line(Other) -> io_lib:format("            ~0p~n", [Other]).

readable(Ref) when is_reference(Ref) -> ref;
readable(Pid) when is_pid(Pid) ->
    [_, Number, _] = string:lexemes(pid_to_list(Pid), "<.>"),
    list_to_atom(case node(Pid) =:= node() of true -> "p"; false -> "rival" end ++ integer_to_list(list_to_integer(Number) rem 20_000));
readable(Tuple) when is_tuple(Tuple) -> list_to_tuple(readable(tuple_to_list(Tuple)));
readable(List) when is_list(List) -> [readable(Item) || Item <- List];
readable(Other) -> Other.
