// Members that take no part: VMs, and remora nodes without membership. They are seen by their connections.
//
// A remora node that has a connection to a VM reports what it sees of it, and so do two or three others; each
// report names its reporter, is spread as gossip, and only a newer one of the same reporter replaces it:
//
//   reached   it is connected, and answers when it is probed over the connection
//   silent    it is connected, and has not answered twice
//   lost      the connection has ended: OTP has found it dead, or it has gone
//
//   alive     some member reports it reached
//   dead      nobody reports a connection any more
//   left      the same, after its companion has drained and left: it was stopped in order
//   suspect   two report it silent, or all do when fewer report it. Everybody with a connection then probes it at
//             once, and says so if it is reached; if nobody does until the suspicion ends, it is dead. Not while its
//             companion is alive and has reported it reached: then packets are lost, and the word is on its way
//
// A VM whose companion is declared dead, and which has not answered since that one was suspected, is dead with it.
//
// Otherwise one reporter cannot have a VM declared dead that others reach, whatever it says, and a VM that hangs is found in
// seconds instead of net_ticktime. The reporters are its companion (the node that was started by it), and others as
// long as fewer than three do. A report counts while its reporter is there.
#include "swim/machine.hpp"
#include "swim/metadata.hpp"

#include <algorithm>

namespace remora::swim {

namespace {
using namespace std::chrono_literals;
constexpr std::size_t reporters_wanted = 3;
constexpr std::size_t reports_max = 1'024; // of one VM
constexpr std::ptrdiff_t connected_reporters_max = 16;
constexpr std::size_t all_volunteer_max = 8; // In a larger cluster, members take turns to become reporters.
constexpr unsigned strikes_max = 2;
constexpr auto doubt_min = 1'500ms; // TCP sends again after 0.2, 0.6 and 1.4 s
} // namespace

core::machine::report* core::machine::report_of(beam& b, id reporter) {
  auto const found = std::find_if(b.reports.begin(), b.reports.end(),
                                  [&](report const& r) { return r.reporter == reporter; });
  return found == b.reports.end() ? nullptr : &*found;
}

bool core::machine::counts(report const& r) const {
  auto const* const e = entry_of(r.reporter);
  return e != nullptr && e->live() && !e->beam && r.epoch == facts_of(*e).epoch;
}

update core::machine::as_update(id n, report const& r) const {
  return {.what = update_kind::beam,
          .node = names_.name(n),
          .epoch = r.epoch,
          .creation = beams_.at(n).creation,
          .by = names_.name(r.reporter),
          .state = r.state,
          .companion = r.companion,
          .number = r.version};
}

core::machine::id core::machine::companion_id(id n) const {
  auto const b = beams_.find(n);
  if (b == beams_.end()) return none;
  for (auto const& r : b->second.reports)
    if (r.companion && counts(r)) return r.reporter;
  return none;
}

// A companion that hangs as well is a suspect by now, and one whose VM hangs finds it silent, too.
bool core::machine::companion_reaches(id n) {
  auto const companion = companion_id(n);
  return companion != none && entry_of(companion)->at == status::alive &&
         report_of(beams_.at(n), companion)->state == reach::reached;
}

std::string core::machine::companion_of(id n) const {
  auto const b = beams_.find(n);
  return b == beams_.end() || b->second.companion == none ? std::string() : names_.name(b->second.companion);
}

// ---- this node's own connections

void core::machine::beam_here(id n, peer& p) {
  auto const* const e = entry_of(n);
  if (e == nullptr && !make_room(names_.name(n))) return;
  if (!beams_.contains(n)) {
    names_.take_again(n);
    beams_[n] = {.creation = p.creation};
  }
  auto& b = beams_[n];
  if (p.creation != 0) b.creation = p.creation;
  b.say_from = now_ + 2 * o_.interval +
               base::duration(
                   static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(o_.interval.count()))));
  own_report(n, reach::reached);
}

void core::machine::beam_lost(id n) {
  auto const p = peers_.find(n);
  if (p == peers_.end() || p->second.as != talks::beam || !running_) return;
  p->second.as = talks::unknown;
  if (beams_.contains(n)) own_report(n, reach::lost);
}

// It is spread if it is of our own VM, if it was before, or if others need to know.
void core::machine::own_report(id n, reach state) {
  auto& b = beams_.at(n);
  auto* r = report_of(b, me_);
  if (r == nullptr) {
    names_.take_again(me_);
    r = &b.reports.emplace_back(report{.reporter = me_});
  }
  r->epoch = epoch_;
  r->version = ++last_version_;
  r->state = state;
  r->companion = names_.name(n) == app_;
  r->heard = now_;
  auto const* const e = entry_of(n);
  bool const refutes = state == reach::reached && e != nullptr && e->at != status::alive;
  // While its companion reaches it, a report of silence changes nothing, and an overloaded cluster would make thousands.
  bool const accuses = state == reach::silent && !companion_reaches(n);
  b.said = b.said || r->companion || accuses || refutes;
  if (b.said) spread_report(n);
  judge(n);
}

// One VM is probed in each period, in turn; one that has not answered until the next period, once more.
void core::machine::beam_period() {
  if (peers_.empty()) return;
  bool late = probe_ && probe_->excused; // our own fault, perhaps
  for (auto const n : beam_peers_) {
    auto& p = peers_.at(n);
    if (p.probe == 0 || now_ - p.probed < multiplied(probe_timeout(), 1 + ill_)) continue;
    if (late) {
      p.probed = now_;
      continue;
    }
    ++p.strikes;
    auto const b = beams_.find(n);
    if (b == beams_.end()) continue;
    bool const others = std::any_of(b->second.reports.begin(), b->second.reports.end(), [&](report const& r) {
      return r.reporter != me_ && r.state == reach::silent && counts(r);
    });
    auto const* const own = report_of(b->second, me_);
    if (p.strikes >= (others ? 1 : strikes_max) && own != nullptr && own->state == reach::reached)
      own_report(n, reach::silent);
    probe_vm(n, p);
  }
  if (!beam_peers_.empty()) {
    auto next = beam_peers_.upper_bound(last_beam_probed_);
    if (next == beam_peers_.end()) next = beam_peers_.begin();
    last_beam_probed_ = *next;
    if (auto& p = peers_.at(*next); p.probe == 0) probe_vm(*next, p);
  }
  // Its own VM is probed every period, so the time to detect a hang does not grow with the cluster.
  if (auto const own = peers_.find(names_.find(app_)); own != peers_.end() && own->second.probe == 0)
    probe_vm(own->first, own->second);
  for (auto& [n, b] : beams_) {
    if (b.unheard_until && now_ >= *b.unheard_until) judge(n);
    if (b.said) continue;
    auto const* const own = report_of(b, me_);
    if (own != nullptr && own->state == reach::silent && !companion_reaches(n)) own_report(n, reach::silent);
    if (b.said || now_ < b.say_from) continue;
    if (own == nullptr || own->state == reach::lost) continue;
    auto const reporters = std::count_if(b.reports.begin(), b.reports.end(), [&](report const& r) {
      return r.state != reach::lost && r.reporter != me_ && counts(r);
    });
    if (reporters >= static_cast<std::ptrdiff_t>(reporters_wanted)) continue;
    // About one member volunteers in each period. If all did, every VM would cost a report from every member.
    if (reporters > 0 && live_remora() > all_volunteer_max && random_.below(live_remora()) != 0) continue;
    b.said = true;
    spread_report(n);
  }
}

void core::machine::probe_vm(id n, peer& p) {
  if (p.as != talks::beam) return;
  if (p.probe == 0) p.unanswered_since = now_;
  p.probe = ++last_beam_probe_;
  p.probed = now_;
  out_->emplace_back(probe_beam{names_.name(n), p.probe});
}

// Its companion is suspected, perhaps because their host is gone.
void core::machine::probe_vms_of(id companion) {
  for (auto const n : beam_peers_)
    if (auto const b = beams_.find(n); b != beams_.end() && b->second.companion == companion)
      if (auto& p = peers_.at(n); p.probe == 0) probe_vm(n, p);
}

// Its companion has died. A VM that has been silent meanwhile has gone with it, and needs no suspicion of its own.
void core::machine::judge_vms_of(id companion, base::duration silence) {
  for (auto const n : beam_peers_) {
    auto const b = beams_.find(n);
    auto const& p = peers_.at(n);
    auto const* const e = entry_of(n);
    if (b == beams_.end() || b->second.companion != companion || e == nullptr || !e->beam || !e->live())
      continue;
    if (p.probe == 0 || now_ - p.unanswered_since < silence) continue;
    die(n, self_.node);
    own_report(n, reach::silent);
  }
}

void core::machine::on(beam_answered const& e) {
  auto const n = names_.find(e.node);
  auto const found = n == none ? peers_.end() : peers_.find(n);
  if (!running_ || found == peers_.end() || found->second.as != talks::beam || e.id == 0 ||
      e.id > last_beam_probe_)
    return;
  auto& p = found->second;
  p.probe = 0;
  p.strikes = 0;
  auto const b = beams_.find(n);
  if (b == beams_.end()) return;
  auto const* const own = report_of(b->second, me_);
  auto const* const member = entry_of(n);
  // Whoever doubts it hears that it was reached after that.
  bool const doubted = member != nullptr && member->at != status::alive;
  if (own == nullptr || own->state != reach::reached || (doubted && own->heard <= member->since))
    own_report(n, reach::reached);
}

void core::machine::on(app_here const& e) {
  auto const before = app_;
  app_ = e.node;
  if (!running_) return;
  for (auto const& node : {before, app_}) {
    auto const n = names_.find(node);
    auto const b = n == none ? beams_.end() : beams_.find(n);
    if (b == beams_.end()) continue;
    if (auto const* const own = report_of(b->second, me_)) own_report(n, own->state);
  }
}

void core::machine::on(app_gone const&) { on(app_here{}); }

// ---- what others report

// Nodes keep different reporters, so a loss must reach all of them, or some would keep the VM alive. A report stays as long as
// its reporter is known, because it would be news again if it came back, and so would the one that it has replaced.
bool core::machine::make_room_for_report(id n, update const& u) {
  auto& reports = beams_.at(n).reports;
  std::erase_if(reports, [&](report const& r) {
    if (entry_of(r.reporter) != nullptr) return false;
    spread_no_report_of(n, r.reporter);
    names_.drop(r.reporter);
    return true;
  });
  if (reports.size() >= reports_max) return false;
  auto const is_connected = [&](report const& r) { return r.state != reach::lost && counts(r); };
  return u.state == reach::lost || std::ranges::count_if(reports, is_connected) < connected_reporters_max;
}

void core::machine::got_report(update const& u) {
  auto const by = names_.find(u.by);
  auto const* const reporter = by == none ? nullptr : entry_of(by);
  if (reporter == nullptr || reporter->beam || by == me_ || u.node == self_.node) return;
  if (u.epoch != facts_of(*reporter).epoch) return; // of an earlier start, or one that is not known yet
  auto n = names_.find(u.node);
  auto const* const e = n == none ? nullptr : entry_of(n);
  if (e != nullptr && !e->beam && e->live()) return; // it takes part itself
  bool const known = n != none && beams_.contains(n);
  if (!known) { // only what makes a member of it is kept, so members_max limits the reports, too
    if (u.state != reach::reached || !reporter->live() || (e == nullptr && !make_room(u.node))) return;
    n = names_.take(u.node);
    beams_[n] = {.creation = u.creation};
  }
  auto& b = beams_[n];
  auto* r = report_of(b, by);
  if (r == nullptr) {
    if (!make_room_for_report(n, u)) return;
    names_.take_again(by);
    r = &b.reports.emplace_back(report{.reporter = by});
  } else if (std::pair(u.epoch, u.number) <= std::pair(r->epoch, r->version)) {
    return;
  }
  bool const changed = r->state != u.state || r->version == 0;
  *r = {.reporter = by,
        .epoch = u.epoch,
        .version = u.number,
        .state = u.state,
        .companion = u.companion,
        .heard = now_};
  if (u.state == reach::reached && u.creation != 0) b.creation = u.creation;
  spread_report_of(n, by);
  if (changed && u.state == reach::silent)
    if (auto const p = peers_.find(n); p != peers_.end() && p->second.probe == 0) probe_vm(n, p->second);
  judge(n);
}

// Decides from all reports. That a VM is there may be known before it is known which companion it has. One that is lost stays
// its companion until there is another: nobody else would say that it is no node of the application's own.
void core::machine::judge(id n) {
  auto const companion = companion_id(n);
  auto& known = beams_.at(n).companion;
  bool const changed = companion != none && companion != known;
  if (changed) {
    names_.take_again(companion);
    if (known != none) names_.drop(known);
    known = companion;
  }
  bool const said = judge_status(n);
  if (!changed || said) return;
  if (auto const* const e = entry_of(n); e != nullptr && e->beam && e->live()) say(change::updated, n);
}

// Whether it says so.
bool core::machine::judge_status(id n) {
  auto& b = beams_.at(n);
  auto const* const e = entry_of(n);
  bool const there = e != nullptr && e->live();
  if (there && !e->beam) return false; // it takes part, and is probed
  auto const said = sum_up(b, e);
  if (said.reached + said.silent == 0) return there && nobody_reaches(n, b, said.lost > 0);
  b.unheard_until.reset();
  if (!there) {
    // Dead before its time, and still connected: only a node that reaches it after that says something new.
    bool const back = e == nullptr || !e->beam || said.reached_since;
    return said.reached > 0 && back && set_beam(n, status::alive, change::joined);
  }
  if (facts_of(*e).creation != b.creation) { // a new start, seen before the old one was lost
    set_beam(n, status::dead, change::died);
    return set_beam(n, status::alive, change::joined);
  }
  if (e->at == status::suspect) {
    if (!said.reached_since) return false;
    return set_beam(n, status::alive, change::cleared);
  }
  bool const enough = said.silent >= std::min<std::size_t>(2, said.reached + said.silent);
  // Silence that has been refuted raises no second suspicion. Each one makes all nodes report, so they would feed each other.
  bool const is_unrefuted = said.silent_since || said.reached == 0;
  return is_unrefuted && enough && doubt_beam(n, said.by);
}

core::machine::reported core::machine::sum_up(beam const& b, entry const* e) const {
  reported out;
  for (auto const& r : b.reports) {
    if (!counts(r)) continue;
    switch (r.state) {
    case reach::reached:
      ++out.reached;
      out.reached_since = out.reached_since || (e != nullptr && r.heard > e->since);
      break;
    case reach::silent:
      if (out.silent++ == 0) out.by = names_.name(r.reporter);
      out.silent_since = out.silent_since || (e != nullptr && r.heard >= e->since);
      break;
    case reach::lost: ++out.lost; break;
    }
  }
  return out;
}

bool core::machine::drains(id companion) const {
  auto const* const e = companion == none ? nullptr : entry_of(companion);
  auto const said = e == nullptr ? std::nullopt : read_metadata(facts_of(*e).metadata);
  return said && said->contains(draining_key);
}

// Its reporters may be gone without it: others have a while to say that they reach it.
bool core::machine::nobody_reaches(id n, beam& b, bool is_lost) {
  if (!is_lost && !b.unheard_until) b.unheard_until = now_ + suspicion_min() + 3 * o_.interval;
  if (!is_lost && now_ < *b.unheard_until) return false;
  b.unheard_until.reset();
  if (companion_id(n) == none && drains(b.companion)) return set_beam(n, status::left, change::left);
  die(n, {});
  return true;
}

bool core::machine::set_beam(id n, status s, change what, std::string const& by) {
  if (s != status::suspect) end_suspicion(n);
  facts const f{.node = n, .creation = beams_.at(n).creation};
  auto const taken = names_.take(f);
  put(n, taken, s, true);
  names_.drop_facts(taken);
  if (s != status::dead) blame(n, by);
  say(what, n, by);
  return true;
}

bool core::machine::doubt_beam(id n, std::string const& by) {
  suspicion s{.since = now_, .min = suspicion_min()};
  s.max = s.min;
  // Time for the others to probe it, over connections that may have to send again what was lost.
  s.until = now_ + std::max<base::duration>(s.min + 2 * interval(), doubt_min);
  suspicions_[n] = s;
  suspicion_ends_.emplace(s.until, n);
  set_beam(n, status::suspect, change::suspected, by);
  if (auto const p = peers_.find(n); p != peers_.end() && p->second.probe == 0) probe_vm(n, p->second);
  return true;
}

// Members that report have come or gone. Once for all of an event: a message may have thousands.
void core::machine::judge_by_reporters() {
  if (came_or_went_.empty()) return;
  auto reporters = std::exchange(came_or_went_, {});
  std::sort(reporters.begin(), reporters.end());
  std::vector<id> concerned;
  for (auto const& one : beams_) {
    auto const reports = [&](report const& r) {
      return r.reporter != one.first && std::binary_search(reporters.begin(), reporters.end(), r.reporter);
    };
    if (std::any_of(one.second.reports.begin(), one.second.reports.end(), reports))
      concerned.push_back(one.first);
  }
  for (auto const n : concerned)
    if (beams_.contains(n)) judge(n);
}

void core::machine::drop_beam(id n) {
  auto const b = beams_.find(n);
  if (b == beams_.end()) return;
  auto const gone = std::move(b->second);
  beams_.erase(b);
  for (auto const& r : gone.reports) {
    spread_no_report_of(n, r.reporter);
    names_.drop(r.reporter);
  }
  if (gone.companion != none) names_.drop(gone.companion);
  names_.drop(n);
}

} // namespace remora::swim
