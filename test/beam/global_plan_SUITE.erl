%% global_plan_SUITE: a batch of requests has the results that OTP's `global' gives them one by one, and its undo restores the table.
-module(global_plan_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, agrees_with_global/1]).

all() -> [agrees_with_global].

agrees_with_global(_) ->
    Pids = [spawn_link(timer, sleep, [infinity]) || _ <- lists:seq(1, 4)],
    lists:foreach(fun(Seed) -> check(Seed, Pids) end, lists:seq(1, 500)).

check(Seed, Pids) ->
    rand:seed(exsss, Seed),
    Requests = [request(Pids) || _ <- lists:seq(1, rand:uniform(8))],
    Before = table(),
    Read = fun({name, Name}) -> maps:get(Name, Before, none);
              ({names_of, Pid}) -> [Name || {Name, {Holder, _}} <- maps:to_list(Before), Holder =:= Pid]
           end,
    {Outcomes, Calls, Undo} = remora_global_plan:plan(Requests, Read),
    ?assertEqual({Seed, lists:map(fun one_by_one/1, Requests)}, {Seed, Outcomes}),
    ?assertEqual({Seed, table()}, {Seed, lists:foldl(fun call/2, Before, Calls)}),
    ?assertEqual({Seed, Before}, {Seed, lists:foldl(fun call/2, Before, Calls ++ Undo)}).

request(Pids) ->
    {Name, Pid} = {{?MODULE, rand:uniform(4)}, lists:nth(rand:uniform(length(Pids)), Pids)},
    element(rand:uniform(3), {{register, Name, Pid, method()}, {re_register, Name, Pid, method()}, {unregister, Name}}).

method() -> fun global:random_notify_name/3.

table() -> maps:from_list([{Name, {global:whereis_name(Name), method()}} || {?MODULE, _} = Name <- global:registered_names()]).

%% remora lets re_register give a process a second name, which OTP does only with this setting.
one_by_one({re_register, Name, Pid, Method}) ->
    ok = application:set_env(kernel, global_multi_name_action, allow),
    try global:re_register_name(Name, Pid, Method)
    after application:unset_env(kernel, global_multi_name_action)
    end;
one_by_one({unregister, Name}) -> _ = global:unregister_name(Name), yes;
one_by_one({register, Name, Pid, Method}) ->
    case {global:whereis_name(Name), lists:keymember(Pid, 1, maps:values(table()))} of
        {undefined, true} -> {no, named}; % OTP would log an error.
        {Holder, _} ->
            case global:register_name(Name, Pid, Method) of
                yes -> yes;
                no -> {no, Holder}
            end
    end.

call({register, Name, Pid, Method}, Table) -> Table#{Name => {Pid, Method}};
call({unregister, Name}, Table) -> maps:remove(Name, Table).
