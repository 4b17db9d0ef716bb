%%% @doc Events for the library `telemetry', where the application has it. The package does not depend on it: while it is not
%%% loaded, nothing is done.
%%%
%%% <ul>
%%% <li>`[remora, call, stop]': a function was called on another node. Measurement: `duration', in native units. Metadata:
%%%     `node', `module', `function', `arity', `result': `ok' or `{error, Reason}', and
%%%     `outcome': `ok' or the tag of Reason.</li>
%%% <li>`[remora, companion, up]', `[remora, companion, down]': measurement `system_time'; of `down' with its `reason'.</li>
%%% </ul>
%%% remora_entity_telemetry has those of entities.
%%% @private
-module(remora_telemetry).

-export([call/4, companion/2, span/4, tag/1, is_loaded/0, tell/3]).

-spec call(Began :: integer(), node(), mfa(), {ok, term()} | {error, term()}) -> ok.
call(Began, Node, {Module, Function, Arity}, Result) ->
    case is_loaded() of
        true ->
            Call = #{node => Node, module => Module, function => Function, arity => Arity},
            tell([remora, call, stop], #{duration => erlang:monotonic_time() - Began},
                 maps:merge(Call, ending(Result)));
        false -> ok
    end.

%% What a function returns is nobody else's.
ending({ok, _}) -> #{result => ok, outcome => ok};
ending({error, Reason} = Error) -> #{result => Error, outcome => tag(Reason)}.

%% @doc The atom that a reason is or begins with, which a metric can use as a label.
-spec tag(Reason :: term()) -> atom().
tag(Reason) when is_atom(Reason) -> Reason;
tag(Reason) when is_atom(element(1, Reason)) -> element(1, Reason);
tag(_Reason) -> error.

%% @doc It emits what telemetry:span/3 does. `Ending' makes more metadata for `stop' of the result.
-spec span([atom()], Metadata :: map(), fun(() -> Result), Ending :: fun((Result) -> map())) -> Result.
span(Prefix, Metadata, Run, Ending) ->
    case is_loaded() of
        true -> measure(Prefix, Metadata#{telemetry_span_context => make_ref()}, Run, Ending);
        false -> Run()
    end.

measure(Prefix, Metadata, Run, Ending) ->
    Began = erlang:monotonic_time(),
    tell(Prefix ++ [start], #{monotonic_time => Began, system_time => erlang:system_time()}, Metadata),
    End = fun(Event, More) ->
                  Now = erlang:monotonic_time(),
                  tell(Prefix ++ [Event], #{monotonic_time => Now, duration => Now - Began},
                       maps:merge(Metadata, More))
          end,
    try Run() of
        Result ->
            End(stop, Ending(Result)),
            Result
    catch Class:Reason:Stack ->
        {_, Bare, Frames} = remora_failure:without_values({Class, Reason, Stack}),
        End(exception, #{kind => Class, reason => Bare, stacktrace => Frames, outcome => exception}),
        erlang:raise(Class, Reason, Stack)
    end.

-spec companion(up | down, map()) -> ok.
companion(What, Metadata) ->
    case is_loaded() of
        true -> tell([remora, companion, What], #{system_time => erlang:system_time()}, Metadata);
        false -> ok
    end.

-spec is_loaded() -> boolean().
is_loaded() -> erlang:function_exported(library(), execute, 3).

%% Called by a variable: to tools that look for each function that is called, it is not missing.
library() -> telemetry.

%% A handler that fails is detached by telemetry itself.
-spec tell([atom()], Measurements :: map(), Metadata :: map()) -> ok.
tell(Event, Measurements, Metadata) ->
    Library = library(),
    _ = Library:execute(Event, Measurements, Metadata),
    ok.
