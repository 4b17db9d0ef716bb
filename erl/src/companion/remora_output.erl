%%% @doc What the companion's program writes to its port, as events for logger. The program sends Erlang terms, framed as
%%% `{packet, 4}' has them (cnode/cli/log.cpp):
%%%
%%%   {ready, Node, Port, Creation, Version}                                    once
%%%   {log, Level, Microseconds, Event, Text, [{Key, Value}]}                   a line of its log
%%%
%%% Text may come as well, with a line's end: from the system's loader, from a failed check, or from a program that is not
%%% remora, as a shell that does not find one. A port with `{packet, 4}' would take its first characters for a length and
%%% wait for ever, so the packets are taken apart here. A packet begins with a zero, which no text has, and its term with
%%% 131. No atom is made of what comes.
%%% @private
-module(remora_output).

-export([new/0, bytes/2, rest/1]).

-export_type([output/0, said/0]).

-record(output, {rest = <<>> :: binary(), cut = false :: boolean()}).

-opaque output() :: #output{}.
-type said() :: ready | {logger:level(), logger:metadata(), Text :: binary()}.

-define(IS_LEVEL(L), (L =:= debug orelse L =:= info orelse L =:= notice orelse L =:= warning orelse L =:= error)).
-define(LINE_BYTES, 16_384). % of a line of text; what is behind them is not kept
-define(SHOWN_DEPTH, 12).

-spec new() -> output().
new() -> #output{}.

%% @doc What is complete with these bytes.
-spec bytes(binary(), output()) -> {[said()], output()}.
bytes(More, #output{rest = Rest} = Output) -> said(<<Rest/binary, More/binary>>, Output, []).

said(<<0, Size:24, 131, _/binary>> = Data, Output, Said) ->
    case Data of
        <<_:32, Packet:Size/binary, Left/binary>> -> said(Left, Output#output{cut = false}, [of_packet(Packet) | Said]);
        _ -> later(Data, Output, Said)
    end;
said(<<0, _/binary>> = Data, Output, Said) when byte_size(Data) < 5 -> later(Data, Output, Said);
said(<<0, Left/binary>>, Output, Said) -> said(Left, Output, Said);
said(Data, #output{cut = Cut} = Output, Said) ->
    case binary:match(Data, [<<"\n">>, <<0>>]) of
        {At, 1} ->
            <<Line:At/binary, End, _/binary>> = Data,
            Left = binary:part(Data, At, byte_size(Data) - At),
            said(without_end(End, Left), Output#output{cut = false}, [of_text(Line) || not Cut, At > 0] ++ Said);
        nomatch when Cut -> later(<<>>, Output, Said);
        nomatch when byte_size(Data) > ?LINE_BYTES -> later(<<>>, Output#output{cut = true}, [of_text(Data) | Said]);
        nomatch -> later(Data, Output, Said)
    end.

without_end($\n, <<_, Left/binary>>) -> Left;
without_end(0, Left) -> Left.

later(Rest, Output, Said) -> {lists:reverse(Said), Output#output{rest = Rest}}.

%% @doc The program has ended: what it has not finished. Of a packet its words.
-spec rest(output()) -> [said()].
rest(#output{rest = <<>>}) -> [];
rest(#output{rest = <<0, Packet/binary>>}) ->
    case re:run(Packet, "[ -~]{4,}", [global, {capture, first, binary}]) of
        {match, Words} -> [of_text(iolist_to_binary(lists:join($\s, Words)))];
        nomatch -> []
    end;
rest(#output{rest = Line}) -> [of_text(Line)].

%% ---- events ---------------------------------------------------------------------------------------------------------

of_packet(Packet) ->
    try binary_to_term(Packet, [safe]) of
        {ready, _Node, _Port, _Creation, _Version} -> ready;
        {log, Level, Time, Event, Text, Fields} when is_binary(Text), is_list(Fields) ->
            of_log(Level, Time, Event, Text, maps:from_list(Fields));
        Other -> of_text(unicode:characters_to_binary(io_lib:format("~0tP", [Other, ?SHOWN_DEPTH])))
    catch
        error:_ -> of_text(Packet)
    end.

of_log(Level, Time, Event, Text, Fields) ->
    Meta = maps:merge(maps:from_list([{time, Time} || is_integer(Time)]), correlation(Fields)),
    {level(Level), Meta#{remora => companion, event => Event, fields => Fields}, remora_text:line(Text)}.

correlation(#{<<"correlation">> := Id}) -> #{correlation => Id};
correlation(_) -> #{}.

level(Level) when ?IS_LEVEL(Level) -> Level;
level(_) -> notice.

of_text(Line) ->
    Kept = remora_text:cut(Line, ?LINE_BYTES),
    {notice, #{remora => companion, event => <<"output">>, fields => #{}}, remora_text:line(Kept)}.
