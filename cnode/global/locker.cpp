#include "global/locker.hpp"

#include "base/node_name.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace remora::global {

using etf::am;
using etf::make;
using etf::tup;

namespace {

constexpr std::uint64_t follow_up_ms = 20;
constexpr std::uint64_t hurried_ms = 100; // It is the wait of a node that knows no other.
constexpr auto flap_time = std::chrono::seconds(10);

// Known: plain names (protocol.md 7.6).
etf::term lock_set_message(state const& s, bool set, etf::term const* tag) {
  etf::builder b;
  b.tuple(tag != nullptr ? 5 : 4).atom("lock_set").pid(s.pid(role::locker)).boolean(set);
  b.list(s.nodes.known().size());
  for (auto const& [node, version] : s.nodes.known()) b.atom(node);
  b.nil();
  if (tag != nullptr) b.copy(**tag);
  return b.take();
}

} // namespace

locker::locker(state& s)
    : s_(s), calls_(s, role::locker), locking_(s, calls_, role::locker),
      recent_(flap_time, s.opts.limit.nodes_max) {}

void locker::add(candidate peer) {
  auto const node = peer.node;
  candidates_.insert_or_assign(node, std::move(peer));
  if (phase_ == phase::idle) set_timer(); // anew, as global.erl: its connections to others are as young
  // A VM that knows only its companion begins after 200 ms. This locker goes first, because it gives up on a hung member.
  if (s_.nodes.app() && !s_.nodes.knows_others()) return hurry(node);
  auto const is_its_companion = [&](auto const& member) { return s_.nodes.vm_of(member.first) == node; };
  if (std::ranges::none_of(s_.nodes.known(), is_its_companion)) return;
  // If that VM keeps returning, an early join would not last, and would only hold up the writers.
  recent_.lapse(s_.now());
  if (recent_.find(node) == nullptr) hurry(node);
  recent_.put(node, true, s_.now());
}

// What global.erl waits, and up to half of it less: two nodes that collided do not collide for ever.
void locker::set_timer() {
  deadline_.reset();
  bool const just_synced = std::exchange(just_synced_, false); // also if nobody waits: who comes later has to
  if (candidates_.empty()) return;
  auto const known = static_cast<std::int64_t>(s_.nodes.known().size());
  auto const most = just_synced ? 0 : known == 0 ? 200 : std::min<std::int64_t>(1000 + 100 * known, 3000);
  auto const half = static_cast<std::uint64_t>(most / 2);
  deadline_ = s_.now() + std::chrono::milliseconds(half + s_.random.below(half + 1));
}

// Partitions overlap in their companions, so a join can leave out the VM of one. That VM now knows other nodes, and its
// own locker would wait for over a second. The pause lets the two that have just joined go first.
void locker::members_added() {
  auto const is_without_its_vm = [&](auto const& member) {
    auto const vm = s_.nodes.vm_of(member.first);
    return vm && candidates_.contains(*vm) && !s_.nodes.is_known(*vm);
  };
  if (std::ranges::any_of(s_.nodes.known(), is_without_its_vm)) try_after(follow_up_ms);
}

void locker::hurry(etf::atom const& node) {
  if (candidates_.contains(node)) try_after(hurried_ms);
}

void locker::try_after(std::uint64_t least_ms) {
  if (phase_ != phase::idle) return;
  auto const pause = std::chrono::milliseconds(least_ms + s_.random.below(least_ms));
  deadline_ = base::earliest(deadline_, s_.now() + pause);
}

void locker::wake() {
  if (!deadline_ || *deadline_ > s_.now()) return;
  deadline_.reset();
  if (phase_ == phase::idle) {
    if (s_.locks().global() != nullptr || !choose()) set_timer();
    return;
  }
  if (phase_ == phase::wait_peer) return on_stalled(etf::atom(peer_.node));
  if (!locking_now()) return;
  std::string names;
  for (auto const& node : calls_.silent())
    names += fmt::format("{}{}", names.empty() ? "" : ", ", node.text());
  s_.log(notice::level::warning, fmt::format("global: {} did not answer the locker in time", names));
  locking_.give_up();
  if (phase_ != phase::first) locking_.release(id_, {boss_});
  if (phase_ == phase::third) {
    std::vector<etf::atom> second{s_.us};
    if (ours_) second.push_back(peer_.node);
    locking_.release(id_, second);
  }
  failed();
}

// One at random, of our own host first.
bool locker::choose() {
  std::erase_if(candidates_, [&](auto const& c) { return s_.nodes.is_known(c.first); });
  if (candidates_.empty()) return false;
  std::vector<candidate const*> near;
  std::vector<candidate const*> all;
  for (auto const& [node, c] : candidates_) {
    all.push_back(&c);
    if (base::host_of(node.text()) == base::host_of(s_.us.text())) near.push_back(&c);
  }
  auto const& from = near.empty() ? all : near;
  attempt(*from[s_.random.below(from.size())], true);
  return true;
}

void locker::attempt(candidate peer, bool ours) {
  peer_ = std::move(peer);
  ours_ = ours;
  cancelled_ = false;
  deadline_ = s_.now() + s_.opts.call_timeout;
  auto const& mine = s_.pid(role::locker);
  std::vector<etf::pid> both{mine, peer_.locker};
  std::sort(both.begin(), both.end());
  id_ = {make(am("global")), make(both)};
  boss_ = s_.boss();
  phase_ = phase::first;
  // Locking ourselves now could stop a node that has the boss already: only look.
  if (boss_ != s_.us && !s_.locks().free_for(*id_.resource, *id_.requester)) return failed();
  on_step(locking_.begin(id_, {boss_}));
}

void locker::on_step(locking::result r) {
  if (r == locking::result::waiting) return;
  std::vector<etf::atom> second;
  if (boss_ != s_.us) second.push_back(s_.us);
  if (ours_ && peer_.node != boss_) second.push_back(peer_.node);
  if (r == locking::result::refused) {
    if (phase_ == phase::third) locking_.release(id_, second);
    if (phase_ != phase::first) locking_.release(id_, {boss_});
    return failed();
  }
  if (phase_ == phase::first) {
    phase_ = phase::second;
    return on_step(locking_.begin(id_, second));
  }
  if (phase_ == phase::second) {
    phase_ = phase::third;
    third_.clear();
    for (auto const& [node, version] : s_.nodes.known())
      if (node != boss_) third_.push_back(node);
    return on_step(locking_.begin(id_, third_));
  }
  locked();
}

void locker::locked() {
  deadline_.reset();
  if (cancelled_) {
    free_all();
    return failed();
  }
  answer(peer_, true);
  if (!ours_) return enter_have_lock();
  phase_ = phase::wait_peer;
  deadline_ = s_.now() + 2 * s_.opts.call_timeout; // A node that hangs must not keep this partition locked.
  if (auto const found = words_.find(peer_.node); found != words_.end()) {
    auto const w = found->second;
    words_.erase(found);
    lock_set(w.peer_locker, w.set, w.my_tag);
  }
}

void locker::enter_have_lock() {
  phase_ = phase::have_lock;
  deadline_.reset();
  on_locked(peer_.node, peer_.my_tag, id_);
}

void locker::failed() {
  if (!ours_) answer(peer_, false);
  to_idle();
}

void locker::to_idle() {
  calls_.end();
  phase_ = phase::idle;
  deadline_.reset();
  take_words();
  if (phase_ == phase::idle) set_timer();
}

void locker::take_words() {
  while (phase_ == phase::idle && !words_.empty()) {
    auto const w = words_.begin()->second;
    words_.erase(words_.begin());
    lock_set(w.peer_locker, w.set, w.my_tag);
  }
}

void locker::free_all() {
  std::vector<etf::atom> nodes = third_;
  if (boss_ != s_.us) nodes.push_back(s_.us);
  if (ours_ && peer_.node != boss_) nodes.push_back(peer_.node);
  locking_.release(id_, nodes);
  locking_.release(id_, {boss_});
}

// Tells the other node whether our side is locked.
void locker::answer(candidate const& peer, bool set) {
  bool const tagged = peer.version >= verify_connect_version;
  s_.cast(role::locker, peer.node, *lock_set_message(s_, set, tagged ? &peer.peer_tag : nullptr));
}

// Of no candidate any more: it waits for a word with its locks held. As global.erl says it, straight and without a tag.
void locker::refuse(etf::pid const& peer_locker) {
  s_.emit(send{role::locker, peer_locker, lock_set_message(s_, false, nullptr), false});
}

void locker::lock_set(etf::pid const& peer_locker, bool set, std::uint64_t my_tag) {
  auto const& node = peer_locker.node;
  if (phase_ == phase::idle) {
    if (!set) return;
    auto const found = candidates_.find(node);
    if (found == candidates_.end() || found->second.my_tag != my_tag) return refuse(peer_locker);
    return attempt(found->second, false);
  }
  if (phase_ == phase::wait_peer && node == peer_.node && my_tag == peer_.my_tag) {
    if (set) return enter_have_lock();
    free_all();
    return to_idle();
  }
  if (phase_ == phase::have_lock && node == peer_.node) return;
  if (words_.size() < s_.opts.limit.nodes_max) words_.insert_or_assign(node, word{peer_locker, set, my_tag});
}

void locker::cancel(etf::atom const& node, std::uint64_t my_tag, announcement const* last_words) {
  if (auto const c = candidates_.find(node); c != candidates_.end() && c->second.my_tag == my_tag)
    candidates_.erase(c);
  if (auto const w = words_.find(node); w != words_.end() && w->second.my_tag == my_tag) words_.erase(w);
  if (phase_ == phase::idle && candidates_.empty()) deadline_.reset();
  if (phase_ == phase::idle || peer_.node != node || peer_.my_tag != my_tag) return;
  if (locking_now()) {
    cancelled_ = true;
    return;
  }
  // new_nodes before del_lock, from one process on each connection: receivers check the lock (7.3).
  if (last_words != nullptr && !last_words->to.empty()) {
    auto const message = make(tup(am("$gen_cast"), last_words->message));
    for (auto const& to : last_words->to)
      s_.emit(send{role::locker, etf::destination(server_name, to.text()), message, true});
  }
  just_synced_ = last_words != nullptr;
  free_all();
  to_idle();
}

void locker::heard(etf::view message) {
  if (auto const said = message.tuple<4>(); said && (*said)[0].is_atom("lock_set")) { // see refuse
    if (phase_ != phase::wait_peer || s_.speaker() != peer_.node || (*said)[2].boolean() != false) return;
    return lock_set(peer_.locker, false, peer_.my_tag);
  }
  if (calls_.heard(message) && locking_now()) on_step(locking_.look());
}

void locker::gone(etf::atom const& node, bool watch_fired) {
  if (watch_fired) calls_.forget(node);
  if (calls_.gone(node) && locking_now()) on_step(locking_.look());
}

} // namespace remora::global
