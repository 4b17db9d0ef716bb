%%% @doc Which releases of a sidecar and of remora_durable this package works with.
%%% @private
-module(remora_release).

-export([is_supported/1, check_durable/0]).

%% As in cnode/hosts/peer_versions.cpp.
-define(OLDEST, [0, 8]).

%% @doc Whether the version is that of the last release, or a later one.
-spec is_supported(Version :: unicode:chardata()) -> boolean().
is_supported(Version) ->
    case io_lib:fread("~d.~d", unicode:characters_to_list(Version)) of
        {ok, Series, _Rest} -> Series >= ?OLDEST;
        _ -> false
    end.

%% @doc An older remora_durable accepts any remora as its dependency, but calls functions that this
%% one lacks.
-spec check_durable() -> ok | {error, {durable_too_old, Version :: string()}}.
check_durable() ->
    _ = application:load(remora_durable),
    case application:get_key(remora_durable, vsn) of
        {ok, Version} -> check_durable(Version);
        undefined -> ok
    end.

-spec check_durable(Version :: string()) -> ok | {error, {durable_too_old, string()}}.
check_durable(Version) ->
    case is_supported(Version) of
        true -> ok;
        false -> {error, {durable_too_old, Version}}
    end.
