%%% @doc The processes that stand between the cluster and the subjects of Gleam processes. There are two kinds.
%%%
%%% A door has a name, or is a member of a group, for a subject. What arrives is data of some node: it is given to
%%% a function that decodes it and sends it on, and what that does not understand is logged and dropped, so the process
%%% behind never meets it; a call in it fails at once.
%%% Owner and door are linked: a name that is lost by a rule that kills takes the owner along,
%%% as global does. A door ends with its owner, and when it is told that its name is no longer its own.
%%%
%%% A listener is subscribed for a subject: it gives each event to a function that sends it on. It ends with the
%%% subject's owner, when it is stopped, and when remora is shut down. One that is given a way to ask for the owner outlives the
%%% owner of a named subject: another process has the name then, or will.
%%% @private
-module(remora_relay).

-export([door/3, adopt/2, is_door/2, key/1, owners/2, listen/4, listen/5, attempt/1, stop/1, await_orphan/2]).
-export([open_door/4, start_listening/6]).

-define(DOOR, '$remora_door').
-define(OWNER, '$remora_owner').
-define(ADOPT, '$remora_adopt').
-define(STOP, '$remora_stop').
-define(LOG_EVERY_MS, 1_000). % for one door; what is dropped in between is counted
-define(WHY_BYTES, 1_000).

-type forward() :: {forward, Decode :: fun((term()) -> {ok, term()} | {error, Why :: binary()}),
                    Send :: fun((term()) -> nil)}.
-type owner() :: pid() | fun(() -> {ok, pid()} | {error, nil}).
-type subscribe() :: fun(() -> {ok, reference()} | {ok, reference(), Now :: term()} | {error, term()}).
-type ack() :: fun((Result :: term()) -> ok).
-export_type([owner/0, forward/0]).

%% ---- doors --------------------------------------------------------------------------------------------------------------

%% @doc Key says what it is the door of.
-spec door(Owner :: pid(), Key :: term(), forward()) -> {ok, pid()} | {error, no_owner}.
door(Owner, Key, {forward, Decode, Send}) ->
    Forward = {forward, remora_broadcast_server:share_decoder(Decode), Send},
    case start(open_door, [Owner, Key, Forward]) of
        {ok, Pid} -> {ok, Pid};
        {error, _} -> {error, no_owner}
    end.

%% As proc_lib:start/3, which would read the caller's whole mailbox. The process gets the function
%% that acknowledges its start as its first argument.
-spec start(atom(), [term()]) -> Acknowledged :: term() | {error, Reason :: term()}.
start(Function, Args) ->
    Tag = alias([reply]),
    Ack = fun(Result) -> Tag ! {Tag, Result}, ok end,
    {_, Monitor} = proc_lib:spawn_opt(?MODULE, Function, [Ack | Args], [{monitor, [{tag, Tag}]}]),
    receive
        {Tag, Result} ->
            true = demonitor(Monitor, [flush]),
            Result;
        {Tag, Monitor, process, _, Reason} ->
            _ = unalias(Tag),
            {error, Reason}
    end.

%% @doc If Pid is a relay of Owner, it is linked to the caller instead. The caller then gets an exit signal only if the
%% relay is ended from outside, as in a name conflict.
-spec adopt(pid(), Owner :: pid()) -> pid() | none.
adopt(Pid, Owner) ->
    case key(Pid) =/= error andalso owners([Pid], 0) of
        [{ok, Owner}] ->
            Monitor = monitor(process, Pid, [{alias, reply_demonitor}]),
            Pid ! {?ADOPT, self(), Monitor},
            receive
                {Monitor, adopted} -> Pid;
                {'DOWN', Monitor, process, Pid, _} -> none
            end;
        _ -> none
    end.

-spec is_door(pid(), Key :: term()) -> boolean().
is_door(Pid, Key) -> key(Pid) =:= {ok, Key}.

%% @doc What a process of this VM is the door of.
-spec key(pid()) -> {ok, Key :: term()} | error.
key(Pid) when node(Pid) =:= node() ->
    case process_info(Pid, dictionary) of
        {dictionary, Dictionary} -> key_in(Dictionary);
        undefined -> error
    end;
key(_) -> error.

key_in(Dictionary) ->
    case lists:keyfind(?DOOR, 1, Dictionary) of
        {_, Key} -> {ok, Key};
        false -> error
    end.

%% @doc For each process, of any node: the owner if it is a door, else itself. It needs only process_info/2 of the other
%% node, so it works with every release of this module, and with nodes that do not have it.
-spec owners([pid()], timeout()) -> [{ok, pid()} | {error, noproc | noconnection | timeout}].
owners(Pids, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    remora_replies:with_tag(
      fun(Tag) ->
              Requests = [{Pid, inspect(Tag, Pid)} || Pid <- Pids],
              [owner(Tag, Pid, Request, Deadline) || {Pid, Request} <- Requests]
      end).

inspect(_Tag, Pid) when node(Pid) =:= node() -> {here, process_info(Pid, [dictionary, links])};
inspect(Tag, Pid) ->
    {there, remora_proxy:send_request(Tag, node(Pid), {erlang, process_info, [Pid, [dictionary, links]]})}.

owner(_Tag, Pid, {here, Info}, _) -> owner(Pid, Info);
owner(Tag, Pid, {there, Request}, Deadline) ->
    try owner(Pid, remora_proxy:receive_response(Tag, Request, remora_time:left(Deadline)))
    catch
        error:{erpc, Why} when Why =:= timeout; Why =:= noconnection -> {error, Why};
        error:_ -> {ok, Pid} % A native node may lack process_info/2, and it has no doors.
    end.

owner(Pid, [{dictionary, Dictionary}, {links, Links}]) ->
    case {key_in(Dictionary), Links} of
        {error, _} -> {ok, Pid};
        {{ok, _}, []} -> {error, noproc};
        {{ok, _}, _} -> {ok, proplists:get_value(?OWNER, Dictionary)}
    end;
owner(_, undefined) -> {error, noproc}.

%% @doc The door of an owner that has ended is about to end. The next owner, an actor that was restarted, would be told that
%% its name is taken.
-spec await_orphan({ok, pid()} | {error, term()}, Key :: term()) -> ok.
await_orphan({ok, Door}, Key) when node(Door) =:= node() ->
    case is_door(Door, Key) andalso is_orphan(Door) of
        true ->
            Monitor = monitor(process, Door),
            receive {'DOWN', Monitor, process, Door, _} -> ok end;
        false -> ok
    end;
await_orphan(_, _) -> ok.

is_orphan(Door) ->
    case owners([Door], 0) of
        [{ok, Owner}] -> node(Owner) =:= node() andalso not is_process_alive(Owner);
        [{error, _}] -> true
    end.

%% @private
-spec open_door(ack(), pid(), term(), forward()) -> ok.
open_door(Ack, Owner, Key, Forward) ->
    put(?DOOR, Key),
    put(?OWNER, Owner),
    link(Owner),
    Busy = atomics:new(1, []),
    ok = record_member(Key, Owner, Forward, Busy),
    ok = Ack({ok, self()}),
    door_loop(#{owner => monitor(process, Owner), pid => Owner, key => Key, forward => Forward, busy => Busy,
                logged => erlang:monotonic_time(millisecond) - ?LOG_EVERY_MS, dropped => 0}).

-spec record_member(Key :: term(), Owner :: pid(), forward(), atomics:atomics_ref()) -> ok.
record_member(Key, Owner, {forward, Decode, Send}, Busy) when element(1, Key) =:= group; element(3, Key) =:= member ->
    Bypass = case lists:member(off_heap, lists:map(fun remora_broadcast_mailboxes:kind/1, [Owner, self()])) of
                 true -> none;
                 false -> {Decode, Send, Busy}
             end,
    remora_broadcast_server:add_relay(Key, self(), Bypass);
record_member(_, _, _, _) -> ok.

door_loop(#{owner := Owner, pid := Pid, key := Key} = Door) ->
    receive
        {'DOWN', Owner, process, _, Reason} -> leave(Pid), exit(self(), Reason), ok; % Callers see the owner's reason.
        ?STOP -> leave(Pid), ok;
        {?ADOPT, Adopter, Reply} when node(Adopter) =:= node(), is_reference(Reply) ->
            link(Adopter),
            leave(Pid),
            Reply ! {Reply, adopted},
            door_loop(Door#{pid := Adopter});
        {global_name_conflict, Name} -> conflict(Name, Door);
        {global_name_conflict, Name, _Other} -> conflict(Name, Door);
        Term -> door_loop(pass_on(Term, Key, Door))
    end.

%% Our own end is not the owner's.
leave(Pid) -> unlink(Pid).

%% A subject cannot take the policy's message, so the listeners get it.
conflict(Name, #{pid := Pid, key := Key}) ->
    _ = element(1, Key) =:= name andalso remora_subscriptions:event({name_lost, Name, none}),
    remora_log:own(warning, "~ts went to another process of the cluster", [label(Key)]),
    leave(Pid),
    ok.

pass_on(Term, Key, #{forward := Forward, busy := Busy} = Door) ->
    ok = atomics:put(Busy, 1, 1),
    try forward(Forward, Term) of
        nil -> Door;
        {error, Why} -> refuse(Term, Why, Key, Door)
    catch
        Class:Reason:Stack -> refuse(Term, remora_failure:describe({Class, Reason, Stack}), Key, Door)
    after
        atomics:put(Busy, 1, 0)
    end.

-spec forward(forward(), term()) -> nil | {error, binary()}.
forward({forward, Decode, Send}, Term) ->
    case Decode(Term) of
        {ok, Message} -> Send(Message);
        {error, _} = Error -> Error
    end.

refuse(Term, Cause, Key, Door) ->
    Why = remora_text:cut(remora_text:text(Cause), ?WHY_BYTES),
    Logged = dropped(Why, Key, Door),
    nil = remora_reply:fail_calls(Term, <<"the receiver could not decode the request: ", Why/binary>>),
    Logged.

%% Not the term itself: it may be large, or secret.
dropped(Why, Key, #{logged := Logged, dropped := Before} = Door) ->
    case erlang:monotonic_time(millisecond) of
        Now when Now - Logged >= ?LOG_EVERY_MS ->
            remora_log:own(warning, "a message for ~ts was dropped: ~ts~ts", [label(Key), Why, more(Before)]),
            Door#{logged := Now, dropped := 0};
        _ -> Door#{dropped := Before + 1}
    end.

label({name, Name}) -> ["the name \"", remora_text:text(Name), "\""];
label({subjects, Owner}) -> ["a subject of ", pid_to_list(Owner)];
label({group, Scope, Group, _Subject}) -> ["the group \"", remora_text:text(Group), "\" of the pg scope ", Scope];
label({scope, Scope, Kind, Key, _Subject}) ->
    ["the ", case Kind of name -> "name"; member -> "group" end, " \"", remora_text:text(Key), "\" of the scope ", Scope].

more(0) -> "";
more(N) -> io_lib:format(" (and ~b before it)", [N]).

%% ---- listeners ------------------------------------------------------------------------------------------------------------

%% @doc Subscribe is called by the listener, which gives what it said about Now; then Handle is called with each event,
%% and Ended when remora stops.
-spec listen(owner(), subscribe(), Handle :: fun((term()) -> term()), Ended :: fun(() -> term())) ->
    {ok, pid(), Now :: term()} | {error, term()}.
listen(Owner, Subscribe, Handle, Ended) -> listen(Owner, Subscribe, Handle, Ended, remora_subscriptions).

%% @doc The listener lasts as long as Table. remora_info ends with each start; remora_subscriptions outlives a restart.
-spec listen(owner(), subscribe(), fun((term()) -> term()), fun(() -> term()), Table :: remora_info | remora_subscriptions) ->
    {ok, pid(), Now :: term()} | {error, term()}.
listen(Owner, Subscribe, Handle, Ended, Table) ->
    start(start_listening, [Owner, Subscribe, Handle, Ended, Table]).

%% @private
-spec start_listening(ack(), owner(), subscribe(), fun((term()) -> term()), fun(() -> term()), atom()) -> ok.
start_listening(Ack, Owner, Subscribe, Handle, Ended, Table) ->
    Monitors = {watch(Owner), watch_remora(ets:whereis(Table))},
    case Subscribe() of
        {ok, Ref} -> listening(Ack, none, Ref, Monitors, {Owner, Handle, Ended});
        {ok, Ref, Now} -> listening(Ack, Now, Ref, Monitors, {Owner, Handle, Ended});
        {error, _} = Error -> Ack(Error)
    end.

watch(Owner) when is_pid(Owner) -> monitor(process, Owner);
watch(Owner) ->
    case Owner() of
        {ok, Pid} -> monitor(process, Pid);
        {error, nil} -> none
    end.

%% The table may have a new owner when this one ends.
watch_remora(undefined) -> ended;
watch_remora(Table) ->
    case ets:info(Table, owner) of
        undefined -> ended;
        Pid -> {Table, monitor(process, Pid)}
    end.

listening(Ack, Now, Ref, Monitors, Listener) ->
    ok = Ack({ok, self(), Now}),
    listener_loop(Ref, Monitors, Listener).

listener_loop(_Ref, {_, ended}, {_, _, Ended}) -> Ended(), ok;
listener_loop(Ref, {Watched, {Table, TableOwner} = Remora} = Monitors, {Owner, Handle, _} = Listener) ->
    receive
        {_, Ref, Event} -> Handle(Event), listener_loop(Ref, Monitors, Listener);
        {'DOWN', Watched, process, Pid, _} ->
            case is_named(Owner, Pid) of
                true -> listener_loop(Ref, {none, Remora}, Listener);
                false -> ok
            end;
        {'DOWN', TableOwner, process, _, _} -> listener_loop(Ref, {Watched, watch_remora(Table)}, Listener);
        ?STOP -> ok;
        _ -> listener_loop(Ref, Monitors, Listener)
    end.

%% A subject without a name is that of a process for ever.
is_named(Owner, _) when is_pid(Owner) -> false;
is_named(Owner, Ended) -> Owner() =/= {ok, Ended}.

%% @doc To send to a named subject that no process has now is an error.
-spec attempt(fun(() -> nil)) -> nil.
attempt(Run) ->
    try Run()
    catch error:_ -> nil
    end.

%% @doc Of either kind. When it returns, nothing comes from the process any more.
-spec stop(pid()) -> nil.
stop(Pid) ->
    Monitor = monitor(process, Pid),
    Pid ! ?STOP,
    receive {'DOWN', Monitor, process, Pid, _} -> nil end.
