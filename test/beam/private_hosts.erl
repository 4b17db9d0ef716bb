%% private_hosts: an epmd module that knows one node's address, which no resolver does.
-module(private_hosts).
-export([start_link/0, register_node/3, port_please/2, address_please/3]).

start_link() -> erl_epmd:start_link().
register_node(Name, Port, Family) -> erl_epmd:register_node(Name, Port, Family).
port_please(Name, Address) -> erl_epmd:port_please(Name, Address).

address_please("far", "shop.invalid", inet) -> {ok, {127, 0, 0, 1}};
address_please(Name, Host, Family) -> erl_epmd:address_please(Name, Host, Family).
