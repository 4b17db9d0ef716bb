// What membership promises with no option set, for hosts that each run a VM and its companion: how soon a hang is known to all,
// and that no healthy node is declared dead on a bad network or a starved host.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

namespace remora::sim {

// Each promise with its measured value, and whether it is kept.
std::vector<std::pair<std::string, bool>> measure_membership_defaults(bool is_short, std::uint64_t seed);

} // namespace remora::sim
