// How long epmd must go on not knowing a node before that means that the node does not run.
#pragma once

#include "base/time.hpp"

#include <chrono>

namespace remora::base {

// After a restart of epmd, OTP and remora try to register again every 2 s.
inline constexpr duration epmd_unknown_node_wait = std::chrono::milliseconds(2'500);
// A node that may have run a moment ago gets a second attempt.
inline constexpr duration epmd_vanished_node_wait = 2 * epmd_unknown_node_wait;

} // namespace remora::base
