%%% @doc Strings to atoms, without a way to fill the atom table: its entries are never freed, and at its end (1,048,576)
%%% the VM dies.
%%%
%%% An atom that exists is found. One that does not is made only where {@link remora_settings:set_allow_atom_creation/1}
%%% allows it, and within the budget of {@link remora_settings:set_max_new_atoms/1}.
%%%
%%% Nodes that discovery lists are connected by their names, so these become atoms without being allowed one by one;
%%% they have a budget of their own, {@link remora_settings:set_max_node_atoms/1}. Until then they are binaries.
%%%
%%% What a program declares needs no budget: the first 1,024 names of scopes that it starts, and the modules and functions
%%% of its code path.
-module(remora_atoms).

-export([to_atom/1, existing/1, find/1, node/1, known_node/1, scope/1, learn_module/1]).
-compile({no_auto_import, [node/1]}).
-export_type([problem/0]).

-type problem() :: {no_such_atom, binary()} | {atom_budget, Max :: non_neg_integer()} | {too_long, binary()} | badarg.

-define(CHARACTERS_MAX, 255).

%% @doc `too_long': more than 255 characters; no atom can have them. `badarg': no text in UTF-8.
-spec to_atom(binary()) -> {ok, atom()} | {error, problem()}.
to_atom(Text) ->
    case existing(Text) of
        {error, {no_such_atom, _}} = Error ->
            case remora_settings:is_allow_atom_creation() of
                true -> make(Text);
                false -> Error
            end;
        Result -> Result
    end.

%% @doc The same, and never makes one.
-spec existing(binary()) -> {ok, atom()} | {error, {no_such_atom, binary()} | {too_long, binary()} | badarg}.
existing(Text) when is_binary(Text) ->
    case find(Text) of
        error -> {error, why_not(Text)};
        Found -> Found
    end;
existing(_) -> {error, badarg}.

%% @private As existing/1, without the cost of a reason.
-spec find(binary()) -> {ok, atom()} | error.
find(Text) ->
    try {ok, binary_to_existing_atom(Text, utf8)}
    catch error:_ -> error
    end.

%% @private The name of a scope that is being started.
-spec scope(binary()) -> {ok, atom()} | {error, problem()}.
scope(Name) ->
    case existing(Name) of
        {error, {no_such_atom, _}} ->
            case remora_settings:take_scope_atom() of
                true -> {ok, binary_to_atom(Name)};
                false -> to_atom(Name)
            end;
        Result -> Result
    end.

%% @private Makes the atoms of a module in the code path, as loading it would, but runs none of its code.
-spec learn_module(binary()) -> ok.
learn_module(Name) ->
    IsLoaded = case existing(Name) of
                   {ok, Module} -> erlang:module_loaded(Module);
                   {error, _} -> false
               end,
    case IsLoaded orelse available_modules() of
        #{Name := File} -> _ = beam_lib:chunks(File, [atoms]), ok;
        _ -> ok
    end.

%% Listed once for each code path, so that an unknown name causes no file access.
available_modules() ->
    Path = code:get_path(),
    case persistent_term:get(?MODULE, none) of
        {Path, Modules} -> Modules;
        _ ->
            Modules = maps:from_list([{unicode:characters_to_binary(filename:rootname(File)), filename:join(Directory, File)}
                                      || Directory <- lists:reverse(Path), File <- filelib:wildcard("*.beam", Directory)]),
            persistent_term:put(?MODULE, {Path, Modules}),
            Modules
    end.

%% @doc The name of a node that is to be connected. `bad_name': it is none, that is one @ with something on both sides,
%% and no control characters, as the companion has it.
-spec node(binary() | node()) -> {ok, node()} | {error, bad_name | node_budget}.
node(Node) when is_atom(Node) -> {ok, Node};
node(Name) ->
    case existing(Name) of
        {ok, Node} -> {ok, Node};
        {error, {no_such_atom, _}} ->
            case is_node_name(Name) andalso remora_settings:take_node_atom() of
                true -> {ok, binary_to_atom(Name)};
                false -> {error, case is_node_name(Name) of true -> node_budget; false -> bad_name end}
            end;
        {error, _} -> {error, bad_name}
    end.

%% @doc For those that are told of a node: its atom if there is one, else its text.
-spec known_node(binary() | node()) -> node() | binary().
known_node(Node) when is_atom(Node) -> Node;
known_node(Name) ->
    case existing(Name) of
        {ok, Node} -> Node;
        {error, _} -> Name
    end.

is_node_name(Name) ->
    case binary:split(Name, <<"@">>, [global]) of
        [<<_, _/binary>>, <<_, _/binary>>] ->
            lists:all(fun(C) -> C > 16#20 andalso (C < 16#7f orelse C > 16#9f) end, unicode:characters_to_list(Name));
        _ -> false
    end.

why_not(Text) ->
    case unicode:characters_to_list(Text) of
        Characters when is_list(Characters), length(Characters) > ?CHARACTERS_MAX -> {too_long, Text};
        Characters when is_list(Characters) -> {no_such_atom, Text};
        _ -> badarg
    end.

%% Somebody may make the same one now: then the budget pays for it twice, never too little.
make(Text) ->
    case remora_settings:take_atom() of
        true -> {ok, binary_to_atom(Text)};
        false -> {error, {atom_budget, remora_settings:max_new_atoms()}}
    end.
