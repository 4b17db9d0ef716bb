%%% @doc A primary filter of `logger' that acts only on the events of entities. It adds their kind and
%%% key, because a process does not inherit metadata, and drops OTP's reports of repeated crashes,
%%% which {@link remora_entity_log} counts.
%%% @private
-module(remora_entity_logger).

-export([install/0, filter/2]).

-include("remora_entity.hrl").

-spec install() -> ok.
install() ->
    case logger:add_primary_filter(remora_entity, {fun ?MODULE:filter/2, []}) of
        ok -> ok;
        {error, {already_exist, _}} -> ok
    end.

-spec filter(logger:log_event(), []) -> logger:filter_return().
filter(#{meta := Given} = Event, []) ->
    case remora_entity_process:identity() of
        {Role, #kind{id = Name} = Kind, Key} ->
            Metadata = maps:merge(remora_entity_log:metadata(Name, Key), Given),
            sift(Event#{meta := Metadata}, Role, Kind, Key);
        none ->
            ignore
    end.

sift(#{msg := {report, #{label := {_, What} = Label}}, meta := #{domain := [otp | _]}} = Event,
     entity, Kind, Key) when What =:= crash; What =:= terminate ->
    case admit_report({crash_reports, Label}, Key, Kind) of
        true -> Event;
        false -> stop
    end;
sift(Event, _Role, _Kind, _Key) ->
    Event.

%% Two entities may overwrite each other's key, which only lets another report pass.
admit_report(Row, Key, Kind) ->
    Now = erlang:monotonic_time(millisecond),
    Recent = [One || {_, At} = One <- remora_entity_kind:get(Row, Kind, []), Now - At < ?LOG_PERIOD_MS],
    try length(Recent) < ?LOGGED_KEYS_MAX andalso not lists:keymember(Key, 1, Recent)
            andalso remora_entity_kind:put(Row, [{Key, Now} | Recent], Kind) =:= ok
    catch error:badarg -> true % The kind has stopped.
    end.
