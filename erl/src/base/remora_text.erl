%%% @doc Text that an application gives: a binary, a string, or where a word is wanted an atom. And any term as text.
%%% @private
-module(remora_text).

-export([chars/1, word/1, text/1, shown/1, cut/2, line/1]).

-define(SHOWN_DEPTH, 30).

%% @doc As UTF-8.
-spec chars(term()) -> {ok, binary()} | error.
chars(Given) when is_binary(Given); is_list(Given) ->
    try unicode:characters_to_binary(Given) of
        Text when is_binary(Text) -> {ok, Text};
        _ -> error
    catch error:badarg -> error
    end;
chars(_) -> error.

-spec word(term()) -> {ok, binary()} | error.
word(Atom) when is_atom(Atom) -> {ok, atom_to_binary(Atom)};
word(Given) -> chars(Given).

%% @doc For people, and for Gleam, whose strings are UTF-8: what comes from other nodes may be any bytes, and any term.
-spec text(term()) -> binary().
text(Given) ->
    case word(Given) of
        {ok, Text} -> Text;
        error -> shown(Given)
    end.

%% @doc So many bytes at most, and of UTF-8 no part of a character.
-spec cut(binary(), non_neg_integer()) -> binary().
cut(Text, Max) when byte_size(Text) =< Max -> Text;
cut(Text, Max) ->
    Part = binary:part(Text, 0, Max),
    case unicode:characters_to_binary(Part) of
        {incomplete, Whole, _} -> Whole;
        _ -> Part
    end.

%% @doc For a log: one line that a terminal does not obey. The escapes are those of to_line() in cnode/base/utf8.cpp.
-spec line(term()) -> binary().
line(Given) -> << <<(escaped(Char))/binary>> || <<Char/utf8>> <= text(Given) >>.

escaped($\n) -> <<"\\n">>;
escaped($\r) -> <<"\\r">>;
escaped($\t) -> <<"\\t">>;
escaped($\e) -> <<"\\e">>;
%% The others are control characters, line separators, and the marks that change the direction of text.
escaped(Char) when Char < 16#20; Char >= 16#7F, Char =< 16#9F; Char >= 16#2028, Char =< 16#202E;
                   Char =:= 16#61C; Char =:= 16#200E; Char =:= 16#200F; Char >= 16#2066, Char =< 16#2069 ->
    <<"\\x{", (integer_to_binary(Char, 16))/binary, "}">>;
escaped(Char) -> <<Char/utf8>>.

%% @doc As Erlang prints it, on one line.
-spec shown(term()) -> binary().
shown(Term) -> unicode:characters_to_binary(io_lib:format("~0tP", [Term, ?SHOWN_DEPTH])).
