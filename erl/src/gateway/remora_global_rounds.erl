%%% @doc Registers and unregisters the names of a hidden companion in `global', many in one lock round.
%%%
%%% OTP locks the greatest node, then all nodes, changes one name on all, and unlocks. This process makes the same calls
%%% (cnode/doc/protocol.md, section 7), but everything that waits when it has the locks goes through that round. If a node does not
%%% answer in time, the round is undone on all nodes; the silent one reads the calls in their order when it wakes up.
%%% @private
-module(remora_global_rounds).

-export([start_link/0, submit/3]).
-export([init/1]).

-type item() :: {Id :: term(), remora_global_plan:request()}.
-type result() :: {Id :: term(), Name :: term(), remora_global_plan:outcome()}.
-export_type([result/0]).

-define(ANSWER_MS, 4_000). % It is less than the 5 s of callers, who are to learn which node did not answer.
-define(ROUND_MAX, 1_024).

%% @doc The caller gets `{remora_global_rounds, [result()]}'. The companion limits how many requests wait.
-spec start_link() -> pid().
start_link() -> proc_lib:spawn_link(?MODULE, init, [self()]).

-spec submit(pid(), Id :: term(), remora_global_plan:request()) -> ok.
submit(Rounds, Id, Request) -> Rounds ! {request, {Id, Request}}, ok.

-spec init(pid()) -> no_return().
init(Gateway) ->
    ok = net_kernel:monitor_nodes(true),
    loop(Gateway, queue:new(), 0).

-spec loop(pid(), queue:queue(item()), non_neg_integer()) -> no_return().
loop(Gateway, Before, Refusals) ->
    Waiting = gather(case queue:is_empty(Before) of true -> await_request(); false -> Before end),
    _ = has_lost_a_node(),
    Members = known(),
    Boss = lists:max([node() | Members]),
    Others = [node() | Members] -- [Boss],
    case lock(Boss, Others, Members) of
        ok ->
            All = gather(Waiting),
            {Batch, Later} = queue:split(min(?ROUND_MAX, queue:len(All)), All),
            Gateway ! {?MODULE, commit(queue:to_list(Batch), [Boss | Others])},
            unlock(Others),
            _ = call([Boss], [{del_lock, lock_id()}]), % Others get their chance before the next round.
            loop(Gateway, Later, 0);
        refused ->
            timer:sleep(rand:uniform(125 bsl min(Refusals, 2))),
            loop(Gateway, Waiting, Refusals + 1);
        {timeout, _} = Timeout ->
            Gateway ! {?MODULE, [{Id, element(2, Request), Timeout} || {Id, Request} <- queue:to_list(Waiting)]},
            loop(Gateway, queue:new(), 0)
    end.

await_request() ->
    receive
        {request, Item} -> queue:from_list([Item]);
        _NodeEventOrLateAnswer -> await_request()
    end.

gather(Queue) ->
    receive {request, Item} -> gather(queue:in(Item, Queue))
    after 0 -> Queue
    end.

%% It also discards what an earlier round has left in the mailbox.
has_lost_a_node() ->
    receive
        {nodedown, _} -> _ = has_lost_a_node(), true;
        {Tag, _} when Tag =/= request -> has_lost_a_node()
    after 0 -> false
    end.

known() -> lists:sort(gen_server:call(global_name_server, get_known, infinity)).

lock_id() -> {global, self()}.

%% The members must be the same throughout. One that has joined would miss the names. One that was lost has taken its names out of
%% this VM's table, and if it has reconnected, it would have them overwritten without a conflict.
lock(Boss, Others, Members) ->
    case set_lock([Boss]) of
        ok ->
            case {set_lock(Others), known() =:= Members andalso not has_lost_a_node()} of
                {ok, true} -> ok;
                {ok, false} -> unlock(Others ++ [Boss]), refused;
                {Failure, _} -> unlock(Others ++ [Boss]), Failure
            end;
        Failure -> unlock([Boss]), Failure
    end.

set_lock(Nodes) ->
    case call(Nodes, [{set_lock, lock_id()}]) of
        {ok, Answers} ->
            case Answers =:= [true || _ <- Nodes] of
                true -> ok;
                false -> refused
            end;
        Timeout -> Timeout
    end.

unlock(Nodes) -> tell(Nodes, [{del_lock, lock_id()}]).

commit(Batch, Nodes) ->
    {Outcomes, Calls, Undo} = remora_global_plan:plan([Request || {_, Request} <- Batch], fun read/1),
    Results = [{Id, element(2, Request), Outcome} || {{Id, Request}, Outcome} <- lists:zip(Batch, Outcomes)],
    case call(Nodes, Calls) of
        {ok, _} -> Results;
        Timeout ->
            tell(Nodes -- [node()], Undo),
            _ = call([node()], Undo),
            [{Id, Name, case Outcome of yes -> Timeout; _ -> Outcome end} || {Id, Name, Outcome} <- Results]
    end.

%% As global:whereis_name/1, it overlooks a process of this VM whose end the name server has yet to handle.
read({name, Name}) ->
    case {global:whereis_name(Name), ets:lookup(global_names, Name)} of
        {Pid, [Row]} when element(2, Row) =:= Pid -> {Pid, element(3, Row)};
        _ -> none
    end;
read({names_of, Pid}) -> [Name || {_, Name} <- ets:lookup(global_pid_names, Pid)].

%% ---- Calls to name servers --------------------------------------------------------------------------------------------

%% A name server answers in order, so its answer to the last request says that it has done them all. The answers include
%% `lost' for each node that has gone meanwhile.
call(_Nodes, []) -> {ok, []};
call(Nodes, Requests) ->
    {Earlier, [Last]} = lists:split(length(Requests) - 1, Requests),
    tell(Nodes, Earlier),
    Ref = make_ref(),
    Asked = [Node || Node <- Nodes, send(Node, {Ref, Node}, Last) =:= ok],
    await(Ref, maps:from_keys(Asked, []), remora_time:deadline(?ANSWER_MS), []).

await(_Ref, Silent, _Deadline, Answers) when map_size(Silent) =:= 0 -> {ok, Answers};
await(Ref, Silent, Deadline, Answers) ->
    receive
        {{Ref, Node}, Answer} -> await(Ref, maps:remove(Node, Silent), Deadline, [Answer | Answers]);
        {nodedown, Node} -> await(Ref, maps:remove(Node, Silent), Deadline, [lost | Answers])
    after remora_time:left(Deadline) -> {timeout, lists:min(maps:keys(Silent))}
    end.

%% The answers go to an alias that is no longer active, so they never reach the mailbox.
-dialyzer({no_improper_lists, tell/2}).
tell(_Nodes, []) -> ok;
tell(Nodes, Requests) ->
    Nobody = alias(),
    true = unalias(Nobody),
    _ = [send(Node, [alias | Nobody], Request) || Node <- Nodes, Request <- Requests],
    ok.

send(Node, Tag, Request) -> erlang:send({global_name_server, Node}, {'$gen_call', {self(), Tag}, Request}, [noconnect]).
