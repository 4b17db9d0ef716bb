%%% @doc An epmd module for releases that run without epmd (`-erl_epmd_port', `ERL_DIST_PORT').
%%%
%%% OTP then dials every node at the same port, where it would reach the VM instead of its companion. This module dials a node
%%% whose name ends in `_remora' one port higher, and leaves the rest to `erl_epmd'. The package installs it where OTP allows
%%% that at run time. Elsewhere, as on OTP 25, give each VM the flag `-epmd_module remora_no_epmd'.
-module(remora_no_epmd).

-export([start_link/0, register_node/2, register_node/3, listen_port_please/2, address_please/3, names/1, port_please/2,
         port_please/3]).

-type name() :: atom() | string().
-type host() :: atom() | string() | inet:ip_address().
-type found() :: {port, inet:port_number(), Version :: non_neg_integer()} | noport | closed | {error, term()}.

%% @private
-spec start_link() -> {ok, pid()} | ignore | {error, term()}.
start_link() -> erl_epmd:start_link().

%% @private
-spec register_node(string(), inet:port_number()) -> term().
register_node(Name, Port) -> erl_epmd:register_node(Name, Port).

%% @private
-spec register_node(string(), inet:port_number(), inet_tcp | inet6_tcp | inet | inet6) -> term().
register_node(Name, Port, Driver) -> erl_epmd:register_node(Name, Port, Driver).

%% @private
-spec listen_port_please(name(), host()) -> {ok, inet:port_number()}.
listen_port_please(Name, Host) -> erl_epmd:listen_port_please(Name, Host).

%% @private
-spec address_please(string(), string() | inet:ip_address(), inet | inet6) -> term().
address_please(Name, Host, Family) -> erl_epmd:address_please(Name, Host, Family).

%% @private
-spec names(host()) -> {ok, [{string(), inet:port_number()}]} | {error, term()}.
names(Host) -> erl_epmd:names(Host).

%% @private
-spec port_please(name(), host()) -> found().
port_please(Name, Host) -> port_please(Name, Host, infinity).

%% @private
-spec port_please(name(), host(), timeout()) -> found().
port_please(Name, Host, Timeout) ->
    IsCompanion = lists:suffix("_remora", lists:concat([Name])),
    case {erl_epmd:port_please(Name, Host, Timeout), listen_port_please(Name, Host)} of
        {{port, Port, Version}, {ok, Port}} when IsCompanion -> {port, Port + 1, Version};
        {Found, _} -> Found
    end.
