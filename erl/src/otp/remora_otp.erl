%%% @doc The one check of the release for everything that changes OTP's private state.
%%%
%%% A message or a row of the wrong shape would crash `global', and with it the VM. So on a release
%%% that is newer than those compared with the sources, the modules of this directory only read, and
%%% write through OTP's public functions. cnode/doc/architecture.md lists what to compare.
%%% @private
-module(remora_otp).

-export([is_known/0]).
%% Tests name a later release with this one.
-export([check/1]).

-define(LAST_KNOWN_RELEASE, 29).

%% @doc The first call in a VM, which the start of remora makes, warns of an unknown release.
-spec is_known() -> boolean().
is_known() ->
    case persistent_term:get(?MODULE, unchecked) of
        unchecked -> check(list_to_integer(erlang:system_info(otp_release)));
        IsKnown -> IsKnown
    end.

-spec check(Release :: pos_integer()) -> boolean().
check(Release) ->
    IsKnown = Release =< ?LAST_KNOWN_RELEASE,
    ok = persistent_term:put(?MODULE, IsKnown),
    Text = "OTP ~b is too new for this version of remora to repair faults of global and pg; upgrade remora",
    IsKnown orelse remora_log:own(warning, Text, [Release]),
    IsKnown.
