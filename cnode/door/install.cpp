#include "door/install.hpp"

#include "door/topics.hpp"

namespace remora::door {

installed install(node::core& node, otp::about const& program, hosts::begin const& now) {
  otp::install(node, program);
  router requests(node);
  installed out{hosts::install(node, now), requests, {}};
  install_cluster(node, requests, program, out.groups, out.names, out.gateway);
  install_groups(node, requests, out.groups);
  if (out.names) install_names(node, requests, *out.names);
  install_feeds(node, requests, out.groups, out.names, out.gateway);
  install_gateway(requests, out.gateway, out.names);
  install_rpc(node, requests, out.drainer);
  install_draining(requests, out.drainer, out.election);
  install_log(requests);
  install_discovery(node, requests, out.discoverer, out.given);
  install_application(requests, out.application, out.scopes, out.election, out.absences);
  install_absences(requests, out.absences);
  install_companions(node, requests, out.application, out.gateway, out.names);
  install_membership(node, requests, out.membership, out.given);
  install_expulsion(node, requests, out.membership, out.gateway, out.shards);
  install_election(requests, out.election, out.given);
  install_shards(requests, out.shards);
  auto const logged = std::make_shared<logged_entry>();
  install_scopes(requests, out.scopes, out.given, logged);
  install_entries(requests, out.scopes, out.groups, logged);
  install_status(node, program);
  // A scope of groups is started again by itself (hosts/groups.hpp).
  for (auto const& pid : node.processes()) node.set_vital(pid);
  for (auto const& scope : now.pg_scopes)
    if (auto* const p = node.find_registered(scope)) p->vital = false;
  return out;
}

} // namespace remora::door
