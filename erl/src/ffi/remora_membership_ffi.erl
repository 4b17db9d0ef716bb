%%% @doc Membership, gossip and health as Gleam's modules see them.
%%% @private
-module(remora_membership_ffi).

-export([options/1]).
%% membership
-export([start/1, stop/0, alive/0, suspect/0, members/0, members_with_status/0, leader/0, metrics/0, set_metadata/1, event/2,
         subscribe/2, all_have/1, subscribe_feature/3]).
%% gossip
-export([local_view/0, send_to/2, merge/1, pick_random/2]).
%% health
-export([node_health/1, cluster_health/0, alive_count/0, suspect_count/0, dead_count/0, greatest/0]).
%% remora_election_ffi
-export([optional/1]).

-import(remora_text, [text/1, shown/1]).

-type text() :: binary().
-type option(T) :: {some, T} | none.
-type forward() :: fun((term()) -> term()).
-type member() :: {member, text(), remora_membership:status(), non_neg_integer(), remora | beam, option(text()), option(text()),
                   [{text(), text()}]}.
-type error() :: not_started | {unavailable, timeout | not_running} | {refused, text()}.

-define(LEADER, {?MODULE, leader}). % of whom a listener was told last

%% ---- options --------------------------------------------------------------------------------------------------------

%% The latest setting comes first, and counts.
-spec options([term()]) -> remora_membership:options().
options(Settings) -> maps:from_list([setting(Setting) || Setting <- lists:reverse(Settings)]).

setting({expel, expel_never}) -> {expel, never};
setting({expel, expel_dead}) -> {expel, dead};
setting({expel, expel_blocking}) -> {expel, blocking};
setting({metadata, Pairs}) -> {metadata, maps:from_list(Pairs)};
setting(Setting) -> Setting.

%% ---- membership -----------------------------------------------------------------------------------------------------

-spec start([term()]) -> {ok, nil} | {error, term()}.
start(Settings) ->
    case remora_membership:start_service(options(Settings)) of
        ok -> {ok, nil};
        {error, {membership_option, Key, Text}} -> {error, {invalid_option, text(Key), Text}};
        {error, {no_socket, Text}} -> {error, {no_socket, text(Text)}};
        {error, Reason} -> {error, failure(Reason)}
    end.

-spec stop() -> {ok, nil} | {error, error()}.
stop() -> done(remora_membership:stop_service()).

-spec alive() -> {ok, [text()]} | {error, error()}.
alive() -> of_status(alive).

-spec suspect() -> {ok, [text()]} | {error, error()}.
suspect() -> of_status(suspect).

of_status(Status) ->
    case members_with_status() of
        {ok, Members} -> {ok, [Node || {standing, Node, S, _} <- Members, S =:= Status]};
        Error -> Error
    end.

-spec members() -> {ok, [member()]} | {error, error()}.
members() -> mapped(fun member/1, remora_membership:members()).

-spec members_with_status() -> {ok, [{standing, text(), remora_membership:status(), non_neg_integer()}]} | {error, error()}.
members_with_status() ->
    case remora_membership:members() of
        {ok, Members} ->
            Others = [{standing, text(Node), Status, Incarnation}
                      || #{node := Node, status := Status, incarnation := Incarnation} <- remora_health:without_companions(Members)],
            {ok, lists:keystore(text(node()), 2, Others, own(lists:keyfind(text(node()), 2, Others)))};
        {error, Reason} -> {error, failure(Reason)}
    end.

%% This VM is alive, whatever others believe.
own({standing, Node, _, Incarnation}) -> {standing, Node, alive, Incarnation};
own(false) -> {standing, text(node()), alive, 0}.

member(#{node := Node, status := Status, incarnation := Incarnation, kind := Kind, companion := Companion, address := Address,
         metadata := Metadata}) ->
    {member, text(Node), Status, Incarnation, Kind, optional(Companion), optional(Address),
     [{text(Key), text(Value)} || {Key, Value} <- lists:sort(maps:to_list(Metadata))]}.

-spec optional(none | binary()) -> option(text()).
optional(none) -> none;
optional(Text) -> {some, text(Text)}.

mapped(Fun, {ok, List}) -> {ok, lists:map(Fun, List)};
mapped(_, {error, Reason}) -> {error, failure(Reason)}.

-spec leader() -> {ok, text()} | {error, error()}.
leader() ->
    Greatest = case remora_membership:current_leader() of
        {ok, _} -> greatest(); % of the VMs: that one may be a companion
        Error -> Error
    end,
    case Greatest of
        {ok, _} -> Greatest;
        {error, Reason} -> {error, failure(Reason)}
    end.

-spec metrics() -> {ok, tuple()} | {error, error()}.
metrics() ->
    case remora_membership:metrics() of
        {ok, Metrics} ->
            Of = fun(Key) -> maps:get(Key, Metrics, 0) end,
            Counts = [Of(Key) || Key <- [probes, probes_failed, indirect_probes, fallback_probes, suspicions, refutations,
                                         deaths, packets_out, packets_in, bytes_out, bytes_in, syncs]],
            Refused = lists:sum([Of(Key) || Key <- [malformed, refused_malformed, refused_unknown_key, refused_not_authentic,
                                                    refused_replayed]]),
            {ok, list_to_tuple([metrics | Counts ++ [Refused]])};
        {error, Reason} -> {error, failure(Reason)}
    end.

-spec set_metadata([{text(), text()}]) -> {ok, nil} | {error, term()}.
set_metadata(Pairs) -> told(remora_membership:set_metadata(maps:from_list(Pairs))).

-spec event(text(), bitstring()) -> {ok, nil} | {error, term()}.
event(Name, Payload) -> told(remora_membership:event(Name, whole(Payload))).

%% Bits that are no bytes are filled up.
whole(Bits) when is_binary(Bits) -> Bits;
whole(Bits) -> <<Bits/bitstring, 0:(8 - bit_size(Bits) rem 8)>>.

told({error, {metadata_too_large, Bytes, Max}}) -> {error, {too_large, Bytes, Max}};
told({error, {event_too_large, Bytes, Max}}) -> {error, {too_large, Bytes, Max}};
told(Result) -> done(Result).

done(ok) -> {ok, nil};
done({error, Reason}) -> {error, failure(Reason)}.

-spec subscribe(pid(), forward()) -> {ok, pid()} | {error, error()}.
subscribe(Owner, Forward) ->
    Handle = fun({leader, _}) -> tell_leader(Forward);
                (Event) -> Forward(news(Event)), tell_leader(Forward)
             end,
    Subscribe = fun() -> _ = put(?LEADER, leader()), remora_membership:subscribe() end,
    case remora_relay:listen(Owner, Subscribe, Handle, fun() -> Forward(service_stopped) end) of
        {ok, Pid, _} -> {ok, Pid};
        {error, _} -> {error, {unavailable, not_running}}
    end.

-spec all_have(text()) -> {ok, boolean()} | {error, error()}.
all_have(Feature) ->
    case remora_membership:all_have(Feature) of
        {ok, Has} -> {ok, Has};
        {error, Reason} -> {error, failure(Reason)}
    end.

-spec subscribe_feature(pid(), text(), forward()) -> {ok, pid()} | {error, error()}.
subscribe_feature(Owner, Feature, Forward) ->
    Subscribe = fun() ->
                    case remora_membership:subscribe_feature(Feature) of
                        {ok, _, Now} = Subscribed -> Forward(Now), Subscribed;
                        {error, _} = Error -> Error
                    end
                end,
    case remora_relay:listen(Owner, Subscribe, fun({all_have, _, Has}) -> Forward(Has) end, fun() -> Forward(false) end) of
        {ok, Pid, _} -> {ok, Pid};
        {error, timeout} -> {error, {unavailable, timeout}};
        {error, _} -> {error, {unavailable, not_running}}
    end.

%% In the listener. The greatest of all members may be a companion, so each event may change the greatest of the VMs.
tell_leader(Forward) ->
    case leader() of
        {ok, Node} = Now -> put(?LEADER, Now) =/= Now andalso Forward({leader_changed, Node});
        {error, _} -> false
    end.

news({joined, Member}) -> {member_joined, member(Member)};
news({suspected, Member}) -> {member_suspected, member(Member)};
news({cleared, Member}) -> {member_cleared, member(Member)};
news({died, Member}) -> {member_died, member(Member)};
news({left, Member}) -> {member_left, member(Member)};
news({updated, Member}) -> {member_updated, member(Member)};
news({forgotten, Node}) -> {member_forgotten, text(Node)};
news({event, From, Name, Payload}) -> {event_heard, text(From), text(Name), Payload};
news(started) -> service_started;
news(stopped) -> service_stopped.

failure(not_started) -> not_started;
failure(Reason) when Reason =:= timeout; Reason =:= not_running -> {unavailable, Reason};
failure(Reason) -> {refused, shown(Reason)}.

%% ---- gossip ---------------------------------------------------------------------------------------------------------

-spec local_view() -> {ok, [{gossip_entry, text(), remora_membership:status(), non_neg_integer(), integer()}]} | {error, error()}.
local_view() ->
    mapped(fun({Node, Status, Incarnation, Ms}) -> {gossip_entry, text(Node), Status, Incarnation, Ms} end,
           remora_membership:local_view()).

-spec send_to(text(), [tuple()]) -> {ok, nil} | {error, term()}.
send_to(Node, Entries) ->
    case remora_membership:tell(Node, hearsay(Entries)) of
        {error, unknown_node} -> {error, {unknown_node, Node}};
        Result -> done(Result)
    end.

-spec merge([tuple()]) -> {ok, nil} | {error, error()}.
merge(Entries) -> done(remora_membership:merge(hearsay(Entries))).

hearsay(Entries) -> [{Node, Status, Incarnation} || {gossip_entry, Node, Status, Incarnation, _} <- Entries].

-spec pick_random([T], integer()) -> [T].
pick_random(List, Count) ->
    Shuffled = [X || {_, X} <- lists:sort([{rand:uniform(), X} || X <- List])],
    lists:sublist(Shuffled, max(0, Count)).

%% ---- health ---------------------------------------------------------------------------------------------------------

-spec node_health(text()) -> {ok, term()} | {error, not_running | timeout}.
node_health(Node) ->
    case remora_health:node(Node) of
        {ok, healthy} -> {ok, node_healthy};
        {ok, {strained, Reasons}} -> {ok, {node_strained, [reason(Reason) || Reason <- Reasons]}};
        {ok, suspect} -> {ok, node_suspect};
        {ok, down} -> {ok, node_down};
        {error, _} = Error -> Error
    end.

reason({slow, Multiplier}) -> {slow_to_answer, Multiplier};
reason({lagging, Ms}) -> {lagging, Ms};
reason({full_queues, Nodes}) -> {full_queues, [text(Node) || Node <- Nodes]}.

-spec cluster_health() -> {ok, healthy | isolated | {degraded, non_neg_integer(), non_neg_integer()}} | {error, not_running}.
cluster_health() -> remora_health:cluster().

-spec alive_count() -> {ok, non_neg_integer()} | {error, not_running}.
alive_count() -> remora_health:alive_count().

-spec suspect_count() -> {ok, non_neg_integer()} | {error, not_running}.
suspect_count() -> remora_health:suspect_count().

-spec dead_count() -> {ok, non_neg_integer()} | {error, not_running}.
dead_count() -> remora_health:dead_count().

-spec greatest() -> {ok, text()} | {error, not_running}.
greatest() ->
    case remora_health:greatest() of
        {ok, Node} -> {ok, text(Node)};
        {error, _} = Error -> Error
    end.
