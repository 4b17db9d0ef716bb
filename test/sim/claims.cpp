// Names that companions write for the processes of their VMs. Each name belongs to one VM, so no two processes ever
// compete for it.
//
//   returned   a name never comes back to a process that has released it, on that process's own node
//   killed     no holder, former or present, is killed
//   claims     at rest, every node has exactly the names that the holders claim
#include "sim/subject.hpp"

#include "etf/print.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::sim {

using namespace std::chrono_literals;

namespace {

constexpr auto write_bound = 180s;
constexpr std::size_t names_per_vm = 6;

struct holder {
  etf::pid pid;
  etf::term name;
  bool has_released = false;
};

struct slot {
  member* companion;
  member* vm;
  unsigned vm_incarnation;
  etf::term name;
  std::optional<etf::pid> holder{};
  std::shared_ptr<request> writing{};
  bool is_retired = false; // The outcome of a write is unknown.
};

class claim_subject : public subject {
public:
  explicit claim_subject(cluster& c) : subject(c) {
    c.on_start.emplace_back([this](member& m) { watch_table(m); });
  }

  void act() override;
  void during() override;
  void at_rest() override;

private:
  void watch_table(member& m);
  std::shared_ptr<slot> pick(member& companion, member& vm);
  void write(std::shared_ptr<slot> const& s);
  void conclude(slot& s, std::optional<etf::pid> const& next);
  static bool is_current(slot const& s) { return s.vm->up && s.vm->incarnation == s.vm_incarnation; }
  static std::optional<base::time_point> connected_since(member const& a, member const& b);

  std::vector<std::shared_ptr<slot>> slots_;
  std::map<etf::pid, holder> holders_;
};

void claim_subject::watch_table(member& m) {
  m.services->names->observe([this, &m](etf::view name, etf::pid const* pid) {
    auto const found = pid != nullptr ? holders_.find(*pid) : holders_.end();
    if (found != holders_.end() && found->second.has_released && pid->node.text() == m.name)
      c_.complain("returned", fmt::format("{} has {} again", etf::print(etf::make(*pid)), etf::print(name)));
  });
}

std::optional<base::time_point> claim_subject::connected_since(member const& a, member const& b) {
  if (!a.up) return std::nullopt;
  for (auto const& peer : a.core->figures())
    if (peer.name == b.name && peer.where == node::peer_figures::state::up) return peer.since;
  return std::nullopt;
}

void claim_subject::act() {
  auto* const companion = c_.any();
  auto* const vm = companion != nullptr ? c_.find(companion->vm) : nullptr;
  if (vm == nullptr || !vm->acts()) return;
  // The package writes only after its VM has met the companion.
  auto const known = companion->services->names->known();
  if (std::ranges::find(known, etf::atom(vm->name)) == known.end() || !connected_since(*companion, *vm))
    return;
  if (auto const s = pick(*companion, *vm); s->writing == nullptr) write(s);
}

std::shared_ptr<slot> claim_subject::pick(member& companion, member& vm) {
  std::vector<std::shared_ptr<slot>> usable;
  std::ranges::copy_if(slots_, std::back_inserter(usable),
                       [&](auto const& s) { return s->vm == &vm && is_current(*s) && !s->is_retired; });
  if (auto const drawn = c_.below(names_per_vm); drawn < usable.size()) return usable[drawn];
  auto const name = etf::make(etf::tup(etf::am("claimed"), slots_.size()));
  return slots_.emplace_back(std::make_shared<slot>(slot{&companion, &vm, vm.incarnation, name}));
}

void claim_subject::write(std::shared_ptr<slot> const& s) {
  std::optional<etf::pid> next;
  if (!s->holder || c_.chance(30)) {
    next = c_.spawn(*s->vm, [](node::self me) -> node::task<> {
      while (true) co_await me.receive();
    });
    holders_.emplace(*next, holder{*next, s->name});
  }
  auto const since = connected_since(*s->companion, *s->vm);
  auto const what =
      fmt::format("gives {} to {}", etf::print(s->name), next ? etf::print(etf::make(*next)) : "nobody");
  s->writing = c_.ask(*s->companion, what, write_bound, [=, this](node::self me, request& r) -> node::task<> {
    auto names = *s->companion->services->names;
    hosts::names::outcome got;
    if (!next)
      got = co_await names.unregister_name(me, s->name);
    else if (s->holder)
      got = co_await names.re_register_name(me, s->name, *next);
    else
      got = co_await names.register_name(me, s->name, *next);
    // An answer reaches the VM only on the connection that brought the request.
    bool const is_done = got.said == hosts::names::outcome::what::yes &&
                         connected_since(*s->companion, *s->vm) == since && is_current(*s);
    r.answer = is_done ? "yes" : "unknown";
    if (is_done) conclude(*s, next);
  });
}

void claim_subject::conclude(slot& s, std::optional<etf::pid> const& next) {
  if (s.holder) holders_.at(*s.holder).has_released = true;
  s.holder = next;
  s.writing = nullptr;
}

void claim_subject::during() {
  for (auto const& s : slots_) {
    if (s->writing != nullptr && (s->writing->done || !c_.counts(*s->writing))) s->is_retired = true;
    if (s->is_retired || !is_current(*s) || s->vm->leaving)
      std::erase_if(holders_, [&](auto const& h) { return h.second.name == s->name; });
    if (s->writing != nullptr || s->is_retired) continue;
    for (auto const& [pid, h] : holders_)
      if (h.name == s->name && !c_.alive(pid))
        c_.complain("killed",
                    fmt::format("{}, a holder of {}", etf::print(etf::make(pid)), etf::print(h.name)));
  }
}

void claim_subject::at_rest() {
  for (auto const& s : slots_) {
    if (s->is_retired || s->writing != nullptr || !is_current(*s)) continue;
    for (auto* const m : c_.running()) {
      auto const* const pid = m->services->names->whereis(s->name);
      if ((pid != nullptr ? std::optional(*pid) : std::nullopt) != s->holder)
        c_.complain("claims", fmt::format("{} is wrong about {}", m->name, etf::print(s->name)));
    }
  }
}

} // namespace

std::unique_ptr<subject> make_claims(cluster& c) { return std::make_unique<claim_subject>(c); }

} // namespace remora::sim
