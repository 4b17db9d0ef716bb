// The settings of what is at home in a node: those of its core, and what only a node has.
#include "hosts/discovery.hpp"
#include "hosts/election.hpp"
#include "hosts/membership.hpp"

namespace remora::hosts {

std::vector<base::setting> settings_of(discovery_settings& s) {
  auto all = discovery::settings_of(s.core);
  all.push_back({.key = "dns_servers",
                 .at = &s.dns_servers,
                 .help = "DNS server for discovery, IP[:PORT]; may be repeated; else those of the system",
                 .value = "ADDRESS",
                 .option = "dns-server"});
  return all;
}

std::vector<base::setting> settings_of(membership_settings& s) {
  auto all = swim::settings_of(s.core);
  all.push_back({.key = "port",
                 .at = &s.port,
                 .help = "UDP port",
                 .fits = {1, 65'535},
                 .zero = "the number of the distribution's port"});
  all.push_back({.key = "address",
                 .at = &s.address,
                 .help = "IP address at which others reach this node; else that of the host of its name"});
  all.push_back({.key = "key_file",
                 .at = &s.key_file,
                 .help = "File with keys, one a line, that only its owner can read: the first seals, all "
                         "open; else the key "
                         "is derived from the cookie",
                 .value = "PATH",
                 .confidential = true});
  return all;
}

std::vector<base::setting> settings_of(election_settings& s) {
  auto all = raft::settings_of(s.core);
  all.insert(all.begin(), {.key = "state_dir",
                           .at = &s.state_dir,
                           .help = "Folder for the term, the vote and the voters; named voters need one",
                           .value = "PATH",
                           .option = "state-dir",
                           .confidential = true});
  all.push_back({.key = "kubernetes_server",
                 .at = &s.kubernetes_server,
                 .help = "API server of the Kubernetes Lease, https://HOST[:PORT]; else that of this pod",
                 .value = "URL"});
  all.push_back({.key = "kubernetes_token_file",
                 .at = &s.kubernetes_token_file,
                 .help = "File with the bearer token for that server",
                 .value = "PATH",
                 .confidential = true});
  all.push_back({.key = "kubernetes_ca_file",
                 .at = &s.kubernetes_ca_file,
                 .help = "PEM file with the certificate authority of that server",
                 .value = "PATH",
                 .confidential = true});
  return all;
}

} // namespace remora::hosts
