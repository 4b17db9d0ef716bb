#include "discovery/dialler.hpp"

#include "base/check.hpp"
#include "discovery/dial_roles.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace remora::discovery {

namespace {

using namespace std::chrono_literals;

constexpr base::duration mesh_redial_pause = 100ms; // The mesh may be about to withdraw its need.
constexpr base::duration mesh_backoff_max = 3s;
constexpr base::duration report_interval = 5s;
constexpr base::duration report_life = 3 * report_interval;

bool rests(known_node const& n, side s, base::time_point now) {
  return n.of(s).mesh == need::none && n.rests_until && now < *n.rests_until;
}

bool was_lost_recently(link const& l, base::time_point now) { return l.fast_until && now < *l.fast_until; }

bool attempt_ahead(link const& l) {
  return l.at == phase::ready || l.at == phase::dialling || (l.at == phase::waiting && l.defers);
}

} // namespace

void dialler::allow(bool dialling) {
  allowed_ = dialling;
  for (auto& [name, n] : nodes_.all())
    for (auto const s : each_side)
      if (n.of(s).at == phase::ready) move(n, s, phase::ready);
}

void dialler::app_here(std::string node, base::time_point now) {
  app_gone();
  app_ = std::move(node);
  reconsider_all(now);
}

// Its links end with it, and nothing that was learnt of them counts for the next one.
void dialler::app_gone() {
  app_.reset();
  for (auto& [name, n] : nodes_.all()) {
    auto& l = n.of(side::app);
    settle(l);
    move(n, side::app, phase::down);
    l = {};
  }
}

bool dialler::wanted(known_node const& n, side s) const {
  bool const asked_for = o_->who == side::both || o_->who == s;
  bool const possible = s == side::companion || (app_ && n.name != *app_);
  return n.listed() && asked_for && possible && n.name != own_;
}

bool dialler::is_asked_for(known_node const& n, side s) const {
  return wanted(n, s) || n.of(s).mesh != need::none;
}

bool dialler::waits_for_companion(known_node const& n, side s) const {
  return s == side::app && wanted(n, side::companion) && n.of(side::companion).at != phase::up;
}

// Then the other nodes are likely to read the same list, and to dial this one.
bool dialler::is_listed_itself() const {
  auto const* const self = nodes_.find(cluster_name());
  return self != nullptr && self->listed();
}

void dialler::reconsider(known_node& n, base::time_point now) {
  for (auto const s : each_side) {
    auto& l = n.of(s);
    if (!wanted(n, s) && l.at != phase::dropping) settle(l);
    if (is_asked_for(n, s)) {
      if (l.at == phase::down) plan_first_attempt(n, s, is_listed_itself(), now);
    } else if (l.at == phase::waiting || l.at == phase::ready) {
      move(n, s, phase::down);
    }
  }
}

void dialler::plan_first_attempt(known_node& n, side s, bool peer_dials_too, base::time_point now) {
  if (waits_for_companion(n, s)) return;
  auto& l = n.of(s);
  l.defers = peer_dials_too && !l.tried && !dials_first(cluster_name(), n.name);
  if (l.defers)
    move(n, s, phase::waiting, now + window_.patience());
  else
    move(n, s, phase::ready);
}

void dialler::reconsider_all(base::time_point now) {
  for (auto& [name, n] : nodes_.all()) reconsider(n, now);
}

void dialler::end_backoff(known_node& n) {
  for (auto const s : each_side)
    if (n.of(s).at == phase::waiting && !n.of(s).defers) move(n, s, phase::ready);
}

void dialler::hurry(base::time_point now) {
  for (auto& [name, n] : nodes_.all()) {
    end_backoff(n);
    reconsider(n, now);
  }
}

void dialler::set_need(known_node& n, mesh_needs const& e, base::time_point now) {
  auto& l = n.of(e.where);
  bool const is_idle = l.at == phase::down || l.at == phase::waiting || l.at == phase::ready;
  if (e.what == need::once && (!is_idle || l.mesh == need::always)) return;
  l.mesh = e.what;
  if (!is_idle) return;
  if (e.what != need::none) return plan_first_attempt(n, e.where, e.peer_dials_too, now);
  move(n, e.where, phase::down);
  reconsider(n, now);
}

void dialler::hear_prober(known_node& n, bool is_found, base::time_point now) {
  if (!is_found)
    n.probed_until = now + report_life;
  else if (std::exchange(n.probed_until, {}))
    end_backoff(n);
}

void dialler::up(known_node& n, side s, bool dialled_here, base::time_point now, effects& out) {
  auto& l = n.of(s);
  if (l.at == phase::up || l.at == phase::dropping) return;
  // A redial may have waited for a partition to heal, which is no sign of load. The VM dials only hosts that answer.
  if (l.at == phase::dialling && (s == side::app || !l.tried)) window_.succeeded(l.dialled_at, now);
  bool const peers_wait = n.reported_at || (n.probed_until && l.at == phase::dialling && dialled_here);
  // OTP may connect a node that waits for its turn here. Discovery must still disconnect it when it is no longer listed.
  bool const was_planned = allowed_ && wanted(n, s) && attempt_ahead(l);
  l.ours = (l.asked > 0 || was_planned) && dialled_here;
  l.asked = 0;
  l.tried = true;
  l.up_since = now;
  l.reason.clear();
  n.rests_until.reset();
  if (l.flaps <= flaps_max) l.failures = 0;
  settle(l);
  move(n, s, phase::up);
  hear_prober(n, true, now);
  n.reported_at.reset();
  if (peers_wait) out.emplace_back(probe_report{.node = n.name, .is_found = true});
  if (s == side::companion) reconsider(n, now);
}

void dialler::down(known_node& n, side s, std::string const& reason, base::time_point now, effects& out) {
  auto& l = n.of(s);
  if (l.at == phase::dropping) return end_drop(n, s, now, out);
  if (l.at != phase::up) return;
  l.ours = false;
  l.reason = reason;
  if (!is_asked_for(n, s)) return move(n, s, phase::down);
  if (rests(n, s, now)) return move(n, s, phase::waiting, n.rests_until);
  l.flaps = now - l.up_since >= settled_after ? 0 : l.flaps + 1;
  l.fast_until = now + o_->fast_time;
  if (l.flaps <= flaps_max) {
    l.failures = 0;
    return wanted(n, s) ? move(n, s, phase::ready) : move(n, s, phase::waiting, now + mesh_redial_pause);
  }
  ++l.failures;
  move(n, s, phase::waiting, now + delay(l, now));
}

void dialler::rest(known_node& n, base::time_point now) {
  n.rests_until = now + rest_time;
  for (auto const s : each_side)
    if (auto const at = n.of(s).at; rests(n, s, now) && (at == phase::waiting || at == phase::ready)) {
      n.of(s).defers = false;
      settle(n.of(s));
      move(n, s, phase::waiting, n.rests_until);
    }
}

void dialler::wake(known_node& n) {
  if (std::exchange(n.rests_until, {})) end_backoff(n);
}

void dialler::failed(known_node& n, link_failed const& e, base::time_point now, effects& out) {
  auto& l = n.of(e.where);
  if (l.asked > 0) --l.asked;
  if (l.at == phase::dialling) fail(n, e, now, out); // else its time was over before
}

void dialler::fail(known_node& n, link_failed const& e, base::time_point now, effects& out) {
  auto const s = e.where;
  auto& l = n.of(s);
  ++l.failures;
  l.tried = true;
  l.reason = e.reason;
  settle(l);
  if (is_asked_for(n, s)) {
    auto const next = plan_retry(n, s, now, out);
    move(n, s, phase::waiting, now + next);
    if (!l.for_mesh) out.emplace_back(tell{connect_failed{s, n.name, e.reason, next, e.text}});
  } else {
    move(n, s, phase::down);
  }
  // The app's turn does not come: what is told of the companion is so of it, too.
  if (auto& second = n.of(side::app); s == side::companion && waits_for_companion(n, side::app) &&
                                      second.at == phase::down && second.awaited) {
    second.reason = e.reason;
    settle(second);
  }
}

base::duration dialler::plan_retry(known_node& n, side s, base::time_point now, effects& out) {
  auto const& l = n.of(s);
  if (rests(n, s, now)) return *n.rests_until - now;
  auto const usual = delay(l, now);
  // Attempts that time out are slow retries already, and one that is pending when a partition heals succeeds.
  bool const timed_out = now - l.dialled_at > o_->dial_timeout / 2;
  if (!was_lost_recently(l, now) || timed_out) return usual;
  auto const role = find_probe_role(cluster_name(), n.name, nodes_);
  if (role.is_prober()) {
    if (!n.reported_at || now - *n.reported_at >= report_interval) {
      n.reported_at = now;
      out.emplace_back(probe_report{.node = n.name, .is_found = false});
    }
  } else if (n.probed_until && now < *n.probed_until) {
    // Together the others dial about as often as one prober, so they still find the node if all probers hang.
    auto const longest = std::min(o_->backoff_max, o_->fast_max * static_cast<std::int64_t>(role.nodes));
    return std::max(usual, up_to(longest));
  }
  return usual;
}

base::duration dialler::delay(link const& l, base::time_point now) {
  auto cap = l.mesh == need::none ? o_->backoff_max : std::min(o_->backoff_max, mesh_backoff_max);
  if (was_lost_recently(l, now)) cap = std::min(cap, l.flaps <= flaps_max ? o_->fast_max : settled_after);
  auto longest = std::min(cap, o_->backoff_min);
  for (unsigned n = 1; n < l.failures && longest < cap; ++n) longest = std::min(cap, 2 * longest);
  return up_to(longest);
}

base::duration dialler::up_to(base::duration longest) {
  return base::duration(
      static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(longest.count()) + 1)));
}

void dialler::drop_if_missing(known_node& n, base::time_point now, effects& out) {
  if (!n.missing() || o_->keep_missing_nodes || n.name == app_ || n.name == own_) return;
  for (auto const s : each_side) {
    if (n.of(s).at != phase::up || !n.of(s).ours) continue;
    // An answer can take seconds, and says nothing of a node that has started again meanwhile.
    if (n.of(s).up_since > n.gone_as_of) continue;
    move(n, s, phase::dropping, now + o_->dial_timeout + outcome_slack);
    out.emplace_back(disconnect{s, n.name});
  }
}

void dialler::dropped(known_node& n, side s, std::optional<std::string> const& failure, base::time_point now,
                      effects& out) {
  if (n.of(s).at != phase::dropping) return; // it went down before
  failure ? drop_failed(n, s, *failure) : end_drop(n, s, now, out);
}

void dialler::spare(known_node& n, side s) {
  if (n.of(s).at != phase::dropping) return;
  settle(n.of(s));
  move(n, s, phase::up);
}

void dialler::end_drop(known_node& n, side s, base::time_point now, effects& out) {
  auto& l = n.of(s);
  settle(l);
  l = {.at = l.at, .awaited = l.awaited, .timer = l.timer, .mesh = l.mesh};
  if (l.mesh == need::none)
    move(n, s, phase::down);
  else
    move(n, s, phase::waiting, now + mesh_redial_pause);
  out.emplace_back(tell{discovery::dropped{s, n.name}});
  reconsider(n, now); // it may be listed again
}

void dialler::drop_failed(known_node& n, side s, std::string const& reason) {
  n.of(s).reason = reason;
  spare(n, s);
  drop_failures_.push_back({s, n.name, reason});
}

void dialler::tick(base::time_point now, effects& out) {
  while (!timers_.empty() && std::get<0>(timers_.begin()->first) <= now) {
    auto const s = std::get<2>(timers_.begin()->first);
    auto& n = *timers_.begin()->second;
    auto const late = fmt::format(
        "no outcome within {} ms",
        std::chrono::duration_cast<std::chrono::milliseconds>(o_->dial_timeout + outcome_slack).count());
    switch (n.of(s).at) {
    case phase::waiting: move(n, s, phase::ready); break;
    case phase::dialling: fail(n, {s, n.name, late}, now, out); break;
    case phase::dropping: drop_failed(n, s, late); break;
    default: base::check(false, "discovery: who has a timer waits for it");
    }
  }
}

void dialler::fill(base::time_point now, effects& out) {
  if (auto const due = std::exchange(window_opens_, {}); due && now >= *due)
    window_.timer_fired(now - *due, now);
  while (window_.in_flight() < dialling_max && !ready_.empty()) {
    if (auto const opens = window_.opens_at(o_->dial_limit); now < opens) {
      window_opens_ = opens;
      return;
    }
    auto const s = std::get<side>(ready_.begin()->first);
    auto& n = *ready_.begin()->second;
    auto& l = n.of(s);
    l.for_mesh = !allowed_ || !wanted(n, s);
    if (!l.for_mesh) ++l.asked;
    l.owed_until = now + 2 * (o_->dial_timeout + outcome_slack);
    l.dialled_at = now;
    window_.began(now);
    move(n, s, phase::dialling, now + o_->dial_timeout + outcome_slack);
    out.emplace_back(connect{s, n.name, l.for_mesh});
  }
}

// Retries do not count, because a list may have dead nodes in it for ever.
bool dialler::is_behind() const {
  if (ready_.empty() || window_.is_fast()) return false;
  auto const& [place, n] = *ready_.begin();
  return n->of(std::get<side>(place)).failures == 0;
}

std::optional<base::time_point> dialler::next_deadline() const {
  return timers_.empty() ? window_opens_ : base::earliest(window_opens_, std::get<0>(timers_.begin()->first));
}

void dialler::move(known_node& n, side s, phase to, std::optional<base::time_point> timer) {
  auto& l = n.of(s);
  if (to == phase::ready && waits_for_companion(n, s)) to = phase::down; // up() reconsiders
  if (l.timer) timers_.erase(alarm{*l.timer, n.serial, s});
  if (l.at == phase::ready) ready_.erase(l.in_line);
  if (l.at == phase::dialling) window_.ended(l.dialled_at);
  l.at = to;
  l.timer = timer;
  if (timer) timers_.emplace(alarm{*timer, n.serial, s}, &n);
  if (to == phase::dialling || to == phase::up) {
    l.defers = false;
    if (l.mesh == need::once) l.mesh = need::none;
  }
  if (to != phase::ready || (!allowed_ && l.mesh == need::none)) return;
  auto const& other = n.of(s == side::app ? side::companion : side::app);
  l.in_line = {l.defers || l.failures > 0, other.at != phase::up, l.failures, random_.next(), n.serial, s};
  ready_.emplace(l.in_line, &n);
}

void dialler::begin_waiting() {
  awaited_ = 0;
  for (auto& [name, n] : nodes_.all())
    for (auto const s : each_side) {
      auto& l = n.of(s);
      bool const under_way = attempt_ahead(l) || (l.at == phase::down && waits_for_companion(n, s) &&
                                                  attempt_ahead(n.of(side::companion)));
      l.awaited = (wanted(n, s) && under_way) || l.at == phase::dropping;
      if (l.awaited) ++awaited_;
    }
}

void dialler::list_awaited(std::vector<awaited_answer>& out) const {
  for (auto const& [name, n] : nodes_.all())
    for (auto const s : each_side)
      if (auto const& l = n.of(s); wanted(n, s) && attempt_ahead(l) && (l.awaited || !l.tried))
        out.push_back({name, s});
}

void dialler::end_waiting() {
  awaited_ = 0;
  for (auto& [name, n] : nodes_.all())
    for (auto& l : n.links) l.awaited = false;
}

void dialler::settle(link& l) {
  if (std::exchange(l.awaited, false)) --awaited_;
}

} // namespace remora::discovery
