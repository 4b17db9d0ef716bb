// Names that more than one owner has entries of: which of them readers see, and who gives way. The table is in
// cnode/doc/scope_protocol.md; every companion computes the same, and each acts for its own entries only.
#include "scope/core.hpp"

#include "base/check.hpp"
#include "scope/peer.hpp"

#include <algorithm>
#include <tuple>

namespace remora::scope {

namespace {

constexpr std::size_t postponed_least = 1'024; // from there on it is looked whether all of them still count

// The key and the metadata of an entry, in one allocation that both share.
struct copied {
  etf::term key;
  etf::term metadata;
  explicit copied(entry const& e) {
    auto const k = e.key().bytes();
    auto const m = e.metadata().bytes();
    base::buffer b;
    b.reserve(k.size() + m.size());
    b.append(k);
    b.append(m);
    base::blob const both(std::move(b));
    key = etf::term(both.part(both.view().first(k.size())));
    metadata = etf::term(both.part(both.view().subspan(k.size())));
  }
};

} // namespace

// ---- whose it is

place core::of_owner(place first, owner_id owner) const {
  auto at = first;
  while (at != nowhere && table_[at].owner != owner) at = table_[at].next;
  return at;
}

place core::holder(place first) const {
  auto best = nowhere;
  for (auto at = first; at != nowhere; at = table_[at].next)
    if (!table_[at].claimed && (best == nowhere || keeps(table_[at], table_[best]))) best = at;
  return best;
}

// A total order, and the same everywhere: two owners have different names.
bool core::earlier(entry const& a, entry const& b) const {
  return a.stamp != b.stamp ? a.stamp < b.stamp : node_of(a.owner) < node_of(b.owner);
}
bool core::keeps(entry const& a, entry const& b) const {
  bool const greatest = options_.conflict == policy::keep_last || is_fenced(a.stamp) || is_fenced(b.stamp);
  if (greatest && a.stamp != b.stamp) return a.stamp > b.stamp;
  return earlier(a, b);
}

etf::atom const& core::node_of(owner_id owner) const {
  return owner == own ? self_.node : peers_[owner - 1U]->node;
}
etf::pid core::pid_of(entry const& e) const {
  auto const& vm = e.owner == own ? self_.vm : peers_[e.owner - 1U]->vm;
  return {.node = e.native ? node_of(e.owner) : vm, .id = e.id, .serial = e.serial, .creation = e.creation};
}
core::held_entries& core::entries_of(owner_id owner) {
  return owner == own ? own_ : peers_[owner - 1U]->entries;
}

// ---- entries, and what readers see of them

fingerprint core::print_of(entry const& e) const {
  auto const flags = (e.is_member ? 4U : 0U) | (e.native ? 2U : 0U);
  auto const who = mix(std::uint64_t{e.id} << 32U | e.serial, std::uint64_t{e.creation} << 32U | flags);
  auto const identity = mix(hash_content(self_.content_key, e.key().bytes()), who);
  auto const rest = hash_content(e.stamp ^ (e.claimed ? self_.content_key : 0), e.metadata().bytes());
  return {.bucket = static_cast<std::uint8_t>(identity >> 56U), .hash = mix(identity, rest)};
}

// What is there already, and equal, is only marked as mentioned. Else readers hear of it, unless it is a claim, or the name
// of another one's who keeps it.
place core::enter(owner_id owner, content const& c) {
  auto const hash = table::hash_of(c.key);
  auto const first = [&] { return table_.first(kind::name, c.key, hash); };
  bool const is_name = c.kind == kind::name;
  auto at = is_name ? of_owner(first(), owner) : table_.member(c.key, hash, c.who, owner);
  if (at != nowhere && c.claimed && !table_[at].claimed) { // the name was free meanwhile
    remove(at, reason::dropped);
    at = nowhere;
  }
  auto const before = is_name ? holder(first()) : nowhere;
  auto& all = entries_of(owner);
  if (at != nowhere) {
    auto& e = table_[at];
    e.mark = all.mark;
    bool const same_process = e.who() == c.who;
    if (same_process && e.stamp == c.stamp && e.claimed == c.claimed && e.metadata() == c.metadata) return at;
    all.sums.take(print_of(e));
    all.bytes -= e.size();
    if (same_process) {
      table_.set_metadata(at, c.metadata);
    } else {
      table_.remove(at);
      at = nowhere;
    }
  } else {
    ++all.count;
  }
  if (at == nowhere) at = table_.add(c.kind, c.key, hash, c.metadata, c.who, owner);
  auto& e = table_[at];
  e.stamp = c.stamp;
  e.claimed = c.claimed;
  e.mark = all.mark;
  auto const print = print_of(e);
  e.bucket = print.bucket;
  all.sums.add(print);
  all.bytes += e.size();
  touch(at);
  auto const now = is_name && is_contested(at) ? holder(first()) : c.claimed ? nowhere : at;
  if (now != nowhere && (now == at || now != before)) show(now);
  return at;
}

void core::remove(place at, reason why) {
  auto const& e = table_[at];
  auto& all = entries_of(e.owner);
  all.sums.take(print_of(e));
  all.bytes -= e.size();
  --all.count;
  bool const is_name = !e.is_member;
  auto const hash = e.hash;
  bool const seen = is_name ? holder(table_.first(kind::name, e.key(), hash)) == at : true;
  if (!seen) return table_.remove(at);
  copied const was(e);
  auto const who = pid_of(e);
  table_.remove(at);
  if (auto const now = is_name ? holder(table_.first(kind::name, was.key, hash)) : nowhere; now != nowhere)
    return show(now);
  emit(left{.kind = is_name ? kind::name : kind::member, .key = was.key, .who = who, .why = why});
}

// A claim is confirmed.
void core::make_visible(place at) {
  auto& e = table_[at];
  auto& sums = entries_of(e.owner).sums;
  sums.take(print_of(e));
  e.claimed = false;
  sums.add(print_of(e));
  touch(at);
  if (!is_contested(at) || holder(table_.first(kind::name, e.key(), e.hash)) == at) show(at);
}

void core::show(place at) {
  auto const& e = table_[at];
  copied c(e);
  emit(entered{.kind = e.kind(),
               .key = std::move(c.key),
               .who = pid_of(e),
               .metadata = std::move(c.metadata),
               .stamp = e.stamp});
}

// ---- judging

void core::touch(place at) {
  touched const t{.at = at, .stamp = table_[at].stamp};
  if (table_[at].is_member || !is_contested(at) || (!touched_.empty() && touched_.back() == t)) return;
  touched_.push_back(t);
}

// After a whole message, and only against owners whose log is here up to its end: what one has put and dropped again ends
// nobody. The others are judged once they have caught up.
void core::judge() {
  for (auto const& t : std::exchange(touched_, {})) {
    auto const& e = table_[t.at];
    if (!e.used() || e.is_member || e.stamp != t.stamp) continue;
    auto const first = table_.first(kind::name, e.key(), e.hash);
    if (e.owner == own) {
      if (!judge_all(t.at, first)) postponed_.push_back(t);
    } else if (!peers_[e.owner - 1U]->caught_up()) {
      postponed_.push_back(t);
    } else if (auto const ours = of_owner(first, own); ours != nowhere) {
      judge_between(ours, t.at);
    } else if (auto const best = holder(first); e.claimed && best != nowhere) {
      object(e, table_[best]);
    }
  }
  // An owner that never gets to the end of its log may say the same names again and again: each is there once.
  if (postponed_.size() <= 2 * table_.size() + postponed_least) return;
  std::erase_if(postponed_,
                [this](touched const& t) { return !table_[t.at].used() || table_[t.at].stamp != t.stamp; });
  std::ranges::sort(postponed_, {}, &touched::at);
  postponed_.erase(std::unique(postponed_.begin(), postponed_.end()), postponed_.end());
}

// Ours against all others, until it gives way. False: one of them is not caught up with.
bool core::judge_all(place ours, place first) {
  bool all = true;
  for (auto at = first; at != nowhere;) {
    auto const next = table_[at].next;
    if (at != ours && !peers_[table_[at].owner - 1U]->caught_up())
      all = false;
    else if (at != ours && !judge_between(ours, at))
      return true;
    at = next;
  }
  return all;
}

// False: ours is there no more.
bool core::judge_between(place ours, place theirs) {
  auto const& a = table_[ours];
  auto const& b = table_[theirs];
  if (a.claimed && (!b.claimed || earlier(b, a))) return give_up(ours, outcome::taken, pid_of(b)), false;
  if (b.claimed) return object(b, a), true;
  if (!keeps(b, a)) return true; // its owner finds the same
  ++figures_.conflicts;
  copied const was(a);
  emit(lost{.key = was.key, .who = pid_of(a), .holder = pid_of(b)});
  drop_own(ours, reason::conflict);
  return false;
}

void core::object(entry const& claimed, entry const& for_whom) {
  auto const& p = *peers_[claimed.owner - 1U];
  if (!p.open) return; // it will say its claims again
  emit(send{p.node, write_(held{.incarnation = p.incarnation,
                                .stamp = claimed.stamp,
                                .holder = pid_of(for_whom),
                                .owner = node_of(for_whom.owner).text()})});
}

} // namespace remora::scope
