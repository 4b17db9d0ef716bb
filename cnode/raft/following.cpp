// The leader as it is heard: heartbeats, names that it gives, and its word to take over (thesis, 3.10).
#include "raft/machine.hpp"

#include <algorithm>

namespace remora::raft {

void core::machine::on_message(std::string const& from, wire::heartbeat const& m) {
  if (!configured_here()) {
    if (m.full && !adopt(*m.full) && !may_adopt_cluster(*m.full)) is_foreign(from);
    return; // it answers when it has that on disk
  }
  if (m.full) adopt(*m.full);
  if (m.term < d_.term && is_bound())
    return post(from, wire::heartbeat_reply{d_.term, 0, s_.instance, wire::stamp_of(s_.config)});
  if (m.term < leader_.term) return; // of an earlier leader
  bool const another = leader_.term == m.term && !leader_.node.empty() && leader_.node != from;
  if (another || (leads() && m.term == d_.term)) { // there is one for each term: that is none of ours
    ++malformed_;
    return;
  }
  if (leader_.term == m.term && m.round < leader_.round) return; // late
  if (m.term > d_.term) see_term(m.term);
  if (campaign_) follow();
  led_by_now({from, m.term, m.token, m.round, now_});
  suspects_ = false;
  hints_ = 0;
  set_election(now_ + random_timeout());
  name_lease_heard_ = std::max(name_lease_heard_, m.name_lease);
  std::vector<news> told;
  client_.confirmed(m.term, m.confirmed, m.session_over, m.name_lease, now_, told);
  say_all(std::move(told));
  acknowledge();
}

// Also when its configuration is on disk: it may be a voter only since then, and has promised nothing for this round yet.
void core::machine::acknowledge() {
  if (leads() || leader_.node.empty() || suspects_) return;
  wire::heartbeat_reply r;
  r.term = leader_.term;
  r.round = leader_.round;
  r.instance = has_disk_ ? s_.instance : 0;
  r.config = wire::stamp_of(s_.config);
  r.priority = votes_at_all() ? options_.priority : 0;
  if (is_bound()) {
    r.promise = std::min(lease(), s_.promise);
    promise(leader_.heard + r.promise);
  }
  r.renewal = client_.renew(now_);
  r.table = table_term_ == leader_.term ? table_ : 0;
  post(leader_.node, r);
}

void core::machine::led_by_now(known_leader l) {
  bool const fresh = leader_.node != l.node || leader_.term != l.term;
  if (leader_.term != l.term) client_.led(l.term);
  leader_ = std::move(l);
  if (!fresh) return;
  if (table_term_ != leader_.term) {
    table_term_ = leader_.term;
    table_ = 0;
  }
  say(leader_elected{leader_.node, leader_.term, leader_.token});
  if (auto left = std::exchange(left_behind_, std::nullopt); left && left->term + 1 == leader_.term)
    post(leader_.node, std::move(*left));
  forward_all();
}

// To the present leader: no vote for others until then.
void core::machine::promise(base::time_point until) {
  promised_ = leader_;
  promised_until_ = std::max(promised_until_, until);
}

// The leader gives its lease up. A node that takes the name of a leader that hangs can say so, too, over a connection
// of its own: what was promised before that is kept.
void core::machine::release_promise() { promised_until_ = std::max(now_, kept_until_); }

void core::machine::lose_leader() {
  suspects_ = false;
  if (leader_.node.empty()) return;
  leader_.node.clear();
  leaderless_since_ = now_;
  say(leader_lost{leader_.term});
}

// "The prior leader sends a TimeoutNow request to the target server. This request has the same effect as the
// target server's election timer firing: the target server starts a new election" (3.10), without pre-vote.
void core::machine::on_message(std::string const& from, wire::timeout_now const& m) {
  if (lease_) return lease_->poll_soon(now_);
  bool const own_leader = promised_.node == from && promised_.term == m.term;
  if (leads() || !own_leader || m.term != d_.term || !may_stand()) return;
  release_promise();
  if (now_ < promised_until_) return;
  start_vote(m.term);
  if (passed_on_in_ == m.term) took_over_in_ = d_.term;
}

void core::machine::on_message(std::string const& from, wire::names_held const& m) {
  if (leads() && !lease_ && has_horizon() && m.term + 1 == d_.term) return learn_left(m);
  auto const& sender = lease_ ? leader_ : promised_;
  if (leads() || sender.node != from || sender.term != m.term || m.term != d_.term) return;
  left_ = m;
}

// ---- named elections

void core::machine::send_claims() {
  if (leader_.node.empty() || client_.idle()) return;
  auto const c = client_.next_batch(now_, 2 * options_.heartbeat);
  if (c && c->term == leader_.term) post(leader_.node, *c);
}

void core::machine::on_message(std::string const& from, wire::claims_reply const& m) {
  if (from != leader_.node) return;
  std::vector<news> told;
  client_.answered(m, now_, told);
  say_all(std::move(told));
  send_claims();
}

void core::machine::on_message(std::string const& from, wire::grants const& m) {
  if (from != leader_.node) return;
  std::vector<news> told;
  client_.granted(m, now_, told);
  say_all(std::move(told));
  send_claims();
}

void core::machine::on_message(std::string const& from, wire::table const& m) {
  if (from != leader_.node || m.term != leader_.term || m.from > table_ || m.to < table_) return;
  if (m.from == 0) // all of it: what it does not say is over when it is complete
    for (auto& [name, r] : rows_) r.term = 0;
  has_unconfirmed_rows_ = has_unconfirmed_rows_ || m.from == 0;
  for (auto const& e : m.all) {
    auto const at = rows_.find(e.name);
    if (e.node.empty()) {
      if (at == rows_.end()) continue;
      rows_.erase(at);
      say(name_led{e.name, {}, 0});
      continue;
    }
    // Those that are over, and those of now.
    if (at == rows_.end() && rows_.size() >= 2 * limits_.names_max) continue;
    auto& r = rows_[e.name];
    bool const fresh = r.node != e.node || r.token != e.token;
    r = {e.node, e.token, m.term};
    if (fresh) say(name_led{e.name, e.node, e.token});
  }
  bool const is_progress = std::exchange(table_, m.to) < m.to;
  if (m.complete && std::exchange(has_unconfirmed_rows_, false)) forget_rows(m.term);
  if (m.complete) return;
  // The next part of a large table need not wait for a heartbeat.
  if (is_progress && leads()) tell_table(self_.node, nullptr);
  if (is_progress && m.all.size() > many_rows) acknowledge();
}

// What an earlier leader had said, and this one does not say again, is over.
void core::machine::forget_rows(raft::term before) {
  for (auto at = rows_.begin(); at != rows_.end();) {
    if (at->second.term >= before) {
      ++at;
      continue;
    }
    say(name_led{at->first, {}, 0});
    at = rows_.erase(at);
  }
}

} // namespace remora::raft
