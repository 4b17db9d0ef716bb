// Notices that the owner's VM has hung, and chooses the stamp with which its names return afterwards.
// cnode/doc/scope_protocol.md explains why a later stamp is all that is needed.
//
//  - A hang is a second without a beat from the VM, which includes a pause of the companion itself. A VM tells a new
//    companion if it was silent for three seconds within the last minute.
//  - Restamping costs an operation for each name, so it waits for evidence of a release: a `have` without a position,
//    or a replay of missing entries. That `have` is answered afterwards.
//  - A hang of under three seconds is forgotten after five, because a follower that had released the names would have
//    asked for them by then.
#pragma once

#include "base/time.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

namespace remora::scope {

class hangs {
public:
  // The VM beats twice a second, and membership needs a second to declare a host dead.
  static constexpr base::duration gap_min = std::chrono::seconds(1);
  // After a shorter gap the connections are still there, so a follower that dropped the names asks at once.
  static constexpr base::duration long_gap = std::chrono::seconds(3);
  static constexpr base::duration short_gap_memory = std::chrono::seconds(5);

  // Clocks do not follow a stamp that is more than `ahead_max` ahead.
  explicit hangs(base::duration ahead_max)
      : ahead_us_(static_cast<std::uint64_t>(ahead_max / std::chrono::microseconds(1))) {}

  // `clock` is the owner's next stamp. `resumed` reports a long gap that this companion did
  // not see.
  void beat(base::time_point now, std::uint64_t clock, bool resumed) {
    if (resumed) last_beat_ = now - long_gap;
    look(now, clock);
    last_beat_ = now;
  }
  void forget_vm() { last_beat_.reset(); }

  // A follower or this companion lacks the VM's names. Returns true if a hang may be the cause, so that their
  // stamps must be raised. The stamp changes once a minute at most, because each change is sent to all.
  bool renew(base::time_point now, std::uint64_t clock) {
    look(now, clock);
    if (now > std::exchange(pending_until_, base::time_point::min())) return false;
    if (return_stamp_ < hung_at_ + 2 * ahead_us_) return_stamp_ = hung_at_ + 3 * ahead_us_;
    return true;
  }

  // The stamp for a name of the VM. One that is ahead of the clock was raised after an earlier hang.
  std::uint64_t raised(std::uint64_t stamp, std::uint64_t clock) const {
    return stamp <= hung_at_ || stamp > clock ? std::max(stamp, return_stamp_) : stamp;
  }

private:
  void look(base::time_point now, std::uint64_t clock) {
    if (!last_beat_ || now - *last_beat_ < gap_min) return;
    hung_at_ = clock;
    auto const until = now - *last_beat_ >= long_gap ? base::time_point::max() : now + short_gap_memory;
    pending_until_ = std::max(pending_until_, until);
  }

  std::uint64_t ahead_us_;
  std::optional<base::time_point> last_beat_;
  base::time_point pending_until_ = base::time_point::min(); // Until then, a hang may cause a renewal.
  std::uint64_t hung_at_ = 0;                                // The clock when the VM was last seen to hang.
  std::uint64_t return_stamp_ = 0;
};

} // namespace remora::scope
