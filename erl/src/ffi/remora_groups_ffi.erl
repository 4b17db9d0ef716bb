%%% @doc The Erlang side of the Gleam module remora/groups.
%%% @private
-module(remora_groups_ffi).

-export([join/3, leave/3, join_door/5, leave_door/3, members/2, local_members/2, closest/2, groups/1, broadcast/4,
         broadcast_local/3, subscribe_group/4, subscribe_groups/3, start_scope/1, stop_scope/1]).

-import(remora_shared_ffi, [map_ok/2, atom_error/1, name_text/1, name_texts/1]).

-type text() :: binary().
-type forward() :: fun((term()) -> term()).

-spec join(text(), text(), pid()) -> {ok, nil} | {error, term()}.
join(Scope, Group, Pid) -> in_scope(Scope, fun(S) -> remora_groups:join(S, Group, Pid) end).

-spec leave(text(), text(), pid()) -> {ok, nil} | {error, term()}.
leave(Scope, Group, Pid) -> in_scope(Scope, fun(S) -> remora_groups:leave(S, Group, Pid) end).

-spec join_door(text(), text(), term(), pid(), remora_relay:forward()) -> {ok, nil} | {error, term()}.
join_door(Scope, Group, Subject, Owner, Forward) ->
    Join = fun(Door) -> join(Scope, Group, Door) end,
    remora_relay_pool:with_relay(Owner, {group, Scope, Group, Subject}, Forward, Join).

-spec leave_door(text(), text(), term()) -> {ok, nil} | {error, term()}.
leave_door(Scope, Group, Subject) ->
    Claim = {group, Scope, Group, Subject},
    leave_first(Claim, remora_relay_index:find(Claim)).

%% A relay outlives its membership if the scope has been stopped.
-spec leave_first(remora_relay_claims:claim(), [pid()]) -> {ok, nil} | {error, term()}.
leave_first({group, Scope, _, _}, []) ->
    case in_scope(Scope, fun(S) -> remora_pg_rows:read(S, fun() -> [] end) end) of
        {ok, []} -> {error, not_joined};
        {error, _} = Error -> Error
    end;
leave_first({group, Scope, Group, _} = Claim, [Door | Others]) ->
    case is_process_alive(Door) andalso leave(Scope, Group, Door) of
        {ok, nil} -> {ok, remora_relay_pool:release(Door, Claim)};
        {error, Reason} when Reason =/= not_joined -> {error, Reason};
        _ -> leave_first(Claim, Others)
    end.

-spec members(text(), text()) -> {ok, [pid()]} | {error, term()}.
members(Scope, Group) -> read(Scope, Group, {ok, []}, fun remora_groups:members/2).

-spec local_members(text(), text()) -> {ok, [pid()]} | {error, term()}.
local_members(Scope, Group) -> read(Scope, Group, {ok, []}, fun remora_groups:local_members/2).

-spec closest(text(), text()) -> {ok, pid()} | {error, term()}.
closest(Scope, Group) -> read(Scope, Group, {error, no_member}, fun remora_groups:closest/2).

%% To look for an atom costs more than to read a small group, so only an empty result leads to that.
read(Scope, Group, Empty, Read) ->
    case scope_atom(Scope) of
        {ok, Atom} ->
            case Read(Atom, Group) of
                Empty -> in_group(Scope, Group, Read);
                Result -> grouped(Scope, Result)
            end;
        {error, _} = Error -> Error
    end.

in_group(Scope, Group, Fun) -> in_scope(Scope, fun(S) -> Fun(S, group_term(S, Group)) end).

%% The group that a text means: the one of that text, unless only the one of the atom has members.
group_term(Scope, Group) ->
    case remora_atoms:find(Group) of
        {ok, Atom} ->
            case remora_groups:members(Scope, Atom) =/= {ok, []} andalso remora_groups:members(Scope, Group) of
                {ok, []} -> Atom;
                _ -> Group
            end;
        _ -> Group
    end.

-spec groups(text()) -> {ok, [text()]} | {error, term()}.
groups(Scope) -> name_texts(in_scope(Scope, fun remora_groups:groups/1)).

-spec broadcast(text(), text(), term(), boolean()) -> {ok, non_neg_integer()} | {error, term()}.
broadcast(Scope, Group, Term, Wait) ->
    in_group(Scope, Group, fun(S, G) -> remora_groups:broadcast(S, G, Term, #{wait => Wait}) end).

-spec broadcast_local(text(), text(), term()) -> {ok, non_neg_integer()} | {error, term()}.
broadcast_local(Scope, Group, Term) -> in_group(Scope, Group, fun(S, G) -> remora_groups:broadcast_local(S, G, Term) end).

-spec subscribe_group(text(), text(), pid(), forward()) -> {ok, {pid(), [pid()]}} | {error, term()}.
subscribe_group(Scope, Group, Owner, Forward) ->
    Subscribe = fun(S) -> fun() -> remora_groups:subscribe(S, group_term(S, Group)) end end,
    Handle = fun({What, _, Pids}) -> Forward({group_event(What), Group, Pids}) end,
    in_scope(Scope, fun(S) -> listening(remora_relay:listen(Owner, Subscribe(S), Handle, fun() -> nil end)) end).

-spec subscribe_groups(text(), pid(), forward()) -> {ok, {pid(), [{text(), [pid()]}]}} | {error, term()}.
subscribe_groups(Scope, Owner, Forward) ->
    Subscribe = fun(S) -> fun() -> remora_groups:subscribe_scope(S) end end,
    Handle = fun({What, Group, Pids}) ->
                 [Forward({group_event(What), Text, Pids}) || {ok, Text} <- [name_text(Group)]]
             end,
    map_ok(fun({Pid, Now}) -> {Pid, [{Text, Pids} || {Group, Pids} <- maps:to_list(Now), {ok, Text} <- [name_text(Group)]]} end,
           in_scope(Scope, fun(S) -> listening(remora_relay:listen(Owner, Subscribe(S), Handle, fun() -> nil end)) end)).

listening({ok, Pid, Now}) -> {ok, {Pid, Now}};
listening({error, _} = Error) -> Error.

group_event(join) -> joined;
group_event(leave) -> left.

-spec start_scope(text()) -> {ok, nil} | {error, term()}.
start_scope(Scope) ->
    case remora_atoms:scope(Scope) of
        {ok, Atom} -> grouped(Scope, remora_groups:start_scope(Atom));
        {error, Reason} -> {error, atom_error(Reason)}
    end.

-spec stop_scope(text()) -> {ok, nil} | {error, term()}.
stop_scope(Scope) -> in_scope(Scope, fun remora_groups:stop_scope/1).

%% Only start_scope/1 may make an atom: a scope that is none here does not run here.
in_scope(Scope, Fun) ->
    case scope_atom(Scope) of
        {ok, Atom} -> grouped(Scope, Fun(Atom));
        {error, _} = Error -> Error
    end.

scope_atom(<<"pg">>) -> {ok, pg};
scope_atom(Scope) ->
    case remora_atoms:existing(Scope) of
        {ok, _} = Found -> Found;
        {error, Reason} -> {error, atom_error(Reason)}
    end.

grouped(_, ok) -> {ok, nil};
grouped(_, {ok, _} = Ok) -> Ok;
grouped(Scope, {error, {no_scope, _}}) -> {error, {no_scope, Scope}};
grouped(Scope, {error, name_taken}) -> {error, {scope_name_taken, Scope}};
grouped(_, {error, system_limit}) -> {error, limit_reached};
grouped(_, {error, Why}) when Why =:= badarg; Why =:= not_local -> {error, {refused, atom_to_binary(Why)}};
grouped(_, {error, Reason}) when Reason =:= timeout; Reason =:= not_running -> {error, {unavailable, Reason}};
grouped(_, {error, _} = Error) -> Error. % not_joined, {too_large, ..}
