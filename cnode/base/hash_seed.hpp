// Gives keyed_hash its secret numbers. That must happen before the first atom is made, because an atom keeps its hash.
#pragma once

#include "base/keyed_hash.hpp"
#include "os/loader.hpp"

namespace remora::base {

void seed_hashes(); // Only the first call has an effect.

// This is keyed_hash() for static objects too. Where the loader allows it, io/clock.cpp has seeded before them.
inline std::uint64_t lasting_hash(std::string_view text) {
  if constexpr (!os::orders_initialisers) seed_hashes();
  return keyed_hash(text);
}

} // namespace remora::base
