%%% @doc The distribution settings of this VM that its companion follows or refuses. erl/doc/vm_settings.md lists them all.
%%%
%%% Those that are fixed become arguments. Those that a running VM can change are polled, because OTP announces none of them.
%%% @private
-module(remora_vm_settings).

-export([check/1, do_without_epmd/0, warn/0, arguments/1, environment/0, connect_rules/1, cookie/1, follow/2]).
-export([limits_auto_connect/0, always_dials/1]).
-export_type([problem/0, followed/0]).

-type problem() :: {vm_setting, Name :: atom(), Why :: string()}.
%% The tick time that was last seen, and a digest of the rest, which has cookies in it.
-opaque followed() :: {pos_integer() | undefined, binary()}.

-define(TICKTIME_MAX, 100_000_000). % The companion's limit, in seconds.
-define(ONE_PORT, "this VM dials every node at one port, so it cannot reach the companions of other hosts; add the flag "
                  "-epmd_module remora_no_epmd to every VM").
-define(NO_LISTENER, "this VM does not listen, so its companion shares names, scopes, membership "
                     "and elections only with nodes that it can dial; list those in its discovery, "
                     "or let other machines in with the setting `listen'").
-define(ASK_MS, 2_000).

%% ---- at the start -----------------------------------------------------------------------------------------------------

%% @doc Refuses the settings that the companion cannot follow, unless its own arguments deal with them.
-spec check(map()) -> ok | {error, problem()}.
check(#{args := Args, companion := Companion}) ->
    Confined = [{Name, Key} || Name <- [inet_dist_listen_options, inet_dist_connect_options], not has_flag("--listen", Args),
                               Key <- [netns, bind_to_device], lists:keymember(Key, 1, kernel(Name, []))],
    case {Confined, kernel(check_ip, false)} of
        {[{Name, Key} | _], _} ->
            refuse(Name, atom_to_list(Key) ++ " cannot be applied to it; choose its address with args => [\"--listen\", Address]");
        {[], true} -> refuse(check_ip, "it cannot filter peers by subnet; use a firewall or TLS instead");
        {[], _} -> check_name(Companion)
    end.

%% Without epmd, a companion's port follows from its name.
check_name(Companion) ->
    case net_kernel:epmd_module() =:= remora_no_epmd andalso string:find(atom_to_list(Companion), "_remora@") of
        nomatch -> refuse(epmd_module, "with remora_no_epmd, the name of a companion must end in _remora");
        _ -> ok
    end.

%% @doc After a start has failed for want of epmd: installs remora_no_epmd if this VM runs without epmd. OTP 25 reads only the
%% flag, and later releases fail if the flag and the parameter are both set.
-spec do_without_epmd() -> installed | needs_epmd | {error, problem()}.
do_without_epmd() ->
    case dials_one_port() andalso init:get_argument(epmd_module) of
        error ->
            ok = application:set_env(kernel, epmd_module, remora_no_epmd),
            case net_kernel:epmd_module() of
                remora_no_epmd ->
                    remora_log:own(notice, "this VM runs without epmd, so its companion listens on port ~b", [fixed_port() + 1]),
                    installed;
                _ -> refuse(erl_epmd_port, ?ONE_PORT)
            end;
        _ -> needs_epmd
    end.

%% @doc After a start: warns of the settings with which companions do not find each other as they usually do.
-spec warn() -> ok.
warn() ->
    dials_one_port() andalso remora_log:own(warning, "with -erl_epmd_port " ?ONE_PORT, []),
    Apart = [connect_all || not connects_all()]
        ++ [hidden || init:get_argument(hidden) =/= error]
        ++ [global_groups || kernel(global_groups, []) =/= []],
    remora_link:listens() orelse remora_log:own(warning, ?NO_LISTENER, []),
    [remora_log:own(warning, "with the setting ~s, OTP does not introduce this VM's companion to the others; names, scopes and "
                             "membership are shared only among companions that discovery lists, and global names only among visible "
                             "ones", [Name])
     || Name <- lists:sublist(Apart, 1)],
    ok.

dials_one_port() -> fixed_port() =/= 0 andalso net_kernel:epmd_module() =:= erl_epmd.

refuse(Name, Why) -> {error, {vm_setting, Name, Why}}.

%% @doc The arguments that follow from this VM, except those that `Args' give themselves.
-spec arguments([unicode:chardata()]) -> [string()].
arguments(Args) ->
    Pairs = [{"--net-ticktime", Seconds} || Seconds <- [ticktime()], Seconds =/= undefined, Seconds =/= 60]
        ++ [{"--net-setuptime", Ms / 1_000} || Ms <- [net_kernel:connecttime()], Ms =/= 7_000]
        ++ [{"--prevent-overlapping-partitions", false} || kernel(prevent_overlapping_partitions, true) =:= false]
        ++ [{"--listen", Address} || Address <- addresses([{ip, kernel(inet_dist_use_interface, none)}
                                                           | kernel(inet_dist_listen_options, [])]),
                                     remora_link:listens()]
        ++ [{"--dial-from", Address} || Address <- addresses(kernel(inet_dist_connect_options, []))],
    Ports = case net_kernel:epmd_module() =:= remora_no_epmd andalso fixed_port() =/= 0 of
                true -> [{"--port", fixed_port()}, {"--companion-port", fixed_port() + 1}, {"--no-epmd", none}];
                false -> [Pair || not has_flag("--port-min", Args), not has_flag("--port-max", Args), Pair <- port_range()]
            end,
    lists:append([[Flag | [text(Value) || Value =/= none]] || {Flag, Value} <- Pairs ++ Ports, not has_flag(Flag, Args)]).

%% @doc The environment has the lowest priority, so the companion's own options and file still win. erl turns ERL_EPMD_PORT into one
%% more flag at its start; a value that is not among them was set later, for the companion.
-spec environment() -> [{string(), string() | false}].
environment() ->
    [{"REMORA_DIALLING_VM", not remora_link:listens() andalso atom_to_list(node())}
     | [{"ERL_EPMD_PORT", Port} || {ok, [[Port | _] | _] = All} <- [init:get_argument(epmd_port)],
                                   lists:member(os:getenv("ERL_EPMD_PORT", Port), lists:append(All))]].

port_range() ->
    case {kernel(inet_dist_listen_min, 0), kernel(inet_dist_listen_max, 0)} of
        {Min, Max} when is_integer(Min), Min > 0, is_integer(Max), Max > Min -> [{"--port-min", Min}, {"--port-max", min(Max, 65_535)}];
        {Min, _} when is_integer(Min), Min > 0 -> [{"--port-min", Min}];
        _ -> []
    end.

%% The first one, if there is any.
addresses(Options) ->
    lists:sublist([Text || {Key, Given} <- Options, Key =:= ip orelse Key =:= ifaddr, Text <- address(Given)], 1).

address(loopback) -> ["127.0.0.1"];
address(#{addr := Address}) -> address(Address);
address({Family, {Address, Port}}) when is_atom(Family), is_integer(Port) -> address(Address);
address(Address) -> [inet:ntoa(Address) || inet:is_ip_address(Address)].

fixed_port() ->
    {ok, Port} = erl_epmd:listen_port_please("", ""),
    Port.

has_flag(Flag, Args) ->
    Matches = fun(Arg) -> Arg =:= Flag orelse lists:prefix(Flag ++ "=", Arg) end,
    lists:any(fun(Arg) -> Matches(unicode:characters_to_list(Arg)) end, Args).

text(Value) when is_float(Value) -> float_to_list(Value, [{decimals, 3}, compact]);
text(Value) -> lists:concat([Value]).

kernel(Name, Default) -> application:get_env(kernel, Name, Default).

%% ---- while it runs ----------------------------------------------------------------------------------------------------

%% @doc The settings that limit a companion's connections, except those that `Args' give themselves.
%% A native service does not follow them, because its connections are its program's.
-spec connect_rules([unicode:chardata()]) -> #{atom() => atom()}.
connect_rules(Args) ->
    Mode = kernel(dist_auto_connect, always),
    maps:from_list([{connect_all, false} || not connects_all(), not has_flag("--connect-all", Args)]
                   ++ [{dist_auto_connect, Mode} || limits_auto_connect(),
                                                    not has_flag("--dist-auto-connect", Args)]).

-spec limits_auto_connect() -> boolean().
limits_auto_connect() -> lists:member(kernel(dist_auto_connect, always), [once, never]).

%% @doc Whether `Args' tell the companion to connect even where this VM does not.
-spec always_dials([unicode:chardata()]) -> boolean().
always_dials(Args) -> string:find(lists:join("=", Args), "--dist-auto-connect=always") =/= nomatch.

connects_all() ->
    kernel(connect_all, true) =/= false andalso init:get_argument(connect_all) =/= {ok, [["false"]]}.

%% @doc The default cookie of a program that this VM has started, for follow/2.
-spec cookie(node()) -> #{cookie => binary()}.
cookie(Node) ->
    try erlang:get_cookie(Node) of
        nocookie -> #{};
        Cookie -> maps:from_list([{cookie, Bytes} || Bytes <- latin1(Cookie)])
    catch exit:_ -> #{} % The distribution is stopping.
    end.

%% @doc The line for the companion's standard input, if anything has changed. A change of the tick time is repeated for as long
%% as its transition lasts.
-spec follow(followed() | new, ForThisProgram :: #{atom() => term()}) -> {iodata(), followed()}.
follow(new, Own) -> follow({ticktime(), digest(#{})}, Own);
follow({TickBefore, DigestBefore} = Before, Own) ->
    try {net_kernel:get_net_ticktime(), maps:merge(maps:merge(admission(), resolver()), Own)} of
        {ignored, _} -> {[], Before};
        {Ticktime, Rest} ->
            Seconds = seconds(Ticktime),
            IsTicking = Seconds =/= TickBefore orelse not is_integer(Ticktime),
            All = maps:merge(Rest, maps:from_list([{ticktime, Seconds} || IsTicking])),
            {[["vm-settings ", binary:encode_hex(term_to_binary(All)), $\n] || IsTicking orelse digest(Rest) =/= DigestBefore],
             {Seconds, digest(Rest)}}
    catch exit:_ -> {[], Before} % The distribution is stopping.
    end.

ticktime() -> seconds(net_kernel:get_net_ticktime()).

seconds({ongoing_change_to, Seconds}) -> seconds(Seconds);
seconds(ignored) -> undefined;
seconds(Seconds) -> max(1, min(Seconds, ?TICKTIME_MAX)).

digest(Term) -> erlang:md5(term_to_binary(Term)).

%% What has its default is left out.
admission() ->
    Allowed = [unicode:characters_to_binary(lists:concat([One])) || {ok, All} <- [net_kernel:allowed()], One <- All],
    maps:filter(fun(_, Value) -> Value =/= [] end, #{allowed => Allowed, cookies => cookies()}).

resolver() ->
    Module = net_kernel:epmd_module(),
    HasOwnAddresses = not lists:member(Module, [erl_epmd, remora_no_epmd])
        andalso erlang:function_exported(Module, address_please, 3),
    case {HasOwnAddresses, inet_db:res_option(lookup)} of
        {true, _} -> #{resolves => [true], epmd_module => Module};
        {false, [native]} -> #{};
        {false, _} -> #{resolves => [true]}
    end.

%% OTP has no function that lists the cookies of single nodes. They are in a private table of the process `auth' (25 to 29).
cookies() ->
    Reply = alias([reply]),
    Read = fun(State) ->
        Reply ! {Reply, [Row || Table <- tuple_to_list(State), is_table(Table), Row <- ets:tab2list(Table)]},
        State
    end,
    _ = sys:replace_state(auth, Read, ?ASK_MS),
    receive {Reply, Rows} -> lists:sort([{atom_to_binary(Node), Bytes} || {Node, Cookie} <- Rows, Bytes <- latin1(Cookie)]) end.

is_table(Term) ->
    try ets:info(Term, owner) =:= self()
    catch error:badarg -> false
    end.

%% OTP cannot use any other cookie either.
latin1(Cookie) -> [Bytes || Bytes <- [unicode:characters_to_binary(atom_to_list(Cookie), unicode, latin1)], is_binary(Bytes)].
