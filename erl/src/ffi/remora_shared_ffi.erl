%%% @doc Conversions that the FFI modules share. Those modules return what their @external lines promise: results as
%%% `{ok, _}' or `{error, _}', nothing as `nil', text as binaries, and Gleam's constructors as atoms and tuples.
%%% @private
-module(remora_shared_ffi).

-export([done/1, map_ok/2, listener/1, actors/1, with_atoms/2, with_atoms/3, atom_error/1, name_text/1, name_texts/1]).

-spec done(ok | {error, Reason}) -> {ok, nil} | {error, Reason}.
done(ok) -> {ok, nil};
done({error, _} = Error) -> Error.

-spec map_ok(fun((A) -> B), {ok, A} | {error, Reason}) -> {ok, B} | {error, Reason}.
map_ok(Fun, {ok, Value}) -> {ok, Fun(Value)};
map_ok(_, {error, _} = Error) -> Error.

%% @doc Takes the result of remora_relay:listen/4 for a subscription that can only fail because remora is not running.
-spec listener({ok, pid(), term()} | {error, term()}) -> {ok, pid()} | {error, not_running}.
listener({ok, Pid, _}) -> {ok, Pid};
listener({error, _}) -> {error, not_running}.

%% @doc Replaces each relay by its actor. Those that have exited, or whose node is gone, are left out.
-spec actors([{pid(), Value}]) -> {ok, [{pid(), Value}]} | {error, timeout}.
actors(Entries) ->
    {Pids, Values} = lists:unzip(Entries),
    Owners = remora_relay:owners(Pids, remora_state:call_timeout()),
    case lists:member({error, timeout}, Owners) of
        true -> {error, timeout};
        false -> {ok, [{Owner, Value} || {{ok, Owner}, Value} <- lists:zip(Owners, Values)]}
    end.

%% @doc Calls Fun with the atoms of these texts, if the atom budget allows them all.
-spec with_atoms([binary()], fun(([atom()]) -> Result)) -> Result | {error, term()}.
with_atoms(Texts, Fun) -> with_atoms(Texts, fun atom_error/1, Fun).

-spec with_atoms([binary()], fun((term()) -> Reason), fun(([atom()]) -> Result)) -> Result | {error, Reason}.
with_atoms(Texts, OnError, Fun) -> with_atoms(Texts, [], OnError, Fun).

with_atoms([], Atoms, _, Fun) -> Fun(lists:reverse(Atoms));
with_atoms([Text | Texts], Atoms, OnError, Fun) ->
    case remora_atoms:to_atom(Text) of
        {ok, Atom} -> with_atoms(Texts, [Atom | Atoms], OnError, Fun);
        {error, Reason} -> {error, OnError(Reason)}
    end.

-spec atom_error(term()) -> {no_such_atom, binary()} | {atom_budget_spent, non_neg_integer()}.
atom_error({no_such_atom, Text}) -> {no_such_atom, Text};
atom_error({too_long, Text}) -> {no_such_atom, Text};
atom_error({atom_budget, Max}) -> {atom_budget_spent, Max};
atom_error(badarg) -> {no_such_atom, <<>>}.

%% @doc Gleam's names are text; those that Erlang made of atoms can be shown as text, others not.
-spec name_text(term()) -> {ok, binary()} | error.
name_text(Name) when is_atom(Name) -> {ok, atom_to_binary(Name)};
name_text(Name) when is_binary(Name) ->
    case unicode:characters_to_binary(Name) of
        Name -> {ok, Name};
        _ -> error
    end;
name_text(_) -> error.

-spec name_texts({ok, [term()]} | {error, Reason}) -> {ok, [binary()]} | {error, Reason}.
name_texts(Result) -> map_ok(fun(Names) -> lists:usort([Text || Name <- Names, {ok, Text} <- [name_text(Name)]]) end, Result).
