// What the lateness of this node's timers says about its CPU. A node that waits for the CPU takes it from the handshakes and
// the application beside it when it probes and gossips, and its own delay makes others look dead. So it slows down.
#pragma once

#include "base/time.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>

namespace remora::swim {

class local_load {
public:
  void timer_fired(base::duration lateness) {
    lags_.at(seen_++ % lags_.size()) = lateness;
    // One or two late timers are a pause, after which the node has all the CPU that it needs.
    std::array<base::duration, 3> worst{};
    std::partial_sort_copy(lags_.begin(), lags_.end(), worst.begin(), worst.end(), std::greater<>());
    slowdown_ = std::min<std::int64_t>(slowdown_max, 1 + worst.back() / lag_per_step);
  }

  // All times of the protocol are multiplied by it.
  std::int64_t slowdown() const { return slowdown_; }
  base::duration worst_lag() const { return *std::max_element(lags_.begin(), lags_.end()); }

private:
  static constexpr base::duration lag_per_step = std::chrono::milliseconds(20);
  static constexpr std::int64_t slowdown_max = 8;

  std::array<base::duration, 10> lags_{};
  std::size_t seen_ = 0;
  std::int64_t slowdown_ = 1;
};

} // namespace remora::swim
