%% arrows_SUITE: who calls whom in the Erlang package. Its folders make three layers, and no modules call each other in a circle:
%% each can be read, tested and changed with what is below it alone. test/unit/arrows.cpp is the same for C++.
%%
%% By the calls that xref sees. Messages between processes are no arrows, nor are the children of a supervisor.
-module(arrows_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, each_folder_calls_those_below/1, no_layer_calls_upwards/1, nobody_calls_in_a_circle/1,
         rules_find_what_they_forbid/1, one_module_reads_proc/1, one_folder_changes_otp/1,
         one_module_knows_global/1, one_module_closes_connections/1,
         modes_have_one_behaviour/1, libraries_ask_for_no_mode/1]).

%% From the bottom up.
-define(LAYERS, [{shim, [shim]},
                 {runtime, [base, mirror, otp, global, discovery, gateway, local, companion, standalone, mode]},
                 {libraries, [broadcast, api, entity, singleton, native, ffi, erlang]}]).

%% A folder of erl/src, or erl/erlang, and the folders that it calls.
-define(BELOW, #{shim => [],
                 base => [],
                 mirror => [base],
                 otp => [base],
                 global => [base, mirror, otp],
                 discovery => [base, otp, global],
                 gateway => [base, otp, global],
                 local => [shim, base, mirror, otp, global, gateway],
                 companion => [base, mirror, otp, global, local, discovery, gateway],
                 standalone => [base, mirror, otp, global, companion],
                 mode => [shim, base, mirror, otp, global, gateway, local, companion],
                 broadcast => [base],
                 api => [shim, base, mirror, otp, global, local, discovery, gateway, companion, mode, broadcast],
                 entity => [base, api],
                 singleton => [base, api, entity],
                 native => [base, companion],
                 ffi => [base, broadcast, mirror, companion, api, entity, singleton, native],
                 erlang => [base, companion, api]}).

%% Files of the first release stay where they are, so these two count for the folder of their job.
-define(BELONGS_TO, #{remora_link => global, remora_singleton => singleton}).

all() ->
    [each_folder_calls_those_below, no_layer_calls_upwards, nobody_calls_in_a_circle, rules_find_what_they_forbid,
     one_module_reads_proc, one_folder_changes_otp, one_module_knows_global,
     one_module_closes_connections, modes_have_one_behaviour, libraries_ask_for_no_mode].

no_layer_calls_upwards(_) ->
    {Folders, Calls} = package(),
    Heights = maps:from_list([{Folder, Height} || {Height, {_, Layer}} <- lists:enumerate(?LAYERS), Folder <- Layer]),
    Height = fun(Module) -> maps:get(maps:get(Module, Folders), Heights) end,
    ?assertEqual([], [Call || {From, To} = Call <- Calls, Height(From) < Height(To)]).

%% remora_vm_settings gives `auth' its state back unchanged. remora_entity_hook sends the request of
%% sys:install/2 itself, and only to the application's servers.
one_folder_changes_otp(_) ->
    Private = "sys:install|{install,|replace_state|{registrar|global_name_server !|global_lost_connections",
    {Folders, _} = package(),
    ?assertEqual([remora_entity_hook, remora_global, remora_vm_settings],
                 [Module || Module <- lists:sort(with_code(Private)), map_get(Module, Folders) =/= otp]).

one_module_knows_global(_) ->
    Private = "global_name_server|\\bglobal_(names|pid_names|locks|lost_connections)\\b(?![/(])",
    ?assertEqual([remora_global], with_code(Private)).

one_module_closes_connections(_) ->
    ?assertEqual([remora_connection], with_code("disconnect_node\\b|exit.*(Controller|Sender)")).

modes_have_one_behaviour(_) ->
    Callbacks = lists:sort(remora_mode:behaviour_info(callbacks)),
    [?assertEqual(Callbacks, lists:sort(Mode:module_info(exports) -- [{module_info, 0}, {module_info, 1}]))
     || Mode <- [remora_visible, remora_hidden]].

libraries_ask_for_no_mode(_) ->
    {Folders, _} = package(),
    {_, Libraries} = lists:keyfind(libraries, 1, ?LAYERS),
    Asking = with_code("remora_state:(mode|is_hidden|is_standalone)|remora_visible|remora_hidden"),
    ?assertEqual([], [Module || Module <- Asking, lists:member(map_get(Module, Folders), Libraries)]).

one_module_reads_proc(_) -> ?assertEqual([remora_os], with_code("/proc\\b")).

%% The modules that match outside their comments.
with_code(Pattern) ->
    {Folders, _} = package(),
    Matches = fun(Module) ->
        {ok, Source} = file:read_file(proplists:get_value(source, Module:module_info(compile))),
        re:run(Source, "^[^%\n]*(" ++ Pattern ++ ")", [multiline]) =/= nomatch
    end,
    lists:filter(Matches, maps:keys(Folders)).

each_folder_calls_those_below(_) ->
    {Folders, Calls} = package(),
    ?assertEqual(lists:sort(maps:keys(?BELOW)), lists:usort(maps:values(Folders))),
    ?assertEqual([], forbidden(Folders, Calls)).

nobody_calls_in_a_circle(_) ->
    {Folders, Calls} = package(),
    ct:pal("~b modules, ~b arrows", [map_size(Folders), length(Calls)]),
    ?assertEqual([], circles(Calls)).

rules_find_what_they_forbid(_) ->
    Folders = #{a => base, b => mirror, c => api},
    ?assertEqual([{a, base, b, mirror}], forbidden(Folders, [{a, b}, {b, a}, {c, a}])),
    ?assertEqual([[a, b, c]], circles([{a, b}, {b, c}, {c, a}, {c, d}])).

forbidden(Folders, Calls) ->
    [{From, F, To, T} || {From, To} <- Calls, #{From := F, To := T} <- [Folders],
                         F =/= T, not lists:member(T, maps:get(F, ?BELOW))].

circles(Calls) ->
    Graph = digraph:new(),
    [digraph:add_vertex(Graph, Module) || {From, To} <- Calls, Module <- [From, To]],
    [digraph:add_edge(Graph, From, To) || {From, To} <- Calls],
    Circles = [lists:sort(Circle) || [_, _ | _] = Circle <- digraph_utils:strong_components(Graph)],
    true = digraph:delete(Graph),
    Circles.

%% The modules with their folders, and each {Caller, Called}.
package() ->
    Beams = filename:dirname(code:which(remora_sup)),
    Folders = maps:from_list([{Module, Folder} || Beam <- filelib:wildcard(filename:join(Beams, "*.beam")),
                                                  {Module, Folder} <- folder_of(Beam)]),
    {ok, _} = xref:start(?MODULE, [{xref_mode, modules}]),
    try
        xref:set_default(?MODULE, [{warnings, false}, {verbose, false}]),
        [{ok, Module} = xref:add_module(?MODULE, filename:join(Beams, atom_to_list(Module) ++ ".beam"))
         || Module <- maps:keys(Folders)],
        {ok, Calls} = xref:q(?MODULE, "ME ||| AM"),
        {Folders, [Call || {From, To} = Call <- Calls, From =/= To]}
    after xref:stop(?MODULE)
    end.

%% By the place of its source: tests have no folder here.
folder_of(Beam) ->
    {ok, {Module, [{compile_info, Info}]}} = beam_lib:chunks(Beam, [compile_info]),
    case lists:reverse(filename:split(proplists:get_value(source, Info, ""))) of
        [_, Folder, "src", "erl" | _] -> [{Module, job_of(Module, list_to_atom(Folder))}];
        [_, "erlang", "erl" | _] -> [{Module, erlang}];
        _ -> []
    end.

%% A library's bindings for Gleam lie beside it, and use the common ones.
job_of(Module, Folder) ->
    case lists:suffix("_ffi", atom_to_list(Module)) of
        true -> ffi;
        false -> maps:get(Module, ?BELONGS_TO, Folder)
    end.
