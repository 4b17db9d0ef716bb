%%% @doc The SQLSTATE of an error from an application's query function, which returns only a text.
%%% Everything else classifies errors by the code, which remora's own driver gets from the server.
%%% @private
-module(remora_sqlstate).

-export([of_text/1]).

-export_type([sqlstate/0]).

%% It is empty unless the error is the server's.
-type sqlstate() :: binary().

%% @doc A code with its label decides, as `database.pog' writes it. Other drivers show the code, its
%% name or the server's message.
-spec of_text(binary()) -> sqlstate().
of_text(Text) ->
    case re:run(Text, "(?s).*SQLSTATE ([0-9A-Z]{5})", [anchored, {capture, [1], binary}]) of
        {match, [Code]} -> Code;
        nomatch -> hd([Code || {Code, Words} <- known(), shows(Text, Code, Words)] ++ [<<>>])
    end.

known() ->
    [{<<"40001">>, "serialization_failure|could not serialize"},
     {<<"42883">>, "undefined_function|function .* does not exist"},
     {<<"42P01">>, "undefined_table|relation .* does not exist"},
     {<<"42501">>, "insufficient_privilege|permission denied"},
     {<<"55P03">>, "lock_not_available|due to lock timeout"}].

%% A port can look like a code.
shows(Text, Code, Words) ->
    re:run(Text, ["(^|[\"'(]|ERROR:? |code:? )", Code, "\\b|", Words], [{capture, none}]) =:= match.
