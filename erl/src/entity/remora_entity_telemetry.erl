%%% @doc The `telemetry' events of entities, which cnode/doc/metrics.md lists. A span runs in the
%%% process that does the work. The other events pass through this server, because a slow handler
%%% must not hold up a shard or the renewal of a lease.
%%% @private
-module(remora_entity_telemetry).
-behaviour(gen_server).

-export([start_link/1, span/4, emit/4, flush/1]).
-export([init/1, handle_call/3, handle_cast/2]).

-include("remora_entity.hrl").

-spec start_link(#kind{}) -> gen_server:start_ret().
start_link(Kind) -> gen_server:start_link(?MODULE, Kind, [{hibernate_after, ?HIBERNATE_MS}]).

-spec span(call | init, remora_entity_kind:id(), Key :: term(), fun(() -> Result)) -> Result.
span(_What, {singleton, _}, _Key, Run) -> Run();
span(What, Name, Key, Run) ->
    remora_telemetry:span([remora, entity, What], #{name => Name, key => Key}, Run,
                          fun(Result) -> ending(What, Result) end).

%% A forwarded call ends with a bare `ok' if nobody here knows whether its caller got a reply.
ending(call, ok) -> #{result => ok, outcome => unknown};
ending(_What, Result) when Result =:= ok; element(1, Result) =:= ok -> #{result => ok, outcome => ok};
ending(call, {error, Error}) -> #{result => {error, Error}, outcome => error_tag(Error)};
ending(init, ignore) -> #{result => {error, ignore}, outcome => ignore};
ending(init, {error, Reason}) -> #{result => {error, Reason}, outcome => start_failed};
ending(init, Other) -> ending(init, {error, Other}).

error_tag({_Delivery, Cause}) -> remora_telemetry:tag(Cause);
error_tag(Cause) -> Cause.

-spec emit([atom()], Count :: pos_integer(), Metadata :: map(), #kind{}) -> ok.
emit(Event, Count, Metadata, #kind{id = Name} = Kind) ->
    case is_binary(Name) andalso remora_telemetry:is_loaded() of
        true ->
            Measurements = #{count => Count, system_time => erlang:system_time()},
            remora_entity_kind:post(telemetry, {Event, Measurements, Metadata#{name => Name}}, Kind);
        false ->
            ok
    end.

%% @doc Gives the handlers a second for the events so far.
-spec flush(#kind{}) -> ok.
flush(Kind) ->
    try gen_server:call(remora_entity_kind:get(telemetry, Kind, ?MODULE), flush, 1_000)
    catch exit:{_, {gen_server, call, _}} -> ok
    end.

-spec init(#kind{}) -> {ok, none}.
init(Kind) ->
    remora_entity_kind:put(telemetry, self(), Kind),
    {ok, none}.

-spec handle_call(flush, gen_server:from(), none) -> {reply, ok, none}.
handle_call(flush, _From, none) -> {reply, ok, none}.

-spec handle_cast({[atom()], map(), map()}, none) -> {noreply, none}.
handle_cast({Event, Measurements, Metadata}, none) ->
    remora_telemetry:tell([remora | Event], Measurements, complete(Event, Metadata)),
    {noreply, none}.

complete([entity, exit], #{reason := Reason} = Metadata) ->
    Metadata#{outcome => exit_tag(Reason)};
complete([entity, dropped], #{reason := Cause} = Metadata) ->
    Metadata#{outcome => error_tag(Cause)};
complete(_Event, Metadata) ->
    Metadata.

exit_tag({shutdown, _}) -> shutdown;
exit_tag(Reason) when Reason =:= normal; Reason =:= shutdown; Reason =:= killed -> Reason;
exit_tag(_Reason) -> crashed.
