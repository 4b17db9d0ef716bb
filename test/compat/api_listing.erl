%% api_listing: prints the public API, one entry per line. api.sh compares the result with api.txt.
-module(api_listing).
-export([main/1]).

main([GleamInterface, Beams, GleamBeams, Released, Program]) ->
    {ok, Text} = file:read_file(GleamInterface),
    {ok, #{<<"modules">> := Interface}} = json_text:decode(Text),
    Entries = gleam(Interface) ++ erlang(Beams) ++ durable(GleamBeams, Released)
        ++ command(Program, "") ++ toml(Program) ++ sources(Program) ++ metrics(Program),
    io:put_chars([[Entry, $\n] || Entry <- lists:usort([unicode:characters_to_list(E) || E <- Entries])]),
    halt().

%% ---- Gleam: the output of `gleam export package-interface' ----------------------------------------------------------

gleam(Modules) ->
    [["gleam ", Module, " ", Entry]
     || {Module, Items} <- maps:to_list(Modules), Kind <- [<<"functions">>, <<"constants">>, <<"type-aliases">>, <<"types">>],
        {Name, Item} <- maps:to_list(maps:get(Kind, Items)), Entry <- gleam_item(Kind, Name, Item)].

gleam_item(<<"functions">>, Name, #{<<"parameters">> := Parameters, <<"return">> := Return}) ->
    [["fn ", Name, "(", list(fun parameter/1, Parameters), ") -> ", type(Return)]];
gleam_item(<<"constants">>, Name, #{<<"type">> := Type}) ->
    [["const ", Name, ": ", type(Type)]];
gleam_item(<<"type-aliases">>, Name, #{<<"parameters">> := Arity, <<"alias">> := Type}) ->
    [["alias ", Name, "/", integer_to_list(Arity), " = ", type(Type)]];
%% The type's own entry names all its constructors, because a new one breaks every exhaustive `case'.
gleam_item(<<"types">>, Name, #{<<"parameters">> := Arity, <<"constructors">> := Constructors}) ->
    Names = lists:sort([N || #{<<"name">> := N} <- Constructors]),
    [["type ", Name, "/", integer_to_list(Arity), " {", lists:join(" ", Names), "}"]
     | [["constructor ", Name, ".", N, "(", list(fun parameter/1, Fields), ")"]
        || #{<<"name">> := N, <<"parameters">> := [_ | _] = Fields} <- Constructors]].

parameter(#{<<"label">> := null, <<"type">> := Type}) -> type(Type);
parameter(#{<<"label">> := Label, <<"type">> := Type}) -> [Label, ": ", type(Type)].

type(#{<<"kind">> := <<"variable">>, <<"id">> := Id}) -> [$a + Id];
type(#{<<"kind">> := <<"tuple">>, <<"elements">> := Types}) -> ["#(", list(fun type/1, Types), ")"];
type(#{<<"kind">> := <<"fn">>, <<"parameters">> := Types, <<"return">> := Return}) ->
    ["fn(", list(fun type/1, Types), ") -> ", type(Return)];
type(#{<<"kind">> := <<"named">>, <<"module">> := Module, <<"name">> := Name, <<"parameters">> := Types}) ->
    [[[Module, "."] || Module =/= <<"gleam">>], Name, [["(", list(fun type/1, Types), ")"] || Types =/= []]].

list(Format, Items) -> lists:join(", ", lists:map(Format, Items)).

%% ---- Erlang: the exported functions and types of the documented modules ---------------------------------------------

erlang(Beams) -> lists:flatmap(fun module/1, filelib:wildcard(filename:join(Beams, "*.beam"))).

module(Beam) ->
    {ok, {Module, [{abstract_code, {_, Forms}}]}} = beam_lib:chunks(Beam, [abstract_code]),
    Callbacks = [Callback || {attribute, _, behaviour, Name} <- Forms, Callback <- Name:behaviour_info(callbacks)],
    [io_lib:format("erlang ~s ~s ~s/~b", [Module, Kind, Name, Arity])
     || {Attribute, Kind} <- [{export, function}, {export_type, type}], {attribute, _, A, Exports} <- Forms, A =:= Attribute,
        {Name, Arity} <- Exports -- Callbacks].

%% ---- The private functions that the last release's remora_durable calls --------------------------------------------

%% That package accepts a later remora. Today's needs exactly its own, so its calls are no API.
durable(Beams, Released) ->
    true = code:add_pathz(Beams),
    {ok, Text} = file:read_file(Released),
    [Entry || [Entry, Module, Name, Arity] <- matches("^durable calls (\\S+):(\\S+)/(\\d+)$", Text, [0, 1, 2, 3]),
              is_exported(list_to_atom(Module), list_to_atom(Name), list_to_integer(Arity))].

is_exported(Module, Name, Arity) ->
    _ = code:ensure_loaded(Module),
    erlang:function_exported(Module, Name, Arity).

%% ---- The program: its help, its sample configuration and its table of metrics ---------------------------------------

command(Program, Command) ->
    Help = os:cmd(Program ++ Command ++ " --help"),
    Flags = [["flag remora", Command, " ", Flag, [" VALUE" || Value =/= ""]]
             || [Names, Value] <- matches("^  (-\\S+)( \\S)?", section("Options", Help), [1, 2]),
                Flag <- string:lexemes(Names, ",")],
    Arguments = [["argument remora", Command, " ", integer_to_list(Position), " ", Name, Required]
                 || {Position, [Name, Required]} <- lists:enumerate(arguments(Help))],
    Subcommands = [Command ++ " " ++ Name || [Name] <- matches("^  ([a-z]\\S*)", section("Subcommands", Help), [1])],
    [["command remora", Command] | Flags ++ Arguments] ++ lists:append([command(Program, Sub) || Sub <- Subcommands]).

arguments(Help) -> matches("^  (\\S+)(?:.*?( REQUIRED))?", section("Positionals", Help), [1, 2]).

%% Options may stand in groups with headings of their own, so their section is the whole help.
section("Options", Help) -> Help;
section(Heading, Help) -> lists:append([Text || [Text] <- matches("^" ++ Heading ++ ":\\n((?:.+\\n)*)", Help, [1])]).

toml(Program) ->
    Lines = matches("^\\[([a-z.]+)\\]$|^#?([a-z_-]+) = ", os:cmd(Program ++ " settings"), [1, 2]),
    {Keys, _} = lists:mapfoldl(fun([Table, ""], _) -> {["toml [", Table, "]"], Table ++ "."};
                                  (["", Key], Prefix) -> {["toml ", Prefix, Key], Prefix}
                               end, "", Lines),
    Keys.

%% The program lists the types of a source, and the keys of each type, only when it is given a wrong one.
sources(Program) ->
    [["toml discovery.source ", Type, " ", Key]
     || Type <- choices(Program, "type = \"wrong\""), Key <- choices(Program, "type = \"" ++ Type ++ "\"\nwrong = 1")].

choices(Program, Source) ->
    ok = file:write_file("wrong.toml", ["[[discovery.source]]\n", Source, "\n"]),
    [[Choices]] = matches("(?:there are|use one of): (.*)", os:cmd(Program ++ " run --name a@127.0.0.1 --config wrong.toml"), [1]),
    string:lexemes(Choices, ", ").

%% Each label is an entry of its own, so that a metric may gain one.
metrics(Program) ->
    Rows = matches("^\\| `(\\w+)` \\| (\\w+) \\|([^|]*)\\|", os:cmd(Program ++ " settings --metrics"), [1, 2, 3]),
    [["metric ", Name, " ", Type] || [Name, Type, _] <- Rows] ++
        [["metric ", Name, " label ", Label] || [Name, _, Labels] <- Rows, Label <- string:lexemes(Labels, " ")].

matches(Pattern, Text, Groups) ->
    case re:run(Text, Pattern, [global, multiline, unicode, {capture, Groups, list}]) of
        {match, Matches} -> Matches;
        nomatch -> []
    end.
