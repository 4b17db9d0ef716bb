%%% @doc Keeps one copy of each codec for all the relays that decode with it.
%%%
%%% A persistent term is read without being copied. Erasing one would make every process of the VM
%%% collect garbage, so they stay, within a limit. Beyond it, each relay keeps its own copy.
%%% @private
-module(remora_shared_decoders).

-export([find/1, add/1]).

-export_type([decode/0]).

-define(BYTES_MAX, (16 bsl 20)).
%% Adding a persistent term copies the table of all, so small ones count as this size.
-define(ENTRY_BYTES_MIN, 4_096).

-type decode() :: fun((term()) -> {ok, term()} | {error, term()}).

%% @doc Returns a small function that does the same. Equal functions give equal results.
-spec find(decode()) -> {ok, decode()} | error.
find(Decode) ->
    case {erlang:fun_info(Decode, module), persistent_term:get({?MODULE, Decode}, none)} of
        {{module, ?MODULE}, _} -> {ok, Decode};
        {_, none} -> error;
        {_, Id} -> {ok, by_id(Id)}
    end.

%% @doc Only one process may call this, or a burst of joins would store a codec many times.
-spec add(decode()) -> {ok, decode()} | error.
add(Decode) ->
    case find(Decode) of
        {ok, _} = Shared -> Shared;
        error -> store(Decode, persistent_term:get(?MODULE, 0))
    end.

%% The bytes in use so far are the new codec's id.
-spec store(decode(), UsedBytes :: non_neg_integer()) -> {ok, decode()} | error.
store(Decode, Used) ->
    case Used + max(?ENTRY_BYTES_MIN, erlang:external_size(Decode)) of
        Total when Total =< ?BYTES_MAX ->
            ok = persistent_term:put(?MODULE, Total),
            ok = persistent_term:put({?MODULE, Used}, Decode),
            ok = persistent_term:put({?MODULE, Decode}, Used),
            {ok, by_id(Used)};
        _ ->
            error
    end.

-spec by_id(non_neg_integer()) -> decode().
by_id(Id) -> fun(Term) -> (persistent_term:get({?MODULE, Id}))(Term) end.
