%% The global names of the comparison on one VM. A holder stays alive after it has released its name,
%% so that the name can return to it.
-module(comparison_names).

-export([init/0, key/2, own_key/0, hold/1, hold_briefly/1, hold_batch/0, release_batch/0, view/0]).

-define(TABLE, ?MODULE).
-define(BRIEF_MS, 1_500).
-define(BATCH, 10).
-define(WATCH_MS, 100).

%% The table has {Holder, Key, held | released | returned}.
init() ->
    ets:new(?TABLE, [named_table, public]),
    ets:give_away(?TABLE, spawn(fun watch_released/0), none).

key(Prefix, Number) -> iolist_to_binary([Prefix, $/, integer_to_list(Number)]).

%% No other VM registers this name, and neither did an earlier VM of this host.
own_key() -> key([atom_to_list(node()), $/, os:getpid()], erlang:unique_integer([positive])).

%% Registers a new process.
hold(Key) ->
    Holder = start_holder(Key),
    write(register, Key, Holder, held, fun(_) -> comparison_api:register(Key, Holder) end).

%% Every other name gets a successor, and the rest must stay free.
release(Key, Holder, Number) ->
    case write(unregister, Key, Holder, released, fun(_) -> comparison_api:unregister(Key) end) of
        {ok, _} when Number rem 2 =:= 0 -> hold(Key);
        _ -> ok
    end.

%% The outcome of a call that failed may be unknown, so its holder exits.
write(Operation, Key, Holder, State, Call) ->
    ets:delete(?TABLE, Holder),
    case comparison_load:recorded(Operation, #{key => Key}, Call) of
        ok -> ets:insert(?TABLE, {Holder, Key, State}), {ok, Holder};
        Error -> exit(Holder, shutdown), Error
    end.

hold_briefly(Number) ->
    Key = own_key(),
    case hold(Key) of
        {ok, Holder} ->
            timer:sleep(?BRIEF_MS),
            comparison_load:is_running() andalso release(Key, Holder, Number);
        {error, _} ->
            ok
    end.

%% A reset is over within milliseconds, so the harness releases a batch of names right after one.
hold_batch() ->
    Keys = [own_key() || _ <- lists:seq(1, ?BATCH)],
    Results = lists:map(fun(Key) -> {Key, hold(Key)} end, Keys),
    persistent_term:put(?MODULE, [{Key, Holder} || {Key, {ok, Holder}} <- Results]).

release_batch() ->
    [spawn(fun() -> release(Key, Holder, Number) end)
     || {Number, {Key, Holder}} <- lists:enumerate(persistent_term:get(?MODULE))].

start_holder(Key) ->
    Caller = self(),
    Watcher = spawn(fun() ->
                        {Holder, Monitor} = spawn_monitor(timer, sleep, [infinity]),
                        Caller ! {self(), Holder},
                        receive
                            {'DOWN', Monitor, _, _, shutdown} -> ok;
                            {'DOWN', Monitor, _, _, _} -> chaos_log:history(killed, #{key => Key})
                        end
                    end),
    receive {Watcher, Holder} -> Holder end.

%% A name that returns only for a moment counts too.
watch_released() ->
    timer:sleep(?WATCH_MS),
    [record_return(Key, Holder)
     || {Holder, Key, _} <- ets:match_object(?TABLE, {'_', '_', released}),
        lists:member(Holder, [comparison_api:whereis(Key), global:whereis_name(Key)])],
    watch_released().

record_return(Key, Holder) ->
    ets:insert(?TABLE, {Holder, Key, returned}),
    chaos_log:history(returned, #{key => Key}).

%% `nameless' has the names that living holders have lost.
view() ->
    #{pid => self(),
      tables => [rows(comparison_api:names(), fun comparison_api:whereis/1),
                 rows(global:registered_names(), fun global:whereis_name/1)],
      nameless => [Key || {Holder, Key, held} <- ets:tab2list(?TABLE), is_process_alive(Holder),
                          comparison_api:whereis(Key) =/= Holder]}.

rows(Keys, Whereis) -> [{Key, Whereis(Key)} || Key <- Keys].
