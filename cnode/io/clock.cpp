#include "io/clock.hpp"

#include "base/check.hpp"
#include "base/hash_seed.hpp"
#include "os/system.hpp"

#include <algorithm>

namespace remora::io {

namespace {

// Before main(), and before all other objects of the program: an atom that was made earlier would have
// another hash.
struct hash_numbers {
  hash_numbers() { base::seed_hashes(); }
};
[[gnu::init_priority(101)]] hash_numbers const drawn;

} // namespace

base::time_point now() { return base::time_point(os::time_since_boot()); }

// The steady clock is read last, so that a timer never fires early.
std::chrono::steady_clock::time_point to_steady(base::time_point t) {
  auto const from = now();
  auto const steady = std::chrono::steady_clock::now();
  if (t <= from) return steady;
  return steady + std::min(t - from, std::chrono::steady_clock::time_point::max() - steady);
}

// Waits only until the system has gathered randomness once, early in its boot; a program that is started then
// waits before it serves.
std::uint64_t entropy() {
  std::uint64_t value = 0;
  base::check(os::fill_random(&value, sizeof value), "the system gives random numbers");
  return value;
}

} // namespace remora::io
