// Our log, for those who follow it: each of them is a place in the ring of messages, and a window of what it has not
// acknowledged. Nobody has a queue.
#include "scope/core.hpp"

#include "scope/peer.hpp"

#include <algorithm>

namespace remora::scope {

namespace {
constexpr std::size_t many_operations = 16; // in one message
} // namespace

void core::on(peer& p, have const& m) {
  p.passed_over = false;
  // Its scope begins only now, on a connection that was there: what we had asked, or have, was another's.
  bool const is_new = p.state == peer::link::absent || (p.open && m.self != p.incarnation);
  if (p.state == peer::link::absent) {
    p.state = peer::link::asked;
    cancel_grace(p);
  }
  if (m.incarnation != log_.incarnation()) notice_release();
  name_owners(p);
  answer_have(p, m);
  if (is_new) ask(p);
}

// A companion that has just started or returned cannot know whom it has yet to meet. An owner that hangs may have entries too.
void core::name_owners(peer const& to) {
  std::vector<etf::atom> nodes;
  each_peer([&](peer const& p) {
    bool const may_have_entries = p.entries.count > 0 || !follows(p.node);
    if (p.id != to.id && p.state == peer::link::follows && may_have_entries) nodes.push_back(p.node);
  });
  if (!nodes.empty()) emit(send{to.node, write_.owners(nodes)});
}

// A follower that has dropped our names must not get them back with their old stamps.
void core::answer_have(peer& p, have const& m) {
  p.early.reset();
  if (!restored_ || (restamp_from_ && m.incarnation != log_.incarnation()))
    p.early = m;
  else
    begin_log(p, m);
}

void core::answer_early(peer& p) {
  if (auto const m = p.early) answer_have(p, *m);
}

// What it has is either in the ring, and the rest of that comes, or it compares buckets. Open claims that it has heard of are
// said again: an objection may have been lost with the connection.
void core::begin_log(peer& p, have const& m) {
  log_.settle(claims_.empty() ? log_.seq() : claims_.front().seq - 1);
  log_.close();
  auto const from = m.incarnation == log_.incarnation() ? log_.behind(m.seq) : std::nullopt;
  etf::builder claims;
  std::size_t count = 0;
  for (auto const& c : claims_) {
    if (c.at == nowhere || (from && c.seq > m.seq)) continue;
    auto const& e = table_[c.at];
    claims.tuple(2).unsigned_integer(c.seq);
    write_put(claims, operation::what::claim, e.key(), pid_of(e), e.metadata(), e.stamp);
    ++count;
  }
  log_begins begin{.session = m.session,
                   .incarnation = log_.incarnation(),
                   .seq = log_.seq(),
                   .settled = log_.settled(),
                   .vm = self_.vm.text(),
                   .claims = {},
                   .sums = {}};
  if (!from) {
    begin.sums = own_.sums;
    ++figures_.compared;
  }
  emit(send{p.node, write_.log(begin, count, claims.bytes())});
  p.state = peer::link::follows;
  p.next = p.heard = from.value_or(log_.end());
  p.sent = from ? m.seq : log_.seq();
  p.judged = 0;
  p.session_there = m.session;
  p.wants.reset();
  pump(p);
}

// An operation goes at once, unless there are many: then they are gathered. That claims are confirmed only lets readers
// see them, and goes with the next operation or a little later.
std::optional<base::time_point> core::flush_due() const {
  bool const has_operations = log_.operations_open() > 0 || pumped_ != log_.end();
  if (!has_operations && !log_.is_open()) return std::nullopt;
  return has_operations && !busy_ ? flushed_ : flushed_ + options_.gather;
}

void core::flush() {
  busy_ = log_.operations_open() >= many_operations || log_.end() > pumped_ + 1;
  flushed_ = now_;
  log_.close();
  pumped_ = log_.end();
  each_peer([&](peer& p) { pump(p); });
}

// Who has fallen out of the ring begins anew once it has read what is under way, so that nothing gathers for who hangs.
void core::pump(peer& p) {
  if (p.state != peer::link::follows) return;
  if (p.next < log_.begin()) {
    if (p.heard == p.next) begin_log(p, {.session = p.session_there});
    return;
  }
  for (; p.next < log_.end() && p.next - p.heard < limits_.unheard_max; ++p.next) {
    auto const& f = log_.at(p.next);
    p.sent = f.last;
    emit(send{p.node, f.message});
  }
  if (p.next == log_.end() && !log_.is_open())
    if (auto const m = std::exchange(p.wants, std::nullopt)) send_part(p, *m);
}

void core::on(peer& p, ack const& m) {
  if (p.state != peer::link::follows || m.incarnation != log_.incarnation()) return;
  // One that reads, and judges nothing as long as its own VM has not told it all, is not waited for again and again.
  if (m.judged > p.judged || m.judged == m.seq) p.passed_over = false;
  p.judged = std::max(p.judged, m.judged);
  if (m.seq >= p.sent)
    p.heard = p.next;
  else if (auto const from = log_.behind(m.seq))
    p.heard = std::max(p.heard, std::min(*from, p.next));
  pump(p);
}

// An objection. Of a third one's name we know better, if we hear that one ourselves: it would object itself.
void core::on(peer& p, held const& m) {
  if (m.incarnation != log_.incarnation() || is_released(m.holder.node)) return;
  auto const* const c = claim_of(m.stamp);
  if (c == nullptr || m.owner == self_.node.text()) return;
  if (m.owner != p.node.text()) {
    auto const* const q = find_peer(etf::atom::recent(m.owner));
    if (q != nullptr && q->state == peer::link::follows) return;
  }
  give_up(c->at, outcome::taken, m.holder);
}

void core::on(peer& p, want const& m) {
  if (p.state != peer::link::follows || m.incarnation != log_.incarnation()) return;
  p.wants = m;
  if (log_.is_open()) flush(); // a part is as new as the operations before it
  pump(p);
}

void core::send_part(peer& p, want const& m) {
  etf::builder items;
  std::size_t count = 0;
  std::size_t seen = 0;
  auto at = std::min<place>(m.from, table_.end());
  for (; at < table_.end() && seen < limits_.part_places_max && items.size() < limits_.part_bytes_full;
       ++at, ++seen) {
    auto const& e = table_[at];
    if (!e.used() || e.owner != own || !m.buckets.has(e.bucket)) continue;
    auto const does = e.is_member ? operation::what::member
                      : e.claimed ? operation::what::claim
                                  : operation::what::name;
    write_put(items, does, e.key(), pid_of(e), e.metadata(), e.stamp);
    ++count;
  }
  auto const next = at < table_.end() ? std::optional(at) : std::nullopt;
  emit(send{p.node, write_.part({.incarnation = log_.incarnation(), .id = m.id, .next = next, .entries = {}},
                                count, items.bytes())});
}

// Who has all of an idle log is told its sum.
void core::compare_at_rest() {
  check_at_.reset();
  bool any = false;
  bool const rests = !log_.is_open() && claims_.empty() && !own_sweep_ && pumped_ == log_.end();
  each_peer([&](peer const& p) {
    any = any || p.connected();
    if (!rests || p.state != peer::link::follows || p.heard != log_.end()) return;
    emit(send{p.node,
              write_(check{.incarnation = log_.incarnation(), .seq = log_.seq(), .sum = own_.sums.all()})});
  });
  if (any) check_at_ = now_ + options_.check_interval;
}

} // namespace remora::scope
