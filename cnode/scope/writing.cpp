// What this owner puts and drops, and its claims: a name is confirmed when all have judged it.
#include "scope/core.hpp"

#include "base/check.hpp"
#include "etf/normal.hpp"
#include "scope/peer.hpp"

#include <algorithm>
#include <limits>

namespace remora::scope {

namespace {

// Equal terms are equal bytes in normal form (etf/normal). Most keys are.
etf::term as_key(etf::term const& t) { return etf::is_normal(t) ? t : etf::normalised(t); }

} // namespace

// ---- requests

void core::on(put const& e) {
  auto const who = ours(e.who);
  if (!who) return tell(e.id, outcome::not_local);
  auto const key = as_key(e.key);
  if (auto const there = own_sweep_ ? mine(e.kind, key, *who) : nowhere;
      there != nowhere && is_stale(table_[there]))
    drop_own(there, reason::ended);
  if (auto const why = misfit(e.kind, key, *who, e.metadata, limits_.bytes_max)) return tell(e.id, *why);
  if (!restored_) return tell(e.id, outcome::busy);
  if (e.kind == kind::name)
    put_name(e, key, *who);
  else
    put_member(e, key, *who);
}

void core::put_name(put const& e, etf::view key, process const& who) {
  auto const first = table_.first(kind::name, key, table::hash_of(key));
  if (auto const mine = of_owner(first, own); mine != nowhere && table_[mine].who() == who) {
    if (table_[mine].claimed) return tell(e.id, outcome::busy);
    auto const stamp = e.token != 0 ? fenced_stamp(e.token) : table_[mine].stamp;
    put_own({kind::name, key, who, e.metadata, stamp, false}, e.who);
    return tell(e.id, outcome::ok);
  }
  if (!e.from.node.empty()) return move_name(e, key, who, first);
  if (e.token != 0) return put_fenced(e, key, who, first);
  if (first != nowhere) return tell_taken(e.id, first);
  if (own_.count >= limits_.entries_max) return tell(e.id, outcome::full);
  if (e.arbitrated && claims_.size() >= limits_.claims_max) return tell(e.id, outcome::busy);
  auto const stamp = stamp_now();
  put_own({kind::name, key, who, e.metadata, stamp, e.arbitrated}, e.who);
  if (!e.arbitrated) return tell(e.id, outcome::ok);
  auto const at = of_owner(table_.first(kind::name, key, table::hash_of(key)), own);
  claims_.push_back({.seq = log_.seq(), .stamp = stamp, .at = at, .id = e.id, .since = now_});
}

// Also by a claim, or by one that cannot be reached.
void core::tell_taken(request_id id, place first) {
  auto const best = holder(first);
  tell(id, outcome::taken, pid_of(table_[best != nowhere ? best : first]));
}

// One operation, so nobody sees the name free. It stays as old as it was.
void core::move_name(put const& e, etf::view key, process const& who, place first) {
  if (first == nowhere) return tell(e.id, outcome::not_there);
  auto const mine = of_owner(first, own);
  auto const from = ours(e.from);
  if (mine == nowhere || table_[mine].claimed || !from || table_[mine].who() != *from)
    return tell_taken(e.id, first);
  auto const stamp = table_[mine].stamp;
  if (is_fenced(stamp)) return tell(e.id, outcome::fenced);
  put_own({kind::name, key, who, e.metadata, stamp, false}, e.who);
  if (table_.first_of(*from) == nowhere) emit(unwatch{e.from});
  tell(e.id, outcome::ok);
}

// Nobody is asked: the election was. It takes the name from who had it by a former token, and is there no more or has yet to
// hear of it; and from a claim, which nobody has been told of.
void core::put_fenced(put const& e, etf::view key, process const& who, place first) {
  auto const stamp = fenced_stamp(e.token);
  auto const mine = of_owner(first, own);
  bool const another = mine != nowhere && !table_[mine].claimed; // of ours: it is dropped first
  auto const best = another ? mine : holder(first);
  if (best != nowhere && (another || !is_fenced(table_[best].stamp) || table_[best].stamp >= stamp))
    return tell(e.id, outcome::taken, pid_of(table_[best]));
  if (own_.count >= limits_.entries_max) return tell(e.id, outcome::full);
  if (mine != nowhere) give_up(mine, outcome::taken, e.who);
  put_own({kind::name, key, who, e.metadata, stamp, false}, e.who);
  tell(e.id, outcome::ok);
}

void core::put_member(put const& e, etf::view group, process const& who) {
  auto const at = table_.member(group, table::hash_of(group), who, own);
  if (at == nowhere && own_.count >= limits_.entries_max) return tell(e.id, outcome::full);
  put_own({kind::member, group, who, e.metadata, at != nowhere ? table_[at].stamp : stamp_now(), false},
          e.who);
  tell(e.id, outcome::ok);
}

void core::on(drop const& e) {
  auto const key = as_key(e.key);
  auto const who = ours(e.who); // of a name nobody needs to say it
  auto const at = e.kind == kind::name || who ? mine(e.kind, key, who.value_or(process())) : nowhere;
  if (at == nowhere || (e.if_holder && table_[at].who() != who)) return tell(e.id, outcome::not_there);
  if (table_[at].claimed)
    give_up(at, outcome::withdrawn, {});
  else
    drop_own(at, e.why);
  tell(e.id, outcome::ok);
}

void core::on(restore const& e) {
  auto const done = accept(e);
  if (e.id != 0) tell(e.id, done);
}

// Before `restored` nobody has our log, so nothing is written into it: whoever follows compares buckets first. Behind it, as
// when the VM's connection was lost and is back, it is as any other entry.
outcome core::accept(restore const& e) {
  auto const who = ours(e.who);
  if (!who) return outcome::not_local;
  auto const key = as_key(e.key);
  // The VM has checked its limits, but a replay's stale entries still count here. Followers take twice the limits.
  std::size_t const factor = vm_tells_ || own_sweep_ ? 2 : 1;
  if (auto const why = misfit(e.kind, key, *who, e.metadata, factor * limits_.bytes_max)) return *why;
  auto const there = mine(e.kind, key, *who);
  if (there == nowhere && own_.count >= factor * limits_.entries_max) return outcome::full;
  if (there != nowhere && table_[there].claimed) {
    give_up(there, outcome::taken, e.who);
  } else if (there != nowhere && table_[there].native && !who->native) {
    emit(lost{.key = key, .who = e.who, .holder = pid_of(table_[there])});
    return outcome::ok;
  }
  if (!is_fenced(e.stamp)) last_stamp_ = std::max(last_stamp_, e.stamp);
  if (there == nowhere && (vm_tells_ || !restored_)) notice_release();
  content const c{e.kind, key, *who, e.metadata, stamp_on_return(e.kind, *who, e.stamp), false};
  if (restored_) {
    put_own(c, e.who);
  } else {
    bool const watched = table_.first_of(*who) != nowhere;
    enter(own, c);
    if (!watched) emit(watch{e.who});
  }
  return outcome::ok;
}

void core::on(restored const& /*e*/) {
  if (vm_tells_) begin_own_sweep();
  open_log();
}

void core::open_log() {
  if (std::exchange(restored_, true)) return;
  each_peer([&](peer& p) {
    answer_early(p);
    if (p.open) acknowledge(p, true); // it can be judged now
  });
}

void core::on(ended const& e) {
  auto const who = ours(e.who);
  if (!who) return;
  for (auto at = table_.first_of(*who); at != nowhere; at = table_.first_of(*who))
    if (table_[at].claimed)
      give_up(at, outcome::withdrawn, {});
    else
      drop_own(at, reason::ended);
}

void core::on(vm_here const& e) {
  vm_back_by_.reset(); // it has the time that it needs
  if (self_.vm == e.vm && self_.vm_creation == e.creation) {
    if (std::exchange(late_sweep_, false)) { // what is left of it may be there still
      own_sweep_.reset();
      vm_tells_ = true;
    }
    return;
  }
  if (vm_tells_) begin_own_sweep(); // another one has none of the processes of before
  hangs_.forget_vm();
  self_.vm_creation = e.creation;
  bool const is_first = self_.vm.empty();
  if (self_.vm != e.vm) speak_for(e.vm);
  if (!is_first) open_log(); // nor what they had
}

// Followers take only what its name explains.
void core::speak_for(etf::atom const& vm) {
  while (own_sweep_) sweep_own(); // as long as their pids have the old name
  bool const is_first = self_.vm.empty();
  self_.vm = vm;
  each_peer([&](peer& p) {
    if (p.state != peer::link::follows) return;
    have seen{
        .session =
            p.session_there}; // nothing: it compares all, because what the log has of before is of no process here
    if (is_first) seen = {.session = p.session_there, .incarnation = log_.incarnation(), .seq = p.sent};
    begin_log(p, seen);
  });
}

// A connection that breaks says nothing of processes, so they keep what they have, as those of other companions do. Of a VM that
// has ended, the companion ends, too, or it is not back in time. But nobody is left who hears what comes of its claims.
void core::on(vm_gone const& /*e*/) {
  for (auto const& c : claims_)
    if (c.at != nowhere && !table_[c.at].native) give_up(c.at, outcome::withdrawn, {});
  ++own_.mark; // what it tells when it is back has the new one
  own_sweep_.reset();
  late_sweep_ = false;
  vm_tells_ = true;
  vm_back_by_ = now_ + options_.grace;
}

void core::begin_own_sweep() {
  vm_tells_ = false;
  vm_back_by_.reset();
  own_sweep_ = 0;
  late_sweep_ = false;
}

// It was to tell what it has, and nobody will: others may have what there is.
void core::vm_is_late() {
  begin_own_sweep();
  late_sweep_ = true;
  open_log();
}

// A part of the table at a time.
void core::sweep_own() {
  auto const end = std::min<std::size_t>(table_.end(), *own_sweep_ + limits_.sweep_places_max);
  for (; *own_sweep_ < end; ++*own_sweep_) {
    auto const& e = table_[*own_sweep_];
    if (e.used() && e.owner == own && is_stale(e)) drop_own(*own_sweep_, reason::ended);
  }
  if (*own_sweep_ < table_.end()) return;
  own_sweep_.reset();
  late_sweep_ = false;
}

std::optional<process> core::ours(etf::pid const& who) const {
  bool const native = who.node == self_.node;
  if (!native && (who.node != self_.vm || self_.vm.empty())) return std::nullopt;
  return process{.id = who.id, .serial = who.serial, .creation = who.creation, .native = native};
}

place core::mine(scope::kind kind, etf::view key, process const& who) const {
  auto const hash = table::hash_of(key);
  return kind == kind::name ? of_owner(table_.first(kind, key, hash), own)
                            : table_.member(key, hash, who, own);
}

std::optional<outcome> core::misfit(scope::kind kind, etf::view key, process const& who, etf::view metadata,
                                    std::size_t bytes_max) const {
  if (key.bytes().size() > limits_.key_bytes_max) return outcome::key_too_large;
  if (metadata.bytes().size() > limits_.metadata_bytes_max) return outcome::metadata_too_large;
  auto const bytes = own_.bytes + key.bytes().size() + metadata.bytes().size();
  if (bytes <= bytes_max) return std::nullopt;
  auto const there = mine(kind, key, who); // it is replaced
  if (there != nowhere && bytes - table_[there].size() <= bytes_max) return std::nullopt;
  return outcome::full;
}

// ---- the clock of stamps: hybrid logical, Kulkarni et al., "Logical Physical Clocks" (2014)

std::uint64_t core::clock() const {
  auto const since = std::chrono::duration_cast<std::chrono::microseconds>(now_ - *began_).count();
  auto const wall = self_.unix_us + static_cast<std::uint64_t>(since);
  return std::max(last_stamp_ + 1, wall);
}

std::uint64_t core::stamp_now() { return last_stamp_ = clock(); }

void core::follow_clock(std::uint64_t stamp) {
  if (stamp <= last_stamp_) return;
  auto const ahead =
      std::chrono::duration_cast<std::chrono::microseconds>(now_ - *began_ + limits_.ahead_max).count();
  if (stamp <= self_.unix_us + static_cast<std::uint64_t>(ahead)) last_stamp_ = stamp;
}

// ---- names that return after their VM has hung

void core::on(vm_beat const& e) { hangs_.beat(now_, clock(), e.resumed); }

// Under keep_last the old stamps lose already.
void core::notice_release() {
  if (options_.conflict == policy::keep_first && hangs_.renew(now_, clock())) restamp_from_ = 0;
}

std::uint64_t core::stamp_on_return(scope::kind kind, process const& who, std::uint64_t stamp) const {
  return kind == kind::name && !who.native ? hangs_.raised(stamp, clock()) : stamp;
}

// Each step covers a part of the table, so that the node stays responsive.
void core::restamp() {
  auto const end = std::min<std::size_t>(table_.end(), *restamp_from_ + limits_.sweep_places_max);
  for (; *restamp_from_ < end; ++*restamp_from_) {
    auto const& e = table_[*restamp_from_];
    if (!e.used() || e.owner != own || e.claimed) continue;
    auto const stamp = stamp_on_return(e.kind(), e.who(), e.stamp);
    if (stamp == e.stamp) continue;
    auto const mark = e.mark; // The VM has not mentioned the entry, so a sweep must still find it stale.
    etf::term const metadata(e.metadata());
    etf::term const key(e.key());
    put_own({kind::name, key, e.who(), metadata, stamp, false}, pid_of(e));
    table_[*restamp_from_].mark = mark;
  }
  if (*restamp_from_ < table_.end()) return;
  restamp_from_.reset();
  each_peer([&](peer& p) { answer_early(p); });
}

// ---- entries of ours

void core::put_own(content const& c, etf::pid const& who) {
  bool const watched = table_.first_of(c.who) != nowhere;
  auto const before = log_.seq();
  auto const at = enter(own, c);
  if (!watched) emit(watch{who});
  auto const does = c.kind == kind::member ? operation::what::member
                    : c.claimed            ? operation::what::claim
                                           : operation::what::name;
  log_.operation([&](etf::builder& b) { write_put(b, does, table_[at].key(), who, c.metadata, c.stamp); });
  base::check(log_.seq() == before + 1, "scope: one operation for one entry");
}

void core::drop_own(place at, reason why) {
  auto const& e = table_[at];
  auto const who = e.who();
  auto const pid = pid_of(e);
  log_.operation([&](etf::builder& b) {
    if (e.is_member)
      write_unmember(b, e.key(), pid, why);
    else
      write_unname(b, e.key(), why);
  });
  remove(at, why);
  if (table_.first_of(who) == nowhere) emit(unwatch{pid});
}

// ---- claims

core::claim* core::claim_of(std::uint64_t stamp) {
  auto const found = std::lower_bound(claims_.begin(), claims_.end(), stamp,
                                      [](claim const& c, std::uint64_t s) { return c.stamp < s; });
  return found != claims_.end() && found->stamp == stamp && found->at != nowhere ? &*found : nullptr;
}

void core::give_up(place at, outcome what, etf::pid const& holder) {
  auto* const c = claim_of(table_[at].stamp);
  base::check(c != nullptr && c->at == at, "scope: an entry that is claimed has its claim");
  c->at = nowhere;
  tell(c->id, what, holder);
  drop_own(at, reason::conflict);
}

void core::confirm(claim& c) {
  make_visible(c.at);
  figures_.confirmed.add(now_ - c.since);
  tell(c.id, outcome::ok);
}

// Claims are confirmed in their order, because a companion judges them in their order.
void core::settle() {
  if (!claims_.empty()) {
    auto const judged = judged_by_all();
    while (!claims_.empty() && (claims_.front().at == nowhere || claims_.front().seq <= judged)) {
      auto c = claims_.front();
      claims_.pop_front();
      patience_.reset();
      if (c.at != nowhere) confirm(c);
    }
  }
  log_.settle(claims_.empty() ? log_.seq() : claims_.front().seq - 1);
}

std::uint64_t core::judged_by_all() const {
  auto least = std::numeric_limits<std::uint64_t>::max();
  each_peer([&](peer const& p) {
    if (p.passed_over) return;
    if (p.state == peer::link::asked) least = 0;
    if (p.state == peer::link::follows) least = std::min(least, p.judged);
  });
  return least;
}

// Those that say nothing. Each of them will wait for us when it speaks again, and that is enough for one `yes`. But it may be
// us who hung, and what they have said is still to be read: so there is some more time, in which we are sure to run. One that
// has just come has its time, too, however old the claim is; but none has it again and again.
void core::pass_over() {
  auto const more = options_.claim_wait / 4;
  if (!patience_ || now_ > *patience_ + more / 2) {
    patience_ = now_ + more;
    return;
  }
  patience_.reset();
  auto const& first = claims_.front();
  each_peer([&](peer& p) {
    bool const silent =
        p.state == peer::link::asked || (p.state == peer::link::follows && p.judged < first.seq);
    if (!silent || p.passed_over) return;
    auto const until = std::min(p.met + options_.claim_wait, first.since + 3 * options_.claim_wait);
    if (now_ < until) {
      patience_ = base::earliest(patience_, until);
    } else {
      p.passed_over = true;
      ++figures_.passed_over;
    }
  });
}

} // namespace remora::scope
