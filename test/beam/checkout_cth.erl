%% checkout_cth: a Common Test hook for `rebar3 ct': the environment that run.sh sets, as far as it is not set.
-module(checkout_cth).
-export([init/2]).

init(_Id, _Opts) ->
    {source, Source} = lists:keyfind(source, 1, module_info(compile)),
    Top = filename:dirname(filename:dirname(filename:dirname(real(Source)))),
    Places = [{"REMORA_BIN", "priv/remora"}, {"REMORA_TESTNODE", "build/release/test/support/testnode"},
              {"REMORA_CALC", "build/release/test/examples/calc"}, {"REMORA_OTP_ROOTS", "build"},
              {"REMORA_IN_OTP", "test/support/in_otp.sh"}, {"REMORA_INTO_OTP", "test/support/into_otp.sh"}],
    [os:putenv(Name, filename:join(Top, Place)) || {Name, Place} <- Places, os:getenv(Name) =:= false],
    os:getenv("REMORA_OTP") =/= false orelse os:putenv("REMORA_OTP", erlang:system_info(otp_release)),
    {ok, []}.

%% rebar3 compiles from a folder of links.
real(Source) ->
    case file:read_link_all(filename:dirname(Source)) of
        {ok, Folder} -> filename:join(filename:absname(Folder, filename:dirname(filename:dirname(Source))), filename:basename(Source));
        {error, _} -> Source
    end.
