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

// Whether this node keeps probing a lost one for its peers, by rendezvous hashing. A small cluster needs no probers.
bool is_prober(std::string_view own, std::string_view lost, known_nodes const& nodes);

} // namespace remora::discovery
