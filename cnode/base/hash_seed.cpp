#include "base/hash_seed.hpp"

#include "base/check.hpp"
#include "os/system.hpp"

namespace remora::base {

void seed_hashes() {
  [[maybe_unused]] static bool const is_seeded = [] {
    detail::hash_numbers drawn;
    check(os::fill_random(drawn.data(), sizeof drawn), "the system gives random numbers");
    set_hash_numbers(drawn);
    return true;
  }();
}

} // namespace remora::base
