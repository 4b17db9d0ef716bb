// The client commands: each joins as a short-lived hidden node, asks, prints, and leaves.
#pragma once

#include "cli/tls_files.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace remora::cli {

struct client_options {
  std::string cookie_file;
  std::uint16_t epmd_port = 0; // 0: ERL_EPMD_PORT, else 4369
  std::uint16_t port = 0;      // not 0: without epmd, the peer listens here
  double timeout = 7;          // s
  bool json = false;
  tls_files tls{};
  std::string allow_user{}; // a node on this machine may be this one's, too
};

// Each answers the exit code.
int ping(client_options const& o, std::string const& node);
int names(client_options const& o, std::string const& host);
int nodes(client_options const& o, std::string const& node);
int call(client_options const& o, std::string const& node, std::string const& module,
         std::string const& function, std::vector<std::string> const& arguments);

struct probe_options {
  bool alive = false;              // else whether it is ready
  std::size_t quorum = 0;          // of so many nodes more than half have to be alive; 0: not asked
  std::vector<std::string> sees{}; // and it has to be connected to these
  bool healthy = false;            // and it must have no problem at all
};
int probe(client_options o, std::string node, probe_options const& how); // no node: the one of this user here

// Before a node is stopped, and if it is not after all; no node: the one of this user here.
int drain(client_options const& o, std::string const& node, double within); // s
int undrain(client_options const& o, std::string const& node);

// The cluster's names and groups, as one node sees them: `ask` is that node. Names and groups are read
// by typed_name.
int groups(client_options const& o, std::string const& node, std::string const& scope,
           std::string const& group); // empty: all groups, else the members of this one
int whereis(client_options const& o, std::string const& ask, std::string const& name);
int registered(client_options const& o, std::string const& node);

// What a companion has in its native scopes: their counts; an entry, or all of one scope.
int scopes(client_options const& o, std::string node);
int scope(client_options const& o, std::string node, std::string const& name, std::string const& key,
          std::string const& prefix); // empty: any

// What a remora node says of its cluster: membership, and then each change; who leads; who votes.
int members(client_options const& o, std::string node, bool watching);
int leader(client_options const& o, std::string node);
int change_voters(client_options const& o, std::string const& ask, bool add, std::string const& voter);
int recover_election(client_options const& o, std::string const& ask, bool is_forced);
int raise_tokens(client_options const& o, std::string const& ask, std::uint64_t token);

} // namespace remora::cli
