%%% @doc Converts the options of membership and election to the terms that the companion reads. The companion validates
%%% names and ranges; problem/2 turns its answer into the error that callers see.
%%% @private
-module(remora_service_options).

-export([check/2, problem/2, companion_name/1]).
-export([check_metadata/1, metadata_too_large/1]).

-export_type([service/0, problem/0]).

-type service() :: membership | election.
-type problem() :: {membership_option | election_option, Key :: term(), Text :: binary()}.
-type metadata_too_large() :: {metadata_too_large, Bytes :: non_neg_integer(), Max :: pos_integer()}.

%% These limits of cnode/swim/types.hpp are part of the error metadata_too_large, and the companion's answer lacks them.
-define(METADATA_MAX, 512).
-define(KEY_MAX, 255).

-spec check(service(), term()) -> {ok, map()} | {error, problem()}.
check(Service, Given) when is_map(Given) ->
    try {ok, maps:map(fun(Key, Value) -> option(Key, Value) end, Given)}
    catch throw:{?MODULE, Key, Text} -> {error, {tag(Service), Key, unicode:characters_to_binary(Text)}}
    end;
check(Service, _) -> {error, {tag(Service), Service, <<"it is not a map">>}}.

%% @doc The companion's word for it.
-spec problem(service(), term()) -> term().
problem(Service, {option, Key, Text}) when is_atom(Key), is_binary(Text) -> {tag(Service), Key, Text};
problem(_, Reason) -> Reason.

tag(membership) -> membership_option;
tag(election) -> election_option.

option(Key, _) when not is_atom(Key) -> wrong(Key, "the name of an option is an atom");
option(metadata, Value) -> metadata(Value);
option(voters, Nodes) when length(Nodes) >= 0 -> companions([text(voters, remora_text:word(Node)) || Node <- Nodes]);
option(kubernetes_lease = Key, Name) -> text(Key, remora_text:word(Name));
option(postgres_lease = Key, {Name, Query}) when is_function(Query, 2) ->
    {text(Key, remora_text:word(Name)), Query};
option(postgres_lease = Key, {Name, Sealed}) when is_function(Sealed, 0) -> option(Key, {Name, Sealed()});
option(postgres_lease = Key, {Name, Given}) when is_binary(Given); is_list(Given) ->
    Url = text(Key, remora_text:chars(Given)),
    Word = text(Key, remora_text:word(Name)),
    %% The name is stored and logged, so swapped arguments would show the password.
    binary:match(Word, <<"://">>) =:= nomatch orelse wrong(Key, "its name must not be a URL"),
    {Word, fun() -> Url end};
option(postgres_lease = Key, _) -> wrong(Key, "it must be {Name, Url} or {Name, fun(Sql, Parameters)}");
option(Key, Value) when Key =:= address; Key =:= key_file; Key =:= state_dir; Key =:= kubernetes_server;
                        Key =:= kubernetes_token_file; Key =:= kubernetes_ca_file -> text(Key, remora_text:chars(Value));
option(Key, Value) when is_float(Value) -> wrong(Key, "it must be a whole number"); % The companion would accept 1.5 ms.
option(_, Value) when is_integer(Value); is_atom(Value) -> Value;
option(_, _) -> not_an_atom. % The companion refuses this too, and the value, which may be a secret, stays out of reports.

%% A list that names this VM is a list of VMs, and it is their companions that vote.
companions(Voters) ->
    case lists:member(atom_to_binary(node()), Voters) of
        true -> [case string:find(Voter, "_remora@") of nomatch -> companion_name(Voter); _ -> Voter end || Voter <- Voters];
        false -> Voters
    end.

%% @doc What the companion of a VM is called when nothing else is said.
-spec companion_name(Vm :: binary()) -> binary().
companion_name(Vm) ->
    [Own | Host] = binary:split(Vm, <<"@">>),
    iolist_to_binary([Own, "_remora" | [[$@, H] || H <- Host]]).

%% The companion would read empty text as an option that was left out.
text(_, {ok, <<_, _/binary>> = Text}) -> Text;
text(Key, _) -> wrong(Key, "it takes text that is not empty").

metadata(Given) ->
    case check_metadata(Given) of
        {ok, Metadata} -> Metadata;
        {error, badarg} -> wrong(metadata, "it must be a map of text to text");
        {error, {metadata_too_large, Bytes, Max}} ->
            wrong(metadata, io_lib:format("it takes ~b bytes, and at most ~b are allowed", [Bytes, Max]))
    end.

%% @doc As the companion wants it, and not more than there may be.
-spec check_metadata(term()) -> {ok, #{binary() => binary()}} | {error, badarg | metadata_too_large()}.
check_metadata(Given) when is_map(Given) ->
    Pairs = [{Key, Value} || {K, V} <- maps:to_list(Given), {ok, Key} <- [remora_text:word(K)],
                             {ok, Value} <- [remora_text:word(V)]],
    Metadata = maps:from_list(Pairs),
    Longest = lists:max([0 | [byte_size(Key) || {Key, _} <- Pairs]]),
    case metadata_bytes(Metadata) of
        _ when length(Pairs) < map_size(Given) -> {error, badarg};
        Bytes when Bytes > ?METADATA_MAX -> metadata_too_large(Metadata);
        _ when Longest > ?KEY_MAX -> {error, {metadata_too_large, Longest, ?KEY_MAX}};
        _ when map_size(Metadata) < map_size(Given) -> {error, badarg}; % one key as text and as an atom
        _ -> {ok, Metadata}
    end;
check_metadata(_) -> {error, badarg}.

-spec metadata_too_large(#{binary() => binary()}) -> {error, metadata_too_large()}.
metadata_too_large(Metadata) -> {error, {metadata_too_large, metadata_bytes(Metadata), ?METADATA_MAX}}.

%% cnode/swim/metadata.hpp: u8 length, key, u16 length, value.
metadata_bytes(Metadata) -> lists:sum([3 + byte_size(Key) + byte_size(Value) || {Key, Value} <- maps:to_list(Metadata)]).

-spec wrong(term(), unicode:chardata()) -> no_return().
wrong(Key, Text) -> throw({?MODULE, Key, Text}).
