// Leadership by a Lease, in Kubernetes or in PostgreSQL. Its holder is the only voter of its own term, so heartbeats, named
// elections and tokens work as they do with voters.
//
// Replacing a lost holder takes longer than a session lasts. So in a cluster with shards, a node that has no leader renews its
// session by reading the Lease. test/model/reading.pml checks the rules:
//
//  - Before the holder ends a silent session, it lists it in the Lease, and waits one name_lease from the confirmation.
//  - A read renews for one name_lease from when it was sent, if the Lease has the session's term and does not list it.
//  - A session that has lapsed stays so. The next holder waits one name_lease, as in every release.
#include "raft/machine.hpp"

#include <algorithm>

namespace remora::raft {

namespace {

constexpr int failing_tenure_growth = 4;
constexpr int failing_tenure_max = 64;
constexpr int reads_in_a_lease = 5;

} // namespace

// FNV-1a, because all nodes of all releases must compute the same number.
std::uint64_t core::machine::lease_cluster() const {
  std::uint64_t hash = 0xcbf29ce484222325U;
  for (char const c :
       options_.postgres_lease.empty() ? options_.kubernetes_lease : "postgres:" + options_.postgres_lease)
    hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3U;
  return hash | 1U;
}

void core::machine::start_lease() {
  lease_.reset();
  if (has_disk_ && has_lease(options_))
    lease_.emplace(lease_identity(self_.node, d_.instance), options_.kubernetes_lease_duration,
                   words_of(options_));
}

void core::machine::on(lease_answer const& e) {
  if (!started_ || !lease_) return;
  auto const sent_at = lease_->sent_at(e.id);
  bool const is_written = lease_->is_writing();
  lease_->answered(e, now_);
  if (sent_at && e.outcome == lease_outcome::found) learn_from_lease(e.record, *sent_at, is_written);
  auto const t = lease_->term();
  if (t <= d_.term || t > limits_.term_max) return;
  // The terms of a Lease have gaps. The predecessor's list of held names counts if no node has led in between.
  if (left_ && left_->term == d_.term && left_->term == lease_->replaced_term()) left_->term = t - 1;
  see_term(t);
  d_.voted_for = self_.node;
  d_.config = {lease_cluster(), t, 1, {{self_.node, d_.instance}}};
  role_ = role::candidate;
  campaign_ = campaigning{false, t, 0};
  set_election(now_ + random_timeout());
  post(self_.node, wire::vote{false, t, t, true, d_.instance});
}

void core::machine::learn_from_lease(lease_record const& r, base::time_point sent_at, bool is_written) {
  if (r.has_horizon) raise_horizon(extended_lease);
  // All nodes count with the default, whatever a later change of their settings says.
  auto const lease = options{}.name_lease;
  if (r.silent_sessions) name_lease_heard_ = std::max(name_lease_heard_, lease);
  if (may_renew_by_reading(r)) client_.prolong(sent_at + surely(lease));
  // A read may be older than a write that has timed out, so only the answer to a write confirms.
  if (leads() && is_written && r.silent_sessions) desk_.revoked(*r.silent_sessions, lease, now_);
}

bool core::machine::may_renew_by_reading(lease_record const& r) const {
  return leader_.node.empty() && !r.holder.empty() && r.silent_sessions &&
         client_.has_session_besides(r.term, *r.silent_sessions);
}

// A pod that is not connected can try a singleton only if it gets the Lease. There may be no such pod, or it may fail too, so
// nothing that runs is given up for this, and each further attempt comes later.
void core::machine::on(singleton_fails const&) {
  if (!started_ || !lease_ || !sure() || !best_successor().empty()) return;
  if (now_ < led_since_ + failing_tenure_ * options_.kubernetes_lease_duration) return;
  if (auto const held = desk_.held(now_); !held || !held->empty()) return;
  failing_tenure_ = std::min(failing_tenure_ * failing_tenure_growth, failing_tenure_max);
  give_way({});
}

void core::machine::follow_lease() {
  if (!lease_ || !clock_offset_) return;
  bool const wants = options_.priority > 0 && !options_.observer && !options_.leaving;
  if (leads() && (lease_->term() != d_.term || now_ >= lease_->until())) {
    stop_leading();
    lose_leader();
  }
  if (leads() && !wants) step_down();
  if (lease_->term() != 0 && !leads() && !campaign_) lease_->release(now_);
  if (leads() && wants_extension()) desk_.require_revocation();
  // The stored term may be from a backup, so the clock counts too.
  lease_client::intent wanted{wants, std::max(d_.term + 1, clock_term()), desk_.silent_sessions(now_),
                              has_horizon()};
  if (auto const& last = lease_->seen(); last && client_.holds() && may_renew_by_reading(*last))
    wanted.reads_every = options{}.name_lease / reads_in_a_lease;
  if (auto request = lease_->next(wanted, now_)) out_->emplace_back(std::move(*request));
}

} // namespace remora::raft
