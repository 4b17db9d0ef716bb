%%% @doc Tells a retry of a command from another command with the same id.
%%%
%%% A digest has three hashes for each column of remora_codec_columns: its two paths and contents.
%%% Only the columns that two digests share are compared, so a retry is recognised after its codec
%%% has changed. This is a stored format.
%%% @private
-module(remora_durable_digest).

-export([new/2, conflict/2, attach/2, detach/1]).

-define(HASH_BYTES, 8).
%% A digest is stored among the labels of its reply, as a layout that no record has. Release 0.8
%% ignores it there, and the schema needs no column for it.
-define(LAYOUT(Digest), {{command_digest, Digest}, []}).

%% It is empty if the command is unknown.
-type digest() :: binary().
-type hash() :: binary().
-type columns() :: #{ByLabel :: hash() => {ByPosition :: hash(), Contents :: hash()}}.

-spec new(Codec :: term(), Encoded :: term()) -> digest().
new(Codec, Term) ->
    << <<(hash(ByLabel))/binary, (hash(ByPosition))/binary, (hash(Contents))/binary>>
       || {ByLabel, ByPosition, Contents} <- remora_codec_columns:split(Codec, Term) >>.

%% @doc Whether the commands are known to differ. Fields that have gained or changed their labels
%% are matched by position, as in a stored record.
-spec conflict(digest(), digest()) -> boolean().
conflict(One, Other) ->
    {Ours, Theirs} = {columns(One), columns(Other)},
    differ(by_label(Ours), by_label(Theirs))
        orelse differ(unmatched(Ours, Theirs), unmatched(Theirs, Ours)).

-spec attach(Labels :: binary(), digest()) -> binary().
attach(Labels, <<>>) -> Labels;
attach(<<>>, Digest) -> term_to_binary([?LAYOUT(Digest)]);
attach(Labels, Digest) -> term_to_binary([?LAYOUT(Digest) | binary_to_term(Labels)]).

%% @doc Damaged labels are left for the reader of the reply to report.
-spec detach(binary()) -> {Labels :: binary(), digest()}.
detach(Stored) ->
    case remora_durable_ffi:to_term(Stored) of
        {ok, [?LAYOUT(<<Digest/binary>>)]} -> {<<>>, Digest};
        {ok, [?LAYOUT(<<Digest/binary>>) | Layouts]} -> {term_to_binary(Layouts), Digest};
        _ -> {Stored, <<>>}
    end.

-spec columns(digest()) -> columns().
columns(Digest) ->
    maps:from_list([{ByLabel, {ByPosition, Contents}}
                    || <<ByLabel:?HASH_BYTES/binary, ByPosition:?HASH_BYTES/binary,
                         Contents:?HASH_BYTES/binary>> <= Digest]).

-spec by_label(columns()) -> #{hash() => hash()}.
by_label(Columns) -> maps:map(fun(_, {_, Contents}) -> Contents end, Columns).

-spec unmatched(columns(), Others :: columns()) -> #{ByPosition :: hash() => hash()}.
unmatched(Columns, Others) -> maps:from_list(maps:values(maps:without(maps:keys(Others), Columns))).

-spec differ(#{hash() => hash()}, #{hash() => hash()}) -> boolean().
differ(One, Other) -> maps:intersect(One, Other) =/= maps:intersect(Other, One).

-spec hash(term()) -> hash().
hash(Term) -> binary:part(crypto:hash(sha256, append(Term, <<>>)), 0, ?HASH_BYTES).

%% The bytes of term_to_binary/1 differ between OTP releases, for atoms and for the order of a map.
-spec append(term(), binary()) -> binary().
append([Head | Tail], Bytes) ->
    append(Tail, append(Head, <<Bytes/binary, $[>>));
append([], Bytes) ->
    <<Bytes/binary, $]>>;
append(Integer, Bytes) when is_integer(Integer), abs(Integer) < 1 bsl 31 ->
    <<Bytes/binary, $i, Integer:32>>;
append(Integer, Bytes) when is_integer(Integer) ->
    Sign = if Integer < 0 -> $-; true -> $+ end,
    append(binary:encode_unsigned(abs(Integer)), <<Bytes/binary, Sign>>);
append(Float, Bytes) when is_float(Float) ->
    <<Bytes/binary, $f, Float/float>>;
append(Bits, Bytes) when is_bitstring(Bits) ->
    <<Bytes/binary, $b, (bit_size(Bits)):32, Bits/bitstring, 0:(-bit_size(Bits) band 7)>>;
append(Atom, Bytes) when is_atom(Atom) ->
    append(atom_to_binary(Atom), <<Bytes/binary, $a>>);
append(Tuple, Bytes) when is_tuple(Tuple) ->
    append(tuple_to_list(Tuple), <<Bytes/binary, $t>>);
append(Map, Bytes) when is_map(Map) ->
    Entries = lists:sort([{append(Key, <<>>), Value} || {Key, Value} <- maps:to_list(Map)]),
    append(Entries, <<Bytes/binary, $m>>);
%% A function differs in each build of its module, so it is not compared.
append(Function, Bytes) when is_function(Function) ->
    <<Bytes/binary, $F>>;
append(PidOrReference, Bytes) ->
    <<Bytes/binary, $p, (erlang:phash2(PidOrReference, 1 bsl 32)):32>>.
