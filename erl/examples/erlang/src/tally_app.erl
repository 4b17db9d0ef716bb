%% The companion comes first, then what uses it.
-module(tally_app).
-behaviour(application).
-behaviour(supervisor).

-export([start/2, stop/1, init/1]).

start(_Type, _Args) -> supervisor:start_link({local, tally_sup}, ?MODULE, []).

stop(_State) -> ok.

init([]) ->
    Remora = remora:child_spec(#{discovery => #{sources => [local_epmd]}, membership => #{},
                                 allow_standalone => true}),
    Tally = #{id => tally, start => {tally, start_link, []}},
    {ok, {#{strategy => rest_for_one}, [Remora, Tally]}}.
