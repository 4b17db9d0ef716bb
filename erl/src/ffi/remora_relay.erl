%%% @doc The processes that stand between the cluster and the subjects of Gleam processes. There are two kinds.
%%%
%%% A door has a name, or is a member of a group, for a subject. What arrives is data of some node: it is given to
%%% a function that decodes it and sends it on, and what that does not understand is logged and dropped, so the process
%%% behind never meets it; a call in it fails at once.
%%% Owner and door are linked while it has a name or a group: a name that is lost by a rule that kills takes the owner
%%% along, as global does. A door ends with its owner; remora_relay_pool has the one exception.
%%%
%%% A listener is subscribed for a subject: it gives each event to a function that sends it on. It ends with the
%%% subject's owner, when it is stopped, and when remora is shut down. One that is given a way to ask for the owner outlives the
%%% owner of a named subject: another process has the name then, or will.
%%% @private
-module(remora_relay).

-export([door/3, call/2, cast/2, adopt/2, owners/2, await_orphan/1]).
-export([listen/4, listen/5, attempt/1, stop/1]).
-export([open_door/5, start_listening/6]).

-define(DOOR, '$remora_door'). % It is `idle' or `claimed'. Other nodes read it and ?OWNER.
-define(OWNER, '$remora_owner').
-define(REQUEST, '$remora_request').
-define(STOP, '$remora_stop').
-define(LOG_EVERY_MS, 1_000). % for one door; what is dropped in between is counted
-define(WHY_BYTES, 1_000).
-define(SHORT_BACKLOG, 32).

-type forward() :: {forward, Decode :: fun((term()) -> {ok, term()} | {error, Why :: binary()}),
                    Send :: fun((term()) -> nil)}.
-type owner() :: pid() | fun(() -> {ok, pid()} | {error, nil}).
-type subscribe() :: fun(() -> {ok, reference()} | {ok, reference(), Now :: term()} | {error, term()}).
-type ack() :: fun((Result :: term()) -> ok).
-type claim() :: remora_relay_claims:claim().
-type request() :: {claim, claim(), forward(), Caller :: pid()}
                 | {settle, claim(), remora_relay_claims:outcome()}
                 | {release | review, claim()} | {adopt, pid()} | retire.
-export_type([owner/0, forward/0]).

%% ---- doors --------------------------------------------------------------------------------------------------------------

%% @doc Key is its first claim.
-spec door(Owner :: pid(), Key :: claim(), forward()) -> {ok, pid()} | {error, no_owner}.
door(Owner, Key, {forward, Decode, Send}) ->
    Forward = {forward, remora_broadcast_server:share_decoder(Decode), Send},
    case start(open_door, [Owner, Key, Forward, self()]) of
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

%% @doc It follows all messages that the relay has got. The result is false if the relay refuses, or
%% has exited.
-spec call(pid(), request()) -> boolean().
call(Relay, Request) ->
    Monitor = monitor(process, Relay, [{alias, reply_demonitor}]),
    Relay ! {?REQUEST, Monitor, Request},
    receive
        {Monitor, IsDone} -> IsDone;
        {'DOWN', Monitor, process, _, _} -> false
    end.

-spec cast(pid(), request()) -> ok.
cast(Relay, Request) ->
    Relay ! {?REQUEST, none, Request},
    ok.

%% @doc If Pid is a relay of Owner, it is linked to the caller instead. The caller then gets an exit signal only if the
%% relay is sent one from outside, as in a conflict over the last name that it got from
%% another process than Owner.
-spec adopt(pid(), Owner :: pid()) -> pid() | none.
adopt(Pid, Owner) ->
    case local_owner(Pid) =:= Owner andalso call(Pid, {adopt, self()}) of
        true -> Pid;
        false -> none
    end.

-spec local_owner(pid()) -> pid() | none.
local_owner(Pid) ->
    case node(Pid) =:= node() andalso process_info(Pid, dictionary) of
        {dictionary, Dictionary} -> proplists:get_value(?OWNER, Dictionary, none);
        _ -> none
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
    case {lists:keyfind(?DOOR, 1, Dictionary), Links} of
        {false, _} -> {ok, Pid};
        {{_, State}, []} when State =/= idle -> {error, noproc};
        _ -> {ok, proplists:get_value(?OWNER, Dictionary)}
    end;
owner(_, undefined) -> {error, noproc}.

%% @doc The door of an owner that has ended is about to end. The next owner, an actor that was restarted, would be told that
%% its name is taken.
-spec await_orphan(pid()) -> ok.
await_orphan(Door) ->
    Owner = local_owner(Door),
    case is_pid(Owner) andalso node(Owner) =:= node() andalso not is_process_alive(Owner) of
        true ->
            Monitor = monitor(process, Door),
            receive {'DOWN', Monitor, process, Door, _} -> ok end;
        false -> ok
    end.

%% @private
-spec open_door(ack(), pid(), claim(), forward(), Caller :: pid()) -> ok.
open_door(Ack, Owner, Key, Forward, Caller) ->
    put(?DOOR, claimed),
    put(?OWNER, Owner),
    link(Owner),
    ok = remora_broadcast_server:watch_relay(self()),
    Door = claim(Key, Caller,
                 #{owner => monitor(process, Owner), pid => Owner, forward => Forward,
                   claims => remora_relay_claims:new(Owner, Forward),
                   given_name => none, adopted_for => none, recorded_by => none,
                   busy => atomics:new(1, []), backlog => ignored, dropped => 0,
                   logged => erlang:monotonic_time(millisecond) - ?LOG_EVERY_MS}),
    ok = Ack({ok, self()}),
    door_loop(Door).

door_loop(#{owner := Owner, pid := Pid, backlog := Backlog} = Door) ->
    receive
        {'DOWN', Owner, process, _, Reason} -> close(Pid, Reason); % Callers see the owner's reason.
        ?STOP -> leave(Pid), ok;
        {?REQUEST, none, Request} -> door_loop(element(2, handle(Request, Door)));
        {?REQUEST, Reply, Request} when is_reference(Reply), node(Reply) =:= node() ->
            {IsDone, Next} = handle(Request, Door),
            Reply ! {Reply, IsDone},
            door_loop(Next);
        {global_name_conflict, Name} -> door_loop(conflict(Name, Door));
        {global_name_conflict, Name, _Other} -> door_loop(conflict(Name, Door));
        {'EXIT', From, Reason} = Term when is_pid(From) ->
            door_loop(case process_info(self(), trap_exit) of
                          {_, true} -> pass_on_exit(Reason, Door);
                          {_, false} -> pass_on(Term, Door)
                      end);
        Term -> door_loop(pass_on(Term, watch_backlog(Door)))
    after case Backlog of long -> 0; _ -> infinity end ->
        door_loop(trap_exits(Door))
    end.

%% A trapped signal waits behind the backlog, so the loser of a conflict would handle all of that,
%% and a crashed owner would keep its names. A relay that is behind traps only if its owner does.
-spec watch_backlog(map()) -> map().
watch_backlog(#{backlog := Backlog} = Door) ->
    case Backlog =:= short andalso process_info(self(), message_queue_len) of
        {_, Length} when Length > ?SHORT_BACKLOG ->
            process_flag(trap_exit, process_info(get(?OWNER), trap_exit) =:= {trap_exit, true}),
            pass_on_trapped(Door#{backlog := long});
        _ ->
            Door
    end.

-spec trap_exits(map()) -> map().
trap_exits(Door) ->
    process_flag(trap_exit, true),
    Door#{backlog := short}.

-spec pass_on_trapped(map()) -> map().
pass_on_trapped(#{pid := Pid} = Door) ->
    Owner = get(?OWNER),
    receive
        {'EXIT', Owner, Reason} when Reason =/= normal -> ok = close(Pid, Reason), Door;
        {'EXIT', From, Reason} when is_pid(From) -> pass_on_trapped(pass_on_exit(Reason, Door))
    after 0 -> Door
    end.

%% Our own end is not the owner's.
leave(Pid) -> unlink(Pid).

-spec close(Linked :: pid(), Reason :: term()) -> ok.
close(Pid, Reason) ->
    leave(Pid),
    process_flag(trap_exit, false),
    exit(self(), Reason),
    ok.

-spec handle(request(), map()) -> {boolean(), map()}.
handle({claim, Claim, Forward, Caller}, #{claims := Claims} = Door) ->
    case remora_relay_claims:accepts(Claim, Forward, Claims) andalso wake(Door) of
        true -> {true, claim(Claim, Caller, Door)};
        false -> {false, Door}
    end;
handle({settle, Claim, Outcome}, #{claims := Claims} = Door) ->
    {true, with_claims(remora_relay_claims:settle(Claim, Outcome, Claims), Door)};
handle({release, Claim}, #{claims := Claims} = Door) ->
    {true, with_claims(remora_relay_claims:release(Claim, Claims), Door)};
handle({review, Name}, #{claims := Claims} = Door) ->
    {true, with_claims(remora_relay_claims:review(Name, Claims), Door)};
handle({adopt, Adopter}, #{pid := Pid, given_name := Name} = Door) ->
    link(Adopter),
    leave(Pid),
    {true, Door#{pid := Adopter, adopted_for := Name}};
handle(retire, #{pid := Pid} = Door) ->
    _ = get(?DOOR) =:= idle andalso close(Pid, normal),
    {false, Door}.

%% It fails if the owner has exited.
-spec wake(map()) -> boolean().
wake(#{pid := Pid}) ->
    get(?DOOR) =:= claimed orelse
        begin
            process_flag(trap_exit, false),
            try link(Pid) of
                true -> put(?DOOR, claimed), true
            catch error:noproc -> false
            end
        end.

%% A scope's conflict must not take the other names and groups from an owner that traps exits.
-spec claim(claim(), Caller :: pid(), map()) -> map().
claim(Claim, Caller, #{claims := Claims} = Door) ->
    Next = Door#{claims := remora_relay_claims:add(Claim, Claims)},
    Owner = get(?OWNER),
    case Claim of
        {scope, _, name, _} when Caller =:= Owner -> trap_exits(Next);
        {scope, _, name, _} -> trap_exits(Next#{given_name := Claim});
        {scope, _, member, _, _} -> record_member(Next);
        {group, _, _, _} -> record_member(Next);
        _ -> Next
    end.

%% A restarted server has no bypasses.
-spec record_member(map()) -> map().
record_member(#{forward := {forward, Decode, Send}, busy := Busy, recorded_by := Last} = Door) ->
    Server = whereis(remora_broadcast_server),
    IsOffHeap = fun(Pid) -> remora_broadcast_mailboxes:kind(Pid) =:= off_heap end,
    _ = Server =:= Last orelse lists:any(IsOffHeap, [get(?OWNER), self()])
        orelse remora_broadcast_server:add_bypass(self(), {Decode, Send, Busy}),
    Door#{recorded_by := Server}.

%% A conflict over a name that was released must not reach the owner.
-spec with_claims(remora_relay_claims:claims(), map()) -> map().
with_claims(Claims, #{pid := Pid} = Door) ->
    case remora_relay_claims:is_idle(Claims) of
        true ->
            _ = remora_relay_claims:was_listed(Claims) orelse close(Pid, normal),
            process_flag(trap_exit, true),
            put(?DOOR, idle),
            leave(Pid),
            true = garbage_collect(), % It may never run again, and would keep its last messages.
            Door#{claims := Claims, pid := get(?OWNER), adopted_for := none, backlog := ignored};
        false ->
            Door#{claims := Claims}
    end.

%% A subject cannot take the policy's message, so the listeners get it.
conflict(Name, #{claims := Claims} = Door) ->
    case remora_relay_claims:had({name, Name}, Claims) of
        true ->
            remora_subscriptions:event({name_lost, Name, none}),
            remora_log:own(warning, "~ts went to another process of the cluster",
                           [label({name, Name})]),
            with_claims(remora_relay_claims:lose({name, Name}, Claims), Door);
        false -> Door
    end.

%% The linked process gets the signal that the relay's own exit would have sent.
-spec pass_on_exit(Reason :: term(), map()) -> map().
pass_on_exit({name_conflict, {Scope, Key}, _} = Reason, #{claims := Claims} = Door)
  when is_atom(Scope) ->
    Name = {scope, atom_to_binary(Scope), name, Key},
    Loser = case Door of
                #{adopted_for := Name, pid := Adopter} -> Adopter;
                _ -> get(?OWNER)
            end,
    _ = remora_relay_claims:had(Name, Claims) andalso exit(Loser, Reason),
    with_claims(remora_relay_claims:release(Name, Claims), Door);
pass_on_exit(Reason, #{pid := Pid} = Door) ->
    _ = Reason =/= normal andalso get(?DOOR) =:= claimed andalso exit(Pid, Reason),
    Door.

pass_on(Term, #{forward := Forward, busy := Busy} = Door) ->
    ok = atomics:put(Busy, 1, 1),
    try forward(Forward, Term) of
        nil -> Door;
        {error, Why} -> refuse(Term, Why, Door)
    catch
        Class:Reason:Stack -> refuse(Term, remora_failure:describe({Class, Reason, Stack}), Door)
    after
        atomics:put(Busy, 1, 0)
    end.

-spec forward(forward(), term()) -> nil | {error, binary()}.
forward({forward, Decode, Send}, Term) ->
    case Decode(Term) of
        {ok, Message} -> Send(Message);
        {error, _} = Error -> Error
    end.

refuse(Term, Cause, #{claims := Claims} = Door) ->
    Why = remora_text:cut(remora_text:text(Cause), ?WHY_BYTES),
    Logged = dropped(Why, remora_relay_claims:only(Claims), Door),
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
label({group, Scope, Group, _Subject}) -> ["the group \"", remora_text:text(Group), "\" of the pg scope ", Scope];
label({scope, Scope, name, Key}) ->
    ["the name \"", remora_text:text(Key), "\" of the scope ", Scope];
label({scope, Scope, member, Key, _Subject}) ->
    ["the group \"", remora_text:text(Key), "\" of the scope ", Scope];
label(_) -> ["a subject of ", pid_to_list(get(?OWNER))].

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
