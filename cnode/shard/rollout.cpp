#include "shard/rollout.hpp"

#include <algorithm>
#include <utility>

namespace remora::shard {

namespace {

constexpr auto changes_are_related_within = std::chrono::minutes(2);
// A deploy that makes no progress for so long may be a canary, or no deploy at all.
constexpr base::duration step_time = std::chrono::seconds(30);

// A host that is lost leaves the table together with its shards.
bool is_draining(table const& rows, std::string const& node) {
  return std::ranges::count(rows.status().hosts, node, &host_status::node) > 0;
}

} // namespace

bool rollout::observe(table const& rows, std::string const& own_node, bool leads, base::time_point now) {
  bool const was_placed = std::exchange(was_placed_, rows.has_had_owners());
  auto const before = std::exchange(hosts_, rows.host_tokens());
  if (before == hosts_) return false;
  if (now > std::exchange(changed_at_, now) + changes_are_related_within) {
    first_joined_ = 0;
    surplus_ = 0;
  }
  // A node that has just started cannot know whether it is an addition or a replacement.
  for (auto const& [node, token] : hosts_)
    if (was_placed && node != own_node && !before.contains(node)) joined(node, token, now);
  for (auto const& [node, token] : before)
    if (!hosts_.contains(node)) departed(node, token, leads && is_draining(rows, node), now);
  auto const is_new = [&](auto const& host) { return host.second >= progress_.first_new_token; };
  if (current(now) && std::ranges::all_of(hosts_, is_new)) {
    progress_ = {};
    surplus_ = 0;
  }
  return true;
}

// A host that returns was only restarted.
void rollout::joined(std::string const& node, std::uint64_t token, base::time_point now) {
  if (node == last_departed_) progress_ = {};
  ++surplus_;
  first_joined_ = first_joined_ == 0 ? token : std::min(first_joined_, token);
  if (current(now))
    progress_.ends = std::max(progress_.ends, std::min(now, departed_at_ + step_time) + step_time);
}

// The departure of a new host is a rollback, or shows that this is no deploy.
void rollout::departed(std::string const& node, std::uint64_t token, bool may_begin, base::time_point now) {
  auto first_new = may_begin && surplus_ > 0 ? first_joined_ : 0;
  if (current(now)) first_new = progress_.first_new_token;
  progress_ = token < first_new ? progress{first_new, now + step_time} : progress{};
  surplus_ = std::min(surplus_ - 1, 0);
  first_joined_ = 0;
  last_departed_ = node;
  departed_at_ = now;
}

void rollout::adopt(std::uint64_t first_new_token, base::duration left, base::time_point now) {
  progress_ = {first_new_token, now + std::min(left, step_time)};
}

std::optional<rollout::progress> rollout::current(base::time_point now) const {
  return now < progress_.ends ? std::optional(progress_) : std::nullopt;
}

} // namespace remora::shard
