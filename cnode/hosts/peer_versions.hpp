// A node shares a cluster only with the last release and later ones. It reports an older peer, but keeps the connection,
// because `global` would answer its loss by disconnecting the VMs from each other.
#pragma once

#include "node/core.hpp"

#include <string_view>

namespace remora::hosts {

inline constexpr std::string_view upgrade_step =
    "upgrade the whole cluster to 0.8.0 before any node gets a later release";

// Text that is no version is not known to be too old.
bool is_too_old(std::string_view version);

// Asks each remora node that connects for its version, and logs an error if that is too old.
void report_old_peers(node::core& node);

} // namespace remora::hosts
