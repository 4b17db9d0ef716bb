// The settings of what is at home in a node: those of its core, and what only a node has.
#include "hosts/discovery.hpp"
#include "hosts/election.hpp"
#include "hosts/membership.hpp"

namespace remora::hosts {

std::vector<base::setting> settings_of(discovery_settings& s) {
  auto all = discovery::settings_of(s.core);
  all.push_back({.key = "dns_servers",
                 .at = &s.dns_servers,
                 .help = "DNS server for discovery, IP[:PORT]; may be repeated. Default: the system's",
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
                 .zero = "the same number as the distribution port"});
  all.push_back({.key = "address",
                 .at = &s.address,
                 .help = "IP address that other nodes send datagrams to. Default: that of the node's host"});
  all.push_back({.key = "key_file",
                 .at = &s.key_file,
                 .help = "Key file (mode 0600), one key per line. The first key encrypts, and all are tried "
                         "for decryption. Default: derived from the cookie",
                 .value = "PATH",
                 .confidential = true});
  return all;
}

std::vector<base::setting> settings_of(election_settings& s) {
  auto all = raft::settings_of(s.core);
  all.insert(all.begin(), {.key = "state_dir",
                           .at = &s.state_dir,
                           .help = "Directory for the election state; required for named voters",
                           .value = "PATH",
                           .option = "state-dir",
                           .confidential = true});
  all.push_back({.key = "postgres_lease",
                 .at = &s.core.postgres_lease,
                 .help = "Instead of voters: the holder of this lease in PostgreSQL leads. Default: "
                         "REMORA_POSTGRES_LEASE",
                 .value = "NAME",
                 .option = "postgres-lease"});
  all.push_back({.key = "postgres_url",
                 .at = &s.postgres_url,
                 .help = "Database of the lease, as psql takes it; a flag may have no password. Default: "
                         "REMORA_POSTGRES_URL, then DATABASE_URL",
                 .value = "URL",
                 .option = "postgres-url",
                 .confidential = true});
  all.push_back({.key = "kubernetes_server",
                 .at = &s.kubernetes_server,
                 .help = "API server for the Kubernetes Lease, https://HOST[:PORT]. Default: the pod's",
                 .value = "URL"});
  all.push_back({.key = "kubernetes_token_file",
                 .at = &s.kubernetes_token_file,
                 .help = "Bearer token file for the Lease's API server",
                 .value = "PATH",
                 .confidential = true});
  all.push_back({.key = "kubernetes_ca_file",
                 .at = &s.kubernetes_ca_file,
                 .help = "CA certificate file for the Lease's API server",
                 .value = "PATH",
                 .confidential = true});
  return all;
}

} // namespace remora::hosts
