// In a cluster with shards, a node that has lost its leader tries to get one back before its session ends.
//
// When one link breaks, OTP's `global` closes the good connections of both ends too. Discovery and `global` can take longer
// than a lease to restore them, so the node dials the voters itself. An end of the broken link may win an election meanwhile.
// The other end then reports through the remaining voters, and the leader hands over to one of them.
//
// No lease depends on any of this. A wrong report costs an ordinary handover.
#include "raft/machine.hpp"

#include <algorithm>

namespace remora::raft {

namespace {

constexpr base::duration seek_period = std::chrono::milliseconds(200);
constexpr base::duration stranded_report_life = 3 * seek_period;

} // namespace

// ---- The node without a leader

bool core::machine::seeks_leader() const {
  return !leads() && !peers_.contains(leader_.node) && now_ < leader_.heard + name_lease() && has_shards();
}

void core::machine::seek_leader() {
  if (now_ < seek_at_ || !seeks_leader()) return;
  seek_at_ = now_ + seek_period;
  for (auto const& v : s_.config.voters) {
    if (v.node == self_.node) continue;
    if (!peers_.contains(v.node))
      dial(v.node);
    else if (!lease_)
      post_now(v.node, wire::stranded{self_.node});
  }
}

void core::machine::dial(std::string const& node) {
  if (dials_.contains(node)) return;
  auto const id = dials_[node] = roll_.next_id();
  out_->emplace_back(inquiry{.id = id, .node = node, .about = inquiry::topic::connection});
}

// ---- The voters and the leader

void core::machine::on_message(std::string const& from, wire::stranded const& m) {
  if (m.node == from) return pass_on(m);
  auto const reporter = followers_.find(from);
  if (reporter == followers_.end()) return;
  auto& r = reporter->second.stranded;
  if (now_ > r.last + stranded_report_life) r = {.node = m.node, .first = now_};
  if (r.node == m.node) r.last = now_;
  if (!may_hand_over_for_link() || !lacks_only_the_leader(m.node)) return;
  auto const next = best_successor();
  if (!next.empty() && peers_.at(next).priority >= options_.priority) step_down();
}

void core::machine::pass_on(wire::stranded const& m) {
  if (leads() || leader_.node.empty()) return;
  passed_on_in_ = leader_.term;
  post_now(leader_.node, m);
}

// If no voter reaches all nodes, the leadership would go round for ever, and each new leader delays the failover of shards. So
// a leader that took over for a stranded node stays until any node that it strands itself has given up.
bool core::machine::may_hand_over_for_link() const {
  return sure() && !change_ && (took_over_in_ != d_.term || now_ >= led_since_ + 2 * name_lease());
}

// A node that more voters cannot reach is the faulty one, and its shards are better off elsewhere. The reports must last,
// because links return one by one after a cut.
bool core::machine::lacks_only_the_leader(std::string const& node) const {
  if (auto const p = peers_.find(node); p != peers_.end() && answers(node, p->second.instance)) return false;
  return std::ranges::all_of(followers_, [&](auto const& one) {
    auto const& [name, f] = one;
    auto const& r = f.stranded;
    bool const lasts = r.last >= r.first + options_.timeout_max && now_ <= r.last + stranded_report_life;
    return !answers(name, f.instance) || (r.node == node && lasts);
  });
}

} // namespace remora::raft
