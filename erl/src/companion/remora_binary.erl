%%% @doc Where the companion's program is, and whether it is the right one.
%%%
%%% `search' looks, in this order, at the environment's `REMORA_BIN', the application's `priv' folder, the `priv' of the
%%% checkout that this code runs from, and `PATH'. `{at, Path}' looks there alone, as does `REMORA_BIN' when it is set: a
%%% place that is named is the only one. Where it searches, it passes by what others could have put there: a file that all may
%%% write, or in a folder that all may write a file of another user.
-module(remora_binary).

-export([locate/1, version/1, wanted/0, is_wanted/1]).

-export_type([where/0, problem/0]).

-type where() :: search | {at, file:name_all()}.
-type problem() :: {binary, {not_found, Searched :: [string()]}}
                 | {binary, {not_executable, Path :: string()}}
                 | {binary, {wrong_version, Found :: binary(), Wanted :: binary()}}.

-define(WANTED, <<"0.9.0-dev">>).
-define(VERSION_MS, 10_000).
-define(OUTPUT_MAX, 1_024).
-define(ALL_MAY_WRITE, 8#002).

-include_lib("kernel/include/file.hrl").

%% @doc The path of a file that may be executed.
-spec locate(where()) -> {ok, string()} | {error, problem()}.
locate({at, Path}) ->
    first([text(Path)]);
locate(search) ->
    case os:getenv("REMORA_BIN") of
        Path when is_list(Path), Path =/= "" -> first([Path]);
        _ -> first_trusted(in_priv() ++ in_checkout() ++ in_path())
    end.

text(Path) -> unicode:characters_to_list(Path).

in_priv() ->
    case code:priv_dir(remora) of
        {error, bad_name} -> [];
        Priv -> [filename:join(Priv, "remora")]
    end.

%% erl/src/companion/remora_binary.erl, three levels below the top. Code that was compiled there and runs from elsewhere, as all of a
%% release does, has nothing to look for there: by now the folder may be anybody's.
in_checkout() ->
    Source = proplists:get_value(source, module_info(compile), ""),
    case lists:reverse(filename:split(Source)) of
        [_, "companion", "src", "erl" | Above] ->
            Top = lists:reverse(Above),
            [filename:join(Top ++ ["priv", "remora"]) || lists:prefix(Top, running_from())];
        _ -> []
    end.

running_from() ->
    case code:which(?MODULE) of
        Path when is_list(Path), Path =/= "" -> filename:split(filename:absname(Path));
        _ -> []
    end.

in_path() ->
    case os:find_executable("remora") of
        false -> ["remora in PATH"];
        Path -> [Path]
    end.

first_trusted(Places) ->
    case [Path || Path <- Places, filelib:is_regular(Path), is_trusted(Path)] of
        [] -> {error, {binary, {not_found, [searched(Path) || Path <- lists:uniq(Places)]}}};
        [Path | _] -> first([Path])
    end.

searched(Path) ->
    case filelib:is_regular(Path) of
        true -> Path ++ " (others may write it)";
        false -> Path
    end.

%% A link leads to what is asked here.
is_trusted(Path) ->
    {ok, #file_info{mode = Mode, uid = Owner}} = file:read_file_info(Path),
    {ok, #file_info{mode = FolderMode}} = file:read_file_info(filename:dirname(filename:absname(Path))),
    Mode band ?ALL_MAY_WRITE =:= 0
        andalso (FolderMode band ?ALL_MAY_WRITE =:= 0 orelse Owner =:= 0 orelse integer_to_list(Owner) =:= own_user()).

own_user() -> string:trim(os:cmd("id -u")).

first(Places) ->
    case [Path || Path <- Places, filelib:is_regular(Path)] of
        [] -> {error, {binary, {not_found, lists:uniq(Places)}}};
        [Path | _] ->
            case os:find_executable(filename:absname(Path)) of
                false -> {error, {binary, {not_executable, Path}}};
                Executable -> {ok, Executable}
            end
    end.

%% @doc The version that this package works with: the same up to the last number, which counts repairs.
-spec wanted() -> binary().
wanted() -> ?WANTED.

-spec is_wanted(Version :: binary()) -> boolean().
is_wanted(Version) -> series(Version) =:= series(?WANTED).

series(Version) -> lists:droplast(binary:split(Version, <<".">>, [global])).

%% @doc What the program at Path says of itself with `--version': the version alone, or after its name.
-spec version(string()) -> {ok, binary()} | {error, problem()}.
version(Path) ->
    try open_port({spawn_executable, Path},
                  [{args, ["--version"]}, {env, [{"REMORA_COOKIE", false}]}, binary, exit_status, stderr_to_stdout,
                   use_stdio]) of
        Port -> said(Path, output(Port, remora_process:of_port(Port), <<>>, remora_time:deadline(?VERSION_MS)))
    catch
        error:_ -> {error, {binary, {not_executable, Path}}} % eacces, enoent: gone since
    end.

output(Port, Process, Text, Deadline) ->
    receive
        {Port, {data, More}} when byte_size(Text) < ?OUTPUT_MAX -> output(Port, Process, <<Text/binary, More/binary>>, Deadline);
        {Port, {data, _}} -> output(Port, Process, Text, Deadline);
        {Port, {exit_status, Status}} -> {Status, Text}
    after remora_time:left(Deadline) ->
        ok = remora_process:kill(Process),
        remora_process:close_port(Port),
        {timeout, Text}
    end.

said(_Path, {0, Text}) ->
    case re:run(Text, "^(?:remora )?([0-9]+\\.[0-9]+\\.[0-9]+(?:-dev)?)\\s*$", [{capture, all_but_first, binary}]) of
        {match, [Version]} -> {ok, Version};
        nomatch -> {error, {binary, {wrong_version, readable(Text), ?WANTED}}}
    end;
%% Where exec fails, the emulator's helper ends without a word (erl_child_setup.c); a shell has words for it.
said(Path, {timeout, <<>>}) -> {error, {binary, {not_executable, Path}}};
said(Path, {_, <<>>}) -> cannot_run(Path, remora_loader:why_not_started(Path));
said(Path, {Status, Text}) ->
    %% The dynamic loader begins its errors with the program's path.
    case Status =:= 126 orelse Status =:= 127 orelse string:prefix(readable(Text), Path ++ ": ") =/= nomatch of
        true -> cannot_run(Path, readable(Text));
        false -> {error, {binary, {wrong_version, readable(Text), ?WANTED}}}
    end.

%% The error has no place for the cause. A failed start often halts the VM, so the line is flushed.
cannot_run(Path, Why) ->
    remora_log:own(error, "~ts cannot run here: ~ts. In remora's checkout, `make REMORA_STATIC=1` builds a "
                   "program for any Linux on the same processor", [Path, Why]),
    _ = try logger_std_h:filesync(default)
        catch exit:_ -> ok % The application has replaced that handler.
        end,
    {error, {binary, {not_executable, Path}}}.

readable(Text) ->
    Line = hd(binary:split(Text, <<"\n">>)),
    case unicode:characters_to_binary(Line) of
        Valid when is_binary(Valid) -> Valid;
        _ -> <<"no text">>
    end.
