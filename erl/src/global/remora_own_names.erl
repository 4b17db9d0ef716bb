%%% @doc Tells what this VM's processes claim from what its `global' happens to list for them.
%%%
%%% Only a write ends a claim. A join can change the table too, but may carry a stale row, or a
%%% verdict that has not reached its loser. So two kinds of exceptions are noted in the name
%%% server, before it handles the message that causes them:
%%%
%%% <ul>
%%% <li>A row that a write removes or replaces is released, and is no claim if it returns.</li>
%%% <li>A row that a join is about to replace is displaced, and is still a claim.</li>
%%% </ul>
%%%
%%% remora_store gets `{claim_ended, Name, Pid, Successor | undefined}'.
%%% @private
-module(remora_own_names).

-export([expire/0, claims/1, as_held/1, is_claimed/2, is_released/1, has_released_any/0]).
%% The name server calls this one.
-export([note/1]).

-export_type([claim/0]).

-type claim() :: {Name :: term(), pid(), Resolver :: term(), held | replaced | dropped}.

%% Under `notify_all', neither holder keeps the name, so the claim is `revoked'.
-record(displaced, {
    name :: term(),
    pid :: pid(),
    resolver :: term(),
    how :: {replaced, Rival :: pid()} | revoked,
    at :: integer(),
    %% The node that ran the policy, if there was a conflict.
    decider :: node() | unknown,
    %% The decider could not be reached, so the policy's message may have been lost.
    is_unsure = false :: boolean()
}).

-define(DISPLACED, remora_displaced). % {Name, #displaced{}}
-define(RELEASED, remora_released).   % {{Pid, HashOfName}, Time}
-define(RELEASED_MAX, 65_536).
-define(RELEASED_MS, 3_600_000).
-define(JOIN_MS, 30_000). % By then, a join has ended and has reached its nodes or failed to.

-spec expire() -> ok.
expire() ->
    Now = erlang:monotonic_time(millisecond),
    _ = ets:select_delete(?RELEASED, [{{'_', '$1'}, [{'<', '$1', Now - ?RELEASED_MS}], [true]}]),
    Expired = [Row || {_, #displaced{at = At} = Displaced} = Row <- ets:tab2list(?DISPLACED),
                      At < Now - ?JOIN_MS, as_claims(Displaced) =:= []],
    lists:foreach(fun(Row) -> ets:delete_object(?DISPLACED, Row) end, Expired).

%% @doc It also works while remora does not run.
-spec claims(all | [Name :: term()]) -> [claim()].
claims(Which) ->
    Rows = remora_global:rows([node()], Which),
    try
        Displaced = case Which of
                        all -> ets:tab2list(?DISPLACED);
                        Names -> lists:flatmap(fun(Name) -> ets:lookup(?DISPLACED, Name) end, Names)
                    end,
        as_held(unreleased(Rows)) ++ lists:flatmap(fun({_, One}) -> as_claims(One) end, Displaced)
    catch error:badarg -> as_held(Rows)
    end.

-spec as_held([remora_global:row()]) -> [claim()].
as_held(Rows) -> [{Name, Pid, Resolver, held} || {Name, Pid, Resolver} <- Rows].

-spec is_claimed(Name :: term(), pid()) -> boolean().
is_claimed(Name, Pid) -> lists:keymember(Pid, 2, claims([Name])).

-spec is_released(remora_global:row()) -> boolean().
is_released({Name, Pid, _Resolver}) ->
    try ets:member(?RELEASED, release_key(Name, Pid))
    catch error:badarg -> false % remora has stopped.
    end.

-spec has_released_any() -> boolean().
has_released_any() -> not lists:member(ets:info(?RELEASED, size), [0, undefined]).

as_claims(#displaced{how = revoked, is_unsure = false}) ->
    [];
as_claims(#displaced{name = Name, pid = Pid, resolver = Resolver} = Displaced) ->
    IsUnsure = Displaced#displaced.is_unsure,
    case is_process_alive(Pid) andalso global:whereis_name(Name) of
        false -> [];
        Pid -> [];
        Rival when is_pid(Rival), not IsUnsure -> [{Name, Pid, Resolver, replaced}];
        _ -> [{Name, Pid, Resolver, dropped} || IsUnsure orelse not has_lost_unseen(Displaced)]
    end.

%% The rival cannot be asked, and the process may have been told that it has lost. If it took the
%% name back, the next join would tell it again. One that a conflict would have killed has had none.
has_lost_unseen(#displaced{how = {replaced, Rival}, resolver = Resolver}) ->
    not lists:member(node(Rival), [node() | nodes()]) andalso not kills(Resolver).

kills(Resolver) ->
    lists:member(Resolver, [fun global:random_exit_name/3, fun remora_policy:kill_both/3]).

unreleased(Rows) -> [Row || Row <- Rows, not is_released(Row)].

%% A name can be large.
release_key(Name, Pid) -> {Pid, erlang:phash2(Name, 1 bsl 32)}.

%% ---- In the name server -------------------------------------------------------------------------

-spec note(remora_global:event()) -> ok.
note({write, Name, Successor}) ->
    written(Name, Successor);
note({own_join, Operations, Decider}) ->
    joined(Operations, Decider);
note({other_join, Operations, Decider}) ->
    lists:foreach(fun kill_revoked_holder/1, Operations),
    joined(Operations, Decider);
note({unreachable, Node}) ->
    Since = erlang:monotonic_time(millisecond) - ?JOIN_MS,
    Unsure = [{Name, Displaced#displaced{is_unsure = true}}
              || {Name, #displaced{at = At, decider = Decider} = Displaced}
                     <- ets:tab2list(?DISPLACED),
                 At >= Since, Decider =:= Node orelse Decider =:= unknown],
    true = ets:insert(?DISPLACED, Unsure),
    remora_global:doubt_rows([node()]);
note(_Other) ->
    ok.

written(Name, Successor) ->
    ok = remora_stamps:forget(Name),
    Displaced = [Pid || {_, #displaced{pid = Pid}} <- ets:take(?DISPLACED, Name)],
    Holders = [Pid || {_, Pid, _} <- remora_global:rows([node()], [Name])],
    lists:foreach(fun(Pid) -> release(Name, Pid, Successor) end,
                  lists:usort(Holders ++ Displaced) -- [Successor]),
    true = ets:delete(?RELEASED, release_key(Name, Successor)),
    ok.

release(Name, Pid, Successor) ->
    true = ets:info(?RELEASED, size) < ?RELEASED_MAX orelse ets:delete_all_objects(?RELEASED),
    true = ets:insert(?RELEASED, {release_key(Name, Pid), erlang:monotonic_time(millisecond)}),
    {remora_store, node()} ! {claim_ended, Name, Pid, Successor},
    ok.

joined([], _Decider) ->
    ok;
joined(Operations, Decider) ->
    Holders = lists:flatmap(fun(One) -> joined_one(One, Decider) end, Operations),
    remora_global:doubt_rows(lists:usort(Holders)).

%% Returns the nodes whose rows it changes.
joined_one({insert, {Name, Pid, _Resolver}}, Decider) ->
    ok = case remora_global:registration(Name) of
             {Pid, _} = Same -> remora_stamps:keep(Name, Same);
             _ -> remora_stamps:forget(Name)
         end,
    lists:foreach(fun(Row) -> displace(Row, {replaced, Pid}, Decider) end, claimed_rows(Name)),
    [node(Holder) || Holder <- [Pid, global:whereis_name(Name)], is_pid(Holder)];
joined_one({delete, Name}, Decider) ->
    lists:foreach(fun(Row) -> revoke(Row, Decider) end, claimed_rows(Name)),
    [].

claimed_rows(Name) -> unreleased(remora_global:rows([node()], [Name])).

%% Two other nodes have given the name to nobody, and the decider may not have reached this VM.
kill_revoked_holder({delete, Name}) ->
    Doomed = [Pid || {_, Pid, Resolver} <- claimed_rows(Name),
                     Resolver =:= fun remora_policy:kill_both/3],
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Doomed);
kill_revoked_holder({insert, _Row}) ->
    ok.

%% Only `notify_all' leaves a holder running that may still be owed a message.
revoke({Name, _Pid, Resolver} = Row, Decider) ->
    case Resolver =:= fun global:notify_all_name/3 of
        true -> displace(Row, revoked, Decider);
        false -> written(Name, undefined)
    end.

displace({Name, Pid, Resolver}, How, Decider) ->
    Displaced = #displaced{name = Name, pid = Pid, resolver = Resolver, how = How,
                           decider = Decider, at = erlang:monotonic_time(millisecond)},
    ets:insert(?DISPLACED, {Name, Displaced}).
