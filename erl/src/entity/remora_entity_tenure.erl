%%% @doc Which shards of a kind run on this VM, as a pure state machine. It compares them with the companion's view and the lease.
%%%
%%% A shard only goes forward: running, closing, stopping, killing. Without a renewal it is stopped shortly before its lease
%%% ends, and killed just before. The margin is small, so that the lease outlasts the election of a new leader.
%%% On a node that is alone it is in doubt instead, and delivers nothing until the companion says whether it goes on.
%%% @private
-module(remora_entity_tenure).

-export([new/1, handle/3, deadline/1, next_report/2, stopping/1, lost/1, progress/1, is_in_doubt/1]).
-export_type([tenure/0, event/0, effect/0]).

-type shard() :: remora_entity_kind:shard().
-type grants() :: [{shard(), Token :: integer()}].
-type event() :: {answer, {Run :: grants(), Close :: grants()} | same, UntilMs :: integer(), Entities :: non_neg_integer()}
               | {ended, [shard()]} | {crashed, shard()} | {solitude, remora_state:solitude()} | leave | tick.
-type effect() :: {lease, shard(), UntilMs :: integer()} | {start, shard(), Token :: integer()} | {close | stop, shard()}
                | {kill, [shard()]}. % It is answered by `ended'.

-define(STOP_AHEAD_MS, 250).
-define(KILLS_PER_MS, 200). % Many entities take a while to kill, so that begins earlier.

-record(shard, {token :: integer(), until :: integer(), phase = running :: running | closing | stopping | killing}).
-record(tenure, {
    shards :: #{shard() => #shard{}},
    %% It is `unknown' until the first answer, so that a restart of the host stops nothing.
    wanted = unknown :: #{shard() => {run | close, Token :: integer()}} | unknown,
    until = 0 :: integer(),
    longest_lease = 0 :: integer(),
    entities = 0 :: non_neg_integer(),
    is_alone = false :: boolean(),
    now = 0 :: integer(), % This is the time of the last event.
    is_leaving = false :: boolean()
}).
-opaque tenure() :: #tenure{}.

-spec new(Running :: [{shard(), Token :: integer(), UntilMs :: integer()}]) -> tenure().
new(Running) -> #tenure{shards = maps:from_list([{Shard, #shard{token = Token, until = Until}} || {Shard, Token, Until} <- Running])}.

-spec handle(event(), NowMs :: integer(), tenure()) -> {[effect()], tenure()}.
handle(Event, Now, Before) ->
    {First, Tenure} = on(Event, Now, Before#tenure{now = Now}),
    Changed = [{Number, Shard#shard{phase = Phase}} || {Number, Shard} <- maps:to_list(Tenure#tenure.shards),
                                                       Phase <- [phase(Number, Shard, Now, Tenure)], Phase =/= Shard#shard.phase],
    Started = missing(Now, Tenure),
    Killed = [Number || {Number, #shard{phase = killing}} <- Changed],
    {First ++ [{kill, Killed} || Killed =/= []] ++ lists:flatmap(fun orders/1, Changed ++ Started),
     store(Changed ++ Started, Tenure)}.

%% @doc Whether a shard has run out of lease, and waits for the companion's word.
-spec is_in_doubt(tenure()) -> boolean().
is_in_doubt(#tenure{shards = Shards, now = Now} = Tenure) ->
    lists:any(fun(#shard{until = Until} = Shard) -> may_wait(Shard, Tenure) andalso Now >= kill_time(Until, Tenure) end,
              maps:values(Shards)).

may_wait(#shard{phase = Phase}, #tenure{is_alone = IsAlone}) ->
    IsAlone andalso (Phase =:= running orelse Phase =:= closing).

on({answer, {Run, Close}, Until, Entities}, Now, Tenure) ->
    Wanted = maps:from_list([{Shard, {run, Token}} || {Shard, Token} <- Run] ++ [{Shard, {close, Token}} || {Shard, Token} <- Close]),
    on({answer, same, Until, Entities}, Now, Tenure#tenure{wanted = Wanted});
on({answer, same, Until, Entities}, Now, #tenure{shards = Shards, longest_lease = Longest} = Tenure) ->
    Renewed = [{Number, Shard#shard{until = Until}} || {Number, Shard} <- maps:to_list(Shards), Shard#shard.until < Until,
                                                       Shard#shard.phase =/= killing,
                                                       wish(Number, Shard, Tenure) =/= stop],
    {[{lease, Number, Until} || {Number, _} <- Renewed],
     store(Renewed, Tenure#tenure{until = Until, longest_lease = max(Longest, Until - Now), entities = Entities})};
on({ended, Numbers}, _Now, #tenure{shards = Shards} = Tenure) -> {[], Tenure#tenure{shards = maps:without(Numbers, Shards)}};
on({crashed, Number}, _Now, #tenure{shards = Shards} = Tenure) ->
    {[{kill, [Number]}], store([{Number, (maps:get(Number, Shards))#shard{phase = killing}}], Tenure)};
on({solitude, {until, Last}}, _Now, #tenure{shards = Shards} = Tenure) ->
    Renewed = [{Number, Shard#shard{until = Last}} || {Number, Shard} <- maps:to_list(Shards),
                                                      may_wait(Shard, Tenure), Shard#shard.until < Last],
    {[{lease, Number, Last} || {Number, _} <- Renewed], store(Renewed, Tenure#tenure{is_alone = false})};
on({solitude, Solitude}, _Now, Tenure) -> {[], Tenure#tenure{is_alone = Solitude =:= alone}};
on(leave, _Now, Tenure) -> {[], Tenure#tenure{is_leaving = true}};
on(tick, _Now, Tenure) -> {[], Tenure}.

store(Changed, #tenure{shards = Shards} = Tenure) -> Tenure#tenure{shards = maps:merge(Shards, maps:from_list(Changed))}.

wish(_Number, _Shard, #tenure{wanted = unknown}) -> run;
wish(Number, #shard{token = Token}, #tenure{wanted = Wanted}) ->
    case Wanted of
        #{Number := {Wish, Token}} -> Wish;
        #{} -> stop
    end.

phase(Number, #shard{phase = Phase, until = Until} = Shard, Now, #tenure{is_leaving = IsLeaving} = Tenure) ->
    {Wish, KillAt, StopAt} = {wish(Number, Shard, Tenure), kill_time(Until, Tenure), stop_time(Until, Tenure)},
    IsTimed = Wish =:= stop orelse not may_wait(Shard, Tenure),
    if Phase =:= killing; IsTimed, Now >= KillAt -> killing;
       Phase =:= stopping; IsTimed, Now >= StopAt; Wish =:= stop -> stopping;
       Phase =:= closing; IsLeaving; Wish =:= close -> closing;
       true -> running
    end.

missing(Now, #tenure{wanted = #{} = Wanted, shards = Shards, until = Until, is_leaving = false} = Tenure) ->
    [{Number, #shard{token = Token, until = Until}} || Now < stop_time(Until, Tenure), {Number, {run, Token}} <- maps:to_list(Wanted),
                                                       not is_map_key(Number, Shards)];
missing(_Now, _Tenure) -> [].

orders({Number, #shard{phase = running, token = Token, until = Until}}) -> [{lease, Number, Until}, {start, Number, Token}];
orders({Number, #shard{phase = closing}}) -> [{close, Number}];
orders({Number, #shard{phase = stopping}}) -> [{stop, Number}];
orders({_, #shard{phase = killing}}) -> [].

kill_time(Until, #tenure{entities = Entities, longest_lease = Longest}) ->
    remora_lease_margin:kill_time(Until) - min(Entities div ?KILLS_PER_MS, Longest div 4).

stop_time(Until, #tenure{longest_lease = Longest} = Tenure) ->
    min(kill_time(Until, Tenure),
        remora_lease_margin:stop_time(Until, min(?STOP_AHEAD_MS, Longest div 4))).

%% @doc When `tick' is due.
-spec deadline(tenure()) -> integer() | infinity.
deadline(#tenure{shards = Shards} = Tenure) ->
    lists:min([infinity | [deadline(Shard, Tenure) || Shard <- maps:values(Shards)]]).

deadline(#shard{phase = killing}, _Tenure) -> infinity;
deadline(#shard{phase = stopping, until = Until}, Tenure) -> kill_time(Until, Tenure);
deadline(#shard{until = Until}, #tenure{is_alone = true, now = Now} = Tenure) ->
    remora_lease_margin:next_look(Now, kill_time(Until, Tenure));
deadline(#shard{until = Until}, Tenure) -> stop_time(Until, Tenure).

%% @doc The time between reports. They come faster as the lease runs out.
-spec next_report(NowMs :: integer(), tenure()) -> pos_integer().
next_report(Now, Tenure) -> remora_lease_margin:renewal_delay(Now, deadline(Tenure)).

%% @doc The shards that are not to run in the last view, and still have processes.
-spec stopping(tenure()) -> [shard()].
stopping(#tenure{shards = Shards} = Tenure) -> [Number || {Number, Shard} <- maps:to_list(Shards), wish(Number, Shard, Tenure) =/= run].

%% @doc The shards that end without a handoff.
-spec lost(tenure()) -> [shard()].
lost(#tenure{shards = Shards}) ->
    [Number || {Number, #shard{phase = Phase}} <- maps:to_list(Shards),
               Phase =:= stopping orelse Phase =:= killing].

-spec progress(tenure()) -> running | stopped | released.
progress(#tenure{shards = Shards}) when map_size(Shards) > 0 -> running;
progress(#tenure{wanted = Wanted}) when map_size(Wanted) > 0 -> stopped;
progress(#tenure{}) -> released.
