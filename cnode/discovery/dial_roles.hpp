// Shares the dialling among the nodes of a cluster. Every node computes the same roles from the names alone, and a VM and its
// companion count as one node.
#pragma once

#include "discovery/nodes.hpp"

#include <cstddef>
#include <string_view>

namespace remora::discovery {

inline constexpr std::size_t probers_wanted = 3;

// It is true for one node of each pair, and each node dials about half of its peers.
bool dials_first(std::string_view own, std::string_view peer);

// The nodes that may probe a lost one are this node and its connected peers. Rendezvous hashing puts them in order.
struct probe_role {
  std::size_t nodes = 1;
  std::size_t ahead = 0; // So many come before this node.

  // A small cluster needs no probers.
  bool is_prober() const { return nodes > probers_wanted && ahead < probers_wanted; }
};
probe_role find_probe_role(std::string_view own, std::string_view lost, known_nodes const& nodes);

} // namespace remora::discovery
