%%% @doc Runs the statements of the election option `postgres_lease' through the application's query
%%% function. The companion composes them and judges the answers (cnode/hosts/postgres_lease.hpp).
%%% @private
-module(remora_postgres_lease).

-export([run/3, release/0]).

-type result() :: {ok, [binary()]} | {error, binary()} | {error, binary(), remora_sqlstate:sqlstate()}.

-define(OPTIONS_MS, 1_000).
-define(RELEASE_MS, 3_000).

%% @doc The companion calls this. Each query has its own process, which ends with the timeout, so a
%% pool can reclaim the connection.
-spec run(binary(), [binary(), ...], non_neg_integer()) -> result().
run(Sql, [Name | _] = Parameters, Timeout) ->
    Caller = self(),
    {Pid, Monitor} = spawn_monitor(fun() -> Caller ! {self(), call(Name, Sql, Parameters)} end),
    receive
        {Pid, Result} -> Result;
        {'DOWN', Monitor, process, Pid, Reason} -> crashed(Reason)
    after Timeout ->
        true = exit(Pid, kill),
        {error, <<"the database did not answer in time">>}
    end.

%% The first statement can overtake the answer to start_service/1, which stores the options.
call(Name, Sql, Parameters) ->
    ok = remora_time:await(fun() -> is_map_key(Name, queries()) end, ?OPTIONS_MS),
    case queries() of
        #{Name := Query} ->
            try checked(Query(Sql, Parameters))
            catch _:Reason -> crashed(Reason)
            end;
        #{} ->
            {error, <<"this VM has no query function for the lease">>}
    end.

queries() ->
    case remora_rows:desired({service, election}) of
        {ok, #{postgres_lease := {Name, Query}}} when is_function(Query, 2) -> #{Name => Query};
        _ -> #{}
    end.

checked({ok, Rows}) when is_list(Rows) -> {ok, Rows};
checked({error, Text}) when is_binary(Text) -> {error, Text, remora_sqlstate:of_text(Text)};
checked(_) -> {error, <<"the query function must return {ok, [Binary]} or {error, Binary}">>}.

%% Only the tag is reported, because the rest may hold the pool's password.
crashed(Reason) when tuple_size(Reason) > 0 -> crashed(element(1, Reason));
crashed(Tag) when is_atom(Tag) ->
    {error, <<"the query function crashed with ", (atom_to_binary(Tag))/binary>>};
crashed(_) -> {error, <<"the query function crashed">>}.

%% @doc Ends the election while this VM can still write the release. A companion would otherwise
%% try that only when its VM is gone.
-spec release() -> ok.
release() ->
    _ = map_size(queries()) > 0
        andalso remora_door:call(remora_door:stop_service(election), ?RELEASE_MS),
    ok.
