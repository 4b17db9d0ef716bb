%%% @doc The Erlang side of the Gleam module remora/codec.
%%% @private
-module(remora_codec_ffi).

-export([identity/1, encode_term/2, decode_term/2]).
-export([first_without_recursion/2, placeholder_for/2, is_probe/1, stop_probe/1]).

-define(PROBE, '$remora_probe').
-define(BLANK, '$remora_blank').

-spec identity(Term) -> Term.
identity(Term) -> Term.

%% Make gets a term that no decoder accepts, and at which `lazy' gives up.
-spec first_without_recursion([Form], Make :: fun((Form, term()) -> term())) -> term().
first_without_recursion([], _) -> nil;
first_without_recursion([Form | Others], Make) ->
    try Make(Form, ?PROBE)
    catch throw:?PROBE -> first_without_recursion(Others, Make)
    end.

%% Unlike the probe, the blank term passes `lazy'. A search for a placeholder that is already under way keeps its probe.
-spec placeholder_for(term(), fun((term(), fun((term()) -> no_return())) -> term())) -> term().
placeholder_for(Term, Attempt) ->
    try Attempt(case Term of ?PROBE -> ?PROBE; _ -> ?BLANK end, fun found/1)
    catch throw:{?PROBE, Value} -> Value
    end.

-spec is_probe(term()) -> boolean().
is_probe(Term) -> Term =:= ?PROBE orelse Term =:= ?BLANK.

-spec found(term()) -> no_return().
found(Value) -> throw({?PROBE, Value}).

%% A recursive codec would look for its placeholder for ever.
-spec stop_probe(term()) -> nil.
stop_probe(?PROBE) -> throw(?PROBE);
stop_probe(_) -> nil.

-spec encode_term(term(), pos_integer()) -> {ok, binary()} | {error, {too_large, pos_integer(), pos_integer()}}.
encode_term(Term, Limit) ->
    case term_to_binary(Term) of
        Bits when byte_size(Bits) =< Limit -> {ok, Bits};
        Bits -> {error, {too_large, byte_size(Bits), Limit}}
    end.

%% A compressed term says how large it becomes before anything is unpacked (erl_ext_dist, 1: tag 80).
-spec decode_term(bitstring(), pos_integer()) ->
    {ok, term()} | {error, not_a_term | {too_large_to_decode, pos_integer(), pos_integer()}}.
decode_term(<<131, 80, Size:32, _/binary>>, Limit) when Size > Limit -> {error, {too_large_to_decode, Size, Limit}};
decode_term(Bits, Limit) when byte_size(Bits) > Limit -> {error, {too_large_to_decode, byte_size(Bits), Limit}};
decode_term(Bits, _) when is_binary(Bits) ->
    try binary_to_term(Bits, [safe, used]) of
        {Term, Used} when Used =:= byte_size(Bits) -> {ok, Term};
        _ -> {error, not_a_term}
    catch
        error:badarg -> {error, not_a_term}
    end;
decode_term(_, _) -> {error, not_a_term}.
