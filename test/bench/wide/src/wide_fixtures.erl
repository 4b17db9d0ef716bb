%% The names and the groups that the rows find. Each is made when a row first needs it: with remora
%% beside companions, and with pg or syn on the plain VMs.
-module(wide_fixtures).
-export([names/1, wanted_name/1, scope_keys/1, group/2, members/2]).
-export([await_groups/0, await_scope/0, delivering/2, paced/2]).
-import(wide_vm, [once/2, vm/1, is_plain/0, everywhere/1]).
-import(wide_payloads, [key/1, item/1]).

-define(BATCH, 250).
-define(BATCH_MS, 600_000).
-define(IN_FLIGHT, 500).

%% ---- Names --------------------------------------------------------------------------------------

-spec names(wide_table:input()) -> ok.
names(#{names := Count}) ->
    Fill = fun() -> wide_vm:until(fun() -> register_missing(Count) end) end,
    once({names, Count}, fun() -> erpc:call(vm(2), Fill) end).

%% A busy machine rolls some batches back, so this is repeated until none is missing.
register_missing(Count) ->
    Missing = [key(N) || N <- lists:seq(1, Count), global:whereis_name(key(N)) =:= undefined],
    [remora_registry:register_many([{Key, wide_vm:idle(node())} || Key <- Batch], ?BATCH_MS)
     || Batch <- batches(Missing)],
    Missing =:= [].

%% Returns a name to look for, and the tag of remora's answer.
-spec wanted_name(wide_table:input()) -> {binary(), ok | error}.
wanted_name(#{outcome := Outcome} = Input) ->
    names(Input),
    case Outcome of
        found -> {key(7), ok};
        missing -> {<<"user/1234567">>, error}
    end.

-spec scope_keys(wide_table:input()) -> ok.
scope_keys(#{keys := Count}) ->
    Fill = fun() ->
               Missing = [N || N <- lists:seq(1, Count), not is_in_scope(key(N))],
               [register_keys(Batch, wide_vm:idle(node())) || Batch <- batches(Missing)],
               everywhere(fun() -> is_in_scope(key(Count)) end)
           end,
    once({keys, Count}, fun() -> erpc:call(vm(2), Fill) end).

register_keys(Numbers, Pid) ->
    case is_plain() of
        true -> [ok = syn:register(devices, key(N), Pid, item(N)) || N <- Numbers];
        false -> remora_scope:register_many(devices, [{key(N), Pid, item(N)} || N <- Numbers])
    end.

is_in_scope(Key) ->
    case is_plain() of
        true -> syn:lookup(devices, Key) =/= undefined;
        false -> remora_scope:whereis(devices, Key) =/= undefined
    end.

batches([]) -> [];
batches(List) ->
    {Batch, Rest} = lists:split(min(?BATCH, length(List)), List),
    [Batch | batches(Rest)].

%% ---- Groups -------------------------------------------------------------------------------------

%% Returns the name of a group of `pids', of `subjects', or of subjects in the `scope'.
-spec group(pids | subjects | scope, wide_table:input()) -> binary().
group(Kind, #{members := Count} = Input) ->
    Type = wide_payloads:type(maps:get(payload, Input, "10 B")),
    Group = iolist_to_binary(io_lib:format("~s-~b-~s", [Kind, Count, Type])),
    once(Group, fun() ->
                    members(Count, fun() -> join(is_plain(), Kind, Group, Type) end),
                    everywhere(fun() -> count(is_plain(), Kind, Group) =:= Count end)
                end),
    Group.

join(true, scope, Group, _) ->
    ok = syn:join(devices, Group, self(), item(1));
join(true, _, Group, _) ->
    ok = pg:join(Group, self());
join(false, pids, Group, _) ->
    ok = remora_groups:join(Group, self());
join(false, subjects, Group, Type) ->
    Typed = remora@groups:group(Group, wide_payloads:message_codec(Type)),
    {ok, _} = remora@groups:join_subject(Typed, gleam@erlang@process:new_subject());
join(false, scope, Group, Type) ->
    Typed = remora@scope:group(wide_app:devices(), Group, wide_payloads:message_codec(Type)),
    {ok, _} = remora@scope:join_subject(Typed, gleam@erlang@process:new_subject(), item(1)).

count(true, scope, Group) -> syn:member_count(devices, Group);
count(true, _, Group) -> length(pg:get_members(Group));
count(false, scope, Group) -> element(2, remora_scope:count_members(devices, Group));
count(false, _, Group) -> length(element(2, remora_groups:members(Group))).

%% Starts a third of the processes on each VM. Each runs Join, and then counts its messages.
-spec members(pos_integer(), Join :: fun(() -> term())) -> ok.
members(Count, Join) ->
    wide_vm:kept_on_all(fun() -> [start_member(Join) || _ <- lists:seq(1, Count div 3)], ok end),
    ok.

start_member(Join) ->
    Parent = self(),
    Pid = spawn_link(fun() -> Join(), Parent ! self(), member(wide_vm:setting(received)) end),
    receive Pid -> ok end.

member(Received) ->
    receive
        {_Tag, {ask, _, Caller}} -> remora@messaging:reply(Caller, 1);
        {syn_multi_call, _, Caller, _} -> syn:multi_call_reply(Caller, 1);
        _ -> counters:add(Received, 1, 1)
    end,
    member(Received).

%% ---- Waiting for what is in flight --------------------------------------------------------------

%% A VM's writes arrive in order, so all have arrived when one more has.
-spec await_groups() -> ok.
await_groups() ->
    Group = wide_vm:fresh_key(),
    Api = case is_plain() of true -> pg; false -> remora_groups end,
    ok = Api:join(Group, self()),
    everywhere(fun() -> count(is_plain(), pids, Group) =:= 1 end),
    ok = Api:leave(Group, self()).

-spec await_scope() -> ok.
await_scope() ->
    Group = wide_vm:fresh_key(),
    Api = case is_plain() of true -> syn; false -> remora_scope end,
    ok = Api:join(devices, Group, self()),
    everywhere(fun() -> count(is_plain(), scope, Group) =:= 1 end),
    ok = Api:leave(devices, Group, self()).

%% The work of an operation that gives the members so many messages.
-spec delivering(pos_integer(), fun(() -> term())) -> wide_table:work().
delivering(Messages, Op) ->
    erpc:multicall(wide_vm:all(), fun() -> counters:put(wide_vm:setting(received), 1, 0) end),
    Sent = counters:new(1, []),
    #{op => fun() -> counters:add(Sent, 1, Messages div 3), Op() end,
      drain => fun() -> await_messages(counters:get(Sent, 1)) end}.

await_messages(Count) ->
    everywhere(fun() -> counters:get(wide_vm:setting(received), 1) >= Count end).

%% The work of a sender that pings now and then, so that no buffer overflows.
-spec paced(Send :: fun(() -> term()), Ping :: fun(() -> term())) -> #{op | drain => fun()}.
paced(Send, Ping) ->
    Sent = atomics:new(1, []),
    #{op => fun() -> Send(), atomics:add_get(Sent, 1, 1) rem ?IN_FLIGHT =:= 0 andalso Ping() end,
      drain => Ping}.
