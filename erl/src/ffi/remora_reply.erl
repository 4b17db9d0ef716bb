%%% @doc The address to which the answer to a Gleam call goes, and what can be sent there.
%%%
%%%   {remora_reply_to, 1, Alias, CorrelationId}    the address, anywhere inside the request
%%%   {remora_reply, Alias, Term}                   the answer
%%%   {'DOWN', Alias, process, Pid, {remora_call_failed, Why}}    no answer will come
%%%
%%% A failure looks like the end of the called process, because callers of every release stop waiting for that.
%%% @private
-module(remora_reply).

-export([address/2, read_address/1, correlation/1, send/2, fail_calls/2]).

-define(REPLY_TO, remora_reply_to).

-type correlation() :: {some, binary()} | none.
-type address() :: {?REPLY_TO, 1, reference(), correlation()}.

-spec address(reference(), correlation()) -> address().
address(Alias, Correlation) -> {?REPLY_TO, 1, Alias, Correlation}.

%% @doc The term comes from another node. The error has a placeholder, as Gleam's decoders require.
-spec read_address(term()) -> {ok, address()} | {error, address()}.
read_address({?REPLY_TO, 1, Alias, none} = Address) when is_reference(Alias) -> {ok, Address};
read_address({?REPLY_TO, 1, Alias, {some, Id}}) when is_reference(Alias), is_binary(Id) ->
    {ok, address(Alias, {some, remora_text:text(Id)})};
%% codec.from_decoder sends the whole ReplyTo record. The sender's codec in it is never run.
read_address({reply_to, Address, _Codec}) -> read_address(Address);
read_address(_) -> {error, address(make_ref(), none)}.

-spec correlation(address()) -> correlation().
correlation({?REPLY_TO, 1, _, Correlation}) -> Correlation.

-spec send(address(), term()) -> {ok, nil} | {error, remora_messaging:too_large()}.
send({?REPLY_TO, 1, Alias, _}, Term) ->
    case remora_messaging:check_size(Term) of
        ok ->
            _ = remora_barrier:await([node(Alias)], infinity),
            Alias ! {remora_reply, Alias, Term},
            {ok, nil};
        {error, _} = Error -> Error
    end.

%% @doc Fails every call whose address is somewhere in Term.
-spec fail_calls(term(), Why :: binary()) -> nil.
fail_calls({?REPLY_TO, 1, Alias, _}, Why) when is_reference(Alias) ->
    Alias ! {'DOWN', Alias, process, self(), {remora_call_failed, Why}},
    nil;
fail_calls([Head | Tail], Why) -> fail_calls(Head, Why), fail_calls(Tail, Why);
fail_calls(Tuple, Why) when is_tuple(Tuple) -> fail_calls(tuple_to_list(Tuple), Why);
fail_calls(Map, Why) when is_map(Map) -> fail_calls(maps:to_list(Map), Why);
fail_calls(_, _) -> nil.
