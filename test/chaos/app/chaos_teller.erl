%% Pays 1 into random accounts and records each outcome. Like a web server, it gives each request a process, and finishes
%% the requests in flight before its VM stops.
-module(chaos_teller).
-behaviour(gen_server).

-export([start_link/1, deposit/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(DEPOSIT_EVERY_MS, 20).
-define(TIMEOUT_MS, 20_000).

start_link(Accounts) -> gen_server:start_link(?MODULE, Accounts, []).

deposit(Key) ->
    Id = {self(), erlang:unique_integer([positive])},
    Began = chaos_log:timestamp(),
    Result = try remora_entity:call(accounts, Key, {deposit, Id}, ?TIMEOUT_MS)
             catch Class:Reason:Stack -> {crashed, chaos_log:text({Class, Reason, Stack})}
             end,
    chaos_log:bank(deposit, #{key => Key, id => Id, began => Began, result => Result}),
    Result.

%% These calls come faster than the account answers them, and must not starve its deposits.
audit() -> remora_entity:call(accounts, <<"5">>, audit, 300).

init(Accounts) ->
    process_flag(trap_exit, true),
    self() ! deposit,
    {ok, {Accounts, _InFlight = 0}}.

handle_call(_Request, _From, State) -> {noreply, State}.

handle_cast(_Request, State) -> {noreply, State}.

%% Low numbers are busy accounts, and high numbers are mostly idle.
handle_info(deposit, {Accounts, InFlight}) ->
    Key = integer_to_binary(rand:uniform(rand:uniform(Accounts))),
    spawn_monitor(chaos_workload, unless_suspended, [fun() -> deposit(Key) end, suspended]),
    spawn(chaos_workload, unless_suspended, [fun audit/0, suspended]),
    erlang:send_after(?DEPOSIT_EVERY_MS, self(), deposit),
    {noreply, {Accounts, InFlight + 1}};
handle_info({'DOWN', _, process, _, _}, {Accounts, InFlight}) ->
    {noreply, {Accounts, InFlight - 1}}.

terminate(_Reason, {_Accounts, InFlight}) -> [receive {'DOWN', _, process, _, _} -> ok end || _ <- lists:seq(1, InFlight)].
