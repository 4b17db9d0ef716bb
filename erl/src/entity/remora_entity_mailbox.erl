%%% @doc Performs what a {@link remora_entity_key} does to its process, and returns the events that
%%% follow. Those that come later are messages for handle/1.
%%%
%%% A message is offered only to an idle process, so that remora knows that it was taken. A server
%%% reports that through {@link remora_entity_hook}. A Gleam actor cannot. While another message
%%% waits for it, a system message stands in for that one, and its answer ends the wait.
%%% @private
-module(remora_entity_mailbox).

-export([identify/3, perform/3, handle/1, read_paused/2, dismiss/1, last_words/1]).
-export_type([process/0, decode/0, options/0, order/0, sight/0, last_words/0]).

-include("remora_entity.hrl").

-record(target, {
    %% A Gleam subject may belong to another process than the one that was started, such as the
    %% child of a supervisor.
    receiver :: pid() | Name :: atom(),
    tag :: {subject, term()} | none,
    behaviour :: remora_entity_activity:behaviour(),
    cell :: remora_entity_hook:cell()
}).
-type process() :: {pid(), #target{}}.
-type decode() :: fun((Message :: term()) -> {ok, term()} | {error, binary()}) | none.
-type options() :: #{decode := decode(), mailbox := remora_entity_delivery:mode(),
                     shutdown := timeout(), is_singleton => true, atom() => term()}.
-type order() :: {confirm, Message :: term()}
               | {offer, #entry{}} % A server answers later, with `at_rest'.
               | {lend, [#entry{}]}
               | {look, Reading :: remora_entity_pace:limit()}
               | check             % This look asks whether the process has work left.
               | {follow, Ticket :: pos_integer()} | recall % They ask for `answered' and `paused'.
               | {resume, reference(), Removed :: [term()]}
               %% The process must not run again, so that its mailbox can be read for the last time.
               | {seize, unless_trapping | at_any_cost}.
%% Nothing is known of the work of a `plain' process, so it has this long for each message.
%% The two counts are there if the mailbox is not empty.
-type sight() :: #{activity := idle | busy | suspended | terminating | gone | {plain, timeout()},
                   taken := non_neg_integer(), postponed := non_neg_integer(),
                   is_overtaken => boolean(), unread => pos_integer(),
                   reductions => non_neg_integer(), messages => [term()]}.
-type last_words() :: {LastTaken :: non_neg_integer(), Postponed :: non_neg_integer()}.
-type events() :: [remora_entity_key:event()].
%% The owner passes it to read_paused/2.
-type pause() :: {pause, pid(), remora_entity_hook:pause(), reference()}.

%% @doc With a function that decodes messages, `Info' is the Gleam subject that takes them.
-spec identify(pid(), Info :: term(), decode()) -> process().
identify(Pid, Info, Decode) ->
    {Receiver, Tag} = case Info of
                          _ when Decode =:= none -> {Pid, none};
                          {subject, Owner, Ref} -> {Owner, {subject, Ref}};
                          {named_subject, Name} -> {Name, {subject, Name}}
                      end,
    Expected = remora_entity_activity:expect(resolve(Receiver)),
    Behaviour = if Expected =:= actor; Tag =:= none -> Expected; true -> plain end,
    {Pid, #target{receiver = Receiver, tag = Tag, behaviour = Behaviour,
                  cell = remora_entity_hook:new()}}.

behaviour({_, #target{behaviour = Behaviour, cell = Cell}}) ->
    case remora_entity_hook:is_installed(Cell) of true -> server; false -> Behaviour end.

-spec perform(order(), process(), options()) -> events().
%% Decoding precedes the look, because an actor may begin to stop between the look and the send.
perform({offer, Queued}, {_, #target{cell = Cell}} = Process, Options) ->
    Entry = decode(Queued, Process, Options),
    remora_entity_hook:offering(Entry#entry.number, Cell),
    case look(Process) of
        {Behaviour, idle, _} when Behaviour =:= server; Behaviour =:= actor ->
            offer(Behaviour, Entry, Process);
        Found ->
            remora_entity_hook:offering(0, Cell),
            [{declined, Entry, decline(Found, Process, Options)}]
    end;
%% Another message could reach the actor after the look, and stop it. The actor must not be suspended
%% to prevent that: on OTP 28, a `receive' that is suspended and resumed may never time out.
perform({confirm, Message}, Process, _Options) ->
    case remora_entity_activity:has_reached(receiver(Process), Message) of
        true -> [sent];
        false -> [{sent_behind, Message}]
    end;
perform({lend, Entries}, Process, Options) ->
    Decoded = [decode(Entry, Process, Options) || Entry <- Entries],
    [{lent, [{Entry, send(Entry, Process)} || Entry <- Decoded]}];
perform(check, Process, Options) ->
    [{seen, compete(look(Process), Process, Options)}];
perform({look, Reading}, Process, Options) ->
    {_, _, Unread} = Found = look(Process),
    Sight = describe(Found, Process, Options),
    case remora_entity_pace:allows(Sight, Reading) andalso read_mailbox(Found, Unread, Process) of
        [Messages] -> [{seen, Sight#{messages => Messages}}];
        _ -> [{seen, Sight}]
    end;
perform({follow, Ticket}, {_, #target{cell = Cell}} = Process, _Options) ->
    remora_entity_hook:is_installed(Cell) orelse follow(Ticket, Process),
    [];
perform(recall, {_, #target{cell = Cell}}, _Options) ->
    remora_entity_hook:recall(Cell),
    [];
perform({resume, Alias, Removed}, _Process, _Options) ->
    remora_entity_hook:resume(Alias, Removed),
    [];
perform({seize, When}, {Pid, _} = Process, _Options) ->
    case receiver(Process) =:= Pid andalso process_info(Pid, trap_exit) of
        {_, IsTrapping} when not IsTrapping; When =:= at_any_cost -> seize(Pid, IsTrapping);
        _ -> []
    end.

offer(Behaviour, #entry{number = Number} = Entry, {_, #target{cell = Cell}} = Process) ->
    case {send(Entry, Process), Behaviour} of
        {{error, Why}, _} -> [{rejected, {bad_message, Why}}];
        {{ok, Message}, actor} -> [{posted, Entry, Message}];
        {{ok, _}, server} ->
            remora_entity_hook:offered(Number, Cell),
            []
    end.

%% A plain process may be waiting for something else, so only a loan shows what it has taken.
decline({plain, idle, Unread}, Process, Options) -> decline({plain, busy, Unread}, Process, Options);
decline(Found, Process, Options) -> compete(Found, Process, Options).

%% A singleton's actor also gets the calls of remora_singleton, which have no codec.
decode(#entry{body = {message, {'$gen_call', _, _}}} = Entry, _Process, #{is_singleton := true}) ->
    Entry;
decode(#entry{body = {message, Message}, decoded = none} = Entry, {_, #target{tag = {subject, _}}},
       #{decode := Decode}) ->
    Entry#entry{decoded = run_decoder(Decode, Message)};
decode(Entry, _Process, _Options) ->
    Entry.

run_decoder(Decode, Message) ->
    try
        case Decode(Message) of
            {ok, _} = Decoded -> Decoded;
            {error, _} = Error -> Error
        end
    catch Class:Reason:Stack -> {error, remora_failure:outline({Class, Reason, Stack})}
    end.

send(#entry{decoded = none, body = {message, Message}}, Process) ->
    post(Message, receiver(Process), Process);
send(#entry{decoded = {ok, Message}}, {_, #target{tag = {subject, Tag}}} = Process) ->
    post({Tag, Message}, receiver(Process), Process);
send(#entry{decoded = {error, _} = Error}, _Process) ->
    Error.

post(_Message, undefined, _Process) ->
    {error, <<"no process has the name of its subject">>};
post(Message, Receiver, {Pid, _}) ->
    case Receiver =:= Pid orelse node(Receiver) =/= node() orelse is_process_alive(Receiver) of
        true -> {ok, Receiver ! Message};
        false -> {error, <<"the owner of its subject has exited">>}
    end.

receiver({_, #target{receiver = Receiver}}) -> resolve(Receiver).

resolve(Name) when is_atom(Name) -> whereis(Name);
resolve(Pid) -> Pid.

%% ---- Looking -----------------------------------------------------------------------------------

%% The end of a callback is asked for first, so that it cannot pass unnoticed. The hook is installed
%% while the server is idle, where no `receive' of its own can find the request.
look({Pid, #target{receiver = Owner, tag = Tag, cell = Cell}} = Process) ->
    remora_entity_hook:follow(Cell),
    case receiver(Process) of
        undefined ->
            {actor, gone, 0};
        Receiver ->
            case remora_entity_activity:look(Receiver, behaviour(Process)) of
                {_, gone, _} when is_pid(Owner), Owner =/= Pid -> {plain, idle, 0};
                {server, Activity, Unread} when Tag =/= none -> {plain, Activity, Unread};
                {server, idle, _} = Found ->
                    remora_entity_hook:forget(Cell),
                    remora_entity_hook:is_installed(Cell) orelse install(0, Process),
                    Found;
                Found ->
                    Found
            end
    end.

describe({Behaviour, Activity, _} = Found, {_, #target{cell = Cell}} = Process, Options) ->
    add_reductions(Found, receiver(Process),
                   #{activity => activity(Behaviour, Activity, Options),
                     taken => remora_entity_hook:last_taken(Cell),
                     postponed => remora_entity_hook:postponed(Cell)}).

activity(plain, Activity, #{shutdown := Ms}) when Activity =/= idle, Activity =/= gone ->
    {plain, Ms};
activity(_Behaviour, Activity, _Options) ->
    Activity.

add_reductions({_, _, Unread}, Pid, Sight) when Unread > 0, is_pid(Pid) ->
    case process_info(Pid, reductions) of
        {reductions, Count} -> Sight#{unread => Unread, reductions => Count};
        undefined -> Sight
    end;
add_reductions(_Found, _Receiver, Sight) ->
    Sight.

%% Its last routed message is finished, so what keeps an actor busy is other work. With `queue',
%% only the work that a server has begun counts.
compete({Behaviour, _, Unread} = Found, {_, #target{cell = Cell}} = Process, Options) ->
    HasOtherWork = Behaviour =:= actor orelse remora_entity_hook:was_overtaken(Cell)
        orelse (Unread > 0 andalso map_get(mailbox, Options) =:= direct),
    #{activity := Activity} = Sight = describe(Found, Process, Options),
    Sight#{is_overtaken => HasOtherWork andalso Activity =:= busy}.

%% The mailbox of a process that has exited says nothing about what it took.
read_mailbox({_, gone, _}, 0, _Process) -> [];
read_mailbox(_Found, 0, _Process) -> [[]];
read_mailbox(_Found, _Unread, Process) -> messages(receiver(Process)).

%% A process with the flag `sensitive' shows no messages.
messages(undefined) ->
    [];
messages(Pid) ->
    case {process_info(Pid, message_queue_len), process_info(Pid, messages)} of
        {{_, Length}, {_, Messages}} when Messages =/= []; Length =:= 0 -> [Messages];
        _ -> []
    end.

%% An actor answers no other system message cheaply.
follow(Ticket, {Pid, _} = Process) ->
    case {look_behaviour(Process), receiver(Process)} of
        {actor, Receiver} when is_pid(Receiver) ->
            Receiver ! {system, {self(), {?MODULE, Pid, Ticket}}, resume},
            ok;
        {server, _} -> install(Ticket, Process);
        _ -> ok
    end.

look_behaviour({_, #target{behaviour = Known}}) when Known =:= actor; Known =:= server -> Known;
look_behaviour(Process) -> element(1, look(Process)).

install(Ticket, {Pid, #target{cell = Cell}}) ->
    remora_entity_hook:install(Pid, {?MODULE, Pid, Ticket}, Cell).

%% A process that does not trap exits stays suspended until its parent's signal ends it.
seize(Pid, IsTrapping) ->
    remora_entity_reaper:suspend(Pid),
    Events = [{paused, last, Messages, none} || Messages <- messages(Pid)],
    _ = IsTrapping andalso remora_tree:kill([Pid]),
    Events.

%% ---- Messages ----------------------------------------------------------------------------------

-spec handle(Message :: term()) -> {pid(), [remora_entity_key:event() | pause()]} | other.
handle({remora_entity_hook, Pid, {paused, Why, Alias}}) -> {Pid, [{pause, Pid, Why, Alias}]};
handle({remora_entity_hook, Pid, AtRest}) -> {Pid, [AtRest]};
handle({{?MODULE, Pid, Ticket}, _Answer}) -> {Pid, [{answered, Ticket}]};
handle(_Other) -> other.

%% @doc The mailbox is copied only if it may have a routed message.
-spec read_paused(pause(), HasUnread :: boolean()) -> events().
read_paused({pause, _Pid, Why, Alias}, false) ->
    [{paused, Why, [], Alias}];
read_paused({pause, Pid, Why, Alias}, true) ->
    case messages(Pid) of
        [Messages] ->
            [{paused, Why, Messages, Alias}];
        [] ->
            remora_entity_hook:resume(Alias, []),
            []
    end.

%% @doc Answers the events of a process that belongs to no key.
-spec dismiss([remora_entity_key:event() | pause()]) -> ok.
dismiss(Events) ->
    lists:foreach(fun(Alias) -> remora_entity_hook:resume(Alias, []) end,
                  [Alias || {pause, _, _, Alias} <- Events]).

%% @doc What a server may not have lived to report.
-spec last_words(process() | none) -> last_words().
last_words({_, #target{cell = Cell}}) ->
    {remora_entity_hook:last_taken(Cell), remora_entity_hook:postponed(Cell)};
last_words(none) ->
    {0, 0}.
