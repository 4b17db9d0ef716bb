%%% @doc Decides when the entities of a moving shard stop, as a pure state machine.
%%%
%%% A shard moves as a whole, so it needs a moment in which none of its keys is busy. It holds all
%%% messages back to get one. A busy entity may be calling another, so calls of entities pass after
%%% a while, which doubles each time. If a key stays busy, the others are served again until the
%%% work that was in the way has ended.
%%%
%%% ```
%%%   finish <-- no process is left -- holding <--> passing
%%%                                    ^  ^   \      /
%%%                       lingering <--+  |    v    v
%%%                                watching <- serving
%%% '''
%%%
%%% While it holds messages and no key is busy, it stops all processes. They are then busy until they
%%% have exited, so calls from `terminate' pass by the same rules. On the last host, an empty shard
%%% lingers for such calls from other shards.
%%% @private
-module(remora_entity_closing).

-export([new/3, set_handoff/3, observe/4, step/2, gate/2, reminders/3, deadline/1]).
-export_type([closing/0, handoff/0, effect/0]).

%% With `last' no other node could take the shard, and with `empty' no entity is left here either.
-type handoff() :: rebalance | drain | last | empty.
%% The event goes to every key, or to those that have a queue.
-type effect() :: {all_keys, recheck | move} | {queued_keys, tick} | finish.

-define(FIRST_HOLD_MS, 5).
-define(STALL_MS, 500).        % Other keys wait this long for a busy one,
-define(STOP_STALL_MS, 2_000). % and this long for a stopping one, since they would have to restart.
-define(SERVE_MS, 500).
-define(REOPENINGS_MAX, 3).    % This makes a drain, and a round of slow stops, come to an end.
-define(STOPS_MAX, 12).        % Entities that keep restarting each other never end otherwise.
%% A drain works off the queues for this long. When all hosts stop together, each learns meanwhile
%% that it cannot pass them on.
-define(BACKLOG_MS, 1_000).

-record(closing, {
    phase :: {holding | serving | lingering, UntilMs :: integer()} | passing | watching | new,
    handoff = rebalance :: handoff(),
    forced_since = none :: integer() | none,
    %% The entries up to `mark' had arrived before the shard began to close.
    mark :: pos_integer(),
    up_to = 0 :: non_neg_integer(),
    hold = ?FIRST_HOLD_MS :: pos_integer(),
    reminded_at :: integer(),
    serve_at = infinity :: integer() | infinity,
    running = #{} :: #{term() => []},
    busy = #{} :: #{term() => remora_entity_key:obstacle()},
    %% These obstacles were there when `passing' or `watching' began.
    awaited = #{} :: #{term() => remora_entity_key:obstacle()},
    stops = 0 :: non_neg_integer(),
    reopenings = 0 :: non_neg_integer(),
    %% These keys have been in the way, and those in `held' are therefore not served again.
    slow = #{} :: #{term() => term()},
    held = #{} :: #{term() => term()}
}).
-opaque closing() :: #closing{}.

-spec new(handoff(), Mark :: pos_integer(), NowMs :: integer()) -> closing().
new(Handoff, Mark, Now) ->
    set_handoff(Handoff, Now, #closing{phase = new, mark = Mark, reminded_at = Now}).

-spec set_handoff(handoff(), NowMs :: integer(), closing()) -> closing().
set_handoff(rebalance, _Now, Closing) ->
    Closing#closing{handoff = rebalance, forced_since = none};
set_handoff(Handoff, Now, #closing{forced_since = none} = Closing) ->
    Closing#closing{handoff = Handoff, forced_since = Now};
set_handoff(Handoff, _Now, Closing) ->
    Closing#closing{handoff = Handoff}.

%% @doc The shard calls this after each change of a key.
-spec observe(Name :: term(), remora_entity_key:key(), NowMs :: integer(), closing()) -> closing().
observe(Name, Key, Now, #closing{running = Running, busy = Busy, up_to = UpTo} = Before) ->
    Closing = Before#closing{running = case remora_entity_key:state(Key) of
                                           running -> Running#{Name => []};
                                           _ -> maps:remove(Name, Running)
                                       end,
                             busy = case remora_entity_key:obstacle(UpTo, Key) of
                                        none -> maps:remove(Name, Busy);
                                        Obstacle -> Busy#{Name => Obstacle}
                                    end},
    case Closing of
        #closing{awaited = #{Name := Earlier} = Awaited} ->
            case remora_entity_key:has_obstacle(Earlier, UpTo, Key) of
                true -> Closing;
                false -> Closing#closing{awaited = maps:remove(Name, Awaited)}
            end;
        #closing{phase = {lingering, _}} when map_size(Running) =:= 0, map_size(Busy) =:= 0 ->
            Closing#closing{phase = {lingering, Now + Closing#closing.hold}};
        #closing{} ->
            Closing
    end.

%% @doc The gate shuts as soon as the last awaited work ends, before that key begins more.
-spec gate(Name :: term(), closing()) -> remora_entity_queue:gate().
gate(Name, #closing{phase = Phase, awaited = Awaited, held = Held, up_to = UpTo} = Closing) ->
    FromEntities = {UpTo, case is_last(Closing) of true -> all; false -> calls end},
    case Phase of
        {holding, _} -> {UpTo, none};
        {lingering, _} -> FromEntities;
        _ when is_atom(Phase), map_size(Awaited) =:= 0 -> {UpTo, none};
        _ when Phase =:= passing; is_map_key(Name, Held) -> FromEntities;
        _ServingOrWatching -> open
    end.

%% @doc Returns `wait', or the next effect, after which the shard asks again.
-spec step(NowMs :: integer(), closing()) -> {effect() | wait, closing()}.
step(Now, #closing{phase = Phase, up_to = UpTo} = Closing) ->
    case backlog_end(Now, Closing) of
        UpTo -> step(Phase, Now, Closing);
        Changed -> {{queued_keys, tick}, Closing#closing{up_to = Changed}}
    end.

step(Phase, Now, #closing{awaited = Awaited, hold = Hold} = Closing)
  when Phase =:= new; Phase =:= watching, map_size(Awaited) =:= 0 ->
    Next = if Hold < ?STALL_MS -> Hold; true -> ?FIRST_HOLD_MS end,
    {{all_keys, recheck}, hold(Next, Now, Closing#closing{serve_at = Now + ?STALL_MS})};
step(passing, Now, #closing{awaited = Awaited, hold = Hold} = Closing) when map_size(Awaited) =:= 0 ->
    step(Now, hold(2 * Hold, Now, Closing));
step({holding, _}, Now, #closing{busy = Busy} = Closing) when map_size(Busy) =:= 0 ->
    quiet(Now, Closing);
step(_HoldingOrPassing, Now, #closing{serve_at = At} = Closing) when Now >= At ->
    reopen(Now, Closing#closing{serve_at = infinity});
step({holding, Until}, Now, #closing{busy = Busy} = Closing) when Now >= Until ->
    {{queued_keys, tick}, Closing#closing{phase = passing, awaited = Busy}};
step({serving, Until}, Now, #closing{busy = Busy} = Closing) when Now >= Until ->
    Awaited = maps:filter(fun(_, Obstacle) -> Obstacle =/= unchecked end, Busy),
    step(Now, Closing#closing{phase = watching, awaited = Awaited});
step({lingering, Until}, Now, #closing{running = Running, handoff = Handoff} = Closing)
  when Handoff =/= last; Now >= Until, map_size(Running) > 0 ->
    step(new, Now, Closing);
step(_Phase, _Now, Closing) ->
    {wait, Closing}.

hold(Ms, Now, Closing) -> Closing#closing{phase = {holding, Now + Ms}, hold = Ms}.

quiet(Now, #closing{running = Running, stops = Stops} = Closing) when map_size(Running) > 0 ->
    Stopping = Closing#closing{stops = Stops + 1, serve_at = Now + ?STOP_STALL_MS},
    {{all_keys, move}, hold(?FIRST_HOLD_MS bsl Stops, Now, Stopping)};
quiet(Now, #closing{handoff = last, stops = Stops} = Closing) when Stops < ?STOPS_MAX ->
    {{queued_keys, tick}, Closing#closing{phase = {lingering, Now}, serve_at = infinity}};
quiet(_Now, Closing) ->
    {finish, Closing}.

%% Rebalancing can wait for ever, so it serves everybody as often as it takes.
reopen(Now, #closing{busy = Busy, slow = Slow, reopenings = Reopenings} = Closing) ->
    Serving = Closing#closing{phase = {serving, Now + ?SERVE_MS}, awaited = #{}},
    IsWorking = lists:any(fun(Obstacle) -> Obstacle =/= stopping end, maps:values(Busy)),
    if IsWorking, Closing#closing.handoff =:= rebalance ->
           {{queued_keys, tick}, Serving#closing{held = #{}}};
       Reopenings < ?REOPENINGS_MAX ->
           {{queued_keys, tick}, Serving#closing{held = Slow, slow = maps:merge(Slow, Busy),
                                              reopenings = Reopenings + 1}};
       true ->
           step(Now, Closing#closing{serve_at = Now + ?STALL_MS})
    end.

backlog_end(Now, #closing{forced_since = Since, mark = Mark} = Closing) ->
    case is_last(Closing) orelse (Since =/= none andalso Now < Since + ?BACKLOG_MS) of
        true -> Mark;
        false -> 0
    end.

is_last(#closing{handoff = Handoff}) -> Handoff =:= last orelse Handoff =:= empty.

%% @doc The events that the busy keys get from time to time. Many keys get them less often.
-spec reminders(Shutdown :: timeout(), NowMs :: integer(), closing()) ->
    {[{term(), remora_entity_key:event()}], closing()}.
reminders(_Shutdown, Now, #closing{reminded_at = At, busy = Busy} = Closing)
  when Now - At < map_size(Busy), Now - At < ?STALL_MS ->
    {[], Closing};
reminders(Shutdown, Now, #closing{busy = Busy, forced_since = Since, up_to = UpTo} = Closing) ->
    Events = [{interrupt, Since, Shutdown, UpTo} || Since =/= none] ++ [check],
    {[{Name, Event} || {Name, Obstacle} <- maps:to_list(Busy), Obstacle =/= stopping, Event <- Events],
     Closing#closing{reminded_at = Now}}.

%% @doc When the calls of entities may pass. The shard polls for the other, longer times.
-spec deadline(closing()) -> integer() | infinity.
deadline(#closing{phase = {holding, Until}}) -> Until;
deadline(#closing{}) -> infinity.
