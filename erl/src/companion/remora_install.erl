%%% @doc Fetches the program for a machine whose processor the package has none for: `gleam run -m remora/install' and
%%% `mix remora.install' end here. Once, by hand: nothing is fetched while something is built or runs.
%%%
%%% `priv/programs.sha256' lists the programs of this version with their hashes; only a file that has the right one is taken.
%%% Where they are: REMORA_PROGRAMS, the URL of a folder with them, or the first argument.
-module(remora_install).

-export([main/1, install/2]).

-type problem() :: {platform, string()} | no_list | {not_fetched, Url :: string(), Why :: string()}
                 | {wrong_hash, Url :: string()} | {not_written, Path :: string(), file:posix()} | no_url.

-define(BYTES_MAX, 64 bsl 20). % also when unpacked
-define(SILENCE_MS, 30_000).

%% @doc For people: says what it does, and ends the VM with 1 where it did not work.
-spec main([unicode:chardata()]) -> ok.
main(Arguments) ->
    Url = case Arguments of
        [First | _] -> unicode:characters_to_list(First);
        [] -> os:getenv("REMORA_PROGRAMS", "")
    end,
    Priv = case code:priv_dir(remora) of
        {error, bad_name} -> "priv";
        Found -> Found
    end,
    case install(Url, Priv) of
        {ok, Path} -> io:format("~ts is remora ~ts~n", [Path, remora_binary:wanted()]);
        {error, Problem} ->
            io:format(standard_error, "remora: ~ts~n", [remora_error:format(Problem)]),
            erlang:halt(1)
    end.

%% @doc Fetches this machine's program from the folder at Url into the folder Priv.
-spec install(Url :: string(), Priv :: file:filename()) -> {ok, Path :: file:filename()} | {error, problem()}.
install("", _) -> {error, no_url};
install(Url, Priv) ->
    with(platform(), fun(Platform) ->
        Name = lists:flatten(["remora-", binary_to_list(remora_binary:wanted()), "-", Platform, ".gz"]),
        From = string:trim(Url, trailing, "/") ++ "/" ++ Name,
        with(wanted_hash(Name, Priv), fun(Hash) ->
            with(fetch(From), fun(Bytes) ->
                case crypto:hash(sha256, Bytes) of
                    Hash -> write(zlib:gunzip(Bytes), filename:join(Priv, "remora"));
                    _ -> {error, {wrong_hash, From}}
                end
            end)
        end)
    end).

with({ok, Value}, Next) -> Next(Value);
with({error, _} = Error, _) -> Error.

%% As the programs' files are called.
platform() ->
    Machine = erlang:system_info(system_architecture),
    case {os:type(), hd(string:split(Machine, "-"))} of
        {{unix, linux}, "x86_64"} -> {ok, "x86_64-linux"};
        {{unix, linux}, "aarch64"} -> {ok, "aarch64-linux"};
        _ -> {error, {platform, Machine}}
    end.

%% As sha256sum prints them.
wanted_hash(Name, Priv) ->
    case file:read_file(filename:join(Priv, "programs.sha256")) of
        {ok, List} ->
            case [Hash || Line <- string:lexemes(List, "\n"), [Hash, File] <- [string:lexemes(Line, " *")],
                          binary_to_list(File) =:= Name] of
                [Hash] -> {ok, binary:decode_hex(Hash)};
                [] -> {error, {platform, Name}}
            end;
        {error, _} -> {error, no_list}
    end.

fetch(Url) ->
    lists:foreach(fun(App) -> {ok, _} = application:ensure_all_started(App) end, [inets, ssl]),
    Options = [{timeout, infinity}, {connect_timeout, ?SILENCE_MS}, {autoredirect, true}, {ssl, ssl_options()}],
    case httpc:request(get, {Url, []}, Options, [{sync, false}, {stream, self}, {body_format, binary}]) of
        {ok, Request} ->
            Result = receive_all(Request, [], 0),
            ok = httpc:cancel_request(Request),
            case Result of
                {ok, Bytes} -> {ok, Bytes};
                {error, Why} -> {error, {not_fetched, Url, Why}}
            end;
        {error, Why} -> {error, {not_fetched, Url, readable(Why)}}
    end.

%% Of the machine, or of SSL_CERT_FILE, where a company has an authority of its own.
ssl_options() ->
    Authorities = case os:getenv("SSL_CERT_FILE") of
        File when is_list(File), File =/= "" -> [{cacertfile, File}];
        _ -> try [{cacerts, public_key:cacerts_get()}] catch error:_ -> [] end
    end,
    [{verify, verify_peer}, {customize_hostname_check, [{match_fun, public_key:pkix_verify_hostname_match_fun(https)}]}
     | Authorities].

receive_all(_, _, Size) when Size > ?BYTES_MAX -> {error, "it is larger than any program of remora"};
receive_all(Request, Parts, Size) ->
    receive
        {http, {Request, stream_start, _}} -> receive_all(Request, Parts, Size);
        {http, {Request, stream, Part}} -> receive_all(Request, [Part | Parts], Size + byte_size(Part));
        {http, {Request, stream_end, _}} -> {ok, iolist_to_binary(lists:reverse(Parts))};
        {http, {Request, {{_, Status, Reason}, _, _}}} -> {error, io_lib:format("the server says ~b ~ts", [Status, Reason])};
        {http, {Request, {error, Why}}} -> {error, readable(Why)}
    after ?SILENCE_MS -> {error, io_lib:format("nothing came for ~b s", [?SILENCE_MS div 1000])}
    end.

readable({failed_connect, Tried}) ->
    case lists:keyfind(inet, 1, Tried) of
        {inet, _, Why} -> readable(Why);
        false -> readable(Tried)
    end;
readable({tls_alert, {_, Text}}) -> string:trim(Text);
readable(socket_closed_remotely) -> "the connection ended before all of it had come";
readable(Reason) when is_atom(Reason) ->
    case inet:format_error(Reason) of
        "unknown POSIX error" ++ _ -> atom_to_list(Reason);
        Text -> Text
    end;
readable(Reason) -> io_lib:format("~0tp", [Reason]).

%% Whole or not at all: it may be running.
write(Program, Path) ->
    New = Path ++ ".new",
    Steps = [fun() -> file:write_file(New, Program) end, fun() -> file:change_mode(New, 8#755) end,
             fun() -> file:rename(New, Path) end],
    case first_error(Steps) of
        ok -> {ok, Path};
        {error, Why} ->
            _ = file:delete(New),
            {error, {not_written, Path, Why}}
    end.

first_error([]) -> ok;
first_error([Step | Steps]) ->
    case Step() of
        ok -> first_error(Steps);
        Error -> Error
    end.
