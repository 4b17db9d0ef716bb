%%% @doc Names of the whole cluster: OTP's `global', through the companion.
%%%
%%% A name registered here is found by `global:whereis_name/1' on every node, and the other way round. Requests of many
%%% processes share lock rounds, so that many register much faster than by `global:register_name/2'. With a hidden
%%% companion, reads and writes use this VM's own `global' instead, and share its lock rounds too.
%%%
%%% Reads ({@link whereis/1}, {@link names/0}) send no message. As with `global', they see every write that has returned
%%% on any node. While the companion restarts, reads go on and writes wait for it; registered names are kept.
%%%
%%% A VM's first registrations wait for discovery's first round and for the names of the connected nodes, so that a node
%%% which starts finds a name in use `taken'.
%%%
%%% It is a `via' module: `{via, remora_registry, Name}' names a gen_server, from Erlang and from Elixir. As with
%%% `{global, Name}', the start of such a server waits while another node hangs. Make it a `temporary' child, because
%%% restarting the loser of a name conflict exhausts its supervisor.
-module(remora_registry).

-export([register/2, register/3, register/4, re_register/2, re_register/3, unregister/1, unregister/2,
         register_many/1, register_many/2]).
-export([whereis/1, whereis_fresh/1, whereis_fresh/2, names/0, await/2]).
-export([subscribe/0, unsubscribe/1]).
%% via
-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).

-compile({no_auto_import, [register/2, unregister/1, whereis/1]}).

-export_type([policy/0, register_error/0]).

%% What happens when two nodes that meet have the name for two processes; random_exit when nothing is said. The first
%% three are those of global.
-type policy() :: random_exit | random_notify | notify_all | lowest_pid | highest_pid | keep_local | kill_both
                | {node_priority, [node()]}.

%% taken: by another process. already_named: this process has a name already, this one or, as with global (whose
%% global_multi_name_action is not told `allow'), another one: a process has one name. member_timeout: that node did not
%% answer while all were asked; nothing is registered. busy: too many requests wait; again.
%% timeout: no answer in time; the request is withdrawn, unless the nodes were already being given the name.
-type register_error() :: {taken, pid()} | already_named | {member_timeout, node()} | busy | badarg | timeout | not_running.

-define(POLICY, random_exit).

%% @equiv register(Name, Pid, random_exit)
-spec register(term(), pid()) -> ok | {error, register_error()}.
register(Name, Pid) -> register(Name, Pid, ?POLICY).

-spec register(term(), pid(), policy()) -> ok | {error, register_error()}.
register(Name, Pid, Policy) -> register(Name, Pid, Policy, remora_state:call_timeout()).

%% @doc Any term of up to 1 MiB may be a name, and any process of the cluster have it. Timeout in ms.
-spec register(term(), pid(), policy(), timeout()) -> ok | {error, register_error()}.
register(Name, Pid, Policy, Timeout) when is_pid(Pid) ->
    Deadline = remora_time:deadline(Timeout),
    Write = {register_name, Name, Pid, Policy},
    registered(Write, write_in_sync(Write, Deadline), Deadline);
register(_, _, _, _) -> {error, badarg}.

write_in_sync({_, Name, _, _} = Write, Deadline) ->
    case remora_join_server:await_names([Name], Deadline) of
        ok -> remora_store:write(Write, remora_time:left(Deadline));
        {error, timeout} = Late -> Late
    end.

registered({_, Name, Pid, _} = Write, Answer, Deadline) ->
    IsHeld = fun(Holder) ->
                     is_listed(Name, Holder, Deadline)
                         andalso remora_holder:is_alive(Holder, Deadline)
             end,
    remora_holder:register(answer(Answer, Pid), fun(Left) -> answer(remora_store:write(Write, Left), Pid) end, IsHeld, Deadline).

%% Two VMs that do not listen cannot connect, so neither will ever list the other's names.
-spec is_listed(term(), pid(), remora_time:deadline()) -> boolean().
is_listed(Name, Holder, Deadline) ->
    whereis(Name) =:= {ok, Holder}
        orelse (not lists:member(node(Holder), nodes([this, connected]))
                andalso not remora_link:listens(remora_time:left(Deadline))).

%% @equiv re_register(Name, Pid, random_exit)
-spec re_register(term(), pid()) -> ok | {error, register_error()}.
re_register(Name, Pid) -> re_register(Name, Pid, ?POLICY).

%% @doc Gives the name to Pid, whichever process has it. It is `taken' only if the companion restarts during the call
%% and another process gets the name meanwhile. A call that has timed out never replaces a later holder.
-spec re_register(term(), pid(), policy()) -> ok | {error, register_error()}.
re_register(Name, Pid, Policy) when is_pid(Pid) ->
    Deadline = remora_time:deadline(remora_state:call_timeout()),
    answer(write_in_sync({re_register_name, Name, Pid, Policy}, Deadline), Pid);
re_register(_, _, _) -> {error, badarg}.

%% @doc The results in the order of the pairs. The names share lock rounds. They are sent in parts, each of which has
%% the time of one call, and gets it again while the cluster gains names. After a timeout, the later parts are not tried.
-spec register_many([{term(), pid()}]) -> [ok | {error, register_error()}].
register_many(Pairs) -> register_all(Pairs, fun remora_state:call_timeout/0).

%% @doc The same, with one time limit for all of them.
-spec register_many([{term(), pid()}], timeout()) -> [ok | {error, register_error()}].
register_many(Pairs, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    register_all(Pairs, fun() -> remora_time:left(Deadline) end).

register_all(Pairs, TimeoutOfPart) ->
    Writes = [{register_name, Name, Pid, ?POLICY} || {Name, Pid} <- Pairs, is_pid(Pid)],
    Names = [Name || {_, Name, _, _} <- Writes],
    Answers = case remora_join_server:await_names(Names, remora_time:deadline(TimeoutOfPart())) of
                  ok -> remora_name_parts:write_all(Writes, TimeoutOfPart);
                  {error, timeout} = Late -> [Late || _ <- Writes]
              end,
    in_order(Pairs, lists:zip(Writes, Answers), remora_time:deadline(TimeoutOfPart())).

in_order([], [], _) -> [];
in_order([{Name, Pid} | Pairs], [{{_, Name, Pid, _} = Write, Answer} | Answers], Deadline) ->
    [registered(Write, Answer, Deadline) | in_order(Pairs, Answers, Deadline)];
in_order([_ | Pairs], Answers, Deadline) -> [{error, badarg} | in_order(Pairs, Answers, Deadline)].

answer({ok, yes}, _) -> ok;
answer({ok, {no, {taken, Pid}}}, Pid) -> {error, already_named};
answer({ok, {no, {taken, Holder}}}, _) -> {error, {taken, Holder}};
answer({ok, {no, named}}, _) -> {error, already_named};
answer({ok, {error, {timeout, Node}}}, _) -> {error, {member_timeout, Node}};
answer({ok, {error, Busy}}, _) when Busy =:= busy; Busy =:= aborted; Busy =:= system_limit -> {error, busy};
answer({ok, _}, _) -> {error, badarg};
answer({error, Reason}, _) -> {error, Reason}.

%% @equiv unregister(Name, 5_000)
-spec unregister(term()) -> ok | {error, {member_timeout, node()} | busy | timeout | not_running}.
unregister(Name) -> unregister(Name, remora_state:call_timeout()).

%% @doc Removes the registration that the name has when this is called, and never a later one, even if the call times
%% out or the companion restarts. As with global, a free name is no error.
-spec unregister(term(), timeout()) -> ok | {error, {member_timeout, node()} | busy | timeout | not_running}.
unregister(Name, Timeout) ->
    case remora_store:write({unregister_name, Name, any}, Timeout) of
        {ok, ok} -> ok;
        {ok, {error, {timeout, Node}}} -> {error, {member_timeout, Node}};
        {ok, {error, badarg}} -> ok; % No name is that large.
        {ok, {error, _}} -> {error, busy};
        {error, _} = Error -> Error
    end.

%% ---- reads ------------------------------------------------------------------------------------------------------------

%% @doc A process of this VM that has ended is not found any more, at once.
-spec whereis(term()) -> {ok, pid()} | {error, not_found | not_running}.
whereis(Name) -> (remora_mode:current()):whereis(Name).

%% @doc Asks the companion. A hidden one has only a copy, so this VM's `global' is read instead.
-spec whereis_fresh(term()) -> {ok, pid()} | {error, not_found | not_running | timeout}.
whereis_fresh(Name) -> whereis_fresh(Name, remora_state:call_timeout()).

-spec whereis_fresh(term(), timeout()) -> {ok, pid()} | {error, not_found | not_running | timeout}.
whereis_fresh(Name, Timeout) -> (remora_mode:current()):whereis_fresh(Name, Timeout).

-spec names() -> {ok, [term()]} | {error, not_running}.
names() -> (remora_mode:current()):names().

%% @doc Until a process has the name, for at most so many ms. A companion that goes away meanwhile is waited for.
-spec await(term(), timeout()) -> {ok, pid()} | {error, timeout | not_running}.
await(Name, Timeout) ->
    case whereis(Name) of
        {error, not_found} -> await_event(Name, remora_time:deadline(Timeout));
        Result -> Result
    end.

%% First listened, then looked: what comes in between is in the mailbox.
await_event(Name, Deadline) ->
    case remora_subscriptions:subscribe({name, Name}, self()) of
        {ok, Ref} ->
            Result = look_and_wait(Name, Ref, Deadline),
            _ = unsubscribe(Ref),
            Result;
        {error, _} = Error -> Error
    end.

look_and_wait(Name, Ref, Deadline) ->
    case whereis(Name) of
        {ok, _} = Found -> Found;
        {error, _} ->
            Ms = min((remora_mode:current()):name_poll_ms(), remora_time:left(Deadline)),
            case {remora_subscriptions:await_event(Ref, Ms), remora_time:left(Deadline)} of
                {timeout, 0} -> {error, timeout};
                _ -> look_and_wait(Name, Ref, Deadline)
            end
    end.

%% ---- changes ----------------------------------------------------------------------------------------------------------

%% @doc The calling process gets `{remora_registry, Ref, {registered, Name, Pid} | {unregistered, Name}}' for each change
%% from here on. It outlives companions: when one is back, what is different is told.
%% The event of an earlier change may arrive too, if it was still on its way.
-spec subscribe() -> {ok, reference()} | {error, not_running}.
subscribe() ->
    remora_barrier:await_copy(names),
    remora_subscriptions:subscribe(names, self()).

%% @doc No more of them. Those that are in the caller's mailbox are taken out.
-spec unsubscribe(reference()) -> ok | {error, not_running}.
unsubscribe(Ref) -> remora_subscriptions:unsubscribe(Ref).

%% ---- via --------------------------------------------------------------------------------------------------------------

%% @doc `no' for whatever reason; {@link register/2} says which.
-spec register_name(term(), pid()) -> yes | no.
register_name(Name, Pid) ->
    case register(Name, Pid) of
        {error, {member_timeout, _}} -> register_name_later(Name, Pid);
        {error, Reason} when Reason =:= busy; Reason =:= timeout -> register_name_later(Name, Pid);
        {error, already_named} -> no;
        Result -> remora_holder:via_answer(Name, Result)
    end.

%% An attempt that timed out may have succeeded all the same.
register_name_later(Name, Pid) ->
    case remora_retry:pause() andalso register_name(Name, Pid) of
        yes -> yes;
        _ ->
            case whereis(Name) of
                {ok, Pid} -> yes;
                _ -> no
            end
    end.

-spec unregister_name(term()) -> ok.
unregister_name(Name) ->
    _ = unregister(Name),
    ok.

-spec whereis_name(term()) -> pid() | undefined.
whereis_name(Name) ->
    case whereis(Name) of
        {ok, Pid} -> remora_holder:for_via(Pid);
        {error, _} -> undefined
    end.

%% @doc Exits `{badarg, {Name, Message}}' where nobody has the name, as global:send/2.
-spec send(term(), term()) -> pid().
send(Name, Message) ->
    case whereis(Name) of
        {ok, Pid} -> Pid ! Message, Pid;
        {error, _} -> exit({badarg, {Name, Message}})
    end.
