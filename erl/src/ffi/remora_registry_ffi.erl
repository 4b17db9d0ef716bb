%%% @doc The Erlang side of the Gleam module remora/registry.
%%% @private
-module(remora_registry_ffi).

-export([register_name/3, re_register_name/2, register_many/1, register_door/4, unregister_name/1, whereis/1, whereis_fresh/1,
         await_name/2, await_name_async/4, names/0, subscribe_names/2]).

-import(remora_shared_ffi, [listener/1, with_atoms/2, name_text/1, name_texts/1]).
-import(remora_text, [text/1]).

-define(LOOK_MS, 250).

-type text() :: binary().
-type forward() :: fun((term()) -> term()).
-type unavailable() :: not_running | timeout.
-type lookup_error() :: not_found | {unavailable, unavailable()}.

-spec register_name(text(), pid(), term()) -> {ok, nil} | {error, term()}.
register_name(Name, Pid, Conflict) ->
    with_policy(Conflict, fun(Policy) -> registered(remora_registry:register(Name, Pid, Policy)) end).

-spec re_register_name(text(), pid()) -> {ok, nil} | {error, term()}.
re_register_name(Name, Pid) ->
    Holder = remora_registry:whereis(Name),
    released(remora_registry:re_register(Name, Pid), Holder, Name).

-spec register_many([{text(), pid()}]) -> [{ok, nil} | {error, term()}].
register_many(Pairs) -> [registered(Result) || Result <- remora_registry:register_many(Pairs)].

-spec register_door(text(), term(), pid(), remora_relay:forward()) -> {ok, nil} | {error, term()}.
register_door(Name, Conflict, Owner, Forward) ->
    with_policy(Conflict, fun(Policy) ->
        _ = [remora_relay:await_orphan(Holder) || {ok, Holder} <- [remora_registry:whereis(Name)]],
        Register = fun(Door) -> register_relay(Name, Door, Policy) end,
        remora_relay_pool:with_relay(Owner, {name, Name}, Forward, Register)
    end).

%% An earlier attempt that timed out may have succeeded.
-spec register_relay(text(), pid(), remora_registry:policy()) -> {ok, nil} | {error, term()}.
register_relay(Name, Relay, Policy) ->
    case {remora_registry:register(Name, Relay, Policy), remora_registry:whereis(Name)} of
        {{error, already_named}, {ok, Relay}} -> {ok, nil};
        {Result, _} -> registered(Result)
    end.

with_policy({node_priority, Names}, Fun) -> with_atoms(Names, fun(Nodes) -> Fun({node_priority, Nodes}) end);
with_policy(Policy, Fun) -> Fun(Policy).

registered(ok) -> {ok, nil};
registered({error, {member_timeout, Node}}) -> {error, {member_timeout, text(Node)}};
registered({error, Reason}) when Reason =:= timeout; Reason =:= not_running -> {error, {unavailable, Reason}};
registered({error, badarg}) -> {error, {refused, <<"badarg">>}};
registered({error, Reason}) -> {error, Reason}. % {taken, Pid}, already_named, busy

-spec unregister_name(text()) -> {ok, nil} | {error, term()}.
unregister_name(Name) ->
    {Spelt, Holder} = text_or_atom(Name, fun remora_registry:whereis/1),
    released(remora_registry:unregister(Spelt), Holder, Name).

released(ok, {ok, Holder}, Name) -> {ok, remora_relay_pool:release(Holder, {name, Name})};
released(Result, _Holder, _Name) -> registered(Result).

%% Text first; then the atom of that text, which is how Erlang's own names are spelt.
-spec whereis(text()) -> {ok, pid()} | {error, lookup_error()}.
whereis(Name) ->
    case remora_registry:whereis(Name) of
        {ok, _} = Found -> Found;
        Missing -> looked_up(element(2, or_atom(Name, Missing, fun remora_registry:whereis/1)))
    end.

-spec whereis_fresh(text()) -> {ok, pid()} | {error, lookup_error()}.
whereis_fresh(Name) -> looked_up(element(2, text_or_atom(Name, fun remora_registry:whereis_fresh/1))).

-spec await_name(text(), integer()) -> {ok, pid()} | {error, lookup_error()}.
await_name(Name, Ms) ->
    case ?MODULE:whereis(Name) of
        {error, not_found} -> await_until(Name, remora_time:deadline(remora_time:limited(Ms)));
        Result -> Result
    end.

%% The text comes as an event. Whether there is an atom of it is looked up now and then: it may be none here yet. A companion that
%% goes away meanwhile is waited for.
await_until(Name, Deadline) ->
    Left = min(?LOOK_MS, remora_time:left(Deadline)),
    Waited = case remora_registry:await(Name, Left) of
                 {error, not_running} -> receive after Left -> not_found end;
                 {error, timeout} -> not_found;
                 {ok, _} = There -> There
             end,
    case {Waited, ?MODULE:whereis(Name), remora_time:left(Deadline)} of
        {{ok, _}, _, _} -> Waited;
        {_, {ok, _} = Found, _} -> Found;
        {_, Last, 0} -> Last;
        _ -> await_until(Name, Deadline)
    end.

%% By a process that waits, and one that ends it when nobody is there any more to be told.
-spec await_name_async(pid(), text(), integer(), fun(({ok, pid()} | {error, lookup_error()}) -> nil)) -> nil.
await_name_async(Owner, Name, Ms, Tell) ->
    _ = spawn(fun() ->
                  Owned = monitor(process, Owner),
                  Self = self(),
                  Waiting = spawn(fun() -> Self ! {answer, await_name(Name, Ms)} end),
                  receive
                      {answer, Answer} -> Tell(Answer);
                      {'DOWN', Owned, process, Owner, _} -> exit(Waiting, kill)
                  end
              end),
    nil.

%% Also how it is spelt there.
text_or_atom(Name, Find) -> or_atom(Name, Find(Name), Find).

or_atom(Name, {error, not_found} = None, Find) ->
    case remora_atoms:find(Name) of
        {ok, Atom} ->
            case Find(Atom) of
                {ok, _} = Found -> {Atom, Found};
                {error, _} -> {Name, None}
            end;
        error -> {Name, None}
    end;
or_atom(Name, Result, _Find) -> {Name, Result}.

looked_up({error, Reason}) when Reason =/= not_found -> {error, {unavailable, Reason}};
looked_up(Result) -> Result.

-spec names() -> {ok, [text()]} | {error, lookup_error()}.
names() -> looked_up(name_texts(remora_registry:names())).

-spec subscribe_names(pid(), forward()) -> {ok, pid()} | {error, lookup_error()}.
subscribe_names(Owner, Forward) ->
    Handle = fun({registered, Name, Pid}) -> [Forward({registered, Text, Pid}) || {ok, Text} <- [name_text(Name)]];
                ({unregistered, Name}) -> [Forward({unregistered, Text}) || {ok, Text} <- [name_text(Name)]]
             end,
    looked_up(listener(remora_relay:listen(Owner, fun remora_registry:subscribe/0, Handle, fun() -> nil end))).
