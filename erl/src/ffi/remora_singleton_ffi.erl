%%% @doc remora_singleton as Gleam's module sees it.
%%% @private
-module(remora_singleton_ffi).

-export([stop_time/1]).
-export([start_link/3, start_link/5, start_actor/2, whereis/1, whereis_or_wait/2, holds/1]).

-type error() :: nobody | {unavailable, timeout | not_running}.
-type started() :: {ok, {started, pid(), term()}} | {error, term()}.

%% The latest setting comes first, and counts.
-spec start_link(binary(), [{atom(), term()}], fun((remora_election:token()) -> started())) ->
    {ok, pid()} | {error, binary()}.
start_link(Name, Settings, Start) -> start_child(Name, Settings, fun(#{token := Token}) -> Start(Token) end).

%% Decode returns the reason why a state is not of this release's codec. The actor then starts without it.
-spec start_link(binary(), [{atom(), term()}], fun((remora_election:token(), {some, State} | none) -> started()),
                 HandOver :: fun((term()) -> {ok, term()} | {error, binary()}),
                 Decode :: fun((term()) -> {ok, State} | {error, binary()})) -> {ok, pid()} | {error, binary()}.
start_link(Name, Settings, Start, HandOver, Decode) ->
    Give = fun(_Pid, Data) ->
                   case HandOver(Data) of
                       {ok, Term} -> Term;
                       {error, Why} -> exit(Why)
                   end
           end,
    start_child(Name, [{handover, Give} | Settings],
                fun(#{token := Token, handed_over := Handed}) -> Start(Token, received(Name, Handed, Decode)) end).

received(_Name, none, _Decode) -> none;
received(Name, {ok, Term}, Decode) ->
    case Decode(Term) of
        {ok, State} -> {some, State};
        {error, Why} ->
            remora_log:own(warning, "~ts starts without the state that was handed over: ~ts", [Name, Why]),
            none
    end.

-spec stop_time([{atom(), term()}]) -> pos_integer().
stop_time(Settings) ->
    map_get(shutdown, remora_singleton:child_spec(any, {?MODULE, start_actor, []}, options(Settings))).

options(Settings) -> maps:from_list(lists:reverse(Settings)).

start_child(Name, Settings, Start) ->
    case remora_singleton:start_link(Name, {?MODULE, start_actor, [Start]}, options(Settings)) of
        {ok, Pid} -> {ok, Pid};
        {error, _} -> {error, <<"a name has at least one character">>}
    end.

%% @private
-spec start_actor(fun((remora_singleton:held()) -> started()), remora_singleton:held()) -> {ok, pid(), term()} | {error, term()}.
start_actor(Start, Held) ->
    case Start(Held) of
        {ok, {started, Pid, Data}} -> {ok, Pid, Data};
        {error, Why} -> {error, Why}
    end.

-spec whereis(binary()) -> {ok, pid()} | {error, error()}.
whereis(Name) -> found(remora_singleton:whereis(Name)).

-spec whereis_or_wait(binary(), integer()) -> {ok, pid()} | {error, error()}.
whereis_or_wait(Name, Within) -> found(remora_singleton:whereis(Name, remora_time:limited(Within))).

%% The child of this VM holds the name, and not the actor that it runs.
-spec holds(binary()) -> {ok, remora_election:token()} | {error, term()}.
holds(Name) ->
    case remora_state:read_service(election, fun() -> remora_services:holders(Name) end) of
        [Pid | _] -> remora_election_ffi:held(remora_election:holds(Name, Pid));
        [] -> {error, not_held};
        {error, _} = Error -> remora_election_ffi:held(Error)
    end.

found({ok, Pid}) -> {ok, Pid};
found({error, not_running}) -> {error, {unavailable, not_running}};
found({error, _}) -> {error, nobody}.
