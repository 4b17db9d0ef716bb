%%% @doc The options of a start, checked, with what is left out filled in; and the command line that comes of them.
%%%
%%% <ul>
%%% <li>`allow_standalone': with `true', a VM without a node name runs remora as a cluster of one and starts no program.
%%%     Otherwise its start fails with `not_distributed'. It has no effect on a named VM.</li>
%%% <li>`companion': the node name of the companion, `<<"name@host">>' or an atom. Left out: that of this VM with
%%%     `_remora' after the name, so `app@h' has `app_remora@h'. One atom is made of it.</li>
%%% <li>`binary': `search', `{at, Path}' (see {@link remora_binary}) or `{managed_elsewhere, Node}': a companion that
%%%     somebody else runs, with `--app-node' and this VM's name. Options of the program have no effect then, and paths
%%%     and secrets have to be in its own configuration.</li>
%%% <li>`cookie_file': the program reads the cookie from there. Left out: it gets the one that this VM has for it.</li>
%%% <li>`visibility': `visible' (in `nodes()' of other nodes) or `hidden'.</li>
%%% <li>`cluster_id', `require': only nodes that say the same are connected, as `#{release => "1.4"}'; see the page about
%%%     discovery.</li>
%%% <li>`pg_scopes': scopes of process groups beside `pg'.</li>
%%% <li>`log_level': what the companion says; `info'. What of it is shown is up to `logger'.</li>
%%% <li>`config': a TOML file for the program; `args': more of its command line, `remora run --help'.</li>
%%% <li>`metrics': `[ADDRESS:]PORT' of an HTTP server with metrics for Prometheus, `/healthz', `/readyz' and a page about the
%%%     cluster; a number is a port of this machine alone. `metrics_token_file': the token that other addresses need.</li>
%%% <li>`start_timeout': ms until it must be there, 10,000. `call_timeout': ms for a call without its own, 5,000.</li>
%%% <li>`drain_timeout': on SIGTERM the companion drains before this VM stops, for so many ms at most
%%%     ({@link remora_cluster:drain/1}). 0, if left out: it does not.</li>
%%% <li>`ordered_shutdown': with `true', SIGTERM stops the children that follow remora in its
%%%     supervisor, in reverse order, and the VM exits with status 1 when its top supervisor gives up
%%%     and ends the process that started it. It is for a supervisor that no application owns.</li>
%%% <li>`max_new_atoms': so many atoms may be made of strings, see {@link remora_atoms}. 0 leaves the setting.</li>
%%% <li>`restart_intensity': `{Restarts, Seconds}' of the supervisor, `{5, 10}'.</li>
%%% <li>`discovery': how other nodes are found and connected, see {@link remora_discovery}. Left out: they are not.</li>
%%% <li>`membership', `election': both are on from the first moment, with these options; see {@link remora_membership} and
%%%     {@link remora_election}. Left out: they are started by start_service/1, or by the program's own options.</li>
%%% </ul>
%%%
%%% The companion follows this VM's distribution settings and TLS options, unless `args' say otherwise; the page about VM
%%% settings lists them.
-module(remora_options).

-export([seal/1, check/1, companion_name/1, arguments/1, wants_cookie/1, drain_max/0]).

-export_type([given/0, options/0, problem/0]).

-define(TLS, ["inet_tls", "inet6_tls"]).

-type level() :: debug | info | notice | warning | error.
-type given() :: #{allow_standalone => boolean(),
                   companion => binary() | node(),
                   binary => remora_binary:where() | {managed_elsewhere, binary() | node()},
                   cookie_file => file:name_all(),
                   visibility => visible | hidden,
                   cluster_id => unicode:chardata(),
                   require => #{atom() | unicode:chardata() => unicode:chardata()},
                   pg_scopes => [atom()],
                   log_level => level(),
                   config => file:name_all(),
                   args => [unicode:chardata()],
                   metrics => unicode:chardata() | inet:port_number(),
                   metrics_token_file => file:name_all(),
                   start_timeout => pos_integer(),
                   call_timeout => pos_integer(),
                   drain_timeout => non_neg_integer(),
                   ordered_shutdown => boolean(),
                   max_new_atoms => non_neg_integer(),
                   restart_intensity => {non_neg_integer(), pos_integer()},
                   discovery => remora_discovery:options(),
                   membership => remora_membership:options(),
                   election => remora_election:options()}.
%% All of them but cluster_id, cookie_file, config, metrics, metrics_token_file, discovery, membership and election are there.
-type options() :: #{allow_standalone => boolean(),
                     companion := node(),
                     binary := remora_binary:where() | {managed_elsewhere, node()} | {standalone, Unused :: [atom()]},
                     cookie_file => file:name_all(),
                     visibility := visible | hidden,
                     cluster_id => unicode:chardata(),
                     require := #{atom() | unicode:chardata() => unicode:chardata()},
                     pg_scopes := [atom()],
                     log_level := level(),
                     config => file:name_all(),
                     args := [unicode:chardata()],
                     metrics => unicode:chardata() | inet:port_number(),
                     metrics_token_file => file:name_all(),
                     start_timeout := pos_integer(),
                     call_timeout := pos_integer(),
                     drain_timeout := non_neg_integer(),
                     ordered_shutdown => boolean(),
                     max_new_atoms := non_neg_integer(),
                     restart_intensity := {non_neg_integer(), pos_integer()},
                     discovery => remora_discovery_options:checked(),
                     membership => map(),
                     election => map()}.
-type problem() :: not_distributed | {distribution, string()} | no_ssl_dist_optfile | {option, Key :: term(), Value :: term()} | remora_discovery_options:problem()
                 | remora_service_options:problem().

%% @doc Without a secret that a report could show.
-spec seal(term()) -> term().
seal(Given) when is_map(Given) -> maps:map(fun seal/2, Given);
seal(Given) when length(Given) >= 0 -> [case One of {Key, Value} -> {Key, seal(Key, Value)}; _ -> One end || One <- Given];
seal(Given) -> Given.

%% A URL is sealed also where it does not belong, because the error shows the option.
seal(discovery, Discovery) -> remora_discovery_options:seal(Discovery);
seal(election, Election) -> seal(Election);
seal(postgres_lease, {_Name, Fun} = Lease) when is_function(Fun) -> Lease;
seal(postgres_lease, {Name, Url}) -> {Name, fun() -> Url end};
seal(Key, Value) when Key =:= postgres_lease orelse Key =:= postgres_url, not is_function(Value) -> fun() -> Value end;
seal(_, Value) -> Value.

-spec check(given()) -> {ok, options()} | {error, problem()}.
check(Given) when is_map(Given) ->
    Distribution = distribution(Given),
    case {has_name(), maps:fold(fun check/3, [], maps:without([discovery, membership, election], Given))} of
        {_, [{Key, Value} | _]} -> {error, {option, Key, seal(Key, Value)}};
        {false, []} when map_get(allow_standalone, Given) ->
            standalone(with_services([membership, election], maps:merge(defaults(), Given)), Given);
        {false, []} -> {error, not_distributed};
        {true, []} when Distribution =/= ok -> Distribution;
        {true, []} -> with_services([membership, election], maps:merge(defaults(), Given))
    end;
check(Other) -> {error, {option, options, seal(Other)}}.

standalone({ok, Options}, Given) ->
    Unused = [Key || Key <- [discovery, metrics, config, args], is_map_key(Key, Given)],
    {ok, (maps:remove(discovery, Options))#{companion => nonode@nohost, binary := {standalone, Unused}}};
standalone(Error, _Given) -> Error.

%% With `-sname undefined' a VM is distributed, and has no name before it has met another node.
has_name() -> is_alive() andalso node() =/= nonode@nohost.

%% What carries this VM's distribution carries the companion's.
distribution(Given) ->
    Carrier = carrier(),
    case lists:member(Carrier, ["inet_tcp", "inet6_tcp" | ?TLS]) of
        false -> {error, {distribution, Carrier}};
        true ->
            case remora_vm_tls:is_used() andalso not remora_vm_tls:has_options() andalso not says_tls(maps:get(args, Given, [])) of
                true -> {error, no_ssl_dist_optfile};
                false -> ok
            end
    end.

carrier() ->
    case init:get_argument(proto_dist) of
        {ok, [[Carrier | _] | _]} -> Carrier;
        _ -> "inet_tcp"
    end.

%% args may say all of it themselves.
says_tls(Args) ->
    is_list(Args) andalso lists:any(fun(Arg) -> is_path(Arg) andalso is_tls_flag(unicode:characters_to_binary(Arg)) end, Args).

is_tls_flag(<<"--dist-tls-optfile", _/binary>>) -> true;
is_tls_flag(<<"--dist-tls-certfile", _/binary>>) -> true;
is_tls_flag(_) -> false.

with_services([], Given) -> with_discovery(Given);
with_services([Service | Others], Given) ->
    case Given of
        #{Service := Options} ->
            case remora_service_options:check(Service, Options) of
                {ok, Checked} -> with_services(Others, Given#{Service := Checked});
                {error, _} = Error -> Error
            end;
        #{} -> with_services(Others, Given)
    end.

with_discovery(#{discovery := Discovery} = Given) ->
    case remora_discovery_options:check(remora_discovery_options:seal(Discovery)) of
        {ok, Checked} -> complete(Given#{discovery := Checked});
        {error, _} = Error -> Error
    end;
with_discovery(Given) -> complete(Given).

defaults() ->
    #{binary => search, visibility => visible, require => #{}, pg_scopes => [], log_level => info, args => [],
      start_timeout => 10_000, call_timeout => 5_000, drain_timeout => 0, max_new_atoms => 0, restart_intensity => {5, 10}}.

check(Key, Value, Wrong) ->
    case is_right(Key, Value) of
        true -> Wrong;
        false -> [{Key, Value} | Wrong]
    end.

is_right(allow_standalone, Allow) -> is_boolean(Allow);
is_right(ordered_shutdown, IsOrdered) -> is_boolean(IsOrdered);
is_right(companion, Name) -> is_node_name(Name);
is_right(binary, search) -> true;
is_right(binary, {at, Path}) -> is_path(Path);
is_right(binary, {managed_elsewhere, Node}) -> is_node_name(Node);
is_right(cookie_file, Path) -> is_path(Path);
is_right(config, Path) -> is_path(Path);
is_right(metrics, Port) when is_integer(Port) -> Port > 0 andalso Port < 65536;
is_right(metrics, Address) -> is_path(Address);
is_right(metrics_token_file, Path) -> is_path(Path);
is_right(visibility, V) -> V =:= visible orelse V =:= hidden;
is_right(cluster_id, Id) -> is_path(Id);
is_right(require, Required) ->
    is_map(Required) andalso lists:all(fun({Key, Value}) -> is_path(key(Key)) andalso is_path(Value) end, maps:to_list(Required));
is_right(pg_scopes, Scopes) -> is_list(Scopes) andalso lists:all(fun erlang:is_atom/1, Scopes);
is_right(log_level, Level) -> lists:member(Level, [debug, info, notice, warning, error]);
is_right(args, Args) -> is_list(Args) andalso lists:all(fun is_path/1, Args);
is_right(start_timeout, Ms) -> is_time(Ms) andalso Ms > 0;
is_right(call_timeout, Ms) -> is_time(Ms) andalso Ms > 0;
is_right(drain_timeout, Ms) -> is_time(Ms) andalso Ms =< drain_max();
is_right(max_new_atoms, Max) -> is_integer(Max) andalso Max >= 0;
is_right(restart_intensity, {N, Seconds}) -> is_integer(N) andalso N >= 0 andalso is_integer(Seconds) andalso Seconds > 0;
is_right(_, _) -> false.

%% A day, in ms. The companion has the same.
-spec drain_max() -> pos_integer().
drain_max() -> 86_400_000.

is_time(Ms) -> is_integer(Ms) andalso remora_time:limited(Ms) =:= Ms.

key(Key) when is_atom(Key) -> atom_to_binary(Key);
key(Key) -> Key.

is_path(Path) ->
    try unicode:characters_to_binary(Path) of
        Text -> is_binary(Text) andalso Text =/= <<>>
    catch error:badarg -> false
    end.

%% NAME@HOST; without a host it is the VM's.
is_node_name(Node) when is_atom(Node) -> is_node_name(atom_to_binary(Node));
is_node_name(Name) when is_binary(Name) ->
    case string:split(Name, "@", all) of
        [Short] -> Short =/= <<>> andalso string:length(Name) =< 255;
        [Short, Host] -> Short =/= <<>> andalso Host =/= <<>> andalso string:length(Name) =< 255;
        _ -> false
    end;
is_node_name(_) -> false.

complete(#{binary := {managed_elsewhere, Name}} = Options) ->
    case full(Name) of
        {ok, Node} -> {ok, Options#{companion => Node, binary := {managed_elsewhere, Node}}};
        error -> {error, {option, binary, {managed_elsewhere, Name}}}
    end;
complete(Options) ->
    Name = maps:get(companion, Options, companion_name(atom_to_binary(node()))),
    case full(Name) of
        {ok, Node} -> {ok, Options#{companion => Node}};
        error -> {error, {option, companion, Name}}
    end.

%% @doc What the companion of a VM is called when nothing else is said.
-spec companion_name(Vm :: binary()) -> binary().
companion_name(Vm) -> remora_service_options:companion_name(Vm).

%% With a host, and as an atom.
full(Node) when is_atom(Node) -> full(atom_to_binary(Node));
full(Name) ->
    [_, Host] = string:split(atom_to_binary(node()), "@"),
    Full = case binary:match(Name, <<"@">>) of
               nomatch -> <<Name/binary, "@", Host/binary>>;
               _ -> Name
           end,
    case is_node_name(Full) of
        true -> {ok, binary_to_atom(Full)};
        false -> error
    end.

%% @doc Of `remora run'. Nothing of it is secret.
-spec arguments(options()) -> [string() | binary()].
arguments(#{companion := Node, visibility := Visibility, pg_scopes := Scopes, log_level := Level} = Options) ->
    Args = [unicode:characters_to_binary(Arg) || Arg <- maps:get(args, Options)],
    remora_orphan:identifying_arguments(Node)
        ++ ["--log-level", atom_to_list(Level)]
        ++ ["--hidden" || Visibility =:= hidden]
        ++ lists:append([["--cluster-id", unicode:characters_to_binary(Id)] || {ok, Id} <- [maps:find(cluster_id, Options)]])
        ++ lists:append([["--require", unicode:characters_to_binary([key(Key), "=", Value])]
                         || {Key, Value} <- maps:to_list(maps:get(require, Options))])
        ++ lists:append([["--pg-scope", atom_to_binary(Scope)] || Scope <- Scopes])
        ++ ["--cookie-file", maps:get(cookie_file, Options, "-")]
        ++ lists:append([["--config", Path] || {ok, Path} <- [maps:find(config, Options)]])
        ++ lists:append([["--metrics", at(Address)] || {ok, Address} <- [maps:find(metrics, Options)]])
        ++ lists:append([["--metrics-token-file", Path] || {ok, Path} <- [maps:find(metrics_token_file, Options)]])
        ++ remora_vm_settings:arguments(Args)
        ++ ["--dist-tls-from-vm" || remora_vm_tls:is_used()]
        ++ Args.

at(Port) when is_integer(Port) -> integer_to_list(Port);
at(Address) -> unicode:characters_to_binary(Address).

%% @doc Does the program read the cookie from its standard input?
-spec wants_cookie(options()) -> boolean().
wants_cookie(Options) -> not maps:is_key(cookie_file, Options).
