%%% @doc The epmd of this host, as `erl -name' deals with it.
%%% @private
-module(remora_epmd).

-export([start/0, has/1]).

-define(START_MS, 2000).
-define(ASK_MS, 5000).

%% @doc Unless one runs, or `-start_epmd false' says that this VM is not to.
-spec start() -> ok.
start() ->
    case is_there() orelse init:get_argument(start_epmd) =:= {ok, [["false"]]} of
        true -> ok;
        false ->
            _ = os:cmd("\"$BINDIR/epmd\" -daemon"),
            remora_time:await(fun is_there/0, ?START_MS) % it answers a moment after it was started
    end.

%% @doc Whether the name of this node, without its host, is registered. An epmd that does not answer counts as none.
-spec has(node()) -> boolean() | no_epmd.
has(Node) ->
    [Name, _] = string:split(atom_to_binary(Node), "@"),
    case remora_lookup:epmd_names(<<"localhost">>, ?ASK_MS) of
        {ok, Names} -> lists:keymember(Name, 1, Names);
        {error, _} -> no_epmd
    end.

is_there() -> element(1, erl_epmd:names("localhost")) =:= ok.
