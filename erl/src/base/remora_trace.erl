%%% @doc Keeps the `seq_trace' token of a process that calls remora.
%%%
%%% A timeout clears the token, and each message replaces it. remora's answers are often shared or
%%% deferred, so they do not carry the token of their request, as those of `global' and `pg' do.
%%% @private
-module(remora_trace).

-export([keep_token/1]).

-spec keep_token(fun(() -> Result)) -> Result.
keep_token(Wait) ->
    Token = seq_trace:get_token(),
    Result = Wait(),
    _ = seq_trace:set_token(Token),
    Result.
