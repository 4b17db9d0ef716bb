%%% @doc Writes names with this VM's own `global', many in one lock round. OTP does all the locking.
%%%
%%% `global' waits without a timeout, so the writes run in a process of their own. Its public
%%% functions cannot be cancelled, and act on whoever has the name when they finally get the lock. A
%%% round therefore passes the registrar a function, as they do. That takes the writes in order, and
%%% checks for each the deadline and that the registration is still the one that was meant.
%%% @private
-module(remora_global_writer).

-export([start_link/0, submit/5, write/3, release/2, held/1, is_meant/2]).
-export([init/1]).

-export_type([request/0, answer/0]).

-type request() :: {register | re_register, Name :: term(), pid(), Resolve :: fun()}
                 | {unregister, Name :: term()}.
-type registration() :: remora_global:registration().
-type meant() :: [registration()] | any.
%% A visible companion gives the same answers. `expired' means that the deadline has passed and
%% nothing was changed.
-type answer() :: yes | ok | {no, {taken, pid()} | named} | {error, {timeout, node()}} | expired.

-record(write, {
    id :: term(),
    request :: request(),
    meant :: meant(),
    deadline :: remora_time:deadline()
}).

-define(LOOKUP_MS, 500).
-define(ROUND_MS, 100). % A round begins no step after this time.
-define(ROUND_WRITES, 256).
-define(FIRST_STEP_WRITES, 16). % It shows whether the members are fast enough for more.
-define(STEP_WRITES, 64).

%% @doc The caller gets `{remora_global_writer, Id, answer()}' for each write, and must limit how
%% many wait.
-spec start_link() -> pid().
start_link() -> proc_lib:spawn_link(?MODULE, init, [self()]).

-spec submit(pid(), Id :: term(), request(), meant(), remora_time:deadline()) -> ok.
submit(Writer, Id, Request, Meant, Deadline) ->
    Writer ! #write{id = Id, request = Request, meant = Meant, deadline = Deadline},
    ok.

-spec init(pid()) -> no_return().
init(Owner) ->
    _ = process_flag(trap_exit, true), % `global' finishes a write even if its caller is gone.
    serve([], Owner).

serve([], Owner) ->
    receive
        #write{} = Write -> serve([Write], Owner);
        {'EXIT', _, Reason} -> exit(Reason);
        _Other -> serve([], Owner)
    end;
serve(Writes, Owner) ->
    Waiting = Writes ++ take_writes(?ROUND_WRITES - length(Writes)),
    {Answers, Later, HeldMs} = run_round(Waiting, Owner),
    %% An owner that ends after the reply may have confirmed the writes, which must then stay.
    IsAwaited = is_process_alive(Owner),
    reply(Answers, Owner),
    case {IsAwaited, Answers} of
        {false, _} ->
            undo(Answers),
            exit(normal);
        {true, [{_, {error, {timeout, _}} = Timeout}]} ->
            refuse(Later, Timeout, Owner),
            serve([], Owner);
        {true, _} ->
            pause(Waiting, HeldMs),
            serve(Later, Owner)
    end.

%% Other nodes find the lock free only by chance, and a lone caller leaves it free by itself.
pause([_Lone], _HeldMs) -> ok;
pause(_Writes, HeldMs) -> timer:sleep(HeldMs div 3).

take_writes(0) ->
    [];
take_writes(Count) ->
    receive #write{} = Write -> [Write | take_writes(Count - 1)]
    after 0 -> []
    end.

reply(Answers, Owner) ->
    lists:foreach(fun({#write{id = Id}, Answer}) -> Owner ! {?MODULE, Id, Answer} end, Answers).

%% All writes that wait now have waited for the same node.
refuse(Writes, Timeout, Owner) ->
    {message_queue_len, Count} = process_info(self(), message_queue_len),
    Refusal = fun(proceed) -> Timeout;
                 (Answer) -> Answer
              end,
    reply([{Write, Refusal(check(Write))} || Write <- Writes ++ take_writes(Count)], Owner).

%% The callers have been told that these registrations failed, and no table has them.
undo(Answers) ->
    Granted = [{Name, Pid} || {#write{request = {_, Name, Pid, _}}, yes} <- Answers],
    release(lists:filtermap(fun held/1, Granted), fun(_Left) -> ok end).

%% @doc The registration, if this process has the name now.
-spec held({Name :: term(), pid()}) -> {true, {Name :: term(), registration()}} | false.
held({Name, Pid}) ->
    case remora_global:registration(Name) of
        {Pid, _} = Registration -> {true, {Name, Registration}};
        _ -> false
    end.

%% @doc Removes these registrations, however long that takes. A node that hangs is disconnected
%% after net_ticktime. The caller must ignore the answers that it is sent.
-spec release([{Name :: term(), registration()}], Progress :: fun((Left :: integer()) -> term())) ->
    ok.
release(Held, Progress) ->
    release_rounds([#write{request = {unregister, Name}, meant = [Meant], deadline = infinity}
                    || {Name, Meant} <- Held], Progress).

release_rounds([], _Progress) ->
    ok;
release_rounds(Writes, Progress) ->
    case run_round(Writes, self()) of
        {[{_, {error, {timeout, _}}}], _, _} ->
            release_rounds(Writes, Progress);
        {_, Later, HeldMs} ->
            _ = Progress(length(Later)),
            _ = [pause(Writes, HeldMs) || Later =/= []],
            release_rounds(Later, Progress)
    end.

%% @doc The write runs in the caller.
-spec write(request(), meant(), remora_time:deadline()) -> answer().
write(Request, Meant, Deadline) ->
    Write = #write{request = Request, meant = Meant, deadline = Deadline},
    {[{_, Answer}], [], _} = run_round([Write], self()),
    Answer.

%% Carries out at least one write. The last answers are returned instead of sent, so that a caller
%% finds the lock free when its write is done.
-spec run_round([#write{}, ...], Owner :: pid()) ->
    {[{#write{}, answer()}], Later :: [#write{}], HeldMs :: non_neg_integer()}.
run_round([First | Later] = Writes, Owner) ->
    case check(First) of
        proceed -> lock_and_commit(Writes, Owner);
        Answer -> {[{First, Answer}], Later, 0}
    end.

lock_and_commit([First | Later] = Writes, Owner) ->
    WhileLocked =
        fun(Locked) ->
            Began = erlang:monotonic_time(millisecond),
            try {ok, commit_round(Writes, ?FIRST_STEP_WRITES, Locked, Owner, Began)}
            catch Class:Reason:Stack -> {raised, Class, Reason, Stack} % It would stop the VM here.
            end
        end,
    case remora_global:while_all_locked(WhileLocked) of
        {ok, Result} -> Result;
        {raised, Class, Reason, Stack} -> erlang:raise(Class, Reason, Stack);
        {error, unknown_release} -> {[{First, write_publicly(First#write.request)}], Later, 0};
        {error, {timeout, _}} = Timeout -> {[{First, Timeout}], Later, 0}
    end.

commit_round(Writes, StepMax, Locked, Owner, Began) ->
    {Answers, Later} = commit_step(Writes, StepMax, Locked),
    HeldMs = erlang:monotonic_time(millisecond) - Began,
    case is_process_alive(Owner) of
        true when Later =/= [], HeldMs < ?ROUND_MS ->
            reply(Answers, Owner),
            commit_round(Later, ?STEP_WRITES, Locked, Owner, Began);
        _ ->
            {Answers, Later, HeldMs}
    end.

%% This VM has each write before the next is checked, and the others get all of a step together. A
%% lookup on doubted nodes must see the earlier writes, so a step then has only one.
commit_step(Writes, StepMax, Locked) ->
    Doubted = doubted(Locked),
    Size = case Doubted of
               [] -> min(StepMax, length(Writes));
               _ -> 1
           end,
    {Step, Later} = lists:split(Size, Writes),
    {Answers, Changes} = lists:unzip([commit_here(Write, Doubted, Locked) || Write <- Step]),
    ok = remora_global:change_all(remora_global:members(Locked) -- [node()], lists:append(Changes)),
    {lists:zip(Step, Answers), Later}.

-spec commit_here(#write{}, [node()], [node()]) -> {answer(), [remora_global:change()]}.
commit_here(Write, Doubted, Locked) ->
    case check(Write) of
        proceed -> commit(Write#write.request, Doubted, Locked);
        Answer -> {Answer, []}
    end.

%% Nothing is checked under the lock, so a write that waits for it can be late.
write_publicly({register, Name, Pid, Resolve}) ->
    case {global:register_name(Name, Pid, Resolve), global:whereis_name(Name)} of
        {yes, _} -> yes;
        {no, undefined} -> {no, named};
        {no, Holder} -> {no, {taken, Holder}}
    end;
write_publicly({re_register, Name, Pid, Resolve}) ->
    global:re_register_name(Name, Pid, Resolve);
write_publicly({unregister, Name}) ->
    _ = global:unregister_name(Name),
    ok.

%% `register' would replace a holder that this VM lacks without a conflict.
commit({register, Name, Pid, Resolve}, Doubted, Locked) ->
    case holders_on(Doubted, Name) -- [Pid] of
        [] ->
            commit({re_register, Name, Pid, Resolve}, Doubted, Locked);
        [Holder | _] ->
            ok = remora_global:doubt_rows([node(Holder)]),
            {{no, {taken, Holder}}, []}
    end;
commit({re_register, Name, Pid, Resolve}, _Doubted, Locked) ->
    ok = release_on_companion(Name, Pid, Locked),
    {yes, change_here({register, Name, Pid, Resolve})};
commit({unregister, _} = Change, _Doubted, _Locked) ->
    {ok, change_here(Change)}.

change_here(Change) ->
    ok = remora_global:change([node()], Change),
    [Change].

holders_on([], _Name) ->
    [];
holders_on(Nodes, Name) ->
    Answers = remora_erpc:multicall(Nodes, global, whereis_name, [Name], ?LOOKUP_MS),
    [Pid || {Node, {ok, Pid}} <- lists:zip(Nodes, Answers), is_pid(Pid), node(Pid) =:= Node].

%% The nodes whose names this VM may lack until its companion has compared them. Two nodes that a
%% third one introduces exchange none, and after a loss, a write for any member may have missed it.
doubted(Locked) ->
    Connected = ordsets:from_list(remora_global:connected(Locked)),
    case remora_time:left(remora_state:names_in_doubt_until()) of
        0 -> ordsets:intersection(remora_state:newcomers(), Connected);
        _ -> Connected
    end.

%% The companion passes on the end of a holder on a node that this VM lacks only for an
%% `unregister' (cnode/global/recall.cpp).
release_on_companion(Name, Successor, Locked) ->
    case remora_global:registration(Name) of
        {Holder, _} when Holder =/= Successor ->
            Members = remora_global:members(Locked),
            Companions = [Node || not lists:member(node(Holder), Members ++ nodes(hidden)),
                                  Node <- Members, Node =:= remora_state:companion()],
            remora_global:change(Companions, {unregister, Name});
        _ ->
            ok
    end.

%% Returns the answer if the write would change nothing.
check(#write{request = Request, meant = Meant, deadline = Deadline}) ->
    case {remora_time:left(Deadline), Request, remora_global:registration(element(2, Request))} of
        {0, _, _} -> expired;
        {_, {unregister, _}, none} -> ok;
        {_, {re_register, _, _, _}, none} -> proceed;
        {_, {register, _, Pid, _}, none} ->
            case remora_global:has_name(Pid) of
                true -> {no, named};
                false -> proceed
            end;
        {_, {register, _, _, _}, {Holder, _}} -> {no, {taken, Holder}};
        {_, _, {Holder, _} = Current} ->
            case is_meant(Current, Meant) of
                true -> proceed;
                false -> {no, {taken, Holder}}
            end
    end.

-spec is_meant(registration() | none, meant()) -> boolean().
is_meant(none, _Meant) -> false;
is_meant(_Current, any) -> true;
is_meant({Pid, _} = Current, Meant) ->
    lists:member(Current, Meant) orelse lists:member({Pid, any}, Meant).
