#!/usr/bin/env escript
%% hex.escript APP.SRC FOLDER TARBALL: makes a Hex package of a folder that package.sh has laid out, as `gleam publish' and
%% `rebar3 hex publish' would. Hex's own library does it, which rebar3 has inside, with Hex's own limits.
-mode(compile).

main([AppSrc, Folder, Tarball]) ->
    load_hex(os:find_executable("rebar3")),
    {ok, [{application, remora, App}]} = file:consult(AppSrc),
    Files = [{Name, filename:join(Folder, Name)} || Name <- lists:sort(filelib:wildcard("**", Folder)),
                                                   filelib:is_regular(filename:join(Folder, Name))],
    {Tools, Requirements, Own} = case file:read_file(filename:join(Folder, "gleam.toml")) of
        {ok, Toml} -> {[<<"gleam">>], requirements(Toml), #{<<"app">> => field("name", Toml), <<"description">> => field("description", Toml)}};
        {error, enoent} -> {[<<"mix">>, <<"rebar3">>], #{}, #{}}
    end,
    Metadata = #{<<"name">> => text(filename:basename(Folder)),
                 <<"app">> => <<"remora">>,
                 <<"version">> => text(proplists:get_value(vsn, App)),
                 <<"description">> => text(proplists:get_value(description, App)),
                 <<"licenses">> => [text(L) || L <- proplists:get_value(licenses, App)],
                 <<"links">> => maps:from_list([{text(K), text(V)} || {K, V} <- proplists:get_value(links, App)]),
                 <<"build_tools">> => Tools,
                 <<"requirements">> => Requirements,
                 <<"files">> => [text(Name) || {Name, _} <- Files]},
    case r3_hex_tarball:create(maps:merge(Metadata, Own), Files) of
        {ok, #{tarball := Bytes, outer_checksum := Checksum}} ->
            ok = file:write_file(Tarball, Bytes),
            io:format("~ts: ~b files, ~b bytes, SHA-256 ~ts~n",
                      [Tarball, length(Files), byte_size(Bytes), string:lowercase(binary:encode_hex(Checksum))]);
        {error, Reason} ->
            io:format(standard_error, "~ts: ~ts~n", [Tarball, r3_hex_tarball:format_error(Reason)]),
            halt(1)
    end.

field(Key, Toml) ->
    {match, [Value]} = re:run(Toml, ["^", Key, " = \"(.*)\"$"], [multiline, {capture, all_but_first, binary}]),
    Value.

%% Each line of [dependencies] in gleam.toml.
requirements(Toml) ->
    [_, Table | _] = re:split(Toml, "^\\[dependencies\\]$", [multiline]),
    [Own | _] = re:split(Table, "^\\[", [multiline]),
    {match, Lines} = re:run(Own, "^([a-z_]+) = \"(.*)\"$", [global, multiline, {capture, all_but_first, binary}]),
    maps:from_list([{Name, #{<<"app">> => Name, <<"optional">> => false, <<"requirement">> => Range}}
                    || [Name, Range] <- Lines]).

text(Text) -> unicode:characters_to_binary(Text).

load_hex(Rebar3) ->
    {ok, Parts} = escript:extract(Rebar3, []),
    {ok, Files} = zip:unzip(proplists:get_value(archive, Parts), [memory]),
    [{module, _} = code:load_binary(list_to_atom(filename:basename(Name, ".beam")), Name, Beam)
     || {Name, Beam} <- Files, string:find(Name, "ebin/r3_hex_") =/= nomatch].
