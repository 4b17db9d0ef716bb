// A hash on which all nodes and releases agree. Peers can make it collide, so hash tables use keyed_hash.hpp instead.
#pragma once

#include "base/random.hpp"

#include <cstdint>
#include <string_view>

namespace remora::base {

// It is FNV-1a, mixed so that its high bits are as good as its low ones.
constexpr std::uint64_t stable_hash(std::string_view text) {
  std::uint64_t sum = 1469598103934665603U;
  for (char const c : text) sum = (sum ^ static_cast<std::uint8_t>(c)) * 1099511628211U;
  return mixed(sum * 0x9e3779b97f4a7c15U + text.size());
}

} // namespace remora::base
