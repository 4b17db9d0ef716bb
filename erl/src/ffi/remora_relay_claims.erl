%%% @doc The names and groups that list a relay, or are about to. It runs in the relay, and keeps
%%% the relay's entries in remora_relay_index.
%%%
%%% A global name needs a relay to itself: `global' gives a process one name, and kills it in a
%%% conflict. All other claims of a subject and codec share one. A relay without claims is idle.
%%%
%%%   a claim                   the relays that have it, each with its owner
%%%   free_key/2                those of a subject and codec that have no global name
%%%   {names, Owner}            each name of the owner's relays, the least recently reviewed first
%%%   {idle, Owner}             the owner's idle relays
%%% @private
-module(remora_relay_claims).

-export([new/2, accepts/3, add/2, settle/3, release/2, review/2, lose/2]).
-export([only/1, is_idle/1, had/2, was_listed/1, is_name/1, free_key/2]).

-export_type([claim/0, claims/0, outcome/0]).

-define(LAPSED_MAX, 2).

-type claim() :: {name, Name :: term()}
               | {group, Scope :: term(), Group :: term(), Subject :: term()}
               | {scope, Scope :: binary(), name, Key :: term()}
               | {scope, Scope :: binary(), member, Group :: term(), Subject :: term()}
               | {subjects, Owner :: pid(), Decode :: function()}.
%% A write that has timed out is `unknown'. A `revoked' one may have been listed for a moment.
-type outcome() :: granted | refused | revoked | unknown.

-record(claim, {writes = 0 :: non_neg_integer(), % These are in flight.
                grants = 0 :: non_neg_integer(), % Only `pg' lists a process more than once.
                is_unknown = false :: boolean()}).
-record(claims, {owner :: pid(),
                 forward :: remora_relay:forward(),
                 all = #{} :: #{claim() => #claim{}},
                 %% A review can find that a name is lost just before the conflict's signal arrives.
                 lapsed = [] :: [claim()],
                 was_listed = false :: boolean()}).
-opaque claims() :: #claims{}.

-spec new(Owner :: pid(), remora_relay:forward()) -> claims().
new(Owner, Forward) ->
    ok = remora_relay_index:add(free_key(Owner, Forward), none),
    #claims{owner = Owner, forward = Forward}.

%% @doc To enter a scope again only changes the metadata, whatever the codec.
-spec accepts(claim(), remora_relay:forward(), claims()) -> boolean().
accepts({name, _} = Name, Forward, #claims{forward = Forward, all = All}) ->
    map_size(All) =:= 0 orelse All =:= #{Name => #claim{is_unknown = true}};
accepts(_Shared, Forward, #claims{forward = Forward} = Claims) ->
    not has_global_name(Claims);
accepts(Claim, {forward, _, Send}, #claims{forward = {forward, _, Send}, all = All})
  when element(1, Claim) =:= scope, is_map_key(Claim, All) ->
    is_listed(Claim);
accepts(_Claim, _Forward, _Claims) ->
    false.

-spec has_global_name(claims()) -> boolean().
has_global_name(Claims) ->
    case only(Claims) of
        {name, _} -> true;
        _ -> false
    end.

-spec add(claim(), claims()) -> claims().
add(Claim, #claims{all = All} = Claims) when is_map_key(Claim, All) ->
    update(Claim, fun(#claim{writes = Writes} = C) -> C#claim{writes = Writes + 1} end, Claims);
add(Claim, #claims{owner = Owner, forward = Forward, all = All} = Claims) ->
    _ = [remora_relay_index:add(Key, Item) || {Key, Item} <- entries(Owner, Claim)],
    _ = [remora_relay_index:remove({idle, Owner}, none) || map_size(All) =:= 0],
    _ = [remora_relay_index:remove(free_key(Owner, Forward), none) || {name, _} <- [Claim]],
    Claims#claims{all = All#{Claim => #claim{writes = 1}}}.

-spec settle(claim(), outcome(), claims()) -> claims().
settle(Claim, Outcome, #claims{was_listed = WasListed} = Claims) ->
    Settle = fun(#claim{writes = Writes} = C) ->
                     settled(Claim, Outcome, C#claim{writes = Writes - 1})
             end,
    update(Claim, Settle, Claims#claims{was_listed = WasListed orelse Outcome =/= refused}).

-spec settled(claim(), outcome(), #claim{}) -> #claim{}.
settled({group, _, _, _}, granted, #claim{grants = Grants} = C) -> C#claim{grants = Grants + 1};
settled(_Claim, granted, C) -> C#claim{grants = 1, is_unknown = false};
settled(_Claim, unknown, C) -> C#claim{is_unknown = true};
settled(_Claim, _RefusedOrRevoked, C) -> C.

%% @doc Another caller may have registered the name again meanwhile.
-spec release(claim(), claims()) -> claims().
release(Claim, Claims) ->
    case is_name(Claim) andalso is_listed(Claim) of
        true -> Claims;
        false -> lose(Claim, Claims)
    end.

-spec review(claim(), claims()) -> claims().
review(Name, #claims{owner = Owner, all = All, lapsed = Lapsed} = Claims)
  when is_map_key(Name, All) ->
    ok = remora_relay_index:add({names, Owner}, Name),
    case is_listed(Name) of
        true -> Claims;
        false -> lose(Name, Claims#claims{lapsed = lists:sublist([Name | Lapsed], ?LAPSED_MAX)})
    end;
review(_Name, Claims) ->
    Claims.

-spec lose(claim(), claims()) -> claims().
lose(Claim, Claims) ->
    Lose = fun(#claim{grants = Grants, is_unknown = IsUnknown} = C) ->
                   MayStay = IsUnknown andalso Grants > 0 andalso element(1, Claim) =:= group,
                   C#claim{grants = max(0, Grants - 1), is_unknown = MayStay}
           end,
    update(Claim, Lose, Claims).

-spec update(claim(), fun((#claim{}) -> #claim{}), claims()) -> claims().
update(Claim, Change, #claims{all = All} = Claims) when is_map_key(Claim, All) ->
    case Change(map_get(Claim, All)) of
        Unused when Unused =:= #claim{} -> remove(Claim, Claims);
        Changed -> Claims#claims{all = All#{Claim := Changed}}
    end;
update(_Claim, _Change, Claims) ->
    Claims.

-spec remove(claim(), claims()) -> claims().
remove(Claim, #claims{owner = Owner, forward = Forward, all = All} = Claims) ->
    _ = [remora_relay_index:remove(Key, Item) || {Key, Item} <- entries(Owner, Claim)],
    _ = [remora_relay_index:add({idle, Owner}, none) || map_size(All) =:= 1],
    _ = [remora_relay_index:add(free_key(Owner, Forward), none) || {name, _} <- [Claim]],
    Claims#claims{all = maps:remove(Claim, All)}.

-spec entries(pid(), claim()) -> [{Key :: tuple(), Item :: term()}].
entries(Owner, Claim) -> [{Claim, Owner} | [{{names, Owner}, Claim} || is_name(Claim)]].

%% While remora is away, a name may still be kept.
-spec is_listed(claim()) -> boolean().
is_listed({name, Name}) ->
    lists:member(remora_registry:whereis(Name), [{ok, self()}, {error, not_running}]);
is_listed({scope, Scope, name, Key}) ->
    case remora_scope:lookup(binary_to_existing_atom(Scope), Key) of
        {ok, Pid, _} -> Pid =:= self();
        {error, Reason} -> Reason =:= not_running
    end;
is_listed(_Membership) ->
    true.

-spec only(claims()) -> claim() | none.
only(#claims{all = All}) when map_size(All) =:= 1 -> hd(maps:keys(All));
only(#claims{}) -> none.

-spec is_idle(claims()) -> boolean().
is_idle(#claims{all = All}) -> map_size(All) =:= 0.

%% @doc It is false for a name that was released.
-spec had(claim(), claims()) -> boolean().
had(Name, #claims{all = All, lapsed = Lapsed}) ->
    is_map_key(Name, All) orelse lists:member(Name, Lapsed).

%% @doc It is false if no process can have a handle of the relay.
-spec was_listed(claims()) -> boolean().
was_listed(#claims{was_listed = WasListed}) -> WasListed.

-spec is_name(claim()) -> boolean().
is_name({name, _}) -> true;
is_name({scope, _, name, _}) -> true;
is_name(_) -> false.

-spec free_key(Owner :: pid(), remora_relay:forward()) -> tuple().
free_key(Owner, Forward) -> {free, Owner, erlang:phash2(Forward)}.
