%% old_vm: uses the package of the last release with a sidecar. It stays up afterwards, so that the sidecar can be inspected.
-module(old_vm).
-export([main/1, start_link/1, init/1, handle_call/3]).

main([Sidecar]) ->
    {ok, _} = remora:start_link(#{binary => {managed_elsewhere, list_to_atom(Sidecar)}, call_timeout => 60_000, start_timeout => 60_000}),
    Self = self(),
    ok = remora_registry:register(name, Self),
    {ok, Self} = remora_registry:whereis(name),
    ok = remora_groups:join(group, Self),
    {ok, [Self]} = remora_groups:members(group),
    ok = remora_scope:start(scope),
    ok = remora_scope:register(scope, key, Self, metadata),
    {ok, Self, metadata} = remora_scope:lookup(scope, key),
    {ok, 3} = remora_rpc:call(node(), erlang, '+', [1, 2]),
    {ok, _} = remora_singleton:start_link(single, {?MODULE, start_link, []}, #{}),
    {ok, pong} = remora_singleton:call(single, ping, 60_000),
    {ok, _} = remora_entity:start_link(things, fun(Key, _Token) -> start_link(Key) end, #{}),
    {ok, pong} = remora_entity:call(things, key, ping, 60_000),
    io:format("all works~n"),
    timer:sleep(infinity).

start_link(_Held) -> gen_server:start_link(?MODULE, [], []).
init([]) -> {ok, []}.
handle_call(ping, _From, State) -> {reply, pong, State}.
