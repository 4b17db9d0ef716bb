%%% @doc Sends subscribers the news of the tables, and gives a new subscriber the state that its first event follows on.
%%% Both run in remora_store, so no change falls between them. Global names have remora_name_news.
%%% @private
-module(remora_news).

-export([features/0, subscribe/2, tell/2]).

-export_type([features/0]).

%% For each feature that has subscribers, whether all members had it when they were last told.
-type features() :: #{binary() => boolean() | unknown}.

-define(SERVICES, {remora_members, remora_services, remora_nodes}).

-spec features() -> features().
features() -> maps:from_keys(remora_subscriptions:features(), unknown).

-spec subscribe(remora_subscriptions:subscription(), features()) ->
          {{ok, reference(), Now :: term()} | {error, term()}, features()}.
subscribe({Topic, Ref, Pid} = Subscription, Features) ->
    Answer = subscribed(now_of(Topic), Subscription),
    case {Topic, Answer} of
        {{feature, Feature}, {ok, _, Now}} -> {Answer, Features#{Feature => Now}};
        {{node, Node}, {ok, _, Now}} when Now =/= connected ->
            Pid ! {remora_node, Ref, {down, Node, Now}},
            {Answer, Features};
        _ -> {Answer, Features}
    end.

subscribed({error, _} = Error, _Subscription) -> Error;
subscribed({ok, Now}, Subscription) ->
    case remora_subscriptions:add(Subscription) of
        {ok, Ref} -> {ok, Ref, Now};
        {error, _} = Error -> Error
    end.

now_of({group, Scope, Group}) -> in_scope(Scope, remora_pg_rows:subscribed(Scope, Group));
now_of({scope, Scope}) ->
    Groups = [{Group, remora_pg_rows:subscribed(Scope, Group)} || Group <- remora_pg_rows:groups(Scope)],
    in_scope(Scope, maps:from_list([Row || {_, [_ | _]} = Row <- Groups]));
now_of({native, Scope, {watch, Group}}) ->
    case remora_scopes:is_started(Scope) of
        true -> {ok, remora_scopes:members(Scope, Group)};
        false -> {error, {no_scope, Scope}}
    end;
now_of({node, Node}) -> {ok, remora_mirror:state_of(Node)};
now_of({feature, Feature}) -> {ok, remora_services:all_have(Feature, ?SERVICES)}.

in_scope(Scope, Now) ->
    case ets:member(remora_scopes, Scope) of
        true -> {ok, Now};
        false -> {error, {no_scope, Scope}}
    end.

-spec tell([term()], features()) -> features().
tell([], Features) -> Features;
tell(News, Features) ->
    lists:foreach(fun tell_one/1, News),
    case map_size(Features) > 0 andalso lists:any(fun is_of_nodes/1, News) of
        true -> tell_features(Features);
        false -> Features
    end.

is_of_nodes(News) -> is_tuple(News) andalso lists:member(element(1, News), [membership, node_up, node_down]).

tell_features(Before) ->
    Now = maps:from_list([{Feature, remora_services:all_have(Feature, ?SERVICES)}
                          || Feature <- maps:keys(Before), remora_subscriptions:is_any({feature, Feature})]),
    _ = [to([{feature, Feature}], remora_membership, {all_have, Feature, Has})
         || {Feature, Has} <- maps:to_list(Now), Has =/= maps:get(Feature, Before)],
    Now.

tell_one({What, Scope, Group, Pids}) when What =:= join; What =:= leave ->
    case remora_state:subscriptions(pg) of
        0 -> ok;
        _ -> to([{scope, Scope}, {group, Scope, Group}], remora_groups, {What, Group, Pids})
    end;
%% Listeners hear whether a node can be reached, which depends on membership as well as on its connection.
tell_one({reachable, Node}) ->
    remora_subscriptions:event({node_up, Node}),
    to([nodes, {node, Node}], remora_node, {up, Node});
tell_one({unreachable, Node, Reason}) ->
    remora_subscriptions:tell_loss([events], remora_event, {node_down, Node, Reason}),
    remora_subscriptions:tell_loss([nodes, {node, Node}], remora_node, {down, Node, Reason});
tell_one({native, Scope, Of, Event}) ->
    case remora_state:subscriptions(native) of
        0 -> ok;
        _ -> tell_native(Scope, Of, Event)
    end;
tell_one({membership, Event}) -> to([members], remora_membership, Event);
tell_one({election, Event}) -> to([leader], remora_election, Event);
tell_one({named, Name, Event}) -> to([{leader, Name}], remora_election, Event);
tell_one({no_room, Name}) -> to([no_room], remora_election, {no_room, Name});
tell_one(_ForTheStore) -> ok.

-spec tell_native(atom(), {name | group, term()} | {group, term(), ForWatchers :: tuple()}, tuple()) -> ok.
tell_native(Scope, {group, Group, ForWatchers}, Event) ->
    to([{native, Scope, {watch, Group}}], remora_scope, ForWatchers),
    tell_native(Scope, {group, Group}, Event);
tell_native(Scope, {_, Key} = Of, Event) ->
    to([{native, Scope}, {native, Scope, Of}], remora_scope, Event),
    remora_subscriptions:tell_of_key(Scope, Key, remora_scope, Event).

to(Topics, Tag, Event) -> remora_subscriptions:tell(Topics, Tag, Event).
