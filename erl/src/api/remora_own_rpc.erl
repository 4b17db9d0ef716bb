%%% @doc An RPC to the caller's own VM, which does not pass the companion.
%%%
%%% A drain waits only for the calls that the companion has. So once a call has run for a moment, a
%%% reporter makes a second one through the companion, which returns when the first has ended.
%%% @private
-module(remora_own_rpc).

-export([call/2, await_reports/0]).
%% These are spawned.
-export([report/1, await_exit/2]).

-define(UNREPORTED_MS, 1).

-spec call(remora_proxy:call(), timeout()) -> remora_erpc:answer().
call(Call, Timeout) ->
    remora_replies:with_tag(fun(Tag) -> call(Tag, Call, Timeout) end).

-spec call(remora_replies:tag(), remora_proxy:call(), timeout()) -> remora_erpc:answer().
call(Tag, Call, Timeout) ->
    Request = remora_erpc:request(Tag, node(), Call),
    case remora_erpc:poll(Tag, Request, ?UNREPORTED_MS) of
        pending ->
            Reporter = spawn(?MODULE, report, [self()]),
            Answer = remora_erpc:await(Tag, Request, remora_time:deadline(Timeout)),
            true = exit(Reporter, kill),
            Answer;
        Answer ->
            Answer
    end.

%% @doc Gives the calls that have just begun the time to be reported. A drain that comes from
%% outside this VM needs longer than that to arrive.
-spec await_reports() -> ok.
await_reports() -> timer:sleep(10 * ?UNREPORTED_MS).

%% A hidden companion's drain waits for no call.
-spec report(Caller :: pid()) -> term().
report(Caller) ->
    Door = remora_door:within(infinity),
    (remora_mode:current()):route(infinity) =:= companion
        andalso remora_shim:rpc(Door, node(), ?MODULE, await_exit, [Caller, self()], infinity, #{}).

-spec await_exit(Caller :: pid(), Reporter :: pid()) -> ok.
await_exit(Caller, Reporter) ->
    _ = [monitor(process, Pid) || Pid <- [Caller, Reporter]],
    receive {'DOWN', _, process, _, _} -> ok end.
