%%% @doc The relay of Gleam subjects that have no name and are in no group.
%%%
%%% A process may make a new subject for each request, and nothing says when it has finished with
%%% one. So an owner has one relay for each decoder, and a message to it is `{Subject, Term}'.
%%% @private
-module(remora_subjects).

-export([relay/3]).

-type decode() :: fun((term()) -> {ok, term()} | {error, Why :: binary()}).
-type send() :: fun((Subject :: term(), Message :: term()) -> nil).

-spec relay(Owner :: pid(), decode(), send()) ->
    {ok, pid()} | {error, no_local_owner | not_started}.
relay(Owner, Decode, Send) ->
    IsHere = node(Owner) =:= node() andalso is_process_alive(Owner),
    case {IsHere, remora_state:is_running()} of
        {true, true} -> find_or_start(Owner, forward(Decode, Send));
        {true, false} -> {error, not_started};
        {false, _} -> {error, no_local_owner}
    end.

%% Two first callers may each start one. Both work, and both exit with the owner.
-spec find_or_start(pid(), remora_relay:forward()) -> {ok, pid()} | {error, no_local_owner}.
find_or_start(Owner, {forward, Decode, _} = Forward) ->
    Key = {subjects, Owner, Decode},
    case lists:filter(fun erlang:is_process_alive/1, remora_relay_index:find(Key)) of
        [Relay | _] -> {ok, Relay};
        [] -> started(remora_relay:door(Owner, Key, Forward))
    end.

-spec started({ok, pid()} | {error, no_owner}) -> {ok, pid()} | {error, no_local_owner}.
started({ok, Relay}) -> {ok, Relay};
started({error, no_owner}) -> {error, no_local_owner}.

-spec forward(decode(), send()) -> remora_relay:forward().
forward(Decode, Send) ->
    {forward,
     remora_broadcast_server:share_decoder(fun(Term) -> decode(Decode, Term) end),
     fun({Subject, Message}) -> Send(Subject, Message) end}.

-spec decode(decode(), term()) -> {ok, {Subject :: term(), Message :: term()}} | {error, binary()}.
decode(Decode, {Subject, Term}) ->
    remora_shared_ffi:map_ok(fun(Message) -> {Subject, Message} end, Decode(Term));
decode(_Decode, _Other) ->
    {error, <<"it names no subject; send to the Remote, and not to its pid">>}.
