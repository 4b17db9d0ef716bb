%%% @doc The Erlang side of the Gleam module remora/codec.
%%% @private
-module(remora_codec_ffi).

-export([identity/1, read_nil/1, read_pid/1, read_option/1, is_tuple_of/2, is_proper_list/1, constructor_name/2, is_made_by/3,
         encode_fields/2, read_tag/1, encode_term/2, decode_term/2]).
-export([watch_unlisted/2, note_unlisted/1, placeholder/1, stop_probe/1, layout/1, construct/1]).
-export([without_optional/1, find_optional/2, describe_constructor/2, placeholder_for/2, is_probe/1]).

-import(remora_text, [text/1]).

-define(UNLISTED, '$remora_unlisted').
-define(PROBE, '$remora_probe').
-define(BLANK, '$remora_blank').
%% A constructor's optional fields follow the others, as {?OPTIONAL, #{Label => Value}}. This is a stored format.
-define(OPTIONAL, '$optional').

-type text() :: binary().
-type option(T) :: {some, T} | none.
-type slot() :: {required, text(), fun((term()) -> term())} | {optional, text(), fun((term()) -> term()), term()}.

-spec identity(Term) -> Term.
identity(Term) -> Term.

-spec read_nil(term()) -> {ok, nil} | {error, nil}.
read_nil(nil) -> {ok, nil};
read_nil(_) -> {error, nil}.

%% The error has a placeholder: decoders go on after one, to find all errors.
-spec read_pid(term()) -> {ok, pid()} | {error, pid()}.
read_pid(Pid) when is_pid(Pid) -> {ok, Pid};
read_pid(_) -> {error, self()}.

-spec read_option(term()) -> {ok, option(term())} | {error, nil}.
read_option(none) -> {ok, none};
read_option({some, _} = Some) -> {ok, Some};
read_option(_) -> {error, nil}.

-spec is_tuple_of(term(), non_neg_integer()) -> boolean().
is_tuple_of(Term, Size) -> is_tuple(Term) andalso tuple_size(Term) =:= Size.

-spec is_proper_list(term()) -> boolean().
is_proper_list(Term) -> is_list(Term) andalso try length(Term) of _ -> true catch error:badarg -> false end.

%% A value is {constructor, Field, ...}, and without fields the atom alone: Gleam's names of them are asked of a value
%% that the constructor makes. What is no constructor has none.
-spec constructor_name(function(), pos_integer()) -> atom().
constructor_name(Constructor, Arity) ->
    try apply(Constructor, lists:duplicate(Arity, nil)) of
        Value when tuple_size(Value) =:= Arity + 1, is_atom(element(1, Value)) -> element(1, Value);
        _ -> nil
    catch _:_ -> nil
    end.

-spec is_made_by(term(), Constructor :: atom(), Arity :: non_neg_integer()) -> boolean().
is_made_by(Term, Constructor, 0) -> Term =:= Constructor;
is_made_by(Term, Constructor, Arity) -> is_tuple_of(Term, Arity + 1) andalso element(1, Term) =:= Constructor.

-spec encode_fields(term(), [slot()]) -> term().
encode_fields(Term, []) -> Term;
encode_fields(Term, Slots) ->
    [Constructor | Values] = tuple_to_list(Term),
    remora_codec_labels:note(Constructor, Slots),
    Fields = lists:zip(Slots, Values),
    Required = [Encode(Value) || {{required, _, Encode}, Value} <- Fields],
    Optional = [{Label, Encode(Value)} || {{optional, Label, Encode, _}, Value} <- Fields],
    list_to_tuple([Constructor | Required] ++ [{?OPTIONAL, maps:from_list(Optional)} || Optional =/= []]).

-spec without_optional(term()) -> term().
without_optional(Term) ->
    case last_field(Term) of
        {?OPTIONAL, #{}} -> construct(lists:droplast(tuple_to_list(Term)));
        _ -> Term
    end.

-spec find_optional(term(), text()) -> option(term()).
find_optional(Term, Label) ->
    case last_field(Term) of
        {?OPTIONAL, #{Label := Value}} -> {some, Value};
        _ -> none
    end.

last_field(Term) when tuple_size(Term) > 1, is_atom(element(1, Term)) -> element(tuple_size(Term), Term);
last_field(_) -> none.

%% Says how a term differs from the constructors that a codec knows, which come with their labels.
-spec describe_constructor(term(), [{term(), [text()]}]) -> {ok, text()} | {error, nil}.
describe_constructor(Term, Known) when is_atom(Term), Term =/= ?PROBE, Term =/= ?BLANK; is_atom(element(1, Term)) ->
    Name = if is_atom(Term) -> Term; true -> element(1, Term) end,
    Listed = case lists:keyfind(Name, 1, Known) of
                 {_, [_ | _] = Labels} -> [constructor_text(Name), "(", lists:join(", ", Labels), ")"];
                 {_, []} -> constructor_text(Name);
                 false -> lists:join(", ", [constructor_text(Other) || {Other, _} <- Known])
             end,
    {ok, text([constructor_text(Term), " (the codec has ", Listed, ")"])};
describe_constructor(_, _) -> {error, nil}.

%% An encoder returns a plain term, and a user's encoder may stand between this call and `variants'. So the missing
%% constructor is reported through the process dictionary.
-spec watch_unlisted(fun((A) -> term()), A) -> {ok, term()} | {error, text()}.
watch_unlisted(Encode, Value) ->
    Outer = put(?UNLISTED, none),
    try Encode(Value) of
        Term ->
            case get(?UNLISTED) of
                none -> {ok, Term};
                Constructor -> {error, Constructor}
            end
    after
        _ = case Outer of undefined -> erase(?UNLISTED); _ -> put(?UNLISTED, Outer) end
    end.

-spec note_unlisted(Term) -> Term.
note_unlisted(Term) ->
    _ = get(?UNLISTED) =:= none andalso put(?UNLISTED, constructor_text(Term)),
    Term.

%% The fields are left out, because they may be large or secret.
constructor_text(Name) when is_atom(Name) ->
    unicode:characters_to_binary([string:titlecase(Word) || Word <- string:split(atom_to_binary(Name), "_", all)]);
constructor_text(Term) when is_atom(element(1, Term)) ->
    <<(constructor_text(element(1, Term)))/binary, "/", (integer_to_binary(tuple_size(Term) - 1))/binary>>;
constructor_text(_) -> <<"this value">>.

%% Each attempt runs a decoder on a term that no decoder accepts, and passes on the value that it falls back to.
-spec placeholder([fun((term(), fun((term()) -> no_return())) -> term())]) -> term().
placeholder([]) -> nil;
placeholder([Attempt | Others]) ->
    try Attempt(?PROBE, fun found/1) of
        _ -> placeholder(Others)
    catch
        throw:{?PROBE, Value} -> Value;
        throw:?PROBE -> placeholder(Others)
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

%% Build returns a value that has a marker in place of each field. The result has the fields in the order of the tuple. If
%% the value is anything else, the constructor is a reference, which matches no term.
-spec layout(fun(() -> {term(), [{reference(), Field}]})) -> {atom() | reference(), [Field]}.
layout(Build) ->
    try
        case Build() of
            {Constructor, []} when is_atom(Constructor) -> {Constructor, []};
            {Value, Fields} ->
                [Constructor | Markers] = tuple_to_list(Value),
                true = is_atom(Constructor) andalso lists:sort(Markers) =:= lists:sort([Marker || {Marker, _} <- Fields]),
                Labels = [Label || {_, {{optional, Label, _, _}, _}} <- Fields],
                [] = Labels -- lists:usort(Labels),
                {Constructor, [proplists:get_value(Marker, Fields) || Marker <- Markers]}
        end
    catch error:_ -> {make_ref(), []}
    end.

-spec construct([term(), ...]) -> term().
construct([Constructor]) -> Constructor;
construct(Elements) -> list_to_tuple(Elements).

-spec read_tag(term()) -> {ok, {text(), integer()}} | {error, nil}.
read_tag({Name, Version, _}) when is_binary(Name), is_integer(Version) -> {ok, {text(Name), Version}};
read_tag(_) -> {error, nil}.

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
