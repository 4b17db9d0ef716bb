%%% @doc Whose code a module is, and whether it can look into a mailbox. Only `mailbox => auto' asks.
%%%
%%% The code server and the disk could block a shard, so another process asks them, and until then
%%% the origin is `unknown'. A persistent term keeps the answer for each loaded module.
%%% @private
-module(remora_entity_auto_code).

-export([origin/2, may_have/2]).
-export_type([feature/0]).

-type feature() :: after_0 | process_info | mailbox_info.

%% These applications wait only for time to pass, or for the answer to their own request.
-define(PLATFORM, ["kernel", "stdlib", "inets", "ssl", "ssh", "ftp", "eldap", "mnesia", "odbc",
                   "elixir", "logger"]).
-define(ALL_FEATURES, [after_0, process_info, mailbox_info]).
-define(READ_AGAIN_MS, 5_000). % The reader may have been killed with its application.
%% These are instructions of the BEAM.
-define(LABEL, 1).
-define(TIMEOUT, 22).
-define(LOOP_REC, 23).

%% @doc A module is the process's `own' if it is in the application of its handler.
-spec origin(module(), Handler :: module() | none) -> own | other | platform | unknown.
origin(prim_eval, _Handler) ->
    own; % It runs the `receive' of interpreted code.
origin(Module, Handler) ->
    case {facts(Module), facts(Handler)} of
        {{Origin, _}, _} when Origin =:= platform; Origin =:= unknown -> Origin;
        {{Application, _}, {Application, _}} -> own;
        _ -> other
    end.

%% @doc It is true if the module's file cannot be read.
-spec may_have(feature(), module()) -> boolean().
may_have(Feature, Module) -> lists:member(Feature, element(2, facts(Module))).

facts(Module) ->
    Version = erlang:module_loaded(Module) andalso Module:module_info(md5),
    case persistent_term:get({?MODULE, Module}, none) of
        {Version, Facts} ->
            Facts;
        Outdated ->
            Version =/= false andalso read_later(Module, Version, Outdated),
            {unknown, ?ALL_FEATURES}
    end.

read_later(Module, Version, Stored) ->
    case erlang:monotonic_time(millisecond) of
        Now when is_integer(Stored), Now - Stored < ?READ_AGAIN_MS ->
            ok;
        Now ->
            Store = fun(Value) -> persistent_term:put({?MODULE, Module}, Value) end,
            Store(Now),
            _ = spawn(fun() -> Store({Version, {application(Module), features(Module, Version)}}) end),
            ok
    end.

%% Some builds put remora and Gleam's libraries into the application's directory.
application(Module) ->
    Home = home(Module),
    IsPlatform = case atom_to_list(Module) of
                     "remora_" ++ _ -> Home =:= home(?MODULE);
                     "remora@" ++ _ -> true;
                     "gleam@" ++ _ -> true;
                     "gleam_erlang_ffi" -> true;
                     _ -> lists:member(Home, [preloaded | ?PLATFORM])
                 end,
    case IsPlatform of true -> platform; false -> Home end.

%% The version is left out, because a hot upgrade loads only some modules from the new directory.
home(Module) ->
    File = file(Module),
    case is_list(File) andalso lists:reverse(filename:split(filename:dirname(File))) of
        ["ebin", Application | _] -> hd(string:split(Application, "-"));
        false -> File;
        Directory -> Directory
    end.

file(Module) ->
    case code:which(Module) of
        cover_compiled -> code:where_is_file(atom_to_list(Module) ++ ".beam");
        File -> File
    end.

features(Module, Version) ->
    try
        {ok, Beam, _} = erl_prim_loader:get_file(file(Module)),
        {ok, {_, Version}} = beam_lib:md5(Beam),
        {ok, {_, [{_, Atoms}, {_, Code}, {_, Literals}]}} =
            beam_lib:chunks(Beam, [atoms, "Code", "LitT"], [allow_missing_chunks]),
        Has = fun(Atom) -> lists:keymember(Atom, 2, Atoms) end,
        AsksForInfo = Has(process_info) orelse (Has('Elixir.Process') andalso Has(info)),
        NamesMailbox = Has(message_queue_len) orelse Has(messages)
            orelse binary:match(inflate(Literals), <<"message_queue_len">>) =/= nomatch,
        [after_0 || has_after_0(Code)] ++ [process_info || AsksForInfo]
            ++ [mailbox_info || AsksForInfo, NamesMailbox]
    catch error:_ -> ?ALL_FEATURES
    end.

inflate(missing_chunk) -> <<>>;
inflate(<<0:32, Literals/binary>>) -> Literals;
inflate(<<_Size:32, Compressed/binary>>) -> zlib:uncompress(Compressed).

%% With `after 0', the label for an empty mailbox leads straight to the timeout. The operands are
%% that label (tag 5, of up to three bytes) and the register x0.
has_after_0(Code) ->
    Timeouts = [<<?LABEL, High:5, 0:3, Low/binary, ?TIMEOUT>>
                || {At, _} <- binary:matches(Code, <<?LOOP_REC>>), Size <- [0, 1, 2],
                   <<_:At/binary, _, High:5, 5:3, Low:Size/binary, 3, _/binary>> <- [Code]],
    Timeouts =/= [] andalso binary:match(Code, Timeouts) =/= nomatch.
