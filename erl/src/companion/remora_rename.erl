%%% @doc Starts the children of remora_sup whose options follow from this VM's name, which can change while it runs.
%%% @private
-module(remora_rename).

-export([child_spec/4, start_link/4]).

%% @doc Options are what remora_options:check/1 has just made of Given.
-spec child_spec(Id :: atom(), module(), remora_options:given(), remora_options:options()) -> supervisor:child_spec().
child_spec(Id, Module, Given, Options) ->
    %% A supervisor's report prints the arguments, and a secret may stand under a wrong key.
    Arguments = [Module, node(), fun() -> Given end, Options],
    #{id => Id, start => {?MODULE, start_link, Arguments}, modules => [Module]}.

-spec start_link(module(), First :: node(), fun(() -> remora_options:given()), remora_options:options()) ->
    gen_server:start_ret().
start_link(Module, First, Given, Options) ->
    case lists:member(nonode@nohost, [First, node()]) orelse node() =:= First of
        true -> Module:start_link(Options);
        false ->
            case remora_options:check(move_companion(First, Given(), Options)) of
                {ok, Current} -> Module:start_link(Current);
                {error, _} = Error -> Error
            end
    end.

%% A companion that was given a name on the VM's first host keeps that name on the new one.
move_companion(First, #{companion := _} = Given, #{companion := Companion}) ->
    case {split(First), split(Companion)} of
        {[_, Host], [Name, Host]} -> Given#{companion := Name};
        _ -> Given
    end;
move_companion(_First, Given, _Options) -> Given.

split(Node) -> string:split(atom_to_binary(Node), "@").
