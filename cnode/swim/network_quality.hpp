// What the answers to this node's probes say about the network: how slow it is, and whether it loses packets.
#pragma once

#include "base/time.hpp"
#include "swim/directory.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <chrono>
#include <cstdint>
#include <utility>

namespace remora::swim {

class network_quality {
public:
  void probe_sent(std::uint32_t sequence, directory::id to, base::time_point now) {
    probes_[1] = std::exchange(probes_[0], {sequence, to, now});
    if (now < window_ends_) return;
    slowest_[1] = std::exchange(slowest_[0], {});
    window_ends_ = now + window;
  }

  // Only the first direct answer to one of the last two probes counts, even if it is too late for its probe.
  void ack_received(std::uint32_t sequence, directory::id from, base::time_point now) {
    for (auto& probe : probes_) {
      if (sequence == 0 || probe.sequence != sequence || probe.to != from) continue;
      slowest_[0].add(now - probe.sent);
      probe = {};
    }
  }

  // If it still answers, it has hung, which says nothing about the network.
  void member_died(directory::id member) {
    for (auto& probe : probes_)
      if (probe.to == member) probe = {};
  }

  // The latest probe has ended, and its target lives. Without a direct answer, a packet was lost.
  void probe_succeeded() { losses_ = (losses_ << 1U) | (probes_[0].sequence != 0 ? 1U : 0U); }

  // The very slowest answer does not count: one late answer comes from a node that was paused, not from a slow network.
  base::duration slow_round_trip() const {
    auto both = slowest_[0];
    both.add(slowest_[1].first);
    both.add(slowest_[1].second);
    return both.second;
  }
  bool is_lossy() const { return std::popcount(losses_) >= lossy_from; }

private:
  static constexpr auto window = std::chrono::seconds(30);
  static constexpr int lossy_from = 4; // Of the last 32 probes. A loss of 1 % hardly ever reaches it.

  struct open_probe {
    std::uint32_t sequence = 0;
    directory::id to = directory::none;
    base::time_point sent{};
  };

  struct two_slowest {
    base::duration first{};
    base::duration second{};
    void add(base::duration time) {
      second = std::max(second, std::min(first, time));
      first = std::max(first, time);
    }
  };

  std::array<open_probe, 2> probes_{};   // The latest first.
  std::array<two_slowest, 2> slowest_{}; // Of this window, and of the one before.
  base::time_point window_ends_{};
  std::uint32_t losses_ = 0; // One bit for each probe.
};

} // namespace remora::swim
