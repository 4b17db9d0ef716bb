%%% @doc Asks this VM's native services how they are, for `remora status', `doctor' and the metrics.
%%% It runs only when they ask. cnode/face/services.hpp judges the answers.
%%% @private
-module(remora_native_health).

-export([report/1]).

-define(RETRY_MS, 100).

%% A `silent' service runs, but has not answered in time. One that has had no blocking job yet, or
%% is of 0.8.0, has no `pool'.
-type report() :: #{name := binary(), node := node(), state := running | restarting | silent,
                    crashes := non_neg_integer(), is_crash_loop := boolean(),
                    last_exit := binary() | none, pool => map()}.

%% @doc All services are asked at once. Companions and commands call this, also those of other
%% releases.
-spec report(Ms :: non_neg_integer()) -> [report()].
report(Ms) ->
    Deadline = remora_time:deadline(Ms),
    Asked = [erpc:send_request(node(), fun() -> ask(Service, Deadline) end)
             || Service <- remora_native_services:list()],
    lists:flatmap(fun erpc:receive_response/1, Asked).

ask(#{state := restarting} = Service, _) -> [Service];
ask(#{node := Node} = Service, Deadline) ->
    try remora_proxy:call(Node, remora, pool, [], remora_time:left(Deadline)) of
        #{} = Pool -> [Service#{pool => Pool}];
        _ -> [Service]
    catch
        error:{erpc, _} -> ask_again(Node, Deadline);
        _:_ -> [Service] % An error is an answer too.
    end.

%% The program may have exited a moment ago, which its child has yet to notice.
ask_again(Node, Deadline) ->
    timer:sleep(min(?RETRY_MS, remora_time:left(Deadline))),
    Listed = [Service || #{node := Of} = Service <- remora_native_services:list(), Of =:= Node],
    case {Listed, remora_time:left(Deadline)} of
        {[], _} -> [];
        {[#{state := running} = Service], 0} -> [Service#{state := silent}];
        {[Service], _} -> ask(Service, Deadline)
    end.
