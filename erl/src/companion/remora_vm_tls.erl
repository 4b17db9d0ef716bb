%%% @doc The TLS options of this VM's distribution, as OTP has evaluated them from `-ssl_dist_optfile' and `-ssl_dist_opt'.
%%%
%%% The companion gets them on its standard input, because they may hold a password. It decides what each option means
%%% (cnode/dist/tls_options.cpp). The rules for combining file and flags are those of inet_tls_dist.erl.
%%% @private
-module(remora_vm_tls).

-export([is_used/0, has_options/0, handover/0, options_by_key/1, host_ids/1]).

-spec is_used() -> boolean().
is_used() ->
    case init:get_argument(proto_dist) of
        {ok, [[Carrier | _] | _]} -> Carrier =:= "inet_tls" orelse Carrier =:= "inet6_tls";
        _ -> false
    end.

-spec has_options() -> boolean().
has_options() -> init:get_argument(ssl_dist_optfile) =/= error orelse init:get_argument(ssl_dist_opt) =/= error.

%% @doc What `--dist-tls-from-vm' reads.
-spec handover() -> iodata().
handover() ->
    Sides = [{server, options(server)}, {client, [{customize_hostname_check, []} | options(client)]}],
    Bytes = term_to_binary([{Side, default_signatures(Options) ++ lists:map(fun plain/1, Options)}
                            || {Side, Options} <- Sides]),
    [<<(byte_size(Bytes)):32>>, Bytes].

%% @doc The options that count on one side. `cacerts' are DER.
-spec options_by_key(server | client) -> #{atom() => term()}.
options_by_key(Side) ->
    ByKey = maps:from_list([Option || {_, _} = Option <- options(Side)]),
    maps:merge(ByKey, maps:from_list([plain(Option) || {cacerts, _} = Option <- maps:to_list(ByKey)])).

%% @doc What ssl looks for in the certificate of a server on this host. OTP 25 takes an address for a DNS name.
-spec host_ids(string()) -> [{dns_id, string()} | {ip, inet:ip_address()}].
host_ids(Host) ->
    case {release(), inet:parse_strict_address(Host)} of
        {Release, {ok, Address}} when Release > 25 -> [{ip, Address}];
        _ -> [{dns_id, Host}]
    end.

%% Where the options name no signature algorithms, OpenSSL would accept more of them than OTP does.
default_signatures(Options) ->
    case lists:keymember(signature_algs, 1, Options) of
        true -> [];
        false -> [{signature_algs, offered_signatures(release(), proplists:get_value(versions, Options, ['tlsv1.2']))}]
    end.

offered_signatures(25, Versions) ->
    {ok, Config} = ssl:handle_options([{versions, Versions}, {verify, verify_none}, {log_level, none}], client),
    maps:get(signature_algs, element(2, Config));
offered_signatures(_, Versions) ->
    lists:uniq([Algorithm || Version <- ['tlsv1.3', 'tlsv1.2'], lists:member(Version, Versions),
                             Algorithm <- ask_otp(ssl, signature_algs, [default, Version])]).

%% Of two options with one key, the companion takes the later one. From OTP 28 on, inet_tls_dist tells them itself.
options(Side) ->
    case {erlang:function_exported(inet_tls_dist, get_ssl_server_options, 1), release(), in_file(Side)} of
        {true, _, _} when Side =:= server -> ask_otp(inet_tls_dist, get_ssl_server_options, [{127, 0, 0, 1}]);
        {true, _, _} -> ask_otp(inet_tls_dist, get_ssl_client_options, []);
        {false, 25, [{_, Options}]} -> options_of_otp_25(Side, Options);
        {false, 25, []} -> options_of_otp_25(Side, in_flags(Side));
        {false, _, Found} -> with_versions(in_flags(Side) ++ lists:append([Options || {_, Options} <- Found]))
    end.

%% For functions that not every release has.
ask_otp(Module, Function, Arguments) -> apply(Module, Function, Arguments).

with_versions(Options) -> [{versions, ['tlsv1.2']} || not lists:keymember(versions, 1, Options)] ++ Options.

%% OTP 25 puts the peer's host before the client's options, as one more server_name_indication.
options_of_otp_25(server, Options) -> only_winners(server, with_versions(Options));
options_of_otp_25(client, Options) ->
    Merged = case application:get_env(kernel, inet_dist_connect_options) of
                 {ok, _} -> lists:ukeysort(1, with_versions(Options));
                 undefined -> with_versions(Options)
             end,
    Host = {server_name_indication, "host.invalid"},
    lists:delete(Host, only_winners(client, [Host | Merged])).

%% In OTP 25 it depends on the key and its position which of two options counts. So ssl is asked which one has the same effect
%% alone.
only_winners(Side, Options) ->
    Effect = effect(Side, Options),
    Wins = fun({Key, _} = Option) ->
                   Alone = [One || One <- Options, One =:= Option orelse not (is_tuple(One) andalso element(1, One) =:= Key)],
                   Effect =/= error andalso effect(Side, Alone) =:= Effect;
              (_) -> true
           end,
    {Winners, Others} = lists:partition(Wins, Options),
    [Option || {Key, _} = Option <- Others, not lists:keymember(Key, 1, Winners)] ++ Winners.

effect(Side, Options) ->
    try ssl:handle_options([{erl_dist, true}, {log_level, none} | Options], Side)
    catch _:_ -> error
    end.

release() -> list_to_integer(erlang:system_info(otp_release)).

in_file(Side) ->
    try ets:lookup(ssl_dist_opts, Side)
    catch error:badarg -> []
    end.

in_flags(Side) ->
    case init:get_argument(ssl_dist_opt) of
        {ok, Lists} -> flags(atom_to_list(Side) ++ "_", lists:append(Lists));
        error -> []
    end.

flags(Prefix, [Flag, Text | Rest]) ->
    case string:prefix(Flag, Prefix) of
        nomatch -> flags(Prefix, Rest);
        Key -> [{list_to_atom(Key), flag_value(Key, Text)} | flags(Prefix, Rest)]
    end;
flags(_, _) -> [].

flag_value("versions", Text) -> [list_to_atom(Text)];
flag_value(Key, Text) when Key =:= "certfile"; Key =:= "keyfile"; Key =:= "cacertfile"; Key =:= "dhfile"; Key =:= "password";
                           Key =:= "ciphers" ->
    Text;
flag_value(Key, Text) ->
    case {Key, parse(Text)} of
        {"verify_fun", {Module, Function, State}} when is_atom(Module), is_atom(Function) -> {fun Module:Function/3, State};
        {_, Term} -> Term
    end.

%% What is no term stays text, and the companion refuses it by its name.
parse(Text) ->
    try
        {ok, Tokens, _} = erl_scan:string(Text ++ "."),
        {ok, Term} = erl_parse:parse_term(Tokens),
        Term
    catch error:{badmatch, _} -> Text
    end.

%% Replaces the functions and records that have a meaning outside the VM.
plain({customize_hostname_check, [{match_fun, Fun}]} = Option) ->
    case Fun =:= public_key:pkix_verify_hostname_match_fun(https) of
        true -> {customize_hostname_check, [{match_fun, https}]};
        false -> Option
    end;
plain({password, Fun}) when is_function(Fun, 0) -> {password, Fun()};
plain({certs_keys, [_ | _] = Maps}) -> {certs_keys, [maps:from_list(lists:map(fun plain/1, maps:to_list(Map))) || Map <- Maps]};
plain({cacerts, [_ | _] = All}) -> {cacerts, [case One of {cert, Der, _} -> Der; _ -> One end || One <- All]};
plain(Option) -> Option.
