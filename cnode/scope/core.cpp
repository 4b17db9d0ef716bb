// The core's events and deadlines, and what can be read.
#include "scope/core.hpp"

#include "base/check.hpp"
#include "etf/normal.hpp"
#include "scope/peer.hpp"

#include <algorithm>

namespace remora::scope {

namespace {

// Incarnations are told apart, not ordered. 0 is nobody's, and 59 bits are a small integer in every VM.
std::uint64_t draw_incarnation(base::random& random) { return (random.next() >> 5U) | 1U; }

} // namespace

core::core(identity self, scope::options o, std::uint64_t seed, scope::limits limits)
    : self_(std::move(self)), options_(o), limits_(limits), random_(seed), write_(self_.scope),
      log_(write_, limits_, draw_incarnation(random_)), restored_(!self_.restoring),
      last_session_(static_cast<std::uint32_t>(random_.next())) {}
core::~core() = default;

void core::handle(event const& e, base::time_point now, effects& out) {
  now_ = now;
  if (!began_) began_ = now;
  out_ = &out;
  std::visit([this](auto const& one) { on(one); }, e);
  do {
    judge();
    settle();
  } while (!touched_.empty()); // what was just confirmed may be another's, too
  out_ = nullptr;
}

std::optional<base::time_point> core::next_deadline() const {
  std::optional<base::time_point> when = check_at_;
  auto const at = [&](std::optional<base::time_point> t) { when = base::earliest(when, t); };
  at(flush_due());
  if (!claims_.empty()) at(claims_due());
  if (own_sweep_ || restamp_from_) at(now_);
  at(vm_back_by_);
  each_peer([&](peer const& p) {
    at(p.until);
    at(p.ask_vm_at);
    at(p.ack_at);
    at(p.retry_at);
    at(owners_due(p));
    if (p.sweep) at(now_);
  });
  return when;
}

void core::on(tick const& /*e*/) {
  if (auto const due = flush_due(); due && now_ >= *due) flush();
  if (!claims_.empty() && now_ >= claims_due()) pass_over();
  if (vm_back_by_ && now_ >= *vm_back_by_) vm_is_late();
  if (own_sweep_) sweep_own();
  if (restamp_from_) restamp();
  each_peer([&](peer& p) {
    check_grace(p);
    if (p.ask_vm_at && now_ >= *p.ask_vm_at) ask_vm_of(p);
    if (p.ack_at && now_ >= *p.ack_at) acknowledge(p, true);
    if (p.retry_at && now_ >= *p.retry_at) retry(p);
    if (auto const due = owners_due(p); due && now_ >= *due) ask(p);
    if (p.sweep) sweep(p);
    forget_if_empty(p);
  });
  if (check_at_ && now_ >= *check_at_) compare_at_rest();
}

// ---- companions come and go

void core::on(scope::peer_up const& e) {
  auto* p = find_peer(e.node);
  if (p == nullptr) {
    auto free = std::find(peers_.begin(), peers_.end(), nullptr);
    if (free == peers_.end()) {
      if (peers_.size() >= limits_.peers_max)
        return emit(refused{e.node, "peers_max companions take part already"});
      free = peers_.emplace(peers_.end());
    }
    *free = std::make_unique<peer>();
    p = free->get();
    p->id = static_cast<owner_id>(free - peers_.begin() + 1);
    p->node = e.node;
    ids_.emplace(e.node, p->id);
  }
  p->state = peer::link::asked;
  p->met = now_;
  p->passed_over = false;
  cancel_grace(*p);
  each_peer([&](peer& other) { std::erase(other.unmet_owners, e.node); });
  ask(*p);
  if (!check_at_) check_at_ = now_ + options_.check_interval;
}

// Its entries stay for a while: mostly it is back soon, and nothing has happened.
void core::on(peer_down const& e) {
  auto* const p = find_peer(e.node);
  if (p == nullptr || !p->connected()) return;
  p->state = peer::link::gone;
  stop_following(*p);
  p->early.reset();
  p->wants.reset();
  keep_for_grace(*p); // how far its log is here is worth as much
}

// A connection that has stalled looks like one without news. Only a new answer shows that the log is here up to now.
void core::on(recheck const& /*e*/) {
  each_peer([&](peer& p) {
    if (follows(p.node)) ask(p);
  });
}

void core::on(peer_absent const& e) {
  if (auto* const p = find_peer(e.node); p != nullptr && p->state == peer::link::asked) not_there_yet(*p);
}

void core::on(received const& e) {
  auto* const p = find_peer(e.speaker);
  if (p == nullptr || !p->connected() || p->state == peer::link::refused) return;
  auto const whole = e.message->tuple<3>();
  auto const said = whole ? read((*whole)[2]) : std::nullopt;
  if (!said) return refuse(*p, "a message that is none");
  std::visit([&](auto const& m) { on(*p, m); }, *said);
}

void core::on(stop const& e) {
  for (auto const& c : claims_)
    if (c.at != nowhere) give_up(c.at, outcome::withdrawn, {});
  if (e.vm_stays && (own_.count > 0 || !restored_)) return;
  each_peer([&](peer const& p) {
    if (p.takes_part()) emit(send{p.node, write_(bye{})});
  });
}

core::peer* core::find_peer(etf::atom const& node) const {
  auto const found = ids_.find(node);
  return found != ids_.end() ? peers_[found->second - 1U].get() : nullptr;
}

void core::forget_if_empty(peer& p) {
  if (p.connected() || p.until || p.entries.count > 0 || p.sweep) return;
  auto const id = p.id;
  ids_.erase(p.node);
  peers_[id - 1U].reset();
}

// ---- reading

// Keys are in normal form (etf/normal), and who asks may spell them otherwise.
std::optional<core::found> core::find(etf::view name) const {
  if (!etf::is_normal(name)) return find(etf::normalised(name));
  auto const at = holder(table_.first(kind::name, name, table::hash_of(name)));
  return at != nowhere ? std::optional(found_at(at)) : std::nullopt;
}

void core::each_member(etf::view group, std::function<void(found const&)> const& told) const {
  if (!etf::is_normal(group)) return each_member(etf::normalised(group), told);
  for (auto at = table_.first(kind::member, group, table::hash_of(group)); at != nowhere;
       at = table_[at].next)
    told(found_at(at));
}

void core::each(std::function<void(found const&)> const& told) const { each_from(0, table_.end(), told); }

std::optional<std::uint64_t> core::each_from(std::uint64_t from, std::size_t most,
                                             std::function<void(found const&)> const& told) const {
  auto at = static_cast<place>(std::min<std::uint64_t>(from, table_.end()));
  auto const stop = static_cast<place>(at + std::min<std::uint64_t>(most, table_.end() - at));
  for (; at < stop; ++at) {
    auto const& e = table_[at];
    if (!e.used() || e.claimed) continue;
    if (!e.is_member && holder(table_.first(kind::name, e.key(), e.hash)) != at) continue;
    told(found_at(at));
  }
  return stop < table_.end() ? std::optional<std::uint64_t>(stop) : std::nullopt;
}

core::found core::found_at(place at) const {
  auto const& e = table_[at];
  return {.kind = e.kind(),
          .key = e.key(),
          .who = pid_of(e),
          .metadata = e.metadata(),
          .stamp = e.stamp,
          .reachable = e.owner == own || !peers_[e.owner - 1U]->marked};
}

scope::figures core::figures() const {
  auto out = figures_;
  out.entries = table_.size();
  out.own = own_.count;
  out.claims = claims_.size();
  each_peer([&](peer const& p) { out.followers += p.state == peer::link::follows ? 1U : 0U; });
  return out;
}

core::progress core::log_here() const {
  return {.incarnation = log_.incarnation(),
          .seq = log_.seq(),
          .settled = log_.settled(),
          .sum = own_.sums.all()};
}

std::optional<core::progress> core::follows(etf::atom const& node) const {
  auto const* const p = find_peer(node);
  if (p == nullptr || !p->caught_up() || p->fetching || p->sweep) return std::nullopt;
  return progress{
      .incarnation = p->incarnation, .seq = p->seq, .settled = p->settled, .sum = p->entries.sums.all()};
}

std::vector<etf::atom> core::synced() const {
  std::vector<etf::atom> out{self_.node};
  each_peer([&](peer const& p) {
    if (!follows(p.node)) return;
    out.push_back(p.node);
    if (!p.vm.empty()) out.push_back(p.vm);
  });
  return out;
}

bool core::is_whole() const {
  return std::ranges::all_of(peers_, [this](auto const& p) {
    bool const has_no_log = !p || p->state == peer::link::gone || p->state == peer::link::absent;
    return has_no_log || (follows(p->node) && p->unmet_owners.empty());
  });
}

std::vector<etf::atom> core::vms_with_entries() const {
  std::vector<etf::atom> out;
  each_peer([&](peer const& p) {
    if (p.connected() && p.entries.count > 0 && !p.vm.empty()) out.push_back(p.vm);
  });
  return out;
}

std::vector<etf::atom> core::out_of_sync(base::time_point asked_before) const {
  std::vector<etf::atom> out;
  each_peer([&](peer const& p) {
    bool const is_behind = p.takes_part() && (!p.caught_up() || p.fetching) && p.asked_at < asked_before;
    if (p.state == peer::link::refused || (is_behind && !dead_vms_.contains(p.vm))) out.push_back(p.node);
  });
  return out;
}

} // namespace remora::scope
