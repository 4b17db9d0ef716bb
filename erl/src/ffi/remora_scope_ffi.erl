%%% @doc remora_scope as Gleam's module sees it. Keys and metadata are terms that its codecs have made.
%%% @private
-module(remora_scope_ffi).

-export([start/1, stop/1, register/5, register_fenced/4, holds/3, re_register/4, unregister/2, lookup/2]).
-export([names/2, count/1, join/4, leave/3, members/2, broadcast/3, broadcast_local/3, subscribe/3]).
-compile({no_auto_import, [register/2, unregister/1]}).

-type text() :: binary().
-type result(Value) :: {ok, Value} | {error, term()}.

-spec start(text()) -> result(nil).
start(Scope) ->
    case remora_atoms:scope(Scope) of
        {ok, Atom} -> answer(remora_scope:start(Atom));
        {error, Reason} -> {error, atom_error(Reason)}
    end.

-spec stop(text()) -> result(nil).
stop(Scope) -> in(Scope, fun remora_scope:stop/1).

-spec register(text(), term(), pid(), term(), arbitrated | eventual) -> result(nil).
register(Scope, Key, Pid, Metadata, Mode) ->
    in(Scope, fun(S) -> remora_scope:register(S, Key, Pid, Metadata, #{mode => Mode}) end).

-spec register_fenced(text(), term(), pid(), term()) -> result(remora_election:token()).
register_fenced(Scope, Key, Pid, Metadata) ->
    in(Scope, fun(S) -> remora_scope:register(S, Key, Pid, Metadata, #{mode => fenced}) end).

-spec holds(text(), term(), pid()) -> result(remora_election:token()).
holds(Scope, Key, Pid) -> in(Scope, fun(S) -> remora_scope:holds(S, Key, Pid) end).

-spec re_register(text(), term(), pid(), term()) -> result(nil).
re_register(Scope, Key, Pid, Metadata) -> in(Scope, fun(S) -> remora_scope:re_register(S, Key, Pid, Metadata) end).

-spec unregister(text(), term()) -> result(nil).
unregister(Scope, Key) -> in(Scope, fun(S) -> remora_scope:unregister(S, Key) end).

-spec lookup(text(), term()) -> result({pid(), term()}).
lookup(Scope, Key) -> in(Scope, fun(S) -> remora_scope:lookup(S, Key) end).

-spec join(text(), term(), pid(), term()) -> result(nil).
join(Scope, Group, Pid, Metadata) -> in(Scope, fun(S) -> remora_scope:join(S, Group, Pid, Metadata) end).

-spec leave(text(), term(), pid()) -> result(nil).
leave(Scope, Group, Pid) -> in(Scope, fun(S) -> remora_scope:leave(S, Group, Pid) end).

-spec members(text(), term()) -> result([{pid(), term()}]).
members(Scope, Group) -> in(Scope, fun(S) -> remora_scope:members(S, Group) end).

-spec broadcast(text(), term(), term()) -> result(non_neg_integer()).
broadcast(Scope, Group, Message) -> in(Scope, fun(S) -> remora_scope:broadcast(S, Group, Message) end).

-spec broadcast_local(text(), term(), term()) -> result(non_neg_integer()).
broadcast_local(Scope, Group, Message) -> in(Scope, fun(S) -> remora_scope:broadcast_local(S, Group, Message) end).

-spec names(text(), text()) -> result([{text(), pid(), term()}]).
names(Scope, Prefix) -> in(Scope, fun(S) -> remora_scope:names(S, Prefix) end).

-spec count(text()) -> result({non_neg_integer(), non_neg_integer()}).
count(Scope) ->
    in(Scope, fun(S) ->
        case remora_scope:count(S) of
            {ok, #{names := Names, members := Members}} -> {ok, {Names, Members}};
            {error, _} = Error -> Error
        end
    end).

%% Changes as the type Change of scope.gleam.
-spec subscribe(text(), pid(), fun((tuple()) -> nil)) -> result(pid()).
subscribe(Scope, Owner, Tell) ->
    Listen = fun(S) ->
        case remora_relay:listen(Owner, fun() -> remora_scope:subscribe(S) end, fun(Event) -> Tell(change(Event)) end, fun() -> ok end) of
            {ok, Pid, _} -> {ok, Pid};
            {error, _} -> {error, not_running}
        end
    end,
    in(Scope, Listen).

change({registered, Key, Pid, Metadata}) -> {entered, name, Key, Pid, Metadata};
change({joined, Group, Pid, Metadata}) -> {entered, member, Group, Pid, Metadata};
change({unregistered, Key, Pid, Reason}) -> {exited, name, Key, Pid, Reason};
change({left, Group, Pid, Reason}) -> {exited, member, Group, Pid, Reason}.

%% A scope that is no atom was never started.
in(Scope, Do) ->
    case remora_atoms:existing(Scope) of
        {ok, Atom} -> answer(Do(Atom));
        {error, _} -> {error, {no_scope, Scope}}
    end.

answer(ok) -> {ok, nil};
answer({ok, Pid, Metadata}) -> {ok, {Pid, Metadata}};
answer({ok, Value}) -> {ok, Value};
answer({error, {no_scope, Scope}}) -> {error, {no_scope, atom_to_binary(Scope)}};
answer({error, {taken, Pid}}) -> {error, {taken, Pid}};
answer({error, Why}) when Why =:= timeout; Why =:= not_running -> {error, {unavailable, Why}};
answer({error, Why}) when Why =:= not_found; Why =:= not_there; Why =:= not_held -> {error, not_found};
answer({error, Why}) when Why =:= not_configured; Why =:= not_started -> {error, no_election};
answer({error, Why}) when Why =:= not_local; Why =:= key_too_large; Why =:= metadata_too_large; Why =:= full;
                          Why =:= busy; Why =:= withdrawn; Why =:= no_leader; Why =:= fenced -> {error, Why};
answer({error, Why}) -> {error, {refused, unicode:characters_to_binary(io_lib:format("~0tp", [Why]))}}.

atom_error({atom_budget, Limit}) -> {atom_budget_spent, Limit};
atom_error({_, Text}) -> {no_such_atom, Text};
atom_error(badarg) -> {refused, <<"no text in UTF-8">>}.
