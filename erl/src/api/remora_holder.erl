%%% @doc Makes sure that an answer which names a holder is true, and that the caller can read it.
%%%
%%% The tables lag behind other nodes by a few messages. So a registration may meet a rival that is not confirmed yet, or a
%%% holder that has just ended. Both pass within moments, and the registration is then repeated.
%%% @private
-module(remora_holder).

-export([register/4, is_alive/2, for_via/1, via_answer/2, ask_node/4]).

-define(PAUSE_MAX_MS, 50).
-define(ASK_MS, 250). % A node that does not answer by then keeps its name.

%% @doc First is the result of the first attempt. IsHeld says whether the holder is readable and still has the name.
-spec register(First :: Result, Again :: fun((timeout()) -> Result), IsHeld :: fun((pid()) -> boolean()), remora_time:deadline()) ->
    Result | {error, timeout}.
register(First, Again, IsHeld, Deadline) -> settle(First, Again, IsHeld, Deadline, 0).

settle({error, {taken, Holder}} = Taken, Again, IsHeld, Deadline, Pause) ->
    case {IsHeld(Holder), remora_time:left(Deadline)} of
        %% A holder was found gone before, and now the time ran out before its node could answer.
        {true, 0} when Pause > 0 -> {error, timeout};
        {true, _} -> Taken;
        {false, Left} when Left =< Pause -> {error, timeout};
        {false, _} ->
            receive after Pause -> ok end,
            settle(Again(remora_time:left(Deadline)), Again, IsHeld, Deadline, min(2 * Pause + 1, ?PAUSE_MAX_MS))
    end;
settle(Result, _, _, _, _) -> Result.

%% @doc OTP turns every `no' into `already_started', so any other cause is logged.
-spec via_answer(Name :: term(), ok | {error, term()}) -> yes | no.
via_answer(_Name, ok) -> yes;
via_answer(_Name, {error, {taken, _}}) -> no;
via_answer(Name, {error, Why}) ->
    remora_log:own(warning, "the name ~0tP is not registered: ~ts", [Name, 10, remora_error:format(Why)]),
    no.

%% @doc A process whose node cannot be asked counts as alive.
-spec is_alive(pid(), remora_time:deadline()) -> boolean().
is_alive(Pid, _) when node(Pid) =:= node() -> is_process_alive(Pid);
is_alive(Pid, Deadline) -> ask_node(node(Pid), {erlang, is_process_alive, [Pid]}, true, Deadline) =/= false.

%% @doc What `whereis_name/1' answers for a holder in the tables. OTP refuses to start a server whose name resolves, without
%% trying to register it, so there a holder on another node is checked first. Calls and casts must not pay for that round
%% trip, and only the stack tells the two apart.
-spec for_via(pid() | undefined) -> pid() | undefined.
for_via(Pid) when is_pid(Pid), node(Pid) =/= node() ->
    {current_stacktrace, Frames} = process_info(self(), current_stacktrace),
    case [start || {gen, start, _, _} <- Frames] =:= [] orelse is_alive(Pid, infinity) of
        true -> Pid;
        false -> undefined
    end;
for_via(Local) -> Local.

%% @doc It never connects.
-spec ask_node(node(), {module(), atom(), [term()]}, Default :: term(), remora_time:deadline()) -> term().
ask_node(Node, {Module, Function, Args}, Default, Deadline) ->
    Within = min(?ASK_MS, remora_time:left(Deadline)),
    case Within > 0 andalso lists:member(Node, nodes(connected)) andalso remora_erpc:call(Node, Module, Function, Args, Within) of
        {ok, Answer} -> Answer;
        _ -> Default
    end.
