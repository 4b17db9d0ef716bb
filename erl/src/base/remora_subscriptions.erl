%%% @doc Which process listens to what. A message is `{Tag, Ref, Event}': Tag says which module describes the event,
%%% Ref is of the subscription.
%%%
%%% Subscriptions are rows of tables (remora_subscription_rows), so they outlive companions. The process
%%% remora_subscribers writes them, and takes out those of processes that have ended; whatever has news reads them.
%%% @private
-module(remora_subscriptions).

-export([subscribe/2, new_ref/0, add/1, await_event/2, unsubscribe/1, cancel/1]).
-export([is_any/1, exists/2, subscribers/1, features/0, tell/3, tell_loss/3, tell_of_key/4, event/1]).

-export_type([topic/0, subscription/0]).

-type topic() :: sigterm | sigterm_last | events | names | {name, term()} | {scope, atom()} | {group, atom(), term()} | nodes | {node, node()}
               | members | {feature, binary()} | leader | {leader, binary()} | {native, atom()} | {native, atom(), {name | group, term()}}
               | {native, atom(), {prefix, binary()}} | {native, atom(), {watch, Group :: term()}}
               | no_room. % The leader has refused a campaign of this node at one of its limits.
-type subscription() :: {topic(), reference(), pid()}.

%% @doc Pid gets the messages of this topic, until it ends or unsubscribe/1.
-spec subscribe(topic(), pid()) -> {ok, reference()} | {error, not_running}.
subscribe(Topic, Pid) -> add({Topic, new_ref(), Pid}).

%% @doc The reference for add/1. If the subscriber makes it, await_event/2 and unsubscribe/1 skip
%% the messages that are older than the subscription. The VM keeps only a process's last few marks.
-spec new_ref() -> reference().
new_ref() ->
    try mark_mailbox(fun erlang:throw/1)
    catch throw:Ref -> Ref
    end.

%% The compiler marks the end of the mailbox for a new reference that it sees reach a `receive', and
%% clears the mark on every path but an exception. OTP 25 does not follow a returned reference.
-spec mark_mailbox(Throw :: fun((reference()) -> term())) -> ok.
mark_mailbox(Throw) ->
    Ref = make_ref(),
    _ = Throw(Ref),
    flush(Ref).

%% @doc As subscribe/2, for a process that subscribes on behalf of another.
-spec add(subscription()) -> {ok, reference()} | {error, not_running}.
add(Subscription) -> call({subscribe, Subscription}).

%% @doc Takes the next event out of the caller's mailbox, for a caller that reads the tables afterwards.
-spec await_event(reference(), timeout()) -> ok | timeout.
await_event(Ref, Timeout) ->
    receive {_, Ref, _} -> ok
    after Timeout -> timeout
    end.

%% @doc No more of them. Those that are in the caller's mailbox are taken out.
-spec unsubscribe(reference()) -> ok | {error, not_running}.
unsubscribe(Ref) ->
    Result = cancel(Ref),
    flush(Ref),
    Result.

%% @doc As unsubscribe/1, for a server that ignores late events. It would otherwise read its whole
%% mailbox for each of many subscriptions that end together.
-spec cancel(reference()) -> ok | {error, not_running}.
cancel(Ref) -> call({unsubscribe, Ref}).

flush(Ref) ->
    case await_event(Ref, 0) of
        ok -> flush(Ref);
        timeout -> ok
    end.

%% There is no timeout: a caller that gave up would stay subscribed, without a reference to unsubscribe with.
call(Request) ->
    try gen_server:call(remora_subscribers, Request, infinity)
    catch exit:{_, {gen_server, call, _}} -> {error, not_running}
    end.

-spec is_any(topic()) -> boolean().
is_any(Topic) -> remora_subscription_rows:is_any(Topic).

-spec exists(topic(), reference() | none) -> boolean().
exists(Topic, Ref) ->
    try remora_subscription_rows:exists(Topic, Ref)
    catch error:badarg -> false % remora is not running.
    end.

-spec subscribers(topic()) -> [{reference(), pid()}].
subscribers(Topic) ->
    try [{Ref, Pid} || {_, Ref, Pid} <- remora_subscription_rows:of_topic(Topic)]
    catch error:badarg -> [] % remora is not running.
    end.

%% @doc All that somebody wants to know whether all members have.
-spec features() -> [binary()].
features() -> remora_subscription_rows:features().

-spec tell([topic()], Tag :: atom(), Event :: term()) -> ok.
tell(Topics, Tag, Event) ->
    send(lists:append([remora_subscription_rows:of_topic(Topic) || Topic <- Topics]), Tag, Event).

%% @doc As tell/3, for a lost node. A VM that stops ends its standard output and then its connections. Processes
%% outside applications, such as Gleam's `main', outlive both, and would crash if they printed such a loss.
-spec tell_loss([topic()], Tag :: atom(), {atom(), node(), Reason :: term()}) -> ok.
tell_loss(Topics, Tag, {_, _, Reason} = Event) ->
    Subscribers = lists:flatmap(fun subscribers/1, Topics),
    IsEnding = Subscribers =/= [] andalso element(1, init:get_status()) =:= stopping
        andalso (Reason =:= net_kernel_terminated orelse has_lost_output()),
    IsTold = fun({_, Pid}) -> not IsEnding orelse application:get_application(Pid) =/= undefined end,
    lists:foreach(fun({Ref, Pid}) -> Pid ! {Tag, Ref, Event} end, lists:filter(IsTold, Subscribers)).

has_lost_output() -> whereis(user) =:= undefined andalso init:get_argument(nouser) =:= error.

%% @doc As tell/3, to those who listen to keys that begin as this one does.
-spec tell_of_key(atom(), Key :: term(), Tag :: atom(), Event :: term()) -> ok.
tell_of_key(Scope, Key, Tag, Event) when is_binary(Key) ->
    send(remora_subscription_rows:of_key(Scope, Key), Tag, Event);
tell_of_key(_, _, _, _) -> ok.

-spec send([remora_subscription_rows:row()], Tag :: atom(), Event :: term()) -> ok.
send([Row | Rows], Tag, Event) ->
    element(3, Row) ! {Tag, element(2, Row), Event},
    send(Rows, Tag, Event);
send([], _Tag, _Event) ->
    ok.

%% @doc One of those that remora_events describes.
-spec event(remora_events:event()) -> ok.
event(Event) ->
    try tell([events], remora_event, Event)
    catch error:badarg -> ok % the supervisor is gone, and all with it
    end.
