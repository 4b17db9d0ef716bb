#include "sim/scopes_net.hpp"

#include "base/check.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::sim {

using namespace std::chrono_literals;

namespace {
constexpr std::uint64_t epoch_us = 1'700'000'000'000'000;
constexpr unsigned spins_max = 1'000; // ticks at one time
} // namespace

void scopes_net::add(scope::options o, scope::limits l) {
  options_ = o;
  limits_ = l;
  all_.push_back({.name = fmt::format("n{}", all_.size()), .core = {}});
}

std::optional<scopes_net::index> scopes_net::find(etf::atom const& name) const {
  for (index n = 0; n < all_.size(); ++n)
    if (node(n) == name || vm(n) == name) return n;
  return std::nullopt;
}

void scopes_net::start(index n, bool restoring) {
  auto& c = all_[n];
  base::check(!c.up(), "scopes: it is started once");
  ++c.life;
  if (!restoring) ++c.vm_life;
  c.paused = c.stopped = false;
  c.backlog.clear();
  // Clocks are wrong by up to a second.
  auto const wall = std::chrono::duration_cast<std::chrono::microseconds>(now_.time_since_epoch()).count();
  c.core = std::make_unique<scope::core>(
      scope::identity{.scope = etf::atom("s"),
                      .node = node(n),
                      .vm = vm(n),
                      .content_key = 7,
                      .unix_us = epoch_us + static_cast<std::uint64_t>(wall) + below(1'000'000),
                      .restoring = restoring},
      options_, random_.next(), limits_);
}

void scopes_net::kill(index n) {
  all_[n].core.reset();
  all_[n].wake.reset();
  for (index other = 0; other < all_.size(); ++other)
    if (other != n && connected(n, other)) lose(n, other);
}

void scopes_net::pause(index n) { all_[n].paused = true; }
// What its timers say comes first, as in an event loop.
void scopes_net::resume(index n) {
  auto& c = all_[n];
  if (!std::exchange(c.paused, false) || !c.up()) return;
  feed(n, scope::tick{});
  for (auto& what : std::exchange(c.backlog, {}))
    if (c.up()) what();
}

void scopes_net::at(index n, unsigned life, std::function<void()> what) {
  auto& c = all_[n];
  if (!c.up() || c.life != life) return;
  if (c.paused)
    c.backlog.push_back([this, n, life, what = std::move(what)] { at(n, life, what); });
  else
    what();
}

void scopes_net::connect(index a, index b) {
  if (a == b || !all_[a].up() || !all_[b].up() || connected(a, b)) return;
  down(a, b); // whoever has not noticed the end of the last one does so first
  down(b, a);
  auto const number = ++last_number_;
  links_[ordered(a, b)].number = number;
  kept_.erase({a, b});
  kept_.erase({b, a});
  auto const up = [this](index n, index peer) {
    knows_.insert({n, peer});
    feed(n, scope::peer_up{node(peer)});
  };
  deliver(b, a, number, [=] { up(a, b); });
  deliver(a, b, number, [=] { up(b, a); });
}

void scopes_net::cut(index a, index b) {
  if (connected(a, b)) lose(a, b);
}

void scopes_net::lose(index a, index b) {
  links_.erase(ordered(a, b));
  for (auto const& [n, peer] : {std::pair(a, b), std::pair(b, a)})
    after(std::chrono::milliseconds(below(below(4) == 0 ? 2'000 : 20)), [this, n = n, peer = peer] {
      if (!connected(n, peer)) down(n, peer);
    });
}

void scopes_net::down(index n, index of) {
  if (knows_.erase({n, of}) == 0) return;
  at(n, all_[n].life, [=, this] { feed(n, scope::peer_down{node(of)}); });
}

void scopes_net::deafen(index from, index to, bool deaf) {
  if (deaf) {
    kept_[{from, to}];
    return;
  }
  auto const found = kept_.find({from, to});
  if (found == kept_.end()) return;
  auto const kept = std::move(found->second);
  kept_.erase(found);
  for (auto const& what : kept) what();
}

// In order, each way; not at all when the connection is another one by then.
void scopes_net::deliver(index from, index to, unsigned number, std::function<void()> what) {
  auto const found = slow_.find(ordered(from, to));
  auto const delay =
      100us + std::chrono::microseconds(below(2'000)) + (found != slow_.end() ? found->second : 0ns);
  auto& last = last_arrival_[{from, to}];
  last = std::max(last, now_ + delay);
  after(last - now_, [=, this, life = all_[to].life] {
    std::function<void()> const arrive = [=, this] {
      auto const link = links_.find(ordered(from, to));
      if (link != links_.end() && link->second.number == number) at(to, life, what);
    };
    if (auto const kept = kept_.find({from, to}); kept != kept_.end())
      kept->second.push_back(arrive);
    else
      arrive();
  });
}

void scopes_net::feed(index n, scope::event const& e) {
  auto& c = all_[n];
  if (!c.up() || c.stopped) return;
  if (c.paused) return c.backlog.push_back([this, n, e] { feed(n, e); });
  ++steps_;
  if (swallows_ticks && steps_ > 100 && std::holds_alternative<scope::tick>(e)) return rearm(n);
  scope::effects out;
  c.core->handle(e, now_, out);
  for (auto const& effect : out) {
    if (auto const* const s = std::get_if<scope::send>(&effect)) {
      auto const to = find(s->to);
      if (!to || !connected(n, *to)) continue;
      if (std::holds_alternative<scope::peer_up>(e) && chance(10)) continue; // The peer had no scope yet.
      auto message = s->message;
      auto copies = tamper ? tamper(n, *to, message) : 1;
      for (messages_ += copies; copies > 0; --copies)
        deliver(n, *to, links_[ordered(n, *to)].number, [this, to = *to, from = n, message] {
          feed(to, scope::received{node(from), message});
        });
    }
    // A VM shares the fate of its companion's connections here.
    if (auto const* const asked = std::get_if<scope::ask_vm>(&effect))
      if (auto const of = find(asked->vm); !of || !knows_.contains({n, *of}))
        after(0ms, [this, n, life = c.life, vm = asked->vm] {
          at(n, life, [=, this] { feed(n, scope::vm_lacks_scope{vm}); });
        });
    on_effect(n, effect);
  }
  after_event(n, e);
  rearm(n);
}

void scopes_net::rearm(index n) {
  auto& c = all_[n];
  if (!c.up()) return;
  auto const when = c.core->next_deadline();
  if (when == c.wake) return;
  c.wake = when;
  if (!when) return;
  after(std::max(*when - now_, 0ns), [this, n, when, life = c.life] {
    at(n, life, [this, n, when] {
      if (all_[n].wake != when) return;
      auto& [time, count] = spun_[n];
      count = time == now_ ? count + 1 : 0;
      time = now_;
      if (count == spins_max) {
        on_spin(n, "ticks that move nothing");
        queue_ = {}; // it would never end
        return;
      }
      all_[n].wake.reset();
      feed(n, scope::tick{});
    });
  });
}

void scopes_net::after(base::duration time, std::function<void()> what) {
  queue_.push({.at = now_ + time, .order = ++order_, .what = std::move(what)});
}

void scopes_net::pass(base::duration time) {
  auto const end = now_ + time;
  while (!queue_.empty() && queue_.top().at <= end) {
    auto const next = queue_.top();
    queue_.pop();
    now_ = std::max(now_, next.at);
    next.what();
  }
  now_ = end;
}

} // namespace remora::sim
