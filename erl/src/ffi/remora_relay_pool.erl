%%% @doc Chooses the relay that a name or a group lists for a subject.
%%%
%%% A relay outlives its names and groups, as a pid does, and is used again for the same subject
%%% and codec. So a handle that was kept still works, and keeps its order with a new one.
%%% remora_relay_claims says which claims can share a relay.
%%% @private
-module(remora_relay_pool).

-export([with_relay/4, find/2, release/2]).

%% A process may make a new subject or codec for each name, and no later name can use its relay.
-define(IDLE_MAX, 32).
%% Nothing tells a relay that another node has removed its name. Each new name therefore checks
%% more old ones than it adds.
-define(REVIEWS, 2).
-define(CANDIDATES, 2). % One of a subject's relays is in groups, and any other is idle.

-type claim() :: remora_relay_claims:claim().
-type write() :: fun((Relay :: pid()) -> {ok, term()} | {error, term()}).

%% @doc Write registers or joins the relay.
-spec with_relay(Owner :: pid(), claim(), remora_relay:forward(), write()) ->
    {ok, term()} | {error, no_owner | term()}.
with_relay(Owner, Claim, {forward, Decode, Send}, Write) ->
    Forward = {forward, remora_broadcast_server:share_decoder(Decode), Send},
    _ = [remora_relay:call(Relay, {review, Name})
         || remora_relay_claims:is_name(Claim),
            {Relay, Name} <- remora_relay_index:oldest({names, Owner}, ?REVIEWS)],
    Free = remora_relay_index:oldest(remora_relay_claims:free_key(Owner, Forward), ?CANDIDATES),
    reuse(find(Owner, Claim) ++ [Relay || {Relay, _} <- Free], Owner, Claim, Forward, Write).

-spec reuse([pid()], pid(), claim(), remora_relay:forward(), write()) ->
    {ok, term()} | {error, term()}.
reuse([Relay | Others], Owner, Claim, Forward, Write) ->
    Request = {claim, Claim, Forward, self()},
    case remora_relay:call(Relay, Request) andalso write(Relay, Claim, Write) of
        %% A registration that had timed out may have given it another global name after all.
        Unfit when Unfit =:= false; Unfit =:= {error, already_named} ->
            reuse(Others, Owner, Claim, Forward, Write);
        Result ->
            Result
    end;
reuse([], Owner, Claim, Forward, Write) ->
    Idle = remora_relay_index:find({idle, Owner}),
    _ = [remora_relay:call(Relay, retire)
         || Relay <- lists:sublist(Idle, max(0, length(Idle) - ?IDLE_MAX))],
    case remora_relay:door(Owner, Claim, Forward) of
        {ok, Relay} -> write(Relay, Claim, Write);
        {error, no_owner} -> {error, no_owner}
    end.

-spec write(pid(), claim(), write()) -> {ok, term()} | {error, term()}.
write(Relay, Claim, Write) ->
    Result = Write(Relay),
    _ = case outcome(Claim, Result) of
            granted -> remora_relay:cast(Relay, {settle, Claim, granted});
            Failure -> remora_relay:call(Relay, {settle, Claim, Failure}) % A retry finds it free.
        end,
    Result.

%% A scope's name can be granted and lost again before its caller has the answer.
-spec outcome(claim(), {ok, term()} | {error, term()}) -> remora_relay_claims:outcome().
outcome(_Claim, {ok, _}) -> granted;
outcome(_Claim, {error, {unavailable, timeout}}) -> unknown;
outcome({scope, _, name, _}, {error, {taken, _}}) -> revoked;
outcome(_Claim, {error, _}) -> refused.

-spec find(Owner :: pid(), claim()) -> [pid()].
find(Owner, Claim) -> [Relay || {Relay, Of} <- remora_relay_index:oldest(Claim, -1), Of =:= Owner].

%% @doc Call it after the name or the membership is gone. Any other process is left alone.
-spec release(pid(), claim()) -> nil.
release(Pid, Claim) ->
    _ = lists:member(Pid, remora_relay_index:find(Claim))
        andalso remora_relay:call(Pid, {release, Claim}),
    nil.
