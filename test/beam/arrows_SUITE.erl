%% arrows_SUITE: who calls whom in the Erlang package. Its folders are layers, and no modules call each other in a circle:
%% each can be read, tested and changed with what is below it alone. test/unit/arrows.cpp is the same for C++.
%%
%% By the calls that xref sees. Messages between processes are no arrows, nor are the children of a supervisor.
-module(arrows_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, each_folder_calls_those_below/1, nobody_calls_in_a_circle/1, rules_find_what_they_forbid/1,
         one_module_reads_proc/1]).

%% A folder of erl/src, or erl/erlang, and the folders that it calls.
-define(BELOW, #{base => [],
                 mirror => [base],
                 discovery => [base],
                 local => [base, mirror, gateway],
                 gateway => [base],
                 broadcast => [base],
                 entity => [base],
                 companion => [base, mirror, local, discovery, gateway],
                 api => [base, broadcast, mirror, local, discovery, gateway, companion, entity],
                 ffi => [base, broadcast, mirror, companion, entity, api],
                 erlang => [base, companion, api]}).

all() -> [each_folder_calls_those_below, nobody_calls_in_a_circle, rules_find_what_they_forbid, one_module_reads_proc].

one_module_reads_proc(_) ->
    {Folders, _} = package(),
    ReadsProc = fun(Module) ->
        {ok, Source} = file:read_file(proplists:get_value(source, Module:module_info(compile))),
        re:run(Source, "^[^%\n]*/proc\\b", [multiline]) =/= nomatch
    end,
    ?assertEqual([remora_os], lists:filter(ReadsProc, maps:keys(Folders))).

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
        [_, Folder, "src", "erl" | _] -> [{Module, list_to_atom(Folder)}];
        [_, "erlang", "erl" | _] -> [{Module, erlang}];
        _ -> []
    end.
