%% errors_SUITE: remora_error has a sentence for every error that the specs of the public modules name. The errors are derived
%% from the compiled specs and types, so a new one without a sentence fails here.
-module(errors_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, every_error_has_a_sentence/1, errors_are_found_in_types/1, no_scope_covers_both_kinds/1,
         rpc_may_have_run/1, make_comes_first/1]).

%% Nested types are followed this deep, which also ends recursive ones.
-define(DEPTH, 8).

all() -> [every_error_has_a_sentence, errors_are_found_in_types, no_scope_covers_both_kinds, rpc_may_have_run,
          make_comes_first].

every_error_has_a_sentence(_) ->
    ?assertEqual([], [{Module, Reason, Text} || Module <- public_modules(), Reason <- reasons(Module),
                                                Text <- [remora_error:format(Reason)], not is_sentence(Text)]).

%% Without this case, a search that finds nothing would pass.
errors_are_found_in_types(_) ->
    ?assertEqual([], [remora, remora_election, remora_membership, remora_scope] -- public_modules()),
    ?assertNot(lists:member(remora_door, public_modules())),
    ?assertEqual([], [key_too_large, {taken, self()}, {no_scope, sample}] -- reasons(remora_scope)),
    ?assertEqual([], [{election_option, <<"sample">>, <<"sample">>}] -- reasons(remora_election)),
    ?assertNot(is_sentence(remora_error:format(unheard_of))).

no_scope_covers_both_kinds(_) ->
    Text = remora_error:format({no_scope, devices}),
    [?assertNotEqual(nomatch, string:find(Text, Words)) || Words <- ["devices", "remora_scope:start/1", "remora_groups:start_scope/1"]].

rpc_may_have_run(_) ->
    Killed = remora_erpc:call(node(), erlang, apply, [fun() -> exit(self(), kill) end, []], infinity),
    [?assertMatch({_, {match, _}}, {Error, re:run(remora_error:format(Error), "may have run|is not known")})
     || Error <- [Killed, {badrpc, system_limit}, {badrpc, companion_down}, {nodedown, node()},
                  timeout]].

%% There is no public URL to install from.
-spec make_comes_first(list()) -> ok.
make_comes_first(_) ->
    [?assertMatch({match, _}, re:run(remora_error:format({binary, Error}), "`make'.*remora/install"))
     || Error <- [{not_found, ["/nowhere/remora"]}, {not_executable, "/etc/passwd"}]],
    ok.

%% Users of the package have no checkout, so a path into it is of no help.
is_sentence(Text) -> re:run(Text, "Unexpected|cnode/|erl/(doc|src)") =:= nomatch.

%% ---- errors from specs ----------------------------------------------------------------------------------------------

public_modules() ->
    Beams = filelib:wildcard(filename:join(filename:dirname(code:which(remora_sup)), "remora*.beam")),
    [Module || Beam <- Beams, {ok, {Module, [{compile_info, Info}]}} <- [beam_lib:chunks(Beam, [compile_info])],
               is_public(proplists:get_value(source, Info))].

is_public(Source) ->
    {ok, Text} = file:read_file(Source),
    re:run(Source, "/erl/(src/[a-z]+|erlang)/[^/]+$", [unicode]) =/= nomatch
        andalso re:run(Text, "^%%% @private", [multiline]) =:= nomatch.

%% One sample of each reason that an exported function can return in `{error, Reason}'.
reasons(Module) ->
    Exports = Module:module_info(exports),
    lists:usort([Reason || {attribute, _, spec, {Function, Clauses}} <- forms(Module), lists:member(Function, Exports),
                           Clause <- Clauses, {Result, Variables} <- [result(Clause)],
                           Reason <- errors(Result, {Module, Variables}, ?DEPTH)]).

result({type, _, 'fun', [_, Result]}) -> {Result, #{}};
result({type, _, bounded_fun, [{type, _, 'fun', [_, Result]}, Constraints]}) ->
    {Result, maps:from_list([{Name, {own, Type}} || {type, _, constraint, [_, [{var, _, Name}, Type]]} <- Constraints])}.

errors(Type, Scope, Depth) ->
    lists:append([case Choice of
                      {type, _, tuple, [{atom, _, error}, Reason]} ->
                          [Sample || {One, Its} <- choices(Reason, In, Depth), not is_any(One), Sample <- samples(One, Its, Depth)];
                      {type, _, Kind, Parts} when is_list(Parts), Kind =:= tuple orelse Kind =:= list ->
                          lists:append([errors(Part, In, Depth - 1) || Part <- Parts]);
                      _ -> []
                  end || {Choice, In} <- choices(Type, Scope, Depth)]).

is_any({type, _, Kind, []}) -> lists:member(Kind, [term, any, atom]);
is_any(_) -> false.

%% The alternatives of a type, each with the module and the variables that its names refer to.
choices(_, _, 0) -> [];
choices({type, _, union, Types}, Scope, Depth) -> lists:append([choices(Type, Scope, Depth) || Type <- Types]);
choices({ann_type, _, [_, Type]}, Scope, Depth) -> choices(Type, Scope, Depth);
choices({var, At, Name}, {_, Variables} = Scope, Depth) ->
    case Variables of
        #{Name := {own, Type}} -> choices(Type, Scope, Depth - 1);
        #{Name := {Outer, Type}} -> choices(Type, Outer, Depth - 1);
        #{} -> [{{type, At, term, []}, Scope}]
    end;
choices({user_type, _, Name, Arguments}, {Module, _} = Scope, Depth) -> named(Module, Name, Arguments, Scope, Depth);
choices({remote_type, At, [{atom, _, Module}, {atom, _, Name}, Arguments]}, Scope, Depth) ->
    case lists:prefix("remora", atom_to_list(Module)) of
        true -> named(Module, Name, Arguments, Scope, Depth);
        false -> [{{type, At, term, []}, Scope}]
    end;
choices(Type, Scope, _) -> [{Type, Scope}].

named(Module, Name, Arguments, Scope, Depth) ->
    [{Type, Parameters}] = [{T, Ps} || {attribute, _, Kind, {N, T, Ps}} <- forms(Module), Kind =:= type orelse Kind =:= opaque,
                                       N =:= Name, length(Ps) =:= length(Arguments)],
    Variables = maps:from_list([{P, {Scope, Argument}} || {{var, _, P}, Argument} <- lists:zip(Parameters, Arguments)]),
    choices(Type, {Module, Variables}, Depth - 1).

samples({atom, _, Atom}, _, _) -> [Atom];
samples({type, _, tuple, Parts}, Scope, Depth) when is_list(Parts) ->
    Prepend = fun(Part, Rests) -> [[Sample | Rest] || Sample <- all_samples(Part, Scope, Depth), Rest <- Rests] end,
    [list_to_tuple(Elements) || Elements <- lists:foldr(Prepend, [[]], Parts)];
samples({type, _, Kind, [Element]}, Scope, Depth) when Kind =:= list; Kind =:= nonempty_list ->
    [[Sample] || Sample <- all_samples(Element, Scope, Depth)];
samples({type, _, pid, []}, _, _) -> [self()];
samples({type, _, Kind, []}, _, _) when Kind =:= atom; Kind =:= node; Kind =:= module -> [sample];
samples({type, _, Kind, []}, _, _) when Kind =:= integer; Kind =:= pos_integer; Kind =:= non_neg_integer; Kind =:= arity;
                                        Kind =:= timeout -> [1];
samples({type, _, mfa, []}, _, _) -> [{sample, sample, 1}];
samples({type, _, string, []}, _, _) -> ["sample"];
samples({type, _, Kind, []}, _, _) when Kind =:= binary; Kind =:= term; Kind =:= any -> [<<"sample">>].

all_samples(Type, Scope, Depth) -> lists:append([samples(Choice, In, Depth) || {Choice, In} <- choices(Type, Scope, Depth)]).

forms(Module) ->
    {ok, {Module, [{abstract_code, {_, Forms}}]}} = beam_lib:chunks(code:which(Module), [abstract_code]),
    Forms.
