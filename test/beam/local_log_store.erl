%% remora_store without its process, for local_log_SUITE. It connects the real log, mirror and tables in the same way,
%% but messages and timers wait in its state until the seed picks them, and it can crash between any two effects.
-module(local_log_store).

-export([new/1, handle/3, chores/2, take_output/1, has_backlog/1, log/1]).

-record(store, {
    options, log, mirror = remora_mirror:new(), ref = none,
    %% The phases are those in which remora_server waits for the store.
    link = none, phase = down :: down | following | followed | replaying | swapping | live,
    monitors = [], timers = [], backlog = false, output = [],
    %% These apply to the current message only. Fuel is the number of effects before a crash.
    now = 0, read, fuel = infinity
}).

new(#{limits := Limits} = Options) ->
    {Effects, Log} = remora_replication_log:new(lists:sort(remora_rows:stored()), Limits),
    carry_out(Effects, [], #store{options = Options, log = Log}).

take_output(#store{output = Output} = S) -> {lists:reverse(Output), S#store{output = []}}.
has_backlog(#store{backlog = Backlog}) -> Backlog.
log(#store{log = Log}) -> Log.

%% The messages that are due, apart from those of callers and of the companion.
chores(Dead, #store{phase = Phase, monitors = Monitors, timers = Timers}) ->
    Ended = [Pid || Pid <- Dead, lists:member(Pid, Monitors)],
    [follow || Phase =:= down] ++ [replay || Phase =:= followed] ++ [{timer, Timer} || Timer <- Timers]
        ++ lists:usort([{ended, Pids} || Ended =/= [], Pids <- [Ended, [lists:last(Ended)]]]).

handle(Message, #{now := Now, unix_us := UnixUs, otp_names := OtpNames, fuel := Fuel}, S) ->
    Read = fun(unix_us) -> UnixUs;
              ({otp_holder, Name}) -> element(1, maps:get(Name, OtpNames, {undefined, none}));
              ({otp_registration, Name}) -> maps:get(Name, OtpNames, none);
              %% The model's companion and the VM's `global' share one table.
              ({is_claimed, _, _}) -> false;
              ({companion_lacks, _}) -> false;
              (Query) -> remora_rows:read(Query)
           end,
    try on(Message, S#store{now = Now, read = Read, fuel = Fuel})
    catch throw:{crash, #store{options = Options, output = Sent}} ->
        local_log_checks:note(store_crashed),
        (new(Options))#store{output = Sent}
    end.

on(crash, S) -> throw({crash, S});
on({write, _} = Write, S) -> step(Write, S);
on({timed_out, _} = Event, S) -> step(Event, S);
on(tick, S) -> step(tick, S);
on({ended, Pids} = Ended, #store{monitors = Monitors} = S) -> step(Ended, S#store{monitors = Monitors -- Pids});
on({follow, Link}, #store{output = Output} = S) -> S#store{link = Link, phase = following, output = [{Link, mirror} | Output]};
on(replay, #store{options = #{shared_global := Shared}} = S) ->
    step({connected, keeper, Shared}, S#store{phase = replaying});
on({timer, Timer}, #store{timers = Timers} = S) -> timer(Timer, S#store{timers = Timers -- [Timer]});
on({_, closed}, S) -> disconnect(S);
on({Link, {stream, Ref}}, #store{link = Link, mirror = Mirror} = S) ->
    S#store{mirror = remora_mirror:begin_stream(Ref, Mirror), ref = Ref, phase = followed};
on({Link, {answers, Answers}}, #store{link = Link} = S) ->
    go_live(false, lists:foldl(fun({Call, Answer}, Acc) -> step({answer, Call, Answer}, Acc) end, S, Answers));
on({Link, {remora_mirror, _, _, _, Changes} = Message}, #store{link = Link, mirror = Mirror} = S) ->
    {News, _} = Received = remora_mirror:received(Message, Mirror),
    tell(News),
    Stamps = [Stamp || {entered, _, _, _, _, _, Stamp} <- Changes, Stamp < 1 bsl 59],
    react(Received, lists:foldl(fun step/2, S, [{stamp, lists:max(Stamps)} || Stamps =/= []]));
on({_OtherLink, _}, S) -> S.

timer(Timer, S) when Timer =:= ship; Timer =:= gathered -> step(Timer, S);
timer(reconnect, S) -> disconnect(S);
timer(names, S) -> go_live(true, S);
timer(sweep, #store{ref = Ref, mirror = Mirror} = S) -> publish(remora_mirror:timer({sweep, Ref, remora_time:deadline(0)}, Mirror), S).

start_timer(Timer, #store{timers = Timers} = S) -> S#store{timers = ordsets:add_element(Timer, Timers)}.

go_live(NamesDue, #store{phase = replaying, log = Log, mirror = Mirror} = S) ->
    case remora_replication_log:progress(Log) of
        none -> S;
        entries when not NamesDue -> start_timer(names, S);
        _ -> publish(remora_mirror:go_live(Mirror), S#store{phase = swapping})
    end;
go_live(_, S) -> S.

disconnect(#store{link = none} = S) -> S;
disconnect(#store{mirror = Mirror, timers = Timers} = S) ->
    Down = S#store{link = none, phase = down, timers = [Timer || Timer <- Timers, Timer =:= ship orelse Timer =:= gathered]},
    step(disconnected, publish(remora_mirror:clear(companion, Mirror), Down)).

publish({News, _} = Result, S) ->
    tell(News),
    react(Result, S).

react({News, Mirror}, S) ->
    Events = [Event || One <- News, Event <- events(One)],
    Reacted = lists:foldl(fun step/2, S#store{mirror = Mirror}, Events),
    case lists:member(swapped, News) of
        true -> step(live, start_timer(sweep, Reacted#store{phase = live}));
        false -> Reacted
    end.

events({registered, Name, _}) -> [{name_changed, Name}];
events({unregistered, Name}) -> [{name_changed, Name}];
events(Event) when element(1, Event) =:= lost; element(1, Event) =:= confirmed; element(1, Event) =:= scope_ended -> [Event];
events(_) -> [].

tell(News) -> lists:foreach(fun(One) -> local_log_checks:note({news, One}) end, News).

step(Event, #store{log = Before, now = Now, read = Read} = S) ->
    {Effects, Log} = remora_replication_log:handle(Event, Now, Read, Before),
    local_log_checks:note({event, Event}),
    carry_out(Effects, [], S#store{log = Log}).

carry_out([], Again, S) -> lists:foldr(fun step/2, S, Again);
carry_out([{again, Event} | Effects], Again, S) -> carry_out(Effects, [Event | Again], S);
carry_out(_, _, #store{fuel = 0} = S) -> throw({crash, S});
carry_out([Effect | Effects], Again, #store{fuel = Fuel, options = #{fault := Fault}} = S) ->
    Burnt = S#store{fuel = case Fuel of infinity -> infinity; _ -> Fuel - 1 end},
    carry_out(Effects, Again, lists:foldl(fun(One, Acc) -> local_log_checks:note({effect, One}), perform(One, Acc) end,
                                          Burnt, planted(Fault, Effect))).

planted(unstored_drop, {store, {removal, _, name, _, _, dropped}}) -> [];
planted(answer_twice, {reply, _, {ok, yes}} = Reply) -> [Reply, Reply];
planted(no_answer, {reply, _, {ok, {error, withdrawn}}}) -> [];
planted(no_monitor, {monitor, _}) -> [];
planted(_, Effect) -> [Effect].

perform({store, {leave, _, _, _} = Change}, #store{options = #{fault := silent_leave}} = S) -> remora_rows:store(Change), S;
perform({store, Change}, S) -> tell(remora_rows:store(Change)), S;
perform({monitor, Pid}, #store{monitors = Monitors} = S) -> S#store{monitors = [Pid | Monitors]};
perform({send, Calls}, #store{link = Link, output = Output} = S) when Link =/= none -> S#store{output = [{Link, {calls, Calls}} | Output]};
perform({exit, Pid, _}, #store{output = Output} = S) -> S#store{output = [{exit, Pid} | Output]};
perform({backlog, Any}, S) -> S#store{backlog = Any};
perform(ship, S) -> start_timer(ship, S);
perform(gather, S) -> start_timer(gathered, S);
perform(reconnect, #store{link = Link} = S) when Link =/= none -> start_timer(reconnect, S);
perform({reply, _, _}, S) -> S;
perform({refused, _, _, _}, S) -> S.
