%% A process that registers, updates and unregisters entries at random. There are few keys, so that workers compete.
-module(chaos_worker).

-export([work/2, hand_over/3, obey/0, run/2]).

-define(NAMES, 16).
-define(GROUPS, 3).
-define(MAX_ENTRIES, 6).
-define(HANDED_NAMES, 4).

%% Fast workers also exit now and then, whereas slow ones keep their entries across faults. Every fourth worker does
%% not trap exits, so a name conflict kills it.
work(Index, Generation) ->
    seed(Index, Generation),
    process_flag(trap_exit, Index rem 4 =/= 0),
    loop(case Index rem 2 of 0 -> fast; 1 -> slow end, []).

%% A rival takes a name as soon as it is free, keeps it briefly and unregisters it. Rivals outnumber these names, so an
%% unregister that is late or repeated would hit a successor on another VM.
hand_over(Table, Index, Generation) ->
    seed(Index, Generation),
    process_flag(trap_exit, true),
    loop({rival, Table}, []).

seed(Index, Generation) -> rand:seed(exsss, {chaos_app:setting(seed), erlang:phash2(node()) + Index, Generation}).

obey() ->
    process_flag(trap_exit, true),
    loop(idle, []).

%% Runs the function in the worker, and returns its result.
run(Worker, Fun) ->
    Monitor = monitor(process, Worker),
    Worker ! {run, Fun, self(), Monitor},
    receive
        {Monitor, Result} -> demonitor(Monitor, [flush]), Result;
        {'DOWN', Monitor, process, Worker, Reason} -> exit(Reason)
    end.

%% Entries are the {Table, Key} pairs that the worker believes it has.
loop(Pace, Entries) ->
    receive
        {'EXIT', _, {name_conflict, {Scope, Key}, Winner}} ->
            chaos_log:history(name_conflict, #{table => Scope, key => Key, winner => Winner}),
            loop(Pace, lists:delete({Scope, Key}, Entries));
        {name_lost, Key} ->
            loop(Pace, lists:delete({global, Key}, Entries));
        {run, Fun, From, Tag} ->
            From ! {Tag, Fun()},
            loop(Pace, Entries);
        _ ->
            loop(Pace, Entries)
    after delay(Pace) ->
        loop(Pace, chaos_workload:unless_suspended(fun() -> act(Pace, Entries) end, Entries))
    end.

delay(idle) -> infinity;
delay({rival, _}) -> 20 + rand:uniform(80);
delay(fast) -> 30 + rand:uniform(200);
delay(slow) -> 200 + rand:uniform(900).

%% A rival goes by what its VM shows, because a registration that timed out may have succeeded. If its name has vanished, it
%% stops, as evidence for the next quiet point.
act({rival, Table}, Entries) ->
    Keys = [key("handed", Number) || Number <- lists:seq(1, ?HANDED_NAMES)],
    case {[Key || Key <- Keys, chaos_tables:has_entry(Table, Key)], [Key || Key <- Keys, chaos_tables:is_free(Table, Key)]} of
        {[Held | _], _} -> chaos_tables:call(unregister, Table, Held), lists:delete({Table, Held}, Entries);
        {[], [_ | _] = Free} when Entries =:= [] -> add({Table, pick(Free)}, Entries);
        {[], _} -> Entries
    end;
act(Pace, Entries) ->
    case rand:uniform(100) of
        Percent when Percent =< 3, Pace =:= fast -> exit(done);
        Percent when Percent =< 55; Entries =:= [] -> add(random_entry(), Entries);
        Percent when Percent =< 72 -> if_visible(fun remove/2, pick(Entries), Entries);
        _ -> if_visible(fun use/2, pick(Entries), Entries)
    end.

%% An entry that has vanished is left alone, as evidence for the next quiet point.
if_visible(Action, {Table, Key} = Entry, Entries) ->
    case chaos_tables:has_entry(Table, Key) of
        true -> Action(Entry, Entries);
        false -> Entries
    end.

add({Table, Key} = Entry, Entries) ->
    case has_room(Entry, Entries) andalso chaos_tables:call(register, Table, Key) of
        ok -> [Entry | Entries];
        {ok, _Token} -> [Entry | Entries];
        _ -> Entries
    end.

%% OTP's global allows one name per process.
has_room({global, _}, Entries) -> length(Entries) < ?MAX_ENTRIES andalso not lists:keymember(global, 1, Entries);
has_room(Entry, Entries) -> length(Entries) < ?MAX_ENTRIES andalso not lists:member(Entry, Entries).

remove({Table, Key} = Entry, Entries) ->
    case chaos_tables:call(unregister, Table, Key) of
        {error, Reason} when Reason =:= timeout; Reason =:= not_running -> Entries;
        _ -> lists:delete(Entry, Entries)
    end.

use({Table, _}, Entries) when Table =:= global; Table =:= pg ->
    Entries;
use({Table, Key}, Entries) ->
    chaos_tables:call(operation_on(Table), Table, Key),
    Entries.

%% Joining a group again replaces the member's metadata.
operation_on(scope_group) -> register;
operation_on(fenced) -> pick([update, holds, holds]);
operation_on(_Scope) -> update.

random_entry() ->
    case pick(chaos_tables:scopes() ++ chaos_tables:all()) of
        Table when Table =:= scope_group; Table =:= pg -> {Table, random_key("group", ?GROUPS)};
        Table -> {Table, random_key("name", ?NAMES)}
    end.

random_key(Prefix, Count) -> key(Prefix, rand:uniform(Count)).

key(Prefix, Number) -> iolist_to_binary([Prefix, integer_to_list(Number)]).

pick(List) -> lists:nth(rand:uniform(length(List)), List).
