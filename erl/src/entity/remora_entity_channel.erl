%%% @doc An ordered channel between a sender and the inbox of a shard, on the same node or on two.
%%%
%%% A process that sends to a node that hangs is suspended once the connection is full. So each end has a process that does the
%%% sending, and the two monitor each other. The sender gets `{remora_entity_channel, Channel, opened | {acks, _} | closed}'. The
%%% inbox gets `{open, Channel, BufferSize}', answers `opened' or `closed', and then gets `{Channel, Letter}'.
%%% @private
-module(remora_entity_channel).

-export([open/3]).
%% Other VMs spawn this. The first argument is the version of the protocol.
-export([accept/4]).

-include("remora_entity.hrl").

%% @doc Returns the sender's end, which the caller monitors. It takes letters after `opened'.
-spec open({node(), Token :: integer()}, remora_entity_kind:shard(), #kind{}) -> pid().
open({Node, Token}, Shard, #kind{id = Id, options = #{buffer_size := Size}}) ->
    Sender = self(),
    Connect = fun() ->
                      _ = monitor(process, Sender),
                      _ = spawn_request(Node, ?MODULE, accept, [1, {Id, Shard, Token}, Size, self()], [monitor, {reply, error_only}]),
                      receive
                          {accepted, Far, Inbox} -> carry_letters(Sender, Far, Inbox);
                          _Failure -> ok
                      end
              end,
    element(1, spawn_monitor(Connect)).

%% Events pass through this process, so that the last of them reaches the sender before the channel's end does.
carry_letters(Sender, Far, Inbox) ->
    receive
        #letter{} = Letter ->
            _ = erlang:send(Inbox, {Far, Letter}, [noconnect]),
            carry_letters(Sender, Far, Inbox);
        {event, Event} ->
            Sender ! {?MODULE, self(), Event},
            carry_letters(Sender, Far, Inbox);
        {'DOWN', _, _, _, _} -> ok
    end.

-spec accept(1, {remora_entity_kind:id(), remora_entity_kind:shard(), Token :: integer()}, BufferSize :: pos_integer(), Near :: pid()) -> ok.
accept(1, {Id, Shard, Token}, Size, Near) ->
    case [remora_entity_kind:get({inbox, Shard}, Kind, none) || {ok, Kind} <- [remora_entity_kind:find(Id)]] of
        [{Inbox, Token}] ->
            _ = [monitor(process, Pid) || Pid <- [Inbox, Near]],
            Near ! {accepted, self(), Inbox},
            Inbox ! {open, self(), Size},
            carry_events(Near);
        _ -> ok
    end.

carry_events(Near) ->
    receive
        {'DOWN', _, _, _, _} -> ok;
        Event ->
            _ = erlang:send(Near, {event, Event}, [noconnect]),
            carry_events(Near)
    end.
