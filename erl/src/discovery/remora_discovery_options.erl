%%% @doc Converts the options of discovery to the terms that the companion reads. {@link remora_discovery} says what each
%%% option means.
%%%
%%% The companion validates names, ranges and sources; problem/2 turns its answer into the error that callers see. This
%%% module refuses only what it cannot convert, and checks what this VM uses itself: secrets, functions and three limits.
%%%
%%% Secrets are sealed as soon as they are given: kept in a fun, which prints as one, so that no crash report, no
%%% supervisor's report and no error has them. They are opened where the request to the companion is made.
%%% @private
-module(remora_discovery_options).

-export([seal/1, check/1, request/1, without_functions/1, has_multicast/1, listed/1]).

-export_type([given/0, source/0, functions/0, checked/0, problem/0, secret/0]).

-type text() :: unicode:chardata().
-type secret() :: text() | fun(() -> text()) | {file, file:name_all()} | {env, text()}.
-type source() :: local_epmd
                | {nodes, [node() | text()]}
                | {epmd, Hosts :: [text()]}
                | {dns, Basename :: text(), Hostname :: text()}
                | {dns_srv, Basename :: text(), Service :: text()}
                | {kubernetes, #{namespace := text(), basename => text(), selector => text(), service => text(),
                                 addressing => ip | pod | hostname, domain => text(), server => text(),
                                 token_file => file:name_all(), ca_file => file:name_all(), not_ready => boolean(),
                                 slices => boolean(), pods => boolean()}}
                | {kubernetes_dns, #{namespace := text(), service := text(), basename => text(), domain => text()}}
                | {multicast, #{group := text(), port := inet:port_number(), secret := secret(), interface => text(),
                                ttl => pos_integer()}}
                | {hosts_file, file:name_all()}
                | {file, file:name_all()}
                | {custom, fun(() -> term()) | functions()}.
-type functions() :: #{discover := fun(() -> {ok, [node() | text()]} | {error, Why :: term()}),
                       connect => fun((node()) -> ok | {error, Why :: term()}),
                       disconnect => fun((node()) -> ok | {error, Why :: term()}),
                       list => fun(() -> {ok, [node() | text()]} | {error, Why :: term()})}.
-type given() :: #{sources => [source()],
                   side => app | companion | both,
                   allow => [text()],
                   poll_interval => non_neg_integer(),
                   poll_jitter => number(),
                   grace => pos_integer(),
                   keep_missing_nodes => boolean(),
                   dial_limit => pos_integer(),
                   dial_timeout => pos_integer(),
                   backoff_min => pos_integer(),
                   backoff_max => pos_integer(),
                   ask_timeout => pos_integer(),
                   dns_servers => [text()]}.
%% Options as the door takes them, but for secrets; the user's functions; and what the front itself goes by.
-type checked() :: #{options := map(),
                     functions := functions() | #{},
                     dial_limit := pos_integer(),
                     dial_timeout := pos_integer(),
                     ask_timeout := pos_integer()}.
-type problem() :: {discovery_option, Key :: term(), Text :: binary()}.

%% This VM limits its own connection attempts and calls of custom functions, also in a round without a companion.
-define(DIAL_LIMIT, 64).
-define(DIAL_TIMEOUT_MS, 7_000).
-define(ASK_TIMEOUT_MS, 5_000).

-define(NODE_MAX, 255). % characters of an atom
-define(SHOWN_DEPTH, 12).

%% ---- secrets --------------------------------------------------------------------------------------------------------

%% @doc Takes secrets out of sight; for what is kept between a child_spec and its start. Anything else stays as it is.
-spec seal(term()) -> term().
seal(#{sources := Sources} = Given) when is_list(Sources) ->
    try Given#{sources := [seal_source(Source) || Source <- Sources]}
    catch error:_ -> Given % an improper list
    end;
seal(Given) -> Given.

seal_source({Kind, #{secret := Secret} = Map}) when is_binary(Secret); is_list(Secret) ->
    {Kind, Map#{secret := fun() -> Secret end}};
seal_source(Source) -> Source.

%% Read once, when discovery starts. A file is read by the companion.
open_secret(Secret) when is_function(Secret, 0) -> open_text(fun() -> {ok, Secret()} end);
open_secret(Secret) when is_binary(Secret); is_list(Secret) -> open_text(fun() -> {ok, Secret} end);
open_secret({env, Name}) ->
    open_text(fun() ->
                  case os:getenv(unicode:characters_to_list(Name)) of
                      false -> {error, unset};
                      Value -> {ok, Value}
                  end
              end);
open_secret(_) -> error.

open_text(Read) ->
    try
        {ok, Text} = Read(),
        <<_, _/binary>> = Secret = unicode:characters_to_binary(Text),
        {ok, Secret}
    catch _:_ -> error % not why: it may have the secret
    end.

%% ---- check ----------------------------------------------------------------------------------------------------------

-spec check(term()) -> {ok, checked()} | {error, problem()}.
check(Given) when is_map(Given) ->
    try
        Options = maps:map(fun option/2, Given),
        {ok, checked(Options, functions(Options))}
    catch throw:{?MODULE, Key, Text} -> {error, {discovery_option, Key, unicode:characters_to_binary(Text)}}
    end;
check(_) -> {error, {discovery_option, discovery, <<"it is not a map">>}}.

checked(Options, Functions) ->
    #{options => with_side(Options, Functions),
      functions => Functions,
      dial_limit => maps:get(dial_limit, Options, ?DIAL_LIMIT),
      dial_timeout => maps:get(dial_timeout, Options, ?DIAL_TIMEOUT_MS),
      ask_timeout => maps:get(ask_timeout, Options, ?ASK_TIMEOUT_MS)}.

%% The companion cannot connect by functions of this VM, and shall not beside them.
with_side(Options, Functions) ->
    case {map_size(maps:without([discover], Functions)), Options} of
        {0, _} -> Options;
        {_, #{side := Side}} when Side =/= app ->
            wrong(side, ["it is ", shown(Side), ", but a custom source has functions of its own to connect with, which are "
                         "for the side app"]);
        _ -> Options#{side => app}
    end.

functions(#{sources := Sources}) ->
    case [Functions || {custom, Functions} <- Sources] of
        [] -> #{};
        [Functions] -> Functions;
        _ -> wrong(sources, "there is more than one custom source; one function may find the nodes of several")
    end;
functions(_) -> #{}.

option(Key, _) when not is_atom(Key) -> wrong(Key, "the name of an option is an atom");
option(default_basename, _) -> wrong(default_basename, "there is no such option; give each source its basename");
option(sources, Sources) when length(Sources) >= 0 -> [source(Source) || Source <- Sources];
option(sources, _) -> wrong(sources, "it is not a list of sources");
option(allow, Patterns) when length(Patterns) >= 0 -> [text(allow, P, "a list of patterns of node names") || P <- Patterns];
option(dns_servers, Servers) when length(Servers) >= 0 -> [text(dns_servers, S, "a list of IP addresses") || S <- Servers];
option(poll_jitter, Part) when is_float(Part) -> Part;
option(dial_limit, Count) -> positive(dial_limit, Count, "a number, 1 or more");
option(Key, Ms) when Key =:= dial_timeout; Key =:= ask_timeout -> positive(Key, Ms, "milliseconds, 1 or more");
option(Key, Value) -> plain(Key, Value).

positive(_, Value, _) when is_integer(Value), Value > 0 -> Value;
positive(Key, Value, Right) -> wrong(Key, ["it is ", shown(Value), ", and should be ", Right]).

plain(Key, Value) when is_float(Value) -> wrong(Key, "it must be a whole number"); % The companion would accept 1.5 ms.
plain(_, Value) when is_integer(Value); is_atom(Value) -> Value;
plain(_, _) -> not_an_atom. % The companion refuses this too, and the value, which may be a secret, stays out of reports.

%% ---- sources --------------------------------------------------------------------------------------------------------

%% Only the companion knows the kinds and their settings, so a new kind needs nothing here.
source({custom, Discover}) when is_function(Discover, 0) -> {custom, #{discover => Discover}};
source({custom, #{discover := _} = Functions}) ->
    _ = maps:map(fun(Key, Function) -> is_custom(Key, Function) orelse wrong_function(Key) end, Functions),
    {custom, Functions};
source(Source) when Source =:= custom; element(1, Source) =:= custom ->
    wrong(sources, "a custom source is {custom, Fun} or {custom, #{discover := Fun}}, where Fun takes no arguments");
source(Source) when is_atom(Source) -> Source;
source({Kind, #{} = Map}) when is_atom(Kind) -> sealed({Kind, maps:map(fun(Key, Value) -> field(Kind, Key, Value) end, Map)});
source({Kind, Path}) when Kind =:= file; Kind =:= hosts_file -> source({Kind, #{path => Path}});
source({nodes, _} = Source) -> Source; % remora_discovery_once adds to it.
source(Source) -> sealed(Source).

%% A source may hold a secret where it does not belong, such as under a misspelt key.
sealed(Source) -> {sealed, fun() -> Source end}.

is_custom(discover, Function) -> is_function(Function, 0);
is_custom(list, Function) -> is_function(Function, 0);
is_custom(connect, Function) -> is_function(Function, 1);
is_custom(disconnect, Function) -> is_function(Function, 1);
is_custom(_, _) -> false.

-spec wrong_function(term()) -> no_return().
wrong_function(Key) ->
    wrong(custom, [shown(Key), " is not one of its functions: discover/0, connect/1, disconnect/1 and list/0"]).

%% Paths and secrets become {give, Text}: request/1 hands them over outside the request.
field(Kind, secret, {file, Path}) -> {secret_file, {give, text(Kind, Path, "secret => {file, Path}")}};
field(Kind, secret, Secret) ->
    case open_secret(Secret) of
        {ok, Text} -> {give, Text};
        error ->
            wrong(Kind, ["there is no secret in what was given", where(Secret), "; a secret is text, a function that "
                         "gives it, {file, Path} or {env, Name}"])
    end;
field(Kind, Key, Value) ->
    case is_path(Key) of
        true -> {give, text(Kind, Value, [shown(Key), " => Path"])};
        false when Key =/= basename, Value =:= "" orelse Value =:= <<>> -> text(Kind, Value, [shown(Key), " => Text"]);
        false -> Value
    end.

is_path(Key) -> Key =:= path orelse (is_atom(Key) andalso lists:suffix("_file", atom_to_list(Key))).

where({env, Name}) -> [", the environment variable ", shown(Name)];
where(_) -> "".

%% The companion would read empty text as an option that was left out.
text(Kind, Given, Right) ->
    case remora_text:chars(Given) of
        {ok, <<_, _/binary>> = Text} -> Text;
        _ -> wrong(Kind, ["it must be ", Right, ", and text must not be empty"])
    end.

-spec wrong(term(), unicode:chardata()) -> no_return().
wrong(Key, Text) -> throw({?MODULE, Key, Text}).

shown(Term) -> io_lib:format("~0tP", [Term, ?SHOWN_DEPTH]).

%% ---- for the door ---------------------------------------------------------------------------------------------------

%% @doc Everything that the companion is told. Paths and secrets are given to it now, and only named here.
-spec request(checked()) -> map().
request(#{options := #{sources := Sources} = Options}) ->
    Options#{sources := [request_source(Source) || Source <- Sources],
             default_basename => hd(binary:split(atom_to_binary(node()), <<"@">>))};
request(#{options := Options}) -> Options.

request_source({custom, _}) -> custom;
request_source({sealed, Open}) ->
    case Open() of
        {Kind, #{} = Map} -> {Kind, maps:map(fun(_, Value) -> give(Value) end, Map)};
        Source -> Source
    end;
request_source(Source) -> Source.

give({give, Text}) -> remora_given:give(Text);
give({secret_file, Path}) -> {secret_file, give(Path)};
give(Value) -> Value.

%% @doc Without the custom source: what the companion can do alone.
-spec without_functions(checked()) -> checked().
without_functions(#{options := #{sources := Sources} = Options} = Checked) ->
    Checked#{options := Options#{sources := lists:keydelete(custom, 1, Sources)}, functions := #{}};
without_functions(Checked) -> Checked.

-spec has_multicast(checked()) -> boolean().
has_multicast(#{options := Options}) ->
    lists:keymember(multicast, 1, [Open() || {sealed, Open} <- maps:get(sources, Options, [])]).

%% @doc What a function of the user says that there is, as text; the sentence why it is of no use.
-spec listed(term()) -> {ok, [binary()]} | {error, binary()}.
listed({ok, Nodes}) when is_list(Nodes) ->
    try
        {ok, lists:usort([node_name(Node) || Node <- Nodes])}
    catch
        throw:{?MODULE, _, Text} -> {error, unicode:characters_to_binary(["the function ", Text])};
        error:_ -> {error, <<"the function gave no proper list">>}
    end;
listed({error, Why}) -> {error, why(Why)};
listed(_) -> {error, <<"the function gave neither {ok, [Node]} nor {error, Why}">>}.

node_name(Node) ->
    Text = case remora_text:word(Node) of {ok, Word} when byte_size(Word) =< 4 * ?NODE_MAX -> Word; _ -> <<>> end,
    case {binary:split(Text, <<"@">>, [global]), string:length(Text) =< ?NODE_MAX} of
        {[<<_, _/binary>>, <<_, _/binary>>], true} -> Text;
        _ -> wrong(custom, ["found ", shown(Node), ", which is no NAME@HOST of at most ", shown(?NODE_MAX), " characters"])
    end.

why(Why) ->
    case remora_text:chars(Why) of
        {ok, <<_, _/binary>> = Text} -> Text;
        _ -> unicode:characters_to_binary(shown(Why))
    end.
