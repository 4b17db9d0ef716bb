%%% @doc Awaits the replies to several requests without reading the caller's older messages.
%%%
%%% The VM skips the messages that are older than a reference only if the module that made the
%%% reference also has the `receive', and each clause matches it. So all requests share one tag from
%%% this module, and take/3 is the only `receive' for their replies.
%%% @private
-module(remora_replies).

-export([with_tag/1, spawn_monitor/4, monitor/2, from/2, await/3, take/3, abandon/2]).
-export_type([tag/0, outcome/0]).

-compile({no_auto_import, [spawn_monitor/4, monitor/2]}).

-opaque tag() :: reference().
-type outcome() :: {reply, term()} | {down, Reason :: term()}.

-dialyzer({no_improper_lists, [from/2, take/3]}).

%% @doc Fun must take or abandon each of its requests.
-spec with_tag(fun((tag()) -> Result)) -> Result.
with_tag(Fun) ->
    Tag = make_ref(),
    case attempt(Fun, Tag) of
        {returned, Result} ->
            Result;
        {raised, Class, Reason, Stack} ->
            Token = seq_trace:get_token(), % A `receive' would replace it.
            ok = discard(Tag),
            _ = seq_trace:set_token(Token),
            erlang:raise(Class, Reason, Stack)
    end.

%% The compiler does not follow a reference into a `catch', so the caller handles the exception.
-spec attempt(fun((tag()) -> Result), tag()) ->
    {returned, Result} | {raised, error | exit | throw, Reason :: term(), erlang:stacktrace()}.
attempt(Fun, Tag) ->
    try {returned, Fun(Tag)}
    catch Class:Reason:Stack -> {raised, Class, Reason, Stack}
    end.

%% Because this passes the new reference to take/3, the compiler optimises take/3 for every caller.
-spec discard(tag()) -> ok.
discard(Tag) ->
    case take(Tag, any, 0) of
        timeout -> ok;
        _ -> discard(Tag)
    end.

-spec spawn_monitor(tag(), module(), atom(), [term()]) -> {pid(), Monitor :: reference()}.
spawn_monitor(Tag, Module, Function, Args) ->
    {_, _} = spawn_opt(Module, Function, Args, [{monitor, [{tag, Tag}]}]).

%% @doc The monitor is also an alias for one reply, which ends it.
-spec monitor(tag(), pid()) -> Monitor :: reference().
monitor(Tag, Pid) -> erlang:monitor(process, Pid, [{tag, Tag}, {alias, reply_demonitor}]).

%% @doc The address in a call to a `gen_server' that replies to this result of monitor/2.
-spec from(tag(), Monitor :: reference()) -> {pid(), ReplyTag :: term()}.
from(Tag, Monitor) -> {self(), [[alias | Monitor] | Tag]}.

-spec await(tag(), Monitor :: reference(), timeout()) -> outcome() | timeout.
await(Tag, Monitor, Timeout) ->
    case take(Tag, #{Monitor => []}, Timeout) of
        {Monitor, Outcome} -> Outcome;
        timeout -> timeout
    end.

%% @doc Ends a request, and returns its outcome if that has just arrived.
-spec abandon(tag(), Monitor :: reference()) -> outcome() | timeout.
abandon(Tag, Monitor) ->
    case demonitor(Monitor, [info]) of
        true -> timeout;
        false -> await(Tag, Monitor, 0)
    end.

%% @doc Returns the first reply or exit for one of these monitors.
-spec take(tag(), Monitors :: #{reference() => term()} | any, timeout()) ->
    {Monitor :: reference(), outcome()} | timeout.
take(Tag, Monitors, Timeout) ->
    receive
        {[[alias | Monitor] | Tag], Reply} when Monitors =:= any; is_map_key(Monitor, Monitors) ->
            {Monitor, {reply, Reply}};
        {Tag, Monitor, process, _, Reason} when Monitors =:= any; is_map_key(Monitor, Monitors) ->
            {Monitor, {down, Reason}}
    after Timeout ->
        timeout
    end.
