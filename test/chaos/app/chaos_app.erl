%% The application under test on one host: remora, a singleton and entities under one supervisor, as the documentation shows them.
%% The application only records what it sees. The checkers run outside the cluster, where no fault reaches them.
-module(chaos_app).
-behaviour(application).
-behaviour(supervisor).

-export([main/0, setting/1, has_first_supervisor/0]).
-export([start/2, stop/1, init/1]).

%% The control connection comes last, because the harness takes it as the sign that the VM has booted.
main() ->
    ok = application:load({application, chaos, [{mod, {?MODULE, []}}, {vsn, "1"}, {applications, [kernel, stdlib]}]}),
    chaos_workload:init(),
    case application:start(chaos, permanent) of
        ok ->
            persistent_term:put(first_supervisor, whereis(remora_sup)),
            chaos_subscriber:start(),
            chaos_grants:watch(),
            chaos_tables:start_scopes(),
            chaos_workload:start(setting(workers)),
            chaos_control:start(setting(control_socket));
        {error, Reason} ->
            chaos_log:history(boot_failed, #{reason => chaos_log:text(Reason)}),
            halt(3)
    end.

%% The harness passes each setting as `-chaos Key Value'.
setting(Key) ->
    {ok, Value} = application:get_env(chaos, Key),
    Value.

has_first_supervisor() -> whereis(remora_sup) =:= persistent_term:get(first_supervisor).

start(_Type, _Arguments) -> supervisor:start_link({local, ?MODULE}, ?MODULE, []).

stop(_State) -> ok.

init([]) ->
    Children = [remora:child_spec(options()), chaos_singleton:child_spec()]
        ++ bank(setting(accounts)) ++ callers(setting(is_deployed)),
    {ok, {#{strategy => rest_for_one}, Children}}.

callers(true) -> chaos_caller:child_specs();
callers(false) -> [].

bank(0) ->
    [];
bank(Accounts) ->
    [#{id => database, start => {database, start_link, []}},
     chaos_account:child_spec(),
     #{id => teller, start => {chaos_teller, start_link, [Accounts]}, shutdown => infinity}].

%% Failure detection, elections and leases keep their default timing, because that is what users run.
options() ->
    #{discovery => #{sources => [setting(source)]},
      visibility => setting(visibility),
      membership => membership(setting(workers), setting(seed)),
      election => election(setting(election)),
      drain_timeout => 5_000}.

%% Random faults cover both the default and the expulsion of members.
membership(Workers, Seed) when Workers > 0, Seed rem 2 =:= 1 -> #{expel => blocking};
membership(_Workers, _Seed) -> #{}.

election(postgres) -> #{postgres_lease => {app, os:getenv("DATABASE_URL")}};
election(Options) -> Options.
