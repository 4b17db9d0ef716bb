%%% @doc An ordered channel between a sender and the inbox of a shard, on the same node or on two.
%%%
%%% Each end has a process that carries the inbox's events, and the two monitor each other. The
%%% sender writes its letters itself, until the connection is full. A helper then waits with one
%%% letter, so that the sender never blocks, and knows which letters have not left.
%%%
%%% The inbox gets `{open, Channel, BufferSize}', answers `opened' or `closed', and then gets:
%%%
%%% ```
%%%   {Channel, Letter, send | {call, Timeout | unknown}}
%%%   {Channel, {calls_ended, [{Key, LetterId}]}}
%%%   {Channel, release}                                  the sender takes no message back
%%% '''
%%% @private
-module(remora_entity_channel).

-export([open/3, send/2, handle/2, check/1, close/1]).
%% Other VMs call these. The first argument of accept/4 is the version of the protocol.
-export([version/0, accept/4]).
-export_type([channel/0]).

-include("remora_entity.hrl").

-type request() :: {#letter{}, remora_entity_outbox:mode()} | {calls_ended, list()} | release.

-record(channel, {
    near :: pid(),
    node :: node(),
    kind :: #kind{},
    %% The connection had received so many packets at the last check.
    packets = unchecked :: non_neg_integer() | no_connection | unchecked,
    %% A singleton beyond its node's limit of routes has no inbox, so its callers use its pid.
    target = no_inbox :: {Far :: pid(), Inbox :: pid()} | no_inbox,
    helper = none :: pid() | none,
    backlog = queue:new() :: queue:queue(request())
}).
-opaque channel() :: #channel{}.

-spec version() -> 3.
version() -> 3.

%% @doc The caller passes its messages to handle/2. The channel takes letters after `opened'.
-spec open({node(), Token :: integer()}, remora_entity_kind:shard(), #kind{}) -> channel().
open({Node, Token}, Shard, #kind{id = Id, options = #{buffer_size := Size}} = Kind) ->
    Sender = self(),
    {Near, _} = spawn_monitor(fun() -> connect(Sender, Node, {Id, Shard, Token}, Size) end),
    #channel{near = Near, node = Node, kind = Kind}.

%% @doc The time at which its node was last heard matters to other channels for one more lease. Then
%% the caller gets `{expired, Row, Value}'.
-spec close(channel()) -> ok.
close(#channel{near = Near, helper = Helper, node = Node, kind = Kind}) ->
    Row = {heard_from, Node},
    _ = erlang:send_after(remora_entity_kind:get(patience, Kind, 0), self(),
                          {expired, Row, remora_entity_kind:get(Row, Kind, none)}),
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, [Near | [Helper || Helper =/= none]]).

%% @doc A channel is given up when nothing has come from its node since the last check, and nothing
%% for as long as a lease. An owner that was lost has been silent for that long already.
-spec check(channel()) -> {alive, channel()} | {broken, Unsent :: [integer()]}.
check(#channel{node = Node} = Channel) when Node =:= node() ->
    {alive, Channel};
check(#channel{node = Node, packets = unchecked} = Channel) ->
    {alive, Channel#channel{packets = packets(Node)}};
check(#channel{node = Node, kind = Kind, packets = Before} = Channel) ->
    Since = erlang:monotonic_time(millisecond) - remora_entity_kind:get(patience, Kind, 0),
    case {packets(Node), remora_entity_kind:get({heard_from, Node}, Kind, Since)} of
        {Before, HeardAt} when HeardAt =< Since -> {broken, unsent(Channel)};
        {Before, _} -> {alive, Channel};
        {Packets, _} -> {alive, note_heard(Channel#channel{packets = Packets})}
    end.

packets(Node) ->
    case net_kernel:node_info(Node, in) of
        {ok, Packets} -> Packets;
        _ -> no_connection
    end.

note_heard(#channel{node = Node, kind = Kind} = Channel) ->
    remora_entity_kind:put({heard_from, Node}, erlang:monotonic_time(millisecond), Kind),
    Channel.

%% These letters have certainly not left this VM.
unsent(#channel{backlog = Backlog}) -> [Id || {#letter{id = Id}, _} <- queue:to_list(Backlog)].

-spec handle(Message :: term(), channel()) -> {[remora_entity_outbox:event()], channel()}.
handle({?MODULE, Near, {accepted, Target}}, #channel{near = Near} = Channel) ->
    {[], Channel#channel{target = Target}};
handle({?MODULE, Near, Event}, #channel{near = Near} = Channel) ->
    {[Event], note_heard(Channel)};
handle({'DOWN', _, process, Near, _}, #channel{near = Near} = Channel) ->
    {[{broken, unsent(Channel)}], Channel};
handle({'DOWN', _, process, Helper, _}, #channel{helper = Helper} = Channel) ->
    {[], send_backlog(Channel#channel{helper = none})};
handle(_Outdated, Channel) ->
    {[], Channel}.

send_backlog(#channel{helper = Helper, backlog = Backlog} = Channel) ->
    case Helper =:= none andalso queue:out(Backlog) of
        {{value, Request}, Rest} -> send_backlog(send(Request, Channel#channel{backlog = Rest}));
        _ -> Channel
    end.

-spec send(request(), channel()) -> channel().
send(Request, #channel{helper = none, target = Target, near = Near} = Channel) ->
    case encode(Request, Target) of
        {message, Message} ->
            write(element(2, Target), Message, Channel);
        {event, Event} ->
            self() ! {?MODULE, Near, Event},
            Channel;
        none ->
            Channel
    end;
send(Request, #channel{backlog = Backlog} = Channel) ->
    Channel#channel{backlog = queue:in(Request, Backlog)}.

write(Inbox, Message, Channel) ->
    case erlang:send(Inbox, Message, [nosuspend, noconnect]) of
        nosuspend ->
            {Helper, _} = spawn_monitor(erlang, send, [Inbox, Message, [noconnect]]),
            Channel#channel{helper = Helper};
        _SentOrBroken ->
            Channel
    end.

encode({#letter{} = Letter, Mode}, {Far, _}) -> {message, {Far, Letter, relative(Mode)}};
encode(Request, {Far, _}) -> {message, {Far, Request}};
encode({#letter{id = Id, body = {message, {'$gen_call', _, _}}}, _}, no_inbox) ->
    {event, {acks, [{Id, remora_entity_error:owner_has_no_queue()}]}};
encode({#letter{}, _}, no_inbox) -> {event, closed};
encode(_NoLetter, no_inbox) -> none.

relative({call, Deadline}) when is_integer(Deadline) -> {call, remora_time:left(Deadline)};
relative(Mode) -> Mode.

%% ---- The two ends ------------------------------------------------------------------------------

connect(Sender, Node, {Id, _, _} = Target, Size) ->
    _ = monitor(process, Sender),
    Request = spawn_request(Node, ?MODULE, accept, [version(), Target, Size, self()],
                            [monitor, {reply, error_only}]),
    receive
        {accepted, Far, Inbox} ->
            pass_events(Sender, {accepted, {Far, Inbox}});
        {'DOWN', Request, _, _, normal} when element(1, Id) =:= singleton ->
            pass_events(Sender, opened);
        _Failure ->
            ok
    end.

%% Events pass through this process, so that the last of them reaches the sender before the
%% channel's end does.
pass_events(Sender, Event) ->
    Sender ! {?MODULE, self(), Event},
    receive
        {event, Next} -> pass_events(Sender, Next);
        {'DOWN', _, _, _, _} -> ok
    end.

-spec accept(Version :: pos_integer(),
             {remora_entity_kind:id(), remora_entity_kind:shard(), Token :: integer()},
             BufferSize :: pos_integer(), Near :: pid()) -> ok.
accept(3, {Id, Shard, Token}, Size, Near) ->
    case [remora_entity_kind:get({inbox, Shard}, Kind, none)
          || {ok, Kind} <- [remora_entity_kind:find(Id)]] of
        [{Inbox, Token}] ->
            _ = [monitor(process, Pid) || Pid <- [Inbox, Near]],
            Near ! {accepted, self(), Inbox},
            Inbox ! {open, self(), Size},
            carry_events(Near);
        [{_Inbox, _OtherToken}] ->
            exit(shutdown);
        _ ->
            ok
    end;
%% The sender keeps its letters, which the inbox might drop.
accept(Version, _Target, _Size, _Near) ->
    exit({unsupported_version, Version}).

carry_events(Near) ->
    receive
        {'DOWN', _, _, _, _} -> ok;
        Event ->
            _ = erlang:send(Near, {event, Event}, [noconnect]),
            carry_events(Near)
    end.
