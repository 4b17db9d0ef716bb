%%% @doc Tells subscribers of a global name's change once a lookup shows it.
%%%
%%% Lookups read this VM's `global', and a write can reach a visible companion first. Its event then
%%% waits, and so do the later ones. If this VM is ahead instead, another event for that name follows.
%%% These functions run in remora_store.
%%% @private
-module(remora_name_news).

-export([new/0, tell/2, poll/1]).

-export_type([held/0]).

-define(POLL_MS, 1).
-define(HOLD_MS, 1_000). % A lost connection may have kept the write from this VM.

-type event() :: {registered, Name :: term(), pid()} | {unregistered, Name :: term()}.

-record(held, {events = queue:new() :: queue:queue({event(), remora_time:deadline()}),
               counts = #{} :: #{Name :: term() => pos_integer()},
               is_polling = false :: boolean()}).
-opaque held() :: #held{}.

-spec new() -> held().
new() -> #held{}.

%% @doc It skips other news. The caller may get `poll_name_news', and must then call poll/1.
-spec tell(News :: [term()], held()) -> held().
tell(News, Held) -> release(lists:foldl(fun add/2, Held, News)).

-spec poll(held()) -> held().
poll(Held) -> release(Held#held{is_polling = false}).

-spec add(term(), held()) -> held().
add(Event, #held{events = Events, counts = Counts} = Held)
  when element(1, Event) =:= registered; element(1, Event) =:= unregistered ->
    Name = element(2, Event),
    case lists:any(fun remora_subscriptions:is_any/1, topics(Name)) of
        true -> Held#held{events = queue:in({Event, remora_time:deadline(?HOLD_MS)}, Events),
                          counts = Counts#{Name => maps:get(Name, Counts, 0) + 1}};
        false -> Held
    end;
add(_Other, Held) ->
    Held.

-spec release(held()) -> held().
release(#held{counts = Counts} = Held) when map_size(Counts) =:= 0 ->
    Held;
release(#held{events = Events, counts = Counts} = Held) ->
    {{value, {Event, Deadline}}, Later} = queue:out(Events),
    Name = element(2, Event),
    {Count, Others} = maps:take(Name, Counts),
    case Count > 1 orelse is_readable(Event) orelse remora_time:left(Deadline) =:= 0 of
        true ->
            ok = remora_subscriptions:tell(topics(Name), remora_registry, Event),
            Left = case Count of 1 -> Others; _ -> Others#{Name => Count - 1} end,
            release(Held#held{events = Later, counts = Left});
        false ->
            _ = Held#held.is_polling orelse erlang:send_after(?POLL_MS, self(), poll_name_news),
            Held#held{is_polling = true}
    end.

-spec is_readable(event()) -> boolean().
is_readable(Event) ->
    case {remora_state:mode() =:= visible andalso remora_state:shares_global(), Event} of
        {true, {registered, Name, Pid}} -> global:whereis_name(Name) =:= Pid;
        {true, {unregistered, Name}} -> global:whereis_name(Name) =:= undefined;
        {false, _} -> true
    end.

-spec topics(term()) -> [remora_subscriptions:topic()].
topics(Name) -> [names, {name, Name}].
