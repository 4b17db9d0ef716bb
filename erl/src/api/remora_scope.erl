%%% @doc Native scopes: names and groups of the whole cluster for many entries, kept by the companions among themselves.
%%%
%%% {@link remora_registry} and {@link remora_groups} are OTP's `global' and `pg', which every node takes part in, and are right
%%% for a few thousand names. A native scope is for devices, sessions, rooms and carts, a million of them: every VM with a
%%% companion that starts the scope finds them, and reads ask nobody.
%%%
%%% ```
%%% ok = remora_scope:start(devices),
%%% ok = remora_scope:register(devices, {sensor, 7}, self(), #{room => <<"kitchen">>}),
%%% {ok, Pid, #{room := <<"kitchen">>}} = remora_scope:lookup(devices, {sensor, 7}),
%%% true = Pid =:= self().
%%% '''
%%%
%%% A name has one holder: of several that ask at the same time on several nodes, one gets `ok', while these are connected
%%% (`mode => arbitrated'). With `mode => eventual' nobody is asked, and the answer is there at once. Two sides of a cut may both
%%% give a name away; when they meet, the scope's policy decides, and the process that loses exits with `{name_conflict,
%%% {Scope, Key}, Holder}'. A name of a VM that hung always loses against a process that took it meanwhile.
%%% With `mode => fenced' only the side that has the majority gives it away, and each holder has a token
%%% that is greater than all before it. cnode/doc/scope_protocol.md says who can say yes when, and why.
%%%
%%% Entries are of processes of this VM; they go when the process ends. Metadata is any term of up to 4 KiB, a key one of up to
%%% 1 KiB. While the companion restarts, only arbitrated and fenced registrations wait for it; everything else goes on.
%%%
%%% It is a `via' module: `{via, remora_scope, {Scope, Key}}' names a gen_server. Make that a `temporary' child: the
%%% loser of a conflict cannot be restarted, and its attempts would exhaust the supervisor.
-module(remora_scope).

-export([start/1, start/2, stop/1, scopes/0]).
-export([register/3, register/4, register/5, register_many/2, re_register/3, re_register/4, unregister/2, update_metadata/3]).
-export([lookup/2, whereis/2, is_reachable/2, token/2, holds/2, holds/3, names/2, count/1]).
-export([join/3, join/4, join_many/2, leave/3, members/2, local_members/2, count_members/2, groups/2]).
-export([broadcast/3, broadcast/4, broadcast_local/3, multi_call/3, multi_call/4]).
-export([subscribe/1, subscribe/2, watch/2, unsubscribe/1]).
%% via
-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).

-compile({no_auto_import, [register/2, unregister/1, whereis/1]}).

-export_type([scope/0, key/0, metadata/0, options/0, mode/0, error/0, event/0, member_event/0]).

-type scope() :: atom().
-type key() :: term().
-type metadata() :: term().
%% conflict: who keeps a name that two have after a cut; keep_first. grace: how long entries stay when the connection to their
%% node is lost, and names when membership has declared their VM dead; 5 s. claim_wait: how long a registration waits for a
%% companion that says nothing; 1 s. All nodes should have the same.
-type options() :: #{conflict => keep_first | keep_last, grace => Ms :: non_neg_integer(), claim_wait => Ms :: pos_integer()}.
-type mode() :: arbitrated | eventual | fenced.
%% taken: another process has it. not_local: the process is not of this VM. full: this VM has as many entries as may be. busy:
%% too many registrations wait. withdrawn: the process ended, or the name was unregistered, before all had answered.
%% timeout: no answer in time; it is withdrawn, unless it had just succeeded. no_leader, not_configured, not_started: of the election, which
%% fenced names need. fenced: such a name is not given from one process to another.
%% A fenced name is also `full' at the cluster's limit of named elections, and `draining' if its
%% time runs out on a node that drains.
-type error() :: {taken, pid()} | not_local | key_too_large | metadata_too_large | full | busy | withdrawn
               | no_leader | not_configured | not_started | fenced | {no_scope, scope()} | badarg
               | draining | timeout | not_running.
%% Reasons: dropped by request, its process ended, it gave way to another holder, its node is gone.
-type event() :: {registered, key(), pid(), metadata()} | {unregistered, key(), pid(), reason()}
               | {joined, key(), pid(), metadata()} | {left, key(), pid(), reason()}.
-type reason() :: dropped | ended | conflict | gone.
-type member_event() :: {joined, pid(), metadata()}
                      | {updated, pid(), metadata(), Previous :: metadata()}
                      | {left, pid(), metadata()}.

%% ---- scopes -----------------------------------------------------------------------------------------------------------

%% @equiv start(Scope, #{})
-spec start(scope()) -> ok | {error, term()}.
start(Scope) -> start(Scope, #{}).

%% @doc Takes part in it from here on, also after a restart of the companion. It is no error when it runs; its options stay
%% as they are.
-spec start(scope(), options()) -> ok | {error, term()}.
start(Scope, Options) when is_atom(Scope), is_map(Options) ->
    case not is_pattern(Scope) andalso remora_store:write({start, {scope, Scope}, Options}) of
        false -> {error, badarg};
        {ok, running} -> ok;
        Answer -> done(Answer)
    end;
start(_, _) -> {error, badarg}.

%% ETS takes these for any scope.
is_pattern('_') -> true;
is_pattern(Scope) -> re:run(atom_to_binary(Scope), "^\\$[0-9]+$", [{capture, none}]) =:= match.

%% @doc With all that this VM has in it. Others hear of it at once.
-spec stop(scope()) -> ok | {error, error()}.
stop(Scope) when is_atom(Scope) -> done(remora_store:write({stop, {scope, Scope}}));
stop(_) -> {error, badarg}.

-spec scopes() -> {ok, [scope()]} | {error, not_running}.
scopes() -> read(fun remora_scopes:started/0, fun(Scopes) -> {ok, Scopes} end).

%% ---- names ------------------------------------------------------------------------------------------------------------

%% @equiv register(Scope, Key, Pid, [], #{})
-spec register(scope(), key(), pid()) -> ok | {error, error()}.
register(Scope, Key, Pid) -> register(Scope, Key, Pid, []).

%% @equiv register(Scope, Key, Pid, Metadata, #{})
-spec register(scope(), key(), pid(), metadata()) -> ok | {error, error()}.
register(Scope, Key, Pid, Metadata) -> register(Scope, Key, Pid, Metadata, #{}).

%% @doc A process that has the name already gets the metadata. In the mode `fenced' the answer has the token. Let the process give
%% it to what it writes to, and have that refuse a lower one than it has seen.
-spec register(scope(), key(), pid(), metadata(), #{mode => mode(), timeout => timeout()}) ->
    ok | {ok, remora_election:token()} | {error, error()}.
register(Scope, Key, Pid, Metadata, Options) when is_atom(Scope), is_pid(Pid), is_map(Options) ->
    Timeout = case Options of
                  #{timeout := Given} -> Given;
                  #{} -> remora_state:call_timeout()
              end,
    case maps:get(mode, Options, arbitrated) of
        fenced -> register_fenced(Scope, Key, Pid, Metadata, Timeout);
        Mode when Mode =:= arbitrated; Mode =:= eventual ->
            Put = {put, Scope, name, Key, Pid, Metadata, Mode},
            Deadline = remora_time:deadline(Timeout),
            registered(Put, remora_store:write(Put, Timeout), Deadline);
        _ -> {error, badarg}
    end;
register(_, _, _, _, _) -> {error, badarg}.

registered(_Put, {ok, ok}, _Deadline) -> ok;
registered({put, Scope, name, Key, _, _, _} = Put, Answer, Deadline) ->
    Again = fun(Left) -> done(remora_store:write(Put, Left)) end,
    remora_holder:register(done(Answer), Again, fun(Holder) -> is_held(Scope, Key, Holder, Deadline) end, Deadline).

register_fenced(Scope, Key, Pid, Metadata, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    Register = fun(Left) -> remora_fences:register(Scope, Key, Pid, Metadata, Left) end,
    case read(fun() -> remora_scopes:is_started(Scope) end, fun(Is) -> Is end) of
        true -> remora_holder:register(Register(Timeout), Register, fun(Holder) -> is_held(Scope, Key, Holder, Deadline) end, Deadline);
        false -> {error, {no_scope, Scope}};
        {error, _} = Error -> Error
    end.

%% Only the holder's own VM knows whether it has just ended or unregistered.
is_held(Scope, Key, Holder, Deadline) ->
    case lookup(Scope, Key) of
        {ok, Holder, _} when node(Holder) =:= node() -> true;
        {ok, Holder, _} ->
            case remora_holder:ask_node(node(Holder), {?MODULE, lookup, [Scope, Key]}, unknown, Deadline) of
                {ok, There, _} -> There =:= Holder;
                {error, not_found} -> false;
                {error, _} -> remora_holder:is_alive(Holder, Deadline);
                unknown -> true
            end;
        _ -> false
    end.

%% @doc Many at a time, in messages of thousands, each of which has the time of one call; the results in their order.
-spec register_many(scope(), [{key(), pid(), metadata()}]) -> [ok | {error, error()}].
register_many(Scope, All) ->
    Puts = [{put, Scope, name, Key, Pid, Metadata, arbitrated} || {Key, Pid, Metadata} <- All],
    Answers = many(Puts),
    Deadline = remora_time:deadline(remora_state:call_timeout()),
    lists:zipwith(fun(Put, Answer) -> registered(Put, Answer, Deadline) end, Puts, Answers).

%% @doc From a process of this VM to another one, with its metadata. Nobody sees the name free, or without a holder.
-spec re_register(scope(), key(), pid()) -> ok | {error, not_there | error()}.
re_register(Scope, Key, Pid) -> move(Scope, Key, Pid, fun(Metadata) -> Metadata end).

%% @doc The same, with other metadata.
-spec re_register(scope(), key(), pid(), metadata()) -> ok | {error, not_there | error()}.
re_register(Scope, Key, Pid, Metadata) -> move(Scope, Key, Pid, fun(_) -> Metadata end).

move(Scope, Key, Pid, Metadata) ->
    case holder(Scope, Key) of
        {ok, From, Now} when is_pid(Pid) -> write({put, Scope, name, Key, Pid, Metadata(Now), {from, From}});
        {ok, _, _} -> {error, badarg};
        {error, _} = Error -> Error
    end.

%% @doc Of a process of this VM.
-spec unregister(scope(), key()) -> ok | {error, not_there | error()}.
unregister(Scope, Key) -> write({drop, Scope, name, Key, any}).

%% @doc Of a name that a process of this VM has.
-spec update_metadata(scope(), key(), metadata()) -> ok | {error, not_there | error()}.
update_metadata(Scope, Key, Metadata) ->
    case holder(Scope, Key) of
        {ok, Pid, _} when node(Pid) =:= node() -> write({put, Scope, name, Key, Pid, Metadata, update});
        {ok, _, _} -> {error, not_local};
        {error, _} = Error -> Error
    end.

holder(Scope, Key) ->
    case lookup(Scope, Key) of
        {error, not_found} -> {error, not_there};
        Found -> Found
    end.

%% @doc From this VM's tables. A process of this VM that has ended is not found any more, at once.
-spec lookup(scope(), key()) -> {ok, pid(), metadata()} | {error, not_found | not_running | {no_scope, scope()}}.
lookup(Scope, Key) ->
    try remora_state:is_running() andalso remora_scopes:find(Scope, Key) of
        {ok, Pid, _} = Found ->
            case node(Pid) =/= node() orelse is_process_alive(Pid) of
                true -> Found;
                false -> {error, not_found}
            end;
        none -> none_in(Scope, {error, not_found});
        false -> {error, not_running}
    catch error:badarg -> {error, not_running} % the tables are gone
    end.

-spec whereis(scope(), key()) -> pid() | undefined.
whereis(Scope, Key) ->
    case lookup(Scope, Key) of
        {ok, Pid, _} -> Pid;
        {error, _} -> undefined
    end.

%% @doc False: the connection between the companions is lost, and what is known of the process may be old.
-spec is_reachable(scope(), pid()) -> boolean().
is_reachable(Scope, Pid) -> read(fun() -> remora_scopes:is_reachable(Scope, Pid) end, fun(Is) -> Is end) =:= true.

%% @doc That of the holder, as far as it is known here.
-spec token(scope(), key()) -> {ok, remora_election:token()} | {error, not_found | not_fenced | not_running}.
token(Scope, Key) ->
    read(fun() -> remora_scopes:find_stamped(Scope, Key) end,
         fun({ok, _, _, {token, Token}}) -> {ok, Token};
            ({ok, _, _, _}) -> {error, not_fenced};
            (none) -> {error, not_found}
         end).

%% @equiv holds(Scope, Key, self())
-spec holds(scope(), key()) -> {ok, remora_election:token()} | {error, not_held | remora_election:error()}.
holds(Scope, Key) -> holds(Scope, Key, self()).

%% @doc Of a process of this VM: does it surely have the fenced name at this moment, and with which token? The companion is asked.
%% `not_held' also on the side of a cut that has no majority.
-spec holds(scope(), key(), pid()) -> {ok, remora_election:token()} | {error, not_held | remora_election:error()}.
holds(Scope, Key, Pid) ->
    try remora_fences:holds(Scope, Key, Pid)
    catch error:badarg -> {error, not_running} % the tables are gone
    end.

%% @doc Names whose keys are binaries that begin with Prefix, as `<<"sensor/">>'; all binaries begin with `<<>>'. It goes through
%% all names of the scope: a million names take some tenths of a second.
-spec names(scope(), Prefix :: binary()) ->
    {ok, [{key(), pid(), metadata()}]} | {error, badarg | not_running | {no_scope, scope()}}.
names(Scope, Prefix) when is_binary(Prefix) -> listed(Scope, fun() -> remora_scopes:names(Scope, Prefix) end);
names(_, _) -> {error, badarg}.

%% @doc How many names and memberships there are on all nodes, as this VM knows it. It goes through the
%% memberships of the scope.
-spec count(scope()) ->
    {ok, #{names := non_neg_integer(), members := non_neg_integer()}} | {error, not_running | {no_scope, scope()}}.
count(Scope) ->
    read(fun() -> remora_scopes:count(Scope) end,
         fun({0, 0}) -> none_in(Scope, {ok, #{names => 0, members => 0}});
            ({Names, Members}) -> {ok, #{names => Names, members => Members}}
         end).

%% ---- groups -----------------------------------------------------------------------------------------------------------

%% @equiv join(Scope, Group, Pid, [])
-spec join(scope(), key(), pid()) -> ok | {error, error()}.
join(Scope, Group, Pid) -> join(Scope, Group, Pid, []).

%% @doc A process is a member once; joining again changes its metadata.
-spec join(scope(), key(), pid(), metadata()) -> ok | {error, error()}.
join(Scope, Group, Pid, Metadata) when is_pid(Pid) -> write({put, Scope, member, Group, Pid, Metadata, eventual});
join(_, _, _, _) -> {error, badarg}.

%% @doc Many at a time, as {@link register_many/2}.
-spec join_many(scope(), [{Group :: key(), pid(), metadata()}]) -> [ok | {error, error()}].
join_many(Scope, All) ->
    [done(Answer) || Answer <- many([{put, Scope, member, Group, Pid, Metadata, eventual} || {Group, Pid, Metadata} <- All])].

-spec leave(scope(), key(), pid()) -> ok | {error, not_there | error()}.
leave(Scope, Group, Pid) when is_pid(Pid) -> write({drop, Scope, member, Group, Pid});
leave(_, _, _) -> {error, badarg}.

-spec members(scope(), key()) -> {ok, [{pid(), metadata()}]} | {error, not_running | {no_scope, scope()}}.
members(Scope, Group) -> listed(Scope, fun() -> remora_scopes:members(Scope, Group) end).

-spec count_members(scope(), key()) -> {ok, non_neg_integer()} | {error, not_running | {no_scope, scope()}}.
count_members(Scope, Group) ->
    read(fun() -> remora_scopes:count_members(Scope, Group) end,
         fun(0) -> none_in(Scope, {ok, 0});
            (Count) -> {ok, Count}
         end).

%% @doc Those with members whose keys are binaries that begin with Prefix; see {@link names/2}.
-spec groups(scope(), Prefix :: binary()) -> {ok, [key()]} | {error, badarg | not_running | {no_scope, scope()}}.
groups(Scope, Prefix) when is_binary(Prefix) -> listed(Scope, fun() -> remora_scopes:groups(Scope, Prefix) end);
groups(_, _) -> {error, badarg}.

%% @doc Those of this VM.
-spec local_members(scope(), key()) -> {ok, [{pid(), metadata()}]} | {error, not_running | {no_scope, scope()}}.
local_members(Scope, Group) -> listed(Scope, fun() -> remora_scopes:local_members(Scope, Group) end).

%% @equiv broadcast(Scope, Group, Message, #{})
-spec broadcast(scope(), key(), term()) ->
    {ok, Count :: non_neg_integer()} | {error, not_running | {no_scope, scope()} | remora_messaging:too_large()}.
broadcast(Scope, Group, Message) -> broadcast(Scope, Group, Message, #{}).

%% @doc Sends a message to every member, and returns their number. A message
%% over `max_message_size' is sent to none. {@link remora_groups:broadcast/4} describes the option,
%% the order of messages, and what happens when a node hangs.
-spec broadcast(scope(), key(), term(), #{wait => boolean()}) ->
    {ok, Count :: non_neg_integer()}
    | {error, badarg | not_running | {no_scope, scope()} | remora_messaging:too_large()}.
broadcast(Scope, Group, Message, Options) ->
    Members = listed(Scope, fun() -> remora_scopes:member_pids(Scope, Group) end),
    remora_broadcast:send({scope, Scope, Group}, Members, Message, Options,
                          remora_scopes:kept_nodes()).

%% @doc To those of this VM.
-spec broadcast_local(scope(), key(), term()) ->
    {ok, Count :: non_neg_integer()} | {error, not_running | {no_scope, scope()} | remora_messaging:too_large()}.
broadcast_local(Scope, Group, Message) ->
    Members = listed(Scope, fun() -> remora_scopes:local_pids(Scope, Group) end),
    remora_broadcast:send({scope, Scope, Group}, Members, Message, #{}).

%% @equiv multi_call(Scope, Group, Request, CallTimeout)
-spec multi_call(scope(), key(), term()) ->
    {ok, [{pid(), Answer :: term()}], [{pid(), remora_messaging:call_error()}]} | {error, not_running | {no_scope, scope()}}.
multi_call(Scope, Group, Request) -> multi_call(Scope, Group, Request, remora_state:call_timeout()).

%% @doc A `gen_server:call' to every member at once: who has answered within the time, and who has not, and why. Answers that come
%% later are dropped.
-spec multi_call(scope(), key(), term(), timeout()) ->
    {ok, [{pid(), Answer :: term()}], [{pid(), remora_messaging:call_error()}]} | {error, not_running | {no_scope, scope()}}.
multi_call(Scope, Group, Request, Timeout) ->
    case members(Scope, Group) of
        {ok, All} ->
            Answers = remora_ask:all([Pid || {Pid, _} <- All], remora_ask:as_server(Request), Timeout),
            {ok, [{Pid, Answer} || {Pid, {ok, Answer}} <- Answers], [{Pid, Why} || {Pid, {error, Why}} <- Answers]};
        {error, _} = Error -> Error
    end.

%% ---- changes ----------------------------------------------------------------------------------------------------------

%% @doc The calling process gets `{remora_scope, Ref, Event}' for each change from here on.
-spec subscribe(scope()) -> {ok, reference()} | {error, not_running}.
subscribe(Scope) -> remora_subscriptions:subscribe({native, Scope}, self()).

%% @doc Of one name or group; or of all names and groups whose keys are binaries that begin with `{prefix, Binary}'.
-spec subscribe(scope(), {name | group, key()} | {prefix, binary()}) -> {ok, reference()} | {error, not_running}.
subscribe(Scope, {prefix, Prefix} = Of) when is_binary(Prefix) ->
    remora_subscriptions:subscribe({native, Scope, Of}, self());
subscribe(Scope, {What, _} = Of) when What =:= name; What =:= group ->
    remora_subscriptions:subscribe({native, Scope, Of}, self()).

%% @doc Returns the members of a group, and sends the caller `{remora_scope, Ref, Event}' with a
%% {@type member_event()} for each later change. Applying the events to the list always gives what
%% {@link members/2} returns. {@link unsubscribe/1} ends the watch.
-spec watch(scope(), Group :: key()) ->
    {ok, reference(), [{pid(), metadata()}]} | {error, not_running | {no_scope, scope()}}.
watch(Scope, Group) -> remora_store:subscribe({native, Scope, {watch, Group}}, self()).

%% @doc No more of them. Those that are in the caller's mailbox are taken out.
-spec unsubscribe(reference()) -> ok | {error, not_running}.
unsubscribe(Ref) -> remora_subscriptions:unsubscribe(Ref).

%% ---- via --------------------------------------------------------------------------------------------------------------

%% @doc `no' for whatever reason; {@link register/3} says which.
-spec register_name({scope(), key()}, pid()) -> yes | no.
register_name({Scope, Key} = Name, Pid) -> remora_holder:via_answer(Name, register(Scope, Key, Pid)).

-spec unregister_name({scope(), key()}) -> ok.
unregister_name({Scope, Key}) ->
    _ = unregister(Scope, Key),
    ok.

-spec whereis_name({scope(), key()}) -> pid() | undefined.
whereis_name({Scope, Key}) -> remora_holder:for_via(whereis(Scope, Key)).

%% @doc Exits `{badarg, {Name, Message}}' where nobody has the name, as global:send/2.
-spec send({scope(), key()}, term()) -> pid().
send({Scope, Key} = Name, Message) ->
    case whereis(Scope, Key) of
        undefined -> exit({badarg, {Name, Message}});
        Pid -> Pid ! Message, Pid
    end.

%% ---- answers ----------------------------------------------------------------------------------------------------------

write(Write) -> done(remora_store:write(Write)).

many(Writes) -> remora_store:write_all(Writes, fun remora_state:call_timeout/0).

done({ok, ok}) -> ok;
done({ok, {taken, Holder}}) -> {error, {taken, Holder}};
done({ok, {error, aborted}}) -> {error, busy};
done({ok, {error, Reason}}) -> {error, Reason};
done({ok, _}) -> {error, badarg};
done({error, _} = Error) -> Error.

read(Read, Done) ->
    try remora_state:is_running() andalso {read, Read()} of
        {read, Found} -> Done(Found);
        false -> {error, not_running}
    catch error:badarg -> {error, not_running} % the tables are gone
    end.

listed(Scope, Read) ->
    read(Read, fun([]) -> none_in(Scope, {ok, []});
                  (All) -> {ok, All}
               end).

none_in(Scope, None) ->
    case remora_scopes:is_started(Scope) of
        true -> None;
        false -> {error, {no_scope, Scope}}
    end.
