#include "shard/fitness.hpp"

#include <algorithm>
#include <utility>

namespace remora::shard {

namespace {

constexpr std::size_t failed_keys_min = 3;
// A few bad keys can share a host by chance, so it takes so many failed keys here and starts elsewhere together.
constexpr std::size_t evidence_min = 12;
// By then the other hosts have reported a failure that they share, or a recovery has reached this one too.
constexpr auto news_time = census_delay + std::chrono::seconds(1);
constexpr auto streak_ends_after = std::chrono::seconds(60);
constexpr base::duration rest_min = std::chrono::seconds(20);
constexpr base::duration rest_max = std::chrono::minutes(5);
constexpr auto quiet_time = std::chrono::seconds(15); // A poll may hang for 10 s before it fails.
constexpr auto trial_time = std::chrono::seconds(45); // A start may hang for 30 s before it fails.

} // namespace

void fitness::record(starts_reported const& e, base::time_point now) {
  bool const has_started = std::exchange(starts_, e.starts) < e.starts;
  if (is_resting()) {
    // A durable kind polls its store even without shards, so a trial would only fail more calls.
    if (!has_started && !e.failed_keys.empty()) state_ends_ = std::max(state_ends_, now + quiet_time);
    return;
  }
  if (has_started) {
    streak_.reset();
    state_ = state::fit;
    rest_ = {};
  } else if (!e.failed_keys.empty()) {
    if (!streak_) streak_ = streak{now};
    streak_->last = now;
    if (streak_->keys.size() < evidence_min) streak_->keys.insert(e.failed_keys.begin(), e.failed_keys.end());
  }
}

void fitness::judge(table::other_hosts const& others, std::uint64_t own_entities, base::time_point now) {
  if (is_resting() && (now >= state_ends_ || others.count == 0)) {
    state_ = state::on_trial;
    state_ends_ = now + trial_time;
  }
  if (state_ == state::on_trial && now >= state_ends_) state_ = state::fit;
  if (streak_ && now >= streak_->last + streak_ends_after) streak_.reset();
  if (!streak_ || now < streak_->began + news_time) return;
  auto& failures = *streak_;
  if (!failures.others_before) failures.others_before = others.starts;
  if (!is_outdone(failures, others, own_entities)) return failures.outdone_at.reset();
  if (!failures.outdone_at) failures.outdone_at = now;
  if (failures.last < *failures.outdone_at + news_time) return;
  rest_ = std::clamp(2 * rest_, rest_min, rest_max);
  state_ = state::resting;
  state_ends_ = now + rest_;
  streak_.reset();
}

// A host that runs nothing loses nothing by a move, so it is enough that entities run elsewhere.
bool fitness::is_outdone(streak const& failures, table::other_hosts const& others,
                         std::uint64_t own_entities) {
  if (failures.keys.size() < failed_keys_min || others.working == 0) return false;
  auto const starts = others.starts - std::min(others.starts, failures.others_before.value_or(0));
  return (own_entities == 0 && others.working_entities > 0) ||
         (starts > 0 && failures.keys.size() + starts >= evidence_min);
}

std::optional<base::time_point> fitness::next_deadline() const {
  auto const ends = state_ == state::fit ? std::nullopt : std::optional(state_ends_);
  return streak_ ? base::earliest(ends, streak_->last + streak_ends_after) : ends;
}

} // namespace remora::shard
