%%% @doc Stops the singletons and entities that no application would stop, and drains when this VM is told to stop by SIGTERM, if `drain_timeout' says for how long at most: other nodes see that it
%%% is about to go, and do not take it for dead.
%%%
%%% A handler of erl_signal_server. It comes before OTP's own, which stops the VM: all processes still run, wherever they were
%%% started. What `gleam run' starts belongs to no application, and would be killed without a word.
%%%
%%% With `ordered_shutdown' it first stops the children that follow remora in its supervisor, as an
%%% application would. The supervisor itself stays, because its exit would end Gleam's `main'.
%%% @private
-module(remora_farewell).
-behaviour(gen_event).

-export([install/2]).
-export([init/1, handle_event/2, handle_call/2]).

%% A `DrainMs' of 0 means no drain. `Parent' has started remora, and is `none' without the option.
-type state() :: {DrainMs :: non_neg_integer(), Parent :: pid() | none}.

-spec install(non_neg_integer(), pid() | none) -> ok.
install(Ms, Parent) ->
    _ = gen_event:delete_handler(erl_signal_server, ?MODULE, replaced),
    gen_event:add_handler(erl_signal_server, ?MODULE, {Ms, Parent}).

-spec init(state()) -> {ok, state()}.
init(State) -> {ok, State}.

-spec handle_event(term(), state()) -> {ok, state()}.
handle_event(sigterm, {Ms, Parent} = State) ->
    ok = remora_main_watch:stop(),
    drain(Ms),
    _ = is_unowned_supervisor(Parent) andalso stop_later_children(Parent),
    ask_all(sigterm, stop),
    ask_all(sigterm_last, finish), % What has stopped may have sent messages, which are delivered now.
    _ = is_unowned_supervisor(whereis(remora_sup)) andalso remora_postgres_lease:release(),
    {ok, State};
handle_event(_Other, State) -> {ok, State}.

-spec is_unowned_supervisor(pid() | none | undefined) -> boolean().
is_unowned_supervisor(None) when is_atom(None) -> false;
is_unowned_supervisor(Pid) ->
    remora_main_watch:is_supervisor(Pid) andalso application:get_application(Pid) =:= undefined.

%% A supervisor lists its children in reverse order of their start. It exits meanwhile if `main'
%% does, and then stops the remaining ones itself.
-spec stop_later_children(pid()) -> ok.
stop_later_children(Supervisor) ->
    remora_state:set_vm_stopping(),
    Remora = whereis(remora_sup),
    try
        Later = lists:takewhile(fun({_, Pid, _, _}) -> Pid =/= Remora end,
                                supervisor:which_children(Supervisor)),
        lists:foreach(fun({Id, _, _, _}) -> supervisor:terminate_child(Supervisor, Id) end, Later)
    catch exit:_ -> ok
    end.

drain(0) -> ok;
drain(Ms) ->
    case remora_door:call(remora_door:drain(Ms), Ms + 1_000) of
        {ok, {error, {left, Left}}} ->
            remora_log:own(notice, "this VM is stopping; still pending after a drain of ~b ms: ~0tp", [Ms, Left]);
        _ -> ok
    end.

%% An application stops its own in the order of its supervisors. The others stop together, each within its own time.
ask_all(Topic, Step) ->
    Stopping = [begin
                    Reply = monitor(process, Pid, [{alias, reply_demonitor}]),
                    Pid ! {?MODULE, Ref, {Step, Reply}},
                    Reply
                end || {Ref, Pid} <- remora_subscriptions:subscribers(Topic), application:get_application(Pid) =:= undefined],
    lists:foreach(fun(Reply) -> receive {Reply, stopped} -> ok; {'DOWN', Reply, _, _, _} -> ok end end, Stopping).

-spec handle_call(term(), state()) -> {ok, {error, unknown_request}, state()}.
handle_call(_Other, State) -> {ok, {error, unknown_request}, State}.
