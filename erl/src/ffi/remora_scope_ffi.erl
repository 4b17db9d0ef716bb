%%% @doc remora_scope as Gleam's module sees it. Keys and metadata are terms that its codecs have made.
%%% @private
-module(remora_scope_ffi).

-export([start/2, stop/1, register/5, register_fenced/4, holds/3, re_register/4, unregister/2, lookup/2]).
-export([names/2, count/1, join/4, leave/3, members/2, broadcast/4, broadcast_local/3, subscribe/3]).
-export([token/2, update_metadata/3, register_many/2, join_many/2, local_members/2, await/3]).
-export([count_members/2, groups/2, is_reachable/2, watch/4]).
-export([enter_name/4, enter_fenced/4, enter_moved/4, enter_group/4, leave_subject/3]).
-compile({no_auto_import, [register/2, unregister/1]}).

-define(LOOK_MS, 100). % No event says that remora or a scope has started.

-type text() :: binary().
-type result(Value) :: {ok, Value} | {error, term()}.
-type encoded() :: result({Key :: term(), pid(), Metadata :: term()}).
-type owned() :: {Subject :: term(), Owner :: pid()}.
-type receiver() :: {Subject :: term(), Owner :: pid(), remora_relay:forward()}.

%% The latest option comes first, and counts.
-spec start(text(), [{policy | grace | claim_wait, term()}]) -> result(nil).
start(Scope, Options) ->
    Given = maps:from_list([{case Key of policy -> conflict; _ -> Key end, Value} || {Key, Value} <- lists:reverse(Options)]),
    case remora_atoms:scope(Scope) of
        {ok, Atom} -> answer(remora_scope:start(Atom, Given));
        {error, Reason} -> {error, atom_error(Reason)}
    end.

-spec stop(text()) -> result(nil).
stop(Scope) -> in(Scope, fun remora_scope:stop/1).

-spec register(text(), term(), pid(), term(), arbitrated | eventual) -> result(nil).
register(Scope, Key, Pid, Metadata, Mode) ->
    in(Scope, fun(S) -> remora_scope:register(S, Key, Pid, Metadata, #{mode => Mode}) end).

-spec register_fenced(text(), term(), pid(), term()) -> result(remora_election:token()).
register_fenced(Scope, Key, Pid, Metadata) ->
    in(Scope, fun(S) -> remora_scope:register(S, Key, entrant(S, Key, Pid), Metadata, #{mode => fenced}) end).

-spec holds(text(), term(), pid()) -> result(remora_election:token()).
holds(Scope, Key, Pid) -> in(Scope, fun(S) -> remora_scope:holds(S, Key, entrant(S, Key, Pid)) end).

-spec re_register(text(), term(), pid(), term()) -> result(nil).
re_register(Scope, Key, Pid, Metadata) ->
    in(Scope, fun(S) ->
        Next = entrant(S, Key, Pid),
        Former = name_relay(S, Key) -- [Next],
        case Former =/= [] andalso is_actor(Next) of
            true -> {error, {refused, <<"an actor would discard the name's messages; use scope.re_register_subject">>}};
            false -> released(remora_scope:re_register(S, Key, Next, Metadata), Former,
                              {scope, Scope, name, Key})
        end
    end).

%% A process that has the name by a subject is listed as that subject's relay.
entrant(S, Key, Pid) ->
    hd([Relay || Relay <- name_relay(S, Key), remora_relay:owners([Relay], 0) =:= [{ok, Pid}]] ++ [Pid]).

is_actor(Pid) ->
    case node(Pid) =:= node() andalso proc_lib:initial_call(Pid) of
        {gleam@otp@actor, _, _} -> true;
        _ -> false
    end.

-spec unregister(text(), term()) -> result(nil).
unregister(Scope, Key) ->
    in(Scope, fun(S) ->
        Relays = name_relay(S, Key),
        released(remora_scope:unregister(S, Key), Relays, {scope, Scope, name, Key})
    end).

-spec token(text(), term()) -> result(remora_election:token()).
token(Scope, Key) -> in(Scope, fun(S) -> remora_scope:token(S, Key) end).

-spec update_metadata(text(), term(), term()) -> result(nil).
update_metadata(Scope, Key, Metadata) -> in(Scope, fun(S) -> remora_scope:update_metadata(S, Key, Metadata) end).

-spec register_many(text(), [encoded()]) -> [result(nil)].
register_many(Scope, Entries) -> many(Scope, Entries, fun remora_scope:register_many/2).

-spec join_many(text(), [encoded()]) -> [result(nil)].
join_many(Scope, Entries) -> many(Scope, Entries, fun remora_scope:join_many/2).

%% An entry that could not be encoded keeps its error and its place.
many(Scope, Entries, Write) ->
    Valid = [Entry || {ok, Entry} <- Entries],
    case in(Scope, fun(S) -> {ok, Write(S, Valid)} end) of
        {ok, Answers} -> merge(Entries, lists:map(fun answer/1, Answers));
        {error, _} = Error -> merge(Entries, [Error || _ <- Valid])
    end.

merge([], []) -> [];
merge([{ok, _} | Entries], [Answer | Answers]) -> [Answer | merge(Entries, Answers)];
merge([Error | Entries], Answers) -> [Error | merge(Entries, Answers)].

-spec local_members(text(), term()) -> result([{pid(), term()}]).
local_members(Scope, Group) -> in(Scope, fun(S) -> remora_scope:local_members(S, Group) end).

-spec lookup(text(), term()) -> result({pid(), term()}).
lookup(Scope, Key) -> in(Scope, fun(S) -> remora_scope:lookup(S, Key) end).

-spec await(text(), term(), integer()) -> result({pid(), term()}).
await(Scope, Key, Ms) -> await_until(Scope, Key, remora_time:deadline(remora_time:limited(Ms))).

await_until(Scope, Key, Deadline) ->
    case {lookup(Scope, Key), min(?LOOK_MS, remora_time:left(Deadline))} of
        {{error, _}, Left} when Left > 0 ->
            await_change(Scope, Key, Left),
            await_until(Scope, Key, Deadline);
        {Result, _} -> Result
    end.

%% The name may have been registered just before the subscription began.
await_change(Scope, Key, Ms) ->
    case in(Scope, fun(S) -> remora_scope:subscribe(S, {name, Key}) end) of
        {ok, Ref} ->
            Wait = case lookup(Scope, Key) of {ok, _} -> 0; {error, _} -> Ms end,
            _ = remora_subscriptions:await_event(Ref, Wait),
            _ = remora_scope:unsubscribe(Ref),
            ok;
        {error, _} -> timer:sleep(Ms)
    end.

-spec join(text(), term(), pid(), term()) -> result(nil).
join(Scope, Group, Pid, Metadata) -> in(Scope, fun(S) -> remora_scope:join(S, Group, Pid, Metadata) end).

-spec leave(text(), term(), pid()) -> result(nil).
leave(Scope, Group, Pid) -> in(Scope, fun(S) -> remora_scope:leave(S, Group, Pid) end).

-spec members(text(), term()) -> result([{pid(), term()}]).
members(Scope, Group) -> in(Scope, fun(S) -> remora_scope:members(S, Group) end).

-spec count_members(text(), term()) -> result(non_neg_integer()).
count_members(Scope, Group) -> in(Scope, fun(S) -> remora_scope:count_members(S, Group) end).

-spec groups(text(), text()) -> result([text()]).
groups(Scope, Prefix) -> in(Scope, fun(S) -> remora_scope:groups(S, Prefix) end).

-spec is_reachable(text(), pid()) -> result(boolean()).
is_reachable(Scope, Pid) -> in(Scope, fun(S) -> {ok, remora_scope:is_reachable(S, Pid)} end).

%% The inner result tells of the message's size, which Gleam puts into words.
-spec broadcast(text(), term(), term(), boolean()) -> result(result(non_neg_integer())).
broadcast(Scope, Group, Message, Wait) ->
    in(Scope, fun(S) -> sent(remora_scope:broadcast(S, Group, Message, #{wait => Wait})) end).

-spec broadcast_local(text(), term(), term()) -> result(result(non_neg_integer())).
broadcast_local(Scope, Group, Message) ->
    in(Scope, fun(S) -> sent(remora_scope:broadcast_local(S, Group, Message)) end).

sent({ok, _} = Count) -> {ok, Count};
sent({error, {too_large, _, _}} = TooLarge) -> {ok, TooLarge};
sent({error, _} = Error) -> Error.

-spec names(text(), text()) -> result([{text(), pid(), term()}]).
names(Scope, Prefix) -> in(Scope, fun(S) -> remora_scope:names(S, Prefix) end).

-spec count(text()) -> result({non_neg_integer(), non_neg_integer()}).
count(Scope) ->
    in(Scope, fun(S) ->
        case remora_scope:count(S) of
            {ok, #{names := Names, members := Members}} -> {ok, {Names, Members}};
            {error, _} = Error -> Error
        end
    end).

%% Changes as the type Change of scope.gleam.
-spec subscribe(text(), pid(), fun((tuple()) -> nil)) -> result(pid()).
subscribe(Scope, Owner, Tell) ->
    Listen = fun(S) ->
        case remora_relay:listen(Owner, fun() -> remora_scope:subscribe(S) end, fun(Event) -> Tell(change(Event)) end, fun() -> ok end) of
            {ok, Pid, _} -> {ok, Pid};
            {error, _} -> {error, not_running}
        end
    end,
    in(Scope, Listen).

change({registered, Key, Pid, Metadata}) -> {entered, name, Key, Pid, Metadata};
change({joined, Group, Pid, Metadata}) -> {entered, member, Group, Pid, Metadata};
change({unregistered, Key, Pid, Reason}) -> {exited, name, Key, Pid, Reason};
change({left, Group, Pid, Reason}) -> {exited, member, Group, Pid, Reason}.

%% Tell gets the type MemberEvent of scope.gleam, with metadata that is not yet decoded.
-spec watch(text(), term(), pid(), fun((tuple()) -> term())) -> result({pid(), [{pid(), term()}]}).
watch(Scope, Group, Owner, Tell) ->
    in(Scope, fun(S) ->
        remora_relay:listen(Owner, fun() -> remora_scope:watch(S, Group) end,
                            fun(Event) -> Tell(member_event(Event)) end, fun() -> ok end)
    end).

member_event({joined, Pid, Metadata}) -> {member_joined, {entry, Pid, Metadata}};
member_event({updated, Pid, Metadata, Previous}) -> {member_updated, {entry, Pid, Metadata}, Previous};
member_event({left, Pid, Metadata}) -> {member_left, {entry, Pid, Metadata}}.

%% ---- Subjects -------------------------------------------------------------------------------------------------------

-spec enter_name(text(), term(), term(), receiver()) -> result(nil).
enter_name(Scope, Key, Metadata, Receiver) ->
    enter(Scope, name, Key, Receiver, fun(Relay) -> register(Scope, Key, Relay, Metadata, arbitrated) end).

-spec enter_fenced(text(), term(), term(), receiver()) -> result(remora_election:token()).
enter_fenced(Scope, Key, Metadata, Receiver) ->
    enter(Scope, name, Key, Receiver, fun(Relay) -> register_fenced(Scope, Key, Relay, Metadata) end).

-spec enter_moved(text(), term(), term(), receiver()) -> result(nil).
enter_moved(Scope, Key, Metadata, Receiver) ->
    enter(Scope, name, Key, Receiver, fun(Relay) -> re_register(Scope, Key, Relay, Metadata) end).

-spec enter_group(text(), term(), term(), receiver()) -> result(nil).
enter_group(Scope, Group, Metadata, Receiver) ->
    enter(Scope, member, Group, Receiver, fun(Relay) -> join(Scope, Group, Relay, Metadata) end).

%% A subject that enters again has the same relay, so that only changes the metadata.
enter(_, _, _, {_, Owner, _}, _) when node(Owner) =/= node() -> {error, not_local};
enter(Scope, Kind, Key, {Subject, Owner, Forward}, Put) ->
    case in(Scope, fun(S) -> {ok, prepare_claim(S, Kind, Key, Subject)} end) of
        {ok, Claim} ->
            case remora_relay_pool:with_relay(Owner, Claim, Forward, Put) of
                {error, no_owner} -> {error, withdrawn};
                Result -> Result
            end;
        {error, _} = Error -> Error
    end.

-spec leave_subject(text(), term(), owned()) -> result(nil).
leave_subject(_, _, {_, Owner}) when node(Owner) =/= node() -> {error, not_local};
leave_subject(Scope, Group, {Subject, Owner}) ->
    Claim = {scope, Scope, member, Group, Subject},
    in(Scope, fun(S) ->
        case remora_relay_pool:find(Owner, Claim) of
            [Relay | _] -> released(remora_scope:leave(S, Group, Relay), [Relay], Claim);
            [] -> absent(remora_scope:lookup(S, Group)) % It tells whether the scope runs.
        end
    end).

absent({error, Reason} = Error) when Reason =:= not_running; element(1, Reason) =:= no_scope -> Error;
absent(_) -> {error, not_there}.

%% The relay of an actor's previous run may still hold the name for a moment.
prepare_claim(S, name, Key, _Subject) ->
    lists:foreach(fun remora_relay:await_orphan/1, name_relay(S, Key)),
    {scope, atom_to_binary(S), name, Key};
prepare_claim(S, member, Group, Subject) ->
    {scope, atom_to_binary(S), member, Group, Subject}.

name_relay(S, Key) ->
    [Pid || {ok, Pid, _} <- [remora_scope:lookup(S, Key)],
            lists:member(Pid, remora_relay_index:find({scope, atom_to_binary(S), name, Key}))].

released(ok, Relays, Claim) ->
    lists:foreach(fun(Relay) -> remora_relay_pool:release(Relay, Claim) end, Relays);
released({error, _} = Error, _, _) ->
    Error.

%% ---- Answers --------------------------------------------------------------------------------------------------------

%% A scope that is no atom was never started.
in(Scope, Do) ->
    case remora_atoms:find(Scope) of
        {ok, Atom} -> answer(Do(Atom));
        error -> {error, {no_scope, Scope}}
    end.

answer(ok) -> {ok, nil};
answer({ok, Pid, Metadata}) -> {ok, {Pid, Metadata}};
answer({ok, Value}) -> {ok, Value};
answer({error, {no_scope, Scope}}) -> {error, {no_scope, atom_to_binary(Scope)}};
answer({error, {taken, Pid}}) -> {error, {taken, Pid}};
answer({error, {refused, _}} = Refused) -> Refused;
answer({error, {option, Key, Text}}) ->
    {error, {refused, iolist_to_binary(["invalid option ", remora_text:text(Key), ": ", remora_text:text(Text)])}};
answer({error, Why}) when Why =:= timeout; Why =:= not_running -> {error, {unavailable, Why}};
answer({error, Why}) when Why =:= not_found; Why =:= not_there; Why =:= not_held; Why =:= not_fenced -> {error, not_found};
answer({error, draining}) -> {error, {refused, <<"this node is draining">>}};
answer({error, Why}) when Why =:= not_configured; Why =:= not_started -> {error, no_election};
answer({error, Why}) when Why =:= not_local; Why =:= key_too_large; Why =:= metadata_too_large; Why =:= full;
                          Why =:= busy; Why =:= withdrawn; Why =:= no_leader; Why =:= fenced -> {error, Why};
answer({error, Why}) -> {error, {refused, unicode:characters_to_binary(io_lib:format("~0tp", [Why]))}}.

atom_error({atom_budget, Limit}) -> {atom_budget_spent, Limit};
atom_error({_, Text}) -> {no_such_atom, Text};
atom_error(badarg) -> {refused, <<"no text in UTF-8">>}.
