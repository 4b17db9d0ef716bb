%% shop: starts a companion, uses it, and ends its VM.
-module(shop).
-export([start/2, init/1]).

start(_, _) ->
    {ok, _} = supervisor:start_link(?MODULE, []),
    ok = remora_registry:register(<<"printer">>, self()),
    ok = remora_settings:set_use_crypto_ids(true), % a release has crypto only if the package asks for it
    io:format("every node finds the printer~n"),
    halt().

init([]) -> {ok, {#{}, [remora:child_spec()]}}.
