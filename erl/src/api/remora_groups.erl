%%% @doc Process groups of the whole cluster: OTP's `pg', through the companion.
%%%
%%% What joins here is a member for `pg:get_members/2' on every node that runs the scope, and the other way round. A
%%% process may be in a group several times, and leaves it as often. It leaves when it ends. The default scope is `pg';
%%% others are started by {@link start_scope/1} or the option `pg_scopes'. Joins, leaves and reads are served in this VM,
%%% also while the companion restarts. Other nodes see a join a moment later. With a hidden companion, they all use
%%% this VM's own `pg'.
%%%
%%% Scopes are atoms; groups are any terms.
-module(remora_groups).

-export([join/2, join/3, leave/2, leave/3, start_scope/1, stop_scope/1]).
-export([members/1, members/2, local_members/1, local_members/2, members_fresh/1, members_fresh/2,
         closest/1, closest/2,
         groups/0, groups/1, scopes/0]).
-export([broadcast/2, broadcast/3, broadcast/4, broadcast_local/2, broadcast_local/3]).
-export([subscribe/1, subscribe/2, subscribe_scope/0, subscribe_scope/1, unsubscribe/1]).

-export_type([scope/0, group/0, error/0]).

-type scope() :: atom().
-type group() :: term().
-type error() :: {no_scope, scope()} | system_limit | badarg | timeout | not_running.

-define(SCOPE, pg).

%% ---- writes -----------------------------------------------------------------------------------------------------------

-spec join(group(), pid() | [pid()]) -> ok | {error, not_local | error()}.
join(Group, PidOrPids) -> join(?SCOPE, Group, PidOrPids).

%% @doc One process, or each of a list. They may be processes of any node, except beside a hidden companion: `not_local'.
-spec join(scope(), group(), pid() | [pid()]) -> ok | {error, not_local | error()}.
join(Scope, Group, PidOrPids) -> write(join, Scope, Group, PidOrPids).

-spec leave(group(), pid() | [pid()]) -> ok | {error, not_joined | error()}.
leave(Group, PidOrPids) -> leave(?SCOPE, Group, PidOrPids).

%% @doc Once for each time that it joined. `not_joined': none of them is a member through this companion.
-spec leave(scope(), group(), pid() | [pid()]) -> ok | {error, not_joined | error()}.
leave(Scope, Group, PidOrPids) -> write(leave, Scope, Group, PidOrPids).

write(Change, Scope, Group, PidOrPids) ->
    case is_atom(Scope) andalso pids(PidOrPids) of
        false -> {error, badarg};
        Pids when Change =:= join -> done((remora_mode:current()):join(Scope, Group, Pids));
        Pids -> done(remora_store:write({leave, Scope, Group, Pids}))
    end.

done({ok, ok}) -> ok;
done({ok, not_joined}) -> {error, not_joined};
done({ok, {error, _} = Error}) -> Error;
done({ok, _}) -> {error, badarg};
done({error, _} = Error) -> Error.

pids(Pid) when is_pid(Pid) -> [Pid];
pids(Pids) -> is_list(Pids) andalso lists:all(fun erlang:is_pid/1, Pids) andalso Pids.

%% @doc Takes part in a scope from here on, also after a restart of the companion. It is no error when it runs.
-spec start_scope(scope()) -> ok | {error, name_taken | error()}.
start_scope(Scope) when is_atom(Scope) -> done((remora_mode:current()):start_scope(Scope));
start_scope(_) -> {error, badarg}.

%% @doc With all memberships in it that are ours.
-spec stop_scope(scope()) -> ok | {error, error()}.
stop_scope(Scope) when is_atom(Scope) -> done(remora_store:write({stop, {pg_scope, Scope}}));
stop_scope(_) -> {error, badarg}.

%% ---- reads ------------------------------------------------------------------------------------------------------------

-spec members(group()) -> {ok, [pid()]} | {error, not_running | {no_scope, scope()}}.
members(Group) -> members(?SCOPE, Group).

%% @doc From the mirror, one for each membership. A group without members is an empty list.
-spec members(scope(), group()) -> {ok, [pid()]} | {error, not_running | {no_scope, scope()}}.
members(Scope, Group) -> (remora_mode:current()):members(Scope, Group).

-spec local_members(group()) -> {ok, [pid()]} | {error, not_running | {no_scope, scope()}}.
local_members(Group) -> local_members(?SCOPE, Group).

%% @doc Those that this VM joined.
-spec local_members(scope(), group()) -> {ok, [pid()]} | {error, not_running | {no_scope, scope()}}.
local_members(Scope, Group) -> remora_pg_rows:read(Scope, fun() -> remora_pg_rows:own(Scope, Group) end).

-spec closest(group()) -> {ok, pid()} | {error, no_member | not_running | {no_scope, scope()}}.
closest(Group) -> closest(?SCOPE, Group).

%% @doc The member to ask: one of this VM if there is one, else any. One on a node that drains only where there is no other.
-spec closest(scope(), group()) -> {ok, pid()} | {error, no_member | not_running | {no_scope, scope()}}.
closest(Scope, Group) ->
    case (remora_mode:current()):joined_here(Scope, Group) of
        {ok, [_ | _] = Joined} ->
            Pid = any(Joined),
            case node(Pid) =:= node() andalso remora_preference:is_there(node()) of
                true -> {ok, Pid};
                false -> closest_anywhere(Scope, Group)
            end;
        {ok, []} -> closest_anywhere(Scope, Group);
        {error, _} = Error -> Error
    end.

closest_anywhere(Scope, Group) ->
    case members(Scope, Group) of
        {ok, []} -> {error, no_member};
        {ok, Pids} ->
            Nodes = lists:usort([node(Pid) || Pid <- Pids]),
            Ranks = maps:from_list([{Node, {not remora_preference:is_there(Node), Node =/= node()}} || Node <- Nodes]),
            Best = remora_preference:best([{maps:get(node(Pid), Ranks), Pid} || Pid <- Pids]),
            {ok, any(Best)};
        {error, _} = Error -> Error
    end.

any([Only]) -> Only;
any(Pids) -> lists:nth(rand:uniform(length(Pids)), Pids).

-spec members_fresh(group()) -> {ok, [pid()]} | {error, error()}.
members_fresh(Group) -> members_fresh(?SCOPE, Group).

%% @doc Asks the companion. A hidden one has only a copy, so this VM's `pg' is read instead.
-spec members_fresh(scope(), group()) -> {ok, [pid()]} | {error, error()}.
members_fresh(Scope, Group) -> (remora_mode:current()):members_fresh(Scope, Group).

-spec groups() -> {ok, [group()]} | {error, not_running | {no_scope, scope()}}.
groups() -> groups(?SCOPE).

%% @doc Those that have members.
-spec groups(scope()) -> {ok, [group()]} | {error, not_running | {no_scope, scope()}}.
groups(Scope) -> (remora_mode:current()):groups(Scope).

%% @doc Those that the companion runs.
-spec scopes() -> {ok, [scope()]} | {error, not_running}.
scopes() ->
    try remora_state:is_running() andalso ets:tab2list(remora_scopes) of
        false -> {error, not_running};
        Rows -> {ok, [Scope || {Scope} <- Rows]}
    catch error:badarg -> {error, not_running}
    end.

%% ---- messages to all ----------------------------------------------------------------------------------------------------

-spec broadcast(group(), term()) -> {ok, Count :: non_neg_integer()} | {error, error() | remora_messaging:too_large()}.
broadcast(Group, Message) -> broadcast(?SCOPE, Group, Message).

%% @equiv broadcast(Scope, Group, Message, #{})
-spec broadcast(scope(), group(), term()) ->
    {ok, Count :: non_neg_integer()} | {error, error() | remora_messaging:too_large()}.
broadcast(Scope, Group, Message) -> broadcast(Scope, Group, Message, #{}).

%% @doc Sends a message to every member, once for each membership, and returns their number. Each
%% member gets the caller's broadcasts in order.
%%
%% By default, the call returns once the caller's later messages and its exit cannot overtake the
%% broadcast. That takes a copy for each member, or one for each VM and a round trip, whichever is
%% faster. `#{wait => false}' gives up that order, and needs neither.
%%
%% A node that hangs holds the caller once, for less than a second. Up to 64 MiB of broadcasts then
%% wait for it, and direct messages can overtake them. At that limit the caller waits, with either
%% option, until the node reads or its connection is lost. An unknown option is `badarg'.
-spec broadcast(scope(), group(), term(), #{wait => boolean()}) ->
    {ok, Count :: non_neg_integer()} | {error, error() | remora_messaging:too_large()}.
broadcast(Scope, Group, Message, Options) ->
    remora_broadcast:send({pg, Scope, Group}, (remora_mode:current()):recipients(Scope, Group), Message, Options, []).

-spec broadcast_local(group(), term()) ->
    {ok, Count :: non_neg_integer()} | {error, not_running | {no_scope, scope()} | remora_messaging:too_large()}.
broadcast_local(Group, Message) -> broadcast_local(?SCOPE, Group, Message).

%% @doc To those that this VM joined.
-spec broadcast_local(scope(), group(), term()) ->
    {ok, Count :: non_neg_integer()} | {error, not_running | {no_scope, scope()} | remora_messaging:too_large()}.
broadcast_local(Scope, Group, Message) ->
    remora_broadcast:send({pg, Scope, Group}, local_members(Scope, Group), Message, #{}).

%% ---- changes ------------------------------------------------------------------------------------------------------------

-spec subscribe(group()) -> {ok, reference(), [pid()]} | {error, not_running | timeout | {no_scope, scope()}}.
subscribe(Group) -> subscribe(?SCOPE, Group).

%% @doc The members now; each change after it comes to the calling process as
%% `{remora_groups, Ref, {join | leave, Group, [Pid]}}'. It outlives companions: when one is back, what is different is
%% told.
-spec subscribe(scope(), group()) -> {ok, reference(), [pid()]} | {error, not_running | timeout | {no_scope, scope()}}.
subscribe(Scope, Group) -> subscribe_to(Scope, {group, Scope, Group}).

-spec subscribe_scope() ->
    {ok, reference(), #{group() => [pid()]}} | {error, not_running | timeout | {no_scope, scope()}}.
subscribe_scope() -> subscribe_scope(?SCOPE).

%% @doc All groups of a scope.
-spec subscribe_scope(scope()) ->
    {ok, reference(), #{group() => [pid()]}} | {error, not_running | timeout | {no_scope, scope()}}.
subscribe_scope(Scope) -> subscribe_to(Scope, {scope, Scope}).

subscribe_to(Scope, Topic) ->
    remora_barrier:await_copy({pg_scope, Scope}),
    remora_store:subscribe(Topic, self()).

%% @doc No more of them. Those that are in the caller's mailbox are taken out.
-spec unsubscribe(reference()) -> ok | {error, not_running}.
unsubscribe(Ref) -> remora_subscriptions:unsubscribe(Ref).
