#include "io/clock.hpp"

#include "base/check.hpp"
#include "base/keyed_hash.hpp"

#include <algorithm>
#include <ctime>
#include <sys/random.h>

namespace remora::io {

namespace {

void draw(void* into, std::size_t bytes) {
  base::check(getrandom(into, bytes, 0) == static_cast<ssize_t>(bytes), "the system gives random numbers");
}

// Before main(), and before all other objects of the program: an atom that was made earlier would have
// another hash.
struct hash_numbers {
  hash_numbers() {
    base::detail::hash_numbers random;
    draw(random.data(), sizeof random);
    base::set_hash_numbers(random);
  }
};
[[gnu::init_priority(101)]] hash_numbers const drawn;

} // namespace

base::time_point now() {
  ::timespec t{};
  ::clock_gettime(CLOCK_BOOTTIME, &t);
  return base::time_point(std::chrono::seconds(t.tv_sec) + std::chrono::nanoseconds(t.tv_nsec));
}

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
  draw(&value, sizeof value);
  return value;
}

} // namespace remora::io
