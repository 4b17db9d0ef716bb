%%% @doc Keeps a process campaigning for named elections, and reports when it gains and loses their leases.
%%%
%%% The owner, a server, says which names it wants and passes every message to handle/2. This module subscribes,
%%% campaigns and resigns. It compares what is wanted with the VM's tables after each event and once a second, and
%%% retries whatever differs. So a missed event, a restart of the election service and a restart of remora are one case.
%%%
%%% `won' and `lost' follow the VM's copy of the election, which can lag. Only remora_election:holds_until/3 says that a
%%% lease is valid at a given moment.
%%% @private
-module(remora_lease).

-export([new/0, want/3, yield/2, release/2, handle/2]).
-export_type([leases/0, event/0]).

-type name() :: binary().
-type event() :: {campaigning, name()}        % The campaign has begun, or has begun again after it was lost.
               | {failed, name(), Why :: term()} % It could not begin, and is retried.
               | {won, name(), remora_election:token()}
               | {lost, name()}
               | {asked_back, name()}         % The node drains.
               | {led, name(), Node :: binary(), remora_election:token()}
               | {unled, name()}.

-define(CHECK_MS, 1_000).
-define(RETRY_MS, 250).

-record(wanted, {
    %% The candidate. With `none' the owner only hears who leads.
    holder = none :: pid() | none,
    subscription = none :: reference() | none,
    %% The token that the owner last heard of in `won'.
    token = none :: remora_election:token() | none
}).
-record(leases, {
    wanted = #{} :: #{name() => #wanted{}},
    by_subscription = #{} :: #{reference() => name()},
    %% Campaigns that have yet to be withdrawn. That comes first, so that a new campaign gets a new token.
    withdrawn = [] :: [{name(), pid()}],
    %% When the next comparison is due. There is none while nothing is wanted or withdrawn.
    timer = none :: {reference(), DueMs :: integer()} | none
}).
-opaque leases() :: #leases{}.

-spec new() -> leases().
new() -> #leases{}.

%% @doc From now on `Holder' campaigns for the name, instead of any earlier holder. It is a process of this VM.
-spec want(name(), pid() | none, leases()) -> {[event()], leases()}.
want(Name, Holder, #leases{wanted = All} = Leases) ->
    case maps:get(Name, All, #wanted{}) of
        #wanted{holder = Holder} = Wanted -> reconcile([Name], store(Name, Wanted, Leases));
        Wanted -> replace(Name, Wanted, Holder, Leases)
    end.

%% @doc Gives the name back, and campaigns again behind the other candidates.
-spec yield(name(), leases()) -> {[event()], leases()}.
yield(Name, #leases{wanted = All} = Leases) ->
    #{Name := #wanted{holder = Holder} = Wanted} = All,
    replace(Name, Wanted, Holder, Leases).

%% @doc Gives the name back. No more events come for it.
-spec release(name(), leases()) -> leases().
release(Name, #leases{wanted = All} = Leases) ->
    case maps:take(Name, All) of
        {Wanted, Others} ->
            {[], Released} = reconcile([], withdraw(Name, Wanted, unsubscribe(Wanted, Leases#leases{wanted = Others}))),
            Released;
        error -> Leases
    end.

%% @doc Returns `other' for a message that is the owner's own.
-spec handle(term(), leases()) -> {[event()], leases()} | other.
handle({remora_election, Ref, Event}, #leases{by_subscription = Names} = Leases) when is_map_key(Ref, Names) ->
    on_event(Event, maps:get(Ref, Names), Leases);
handle({timeout, Timer, ?MODULE}, #leases{timer = {Timer, _}, wanted = All} = Leases) ->
    reconcile(maps:keys(All), Leases#leases{timer = none});
handle(_Other, _Leases) -> other.

on_event({led, _, _, _} = Event, _Name, Leases) -> {[Event], Leases};
on_event({unled, _} = Event, _Name, Leases) -> {[Event], Leases};
on_event({asked_back, _, Pid}, Name, #leases{wanted = All} = Leases) ->
    case All of
        #{Name := #wanted{holder = Pid}} -> {[{asked_back, Name}], Leases};
        #{} -> {[], Leases}
    end;
on_event(_HeldOrUnheld, Name, Leases) -> reconcile([Name], Leases).

replace(Name, Wanted, Holder, Leases) ->
    reconcile([Name], store(Name, Wanted#wanted{holder = Holder, token = none}, withdraw(Name, Wanted, Leases))).

store(Name, Wanted, #leases{wanted = All} = Leases) -> Leases#leases{wanted = All#{Name => Wanted}}.

withdraw(_Name, #wanted{holder = none}, Leases) -> Leases;
withdraw(Name, #wanted{holder = Pid}, #leases{withdrawn = Withdrawn} = Leases) ->
    Leases#leases{withdrawn = [{Name, Pid} | lists:delete({Name, Pid}, Withdrawn)]}.

%% ---- Comparing with the tables --------------------------------------------------------------------------------------

reconcile(Names, Before) ->
    case resign_all(Before) of
        #leases{withdrawn = []} = Leases -> reconcile(Names, [], Leases);
        Leases -> {[], schedule(?RETRY_MS, Leases)}
    end.

%% A failure ends the round, because each further call could wait for the same companion. Only a limit is not shared.
reconcile([], Events, Leases) -> {lists:reverse(Events), schedule(?CHECK_MS, Leases)};
reconcile([Name | Names], Events, Before) ->
    case reconcile_name(Name, Before) of
        {[{failed, _, Why} = Failure], Leases} when Why =/= too_many ->
            {lists:reverse(Events, [Failure]), schedule(?RETRY_MS, Leases)};
        {More, Leases} -> reconcile(Names, lists:reverse(More, Events), Leases)
    end.

reconcile_name(Name, Before) ->
    case subscribe(Name, Before) of
        {ok, #wanted{holder = none}, Leases} -> {[], Leases};
        {ok, Wanted, Leases} ->
            {Events, Token} = compare(Name, Wanted),
            {Events, store(Name, Wanted#wanted{token = Token}, Leases)};
        {error, Why} -> {[{failed, Name, Why}], Before}
    end.

compare(Name, #wanted{holder = Pid, token = Known}) ->
    Read = fun() -> {remora_rows:desired({campaign, Name, Pid}), ets:lookup(remora_services, {held, Name, Pid})} end,
    case remora_state:read_service(election, Read) of
        {{ok, _}, [{_, Known}]} -> {[], Known};
        {{ok, _}, [{_, Token}]} -> {lost(Name, Known) ++ [{won, Name, Token}], Token};
        {{ok, _}, []} -> {lost(Name, Known), none};
        _NoCampaign when Known =/= none -> {lost(Name, Known), none}; % The owner reacts before the next campaign.
        _NoCampaign ->
            case if_up(fun() -> remora_election:campaign(Name, Pid) end) of
                ok -> {[{campaigning, Name}], none};
                {error, Why} -> {[{failed, Name, Why}], none}
            end
    end.

lost(_Name, none) -> [];
lost(Name, _Token) -> [{lost, Name}].

%% The campaign of a process that has exited ends by itself.
resign_all(#leases{withdrawn = []} = Leases) -> Leases;
resign_all(#leases{withdrawn = [{Name, Pid} | Rest]} = Leases) ->
    Stands = is_process_alive(Pid) andalso remora_state:read_service(election, fun() -> true end) =:= true,
    case Stands andalso if_up(fun() -> remora_election:resign(Name, Pid) end) of
        {error, Why} when Why =:= timeout; Why =:= not_running -> Leases;
        _ -> resign_all(Leases#leases{withdrawn = Rest})
    end.

%% A write would wait for a companion that is away, and so would the owner's supervisor.
if_up(Write) ->
    case remora_state:is_up() of
        true -> Write();
        false -> {error, not_running}
    end.

%% It comes before the campaign, so that no event is missed. Subscriptions end when all of remora is stopped.
subscribe(Name, #leases{wanted = All} = Leases) ->
    #{Name := #wanted{subscription = Old} = Wanted} = All,
    case remora_subscriptions:exists({leader, Name}, Old) orelse remora_election:subscribe(Name) of
        true -> {ok, Wanted, Leases};
        {ok, Ref} ->
            Subscribed = Wanted#wanted{subscription = Ref},
            Names = maps:remove(Old, Leases#leases.by_subscription),
            {ok, Subscribed, store(Name, Subscribed, Leases#leases{by_subscription = Names#{Ref => Name}})};
        {error, _} = Error -> Error
    end.

unsubscribe(#wanted{subscription = none}, Leases) -> Leases;
unsubscribe(#wanted{subscription = Ref}, #leases{by_subscription = Names} = Leases) ->
    _ = remora_subscriptions:cancel(Ref),
    Leases#leases{by_subscription = maps:remove(Ref, Names)}.

%% A timer that is replaced still fires, and handle/2 then takes it for the owner's message, who ignores it.
schedule(_Ms, #leases{wanted = All, withdrawn = []} = Leases) when map_size(All) =:= 0 -> Leases#leases{timer = none};
schedule(Ms, #leases{timer = Timer} = Leases) ->
    Due = remora_time:deadline(Ms),
    case Timer of
        {_, Earlier} when Earlier =< Due -> Leases;
        _ -> Leases#leases{timer = {erlang:start_timer(Ms, self(), ?MODULE), Due}}
    end.
