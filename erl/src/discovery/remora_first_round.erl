%%% @doc Finds out when discovery's first round waits only for silent hosts. The round itself goes on
%%% until their attempts time out, but a VM's first registrations need not (remora_name_sync).
%%%
%%% A host is silent if it does not answer a TCP connection request. The companion knows that of its
%%% own attempts (cnode/io/silence.hpp), and this module of the VM's.
%%% @private
-module(remora_first_round).

-export([await_answering_hosts/0]).

-define(SILENT_MS, 350).
-define(POLL_MS, 20).
-define(ASK_MS, 5_000).

%% When each socket was first seen without an answer.
-type unanswered() :: #{port() => Ms :: integer()}.

%% @doc It is `unknown' if the companion is lost.
-spec await_answering_hosts() -> ok | unknown.
await_answering_hosts() -> await(#{}).

-spec await(unanswered()) -> ok | unknown.
await(Before) ->
    timer:sleep(?POLL_MS),
    case remora_door:call(remora_door:discovery(awaited), ?ASK_MS) of
        {ok, {ok, Awaited}} ->
            Now = erlang:monotonic_time(millisecond),
            Sockets = [Socket || {app, Name} <- Awaited, Socket <- unanswered_socket(Name)],
            Unanswered = maps:from_list([{Socket, maps:get(Socket, Before, Now)} || Socket <- Sockets]),
            Silent = [Since || Since <- maps:values(Unanswered), Now - Since >= ?SILENT_MS],
            case length(Silent) =:= length(Awaited) of
                true -> ok;
                false -> await(Unanswered)
            end;
        _ ->
            unknown
    end.

-spec unanswered_socket(NodeName :: binary()) -> [port()].
unanswered_socket(Name) ->
    try
        {ok, Handshake} = net_kernel:node_info(binary_to_existing_atom(Name), owner),
        {links, Links} = process_info(Handshake, links),
        [Socket] = lists:filter(fun erlang:is_port/1, Links),
        [Socket || lists:member(connecting, maps:get(states, inet:info(Socket))),
                   is_first_request(Socket)]
    catch error:_ -> [] % The attempt has ended, has yet to open a socket, or uses another carrier.
    end.

%% A host whose epmd has answered is not silent. Only the connection to epmd has no packet header.
is_first_request(Socket) ->
    inet:getopts(Socket, [packet]) =:= {ok, [{packet, 0}]}
        orelse erl_epmd:listen_port_please("", "") =/= {ok, 0}.
