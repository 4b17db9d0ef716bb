%%% @doc How a process that delivers messages waits while their lease is in doubt. The server that
%%% keeps the lease holds the call `await_verdict' until it has renewed or given up that lease.
%%% @private
-module(remora_lease_verdict).

-export([await/1, give/2]).

%% @doc Returns `gone' if the keeper has exited.
-spec await(Keeper :: pid() | none) -> ok | gone.
await(Keeper) ->
    try gen_server:call(Keeper, await_verdict, infinity)
    catch exit:{_, {gen_server, call, _}} -> gone
    end.

%% @doc Returns the callers that still wait.
-spec give([gen_server:from()], IsInDoubt :: fun(() -> boolean())) -> [gen_server:from()].
give([], _IsInDoubt) ->
    [];
give(Waiting, IsInDoubt) ->
    case IsInDoubt() of
        true ->
            Waiting;
        false ->
            lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Waiting),
            []
    end.
