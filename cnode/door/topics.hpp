// What applications may ask, one file a topic; contract.hpp lists all requests. A topic adds the handlers of its
// requests, and of the functions that other nodes call by rpc.
#pragma once

#include "door/given.hpp"
#include "door/router.hpp"
#include "hosts/hosts.hpp"
#include "otp/otp.hpp"

namespace remora::door {

// The process whose entry is being applied from the VM's log, if the VM needs no echo of it.
using logged_entry = std::optional<etf::pid>;

void install_absences(router& requests, hosts::absences const& absences);
void install_application(router& requests, hosts::application const& a, hosts::scopes const& s,
                         hosts::election const& e, hosts::absences const& absences);
void install_cluster(node::core& node, router& requests, otp::about const& program, hosts::groups const& g,
                     std::optional<hosts::names> const& n, std::optional<hosts::gateway> const& way = {});
void install_companions(node::core& node, router& requests, hosts::application a,
                        std::optional<hosts::gateway> way = {}, std::optional<hosts::names> const& n = {});
void install_discovery(node::core& node, router& requests, hosts::discoverer const& d, given const& all);
void install_draining(router& requests, hosts::drainer const& d, hosts::election e);
void install_election(router& requests, hosts::election const& e, given const& all);
void install_entries(router& requests, hosts::scopes const& s, hosts::groups const& g,
                     std::shared_ptr<logged_entry> const& logged);
void install_feeds(node::core& node, router& requests, hosts::groups g, std::optional<hosts::names> const& n,
                   std::optional<hosts::gateway> const& way = {});
void install_expulsion(node::core& node, router& requests, hosts::membership const& m,
                       hosts::gateway const& way, hosts::shards const& s);
void install_gateway(router& requests, hosts::gateway const& way, std::optional<hosts::names> const& n);
void install_groups(node::core& node, router& requests, hosts::groups const& g);
void install_log(router& requests);
void install_membership(node::core& node, router& requests, hosts::membership const& m, given const& all);
void install_names(node::core& node, router& requests, hosts::names const& n);
void install_rpc(node::core& node, router& requests, hosts::drainer const& d);
void install_scopes(router& requests, hosts::scopes const& s, given const& all,
                    std::shared_ptr<logged_entry const> const& logged = std::make_shared<logged_entry>());
void install_shards(router& requests, hosts::shards const& s);
void install_status(node::core& node, otp::about const& program);

// A process that works for a caller of the door and replies to it; it is ended when that one waits no longer.
// False: processes_max.
bool spawn_for(node::self me, ticket const& to, node::body work, bool at_any_price = true);

std::optional<scope::kind> read_kind(etf::view v); // name | member

// yes | {no, {taken, Pid}} | {no, named} | {error, {timeout, Node}} | {error, busy}
etf::term to_term(global::outcome const& o);

} // namespace remora::door
