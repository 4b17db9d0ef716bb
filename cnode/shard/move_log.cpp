#include "shard/move_log.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::shard {

namespace {

constexpr auto moves_end_after = std::chrono::seconds(2);
constexpr auto moves_logged_within = std::chrono::seconds(15);

} // namespace

void move_log::observe(std::vector<route> const& routes, base::time_point now) {
  for (auto const& one : routes) {
    auto& last = last_vms_[one.shard];
    if (last == one.vm) continue;
    if (moves_.empty()) first_at_ = now;
    last_at_ = now;
    ++moves_[{std::exchange(last, one.vm), one.vm}];
  }
}

void move_log::flush_if_due(std::string const& kind, base::time_point now, effects& out) {
  if (auto const due = next_deadline(); !due || now < *due) return;
  for (auto const& [vms, count] : std::exchange(moves_, {})) {
    auto const& [from, to] = vms;
    auto const shards = fmt::format("{} {} of {}", count, count == 1 ? "shard" : "shards", kind);
    out.emplace_back(notice{kind, from.empty() ? fmt::format("{} has {}", to, shards)
                                               : fmt::format("{} moved from {} to {}", shards, from, to)});
  }
}

std::optional<base::time_point> move_log::next_deadline() const {
  if (moves_.empty()) return std::nullopt;
  return std::min(last_at_ + moves_end_after, first_at_ + moves_logged_within);
}

} // namespace remora::shard
