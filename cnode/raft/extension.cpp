// Extended leases. Restarting all entities costs more than waiting for a lost node, so while the cluster has shards, a session
// lasts `extended_lease` unless name_lease is set. A new leader must then wait that long too, and otherwise should not.
//
// Each node therefore keeps a *horizon*, the time until which extended leases may last. test/model/extension.pml checks the rules:
//
//  - The leader announces its horizon, and grants no lease beyond the one that a majority has confirmed.
//  - A vote carries the voter's horizon, and the winner waits for it.
//  - A voter confirms only once its disk says that it has a horizon.
//  - The voters change only if a majority of the next ones has confirmed the horizon.
//
// A Kubernetes Lease has no votes. There a lease ends before a successor can grant names, and a release is marked (leased.cpp).
#include "raft/machine.hpp"

#include <algorithm>

namespace remora::raft {

namespace {

// The horizon moves about once a second, before it would shorten a lease.
constexpr base::duration horizon_min = extended_lease + std::chrono::milliseconds(500);
constexpr base::duration horizon_max = horizon_min + std::chrono::seconds(1);

} // namespace

// ---- Every node

bool core::machine::has_shards() const {
  auto const first = rows_.lower_bound(std::string(shard_prefix));
  return first != rows_.end() && first->first.starts_with(shard_prefix);
}

base::duration core::machine::horizon_left() const { return std::max(horizon_ - now_, base::duration()); }

void core::machine::raise_horizon(base::duration left) {
  if (left > base::duration()) horizon_ = std::max(horizon_, now_ + at_least(std::min(left, horizon_max)));
  store_horizon();
}

// The state file has no field for a horizon, so it is stored as a long promise.
base::duration core::machine::promise_with_horizon() const { return lease() + at_least(horizon_max); }

void core::machine::store_horizon() {
  bool const is_outdated =
      has_horizon() ? d_.promise < promise_with_horizon() : d_.promise == promise_with_horizon();
  if (!has_disk_ || !is_outdated) return;
  d_.promise = has_horizon() ? promise_with_horizon() : lease();
  changed();
}

void core::machine::restore_horizon() {
  if (d_.promise != promise_with_horizon()) return;
  raise_horizon(horizon_max);
  vote_from_ = now_ + at_least(lease());
}

// A write in flight may be about to remove it.
bool core::machine::is_horizon_stored() const {
  auto const stored = writing_ ? std::min(s_.promise, writing_->state.promise) : s_.promise;
  return !has_disk_ || !has_horizon() || stored >= promise_with_horizon();
}

void core::machine::on_message(std::string const& from, wire::horizon const& m) {
  if (m.term < d_.term && is_bound()) return;
  raise_horizon(m.left);
  post_now(from, wire::horizon_reply{m.term, s_.instance, is_horizon_stored() ? m.mark : 0});
}

// ---- The leader

void core::machine::advance_horizon() {
  if (horizon_left() >= horizon_min || !(sure() || has_horizon()) || !wants_extension()) return;
  horizon_ = now_ + horizon_max;
  store_horizon();
}

void core::machine::announce_horizon(std::string const& node, peer const& p) {
  if (has_horizon() && p.horizon < horizon_)
    post(node, wire::horizon{d_.term, horizon_left(),
                             static_cast<std::uint64_t>(horizon_.time_since_epoch().count())});
}

void core::machine::on_message(std::string const& from, wire::horizon_reply const& m) {
  auto const p = peers_.find(from);
  if (!leads() || m.term != d_.term || p == peers_.end()) return;
  p->second.horizon_instance = m.instance;
  p->second.horizon =
      std::min(horizon_, base::time_point(base::duration(static_cast<base::duration::rep>(m.mark))));
}

base::time_point core::machine::horizon_known_to(voter const& v) const {
  if (v.node == self_.node) return is_horizon_stored() ? horizon_ : base::time_point();
  auto const p = peers_.find(v.node);
  return p != peers_.end() && v.instance != 0 && p->second.horizon_instance == v.instance
             ? p->second.horizon
             : base::time_point();
}

bool core::machine::is_horizon_known_to(configuration const& c) const {
  return !has_horizon() || is_quorum(c, [&](voter const& v) { return horizon_known_to(v) >= horizon_; });
}

base::duration core::machine::session_lease() const {
  if (!has_horizon() || !has_default_name_lease(options_)) return options_.name_lease;
  std::vector<base::time_point> known;
  known.reserve(s_.config.voters.size());
  for (auto const& v : s_.config.voters) known.push_back(horizon_known_to(v));
  auto until = of_majority(known, known.size()).value_or(now_);
  if (lease_) until = std::min(until, lease_->expires() + surely(options_.name_lease));
  return std::clamp(until - now_, options_.name_lease, extended_lease);
}

// An automatic cluster may be the successor of one whose companions have all crashed, and whose VMs still have their leases.
// That cluster had ended when nothing stood against a new one, and at least unopposed_min() before it was formed.
base::time_point core::machine::predecessor_ended() const {
  if (has_no_predecessor()) return base::time_point::min();
  base::time_point const ended = began_ - unopposed_min();
  return std::min(ended, unopposed_since_.value_or(ended));
}

base::time_point core::machine::first_shards_at() const {
  if (!is_automatic() || !has_default_name_lease(options_)) return {};
  return predecessor_ended() + at_least(shard_loan);
}

} // namespace remora::raft
