#pragma once

#include "node/core.hpp"

#include <functional>
#include <string>

namespace remora::hosts {

// It hears of each peer that turns out to be a remora node of the cluster.
inline void observe_remora_members(node::core& node, std::function<void(etf::atom const&)> const& told) {
  node.observe_remora_peers(told);
  // Every hidden member but this node's own VM is a remora node.
  node.observe_members([&node, told](std::string const& name) {
    if (etf::atom const peer(name); node.is_hidden(name) && !node.is_owner(peer)) told(peer);
  });
}

} // namespace remora::hosts
