%% Runs the manual's account.erl as an entity. It records each deposit that arrives, and that it is alive, so that two
%% instances at once leave a trace even if one gets no messages.
%%
%% Some accounts misbehave: 2 is slow, 3 exits after each deposit, 4 asks to be stopped, and the tellers overload 5.
-module(chaos_account).
-behaviour(gen_server).

-export([child_spec/0, start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(ALIVE_EVERY_MS, 250).
-define(AUDIT_MS, 40).
-define(SLOW_MS, 1_200).
-define(STOP_AHEAD_MS, 250).

%% The short idle timeout makes deposits race with idle stops.
child_spec() ->
    remora_entity:child_spec(accounts, {?MODULE, start_link, []}, #{idle_timeout => 1_000, keep => fun kept/0}).

kept() -> [integer_to_binary(Number) || Number <- lists:seq(1, 12)].

start_link(Key, Token) -> gen_server:start_link(?MODULE, {Key, Token}, []).

init({Key, Token}) ->
    process_flag(trap_exit, true),
    put(instance, #{key => Key, token => Token}),
    record(started, #{}),
    self() ! alive,
    account:init({Key, Token}).

handle_call({deposit, Id}, From, Account) ->
    record(handled, #{id => Id}),
    misbehave(maps:get(key, get(instance)), account:handle_call({deposit, 1}, From, Account));
handle_call(audit, _From, Account) ->
    timer:sleep(?AUDIT_MS),
    {reply, ok, Account}.

misbehave(<<"2">>, Result) ->
    rand:uniform(20) =:= 1 andalso timer:sleep(?SLOW_MS),
    Result;
misbehave(<<"3">>, {reply, Balance, Account}) ->
    {stop, normal, Balance, Account};
misbehave(<<"4">> = Key, Result) ->
    ok = remora_entity:stop(accounts, Key),
    Result;
misbehave(_Key, Result) ->
    Result.

handle_cast(Request, Account) -> account:handle_cast(Request, Account).

handle_info(alive, Account) ->
    record(alive, #{}),
    erlang:send_after(?ALIVE_EVERY_MS, self(), alive),
    {noreply, Account}.

%% The delay exposes a successor that does not wait for the exit.
terminate(_Reason, _Account) ->
    Lease = lease(),
    timer:sleep(20),
    record(stopped, #{lease => Lease}).

%% An entity gets the same signal in a planned move, so only the time that is left tells them apart.
lease() ->
    {ok, Kind} = remora_entity_kind:find(<<"accounts">>),
    Shard = remora_entity_kind:shard_of(maps:get(key, get(instance)), Kind),
    case remora_entity_kind:lease(Shard, Kind) - remora_lease_clock:now(millisecond) of
        Left when Left =< ?STOP_AHEAD_MS -> lost;
        _ -> valid
    end.

record(Type, Fields) -> chaos_log:bank(Type, maps:merge(get(instance), Fields)).
